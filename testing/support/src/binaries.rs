//! Paths of the workspace's binaries, for tests that run them.
//!
//! The binaries belong to the package `kanjo`, so for the tests of another package they may be
//! missing or stale. The first call of a function here therefore builds all of them, in the profile
//! and target directory of the running test.
//!
//! # Invariants
//! - A test never runs a stale binary.
//! - With `KANJO_PREBUILT=1`, the caller guarantees that all binaries are current, and nothing is
//!   built. `cargo xtask` sets it, because nextest runs each test in a process of its own.
#![expect(clippy::expect_used, reason = "a test cannot continue without its binaries")]

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Once;

/// Returns the path of `kanjo`.
pub fn kanjo() -> PathBuf {
    current("kanjo")
}

/// Returns the path of `kanjo-sentinel`.
pub fn sentinel() -> PathBuf {
    current("kanjo-sentinel")
}

/// Returns the path of `kanjo-services`.
pub fn services() -> PathBuf {
    current("kanjo-services")
}

/// Returns the path of `kanjo-sql`.
pub fn sql() -> PathBuf {
    current("kanjo-sql")
}

/// Returns the path of `kanjo-lab`.
pub fn lab() -> PathBuf {
    current("kanjo-lab")
}

/// Returns the path of the binary `name`, after bringing it up to date.
fn current(name: &str) -> PathBuf {
    static BUILT: Once = Once::new();
    let test = env::current_exe().expect("the path of the running test");
    let profile_dir = test.ancestors().nth(5);
    let profile_dir =
        profile_dir.expect("a test runs as TARGET/PROFILE/build/PACKAGE/HASH/out/NAME");
    let is_prebuilt = env::var_os("KANJO_PREBUILT").is_some_and(|value| value == "1");
    // Cargo builds the binaries of the package under test before it runs the test.
    let is_under_test = env::var_os("CARGO_PKG_NAME").is_some_and(|tested| tested == "kanjo");
    if !is_prebuilt && !is_under_test {
        // After a failed build the next test tries again, so every test fails the same way.
        BUILT.call_once_force(|_| build(profile_dir));
    }
    let path = profile_dir.join(name);
    assert!(path.is_file(), "{} is missing: build {name} or unset KANJO_PREBUILT", path.display());
    path
}

fn build(profile_dir: &Path) {
    let target_dir = profile_dir.parent().expect("a profile lives in a target directory");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    cargo.args(["build", "--package=kanjo", "--target-dir"]).arg(target_dir);
    if let Some(profile) = profile_dir.file_name().filter(|name| *name != "debug") {
        cargo.arg("--profile").arg(profile);
    }
    // Cargo sets these for the test. Some build scripts watch them, so passing them on would
    // rebuild those crates and everything above them.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    // The output is inherited, so a long build shows its progress.
    assert!(cargo.status().expect("cargo starts").success(), "cannot build the binaries");
}
