//! Generates the SDKs' codecs, and installs and builds what the tests in `testing/apps` run.
//!
//! Only these steps use the network. Their output is under `target/sdks` or ignored by git.

use crate::process::run;
use crate::tools::{install_conda_package, install_packages, unless_installed};
use anyhow::Result;
use std::process::Command;

/// Runs each SDK's generator on `spec/types.json`.
pub fn generate() -> Result<()> {
    run(Command::new("node").arg("sdk/typescript/scripts/generate.js"))?;
    run(Command::new("python3").arg("sdk/python/tools/generate.py"))
}

/// Installs the dependencies of each SDK, and builds it from the checkout.
pub fn install() -> Result<()> {
    install_java()?;
    install_typescript()?;
    install_npm_packages("contracts")?;
    install_environment("testing/openapi/requirements.txt", "target/sdks/schemathesis")?;
    install_environment("sdk/python/requirements-dev.txt", "target/sdks/python")
}

/// Installs the Java SDK in the local Maven repository, and compiles its tests and the example.
fn install_java() -> Result<()> {
    let maven = |project: &str, goals: &[&str]| {
        let mut command = Command::new("mvn");
        command.args(["--batch-mode", "--quiet", "-DskipTests"]).args(goals).current_dir(project);
        run(command.env("MAVEN_OPTS", "-XX:TieredStopAtLevel=1"))
    };
    let classpath = ["dependency:build-classpath", "-Dmdep.outputFile=target/classpath"];
    maven("sdk/java", &[&["install"], &classpath[..]].concat())?;
    maven("examples/spring", &["test"])
}

/// Builds the TypeScript SDK, and installs what its example needs.
fn install_typescript() -> Result<()> {
    install_npm_packages("sdk/typescript")?;
    run(Command::new("npm").args(["run", "--silent", "build"]).current_dir("sdk/typescript"))?;
    install_npm_packages("examples/typescript")
}

/// Installs a browser and a serverless runtime, for the slow tests of the TypeScript SDK, and
/// Ethereum's larger tools with the Node.js that they need.
pub fn install_javascript_runtimes() -> Result<()> {
    install_packages(&[("chromium", "chromium")])?;
    // On an older Node.js, npm silently omits Hardhat's native library, which is optional.
    let node = install_conda_package("node", "nodejs=22")?;
    clean_install(Command::new(&node).arg(node.with_file_name("npm")), "contracts/tools")?;
    install_npm_packages("sdk/typescript/test/runtimes")
}

/// Installs exactly the packages of a project's lock file.
pub fn install_npm_packages(project: &str) -> Result<()> {
    clean_install(&mut Command::new("npm"), project)
}

fn clean_install(npm: &mut Command, project: &str) -> Result<()> {
    npm.args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(project);
    unless_installed(
        &format!("{project}/package-lock.json"),
        &format!("{project}/node_modules"),
        || run(npm),
    )
}

/// Creates a virtual environment with exactly the pinned Python packages.
fn install_environment(requirements: &str, environment: &str) -> Result<()> {
    unless_installed(requirements, environment, || {
        run(Command::new("python3").args(["-m", "venv", "--clear", environment]))?;
        let pip = ["-m", "pip", "install", "--quiet", "--no-compile", "--no-deps", "-r"];
        run(Command::new(format!("{environment}/bin/python")).args(pip).arg(requirements))
    })
}
