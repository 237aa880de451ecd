//! The lock manager: the granted locks of all sessions, their wait queues, and deadlock detection.
//!
//! # Invariants
//! - No two sessions hold conflicting locks.
//! - A request waits behind earlier ones that conflict with it, unless that could deadlock.
//! - Every request that can be granted has been. A session waits for at most one.
//! - A session does not wait if that would close a cycle of waiting sessions.

use super::key::{Key, Lock, Mode};
use crate::error::{Result, SqlError};
use crate::session::interrupt::Interrupt;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The number of locks after which a session that releases many lets other threads have the table.
const RELEASE_BATCH: usize = 1_024;

/// The locks of all sessions, which are named by their process ids.
#[derive(Default)]
pub(crate) struct LockManager(Mutex<LockTable>);

#[derive(Default)]
struct LockTable {
    /// The number of acquisitions of each lock by each session.
    granted: BTreeMap<(Lock, i32), usize>,
    /// The requests for each key, oldest first.
    queues: BTreeMap<Key, Vec<Request>>,
    waiting: BTreeMap<i32, Lock>,
}

struct Request {
    id: i32,
    mode: Mode,
    /// Whether it waits only for the holders.
    skips_queue: bool,
    wakeup: Arc<Condvar>,
}

pub(crate) fn lock_timeout() -> SqlError {
    SqlError::new("55P03", "canceling statement due to lock timeout")
}

impl LockTable {
    /// Returns the sessions that hold a key in a mode that conflicts with `mode`.
    fn holders(&self, key: &Key, mode: Mode) -> impl Iterator<Item = i32> {
        let first = (key.clone().with(mode.weakest_conflict()), i32::MIN);
        let held = self.granted.range(first..).map(|(held, _)| held);
        let held = held.take_while(move |(lock, _)| lock.key == *key);
        held.filter(move |(lock, _)| mode.conflicts_with(lock.mode)).map(|(_, id)| *id)
    }

    fn is_held_by_other(&self, id: i32, key: &Key, mode: Mode) -> bool {
        self.holders(key, mode).any(|holder| holder != id)
    }

    /// Returns whether a session holds a key in any mode. The queue may then be waiting for it.
    fn holds(&self, id: i32, key: &Key) -> bool {
        self.holders(key, Mode::AccessExclusive).any(|holder| holder == id)
    }

    fn is_free(&self, id: i32, Lock { key, mode }: &Lock) -> bool {
        let mut queue = self.queues.get(key).into_iter().flatten();
        !self.is_held_by_other(id, key, *mode)
            && (!queue.any(|request| mode.conflicts_with(request.mode)) || self.holds(id, key))
    }

    /// Grants the requests for a key that need not wait any longer.
    fn serve(&mut self, key: &Key) {
        let Some(mut queue) = self.queues.remove(key) else { return };
        let mut ahead = BTreeSet::new();
        queue.retain(|&Request { id, mode, skips_queue, ref wakeup }| {
            let is_behind = !skips_queue && ahead.iter().any(|other| mode.conflicts_with(*other));
            if is_behind || self.is_held_by_other(id, key, mode) {
                ahead.insert(mode);
                return true;
            }
            *self.granted.entry((key.clone().with(mode), id)).or_default() += 1;
            self.waiting.remove(&id);
            wakeup.notify_one();
            false
        });
        if !queue.is_empty() {
            self.queues.insert(key.clone(), queue);
        }
    }

    /// Returns the sessions for which a session waits, directly or not, if it is among them. With
    /// `counts_queues`, a request waits for all holders of its key, as those ahead of it may.
    fn cycle(&self, id: i32, counts_queues: bool) -> Option<BTreeSet<i32>> {
        let (mut reached, mut next) = (BTreeSet::new(), vec![id]);
        while let Some(waiter) = next.pop() {
            let Some(Lock { key, mode }) = self.waiting.get(&waiter) else { continue };
            let holders =
                self.holders(key, if counts_queues { Mode::AccessExclusive } else { *mode });
            next.extend(holders.filter(|holder| *holder != waiter && reached.insert(*holder)));
        }
        reached.contains(&id).then_some(reached)
    }

    fn enqueue(&mut self, id: i32, lock: &Lock, wakeup: Arc<Condvar>) -> Result<()> {
        let request =
            Request { id, mode: lock.mode, skips_queue: self.holds(id, &lock.key), wakeup };
        self.queues.entry(lock.key.clone()).or_default().push(request);
        self.waiting.insert(id, lock.clone());
        self.serve(&lock.key);
        let Some(involved) = self.cycle(id, true) else { return Ok(()) };
        if self.cycle(id, false).is_some() {
            self.dequeue(id);
            return Err(SqlError::new("40P01", "deadlock detected")
                .hint("run the transaction again, and take locks in the same order everywhere"));
        }
        // Only the order of the queues can be in the way.
        let wanted = involved.iter().filter_map(|id| self.waiting.get(id));
        for key in wanted.map(|lock| lock.key.clone()).collect::<BTreeSet<_>>() {
            for request in self.queues.get_mut(&key).into_iter().flatten() {
                request.skips_queue |= involved.contains(&request.id);
            }
            self.serve(&key);
        }
        Ok(())
    }

    /// Withdraws a session's request. Returns false if it has been granted.
    fn dequeue(&mut self, id: i32) -> bool {
        let Some(Lock { key, .. }) = self.waiting.remove(&id) else { return false };
        if let Some(queue) = self.queues.get_mut(&key) {
            queue.retain(|request| request.id != id);
        }
        self.serve(&key);
        true
    }
}

impl LockManager {
    /// Returns whether a session could acquire a lock without waiting.
    pub(super) fn is_free(&self, id: i32, lock: &Lock) -> bool {
        self.0.lock().is_free(id, lock)
    }

    pub(super) fn try_acquire(&self, id: i32, lock: &Lock) -> bool {
        let mut table = self.0.lock();
        let is_free = table.is_free(id, lock);
        if is_free {
            *table.granted.entry((lock.clone(), id)).or_default() += 1;
        }
        is_free
    }

    /// Waits for a lock. Fails with 40P01, 55P03 or an interrupt.
    pub(super) fn acquire(
        &self,
        id: i32,
        lock: &Lock,
        interrupt: &Interrupt,
        timeout: Duration,
    ) -> Result<()> {
        let wakeup = Arc::new(Condvar::new());
        self.0.lock().enqueue(id, lock, Arc::clone(&wakeup))?;
        let waited = interrupt.wait(timeout, |slice| {
            let mut table = self.0.lock();
            wakeup.wait_while_for(&mut table, |table| table.waiting.contains_key(&id), slice);
            (!table.waiting.contains_key(&id)).then_some(())
        });
        // This replaces the advice for a statement that has worked for too long.
        let explained = |error: SqlError| error.hint("it was waiting for another session's lock");
        match self.0.lock().dequeue(id) {
            true => Err(waited.err().map_or_else(lock_timeout, explained)),
            false => Ok(()),
        }
    }

    /// Releases one acquisition of each lock.
    pub(super) fn release(&self, id: i32, locks: impl IntoIterator<Item = Lock>) {
        let mut guard = None;
        for (count, lock) in (1..).zip(locks) {
            let table = guard.get_or_insert_with(|| self.0.lock());
            let entry = (lock, id);
            match table.granted.remove(&entry) {
                Some(held @ 2..) => _ = table.granted.insert(entry, held - 1),
                _ => table.serve(&entry.0.key),
            }
            if count % RELEASE_BATCH == 0 {
                MutexGuard::bump(table);
            }
        }
    }

    /// Returns all requests that wait, and up to `limit` granted advisory and table locks. Each
    /// comes with its session and with whether it is granted.
    pub(crate) fn list(&self, limit: usize) -> Vec<(Lock, i32, bool)> {
        let table = self.0.lock();
        let granted = table.granted.keys().map(|(lock, id)| (lock.clone(), *id, true));
        let granted =
            granted.take_while(|(it, ..)| matches!(it.key, Key::Advisory(..) | Key::Table(_)));
        let waiting = table.waiting.iter().map(|(id, lock)| (lock.clone(), *id, false));
        granted.take(limit).chain(waiting).collect()
    }
}
