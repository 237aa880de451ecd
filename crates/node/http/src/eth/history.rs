//! The methods that read blocks: transactions, receipts and logs.

use super::error::{RpcError, RpcResult};
use super::{Call, Customer, Rpc};
use crate::coverage::end_of_gap;
use crate::limits::run_as_query;
use crate::lookup::{READERS, wait_indexed_up_to};
use crate::retired::newest_locations;
use crate::transaction::find_location;
use alloy_primitives::{B256, U64};
use alloy_rpc_types_eth::{BlockId, BlockNumberOrTag, Filter, FilterBlockOption};
use kanjo_evm_abi::{from_alloy, to_alloy};
use kanjo_http::ApiError;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::index_keys;
use kanjo_node_data::query::ethereum::{EthereumBlock, block_hashes, height_in};
use kanjo_node_data::query::reader::Reader;
use kanjo_store::index::RowLocation;
use kanjo_types::contract::EvmLog;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::Location;
use kanjo_types::{Address, Hash, TransactionId};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Maximum number of blocks that one call of `eth_getLogs` reads.
const BLOCKS_MAX: usize = 10_000;
/// The number of transactions and logs after which it reads no further block.
pub(super) const SCANNED_MAX: usize = 200_000;
/// Maximum number of logs, transactions or receipts in a result.
const ITEMS_MAX: usize = 10_000;
/// Maximum size of the data of the logs in a result, in bytes.
const LOG_BYTES_MAX: usize = 4 << 20;
/// Maximum number of addresses that are looked up in the index.
const ADDRESSES_MAX: usize = 32;
/// Maximum number of blocks, and of percentiles, in a fee history.
const FEE_HISTORY_MAX: usize = 100;

/// Returns the heights in `range` that can have logs of `addresses`, or more than [`BLOCKS_MAX`].
fn candidates(
    reader: &Reader,
    addresses: &[Address],
    range: RangeInclusive<u64>,
) -> Result<BTreeSet<u64>, ApiError> {
    let all = || Ok(range.clone().take(BLOCKS_MAX + 1).collect());
    // Payments outside contracts are not indexed, which keeps them as cheap as without contracts.
    let is_indexed = (1..=ADDRESSES_MAX).contains(&addresses.len())
        && addresses.iter().all(|address| address.token().is_none());
    if !is_indexed || end_of_gap(reader)? > *range.start() {
        return all();
    }
    let mut heights = BTreeSet::new();
    for subject in addresses.iter().copied().map(index_keys::address) {
        let mut below = range.end() + 1;
        while below > *range.start() && heights.len() <= BLOCKS_MAX {
            let after = Some(RowLocation { height: below, position: 0, row: 0 });
            let page = reader.store.index.rows_of(&subject, Table::EvmReceipts as u8, 64, after);
            let page = page.map_err(|error| index_error(&error))?;
            heights.extend(page.iter().map(|(at, _)| at.height).filter(|it| range.contains(it)));
            below = page.last().map_or(0, |(at, _)| at.height);
        }
    }
    Ok(heights)
}

pub(super) fn matches(filter: &Filter, log: &EvmLog) -> bool {
    let topics: Vec<_> = log.topics.iter().map(|topic| B256::new(topic.0)).collect();
    filter.matches_address(to_alloy(log.address)) && filter.matches_topics(&topics)
}

fn scan(
    reader: &Reader,
    customer: &Customer,
    filter: &Filter,
    range: RangeInclusive<u64>,
) -> RpcResult {
    let addresses: Vec<_> = filter.address.iter().copied().map(from_alloy).collect();
    let heights = candidates(reader, &addresses, range)?;
    if heights.len() > BLOCKS_MAX {
        return Err(RpcError::limit("query exceeds max block range 10000; narrow the range"));
    }
    let mut logs = Vec::new();
    let mut scanned = 0;
    let mut bytes = 0;
    for height in heights {
        let too_much = || {
            RpcError::limit(format_args!(
                "query returned more than 10000 results or read too much at block {height}; end the \
             range before it, or narrow the filter"
            ))
        };
        if scanned > SCANNED_MAX {
            return Err(too_much());
        }
        let block =
            EthereumBlock::read(reader, height, customer.as_deref()).map_err(ApiError::from)?;
        scanned += block.items;
        for (entry, numbered @ (_, log)) in block.logs() {
            scanned += log.data.len() / 1_024;
            if matches(filter, log) {
                bytes += log.data.len();
                logs.push(block.log(entry, numbered));
            }
            if logs.len() > ITEMS_MAX || bytes > LOG_BYTES_MAX {
                return Err(too_much());
            }
        }
    }
    Ok(logs.into())
}

/// Refuses to list a block that is too large in full.
fn check_size(block: &EthereumBlock) -> RpcResult<()> {
    if block.transaction_count().max(block.logs().count()) > ITEMS_MAX {
        return Err(RpcError::limit("the block has more than 10000 items; fetch them by hash"));
    }
    Ok(())
}

impl Rpc<'_> {
    pub(super) fn height_of(&self, tag: BlockNumberOrTag) -> u64 {
        match tag {
            BlockNumberOrTag::Number(number) => number,
            BlockNumberOrTag::Earliest => 0,
            _ => self.api.reader.tip().height,
        }
    }

    pub(super) async fn find_block(
        &mut self,
        id: BlockId,
    ) -> RpcResult<Option<Arc<EthereumBlock>>> {
        let height = match id {
            BlockId::Hash(hash) => height_in(hash.block_hash),
            BlockId::Number(tag) => self.height_of(tag),
        };
        if height > self.api.reader.tip().height {
            return Ok(None);
        }
        if self.block.as_ref().is_none_or(|block| block.height() != height) {
            let reader = self.api.reader.clone();
            let customer = self.customer.clone();
            let read =
                move || Ok(Arc::new(EthereumBlock::read(&reader, height, customer.as_deref())?));
            self.block = Some(run_as_query(&READERS, read).await?);
        }
        Ok(self.block.clone().filter(|it| id.as_block_hash().is_none_or(|hash| hash == it.hash)))
    }

    /// Returns a view of a block, or null if there is no such block.
    async fn view(
        &mut self,
        id: BlockId,
        view: impl FnOnce(&EthereumBlock) -> RpcResult + Send + 'static,
    ) -> RpcResult {
        let Some(block) = self.find_block(id).await? else { return Ok(Value::Null) };
        run_as_query(&READERS, move || Ok(view(&block))).await?
    }

    pub(super) async fn block(&mut self, call: &Call<'_>) -> RpcResult {
        let (id, is_full): (BlockId, Option<bool>) = call.params(2)?;
        let gas_limit = self.rules.gas_limit;
        let is_full = is_full.unwrap_or(false);
        let view = move |block: &EthereumBlock| {
            if is_full {
                check_size(block)?;
            }
            Ok(block.json(gas_limit, is_full))
        };
        self.view(id, view).await
    }

    /// Returns how many of something a block has.
    pub(super) async fn count(
        &mut self,
        call: &Call<'_>,
        count: fn(&EthereumBlock) -> usize,
    ) -> RpcResult {
        self.view(call.param()?, move |block| Ok(json!(U64::from(count(block))))).await
    }

    /// Returns a view of the item of a block that has an index, or null if there is none.
    pub(super) async fn by_index(
        &mut self,
        call: &Call<'_>,
        view: fn(&EthereumBlock, usize) -> Option<Value>,
    ) -> RpcResult {
        let (id, index): (BlockId, U64) = call.params(2)?;
        self.view(id, move |block| Ok(view(block, index.saturating_to()).into())).await
    }

    pub(super) async fn block_hashes(&self, heights: RangeInclusive<u64>) -> RpcResult {
        let reader = self.api.reader.clone();
        Ok(run_as_query(&READERS, move || Ok(json!(block_hashes(&reader, heights)?))).await?)
    }

    pub(super) async fn block_receipts(&mut self, call: &Call<'_>) -> RpcResult {
        let id: BlockId = call.param()?;
        let view = |block: &EthereumBlock| {
            check_size(block).map(|()| {
                (0..block.transaction_count()).filter_map(|at| block.receipt(at)).collect()
            })
        };
        self.view(id, view).await
    }

    /// Returns the location of the transaction with this Ethereum hash or id.
    pub(super) async fn locate(&self, hash: B256) -> RpcResult<Option<Location>> {
        let hash = Hash(hash.0);
        let receipt = newest_locations(self.api, Table::EvmReceipts, &[RowKey(hash)]).await?.pop();
        Ok(match receipt.flatten() {
            None => find_location(self.api, TransactionId(hash)).await?,
            found => found,
        })
    }

    pub(super) async fn by_hash(
        &mut self,
        call: &Call<'_>,
        view: fn(&EthereumBlock, usize) -> Option<Value>,
    ) -> RpcResult {
        let hash: B256 = call.param()?;
        let Some(at) = self.locate(hash).await? else { return Ok(Value::Null) };
        self.view(at.height.into(), move |block| Ok(view(block, at.position as usize).into())).await
    }

    pub(super) async fn logs(&mut self, filter: Filter) -> RpcResult {
        let [from, to] = match filter.block_option {
            FilterBlockOption::Range { from_block, to_block } => {
                [from_block, to_block].map(|tag| self.height_of(tag.unwrap_or_default()))
            }
            FilterBlockOption::AtBlockHash(hash) => {
                let block = self.find_block(hash.into()).await?;
                [block.ok_or_else(|| RpcError::refused("unknown block"))?.height(); 2]
            }
        };
        let reader = self.api.reader.clone();
        let tip = self.api.reader.tip().height;
        // Pollers ask for the empty range after the last block that they have seen.
        if to > tip || from > to + 1 {
            let why = format!("invalid block range {from} to {to}; the latest block is {tip}");
            return Err(RpcError::invalid_params(why));
        }
        wait_indexed_up_to(self.api, to).await?;
        let customer = self.customer.clone();
        run_as_query(&READERS, move || Ok(scan(&reader, &customer, &filter, from..=to))).await?
    }

    /// Returns fees of zero. There is no fee market, so no block counts as used.
    pub(super) fn fee_history(&self, call: &Call<'_>) -> RpcResult {
        let (count, newest, percentiles): (U64, BlockNumberOrTag, Option<Vec<f64>>) =
            call.params(3)?;
        let newest = self.height_of(newest);
        let percentiles = percentiles.unwrap_or_default();
        if !percentiles.is_sorted() || !percentiles.iter().all(|it| (0.0..=100.0).contains(it)) {
            return Err(RpcError::invalid_params("percentiles must ascend from 0 to 100"));
        }
        let percentiles = percentiles.len();
        if newest > self.api.reader.tip().height || percentiles > FEE_HISTORY_MAX {
            return Err(RpcError::invalid_params("an unknown block, or more than 100 percentiles"));
        }
        let count: usize = count.min(U64::from(newest + 1)).min(U64::from(FEE_HISTORY_MAX)).to();
        Ok(json!({
            "oldestBlock": U64::from(newest + 1 - count as u64),
            "baseFeePerGas": vec!["0x0"; count + 1],
            "gasUsedRatio": vec![0; count],
            "reward": vec![vec!["0x0"; percentiles]; count],
        }))
    }
}
