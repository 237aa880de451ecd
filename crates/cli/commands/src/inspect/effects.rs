//! The meaning of a proven transaction in money.
//!
//! The proof holds the signed operations and the result, but no postings.
//!
//! # Invariant
//! Money is reported as moved only if the transaction succeeded and the operation itself fixes the
//! amount, or the proven versions of a hold before and after it do. The wallets are in the
//! operation or in a proven hold, in which they never change. All other operations are reported as
//! instructions. An amount is in the payer's token; the payee's is stated only if it is proven.

use super::document::Attachments;
use kanjo_cli_kit::describe::{Labels, operation_text};
use kanjo_cli_kit::output::text::{bold, dim, red};
use kanjo_cli_kit::say;
use kanjo_proof::Fact;
use kanjo_types::journal::{AccountPair, Item, Posting, PostingKind};
use kanjo_types::split::apportion;
use kanjo_types::transaction::{PayRequest, Refund, Split};
use kanjo_types::{Amount, Operation, Receipt, Record, TokenId};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Returns the captures of all that was left, as far as `facts` prove the version of a hold that
/// the transaction wrote and the one before it.
pub(super) fn captures(
    operations: &[Operation],
    receipt: &Receipt,
    facts: &[Fact],
) -> Vec<Posting> {
    let mut versions = BTreeMap::new();
    for fact in facts {
        if let Fact::Version { record, receipt: written, .. } = fact
            && let Record::Pending(hold) = record
        {
            versions.insert((hold.id.0, record.version()), (hold, written == receipt));
        }
    }
    let mut found = Vec::new();
    for (&(id, version), &(hold, is_own)) in &versions {
        let before = match version {
            0 | 1 => Some(Amount::ZERO),
            _ => versions.get(&(id, version - 1)).map(|(earlier, _)| earlier.captured),
        };
        let amount = before.and_then(|before| hold.captured.checked_sub(before));
        let Some(amount) = amount.filter(|it| is_own && *it > Amount::ZERO) else { continue };
        let mut posts = (0u32..).zip(operations).filter(|(_, it)| {
            matches!(it, Operation::Post { pending, .. } if [hold.id, hold.chain].contains(pending))
        });
        // The versions show only the sum of several captures in one transaction.
        if let (Some((operation, Operation::Post { amount: None, .. })), None) =
            (posts.next(), posts.next())
        {
            let accounts = AccountPair::balances(hold.from, hold.to);
            let capture = Posting::new(PostingKind::Capture, hold.token, accounts, amount);
            let capture = capture.with_reference(&hold.reference).with_item(Item::Pending(hold.id));
            found.push(Posting { operation, ..capture });
        }
    }
    found
}

/// Returns the movements of the operation with this index, including its `captures`.
fn movements_at(
    index: usize,
    operation: &Operation,
    captures: &[Posting],
    labels: &Labels<'_>,
) -> Vec<Posting> {
    let mut movements = movements_of(operation, labels);
    movements.extend(captures.iter().filter(|it| it.operation as usize == index).cloned());
    movements
}

/// Returns the movements that an operation certainly makes if it succeeds, without their fees.
fn movements_of(operation: &Operation, labels: &Labels<'_>) -> Vec<Posting> {
    let posting = |kind, token, (from, to), amount| {
        Posting::new(kind, token, AccountPair::balances(from, to), amount)
    };
    if let &Operation::Split(Split { token, from, amount: Some(total), ref parts, ref reference }) =
        operation
    {
        let paid = parts.iter().zip(apportion(total, parts).unwrap_or_default());
        let paid = paid.filter(|(_, amount)| *amount > Amount::ZERO);
        let paid = paid.map(|(part, it)| posting(PostingKind::Split, token, (from, part.to), it));
        return paid.map(|it| it.with_reference(reference)).collect();
    }
    Vec::from_iter(match *operation {
        Operation::Refund(Refund { token, from, to, amount, ref reference, .. }) => {
            Some(posting(PostingKind::Refund, token, (from, to), amount).with_reference(reference))
        }
        Operation::PayRequest(PayRequest { request, token, from, to, amount }) => {
            let payment = posting(PostingKind::Payment, token, (from, to), amount);
            Some(payment.with_item(Item::Request(request)))
        }
        Operation::Post { pending, amount: Some(amount), .. } => labels.hold(pending).map(|hold| {
            let capture = posting(PostingKind::Capture, hold.token, (hold.from, hold.to), amount);
            capture.with_reference(&hold.reference).with_item(Item::Pending(pending))
        }),
        _ => Posting::implied_by(0, operation),
    })
}

/// Returns the hold or request that a movement settles: its kind in words, and its id.
fn item_of(posting: &Posting) -> Option<(&'static str, String)> {
    match posting.item? {
        Item::Pending(id) => Some(("of hold", id.to_string())),
        Item::Request(id) => Some(("for request", id.to_string())),
        _ => None,
    }
}

/// Returns the proven movements as JSON. Symbols, decimals and the payee's token are null unless
/// they are proven too.
pub(super) fn movements(
    operations: &[Operation],
    receipt: &Receipt,
    Attachments { captures, payees, .. }: &Attachments,
    labels: &Labels<'_>,
) -> Value {
    let one = |index: usize, it: Posting| {
        let (symbol, decimals) = labels.token(it.token).map(|it| (it.symbol, it.decimals)).unzip();
        let payee_token = payees.token_of(&it, receipt);
        let payee_symbol = payee_token.and_then(|it| labels.token(it)).map(|it| it.symbol);
        json!({
            "operation": index, "kind": it.kind, "from": it.from.wallet(), "to": it.to.wallet(),
            "token": it.token, "symbol": symbol, "decimals": decimals, "amount_minor": it.amount,
            "payee_token": payee_token, "payee_symbol": payee_symbol,
            "reference": it.reference, "item": item_of(&it).map(|(_, id)| id),
        })
    };
    let done = operations.iter().enumerate().filter(|_| receipt.result.is_ok());
    done.flat_map(|(index, it)| {
        movements_at(index, it, captures, labels).into_iter().map(move |it| one(index, it))
    })
    .collect()
}

fn movement_text(posting: &Posting, payee_token: Option<TokenId>, labels: &Labels<'_>) -> String {
    let verb = match posting.kind {
        PostingKind::Issue => "issued",
        PostingKind::Redeem => "redeemed",
        PostingKind::Refund => "refunded",
        PostingKind::Capture => "captured",
        _ => "paid",
    };
    let mut text = format!("{verb} {}", bold(&labels.money(posting.token, posting.amount)));
    for (way, account) in [("from", posting.from), ("to", posting.to)] {
        text.extend(account.wallet().map(|wallet| format!(" {way} {}", labels.wallet(wallet))));
    }
    text.extend(item_of(posting).map(|(kind, id)| format!(" {kind} {id}")));
    let got = payee_token.filter(|it| *it != posting.token);
    let got = got.map(|token| bold(&labels.money(token, posting.amount)));
    text.extend(got.map(|money| format!(", received as {money} at another bank")));
    if posting.reference.is_empty() { text } else { format!("{text}, {:?}", posting.reference) }
}

/// Describes an operation whose amounts could be taken for payments that the proof does not show.
fn unquantified_text(operation: &Operation, labels: &Labels<'_>) -> Option<String> {
    let signed = || instruction_text(operation, labels);
    Some(match operation {
        // The proof of a hold may be of any age, so its amounts say nothing about this capture.
        Operation::Post { pending, amount: None, .. } => {
            let wallets = labels.hold(*pending).map(|hold| {
                format!(" from {} to {}", labels.wallet(hold.from), labels.wallet(hold.to))
            });
            format!("captured all that was left of hold {pending}{}", wallets.unwrap_or_default())
        }
        Operation::Split(_) => format!("paid, but the total is not shown: {}", signed()),
        Operation::RequestPayment(_) => format!("requested, not paid: {}", signed()),
        _ => return None,
    })
}

/// Describes what was signed, in text that cannot move the cursor or turn the line around.
fn instruction_text(operation: &Operation, labels: &Labels<'_>) -> String {
    let mut operation = operation.clone();
    // The ledger verifies evidence only when it executes the reversal.
    if let Operation::Action { evidence, .. } | Operation::ApproveAction { evidence, .. } =
        &mut operation
    {
        evidence.clear();
    }
    let escape = |it: char| match it {
        '"' | '\'' | '\\' => it.to_string(),
        _ => it.escape_debug().to_string(),
    };
    operation_text(&operation, labels).chars().map(escape).collect()
}

/// Prints what each operation did, or that none had any effect.
pub(super) fn print(
    operations: &[Operation],
    receipt: &Receipt,
    Attachments { captures, payees, .. }: &Attachments,
    labels: &Labels<'_>,
) {
    if !receipt.result.is_ok() {
        say!("  {} with {}: no money moved", red("FAILED"), receipt.result.code());
        operations.iter().for_each(|it| say!("  not done: {}", instruction_text(it, labels)));
        return say!();
    }
    let mut is_token_unproven = false;
    for (index, operation) in operations.iter().enumerate() {
        let prefix = match operation {
            Operation::Reserve(_) | Operation::IncreaseHold { .. } => "set aside, not paid",
            Operation::Schedule(_) => "scheduled, not paid",
            _ => "instruction",
        };
        let movements = movements_at(index, operation, captures, labels);
        for posting in &movements {
            let payee_token = payees.token_of(posting, receipt);
            is_token_unproven |= payee_token.is_none() && posting.to.wallet().is_some();
            say!("  {}", movement_text(posting, payee_token, labels));
        }
        if movements.is_empty() {
            let text = unquantified_text(operation, labels);
            say!(
                "  {}",
                text.unwrap_or_else(|| format!(
                    "{prefix}: {}",
                    instruction_text(operation, labels)
                ))
            );
        }
    }
    if operations.iter().any(|it| matches!(it, Operation::Split(Split { amount: None, .. }))) {
        say!("  To prove the amounts: kanjo statement WALLET --token SYMBOL --proof FILE");
    }
    if is_token_unproven {
        say!("  This shows the payer's token. A payee at another bank gets that bank's, at par.");
    }
    let rest =
        "A statement proves fees, what an instruction moved, and later refunds or reversals.";
    say!("  {}\n", dim(rest));
}
