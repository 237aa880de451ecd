//! Compares the output that a page shows with the real one.

use regex_lite::Regex;
use std::collections::BTreeMap;
use std::sync::LazyLock;

const TIME: &str = "[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}:[0-9.]+";

/// The parts of a shown line that may differ between runs.
static VARIABLE: LazyLock<Regex> = LazyLock::new(|| {
    let id = "kj[a-z]1[a-z0-9]{4,}…?|[0-9a-f]{8,}…[0-9a-f]*|[0-9a-f]{32,}";
    Regex::new(&format!("(?<time>{TIME})|(?<id>{id})|(?<any> ?… ?)")).unwrap()
});

/// Maps each id that a page has shown to the id that this run printed instead.
#[derive(Default)]
pub struct Ids(BTreeMap<String, String>);

impl Ids {
    /// Replaces the shown ids in a command with the real ones.
    pub fn substitute(&self, script: &str) -> String {
        self.0.iter().fold(script.to_owned(), |script, (shown, real)| script.replace(shown, real))
    }

    /// Returns the indexes of the `shown` lines that `output` lacks, given that order matters.
    /// Remembers the ids in the other lines.
    pub fn missing_lines(&mut self, shown: &[String], output: &str) -> Vec<usize> {
        let lines: Vec<String> = output.lines().map(collapse_spaces).collect();
        let mut next = 0;
        let mut missing = Vec::new();
        for (index, line) in shown.iter().enumerate() {
            let (pattern, ids) = pattern_of(&collapse_spaces(line));
            let mut rest = lines.iter().enumerate().skip(next);
            let Some((at, found)) = rest.find_map(|(at, it)| Some((at, pattern.captures(it)?)))
            else {
                missing.push(index);
                continue;
            };
            next = at + 1;
            for (id, real) in ids.into_iter().zip(found.iter().skip(1).flatten()) {
                if !real.as_str().contains('…') {
                    self.0.insert(id, real.as_str().to_owned());
                }
            }
        }
        missing
    }
}

fn collapse_spaces(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns the pattern for a shown line, and its ids in the order of the pattern's groups.
fn pattern_of(line: &str) -> (Regex, Vec<String>) {
    let (mut pattern, mut ids, mut end) = ("^".to_owned(), Vec::new(), 0);
    for part in VARIABLE.captures_iter(line) {
        let whole = part.get(0).unwrap();
        pattern += &regex_lite::escape(&line[end..whole.start()]);
        end = whole.end();
        if let Some(id) = part.name("id").map(|it| it.as_str()) {
            let kind = if id.starts_with("kj") { &id[..4] } else { "" };
            pattern += &format!("({kind}[0-9a-z…]+)");
            ids.push(id.to_owned());
        } else {
            pattern += if part.name("time").is_some() { TIME } else { ".*" };
        }
    }
    (Regex::new(&format!("{pattern}{}$", regex_lite::escape(&line[end..]))).unwrap(), ids)
}

#[test]
fn ids_and_times_may_differ_but_amounts_and_order_may_not() {
    let output =
        "Paid 12.50 GBP.\nnot shown\n  id   kjp1zzzzzzzzzzzz at 2027-01-02T03:04:05.678Z\n";
    let shown = ["Paid 12.50 …", "id kjp1abcdef… at 2026-12-26T15:00:00.000Z"].map(String::from);
    let mut ids = Ids::default();
    assert!(ids.missing_lines(&shown, output).is_empty());
    assert_eq!(ids.substitute("post kjp1abcdef…"), "post kjp1zzzzzzzzzzzz");
    assert_eq!(ids.missing_lines(&["Paid 12.51 GBP.".into()], output), [0]);
    assert_eq!(ids.missing_lines(&["Paid".into()], output), [0]);
    assert_eq!(ids.missing_lines(&[shown[1].clone(), shown[0].clone()], output), [1]);
}
