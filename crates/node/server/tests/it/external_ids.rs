//! External ids through the activation of protocol 2, which stops linking them, and through
//! snapshots.

use crate::cluster_snapshots::{
    assert_joins, newest_snapshot, pay, pruning, skip_days, status_of, submit, wait, wipe,
};
use crate::common::cluster::Cluster;
use crate::common::{get, key, succeeded, transfer};
use kanjo_api::SubmitOutcome;
use kanjo_proof::{Fact, ProofFile};
use kanjo_types::genesis::GENESIS_VERSION_FIRST;
use kanjo_types::label::{LabelKind, LabelTarget};
use kanjo_types::membership::MembershipChange;
use kanjo_types::quorum::Quorum;
use kanjo_types::record::RowKey;
use kanjo_types::{Operation, ResultCode, SignedTransaction, UserId, WalletId, protocol};

pub fn key_of(number: &str, author: UserId) -> RowKey {
    RowKey::external_id(LabelKind::Payment, number, author)
}

/// Returns order numbers of one partition, whose first merge lasts from the 513th to the 576th.
pub fn numbers(count: usize) -> Vec<String> {
    let all = (0..).map(|number| format!("order-{number}"));
    all.filter(|it| key_of(it, UserId::default()).partition() == 9).take(count).collect()
}

/// Returns a payment for each order number.
pub fn payments(from: WalletId, to: WalletId, numbers: &[String]) -> Vec<Operation> {
    let order = |(index, number): (u32, &String)| {
        let (target, external_id) = (LabelTarget::Operation(2 * index), Some(number.clone()));
        let label = Operation::Label { target, external_id, category: None, metadata: [].into() };
        [transfer(from, to, 1), label]
    };
    (0..).zip(numbers).flat_map(order).collect()
}

fn orders(cluster: &Cluster, author: usize, numbers: &[String]) -> SignedTransaction {
    let payments = payments(cluster.wallets[author], cluster.wallets[3], numbers);
    cluster.draft(author).operations(payments).sign(&key(author as u64)).unwrap()
}

fn proven(cluster: &Cluster, n: usize, path: &str) -> Fact {
    let proof = get(cluster.members[n].api, &format!("/v1/proofs/{path}")).text();
    ProofFile::from_json(&proof).expect(&proof).check(&cluster.genesis).expect(path).fact
}

/// Makes payments until every member has a snapshot with the transaction, and has dropped its
/// block.
fn fold_into_snapshots(cluster: &mut Cluster, leader: usize, signed: &SignedTransaction) {
    submit(cluster, leader, signed);
    let (height, path) = (cluster.tip(leader).0, format!("/v1/transactions/{}", signed.body.id()));
    wait(cluster, "the orders are in a snapshot", |cluster| {
        pay(cluster, leader, 20);
        // Four weeks make a snapshot due, however large the last one is.
        skip_days(cluster, leader, 29);
        (0..3).all(|n| newest_snapshot(cluster, n).is_some_and(|(at, _)| at >= height))
            && status_of(cluster, leader, &path).0 == 410
    });
}

#[test]
fn ids_of_both_protocols_stay_taken_and_provable_on_a_member_that_joins_from_a_snapshot() {
    let mut cluster = Cluster::with(2, 1, 4, |genesis| genesis.version = GENESIS_VERSION_FIRST);
    cluster.configure = pruning;
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.set_floor(leader, Some(Quorum { signers: 2, executors: 1 }));
    let [first, second] = [cluster.users[0], cluster.users[1]];
    let numbers = numbers(600);
    let linked = orders(&cluster, 0, &numbers[..5]);
    submit(&mut cluster, leader, &linked);
    wait(&mut cluster, "protocol 2 is active", |cluster| {
        let change = MembershipChange::ActivateProtocol { version: protocol::SECOND };
        let draft = cluster.draft(0).operation(Operation::ChangeMembership { change });
        cluster.client(leader).submit(&draft.sign(&key(0)).unwrap()).is_ok_and(|it| succeeded(&it))
    });
    // The first snapshot is taken in the middle of a merge, which ends before the second.
    for (author, numbers) in [(0, &numbers[5..550]), (1, &numbers[..70])] {
        let unlinked = orders(&cluster, author, numbers);
        fold_into_snapshots(&mut cluster, leader, &unlinked);
    }
    let joiner = 1 - leader;
    wipe(&mut cluster, joiner);
    cluster.start(joiner);
    assert_joins(&mut cluster, joiner);

    let row = |key: RowKey| proven(&cluster, joiner, &format!("records/external_ids/{}", key.0));
    for key in
        [key_of(&numbers[0], first), key_of(&numbers[5], first), key_of(&numbers[69], second)]
    {
        assert!(
            matches!(row(key), Fact::State { record } if record.table_and_key().unwrap().1 == key)
        );
    }
    for key in [key_of(&numbers[599], first), key_of(&numbers[70], second)] {
        assert!(matches!(row(key), Fact::Absence { key: absent, .. } if absent == key));
    }
    let rows = |from: RowKey, to: RowKey| {
        let path = format!("ranges?of=external_ids.{}.{}", from.0, to.0);
        let Fact::Ranges { ranges } = proven(&cluster, joiner, &path) else { panic!("ranges") };
        ranges.iter().map(|range| range.records.len()).sum::<usize>()
    };
    let [lowest, highest] = [0, u8::MAX].map(|byte| key_of(&numbers[0], UserId([byte; 16])));
    assert_eq!([rows(lowest, highest), rows(RowKey::MIN, RowKey::MAX)], [2, 620]);
    for (at, expected) in
        [(0, ResultCode::ExternalIdTaken), (5, ResultCode::ExternalIdTaken), (599, ResultCode::Ok)]
    {
        let outcome = cluster.client(leader).submit(&orders(&cluster, 0, &numbers[at..=at]));
        assert!(
            matches!(outcome, Ok(SubmitOutcome::Recorded { result, .. }) if result == expected)
        );
    }
    cluster.assert_agree(crate::cluster_snapshots::TIMEOUT);
    cluster.stop_all();
    cluster.assert_audits_clean();
}
