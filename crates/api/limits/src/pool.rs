//! A pool with eviction, for resources that a client can hold by doing nothing: connections,
//! handshakes and unread responses.
//!
//! Refusing newcomers would reward whoever came first. Instead a newcomer always gets in, and the
//! client that holds most loses its least recently used entry.
//!
//! A client's entries form a segmented LRU: they are on probation until they have been put to good
//! use. A flood of new connections thus displaces only its own kind, and not the working
//! connections of others at the same address.
//!
//! # Invariants
//! - The entries stay within the limits, unless a single one exceeds them.
//! - A [peer](ClientId::Peer) is evicted only if no other client holds anything.
//! - Anonymous clients displace the others only until they hold a quarter of the pool, however many
//!   addresses they have. Passkey users displace credentials only until they hold half of it.

use crate::alerts::{Alerts, Reason};
use crate::client::{ClientId, PerClass};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Notify;

/// A bounded pool. Clones share it.
#[derive(Clone)]
pub struct Pool(Arc<Mutex<State>>);

impl std::fmt::Debug for Pool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Pool({})", self.used())
    }
}

struct State {
    total_max: usize,
    client_max: usize,
    alerts: Arc<Alerts>,
    total: usize,
    /// Counts admissions and uses. It gives entries their ids and their order.
    clock: u64,
    entries: HashMap<u64, Entry>,
    holders: HashMap<ClientId, Holder>,
}

struct Entry {
    client: ClientId,
    weight: usize,
    used: u64,
    is_proven: bool,
    evicted: Arc<Notify>,
}

#[derive(Default)]
struct Holder {
    weight: usize,
    /// The last use and the id of each entry.
    on_probation: BTreeSet<(u64, u64)>,
    proven: BTreeSet<(u64, u64)>,
}

impl Holder {
    fn segment(&mut self, entry: &Entry) -> &mut BTreeSet<(u64, u64)> {
        if entry.is_proven { &mut self.proven } else { &mut self.on_probation }
    }

    /// Returns the entry to evict. A quarter of them may stay on probation, so that a newcomer has
    /// time to prove itself.
    fn victim(&self) -> Option<(u64, u64)> {
        let is_crowded = self.on_probation.len() * 3 > self.proven.len();
        if is_crowded { &self.on_probation } else { &self.proven }.first().copied()
    }
}

/// An entry of a [`Pool`], which is removed when this is dropped.
pub struct Lease {
    pool: Pool,
    id: u64,
}

impl Pool {
    /// Creates a pool with limits on the weight of all entries and of one client's. Evictions are
    /// reported to `alerts`.
    #[must_use]
    pub fn new(total_max: usize, client_max: usize, alerts: Arc<Alerts>) -> Self {
        let (entries, holders) = (HashMap::new(), HashMap::new());
        let state = State { total_max, client_max, alerts, total: 0, clock: 0, entries, holders };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Adds an entry, evicting others if necessary. If it is evicted in turn, `evicted` is
    /// notified, and the holder must free the resource.
    #[must_use]
    pub fn admit(&self, client: ClientId, weight: usize, evicted: Arc<Notify>) -> Lease {
        let mut state = self.0.lock();
        state.clock += 1;
        let id = state.clock;
        state.insert(id, Entry { client, weight, used: id, is_proven: false, evicted });
        Lease { pool: self.clone(), id }
    }

    /// Returns the weight of all entries.
    #[must_use]
    pub fn used(&self) -> usize {
        self.0.lock().total
    }
}

impl Lease {
    /// Records that `client` has used the entry. A successful use ends its probation.
    pub fn renew(&self, client: ClientId, is_success: bool) {
        let state = &mut *self.pool.0.lock();
        state.clock += 1;
        // Every request comes here twice, and nearly always for the same client.
        if let Some(entry) = state.entries.get_mut(&self.id).filter(|it| it.client == client)
            && let Some(holder) = state.holders.get_mut(&client)
        {
            holder.segment(entry).remove(&(entry.used, self.id));
            (entry.used, entry.is_proven) = (state.clock, entry.is_proven || is_success);
            holder.segment(entry).insert((entry.used, self.id));
        } else if let Some(entry) = state.remove(self.id) {
            let (used, is_proven) = (state.clock, entry.is_proven || is_success);
            state.insert(self.id, Entry { client, used, is_proven, ..entry });
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.pool.0.lock().remove(self.id);
    }
}

impl State {
    fn insert(&mut self, id: u64, entry: Entry) {
        let is_over = |holder: &Holder, max| holder.weight + entry.weight > max;
        while !matches!(entry.client, ClientId::Peer(_) | ClientId::Proxy(_))
            && self.holders.get(&entry.client).is_some_and(|own| is_over(own, self.client_max))
        {
            self.evict_from(&entry.client);
        }
        while self.total + entry.weight > self.total_max
            && let Some(largest) = self.largest_holder()
        {
            self.evict_from(&largest);
        }
        let holder = self.holders.entry(entry.client.clone()).or_default();
        holder.weight += entry.weight;
        holder.segment(&entry).insert((entry.used, id));
        self.total += entry.weight;
        self.entries.insert(id, entry);
    }

    fn largest_holder(&self) -> Option<ClientId> {
        let mut held = PerClass::<usize>::default();
        self.holders.iter().for_each(|(client, holder)| *held.of(client) += holder.weight);
        let largest = self.holders.iter().max_by_key(|(client, holder)| {
            let goes_first = match client {
                ClientId::Address(_) | ClientId::Proxy(_) => held.strangers > self.total_max / 4,
                ClientId::User(_) => held.users > self.total_max / 2,
                ClientId::Named(_) | ClientId::Peer(_) => false,
            };
            (!client.is_peer(), goes_first, holder.weight, Reverse(holder.victim()))
        });
        largest.map(|(client, _)| client.clone())
    }

    fn evict_from(&mut self, client: &ClientId) {
        let idlest = self.holders.get(client).and_then(Holder::victim);
        let entry = idlest.and_then(|(_, id)| self.remove(id));
        let Some(entry) = entry else { unreachable!("a holder has an entry") };
        entry.evicted.notify_one();
        self.alerts.record(client, Reason::Eviction, 1, Instant::now());
    }

    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        self.total -= entry.weight;
        let holder = self.holders.get_mut(&entry.client)?;
        holder.weight -= entry.weight;
        holder.segment(&entry).remove(&(entry.used, id));
        if holder.victim().is_none() {
            self.holders.remove(&entry.client);
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::named;
    use proptest::prelude::*;
    use std::task::{Context, Waker};

    fn admit(pool: &Pool, client: ClientId, weight: usize) -> (Lease, Arc<Notify>) {
        let evicted = Arc::new(Notify::new());
        (pool.admit(client, weight, evicted.clone()), evicted)
    }

    fn is_evicted(admitted: &(Lease, Arc<Notify>)) -> bool {
        let (_, evicted) = admitted;
        let mut context = Context::from_waker(Waker::noop());
        std::pin::pin!(evicted.notified()).poll(&mut context).is_ready()
    }

    #[test]
    fn the_largest_holder_loses_its_idlest_entry() {
        let pool = Pool::new(4, 4, Arc::default());
        let held = ["shop", "eve", "eve", "eve"].map(|name| admit(&pool, named(name), 1));
        held[1].0.renew(named("eve"), false);
        let newcomer = admit(&pool, named("bank"), 1);
        assert_eq!(held.each_ref().map(is_evicted), [false, false, true, false]);
        assert!(!is_evicted(&newcomer));
    }

    #[test]
    fn a_flood_spares_proven_entries_and_proven_entries_spare_a_newcomer() {
        let pool = Pool::new(8, 8, Arc::default());
        let prove = || {
            let entry = admit(&pool, named("shared"), 1);
            entry.0.renew(named("shared"), true);
            entry
        };
        let working = prove();
        let flood: Vec<_> = (0..100).map(|_| admit(&pool, named("shared"), 1)).collect();
        assert!(!is_evicted(&working));
        drop(flood);
        let newcomer = admit(&pool, named("shared"), 1);
        let _flood: Vec<_> = (0..100).map(|_| prove()).collect();
        assert!(!is_evicted(&newcomer));
    }

    #[test]
    fn peers_are_exempt_from_the_client_limit_and_evicted_last() {
        let pool = Pool::new(4, 1, Arc::default());
        let peers = [(); 3].map(|()| admit(&pool, ClientId::Peer("gateway".into()), 1));
        let others = ["a", "b", "c"].map(|name| admit(&pool, named(name), 1));
        assert_eq!(peers.each_ref().map(is_evicted), [false; 3]);
        assert_eq!(others.each_ref().map(is_evicted), [true, true, false]);
    }

    #[test]
    fn strangers_with_many_addresses_do_not_displace_a_client_with_a_credential() {
        let pool = Pool::new(16, 16, Arc::default());
        let bank = [(); 8].map(|()| admit(&pool, named("bank"), 1));
        let stranger = |last| admit(&pool, ClientId::of_address([192, 0, 2, last].into()), 1);
        let _flood: Vec<_> = (0..100).map(stranger).collect();
        assert!(!bank.iter().any(is_evicted));

        let pool = Pool::new(16, 16, Arc::default());
        let bank = [(); 7].map(|()| admit(&pool, named("bank"), 1));
        let user = |number: u8| admit(&pool, ClientId::User(number.to_string().into()), 1);
        let _flood: Vec<_> = (0..100).map(user).collect();
        assert!(!bank.iter().any(is_evicted), "nor do strangers with many accounts");
    }

    proptest! {
        #[test]
        fn the_limits_hold_and_nothing_leaks(
            steps in prop::collection::vec((0u8..5, 1usize..6, 0u8..4), 0..200),
        ) {
            let (pool, mut held) = (Pool::new(20, 8, Arc::default()), Vec::new());
            for (client, weight, action) in steps {
                let client = named(&client.to_string());
                match (action, held.get(weight)) {
                    (0, Some(_)) => drop(held.swap_remove(weight)),
                    (1, Some(lease)) => Lease::renew(lease, client, weight < 3),
                    _ => held.push(admit(&pool, client, weight).0),
                }
                let state = pool.0.lock();
                prop_assert!(state.total <= 20 && state.holders.values().all(|it| it.weight <= 8));
            }
            drop(held);
            prop_assert!(pool.used() == 0 && pool.0.lock().holders.is_empty());
        }
    }
}
