//! The send window of a transfer: it keeps the queue in front of a slow link short, so that
//! heartbeats pass it. Performs no I/O and reads no clock.
//!
//! TCP fills a router's buffer until packets are lost, and a buffer can hold seconds of a slow
//! link. Heartbeats have their own connection, but wait in the same buffer. The window therefore
//! follows the delay, as in LEDBAT (RFC 6817): it shrinks while a full window takes much longer to
//! arrive than it did at best.

use std::time::Duration;
use tokio::time::Instant;

/// A receiver reports what has arrived after this many bytes.
pub(super) const REPORT_BYTES: u64 = 8 << 10;
/// The bounds of the window, in bytes. The lower one fills a link of 5 Mbit/s and 100 ms.
const BYTES_MIN: u64 = 64 << 10;
const BYTES_MAX: u64 = 32 << 20;
/// The delay that a transfer may add to the link's own.
const QUEUE_DELAY: Duration = Duration::from_millis(100);
/// Time without a measurement after which an idle link is measured anew.
const MEASUREMENT_LIFETIME: Duration = Duration::from_secs(10);

/// The bytes that one end of a connection has sent, and how many more it may send.
#[derive(Debug, Default)]
pub(super) struct Window {
    pub(super) sent: u64,
    pub(super) delivered: u64,
    /// The offset whose arrival is being timed, and since when.
    probe: Option<(u64, Instant)>,
    measured: Option<Measured>,
}

#[derive(Debug, Clone, Copy)]
struct Measured {
    bytes: u64,
    least_delay: Duration,
    at: Instant,
}

impl Window {
    /// Returns the number of bytes that may be sent now.
    pub(super) fn room(&self) -> u64 {
        let bytes = self.measured.map_or(BYTES_MIN, |it| it.bytes);
        bytes.saturating_sub(self.sent - self.delivered)
    }

    pub(super) fn on_sent(&mut self, bytes: usize, now: Instant) {
        let is_idle = self.sent - self.delivered <= 2 * REPORT_BYTES;
        self.measured.take_if(|it| is_idle && now - it.at > MEASUREMENT_LIFETIME);
        self.sent += bytes as u64;
        if self.room() == 0 {
            // The last few bytes may never be reported.
            self.probe.get_or_insert((self.sent - 2 * REPORT_BYTES, now));
        }
    }

    /// Takes the peer's report that `total` bytes have arrived, which is not trusted.
    pub(super) fn on_delivered(&mut self, total: u64, now: Instant) {
        self.delivered = total.clamp(self.delivered, self.sent);
        let Some((_, since)) = self.probe.take_if(|(at, _)| *at <= self.delivered) else { return };
        let delay = now - since;
        let (bytes, least_delay) =
            self.measured.map_or((BYTES_MIN, delay), |it| (it.bytes, it.least_delay.min(delay)));
        let target = least_delay + QUEUE_DELAY;
        let scaled = u128::from(bytes) * target.as_micros() / delay.as_micros().max(1);
        let scaled = u64::try_from(scaled).unwrap_or(u64::MAX).clamp(bytes / 2, bytes * 2);
        let bytes = scaled.clamp(BYTES_MIN, BYTES_MAX);
        self.measured = Some(Measured { bytes, least_delay, at: now });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    /// Sends for 20 s over a link with an unlimited buffer. Returns the share of the link that was
    /// used, in percent, and the longest wait in its buffer, in milliseconds.
    fn saturate(bytes_per_ms: u64, round_trip_ms: u64) -> (u64, u64) {
        let (mut window, start) = (Window::default(), Instant::now());
        let (mut passed, mut reports, mut wait_ms) = (0, VecDeque::new(), 0);
        for ms in 0..20_000 {
            let now = start + Duration::from_millis(ms);
            if reports.len() as u64 == round_trip_ms {
                window.on_delivered(reports.pop_front().unwrap(), now);
            }
            window.on_sent(window.room() as usize, now);
            passed = window.sent.min(passed + bytes_per_ms);
            reports.push_back(passed);
            wait_ms = wait_ms.max((window.sent - passed) / bytes_per_ms);
        }
        (passed * 100 / (20_000 * bytes_per_ms), wait_ms)
    }

    #[test]
    fn a_transfer_fills_any_link_and_leaves_little_in_its_buffer() {
        for (mbit, round_trip_ms) in [(5, 1), (5, 100), (5, 300), (100, 100), (1_000, 100)] {
            let (used, wait_ms) = saturate(mbit * 125, round_trip_ms);
            assert!(used >= 85 && wait_ms <= 300, "{mbit}, {round_trip_ms}: {used}, {wait_ms}");
        }
    }

    #[test]
    fn a_peer_cannot_report_more_than_was_sent_or_take_a_report_back() {
        let (mut window, now) = (Window::default(), Instant::now());
        window.on_sent(1_000, now);
        for total in [u64::MAX, 0] {
            window.on_delivered(total, now);
            assert_eq!((window.delivered, window.room()), (1_000, BYTES_MIN));
        }
    }
}
