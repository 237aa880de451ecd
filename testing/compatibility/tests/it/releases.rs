//! Every test runs for each directory in `testing/fixtures`. A failure means that users of that
//! release could not upgrade: fix the code, and never the fixture of a tagged release.

use kanjo_compatibility::{Fixture, assert_contains, entries, name_of, releases};
use sha2::{Digest as _, Sha256};
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;

/// The digest of each release's files. That of a tagged release never changes. Before the first
/// tag, whoever regenerates fixtures because the old ones fail must raise `GENESIS_VERSION` too.
const PINS: &[(&str, &str)] =
    &[("0.1.0", "0b5e2a1f064314394feacc379b8b90eaa7115efb815456446b50bf82c8f2ca28")];

fn hash_tree(dir: &Path) -> String {
    let mut listing = String::new();
    for path in entries(dir) {
        let hash = match path.is_dir() {
            true => hash_tree(&path),
            false => hex::encode(Sha256::digest(fs::read(&path).unwrap())),
        };
        listing += &format!("{hash} {}\n", name_of(&path));
    }
    hex::encode(Sha256::digest(listing))
}

#[test]
fn the_fixtures_are_unchanged() {
    let releases = releases();
    let found: Vec<_> = releases.iter().map(|dir| (name_of(dir), hash_tree(dir))).collect();
    let mut pins: Vec<_> = PINS.iter().map(|(name, hash)| (*name, (*hash).to_owned())).collect();
    pins.sort();
    assert_eq!(found, pins, "see testing/fixtures/README.md");
}

/// The commands verify every node and backup, check every proof, and read the keys and the draft.
#[test]
fn offline_commands_print_what_the_release_printed() {
    for fixture in Fixture::all() {
        for record in fixture.records("recorded/commands.jsonl") {
            let words = record["command"].as_str().unwrap();
            let place = format!("{}: kanjo {words}: output", fixture.release);
            assert_contains(&fixture.cli(words), &record["output"], &place);
        }
    }
}

#[test]
fn the_data_of_an_earlier_build_is_refused_and_stays_untouched() {
    let fixture = Fixture::of_earlier_build();
    // The genesis of an earlier build can also have fields that this one does not know.
    let genesis = fixture.path("ledgers/business/node/genesis.json");
    let text = fs::read_to_string(&genesis).unwrap();
    fs::write(genesis, text.replacen('{', r#"{"removed_field": 0,"#, 1)).unwrap();
    fs::copy(releases()[0].join("proofs/business/wallet.proof"), fixture.path("proof")).unwrap();
    let before = hash_tree(&fixture.path(""));
    for words in [
        "node --data ledgers/financial/node --stop-with-stdin",
        "node --data ledgers/business/node --stop-with-stdin",
        "node --data ledgers/cluster/a --stop-with-stdin",
        "dev --data ledgers/financial/node",
        "cluster dev --dir ledgers/cluster",
        "verify --data ledgers/cluster/e",
        "verify --backup backups/cluster --key keys/restore.key",
        "backup --data ledgers/financial/node --to backups/financial --key keys/backup.key",
        "restore --from backups/financial --key keys/restore.key --data restored",
        "restore confirm --data ledgers/financial/node --accept-data-loss",
        "api-key create shop --scope submit --data ledgers/financial/node",
        "api-key create shop --scope submit --credentials ledgers/financial/node/auth/credentials.json",
        "tls init --data new --ca ledgers/financial/node --host bank.example",
        "tx review financial.draft",
        "tx export financial.draft",
        "tx submit financial.draft",
        "tx sign financial.draft --key alice",
        "proof check proof --genesis ledgers/business/node/genesis.json",
    ] {
        let error = fixture.try_cli(words).unwrap_err();
        for part in ["unsupported_format", "created by an earlier build"] {
            assert!(error.contains(part), "{error}");
        }
    }
    for ledger in ["financial", "business"] {
        let config = kanjo_node::Config::new(&fixture.nodes(ledger)[0]);
        let error = kanjo_node::start(config).err().expect("a refusal").to_string();
        assert!(error.contains("created by an earlier build"), "{error}");
    }
    let node = serve_earlier_status();
    for words in ["alerts", "api-key revoke shop", "block show 1", "node leave", "status"] {
        let error = fixture.try_cli(&format!("{words} --node http://{node}")).unwrap_err();
        assert!(error.contains("created by an earlier build"), "{error}");
    }
    let error = fixture.try_cli("init backups/financial").unwrap_err();
    assert!(error.contains("is a backup"), "{error}");
    let mut sentinel = Command::new(kanjo_harness::binaries().sentinel);
    sentinel.args(["run", "--dir=ledgers/cluster/a/sentinel", "--socket=s", "--stop-with-stdin"]);
    let ended = sentinel.args(["--node-key", &"9".repeat(64)]).current_dir(fixture.path(""));
    let error = String::from_utf8(ended.output().unwrap().stderr).unwrap();
    assert!(error.contains("created by an earlier build"), "{error}");
    assert_eq!(hash_tree(&fixture.path("")), before);

    // A directory is not refused for an unrelated ledger below it.
    let error = fixture.try_cli("verify --data ledgers/financial").unwrap_err();
    assert!(error.contains("holds no ledger"), "{error}");
}

/// Answers requests for the status and the genesis as version 1 did, and stops at any other.
fn serve_earlier_status() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let body = match head[0].as_str() {
                "GET /v1/status HTTP/1.1" => r#"{"version": "0.1.0", "header_hash": "00"}"#,
                "GET /v1/genesis HTTP/1.1" => r#"{"version": 1}"#,
                _ => panic!("{head:?}"),
            };
            write!(stream, "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{body}").unwrap();
        }
    });
    address
}

fn assert_answers_and_continues(fixture: &Fixture, ledger: &str) {
    let running = fixture.start(ledger);
    running.assert_recorded_answers();
    running.assert_continues();
}

#[test]
fn a_standalone_ledger_answers_and_continues() {
    for fixture in Fixture::all() {
        for ledger in fixture.ledgers(false) {
            assert_answers_and_continues(&fixture, &ledger);
        }
    }
}

#[test]
fn a_standalone_ledger_rebuilds_its_state_store_and_index() {
    for fixture in Fixture::all() {
        for derived in ["state", "index"] {
            fs::remove_dir_all(fixture.nodes("financial")[0].join(derived)).unwrap();
        }
        assert_answers_and_continues(&fixture, "financial");
    }
}

#[test]
fn a_backup_restores_a_ledger_that_answers_and_continues() {
    for fixture in Fixture::all() {
        fs::remove_dir_all(&fixture.nodes("financial")[0]).unwrap();
        fixture.cli(
            "restore --from backups/financial --key keys/restore.key --data ledgers/financial/node",
        );
        assert_answers_and_continues(&fixture, "financial");
    }
}

#[test]
fn a_cluster_answers_and_continues() {
    for fixture in Fixture::all() {
        for ledger in fixture.ledgers(true) {
            assert_answers_and_continues(&fixture, &ledger);
        }
    }
}
