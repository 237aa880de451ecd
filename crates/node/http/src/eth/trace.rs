//! `debug_traceTransaction` with geth's call tracer. The transaction is executed again on the state
//! just before it, which includes the earlier transactions of its block.

use super::error::{RpcError, RpcResult};
use super::state::SIMULATIONS;
use super::{Call, Rpc};
use crate::limits::{CancelOnDrop, run_as_query};
use alloy_primitives::{B256, U256};
use kanjo_evm::{CallConfig, CallFrame};
use kanjo_evm_abi::to_alloy;
use kanjo_node_data::query::past_state;
use kanjo_types::Address;
use kanjo_types::stored::Entry;
use serde::Deserialize;
use serde_json::json;

/// The options of a trace. Unlike alloy's type, it refuses those that it does not support.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "the node's own limits apply")]
pub(super) struct TraceOptions {
    tracer: Option<String>,
    tracer_config: Option<TracerConfig>,
    timeout: Option<String>,
    reexec: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TracerConfig {
    only_top_call: Option<bool>,
    with_log: Option<bool>,
}

/// Returns the trace of a transaction's only call. Any other number of calls get a common parent,
/// from and to the precompile's address.
fn root(entry: &Entry, frames: Vec<CallFrame>, config: CallConfig) -> CallFrame {
    let mut root = match <[CallFrame; 1]>::try_from(frames) {
        Ok([only]) => only,
        Err(calls) => {
            let from = to_alloy(Address::LEDGER);
            let gas_used = calls.iter().map(|it| it.gas_used).sum();
            let calls = if config.only_top_call == Some(true) { Vec::new() } else { calls };
            let typ = "CALL".to_owned();
            let to = Some(from);
            let value = Some(U256::ZERO);
            CallFrame {
                typ,
                from,
                to,
                value,
                gas: gas_used,
                gas_used,
                calls,
                ..CallFrame::default()
            }
        }
    };
    // The ledger can fail a transaction outside the EVM, for example for its quota.
    if !entry.result.is_ok() {
        root.error.get_or_insert_with(|| entry.result.code().to_owned());
    }
    root
}

impl Rpc<'_> {
    pub(super) async fn trace(&mut self, call: &Call<'_>) -> RpcResult {
        let (hash, options): (B256, Option<TraceOptions>) = call.params(2)?;
        let TraceOptions { tracer, tracer_config, .. } = options.unwrap_or_default();
        if tracer.as_deref() != Some("callTracer") {
            return Err(RpcError::invalid_params(r#"the only tracer is {"tracer": "callTracer"}"#));
        }
        let TracerConfig { only_top_call, with_log } = tracer_config.unwrap_or_default();
        let config = CallConfig { only_top_call, with_log };
        let unknown = || RpcError::refused("transaction not found");
        let at = self.locate(hash).await?.ok_or_else(unknown)?;
        let block = self.find_block(at.height.into()).await?.ok_or_else(unknown)?;
        let (entry, calls) = block.entry(at.position as usize).ok_or_else(unknown)?;
        if calls.is_empty() && entry.evm_receipt().is_some() {
            return Err(RpcError::refused("the trace of another's call needs the scope read-all"));
        }
        let reader = self.api.reader.clone();
        let customer = self.customer.clone();
        let entry = entry.clone();
        let running = CancelOnDrop::default();
        let cancellation = running.0.clone();
        let run = move || -> RpcResult {
            let frames = past_state::read(&reader, at, cancellation, |state| {
                state.trace(&entry, config, customer.as_deref())
            })??;
            Ok(json!(root(&entry, frames, config)))
        };
        run_as_query(&SIMULATIONS, move || Ok(run())).await?
    }
}
