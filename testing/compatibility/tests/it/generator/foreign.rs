//! What an EVM chain's users and a bridge's signer would sign.

use super::ledger::secret;
use super::script::typed;
use alloy_consensus::TxEip1559;
use alloy_primitives::{B256, U256};
use kanjo_evm_abi::bridge::{
    Acknowledgement, Batch, Domain, FungibleTokenPacketData, Head, Packet,
};
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_types::bridge::BridgeDirection::Inbound;
use kanjo_types::{Address, ChainId, Hash, SignedTransaction, TransactionBody};
use serde_json::{Value, json};

pub fn ethereum_key(name: &Value) -> EthereumKey {
    EthereumKey::new(&secret(name.as_str().unwrap())).unwrap()
}

/// Signs the Ethereum transaction `{key nonce to input}`, and returns it in its envelope.
pub fn ethereum_transaction(chain: ChainId, chain_id: u64, call: &Value) -> SignedTransaction {
    let key = ethereum_key(&call["key"]);
    let raw = key.sign_transaction(TxEip1559 {
        chain_id,
        nonce: call["nonce"].as_u64().unwrap(),
        gas_limit: 200_000,
        to: kanjo_evm_abi::to_alloy(typed!(call["to"])).into(),
        input: hex::decode(call["input"].as_str().unwrap()).unwrap().into(),
        ..Default::default()
    });
    let body = TransactionBody::envelope(chain, key.address(), raw);
    SignedTransaction { body, signatures: Vec::new() }
}

/// Attests `{key head deposits answers}` for a bridge's row, and returns `{batch signatures}`.
pub fn attest(ledger: ChainId, bridge: &Value, news: &Value) -> Value {
    let list = |name: &str| news[name].as_array().cloned().unwrap_or_default();
    let number = |value: &Value| value.as_u64().unwrap();
    let deposit = |it: &Value| {
        let (denom, receiver) = (typed!(it["denom"]), typed!(it["to"]));
        let amount = U256::from(number(&it["amount"]));
        let data = FungibleTokenPacketData { denom, receiver, amount, ..Default::default() };
        Packet::new(Inbound, number(&it["sequence"]), u64::MAX, &data)
    };
    let answer = |it: &Value| {
        Acknowledgement::new(number(&it["sequence"]), typed!(it["hash"]), typed!(it["result"]))
    };
    let head: Hash = typed!(news["head"]);
    let batch = Batch {
        head: Head { number: 1, hash: B256::new(head.0), ..Head::default() },
        packets: list("deposits").iter().map(deposit).collect(),
        acknowledgements: list("answers").iter().map(answer).collect(),
        epoch: number(&bridge["epoch"]),
        ancestor: Head::default(),
    };
    let contract: Address = typed!(bridge["contract"]);
    let (domain, batch) =
        (Domain { ledger, chain_id: number(&bridge["chain_id"]), contract }, batch.encode());
    let signature = ethereum_key(&news["key"]).sign(domain.digest(Inbound, &batch));
    json!({ "batch": hex::encode(batch), "signatures": hex::encode(signature.as_bytes()) })
}
