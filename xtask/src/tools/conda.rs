//! Creates environments of conda-forge's packages, with micromamba if the machine has it.
//!
//! Otherwise the conda project's library `py-rattler` does the same. It needs only Python and pip,
//! which Debian can provide.

use super::table::{BOOTSTRAP_PYTHON, RATTLER};
use super::{SCRIPTS, Source, Tool, is_on_path};
use crate::process::output;
use anyhow::{Context, Result, anyhow};
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Says what installing these tools needs first.
pub fn announce_installer(tools: &[&Tool]) {
    let uses_conda = |tool: &&Tool| matches!(tool.source, Source::Conda(_) | Source::Crate(_));
    if tools.iter().any(uses_conda) && !is_on_path("micromamba") {
        eprintln!("  {:<15}PyPI: {RATTLER}, with Python from apt if necessary", "(installer)");
    }
}

/// Creates the environment `prefix`. Downloads are kept in `cache`.
pub fn create(cache: &Path, prefix: &Path, packages: &[&str]) -> Result<()> {
    let mut installer = if is_on_path("micromamba") { micromamba(cache) } else { rattler(cache)? };
    output(installer.arg(prefix).args(packages)).map(drop)
}

fn micromamba(cache: &Path) -> Command {
    let mut command = Command::new("micromamba");
    command.args(["create", "--quiet", "--yes", "--override-channels", "--channel=conda-forge"]);
    command.arg("--prefix").env("MAMBA_ROOT_PREFIX", cache.join("micromamba"));
    command
}

fn rattler(cache: &Path) -> Result<Command> {
    static PYTHON: OnceLock<Result<PathBuf>> = OnceLock::new();
    let library = cache.join("rattler/library");
    let python = PYTHON.get_or_init(|| install_rattler(cache, &library)).as_ref();
    let python = python.map_err(|error| anyhow!("micromamba is not on the PATH, and {error:#}"))?;
    let mut command = Command::new(python);
    command.arg("xtask/src/tools/create_environment.py").arg(cache.join("rattler"));
    command.env("PYTHONPATH", library);
    Ok(command)
}

/// Installs the library, and returns a Python that can load it.
fn install_rattler(cache: &Path, library: &Path) -> Result<PathBuf> {
    let mut python = PathBuf::from("python3");
    if BOOTSTRAP_PYTHON.check_machine_copy().is_err() {
        BOOTSTRAP_PYTHON.install(cache).context("Python with pip cannot be installed")?;
        python = cache.join(BOOTSTRAP_PYTHON.id()).join(SCRIPTS).join("python3");
    }
    let pip = ["-m", "pip", "install", "--quiet", "--upgrade", "--only-binary=:all:", RATTLER];
    output(Command::new(&python).args(pip).arg("--target").arg(library))?;
    Ok(python)
}

/// Makes the JDK in `prefix` trust the machine's certificate authorities, as a distribution's JDK
/// does. Otherwise Maven could download nothing behind a company's TLS proxy.
pub fn trust_machine_authorities(prefix: &Path) -> Result<()> {
    let defaults = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];
    let mut bundles = env::var_os("SSL_CERT_FILE").into_iter().chain(defaults.map(Into::into));
    let Some(bundle) = bundles.find(|it| Path::new(it).is_file()) else { return Ok(()) };
    let mut java = Command::new(prefix.join("bin/java"));
    output(java.arg("xtask/src/tools/WriteTrustStore.java").arg(bundle)).map(drop)
}
