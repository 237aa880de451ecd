//! Payments: the lookup by id, with the evidence for a refund, and the search by external id.

use super::access::Caller;
use super::accounts::keys_after;
use super::error::ApiError;
use super::extract::{Path, Query};
use super::lookup::{blocking, parse, wait_final};
use super::proof::state_version_proof;
use super::transaction::{find_location, withheld_transaction};
use super::{Api, ApiResult};
use crate::persist::blocks::HistoryError;
use crate::query::journal::{labels, token_unit};
use axum::Json;
use axum::extract::State;
use kanjo_api::journal::{OperationLabel, PaymentPage, PaymentView, TokenUnit};
use kanjo_api::schema;
use kanjo_ledger::state::table::Row as _;
use kanjo_proof::payment::PaymentEvidence;
use kanjo_types::journal::{Item, Posting, PostingIndex, PostingKind, Postings, StateJournal};
use kanjo_types::label::{LabelKind, LabelSubject};
use kanjo_types::record::{RowKey, TransactionRecord};
use kanjo_types::stored::{Block, Location, decode_signed};
use kanjo_types::{
    Amount, BundleId, Operation, PaymentId, PendingId, Record, Table, TransactionBody,
    TransactionId, UserId, codec,
};
use serde::Deserialize;
use std::sync::Arc;

fn unknown_payment() -> ApiError {
    ApiError::not_found("unknown_payment", "No final block holds a payment with this id.", "id")
}

/// A recorded transaction with its postings.
struct StoredTransaction {
    block: Block,
    record: TransactionRecord,
    body: TransactionBody,
    postings: Postings,
}

impl StoredTransaction {
    fn read(api: &Api, at: Location) -> Result<Self, HistoryError> {
        let block = api.reader.store.log.read(at.height)?;
        let parts = block.entries.get(at.position as usize).and_then(|entry| {
            Some((
                entry.record.clone(),
                decode_signed(&entry.raw).ok()?.0.body,
                entry.postings().ok()?,
            ))
        });
        let (record, body, postings) =
            parts.ok_or(HistoryError::NoSuchVersion { height: at.height })?;
        Ok(Self { block, record, body, postings })
    }

    fn label(&self, api: &Api, caller: &Caller, operation: u32) -> Option<OperationLabel> {
        labels(&api.reader.ledger, caller.0.viewer(), &self.body).remove(&operation)
    }

    /// Returns the payments that the client signed for, made or received, with their numbers.
    fn payments(&self, api: &Api, caller: &Caller) -> Vec<(u32, &Posting)> {
        let mut signers = std::iter::once(&self.body.author).chain(self.body.parties());
        let is_signer = signers.any(|signer| caller.0.viewer().may_read_user(*signer));
        caller.ask(api, |viewer, rows| {
            let is_visible = |posting: &Posting| {
                // Anyone may net queued payments, which gives no right to read them.
                (is_signer && posting.kind != PostingKind::Netting)
                    || posting.states().any(|(wallet, _)| viewer.may_read_wallet(rows, wallet))
            };
            let all = (0..).zip(&self.postings);
            all.filter(|(_, posting)| posting.kind.is_payment() && is_visible(posting)).collect()
        })
    }

    /// Returns a payment without its label and evidence, and the height that its refunds reflect.
    fn view(&self, api: &Api, (number, posting): (u32, &Posting)) -> Option<(PaymentView, u64)> {
        let id = PaymentId { transaction: self.record.id, posting: number };
        let ledger = api.reader.ledger.read();
        let TokenUnit { id: token, symbol, decimals } = token_unit(&ledger, posting.token)?;
        let row = ledger.auxiliary(Table::Refunds).get(&RowKey::refund(id));
        let refunded = match row.map(|row| &row.record) {
            Some(Record::Refund(record)) => record.refunded,
            _ => Amount::ZERO,
        };
        let fee =
            self.postings.get(number as usize + 1).filter(|next| next.kind == PostingKind::Fee);
        let view = PaymentView {
            id,
            transaction_id: id.transaction,
            height: self.record.height,
            time_ms: self.record.time_ms,
            operation: posting.operation,
            kind: posting.kind,
            token,
            symbol,
            decimals,
            from: posting.from.wallet()?,
            to: posting.to.wallet()?,
            amount: posting.amount,
            fee: fee.map_or(Amount::ZERO, |fee| fee.amount),
            refunded,
            reference: posting.reference.clone(),
            item: posting.item.map(|item| item.to_string()),
            label: None,
            evidence: None,
        };
        Some((view, row.map_or(0, |row| row.location().height)))
    }

    /// Returns the evidence of a payment, if the client may read the receiver's balance.
    fn evidence(
        &self,
        api: &Api,
        caller: &Caller,
        payment: &PaymentView,
    ) -> Result<Option<String>, ApiError> {
        if !caller.ask(api, |viewer, rows| viewer.may_read_wallet(rows, payment.to)) {
            return Ok(None);
        }
        let (key, record) = ((payment.to, payment.token), &self.record);
        let proof = state_version_proof(
            &self.block,
            key,
            Location { height: record.height, position: record.position },
        )?;
        let journal = StateJournal::new(record, &PostingIndex::new(&self.postings), key);
        Ok(PaymentEvidence::new(proof, journal)
            .map(|evidence| hex::encode(codec::to_bytes(&evidence))))
    }
}

/// Returns a payment, with the sum of its refunds and the evidence that a `refund` operation needs.
#[utoipa::path(get, path = "/v1/payments/{id}", tag = "journal", operation_id = "get_payment",
    params(("id" = String, Path, pattern = "^[0-9a-f]{64}(-[0-9]+)?$",
        description = "The payment's id, or the id of a transaction that made exactly one payment.")),
    responses((status = 200, body = PaymentView, description = "The payment."), (status = 404), (status = 410)))]
pub(super) async fn payment(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
) -> ApiResult<PaymentView> {
    let (id, number): (TransactionId, _) = match id.contains('-') {
        true => parse(&id, "id").map(|id: PaymentId| (id.transaction, Some(id.posting)))?,
        false => (parse(&id, "id")?, None),
    };
    let (at, shared) = (find_location(&api, id).await?.ok_or_else(unknown_payment)?, api.clone());
    let (view, height) = blocking(move || {
        let (api, transaction) = (&shared, StoredTransaction::read(&shared, at)?);
        let mut payments = transaction.payments(api, &caller);
        payments.retain(|(found, _)| number.is_none_or(|number| number == *found));
        let found = match payments.as_slice() {
            [] if caller.reads_ledger() => return Err(unknown_payment()),
            [] => return Err(withheld_transaction(api, unknown_payment())),
            [payment] => transaction.view(api, *payment),
            [(first, _), ..] => {
                let message = format!(
                    "The transaction made several payments; specify one, such as {id}-{first}."
                );
                return Err(ApiError::bad_request(message, "id"));
            }
        };
        let (mut view, height) = found.ok_or(HistoryError::NoSuchVersion { height: at.height })?;
        view.label = transaction.label(api, &caller, view.operation);
        view.evidence = transaction.evidence(api, &caller, &view)?;
        Ok((view, height))
    })
    .await?;
    wait_final(&api, height).await?;
    Ok(Json(view))
}

#[derive(Debug, Deserialize)]
pub(super) struct PaymentQuery {
    external_id: String,
    namespace: Option<UserId>,
}

/// Returns the location and index of the operation that has an external id.
fn labelled_operation(
    api: &Api,
    caller: &Caller,
    query: &PaymentQuery,
) -> Result<Option<(Location, u32)>, ApiError> {
    let (ledger, viewer) = (api.reader.ledger.read(), caller.0.viewer());
    let rows = ledger.auxiliary(Table::ExternalIds);
    let key = |namespace| RowKey::external_id(LabelKind::Payment, &query.external_id, namespace);
    let keys: Vec<RowKey> = match query.namespace {
        Some(user) => viewer.may_read_user(user).then(|| key(user)).into_iter().collect(),
        None if viewer.reads_ledger() => {
            let (first, last) = (key(UserId::default()), key(UserId([u8::MAX; 16])));
            keys_after(rows, first).take_while(|it| *it <= last).take(2).collect()
        }
        None => viewer.users.iter().copied().map(key).collect(),
    };
    let mut found =
        keys.iter().filter_map(|key| rows.get(key)).filter_map(|row| match &row.record {
            Record::ExternalId(record) => match record.subject {
                LabelSubject::Payment { operation, .. } => Some((row.location(), operation)),
                _ => None,
            },
            _ => None,
        });
    match (found.next(), found.next()) {
        (only, None) => Ok(only),
        _ => {
            let message = "Several users have used this external id; specify one as `namespace`.";
            Err(ApiError::bad_request(message, "namespace"))
        }
    }
}

/// Returns the hold or bundle that an operation created, and the location of its newest version,
/// once that is final. That is where it was paid, if it was.
async fn created_item(
    api: &Arc<Api>,
    transaction: &StoredTransaction,
    operation: u32,
) -> Result<Option<(Item, Location)>, ApiError> {
    let id = transaction.record.id;
    let (hold, bundle) = (PendingId::derive(id, operation, 0), BundleId::derive(id, operation, 0));
    let (item, table, key) = match transaction.body.operations.get(operation as usize) {
        Some(Operation::Reserve { .. }) => (Item::Pending(hold), Table::PendingPayments, hold.0),
        Some(Operation::ProposeBundle { .. }) => (Item::Bundle(bundle), Table::Bundles, bundle.0),
        _ => return Ok(None),
    };
    let found = super::retired::newest_locations(api, table, &[RowKey::item(key)]).await?.pop();
    Ok(found.flatten().map(|at| (item, at)))
}

/// Finds the payments of the operation that has an external id. The label of a hold or bundle also
/// finds what it paid later. A single payment comes with its evidence.
#[utoipa::path(get, path = "/v1/payments", tag = "journal", operation_id = "find_payments",
    params(
        ("external_id" = String, Query, example = "order-1042", description = "The external id."),
        ("namespace" = Option<schema::UserId>, Query,
            description = "The author of the transaction. It is required if several have used the id.")),
    responses((status = 200, body = PaymentPage, description = "The payments; none if the id is unused."), (status = 410)))]
pub(super) async fn payments(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<PaymentQuery>,
) -> ApiResult<PaymentPage> {
    let Some((at, operation)) = labelled_operation(&api, &caller, &query)? else {
        return Ok(Json(PaymentPage::default()));
    };
    wait_final(&api, at.height).await?;
    let shared = api.clone();
    let labelled = blocking(move || Ok(StoredTransaction::read(&shared, at)?)).await?;
    let (transaction_id, label) =
        (Some(labelled.record.id), labelled.label(&api, &caller, operation));
    let item = created_item(&api, &labelled, operation).await?;
    let shared = api.clone();
    let (payments, height) = blocking(move || {
        let api = &shared;
        let paying = item.map_or(Ok(labelled), |(_, at)| StoredTransaction::read(api, at))?;
        let mut found = paying.payments(api, &caller);
        found.retain(|(_, it)| {
            item.map_or(it.operation == operation, |(item, _)| it.item == Some(item))
        });
        let (mut views, heights): (Vec<_>, Vec<_>) =
            found.into_iter().filter_map(|it| paying.view(api, it)).unzip();
        views.iter_mut().for_each(|view| view.label.clone_from(&label));
        if let [only] = views.as_mut_slice() {
            only.evidence = paying.evidence(api, &caller, only)?;
        }
        Ok((views, heights.into_iter().max().unwrap_or(0)))
    })
    .await?;
    wait_final(&api, height).await?;
    Ok(Json(PaymentPage { transaction_id, payments }))
}
