//! A transaction's own payments in its reads of the ledger's tables.
//!
//! The payments are made at commit. Until then the node computes the resulting balances in a dry
//! run, so that fees, credit lines and claims follow the ledger's rules and not a copy of them.
//!
//! # Invariant
//! A read shows the transaction's earlier payments, or fails.

use super::cursor::batched;
use super::keys::Range;
use super::read_rows::StateReader;
use super::rows::{Dependency, RowTable};
use super::scope::{Scope, ask_node, scope_of};
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::session::transaction::{idempotency, result_error};
use kanjo_api::dry_run::{DRY_RUN_OPERATIONS_MAX, DryRun, DryRunBalance, DryRunRequest};
use kanjo_client::ClientError;
use kanjo_mvcc::{Content, Version};
use kanjo_sql_engine::catalog::{self, Cursor, Row, ScanRequest};
use kanjo_sql_types::Environment;
use kanjo_types::record::{RowKey, StateExtra, Table};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, Hash, Operation};
use std::sync::Arc;

/// Tables that no transfer writes to, within a bank or to another.
const UNAFFECTED: [Table; 13] = [
    Table::Users,
    Table::Wallets,
    Table::Authorities,
    Table::Actions,
    Table::Freezes,
    Table::Suspensions,
    Table::Closures,
    Table::WalletBanks,
    Table::Attributes,
    Table::Labels,
    Table::ExternalIds,
    Table::PendingPayments,
    Table::PaymentRequests,
];
/// The columns that are unknown before the commit, besides those that are read from the log.
const RECORDED_COLUMNS: [&str; 4] = ["version", "height", "position", "record_hash"];
/// The number of leading columns that identify a balance: wallet and token.
const KEY_COLUMNS: usize = 2;

fn has_only_transfers(scope: &Scope) -> bool {
    scope.writes.operations().all(|operation| {
        matches!(operation, Operation::Transfer { .. } | Operation::ValueDate { .. })
    })
}

fn not_shown(name: &str) -> SqlError {
    let message = format!("kanjo.{name} cannot show this transaction's payments before its commit");
    SqlError::not_supported(message).hint(
        "Read it before the first payment, or after COMMIT. Only balances and wallet_states show \
         uncommitted payments, and not those of zones.",
    )
}

/// Fails if the transaction's payments may change `table`, or the log if that is `None`.
pub(super) fn check_unaffected(scope: &Scope, table: Option<Table>, name: &str) -> Result<()> {
    let is_unaffected = |table| UNAFFECTED.contains(&table) && has_only_transfers(scope);
    match scope.writes.payments() == 0 || table.is_some_and(is_unaffected) {
        true => Ok(()),
        false => Err(not_shown(name)),
    }
}

/// Fails if the transaction may have created a token, as `kanjo.mirror_token` does.
pub(super) fn check_no_new_tokens(scope: &Scope) -> Result<()> {
    if has_only_transfers(scope) { Ok(()) } else { Err(not_shown("tokens")) }
}

/// Runs the transaction's payments on the node, once for each statement.
fn dry_run<'a>(scope: &'a Scope, name: &str, env: &dyn Environment) -> Result<&'a DryRun> {
    if let Some(done) = scope.dry_run.get() {
        return Ok(done);
    }
    let (Some(client), Some(author), true) =
        (scope.storage.client.clone(), scope.user, has_only_transfers(scope))
    else {
        return Err(not_shown(name));
    };
    let operations = scope.writes.operations().take(DRY_RUN_OPERATIONS_MAX + 1).cloned();
    let request = DryRunRequest { author, operations: operations.collect() };
    if request.operations.len() > DRY_RUN_OPERATIONS_MAX {
        let message = format!(
            "kanjo.{name} cannot show more than {DRY_RUN_OPERATIONS_MAX} uncommitted payments"
        );
        return Err(SqlError::new(code::LIMIT_EXCEEDED, message)
            .hint("Read it before the first payment, or after COMMIT."));
    }
    let key = scope.writes.idempotency_key.clone();
    let done = ask_node(env, move || {
        // Otherwise a repeat would count its payments twice, or report a lack of funds.
        key.map_or(Ok(()), |key| idempotency::check_unused(&client, author, &key))?;
        client.dry_run(&request).map_err(|error| {
            let is_invalid = matches!(error, ClientError::Refused { status: 400 | 422, .. });
            let code = if is_invalid { code::BAD_VALUE } else { code::UNAVAILABLE };
            SqlError::new(code, format!("cannot try this transaction's payments: {error}"))
        })
    })??;
    if !done.result.is_ok() {
        return Err(result_error(done.result, "a payment of this transaction would fail"));
    } else if !done.is_complete {
        return Err(not_shown(name));
    }
    record_fees(scope, &done);
    Ok(scope.dry_run.get_or_init(|| done))
}

/// Adds the rules that decided the fees to the read set. A token's row also changes with its
/// supply, so the usual case of no fee is stated more exactly.
fn record_fees(scope: &Scope, done: &DryRun) {
    let Some(reads) = &scope.reads else { return };
    let reads = &mut reads.lock().ledger;
    for movement in &done.movements {
        let token = RowKey::token(movement.token);
        let cause = scope.writes.operations().nth(movement.operation as usize);
        match (cause, movement.fee == Amount::ZERO) {
            (Some(&Operation::Transfer { token, from, amount, .. }), true) => {
                reads.add_free_payment(from, token, amount);
            }
            _ => reads.add(Table::Tokens, "tokens", &[(token, token)]),
        }
    }
}

/// Scans the key ranges of `balances` or `wallet_states`, as the transaction's payments leave them.
pub(super) fn scan(
    table: &dyn catalog::Table,
    definition: &'static RowTable,
    ranges: &[Range],
    request: ScanRequest<'_>,
    env: &dyn Environment,
) -> Result<Box<dyn Cursor>> {
    let (scope, mut is_read) = (scope_of(env)?, request.columns.to_vec());
    is_read.iter_mut().take(KEY_COLUMNS).for_each(|is_read| *is_read = true);
    let is_known = definition.columns.iter().zip(&is_read).map(|(column, is_read)| {
        *is_read && column.needs != Dependency::Log && !RECORDED_COLUMNS.contains(&column.name)
    });
    let is_known: Vec<bool> = is_known.collect();
    let mut reader = StateReader::new(definition, &is_known, Arc::clone(scope), env);
    let mut changed: Vec<Row> = Vec::new();
    for planned in &dry_run(scope, definition.name, env)?.balances {
        let DryRunBalance { wallet, token, balance, reserved, overdraft, claims, previous } =
            *planned;
        let key = RowKey::wallet_state(wallet, token);
        if !ranges.iter().any(|(from, to)| (from..=to).contains(&&key)) {
            continue;
        }
        // The dry run was on the newest state, which may be later than the snapshot.
        let stored = scope.snapshot.get(Table::WalletStates, &key).sql()?;
        if stored.map_or(Hash::ZERO, |it| it.hash) != previous {
            return Err(result_error(kanjo_types::ResultCode::StateChanged, ""));
        }
        let extra = StateExtra { reserved, overdraft, claims, ..StateExtra::default() };
        let nowhere = Location { height: 0, position: 0 };
        let version = Version::new(0, Hash::ZERO, nowhere, Content::state(balance, Some(&extra)));
        changed.push(reader.row(&key, &version, None, env)?);
    }
    let mut stored = Some(table.scan(ScanRequest { columns: &is_read, ..request }, env)?);
    let fill = move |env: &dyn Environment| {
        let Some(cursor) = &mut stored else { return Ok(None) };
        let Some(row) = cursor.next_row(env)? else {
            stored = None;
            return Ok(Some(std::mem::take(&mut changed)));
        };
        let is_replaced = changed.iter().any(|it| it.get(..KEY_COLUMNS) == row.get(..KEY_COLUMNS));
        Ok(Some(if is_replaced { Vec::new() } else { vec![row] }))
    };
    Ok(batched(fill, |row, _| Ok(Some(row))))
}
