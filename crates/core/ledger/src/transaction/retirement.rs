//! Retirement by sampled eviction: a new row takes the slot of one that finished long ago, so the
//! state grows with live and recent rows, not with history.
//!
//! Only execution applies this rule. The block names the retired row, so crash recovery, snapshots
//! and the SQL server need not know it, and the state root covers the result.
//!
//! # Invariants
//! - The choice depends only on the rows, the transaction and the block time.
//! - A row is never retired in the block that finished it, nor by a transaction that writes it.
//! - An item stays while a user table holds its id, so a foreign key never loses its target.
//! - No rule permits more because a row is absent than because it is finished. Reversals, refunds
//!   and external ids are what prevents a repeat, so they are never retired.

use crate::state::State;
use crate::state::relations::mentioned_items;
use crate::state::table::{Leaves as _, Row as _, Slot};
use crate::transaction::write_set::WriteSet;
use kanjo_types::invariant::narrow;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::RetiredRow;
use std::cell::OnceCell;
use std::collections::BTreeSet;

/// The number of slots that a new row examines. A partition grows only if none can be reused,
/// which is rare once a third can.
const SAMPLES: u32 = 32;
/// The least time for which a deleted row outlives the replay window, in milliseconds. A condition
/// sees a deletion only until then, and an SQL transaction lasts up to five minutes.
const DELETED_ROW_MIN_MS: u64 = 600_000;

/// Returns the slots that a new row examines in a partition of `rows` rows.
fn sampled_slots(key: RowKey, rows: u32) -> impl Iterator<Item = u32> {
    let words = key.0.0.as_chunks::<8>().0.iter();
    let mut state = words.fold(0, |seed, word| seed ^ u64::from_le_bytes(*word));
    (1..=rows.min(SAMPLES)).map(move |slot| {
        // Knuth's linear congruential generator.
        state = state.wrapping_mul(6_364_136_223_846_793_005);
        state = state.wrapping_add(1_442_695_040_888_963_407);
        let sample: u32 = narrow(((state >> 32) * u64::from(rows)) >> 32, "it is below `rows`");
        if rows <= SAMPLES { slot } else { 1 + sample }
    })
}

/// Chooses the rows that the new rows of one transaction retire.
pub(crate) struct SlotChooser<'a> {
    write_set: &'a WriteSet,
    time_ms: u64,
    /// The items whose ids the transaction writes to user tables.
    mentioned: OnceCell<BTreeSet<(Table, RowKey)>>,
}

impl<'a> SlotChooser<'a> {
    pub(crate) fn new(write_set: &'a WriteSet, time_ms: u64) -> Self {
        Self { write_set, time_ms, mentioned: OnceCell::new() }
    }

    /// Returns the row whose slot a new row with `key` takes, if any.
    pub(crate) fn choose(&self, state: &State, table: Table, key: RowKey) -> Option<RetiredRow> {
        if !table.retires_rows() {
            return None;
        }
        let before_ms = self.time_ms.checked_sub(state.retention_ms(table))?;
        let (rows, partition) = (state.auxiliary(table), key.partition());
        let slots = sampled_slots(key, rows.rows_in(partition));
        let mut old =
            slots.filter_map(|slot| rows.finished_before(Slot { partition, slot }, before_ms));
        let row = old.find(|row| !self.is_needed(state, (table, row.key)))?;
        Some(RetiredRow { key: row.key, at: row.location() })
    }

    fn is_needed(&self, state: &State, row: (Table, RowKey)) -> bool {
        let writes = &self.write_set.auxiliary;
        let mentioned = || writes.iter().flat_map(|(_, record)| mentioned_items(record)).collect();
        writes.position(&row).is_some()
            || state.indexes.is_mentioned(row)
            || self.mentioned.get_or_init(mentioned).contains(&row)
    }
}

impl State {
    /// Returns the time for which a finished row of `table` stays at least, in milliseconds. It
    /// covers every repeat of the transaction that finished it.
    fn retention_ms(&self, table: Table) -> u64 {
        // No rule reads a receipt or an emptied packet, and there is one for every call or block.
        if matches!(table, Table::EvmReceipts | Table::ChannelPackets) {
            return 0;
        }
        let least_ms = if table == Table::Rows { DELETED_ROW_MIN_MS } else { 0 };
        self.settings.replay_window_ms + self.settings.idempotency_window_ms.max(least_ms)
    }
}
