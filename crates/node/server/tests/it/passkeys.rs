//! Passkeys as keys of the ledger, and the sessions and sign-ups of phones without an API key.

use crate::common::cluster::Cluster;
use crate::common::money::{action, assert_code};
use crate::common::{HttpResponse, TestLedger, VSM, key, post_json, request, transfer, wait_until};
use kanjo_api::dry_run::{DRY_RUN_PATH, DryRunRequest};
use kanjo_auth::audit::reader::AuditReader;
use kanjo_auth::session::{SESSION_LIFETIME_MAX_MS, Session};
use kanjo_auth::{AddressHeader, ApiKey, AuthDir, Credential, Credentials, Scope, Scopes, now_ms};
use kanjo_client::TransactionBuilder;
use kanjo_node::Sponsor;
use kanjo_store::disk::RealDisk;
use kanjo_types::money::{AdminAction, Grant, Role};
use kanjo_types::passkey::SoftwarePasskey;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{
    Access, Amount, ChainId, Hash, KeySignature, Operation, SignedTransaction, TransactionBody,
    UserId, WalletId,
};
use serde_json::Value;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::sync::Arc;

fn secret(seed: u8) -> SecretKey {
    SecretKey::from_seed(KeyKind::P256, [seed; 32]).unwrap()
}

fn device(seed: u8) -> SoftwarePasskey {
    SoftwarePasskey::new(secret(seed), "wallet.example").unwrap()
}

fn assert_by(device: &SoftwarePasskey, position: usize, challenge: Hash) -> KeySignature {
    device.sign(position as u8, device.assertion(&challenge))
}

fn json(body: TransactionBody, mut signatures: Vec<KeySignature>) -> Vec<u8> {
    signatures.sort_by_key(|signature| signature.key);
    serde_json::to_vec(&SignedTransaction { body, signatures }).unwrap()
}

fn assert_ok(response: &HttpResponse) {
    assert_eq!(response.status, 200, "{}", response.text());
}

#[test]
fn a_passkey_signs_alone_or_with_others_but_its_point_counts_once() {
    let ledger = TestLedger::new(3);
    let node = ledger.start();
    let send = |body, signatures| post_json(node.address(), &json(body, signatures));
    let rotate = |user: usize, access| {
        let signed =
            ledger.sign(user, vec![Operation::RotateKeys { user: ledger.users[user], access }]);
        assert_ok(&send(signed.body, signed.signatures));
    };
    let (phone, tablet) = (device(1), device(2));
    let twin = SoftwarePasskey::new(secret(1), "other.example").unwrap();
    let keys = vec![secret(1).public(), phone.public(), tablet.public(), twin.public()];
    let shared = Access::new(2, keys).unwrap();
    rotate(1, shared.clone());
    rotate(2, Access::Single(phone.public()));

    let body = ledger.draft(1).operation(ledger.transfer(1, 0, 5)).body().unwrap();
    let id = body.id().0;
    let by = |device: &SoftwarePasskey| {
        assert_by(device, shared.keys().binary_search(&device.public()).unwrap(), id)
    };
    let plain = KeySignature::new(0, secret(1).sign(&id));
    for twice in [vec![plain.clone(), by(&phone)], vec![by(&twin), by(&phone)]] {
        let refused = send(body.clone(), twice);
        assert_code(&refused, 403, "bad_signature");
        assert!(refused.field().ends_with("has already signed"), "{}", refused.field());
    }
    assert_ok(&send(body, vec![plain, by(&tablet)]));

    let parties = Operation::Parties { users: vec![ledger.users[2]] };
    let body = ledger.draft(0).operations([parties, ledger.transfer(2, 0, 5)]).body().unwrap();
    let (id, author) = (body.id().0, KeySignature::new(0, key(0).sign(&body.id().0)));
    let mut unverified = phone.assertion(&id);
    unverified.authenticator_data[32] = 1;
    let refused = send(body.clone(), vec![author.clone(), phone.sign(1, unverified)]);
    assert!(refused.field().contains("did not verify the user"), "{}", refused.text());
    assert_ok(&send(body, vec![author, assert_by(&phone, 1, id)]));

    // Recovery finds the idempotency key although an assertion follows it.
    let keyed = |address| {
        let draft = ledger.draft(2).operation(ledger.transfer(2, 0, 5)).idempotency_key("rent");
        let body = draft.body().unwrap();
        post_json(address, &json(body.clone(), vec![assert_by(&phone, 0, body.id().0)])).json()
    };
    let first = keyed(node.address());
    node.stop().unwrap();
    let node = ledger.start();
    let second = keyed(node.address());
    assert_eq!((&second["id"], &second["replayed"]), (&first["id"], &true.into()));
    node.stop().unwrap();
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

/// A passkey, and the server that it talks to.
struct Phone {
    device: SoftwarePasskey,
    chain: ChainId,
    user: UserId,
    server: SocketAddr,
    session: Session,
}

impl Phone {
    fn new(seed: u8, chain: ChainId, server: SocketAddr) -> Self {
        let device = device(seed);
        let user = UserId::derive(chain, &Access::Single(device.public()), 0);
        let session = session(&device, chain, user, now_ms() + 600_000);
        Self { device, chain, user, server, session }
    }

    fn send(&self, session: &Session, method: &str, path: &str, body: &[u8]) -> HttpResponse {
        let bearer = format!("Bearer {}", session.token());
        let headers = [("authorization", &*bearer), ("content-type", "application/json")];
        request(self.server, method, path, &headers, body)
    }

    fn get(&self, path: &str) -> HttpResponse {
        self.send(&self.session, "GET", path, b"")
    }

    fn sign_up(&self) -> HttpResponse {
        self.send(&self.session, "POST", "/v1/sign-up", b"")
    }

    /// Waits until every node behind the server has the user.
    fn wait_until_known(&self) {
        let path = format!("/v1/users/{}", self.user);
        wait_until("the user is known", || (0..3).all(|_| self.get(&path).status == 200));
    }

    /// Starts a submission whose body never arrives. It counts until the connection is dropped.
    fn hold_request(&self, session: &Session) -> TcpStream {
        let mut stream = TcpStream::connect(self.server).unwrap();
        let head = "POST /v1/transactions HTTP/1.1\r\nhost: localhost\r\ncontent-length: 9\r\n\
            expect: 100-continue\r\nauthorization: Bearer";
        stream.write_all(format!("{head} {}\r\n\r\n", session.token()).as_bytes()).unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 100");
        stream
    }

    fn submit(&self, operation: Operation) -> HttpResponse {
        let body =
            TransactionBuilder::new(self.chain, self.user).operation(operation).body().unwrap();
        let signed = json(body.clone(), vec![assert_by(&self.device, 0, body.id().0)]);
        self.send(&self.session, "POST", "/v1/transactions", &signed)
    }
}

fn session(device: &SoftwarePasskey, chain: ChainId, user: UserId, expires_ms: u64) -> Session {
    let signature = assert_by(device, 0, Session::challenge(chain, expires_ms));
    Session { user, expires_ms, signature }
}

/// Gives the servers in these directories a service key, and closes them to anonymous clients.
fn secure(directories: impl Iterator<Item = std::path::PathBuf>) {
    let (service, mut file) = (ApiKey::generate().unwrap(), Credentials::default());
    file.add(Credential::new("service", service.fingerprint(), Scopes::service())).unwrap();
    let client = ApiKey::generate().unwrap().fingerprint();
    file.add(Credential::new("client", client, Scopes::of(&[Scope::Monitor]))).unwrap();
    for directory in directories {
        let auth = AuthDir::create(&directory).unwrap();
        service.write(&auth.service_key()).unwrap();
        file.write(&auth.credentials()).unwrap();
    }
}

fn assert_only_own_rows(alice: &Phone, bob: &Phone) {
    let (chain, own) = (alice.chain, format!("/v1/proofs/users/{}", alice.user));
    assert_ok(&alice.get(&own));
    assert_code(&alice.get(&format!("/v1/users/{}", bob.user)), 404, "unknown_user");
    for path in ["/v1/cluster", "/v1/blocks", "/v1/stream/events", "/v1/trial-balance", "/metrics"]
    {
        assert_code(&alice.get(path), 403, "forbidden");
    }
    let lasting = |ms| session(&alice.device, chain, alice.user, ms);
    let forged = [
        Session { user: bob.user, ..alice.session.clone() },
        Session { expires_ms: alice.session.expires_ms + 1, ..alice.session.clone() },
        session(&alice.device, ChainId::default(), alice.user, alice.session.expires_ms),
        lasting(now_ms() - 1),
        lasting(now_ms() + 2 * SESSION_LIFETIME_MAX_MS),
    ];
    for session in &forged {
        assert_code(&alice.send(session, "GET", &own, b""), 401, "unauthenticated");
        assert_code(&alice.send(session, "POST", "/v1/sign-up", b""), 401, "unauthenticated");
    }
    // The client can finish sending, so it gets the refusal and not a reset connection.
    let oversized = alice.send(&alice.session, "POST", "/v1/transactions", &vec![b' '; 24 << 20]);
    assert_code(&oversized, 413, "too_large");
    // A session's assertion signs no transaction.
    let payment = transfer(WalletId::derive(chain, alice.user, 0), WalletId([1; 16]), 1);
    let body = TransactionBuilder::new(chain, alice.user).operation(payment).body().unwrap();
    let replayed = json(body, vec![alice.session.signature.clone()]);
    let refused = alice.send(&alice.session, "POST", "/v1/transactions", &replayed);
    assert_code(&refused, 403, "bad_signature");
}

/// Checks that a session reaches the routes that a wallet uses around a payment.
fn assert_checks_before_paying(alice: &Phone, bob: &Phone, too_much: Operation) {
    let request = DryRunRequest { author: alice.user, operations: vec![too_much] };
    let request = serde_json::to_vec(&request).unwrap();
    let dry_run = |phone: &Phone| phone.send(&phone.session, "POST", DRY_RUN_PATH, &request);
    assert_eq!(dry_run(alice).json()["result"], "insufficient_funds");
    assert_code(&dry_run(bob), 403, "forbidden");
    let wallet = WalletId::derive(alice.chain, alice.user, 0);
    assert_ok(&alice.get(&format!("/v1/holds?wallet={wallet}")));
    assert_ok(&bob.get(&format!("/v1/wallets/{wallet}/payee-name")));
    let unknown = format!("/v1/payment-requests/{}", kanjo_types::PaymentRequestId([1; 16]));
    assert_code(&alice.get(&unknown), 404, "unknown_payment_request");
    assert_code(&alice.send(&alice.session, "POST", "/v1/payee-names", b"{}"), 403, "forbidden");
}

/// Checks that two users at one address are two clients, at a server that allows one request each.
fn assert_own_limits(alice: &Phone, bob: &Phone) {
    let renewed =
        |ms| session(&alice.device, alice.chain, alice.user, alice.session.expires_ms + ms);
    let held = alice.hold_request(&renewed(1));
    for session in [&alice.session, &renewed(2)] {
        assert_code(&alice.send(session, "GET", "/v1/tokens", b""), 429, "rate_limited");
    }
    assert_ok(&bob.get("/v1/tokens"));
    // A forgery is not charged to the user that it names, or this would be a 429.
    let forged = Session { user: alice.user, ..bob.session.clone() };
    assert_code(&bob.send(&forged, "GET", "/v1/tokens", b""), 401, "unauthenticated");
    drop(held);
    wait_until("the request has ended", || alice.get("/v1/tokens").status == 200);
}

fn access_log(data: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(AuthDir::of(data).access_log()).unwrap_or_default();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns the configuration of a node at which strangers can sign up.
fn open_to_phones(ledger: &TestLedger, sign_ups_per_hour: u32) -> kanjo_node::Config {
    secure([ledger.data()].into_iter());
    let (mut config, key) = (ledger.config(), Arc::new(key(0)));
    config.sponsor = Some(Sponsor { key, sign_ups_per_hour, sample_money: Vec::new() });
    config.access.passkeys = true;
    config
}

#[test]
fn strangers_are_summarised_and_take_neither_the_log_entries_nor_the_limits_of_users() {
    let ledger = TestLedger::new(1);
    let mut config = open_to_phones(&ledger, 100);
    config.limits.client_requests = 1;
    let node = kanjo_node::start(config).unwrap();
    let [alice, bob, eve] = [1, 2, 3].map(|seed| Phone::new(seed, ledger.chain, node.address()));
    [&alice, &bob].into_iter().for_each(|phone| assert_ok(&phone.sign_up()));
    assert_own_limits(&alice, &bob);

    let admin = crate::common::admin(&ledger.data());
    wait_until("there is an alert", || {
        (0..100).for_each(|_| assert_ok(&request(node.address(), "GET", "/v1/sign-in", &[], b"")));
        admin.alerts().unwrap().iter().any(|it| it.reason == "unverified")
    });
    for _ in 0..70 {
        assert_code(&eve.get("/v1/tokens"), 401, "unauthenticated");
        assert_code(&bob.get("/v1/blocks"), 403, "forbidden");
    }
    assert_code(&alice.get(&format!("/v1/users/{}", bob.user)), 404, "unknown_user");

    // A removed passkey stops being its user even if it avoids the routes that check it.
    let access = Access::Single(device(4).public());
    assert_ok(&alice.submit(Operation::RotateKeys { user: alice.user, access }));
    let recovered = session(&device(4), ledger.chain, alice.user, alice.session.expires_ms);
    let held = alice.hold_request(&recovered);
    wait_until("it is a stranger", || alice.get("/v1/sign-in").status == 200);
    drop(held);

    node.stop().unwrap();
    let log = access_log(&ledger.data());
    assert!(log.iter().any(|line| line["most_from"]["127.0.0.1"].as_u64() > Some(0)));
    assert!(log.iter().all(|line| line["name"] != "passkey" || line["user"].is_string()));
    let audit = AuditReader::open(&AuthDir::of(&ledger.data()).audit()).unwrap();
    let refused: Vec<_> = audit.filter_map(|entry| entry.unwrap().user).collect();
    assert!(refused.contains(&alice.user) && refused.contains(&bob.user));
    assert!(!refused.contains(&eve.user));
}

#[test]
fn forgeries_that_use_up_the_rate_of_an_address_do_not_refuse_a_new_session_from_it() {
    let ledger = TestLedger::new(1);
    let mut config = open_to_phones(&ledger, 100);
    config.limits.client_rate = 1;
    let node = kanjo_node::start(config).unwrap();
    let [alice, eve] = [1, 2].map(|seed| Phone::new(seed, ledger.chain, node.address()));
    assert_ok(&alice.sign_up());
    let forged = Session { user: alice.user, ..eve.session.clone() };
    wait_until("the address is limited", || {
        eve.send(&forged, "GET", "/v1/tokens", b"").status == 429
    });
    let new = session(&alice.device, ledger.chain, alice.user, alice.session.expires_ms + 1);
    assert_ok(&alice.send(&new, "GET", "/v1/tokens", b""));
    node.stop().unwrap();
}

/// A reverse proxy on 127.0.0.1.
struct Haproxy(Child, SocketAddr);

impl Haproxy {
    fn start(dir: &Path, option: &str, server: &str) -> Self {
        let (file, listener) = (dir.join("haproxy.cfg"), TcpListener::bind("127.0.0.1:0").unwrap());
        let config = format!(
            "global\n maxconn 50\nlisten api\n mode http\n timeout client 60s\n \
            timeout server 60s\n timeout connect 60s\n bind fd@0\n {option}\n server node {server}\n"
        );
        std::fs::write(&file, config).unwrap();
        let (address, socket) =
            (listener.local_addr().unwrap(), std::os::fd::OwnedFd::from(listener));
        let child = Command::new("haproxy").arg("-f").arg(file).stdin(socket).spawn();
        Self(child.expect("haproxy is installed"), address)
    }
}

impl Drop for Haproxy {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

#[test]
fn customers_behind_a_trusted_proxy_have_their_own_addresses_and_cannot_forge_one() {
    for (header, option, protocol) in [
        (AddressHeader::XForwardedFor, "option forwardfor", "h1"),
        (AddressHeader::Forwarded, "http-request add-header forwarded for=%[src]", "h2"),
    ] {
        let ledger = TestLedger::new(1);
        // One address gets one sign-up per hour.
        let mut config = open_to_phones(&ledger, 10);
        config.access.proxies.ranges = vec!["127.0.0.1".parse().unwrap()];
        (config.access.proxies.header, config.limits.client_connections) = (header, 2);
        let node = kanjo_node::start(config).unwrap();
        let server = format!("{} proto {protocol}", node.address());
        let proxy = Haproxy::start(&ledger.data(), option, &server);
        let idle = [(); 8].map(|()| TcpStream::connect(node.address()).unwrap());
        let sign_up = |seed: u8, from: &str, server: SocketAddr| {
            let token = Phone::new(seed, ledger.chain, server).session.token();
            let mut curl = Command::new("curl");
            curl.args(["-sS", "--noproxy", "*", "-o/dev/null", "-w%{http_code}", "-XPOST"]);
            curl.args(["--interface", from, "--oauth2-bearer", &token]);
            curl.arg(format!("-Hx-forwarded-for: 192.0.2.{seed}"));
            curl.arg(format!("-Hforwarded: for=192.0.2.{seed}"));
            let output = curl.arg(format!("http://{server}/v1/sign-up")).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        let hour = now_ms() / 3_600_000;
        assert_eq!(
            [sign_up(1, "127.0.0.2", proxy.1), sign_up(2, "127.0.0.3", proxy.1)],
            ["200"; 2]
        );
        let forged = [sign_up(3, "127.0.0.2", proxy.1), sign_up(4, "127.0.0.2", node.address())];
        assert!(forged == ["429"; 2] || now_ms() / 3_600_000 != hour, "{forged:?}");
        for mut connection in idle {
            connection.write_all(b"GET /health/live HTTP/1.0\r\nhost: localhost\r\n\r\n").unwrap();
            assert!(std::io::read_to_string(connection).unwrap().ends_with("live\n"));
        }
        drop(proxy);
        node.stop().unwrap();
        let log = access_log(&ledger.data());
        let addresses: Vec<_> = log.iter().filter_map(|line| line["address"].as_str()).collect();
        assert!(addresses.starts_with(&["127.0.0.2", "127.0.0.3"]), "{log:?}");
    }
}

#[test]
fn phones_sign_up_pay_and_recover_through_the_gateway_of_a_secured_cluster() {
    let mut cluster = Cluster::new(3, 0, 1);
    let sample_money = vec![(VSM, Amount(50))];
    cluster.sponsor = Some(Sponsor { key: Arc::new(key(0)), sign_ups_per_hour: 100, sample_money });
    let data = cluster.temp_dir.path().join("gateway");
    secure(cluster.members.iter().map(|member| member.dir.clone()).chain([data.clone()]));
    cluster.start_all();
    let nodes = cluster.members.iter().map(|member| format!("http://{}", member.api));
    let mut config = kanjo_gateway::Config::new(nodes.collect());
    config.listen.set_port(0);
    (config.data, config.access.passkeys) = (Some(data.clone()), true);
    config.limits.client_requests = 1;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let gateway = runtime.block_on(kanjo_gateway::start(config)).unwrap();
    let (chain, address) = (cluster.genesis.chain_id(), gateway.address());
    let get = |server, path| request(server, "GET", path, &[], b"");
    // The gateway is ready as soon as one member is, but it sends requests to all of them.
    for server in cluster.members.iter().map(|member| member.api).chain([address]) {
        wait_until("it is ready", || get(server, "/health/ready").status == 200);
    }

    // Only the server that has opted in admits phones.
    assert_eq!(get(address, "/v1/sign-in").json()["offers_sign_up"], true);
    assert_code(&get(address, "/v1/genesis"), 401, "unauthenticated");
    assert_code(&get(cluster.members[0].api, "/v1/sign-in"), 401, "unauthenticated");
    assert_code(&Phone::new(1, chain, cluster.members[0].api).sign_up(), 401, "unauthenticated");

    let [alice, bob, carol] = [1, 2, 3].map(|seed| Phone::new(seed, chain, address));
    assert_code(&alice.get("/v1/tokens"), 401, "unauthenticated");
    // The gateway takes turns, so followers register some of them.
    for phone in [&alice, &bob, &carol, &alice] {
        assert_ok(&phone.sign_up());
    }
    [&alice, &bob, &carol].into_iter().for_each(Phone::wait_until_known);
    assert_only_own_rows(&alice, &bob);
    assert_own_limits(&alice, &bob);
    let pay = |amount| transfer(WalletId::derive(chain, alice.user, 0), cluster.wallets[0], amount);
    assert_code(&alice.submit(pay(51)), 422, "insufficient_funds");
    assert_checks_before_paying(&alice, &bob, pay(51));
    assert_ok(&alice.submit(pay(50)));

    let grant = Grant { role: Role::Guardian, holders: vec![bob.user], threshold: 1 };
    assert_ok(&alice.submit(Operation::SetGuardians { grant, delay_ms: 0 }));
    let recover = AdminAction::Recover {
        user: alice.user,
        access: Access::Single(device(4).public()).into(),
    };
    assert_ok(&bob.submit(action(recover, vec![])));
    let recoveries = format!("/v1/records/actions?of={}", alice.user);
    assert_code(&carol.get(&recoveries), 403, "forbidden");
    let id = bob.get(&recoveries).json()["records"][0]["record"]["id"].clone();
    assert_ok(&bob.submit(Operation::FinishAction { action: serde_json::from_value(id).unwrap() }));

    // The lost phone's session ends with its key.
    assert_code(&alice.get("/v1/tokens"), 401, "unauthenticated");
    assert_code(&alice.submit(pay(1)), 401, "unauthenticated");
    let recovered = session(&device(4), chain, alice.user, alice.session.expires_ms);
    assert_ok(&alice.send(&recovered, "GET", &recoveries, b""));
    runtime.block_on(gateway.stop());
    wait_until("all agree", || (1..3).all(|n| height(&cluster, n) == height(&cluster, 0)));
    // An election during the shutdown adds a height, so compare the headers before it.
    let common = (0..3).map(|n| height(&cluster, n)).min().unwrap();
    let header = |member: &crate::common::cluster::Member| {
        crate::common::admin(&member.dir).block(common).unwrap().hash
    };
    let headers: Vec<_> = cluster.members.iter().map(header).collect();
    assert_eq!(headers, [headers[0]; 3], "at height {common}");
    cluster.stop_all();
    let at_nodes = cluster.members.iter().flat_map(|member| access_log(&member.dir));
    for log in [access_log(&data), at_nodes.collect()] {
        let by_phones = || log.iter().filter(|line| line["name"] == "passkey");
        assert!(by_phones().all(|line| line["user"].is_string()));
        for request in ["POST /v1/sign-up", "POST /v1/transactions"] {
            let bob = bob.user.to_string();
            assert!(
                by_phones().any(|it| it["request"] == request && it["user"] == bob),
                "{request}"
            );
        }
    }
    for member in &cluster.members {
        let report = kanjo_node::audit::verify(&member.dir, &mut |_| {}).unwrap();
        assert!(report.ok && report.transactions > 0, "{:?}", report.first_error);
    }
}

fn height(cluster: &Cluster, member: usize) -> u64 {
    cluster.members[member].node.as_ref().unwrap().height()
}
