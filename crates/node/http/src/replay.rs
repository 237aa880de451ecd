//! Replayed outcomes: answers a transaction that is sent again with its recorded outcome, and looks
//! up the outcome for an idempotency key.
//!
//! The pipeline refuses a resent transaction as `already_used` or `expired`, and reports that only
//! once all earlier blocks are final. The index then tells whether and where it was recorded.
//!
//! # Invariants
//! - `expired` is reported only if the index lacks the id, and covers every final block in which
//!   the transaction was valid.
//! - `nonce_too_low` is reported only if the index lacks the id. An Ethereum transaction does not
//!   expire, so that refusal does not exclude that it is in a gap of the index.
//! - Anyone can resend, so these lookups use few threads of low priority, which clients share
//!   fairly, and a request gets a bounded time and number of blocks.

use super::access::Caller;
use super::coverage::end_of_gap;
use super::extract::Path;
use super::limits::run_as_query;
use super::lookup::{parse, wait_final, wait_indexed};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use kanjo_api::{SubmitOutcome, schema};
use kanjo_http::ApiError;
use kanjo_ledger::admission::{ClaimedAuthor, UNAUTHENTICATED_BYTES_MAX};
use kanjo_ledger::{FirstOutcome, Undecoded, decode_light};
use kanjo_limits::FairSemaphore;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_engine::pipeline::submission::replayed;
use kanjo_types::idempotency::is_valid_key;
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::{IndexedBlock, Location, decode_signed};
use kanjo_types::{TransactionId, UserId};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// Maximum number of blocks that are read for one request.
const BLOCKS_MAX: usize = 64;
/// Maximum time that the lookups add to a request.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(3);
/// Number of transactions that are looked up in one turn.
const TURN_TRANSACTIONS_MAX: usize = 1_024;

static LOOKUPS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::per_four_cores(1));

/// Values that belong to transactions of a request, with their positions in it.
type ByPosition<T> = Vec<(usize, T)>;

fn refused(refusal: Refusal, field: &str) -> SubmitOutcome {
    SubmitOutcome::Refused { refusal, field: field.to_owned() }
}

fn set(outcomes: &mut [SubmitOutcome], position: usize, outcome: SubmitOutcome) {
    if let Some(slot) = outcomes.get_mut(position) {
        *slot = outcome;
    }
}

/// Replaces the refusals of recorded transactions by their outcomes. Whatever cannot be looked up
/// stays `already_used` if it is known to be recorded, and is `overloaded` otherwise.
pub(super) async fn resolve(api: &Api, raws: Vec<Bytes>, outcomes: &mut [SubmitOutcome]) {
    let (mut resent, mut expired) = (ByPosition::new(), BTreeMap::new());
    for (position, (raw, outcome)) in raws.into_iter().zip(outcomes.iter_mut()).enumerate() {
        match outcome {
            SubmitOutcome::Refused { refusal: Refusal::AlreadyUsed, .. } => {}
            SubmitOutcome::Refused { refusal: Refusal::Expired | Refusal::NonceTooLow, .. } => {
                let unknown = refused(Refusal::Overloaded, "index");
                expired.insert(position, (std::mem::replace(outcome, unknown), raw.clone()));
            }
            _ => continue,
        }
        resent.push((position, raw));
    }
    if resent.is_empty() {
        return;
    }
    // The outcomes are true at every step, so after an error or a timeout they stand as they are.
    // The future is boxed because it is large, and few requests need it.
    let looking_up = Box::pin(look_up(api, resent, expired, outcomes));
    let _ = tokio::time::timeout(LOOKUP_TIME_MAX, looking_up).await;
}

/// The transactions that the pipeline has refused as expired, with their bytes, by position.
type Expirations = BTreeMap<usize, (SubmitOutcome, Bytes)>;

/// Reads the head of a heavy transaction, which may be forged and must then not be decoded.
fn claim_if_heavy(reader: &Reader, raw: &Bytes) -> Option<ClaimedAuthor> {
    let is_heavy = raw.len() > UNAUTHENTICATED_BYTES_MAX
        && matches!(
            decode_light(vec![raw.clone()], reader.chain())[..],
            [Err(Undecoded::Heavy(_))]
        );
    is_heavy.then(|| ClaimedAuthor::of(raw, reader.chain()).ok()).flatten()
}

/// Removes the transactions that may have been recorded in a gap of the index. For those `expired`,
/// which tells the client that nothing was paid, could be false.
fn outside_gap(reader: &Reader, mut expired: Expirations) -> Result<Expirations, ApiError> {
    let first = end_of_gap(reader)?;
    if first > 0 {
        let first = first.max(reader.store.log.first_available());
        let gap_until_ms = reader.store.log.signed_header(first)?.header.time_ms;
        let valid_until_ms = gap_until_ms.saturating_add(reader.genesis.rules.replay_window_ms);
        expired.retain(|_, (_, raw)| {
            if let Some(claim) = claim_if_heavy(reader, raw) {
                return claim.valid_until_ms > valid_until_ms;
            }
            decode_signed(raw).is_ok_and(|(signed, _)| {
                signed.body.valid_until_ms > valid_until_ms || signed.body.ethereum().is_some()
            })
        });
    }
    Ok(expired)
}

async fn look_up(
    api: &Api,
    resent: ByPosition<Bytes>,
    mut expired: Expirations,
    outcomes: &mut [SubmitOutcome],
) -> Result<(), ApiError> {
    let mut ids = ByPosition::new();
    for (position, identity) in in_turns(api, resent, identify).await? {
        match identity {
            (_, Some(first)) => set(outcomes, position, replayed(first)),
            (id, None) => ids.push((position, id)),
        }
    }
    let is_covered = ids.is_empty() || wait_indexed(api).await.is_ok();
    if is_covered && !expired.is_empty() {
        let reader = api.reader.clone();
        expired = run_as_query(&LOOKUPS, move || outside_gap(&reader, expired)).await?;
    }
    let find = |reader: &Reader, id: TransactionId| {
        reader.store.index.find_transaction(&id.0.0).map_err(|error| index_error(&error))
    };
    let mut blocks: BTreeMap<u64, ByPosition<u32>> = BTreeMap::new();
    for (position, found) in in_turns(api, ids, find).await? {
        if let Some((height, in_block)) = found {
            set(outcomes, position, refused(Refusal::AlreadyUsed, "id"));
            blocks.entry(height).or_default().push((position, in_block));
        } else if is_covered && let Some((refusal, _)) = expired.remove(&position) {
            set(outcomes, position, refusal);
        }
    }
    for (height, wanted) in blocks.into_iter().rev().take(BLOCKS_MAX) {
        let reader = api.reader.clone();
        let read = run_as_query(&LOOKUPS, move || Ok(read_outcomes(&reader, height, wanted)?));
        read.await?.into_iter().for_each(|(position, outcome)| set(outcomes, position, outcome));
    }
    Ok(())
}

/// Applies `work` to every item on a lookup thread, and lets other clients in between.
async fn in_turns<T: Send + 'static, U: Send + 'static>(
    api: &Api,
    items: ByPosition<T>,
    work: fn(&Reader, T) -> Result<U, ApiError>,
) -> Result<ByPosition<U>, ApiError> {
    let (mut results, mut items) = (Vec::with_capacity(items.len()), items.into_iter());
    while items.len() > 0 {
        let turn: ByPosition<T> = items.by_ref().take(TURN_TRANSACTIONS_MAX).collect();
        let reader = api.reader.clone();
        let apply = move |(position, item)| Ok((position, work(&reader, item)?));
        let done: ByPosition<U> =
            run_as_query(&LOOKUPS, move || turn.into_iter().map(apply).collect()).await?;
        results.extend(done);
    }
    Ok(results)
}

/// Returns a transaction's id, and its final outcome if the ledger remembers that with its key.
fn identify(
    reader: &Reader,
    raw: Bytes,
) -> Result<(TransactionId, Option<FirstOutcome>), ApiError> {
    if let Some(claim) = claim_if_heavy(reader, &raw) {
        return Ok((claim.id, None));
    }
    // Admission has decoded these bytes before.
    let (signed, id) = decode_signed(&raw).map_err(|_| ApiError::stopped())?;
    let (author, tip) = (signed.body.author, reader.tip());
    let remembered = |key: String| reader.ledger.read().outcome_of_key(author, &key, tip.time_ms);
    let first = signed.body.idempotency_key.and_then(remembered);
    Ok((id, first.filter(|first| first.id == id && first.at.height <= tip.height)))
}

/// Reads the outcomes at some positions of a block. A request may name one many times, so each is
/// decoded once.
fn read_outcomes(
    reader: &Reader,
    height: u64,
    mut wanted: ByPosition<u32>,
) -> Result<ByPosition<SubmitOutcome>, HistoryError> {
    let damaged = |source| HistoryError::Decode { height, source };
    let block = IndexedBlock::new(reader.store.log.read_encoded(height)?).map_err(damaged)?;
    let mut outcomes = Vec::with_capacity(wanted.len());
    wanted.sort_unstable_by_key(|(_, position)| *position);
    for copies in wanted.chunk_by(|(_, one), (_, other)| one == other) {
        let &[(_, position), ..] = copies else { continue };
        let entry = block.entry(position).map_err(damaged)?;
        let (id, at) = (entry.record.id, Location { height, position });
        let (result, failed_operation) = (entry.result, entry.failed_operation);
        let first = FirstOutcome { id, at, result, failed_operation };
        outcomes.extend(copies.iter().map(|(in_request, _)| (*in_request, replayed(first))));
    }
    Ok(outcomes)
}

/// Returns the outcome of the first transaction that a user wrote with an idempotency key.
///
/// A key is known from the time that its transaction is recorded until the idempotency window has
/// passed. A 404 does not show that a transaction in flight will not be recorded: to be sure, send
/// it again with the same key.
#[utoipa::path(get, path = "/v1/users/{id}/idempotency-keys/{key}", tag = "transactions",
    operation_id = "get_idempotency_key",
    params(("id" = schema::UserId, Path, description = "The author."),
        ("key" = String, Path, pattern = "^[!-~]{1,128}$", example = "order-1042", description = "The key, percent-encoded.")),
    responses((status = 200, body = SubmitOutcome, description = "The first outcome, successful or not."), (status = 404)))]
pub(super) async fn idempotency_key(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((author, key)): Path<(String, String)>,
) -> ApiResult<SubmitOutcome> {
    let author: UserId = parse(&author, "id")?;
    if !is_valid_key(&key) {
        return Err(ApiError::bad_request(Refusal::InvalidIdempotencyKey.message(), "key"));
    }
    let unknown = || {
        let detail = "No transaction of this user in the idempotency window has this key.";
        ApiError::not_found("unknown_idempotency_key", detail, "key")
    };
    if !caller.0.viewer().may_read_user(author) {
        return Err(unknown().withheld());
    }
    let remembered = || {
        let time_ms = api.reader.time_ms();
        api.reader.ledger.read().outcome_of_key(author, &key, time_ms).ok_or_else(unknown)
    };
    let first = remembered()?;
    wait_final(&api, first.at.height).await?;
    // Another leader's block may have become final at that height.
    if remembered()? == first { Ok(Json(replayed(first))) } else { Err(ApiError::stopped()) }
}
