//! `kanjo reverse`: reverses payments, wholly or in part, if the token's policy permits it.

use clap::Args;
use kanjo_cli_kit::approvals::{ProposalArgs, earlier_action, order};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::bold;
use kanjo_cli_kit::parse::{ArgError, parse_amount};
use kanjo_cli_kit::say;
use kanjo_client::{ReversalParts, Subject};
use kanjo_types::journal::{PostingKind, Side};
use kanjo_types::money::{AdminAction, ORIGINALS_MAX, ReversalEvidence};
use kanjo_types::record::auxiliary::{ActionStatus, ClaimRecord, ReversalRecord};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{ActionId, Amount, PaymentId, SignedAmount, TokenId, TransactionId, WalletId};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Options of `kanjo reverse`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo reverse 9f3c… --token GBP --reason COURT_ORDER --reference \"case 7\"\n  \
    kanjo reverse 9f3c… --token GBP --reason FRAUD --follow 81d0…\n  \
    kanjo reverse 9f3c… --token GBP --reason OVERCHARGE --amount 20\n  \
    kanjo reverse 9f3c…-2 --token GBP --reason NOT_DELIVERED\n\n\
    The original payments stay in the ledger; their effects in this token are undone. List the\n\
    transactions in any order. To prove the reversal: kanjo proof reversal TX --token SYMBOL"
)]
pub struct ReverseArgs {
    /// Ids of the transactions to reverse, or the id of one payment (TX-N). Of a payment, what is
    /// left after refunds and reversals is reversed, but not its fee.
    #[arg(value_name = "TX", required = true, value_parser = parse_original)]
    originals: Vec<Original>,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// A later payment that passed the funds on. Can be repeated. The policy must allow
    /// following them.
    #[arg(long, value_name = "TX")]
    follow: Vec<TransactionId>,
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
    #[command(flatten)]
    order: ProposalArgs,
}

impl ReverseArgs {
    fn names_payment(&self) -> bool {
        self.originals.iter().any(|it| it.payment.is_some())
    }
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

/// The id of a payment, with its payer and its payee.
type Payment = (PaymentId, [WalletId; 2]);

/// Number of a token's most recent claims that are searched for those of a reversal.
const CLAIMS_SEARCHED_MAX: usize = 300;

/// The hint for a transaction of which several payments can be meant.
const NAME_ONE_PAYMENT: &str =
    "pass the id of one instead of the transaction's; see them: kanjo tx show TX";

/// Runs `kanjo reverse`.
pub fn reverse(ctx: &Context, args: &ReverseArgs) -> CliResult {
    if args.originals.len() > 1 && (args.amount.is_some() || args.names_payment()) {
        return Err(CliError::usage(
            "--amount or a payment id reverses one payment; name later ones with --follow",
        ));
    }
    let session = ctx.session()?;
    let transactions: Vec<_> = args.originals.iter().map(|it| it.transaction).collect();
    let token = session.token(&args.token)?;
    let parts = session.client.reversal_parts(&transactions, &args.follow).map_err(|error| {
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
    let ReversalParts { originals, trail, evidence } = parts;
    let payment = args.originals.iter().find_map(|it| it.payment);
    let interbank = interbank_payment(&session, args, &evidence, token.id, payment)?;
    let payment = interbank.map(|(id, _)| id).or(payment);
    if payment.is_none() && args.amount.is_none() {
        let count = originals.len();
        let plural = if count == 1 { "" } else { "s" };
        let what = bold(&format!("Reversed: {count} transaction{plural}"));
        let done = format!("{what} in {}.", token.symbol);
        let action = AdminAction::Reverse { token: token.id, originals, trail };
        let json = order_reversal(ctx, &session, token.id, action, evidence, args, &done)?;
        return ctx.output(&json, || {});
    }
    let mut payments = evidence.first().map(|it| payments_of(it, token.id)).unwrap_or_default();
    if let Some(id) = payment {
        payments.retain(|(other, _)| *other == id);
        if payments.is_empty() {
            let message = format!("{id} is not a payment that was made in {}", token.symbol);
            return Err(CliError::new("unknown_payment", message)
                .hint(format!("list the payments: kanjo tx show {}", id.transaction)));
        }
    }
    let amount = match (&args.amount, payment) {
        (Some(amount), _) => parse_amount(amount, token.decimals)?,
        (None, Some(id)) => rest_of(ctx, &session, args, token.id, id)?,
        (None, None) => return Err(CliError::usage("pass --amount or a payment id")),
    };
    let wallets = match interbank {
        Some((_, wallets)) => wallets.to_vec(),
        None => path_of(&session, args, &evidence, &payments, token.id, amount)?,
    };
    payments.retain(|(_, it)| wallets.starts_with(it));
    if payments.len() > 1 {
        return Err(ambiguous(&payments));
    }
    let done = bold(&format!("Reversed: {}.", Labels::of(&session).money(token.id, amount)));
    // The newest part of a long trail goes first, and brings the money to where the next one ends.
    let mut results = Vec::new();
    for (number, evidence) in evidence.chunks(ORIGINALS_MAX).enumerate().rev() {
        let wallets = wallets.iter().skip(number * ORIGINALS_MAX).take(evidence.len() + 1);
        let action = AdminAction::ReversePart {
            token: token.id,
            transactions: evidence.iter().map(|it| it.record.id).collect(),
            wallets: wallets.copied().collect(),
            amount,
            posting: payment.filter(|_| number == 0).map(|it| it.posting),
        };
        let result =
            order_reversal(ctx, &session, token.id, action, evidence.to_vec(), args, &done);
        let result = if interbank.is_some() { result.map_err(without_trail) } else { result };
        results.push(result?);
    }
    let mut json = results.pop().unwrap_or_default();
    if let Some(fields) = json.as_object_mut() {
        fields.insert("earlier_actions".to_owned(), results.into());
    }
    ctx.output(&json, || {})
}

/// Returns the payments and refunds that a transaction made in `token`.
fn payments_of(evidence: &ReversalEvidence, token: TokenId) -> Vec<Payment> {
    let transaction = evidence.record.id;
    (0..)
        .zip(&evidence.postings)
        .filter(|(_, it)| {
            it.token == token && (it.kind.is_payment() || it.kind == PostingKind::Refund)
        })
        .filter_map(|(posting, it)| {
            Some((PaymentId { transaction, posting }, [it.from.party()?, it.to.wallet()?]))
        })
        .collect()
}

/// Returns the payment between banks that is meant, if it is one. Only the leg that credits the
/// payee can be reversed, but the id of either leg names it.
fn interbank_payment(
    session: &Session,
    args: &ReverseArgs,
    evidence: &[ReversalEvidence],
    token: TokenId,
    named: Option<PaymentId>,
) -> CliResult<Option<Payment>> {
    let Some(first) = evidence.first() else { return Ok(None) };
    let is_meant = |number| named.is_none_or(|id| [number, number + 1].contains(&id.posting));
    let mut legs = (0..)
        .zip(&first.postings)
        .filter(|(number, it)| it.from.other_token().is_some() && is_meant(*number));
    let Some((posting, leg)) =
        legs.find(|(_, it)| [Some(it.token), it.from.other_token()].contains(&Some(token)))
    else {
        return Ok(None);
    };
    let payments = payments_of(first, token);
    if named.is_none() && payments.iter().any(|(id, _)| id.posting != posting) {
        let ids: Vec<String> = payments.iter().map(|(id, _)| id.to_string()).collect();
        let message = format!(
            "a transaction that paid between banks is not reversed as a whole; these payments can \
             be reversed one by one: {}",
            ids.join(", ")
        );
        return Err(CliError::new("ambiguous_payment", message).hint(NAME_ONE_PAYMENT));
    }
    if leg.token != token {
        let symbol = Labels::of(session).symbol(leg.token);
        return Err(CliError::new("not_reversible", "the payee is a customer of another bank")
            .hint(format!("that bank's reverser can reverse it, with --token {symbol}")));
    }
    if evidence.len() > 1 || args.from.is_some() || args.to.is_some() {
        return Err(CliError::usage(
            "a payment between banks is reversed on its own, without --follow, --from or --to",
        ));
    }
    Ok(payments.into_iter().find(|(id, _)| id.posting == posting))
}

fn ambiguous(payments: &[Payment]) -> CliError {
    let ids: Vec<String> = payments.iter().map(|(id, _)| id.to_string()).collect();
    CliError::new("ambiguous_payment", format!("several payments can be meant: {}", ids.join(", ")))
        .hint(NAME_ONE_PAYMENT)
}

/// Replaces the hint to follow the funds, for a payment whose funds cannot be followed.
fn without_trail(error: CliError) -> CliError {
    if error.code == "funds_moved" {
        error.hint("reverse no more than the payee still has: --amount AMOUNT")
    } else {
        error
    }
}

/// Returns what is left of a payment. A retry must repeat the amount of the first attempt, which
/// has changed that.
fn rest_of(
    ctx: &Context,
    session: &Session,
    args: &ReverseArgs,
    token: TokenId,
    id: PaymentId,
) -> CliResult<Amount> {
    // The same users order a whole reversal and a partial one.
    let alike = AdminAction::Reverse { token, originals: vec![id.transaction], trail: Vec::new() };
    if let Some(AdminAction::ReversePart { amount, .. }) =
        earlier_action(ctx, session, &alike, &args.order)?
    {
        return Ok(amount);
    }
    let paid = session.client.payment(id)?;
    let left = paid.amount.0.saturating_sub(paid.refunded.0).saturating_sub(paid.reversed.0);
    // If nothing is left, the ledger's failure says why.
    Ok(if left == 0 { paid.amount } else { Amount(left) })
}

/// Returns the wallets through which `amount` passed in these transactions, the first payer first.
/// `payments` are those of the first transaction that can be meant.
fn path_of(
    session: &Session,
    args: &ReverseArgs,
    evidence: &[ReversalEvidence],
    payments: &[Payment],
    token: TokenId,
    amount: Amount,
) -> CliResult<Vec<WalletId>> {
    let flows: Vec<_> = evidence.iter().map(|it| flows_of(it, token, amount)).collect();
    let mut path = Vec::new();
    for step in 0..=evidence.len() {
        let receiving = step.checked_sub(1).and_then(|at| flows.get(at));
        let paying = flows.get(step);
        let mut wallets: Vec<WalletId> = match receiving {
            Some(flows) => {
                let onward = flows.iter().filter(|[payer, _]| Some(payer) == path.last());
                onward.map(|[_, payee]| *payee).collect()
            }
            None => paying.into_iter().flatten().map(|[payer, _]| *payer).collect(),
        };
        wallets.dedup();
        wallets.retain(|id| paying.is_none_or(|flows| flows.iter().any(|[payer, _]| payer == id)));
        let (named, option) = match (receiving, paying) {
            (None, _) => (args.to.as_ref(), "--to"),
            (_, None) => (args.from.as_ref(), "--from"),
            _ => (None, "--from and --to, one payment at a time"),
        };
        if args.names_payment()
            && let Some(wallet) = payments.first().and_then(|(_, sides)| sides.get(step))
        {
            wallets = vec![*wallet];
        }
        path.push(match (named, wallets.as_slice()) {
            (Some(name), _) => session.book.wallet(name)?,
            (None, [only]) => *only,
            (None, []) => {
                let money = Labels::of(session).money(token, amount);
                let what = format!("{money} did not pass through each of these transactions");
                return Err(CliError::new("reversal_exceeds_payment", what)
                    .hint("each payee must be the next payer; check them: kanjo tx show TX"));
            }
            (None, _) if step <= 1 && payments.len() > 1 => return Err(ambiguous(payments)),
            (None, _) => {
                return Err(CliError::usage(format!(
                    "several wallets moved this amount; use {option}"
                )));
            }
        });
    }
    Ok(path)
}

/// Returns each payer and payee between which a transaction moved at least `amount` of `token`, in
/// order of the payers. Fees do not count, unless `--from` names their receiver.
fn flows_of(evidence: &ReversalEvidence, token: TokenId, amount: Amount) -> Vec<[WalletId; 2]> {
    let mut sums = BTreeMap::<_, u128>::new();
    for posting in evidence.postings.iter().filter(|it| it.token == token) {
        // The ledger does not undo the settlement of a claim.
        if !matches!(posting.kind, PostingKind::Fee | PostingKind::Claim)
            && let Some(payer) = posting.from.wallet()
            && let Some(payee) = posting.to.wallet().filter(|payee| *payee != payer)
        {
            let sum = sums.entry([payer, payee]).or_default();
            *sum = sum.saturating_add(posting.amount.0);
        }
    }
    sums.into_iter().filter(|(_, sum)| *sum >= amount.0).map(|(wallets, _)| wallets).collect()
}

/// Orders one reversal, and prints its outcome unless the output is JSON. Returns that JSON.
fn order_reversal(
    ctx: &Context,
    session: &Session,
    token: TokenId,
    action: AdminAction,
    evidence: Vec<ReversalEvidence>,
    args: &ReverseArgs,
    done: &str,
) -> CliResult<Value> {
    let reversed = action.reversed_transactions();
    let outcome = order(ctx, session, action, evidence, &args.order, None)?;
    let is_done = outcome.record.as_ref().is_some_and(|record| record.status == ActionStatus::Done);
    let (reversals, claims) = if is_done {
        (reversal_records(session, token, &reversed)?, claims_of(session, token, outcome.id)?)
    } else {
        (Vec::new(), Vec::new())
    };
    let originals: Vec<_> = reversed
        .iter()
        .filter(|id| args.originals.iter().any(|it| it.transaction == **id))
        .collect();
    let json =
        outcome.json(json!({ "originals": originals, "reversals": reversals, "claims": claims }));
    if ctx.json {
        return Ok(json);
    }
    outcome.print(ctx, session, done)?;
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
    if is_done && let Some(first) = originals.first() {
        ctx.suggest(&format!("proof reversal {first} --token {}", labels.symbol(token)));
    }
    Ok(json)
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
        match view.map(|view| view.record) {
            Ok(Record::Reversal(record)) => found.push(*record),
            Err(error) if !error.is_not_found() => return Err(error.into()),
            _ => {}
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

/// Reverses `amount` of a zone's order, or else what is left of it.
pub(crate) fn reverse_order(
    ctx: &Context,
    session: &Session,
    settled: &kanjo_client::zones::SettledOrder,
    evidence: ReversalEvidence,
    amount: Option<&str>,
    order: ProposalArgs,
) -> CliResult {
    let id = settled.payment.id;
    let token = settled.payment.token;
    let originals = vec![Original { transaction: id.transaction, payment: Some(id) }];
    let (follow, from, to) = Default::default();
    let args =
        ReverseArgs { originals, token: token.to_string(), follow, amount: None, from, to, order };
    let amount = match amount {
        Some(text) => parse_amount(text, session.proven.denomination(token)?.decimals)?,
        None => rest_of(ctx, session, &args, token, id)?,
    };
    let money = Labels::of(session).money(token, amount);
    let done = bold(&format!("Reversed {money} of order {}.", settled.order.id));
    let action = settled.reversal(amount);
    let json = order_reversal(ctx, session, token, action, vec![evidence], &args, &done);
    ctx.output(&json.map_err(without_trail)?, || {})
}
