//! Interpreter for the scenario tables. The language is described in `tests/scenarios/README.md`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod accounts;
mod actions;
mod banking;
mod checks;
mod cluster;
mod operations;
mod payments;
mod quotas;
mod start;
mod state;
mod tables;
mod words;

pub use state::{NamedTransaction, ScenarioState};
pub use tables::NOT_COVERED_BY_SCENARIOS;

use std::collections::BTreeSet;

/// The lines of one scenario.
pub struct Scenario {
    pub title: String,
    file: String,
    lines: Vec<(usize, String)>,
}

impl Scenario {
    /// Returns whether it has a payment.
    pub fn pays(&self) -> bool {
        // A call has another size than a transfer, so it would use the log budget differently.
        // A treasury's exemption from the fee does not extend to calls.
        let has = |text| self.lines.iter().any(|(_, line)| line.contains(text));
        has(" pays ") && !has("log_bytes") && !has(", treasury ")
    }
}

/// Loads all scenarios, in file order.
pub fn scenarios() -> Vec<Scenario> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenarios");
    let mut paths: Vec<_> = std::fs::read_dir(folder)
        .expect("the folder of scenarios")
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    paths.sort();
    let mut found: Vec<Scenario> = Vec::new();
    for path in paths {
        let file = path.file_name().unwrap().to_string_lossy().into_owned();
        let text = std::fs::read_to_string(&path).unwrap();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.trim();
            if let Some(title) = line.strip_prefix("scenario:") {
                let title = title.trim().to_owned();
                found.push(Scenario { title, file: file.clone(), lines: Vec::new() });
            } else if !line.is_empty() && !line.starts_with('#') && !line.starts_with("|--") {
                let scenario = found.last_mut().expect("a scenario starts with its title");
                scenario.lines.push((number, line.to_owned()));
            }
        }
    }
    found
}

/// Runs a scenario and returns the result codes that it covered.
pub fn play(scenario: &Scenario) -> BTreeSet<String> {
    play_on(ScenarioState::new(), scenario)
}

/// Like [`play`], from a given state.
pub fn play_on(mut state: ScenarioState, scenario: &Scenario) -> BTreeSet<String> {
    for (number, line) in &scenario.lines {
        state.location = format!("{}:{number} ({})", scenario.file, scenario.title);
        state.line(line);
    }
    state.covered_codes
}
