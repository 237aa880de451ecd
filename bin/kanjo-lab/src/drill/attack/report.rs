//! The report of `kanjo drill attack`.

use super::catalogue::Attack;
use super::tally::Tally;
use super::traffic::TrafficStats;
use crate::drill::common::{DrillReport, setup_section};
use crate::report::{Section, Table, optional};
use kanjo_cli_kit::output::format::us_to_ms;
use kanjo_cli_kit::output::text::grouped;
use serde_json::{Value, json};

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
therefore slowed nodes and payers alike, and there was no network latency.";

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
        self.is_ledger_untouched() && self.honest.all_succeeded()
    }

    fn is_ledger_untouched(&self) -> bool {
        self.changes.is_empty() && self.tally.breaches.is_empty()
    }

    fn most_common_response(&self) -> Option<&str> {
        let ((_, response), _) = self.tally.responses.iter().max_by_key(|(_, count)| **count)?;
        Some(response)
    }

    /// Returns the responses to the attack, and its effects.
    pub fn summary(&self, baseline: &TrafficStats) -> Section {
        let responses = Vec::from_iter(&self.tally.responses);
        let responses = Table::new(&responses)
            .text("sent", |((sent, _), _)| sent)
            .text("response", |((_, response), _)| response)
            .count("count", |(_, count)| **count);
        let ratio = self.honest.p99_ratio(baseline);
        Section::new(format!("{} ({})", self.attack.title, self.attack.name))
            .table(responses)
            .fact("volume", format!("{} kB", grouped(self.tally.bytes / 1_000)))
            .fact("meanwhile", format!("{} ({ratio} × the baseline)", format_stats(&self.honest)))
            .fact("impact", self.honest.impact(baseline).unwrap_or("negligible".to_owned()))
            .list(self.tally.notes.clone())
            .check(self.passed(), "The attack gained nothing, and every honest payment succeeded")
            .failures(self.tally.breaches.iter().chain(&self.changes))
    }

    fn to_json(&self, baseline: &TrafficStats) -> Value {
        let mut responses = Vec::new();
        for ((sent, response), count) in &self.tally.responses {
            responses.push(json!({ "sent": sent, "response": response, "count": count }));
        }
        json!({
            "name": self.attack.name,
            "sent": self.tally.sent(),
            "bytes": self.tally.bytes,
            "responses": responses,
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
    Section::new("Baseline").paragraph(format_stats(baseline)).print();
}

fn format_stats(honest: &TrafficStats) -> String {
    let p50 = us_to_ms(honest.p50_us);
    let p99 = us_to_ms(honest.p99_us);
    let paid = grouped(honest.paid);
    let rate = grouped(honest.rate());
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

    fn summary(&self) -> Section {
        let mut summary = Section::new("Attacks on a running cluster");
        if let Some(worst) = self.results.iter().max_by_key(|trial| trial.honest.p99_us) {
            let ratio = worst.honest.p99_ratio(&self.baseline);
            let worst = format!("{ratio} × the baseline, under {}", worst.attack.name);
            summary = summary.fact("worst p99", worst + "; the aim is at most 3");
        }
        let impacts = self.results.iter().filter_map(|trial| {
            Some(format!("{}: {}", trial.attack.title, trial.honest.impact(&self.baseline)?))
        });
        let impacts: Vec<String> = impacts.collect();
        let failed = self.results.iter().filter(|trial| !trial.passed());
        let failed: String = failed.map(|it| format!("; {} FAILED", it.attack.name)).collect();
        let claim = format!("No attack succeeded, and no honest payment was lost{failed}");
        summary
            .paragraph(if impacts.is_empty() {
                "No attack slowed honest payments noticeably."
            } else {
                "These attacks slowed honest payments while they lasted:"
            })
            .list(impacts)
            .check(self.baseline.all_succeeded(), "Every payment of the baseline succeeded")
            .check(failed.is_empty(), claim)
            .check(self.verified, "`kanjo verify` passes")
    }

    fn details(&self) -> Vec<Section> {
        let attacks = self.results.iter().map(|it| {
            it.summary(&self.baseline).paragraph(format!("**Defence:** {}", it.attack.defence))
        });
        vec![
            self.setup(),
            self.overview(),
            Section::new("Requests, responses and defences").sections(attacks),
            Section::new("Not tested").paragraph(NOT_TESTED),
        ]
    }
}

impl Report {
    fn setup(&self) -> Section {
        let Self { rate, seconds, .. } = self;
        let only = if self.results.len() == super::catalogue::ALL.len() {
            String::new()
        } else {
            self.results.iter().map(|trial| format!(" --only {}", trial.attack.name)).collect()
        };
        setup_section(&format!("attack --rate {rate} --seconds {seconds}{only}")).paragraph(format!(
            "Honest payers sent {rate} payments per second throughout, via all three nodes. Each\n\
             attack ran alongside them for at least {seconds} seconds, on the same ports that\n\
             clients and nodes use. After each attack, the table roots of all nodes were\n\
             compared, and the balances of the victim, the attacker and the honest receivers\n\
             were checked against their expected values. At the end, `kanjo verify` re-executed\n\
             the whole ledger from the files of a stopped node."
        ))
    }

    fn overview(&self) -> Section {
        let table = Table::new(&self.results)
            .text("attack", |it| it.attack.title)
            .count("sent", |it| it.tally.sent())
            .text("most common response", |it| optional(it.most_common_response()))
            .text("ledger", |it| if it.is_ledger_untouched() { "unchanged" } else { "**changed**" })
            .count("payments/s", |it| it.honest.rate())
            .number("p50, ms", |it| us_to_ms(it.honest.p50_us))
            .number("p99, ms", |it| us_to_ms(it.honest.p99_us))
            .number("p99 ratio", |it| it.honest.p99_ratio(&self.baseline));
        Section::new("Overview").fact("baseline", format_stats(&self.baseline)).table(table)
    }
}

#[cfg(test)]
mod tests {
    use super::super::catalogue::ALL;
    use super::*;
    use crate::report::markdown::Markdown;
    use std::time::Duration;

    fn markdown(report: &Report) -> String {
        Markdown::render(&report.summary().sections(report.details()), "attack").text
    }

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
        let text = markdown(&report);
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
        assert!(markdown(&stolen).contains("**Failure: the victim holds less**"));
        assert!(!report(|trial| trial.honest.paid = 99).passed());
        assert!(!report(|trial| trial.tally.breaches.push("done".to_owned())).passed());
    }
}
