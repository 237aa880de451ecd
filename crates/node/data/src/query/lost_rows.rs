//! Finds the rows of the state that a lost block created, so that the index can still list them.

use crate::persist::blocks::HistoryError;
use crate::persist::index_keys::{Group, first_seen_items};
use crate::persist::snapshot::SnapshotError;
use crate::query::history::BlockCursor;
use crate::query::reader::Reader;
use crate::query::trial_balance::scan;
use kanjo_api::history::{LinkedVersion, VersionLink, walk_back};
use kanjo_ledger::State;
use kanjo_ledger::state::table::Row as _;
use kanjo_replica::history::Absence;
use kanjo_store::index::{Index, IndexEntry, IndexError};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::Location;

/// Returns the entries that `index`, which covers the earlier blocks, needs in the place of the
/// block at height `lost`. It scans the state. It fails while a version that it needs is not final.
pub fn index_entries(
    reader: &Reader,
    index: &Index,
    lost: u64,
) -> Result<Vec<IndexEntry>, SnapshotError> {
    let mut entries = Vec::new();
    let mut changed = Vec::new();
    let mut join = |group: Group<'_>, member, is_first: bool, at: Location| {
        if at.height >= lost && !is_later(is_first, at, lost) {
            entries.push(IndexEntry::GroupMember { group: group.id(), member });
        }
    };
    scan(reader, State::users, RowKey::MIN, |_, users| {
        users.iter().for_each(|it| {
            join(Group::Sponsor(it.sponsor), it.id.0, it.version == 1, it.location())
        });
        true
    });
    scan(reader, State::wallets, RowKey::MIN, |_, wallets| {
        wallets
            .iter()
            .for_each(|it| join(Group::Owner(it.owner), it.id.0, it.version == 1, it.location()));
        true
    });
    for table in Table::AUXILIARY {
        scan(
            reader,
            |it| it.auxiliary(table),
            RowKey::MIN,
            |_, rows| {
                let rows = rows
                    .iter()
                    .filter(|it| !is_later(it.record.version() == 1, it.location(), lost));
                for row in rows.filter(|it| it.location().height >= lost) {
                    // Its number in its transaction is unknown, and only has to be unique.
                    let (mut items, number) = (Vec::new(), changed.len().try_into().unwrap_or(0));
                    let position =
                        if row.location().height == lost { row.location().position } else { 0 };
                    first_seen_items(&row.record, position, number, &mut items);
                    changed.extend(
                        (!items.is_empty()).then(|| (table, row.key, row.location(), items)),
                    );
                }
                true
            },
        );
    }
    // Oldest first, which gives the newest versions time to become final.
    changed.sort_by_key(|(_, _, at, _)| *at);
    let mut cursor = BlockCursor::new(&reader.store.log);
    for (table, key, at, items) in changed {
        // The entries of an order describe one version of a reused row, not the row.
        let is_order = [Table::ZonePackets, Table::ZoneReceipts].contains(&table);
        if at.height == lost
            || (!is_order
                && may_have_version_in(lost, &mut cursor, VersionLink::new(table, key, at))?)
        {
            for item in items {
                entries.extend((is_order || !is_listed(index, &item)?).then_some(item));
            }
        }
    }
    Ok(entries)
}

/// Returns whether a row was created after the lost block. A first version that is not final may
/// still be rolled back, and the indexer will see it.
fn is_later(is_first: bool, at: Location, lost: u64) -> bool {
    is_first && at.height > lost
}

/// Follows a row's versions back from one that is after the lost block.
fn may_have_version_in(
    lost: u64,
    cursor: &mut BlockCursor<'_>,
    newest: VersionLink,
) -> Result<bool, HistoryError> {
    let previous_height = |version: &LinkedVersion| version.previous.map(|it| it.at.height);
    let is_last = |version: &LinkedVersion| previous_height(version) <= Some(lost);
    match walk_back(newest, |link| cursor.version(link), is_last) {
        Ok(last) => Ok(last.as_ref().and_then(previous_height) == Some(lost)),
        // A later lost block gets its own entries.
        Err(HistoryError::Absent(_, Absence::Lost)) => Ok(false),
        Err(error) => Err(error),
    }
}

fn is_listed(index: &Index, entry: &IndexEntry) -> Result<bool, IndexError> {
    let IndexEntry::RowOfSubject { subject, table, key, .. } = entry else { return Ok(false) };
    let mut after = None;
    loop {
        let page = index.rows_of(subject, *table, 4_096, after)?;
        after = page.last().map(|(at, _)| *at);
        if after.is_none() || page.iter().any(|(_, listed)| listed == key) {
            return Ok(after.is_some());
        }
    }
}
