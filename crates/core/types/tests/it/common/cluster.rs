//! Proptest strategies for memberships, membership changes and notices.

use super::{bytes, certificate, hash, text, vote};
use kanjo_types::genesis::{Cluster, VoterEndpoint};
use kanjo_types::membership::{
    Attestor, Measurement, Member, MemberKind, MemberStatus, Membership, MembershipChange,
    NodeCertificate, Notice, NoticeSignature, Register, UpgradeLock,
};
use kanjo_types::quorum::{FinalityMode, Quorum, QuorumRules};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::transaction::Operation;
use proptest::collection::vec;
use proptest::prelude::*;

pub fn kind() -> impl Strategy<Value = MemberKind> {
    proptest::sample::select(vec![MemberKind::Executor, MemberKind::Witness])
}

pub fn link() -> impl Strategy<Value = VoterEndpoint> {
    let parts = (bytes::<32>(), text(12), text(12), attestor());
    parts.prop_map(|(key, address, api, attestor)| VoterEndpoint { key, address, api, attestor })
}

fn attestor() -> impl Strategy<Value = Option<Attestor>> {
    let register = (any::<u8>(), hash()).prop_map(|(number, value)| Register { number, value });
    prop_oneof![
        Just(None),
        bytes::<32>().prop_map(|key| Some(Attestor::Software { key })),
        (bytes::<64>(), vec(register, 0..3))
            .prop_map(|(key, registers)| Some(Attestor::Tpm2 { key, registers })),
    ]
}

pub fn cluster() -> impl Strategy<Value = Cluster> {
    let lists = (vec(text(8), 0..3), vec(measurement(), 0..3));
    (lists, any::<u8>(), rules()).prop_map(|((governors, measurements), threshold, rules)| {
        Cluster {
            governors,
            threshold,
            measurements,
            finality: rules.finality,
            floor: rules.base,
            copies: rules.base.map(|it| it.signers),
        }
    })
}

fn quorum() -> impl Strategy<Value = Quorum> {
    any::<(u16, u16)>().prop_map(|(signers, executors)| Quorum { signers, executors })
}

fn rules() -> impl Strategy<Value = QuorumRules> {
    let finality = proptest::sample::select(vec![FinalityMode::Majority, FinalityMode::Byzantine]);
    (finality, quorum(), proptest::option::of(quorum()))
        .prop_map(|(finality, floor, base)| QuorumRules { finality, floor, base })
}

fn measurement() -> impl Strategy<Value = Measurement> {
    (hash(), text(8)).prop_map(|(binary_hash, note)| Measurement { binary_hash, note })
}

fn node() -> impl Strategy<Value = NodeCertificate> {
    let keys = (bytes::<32>(), bytes::<32>());
    (text(8), kind(), keys, text(12), text(12), attestor()).prop_map(
        |(name, kind, (vote_key, transport_key), address, api, attestor)| NodeCertificate {
            name,
            kind,
            vote_key,
            transport_key,
            address,
            api,
            attestor,
        },
    )
}

fn status() -> impl Strategy<Value = MemberStatus> {
    proptest::sample::select(vec![
        MemberStatus::Voting,
        MemberStatus::Standby,
        MemberStatus::Left,
        MemberStatus::Ejected,
        MemberStatus::Quarantined,
        MemberStatus::Removed,
    ])
}

fn lock() -> impl Strategy<Value = UpgradeLock> {
    (hash(), text(8)).prop_map(|(binary_hash, holder)| UpgradeLock { binary_hash, holder })
}

pub fn membership() -> impl Strategy<Value = Membership> {
    let member = (node(), status(), any::<(u64, u8)>(), text(8)).prop_map(
        |(certificate, status, (since_epoch, protocol), reason)| Member {
            certificate,
            status,
            since_epoch,
            reason,
            protocol,
        },
    );
    let (links, lists) = ((hash(), hash()), (vec(member, 0..4), vec(measurement(), 0..3)));
    (any::<(u64, u64, u8)>(), links, lists, rules(), proptest::option::of(lock())).prop_map(
        |((epoch, height, protocol), (previous, transaction), lists, rules, upgrade)| Membership {
            epoch,
            links: Links { version: 1, previous, transaction },
            height,
            members: lists.0,
            measurements: lists.1,
            rules,
            protocol,
            upgrade,
        },
    )
}

fn change() -> impl Strategy<Value = MembershipChange> {
    prop_oneof![
        node().prop_map(|node| MembershipChange::Admit { certificate: Box::new(node) }),
        (any::<u16>(), text(8))
            .prop_map(|(member, reason)| MembershipChange::Remove { member, reason }),
        (any::<u16>(), text(8))
            .prop_map(|(member, reason)| MembershipChange::Readmit { member, reason }),
        measurement().prop_map(|measurement| MembershipChange::Allow { measurement }),
        hash().prop_map(|binary_hash| MembershipChange::Disallow { binary_hash }),
        (proptest::option::of(quorum()), text(8))
            .prop_map(|(floor, reason)| MembershipChange::SetFloor { floor, reason }),
        lock().prop_map(|lock| MembershipChange::BeginUpgrade { lock }),
        lock().prop_map(|lock| MembershipChange::EndUpgrade { lock }),
        any::<u8>().prop_map(|version| MembershipChange::ActivateProtocol { version }),
    ]
}

fn notice() -> impl Strategy<Value = Notice> {
    prop_oneof![
        any::<u16>().prop_map(|member| Notice::Leave { member }),
        any::<u16>().prop_map(|member| Notice::Rejoin { member }),
        any::<(u16, u8)>().prop_map(|(member, protocol)| Notice::Support { member, protocol }),
        vec(any::<u16>(), 0..4).prop_map(|members| Notice::Eject { members }),
        (any::<u64>(), hash(), vote(), hash(), certificate()).prop_map(
            |(height, voted, vote, certified, certificate)| Notice::Quarantine {
                height,
                voted,
                vote,
                certified,
                certificate,
            }
        ),
    ]
}

pub fn operation() -> impl Strategy<Value = Operation> {
    let statement = (any::<u16>(), bytes::<64>())
        .prop_map(|(member, signature)| NoticeSignature { member, signature });
    prop_oneof![
        change().prop_map(|change| Operation::ChangeMembership { change }),
        (notice(), vec(statement, 0..3)).prop_map(|(notice, signatures)| Operation::ApplyNotice {
            notice: Box::new(notice),
            signatures,
        }),
    ]
}
