//! Checks the length of the README, and that all parts of a release have the workspace's version.

use std::fs;
use std::path::Path;

const README_LINES_MAX: usize = 120;

/// The places that state Kanjo's version: a file, and a text in it in which `{}` is the version.
/// Whitespace is ignored. Crates inherit the version, and the OpenAPI documents are generated.
const VERSIONS: &[(&str, &str)] = &[
    ("contracts/package.json", r#""name": "kanjo-contracts", "version": "{}""#),
    ("deploy/compose/compose.yaml", "kanjo-node:${KANJO_TAG:-{}}"),
    ("deploy/compose/compose.yaml", "kanjo-services:${KANJO_TAG:-{}}"),
    ("deploy/helm/kanjo/Chart.yaml", "version: {} appVersion: {}"),
    ("docs/guides/java.md", "`org.kanjo`, version `{}`"),
    ("examples/spring/pom.xml", "boot-starter</artifactId> <version>{}<"),
    ("examples/spring/pom.xml", "boot-test</artifactId> <version>{}<"),
    ("sdk/java/kanjo-sdk/pom.xml", "<version>{}</version> </parent>"),
    ("sdk/java/kanjo-spring-boot-starter/pom.xml", "<version>{}</version> </parent>"),
    ("sdk/java/kanjo-spring-boot-test/pom.xml", "<version>{}</version> </parent>"),
    ("sdk/java/pom.xml", "<version>{}</version> <packaging>"),
    ("sdk/python/pyproject.toml", r#"version = "{}""#),
    ("sdk/typescript/package.json", r#""name": "@kanjo/sdk", "version": "{}""#),
    ("spec/openapi-bank.json", r#""version": "{}""#),
    ("spec/openapi-core-bank.json", r#""version": "{}""#),
    ("spec/openapi-wallets.json", r#""version": "{}""#),
    ("spec/openapi.json", r#""version": "{}""#),
    ("web/package.json", r#""name": "@kanjo/web", "version": "{}""#),
];

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)).unwrap()
}

#[test]
fn the_readme_is_short() {
    let lines = read("README.md").lines().count();
    assert!(lines <= README_LINES_MAX, "README.md has {lines} lines; move details to docs/");
}

#[test]
fn all_parts_have_the_version_of_the_workspace() {
    let version = env!("CARGO_PKG_VERSION");
    let compact = |text: &str| text.split_whitespace().collect::<String>();
    let expected = VERSIONS.iter().map(|(file, text)| (file, text.replace("{}", version)));
    let missing: Vec<_> =
        expected.filter(|(file, text)| !compact(&read(file)).contains(&compact(text))).collect();
    assert!(missing.is_empty(), "these files lack these texts: {missing:#?}");

    let changelog = read("CHANGELOG.md");
    let mut releases =
        changelog.lines().filter_map(|line| line.strip_prefix("## ")?.split(' ').next());
    let newest = releases.find(|name| *name != "Unreleased");
    assert_eq!(newest, Some(version), "the first release in CHANGELOG.md");
}
