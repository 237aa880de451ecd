//! Requests on a sharded ledger, whose handlers are written as if the node held everything.
//!
//! A `GET` that reads a foreign row [unwinds](kanjo_ledger::shard), and is repeated once the row is
//! borrowed. Other requests and streams cannot be repeated, so they use
//! [`Reader::read`](crate::query::reader::Reader::read).
//!
//! # Invariants
//! - A row that cannot be fetched gives `shard_unavailable`, never "not found".
//! - No response contains a row of a block that was taken back.

use super::Api;
use super::error::ApiError;
use crate::query::proofs::{KeyRange, ProofAnswer, ProofTarget};
use crate::query::shards::{HolderQuery, Holders, READ_TIMEOUT, RETRY_DELAY};
use axum::body::Body;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use kanjo_ledger::shard::NotHeld;
use kanjo_types::codec;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::Instant;
use tokio::sync::watch;

tokio::task_local! {
    /// Changes if a block is taken back during the current request.
    static REWINDS: watch::Receiver<()>;
}

pub(super) fn unavailable() -> ApiError {
    let message = "The nodes that hold this data cannot be reached, or are rebuilding it. Retry.";
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "shard_unavailable", message)
}

/// Awaits `is_final`, but fails if what the request has read may never become final.
pub(super) async fn unless_rewound(
    is_final: impl Future<Output = Result<(), ApiError>>,
) -> Result<(), ApiError> {
    let Ok(mut rewinds) = REWINDS.try_with(watch::Receiver::clone) else { return is_final.await };
    tokio::select! {
        _ = rewinds.changed() => Err(unavailable()),
        result = is_final => if has_changed(&rewinds) { Err(unavailable()) } else { result },
    }
}

fn has_changed(rewinds: &watch::Receiver<()>) -> bool {
    rewinds.has_changed().unwrap_or(true)
}

/// Handles a request, several times if need be.
pub(super) async fn serve<F: Future<Output = Response>>(
    api: &Api,
    holders: &dyn Holders,
    request: Request,
    handle: impl Fn(Request) -> F,
) -> Response {
    let (head, mut body) = request.into_parts();
    let (mut keys, deadline) = (Vec::new(), Instant::now() + READ_TIMEOUT);
    loop {
        let rewinds = holders.state().rewinds.subscribe();
        let request =
            Request::from_parts(head.clone(), std::mem::replace(&mut body, Body::empty()));
        let handling = AssertUnwindSafe(REWINDS.scope(rewinds.clone(), handle(request)));
        let handled = handling.catch_unwind().await;
        let may_repeat =
            matches!(head.method, Method::GET | Method::HEAD) && Instant::now() < deadline;
        match handled
            .map_err(|cause| *cause.downcast().unwrap_or_else(|panic| resume_unwind(panic)))
        {
            Ok(_) if may_repeat && has_changed(&rewinds) => {}
            Ok(response) => return response,
            Err(NotHeld::Rows(missing)) if may_repeat => {
                keys.extend(missing);
                if api.reader.try_write_with(&keys, deadline).is_err() {
                    return unavailable().into_response();
                }
            }
            Err(_) => return unavailable().into_response(),
        }
    }
}

/// Gets the leaves and paths of a proof from the holders. The records are in this node's log.
pub(super) async fn prove(
    holders: &dyn Holders,
    target: &ProofTarget,
) -> Result<ProofAnswer, ApiError> {
    let (deadline, mut at, mut lead) = (Instant::now() + READ_TIMEOUT, 0, 0);
    while Instant::now() < deadline {
        let ask = |part: ProofTarget| holders.ask(part.partitions(), HolderQuery::Proof(part, at));
        let responses = join_all(divide(holders, target).into_iter().map(ask)).await;
        let answers: Option<Vec<ProofAnswer>> =
            responses.into_iter().map(|it| codec::from_bytes(&it?).ok()).collect();
        let newest = answers.iter().flatten().map(|it| it.at.header.height).max();
        if let Some(answer) = answers.and_then(|answers| merge(target, answers)) {
            return Ok(answer);
        }
        // The holders answered at different heights, so blocks are being made: meet at a later one.
        lead += 2;
        at = newest.map_or(0, |newest| newest.saturating_add(lead));
        if newest.is_none() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    Err(unavailable())
}

/// Divides a target into parts that one holder each can prove.
fn divide(holders: &dyn Holders, target: &ProofTarget) -> Vec<ProofTarget> {
    let view = holders.state().view.lock();
    let mut parts: BTreeMap<Option<u16>, Vec<KeyRange>> = BTreeMap::new();
    if target.ranges().is_empty() || !view.holders_of_all(target.partitions()).is_empty() {
        return vec![target.clone()];
    }
    for range in target.ranges() {
        let holder = view.holders_of_all(range.sharded_partition().into_iter().collect());
        parts.entry(holder.first().copied()).or_default().push(*range);
    }
    parts.into_values().map(ProofTarget::Ranges).collect()
}

/// Joins the answers to the parts of `target`, if they are of one height.
fn merge(target: &ProofTarget, answers: Vec<ProofAnswer>) -> Option<ProofAnswer> {
    let mut answers = answers.into_iter();
    let mut all = answers.next()?;
    for part in answers {
        all.lists.extend((part.at.header == all.at.header).then_some(part.lists)?);
    }
    let mut lists = std::mem::take(&mut all.lists);
    let take =
        |range: &KeyRange| Some(lists.remove(lists.iter().position(|it| it.range == *range)?));
    all.lists = target.ranges().iter().map(take).collect::<Option<_>>()?;
    Some(all)
}
