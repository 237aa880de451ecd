//! `kanjo bundle`: atomic payments between several parties. The parties either all sign one file
//! offline, or agree one by one on the ledger.

use super::tx::{SubmitArgs, sign_file, submit_file};
use crate::accounts::wallet;
use crate::listing::{self, ListArgs};
use clap::{Args, Subcommand};
use kanjo_cli_kit::args::{ConditionArg, LegArg, parse_condition, parse_leg};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::{Labels, condition_text, describe, leg_text};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, parse_duration, utc};
use kanjo_cli_kit::parse::millis;
use kanjo_cli_kit::submit::{
    DRAFT_VALID_FOR, SendOutcome, SignArgs, cosigning, fit_validity, operation_number, pick_signer,
    send_cosigned, with_parties,
};
use kanjo_cli_kit::{draft, say};
use kanjo_client::now_ms;
use kanjo_types::money::{Condition, Leg};
use kanjo_types::record::auxiliary::{BundleRecord, BundleStatus};
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::{BundleId, Operation, UserId};
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;

/// Bundles.
#[derive(Debug, Subcommand)]
pub enum BundleCommand {
    /// Write a bundle of payments to a file for all parties to sign.
    #[command(after_help = "Example:\n  \
        kanjo bundle new --leg \"alice pays 100 JPY to bob\" \
        --leg \"bob pays 1 VSM to alice\" \\\n    \
        --out swap.json\n  \
        kanjo bundle sign swap.json --key alice\n  \
        kanjo bundle sign swap.json --key bob\n  \
        kanjo bundle send swap.json\n\n\
        The bundle is atomic: either all payments are made or none is.")]
    New(NewArgs),
    /// Display and sign a bundle file. Works offline.
    #[command(after_help = "Example:\n  kanjo bundle sign swap.json --key alice")]
    Sign {
        /// The bundle file.
        file: PathBuf,
        /// Signing key, by name or path. Default: the matching keys in the home directory.
        #[arg(long = "key", value_name = "KEY")]
        keys: Vec<String>,
    },
    /// Submit a bundle file that all parties have signed.
    #[command(after_help = "Example:\n  kanjo bundle send swap.json")]
    Send(SubmitArgs),
    /// Propose a bundle on the ledger. It executes when the last party agrees.
    #[command(after_help = "Example:\n  \
        kanjo bundle propose --leg \"alice pays 100 JPY to bob\" \
        --leg \"bob pays 1 VSM to alice\" \\\n    \
        --expires-in 2d")]
    Propose(ProposeArgs),
    /// Agree to a bundle on the ledger, as one of its parties.
    #[command(after_help = "Example:\n  kanjo bundle agree kjb1… --as bob")]
    Agree(PartyArgs),
    /// Decline an open bundle, as one of its parties.
    #[command(after_help = "Example:\n  kanjo bundle decline kjb1… --as bob")]
    Decline(PartyArgs),
    /// Show a bundle on the ledger.
    #[command(after_help = "Example:\n  kanjo bundle show kjb1…")]
    Show {
        /// Bundle id.
        bundle: BundleId,
    },
    /// List the bundles that a user is party to, newest first.
    #[command(after_help = "Example:\n  kanjo bundle list alice")]
    List(ListArgs),
}

/// The payments and conditions of a bundle.
#[derive(Debug, Args)]
pub struct ContentArgs {
    /// A payment, such as "alice pays 100 JPY to bob". Repeat for each payment, in order.
    #[arg(long = "leg", value_name = "PAYMENT", required = true, value_parser = parse_leg)]
    legs: Vec<LegArg>,
    /// A precondition, such as "alice balance>=500 JPY", "bob approved JPY" or
    /// "time<=2026-12-01T00:00:00Z". Can be repeated.
    #[arg(long, value_name = "CONDITION", value_parser = parse_condition)]
    require: Vec<ConditionArg>,
}

/// Options of `kanjo bundle new`.
#[derive(Debug, Args)]
pub struct NewArgs {
    #[command(flatten)]
    content: ContentArgs,
    /// Output file.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// How long the parties have to sign and send it [default: 12h, and at most half the
    /// ledger's replay window].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    valid_for: Option<Duration>,
}

/// Options of `kanjo bundle propose`.
#[derive(Debug, Args)]
pub struct ProposeArgs {
    #[command(flatten)]
    content: ContentArgs,
    /// A user who must agree without being a payer. Can be repeated.
    #[arg(long = "party", value_name = "USER")]
    parties: Vec<String>,
    /// How long the parties have to agree.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "7d")]
    expires_in: Duration,
    /// The proposer. Default: the first party with a local key.
    #[arg(long = "as", value_name = "USER")]
    author: Option<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options that select a bundle and the party who signs.
#[derive(Debug, Args)]
pub struct PartyArgs {
    /// Bundle id.
    bundle: BundleId,
    /// The party who signs. Default: the first party with a local key.
    #[arg(long = "as", value_name = "USER")]
    author: Option<String>,
    #[command(flatten)]
    sign: SignArgs,
}

struct ResolvedBundle {
    legs: Vec<Leg>,
    conditions: Vec<Condition>,
    /// Owners of the paying wallets, in the order of the legs.
    payers: Vec<UserId>,
}

fn resolve(session: &Session, args: &ContentArgs) -> CliResult<ResolvedBundle> {
    let legs = args.legs.iter().map(|leg| leg.resolve(session)).collect::<CliResult<Vec<_>>>()?;
    let conditions =
        args.require.iter().map(|one| one.resolve(session, None)).collect::<CliResult<Vec<_>>>()?;
    let mut payers = Vec::new();
    for leg in &legs {
        let owner = wallet::find(session, leg.from)?.owner;
        if !payers.contains(&owner) {
            payers.push(owner);
        }
    }
    Ok(ResolvedBundle { legs, conditions, payers })
}

/// Runs `kanjo bundle`.
pub fn bundle(ctx: &Context, command: BundleCommand) -> CliResult {
    match command {
        BundleCommand::New(args) => new(ctx, &args),
        BundleCommand::Sign { file, keys } => {
            sign_file(ctx, &file, &keys, ["bundle sign", "bundle send"])
        }
        BundleCommand::Send(args) => submit_file(ctx, &args),
        BundleCommand::Propose(args) => propose(ctx, &args),
        BundleCommand::Agree(args) => respond(ctx, &args, true),
        BundleCommand::Decline(args) => respond(ctx, &args, false),
        BundleCommand::Show { bundle } => show(ctx, bundle),
        BundleCommand::List(list) => show_list(ctx, &list),
    }
}

fn new(ctx: &Context, args: &NewArgs) -> CliResult {
    let session = ctx.session()?;
    let content = resolve(&session, &args.content)?;
    let conditions =
        content.conditions.into_iter().map(|condition| Operation::Require { condition });
    let payments = content.legs.into_iter().map(|leg| Operation::Transfer {
        token: leg.token,
        from: leg.from,
        to: leg.to,
        amount: leg.amount,
        reference: leg.reference,
    });
    let operations = conditions.chain(payments).collect();
    let (signers, operations) = with_parties(&session, &content.payers, operations)?;
    let valid_for = args.valid_for.or(Some(fit_validity(&session, DRAFT_VALID_FOR)));
    let sign = SignArgs { valid_for, ..SignArgs::default() };
    let file = cosigning(&session, signers, operations, &sign)?;
    let file = draft::create(&session, &args.out, file)?;
    let (_, needed) = file.progress();
    let labels = Labels::of(&session);
    let json = json!({
        "file": args.out, "id": file.id(), "needed": needed,
        "signers": file.progress_by_signer(),
    });
    ctx.output(&json, || {
        say!("Bundle written to {}.", bold(&args.out.display().to_string()));
        describe(file.body(), &labels, usize::MAX);
        ctx.suggest(&format!("bundle sign {} (by each party)", args.out.display()));
    })
}

fn propose(ctx: &Context, args: &ProposeArgs) -> CliResult {
    let session = ctx.session()?;
    let content = resolve(&session, &args.content)?;
    let mut parties = content.payers;
    for party in &args.parties {
        parties.push(session.book.user(party)?);
    }
    let author = pick_signer(ctx, &session, &parties, args.author.as_ref(), &args.sign)?;
    parties.retain(|party| *party != author);
    parties.sort_unstable();
    parties.dedup();
    if parties.is_empty() {
        return Err(CliError::usage(
            "the bundle has no other party: use 'kanjo pay', or add one with --party",
        ));
    }
    let expires_in = millis(args.expires_in);
    let expires_ms = now_ms().saturating_add(expires_in);
    let operation = Operation::ProposeBundle {
        parties: parties.clone(),
        conditions: content.conditions,
        legs: content.legs.clone(),
        expires_ms,
    };
    let sent = send_cosigned(ctx, &session, &[author], vec![operation], &args.sign)?;
    let id = BundleId::derive(sent.id(), operation_number(&[author], 0), 0);
    let labels = Labels::of(&session);
    let json = json!({
        "bundle": id, "open": parties, "expires_ms": expires_ms, "sent": sent,
    });
    ctx.output(&json, || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            say!("{}", bold("Proposed; nothing has been paid yet:"));
            content.legs.iter().for_each(|leg| say!("  {}", leg_text(leg, &labels)));
            say!("  bundle  {id}");
            let names: Vec<String> = parties.iter().map(|one| session.user_label(*one)).collect();
            say!("  open    until {}: {}", utc(expires_ms), names.join(", "));
        }
        say!("  {}", dim(&sent.summary()));
        if matches!(sent, SendOutcome::Recorded { .. }) {
            ctx.suggest(&format!("bundle agree {id} --as PARTY"));
        }
    })
}

fn read(session: &Session, id: BundleId) -> CliResult<BundleRecord> {
    let what = format!("bundle {id}");
    match listing::record(session, LedgerTable::Bundles, RowKey::item(id.0), &what)? {
        Record::Bundle(record) => Ok(*record),
        _ => Err(listing::unexpected_record()),
    }
}

fn respond(ctx: &Context, args: &PartyArgs, agree: bool) -> CliResult {
    let session = ctx.session()?;
    let before = read(&session, args.bundle)?;
    // Prefer parties that have not agreed yet.
    let mut parties = before.parties.clone();
    parties.sort_by_key(|party| party.agreed);
    let candidates: Vec<UserId> = parties.iter().map(|party| party.user).collect();
    let author = pick_signer(ctx, &session, &candidates, args.author.as_ref(), &args.sign)?;
    let operation = if agree {
        Operation::AgreeBundle { bundle: args.bundle }
    } else {
        Operation::DeclineBundle { bundle: args.bundle }
    };
    let sent = send_cosigned(ctx, &session, &[author], vec![operation], &args.sign)?;
    let after = match &sent {
        SendOutcome::Recorded { .. } => Some(read(&session, args.bundle)?),
        SendOutcome::Drafted { .. } => None,
    };
    let labels = Labels::of(&session);
    let status = after.as_ref().map(|record| record.status);
    ctx.output(&json!({ "bundle": args.bundle, "status": status, "sent": sent }), || {
        if let Some(record) = &after {
            print_bundle(&session, record, &labels);
        }
        say!("  {}", dim(&sent.summary()));
    })
}

fn status_label(status: BundleStatus) -> &'static str {
    match status {
        BundleStatus::Open => "open",
        BundleStatus::Done => "done, all payments made",
        BundleStatus::Declined => "declined, nothing was paid",
        BundleStatus::Expired => "expired, nothing was paid",
    }
}

fn print_bundle(session: &Session, record: &BundleRecord, labels: &Labels<'_>) {
    say!("Bundle {}: {}.", bold(&record.id.to_string()), status_label(record.status));
    for leg in &record.legs {
        say!("  {}", leg_text(leg, labels));
    }
    for condition in &record.conditions {
        say!("  only if {}", condition_text(condition, labels));
    }
    for party in &record.parties {
        let agreement = if party.agreed { "has agreed" } else { "has not agreed" };
        say!("  {} {agreement}", session.user_label(party.user));
    }
}

fn show(ctx: &Context, id: BundleId) -> CliResult {
    let session = ctx.session()?;
    let record = read(&session, id)?;
    let labels = Labels::of(&session);
    ctx.output(&record, || {
        print_bundle(&session, &record, &labels);
        say!("  until {}", utc(record.expires_ms));
    })
}

fn show_list(ctx: &Context, list: &ListArgs) -> CliResult {
    let session = ctx.session()?;
    let labels = Labels::of(&session);
    let page = listing::page(&session, LedgerTable::Bundles, list)?;
    let table = Table::new(&[
        ("bundle", Align::Left),
        ("status", Align::Left),
        ("agreed", Align::Left),
        ("until", Align::Left),
        ("payments", Align::Left),
    ]);
    listing::print_page(ctx, &page, table, |record| match record {
        Record::Bundle(one) => {
            let agreed = one.parties.iter().filter(|party| party.agreed).count();
            let legs: Vec<String> = one.legs.iter().map(|leg| leg_text(leg, &labels)).collect();
            Some(vec![
                one.id.to_string(),
                status_label(one.status).to_owned(),
                format!("{agreed} of {}", one.parties.len()),
                utc(one.expires_ms),
                legs.join("; "),
            ])
        }
        _ => None,
    })
}
