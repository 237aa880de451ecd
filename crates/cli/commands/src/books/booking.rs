//! `kanjo book`: an entry of the bank's own, such as a loan, a write-off or a correction.

use clap::Args;
use kanjo_cli_kit::approvals::{ProposalArgs, order};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::bold;
use kanjo_cli_kit::parse::parse_amount;
use kanjo_types::Date;
use kanjo_types::money::AdminAction;
use serde_json::json;

/// Options of `kanjo book`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo book loan-1 alice 10000 --token EUR --reason LOAN --reference \"contract 17\"\n  \
    kanjo book losses loan-1 75.13 --token EUR --reason WRITE_OFF --value-date 2026-03-31\n\n\
    The issuer and the owner of the debited wallet approve. A booking has no fee and no limits.\n\
    If the token permits credit, it overdraws the debited wallet as far as needed.")]
pub struct BookArgs {
    /// The wallet that is debited: id or local name.
    from: String,
    /// The wallet that is credited: id or local name.
    to: String,
    /// Amount, in tokens.
    amount: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// The date for which it counts in the books; the accountant then approves too. Default: the
    /// day of the last approval.
    #[arg(long, value_name = "DATE")]
    value_date: Option<Date>,
    #[command(flatten)]
    order: ProposalArgs,
}

/// Runs `kanjo book`.
pub fn book(ctx: &Context, args: &BookArgs) -> CliResult {
    let session = ctx.session()?;
    let view = session.token(&args.token)?;
    let token = view.id;
    let from = session.book.wallet(&args.from)?;
    let to = session.book.wallet(&args.to)?;
    let amount = parse_amount(&args.amount, view.decimals)?;
    let value_date = args.value_date;
    let action = AdminAction::Book { token, from, to, amount, value_date };
    let outcome = order(ctx, &session, action, Vec::new(), &args.order, Some("BOOKING"))?;
    if ctx.json {
        let extra = json!({
            "token": token, "from": from, "to": to, "amount_minor": amount, "value_date": value_date,
        });
        return ctx.output(&outcome.json(extra), || {});
    }
    let money = bold(&Labels::of(&session).money(token, amount));
    let [from, to] = [from, to].map(|wallet| session.wallet_label(wallet));
    let date = value_date.map(|date| format!(" with the value date {date}")).unwrap_or_default();
    outcome.print(ctx, &session, &format!("Booked {money} from {from} to {to}{date}."))
}
