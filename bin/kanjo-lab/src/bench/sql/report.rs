//! Results of the SQL benchmark, as text and as JSON.

use super::rounds::{Rounds, Summary};
use super::workload::{Case, WorkKind};
use crate::report::{Section, Table};
use kanjo_cli_kit::output::format;
use kanjo_cli_kit::output::text::grouped;
use kanjo_testing::postgres::PACKAGE;
use serde_json::{Value, json};

/// The guarantees of a commit on each server.
const KANJO_COMMITS: &str =
    "signed, executed, hash-linked, in the state tree, certified, synced to disk; serializable";
const POSTGRESQL_COMMITS: &str =
    "synced to disk (fsync and synchronous_commit on, the defaults); read committed";

/// Results of one case on both servers.
pub struct CaseResult {
    /// The case that was run.
    pub case: Case,
    /// Kanjo's rounds.
    pub kanjo: Rounds,
    /// PostgreSQL's rounds. Empty if it is not installed or does not support the case.
    pub postgresql: Rounds,
}

/// Results of the SQL benchmark.
pub struct Report {
    /// Results of every case.
    pub cases: Vec<CaseResult>,
    /// PostgreSQL's name and version, if it was measured.
    pub postgresql: Option<String>,
    /// Number of funded wallets.
    pub wallets: u64,
    /// Rounds per case.
    pub rounds: u64,
    /// Seconds per round.
    pub seconds: u64,
    /// Transactions retried after a conflict, on Kanjo and on PostgreSQL.
    pub retries: (u64, u64),
    /// Whether the total balance equals the amount issued on both servers.
    pub sum_ok: bool,
}

impl CaseResult {
    /// Returns the text shown when Kanjo has no result for this case.
    fn missing(&self) -> &'static str {
        if self.case.work == WorkKind::SelectAsOf { "not in this build" } else { "not measured" }
    }
}

fn summary_json(rounds: &Rounds) -> Value {
    rounds.summary().map_or(Value::Null, |figure| {
        json!({
            "p50_ms": format::us_to_ms(figure.p50_us),
            "p99_ms": format::us_to_ms(figure.p99_us),
            "per_second": figure.per_second,
            "per_second_min": figure.min_rate,
            "per_second_max": figure.max_rate,
        })
    })
}

/// Adds the columns of one server: p50 under `title`, p99, and the rate with its range. The text
/// from `missing` stands for a case that has no result.
fn with_server<'a>(
    table: Table<'a, CaseResult>,
    title: &'static str,
    rounds: fn(&CaseResult) -> &Rounds,
    missing: fn(&CaseResult) -> &'static str,
) -> Table<'a, CaseResult> {
    let ms = |us| format::us_to_ms(us).to_string();
    let rate = |it: Summary| {
        format!("{} ({} – {})", grouped(it.per_second), grouped(it.min_rate), grouped(it.max_rate))
    };
    let summary = |case| rounds(case).summary();
    table
        .number(title, |case| summary(case).map_or(missing(case).to_owned(), |it| ms(it.p50_us)))
        .number("p99", |case| summary(case).map(|it| ms(it.p99_us)).unwrap_or_default())
        .text("per second", |case| summary(case).map(rate).unwrap_or_default())
}

impl Report {
    /// Returns the report as JSON.
    pub fn to_json(&self) -> Value {
        let lines = self.cases.iter().map(|measured| {
            let Case { work, clients } = measured.case;
            json!({
                "name": work.name(),
                "clients": clients,
                "unit": work.unit(),
                "kanjo": summary_json(&measured.kanjo),
                "postgresql": summary_json(&measured.postgresql),
            })
        });
        json!({
            "cases": lines.collect::<Vec<Value>>(),
            "wallet_states": self.wallets,
            "rounds": self.rounds,
            "seconds_per_round": self.seconds,
            "postgresql": self.postgresql,
            "commit_guarantees": { "kanjo": KANJO_COMMITS, "postgresql": POSTGRESQL_COMMITS },
            "retries": { "kanjo": self.retries.0, "postgresql": self.retries.1 },
            "sum_ok": self.sum_ok,
        })
    }

    /// Returns the measurements and the check.
    pub fn summary(&self) -> Section {
        let wallets = grouped(self.wallets);
        let table = Table::new(&self.cases)
            .text("", |it| {
                it.case.work.title(&wallets) + if it.case.work.commits() { " *" } else { "" }
            })
            .number("clients", |it| it.case.clients);
        let mut table = with_server(table, "Kanjo p50 ms", |it| &it.kanjo, CaseResult::missing);
        let mut other = format!("not measured; to install it: apt install {PACKAGE}");
        if self.postgresql.is_some() {
            table = with_server(table, "PostgreSQL p50 ms", |it| &it.postgresql, |_| "unsupported");
            other = POSTGRESQL_COMMITS.to_owned();
        }
        let postgresql = self.postgresql.as_deref().unwrap_or("nothing");
        Section::new(format!("Kanjo compared with {postgresql}"))
            .table(table)
            .paragraph(format!(
                "Medians of {} interleaved rounds of {} s, with the lowest and highest rate in\n\
                 brackets; {} and {} transactions were retried after a conflict.\n\
                 * includes a commit, which is:",
                self.rounds, self.seconds, self.retries.0, self.retries.1
            ))
            .fact("Kanjo", KANJO_COMMITS)
            .fact("PostgreSQL", other)
            .check(
                self.sum_ok,
                format!("the balances of {wallets} wallets sum to the amount issued"),
            )
    }
}
