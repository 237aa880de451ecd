//! Access control over HTTP: every route for every kind of client, what a customer can read, and
//! the rows of private tables.

use crate::common::{HttpResponse, TestLedger, VSM, admin, request};
use kanjo_api::SubmitOutcome;
use kanjo_api::dry_run::DryRunRequest;
use kanjo_auth::audit::reader::AuditReader;
use kanjo_auth::routes::{ROUTES, Right, right_of};
use kanjo_auth::{ApiKey, AuthDir, ClientAuth, Credential, Credentials, Scope, Scopes};
use kanjo_client::{Client, Limits};
use kanjo_node::RunningNode;
use kanjo_types::money::Condition;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::{RIGHT_SELECT, RelationChange, TableGrant};
use kanjo_types::row::{RowChange, RowSelection, Value, relation_bounds, row_key};
use kanjo_types::{Amount, Hash, Operation, RelationId, TransactionId, UserId, WalletId};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

const SALARIES: RelationId = RelationId(1);
const SECRET: &str = "top secret";

pub struct Bank {
    pub ledger: TestLedger,
    pub node: RunningNode,
    pub admin: Client,
}

impl Bank {
    pub fn start() -> Self {
        Self::of(TestLedger::new(4))
    }

    pub fn of(ledger: TestLedger) -> Self {
        let node = ledger.start();
        Self { admin: admin(&ledger.data()), ledger, node }
    }

    pub fn edit(&self, change: impl FnOnce(&mut Credentials)) {
        let path = AuthDir::of(&self.ledger.data()).credentials();
        let mut file = Credentials::read(&path).unwrap();
        change(&mut file);
        file.write(&path).unwrap();
    }

    pub fn key(&self, name: &str, scopes: &[Scope], user: usize) -> ApiKey {
        let key = ApiKey::generate().unwrap();
        let credential = Credential::new(name, key.fingerprint(), Scopes::of(scopes));
        let users = vec![self.ledger.users[user]];
        self.edit(|file| file.add(Credential { users, ..credential }).unwrap());
        key
    }

    pub fn client(&self, key: Option<&ApiKey>) -> Client {
        let auth = ClientAuth { api_key: key.cloned(), ..ClientAuth::default() };
        Client::with_auth(self.node.url(), Limits::default(), &auth).unwrap()
    }

    pub fn send(&self, key: Option<&ApiKey>, method: &str, path: &str) -> HttpResponse {
        let bearer = key.map(|key| format!("Bearer {}", key.expose()));
        let headers: Vec<_> = bearer.iter().map(|it| ("authorization", it.as_str())).collect();
        request(self.node.address(), method, path, &headers, b"")
    }

    pub fn run(&self, author: usize, operations: Vec<Operation>) -> TransactionId {
        match self.admin.submit(&self.ledger.sign(author, operations)).unwrap() {
            SubmitOutcome::Recorded { id, result, .. } if result.is_ok() => id,
            outcome => panic!("{outcome:?}"),
        }
    }

    fn definition(&self) -> Hash {
        self.admin.record(Table::Relations, RowKey::relation(SALARIES)).unwrap().hash
    }

    fn grant(&self, to: Option<UserId>) {
        let grants = vec![TableGrant { to, rights: RIGHT_SELECT }];
        let (expected, change) = (self.definition(), RelationChange::SetGrants { grants }.into());
        self.run(0, vec![Operation::Define { relation: Some(SALARIES), expected, change }]);
    }

    /// Has user 0 create a private table, and write [`SECRET`] to it while paying user 1.
    fn write_secret(&self) -> TransactionId {
        let change = serde_json::json!({ "create": { "schema": "public", "name": "salaries", "kind": {
            "table": { "key": [0], "columns": [
                { "name": "id", "type": "integer", "not_null": true },
                { "name": "note", "type": "text" },
            ] },
        } } });
        let change = serde_json::from_value(change).unwrap();
        self.run(0, vec![Operation::Define { relation: None, expected: Hash::ZERO, change }]);
        let values = vec![Value::Integer(1), Value::Text(SECRET.to_owned())];
        let (definition, changes) = (self.definition(), vec![RowChange::Insert { values }]);
        let write = Operation::Write { relation: SALARIES, definition, changes };
        self.run(0, vec![write, self.ledger.transfer(0, 1, 5)])
    }
}

/// Returns the method, path and required scopes of every operation in the OpenAPI document.
fn documented(bank: &Bank) -> Vec<(String, String, serde_json::Value)> {
    let document = bank.send(None, "GET", "/v1/openapi.json").json();
    assert_eq!(document["components"]["securitySchemes"]["api_key"]["scheme"], "bearer");
    let paths = document["paths"].as_object().unwrap().iter();
    let operations = paths.flat_map(|(path, item)| {
        let described = |(method, operation): (&String, &serde_json::Value)| {
            (method.to_uppercase(), path.clone(), operation["security"][0]["api_key"].clone())
        };
        item.as_object().unwrap().iter().map(described).collect::<Vec<_>>()
    });
    operations.collect()
}

#[test]
fn every_route_requires_its_right_of_every_kind_of_client() {
    let bank = Bank::start();
    let routes = documented(&bank);
    let served: BTreeSet<_> = routes.iter().map(|(method, path, _)| (&**method, &**path)).collect();
    assert_eq!(served, ROUTES.iter().map(|(method, path, _)| (*method, *path)).collect());

    // `held` is `None` for a client that is not admitted at all.
    let walk = |key: Option<&ApiKey>, held: Option<Scopes>| {
        for (method, path, security) in &routes {
            let is_permitted = match right_of(method, path).unwrap() {
                Right::Open => true,
                Right::Public => held.is_some(),
                Right::Forward => held.is_some_and(|it| key.is_none() || it.has(Scope::Proxy)),
                Right::Scope(scope) => {
                    assert_eq!(security[0], scope.name(), "{path}");
                    held.is_some_and(|held| held.has(scope))
                }
            };
            // Handlers refuse these arguments as malformed, so nothing is done and no stream opens.
            let target = format!("{}?from=x", path.replace(['{', '}'], "-"));
            let mut status = 429;
            // There are more routes than the refusals that an address may cause at once.
            while status == 429 {
                status = bank.send(key, method, &target).status;
            }
            let refusal = if key.is_some() && held.is_some() { 403 } else { 401 };
            let found = Some(status).filter(|status| matches!(status, 401 | 403));
            assert_eq!(found, (!is_permitted).then_some(refusal), "{method} {path} with {held:?}");
        }
    };
    walk(None, Some(Scopes::of(&[Scope::Submit, Scope::ReadAll, Scope::Monitor])));
    for scope in Scope::ALL {
        walk(Some(&bank.key(scope.name(), &[scope], 0)), Some(Scopes::of(&[scope])));
    }
    let revoked = bank.key("revoked", &Scope::ALL, 0);
    bank.edit(|file| assert!(file.revoke("revoked", 1)));
    [None, Some(&revoked)].into_iter().for_each(|key| walk(key, None));
    bank.node.stop().unwrap();
}

/// Returns the paths that show a user's and its wallet's data.
fn paths_of(user: UserId, wallet: WalletId) -> Vec<String> {
    let state = RowKey::wallet_state(wallet, VSM).0;
    vec![
        format!("/v1/users/{user}"),
        format!("/v1/wallets/{wallet}"),
        format!("/v1/wallets/{wallet}/history"),
        format!("/v1/wallets/{wallet}/states/1"),
        format!("/v1/records/users/{user}/history"),
        format!("/v1/records/wallets/{wallet}"),
        format!("/v1/records/wallet_states/{state}"),
        format!("/v1/records/pending_payments?of={wallet}"),
        format!("/v1/records/bundles?of={user}"),
        format!("/v1/proofs/users/{user}"),
        format!("/v1/proofs/wallets/{wallet}"),
        format!("/v1/proofs/wallets/{wallet}/states/1"),
        format!("/v1/proofs/wallets/{wallet}/states/1?version=2"),
        format!("/v1/proofs/records/wallet_states/{state}"),
        format!("/v1/proofs/ranges?of=wallet_states.{state}.{state}"),
    ]
}

#[test]
fn a_customer_reads_its_own_data_and_cannot_tell_what_else_exists() {
    let bank = Bank::start();
    let (ledger, key) = (&bank.ledger, bank.key("one", &[Scope::Submit, Scope::ReadOwn], 1));
    let payroll = bank.run(0, vec![ledger.transfer(0, 2, 424_242), ledger.transfer(0, 1, 7)]);
    let foreign = bank.run(2, vec![ledger.transfer(2, 3, 9)]);
    let received = bank.run(2, vec![ledger.transfer(2, 1, 1)]);
    let get = |path: &str| bank.send(Some(&key), "GET", path);
    // Other customers' balances after the payroll, and its other line.
    let hidden = ["575751", "424242", "1424232"].map(|amount| format!("\"{amount}\""));
    for path in paths_of(ledger.users[1], ledger.wallets[1]) {
        let response = get(&path);
        assert_eq!(response.status, 200, "{path}: {}", response.text());
        assert!(!hidden.iter().any(|it| response.text().contains(it)), "{path}");
    }
    let of_transaction = |id: TransactionId| {
        ["transactions/ID", "proofs/transactions/ID", "transactions/ID/reversal-evidence"]
            .map(|path| format!("/v1/{}", path.replace("ID", &id.to_string())))
    };
    let all_of = |user, wallet, id| {
        let streams = [format!("/v1/stream/wallets/{wallet}")];
        [paths_of(user, wallet), of_transaction(id).into(), streams.into()].concat()
    };
    let absent = all_of(UserId([9; 16]), WalletId([9; 16]), TransactionId(Hash([9; 32])));
    for (path, absent) in all_of(ledger.users[2], ledger.wallets[2], foreign).iter().zip(&absent) {
        let (response, expected) = (get(path), get(absent));
        assert!(matches!(response.status, 403 | 404), "{path}: {}", response.text());
        assert_eq!(
            (response.status, response.text()),
            (expected.status, expected.text()),
            "{path}"
        );
    }
    let all = format!("/v1/proofs/ranges?of=wallet_states.{}.{}", RowKey::MIN.0, RowKey::MAX.0);
    assert_eq!([get(&all).status, get("/v1/records/schedules?of=1").status], [403; 2]);

    let client = bank.client(Some(&key));
    let view = client.transaction(payroll).unwrap();
    assert_eq!(view.transaction.body.operations, [ledger.transfer(0, 1, 7)]);
    assert_eq!((view.withheld_operations, view.rows.len()), (vec![0], 1));
    assert_eq!(client.proof_of_transaction(payroll).unwrap_err().code(), Some("forbidden"));
    assert!(client.proof_of_transaction(received).is_ok() && client.proof_of_token(VSM).is_ok());
    assert_eq!(client.transaction(received).unwrap().rows.len(), 1);
    let known = client.outcomes(&[foreign, received]).unwrap();
    assert_eq!(known.into_keys().collect::<Vec<_>>(), [received]);
    assert!(client.block(view.height).unwrap().transactions.is_empty());
    assert_eq!(bank.admin.transaction(payroll).unwrap().rows.len(), 3);
    bank.node.stop().unwrap();
}

#[test]
fn the_rows_of_a_table_need_select_on_every_route() {
    let bank = Bank::start();
    let id = bank.write_secret();
    let (row, (from, to)) =
        (row_key(SALARIES, &[Value::Integer(1)]).unwrap().0, relation_bounds(SALARIES));
    let paths = [
        format!("/v1/records/rows/{row}"),
        format!("/v1/records/rows/{row}/history"),
        format!("/v1/proofs/records/rows/{row}"),
        format!("/v1/proofs/ranges?of=rows.{}.{}", from.0, to.0),
        format!("/v1/transactions/{id}"),
        format!("/v1/proofs/transactions/{id}"),
        format!("/v1/transactions/{id}/reversal-evidence"),
        format!("/v1/proofs/wallets/{}/states/1?version=2", bank.ledger.wallets[1]),
    ];
    let raw = [
        format!("/v1/proofs/ranges?of=rows.{}.{}", RowKey::MIN.0, RowKey::MAX.0),
        "/v1/feed/rows".to_owned(),
        "/v1/feed/blocks".to_owned(),
    ];
    let showing = |key: Option<&ApiKey>, paths: &[String]| {
        paths.iter().filter(|path| bank.send(key, "GET", path).text().contains(SECRET)).count()
    };
    let counts = |key: Option<&ApiKey>| (showing(key, &paths), showing(key, &raw));
    assert_eq!(counts(None), (0, 0), "an anonymous client on a default ledger");
    let absent = row_key(SALARIES, &[Value::Integer(2)]).unwrap().0;
    assert_eq!(bank.send(None, "GET", &format!("/v1/proofs/records/rows/{absent}")).status, 403);

    let reader = bank.key("reader", &[Scope::ReadAll], 2);
    assert_eq!(counts(Some(&reader)), (0, 0));
    assert_eq!(counts(Some(&bank.key("payee", &[Scope::ReadOwn], 1))), (0, 0));
    // The evidence for a reversal has only wallet states.
    let with_rows = paths.len() - 1;
    assert_eq!(counts(Some(&bank.key("owner", &[Scope::ReadAll], 0))), (with_rows, 0));
    assert_eq!(counts(Some(&bank.key("replica", &[Scope::Replicate], 2))), (with_rows, raw.len()));
    for (to, expected) in [(Some(2), with_rows), (Some(3), 0), (None, with_rows)] {
        bank.grant(to.map(|user: usize| bank.ledger.users[user]));
        assert_eq!(counts(Some(&reader)), (expected, 0), "granted to {to:?}");
    }
    bank.node.stop().unwrap();
}

#[test]
fn conditions_cannot_probe_what_the_client_may_not_read() {
    let bank = Bank::start();
    bank.write_secret();
    let ledger = &bank.ledger;
    let submit = |key: Option<&ApiKey>, author, condition: Operation| {
        let signed = ledger.sign(author, vec![condition]);
        bank.client(key).submit(&signed).err().and_then(|error| error.code().map(str::to_owned))
    };
    let forbidden = Some("forbidden".to_owned());
    let rows = || Operation::RequireUnchanged {
        relation: SALARIES,
        height: 0,
        rows: vec![RowSelection::all()],
    };
    assert_eq!([submit(None, 1, rows()), submit(None, 0, rows())], [forbidden.clone(), None]);
    let rich = |n: usize| Operation::Require {
        condition: Condition::BalanceAtLeast {
            wallet: ledger.wallets[n],
            token: VSM,
            amount: Amount(1),
        },
    };
    assert_eq!(submit(None, 1, rich(2)), None);
    let key = bank.key("one", &[Scope::Submit, Scope::ReadOwn], 1);
    assert_eq!([submit(Some(&key), 1, rich(2)), submit(Some(&key), 1, rich(1))], [forbidden, None]);

    // Nobody signs a dry run, so the privileges of its author give its client none.
    let key = row_key(SALARIES, &[Value::Integer(1)]).unwrap();
    let condition = Condition::RowIs { relation: SALARIES, key, hash: Hash::ZERO };
    let (author, operations) = (ledger.users[0], vec![Operation::Require { condition }]);
    let probe = DryRunRequest { author, operations };
    let [staff, owner] = [("staff", 1), ("owner", 0)]
        .map(|(name, user)| bank.client(Some(&bank.key(name, &[Scope::ReadAll], user))));
    assert_eq!(staff.dry_run(&probe).unwrap_err().code(), Some("forbidden"));
    assert_eq!(owner.dry_run(&probe).unwrap().failed_operation, Some(0));
    bank.node.stop().unwrap();
}

#[test]
fn revocation_ends_a_stream_and_the_logs_say_who_did_what() {
    let bank = Bank::start();
    let (ledger, key) = (&bank.ledger, bank.key("one", &[Scope::ReadOwn], 1));
    let client = bank.client(Some(&key));
    let mut events = client.stream_wallet(ledger.wallets[1], None).unwrap();
    bank.run(0, vec![ledger.transfer(0, 1, 1)]);
    assert!(events.next().unwrap().is_ok());
    assert!(client.wallet(ledger.wallets[2]).is_err() && client.leave("node-1").is_err());
    assert_eq!(bank.admin.leave("node-1").unwrap_err().code(), Some("standalone"));
    bank.edit(|file| assert!(file.revoke("one", 1)));
    bank.run(0, vec![ledger.transfer(0, 1, 1)]);
    assert!(events.next().unwrap().is_err(), "no event after the revocation");

    let Bank { ledger, node, .. } = bank;
    node.stop().unwrap();
    let dir = AuthDir::of(&ledger.data());
    let entries = AuditReader::open(&dir.audit()).unwrap().map(Result::unwrap);
    let line = |it: kanjo_auth::audit::reader::AuditEntry| {
        format!("{} {} {}\n", it.event, it.role.unwrap_or_default(), it.detail.unwrap_or_default())
    };
    let audit: String = entries.map(line).collect();
    for expected in [
        "credentials  created one: read-own".to_owned(),
        format!("refused one GET /v1/wallets/{}", ledger.wallets[2]),
        "refused one POST /v1/cluster/leave".to_owned(),
        "admin local-admin POST /v1/cluster/leave\n".to_owned(),
        "admin_result local-admin POST /v1/cluster/leave: 409".to_owned(),
        "credentials  revoked one".to_owned(),
    ] {
        assert!(audit.contains(&expected), "{expected}\n{audit}");
    }
    let access = std::fs::read_to_string(dir.access_log()).unwrap();
    // The client has checked the node's build before.
    let first = access.lines().find(|line| !line.contains("GET /v1/status")).unwrap();
    let first: serde_json::Value = serde_json::from_str(first).unwrap();
    assert_eq!(first["request"], format!("GET /v1/stream/wallets/{}", ledger.wallets[1]));
    assert_eq!((&first["name"], &first["status"]), (&"one".into(), &200.into()));
    assert_eq!(first["address"], IpAddr::V4(Ipv4Addr::LOCALHOST).to_string());
    assert!(!access.contains("kanjo_sk_") && !audit.contains("kanjo_sk_"));
}
