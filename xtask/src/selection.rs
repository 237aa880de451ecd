//! Sets of Rust tests, which the tiers, the table of tools and nextest all read.
//!
//! A *rule* names a test program, and then prefixes of test names:
//!
//! | Rule | Selects |
//! |---|---|
//! | `store` | The integration test program `store` |
//! | `kanjo_ledger` | The unit tests of `kanjo-ledger` |
//! | `cli bank:: zone_` | The tests of `cli` whose name starts with `bank::` or with `zone_` |
//! | `node -cluster_` | The tests of `node`, except those whose name starts with `cluster_` |

use crate::compile::TestProgram;
use crate::process::output;
use anyhow::{Result, ensure};
use std::process::Command;

/// A test of a program that has been built.
pub struct Test<'a> {
    pub program: &'a TestProgram,
    pub name: String,
    pub is_ignored: bool,
}

/// Lists the tests of these programs.
pub fn list(programs: &[TestProgram]) -> Result<Vec<Test<'_>>> {
    let mut tests = Vec::new();
    for program in programs {
        let names = |options: &[&str]| {
            let mut list = Command::new(&program.executable);
            let text = output(list.args(["--list", "--format=terse"]).args(options))?;
            let names = text.lines().filter_map(|line| line.strip_suffix(": test"));
            anyhow::Ok(Vec::from_iter(names.map(str::to_owned)))
        };
        let ignored = names(&["--ignored"])?;
        let test = |name| Test { program, is_ignored: ignored.contains(&name), name };
        tests.extend(names(&[])?.into_iter().map(test));
    }
    Ok(tests)
}

struct Rule<'a> {
    program: &'a str,
    included: Vec<&'a str>,
    excluded: Vec<&'a str>,
}

impl<'a> Rule<'a> {
    fn parse(text: &'a str) -> Self {
        let mut words = text.split_whitespace();
        Self {
            program: words.next().unwrap_or_default(),
            included: words.clone().filter(|word| !word.starts_with('-')).collect(),
            excluded: words.filter_map(|word| word.strip_prefix('-')).collect(),
        }
    }

    fn selects(&self, program: &str, name: &str) -> bool {
        let has = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
        self.program == program
            && (self.included.is_empty() || has(&self.included))
            && !has(&self.excluded)
    }

    fn filterset(&self) -> String {
        let mut filter = format!("binary(={})", self.program);
        for (operator, prefixes) in [("&", &self.included), ("-", &self.excluded)] {
            if !prefixes.is_empty() {
                filter += &format!(" {operator} test(/^({})/)", prefixes.join("|"));
            }
        }
        format!("({filter})")
    }
}

/// The tests that any of some rules selects.
#[derive(Default)]
pub struct TestSet<'a>(Vec<Rule<'a>>);

impl<'a> TestSet<'a> {
    pub fn new(rules: impl IntoIterator<Item = &'a str>) -> Self {
        Self(rules.into_iter().map(Rule::parse).collect())
    }

    /// Adds the tests of another set.
    pub fn or(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, test: &Test<'_>) -> bool {
        self.position(test).is_some()
    }

    /// Returns the number of the first rule that selects `test`.
    pub fn position(&self, test: &Test<'_>) -> Option<usize> {
        self.0.iter().position(|rule| rule.selects(&test.program.name, &test.name))
    }

    /// Returns the names of the test programs.
    pub fn programs(&self) -> impl Iterator<Item = &'a str> {
        self.0.iter().map(|rule| rule.program)
    }

    /// Keeps only the rules of these programs. nextest refuses the name of one that it lacks.
    pub fn among(mut self, programs: &[TestProgram]) -> Self {
        self.0.retain(|rule| programs.iter().any(|program| program.name == rule.program));
        self
    }

    /// Returns the set as a filter expression of nextest.
    pub fn filterset(&self) -> String {
        let rules = Vec::from_iter(self.0.iter().map(Rule::filterset));
        if rules.is_empty() { "none()".to_owned() } else { format!("({})", rules.join(" | ")) }
    }

    /// Fails if a rule names what is not among `tests`, so that a renamed test stays in its set.
    pub fn check(&self, tests: &[Test<'_>]) -> Result<()> {
        for Rule { program, included, excluded } in &self.0 {
            for prefix in included.iter().chain(excluded).chain([&""]) {
                let is_named =
                    |it: &Test<'_>| it.program.name == *program && it.name.starts_with(prefix);
                ensure!(
                    tests.iter().any(is_named),
                    "a rule in xtask names `{program} {prefix}`, but there is no such test"
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn program(name: &str) -> TestProgram {
        TestProgram { name: name.to_owned(), executable: "".into(), dir: "".into() }
    }

    fn test<'a>(program: &'a TestProgram, name: &str) -> Test<'a> {
        Test { program, name: name.to_owned(), is_ignored: false }
    }

    #[test]
    fn a_rule_selects_by_program_and_prefix() {
        let set = TestSet::new(["store", "cli bank:: zone_ -zone_bank", "node -cluster_"]);
        for (binary, name, is_selected) in [
            ("store", "any::test", true),
            ("kanjo_store", "any::test", false),
            ("cli", "bank::pays", true),
            ("cli", "bank_interbank::pays", false),
            ("cli", "zone_commands::binds", true),
            ("cli", "zone_bank::binds", false),
            ("node", "api::cluster_status", true),
            ("node", "cluster_api::status", false),
        ] {
            assert_eq!(set.contains(&test(&program(binary), name)), is_selected, "{binary} {name}");
        }
        assert_eq!(
            set.filterset(),
            "((binary(=store)) | (binary(=cli) & test(/^(bank::|zone_)/) - test(/^(zone_bank)/)) \
             | (binary(=node) - test(/^(cluster_)/)))"
        );
        assert_eq!(set.among(&[]).filterset(), "none()");
    }

    #[test]
    fn a_rule_that_names_no_test_is_reported() {
        let cli = program("cli");
        let tests = [test(&cli, "bank::pays"), test(&cli, "zone_bank::binds")];
        TestSet::new(["cli", "cli bank:: -zone_"]).check(&tests).unwrap();
        for stale in ["node", "cli banks::", "cli -bridge::"] {
            assert!(TestSet::new([stale]).check(&tests).is_err(), "{stale}");
        }
    }
}
