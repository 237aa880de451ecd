//! Role assignment: a pure function of the membership and the nodes' telemetry, so that roles need
//! no coordinator and no stored state.
//!
//! ```text
//!  every second, each node: own report ── topic telemetry ──▶ all nodes
//!  each node: membership + fresh reports ──▶ assign ──▶ roles, each with its reason
//! ```
//! A crashed node stops reporting, its report goes stale, and the next assignment gives its roles
//! to others. Self-reported values (capacity, disk space) can only earn a node more work. Its
//! voting reliability is the median of all nodes' reports, and it is suspected only if a majority
//! says so.
//!
//! The leader is the coordinator for as long as it is eligible, and otherwise
//! [hands over](super::capacity) to the node that is. The messaging and backup roles select the
//! node that does that work. The client, worker and persistence roles only describe a node.
//!
//! # Invariants
//! - The same membership and reports give the same roles: no clock, randomness or arrival order is
//!   involved.
//! - Roles do not affect votes or certificates: a false report can slow the cluster down but cannot
//!   make it incorrect.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_api::cluster::NodeRole;
use kanjo_types::Hash;
use kanjo_types::membership::{Member, Membership};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum lag, in heights, at which a node counts as up to date.
pub(crate) const LAG_MAX: u64 = 64;
/// Minimum share of timely votes, in thousandths, at which a node counts as reliable.
const IN_TIME_MIN: u16 = 500;
/// The same for a leader to keep its role. It has more work than the others, so its votes are late
/// more often, and its successor's would be too.
const LEADER_IN_TIME_MIN: u16 = 50;
/// A node may not coordinate if the typical other one has this many times its capacity.
const CAPACITY_RATIO_MAX: u64 = 4;
/// Nor if its typical round trip takes twice that of the others, and this much more, in µs.
const ROUND_TRIP_MARGIN_US: u64 = 50_000;
/// Minimum free disk space, in bytes, for the persistence role.
const DISK_MIN: u64 = 1 << 30;
/// Maximum number of other members in a report.
pub(crate) const OTHERS_MAX: usize = 1_024;

/// One node's telemetry report.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct TelemetryReport {
    /// Signature verifications per second across all cores.
    pub verifications_per_s: u64,
    /// Free bytes on the data volume.
    pub disk_free: u64,
    /// Newest final height.
    pub height: u64,
    /// The number of committed blocks above that. Heights from different moments cannot be
    /// compared.
    pub lag: u64,
    /// The least round-trip time of each connection in microseconds, by member number.
    pub round_trips: Vec<(u16, u64)>,
    /// The share of recent heights for which each voter voted in time, in thousandths, by member
    /// number.
    pub in_time: Vec<(u16, u16)>,
    /// Members that this node suspects of misbehaving.
    pub suspected: Vec<u16>,
    /// The configured roles, as a bit mask indexed like [`NodeRole::ALL`]; `None` accepts any role.
    pub accepts: Option<u8>,
    /// SHA-256 of the node's binary. For display only; votes carry the proof.
    pub binary_hash: Hash,
    pub queue: QueueState,
}

/// A node's part in consuming the transaction queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum QueueState {
    /// It has no queue, or has just failed to use it.
    #[default]
    Unavailable,
    /// It could consume the queue, but does not at present.
    Standby,
    /// It consumes the queue.
    Consuming,
}

impl TelemetryReport {
    /// Returns whether the report is within the size that an honest node sends.
    pub(crate) fn is_bounded(&self) -> bool {
        self.round_trips.len() <= OTHERS_MAX
            && self.in_time.len() <= OTHERS_MAX
            && self.suspected.len() <= OTHERS_MAX
    }

    fn accepts(&self, role: NodeRole) -> bool {
        self.accepts.is_none_or(|mask| mask & bit(role) != 0)
    }

    /// Returns the mean round-trip time to the other members, in microseconds.
    fn mean_round_trip(&self) -> Option<u64> {
        let count = u64::try_from(self.round_trips.len()).ok().filter(|count| *count > 0)?;
        let sum: u64 =
            self.round_trips.iter().fold(0, |sum, (_, micros)| sum.saturating_add(*micros));
        Some(sum / count)
    }
}

/// Returns a role's bit in a mask.
pub(crate) fn bit(role: NodeRole) -> u8 {
    1 << (role as u8)
}

/// A role assigned to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub role: NodeRole,
    pub node: u16,
    pub why: String,
}

/// A live node that is eligible for roles.
struct Candidate<'a> {
    number: u16,
    member: &'a Member,
    telemetry: &'a TelemetryReport,
    lag: u64,
    in_time: u16,
}

impl Candidate<'_> {
    fn is_current(&self) -> bool {
        self.lag <= LAG_MAX
    }

    fn executes(&self) -> bool {
        self.member.executes()
    }
}

/// Returns the median; for an even count, the lower of the two middle values.
fn median<T: Ord + Copy>(mut values: Vec<T>) -> Option<T> {
    values.sort_unstable();
    values.get(values.len().saturating_sub(1) / 2).copied()
}

/// Returns a node's median reported reliability. A node without data counts as fully reliable.
fn in_time(telemetry: &BTreeMap<u16, TelemetryReport>, number: u16) -> u16 {
    let reported = telemetry.values().flat_map(|one| &one.in_time);
    let shares = reported.filter(|(of, _)| *of == number).map(|(_, share)| *share);
    median(shares.collect()).unwrap_or(1_000)
}

/// Returns whether more than half of the reporting nodes suspect this one.
fn is_suspected(telemetry: &BTreeMap<u16, TelemetryReport>, number: u16) -> bool {
    let suspecting = telemetry.values().filter(|one| one.suspected.contains(&number)).count();
    suspecting * 2 > telemetry.len()
}

fn candidates<'a>(
    membership: &'a Membership,
    telemetry: &'a BTreeMap<u16, TelemetryReport>,
) -> Vec<Candidate<'a>> {
    let live = membership.numbered().filter_map(|(number, member)| {
        let report = telemetry.get(&number)?;
        let is_active = !matches!(
            member.status,
            kanjo_types::membership::MemberStatus::Removed
                | kanjo_types::membership::MemberStatus::Quarantined
        );
        (is_active && !is_suspected(telemetry, number)).then(|| Candidate {
            number,
            member,
            telemetry: report,
            lag: report.lag,
            in_time: in_time(telemetry, number),
        })
    });
    live.collect()
}

/// Assigns all roles, ordered by role and then by node. The reports must not be stale.
pub(crate) fn assign(
    membership: &Membership,
    telemetry: &BTreeMap<u16, TelemetryReport>,
    leader: Option<u16>,
) -> Vec<Assignment> {
    let live = candidates(membership, telemetry);
    let mut all = Vec::new();
    for role in NodeRole::ALL {
        let eligible: Vec<&Candidate<'_>> =
            live.iter().filter(|candidate| candidate.telemetry.accepts(role)).collect();
        let mut assigned = match role {
            NodeRole::Client => assign_each(role, &eligible, |one| {
                let fits = one.executes() && one.is_current();
                fits.then(|| format!("executor, {} behind", heights(one.lag)))
            }),
            NodeRole::Worker => assign_each(role, &eligible, |one| {
                let capacity = one.telemetry.verifications_per_s;
                one.executes().then(|| format!("executor, {capacity} signature checks/s"))
            }),
            NodeRole::Persistence => persistence(&eligible),
            NodeRole::Coordination => coordination(&eligible, leader).into_iter().collect(),
            NodeRole::Messaging => messaging(&eligible).into_iter().collect(),
            NodeRole::Backup => backup(&eligible, &all).into_iter().collect(),
        };
        for one in &mut assigned {
            let is_set =
                telemetry.get(&one.node).is_some_and(|telemetry| telemetry.accepts.is_some());
            if is_set {
                one.why.push_str("; by configuration");
            }
        }
        all.append(&mut assigned);
    }
    all
}

fn heights(count: u64) -> String {
    if count == 1 { "1 height".to_owned() } else { format!("{count} heights") }
}

fn assign_each(
    role: NodeRole,
    eligible: &[&Candidate<'_>],
    why: impl Fn(&Candidate<'_>) -> Option<String>,
) -> Vec<Assignment> {
    let assignments = eligible
        .iter()
        .filter_map(|one| why(one).map(|why| Assignment { role, node: one.number, why }));
    assignments.collect()
}

/// Assigns persistence to every node with enough disk space or, failing that, to the one with the
/// most.
fn persistence(eligible: &[&Candidate<'_>]) -> Vec<Assignment> {
    let role = NodeRole::Persistence;
    let gigabytes = |one: &Candidate<'_>| one.telemetry.disk_free >> 30;
    let with_space = assign_each(role, eligible, |one| {
        let has_space = one.telemetry.disk_free >= DISK_MIN;
        has_space.then(|| format!("keeps the whole log, {} GiB free", gigabytes(one)))
    });
    if !with_space.is_empty() {
        return with_space;
    }
    let most = best_by(eligible, |one| one.telemetry.disk_free);
    let why = || "no node has 1 GiB free; this one has the most".to_owned();
    most.map(|one| Assignment { role, node: one.number, why: why() }).into_iter().collect()
}

/// Returns the candidate with the highest score; ties go to the lowest number.
fn best_by<'a, 'b>(
    eligible: &[&'b Candidate<'a>],
    most: impl Fn(&Candidate<'a>) -> u64,
) -> Option<&'b Candidate<'a>> {
    let mut best: Option<&Candidate<'a>> = None;
    for one in eligible {
        if best.is_none_or(|best| most(one) > most(best)) {
            best = Some(one);
        }
    }
    best
}

/// Returns whether a node's capacity and distance are close to the median of the `others`.
fn is_comparable(node: &Candidate<'_>, others: &[&Candidate<'_>]) -> bool {
    let others = others.iter().filter(|it| it.number != node.number).map(|it| it.telemetry);
    let distance = |it: &TelemetryReport| median(it.round_trips.iter().map(|it| it.1).collect());
    let capacity = median(others.clone().map(|it| it.verifications_per_s).collect());
    let distance_max = median(others.filter_map(distance).collect())
        .map(|typical| typical.saturating_mul(2).saturating_add(ROUND_TRIP_MARGIN_US));
    capacity.unwrap_or(0) / CAPACITY_RATIO_MAX <= node.telemetry.verifications_per_s
        && distance(node.telemetry).zip(distance_max).is_none_or(|(own, max)| own <= max)
}

/// Picks the `leader` if it is eligible, and otherwise the best leader: the up-to-date, reliable,
/// voting executor with the highest capacity that is neither far weaker nor far more distant than
/// the others.
fn coordination(eligible: &[&Candidate<'_>], leader: Option<u16>) -> Option<Assignment> {
    let voters: Vec<&Candidate<'_>> = eligible
        .iter()
        .copied()
        .filter(|one| one.executes() && one.member.votes() && one.is_current())
        .collect();
    let fit: Vec<_> = voters.iter().copied().filter(|one| is_comparable(one, &voters)).collect();
    let is_able = |one: &&&Candidate<'_>| one.in_time >= LEADER_IN_TIME_MIN;
    if let Some(one) = fit.iter().filter(is_able).find(|one| Some(one.number) == leader) {
        let why = format!("leads, and is eligible; timely votes: {} of 1000", one.in_time);
        return Some(Assignment { role: NodeRole::Coordination, node: one.number, why });
    }
    let reliable: Vec<&Candidate<'_>> =
        fit.iter().copied().filter(|one| one.in_time >= IN_TIME_MIN).collect();
    let (among, note) =
        if reliable.is_empty() { (fit, ", none of which votes in time") } else { (reliable, "") };
    let best = best_by(&among, |one| one.telemetry.verifications_per_s)?;
    let capacity = best.telemetry.verifications_per_s;
    let why = format!(
        "highest capacity ({capacity} signature checks/s) of {} voters that are up-to-date \
            executors{note}; timely votes: {} of 1000",
        among.len(),
        best.in_time
    );
    Some(Assignment { role: NodeRole::Coordination, node: best.number, why })
}

/// Picks the voting executor with a transaction queue that has the lowest mean round-trip time.
/// That time fluctuates, so a node that already consumes the queue keeps the role.
fn messaging(eligible: &[&Candidate<'_>]) -> Option<Assignment> {
    let in_state = |state| {
        let fit = eligible.iter().copied().filter(|one| one.executes() && one.member.votes());
        fit.filter(|one| one.telemetry.queue == state).collect::<Vec<_>>()
    };
    if let Some(holder) = in_state(QueueState::Consuming).first() {
        let why = "consumes the transaction queue".to_owned();
        return Some(Assignment { role: NodeRole::Messaging, node: holder.number, why });
    }
    let latency = |one: &Candidate<'_>| one.telemetry.mean_round_trip().unwrap_or(u64::MAX);
    let best = best_by(&in_state(QueueState::Standby), |one| u64::MAX - latency(one))?;
    let why = match best.telemetry.mean_round_trip() {
        Some(mean) => format!("lowest mean round-trip time, {mean} µs"),
        None => "no round-trip time measured yet; lowest member number".to_owned(),
    };
    Some(Assignment { role: NodeRole::Messaging, node: best.number, why })
}

/// Picks the node with the most disk space, avoiding the coordinator if possible.
fn backup(eligible: &[&Candidate<'_>], assignments: &[Assignment]) -> Option<Assignment> {
    let busy: BTreeSet<u16> = assignments
        .iter()
        .filter(|one| one.role == NodeRole::Coordination)
        .map(|one| one.node)
        .collect();
    let others: Vec<&Candidate<'_>> =
        eligible.iter().copied().filter(|one| !busy.contains(&one.number)).collect();
    let (among, beside) =
        if others.is_empty() { (eligible, "") } else { (&*others, " apart from the coordinator") };
    let best = best_by(among, |one| one.telemetry.disk_free)?;
    let why = format!("most disk space{beside}, {} GiB free", best.telemetry.disk_free >> 30);
    Some(Assignment { role: NodeRole::Backup, node: best.number, why })
}

#[cfg(test)]
mod tests;
