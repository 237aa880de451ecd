//! The TypeScript SDK: its tests, the conformance scenario, the example and the guide.

use kanjo_apps::{DevLedger, checkout, code_blocks, conformance, output};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

/// Runs the tests in a directory of the SDK against `ledger`.
fn node_tests(ledger: &DevLedger, directory: &str) -> Command {
    let files = fs::read_dir(checkout("sdk/typescript").join(directory)).unwrap();
    let tests: Vec<_> = files
        .map(|file| file.unwrap().path())
        .filter(|it| it.to_string_lossy().ends_with(".test.js"))
        .collect();
    assert!(!tests.is_empty(), "{directory} has no tests");
    let mut node = ledger.command("node");
    node.arg("--test").args(tests).env("KANJO_DEV", ledger.data());
    node
}

/// Compiles the project in `directory`, with the compiler that the example has installed.
fn compile(directory: &Path) {
    let compiler = checkout("examples/typescript/node_modules/.bin/tsc");
    output(Command::new(compiler).current_dir(directory));
}

/// Compiles and runs the example in `directory`, and compares its output with the README.
fn check_example(ledger: &DevLedger, directory: &Path) {
    compile(directory);
    let readme = fs::read_to_string(directory.join("README.md")).unwrap();
    let printed = output(ledger.command("node").arg(directory.join("dist/prepaid.js")));
    assert_eq!(printed, code_blocks(&readme, "text"));
}

/// Compiles and runs `code` in the place of the example, in a copy of its project.
pub fn run(ledger: &DevLedger, code: &str) -> String {
    let (project, example) = (ledger.dir.path(), checkout("examples/typescript"));
    for file in ["package.json", "tsconfig.json"] {
        fs::copy(example.join(file), project.join(file)).unwrap();
    }
    if !project.join("node_modules").exists() {
        symlink(example.join("node_modules"), project.join("node_modules")).unwrap();
    }
    fs::write(project.join("prepaid.ts"), code).unwrap();
    compile(project);
    output(ledger.command("node").arg("dist/prepaid.js"))
}

#[test]
fn the_code_is_current_and_formatted_and_passes_the_vectors() {
    output(Command::new("npm").args(["run", "check"]).current_dir(checkout("sdk/typescript")));
}

#[test]
fn the_tests_with_a_node_pass() {
    let ledger = DevLedger::start(&[]);
    output(&mut node_tests(&ledger, "test/live"));
    let throughput = checkout("sdk/typescript/scripts/throughput.js");
    let report = output(ledger.command("node").arg(throughput).args(["--payments", "200"]));
    assert!(report.contains("payments per second"), "{report}");
}

#[test]
fn the_conformance_scenario_passes() {
    let mut driver = Command::new("node");
    driver.arg(checkout("sdk/typescript/test/conformance-driver.js"));
    conformance::run(driver);
}

#[test]
fn the_example_and_the_guide_compile_and_run() {
    let (ledger, example) = (DevLedger::start(&[]), checkout("examples/typescript"));
    check_example(&ledger, &example);

    for page in ["docs/guides/typescript.md", "sdk/typescript/README.md"] {
        let page = fs::read_to_string(checkout(page)).unwrap();
        let code = code_blocks(&page, "ts").replace("http://127.0.0.1:8480", &ledger.api);
        let printed = run(&ledger, &code);
        assert_eq!(printed, code_blocks(&page, "text"));
    }
}

#[test]
#[ignore = "slow: cargo xtask e2e apps"]
fn the_example_installs_in_a_fresh_checkout() {
    let ledger = DevLedger::start(&[]);
    let (fresh, archive) = (ledger.dir.path(), ledger.dir.path().join("sources.tar"));
    let sources =
        ["--exclude=node_modules", "--exclude=dist", "sdk/typescript", "examples/typescript"];
    output(Command::new("tar").arg("-cf").arg(&archive).args(sources).current_dir(checkout("")));
    output(Command::new("tar").arg("-xf").arg(&archive).current_dir(fresh));
    // The packages are in npm's cache, because xtask has installed them in the checkout.
    let install = ["install", "--prefix", "examples/typescript", "--no-audit"];
    output(ledger.command("npm").args(install).env("npm_config_offline", "true"));
    check_example(&ledger, &fresh.join("examples/typescript"));
}

#[test]
#[ignore = "slow: cargo xtask e2e apps"]
fn the_sdk_runs_in_a_browser_and_in_a_serverless_runtime() {
    let origin = "http://shop.localhost";
    let ledger = DevLedger::start(&["--allow-origin", origin]);
    output(node_tests(&ledger, "test/runtimes").env("KANJO_ORIGIN", origin));
}
