//! The submission stream: what the node does with each message, and gateways and followers on it.

use crate::access::Bank;
use crate::common::cluster::Cluster;
use crate::common::{TestLedger, admin, framed, get, request, wait_until};
use bytes::BytesMut;
use kanjo_api::{BINARY_MEDIA_TYPE, BatchSubmitResponse, ErrorBody, SubmitOutcome};
use kanjo_auth::{
    ApiKey, AuthDir, Credentials, ON_BEHALF_OF_HEADER, Principal, SERVICE_HEADER, Scope,
};
use kanjo_http::submission_stream::{self as wire, Answer, FromNode, Submit, ToNode};
use kanjo_types::{SignedTransaction, codec};
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

/// A gateway's end of a stream.
struct Stream {
    socket: BufReader<TcpStream>,
    received: BytesMut,
}

impl Stream {
    fn open(node: SocketAddr, key: &ApiKey) -> Self {
        let mut socket = BufReader::new(TcpStream::connect(node).unwrap());
        let (path, key) = (wire::PATH, key.expose());
        let head = format!(
            "POST {path} HTTP/1.1\r\nhost: {node}\r\nauthorization: Bearer {key}\r\n\
             transfer-encoding: chunked\r\n\r\n"
        );
        socket.get_mut().write_all(head.as_bytes()).unwrap();
        let lines = (&mut socket).lines().map(Result::unwrap);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        assert_eq!(head[0], "HTTP/1.1 200 OK");
        Self { socket, received: BytesMut::new() }
    }

    /// Sends one chunk. An empty one ends the request.
    fn send(&mut self, bytes: &[u8]) {
        let chunk = [format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
        // The node may have closed the connection, which the next read shows.
        let _ = self.socket.get_mut().write_all(&chunk);
    }

    /// Returns the next message other than a heartbeat, or `None` at the end.
    fn next(&mut self) -> Option<FromNode> {
        loop {
            match wire::take(&mut self.received, wire::ANSWER_BYTES_MAX).unwrap() {
                Some(FromNode::Heartbeat) => self.send(&[1, 0, 0, 0, 0]),
                Some(message) => return Some(message),
                None => {
                    let line = (&mut self.socket).lines().next()?.ok()?;
                    let size = usize::from_str_radix(&line, 16).ok().filter(|size| *size > 0)?;
                    let mut chunk = vec![0; size + 2];
                    self.socket.read_exact(&mut chunk).unwrap();
                    self.received.extend_from_slice(&chunk[..size]);
                }
            }
        }
    }

    /// Sends the submissions in one chunk, and returns their answers in the same order.
    fn submit(&mut self, all: &[(&Principal, Vec<u8>)]) -> Vec<Answer> {
        let mut chunk = Vec::new();
        for (id, (client, frames)) in (0..).zip(all) {
            let (client, frames) = (client.on_behalf_of().as_bytes().to_vec(), frames.clone());
            wire::append(&ToNode::Submit(Submit { id, connection: 7, client, frames }), &mut chunk);
        }
        self.send(&chunk);
        let answer = |_| match self.next() {
            Some(FromNode::Answer(id, answer)) => (id, answer),
            other => panic!("{other:?}"),
        };
        all.iter().map(answer).collect::<BTreeMap<_, _>>().into_values().collect()
    }
}

/// Returns the status and the problem's code, or the result or refusal of the first transaction.
fn summary(status: u16, body: &[u8]) -> String {
    if status != 200 {
        return format!("{status} {}", serde_json::from_slice::<ErrorBody>(body).unwrap().code);
    }
    match &codec::from_bytes::<BatchSubmitResponse>(body).unwrap().outcomes[0] {
        SubmitOutcome::Recorded { result, .. } => result.code().to_owned(),
        SubmitOutcome::Refused { refusal, .. } => refusal.code().to_owned(),
    }
}

fn forged(mut signed: SignedTransaction) -> SignedTransaction {
    signed.body.salt ^= 1;
    signed
}

fn metric(server: SocketAddr, name: &str) -> u64 {
    let text = get(server, "/metrics").text();
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
}

/// Registers a credential, and returns its holder as a gateway would name it.
fn client(bank: &Bank, name: &str, scope: Scope) -> Principal {
    bank.key(name, &[scope], 0);
    let file = Credentials::read(&AuthDir::of(&bank.ledger.data()).credentials()).unwrap();
    Principal::of(file.named(name).unwrap(), [192, 0, 2, 1].into())
}

#[test]
fn rights_limits_reputation_and_logs_stay_per_client() {
    let ledger = TestLedger::new(4);
    let mut config = ledger.config();
    config.limits.client_transactions = 30;
    let node = kanjo_node::start(config).unwrap();
    let bank = Bank { admin: admin(&ledger.data()), ledger, node };
    let key = bank.key("gateway", &[Scope::Proxy, Scope::Submit], 0);
    let [shop, forger, greedy, revoked] =
        ["shop", "forger", "greedy", "revoked"].map(|name| client(&bank, name, Scope::Submit));
    let reader = client(&bank, "reader", Scope::ReadOwn);
    let mut stream = Stream::open(bank.node.address(), &key);
    bank.edit(|file| assert!(file.revoke("revoked", 1)));
    let pay = || bank.ledger.pay(0, 1, 1);
    let before = bank.ledger.balances(&bank.admin);

    let anonymous = Principal::anonymous([127, 0, 0, 1].into());
    let too_many: Vec<_> = std::iter::repeat_with(pay).take(31).collect();
    let (sent, expected): (Vec<_>, Vec<_>) = [
        ((&shop, framed(&[pay()])), "ok"),
        ((&forger, framed(&[forged(pay())])), "bad_signature"),
        ((&reader, framed(&[pay()])), "403 forbidden"),
        ((&revoked, framed(&[pay()])), "401 unauthenticated"),
        ((&anonymous, framed(&[pay()])), "401 unauthenticated"),
        ((&greedy, framed(&too_many)), "413 too_large"),
        ((&greedy, vec![9]), "422 malformed"),
        ((&shop, framed(&[pay()])), "ok"),
    ]
    .into_iter()
    .unzip();
    let answers = stream.submit(&sent);
    assert_eq!(answers.iter().map(|it| summary(it.status, &it.body)).collect::<Vec<_>>(), expected);
    assert_eq!(answers[0].timeline, Some(0));

    // Forgeries use up the allowance of their connection. The shop's has the same number.
    let forgeries = framed(&vec![forged(pay()); 30]);
    let refusal = loop {
        let answer = stream.submit(&[(&forger, forgeries.clone())]).remove(0);
        if answer.status != 200 {
            break answer;
        }
    };
    assert_eq!((refusal.status, refusal.retry_after_s), (429, Some(5)));
    let paid = stream.submit(&[(&shop, framed(&[pay()]))]).remove(0);
    assert_eq!(summary(paid.status, &paid.body), "ok");
    assert_eq!(bank.ledger.balances(&bank.admin)[1], before[1] + 3);

    bank.edit(|file| assert!(file.revoke("gateway", 1)));
    assert_eq!(stream.next(), None, "the stream outlives the gateway's key");
    drop(stream);
    // The shop is not at fault, so it must not get a 401. The sender retries, with its next key.
    let (bearer, named) = (format!("Bearer {}", key.expose()), shop.on_behalf_of());
    let forwarded = [
        ("authorization", bearer.as_str()),
        (SERVICE_HEADER, "1"),
        (ON_BEHALF_OF_HEADER, named.to_str().unwrap()),
    ];
    for (method, path, headers, expected) in [
        ("POST", "/v1/transactions", &forwarded[..], "503 no_leader"),
        ("GET", "/v1/status", &forwarded[..], "503 no_leader"),
        // From a request of its own, the sender learns what is wrong.
        ("GET", "/v1/cluster", &forwarded[..2], "401 unauthenticated"),
    ] {
        let refused = request(bank.node.address(), method, path, headers, b"");
        assert_eq!(summary(refused.status, &refused.body), expected, "{path}");
    }
    let auth = AuthDir::of(&bank.ledger.data());
    bank.node.stop().unwrap();
    let log = std::fs::read_to_string(auth.access_log()).unwrap();
    let line = r#""name":"shop","address":"192.0.2.1","via":"gateway","request":"POST /v1/transactions","status":200"#;
    assert_eq!(log.matches(line).count(), 3, "{log}");
}

#[test]
fn a_node_says_why_it_closes_a_stream() {
    let bank = Bank::start();
    let key = bank.key("gateway", &[Scope::Proxy, Scope::Submit], 0);
    let open = || Stream::open(bank.node.address(), &key);
    let closing = |reason: &str| Some(FromNode::Closing(reason.to_owned()));
    for (sent, reason) in [
        (&[1, 0, 0, 0, 9][..], "a message is malformed"),
        (&[0, 0, 0, 1], "a message has 16777216 bytes, which is too long"),
    ] {
        let mut stream = open();
        stream.send(sent);
        assert_eq!([stream.next(), stream.next()], [closing(reason), None]);
    }
    let mut stream = open();
    std::thread::scope(|scope| {
        scope.spawn(|| bank.node.stop().unwrap());
        assert_eq!(stream.next(), closing("the node is stopping"));
        assert_eq!(stream.next(), None, "the node waits for a gateway that does not react");
    });
}

#[test]
fn a_gateway_and_a_follower_send_new_connections_on_their_streams() {
    const CLIENTS: u64 = 24;
    let mut cluster = Cluster::new(3, 0, 2);
    cluster.start_all();
    let leader = cluster.wait_leader();
    let [leader, follower] = [leader, (leader + 1) % 3].map(|n| cluster.members[n].api);
    let mut config = kanjo_gateway::Config::new(vec![format!("http://{leader}")]);
    config.listen.set_port(0);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let gateway = runtime.block_on(kanjo_gateway::start(config)).unwrap();
    for server in [gateway.address(), follower] {
        wait_until("it is ready", || get(server, "/health/ready").status == 200);
        let streamed = || metric(leader, "kanjo_streamed_submissions_total");
        let before = streamed();
        std::thread::scope(|scope| {
            for client in 0..CLIENTS {
                let (signed, is_forged) = (cluster.transaction(0, 1, 1), client % 4 == 0);
                scope.spawn(move || {
                    let sent = if is_forged { forged(signed) } else { signed };
                    let (binary, body) = ([("content-type", BINARY_MEDIA_TYPE)], framed(&[sent]));
                    let answer = request(server, "POST", "/v1/transactions", &binary, &body);
                    let expected = if is_forged { "bad_signature" } else { "ok" };
                    assert_eq!(summary(answer.status, &answer.body), expected);
                });
            }
        });
        assert!(streamed() >= before + CLIENTS);
        for (header, status) in [
            (("kanjo-timeline", "0"), 200),
            (("kanjo-timeline", "7"), 409),
            (("kanjo-timeline", "x"), 400),
            (("kanjo-at-least", "x"), 400),
        ] {
            let headers = [("content-type", BINARY_MEDIA_TYPE), header];
            let body = framed(&[cluster.transaction(0, 1, 1)]);
            let answer = request(server, "POST", "/v1/transactions", &headers, &body);
            assert_eq!(answer.status, status, "{header:?} at {server}");
        }
    }
    runtime.block_on(gateway.stop());
    cluster.stop_all();
}
