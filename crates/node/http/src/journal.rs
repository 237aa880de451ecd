//! The journal of a wallet, and its statements with their proofs.

use super::access::Caller;
use super::extract::{Path, Query, unknown_token};
use super::lookup::{
    blocking, page_limit, unknown_cursor, unknown_wallet, wait_final, wait_indexed,
};
use super::proof::{blocking_file, query_state, state_proof, state_version_proof};
use super::{Api, ApiResult, timeline};
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use kanjo_api::journal::{
    JournalEntry, JournalPage, Period, Statement, TokenUnit, TotalTooLarge, is_booked,
};
use kanjo_api::timeline::{join_cursor, split_cursor};
use kanjo_api::{PAGE_MAX, TokenRef, schema};
use kanjo_http::ApiError;
use kanjo_ledger::state::table::Row as _;
use kanjo_limits::FairSemaphore;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::persist::index_keys::VERSION_STRIDE;
use kanjo_node_data::query::journal::{Labeller, token_unit};
use kanjo_node_data::query::proofs::ProofTarget;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_data::query::state_history::{Start, StateHistory, StoredVersion};
use kanjo_proof::account_statement::StatementAnchor;
use kanjo_proof::proof::StateProof;
use kanjo_proof::{Proof, ProofFile, StatementProof};
use kanjo_types::WalletId;
use kanjo_types::journal::{Balances, Side};
use kanjo_types::stored::Location;
use serde::Deserialize;
use std::sync::{Arc, LazyLock};
use utoipa::ToSchema;

/// Number of entries in a page of CSV, which few clients can page through.
const CSV_ENTRIES_MAX: usize = 10_000;

/// Lets only one query at a time read every wallet state.
pub(super) static STATE_SCANS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(1));

pub(super) fn too_large(error: TotalTooLarge) -> ApiError {
    ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, "total_too_large", error.to_string())
}

pub(super) fn unit_of(api: &Api, token: &TokenRef) -> Result<TokenUnit, ApiError> {
    let id = api.token(token)?;
    token_unit(&api.reader.ledger.read(), id).ok_or_else(unknown_token)
}

fn parse_period(dates: [&Option<String>; 3], unit: &TokenUnit) -> Result<Period, ApiError> {
    let [from, to, zone] = dates.map(Option::as_deref);
    Period::of_token(from, to, zone, unit)
        .map_err(|it| ApiError::bad_request(it.to_string(), it.field()))
}

/// Returns the number and location of the newest version of a wallet's state, once it is final and
/// the index covers the earlier ones.
async fn newest_version(
    api: &Api,
    wallet: WalletId,
    unit: &TokenUnit,
) -> Result<Option<(u64, Location)>, ApiError> {
    let newest = {
        let ledger = api.reader.ledger.read();
        ledger.wallets().get(&wallet).ok_or_else(unknown_wallet)?;
        ledger.states().get(&(wallet, unit.id)).map(|row| (row.version, row.location()))
    };
    if let Some((version, at)) = newest {
        wait_final(api, at.height).await?;
        if version > VERSION_STRIDE {
            wait_indexed(api).await?;
        }
    }
    Ok(newest)
}

/// The entries that a request asks for.
struct Selection {
    wallet: WalletId,
    unit: TokenUnit,
    period: Period,
    /// The version at which to continue, and the number of its entries to skip.
    cursor: Option<(u64, usize)>,
    limit: usize,
    /// Whether to skip the debit of a posting that is not booked, so that no page ends inside one.
    is_statement: bool,
}

#[derive(Default)]
struct EntryPage {
    opening: Balances,
    entries: Vec<JournalEntry>,
    next_cursor: Option<String>,
}

/// Parses a cursor. These lists run forwards, so one of an earlier timeline could skip entries.
fn parse_cursor(api: &Api, cursor: Option<&str>) -> Result<Option<(u64, usize)>, ApiError> {
    let parse = |text| {
        let (place, timeline) = split_cursor(text)?;
        let (version, skipped) = place.split_once('.')?;
        Some((version.parse().ok().filter(|it| *it > 0)?, skipped.parse().ok()?, timeline))
    };
    let Some(text) = cursor else { return Ok(None) };
    let (version, skipped, timeline) = parse(text).ok_or_else(unknown_cursor)?;
    timeline::check(api, timeline, None, "cursor").map(|()| Some((version, skipped)))
}

impl Selection {
    async fn read(self, api: Arc<Api>, caller: Caller) -> Result<(Self, EntryPage), ApiError> {
        let newest = newest_version(&api, self.wallet, &self.unit).await?;
        if self.cursor.map(|(version, _)| version) > newest.map(|(version, _)| version) {
            return Err(unknown_cursor());
        }
        let Some((newest, at)) = newest else { return Ok((self, EntryPage::default())) };
        blocking(move || {
            let (start, skipped) = match self.cursor {
                Some((version, skipped)) => (Start::After(version - 1), skipped.min(PAGE_MAX)),
                None => (Start::Time(self.period.from_ms), 0),
            };
            let mut history = StateHistory::new(
                &api.reader,
                (self.wallet, self.unit.id),
                newest,
                at,
                Some(caller.0.viewer()),
            );
            // One posting more shows whether there is a next page.
            let versions = history.page(start, self.period.to_ms, skipped + self.limit + 1)?;
            let mut page = self.entries(versions, start, newest)?;
            let timeline = api.reader.timelines.read().current();
            page.next_cursor = page.next_cursor.map(|place| join_cursor(place, timeline));
            Ok((self, page))
        })
        .await
    }

    fn entries(
        &self,
        versions: Vec<StoredVersion>,
        start: Start,
        newest: u64,
    ) -> Result<EntryPage, ApiError> {
        let mut page = EntryPage::default();
        let mut labeller = Labeller::default();
        for StoredVersion { version, labels } in versions {
            let number = version.state.version;
            let journal = &version.journal;
            let is_base = start.is_after(&version);
            if journal.time_ms >= self.period.to_ms && !is_base {
                return Ok(EntryPage { next_cursor: None, ..page });
            }
            page.next_cursor = (number < newest).then(|| format!("{}.0", number + 1));
            if is_base && journal.time_ms < self.period.to_ms {
                page.opening = Balances::of(&version.state);
                continue;
            }
            if !(self.period.from_ms..self.period.to_ms).contains(&journal.time_ms) {
                return Err(unknown_cursor());
            }
            let damaged = |_| HistoryError::NoSuchVersion { height: journal.height };
            for (index, line) in
                journal.lines(&version.state).map_err(damaged)?.1.into_iter().enumerate()
            {
                if self.is_statement && line.side == Side::Debit && !is_booked(&line.posting) {
                    continue;
                }
                if Some((number, index)) < self.cursor {
                    page.opening = line.after.unwrap_or_default();
                } else if page.entries.len() == self.limit {
                    return Ok(EntryPage {
                        next_cursor: Some(format!("{number}.{index}")),
                        ..page
                    });
                } else {
                    let entry = JournalEntry::new(line, &self.unit, &self.period.zone);
                    page.entries.push(labeller.label(entry, &labels));
                }
            }
        }
        Ok(page)
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct JournalQuery {
    #[serde(default)]
    token: TokenRef,
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Lists a wallet's journal entries in one token, oldest first. Every change of its balance or its
/// held funds is an entry.
#[utoipa::path(get, path = "/v1/wallets/{id}/journal", tag = "journal", operation_id = "list_journal_entries",
    params(
        ("id" = schema::WalletId, Path, description = "The wallet."),
        ("token" = Option<TokenRef>, Query, description = "The token; by default token 1."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+(@(0|[1-9][0-9]*))?$",
            description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: 50 by default, at most 1,000.")),
    responses((status = 200, body = JournalPage, description = "A page of entries."), (status = 404), (status = 410)))]
pub(super) async fn journal(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(wallet): Path<WalletId>,
    Query(query): Query<JournalQuery>,
) -> ApiResult<JournalPage> {
    caller.check_wallet(&api, wallet)?;
    let unit = unit_of(&api, &query.token)?;
    let period = parse_period([&None; 3], &unit)?;
    let cursor = parse_cursor(&api, query.cursor.as_deref())?;
    let limit = page_limit(query.limit);
    let selection = Selection { wallet, unit, period, cursor, limit, is_statement: false };
    let (_, page) = selection.read(api, caller).await?;
    Ok(Json(JournalPage { entries: page.entries, next_cursor: page.next_cursor }))
}

/// The format of a statement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum StatementFormat {
    #[default]
    Json,
    Csv,
}

#[derive(Debug, Deserialize)]
pub(super) struct StatementQuery {
    #[serde(default)]
    token: TokenRef,
    from: Option<String>,
    to: Option<String>,
    time_zone: Option<String>,
    #[serde(default)]
    format: StatementFormat,
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Returns a wallet's statement in one token for a range of dates: its booked and available balance
/// at the start and the end, the booked entries, and apart from them the holds and releases. A long
/// statement has several pages, and each has its own balances and totals. CSV has the booked
/// entries with decimal amounts, and ends with a row of the kind `closing`, or of the kind
/// `carried_forward` whose `item` is the next cursor.
#[utoipa::path(get, path = "/v1/wallets/{id}/statement", tag = "journal", operation_id = "get_statement",
    params(
        ("id" = schema::WalletId, Path, description = "The wallet."),
        ("token" = Option<TokenRef>, Query, description = "The token; by default token 1."),
        ("from" = Option<String>, Query, format = Date, example = "2026-03-01", description = "The first date; by default none."),
        ("to" = Option<String>, Query, format = Date, example = "2026-03-31", description = "The last date; by default none."),
        ("time_zone" = Option<String>, Query, example = "Asia/Tokyo",
            description = "The IANA time zone; by default that of the token's books, or else UTC."),
        ("format" = inline(Option<StatementFormat>), Query, description = "The format; by default JSON."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+(@(0|[1-9][0-9]*))?$",
            description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default and at most 1,000, or 10,000 in CSV.")),
    responses(
        (status = 200, description = "The statement, or one page.", content((Statement = "application/json"), (String = "text/csv"))),
        (status = 404), (status = 410), (status = 422)))]
pub(super) async fn statement(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(wallet): Path<WalletId>,
    Query(query): Query<StatementQuery>,
) -> Result<Response, ApiError> {
    caller.check_wallet(&api, wallet)?;
    let unit = unit_of(&api, &query.token)?;
    let period = parse_period([&query.from, &query.to, &query.time_zone], &unit)?;
    let is_csv = query.format == StatementFormat::Csv;
    let limit_max = if is_csv { CSV_ENTRIES_MAX } else { PAGE_MAX };
    let cursor = parse_cursor(&api, query.cursor.as_deref())?;
    let limit = query.limit.unwrap_or(limit_max).clamp(1, limit_max);
    // The tip is read first, so that the entries include all up to it.
    let is_over = api.reader.tip().time_ms >= period.to_ms;
    let selection = Selection { wallet, unit, period, cursor, limit, is_statement: true };
    let (Selection { unit, period, .. }, page) = selection.read(api.clone(), caller).await?;
    let mut statement = Statement::new(wallet, &unit, &period, page.opening);
    page.entries.into_iter().try_for_each(|entry| statement.push(entry)).map_err(too_large)?;
    super::payee_name::name_counterparties(&api, &mut statement.entries).await?;
    statement.is_final = is_over && page.next_cursor.is_none();
    statement.next_cursor = page.next_cursor;
    Ok(match is_csv {
        true => {
            ([(header::CONTENT_TYPE, "text/csv; charset=utf-8")], statement.to_csv(&period.zone))
                .into_response()
        }
        false => Json(statement).into_response(),
    })
}

#[derive(Debug, Deserialize)]
pub(super) struct StatementProofQuery {
    #[serde(default)]
    token: TokenRef,
    from: Option<String>,
    to: Option<String>,
    time_zone: Option<String>,
    from_ms: Option<u64>,
    to_ms: Option<u64>,
    after: Option<u64>,
}

impl StatementProofQuery {
    /// Returns the first millisecond of the range and the first one after it.
    fn range(&self, unit: &TokenUnit) -> Result<(u64, u64), ApiError> {
        let dates = [&self.from, &self.to, &self.time_zone];
        if self.from_ms.or(self.to_ms).is_some() && dates.iter().any(|it| it.is_some()) {
            return Err(ApiError::bad_request("Specify either dates or milliseconds.", "from_ms"));
        }
        let period = parse_period(dates, unit)?;
        let from_ms = self.from_ms.unwrap_or(period.from_ms);
        let to_ms = self.to_ms.unwrap_or(period.to_ms);
        if from_ms >= to_ms || to_ms > period.to_ms {
            let message = "`to_ms` must be above `from_ms`, and not after the year 9999.";
            return Err(ApiError::bad_request(message, "to_ms"));
        }
        Ok((from_ms, to_ms))
    }
}

fn bad_after() -> ApiError {
    ApiError::bad_request("`after` must be the last version of the previous page.", "after")
}

/// Adds the versions of its page to `proof`, whose anchor shows the version `current`, which was
/// written at `at`. Anchors the proof at the page's last version.
fn add_versions(
    reader: &Reader,
    proof: &mut StatementProof,
    current: u64,
    at: Location,
) -> Result<(), ApiError> {
    let key = (proof.wallet, proof.token);
    let start = proof.after.map_or(Start::Time(proof.from_ms), Start::After);
    let range = proof.from_ms..proof.to_ms;
    let page =
        StateHistory::new(reader, key, current, at, None).page(start, proof.to_ms, PAGE_MAX)?;
    proof.versions = page.into_iter().map(|stored| stored.version).collect();
    let base = proof.versions.first().filter(|base| range.contains(&base.journal.time_ms));
    if proof.after.is_some() && proof.after != base.map(|base| base.state.version) {
        return Err(bad_after());
    }
    if let Some(last) = proof.versions.last().filter(|last| last.state.version < current) {
        let at = Location { height: last.journal.height, position: last.journal.position };
        let block = reader.store.log.read(at.height)?;
        let version = state_version_proof(&block, proof.wallet, proof.token, at)?;
        proof.anchor = StatementAnchor::Version(version.into());
    }
    Ok(())
}

/// Returns a proof of a wallet's statement: its opening and closing balance, and that no entry is
/// missing. A page has about 1,000 postings; if the verified proof names a next page, continue with
/// `after`. The proof shows no other wallet's balance.
#[utoipa::path(get, path = "/v1/proofs/wallets/{id}/statement", tag = "proofs", operation_id = "prove_statement",
    params(
        ("id" = schema::WalletId, Path, description = "The wallet."),
        ("token" = Option<TokenRef>, Query, description = "The token; by default token 1."),
        ("from" = Option<String>, Query, format = Date, example = "2026-03-01", description = "The first date; by default none."),
        ("to" = Option<String>, Query, format = Date, example = "2026-03-31", description = "The last date; by default none."),
        ("time_zone" = Option<String>, Query, example = "Asia/Tokyo",
            description = "The IANA time zone; by default that of the token's books, or else UTC."),
        ("from_ms" = Option<u64>, Query, description = "Instead of dates: the first millisecond of the range."),
        ("to_ms" = Option<u64>, Query, description = "Instead of dates: the first millisecond after the range."),
        ("after" = Option<u64>, Query, description = "The last version of the previous page.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404), (status = 410)))]
pub(super) async fn statement_proof(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(wallet): Path<WalletId>,
    Query(query): Query<StatementProofQuery>,
) -> ApiResult<ProofFile> {
    caller.check_wallet(&api, wallet)?;
    let unit = unit_of(&api, &query.token)?;
    let (from_ms, to_ms) = query.range(&unit)?;
    let after = query.after;
    let answer = query_state(&api, ProofTarget::State(wallet, unit.id)).await?;
    newest_version(&api, wallet, &unit).await?;
    blocking_file(api, move |reader| {
        let location = answer.floor.location;
        let (anchor, current) = match state_proof(reader, answer)? {
            Proof::State(StateProof { at, row }) => {
                let current = location.map(|location| (row.record.version(), location));
                (StatementAnchor::State(StateProof { at, row }), current)
            }
            Proof::Absence(absence) if after.is_none() => (StatementAnchor::Absence(absence), None),
            _ => return Err(bad_after()),
        };
        let token = unit.id;
        let versions = Vec::new();
        let mut proof = StatementProof { wallet, token, from_ms, to_ms, after, anchor, versions };
        if let Some((version, at)) = current {
            add_versions(reader, &mut proof, version, at)?;
        }
        Ok(Proof::Statement(proof.into()))
    })
    .await
}
