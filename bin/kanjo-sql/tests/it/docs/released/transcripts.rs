//! Runs the transcripts of the release, except those that the test of today's page already runs.

use super::{Edit, TESTS, amend, edits_of, release_dir, section};
use crate::docs::page::{Mode, Step, parse};
use crate::docs::{Extent, files, pages, root, run_steps};
use regex_lite::Regex;
use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

/// Matches a command whose output is for programs: JSON, CSV, XML, SQL rows or a file.
static FOR_PROGRAMS: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"--json|--csv|--format|(^|[\s(|])(cast|cat|curl|head|jq|psql|sql|tail)\s").unwrap()
});

fn test_name(page: &str) -> String {
    let name = page.trim_start_matches("docs/").trim_end_matches(".md");
    name.replace(['/', '-'], "_").to_lowercase()
}

/// Returns what a step does and expects, without its line numbers.
fn content(step: &Step) -> (Mode, &str, Vec<&str>) {
    (step.mode, &step.script, step.shown.iter().map(|(_, line)| line.as_str()).collect())
}

/// Returns whether `today`, a page with a test, has the same steps and gives them the same files.
fn is_covered(steps: &[Step], today: Option<&str>) -> bool {
    let has_changed = |file: &String| {
        let read = |dir: PathBuf| fs::read(dir.join("contracts").join(file)).ok();
        steps.iter().any(|step| step.script.contains(file)) && read(release_dir()) != read(root())
    };
    today.is_some_and(|page| parse("page", page).iter().map(content).eq(steps.iter().map(content)))
        && !files(&release_dir().join("contracts")).iter().any(has_changed)
}

/// Returns whether an edit changes only lines that are printed for people.
fn is_wording(transcript: &str, edit: &Edit) -> bool {
    let (old, new) = (parse(&edit.file, transcript), parse(&edit.file, &amend(transcript, [edit])));
    let is_allowed = |(old, new): (&Step, &Step)| {
        let is_same_command = old.mode == new.mode && old.script == new.script;
        content(old) == content(new) || (is_same_command && !FOR_PROGRAMS.is_match(&old.script))
    };
    old.len() == new.len() && old.iter().zip(&new).all(is_allowed)
}

/// Returns the failures of a transcript with its listed edits, and those of the edits.
fn check(name: &str, transcript: &str, edits: &[Edit], today: Option<&str>) -> Vec<String> {
    let run =
        |steps: &[Step], extent| run_steps(name, steps, &release_dir().join("contracts"), extent);
    let steps = parse(name, &amend(transcript, edits));
    let mut failures =
        if is_covered(&steps, today) { Vec::new() } else { run(&steps, Extent::Whole) };
    for edit @ Edit { old, .. } in edits {
        if edit.is_break {
            let others = edits.iter().filter(|other| !std::ptr::eq(*other, edit));
            if run(&parse(name, &amend(transcript, others)), Extent::FirstFailure).is_empty() {
                failures.push(format!("`{old}` still works: remove it from breaks.json"));
            }
        } else if !is_wording(transcript, edit) {
            failures.push(format!("`{old}` is not text for people: name its changelog entry"));
        }
    }
    failures
}

pub fn assert_still_works(test: &str) {
    let mut transcripts = section("transcripts").into_iter();
    let (page, transcript) = transcripts.find(|(page, _)| test_name(page) == test).unwrap();
    let is_tested = pages::ALL.contains(&page.as_str());
    let today = is_tested.then(|| fs::read_to_string(root().join(&page)).unwrap());
    let edits = edits_of(&page, &transcript);
    let failures = check(&format!("{page}.txt"), &transcript, &edits, today.as_deref());
    let advice = "make it work again, or list the change as testing/released/README.md describes";
    assert!(failures.is_empty(), "the released {page}: {advice}\n{}", failures.join("\n"));
}

#[test]
fn every_transcript_has_steps_and_a_test() {
    let transcripts = section("transcripts");
    assert_eq!(transcripts.len(), TESTS.len());
    for (page, transcript) in transcripts {
        assert!(TESTS.contains(&test_name(&page).as_str()), "{page}");
        assert!(!parse(&page, &transcript).is_empty(), "{page}");
    }
}

fn console(lines: &str) -> String {
    format!("```console\n{lines}\n```\n")
}

#[test]
fn a_transcript_runs_unless_a_tested_page_has_the_same_steps() {
    let failing = console("$ echo 1\n2");
    let failures = |today: Option<&str>| check("page", &failing, &[], today).len();
    assert_eq!(failures(Some(&format!("New prose.\n\n{failing}"))), 0);
    assert_eq!(failures(Some(&console("$ echo 1\n1"))), 1);
    assert_eq!(failures(Some(&console("$ echo 2\n2"))), 1);
    assert_eq!(failures(None), 1);
}

#[test]
fn a_break_must_break_something_and_wording_must_be_for_people() {
    let failures = |lines: &str, old: &str, new: &str, is_break: bool| {
        let edit = Edit { file: "page".into(), old: old.into(), new: new.into(), is_break };
        check("page", &console(lines), &[edit], None).join("\n")
    };
    assert_eq!(failures("$ false", "false", "true", true), "");
    assert!(failures("$ false", "false", "exit 1", true).contains("did not Succeed"));
    assert!(failures("$ exit 0", "exit 0", "true", true).contains("still works"));

    assert_eq!(failures("$ echo Paid\nSent", "Sent", "Paid", false), "");
    assert!(failures("$ false", "false", "true", false).contains("changelog"));
    assert!(failures("$ echo 1 # --json\n2", "\n2", "\n1", false).contains("changelog"));
    assert_eq!(failures("$ echo 1 # --json\n2", "\n2", "\n1", true), "");
}
