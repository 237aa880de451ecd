//! WebSockets and URL tokens, at a node and at a gateway.

use super::*;
use crate::cluster_credentials::enroll;
use crate::common::cluster::Cluster;
use crate::common::{admin, wait_until};
use kanjo_auth::{AuthDir, Scope};
use std::collections::VecDeque;
use std::net::TcpStream;
use std::time::Duration;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{self, Error, HandshakeError, Message, WebSocket};

struct Socket {
    socket: WebSocket<TcpStream>,
    /// The notifications that have arrived before a response.
    events: VecDeque<Value>,
}

impl Socket {
    /// Opens a socket, or returns the status of the refusal.
    fn open(rpc: &Rpc, origin: Option<&str>) -> Result<Self, u16> {
        let mut request =
            format!("ws://{}{}", rpc.server, rpc.path()).into_client_request().unwrap();
        origin.map(|origin| request.headers_mut().insert("origin", origin.parse().unwrap()));
        let stream = TcpStream::connect(rpc.server).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        match tungstenite::client(request, stream) {
            Ok((socket, _)) => Ok(Self { socket, events: VecDeque::new() }),
            Err(HandshakeError::Failure(Error::Http(response))) => Err(response.status().as_u16()),
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns the next message, or the reason for which the socket was closed.
    fn read(&mut self) -> Result<Value, String> {
        match self.socket.read().unwrap() {
            Message::Text(text) => Ok(serde_json::from_str(&text).unwrap()),
            Message::Close(frame) => Err(frame.unwrap().reason.to_string()),
            _ => self.read(),
        }
    }

    fn exchange(&mut self, message: &Value) -> Value {
        self.socket.send(Message::text(message.to_string())).unwrap();
        loop {
            match self.read().unwrap() {
                event if event["method"] == "eth_subscription" => self.events.push_back(event),
                response => return response,
            }
        }
    }

    fn call(&mut self, method: &str, params: Value) -> Value {
        self.exchange(&json!({ "jsonrpc": "2.0", "id": "x", "method": method, "params": params }))
    }

    fn subscribe(&mut self, params: Value) -> Value {
        let id = self.call("eth_subscribe", params)["result"].take();
        assert!(id.is_string());
        id
    }

    /// Returns the next notification, which must be of this subscription.
    fn event(&mut self, subscription: &Value) -> Value {
        let mut event = self.events.pop_front().unwrap_or_else(|| self.read().unwrap());
        assert_eq!(&event["params"]["subscription"], subscription, "{event}");
        event["params"]["result"].take()
    }
}

#[test]
fn a_socket_has_all_methods_and_the_events_that_its_client_may_see_until_its_key_is_revoked() {
    let bank = Bank::of(new_ledger());
    let rpc =
        Rpc::create(&bank.admin, bank.node.address(), "one", Some(vec![bank.ledger.users[1]]));
    assert_eq!(Socket::open(&rpc, Some("https://other.example")).err(), Some(403));
    let socket = &mut Socket::open(&rpc, None).unwrap();
    let heads = socket.subscribe(json!(["newHeads"]));
    // This range is what go-ethereum's client sends by default.
    let filter = json!({ "address": YEN, "fromBlock": "0x0", "toBlock": "latest" });
    let logs = socket.subscribe(json!(["logs", filter]));
    for (from, to, amount) in [(2, 3, 7), (2, 1, 8)] {
        bank.run(from, vec![bank.call(from, YEN, transfer(bank.address(to), amount))]);
    }
    let (first, second) = (socket.event(&heads), socket.event(&heads));
    assert_eq!((&first["number"], &first["hash"]), (&json!("0x1"), &second["parentHash"]));
    let log = socket.event(&logs);
    assert_eq!(
        (number(&log["data"]), json!([log])),
        (8, rpc.get("eth_getLogs", json!([{ "fromBlock": "0x0" }])))
    );
    assert_eq!(
        [(); 2].map(|()| socket.call("eth_unsubscribe", json!([heads]))["result"].take()),
        [true, false]
    );
    bank.run(2, vec![bank.call(2, YEN, transfer(bank.address(1), 9))]);
    assert_eq!(number(&socket.event(&logs)["data"]), 9);

    let call = |id| json!({ "jsonrpc": "2.0", "id": id, "method": "eth_getCode", "params": [YEN] });
    let batch = socket.exchange(&Value::from_iter((0..10).map(call)));
    assert_eq!(batch[9]["result"], rpc.get("eth_getCode", json!([YEN])));
    for params in [json!(["newPendingTransactions"]), json!(["logs", { "fromBlock": "0x1" }])] {
        assert_eq!(socket.call("eth_subscribe", params)["error"]["code"], -32602);
    }
    rpc.assert_refused("eth_subscribe", json!(["newHeads"]), "notifications not supported");
    (1..32).for_each(|_| drop(socket.subscribe(json!(["logs"]))));
    assert_eq!(socket.call("eth_subscribe", json!(["logs"]))["error"]["code"], -32005);
    let flooding = &mut Socket::open(&rpc, None).unwrap();
    // The header of a masked text frame of 16 MiB.
    let header = [0x81, 0xff, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0];
    std::io::Write::write_all(flooding.socket.get_mut(), &header).unwrap();
    assert_eq!(flooding.read(), Err("a message may have 288 KiB".to_owned()));

    bank.admin.revoke_credential("one").unwrap();
    bank.run(2, vec![bank.call(2, YEN, transfer(bank.address(1), 10))]);
    assert_eq!(socket.read(), Err("the credential is no longer valid".to_owned()));
    assert_eq!(Socket::open(&rpc, None).err(), Some(401));
}

/// Asserts that the logs of the server in `dir` name the JSON-RPC, and that no file has `secret`.
fn assert_not_logged(dir: &std::path::Path, secret: &str) {
    let (mut paths, mut text) = (vec![AuthDir::of(dir).path().to_owned()], String::new());
    while let Some(path) = paths.pop() {
        match std::fs::read_dir(&path) {
            Ok(entries) => paths.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_) => text += &String::from_utf8_lossy(&std::fs::read(path).unwrap()),
        }
    }
    assert!(text.contains("/v1/eth") && !text.contains(&secret[10..40]), "{text}");
}

#[test]
fn a_url_token_opens_only_the_json_rpc_and_is_never_repeated() {
    let bank = Bank::of(new_ledger());
    let (rpc, key) = (bank.staff(), bank.key("key", &[Scope::ReadAll], 1));
    let (token, bearer) = (&rpc.token, format!("Bearer {}", rpc.token));
    assert_eq!(number(&rpc.get("eth_chainId", json!([]))), CHAIN_ID);
    let header = [("authorization", bearer.as_str())];
    for (method, path, headers) in [
        ("GET", "/v1/status".to_owned(), &header[..]),
        ("POST", "/v1/transactions".to_owned(), &header),
        ("POST", rpc.path(), &header),
        ("GET", format!("/v1/status?token={token}"), &[]),
        ("GET", format!("/v1/eth/{token}"), &[]),
        ("POST", format!("/v1/eth?{token}"), &[]),
        ("POST", format!("/v1/eth?a=1&token={}", token.replace('_', "%5F")), &[]),
        ("POST", format!("/v1/eth?token={}", key.expose()), &[]),
    ] {
        let response = request(rpc.server, method, &path, headers, b"");
        assert!(response.status == 401 && !response.text().contains(&token[10..40]), "{path}");
    }
    for scopes in [vec!["read-all", "administer"], vec!["replicate"], vec!["submit"]] {
        let (name, scopes) = ("more".to_owned(), scopes.into_iter().map(Into::into).collect());
        let (users, zones) = Default::default();
        let request =
            CreateKeyRequest { name, scopes, users, zones, expires_ms: None, url_token: true };
        assert_eq!(bank.admin.create_api_key(&request).err().unwrap().code(), Some("bad_request"));
    }
    assert!(bank.admin.credentials().unwrap().iter().any(|it| it.kind == "url-token"));
    bank.node.stop().unwrap();
    assert_not_logged(&bank.ledger.data(), token);
}

#[test]
fn at_a_gateway_a_customer_gets_every_confirmation_although_the_leader_stops() {
    let mut cluster = Cluster::with(3, 0, 4, enable_contracts);
    let data = cluster.temp_dir.path().join("gateway");
    enroll(&data, "gateway", &cluster.members[0].dir);
    cluster.start_all();
    let (leader, key) = (cluster.wait_leader(), ethereum_key(1));
    let urls = cluster.members.iter().map(|member| format!("http://{}", member.api));
    let mut config = kanjo_gateway::Config::new(urls.collect());
    config.listen.set_port(0);
    config.data = Some(data.clone());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let gateway = runtime.block_on(kanjo_gateway::start(config)).unwrap();
    let users = vec![key.address().user(cluster.genesis.chain_id())];
    let rpc = Rpc::create(&admin(&cluster.members[0].dir), gateway.address(), "one", Some(users));
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "eth_chainId" }).to_string();
    let json = [("content-type", "application/json")];
    wait_until("all know the token", || {
        let mut servers = cluster.members.iter().map(|it| it.api).chain([rpc.server]);
        servers.all(|it| request(it, "POST", &rpc.path(), &json, call.as_bytes()).status == 200)
    });

    let socket = &mut Socket::open(&rpc, None).unwrap();
    let heads = socket.subscribe(json!(["newHeads"]));
    let victim = Address::of_wallet(cluster.wallets[2]);
    let refused =
        socket.call("eth_sendRawTransaction", json!([raw_call(&key, 0, YEN, balance_of(victim))]));
    assert!(refused["error"]["message"].as_str().unwrap().contains("hidden_balance"), "{refused}");
    let receipt = rpc.send(raw_call(&key, 0, YEN, balance_of(key.address())));
    cluster.stop(leader);
    let mut head = socket.event(&heads);
    while number(&head["number"]) < number(&receipt["blockNumber"]) + 12 {
        let next = socket.event(&heads);
        assert_eq!(next["parentHash"], head["hash"]);
        head = next;
    }
    runtime.block_on(gateway.stop());
    cluster.stop_all();
    cluster.audited_tips();
    [&data, &cluster.members[0].dir].into_iter().for_each(|dir| assert_not_logged(dir, &rpc.token));
}
