//! Runs the files in `tests/cases`. `KANJO_CASES=text` selects those whose name contains `text`.
//!
//! A line is one case, on new connections; ` ;; ` separates its statements, and the last answer or
//! the first error is compared. A line that begins with `!` is setup, and one that begins with `--`
//! a comment. A case that ends in ` -- refused` must fail in Kanjo with 0A000.

use super::{Servers, Verdict};
use std::path::Path;

#[test]
fn cases_give_the_answers_of_postgresql() {
    let (servers, filter) = (Servers::start(), std::env::var("KANJO_CASES").unwrap_or_default());
    let files = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases"));
    let (mut count, mut failures) = (0, Vec::new());
    for file in files.unwrap().map(Result::unwrap) {
        let name = file.file_name().into_string().unwrap();
        let text = std::fs::read_to_string(file.path()).unwrap();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if !name.contains(&filter) || line.is_empty() || line.starts_with("--") {
                continue;
            }
            let case = line.trim_start_matches("! ").trim_end_matches(" -- refused");
            let outcome = servers.connect().run(case.trim_end_matches(';'));
            let passes = match () {
                () if line.starts_with('!') => outcome.want.is_ok() && outcome.got.is_ok(),
                () if line.ends_with(" -- refused") => {
                    outcome.got.as_ref().is_err_and(|error| error.code == "0A000")
                }
                () => matches!(outcome.verdict(), Verdict::Same | Verdict::SameError),
            };
            count += 1;
            if !passes {
                failures.push(format!("{name}:{number}: {outcome}"));
            }
        }
    }
    assert!(count > 0, "no file matches KANJO_CASES={filter}");
    assert!(failures.is_empty(), "{} of {count}:\n{}", failures.len(), failures.join("\n"));
}
