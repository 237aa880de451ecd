//! `kanjo reverse`: reverses payments, wholly or in part, or reinstates them.

mod plan;

use crate::accounts::balance::is_debit_normal;
use clap::Args;
use kanjo_api::TokenView;
use kanjo_cli_kit::approvals::{ProposalArgs, order};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, note};
use kanjo_cli_kit::parse::{ArgError, parse_amount};
use kanjo_cli_kit::say;
use kanjo_client::{Optional as _, Subject};
use kanjo_types::journal::{PostingKind, Side};
use kanjo_types::money::{AdminAction, PaymentPart, ReversalEvidence};
use kanjo_types::record::auxiliary::{ActionStatus, ClaimRecord, ReversalRecord};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Amount, Date, PaymentId, SignedAmount, TokenId, TransactionId, WalletId};
use plan::{Plan, Step};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Options of `kanjo reverse`.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Example:\n  kanjo reverse 9f3c… --token GBP --reason COURT_ORDER --reference \"case 7\"\n  \
    kanjo reverse 9f3c… --token GBP --reason FRAUD --follow 81d0…\n  \
    kanjo reverse 9f3c… --token GBP --reason OVERCHARGE --amount 20\n  \
    kanjo reverse 9f3c…-2 --token GBP --reason NOT_DELIVERED\n  \
    kanjo reverse 9f3c…-2 --token GBP --reason DISPUTE_WON --reinstate\n\n\
    The original payments stay in the ledger; what is left of them goes back. List the\n\
    transactions in any order. To prove the reversal: kanjo proof reversal TX --token SYMBOL"
)]
pub struct ReverseArgs {
    /// Ids of transactions, whose payments and fees are reversed, or of single payments (TX-N),
    /// which keep their fees.
    #[arg(value_name = "TX", required = true, value_parser = parse_original)]
    originals: Vec<Original>,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// A later transaction or payment that passed the funds on. Can be repeated. The policy must
    /// allow following them.
    #[arg(long, value_name = "TX", value_parser = parse_original)]
    follow: Vec<Original>,
    /// Reverse only this amount of one payment, in tokens. With --follow, it is taken from the last
    /// payee of the trail. A trail of more than 256 payments takes several actions.
    #[arg(long, value_name = "AMOUNT")]
    amount: Option<String>,
    /// The wallet that returns the amount, if the last transaction has several payees.
    #[arg(long, value_name = "WALLET", requires = "amount")]
    from: Option<String>,
    /// The wallet that gets the amount back, if the first transaction has several payers.
    #[arg(long, value_name = "WALLET", requires = "amount")]
    to: Option<String>,
    /// Pay an earlier reversal back instead, as after a won dispute. This cancels its open claim.
    #[arg(long, conflicts_with = "follow")]
    reinstate: bool,
    /// The date for which it counts, or "today"; for a date, the accountant approves too. Default:
    /// the payments' own value date, if they have one in an open period.
    #[arg(long, value_name = "DATE", value_parser = parse_value_date)]
    value_date: Option<ValueDate>,
    /// A wallet whose shortfall becomes an overdraft; the issuer approves too. Can be repeated.
    /// Default: those in a debit category, such as a loan.
    #[arg(long, value_name = "WALLET")]
    overdraw: Vec<String>,
    /// Overdraw no wallet, whatever its category.
    #[arg(long, conflicts_with = "overdraw")]
    no_overdraw: bool,
    #[command(flatten)]
    order: ProposalArgs,
}

/// A transaction to reverse, or one of its payments.
#[derive(Debug, Clone, Copy)]
struct Original {
    transaction: TransactionId,
    payment: Option<PaymentId>,
}

fn parse_original(text: &str) -> Result<Original, ArgError> {
    let payment = text.parse::<PaymentId>().ok();
    let transaction = payment.map(|it| it.transaction).or_else(|| text.parse().ok());
    transaction.map(|transaction| Original { transaction, payment }).ok_or(ArgError::Original)
}

#[derive(Debug, Clone, Copy)]
enum ValueDate {
    Today,
    On(Date),
}

fn parse_value_date(text: &str) -> Result<ValueDate, <Date as std::str::FromStr>::Err> {
    if text == "today" { Ok(ValueDate::Today) } else { text.parse().map(ValueDate::On) }
}

/// Number of the most recent claims that are searched for those of an action.
const CLAIMS_SEARCHED_MAX: usize = 300;

/// Replaces the id of each payment that has come from another ledger by that of its credit here.
fn with_credits(session: &Session, args: &ReverseArgs) -> ReverseArgs {
    let mut args = args.clone();
    // Both need the scope `read-all`. Without it, the ids stand as they are.
    if session.client.channels(None).is_ok_and(|it| !it.channels.is_empty()) {
        for original in &mut args.originals {
            let credits = original.payment.and_then(|id| session.client.credits(&[id]).ok());
            if let Some(credit) = credits.into_iter().flatten().next() {
                *original =
                    Original { transaction: credit.id.transaction, payment: Some(credit.id) };
            }
        }
    }
    args
}

/// Runs `kanjo reverse`.
pub fn reverse(ctx: &Context, args: &ReverseArgs) -> CliResult {
    if args.originals.len() > 1 && args.amount.is_some() {
        return Err(CliError::usage(
            "--amount reverses one payment; name later ones with --follow",
        ));
    }
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let args = &with_credits(&session, args);
    let named: BTreeSet<_> =
        args.originals.iter().chain(&args.follow).map(|it| it.transaction).collect();
    let unknown = || {
        CliError::new("unknown_transaction", "one of the transactions is not in any final block")
            .hint("check the ids, and that your credential is for a holder of a role of the token")
    };
    let fetch = |id| session.client.evidence(id).optional()?.ok_or_else(unknown);
    let evidence = named.into_iter().map(fetch).collect::<CliResult<Vec<_>>>()?;
    let amount = args.amount.as_ref().map(|it| parse_amount(it, token.decimals)).transpose()?;
    let plan = Plan::new(&session, args, token.id, amount, &evidence)?;
    let verb = if args.reinstate { "Reinstated" } else { "Reversed" };
    let count = args.originals.len();
    let done = match amount {
        Some(amount) => bold(&format!("{verb}: {}.", Labels::of(&session).money(token.id, amount))),
        None => {
            let is_whole = args.originals.iter().all(|it| it.payment.is_none());
            let noun = if is_whole { "transaction" } else { "payment" };
            let plural = if count == 1 { "" } else { "s" };
            format!("{} in {}.", bold(&format!("{verb}: {count} {noun}{plural}")), token.symbol)
        }
    };
    Reversal { ctx, session: &session, args, token, evidence: &evidence, done }.run(&plan)
}

/// What the actions of one command have in common.
struct Reversal<'a> {
    ctx: &'a Context,
    session: &'a Session,
    args: &'a ReverseArgs,
    token: TokenView,
    evidence: &'a [ReversalEvidence],
    /// The line that reports an executed action.
    done: String,
}

impl Reversal<'_> {
    /// Orders the actions of a plan, and prints their outcomes.
    fn run(&self, plan: &Plan<'_>) -> CliResult {
        let sections = plan.sections()?;
        let mut results = Vec::new();
        for (number, section) in sections.iter().enumerate().rev() {
            let mut proposal = self.args.order.clone();
            if let Some(key) = proposal.sign.idempotency_key.as_mut().filter(|_| number > 0) {
                key.push_str(&format!("-{number}"));
            }
            match self.order(self.action(section)?, &proposal) {
                // An interrupted command has already reversed this section.
                Err(error) if error.code == "already_reversed" && number > 0 => {}
                result => results.push(result.map_err(|error| self.explain(error, section))?),
            }
        }
        let mut json = results.pop().unwrap_or_default();
        if let Some(fields) = json.as_object_mut() {
            fields.insert("earlier_actions".to_owned(), results.into());
        }
        self.ctx.output(&json, || {})
    }

    fn action(&self, plan: &Plan<'_>) -> CliResult<AdminAction> {
        let parts = |steps: &[Step<'_>]| -> Vec<_> {
            steps.iter().map(|it| PaymentPart { payment: it.id, amount: it.amount }).collect()
        };
        let (token, payments) = (self.token.id, parts(&plan.payments));
        let (value_date, overdraw) = (self.value_date(plan)?, self.overdrawn(plan)?);
        Ok(if self.args.reinstate {
            AdminAction::Reinstate { token, payments, value_date, overdraw }
        } else {
            AdminAction::Reverse {
                token,
                payments,
                trail: parts(&plan.trail),
                value_date,
                overdraw,
            }
        })
    }

    /// Returns the date that was asked for, or else the payments' value date if each has one and
    /// its period is open.
    fn value_date(&self, plan: &Plan<'_>) -> CliResult<Option<Date>> {
        let steps = plan.payments.iter().chain(&plan.trail);
        let dates = steps.map(|it| it.posting.value_date.filter(|_| !it.posting.is_interbank()));
        let mut dates = dates.collect::<Option<BTreeSet<_>>>().unwrap_or_default();
        let date = match (self.args.value_date, dates.pop_last()) {
            (Some(ValueDate::On(date)), _) => return Ok(Some(date)),
            (Some(ValueDate::Today), _) | (None, None) => return Ok(None),
            (None, Some(date)) => date,
        };
        let books = crate::books::books_of(self.session, self.token.id)?;
        if books.closed_through >= Some(date) {
            note(&format!("the books are closed for {date}, so this counts for today"));
            return Ok(None);
        }
        match dates.pop_last() {
            Some(earlier) => Err(CliError::usage(format!(
                "the payments count for {earlier} and {date}, but a reversal has one date"
            ))
            .hint("reverse them one by one, the latest first, or choose a --value-date")),
            None => Ok(Some(date)),
        }
    }

    /// Returns the named wallets, or else those that pay back and are in a debit category.
    fn overdrawn(&self, plan: &Plan<'_>) -> CliResult<Vec<WalletId>> {
        let Self { session, args, token, .. } = self;
        let named = args.overdraw.iter().map(|name| session.book.wallet(name));
        let mut wallets = named.collect::<CliResult<BTreeSet<_>>>()?;
        let is_default = token.policy.credit && wallets.is_empty() && !args.no_overdraw;
        let side = |it: &Step<'_>| if args.reinstate { it.posting.from } else { it.posting.to };
        let paying = plan.payments.iter().chain(&plan.trail).filter_map(|it| side(it).wallet());
        for wallet in paying.filter(|_| is_default).collect::<BTreeSet<_>>() {
            let balance = session.client.wallet_balance(wallet, token.id).optional()?;
            if balance.as_ref().is_some_and(is_debit_normal) {
                note(&format!(
                    "{} is in a debit category, so the issuer lends what it lacks; to prevent \
                     that, pass --no-overdraw",
                    session.wallet_label(wallet)
                ));
                wallets.insert(wallet);
            }
        }
        Ok(wallets.into_iter().collect())
    }

    /// Replaces the general hint of a failure where this command has a better remedy.
    fn explain(&self, error: CliError, plan: &Plan<'_>) -> CliError {
        let is_interbank = plan.payments.iter().any(|it| it.posting.is_interbank());
        let hint = match &*error.code {
            "funds_moved" if self.args.reinstate => {
                "pay back what the payer still has with --amount, or lend the rest: --overdraw WALLET"
            }
            "funds_moved" if is_interbank => {
                "reverse no more than the payee still has: --amount AMOUNT"
            }
            "funds_moved" if plan.payments.iter().filter(|it| !it.is_fee()).count() > 1 => {
                "reverse single payments (TX-N), or name those that passed the funds on: --follow TX"
            }
            "interest_accrued" => "reverse the wallet's later interest first",
            "date_too_early" => "choose a --value-date on or after that of the last payment",
            _ => return error,
        };
        error.hint(hint)
    }

    /// Orders one action, and prints its outcome unless the output is JSON. Returns that JSON.
    fn order(&self, action: AdminAction, proposal: &ProposalArgs) -> CliResult<Value> {
        let (ctx, session, token) = (self.ctx, self.session, self.token.id);
        let (payments, reversed) = (action.payments(), action.reversed_transactions());
        let proof = |id: &TransactionId| self.evidence.iter().find(|it| it.record.id == *id);
        let evidence = reversed.iter().filter_map(proof).map(|it| it.clone().trimmed(&payments));
        let outcome = order(ctx, session, action, evidence.collect(), proposal, None)?;
        let is_done = outcome.record.as_ref().is_some_and(|it| it.status == ActionStatus::Done);
        let (mut reversals, mut claims) = (Vec::new(), Vec::new());
        if is_done {
            reversals = reversal_records(session, token, &reversed)?;
            claims = recent_claims(session, Subject::Token(token))?;
            claims.retain(|it| it.action == outcome.id);
        }
        let is_named =
            |id: &&TransactionId| self.args.originals.iter().any(|it| it.transaction == **id);
        let originals: Vec<_> = reversed.iter().filter(is_named).collect();
        let json = outcome
            .json(json!({ "originals": originals, "reversals": reversals, "claims": claims }));
        if ctx.json {
            return Ok(json);
        }
        outcome.print(ctx, session, &self.done)?;
        let labels = Labels::of(session);
        let moved = if is_done { moved_by(session, outcome.sent.id())? } else { BTreeMap::new() };
        for ((wallet, token), change) in moved.into_iter().filter(|(_, change)| !change.is_zero()) {
            let verb = if change.loss() > 0 { "recovered from" } else { "returned to" };
            let money = labels.money(token, Amount(change.loss().max(change.gain())));
            say!("  {money} {verb} {}", session.wallet_label(wallet));
        }
        for claim in &claims {
            let debtor = session.wallet_label(claim.debtor);
            let creditor = session.wallet_label(claim.creditor);
            let amount = labels.money(token, claim.amount);
            say!("  not recovered: {debtor} owes {creditor} {amount}, claim {}", claim.id);
        }
        if let Some(first) = originals.first().filter(|_| is_done && !self.args.reinstate) {
            ctx.suggest(&format!("proof reversal {first} --token {}", labels.symbol(token)));
        }
        Ok(json)
    }
}

/// Sums what a reversal has given to each wallet, less what it has taken. Its records do not say
/// that: they include what is only claimed, and name a zone wallet for which its home has paid.
fn moved_by(
    session: &Session,
    reversal: TransactionId,
) -> CliResult<BTreeMap<(WalletId, TokenId), SignedAmount>> {
    let mut net = BTreeMap::<_, SignedAmount>::new();
    for entry in session.client.transaction(reversal)?.entries {
        let Some(wallet) = entry.wallet.filter(|_| entry.kind == PostingKind::Reversal) else {
            continue;
        };
        let amount = SignedAmount::from(entry.amount);
        let change = if entry.direction == Side::Debit { amount.negated() } else { amount };
        let sum = net.entry((wallet, entry.token)).or_default();
        *sum = sum.checked_add(change).unwrap_or(*sum);
    }
    Ok(net)
}

/// Returns the reversal records of those of the transactions that have one.
fn reversal_records(
    session: &Session,
    token: TokenId,
    reversed: &[TransactionId],
) -> CliResult<Vec<ReversalRecord>> {
    let mut found = Vec::with_capacity(reversed.len());
    for id in reversed {
        let view = session.client.record(Table::Reversals, RowKey::reversal(*id, token));
        if let Some(Record::Reversal(record)) = view.optional()?.map(|view| view.record) {
            found.push(*record);
        }
    }
    Ok(found)
}

/// Returns the most recent claims of a token or wallet.
pub(super) fn recent_claims(session: &Session, subject: Subject) -> CliResult<Vec<ClaimRecord>> {
    let page = session.client.records(Table::Claims, subject, CLAIMS_SEARCHED_MAX, None)?;
    let claims = page.records.into_iter().filter_map(|view| match view.record {
        Record::Claim(claim) => Some(*claim),
        _ => None,
    });
    Ok(claims.collect())
}

/// Reverses `amount` of a zone's order, or else what is left of it.
pub(crate) fn reverse_order(
    ctx: &Context,
    session: &Session,
    settled: &kanjo_client::zones::SettledOrder,
    evidence: ReversalEvidence,
    amount: Option<&str>,
    order: ProposalArgs,
) -> CliResult {
    let (id, token) = (settled.payment.id, session.token(&settled.payment.token.to_string())?);
    let args = ReverseArgs {
        originals: vec![Original { transaction: id.transaction, payment: Some(id) }],
        token: token.symbol.clone(),
        follow: Vec::new(),
        amount: None,
        from: None,
        to: None,
        reinstate: false,
        value_date: None,
        overdraw: Vec::new(),
        no_overdraw: false,
        order,
    };
    let amount = amount.map(|text| parse_amount(text, token.decimals)).transpose()?;
    let money = Labels::of(session).money(token.id, amount.unwrap_or(settled.payment.refundable));
    let done = bold(&format!("Reversed {money} of order {}.", settled.order.id));
    let evidence = [evidence];
    let plan = Plan::new(session, &args, token.id, amount, &evidence)?;
    Reversal { ctx, session, args: &args, token, evidence: &evidence, done }.run(&plan)
}
