//! Compares the OpenAPI documents with those of the release, and checks the list of deliberate
//! breaks. `testing/released/README.md` describes both.
#![allow(clippy::indexing_slicing, reason = "indexing a JSON value gives null, and does not panic")]

mod cases;
mod openapi;
mod schema;

use openapi::Program;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const RELEASE: &str = "testing/released/0.1.0";
/// Users serve this API, and the bank link calls it.
const CORE_BANK: &str = "spec/openapi-core-bank.json";

/// An entry of the list.
#[derive(Debug, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum Entry {
    /// A replacement in a transcript or program, which the tests of the documentation apply.
    Edit { file: String, old: String, new: String, changelog: Option<String> },
    /// A break in an OpenAPI document, as the comparison reports it.
    OpenApi { file: String, location: String, changelog: String },
}

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)
}

fn read(file: &str) -> String {
    fs::read_to_string(path(file)).unwrap()
}

fn entries() -> Vec<Entry> {
    serde_json::from_str(&read("testing/released/breaks.json")).unwrap()
}

/// Returns whether a heading or list item of `changelog` starts with `title`.
fn has_entry(changelog: &str, title: &str) -> bool {
    let starts = changelog.lines().filter(|line| line.starts_with(['#', '-']));
    let mut texts = starts.map(|line| line.trim_start_matches(['#', '-', '*', ' ']));
    !title.is_empty() && texts.any(|text| text.starts_with(title))
}

#[test]
fn every_listed_break_has_its_entry_in_the_changelog() {
    let text = read("CHANGELOG.md");
    for entry in entries() {
        let (file, title) = match entry {
            Entry::Edit { file, old, new, changelog } => {
                assert!(!old.is_empty() && old != new, "an edit of {file} changes nothing");
                (file, changelog)
            }
            Entry::OpenApi { file, changelog, .. } => (file, Some(changelog)),
        };
        if let Some(title) = title {
            assert!(has_entry(&text, &title), "add `{title}` to CHANGELOG.md, for {file}");
        }
    }
}

#[test]
fn a_changelog_entry_is_a_heading_or_a_list_item() {
    let changelog = "### Fees are gross\n\n- **Holds expire.** Pass a time.\n  Keys rotate.\n";
    assert!(has_entry(changelog, "Fees are gross") && has_entry(changelog, "Holds expire"));
    assert!(!has_entry(changelog, "Keys rotate") && !has_entry(changelog, ""));
}

#[test]
fn the_openapi_documents_break_only_what_is_listed() {
    let mut found = BTreeSet::new();
    for document in fs::read_dir(path(RELEASE).join("spec")).unwrap() {
        let file = format!("spec/{}", document.unwrap().file_name().display());
        let [old, new]: [Value; 2] = [read(&format!("{RELEASE}/{file}")), read(&file)]
            .map(|text| serde_json::from_str(&text).unwrap());
        let mut breaks = openapi::breaks(&old, &new, Program::Client);
        if file == CORE_BANK {
            breaks.extend(openapi::breaks(&old, &new, Program::Server));
        }
        found.extend(breaks.into_iter().map(|location| (file.clone(), location)));
    }
    let listed = entries().into_iter().filter_map(|entry| match entry {
        Entry::OpenApi { file, location, .. } => Some((file, location)),
        Entry::Edit { .. } => None,
    });
    let listed: BTreeSet<_> = listed.collect();
    let unlisted: Vec<_> = found.difference(&listed).collect();
    assert!(unlisted.is_empty(), "undo these, or see testing/released/README.md: {unlisted:#?}");
    let stale: Vec<_> = listed.difference(&found).collect();
    assert!(stale.is_empty(), "these break nothing; remove them from breaks.json: {stale:#?}");
}
