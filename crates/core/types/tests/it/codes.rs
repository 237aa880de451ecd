//! Checks that `spec/codes.md` matches the result and refusal codes.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::expect_used)]

use kanjo_types::{Refusal, ResultCode};
use std::path::Path;

#[test]
fn every_code_is_documented_with_its_number_and_message() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../spec/codes.md");
    let page = std::fs::read_to_string(page).expect("spec/codes.md");
    let results = ResultCode::ALL.iter().map(|code| (code.code(), *code as u8, code.message()));
    let refusals = Refusal::ALL.iter().map(|code| (code.code(), *code as u8, code.message()));
    for (code, number, message) in results.chain(refusals) {
        let row = format!("| `{code}` | {number} | {message} |");
        assert!(page.contains(&row), "spec/codes.md has no row that starts with\n{row}");
    }
}
