//! Holds, payment requests and schedules: the lookup by id, and the list of holds.

use super::access::Caller;
use super::extract::{Path, Query};
use super::lookup::{blocking, parse_list, wait_final, wait_indexed};
use super::payment::{complete_from, cursor_text, parse_query, payment_views, read};
use super::payment_search::labelled_operation;
use super::record::unknown_row;
use super::retired::{locate_row, newest_locations};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::payments::{
    History as _, HoldPage, HoldView, PAYMENTS_PAGE_MAX, PaymentQuery, PaymentRequestView,
    PaymentStatus, ScheduleView,
};
use kanjo_api::schema;
use kanjo_http::ApiError;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::persist::index_keys;
use kanjo_node_data::query::history::version_at;
use kanjo_node_data::query::holds::HoldDraft;
use kanjo_node_data::query::payment_list::{Bounds, IndexScan, hold_keys};
use kanjo_store::log::ReadError;
use kanjo_types::journal::Item;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::PaymentRequestStatus;
use kanjo_types::{PaymentRequestId, PendingId, Record, ScheduleId, Table};
use serde::Deserialize;
use std::sync::Arc;

/// Completes drafts once their rows are final.
async fn hold_views(
    api: &Arc<Api>,
    caller: &Caller,
    drafts: Vec<HoldDraft>,
) -> Result<Vec<HoldView>, ApiError> {
    let heights = drafts.iter().flat_map(|it| &it.captures).map(|it| it.row.height());
    // The revocation behind a dispute may be in any block that has been executed.
    let has_dispute = drafts.iter().any(|it| it.view.is_disputed);
    let executed = has_dispute.then(|| api.reader.ledger.read().executed_height());
    let height = heights.chain(executed).max().unwrap_or(0);
    wait_final(api, height).await?;
    read(api, caller, |history| drafts.into_iter().map(|it| Ok(history.hold_view(it)?)).collect())
        .await
}

/// Returns a hold with its present status and its timeline, even if its row has been retired.
#[utoipa::path(get, path = "/v1/holds/{id}", tag = "journal", operation_id = "get_hold",
    params(("id" = schema::PendingId, Path, description = "The hold.")),
    responses((status = 200, body = HoldView, description = "The hold."), (status = 404), (status = 410)))]
pub(super) async fn hold(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<PendingId>,
) -> ApiResult<HoldView> {
    let key = RowKey::item(id.0);
    let unknown = || unknown_row(Table::PendingPayments);
    let at = locate_row(&api, &caller, Table::PendingPayments, key).await?.ok_or_else(unknown)?;
    let draft = read(&api, &caller, move |history| Ok(history.hold_draft(key, at)?)).await?;
    hold_views(&api, &caller, Vec::from_iter(draft)).await?.pop().map(Json).ok_or_else(unknown)
}

/// Lists holds, newest first. Without the scope `read-all`, it needs `wallet`, `external_id`, or a
/// `token` in which the client holds a role. The work for a page is bounded, so a page may be short
/// or empty; continue with its `next_cursor`. A list that reaches pruned blocks ends with
/// `dropped`.
#[utoipa::path(get, path = "/v1/holds", tag = "journal", operation_id = "find_holds",
    params(PaymentQuery),
    responses((status = 200, body = HoldPage, description = "A page of holds."), (status = 404), (status = 410)))]
pub(super) async fn holds(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<PaymentQuery>,
) -> ApiResult<HoldPage> {
    if matches!(query.status, Some(PaymentStatus::Paid | PaymentStatus::Failed)) {
        let message = "No hold has this status. /v1/payments lists those that failed.";
        return Err(ApiError::bad_request(message, "status"));
    }
    let (filter, cursor, limit) = parse_query(&api, &caller, &query)?;
    let table = Table::PendingPayments;
    let is_search = query.external_id.is_some();
    let (keys, next) = if let Some(external_id) = &query.external_id {
        let labelled = labelled_operation(&api, &caller, external_id, query.namespace)?;
        let key = labelled.map(|it| RowKey::item(PendingId::derive(it.transaction, it.index, 0).0));
        (Vec::from_iter(key), None)
    } else {
        wait_indexed(&api).await?;
        let reader = api.reader.clone();
        let filter = filter.clone();
        blocking(move || {
            let wallet = filter.wallet.filter(|_| !filter.is_by_role);
            let subject = wallet.map(index_keys::wallet).or(filter.token.map(index_keys::token));
            let subject = subject.unwrap_or_else(index_keys::all);
            let bounds = Bounds::new(&reader, &filter.time_ms, cursor)?;
            let scan = IndexScan::new(subject, table as u8, bounds, complete_from(&reader)?);
            Ok(hold_keys(&reader, scan, &filter, limit)?)
        })
        .await?
    };
    let locations = newest_locations(&api, table, &keys).await?;
    if is_search && locations.contains(&None) {
        super::coverage::require_full_history(&api, "this hold, which may have been retired")?;
    }
    let drafts = read(&api, &caller, move |history| {
        let mut drafts = Vec::new();
        for (key, at) in keys.into_iter().zip(locations).filter_map(|(key, at)| Some((key, at?))) {
            match history.hold_draft(key, at) {
                // The end of the list reports these.
                Err(HistoryError::Read(ReadError::Dropped { .. })) if !is_search => {}
                draft => drafts.extend(draft?),
            }
        }
        drafts.retain(|HoldDraft { view, .. }| {
            filter.status.is_none_or(|status| status == view.status)
                && filter.has_terms(
                    [view.from, view.to].map(Some),
                    view.token,
                    view.amount,
                    view.created_ms,
                )
        });
        Ok(drafts)
    });
    let drafts = drafts.await?;
    let holds = hold_views(&api, &caller, drafts).await?;
    Ok(Json(HoldPage { holds, next_cursor: next.map(cursor_text) }))
}

/// Returns a payment request, even if its row has been retired. Its id is the right to read it,
/// because a payer has nothing else; only the payer and the payee learn who has paid.
#[utoipa::path(get, path = "/v1/payment-requests/{id}", tag = "journal", operation_id = "get_payment_request",
    params(("id" = schema::PaymentRequestId, Path, description = "The request.")),
    responses((status = 200, body = PaymentRequestView, description = "The request."), (status = 404), (status = 410)))]
pub(super) async fn payment_request(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<PaymentRequestId>,
) -> ApiResult<PaymentRequestView> {
    let table = Table::PaymentRequests;
    let key = RowKey::item(id.0);
    let Some(at) = newest_locations(&api, table, &[key]).await?.pop().flatten() else {
        super::coverage::require_full_history(&api, "this request, which may have been retired")?;
        return Err(unknown_row(table));
    };
    wait_final(&api, at.height).await?;
    let (view, draft) = read(&api, &caller, move |history| {
        let reader = history.reader;
        let found = version_at(&mut reader.cursor(), table, key, at)?.record;
        let Record::PaymentRequest(request) = found else { return Err(unknown_row(table)) };
        // A payment must not be left out because its block is not held.
        let newest = match request.payment {
            Some(_) => Some(history.read(at)?),
            None => history.transaction(at)?,
        };
        let mut draft = None;
        if let Some(it) = &newest {
            let paid = it.payments().find(|&paid| {
                // One from another ledger does not name its request.
                (paid.posting.item == Some(Item::Request(id)) || request.payment == Some(paid.id()))
                    && history.may_read_movement(paid)
                    && !history.yields_to_other_leg(paid, |_| true)
            });
            draft = paid.map_or(Ok(None), |paid| history.draft(it, paid))?;
        }
        let view = history.request_view(&request, newest.as_deref())?;
        let mut view = view.ok_or_else(|| unknown_row(table))?;
        if view.status == PaymentRequestStatus::Open && reader.tip().time_ms > view.expires_ms {
            view.status = PaymentRequestStatus::Expired;
        }
        Ok((view, draft))
    })
    .await?;
    let payment = payment_views(&api, &caller, Vec::from_iter(draft), true).await?.pop();
    Ok(Json(PaymentRequestView { payment, ..view }))
}

#[derive(Debug, Deserialize)]
pub(super) struct IdsQuery {
    ids: String,
}

/// Returns the newest versions of some schedules, each with its label and its first transaction.
/// Those that do not exist are left out.
#[utoipa::path(get, path = "/v1/schedules", tag = "journal", operation_id = "get_schedules",
    params(("ids" = String, Query, example = "kjs12v06p70y2u0h68u375jvnef40ykkrut0",
        description = "Up to 256 ids of schedules, separated by commas.")),
    responses((status = 200, body = Vec<ScheduleView>, description = "The schedules."), (status = 410)))]
pub(super) async fn schedules(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(IdsQuery { ids }): Query<IdsQuery>,
) -> ApiResult<Vec<ScheduleView>> {
    let ids: Vec<ScheduleId> = parse_list(&ids, PAYMENTS_PAGE_MAX, "ids")?;
    let keys = Vec::from_iter(ids.iter().map(|id| RowKey::item(id.0)));
    let locations = newest_locations(&api, Table::Schedules, &keys).await?;
    if locations.contains(&None) {
        super::coverage::require_full_history(&api, "this schedule, which may have been retired")?;
    }
    wait_final(&api, locations.iter().flatten().map(|at| at.height).max().unwrap_or(0)).await?;
    let views = read(&api, &caller, move |history| {
        let (mut views, mut blocks) = (Vec::new(), history.reader.cursor());
        for (key, at) in keys.into_iter().zip(locations).filter_map(|(key, at)| Some((key, at?))) {
            if let Record::Schedule(it) = version_at(&mut blocks, Table::Schedules, key, at)?.record
            {
                views.push(history.schedule_view(it, at)?);
            }
        }
        Ok(views)
    });
    Ok(Json(views.await?))
}
