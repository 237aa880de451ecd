//! The suites that run the images: installs their tools and starts a script of
//! `testing/containers`.

use crate::compile::{PROGRAMS, Profile};
use crate::process::{prepend_to_path, run};
use crate::tools::table::{COMPOSE, GO, HELM, KUBERNETES, SEAWEEDFS, system};
use crate::{tools, web};
use anyhow::Result;
use std::fs;
use std::path::absolute;
use std::process::Command;

const SCRIPTS: &str = "testing/containers";
/// The directory of the programs that are compiled here.
const COMPILED: &str = "target/tools/bin";
const METRICS_SERVER: (&str, &str) = ("sigs.k8s.io/metrics-server/cmd/metrics-server", "v0.8.1");

/// Runs the suite `containers`.
pub fn test_compose() -> Result<()> {
    tools::require(&[&COMPOSE, &SEAWEEDFS])?;
    tools::install_in_system(&[system::GUEST, system::COMPOSE].concat())?;
    run_script("compose.sh")
}

/// Runs the suite `kubernetes`.
pub fn test_kubernetes() -> Result<()> {
    tools::require(&[&GO, &HELM, &KUBERNETES, &SEAWEEDFS])?;
    tools::install_in_system(&[system::GUEST, system::KUBERNETES].concat())?;
    prepend_to_path(&absolute(COMPILED)?)?;
    let server = absolute(COMPILED)?.join("metrics-server");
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
    tools::install_in_system(&[system::GUEST, system::SECURITY_MODULES].concat())?;
    run(&mut script("security-modules.sh")?)
}

fn run_script(name: &str) -> Result<()> {
    run(script("sandbox.sh")?.arg(absolute(SCRIPTS)?.join(name)))
}

/// Builds the release binaries, and returns a script that has them on its `PATH`.
fn script(name: &str) -> Result<Command> {
    web::install()?;
    prepend_to_path(&Profile::Release.build(&PROGRAMS)?)?;
    Ok(Command::new(absolute(SCRIPTS)?.join(name)))
}
