//! `kanjo claim`: lists, settles and cancels the debts that reversals left on wallets.

use crate::listing::{self, ListArgs};
use clap::{Args, Subcommand};
use kanjo_cli_kit::approvals::{ProposalArgs, order};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{Align, Table, bold, dim};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, pick_signer, send_cosigned};
use kanjo_client::Optional as _;
use kanjo_types::money::AdminAction;
use kanjo_types::record::auxiliary::ClaimRecord;
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::{Amount, ClaimId, Operation};
use serde_json::json;

/// Claims left by reversals.
#[derive(Debug, Subcommand)]
pub enum ClaimCommand {
    /// List the claims concerning a wallet or a token.
    #[command(after_help = "Example:\n  kanjo claim list bob\n  kanjo claim list GBP")]
    List(ListArgs),
    /// Settle a claim from the debtor's current balance. Any user may do this.
    #[command(after_help = "Example:\n  kanjo claim settle kjc1…")]
    Settle(SettleArgs),
    /// Cancel what is still owed on a claim. The token's reverser signs.
    #[command(after_help = "Example:\n  kanjo claim cancel kjc1… --reason WRITTEN_OFF\n\n\
        The payment stays reversed, so it cannot go back a second time. If the reversal was\n\
        wrong, use kanjo reverse --reinstate instead.")]
    Cancel {
        /// Claim id.
        claim: ClaimId,
        /// The reason and the signers.
        #[command(flatten)]
        order: ProposalArgs,
    },
}

/// Options of `kanjo claim settle`.
#[derive(Debug, Args)]
pub struct SettleArgs {
    /// Claim id.
    claim: ClaimId,
    /// The signer. Default: the creditor, the debtor, or else the first user with a local key.
    #[arg(long = "as", value_name = "USER")]
    author: Option<String>,
    #[command(flatten)]
    sign: SignArgs,
}

fn read_claim(session: &Session, id: ClaimId) -> CliResult<ClaimRecord> {
    let (key, what) = (RowKey::item(id.0), format!("claim {id}"));
    match listing::record(session, LedgerTable::Claims, key, &what)? {
        Record::Claim(claim) => Ok(*claim),
        _ => Err(listing::unexpected_record()),
    }
}

/// Runs `kanjo claim`.
pub fn claim(ctx: &Context, command: ClaimCommand) -> CliResult {
    match command {
        ClaimCommand::List(list) => show_list(ctx, &list),
        ClaimCommand::Settle(args) => settle(ctx, &args),
        ClaimCommand::Cancel { claim, order } => cancel(ctx, claim, &order),
    }
}

fn show_list(ctx: &Context, list: &ListArgs) -> CliResult {
    let session = ctx.session()?;
    let labels = Labels::of(&session);
    let page = listing::page(&session, LedgerTable::Claims, list)?;
    let table = Table::new(&[
        ("claim", Align::Left),
        ("debtor", Align::Left),
        ("creditor", Align::Left),
        ("original", Align::Right),
        ("open", Align::Right),
    ]);
    listing::print_page(ctx, &page, table, |record| match record {
        Record::Claim(claim) => Some(vec![
            claim.id.to_string(),
            session.wallet_label(claim.debtor),
            session.wallet_label(claim.creditor),
            labels.money(claim.token, claim.amount),
            labels.money(claim.token, claim.outstanding()),
        ]),
        _ => None,
    })
}

fn settle(ctx: &Context, args: &SettleArgs) -> CliResult {
    let session = ctx.session()?;
    let read = || read_claim(&session, args.claim);
    let before = read()?;
    let mut candidates = Vec::new();
    for wallet in [before.creditor, before.debtor] {
        // A party reads only its own wallet, and an officer neither.
        candidates.extend(session.client.wallet(wallet).optional()?.map(|it| it.owner));
    }
    candidates.extend(session.book.users.values().copied());
    let author = pick_signer(ctx, &session, &candidates, args.author.as_ref(), &args.sign)?;
    let operations = vec![Operation::SettleClaim { claim: args.claim }];
    let sent = send_cosigned(ctx, &session, &[author], operations, &args.sign)?;
    let after = match &sent {
        SendOutcome::Recorded { .. } => Some(read()?),
        SendOutcome::Drafted { .. } => None,
    };
    let labels = Labels::of(&session);
    ctx.output(&json!({ "claim": after.as_ref(), "sent": sent }), || {
        if let Some(after) = &after {
            let paid = after.paid.checked_sub(before.paid).unwrap_or(Amount::ZERO);
            let paid = bold(&labels.money(after.token, paid));
            let creditor = session.wallet_label(after.creditor);
            say!(
                "Paid {paid} to {creditor}; {} outstanding.",
                labels.money(after.token, after.outstanding())
            );
        }
        say!("  {}", dim(&sent.summary()));
    })
}

fn cancel(ctx: &Context, id: ClaimId, args: &ProposalArgs) -> CliResult {
    let session = ctx.session()?;
    let claim = read_claim(&session, id)?;
    let action = AdminAction::CancelClaim { token: claim.token, claim: id };
    let outcome = order(ctx, &session, action, Vec::new(), args, None)?;
    if ctx.json {
        return ctx.output(&outcome.json(json!({ "claim": read_claim(&session, id)? })), || {});
    }
    let (debtor, creditor) =
        (session.wallet_label(claim.debtor), session.wallet_label(claim.creditor));
    let done = format!("{} of {creditor} against {debtor}.", bold("Cancelled the claim"));
    outcome.print(ctx, &session, &done)
}
