//! The suites that run the images: installs their tools and starts a script of
//! `testing/containers`.

use crate::compile::Profile;
use crate::process::run;
use crate::{dist, tools, web};
use anyhow::{Context, Result};
use std::path::{Path, absolute};
use std::process::Command;
use std::{env, fs};

const SCRIPTS: &str = "testing/containers";
/// The prefix of the tools that Debian lacks.
const PREFIX: &str = "target/tools/containers";
const CONDA_PACKAGES: [&str; 7] = [
    "coredns=1.8",
    "docker-compose=5",
    "kubernetes-client=1.34",
    "kubernetes-helm=4",
    "kubernetes-node=1.34",
    "kubernetes-server=1.34",
    "seaweedfs",
];
const METRICS_SERVER: (&str, &str) = ("sigs.k8s.io/metrics-server/cmd/metrics-server", "v0.8.1");
const DEBIAN_PACKAGES: [(&str, &str); 9] = [
    ("curl", "curl"),
    ("ip", "iproute2"),
    ("iptables", "iptables"),
    ("jq", "jq"),
    ("pgrep", "procps"),
    ("psql", "postgresql-client"),
    ("/usr/lib/postgresql/15/bin/initdb", "postgresql-15"),
    ("runc", "runc"),
    ("umoci", "umoci"),
];

/// Runs the suite `containers`.
pub fn test_compose() -> Result<()> {
    install(&[
        ("podman", "podman"),
        ("prometheus", "prometheus"),
        ("/usr/lib/podman/aardvark-dns", "aardvark-dns"),
        ("/usr/lib/podman/netavark", "netavark"),
    ])?;
    run_script("compose.sh")
}

/// Runs the suite `kubernetes`.
pub fn test_kubernetes() -> Result<()> {
    install(&[
        ("containerd", "containerd"),
        ("etcd", "etcd-server"),
        ("go", "golang-go"),
        ("minisign", "minisign"),
        ("mosquitto_sub", "mosquitto-clients"),
        ("promtool", "prometheus"),
        ("openssl", "openssl"),
        ("/usr/lib/cni/bridge", "containernetworking-plugins"),
        ("/usr/sbin/mosquitto", "mosquitto"),
    ])?;
    let server = absolute(PREFIX)?.join("bin/metrics-server");
    if !server.is_file() {
        let (module, (package, version)) = (tempfile::tempdir()?, METRICS_SERVER);
        fs::write(module.path().join("go.mod"), "module tools\n")?;
        run(Command::new("go")
            .args(["get", &format!("{package}@{version}")])
            .current_dir(&module))?;
        // Without optimisation, it compiles much faster.
        let build = ["build", "-gcflags=all=-N -l", "-o"];
        run(Command::new("go").args(build).arg(server).arg(package).current_dir(&module))?;
    }
    // The sandbox has no network.
    run(&mut Command::new(absolute(SCRIPTS)?.join("fetch-crds.sh")))?;
    run_script("kubernetes.sh")
}

/// Runs the suite `security-modules`.
pub fn test_security_modules() -> Result<()> {
    let own = [
        ("/sbin/mke2fs", "e2fsprogs"),
        ("/sbin/setfiles", "policycoreutils"),
        ("qemu-system-x86_64", "qemu-system-x86"),
        ("systemctl", "systemd"),
    ];
    tools::install_packages(&[&DEBIAN_PACKAGES[..], &own].concat())?;
    run(&mut script("security-modules.sh")?)
}

fn install(packages: &[(&str, &str)]) -> Result<()> {
    tools::install_packages(&[&DEBIAN_PACKAGES, packages].concat())?;
    if Path::new(PREFIX).join("bin/weed").is_file() {
        return Ok(());
    }
    let mut create = Command::new("micromamba");
    create.args(["create", "--yes", "--channel", "conda-forge"]).args(CONDA_PACKAGES);
    run(create.arg("--prefix").arg(absolute(PREFIX)?)).context("this suite needs micromamba")
}

fn run_script(name: &str) -> Result<()> {
    run(script("sandbox.sh")?.arg(absolute(SCRIPTS)?.join(name)))
}

/// Builds the release binaries, and returns a script that has them on its `PATH`.
fn script(name: &str) -> Result<Command> {
    web::install()?;
    let inherited = env::var_os("PATH").unwrap_or_default();
    let own = [Profile::Release.build(&dist::BINARIES)?, absolute(PREFIX)?.join("bin")];
    let path = env::join_paths(own.into_iter().chain(env::split_paths(&inherited)))?;
    let mut script = Command::new(absolute(SCRIPTS)?.join(name));
    script.env("PATH", path);
    Ok(script)
}
