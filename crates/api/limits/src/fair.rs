//! Hierarchical weighted fair queuing: first between clients, then between one client's requests.
//!
//! Each level has a virtual clock. An entry is due at the clock plus its cost, and the earliest due
//! entry is served first. Serving it advances the clock by its cost divided by the number of those
//! that wait. Unlike round robin, this lets a cheap request overtake any number of expensive ones.
//!
//! # Invariants
//! - A client with a backlog gets at least about half of an equal share, however many requests the
//!   others have queued.
//! - Nothing starves, because the clocks advance with every entry served.
//! - A client without queued entries takes no memory.

use crate::client::ClientId;
use crate::limiter::Caller;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::oneshot;

/// Virtual time per unit of cost, so that dividing by the number of waiters loses little.
const SCALE: u128 = 1 << 20;

/// A virtual due time, and a sequence number that keeps equal ones in order of arrival.
type Due = (u128, u64);

/// The queued entries of one client.
struct Backlog<T> {
    clock: u128,
    entries: BTreeMap<Due, (u128, T)>,
    /// The queue's clock when this client arrived or was last served.
    start: u128,
    /// This client's key in [`FairQueue::order`].
    due: Due,
}

/// A queue that serves clients, and the requests of one client, in proportion to their cost.
pub struct FairQueue<T> {
    clock: u128,
    sequence: u64,
    order: BTreeMap<Due, ClientId>,
    backlogs: HashMap<ClientId, Backlog<T>>,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self { clock: 0, sequence: 0, order: BTreeMap::new(), backlogs: HashMap::new() }
    }
}

impl<T> FairQueue<T> {
    /// Queues an entry with its estimated cost, in any unit. Long work should be queued again after
    /// each slice.
    pub fn push(&mut self, client: &ClientId, cost: u64, entry: T) {
        self.sequence += 1;
        let (cost, sequence) = (u128::from(cost.max(1)) * SCALE, self.sequence);
        let new = || Backlog {
            clock: 0,
            entries: BTreeMap::new(),
            start: self.clock,
            due: (0, sequence),
        };
        let backlog = self.backlogs.entry(client.clone()).or_insert_with(new);
        backlog.entries.insert((backlog.clock + cost, sequence), (cost, entry));
        self.order.remove(&backlog.due);
        backlog.due.0 = backlog.start + backlog.next_cost();
        self.order.insert(backlog.due, client.clone());
    }

    /// Returns the entry that [`FairQueue::pop`] would remove.
    #[must_use]
    pub fn peek(&self) -> Option<&T> {
        let backlog = self.backlogs.get(self.order.values().next()?)?;
        backlog.entries.values().next().map(|(_, entry)| entry)
    }

    /// Removes the entry that is due first.
    pub fn pop(&mut self) -> Option<T> {
        let (_, client) = self.order.pop_first()?;
        let backlog = self.backlogs.get_mut(&client)?;
        let (_, (cost, entry)) = backlog.entries.pop_first()?;
        self.clock += cost / self.order.len().max(1) as u128;
        if backlog.entries.is_empty() {
            self.backlogs.remove(&client);
        } else {
            self.sequence += 1;
            backlog.clock += cost / backlog.entries.len() as u128;
            backlog.start = self.clock;
            backlog.due = (self.clock + backlog.next_cost(), self.sequence);
            self.order.insert(backlog.due, client);
        }
        Some(entry)
    }

    /// Returns whether nothing is queued.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

impl<T> Backlog<T> {
    fn next_cost(&self) -> u128 {
        self.entries.values().next().map_or(0, |(cost, _)| *cost)
    }
}

/// A semaphore whose waiters are served by a [`FairQueue`]. The cost of a request is the time for
/// which its connection has recently held permits.
#[derive(Clone)]
pub struct FairSemaphore(Arc<Mutex<Waiters>>);

struct Waiters {
    free: usize,
    queue: FairQueue<(Caller, oneshot::Sender<FairPermit>)>,
}

/// A permit of a [`FairSemaphore`], which is returned when dropped.
pub struct FairPermit {
    /// `None` once the permit has been passed on.
    semaphore: Option<FairSemaphore>,
    caller: Caller,
    since: Instant,
}

impl FairSemaphore {
    /// Creates a semaphore with `permits` permits.
    #[must_use]
    pub fn new(permits: usize) -> Self {
        Self(Arc::new(Mutex::new(Waiters { free: permits, queue: FairQueue::default() })))
    }

    /// Creates a semaphore for work that needs only processor time. It has `permits` for every four
    /// cores of the machine, and at least that many.
    #[must_use]
    pub fn per_four_cores(permits: usize) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        Self::new(permits.max(permits * cores / 4))
    }

    /// Waits for a permit. Cancelling the wait loses none.
    pub async fn acquire(&self, caller: &Caller) -> FairPermit {
        let (cost, (sender, granted)) = (caller.read_cost_us(), oneshot::channel());
        {
            let mut waiters = self.0.lock();
            if waiters.free > 0 {
                waiters.free -= 1;
                return self.permit(caller.clone());
            }
            waiters.queue.push(caller.client(), cost, (caller.clone(), sender));
        }
        match granted.await {
            Ok(permit) => permit,
            Err(_) => unreachable!("a sender leaves the queue only to send"),
        }
    }

    /// Returns the number of free permits.
    #[must_use]
    pub fn available(&self) -> usize {
        self.0.lock().free
    }

    fn permit(&self, caller: Caller) -> FairPermit {
        FairPermit { semaphore: Some(self.clone()), caller, since: Instant::now() }
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        let Some(semaphore) = self.semaphore.take() else { return };
        self.caller.note_read(self.since.elapsed());
        loop {
            let mut waiters = semaphore.0.lock();
            let Some((caller, waiter)) = waiters.queue.pop() else {
                waiters.free += 1;
                return;
            };
            drop(waiters);
            match waiter.send(semaphore.permit(caller)) {
                Ok(()) => return,
                // The waiter has gone. Loop instead of recursing: there may be thousands like it.
                Err(mut unused) => unused.semaphore = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::named;
    use crate::{Limiter, Limits};
    use proptest::prelude::*;
    use std::task::{Context, Waker};

    #[test]
    fn a_cheap_request_overtakes_a_flood_even_of_its_own_client() {
        for honest in ["shop", "eve"] {
            let mut queue = FairQueue::default();
            (0..1_000).for_each(|_| queue.push(&named("eve"), 512, "flood"));
            (0..10).for_each(|_| assert_eq!(queue.pop(), Some("flood")));
            queue.push(&named(honest), 1, "payment");
            assert_eq!((queue.peek().copied(), queue.pop()), (Some("payment"), Some("payment")));
        }
    }

    #[test]
    fn an_expensive_request_does_not_starve() {
        for other in ["shop", "bank"] {
            let mut queue = FairQueue::default();
            queue.push(&named("bank"), 100, true);
            let served_after = (0..1_000).position(|_| {
                queue.push(&named(other), 1, false);
                queue.pop() == Some(true)
            });
            assert_eq!(served_after, Some(99));
        }
    }

    proptest! {
        #[test]
        fn every_backlogged_client_gets_its_share(
            clients in prop::collection::vec((1u64..50, 1usize..40), 2..6),
        ) {
            let mut queue = FairQueue::default();
            let name = |number: usize| named(&number.to_string());
            for (number, (cost, requests)) in clients.iter().enumerate() {
                (0..*requests).for_each(|_| queue.push(&name(number), *cost, number));
            }
            let mut served = vec![0; clients.len()];
            for _ in 0..2_000 {
                let number = queue.pop().unwrap();
                served[number] += clients[number].0;
                queue.push(&name(number), clients[number].0, number);
            }
            let equal = served.iter().sum::<u64>() / served.len() as u64;
            prop_assert!(served.iter().all(|own| 2 * own + 100 >= equal), "{served:?}");
            let left = std::iter::from_fn(|| queue.pop()).count();
            prop_assert_eq!(left, clients.iter().map(|(_, requests)| requests).sum::<usize>());
            prop_assert!(queue.is_empty() && queue.backlogs.is_empty());
        }
    }

    #[test]
    fn permits_go_round_the_clients_and_survive_cancelled_waits() {
        let limiter = Limiter::new(Limits::default());
        let [eve, shop] = ["eve", "shop"].map(|name| limiter.caller(named(name), 0));
        let (semaphore, mut context) = (FairSemaphore::new(1), Context::from_waker(Waker::noop()));
        let mut first = Box::pin(semaphore.acquire(&eve));
        let held = first.as_mut().poll(&mut context);
        let mut flood: Vec<_> = (0..50_000).map(|_| Box::pin(semaphore.acquire(&eve))).collect();
        assert!(flood.iter_mut().all(|wait| wait.as_mut().poll(&mut context).is_pending()));
        let mut honest = Box::pin(semaphore.acquire(&shop));
        assert!(honest.as_mut().poll(&mut context).is_pending());
        drop(held);
        assert!(flood[0].as_mut().poll(&mut context).is_ready());
        let held = honest.as_mut().poll(&mut context);
        assert!(held.is_ready());
        drop(flood);
        drop(held);
        assert_eq!(semaphore.available(), 1);
    }
}
