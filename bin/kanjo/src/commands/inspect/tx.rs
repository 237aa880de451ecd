//! `kanjo tx`: shows transactions, and collects several signatures in a draft file.

use crate::commands::money::pay::{PaymentArgs, pay_with};
use crate::context::Context;
use crate::error::{CliError, CliResult};
use crate::output::describe::{Labels, describe};
use crate::output::text::{bold, dim, green, parse_duration, red, utc};
use crate::say;
use crate::submit::{SignArgs, sign_locally, submit, write_draft};
use clap::{Args, Subcommand};
use kanjo_client::Cosigning;
use kanjo_types::TransactionId;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Transactions: show one, or collect signatures from several keys.
#[derive(Debug, Subcommand)]
pub enum TxCommand {
    /// Show a final transaction and its result.
    #[command(after_help = "Example:\n  kanjo tx show 9f3c…")]
    Show {
        /// Transaction id, 64 hexadecimal digits.
        id: TransactionId,
    },
    /// Write a payment to a file, to be signed by several keys.
    #[command(after_help = "Example:\n  \
        kanjo tx draft board shop 12.50 --token VSM --out payment.json\n  \
        kanjo tx sign payment.json --key ann\n  \
        kanjo tx sign payment.json --key ben\n  \
        kanjo tx submit payment.json\n\n\
        Other commands write drafts with --draft FILE.")]
    Draft(DraftArgs),
    /// Add a signature to a draft. Works offline.
    #[command(after_help = "Example:\n  kanjo tx sign payment.json --key ann")]
    Sign {
        /// The draft file.
        file: PathBuf,
        /// Signing key, by name or path. Can be repeated.
        #[arg(long = "key", value_name = "KEY", required = true)]
        keys: Vec<String>,
    },
    /// Submit a fully signed draft.
    #[command(after_help = "Example:\n  kanjo tx submit payment.json")]
    Submit {
        /// The draft file.
        file: PathBuf,
    },
}

/// Options of `kanjo tx draft`.
#[derive(Debug, Args)]
pub struct DraftArgs {
    #[command(flatten)]
    payment: PaymentArgs,
    /// Output file.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// How long the signers have to sign and submit it.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "12h")]
    valid_for: Duration,
}

/// Runs `kanjo tx`.
pub fn tx(ctx: &Context, command: TxCommand) -> CliResult {
    match command {
        TxCommand::Show { id } => show(ctx, id),
        TxCommand::Draft(DraftArgs { payment, out, valid_for }) => {
            let sign = SignArgs { keys: Vec::new(), valid_for, draft: Some(out) };
            pay_with(ctx, &payment, &sign)
        }
        TxCommand::Sign { file, keys } => sign_file(ctx, &file, &keys, ["tx sign", "tx submit"]),
        TxCommand::Submit { file } => submit_file(ctx, &file),
    }
}

/// Submits a fully signed draft file.
pub fn submit_file(ctx: &Context, file: &Path) -> CliResult {
    let draft = read_draft(file)?;
    let (id, signed) = (draft.id(), draft.finish()?);
    let sent = submit(&ctx.client()?, &signed).map_err(|fail| {
        let used = fail.code == "already_used";
        if used { fail.hint(format!("see its result: kanjo tx show {id}")) } else { fail }
    })?;
    ctx.output(&sent, || {
        say!("Done.");
        say!("  {}", dim(&sent.summary()));
    })
}

fn read_draft(path: &Path) -> CliResult<Cosigning> {
    let bytes = std::fs::read(path).map_err(|error| CliError::file(path, error))?;
    let draft: Cosigning = serde_json::from_slice(&bytes).map_err(|error| {
        CliError::new("damaged_draft", format!("{} is not a draft: {error}", path.display()))
            .hint("write one with: kanjo tx draft FROM TO AMOUNT --token SYMBOL --out FILE")
    })?;
    draft.check()?;
    Ok(draft)
}

/// Signs a draft file with `keys`, or with the matching keys in the home directory. The last
/// argument names the commands to suggest for further signing and for submitting.
pub fn sign_file(
    ctx: &Context,
    path: &Path,
    keys: &[String],
    [sign_command, submit_command]: [&str; 2],
) -> CliResult {
    let mut draft = read_draft(path)?;
    let book = ctx.home.book(draft.body().chain)?;
    let labels = Labels::offline(&book);
    if !ctx.json {
        // Show the signer what they are signing, decoded from the draft itself, in smallest units.
        describe(draft.body(), &labels);
    }
    let (before, _) = draft.progress();
    match sign_locally(ctx, &mut draft, keys) {
        Err(fail) if fail.code == "signatures_missing" => {}
        other => other?,
    }
    let (found, needed) = draft.progress();
    if found == before && found < needed {
        return Err(CliError::new(
            "no_key",
            "none of the keys that are still needed is available locally",
        )
        .hint(format!(
            "specify the signing key: kanjo {sign_command} {} --key KEY",
            path.display()
        )));
    }
    write_draft(path, &draft, true)?;
    let signers = draft.progress_by_signer();
    let json = json!({
        "id": draft.id(), "signatures": found, "needed": needed, "signers": signers, "file": path,
    });
    ctx.output(&json, || {
        say!("Signed: {found} of {needed} signatures collected.");
        for signer in signers.iter().filter(|one| signers.len() > 1 && !one.is_complete()) {
            let (found, needed) = (signer.collected, signer.needed);
            say!("  {} has provided {found} of {needed}", labels.user(signer.user));
        }
        if found < needed {
            ctx.suggest(&format!(
                "{sign_command} {} --key KEY (by another signer)",
                path.display()
            ));
        } else {
            ctx.suggest(&format!("{submit_command} {}", path.display()));
        }
    })
}

fn show(ctx: &Context, id: TransactionId) -> CliResult {
    let session = ctx.session()?;
    let view = session.client.transaction(id).map_err(|error| {
        if error.is_not_found() {
            CliError::new(
                "unknown_transaction",
                format!("{id} is not in any final block of this ledger"),
            )
            .hint("check the id, or wait: a transaction may become final until it expires")
        } else {
            error.into()
        }
    })?;
    let labels = Labels::of(&session)?;
    ctx.output(&view, || {
        say!("Transaction {}", bold(&id.to_string()));
        let result = view.result.to_string();
        say!("  result    {}", if view.result.is_ok() { green(&result) } else { red(&result) });
        say!("  block     {}, position {}", view.height, view.position);
        say!("  time      {}", utc(view.time_ms));
        describe(&view.transaction.body, &labels);
        say!("  record    {}", view.hash);
        say!("  wrote     {} record versions", view.rows.len());
    })
}
