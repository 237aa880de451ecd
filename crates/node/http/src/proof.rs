//! Proof endpoints. Each returns a proof file.

use super::access::{Caller, Visible, forbidden, no_select};
use super::extract::{Path, Query};
use super::limits::caller;
use super::lookup::{
    BalancesQuery, VersionQuery, blocking, find_version, newest_state, parse, unknown_block,
    unknown_state,
};
use super::record::{parse_key, parse_table, unknown_row};
use super::retired::{locate_row, retired};
use super::token_proofs::public_proof;
use super::transaction::{locate, unknown_transaction, withheld_transaction};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use crossbeam_channel::TrySendError;
use kanjo_api::history::rows_at;
use kanjo_api::keys::split_key;
use kanjo_api::{TokenRef, schema};
use kanjo_http::ApiError;
use kanjo_ledger::block::{receipt_hash, rows_root};
use kanjo_limits::FairSemaphore;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::query::history::{self, BlockCursor};
use kanjo_node_data::query::proofs::{
    LeafWithPath, ProofAnswer, ProofQuery, ProofTarget, RangeLeaves,
};
use kanjo_node_data::query::reader::Reader;
use kanjo_node_data::query::rows::token_of;
use kanjo_node_engine::pipeline::sequencer::{StateQuery, ToSequencer};
use kanjo_proof::Subtrees as _;
use kanjo_proof::file::ProofFile;
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::merkle;
use kanjo_proof::proof::{
    AbsenceProof, BlockProof, ExtendsProof, LaterHeader, Proof, ProvenLeaf, ProvenReceipt,
    ProvenRow, ProvenTransaction, ReversalProof, StateProof, TokenRange, TransactionProof,
    VersionProof, WalletProof,
};
use kanjo_types::outcome::Refusal;
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Block, Location, decode_signed, genesis_receipt};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Hash, Table, TokenId, TransactionId, UserId, WalletId};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::oneshot;

/// Limits on the queries that are in the pipeline, where they take time from payments.
static ROW_QUERIES: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(64));
static RANGE_QUERIES: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(2));
static SLOT_QUERIES: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(8));
/// A large query keeps its permit for this long per row, several times what the row has cost the
/// pipeline. Pauses below the timer's resolution are skipped.
const PAUSE_PER_ROW: Duration = Duration::from_micros(20);
const PAUSE_MIN: Duration = Duration::from_millis(2);
const HASHES_PER_ROW: usize = 16;

/// Wraps a proof in a file, with the chain of memberships from the genesis to the voters that
/// signed it.
fn file(reader: &Reader, proof: Proof) -> Result<Json<ProofFile>, ApiError> {
    let memberships = reader.membership_proofs(proof.epoch())?;
    Ok(Json(ProofFile::new(reader.chain(), proof).with_memberships(memberships)))
}

/// Builds a proof file on a blocking thread, for proofs that read blocks.
pub(super) async fn blocking_file(
    api: Arc<Api>,
    make: impl FnOnce(&Reader) -> Result<Proof, ApiError> + Send + 'static,
) -> ApiResult<ProofFile> {
    blocking(move || file(&api.reader, make(&api.reader)?)).await
}

pub(super) async fn query_state(api: &Api, target: ProofTarget) -> Result<ProofAnswer, ApiError> {
    if let Some(RowKey::MIN | RowKey::MAX) = target.key() {
        // These keys are the tables' bounds; nothing beyond them can be proven.
        let message = "No row has an id of all zeros, or a key of all ones.";
        return Err(ApiError::bad_request(message, "id"));
    }
    let queries = match target {
        ProofTarget::Ranges(_) => &RANGE_QUERIES,
        ProofTarget::Slots(_) => &SLOT_QUERIES,
        _ => &ROW_QUERIES,
    };
    let permit = queries.acquire(&caller()).await;
    let (reply, answer) = oneshot::channel();
    let query = StateQuery::Proof(ProofQuery { target, reply });
    match api.pipeline.sequencer.try_send(ToSequencer::Query(query)) {
        Ok(()) => {}
        Err(TrySendError::Full(_)) => {
            return Err(RefusalError::new(Refusal::Overloaded, "node").into());
        }
        Err(TrySendError::Disconnected(_)) => return Err(ApiError::stopped()),
    }
    // A task of its own holds the permit, because the query goes on if the client disconnects.
    let answered = tokio::spawn(async move {
        let answer: ProofAnswer = answer.await.ok()?;
        // The opening of sorted runs costs about as much as the paths of rows that are as long.
        let low = |list: &RangeLeaves| 1 + list.low.path.siblings.len() / HASHES_PER_ROW;
        let rows = answer.lists.iter().map(|list| low(list) + list.rows.len()).sum::<usize>();
        let pause = PAUSE_PER_ROW * u32::try_from(rows + answer.states.len()).unwrap_or(u32::MAX);
        if pause >= PAUSE_MIN {
            // Only the next query waits.
            tokio::spawn(async move {
                tokio::time::sleep(pause).await;
                drop(permit);
            });
        }
        Some(answer)
    });
    answered.await.ok().flatten().ok_or_else(ApiError::stopped)
}

fn damaged(height: u64) -> ApiError {
    HistoryError::NoSuchVersion { height }.into()
}

/// Returns the proven row of a leaf, reading its record from the block that wrote it.
pub(super) fn row(
    cursor: &mut BlockCursor<'_>,
    table: Table,
    proven: LeafWithPath,
) -> Result<ProvenRow, ApiError> {
    let at = proven.location.ok_or_else(|| damaged(0))?;
    let view = history::version_at(cursor, table, proven.leaf.key, at)?;
    if view.hash != proven.leaf.row {
        return Err(damaged(at.height));
    }
    Ok(ProvenRow { record: view.record, next: proven.leaf.next, path: proven.path })
}

pub(super) fn leaf(proven: LeafWithPath) -> ProvenLeaf {
    ProvenLeaf { leaf: proven.leaf.blind(), path: proven.path }
}

/// Returns a proof that the requested row exists, or that it is absent.
pub(super) fn state_proof(reader: &Reader, answer: ProofAnswer) -> Result<Proof, ApiError> {
    if answer.floor.leaf.key != answer.key {
        let ProofAnswer { at, table, key, floor, .. } = answer;
        return Ok(Proof::Absence(AbsenceProof { at, table, key, low: leaf(floor) }));
    }
    let mut cursor = reader.cursor();
    let row = row(&mut cursor, answer.table, answer.floor)?;
    Ok(Proof::State(StateProof { at: answer.at, row }))
}

pub(super) async fn row_proof(api: Arc<Api>, target: ProofTarget) -> ApiResult<ProofFile> {
    let answer = query_state(&api, target).await?;
    blocking(move || file(&api.reader, state_proof(&api.reader, answer)?)).await
}

/// Returns a proof of a user's current record, or of its absence.
#[utoipa::path(get, path = "/v1/proofs/users/{id}", tag = "proofs", operation_id = "prove_user",
    params(("id" = schema::UserId, Path, description = "The user.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404)))]
pub(super) async fn user(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
) -> ApiResult<ProofFile> {
    let id: UserId = parse(&id, "user")?;
    caller.check_key(&api, Table::Users, RowKey::user(id))?;
    row_proof(api, ProofTarget::User(id)).await
}

/// Returns a proof of the newest version of a row in any table, or of its absence. The key has the
/// same form as in `/v1/records`. With `version`, it proves that version instead, which is the only
/// way to prove a retired row.
#[utoipa::path(get, path = "/v1/proofs/records/{table}/{key}", tag = "proofs", operation_id = "prove_record",
    params(
        ("table" = schema::Table, Path, description = "The table."),
        ("key" = String, Path, pattern = "^[0-9A-Za-z-]+$", description = "The row's id, or the 64 hexadecimal digits of its key."),
        ("version" = Option<u64>, Query, description = "A version, which need not be in the state.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404), (status = 410)))]
pub(super) async fn record(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((table, key)): Path<(String, String)>,
    Query(query): Query<VersionQuery>,
) -> ApiResult<ProofFile> {
    let table = parse_table(&table)?;
    let key = parse_key(&api, table, &key)?;
    if query.version.is_some() {
        let newest = locate_row(&api, &caller, table, key).await?;
        let newest = newest.ok_or_else(|| unknown_row(table))?;
        let view = find_version(api.clone(), table, key, newest, query.version).await?;
        let at = Location { height: view.height, position: view.position };
        return blocking_file(api, move |reader| {
            let block = reader.store.log.read(at.height)?;
            Ok(Proof::Version(row_version_proof(&block, table, key, at)?))
        })
        .await;
    }
    caller.check_state_proof(&api, table, key, key)?;
    if table == Table::Tokens && !caller.ask(&api, |it, rows| it.may_read_key(rows, table, key)) {
        return public_proof(api, token_of(key)).await;
    }
    if !table.retires_items() {
        caller.check_key(&api, table, key)?;
        return row_proof(api, ProofTarget::Row(table, key)).await;
    }
    let before = locate_row(&api, &caller, table, key).await?;
    let answer = query_state(&api, ProofTarget::Row(table, key)).await?;
    // A proof of its absence from the state would read as if it had never existed.
    if let Some(at) = before.filter(|_| answer.floor.leaf.key != key) {
        return Err(retired(table, key, at));
    }
    blocking_file(api, move |reader| state_proof(reader, answer)).await
}

/// Returns a proof of a token's current record, or of its absence. A client that may not read the
/// totals of a bank's deposit token gets an earlier record, with the current policy.
#[utoipa::path(get, path = "/v1/proofs/tokens/{id}", tag = "proofs", operation_id = "prove_token",
    params(("id" = TokenRef, Path, description = "The token.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404)))]
pub(super) async fn token(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
) -> ApiResult<ProofFile> {
    let id = api.token(&parse(&id, "token")?)?;
    if id == TokenId(0) || id == TokenId(u32::MAX) {
        return Err(ApiError::bad_request("Token numbers are 1 to 4,294,967,294.", "token"));
    }
    if !caller.ask(&api, |viewer, rows| viewer.may_read_totals(rows, id)) {
        return public_proof(api, id).await;
    }
    row_proof(api, ProofTarget::Token(id)).await
}

/// Returns a proof of a wallet and all its balances, or of its absence. If it has more than 1,000,
/// the proof is complete for a range of tokens that it states; continue with `from_token`.
#[utoipa::path(get, path = "/v1/proofs/wallets/{id}", tag = "proofs", operation_id = "prove_wallet",
    params(
        ("id" = schema::WalletId, Path, description = "The wallet."),
        ("from_token" = Option<TokenRef>, Query, description = "The lowest token to include.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404)))]
pub(super) async fn wallet(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
    Query(query): Query<BalancesQuery>,
) -> ApiResult<ProofFile> {
    let id: WalletId = parse(&id, "wallet")?;
    caller.check_wallet(&api, id)?;
    let first = query.first(&api)?;
    let answer = query_state(&api, ProofTarget::Wallet(id, first)).await?;
    blocking(move || {
        let reader = &api.reader;
        if answer.floor.leaf.key != answer.key {
            return file(reader, state_proof(reader, answer)?);
        }
        // The page ends just below the wallet's next state, if it has one.
        let next = answer.states.last().map(|state| state.leaf.next);
        let last = match next.filter(|next| *next != RowKey::MAX).map(split_key) {
            Some((wallet, token)) if wallet == id.0 => TokenId(token.0.saturating_sub(1)),
            _ => TokenRange::ALL.last,
        };
        let tokens = TokenRange { first, last };
        let mut cursor = reader.cursor();
        let wallet = row(&mut cursor, Table::Wallets, answer.floor)?;
        let states = answer.states.into_iter();
        let states = states
            .map(|state| row(&mut cursor, Table::WalletStates, state))
            .collect::<Result<Vec<_>, _>>()?;
        let low = leaf(answer.low.ok_or_else(|| damaged(0))?);
        file(reader, Proof::Wallet(WalletProof { at: answer.at, wallet, tokens, low, states }))
    })
    .await
}

/// Returns a proof of a wallet's current state in one token, or of its absence. With `version`, it
/// proves that past version instead.
#[utoipa::path(get, path = "/v1/proofs/wallets/{id}/states/{token}", tag = "proofs", operation_id = "prove_wallet_state",
    params(
        ("id" = schema::WalletId, Path, description = "The wallet."),
        ("token" = TokenRef, Path, description = "The token."),
        ("version" = Option<u64>, Query, description = "A past version instead of the newest.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404)))]
pub(super) async fn state(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((id, token)): Path<(String, String)>,
    Query(query): Query<VersionQuery>,
) -> ApiResult<ProofFile> {
    let id: WalletId = parse(&id, "wallet")?;
    let token = api.token(&parse(&token, "token")?)?;
    match query.version {
        Some(_) => caller.check_state(&api, id, token)?,
        // The proof of the state has the neighbouring keys, and so the wallet's other tokens.
        None => caller.check_wallet(&api, id)?,
    }
    if token == TokenId(0) || token == TokenId(u32::MAX) {
        return Err(ApiError::bad_request("Token numbers are 1 to 4,294,967,294.", "token"));
    }
    if query.version.is_none() {
        return row_proof(api, ProofTarget::State(id, token)).await;
    }
    let newest = newest_state(&api, id, token).await?;
    let key = RowKey::wallet_state(id, token);
    let view = find_version(api.clone(), Table::WalletStates, key, newest, query.version).await?;
    let at = Location { height: view.height, position: view.position };
    blocking(move || {
        let block = api.reader.store.log.read(at.height)?;
        let mut proof =
            version_proof(&block, Table::WalletStates, key, at).ok_or_else(unknown_state)?;
        // The version is proven without its transaction too.
        proof.transaction.take_if(|proven| {
            !visible(&api, &caller, &block, proven).is_some_and(|it| it.has_all_operations())
        });
        file(&api.reader, Proof::Version(proof))
    })
    .await
}

fn signed_header(block: &Block) -> SignedHeader {
    SignedHeader { header: block.header.clone(), certificate: block.certificate.clone() }
}

/// Returns the proof of the version of a wallet state that was written at `at`. It leaves out the
/// transaction, whose record has the hashes of other wallets' states.
pub(super) fn state_version_proof(
    block: &Block,
    wallet: WalletId,
    token: TokenId,
    at: Location,
) -> Result<VersionProof, ApiError> {
    row_version_proof(block, Table::WalletStates, RowKey::wallet_state(wallet, token), at)
}

/// Returns the proof of the version of any row that was written at `at`, without the transaction.
pub(super) fn row_version_proof(
    block: &Block,
    table: Table,
    key: RowKey,
    at: Location,
) -> Result<VersionProof, ApiError> {
    let proof = version_proof(block, table, key, at);
    proof.map(|proof| VersionProof { transaction: None, ..proof }).ok_or_else(|| damaged(at.height))
}

fn version_proof(block: &Block, table: Table, key: RowKey, at: Location) -> Option<VersionProof> {
    let rows = rows_at(block, at.position);
    let index = rows.iter().position(|row| row.record.table_and_key() == Some((table, key)))?;
    let hashes: Vec<Hash> = rows.iter().map(|row| row.hash).collect();
    Some(VersionProof {
        at: signed_header(block),
        record: rows.get(index)?.record.clone(),
        index: u32::try_from(index).ok()?,
        path: merkle::inclusion(&hashes, index)?,
        receipt: proven_receipt(block, at.position)?,
        transaction: proven_transaction(block, at.position),
    })
}

fn proven_receipt(block: &Block, position: u32) -> Option<ProvenReceipt> {
    if block.header.height == 0 {
        let rows = &block.genesis_rows;
        let receipt = genesis_receipt(block.header.chain, rows.len(), rows_root(rows));
        return Some(ProvenReceipt { receipt, position: 0, path: Vec::new() });
    }
    let hashes: Vec<Hash> = block.entries.iter().map(receipt_hash).collect();
    let entry = block.entries.get(position as usize)?;
    let receipt = entry.receipt(rows_root(&entry.rows));
    Some(ProvenReceipt { receipt, position, path: merkle::inclusion(&hashes, position as usize)? })
}

fn proven_transaction(block: &Block, position: u32) -> Option<ProvenTransaction> {
    let entry = block.entries.get(position as usize)?;
    let hashes: Vec<Hash> = block.entries.iter().map(|entry| entry.hash).collect();
    let (signed, _) = decode_signed(&entry.raw).ok()?;
    let path = merkle::inclusion(&hashes, position as usize)?;
    Some(ProvenTransaction { signed, record: entry.record.clone(), path })
}

/// Returns a proof of a transaction and its outcome.
#[utoipa::path(get, path = "/v1/proofs/transactions/{id}", tag = "proofs", operation_id = "prove_transaction",
    params(("id" = schema::TransactionId, Path, description = "The transaction.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404)))]
pub(super) async fn transaction(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
) -> ApiResult<ProofFile> {
    let id: TransactionId = parse(&id, "id")?;
    let at = locate(&api, id).await?;
    blocking(move || {
        let proof = transaction_proof(&api, &caller, at)?;
        file(&api.reader, Proof::Transaction(proof))
    })
    .await
}

fn visible(api: &Api, caller: &Caller, block: &Block, of: &ProvenTransaction) -> Option<Visible> {
    caller.visible(api, block.entries.get(of.record.position as usize)?, &of.signed.body)
}

/// Builds the proof of a transaction. It holds the signed transaction as a whole, so the client
/// must be allowed to read every operation.
fn transaction_proof(
    api: &Api,
    caller: &Caller,
    at: Location,
) -> Result<TransactionProof, ApiError> {
    let block = api.reader.store.log.read(at.height)?;
    let build = || {
        Some(TransactionProof {
            at: signed_header(&block),
            transaction: proven_transaction(&block, at.position)?,
            receipt: proven_receipt(&block, at.position)?,
        })
    };
    let proof = build().ok_or_else(|| damaged(at.height))?;
    match visible(api, caller, &block, &proof.transaction) {
        Some(visible) if visible.has_all_operations() => Ok(proof),
        Some(_) if caller.reads_ledger() => Err(no_select()),
        Some(_) => Err(forbidden(
            "The transaction has operations that this credential may not read; prove the version \
             of your own wallet's state instead.",
        )),
        None => Err(withheld_transaction(api, unknown_transaction())),
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct TokenQuery {
    #[serde(default)]
    token: TokenRef,
}

/// Returns a proof that a transaction was reversed in a token (by default token 1), or that funds
/// were traced through it. The proof holds the transaction, the reversal and the administrative
/// action that ordered it. If there was no reversal, it proves that instead.
#[utoipa::path(get, path = "/v1/proofs/reversals/{id}", tag = "proofs", operation_id = "prove_reversal",
    params(
        ("id" = schema::TransactionId, Path, description = "The transaction."),
        ("token" = Option<TokenRef>, Query, description = "The token; by default token 1.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404)))]
pub(super) async fn reversal(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
    Query(query): Query<TokenQuery>,
) -> ApiResult<ProofFile> {
    let id: TransactionId = parse(&id, "id")?;
    let token = api.token(&query.token)?;
    caller.check_token(&api, token)?;
    let at = locate(&api, id).await?;
    let (answer, token) = find_reversal(&api, id, at, token).await?;
    // The reason and the moves of a reversal between banks belong to the payee's bank.
    caller.check_token(&api, token)?;
    blocking(move || {
        let reader = &api.reader;
        let ProofAnswer { at: header, table, floor, action: Some(action), .. } = answer else {
            return file(reader, state_proof(reader, answer)?);
        };
        let mut cursor = reader.cursor();
        let proof = ReversalProof {
            original: transaction_proof(&api, &caller, at)?,
            reversal: StateProof { at: header.clone(), row: row(&mut cursor, table, floor)? },
            action: StateProof { at: header, row: row(&mut cursor, Table::Actions, action)? },
        };
        file(reader, Proof::Reversal(Box::new(proof)))
    })
    .await
}

/// Looks up the reversal of the payments that a transaction made in `token`. One between banks is
/// reversed in its payee's token, so an absence in the payer's would hide it. Also returns the
/// token that the answer is about.
async fn find_reversal(
    api: &Arc<Api>,
    id: TransactionId,
    at: Location,
    token: TokenId,
) -> Result<(ProofAnswer, TokenId), ApiError> {
    let own = query_state(api, ProofTarget::Reversal(id, token)).await?;
    let is_found = |it: &ProofAnswer, token| it.floor.leaf.key == RowKey::reversal(id, token);
    if is_found(&own, token) {
        return Ok((own, token));
    }
    let reader = api.reader.clone();
    let payee_tokens = blocking(move || {
        let block = reader.store.log.read(at.height)?;
        let entry = block.entries.get(at.position as usize);
        let postings = entry.and_then(|it| it.postings().ok()).ok_or_else(|| damaged(at.height))?;
        let debits = postings.iter().filter(|it| it.token == token);
        Ok(debits.filter_map(|it| it.to.other_token()).collect::<BTreeSet<_>>())
    });
    for other in payee_tokens.await? {
        let answer = query_state(api, ProofTarget::Reversal(id, other)).await?;
        if is_found(&answer, other) {
            return Ok((answer, other));
        }
    }
    Ok((own, token))
}

/// Returns the final header at `height`.
fn header_at(reader: &Reader, height: u64) -> Result<SignedHeader, ApiError> {
    let tip = reader.tip().height;
    if height > tip {
        return Err(unknown_block(height, tip));
    }
    Ok(reader.store.log.signed_header(height)?)
}

/// Returns `later` with the inclusion path of block `height` in its history tree.
fn later(reader: &Reader, height: u64, later: SignedHeader) -> Result<LaterHeader, ApiError> {
    let size = later.header.height;
    let path = reader.history.read().inclusion(height, size);
    Ok(LaterHeader { at: later, path: path.ok_or_else(|| damaged(height))? })
}

/// Returns a proof that a block is final and part of the newest block's history.
#[utoipa::path(get, path = "/v1/proofs/blocks/{height}", tag = "proofs", operation_id = "prove_block",
    params(("height" = u64, Path, description = "The height of the block.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404)))]
pub(super) async fn block(
    State(api): State<Arc<Api>>,
    Path(height): Path<String>,
) -> ApiResult<ProofFile> {
    let height: u64 = parse(&height, "height")?;
    blocking(move || {
        let reader = &api.reader;
        let at = header_at(reader, height)?;
        let tip = reader.tip().height;
        let within =
            if tip > height { Some(later(reader, height, header_at(reader, tip)?)?) } else { None };
        file(reader, Proof::Block(BlockProof { at, within }))
    })
    .await
}

#[derive(Debug, Deserialize)]
pub(super) struct ExtendsQuery {
    from: u64,
    to: Option<u64>,
}

/// Returns a consistency proof: the ledger at height `to` (by default the newest) extends the
/// ledger at height `from`.
#[utoipa::path(get, path = "/v1/proofs/extends", tag = "proofs", operation_id = "prove_extension",
    params(
        ("from" = u64, Query, description = "The earlier height."),
        ("to" = Option<u64>, Query, description = "The later height, which must be above `from`.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404)))]
pub(super) async fn extends(
    State(api): State<Arc<Api>>,
    Query(query): Query<ExtendsQuery>,
) -> ApiResult<ProofFile> {
    blocking(move || {
        let reader = &api.reader;
        let from = query.from;
        let to = query.to.unwrap_or_else(|| reader.tip().height);
        if from >= to {
            let message = format!("from ({from}) must be below to ({to}).");
            return Err(ApiError::bad_request(message, "from"));
        }
        let earlier = header_at(reader, from)?;
        let later = later(reader, from, header_at(reader, to)?)?;
        let consistency = reader.history.read().consistency(from, to);
        let consistency = consistency.ok_or_else(|| damaged(from))?;
        file(reader, Proof::Extends(ExtendsProof { earlier, later, consistency }))
    })
    .await
}
