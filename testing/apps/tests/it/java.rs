//! The Java SDK and the Spring Boot starter: their own tests, the conformance scenario, the guide
//! and the example.

use kanjo_apps::{DevLedger, checkout, code_blocks, conformance, output};
use std::fs;
use std::process::Command;

/// Makes a short-lived JVM start sooner.
const QUICK_START: &str = "-XX:TieredStopAtLevel=1";

/// Runs the tests that `cargo xtask tools` compiled. Compiling here would replace classes that
/// other tests are using.
fn run_junit(project: &str) {
    let mut maven = Command::new("mvn");
    maven.args(["--batch-mode", "--offline", "surefire:test"]).current_dir(checkout(project));
    let log =
        output(maven.env("MAVEN_OPTS", QUICK_START).env("KANJO_BINARY", kanjo_harness::program()));
    assert!(log.contains("Tests run:"), "no tests ran; run `cargo xtask tools`\n{log}");
}

/// Adds the arguments that put the SDK, its test programs and its dependencies on the class path.
fn with_sdk(mut java: Command) -> Command {
    let target = checkout("sdk/java/kanjo-sdk/target");
    let libraries = fs::read_to_string(target.join("classpath")).unwrap_or_default();
    assert!(!libraries.is_empty(), "run `cargo xtask tools`");
    let target = target.display();
    java.args([QUICK_START, "-cp", &format!("{target}/classes:{target}/test-classes:{libraries}")]);
    java
}

/// Runs `code` as the body of `main`, and returns what it prints.
pub fn run(ledger: &DevLedger, code: &str) -> String {
    let packages =
        "java.nio.file java.time org.kanjo org.kanjo.api org.kanjo.proof org.kanjo.types";
    let imports = packages.replace(' ', ".*; import ");
    let main = "public static void main(String[] arguments) throws Exception";
    let source = format!("import {imports}.*; class Guide {{ {main} {{\n{code}}} }}");
    fs::write(ledger.dir.path().join("Guide.java"), source).expect("written");
    output(with_sdk(ledger.command("java")).arg("Guide.java"))
}

#[test]
fn the_sdk_and_the_starter_pass_their_tests_and_the_vectors() {
    run_junit("sdk/java");
}

#[test]
fn the_sdk_passes_the_conformance_scenario() {
    let mut driver = with_sdk(Command::new("java"));
    driver.arg("org.kanjo.tools.ConformanceDriver");
    conformance::run(driver);
}

#[test]
fn the_spring_example_passes_its_test() {
    run_junit("examples/spring");
}

#[test]
fn the_code_of_the_guide_prints_what_its_comments_say() {
    let guide = fs::read_to_string(checkout("docs/guides/java.md")).expect("the guide");
    let (plain_java, _) = guide.split_once("\n## Spring Boot").expect("a section on Spring");
    let code = code_blocks(plain_java, "java");
    let expected: Vec<&str> =
        code.lines().filter_map(|line| Some(line.split_once("; // ")?.1)).collect();
    assert!(!expected.is_empty());

    let printed = run(&DevLedger::start(&["--no-wallets"]), &code);
    assert_eq!(printed.lines().collect::<Vec<_>>(), expected);
}
