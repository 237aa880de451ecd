//! The libraries that tests use from npm, PyPI, Maven and Go, and the SDKs that are built on them.
//!
//! Only these steps and [`tools`] use the network. Their output is ignored by git.

use crate::lint::source_files;
use crate::process::{output, run};
use crate::tools::table::{FACE_PYTHON, GO, JDK, NEWEST_POSTGRESQL, NODE, PYTHON, system};
use crate::tools::{self, MissingTools, Tool};
use anyhow::{Context, Result};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::process::Command;
use std::{fmt, fs};

const CLIENTS: &str = "testing/pg-clients";
const PIP_INSTALL: [&str; 7] =
    ["-m", "pip", "install", "--quiet", "--root-user-action=ignore", "--no-compile", "--no-deps"];

/// What Maven, pip and npm print if they cannot reach their registry.
const NETWORK_ERRORS: [&str; 5] = [
    "Could not transfer",
    "after connection broken",
    "npm error network",
    "EAI_AGAIN",
    "ECONNREFUSED",
];

/// Marks an error that skips tests, unlike an SDK that does not compile.
#[derive(Debug)]
struct DownloadError;

impl fmt::Display for DownloadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("its libraries cannot be downloaded")
    }
}

/// Runs each SDK's generator on `spec/types.json` and `sdk/builders.json`.
pub fn generate_sdks() -> Result<()> {
    tools::require(&[&NODE, &PYTHON])?;
    run(Command::new("node").arg("sdk/typescript/scripts/generate.js"))?;
    run(Command::new("python3").arg("sdk/python/tools/generate.py"))
}

/// Installs the libraries of the languages among `tools`, and builds their SDKs from the checkout.
/// A language is left out if its tool is missing, and counts as missing if its downloads fail.
pub fn install(tools: &[&Tool], missing: &mut MissingTools) -> Result<()> {
    let mut install = |tool: &'static Tool, steps: fn() -> Result<()>| {
        if tools.iter().any(|it| it.id() == tool.id()) && missing.among(&[tool]).is_none() {
            match steps() {
                Err(error) if error.is::<DownloadError>() => missing.add(tool, error),
                result => result?,
            }
        }
        anyhow::Ok(())
    };
    install(&JDK, install_java)?;
    install(&NODE, install_javascript)?;
    install(&PYTHON, install_python)
}

/// Installs the Java SDK in the local Maven repository, and compiles its tests and its users.
/// Maven takes long to find that nothing has changed, so it is not even started then.
fn install_java() -> Result<()> {
    let (sdk, users) = ("sdk/java", ["examples/spring", &format!("{CLIENTS}/java")]);
    let mut hasher = DefaultHasher::new();
    JDK.id().hash(&mut hasher);
    for input in [sdk, "sdk/builders.json", "spec/types.json"].iter().chain(&users) {
        for file in source_files(Path::new(input))? {
            (fs::read(&file)?, file).hash(&mut hasher);
        }
    }
    let wanted = hasher.finish().to_string();
    let stamps =
        ["sdk/java/kanjo-sdk"].iter().chain(&users).map(|it| format!("{it}/target/.built"));
    let classpath = fs::read_to_string("sdk/java/kanjo-sdk/target/classpath").unwrap_or_default();
    // The local repository is outside the checkout, and may have been deleted.
    let has_libraries = std::env::split_paths(&classpath).all(|jar| jar.exists());
    if has_libraries && stamps.clone().all(|stamp| has_text(Path::new(&stamp), &wanted)) {
        return Ok(());
    }
    maven(sdk, &["install", "dependency:build-classpath", "-Dmdep.outputFile=target/classpath"])?;
    users.iter().try_for_each(|project| maven(project, &["test"]))?;
    Ok(stamps.into_iter().try_for_each(|stamp| fs::write(stamp, &wanted))?)
}

fn has_text(file: &Path, text: &str) -> bool {
    fs::read_to_string(file).is_ok_and(|found| found == text)
}

fn install_javascript() -> Result<()> {
    install_npm_packages("sdk/typescript")?;
    run(Command::new("npm").args(["run", "--silent", "build"]).current_dir("sdk/typescript"))?;
    let projects = ["examples/typescript", "contracts", &format!("{CLIENTS}/node"), "web"];
    projects.into_iter().try_for_each(install_npm_packages)
}

fn install_python() -> Result<()> {
    install_environment("testing/openapi/requirements.txt", "target/sdks/schemathesis")?;
    install_environment("sdk/python/requirements-dev.txt", "target/sdks/python")?;
    // Only the ISO 20022 schemas in these packages are used, so none of their code may run.
    let schemas = "crates/services/bank-files/tests/schemas.txt";
    install_python_packages(schemas, "target/schemas", &["--only-binary=:all:"])?;
    install_python_packages("bin/kanjo/tests/requirements.txt", "target/clients/metrics", &[])?;
    install_python_clients("python")
}

/// Installs what only the slow suite `sql` needs.
pub fn install_for_sql_suite() -> Result<()> {
    tools::require(&[&NEWEST_POSTGRESQL])?;
    tools::install_in_system(system::RAILS)?;
    // dbt pins other versions of packages that the other Python clients use too.
    install_python_clients("dbt")?;
    install_go_modules(&format!("{CLIENTS}/go"))?;
    maven(&format!("{CLIENTS}/spring-boot"), &["test"])
}

/// Installs the face model and the photos on which biometric keys are tested.
pub fn install_faces() -> Result<()> {
    tools::require(&[&FACE_PYTHON])?;
    install_python_packages("testing/apps/faces/requirements.txt", "target/faces", &[])
}

/// Installs Go, and downloads the dependencies of a module.
pub fn install_go_modules(module: &str) -> Result<()> {
    tools::require(&[&GO])?;
    run(Command::new("go").args(["mod", "download"]).current_dir(module))
}

fn maven(project: &str, goals: &[&str]) -> Result<()> {
    let mut maven = Command::new("mvn");
    maven.args(["--batch-mode", "--quiet", "-DskipTests"]).args(goals).current_dir(project);
    download(project, maven.env("MAVEN_OPTS", "-XX:TieredStopAtLevel=1"))
}

/// Runs a package manager. Only its message tells a [`DownloadError`] from a fault of the checkout,
/// such as an outdated lock file.
fn download(project: &str, installer: &mut Command) -> Result<()> {
    eprintln!("▸ installing the libraries of {project}");
    output(installer).map(drop).map_err(|error| {
        let is_network = NETWORK_ERRORS.iter().any(|text| error.to_string().contains(text));
        if is_network { error.context(DownloadError) } else { error }
    })
}

/// Installs exactly the packages of a project's lock file.
pub fn install_npm_packages(project: &str) -> Result<()> {
    let lock_file = format!("{project}/package-lock.json");
    unless_installed(&NODE, &lock_file, &format!("{project}/node_modules"), || {
        let install = ["ci", "--no-audit", "--no-fund", "--ignore-scripts"];
        download(project, Command::new("npm").args(install).current_dir(project))?;
        // npm 10 drops the link to a program, such as anvil, if an optional package for another
        // platform declares the same program.
        run(Command::new("npm")
            .args(["rebuild", "--silent", "--ignore-scripts"])
            .current_dir(project))
    })
}

fn install_python_clients(suite: &str) -> Result<()> {
    let requirements = format!("{CLIENTS}/{suite}/requirements.txt");
    install_python_packages(&requirements, &format!("target/clients/{suite}"), &[])
}

/// Installs exactly the pinned Python packages in a directory for `PYTHONPATH`.
fn install_python_packages(requirements: &str, target: &str, options: &[&str]) -> Result<()> {
    unless_installed(&PYTHON, requirements, target, || {
        let selection = ["--target", target, "-r", requirements];
        download(
            requirements,
            Command::new("python3").args(PIP_INSTALL).args(options).args(selection),
        )
    })
}

/// Creates a virtual environment with exactly the pinned Python packages.
fn install_environment(requirements: &str, environment: &str) -> Result<()> {
    let python = Path::new(environment).join("bin/python");
    // The link dangles if the tools have moved.
    if python.is_symlink() && !python.exists() {
        fs::remove_dir_all(environment)?;
    }
    unless_installed(&PYTHON, requirements, environment, || {
        run(Command::new("python3").args(["-m", "venv", environment]))?;
        download(requirements, Command::new(python).args(PIP_INSTALL).args(["-r", requirements]))
    })
}

/// Runs `install`, unless `destination` already holds this lock file's packages for this tool.
fn unless_installed(
    tool: &Tool,
    lock_file: &str,
    destination: &str,
    install: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let locked =
        fs::read_to_string(lock_file).with_context(|| format!("cannot read {lock_file}"))?;
    let wanted = format!("{}\n{locked}", tool.id());
    let installed = Path::new(destination).join(".installed");
    if has_text(&installed, &wanted) {
        return Ok(());
    }
    // Otherwise a package that is no longer listed would stay.
    if Path::new(destination).exists() {
        fs::remove_dir_all(destination)?;
    }
    install()?;
    Ok(fs::write(installed, wanted)?)
}
