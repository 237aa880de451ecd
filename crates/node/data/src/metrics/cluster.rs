//! Prometheus metrics of a cluster member, derived from its status at the time of a scrape.
//!
//! The only label whose values are not fixed is `peer`. It has one value for each other member that
//! has not been removed, so only governors can add series.

use super::{register_counter, register_gauge, seconds};
use kanjo_api::cluster::{ClusterStatus, NodeView, RaftRole};
use kanjo_types::membership::MemberStatus;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts of the cluster events that this member has logged.
#[derive(Default)]
pub struct EventCounters {
    pub elections: AtomicU64,
    pub leader_changes: AtomicU64,
    pub leader_change_reasons: Family<[(&'static str, &'static str); 1], Counter>,
    pub peer_disconnects: AtomicU64,
    pub catch_ups: AtomicU64,
}

/// A member's state at the time of a scrape.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct MemberGauges {
    pub status: ClusterStatus,
    /// How far each peer's system clock is ahead of this member's, by member number.
    pub clock_skews_ms: BTreeMap<u16, i64>,
}

/// Registers the metrics that only cluster members export.
pub(super) fn register(registry: &mut Registry, member: &MemberGauges, events: &EventCounters) {
    for (name, help, count) in [
        ("elections", "Increases of the Raft term observed", &events.elections),
        ("leader_changes", "Leaders observed, one per term", &events.leader_changes),
        ("peer_disconnects", "Connections to other members lost", &events.peer_disconnects),
        ("catch_ups", "Times that this member has fallen far behind", &events.catch_ups),
    ] {
        register_counter(registry, name, help, count.load(Ordering::Relaxed));
    }
    let (help, reasons) = ("Leaders observed, by the reason", &events.leader_change_reasons);
    registry.register("leader_change_reasons", help, reasons.clone());
    let status = &member.status;
    let (heights, sentinel) = (&status.heights, &status.sentinel);
    let target = heights.committed.max(heights.peer_final).unwrap_or(0);
    let lag = target.saturating_sub(heights.certified);
    let is_connected = |node: &&NodeView| node.connected.unwrap_or(node.number == status.member);
    let voters = status.nodes.iter().filter(|node| node.status == MemberStatus::Voting);
    let connected = voters.filter(is_connected).count() as u64;
    let is_leader = status.role == RaftRole::Leader;
    for (name, help, value) in [
        ("is_leader", "1 while this member is the Raft leader", is_leader.into()),
        ("has_leader", "1 while this member knows a live leader", status.leader.is_some().into()),
        ("raft_term", "Current Raft term", status.term),
        ("raft_committed_height", "Highest committed height", heights.committed.unwrap_or(0)),
        ("epoch", "Epoch of the membership", status.epoch),
        ("voters_connected", "Connected voters, including this member if it votes", connected),
        ("lag_blocks", "Blocks committed or final elsewhere and not final here", lag),
        ("sentinel_up", "1 while the sentinel signs", (sentinel.state == "available").into()),
        ("binary_allowed", "1 if this binary may vote", (sentinel.allowed == Some(true)).into()),
        ("suspicions", "Observations of misbehaving members", status.suspicions.len() as u64),
    ] {
        register_gauge(registry, name, help, value);
    }
    register_peers(registry, member);
    status.history.iter().for_each(|history| register_history(registry, history));
}

fn register_history(registry: &mut Registry, history: &kanjo_api::cluster::HistoryStatus) {
    let lost = history.lost.iter().map(|range| range.last - range.first + 1).sum();
    for (name, help, value) in [
        ("history_copies", "Copies that the oldest blocks should have", history.copies.into()),
        ("history_copies_min", "Copies of the block that has fewest", history.copies_min.into()),
        ("history_lost_blocks", "Blocks of which no member has a copy", lost),
        ("history_damaged_blocks", "Blocks that await repair here", history.damaged),
        ("history_unfetched_blocks", "Old blocks that are yet to be copied", history.to_fetch),
        ("history_unindexed_blocks", "Blocks that a new index lacks", history.to_index),
        ("history_repairs", "Damaged files rewritten since the start", history.repairs),
        ("history_scrubs", "Complete scrubs since the start", history.scrubs),
    ] {
        register_gauge(registry, name, help, value);
    }
}

/// Registers the gauges by peer. A value that is unknown has no series.
#[allow(clippy::float_arithmetic, clippy::cast_precision_loss)] // For display only.
fn register_peers(registry: &mut Registry, member: &MemberGauges) {
    let peers = || member.status.nodes.iter().filter(|node| node.connected.is_some());
    let mut gauge = |name: &str, help: &str, value: &dyn Fn(&NodeView) -> Option<f64>| {
        let family = Family::<[(&str, String); 1], Gauge<f64, AtomicU64>>::default();
        for (peer, value) in peers().filter_map(|peer| Some((peer, value(peer)?))) {
            family.get_or_create(&[("peer", peer.name.clone())]).set(value);
        }
        registry.register(name, help, family);
    };
    gauge("peer_up", "1 while the peer is connected", &|it| it.connected.map(f64::from));
    gauge("peer_lag_blocks", "Blocks by which the peer trails", &|it| Some(it.lag? as f64));
    gauge("peer_round_trip_seconds", "Smoothed round-trip time to the peer", &|it| {
        let micros = it.round_trip_us.filter(|_| it.connected == Some(true))?;
        Some(seconds(micros.saturating_mul(1_000)))
    });
    gauge("peer_clock_skew_seconds", "Lead of the peer's system clock over this one", &|it| {
        Some(*member.clock_skews_ms.get(&it.number)? as f64 / 1e3)
    });
    gauge("peer_attested", "1 if the peer's last attestation report was accepted", &|it| {
        Some(f64::from(it.attestation.as_ref()?.state == "appraised"))
    });
    gauge("peer_attestation_age_seconds", "Age of the peer's last attestation result", &|it| {
        Some(it.attestation.as_ref()?.age_ms as f64 / 1e3)
    });
}
