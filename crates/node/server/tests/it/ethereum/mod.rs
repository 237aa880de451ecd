//! Ethereum's JSON-RPC: earlier states, traces, confirmations, sockets, URL tokens and customers.

mod customers;
mod history;
mod interbank;
mod sockets;

use crate::access::Bank;
use crate::common::{JPY, TestLedger, VOTE_SECRET, genesis, request};
use alloy_consensus::TxEip1559;
use alloy_primitives::{Bytes, U64, U256};
use alloy_sol_types::{SolCall, SolValue as _, sol};
use kanjo_api::access::CreateKeyRequest;
use kanjo_client::Client;
use kanjo_evm_abi::IKanjoToken::{balanceOfCall, transferCall};
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_evm_abi::{from_alloy, to_alloy};
use kanjo_types::contract::{ContractOperation, ContractRules};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Address, Genesis, Operation, TransactionId, UserId};
use serde_json::{Value, json};
use std::net::SocketAddr;

const CHAIN_ID: u64 = 1_337;
const YEN: Address = Address::of_token(JPY);

sol! {
    struct Call3 { address target; bool allowFailure; bytes callData; }
    function aggregate3(Call3[] calls);
}

fn enable_contracts(genesis: &mut Genesis) {
    genesis.rules.contracts = Some(ContractRules::open(CHAIN_ID));
}

fn new_ledger() -> TestLedger {
    let mut genesis = genesis("Contracts", 4, VOTE_SECRET);
    enable_contracts(&mut genesis);
    TestLedger::of(genesis)
}

fn ethereum_key(seed: u8) -> EthereumKey {
    EthereumKey::new(&SecretKey::from_seed(KeyKind::Secp256k1, [seed; 32]).unwrap()).unwrap()
}

fn raw_call(key: &EthereumKey, nonce: u64, to: Address, input: Vec<u8>) -> Bytes {
    let (to, input, gas_limit) = (to_alloy(to).into(), input.into(), 1_000_000);
    let transaction =
        TxEip1559 { chain_id: CHAIN_ID, nonce, gas_limit, to, input, ..Default::default() };
    key.sign_transaction(transaction).into()
}

fn transfer(to: Address, amount: u128) -> Vec<u8> {
    transferCall { to: to_alloy(to), value: U256::from(amount) }.abi_encode()
}

fn balance_of(owner: Address) -> Vec<u8> {
    balanceOfCall { owner: to_alloy(owner) }.abi_encode()
}

/// Returns a call of Multicall3 that makes one call and ignores its failure.
fn attempt(target: Address, input: Vec<u8>) -> Vec<u8> {
    let call = Call3 { target: to_alloy(target), allowFailure: true, callData: input.into() };
    aggregate3Call { calls: vec![call] }.abi_encode()
}

fn call_of(to: Address, input: Vec<u8>) -> Value {
    json!({ "to": to, "data": Bytes::from(input) })
}

fn number(value: &Value) -> u64 {
    serde_json::from_value::<U256>(value.clone()).unwrap().to()
}

fn hash_of(id: TransactionId) -> String {
    format!("0x{}", id.0)
}

/// A client of the JSON-RPC that authenticates as a wallet does.
#[derive(Clone)]
struct Rpc {
    server: SocketAddr,
    token: String,
}

impl Rpc {
    fn create(
        admin: &Client,
        server: SocketAddr,
        name: &str,
        customer: Option<Vec<UserId>>,
    ) -> Self {
        let scopes = ["submit", if customer.is_some() { "read-own" } else { "read-all" }];
        let (name, scopes, users) =
            (name.to_owned(), scopes.map(Into::into).into(), customer.unwrap_or_default());
        let request = CreateKeyRequest {
            name,
            scopes,
            users,
            zones: Vec::new(),
            expires_ms: None,
            url_token: true,
        };
        Self { server, token: admin.create_api_key(&request).unwrap().key }
    }

    fn path(&self) -> String {
        format!("/v1/eth?token={}", self.token)
    }

    /// Returns the result of a call, or the message of its error.
    fn ask(&self, method: &str, params: Value) -> Result<Value, String> {
        let call = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let json = [("content-type", "application/json")];
        let response =
            request(self.server, "POST", &self.path(), &json, call.to_string().as_bytes());
        assert_eq!(response.status, 200, "{}", response.text());
        let mut response = response.json();
        match response["error"]["message"].as_str() {
            Some(message) => Err(message.to_owned()),
            None => Ok(response["result"].take()),
        }
    }

    fn get(&self, method: &str, params: Value) -> Value {
        self.ask(method, params).unwrap()
    }

    #[track_caller]
    fn assert_refused(&self, method: &str, params: Value, phrase: &str) {
        let message = self.ask(method, params).unwrap_err();
        assert!(message.contains(phrase), "{message}");
    }

    fn height(&self) -> u64 {
        number(&self.get("eth_blockNumber", json!([])))
    }

    fn balance(&self, token: Address, owner: Address, block: Value) -> u64 {
        number(&self.get("eth_call", json!([call_of(token, balance_of(owner)), block])))
    }

    /// Sends an Ethereum transaction, and returns its receipt.
    fn send(&self, raw: Bytes) -> Value {
        let hash = self.get("eth_sendRawTransaction", json!([raw]));
        self.get("eth_getTransactionReceipt", json!([hash]))
    }
}

impl Bank {
    fn staff(&self) -> Rpc {
        Rpc::create(&self.admin, self.node.address(), "staff", None)
    }

    fn address(&self, user: usize) -> Address {
        Address::of_wallet(self.ledger.wallets[user])
    }

    fn call(&self, user: usize, to: Address, input: Vec<u8>) -> Operation {
        ContractOperation::Call { from: self.ledger.wallets[user], to, input }.into()
    }

    /// Deploys a contract from a user's wallet, as that wallet's call number `nonce`.
    fn deploy(&self, user: usize, nonce: u64, code: Vec<u8>) -> Address {
        let from = self.ledger.wallets[user];
        self.run(user, vec![ContractOperation::Deploy { from, code }.into()]);
        from_alloy(to_alloy(self.address(user)).create(nonce))
    }

    /// Deploys OpenZeppelin's ERC-20 as a user's first call, which gives that user 1,000,000.
    fn deploy_sample(&self, user: usize) -> Address {
        let code = include_str!("../../../../../../contracts/artifacts/SampleToken.hex");
        let arguments = ("Sample", "SMP", 0u16, 1_000_000u32).abi_encode_params();
        self.deploy(user, 0, [hex::decode(code.trim()).unwrap(), arguments].concat())
    }
}
