//! `kanjo freeze` and `kanjo unfreeze`: block and unblock payments of a wallet, user or token.

use crate::listing::{self, ListArgs};
use clap::{Args, Subcommand};
use kanjo_cli_kit::approvals::{ProposalArgs, earlier_action, fetch_action, order};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::{Labels, direction_text, reason_text, target_text};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, TimeArg, bold, parse_when, utc};
use kanjo_client::{Optional as _, now_ms};
use kanjo_types::money::{AdminAction, Direction, FreezeTarget};
use kanjo_types::record::auxiliary::Freeze;
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::{ActionId, TokenId};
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
    A freeze blocks payments. It never takes funds, and holds can still be released. A target can\n\
    have several freezes, and each ends only when it is lifted or expires."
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
    kanjo unfreeze alice --token GBP --freeze kja1…\n  kanjo unfreeze --token-wide --token GBP")]
pub struct UnfreezeArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// The action that imposed the freeze. Required if the target has several, even expired ones.
    #[arg(long, value_name = "ACTION")]
    freeze: Option<ActionId>,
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

/// The proven freezes on a target.
#[derive(Default)]
struct Freezes {
    in_force: Vec<Freeze>,
    /// Those in force, and those that have expired since the row was written.
    not_lifted: Vec<Freeze>,
}

fn freezes_of(session: &Session, token: TokenId, target: FreezeTarget) -> CliResult<Freezes> {
    match session.proven.own_record(LedgerTable::Freezes, RowKey::freeze(token, target))? {
        Some(Record::Freeze(record)) => {
            Ok(Freezes { in_force: record.at(now_ms()).collect(), not_lifted: record.freezes })
        }
        Some(_) => Err(listing::unexpected_record()),
        None => Ok(Freezes::default()),
    }
}

/// Returns the freeze to lift if there is only one. An expired one counts, because an officer who
/// means that one must not lift another instead.
fn only_freeze(session: &Session, freezes: &Freezes) -> CliResult<ActionId> {
    match freezes.not_lifted.as_slice() {
        _ if freezes.in_force.is_empty() => {
            Err(CliError::new("not_frozen", "the target has no freeze in this token")
                .hint("list the freezes: kanjo freeze list SYMBOL"))
        }
        [freeze] => Ok(freeze.action),
        _ => {
            let mut lines = vec!["the target has several freezes:".to_owned()];
            for freeze @ Freeze { action, direction, .. } in &freezes.not_lifted {
                let reason = reason_text(&fetch_action(session, *action)?.reason);
                let direction = direction_text(*direction);
                let state = if freezes.in_force.contains(freeze) { "" } else { ", expired" };
                lines.push(format!("{action}  {direction} payments ({reason}){state}"));
            }
            Err(CliError::new("ambiguous_freeze", lines.join("\n  "))
                .hint("name the one to lift with --freeze ACTION"))
        }
    }
}

/// Runs `kanjo unfreeze`.
pub fn unfreeze(ctx: &Context, args: &UnfreezeArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let target = args.target.resolve(&session)?;
    let action = |freeze| AdminAction::Unfreeze { token: token.id, target, freeze };
    let freezes = freezes_of(&session, token.id, target)?;
    // A repeat must name the freeze that it has lifted, and not one that is left.
    let earlier = earlier_action(ctx, &session, &action(ActionId::default()), &args.order)?;
    let freeze = match (args.freeze, earlier) {
        (Some(freeze), _) | (None, Some(AdminAction::Unfreeze { freeze, .. })) => freeze,
        (None, _) => only_freeze(&session, &freezes)?,
    };
    let outcome = order(ctx, &session, action(freeze), Vec::new(), &args.order, Some("CLEARED"))?;
    let in_force = freezes.in_force.iter().map(|it| it.action);
    let others: Vec<_> = in_force.filter(|it| *it != freeze).collect();
    if ctx.json {
        let extra = json!({ "target": target, "freeze": freeze, "other_freezes": others });
        return ctx.output(&outcome.json(extra), || {});
    }
    let head =
        if others.is_empty() { "No longer frozen" } else { "One freeze lifted, still frozen" };
    let target = bold(&format!("{head}: {}", target_text(target, &Labels::of(&session))));
    outcome.print(ctx, &session, &format!("{target} in {}.", token.symbol))
}

fn show_list(ctx: &Context, list: &ListArgs) -> CliResult {
    let session = ctx.session()?;
    let labels = Labels::of(&session);
    let page = listing::page(&session, LedgerTable::Freezes, list)?;
    let now = session.status.time_ms.max(now_ms());
    let mut rows = Vec::new();
    for view in page.records.iter().filter(|_| !ctx.json) {
        let Record::Freeze(record) = &view.record else { return Err(listing::unexpected_record()) };
        let subject = [labels.symbol(record.token), target_text(record.target, &labels)];
        let mut add = |cells: [String; 4]| rows.push([&subject[..], &cells].concat());
        if record.blocked_at(now).is_none() {
            add(["no longer frozen", "", "", &record.action.to_string()].map(str::to_owned));
        }
        for Freeze { action, direction, until_ms } in record.at(now) {
            // Only officers can read the action.
            let found = session.client.record(LedgerTable::Actions, RowKey::item(action.0));
            let reason = match found.optional()?.map(|view| view.record) {
                Some(Record::Action(it)) => it.reason.code,
                _ => String::new(),
            };
            let until = until_ms.map_or_else(String::new, utc);
            add([direction_text(direction).to_owned(), until, reason, action.to_string()]);
        }
    }
    let table = Table::new(&[
        ("token", Align::Left),
        ("what", Align::Left),
        ("payments", Align::Left),
        ("until", Align::Left),
        ("reason", Align::Left),
        ("action", Align::Left),
    ]);
    listing::print_rows(ctx, &page, table, rows)
}
