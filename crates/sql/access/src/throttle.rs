//! Login throttling: exponential backoff per address, against password guessing.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

/// The number of failures at which backoff starts.
const WAIT_FROM: u32 = 3;
/// Maximum backoff.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// An address's failures are forgotten after this long without another one.
const FORGET_AFTER: Duration = Duration::from_mins(10);
/// Maximum number of tracked addresses. When full, the one whose last failure is oldest is evicted.
const ADDRESSES_MAX: usize = 10_000;

#[derive(Debug, Clone, Copy)]
struct Failures {
    count: u32,
    last: Instant,
}

impl Failures {
    fn wait(&self) -> Duration {
        match self.count.checked_sub(WAIT_FROM) {
            Some(excess) => Duration::from_secs(1 << excess.min(5)).min(WAIT_MAX),
            None => Duration::ZERO,
        }
    }
}

/// Failed logins by address.
#[derive(Debug, Default)]
pub(crate) struct Throttle(Mutex<BTreeMap<IpAddr, Failures>>);

/// Groups IPv6 addresses by /64 prefix, because a client usually controls a whole prefix.
fn group(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() >> 64 << 64)),
        address => address,
    }
}

impl Throttle {
    /// Returns the remaining backoff for an address, if any.
    pub(crate) fn wait(&self, address: IpAddr, now: Instant) -> Option<Duration> {
        let failures = self.0.lock().get(&group(address)).copied()?;
        let wait = failures.wait().checked_sub(now.saturating_duration_since(failures.last))?;
        (!wait.is_zero()).then_some(wait)
    }

    /// Records a failed login from an address.
    pub(crate) fn failed(&self, address: IpAddr, now: Instant) {
        let mut by_address = self.0.lock();
        let address = group(address);
        if by_address.len() >= ADDRESSES_MAX && !by_address.contains_key(&address) {
            let oldest = by_address.iter().min_by_key(|(_, failures)| failures.last);
            let oldest = oldest.map(|(address, _)| *address);
            oldest.and_then(|oldest| by_address.remove(&oldest));
        }
        let failures = by_address.entry(address).or_insert(Failures { count: 0, last: now });
        if now.saturating_duration_since(failures.last) > FORGET_AFTER {
            failures.count = 0;
        }
        *failures = Failures { count: failures.count.saturating_add(1), last: now };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_with_failures_and_are_forgotten() {
        let (throttle, start) = (Throttle::default(), Instant::now());
        let [one, same, other] = ["2001:db8::1", "2001:db8::2", "192.0.2.7"]
            .map(|text| text.parse().unwrap_or(IpAddr::V4([0; 4].into())));
        let mut now = start;
        let mut waits = Vec::new();
        for _ in 0..12 {
            throttle.failed(one, now);
            let wait = throttle.wait(same, now).unwrap_or_default();
            waits.push(wait.as_secs());
            now += wait;
            assert_eq!(throttle.wait(one, now), None, "the backoff has expired");
        }
        assert_eq!(waits, [0, 0, 1, 2, 4, 8, 16, 30, 30, 30, 30, 30]);
        assert_eq!(throttle.wait(other, now), None);
        throttle.failed(one, now + FORGET_AFTER + Duration::from_secs(1));
        assert_eq!(throttle.wait(one, now + FORGET_AFTER + Duration::from_secs(1)), None);
    }

    #[test]
    fn memory_for_addresses_is_bounded() {
        let (throttle, now) = (Throttle::default(), Instant::now());
        for number in 0..=u32::try_from(ADDRESSES_MAX).unwrap_or(0) {
            let at = now + Duration::from_millis(number.into());
            throttle.failed(IpAddr::V4(number.into()), at);
        }
        let by_address = throttle.0.lock();
        assert_eq!(by_address.len(), ADDRESSES_MAX);
        assert!(!by_address.contains_key(&IpAddr::V4(0.into())), "the oldest address is evicted");
    }
}
