//! Tests of the slow lane: expensive signatures delay no other request, and the transactions of a
//! request keep their order.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::{GENESIS_BALANCE, TestLedger, client, submit_all, succeeded, transfer};
use kanjo_api::SubmitOutcome;
use kanjo_types::access::KeySignature;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Access, Operation, PublicKey, Refusal, SignedTransaction, UserId, WalletId};

/// A user with several P-256 keys, all of which must sign.
struct Committee {
    keys: Vec<SecretKey>,
    access: Access,
    user: UserId,
    wallet: WalletId,
}

impl Committee {
    fn new(ledger: &TestLedger, members: u8) -> Self {
        let key = |seed| SecretKey::from_seed(KeyKind::P256, [seed; 32]).expect("a key");
        let mut keys: Vec<SecretKey> = (1..=members).map(key).collect();
        keys.sort_by_key(SecretKey::public);
        let public: Vec<PublicKey> = keys.iter().map(SecretKey::public).collect();
        let access = Access::new(members, public).expect("valid access");
        let user = UserId::derive(ledger.chain, &access, 0);
        Self { keys, access, user, wallet: WalletId::derive(ledger.chain, user, 0) }
    }

    fn sign(&self, ledger: &TestLedger, operation: Operation) -> SignedTransaction {
        let draft =
            kanjo_client::TransactionBuilder::new(ledger.chain, self.user).operation(operation);
        let body = draft.body().expect("a body");
        let id = body.id().0;
        let sign = |(key, secret): (u8, &SecretKey)| KeySignature::new(key, secret.sign(&id));
        let signatures = (0u8..).zip(&self.keys).map(sign).collect();
        SignedTransaction { body, signatures }
    }
}

/// Returns a running ledger in which a committee has a funded wallet.
fn with_committee(members: u8) -> (TestLedger, kanjo_node::RunningNode, Committee) {
    let ledger = TestLedger::new(3);
    let node = ledger.start();
    let committee = Committee::new(&ledger, members);
    let operations = vec![
        Operation::CreateUser { access: committee.access.clone(), number: 0 },
        Operation::CreateWallet { owner: committee.user, number: 0 },
        transfer(ledger.wallets[0], committee.wallet, 100_000),
    ];
    assert!(succeeded(&client(&node).submit(&ledger.sign(0, operations)).expect("made")));
    (ledger, node, committee)
}

#[test]
fn transactions_wait_for_expensive_signatures_earlier_in_their_request() {
    let (ledger, node, committee) = with_committee(3);
    // More than one job, so that the last payment is in a second job that is verified first.
    let pay = || committee.sign(&ledger, transfer(committee.wallet, ledger.wallets[1], 1));
    let mut request: Vec<SignedTransaction> = (0..520).map(|_| pay()).collect();
    request.push(ledger.pay(1, 2, GENESIS_BALANCE + 520));
    let outcomes = submit_all(&client(&node), &request);
    assert!(outcomes.iter().all(succeeded), "{:?}", outcomes.iter().find(|one| !succeeded(one)));
    node.stop().expect("a clean stop");
}

#[test]
fn a_flood_of_invalid_signatures_does_not_block_payments() {
    let (ledger, node, committee) = with_committee(16);
    let mut wrong = committee.sign(&ledger, transfer(committee.wallet, ledger.wallets[1], 1));
    wrong.signatures[15].signature = wrong.signatures[14].signature;
    let flood = vec![wrong; 300];
    std::thread::scope(|scope| {
        let flooding = scope.spawn(|| submit_all(&client(&node), &flood));
        let honest = client(&node);
        let mut concurrent = 0;
        while !flooding.is_finished() {
            assert!(succeeded(&honest.submit(&ledger.pay(0, 1, 1)).expect("paid")));
            concurrent += 1;
        }
        // The flood takes about a second of CPU time, a payment a few milliseconds.
        assert!(concurrent > 3, "{concurrent} payments during the flood");
        let refused = |outcome: &SubmitOutcome| {
            matches!(outcome, SubmitOutcome::Refused { refusal: Refusal::BadSignature, .. })
        };
        assert!(flooding.join().expect("answered").iter().all(refused));
    });
    node.stop().expect("a clean stop");
}
