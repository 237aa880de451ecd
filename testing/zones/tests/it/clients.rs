//! Light clients: what they accept as evidence, and how they freeze, expire and are revived.

use crate::pair::{BOTH, Pair, effects, result};
use kanjo_proof::SignedHeader;
use kanjo_proof::evidence::{Misbehaviour, PacketEvidence, STEPS_MAX, Succession, VOTES_MAX};
use kanjo_types::membership::{MemberStatus, MembershipChange};
use kanjo_types::quorum::Quorum;
use kanjo_types::record::RowKey;
use kanjo_types::zone::client::{
    CLOCK_DRIFT_MAX_MS, ClientStatus, ClientTrust, SLOTS_MAX, TRUSTING_PERIOD_MS,
};
use kanjo_types::{ClientId, Hash, Header, Operation, Record, Refusal, ResultCode, Table, codec};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::chain::certify;
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, START_MS, genesis};

fn registration(name: &str, peer: &Chain, trust: ClientTrust, slots: Option<u32>) -> Operation {
    Operation::RegisterZone {
        name: name.to_owned(),
        peer: peer.id(),
        trust: Box::new(trust),
        slots,
    }
}

fn revive(host: &mut Chain, peer: &Chain, signer: &str, trust: ClientTrust) -> ResultCode {
    let (client, trust) = (host.client_id(peer), Box::new(trust));
    result(host.run(&[signer], vec![Operation::ReviveZone { client, trust }]))
}

fn trust_at_head(peer: &Chain) -> ClientTrust {
    ClientTrust { height: peer.head().header.height, ..peer.trust() }
}

fn status(host: &Chain, peer: &Chain) -> ClientStatus {
    host.client(peer).status(host.time_ms)
}

/// Returns the last header of `peer` and a rival with the same voters.
fn conflict(peer: &Chain) -> Misbehaviour {
    let first = peer.head();
    let (epoch, rival) = (first.certificate.epoch, Header { producer: 1, ..first.header.clone() });
    let succession = peer.succession(0, epoch);
    Misbehaviour { second: certify(rival, succession.newest(), u16::MAX), succession, first }
}

fn report(host: &Chain, peer: &Chain, evidence: &Misbehaviour) -> Vec<Operation> {
    let (client, evidence) = (host.client_id(peer), codec::to_bytes(evidence));
    vec![Operation::ReportMisbehaviour { client, evidence }]
}

fn freeze(host: &mut Chain, peer: &Chain, evidence: &Misbehaviour) -> ResultCode {
    result(host.run(&[RELAYER], report(host, peer, evidence)))
}

fn update(host: &mut Chain, peer: &Chain) -> ResultCode {
    result(host.submit(peer, &peer.evidence_for(host, &[])))
}

#[test]
fn only_the_governors_register_a_zone_and_only_once() {
    let Pair { mut financial, business } = Pair::registered();
    let energy = Chain::new(genesis("energy", 1, "KWH", &[]));
    let own = registration("own", &financial, financial.trust(), None);
    let mut register = |signer, operations| result(financial.run(&[signer], operations));
    let of = |name, peer: &Chain| registration(name, peer, peer.trust(), None);
    assert_eq!(register(RELAYER, vec![of("energy", &energy)]), ResultCode::NotPermitted);
    assert_eq!(register(GOVERNOR, vec![of("retail", &energy)]), ResultCode::ZoneExists);
    assert_eq!(register(GOVERNOR, vec![of("again", &business)]), ResultCode::ZoneExists);
    assert_eq!(register(GOVERNOR, vec![own]), ResultCode::ZoneExists);
    let twice = vec![of("energy", &energy), of("power", &energy)];
    assert_eq!(register(GOVERNOR, twice), ResultCode::ZoneExists);
    assert_eq!(register(GOVERNOR, vec![of("energy", &energy)]), ResultCode::Ok);
    assert_eq!(financial.client(&energy).counterparty, energy.client_id(&financial));
}

#[test]
fn the_threshold_of_governors_applies_and_operators_stand_in_for_none() {
    let peer = Chain::new(genesis("peer", 1, "X", &[]));
    let register = |governors: &[&str], signers: &[&str]| {
        let mut genesis = genesis("host", 1, "Y", &[("carol", 0)]);
        genesis.cluster.governors = governors.iter().map(|name| (*name).to_owned()).collect();
        genesis.cluster.threshold = governors.len().try_into().unwrap();
        result(
            Chain::new(genesis).run(signers, vec![registration("peer", &peer, peer.trust(), None)]),
        )
    };
    assert_eq!(register(&[GOVERNOR, "carol"], &[GOVERNOR]), ResultCode::GovernorsNeeded);
    assert_eq!(register(&[GOVERNOR, "carol"], &[GOVERNOR, "carol"]), ResultCode::Ok);
    assert_eq!(register(&["carol"], &[GOVERNOR]), ResultCode::NotPermitted);
    assert_eq!(register(&[], &["carol"]), ResultCode::NotPermitted);
    assert_eq!(register(&[], &[GOVERNOR]), ResultCode::Ok);
}

#[test]
fn an_invalid_registration_is_refused_with_its_field() {
    let (mut host, peer) =
        (Chain::new(genesis("a", 1, "A", &[])), Chain::new(genesis("b", 1, "B", &[])));
    let (trust, required) = (peer.trust(), Quorum { signers: 1, executors: 0 });
    for (name, trust, slots, field) in [
        ("", trust, None, "name"),
        ("Retail", trust, None, "name"),
        ("1st", trust, None, "name"),
        (&"a".repeat(33), trust, None, "name"),
        ("b", trust, Some(0), "slots"),
        ("b", trust, Some(SLOTS_MAX + 1), "slots"),
        ("b", ClientTrust { required, ..trust }, None, "trust.required"),
        ("b", ClientTrust { height: u64::MAX, ..trust }, None, "trust.height"),
        ("b", ClientTrust { epoch: u64::MAX, ..trust }, None, "trust.epoch"),
        ("b", ClientTrust { trusting_period_ms: 999, ..trust }, None, "trust.trusting_period_ms"),
    ] {
        let refused =
            host.run(&[GOVERNOR], vec![registration(name, &peer, trust, slots)]).unwrap_err();
        assert_eq!(
            (refused.refusal, refused.field),
            (Refusal::InvalidZone, format!("body.operations[0].{field}"))
        );
    }
}

#[test]
fn forged_evidence_is_refused_and_leaves_no_trace() {
    let Pair { mut financial, mut business } = Pair::funded(None);
    financial.next_epoch();
    financial.block(&[]);
    let good = financial.evidence_for(&business, BOTH);
    type Forgery = fn(&mut PacketEvidence);
    let forgeries: [(&str, Forgery); 15] = [
        ("signature of voter", |it| it.proof.at.header.time_ms += 1),
        ("signature of voter", |it| it.proof.at.certificate.votes[1].signature[9] ^= 1),
        ("the quorum is 3", |it| it.proof.at.certificate.votes.truncate(2)),
        ("duplicated", |it| it.proof.at.certificate.votes[1] = it.proof.at.certificate.votes[0]),
        ("certificate of epoch 0", |it| it.succession.steps.clear()),
        ("certificate of epoch 1", |it| it.succession.steps.push(it.succession.steps[0].clone())),
        ("root", |it| it.succession.steps[0].membership.rules.floor = Quorum::ONE),
        ("root", |it| match &mut it.proof.ranges[0].rows[0].record {
            Record::ZonePacket(sent) => sent.packet.sequence += 1,
            _ => panic!("a packet"),
        }),
        ("range", |it| it.proof.ranges[0].rows.clear()),
        // The proof that there are no receipts is presented for packets, and the reverse.
        ("path is for ZoneReceipts", |it| it.proof.ranges[1].table = Table::ZonePackets),
        ("path is for ZonePackets", |it| it.proof.ranges[0].table = Table::ZoneReceipts),
        ("range", |it| it.proof.ranges[0].to = RowKey::MIN),
        ("steps exceeds", |it| {
            it.succession.steps = vec![it.succession.steps[0].clone(); STEPS_MAX + 1]
        }),
        ("votes exceeds", |it| {
            it.proof.at.certificate.votes = vec![it.proof.at.certificate.votes[0]; VOTES_MAX]
        }),
        ("epoch exceeds", |it| it.succession.trusted.epoch = u64::MAX),
    ];
    let before = business.head().header.state_root;
    for (reason, forge) in forgeries {
        let mut evidence = good.clone();
        forge(&mut evidence);
        let refused = business.submit(&financial, &evidence).unwrap_err();
        assert!(
            refused.refusal == Refusal::InvalidEvidence && refused.field.contains(reason),
            "{reason}: {refused}"
        );
    }
    let (client, bytes) = (business.client_id(&financial), codec::to_bytes(&good));
    let relay = |evidence: &[u8]| Operation::RelayPackets { client, evidence: evidence.to_vec() };
    for operations in
        [vec![relay(&bytes[1..])], vec![relay(&[])], vec![relay(&bytes), relay(&bytes)]]
    {
        assert_eq!(
            business.run(&[RELAYER], operations).unwrap_err().refusal,
            Refusal::InvalidEvidence
        );
    }
    assert_eq!(business.head().header.state_root, before);
    assert_eq!(result(business.submit(&financial, &good)), ResultCode::Ok);
}

#[test]
fn evidence_that_an_attacker_certified_itself_is_not_trusted() {
    let Pair { financial, mut business } = Pair::registered();
    let attacker = Chain::new(genesis("attacker", 4, "JPY", &[]));
    let mut evidence = financial.evidence_for(&business, &[]);
    evidence.succession = attacker.succession(0, 0);
    evidence.proof.at = certify(financial.head().header, &evidence.succession.trusted, 4);
    assert_eq!(result(business.submit(&financial, &evidence)), ResultCode::UntrustedMembership);
    assert_eq!(result(business.submit(&attacker, &evidence)), ResultCode::UnknownZone);
}

#[test]
fn a_chain_with_the_same_voters_is_another_zone() {
    let Pair { financial, mut business } = Pair::registered();
    let mut twin = Chain::new(genesis("financial", 4, "USD", &[]));
    twin.register(&business, None);
    assert_eq!(twin.trust(), financial.trust());
    let evidence = PacketEvidence { succession: twin.succession(0, 0), proof: twin.prove(&[]) };
    assert_eq!(result(business.submit(&financial, &evidence)), ResultCode::WrongZone);
    assert_eq!(freeze(&mut business, &financial, &conflict(&twin)), ResultCode::WrongZone);
}

#[test]
fn rows_for_another_client_or_of_another_table_are_refused() {
    let Pair { mut financial, business } = Pair::funded(None);
    // It knows the financial zone under the same name as the zone that the packet is for.
    let mut energy = Chain::new(genesis("energy", 1, "KWH", &[]));
    energy.register(&financial, None);
    financial.register(&energy, None);
    let for_retail = financial.evidence_for(&business, BOTH);
    assert_eq!(result(energy.submit(&financial, &for_retail)), ResultCode::WrongZone);
    let own = financial.client_id(&energy);
    let (first, mut beyond) = (RowKey::slot(own, 0), own.0);
    beyond[15] = beyond[15].checked_add(1).unwrap();
    for range in [
        (Table::ZonePermits, first, first),
        (Table::ZonePackets, first, RowKey::slot(ClientId(beyond), 0)),
    ] {
        let evidence = PacketEvidence { proof: financial.prove(&[range]), ..for_retail.clone() };
        assert_eq!(result(energy.submit(&financial, &evidence)), ResultCode::WrongZone);
    }
}

#[test]
fn epochs_advance_in_order_and_retired_ones_can_neither_sign_nor_freeze() {
    let Pair { mut financial, mut business } = Pair::registered();
    let (old, old_conflict) = (financial.evidence_for(&business, &[]), conflict(&financial));
    (0..3).for_each(|_| financial.next_epoch());
    financial.block(&[]);
    let whole = financial.evidence_for(&business, &[]);
    let skipping = PacketEvidence { succession: financial.succession(1, 3), ..whole.clone() };
    assert_eq!(result(business.submit(&financial, &skipping)), ResultCode::UntrustedMembership);
    assert_eq!(result(business.submit(&financial, &whole)), ResultCode::Ok);
    assert_eq!(business.client(&financial).trust.membership, financial.trust().membership);
    // A second relayer brings the same steps.
    assert_eq!(
        business.submit(&financial, &whole).map(|it| (it.result, effects(&it))),
        Ok((ResultCode::Ok, 0))
    );
    let mut retired = old.clone();
    retired.proof.at =
        certify(Header { height: 99, ..old.proof.at.header.clone() }, &old.succession.trusted, 4);
    assert_eq!(result(business.submit(&financial, &retired)), ResultCode::RetiredEpoch);
    assert_eq!(freeze(&mut business, &financial, &old_conflict), ResultCode::RetiredEpoch);
    // Retired keys invent a longer succession, which does not pass through the client's epoch.
    let mut fork = financial.fork(1);
    fork.block(&[]);
    (0..4).for_each(|_| fork.next_epoch());
    fork.block(&[]);
    let invented = PacketEvidence { succession: fork.succession(0, 4), proof: fork.prove(&[]) };
    assert_eq!(result(business.submit(&financial, &invented)), ResultCode::UntrustedMembership);
    assert_eq!(
        freeze(&mut business, &financial, &conflict(&fork)),
        ResultCode::UntrustedMembership
    );
}

#[test]
fn the_true_succession_freezes_a_client_that_retired_voters_have_misled() {
    // The retired voters sign a rival of the block that ended their epoch, or blocks above it.
    for blocks in [1, 3] {
        let Pair { mut financial, mut business } = Pair::registered();
        let mut retired = financial.fork(1);
        (0..blocks).for_each(|_| drop(retired.block(&[])));
        assert_eq!(update(&mut business, &retired), ResultCode::Ok);
        financial.next_epoch();
        financial.block(&[]);
        assert_eq!(update(&mut business, &financial), ResultCode::Ok);
        assert_eq!(business.client(&financial).frozen_height, Some(2));
        assert_eq!(revive(&mut business, &financial, GOVERNOR, financial.trust()), ResultCode::Ok);
        assert_eq!(update(&mut business, &retired), ResultCode::RetiredEpoch);
        assert_eq!(update(&mut business, &financial), ResultCode::Ok);
        assert_eq!(status(&business, &financial), ClientStatus::Active);
    }
}

#[test]
fn no_honest_evidence_in_any_order_freezes_a_client() {
    let Pair { mut financial, business } = Pair::registered();
    let mut history = Vec::new();
    for ends_epoch in [false, true, true, false, false, true, false] {
        if ends_epoch {
            financial.next_epoch()
        } else {
            drop(financial.block(&[]))
        }
        history.push(financial.evidence_for(&business, BOTH));
    }
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..20 {
        let mut business = business.fork(1);
        random.shuffle(&mut history);
        for evidence in &history {
            let code = result(business.submit(&financial, evidence));
            assert!(matches!(code, ResultCode::Ok | ResultCode::RetiredEpoch), "{code:?}");
        }
        assert_eq!(business.client(&financial).header, financial.head().header.hash());
    }
}

#[test]
fn a_step_that_an_attacker_puts_before_the_trusted_membership_gains_nothing() {
    let Pair { mut financial, mut business } = Pair::registered();
    financial.next_epoch();
    financial.block(&[]);
    assert_eq!(update(&mut business, &financial), ResultCode::Ok);
    // The attacker's epoch 0 has the same members, but only the first of them votes.
    let mut evidence =
        PacketEvidence { succession: financial.succession(0, 1), proof: financial.prove(&[]) };
    let Succession { trusted, steps } = &mut evidence.succession;
    trusted.members[1..].iter_mut().for_each(|member| member.status = MemberStatus::Removed);
    trusted.rules.floor = Quorum::ONE;
    steps[0].at = certify(steps[0].at.header.clone(), trusted, 1);
    let forged = Header { height: 99, ..financial.head().header };
    let by_attacker = certify(forged.clone(), trusted, 1);
    let unchanged = business.submit(&financial, &evidence).unwrap();
    assert_eq!((unchanged.result, effects(&unchanged)), (ResultCode::Ok, 0));
    for at in [by_attacker, certify(forged, financial.ledger.membership(), 1)] {
        evidence.proof.at = at;
        assert_eq!(
            business.submit(&financial, &evidence).unwrap_err().refusal,
            Refusal::InvalidEvidence
        );
    }
}

#[test]
fn a_peer_cannot_lower_the_signers_that_its_client_requires() {
    let mut genesis = genesis("financial", 3, "JPY", &[]);
    genesis.cluster.floor = Some(Quorum { signers: 3, executors: 3 });
    let mut business = Chain::new(self::genesis("retail", 1, "GOODS", &[]));
    let mut financial = Chain::new(genesis);
    business.register(&financial, None);
    let floor = Quorum { signers: 2, executors: 2 };
    let change =
        MembershipChange::SetFloor { floor: Some(floor), reason: "a member is down".to_owned() };
    financial.run_ok(GOVERNOR, Operation::ChangeMembership { change });
    financial.block(&[]);
    assert_eq!(update(&mut business, &financial), ResultCode::WeakCertificate);
    assert_eq!(
        freeze(&mut business, &financial, &conflict(&financial)),
        ResultCode::WeakCertificate
    );
    // A later certificate of all voters does not make up for a weak step.
    financial.next_epoch();
    financial.block(&[]);
    let mut evidence = financial.evidence_for(&business, &[]);
    evidence.proof.at = certify(financial.head().header, financial.ledger.membership(), 3);
    assert_eq!(result(business.submit(&financial, &evidence)), ResultCode::WeakCertificate);
    let trust = ClientTrust { required: floor, ..financial.trust() };
    assert_eq!(revive(&mut business, &financial, GOVERNOR, trust), ResultCode::Ok);
    assert_eq!(update(&mut business, &financial), ResultCode::Ok);
}

#[test]
fn headers_from_the_future_and_from_beyond_the_trusting_period_are_refused() {
    let mut pair = Pair::registered();
    let Pair { financial, business } = &mut pair;
    let first = financial.evidence_for(business, &[]);
    financial.time_ms += CLOCK_DRIFT_MAX_MS + 1;
    financial.block(&[]);
    assert_eq!(update(business, financial), ResultCode::FutureHeader);
    business.time_ms += 1;
    assert_eq!(update(business, financial), ResultCode::Ok);
    business.time_ms = START_MS + TRUSTING_PERIOD_MS;
    assert_eq!(result(business.submit(financial, &first)), ResultCode::Ok);
    business.time_ms += 1;
    assert_eq!(result(business.submit(financial, &first)), ResultCode::StaleHeader);
}

#[test]
fn a_client_expires_despite_replays_until_the_governors_revive_it() {
    let mut pair = Pair::funded(None);
    pair.set_time(START_MS + TRUSTING_PERIOD_MS);
    assert_eq!(update(&mut pair.business, &pair.financial), ResultCode::Ok);
    pair.set_time(START_MS + TRUSTING_PERIOD_MS + 1);
    pair.financial.block(&[]);
    assert_eq!(pair.order(1).result, ResultCode::ZoneExpired);
    let Pair { financial, business } = &mut pair;
    assert_eq!(update(business, financial), ResultCode::ZoneExpired);
    assert_eq!(freeze(business, financial, &conflict(financial)), ResultCode::ZoneExpired);
    assert_eq!(revive(business, financial, RELAYER, financial.trust()), ResultCode::NotPermitted);
    assert_eq!(revive(business, financial, GOVERNOR, financial.trust()), ResultCode::Ok);
    assert_eq!(update(business, financial), ResultCode::Ok);
    assert_eq!(pair.order(1).result, ResultCode::Ok);
}

#[test]
fn two_headers_of_one_height_freeze_a_client_once() {
    let mut pair = Pair::funded(None);
    let Pair { financial, business } = &mut pair;
    financial.next_epoch();
    financial.block(&[]);
    let evidence = conflict(financial);
    let Misbehaviour { first, second, .. } = evidence.clone();
    let higher = Header { height: first.header.height + 1, ..first.header.clone() };
    let unsigned =
        SignedHeader { header: Header { state_root: Hash::ZERO, ..second.header }, ..second };
    for second in [first, certify(higher, financial.ledger.membership(), 4), unsigned] {
        let operations = report(business, financial, &Misbehaviour { second, ..evidence.clone() });
        assert_eq!(
            business.run(&[RELAYER], operations).unwrap_err().refusal,
            Refusal::InvalidEvidence
        );
    }
    assert_eq!(freeze(business, financial, &evidence), ResultCode::Ok);
    assert_eq!(status(business, financial), ClientStatus::Frozen);
    assert_eq!(update(business, financial), ResultCode::ZoneFrozen);
    let unchanged = business.client(financial).trust;
    assert_eq!(revive(business, financial, GOVERNOR, unchanged), ResultCode::StaleHeader);
    assert_eq!(pair.order(1).result, ResultCode::ZoneFrozen);
    let Pair { financial, business } = &mut pair;
    assert_eq!(revive(business, financial, GOVERNOR, trust_at_head(financial)), ResultCode::Ok);
    assert_eq!(freeze(business, financial, &evidence), ResultCode::StaleHeader);
    assert_eq!(update(business, financial), ResultCode::StaleHeader);
    financial.block(&[]);
    assert_eq!(update(business, financial), ResultCode::Ok);
}

#[test]
fn a_rival_of_the_newest_header_freezes_the_client_instead_of_delivering_packets() {
    let mut pair = Pair::funded(None);
    let mut honest = pair.business.fork(pair.business.head().header.height);
    honest.block(&[]);
    pair.order(1);
    pair.financial.relay_from(&honest);
    pair.financial.relay_from(&pair.business);
    assert_eq!((status(&pair.financial, &honest), pair.paid()), (ClientStatus::Frozen, 0));
}
