//! Development tasks, identical by hand and in CI: `cargo xtask <task>`.
//!
//! Tests come in three tiers: `check` after an edit, `test` before a commit, and `e2e` for the
//! slow suites. Every test belongs to `test` or to one of the `e2e` suites.

mod containers;
mod dist;
mod e2e;
mod layers;
mod lint;
mod modules;
mod planted_bugs;
mod process;
mod sdks;
mod test_lanes;
mod tools;
mod types;
mod web;

use anyhow::{Context, Result, ensure};
use clap::{Args, Parser};
use process::{binary, cargo, output, run};
use std::process::{Command, ExitCode};

/// Builds, lints and tests Kanjo.
#[derive(Parser)]
#[command(
    bin_name = "cargo xtask",
    after_help = "Examples:\n  \
        cargo xtask check ledger       lint and test one crate after an edit\n  \
        cargo xtask check ledger fee   only the tests whose name contains 'fee'\n  \
        cargo xtask test               everything that CI runs\n  \
        cargo xtask e2e crash          one slow suite"
)]
enum Task {
    /// Tier 1: lint and test one crate, or run the unit tests of all crates.
    Check {
        /// Package name, with or without the `kanjo-` prefix.
        #[arg(value_name = "CRATE")]
        package: Option<String>,
        /// Run only the tests whose name contains this text.
        filter: Option<String>,
    },
    /// Tier 2: everything that CI runs. Installs missing test tools.
    Test {
        /// Run only the lints and the Rust tests whose name contains this text.
        filter: Option<String>,
    },
    /// Tier 3: slow suites on the release build. Without SUITE, all of them.
    E2e { suite: Option<e2e::Suite> },
    /// Build all binaries and the web application, and start a development ledger (`kanjo dev`).
    Dev(Forwarded),
    /// Build the explorer, console and wallet for this checkout's nodes and gateways to serve.
    Web,
    /// Format the code and report lines that are too long.
    Fmt,
    /// Check formatting, dependency direction, licenses and clippy.
    Lint,
    /// Build the API documentation; warnings are errors.
    Docs,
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
    /// Regenerate spec/types.json, and from it the types and codecs of the SDKs.
    Types,
    /// Install the test tools and build the SDKs, as the tests of `kanjo-apps` need.
    Sdks,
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

/// Returns a cargo command that runs clippy while it compiles. A separate `cargo clippy` would
/// analyse every dependency a second time, which takes minutes.
fn cargo_with_clippy(args: &[&str]) -> Command {
    let mut command = cargo(args);
    command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver").env("CLIPPY_ARGS", "-Dwarnings");
    command
}

fn check(package: Option<&str>, filter: Option<&str>) -> Result<()> {
    lint::format()?;
    let Some(name) = package else {
        return run(&mut cargo_with_clippy(&["test", "--workspace", "--lib"]));
    };
    let package = layers::package_name(name)?;
    if matches!(package.as_str(), "kanjo" | "kanjo-apps" | "kanjo-bank-files" | "kanjo-sql-server")
    {
        tools::install_test_tools()?;
    }
    run(cargo_with_clippy(&["test", "--package", &package]).args(filter))
}

fn test(filter: Option<&str>) -> Result<()> {
    lint::without_clippy()?;
    tools::install_test_tools()?;
    test_lanes::run_tests(filter)?;
    if filter.is_some() {
        return Ok(());
    }
    web::test("debug", &["--grep", "@smoke"])?;
    demo(Command::new(binary("debug", "kanjo")?))
}

/// Runs the demo and checks the claims of its JSON report.
fn demo(mut kanjo: Command) -> Result<()> {
    let text = output(kanjo.args(["demo", "--json"]))?;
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

/// Builds the binaries of `packages` in the release profile and returns a command for `name`.
fn release(packages: &[&str], name: &str) -> Result<Command> {
    let packages = packages.iter().flat_map(|package| ["--package", package]);
    run(cargo(&["build", "--release", "--bins"]).args(packages))?;
    Ok(Command::new(binary("release", name)?))
}

fn execute(task: Task) -> Result<()> {
    std::env::set_current_dir(process::workspace_root()).context("the workspace root")?;
    let lab = ["kanjo", "kanjo-sentinel", "kanjo-lab"];
    match task {
        Task::Check { package, filter } => check(package.as_deref(), filter.as_deref()),
        Task::Test { filter } => test(filter.as_deref()),
        Task::E2e { suite } => e2e::run_suites(suite),
        Task::Web => web::install(),
        Task::Dev(args) => {
            web::install()?;
            run(&mut cargo(&["build", "--workspace", "--bins"]))?;
            run(Command::new(binary("debug", "kanjo")?).arg("dev").args(args.args))
        }
        Task::Fmt => run(&mut cargo(&["fmt", "--all"])).and_then(|()| lint::format()),
        Task::Lint => {
            lint::without_clippy()?;
            run(&mut cargo(&["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]))
        }
        Task::Docs => {
            let mut doc = cargo(&["doc", "--workspace", "--lib", "--no-deps", "--keep-going"]);
            run(doc.env("RUSTDOCFLAGS", "-D warnings"))
        }
        Task::Dist(options) => dist::dist(&options),
        Task::Demo => demo(release(&["kanjo"], "kanjo")?),
        Task::Bench(args) => {
            let default = ["emoney", "--accounts", "1000000", "--payments", "1000000"];
            let args = args.or(&default);
            let sql = args.contains(&"sql").then_some("kanjo-sql-server");
            let packages: Vec<&str> = lab.into_iter().chain(sql).collect();
            run(release(&packages, "kanjo")?.arg("bench").args(args))
        }
        Task::Sim(args) => {
            run(release(&["kanjo-sim"], "kanjo-sim")?.args(args.or(&["--seeds", "300"])))
        }
        Task::PlantedBugs(args) => planted_bugs::measure(args),
        Task::Chaos(args) => {
            run(release(&["kanjo", "kanjo-sentinel", "kanjo-chaos"], "kanjo-chaos")?
                .args(args.args))
        }
        Task::Fuzz { seconds } => {
            let mut test = cargo(&["test", "--release", "--package", "kanjo-fuzz"]);
            run(test.args(["--", "--nocapture"]).env("KANJO_FUZZ_SECONDS", seconds.to_string()))
        }
        Task::StateTests { directory } => {
            let directory = directory.canonicalize().context("the directory of the tests")?;
            let mut test = cargo(&["test", "--release", "--package", "kanjo-ledger", "--lib"]);
            test.args(["--", "--ignored", "--nocapture", "general_state_tests"]);
            run(test.env("KANJO_STATE_TESTS", directory))
        }
        Task::Vectors => {
            let packages = ["kanjo-types", "kanjo-proof", "kanjo-zone-sim"]
                .map(|it| ["--package", it])
                .concat();
            run(cargo(&["test"]).args(packages).args(["--", "--ignored", "vectors"]))?;
            execute(Task::Types)?;
            // The documents embed the types, so they come last.
            let servers =
                ["kanjo-node", "kanjo-wallets", "kanjo-bank"].map(|it| ["--package", it]).concat();
            run(cargo(&["test"]).args(servers).args(["--", "--ignored", "write_openapi"]))
        }
        Task::Sdks => tools::install_test_tools(),
        Task::Types => {
            std::fs::write(types::FILE, types::describe(&process::workspace_root())?)?;
            sdks::generate()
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
