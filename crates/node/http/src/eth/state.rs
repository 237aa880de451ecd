//! The methods that read the state after a final block, or simulate a call on it.
//!
//! They run on [their own view](past_state) of it, at the priority of queries. Calls and look-ups
//! take turns separately, so a long call delays no wallet's nonce.

use super::error::{RpcError, RpcResult};
use super::{Call, Rpc};
use crate::limits::{CancelOnDrop, run_as_query};
use crate::lookup::READERS;
use alloy_primitives::{B256, Bytes, U64, U256};
use alloy_rpc_types_eth::{AccessList, BlockId, TransactionInput};
use kanjo_evm::{EthereumError, Message};
use kanjo_evm_abi::word;
use kanjo_ledger::{BlockContext, State};
use kanjo_limits::FairSemaphore;
use kanjo_node_data::query::ethereum::{block_hash, height_in};
use kanjo_node_data::query::past_state::{self, PastError};
use kanjo_node_data::query::rows::LedgerRows;
use kanjo_types::contract::INPUT_BYTES_MAX;
use kanjo_types::stored::Location;
use kanjo_types::{Address, ResultCode};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::sync::LazyLock;

pub(super) static SIMULATIONS: LazyLock<FairSemaphore> =
    LazyLock::new(|| FairSemaphore::per_four_cores(1));

/// The selectors of ERC-20's `balanceOf(address)` and `totalSupply()`.
const OFFICERS_READS: [[u8; 4]; 2] = [[0x70, 0xa0, 0x82, 0x31], [0x18, 0x16, 0x0d, 0xdd]];

/// The call of `eth_call`. Unlike alloy's type, it refuses the fields that it does not support.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "fees, nonce and type cannot affect the result")]
pub(super) struct CallRequest {
    from: Option<Address>,
    to: Option<Address>,
    input: Option<Bytes>,
    data: Option<Bytes>,
    gas: Option<U64>,
    value: Option<U256>,
    chain_id: Option<U64>,
    access_list: Option<AccessList>,
    gas_price: Option<U256>,
    max_fee_per_gas: Option<U256>,
    max_priority_fee_per_gas: Option<U256>,
    nonce: Option<U64>,
    r#type: Option<U64>,
}

pub(super) fn ether(_: &State, _: Address) -> Value {
    json!("0x0")
}

pub(super) fn code(state: &State, address: Address) -> Value {
    json!(Bytes::from(state.code(address)))
}

pub(super) fn nonce(state: &State, address: Address) -> Value {
    json!(U64::from(state.nonce(address)))
}

/// Parses the parameters of `eth_call` and `eth_estimateGas`.
fn call_params(call: &Call<'_>) -> RpcResult<(CallRequest, Option<BlockId>)> {
    match call.params::<(_, _, Option<IgnoredAny>, Option<IgnoredAny>)>(4)? {
        (request, id, None, None) => Ok((request, id)),
        _ => Err(RpcError::invalid_params("overrides of the state or the block are not supported")),
    }
}

impl Rpc<'_> {
    /// Runs `query` on the state after a block, by default the latest. The query gets that block's
    /// height and time; for a tag such as `latest`, the time is the present.
    async fn on_state(
        &self,
        permits: &FairSemaphore,
        id: Option<BlockId>,
        query: impl FnOnce(&State, BlockContext) -> RpcResult + Send + 'static,
    ) -> RpcResult {
        let id = id.unwrap_or_default();
        let (height, is_pinned) = match id {
            BlockId::Hash(hash) => (height_in(hash.block_hash), true),
            BlockId::Number(tag) => (self.height_of(tag), tag.is_number() || tag.is_earliest()),
        };
        let unknown = RpcError::refused(if id.is_hash() {
            "header for hash not found"
        } else {
            "header not found"
        });
        if height > self.api.reader.tip().height {
            return Err(unknown);
        }
        let reader = self.api.reader.clone();
        let running = CancelOnDrop::default();
        let cancellation = running.0.clone();
        let run = move || {
            let mut time_ms = reader.time_ms();
            if is_pinned {
                let header =
                    reader.store.log.signed_header(height).map_err(PastError::from)?.header;
                if id.as_block_hash().is_some_and(|hash| hash != block_hash(header.hash(), height))
                {
                    return Err(unknown);
                }
                time_ms = header.time_ms;
            }
            let block = BlockContext { height, time_ms };
            let bound = Location { height: height + 1, position: 0 };
            past_state::read(&reader, bound, cancellation, |state| query(state, block))?
        };
        run_as_query(permits, move || Ok(run())).await?
    }

    pub(super) async fn account(
        &self,
        call: &Call<'_>,
        read: impl FnOnce(&State, Address) -> Value + Send + 'static,
    ) -> RpcResult {
        let (address, block): (Address, Option<BlockId>) = call.params(2)?;
        self.on_state(&READERS, block, move |state, _| Ok(read(state, address))).await
    }

    /// Returns whether `address` is the facade of a token that the client reads.
    fn reads_facade(&self, address: Address) -> bool {
        address.token().is_some_and(|token| {
            self.client.viewer().may_read_token(&LedgerRows(&self.api.reader.ledger.read()), token)
        })
    }

    pub(super) async fn storage(&self, call: &Call<'_>) -> RpcResult {
        let (address, slot, block): (Address, U256, Option<BlockId>) = call.params(3)?;
        let is_facade = address == Address::LEDGER || address.token().is_some();
        if self.customer.is_some() && is_facade && !self.reads_facade(address) {
            return Err(RpcError::refused(
                "a token's storage holds other customers' allowances, and needs the scope read-all \
                 or a role of the token",
            ));
        }
        let read =
            move |state: &State, _| Ok(json!(B256::new(state.storage(address, word(slot)).0)));
        self.on_state(&READERS, block, read).await
    }

    fn message(&self, request: CallRequest) -> RpcResult<Message> {
        let CallRequest { from, to, input, data, gas, value, chain_id, access_list, .. } = request;
        let input = TransactionInput { input, data }.try_into_unique_input();
        let input = input.map_err(RpcError::invalid_params)?.unwrap_or_default();
        if value.is_some_and(|value| !value.is_zero()) {
            return Err(EthereumError::Value.into());
        }
        if chain_id.is_some_and(|id| id != U64::from(self.rules.chain_id)) {
            return Err(EthereumError::Chain(self.rules.chain_id).into());
        }
        if input.len() > INPUT_BYTES_MAX {
            return Err(EthereumError::TooLarge.into());
        }
        let from = from.unwrap_or_default();
        let access_list = access_list.unwrap_or_default();
        Ok(Message { from, to, input, gas_limit: gas.map(|gas| gas.to()), access_list })
    }

    pub(super) async fn call(&self, call: &Call<'_>) -> RpcResult {
        let (request, id) = call_params(call)?;
        let message = self.message(request)?;
        // Any other call could go on to a token that the client does not read.
        let is_readable = OFFICERS_READS.iter().any(|it| message.input.starts_with(it))
            && message.to.is_some_and(|it| self.reads_facade(it));
        let customer = self.customer.clone().filter(|_| !is_readable);
        let simulate = move |state: &State, block| {
            let simulated = state.simulate(block, message, customer.as_deref());
            let (outcome, _) = simulated.map_err(RpcError::withheld)?;
            if outcome.result.is_ok() {
                Ok(json!(outcome.output))
            } else {
                Err(RpcError::failed(outcome))
            }
        };
        self.on_state(&SIMULATIONS, id, simulate).await
    }

    /// Returns a gas limit with which the call does the same in the next block as with the highest.
    /// Gas is free, so a margin is better than a search for the least.
    pub(super) async fn estimate_gas(&self, call: &Call<'_>) -> RpcResult {
        let (request, id) = call_params(call)?;
        let message = self.message(request)?;
        let customer = self.customer.clone();
        let highest = message.gas_limit.unwrap_or(u64::MAX).min(self.rules.gas_limit);
        let estimate = move |state: &State, block: BlockContext| {
            let next = BlockContext { height: block.height + 1, ..block };
            let simulate = |block, gas| {
                let limited = Message { gas_limit: Some(gas), ..message.clone() };
                state.simulate(block, limited, customer.as_deref()).map_err(RpcError::withheld)
            };
            let (best, spent) = simulate(next, highest)?;
            if message.to.is_none() && !state.may_deploy(message.from) {
                return Err(RpcError::refused(ResultCode::NotPermitted));
            }
            if !best.result.is_ok() {
                return Err(RpcError::failed(best));
            }
            // The transaction may run in a later second, and then do more. A Uniswap pair, for
            // example, updates its price oracle once a second.
            let later = BlockContext { time_ms: next.time_ms.saturating_add(1_000), ..next };
            let spent = match simulate(later, highest) {
                Ok((outcome, spent_later)) if outcome.result.is_ok() => spent.max(spent_later),
                Ok(_) | Err(_) => spent,
            };
            let mut gas =
                (spent + spent.saturating_sub(kanjo_evm::BASE_GAS) / 4).max(best.gas_used);
            while gas < highest {
                let (outcome, _) = simulate(next, gas)?;
                if outcome.result.is_ok() && outcome.gas_used == best.gas_used {
                    break;
                }
                gas *= 2;
            }
            Ok(json!(U64::from(gas.min(highest))))
        };
        self.on_state(&SIMULATIONS, id, estimate).await
    }
}
