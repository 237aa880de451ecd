//! Payments between random payers and random payees, and the balances that they must leave.

use crate::bench::accounts::{self, Workload, WorkloadConfig};
use crate::bench::prepare;
use indicatif::ProgressBar;
use kanjo_cli_devnet::load::on_all_cores;
use kanjo_cli_kit::error::CliResult;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::label::LabelTarget;
use kanjo_types::signature::SecretKey;
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{Amount, ChainId, Genesis, Operation, UserId, WalletId};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::time::Duration;

/// Account n starts with n times this balance, which no run can spend.
pub const BALANCE_UNIT: u64 = 1 << 32;
/// Number of accounts whose balance is checked.
const CHECKED_MAX: usize = 1_000;

struct Account {
    key: SecretKey,
    user: UserId,
    wallet: WalletId,
    balance: u128,
}

/// Funded accounts, and a seeded generator of payments between them.
pub struct RandomPayments {
    chain: ChainId,
    valid_for: Duration,
    accounts: Vec<Account>,
    rng: ChaCha8Rng,
    next_order: usize,
}

/// The ids that an application gives a payment.
pub struct Order {
    /// Random, and as long as a UUID.
    pub idempotency_key: String,
    /// The order number.
    pub external_id: String,
}

impl Order {
    /// Returns the ids of the order `number`.
    pub fn new(rng: &mut ChaCha8Rng, number: usize) -> Self {
        let idempotency_key = format!("key-{:016x}{:016x}", rng.next_u64(), rng.next_u64());
        Self { idempotency_key, external_id: format!("order-{number:010}") }
    }

    /// Adds the ids to a transaction whose first operation is the payment.
    pub fn identify(&self, builder: TransactionBuilder) -> TransactionBuilder {
        self.identify_at(0, builder)
    }

    /// Adds the ids to a transaction whose operation with this index is the payment.
    pub fn identify_at(&self, payment: u32, builder: TransactionBuilder) -> TransactionBuilder {
        builder.idempotency_key(&self.idempotency_key).operation(Operation::Label {
            target: LabelTarget::Operation(payment),
            external_id: Some(self.external_id.clone()),
            category: None,
            metadata: BTreeMap::new(),
        })
    }
}

/// Returns `count` pairs of different numbers below `accounts`, which must be at least 2.
pub fn pairs(rng: &mut ChaCha8Rng, accounts: usize, count: usize) -> Vec<(usize, usize)> {
    let mut below = |bound: usize| rng.next_u32() as usize % bound;
    let pair = |_| {
        let payer = below(accounts);
        (payer, (payer + 1 + below(accounts - 1)) % accounts)
    };
    (0..count).map(pair).collect()
}

impl RandomPayments {
    /// Creates and funds `count` accounts.
    pub fn create(genesis: &Genesis, client: &Client, count: usize) -> CliResult<Self> {
        let config = WorkloadConfig { times: BALANCE_UNIT, ..WorkloadConfig::new(count as u64) };
        let workload = Workload::new(genesis, accounts::operator()?, &config)?;
        prepare::accounts(&workload, client, &ProgressBar::hidden())?;
        let accounts = on_all_cores(count, |index| {
            let number = index as u64 + 1;
            let (key, user, wallet) = workload.payer(number)?;
            Ok(Account { key, user, wallet, balance: workload.balance(number).0 })
        })?;
        Ok(Self {
            chain: workload.chain,
            valid_for: workload.valid_for,
            accounts,
            rng: ChaCha8Rng::seed_from_u64(0),
            next_order: 0,
        })
    }

    /// Signs the next `count` payments, each of one smallest unit.
    pub fn sign(&mut self, count: usize) -> CliResult<Vec<SignedTransaction>> {
        self.sign_with(count, &[])
    }

    /// Works like [`Self::sign`], but gives each payment an idempotency key and an external id.
    pub fn orders(&mut self, count: usize) -> CliResult<Vec<SignedTransaction>> {
        let numbers = self.next_order..self.next_order + count;
        self.next_order = numbers.end;
        let orders: Vec<Order> = numbers.map(|number| Order::new(&mut self.rng, number)).collect();
        self.sign_with(count, &orders)
    }

    fn sign_with(&mut self, count: usize, orders: &[Order]) -> CliResult<Vec<SignedTransaction>> {
        let pairs = pairs(&mut self.rng, self.accounts.len(), count);
        let first_salt = self.rng.next_u64();
        #[allow(clippy::indexing_slicing, reason = "the pairs are indexes of accounts")]
        {
            for (payer, payee) in &pairs {
                self.accounts[*payer].balance -= 1;
                self.accounts[*payee].balance += 1;
            }
            on_all_cores(count, |index| {
                let payer = &self.accounts[pairs[index].0];
                let payee = &self.accounts[pairs[index].1];
                let transfer = accounts::transfer(payer.wallet, payee.wallet, Amount(1));
                let mut builder =
                    TransactionBuilder::new(self.chain, payer.user).operation(transfer);
                if let Some(order) = orders.get(index) {
                    builder = order.identify(builder);
                }
                let salt = first_salt.wrapping_add(index as u64);
                Ok(builder.valid_for(self.valid_for).body_with_salt(salt).sign(&payer.key))
            })
        }
    }

    /// Checks that the first accounts hold what the payments signed so far must leave them.
    pub fn check(&self, client: &Client) -> CliResult {
        let mut checked = self.accounts.iter().take(CHECKED_MAX);
        checked.try_for_each(|it| accounts::check(client, it.wallet, it.balance))
    }
}
