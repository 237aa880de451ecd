//! Login throttling: exponential backoff against password guessing.
//!
//! Failures count against the address and against the role. An address that has logged in to a role
//! before has a count of its own for that role instead, so guesses from elsewhere, or at other
//! roles, do not affect it.
//!
//! # Invariants
//! - A password is checked and its failure counted in one step, so concurrent connections get no
//!   more guesses than consecutive ones.
//! - A role's backoff applies only to addresses with recent failures. A stranger therefore cannot
//!   lock the role out, and each further address gains a single guess.
//! - Throttled attempts are not counted, and roles that do not exist are treated like the others.

use kanjo_limits::{ClientId, RecentMap};
use kanjo_runtime::backoff::Backoff;
use parking_lot::Mutex;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The number of failures at which backoff starts, for an address and for a role.
const WAIT_FROM: u32 = 3;
const ROLE_WAIT_FROM: u32 = 10;
/// Maximum backoff.
const WAIT_MAX: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), WAIT_MAX);
/// Failures are forgotten after this long without another one.
const FORGET_AFTER: Duration = Duration::from_mins(10);
/// Number of entries that each table keeps at least.
const REMEMBERED: usize = 16_384;

#[derive(Debug, Clone, Copy, Default)]
struct Failures(Option<(u32, Instant)>);

impl Failures {
    fn recent(self, now: Instant) -> Option<(u32, Instant)> {
        self.0.filter(|(_, last)| now.duration_since(*last) <= FORGET_AFTER)
    }

    fn add(&mut self, now: Instant) {
        self.0 = Some((self.recent(now).map_or(1, |(count, _)| count.saturating_add(1)), now));
    }

    fn wait(self, from: u32, now: Instant) -> Option<Duration> {
        let (count, last) = self.recent(now)?;
        let backoff = BACKOFF.delay(count.checked_sub(from)?);
        backoff.checked_sub(now.duration_since(last)).filter(|wait| !wait.is_zero())
    }
}

/// An address, and the hash of a role's name, which the client chooses and can make long.
type Login = (ClientId, u64);

#[derive(Debug)]
struct Tables {
    addresses: RecentMap<ClientId, Failures>,
    roles: RecentMap<u64, Failures>,
    /// The pairs that have logged in. Only a correct password adds one.
    known: RecentMap<Login, Failures>,
}

impl Tables {
    fn wait(&self, login: &Login, now: Instant) -> Option<Duration> {
        if let Some(known) = self.known.get(login) {
            return known.wait(WAIT_FROM, now);
        }
        let address = self.addresses.get(&login.0).filter(|it| it.recent(now).is_some())?;
        let role = self.roles.get(&login.1).and_then(|role| role.wait(ROLE_WAIT_FROM, now));
        address.wait(WAIT_FROM, now).max(role)
    }

    fn failed(&mut self, login: Login, now: Instant) {
        if self.known.get(&login).is_some() {
            return self.known.entry(login, Failures::default).add(now);
        }
        self.addresses.entry(login.0, Failures::default).add(now);
        self.roles.entry(login.1, Failures::default).add(now);
    }
}

/// Failed logins by address and role.
#[derive(Debug)]
pub(crate) struct Throttle {
    hasher: RandomState,
    tables: Mutex<Tables>,
}

impl Default for Throttle {
    fn default() -> Self {
        let tables = Tables {
            addresses: RecentMap::new(REMEMBERED),
            roles: RecentMap::new(REMEMBERED),
            known: RecentMap::new(REMEMBERED),
        };
        Self { hasher: RandomState::new(), tables: Mutex::new(tables) }
    }
}

impl Throttle {
    fn login(&self, address: IpAddr, role: &str) -> Login {
        (ClientId::of_address(address), self.hasher.hash_one(role))
    }

    /// Returns the remaining backoff, if any.
    pub(crate) fn wait(&self, address: IpAddr, role: &str, now: Instant) -> Option<Duration> {
        self.tables.lock().wait(&self.login(address, role), now)
    }

    /// Records a login that failed before its password was checked.
    pub(crate) fn failed(&self, address: IpAddr, role: &str, now: Instant) {
        self.tables.lock().failed(self.login(address, role), now);
    }

    /// Runs the password check `check` and records its result, unless the login must wait. Returns
    /// the remaining backoff in that case.
    pub(crate) fn attempt<T, E>(
        &self,
        address: IpAddr,
        role: &str,
        now: Instant,
        check: impl FnOnce() -> Result<T, E>,
    ) -> Result<Result<T, E>, Duration> {
        let (login, mut tables) = (self.login(address, role), self.tables.lock());
        if let Some(wait) = tables.wait(&login, now) {
            return Err(wait);
        }
        let checked = check();
        if checked.is_ok() {
            tables.known.entry(login, Failures::default);
        } else {
            tables.failed(login, now);
        }
        Ok(checked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> IpAddr {
        IpAddr::V4(number.into())
    }

    #[test]
    fn waits_grow_with_failures_and_are_forgotten() {
        let (throttle, mut now) = (Throttle::default(), Instant::now());
        let [one, same, other] =
            ["2001:db8::1", "2001:db8::2", "192.0.2.7"].map(|text| text.parse().unwrap());
        let mut waits = Vec::new();
        for _ in 0..12 {
            throttle.failed(one, "shop", now);
            let wait = throttle.wait(same, "bank", now).unwrap_or_default();
            waits.push(wait.as_secs());
            now += wait;
            assert_eq!(throttle.wait(one, "shop", now), None, "the backoff has expired");
        }
        assert_eq!(waits, [0, 0, 1, 2, 4, 8, 16, 30, 30, 30, 30, 30]);
        assert_eq!(throttle.wait(other, "shop", now), None);
        now += FORGET_AFTER + Duration::from_secs(1);
        throttle.failed(one, "shop", now);
        assert_eq!(throttle.wait(one, "shop", now), None);
    }

    #[test]
    fn many_addresses_get_one_guess_each_and_do_not_lock_the_role_out() {
        let (throttle, now) = (Throttle::default(), Instant::now());
        let log_in = |from, role| throttle.attempt(address(from), role, now, || Ok::<_, ()>(()));
        let guess =
            |from| throttle.attempt(address(from), "shop", now, || Err::<(), _>(())).is_ok();
        assert!(log_in(0, "bank").is_ok() && log_in(500, "shop").is_ok());
        let guesses = (0..100).map(|from| (0..50).filter(|_| guess(from)).count());
        assert_eq!(guesses.sum::<usize>(), 3 * 3 + 97);
        assert!(log_in(0, "shop").is_err(), "the password is not even checked");
        assert!(log_in(500, "shop").is_ok(), "its usual address");
        assert!(log_in(501, "shop").is_ok(), "a new address");
        assert!(log_in(0, "bank").is_ok(), "another role that uses the attacker's address");
        assert_eq!((0..50).filter(|_| guess(500)).count(), 3, "a known address is throttled too");
    }

    #[test]
    fn memory_is_bounded() {
        let (throttle, now) = (Throttle::default(), Instant::now());
        (0..40_000).for_each(|number| throttle.failed(address(number), &number.to_string(), now));
        let tables = throttle.tables.lock();
        assert!(tables.addresses.iter().count().max(tables.roles.iter().count()) <= 2 * REMEMBERED);
    }
}
