//! The search by external id: an order number finds all of its money, also what was refunded,
//! reversed, repaid or declined.

use super::Api;
use super::access::Caller;
use super::accounts::keys_after;
use super::lookup::{unknown_cursor, wait_final, wait_indexed};
use super::payment::read;
use super::retired::newest_locations;
use kanjo_api::feed::Term;
use kanjo_api::history::VersionLink;
use kanjo_api::payments::{
    Movement, MovementKind, PAYMENTS_PAGE_MAX, PaymentStatus, StoredTransaction, labelled_item,
    row_of_item, row_versions,
};
use kanjo_http::ApiError;
use kanjo_ledger::state::table::Row as _;
use kanjo_node_data::query::payment_list::{Bounds, Filter, Place, Source, TermScan, VersionScan};
use kanjo_node_data::query::payments::MovementDraft;
use kanjo_node_data::query::transactions::TransactionReader;
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::label::{LabelKind, LabelSubject, LabelTarget};
use kanjo_types::money::HOLD_CHANGES_MAX;
use kanjo_types::record::RowKey;
use kanjo_types::stored::Location;
use kanjo_types::transaction::carried;
use kanjo_types::{Record, ScheduleId, Table, TransactionBody, TransactionId, UserId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of a row's last versions that can have paid: each change of a hold, and its end.
const PAYING_VERSIONS_MAX: usize = HOLD_CHANGES_MAX as usize + 2;

/// Some drafts, and the cursor of the next page.
pub(super) type Page = (Vec<MovementDraft>, Option<Place>);

/// An operation of a recorded transaction.
#[derive(Clone, Copy)]
pub(super) struct RecordedOperation {
    at: Location,
    pub transaction: TransactionId,
    pub index: u32,
}

/// Returns the operation that has an external id.
pub(super) fn labelled_operation(
    api: &Api,
    caller: &Caller,
    external_id: &str,
    namespace: Option<UserId>,
) -> Result<Option<RecordedOperation>, ApiError> {
    let ledger = api.reader.ledger.read();
    let viewer = caller.0.viewer();
    let rows = ledger.auxiliary(Table::ExternalIds);
    let key = |namespace| RowKey::external_id(LabelKind::Payment, external_id, namespace);
    let keys: Vec<RowKey> = match namespace {
        Some(user) => viewer.may_read_user(user).then(|| key(user)).into_iter().collect(),
        None if viewer.reads_ledger() => {
            let first = key(UserId::default());
            let last = key(UserId([u8::MAX; 16]));
            keys_after(rows, first).take_while(|it| *it <= last).take(2).collect()
        }
        None => viewer.users.iter().copied().map(key).collect(),
    };
    let mut found =
        keys.iter().filter_map(|key| rows.get(key)).filter_map(|row| match &row.record {
            Record::ExternalId(record) => match record.subject {
                LabelSubject::Payment { transaction, operation } => {
                    Some(RecordedOperation { at: row.location(), transaction, index: operation })
                }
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

/// Returns the payments of an operation, or of the hold, bundle, request or schedule that it
/// created. Only those of a schedule come in pages, because nothing limits their number.
pub(super) async fn payments_of_operation(
    api: &Arc<Api>,
    caller: &Caller,
    recorded: RecordedOperation,
    filter: Filter,
    cursor: Option<Place>,
    limit: usize,
) -> Result<Page, ApiError> {
    let RecordedOperation { at, transaction: id, index: operation } = recorded;
    wait_final(api, at.height).await?;
    let labelled = read(api, caller, move |history| Ok(history.read(at)?)).await?;
    if carried(&labelled.body.operations).is_some() {
        wait_indexed(api).await?;
        return read(api, caller, move |history| {
            carried_payments(history, (&labelled, operation), filter, cursor, limit)
        })
        .await;
    }
    let item = labelled.body.operations.get(operation as usize);
    let item = item.and_then(|it| labelled_item(id, operation, it));
    let row = item.and_then(row_of_item);
    let filter = Filter { item, ..filter };
    let newest = match row {
        Some((table, key)) => newest_locations(api, table, &[key]).await?.pop().flatten(),
        None => None,
    };
    if row.is_some() && newest.is_none() {
        super::coverage::require_full_history(api, "its payments")?;
    }
    let is_schedule = matches!(item, Some(Item::Schedule(_)));
    if cursor.is_some() && !is_schedule {
        return Err(unknown_cursor());
    }
    read(api, caller, move |history| {
        let operations = namesakes(&labelled.body, operation);
        let mut paying = vec![labelled];
        if let Some(((table, key), at)) = row.zip(newest) {
            let newest = VersionLink::new(table, key, at);
            let mut scan = VersionScan::new(history, newest, cursor)?.ok_or_else(unknown_cursor)?;
            if is_schedule {
                return Ok(history.payment_page(Source::Versions(scan), &filter, cursor, limit)?);
            }
            let versions = std::iter::from_fn(|| scan.next(history).transpose());
            paying = versions.take(PAYING_VERSIONS_MAX).collect::<Result<_, _>>()?;
        }
        let mut drafts = Vec::new();
        for transaction in paying.iter().rev() {
            for movement in transaction.movements() {
                let Posting { kind, operation, .. } = movement.posting;
                let is_listed =
                    filter.has_all_movements || kind.is_payment() || *kind == PostingKind::Refund;
                let is_own = item.is_some() || operations.contains(operation);
                if is_listed && is_own && history.may_read_movement(movement) {
                    // A payment from another ledger does not name its request, which names it.
                    let item = item.filter(|it| !is_paid_by(transaction, *it, movement));
                    let filter = Filter { item, ..filter.clone() };
                    drafts.extend(history.matching_draft(&filter, transaction, movement)?);
                }
            }
        }
        Ok((drafts, None))
    })
    .await
}

/// Returns whether `transaction` has recorded a movement as the payment of the request `item`.
fn is_paid_by(transaction: &StoredTransaction, item: Item, movement: Movement<'_>) -> bool {
    transaction.entry.rows.iter().any(|row| {
        matches!(&row.record, Record::PaymentRequest(it)
            if Item::Request(it.id) == item && it.payment == Some(movement.id()))
    })
}

/// Works like [`payments_of_operation`] for an operation that was carried from another ledger. Its
/// hold or schedule has no row here, but each of their payments has the label itself.
fn carried_payments(
    history: &mut TransactionReader<'_>,
    (labelled, operation): (&StoredTransaction, u32),
    filter: Filter,
    cursor: Option<Place>,
    limit: usize,
) -> Result<Page, ApiError> {
    let transaction = labelled.entry.record.id;
    let subject = LabelSubject::Payment { transaction, operation };
    let assigned = labelled.entry.rows.iter().find_map(|row| match &row.record {
        Record::ExternalId(it) if it.subject == subject => Some(it),
        _ => None,
    });
    let Some(assigned) = assigned else { return Ok(Page::default()) };
    let bounds = Bounds::new(history.reader, &filter.time_ms, cursor)?;
    let scan = TermScan::new(history.reader, &[Term::ExternalId(&assigned.external_id)], bounds);
    let (external_id, author) = (Some(assigned.external_id.clone()), Some(assigned.namespace));
    let lists_all = filter.has_all_movements;
    let filter = Filter { external_id, author, has_all_movements: true, ..filter };
    let (mut drafts, next) = history.payment_page(Source::Terms(scan), &filter, cursor, limit)?;
    // What went back has inherited the label, and is found through the record of returns.
    drafts.retain(|MovementDraft { view, transaction: found, .. }| {
        found.movement(view.id.posting).is_some_and(|it| match it.posting.kind {
            PostingKind::Refund => view.id.transaction == transaction,
            PostingKind::Reversal | PostingKind::Claim => false,
            kind => lists_all || kind.is_payment(),
        })
    });
    // As on the old ledger, only the payments of a schedule are newest first.
    let is_scheduled = |MovementDraft { view, transaction: found, .. }: &MovementDraft| {
        found.movement(view.id.posting).is_some_and(|it| it.posting.kind == PostingKind::Schedule)
    };
    if cursor.or(next).is_none() && !drafts.iter().any(is_scheduled) {
        drafts.reverse();
    }
    Ok((drafts, next))
}

/// Returns the operations of `body` that have the external id of the one with this index. Only the
/// refunds of one transaction can share one.
fn namesakes(body: &TransactionBody, index: u32) -> BTreeSet<u32> {
    let ids = body.operations.iter().filter_map(|it| match it.as_label()? {
        (LabelTarget::Operation(index), label) => Some((index, label.external_id?)),
        _ => None,
    });
    let own = ids.clone().find(|(found, _)| *found == index).map(|(_, id)| id);
    ids.filter(|(_, id)| Some(*id) == own).map(|(index, _)| index).collect()
}

/// Returns those of an operation's `own` movements that match, and then the refunds, reversals and
/// repayments that stem from them.
fn with_returns(
    history: &mut TransactionReader<'_>,
    own: &[MovementDraft],
    filter: &Filter,
) -> Result<Vec<MovementDraft>, ApiError> {
    let unnamed = Filter { external_id: None, author: None, ..filter.clone() };
    let (mut drafts, mut transactions) = (Vec::new(), BTreeMap::new());
    for MovementDraft { view, transaction, row } in own {
        // Between banks, the filter may select the other leg.
        let legs = transaction.movement(view.id.posting).map(|it| [Some(it), it.other_leg()]);
        for leg in legs.into_iter().flatten().flatten() {
            if history.may_read_movement(leg) {
                drafts.extend(history.matching_draft(&unnamed, transaction, leg)?);
            }
        }
        let Some(at) = row.at else { continue };
        let newest = VersionLink::new(Table::Refunds, RowKey::refund(row.payment), at);
        let versions = row_versions(history, newest)?.into_iter();
        transactions.extend(versions.map(|it| (it.transaction.at(), it.transaction)));
    }
    for transaction in transactions.values() {
        for movement in transaction.movements() {
            let stems = match movement.posting.kind {
                PostingKind::Refund | PostingKind::Claim => {
                    movement.item().is_some_and(|it| filter.refunded.contains(&it))
                }
                // It names only its action, so its label decides.
                kind => kind == PostingKind::Reversal,
            };
            if stems && history.may_read_movement(movement) {
                drafts.extend(history.matching_draft(filter, transaction, movement)?);
            }
        }
    }
    Ok(drafts)
}

/// Returns the attempts with the filter's external id that failed, and the declined refunds of its
/// payments, newest first.
fn declined(
    history: &mut TransactionReader<'_>,
    recorded: Option<RecordedOperation>,
    filter: &Filter,
    cursor: Option<Place>,
    limit: usize,
) -> Result<Page, ApiError> {
    let paying = filter.refunded.iter().filter_map(|item| match item {
        Item::Payment(id) => Some(id.transaction),
        _ => None,
    });
    let schedule = recorded.map(|it| ScheduleId::derive(it.transaction, it.index, 0));
    let bounces = schedule.map(|id| Term::Item(Item::Schedule(id)));
    let terms = BTreeSet::from_iter(paying).into_iter().map(Term::Original).chain(bounces);
    let terms = Vec::from_iter(terms.chain(filter.external_id.as_deref().map(Term::ExternalId)));
    let bounds = Bounds::new(history.reader, &filter.time_ms, cursor)?;
    let source = Source::Terms(TermScan::new(history.reader, &terms, bounds));
    let failed = Filter { status: Some(PaymentStatus::Failed), ..filter.clone() };
    Ok(history.payment_page(source, &failed, cursor, limit)?)
}

/// Returns a page of the movements of the filter's external id, which `recorded` has assigned, if
/// any operation has. Only a client that reads the whole ledger gets those that were declined.
pub(super) async fn movements_of_id(
    api: &Arc<Api>,
    caller: &Caller,
    recorded: Option<RecordedOperation>,
    filter: Filter,
    cursor: Option<Place>,
    limit: usize,
) -> Result<Page, ApiError> {
    let is_failed = filter.status == Some(PaymentStatus::Failed);
    let has_declined = caller.reads_ledger() && (is_failed || filter.status.is_none());
    let (mut own, mut next) = Page::default();
    if let Some(recorded) = recorded {
        // A refund can match although its payment does not.
        let kind = filter.kind.filter(|it| *it == MovementKind::Posting(PostingKind::Fee));
        let all = Filter { kind, has_all_movements: true, ..Filter::default() };
        let (cursor, limit) = if is_failed { (None, PAYMENTS_PAGE_MAX) } else { (cursor, limit) };
        (own, next) = payments_of_operation(api, caller, recorded, all, cursor, limit).await?;
        wait_final(api, own.iter().map(|it| it.row.height()).max().unwrap_or(0)).await?;
    }
    if has_declined {
        wait_indexed(api).await?;
    }
    let ids = own.iter().flat_map(|it| [Some(it.view.id), it.view.other_id]).flatten();
    let filter = Filter { refunded: ids.map(Item::Payment).collect(), ..filter };
    read(api, caller, move |history| {
        if has_declined && (is_failed || recorded.is_none()) {
            return declined(history, recorded, &filter, cursor, limit);
        }
        let mut drafts = with_returns(history, &own, &filter)?;
        if has_declined {
            // A later page of a schedule must not repeat the attempts with its external id.
            let is_new = |it: &MovementDraft| {
                let item = it.transaction.movement(it.view.id.posting).and_then(Movement::item);
                cursor.is_none() || item.is_some_and(|it| filter.refunded.contains(&it))
            };
            let (failed, _) = declined(history, recorded, &filter, None, PAYMENTS_PAGE_MAX)?;
            drafts.extend(failed.into_iter().filter(is_new));
        }
        Ok((drafts, next))
    })
    .await
}
