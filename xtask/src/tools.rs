//! Installs the tools and client libraries that tests need, and says so.

use crate::process::{cargo, run};
use anyhow::{Context, Result};
use std::env;
use std::path::Path;
use std::process::Command;

const CARGO_DENY: &str = "cargo-deny@0.19.0";

/// Binaries that tests start, and the Debian packages that provide them.
const TEST_TOOLS: [(&str, &str); 11] = [
    ("swtpm", "swtpm"),
    ("faketime", "faketime"),
    ("curl", "curl"),
    ("jq", "jq"),
    ("psql", "postgresql-client"),
    ("javac", "default-jdk-headless"),
    ("mvn", "maven"),
    ("node", "nodejs"),
    ("npm", "npm"),
    ("python3", "python3"),
    ("pip3", "python3-pip"),
];

fn is_installed(binary: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|dir| dir.join(binary).is_file())
}

/// Installs `cargo deny` unless it is on the `PATH`.
pub fn install_cargo_deny() -> Result<()> {
    if is_installed("cargo-deny") {
        return Ok(());
    }
    eprintln!("\ncargo-deny is missing; installing it once, which takes a few minutes");
    let mut install = cargo(&["install", "--locked", "--debug", CARGO_DENY]);
    // Unoptimised and without debug information: it compiles in a fraction of the time.
    run(install.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_PROFILE_DEV_OPT_LEVEL", "0"))
}

/// Installs missing test tools with apt-get and downloads the PostgreSQL drivers, so that the
/// tests themselves need no network.
pub fn install_test_tools() -> Result<()> {
    for (binary, package) in TEST_TOOLS.into_iter().filter(|(binary, _)| !is_installed(binary)) {
        eprintln!("\n{binary} is missing; installing the package {package}");
        let apt = |args: &[&str]| run(Command::new("apt-get").args(args));
        let install = ["install", "--yes", "--no-install-recommends", package];
        // A fresh machine has no package lists yet.
        apt(&install)
            .or_else(|_| apt(&["update"]).and_then(|()| apt(&install)))
            .with_context(|| format!("tests need {binary}: install {package} and try again"))?;
    }
    let fetch = |language: &str, binary: &str, args: &[&str]| {
        let dir = Path::new("testing/pg-clients").join(language);
        run(Command::new(binary).args(args).current_dir(dir))
    };
    let target = "--target=../../../target/clients/python";
    fetch(
        "python",
        "pip3",
        &["install", "--quiet", "--upgrade", target, "-r", "requirements.txt"],
    )?;
    fetch("node", "npm", &["ci", "--no-audit", "--no-fund"])?;
    fetch("java", "mvn", &["--batch-mode", "--quiet", "test", "-DskipTests"])
}
