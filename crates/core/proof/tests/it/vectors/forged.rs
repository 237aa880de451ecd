//! Forged proofs within one epoch: one for each check of certificates, paths and records.

use super::{ACCEPTED, Vectors};
use crate::common::*;
use kanjo_proof::proof::*;
use kanjo_proof::{MaxAge, PrimaryKeyFilter, ProofFile, Subject, TrustPolicy};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::ActionStatus;
use kanjo_types::{ActionId, Amount, ChainId, Hash, Record, Table, TokenId, WalletId};

const OTHER: Hash = Hash([9; 32]);

/// A name, the expected verdict, and the change to a valid proof.
pub(super) type Forgery<'a, P> = (&'a str, &'a str, &'a dyn Fn(&mut P));

pub(super) fn add_each<P: Clone>(
    all: &mut Vectors,
    ledger: &Ledger,
    valid: P,
    wrap: fn(P) -> Proof,
    forgeries: &[Forgery<'_, P>],
) {
    for (name, verdict, change) in forgeries {
        let mut proof = valid.clone();
        change(&mut proof);
        all.add_plain(name, ledger, wrap(proof), verdict);
    }
}

fn wallet_id(number: u64) -> WalletId {
    WalletId(spread(number))
}

fn state(token: u32) -> RowKey {
    RowKey::wallet_state(wallet_id(1), TokenId(token))
}

pub(super) fn add(all: &mut Vectors) {
    let ledger = sample(3);
    certificates(all, &ledger);
    rows(all, &ledger);
    ranges(all, &ledger);
    transactions(all, &ledger);
    histories(all, &ledger);
    reversals(all, &ledger);
    ages(all, &ledger);
    subjects(all, &ledger);
}

fn certificates(all: &mut Vectors, ledger: &Ledger) {
    let valid = BlockProof { at: ledger.at(), within: None };
    let forgeries: &[Forgery<'_, BlockProof>] = &[
        ("unknown header version", "header_version", &|p| p.at.header.version = 99),
        ("header of another ledger", "wrong_chain", &|p| p.at.header.chain = ChainId(OTHER)),
        ("epoch without a membership", "unknown_epoch", &|p| p.at.certificate.epoch = 1),
        ("one vote of three", "not_enough_votes", &|p| p.at.certificate.votes.truncate(1)),
        ("one vote twice", "vote_order", &|p| {
            p.at.certificate.votes[1] = p.at.certificate.votes[0]
        }),
        ("vote of a stranger", "unknown_voter", &|p| p.at = sign(p.at.header.clone(), 0, &[0, 3])),
        ("changed header", "bad_vote", &|p| p.at.header.state_root = OTHER),
    ];
    add_each(all, ledger, valid, Proof::Block, forgeries);
    let (file, policy) =
        (ProofFile::new(ledger.chain, ledger.block_proof(0, None)), TrustPolicy::default());
    all.add("another genesis", &genesis(2), &file, &policy, "wrong_chain");
    let mut twice = genesis(2);
    twice.voters[1].key = twice.voters[0].key;
    let file = ProofFile { chain: twice.chain_id(), ..file };
    all.add("one key for two voters", &twice, &file, &policy, "genesis");
}

fn rows(all: &mut Vectors, ledger: &Ledger) {
    let valid = StateProof { at: ledger.at(), row: ledger.row(Table::WalletStates, state(1)) };
    let transaction = Record::Transaction(ledger.blocks[1].transactions[0].1.clone().into());
    let forgeries: &[Forgery<'_, StateProof>] = &[
        ("changed balance", "state_root_mismatch", &|p| {
            let Record::WalletState(state) = &mut p.row.record else { panic!("a state") };
            state.balance = Amount(999);
        }),
        ("transaction as a row", "wrong_record", &|p| p.row.record = transaction.clone()),
        ("path of another table", "wrong_partition", &|p| p.row.path.table = Table::Users),
        ("slot outside its tree", "state_path", &|p| p.row.path.slot = u32::MAX),
    ];
    add_each(all, ledger, valid, Proof::State, forgeries);
    let denied = ledger.absence(Table::WalletStates, state(1));
    all.add_plain("denied row", ledger, denied, "not_between");
    let Proof::Wallet(valid) = ledger.wallet(wallet_id(1)) else { panic!("a wallet") };
    let forgeries: &[Forgery<'_, WalletProof>] = &[
        ("balance as a wallet", "wrong_record", &|p| p.wallet = p.states[0].clone()),
        ("page passed off as the whole wallet", "truncated_range", &|p| drop(p.states.pop())),
        ("omitted balance", "broken_list", &|p| drop(p.states.remove(1))),
    ];
    add_each(all, ledger, valid, Proof::Wallet, forgeries);
}

fn ranges(all: &mut Vectors, ledger: &Ledger) {
    let range = (Table::WalletStates, state(1), state(9));
    let Proof::Range(valid) = ledger.range(range.0, range.1, range.2) else { panic!("a range") };
    let user = ledger.row(Table::Users, RowKey::user(kanjo_types::UserId(spread(1))));
    let forgeries: &[Forgery<'_, RangeProof>] = &[
        ("reversed range", "invalid_range", &|p| std::mem::swap(&mut p.from, &mut p.to)),
        ("omitted first row", "low_not_below", &|p| {
            p.low = ledger.low(Table::WalletStates, state(2));
            p.rows.remove(0);
        }),
        ("omitted last row", "truncated_range", &|p| drop(p.rows.pop())),
        ("row outside the range", "outside_range", &|p| p.to = state(2)),
        ("row of another table", "wrong_record", &|p| p.rows[0] = user.clone()),
    ];
    add_each(all, ledger, valid, Proof::Range, forgeries);
    let Proof::Ranges(mut proof) = ledger.ranges(&[range]) else { panic!("ranges") };
    proof.ranges[0].filter = Some(PrimaryKeyFilter::Key(Vec::new()));
    all.add_plain("mislabelled range", ledger, Proof::Ranges(proof), "key_mismatch");
}

fn transactions(all: &mut Vectors, ledger: &Ledger) {
    let Proof::Transaction(valid) = ledger.transaction_proof(1, 1) else { panic!("a transaction") };
    let forgeries: &[Forgery<'_, TransactionProof>] = &[
        ("changed receipt", "merkle_path", &|p| p.receipt.receipt.failed_operation = Some(0)),
        ("changed transaction path", "merkle_path", &|p| p.transaction.path[0] = OTHER),
        ("changed body", "wrong_transaction", &|p| p.transaction.signed.body.salt += 1),
        ("receipt of a neighbour", "wrong_transaction", &|p| p.receipt = ledger.receipt(1, 0)),
        ("body of another ledger", "wrong_chain", &|p| {
            p.transaction.signed.body.chain = ChainId(OTHER);
        }),
        ("other signatures", "wrong_witness", &|p| {
            p.transaction.signed = p.transaction.signed.body.clone().sign(&key(2));
        }),
        ("changed height", "value_mismatch", &|p| p.transaction.record.height += 1),
        ("changed time", "value_mismatch", &|p| p.transaction.record.time_ms += 1),
        ("changed position", "value_mismatch", &|p| p.transaction.record.position += 1),
        ("changed record", "receipt_mismatch", &|p| p.transaction.record.author_record = OTHER),
    ];
    add_each(all, ledger, valid, Proof::Transaction, forgeries);
    let Proof::Version(valid) = ledger.version(1, 2, 1, false) else { panic!("a version") };
    let forgeries: &[Forgery<'_, VersionProof>] = &[
        ("version of another transaction", "receipt_mismatch", &|p| {
            p.receipt = ledger.receipt(1, 0);
        }),
        ("version at another index", "merkle_path", &|p| p.index = 0),
    ];
    add_each(all, ledger, valid, Proof::Version, forgeries);
}

fn histories(all: &mut Vectors, ledger: &Ledger) {
    let Proof::Extends(valid) = ledger.extends(1, 3) else { panic!("an extension") };
    let forgeries: &[Forgery<'_, ExtendsProof>] = &[
        ("swapped headers", "not_later", &|p| std::mem::swap(&mut p.earlier, &mut p.later.at)),
        ("changed history path", "merkle_path", &|p| p.later.path[0] = OTHER),
        ("changed consistency path", "merkle_path", &|p| p.consistency[0] = OTHER),
        ("uncertified later header", "not_enough_votes", &|p| p.later.at.certificate.votes.clear()),
    ];
    add_each(all, ledger, valid, Proof::Extends, forgeries);
}

/// Most of these need rows that an honest ledger never has; verification must not rely on that.
fn reversals(all: &mut Vectors, ledger: &Ledger) {
    let wrap = |proof| Proof::Reversal(Box::new(proof));
    let mut later = sample(3);
    later.block(&[&|hash| vec![balance(1, 9, 6, hash)]]);
    let Proof::Transaction(other) = ledger.transaction_proof(1, 2) else { panic!("a transaction") };
    let forgeries: &[Forgery<'_, ReversalProof>] = &[
        ("reversal of another transaction", "wrong_transaction", &|p| p.original = other.clone()),
        ("action as a reversal", "wrong_record", &|p| p.reversal = p.action.clone()),
        ("action at another header", "header_mismatch", &|p| {
            p.action = later.reversal_proof(1, 0, action_id()).action;
        }),
    ];
    add_each(all, ledger, ledger.reversal_proof(1, 0, action_id()), wrap, forgeries);
    let (id, done, stranger) = (action_id(), ActionStatus::Done, ActionId(spread(71)));
    for (name, verdict, id, status, token, position) in [
        ("reversal of another record", "original_mismatch", id, done, 1, 1),
        ("another action", "action_mismatch", stranger, done, 1, 0),
        ("rejected action", "action_not_executed", id, ActionStatus::Rejected, 1, 0),
        ("action in another token", "not_ordered", id, done, 2, 0),
    ] {
        let mut ledger = Ledger::new(3, vec![]);
        ledger.block(&[&|hash| vec![balance(1, 1, 5, hash)]]);
        let mut original = ledger.blocks[1].transactions[0].1.clone();
        original.position = position;
        ledger.block(&[&|hash| {
            let action = action(id, reverse(token, &[original.id], &[]), status, hash);
            vec![action, reversal(&original, 1, hash)]
        }]);
        all.add_plain(name, &ledger, wrap(ledger.reversal_proof(1, 0, id)), verdict);
    }
}

fn ages(all: &mut Vectors, ledger: &Ledger) {
    let file = ProofFile::new(ledger.chain, ledger.block_proof(4, None));
    let time_ms = ledger.at().header.time_ms;
    for (name, now_ms, verdict) in [
        ("at the maximum age", time_ms + 60_000, ACCEPTED),
        ("above the maximum age", time_ms + 60_001, "too_old"),
        ("within the clock skew", time_ms - 300_000, ACCEPTED),
        ("dated in the future", time_ms - 300_001, "in_the_future"),
    ] {
        let max_age = Some(MaxAge { now_ms, age_ms: 60_000 });
        let policy = TrustPolicy { max_age, ..TrustPolicy::default() };
        all.add(name, &ledger.genesis, &file, &policy, verdict);
    }
}

/// For each kind of statement: the proof's name, its subject, and a subject that it must not pass
/// for.
fn subjects(all: &mut Vectors, ledger: &Ledger) {
    let table = Table::WalletStates;
    let row = |token| Subject::Row { table, key: state(token) };
    let range = |from, to| Subject::Range { table, from: state(from), to: state(to) };
    let whole = |number| Subject::Wallet { wallet: wallet_id(number) };
    let about = |number| Subject::AboutWallet { wallet: wallet_id(number) };
    let id = |position: usize| ledger.blocks[1].transactions[position].1.id;
    let reversed = |position| Subject::Row {
        table: Table::Reversals,
        key: RowKey::reversal(id(position), TokenId(1)),
    };
    let key = RowKey::wallet_state(wallet_id(5), TokenId(2));
    let version = |version| Subject::Version { table, key, version };
    let page = TokenRange { first: TokenId(0), last: TokenId(2) };
    let mut proofs = proofs(ledger);
    proofs.push(("first page", ledger.wallet_page(wallet_id(1), page)));
    for (name, right, wrong) in [
        ("state", row(1), row(2)),
        ("state", about(1), whole(1)),
        ("absence", whole(999), whole(1)),
        ("wallet", whole(1), about(2)),
        ("first page", Subject::WalletPage { wallet: wallet_id(1), from: page.first }, whole(1)),
        ("first page", row(2), row(9)),
        ("range", range(1, 2), range(1, 3)),
        ("ranges", row(9), range(0, 9)),
        ("version", version(1), version(2)),
        ("version", version(1), Subject::Row { table, key }),
        ("transaction", Subject::Transaction { id: id(1) }, Subject::Transaction { id: id(0) }),
        ("block", Subject::Block { height: 0 }, Subject::Block { height: 1 }),
        ("extends", Subject::Extends { from: 1, to: 3 }, Subject::Extends { from: 2, to: 3 }),
        ("reversal", reversed(0), reversed(1)),
    ] {
        let (_, proof) = proofs.iter().find(|(known, _)| *known == name).expect("a proof");
        let file = ProofFile::new(ledger.chain, proof.clone());
        for (subject, verdict) in [(right, ACCEPTED), (wrong, "wrong_subject")] {
            let name = format!("{name}, expecting {subject}");
            let policy = TrustPolicy { subject: Some(subject), ..TrustPolicy::default() };
            all.add(&name, &ledger.genesis, &file, &policy, verdict);
        }
    }
}
