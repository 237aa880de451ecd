//! Filters that a client installs and then polls.
//!
//! A filter lives in the memory of one node. A gateway sends each request to any member, so behind
//! one these methods do not exist, and tools fall back to `eth_getLogs`.

use super::error::{RpcError, RpcResult};
use super::{Call, Rpc};
use alloy_primitives::U128;
use alloy_rpc_types_eth::Filter;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use serde_json::json;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const FILTERS_MAX: usize = 1_024;
const FILTERS_PER_CLIENT_MAX: usize = 64;
/// Maximum number of addresses and topics in a filter.
const TERMS_MAX: usize = 256;
/// A filter that is not polled for this long is removed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum number of blocks that one poll advances by.
const POLL_BLOCKS_MAX: u64 = 4_096;

#[derive(Clone)]
struct Installed {
    client: String,
    /// `None` for a filter of block hashes.
    logs: Option<Filter>,
    /// The first height that has not been reported.
    next: u64,
    polled: Instant,
}

#[derive(Default)]
pub(crate) struct Filters(Mutex<HashMap<U128, Installed>>);

/// Checks a filter for blocks that are still to come.
pub(super) fn check_filter(filter: &Filter) -> RpcResult<()> {
    let topics: usize = filter.topics.iter().map(|topic| topic.len()).sum();
    if filter.get_block_hash().is_some() || filter.address.len() + topics > TERMS_MAX {
        let why = "a filter has no blockHash, and at most 256 addresses and topics";
        return Err(RpcError::invalid_params(why));
    }
    if filter.get_from_block().zip(filter.get_to_block()).is_some_and(|(from, to)| from > to) {
        return Err(RpcError::invalid_params("fromBlock is after toBlock"));
    }
    Ok(())
}

impl Rpc<'_> {
    fn client_name(&self) -> String {
        self.client.name().map_or_else(|| self.client.address().to_string(), str::to_owned)
    }

    fn install(&self, logs: Option<Filter>) -> RpcResult {
        let mut next = self.api.reader.tip().height + 1;
        if let Some(filter) = &logs {
            check_filter(filter)?;
            next = next.max(filter.get_from_block().unwrap_or(0));
        }
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(RpcError::refused)?;
        let id = U128::from_be_bytes(id);
        let client = self.client_name();
        let mut all = self.api.filters.0.lock();
        all.retain(|_, it| it.polled.elapsed() < IDLE_TIMEOUT);
        let own = all.values().filter(|it| it.client == client).count();
        if all.len() >= FILTERS_MAX || own >= FILTERS_PER_CLIENT_MAX {
            return Err(RpcError::limit("too many filters; uninstall one, or use eth_getLogs"));
        }
        all.insert(id, Installed { client, logs, next, polled: Instant::now() });
        Ok(json!(id))
    }

    fn installed(&self, id: U128) -> RpcResult<MappedMutexGuard<'_, Installed>> {
        let found = MutexGuard::try_map(self.api.filters.0.lock(), |all| {
            all.get_mut(&id).filter(|it| it.client == self.client_name())
        });
        let mut found = found.map_err(|_| RpcError::refused("filter not found"))?;
        found.polled = Instant::now();
        Ok(found)
    }

    async fn changes(&mut self, id: U128) -> RpcResult {
        let Installed { logs, next, .. } = self.installed(id)?.clone();
        let end = logs.as_ref().and_then(Filter::get_to_block).unwrap_or(u64::MAX);
        let mut to =
            end.min(self.api.reader.tip().height).min(next.saturating_add(POLL_BLOCKS_MAX));
        if to < next {
            return Ok(json!([]));
        }
        let changes = match logs {
            None => self.block_hashes(next..=to).await?,
            Some(filter) => loop {
                match self.logs(filter.clone().select(next..=to)).await {
                    // The next poll reports the rest.
                    Err(error) if error.is_limit() && to > next => to = next + (to - next) / 4,
                    result => break result?,
                }
            },
        };
        let mut installed = self.installed(id)?;
        // A concurrent poll has reported these blocks.
        if installed.next != next {
            return Ok(json!([]));
        }
        installed.next = to + 1;
        Ok(changes)
    }

    pub(super) async fn answer_filter(&mut self, call: &Call<'_>) -> RpcResult {
        match call.method.as_str() {
            "eth_newFilter" => self.install(Some(call.param()?)),
            "eth_newBlockFilter" => call.params::<[(); 0]>(0).and_then(|[]| self.install(None)),
            "eth_getFilterChanges" => self.changes(call.param()?).await,
            "eth_getFilterLogs" => {
                let id = call.param()?;
                let filter = self.installed(id)?.logs.clone();
                self.logs(filter.ok_or_else(|| RpcError::refused("filter not found"))?).await
            }
            "eth_uninstallFilter" => {
                let id = call.param()?;
                let is_own = self.installed(id).is_ok();
                Ok(json!(is_own && self.api.filters.0.lock().remove(&id).is_some()))
            }
            other => Err(RpcError::unknown_method(other)),
        }
    }
}
