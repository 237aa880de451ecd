//! MVCC store feeder: loads the store that SQL reads from the recovered ledger, then applies every
//! final block.

use crate::health::HealthMonitor;
use crate::metrics::{CpuMeter, Metrics, Stage};
use crate::persist::blocks::HistoryError;
use crate::persist::indexer::next_block;
use crate::persist::store::BlockStore;
use crate::pipeline::entry_pool::Entries;
use crossbeam_channel::{Receiver, RecvTimeoutError};
use kanjo_ledger::Ledger;
use kanjo_mvcc::{Content, LogError, LogSource, MvccStore, Version};
use kanjo_types::TransactionId;
use kanjo_types::record::{PARTITIONS, Record, RowKey, Table};
use kanjo_types::stored::{Block, Entry, Location, Row};
use std::borrow::Cow;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// A final block for the MVCC store.
pub(crate) struct MvccUpdate {
    pub height: u64,
    pub entries: Arc<Entries>,
}

/// Time that the feeder waits for a block before it checks the log.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Loads all rows of the recovered ledger, which is at `height`.
pub(crate) fn load(store: &MvccStore, ledger: &Ledger, height: u64) {
    for partition in (0u16..).take(PARTITIONS) {
        for row in ledger.users().chunks(partition).flat_map(Cow::into_owned) {
            let content = Content::User(Arc::new((row.access.clone(), row.sponsor)));
            let version = Version::new(row.version, row.hash, row.at.into(), content);
            store.load(Table::Users, RowKey::user(row.id), version);
        }
        for row in ledger.wallets().chunks(partition).flat_map(Cow::into_owned) {
            let content = Content::Wallet(row.owner);
            let version = Version::new(row.version, row.hash, row.at.into(), content);
            store.load(Table::Wallets, RowKey::wallet(row.id), version);
        }
        for row in ledger.tokens().rows(partition) {
            let record = Record::Token(row.record.clone().into());
            load_record(store, &record, row.hash, row.at.into());
        }
        for row in ledger.states().rows(partition) {
            let content = Content::state(row.balance, row.extra.as_deref());
            let version = Version::new(row.version, row.hash, row.at.into(), content);
            store.load(Table::WalletStates, RowKey::wallet_state(row.wallet, row.token), version);
        }
        for table in Table::AUXILIARY {
            for row in ledger.auxiliary(table).rows(partition) {
                load_record(store, &row.record, row.hash, row.at.into());
            }
        }
    }
    store.start(height);
}

fn load_record(store: &MvccStore, record: &Record, hash: kanjo_types::Hash, at: Location) {
    if let (Some((table, key)), Some(version)) =
        (record.table_and_key(), Version::from_record(record, hash, at))
    {
        store.load(table, key, version);
    }
}

/// Converts a block's row to an MVCC version.
fn version(row: &Row, at: Location) -> Option<(Table, RowKey, Version)> {
    let (table, key) = row.record.table_and_key()?;
    Some((table, key, Version::from_record(&row.record, row.hash, at)?))
}

fn apply(store: &MvccStore, height: u64, entries: &[Entry]) {
    let rows = entries.iter().flat_map(|entry| {
        let at = Location { height, position: entry.record.position };
        entry.rows.iter().filter_map(move |row| version(row, at))
    });
    store.apply(height, rows);
}

/// Applies final blocks as they arrive. Blocks dropped because the queue was full are read from the
/// log, so payments never wait for the MVCC store.
pub(crate) fn run_feeder(
    source: &BlockStore,
    health: &HealthMonitor,
    metrics: &Metrics,
    store: &MvccStore,
    blocks: &Receiver<MvccUpdate>,
) {
    let cpu = metrics.thread(Stage::Background);
    while let Err(reason) = feed(source, health, store, blocks, &cpu) {
        tracing::error!(%reason, "SQL reads are stale until the log can be read");
        if health.stopping() {
            return;
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

fn feed(
    source: &BlockStore,
    health: &HealthMonitor,
    store: &MvccStore,
    blocks: &Receiver<MvccUpdate>,
    cpu: &CpuMeter,
) -> Result<(), HistoryError> {
    let mut next = store.height() + 1;
    loop {
        let (received, ready) = next_block(source, blocks, POLL_INTERVAL, |block| block.height);
        let is_closed = matches!(received, Err(RecvTimeoutError::Disconnected));
        while next < ready && !health.stopping() {
            let block = source.log.read(next)?;
            apply(store, next, &block.entries);
            next += 1;
        }
        match received {
            Ok(block) if block.height == next => {
                apply(store, next, &block.entries);
                next += 1;
            }
            Ok(_) => {}
            Err(_) => store.collect_garbage(),
        }
        cpu.lap();
        if is_closed || health.stopping() {
            return Ok(());
        }
    }
}

/// Access to the log for readers that may outlive the node.
pub(crate) struct NodeLogSource(pub Weak<BlockStore>);

/// Time that a lookup waits for the index to catch up.
const INDEX_WAIT: Duration = Duration::from_secs(2);

impl NodeLogSource {
    fn source(&self) -> Result<Arc<BlockStore>, LogError> {
        self.0.upgrade().ok_or_else(|| LogError("the node has stopped".to_owned()))
    }
}

impl LogSource for NodeLogSource {
    fn newest(&self) -> u64 {
        self.0.upgrade().map_or(0, |source| source.tip().height)
    }

    fn block(&self, height: u64) -> Result<Arc<Block>, LogError> {
        let source = self.source()?;
        let block = source.log.read(height);
        block.map(Arc::new).map_err(|error| LogError(error.to_string()))
    }

    fn time_ms(&self, height: u64) -> Result<u64, LogError> {
        let signed = self.source()?.log.signed_header(height);
        signed.map(|signed| signed.header.time_ms).map_err(|error| LogError(error.to_string()))
    }

    fn find(&self, id: TransactionId) -> Result<Option<Location>, LogError> {
        let source = self.source()?;
        let wanted = source.tip().height;
        let deadline = Instant::now() + INDEX_WAIT;
        loop {
            let covered = source.index.next_height().is_some_and(|next| next > wanted);
            let found = source.index.find_transaction(&id.0.0);
            let found = found.map_err(|error| LogError(format!("index: {error}")))?;
            if let Some((height, position)) = found {
                return Ok(Some(Location { height, position }));
            }
            if covered {
                return Ok(None);
            }
            if Instant::now() >= deadline {
                return Err(LogError("the index is behind the newest block; try again".to_owned()));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}
