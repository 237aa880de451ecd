//! The refunded and reversed parts of a payment, from its row in `refunds`.

use super::history::{History, RowVersion, row_versions};
use super::{PaymentStatus, PaymentStep, PaymentStepKind};
use crate::history::VersionLink;
use kanjo_types::journal::PostingKind;
use kanjo_types::record::RowKey;
use kanjo_types::stored::Location;
use kanjo_types::{Amount, PaymentId, Record, Table};

/// What the payer's ledger knows of the money that a posting has debited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Delivery {
    /// The payee's ledger has sent it back.
    Returned,
    /// The payee has got it. That is so at once unless it is on another ledger.
    #[default]
    Credited,
    /// The payee's ledger has not answered.
    Pending,
}

/// What has gone back of a payment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Returns {
    /// The sum of the refunds, without those that were reversed.
    pub refunded: Amount,
    /// The sum of the reversals and of the seizures that made it good, without what was reinstated.
    pub reversed: Amount,
    /// The part of `reversed` that the payee still owes as a claim, or whose claim was cancelled.
    pub unrecovered: Amount,
    /// Whether the payment has arrived.
    pub delivery: Delivery,
}

impl Returns {
    /// Returns what a row of `refunds` says.
    #[must_use]
    pub fn of(record: &Record) -> Self {
        let Record::Refund(it) = record else { return Self::default() };
        let reversed = Amount(it.reversed.0.saturating_add(it.seized.0));
        let delivery =
            if it.paid == Amount::ZERO { Delivery::Returned } else { Delivery::Credited };
        Self { refunded: it.refunded, reversed, unrecovered: it.unrecovered, delivery }
    }

    /// Returns what is known of a payment at `height` that has no row in `refunds`. `channel` is
    /// the one through which it has left, if it has, and must not be newer than that table.
    #[must_use]
    pub fn none(channel: Option<&Record>, height: u64) -> Self {
        let is_pending = matches!(channel, Some(Record::Channel(it)) if it.is_pending(height));
        let delivery = if is_pending { Delivery::Pending } else { Delivery::Credited };
        Self { delivery, ..Self::default() }
    }

    /// Returns what can still go back of `paid`.
    #[must_use]
    pub fn left_of(self, paid: Amount) -> Amount {
        Amount(paid.0.saturating_sub(self.refunded.0).saturating_sub(self.reversed.0))
    }

    /// Returns the status of `paid`, which a posting of this kind moved.
    #[must_use]
    pub fn status(self, kind: PostingKind, paid: Amount) -> PaymentStatus {
        match (self.reversed.0, self.refunded.0, self.left_of(paid).0) {
            _ if self.delivery == Delivery::Pending => PaymentStatus::Pending,
            _ if self.delivery == Delivery::Returned => PaymentStatus::Returned,
            (1.., _, 0) => PaymentStatus::Reversed,
            (1.., _, _) => PaymentStatus::PartlyReversed,
            (_, 1.., 0) => PaymentStatus::Refunded,
            (_, 1.., _) => PaymentStatus::PartlyRefunded,
            _ if kind == PostingKind::Capture => PaymentStatus::Captured,
            _ => PaymentStatus::Paid,
        }
    }
}

/// The newest version of a payment's row in `refunds`.
#[derive(Debug, Clone, Copy)]
pub struct ReturnRow {
    /// The payment.
    pub payment: PaymentId,
    /// The location of the version; `None` if nothing has ever gone back.
    pub at: Option<Location>,
}

impl ReturnRow {
    /// Returns the height of the version, or 0.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.at.map_or(0, |at| at.height)
    }

    /// Returns the steps by which money went back, oldest first, and whether these are all. The
    /// version must be final.
    ///
    /// # Errors
    /// Fails if `history` does.
    pub fn steps<H: History>(&self, history: &mut H) -> Result<(Vec<PaymentStep>, bool), H::Error> {
        let Some(at) = self.at else { return Ok((Vec::new(), true)) };
        let newest = VersionLink::new(Table::Refunds, RowKey::refund(self.payment), at);
        let versions = row_versions(history, newest)?;
        let is_complete = versions.first().is_some_and(|oldest| oldest.record.version() <= 1);
        let (mut steps, mut previous) = (Vec::new(), is_complete.then(Returns::default));
        for RowVersion { record, transaction } in &versions {
            let after = Returns::of(record);
            // Without its predecessor, a version does not show what changed.
            let Some(before) = previous.replace(after) else { continue };
            let returned = transaction.return_of(self.payment).map(|it| it.amount);
            let changes = [
                (PaymentStepKind::Returned, returned.filter(|_| after.delivery != before.delivery)),
                (PaymentStepKind::Refunded, after.refunded.checked_sub(before.refunded)),
                (PaymentStepKind::RefundReversed, before.refunded.checked_sub(after.refunded)),
                (PaymentStepKind::Reversed, after.reversed.checked_sub(before.reversed)),
                (PaymentStepKind::Reinstated, before.reversed.checked_sub(after.reversed)),
            ];
            for (kind, change) in changes {
                steps.extend(change.filter(|it| it.0 > 0).map(|it| transaction.step(kind, it)));
            }
        }
        Ok((steps, is_complete))
    }
}
