//! `kanjo refund`: returns all or part of a payment to its payer.

use crate::accounts::label::LabelArgs;
use crate::accounts::wallet;
use clap::Args;
use kanjo_api::SubmitOutcome;
use kanjo_api::journal::PaymentView;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::dry_run::DryRunArgs;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs};
use kanjo_types::transaction::Refund;
use kanjo_types::{Amount, Operation, PaymentId, UserId};
use serde_json::json;

/// Options of `kanjo refund`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo refund 3f9c…e1 2.50 --reference \"damaged item\"\n\n\
    The owner of the wallet that received the payment signs. A payment can be refunded in parts,\n\
    which never add up to more than its amount. Its fee is not returned.")]
pub struct RefundArgs {
    /// Payment id, as in a statement, or the id of a transaction that made exactly one payment.
    pub(crate) payment: String,
    /// Amount in tokens, such as 2.50. Default: what earlier refunds and reversals have left.
    amount: Option<String>,
    /// Payment reference, at most 64 bytes. It is public and permanent: do not include personal
    /// data.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    #[command(flatten)]
    label: LabelArgs,
    #[command(flatten)]
    sign: SignArgs,
    #[command(flatten)]
    mode: DryRunArgs,
}

/// Runs `kanjo refund`.
pub fn refund(ctx: &Context, args: &RefundArgs) -> CliResult {
    let session = ctx.session()?;
    let paid = session.client.payment(&args.payment)?;
    // The ledger checks the rest of the node's answer against the payment that is signed for.
    let id = paid.id.to_string();
    if ![&id, &paid.id.transaction.to_string()]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(&args.payment))
    {
        return Err(kanjo_cli_kit::proven::untrusted(format!(
            "the node returned another payment, {id}"
        )));
    }
    // Of a payment between banks, the leg that credits the payee is refunded. It comes first.
    let paid = match (paid.payee_token, paid.failure, paid.id.posting.checked_sub(1)) {
        (Some(_), None, Some(posting)) => {
            let id = PaymentId { posting, ..paid.id };
            PaymentView { id, ..session.client.payment(id)? }
        }
        _ => paid,
    };
    if let Some(result) = paid.failure {
        let message =
            format!("the payment failed ({}), so there is nothing to refund", result.code());
        return Err(CliError::new("not_refundable", message));
    }
    refund_payment(ctx, session, paid, args)
}

/// Refunds a payment that is known to be the one that `args` means.
pub(crate) fn refund_payment(
    ctx: &Context,
    session: Session,
    paid: PaymentView,
    args: &RefundArgs,
) -> CliResult {
    let evidence =
        paid.evidence.as_ref().and_then(|hex| hex::decode(hex).ok()).ok_or_else(|| {
            CliError::new(
                "forbidden",
                "only a credential that reads the payee's wallet can refund it",
            )
        })?;
    let decimals = session.proven.denomination(paid.token)?.decimals;
    let author = wallet::find(&session, paid.to)?.owner;
    let amount = match &args.amount {
        Some(text) => parse_amount(text, decimals)?,
        None => rest_of(&session, &paid, author, args.sign.idempotency_key.as_deref())?,
    };
    let (token, from, to, reference) = (paid.token, paid.to, paid.from, args.reference.clone());
    let refund = Operation::Refund(Refund {
        payment: paid.id,
        token,
        from,
        to,
        amount,
        reference,
        evidence,
    });
    let signers = [author];
    let operations = args.label.after_payment(vec![refund], 0, &signers)?;
    let Some(sent) = args.mode.send(ctx, &session, &signers, operations, &args.sign)? else {
        return Ok(());
    };
    let is_new = matches!(sent, SendOutcome::Recorded { replayed: false, .. });
    let refunded = Amount(paid.refunded.0.saturating_add(if is_new { amount.0 } else { 0 }));
    let json = json!({
        "payment": paid.id, "token": token, "from": from, "to": to, "amount_minor": amount,
        "refunded_minor": refunded, "sent": sent,
    });
    ctx.output(&json, || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            let money = |amount| Labels::of(&session).money(token, amount);
            let (from, to) = (session.wallet_label(from), session.wallet_label(to));
            let other = paid.payer_token.map(|it| Labels::of(&session).symbol(it));
            let other = other.map(|symbol| format!(" in {symbol}")).unwrap_or_default();
            say!("Refunded {} from {from} to {to}{other}.", bold(&money(amount)));
            say!("  in total  {} of {}", money(refunded), money(paid.amount));
        }
        say!("  {}", dim(&sent.summary()));
    })
}

/// Returns the amount of a refund that names none. A retry must repeat the amount of the first
/// attempt, which has changed what is left.
fn rest_of(
    session: &Session,
    paid: &PaymentView,
    author: UserId,
    key: Option<&str>,
) -> CliResult<Amount> {
    let earlier = match key.map(|key| session.client.outcome_by_key(author, key)) {
        Some(Ok(SubmitOutcome::Recorded { id, .. })) => {
            session.client.transaction(id)?.transaction.body.operations
        }
        Some(Err(error)) if !error.is_not_found() => return Err(error.into()),
        _ => Vec::new(),
    };
    let first = earlier.iter().rev().find_map(|operation| match operation {
        Operation::Refund(Refund { payment, amount, .. }) if *payment == paid.id => Some(*amount),
        _ => None,
    });
    // If nothing is left, the ledger's failure says why.
    let rest = if paid.refundable == Amount::ZERO { paid.amount } else { paid.refundable };
    Ok(first.unwrap_or(rest))
}
