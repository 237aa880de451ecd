//! The regular tests: `cargo xtask check` and `cargo xtask test`.

use crate::compile::{self, PROGRAMS, Profile};
use crate::process::{output, without_package_variables};
use crate::report::{Phase, Report, Results};
use crate::tools::MissingTools;
use crate::tools::table::{CHROMIUM, CLIPPY, LINTS, NEXTEST, NODE, RUSTFMT, TESTS};
use crate::workspace::Workspace;
use crate::{libraries, lint, nextest, tools, web};
use anyhow::{Context, Result, ensure};
use clap::Args;
use std::path::Path;
use std::process::Command;

/// The packages whose tests need the [`libraries`].
const USERS_OF_LIBRARIES: [&str; 5] =
    ["kanjo", "kanjo-apps", "kanjo-bank-files", "kanjo-lab", "kanjo-sql"];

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
    let all_libraries = || vec!["--workspace".to_owned(), "--lib".to_owned()];
    let selection = package.map_or_else(all_libraries, compile::test_targets);
    tools::require(&[&RUSTFMT, &CLIPPY, &NEXTEST])?;
    lint::format(package)?;
    let name = package.map_or("", |it| &it.name);
    let starts_programs = package.is_some_and(|it| it.uses("kanjo-harness"))
        || matches!(name, "kanjo-lab" | "kanjo-services");
    let needs_libraries = USERS_OF_LIBRARIES.contains(&name);
    if starts_programs || needs_libraries || package.is_none_or(|it| it.uses("kanjo-testing")) {
        let mut missing = tools::provide(TESTS)?;
        if needs_libraries {
            libraries::install(&mut missing)?;
        }
        // Most tests need few of the tools, and one that lacks its tool fails by itself.
        missing.reasons().iter().for_each(|reason| eprintln!("\nwarning: {reason}"));
    }
    compile::build_tests(&selection)?;
    if starts_programs {
        Profile::Dev.build(&PROGRAMS)?;
    }
    let mut command = nextest::command(Profile::Dev, "run")?;
    command.args(selection).args(filter.text).args(filter.options);
    nextest::run(&mut command, &mut Results::default())
}

/// Runs everything that CI runs, and prints a summary.
pub fn test(filter: Filter) -> Result<()> {
    let mut report = Report::start();
    let mut missing = MissingTools::default();
    prepare(&mut report, &mut missing);
    if report.has_failed() {
        return report.finish();
    }
    let selection: Vec<_> =
        ["--workspace".to_owned()].into_iter().chain(filter.text.clone()).collect();
    // The other tests leave a core idle at times, and these need no more than that.
    let mut docs = None;
    std::thread::scope(|scope| {
        if filter.text.is_none() {
            scope.spawn(|| docs = Some(Phase::run("doc tests", doc_tests)));
        }
        report.run("Rust tests", |results| {
            results.notes.extend(reduced_tests()?);
            nextest::run_regular(&selection, &filter.options, &missing, results)
        });
    });
    report.phases.extend(docs);
    if filter.text.is_none() {
        report.run("browser tests", |results| {
            results.unless_missing(missing.among(&[&NODE, &CHROMIUM]), |results| {
                web::test(Profile::Dev, &["--grep", "@smoke"], results)
            })
        });
        report.run("demo", |results| results.count(demo(&Profile::Dev.dir()?)));
    }
    report.finish()
}

/// Runs the phases before the tests, the quickest first, and stops at a failure.
fn prepare(report: &mut Report, missing: &mut MissingTools) {
    report.run("tools", |results| {
        *missing = tools::provide(&[&[&NEXTEST], LINTS, TESTS, &[&CHROMIUM]].concat())?;
        missing.deny_in_ci()?;
        results.notes = missing.reasons();
        ensure!(missing.among(&[&NEXTEST]).is_none(), "no test can run without cargo-nextest");
        Ok(())
    });
    if !report.has_failed() {
        report.run("lints", |results| lint::without_clippy(missing, results));
    }
    if report.has_failed() {
        return;
    }
    let install = |results: &mut Results| {
        let listed = missing.reasons().len();
        libraries::install(missing)?;
        missing.deny_in_ci()?;
        results.notes = missing.reasons().split_off(listed);
        results.unless_missing(missing.among(&[&NODE]), |_| web::build())
    };
    // The installers mostly wait for the network, so they run beside the compiler.
    let mut installation = None;
    std::thread::scope(|scope| {
        scope.spawn(|| installation = Some(Phase::run("libraries", install)));
        // This includes the binaries, since each package with a binary has integration tests.
        report.run("build", |_| compile::build_tests(&["--workspace"]));
    });
    report.phases.extend(installation);
}

/// Returns a note for each file that gives tests fewer random cases in the dev profile.
fn reduced_tests() -> Result<Vec<String>> {
    let mut notes = Vec::new();
    for file in lint::all_rust_files()? {
        let is_test = file.iter().any(|part| part == "tests");
        if is_test && std::fs::read_to_string(&file)?.contains("if cfg!(debug_assertions)") {
            let file = file.display();
            notes.push(format!("{file} selects fewer cases than `cargo xtask e2e properties`"));
        }
    }
    Ok(notes)
}

/// Runs the examples in doc comments, which nextest does not support.
fn doc_tests(results: &mut Results) -> Result<()> {
    eprintln!("\n▸ cargo test --workspace --doc");
    // At the lowest priority, so that they cause no timeouts in the tests beside them.
    let cargo = Profile::Dev.cargo(&["test", "--workspace", "--doc", "--no-fail-fast"]);
    let mut command = without_package_variables(Command::new("nice"));
    let ended =
        command.args(["-n", "19"]).arg(cargo.get_program()).args(cargo.get_args()).output()?;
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
