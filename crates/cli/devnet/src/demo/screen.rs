//! The demo's terminal output. Prints nothing with `--json`.

use super::scenario::{Scenario, TOKENS};
use crate::load::{Outcome, cores};
use indicatif::{ProgressBar, ProgressStyle};
use kanjo_api::{HistoryPage, TokenView};
use kanjo_cli_commands::accounts::wallet::history_table;
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::output::format;
use kanjo_cli_kit::output::text::{bold, dim, green, grouped, red, short};
use kanjo_cli_kit::say;
use kanjo_node::RunningNode;
use kanjo_runtime::origin::Origin;
use kanjo_types::WalletId;
use std::time::Duration;

/// Printer for the demo's progress and results.
pub struct Screen {
    silent: bool,
}

/// Truncates a message to fit on one line.
pub fn clipped(text: &str) -> String {
    kanjo_cli_kit::output::text::clipped(text, 88)
}

impl Screen {
    /// Creates a screen. A `silent` one prints nothing.
    pub fn new(silent: bool) -> Self {
        Self { silent }
    }

    fn fact(&self, title: &str, text: &str, aside: &str) {
        if !self.silent {
            say!("  {title:<9} {text}  {}", dim(aside));
        }
    }

    /// Prints a section heading.
    pub fn heading(&self, text: &str) {
        if !self.silent {
            say!();
            say!("  {}", bold(text));
            say!();
        }
    }

    /// Prints the banner.
    pub fn title(&self) {
        if !self.silent {
            say!();
            say!("  {}  {}", bold("kanjo"), dim("a relational ledger for digital money"));
            say!();
        }
    }

    /// Reports that the node has started.
    pub fn ledger(&self, node: &RunningNode) {
        let text = format!("one node on {}, in a temporary directory", node.address());
        self.fact("Ledger", &text, &format!("chain {}", short(&node.chain())));
    }

    /// Reports that the users, wallets and tokens were created.
    pub fn created(&self, scenario: &Scenario, took: Duration) {
        let tokens = TOKENS.map(|token| token.symbol).join(" and ");
        let people = grouped(scenario.people.len() as u64);
        let text = format!("{people} users, a wallet each, tokens {tokens}");
        self.fact("Created", &text, &format!("{} s", format::seconds(took)));
    }

    /// Reports that the payments were signed.
    pub fn signed(&self, payments: u64, took: Duration) {
        let text = format!(
            "{} payments, each with its payer's key, before timing starts",
            grouped(payments)
        );
        let aside = format!("{} s on {} cores", format::seconds(took), cores());
        self.fact("Signed", &text, &aside);
    }

    /// Returns a progress bar for the payments.
    pub fn bar(&self, payments: u64) -> ProgressBar {
        if self.silent {
            return ProgressBar::hidden();
        }
        let template = "  Paying    {bar:40} {human_pos} of {human_len}  {per_sec}";
        let style = ProgressStyle::with_template(template)
            .unwrap_or_else(|_| ProgressStyle::default_bar())
            .with_key(
                "per_sec",
                |state: &indicatif::ProgressState, out: &mut dyn std::fmt::Write| {
                    let rate = format::per_second(state.pos(), state.elapsed());
                    // A failure to draw the progress bar is harmless.
                    let _ = write!(out, "{}/s", grouped(rate));
                },
            );
        ProgressBar::new(payments).with_style(style.progress_chars("━╸─"))
    }

    /// Prints throughput and latency.
    pub fn result(&self, outcome: &Outcome, connections: usize, frame: usize) {
        if self.silent {
            return;
        }
        let rate = grouped(format::per_second(outcome.payments, outcome.elapsed));
        let ms = |quantile| format::us_to_ms(outcome.latency_at(quantile));
        let seconds = format::seconds(outcome.elapsed);
        let paid = format!("{} payments, final and on disk", grouped(outcome.payments));
        self.fact("Paid", &paid, &format!("{seconds} s"));
        say!();
        say!("  {}", bold(&format!("{rate} payments per second")));
        say!("  p50 {} ms, p99 {} ms {}", ms(0.50), ms(0.99), dim("from submission to finality"));
        let how = format!(
            "over HTTP on this machine, {connections} connections, {} payments per request",
            grouped(frame as u64)
        );
        say!("  {}", dim(&how));
        if cfg!(debug_assertions) {
            let advice = match Origin::current() {
                Origin::Checkout => "cargo run --release -- demo",
                origin @ Origin::Installed => origin.release_advice(),
            };
            say!("  This is a debug build. A release build is faster: {advice}");
        }
        if outcome.failed > 0 {
            say!("  {} {} payments failed", red("✗"), grouped(outcome.failed));
        }
    }

    /// Prints a wallet's balance history.
    pub fn history(&self, wallet: WalletId, token: &TokenView, page: &HistoryPage, limit: usize) {
        if self.silent {
            return;
        }
        self.heading(&format!("One wallet's history, {}", token.symbol));
        say!("  {}", dim(&wallet.to_string()));
        history_table(page, token, limit).print();
    }

    /// Prints the result of a check, with details.
    pub fn check(&self, passed: bool, text: &str, details: &[String]) {
        if self.silent {
            return;
        }
        say!("  {} {text}", if passed { green("✓") } else { red("✗") });
        for detail in details {
            say!("    {}", dim(detail));
        }
    }

    /// Prints the closing summary, and the commands to try next.
    pub fn summary(&self, program: &str) {
        if self.silent {
            return;
        }
        say!();
        say!(
            "  {} Next, run your own ledger: {}",
            green("All checks passed."),
            bold(&format!("{program} dev"))
        );
        self.heading("More demos");
        let (zone, netting) = (format!("{program} zone demo"), format!("{program} netting demo"));
        say!("  {}     a bank's deposit money buys goods on another ledger", bold(&zone));
        say!("  {}  four banks settle without a clearing house", bold(&netting));
        if Binary::Lab.path().is_err() {
            let advice = Origin::current().programs_advice();
            say!("  {}", dim(&format!("They need the other programs: {advice}.")));
        }
        say!();
    }
}
