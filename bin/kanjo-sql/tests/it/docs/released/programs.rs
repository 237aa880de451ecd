//! The examples and the SDK guides of the release. `kanjo-apps` runs today's versions, which prove
//! the released ones as long as they only gain lines.

use super::{amend, edits_of, section};
use crate::docs::root;
use std::fs;

/// Returns the first line of `released` that `today` lacks, given that order matters.
fn lost_line<'a>(released: &'a str, today: &str) -> Option<&'a str> {
    let mut rest = today.lines().map(str::trim);
    let mut lines = released.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.find(|line| !rest.any(|it| it == *line))
}

#[test]
fn the_tested_programs_keep_every_line_of_the_release() {
    for (file, program) in section("programs") {
        let today = fs::read_to_string(root().join(&file)).unwrap_or_default();
        let edits = edits_of(&file, &program);
        let lost = lost_line(&amend(&program, &edits), &today).map(str::to_owned);
        assert_eq!(lost, None, "keep this line of {file}, or see testing/released/README.md");
        for edit in &edits {
            assert!(edit.is_break, "breaks.json: name the changelog entry for `{}`", edit.old);
            assert!(!today.contains(&edit.old), "breaks.json: {file} still has `{}`", edit.old);
        }
    }
}

#[test]
fn a_program_may_gain_lines_but_not_lose_or_reorder_them() {
    assert_eq!(lost_line("open\n\npay", "open\nlog\n  pay"), None);
    assert_eq!(lost_line("open\npay", "open\nsend"), Some("pay"));
    assert_eq!(lost_line("open\npay", "pay\nopen"), Some("pay"));
}
