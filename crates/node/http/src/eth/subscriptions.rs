//! `kanjo_poll`: the long poll with which a WebSocket, here or at a gateway, advances its
//! subscriptions. A cursor is the hash of the last block that a subscription has covered.
//!
//! # Invariant
//! A cursor that is not a block of this ledger is refused, so no subscription outlives a restore
//! that has dropped its blocks.

use super::error::{RpcError, RpcResult};
use super::filters::check_filter;
use super::history::{SCANNED_MAX, matches};
use super::{Call, Customer, Rpc};
use crate::Api;
use crate::limits::run_as_query;
use crate::lookup::READERS;
use crate::stream::unless_stopping;
use alloy_primitives::B256;
use alloy_rpc_types_eth::Filter;
use kanjo_http::ApiError;
use kanjo_node_data::query::ethereum::{EthereumBlock, block_hash, height_in};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// The time for which a poll waits for a block.
const WAIT: Duration = Duration::from_secs(10);
const SUBSCRIPTIONS_MAX: usize = 32;
/// The number of blocks, and the size of the events in bytes, after which a poll ends.
const PAGE_BLOCKS: u64 = 256;
const PAGE_BYTES: usize = 1 << 20;
/// The size of the events at which a poll fails in the middle of a block, in bytes.
const PAGE_BYTES_MAX: usize = 16 << 20;
/// The size of an event without its data, in bytes.
const EVENT_BYTES: usize = 640;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Polled {
    /// The parameters of `eth_subscribe`.
    params: Vec<Value>,
    /// The cursor; `None` to ask for that of the latest block.
    after: Option<B256>,
}

struct Subscription {
    /// `None` for `newHeads`.
    logs: Option<Filter>,
    after: B256,
}

fn parse(params: &[Value]) -> RpcResult<Option<Filter>> {
    let filter = match params {
        [kind] | [kind, Value::Null] if kind == "newHeads" => return Ok(None),
        [kind] | [kind, Value::Null] if kind == "logs" => Filter::default(),
        [kind, filter] if kind == "logs" => {
            Filter::deserialize(filter).map_err(RpcError::invalid_params)?
        }
        _ => {
            return Err(RpcError::invalid_params(
                r#"subscribe to "newHeads", or to "logs" with a filter"#,
            ));
        }
    };
    // go-ethereum's client sends block 0 if its caller names none, and expects only new logs.
    if filter.get_from_block().filter(|from| *from > 0).or(filter.get_to_block()).is_some() {
        let why = "a subscription has only new logs; omit the blocks, and use eth_getLogs for them";
        return Err(RpcError::invalid_params(why));
    }
    check_filter(&filter).map(|()| Some(filter))
}

/// Reads the next few blocks after `height`, and returns the events and the new cursors.
fn page(
    api: &Api,
    customer: &Customer,
    gas_limit: u64,
    mut subscriptions: Vec<Subscription>,
    height: u64,
) -> RpcResult {
    let mut events = Vec::new();
    let mut bytes = 0;
    let mut scanned = 0;
    for height in height + 1..=api.reader.tip().height.min(height + PAGE_BLOCKS) {
        let shared = api.event_blocks.read(&api.reader.store.log, height);
        let (block, _) = shared.map_err(ApiError::from)?;
        let block = EthereumBlock::new(&api.reader, block, customer.as_deref());
        scanned += block.items;
        let behind =
            subscriptions.iter_mut().enumerate().filter(|(_, it)| height_in(it.after) < height);
        for (index, subscription) in behind {
            if subscription.after != block.parent_hash() {
                return Err(unknown_cursor());
            }
            subscription.after = block.hash;
            let Some(filter) = &subscription.logs else {
                bytes += 2 * EVENT_BYTES;
                events.push(json!([index, block.header(gas_limit)]));
                continue;
            };
            for (entry, numbered) in block.logs().filter(|(_, (_, log))| matches(filter, log)) {
                bytes += EVENT_BYTES + 2 * numbered.1.data.len();
                if bytes > PAGE_BYTES_MAX {
                    return Err(RpcError::refused(format_args!(
                        "block {height} has more than 15 MiB of events; narrow the filters"
                    )));
                }
                events.push(json!([index, block.log(entry, numbered)]));
            }
        }
        if bytes > PAGE_BYTES || scanned > SCANNED_MAX {
            break;
        }
    }
    let mut page = json!({ "cursors": Vec::from_iter(subscriptions.iter().map(|it| it.after)) });
    page.as_object_mut().map(|page| page.insert("events".to_owned(), events.into()));
    Ok(page)
}

fn unknown_cursor() -> RpcError {
    RpcError::refused(
        "the last block of a subscription is unknown; the ledger may have been restored",
    )
}

impl Rpc<'_> {
    pub(super) async fn poll(&self, call: &Call<'_>) -> RpcResult {
        let polled: Vec<Polled> = call.param()?;
        if !(1..=SUBSCRIPTIONS_MAX).contains(&polled.len()) {
            return Err(RpcError::invalid_params("a poll has 1 to 32 subscriptions"));
        }
        let tip = self.api.reader.tip();
        let latest = block_hash(tip.header_hash, tip.height);
        let parsed = |it: &Polled| {
            Ok(Subscription { logs: parse(&it.params)?, after: it.after.unwrap_or(latest) })
        };
        let subscriptions: Vec<_> = polled.iter().map(parsed).collect::<RpcResult<_>>()?;
        // A gateway asks only a member that has every block which it has passed on.
        if subscriptions.iter().any(|it| height_in(it.after) > tip.height) {
            return Err(unknown_cursor());
        }
        if polled.iter().any(|it| it.after.is_none()) {
            return Ok(
                json!({ "cursors": Vec::from_iter(subscriptions.iter().map(|it| it.after)), "events": [] }),
            );
        }
        drop(polled);
        let height = subscriptions.iter().map(|it| height_in(it.after)).fold(tip.height, u64::min);
        let mut tips = self.api.reader.store.watch_tip();
        let next = async {
            drop(tokio::time::timeout(WAIT, tips.wait_for(|tip| tip.height > height)).await)
        };
        unless_stopping(self.api, next).await.ok_or_else(ApiError::stopped)?;
        let api = self.api.clone();
        let customer = self.customer.clone();
        let gas_limit = self.rules.gas_limit;
        run_as_query(&READERS, move || Ok(page(&api, &customer, gas_limit, subscriptions, height)))
            .await?
    }
}
