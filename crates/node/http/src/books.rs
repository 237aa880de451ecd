//! The books of a token: its chart and closes, the trial balance, and accruals.

use super::access::Caller;
use super::extract::Query;
use super::journal::{STATE_SCANS, too_large, unit_of};
use super::limits::{CancelOnDrop, caller, run_blocking};
use super::lookup::{
    blocking, parse, read_final, unknown_block, unknown_cursor, unknown_wallet, wait_final,
};
use super::responses::TrackedReader;
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use kanjo_api::books::{
    Accrual, AccrualPage, AccrualQuery, BooksView, Categories, Category, CategoryView, CloseView,
    Cutoff, LabelCutoff, Lookup, TrialBalance, TrialBalanceLine, TrialBalanceQuery, closed_lines,
    closing_balances, roll_up,
};
use kanjo_api::journal::{Period, TokenUnit, TotalTooLarge};
use kanjo_api::{PAGE_MAX, TokenRef, schema};
use kanjo_auth::Principal;
use kanjo_auth::policy::Viewer;
use kanjo_http::ApiError;
use kanjo_ledger::state::table::{Row as _, Slot};
use kanjo_limits::FairSemaphore;
use kanjo_node_data::query::accruals::{Accruer, NewestState, next_wallets};
use kanjo_node_data::query::payment_list::{carried_until, first_height_from};
use kanjo_node_data::query::reader::Reader;
use kanjo_node_data::query::trial_balance::{TrialScan, look_up};
use kanjo_types::books::{AccrualRecord, BooksRecord, CategoryRecord, CloseRecord, lineage};
use kanjo_types::journal::Side;
use kanjo_types::record::{AuxiliaryRecord as _, RowKey, Table};
use kanjo_types::{Amount, Date, Refusal, TokenId, WalletId};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

/// Number of wallets that a request for accruals can name.
const NAMED_WALLETS_MAX: usize = 100;

/// Lets only one query at a time read all blocks since a point in the past, which can take minutes.
/// Other queries do not wait for it.
static HISTORY_SCANS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(1));

fn no_books() -> ApiError {
    ApiError::not_found("no_books", "The token has no books; open them first.", "token")
}

fn chart(rows: &mut TrackedReader<'_>, token: TokenId) -> Vec<CategoryView> {
    let view = |(it, _): (&CategoryRecord, _)| CategoryView {
        category: it.category.clone(),
        normal_side: it.normal_side,
    };
    rows.rows_of_token(token).into_iter().map(view).collect()
}

#[derive(Debug, Deserialize)]
pub(super) struct TokenQuery {
    #[serde(default)]
    pub token: TokenRef,
}

/// Returns the books of a token: its time zone, its chart of categories and its closed periods.
#[utoipa::path(get, path = "/v1/books", tag = "journal", operation_id = "get_books",
    params(("token" = Option<TokenRef>, Query, description = "The token; by default token 1.")),
    responses((status = 200, body = BooksView, description = "The books."), (status = 404)))]
pub(super) async fn books(
    State(api): State<Arc<Api>>,
    client: Caller,
    Query(query): Query<TokenQuery>,
) -> ApiResult<BooksView> {
    let TokenUnit { id: token, symbol, .. } = unit_of(&api, &query.token)?;
    client.check_token(&api, token)?;
    let read = |rows: &mut TrackedReader<'_>| {
        let books = rows.get::<BooksRecord>(RowKey::token(token)).ok_or_else(no_books)?;
        let closes = rows.rows_of_token::<CloseRecord>(token).into_iter().rev().take(PAGE_MAX);
        let closes = closes.map(|(&CloseRecord { through, trial_balance, action, .. }, at)| {
            CloseView { through, trial_balance, action, height: at.height }
        });
        Ok(BooksView {
            token,
            symbol,
            time_zone: books.time_zone.clone(),
            today: Date::at(api.reader.time_ms(), &books.zone()),
            default_category: books.default_category.clone(),
            closed_through: books.closed_through,
            closes: closes.collect(),
            categories: chart(rows, token),
        })
    };
    let mut view = read_final(&api, read).await?;
    view.categories.sort_by(|a, b| lineage(&a.category).cmp(lineage(&b.category)));
    Ok(Json(view))
}

/// Returns the entries that a query counts, and the time of their last block.
fn cutoff(
    reader: &Reader,
    query: &TrialBalanceQuery,
    books: Option<&BooksRecord>,
) -> Result<(Cutoff, u64), ApiError> {
    if query.time_zone.is_some() && (books.is_some() || query.date.is_none()) {
        let message = "A time zone applies only to the date of a token without books.";
        return Err(ApiError::bad_request(message, "time_zone"));
    }
    let period = Period::parse(None, None, query.time_zone.as_deref());
    let period = period.map_err(|it| ApiError::bad_request(it.to_string(), it.field()))?;
    let (zone, date, tip) =
        (books.map_or(period.zone, BooksRecord::zone), query.date, reader.tip());
    if date > Some(Date::at(reader.time_ms(), &zone)) {
        return Err(ApiError::bad_request("The date is in the future.", "date"));
    }
    let (height, time_ms) = match query.height {
        Some(height) if height > tip.height => return Err(unknown_block(height, tip.height)),
        Some(height) => (height, reader.store.log.signed_header(height)?.header.time_ms),
        None => (tip.height, tip.time_ms),
    };
    let cutoff = Cutoff::new(height, date, zone, carried_until(reader), |time_ms| {
        first_height_from(reader, time_ms)
    })?;
    Ok((cutoff, time_ms))
}

/// The lines of a trial balance, and the last block that they count.
struct Totals {
    height: u64,
    time_ms: u64,
    is_over: bool,
    lines: Vec<TrialBalanceLine>,
}

/// Sums the accounts of a token, backwards from the present.
async fn sum_accounts(
    api: &Api,
    client: &Principal,
    token: TokenId,
    query: TrialBalanceQuery,
    books: Option<BooksRecord>,
) -> Result<Totals, ApiError> {
    let (reader, request) = (api.reader.clone(), CancelOnDrop::default());
    // The permit also bounds the memory of the scans that wait to be rolled back.
    let mut permit = match query.date.is_some() || query.height.is_some() {
        true => Some(HISTORY_SCANS.acquire(&caller()).await),
        false => None,
    };
    let (memory_bytes, principal) = (api.trial_balance_bytes, client.clone());
    let start = move || {
        let (cutoff, time_ms) = cutoff(&reader, &query, books.as_ref())?;
        let is_over = query.date.is_some_and(|date| time_ms >= date.end_ms(&cutoff.zone));
        let (point, default) =
            ((cutoff.height, time_ms, is_over), books.map(|it| it.default_category));
        Ok((
            point,
            TrialScan::new(&reader, principal.viewer(), token, cutoff, default, memory_bytes),
        ))
    };
    let ((height, time_ms, is_over), mut scan) = run_blocking(&STATE_SCANS, start).await?;
    let mut is_scanning = true;
    while is_scanning {
        wait_final(api, scan.sums.newest_height()).await?;
        let (reader, cancellation, held) = (api.reader.clone(), request.0.clone(), permit);
        let principal = client.clone();
        let pass = move || {
            scan.roll_back(&reader, &cancellation)?;
            Ok((scan.next_pass(&reader, principal.viewer()), scan, held))
        };
        (is_scanning, scan, permit) = run_blocking(&STATE_SCANS, pass).await?;
    }
    let lines = blocking(move || scan.sums.finish().map_err(too_large)).await?;
    Ok(Totals { height, time_ms, is_over, lines })
}

/// Returns the trial balance of a token: the balances of all its accounts, summed by category and
/// rolled up by the tree. Debits equal credits. With a date, it has the entries up to that value
/// date and the categories of that date; the node then reads all blocks since. If they are pruned,
/// it returns the trial balance that the close of that date has recorded. Labels that the client
/// may not read do not subdivide it.
#[utoipa::path(get, path = "/v1/trial-balance", tag = "journal", operation_id = "get_trial_balance",
    params(
        ("token" = Option<TokenRef>, Query, description = "The token; by default token 1."),
        ("date" = Option<schema::Date>, Query, description = "The last value date that counts; by default all do."),
        ("time_zone" = Option<String>, Query, example = "Asia/Tokyo",
            description = "The IANA time zone of the date, if the token has no books; by default UTC."),
        ("height" = Option<u64>, Query, description = "The last block that counts; by default the newest.")),
    responses((status = 200, body = TrialBalance, description = "The trial balance."), (status = 404), (status = 410), (status = 422)))]
pub(super) async fn trial_balance(
    State(api): State<Arc<Api>>,
    client: Caller,
    Query(query): Query<TrialBalanceQuery>,
) -> ApiResult<TrialBalance> {
    let TokenUnit { id: token, symbol, decimals, .. } = unit_of(&api, &query.token)?;
    client.check_token(&api, token)?;
    let (date, asked_height) = (query.date, query.height);
    let read =
        |rows: &mut TrackedReader<'_>| Ok(rows.get::<BooksRecord>(RowKey::token(token)).cloned());
    let books = read_final(&api, read).await?;
    let has_books = books.is_some();
    let computed = sum_accounts(&api, &client.0, token, query, books).await;
    let read = |rows: &mut TrackedReader<'_>| {
        let closes = rows.ledger.auxiliary(Table::Closes);
        let row = date.and_then(|date| closes.get(&RowKey::close(token, date)));
        let close = row.and_then(|row| {
            rows.track(row.location());
            Some((CloseRecord::from_record(&row.record)?.clone(), row.location().height))
        });
        Ok((chart(rows, token), close))
    };
    let (chart, close) = read_final(&api, read).await?;
    let is_from_close = computed.is_err();
    let Totals { height, time_ms, is_over, lines } = match (computed, &close) {
        (Err(error), Some((close, height)))
            if error.body.status == StatusCode::GONE.as_u16() && asked_height.is_none() =>
        {
            let lines = closed_lines(&close.lines);
            Totals { height: *height, time_ms: close.time_ms, is_over: true, lines }
        }
        (computed, _) => computed?,
    };
    let closed_with = close.filter(|(_, at)| *at <= height).map(|(it, _)| it.trial_balance);
    let finish = move || {
        let sides: BTreeMap<_, _> =
            chart.iter().map(|it| (&*it.category, it.normal_side)).collect();
        let total = |side: fn(&TrialBalanceLine) -> Amount| {
            lines.iter().map(side).try_fold(Amount::ZERO, Amount::checked_add)
        };
        let totals = total(|it| it.debit).zip(total(|it| it.credit));
        let categories = roll_up(&lines, |it| sides.get(it).copied().unwrap_or(Side::Credit));
        let ((total_debit, total_credit), categories) =
            totals.zip(categories).ok_or_else(|| too_large(TotalTooLarge))?;
        let closable = date.filter(|_| has_books);
        let digest = closable.and_then(|date| Some(closing_balances(&lines)?.digest(token, date)));
        Ok(Json(TrialBalance {
            token,
            symbol,
            decimals,
            date,
            is_over,
            height,
            time_ms,
            lines,
            categories,
            digest,
            closed_with,
            is_from_close,
            total_debit,
            total_credit,
        }))
    };
    blocking(finish).await
}

/// A wallet of a page of accruals. If it has a look-up, its category is still to be checked.
type Candidate = (WalletId, Option<Lookup>);

/// Returns whether a wallet's category is `wanted` or below it.
fn is_within(category: &Category, default_category: &str, wanted: &str) -> bool {
    lineage(category.classified.as_deref().unwrap_or(default_category)).any(|it| it == wanted)
}

/// Returns the wallets of a page of accruals, and the cursor of the next one.
fn select_wallets(
    rows: &mut TrackedReader<'_>,
    viewer: Viewer<'_>,
    books: &BooksRecord,
    query: &AccrualQuery,
    categories: &mut Categories,
) -> Result<(Vec<Candidate>, Option<String>), ApiError> {
    match (&query.wallets, &query.category, &query.cursor) {
        (Some(wallets), None, None) => {
            let wallets = wallets.split(',').map(|it| parse(it, "wallets"));
            let wallets = wallets.collect::<Result<Vec<WalletId>, _>>()?;
            if wallets.len() > NAMED_WALLETS_MAX
                || BTreeSet::from_iter(&wallets).len() < wallets.len()
            {
                return Err(ApiError::bad_request(
                    "Name at most 100 wallets, each once.",
                    "wallets",
                ));
            }
            let are_known = wallets.iter().all(|it| rows.ledger.wallets().get(it).is_some());
            let wallets = wallets.into_iter().map(|it| (it, None)).collect();
            if are_known { Ok((wallets, None)) } else { Err(unknown_wallet().field("wallets")) }
        }
        (None, Some(category), cursor) => {
            let message = "The token's chart has no such category.";
            rows.get::<CategoryRecord>(RowKey::category(books.token, category))
                .ok_or_else(|| ApiError::not_found("unknown_category", message, "category"))?;
            let start =
                cursor.as_deref().unwrap_or("0.1").split_once('.').and_then(|(partition, slot)| {
                    let slot = slot.parse().ok().filter(|slot| *slot > 0)?;
                    Some(Slot { partition: partition.parse().ok()?, slot })
                });
            let (ledger, start) = (rows.ledger, start.ok_or_else(unknown_cursor)?);
            let keep = |wallet, owner| {
                let lookup = look_up(categories, ledger, viewer, wallet, owner);
                lookup.earlier.iter().for_each(|link| rows.track(link.at));
                match lookup.known() {
                    Some(own) => {
                        is_within(own, &books.default_category, category).then_some((wallet, None))
                    }
                    None => Some((wallet, Some(lookup))),
                }
            };
            let (wallets, next) = next_wallets(ledger, books.token, start, keep);
            Ok((wallets, next.map(|it| format!("{}.{}", it.partition, it.slot))))
        }
        _ => Err(ApiError::bad_request(
            "Specify either `wallets`, or `category` and its `cursor`.",
            "wallets",
        )),
    }
}

/// Computes the interest on the end-of-day balances of some wallets, or of a category's, for a
/// period that is over. Nothing is paid: submit a `pay_interest` operation for each.
#[utoipa::path(get, path = "/v1/accruals", tag = "journal", operation_id = "list_accruals",
    params(
        ("token" = Option<TokenRef>, Query, description = "The token; by default token 1."),
        ("wallets" = Option<String>, Query, description = "At most 100 wallets, separated by commas."),
        ("category" = Option<String>, Query, example = "liabilities:customers",
            description = "Instead of `wallets`: all that are in this category or below it on the last day."),
        ("side" = Option<schema::Side>, Query, description = "The side whose balances bear interest; by default credit."),
        ("from" = schema::Date, Query, description = "The first day."),
        ("to" = schema::Date, Query, description = "The last day."),
        ("rate_ppm" = u32, Query, minimum = 1, description = "The annual rate, in parts per million."),
        ("day_count" = schema::DayCount, Query, description = "The day count."),
        ("rounding" = schema::Rounding, Query, description = "The rounding rule."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+$", description = "The previous page's `next_cursor`.")),
    responses((status = 200, body = AccrualPage, description = "A page of accruals."),
        (status = 404), (status = 409), (status = 410), (status = 422)))]
pub(super) async fn accruals(
    State(api): State<Arc<Api>>,
    client: Caller,
    Query(query): Query<AccrualQuery>,
) -> ApiResult<AccrualPage> {
    let (token, terms) = (unit_of(&api, &query.token)?.id, query.terms());
    client.check_token(&api, token)?;
    terms.check().map_err(|(_, field)| {
        ApiError::bad_request(
            Refusal::InvalidInterest.message(),
            if field == "period" { "to" } else { field },
        )
    })?;
    let (side, tip) = (query.side.unwrap_or(Side::Credit), api.reader.tip());
    let mut categories =
        Categories::new(token, tip.height, Some(terms.period.last), LabelCutoff::default());
    let read = |rows: &mut TrackedReader<'_>| {
        let books = rows.get::<BooksRecord>(RowKey::token(token)).ok_or_else(no_books)?;
        let (wallets, next_cursor) =
            select_wallets(rows, client.0.viewer(), books, &query, &mut categories)?;
        let state_of = |(wallet, lookup)| {
            let state = rows.ledger.states().get(&(wallet, token)).map(NewestState::of);
            state.inspect(|it| rows.track(it.at));
            let accrual = rows.get::<AccrualRecord>(RowKey::wallet_state(wallet, token));
            (lookup, (wallet, state, accrual.map(|it| (it.through(side), it.terms(side)))))
        };
        Ok((books.clone(), wallets.into_iter().map(state_of).collect::<Vec<_>>(), next_cursor))
    };
    let (books, candidates, next_cursor) = read_final(&api, read).await?;
    let zone = books.zone();
    if tip.time_ms < terms.period.last.end_ms(&zone) {
        let message = "The ledger has no block after the period's last day. Wait until that has \
            ended; if the ledger is idle, submit any transaction.";
        return Err(ApiError::new(StatusCode::CONFLICT, "period_not_over", message).field("to"));
    }
    let request = CancelOnDrop::default();
    let cancellation = request.0.clone();
    run_blocking(&HISTORY_SCANS, move || {
        let (reader, height) = (&*api.reader, tip.height);
        let (mut wallets, mut cursor) = (Vec::new(), reader.cursor());
        for (lookup, wallet) in candidates {
            let own = lookup.map(|it| categories.resolve(it, |link| cursor.version(link)));
            let own = own.transpose()?;
            let wanted = own.as_ref().zip(query.category.as_deref());
            if wanted.is_none_or(|(own, it)| is_within(own, &books.default_category, it)) {
                wallets.push(wallet);
            }
        }
        let (first, is_exact) = first_height_from(reader, terms.period.first.start_ms(&zone))?;
        let first_height = if is_exact { first } else { 0 };
        let accruer =
            Accruer { reader, token, zone, terms, side, height, first_height, cancellation };
        let states = wallets.iter().filter_map(|(wallet, state, _)| Some((*wallet, (*state)?)));
        let amounts = accruer.interest(&states.collect())?;
        let accrual = |(wallet, _, last): (_, _, Option<(_, _)>)| Accrual {
            wallet,
            amount: amounts.get(&wallet).copied().unwrap_or_default(),
            accrued_through: last.and_then(|(through, _)| through),
            is_booked: last.is_some_and(|(_, booked)| booked == Some(terms)),
        };
        let accruals = wallets.into_iter().map(accrual).collect();
        Ok(Json(AccrualPage { token, side, terms, height, accruals, next_cursor }))
    })
    .await
}
