//! Lost and restored disks. One member at a time is damaged, and only where the others hold every
//! acknowledged payment between them, so the cluster must lose nothing and resume without an
//! operator.

use super::Cluster;
use crate::collusion::run_for;
use crate::context::InjectedBug;
use crate::member::{COPY_MARK, Member};
use crate::time::{ms, since_start};
use kanjo_store::disk::Disk;
use kanjo_store::faults::FaultyDisk;
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The part of a member's disk that is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    /// All files below this path are deleted.
    Wiped(&'static str),
    /// All files below this path are replaced by those of the last backup.
    Restored(&'static str),
}

const DAMAGES: [Damage; 7] = [
    Damage::Wiped("/"),
    Damage::Wiped("/node"),
    Damage::Wiped("/sentinel"),
    Damage::Wiped("/node/engine/leader.slot"),
    Damage::Restored("/"),
    Damage::Restored("/node"),
    Damage::Restored("/sentinel"),
];

/// The state of the disk faults.
#[derive(Default)]
pub(super) struct DiskLoss {
    /// A node and the backup of its disk.
    backup: Option<(usize, FaultyDisk)>,
    /// The node that was damaged last.
    damaged: Option<usize>,
    /// A node that is down, and when the others go down while it returns.
    stale: Option<(usize, Duration)>,
    /// Number of disks damaged so far.
    pub count: u64,
}

impl DiskLoss {
    /// Cancels the fault that is under way.
    pub(super) fn end(&mut self) {
        self.stale = None;
    }
}

/// The part of a member's durable state that no crash can roll back.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DurableState {
    term: u64,
    certificates: u64,
}

impl DurableState {
    pub(super) fn of(member: &Member) -> Self {
        let log = member.raft().and_then(|raft| raft.log().hard_state().ok());
        let certificates = member.persisted_to.load(Ordering::Acquire);
        Self { term: log.map_or(0, |log| log.term), certificates }
    }

    /// Checks that a starting member has this state or knows of its loss. A fork would show that
    /// too, but only after a rare sequence of further faults.
    pub(super) fn check_start(self, member: &Member) {
        let found = Self::of(member);
        let has_forgotten = found.term < self.term || found.certificates < self.certificates;
        // That bug's scenario goes on until the fork.
        let is_exempt = member.sim.injected_bug == Some(InjectedBug::NoRecovery);
        if has_forgotten && !member.is_recovering() && !is_exempt {
            let text = format!("starts as intact with {found:?}, but it had {self:?}");
            member.sim.checker.report_violation_by(member, text);
        }
    }
}

impl Cluster {
    /// Returns whether the cluster can recover from the loss of one more disk.
    fn tolerates_disk_loss(&self) -> bool {
        let is_up = |index: usize| self.nodes.get(index).is_some_and(|node| node.member.is_some());
        // A Byzantine member and a damaged one would be two faults.
        self.plan.byzantine_node.is_none()
            && self.disk_loss.damaged.is_none_or(is_up)
            && self.running().all(|member| !member.is_recovering())
            && self.sim.checker.next_final() > 1
            && self.sim.checker.membership().is_some_and(|it| it.voters().count() >= 3)
            && self.nodes.iter().all(|node| node.leave_result.is_none())
    }

    /// Damages the disk of the node that was backed up last, or else of `index`, and backs that up.
    pub(super) fn lose_disk(&mut self, index: usize) {
        let victim = self.disk_loss.backup.as_ref().map_or(index, |(victim, _)| *victim);
        if let Some(damage) = self.rng.pick(&DAMAGES).filter(|_| self.tolerates_disk_loss()) {
            self.crash(victim, Some(ms(self.rng.between(30, 800))));
            self.damage(victim, damage);
        }
        self.back_up(index);
    }

    pub(super) fn back_up(&mut self, index: usize) {
        let node = self.nodes.get(index).filter(|node| node.member.is_some());
        self.disk_loss.backup = node.map(|node| (index, node.disk.snapshot()));
    }

    /// Takes a node down and replaces its disk with a backup that is a few blocks old, if the
    /// cluster can recover from that.
    pub(super) async fn restore_recent_backup(&mut self, index: usize) {
        if self.tolerates_disk_loss() {
            self.back_up(index);
            run_for(self, ms(100)).await;
            self.crash(index, None);
            self.damage(index, Damage::Restored("/"));
        }
    }

    /// Takes a node down, so that it is stale when [`Self::return_stale_node`] brings it back.
    pub(super) fn make_stale(&mut self, index: usize) {
        if self.disk_loss.stale.is_none() && self.tolerates_disk_loss() {
            self.crash(index, None);
            self.disk_loss.damaged = None;
            self.back_up((index + 1) % self.nodes.len());
            self.disk_loss.stale = Some((index, since_start() + ms(self.rng.between(600, 1_200))));
        }
    }

    /// Once it is due, stops all nodes, damages one, and starts it together with the stale node.
    /// The nodes that know better return later.
    pub(super) fn return_stale_node(&mut self) {
        let Some((stale, _)) = self.disk_loss.stale.take_if(|(_, at)| *at <= since_start()) else {
            return;
        };
        let victim = (stale + 1) % self.nodes.len();
        let damage = match self.sim.injected_bug {
            Some(InjectedBug::NoRecovery) => Some(Damage::Wiped("/")),
            _ => self.rng.pick(&DAMAGES),
        };
        let damage = damage.filter(|_| self.tolerates_disk_loss());
        for index in 0..self.nodes.len() {
            self.crash(index, Some(ms(if index == stale || index == victim { 30 } else { 2_000 })));
        }
        if let Some(damage) = damage {
            self.damage(victim, damage);
        }
    }

    fn damage(&mut self, index: usize, damage: Damage) {
        let backup = self.disk_loss.backup.take().filter(|(of, _)| *of == index);
        let Some(node) = self.nodes.get_mut(index) else { return };
        self.sim.trace.record(format!("disk of n{}: {damage:?}", node.number));
        if let Err(error) = apply(damage, &node.disk, backup.as_ref().map(|(_, disk)| disk)) {
            self.sim.checker.report_violation(format!("cannot inject {damage:?}: {error}"));
        }
        node.disk = node.disk.snapshot();
        self.disk_loss.damaged = Some(index);
        self.disk_loss.count += 1;
    }
}

/// Damages `disk`. Without a backup, restoring leaves nothing.
fn apply(damage: Damage, disk: &FaultyDisk, backup: Option<&FaultyDisk>) -> io::Result<()> {
    let (Damage::Wiped(below) | Damage::Restored(below)) = damage;
    let files =
        |disk: &FaultyDisk| disk.files().into_iter().filter(move |path| path.starts_with(below));
    files(disk).try_for_each(|path| disk.remove(&path))?;
    let Some(backup) = backup.filter(|_| matches!(damage, Damage::Restored(_))) else {
        return Ok(());
    };
    files(backup).try_for_each(|path| disk.put(&path, &backup.get(&path)?))?;
    let mark = Path::new(COPY_MARK);
    if mark.starts_with(below) { disk.put(mark, &[]) } else { Ok(()) }
}
