//! Record endpoints for any table: a row's newest version, its history, and the rows that involve a
//! user, wallet or token.

use super::access::{Caller, forbidden};
use super::coverage::{end_of_list, first_indexed};
use super::extract::{Path, Query};
use super::lookup::{
    HistoryQuery, PAGE_BLOCKS_MAX, blocking, history_page, page_limit, parse, parse_with,
    unknown_cursor, unknown_state, unknown_wallet, wait_indexed,
};
use super::retired::{locate_row, newest_locations};
use super::transaction::{locate, unknown_transaction, withheld_transaction};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::{HistoryPage, RecordPage, RecordView, schema};
use kanjo_http::ApiError;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::persist::index_keys;
use kanjo_node_data::query::reversal_proof::reversal_proof;
use kanjo_node_data::query::{history, rows};
use kanjo_store::index::{RowLocation, Subject};
use kanjo_store::log::ReadError;
use kanjo_types::label::LabelSubject;
use kanjo_types::money::{ReversalEvidence, Role, Scope};
use kanjo_types::record::{KeyForm, RowKey, SubjectKind, Table, UnknownRow};
use kanjo_types::stored::Location;
use kanjo_types::{BridgeId, Hash, RelationId, TransactionId, UserId, WalletId};
use serde::Deserialize;
use std::sync::Arc;

/// Maximum number of rows that one page examines if the client may no longer read some of them.
const EXAMINED_MAX: usize = 4_096;

/// Parses a table name.
pub(super) fn parse_table(name: &str) -> Result<Table, ApiError> {
    Table::from_name(name).ok_or_else(|| {
        let names = Table::ALL.map(Table::name).join(", ");
        ApiError::bad_request(format!("There is no such table; the tables are {names}."), "table")
    })
}

/// Parses a row key: the text form of the row's id where it has one, or 64 hexadecimal digits.
pub(super) fn parse_key(api: &Api, table: Table, text: &str) -> Result<RowKey, ApiError> {
    if let Some(key) = rows::key_of_hex(text) {
        return Ok(key);
    }
    Ok(match table.descriptor().key_form {
        KeyForm::User => RowKey::user(parse(text, "key")?),
        KeyForm::Wallet => RowKey::wallet(parse(text, "key")?),
        KeyForm::Token => RowKey::token(api.token(&parse(text, "key")?)?),
        KeyForm::Item(format) => RowKey::item(parse_with(text, "key", |text| format.parse(text))?),
        KeyForm::Label => RowKey::label(match text.parse() {
            Ok(user) => LabelSubject::User(user),
            Err(_) => LabelSubject::Wallet(parse(text, "key")?),
        }),
        KeyForm::Payment => RowKey::refund(parse(text, "key")?),
        KeyForm::Bridge => RowKey::item(parse::<BridgeId>(text, "key")?.0),
        KeyForm::EvmAccount => RowKey::evm_account(parse(text, "key")?),
        KeyForm::EvmHash => RowKey(parse(text.strip_prefix("0x").unwrap_or(text), "key")?),
        KeyForm::Epoch => RowKey::epoch(parse(text, "key")?),
        KeyForm::Relation => RowKey::relation(RelationId(parse(text, "key")?)),
        KeyForm::Balance
        | KeyForm::Authority
        | KeyForm::Freeze
        | KeyForm::Reversal
        | KeyForm::Attribute
        | KeyForm::ExternalId
        | KeyForm::UserRow
        | KeyForm::NettingAccount
        | KeyForm::EvmStorage
        | KeyForm::BridgeToken
        | KeyForm::BridgeTransfer
        | KeyForm::Opaque => RowKey(parse::<Hash>(text, "key")?),
    })
}

pub(super) fn unknown_row(table: Table) -> ApiError {
    match table.descriptor().unknown {
        UnknownRow::Code(code) => ApiError::not_found(code.code(), code.message(), "key"),
        UnknownRow::Wallet => unknown_wallet(),
        UnknownRow::WalletState => unknown_state(),
        UnknownRow::Record => {
            let message = "There is no row with this key in the table.";
            ApiError::not_found("unknown_record", message, "key")
        }
    }
}

/// Resolves the path parameters to a row and the location of its newest version, once that is
/// final.
async fn find(
    api: &Arc<Api>,
    caller: &Caller,
    table: &str,
    key: &str,
) -> Result<(Table, RowKey, Location), ApiError> {
    let table = parse_table(table)?;
    let key = parse_key(api, table, key)?;
    let at = locate_row(api, caller, table, key).await?.ok_or_else(|| unknown_row(table))?;
    Ok((table, key, at))
}

/// Returns the newest version of a row in any table, even if it has been retired. The key is the
/// text form of the row's id where it has one (user, wallet, token, hold, bundle,
/// schedule, administrative action, claim, netting, epoch), and otherwise the 64 hexadecimal digits
/// of its key.
#[utoipa::path(get, path = "/v1/records/{table}/{key}", tag = "records", operation_id = "get_record",
    params(
        ("table" = schema::Table, Path, description = "The table."),
        ("key" = String, Path, pattern = "^[0-9A-Za-z-]+$", description = "The row's id, or the 64 hexadecimal digits of its key.")),
    responses((status = 200, body = RecordView, description = "The newest version."), (status = 404), (status = 410)))]
pub(super) async fn record(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((table, key)): Path<(String, String)>,
) -> ApiResult<RecordView> {
    let (table, key, at) = find(&api, &caller, &table, &key).await?;
    let view = blocking(move || {
        let mut block_cursor = api.reader.cursor();
        Ok(history::version_at(&mut block_cursor, table, key, at)?)
    });
    Ok(Json(view.await?))
}

/// Lists the versions of a row in any table, newest first. A page may be short, or even empty, when
/// many blocks lie between versions; continue with its `next_cursor`.
#[utoipa::path(get, path = "/v1/records/{table}/{key}/history", tag = "records", operation_id = "list_record_versions",
    params(
        ("table" = schema::Table, Path, description = "The table."),
        ("key" = String, Path, pattern = "^[0-9A-Za-z-]+$", description = "The row's id, or the 64 hexadecimal digits of its key."),
        ("before" = Option<u64>, Query, description = "Lists only earlier versions."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 1,000.")),
    responses((status = 200, body = HistoryPage, description = "A page of versions."), (status = 404), (status = 410)))]
pub(super) async fn record_history(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((table, key)): Path<(String, String)>,
    Query(query): Query<HistoryQuery>,
) -> ApiResult<HistoryPage> {
    let (table, key, at) = find(&api, &caller, &table, &key).await?;
    Ok(Json(history_page(api, table, key, at, query).await?))
}

#[derive(Debug, Deserialize)]
pub(super) struct ListQuery {
    of: String,
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Parses the user, wallet or token to list rows for, and returns the client's list of them.
/// Filtering the rows is not enough, because the cursors would show where others' rows are.
fn subject(api: &Api, caller: &Caller, table: Table, text: &str) -> Result<Subject, ApiError> {
    let permitted = |subject, is_permitted: bool| {
        let message = "This credential lists only the rows of its own users, of their wallets, and \
            of the tokens in which they hold a role.";
        is_permitted.then_some(subject).ok_or_else(|| forbidden(message))
    };
    let is_readable =
        caller.reads_ledger() || matches!(table, Table::Bridges | Table::BridgeTokens);
    if text == "all" && table.descriptor().subject_kinds.contains(&SubjectKind::All) {
        return permitted(index_keys::all(), is_readable);
    }
    if text.starts_with("0x") {
        return permitted(index_keys::address(parse(text, "of")?), is_readable);
    }
    if text.starts_with("kjg1") {
        return permitted(index_keys::bridge(parse(text, "of")?), is_readable);
    }
    if let Ok(token) = text.parse() {
        let token = api.token(&token)?;
        let is_permitted = caller.ask(api, |it, rows| it.may_list_by_token(rows, table, token));
        return permitted(index_keys::token(token), is_permitted);
    }
    if text.starts_with("kju1") {
        let user: UserId = parse(text, "of")?;
        if caller.reads_ledger() {
            return Ok(index_keys::user(user));
        }
        if caller.0.viewer().may_read_user(user) {
            return Ok(index_keys::own_user(table, user));
        }
        // Guardians must find the recoveries that await their approval.
        let guardians = RowKey::authority(Scope::User(user), Role::Guardian);
        let is_guardian = caller.check_key(api, Table::Authorities, guardians).is_ok();
        return permitted(index_keys::recoveries(user), table == Table::Actions && is_guardian);
    }
    if text.starts_with("kjw1") {
        let wallet: WalletId = parse(text, "of")?;
        if caller.reads_ledger() {
            return Ok(index_keys::wallet(wallet));
        }
        let is_own = caller.check_wallet(api, wallet).is_ok();
        return permitted(index_keys::own_wallet(table, wallet), is_own);
    }
    let message = "Specify a user (kju1…), a wallet (kjw1…), a bridge (kjg1…), an address (0x…) or a \
        token (its number or symbol).";
    Err(ApiError::bad_request(message, "of"))
}

/// Returns the cursor that continues after a location.
pub(super) fn row_cursor(at: RowLocation) -> String {
    format!("{}.{}.{}", at.height, at.position, at.row)
}

/// Parses a cursor of the form `height.position.row`.
pub(super) fn parse_row_cursor(text: &str) -> Result<RowLocation, ApiError> {
    let mut parts = text.splitn(3, '.');
    let mut place = || {
        Some(RowLocation {
            height: parts.next()?.parse().ok()?,
            position: parts.next()?.parse().ok()?,
            row: parts.next()?.parse().ok()?,
        })
    };
    place().ok_or_else(unknown_cursor)
}

/// Lists the rows that involve a user, wallet or token, newest first, each in its newest version.
/// Supported tables: `pending_payments`, `bundles`, `schedules`, `authorities`, `actions`, `terms`,
/// `freezes`, `reversals`, `claims`, `attributes`, `nettings`, `netting_accounts`,
/// `netting_limits`, `quotas`, `suspensions`. A page may be short; continue with its `next_cursor`.
/// A node that lacks old blocks lists all rows of the state, but may lack retired ones: its last
/// page is then `dropped`.
///
/// An address has `evm_storage` and `evm_receipts`, a bridge has `bridge_tokens` and
/// `bridge_transfers`, and `all` lists `bridges`, `evm_receipts` or the contracts in
/// `evm_accounts`.
#[utoipa::path(get, path = "/v1/records/{table}", tag = "records", operation_id = "list_records",
    params(
        ("table" = schema::Table, Path, description = "The table."),
        ("of" = String, Query, pattern = "^[0-9A-Za-z]+$", description = "An id, an address, a token's number or symbol, or `all`."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+[.][0-9]+$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 256.")),
    responses((status = 200, body = RecordPage, description = "A page of rows."), (status = 404), (status = 410)))]
pub(super) async fn records(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(table): Path<String>,
    Query(query): Query<ListQuery>,
) -> ApiResult<RecordPage> {
    let table = parse_table(&table)?;
    if !Table::AUXILIARY.contains(&table) {
        let names = Table::AUXILIARY.map(Table::name).join(", ");
        let message = format!("Only these tables can be listed: {names}.");
        return Err(ApiError::bad_request(message, "table"));
    }
    let subject = subject(&api, &caller, table, &query.of)?;
    let after = query.cursor.as_deref().map(parse_row_cursor).transpose()?;
    // Each row costs at most one block read.
    let limit = page_limit(query.limit).min(PAGE_BLOCKS_MAX);
    wait_indexed(&api).await?;
    // A former guardian, custodian or labeller stays a subject of a row that it no longer reads.
    let has_stale = table.descriptor().subjects_can_change && !caller.reads_ledger();
    let (api_, examined) = (api.clone(), if has_stale { EXAMINED_MAX } else { limit + 1 });
    let found = blocking(move || {
        let found = api_.reader.store.index.rows_of(&subject, table as u8, examined, after);
        found.map_err(|error| index_error(&error))
    });
    let mut found = found.await?;
    let mut last = found.last().map(|(place, _)| *place).filter(|_| found.len() == examined);
    // An item may be retired, so its version decides who may read it.
    let by_content = table.retires_items();
    caller.ask(&api, |it, rows| {
        found.retain(|(_, key)| by_content || it.may_read_key(rows, table, RowKey(Hash(*key))));
    });
    if found.len() > limit {
        found.truncate(limit);
        last = found.last().map(|(place, _)| *place);
    }
    let keys = found.into_iter().map(|(_, key)| RowKey(Hash(key))).collect();
    let mut records = newest_versions(api.clone(), table, keys).await?;
    caller
        .ask(&api, |it, rows| records.retain(|row| !by_content || it.may_read(rows, &row.record)));
    if last.is_none() && table.retires_items() {
        let first =
            move || Ok(first_indexed(&api.reader)?.max(api.reader.store.log.first_available()));
        last = end_of_list(blocking(first).await?, after, "retired rows of this list")?;
    }
    Ok(Json(RecordPage { records, next_cursor: last.map(row_cursor) }))
}

/// Returns the newest versions of rows, except of retired ones whose blocks this node has dropped.
pub(super) async fn newest_versions(
    api: Arc<Api>,
    table: Table,
    keys: Vec<RowKey>,
) -> Result<Vec<RecordView>, ApiError> {
    let locations = newest_locations(&api, table, &keys).await?;
    blocking(move || {
        let (mut block_cursor, mut views) = (api.reader.cursor(), Vec::new());
        let is_retired =
            |key| rows::newest_location(&api.reader.ledger.read(), table, key).is_none();
        for (key, at) in keys.into_iter().zip(locations).filter_map(|(key, at)| Some((key, at?))) {
            match history::version_at(&mut block_cursor, table, key, at) {
                Err(HistoryError::Read(ReadError::Dropped { .. })) if is_retired(key) => {}
                found => views.push(found?),
            }
        }
        Ok(views)
    })
    .await
}

/// Returns the postings of a transaction, provable against the hash of its block header. An action
/// that names one of them must include this proof, and can leave out unneeded states. Without the
/// scope `read-all`, it has only the tokens in which the client holds a role.
#[utoipa::path(get, path = "/v1/transactions/{id}/reversal-evidence", tag = "transactions", operation_id = "get_reversal_evidence",
    params(("id" = schema::TransactionId, Path, description = "The transaction.")),
    responses((status = 200, body = schema::ReversalEvidence, description = "The evidence."), (status = 404)))]
pub(super) async fn evidence_of(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
) -> ApiResult<ReversalEvidence> {
    let id: TransactionId = parse(&id, "id")?;
    let at = locate(&api, id).await?;
    let built = blocking(move || {
        let mut evidence = reversal_proof(&api.reader.store.log, at)?;
        caller.ask(&api, |viewer, rows| {
            evidence.states.retain(|it| viewer.may_read_token(rows, it.state.token));
        });
        if evidence.states.is_empty() && !caller.reads_ledger() {
            return Err(withheld_transaction(&api, unknown_transaction()));
        }
        Ok(evidence)
    });
    Ok(Json(built.await?))
}
