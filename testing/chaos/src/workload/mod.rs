//! The workload of the chaos test and the drills: clients that pay, and their history.
//!
//! ```text
//!  Draft ─┬─ Workload::pay_once: the outcome may stay unknown ─┬─▶ History ─▶ checker
//!         └─ Submitter::submit_all: resends until it is known ─┘
//! ```
//! A [`Workload`] opens accounts, draws random payments between them and paces its connections.
//! The soak drafts operations of its own, and uses only [`Account`] and [`Submitter`].
//!
//! # Invariants
//! - The history has exactly one response for each payment that was sent.
//! - No run exhausts an account, so each payment has one right result.

mod account;
mod history;
mod retries;
mod submitter;

pub use account::{Account, Draft, opening, wallet_of};
pub(crate) use history::Transfer;
pub use history::{History, Payment, Receipt, Response};
pub use retries::{Retries, Setback};
pub use submitter::Submitter;

use kanjo_cli_devnet::load::{Pace, PreparedRequest, cores, drive, on_all_cores, on_threads};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::home::OPERATOR;
use kanjo_cli_operate::init::{GenesisPlan, vsm_and_jpy};
use kanjo_client::Client;
use kanjo_store::faults::SeededRng;
use kanjo_types::transaction::OPERATIONS_MAX;
use kanjo_types::{
    Access, Amount, ChainId, Genesis, Operation, ResultCode, SignedTransaction, TokenId, WalletId,
};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The token that is paid: the first of [`vsm_and_jpy`].
pub(crate) const TOKEN: TokenId = TokenId(1);
/// The initial balance of each account.
pub(crate) const FUNDS: u64 = 1 << 32;
/// An amount above any balance, so that the payment is recorded as failed.
const EXCESSIVE_AMOUNT: u128 = u128::MAX / 4;

/// Locks a mutex. A panic of another thread ends the run when that thread is joined.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn failure(message: impl std::fmt::Display) -> CliError {
    CliError::new("payment", message)
}

/// Funded accounts that pay each other at random.
pub struct Workload {
    /// The payments that have been answered.
    pub history: Arc<History>,
    pub(crate) genesis: Genesis,
    accounts: Vec<Account>,
    chain: ChainId,
    valid_for: Duration,
    is_stopped: AtomicBool,
}

impl Workload {
    /// Returns the plan of a ledger on which a workload can run. The operator's key is public.
    pub fn genesis_plan(name: &str) -> CliResult<GenesisPlan> {
        let access = Access::Single(account::operator_key()?.public());
        let mut plan = GenesisPlan::development(name, vec![(OPERATOR.to_owned(), access)])?;
        plan.quotas.log_bytes = kanjo_types::quota::QUOTA_MAX;
        plan.tokens = vsm_and_jpy(OPERATOR);
        Ok(plan)
    }

    /// Creates and funds `count` accounts, at least two, on a ledger from [`Self::genesis_plan`].
    /// Each transaction will expire `valid_for` after it is signed.
    pub fn open(
        genesis: &Genesis,
        client: &Client,
        count: usize,
        valid_for: Duration,
    ) -> CliResult<Self> {
        let chain = genesis.chain_id();
        let workload = Self {
            history: Arc::default(),
            genesis: genesis.clone(),
            accounts: on_all_cores(count, |number| Account::derive(chain, number))?,
            chain,
            valid_for,
            is_stopped: AtomicBool::new(false),
        };
        let open = |it: &Account| opening(chain, it.key.public(), TOKEN, FUNDS);
        // Opening an account takes three operations.
        let chunks: Vec<_> = workload.accounts.chunks(OPERATIONS_MAX / 3).collect();
        on_threads(cores(), chunks.len(), |index| {
            let accounts = chunks.get(index).copied().unwrap_or_default();
            workload.execute_as_operator(client, accounts.iter().flat_map(open))
        })?;
        Ok(workload)
    }

    /// Executes a transaction of the operator, who is also the governor. The history omits it.
    ///
    /// # Errors
    /// Fails unless the transaction succeeds.
    pub fn execute_as_operator(
        &self,
        client: &Client,
        operations: impl IntoIterator<Item = Operation>,
    ) -> CliResult {
        let author = self.genesis.user_id(OPERATOR).ok_or_else(|| failure("no operator"))?;
        let draft = Draft {
            author,
            key: &account::operator_key()?,
            operations: operations.into_iter().collect(),
            idempotency_key: None,
        };
        let outcome = client.submit(&draft.sign(self.chain, self.valid_for)?)?;
        let receipt = Receipt::of(&outcome).ok_or_else(|| failure(format!("{outcome:?}")))?;
        receipt.require(ResultCode::Ok).map(drop)
    }

    /// Drafts a payment of one smallest unit.
    pub fn payment(&self, rng: &mut SeededRng) -> Draft<'_> {
        self.draft(rng, &[1])
    }

    /// Drafts a payment with one or four legs. One in sixteen exceeds the payer's balance.
    pub(crate) fn varied_payment(&self, rng: &mut SeededRng) -> Draft<'_> {
        let is_excessive = rng.below(16) == 0;
        let legs = if rng.below(8) == 0 { 4 } else { 1 };
        let amount = |_| if is_excessive { EXCESSIVE_AMOUNT } else { (1 + rng.below(500)).into() };
        let amounts: Vec<u128> = (0..legs).map(amount).collect();
        self.draft(rng, &amounts)
    }

    /// Drafts a transaction in which a random account pays each of `amounts` to another one.
    #[allow(clippy::indexing_slicing, reason = "the index is reduced modulo the length")]
    fn draft(&self, rng: &mut SeededRng, amounts: &[u128]) -> Draft<'_> {
        let count = self.accounts.len() as u64;
        let account = |number: u64| &self.accounts[(number % count) as usize];
        let payer = rng.below(count);
        account(payer).draft(amounts.iter().map(|amount| Operation::Transfer {
            token: TOKEN,
            from: account(payer).wallet,
            to: account(payer + 1 + rng.below(count - 1)).wallet,
            amount: Amount(*amount),
            reference: String::new(),
        }))
    }

    /// Returns the wallets of all accounts.
    pub(crate) fn wallets(&self) -> impl Iterator<Item = WalletId> {
        self.accounts.iter().map(|account| account.wallet)
    }

    /// Sends `drafts` in one request from `site`, and records the responses. Only the client
    /// library retries. Returns whether all payments were acknowledged.
    ///
    /// # Errors
    /// Fails if a payment is recorded with the wrong result.
    pub fn pay_once(&self, client: &Client, site: u8, drafts: &[Draft<'_>]) -> CliResult<bool> {
        let signed = drafts.iter().map(|draft| draft.sign(self.chain, self.valid_for));
        let signed: Vec<SignedTransaction> = signed.collect::<CliResult<_>>()?;
        let sent_at = Instant::now();
        let responses = match client.submit_frames(&PreparedRequest::of(&signed).bytes) {
            Ok(answer) => {
                let answered = signed.iter().zip(&answer.outcomes);
                answered.map(|(signed, outcome)| Response::of(signed.body.id(), outcome)).collect()
            }
            Err(error) => vec![Response::of_error(&error); signed.len()],
        };
        for (signed, response) in signed.iter().zip(&responses) {
            self.history.record(signed, site, sent_at, response.clone());
        }
        for (draft, response) in drafts.iter().zip(&responses) {
            if let Some(receipt) = response.receipt() {
                receipt.require(expected_result(draft))?;
            }
        }
        Ok(responses.iter().all(|response| response.receipt().is_some()))
    }

    /// Returns a submitter that adds to this workload's history.
    pub fn submitter(&self, nodes: Vec<Client>, retries: Arc<Retries>) -> Submitter {
        let mut submitter = Submitter::new(self.chain, self.valid_for, nodes, retries);
        submitter.history = self.history.clone();
        submitter
    }

    /// Calls `request` at `pace`, on one thread for each of `connections`, until [`Self::stop`].
    /// A request that is more than `lateness_max` behind its schedule is skipped, so that no burst
    /// follows an outage. Each request gets a generator that depends only on `seed` and its number.
    ///
    /// # Errors
    /// Returns the first error of `request`, which also stops the workload.
    pub fn run<C: Send>(
        &self,
        connections: Vec<C>,
        pace: Pace,
        lateness_max: Duration,
        seed: u64,
        request: impl Fn(&mut C, &mut SeededRng) -> CliResult + Sync,
    ) -> CliResult {
        let first_seed = SeededRng::new(seed).next_u64();
        let finished = drive(connections, Some(pace), |connection, turn| {
            let due = turn.wait();
            if self.is_stopped() {
                return Ok(ControlFlow::Break(()));
            }
            if due.elapsed() <= lateness_max {
                let mut rng = SeededRng::new(first_seed.wrapping_add(turn.position as u64));
                request(connection, &mut rng).inspect_err(|_| self.stop())?;
            }
            Ok(ControlFlow::Continue(()))
        });
        finished.map(drop)
    }

    /// Ends every [`Self::run`] once its requests in flight have been answered.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
    }

    /// Returns whether the workload has been stopped, or has failed.
    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }
}

/// Returns the result with which the ledger must record a payment.
fn expected_result(draft: &Draft<'_>) -> ResultCode {
    let mut transfers = draft.operations.iter().filter_map(Transfer::of);
    match transfers.any(|transfer| transfer.amount == EXCESSIVE_AMOUNT) {
        true => ResultCode::InsufficientFunds,
        false => ResultCode::Ok,
    }
}
