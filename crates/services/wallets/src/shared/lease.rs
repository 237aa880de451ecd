//! The lease that says which process delivers the webhooks. Its holder renews it with the state of
//! its relays, which the other processes then report as their own.
//!
//! A process takes the lease once it has not seen a renewal for [`TAKEOVER_AFTER`], by its own
//! clock. There is no fencing: a holder that is cut off learns of its successor only later, and
//! until then both send the events that it has read. Delivery is at least once anyway.

use super::Result;
use super::replica::{Lifetime, Replica};
use crate::webhooks::Monitors;
use kanjo_events::Progress;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// It sorts last, so that a lease is given up only after the cursors have been shared.
const NAME: &str = "settings/webhooks-lease";
const ATTEMPTS_PREFIX: &str = "settings/attempts/";
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
const TAKEOVER_AFTER: Duration = Duration::from_secs(4);
const LIFETIME: Lifetime = Lifetime::Volatile(Duration::from_secs(600));
const ATTEMPTS_LIFETIME: Lifetime = Lifetime::Volatile(Duration::from_secs(86_400));

#[derive(Default, Serialize, Deserialize)]
struct Report {
    /// The run of the holder.
    holder: Option<u64>,
    webhooks: BTreeMap<String, Progress>,
}

pub(super) struct Lease {
    run: u64,
    is_held: bool,
    /// The latest version, and since when this process knows it.
    seen: (Option<u64>, Instant),
}

impl Lease {
    pub(super) fn new(run: u64) -> Self {
        Self { run, is_held: false, seen: (None, Instant::now()) }
    }

    pub(super) fn is_held(&self) -> bool {
        self.is_held
    }

    fn latest(&mut self, replica: &mut Replica) -> Result<Report> {
        replica.accept(NAME);
        let entry = replica.get(NAME);
        let version = entry.as_ref().map(|it| it.version);
        if self.seen.0 != version {
            self.seen = (version, Instant::now());
        }
        Ok(entry.map(|it| serde_json::from_slice(&it.value)).transpose()?.unwrap_or_default())
    }

    /// Takes, renews or, if this process `is_stopping`, gives up the lease.
    pub(super) fn bid(
        &mut self,
        replica: &mut Replica,
        monitors: &Monitors,
        is_stopping: bool,
    ) -> Result<()> {
        let Report { holder, webhooks } = self.latest(replica)?;
        let (is_own, age) = (holder == Some(self.run), self.seen.1.elapsed());
        let changed = replica.accept_all(ATTEMPTS_PREFIX);
        for (name, (_, monitor)) in monitors.iter().filter(|_| !is_own) {
            if let Some(progress) = webhooks.get(name) {
                monitor.update(|it| it.clone_from(progress));
            }
            let name = format!("{ATTEMPTS_PREFIX}{name}");
            if let Some(entry) = replica.get(&name).filter(|_| changed.contains(&name)) {
                monitor.set_attempts(serde_json::from_slice(&entry.value)?);
            }
        }
        let is_wanted = !is_stopping && !monitors.is_empty();
        let is_due = match is_own {
            true => !is_wanted || age >= RENEWAL_INTERVAL,
            false => is_wanted && (holder.is_none() || age >= TAKEOVER_AFTER),
        };
        if is_due {
            let mut report = Report { holder: is_wanted.then_some(self.run), ..Report::default() };
            for (name, (_, monitor)) in monitors {
                report.webhooks.insert(name.clone(), monitor.progress());
                let attempts = serde_json::to_vec(&monitor.attempts())?;
                replica.update(&format!("{ATTEMPTS_PREFIX}{name}"), attempts, ATTEMPTS_LIFETIME);
            }
            replica.write(NAME, serde_json::to_vec(&report)?, LIFETIME);
        }
        Ok(())
    }

    /// Finds out after a push whether this process holds the lease.
    pub(super) fn confirm(&mut self, replica: &mut Replica) -> Result<()> {
        let is_own = self.latest(replica)?.holder == Some(self.run);
        let is_held = is_own && (self.is_held || !replica.is_unsent(NAME));
        if std::mem::replace(&mut self.is_held, is_held) != is_held {
            let state = if is_held { "delivers" } else { "no longer delivers" };
            tracing::info!("this process {state} the webhooks");
        }
        Ok(())
    }
}
