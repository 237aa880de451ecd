//! Recorded transactions, and the versions of a row that they wrote.

use super::{PaymentStep, PaymentStepKind};
use crate::history::VersionLink;
use crate::journal::is_booked;
use kanjo_types::codec::DecodeError;
use kanjo_types::journal::{AccountPair, Item, Posting, PostingKind, Postings, all_postings};
use kanjo_types::split::apportion;
use kanjo_types::stored::{Entry, Location, decode_signed};
use kanjo_types::transaction::{PayRequest, Refund, Reserve, Split};
use kanjo_types::{
    Amount, Operation, Record, ResultCode, ScheduleId, TokenId, TransactionBody, UserId, WalletId,
};
use std::sync::Arc;

/// Maximum number of versions of one row that are read.
const VERSIONS_MAX: usize = 256;

/// The final transactions of a ledger, as one client reads them.
pub trait History {
    /// The error of a failed read.
    type Error;

    /// Returns a transaction, or `None` if its block is not available.
    ///
    /// # Errors
    /// Fails if the block is damaged.
    fn transaction(&mut self, at: Location) -> Result<Option<Arc<StoredTransaction>>, Self::Error>;

    /// Returns whether the client may read a `label` operation of `body`.
    fn may_read_label(&self, body: &TransactionBody, label: &Operation) -> bool;

    /// Returns whether `user` is one of the client's own users.
    fn reads_for(&self, _user: UserId) -> bool {
        false
    }

    /// Returns the location of the oldest known version of a schedule, which has one at `known`.
    /// There is a version for every run, so they must not be followed for each payment.
    ///
    /// # Errors
    /// Fails if a block is damaged.
    fn oldest_version(
        &mut self,
        schedule: ScheduleId,
        known: Location,
    ) -> Result<Location, Self::Error>;
}

/// A recorded transaction with its postings.
#[derive(Debug)]
pub struct StoredTransaction {
    /// The entry of its block.
    pub entry: Entry,
    /// What was signed.
    pub body: TransactionBody,
    /// Its postings or, if there is a `failure`, the payments and holds that it attempted.
    pub postings: Postings,
    /// The reason why the transaction, or the scheduled payment that it ran, failed.
    pub failure: Option<ResultCode>,
}

/// Returns the payments, the refund, the hold or the redemption that an operation asks for. If a
/// split of all that is there fails, the amounts that depend on its total are unknown, and are
/// given as zero.
fn attempts(operation: u32, request: &Operation) -> Vec<Posting> {
    let attempt =
        |kind, token: &TokenId, (from, to): (&WalletId, &WalletId), amount, reference: &str| {
            let accounts = AccountPair::balances(*from, *to);
            Posting {
                operation,
                ..Posting::new(kind, *token, accounts, amount).with_reference(reference)
            }
        };
    match request {
        Operation::Transfer { token, from, to, amount, reference } => {
            vec![attempt(PostingKind::Payment, token, (from, to), *amount, reference)]
        }
        Operation::Reserve(Reserve { token, from, to, amount, reference, .. }) => {
            vec![attempt(PostingKind::Hold, token, (from, to), *amount, reference)]
        }
        Operation::Refund(Refund { token, from, to, amount, reference, .. }) => {
            vec![attempt(PostingKind::Refund, token, (from, to), *amount, reference)]
        }
        Operation::Redeem { .. } => Vec::from_iter(Posting::implied_by(operation, request)),
        Operation::PayRequest(PayRequest { request, token, from, to, amount }) => {
            let payment = attempt(PostingKind::Payment, token, (from, to), *amount, "");
            vec![payment.with_item(Item::Request(*request))]
        }
        Operation::Split(Split { token, from, amount, parts, reference }) => {
            let fixed = || parts.iter().map(|part| part.fixed().unwrap_or_default()).collect();
            let amounts = amount.and_then(|total| apportion(total, parts)).unwrap_or_else(fixed);
            (parts.iter().zip(amounts))
                .map(|(part, it)| {
                    attempt(PostingKind::Split, token, (from, &part.to), it, reference)
                })
                .collect()
        }
        Operation::ProposeBundle { legs, .. } => (legs.iter())
            .map(|it| {
                attempt(
                    PostingKind::Bundle,
                    &it.token,
                    (&it.from, &it.to),
                    it.amount,
                    &it.reference,
                )
            })
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns all that operations ask to be paid, held or redeemed, with the value dates.
#[must_use]
pub fn all_attempts(operations: &[Operation]) -> Postings {
    let mut all = Postings::new();
    let mut value_date = None;
    for (index, operation) in (0..).zip(operations) {
        if let Operation::ValueDate { date } = operation {
            value_date = Some(*date);
        }
        all.extend(attempts(index, operation).into_iter().map(|it| Posting { value_date, ..it }));
    }
    all
}

/// Returns whether a transaction failed only because its order has been paid before. That is no
/// further attempt, so it is neither listed as failed nor reported as declined.
#[must_use]
pub fn is_duplicate(result: ResultCode) -> bool {
    use ResultCode::{AlreadyCaptured, ExternalIdTaken, PaymentRequestPaid};
    matches!(result, ExternalIdTaken | PaymentRequestPaid | AlreadyCaptured)
}

/// Returns whether the `owner` of a wallet signed a transaction. Anyone can name any wallet in one
/// that fails.
#[must_use]
pub fn is_signed_for(body: &TransactionBody, owner: Option<UserId>) -> bool {
    owner.is_some_and(|it| it == body.author || body.parties().contains(&it))
}

/// Returns the scheduled payment that a transaction could not make, and the reason.
fn bounced(entry: &Entry, body: &TransactionBody) -> Option<(Posting, ResultCode)> {
    let [Operation::RunSchedule { .. }] = body.operations.as_slice() else { return None };
    let Record::Schedule(it) = &entry.rows.first()?.record else { return None };
    let result = it.last_attempt.as_ref()?.result;
    let accounts = AccountPair::balances(it.from, it.to);
    let posting = Posting::new(PostingKind::Schedule, it.token, accounts, it.amount);
    let posting = posting.with_reference(&it.reference).with_item(Item::Schedule(it.id));
    (!result.is_ok()).then_some((posting, result))
}

impl StoredTransaction {
    /// Decodes an entry.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if the entry is not from a valid block.
    pub fn new(entry: Entry) -> Result<Self, DecodeError> {
        let body = decode_signed(&entry.raw)?.0.body;
        let (postings, failure) = if is_duplicate(entry.result) {
            (Postings::new(), Some(entry.result))
        } else if !entry.result.is_ok() {
            (all_attempts(&body.operations), Some(entry.result))
        } else if let Some((posting, result)) = bounced(&entry, &body) {
            ([posting].into(), Some(result))
        } else {
            (all_postings(&body.operations, &entry.stored_postings), None)
        };
        Ok(Self { entry, body, postings, failure })
    }

    /// Returns the location of the transaction.
    #[must_use]
    pub fn at(&self) -> Location {
        Location { height: self.entry.record.height, position: self.entry.record.position }
    }

    /// Returns the payments, made or failed, with their numbers.
    pub fn payments(&self) -> impl Iterator<Item = (u32, &Posting)> {
        self.movements().filter(|(_, it)| match self.failure {
            Some(_) => it.kind != PostingKind::Redeem,
            None => it.kind.is_payment(),
        })
    }

    /// Returns the postings that change what a wallet owns, and the attempts that failed, with
    /// their numbers. Setting money aside and releasing it are no movements.
    pub fn movements(&self) -> impl Iterator<Item = (u32, &Posting)> {
        let is_movement = |it: &Posting| {
            it.kind.is_payment() || is_booked(it) && it.from.party().or(it.to.party()).is_some()
        };
        (0..).zip(&self.postings).filter(move |(_, it)| self.failure.is_some() || is_movement(it))
    }

    /// Returns whether a posting from a wallet of `owner` was made, or was attempted with that
    /// user's authority.
    #[must_use]
    pub fn is_genuine(&self, owner: Option<UserId>) -> bool {
        self.entry.result.is_ok() || is_signed_for(&self.body, owner)
    }

    /// Returns the other leg of a payment or refund between two banks. One that failed has no legs.
    #[must_use]
    pub fn other_leg(&self, number: u32) -> Option<&Posting> {
        let leg = self.postings.get(number as usize).filter(|_| self.failure.is_none())?;
        let other = match (leg.from.other_token(), leg.to.other_token()) {
            (Some(_), _) => number.checked_add(1),
            (_, Some(_)) => number.checked_sub(1),
            (None, None) => None,
        };
        self.postings.get(other? as usize)
    }

    /// Returns the fee of the posting with this number. Between banks, it follows the payer's leg.
    #[must_use]
    pub fn fee(&self, number: u32) -> Amount {
        let skipped = self.other_leg(number).is_some_and(|it| it.to.other_token().is_some());
        let next = self.postings.get(number as usize + 1 + usize::from(skipped));
        next.filter(|next| next.kind == PostingKind::Fee).map_or(Amount::ZERO, |fee| fee.amount)
    }

    /// Returns a step that this transaction made.
    #[must_use]
    pub fn step(&self, kind: PaymentStepKind, amount: Amount) -> PaymentStep {
        let (record, Location { height, position }) = (&self.entry.record, self.at());
        let (transaction_id, time_ms) = (record.id, record.time_ms);
        PaymentStep { kind, amount, transaction_id, height, position, time_ms }
    }
}

/// A version of a row.
#[derive(Debug)]
pub struct RowVersion {
    /// The version.
    pub record: Record,
    /// The transaction that wrote it.
    pub transaction: Arc<StoredTransaction>,
}

/// Returns the versions of a row up to `newest`, oldest first. The oldest are missing if their
/// blocks are not available, or if there are too many.
///
/// # Errors
/// Fails if `history` does.
pub fn row_versions<H: History>(
    history: &mut H,
    newest: VersionLink,
) -> Result<Vec<RowVersion>, H::Error> {
    let mut versions = Vec::new();
    let mut next = Some(newest);
    while versions.len() < VERSIONS_MAX
        && let Some(link) = next
        && let Some(transaction) = history.transaction(link.at)?
        && let Some(row) = link.find(&transaction.entry.rows)
    {
        next = VersionLink::before(row);
        versions.push(RowVersion { record: row.record.clone(), transaction: transaction.clone() });
    }
    versions.reverse();
    Ok(versions)
}
