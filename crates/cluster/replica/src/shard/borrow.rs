//! Borrowing rows from their holders, for the leader's execution and for any node's readers.

use super::{ShardError, ShardHost, ShardRequest};
use crate::control::{Effect, Host, sleep, timeout};
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kanjo_ledger::shard::{BorrowedRows, ShardKey, ShardRow};
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use kanjo_types::shard::Partitions;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of keys in a request.
const KEYS_MAX: usize = 1 << 16;
/// Timeout of a request. A holder answers between two blocks.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Interval at which a holder checks whether it has reached the requested height.
const HEIGHT_POLL: Duration = Duration::from_millis(1);

/// Reads rows from their holders, at this member's newest final height. The caller then
/// [caches](kanjo_ledger::Ledger::cache_rows) them with that height.
///
/// # Errors
/// Returns [`ShardError::Unavailable`] unless enough holders agree. A retry may succeed.
pub async fn borrow(
    host: &impl ShardHost,
    keys: Vec<ShardKey>,
) -> Result<(BorrowedRows, u64), ShardError> {
    let height = host.control().tip().0;
    let mut by_holders: BTreeMap<Vec<u16>, Partitions> = BTreeMap::new();
    for partition in keys.iter().map(|key| key.partition()).collect::<Partitions>().iter() {
        let group = by_holders.entry(host.shards().view.lock().holders_of(partition)).or_default();
        *group = *group | [partition].into_iter().collect();
    }
    let mut requests = Vec::new();
    for (holders, partitions) in &by_holders {
        let own: Vec<_> =
            keys.iter().copied().filter(|key| partitions.contains(key.partition())).collect();
        for keys in own.chunks(KEYS_MAX) {
            let request = codec::to_bytes(&ShardRequest::Rows { height, keys: keys.to_vec() });
            requests.push(ask(host, holders, *partitions, request.into()));
        }
    }
    let rows = try_join_all(requests).await?.into_iter().flatten().collect();
    Ok((BorrowedRows { keys, rows }, height))
}

/// Returns the first response that enough holders give.
async fn ask(
    host: &impl ShardHost,
    holders: &[u16],
    partitions: Partitions,
    request: Bytes,
) -> Result<Vec<ShardRow>, ShardError> {
    let (control, state) = (host.control(), host.control().state());
    let needed = state.membership().endorsers_needed();
    let call = |&to: &u16| {
        control.bus().call(to, Topic::Shards, request.clone(), TIMEOUT).map(move |it| (to, it))
    };
    let mut calls: FuturesUnordered<_> =
        holders.iter().filter(|_| holders.len() >= needed).map(call).collect();
    let mut responses: Vec<(u16, Vec<ShardRow>)> = Vec::new();
    while let Some((member, response)) = calls.next().await {
        let Some(rows) = response.ok().and_then(|it| codec::from_bytes::<Vec<ShardRow>>(&it).ok())
        else {
            continue;
        };
        let differing: Vec<u16> =
            responses.iter().filter(|(_, other)| *other != rows).map(|it| it.0).collect();
        if responses.len() - differing.len() + 1 >= needed {
            for liar in differing {
                host.shards().view.lock().distrust(liar, state.uptime());
                control.perform(Effect::Suspect(
                    liar,
                    format!("lent wrong rows of partitions {partitions}"),
                ));
            }
            return Ok(rows);
        }
        responses.push((member, rows));
    }
    host.shards().view.lock().note_failure(state.uptime());
    Err(ShardError::Unavailable(partitions))
}

/// Returns the encoded rows of `keys` at a height, once that is final here.
pub(super) async fn lend<H: ShardHost>(
    host: &Arc<H>,
    height: u64,
    keys: Vec<ShardKey>,
) -> Result<Vec<u8>, ShardError> {
    if keys.len() > KEYS_MAX || !keys.is_sorted_by(|a, b| a < b) {
        return Err(ShardError::NotPermitted);
    }
    let reached = async {
        while host.control().tip().0 < height {
            sleep::<H::Control>(HEIGHT_POLL).await;
        }
    };
    timeout::<H::Control, _>(TIMEOUT, reached).await.ok_or(ShardError::NotReady)?;
    let host = Arc::clone(host);
    let read = move || {
        let ledger = host.ledger().read();
        if !keys.iter().all(|key| ledger.held().contains(key.partition())) {
            return Err(ShardError::NotHeld);
        }
        Ok(codec::to_bytes(&ledger.rows_at(&keys, height)?))
    };
    H::Control::run_blocking(read).await.ok_or(ShardError::NotReady)?
}
