//! Passkeys as keys of the ledger, and the sessions and sign-ups of phones without an API key.

use crate::common::cluster::Cluster;
use crate::common::money::{action, assert_code};
use crate::common::{HttpResponse, TestLedger, VSM, key, post_json, request, transfer, wait_until};
use kanjo_auth::session::{SESSION_LIFETIME_MAX_MS, Session};
use kanjo_auth::{ApiKey, AuthDir, Credential, Credentials, Scope, Scopes, now_ms};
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
use std::net::SocketAddr;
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
    // A session's assertion signs no transaction.
    let payment = transfer(WalletId::derive(chain, alice.user, 0), WalletId([1; 16]), 1);
    let body = TransactionBuilder::new(chain, alice.user).operation(payment).body().unwrap();
    let replayed = json(body, vec![alice.session.signature.clone()]);
    let refused = alice.send(&alice.session, "POST", "/v1/transactions", &replayed);
    assert_code(&refused, 403, "bad_signature");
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
    (config.data, config.access.passkeys) = (Some(data), true);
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
    let pay = |amount| transfer(WalletId::derive(chain, alice.user, 0), cluster.wallets[0], amount);
    assert_code(&alice.submit(pay(51)), 422, "insufficient_funds");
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
    for member in &cluster.members {
        let report = kanjo_node::audit::verify(&member.dir, &mut |_| {}).unwrap();
        assert!(report.ok && report.transactions > 0, "{:?}", report.first_error);
    }
}

fn height(cluster: &Cluster, member: usize) -> u64 {
    cluster.members[member].node.as_ref().unwrap().height()
}
