//! `kanjo recovery`: social key recovery. Guardians assign new keys to a user who lost theirs,
//! after a delay during which the user can veto the change.

use super::proposal::{approve, finish, reject};
use crate::accounts::user::{KeysArgs, access};
use clap::{Args, Subcommand};
use kanjo_cli_kit::approvals::{
    ApprovalArgs, ProposalArgs, fetch_action, order, print_action_status,
};
use kanjo_cli_kit::args::{HoldersArg, parse_holders};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::describe::{Labels, holders_text};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim, duration, parse_duration};
use kanjo_cli_kit::parse::millis;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, operation_number, send_cosigned};
use kanjo_types::money::{AdminAction, Grant, Role};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{ActionId, Operation};
use serde_json::json;
use std::time::Duration;

/// Key recovery by guardians.
#[derive(Debug, Subcommand)]
pub enum RecoveryCommand {
    /// Appoint the guardians who can replace a user's keys. The user signs, so do this before the
    /// keys are lost.
    ///
    /// If the user has guardians already, the change waits for their delay, and each can veto it.
    #[command(after_help = "Example:\n  kanjo recovery guardians alice ann,ben,cleo:2 --delay 3d")]
    Guardians(GuardiansArgs),
    /// Propose new keys for a user, as one of their guardians.
    #[command(after_help = "Example:\n  kanjo key new alice-2\n  \
        kanjo recovery start alice --new-key alice-2 --as ann")]
    Start(StartArgs),
    /// Approve the new keys, as another guardian.
    #[command(after_help = "Example:\n  kanjo recovery approve kja1… --as ben")]
    Approve(ApprovalArgs),
    /// Activate the new keys once the delay has passed.
    #[command(after_help = "Example:\n  kanjo recovery finish kja1… --as ann")]
    Finish(ApprovalArgs),
    /// Veto new keys or a change of guardians, as the user or a guardian.
    #[command(after_help = "Example:\n  kanjo recovery veto kja1…")]
    Veto(ApprovalArgs),
}

/// Options of `kanjo recovery guardians`.
#[derive(Debug, Args)]
pub struct GuardiansArgs {
    /// User id or local name.
    user: String,
    /// The guardians and the number of approvals required, such as ann,ben,cleo:2.
    #[arg(value_name = "USERS:THRESHOLD", value_parser = parse_holders)]
    #[arg(required_unless_present = "clear")]
    guardians: Option<HoldersArg>,
    /// Remove the guardians.
    #[arg(long, conflicts_with_all = ["guardians", "delay", "no_delay"])]
    clear: bool,
    /// How long the user has to veto a recovery, and the guardians a change of themselves.
    #[arg(long, value_name = "DURATION", value_parser = parse_delay, default_value = "3d")]
    delay: Duration,
    /// Have no delay: the guardians can replace the keys at once, and a thief the guardians.
    #[arg(long, conflicts_with = "delay")]
    no_delay: bool,
    /// A present guardian who signs too. If enough of them do, the change does not wait.
    #[arg(long = "with", value_name = "USER")]
    consenting: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo recovery start`.
#[derive(Debug, Args)]
pub struct StartArgs {
    /// The user who lost their keys: id or local name.
    user: String,
    #[command(flatten)]
    keys: KeysArgs,
    #[command(flatten)]
    order: ProposalArgs,
}

/// Runs `kanjo recovery`.
pub fn recovery(ctx: &Context, command: RecoveryCommand) -> CliResult {
    match command {
        RecoveryCommand::Guardians(args) => guardians(ctx, &args),
        RecoveryCommand::Start(args) => start(ctx, &args),
        RecoveryCommand::Approve(args) => approve(ctx, &args),
        RecoveryCommand::Finish(args) => finish(ctx, &args),
        RecoveryCommand::Veto(args) => veto(ctx, &args),
    }
}

fn parse_delay(text: &str) -> Result<Duration, String> {
    let delay = parse_duration(text).map_err(|error| error.to_string())?;
    if millis(delay) == 0 {
        return Err("nobody could veto anything; pass --no-delay if you mean that".to_owned());
    }
    Ok(delay)
}

fn guardians(ctx: &Context, args: &GuardiansArgs) -> CliResult {
    let session = ctx.session()?;
    let user = session.book.user(&args.user)?;
    let grant = match &args.guardians {
        Some(guardians) => guardians.resolve(&session, Role::Guardian)?,
        None => Grant::no_guardians(),
    };
    let delay_ms = if args.no_delay || args.clear { 0 } else { millis(args.delay) };
    let consenting = args.consenting.iter().map(|name| session.book.user(name));
    let signers = std::iter::once(Ok(user)).chain(consenting).collect::<CliResult<Vec<_>>>()?;
    let operations = vec![Operation::SetGuardians { grant: grant.clone(), delay_ms }];
    let sent = send_cosigned(ctx, &session, &signers, operations, &args.sign)?;
    let id = ActionId::derive(sent.id(), operation_number(&signers, 0), 0);
    let is_recorded = matches!(sent, SendOutcome::Recorded { .. });
    // Only a change that waits has an action.
    let change =
        match is_recorded.then(|| session.client.record(Table::Actions, RowKey::item(id.0))) {
            Some(Ok(_)) => Some(fetch_action(&session, id)?),
            Some(Err(error)) if !error.is_not_found() => return Err(error.into()),
            Some(Err(_)) | None => None,
        };
    let json = json!({
        "user": user, "guardians": grant.holders, "threshold": grant.threshold,
        "delay_ms": delay_ms, "action": change.as_ref().map(|it| it.id), "sent": sent,
    });
    if let Some(change) = change.filter(|_| !ctx.json) {
        print_action_status(&session, id, &change)?;
        say!("  {}", dim(&sent.summary()));
        return Ok(());
    }
    ctx.output(&json, || {
        let name = bold(&format!("Guardians of {}", session.user_label(user)));
        if is_recorded && args.clear {
            say!("{name}: none.");
        } else if is_recorded {
            let holders = holders_text(&grant.holders, grant.threshold, &Labels::of(&session));
            say!("{name}: {holders}, after {}.", duration(delay_ms));
        }
        say!("  {}", dim(&sent.summary()));
    })
}

fn start(ctx: &Context, args: &StartArgs) -> CliResult {
    let access = access(ctx, &args.keys)?;
    let session = ctx.session()?;
    let user = session.book.user(&args.user)?;
    let action = AdminAction::Recover { user, access: Box::new(access) };
    let outcome = order(ctx, &session, action, Vec::new(), &args.order, Some("LOST_KEYS"))?;
    if ctx.json {
        return ctx.output(&outcome.json(json!({ "user": user })), || {});
    }
    let done = bold(&format!("{} has new keys.", session.user_label(user)));
    outcome.print(ctx, &session, &done)
}

fn veto(ctx: &Context, args: &ApprovalArgs) -> CliResult {
    let session = ctx.session()?;
    let record = fetch_action(&session, args.action)?;
    if record.action.role() != Role::Guardian {
        return Err(CliError::new("not_a_recovery", "this action is not a key recovery")
            .hint("reject other actions with: kanjo action reject ACTION"));
    }
    reject(ctx, args)
}
