//! Moves the ledgers of each release, and those of genesis version 1, to new ledgers with
//! `kanjo export` and `kanjo import`, and compares what both answer.

use crate::releases::hash_tree;
use kanjo_client::ServiceClient;
use kanjo_compatibility::{Fixture, admin_client, connection};
use kanjo_harness::{RunningProcess, wait};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;

/// Answers by their paths.
type Answers = BTreeMap<String, Value>;

/// The members of answers that a move must keep.
const ENTRY: [&str; 12] = [
    "time_ms",
    "value_date",
    "account",
    "direction",
    "amount",
    "kind",
    "counterparty",
    "reference",
    "label",
    "booked",
    "balance",
    "refunded_payment",
];
const STATEMENT: [&str; 4] = ["opening_booked", "total_debits", "total_credits", "closing_booked"];
const BALANCE: [&str; 5] = ["token", "booked", "overdraft", "terms", "category"];
const LINE: [&str; 5] = ["account", "category", "label", "debit", "credit"];

/// Returns an answer with the names that every build would give its members.
fn normalised(value: &Value) -> Value {
    let name = |name: &str| match name.strip_suffix("_minor").unwrap_or(name) {
        "opening_balance" => "opening_booked".to_owned(),
        "closing_balance" => "closing_booked".to_owned(),
        name => name.to_owned(),
    };
    match value {
        Value::Array(items) => items.iter().map(normalised).collect(),
        Value::Object(members) => {
            Value::Object(members.iter().map(|(it, value)| (name(it), normalised(value))).collect())
        }
        other => other.clone(),
    }
}

fn picked(value: &Value, names: &[&str]) -> Value {
    let member = |name: &&str| ((*name).to_owned(), value.get(*name).expect(name).clone());
    Value::Object(names.iter().map(member).collect::<Map<_, _>>())
}

fn each_picked(list: &Value, names: &[&str]) -> Vec<Value> {
    list.as_array().unwrap().iter().map(|it| picked(it, names)).collect()
}

/// Returns what must be the same in the answer to `path` after a move.
fn kept(path: &str, answer: &Value) -> Option<Value> {
    let answer = normalised(answer);
    if path.contains("/statement") {
        assert_eq!(answer["next_cursor"], Value::Null, "{path} has one page");
        Some(json!([picked(&answer, &STATEMENT), each_picked(&answer["entries"], &ENTRY)]))
    } else if path.starts_with("/v1/wallets/") {
        let balances = each_picked(&answer["balances"], &BALANCE);
        Some(json!([picked(&answer, &["owner", "label", "closed"]), balances]))
    } else if path.starts_with("/v1/trial-balance") && path.contains("date") {
        let lines = each_picked(&answer["lines"], &LINE);
        Some(json!([picked(&answer, &["digest", "closed_with", "total_credit"]), lines]))
    } else if path.starts_with("/v1/trial-balance") {
        // What was on hold has been released.
        let is_others =
            |it: &Value| !["balance", "reserved"].map(Value::from).contains(&it["account"]);
        let lines: Vec<_> =
            each_picked(&answer["lines"], &LINE).into_iter().filter(is_others).collect();
        Some(json!([answer["categories"], answer["total_credit"], lines]))
    } else {
        None
    }
}

/// A new ledger that has imported the export in the directory `export`.
pub struct Moved {
    pub node: RunningProcess,
    pub url: String,
    pub client: ServiceClient,
    /// The new ids by the old ones.
    ids: HashMap<String, String>,
}

impl Moved {
    pub fn new(fixture: &Fixture) -> Self {
        Self::with(fixture, &[], "")
    }

    /// Runs `commands` before it starts the node, with further `options`.
    pub fn with(fixture: &Fixture, commands: &[&str], options: &str) -> Self {
        fixture.cli("key new mover --no-passphrase");
        fixture.cli("init new --empty --operator mover --contracts operators");
        commands.iter().for_each(|it| _ = fixture.cli(it));
        let node = fixture.serve(&format!("node --data new --listen 127.0.0.1:0 {options}"));
        let url = connection(&fixture.path("new")).0;
        fixture.cli(&format!("import export --node {url}"));
        let list = fs::read_to_string(fixture.path("export/new-ids.csv")).unwrap();
        let pair = |line: &str| {
            let cells: Vec<_> = line.split(',').collect();
            (cells[1].to_owned(), cells[2].to_owned())
        };
        let ids = list.lines().skip(1).map(pair).collect();
        Self { node, url, client: admin_client(&fixture.path("new")), ids }
    }

    pub fn with_new_ids(&self, text: &str) -> String {
        let words = text.split_inclusive(|it: char| !it.is_ascii_alphanumeric());
        let replaced = words.map(|word| {
            let id = word.trim_end_matches(|it: char| !it.is_ascii_alphanumeric());
            self.ids.get(id).map_or(word.to_owned(), |new| word.replace(id, new))
        });
        replaced.collect()
    }

    pub fn get(&self, path: &str) -> Value {
        let mut answer = None;
        wait(path, || {
            let found = self.client.get_json(path);
            answer = Some(found).filter(|it| !it.as_ref().is_err_and(|it| it.is_temporary()));
            answer.is_some()
        });
        answer.unwrap().unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    /// Asserts that it has the balances, statements and trial balances among `answers`.
    fn assert_equals(&self, answers: &Answers) {
        let mut count = 0;
        for (path, answer) in answers {
            let answer = serde_json::from_str(&self.with_new_ids(&answer.to_string())).unwrap();
            let Some(expected) = kept(path, &answer) else { continue };
            let found = kept(path, &self.get(&self.with_new_ids(path))).unwrap();
            assert_eq!(format!("{found:#}"), format!("{expected:#}"), "{path}");
            count += 1;
        }
        assert!(count > 10, "{count} answers were compared");
    }

    /// Asserts that its books add up, and that its stopped node passes the audit and starts again.
    pub fn assert_verifies(self, fixture: &Fixture) {
        for token in self.get("/v1/tokens").as_array().unwrap() {
            if self.client.get(&format!("/v1/books?token={}", token["id"])).is_ok() {
                let options = "--genesis new/genesis.json --api-key-file new/auth/admin.key";
                let (url, token) = (&self.url, &token["id"]);
                fixture.cli(&format!("books verify --token {token} --node {url} {options}"));
            }
        }
        self.node.stop();
        fixture.cli("verify --data new");
        // Without its store, a node derives its state from the blocks.
        fs::remove_dir_all(fixture.path("new/state")).unwrap();
        fixture.serve("node --data new --listen 127.0.0.1:0").stop();
    }
}

/// Asks a node for each wallet, statement and trial balance.
fn ask(client: &ServiceClient) -> Answers {
    let mut answers = Answers::new();
    let mut get = |path: String| {
        let mut answer = client.get_json::<Value>(&path);
        wait(&path, || {
            if answer.as_ref().is_err_and(|it| it.is_temporary()) {
                answer = client.get_json(&path);
            }
            answer.is_ok()
        });
        answers.entry(path).or_insert(answer.unwrap()).clone()
    };
    for wallet in get("/v1/wallets?limit=256".to_owned())["wallets"].as_array().unwrap() {
        let path = format!("/v1/wallets/{}", wallet["id"].as_str().unwrap());
        for balance in get(path.clone())["balances"].as_array().unwrap() {
            for dates in ["", "&from=2024-12-10&to=2025-01-01", "&from=2025-01-02"] {
                get(format!("{path}/statement?token={}&limit=1000{dates}", balance["token"]));
            }
        }
    }
    for token in get("/v1/tokens".to_owned()).as_array().unwrap() {
        for date in ["", "&date=2024-12-31", "&date=2025-01-01", "&date=2025-01-03"] {
            get(format!("/v1/trial-balance?token={}{date}", token["id"]));
        }
    }
    answers
}

/// Exports from the running node in `data`.
pub fn export_from(fixture: &Fixture, data: &std::path::Path) {
    let (url, key) = (connection(data).0, data.join("auth/admin.key"));
    fixture.cli(&format!(
        "export export --leave-behind --node {url} --api-key-file {}",
        key.display()
    ));
}

fn assert_moves(fixture: &Fixture, ledger: &str) {
    let (running, data) = (fixture.start(ledger), fixture.nodes(ledger).remove(0));
    export_from(fixture, &data);
    let answers = ask(&admin_client(&data));
    running.stop();
    let moved = Moved::new(fixture);
    moved.assert_equals(&answers);

    // A ledger that has moved can move again.
    fs::remove_dir_all(fixture.path("export")).unwrap();
    export_from(fixture, &fixture.path("new"));
    let answers = ask(&moved.client);
    moved.assert_verifies(fixture);
    fs::remove_dir_all(fixture.path("new")).unwrap();
    fs::remove_file(fixture.path("home/keys/mover.json")).unwrap();
    Moved::new(fixture).assert_equals(&answers);
}

#[test]
fn a_financial_zone_of_each_release_moves() {
    Fixture::all().for_each(|fixture| assert_moves(&fixture, "financial"));
}

#[test]
fn a_business_zone_of_each_release_moves() {
    Fixture::all().for_each(|fixture| assert_moves(&fixture, "business"));
}

/// Serves what the build of genesis version 1 has answered about a ledger.
fn serve_earlier_answers(fixture: &Fixture, ledger: &str) -> (String, Answers) {
    let recorded = fixture.records(&format!("answers/{ledger}.jsonl")).into_iter();
    let answers: Answers = recorded
        .map(|it| (it["path"].as_str().unwrap().to_owned(), it["answer"].clone()))
        .collect();
    let (listener, served) = (TcpListener::bind("127.0.0.1:0").unwrap(), answers.clone());
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let path = head[0].strip_prefix("GET ").expect("an export only reads");
            let body = &served[path.strip_suffix(" HTTP/1.1").unwrap()];
            write!(stream, "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{body}").unwrap();
        }
    });
    // That build had no statements by value date.
    let asked =
        |path: String| if path.contains("/statement") { path + "&by=booking_date" } else { path };
    (url, answers.into_iter().map(|(path, answer)| (asked(path), answer)).collect())
}

#[test]
fn a_financial_zone_of_genesis_version_1_moves() {
    let fixture = Fixture::of_earlier_build();
    let (url, answers) = serve_earlier_answers(&fixture, "financial");
    let export = format!("export export --node {url} --api-key-file keys/financial.key");
    let listed = fixture.try_cli(&export).unwrap_err();
    for kind in ["hold", "schedule", "netting", "zone", "bridge", "contract", "foreign_key"] {
        assert!(listed.contains(&format!("\"kind\": \"{kind}\"")), "{kind}: {listed}");
    }
    assert!(!fixture.path("export").exists());
    fixture.cli(&format!("{export} --leave-behind"));
    let moved = Moved::new(&fixture);
    moved.assert_equals(&answers);

    // The old ledger counted these reversals by transaction.
    let reversed = moved.get("/v1/payments?status=reversed&token=EUR")["payments"].clone();
    let amounts = each_picked(&normalised(&reversed), &["amount", "reversed"]);
    assert!(amounts.contains(&json!({ "amount": "2000", "reversed": "2000" })), "{amounts:?}");
    let frozen = moved.get("/v1/tokens/USD")["frozen"].clone();
    assert_eq!(frozen["direction"], "both", "its bridge has stayed behind");
    assert_eq!(moved.get("/v1/tokens/YEN")["policy"]["amendments"], "nothing");
    moved.assert_verifies(&fixture);
}

/// Exports a stopped node's directory with `program` as the old build, and moves it.
fn assert_moves_with(fixture: &Fixture, ledger: &str, program: &str, answers: &Answers) {
    let before = hash_tree(&fixture.path("ledgers"));
    let old = format!("--old-data ledgers/{ledger}/node --old-build {program}");
    fixture.cli(&format!("export export --leave-behind {old}"));
    assert_eq!(hash_tree(&fixture.path("ledgers")), before);
    let moved = Moved::new(fixture);
    moved.assert_equals(answers);
    moved.assert_verifies(fixture);
}

/// The old build takes minutes to compile, so a script stands in for it: it changes the directory
/// that it is given, and names the server of the recorded answers.
#[test]
fn a_business_zone_of_genesis_version_1_moves_and_its_directory_stays_untouched() {
    let fixture = Fixture::of_earlier_build();
    let (url, answers) = serve_earlier_answers(&fixture, "business");
    let script = format!(
        r#"#!/bin/sh
        command=$1
        while [ "$1" != --data ]; do shift; done
        mkdir -p "$2/auth" && cp keys/business.key "$2/auth/admin.key" && rm -f "$2"/log/*.seg
        if [ "$command" = node ]; then echo '{{"api": "{url}"}}' && cat; fi"#
    );
    fs::write(fixture.path("old-kanjo"), script).unwrap();
    fs::set_permissions(fixture.path("old-kanjo"), fs::Permissions::from_mode(0o700)).unwrap();
    assert_moves_with(&fixture, "business", "./old-kanjo", &answers);
}

#[test]
#[ignore = "slow: cargo xtask e2e upgrade"]
fn the_build_of_genesis_version_1_reads_its_directories_for_an_export() {
    let programs = std::env::var("KANJO_EARLIER_BUILD").expect("the suite builds it");
    for ledger in ["financial", "business"] {
        let fixture = Fixture::of_earlier_build();
        let answers = serve_earlier_answers(&fixture, ledger).1;
        assert_moves_with(&fixture, ledger, &format!("{programs}/kanjo"), &answers);
    }
}
