//! Ethereum's node as a provider runs it: with rate limits, timeouts and pruned state.

use crate::{DOMAIN, key};
use alloy_primitives::B256;
use kanjo_bridge::{EthereumAccount, EthereumAdapter};
use kanjo_ethereum::EthereumClient;
use kanjo_ethereum::contracts::IBridge;
use kanjo_testing::http::{Response, serve};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

fn result(value: Value) -> Option<Response> {
    Some((200, "", json!({ "result": value }).to_string().into_bytes()))
}

fn error(code: i64, message: &str) -> Option<Response> {
    Some((200, "", json!({ "error": { "code": code, "message": message } }).to_string().into()))
}

/// Returns a client of a node at block 1,000, of which 910 is final. `special` answers first.
fn provider(
    special: impl Fn(&str, &Value) -> Option<Response> + Send + Sync + 'static,
) -> EthereumClient {
    let url = serve(move |request| {
        let call: Value = serde_json::from_slice(&request.body).unwrap();
        let (method, params) = (call["method"].as_str().unwrap(), &call["params"]);
        let usual = || match method {
            "eth_getBlockByNumber" => {
                let number = match params[0].as_str().unwrap() {
                    "latest" => 1_000,
                    "finalized" => 910,
                    hex => u64::from_str_radix(&hex[2..], 16).unwrap(),
                };
                let (hash, number) = (format!("{number:#066x}"), format!("{number:#x}"));
                json!({ "number": number, "hash": hash, "stateRoot": hash, "timestamp": "0x1" })
            }
            "eth_call" => json!(format!("0x{}", "00".repeat(96))),
            "eth_getBalance" => json!("0xffffffff"),
            "eth_getTransactionReceipt" => json!({ "status": "0x1" }),
            "eth_getTransactionByHash" => json!({ "hash": params[0] }),
            _ => json!("0x1"),
        };
        special(method, params).or_else(|| result(usual())).unwrap()
    });
    EthereumClient::new(&url.unwrap()).unwrap()
}

fn send(client: EthereumClient) -> kanjo_bridge::Result<B256> {
    EthereumAccount::new(client, key(1)).send(DOMAIN.contract, &IBridge::epochCall)
}

#[test]
fn an_error_after_sending_is_never_a_refusal() {
    for (is_known, expected) in [(true, None), (false, Some("outcome_unknown"))] {
        let sent = send(provider(move |method, _| match method {
            "eth_sendRawTransaction" => error(-32002, "request timed out"),
            "eth_getTransactionByHash" if !is_known => result(Value::Null),
            _ => None,
        }));
        assert_eq!(sent.as_ref().err().map(|it| it.code()), expected);
    }
}

#[test]
fn an_account_without_gas_sends_nothing() {
    let sent = send(provider(|method, _| match method {
        "eth_getBalance" => result(json!("0x0")),
        "eth_sendRawTransaction" => panic!("it was sent"),
        _ => None,
    }));
    assert_eq!(sent.unwrap_err().code(), "insufficient_gas");
}

#[test]
fn a_short_rate_limit_is_waited_out_and_a_long_one_stops_all_calls() {
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let client = provider(move |_, _| match counted.fetch_add(1, Ordering::SeqCst) {
        0 => error(-32005, "limit exceeded"),
        1 => None,
        _ => Some((429, "retry-after: 600\r\n", Vec::new())),
    });
    assert_eq!(client.chain_id().unwrap(), 1);
    for client in [client.clone(), client] {
        assert_eq!(client.chain_id().unwrap_err().code(), "rate_limited");
    }
    assert_eq!(calls.load(Ordering::SeqCst), 3);
}

#[test]
fn a_node_must_have_the_state_that_finality_needs() {
    for (oldest, expected) in [(1_000 - 127, None), (1_000 - 100, Some("no_old_state"))] {
        let client = provider(move |_, params| {
            let hash = params.get(1)?.get("blockHash")?.as_str()?;
            error(-32000, "missing trie node").filter(|_| *hash < *format!("{oldest:#066x}"))
        });
        let checked = EthereumAdapter::connect(client, DOMAIN).unwrap().check_history();
        assert_eq!(checked.as_ref().err().map(|it| it.code()), expected);
    }
}
