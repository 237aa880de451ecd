//! Tests of the money rules over HTTP: reversals and their proofs, terms, freezes, policies, fees
//! and multi-party transactions.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::money::{
    EUR, FUNDS, LATER, action, assert_code, create_token, evidence, hex, list, pay, policy, proven,
    record, reserve, send, sign_with, signed, start, stop_and_audit, submit_ok,
};
use common::{ManualClock, NOON, VSM, access, balance, client, get, key, succeeded, with_timeout};
use kanjo_api::BalanceView;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_proof::Fact;
use kanjo_types::block::TokenAmount;
use kanjo_types::money::{AdminAction, Direction, FreezeTarget};
use kanjo_types::policy::Policy;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::ActionStatus;
use kanjo_types::{
    ActionId, Amount, KeySignature, Operation, Record, ResultCode, SignedTransaction, Table,
    TokenId, TransactionId, UserId, WalletId,
};

fn held(client: &Client, wallet: WalletId, token: TokenId) -> BalanceView {
    let view = client.wallet(wallet).expect("a wallet");
    view.balances.into_iter().find(|held| held.token == token).expect("it holds the token")
}

#[test]
fn a_payment_is_reversed_with_its_proof_and_the_reversal_is_recorded() {
    let (ledger, _, node) = start(4);
    let (client, address) = (client(&node), node.address());
    create_token(&ledger, &client, policy(&ledger), Vec::new());
    let payment = submit_ok(&client, &signed(&ledger, 1, vec![pay(&ledger, EUR, 1, 2, 1_000)]));
    assert_eq!(held(&client, ledger.wallets[1], EUR).balance.gain(), FUNDS - 1_011);
    let found = evidence(address, payment);
    assert_eq!((found.record.id, found.receipt.result), (payment, ResultCode::Ok));
    assert_eq!(found.states.len(), 3, "payer, payee and fee receiver");
    assert_eq!(found.postings().len(), 2, "the payment and its fee");
    let reverse = |id, evidence| {
        let order = crate::common::money::reversal(id, 2);
        signed(&ledger, 0, vec![action(order, evidence)])
    };
    // A reversal needs a valid proof: try none, a changed amount, and a header that does not exist
    // yet.
    let mut forged = found.clone();
    forged.states[1].postings[0].posting.amount.0 += 1;
    let mut future = found.clone();
    future.header.height += 1_000_000;
    for evidence in [vec![], vec![forged], vec![future]] {
        let (result, _) = send(&client, &reverse(payment, evidence));
        assert_eq!(result, ResultCode::BadEvidence);
    }
    let reversed = submit_ok(&client, &reverse(payment, vec![found.clone()]));
    assert_eq!(held(&client, ledger.wallets[2], EUR).balance.gain(), FUNDS);
    assert_eq!(send(&client, &reverse(payment, vec![found])).0, ResultCode::AlreadyReversed);
    let row = RowKey::reversal(payment, EUR);
    let Record::Reversal(reversal) = record(address, "reversals", hex(row)).record else {
        panic!("a reversal")
    };
    let by = ActionId::derive(reversed, 0, 0);
    assert_eq!((reversal.original, reversal.action), (payment, by));
    let Record::Action(order) = record(address, "actions", by).record else { panic!("an action") };
    assert_eq!((order.status, order.reason.code.as_str()), (ActionStatus::Done, "COURT_ORDER"));
    for of in [ledger.wallets[1].to_string(), ledger.wallets[2].to_string(), EUR.to_string()] {
        assert_eq!(list(address, "reversals", of, 10), [Record::Reversal(reversal.clone())]);
    }
    let fact = proven(&ledger, address, &format!("/v1/proofs/records/reversals/{}", hex(row)));
    assert_eq!(fact, Fact::State { record: Record::Reversal(reversal.clone()) });
    let proof = |id: TransactionId, token: TokenId| {
        proven(&ledger, address, &format!("/v1/proofs/reversals/{id}?token={token}"))
    };
    let Fact::Reversal { transaction, reversal: proved, action, .. } = proof(payment, EUR) else {
        panic!("a reversal")
    };
    assert_eq!((transaction.body.id(), proved, action.id), (payment, *reversal, by));
    // Transactions that were not reversed, or not in this token.
    for (id, token) in [(payment, VSM), (reversed, EUR), (payment, TokenId(99))] {
        let key = RowKey::reversal(id, token);
        assert_eq!(proof(id, token), Fact::Absence { table: Table::Reversals, key });
    }
    let path = format!("/v1/proofs/reversals/{}?token=3", "11".repeat(32));
    assert_code(&get(address, &path), 404, "unknown_transaction");
    let path = format!("/v1/proofs/reversals/{payment}?token=x");
    assert_code(&get(address, &path), 400, "bad_request");
    stop_and_audit(&ledger, node);
}

#[test]
fn reversal_proofs_wait_for_in_flight_blocks_and_the_audit_agrees() {
    let (ledger, _, node) = start(3);
    let (client, address) = (client(&node), node.address());
    create_token(&ledger, &client, policy(&ledger), Vec::new());
    // Submit the reversals while other threads keep blocks in flight.
    let ids: Vec<TransactionId> = (0..6)
        .map(|_| submit_ok(&client, &signed(&ledger, 1, vec![pay(&ledger, EUR, 1, 2, 10)])))
        .collect();
    std::thread::scope(|scope| {
        let noise = |n: usize| {
            let client = common::client_at(address);
            for _ in 0..40 {
                let from = n % 3;
                submit_ok(
                    &client,
                    &signed(&ledger, from, vec![ledger.transfer(from, (n + 1) % 3, 1)]),
                );
            }
        };
        (0..3).for_each(|n| drop(scope.spawn(move || noise(n))));
        for id in &ids {
            let order = crate::common::money::reversal(*id, 2);
            submit_ok(
                &client,
                &signed(&ledger, 0, vec![action(order, vec![evidence(address, *id)])]),
            );
        }
        // Proofs that refer to blocks still in flight during execution.
        let mut early = evidence(address, ids[0]);
        for ahead in 0..8 {
            early.header.height = node.height() + ahead;
            let order = crate::common::money::reversal(ids[0], 2);
            let order = signed(&ledger, 0, vec![action(order, vec![early.clone()])]);
            let (result, _) = with_timeout("evidence", {
                let client = common::client_at(address);
                move || send(&client, &order)
            });
            assert!(!result.is_ok());
        }
    });
    assert_eq!(held(&client, ledger.wallets[2], EUR).balance.gain(), FUNDS);
    stop_and_audit(&ledger, node);
    let node = ledger.start_with_clock(ManualClock::at(NOON));
    assert_eq!(list(node.address(), "reversals", EUR, 2).len(), 6);
    stop_and_audit(&ledger, node);
}

#[test]
fn wallets_and_tokens_reflect_policies_terms_and_freezes() {
    let (ledger, clock, node) = start(4);
    let client = client(&node);
    let charter = Policy { notice_ms: 1_000, ..policy(&ledger) };
    create_token(&ledger, &client, charter.clone(), Vec::new());
    let [_, w1, w2, w3] = ledger.wallets[..] else { panic!("wallets") };
    let order = |admin| submit_ok(&client, &signed(&ledger, 0, vec![action(admin, Vec::new())]));
    let terms = |wallet, credit, floor| AdminAction::SetTerms {
        token: EUR,
        wallet,
        approved: false,
        class: 0,
        credit: Amount(credit),
        floor: Amount(floor),
    };
    order(terms(w1, 0, 4_000));
    order(terms(w2, 700, 0));
    submit_ok(&client, &signed(&ledger, 1, vec![reserve(&ledger, EUR, 1, 3, 1_000, LATER)]));
    let view = held(&client, w1, EUR);
    assert_eq!((view.balance.gain(), view.reserved.0), (FUNDS - 1_011, 1_011));
    assert_eq!(view.available.0, FUNDS - 1_011 - 4_000);
    assert_eq!(view.terms.map(|terms| terms.floor.0), Some(4_000));
    submit_ok(&client, &signed(&ledger, 2, vec![pay(&ledger, EUR, 2, 3, FUNDS)]));
    let view = held(&client, w2, EUR);
    assert_eq!((view.balance.loss(), view.overdraft.0, view.available.0), (101, 101, 599));
    let freeze = |target, direction, until_ms| AdminAction::Freeze {
        token: EUR,
        target,
        direction,
        until_ms,
    };
    order(freeze(FreezeTarget::Wallet(w3), Direction::Incoming, None));
    assert_eq!(held(&client, w3, EUR).frozen, Some(Direction::Incoming));
    let owner = FreezeTarget::User(ledger.users[3]);
    order(freeze(owner, Direction::Outgoing, Some(NOON + 10)));
    assert_eq!(held(&client, w3, EUR).frozen, Some(Direction::Both));
    assert_eq!((held(&client, w1, EUR).frozen, held(&client, w1, VSM).frozen), (None, None));
    clock.set(NOON + 11);
    assert_eq!(held(&client, w3, EUR).frozen, Some(Direction::Incoming));
    order(freeze(FreezeTarget::Token, Direction::Both, None));
    assert_eq!(held(&client, w1, EUR).frozen, Some(Direction::Both));
    // A more lenient policy applies at once; returning to the charter takes the notice period.
    let lenient = Policy { fee: None, credit: false, floors: false, ..charter.clone() };
    let set =
        |policy: &Policy| AdminAction::SetPolicy { token: EUR, policy: Box::new(policy.clone()) };
    order(set(&lenient));
    assert_eq!(held(&client, w1, EUR).available.0, FUNDS - 1_011);
    assert_eq!(held(&client, w2, EUR).available.0, 0);
    order(set(&charter));
    let token = client.token(EUR).expect("a token");
    assert_eq!((&token.policy, &token.charter), (&lenient, &charter));
    let coming = token.scheduled_policy.expect("announced");
    assert_eq!((coming.policy, coming.from_ms), (charter.clone(), NOON + 11 + 1_000));
    assert_eq!(token.frozen.map(|freeze| freeze.direction), Some(Direction::Both));
    assert_eq!(token.supply.0, 3 * FUNDS);
    clock.set(NOON + 11 + 1_000);
    let token = client.token(EUR).expect("a token");
    assert_eq!((token.policy, token.scheduled_policy), (charter, None));
    let plain = client.token(VSM).expect("a token");
    assert_eq!((plain.policy, plain.charter, plain.frozen), <_>::default());
    assert_eq!(client.tokens().expect("tokens").len(), 3);
    stop_and_audit(&ledger, node);
}

#[test]
fn fees_appear_in_the_block_list_and_in_the_receiver_stream() {
    let (ledger, _, node) = start(3);
    let client = client(&node);
    create_token(&ledger, &client, policy(&ledger), Vec::new());
    let mut changes = client.stream_wallet(ledger.wallets[0], None).expect("a stream");
    let mut blocks = client.stream_blocks(None).expect("a stream");
    let two = vec![pay(&ledger, EUR, 1, 2, 100), pay(&ledger, EUR, 1, 2, 1_000)];
    submit_ok(&client, &signed(&ledger, 1, two));
    submit_ok(&client, &signed(&ledger, 1, vec![ledger.transfer(1, 2, 5)]));
    let listed = client.blocks(kanjo_client::Page { before: None, limit: Some(3) });
    let fees: Vec<_> = listed.expect("blocks").blocks.into_iter().map(|b| b.fees).collect();
    let taken = vec![TokenAmount { token: EUR, amount: Amount(2 + 11) }];
    assert_eq!(fees, [vec![], taken.clone(), vec![]]);
    let (entries, block) = with_timeout("the streams", move || {
        let entries = [(); 2].map(|()| changes.next().expect("open").expect("a fee").entries);
        (entries.concat(), blocks.next().expect("open").expect("a block"))
    });
    let earned: Vec<_> = entries.iter().map(|it| (it.token, it.amount.0)).collect();
    assert_eq!(earned, [(EUR, 2), (EUR, 11)]);
    assert_eq!(block.fees, taken);
    assert_eq!(held(&client, ledger.wallets[0], EUR).balance.gain(), 13);
    stop_and_audit(&ledger, node);
}

#[test]
fn several_signers_pay_as_one_and_every_signature_counts() {
    let (ledger, _, node) = start(3);
    let client = client(&node);
    let swap =
        || vec![ledger.transfer(0, 1, 5), ledger.transfer(1, 2, 3), ledger.transfer(2, 0, 1)];
    let good = sign_with(&ledger, 0, &[1, 2], swap());
    let code = |change: &dyn Fn(&mut SignedTransaction)| {
        let mut bad = good.clone();
        change(&mut bad);
        client.submit(&bad).expect_err("refused").code().expect("a code").to_owned()
    };
    assert_eq!(code(&|bad| bad.signatures.truncate(2)), "signature_count");
    assert_eq!(code(&|bad| bad.signatures.swap(0, 1)), "signature_order");
    assert_eq!(code(&|bad| bad.signatures[1].key = 2), "signature_order");
    assert_eq!(code(&|bad| bad.signatures[2].key = 3), "signature_count");
    assert_eq!(code(&|bad| bad.signatures[1].signature[9] ^= 1), "bad_signature");
    assert_eq!(
        code(&|bad| bad.signatures[2].signature = bad.signatures[0].signature),
        "bad_signature"
    );
    let unknown = Operation::Parties { users: vec![UserId([9; 16])] };
    let draft = ledger.draft(0).at(NOON).operations([unknown, ledger.transfer(0, 1, 1)]);
    let error = client.submit(&draft.sign(&key(0)).expect("signed")).expect_err("refused");
    assert_eq!(error.code(), Some("unknown_author"));
    submit_ok(&client, &good);
    let first = common::GENESIS_BALANCE;
    assert_eq!(ledger.balances(&client), [first - 4, first + 2, first + 2]);
    // Without the other parties' signatures, their wallets cannot be debited.
    let (result, _) = send(&client, &signed(&ledger, 0, swap()));
    assert_eq!(result, ResultCode::NotWalletOwner);
    stop_and_audit(&ledger, node);
}

#[test]
fn a_party_created_or_rotated_in_the_same_request_is_checked_at_execution() {
    let (ledger, _, node) = start(2);
    let client = client(&node);
    let newcomer = UserId::derive(ledger.chain, &access(900), 0);
    let wallet = WalletId::derive(ledger.chain, newcomer, 0);
    let together = |with: u64, amount| {
        let operations = [
            Operation::Parties { users: vec![newcomer] },
            ledger.transfer(0, 1, 1),
            common::transfer(wallet, ledger.wallets[1], amount),
        ];
        let body = ledger.draft(0).at(NOON).operations(operations).body().expect("a body");
        let id = body.id().0;
        let sign = |position, seed| KeySignature::new(position, key(seed).sign(&id));
        SignedTransaction { signatures: vec![sign(0, 0), sign(1, with)], body }
    };
    let by_newcomer = |with: u64, operation| {
        TransactionBuilder::new(ledger.chain, newcomer)
            .at(NOON)
            .operation(operation)
            .sign(&key(with))
            .expect("ok")
    };
    let make = vec![
        Operation::CreateUser { access: access(900), number: 0 },
        Operation::CreateWallet { owner: newcomer, number: 0 },
        common::transfer(ledger.wallets[0], wallet, 100),
    ];
    let rotate = Operation::RotateKeys { user: newcomer, access: access(901) };
    let request = [
        signed(&ledger, 0, make),
        together(900, 10),
        together(901, 20),
        by_newcomer(900, rotate),
        together(900, 30),
        together(901, 40),
    ];
    let outcomes = common::submit_all(&client, &request);
    let passed: Vec<bool> = outcomes.iter().map(succeeded).collect();
    assert_eq!(passed, [true, true, false, true, false, true], "{outcomes:?}");
    assert_eq!(balance(&client, wallet, VSM), 50);
    stop_and_audit(&ledger, node);
}
