//! Payments and other movements: the lookup by id, with the evidence for a refund, and lists.

use super::access::{Caller, forbidden};
use super::channels::channels_of;
use super::coverage::first_indexed;
use super::extract::{Path, Query};
use super::lookup::{
    blocking, page_limit, parse, parse_list, unknown_cursor, unknown_wallet, wait_final,
    wait_indexed,
};
use super::payment_search::{Page, labelled_operation, movements_of_id, payments_of_operation};
use super::proof::state_version_proof;
use super::record::{parse_row_cursor, row_cursor};
use super::transaction::{find_location, unknown_transaction, withheld_transaction};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::journal::{PaymentPage, PaymentView};
use kanjo_api::payments::{
    Movement, MovementKind, MovementPage, MovementView, PAYMENTS_PAGE_MAX, PaymentQuery,
    PaymentStatus, TRANSACTIONS_MAX, TransactionMovements,
};
use kanjo_api::schema;
use kanjo_auth::Principal;
use kanjo_http::ApiError;
use kanjo_ledger::state::table::Row as _;
use kanjo_node_data::query::payment_list::{Filter, Place, Source};
use kanjo_node_data::query::payments::MovementDraft;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_data::query::rows::LedgerRows;
use kanjo_node_data::query::transactions::TransactionReader;
use kanjo_proof::payment::PaymentEvidence;
use kanjo_types::journal::{PostingIndex, PostingKind, StateJournal};
use kanjo_types::stored::Location;
use kanjo_types::{PaymentId, TokenId, TransactionId, WalletId, codec};
use serde::Deserialize;
use std::sync::Arc;

/// Maximum number of tokens in a wallet whose payments are listed together.
const TOKENS_MAX: usize = 64;

fn unknown_payment() -> ApiError {
    ApiError::not_found("unknown_payment", "No final block holds a payment with this id.", "id")
}

/// Runs `work` on a blocking thread, with a reader for the client.
pub(super) async fn read<T: Send + 'static>(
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
    draft: &MovementDraft,
) -> Result<Option<String>, ApiError> {
    let reader = history.reader;
    let MovementDraft { view, transaction, .. } = draft;
    let may_read = |payee: &WalletId| {
        history.viewer.may_read_state(&LedgerRows(&reader.ledger.read()), *payee, view.token)
    };
    let is_refundable =
        view.failure.is_none() && view.payee_token.is_none() && view.payee_ledger.is_none();
    let Some(payee) = view.to.filter(|it| is_refundable && may_read(it)) else { return Ok(None) };
    let block = reader.store.log.read(view.height)?;
    let proof = state_version_proof(&block, payee, view.token, transaction.at())?;
    let postings = PostingIndex::new(&transaction.postings);
    let journal = StateJournal::new(&transaction.entry.record, &postings, (payee, view.token));
    Ok(PaymentEvidence::new(proof, journal).map(|it| hex::encode(codec::to_bytes(&it))))
}

/// Completes drafts once their rows are final.
pub(super) async fn payment_views(
    api: &Arc<Api>,
    caller: &Caller,
    drafts: Vec<MovementDraft>,
    with_evidence: bool,
) -> Result<Vec<PaymentView>, ApiError> {
    wait_final(api, drafts.iter().map(|it| it.row.height()).max().unwrap_or(0)).await?;
    read(api, caller, move |history| {
        let mut views = Vec::new();
        for draft in drafts {
            let evidence = if with_evidence { evidence(history, &draft)? } else { None };
            views.extend(history.payment_view(draft)?.map(|it| PaymentView { evidence, ..it }));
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
        let takes_refunds = transaction.failure.is_none()
            && (number.is_some() || transaction.payments().next().is_none());
        let is_wanted = |&it: &Movement<'_>| {
            let is_chosen = || !history.yields_to_other_leg(it, |_| true);
            number.map_or_else(is_chosen, |number| number == it.number)
                && (it.is_payment() || takes_refunds && it.posting.kind == PostingKind::Refund)
                && history.may_read_movement(it)
        };
        let found: Vec<_> = transaction.movements().filter(is_wanted).take(2).collect();
        match found.as_slice() {
            [] if history.viewer.reads_ledger() => Err(unknown_payment()),
            [] => Err(withheld_transaction(&shared, unknown_payment())),
            [only] => history.draft(&transaction, *only)?.ok_or_else(unknown_payment),
            [Movement { number: first, .. }, ..] => {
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

fn parse_cursor(text: &str) -> Result<Place, ApiError> {
    let (item, posting) = text.rsplit_once('.').ok_or_else(unknown_cursor)?;
    Ok(Place {
        item: parse_row_cursor(item)?,
        posting: posting.parse().map_err(|_| unknown_cursor())?,
    })
}

pub(super) fn cursor_text(place: Place) -> String {
    format!("{}.{}", row_cursor(place.item), place.posting)
}

/// Checks a query, and returns its filter, cursor and limit. A list whose cursors would show where
/// other customers' payments are is refused.
pub(super) fn parse_query(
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
            let ledger = api.reader.ledger.read();
            // The payee of a hold can be on another ledger.
            let may_be_remote = channels_of(&ledger).next().is_some();
            if !may_be_remote && !ledger.wallets().contains(&wallet) {
                return Err(unknown_wallet());
            }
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
pub(super) fn complete_from(reader: &Reader) -> Result<u64, ApiError> {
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
) -> Result<Page, ApiError> {
    let states =
        filter.wallet.map_or(Ok(Vec::new()), |wallet| states_of(api, wallet, filter.token))?;
    wait_final(api, states.iter().map(|(.., at)| at.height).max().unwrap_or(0)).await?;
    wait_indexed(api).await?;
    read(api, caller, move |history| {
        let source =
            Source::new(history, &filter, cursor, &states, complete_from(history.reader)?)?;
        Ok(history.payment_page(source, &filter, cursor, limit)?)
    })
    .await
}

pub(super) async fn movement_views(
    api: &Arc<Api>,
    caller: &Caller,
    drafts: Vec<MovementDraft>,
) -> Result<Vec<MovementView>, ApiError> {
    wait_final(api, drafts.iter().map(|it| it.row.height()).max().unwrap_or(0)).await?;
    read(api, caller, |history| {
        drafts.into_iter().map(|it| Ok(history.movement_view(it)?)).collect()
    })
    .await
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
        match transaction.movement(id.posting).filter(|it| history.may_read_movement(*it)) {
            Some(movement) => Ok(history.draft(&transaction, movement)?),
            None if history.viewer.reads_ledger() => Ok(None),
            None => Err(withheld_transaction(&shared, unknown_payment())),
        }
    });
    let views = movement_views(&api, &caller, Vec::from_iter(draft.await?)).await?;
    views.into_iter().next().map(Json).ok_or_else(unknown_payment)
}

#[derive(Debug, Deserialize)]
pub(super) struct KindQuery {
    kind: Option<MovementKind>,
}

/// Lists all movements of money, with the filters and pages of `/v1/payments`: also issuances,
/// redemptions, refunds, reversals and interest.
///
/// An external id finds the movements of its operation, followed by their refunds, their reversals
/// and the payments of the claims that those left. A client with the scope `read-all` then gets the
/// attempts and refunds that were declined, newest first, as far as this node holds their blocks.
#[utoipa::path(get, path = "/v1/movements", tag = "journal", operation_id = "find_movements",
    params(PaymentQuery,
        ("kind" = Option<MovementKind>, Query, description = "What the movements are; by default anything but a `fee`.")),
    responses((status = 200, body = MovementPage, description = "A page of movements."), (status = 404), (status = 410)))]
pub(super) async fn movements(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<PaymentQuery>,
    Query(KindQuery { kind }): Query<KindQuery>,
) -> ApiResult<MovementPage> {
    let (filter, cursor, limit) = parse_payment_query(&api, &caller, &query)?;
    let filter = Filter { kind, has_all_movements: true, ..filter };
    let is_indexed =
        searched_id(&query).is_some() || caller.reads_ledger() && query.namespace.is_some();
    let (drafts, next) = match query.external_id.as_deref().filter(|_| is_indexed) {
        Some(id) => {
            let recorded = labelled_operation(&api, &caller, id, query.namespace)?;
            let filter =
                Filter { external_id: Some(id.to_owned()), author: query.namespace, ..filter };
            movements_of_id(&api, &caller, recorded, filter, cursor, limit).await?
        }
        None => list(&api, &caller, filter, cursor, limit).await?,
    };
    let movements = movement_views(&api, &caller, drafts).await?;
    Ok(Json(MovementPage { movements, next_cursor: next.map(cursor_text) }))
}

/// Returns the movements that the transactions at these locations made, for a client that reads the
/// whole ledger. Their blocks must be final.
pub(super) fn movements_made(
    reader: &Reader,
    client: &Principal,
    locations: &[Option<Location>],
) -> Result<TransactionMovements, ApiError> {
    let made = |at: &Option<Location>| match at {
        Some(at) => TransactionReader::new(reader, client.viewer()).movements_made(*at),
        None => Ok(Vec::new()),
    };
    Ok(TransactionMovements { transactions: locations.iter().map(made).collect::<Result<_, _>>()? })
}

#[derive(Debug, Deserialize)]
pub(super) struct LocationsQuery {
    at: String,
}

/// Returns the movements that some transactions made, as these left them.
#[utoipa::path(get, path = "/v1/transaction-movements", tag = "journal", operation_id = "get_transaction_movements",
    params(("at" = String, Query, example = "1-0", pattern = "^[0-9]+-[0-9]+(,[0-9]+-[0-9]+)*$",
        description = "Up to 1,000 transactions, each as the `HEIGHT-POSITION` of its outcome, separated by commas.")),
    responses((status = 200, body = TransactionMovements, description = "The movements."), (status = 404), (status = 410)))]
pub(super) async fn transaction_movements(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(LocationsQuery { at }): Query<LocationsQuery>,
) -> ApiResult<TransactionMovements> {
    let location = |text: String| {
        let (height, position) = text.split_once('-').unwrap_or((&text, ""));
        Ok(Some(Location { height: parse(height, "at")?, position: parse(position, "at")? }))
    };
    let locations = parse_list(&at, TRANSACTIONS_MAX, "at")?.into_iter().map(location);
    let locations = locations.collect::<Result<Vec<_>, ApiError>>()?;
    let client = caller.0.clone();
    let found = read(&api, &caller, move |history| {
        for at in locations.iter().flatten() {
            if !history.has_transaction(*at)? {
                return Err(unknown_transaction());
            }
        }
        movements_made(history.reader, &client, &locations)
    });
    Ok(Json(found.await?))
}
