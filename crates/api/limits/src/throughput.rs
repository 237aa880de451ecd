//! Limits on work in flight that follow the rate at which it completes.
//!
//! By Little's law, as much work as was completed in the last second takes about a second. Such a
//! limit bounds the latency whatever the bottleneck is, and rises quickly while there is none.

use crate::LimitError;
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The time that work in flight should take at most.
const LATENCY: Duration = Duration::from_secs(1);
/// The time after which a request that still waits for its turn is refused, under overload.
pub const WAIT_MAX: Duration = Duration::from_secs(2);
/// The refusal of such a request.
pub const WAITED_TOO_LONG: LimitError = LimitError::Server { limit: "waiting-time" };

/// An amount of work in flight, in any unit, and its limit.
#[derive(Debug, Default)]
pub struct ThroughputWindow {
    in_flight: usize,
    /// The amounts that were completed within [`LATENCY`], and their sum.
    completed: VecDeque<(Instant, usize)>,
    sum: usize,
}

impl ThroughputWindow {
    /// Counts `amount` as in flight.
    pub fn begin(&mut self, amount: usize) {
        self.in_flight += amount;
    }

    /// Counts an `amount` that was in flight as completed.
    pub fn complete(&mut self, amount: usize, now: Instant) {
        self.forget(now);
        self.in_flight -= amount;
        self.completed.push_back((now, amount));
        self.sum += amount;
    }

    /// Returns the amount that may be added, if the limit is at least `limit_min`.
    pub fn room(&mut self, limit_min: usize, now: Instant) -> usize {
        self.forget(now);
        self.sum.max(limit_min).saturating_sub(self.in_flight)
    }

    fn forget(&mut self, now: Instant) {
        while let Some((_, amount)) = self.completed.pop_front_if(|(at, _)| *at + LATENCY < now) {
            self.sum -= amount;
        }
    }
}

/// Admits requests as far as a [`ThroughputWindow`] has room. Clients take turns, and the requests
/// of one client are admitted in order of arrival.
#[derive(Debug, Default)]
pub struct Throttle {
    /// Held by the request that is next.
    turn: tokio::sync::Mutex<()>,
    /// For each client with waiting requests, the lock of the one that waits for `turn`.
    lines: Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>,
    window: Mutex<ThroughputWindow>,
    has_completed: Notify,
}

/// An admitted request. Dropping this completes it.
#[derive(Debug)]
pub struct Admitted(Arc<Throttle>);

impl Throttle {
    /// The number of requests that may always be in flight.
    const REQUESTS_MIN: usize = 64;

    fn take_room(self: &Arc<Self>) -> Option<Admitted> {
        let mut window = self.window.lock();
        (window.room(Self::REQUESTS_MIN, Instant::now()) > 0).then(|| {
            window.begin(1);
            Admitted(self.clone())
        })
    }

    /// Waits until a request may run. Cancelling the wait gives up its place.
    ///
    /// # Errors
    /// Returns [`WAITED_TOO_LONG`] after [`WAIT_MAX`].
    pub async fn admit(self: &Arc<Self>, client: &str) -> Result<Admitted, LimitError> {
        if let Some(admitted) = self.turn.try_lock().ok().and_then(|_turn| self.take_room()) {
            return Ok(admitted);
        }
        let line = {
            let mut lines = self.lines.lock();
            lines.retain(|_, line| line.strong_count() > 0);
            let line = lines.get(client).and_then(Weak::upgrade).unwrap_or_default();
            lines.insert(client.to_owned(), Arc::downgrade(&line));
            line
        };
        let admit = async {
            let _first = line.lock().await;
            let _turn = self.turn.lock().await;
            loop {
                match self.take_room() {
                    Some(admitted) => return admitted,
                    None => self.has_completed.notified().await,
                }
            }
        };
        tokio::time::timeout(WAIT_MAX, admit).await.map_err(|_| WAITED_TOO_LONG)
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.0.window.lock().complete(1, Instant::now());
        self.0.has_completed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_what_the_last_second_completed() {
        let (mut window, start) = (ThroughputWindow::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        window.begin(100);
        assert_eq!(window.room(10, at(0)), 0);
        window.complete(60, at(100));
        window.complete(30, at(600));
        assert_eq!([1_000, 1_500, 2_000].map(|ms| window.room(15, at(ms))), [80, 20, 5]);
    }

    #[tokio::test]
    async fn a_request_is_refused_once_it_has_waited_too_long_and_admitted_when_one_completes() {
        let (throttle, mut running) = (Arc::<Throttle>::default(), Vec::new());
        for _ in 0..Throttle::REQUESTS_MIN {
            running.push(throttle.admit("shop").await.unwrap());
        }
        assert_eq!(throttle.admit("shop").await.unwrap_err(), WAITED_TOO_LONG);
        // Two places become free, and the modest client gets one of them although it came last.
        let [first, second, modest] = ["shop", "shop", "other"].map(|it| throttle.admit(it));
        let (first, second, modest, ()) = tokio::join!(biased; first, second, modest, async { running.truncate(running.len() - 2) });
        assert_eq!([first, second, modest].map(|it| it.is_ok()), [true, false, true]);
    }
}
