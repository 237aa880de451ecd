//! `kanjo netting`: creates and winds down netting arrangements on the ledger.

use clap::{Args, Subcommand};
use kanjo_cli_commands::money::token::issuers;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::{Binary, ExternalArgs};
use kanjo_cli_kit::output::text::{dim, green};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, pick_signers, send_cosigned};
use kanjo_terminal::config::{Arrangement, LedgerConfig, read_json};
use kanjo_types::netting::Commitment;
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::{Amount, Hash, NettingId, Operation, UserId};
use serde_json::{Value, json};
use std::path::PathBuf;

/// Decentralised netting between banks.
#[derive(Debug, Subcommand)]
pub enum NettingCommand {
    /// Net eight payments between four banks in three ways: plain ring, masked ring and hidden
    /// round.
    Demo(ExternalArgs),
    /// Register an arrangement of banks on the ledger, so that they can settle there.
    #[command(after_help = "Example:\n  kanjo netting create arrangement.json\n\n\
        The token's issuer signs. Every bank's terminal must have run at least once, because it\n\
        creates that bank's user and wallet.")]
    Create(NettingArgs),
    /// End a netting's rounds and deposits for good, so that every bank is paid its balance.
    #[command(after_help = "Example:\n  kanjo netting wind-down arrangement.json\n\n\
        The token's issuer signs. Each running terminal then withdraws its bank's whole balance;\n\
        'kanjo netting close' pays the others. Unsettled obligations remain owed, outside the\n\
        ledger, so run a last round first.")]
    WindDown(NettingArgs),
    /// Pay a bank's balance in a wound-down netting to its wallet, without its terminal.
    #[command(after_help = "Examples:\n  kanjo netting close arrangement.json Asa\n  \
        kanjo netting close arrangement.json Asa --amount 4000 --blinding 9f2c…\n\n\
        The last bank gets what is left, even if it is frozen or has lost its key. For any other,\n\
        give the amount and the blinding factor that its terminal shows. From 30 days after the\n\
        wind-down, the issuer needs only the amount.")]
    Close(CloseArgs),
}

/// Options of `kanjo netting close`.
#[derive(Debug, Args)]
pub struct CloseArgs {
    #[command(flatten)]
    netting: NettingArgs,
    /// The bank's name.
    bank: String,
    /// The bank's balance, such as 12.50. Not needed for the last bank.
    #[arg(long)]
    amount: Option<String>,
    /// The blinding factor that proves the amount, as 64 hexadecimal digits.
    #[arg(long, value_name = "HEX", requires = "amount")]
    blinding: Option<Hash>,
}

/// The options that select a netting and a signer.
#[derive(Debug, Args)]
pub struct NettingArgs {
    /// The file written by 'kanjo terminal arrange --token'.
    arrangement: PathBuf,
    /// The signer; repeat for users who sign together. Default: enough holders of the token's
    /// issuer role.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Runs `kanjo netting`.
pub fn netting(ctx: &Context, command: &NettingCommand) -> CliResult {
    match command {
        NettingCommand::Demo(_) => Binary::Lab.exec(),
        NettingCommand::Create(args) => create(ctx, args),
        NettingCommand::WindDown(args) => wind_down(ctx, args),
        NettingCommand::Close(args) => close(ctx, args),
    }
}

/// A netting that a command acts on, and who signs.
struct Target {
    arrangement: Arrangement,
    ledger: LedgerConfig,
    netting: NettingId,
    session: Session,
    signers: Vec<UserId>,
}

fn target(ctx: &Context, args: &NettingArgs) -> CliResult<Target> {
    let failed = |error| CliError::new("arrangement", error);
    let arrangement: Arrangement = read_json(&args.arrangement).map_err(failed)?;
    arrangement.check().map_err(failed)?;
    let ledger = arrangement.ledger.ok_or_else(|| {
        CliError::new("arrangement", "this arrangement does not settle on a ledger")
            .hint("recreate the arrangement: kanjo terminal arrange --token SYMBOL")
    })?;
    let session = ctx.session()?;
    if ledger.chain != session.status.chain {
        return Err(CliError::new("wrong_chain", "the arrangement is for another ledger"));
    }
    let issuers = issuers(&session.client.token(ledger.token)?);
    let signers = pick_signers(ctx, &session, issuers, &args.signers, &args.sign)?;
    let netting = NettingId::derive(arrangement.roster().id(), ledger.token);
    Ok(Target { arrangement, ledger, netting, session, signers })
}

fn create(ctx: &Context, args: &NettingArgs) -> CliResult {
    let Target { arrangement, ledger, netting, session, signers } = target(ctx, args)?;
    let create = Operation::CreateNetting {
        token: ledger.token,
        context: arrangement.context(),
        members: arrangement.members(),
        timeouts: ledger.timeouts,
    };
    let sent = send_cosigned(ctx, &session, &signers, vec![create], &args.sign)?;
    let done = format!("{} banks can settle in netting {netting}", arrangement.banks.len());
    report(ctx, &json!({ "netting": netting, "transaction": sent }), &sent, &done)
}

fn wind_down(ctx: &Context, args: &NettingArgs) -> CliResult {
    let Target { netting, session, signers, .. } = target(ctx, args)?;
    let wind_down = Operation::WindDownNetting { netting };
    let sent = send_cosigned(ctx, &session, &signers, vec![wind_down], &args.sign)?;
    let done = format!("netting {netting} is wound down");
    report(ctx, &json!({ "netting": netting, "transaction": sent }), &sent, &done)
}

fn close(ctx: &Context, args: &CloseArgs) -> CliResult {
    let Target { arrangement, netting, session, signers, .. } = target(ctx, &args.netting)?;
    let (bank, decimals) = (&args.bank, arrangement.decimals);
    let member = (0..).zip(&arrangement.banks).find(|(_, card)| card.name == *bank);
    let (member, _) =
        member.ok_or_else(|| CliError::usage(format!("the arrangement has no bank '{bank}'")))?;
    let amount = match &args.amount {
        Some(text) => Amount::parse_decimal(text, decimals).map_err(CliError::usage)?,
        None => held_for_last(&session, netting, member)?,
    };
    let close = Operation::CloseNettingAccount { netting, member, amount, blinding: args.blinding };
    let sent = send_cosigned(ctx, &session, &signers, vec![close], &args.netting.sign)?;
    let money = format!("{} {}", amount.to_decimal(decimals), arrangement.currency);
    let done = format!("paid {money} to {bank} and closed its account");
    report(
        ctx,
        &json!({ "netting": netting, "amount_minor": amount, "transaction": sent }),
        &sent,
        &done,
    )
}

/// Prints what was `done`, unless the transaction was only drafted.
fn report(ctx: &Context, json: &Value, sent: &SendOutcome, done: &str) -> CliResult {
    ctx.output(json, || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            say!("{} {done}", green("✓"));
        }
        say!("  {}", dim(&sent.summary()));
    })
}

/// Returns what a netting holds, provided that only `member` has an open account. Otherwise the
/// issuer could give one bank the others' money by omitting an option.
fn held_for_last(session: &Session, id: NettingId, member: u16) -> CliResult<Amount> {
    let view = session.client.record(LedgerTable::Nettings, RowKey::item(id.0))?;
    let Record::Netting(netting) = view.record else {
        return Err(CliError::new("bad_response", "the node did not return a netting"));
    };
    for other in (0..netting.members).filter(|other| *other != member) {
        let key = RowKey::netting_account(id, other);
        let account = session.client.record(LedgerTable::NettingAccounts, key)?.record;
        if !matches!(account, Record::NettingAccount(it) if it.balance == Commitment::ZERO) {
            let why = "other banks still have open accounts, so this bank's balance is not known";
            return Err(CliError::new("balance_not_proven", why)
                .hint("let their terminals run, or give --amount and --blinding"));
        }
    }
    Ok(netting.held)
}
