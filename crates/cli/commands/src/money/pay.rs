//! `kanjo pay`: transfers tokens between two wallets, optionally under conditions.

use super::value_date::ValueDateArgs;
use crate::accounts::label::LabelArgs;
use crate::accounts::wallet;
use crate::zone_client::find_zone;
use clap::Args;
use kanjo_api::TokenView;
use kanjo_api::payments::{MovementView, PaymentStatus};
use kanjo_cli_kit::args::{ConditionArg, parse_amount_or_zero, parse_condition};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::dry_run::DryRunArgs;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{TimeArg, bold, dim, group_digits, parse_when};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, earlier_operations};
use kanjo_client::now_ms;
use kanjo_types::journal::Side;
use kanjo_types::money::Condition;
use kanjo_types::{Amount, Hash, Operation, PaymentId, TokenId, UserId, WalletId};
use serde_json::json;
use std::time::{Duration, Instant};

/// The longest wait for another ledger to credit a payment.
const CREDIT_WAIT: Duration = Duration::from_secs(5);

/// Options of `kanjo pay`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo pay alice bob 12.50 --token VSM --reference \"invoice 7\"\n  \
    kanjo pay alice bob 12.50 --token VSM --dry-run\n  \
    kanjo pay alice bob 12.50 --token VSM --max-fee 0.05\n  \
    kanjo pay alice bob 12.50 --token VSM --value-date 2026-03-31\n  \
    kanjo pay alice bob 12.50 --token VSM --require \"balance>=500\" \\\n    \
    --require \"bob balance<=20\" --not-after 2026-12-01T00:00:00Z\n\n\
    The owner of the paying wallet signs locally; the private key is never sent. The command\n\
    returns when the payment is final. A payee at another bank gets that bank's token, at par."
)]
pub struct PayArgs {
    #[command(flatten)]
    payment: PaymentArgs,
    #[command(flatten)]
    sign: SignArgs,
    #[command(flatten)]
    mode: DryRunArgs,
}

/// The details of a payment.
#[derive(Debug, Args)]
pub struct PaymentArgs {
    /// Paying wallet: id or local name.
    from: String,
    /// Receiving wallet: id or local name.
    to: String,
    /// Amount in tokens, such as 12.50.
    amount: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// The ledger that has the receiving wallet, if that is another one that shares the token.
    #[arg(long, value_name = "NAME")]
    to_ledger: Option<String>,
    /// Payment reference, at most 64 bytes. It is public and permanent: do not include personal
    /// data.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    #[command(flatten)]
    date: ValueDateArgs,
    #[command(flatten)]
    conditions: ConditionArgs,
    #[command(flatten)]
    label: LabelArgs,
}

/// Preconditions of a payment. If one fails, nothing is paid.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Conditions")]
pub struct ConditionArgs {
    /// A precondition, such as "balance>=500", "bob balance<=20 VSM" or "bob approved". Applies to
    /// the paying wallet and the payment's token unless it names others. Can be repeated.
    #[arg(long, value_name = "CONDITION", value_parser = parse_condition)]
    require: Vec<ConditionArg>,
    /// Earliest time for the payment: a time (2026-12-01T00:00:00Z) or a duration from now (1h).
    #[arg(long, value_name = "TIME", value_parser = parse_when)]
    not_before: Option<TimeArg>,
    /// Latest time for the payment: a time or a duration from now.
    #[arg(long, value_name = "TIME", value_parser = parse_when)]
    not_after: Option<TimeArg>,
    /// Pay only if the paying wallet's latest state has this hash, that is, if it has not changed
    /// since you read it.
    #[arg(long, value_name = "HASH")]
    if_state: Option<Hash>,
    /// Pay only if the fee is at most this amount, in tokens.
    #[arg(long, value_name = "AMOUNT")]
    max_fee: Option<String>,
}

impl ConditionArgs {
    /// Returns the operations that must precede a payment of `amount` from `wallet`.
    pub(super) fn operations(
        &self,
        session: &Session,
        wallet: WalletId,
        token: &TokenView,
        amount: Amount,
        author: UserId,
        sign: &SignArgs,
    ) -> CliResult<Vec<Operation>> {
        let mut conditions = Vec::new();
        for text in &self.require {
            conditions.push(text.resolve(session, Some((wallet, token)))?);
        }
        let mut earlier_start = None;
        let mut earlier_end = None;
        if [self.not_before, self.not_after].into_iter().flatten().any(TimeArg::is_relative) {
            for operation in earlier_operations(session, author, sign)? {
                match operation {
                    Operation::Require { condition: Condition::NotBefore { time_ms } } => {
                        earlier_start = Some(time_ms);
                    }
                    Operation::Require { condition: Condition::NotAfter { time_ms } } => {
                        earlier_end = Some(time_ms);
                    }
                    _ => {}
                }
            }
        }
        let now = now_ms();
        let moment = |when: Option<TimeArg>, earlier: Option<u64>| {
            when.map(|when| earlier.filter(|_| when.is_relative()).unwrap_or(when.ms(now)))
        };
        let start = moment(self.not_before, earlier_start);
        let end = moment(self.not_after, earlier_end);
        conditions.extend(start.map(|time_ms| Condition::NotBefore { time_ms }));
        conditions.extend(end.map(|time_ms| Condition::NotAfter { time_ms }));
        let parse = |text: &String| parse_amount_or_zero(text, token.decimals);
        let max_fee = self.max_fee.as_ref().map(parse).transpose()?;
        let token = token.id;
        conditions.extend(max_fee.map(|max_fee| Condition::FeeAtMost {
            wallet,
            token,
            amount,
            max_fee,
        }));
        conditions.extend(self.if_state.map(|state| Condition::StateIs { wallet, token, state }));
        Ok(conditions.into_iter().map(|condition| Operation::Require { condition }).collect())
    }
}

/// Runs `kanjo pay`.
pub fn pay(ctx: &Context, args: &PayArgs) -> CliResult {
    pay_with(ctx, &args.payment, &args.sign, &args.mode)
}

/// Submits a payment, tries it, or writes it to a draft file.
pub fn pay_with(
    ctx: &Context,
    args: &PaymentArgs,
    sign: &SignArgs,
    mode: &DryRunArgs,
) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let from = session.book.wallet(&args.from)?;
    let ledger = args.to_ledger.as_ref().map(|name| find_zone(&session, name)).transpose()?;
    let book = ledger.as_ref().map(|it| ctx.home.book(it.peer)).transpose()?;
    let to = book.as_ref().unwrap_or(&session.book).wallet(&args.to)?;
    let amount = parse_amount(&args.amount, token.decimals)?;
    let author = wallet::find(&session, from)?.owner;
    let reference = args.reference.clone();
    let mut operations =
        args.conditions.operations(&session, from, &token, amount, author, sign)?;
    operations.extend(args.date.operation());
    operations.extend(ledger.as_ref().map(|it| Operation::Locate { wallet: to, ledger: it.id }));
    let position = u32::try_from(operations.len()).unwrap_or(u32::MAX);
    operations.push(Operation::Transfer { token: token.id, from, to, amount, reference });
    let signers = args.date.signers(ctx, &session, &token, vec![author], sign, mode)?;
    let operations = args.label.after_payment(operations, position, &signers)?;
    let Some(sent) = mode.send(ctx, &session, &signers, operations, sign)? else { return Ok(()) };
    let is_pending = ledger.is_some() && await_credit(&session, &sent)?;
    let payee_token = payee_token(&session, &sent);
    let is_top_up =
        token.policy.fee.is_some_and(|it| it.treasury == Some(from)) && payee_token.is_none();
    let fee = fee(&token, from, amount).filter(|_| !is_top_up);
    let json = json!({
        "token": token.id, "symbol": token.symbol, "from": from, "to": to, "amount_minor": amount,
        "fee_minor": fee, "payee_token": payee_token, "value_date": args.date.value_date, "sent": sent,
        "pending": is_pending,
    });
    ctx.output(&json, || {
        let money = |amount: Amount| {
            format!("{} {}", group_digits(&amount.to_decimal(token.decimals)), token.symbol)
        };
        let shown = money(amount);
        let from = session.wallet_label(from);
        let to = ledger
            .map_or_else(|| session.wallet_label(to), |it| format!("{} on {}", args.to, it.name));
        if matches!(sent, SendOutcome::Recorded { .. }) {
            let fee = fee.map_or_else(String::new, |fee| format!(", and a fee of {}", money(fee)));
            let other = payee_token.map(|it| format!(" in {}", Labels::of(&session).symbol(it)));
            let other = other.unwrap_or_default();
            let verb = if is_pending { "Sent" } else { "Paid" };
            say!("{verb} {} from {from} to {to}{other}{}{fee}.", bold(&shown), args.date.text());
        }
        if is_pending {
            say!("  It is not credited yet. Follow it with: kanjo payment show {}", sent.id());
        }
        say!("  {}", dim(&sent.summary()));
    })
}

/// Waits a moment for the payee's ledger, and returns whether the payment is still pending. Fails
/// if it has come back.
fn await_credit(session: &Session, sent: &SendOutcome) -> CliResult<bool> {
    let SendOutcome::Recorded { id: transaction, .. } = *sent else { return Ok(false) };
    let deadline = Instant::now() + CREDIT_WAIT;
    while Instant::now() < deadline {
        // The payment is final, so a failure to read it is not the command's failure.
        match session.client.movement(PaymentId { transaction, posting: 0 }) {
            Ok(MovementView { return_reason: Some(reason), .. }) => {
                let message = format!("{} The money and the fee have come back.", reason.message());
                return Err(CliError::new(reason.code(), message));
            }
            Ok(view) if view.status != PaymentStatus::Pending => return Ok(false),
            _ => std::thread::sleep(Duration::from_millis(20)),
        }
    }
    Ok(true)
}

/// Returns the token that the payee has got, if that is another bank's. The payment is final, so a
/// failure to read it is not the command's failure.
fn payee_token(session: &Session, sent: &SendOutcome) -> Option<TokenId> {
    let SendOutcome::Recorded { id, .. } = sent else { return None };
    let entries = session.client.transaction(*id).ok()?.entries;
    entries.iter().filter(|it| it.direction == Side::Debit).find_map(|it| it.counterparty_token)
}

/// Returns the fee that the payer owes on top of `amount` under the token's current policy.
pub(super) fn fee(token: &TokenView, from: WalletId, amount: Amount) -> Option<Amount> {
    let fee = token.policy.fee.filter(|fee| fee.receiver != from)?;
    fee.for_amount(amount).filter(|fee| *fee != Amount::ZERO)
}
