//! `kanjo seize`: takes an amount from a wallet, if the token's policy permits it.

use super::reverse::recent_claims;
use clap::Args;
use kanjo_cli_kit::approvals::{ProposalArgs, order};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{bold, note};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_client::Subject;
use kanjo_types::money::{AdminAction, Loss};
use kanjo_types::{Amount, ClaimId, Date, PaymentId};
use serde_json::json;

/// Options of `kanjo seize`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo seize mallory alice 500 --token GBP --reason COURT_ORDER --reference \"case 7\"\n  \
    kanjo seize mule alice 500 --token GBP --reason FRAUD --payment 9f3c…-0\n\n\
    The token must be seizable, and its reverser signs. A freeze does not stop a seizure. If the\n\
    balance is too small, the rest comes from the wallet's holds, newest first. If the money makes\n\
    good a payment, name that or its claim, so that it cannot go back a second time.")]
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
    /// The payment (TX-N) that this makes good to its payer: first its open claims, then what has
    /// not gone back.
    #[arg(long, value_name = "PAYMENT")]
    payment: Option<PaymentId>,
    /// The claim that this makes good to its creditor.
    #[arg(long, conflicts_with = "payment")]
    claim: Option<ClaimId>,
    /// The date for which it counts in the books, such as that of a mistaken issue. The accountant
    /// must approve too.
    #[arg(long, value_name = "DATE")]
    value_date: Option<Date>,
    #[command(flatten)]
    order: ProposalArgs,
}

/// Runs `kanjo seize`.
pub fn seize(ctx: &Context, args: &SeizeArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let (from, to) = (session.book.wallet(&args.from)?, session.book.wallet(&args.to)?);
    let amount = parse_amount(&args.amount, token.decimals)?;
    let loss = args.payment.map(Loss::Payment).or(args.claim.map(Loss::Claim));
    let value_date = args.value_date;
    let action = AdminAction::Seize { token: token.id, from, to, amount, loss, value_date };
    let evidence = session.client.evidence_for(&action)?;
    let outcome = order(ctx, &session, action, evidence, &args.order, None)?;
    if ctx.json {
        let extra = json!({ "token": token.id, "from": from, "to": to, "amount_minor": amount, "loss": loss });
        return ctx.output(&outcome.json(extra), || {});
    }
    // The seizure is made, so a client that may not list the claims only misses the note.
    let claims = recent_claims(&session, Subject::Wallet(to)).unwrap_or_default();
    let mut owed = claims.iter().filter(|it| (it.token, it.creditor) == (token.id, to));
    if let Some(claim) = owed.find(|it| loss.is_none() && it.outstanding() > Amount::ZERO) {
        note(&format!(
            "claim {0} stays open; if this makes it good: kanjo claim cancel {0}",
            claim.id
        ));
    }
    let money = bold(&format!("Seized {}", Labels::of(&session).money(token.id, amount)));
    let (from, to) = (session.wallet_label(from), session.wallet_label(to));
    outcome.print(ctx, &session, &format!("{money} from {from} for {to}."))
}
