//! Every test runs for each directory in `testing/fixtures`. A failure means that users of that
//! release could not upgrade: fix the code, and never the fixture.

use kanjo_compatibility::{Fixture, entries, fixtures_dir, name_of, releases};
use kanjo_harness::wait;
use kanjo_store::index::Index;
use kanjo_store::state::DiskStore;
use kanjo_types::{TransactionId, protocol};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;

/// The digest of each directory and archive. A pin is added with a release, and never changes.
/// Release 0.1.0 is commit cc6cec4f, with genesis version 8 and protocol version 1.
const PINS: &[(&str, &str)] = &[
    ("0.1.0", "0b5e2a1f064314394feacc379b8b90eaa7115efb815456446b50bf82c8f2ca28"),
    ("0.1.0-services.tar.xz", "4177cab301156b4b48412e71f7e0d7bec4fb1d12adc77a3d7c5e4af9ba08228f"),
    ("0.1.0-storage.tar.xz", "eaeb6fdc143ec911a47a70932b54a15ec8788f904f830968aec10f979c3b1b82"),
    ("earlier-answers.tar.xz", "0d4abd8900a646be829e77d4da52ad89c9097f415ec2bd18b64abd880e4162e6"),
    ("earlier-build.tar.xz", "d0c59f0ac94cf1020199101461a178ffb5a1c2e62f1d75a94f5c2fcb09a1d50d"),
    ("earlier-proofs.tar.xz", "d75596422c2f8c9d921d177972a5b5f4cb3c45e20e918a94d56522892ce713ff"),
];

pub fn hash_tree(path: &Path) -> String {
    if !path.is_dir() {
        return hex::encode(Sha256::digest(fs::read(path).unwrap()));
    }
    let mut listing = String::new();
    for entry in entries(path) {
        listing += &format!("{} {}\n", hash_tree(&entry), name_of(&entry));
    }
    hex::encode(Sha256::digest(listing))
}

#[test]
fn the_fixtures_are_unchanged() {
    let paths = entries(&fixtures_dir());
    let data = paths.iter().filter(|path| name_of(path) != "README.md");
    let found: Vec<_> = data.map(|path| (name_of(path), hash_tree(path))).collect();
    let mut pins: Vec<_> = PINS.iter().map(|(name, hash)| (*name, (*hash).to_owned())).collect();
    pins.sort();
    assert_eq!(found, pins, "see testing/fixtures/README.md");
}

/// The commands verify every node, backup and audit log, check every proof, and read the keys, the
/// settings and the draft.
#[test]
fn offline_commands_print_what_the_release_printed() {
    let supplements = ["services", "storage"].into_iter().flat_map(Fixture::all_of);
    for fixture in Fixture::all().chain(supplements) {
        fixture.assert_recorded_commands("commands");
    }
}

#[test]
fn a_proof_of_an_earlier_build_has_an_unsupported_format() {
    let fixture = Fixture::of_earlier_build();
    let refusal = |words: String| fixture.try_cli(&format!("proof check {words}")).unwrap_err();
    for ledger in entries(&fixture.path("proofs")) {
        let genesis = ledger.join("genesis.json");
        for proof in entries(&ledger).into_iter().filter(|file| *file != genesis) {
            let error = refusal(format!("{} --genesis {}", proof.display(), genesis.display()));
            for part in ["unsupported_format", "created by an earlier build"] {
                assert!(error.contains(part), "{error}");
            }
        }
    }

    // Without its own genesis, only the records of a proof show that it has another format.
    for name in ["genesis.json", "wallet.proof"] {
        fs::copy(releases()[0].join("proofs/financial").join(name), fixture.path(name)).unwrap();
    }
    let wallet = fs::read_to_string(fixture.path("wallet.proof")).unwrap();
    fs::write(fixture.path("damaged.proof"), wallet.replace("balance_minor", "balance")).unwrap();
    for (files, code) in [
        ("proofs/financial/wallet.proof", "unsupported_format"),
        ("proofs/cluster/transaction.proof", "unsupported_format"),
        ("wallet.proof --with proofs/financial/state.proof", "unsupported_format"),
        // It has no record, so it is refused like the proof of any other ledger.
        ("proofs/financial/block.proof", "invalid_proof"),
        ("damaged.proof", "bad_proof"),
    ] {
        let error = refusal(format!("{files} --genesis genesis.json"));
        assert!(error.contains(code), "{error}");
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
fn a_ledger_of_the_first_release_is_told_how_to_activate_the_newest_protocol_and_continues() {
    let fixture = Fixture::all().find(|it| it.release == "0.1.0").unwrap();
    let mut running = fixture.start("financial");
    running.confirm_clock();
    let mut advice = String::new();
    wait("the node has announced its version", || {
        let status = running.cli("status");
        assert_eq!(status["protocol"], protocol::FIRST);
        advice = status["protocol_advice"].as_str().unwrap().to_owned();
        advice.starts_with("all members support")
    });
    assert_eq!(advice.contains("unreleased"), protocol::NEWEST > protocol::RELEASED, "{advice}");
    running.cli(advice.lines().last().unwrap().strip_prefix("kanjo ").unwrap());
    let status = running.cli("status");
    assert_eq!(status["protocol"], protocol::NEWEST);
    assert!(status["protocol_advice"].is_null(), "{status}");
    running.assert_continues();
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
fn an_upgrade_does_not_call_the_state_store_damaged() {
    for fixture in Fixture::all() {
        let (_, reason) = DiskStore::open(&fixture.nodes("financial")[0].join("state"), 0).unwrap();
        let reason = reason.map(|it| it.to_string());
        assert!(reason.as_ref().is_none_or(|it| it.ends_with("another release")), "{reason:?}");
    }
}

/// A node would hide a failed migration, because it rebuilds an index that does not open.
#[test]
fn an_index_opens_with_its_transactions() {
    for fixture in Fixture::all() {
        let index = Index::open(&fixture.nodes("financial")[0].join("index")).unwrap();
        let records = fixture.records("recorded/financial.answers.jsonl");
        let answers = records.iter().map(|record| &record["answer"]);
        let located =
            Vec::from_iter(answers.filter(|it| it["id"].is_string() && it["position"].is_u64()));
        assert!(!located.is_empty());
        for answer in located {
            let id: TransactionId = answer["id"].as_str().unwrap().parse().unwrap();
            let found = index.find_transaction(&id.0.0).unwrap();
            assert_eq!(json!(found), json!([answer["height"], answer["position"]]));
        }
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
