//! Credentials and shared settings belong to the cluster: one change holds at every member and
//! gateway, and for good.

use crate::common::cluster::Cluster;
use crate::common::{TestLedger, admin, key, request};
use kanjo_api::SubmitOutcome;
use kanjo_api::access::CreateKeyRequest;
use kanjo_api::health::ALLOW_STALE_HEADER;
use kanjo_auth::shared_settings::{Entry, Update, VALUE_BYTES_MAX};
use kanjo_auth::{ApiKey, AuthDir, ClientAuth, Credential, Credentials, Scopes};
use kanjo_backup::{Backup, RestoreKey, Target};
use kanjo_client::{Client, ClientError, Limits};
use kanjo_node::backup::{self, Destination, RestoreOptions, RestorePoint};
use kanjo_types::membership::MembershipChange;
use kanjo_types::quota::Resource;
use kanjo_types::{Operation, ResultCode};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

fn wait(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(90);
    while !holds() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn client(server: SocketAddr, key: &ApiKey) -> Client {
    let auth = ClientAuth { api_key: Some(key.clone()), ..ClientAuth::default() };
    Client::with_auth(&format!("http://{server}"), Limits::default(), &auth).unwrap()
}

fn status(server: SocketAddr, key: &ApiKey, path: &str) -> u16 {
    let bearer = format!("Bearer {}", key.expose());
    request(server, "GET", path, &[("authorization", &bearer)], b"").status
}

fn accepts(server: SocketAddr, key: &ApiKey) -> bool {
    status(server, key, "/v1/identity") == 200
}

fn try_create(creator: &Client, name: &str) -> Result<ApiKey, ClientError> {
    let (name, scopes) = (name.to_owned(), ["submit", "read-all", "administer"].map(Into::into));
    let (scopes, users, zones) = (scopes.into(), Vec::new(), Vec::new());
    let request =
        CreateKeyRequest { name, scopes, users, zones, expires_ms: None, url_token: false };
    creator.create_api_key(&request).map(|created| created.key.parse().unwrap())
}

/// Creates a key, as soon as the member has connected to a majority.
fn create(creator: &Client, name: &str) -> ApiKey {
    let mut key = None;
    wait("the key is created", || {
        let created = try_create(creator, name);
        assert!(created.as_ref().err().is_none_or(|it| it.code() == Some("no_quorum")));
        key = created.ok();
        key.is_some()
    });
    key.unwrap()
}

/// Gives the server in `dir` a key that only the server in `known_at` has been told of.
pub fn enroll(dir: &Path, name: &str, known_at: &Path) -> ApiKey {
    let (key, path) =
        (ApiKey::generate().unwrap(), AuthDir::create(known_at).unwrap().credentials());
    let mut file = Credentials::read(&path).unwrap();
    file.add(Credential::new(name, key.fingerprint(), Scopes::service())).unwrap();
    file.write(&path).unwrap();
    key.write(&AuthDir::create(dir).unwrap().service_key()).unwrap();
    key
}

fn pay(cluster: &Cluster, client: &Client) -> bool {
    let outcome = client.submit(&cluster.transaction(0, 1, 1));
    matches!(outcome, Ok(SubmitOutcome::Recorded { result: ResultCode::Ok, .. }))
}

#[test]
fn one_change_holds_at_every_executor_witness_and_gateway() {
    let mut cluster = Cluster::new(2, 1, 4);
    let data = cluster.temp_dir.path().join("gateway");
    let gateway_key = enroll(&data, "gateway", &cluster.members[2].dir);
    cluster.start_all();
    cluster.wait_leader();
    let apis: Vec<SocketAddr> = cluster.members.iter().map(|member| member.api).collect();
    let mut config =
        kanjo_gateway::Config::new(apis.iter().map(|it| format!("http://{it}")).collect());
    config.listen.set_port(0);
    config.data = Some(data.clone());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let gateway = runtime.block_on(kanjo_gateway::start(config)).unwrap();
    let servers = [apis[0], apis[1], apis[2], gateway.address()];

    let local = admin(&cluster.members[1].dir);
    let (owner, thief) = (create(&local, "owner"), create(&local, "thief"));
    wait("all know both keys", || servers.iter().all(|it| accepts(*it, &thief)));
    let heir = create(&client(gateway.address(), &thief), "heir");
    for server in servers {
        wait("it pays with the new key", || {
            pay(&cluster, &client(server, &heir)) || server == apis[2]
        });
        assert_eq!(request(server, "GET", "/v1/identity", &[], b"").status, 401);
    }
    let taken = try_create(&client(apis[0], &owner), "heir").unwrap_err();
    assert_eq!(taken.code(), Some("bad_request"));
    assert_eq!(status(apis[0], &owner, "/v1/cluster/credentials"), 403, "it has the hashes");

    let revocation = client(gateway.address(), &owner).revoke_credential("thief").unwrap();
    assert_eq!(revocation.also_revoked, ["heir"]);
    wait("all refuse both", || {
        servers.iter().all(|it| !accepts(*it, &thief) && !accepts(*it, &heir))
    });

    // Whoever controls a gateway changes nothing at the nodes.
    let planted = enroll(&cluster.temp_dir.path().join("intruder"), "planted", &data);
    assert!(accepts(gateway.address(), &planted));
    create(&client(gateway.address(), &owner), "later");
    assert!(apis.iter().all(|it| !accepts(*it, &planted)));
    let refused = client(apis[0], &gateway_key).revoke_credential("owner").unwrap_err();
    assert_eq!(refused.code(), Some("forbidden"));
    runtime.block_on(gateway.stop());
    cluster.stop_all();
}

#[test]
fn a_member_that_missed_a_revocation_serves_nothing_to_the_key_and_an_operator_needs_no_quorum() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.options.eject_after = Duration::from_secs(600);
    cluster.start_all();
    cluster.wait_leader();
    let apis: Vec<SocketAddr> = cluster.members.iter().map(|member| member.api).collect();
    let local = admin(&cluster.members[0].dir);
    let [owner, shop, thief] = ["owner", "shop", "thief"].map(|name| create(&local, name));
    wait("the last member knows the keys", || accepts(apis[2], &thief));
    cluster.stop(2);
    let revocation = client(apis[0], &owner).revoke_credential("thief").unwrap();
    assert_eq!(revocation.unreachable, ["node-3"]);
    assert!(!accepts(apis[1], &thief), "a majority has it when it is acknowledged");

    cluster.stop(0);
    cluster.stop(1);
    cluster.start(2);
    for path in ["/v1/admin/credentials", "/v1/blocks/1", "/v1/tokens"] {
        let bearer = format!("Bearer {}", thief.expose());
        let headers = [("authorization", bearer.as_str()), (ALLOW_STALE_HEADER, "1")];
        assert_eq!(request(apis[2], "GET", path, &headers, b"").code(), "not_ready", "{path}");
    }
    let alone = client(apis[2], &thief);
    let revocation = alone.revoke_credential("owner").unwrap_err();
    for refusal in [revocation, try_create(&alone, "heir").unwrap_err()] {
        assert_eq!(refusal.code(), Some("no_quorum"), "{refusal}");
    }
    let revocation = admin(&cluster.members[2].dir).revoke_credential("shop").unwrap();
    assert_eq!(revocation.unreachable, ["node-1", "node-2"]);

    cluster.start(1);
    wait("it serves data again", || {
        cluster.supervise();
        assert_ne!(status(apis[2], &thief, "/v1/tokens"), 200);
        status(apis[2], &owner, "/v1/tokens") == 200
    });
    wait("the local revocation spreads", || !accepts(apis[1], &shop));
    cluster.stop_all();
}

#[test]
fn removing_a_member_revokes_its_key_and_the_others_keep_forwarding() {
    let mut cluster = Cluster::new(3, 0, 4);
    let dirs: Vec<_> = cluster.members.iter().map(|member| member.dir.clone()).collect();
    // All members share one key, as under Kubernetes.
    let shared = enroll(&dirs[0], "members", &dirs[0]);
    for dir in &dirs[1..] {
        shared.write(&AuthDir::create(dir).unwrap().service_key()).unwrap();
    }
    cluster.start_all();
    let leader = cluster.wait_leader();
    let (removed, follower) = ((leader + 1) % 3, (leader + 2) % 3);
    let (staff, api) = (create(&admin(&dirs[leader]), "staff"), cluster.members[follower].api);
    let own = format!("member-node-{}@2", removed + 1);
    let state = |name: &str| {
        let all = admin(&dirs[follower]).credentials().unwrap();
        all.into_iter().find(|it| it.name == name).map(|it| it.status)
    };
    wait("it has a key of its own", || state(&own).as_deref() == Some("active"));
    wait("the shared key reads everything", || status(api, &shared, "/v1/feed/rows") == 200);
    cluster.stop(removed);

    let (member, reason) = (u16::try_from(removed).unwrap(), "stolen".to_owned());
    let change = MembershipChange::Remove { member, reason };
    let draft = cluster.draft(0).operation(Operation::ChangeMembership { change });
    let removal = draft.sign(&key(0)).unwrap();
    // The leader refuses it until it knows that the remaining voters are up.
    wait("it is removed", || client(api, &staff).submit(&removal).is_ok());
    wait("both its keys are revoked", || {
        [&own, "members"].iter().all(|name| state(name).as_deref() == Some("revoked"))
    });
    assert_eq!(status(api, &shared, "/v1/feed/rows"), 401);
    assert_eq!(status(api, &shared, "/v1/proofs/memberships?after=0"), 200);
    assert!(pay(&cluster, &client(api, &staff)));
    cluster.stop_all();
}

#[test]
fn a_restore_revives_no_key_although_the_nodes_files_went_back() {
    let (ledger, restore_key) = (TestLedger::new(4), RestoreKey::generate().unwrap());
    let (dir, backup_key) = (ledger.data(), restore_key.backup_key());
    let target = Target::Directory(ledger.dir.path().join("backup"));
    let back_up =
        || backup::create(&dir, &target, &backup_key, true, None, &mut |_, _| {}).unwrap();
    let (node, auth) = (ledger.start(), AuthDir::of(&dir));
    let [owner, thief] = ["owner", "thief"].map(|name| create(&admin(&dir), name));
    let old = Credentials::of_server(&auth).unwrap();
    admin(&dir).revoke_credential("thief").unwrap();
    node.stop().unwrap();
    back_up();
    std::fs::remove_dir_all(auth.audit()).unwrap();
    old.write(&auth.known_credentials()).unwrap();
    back_up();

    std::fs::remove_dir_all(&dir).unwrap();
    let backup = Backup::open(&target, &backup_key, None).unwrap();
    let (destination, point) = (Destination::Node(None, &dir), RestorePoint::Latest);
    let options = RestoreOptions { destination, point, audits: false };
    backup::restore(&backup, &restore_key, &options, &mut |_| {}).unwrap();
    backup::confirm(&dir, None).unwrap();
    let node = ledger.start();
    assert!(accepts(node.address(), &owner) && !accepts(node.address(), &thief));
    node.stop().unwrap();
}

#[test]
fn shared_settings_need_their_owner_and_a_majority_and_reach_a_member_that_was_down() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.options.eject_after = Duration::from_secs(600);
    cluster.start_all();
    let leader = cluster.wait_leader();
    let body = cluster.transaction(1, 0, 1).body;
    let (chain, owner) = (body.chain, body.author);
    let store = |client: Client, signer: u64, version: u64| {
        let (name, value) = ("settings/a".to_owned(), version.to_string().into_bytes());
        let entries = vec![Entry { name, version, expires_ms: None, is_volatile: false, value }];
        let signature = key(signer).sign(&Update::digest(chain, owner, &entries));
        let page = client.shared_settings(owner, "", &[], Some(&Update { entries, signature }));
        page.map(|it| it.entries[0].version).map_err(|it| it.code().unwrap_or_default().to_owned())
    };
    let versions = |client: Client| {
        let page = client.shared_settings(owner, "settings/", &[], None);
        Vec::from_iter(page.iter().flat_map(|it| &it.entries).map(|it| it.version))
    };
    assert_eq!(store(cluster.client(leader), 0, 1), Err("not_owner".into()), "not the operator");
    assert_eq!(store(cluster.client(leader), 1, u64::MAX), Err("bad_request".into()));

    let (absent, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.stop(absent);
    wait("a majority stores it", || store(cluster.client(leader), 1, 5) == Ok(5));
    assert_eq!(versions(cluster.client(other)), [5], "a majority has what is acknowledged");
    assert_eq!(store(cluster.client(other), 1, 4), Ok(5), "a replay undoes nothing");
    cluster.stop(other);
    assert!(store(cluster.client(leader), 1, 5).is_err(), "one member is no majority");

    cluster.stop(leader);
    cluster.start(absent);
    cluster.start(other);
    wait("it has caught up from the other's disk", || {
        cluster.supervise();
        versions(cluster.client(absent)) == [5]
    });
    cluster.stop_all();
}

#[test]
fn only_a_user_with_a_quota_of_users_can_fill_the_shared_settings() {
    let mut cluster = Cluster::new(1, 0, 4);
    cluster.start_all();
    let (leader, body) = (cluster.wait_leader(), cluster.transaction(1, 0, 1).body);
    let (client, chain, owner) = (cluster.client(leader), body.chain, body.author);
    let store = |number: usize| {
        let (name, value) = (number.to_string(), vec![0; VALUE_BYTES_MAX]);
        let entries = vec![Entry { name, version: 1, expires_ms: None, is_volatile: true, value }];
        let signature = key(1).sign(&Update::digest(chain, owner, &entries));
        let stored =
            client.shared_settings(owner, "none", &[], Some(&Update { entries, signature }));
        stored.err().map(|it| it.code().unwrap().to_owned())
    };
    let refused = (0..).find_map(|number| store(number).map(|code| (number, code)));
    assert_eq!(refused, Some((128, "settings_full".into())), "64 MiB");
    let quota = Operation::SetQuota { user: owner, resource: Resource::Users, limit: Some(10) };
    let quota = cluster.draft(0).operation(quota).sign(&key(0)).unwrap();
    assert_eq!(cluster.record(leader, &quota), Some(ResultCode::Ok));
    assert_eq!(store(128), None);
    cluster.stop_all();
}
