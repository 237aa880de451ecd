//! Every test runs for each directory in `testing/fixtures`. A failure means that users of that
//! release could not upgrade: fix the code, and never the fixture.

use kanjo_compatibility::{Fixture, assert_contains, entries, name_of, releases};
use sha2::{Digest as _, Sha256};
use std::fs;
use std::path::Path;

/// The digest of each release's files. Add a line for a new release, and never change one.
const PINS: &[(&str, &str)] =
    &[("0.1.0", "0dd3222bd809123654d5e06077d65f27a1715c3bbc236b990086d87c6ffd63cb")];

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
