//! The refunded and reversed parts of a payment, from the rows of `refunds` and `reversals`.
//!
//! A partial reversal is counted in the payment's row of refunds. A whole reversal, and one that
//! followed money through the payment, are recorded only per transaction and wallet.
//!
//! # Invariant
//! The two parts together never exceed the payment.

use super::history::{History, RowVersion, StoredTransaction, row_versions};
use super::{PaymentStatus, PaymentStep, PaymentStepKind};
use crate::history::VersionLink;
use kanjo_types::journal::{Posting, PostingKind};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::ReversalKind;
use kanjo_types::stored::Location;
use kanjo_types::{Amount, PaymentId, Record, Table, WalletId};
use std::borrow::Borrow;

/// What has gone back of a payment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Returns {
    /// The sum of the refunds, without those that were reversed.
    pub refunded: Amount,
    /// The sum of the reversals, including what the payee still owes as a claim.
    pub reversed: Amount,
}

impl Returns {
    fn of(record: &Record) -> Self {
        match record {
            Record::Refund(it) => Self { refunded: it.refunded, reversed: it.reversed },
            _ => Self::default(),
        }
    }

    fn left_of(self, paid: Amount) -> u128 {
        paid.0.saturating_sub(self.refunded.0).saturating_sub(self.reversed.0)
    }

    /// Returns the status of `paid`, which a posting of this kind moved.
    #[must_use]
    pub fn status(self, kind: PostingKind, paid: Amount) -> PaymentStatus {
        match (self.reversed.0, self.refunded.0, self.left_of(paid)) {
            (1.., _, 0) => PaymentStatus::Reversed,
            (1.., _, _) => PaymentStatus::PartlyReversed,
            (_, 1.., 0) => PaymentStatus::Refunded,
            (_, 1.., _) => PaymentStatus::PartlyRefunded,
            _ if kind == PostingKind::Capture => PaymentStatus::Captured,
            _ => PaymentStatus::Paid,
        }
    }
}

/// A version of the row of reversals, as far as it concerns one payee.
#[derive(Debug, Clone, Copy)]
struct Reversal {
    is_whole: bool,
    /// What all reversals of the transaction have taken from the payee.
    taken: u128,
    at: Location,
}

/// The rows that say what has gone back of one payment.
#[derive(Debug, Clone, Copy)]
pub struct ReturnRows {
    paid: Amount,
    payee: Option<WalletId>,
    keys: [(Table, RowKey); 2],
    refund: Option<(Returns, Location)>,
    reversal: Option<Reversal>,
    /// The partial reversals of the transaction's other postings to the payee.
    others_reversed: u128,
    /// What is left of the earlier ones among those. Followed money is taken from them first.
    earlier_left: u128,
}

impl ReturnRows {
    /// Reads the rows of a posting of `transaction` with `lookup`, which also returns the location
    /// of a row's version.
    ///
    /// # Errors
    /// Fails if `lookup` does.
    pub fn read<R: Borrow<Record>, E>(
        transaction: &StoredTransaction,
        number: u32,
        posting: &Posting,
        mut lookup: impl FnMut(Table, RowKey) -> Result<Option<(R, Location)>, E>,
    ) -> Result<Self, E> {
        let id = transaction.entry.record.id;
        let refund_key = |posting| RowKey::refund(PaymentId { transaction: id, posting });
        let keys = [
            (Table::Refunds, refund_key(number)),
            (Table::Reversals, RowKey::reversal(id, posting.token)),
        ];
        let (paid, payee, refund, reversal) = (posting.amount, posting.to.wallet(), None, None);
        let mut rows =
            Self { paid, payee, keys, refund, reversal, others_reversed: 0, earlier_left: 0 };
        for (table, key) in keys {
            if let Some((record, at)) = lookup(table, key)? {
                rows.set(record.borrow(), at);
            }
        }
        if rows.reversal.is_none() {
            return Ok(rows);
        }
        let is_sibling = |(other, it): &(u32, &Posting)| {
            *other != number
                && (it.token, it.to.wallet()) == (posting.token, payee)
                && it.from.wallet() != payee
        };
        for (other, sibling) in (0..).zip(&transaction.postings).filter(is_sibling) {
            let row = lookup(Table::Refunds, refund_key(other))?;
            let returns = row.map(|(record, _)| Returns::of(record.borrow())).unwrap_or_default();
            let left = if other < number { returns.left_of(sibling.amount) } else { 0 };
            rows.others_reversed = rows.others_reversed.saturating_add(returns.reversed.0);
            rows.earlier_left = rows.earlier_left.saturating_add(left);
        }
        Ok(rows)
    }

    fn set(&mut self, record: &Record, at: Location) {
        let Record::Reversal(it) = record else {
            self.refund = Some((Returns::of(record), at));
            return;
        };
        let of_payee = it.moves.iter().find(|it| Some(it.wallet) == self.payee);
        let (is_whole, taken) =
            (it.kind == ReversalKind::Reversed, of_payee.map_or(0, |it| it.taken.0));
        self.reversal = Some(Reversal { is_whole, taken, at });
    }

    fn locations(&self) -> [Option<Location>; 2] {
        [self.refund.map(|(_, at)| at), self.reversal.map(|it| it.at)]
    }

    /// Returns the height of the newest of the rows, or 0.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.locations().into_iter().flatten().max().map_or(0, |at| at.height)
    }

    /// Returns what reversals have taken from the payee without saying from which payment.
    fn uncounted(&self) -> u128 {
        let (own, _) = self.refund.unwrap_or_default();
        let taken = self.reversal.map_or(0, |it| it.taken);
        taken.saturating_sub(own.reversed.0).saturating_sub(self.others_reversed)
    }

    /// Returns the largest refund that the ledger accepts.
    #[must_use]
    pub fn refundable(&self) -> Amount {
        if self.reversal.is_some_and(|it| it.is_whole) {
            return Amount::ZERO;
        }
        let (own, _) = self.refund.unwrap_or_default();
        Amount(own.left_of(self.paid).saturating_sub(self.uncounted()))
    }

    /// Returns what has gone back.
    #[must_use]
    pub fn returns(&self) -> Returns {
        let (own, _) = self.refund.unwrap_or_default();
        let Some(Reversal { is_whole, .. }) = self.reversal else { return own };
        let more = match is_whole {
            true => u128::MAX,
            false => self.uncounted().saturating_sub(self.earlier_left),
        };
        Returns { reversed: Amount(own.reversed.0 + more.min(own.left_of(self.paid))), ..own }
    }

    /// Returns the steps by which money went back, oldest first, and whether these are all. The
    /// rows must be final.
    ///
    /// # Errors
    /// Fails if `history` does.
    pub fn steps<H: History>(&self, history: &mut H) -> Result<(Vec<PaymentStep>, bool), H::Error> {
        // Up to this location, a version of one of the rows is missing.
        let (mut versions, mut unknown_to) = (Vec::new(), None);
        let mut rows = Self { refund: None, reversal: None, ..*self };
        for ((table, key), at) in self.keys.into_iter().zip(self.locations()) {
            let Some(at) = at else { continue };
            let found = row_versions(history, VersionLink::new(table, key, at))?;
            match found.first() {
                None => return Ok((Vec::new(), false)),
                Some(oldest) if oldest.record.version() <= 1 => {}
                Some(oldest) => unknown_to = unknown_to.max(Some(oldest.transaction.at())),
            }
            versions.extend(found);
        }
        versions.sort_by_key(|it| it.transaction.at());
        let mut steps = Vec::new();
        for written in versions.chunk_by(|a, b| a.transaction.at() == b.transaction.at()) {
            let Some(RowVersion { transaction, .. }) = written.first() else { continue };
            let before = rows.returns();
            written.iter().for_each(|it| rows.set(&it.record, transaction.at()));
            let after = rows.returns();
            let changes = [
                (PaymentStepKind::Refunded, after.refunded.checked_sub(before.refunded)),
                (PaymentStepKind::RefundReversed, before.refunded.checked_sub(after.refunded)),
                (PaymentStepKind::Reversed, after.reversed.checked_sub(before.reversed)),
            ];
            for (kind, change) in changes {
                let change = change.filter(|it| it.0 > 0 && Some(transaction.at()) > unknown_to);
                steps.extend(change.map(|amount| transaction.step(kind, amount)));
            }
        }
        Ok((steps, unknown_to.is_none()))
    }
}
