//! Results of the SQL benchmark, as text and as JSON.

use super::rounds::{Rounds, Summary};
use super::workload::{Case, WorkKind};
use kanjo_cli_kit::output::format;
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, green, grouped, red};
use kanjo_cli_kit::say;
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

/// Formats the table cells: p50, p99, and rate with its range.
fn cells(figure: Option<Summary>, missing: &str) -> [String; 3] {
    let Some(figure) = figure else {
        return [missing.to_owned(), String::new(), String::new()];
    };
    let ms = |us| format!("{}", format::us_to_ms(us));
    let Summary { per_second, min_rate: least, max_rate: most, .. } = figure;
    let rate = format!("{} ({} – {})", grouped(per_second), grouped(least), grouped(most));
    [ms(figure.p50_us), ms(figure.p99_us), rate]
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

    /// Prints the report as a table.
    pub fn print(&self) {
        let postgresql = self.postgresql.as_deref();
        say!();
        say!("  {}", bold(&format!("Kanjo compared with {}", postgresql.unwrap_or("nothing"))));
        say!();
        let columns = [
            ("", Align::Left),
            ("clients", Align::Right),
            ("Kanjo p50 ms", Align::Right),
            ("p99", Align::Right),
            ("per second", Align::Left),
            ("PostgreSQL p50 ms", Align::Right),
            ("p99", Align::Right),
            ("per second", Align::Left),
        ];
        let shown = if postgresql.is_some() { columns.len() } else { 5 };
        let mut table = Table::new(columns.get(..shown).unwrap_or(&columns)).indented(2);
        for measured in &self.cases {
            let Case { work, clients } = measured.case;
            let mark = if work.commits() { " *" } else { "" };
            let title = format!("{}{mark}", work.title(&grouped(self.wallets)));
            let kanjo = cells(measured.kanjo.summary(), measured.missing());
            let other = cells(measured.postgresql.summary(), "unsupported");
            let cells = [title, clients.to_string()].into_iter().chain(kanjo).chain(other);
            table.row(cells.take(shown));
        }
        table.print();
        say!();
        say!("  {}", dim("* includes a commit, which is"));
        say!("    Kanjo       {KANJO_COMMITS}");
        if postgresql.is_some() {
            say!("    PostgreSQL  {POSTGRESQL_COMMITS}");
        } else {
            say!("  No PostgreSQL server is installed to compare with. To install one:");
            say!("    apt install {PACKAGE}");
        }
        say!(
            "  {}",
            dim(&format!(
                "Medians of {} interleaved rounds of {} s, with the lowest and highest \
                    rate in brackets; {} and {} transactions were retried after a conflict.",
                self.rounds, self.seconds, self.retries.0, self.retries.1
            ))
        );
        let (mark, verdict) = match self.sum_ok {
            true => (green("✓"), "equals the amount issued"),
            false => (red("✗"), "does not equal the amount issued"),
        };
        say!("  {mark} the total balance of {} wallets {verdict}", grouped(self.wallets));
        say!();
    }
}
