//! Runs one call or deployment.

use crate::database::{Abort, Database};
use crate::precompile::{Precompiles, surviving_savepoints};
use crate::{CallTracer, Host};
use alloy_eips::eip2930::AccessList;
use alloy_primitives::{Bytes, Log, U256};
use kanjo_evm_abi::{from_alloy, to_alloy};
use kanjo_types::contract::{ContractRules, EvmLog, EvmVersion};
use kanjo_types::{Address, Hash, ResultCode};
use revm::context::result::{EVMError, ExecutionResult, HaltReason, InvalidTransaction, Output};
use revm::context::{BlockEnv, CfgEnv, Context, TransactionType, TxEnv};
use revm::primitives::hardfork::SpecId;
use revm::{ExecuteEvm as _, InspectEvm as _, MainBuilder as _};

/// How much more time a unit of gas can take in a cryptographic precompile than in an opcode.
const CRYPTO_WEIGHT: u64 = 8;
/// Limit on the memory of all frames together, in bytes.
const MEMORY_BYTES_MAX: u64 = 16 << 20;

/// The gas that the calls of one transaction have used, and may use.
#[derive(Debug, Clone, Copy, Default)]
pub struct GasBudget {
    limit: u64,
    spent: u64,
    /// The part of `spent` that went to cryptographic precompiles.
    crypto: u64,
}

impl GasBudget {
    /// Returns an unused budget.
    #[must_use]
    pub fn new(limit: u64) -> Self {
        Self { limit, spent: 0, crypto: 0 }
    }

    /// Returns the gas spent, before refunds.
    #[must_use]
    pub fn spent(self) -> u64 {
        self.spent
    }

    /// Returns the gas spent, weighted by the time that it can take.
    #[must_use]
    pub fn weighted(self) -> u64 {
        self.spent + (CRYPTO_WEIGHT - 1) * self.crypto
    }
}

/// A call or a deployment.
#[derive(Debug, Clone, Default)]
pub struct Message {
    /// The caller.
    pub from: Address,
    /// The contract; `None` to deploy one.
    pub to: Option<Address>,
    /// The call data or creation code.
    pub input: Bytes,
    /// A gas limit below that of the ledger.
    pub gas_limit: Option<u64>,
    /// The EIP-2930 access list.
    pub access_list: AccessList,
}

impl Message {
    /// Returns the contract that is called, or that is deployed if the caller has this nonce.
    #[must_use]
    pub fn contract(&self, nonce: u64) -> Address {
        self.to.unwrap_or_else(|| from_alloy(to_alloy(self.from).create(nonce)))
    }
}

/// The result of a [`Message`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// `ok`, or why the message failed.
    pub result: ResultCode,
    /// The gas used, after refunds.
    pub gas_used: u64,
    /// The return or revert data; for a successful deployment, the code.
    pub output: Bytes,
    /// The events of a successful message.
    pub logs: Vec<EvmLog>,
}

impl Outcome {
    /// Returns a failure without output.
    #[must_use]
    pub fn failure(result: ResultCode, gas_used: u64) -> Self {
        Self { result, gas_used, output: Bytes::new(), logs: Vec::new() }
    }

    fn of(result: ExecutionResult) -> Self {
        let with = |code| Self::failure(code, result.tx_gas_used());
        match &result {
            ExecutionResult::Success { logs, output, .. } => {
                let (Output::Call(output) | Output::Create(output, _)) = output.clone();
                Self { output, logs: logs.iter().map(stored_log).collect(), ..with(ResultCode::Ok) }
            }
            ExecutionResult::Revert { output, .. } => {
                Self { output: output.clone(), ..with(ResultCode::Reverted) }
            }
            ExecutionResult::Halt { reason: HaltReason::OutOfGas(_), .. } => {
                with(ResultCode::OutOfGas)
            }
            ExecutionResult::Halt { .. } => with(ResultCode::ContractHalted),
        }
    }
}

pub(crate) fn stored_log(log: &Log) -> EvmLog {
    let topics = log.topics().iter().map(|topic| Hash(topic.0)).collect();
    EvmLog { address: from_alloy(log.address), topics, data: log.data.data.to_vec() }
}

/// The rules and the block in which messages run.
#[derive(Debug, Clone)]
pub struct Environment {
    /// The rules.
    pub config: CfgEnv,
    /// The block.
    pub block: BlockEnv,
}

impl Environment {
    /// Returns the environment of a ledger's block.
    #[must_use]
    pub fn new(rules: &ContractRules, height: u64, time_ms: u64) -> Self {
        let EvmVersion::Osaka = rules.version;
        let mut config = CfgEnv::new_with_spec(SpecId::OSAKA).with_chain_id(rules.chain_id);
        // The ledger checks the sender and its nonce. A simulation may have any sender.
        (config.disable_nonce_check, config.disable_eip3607) = (true, true);
        config.memory_limit = MEMORY_BYTES_MAX;
        let (number, timestamp) = (U256::from(height), U256::from(time_ms / 1_000));
        let block =
            BlockEnv { number, timestamp, gas_limit: rules.gas_limit, ..Default::default() };
        Self { config, block }
    }

    /// Runs a message within `budget`, and writes its changes. After a failure, the caller must
    /// discard what was written.
    pub fn run(
        self,
        host: &mut dyn Host,
        message: Message,
        budget: &mut GasBudget,
        tracer: Option<&mut CallTracer>,
    ) -> Outcome {
        let left = budget.limit - budget.spent;
        let transaction = TxEnv {
            tx_type: TransactionType::Eip2930.into(),
            caller: to_alloy(message.from),
            gas_limit: message.gas_limit.map_or(left, |limit| limit.min(left)),
            kind: message.to.map(to_alloy).into(),
            data: message.input,
            chain_id: Some(self.config.chain_id),
            access_list: message.access_list,
            ..TxEnv::default()
        };
        self.execute(host, transaction, budget, tracer)
    }

    /// Like [`Environment::run`], for any transaction that revm can express.
    pub fn transact(self, host: &mut dyn Host, tx: TxEnv, budget: &mut GasBudget) -> Outcome {
        self.execute(host, tx, budget, None)
    }

    fn execute(
        self,
        host: &mut dyn Host,
        tx: TxEnv,
        budget: &mut GasBudget,
        tracer: Option<&mut CallTracer>,
    ) -> Outcome {
        let (spec, gas_limit) = (self.config.spec, tx.gas_limit);
        let crypto_max = budget.limit / CRYPTO_WEIGHT;
        let mut evm = Context::<BlockEnv, TxEnv, CfgEnv, _>::new(Database(host), spec)
            .with_cfg(self.config)
            .with_block(self.block)
            .build_mainnet()
            .with_precompiles(Precompiles::new(spec, crypto_max - budget.crypto));
        let executed = match tracer {
            None => evm.transact(tx),
            Some(tracer) => {
                let mut inspector = tracer.inspector();
                let mut inspected = evm.with_inspector(&mut inspector);
                let executed = inspected.inspect_tx(tx);
                evm = inspected.with_inspector(());
                let gas_used = executed.as_ref().map_or(gas_limit, |it| it.result.tx_gas_used());
                tracer.record(inspector, gas_limit, gas_used);
                executed
            }
        };
        budget.crypto = crypto_max - evm.precompiles.crypto_gas;
        budget.spent += executed.as_ref().map_or(gas_limit, |it| it.result.gas().total_gas_spent());
        let database = &mut evm.ctx.journaled_state.database;
        let outcome = match executed {
            Ok(executed) => {
                database.0.keep_savepoints(surviving_savepoints(&executed.state));
                database.commit(executed.state).map(|()| Outcome::of(executed.result))
            }
            Err(EVMError::Database(Abort(code))) => Err(code),
            Err(EVMError::Transaction(
                InvalidTransaction::CallGasCostMoreThanGasLimit { .. }
                | InvalidTransaction::GasFloorMoreThanGasLimit { .. },
            )) => Err(ResultCode::OutOfGas),
            Err(_) => Err(evm.precompiles.aborted.unwrap_or(ResultCode::ContractHalted)),
        };
        outcome.unwrap_or_else(|code| Outcome::failure(code, gas_limit))
    }
}
