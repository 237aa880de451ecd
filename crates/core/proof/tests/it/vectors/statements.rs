//! Valid and forged statement proofs.

use super::forged::{Forgery, add_each};
use super::{ACCEPTED, Vectors};
use crate::common::{Ledger, genesis, spread};
use kanjo_proof::account_statement::{StatementAnchor, StatementVersion};
use kanjo_proof::payment::PaymentEvidence;
use kanjo_proof::{Fact, Proof, ProofFile, StatementProof, Subject, TrustPolicy};
use kanjo_types::journal::{
    Account, AccountPair, Item, NumberedPosting, Posting, PostingKind, StateJournal,
};
use kanjo_types::record::{RowKey, StateExtra, WalletStateRecord};
use kanjo_types::{
    Amount, Hash, PaymentId, PendingId, Record, Table, TokenId, TransactionId, WalletId,
};

const TOKEN: TokenId = TokenId(1);

fn wallet(number: u64) -> WalletId {
    WalletId(spread(number))
}

/// A ledger in which wallet 1 gets version n + 1 at height 2n, and odd heights are empty. The time
/// of a block is that of the genesis plus its height.
struct History {
    ledger: Ledger,
    versions: Vec<StatementVersion>,
}

impl History {
    /// Creates a history with a genesis balance, a payment, an offsetting pair, a hold on credit,
    /// its capture, and a version without postings. The first payment has the given amount.
    fn new(paid: u128) -> Self {
        let own = Account::Balance(wallet(1));
        let held = Account::Reserved(wallet(1));
        let other = Account::Balance(wallet(2));
        let posting = |kind, from, to, amount| {
            Posting::new(kind, TOKEN, AccountPair { from, to }, Amount(amount))
        };
        let hold = |posting: Posting| posting.with_item(Item::Pending(PendingId(spread(3))));
        let (payment, capture) = (PostingKind::Payment, PostingKind::Capture);
        let mut history = Self::start();
        history.push(
            70,
            0,
            0,
            vec![posting(payment, own, other, paid).with_reference("家賃 \"7\"")],
        );
        history.push(
            70,
            0,
            0,
            vec![posting(payment, other, own, 5), posting(payment, own, other, 5)],
        );
        history.push(0, 20, 90, vec![hold(posting(PostingKind::Hold, own, held, 90))]);
        let release = posting(PostingKind::Release, held, own, 50);
        history.push(30, 0, 0, vec![hold(release), hold(posting(capture, held, other, 40))]);
        history.push(30, 0, 0, Vec::new());
        history.ledger.block(&[]);
        history
    }

    fn start() -> Self {
        let (genesis, balance) = (genesis(3), Amount(100));
        let chain = genesis.chain_id();
        let journal =
            StateJournal::of_genesis(chain, genesis.time_ms, 0, (wallet(1), TOKEN), balance);
        let state = WalletStateRecord {
            wallet: wallet(1),
            token: TOKEN,
            version: 1,
            balance,
            extra: None,
            previous: Hash::ZERO,
            transaction: chain.0,
            wallet_record: Hash::ZERO,
            journal: journal.hash(),
        };
        let ledger = Ledger::with_genesis(genesis, vec![Record::WalletState(state.clone())]);
        Self { ledger, versions: vec![StatementVersion { state, journal }] }
    }

    fn push(&mut self, balance: u128, overdraft: u128, reserved: u128, postings: Vec<Posting>) {
        self.ledger.block(&[]);
        let (last, height) =
            (self.versions.last().unwrap().state.clone(), self.ledger.blocks.len());
        let numbered = |(number, posting)| NumberedPosting { number, posting };
        let journal = StateJournal {
            transaction: TransactionId(Hash([height as u8; 32])),
            height: height as u64,
            position: 0,
            time_ms: self.time_ms(height as u64),
            postings: (0..).zip(postings).map(numbered).collect(),
        };
        let (overdraft, reserved) = (Amount(overdraft), Amount(reserved));
        let state = |transaction| WalletStateRecord {
            version: last.version + 1,
            balance: Amount(balance),
            extra: StateExtra { overdraft, reserved, ..StateExtra::default() }.canonical(),
            previous: Record::WalletState(last.clone()).hash(),
            transaction,
            journal: journal.hash(),
            ..last.clone()
        };
        self.ledger.block(&[&|hash| vec![Record::WalletState(state(hash))]]);
        let state = state(self.ledger.blocks[height].receipts[0].transaction);
        self.versions.push(StatementVersion { state, journal });
    }

    fn time_ms(&self, height: u64) -> u64 {
        self.ledger.genesis.time_ms + height
    }

    fn anchor(&self, version: usize) -> StatementAnchor {
        let key = RowKey::wallet_state(wallet(1), TOKEN);
        let is_current = version == self.versions.len();
        anchor(match is_current {
            true => self.ledger.state(Table::WalletStates, key),
            false => self.ledger.version(2 * (version - 1), 0, 0, false),
        })
    }

    /// Returns a proof for the times of the heights `from..to`, with the versions `first..=last`.
    fn proof(&self, from: u64, to: u64, first: usize, last: usize) -> StatementProof {
        StatementProof {
            wallet: wallet(1),
            token: TOKEN,
            from_ms: self.time_ms(from),
            to_ms: self.time_ms(to),
            after: None,
            anchor: self.anchor(last),
            versions: self.versions[first - 1..last].to_vec(),
        }
    }

    /// Returns the proof that wallet 1 never held token 2.
    fn unused(&self) -> StatementProof {
        let token = TokenId(2);
        let absence =
            self.ledger.absence(Table::WalletStates, RowKey::wallet_state(wallet(1), token));
        StatementProof {
            token,
            anchor: anchor(absence),
            versions: Vec::new(),
            ..self.proof(0, 9, 1, 1)
        }
    }

    /// Returns the two pages of the statement for the heights 1 to 8.
    fn pages(&self) -> [StatementProof; 2] {
        [self.proof(1, 9, 1, 3), StatementProof { after: Some(3), ..self.proof(1, 9, 3, 6) }]
    }
}

fn anchor(proof: Proof) -> StatementAnchor {
    match proof {
        Proof::State(proof) => StatementAnchor::State(proof),
        Proof::Absence(proof) => StatementAnchor::Absence(proof),
        Proof::Version(proof) => StatementAnchor::Version(proof.into()),
        other => panic!("{other:?}"),
    }
}

fn wrap(proof: StatementProof) -> Proof {
    Proof::Statement(proof.into())
}

/// Returns valid proofs, each with its opening and closing balance, the number of its lines, the
/// next page, and whether it is final.
fn valid(history: &History) -> Vec<(&'static str, StatementProof, &'static str)> {
    let [first, second] = history.pages();
    let mut joined = first.clone();
    joined.append(second.clone());
    vec![
        ("statement", history.proof(2, 8, 1, 5), "100 -20 5 None true"),
        ("statement from the genesis", history.proof(0, 1, 1, 2), "0 100 1 None true"),
        ("statement that ends at the header", history.proof(7, 11, 4, 6), "-20 30 3 None true"),
        ("statement that is not over", history.proof(7, 12, 4, 6), "-20 30 3 None false"),
        ("statement between two versions", history.proof(3, 4, 2, 3), "70 70 0 None true"),
        ("statement of the future", history.proof(50, 60, 6, 6), "30 30 0 None false"),
        ("statement of an unused token", history.unused(), "0 0 0 None true"),
        ("first page of a statement", first, "100 70 3 Some(3) false"),
        ("last page of a statement", second, "70 30 5 None true"),
        ("joined pages of a statement", joined, "100 30 8 None true"),
    ]
}

pub(super) fn add(all: &mut Vectors) {
    let history = History::new(30);
    for (name, proof, _) in valid(&history) {
        all.add_plain(name, &history.ledger, wrap(proof), ACCEPTED);
    }
    forgeries(all, &history);
    subjects(all, &history);
    let wrong = History::new(31);
    let proof = wrap(wrong.proof(2, 8, 1, 5));
    all.add_plain(
        "certified postings that do not add up",
        &wrong.ledger,
        proof,
        "journal_mismatch",
    );
}

fn forgeries(all: &mut Vectors, history: &History) {
    let time_ms = |height| history.time_ms(height);
    let forgeries: &[Forgery<'_, StatementProof>] = &[
        ("entry omitted", "journal_mismatch", &|p| p.versions[1].journal.postings.clear()),
        ("entry altered", "journal_mismatch", &|p| {
            p.versions[1].journal.postings[0].posting.reference.clear()
        }),
        ("offsetting entries omitted", "journal_mismatch", &|p| {
            p.versions[2].journal.postings.clear()
        }),
        ("entry dated before the range", "journal_mismatch", &|p| {
            p.versions.remove(0);
            p.versions[0].journal.time_ms -= 1;
        }),
        ("entry altered with its hash", "broken_list", &|p| {
            p.versions[2].journal.postings.clear();
            p.versions[2].state.journal = p.versions[2].journal.hash();
        }),
        ("opening balance altered", "broken_list", &|p| p.versions[0].state.balance = Amount(1)),
        ("version skipped", "broken_list", &|p| drop(p.versions.remove(2))),
        ("statement without its last version", "broken_list", &|p| drop(p.versions.pop())),
        ("statement without versions", "broken_list", &|p| p.versions.clear()),
        ("statement cut at its start", "truncated_range", &|p| drop(p.versions.remove(0))),
        ("page after another version", "truncated_range", &|p| p.after = Some(2)),
        ("page that does not advance", "truncated_range", &|p| *p = history.proof(2, 8, 1, 1)),
        ("statement with an earlier entry", "outside_range", &|p| p.from_ms = time_ms(3)),
        ("statement with a later entry", "outside_range", &|p| p.to_ms = time_ms(6)),
        ("page after the range", "outside_range", &|p| {
            *p = StatementProof { after: Some(6), ..history.proof(2, 8, 6, 6) };
        }),
        ("statement of no time", "invalid_range", &|p| p.to_ms = p.from_ms),
        ("statement of another wallet", "wrong_record", &|p| p.wallet = wallet(2)),
        ("statement of another token", "wrong_record", &|p| p.token = TokenId(2)),
        ("statement denied by another absence", "wrong_record", &|p| {
            *p = StatementProof { token: TOKEN, ..history.unused() };
        }),
        ("old version passed off as current", "state_root_mismatch", &|p| {
            p.versions.truncate(2);
            p.anchor = history.anchor(6);
            let StatementAnchor::State(anchor) = &mut p.anchor else { panic!("a state") };
            anchor.row.record = Record::WalletState(p.versions[1].state.clone());
        }),
    ];
    add_each(all, &history.ledger, history.proof(2, 8, 1, 5), wrap, forgeries);
}

fn subjects(all: &mut Vectors, history: &History) {
    let [first, second] = history.pages();
    let StatementProof { wallet, token, from_ms, to_ms, .. } = first;
    let whole = |to_ms| Subject::Statement { wallet, token, from_ms, to_ms };
    let page = |after| Subject::StatementPage { wallet, token, from_ms, to_ms, after };
    let complete = history.proof(1, 9, 1, 6);
    for (name, proof, subject, verdict) in [
        ("whole statement", &complete, whole(to_ms), ACCEPTED),
        ("statement of another range", &complete, whole(to_ms + 1), "wrong_subject"),
        ("statement cut at its end", &first, whole(to_ms), "wrong_subject"),
        ("last page passed off as the statement", &second, whole(to_ms), "wrong_subject"),
        ("expected first page", &first, page(None), ACCEPTED),
        ("expected later page", &second, page(Some(3)), ACCEPTED),
        ("page that does not join up", &second, page(Some(2)), "wrong_subject"),
    ] {
        let file = ProofFile::new(history.ledger.chain, wrap(proof.clone()));
        let policy = TrustPolicy { subject: Some(subject), ..TrustPolicy::default() };
        all.add(name, &history.ledger.genesis, &file, &policy, verdict);
    }
}

#[test]
fn a_statement_has_its_balances_and_says_whether_it_is_complete() {
    let history = History::new(30);
    for (name, proof, expected) in valid(&history) {
        let statement = wrap(proof).check(&history.ledger.genesis).expect(name);
        let Fact::Statement(it) = &statement.fact else { panic!("a statement") };
        let (opening, closing, lines) = (it.opening.balance, it.closing.balance, it.lines.len());
        assert_eq!(
            format!("{opening} {closing} {lines} {:?} {}", it.next, it.is_final),
            expected,
            "{name}"
        );
        let text = statement.to_string();
        assert_eq!(text.contains("only one page"), name.contains("page of"), "{text}");
        assert_eq!(text.contains("is not over"), expected.ends_with("None false"), "{text}");
    }
}

#[test]
fn payment_evidence_proves_only_a_payment_of_its_own_block() {
    let history = History::new(30);
    let evidence = |version: usize| {
        let StatementAnchor::Version(proof) = history.anchor(version) else { panic!("a version") };
        PaymentEvidence::new(*proof, history.versions[version - 1].journal.clone()).unwrap()
    };
    let (valid, other) = (evidence(5), evidence(3));
    let (header, transaction) = (valid.header.hash(), valid.version.journal.transaction);
    let id = |posting| PaymentId { transaction, posting };
    assert_eq!(valid.check(header, id(1)).map(|it| it.amount), Some(Amount(40)));
    assert_eq!(valid.check(header, id(0)), None, "a release is not a payment");
    assert_eq!(valid.check(other.header.hash(), id(1)), None);
    assert_eq!(other.check(other.header.hash(), id(1)), None, "another transaction");
    let mut forged = valid;
    forged.version.journal.postings[1].posting.amount = Amount(41);
    assert_eq!(forged.check(header, id(1)), None);
    forged.version.state.journal = forged.version.journal.hash();
    assert_eq!(forged.check(header, id(1)), None);
}
