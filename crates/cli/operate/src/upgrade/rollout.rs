//! The order of restarts, and the watch that follows each.

use super::health::{self, Expected, Problem};
use super::lock::Claim;
use super::platform::{Platform, Target};
use kanjo_api::cluster::ClusterStatus;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::note;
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
    pub claim: Claim,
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
            CliError::from(error)
                .hint("repair or remove that member; after an interrupted upgrade, use --rollback")
        })?;
        self.platform.check(&self.targets, &status)?;
        Ok(self.remaining(&status, Expected::Is(self.binary)))
    }

    /// Restarts every member with the new binary.
    pub(super) fn roll_forward(&self) -> Result<(), Failure<'_>> {
        let failed = |restarted| move |error| Failure { error: Box::new(error), restarted };
        let expected = Expected::Is(self.binary);
        self.platform.begin().map_err(failed(None))?;
        let watch = |restarted, soak| Ok(self.watch(restarted, soak, self.timeout)?);
        let mut status = watch(None, SOAK_MIN).map_err(failed(None))?;
        // Each member once, so that one that keeps reverting cannot make this endless.
        for target in self.remaining(&status, expected) {
            self.claim.check(&status).map_err(failed(None))?;
            note(&format!("upgrading {}", target.name));
            self.platform.install(target).map_err(failed(Some(target)))?;
            status = watch(Some((target, expected)), self.soak).map_err(failed(Some(target)))?;
        }
        self.confirm(&status, expected).map_err(failed(None))
    }

    /// Returns every member to its previous release: first the broken ones, which may be needed
    /// for a quorum, and then the others one at a time.
    pub(super) fn roll_back(&self, restarted: Option<&Target>) -> CliResult {
        let expected = Expected::IsNot(self.binary);
        // The members that are needed for an answer may be the ones to restore.
        let check_lock = || self.client.cluster().map_or(Ok(()), |it| self.claim.check(&it));
        let restore = |target: &Target| {
            check_lock()?;
            note(&format!("restoring {}", target.name));
            self.platform.downgrade(target)
        };
        check_lock()?;
        self.platform.revert()?;
        let broken = self.broken(restarted);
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

    /// Returns the members that are down, beginning with `restarted`. If all are up, the quorum can
    /// spare one: an upgraded member that is unhealthy, or else `restarted`.
    fn broken<'t>(&'t self, restarted: Option<&'t Target>) -> Vec<&'t Target> {
        let problem = self.watch(None, SOAK_MIN, Duration::ZERO).err();
        let Ok(status) = self.client.cluster() else { return Vec::from_iter(restarted) };
        let mut down: Vec<_> =
            self.targets.iter().filter(|it| health::is_down(&status, it)).collect();
        down.sort_by_key(|it| Some(*it) != restarted);
        let is_at_fault = |it: &&Target| {
            matches!(&problem, Some(Problem::Member(name, _)) if *name == it.name)
                && !health::runs(&status, it, Expected::IsNot(self.binary))
        };
        if down.is_empty() {
            down.extend(self.targets.iter().find(is_at_fault).or(restarted));
        }
        down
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
    ) -> Result<ClusterStatus, Problem> {
        let (start, mut healthy_since) = (Instant::now(), None);
        let mut reported_at = start;
        loop {
            std::thread::sleep(POLL_INTERVAL);
            let status = self.client.cluster().map_err(Problem::from);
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
                return Err(problem);
            }
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                note(&format!("  waiting: {problem}"));
                reported_at = Instant::now();
            }
        }
    }
}
