//! `kanjo freeze` and `kanjo unfreeze`: block and unblock payments of a wallet, user or token.

use crate::listing::{self, ListArgs};
use clap::{Args, Subcommand};
use kanjo_cli_kit::approvals::{ProposalArgs, earlier_action, order};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::{Labels, direction_text, target_text};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, TimeArg, bold, parse_when, utc};
use kanjo_client::now_ms;
use kanjo_types::money::{AdminAction, Direction, FreezeTarget};
use kanjo_types::record::{Record, Table as LedgerTable};
use serde_json::json;

/// Options of `kanjo freeze`.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    arg_required_else_help = true,
    after_help = "Example:\n  kanjo freeze alice --token GBP --reason FRAUD --reference \"case 7\"\n  \
    kanjo freeze alice --user --token GBP --reason FRAUD --outgoing --until 30d\n  \
    kanjo freeze --token-wide --token GBP --reason INCIDENT\n  kanjo freeze list GBP\n\n\
    A freeze blocks payments. It never takes funds, and holds can still be released."
)]
pub struct FreezeArgs {
    #[command(subcommand)]
    command: Option<FreezeCommand>,
    #[command(flatten)]
    freeze: NewFreeze,
}

#[derive(Debug, Subcommand)]
enum FreezeCommand {
    /// List the freezes concerning a token, a wallet or a user.
    #[command(after_help = "Example:\n  kanjo freeze list GBP\n  kanjo freeze list alice")]
    List(ListArgs),
}

#[derive(Debug, Args)]
struct NewFreeze {
    #[command(flatten)]
    target: TargetArgs,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL", required = true)]
    token: Option<String>,
    /// Only block incoming payments.
    #[arg(long, conflicts_with = "outgoing")]
    incoming: bool,
    /// Only block outgoing payments.
    #[arg(long)]
    outgoing: bool,
    /// End of the freeze: a time (2026-12-01T00:00:00Z) or a duration (30d). Default: indefinite.
    #[arg(long, value_name = "TIME", value_parser = parse_when)]
    until: Option<TimeArg>,
    #[command(flatten)]
    order: ProposalArgs,
}

/// The target of a freeze.
#[derive(Debug, Args)]
struct TargetArgs {
    /// A wallet or a user, by id or local name.
    #[arg(value_name = "WALLET|USER", required_unless_present = "token_wide")]
    target: Option<String>,
    /// Treat the name as a user, covering all of their wallets.
    #[arg(long)]
    user: bool,
    /// Apply to the whole token.
    #[arg(long, conflicts_with = "target")]
    token_wide: bool,
}

/// Options of `kanjo unfreeze`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo unfreeze alice --token GBP --reason CLEARED\n  \
    kanjo unfreeze --token-wide --token GBP")]
pub struct UnfreezeArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    #[command(flatten)]
    order: ProposalArgs,
}

impl TargetArgs {
    fn resolve(&self, session: &Session) -> CliResult<FreezeTarget> {
        let Some(text) = &self.target else { return Ok(FreezeTarget::Token) };
        let known_user = session.book.users.contains_key(text);
        let known_wallet = session.book.wallets.contains_key(text);
        if self.user || text.starts_with("kju1") || (known_user && !known_wallet) {
            return Ok(FreezeTarget::User(session.book.user(text)?));
        }
        Ok(FreezeTarget::Wallet(session.book.wallet(text)?))
    }
}

/// Runs `kanjo freeze`.
pub fn freeze(ctx: &Context, args: &FreezeArgs) -> CliResult {
    match &args.command {
        Some(FreezeCommand::List(list)) => show_list(ctx, list),
        None => start(ctx, &args.freeze),
    }
}

fn start(ctx: &Context, args: &NewFreeze) -> CliResult {
    let symbol = args.token.as_deref().ok_or_else(|| CliError::usage("pass --token SYMBOL"))?;
    let session = ctx.session()?;
    let token = session.token(symbol)?;
    let target = args.target.resolve(&session)?;
    let direction = match (args.incoming, args.outgoing) {
        (true, _) => Direction::Incoming,
        (_, true) => Direction::Outgoing,
        _ => Direction::Both,
    };
    let mut until_ms = args.until.map(|until| until.ms(now_ms()));
    let action = |until_ms| AdminAction::Freeze { token: token.id, target, direction, until_ms };
    if args.until.is_some_and(TimeArg::is_relative)
        && let Some(AdminAction::Freeze { until_ms: Some(earlier), .. }) =
            earlier_action(ctx, &session, &action(until_ms), &args.order)?
    {
        until_ms = Some(earlier);
    }
    let outcome = order(ctx, &session, action(until_ms), Vec::new(), &args.order, None)?;
    if ctx.json {
        let extra = json!({ "target": target, "direction": direction, "until_ms": until_ms });
        return ctx.output(&outcome.json(extra), || {});
    }
    let labels = Labels::of(&session);
    let until = until_ms.map_or_else(String::new, |until| format!(" until {}", utc(until)));
    let done = format!(
        "{} in {}: {} payments{until}.",
        bold(&format!("Frozen: {}", target_text(target, &labels))),
        token.symbol,
        direction_text(direction)
    );
    outcome.print(ctx, &session, &done)
}

/// Runs `kanjo unfreeze`.
pub fn unfreeze(ctx: &Context, args: &UnfreezeArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let target = args.target.resolve(&session)?;
    let action = AdminAction::Unfreeze { token: token.id, target };
    let outcome = order(ctx, &session, action, Vec::new(), &args.order, Some("CLEARED"))?;
    if ctx.json {
        return ctx.output(&outcome.json(json!({ "target": target })), || {});
    }
    let labels = Labels::of(&session);
    let target = bold(&format!("No longer frozen: {}", target_text(target, &labels)));
    outcome.print(ctx, &session, &format!("{target} in {}.", token.symbol))
}

fn show_list(ctx: &Context, list: &ListArgs) -> CliResult {
    let session = ctx.session()?;
    let labels = Labels::of(&session);
    let page = listing::page(&session, LedgerTable::Freezes, list)?;
    let now = session.status.time_ms.max(now_ms());
    let table = Table::new(&[
        ("token", Align::Left),
        ("what", Align::Left),
        ("payments", Align::Left),
        ("until", Align::Left),
        ("reason", Align::Left),
        ("action", Align::Left),
    ]);
    listing::print_page(ctx, &page, table, |record| match record {
        Record::Freeze(freeze) => {
            let in_force = freeze.at(now);
            let shown = in_force.map_or("no longer frozen", |one| direction_text(one.direction));
            let until = in_force.and_then(|one| one.until_ms).map_or_else(String::new, utc);
            Some(vec![
                labels.symbol(freeze.token),
                target_text(freeze.target, &labels),
                shown.to_owned(),
                until,
                freeze.reason.code.clone(),
                freeze.action.to_string(),
            ])
        }
        _ => None,
    })
}
