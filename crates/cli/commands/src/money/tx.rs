//! `kanjo tx`: shows transactions, and collects several signatures in a draft file.

use super::pay::{PaymentArgs, pay_with};
use super::payment::status_text;
use clap::{Args, Subcommand};
use kanjo_api::TransactionView;
use kanjo_api::dry_run::DryRunRequest;
use kanjo_api::journal::PaymentView;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::describe::{Labels, describe, operation_text};
use kanjo_cli_kit::dry_run::{DryRunArgs, dry_run};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::home::AddressBook;
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{bold, dim, green, parse_duration, red, utc};
use kanjo_cli_kit::proven::ProvenRecords;
use kanjo_cli_kit::submit::{SignArgs, orders_of, sign_locally, submit_tracked};
use kanjo_cli_kit::{draft, say};
use kanjo_client::Optional as _;
use kanjo_client::{Client, Cosigning, now_ms};
use kanjo_types::outcome::Refusal;
use kanjo_types::{TransactionBody, TransactionId};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Maximum number of operations that `tx show` lists. A signer always sees all of them.
const OPERATIONS_SHOWN_MAX: usize = 20;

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
    /// Show what a draft does, without signing it. Works offline.
    #[command(after_help = "Example:\n  kanjo tx review payment.json")]
    Review {
        /// The draft file, or a directory of them.
        file: PathBuf,
    },
    /// Add a signature to a draft. Works offline.
    #[command(after_help = "Example:\n  kanjo tx sign payment.json --key ann")]
    Sign {
        /// The draft file, or a directory of them.
        file: PathBuf,
        /// Signing key, by name or path. Can be repeated.
        #[arg(long = "key", value_name = "KEY", required = true)]
        keys: Vec<String>,
    },
    /// Print a fully signed draft as the JSON that the HTTP API and a message queue accept.
    #[command(after_help = "Example:\n  kanjo tx export payment.json > signed.json")]
    Export {
        /// The draft file.
        file: PathBuf,
    },
    /// Submit a fully signed draft.
    #[command(after_help = "Example:\n  kanjo tx submit payment.json\n  \
        kanjo tx submit payment.json --dry-run")]
    Submit(SubmitArgs),
}

/// Options of `kanjo tx submit` and `kanjo bundle send`.
#[derive(Debug, Args)]
pub struct SubmitArgs {
    /// The draft file, or a directory of them. They are submitted in order, until one fails.
    file: PathBuf,
    /// Show the outcome and the fees that its operations would have now, and exit with 1 if they
    /// would fail. Its signatures are neither needed nor sent.
    #[arg(long)]
    dry_run: bool,
}

/// Options of `kanjo tx draft`.
#[derive(Debug, Args)]
pub struct DraftArgs {
    #[command(flatten)]
    payment: PaymentArgs,
    /// Output file.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// How long the signers have to sign and submit it [default: 12h, and at most half the
    /// ledger's replay window].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    valid_for: Option<Duration>,
}

/// Runs `kanjo tx`.
pub fn tx(ctx: &Context, command: TxCommand) -> CliResult {
    match command {
        TxCommand::Show { id } => show(ctx, id),
        TxCommand::Draft(DraftArgs { payment, out, valid_for }) => {
            let sign = SignArgs { valid_for, draft: Some(out), ..SignArgs::default() };
            pay_with(ctx, &payment, &sign, &DryRunArgs::default())
        }
        TxCommand::Review { file } => {
            draft::files(&file)?.iter().try_for_each(|it| review(ctx, it))
        }
        TxCommand::Sign { file, keys } => sign_file(ctx, &file, &keys, ["tx sign", "tx submit"]),
        TxCommand::Export { file } => {
            print_json(&draft::read(&file)?.finish()?);
            Ok(())
        }
        TxCommand::Submit(args) => submit_file(ctx, &args),
    }
}

/// Tries the operations of a draft, unless submitting it would not execute them.
fn try_draft(ctx: &Context, body: &TransactionBody) -> CliResult {
    let session = ctx.session()?;
    let refused = |refusal: Refusal| Err(CliError::new(refusal.code(), refusal.message()));
    if body.chain != session.status.chain {
        return refused(Refusal::WrongChain);
    }
    if body.valid_until_ms < now_ms() {
        return refused(Refusal::Expired);
    }
    if is_recorded(&session.client, body)? {
        let what = "the ledger has already recorded this draft or its key";
        return Err(CliError::new("already_recorded", what));
    }
    let (author, operations) = (body.author, body.operations.clone());
    dry_run(ctx, &session, &DryRunRequest { author, operations })
}

/// Returns whether the ledger has recorded this transaction, or another one with its key.
fn is_recorded(client: &Client, body: &TransactionBody) -> CliResult<bool> {
    let earlier = match &body.idempotency_key {
        Some(key) => client.outcome_by_key(body.author, key).map(drop),
        None => client.transaction(body.id()).map(drop),
    };
    Ok(earlier.optional()?.is_some())
}

/// Submits fully signed drafts, or tries any.
pub fn submit_file(ctx: &Context, args: &SubmitArgs) -> CliResult {
    draft::files(&args.file)?.iter().try_for_each(|file| submit_one(ctx, file, args))
}

fn submit_one(ctx: &Context, file: &Path, args: &SubmitArgs) -> CliResult {
    let draft = draft::read(file)?;
    if args.dry_run {
        return try_draft(ctx, draft.body());
    }
    let signed = draft.finish()?;
    let client = ctx.client()?;
    let sent = submit_tracked(ctx, &client, &signed).map_err(|error| {
        let mut named = ctx.home.connections().into_iter().flatten();
        match named.find(|(_, it)| it.chain == Some(signed.body.chain)) {
            Some((name, _)) if error.code == "wrong_chain" => {
                error.hint(format!("it is for the ledger {name}: submit it with --node {name}"))
            }
            _ => error,
        }
    })?;
    let orders = orders_of(&signed.body, sent.id());
    ctx.output(&sent, || {
        say!(
            "{}",
            if orders.is_empty() { "Done." } else { "Accepted; the bank may still refuse." }
        );
        say!("  {}", dim(&sent.summary()));
        orders.iter().for_each(|id| ctx.suggest(&format!("zone order {id} --until delivered")));
    })
}

/// Prints what a draft does, unless the output is JSON, and returns the same as one line per
/// operation. The text follows from the body and from verified proofs alone.
fn present(ctx: &Context, draft: &Cosigning, book: &AddressBook) -> CliResult<Vec<String>> {
    let body = draft.body();
    let proven = ProvenRecords::offline(&ctx.home, body.chain, draft.proofs())?;
    let labels = Labels::new(book, &proven);
    if !ctx.json {
        say!("  ledger    {}", body.chain);
        describe(body, &labels, usize::MAX);
    }
    Ok(body.operations.iter().map(|operation| operation_text(operation, &labels)).collect())
}

fn review(ctx: &Context, path: &Path) -> CliResult {
    let draft = draft::read(path)?;
    let operations = present(ctx, &draft, &ctx.home.book(draft.body().chain)?)?;
    let (found, needed) = draft.progress();
    let json = json!({
        "id": draft.id(), "operations": operations, "signatures": found, "needed": needed,
    });
    ctx.output(&json, || say!("  signed    {found} of {needed}"))
}

/// Signs a draft file, or all in a directory, with `keys`, or with the matching keys in the home
/// directory. The last argument names the commands to suggest for further signing and for
/// submitting.
pub fn sign_file(
    ctx: &Context,
    path: &Path,
    keys: &[String],
    [sign_command, submit_command]: [&str; 2],
) -> CliResult {
    let mut is_complete = true;
    for file in draft::files(path)? {
        is_complete &= sign_one(ctx, &file, keys, sign_command)?;
    }
    let path = path.display();
    if !ctx.json {
        ctx.suggest(&match is_complete {
            true => format!("{submit_command} {path}"),
            false => format!("{sign_command} {path} --key KEY (by another signer)"),
        });
    }
    Ok(())
}

/// Signs one draft, and returns whether it then has all of its signatures.
fn sign_one(ctx: &Context, path: &Path, keys: &[String], sign_command: &str) -> CliResult<bool> {
    let mut draft = draft::read(path)?;
    let book = ctx.home.book(draft.body().chain)?;
    let operations = present(ctx, &draft, &book)?;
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
    draft::replace(path, &draft)?;
    let signers = draft.progress_by_signer();
    let json = json!({
        "id": draft.id(), "signatures": found, "needed": needed, "signers": signers, "file": path,
        "operations": operations,
    });
    ctx.output(&json, || {
        say!("Signed: {found} of {needed} signatures collected.");
        for signer in signers.iter().filter(|one| signers.len() > 1 && !one.is_complete()) {
            let (found, needed) = (signer.collected, signer.needed);
            let name =
                book.user_name(signer.user).map_or_else(|| signer.user.to_string(), str::to_owned);
            say!("  {name} has provided {found} of {needed}");
        }
    })?;
    Ok(found == needed)
}

/// The JSON output of `kanjo tx show`.
#[derive(serde::Serialize)]
struct Shown<'a> {
    #[serde(flatten)]
    view: &'a TransactionView,
    /// The first payments of the transaction, with their present status.
    payments: &'a [PaymentView],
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
    let labels = Labels::of(&session);
    // The mirror money of an order is issued, not paid from a wallet.
    let of_wallets =
        view.entries.iter().filter(|it| it.wallet.is_some() && it.counterparty.starts_with("kjw1"));
    let mut ids: Vec<_> = of_wallets.filter_map(|entry| entry.payment_id).collect();
    ids.dedup();
    let mut payments = Vec::new();
    for id in ids.iter().take(OPERATIONS_SHOWN_MAX) {
        payments.push(PaymentView { evidence: None, ..session.client.payment(id)? });
    }
    ctx.output(&Shown { view: &view, payments: &payments }, || {
        say!("Transaction {}", bold(&id.to_string()));
        let result = view.result.to_string();
        say!("  result    {}", if view.result.is_ok() { green(&result) } else { red(&result) });
        say!("  block     {}, position {}", view.height, view.position);
        say!("  time      {}", utc(view.time_ms));
        describe(&view.transaction.body, &labels, OPERATIONS_SHOWN_MAX);
        for payment in &payments {
            say!("  payment   {}: {}", payment.id, status_text(payment));
            let money = labels.money(payment.token, payment.amount);
            let [from, to] = [payment.from, payment.to].map(|it| session.wallet_label(it));
            say!("            {} of {money} from {from} to {to}", payment.kind.name());
        }
        if let more @ 1.. = ids.len() - payments.len() {
            say!("  payment   {more} more; 'kanjo payment show' has the status of each");
        }
        if view.result.is_ok() && view.withheld_operations.is_empty() {
            for order in orders_of(&view.transaction.body, id) {
                say!("  order     {order}; 'kanjo zone order' shows whether it was paid");
            }
        }
        if let hidden @ 1.. = view.withheld_operations.len() {
            say!("  withheld  {hidden} operations that this credential may not read");
        }
        say!("  record    {}", view.hash);
        say!("  wrote     {} record versions", view.rows.len());
    })
}
