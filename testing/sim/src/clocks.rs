//! The machines' clocks, their faults, and the invariants about time and leadership.
//!
//! # Invariants checked
//! - No final block is dated beyond the true time plus the tolerance.
//! - A schedule that falls due after the run is not paid.
//! - A member that is cut off from all others soon neither leads nor is ready.

use crate::context::SimContext;
use crate::member::Member;
use crate::rng::SimRng;
use crate::time::{START_MS, clock_ms, ms, since_start, sleep};
use kanjo_replica::clock::{LedgerClock, Prior, Reading, STEP_MAX_MS, TOLERANCE_MS};
use kanjo_replica::watchdog::STALENESS_MAX_MS;
use kanjo_types::Record;
use kanjo_types::record::auxiliary::ScheduleRecord;
use kanjo_types::stored::Block;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The time at which the schedule of every run falls due, long after the run has ended.
pub const SCHEDULE_DUE_MS: u64 = START_MS + 600_000;
/// The most by which a clock without a fault is ahead.
const SKEW_MAX_MS: u64 = 200;
/// Time that messages in flight and polling add to a deadline.
const SLACK_MS: u64 = 300;
/// The errors that a jump gives a wall clock: a second, ten seconds, eight hours and a year.
const JUMPS_MS: [i64; 4] = [1_000, 10_000, 8 * 3_600_000, 365 * 86_400_000];

#[derive(Default)]
struct Machine {
    error_ms: i64,
    /// The ledger clock. Like the node's clock file, it outlives a process but not a reboot.
    clock: Option<LedgerClock>,
}

/// The clocks of all machines.
#[derive(Default)]
pub struct Clocks(Mutex<BTreeMap<u16, Machine>>);

impl Clocks {
    /// Runs `work` on a machine's ledger clock, advanced to the present.
    pub fn with<T>(&self, node: u16, skew_ms: i64, work: impl FnOnce(&mut LedgerClock) -> T) -> T {
        let mut machines = self.0.lock();
        let machine = machines.entry(node).or_default();
        let wall_ms = clock_ms(skew_ms + machine.error_ms);
        let now = Reading { wall_ms, monotonic_ms: clock_ms(0) - START_MS };
        // A wrong clock is believed after a reboot, so that only the peers can catch it.
        let clock = machine.clock.get_or_insert_with(|| LedgerClock::start(now, Prior::None));
        clock.observe(now);
        work(clock)
    }

    /// Forgets a machine's ledger clock.
    pub fn reboot(&self, node: u16) {
        self.0.lock().entry(node).or_default().clock = None;
    }

    /// Makes a wall clock jump ahead, back or to the true time, and returns its new error. The end
    /// of the faults does not correct it.
    pub fn jump(&self, node: u16, rng: &SimRng) -> i64 {
        let error_ms = rng.pick(&JUMPS_MS).unwrap_or(0) * rng.pick(&[1, 1, -1, 0]).unwrap_or(0);
        self.0.lock().entry(node).or_default().error_ms = error_ms;
        error_ms
    }
}

/// Describes what is wrong with a block's time at the moment at which it becomes final.
pub(crate) fn violation(block: &Block) -> Option<String> {
    let (height, mut found) = (block.header.height, Vec::new());
    let ahead_ms = block.header.time_ms.saturating_sub(clock_ms(0));
    if ahead_ms > TOLERANCE_MS + STEP_MAX_MS + SKEW_MAX_MS {
        found.push(format!("is dated {ahead_ms} ms in the future"));
    }
    let mut rows = block.entries.iter().flat_map(|entry| &entry.rows);
    let is_early = |it: &ScheduleRecord| it.first_ms == SCHEDULE_DUE_MS && it.paid > 0;
    if rows.any(|row| matches!(&row.record, Record::Schedule(schedule) if is_early(schedule))) {
        found.push("pays a schedule early".to_owned());
    }
    (!found.is_empty()).then(|| format!("block {height} {}", found.join(" and ")))
}

/// Checks that `member` neither leads nor is ready, if it stays cut off for long enough.
pub(crate) async fn check_isolated(sim: Arc<SimContext>, member: Arc<Member>) {
    let deadline = since_start() + ms(STALENESS_MAX_MS + SLACK_MS);
    while since_start() < deadline {
        // Raft does not even step down while it waits for the sentinel or the disk.
        if !member.is_alive()
            || !sim.net.is_cut_off(member.me)
            || sim.is_sentinel_unavailable(member.me)
            || sim.hung_writer(member.me).is_some()
            || member.is_sole_voter()
            || member.raft().is_none_or(|raft| raft.is_disk_full())
        {
            return;
        }
        sleep(ms(5)).await;
    }
    sim.trace.record(format!("n{} has been cut off for long", member.me));
    if member.is_leader() || member.is_ready() {
        sim.checker.report_violation_by(&member, "leads or is ready while cut off".to_owned());
    }
}
