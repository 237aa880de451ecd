//! The regular tests: `cargo xtask check`, and the tiers of `cargo xtask test`.

use crate::compile::{self, Profile, TestProgram};
use crate::process::{output, without_package_variables};
use crate::report::{Phase, Report, Results};
use crate::selection::{self, Test, TestSet};
use crate::tools::MissingTools;
use crate::tools::table::{CHROMIUM, CLIPPY, LINTS, NEXTEST, NODE, RUSTFMT, TESTS};
use crate::workspace::Workspace;
use crate::{changed, libraries, lint, long, nextest, quick, runner, tools, web};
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
    /// Options of `cargo nextest run`, such as --no-capture. The quick tier takes none.
    #[arg(last = true)]
    options: Vec<String>,
}

impl Filter {
    fn text(&self) -> &str {
        self.text.as_deref().unwrap_or_default()
    }

    /// Runs those tests of a nextest command that pass the filter.
    fn run(&self, command: &mut Command, results: &mut Results) -> Result<()> {
        command.env("NEXTEST_TEST_THREADS", runner::tests_at_once()?.to_string());
        nextest::run(command.args(&self.text).args(&self.options), results)
    }
}

/// What `cargo xtask test` runs instead of the quick tier, or in addition.
#[derive(Args)]
#[group(multiple = false)]
pub struct Tier {
    /// Add the lints, and the slower tests of the files that differ from REVISION [default: HEAD].
    #[arg(long, value_name = "REVISION", require_equals = true)]
    #[arg(num_args = 0..=1, default_missing_value = "HEAD")]
    changed: Option<String>,
    /// Run the lints and all regular tests. Installs the test tools.
    #[arg(long)]
    full: bool,
    /// Like --full, without the quick tier and the long tests.
    #[arg(long)]
    rest: bool,
    /// Run the long tests.
    #[arg(long)]
    long: bool,
}

/// Lints and tests one package, or runs the unit tests of all libraries.
pub fn check(name: Option<&str>, filter: &Filter) -> Result<()> {
    let workspace = Workspace::load()?;
    let package = name.map(|name| workspace.resolve(name)).transpose()?;
    let targets = match package {
        Some(package) => Vec::from_iter(package.test_programs()),
        None => {
            let all = workspace.packages.iter().flat_map(|it| it.test_programs());
            all.filter(|target| target.kind == ["lib"]).collect()
        }
    };
    tools::require(&[&RUSTFMT, &CLIPPY, &NEXTEST])?;
    lint::format(package)?;
    let set = TestSet::new(targets.iter().map(|target| target.name.as_str()));
    run_with_own_tools(&workspace, set, TestSet::default(), filter, &mut Results::default())
}

/// Builds and runs the tests of `set` that are not in `except`, after installing what they need.
/// Without exceptions, `set` must consist of whole programs.
fn run_with_own_tools(
    workspace: &Workspace,
    set: TestSet<'_>,
    except: TestSet<'_>,
    filter: &Filter,
    results: &mut Results,
) -> Result<()> {
    let names = Vec::from_iter(set.programs());
    let programs = compile::build_programs(workspace, &names)?;
    let all = selection::list(&programs)?;
    let is_wanted = |it: &&Test<'_>| {
        set.contains(it) && !except.contains(it) && it.name.contains(filter.text())
    };
    let needed = tools::needed_by(&Vec::from_iter(all.iter().filter(is_wanted)));
    let mut missing = tools::provide(&needed)?;
    libraries::install(&needed, &mut missing)?;
    // Nothing is skipped: a test that lacks its tool fails by itself.
    missing.reasons().iter().for_each(|reason| eprintln!("\nwarning: {reason}"));
    let mut command = nextest::command(Profile::Dev, "run")?;
    command.args(compile::test_targets(workspace, &names));
    // nextest takes the union of its filters, so a needless one would cancel the caller's.
    if !except.is_empty() {
        let except = except.among(&programs);
        command.arg(format!("--filterset={} - {}", set.filterset(), except.filterset()));
    }
    filter.run(&mut command, results)
}

/// Runs a tier, and prints a summary.
pub fn test(tier: &Tier, filter: &Filter) -> Result<()> {
    let mut report = Report::start();
    if tier.full || tier.rest || tier.long {
        let only = tier.long.then(long::tests);
        let except = if tier.rest { quick::tests().or(long::tests()) } else { TestSet::default() };
        full(&Part { only, except }, filter, &mut report);
        return report.finish();
    }
    let files = tier.changed.as_deref().map(changed::files).transpose()?;
    let takes_options = files.is_some() || filter.options.is_empty();
    ensure!(takes_options, "options after `--` go to nextest: use `cargo xtask check` or --full");
    quick::run(filter.text(), &mut report);
    if let Some(files) = files.filter(|_| !report.has_failed()) {
        add_changed(&files, filter, &mut report);
    }
    let has_result = report.has_failed() || report.has_run_tests();
    ensure!(has_result, "no test of this tier has '{}' in its name; try --full", filter.text());
    report.finish()
}

/// Runs the lints, and those tests of the changed files that the quick tier lacks.
fn add_changed(files: &[String], filter: &Filter, report: &mut Report) {
    report.run("lints", |results| {
        let missing = tools::provide(LINTS)?;
        results.notes = missing.reasons();
        lint::without_clippy(&missing, results)
    });
    report.run("changed", |results| {
        let workspace = Workspace::load()?;
        let rules = changed::rules(&workspace, files);
        results.notes.push(format!("{} changed files select {rules:?}", files.len()));
        let set = TestSet::new(rules.iter().map(String::as_str));
        if set.is_empty() {
            return Ok(());
        }
        // The quick tier may have had all of them.
        let options = [&["--no-tests=pass".to_owned()], &filter.options[..]].concat();
        let filter = Filter { text: filter.text.clone(), options };
        run_with_own_tools(&workspace, set, quick::tests(), &filter, results)
    });
    if files.iter().any(|file| file.starts_with("web/")) {
        report.run("browser tests", |results| {
            tools::require(&[&CHROMIUM])?;
            web::build()?;
            web::test(Profile::Dev, &SMOKE_TESTS, results)
        });
    }
}

/// Playwright's options that select the browser tests of the regular tiers.
const SMOKE_TESTS: [&str; 2] = ["--grep", "@smoke"];

/// A part of the full tier.
struct Part<'a> {
    /// The only Rust tests to run, if not all. No other kind of test runs then.
    only: Option<TestSet<'a>>,
    except: TestSet<'a>,
}

impl Part<'_> {
    fn contains(&self, test: &Test<'_>) -> bool {
        self.only.as_ref().is_none_or(|it| it.contains(test)) && !self.except.contains(test)
    }

    fn filterset(&self) -> String {
        let all = self.only.as_ref().map_or("all()".to_owned(), TestSet::filterset);
        format!("{all} - {}", self.except.filterset())
    }
}

/// Runs the lints, and a part of the regular tests.
fn full(part: &Part<'_>, filter: &Filter, report: &mut Report) {
    let has_other_kinds = filter.text.is_none() && part.only.is_none();
    let mut missing = MissingTools::default();
    let programs = prepare(report, &mut missing);
    if report.has_failed() {
        return;
    }
    // The other tests leave a core idle at times, and these need no more than that.
    let mut docs = None;
    std::thread::scope(|scope| {
        if has_other_kinds {
            scope.spawn(|| docs = Some(Phase::run("doc tests", doc_tests)));
        }
        report.run("Rust tests", |it| rust_tests(&programs, part, filter, &missing, it));
    });
    report.phases.extend(docs);
    if has_other_kinds {
        report.run("browser tests", |results| {
            results.unless_missing(missing.among(&[&NODE, &CHROMIUM]), |results| {
                web::test(Profile::Optimised, &SMOKE_TESTS, results)
            })
        });
        report.run("demo", |results| results.count(demo(&Profile::Optimised.dir()?)));
    }
}

/// Runs the tests of all programs. Those that are marked `#[ignore]` or need a missing tool are
/// reported as skipped.
fn rust_tests(
    programs: &[TestProgram],
    part: &Part<'_>,
    filter: &Filter,
    missing: &MissingTools,
    results: &mut Results,
) -> Result<()> {
    results.notes.extend(reduced_tests()?);
    let all = selection::list(programs)?;
    TESTS.iter().try_for_each(|tool| tool.tests().check(&all))?;
    TestSet::new(changed::COVERAGE.iter().flat_map(|it| it.1).copied()).check(&all)?;
    long::tests().check(&all)?;
    let wanted = all.iter().filter(|test| test.name.contains(filter.text()));
    let (ignored, regular): (Vec<_>, Vec<_>) = wanted.partition(|test| test.is_ignored);
    let unavailable = missing.tests();
    let lacking = regular.iter().filter(|it| unavailable.contains(it) && part.contains(it));
    results.skip(lacking.count(), "they need an unavailable tool");
    let reason = "slow tests (cargo xtask e2e), generators, and tests that need outside files";
    results.skip(ignored.len(), reason);
    let mut command = nextest::command(Profile::Optimised, "run")?;
    command.arg("--workspace");
    if part.only.is_some() || !part.except.is_empty() || !unavailable.is_empty() {
        command.arg(format!("--filterset={} - {}", part.filterset(), unavailable.filterset()));
    }
    filter.run(&mut command, results)
}

/// Runs the phases before the tests, the quickest first, and stops at a failure. Returns the test
/// programs.
fn prepare(report: &mut Report, missing: &mut MissingTools) -> Vec<TestProgram> {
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
        return Vec::new();
    }
    let install = |results: &mut Results| {
        let listed = missing.reasons().len();
        libraries::install(TESTS, missing)?;
        missing.deny_in_ci()?;
        results.notes = missing.reasons().split_off(listed);
        results.unless_missing(missing.among(&[&NODE]), |_| web::build())
    };
    // The installers mostly wait for the network, so they run beside the compiler.
    let (mut installation, mut programs) = (None, Vec::new());
    std::thread::scope(|scope| {
        scope.spawn(|| installation = Some(Phase::run("libraries", install)));
        // This includes the binaries, since each package with a binary has integration tests.
        report.run("build", |_| {
            compile::build_tests(Profile::Optimised, &["--workspace"]).map(|it| programs = it)
        });
    });
    report.phases.extend(installation);
    programs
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
    let cargo = Profile::Optimised.cargo(&["test", "--workspace", "--doc", "--no-fail-fast"]);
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
