//! An independent check that the past does not change: nothing is dated into the future, a closed
//! period or, unless an action corrects them, the days whose interest was paid.

use kanjo_types::books::BooksRecord;
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::stored::Entry;
use kanjo_types::{Date, Record, TokenId, WalletId};
use std::collections::BTreeMap;

/// The books and accruals, kept from the rows of the blocks.
#[derive(Default)]
pub struct Dates {
    books: BTreeMap<TokenId, BooksRecord>,
    accrued_through: BTreeMap<(WalletId, TokenId), Option<Date>>,
    /// The number of postings that were dated before their day, in books with a closed period.
    pub backdated_after_close: usize,
}

impl Dates {
    /// Checks a transaction against what earlier ones have fixed, and takes note of its rows.
    pub fn check(&mut self, entry: &Entry) {
        let records = || entry.rows.iter().map(|row| &row.record);
        let closed: BTreeMap<_, _> =
            self.books.iter().map(|(token, it)| (*token, it.closed_through)).collect();
        let closed = |token| closed.get(&token).copied().flatten();
        for record in records() {
            let Record::Books(it) = record else { continue };
            let today = Date::at(entry.record.time_ms, &it.zone());
            assert!((closed(it.token)..Some(today)).contains(&it.closed_through));
            self.books.insert(it.token, (**it).clone());
        }
        for posting in &entry.postings().unwrap() {
            self.check_posting(entry, posting, closed(posting.token));
        }
        for record in records() {
            if let Record::Classification(it) = record {
                assert!(Some(it.since) > closed(it.token), "{it:?} is in a closed period");
            } else if let Record::Accrual(it) = record {
                let through = it.paid_through.max(it.charged_through);
                let before = self.accrued_through.insert((it.wallet, it.token), through);
                let is_returned =
                    records().any(|it| matches!(it, Record::Refund(it) if it.left().0 == 0));
                assert!(before <= Some(through) || is_returned, "only a return frees days: {it:?}");
            }
        }
    }

    fn check_posting(&mut self, entry: &Entry, posting: &Posting, closed: Option<Date>) {
        let Some(books) = self.books.get(&posting.token) else {
            return assert_eq!(posting.value_date, None, "a date needs books");
        };
        let today = Date::at(entry.record.time_ms, &books.zone());
        let date = posting.value_date.unwrap_or(today);
        assert!(Some(date) > closed && date <= today, "{posting:?} on {today}, closed {closed:?}");
        if date < today {
            assert_eq!(books.backdated_height, entry.record.height, "{posting:?} is noted");
            self.backdated_after_close += usize::from(closed.is_some());
        }
        if matches!(posting.kind, PostingKind::Booking | PostingKind::Reversal) {
            return;
        }
        let ends_period = matches!(posting.item, Some(Item::Period(it)) if it.period.last == date);
        for through in posting.states().filter_map(|key| *self.accrued_through.get(&key)?) {
            assert!(date > through || ends_period && date == through, "{posting:?} has accrued");
        }
    }
}
