//! `kanjo reverse`: reverses payments, if the token's policy permits it.

use clap::Args;
use kanjo_cli_kit::approvals::{ProposalArgs, order};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::bold;
use kanjo_cli_kit::say;
use kanjo_client::Subject;
use kanjo_types::money::AdminAction;
use kanjo_types::record::auxiliary::{ActionStatus, ClaimRecord, ReversalRecord};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{ActionId, Amount, TokenId, TransactionId, WalletId};
use serde_json::json;
use std::collections::BTreeMap;

/// Options of `kanjo reverse`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo reverse 9f3c… --token GBP --reason COURT_ORDER --reference \"case 7\"\n  \
    kanjo reverse 9f3c… --token GBP --reason FRAUD --follow 81d0…\n\n\
    The original payments stay in the ledger; their effects in this token are undone. List the\n\
    transactions in any order. To prove the reversal: kanjo proof reversal TX --token SYMBOL"
)]
pub struct ReverseArgs {
    /// Ids of the transactions to reverse, 64 hexadecimal digits each.
    #[arg(value_name = "TX", required = true)]
    transactions: Vec<TransactionId>,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// A later payment that passed the funds on, if the policy allows following them. Can be
    /// repeated.
    #[arg(long, value_name = "TX")]
    follow: Vec<TransactionId>,
    #[command(flatten)]
    order: ProposalArgs,
}

/// Number of a token's most recent claims that are searched for those of a reversal.
const CLAIMS_SEARCHED_MAX: usize = 300;

/// Runs `kanjo reverse`.
pub fn reverse(ctx: &Context, args: &ReverseArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let parts =
        session.client.reversal_parts(&args.transactions, &args.follow).map_err(|error| {
            if error.is_not_found() {
                CliError::new(
                    "unknown_transaction",
                    "one of the transactions is not in any final block",
                )
                .hint("check the ids: kanjo tx show TX")
            } else {
                error.into()
            }
        })?;
    let originals = parts.originals.clone();
    let reversed: Vec<_> = parts.originals.iter().chain(&parts.trail).copied().collect();
    let action =
        AdminAction::Reverse { token: token.id, originals: parts.originals, trail: parts.trail };
    let outcome = order(ctx, &session, action, parts.evidence, &args.order, None)?;
    let is_done = outcome.record.as_ref().is_some_and(|record| record.status == ActionStatus::Done);
    let (reversals, claims) = if is_done {
        (
            reversal_records(&session, token.id, &reversed)?,
            claims_of(&session, token.id, outcome.id)?,
        )
    } else {
        (Vec::new(), Vec::new())
    };
    if ctx.json {
        let extra = json!({ "originals": originals, "reversals": reversals, "claims": claims });
        return ctx.output(&outcome.json(extra), || {});
    }
    let labels = Labels::of(&session);
    let count = originals.len();
    let what =
        if count == 1 { "1 transaction".to_owned() } else { format!("{count} transactions") };
    outcome.print(
        ctx,
        &session,
        &format!("{} in {}.", bold(&format!("Reversed: {what}")), token.symbol),
    )?;
    for (wallet, (taken, given)) in totals_by_wallet(&reversals) {
        let wallet = session.wallet_label(wallet);
        if taken > given {
            let amount = labels.money(token.id, Amount(taken.saturating_sub(given)));
            say!("  {amount} recovered from {wallet}");
        }
        if given > taken {
            let amount = labels.money(token.id, Amount(given.saturating_sub(taken)));
            say!("  {amount} returned to {wallet}");
        }
    }
    for claim in &claims {
        let (debtor, creditor) =
            (session.wallet_label(claim.debtor), session.wallet_label(claim.creditor));
        let amount = labels.money(token.id, claim.amount);
        say!("  of that, {debtor} still owes {creditor} {amount}: claim {}", claim.id);
    }
    if is_done && let Some(first) = originals.first() {
        ctx.suggest(&format!("proof reversal {first} --token {}", token.symbol));
    }
    Ok(())
}

/// Sums the amounts taken from and returned to each wallet over all reversed and followed
/// transactions. A wallet that passed funds on is liable only for what it kept.
fn totals_by_wallet(reversals: &[ReversalRecord]) -> BTreeMap<WalletId, (u128, u128)> {
    let mut net: BTreeMap<WalletId, (u128, u128)> = BTreeMap::new();
    for one in reversals.iter().flat_map(|reversal| &reversal.moves) {
        let (taken, given) = net.entry(one.wallet).or_default();
        *taken = taken.saturating_add(one.taken.0);
        *given = given.saturating_add(one.given.0);
    }
    net
}

fn reversal_records(
    session: &Session,
    token: TokenId,
    reversed: &[TransactionId],
) -> CliResult<Vec<ReversalRecord>> {
    let mut found = Vec::with_capacity(reversed.len());
    for id in reversed {
        let view = session.client.record(Table::Reversals, RowKey::reversal(*id, token))?;
        if let Record::Reversal(record) = view.record {
            found.push(*record);
        }
    }
    Ok(found)
}

/// Returns the claims that `action` created, searching only the token's most recent
/// claims.
fn claims_of(session: &Session, token: TokenId, action: ActionId) -> CliResult<Vec<ClaimRecord>> {
    let page =
        session.client.records(Table::Claims, Subject::Token(token), CLAIMS_SEARCHED_MAX, None)?;
    let claims = page.records.into_iter().filter_map(|view| match view.record {
        Record::Claim(claim) if claim.action == action => Some(*claim),
        _ => None,
    });
    Ok(claims.collect())
}
