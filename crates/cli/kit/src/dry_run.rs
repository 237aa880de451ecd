//! Dry runs: the outcome and the fees that a transaction would have, without signing it.
//!
//! # Invariant
//! A dry run unlocks no key. A command without [`DryRunArgs`] refuses `--dry-run` as unknown.

use crate::context::{Context, Session};
use crate::describe::Labels;
use crate::error::{ALREADY_REPORTED, CliError, CliResult, hint_for_code};
use crate::output::text::{Align, Table, bold, say};
use crate::submit::{SendOutcome, SignArgs, send_cosigned, with_parties};
use clap::Args;
use kanjo_api::dry_run::{DryRun, DryRunRequest};
use kanjo_types::{Operation, UserId, WalletId};
use serde::Serialize;
use serde_json::Value;

/// The option of a command that can be tried. The command must also have [`SignArgs`].
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Signing")]
pub struct DryRunArgs {
    /// Show the outcome and the fees that it would have now, and exit with 1 if it would fail.
    /// Nothing is signed or recorded.
    #[arg(long, conflicts_with_all = ["draft", "idempotency_key"])]
    pub dry_run: bool,
}

impl DryRunArgs {
    /// Sends like [`send_cosigned`], or with `--dry-run` prints the outcome and returns `None`.
    pub fn send(
        &self,
        ctx: &Context,
        session: &Session,
        signers: &[UserId],
        operations: Vec<Operation>,
        sign: &SignArgs,
    ) -> CliResult<Option<SendOutcome>> {
        let Some(&author) = signers.first().filter(|_| self.dry_run) else {
            return send_cosigned(ctx, session, signers, operations, sign).map(Some);
        };
        let (_, operations) = with_parties(session, signers, operations)?;
        dry_run(ctx, session, &DryRunRequest { author, operations }).map(|()| None)
    }
}

/// The JSON output of a dry run.
#[derive(Serialize)]
struct Report<'a> {
    dry_run: bool,
    #[serde(flatten)]
    outcome: &'a DryRun,
    /// The member `error`, as in the output of any command that fails.
    #[serde(flatten)]
    error: Option<Value>,
}

/// Prints what a transaction would do. That it would fail is an error with its result code.
pub fn dry_run(ctx: &Context, session: &Session, request: &DryRunRequest) -> CliResult {
    let outcome = session.client.dry_run(request)?;
    let (code, message) = (outcome.result.code(), outcome.result.message());
    let failure = (!outcome.result.is_ok()).then(|| CliError {
        hint: hint_for_code(code).map(str::to_owned),
        ..CliError::new(code, message)
    });
    let error = failure.as_ref().map(CliError::to_json);
    ctx.output(&Report { dry_run: true, outcome: &outcome, error }, || print(session, &outcome))?;
    match failure {
        Some(_) if ctx.json => Err(CliError::new(ALREADY_REPORTED, message)),
        failure => failure.map_or(Ok(()), Err),
    }
}

fn print(session: &Session, outcome: &DryRun) {
    let verdict = if outcome.result.is_ok() { "it would succeed" } else { "it would fail" };
    say!("Dry run: {}. Nothing was signed or recorded.", bold(verdict));
    let (left, right, labels) = (Align::Left, Align::Right, Labels::of(session));
    let columns = [("kind", left), ("from", left), ("to", left), ("amount", right), ("fee", right)];
    let mut table = Table::new(&columns).indented(2);
    let name = |it: Option<WalletId>| it.map(|it| session.wallet_label(it)).unwrap_or_default();
    for it in &outcome.movements {
        let [amount, fee] = [it.amount, it.fee].map(|amount| labels.money(it.token, amount));
        table.row([it.kind.name().to_owned(), name(it.from), name(it.to), amount, fee]);
    }
    if !outcome.movements.is_empty() {
        table.print();
    }
    if !outcome.is_complete {
        say!("  Rules about other users' wallets were skipped: this credential cannot read them.");
        say!("  Such a wallet may be frozen, closed, not approved or at a limit.");
        if outcome.movements.iter().any(|it| it.payee_token.is_some()) {
            say!("  The limit between the banks and their settlement were skipped too.");
        }
    }
}
