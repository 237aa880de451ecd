//! The report of `kanjo drill attack`, as terminal output, JSON and Markdown.

use super::catalogue::Attack;
use super::tally::Tally;
use super::traffic::TrafficStats;
use crate::drill::common::DrillReport;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::us_to_ms;
use kanjo_cli_kit::output::text::{bold, dim, green, grouped, red, utc};
use kanjo_cli_kit::say;
use kanjo_client::now_ms;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::path::Path;

/// The report's list of attacks that are out of scope.
const NOT_TESTED: &str = "\
- **Network-level floods** below HTTP: an attacker who saturates a node's uplink makes it\n  \
unreachable. Defending against that is the job of the network and of a proxy.\n\
- **A colluding majority of members**, or two stolen vote keys out of three: they could certify\n  \
a second history for someone who has not seen the first. See docs/concepts/integrity.md.\n\
- **The host itself**: its operating system, administrators, memory, side channels and physical\n  \
attacks on chips.\n\
- **Data at rest**: `kanjo drill tamper` covers modified files of a stopped node.\n\
- **SQL statements and client libraries**, and stolen payer keys, whose payments every node\n  \
accepts as valid.\n\
- **Multiple machines**: attackers, payers and nodes shared one machine. CPU-intensive attacks\n  \
therefore slowed nodes and payers alike, and there was no network latency.\n";

/// The result of one attack.
pub struct AttackResult {
    /// The attack that was run.
    pub attack: &'static Attack,
    /// Requests sent and responses received.
    pub tally: Tally,
    /// Statistics of the concurrent honest payments.
    pub honest: TrafficStats,
    /// Unexpected changes to the ledger.
    pub changes: Vec<String>,
}

impl AttackResult {
    /// Returns whether the attack gained nothing and every honest payment succeeded.
    pub fn passed(&self) -> bool {
        self.changes.is_empty() && self.tally.breaches.is_empty() && self.honest.all_succeeded()
    }

    /// Prints the result to the terminal.
    pub fn print(&self, baseline: &TrafficStats) {
        let mark = if self.passed() { green("✓") } else { red("✗") };
        say!("{mark} {}  {}", bold(self.attack.title), dim(self.attack.name));
        for ((sent, met), count) in &self.tally.responses {
            say!("    {:>9}  {sent}: {met}", grouped(*count));
        }
        let ratio = self.honest.p99_ratio(baseline);
        say!("    meanwhile  {} ({ratio} × the baseline)", format_stats(&self.honest));
        if let Some(harm) = self.honest.impact(baseline) {
            say!("    {}", red(&harm));
        }
        self.tally.notes.iter().for_each(|note| say!("    {}", dim(note)));
        let wrong = self.tally.breaches.iter().chain(&self.changes);
        wrong.for_each(|wrong| say!("    {}", red(wrong)));
    }

    fn to_json(&self, baseline: &TrafficStats) -> Value {
        let responses = &self.tally.responses;
        let responses = responses
            .iter()
            .map(|((sent, response), count)| {
 json!({ "sent": sent, "response": response, "count": count })
 });
        json!({
            "name": self.attack.name,
            "sent": self.tally.sent(),
            "bytes": self.tally.bytes,
            "responses": responses.collect::<Vec<_>>(),
            "breaches": self.tally.breaches,
            "ledger_changes": self.changes,
            "notes": self.tally.notes,
            "honest": honest_json(&self.honest),
            "p99_ratio": self.honest.p99_ratio(baseline).parse::<f64>().ok(),
            "impact": self.honest.impact(baseline),
            "ok": self.passed(),
        })
    }
}

/// Prints the baseline to the terminal.
pub fn print_baseline(baseline: &TrafficStats) {
    say!("  baseline    {}", format_stats(baseline));
}

fn format_stats(honest: &TrafficStats) -> String {
    let [p50, p99] = [honest.p50_us, honest.p99_us].map(us_to_ms);
    let (paid, rate) = (grouped(honest.paid), grouped(honest.rate()));
    format!("{paid} honest payments, {rate}/s, p50 {p50} ms, p99 {p99} ms")
}

fn honest_json(honest: &TrafficStats) -> Value {
    json!({
        "attempted": honest.attempted,
        "payments": honest.paid,
        "per_second": honest.rate(),
        "p50_ms": us_to_ms(honest.p50_us),
        "p99_ms": us_to_ms(honest.p99_us),
        "error": honest.error,
    })
}

/// The results of all attacks and of the final verification.
pub struct Report {
    /// Honest payments per second.
    pub rate: u64,
    /// Seconds per attack.
    pub seconds: u64,
    /// Statistics of honest payments without an attack.
    pub baseline: TrafficStats,
    /// The result of each attack.
    pub results: Vec<AttackResult>,
    /// Whether `kanjo verify` found no errors.
    pub verified: bool,
}

impl DrillReport for Report {
    fn passed(&self) -> bool {
        self.verified
            && self.baseline.all_succeeded()
            && self.results.iter().all(AttackResult::passed)
    }

    fn to_json(&self) -> Value {
        let results = self.results.iter().map(|trial| trial.to_json(&self.baseline));
        json!({
            "rate": self.rate,
            "seconds": self.seconds,
            "baseline": honest_json(&self.baseline),
            "attacks": results.collect::<Vec<_>>(),
            "verified": self.verified,
            "ok": self.passed(),
        })
    }

    fn print(&self) {
        let mark = if self.passed() { green("✓") } else { red("✗") };
        if let Some(worst) = self.results.iter().max_by_key(|trial| trial.honest.p99_us) {
            let (ratio, name) = (worst.honest.p99_ratio(&self.baseline), worst.attack.name);
            say!("  worst p99   {ratio} × the baseline, under {name}; the aim is at most 3");
        }
        let all = "no attack succeeded, no honest payment was lost, and the ledger verified";
        say!("{mark} {}", bold(if self.passed() { all } else { "the drill failed" }));
    }

    fn write(&self, path: &Path) -> CliResult {
        let fail = |error: std::io::Error| CliError::file(path, error);
        std::fs::write(path, self.markdown()).map_err(fail)
    }
}

impl Report {
    fn markdown(&self) -> String {
        let mut out = self.head();
        self.table(&mut out);
        // Writing to a `String` cannot fail.
        let _ = write!(out, "\n## Requests, responses and defences\n");
        self.results.iter().for_each(|trial| section(trial, &self.baseline, &mut out));
        let verified = if self.verified { "no errors" } else { "**errors**" };
        let _ = write!(
            out,
            "\n## Final checks\n\n\
             After each attack, the table roots of all nodes were compared, and the balances of\n\
             the victim, the attacker and the honest receivers were checked against their\n\
             expected values. At the end, `kanjo verify` re-executed the whole ledger from the\n\
             files of a stopped node and found {verified}.\n\n\
             ## Not tested\n\n{NOT_TESTED}"
        );
        out
    }

    fn head(&self) -> String {
        let date = utc(now_ms());
        let date = date.split('T').next().unwrap_or_default();
        let only = if self.results.len() == super::catalogue::ALL.len() {
            String::new()
        } else {
            self.results.iter().map(|trial| format!(" --only {}", trial.attack.name)).collect()
        };
        let result = if self.passed() {
            "**No attack moved money without authorisation, and no honest payment was lost.**"
        } else {
            "**The drill failed: see the attacks marked below.**"
        };
        let mut out = format!(
            "# Attacks on a running cluster\n\n\
             Generated by `kanjo drill attack --rate {} --seconds {}{only}` on {date}.\n\
             Three nodes with their sentinels, the honest payers and the attacker shared one\n\
             machine with {} cores. Honest payers sent {} payments per second throughout, via\n\
             all nodes. Each attack ran alongside them for at least {} seconds, on the same\n\
             ports that clients and nodes use.\n\n{result}\n",
            self.rate,
            self.seconds,
            kanjo_cli_devnet::load::cores(),
            grouped(self.rate),
            self.seconds,
        );
        let hurt = self.results.iter().filter_map(|trial| {
            let harm = trial.honest.impact(&self.baseline)?;
            Some(format!("- **{}**: {harm}\n", trial.attack.title))
        });
        let hurt: Vec<String> = hurt.collect();
        out.push_str(if hurt.is_empty() {
            "No attack slowed honest payments noticeably.\n"
        } else {
            "\nThese attacks slowed honest payments while they lasted:\n\n"
        });
        out.extend(hurt);
        out
    }

    fn table(&self, out: &mut String) {
        out.push_str(
            "\n| attack | sent | most common response | ledger | payments/s | p50, ms | p99, ms | p99 ratio |\n\
             |---|---|---|---|---|---|---|---|\n",
        );
        let format_stats = |honest: &TrafficStats| {
            let [p50, p99] = [honest.p50_us, honest.p99_us].map(us_to_ms);
            let ratio = honest.p99_ratio(&self.baseline);
            format!("{} | {p50} | {p99} | {ratio}", grouped(honest.rate()))
        };
        let _ = writeln!(out, "| none (baseline) | – | – | – | {} |", format_stats(&self.baseline));
        for trial in &self.results {
            let is_untouched = trial.changes.is_empty() && trial.tally.breaches.is_empty();
            let most = trial.tally.responses.iter().max_by_key(|(_, count)| **count);
            let most = most.map_or("–", |((_, met), _)| met.as_str());
            let _ = writeln!(
                out,
                "| {} | {} | {most} | {} | {} |",
                trial.attack.title,
                grouped(trial.tally.sent()),
                if is_untouched { "unchanged" } else { "**changed**" },
                format_stats(&trial.honest)
            );
        }
    }
}

/// Appends the detailed section for one attack.
fn section(trial: &AttackResult, baseline: &TrafficStats, out: &mut String) {
    let AttackResult { attack, tally, honest, changes } = trial;
    // Writing to a `String` cannot fail.
    let _ = write!(out, "\n### {}\n\n| sent | response | count |\n|---|---|---|\n", attack.title);
    for ((sent, met), count) in &tally.responses {
        let _ = writeln!(out, "| {sent} | {met} | {} |", grouped(*count));
    }
    let harm = honest.impact(baseline);
    let harm = harm.map_or("negligible".to_owned(), |harm| format!("**{harm}**"));
    let _ = write!(
        out,
        "\n**Defence:** {}\n\nImpact on honest payments: {harm}. The attacker sent {} kB.\n",
        attack.defence,
        grouped(tally.bytes / 1_000)
    );
    if !tally.notes.is_empty() {
        out.push('\n');
    }
    tally.notes.iter().for_each(|note| out.push_str(&format!("- {note}\n")));
    for wrong in tally.breaches.iter().chain(changes) {
        let _ = write!(out, "\n**Failure: {wrong}**\n");
    }
}

#[cfg(test)]
mod tests {
    use super::super::catalogue::ALL;
    use super::*;
    use std::time::Duration;

    fn honest(p99_us: u64) -> TrafficStats {
        let elapsed = Duration::from_secs(1);
        TrafficStats { attempted: 100, paid: 100, elapsed, p50_us: 4_000, p99_us, error: None }
    }

    fn report(change: impl FnOnce(&mut AttackResult)) -> Report {
        let mut tally = Tally { bytes: 5_000, ..Tally::default() };
        tally.count("a forged payment", "refused: bad_signature");
        let mut trial =
            AttackResult { attack: &ALL[0], tally, honest: honest(90_000), changes: Vec::new() };
        change(&mut trial);
        Report {
            rate: 100,
            seconds: 1,
            baseline: honest(9_000),
            results: vec![trial],
            verified: true,
        }
    }

    #[test]
    fn impact_is_reported_before_the_table() {
        let report = report(|_| {});
        assert!(report.passed());
        let text = report.markdown();
        let harm =
            text.find("the slowest 1% of payments took at least 10 times as long").expect("said");
        assert!(harm < text.find("| attack |").expect("a table"), "{text}");
        assert!(text.contains("| 90 | 10.0 |"), "{text}");
        assert!(text.contains("--only forge"), "{text}");
        assert!(text.contains("| a forged payment | refused: bad_signature | 1 |"), "{text}");
    }

    #[test]
    fn a_ledger_change_or_a_lost_payment_fails_the_drill() {
        let stolen = report(|trial| trial.changes.push("the victim holds less".to_owned()));
        assert!(!stolen.passed());
        assert!(stolen.markdown().contains("**Failure: the victim holds less**"));
        assert!(!report(|trial| trial.honest.paid = 99).passed());
        assert!(!report(|trial| trial.tally.breaches.push("done".to_owned())).passed());
    }
}
