//! The daily totals of all processes: a counter with one part for each run of a process.
//!
//! Before a payment under a daily limit is submitted, its process stores its part, with that
//! payment, at a majority of the nodes, and reads the other parts from there. Of two processes that
//! do so at once, at least one sees the other's payment. That needs neither a lock nor a leader.
//!
//! # Invariants
//! - A payment under a daily limit is in the nodes' total before it can be executed.
//! - Where the total is in doubt, it is too high: the part of a process that has crashed stays.

use super::Result;
use super::link::Link;
use super::replica::{Lifetime, Replica};
use crate::keyring::Snapshot;
use kanjo_auth::audit::signing::DAY_MS;
use kanjo_auth::now_ms;
use kanjo_auth::shared_settings::Store;
use kanjo_client::Client;
use kanjo_custody::{Amounts, Custodian};
use kanjo_types::{Amount, ChainId, TokenId, UserId};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// An entry is named `totals/DAY/CLIENT/RUN`.
const PREFIX: &str = "totals/";
const LIFETIME: Lifetime = Lifetime::Limited(Duration::from_millis(2 * DAY_MS));
/// Interval at which the totals of clients without a daily limit are shared. They may get one.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);

/// A day, counted from 1970-01-01 UTC, and a client.
pub(crate) type Account = (u64, String);

struct State {
    replica: Replica,
    /// The totals that the audit log had at the start, until those of the nodes are known.
    restored: Option<Vec<(Account, Amounts)>>,
    published_at: Instant,
}

pub(crate) struct DailyTotals {
    run: u64,
    custodian: Arc<Custodian>,
    state: Mutex<State>,
}

fn accounts(custodian: &Custodian, day: u64) -> impl Iterator<Item = Account> + use<> {
    custodian.roles(day).into_iter().map(move |client| (day, client))
}

fn account_of(name: &str) -> Option<Account> {
    let (day, rest) = name.strip_prefix(PREFIX)?.split_once('/')?;
    Some((day.parse().ok()?, rest.rsplit_once('/')?.0.to_owned()))
}

impl DailyTotals {
    /// Starts counting for `run`. `custodian` has signed nothing yet. Unless the directory
    /// `has_shared` before, the nodes have nothing of what is in its audit log.
    pub(crate) fn new(
        client: &Client,
        chain: ChainId,
        user: UserId,
        run: u64,
        custodian: Arc<Custodian>,
        has_shared: bool,
    ) -> Self {
        let replica = Replica::new(Link::new(client, chain, user, PREFIX), Store::default());
        let with_total = |it: Account| (it.clone(), custodian.own_total(it.0, &it.1));
        let shared = accounts(&custodian, now_ms() / DAY_MS).filter(|_| has_shared);
        let restored = Some(shared.map(with_total).collect());
        let state = Mutex::new(State { replica, restored, published_at: Instant::now() });
        Self { run, custodian, state }
    }

    fn name(&self, (day, client): &Account) -> String {
        format!("{PREFIX}{day}/{client}/{}", self.run)
    }

    /// Tells the custodian the other parts that have come in, and returns their accounts.
    fn absorb(&self, replica: &mut Replica) -> Result<BTreeSet<Account>> {
        let names = replica.accept_all(PREFIX);
        let changed = BTreeSet::from_iter(names.iter().filter_map(|name| account_of(name)));
        for account @ (day, client) in &changed {
            let (mut sums, own) = (Amounts::new(), self.name(account));
            let parts = replica.list(&format!("{PREFIX}{day}/{client}/"));
            for part in parts.iter().filter(|it| it.name != own) {
                for (token, amount) in
                    serde_json::from_slice::<Vec<(TokenId, Amount)>>(&part.value)?
                {
                    let sum = sums.entry(token).or_default();
                    *sum = sum.saturating_add(amount.0);
                }
            }
            self.custodian.set_total_elsewhere(*day, client, sums);
        }
        Ok(changed)
    }

    fn pull(&self, state: &mut State, snapshot: &Snapshot) -> Result<BTreeSet<Account>> {
        state.replica.pull(snapshot)?;
        let changed = self.absorb(&mut state.replica)?;
        // What is left was never shared: it is from just before a crash.
        for ((day, client), amounts) in state.restored.take().unwrap_or_default() {
            self.custodian.deduct_restored(day, &client, &amounts);
        }
        Ok(changed)
    }

    fn write(&self, replica: &mut Replica, account: &Account) -> Result<()> {
        let (name, own) = (self.name(account), self.custodian.own_total(account.0, &account.1));
        let own =
            Vec::from_iter(own.into_iter().filter(|it| it.1 > 0).map(|it| (it.0, Amount(it.1))));
        if !own.is_empty() || replica.get(&name).is_some() {
            replica.update(&name, serde_json::to_vec(&own)?, LIFETIME);
        }
        Ok(())
    }

    /// Reads the other parts from one node.
    pub(crate) fn refresh(&self, snapshot: &Snapshot) -> Result<()> {
        self.pull(&mut self.state.lock(), snapshot).map(drop)
    }

    /// Stores this process's part of some totals, and reads the other parts. Returns whether any of
    /// these totals was not as the custodian had thought.
    pub(crate) fn confirm(
        &self,
        snapshot: &Snapshot,
        accounts: &BTreeSet<Account>,
    ) -> Result<bool> {
        let mut state = self.state.lock();
        let mut changed = BTreeSet::new();
        if state.restored.is_some() {
            changed = self.pull(&mut state, snapshot)?;
        }
        accounts.iter().try_for_each(|it| self.write(&mut state.replica, it))?;
        if state.replica.push(snapshot).is_err() {
            // A pull finds another node, waits for an election, and learns of a new key.
            changed.extend(self.pull(&mut state, snapshot)?);
            state.replica.push(snapshot)?;
        }
        changed.extend(self.absorb(&mut state.replica)?);
        Ok(!changed.is_disjoint(accounts))
    }

    /// Shares all parts that have changed, if that is due or `is_urgent`.
    pub(super) fn publish(&self, snapshot: &Snapshot, is_urgent: bool) -> Result<()> {
        // A payment that waits for a node must not hold up the revocations.
        let Some(mut state) = self.state.try_lock_for(PUBLISH_INTERVAL) else { return Ok(()) };
        if is_urgent || state.restored.is_some() {
            self.pull(&mut state, snapshot)?;
        } else if state.published_at.elapsed() < PUBLISH_INTERVAL {
            return Ok(());
        }
        state.published_at = Instant::now();
        let mut today = accounts(&self.custodian, now_ms() / DAY_MS);
        today.try_for_each(|it| self.write(&mut state.replica, &it))?;
        if state.replica.has_unsent() && state.replica.push(snapshot).is_err() {
            self.pull(&mut state, snapshot)?;
            state.replica.push(snapshot)?;
        }
        self.absorb(&mut state.replica)?;
        // Only the nodes' revocations of credentials would pile up here.
        state.replica.take_revocations();
        state.replica.save()
    }
}
