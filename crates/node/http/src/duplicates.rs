//! Names the original of a duplicate: a transaction that failed because its order was paid before.

use kanjo_api::submit::{original_id, taken_external_id};
use kanjo_ledger::state::table::Row as _;
use kanjo_node_data::query::reader::Reader;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::stored::{Location, author_of};
use kanjo_types::{Operation, ResultCode, TransactionBody};

/// Returns the id of the transaction, user or wallet that `body` repeats, given its result and the
/// operation that failed. The original precedes `before`. This may read a block.
///
/// Returns `None` if it is no duplicate, if the original's hold or request has been retired, or if
/// somebody else has paid the request.
pub(super) fn original_of(
    reader: &Reader,
    body: &TransactionBody,
    (result, failed_operation): (ResultCode, Option<u32>),
    before: Location,
) -> Option<String> {
    let index = failed_operation?;
    let (table, key) = match (result, body.operations.get(index as usize)?) {
        (ResultCode::ExternalIdTaken, _) => (Table::ExternalIds, taken_external_id(body, index)?),
        (ResultCode::AlreadyCaptured, Operation::Post { pending, .. }) => {
            (Table::PendingPayments, RowKey::item(pending.0))
        }
        (ResultCode::PaymentRequestPaid, Operation::PayRequest(it)) => {
            (Table::PaymentRequests, RowKey::item(it.request.0))
        }
        _ => return None,
    };
    let at = {
        let ledger = reader.ledger.read();
        let row = ledger.auxiliary(table).get(&key).filter(|it| it.location() < before)?;
        if let Record::ExternalId(original) = &row.record {
            return Some(original_id(original));
        }
        row.location()
    };
    // The payment wrote the last version of its hold or request.
    let block = reader.store.log.read(at.height).ok()?;
    let entry = block.entries.get(at.position as usize)?;
    let is_own = table == Table::PendingPayments || author_of(&entry.raw) == Some(body.author);
    is_own.then(|| entry.record.id.to_string())
}
