//! Charges the large values that a statement computes, for as long as they exist.
//!
//! Each is within the limit for one value, but a statement can hold many at once, as operands or in
//! registers. Weak references show which still exist. They are checked whenever their total has
//! doubled, so the charge is at least half of the true size.

use super::Context;
use super::buffer::Memory;
use kanjo_sql_types::{Datum, Result};
use std::sync::Arc;

/// Smaller values are not tracked. Their number is bounded by the size of the statement.
const TRACKED_BYTES_MIN: usize = 4 << 10;
/// The total below which nothing is checked.
const UNCHECKED_BYTES_MAX: usize = 1 << 20;

/// Returns whether a value still exists.
type Probe = Box<dyn Fn() -> bool + Send>;

#[derive(Default)]
pub(super) struct LargeValues {
    values: Vec<(Probe, usize)>,
    /// The total size of `values`, now and after the last check.
    bytes: usize,
    checked_bytes: usize,
    memory: Option<Memory>,
}

fn probe<T: ?Sized + Send + Sync + 'static>(value: &Arc<T>) -> Probe {
    let value = Arc::downgrade(value);
    Box::new(move || value.strong_count() > 0)
}

impl Context<'_> {
    /// Notes a value that was just computed, and returns it. Fails with 53200.
    pub(super) fn track(&mut self, value: Datum) -> Result<Datum> {
        let bytes = value.heap_bytes();
        let probe = match &value {
            _ if bytes < TRACKED_BYTES_MIN => return Ok(value),
            Datum::Text(text) | Datum::Bpchar(text) => probe(text),
            Datum::Bytes(bytes) => probe(bytes),
            Datum::Jsonb(json) => probe(json),
            Datum::Array(array) => probe(array),
            Datum::Record(record) => probe(record),
            _ => return Ok(value),
        };
        let mut memory = self.memory();
        let large = &mut self.state.large_values;
        large.values.push((probe, bytes));
        large.bytes += bytes;
        if large.bytes > 2 * large.checked_bytes + UNCHECKED_BYTES_MAX {
            self.env.check_interrupt()?;
            large.values.retain(|(exists, _)| exists());
            large.bytes = large.values.iter().map(|(_, bytes)| bytes).sum();
            (large.checked_bytes, large.memory) = (large.bytes, None);
            // A lone expression cannot keep a charge, but must be within the limit too.
            self.env.reserve_memory(large.bytes)?;
            self.env.release_memory(large.bytes);
            memory.grow(large.bytes)?;
            large.memory = Some(memory);
        }
        Ok(value)
    }
}
