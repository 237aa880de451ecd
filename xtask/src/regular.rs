//! The regular tests: `cargo xtask check` and `cargo xtask test`.

use crate::compile::{self, PROGRAMS, Profile};
use crate::process::{output, run};
use crate::report::{Phase, Report, Results};
use crate::workspace::Workspace;
use crate::{lint, nextest, tools, web};
use anyhow::{Context, Result, ensure};
use clap::Args;
use std::path::Path;
use std::process::Command;

/// Which Rust tests to run, and how.
#[derive(Args)]
pub struct Filter {
    /// Run only the Rust tests whose name contains this text.
    #[arg(value_name = "FILTER")]
    text: Option<String>,
    /// Options of `cargo nextest run`, such as --no-capture.
    #[arg(last = true)]
    options: Vec<String>,
}

/// Lints and tests one package, or runs the unit tests of all libraries.
pub fn check(name: Option<&str>, filter: Filter) -> Result<()> {
    let workspace = Workspace::load()?;
    let package = name.map(|name| workspace.resolve(name)).transpose()?;
    let mut selection = vec!["--workspace".to_owned(), "--lib".to_owned()];
    if let Some(package) = package {
        let name = package.name.as_str();
        ensure!(
            package.targets.iter().any(|it| it.test),
            "{name} has no tests; check a crate that uses it"
        );
        selection = compile::test_targets(package);
        if package.uses("kanjo-harness") || matches!(name, "kanjo-lab" | "kanjo-services") {
            Profile::Dev.build(&PROGRAMS)?;
        }
    }
    lint::format(package)?;
    match package.map(|it| it.name.as_str()) {
        Some(
            "kanjo-apps" | "kanjo-bank-files" | "kanjo-services" | "kanjo-sql-server" | "kanjo",
        ) => tools::install_test_tools()?,
        _ if package.is_none_or(|it| it.uses("kanjo-testing")) => tools::try_install_system_tools(),
        _ => {}
    }
    let mut command = nextest::command(Profile::Dev, "run")?;
    command.args(selection).args(filter.text).args(filter.options);
    nextest::run(&mut command, &mut Results::default())
}

/// Compiles every library, binary, test and example, with clippy.
pub fn build() -> Result<()> {
    // This includes the binaries, since each package with a binary has integration tests.
    run(&mut Profile::Dev.cargo(&["test", "--workspace", "--no-run"]))
}

/// Runs everything that CI runs, and prints a summary.
pub fn test(filter: Filter) -> Result<()> {
    let mut report = Report::start();
    report.run("lints", lint::without_clippy);
    if report.has_failed() {
        return report.finish();
    }
    // The installers mostly wait for the network, so they run beside the compiler.
    let mut installation = None;
    std::thread::scope(|scope| {
        scope.spawn(|| installation = Some(Phase::run("tools", |_| install_tools())));
        report.run("build", |_| build());
    });
    report.phases.extend(installation);
    if report.has_failed() {
        return report.finish();
    }
    let selection: Vec<_> =
        ["--workspace".to_owned()].into_iter().chain(filter.text.clone()).collect();
    report.run("Rust tests", |results| {
        let mut options = filter.options.clone();
        if !tools::has_helm() {
            results.skip(1, "the tests of the chart need helm or micromamba");
            options.insert(0, "--filterset=not test(/^deploy::chart::/)".to_owned());
        }
        nextest::run_regular(&selection, &options, results)
    });
    if filter.text.is_none() {
        report.run("doc tests", doc_tests);
        report.run("browser tests", |results| {
            web::test(Profile::Dev, &["--grep", "@smoke"], results)
        });
        report.run("demo", |results| results.count(demo(&Profile::Dev.dir()?)));
    }
    report.finish()
}

fn install_tools() -> Result<()> {
    tools::cargo_nextest()?;
    tools::install_test_tools()?;
    web::prepare_tests()
}

/// Runs the examples in doc comments, which nextest does not support.
fn doc_tests(results: &mut Results) -> Result<()> {
    eprintln!("\n▸ cargo test --workspace --doc");
    let ended = Profile::Dev.cargo(&["test", "--workspace", "--doc", "--no-fail-fast"]).output()?;
    let text = String::from_utf8_lossy(&ended.stdout);
    let tests = |ending: &'static str| text.lines().filter_map(move |it| it.strip_suffix(ending));
    results.passed += tests(" ... ok").count();
    results.failed.extend(tests(" ... FAILED").map(str::to_owned));
    results.skip(tests(" ... ignored").count(), "examples marked `ignore`");
    ensure!(ended.status.success(), "{text}{}", String::from_utf8_lossy(&ended.stderr));
    ensure!(results.passed > 0, "no doc test ran");
    Ok(())
}

/// Runs the demo and checks the claims of its JSON report.
pub fn demo(binaries: &Path) -> Result<()> {
    let text = output(Command::new(binaries.join("kanjo")).args(["demo", "--json"]))?;
    eprintln!("\n▸ kanjo demo --json\n{text}");
    let report: serde_json::Value = serde_json::from_str(&text).context("the demo's report")?;
    ensure!(report.get("payments") == Some(&100_000.into()), "the demo did not pay 100,000 times");
    let claims =
        ["proof_ok", "tamper_detected", "supply_ok", "freeze_ok", "reversal_ok", "bundle_ok"];
    for claim in claims {
        ensure!(report.get(claim) == Some(&true.into()), "the demo does not report {claim}");
    }
    Ok(())
}
