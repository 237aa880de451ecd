//! The generator of a release's fixtures. `history.txt` sends transactions to two standalone nodes,
//! whose clock it controls. `finish.sh` then does the rest with the binaries.
//! `services.sh` and `storage.sh` need only the binaries, and write an archive each.

mod foreign;
mod ledger;
mod netting;
mod script;

use crate::coverage::{UNRELEASED, names_in};
use crate::services::anvil_dir;
use kanjo_compatibility::{fixtures_dir, lock_cluster_addresses, run, supplement};
use std::path::{Path, PathBuf};
use std::process::Command;

fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/generator").join(name)
}

/// Runs a script in a new directory, which `prepare` fills first.
fn generate(script: &str, destination: &Path, prepare: impl FnOnce(&Path)) {
    assert!(!destination.exists(), "{} exists, and must never change", destination.display());
    let mut work = tempfile::tempdir().unwrap();
    work.disable_cleanup(true);
    println!("working in {}, which stays after a failure", work.path().display());
    prepare(work.path());

    let (_lock, kanjo) = (lock_cluster_addresses(), kanjo_harness::program());
    let path = format!("{}:{}", anvil_dir().display(), std::env::var("PATH").unwrap());
    let mut bash = Command::new("bash");
    bash.arg(source(script)).arg(kanjo.parent().unwrap()).arg(destination);
    run(bash.env("PATH", path).current_dir(&work));
    work.disable_cleanup(false);
}

#[test]
#[ignore = "writes the fixtures of a new release: see testing/fixtures/README.md"]
fn write_the_fixtures_of_this_version() {
    let unreleased: Vec<_> = names_in(UNRELEASED).collect();
    assert!(unreleased.is_empty(), "add {unreleased:?} to the generator, and empty unreleased.txt");
    let release = env!("CARGO_PKG_VERSION");
    let history = std::fs::read_to_string(source("history.txt")).unwrap();
    generate("finish.sh", &fixtures_dir().join(release), |work| script::play(&history, work));
    for subject in ["services", "storage"] {
        generate(&format!("{subject}.sh"), &supplement(release, subject), |_| ());
    }
}
