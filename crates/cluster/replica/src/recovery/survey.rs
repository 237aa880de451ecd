//! The survey: what members report about themselves, and what a recovering member concludes.

use super::{Incarnations, Waiting};
use crate::fork::CertifiedHash;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_api::timeline::{Restore, Timelines};
use kanjo_consensus::participation::LogPosition;
use std::collections::{BTreeMap, BTreeSet};

/// A request on the recovery topic.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum PeerRequest {
    /// Asks for a [`Report`].
    Report,
    /// Hands over a certificate that conflicts with one that the sender has seen. The response is
    /// empty.
    Conflict(CertifiedHash),
}

/// A member's report about its own state.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Report {
    /// Whether it has forgotten nothing, as far as it knows.
    pub is_intact: bool,
    /// Whether it has never seen an election or an entry, and has signed nothing.
    pub is_blank: bool,
    /// Whether it took part in founding the cluster since its process started.
    pub is_founder: bool,
    /// Whether it is the leader of `term`.
    pub is_leader: bool,
    /// Its Raft term.
    pub term: u64,
    /// The end of its log.
    pub last: LogPosition,
    /// The Raft voters at the end of its log: one set, or two during joint consensus.
    pub voters: Vec<BTreeSet<u16>>,
    /// The height after its last certificate on disk.
    pub persisted_to: u64,
    /// Its newest final header.
    pub tip: Option<CertifiedHash>,
    /// The incarnations that it has stored, including its own.
    pub incarnations: Incarnations,
    /// The timelines that it has stored.
    pub timelines: Timelines,
    /// The restore with which it has accepted a loss since its process started.
    pub accepted: Option<Restore>,
}

/// The reports of one round, by member. All were requested after this member started.
pub type Reports = BTreeMap<u16, Report>;

/// An upper bound on everything that a member may have promised before its loss.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Floor {
    pub term: u64,
    pub log: LogPosition,
    /// Every voter that was counted holds the certificates below this height.
    pub certified_to: u64,
}

impl Floor {
    fn of<'a>(
        reports: impl Iterator<Item = (&'a u16, &'a Report)> + Clone,
        newest: &Report,
    ) -> Self {
        let is_voter = |number: &u16| newest.voters.iter().any(|set| set.contains(number));
        let voters = reports.clone().filter(|(number, _)| is_voter(number));
        Self {
            term: reports.map(|(_, report)| report.term).max().unwrap_or(0),
            log: newest.last,
            certified_to: voters.map(|(_, report)| report.persisted_to).min().unwrap_or(0),
        }
    }
}

/// Returns the members of `voters` other than `me` whose report is missing or fails `counts`.
pub(super) fn missing(
    me: u16,
    voters: &[BTreeSet<u16>],
    reports: &Reports,
    counts: impl Fn(&Report) -> bool,
) -> BTreeSet<u16> {
    let others = voters.iter().flatten().copied().filter(|number| *number != me);
    others.filter(|number| !reports.get(number).is_some_and(&counts)).collect()
}

/// Returns the floor that the intact members' reports establish. `own_voters` only names the
/// members to wait for while nobody has answered.
pub(super) fn floor(
    me: u16,
    own_voters: &[BTreeSet<u16>],
    reports: &Reports,
) -> Result<Floor, Waiting> {
    let intact = reports.iter().filter(|(number, report)| **number != me && report.is_intact);
    let newest = intact.clone().map(|(_, report)| report).max_by_key(|report| report.last);
    let voters = newest.map_or(own_voters, |newest| &newest.voters);
    // Half of the voters, rounded up, intersect every majority.
    let shortfall = |set: &BTreeSet<u16>| {
        let heard = intact.clone().filter(|(number, _)| set.contains(number)).count();
        set.len().div_ceil(2).saturating_sub(heard)
    };
    let count = voters.iter().map(shortfall).max().unwrap_or(1);
    let Some(newest) = newest.filter(|_| count == 0) else {
        let among = missing(me, voters, reports, |report| report.is_intact);
        return Err(Waiting::IntactVoters { count, among });
    };
    let floor = Floor::of(intact.clone(), newest);
    // A leader that was not asked may still count an entry as acknowledged by this member.
    let has_leader = intact.clone().any(|(_, it)| it.is_leader && it.term == floor.term);
    let silent = missing(me, voters, reports, |_| true);
    if has_leader || silent.is_empty() { Ok(floor) } else { Err(Waiting::LeaderOr(silent)) }
}

/// Returns the floor for the operator's override: the newest state among `reports`, which include
/// this member's, whether intact or not. A majority must answer, since less could not continue.
pub(super) fn forced_floor(me: u16, reports: &Reports) -> Result<Floor, Waiting> {
    let newest = reports.values().max_by_key(|report| report.last);
    let voters = newest.map_or(&[][..], |newest| &newest.voters);
    let has_majority = |set: &BTreeSet<u16>| {
        set.iter().filter(|number| reports.contains_key(number)).count() > set.len() / 2
    };
    match newest.filter(|_| voters.iter().all(has_majority)) {
        Some(newest) => Ok(Floor::of(reports.iter(), newest)),
        None => Err(Waiting::Answers(missing(me, voters, reports, |_| true))),
    }
}
