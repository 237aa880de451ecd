//! Checks that what the documentation of the release showed still works.
//! `testing/released/README.md` describes the files, and the list of deliberate breaks.

mod programs;
mod transcripts;

use super::{files, root};
use kanjo_types::hash::{Tag, digest};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;

const RELEASE: &str = "testing/released/0.1.0";
/// The digest of the release's files. It never changes.
const PIN: &str = "9d29ade9e4f257d28830314b65f4050257896b852900d7a2e1575ffc78ad0210";

/// A listed replacement in a transcript or program of the release.
struct Edit {
    /// The page or program, by its path in the release.
    file: String,
    old: String,
    new: String,
    /// False for a change of wording, which needs no entry in the changelog.
    is_break: bool,
}

/// Returns the listed edits. The tests of xtask check the form of the list, and the changelog.
fn listed_edits() -> Vec<Edit> {
    let list = fs::read(root().join("testing/released/breaks.json")).unwrap();
    let entries: Vec<Value> = serde_json::from_slice(&list).unwrap();
    let edit = |entry: &Value| {
        let text = |name: &str| entry[name].as_str().map(str::to_owned);
        let is_break = entry["changelog"].is_string();
        Some(Edit { file: text("file")?, old: text("old")?, new: text("new")?, is_break })
    };
    entries.iter().filter_map(edit).collect()
}

/// Returns the edits of `file` that apply to `text`. A guide to an SDK has both a transcript and a
/// program.
fn edits_of(file: &str, text: &str) -> Vec<Edit> {
    listed_edits().into_iter().filter(|it| it.file == file && text.contains(&it.old)).collect()
}

/// Replaces every occurrence of each edit's old text.
fn amend<'a>(text: &str, edits: impl IntoIterator<Item = &'a Edit>) -> String {
    edits.into_iter().fold(text.to_owned(), |text, Edit { file, old, new, .. }| {
        assert!(text.contains(old), "breaks.json: another edit of {file} overlaps `{old}`");
        text.replace(old, new)
    })
}

fn release_dir() -> PathBuf {
    root().join(RELEASE)
}

/// Returns the path that each file of a section had in the release, and its text.
fn section(name: &str) -> Vec<(String, String)> {
    let dir = release_dir().join(name);
    let read = |file: String| {
        let text = fs::read_to_string(dir.join(&file)).unwrap();
        (file.strip_suffix(".txt").unwrap().to_owned(), text)
    };
    files(&dir).into_iter().map(read).collect()
}

#[test]
fn the_files_of_the_release_are_unchanged() {
    let mut listing = Vec::new();
    for file in files(&release_dir()) {
        let contents = fs::read(release_dir().join(&file)).unwrap();
        listing.extend(format!("{file} {}\n", contents.len()).into_bytes());
        listing.extend(contents);
    }
    let found = digest(Tag(b"kanjo/test/files"), &[listing.as_slice()]).to_string();
    assert_eq!(found, PIN, "restore {RELEASE}, and list the change in breaks.json beside it");
}

#[test]
fn every_listed_edit_names_a_text_of_the_release() {
    let released = [section("transcripts"), section("programs")].concat();
    for Edit { file, old, .. } in listed_edits() {
        let is_found = released.iter().any(|(name, text)| *name == file && text.contains(&old));
        assert!(is_found, "breaks.json: the released {file} has no `{old}`");
    }
}

/// Defines one test for each transcript.
macro_rules! transcripts {
    ($($test:ident)*) => {
        const TESTS: &[&str] = &[$(stringify!($test)),*];
        $(
            #[test]
            fn $test() {
                transcripts::assert_still_works(stringify!($test));
            }
        )*
    };
}

transcripts! {
    readme concepts_biometric_keys concepts_integrity guides_approvals_and_freezes guides_bank
    guides_bridge guides_bundles guides_cards guides_console guides_contracts
    guides_currency_exchange guides_e_money guides_events guides_holds guides_http_api guides_import
    guides_interbank guides_java guides_key_recovery guides_lending guides_limits guides_marketplace
    guides_mirror guides_month_end guides_netting guides_personal_data guides_proofs guides_python
    guides_quotas guides_reversals guides_scheduled_payments guides_sql_history guides_sql
    guides_statements guides_tokens guides_typescript guides_wallet guides_wallets_manager
    guides_zone_sdks guides_zones operating_backup operating_cluster operating_message_queue
    operating_monitoring operating_node operating_overload operating_relayer operating_security
    operating_sql operating_wallets_manager reference_cli sources start
}
