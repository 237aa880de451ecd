//! `kanjo seize`: takes an amount from a wallet, if the token's policy permits it.

use clap::Args;
use kanjo_cli_kit::approvals::{ProposalArgs, order};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::bold;
use kanjo_cli_kit::parse::parse_amount;
use kanjo_types::money::AdminAction;
use serde_json::json;

/// Options of `kanjo seize`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo seize mallory alice 500 --token GBP --reason COURT_ORDER --reference \"case 7\"\n\n\
    The token must be seizable, and its reverser signs. A freeze does not stop a seizure. If the\n\
    balance is too small, the wallet's holds are released, newest first.")]
pub struct SeizeArgs {
    /// The wallet that the money is taken from: id, local name or address.
    from: String,
    /// Receiving wallet: id, local name or address.
    to: String,
    /// Amount, in tokens.
    amount: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    #[command(flatten)]
    order: ProposalArgs,
}

/// Runs `kanjo seize`.
pub fn seize(ctx: &Context, args: &SeizeArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let (from, to) = (session.book.wallet(&args.from)?, session.book.wallet(&args.to)?);
    let amount = parse_amount(&args.amount, token.decimals)?;
    let action = AdminAction::Seize { token: token.id, from, to, amount };
    let outcome = order(ctx, &session, action, Vec::new(), &args.order, None)?;
    if ctx.json {
        let extra = json!({ "token": token.id, "from": from, "to": to, "amount": amount });
        return ctx.output(&outcome.json(extra), || {});
    }
    let money = bold(&format!("Seized {}", Labels::of(&session).money(token.id, amount)));
    let (from, to) = (session.wallet_label(from), session.wallet_label(to));
    outcome.print(ctx, &session, &format!("{money} from {from} for {to}."))
}
