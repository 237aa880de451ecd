//! Payments, other movements, holds and payment requests: the lookup by id, with the evidence for a
//! refund, the search by external id, and lists.

use super::access::{Caller, forbidden};
use super::accounts::keys_after;
use super::coverage::first_indexed;
use super::extract::{Path, Query};
use super::lookup::{
    blocking, page_limit, parse, unknown_cursor, unknown_wallet, wait_final, wait_indexed,
};
use super::proof::state_version_proof;
use super::record::{parse_row_cursor, row_cursor, unknown_row};
use super::retired::{locate_row, newest_locations};
use super::transaction::{find_location, withheld_transaction};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::feed::Term;
use kanjo_api::history::VersionLink;
use kanjo_api::journal::{PaymentPage, PaymentView, TokenUnit};
use kanjo_api::payments::History as _;
use kanjo_api::payments::{
    HoldPage, HoldView, MovementPage, MovementView, PAYMENTS_PAGE_MAX, PaymentQuery,
    PaymentRequestView, PaymentStatus, StoredTransaction, item_label, labelled_item, row_of_item,
    row_versions,
};
use kanjo_api::schema;
use kanjo_http::ApiError;
use kanjo_ledger::state::table::Row as _;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::persist::index_keys;
use kanjo_node_data::query::history::version_at;
use kanjo_node_data::query::journal::token_unit;
use kanjo_node_data::query::payment_list::{
    Bounds, Filter, IndexScan, Place, Source, TermScan, VersionScan, hold_keys,
};
use kanjo_node_data::query::payments::{HoldDraft, PaymentDraft};
use kanjo_node_data::query::reader::Reader;
use kanjo_node_data::query::rows::LedgerRows;
use kanjo_node_data::query::transactions::TransactionReader;
use kanjo_proof::payment::PaymentEvidence;
use kanjo_store::log::ReadError;
use kanjo_types::journal::{Item, Posting, PostingIndex, PostingKind, StateJournal};
use kanjo_types::label::{LabelKind, LabelSubject};
use kanjo_types::money::HOLD_CHANGES_MAX;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::PaymentRequestStatus;
use kanjo_types::stored::Location;
use kanjo_types::{
    ClaimId, PaymentId, PaymentRequestId, PendingId, Record, Table, TokenId, TransactionId, UserId,
    WalletId, codec,
};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of tokens in a wallet whose payments are listed together.
const TOKENS_MAX: usize = 64;
/// The number of a row's last versions that can have paid: each change of a hold, and its end.
const PAYING_VERSIONS_MAX: usize = HOLD_CHANGES_MAX as usize + 2;

fn unknown_payment() -> ApiError {
    ApiError::not_found("unknown_payment", "No final block holds a payment with this id.", "id")
}

/// Runs `work` on a blocking thread, with a reader for the client.
async fn read<T: Send + 'static>(
    api: &Api,
    caller: &Caller,
    work: impl FnOnce(&mut TransactionReader<'_>) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let reader = api.reader.clone();
    let client = caller.0.clone();
    blocking(move || work(&mut TransactionReader::new(&reader, client.viewer()))).await
}

/// Returns the evidence of a payment that was made, if the client may read the receiver's balance.
fn evidence(
    history: &TransactionReader<'_>,
    draft: &PaymentDraft,
) -> Result<Option<String>, ApiError> {
    let reader = history.reader;
    let PaymentDraft { view, transaction, .. } = draft;
    if view.failure.is_some()
        || view.payee_token.is_some()
        || !history.viewer.may_read_state(&LedgerRows(&reader.ledger.read()), view.to, view.token)
    {
        return Ok(None);
    }
    let block = reader.store.log.read(view.height)?;
    let proof = state_version_proof(&block, view.to, view.token, transaction.at())?;
    let postings = PostingIndex::new(&transaction.postings);
    let journal = StateJournal::new(&transaction.entry.record, &postings, (view.to, view.token));
    Ok(PaymentEvidence::new(proof, journal).map(|it| hex::encode(codec::to_bytes(&it))))
}

/// Completes drafts once their rows are final.
async fn payment_views(
    api: &Arc<Api>,
    caller: &Caller,
    drafts: Vec<PaymentDraft>,
    with_evidence: bool,
) -> Result<Vec<PaymentView>, ApiError> {
    wait_final(api, drafts.iter().map(|it| it.row.height()).max().unwrap_or(0)).await?;
    read(api, caller, move |history| {
        let mut views = Vec::new();
        for draft in drafts {
            let evidence = if with_evidence { evidence(history, &draft)? } else { None };
            views.push(PaymentView { evidence, ..history.payment_view(draft)? });
        }
        Ok(views)
    })
    .await
}

/// Returns a payment with its present status, its timeline and the evidence that a `refund`
/// operation needs. A payment or hold that failed has the status `failed`.
#[utoipa::path(get, path = "/v1/payments/{id}", tag = "journal", operation_id = "get_payment",
    params(("id" = String, Path, pattern = "^[0-9a-f]{64}(-[0-9]+)?$",
        description = "The id of a payment or refund, or that of a transaction with exactly one payment.")),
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
    let at = find_location(&api, id).await?.ok_or_else(unknown_payment)?;
    let shared = api.clone();
    let draft = read(&api, &caller, move |history| {
        let transaction = history.read(at)?;
        let refunds = (0..).zip(&transaction.postings);
        let takes_refunds = transaction.failure.is_none()
            && (number.is_some() || transaction.payments().next().is_none());
        let refunds = refunds.filter(|(_, it)| takes_refunds && it.kind == PostingKind::Refund);
        let is_wanted = |&(found, posting): &(u32, &Posting)| {
            let is_chosen = || !history.yields_to_other_leg(&transaction, found, posting, |_| true);
            number.map_or_else(is_chosen, |it| it == found)
                && history.may_read_posting(&transaction, posting)
        };
        let found: Vec<_> =
            transaction.payments().chain(refunds).filter(is_wanted).take(2).collect();
        match found.as_slice() {
            [] if history.viewer.reads_ledger() => Err(unknown_payment()),
            [] => Err(withheld_transaction(&shared, unknown_payment())),
            [(number, it)] => {
                history.payment_draft(&transaction, *number, it).ok_or_else(unknown_payment)
            }
            [(first, _), ..] => {
                let message = format!(
                    "The transaction made several payments; specify one, such as {id}-{first}."
                );
                Err(ApiError::bad_request(message, "id"))
            }
        }
    });
    let drafts = vec![draft.await?];
    let view = payment_views(&api, &caller, drafts, true).await?.pop();
    view.map(Json).ok_or_else(unknown_payment)
}

/// An operation of a recorded transaction.
#[derive(Clone, Copy)]
struct RecordedOperation {
    at: Location,
    transaction: TransactionId,
    index: u32,
}

/// Returns the operation that has an external id.
fn labelled_operation(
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
async fn payments_of_operation(
    api: &Arc<Api>,
    caller: &Caller,
    recorded: RecordedOperation,
    filter: Filter,
    cursor: Option<Place>,
    limit: usize,
) -> Result<(Vec<PaymentDraft>, Option<Place>), ApiError> {
    let RecordedOperation { at, transaction: id, index: operation } = recorded;
    wait_final(api, at.height).await?;
    let labelled = read(api, caller, move |history| Ok(history.read(at)?)).await?;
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
            let postings = (0..).zip(&transaction.postings);
            let postings = match filter.has_all_movements {
                true => filter.candidates(transaction),
                false => Vec::from_iter(
                    postings
                        .filter(|(_, it)| it.kind.is_payment() || it.kind == PostingKind::Refund),
                ),
            };
            for (number, it) in postings {
                let is_own = item.is_some() || it.operation == operation;
                if is_own && history.may_read_posting(transaction, it) {
                    drafts.extend(history.matching_draft(&filter, transaction, number, it)?);
                }
            }
        }
        Ok((drafts, None))
    })
    .await
}

/// Returns whether a claim that a transaction has paid was left by the reversal of one of
/// `payments`.
fn repays(transaction: &StoredTransaction, claim: ClaimId, payments: &[Item]) -> bool {
    transaction.entry.rows.iter().any(|row| {
        matches!(&row.record, Record::Claim(it)
            if it.id == claim && it.payment.is_some_and(|id| payments.contains(&Item::Payment(id))))
    })
}

/// Works like [`payments_of_operation`] for all movements, and adds the refunds and reversals that
/// have inherited the operation's `external_id`.
async fn movements_of_operation(
    api: &Arc<Api>,
    caller: &Caller,
    recorded: RecordedOperation,
    external_id: String,
    filter: Filter,
    cursor: Option<Place>,
    limit: usize,
) -> Result<(Vec<PaymentDraft>, Option<Place>), ApiError> {
    // A refund can match although its payment does not.
    let kind = filter.kind.filter(|it| *it == PostingKind::Fee);
    let all = Filter { kind, has_all_movements: true, ..Filter::default() };
    let (own, next) = payments_of_operation(api, caller, recorded, all, cursor, limit).await?;
    wait_final(api, own.iter().map(|it| it.row.height()).max().unwrap_or(0)).await?;
    read(api, caller, move |history| {
        let (mut drafts, mut transactions) = (Vec::new(), BTreeMap::new());
        let paid = Vec::from_iter(own.iter().map(|it| Item::Payment(it.row.payment)));
        for PaymentDraft { view, transaction, row, .. } in own {
            let number = view.id.posting;
            let legs = [number, number + 1].into_iter();
            // Between banks, the filter may select the other leg.
            for number in legs.take(1 + usize::from(view.payer_token.is_some())) {
                let Some(it) = transaction.postings.get(number as usize) else { continue };
                if history.may_read_posting(&transaction, it) {
                    drafts.extend(history.matching_draft(&filter, &transaction, number, it)?);
                }
            }
            let Some(at) = row.at else { continue };
            let newest = VersionLink::new(Table::Refunds, RowKey::refund(row.payment), at);
            let versions = row_versions(history, newest)?.into_iter();
            transactions.extend(versions.map(|it| (it.transaction.at(), it.transaction)));
        }
        let inheriting = Filter { external_id: Some(external_id), ..filter.clone() };
        for transaction in transactions.values() {
            for (number, it) in transaction.movements() {
                // A refund names its payment, and may have an external id of its own. A reversal
                // names only its action, which may have reversed other payments too.
                let filter = match (it.kind, it.item) {
                    (PostingKind::Refund, Some(item)) if paid.contains(&item) => &filter,
                    (PostingKind::Reversal, _) => &inheriting,
                    (PostingKind::Claim, Some(Item::Claim(id)))
                        if repays(transaction, id, &paid) =>
                    {
                        &filter
                    }
                    _ => continue,
                };
                if history.may_read_posting(transaction, it) {
                    drafts.extend(history.matching_draft(filter, transaction, number, it)?);
                }
            }
        }
        Ok((drafts, next))
    })
    .await
}

fn parse_cursor(text: &str) -> Result<Place, ApiError> {
    let (item, posting) = text.rsplit_once('.').ok_or_else(unknown_cursor)?;
    Ok(Place {
        item: parse_row_cursor(item)?,
        posting: posting.parse().map_err(|_| unknown_cursor())?,
    })
}

fn cursor_text(place: Place) -> String {
    format!("{}.{}", row_cursor(place.item), place.posting)
}

/// Checks a query, and returns its filter, cursor and limit. A list whose cursors would show where
/// other customers' payments are is refused.
fn parse_query(
    api: &Api,
    caller: &Caller,
    query: &PaymentQuery,
) -> Result<(Filter, Option<Place>, usize), ApiError> {
    if query.token.is_none() && query.min_amount.or(query.max_amount).is_some() {
        return Err(ApiError::bad_request("A filter on the amount needs a token.", "token"));
    }
    let is_failed = query.status == Some(PaymentStatus::Failed);
    if query.namespace.is_some() && query.external_id.is_none() && !is_failed {
        let message = "`namespace` needs `external_id`, or the status `failed`.";
        return Err(ApiError::bad_request(message, "namespace"));
    }
    let author = query.namespace.filter(|_| is_failed);
    let token = query.token.as_ref().map(|token| api.token(token)).transpose()?;
    // Failures are indexed by their signers, whatever their tokens.
    let is_by_role = token.filter(|_| !is_failed && !caller.reads_ledger()).is_some_and(|token| {
        caller.ask(api, |viewer, rows| {
            query.wallet.is_none_or(|it| !viewer.may_read_wallet(rows, it))
                && viewer.may_read_token(rows, token)
        })
    });
    let is_permitted = match (query.wallet, author) {
        (Some(wallet), _) => {
            if !is_by_role {
                caller.check_wallet(api, wallet)?;
            }
            api.reader.ledger.read().wallets().get(&wallet).ok_or_else(unknown_wallet)?;
            true
        }
        (None, Some(author)) => caller.0.viewer().may_read_user(author),
        (None, None) => {
            caller.reads_ledger() || is_by_role || (query.external_id.is_some() && !is_failed)
        }
    };
    if !is_permitted {
        return Err(forbidden(
            "Without the scope read-all, specify one of your wallets as `wallet`, or a `token` in \
             which you hold a role. Only its signers list a failed payment.",
        ));
    }
    let filter = Filter {
        wallet: query.wallet,
        token,
        status: query.status,
        time_ms: query.from_ms.unwrap_or(0)..query.to_ms.unwrap_or(u64::MAX),
        amount: query.min_amount.map_or(0, |it| it.0)
            ..=query.max_amount.map_or(u128::MAX, |it| it.0),
        author,
        external_id: query.external_id.clone().filter(|_| is_failed),
        is_by_role,
        ..Filter::default()
    };
    let cursor = query.cursor.as_deref().map(parse_cursor).transpose()?;
    Ok((filter, cursor, page_limit(query.limit).min(PAYMENTS_PAGE_MAX)))
}

/// Returns the token, number and location of the newest version of each state of a wallet, or of
/// the one in `token`.
fn states_of(
    api: &Api,
    wallet: WalletId,
    token: Option<TokenId>,
) -> Result<Vec<(TokenId, u64, Location)>, ApiError> {
    let ledger = api.reader.ledger.read();
    let [first, last] = [0, u32::MAX].map(|end| (wallet, token.unwrap_or(TokenId(end))));
    let own = ledger.states().range(&first, &last);
    let found: Vec<_> =
        own.take(TOKENS_MAX + 1).map(|it| (it.token, it.version, it.location())).collect();
    if found.len() > TOKENS_MAX {
        let message = format!("The wallet has held more than {TOKENS_MAX} tokens; specify one.");
        return Err(ApiError::bad_request(message, "token"));
    }
    Ok(found)
}

/// Returns the height from which the lists of the index are complete and their blocks are held.
fn complete_from(reader: &Reader) -> Result<u64, ApiError> {
    Ok(first_indexed(reader)?.max(reader.store.log.first_available()))
}

/// Lists payments, newest first. Without the scope `read-all`, it needs `wallet`, `external_id`, or
/// a `token` in which the client holds a role. The work for a page is bounded, so a page may be
/// short or empty; continue with its `next_cursor`. A list that reaches pruned blocks ends with
/// `dropped`.
///
/// An external id finds the payments of its operation, or those that its hold, bundle or request
/// made, in one page and oldest first. Those of a schedule come like any other list. A single one
/// comes with its evidence. Failed payments and holds are listed only with the status `failed`.
/// Refunded and reversed ones are in the order of their first refund or reversal, except for a
/// client that reads them only by its role.
#[utoipa::path(get, path = "/v1/payments", tag = "journal", operation_id = "find_payments",
    params(PaymentQuery),
    responses((status = 200, body = PaymentPage, description = "A page of payments."), (status = 404), (status = 410)))]
pub(super) async fn payments(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<PaymentQuery>,
) -> ApiResult<PaymentPage> {
    let (filter, cursor, limit) = parse_payment_query(&api, &caller, &query)?;
    let (transaction_id, (drafts, next)) = match searched_id(&query) {
        Some(id) => match labelled_operation(&api, &caller, id, query.namespace)? {
            Some(it) => {
                let page = payments_of_operation(&api, &caller, it, filter, cursor, limit).await?;
                (Some(it.transaction), page)
            }
            None => return Ok(Json(PaymentPage::default())),
        },
        None => (None, list(&api, &caller, filter, cursor, limit).await?),
    };
    let with_evidence = transaction_id.is_some() && drafts.len() == 1;
    let payments = payment_views(&api, &caller, drafts, with_evidence).await?;
    Ok(Json(PaymentPage { transaction_id, payments, next_cursor: next.map(cursor_text) }))
}

/// Works like [`parse_query`], and refuses the statuses that only holds have.
fn parse_payment_query(
    api: &Api,
    caller: &Caller,
    query: &PaymentQuery,
) -> Result<(Filter, Option<Place>, usize), ApiError> {
    use PaymentStatus::{Expired, Held, Released};
    if matches!(query.status, Some(Held | Released | Expired)) {
        return Err(ApiError::bad_request("Only holds have this status; see /v1/holds.", "status"));
    }
    parse_query(api, caller, query)
}

/// Returns the external id whose operation a query asks for. Failures have assigned none.
fn searched_id(query: &PaymentQuery) -> Option<&str> {
    query.external_id.as_deref().filter(|_| query.status != Some(PaymentStatus::Failed))
}

/// Returns a page of a list, and the cursor of the next.
async fn list(
    api: &Arc<Api>,
    caller: &Caller,
    filter: Filter,
    cursor: Option<Place>,
    limit: usize,
) -> Result<(Vec<PaymentDraft>, Option<Place>), ApiError> {
    let states =
        filter.wallet.map_or(Ok(Vec::new()), |wallet| states_of(api, wallet, filter.token))?;
    wait_final(api, states.iter().map(|(.., at)| at.height).max().unwrap_or(0)).await?;
    wait_indexed(api).await?;
    read(api, caller, move |history| {
        let reader = history.reader;
        let source = Source::new(reader, &filter, cursor, &states, complete_from(reader)?)?;
        Ok(history.payment_page(source, &filter, cursor, limit)?)
    })
    .await
}

async fn movement_views(
    api: &Arc<Api>,
    caller: &Caller,
    drafts: Vec<PaymentDraft>,
) -> Result<Vec<MovementView>, ApiError> {
    let sides: Vec<_> = drafts.iter().map(|it| it.sides).collect();
    let views = payment_views(api, caller, drafts, false).await?.into_iter().zip(sides);
    Ok(views.map(|(view, [from, to])| MovementView { from, to, ..view.into() }).collect())
}

/// Returns a payment, or any other posting that changed what a wallet owns, with its present
/// status and its timeline.
#[utoipa::path(get, path = "/v1/movements/{id}", tag = "journal", operation_id = "get_movement",
    params(("id" = schema::PaymentId, Path, description = "Its transaction and the number of its posting.")),
    responses((status = 200, body = MovementView, description = "The movement."), (status = 404), (status = 410)))]
pub(super) async fn movement(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<PaymentId>,
) -> ApiResult<MovementView> {
    let at = find_location(&api, id.transaction).await?.ok_or_else(unknown_payment)?;
    let shared = api.clone();
    let draft = read(&api, &caller, move |history| {
        let transaction = history.read(at)?;
        let found = transaction.movements().find(|(number, _)| *number == id.posting);
        match found.filter(|(_, it)| history.may_read_posting(&transaction, it)) {
            Some((number, it)) => Ok(history.movement_draft(&transaction, number, it)),
            None if history.viewer.reads_ledger() => Ok(None),
            None => Err(withheld_transaction(&shared, unknown_payment())),
        }
    });
    let views = movement_views(&api, &caller, Vec::from_iter(draft.await?)).await?;
    views.into_iter().next().map(Json).ok_or_else(unknown_payment)
}

#[derive(Debug, Deserialize)]
pub(super) struct KindQuery {
    kind: Option<PostingKind>,
}

/// Lists all movements of money, with the filters and pages of `/v1/payments`: also issuances,
/// redemptions, refunds, reversals and interest.
///
/// An external id finds the movements of its operation, followed by their refunds, their reversals
/// and the payments of the claims that those left. If the id was never assigned, a client with the
/// scope `read-all` gets the attempts with that id that failed, as far as this node holds their
/// blocks.
#[utoipa::path(get, path = "/v1/movements", tag = "journal", operation_id = "find_movements",
    params(PaymentQuery,
        ("kind" = Option<schema::PostingKind>, Query, description = "The rule that moved the money; by default any but `fee`.")),
    responses((status = 200, body = MovementPage, description = "A page of movements."), (status = 404), (status = 410)))]
pub(super) async fn movements(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<PaymentQuery>,
    Query(KindQuery { kind }): Query<KindQuery>,
) -> ApiResult<MovementPage> {
    let (filter, cursor, limit) = parse_payment_query(&api, &caller, &query)?;
    let filter = Filter { kind, has_all_movements: true, ..filter };
    let searched = match searched_id(&query) {
        Some(id) => Some((id.to_owned(), labelled_operation(&api, &caller, id, query.namespace)?)),
        None => None,
    };
    let (drafts, next) = match searched {
        None => list(&api, &caller, filter, cursor, limit).await?,
        Some((id, Some(it))) => {
            movements_of_operation(&api, &caller, it, id, filter, cursor, limit).await?
        }
        Some((id, None)) if query.status.is_none() && caller.reads_ledger() => {
            let (external_id, status) = (Some(id.clone()), Some(PaymentStatus::Failed));
            let filter = Filter { status, author: query.namespace, external_id, ..filter };
            wait_indexed(&api).await?;
            read(&api, &caller, move |history| {
                let bounds = Bounds::new(history.reader, &filter.time_ms, cursor)?;
                let scan = TermScan::new(history.reader, Term::ExternalId(&id), bounds);
                Ok(history.payment_page(Source::Terms(scan), &filter, cursor, limit)?)
            })
            .await?
        }
        Some((_, None)) => Default::default(),
    };
    let movements = movement_views(&api, &caller, drafts).await?;
    Ok(Json(MovementPage { movements, next_cursor: next.map(cursor_text) }))
}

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
        let unit = token_unit(&reader.ledger.read(), request.token);
        let TokenUnit { id: token, symbol, decimals, .. } =
            unit.ok_or_else(|| unknown_row(table))?;
        // A payment must not be left out because its block is not held.
        let newest = match request.payment {
            Some(_) => Some(history.read(at)?),
            None => history.transaction(at)?,
        };
        let mut label = None;
        let mut draft = None;
        if let Some(it) = &newest {
            label = item_label(history, &it.entry, &it.body, Item::Request(id))?.label;
            let paid = it.payments().find(|&(number, paid)| {
                paid.item == Some(Item::Request(id))
                    && history.may_read_posting(it, paid)
                    && !history.yields_to_other_leg(it, number, paid, |_| true)
            });
            draft = paid.and_then(|(number, paid)| history.payment_draft(it, number, paid));
        }
        let is_late = request.status == PaymentRequestStatus::Open
            && reader.tip().time_ms > request.expires_ms;
        let view = PaymentRequestView {
            id,
            status: if is_late { PaymentRequestStatus::Expired } else { request.status },
            token,
            symbol,
            decimals,
            to: request.to,
            amount: request.amount,
            reference: request.reference,
            created_ms: request.created_ms,
            expires_ms: request.expires_ms,
            label: label.map(Arc::unwrap_or_clone),
            payment: None,
        };
        Ok((view, draft))
    })
    .await?;
    let payment = payment_views(&api, &caller, Vec::from_iter(draft), true).await?.pop();
    Ok(Json(PaymentRequestView { payment, ..view }))
}
