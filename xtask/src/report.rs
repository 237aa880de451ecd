//! The summary of a test run: the tests and the time of each phase, and the slowest tests.
//!
//! # Invariants
//! - A phase that fails counts as at least one failure, even if it ran no test.

use crate::process::run;
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fmt, fs};

const SLOWEST_SHOWN: usize = 20;

/// The results of one phase.
#[derive(Default)]
pub struct Results {
    pub passed: usize,
    /// The names of the failed tests.
    pub failed: Vec<String>,
    pub skipped: usize,
    /// Lines for the summary, such as why tests were skipped.
    pub notes: Vec<String>,
    times: Vec<(Duration, String)>,
}

/// A JUnit report, or one of its suites.
#[derive(Deserialize)]
struct Junit {
    #[serde(default)]
    testsuite: Vec<Junit>,
    #[serde(default)]
    testcase: Vec<TestCase>,
}

#[derive(Deserialize)]
struct TestCase {
    #[serde(rename = "@classname")]
    program: String,
    #[serde(rename = "@name")]
    name: String,
    #[serde(rename = "@time", default)]
    time_s: f64,
    #[serde(alias = "error")]
    failure: Option<IgnoredAny>,
    skipped: Option<IgnoredAny>,
}

impl Results {
    /// Records tests that did not run, and why.
    pub fn skip(&mut self, count: usize, reason: &str) {
        self.skipped += count;
        self.notes.extend((count > 0).then(|| format!("{count} skipped: {reason}")));
    }

    /// Records a test that has run.
    pub fn record(&mut self, name: String, time: Duration, has_passed: bool) {
        match has_passed {
            true => self.passed += 1,
            false => self.failed.push(name.clone()),
        }
        self.times.push((time, name));
    }

    /// Runs a check, or skips it if `missing` names a tool that it needs.
    pub fn unless_missing(
        &mut self,
        missing: Option<&str>,
        check: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let Some(tool) = missing else { return check(self) };
        self.skip(1, &format!("it needs {tool}"));
        Ok(())
    }

    /// Counts a script or another check as one test.
    pub fn count(&mut self, result: Result<()>) -> Result<()> {
        result.inspect(|()| self.passed += 1)
    }

    /// Runs a test runner that writes a JUnit report to `junit`, and records its tests.
    pub fn run(&mut self, runner: &mut Command, junit: &Path) -> Result<()> {
        if junit.exists() {
            fs::remove_file(junit)?;
        }
        let status = run(runner);
        let read =
            fs::read_to_string(junit).map_err(Into::into).and_then(|xml| self.add_junit(&xml));
        status.and(read.with_context(|| format!("cannot read {}", junit.display())))
    }

    fn add_junit(&mut self, xml: &str) -> Result<()> {
        let report: Junit = quick_xml::de::from_str(xml)?;
        for case in report.testsuite.into_iter().flat_map(|suite| suite.testcase) {
            let name = format!("{} {}", case.program, case.name);
            let time = Duration::try_from_secs_f64(case.time_s)?;
            match (case.failure, case.skipped) {
                (None, Some(_)) => self.skip(1, &name),
                (failure, _) => self.record(name, time, failure.is_none()),
            }
        }
        Ok(())
    }
}

/// A step of a run that has ended.
pub struct Phase {
    name: String,
    time: Duration,
    results: Results,
}

impl Phase {
    /// Runs and times `work`.
    pub fn run(name: &str, work: impl FnOnce(&mut Results) -> Result<()>) -> Self {
        let (started, mut results) = (Instant::now(), Results::default());
        if let Err(error) = work(&mut results) {
            eprintln!("\n✗ {name}: {error:#}");
            if results.failed.is_empty() {
                results.failed.push(format!("{error:#}"));
            }
        }
        Self { name: name.to_owned(), time: started.elapsed(), results }
    }
}

/// The phases of a run so far.
pub struct Report {
    started: Instant,
    pub phases: Vec<Phase>,
}

impl Report {
    pub fn start() -> Self {
        Self { started: Instant::now(), phases: Vec::new() }
    }

    /// Runs a phase. Its failure does not end the run.
    pub fn run(&mut self, name: &str, work: impl FnOnce(&mut Results) -> Result<()>) {
        self.phases.push(Phase::run(name, work));
    }

    pub fn has_failed(&self) -> bool {
        self.phases.iter().any(|phase| !phase.results.failed.is_empty())
    }

    pub fn has_run_tests(&self) -> bool {
        self.phases.iter().any(|phase| !phase.results.times.is_empty())
    }

    /// Prints the summary, and fails if a phase did.
    pub fn finish(self) -> Result<()> {
        println!("{self}");
        ensure!(!self.has_failed(), "the run failed; see the summary above");
        Ok(())
    }
}

fn minutes(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let results = || self.phases.iter().map(|phase| &phase.results);
        let mut times: Vec<_> = results().flat_map(|it| &it.times).collect();
        times.sort();
        if !times.is_empty() {
            writeln!(f, "\nSlowest tests")?;
        }
        for (time, name) in times.into_iter().rev().take(SLOWEST_SHOWN) {
            writeln!(f, "{:>7}  {name}", minutes(*time))?;
        }

        writeln!(f, "\nPhase             Result  Passed  Failed  Skipped     Time")?;
        for Phase { name, time, results } in &self.phases {
            let (passed, failed, skipped) = (results.passed, results.failed.len(), results.skipped);
            let (result, time) = (if failed == 0 { "ok" } else { "FAILED" }, minutes(*time));
            writeln!(f, "{name:<18}{result:<6}{passed:>8}{failed:>8}{skipped:>9}{time:>9}")?;
        }
        writeln!(f, "total{:>53}\n", minutes(self.started.elapsed()))?;

        for Phase { name, results, .. } in &self.phases {
            results.notes.iter().try_for_each(|note| writeln!(f, "- {name}: {note}"))?;
            results.failed.iter().try_for_each(|failure| writeln!(f, "✗ {name}: {failure}"))?;
        }
        let sum = |count: fn(&Results) -> usize| results().map(count).sum::<usize>();
        let (passed, failed) = (sum(|it| it.passed), sum(|it| it.failed.len()));
        write!(f, "{passed} passed, {failed} failed, {} skipped", sum(|it| it.skipped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JUNIT: &str = r#"<testsuites><testsuite name="a">
        <testcase classname="a" name="quick" time="0.5"/>
        <testcase classname="a" name="wrong" time="1"><failure type="x">text</failure><system-out/></testcase>
        </testsuite><testsuite name="b">
        <testcase classname="b" name="slow" time="61.2"></testcase>
        <testcase classname="b" name="crash" time="2"><error/></testcase>
        <testcase classname="b" name="later"><skipped/></testcase>
        </testsuite></testsuites>"#;

    #[test]
    fn a_run_continues_after_a_failure_and_reports_every_phase() {
        let mut report = Report::start();
        report.run("build", |_| anyhow::bail!("no compiler"));
        report.run("tests", |results| results.add_junit(JUNIT));
        report.run("demo", |results| results.count(Ok(())));
        let text = report.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
        for part in [
            "Slowest tests 1:01 b slow 0:02 b crash",
            "build FAILED 0 1 0",
            "tests FAILED 2 2 1",
            "demo ok 1 0 0",
            "✗ build: no compiler",
            "✗ tests: a wrong",
            "3 passed, 3 failed, 1 skipped",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(report.finish().is_err());
    }

    #[test]
    fn the_report_of_an_earlier_run_does_not_count() {
        let (dir, mut results) = (tempfile::tempdir().unwrap(), Results::default());
        let junit = dir.path().join("junit.xml");
        fs::write(&junit, JUNIT).unwrap();
        assert!(results.run(&mut Command::new("true"), &junit).is_err());
        assert_eq!(results.passed, 0);
    }
}
