//! The Python SDK: its lints and tests, the conformance scenario, the example and the guide.

use kanjo_apps::{DevLedger, checkout, code_blocks, conformance, output};
use std::path::PathBuf;
use std::process::Command;

/// The interpreter of the environment that has the SDK's dependencies, but not the SDK.
fn interpreter() -> PathBuf {
    checkout("target/sdks/python/bin/python")
}

/// Makes `command` run in the SDK's directory and import it from the source tree.
fn in_source_tree(mut command: Command) -> Command {
    command.current_dir(checkout("sdk/python")).env("PYTHONPATH", checkout("sdk/python/src"));
    command.env("PYTHONPYCACHEPREFIX", checkout("target/sdks/pycache"));
    command
}

/// Runs `code` in the ledger's directory, and returns what it prints.
pub fn run(ledger: &DevLedger, code: &str) -> String {
    let mut python = in_source_tree(ledger.command(interpreter()));
    output(python.current_dir(ledger.dir.path()).args(["-c", code]))
}

#[test]
fn the_code_passes_ruff_and_mypy() {
    let files = [".", "../../examples/python", "--config", "pyproject.toml"];
    for args in [&["ruff", "check"][..], &["ruff", "format", "--check"]] {
        output(in_source_tree(Command::new(interpreter())).arg("-m").args(args).args(files));
    }
    output(in_source_tree(Command::new(interpreter())).args(["-m", "mypy"]));
}

#[test]
fn the_tests_of_the_sdk_pass() {
    let ledger = DevLedger::start(&[]);
    let mut pytest = in_source_tree(ledger.command(interpreter()));
    output(pytest.env("KANJO_DEV", ledger.data()).args(["-m", "pytest", "--quiet"]));
}

#[test]
fn the_conformance_scenario_passes() {
    let mut driver = in_source_tree(Command::new(interpreter()));
    driver.arg("tools/conformance.py");
    conformance::run(driver);
}

#[test]
fn the_example_and_the_guide_run_on_an_installed_copy() {
    let ledger = DevLedger::start(&[]);
    let site = ledger.dir.path().join("site-packages");
    let install = ["-m", "pip", "install", "--no-index", "--no-deps", "--no-build-isolation"];
    let mut pip = Command::new(interpreter());
    output(pip.args(install).arg("--target").arg(&site).arg(checkout("sdk/python")));
    assert!(site.join("kanjo/py.typed").is_file());
    let python = || {
        let mut command = ledger.command(interpreter());
        command
            .env("PYTHONPATH", &site)
            .env("PYTHONPYCACHEPREFIX", checkout("target/sdks/pycache"));
        command
    };

    let printed = output(python().arg(checkout("examples/python/prepaid.py")));
    let readme = std::fs::read_to_string(checkout("examples/python/README.md")).unwrap();
    assert_eq!(printed, code_blocks(&readme, "text"));

    for page in ["docs/guides/python.md", "sdk/python/README.md"] {
        let page = std::fs::read_to_string(checkout(page)).unwrap();
        let code = code_blocks(&page, "python").replace("http://127.0.0.1:8480", &ledger.api);
        assert_eq!(output(python().args(["-c", &code])), code_blocks(&page, "text"));
    }
    let report = output(
        python().arg(checkout("sdk/python/tools/throughput.py")).args(["--payments", "200"]),
    );
    assert!(report.contains("payments per second"), "{report}");
}
