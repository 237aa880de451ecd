//! The meaning of a proven transaction in money.
//!
//! The proof holds the signed operations and the result, but no postings.
//!
//! # Invariant
//! Money is reported as moved only if the transaction succeeded and the operation itself names the
//! wallets and the amount. All other operations are reported as instructions.

use kanjo_cli_kit::describe::{Labels, operation_text};
use kanjo_cli_kit::output::text::{bold, dim, red};
use kanjo_cli_kit::say;
use kanjo_types::journal::{Account, Posting, PostingKind};
use kanjo_types::{Operation, Receipt};
use serde_json::{Value, json};

/// Returns the movement that an operation certainly makes if it succeeds, without its fee.
fn movement(operation: &Operation) -> Option<Posting> {
    let Operation::Refund { token, from, to, amount, reference, .. } = operation else {
        return Posting::implied_by(0, operation);
    };
    let accounts = (Account::Balance(*from), Account::Balance(*to));
    Some(Posting::new(PostingKind::Refund, *token, accounts, *amount).with_reference(reference))
}

/// Returns the proven movements as JSON. Symbol and decimals are null unless they are proven too.
pub(super) fn movements(operations: &[Operation], receipt: &Receipt, labels: &Labels<'_>) -> Value {
    let one = |(index, operation): (usize, &Operation)| {
        let it = movement(operation).filter(|_| receipt.result.is_ok())?;
        let (symbol, decimals) = labels.token(it.token).map(|it| (it.symbol, it.decimals)).unzip();
        Some(json!({
            "operation": index, "kind": it.kind, "from": it.from.wallet(), "to": it.to.wallet(),
            "token": it.token, "symbol": symbol, "decimals": decimals, "amount": it.amount,
            "reference": it.reference,
        }))
    };
    operations.iter().enumerate().filter_map(one).collect()
}

fn movement_text(posting: &Posting, labels: &Labels<'_>) -> String {
    let verb = match posting.kind {
        PostingKind::Issue => "issued",
        PostingKind::Redeem => "redeemed",
        PostingKind::Refund => "refunded",
        _ => "paid",
    };
    let mut text = format!("{verb} {}", bold(&labels.money(posting.token, posting.amount)));
    for (way, account) in [("from", posting.from), ("to", posting.to)] {
        text.extend(account.wallet().map(|wallet| format!(" {way} {}", labels.wallet(wallet))));
    }
    if posting.reference.is_empty() { text } else { format!("{text}, {:?}", posting.reference) }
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
pub(super) fn print(operations: &[Operation], receipt: &Receipt, labels: &Labels<'_>) {
    if !receipt.result.is_ok() {
        say!("  {} with {}: no money moved", red("FAILED"), receipt.result.code());
        operations.iter().for_each(|it| say!("  not done: {}", instruction_text(it, labels)));
        return say!();
    }
    for operation in operations {
        let prefix = match operation {
            Operation::Reserve { .. } => "set aside, not paid",
            Operation::Schedule { .. } => "scheduled, not paid",
            _ => "instruction",
        };
        match movement(operation) {
            Some(posting) => say!("  {}", movement_text(&posting, labels)),
            None => say!("  {prefix}: {}", instruction_text(operation, labels)),
        }
    }
    let rest =
        "A statement proves fees, what an instruction moved, and later refunds or reversals.";
    say!("  {}\n", dim(rest));
}
