//! Tests of credentials, the gate and its logs, without a network.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod replication;
mod shared_settings;

use kanjo_auth::audit::reader::{AuditEntry, AuditReader};
use kanjo_auth::pki::Authority;
use kanjo_auth::routes::{NoRoute, ROUTES, Right, right_of};
use kanjo_auth::{AccessConfig, ApiKey, AuthDir, AuthError};
use kanjo_auth::{Credential, Credentials, Denial};
use kanjo_auth::{Gate, ON_BEHALF_OF_HEADER, Pass, Peer, Principal, SERVICE_HEADER, Scope, Scopes};
use kanjo_types::UserId;
use proptest::prelude::*;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

const LOCAL: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

struct Server {
    data: tempfile::TempDir,
    gate: Arc<Gate>,
}

fn edit(data: &Path, change: impl FnOnce(&mut Credentials)) {
    let path = AuthDir::create(data).unwrap().credentials();
    let mut file = Credentials::read(&path).unwrap();
    change(&mut file);
    file.write(&path).unwrap();
}

fn credential(name: &str, key: &ApiKey, scopes: &[Scope]) -> Credential {
    let users = vec![UserId([1; 16])];
    Credential { users, ..Credential::new(name, key.fingerprint(), Scopes::of(scopes)) }
}

/// Adds a credential, and returns its `Authorization` header.
fn add(data: &Path, name: &str, scopes: &[Scope]) -> String {
    let key = ApiKey::generate().unwrap();
    edit(data, |file| file.add(credential(name, &key, scopes)).unwrap());
    format!("Bearer {}", key.expose())
}

fn open(data: &Path, listen: &str) -> Result<Arc<Gate>, AuthError> {
    let config = AccessConfig { hosts: vec!["proxy.example".to_owned()], ..Default::default() };
    Gate::for_node(data, listen.parse().unwrap(), &config).map(Arc::new)
}

impl Server {
    fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        Self { gate: open(data.path(), "127.0.0.1:1").unwrap(), data }
    }

    fn add(&self, name: &str, scopes: &[Scope]) -> String {
        add(self.data.path(), name, scopes)
    }

    fn send(&self, line: &str, headers: &[(&str, &str)]) -> Result<(Principal, Pass), Denial> {
        let (method, target) = line.split_once(' ').unwrap();
        let mut request = http::Request::builder().method(method).uri(target);
        if !headers.iter().any(|(name, _)| *name == "host") {
            request = request.header("host", "127.0.0.1:1");
        }
        let request = headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
        let (mut parts, ()) = request.body(()).unwrap().into_parts();
        let pass = self.gate.admit(&mut parts, &Peer::new(LOCAL, (LOCAL, 8480).into(), None))?;
        assert!(!parts.headers.contains_key("authorization"), "a handler could pass the key on");
        Ok((parts.extensions.remove().unwrap(), pass))
    }

    fn status(&self, headers: &[(&str, &str)]) -> Result<Principal, Denial> {
        self.send("GET /v1/status", headers).map(|(principal, _)| principal)
    }

    fn audit_log(&self) -> Vec<AuditEntry> {
        self.gate.close();
        let dir = AuthDir::of(self.data.path()).audit();
        AuditReader::open(&dir).unwrap().collect::<Result<_, _>>().unwrap()
    }
}

#[test]
fn anonymous_requests_end_with_the_first_client_credential_and_never_return() {
    let server = Server::start();
    let (anonymous, stream) = server.send("GET /v1/stream/blocks", &[]).unwrap();
    assert_eq!((anonymous.name(), anonymous.users()), (None, &[][..]));
    for line in ["POST /v1/cluster/leave", "GET /v1/admin/anything", "GET /v1/feed/blocks"] {
        assert_eq!(server.send(line, &[]).err(), Some(Denial::NoCredential), "{line}");
    }
    let relayed = server.status(&[("x-forwarded-for", "192.0.2.1")]);
    assert_eq!(relayed, Err(Denial::NoCredential));
    let unknown = format!("Bearer {}", ApiKey::generate().unwrap().expose());
    for wrong in [&unknown, "Bearer", "Basic YTpi"] {
        assert_eq!(server.status(&[("authorization", wrong)]), Err(Denial::UnknownCredential));
    }
    let stranger = [("authorization", unknown.as_str()), (SERVICE_HEADER, "1")];
    assert_eq!(server.status(&stranger), Ok(anonymous), "a member that this one does not know");

    server.add("member", &[Scope::Proxy, Scope::Submit]);
    assert!(server.status(&[]).is_ok() && stream.is_valid());
    server.add("shop", &[Scope::Submit]);
    assert!(server.status(&[]).is_err() && server.status(&stranger).is_err() && !stream.is_valid());
    fs::remove_file(AuthDir::of(server.data.path()).credentials()).unwrap();
    std::thread::sleep(kanjo_auth::FILE_CHECK_INTERVAL);
    assert_eq!(server.status(&[]), Err(Denial::NoCredential));
    assert!(server.send("GET /health/ready", &[]).is_ok());
}

#[test]
fn revocation_expiry_and_an_unusable_file_take_effect_at_once() {
    let server = Server::start();
    let (shop, bank) =
        (server.add("shop", &[Scope::ReadOwn]), server.add("bank", &[Scope::Submit]));
    let (_, stream) = server.send("GET /v1/stream/blocks", &[("authorization", &shop)]).unwrap();
    let expired = ApiKey::generate().unwrap();
    edit(server.data.path(), |file| {
        let expires_ms = Some(kanjo_auth::now_ms());
        file.add(Credential { expires_ms, ..credential("old", &expired, &[Scope::Submit]) })
            .unwrap();
    });
    let refused = server.status(&[("authorization", expired.header().to_str().unwrap())]);
    assert_eq!(refused, Err(Denial::Inactive("old".to_owned(), "expired")));
    assert!(stream.is_valid());
    edit(server.data.path(), |file| assert!(file.revoke("shop", 1)));
    assert!(!stream.is_valid() && server.status(&[("authorization", &shop)]).is_err());

    let dir = AuthDir::of(server.data.path());
    let admin = ApiKey::read(&dir.admin_key()).unwrap().header();
    fs::set_permissions(dir.credentials(), fs::Permissions::from_mode(0o666)).unwrap();
    std::thread::sleep(kanjo_auth::FILE_CHECK_INTERVAL);
    assert_eq!(server.status(&[("authorization", &bank)]), Err(Denial::CredentialsUnavailable));
    assert!(server.status(&[("authorization", admin.to_str().unwrap())]).is_ok());
    fs::set_permissions(dir.credentials(), fs::Permissions::from_mode(0o600)).unwrap();
    assert!(server.status(&[("authorization", &bank)]).is_ok());
    fs::write(dir.credentials(), r#"{"credentials": [], "allow": true}"#).unwrap();
    std::thread::sleep(kanjo_auth::FILE_CHECK_INTERVAL);
    assert_eq!(server.status(&[]), Err(Denial::CredentialsUnavailable));
    let log = server.audit_log();
    assert!(
        log.iter().any(|it| it.detail.as_ref().is_some_and(|it| it.starts_with("revoked shop")))
    );
}

#[test]
fn only_a_proxy_acts_for_others() {
    let server = Server::start();
    let proxy = server.add("gateway", &[Scope::Proxy, Scope::ReadAll, Scope::Administer]);
    let admin = server.add("admin", &[Scope::Replicate, Scope::Administer]);
    let header = |client: Principal| client.on_behalf_of().to_str().unwrap().to_owned();
    let (key, address) = (ApiKey::generate().unwrap(), "192.0.2.7".parse().unwrap());
    let root = header(Principal::of(&credential("root", &key, &Scope::ALL), address));
    let as_root = |key| server.status(&[("authorization", key), (ON_BEHALF_OF_HEADER, &root)]);
    assert_eq!(as_root(&admin), Err(Denial::Scope(Scope::Proxy)));
    let client = as_root(&proxy).unwrap();
    assert_eq!((client.name(), client.via()), (Some("root"), Some("gateway")));
    assert_eq!(client.address(), address);
    let held: Vec<Scope> = Scope::ALL.into_iter().filter(|scope| client.has(*scope)).collect();
    assert_eq!(held, [Scope::ReadOwn, Scope::ReadAll]);

    let anonymous = header(Principal::anonymous(LOCAL));
    let relayed = server.status(&[("authorization", &proxy), (ON_BEHALF_OF_HEADER, &anonymous)]);
    assert_eq!(relayed, Err(Denial::NoCredential));
    server.add("root", &[Scope::Submit]);
    edit(server.data.path(), |file| assert!(file.revoke("root", 1)));
    assert_eq!(as_root(&proxy), Err(Denial::Inactive("root".to_owned(), "revoked")));

    let open = Server::start();
    let unknown = [("authorization", proxy.as_str()), (SERVICE_HEADER, "1")];
    let named = [(ON_BEHALF_OF_HEADER, root.as_str())];
    assert!(open.status(&named).is_err() && open.status(&[&unknown[..], &named].concat()).is_err());
    let anonymous_at = |address: &str| {
        let named = header(Principal::anonymous(address.parse().unwrap()));
        open.status(&[(ON_BEHALF_OF_HEADER, &named)]).map(|it| it.address().to_string())
    };
    assert_eq!(anonymous_at("127.0.0.9").unwrap(), "127.0.0.9");
    assert_eq!(anonymous_at("192.0.2.7"), Err(Denial::Scope(Scope::Proxy)));
}

#[test]
fn foreign_hosts_and_cross_site_requests_are_refused() {
    let server = Server::start();
    for host in ["localhost", "LOCALHOST:8480", "127.0.0.9:1", "[::1]:1", "proxy.example"] {
        assert!(server.status(&[("host", host)]).is_ok(), "{host}");
    }
    for host in ["evil.example", "localhost.evil.example", "evil@localhost", "10.0.0.1", ""] {
        assert_eq!(server.status(&[("host", host)]), Err(Denial::Host), "{host}");
    }
    assert_eq!(server.status(&[("host", "localhost"), ("host", "evil")]), Err(Denial::Host));
    assert_eq!(server.send("GET http://evil/v1/status", &[]).err(), Some(Denial::Host));
    assert!(server.status(&[("origin", "http://127.0.0.1:1"), ("sec-fetch-site", "none")]).is_ok());
    for header in [
        ("origin", "http://127.0.0.1:2"),
        ("origin", "https://evil.example"),
        ("origin", "null"),
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-site", "same-site"),
    ] {
        assert_eq!(server.status(&[header]), Err(Denial::CrossSite), "{header:?}");
    }
}

#[test]
fn only_the_exact_allowed_origin_is_admitted_and_it_gains_no_rights() {
    let data = tempfile::tempdir().unwrap();
    let open = |origin: &str| {
        let config = AccessConfig { origins: vec![origin.to_owned()], ..Default::default() };
        Gate::for_node(data.path(), "127.0.0.1:1".parse().unwrap(), &config).map(Arc::new)
    };
    let urls = ["*.example", "a.example/", "a.example:443", "a.example:", "A.example", "u@a", ""];
    for wrong in
        urls.map(|it| format!("https://{it}")).into_iter().chain(["*".into(), "null".into()])
    {
        assert!(matches!(open(&wrong), Err(AuthError::NotAnOrigin(_))), "{wrong}");
    }
    assert!(open("http://[::1]:5173").is_ok());
    let server = Server { gate: open("https://app.example").unwrap(), data };
    let page = [("origin", "https://app.example"), ("sec-fetch-site", "cross-site")];
    assert!(server.status(&page).is_ok());
    for other in ["http://app.example", "https://app.example:1", "https://app.example.evil", "null"]
    {
        assert_eq!(server.status(&[("origin", other)]), Err(Denial::CrossSite), "{other}");
        assert_eq!(server.status(&[page[0], ("origin", other)]), Err(Denial::CrossSite));
    }
    server.add("shop", &[Scope::Submit]);
    assert_eq!(server.status(&page), Err(Denial::NoCredential));
}

#[test]
fn an_address_that_others_reach_needs_tls_and_credentials() {
    let data = tempfile::tempdir().unwrap();
    assert!(matches!(open(data.path(), "0.0.0.0:1"), Err(AuthError::TlsRequired(_))));
    let dir = AuthDir::of(data.path());
    Authority::open(&dir).unwrap().issue(&dir, &["ledger.example".to_owned()], 1).unwrap();
    assert!(matches!(open(data.path(), "[::]:1"), Err(AuthError::CredentialsRequired(_))));
    let member = add(data.path(), "member", &[Scope::Proxy]);
    let server = Server { gate: open(data.path(), "0.0.0.0:1").unwrap(), data };
    assert_eq!(server.status(&[]), Err(Denial::NoCredential), "also from this machine");
    assert!(server.status(&[("host", "ledger.example"), ("authorization", &member)]).is_ok());
    let listen = "0.0.0.0:1".parse().unwrap();
    let gateway = Gate::for_gateway(Some(server.data.path()), listen, &AccessConfig::default());
    assert!(matches!(gateway, Err(AuthError::ServiceKeyRequired)));
}

#[test]
fn a_flood_of_refusals_is_counted_and_hides_nothing() {
    let server = Server::start();
    let shop = server.add("shop", &[Scope::Submit]);
    let in_url = format!("GET /v1/status?key={}", &shop[7..]);
    let stolen = server.add("stolen", &[Scope::Submit]);
    edit(server.data.path(), |file| assert!(file.revoke("stolen", 1)));
    let started = std::time::Instant::now();
    (0..5_000).for_each(|_| assert!(server.send(&in_url, &[]).is_err()));
    assert!(server.send("POST /v1/cluster/leave", &[("authorization", &shop)]).is_err());
    assert!(server.status(&[("authorization", &stolen)]).is_err());
    let (log, windows) = (server.audit_log(), started.elapsed().as_secs() as usize / 60 + 1);
    assert!(log.len() < 70 * windows, "{} entries", log.len());
    for name in ["shop", "stolen"] {
        assert!(log.iter().any(|it| it.event == "refused" && it.role.as_deref() == Some(name)));
    }
    let text = serde_json::to_string(&log).unwrap();
    assert!(
        text.contains("more requests within a minute") && !text.contains(&shop[16..]),
        "{text}"
    );
    assert_eq!(server.gate.refusals(), 5_002);
}

#[test]
fn directories_become_private_but_a_shared_one_is_left_alone() {
    let parent = tempfile::tempdir().unwrap();
    for (mode, expected) in [(0o755, 0o700), (0o1777, 0o1777)] {
        let data = parent.path().join(format!("{mode:o}"));
        fs::create_dir(&data).unwrap();
        fs::set_permissions(&data, fs::Permissions::from_mode(mode)).unwrap();
        assert_eq!(open(&data, "127.0.0.1:1").is_ok(), expected == 0o700);
        assert_eq!(fs::metadata(&data).unwrap().permissions().mode() & 0o7777, expected);
    }
}

#[test]
fn invalid_and_duplicate_credentials_are_refused() {
    let (mut file, key) = (Credentials::default(), ApiKey::generate().unwrap());
    let other = |name| credential(name, &ApiKey::generate().unwrap(), &[Scope::ReadOwn]);
    file.add(credential("shop", &key, &[Scope::Submit])).unwrap();
    assert!(file.revoke("shop", 1));
    for wrong in [
        other("shop"),
        other("local-admin"),
        other("../a"),
        other(""),
        credential("twin", &key, &[Scope::Submit]),
        Credential { users: Vec::new(), ..other("nobody") },
        Credential { scopes: Scopes::of(&[]), ..other("nothing") },
    ] {
        assert!(file.add(wrong.clone()).is_err(), "{wrong:?}");
    }
    let stored = format!("{} {key:?}", serde_json::to_string(&file).unwrap());
    assert!(file.all().len() == 1 && !stored.contains(&key.expose()[9..]));
}

#[test]
fn only_listed_paths_have_a_right() {
    for (method, pattern, right) in ROUTES {
        assert_eq!(right_of(method, pattern), Ok(*right), "{pattern} is shadowed");
    }
    assert_eq!(right_of("HEAD", "/metrics"), Ok(Right::Scope(Scope::Monitor)));
    assert_eq!(right_of("GET", "/v1/cluster/leave"), Err(NoRoute::Method));
    for path in ["/", "/sw.js", "/assets/index-1a.js"] {
        assert_eq!(right_of("GET", path), Ok(Right::Open));
        assert_eq!(right_of("POST", path), Err(NoRoute::Path));
    }
    for path in ["/assets/../v1/status", "/v1/a.js", "/assets/"] {
        assert_eq!(right_of("GET", path), Err(NoRoute::Path), "{path}");
    }
    for path in ["/v1/status/", "//v1/status", "/v1/wallets/", "/health/live/../../metrics"] {
        assert_eq!(right_of("GET", path), Err(NoRoute::Path), "{path}");
    }
}

proptest! {
    #[test]
    fn a_proxy_never_adds_a_right(
        of_proxy in prop::sample::subsequence(Scope::ALL.to_vec(), 0..=7),
        of_client in prop::sample::subsequence(Scope::ALL.to_vec(), 0..=7),
    ) {
        let key = ApiKey::generate().unwrap();
        let [proxy, client] = [of_proxy, of_client].map(|it| Principal::of(&credential("a", &key, &it), LOCAL));
        let passed = proxy.client_in(client.on_behalf_of().as_bytes());
        prop_assert_eq!(passed.is_some(), proxy.has(Scope::Proxy));
        for (passed, scope) in passed.iter().flat_map(|it| Scope::ALL.map(|scope| (it, scope))) {
            let is_passed_on = !matches!(scope, Scope::Administer | Scope::Proxy);
            prop_assert_eq!(passed.has(scope), is_passed_on && proxy.has(scope) && client.has(scope));
        }
    }
}
