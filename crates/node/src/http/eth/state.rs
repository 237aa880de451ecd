//! The methods that read the current state, or simulate a call on it.
//!
//! A simulation runs the ledger's own rules, which need its write lock. One runs at a time, and
//! together they hold the lock for at most a quarter of the time.

use super::Rpc;
use super::error::{RpcError, RpcResult};
use crate::http::limits::run_blocking;
use crate::http::lookup::wait_final;
use alloy_primitives::{B256, Bytes, U64, U256};
use alloy_rpc_types_eth::{AccessList, BlockId, BlockNumberOrTag, TransactionInput};
use kanjo_evm::{EthereumError, Message, Outcome, word};
use kanjo_ledger::{BlockContext, Ledger};
use kanjo_limits::FairSemaphore;
use kanjo_types::contract::INPUT_BYTES_MAX;
use kanjo_types::{Address, ResultCode};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::LazyLock;
use std::time::Instant;

static SIMULATIONS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(1));
/// After a simulation, the next one waits this many times as long as it took.
const PAUSE_FACTOR: u32 = 3;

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

pub(super) fn ether(_: &Ledger, _: Address) -> Value {
    json!("0x0")
}

pub(super) fn code(ledger: &Ledger, address: Address) -> Value {
    json!(Bytes::from(ledger.code(address)))
}

pub(super) fn nonce(ledger: &Ledger, address: Address) -> Value {
    json!(U64::from(ledger.nonce(address)))
}

impl Rpc<'_> {
    /// Waits until the state at `height`, which was read, is final, and checks that it was `asked`.
    async fn confirm(&mut self, asked: Option<BlockId>, height: u64) -> RpcResult<()> {
        wait_final(self.api, height).await?;
        let asked = match asked {
            Some(BlockId::Number(BlockNumberOrTag::Earliest)) => Some(0),
            Some(BlockId::Number(BlockNumberOrTag::Number(number))) => Some(number),
            Some(id @ BlockId::Hash(_)) => self.find_block(id).await?.map(|block| block.height()),
            _ => return Ok(()),
        };
        if asked == Some(height) {
            return Ok(());
        }
        Err(RpcError::refused(format_args!(
            "only the latest state is available, which is that of block {height}; read older rows \
             with SQL or /v1/records"
        )))
    }

    pub(super) async fn account(
        &mut self,
        (address, block): (Address, Option<BlockId>),
        read: impl FnOnce(&Ledger, Address) -> Value,
    ) -> RpcResult {
        let (value, height) = {
            let ledger = self.api.reader.ledger.read();
            (read(&ledger, address), ledger.executed_height().max(self.api.reader.tip().height))
        };
        self.confirm(block, height).await.map(|()| value)
    }

    pub(super) async fn storage(
        &mut self,
        (address, slot, block): (Address, U256, Option<BlockId>),
    ) -> RpcResult {
        let read =
            |ledger: &Ledger, address| json!(B256::new(ledger.storage(address, word(slot)).0));
        self.account((address, block), read).await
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
        let (from, access_list) = (from.unwrap_or_default(), access_list.unwrap_or_default());
        Ok(Message { from, to, input, gas_limit: gas.map(|gas| gas.to()), access_list })
    }

    /// Runs a message in the latest block plus `ahead`. Also returns the gas spent before refunds.
    async fn simulate(
        &mut self,
        message: Message,
        block: Option<BlockId>,
        ahead: u64,
    ) -> RpcResult<(Outcome, u64)> {
        let reader = self.api.reader.clone();
        let simulate = move || {
            let (time_ms, ledger) = (reader.time_ms(), reader.ledger.read());
            let (start, height) =
                (Instant::now(), ledger.executed_height().max(reader.tip().height));
            let result = ledger.simulate(BlockContext { height: height + ahead, time_ms }, message);
            drop(ledger);
            std::thread::sleep(start.elapsed() * PAUSE_FACTOR);
            Ok((result, height))
        };
        let (result, height) = run_blocking(&SIMULATIONS, simulate).await?;
        self.confirm(block, height).await.map(|()| result)
    }

    pub(super) async fn call(
        &mut self,
        (request, block): (CallRequest, Option<BlockId>),
    ) -> RpcResult {
        let (outcome, _) = self.simulate(self.message(request)?, block, 0).await?;
        if outcome.result.is_ok() {
            Ok(json!(outcome.output))
        } else {
            Err(RpcError::failed(outcome))
        }
    }

    /// Returns a gas limit with which the call does the same as with the highest. Gas is free, so a
    /// margin is better than a search for the least.
    pub(super) async fn estimate_gas(
        &mut self,
        (request, block): (CallRequest, Option<BlockId>),
    ) -> RpcResult {
        let message = self.message(request)?;
        if message.to.is_none() && !self.api.reader.ledger.read().may_deploy(message.from) {
            return Err(RpcError::refused(ResultCode::NotPermitted));
        }
        let highest = message.gas_limit.unwrap_or(u64::MAX).min(self.rules.gas_limit);
        let (best, spent) = self.simulate(message.clone(), block, 1).await?;
        if !best.result.is_ok() {
            return Err(RpcError::failed(best));
        }
        let mut gas = (spent + spent.saturating_sub(kanjo_evm::BASE_GAS) / 4).max(best.gas_used);
        while gas < highest {
            let limited = Message { gas_limit: Some(gas), ..message.clone() };
            let (outcome, _) = self.simulate(limited, block, 1).await?;
            if outcome.result.is_ok() && outcome.gas_used == best.gas_used {
                break;
            }
            gas *= 2;
        }
        Ok(json!(U64::from(gas.min(highest))))
    }
}
