//! The generator of a release's fixtures. `history.txt` sends transactions to two standalone nodes,
//! whose clock it controls. `finish.sh` then does the rest with the binaries.

mod foreign;
mod ledger;
mod netting;
mod script;

use kanjo_compatibility::{fixtures_dir, lock_cluster_addresses, run};
use std::path::Path;
use std::process::Command;

#[test]
#[ignore = "writes the fixtures of a new release: see testing/fixtures/README.md"]
fn write_the_fixtures_of_this_version() {
    let destination = fixtures_dir().join(env!("CARGO_PKG_VERSION"));
    assert!(!destination.exists(), "{} exists, and must never change", destination.display());
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/generator");
    let mut work = tempfile::tempdir().unwrap();
    work.disable_cleanup(true);
    println!("working in {}, which stays after a failure", work.path().display());
    script::play(&std::fs::read_to_string(sources.join("history.txt")).unwrap(), work.path());

    let (_lock, binaries) = (lock_cluster_addresses(), kanjo_harness::binaries());
    let mut finish = Command::new("bash");
    run(finish
        .arg(sources.join("finish.sh"))
        .arg(binaries.kanjo)
        .arg(destination)
        .current_dir(&work));
    work.disable_cleanup(false);
}
