//! The journal of a wallet, and its statements with their proofs.
//!
//! Nothing is dated into the future, so a statement by value date starts at the same block as one
//! by booking date. It reads on until no back-dated entry can follow. Its cursor carries the
//! balances, so that only the first page looks for entries that change the opening balance.

use super::access::{Caller, forbidden};
use super::extract::{Path, Query, unknown_token};
use super::limits::CancelOnDrop;
use super::lookup::{
    blocking, page_limit, read_final, unknown_cursor, unknown_wallet, wait_final, wait_indexed,
};
use super::proof::{blocking_file, query_state, state_proof, state_version_proof};
use super::responses::TrackedReader;
use super::{Api, ApiResult, timeline};
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use kanjo_api::journal::{
    DateBasis, END_OF_TIME_MS, JournalEntry, JournalPage, Period, PeriodError, Statement,
    TokenUnit, TotalTooLarge, is_booked,
};
use kanjo_api::timeline::{join_cursor, split_cursor};
use kanjo_api::{PAGE_MAX, TokenRef, schema};
use kanjo_http::ApiError;
use kanjo_ledger::state::table::Row as _;
use kanjo_limits::FairSemaphore;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::persist::index_keys::VERSION_STRIDE;
use kanjo_node_data::query::journal::{Labeller, token_unit};
use kanjo_node_data::query::payment_list::first_height_from;
use kanjo_node_data::query::proofs::ProofTarget;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_data::query::state_history::{Cancellation, Start, StateHistory, StoredVersion};
use kanjo_proof::account_statement::StatementAnchor;
use kanjo_proof::proof::StateProof;
use kanjo_proof::{Proof, ProofFile, StatementProof};
use kanjo_types::books::{BooksRecord, CloseRecord};
use kanjo_types::journal::{Balances, JournalLine, Side};
use kanjo_types::record::{AuxiliaryRecord as _, RowKey, Table};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, Date, SignedAmount, WalletId};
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
    Period::of_token(from, to, zone, unit).map_err(bad_period)
}

fn bad_period(error: PeriodError) -> ApiError {
    ApiError::bad_request(error.to_string(), error.field())
}

/// The newest version of a wallet's state.
#[derive(Clone, Copy)]
struct NewestVersion {
    number: u64,
    at: Location,
    balances: Balances,
}

/// Returns the newest version of a wallet's state, once it is final and the index covers the
/// earlier ones.
async fn newest_version(
    api: &Api,
    wallet: WalletId,
    unit: &TokenUnit,
) -> Result<Option<NewestVersion>, ApiError> {
    let newest = {
        let ledger = api.reader.ledger.read();
        ledger.wallets().get(&wallet).ok_or_else(unknown_wallet)?;
        ledger.states().get(&(wallet, unit.id)).map(|row| NewestVersion {
            number: row.version,
            at: row.location(),
            balances: Balances::new(row.balance, &row.extra()),
        })
    };
    if let Some(NewestVersion { number, at, .. }) = newest {
        wait_final(api, at.height).await?;
        if number > VERSION_STRIDE {
            wait_indexed(api).await?;
        }
    }
    Ok(newest)
}

/// Where a page continues. Its text form is its numbers, joined by dots.
#[derive(Clone, Copy)]
struct Cursor {
    version: u64,
    /// The number of the version's entries to skip.
    skipped: usize,
    /// In a statement by value date, what the earlier pages have computed.
    carry: Option<Carry>,
}

#[derive(Clone, Copy)]
struct Carry {
    /// The back-dated entries up to this height are in the opening balance of the first page.
    backdated_height: u64,
    /// The closing balances of the previous page.
    balances: Balances,
}

impl Cursor {
    fn parse(text: &str) -> Option<Self> {
        let numbers = text.split('.').map(|it| it.parse().ok()).collect::<Option<Vec<u128>>>()?;
        let (&[version, skipped], carry) = numbers.split_first_chunk()?;
        let carry = match *carry {
            [] => None,
            [height, loss, gain, reserved] => Some(Carry {
                backdated_height: height.try_into().ok()?,
                balances: Balances {
                    balance: SignedAmount::between(loss, gain),
                    reserved: Amount(reserved),
                },
            }),
            _ => return None,
        };
        let version = version.try_into().ok().filter(|it| *it > 0)?;
        Some(Self { version, skipped: skipped.try_into().ok()?, carry })
    }

    fn text(self, api: &Api) -> String {
        let carry = self.carry.map(|Carry { backdated_height, balances }| {
            let Balances { balance, reserved } = balances;
            format!(".{backdated_height}.{}.{}.{}", balance.loss(), balance.gain(), reserved.0)
        });
        let place = format!("{}.{}{}", self.version, self.skipped, carry.unwrap_or_default());
        join_cursor(place, api.reader.timelines.read().current())
    }
}

/// Parses a cursor. These lists run forwards, so one of an earlier timeline could skip entries.
fn parse_cursor(api: &Api, cursor: Option<&str>) -> Result<Option<Cursor>, ApiError> {
    let Some(text) = cursor else { return Ok(None) };
    let parsed = split_cursor(text).and_then(|(place, it)| Some((Cursor::parse(place)?, it)));
    let (cursor, timeline) = parsed.ok_or_else(unknown_cursor)?;
    timeline::check(api, timeline, None, "cursor").map(|()| Some(cursor))
}

/// How far into the ledger's history the entries that count for a period can be.
#[derive(Clone, Copy, Default)]
struct Backdating {
    /// The height of the last back-dating in the token.
    height: u64,
    /// The time from which no block has an entry that is dated before the period.
    before_until_ms: u64,
    /// The same for an entry that is dated back into it.
    within_until_ms: u64,
    is_closed: bool,
}

impl Backdating {
    async fn of(api: &Arc<Api>, unit: &TokenUnit, period: &Period) -> Result<Self, ApiError> {
        let date = |civil| Date::try_from(civil).ok();
        let eve = period.from.and_then(date).and_then(|from| from.plus_days(-1));
        let last = period.to.and_then(date);
        let read = |rows: &mut TrackedReader<'_>| {
            let books = rows.get::<BooksRecord>(RowKey::token(unit.id));
            let closed_ms = |date: Option<Date>| {
                let keys = (RowKey::close(unit.id, date?), RowKey::range_of_token(unit.id).1);
                let row = rows.ledger.auxiliary(Table::Closes).range(&keys.0, &keys.1).next()?;
                CloseRecord::from_record(&row.record).map(|close| close.time_ms + 1)
            };
            Ok((books.map_or(0, |it| it.backdated_height), closed_ms(eve), closed_ms(last)))
        };
        let (height, eve_closed_ms, closed_ms) = read_final(api, read).await?;
        let reader = api.reader.clone();
        let ended_ms = blocking(move || match reader.store.log.signed_header(height) {
            // Then all blocks that a statement can read are later.
            Err(_) if height < reader.store.log.first_available() => Ok(0),
            header => Ok(header?.header.time_ms + 1),
        });
        let ended_ms = ended_ms.await?;
        let until = |closed_ms: Option<u64>| closed_ms.unwrap_or(END_OF_TIME_MS).min(ended_ms);
        Ok(Self {
            height,
            before_until_ms: eve.map_or(0, |_| until(eve_closed_ms)),
            within_until_ms: until(closed_ms),
            is_closed: closed_ms.is_some(),
        })
    }
}

/// The entries that a request asks for.
struct Selection {
    wallet: WalletId,
    unit: TokenUnit,
    period: Period,
    /// The default, unless the period is by value date.
    backdating: Backdating,
    cursor: Option<Cursor>,
    limit: usize,
    /// Whether to skip the debit of a posting that is not booked, so that no page ends inside one.
    is_statement: bool,
}

#[derive(Default)]
struct EntryPage {
    opening: Balances,
    entries: Vec<JournalEntry>,
    next: Option<Cursor>,
}

fn lines_of(stored: &StoredVersion) -> Result<(Balances, Vec<JournalLine>), HistoryError> {
    let journal = &stored.version.journal;
    let damaged = |_| HistoryError::NoSuchVersion { height: journal.height };
    journal.lines(&stored.version.state).map_err(damaged)
}

impl Selection {
    async fn read(self, api: Arc<Api>, caller: Caller) -> Result<(Self, EntryPage), ApiError> {
        let newest = newest_version(&api, self.wallet, &self.unit).await?;
        let is_by_value = self.period.by == DateBasis::ValueDate;
        if self.cursor.map(|it| it.version) > newest.map(|it| it.number)
            || self.cursor.is_some_and(|it| it.carry.is_some() != is_by_value)
        {
            return Err(unknown_cursor());
        }
        let Some(newest) = newest else { return Ok((self, EntryPage::default())) };
        let request = CancelOnDrop::default();
        let cancellation = request.0.clone();
        blocking(move || {
            let reader = &*api.reader;
            let (first, is_exact) = match self.period.from {
                Some(_) => first_height_from(reader, self.period.from_ms)?,
                None => (0, true),
            };
            let history = |viewer| {
                let key = (self.wallet, self.unit.id);
                let mut it = StateHistory::new(reader, key, newest.number, newest.at, viewer);
                it.first_height = if is_exact { first } else { 0 };
                it
            };
            let mut labelled = history(Some(caller.0.viewer()));
            let mut page = self.page(&mut labelled, self.cursor, newest)?;
            // By value date, many versions can have nothing for the period.
            while is_by_value && page.entries.is_empty() && page.next.is_some() {
                cancellation.check()?;
                let later = self.page(&mut labelled, page.next, newest)?;
                page = EntryPage { opening: page.opening, ..later };
            }
            match self.cursor.and_then(|it| it.carry) {
                Some(carry) => page.opening = carry.balances,
                None => self.add_backdated(&mut history(None), &mut page.opening, &cancellation)?,
            }
            drop(labelled);
            Ok((self, page))
        })
        .await
    }

    /// Adds to `opening` the entries that were booked since the period began, and dated before it.
    fn add_backdated(
        &self,
        history: &mut StateHistory<'_>,
        opening: &mut Balances,
        cancellation: &Cancellation,
    ) -> Result<(), ApiError> {
        let Backdating { height, before_until_ms, .. } = self.backdating;
        let mut next = Some(Start::Time(self.period.from_ms));
        while let Some(start) = next.take().filter(|_| before_until_ms > self.period.from_ms) {
            cancellation.check()?;
            let versions = history.page(start, before_until_ms, PAGE_MAX)?;
            for stored in versions.iter().filter(|it| !start.is_after(&it.version)) {
                let version = &stored.version;
                if version.journal.time_ms >= before_until_ms || version.journal.height > height {
                    return Ok(());
                }
                for line in lines_of(stored)?.1.iter().filter(|it| self.period.place_of(it).is_lt())
                {
                    let balance = opening.balance.checked_add(line.change());
                    opening.balance = balance.ok_or_else(|| too_large(TotalTooLarge))?;
                }
                next = Some(Start::After(version.state.version));
            }
        }
        Ok(())
    }

    /// Reads the entries from `cursor` on. The opening balances are those by booking date.
    fn page(
        &self,
        history: &mut StateHistory<'_>,
        cursor: Option<Cursor>,
        newest: NewestVersion,
    ) -> Result<EntryPage, ApiError> {
        let from_ms = self.period.from_ms;
        let to_ms = self.period.to_ms.max(self.backdating.within_until_ms);
        let start = cursor.map_or(Start::Time(from_ms), |it| Start::After(it.version - 1));
        let skipped = cursor.map_or(0, |it| it.skipped.min(PAGE_MAX));
        // One posting more shows whether there is a next page.
        let mut postings = skipped + self.limit + 1;
        if to_ms > self.period.to_ms {
            // Most later ones do not count, and each call reads its stride anew.
            postings = postings.max(VERSION_STRIDE as usize);
        }
        let versions = history.page(start, to_ms, postings)?;
        if cursor.is_some_and(|it| versions.iter().all(|v| v.version.state.version != it.version)) {
            return Err(unknown_cursor());
        }
        let opening = match versions.first() {
            Some(base) if start.is_after(&base.version) => Balances::of(&base.version.state),
            Some(first) => lines_of(first)?.0,
            None => newest.balances,
        };
        let mut page = EntryPage { opening, ..EntryPage::default() };
        let mut labeller = Labeller::default();
        let at = |version, skipped| Some(Cursor { version, skipped, carry: None });
        for stored in &versions {
            let (number, time_ms) = (stored.version.state.version, stored.version.journal.time_ms);
            let is_base = start.is_after(&stored.version);
            if time_ms >= to_ms && !is_base {
                return Ok(EntryPage { next: None, ..page });
            }
            page.next = at(number + 1, 0).filter(|_| number < newest.number);
            if is_base && time_ms < to_ms {
                continue;
            }
            if !(from_ms..to_ms).contains(&time_ms) {
                return Err(unknown_cursor());
            }
            for (index, line) in lines_of(stored)?.1.into_iter().enumerate() {
                if self.is_statement && line.side == Side::Debit && !is_booked(&line.posting) {
                    continue;
                }
                if Some((number, index)) < cursor.map(|it| (it.version, it.skipped)) {
                    page.opening = line.after.unwrap_or_default();
                } else if self.period.place_of(&line).is_ne() {
                    self.check_carried(&line)?;
                } else if page.entries.len() == self.limit {
                    return Ok(EntryPage { next: at(number, index), ..page });
                } else {
                    let entry = JournalEntry::new(line, &self.unit, &self.period.zone);
                    page.entries.push(labeller.label(entry, &stored.labels));
                }
            }
        }
        Ok(page)
    }

    /// Fails if a line belongs in the opening balance, but was booked after the first page.
    fn check_carried(&self, line: &JournalLine) -> Result<(), ApiError> {
        let carry = self.cursor.and_then(|it| it.carry);
        let is_new = carry.is_some_and(|it| line.height > it.backdated_height);
        if is_new && self.period.place_of(line).is_lt() {
            let message = "An entry was dated before the period since the first page. Start again.";
            return Err(ApiError::bad_request(message, "cursor"));
        }
        Ok(())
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
    let unit = unit_of(&api, &query.token)?;
    caller.check_state(&api, wallet, unit.id)?;
    let period = parse_period([&None; 3], &unit)?;
    let cursor = parse_cursor(&api, query.cursor.as_deref())?;
    let limit = page_limit(query.limit);
    let backdating = Backdating::default();
    let selection =
        Selection { wallet, unit, period, backdating, cursor, limit, is_statement: false };
    let (_, page) = selection.read(api.clone(), caller).await?;
    Ok(Json(JournalPage { entries: page.entries, next_cursor: page.next.map(|it| it.text(&api)) }))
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
    by: Option<DateBasis>,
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
        ("by" = inline(Option<DateBasis>), Query,
            description = "The date by which entries are selected; by default the value date, if the days are those of the token's books."),
        ("format" = inline(Option<StatementFormat>), Query, description = "The format; by default JSON."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+(([.][0-9]+){4})?(@(0|[1-9][0-9]*))?$",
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
    let unit = unit_of(&api, &query.token)?;
    caller.check_state(&api, wallet, unit.id)?;
    let period = parse_period([&query.from, &query.to, &query.time_zone], &unit)?;
    let period = period.dated_by(query.by, &unit).map_err(bad_period)?;
    let is_csv = query.format == StatementFormat::Csv;
    let limit_max = if is_csv { CSV_ENTRIES_MAX } else { PAGE_MAX };
    let cursor = parse_cursor(&api, query.cursor.as_deref())?;
    let limit = query.limit.unwrap_or(limit_max).clamp(1, limit_max);
    // The tip is read first, so that the entries include all up to it.
    let is_over = api.reader.tip().time_ms >= period.to_ms;
    let (backdating, is_complete) = match period.by {
        DateBasis::BookingDate => (Backdating::default(), is_over),
        DateBasis::ValueDate => {
            Backdating::of(&api, &unit, &period).await.map(|it| (it, it.is_closed))?
        }
    };
    let selection =
        Selection { wallet, unit, period, backdating, cursor, limit, is_statement: true };
    let (Selection { unit, period, .. }, page) = selection.read(api.clone(), caller).await?;
    let mut statement = Statement::new(wallet, &unit, &period, page.opening);
    page.entries.into_iter().try_for_each(|entry| statement.push(entry)).map_err(too_large)?;
    super::payee_name::name_counterparties(&api, &mut statement.entries).await?;
    statement.is_final = is_complete && page.next.is_none();
    let carry = (period.by == DateBasis::ValueDate).then_some(Carry {
        backdated_height: cursor
            .and_then(|it| it.carry)
            .map_or(backdating.height, |it| it.backdated_height),
        balances: Balances {
            balance: statement.closing_available,
            reserved: statement.closing_reserved,
        },
    });
    statement.next_cursor = page.next.map(|it| Cursor { carry, ..it }.text(&api));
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
    let unit = unit_of(&api, &query.token)?;
    caller.check_state(&api, wallet, unit.id)?;
    // It shows that nothing is missing by a proof of the state, which has the neighbouring keys.
    caller.check_wallet(&api, wallet).map_err(|_| {
        forbidden(
            "The proof of a statement names the wallet's other tokens. It needs a credential for \
             the wallet's owner, or the scope read-all. Read the statement without a proof instead.",
        )
    })?;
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
