//! Updates of stored log rows whose columns follow the present state: the status of a payment, the
//! value dates of a token that opens its books, and the symbol of a token that was paid in vain
//! before it existed.
//!
//! They read only the database, because the node may have pruned the blocks of those rows.

use super::database::{Database, bigint, optional, unsigned};
use super::error::{MirrorError, Result};
use super::ledger::DecodedBlock;
use super::log_rows::ReturnRecords;
use super::records::Changes;
use kanjo_api::payments::StoredTransaction;
use kanjo_types::books::BooksRecord;
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind, Postings};
use kanjo_types::record::{Record, Table};
use kanjo_types::{Amount, Date, PaymentId, TokenId, TransactionId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

/// Number of transactions whose postings are held together. Each can have thousands.
const TRANSACTIONS_PER_STEP: usize = 32;

/// Returns the transactions that were refunded or reversed.
pub(super) fn returned(changes: &Changes<'_>) -> BTreeSet<TransactionId> {
    let records = changes.records(Table::Refunds).chain(changes.records(Table::Reversals));
    let original = |record: &Record| match record {
        Record::Refund(refund) => Some(refund.payment.transaction),
        Record::Reversal(reversal) => Some(reversal.original),
        _ => None,
    };
    records.filter_map(original).collect()
}

/// Revises the stored rows for `blocks`, whose records are stored and whose log rows are not yet.
pub(super) fn apply(
    database: &Database,
    blocks: &[DecodedBlock],
    returned: &BTreeSet<TransactionId>,
) -> Result<()> {
    for (row, _) in blocks.iter().flat_map(DecodedBlock::rows) {
        match &row.record {
            _ if row.record.version() > 1 => {}
            Record::Token(token) => {
                let update = "UPDATE kanjo.payment_statuses SET symbol = $2,
                        display_amount = trim_scale(amount * ('1e-' || $3::bigint)::numeric)
                    WHERE symbol IS NULL AND token = $1";
                let (id, decimals) = (i64::from(token.id.0), i64::from(token.decimals));
                database.execute(update, &[&id, &token.symbol, &decimals])?;
            }
            Record::Books(books) => revise_value_dates(database, books)?,
            _ => {}
        }
    }
    let Some(any) = blocks.iter().flat_map(|block| &block.transactions).next() else {
        return Ok(());
    };
    let returned: Vec<String> = returned.iter().map(ToString::to_string).collect();
    returned.chunks(TRANSACTIONS_PER_STEP).try_for_each(|ids| revise_statuses(database, ids, any))
}

/// Moves default value dates to the time zone of the books. The days' bounds are computed here,
/// because the database may have other time zone rules.
fn revise_value_dates(database: &Database, books: &BooksRecord) -> Result<()> {
    let query = "SELECT (extract(epoch FROM min(time)) * 1000)::bigint AS first,
        (extract(epoch FROM max(time)) * 1000)::bigint AS last FROM kanjo.blocks";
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
    for table in ["journal", "payment_statuses"] {
        let update = format!(
            "UPDATE kanjo.{table} SET value_date = {date}
             WHERE token = $1 AND NOT has_own_value_date AND value_date <> {date}"
        );
        database.execute(&update, &[&bigint(books.token.0.into()), &starts])?;
    }
    Ok(())
}

/// Rebuilds postings from the journal, as far as refunds and reversals depend on them.
fn load_postings(database: &Database, ids: &[String]) -> Result<BTreeMap<TransactionId, Postings>> {
    let query = "SELECT transaction_id, token, amount::text, kind = $2 AS is_capture,
            max(wallet) FILTER (WHERE direction = 'debit') AS payer,
            max(wallet) FILTER (WHERE direction = 'credit') AS payee
        FROM kanjo.journal WHERE transaction_id = ANY($1)
        GROUP BY transaction_id, posting, token, amount, kind ORDER BY transaction_id, posting";
    let damaged = || MirrorError::Damaged("a row of the journal");
    let mut all = BTreeMap::<_, Postings>::new();
    for row in database.query(query, &[&ids, &PostingKind::Capture.name()])? {
        let account = |column: &str| match row.try_get::<_, Option<&str>>(column)? {
            Some(wallet) => wallet.parse().map(Account::Balance).map_err(|_| damaged()),
            None => Ok(Account::Clearing),
        };
        let id = row.try_get::<_, &str>("transaction_id")?.parse().map_err(|_| damaged())?;
        let amount = Amount(row.try_get::<_, &str>("amount")?.parse().map_err(|_| damaged())?);
        let token = TokenId(u32::try_from(unsigned(&row, "token")?).map_err(|_| damaged())?);
        let is_capture: bool = row.try_get("is_capture")?;
        let kind = if is_capture { PostingKind::Capture } else { PostingKind::Payment };
        let accounts = AccountPair { from: account("payer")?, to: account("payee")? };
        let posting = Posting::new(kind, token, accounts, amount);
        all.entry(id).or_default().push(posting);
    }
    Ok(all)
}

fn revise_statuses(database: &Database, ids: &[String], any: &StoredTransaction) -> Result<()> {
    let all = load_postings(database, ids)?;
    let returns = ReturnRecords::load(database, all.iter().map(|(id, it)| (*id, it.as_slice())))?;
    // Returns depend only on a transaction's id and postings, so any other supplies the rest.
    let (entry, body) = (any.entry.clone(), any.body.clone());
    let mut original = StoredTransaction { entry, body, postings: Postings::new(), failure: None };
    let (mut payments, mut statuses, mut refunded, mut reversed) = (vec![], vec![], vec![], vec![]);
    for (transaction, postings) in all {
        (original.entry.record.id, original.postings) = (transaction, postings);
        for (number, posting) in (0..).zip(&original.postings) {
            let returns = returns.of(&original, number, posting);
            payments.push(PaymentId { transaction, posting: number }.to_string());
            statuses.push(returns.status(posting.kind, posting.amount).name());
            refunded.push(returns.refunded.0.to_string());
            reversed.push(returns.reversed.0.to_string());
        }
    }
    let update = "UPDATE kanjo.payment_statuses p
        SET status = n.status, refunded = n.refunded, reversed = n.reversed
        FROM unnest($2::text[], $3::text[], $4::text[]::numeric[], $5::text[]::numeric[])
            AS n (id, status, refunded, reversed)
        WHERE p.transaction_id = ANY($1) AND p.id = n.id
            AND (p.refunded, p.reversed) <> (n.refunded, n.reversed)";
    database.execute(update, &[&ids, &payments, &statuses, &refunded, &reversed]).map(drop)
}
