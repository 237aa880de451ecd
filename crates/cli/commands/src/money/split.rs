//! `kanjo split`: one payment that is divided among several payees.

use super::value_date::ValueDateArgs;
use crate::accounts::label::LabelArgs;
use crate::accounts::wallet;
use clap::Args;
use kanjo_cli_kit::args::{PartArg, parse_part};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::dry_run::DryRunArgs;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs};
use kanjo_types::journal::{PostingKind, Side};
use kanjo_types::transaction::Split;
use kanjo_types::{Amount, Operation, PaymentId, TransactionId, WalletId};
use serde::Serialize;
use serde_json::json;

/// Options of `kanjo split`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo split buyer 49.99 --token EUR --external-id order-1042 \\\n    \
    --to platform=2.5% --to courier=4.50 --to seller=remainder\n  \
    kanjo split pot 100 --token EUR --to ann=1/3 --to ben=1/3 --to cleo=1/3\n  \
    kanjo split seller all --token EUR --to bank=remainder\n\n\
    The parts add up to the amount exactly. Shares are of the whole amount and are rounded down.\n\
    What that leaves goes to the remainder, or else to the shares that lost most. Each part is a\n\
    payment with its own id and fee. The owner of the paying wallet signs.")]
pub struct SplitArgs {
    /// Paying wallet: id or local name.
    from: String,
    /// The total in tokens, without fees; or 'all' for all that the wallet can pay with the fees,
    /// without using its floor or a credit line.
    #[arg(value_name = "AMOUNT|all")]
    amount: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// A payee with an amount (4.50), a share (10%, 2.5% or 1/3) or 'remainder'. Repeat for each.
    #[arg(long = "to", value_name = "WALLET=PORTION", required = true, value_parser = parse_part)]
    parts: Vec<PartArg>,
    /// Payment reference, at most 64 bytes. It is public and permanent: do not include personal
    /// data.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    #[command(flatten)]
    date: ValueDateArgs,
    #[command(flatten)]
    label: LabelArgs,
    #[command(flatten)]
    sign: SignArgs,
    #[command(flatten)]
    mode: DryRunArgs,
}

/// A part as the ledger has paid it.
#[derive(Serialize)]
struct PaidPart {
    payment: PaymentId,
    to: WalletId,
    #[serde(rename = "amount_minor")]
    amount: Amount,
    #[serde(rename = "fee_minor")]
    fee: Amount,
}

/// Runs `kanjo split`.
pub fn split(ctx: &Context, args: &SplitArgs) -> CliResult {
    let session = ctx.session()?;
    let view = session.token(&args.token)?;
    let (token, from) = (view.id, session.book.wallet(&args.from)?);
    let amount = Some(&args.amount).filter(|text| *text != "all");
    let amount = amount.map(|text| parse_amount(text, view.decimals)).transpose()?;
    let parts = args.parts.iter().map(|part| part.resolve(&session, view.decimals));
    let (parts, reference) = (parts.collect::<CliResult<_>>()?, args.reference.clone());
    let owner = vec![wallet::find(&session, from)?.owner];
    let signers = args.date.signers(ctx, &session, &view, owner, &args.sign, &args.mode)?;
    let mut operations = Vec::from_iter(args.date.operation());
    let position = u32::from(!operations.is_empty());
    operations.push(Operation::Split(Split { token, from, amount, parts, reference }));
    let operations = args.label.after_payment(operations, position, &signers)?;
    let Some(sent) = args.mode.send(ctx, &session, &signers, operations, &args.sign)? else {
        return Ok(());
    };
    let parts = match sent {
        SendOutcome::Recorded { id, .. } => paid_parts(&session, id, from)?,
        SendOutcome::Drafted { .. } => Vec::new(),
    };
    let sum = |of: fn(&PaidPart) -> Amount| {
        parts.iter().map(of).reduce(|sum, it| Amount(sum.0.saturating_add(it.0)))
    };
    let (amount, fee) = (sum(|it| it.amount).or(amount), sum(|it| it.fee));
    let json = json!({
        "token": token, "symbol": view.symbol, "from": from, "amount_minor": amount, "fee_minor": fee,
        "parts": parts, "value_date": args.date.value_date, "sent": sent,
    });
    ctx.output(&json, || {
        if let Some((amount, fee)) = amount.zip(fee) {
            let labels = Labels::of(&session);
            let money = |amount| labels.money(token, amount);
            let fees =
                if fee.0 > 0 { format!(", and fees of {}", money(fee)) } else { String::new() };
            let (payer, date) = (session.wallet_label(from), args.date.text());
            say!("Paid {} from {payer}{date}{fees}.", bold(&money(amount)));
            let (left, right) = (Align::Left, Align::Right);
            let columns = [("to", left), ("amount", right), ("fee", right), ("payment", left)];
            let mut table = Table::new(&columns).indented(2);
            for it in &parts {
                let to = session.wallet_label(it.to);
                table.row([to, money(it.amount), money(it.fee), it.payment.to_string()]);
            }
            table.print();
        }
        say!("  {}", dim(&sent.summary()));
    })
}

/// Reads the parts from the payer's journal entries, in which a fee follows its payment.
fn paid_parts(session: &Session, id: TransactionId, from: WalletId) -> CliResult<Vec<PaidPart>> {
    let entries = session.client.transaction(id)?.entries;
    let mut parts: Vec<PaidPart> = Vec::new();
    for entry in entries.iter().filter(|it| it.wallet == Some(from) && it.direction == Side::Debit)
    {
        match (entry.kind, parts.last_mut()) {
            (PostingKind::Fee, Some(part)) => part.fee = entry.amount,
            (PostingKind::Split, _) => {
                let (payment, to) =
                    entry.payment_id.zip(entry.counterparty.parse().ok()).ok_or_else(|| {
                        CliError::new("bad_response", "the node returned a part without its payee")
                    })?;
                parts.push(PaidPart { payment, to, amount: entry.amount, fee: Amount::ZERO });
            }
            _ => {}
        }
    }
    Ok(parts)
}
