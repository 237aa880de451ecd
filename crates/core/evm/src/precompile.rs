//! The precompiles: Ethereum's, within a budget, and the one through which facades move money.
//!
//! revm does not say when a frame reverts. Every payment therefore opens a savepoint and counts it
//! in a storage slot, which revm reverts with the frame. On each entry, and at the end, the
//! savepoints beyond that count are rolled back.

use crate::database::{Abort, Database};
use crate::facade::{self, IKanjoToken::ERC20InsufficientBalance};
use crate::{Fee, Host, Order, Transfer, from_alloy, to_alloy};
use ILedger::ILedgerCalls as Call;
use alloy_primitives::{Address as EvmAddress, Bytes, U256};
use alloy_sol_types::{Revert, SolCall as _, SolError as _, SolInterface as _, SolValue as _, sol};
use kanjo_types::{Address, Amount, OrderId, ResultCode, TokenId};
use revm::context::{BlockEnv, CfgEnv, JournalTr as _, TxEnv};
use revm::handler::{EthPrecompiles, PrecompileProvider};
use revm::interpreter::{CallInputs, CallScheme, Gas, InstructionResult, InterpreterResult};
use revm::primitives::hardfork::SpecId;
use revm::primitives::{AddressSet, KECCAK_EMPTY};
use revm::state::EvmState;

sol! {
    interface ILedger {
        function describe() view returns (string name, string symbol, uint8 decimals, uint256 supply);
        function balanceOf(address owner) view returns (uint256);
        function revocations(address owner) view returns (uint256);
        function pay(address spender, address from, address to, uint256 amount) returns (uint256 fee, address feeReceiver);
        function order(address spender, address from, address to, uint256 amount, uint256 maxFee, string memo) returns (bytes16 id);
        function orderStatus(bytes16 id) view returns (uint8 status, uint256 fee, string code);
    }
}

const READ_GAS: u64 = 2_100;
const PAY_GAS: u64 = 10_000;
const ORDER_GAS: u64 = 50_000;
/// The slot of the precompile that counts the savepoints. It is never written to a table.
const SAVEPOINTS: U256 = U256::MAX;
/// The one Ethereum precompile that is no slower than opcodes.
const IDENTITY: EvmAddress = EvmAddress::with_last_byte(4);

type Context<'a> = revm::Context<BlockEnv, TxEnv, CfgEnv, Database<'a>>;

pub(crate) struct Precompiles {
    ethereum: EthPrecompiles,
    /// The gas that cryptographic precompiles may still use.
    pub crypto_gas: u64,
    /// Why a precompile ended the whole call. revm passes on only a text.
    pub aborted: Option<ResultCode>,
}

/// Returns the number of payments and orders whose frames did not revert.
pub(crate) fn surviving_savepoints(state: &EvmState) -> usize {
    let slot = state.get(&to_alloy(Address::LEDGER)).and_then(|it| it.storage.get(&SAVEPOINTS));
    slot.map_or(0, |slot| slot.present_value.saturating_to())
}

impl Precompiles {
    pub(crate) fn new(spec: SpecId, crypto_gas: u64) -> Self {
        Self { ethereum: EthPrecompiles::new(spec), crypto_gas, aborted: None }
    }

    fn run_ethereum(
        &mut self,
        context: &mut Context<'_>,
        inputs: &CallInputs,
    ) -> Result<InterpreterResult, Abort> {
        let is_limited = inputs.bytecode_address != IDENTITY;
        let gas_limit = inputs.gas_limit.min(if is_limited { self.crypto_gas } else { u64::MAX });
        let result = self.ethereum.run(context, &CallInputs { gas_limit, ..inputs.clone() });
        let result = result.ok().flatten().ok_or(Abort(ResultCode::ContractHalted))?;
        let spent = result.gas.total_gas_spent();
        self.crypto_gas -= if is_limited { spent } else { 0 };
        // The caller gave enough gas, so it would take a failure for the precompile's answer.
        if result.result == InstructionResult::PrecompileOOG && gas_limit < inputs.gas_limit {
            return Err(Abort(ResultCode::OutOfGas));
        }
        let spent = if result.result.is_ok() { spent } else { inputs.gas_limit };
        Ok(answer(inputs, result.result, result.output, spent))
    }
}

impl<'a> PrecompileProvider<Context<'a>> for Precompiles {
    type Output = InterpreterResult;

    fn set_spec(&mut self, spec: SpecId) -> bool {
        PrecompileProvider::<Context<'a>>::set_spec(&mut self.ethereum, spec)
    }

    fn run(
        &mut self,
        context: &mut Context<'a>,
        inputs: &CallInputs,
    ) -> Result<Option<InterpreterResult>, FatalMessage> {
        let result = if from_alloy(inputs.bytecode_address) == Address::LEDGER {
            run_ledger(context, inputs)
        } else if self.ethereum.contains(&inputs.bytecode_address) {
            self.run_ethereum(context, inputs)
        } else {
            return Ok(None);
        };
        result.map(Some).map_err(|Abort(code)| self.aborted.insert(code).to_string())
    }

    fn warm_addresses(&self) -> &AddressSet {
        self.ethereum.warm_addresses()
    }
}

/// The error type that revm's trait prescribes.
type FatalMessage = String;

fn answer(
    inputs: &CallInputs,
    result: InstructionResult,
    output: Bytes,
    spent: u64,
) -> InterpreterResult {
    let mut gas = Gas::new(inputs.gas_limit);
    gas.set_spent(spent);
    InterpreterResult::new(result, output, gas)
}

/// Returns the token and the call, if a facade has made a permitted call.
fn authorize(context: &Context<'_>, inputs: &CallInputs) -> Option<(TokenId, Call)> {
    // With DELEGATECALL, a contract that a facade calls would have that facade as its caller.
    let is_direct = matches!(inputs.scheme, CallScheme::Call | CallScheme::StaticCall);
    let token = from_alloy(inputs.caller).token().filter(|_| is_direct)?;
    let call = Call::abi_decode(&inputs.input.as_bytes(context)).ok()?;
    (!inputs.is_static || price(&call) == READ_GAS).then_some((token, call))
}

fn price(call: &Call) -> u64 {
    match call {
        Call::pay(_) => PAY_GAS,
        Call::order(_) => ORDER_GAS,
        Call::describe(_) | Call::balanceOf(_) | Call::revocations(_) | Call::orderStatus(_) => {
            READ_GAS
        }
    }
}

fn run_ledger(context: &mut Context<'_>, inputs: &CallInputs) -> Result<InterpreterResult, Abort> {
    let authorized = authorize(context, inputs);
    let gas = authorized.as_ref().map_or(READ_GAS, |(_, call)| price(call));
    if gas > inputs.gas_limit {
        return Ok(answer(
            inputs,
            InstructionResult::PrecompileOOG,
            Bytes::new(),
            inputs.gas_limit,
        ));
    }
    let revert = |data: Vec<u8>| Ok(answer(inputs, InstructionResult::Revert, data.into(), gas));
    let Some((token, call)) = authorized else {
        return revert(Revert::from(ResultCode::NotPermitted.code()).abi_encode());
    };
    let (journal, own) = (&mut context.journaled_state, inputs.bytecode_address);
    let count: usize = journal.sload(own, SAVEPOINTS)?.data.saturating_to();
    journal.database.0.keep_savepoints(count);
    if gas != READ_GAS {
        journal.database.0.savepoint();
        journal.sstore(own, SAVEPOINTS, U256::from(count + 1))?;
    }
    let to_contract = match &call {
        Call::pay(pay) => {
            let payee = journal.load_account(pay.to)?;
            payee.is_created() || payee.info.code_hash != KECCAK_EMPTY
        }
        _ => false,
    };
    match (dispatch(&mut journal.database, token, &call, to_contract), call) {
        (Ok(output), _) => Ok(answer(inputs, InstructionResult::Return, output.into(), gas)),
        // These depend on the transaction or its sender, so a caller could force them on a contract
        // that carries on after a failed payment.
        (
            Err(
                code @ (ResultCode::WorkLimit
                | ResultCode::QuotaExceeded
                | ResultCode::CallerFrozen),
            ),
            _,
        ) => Err(Abort(code)),
        (Err(ResultCode::InsufficientFunds), Call::pay(pay)) => {
            let balance = U256::from(journal.database.0.balance(token, from_alloy(pay.from)).0);
            let (sender, needed) = (pay.from, pay.amount);
            revert(ERC20InsufficientBalance { sender, balance, needed }.abi_encode())
        }
        (Err(code), _) => revert(Revert::from(code.code()).abi_encode()),
    }
}

/// Converts an amount. No wallet can pay one above 128 bits.
fn amount_of(number: U256) -> Result<Amount, ResultCode> {
    number.try_into().map(Amount).or(Err(ResultCode::InsufficientFunds))
}

fn dispatch(
    database: &mut Database<'_>,
    token: TokenId,
    call: &Call,
    to_contract: bool,
) -> Result<Vec<u8>, ResultCode> {
    let transfer = |parties: [EvmAddress; 3], amount| {
        let [spender, from, to] = parties.map(from_alloy);
        amount_of(amount).map(|amount| Transfer { token, from, to, amount, spender })
    };
    Ok(match call {
        Call::describe(_) => {
            let token = database.0.token(token).ok_or(ResultCode::UnknownToken)?;
            ILedger::describeCall::abi_encode_returns(&ILedger::describeReturn {
                name: token.name.clone(),
                symbol: token.symbol.clone(),
                decimals: token.decimals,
                supply: U256::from(token.issued.0 - token.redeemed.0),
            })
        }
        Call::balanceOf(it) => database.0.balance(token, from_alloy(it.owner)).0.abi_encode(),
        Call::revocations(it) => database.0.revocations(from_alloy(it.owner)).abi_encode(),
        Call::pay(it) => {
            let fee =
                pay(database.0, transfer([it.spender, it.from, it.to], it.amount)?, to_contract)?;
            (fee.amount.0, to_alloy(fee.receiver)).abi_encode_params()
        }
        Call::order(it) => {
            let (transfer, max_fee) =
                (transfer([it.spender, it.from, it.to], it.amount)?, amount_of(it.maxFee)?);
            let id = database.0.order(Order { transfer, max_fee, reference: it.memo.clone() })?;
            database.0.write(facade::order_record(id, None));
            ILedger::orderCall::abi_encode_returns(&id.0.into())
        }
        Call::orderStatus(it) => {
            let value = database.slot(Address::LEDGER, facade::order_slot(OrderId(it.id.0)))?;
            let [status, code, fee @ ..] = value.0;
            let code = ResultCode::ALL.get(usize::from(code)).filter(|code| !code.is_ok());
            let (fee, code) = (U256::from_be_slice(&fee), code.map_or("", |it| it.code()).into());
            let status = ILedger::orderStatusReturn { status, fee, code };
            ILedger::orderStatusCall::abi_encode_returns(&status)
        }
    })
}

/// Pays, unless no money would move. ERC-20 permits such transfers, and the ledger does not.
fn pay(host: &mut dyn Host, transfer: Transfer, to_contract: bool) -> Result<Fee, ResultCode> {
    let Transfer { token, from, to, amount, .. } = transfer;
    if from != to && amount > Amount::ZERO {
        host.pay(transfer, to_contract)
    } else if amount > host.balance(token, from) {
        Err(ResultCode::InsufficientFunds)
    } else {
        Ok(Fee::default())
    }
}
