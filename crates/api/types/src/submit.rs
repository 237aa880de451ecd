//! The response to a transaction that was submitted as JSON.
//!
//! # Invariants
//! - Only a successful transaction gets status 200, so a client that checks nothing but the status
//!   never mistakes a failed payment for a paid one.

use crate::{ErrorBody, SubmitOutcome};
use kanjo_types::id::{ActionId, BundleId, OrderId, PaymentRequestId, PendingId, ScheduleId};
use kanjo_types::label::{ExternalIdRecord, LabelSubject};
use kanjo_types::quota::Resource;
use kanjo_types::record::RowKey;
use kanjo_types::transaction::{NewItem, RefusalError};
use kanjo_types::{Operation, ResultCode, TransactionBody, TransactionId, UserId, WalletId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The HTTP status of a transaction that was recorded as failed.
const FAILED_STATUS: u16 = 422;

/// A transaction that succeeded and is final.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Submitted {
    /// Where it was recorded.
    #[serde(flatten)]
    pub outcome: SubmitOutcome,
    /// The items that its operations created, in their order.
    pub created: Vec<Created>,
}

/// An item that an operation created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Created {
    /// Zero-based index of the operation.
    pub operation: u32,
    /// The kind of item.
    pub kind: ItemKind,
    /// The item's id, such as `kjp1…` for a hold.
    #[schema(
        pattern = "^kj[a-z]1[02-9ac-hj-np-z]{32}$",
        examples("kju1symhvn3juc2favnre6xqyms6fyxqm8a6")
    )]
    pub id: String,
}

/// The kind of a [`Created`] item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ItemKind {
    /// A user.
    User,
    /// A wallet.
    Wallet,
    /// A hold.
    Pending,
    /// A bundle.
    Bundle,
    /// A scheduled payment.
    Schedule,
    /// An administrative action.
    Action,
    /// An order in a business zone. It is only accepted: ask `/v1/orders/{id}` for its outcome.
    Order,
    /// A payment request.
    PaymentRequest,
}

/// Returns the items that the operations of `body` create in the transaction `id`. For a replayed
/// outcome, that is the id of the first transaction and not that of `body`.
#[must_use]
pub fn created(body: &TransactionBody, id: TransactionId) -> Vec<Created> {
    let item = |(operation, content): (u32, &Operation)| {
        let (kind, id) = match content.creates()? {
            NewItem::User(access, number) => {
                (ItemKind::User, UserId::derive(body.chain, access, number).to_string())
            }
            NewItem::Wallet(owner, number) => {
                (ItemKind::Wallet, WalletId::derive(body.chain, owner, number).to_string())
            }
            NewItem::Pending => {
                (ItemKind::Pending, PendingId::derive(id, operation, 0).to_string())
            }
            NewItem::Bundle => (ItemKind::Bundle, BundleId::derive(id, operation, 0).to_string()),
            NewItem::Schedule => {
                (ItemKind::Schedule, ScheduleId::derive(id, operation, 0).to_string())
            }
            NewItem::PaymentRequest => {
                (ItemKind::PaymentRequest, PaymentRequestId::derive(id, operation, 0).to_string())
            }
            NewItem::Action => (ItemKind::Action, ActionId::derive(id, operation, 0).to_string()),
            NewItem::Order => (ItemKind::Order, OrderId::derive(id, operation, 0).to_string()),
        };
        Some(Created { operation, kind, id })
    };
    (0..).zip(&body.operations).filter_map(item).collect()
}

/// Explains why the transaction `body` has failed. For a quota, it names those that the failed
/// operation uses.
#[must_use]
pub fn failure_detail(
    body: &TransactionBody,
    result: ResultCode,
    failed_operation: Option<u32>,
) -> String {
    let operation = failed_operation.and_then(|index| body.operations.get(index as usize));
    let Some(operation) = operation.filter(|_| result == ResultCode::QuotaExceeded) else {
        return result.message().to_owned();
    };
    let names: Vec<_> = quotas_used_by(operation).iter().map(|it| it.name()).collect();
    format!(
        "The operation would exceed a signer's quota {}. Finish or delete something, or ask an \
         operator to raise it; 'kanjo user quota USER' shows the usage.",
        names.join(" or ")
    )
}

/// Returns the quotas because of which `operation` can fail with `quota_exceeded`.
fn quotas_used_by(operation: &Operation) -> &'static [Resource] {
    match operation.creates() {
        Some(NewItem::User(..)) => &[Resource::Users],
        Some(NewItem::Wallet(..)) => &[Resource::Wallets],
        Some(NewItem::Pending | NewItem::PaymentRequest) => {
            &[Resource::PendingPayments, Resource::StorageBytes]
        }
        Some(NewItem::Bundle) => &[Resource::Bundles, Resource::StorageBytes],
        Some(NewItem::Schedule) => &[Resource::Schedules, Resource::StorageBytes],
        Some(NewItem::Action) => &[Resource::Proposals, Resource::StorageBytes],
        Some(NewItem::Order) => &[Resource::PendingPayments],
        None if matches!(operation, Operation::Zone { .. }) => &[Resource::PendingPayments],
        // A call can register the address that it pays.
        None if operation.as_contract().is_some() => &[Resource::Users],
        None => match operation {
            Operation::CreateToken(_) => &[Resource::Tokens],
            Operation::SetAttribute { .. } => &[Resource::Attributes, Resource::StorageBytes],
            Operation::Define { .. } => &[Resource::Relations, Resource::StorageBytes],
            _ => &[Resource::StorageBytes],
        },
    }
}

/// Returns the key of the row of `external_ids` that the `label` operation at `index` of `body`
/// would create.
#[must_use]
pub fn taken_external_id(body: &TransactionBody, index: u32) -> Option<RowKey> {
    let (target, label) = body.operations.get(index as usize)?.as_label()?;
    Some(RowKey::external_id(target.subject(body.id()).kind(), label.external_id?, body.author))
}

/// Returns the id of the transaction, user or wallet that has an external id.
#[must_use]
pub fn original_id(original: &ExternalIdRecord) -> String {
    match original.subject {
        LabelSubject::User(user) => user.to_string(),
        LabelSubject::Wallet(wallet) => wallet.to_string(),
        LabelSubject::Payment { transaction, .. } => transaction.to_string(),
    }
}

/// Explains that a request has failed with the result `code`, because it repeats `original`.
#[must_use]
pub fn duplicate_detail(code: &str, original: &str) -> String {
    let remedy = match code == ResultCode::ExternalIdTaken.code() {
        true => " It has the same external id; use another one only for something new.",
        false => "",
    };
    format!("This is a duplicate of {original}, which stands.{remedy}")
}

/// Returns the response for the transaction `body`, which had this outcome.
///
/// # Errors
/// Returns the problem if it was refused or failed. That of a failure has the result as its `code`
/// and includes the outcome.
pub fn answer(body: &TransactionBody, outcome: SubmitOutcome) -> Result<Submitted, ErrorBody> {
    match outcome {
        SubmitOutcome::Refused { refusal, field } => Err(RefusalError::new(refusal, field).into()),
        SubmitOutcome::Recorded { id, result, .. } if result.is_ok() => {
            Ok(Submitted { created: created(body, id), outcome })
        }
        SubmitOutcome::Recorded { result, failed_operation, .. } => {
            let detail = failure_detail(body, result, failed_operation);
            let problem = ErrorBody::new(FAILED_STATUS, result.code(), detail);
            let field = failed_operation.map(|index| format!("operations[{index}]"));
            Err(ErrorBody { field, ..problem }.with_outcome(outcome))
        }
    }
}
