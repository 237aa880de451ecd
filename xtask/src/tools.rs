//! Installs the tools and client libraries that tests need, and says so.

use crate::process::{cargo, output, run};
use crate::sdks;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const CARGO_DENY: &str = "cargo-deny@0.19.0";
const CLIENTS: &str = "testing/pg-clients";
const MAVEN_DOWNLOAD: [&str; 4] = ["--batch-mode", "--quiet", "test", "-DskipTests"];

/// Binaries that tests start, and the Debian packages that provide them.
const TEST_TOOLS: &[(&str, &str)] = &[
    ("swtpm", "swtpm"),
    ("softhsm2-util", "softhsm2"),
    ("faketime", "faketime"),
    ("curl", "curl"),
    ("jq", "jq"),
    ("minisign", "minisign"),
    ("promtool", "prometheus"),
    ("xmllint", "libxml2-utils"),
    ("/usr/lib/rabbitmq/bin/rabbitmq-server", "rabbitmq-server"),
    ("/usr/sbin/mosquitto", "mosquitto"),
    ("mosquitto_sub", "mosquitto-clients"),
    ("psql", "postgresql-client"),
    // The oracle of the differential tests. An absolute path is not looked up on the `PATH`.
    ("/usr/lib/postgresql/15/bin/initdb", "postgresql-15"),
    ("javac", "default-jdk-headless"),
    ("mvn", "maven"),
    ("node", "nodejs"),
    ("npm", "npm"),
    ("python3", "python3"),
    ("pip3", "python3-pip"),
    // The reference parser of the OpenMetrics format.
    ("/usr/lib/python3/dist-packages/prometheus_client/parser.py", "python3-prometheus-client"),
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

/// Installs missing test tools with apt-get and downloads the PostgreSQL clients and the SDKs'
/// dependencies, so that the tests themselves need no network.
pub fn install_test_tools() -> Result<()> {
    TEST_TOOLS.iter().copied().try_for_each(install_package)?;
    // Debian ships `venv` without the module that it needs to install pip.
    if output(Command::new("python3").args(["-c", "import ensurepip"])).is_err() {
        install_package(("ensurepip", "python3-venv"))?;
    }
    sdks::install()?;
    install_schemas()?;
    let target = "--target=../../../target/clients/python";
    let pip = [
        "install",
        "--quiet",
        "--upgrade",
        "--no-compile",
        "--no-deps",
        target,
        "-r",
        "requirements.txt",
    ];
    fetch_once("python/requirements.txt", "target/clients/python", "pip3", &pip)?;
    let npm = ["ci", "--no-audit", "--no-fund", "--ignore-scripts"];
    fetch_once("node/package-lock.json", "testing/pg-clients/node/node_modules", "npm", &npm)?;
    fetch("java", "mvn", &MAVEN_DOWNLOAD)
}

/// Downloads the ISO 20022 schemas against which tests validate bank files.
fn install_schemas() -> Result<()> {
    let (packages, target) = ("crates/services/bank-files/tests/schemas.txt", "target/schemas");
    let pip =
        ["install", "--quiet", "--upgrade", "--no-compile", "--no-deps", "--only-binary=:all:"];
    unless_installed(packages, target, || {
        run(Command::new("pip3").args(pip).args(["--target", target, "-r", packages]))
    })
}

/// Installs what the slow suite `sql` needs.
pub fn install_sql_suite_tools() -> Result<()> {
    install_test_tools()?;
    install_go_modules(&format!("{CLIENTS}/go"))?;
    fetch("spring-boot", "mvn", &MAVEN_DOWNLOAD)
}

/// Installs SeaweedFS, an S3 server, unless it is on the `PATH`. Debian has no package of it.
pub fn install_seaweedfs() -> Result<()> {
    install_package(("curl", "curl"))?;
    if is_installed("weed") || Path::new("target/seaweedfs/bin/weed").is_file() {
        return Ok(());
    }
    eprintln!("\nweed is missing; installing SeaweedFS with micromamba");
    let mut create = Command::new("micromamba");
    create.args(["create", "--yes", "--channel", "conda-forge", "seaweedfs", "--prefix"]);
    run(create.arg(std::path::absolute("target/seaweedfs")?))
        .context("tests need SeaweedFS: put 'weed' or 'micromamba' on the PATH and try again")
}

/// Returns the path of a tool that [`install_conda_package`] has installed, or else its name.
pub fn conda_binary(name: &str) -> Result<PathBuf> {
    let installed = std::path::absolute(format!("target/tools/{name}/bin/{name}"))?;
    Ok(if installed.is_file() { installed } else { name.into() })
}

/// Installs a tool from conda-forge in `target/tools`, unless it is there or on the `PATH`.
pub fn install_conda_package(name: &str, version: &str) -> Result<()> {
    if is_installed(name) || conda_binary(name)?.is_absolute() {
        return Ok(());
    }
    eprintln!("\n{name} is missing; installing it with micromamba");
    let mut create = Command::new("micromamba");
    create.args(["create", "--yes", "--channel", "conda-forge", &format!("{name}={version}")]);
    run(create.arg("--prefix").arg(std::path::absolute("target/tools")?.join(name)))
        .with_context(|| format!("put '{name}' or 'micromamba' on the PATH and try again"))
}

/// Installs what the slow suite `deploy` needs.
pub fn install_deploy_suite_tools() -> Result<()> {
    [
        ("curl", "curl"),
        ("jq", "jq"),
        ("prometheus", "prometheus"),
        ("minisign", "minisign"),
        ("podman", "podman"),
        ("systemd-analyze", "systemd"),
    ]
    .into_iter()
    .try_for_each(install_package)?;
    install_conda_package("actionlint", "1.7.12")?;
    install_conda_package("shellcheck", "0.11.0")
}

/// Installs Go and downloads the dependencies of a module.
pub fn install_go_modules(module: &str) -> Result<()> {
    install_package(("go", "golang-go"))?;
    run(Command::new("go").args(["mod", "download"]).current_dir(module))
        .with_context(|| format!("{module}/go.mod says which version of Go is needed"))
}

/// Installs a Debian package unless its binary is on the `PATH`.
pub fn install_package((binary, package): (&str, &str)) -> Result<()> {
    if is_installed(binary) {
        return Ok(());
    }
    eprintln!("\n{binary} is missing; installing the package {package}");
    let apt = |args: &[&str]| run(Command::new("apt-get").args(args));
    let install = ["install", "--yes", "--no-install-recommends", package];
    // A fresh machine has no package lists yet.
    apt(&install)
        .or_else(|_| apt(&["update"]).and_then(|()| apt(&install)))
        .with_context(|| format!("tests need {binary}: install {package} and try again"))
}

/// Runs a package manager in the directory of a client suite.
fn fetch(suite: &str, binary: &str, args: &[&str]) -> Result<()> {
    run(Command::new(binary).args(args).current_dir(Path::new(CLIENTS).join(suite)))
}

/// Like [`fetch`], unless `destination` already holds the packages of this lock file.
fn fetch_once(lock_file: &str, destination: &str, binary: &str, args: &[&str]) -> Result<()> {
    let suite = lock_file.split('/').next().unwrap_or_default();
    unless_installed(&format!("{CLIENTS}/{lock_file}"), destination, || fetch(suite, binary, args))
}

/// Runs `install`, unless the directory `destination` already holds the packages of this lock file.
pub fn unless_installed(
    lock_file: &str,
    destination: &str,
    install: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let wanted = fs::read(lock_file).with_context(|| format!("cannot read {lock_file}"))?;
    let installed = Path::new(destination).join(".installed");
    if fs::read(&installed).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    install()?;
    Ok(fs::write(installed, wanted)?)
}
