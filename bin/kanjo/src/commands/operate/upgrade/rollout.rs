//! The order of restarts, and the watch that follows each.

use super::health::{self, Expected};
use super::platform::{Platform, Target};
use crate::error::{CliError, CliResult};
use crate::output::text::note;
use kanjo_api::cluster::ClusterStatus;
use kanjo_client::Client;
use kanjo_types::Hash;
use std::time::{Duration, Instant};

/// The shortest watch that spans a telemetry report of every member.
pub(super) const SOAK_MIN: Duration = Duration::from_secs(2);
/// Time that the cluster gets to be healthy before anything has changed.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// A step that failed, and the member that it may have restarted.
pub(super) struct Failure<'a> {
    pub error: Box<CliError>,
    pub restarted: Option<&'a Target>,
}

pub(super) struct Rollout<'a> {
    pub client: Client,
    pub platform: &'a dyn Platform,
    pub targets: Vec<Target>,
    /// The new binary.
    pub binary: Hash,
    pub timeout: Duration,
    pub soak: Duration,
}

impl Rollout<'_> {
    /// Checks that the members are healthy and can be reached. Returns those to upgrade.
    pub(super) fn check(&self) -> CliResult<Vec<&Target>> {
        let status = self.watch(None, SOAK_MIN, CHECK_TIMEOUT).map_err(|error| {
            error.hint("repair or remove that member; after an interrupted upgrade, use --rollback")
        })?;
        self.platform.check(&self.targets, &status)?;
        Ok(self.remaining(&status, Expected::Is(self.binary)))
    }

    /// Restarts every member with the new binary.
    pub(super) fn roll_forward(&self) -> Result<(), Failure<'_>> {
        let failed = |restarted| move |error| Failure { error: Box::new(error), restarted };
        let expected = Expected::Is(self.binary);
        self.platform.begin().map_err(failed(None))?;
        let mut status = self.watch(None, SOAK_MIN, self.timeout).map_err(failed(None))?;
        // Each member once, so that one that keeps reverting cannot make this endless.
        for target in self.remaining(&status, expected) {
            note(&format!("upgrading {}", target.name));
            let watch = |()| self.watch(Some((target, expected)), self.soak, self.timeout);
            status = self.platform.install(target).and_then(watch).map_err(failed(Some(target)))?;
        }
        self.confirm(&status, expected).map_err(failed(None))
    }

    /// Returns every member to its previous release: first `restarted` and those that are down,
    /// which may be needed for a quorum, and then the others one at a time.
    pub(super) fn roll_back(&self, restarted: Option<&Target>) -> CliResult {
        let expected = Expected::IsNot(self.binary);
        let restore = |target: &Target| {
            note(&format!("restoring {}", target.name));
            self.platform.restore(target)
        };
        self.platform.revert()?;
        // Without a status, only the restarted member is known to be at fault.
        let status = self.client.cluster().ok();
        let is_down = |it: &&Target| status.as_ref().is_some_and(|all| health::is_down(all, it));
        let mut broken: Vec<&Target> = self.targets.iter().filter(is_down).collect();
        // If another member is down, the quorum may depend on the restarted one.
        if broken.is_empty() {
            broken.extend(restarted);
        }
        broken.sort_by_key(|it| Some(*it) != restarted);
        broken.iter().copied().try_for_each(restore)?;
        let first = broken.first().map(|target| (*target, expected));
        let mut status = self.watch(first, SOAK_MIN, self.timeout)?;
        for target in self.remaining(&status, expected) {
            restore(target)?;
            status = self.watch(Some((target, expected)), SOAK_MIN, self.timeout)?;
        }
        self.confirm(&status, expected)?;
        self.platform.finish()
    }

    /// Returns the members that do not run the expected binary. The leader comes last, so that
    /// leadership moves only once, and its successor's first block needs the others' votes.
    fn remaining(&self, status: &ClusterStatus, expected: Expected) -> Vec<&Target> {
        let is_due = |it: &&Target| !health::runs(status, it, expected);
        let mut remaining: Vec<&Target> = self.targets.iter().filter(is_due).collect();
        remaining.sort_by_key(|it| Some(it.number) == status.leader);
        remaining
    }

    /// Checks that no member runs another binary, including one that has joined meanwhile.
    fn confirm(&self, status: &ClusterStatus, expected: Expected) -> CliResult {
        health::members(status).find(|it| !expected.matches(it)).map_or(Ok(()), |node| {
            Err(CliError::new("unhealthy", format!("{} runs another binary", node.name)))
        })
    }

    /// Waits until the cluster has been healthy for `soak`, and every member has finalized what was
    /// committed at the start of that time. A restarted member must run its expected binary.
    fn watch(
        &self,
        restarted: Option<(&Target, Expected)>,
        soak: Duration,
        timeout: Duration,
    ) -> CliResult<ClusterStatus> {
        let (start, mut healthy_since) = (Instant::now(), None);
        let mut reported_at = start;
        loop {
            std::thread::sleep(POLL_INTERVAL);
            let status = self.client.cluster().map_err(health::Problem::from);
            let problem = match status.and_then(|it| health::check(&it, restarted).map(|()| it)) {
                Ok(status) => {
                    let committed = status.heights.committed.unwrap_or(status.heights.certified);
                    let (since, height) = *healthy_since.get_or_insert((Instant::now(), committed));
                    match health::check_progress(&status, height) {
                        _ if since.elapsed() < soak => continue,
                        Ok(()) => return Ok(status),
                        Err(problem) => problem,
                    }
                }
                Err(problem) => problem,
            };
            // A member that is catching up must also reach a newer height.
            healthy_since = None;
            if start.elapsed() >= timeout {
                return Err(CliError::new("unhealthy", format!("{problem} after {timeout:?}")));
            }
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                note(&format!("  waiting: {problem}"));
                reported_at = Instant::now();
            }
        }
    }
}
