//! Request coalescing: small concurrent submissions of one client reach the leader as one request.
//!
//! A client's first submission is forwarded at once and opens a *lane*. Those that arrive while the
//! lane is open are forwarded together, once per [`INTERVAL`], and an interval without any closes
//! it. A slow request therefore never holds back later ones.
//!
//! # Invariants
//! - Only submissions of the same principal are merged, so the leader applies the same rights and
//!   limits as without coalescing.
//! - Only connections with a record of valid signatures take part. The leader sees a lane as one
//!   connection, and would otherwise penalise all of it for the invalid signatures of one.
//! - One submission never causes an error for another.

use crate::forward::{Forwarder, Reply};
use crate::submit::Transactions;
use bytes::BytesMut;
use futures_util::future::join_all;
use kanjo_api::SubmitOutcome;
use kanjo_api::retry::may_be_due_to_one;
use kanjo_auth::Principal;
use kanjo_limits::Caller;
use kanjo_types::outcome::Refusal;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::BuildHasher as _;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Time for which an open lane collects submissions.
const INTERVAL: Duration = Duration::from_millis(1);
/// Size above which a submission is forwarded alone, in bytes.
const SHARED_BYTES_MAX: usize = 4 << 10;
/// Maximum number of submissions in one request.
const SUBMISSIONS_MAX: usize = 256;

/// The open lanes, each with the submissions that it has collected. The clients' limits on request
/// bodies bound its size.
#[derive(Default)]
pub(crate) struct Lanes(Mutex<HashMap<Principal, Vec<Waiter>>>);

struct Waiter {
    transactions: Transactions,
    connection: u64,
    reply: oneshot::Sender<Reply>,
}

impl Forwarder {
    /// Forwards `client`'s transactions to the leader. Returns their outcomes, or the problem that
    /// the cluster reported, which is `outcome_unknown` if one is still in doubt at the deadline.
    pub async fn submit(
        &self,
        client: &Principal,
        caller: &Caller,
        transactions: Transactions,
    ) -> Reply {
        let _in_flight = self.count_submission();
        let connection = caller.connection();
        let may_share = transactions.frames.len() <= SHARED_BYTES_MAX
            && caller.trust(Instant::now()).may_share_batch;
        let reply = if may_share {
            let (reply, replied) = oneshot::channel();
            self.enqueue(client, Waiter { transactions, connection, reply });
            replied.await.unwrap_or_else(|_| Err(crate::submit::outcome_unknown()))
        } else {
            self.forward(client, connection, &transactions.frames).await
        };
        if let Ok(outcomes) = &reply {
            note_signatures(caller, outcomes);
        }
        reply
    }

    fn enqueue(&self, client: &Principal, waiter: Waiter) {
        match self.lanes.0.lock().entry(client.clone()) {
            Entry::Occupied(lane) => lane.into_mut().push(waiter),
            Entry::Vacant(lane) => {
                lane.insert(vec![waiter]);
                tokio::spawn(self.clone().run_lane(client.clone()));
            }
        }
    }

    async fn run_lane(self, client: Principal) {
        while let Some(mut waiters) = self.lanes.take(&client) {
            while !waiters.is_empty() {
                let rest = waiters.split_off(waiters.len().min(SUBMISSIONS_MAX));
                let batch = std::mem::replace(&mut waiters, rest);
                tokio::spawn(self.clone().forward_together(client.clone(), batch));
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn forward_together(self, client: Principal, waiters: Vec<Waiter>) {
        let mut frames = BytesMut::new();
        waiters.iter().for_each(|waiter| frames.extend_from_slice(&waiter.transactions.frames));
        // The same number for every batch lets the lane build up a record at the leader.
        let lane = self.lanes.0.lock().hasher().hash_one(&client);
        match self.forward(&client, lane, &frames.freeze()).await {
            Ok(outcomes) => {
                let mut outcomes = outcomes.into_iter();
                for Waiter { transactions, reply, .. } in waiters {
                    let own = outcomes.by_ref().take(transactions.raws.len()).collect();
                    // The client may have disconnected.
                    let _ = reply.send(Ok(own));
                }
            }
            Err(failure) if waiters.len() > 1 && may_be_due_to_one(&failure.body) => {
                let alone = async |Waiter { transactions, connection, reply }| {
                    let _ =
                        reply.send(self.forward(&client, connection, &transactions.frames).await);
                };
                join_all(waiters.into_iter().map(alone)).await;
            }
            Err(failure) => {
                waiters
                    .into_iter()
                    .for_each(|waiter| drop(waiter.reply.send(Err(failure.clone()))));
            }
        }
    }
}

impl Lanes {
    /// Takes the submissions that a lane has collected, or closes it if there are none.
    fn take(&self, client: &Principal) -> Option<Vec<Waiter>> {
        let mut lanes = self.0.lock();
        let waiters = std::mem::take(lanes.get_mut(client)?);
        if waiters.is_empty() {
            lanes.remove(client);
            return None;
        }
        Some(waiters)
    }
}

/// Adds what the leader found to the record of the client's connection.
fn note_signatures(caller: &Caller, outcomes: &[SubmitOutcome]) {
    let (mut valid, mut bad) = (0, 0);
    for outcome in outcomes {
        match outcome {
            // A replay costs its sender nothing.
            SubmitOutcome::Recorded { replayed, .. } => valid += usize::from(!replayed),
            SubmitOutcome::Refused { refusal, .. } => {
                bad +=
                    usize::from(matches!(refusal, Refusal::BadSignature | Refusal::InvalidNetting));
            }
        }
    }
    caller.note_signatures(valid, bad, Instant::now());
}
