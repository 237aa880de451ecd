//! Load shedding: bounds the time that a request waits for its execution.
//!
//! A request is **overdue** after a second. A few overdue requests are no overload: their clients
//! wait for them, and so slow down by themselves. Once there is a standing queue of them,
//!
//! - a request of which nothing has been executed is withdrawn after [`WAIT_MAX`], and sooner if
//!   its signatures are not verified yet, so that the verified ones have time left; and
//! - a client's new request is refused at once, if it would wait behind as many of its own.
//!
//! The queues are fair, so a modest client's requests do not become overdue.
//!
//! # Invariants
//! - Nothing of a refused request is executed.

use crate::pipeline::submission::{Stage, Submission};
use kanjo_limits::{ClientId, WAIT_MAX};
use openraft::{AsyncRuntime, Instant as _};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// The time after which a request is overdue.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);
/// The longest wait for the verification of signatures, under overload.
const UNVERIFIED_WAIT_MAX: Duration = Duration::from_millis(1_500);
/// Interval at which an overdue request is looked at.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of overdue requests that are a standing queue.
const STANDING_QUEUE: usize = 16;
/// The number of a client's overdue requests that a new one is compared with.
const COMPARED_MAX: usize = 256;

/// The overdue requests of a node. The limit on transactions in flight bounds them.
#[derive(Default)]
pub struct Shedder(Mutex<Overdue>);

#[derive(Default)]
struct Overdue {
    by_client: HashMap<ClientId, BTreeMap<u64, Arc<Submission>>>,
    count: usize,
}

/// Keeps a request among the overdue ones until it is dropped.
struct Listed<'a>(&'a Shedder, &'a Submission);

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        let (overdue, client) = (&mut *self.0.0.lock(), self.1.caller.client());
        overdue.count -= 1;
        let own = overdue.by_client.entry(client.clone()).or_default();
        own.remove(&self.1.id);
        if own.is_empty() {
            overdue.by_client.remove(client);
        }
    }
}

impl Shedder {
    /// Returns whether `client`'s new request of `count` transactions must be refused. Verifying
    /// it would take processor time from those that can still be executed.
    pub fn refuses(&self, client: &ClientId, count: usize) -> bool {
        // A smaller request overtakes larger ones, and a cheap one overtakes expensive ones.
        let is_ahead = |it: &&Arc<Submission>| it.count <= count && it.awaits_cheap_turn();
        let overdue = self.0.lock();
        let own = overdue.by_client.get(client).into_iter().flat_map(BTreeMap::values);
        own.take(COMPARED_MAX).filter(is_ahead).nth(STANDING_QUEUE - 1).is_some()
    }

    /// Completes once it has withdrawn `submission`, which has just been queued, and otherwise
    /// never.
    pub async fn shed<R: AsyncRuntime>(&self, submission: &Arc<Submission>) {
        let arrived_at = R::Instant::now();
        R::sleep(OVERDUE_AFTER).await;
        let listed = self.list(submission);
        while submission.stage() < Stage::Executed {
            let is_queued = submission.stage() == Stage::Queued;
            let wait_max = if is_queued { UNVERIFIED_WAIT_MAX } else { WAIT_MAX };
            let is_overloaded = self.0.lock().count >= STANDING_QUEUE;
            if is_overloaded && arrived_at.elapsed() >= wait_max && submission.withdraw() {
                return;
            }
            R::sleep(POLL_INTERVAL).await;
        }
        drop(listed);
        std::future::pending().await
    }

    fn list<'a>(&'a self, submission: &'a Arc<Submission>) -> Listed<'a> {
        let overdue = &mut *self.0.lock();
        overdue.count += 1;
        let own = overdue.by_client.entry(submission.caller.client().clone()).or_default();
        own.insert(submission.id, submission.clone());
        Listed(self, submission)
    }
}
