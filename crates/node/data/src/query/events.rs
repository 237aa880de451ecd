//! Events, derived from the final blocks. Polling, live streams and streams that catch up all read
//! them here, so no handover between sources can lose or repeat one.
//!
//! # Invariants
//! - An event's id depends only on the ledger: its part is the number of its
//!   [fact](super::facts), whatever the client may read.
//! - A scan returns every event up to the id that it reports, and its time and memory are bounded.

use crate::persist::blocks::{BlockReader, HistoryError};
use crate::persist::index_keys::find_schedule_id;
use crate::query::facts::{Fact, Source};
use crate::query::journal;
use crate::query::reader::Reader;
use crate::query::rows::{LedgerRows, RoleCache, WithRoleCache};
use crate::query::transactions::TransactionReader;
use kanjo_api::events::{Event, EventId, EventPage, EventType};
use kanjo_api::journal::PaymentLabel;
use kanjo_api::payments::{
    History as _, StoredTransaction, earlier_labels, item_label, posting_labels,
};
use kanjo_auth::policy::{Rows as _, Viewer, token_of_row};
use kanjo_store::index::IndexError;
use kanjo_types::journal::Item;
use kanjo_types::label::{LabelSubject, LabelTarget};
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Block, Entry, Row, decode_signed};
use kanjo_types::{PendingId, Record, ScheduleId, Table, UserId, WalletId, codec};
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
pub struct BlockCache(Mutex<VecDeque<(Arc<Block>, usize)>>);

/// Estimates the memory of a decoded block.
fn block_bytes(block: &Block) -> usize {
    block.entries.iter().map(Entry::memory_bytes).sum()
}

impl BlockCache {
    /// Returns a block and its size in bytes, from the cache or else from `log`.
    pub fn read(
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
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum EventScanError {
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error("This ledger has no event {0}.")]
    UnknownEvent(EventId),
    #[error(transparent)]
    Index(#[from] IndexError),
}

/// The events that one client reads, and the limits of a page of them.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct EventScan<'a> {
    pub reader: &'a Reader,
    pub cache: &'a BlockCache,
    pub viewer: Viewer<'a>,
    pub wallet: Option<WalletId>,
    /// Whether one event stands for each transaction.
    pub is_summary: bool,
    /// Whether events have their objects in place of entries. The client must read the whole
    /// ledger. A fee is then a member of its payment, and has no event.
    pub has_objects: bool,
    pub events_max: usize,
    /// The page ends with the event that reaches about this size in JSON.
    pub bytes_max: usize,
}

fn event_bytes(event: &Event) -> usize {
    let objects = event.objects.iter().flat_map(|it| [&it.payment, &it.refund]).flatten();
    let labels = event.entries.iter().map(|it| &it.label).chain(objects.map(|it| &it.label));
    let bytes = |label: &Option<PaymentLabel>| {
        ITEM_BYTES + label.as_ref().map_or(0, |it| codec::length(&it.metadata))
    };
    ITEM_BYTES + labels.map(bytes).sum::<usize>()
}

/// Returns a label's external id, with its namespace.
fn external_id_of(label: &PaymentLabel) -> Option<(String, UserId)> {
    Some((label.external_id.clone()?, label.namespace))
}

/// Returns `false` if a transaction has no event for `wallet`. It does not decode the transaction,
/// and recognises the payments of other wallets.
fn may_concern(entry: &Entry, wallet: WalletId) -> bool {
    let may_concern = |row: &Row| match &row.record {
        Record::WalletState(state) => state.wallet == wallet,
        record => !matches!(record, Record::Token(_) | Record::ExternalId(_) | Record::Quota(_)),
    };
    !entry.result.is_ok() || entry.rows.iter().any(may_concern)
}

/// Returns whether a transaction repeats what happened on another ledger. It has no events, because
/// a consumer has acted on those of the other ledger and must not do so twice.
fn is_carried(entry: &Entry) -> bool {
    entry.rows.iter().any(|row| matches!(row.record, Record::Origin(_)))
}

impl EventScan<'_> {
    /// Returns a page of the events after `after`, whose block must be final.
    pub fn page(&self, after: EventId) -> Result<EventPage, EventScanError> {
        let (chain, height) = (self.reader.chain(), self.reader.tip().height);
        let (mut events, mut next_after) = (Vec::new(), after);
        let (mut page_bytes, mut read_bytes) = (0, 0);
        let roles = RoleCache::default();
        let first = after.height + u64::from(after.is_end_of_block());
        'blocks: for at in (first..=height).take(SCAN_BLOCKS_MAX) {
            let (block, bytes) = self.cache.read(&self.reader.store.log, at)?;
            let end = self.reader.timelines.read().end_of_block(at);
            let skipped = if at == after.height { after.position as usize } else { 0 };
            if at == after.height && skipped >= block.entries.len() {
                return Err(EventScanError::UnknownEvent(after));
            }
            for entry in block.entries.iter().skip(skipped) {
                let found = match self.events_of(entry, end.timeline, after, &roles) {
                    Err(EventScanError::History(HistoryError::Behind(_))) if !events.is_empty() => {
                        break 'blocks;
                    }
                    found => found?,
                };
                for event in found {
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

    /// Returns the events of a transaction that follow `after`, pass the filter, and that the
    /// client may read.
    fn events_of(
        &self,
        entry: &Entry,
        timeline: u64,
        after: EventId,
        roles: &RoleCache,
    ) -> Result<Vec<Event>, EventScanError> {
        if is_carried(entry) || self.wallet.is_some_and(|wallet| !may_concern(entry, wallet)) {
            return Ok(Vec::new());
        }
        let (viewer, ledger) = (self.viewer, &*self.reader.ledger);
        let undecodable = |source| HistoryError::Decode { height: entry.record.height, source };
        if self.has_objects {
            let transaction = StoredTransaction::new(entry.clone()).map_err(undecodable)?;
            return self.events_with_objects(&Arc::new(transaction), timeline, after);
        }
        let body = decode_signed(&entry.raw).map_err(undecodable)?.0.body;
        let written = entry.rows.iter().map(|row| &row.record);
        if !viewer.reads_ledger()
            && !viewer.may_know_of(
                &WithRoleCache(LedgerRows(&ledger.read()), roles),
                &body,
                written,
            )
        {
            return Ok(Vec::new());
        }
        let source = Source { ledger, entry, body: &body, timeline };
        let mut facts = self.page_of(source, after);
        if facts.is_empty() {
            return Ok(Vec::new());
        }
        let entries = journal::entries(self.reader, viewer, entry, &body)?;
        let labels = entries.iter().filter_map(|it| Some((it.posting, it.label.as_ref()?)));
        self.add_external_ids(source, &labels.collect(), &mut facts)?;
        let passes = |wallet| self.wallet.is_none() || wallet == self.wallet;
        let mut entries = entries.into_iter().filter(|it| passes(it.wallet)).peekable();
        let key = body.idempotency_key.as_ref().filter(|_| viewer.may_read_user(body.author));
        let complete = |Fact { event, postings, .. }| {
            let so_far = std::iter::from_fn(|| entries.next_if(|it| it.posting < postings.end));
            let entries = so_far.filter(|it| it.posting >= postings.start).collect();
            Event { entries, idempotency_key: key.cloned(), ..event }
        };
        Ok(facts.into_iter().map(complete).collect())
    }

    /// Works like [`Self::events_of`], with objects in place of entries.
    fn events_with_objects(
        &self,
        transaction: &Arc<StoredTransaction>,
        timeline: u64,
        after: EventId,
    ) -> Result<Vec<Event>, EventScanError> {
        let StoredTransaction { entry, body, postings, .. } = &**transaction;
        let source = Source { ledger: &self.reader.ledger, entry, body, timeline };
        let mut facts = self.page_of(source, after);
        let mut history =
            TransactionReader::new(self.reader, self.viewer).after(transaction.clone());
        let wanted = Vec::from_iter(facts.iter().filter_map(|it| it.labelled_posting));
        let labels = posting_labels(&mut history, entry, body, postings, &wanted)?;
        let labels = labels.iter().filter_map(|(number, it)| Some((*number, it.label.as_deref()?)));
        self.add_external_ids(source, &labels.collect(), &mut facts)?;
        let complete = |fact: Fact<'_>| {
            let objects = Some(Box::new(history.objects(transaction, &fact)?));
            Ok(Event { objects, idempotency_key: body.idempotency_key.clone(), ..fact.event })
        };
        facts.into_iter().map(complete).collect()
    }

    /// Returns those of the [selected](Self::select) facts after `after` that fit into a page.
    fn page_of<'s>(&self, source: Source<'s>, after: EventId) -> Vec<Fact<'s>> {
        let mut facts = self.select(source);
        facts.retain(|fact| fact.event.id > after);
        // A batch spans many pages. The one event too many tells the caller that the page is full.
        facts.truncate(self.events_max.saturating_add(1));
        facts
    }

    /// Returns the facts that pass the filter, as far as the client may read them. It may know of
    /// their transaction.
    fn select<'s>(&self, source: Source<'s>) -> Vec<Fact<'s>> {
        let mut facts = source.facts();
        facts.retain(|fact| !self.has_objects || fact.event.kind != EventType::FeeCharged);
        if let Some(wallet) = self.wallet {
            let owner = source.owner(wallet);
            facts.retain_mut(|Fact { event, .. }| {
                let is_owners = event.user.is_some_and(|user| Some(user) == owner)
                    && event.kind != EventType::UserCreated;
                let passes = is_owners || event.wallets.contains(&wallet);
                event.wallets.clear();
                event.wallets.extend(passes.then_some(wallet));
                passes
            });
        }
        if !self.viewer.reads_ledger() {
            let (ledger, is_failed) = (source.ledger.read(), !source.entry.result.is_ok());
            facts.retain_mut(|fact| self.redact(&LedgerRows(&ledger), fact, is_failed));
            if facts.is_empty() && self.wallet.is_none() {
                facts.push(source.outcome());
            }
        }
        for Fact { event, .. } in &mut facts {
            if event.between_banks().is_some_and(|(payee, _)| !event.wallets.contains(&payee)) {
                event.switch_to_payers_bank();
            }
        }
        if self.is_summary {
            let pays =
                |it: &Fact| !it.postings.is_empty() && it.event.kind != EventType::FeeCharged;
            if facts.iter().any(pays) {
                facts.retain(pays);
            }
        }
        facts.iter_mut().rev().skip(1).for_each(|fact| fact.event.continued = true);
        facts.truncate(if self.is_summary { 1 } else { usize::MAX });
        facts
    }

    /// Removes from a fact what the client may not read, and returns whether it may read the rest.
    fn redact(&self, rows: &LedgerRows<'_>, fact: &mut Fact<'_>, is_failed: bool) -> bool {
        let (viewer, row, reason_row) = (self.viewer, fact.row, fact.reason_row);
        let event = &mut fact.event;
        let row_token = row.and_then(token_of_row);
        let (token, between_banks) = (event.token().or(row_token), event.between_banks());
        // Between banks, each wallet is the business of its own bank only.
        let may_read = |wallet: WalletId| match (between_banks, token) {
            (Some((payee, token)), _) if wallet != payee => {
                viewer.may_read_state(rows, wallet, token)
            }
            (_, Some(token)) => viewer.may_read_state(rows, wallet, token),
            (_, None) => viewer.may_read_wallet(rows, wallet),
        };
        event.wallets.retain(|wallet| may_read(*wallet));
        event.withhold_reason(may_read);
        event.justification.take_if(|_| !reason_row.is_some_and(|it| viewer.may_read(rows, it)));
        // An officer could otherwise learn the owner of any wallet by freezing it.
        event.wallet.take_if(|it| row_token.is_some() && !viewer.may_read_wallet(rows, it.id));
        match row {
            Some(Record::Suspension(it)) => viewer.may_read_user(it.user),
            Some(row) => viewer.may_read(rows, row),
            None => !event.wallets.is_empty() || is_failed,
        }
    }

    /// Gives each fact the external id of its object, if the client may read it. `labels` are
    /// those of the postings that it reads.
    fn add_external_ids(
        &self,
        source: Source<'_>,
        labels: &BTreeMap<u32, &PaymentLabel>,
        facts: &mut [Fact<'_>],
    ) -> Result<(), EventScanError> {
        let of_operations = self.ids_of_operations(source);
        // The index leads from a schedule to the external id that it was created with.
        let is_old =
            |it: &&Row| matches!(it.record, Record::Schedule(_)) && it.record.version() > 1;
        let written = source.entry.rows.iter().filter(is_old).map(|it| it.previous_at.height).max();
        if let Some(height) = written
            && self.reader.store.index.indexed_height() < Some(height)
        {
            return Err(HistoryError::Behind(height).into());
        }
        let mut history = TransactionReader::new(self.reader, self.viewer);
        for Fact { event, postings, labelled_posting, operation, original, item, .. } in facts {
            let of_entries = labelled_posting.and_then(|number| {
                // The client may read only the other leg of a payment between banks.
                let numbers =
                    if postings.contains(&number) { postings.clone() } else { number..number + 1 };
                external_id_of(labels.range(numbers).next()?.1)
            });
            let of_operation =
                || Some((of_operations.get(operation.as_ref()?)?.to_string(), event.author));
            let mut found = of_entries.or_else(of_operation);
            if let Some(wallet) = &mut event.wallet {
                let of_owner = self.id_of_account(source, LabelSubject::User(wallet.owner));
                wallet.owner_external_id = of_owner.map(|(id, _)| id);
                found = self.id_of_account(source, LabelSubject::Wallet(wallet.id));
            } else if let Some(user) = event.user.filter(|_| event.hold_change.is_none()) {
                found = self.id_of_account(source, LabelSubject::User(user));
            } else if let Some(change) = event.hold_change.as_ref().filter(|_| found.is_none()) {
                found = self.id_of_hold(&mut history, change.hold)?;
            } else if let Some((at, number)) = *original {
                let label =
                    earlier_labels(&mut history, at, &[number])?.pop().and_then(|it| it.label);
                found = label.as_deref().and_then(external_id_of);
            } else if let Some(item) = item.filter(|_| found.is_none()) {
                found = match item {
                    Item::Schedule(id) => self.id_of_schedule(id)?,
                    item => item_label(&mut history, source.entry, source.body, item)?
                        .label
                        .as_deref()
                        .and_then(external_id_of),
                };
            }
            (event.external_id, event.namespace) = found.unzip();
        }
        Ok(())
    }

    /// Returns the external ids that a transaction, even a failed one, gives to its operations.
    fn ids_of_operations<'s>(&self, source: Source<'s>) -> BTreeMap<u32, &'s str> {
        let succeeded = source.entry.result.is_ok();
        let ids = source.body.operations.iter().filter_map(|it| {
            let (LabelTarget::Operation(index), label) = it.as_label()? else { return None };
            let ledger = source.ledger.read();
            let is_visible =
                self.viewer.may_read_operation(&LedgerRows(&ledger), source.body, succeeded, it);
            Some((index, label.external_id.filter(|_| is_visible)?))
        });
        ids.collect()
    }

    /// Returns the external id of a hold that the transaction did not write, with its namespace.
    fn id_of_hold(
        &self,
        history: &mut TransactionReader<'_>,
        id: PendingId,
    ) -> Result<Option<(String, UserId)>, EventScanError> {
        let at = history.newest_hold(id)?;
        let Some(newest) = at.map(|at| history.transaction(at)).transpose()?.flatten() else {
            return Ok(None);
        };
        let label = item_label(history, &newest.entry, &newest.body, Item::Pending(id))?.label;
        Ok(label.as_deref().and_then(external_id_of))
    }

    /// Returns the external id of an indexed schedule, with its namespace.
    fn id_of_schedule(&self, id: ScheduleId) -> Result<Option<(String, UserId)>, IndexError> {
        let Some(key) = find_schedule_id(&self.reader.store.index, id)? else { return Ok(None) };
        let ledger = self.reader.ledger.read();
        let rows = LedgerRows(&ledger);
        let row = rows.record(Table::ExternalIds, key).filter(|it| self.viewer.may_read(&rows, it));
        let Some(Record::ExternalId(it)) = row.as_deref() else { return Ok(None) };
        Ok(Some((it.external_id.clone(), it.namespace)))
    }

    /// Returns the external id that a user or wallet had at the transaction, with its namespace.
    fn id_of_account(&self, source: Source<'_>, subject: LabelSubject) -> Option<(String, UserId)> {
        let ledger = source.ledger.read();
        let rows = LedgerRows(&ledger);
        let row = rows.record(Table::Labels, RowKey::label(subject))?;
        let Record::Label(label) = &*row else { return None };
        let id = label.external_id.as_ref().filter(|_| self.viewer.may_read(&rows, &row))?;
        let key = RowKey::external_id(subject.kind(), id, label.namespace);
        source.exists(&ledger, Table::ExternalIds, key).then(|| (id.clone(), label.namespace))
    }
}
