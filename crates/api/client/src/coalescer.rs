//! Request coalescing: concurrent submissions share a request, as in a group commit.
//!
//! A caller sends at once while few requests are in flight. Otherwise it joins a queue, and when a
//! request ends, the first caller in the queue sends for all of them. There is no timer and no
//! background thread, so a lone payment never waits.
//!
//! # Invariants
//! - The queue is empty unless [`IN_FLIGHT_MAX`] requests are in flight.
//! - One caller's transaction never causes an error for another.

use crate::error::ClientError;
use kanjo_api::{SubmitOutcome, frames};
use std::collections::VecDeque;
use std::sync::mpsc::{self, Sender};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Number of shared requests in flight at which further callers wait.
const IN_FLIGHT_MAX: usize = 8;
/// Maximum number of transactions in a shared request.
const TRANSACTIONS_MAX: usize = 1_000;
/// Size above which a transaction is sent alone, in bytes.
const SHARED_BYTES_MAX: usize = 4 << 10;

type Outcomes = Result<Vec<SubmitOutcome>, ClientError>;

/// The queue of one client and its clones.
#[derive(Debug, Default)]
pub(crate) struct Coalescer(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    in_flight: usize,
    queue: VecDeque<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    frame: Vec<u8>,
    wake: Sender<Wake>,
}

/// What a waiting caller is woken for.
enum Wake {
    /// Its transaction was sent by another caller, with this result.
    Done(Result<SubmitOutcome, ClientError>),
    /// It is to send its own transaction and those of these callers.
    Lead(Vec<Waiter>),
}

/// One of the requests in flight. Dropping it passes the place on to the queue.
struct Place<'a>(&'a Coalescer);

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        let Some(next) = state.queue.pop_front() else { return state.in_flight -= 1 };
        let count = state.queue.len().min(TRANSACTIONS_MAX - 1);
        // A waiter blocks until it is woken, so this cannot fail.
        let _ = next.wake.send(Wake::Lead(state.queue.drain(..count).collect()));
    }
}

impl Coalescer {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Submits the encoded transaction `raw`. `send` must return one outcome per frame.
    pub(crate) fn submit(
        &self,
        raw: &[u8],
        send: impl Fn(&[u8]) -> Outcomes,
    ) -> Result<SubmitOutcome, ClientError> {
        let mut frame = Vec::with_capacity(raw.len() + size_of::<u32>());
        frames::append(raw, &mut frame);
        let shared = (raw.len() <= SHARED_BYTES_MAX).then(|| match self.wait(&frame)? {
            Wake::Done(result) => Some(result),
            Wake::Lead(others) => self.lead(&frame, others, &send),
        });
        shared.flatten().unwrap_or_else(|| send(&frame).map(|mut one| one.swap_remove(0)))
    }

    /// Waits for a result or for the turn to send. Returns `None` if the caller must send alone.
    fn wait(&self, frame: &[u8]) -> Option<Wake> {
        let mut state = self.lock();
        if state.in_flight < IN_FLIGHT_MAX {
            state.in_flight += 1;
            return Some(Wake::Lead(Vec::new()));
        }
        let (wake, woken) = mpsc::channel();
        state.queue.push_back(Waiter { frame: frame.to_vec(), wake });
        drop(state);
        woken.recv().ok()
    }

    /// Sends a shared request and wakes its callers. Returns `None` if each must send alone.
    fn lead(
        &self,
        frame: &[u8],
        others: Vec<Waiter>,
        send: impl Fn(&[u8]) -> Outcomes,
    ) -> Option<Result<SubmitOutcome, ClientError>> {
        let place = Place(self);
        let mut request = frame.to_vec();
        others.iter().for_each(|other| request.extend_from_slice(&other.frame));
        let response = send(&request);
        drop(place);
        let results: Vec<_> = match response {
            Ok(outcomes) => outcomes.into_iter().map(Ok).collect(),
            Err(ClientError::Refused { body, .. })
                if !others.is_empty() && kanjo_api::retry::may_be_due_to_one(&body) =>
            {
                return None;
            }
            Err(error) => vec![Err(error); others.len() + 1],
        };
        let mut results = results.into_iter();
        let own = results.next();
        for (other, result) in others.into_iter().zip(results) {
            let _ = other.wake.send(Wake::Done(result));
        }
        own
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_api::ErrorBody;
    use kanjo_types::outcome::Refusal;
    use std::sync::atomic::{AtomicUsize, Ordering};

    const CALLERS: u8 = 100;

    /// Submits the transactions `[0]` to `[99]` at once. No request ends before all callers are
    /// sending or waiting. Returns the results and the number of requests.
    fn submit_all(forbidden: Option<u8>) -> (Vec<Result<SubmitOutcome, ClientError>>, usize) {
        let (coalescer, requests, gate) =
            (Coalescer::default(), AtomicUsize::new(0), Mutex::new(()));
        let send = |request: &[u8]| {
            drop(gate.lock());
            requests.fetch_add(1, Ordering::Relaxed);
            let numbers: Vec<u8> = request.chunks(5).map(|frame| frame[4]).collect();
            if forbidden.is_some_and(|number| numbers.contains(&number)) {
                let body = ErrorBody::new(403, "forbidden", "A condition is not readable.");
                return Err(ClientError::Refused { status: 403, body });
            }
            Ok(numbers.into_iter().map(outcome).collect())
        };
        let results = std::thread::scope(|scope| {
            let (closed, coalescer) = (gate.lock(), &coalescer);
            let call = |number| {
                let caller = scope.spawn(move || coalescer.submit(&[number], send));
                let arrived = |state: &State| state.in_flight + state.queue.len();
                while arrived(&coalescer.lock()) <= usize::from(number) {
                    std::thread::yield_now();
                }
                caller
            };
            let callers: Vec<_> = (0..CALLERS).map(call).collect();
            drop(closed);
            callers.into_iter().map(|caller| caller.join().unwrap()).collect()
        });
        assert_eq!(coalescer.lock().in_flight, 0);
        (results, requests.into_inner())
    }

    fn outcome(number: u8) -> SubmitOutcome {
        SubmitOutcome::Refused { refusal: Refusal::Expired, field: number.to_string() }
    }

    #[test]
    fn waiting_callers_share_one_request_and_get_their_own_outcomes() {
        let expected = (0..CALLERS).map(|number| Ok(outcome(number))).collect();
        assert_eq!(submit_all(None), (expected, IN_FLIGHT_MAX + 1));
    }

    #[test]
    fn a_forbidden_transaction_does_not_fail_the_others() {
        for (number, result) in (0..).zip(submit_all(Some(50)).0) {
            assert_eq!(result.ok(), (number != 50).then(|| outcome(number)));
        }
    }
}
