//! The checker of the chaos test and the drills: compares the nodes with the clients' history,
//! once the load and the faults have ended.
//!
//! # Invariants checked on every node
//! - An acknowledged payment is in the blocks and in the index, with the height, position and
//!   result of its receipt. A refused payment is in neither, and an unknown one in both or neither.
//! - No transaction is in the blocks twice, and all nodes have the same blocks and receipts.
//! - Every balance follows from the recorded payments. Their sum, the token's supply and its trial
//!   balance equal the amount that was issued.
//! - Payments of all ages have proofs that hold from the genesis.

mod balances;
mod ledger;
mod verdict;

pub use balances::{Balance, Balances};
pub use verdict::{Findings, Kind, NodeAudit, Verdict, Violation, require_none};

use crate::workload::{Payment, Receipt, Retries, Setback, Workload};
use kanjo_api::TokenRef;
use kanjo_api::books::TrialBalanceQuery;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_client::{Client, ClientError, Page};
use kanjo_proof::ProofFile;
use kanjo_types::{Genesis, TransactionId};
use ledger::Ledger;
use std::time::Duration;

/// The number of payments that each node must prove.
const PROOFS: usize = 200;
/// The number of payments that are looked up between two checks for an interrupt.
const LOOKUPS_PER_READ: usize = 10_000;
/// The time that a node gets to reach the height of the others.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Reads nodes and reports their violations. Its methods fail only if a node cannot be read.
pub struct Checker<'a> {
    retries: Retries,
    shutdown: Option<&'a ShutdownSignal>,
}

impl<'a> Checker<'a> {
    /// Creates a checker that repeats a read for up to `patience` while it fails temporarily, and
    /// that gives up once `shutdown` is requested.
    pub fn new(patience: Duration, shutdown: Option<&'a ShutdownSignal>) -> Self {
        Self { retries: Retries::new(patience, POLL_INTERVAL), shutdown }
    }

    fn check_interrupt(&self) -> CliResult {
        if self.shutdown.is_some_and(ShutdownSignal::is_requested) {
            return Err(CliError::new("interrupted", "the drill was interrupted"));
        }
        Ok(())
    }

    fn read<T>(&self, request: impl Fn() -> Result<T, ClientError>) -> CliResult<T> {
        self.retries.run(|| {
            self.check_interrupt()?;
            Ok(request()?)
        })
    }

    /// Makes all checks on each of the executors `nodes`. No payment of `workload` may still be
    /// able to take effect.
    pub fn check_cluster(&self, nodes: &[Client], workload: &Workload) -> CliResult<Verdict> {
        let payments = workload.history.payments();
        let mut height = 0;
        for node in nodes {
            height = height.max(self.read(|| node.status())?.height);
        }
        self.wait_for_height(nodes, height)?;
        let mut first: Option<Ledger> = None;
        let mut audits = Vec::new();
        for node in nodes {
            let ledger = self.read_ledger(node, height, &payments)?;
            let mut violations = ledger.check(&payments);
            violations.extend(first.as_ref().and_then(|first| ledger.compare(first)));
            let expected = ledger.expected_balances(workload.wallets(), &payments);
            violations.extend(self.check_balances(node, &expected)?);
            violations.extend(self.check_proofs(node, &workload.genesis, &payments)?);
            audits.push(NodeAudit { name: self.read(|| node.cluster())?.name, violations });
            first.get_or_insert(ledger);
        }
        let first = first.ok_or_else(|| CliError::new("drill", "no node has survived"))?;
        let unacknowledged = payments.iter().filter(|it| !it.is_acknowledged());
        let recorded = unacknowledged.filter(|it| first.receipts.contains_key(&it.id)).count();
        Ok(Verdict {
            height,
            unknown_recorded: recorded as u64,
            headers: first.headers,
            nodes: audits,
        })
    }

    /// Waits until the block at `height` is final on all `nodes`, for at most two minutes.
    pub fn wait_for_height(&self, nodes: &[Client], height: u64) -> CliResult {
        let has_block = |node: &Client| node.status().is_ok_and(|status| status.height >= height);
        Retries::new(CATCH_UP_TIMEOUT, POLL_INTERVAL).run(|| {
            self.check_interrupt()?;
            if nodes.iter().all(has_block) {
                return Ok(());
            }
            Err(Setback::Temporary(CliError::new("drill", format!("a node lacks block {height}"))))
        })
    }

    /// Compares `payments` with all blocks and the index of one node.
    pub fn check_payments(&self, node: &Client, payments: &[Payment]) -> CliResult<Vec<Violation>> {
        let height = self.read(|| node.status())?.height;
        Ok(self.read_ledger(node, height, payments)?.check(payments))
    }

    /// Compares the balances and the supply at one node with `expected`.
    pub fn check_balances(&self, node: &Client, expected: &Balances) -> CliResult<Vec<Violation>> {
        let token = expected.token;
        let mut found = Balances::new(token);
        let mut violations = Vec::new();
        for wallet in expected.wallets.keys() {
            let view = self.read(|| node.wallet(*wallet))?;
            found.wallets.insert(*wallet, Balance::of(&view, token));
            if view.balances.iter().any(|it| it.token != token) {
                violations
                    .push(Violation::new(Kind::Balance, format!("{wallet} has other tokens")));
            }
        }
        found.supply = self.read(|| node.token(token))?.supply.0.cast_signed();
        violations.extend(expected.check(&found));
        let query = TrialBalanceQuery { token: TokenRef::Number(token), ..Default::default() };
        let trial = self.read(|| node.trial_balance(&query))?;
        let totals = [trial.total_debit, trial.total_credit].map(|total| total.0.cast_signed());
        if totals != [expected.supply; 2] {
            let detail =
                format!("a trial balance of {totals:?}, but {} were issued", expected.supply);
            violations.push(Violation::new(Kind::Sum, detail));
        }
        Ok(violations)
    }

    /// Checks the proofs of evenly spaced acknowledged payments.
    fn check_proofs(
        &self,
        node: &Client,
        genesis: &Genesis,
        payments: &[Payment],
    ) -> CliResult<Vec<Violation>> {
        let acknowledged = payments.iter().filter(|it| it.is_acknowledged());
        let mut violations = Vec::new();
        for Payment { id, .. } in acknowledged.step_by(payments.len() / PROOFS + 1) {
            // A lost payment has no proof, and must still be reported as lost.
            let proof =
                self.read(|| kanjo_client::Optional::optional(node.proof_of_transaction(*id)))?;
            let file = proof.and_then(|json| ProofFile::from_json(&json).ok());
            if file.is_none_or(|file| file.check(genesis).is_err()) {
                violations.push(Violation::new(Kind::Proof, format!("{id} has no valid proof")));
            }
        }
        Ok(violations)
    }

    /// Reads the blocks of `node` up to `height`, and looks up `payments` in its index.
    fn read_ledger(&self, node: &Client, height: u64, payments: &[Payment]) -> CliResult<Ledger> {
        let mut ledger = Ledger::default();
        for height in 0..=height {
            let block = self.read(|| node.block(height))?;
            ledger.transactions.extend(block.transactions.into_iter().map(|id| (id, height)));
            ledger.headers.push(block.header);
        }
        let mut before = Some(height + 1);
        while before.is_some() {
            let page = self.read(|| node.blocks(Page { before, limit: Some(1_000) }))?;
            ledger.listed_hashes.extend(page.blocks.iter().map(|block| block.hash));
            before = page.next_before;
        }
        for chunk in payments.chunks(LOOKUPS_PER_READ) {
            let ids: Vec<TransactionId> = chunk.iter().map(|payment| payment.id).collect();
            let outcomes = self.read(|| node.outcomes(&ids))?;
            ledger.receipts.extend(outcomes.values().filter_map(Receipt::of).map(|it| (it.id, it)));
        }
        Ok(ledger)
    }
}
