//! `kanjo sql --verify`: verifies query results against a genesis file.
//!
//! ```text
//!  statement ──▶ key ranges that it reads ──▶ range proofs at height H ──▶ verified
//!                                                                             │
//!  the server's result at H ───────── must equal ─────────── the result from the proven rows
//! ```
//! Neither the SQL server nor its node is trusted: table definitions are proven as well. If a
//! statement cannot be evaluated from proven rows, the server's result is printed with the reason
//! why it is unproven.

use super::connection::{Connection, StatementError};
use super::output::{Column, OutputFormat, printer};
use super::report::ErrorReport;
use kanjo_cli_kit::error::CliError;
use kanjo_cli_kit::output::text::{dim, green, line, note};
use kanjo_cli_kit::trust::{TrustArgs, link_to, proof_error};
use kanjo_client::Client;
use kanjo_proof::light_client::VerifiedHeader;
use kanjo_proof::{Fact, ProofFile, TrustReport, VerifiedRange};
use kanjo_sql_server::{Range, Recheck, RecheckError, RecheckResult, Rows};
use kanjo_types::Genesis;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

/// Maximum number of proof rounds per statement. Definitions are proven first, and then the rows of
/// each table whose keys come from the previous one.
const PROOF_ROUNDS_MAX: usize = 12;
/// Stack size for evaluating a statement, which recurses as deeply as its syntax may nest.
const STACK_BYTES: usize = 64 << 20;
/// The settings on which a result depends, with their defaults. Only the server knows their values,
/// so the verdict names those that differ.
const SETTINGS: [(&str, &str); 6] = [
    ("kanjo.as_of", ""),
    ("TimeZone", "UTC"),
    ("search_path", "\"$user\", public"),
    ("extra_float_digits", "1"),
    ("IntervalStyle", "postgres"),
    ("kanjo.include_retired", "on"),
];

/// Values of settings, by name.
type Settings = BTreeMap<&'static str, String>;

/// The block at which rows were proven, and the evidence for it.
struct ProvenAt {
    header: VerifiedHeader,
    trust: TrustReport,
    /// The settings that do not have their defaults.
    settings: Settings,
}

/// The verification status of a result.
enum Verdict {
    /// The result follows from rows proven at this block.
    Proven(Box<ProvenAt>),
    /// The result was only computed by the server. Holds the reason why it is not proven.
    Computed(String),
}

/// Verifies query results against a genesis.
pub struct Verifier {
    genesis: Genesis,
    trust: TrustArgs,
    /// The node that supplies links to the trusted header, if there is one.
    node: Option<Client>,
    /// The highest height proven so far. A proof at a lower height could hide later changes and is
    /// rejected.
    height: u64,
    in_transaction: bool,
}

fn verification_error(message: impl std::fmt::Display) -> StatementError {
    let hint =
        "do not trust this node; query another one, and keep this node's response as evidence";
    StatementError::Statement(Box::new(ErrorReport::new("XX001", message, Some(hint))))
}

fn refusal(error: &CliError) -> StatementError {
    let report = ErrorReport::new("XX001", &error.message, error.hint.as_deref());
    StatementError::Statement(Box::new(report))
}

impl Verifier {
    /// Creates a verifier.
    pub fn new(genesis: Genesis, trust: TrustArgs, node: Option<Client>) -> Self {
        Self { genesis, trust, node, height: 0, in_transaction: false }
    }

    /// Runs a statement and prints its result and verification status.
    pub fn run(
        &mut self,
        connection: &Connection,
        statement: &str,
        form: OutputFormat,
        out: &mut dyn Write,
    ) -> Result<Duration, StatementError> {
        let started = Instant::now();
        let why = match self.evaluate(connection, statement)? {
            Ok((answer, at)) => {
                let rows = as_of(connection, at.header.height, statement)?;
                match compare_rows(&answer, rows) {
                    Ok(rows) => {
                        let verdict = Verdict::Proven(Box::new(at));
                        let columns = answer.columns.iter().cloned();
                        let columns =
                            columns.map(|(name, of)| Column { name, pg_type: of }).collect();
                        let mut printer = printer(form, columns, out)?;
                        for row in &rows {
                            let row: Vec<Option<&str>> = row.iter().map(Option::as_deref).collect();
                            printer.row(&row)?;
                        }
                        printer.set_verdict(&verdict.json(&answer));
                        printer.end(rows.len() as u64)?;
                        drop(printer);
                        out.flush()?;
                        verdict.print(form, &answer);
                        return Ok(started.elapsed());
                    }
                    Err(Difference::AmbiguousLimit) => {
                        "LIMIT does not select a unique set of rows; ORDER BY something unique"
                            .to_owned()
                    }
                    Err(Difference::Wrong(what)) => {
                        let height = at.header.height;
                        return Err(verification_error(format!(
                            "the node's result at height {height} does not match the \
                                proven rows: {what}"
                        )));
                    }
                }
            }
            Err(Unprovable(why)) => why,
        };
        let verdict = Verdict::Computed(why);
        let (columns, rows, unproven) = (Vec::new(), Rows::new(), Vec::new());
        let nothing = RecheckResult { columns, rows, all: None, unproven };
        let took = connection.run_with_verdict(statement, form, &verdict.json(&nothing), out)?;
        out.flush()?;
        self.track_transaction(statement);
        verdict.print(form, &nothing);
        Ok(took)
    }

    /// Tracks whether a transaction is open. Its statements read their own snapshot and cannot be
    /// verified.
    fn track_transaction(&mut self, statement: &str) {
        let first = statement.split_whitespace().next().unwrap_or_default().to_lowercase();
        match first.as_str() {
            "begin" | "start" => self.in_transaction = true,
            "commit" | "end" | "rollback" | "abort" => {
                self.in_transaction = statement.to_lowercase().contains(" to ");
            }
            _ => {}
        }
    }

    /// Evaluates a statement on proven rows and returns the result with the block at which they
    /// were proven. The inner error says why the statement cannot be proven.
    fn evaluate(
        &mut self,
        connection: &Connection,
        statement: &str,
    ) -> ProofAttempt<(RecheckResult, ProvenAt)> {
        if self.in_transaction {
            return Ok(Err(Unprovable("results inside a transaction cannot be proven".to_owned())));
        }
        let Some((recheck, settings)) = session_settings(connection)? else {
            return Ok(Err(Unprovable("the session reads a past state (kanjo.as_of)".to_owned())));
        };
        let mut proven: Option<(ProvenAt, Vec<VerifiedRange>)> = None;
        for _ in 0..PROOF_ROUNDS_MAX {
            let (height, lists) = match &proven {
                Some((at, lists)) => (at.header.height, lists.as_slice()),
                None => (0, [].as_slice()),
            };
            let answer = std::thread::scope(|scope| {
                let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
                thread
                    .spawn_scoped(scope, || recheck.answer(statement, height, lists))
                    .ok()?
                    .join()
                    .ok()
            });
            let failed = || RecheckError::Unprovable("the client could not evaluate it".to_owned());
            let ranges = match answer.unwrap_or_else(|| Err(failed())) {
                Ok(answer) => {
                    let Some((at, _)) = proven else { break };
                    return Ok(Ok((answer, ProvenAt { settings, ..at })));
                }
                Err(RecheckError::Unprovable(why)) => return Ok(Err(Unprovable(why))),
                Err(RecheckError::Needs(ranges)) => ranges,
            };
            match self.prove(connection, &ranges)? {
                Ok(found) => proven = Some(found),
                Err(why) => return Ok(Err(why)),
            }
        }
        Ok(Err(Unprovable("it needs too many rounds of proofs".to_owned())))
    }

    /// Fetches and verifies a proof of `ranges`. The inner error says why the node could not
    /// produce one.
    fn prove(
        &mut self,
        connection: &Connection,
        ranges: &[Range],
    ) -> ProofAttempt<(ProvenAt, Vec<VerifiedRange>)> {
        let of = |(table, from, to): &Range| format!("{}.{}.{}", table.name(), from.0, to.0);
        let ranges: Vec<String> = ranges.iter().map(of).collect();
        let query = format!("SELECT kanjo.prove_ranges('{}')", ranges.join(","));
        let text = match connection.query_rows(&query) {
            Ok(rows) => rows.concat().into_iter().flatten().collect::<String>(),
            Err(StatementError::Statement(report)) if report.code.starts_with("08") => {
                return Err(StatementError::Statement(report));
            }
            Err(StatementError::Statement(report)) => return Ok(Err(Unprovable(report.message))),
            Err(other) => return Err(other),
        };
        let file = ProofFile::from_json(&text);
        let mut file = file.map_err(|error| {
            verification_error(format!("the node's proof is malformed: {error}"))
        })?;
        if let Some((node, trusted)) = self.node.as_ref().zip(self.trust.trusted_header()) {
            link_to(node, &mut file, trusted).map_err(|error| refusal(&error))?;
        }
        let proven = file.check_with_policy(&self.genesis, &self.trust.policy());
        let proven = proven.map_err(|error| match proof_error(&error) {
            refused if refused.code == error.code() => refusal(&refused),
            _ => verification_error(format!("the proof is invalid: {error}")),
        })?;
        let Fact::Ranges { ranges: lists } = proven.fact else {
            return Err(verification_error("the node's proof is not the requested range proof"));
        };
        if proven.at.height < self.height {
            let (before, now) = (self.height, proven.at.height);
            return Err(verification_error(format!(
                "the node went back from height {before} to {now}"
            )));
        }
        self.height = proven.at.height;
        Ok(Ok((
            ProvenAt { header: proven.at, trust: proven.trust, settings: BTreeMap::new() },
            lists,
        )))
    }
}

/// The reason why a result cannot be proven. It is shown next to the result.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Unprovable(String);

/// The outcome of an attempt to prove something. The outer error fails the statement.
type ProofAttempt<T> = Result<Result<T, Unprovable>, StatementError>;

/// Returns an evaluator with the session's settings, and those of them that are not the defaults.
/// Returns `None` if the session reads a past state.
fn session_settings(
    connection: &Connection,
) -> Result<Option<(Recheck, Settings)>, StatementError> {
    let calls = SETTINGS.map(|(name, _)| format!("current_setting('{name}')"));
    let values = connection.query_rows(&format!("SELECT {}", calls.join(", ")))?.concat();
    let values: Vec<String> = values.into_iter().flatten().collect();
    let [as_of, time_zone, search_path, digits, interval_style, retired] = values.as_slice() else {
        return Err(verification_error("the server does not report the session's settings"));
    };
    let recheck = Recheck {
        role: connection.user().to_owned(),
        time_zone: time_zone.clone(),
        search_path: search_path.clone(),
        extra_float_digits: digits.parse().map_err(verification_error)?,
        interval_style: interval_style.clone(),
        includes_retired: retired != "off",
    };
    let changed = SETTINGS.iter().zip(&values).filter(|((_, default), value)| default != value);
    let changed = changed.map(|((name, _), value)| (*name, value.clone())).collect();
    Ok(as_of.is_empty().then_some((recheck, changed)))
}

/// Returns the server's own result for `statement` at `height`.
fn as_of(connection: &Connection, height: u64, statement: &str) -> Result<Rows, StatementError> {
    connection.query_rows(&format!("SET kanjo.as_of = '{height}'"))?;
    let answer = connection.query_rows(statement);
    connection.query_rows("SET kanjo.as_of = DEFAULT")?;
    answer
}

/// The way in which the server's result differs from the proven one.
#[derive(Debug, PartialEq, Eq)]
enum Difference {
    /// The server returned a different but valid selection of rows under `LIMIT`.
    AmbiguousLimit,
    /// The server's result is incorrect.
    Wrong(String),
}

type TextRow = Vec<Option<String>>;

/// Groups rows by the values of their proven columns.
fn group_by_proven_columns(rows: Rows, unproven: &[usize]) -> BTreeMap<TextRow, Vec<TextRow>> {
    let mut all: BTreeMap<TextRow, Vec<TextRow>> = BTreeMap::new();
    for row in rows {
        all.entry(masked(&row, unproven)).or_default().push(row);
    }
    all
}

fn masked(row: &TextRow, unproven: &[usize]) -> TextRow {
    let mut row = row.clone();
    for number in unproven {
        if let Some(value) = row.get_mut(*number) {
            *value = None;
        }
    }
    row
}

/// Checks that the server's rows match the proven result, and returns them in the proven order.
fn compare_rows(answer: &RecheckResult, rows: Rows) -> Result<Rows, Difference> {
    let RecheckResult { rows: expected, all, unproven, .. } = answer;
    let (count, expected_count) = (rows.len(), expected.len());
    let mut left = group_by_proven_columns(rows.clone(), unproven);
    let mut ordered = Rows::with_capacity(expected_count);
    let mut missing = None;
    for row in expected {
        match left.get_mut(&masked(row, unproven)).and_then(Vec::pop) {
            Some(found) => ordered.push(found),
            None => missing = missing.or(Some(row)),
        }
    }
    let extra = left.into_values().flatten().next();
    if missing.is_none() && extra.is_none() {
        return Ok(ordered);
    }
    if let Some(all) = all
        && count == expected_count
    {
        let mut all = group_by_proven_columns(all.clone(), unproven);
        let is_candidate =
            |row: &TextRow| all.get_mut(&masked(row, unproven)).and_then(Vec::pop).is_some();
        if rows.iter().all(is_candidate) {
            return Err(Difference::AmbiguousLimit);
        }
    }
    let shown = |row: &TextRow| {
        let values = row.iter().map(|value| value.as_deref().unwrap_or("NULL"));
        values.collect::<Vec<_>>().join(", ")
    };
    let missing = missing.map(|row| format!("({}) is missing", shown(row)));
    let extra = extra.map(|row| format!("({}) is not in the proven result", shown(&row)));
    let what: Vec<String> = missing.into_iter().chain(extra).collect();
    Err(Difference::Wrong(what.join("; ")))
}

impl Verdict {
    fn json(&self, answer: &RecheckResult) -> Value {
        match self {
            Self::Proven(at) => json!({
                "proven": true,
                "height": at.header.height,
                "header": at.header.header,
                "time_ms": at.header.time_ms,
                "trust": at.trust,
                "settings": at.settings,
                "columns_not_proven": answer.unproven,
            }),
            Self::Computed(why) => json!({ "proven": false, "reason": why }),
        }
    }

    /// Prints the verdict. In JSON output it is part of the result instead.
    fn print(&self, form: OutputFormat, answer: &RecheckResult) {
        let text = match self {
            Self::Proven(proven) => {
                let ProvenAt { header: at, trust, settings } = proven.as_ref();
                let (votes, voters) = (at.signers.signed_by.len(), at.signers.voters);
                let caveat = match answer.unproven.is_empty() {
                    true => "",
                    false => "; height and position are reported by the node and not proven",
                };
                let weakest = match trust.weakest_link {
                    link if link.height == at.height => String::new(),
                    link => format!("; weakest link: {link}"),
                };
                let lowered = trust.lowered_floor.map_or_else(String::new, |lowered| {
                    format!("; floor lowered to {} in epoch {}", lowered.floor, lowered.epoch)
                });
                let votes =
                    format!("signed by {votes} of {voters} voters{weakest}{lowered}{caveat}");
                let settings =
                    settings.iter().map(|(name, value)| format!("; with {name} {value:?}"));
                format!("{} at {at}, {votes}{}", green("✓ proven"), settings.collect::<String>())
            }
            Self::Computed(why) => dim(&format!("computed by the server, not proven: {why}")),
        };
        match form {
            OutputFormat::Json => {}
            OutputFormat::Csv | OutputFormat::Excel => note(&text),
            OutputFormat::Aligned | OutputFormat::Expanded => line(&text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(rows: &[&[&str]]) -> Rows {
        rows.iter().map(|row| row.iter().map(|value| Some((*value).to_owned())).collect()).collect()
    }

    fn answer(expected: &[&[&str]], all: Option<&[&[&str]]>, unproven: &[usize]) -> RecheckResult {
        let (rows, all, unproven) = (rows(expected), all.map(rows), unproven.to_vec());
        RecheckResult { columns: Vec::new(), rows, all, unproven }
    }

    #[test]
    fn the_same_rows_are_given_in_the_proven_order() {
        let proven = answer(&[&["1", "a"], &["2", "b"], &["2", "b"]], None, &[]);
        let node_rows = rows(&[&["2", "b"], &["1", "a"], &["2", "b"]]);
        assert_eq!(compare_rows(&proven, node_rows), Ok(proven.rows.clone()));
    }

    #[test]
    fn changed_missing_and_extra_rows_are_detected() {
        let proven = answer(&[&["1", "a"], &["2", "b"]], None, &[]);
        for node_rows in [
            rows(&[&["1", "a"], &["2", "c"]]),
            rows(&[&["1", "a"]]),
            rows(&[]),
            rows(&[&["1", "a"], &["2", "b"], &["2", "b"]]),
        ] {
            assert!(matches!(compare_rows(&proven, node_rows), Err(Difference::Wrong(_))));
        }
    }

    #[test]
    fn columns_that_are_not_proven_come_from_the_node() {
        let proven = answer(&[&["1", "0"], &["2", "0"]], None, &[1]);
        let node_rows = rows(&[&["2", "71"], &["1", "90"]]);
        assert_eq!(compare_rows(&proven, node_rows), Ok(rows(&[&["1", "90"], &["2", "71"]])));
    }

    #[test]
    fn limit_allows_other_valid_rows_but_no_false_ones() {
        let all: &[&[&str]] = &[&["1"], &["2"], &["3"]];
        let proven = answer(&[&["1"], &["2"]], Some(all), &[]);
        assert_eq!(compare_rows(&proven, rows(&[&["1"], &["3"]])), Err(Difference::AmbiguousLimit));
        for node_rows in [rows(&[&["1"], &["4"]]), rows(&[&["1"]]), rows(&[&["1"], &["1"]])] {
            assert!(matches!(compare_rows(&proven, node_rows), Err(Difference::Wrong(_))));
        }
    }
}
