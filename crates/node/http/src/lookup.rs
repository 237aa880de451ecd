//! Lookup endpoints. Responses contain only final data: a handler reads the tables, then waits
//! until the newest version it saw is final.

use super::access::Caller;
use super::extract::{Path, Query, unknown_token};
use super::limits::run_blocking;
use super::responses::TrackedReader;
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::{
    BalanceView, BlockPage, BlockSummary, BlockView, HistoryPage, PAGE_MAX, RecordView, RowCounts,
    Status, TokenRef, TokenView, UserView, WalletView, schema,
};
use kanjo_auth::Scope;
use kanjo_http::ApiError;
use kanjo_ledger::state::table::Row as _;
use kanjo_limits::{FairSemaphore, Memory};
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::health::Health;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::persist::index_keys::Group;
use kanjo_node_data::query::history::{self, VersionScan};
use kanjo_node_engine::cluster::status::name_of;
use kanjo_types::label::LabelSubject;
use kanjo_types::outcome::Refusal;
use kanjo_types::record::{KeyVisibility, RowKey};
use kanjo_types::stored::Location;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Genesis, Header, Table, TokenId, UserId, WalletId};
use serde::Deserialize;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// Default number of versions or blocks in a page.
const PAGE_DEFAULT: usize = 50;
/// Maximum number of blocks read for one page of history.
pub(super) const PAGE_BLOCKS_MAX: usize = 256;
/// Maximum number of blocks read to find one version.
const VERSION_BLOCKS_MAX: usize = 512;
/// Returns the page size for a requested limit.
pub(super) fn page_limit(requested: Option<usize>) -> usize {
    requested.unwrap_or(PAGE_DEFAULT).clamp(1, PAGE_MAX)
}

/// Time that a lookup by id waits for the index to catch up.
const INDEX_WAIT: Duration = Duration::from_secs(2);

/// Parses a path or query parameter.
pub(super) fn parse<T: FromStr>(text: &str, field: &str) -> Result<T, ApiError>
where
    T::Err: Display,
{
    parse_with(text, field, str::parse)
}

/// Parses a path or query parameter with `parser`.
pub(super) fn parse_with<T, E: Display>(
    text: &str,
    field: &str,
    parser: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, ApiError> {
    if text.trim() != text {
        return Err(ApiError::bad_request("Remove the white space around the value.", field));
    }
    parser(text).map_err(|error| ApiError::bad_request(error.to_string(), field))
}

/// Waits until block `height` is final.
pub(super) async fn wait_final(api: &Api, height: u64) -> Result<(), ApiError> {
    if api.reader.tip().height >= height {
        return Ok(());
    }
    let mut tip = api.reader.store.watch_tip();
    let mut health = api.health.subscribe();
    let is_stalled = |health: &Health| {
        matches!(health, Health::Stopped(_) | Health::StorageFull | Health::RollingBack { .. })
    };
    tokio::select! {
        _ = tip.wait_for(|tip| tip.height >= height) => Ok(()),
        // In these states, the data that was read may take long to become final, or never will.
        health = health.wait_for(is_stalled) => match health.as_deref() {
            Ok(Health::StorageFull) => Err(RefusalError::new(Refusal::StorageFull, "node").into()),
            _ => Err(ApiError::stopped()),
        },
    }
}

/// Time that a request waits for the minimum height it specifies.
const AT_LEAST_WAIT: Duration = Duration::from_secs(1);

/// Waits briefly until `height`, which the request names in `field`, is final on this node.
pub(super) async fn wait_reached(api: &Api, height: u64, field: &str) -> Result<(), ApiError> {
    match tokio::time::timeout(AT_LEAST_WAIT, wait_final(api, height)).await {
        Ok(reached) => reached,
        Err(_) => {
            let message = "This node is behind the requested height; try another node.";
            let status = axum::http::StatusCode::SERVICE_UNAVAILABLE;
            Err(ApiError::new(status, "behind", message).field(field))
        }
    }
}

/// Limits concurrent disk reads, so that readers cannot take the CPU from payments.
pub(super) static READERS: LazyLock<FairSemaphore> =
    LazyLock::new(|| FairSemaphore::new(Memory::of_process().scale(READERS_MAX).max(2)));
const READERS_MAX: usize = 4;

/// Runs a disk read on a blocking thread, off the HTTP worker threads, when it is the client's
/// turn.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    run_blocking(&READERS, work).await
}

/// Reads current rows, and waits until they are final.
pub(super) async fn read_final<T>(
    api: &Api,
    read: impl FnOnce(&mut TrackedReader<'_>) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let (found, newest) = {
        let ledger = api.reader.ledger.read();
        let mut rows = TrackedReader::new(&ledger, api.reader.time_ms());
        (read(&mut rows)?, rows.newest)
    };
    wait_final(api, newest).await.map(|()| found)
}

/// Parses up to `max` values that commas separate.
pub(super) fn parse_list<T: FromStr<Err: Display>>(
    text: &str,
    max: usize,
    field: &str,
) -> Result<Vec<T>, ApiError> {
    if text.split(',').count() > max {
        return Err(ApiError::bad_request(format!("Ask for at most {max} at once."), field));
    }
    text.split(',').map(|it| parse(it, field)).collect()
}

pub(super) fn unknown_wallet() -> ApiError {
    ApiError::not_found("unknown_wallet", "There is no such wallet in the ledger.", "wallet")
}

pub(super) fn unknown_state() -> ApiError {
    let message = "This wallet never held this token, or the version does not exist.";
    ApiError::not_found("unknown_state", message, "token")
}

/// Returns the status of the node and its ledger. Without the scope `read-all` or `monitor`, `rows`
/// counts only public tables: the others are 0 or absent.
#[utoipa::path(get, path = "/v1/status", tag = "ledger", operation_id = "get_status",
    responses((status = 200, body = Status, description = "The status.")))]
pub(super) async fn status(State(api): State<Arc<Api>>, caller: Caller) -> ApiResult<Status> {
    let counts_all = caller.reads_ledger() || caller.0.has(Scope::Monitor);
    let is_counted =
        |table: &Table| counts_all || table.descriptor().key_visibility == KeyVisibility::Public;
    let count = |table, rows: usize| if is_counted(&table) { rows as u64 } else { 0 };
    let rows = {
        let ledger = api.reader.ledger.read();
        RowCounts {
            users: count(Table::Users, ledger.users().len()),
            wallets: count(Table::Wallets, ledger.wallets().len()),
            tokens: count(Table::Tokens, ledger.tokens().len()),
            wallet_states: count(Table::WalletStates, ledger.states().len()),
            auxiliary: Table::AUXILIARY
                .into_iter()
                .filter(is_counted)
                .map(|table| (table.name().to_owned(), ledger.auxiliary(table).len() as u64))
                .collect(),
        }
    };
    let tip = api.reader.tip();
    let timelines = api.reader.timelines.read().clone();
    Ok(Json(Status {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        genesis_version: api.reader.genesis.version,
        ledger: api.reader.genesis.name.clone(),
        chain: api.reader.chain(),
        height: tip.height,
        header_hash: tip.header_hash,
        time_ms: tip.time_ms,
        transactions: tip.transactions,
        rows,
        replay_window_ms: api.reader.genesis.rules.replay_window_ms,
        state: api.health.current().name().to_owned(),
        not_ready: super::readiness::not_ready(&api),
        clock: api.reader.clock_status(),
        timeline: timelines.current(),
        restores: timelines.0.into_iter().collect(),
    }))
}

/// Returns the genesis, which is all that is needed to verify proofs.
#[utoipa::path(get, path = "/v1/genesis", tag = "ledger", operation_id = "get_genesis",
    responses((status = 200, body = schema::Genesis, description = "The genesis.")))]
pub(super) async fn genesis(State(api): State<Arc<Api>>) -> ApiResult<Genesis> {
    Ok(Json(api.reader.genesis.clone()))
}

/// Returns a 503 rather than a 404, because the item may well exist.
pub(super) fn index_behind() -> ApiError {
    let status = axum::http::StatusCode::SERVICE_UNAVAILABLE;
    let message = "Not known yet: the index is behind the newest blocks; try again shortly.";
    ApiError::new(status, "index_behind", message).field("id")
}

/// Waits briefly until the index covers every block that is final now.
pub(super) async fn wait_indexed(api: &Api) -> Result<(), ApiError> {
    wait_indexed_up_to(api, api.reader.tip().height).await
}

/// Waits briefly until the index covers the final block `wanted`.
pub(super) async fn wait_indexed_up_to(api: &Api, wanted: u64) -> Result<(), ApiError> {
    let deadline = tokio::time::Instant::now() + INDEX_WAIT;
    while api.reader.store.index.next_height().is_none_or(|next| next <= wanted) {
        if tokio::time::Instant::now() >= deadline {
            return Err(index_behind());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

#[derive(Debug, Deserialize)]
pub(super) struct BalancesQuery {
    from_token: Option<TokenRef>,
}

impl BalancesQuery {
    /// Returns the lowest token to include.
    pub(super) fn first(&self, api: &Api) -> Result<TokenId, ApiError> {
        self.from_token.as_ref().map_or(Ok(TokenId(0)), |token| api.token(token))
    }
}

/// Returns a wallet and up to 1,000 of its balances, starting at token `from_token`. Continue with
/// the response's `next_token`.
#[utoipa::path(get, path = "/v1/wallets/{id}", tag = "accounts", operation_id = "get_wallet",
    params(
        ("id" = schema::WalletId, Path, description = "The wallet."),
        ("from_token" = Option<TokenRef>, Query, description = "The lowest token to include.")),
    responses((status = 200, body = WalletView, description = "The wallet."), (status = 404)))]
pub(super) async fn wallet(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
    Query(query): Query<BalancesQuery>,
) -> ApiResult<WalletView> {
    let id: WalletId = parse(&id, "wallet")?;
    caller.check_wallet(&api, id)?;
    let first = query.first(&api)?;
    let (view, newest) = {
        let ledger = api.reader.ledger.read();
        let tip = api.reader.tip();
        let row = ledger.wallets().get(&id).ok_or_else(unknown_wallet)?;
        let mut reader = TrackedReader::new(&ledger, api.reader.time_ms());
        reader.track(row.location());
        let (mut balances, mut next_token) = (Vec::new(), None);
        for state in ledger.states().range(&(id, first), &(id, TokenId(u32::MAX))) {
            if balances.len() == PAGE_MAX {
                next_token = Some(state.token);
                break;
            }
            balances.push(reader.balance(state, row.owner));
        }
        // Report the tip, not the height of the newest state, whose block may be only partly
        // executed.
        let height = tip.height;
        let (owner, record) = (row.owner, row.hash);
        let (label, closed) = (reader.label(LabelSubject::Wallet(id)), reader.is_closed(id));
        let banks = reader.banks_of(id);
        (
            WalletView { id, owner, record, label, closed, banks, balances, next_token, height },
            reader.newest,
        )
    };
    wait_final(&api, newest).await?;
    Ok(Json(view))
}

/// Returns a wallet's balance in one token, with its terms and freezes. Unlike the wallet, the
/// holders of the token's roles may read it.
#[utoipa::path(get, path = "/v1/wallets/{id}/balances/{token}", tag = "accounts", operation_id = "get_balance",
    params(
        ("id" = schema::WalletId, Path, description = "The wallet."),
        ("token" = TokenRef, Path, description = "The token.")),
    responses((status = 200, body = BalanceView, description = "The balance."), (status = 404)))]
pub(super) async fn balance(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((id, token)): Path<(String, String)>,
) -> ApiResult<BalanceView> {
    let id: WalletId = parse(&id, "wallet")?;
    let token = api.token(&parse(&token, "token")?)?;
    caller.check_state(&api, id, token)?;
    let read = |rows: &mut TrackedReader<'_>| {
        let ledger = rows.ledger;
        let owner = ledger.wallets().get(&id).ok_or_else(unknown_wallet)?.owner;
        let state = ledger.states().get(&(id, token)).ok_or_else(unknown_state)?;
        Ok(rows.balance(state, owner))
    };
    read_final(&api, read).await.map(Json)
}

#[derive(Debug, Deserialize)]
pub(super) struct HistoryQuery {
    #[serde(default)]
    pub token: TokenRef,
    pub before: Option<u64>,
    pub cursor: Option<String>,
    pub limit: Option<usize>,
}

/// Parses a cursor of the form `height.position`.
fn parse_cursor(text: &str) -> Result<Location, ApiError> {
    let parts = text.split_once('.');
    let at = parts.and_then(|(height, position)| {
        Some(Location { height: height.parse().ok()?, position: position.parse().ok()? })
    });
    at.ok_or_else(unknown_cursor)
}

pub(super) fn unknown_cursor() -> ApiError {
    ApiError::bad_request("The cursor must come from an earlier page of the same list.", "cursor")
}

/// Returns the location of the newest version of a wallet's state, once it is final.
pub(super) async fn newest_state(
    api: &Api,
    wallet: WalletId,
    token: TokenId,
) -> Result<Location, ApiError> {
    let at = {
        let ledger = api.reader.ledger.read();
        ledger.wallets().get(&wallet).ok_or_else(unknown_wallet)?;
        ledger.states().get(&(wallet, token)).ok_or_else(unknown_state)?.location()
    };
    wait_final(api, at.height).await?;
    Ok(at)
}

/// Lists the versions of a wallet's state in one token (by default token 1), newest first. A page
/// may be short, or even empty, when many blocks lie between versions; continue with its
/// `next_cursor`, whose cost does not grow with depth.
#[utoipa::path(get, path = "/v1/wallets/{id}/history", tag = "accounts", operation_id = "list_wallet_states",
    params(
        ("id" = schema::WalletId, Path, description = "The wallet."),
        ("token" = Option<TokenRef>, Query, description = "The token; by default token 1."),
        ("before" = Option<u64>, Query, description = "Lists only earlier versions."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 1,000.")),
    responses((status = 200, body = HistoryPage, description = "A page of versions."), (status = 404)))]
pub(super) async fn wallet_history(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
    Query(query): Query<HistoryQuery>,
) -> ApiResult<HistoryPage> {
    let id: WalletId = parse(&id, "wallet")?;
    let token = api.token(&query.token)?;
    caller.check_state(&api, id, token)?;
    let newest = newest_state(&api, id, token).await?;
    let key = RowKey::wallet_state(id, token);
    Ok(Json(history_page(api, Table::WalletStates, key, newest, query).await?))
}

/// Returns a page of the versions of a row whose newest version was written at `newest`.
pub(super) async fn history_page(
    api: Arc<Api>,
    table: Table,
    key: RowKey,
    newest: Location,
    query: HistoryQuery,
) -> Result<HistoryPage, ApiError> {
    let limit = page_limit(query.limit);
    let at = match &query.cursor {
        Some(cursor) => parse_cursor(cursor)?,
        None => newest,
    };
    // A cursor into history that is not held names only the block.
    if at > newest && (at.height > newest.height || at.position != u32::MAX) {
        return Err(unknown_cursor());
    }
    let scan = VersionScan { at, before: query.before, limit, blocks_max: PAGE_BLOCKS_MAX };
    blocking(move || {
        let found = history::versions(&api.reader, table, key, scan);
        let (versions, next) = match found {
            Err(HistoryError::NoSuchVersion { .. }) if query.cursor.is_some() => {
                return Err(unknown_cursor());
            }
            found => found?,
        };
        let last = versions.last().map(|view| view.record.version());
        Ok(HistoryPage {
            versions,
            next_before: last.filter(|version| *version > 1),
            next_cursor: next.map(|at| format!("{}.{}", at.height, at.position)),
        })
    })
    .await
}

#[derive(Debug, Deserialize)]
pub(super) struct VersionQuery {
    pub version: Option<u64>,
}

/// Returns a wallet's state in one token: the newest version, or the given `version`.
#[utoipa::path(get, path = "/v1/wallets/{id}/states/{token}", tag = "accounts", operation_id = "get_wallet_state",
    params(
        ("id" = schema::WalletId, Path, description = "The wallet."),
        ("token" = TokenRef, Path, description = "The token."),
        ("version" = Option<u64>, Query, description = "A past version instead of the newest.")),
    responses((status = 200, body = RecordView, description = "The state."), (status = 404)))]
pub(super) async fn wallet_state(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((id, token)): Path<(String, String)>,
    Query(query): Query<VersionQuery>,
) -> ApiResult<RecordView> {
    let id: WalletId = parse(&id, "wallet")?;
    let token = api.token(&parse(&token, "token")?)?;
    caller.check_state(&api, id, token)?;
    let at = newest_state(&api, id, token).await?;
    let key = RowKey::wallet_state(id, token);
    Ok(Json(find_version(api, Table::WalletStates, key, at, query.version).await?))
}

/// Finds `version` of a row, or the newest if `None`. `at` is the location of the newest.
pub(super) async fn find_version(
    api: Arc<Api>,
    table: Table,
    key: RowKey,
    at: Location,
    version: Option<u64>,
) -> Result<RecordView, ApiError> {
    blocking(move || {
        let before = version.map(|version| version.saturating_add(1));
        let scan = VersionScan { at, before, limit: 1, blocks_max: VERSION_BLOCKS_MAX };
        let (found, next) = history::versions(&api.reader, table, key, scan)?;
        let wanted = |view: &RecordView| {
            version.is_none_or(|version| view.record.version() == version)
        };
        match found.into_iter().next() {
            Some(view) if wanted(&view) => Ok(view),
            None if next.is_some() => {
                let message = "That version is too many blocks back to be found from the newest one; \
                    page through the history and look up its transaction.";
                Err(ApiError::bad_request(message, "version"))
            }
            _ if table == Table::WalletStates => Err(unknown_state()),
            _ => Err(ApiError::not_found("unknown_record", "There is no such version.", "version")),
        }
    })
    .await
}

/// Returns a user with their keys, wallets, quotas and suspension.
#[utoipa::path(get, path = "/v1/users/{id}", tag = "accounts", operation_id = "get_user",
    params(("id" = schema::UserId, Path, description = "The user.")),
    responses((status = 200, body = UserView, description = "The user."), (status = 404)))]
pub(super) async fn user(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
) -> ApiResult<UserView> {
    let id: UserId = parse(&id, "user")?;
    let unknown =
        || ApiError::not_found("unknown_user", "There is no such user in the ledger.", "user");
    if !caller.0.viewer().may_read_user(id) {
        return Err(unknown().withheld());
    }
    let read = |rows: &mut TrackedReader<'_>| {
        let at = rows.ledger.users().get(&id).ok_or_else(unknown)?.location();
        rows.track(at);
        let suspension = rows.suspension(id, caller.reads_ledger());
        Ok((at, rows.label(LabelSubject::User(id)), rows.quotas(id), suspension))
    };
    let (at, label, quotas, suspension) = read_final(&api, read).await?;
    wait_indexed(&api).await?;
    let view = blocking(move || {
        let mut block_cursor = api.reader.cursor();
        let current = history::version_at(&mut block_cursor, Table::Users, RowKey::user(id), at)?;
        let wallets = api.reader.store.index.members_of(&Group::Owner(id).id(), PAGE_MAX, None);
        let wallets = wallets.map_err(|error| index_error(&error))?;
        let wallets = wallets.into_iter().map(WalletId).collect();
        Ok(UserView { id, current, label, wallets, quotas, suspension })
    });
    Ok(Json(view.await?))
}

#[derive(Debug, Deserialize)]
pub(super) struct TokensQuery {
    from: Option<u32>,
    symbol: Option<String>,
}

/// Lists up to 1,000 tokens by number, starting at `from` (by default 1). With `symbol`, lists only
/// the token that has it.
#[utoipa::path(get, path = "/v1/tokens", tag = "tokens", operation_id = "list_tokens",
    params(
        ("from" = Option<u32>, Query, description = "The lowest token number."),
        ("symbol" = Option<String>, Query, description = "The symbol.")),
    responses((status = 200, body = Vec<TokenView>, description = "The tokens.")))]
pub(super) async fn tokens(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<TokensQuery>,
) -> ApiResult<Vec<TokenView>> {
    let (tokens, newest) = {
        let ledger = api.reader.ledger.read();
        let from = query.from.unwrap_or(1).max(1);
        let (first, count) = match query.symbol.as_deref().map(|it| ledger.token_by_symbol(it)) {
            Some(found) => found.filter(|it| it.0 >= from).map_or((1, 0), |token| (token.0, 1)),
            None => (from, PAGE_MAX),
        };
        let rows = (first..=u32::MAX).take(count).map_while(|id| ledger.tokens().get(&TokenId(id)));
        let mut reader = TrackedReader::new(&ledger, api.reader.time_ms());
        let tokens = rows.map(|row| reader.token(row, caller.0.viewer())).collect();
        (tokens, reader.newest)
    };
    wait_final(&api, newest).await?;
    Ok(Json(tokens))
}

/// Returns a token and its supply.
#[utoipa::path(get, path = "/v1/tokens/{id}", tag = "tokens", operation_id = "get_token",
    params(("id" = TokenRef, Path, description = "The token.")),
    responses((status = 200, body = TokenView, description = "The token."), (status = 404)))]
pub(super) async fn token(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
) -> ApiResult<TokenView> {
    let id = api.token(&parse(&id, "token")?)?;
    let read = |rows: &mut TrackedReader<'_>| {
        let row = rows.ledger.tokens().get(&id).ok_or_else(unknown_token)?;
        Ok(rows.token(row, caller.0.viewer()))
    };
    read_final(&api, read).await.map(Json)
}

#[derive(Debug, Deserialize)]
pub(super) struct PageQuery {
    before: Option<u64>,
    limit: Option<usize>,
}

fn producer_name(api: &Api, producer: u16) -> String {
    if let Some(cluster) = &api.cluster {
        return name_of(&cluster.membership(), producer);
    }
    let voter = api.reader.genesis.voters.get(usize::from(producer));
    voter.map_or_else(|| producer.to_string(), |voter| voter.name.clone())
}

pub(super) fn summary(api: &Api, header: &Header) -> BlockSummary {
    BlockSummary {
        parents: header.parents.clone(),
        sub_blocks: header.sub_blocks.clone(),
        height: header.height,
        time_ms: header.time_ms,
        producer: header.producer,
        producer_name: producer_name(api, header.producer),
        transactions: header.transactions,
        fees: header.fees.clone(),
        hash: header.hash(),
    }
}

/// Lists blocks, newest first, with height, time, producer, transaction count and fees.
#[utoipa::path(get, path = "/v1/blocks", tag = "ledger", operation_id = "list_blocks",
    params(
        ("before" = Option<u64>, Query, description = "Lists only lower heights."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 1,000.")),
    responses((status = 200, body = BlockPage, description = "A page of blocks.")))]
pub(super) async fn blocks(
    State(api): State<Arc<Api>>,
    Query(query): Query<PageQuery>,
) -> ApiResult<BlockPage> {
    let limit = page_limit(query.limit);
    let page = blocking(move || {
        let end = (api.reader.tip().height + 1).min(query.before.unwrap_or(u64::MAX));
        let start = end.saturating_sub(limit as u64);
        // A page ends where the available blocks do. The next one then says why.
        let first_held = api.reader.store.log.first_available();
        let start = if first_held < end { start.max(first_held) } else { start };
        let mut blocks = Vec::with_capacity(limit);
        for height in (start..end).rev() {
            match api.reader.store.log.signed_header(height) {
                Err(error) if error.is_not_held() && !blocks.is_empty() => break,
                at => blocks.push(summary(&api, &at?.header)),
            }
        }
        let next_before = Some(end - blocks.len() as u64).filter(|oldest| *oldest > 0);
        Ok(BlockPage { blocks, next_before })
    });
    Ok(Json(page.await?))
}

pub(super) fn unknown_block(height: u64, tip: u64) -> ApiError {
    let message = format!("There is no final block {height}; the newest is {tip}.");
    ApiError::not_found("unknown_block", message, "height")
}

/// Returns a block's header and certificate and, with the scope `read-all`, its transaction ids.
#[utoipa::path(get, path = "/v1/blocks/{height}", tag = "ledger", operation_id = "get_block",
    params(("height" = u64, Path, description = "The height of the block.")),
    responses((status = 200, body = BlockView, description = "The block."), (status = 404)))]
pub(super) async fn block(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(height): Path<String>,
) -> ApiResult<BlockView> {
    let height: u64 = parse(&height, "height")?;
    let tip = api.reader.tip().height;
    if height > tip {
        return Err(unknown_block(height, tip));
    }
    let view = blocking(move || {
        let block = api.reader.store.log.read(height)?;
        let listed = if caller.reads_ledger() { block.entries.as_slice() } else { &[] };
        let transactions = listed.iter().map(|entry| entry.record.id).collect();
        let hash = block.header.hash();
        Ok(BlockView { hash, header: block.header, certificate: block.certificate, transactions })
    });
    Ok(Json(view.await?))
}
