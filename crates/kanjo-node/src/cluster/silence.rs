//! A witness calls a leader that falls silent. When that one is gone, the witness has given it its
//! time ([`ballots`](kanjo_consensus::ballots)) about when another is elected, and payments don't
//! wait for one after the other.
//!
//! ```text
//!  last word ─ 0.1 s ─▶ calls ─────────── no answer for 0.5 s ──▶ not waited for
//!            ─────── 0.4 s ──────▶ election ─▶ first block ─────▶ the witness votes
//! ```
//! # Invariants
//! - Silence alone counts for nothing: a liar can make an honest leader step down, and so fall
//!   silent, but not keep it from answering.

use crate::cluster::ClusterState;
use crate::cluster::finality::Event;
use bytes::Bytes;
use crossbeam_channel::Sender;
use kanjo_consensus::ballots::WITNESS_WAIT_MS;
use kanjo_link::bus::{Bus, BusError, Topic};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

/// A leader says something every 50 ms; without a word for so long it is called.
const CALLED_AFTER: Duration = Duration::from_millis(100);
/// Between two calls when there is no link.
const AGAIN: Duration = Duration::from_millis(20);
const WAIT: Duration = Duration::from_millis(WITNESS_WAIT_MS);

/// The call under way, if any.
#[derive(Default)]
pub(super) struct Calling(Option<JoinHandle<()>>);

impl Calling {
    /// On a witness, calls a leader that is silent, unless a call is under way.
    pub(super) fn look(
        &mut self,
        cluster: &Arc<ClusterState>,
        leader: Option<u16>,
        finality: &Sender<Event>,
    ) {
        let is_free = cluster.is_witness && self.0.as_ref().is_none_or(JoinHandle::is_finished);
        let silent = |leader: &u16| is_free && cluster.is_unheard_for(*leader, CALLED_AFTER);
        let Some(leader) = leader.filter(silent) else { return };
        let (cluster, finality) = (Arc::clone(cluster), finality.clone());
        self.0 = Some(tokio::spawn(async move {
            if !is_gone(&*cluster.bus, leader, WAIT).await {
                return;
            }
            // If this node itself stood still, it has yet to read what came meanwhile.
            sleep(AGAIN).await;
            if cluster.is_unheard_for(leader, WAIT) {
                // Nobody takes it when this node stops.
                let _ = finality.send(Event::Unanswered(leader));
            }
        }));
    }
}

/// Does nothing come from a member for the whole wait, not even a refusal?
async fn is_gone(bus: &dyn Bus, member: u16, wait: Duration) -> bool {
    let until = Instant::now() + wait;
    while Instant::now() < until {
        let left = until.saturating_duration_since(Instant::now());
        // A question for no blocks at all: every member answers it at once.
        match bus.call(member, Topic::Checked, Bytes::new(), left).await {
            Err(BusError::Unreachable { .. } | BusError::Timeout) => {}
            Ok(_) | Err(BusError::Refused(_) | BusError::TooLarge | BusError::Closed) => {
                return false;
            }
        }
        sleep_until(until.min(Instant::now() + AGAIN)).await;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::Others;
    use std::sync::atomic::{AtomicUsize, Ordering};

    fn no_link() -> BusError {
        BusError::Unreachable { to: 1, why: "no link".to_owned() }
    }

    #[tokio::test]
    async fn a_member_that_never_has_a_link_is_gone() {
        assert!(is_gone(&Others::new(|_, _, _| Err(no_link())), 1, 3 * AGAIN).await);
    }

    #[tokio::test]
    async fn a_broken_link_does_not_end_the_wait_and_any_answer_does() {
        for answer in [Ok(Bytes::new()), Err("it is starting")] {
            let calls = AtomicUsize::new(0);
            let bus = Others::new(|_, _, _| match calls.fetch_add(1, Ordering::Relaxed) {
                0..3 => Err(no_link()),
                _ => answer.clone().map_err(|why| BusError::Refused(why.to_owned())),
            });
            assert!(!is_gone(&bus, 1, Duration::from_secs(600)).await);
            assert_eq!(calls.load(Ordering::Relaxed), 4);
        }
    }
}
