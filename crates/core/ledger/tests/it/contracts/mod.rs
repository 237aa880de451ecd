//! Contracts and bridges. Every block also passes the harness's checks of supply, journal, links,
//! encoding and redo.

mod bridge;
mod calls;
mod ethereum;
mod fees;
mod nesting;
mod permits;
mod predeploys;

use crate::common;
use crate::language::ScenarioState;
use alloy_primitives::{U256, hex};
use alloy_sol_types::{SolCall as _, SolError as _};
use kanjo_evm_abi::IKanjoToken;
use kanjo_evm_abi::{revert_reason, to_alloy};
use kanjo_types::contract::{ContractOperation, ContractRules, EvmCall};
use kanjo_types::stored::Entry;
use kanjo_types::{Address, Operation, Refusal, ResultCode, SignedTransaction, TokenId, WalletId};

const CHAIN_ID: u64 = 7_001;
const JPY: TokenId = TokenId(1);
const FACADE: Address = Address::of_token(JPY);
const START: &str = "start: bank operates, bank holds nothing, bank issues JPY under p, \
    alice holds 1000 JPY, bob holds nothing";

/// Returns a ledger with contracts, after these lines of the scenario language.
fn ledger_with(rules: ContractRules, lines: &[&str]) -> ScenarioState {
    let mut state = ScenarioState::new();
    state.genesis.rules.contracts = Some(rules);
    lines.iter().chain(&[START]).for_each(|line| state.line(line));
    state.chain().compared_every = 16;
    state
}

fn ledger(lines: &[&str]) -> ScenarioState {
    ledger_with(ContractRules::open(CHAIN_ID), lines)
}

pub fn transfer_input(to: Address, amount: u128) -> Vec<u8> {
    IKanjoToken::transferCall { to: to_alloy(to), value: U256::from(amount) }.abi_encode()
}

/// Returns creation code that deploys the runtime code in `digits`.
fn creation(digits: &str) -> Vec<u8> {
    // PUSH2 length, DUP1, PUSH1 10, PUSH0, CODECOPY, PUSH0, RETURN.
    hex::decode(format!("61{:04x}80600a5f395ff3{digits}", digits.len() / 2)).unwrap()
}

fn last_call(entry: &Entry) -> &EvmCall {
    entry.evm_receipt().unwrap().calls.last().unwrap()
}

/// Returns the result of a transaction; for a facade's revert, the ledger's code in it.
pub fn outcome(entry: &Entry) -> String {
    if entry.result != ResultCode::Reverted {
        return entry.result.code().to_owned();
    }
    let output = &last_call(entry).output;
    let is_short = output.starts_with(&IKanjoToken::ERC20InsufficientBalance::SELECTOR);
    revert_reason(output).unwrap_or(if is_short { "insufficient_funds" } else { "reverted" }.into())
}

impl ScenarioState {
    fn submit(&mut self, signed: &SignedTransaction) -> Result<Entry, Refusal> {
        self.time_ms += 1;
        let (time_ms, chain) = (self.time_ms, self.chain());
        let verified = chain.admit(signed).map_err(|it| it.refusal)?;
        chain.block(time_ms, &[verified]).pop().unwrap().map_err(|it| it.refusal)
    }

    fn signed(&mut self, name: &str, operations: Vec<Operation>) -> SignedTransaction {
        self.salt += 1;
        let (chain, author) = (self.chain_id(), self.user(name));
        self.key_set(name).sign(common::body(
            chain,
            author,
            self.time_ms + 1_000,
            self.salt,
            operations,
        ))
    }

    fn run_all(&mut self, name: &str, operations: Vec<Operation>) -> Result<Entry, Refusal> {
        let signed = self.signed(name, operations);
        self.submit(&signed)
    }

    fn run(&mut self, name: &str, operation: impl Into<Operation>) -> Entry {
        self.run_all(name, vec![operation.into()]).unwrap()
    }

    fn call(&mut self, name: &str, to: Address, input: Vec<u8>) -> Entry {
        let from = self.wallet(name);
        self.run(name, ContractOperation::Call { from, to, input })
    }

    fn deploy(&mut self, runtime: &str) -> Address {
        let operation =
            ContractOperation::Deploy { from: self.wallet("alice"), code: creation(runtime) };
        last_call(&self.run("alice", operation)).created.unwrap()
    }

    /// Deploys a contract that passes its input on to `target`, and returns or reverts as that
    /// does.
    fn deploy_proxy(&mut self, target: Address) -> Address {
        let target = hex::encode(target.0);
        self.deploy(&format!("365f5f375f5f365f5f73{target}5af13d5f5f3e602a573d5ffd5b3d5ff3"))
    }

    fn address(&mut self, name: &str) -> Address {
        Address::of_wallet(self.wallet(name))
    }

    fn held(&mut self, wallet: WalletId, token: TokenId) -> (u128, u128) {
        let row = self.chain().ledger.states().get(&(wallet, token));
        row.map_or((0, 0), |row| (row.balance.0, row.extra().reserved.0))
    }

    fn yen(&mut self, address: Address) -> u128 {
        let wallet = address.wallet(self.chain_id());
        self.held(wallet, JPY).0
    }
}
