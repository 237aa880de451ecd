//! `kanjo recovery`: social key recovery. Guardians assign new keys to a user who lost theirs,
//! after a delay during which the user can veto the change.

use super::proposal::{approve, finish, reject_as};
use crate::accounts::user::{KeysArgs, access};
use clap::{Args, Subcommand};
use kanjo_cli_kit::approvals::{ApprovalArgs, ProposalArgs, fetch_action, order};
use kanjo_cli_kit::args::{HoldersArg, parse_holders};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::describe::{Labels, holders_text};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim, duration, parse_duration};
use kanjo_cli_kit::parse::millis;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, send_cosigned};
use kanjo_types::Operation;
use kanjo_types::money::{AdminAction, Role};
use serde_json::json;
use std::time::Duration;

/// Key recovery by guardians.
#[derive(Debug, Subcommand)]
pub enum RecoveryCommand {
    /// Appoint the guardians who can replace a user's keys. The user signs, so do this before the
    /// keys are lost.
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
    /// Veto the new keys, as the user, signing with the current keys.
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
    guardians: HoldersArg,
    /// How long the user has to veto after the guardians have approved.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "3d")]
    delay: Duration,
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

fn guardians(ctx: &Context, args: &GuardiansArgs) -> CliResult {
    let session = ctx.session()?;
    let user = session.book.user(&args.user)?;
    let grant = args.guardians.resolve(&session, Role::Guardian)?;
    let delay_ms = millis(args.delay);
    let operations = vec![Operation::SetGuardians { grant: grant.clone(), delay_ms }];
    let sent = send_cosigned(ctx, &session, &[user], operations, &args.sign)?;
    let labels = Labels::of(&session);
    let json = json!({
        "user": user, "guardians": grant.holders, "threshold": grant.threshold,
        "delay_ms": delay_ms, "sent": sent,
    });
    ctx.output(&json, || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            say!(
                "{}: {}, after {}.",
                bold(&format!("Guardians of {}", session.user_label(user))),
                holders_text(&grant.holders, grant.threshold, &labels),
                duration(delay_ms)
            );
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
    let AdminAction::Recover { user, .. } = record.action else {
        return Err(CliError::new("not_a_recovery", "this action is not a key recovery")
            .hint("reject other actions with: kanjo action reject ACTION"));
    };
    reject_as(ctx, &session, &record, &[user], args)
}
