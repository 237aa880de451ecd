//! Tests of role assignment.

use super::*;
use crate::cluster::testing::{member, membership};
use kanjo_types::membership::{MemberKind, MemberStatus};

fn assign(membership: &Membership, reports: &BTreeMap<u16, TelemetryReport>) -> Vec<Assignment> {
    super::assign(membership, reports, None)
}

fn three_and_a_witness() -> Membership {
    use MemberKind::{Executor, Witness};
    let members = [("a", Executor), ("b", Executor), ("c", Executor), ("w", Witness)];
    let members = members.map(|(name, kind)| member(name, kind, MemberStatus::Voting));
    membership(members)
}

fn report(verifications_per_s: u64, disk_gib: u64, height: u64) -> TelemetryReport {
    TelemetryReport {
        verifications_per_s,
        disk_free: disk_gib << 30,
        height,
        lag: 900_u64.saturating_sub(height),
        ..TelemetryReport::default()
    }
}

fn all() -> BTreeMap<u16, TelemetryReport> {
    BTreeMap::from([
        (0, report(10_000, 50, 900)),
        (1, report(40_000, 40, 900)),
        (2, report(20_000, 60, 899)),
        (3, report(90_000, 30, 900)),
    ])
}

fn nodes_with(assignments: &[Assignment], role: NodeRole) -> Vec<u16> {
    assignments.iter().filter(|one| one.role == role).map(|one| one.node).collect()
}

#[test]
fn the_fastest_voting_executor_coordinates_and_all_executors_work() {
    let assignments = assign(&three_and_a_witness(), &all());
    // The witness has more capacity but cannot coordinate, because it executes nothing.
    assert_eq!(nodes_with(&assignments, NodeRole::Coordination), [1]);
    assert_eq!(nodes_with(&assignments, NodeRole::Worker), [0, 1, 2]);
    assert_eq!(nodes_with(&assignments, NodeRole::Client), [0, 1, 2]);
    assert_eq!(nodes_with(&assignments, NodeRole::Persistence), [0, 1, 2, 3]);
    assert_eq!(nodes_with(&assignments, NodeRole::Backup), [2]);
    let why =
        &assignments.iter().find(|one| one.role == NodeRole::Coordination).expect("there").why;
    assert!(why.contains("40000 signature checks/s") && why.contains("of 3 voters"), "{why}");
}

#[test]
fn roles_move_when_a_node_is_offline() {
    let (membership, mut reports) = (three_and_a_witness(), all());
    reports.remove(&1);
    let assignments = assign(&membership, &reports);
    assert_eq!(nodes_with(&assignments, NodeRole::Coordination), [2]);
    assert_eq!(nodes_with(&assignments, NodeRole::Worker), [0, 2]);
    assert_eq!(nodes_with(&assignments, NodeRole::Backup), [0]);
    assert!(assignments.iter().all(|one| one.node != 1));
}

#[test]
fn a_lagging_node_neither_coordinates_nor_serves_clients() {
    let (membership, mut reports) = (three_and_a_witness(), all());
    reports.entry(1).and_modify(|one| one.lag = LAG_MAX + 1);
    let assignments = assign(&membership, &reports);
    assert_eq!(nodes_with(&assignments, NodeRole::Coordination), [2]);
    assert_eq!(nodes_with(&assignments, NodeRole::Client), [0, 2]);
    assert_eq!(nodes_with(&assignments, NodeRole::Worker), [0, 1, 2]);
}

#[test]
fn reliability_is_the_median_of_all_reports() {
    let (membership, mut reports) = (three_and_a_witness(), all());
    let report_share = |reports: &mut BTreeMap<u16, TelemetryReport>, from: u16, share: u16| {
        reports.entry(from).and_modify(|one| one.in_time = vec![(1, share)]);
    };
    // Node 0 reports falsely that node 1 is unreliable, and node 1 rates itself perfect.
    [(0, 0), (1, 1_000), (2, 990), (3, 980)].iter().for_each(|(from, share)| {
        report_share(&mut reports, *from, *share);
    });
    assert_eq!(nodes_with(&assign(&membership, &reports), NodeRole::Coordination), [1]);
    [0, 2, 3].iter().for_each(|from| report_share(&mut reports, *from, 100));
    assert_eq!(nodes_with(&assign(&membership, &reports), NodeRole::Coordination), [2]);
}

#[test]
fn suspected_and_quarantined_members_have_no_role() {
    let (mut membership, mut reports) = (three_and_a_witness(), all());
    for from in [0, 2, 3] {
        reports.entry(from).and_modify(|one| one.suspected = vec![1]);
    }
    assert!(assign(&membership, &reports).iter().all(|one| one.node != 1));
    reports.entry(3).and_modify(|one| one.suspected = Vec::new());
    // Two of four are not a majority.
    assert_eq!(nodes_with(&assign(&membership, &reports), NodeRole::Coordination), [1]);
    membership.members[1].status = MemberStatus::Quarantined;
    assert!(assign(&membership, &reports).iter().all(|one| one.node != 1));
}

#[test]
fn a_member_without_a_vote_works_and_does_not_coordinate() {
    let mut membership = three_and_a_witness();
    membership.members[1].status = MemberStatus::Left;
    let assignments = assign(&membership, &all());
    assert_eq!(nodes_with(&assignments, NodeRole::Coordination), [2]);
    assert!(nodes_with(&assignments, NodeRole::Worker).contains(&1));
}

#[test]
fn configured_roles_override_telemetry_and_show_in_the_reason() {
    let (membership, mut reports) = (three_and_a_witness(), all());
    reports.entry(1).and_modify(|one| one.accepts = Some(bit(NodeRole::Backup)));
    let assignments = assign(&membership, &reports);
    assert_eq!(nodes_with(&assignments, NodeRole::Coordination), [2]);
    assert_eq!(nodes_with(&assignments, NodeRole::Backup), [0]);
    reports.entry(0).and_modify(|one| one.accepts = Some(bit(NodeRole::Worker)));
    reports.entry(3).and_modify(|one| one.accepts = Some(0));
    let assignments = assign(&membership, &reports);
    assert_eq!(nodes_with(&assignments, NodeRole::Backup), [1]);
    let why = &assignments.iter().find(|one| one.role == NodeRole::Backup).expect("there").why;
    assert!(why.ends_with("by configuration"), "{why}");
    assert!(assignments.iter().all(|one| one.node != 3));
}

#[test]
fn the_nearest_executor_with_a_queue_gets_messaging_and_keeps_it() {
    use QueueState::{Consuming, Standby, Unavailable};
    let holder = |states: [QueueState; 4]| {
        let mut reports = all();
        for ((report, micros), state) in reports.values_mut().zip([900, 500, 80, 10]).zip(states) {
            (report.round_trips, report.queue) = (vec![(9, micros)], state);
        }
        nodes_with(&assign(&three_and_a_witness(), &reports), NodeRole::Messaging)
    };
    assert!(holder([Unavailable; 4]).is_empty());
    assert_eq!(holder([Standby; 4]), [2]);
    assert_eq!(holder([Standby, Standby, Unavailable, Standby]), [1]);
    assert_eq!(holder([Consuming, Consuming, Standby, Standby]), [0]);
}

#[test]
fn no_reports_means_no_roles() {
    assert!(assign(&three_and_a_witness(), &BTreeMap::new()).is_empty());
}

#[test]
fn persistence_goes_to_the_node_with_most_space_when_all_disks_are_full() {
    let (membership, mut reports) = (three_and_a_witness(), all());
    reports.values_mut().for_each(|one| one.disk_free >>= 10);
    assert_eq!(nodes_with(&assign(&membership, &reports), NodeRole::Persistence), [2]);
}

#[test]
fn the_leader_coordinates_until_it_is_ineligible_for_any_reason() {
    let coordinator = |change: fn(u16, &mut TelemetryReport)| {
        let mut reports = all();
        reports.iter_mut().for_each(|(node, report)| change(*node, report));
        nodes_with(
            &super::assign(&three_and_a_witness(), &reports, Some(0)),
            NodeRole::Coordination,
        )
    };
    assert_eq!(coordinator(|_, _| {}), [0], "another node is stronger");
    assert_eq!(coordinator(|_, it| it.in_time = vec![(0, 300)]), [0], "its votes are often late");
    assert_eq!(coordinator(|_, it| it.round_trips = vec![(9, 200_000)]), [0], "all are far apart");
    let reasons: [fn(u16, &mut TelemetryReport); 6] = [
        |node, it| it.accepts = (node == 0).then_some(bit(NodeRole::Backup)),
        |node, it| it.verifications_per_s /= if node == 0 { 3 } else { 1 },
        |node, it| it.round_trips = vec![(9, if node == 0 { 100_000 } else { 1_000 })],
        |node, it| it.lag = if node == 0 { 100 } else { 0 },
        |_, it| it.in_time = vec![(0, 10)],
        |_, it| it.suspected = vec![0],
    ];
    assert_eq!(reasons.map(coordinator), [[1]; 6]);
}
