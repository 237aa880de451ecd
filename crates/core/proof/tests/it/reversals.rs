//! Tests of reversal proofs, valid and forged.
#![allow(missing_docs, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::*;
use kanjo_proof::proof::{Proof, ReversalProof, StateProof};
use kanjo_proof::{Fact, ProofError};
use kanjo_types::membership::CertificateError;
use kanjo_types::money::{AdminAction, FreezeTarget};
use kanjo_types::record::auxiliary::ActionStatus;
use kanjo_types::record::{RowKey, TransactionRecord};
use kanjo_types::{ActionId, Hash, Record, Table, TokenId, TransactionId};

fn check(ledger: &Ledger, proof: ReversalProof) -> Result<Fact, ProofError> {
    let proof = Proof::Reversal(Box::new(proof));
    proof.check(&ledger.genesis).map(|statement| statement.fact)
}

fn state(ledger: &Ledger, table: Table, key: RowKey) -> StateProof {
    let Proof::State(proof) = ledger.state(table, key) else { panic!("a state") };
    proof
}

fn record(ledger: &Ledger, height: usize, position: usize) -> TransactionRecord {
    ledger.blocks[height].transactions[position].1.clone()
}

#[test]
fn a_reversal_proof_shows_the_action_and_its_reason() {
    let ledger = sample(1);
    let proof = ledger.reversed(1, 0);
    let statement = proof.check(&ledger.genesis).expect("checks");
    assert_eq!(statement.at.height, 4);
    let Fact::Reversal { original_at, transaction, receipt, reversal, action } = &statement.fact
    else {
        panic!("a reversal")
    };
    assert_eq!((original_at.height, transaction.body.id()), (1, receipt.id));
    assert_eq!(reversal.original, receipt.id);
    assert_eq!((action.id, action.status), (reversal.action, ActionStatus::Done));
    let text = statement.to_string();
    for part in [
        format!("transaction {}", receipt.id),
        format!("reversed in token 1 by action {}", action.id),
        "reason  COURT_ORDER 'file 7'".to_owned(),
        "7 smallest units of token 1 reversed of what wallet".to_owned(),
        "block   height 1,".to_owned(),
    ] {
        assert!(text.contains(&part), "'{part}' in {text}");
    }
    let followed = ledger.reversed(1, 1).check(&ledger.genesis).expect("checks").to_string();
    assert!(followed.contains("reversed in token 1"), "{followed}");
}

#[test]
fn a_reversal_of_another_transaction_is_refused() {
    let ledger = sample(1);
    let with = |height, position| {
        let mut proof = ledger.reversal_proof(1, 0, action_id());
        let Proof::Transaction(other) = ledger.transaction_proof(height, position) else {
            panic!("a transaction")
        };
        proof.original = other;
        check(&ledger, proof)
    };
    for (height, position) in [(1, 1), (1, 2), (2, 0), (4, 0)] {
        let expected = record(&ledger, height, position).id;
        let found = record(&ledger, 1, 0).id;
        let error = ProofError::WrongTransaction { part: "reversal", expected, found };
        assert_eq!(with(height, position), Err(error));
    }
    assert!(with(1, 0).is_ok());
}

#[test]
fn records_of_other_kinds_are_refused() {
    let ledger = sample(1);
    let user = || {
        state(&ledger, Table::Users, *ledger.rows.keys().next().map(|(_, k)| k).expect("a user"))
    };
    let mut proof = ledger.reversal_proof(1, 0, action_id());
    proof.reversal = user();
    let (expected, found) = ("a reversal", "users");
    assert_eq!(check(&ledger, proof), Err(ProofError::WrongRecord { expected, found }));
    let mut proof = ledger.reversal_proof(1, 0, action_id());
    proof.action = user();
    let expected = "an administrative action";
    assert_eq!(check(&ledger, proof), Err(ProofError::WrongRecord { expected, found }));
    let mut proof = ledger.reversal_proof(1, 0, action_id());
    std::mem::swap(&mut proof.reversal, &mut proof.action);
    assert!(matches!(check(&ledger, proof), Err(ProofError::WrongRecord { .. })));
}

#[test]
fn both_rows_must_share_a_header_and_all_headers_must_be_certified() {
    let mut ledger = sample(1);
    let before = ledger.reversal_proof(1, 0, action_id());
    ledger.block(&[&|hash| vec![balance(1, 9, 6, hash)]]);
    let after = ledger.reversal_proof(1, 0, action_id());
    assert!(check(&ledger, before.clone()).is_ok() && check(&ledger, after.clone()).is_ok());
    for (reversal, action) in [(&before, &after), (&after, &before)] {
        let mixed = ReversalProof { action: action.action.clone(), ..reversal.clone() };
        let error = check(&ledger, mixed).expect_err("must refuse");
        assert!(matches!(error, ProofError::HeaderMismatch { .. }), "{error}");
    }
    let unsigned: [fn(&mut ReversalProof); 3] = [
        |proof| proof.original.at.certificate.votes.clear(),
        |proof| proof.reversal.at.certificate.votes.clear(),
        |proof| proof.action.at.certificate.votes.clear(),
    ];
    for change in unsigned {
        let mut proof = after.clone();
        change(&mut proof);
        let error = check(&ledger, proof);
        assert_eq!(error, Err(CertificateError::NotEnoughVotes { needed: 1, found: 0 }.into()));
    }
}

#[test]
fn a_reversal_that_is_not_in_the_state_is_refused() {
    let ledger = sample(1);
    let tamper = |change: &dyn Fn(&mut ReversalProof)| {
        let mut proof = ledger.reversal_proof(1, 0, action_id());
        change(&mut proof);
        check(&ledger, proof).expect_err("must refuse")
    };
    let state_root = |error: &ProofError| matches!(error, ProofError::StateRootMismatch { .. });
    let amount = tamper(&|proof| {
        let Record::Reversal(record) = &mut proof.reversal.row.record else { panic!() };
        record.moves.clear();
    });
    assert!(state_root(&amount), "{amount}");
    let done = tamper(&|proof| {
        let Record::Action(record) = &mut proof.action.row.record else { panic!() };
        record.reason.code = "ERROR".to_owned();
    });
    assert!(state_root(&done), "{done}");
    let moved = tamper(&|proof| proof.reversal.row.path.slot ^= 1);
    assert!(matches!(moved, ProofError::StateRootMismatch { .. } | ProofError::StatePath { .. }));
}

/// Builds a ledger whose state holds the rows that `make_rows` returns for the transaction at
/// height 1, position 0. An honest ledger never creates such rows, but verification must not rely
/// on that.
fn ledger_with_rows(
    make_rows: impl Fn(&TransactionRecord, Hash) -> Vec<Record>,
) -> (Ledger, ReversalProof) {
    let mut ledger = Ledger::new(1, vec![]);
    ledger.block(&[&|hash| vec![balance(1, 1, 5, hash)]]);
    let original = record(&ledger, 1, 0);
    ledger.block(&[&|hash| make_rows(&original, hash)]);
    let proof = ledger.reversal_proof(1, 0, action_id());
    (ledger, proof)
}

#[test]
fn the_action_must_be_executed_and_order_this_reversal() {
    let other = TransactionId(Hash([9; 32]));
    let actions = |action_of: &dyn Fn(TransactionId) -> AdminAction, status| {
        let (ledger, proof) = ledger_with_rows(|original, hash| {
            let order = action_of(original.id);
            vec![action(action_id(), order, status, hash), reversal(original, 1, hash)]
        });
        check(&ledger, proof).map(|_| ()).map_err(|error| error.to_string())
    };
    let refused = |action_of: &dyn Fn(TransactionId) -> AdminAction| {
        let error = actions(action_of, ActionStatus::Done).expect_err("must refuse");
        assert!(error.contains("does not reverse transaction"), "{error}");
    };
    let names = |id: TransactionId| reverse(1, &[other, id], &[]);
    let follows = |id: TransactionId| reverse(1, &[other], &[id]);
    assert_eq!(actions(&names, ActionStatus::Done), Ok(()));
    assert_eq!(actions(&follows, ActionStatus::Done), Ok(()));
    for status in [ActionStatus::Proposed, ActionStatus::Waiting(0), ActionStatus::Rejected] {
        let error = actions(&names, status).expect_err("must refuse");
        assert!(error.contains("has not been executed"), "{error}");
    }
    refused(&|_| reverse(1, &[other], &[]));
    refused(&|id| reverse(2, &[id], &[]));
    refused(&|_| AdminAction::Unfreeze {
        token: TokenId(1),
        target: FreezeTarget::Token,
        freeze: ActionId([1; 16]),
    });
}

#[test]
fn a_different_action_or_transaction_record_is_rejected() {
    let other_action = ActionId(spread(71));
    let (ledger, _) = ledger_with_rows(|original, hash| {
        let order = || reverse(1, &[original.id], &[]);
        vec![
            action(action_id(), order(), ActionStatus::Done, hash),
            action(other_action, order(), ActionStatus::Done, hash),
            reversal(original, 1, hash),
        ]
    });
    let proof = ledger.reversal_proof(1, 0, other_action);
    let (expected, found) = (action_id(), other_action);
    assert_eq!(check(&ledger, proof), Err(ProofError::ActionMismatch { expected, found }));

    let (ledger, proof) = ledger_with_rows(|original, hash| {
        let moved = TransactionRecord { position: 1, ..original.clone() };
        let order = reverse(1, &[original.id], &[]);
        vec![action(action_id(), order, ActionStatus::Done, hash), reversal(&moved, 1, hash)]
    });
    let error = check(&ledger, proof).expect_err("must refuse");
    assert!(matches!(error, ProofError::OriginalMismatch { .. }), "{error}");
}
