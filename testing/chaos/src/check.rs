//! Invariant checks that run after all faults have ended.

use crate::HarnessError;
use crate::cluster::Cluster;
use crate::load::{
    Accounts, ClientHistory, ClientOutcome, INITIAL_BALANCE, Inclusion, TOKEN, Transfers,
};
use kanjo_client::{Client, ClientError, Limits, Page};
use kanjo_types::{Hash, ResultCode, TransactionId, WalletId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Maximum number of violations listed per kind. The rest are only counted.
const SHOWN_MAX: usize = 5;
/// Threads that look up payments on one node.
const THREADS: usize = 2;

/// Invariant violations, grouped by kind.
#[derive(Default)]
pub(crate) struct Violations {
    all: BTreeMap<&'static str, Vec<String>>,
}

impl Violations {
    pub(crate) fn add(&mut self, kind: &'static str, what: String) {
        self.all.entry(kind).or_default().push(what);
    }

    pub(crate) fn merge(&mut self, other: Self) {
        for (kind, what) in other.all {
            self.all.entry(kind).or_default().extend(what);
        }
    }

    pub(crate) fn lines(self) -> Vec<String> {
        let mut lines = Vec::new();
        for (kind, all) in self.all {
            let more = all.len().saturating_sub(SHOWN_MAX);
            lines.extend(all.into_iter().take(SHOWN_MAX).map(|what| format!("{kind}: {what}")));
            if more > 0 {
                lines.push(format!("{kind}: {more} more of this kind"));
            }
        }
        lines
    }
}

/// The result of looking up a payment in the ledger.
enum Lookup {
    Recorded(Inclusion),
    Missing,
}

/// A client that queries one node's history.
struct HistoryClient<'a> {
    name: &'a str,
    client: Client,
}

impl<'a> HistoryClient<'a> {
    fn connect(name: &'a str, api: &str) -> Result<Self, HarnessError> {
        let limits = Limits { read: Duration::from_secs(10), ..Limits::default() };
        let client = Client::with_limits(api, limits);
        Ok(Self { name, client: client.map_err(|error| HarnessError::new("client", error))? })
    }

    fn find(&self, id: TransactionId) -> Result<Lookup, ClientError> {
        match self.client.transaction(id) {
            Ok(view) => Ok(Lookup::Recorded(Inclusion {
                height: view.height,
                position: view.position,
                result: view.result,
            })),
            Err(error) if error.is_not_found() => Ok(Lookup::Missing),
            Err(error) => Err(error),
        }
    }

    /// Checks every payment on this node against the response its client received. Also returns the
    /// payments that are recorded although they were not acknowledged.
    fn check_payments(
        &self,
        history_log: &ClientHistory,
    ) -> (Violations, BTreeMap<TransactionId, Inclusion>) {
        let mut violations = Violations::default();
        let mut unknown = BTreeMap::new();
        let chunk_size = history_log.sent.len().div_ceil(THREADS).max(1);
        std::thread::scope(|scope| {
            let chunks = history_log.sent.chunks(chunk_size);
            let threads: Vec<_> =
                chunks.map(|sent| scope.spawn(move || self.check_chunk(sent))).collect();
            for thread in threads {
                match thread.join() {
                    Ok((some, recorded)) => {
                        violations.merge(some);
                        unknown.extend(recorded);
                    }
                    Err(_) => violations.add("check", "a thread panicked".to_owned()),
                }
            }
        });
        (violations, unknown)
    }

    fn check_chunk(
        &self,
        sent: &[crate::load::SentPayment],
    ) -> (Violations, BTreeMap<TransactionId, Inclusion>) {
        let (mut violations, mut unknown) = (Violations::default(), BTreeMap::new());
        let name = self.name;
        for one in sent {
            let id = one.id;
            match (self.find(id), &one.outcome) {
                (Err(error), _) => violations.add("no response", format!("{name}, {id}: {error}")),
                (Ok(Lookup::Recorded(inclusion)), ClientOutcome::Recorded(acknowledged))
                    if inclusion == *acknowledged => {}
                (Ok(Lookup::Recorded(inclusion)), ClientOutcome::Recorded(acknowledged)) => {
                    let what = format!(
                        "{name}, {id}: {inclusion:?}, but the client received {acknowledged:?}"
                    );
                    violations.add("acknowledgement mismatch", what);
                }
                (Ok(Lookup::Missing), ClientOutcome::Recorded(acknowledged)) => {
                    let what =
                        format!("{name} does not have {id}, acknowledged as {acknowledged:?}");
                    violations.add("ACKNOWLEDGED AND LOST", what);
                }
                (Ok(Lookup::Recorded(inclusion)), ClientOutcome::Refused(code)) => {
                    unknown.insert(id, inclusion);
                    let what =
                        format!("{name}, {id}: {inclusion:?}, but the client received '{code}'");
                    violations.add("refused but recorded", what);
                }
                (Ok(Lookup::Recorded(inclusion)), ClientOutcome::Unknown(_)) => {
                    unknown.insert(id, inclusion);
                }
                (Ok(Lookup::Missing), ClientOutcome::Refused(_) | ClientOutcome::Unknown(_)) => {}
            }
        }
        (violations, unknown)
    }

    /// Returns the hashes of all blocks up to height `to`, oldest first.
    fn history(&self, to: u64) -> Result<Vec<Hash>, ClientError> {
        let mut hashes = Vec::new();
        let mut before = Some(to.saturating_add(1));
        while before.is_some() {
            let page = self.client.blocks(Page { before, limit: Some(1_000) })?;
            hashes.extend(page.blocks.iter().map(|block| block.hash));
            before = page.next_before;
        }
        hashes.reverse();
        Ok(hashes)
    }
}

/// The expected final state, derived from the recorded payments.
struct ExpectedState {
    balances: BTreeMap<WalletId, u128>,
    payments: BTreeSet<TransactionId>,
}

impl ExpectedState {
    fn new(accounts: &Accounts) -> Self {
        let balances = accounts.wallets().map(|wallet| (wallet, INITIAL_BALANCE)).collect();
        Self { balances, payments: BTreeSet::new() }
    }

    fn apply(&mut self, id: TransactionId, paid: &Transfers, result: ResultCode) {
        let is_new = self.payments.insert(id);
        if !is_new || result != ResultCode::Ok {
            return;
        }
        for (from, to, amount) in paid.iter() {
            let change = |held: &u128, less: u128, more: u128| {
                held.saturating_sub(less).saturating_add(more)
            };
            if let Some(held) = self.balances.get_mut(from) {
                *held = change(held, *amount, 0);
            }
            if let Some(held) = self.balances.get_mut(to) {
                *held = change(held, 0, *amount);
            }
        }
    }
}

/// Statistics from the final check.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckStats {
    pub(crate) height: u64,
    pub(crate) unknown_recorded: u64,
}

/// Checks all client responses against the state of every executor.
pub(crate) fn check(
    cluster: &Cluster,
    accounts: &Accounts,
    history_log: &ClientHistory,
    violations: &mut Violations,
) -> Result<CheckStats, HarnessError> {
    let executors: Vec<_> = cluster.nodes.iter().filter(|node| node.member.is_executor()).collect();
    let height = cluster.heights().into_iter().flatten().min().unwrap_or(0);
    let mut recorded: Option<BTreeMap<TransactionId, Inclusion>> = None;
    let mut history: Option<Vec<Hash>> = None;
    for node in &executors {
        let reader = HistoryClient::connect(node.member.name(), node.member.api())?;
        wait_for_index(&reader, history_log);
        let (found, unknown) = reader.check_payments(history_log);
        violations.merge(found);
        if recorded.get_or_insert_with(|| unknown.clone()) != &unknown {
            violations.add(
                "replicas differ",
                format!("{} disagrees on the payments with unknown outcome", node.member.name()),
            );
        }
        let own = reader.history(height).map_err(|error| HarnessError::new("blocks", error))?;
        if own.len() as u64 != height + 1 {
            let what = format!("{} lists {} blocks up to {height}", node.member.name(), own.len());
            violations.add("history", what);
        }
        if history.get_or_insert_with(|| own.clone()) != &own {
            violations
                .add("DIVERGENT HISTORIES", format!("{} has different blocks", node.member.name()));
        }
    }
    let recorded = recorded.unwrap_or_default();
    let mut expected = ExpectedState::new(accounts);
    for one in &history_log.sent {
        let inclusion = match &one.outcome {
            ClientOutcome::Recorded(inclusion) => Some(inclusion),
            ClientOutcome::Refused(_) | ClientOutcome::Unknown(_) => recorded.get(&one.id),
        };
        if let Some(inclusion) = inclusion {
            expected.apply(one.id, &one.transfers, inclusion.result);
        }
    }
    for node in &executors {
        balances(
            &HistoryClient::connect(node.member.name(), node.member.api())?,
            &expected,
            violations,
        );
    }
    if let Some(node) = executors.first() {
        check_exactly_once(
            &HistoryClient::connect(node.member.name(), node.member.api())?,
            height,
            &expected,
            violations,
        );
    }
    Ok(CheckStats { height, unknown_recorded: recorded.len() as u64 })
}

/// Waits for the write-behind index to include the latest acknowledged payment.
fn wait_for_index(reader: &HistoryClient<'_>, history_log: &ClientHistory) {
    let highest = history_log.sent.iter().filter_map(|one| match &one.outcome {
        ClientOutcome::Recorded(inclusion) => Some((inclusion.height, one.id)),
        _ => None,
    });
    let Some((_, newest)) = highest.max() else { return };
    let deadline = Instant::now() + Duration::from_secs(10);
    while Instant::now() < deadline && !matches!(reader.find(newest), Ok(Lookup::Recorded(_))) {
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn balances(reader: &HistoryClient<'_>, expected: &ExpectedState, violations: &mut Violations) {
    let name = reader.name;
    let mut sum = 0u128;
    for (wallet, held) in &expected.balances {
        match reader.client.wallet(*wallet) {
            Ok(view) => {
                let balance = view.balances.iter().find(|balance| balance.token == TOKEN);
                let balance = balance.map_or(0, |balance| balance.balance.0);
                sum = sum.saturating_add(balance);
                if balance != *held {
                    let what =
                        format!("{name}, {wallet}: {balance}, but the responses imply {held}");
                    violations.add("BALANCE", what);
                }
            }
            Err(error) => violations.add("no response", format!("{name}, {wallet}: {error}")),
        }
    }
    let all = INITIAL_BALANCE.saturating_mul(expected.balances.len() as u128);
    if sum != all {
        violations.add("SUM", format!("{name} holds {sum} in all wallets, but {all} were paid in"));
    }
}

/// Checks that no transaction appears twice in the blocks, and that every recorded payment appears.
fn check_exactly_once(
    reader: &HistoryClient<'_>,
    height: u64,
    expected: &ExpectedState,
    violations: &mut Violations,
) {
    let mut seen_ids = BTreeSet::new();
    for height in 1..=height {
        match reader.client.block(height) {
            Ok(block) => {
                for id in block.transactions {
                    if !seen_ids.insert(id) {
                        violations.add("TWICE", format!("{id}, again at height {height}"));
                    }
                }
            }
            Err(error) => violations.add("no response", format!("block {height}: {error}")),
        }
    }
    let lost = expected.payments.difference(&seen_ids).count();
    if lost > 0 {
        violations.add("ACKNOWLEDGED AND LOST", format!("{lost} payments are in no block"));
    }
}
