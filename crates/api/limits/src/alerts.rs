//! Alerts on repeated refusals and on nearly exhausted quotas: counters by reason, a table of
//! current alerts, and a warning in the log that names the client.
//!
//! # Invariants
//! - An attacker can fill neither the memory nor the log: the table is bounded, and warnings are
//!   rate-limited for each alert and overall.
//! - Each [class](PerClass) of client has its own table, warnings and share of the list, so
//!   strangers cannot hide the alert on a user or a credential.
//! - Metrics are labelled by reason only, never by client.

use crate::bucket::Bucket;
use crate::client::{ClientId, PerClass};
use crate::recent::RecentMap;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Number of refusals within [`WINDOW`] that raises an alert.
const THRESHOLD: u64 = 20;
const WINDOW: Duration = Duration::from_mins(1);
/// An alert ends after this long without a window that reached the threshold.
const QUIET: Duration = Duration::from_mins(5);
/// Number of pairs of client and reason that are tracked for each class.
const TRACKED: usize = 4_096;
/// Number of warnings that can be logged at once. After that, one per second is.
const WARNINGS_BURST: usize = 20;

/// The reason for a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Reason {
    /// A missing or wrong credential or password.
    Authentication,
    /// A request that the credential does not allow.
    Authorization,
    /// A transaction with an invalid signature.
    BadSignature,
    /// A request beyond a limit.
    Limit,
    /// A connection that was closed to make room for another.
    Eviction,
    /// A request that needs no credential, in a flood of them. It is answered.
    Unverified,
    /// A transaction beyond its author's log budget, or with evidence that it may not send.
    LogBudget,
    /// A transaction that uses the last fifth of its author's growth budget, or is beyond it.
    GrowthBudget,
    /// A transaction that uses the last fifth of another quota of a user, or would exceed it.
    Quota,
}

impl Reason {
    /// All reasons.
    pub const ALL: [Self; 9] = [
        Self::Authentication,
        Self::Authorization,
        Self::BadSignature,
        Self::Limit,
        Self::Eviction,
        Self::Unverified,
        Self::LogBudget,
        Self::GrowthBudget,
        Self::Quota,
    ];

    /// Returns the name used in logs, metrics and the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Authentication => "authentication",
            Self::Authorization => "authorization",
            Self::BadSignature => "bad_signature",
            Self::Limit => "limit",
            Self::Eviction => "eviction",
            Self::Unverified => "unverified",
            Self::LogBudget => "log_budget",
            Self::GrowthBudget => "growth_budget",
            Self::Quota => "quota",
        }
    }

    /// Returns whether it is about a quota of a user, and not about a limit of the server.
    fn is_quota(self) -> bool {
        matches!(self, Self::LogBudget | Self::GrowthBudget | Self::Quota)
    }

    /// Returns the number of refusals within [`WINDOW`] that raises an alert. A user has used most
    /// of a quota before it is first counted for that.
    fn threshold(self) -> u64 {
        if self.is_quota() { 1 } else { THRESHOLD }
    }
}

/// A client that is being refused repeatedly.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alert {
    /// The client.
    pub client: ClientId,
    /// The reason for the refusals.
    pub reason: Reason,
    /// The number of refusals since the alert was raised, including those that raised it.
    pub count: u64,
    /// The time since the alert was raised.
    pub age: Duration,
    /// The time since the latest refusal.
    pub idle: Duration,
}

struct Tracked {
    window_start: Instant,
    in_window: u64,
    last: Instant,
    raised: Option<Raised>,
}

#[derive(Clone, Copy)]
struct Raised {
    since: Instant,
    until: Instant,
    count: u64,
}

#[derive(Default)]
struct State {
    totals: BTreeMap<Reason, u64>,
    classes: PerClass<Class>,
}

struct Class {
    tracked: RecentMap<(ClientId, Reason), Tracked>,
    warnings: Bucket,
}

impl Default for Class {
    fn default() -> Self {
        Self { tracked: RecentMap::new(TRACKED), warnings: Bucket::default() }
    }
}

/// The refusals of one server.
#[derive(Default)]
pub struct Alerts(Mutex<State>);

impl std::fmt::Debug for Alerts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Alerts")
    }
}

impl Alerts {
    /// Records `count` refusals. Logs a warning once per minute while they are frequent.
    pub fn record(&self, client: &ClientId, reason: Reason, count: u64, now: Instant) {
        let Some(refusals) = self.0.lock().record(client, reason, count, now) else { return };
        let what = if reason.is_quota() { "a quota is running out" } else { "repeated refusals" };
        let reason = reason.name();
        // The process log is rate-limited per call site, so each class has its own.
        match client {
            ClientId::Named(_) | ClientId::Peer(_) => {
                tracing::warn!(%client, reason, refusals, "alert: {what}");
            }
            ClientId::User(_) => tracing::warn!(%client, reason, refusals, "alert: {what}"),
            ClientId::Address(_) | ClientId::Proxy(_) => {
                tracing::warn!(%client, reason, refusals, "alert: {what}");
            }
        }
    }

    /// Records a transaction that concerns a quota of `user`, whose signature has been verified.
    pub fn record_user(&self, user: impl std::fmt::Display, reason: Reason) {
        self.record(&ClientId::Named(user.to_string().into()), reason, 1, Instant::now());
    }

    /// Returns the number of refusals for `reason` since the server started.
    #[must_use]
    pub fn total(&self, reason: Reason) -> u64 {
        self.0.lock().totals.get(&reason).copied().unwrap_or(0)
    }

    /// Returns up to `max` current alerts, those with most refusals first. Each class of client
    /// gets a third of the places.
    #[must_use]
    pub fn current(&self, max: usize, now: Instant) -> Vec<Alert> {
        let order = |alert: &Alert| (Reverse(alert.count), alert.reason, alert.client.clone());
        let mut classes = self.0.lock().classes.each().map(|class| class.raised(now));
        let share = max / classes.len();
        for alerts in &mut classes {
            alerts.sort_by_key(order);
            alerts.truncate(share);
        }
        let mut alerts = classes.concat();
        alerts.sort_by_key(order);
        alerts
    }
}

impl Class {
    fn raised(&self, now: Instant) -> Vec<Alert> {
        let alerts = self.tracked.iter().filter_map(|((client, reason), tracked)| {
            let raised = tracked.raised.filter(|raised| now < raised.until)?;
            let [age, idle] = [raised.since, tracked.last].map(|at| now.duration_since(at));
            Some(Alert { client: client.clone(), reason: *reason, count: raised.count, age, idle })
        });
        alerts.collect()
    }
}

impl State {
    /// Counts refusals. Returns the alert's count if a warning is due.
    fn record(&mut self, client: &ClientId, why: Reason, count: u64, now: Instant) -> Option<u64> {
        *self.totals.entry(why).or_default() += count;
        let new = || Tracked { window_start: now, in_window: 0, last: now, raised: None };
        let class = self.classes.of(client);
        let tracked = class.tracked.entry((client.clone(), why), new);
        if now.duration_since(tracked.window_start) >= WINDOW {
            (tracked.window_start, tracked.in_window) = (now, 0);
        }
        let before = tracked.in_window;
        (tracked.in_window, tracked.last) = (before + count, now);
        tracked.raised = tracked.raised.filter(|raised| now < raised.until);
        if let Some(raised) = &mut tracked.raised {
            raised.count += count;
        }
        if tracked.in_window < why.threshold() {
            return None;
        }
        let new = Raised { since: now, until: now, count: tracked.in_window };
        let raised = tracked.raised.get_or_insert(new);
        raised.until = now + QUIET;
        (before < why.threshold() && class.warnings.take(1, WARNINGS_BURST, now))
            .then_some(raised.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::named;

    #[test]
    fn only_frequent_refusals_raise_an_alert_and_it_ends() {
        let (alerts, start) = (Alerts::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        (0..100).for_each(|n| alerts.record(&named("shop"), Reason::Limit, 1, at(10 * n)));
        (0..30).for_each(|n| alerts.record(&named("eve"), Reason::Limit, 1, at(1_000 + n)));
        let (age, idle) = (Duration::from_secs(11), Duration::from_secs(1));
        let expected = Alert { client: named("eve"), reason: Reason::Limit, count: 30, age, idle };
        assert_eq!(alerts.current(3, at(1_030)), [expected]);
        assert_eq!(alerts.current(3, at(1_030) + QUIET), []);
        assert_eq!(Reason::ALL.map(|reason| alerts.total(reason)), [0, 0, 0, 130, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn warnings_and_memory_are_bounded() {
        let (alerts, start) = (Alerts::default(), Instant::now());
        let mut state = alerts.0.lock();
        let mut warns = |name: &str, seconds| {
            let now = start + Duration::from_secs(seconds);
            state.record(&named(name), Reason::BadSignature, 100, now).is_some()
        };
        assert_eq!((0..180).filter(|seconds| warns("eve", *seconds)).count(), 3);
        assert_eq!((0..20_000).filter(|n| warns(&n.to_string(), 200)).count(), WARNINGS_BURST);
        assert!(state.classes.credentials.tracked.iter().count() <= 2 * TRACKED);
    }

    #[test]
    fn many_addresses_hide_no_alert_on_a_user_or_a_credential() {
        let (alerts, now) = (Alerts::default(), Instant::now());
        let warns = |client: &ClientId, count| {
            alerts.0.lock().record(client, Reason::Authorization, count, now).is_some()
        };
        let (shop, alice) = (named("shop"), ClientId::User("alice".into()));
        assert!(warns(&shop, THRESHOLD));
        for number in 0..3 * TRACKED as u32 {
            warns(&ClientId::of_address(number.to_be_bytes().into()), 1_000);
        }
        assert!(warns(&alice, THRESHOLD));
        let listed: Vec<_> = alerts.current(9, now).into_iter().map(|it| it.client).collect();
        assert!(listed.len() == 5 && listed.ends_with(&[shop, alice]), "{listed:?}");
    }
}
