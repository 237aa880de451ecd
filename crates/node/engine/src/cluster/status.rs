//! Cluster status: this node's current view of the membership, Raft, connections, telemetry and
//! roles.

use crate::cluster::control::attestation::AttestationOutcome;
use crate::cluster::state::age_ms;
use crate::cluster::{ClusterState, SentinelState};
use kanjo_api::cluster::{
    AttestationView, ClusterStatus, HeightRange, Heights, HistoryStatus, HolderView, NodeRole,
    NodeView, RaftRole, RoleView, SentinelView, ShardsView, SuspicionView,
};
use kanjo_consensus::raft::{RaftStatus, Role};
use kanjo_node_data::query::reader::Reader;
use kanjo_replica::history::placement::PARTITIONS;
use kanjo_replica::history::{Census, Holder};
use kanjo_transport::mesh::PeerStatus;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::{Member, MemberStatus, Membership};
use std::sync::atomic::Ordering;

/// Returns the cluster status as this node sees it. A single-node ledger is reported as a cluster
/// of one. The caller fills in `not_ready`.
pub fn status(reader: &Reader, cluster: Option<&ClusterState>) -> ClusterStatus {
    match cluster {
        Some(cluster) => member_status(reader, cluster),
        None => single_node_status(reader),
    }
}

fn view(number: u16, member: &Member) -> NodeView {
    let certificate = &member.certificate;
    NodeView {
        number,
        name: certificate.name.clone(),
        kind: certificate.kind,
        status: member.status,
        since_epoch: member.since_epoch,
        reason: member.reason.clone(),
        protocol: member.protocol,
        api: certificate.api.clone(),
        address: certificate.address.clone(),
        recovering: None,
        connected: None,
        disconnect_reason: None,
        round_trip_us: None,
        height: None,
        lag: None,
        verifications_per_s: None,
        disk_free: None,
        on_time_permille: None,
        attestation: None,
        binary_hash: None,
        allowed: None,
    }
}

fn evidence(cluster: &ClusterState, number: u16) -> Option<AttestationView> {
    let record = cluster.attestations.get(number)?;
    let (state, why, appraised) = match record.outcome {
        AttestationOutcome::Appraised(appraised) => ("appraised", None, Some(appraised)),
        AttestationOutcome::Refused(why) => ("refused", Some(why), None),
        AttestationOutcome::Unanswered(why) => ("no_response", Some(why), None),
    };
    Some(AttestationView {
        state: state.to_owned(),
        age_ms: age_ms(record.at),
        reason: why,
        attestor: appraised.as_ref().map(|one| one.attestor.name().to_owned()),
        pinned: appraised.as_ref().map(|one| one.is_pinned),
        counter: appraised.as_ref().map(|one| one.count),
        highest_vote: appraised.and_then(|one| one.highest_vote),
    })
}

fn single_node_status(reader: &Reader) -> ClusterStatus {
    let membership = reader.ledger.read().membership().clone();
    let height = reader.tip().height;
    let name = name_of(&membership, 0);
    let views = membership
        .numbered()
        .map(|(number, member)| NodeView { height: Some(height), ..view(number, member) });
    let roles = NodeRole::ALL.map(|role| RoleView {
        role,
        node: 0,
        name: name.clone(),
        reason: "the only node".to_owned(),
    });
    ClusterStatus {
        ledger: reader.genesis.name.clone(),
        chain: reader.chain(),
        member: 0,
        name,
        role: RaftRole::Standalone,
        stopped: None,
        recovery: None,
        not_ready: None,
        clock: reader.clock_status(),
        term: 0,
        leader: Some(0),
        epoch: membership.epoch,
        epoch_height: membership.height,
        quorum: usize::from(membership.quorum().signers),
        quorum_executors: usize::from(membership.quorum().executors),
        quorum_rules: membership.rules,
        heights: Heights {
            certified: height,
            committed: Some(height),
            log: Some(height),
            peer_final: None,
        },
        raft_voters: vec![vec![0]],
        learners: Vec::new(),
        nodes: views.collect(),
        sentinel: SentinelView {
            state: "none".to_owned(),
            reason: None,
            attestor: None,
            binary_hash: None,
            allowed: None,
        },
        measurements: membership.measurements.clone(),
        protocol: membership.protocol,
        upgrade: membership.upgrade.clone(),
        suspicions: Vec::new(),
        roles: roles.into(),
        history: None,
        shards: None,
    }
}

fn history(reader: &Reader, cluster: &ClusterState, census: &Census) -> HistoryStatus {
    let store = &reader.store;
    let indexed = store.reindexed_to.load(Ordering::Relaxed).max(census.complete_from());
    let is_indexing = !cluster.is_witness && store.index_lacks_available_blocks();
    let count = |count| narrow(count, "a cluster has at most 1,024 members");
    HistoryStatus {
        copies: count(census.copies),
        copies_min: count(census.copies_min),
        first_height: census.expired_below,
        lost: census
            .lost
            .ranges()
            .map(|it| HeightRange { first: it.start, last: it.end - 1 })
            .collect(),
        unreachable: census.unreachable.len(),
        damaged: census.damaged.len(),
        to_fetch: census.to_fetch,
        to_index: if is_indexing { store.tip().height.saturating_sub(indexed) + 1 } else { 0 },
        is_copying_payee_names: !cluster.is_witness
            && !reader.payee_names.is_synchronized.load(Ordering::Relaxed),
        repairs: census.repairs,
        scrubs: census.scrubs,
    }
}

fn shards(census: &Census, membership: &Membership) -> Option<ShardsView> {
    let list = |set: u64| (0u16..).take(PARTITIONS).filter(|it| set >> it & 1 == 1).collect();
    let holder = |(node, holder): (&u16, &Holder)| HolderView {
        node: *node,
        name: name_of(membership, *node),
        held: list(holder.held),
        assigned: list(holder.assigned),
        bytes: holder.bytes,
    };
    let holders: Vec<_> = census.holders.iter().map(holder).collect();
    let (below, settled) = (census.sharded_below, census.is_settled);
    (!holders.is_empty()).then_some(ShardsView { below, settled, holders })
}

fn member_status(reader: &Reader, cluster: &ClusterState) -> ClusterStatus {
    let census = reader.store.log.history().map(|it| it.census()).filter(|it| it.copies > 0);
    let membership = cluster.membership();
    let raft = cluster.raft().map(kanjo_consensus::raft::RaftNode::status);
    let certified = reader.tip().height;
    let doubts = cluster.suspicions().into_iter().map(|(member, age_ms, reason)| SuspicionView {
        member,
        name: name_of(&membership, member),
        age_ms,
        reason,
    });
    let roles = cluster.telemetry.roles(cluster).into_iter().map(|one| RoleView {
        role: one.role,
        node: one.node,
        name: name_of(&membership, one.node),
        reason: one.why,
    });
    let voters = raft.iter().flat_map(|raft| &raft.voters);
    let is_blocked = cluster.signing_blocked();
    let stopped = raft.as_ref().and_then(|raft| raft.stopped.clone());
    let stopped =
        stopped.or_else(|| is_blocked.then(|| "Raft is waiting for the sentinel".to_owned()));
    ClusterStatus {
        ledger: reader.genesis.name.clone(),
        chain: reader.chain(),
        member: cluster.me,
        name: name_of(&membership, cluster.me),
        role: raft
            .as_ref()
            .filter(|_| !is_blocked)
            .map_or(RaftRole::Stopped, |raft| role(raft.role)),
        stopped,
        recovery: cluster.snapshot.view().or_else(|| cluster.recovery.view(&membership)),
        not_ready: None,
        clock: reader.clock_status(),
        term: raft.as_ref().map_or(0, |raft| raft.term),
        leader: cluster.live_leader(),
        epoch: membership.epoch,
        epoch_height: membership.height,
        quorum: usize::from(membership.quorum().signers),
        quorum_executors: usize::from(membership.quorum().executors),
        quorum_rules: membership.rules,
        heights: Heights {
            certified,
            committed: raft.as_ref().and_then(|raft| raft.committed),
            log: raft.as_ref().and_then(|raft| raft.last_log),
            peer_final: cluster.announcements.highest().map(|(height, _)| height),
        },
        raft_voters: voters.map(|set| set.iter().copied().collect()).collect(),
        learners: raft.iter().flat_map(|raft| raft.learners.iter().copied()).collect(),
        nodes: nodes(cluster, &membership, raft.as_ref(), certified),
        sentinel: sentinel(cluster, &membership),
        measurements: membership.measurements.clone(),
        protocol: membership.protocol,
        upgrade: membership.upgrade.clone(),
        suspicions: doubts.collect(),
        roles: roles.collect(),
        history: census.as_ref().map(|census| history(reader, cluster, census)),
        shards: census.and_then(|census| shards(&census, &membership)),
    }
}

fn role(role: Role) -> RaftRole {
    match role {
        Role::Learner => RaftRole::Learner,
        Role::Follower => RaftRole::Follower,
        Role::Candidate => RaftRole::Candidate,
        Role::Leader => RaftRole::Leader,
        Role::Stopped => RaftRole::Stopped,
    }
}

/// Returns a member's name, or its number if the membership does not have it.
pub fn name_of(membership: &Membership, number: u16) -> String {
    let member = membership.member(number);
    member.map_or_else(|| number.to_string(), |member| member.certificate.name.clone())
}

impl crate::pipeline::sequencer::ClusterView for ClusterState {
    fn in_flight_limit(&self) -> usize {
        self.control.in_flight_limit()
    }

    fn live_members(&self) -> kanjo_replica::pipeline::quorum_guard::LiveMembers {
        let is_live = |it: &NodeView| it.connected != Some(false) && it.recovering != Some(true);
        let live = nodes(self, &self.membership(), None, 0).into_iter().filter(is_live);
        let live = live.filter(|node| !self.watchdog.lock().peer_cannot_vote(node.number));
        live.map(|node| (node.number, node.binary_hash)).collect()
    }
}

fn nodes(
    cluster: &ClusterState,
    membership: &Membership,
    raft: Option<&RaftStatus>,
    certified: u64,
) -> Vec<NodeView> {
    let connections: Vec<PeerStatus> =
        cluster.transport().map(|connections| connections.peers()).unwrap_or_default();
    let reports = cluster.telemetry.fresh();
    let own = reports.get(&cluster.me);
    let log = raft.and_then(|raft| raft.last_log);
    let views = membership.numbered().map(|(number, member)| {
        let mut view = view(number, member);
        let is_me = number == cluster.me;
        let link = connections.iter().find(|link| link.peer.number == number);
        if !is_me && member.status != MemberStatus::Removed {
            view.connected = Some(link.is_some_and(|link| link.connected.iter().all(|up| *up)));
            view.disconnect_reason = link.and_then(|link| link.why.clone());
            view.round_trip_us = link.and_then(|link| link.round_trip_us);
        }
        if let Some(report) = reports.get(&number) {
            view.height = Some(report.height);
            view.lag = Some(certified.saturating_sub(report.height));
            view.verifications_per_s = Some(report.verifications_per_s);
            view.disk_free = Some(report.disk_free);
            view.binary_hash = Some(report.binary_hash);
        } else if view.connected == Some(true)
            && let Some(AttestationOutcome::Appraised(attested)) =
                cluster.attestations.get(number).map(|it| it.outcome)
        {
            // During an upgrade, another release's telemetry may be unreadable.
            view.binary_hash = Some(attested.measurement);
        }
        // Announcements are more frequent than telemetry, and so more recent.
        if let Some(announced) = cluster.announcements.height_of(number) {
            view.height = view.height.max(Some(announced));
            view.lag = view.height.map(|height| certified.saturating_sub(height));
        }
        if is_me {
            (view.height, view.lag) = (Some(certified), Some(0));
            view.binary_hash = Some(cluster.binary_hash());
        } else if let Some(progress) = raft.and_then(|raft| raft.progress.get(&number)) {
            // The leader's replication progress is more recent than either.
            let at = progress.map_or(0, |height| height + 1);
            view.lag = log.map(|log| (log + 1).saturating_sub(at));
        }
        let share = own.and_then(|own| own.in_time.iter().find(|(of, _)| *of == number));
        view.on_time_permille = share.map(|(_, share)| *share);
        view.recovering = match is_me {
            true => Some(cluster.recovery.view(membership).is_some()),
            false => cluster.recovery.is_peer_recovering(number),
        };
        view.attestation = evidence(cluster, number);
        view.allowed = view.binary_hash.map(|program| membership.allows(&program));
        view
    });
    views.collect()
}

fn sentinel(cluster: &ClusterState, membership: &Membership) -> SentinelView {
    let own = cluster.local();
    let (state, reason) = match cluster.sentinel() {
        SentinelState::Unknown => ("unknown", None),
        SentinelState::Available => ("available", None),
        SentinelState::Unreachable(reason) => ("unreachable", Some(reason)),
        SentinelState::Refusing(reason) => ("refusing", Some(reason)),
    };
    SentinelView {
        state: state.to_owned(),
        reason,
        attestor: own.attestor.map(str::to_owned),
        allowed: Some(membership.allows(&own.binary_hash)),
        binary_hash: Some(own.binary_hash),
    }
}
