//! Development tasks, identical by hand and in CI: `cargo xtask <task>`.
//!
//! `check` tests one crate after an edit, `test` has the quick and the full tier, and `e2e` the
//! slow suites. Every test belongs to the full tier or to one of the suites.

mod book;
mod changed;
mod compile;
mod containers;
mod dist;
mod e2e;
mod layers;
mod libraries;
mod lint;
mod long;
mod modules;
mod nextest;
mod planted_bugs;
mod process;
mod quick;
mod regular;
mod released;
mod report;
mod runner;
mod selection;
mod tools;
mod types;
mod typescript;
mod web;
mod wildcards;
mod workspace;

use anyhow::{Context, Result};
use clap::{Args, Parser};
use compile::Profile::{Dev, Release};
use compile::{ALL_FEATURES, PROGRAMS};
use process::{cargo, run};
use report::{Report, Results};
use std::process::{Command, ExitCode};
use tools::table;

/// Builds, lints and tests Kanjo.
#[derive(Parser)]
#[command(
    bin_name = "cargo xtask",
    after_help = "Examples:\n  \
        cargo xtask check ledger       lint and test one crate after an edit\n  \
        cargo xtask check ledger fee   only the tests whose name contains 'fee'\n  \
        cargo xtask test               the quick tier\n  \
        cargo xtask test --changed     and the slower tests of what you have edited\n  \
        cargo xtask test --full        all regular tests, and the lints\n  \
        cargo xtask e2e crash sim      two slow suites"
)]
enum Task {
    /// Lint and test one crate, or run the unit tests of all crates.
    Check {
        /// Package name, with or without the `kanjo-` prefix.
        #[arg(value_name = "CRATE")]
        package: Option<String>,
        #[command(flatten)]
        filter: regular::Filter,
    },
    /// Run the quick tier of tests, which needs only Rust and a C compiler.
    Test {
        #[command(flatten)]
        tier: regular::Tier,
        #[command(flatten)]
        filter: regular::Filter,
    },
    /// Run slow suites on the release build. Continues after a failure, and prints a table.
    E2e {
        /// The suites to run; all of them by default.
        suites: Vec<e2e::Suite>,
    },
    /// Build the programs and the web application, and start `kanjo dev`.
    Dev(Forwarded),
    /// Build the explorer, console and wallet for this checkout's nodes and gateways to serve.
    Web,
    /// Format the code and report lines that are too long.
    Fmt,
    /// Check formatting, dependency direction, features, licenses, workflows and clippy.
    Lint,
    /// Check the dependencies against the RustSec advisories. Needs the network.
    Advisories,
    /// Build the documentation site in target/book, from the files that Git tracks.
    Docs {
        /// Also serve it on localhost, until Ctrl-C.
        #[arg(long)]
        serve: bool,
    },
    /// Build the API documentation of the crates; warnings are errors.
    Rustdoc,
    /// Build a reproducible release archive, with an SBOM and checksums.
    Dist(dist::Options),
    /// Run the demo on the release build and check its report.
    Demo,
    /// Run `kanjo bench` on the release build.
    Bench(Forwarded),
    /// Run the deterministic cluster simulator.
    Sim(Forwarded),
    /// Plant bugs in a copy of the sources and count the simulator's seeds that find each.
    PlantedBugs(planted_bugs::Arguments),
    /// Inject faults into a cluster of real processes under load.
    Chaos(Forwarded),
    /// Run every decoder against mutated input.
    Fuzz {
        /// Total duration.
        #[arg(default_value_t = 60)]
        seconds: u32,
    },
    /// Run Ethereum's state tests through the ledger's tables, and print the pass count.
    StateTests {
        /// The `GeneralStateTests` of the repository ethereum/tests, relative to the workspace.
        directory: std::path::PathBuf,
    },
    /// Regenerate the test vectors in spec/vectors, run `types`, and write the OpenAPI documents.
    Vectors,
    /// Regenerate spec/types.json, and the types, codecs and plain builders of the SDKs.
    Types,
    /// Install the test tools, build the SDKs, and print the variables that tests need.
    #[command(after_help = "Example:\n  eval \"$(cargo xtask tools | grep ^export)\"")]
    Tools,
}

/// Arguments for the binary that a task starts.
#[derive(Args)]
struct Forwarded {
    /// Passed on unchanged.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

impl Forwarded {
    /// Returns the arguments, or `default` if there are none.
    fn or<'a>(&'a self, default: &[&'a str]) -> Vec<&'a str> {
        match self.args.as_slice() {
            [] => default.to_vec(),
            args => args.iter().map(String::as_str).collect(),
        }
    }
}

/// Returns a command that runs the selected `#[ignore]` tests, and shows their output.
fn ignored_tests(profile: compile::Profile, selection: &[&str]) -> Result<Command> {
    let mut command = nextest::command(profile, "run")?;
    command.args(["--run-ignored=only", "--no-capture"]).args(selection);
    Ok(command)
}

fn install_tools() -> Result<()> {
    let mut missing =
        tools::provide(&[table::TESTS, &[&table::NEXTEST, &table::CHROMIUM]].concat())?;
    libraries::install(table::TESTS, &mut missing)?;
    for (name, value) in process::exports().iter() {
        println!("export {name}='{}'", value.to_string_lossy().replace('\'', r"'\''"));
    }
    missing.deny()
}

fn lint_all() -> Result<()> {
    let missing = tools::provide(table::LINTS)?;
    missing.deny_in_ci()?;
    let mut report = Report::start();
    report.run("lints", |results| {
        results.notes = missing.reasons();
        lint::without_clippy(&missing, results)
    });
    report.run("clippy", |results| {
        let build =
            |it: &mut Results| it.count(compile::build_tests(Dev, &["--workspace"]).map(drop));
        results.unless_missing(missing.among(&[&table::CLIPPY]), build)
    });
    report.finish()
}

fn execute(task: Task) -> Result<()> {
    std::env::set_current_dir(process::workspace_root()).context("the workspace root")?;
    match task {
        Task::Check { package, filter } => regular::check(package.as_deref(), &filter),
        Task::Test { tier, filter } => regular::test(&tier, &filter),
        Task::E2e { suites } => e2e::run_suites(&suites),
        Task::Web => web::install(),
        Task::Dev(args) => {
            web::install()?;
            run(Command::new(Dev.build(&PROGRAMS)?.join("kanjo")).arg("dev").args(args.args))
        }
        Task::Fmt => run(&mut cargo(&["fmt", "--all"])).and_then(|()| lint::line_lengths()),
        Task::Lint => lint_all(),
        Task::Advisories => {
            tools::require(&[&table::CARGO_DENY])?;
            lint::dependencies(&["advisories"])
        }
        Task::Docs { serve } => book::build(serve),
        Task::Rustdoc => {
            let mut doc = cargo(&["doc", "--workspace", "--lib", "--no-deps", "--keep-going"]);
            run(doc.env("RUSTDOCFLAGS", "-D warnings"))
        }
        Task::Dist(options) => dist::dist(&options),
        Task::Demo => regular::demo(&Release.build(&["kanjo"])?),
        Task::Bench(args) => {
            let default = ["emoney", "--accounts", "1000000", "--payments", "1000000"];
            let kanjo = Release.build(&PROGRAMS)?.join("kanjo");
            run(Command::new(kanjo).arg("bench").args(args.or(&default)))
        }
        Task::Sim(args) => {
            let binaries = Release.build(&["kanjo-sim"])?;
            run(Command::new(binaries.join("kanjo-sim")).args(args.or(&["--seeds", "300"])))
        }
        Task::PlantedBugs(args) => planted_bugs::measure(args),
        Task::Chaos(args) => {
            tools::require(&[&table::IPROUTE, &table::PROCPS])?;
            let binaries = Release.build(&["kanjo", "kanjo-sentinel", "kanjo-chaos"])?;
            run(Command::new(binaries.join("kanjo-chaos")).args(args.args))
        }
        Task::Fuzz { seconds } => {
            let mut test = Release.cargo(&["test", "--workspace", "--test=fuzz", "--test=memory"]);
            run(test.args(["--", "--nocapture"]).env("KANJO_FUZZ_SECONDS", seconds.to_string()))
        }
        Task::StateTests { directory } => {
            let directory = directory.canonicalize().context("the directory of the tests")?;
            let test = [ALL_FEATURES, "--package=kanjo-ledger", "--lib", "general_state_tests"];
            run(ignored_tests(Release, &test)?.env("KANJO_STATE_TESTS", directory))
        }
        Task::Vectors => {
            let vectors =
                ["--workspace", "--test=types", "--test=proof", "--test=zones", "vectors"];
            run(&mut ignored_tests(Dev, &vectors)?)?;
            execute(Task::Types)?;
            // The documents embed the types, so they come last.
            let servers =
                ["node-http", "wallets", "bank"].map(|it| format!("--package=kanjo-{it}"));
            run(ignored_tests(Dev, &[ALL_FEATURES, "--lib", "write_openapi"])?.args(servers))
        }
        Task::Tools => install_tools(),
        Task::Types => {
            for types::File { path, text } in types::describe(&process::workspace_root())? {
                // The servers embed the types, so writing them compiles the servers again.
                if !std::fs::read_to_string(path).is_ok_and(|old| old == text) {
                    std::fs::write(path, text)?;
                }
            }
            libraries::generate_sdks()
        }
    }
}

fn main() -> ExitCode {
    match execute(Task::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("\n✗ {error:#}");
            ExitCode::FAILURE
        }
    }
}
