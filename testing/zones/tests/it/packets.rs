//! Packets: executed at most once, and acknowledged or timed out but never both.

use crate::economy::{FUNDS, PLAIN, zone};
use crate::pair::{BOTH, Pair, effects, packets, receipts, result};
use kanjo_ledger::block::validate::{check_block, reexecute};
use kanjo_ledger::block::{build_trees, genesis_block};
use kanjo_ledger::{BlockContext, TRANSACTION_WORK_MAX};
use kanjo_proof::evidence::PacketEvidence;
use kanjo_types::quota::Resource;
use kanjo_types::record::RowKey;
use kanjo_types::zone::binding::mirror_user;
use kanjo_types::zone::client::{ClientTrust, SLOTS_MAX, TRUSTING_PERIOD_MS};
use kanjo_types::zone::order::ZoneOperation;
use kanjo_types::zone::packet::{
    Acknowledgement, ERROR_ACKNOWLEDGEMENT, PAYLOAD_BYTES_MAX, PacketReceipt, PacketRecord,
    PacketStatus,
};
use kanjo_types::{ClientId, Operation, Record, ResultCode, Table, codec};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, START_MS};

/// The first ledger time at which an order sent at the start has timed out.
const TIMEOUT_MS: u64 = START_MS + 60_000;

fn errors(sent: Vec<&PacketRecord>) -> Vec<Option<ResultCode>> {
    sent.iter().map(|sent| sent.status.error()).collect()
}

#[test]
fn repeated_and_outdated_evidence_changes_nothing() {
    let mut pair = Pair::funded(Some(1));
    let (mut sent, mut answers) = (Vec::new(), Vec::new());
    for round in 1..=3 {
        pair.order(1);
        sent.push(pair.business.evidence_for(&pair.financial, BOTH));
        // Receipts of the slot's earlier packets do not finish this one.
        for old in &answers {
            assert_eq!(effects(&pair.business.submit(&pair.financial, old).unwrap()), 0);
        }
        for evidence in sent.iter().rev().chain(&sent) {
            assert_eq!(result(pair.financial.submit(&pair.business, evidence)), ResultCode::Ok);
        }
        assert_eq!((pair.paid(), pair.in_flight()), (round, 1));
        answers.push(pair.financial.evidence_for(&pair.business, BOTH));
        assert_eq!(errors(packets(&pair.business.relay_from(&pair.financial))), [None]);
        assert_eq!(effects(&pair.business.relay_from(&pair.financial)), 0);
    }
}

#[test]
fn a_packet_is_received_until_the_second_of_its_timeout_and_times_out_from_then_on() {
    for (time_ms, is_in_time) in [(TIMEOUT_MS - 1, true), (TIMEOUT_MS, false)] {
        let mut pair = Pair::funded(None);
        pair.order(1);
        pair.set_time(time_ms);
        pair.financial.block(&[]);
        let unanswered = pair.financial.evidence_for(&pair.business, BOTH);
        let in_flight = pair.business.evidence_for(&pair.financial, BOTH);
        // The sender's own time decides nothing.
        pair.business.time_ms += 1_000;
        let finished = pair.business.submit(&pair.financial, &unanswered).unwrap();
        let timed_out = (!is_in_time).then_some(Some(ResultCode::PacketTimedOut));
        assert_eq!(errors(packets(&finished)), Vec::from_iter(timed_out));
        assert_eq!(result(pair.financial.submit(&pair.business, &in_flight)), ResultCode::Ok);
        pair.set_time(TIMEOUT_MS + 5_000);
        pair.financial.block(&[]);
        let finished = pair.business.relay_from(&pair.financial);
        assert_eq!(errors(packets(&finished)), Vec::from_iter(is_in_time.then_some(None)));
        assert_eq!((pair.paid(), pair.in_flight()), (is_in_time.into(), 0));
    }
}

#[test]
fn a_timeout_needs_a_proof_of_the_packets_own_slot() {
    let mut pair = Pair::funded(None);
    pair.order(3);
    pair.financial.relay_from(&pair.business);
    pair.set_time(TIMEOUT_MS);
    pair.financial.block(&[]);
    let Pair { financial, business } = &mut pair;
    let slot = |slot| RowKey::slot(financial.client_id(business), slot);
    let (packets_table, receipts_table) = (Table::ZonePackets, Table::ZoneReceipts);
    let ranges = [
        (packets_table, slot(0), slot(9)),
        (receipts_table, slot(1), slot(1)),
        (receipts_table, slot(3), slot(u32::MAX)),
    ];
    let evidence =
        PacketEvidence { proof: financial.prove(&ranges), succession: financial.succession(0, 0) };
    let finished = business.submit(financial, &evidence).unwrap();
    assert_eq!(
        Vec::from_iter(packets(&finished).iter().map(|it| (it.slot, it.status.error()))),
        [(1, None)]
    );
}

#[test]
fn a_refused_packet_gets_the_error_acknowledgement_and_does_not_block_the_others() {
    let mut pair = Pair::funded(None);
    let transaction = pair.sign([1, FUNDS - 3, 2].map(|amount| pair.order_of(amount)).into());
    pair.business.block(&[transaction]);
    let (client, owner) = (pair.financial.client_id(&pair.business), pair.financial.user("ann"));
    let amount = Some(kanjo_types::Amount(10));
    pair.financial
        .run_ok("ann", zone(ZoneOperation::Recall { client, token: PLAIN, owner, amount }));
    let received = pair.financial.relay_from(&pair.business);
    let refusal = Acknowledgement {
        result: ResultCode::InsufficientFunds,
        value: ERROR_ACKNOWLEDGEMENT.into(),
    };
    assert_eq!((&receipts(&received)[1].acknowledgement, pair.paid()), (&refusal, 3));
    let finished = pair.business.relay_from(&pair.financial);
    assert_eq!(errors(packets(&finished)), [None, Some(ResultCode::InsufficientFunds), None]);
}

#[test]
fn a_slot_is_reused_only_after_the_transaction_that_finished_its_packet() {
    let mut pair = Pair::funded(Some(2));
    assert_eq!(pair.order(3).result, ResultCode::ZoneBusy);
    pair.order(2);
    assert_eq!(pair.order(1).result, ResultCode::ZoneBusy);
    pair.financial.relay_from(&pair.business);
    let evidence = codec::to_bytes(&pair.financial.evidence_for(&pair.business, BOTH));
    let relay =
        Operation::RelayPackets { client: pair.business.client_id(&pair.financial), evidence };
    let transactions = [vec![relay.clone(), pair.order_of(1)], vec![relay], vec![pair.order_of(1)]];
    let transactions = transactions.map(|operations| pair.sign(operations));
    let results = Vec::from_iter(pair.business.block(&transactions).into_iter().map(result));
    assert_eq!(results, [ResultCode::ZoneBusy, ResultCode::Ok, ResultCode::Ok]);
}

#[test]
fn a_stuck_packet_blocks_no_others_and_few_slots_are_used() {
    let mut pair = Pair::funded(None);
    pair.order(1);
    for _ in 0..20 {
        assert_eq!(pair.order(10).result, ResultCode::Ok);
        let Pair { financial, business } = &mut pair;
        let slot = |slot| RowKey::slot(business.client_id(financial), slot);
        let proof = business.prove(&[(Table::ZonePackets, slot(1), slot(SLOTS_MAX))]);
        financial
            .submit(business, &PacketEvidence { proof, succession: business.succession(0, 0) })
            .unwrap();
        business.relay_from(financial);
    }
    let client = pair.business.client(&pair.financial);
    assert_eq!((pair.paid(), client.in_flight, client.slots_used), (200, 1, 64));
}

#[test]
fn packets_in_flight_count_against_their_senders_quota_and_never_against_a_relayers() {
    let mut pair = Pair::funded(None);
    let limit = |user, resource, limit| Operation::SetQuota { user, resource, limit: Some(limit) };
    let ann = mirror_user(pair.financial.id(), pair.financial.user("ann"));
    pair.business.run_ok(GOVERNOR, limit(ann, Resource::PendingPayments, 2));
    for chain in [&mut pair.financial, &mut pair.business] {
        chain.run_ok(GOVERNOR, limit(chain.user(RELAYER), Resource::StorageBytes, 0));
    }
    for _ in 0..2 {
        assert_eq!(pair.order(2).result, ResultCode::Ok);
        assert_eq!(pair.order(1).result, ResultCode::QuotaExceeded);
        pair.financial.relay_from(&pair.business);
        pair.business.relay_from(&pair.financial);
    }
    assert_eq!(pair.paid(), 4);
}

#[test]
fn what_exceeds_the_budget_is_left_for_the_next_transaction() {
    let mut pair = Pair::funded(None);
    pair.order(2_000);
    let Pair { financial, business } = &mut pair;
    let slot = |slot| RowKey::slot(financial.client_id(business), slot);
    // Each of these ranges is cheap to prove, but makes the sender look at all its slots.
    let mut ranges = vec![(Table::ZoneReceipts, slot(0), slot(SLOTS_MAX)); 600];
    ranges.push((Table::ZonePackets, slot(0), slot(0)));
    let evidence =
        PacketEvidence { proof: financial.prove(&ranges), succession: financial.succession(0, 0) };
    assert_eq!(result(business.submit(financial, &evidence)), ResultCode::Ok);
    assert!(
        (TRANSACTION_WORK_MAX / 2..TRANSACTION_WORK_MAX)
            .contains(&business.ledger.transaction_work())
    );
    pair.set_time(TIMEOUT_MS);
    pair.order(2_000);
    pair.set_time(TIMEOUT_MS + 60_000);
    pair.financial.block(&[]);
    let mut rounds = 0;
    while pair.in_flight() > 0 {
        assert!(!packets(&pair.business.relay_from(&pair.financial)).is_empty());
        rounds += 1;
    }
    assert!(rounds > 1);
}

#[test]
fn a_revived_client_finishes_each_old_packet_as_the_peer_decided() {
    let mut pair = Pair::funded(None);
    pair.order(1);
    pair.financial.relay_from(&pair.business);
    pair.order(1);
    let unreceived = pair.business.evidence_for(&pair.financial, BOTH);
    pair.set_time(START_MS + TRUSTING_PERIOD_MS + 1);
    let revive = |host: &mut Chain, peer: &Chain| {
        let trust =
            Box::new(ClientTrust { trusting_period_ms: 2 * TRUSTING_PERIOD_MS, ..peer.trust() });
        host.run_ok(GOVERNOR, Operation::ReviveZone { client: host.client_id(peer), trust });
    };
    revive(&mut pair.financial, &pair.business);
    revive(&mut pair.business, &pair.financial);
    assert_eq!(result(pair.financial.submit(&pair.business, &unreceived)), ResultCode::Ok);
    let finished = pair.business.relay_from(&pair.financial);
    assert_eq!(
        (errors(packets(&finished)), pair.paid()),
        (vec![None, Some(ResultCode::PacketTimedOut)], 1)
    );
    assert_eq!(packets(&pair.order(1))[0].packet.sequence, 3);
}

#[test]
fn a_corrupt_senders_packets_are_refused_or_skipped_one_by_one() {
    let mut pair = Pair::funded(None);
    let good = packets(&pair.order(1))[0].clone();
    type Change = fn(&mut PacketRecord);
    let invalid = Some(ResultCode::InvalidPacket);
    let cases: [(Change, Option<ResultCode>); 13] = [
        (|it| it.packet.payload.value = vec![0; PAYLOAD_BYTES_MAX + 1], invalid),
        (|it| it.packet.payload.value.truncate(9), invalid),
        (|it| it.packet.payload.value.resize(PAYLOAD_BYTES_MAX, 0), invalid),
        (
            |it| {
                it.packet.payload.value.resize(PAYLOAD_BYTES_MAX, 0);
                it.packet.payload.destination_port = "ballast".to_owned();
            },
            Some(ResultCode::UnknownPort),
        ),
        (|it| it.packet.payload.version = "1\0".to_owned(), invalid),
        (
            |it| it.packet.payload.destination_port = "transfer".to_owned(),
            Some(ResultCode::UnknownPort),
        ),
        (|it| it.packet.destination_client = ClientId([7; 16]), None),
        (|it| it.packet.sequence = 0, None),
        (|it| it.packet.sequence = u64::MAX, None),
        (|it| it.packet.timeout_s = u64::MAX, None),
        (|it| it.status = PacketStatus::TimedOut, None),
        (|_| {}, Some(ResultCode::Ok)),
        (|it| it.slot = SLOTS_MAX, None),
    ];
    let row = |(slot, (change, _)): (u32, &(Change, _))| {
        let mut sent = PacketRecord { slot, ..good.clone() };
        change(&mut sent);
        Record::ZonePacket(Box::new(PacketRecord { commitment: sent.packet.commitment(), ..sent }))
    };
    let mut rows: Vec<Record> = (1..).zip(&cases).map(row).collect();
    let commitment = kanjo_types::Hash::ZERO;
    rows.insert(0, Record::ZonePacket(Box::new(PacketRecord { commitment, ..good.clone() })));
    let Pair { financial, business } = &mut pair;
    business.overwrite(rows);
    business.block(&[]);
    let slot = |slot| RowKey::slot(business.client_id(financial), slot);
    let proof = business.prove(&[(Table::ZonePackets, slot(0), slot(u32::MAX))]);
    let evidence = PacketEvidence { proof, succession: business.succession(0, 0) };
    let entry = financial.submit(business, &evidence).unwrap();
    let found =
        Vec::from_iter(receipts(&entry).iter().map(|it| (it.slot, it.acknowledgement.result)));
    let expected = (0..).zip([invalid].into_iter().chain(cases.map(|(_, result)| result)));
    assert_eq!(found, Vec::from_iter(expected.filter_map(|(slot, result)| Some((slot, result?)))));
    for receipt in receipts(&entry) {
        let is_invalid = receipt.acknowledgement.result == ResultCode::InvalidPacket;
        assert!(
            codec::length(receipt) < 1_000
                && (!is_invalid || receipt.packet.payload.value.is_empty())
        );
    }
    assert_eq!(pair.paid(), 1);
}

#[test]
fn no_receipt_of_a_corrupt_receiver_makes_finishing_fail() {
    let mut pair = Pair::funded(None);
    pair.order(5);
    let received = pair.financial.relay_from(&pair.business);
    type Change = fn(&mut PacketReceipt);
    let changes: [Change; 5] = [
        |it| it.acknowledgement.value = vec![0xff; 100_000],
        |it| it.acknowledgement.value = vec![0xff; 16],
        |it| {
            it.acknowledgement =
                Acknowledgement { result: ResultCode::WorkLimit, value: vec![1; 100_000] }
        },
        |it| it.packet.timeout_s += 1,
        |it| it.packet.sequence += 100,
    ];
    let rows = receipts(&received).into_iter().zip(changes).map(|(receipt, change)| {
        let mut receipt = receipt.clone();
        change(&mut receipt);
        Record::ZoneReceipt(Box::new(receipt))
    });
    pair.financial.overwrite(rows);
    pair.financial.block(&[]);
    let entry = pair.business.relay_from(&pair.financial);
    assert_eq!(
        errors(packets(&entry)),
        [None, None, Some(ResultCode::WorkLimit), Some(ResultCode::InvalidPacket)]
    );
    assert!(packets(&entry).iter().all(|sent| codec::length(*sent) < 1_000));
    pair.business.ledger.audit_supply().unwrap();
}

#[test]
fn followers_reach_the_same_state_refuse_forgeries_and_can_undo_packets() {
    let mut pair = Pair::funded(Some(2));
    for _ in 0..2 {
        pair.order(2);
        pair.business.next_epoch();
        pair.business.block(&[]);
        pair.financial.relay_from(&pair.business);
        pair.business.relay_from(&pair.financial);
    }
    for chain in [&pair.financial, &pair.business] {
        let (_, mut follower, _) = genesis_block(&chain.genesis);
        follower.state_mut().enable_undo(0);
        for block in &chain.blocks[1..] {
            let raws = block.entries.iter().map(|entry| entry.raw.clone()).collect();
            let checked = check_block(chain.id(), raws, |batch| follower.look_up(batch)).unwrap();
            let context =
                BlockContext { height: block.header.height, time_ms: block.header.time_ms };
            assert_eq!(
                reexecute(&mut follower, context, checked, &mut |_| Vec::new()).unwrap(),
                block.entries
            );
            follower.state_mut().end_block();
        }
        for block in chain.blocks.iter().rev() {
            follower.state_mut().rollback(block.header.height).unwrap();
            assert_eq!(build_trees(&follower).root(), block.header.state_root);
        }
    }
    let Pair { financial, business } = &mut pair;
    let mut forged = business.evidence_for(financial, BOTH);
    forged.proof.at.header.time_ms += 1;
    let relay = Operation::RelayPackets {
        client: financial.client_id(business),
        evidence: codec::to_bytes(&forged),
    };
    let raw = codec::to_bytes(&financial.sign(&[(financial.user(RELAYER), RELAYER)], vec![relay]));
    assert!(
        check_block(financial.id(), vec![raw.into()], |batch| financial.ledger.look_up(batch))
            .is_err()
    );
}
