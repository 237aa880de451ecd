//! Updates of stored log rows whose columns follow the present state: the status of a payment, the
//! value dates of a token that opens its books, and the symbol of a token that was paid in vain
//! before it existed.
//!
//! They read only the database, because the node may have pruned the blocks of those rows.

use super::database::{Database, bigint, optional};
use super::error::Result;
use super::ledger::DecodedBlock;
use super::records::Changes;
use kanjo_api::payments::Returns;
use kanjo_types::books::BooksRecord;
use kanjo_types::journal::PostingKind;
use kanjo_types::record::{Record, Table};
use kanjo_types::{Date, TransactionId};
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

/// Returns the transactions that were refunded or reversed.
pub(super) fn returned(changes: &Changes<'_>) -> BTreeSet<TransactionId> {
    let records = changes.records(Table::Refunds);
    let original = |record: &Record| match record {
        Record::Refund(refund) => Some(refund.payment.transaction),
        _ => None,
    };
    records.filter_map(original).collect()
}

/// Revises the stored rows for `blocks`, whose records are stored and whose log rows are not yet.
pub(super) fn apply(
    database: &Database,
    blocks: &[DecodedBlock],
    changes: &Changes<'_>,
) -> Result<()> {
    for (row, _) in blocks.iter().flat_map(DecodedBlock::rows) {
        match &row.record {
            _ if row.record.version() > 1 => {}
            Record::Token(token) => {
                let update = &database.schemas.adapt(
                    "UPDATE kanjo.payment_statuses SET symbol = $2,
                        display_amount = amount_minor * ('1e-' || $3::bigint)::numeric
                    WHERE symbol IS NULL AND token = $1",
                );
                let (id, decimals) = (i64::from(token.id.0), i64::from(token.decimals));
                database.execute(update, &[&id, &token.symbol, &decimals])?;
            }
            Record::Books(books) => revise_value_dates(database, books)?,
            _ => {}
        }
    }
    revise_statuses(database, changes)
}

/// Moves default value dates to the time zone of the books. The days' bounds are computed here,
/// because the database may have other time zone rules.
fn revise_value_dates(database: &Database, books: &BooksRecord) -> Result<()> {
    let query = &database.schemas.adapt(
        "SELECT (extract(epoch FROM min(time)) * 1000)::bigint AS first,
        (extract(epoch FROM max(time)) * 1000)::bigint AS last FROM kanjo.blocks",
    );
    let Some(row) = database.query(query, &[])?.pop() else { return Ok(()) };
    let Some((first_ms, last_ms)) = optional(&row, "first")?.zip(optional(&row, "last")?) else {
        return Ok(());
    };
    let zone = books.zone();
    let first = Date::at(first_ms, &zone);
    let later = (1..).map_while(|days| first.plus_days(days)).map(|date| date.start_ms(&zone));
    let starts = later.take_while(|start_ms| *start_ms <= last_ms);
    let starts: Vec<_> =
        starts.map(|ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms)).collect();
    let date = format!("date '{first}' + width_bucket(time, $2::timestamptz[])");
    for table in ["journal", "payment_statuses"].map(|it| database.schemas.builtin(it)) {
        let update = format!(
            "UPDATE {table} SET value_date = {date}
             WHERE token = $1 AND NOT has_own_value_date AND value_date <> {date}"
        );
        database.execute(&update, &[&bigint(books.token.0.into()), &starts])?;
    }
    Ok(())
}

/// Copies the changed rows of `refunds` to the statuses of their payments.
fn revise_statuses(database: &Database, changes: &Changes<'_>) -> Result<()> {
    let (mut ids, mut payments, mut statuses) = (vec![], vec![], vec![]);
    let (mut refunded, mut reversed) = (vec![], vec![]);
    for record in changes.records(Table::Refunds) {
        let Record::Refund(it) = record else { continue };
        let returns = Returns::of(record);
        ids.push(it.payment.transaction.to_string());
        payments.push(it.payment.to_string());
        statuses.push(returns.status(PostingKind::Payment, it.paid).name());
        refunded.push(returns.refunded.0.to_string());
        reversed.push(returns.reversed.0.to_string());
    }
    if ids.is_empty() {
        return Ok(());
    }
    // The row does not say whether the payment was a capture, which matters if all of it stands.
    let update = &database.schemas.adapt(
        "UPDATE kanjo.payment_statuses p
        SET status = CASE WHEN n.status = 'paid' AND p.kind = 'capture' THEN 'captured'
                ELSE n.status END,
            refunded_minor = n.refunded, reversed_minor = n.reversed
        FROM unnest($2::text[], $3::text[], $4::text[]::numeric[], $5::text[]::numeric[])
            AS n (id, status, refunded, reversed)
        WHERE p.transaction_id = ANY($1) AND p.id = n.id
            AND ((p.refunded_minor, p.reversed_minor) <> (n.refunded, n.reversed)
                OR n.status = 'returned')",
    );
    database.execute(update, &[&ids, &payments, &statuses, &refunded, &reversed]).map(drop)
}
