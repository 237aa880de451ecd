//! Events, derived from the final blocks. Polling, live streams and streams that catch up all read
//! them here, so no handover between sources can lose or repeat one.
//!
//! # Invariants
//! - An event's id depends only on the ledger: its part follows from the numbers of its postings
//!   and orders, not from what a client may read.
//! - A scan returns every event up to the id that it reports, and its time and memory are bounded.

use crate::persist::blocks::{BlockReader, HistoryError};
use crate::query::journal;
use crate::query::reader::Reader;
use crate::query::rows::LedgerRows;
use kanjo_api::events::{EVENT_POSTINGS_MAX, Event, EventId, EventPage, EventType};
use kanjo_api::journal::JournalEntry;
use kanjo_api::zones::{Order, OrderUpdate};
use kanjo_auth::policy::Viewer;
use kanjo_types::stored::{Block, Entry, Row, decode_signed};
use kanjo_types::{WalletId, codec};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Limits of the [`BlockCache`]. The first is lower in a process with little memory.
const CACHE_BYTES_MAX: usize = 48 << 20;
const CACHE_BLOCKS_MAX: usize = 256;
/// A scan starts no further block after this many, or after this many bytes of them.
const SCAN_BLOCKS_MAX: usize = 4_096;
const SCAN_BYTES_MAX: usize = 32 << 20;
/// The approximate size in JSON of an event, and of each entry without its metadata.
const ITEM_BYTES: usize = 640;

/// An LRU cache of decoded blocks with their sizes, so that all subscribers share one decoding.
#[derive(Default)]
pub(crate) struct BlockCache(Mutex<VecDeque<(Arc<Block>, usize)>>);

/// Estimates the memory of a decoded block.
fn block_bytes(block: &Block) -> usize {
    block.entries.iter().map(Entry::memory_bytes).sum()
}

impl BlockCache {
    pub(crate) fn read(
        &self,
        log: &BlockReader,
        height: u64,
    ) -> Result<(Arc<Block>, usize), HistoryError> {
        let is_it = |(block, _): &(Arc<Block>, usize)| block.header.height == height;
        let cached = self.0.lock().iter().rfind(|it| is_it(it)).cloned();
        let with_size = |block| {
            let bytes = block_bytes(&block);
            (Arc::new(block), bytes)
        };
        let found = cached.map_or_else(|| log.read(height).map(with_size), Ok)?;
        let mut blocks = self.0.lock();
        blocks.retain(|it| !is_it(it));
        let mut bytes = found.1 + blocks.iter().map(|(_, bytes)| bytes).sum::<usize>();
        let bytes_max = kanjo_limits::Memory::of_process().scale(CACHE_BYTES_MAX);
        while (bytes > bytes_max || blocks.len() >= CACHE_BLOCKS_MAX)
            && let Some((_, evicted)) = blocks.pop_front()
        {
            bytes -= evicted;
        }
        blocks.push_back(found.clone());
        Ok(found)
    }
}

/// A scan failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EventScanError {
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error("This ledger has no event {0}.")]
    UnknownEvent(EventId),
}

/// The events that one client reads, and the limits of a page of them.
pub(crate) struct EventScan<'a> {
    pub reader: &'a Reader,
    pub cache: &'a BlockCache,
    pub viewer: Viewer<'a>,
    pub wallet: Option<WalletId>,
    pub events_max: usize,
    /// The page ends with the event that reaches about this size in JSON.
    pub bytes_max: usize,
}

fn event_bytes(event: &Event) -> usize {
    let labels = event.entries.iter().filter_map(|entry| entry.label.as_ref());
    let metadata_bytes: usize = labels.map(|label| codec::length(&label.metadata)).sum();
    (1 + event.entries.len() + event.orders.len()) * ITEM_BYTES + metadata_bytes
}

impl EventScan<'_> {
    /// Returns a page of the events after `after`, whose block must be final.
    pub(crate) fn page(&self, after: EventId) -> Result<EventPage, EventScanError> {
        let (chain, height) = (self.reader.chain(), self.reader.tip().height);
        let (mut events, mut next_after) = (Vec::new(), after);
        let (mut page_bytes, mut read_bytes) = (0, 0);
        let first = after.height + u64::from(after.is_end_of_block());
        'blocks: for at in (first..=height).take(SCAN_BLOCKS_MAX) {
            let (block, bytes) = self.cache.read(&self.reader.store.log, at)?;
            let end = self.reader.timelines.read().end_of_block(at);
            let skipped = if at == after.height { after.position as usize } else { 0 };
            if at == after.height && skipped >= block.entries.len() {
                return Err(EventScanError::UnknownEvent(after));
            }
            for entry in block.entries.iter().skip(skipped) {
                for event in
                    self.events_of(entry, end.timeline)?.into_iter().filter(|it| it.id > after)
                {
                    if events.len() >= self.events_max || page_bytes >= self.bytes_max {
                        break 'blocks;
                    }
                    page_bytes += event_bytes(&event);
                    next_after = event.id;
                    events.push(event);
                }
            }
            next_after = end;
            read_bytes += bytes;
            if read_bytes >= SCAN_BYTES_MAX {
                break;
            }
        }
        let has_more = next_after < EventId::end_of_block(height);
        Ok(EventPage { chain, events, next_after, has_more, height })
    }

    /// Returns the parts of a transaction that pass the filter and that the client may read.
    fn events_of(&self, entry: &Entry, timeline: u64) -> Result<Vec<Event>, HistoryError> {
        let changes =
            |wallet| entry.rows.iter().filter_map(Row::state).any(|it| it.wallet == wallet);
        if !self.wallet.is_none_or(changes) {
            return Ok(Vec::new());
        }
        let (record, viewer, ledger) = (&entry.record, self.viewer, &self.reader.ledger);
        let (height, position) = (record.height, record.position);
        let undecodable = |source| HistoryError::Decode { height, source };
        let body = decode_signed(&entry.raw).map_err(undecodable)?.0.body;
        let written = entry.rows.iter().map(|row| &row.record);
        if !viewer.reads_ledger()
            && !viewer.may_know_of(&LedgerRows(&ledger.read()), &body, written)
        {
            return Ok(Vec::new());
        }
        let mut entries = journal::entries(self.reader, viewer, entry, &body)?;
        entries.retain(|it| self.wallet.is_none() || it.wallet == self.wallet);
        let mut parts = BTreeMap::<u32, (Vec<JournalEntry>, Vec<OrderUpdate>)>::new();
        for (number, order) in self.orders_of(entry, &entries) {
            parts.entry(number / EVENT_POSTINGS_MAX).or_default().1.push(order);
        }
        for entry in entries {
            parts.entry(entry.posting / EVENT_POSTINGS_MAX).or_default().0.push(entry);
        }
        let last = parts.last_key_value().map_or(0, |(part, _)| *part);
        parts.entry(last).or_default();
        let event = |(part, (entries, orders))| Event {
            id: EventId { height, position, part, timeline },
            kind: if entry.result.is_ok() { EventType::Succeeded } else { EventType::Failed },
            transaction_id: record.id,
            height,
            time_ms: record.time_ms,
            author: body.author,
            idempotency_key: body
                .idempotency_key
                .clone()
                .filter(|_| viewer.may_read_user(body.author)),
            result: entry.result,
            failed_operation: entry.failed_operation,
            entries,
            orders,
            continued: part < last,
        };
        Ok(parts.into_iter().map(event).collect())
    }

    /// Returns the orders that a transaction wrote and that pass the filter, with their numbers
    /// among all its orders. `entries` have passed the filter.
    fn orders_of(&self, entry: &Entry, entries: &[JournalEntry]) -> Vec<(u32, OrderUpdate)> {
        let all = entry.rows.iter().filter_map(|row| Some((&row.record, Order::of(&row.record)?)));
        let passes = |record, order: &Order| {
            let is_item = |id: String| entries.iter().any(|it| it.item.as_ref() == Some(&id));
            (self.wallet.is_none() || is_item(order.id.to_string()))
                && (self.viewer.reads_ledger()
                    || self.viewer.may_read(&LedgerRows(&self.reader.ledger.read()), record))
        };
        let passed = (0..).zip(all).filter(|(_, (record, order))| passes(record, order));
        passed.map(|(number, (_, order))| (number, order.into())).collect()
    }
}
