//! Range proofs: show that a list of rows is complete. Verified SQL queries rely on them.

use super::access::{Caller, forbidden, no_select};
use super::extract::Query;
use super::proof::{blocking_file, leaf, query_state, row};
use super::record::parse_table;
use super::{Api, ApiResult};
use axum::extract::State;
use kanjo_api::keys::{next_key, previous_key};
use kanjo_api::schema;
use kanjo_http::ApiError;
use kanjo_ledger::Ledger;
use kanjo_node_data::query::proofs::{
    KeyRange, LeafWithPath, ProofAnswer, ProofTarget, RangeLeaves, STATES_MAX,
};
use kanjo_node_data::query::reader::Reader;
use kanjo_proof::file::ProofFile;
use kanjo_proof::proof::{Proof, ProvenRow};
use kanjo_proof::ranges::{ProvenRange, RangesProof};
use kanjo_types::invariant::narrow;
use kanjo_types::record::{PARTITIONS, RowKey};
use kanjo_types::{Hash, Record, Table, codec};
use serde::Deserialize;
use std::sync::Arc;

/// Maximum number of ranges in one proof, counting each partition of a table separately.
const LISTS_MAX: usize = 4 * PARTITIONS;
/// Maximum total size of the records in one proof.
const RECORDS_BYTES_MAX: usize = 16 << 20;
/// Number of records that are copied while the ledger's lock is held.
const COPIED_ROWS_MAX: usize = 128;

#[derive(Debug, Deserialize)]
pub(super) struct RangesQuery {
    of: String,
}

/// Returns a proof of all rows in the given key ranges, with none omitted. `of` is a
/// comma-separated list of `TABLE.FROM.TO`, where the first and last key have 64 hexadecimal digits
/// each.
#[utoipa::path(get, path = "/v1/proofs/ranges", tag = "proofs", operation_id = "prove_ranges",
    params(("of" = String, Query, pattern = "^[a-z_]+([.][0-9a-fA-F]{64}){2}(,[a-z_]+([.][0-9a-fA-F]{64}){2})*$",
        description = "The ranges.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file.")))]
pub(super) async fn ranges(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<RangesQuery>,
) -> ApiResult<ProofFile> {
    let ranges = parse(&query.of)?;
    ranges.iter().try_for_each(|it| caller.check_state_proof(&api, it.table, it.from, it.to))?;
    let hidden = caller.ask(&api, |viewer, rows| {
        ranges.iter().find(|it| !viewer.may_read_range(rows, it.table, it.from, it.to)).copied()
    });
    match hidden {
        Some(KeyRange { table: Table::Rows, .. }) => return Err(no_select()),
        Some(_) => return Err(forbidden("A range may hold only rows of this credential's users.")),
        None => {}
    }
    let answer = query_state(&api, ProofTarget::Ranges(ranges)).await?;
    blocking_file(api, move |reader| Ok(Proof::Ranges(ranges_proof(reader, answer)?))).await
}

/// Completes the answer to a query for ranges with the records.
pub(super) fn ranges_proof(reader: &Reader, answer: ProofAnswer) -> Result<RangesProof, ApiError> {
    let rows: usize = answer.lists.iter().map(|list| list.rows.len()).sum();
    if rows > STATES_MAX {
        return Err(too_large_error(&format!("more than {STATES_MAX} rows")));
    }
    Ok(RangesProof { ranges: proven(reader, answer.lists)?, at: answer.at })
}

fn too_large_error(what: &str) -> ApiError {
    let message = format!("These ranges have {what}: request fewer at a time.");
    ApiError::bad_request(message, "of")
}

/// Parses ranges and splits them at partition boundaries, because each partition has its own tree.
fn parse(text: &str) -> Result<Vec<KeyRange>, ApiError> {
    let wrong = || {
        let message = "Write TABLE.FROM.TO with keys of 64 hexadecimal digits, first and last in \
                        ascending order, and commas between several.";
        ApiError::bad_request(message, "of")
    };
    let mut lists = Vec::new();
    for part in text.split(',') {
        let mut words = part.split('.');
        let (Some(table), Some(from), Some(to), None) =
            (words.next(), words.next(), words.next(), words.next())
        else {
            return Err(wrong());
        };
        let table = parse_table(table)?;
        let from = RowKey(from.parse::<Hash>().map_err(|_| wrong())?);
        let to = RowKey(to.parse::<Hash>().map_err(|_| wrong())?);
        if from > to {
            return Err(wrong());
        }
        lists.extend(by_partition(table, from, to));
        if lists.len() > LISTS_MAX {
            return Err(too_large_error(&format!(
                "more than {LISTS_MAX} lists, one for each partition"
            )));
        }
    }
    Ok(lists)
}

/// Splits a range at partition boundaries. The all-zero and all-one keys are excluded, because they
/// are the tables' bounds.
fn by_partition(table: Table, from: RowKey, to: RowKey) -> impl Iterator<Item = KeyRange> {
    let edge = |partition: u16, fill: u8| {
        let mut key = [fill; 32];
        if let Some(first) = key.first_mut() {
            *first = narrow::<u8, _>(partition << 2, "there are 64 partitions") | (fill & 3);
        }
        RowKey(Hash(key))
    };
    let (lowest, highest) = (next_key(RowKey::MIN), previous_key(RowKey::MAX));
    (from.partition()..=to.partition()).map(move |partition| {
        let from = from.max(edge(partition, 0)).max(lowest);
        let to = to.min(edge(partition, 0xff)).min(highest);
        KeyRange { table, from, to }
    })
}

/// Returns the proven version of a row if the ledger still holds it in memory.
fn in_memory(ledger: &Ledger, table: Table, proven: &LeafWithPath) -> Option<Record> {
    let row = Table::AUXILIARY.contains(&table).then(|| ledger.auxiliary(table))?;
    let row = row.get(&proven.leaf.key).filter(|row| row.hash == proven.leaf.row)?;
    Some(row.record.clone())
}

/// Reads the records of the proven ranges from memory, or else in log order so that each block is
/// read once.
fn proven(reader: &Reader, lists: Vec<RangeLeaves>) -> Result<Vec<ProvenRange>, ApiError> {
    let mut ranges = Vec::with_capacity(lists.len());
    let mut to_read: Vec<(usize, usize, Table, LeafWithPath)> = Vec::new();
    for (number, list) in lists.into_iter().enumerate() {
        let KeyRange { table, from, to } = list.range;
        let rows = list.rows.into_iter().enumerate();
        to_read.extend(rows.map(|(row_index, proven)| (number, row_index, table, proven)));
        let (filter, low, rows) = (None, leaf(list.low), Vec::new());
        ranges.push(ProvenRange { table, from, to, filter, low, rows });
    }
    to_read.sort_by_key(|(.., proven)| proven.location);
    let mut bytes = 0;
    let mut cursor = reader.cursor();
    let mut read: Vec<(usize, usize, ProvenRow)> = Vec::with_capacity(to_read.len());
    let mut to_read = to_read.into_iter();
    while let Some(chunk) = to_read.as_slice().chunks(COPIED_ROWS_MAX).next() {
        let ledger = reader.ledger.read();
        let copies = chunk.iter().map(|(.., table, proven)| in_memory(&ledger, *table, proven));
        let copies: Vec<Option<Record>> = copies.collect();
        drop(ledger);
        for (copy, (number, row_index, table, proven)) in copies.into_iter().zip(&mut to_read) {
            let row = match copy {
                Some(record) => ProvenRow { record, next: proven.leaf.next, path: proven.path },
                None => row(&mut cursor, table, proven)?,
            };
            bytes += codec::to_bytes(&row.record).len();
            if bytes > RECORDS_BYTES_MAX {
                return Err(too_large_error(&format!("more than {RECORDS_BYTES_MAX} bytes")));
            }
            read.push((number, row_index, row));
        }
    }
    read.sort_by_key(|(number, row_index, _)| (*number, *row_index));
    for (number, _, row) in read {
        if let Some(range) = ranges.get_mut(number) {
            range.rows.push(row);
        }
    }
    Ok(ranges)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_split_at_partition_boundaries() {
        let all: Vec<KeyRange> = by_partition(Table::Users, RowKey::MIN, RowKey::MAX).collect();
        assert_eq!(all.len(), PARTITIONS);
        for (partition, range) in (0u16..).zip(&all) {
            assert_eq!(range.from.partition(), partition);
            assert_eq!(range.to.partition(), partition);
            assert!(RowKey::MIN < range.from && range.to < RowKey::MAX);
            // No key lies between two partitions.
            let before = partition.checked_sub(1).and_then(|before| all.get(usize::from(before)));
            assert!(before.is_none_or(|before| next_key(before.to) == range.from));
        }
        let key = RowKey(Hash([9; 32]));
        let one: Vec<KeyRange> = by_partition(Table::Rows, key, key).collect();
        assert_eq!(one, [KeyRange { table: Table::Rows, from: key, to: key }]);
    }

    #[test]
    fn malformed_ranges_are_rejected() {
        let key = "09".repeat(32);
        assert!(parse(&format!("users.{key}.{key},rows.{key}.{key}")).is_ok());
        for wrong in
            ["", "users", "users.1.2", &format!("users.{key}"), &format!("x.{key}.{key}"), ","]
        {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
        let (low, high) = ("00".repeat(32), "ff".repeat(32));
        let much = vec![format!("users.{low}.{high}"); 5].join(",");
        assert!(parse(&much).is_err());
        assert!(parse(&format!("users.{high}.{low}")).is_err());
    }
}
