//! The precompiles: Ethereum's, within a budget, and the one through which facades move money.
//!
//! revm does not say when a frame reverts. Every payment therefore opens a savepoint and counts it
//! in a storage slot, which revm reverts with the frame. On each entry, and at the end, the
//! savepoints beyond that count are rolled back.

use crate::database::{Abort, Database};
use crate::facade;
use crate::{Host, Order, Paid, Transfer};
use ILedger::ILedgerCalls as Call;
use alloy_primitives::{Address as EvmAddress, Bytes, U256};
use alloy_sol_types::{SolCall as _, SolError as _, SolInterface as _, SolValue as _, sol};
use kanjo_evm_abi::IKanjoToken::ERC20InsufficientBalance;
use kanjo_evm_abi::{from_alloy, revert_data, to_alloy};
use kanjo_types::zone::order::OrderKind;
use kanjo_types::{Address, Amount, OrderId, ResultCode, TokenId};
use revm::context::{BlockEnv, CfgEnv, JournalTr as _, TxEnv};
use revm::handler::{EthPrecompiles, PrecompileProvider};
use revm::interpreter::{CallInputs, CallScheme, Gas, InstructionResult, InterpreterResult};
use revm::primitives::hardfork::SpecId;
use revm::primitives::{AddressSet, KECCAK_EMPTY};
use revm::state::EvmState;

sol! {
    interface ILedger {
        struct Request {
            uint8 kind;
            address caller;
            address spender;
            address from;
            address to;
            uint256 amount;
            uint256 maxFee;
            string memo;
        }
        struct Payment {
            bool isPaid;
            bool fromContract;
            bool toContract;
            bool toOtherBank;
            uint256 fee;
            address feeReceiver;
        }
        function describe() view returns (string name, string symbol, uint8 decimals, uint256 supply);
        function balanceOf(address owner) view returns (uint256);
        function revocations(address owner) view returns (uint256);
        function checkPermit(address owner, address spender, address signer) view returns (bool isSigner);
        function pay(address spender, address from, address to, uint256 amount)
            returns (Payment);
        function isMirror() view returns (bool);
        function order(Request request) returns (bytes16 id);
        function release(address spender, address from, address to, uint256 amount, bytes16 id) returns (bool);
        function orderStatus(bytes16 id) view returns (uint8 status, uint256 fee, string code);
    }
}

const READ_GAS: u64 = 2_100;
const PAY_GAS: u64 = 10_000;
const ORDER_GAS: u64 = 50_000;
/// The kinds of orders, by their numbers in the facade.
const ORDER_KINDS: [OrderKind; 4] =
    [OrderKind::Payment, OrderKind::Prepayment, OrderKind::Payout, OrderKind::HeldPayout];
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
        let result = if !crate::privacy::permits(context, inputs) {
            Err(Abort(ResultCode::ReasonWithheld))
        } else if from_alloy(inputs.bytecode_address) == Address::LEDGER {
            run_ledger(context, inputs)
        } else if self.ethereum.contains(&inputs.bytecode_address) {
            self.run_ethereum(context, inputs)
        } else if is_forbidden_deployment(context, inputs) {
            let reason = revert_data(ResultCode::NotPermitted.code());
            Ok(answer(inputs, InstructionResult::Revert, reason.into(), 0))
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

/// Returns whether a call runs the CREATE2 deployer's code for someone who may not deploy.
fn is_forbidden_deployment(context: &Context<'_>, inputs: &CallInputs) -> bool {
    let is_delegated = inputs.target_address != inputs.bytecode_address;
    let creator = if is_delegated { inputs.target_address } else { inputs.caller };
    from_alloy(inputs.bytecode_address) == Address::CREATE2_DEPLOYER
        && !context.journaled_state.database.0.may_deploy(from_alloy(creator))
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
        Call::pay(_) | Call::release(_) => PAY_GAS,
        Call::order(_) => ORDER_GAS,
        Call::describe(_)
        | Call::balanceOf(_)
        | Call::revocations(_)
        | Call::checkPermit(_)
        | Call::isMirror(_)
        | Call::orderStatus(_) => READ_GAS,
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
        return revert(revert_data(ResultCode::NotPermitted.code()));
    };
    let (journal, own) = (&mut context.journaled_state, inputs.bytecode_address);
    let count: usize = journal.sload(own, SAVEPOINTS)?.data.saturating_to();
    journal.database.0.keep_savepoints(count);
    if gas != READ_GAS {
        journal.database.0.savepoint();
        journal.sstore(own, SAVEPOINTS, U256::from(count + 1))?;
    }
    let mut are_contracts = [false; 2];
    for (is_contract, party) in are_contracts.iter_mut().zip(parties(&call).into_iter().flatten()) {
        let account = journal.load_account(party)?;
        *is_contract = account.is_created() || account.info.code_hash != KECCAK_EMPTY;
    }
    match (dispatch(&mut journal.database, token, &call, are_contracts), call) {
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
        (Err(code), _) => revert(revert_data(code.code())),
    }
}

/// Returns the payer and the payee of a payment or an order.
fn parties(call: &Call) -> Option<[EvmAddress; 2]> {
    match call {
        Call::pay(it) => Some([it.from, it.to]),
        Call::order(it) => Some([it.request.from, it.request.to]),
        _ => None,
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
    [from_contract, to_contract]: [bool; 2],
) -> Result<Vec<u8>, ResultCode> {
    let transfer = |parties: [EvmAddress; 3], amount| {
        let [spender, from, to] = parties.map(from_alloy);
        amount_of(amount).map(|amount| Transfer {
            token,
            from,
            to,
            amount,
            spender,
            from_contract,
            to_contract,
        })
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
        Call::checkPermit(it) => {
            let [owner, spender, signer] = [it.owner, it.spender, it.signer].map(from_alloy);
            // Only the owner may learn that a rule stops it.
            let is_signer = database.0.signs_for(signer, owner);
            if is_signer {
                database.0.check_allowance(token, owner, spender)?;
            } else if let Some(privacy) = database.0.privacy() {
                // The facade's error has the signer, from which the owner's nonce can be found.
                privacy.reveal(owner);
            }
            is_signer.abi_encode()
        }
        Call::pay(it) => {
            let paid = pay(database.0, transfer([it.spender, it.from, it.to], it.amount)?)?;
            let Paid { fee, fee_receiver, to_other_bank } = paid.unwrap_or_default();
            ILedger::payCall::abi_encode_returns(&ILedger::Payment {
                isPaid: paid.is_some(),
                fromContract: from_contract,
                toContract: to_contract,
                toOtherBank: to_other_bank,
                fee: U256::from(fee.0),
                feeReceiver: to_alloy(fee_receiver),
            })
        }
        Call::isMirror(_) => database.0.is_mirror(token).abi_encode(),
        Call::release(it) => {
            let transfer = transfer([it.spender, it.from, it.to], it.amount)?;
            database.0.release(transfer, OrderId(it.id.0))?;
            true.abi_encode()
        }
        Call::order(ILedger::orderCall { request: it }) => {
            let id = database.0.order(Order {
                transfer: transfer([it.spender, it.from, it.to], it.amount)?,
                kind: *ORDER_KINDS.get(usize::from(it.kind)).ok_or(ResultCode::NotPermitted)?,
                caller: from_alloy(it.caller),
                max_fee: amount_of(it.maxFee)?,
                reference: it.memo.clone(),
            })?;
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

/// Pays. Returns `None` for mirror money that goes to or from a contract, which the facade must
/// move by an order.
fn pay(host: &mut dyn Host, transfer: Transfer) -> Result<Option<Paid>, ResultCode> {
    let Transfer { token, from, to, amount, spender, from_contract, to_contract } = transfer;
    if from != to && amount > Amount::ZERO {
        let needs_order = (from_contract || to_contract) && host.is_mirror(token);
        return if needs_order { Ok(None) } else { host.pay(transfer).map(Some) };
    }
    // ERC-20 permits transfers that move no money, and the ledger does not. They still emit an
    // event, which a frozen holder must not, even through a contract. Anyone can send zero in
    // another's name, and must not learn by it who is frozen.
    let actor = if amount > Amount::ZERO { from } else { spender };
    host.check_allowance(token, actor, spender)?;
    host.check_caller(token, actor)?;
    if to == actor {
        host.check_incoming(token, to)?;
    }
    if amount > Amount::ZERO && amount > host.balance(token, from) {
        return Err(ResultCode::InsufficientFunds);
    }
    Ok(Some(Paid::default()))
}
