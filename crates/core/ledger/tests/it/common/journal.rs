//! An independent check of the journal: books that are kept from the lines alone must agree with
//! every row of the ledger.

use kanjo_types::journal::{
    Account, Item, JournalLine, Posting, PostingIndex, PostingKind, Side, StateJournal, block_lines,
};
use kanjo_types::stored::{Block, Entry, Row};
use kanjo_types::{PaymentId, Record, TokenId, codec};
use std::collections::{BTreeMap, BTreeSet};

/// The balance of every account, modulo 2¹²⁸.
#[derive(Default)]
pub struct Books {
    balances: BTreeMap<(TokenId, Vec<u8>), u128>,
    /// What each token has received from each other bank, less what it has sent, modulo 2¹²⁸.
    positions: BTreeMap<(TokenId, TokenId), u128>,
    /// The kinds of postings so far.
    pub kinds: BTreeSet<&'static str>,
}

impl Books {
    fn of(&self, token: TokenId, account: Account) -> u128 {
        self.balances.get(&(token, codec::to_bytes(&account))).copied().unwrap_or(0)
    }

    /// Books the lines of a block, and compares the result with the rows of each transaction.
    pub fn check(&mut self, block: &Block) {
        let lines = block_lines(block).expect("a valid block");
        let at = |position| {
            lines.iter().filter(move |line| line.position == position).collect::<Vec<_>>()
        };
        if block.header.height == 0 {
            self.check_transaction(&at(0), &block.genesis_rows);
        }
        for entry in &block.entries {
            self.check_transaction(&at(entry.record.position), &entry.rows);
            let postings = entry.postings().unwrap();
            let index = PostingIndex::new(&postings);
            for state in entry.rows.iter().filter_map(Row::state) {
                assert_eq!(
                    state.journal,
                    StateJournal::new(&entry.record, &index, state.key()).hash()
                );
            }
            check_items(entry, &postings);
            for (payment, fee) in postings.iter().zip(postings.iter().skip(1)) {
                let is_charged = payment.kind.is_payment()
                    || matches!(payment.kind, PostingKind::Bridge | PostingKind::Settlement);
                let is_its_fee = is_charged && payment.from == fee.from;
                assert!(fee.kind != PostingKind::Fee || is_its_fee, "a fee follows its payment");
            }
        }
    }

    fn check_transaction(&mut self, lines: &[&JournalLine], rows: &[Row]) {
        let mut sums = BTreeMap::<TokenId, u128>::new();
        for line in lines {
            let (token, amount) = (line.posting.token, line.posting.amount.0);
            assert!(amount > 0 && line.account() != line.counterparty());
            self.kinds.insert(line.posting.kind.name());
            let change = if line.side == Side::Credit { amount } else { amount.wrapping_neg() };
            let balance =
                self.balances.entry((token, codec::to_bytes(&line.account()))).or_default();
            for total in [balance, sums.entry(token).or_default()] {
                *total = total.wrapping_add(change);
            }
            if let Some(other) = line.account().other_token() {
                let position = self.positions.entry((token, other)).or_default();
                *position = position.wrapping_sub(change);
            }
            let running = line
                .after
                .map(|it| (it.balance.gain().wrapping_sub(it.balance.loss()), it.reserved.0));
            let booked = |wallet| {
                (
                    self.of(token, Account::Balance(wallet)),
                    self.of(token, Account::Reserved(wallet)),
                )
            };
            assert_eq!(running, line.account().wallet().map(booked), "running balances");
        }
        assert!(sums.values().all(|sum| *sum == 0), "debits equal credits in every token");
        assert!(
            sums.keys().all(|token| self.of(*token, Account::Clearing) == 0),
            "clearing is zero"
        );
        let negated =
            |(token, other)| self.positions.get(&(other, token)).map(|it| it.wrapping_neg());
        assert!(self.positions.iter().all(|(key, it)| negated(*key) == Some(*it)), "both legs");
        self.check_rows(rows);
    }

    fn check_rows(&self, rows: &[Row]) {
        for row in rows {
            match &row.record {
                Record::WalletState(it) => {
                    let balance = it.balance.0.wrapping_sub(it.extra().overdraft.0);
                    assert_eq!(self.of(it.token, Account::Balance(it.wallet)), balance);
                    assert_eq!(
                        self.of(it.token, Account::Reserved(it.wallet)),
                        it.extra().reserved.0
                    );
                }
                Record::Token(it) => {
                    let by_issuer = self.of(it.id, Account::Issuance).wrapping_neg();
                    let positions = self.positions.iter().filter(|(key, _)| key.0 == it.id);
                    let supply = positions.fold(by_issuer, |sum, (_, it)| sum.wrapping_add(*it));
                    assert_eq!(it.issued.0 - it.redeemed.0, supply, "deposits + net position");
                }
                Record::Interbank(it) => {
                    let position = self.positions.get(&(it.token, it.other)).unwrap_or(&0);
                    assert_eq!(it.received.total.0.wrapping_sub(it.sent.total.0), *position);
                }
                Record::Netting(it) => {
                    assert_eq!(self.of(it.token, Account::Netting(it.id)), it.held.0)
                }
                _ => {}
            }
        }
    }
}

/// Asserts that the payment of a request is the one that its row names, and that no capture exceeds
/// what its hold records.
fn check_items(entry: &Entry, postings: &[Posting]) {
    let records = || entry.rows.iter().map(|row| &row.record);
    for (number, posting) in (0..).zip(postings) {
        let id = PaymentId { transaction: entry.record.id, posting: number };
        let is_recorded = match (posting.kind, posting.item) {
            // Of a payment between banks, the row names the payee's leg.
            _ if matches!(posting.to, Account::Interbank { .. }) => true,
            (PostingKind::Payment, Some(Item::Request(request))) => records().any(|it| {
                matches!(it, Record::PaymentRequest(it)
                    if (it.id, it.payment, it.amount) == (request, Some(id), posting.amount))
            }),
            (PostingKind::Capture, Some(Item::Pending(hold))) => records().any(|it| {
                matches!(it, Record::Pending(it) if it.id == hold && it.captured >= posting.amount)
            }),
            _ => true,
        };
        assert!(is_recorded, "{posting:?}");
    }
}
