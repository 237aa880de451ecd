//! A recorded transaction, decoded once for all its [movements](Movement).

use super::{Movement, PaymentStep, PaymentStepKind};
use kanjo_types::codec::DecodeError;
use kanjo_types::journal::{AccountPair, Item, Posting, PostingKind, Postings, all_postings};
use kanjo_types::split::apportion;
use kanjo_types::stored::{Entry, Location, decode_signed};
use kanjo_types::transaction::{PayRequest, Refund, Reserve, Split};
use kanjo_types::{
    Amount, Operation, PaymentId, Record, ResultCode, TokenId, TransactionBody, UserId, WalletId,
};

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

/// Returns the payments or the one other posting that an operation asks for. If a split of all
/// that is there fails, the amounts that depend on its total are unknown, and are given as zero.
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
        Operation::Issue { .. } | Operation::Redeem { .. } => {
            Vec::from_iter(Posting::implied_by(operation, request))
        }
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

/// Returns all that operations ask to be paid, held, redeemed or issued, with the value dates.
/// Issuances come last, because the others have ids from a release that did not number those.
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
    all.sort_by_key(|it| it.kind == PostingKind::Issue);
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

    /// Returns the movement whose posting has this number, if that posting is one.
    #[must_use]
    pub fn movement(&self, number: u32) -> Option<Movement<'_>> {
        Movement::new(self, number)
    }

    /// Returns the movements in order. One between banks comes twice, once as each of its legs.
    pub fn movements(&self) -> impl DoubleEndedIterator<Item = Movement<'_>> {
        let count = u32::try_from(self.postings.len()).unwrap_or(u32::MAX);
        (0..count).filter_map(|number| self.movement(number))
    }

    /// Returns those of the [movements](Self::movements) that [are payments](Movement::is_payment).
    pub fn payments(&self) -> impl Iterator<Item = Movement<'_>> {
        self.movements().filter(|it| it.is_payment())
    }

    /// Returns the posting with which this transaction has given `payment` back to its payer,
    /// because the payee's ledger had refused it.
    #[must_use]
    pub fn return_of(&self, payment: PaymentId) -> Option<&Posting> {
        let mut returns = self.postings.iter().filter(|it| it.kind == PostingKind::Return);
        returns.find(|it| it.item == Some(Item::Payment(payment)))
    }

    /// Returns a step that this transaction made.
    #[must_use]
    pub fn step(&self, kind: PaymentStepKind, amount: Amount) -> PaymentStep {
        let (record, Location { height, position }) = (&self.entry.record, self.at());
        let (transaction_id, time_ms) = (record.id, record.time_ms);
        PaymentStep { kind, amount, transaction_id, height, position, time_ms }
    }
}
