//! The writer: loads the snapshot, and then commits new and older blocks in batches.
//!
//! Two threads prefetch and decode blocks, one in each direction, while the database works. Bounded
//! channels apply backpressure, so batches grow when the database is the bottleneck.

use super::cursor::{Cursor, Status};
use super::database::Database;
use super::error::{MirrorError, Result};
use super::ledger::{BackwardReader, DecodedBlock, Ledger, OldBlocks, RESPONSES_MAX, follow_chain};
use super::log_rows::LogRows;
use super::records::{self, Changes, KEPT, relations};
use super::user_tables::UserTables;
use super::{Endpoints, Options, Shared, builtin, revisions, snapshot, spawn};
use kanjo_api::feed::BATCH_BLOCKS_MAX;
use kanjo_client::now_ms;
use kanjo_sql_server::follower::FollowError;
use kanjo_types::Hash;
use kanjo_types::record::{Record, Table};
use kanjo_types::row::relation_of_key;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

/// The least time between two requests of a mirror that has caught up, so that it commits batches
/// and not every single block.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval at which the status is read for the metrics.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// The delay after a failed request for older blocks, which new blocks do not wait for.
const BACKFILL_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Maximum number of relations that a commit of several blocks changes. Each takes up to 13 locks,
/// of which PostgreSQL has about 6,400 by default.
const COMMIT_RELATIONS_MAX: usize = 256;

/// New blocks, if there are any, and the mirror's lag after them.
struct Advance {
    blocks: Vec<DecodedBlock>,
    ledger_height: u64,
    as_of_ms: Option<u64>,
}

/// A run of older blocks with the header hash of the block below them, or `None` after the last.
type Backfill = Option<(Vec<DecodedBlock>, Hash)>;

/// Calls `next` on a new thread, a few results ahead, until the receiver is dropped.
fn prefetch<T: Send + 'static>(
    ahead: usize,
    mut next: impl FnMut() -> T + Send + 'static,
) -> Result<Receiver<T>> {
    let (sender, receiver) = sync_channel(ahead);
    spawn("kanjo-prefetch", move || while sender.send(next()).is_ok() {})?;
    Ok(receiver)
}

fn receive<T>(receiver: &Receiver<T>, timeout: Duration) -> Result<Option<T>> {
    match receiver.recv_timeout(timeout) {
        Ok(item) => Ok(Some(item)),
        Err(RecvTimeoutError::Timeout) => Ok(None),
        Err(RecvTimeoutError::Disconnected) => {
            Err(std::io::Error::other("the thread that reads blocks has ended").into())
        }
    }
}

fn new_blocks(ledger: Ledger, cursor: &Cursor) -> Result<Receiver<Result<Advance>>> {
    let (mut height, mut header_hash, mut due) =
        (cursor.height, cursor.header_hash, Instant::now());
    prefetch(RESPONSES_MAX - 1, move || {
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        due = Instant::now() + POLL_INTERVAL;
        let asked_ms = now_ms();
        let tip = ledger.client.feed_tip()?;
        if tip.height == height && tip.header_hash != header_hash {
            return Err(FollowError::Diverged(height).into());
        }
        let blocks = ledger.blocks(height + 1, BATCH_BLOCKS_MAX)?;
        header_hash = follow_chain(header_hash, &blocks)?;
        height += blocks.len() as u64;
        let mut as_of_ms = Some(asked_ms);
        if height < tip.height {
            (as_of_ms, due) =
                (blocks.last().map(|it| it.header.time_ms.min(asked_ms)), Instant::now());
        }
        let blocks = DecodedBlock::decode(blocks)?;
        Ok(Advance { blocks, ledger_height: tip.height, as_of_ms })
    })
}

fn older_blocks(ledger: Ledger, cursor: &Cursor, floor: u64) -> Result<Receiver<Result<Backfill>>> {
    let mut reader = BackwardReader::new(ledger, cursor.history_from, cursor.history_hash, floor);
    prefetch(0, move || {
        let blocks = reader.next().inspect_err(|error| {
            if !error.is_permanent() {
                std::thread::sleep(BACKFILL_RETRY_DELAY);
            }
        })?;
        blocks.map(|blocks| Ok((DecodedBlock::decode(blocks)?, reader.hash))).transpose()
    })
}

/// Splits off the blocks of the next commit: at least one, if there is one.
fn next_commit(blocks: &[DecodedBlock]) -> (&[DecodedBlock], &[DecodedBlock]) {
    let mut changed = BTreeSet::new();
    let end = blocks.iter().position(|block| {
        changed.extend(block.rows().filter_map(|(row, _)| match &row.record {
            Record::Relation(relation) => Some(relation.number),
            Record::Row(_) => row.record.table_and_key().map(|(_, key)| relation_of_key(key)),
            _ => None,
        }));
        changed.len() > COMMIT_RELATIONS_MAX
    });
    blocks.split_at(end.map_or(blocks.len(), |end| end.max(1)))
}

struct Writer<'a> {
    database: &'a Database,
    shared: &'a Shared,
    cursor: Cursor,
    history: OldBlocks<'static>,
    user_tables: UserTables<'a>,
    status_due: Instant,
}

/// Mirrors into a database whose lock the connection holds, until something fails.
pub(super) fn run(
    database: &Database,
    endpoints: &Endpoints,
    options: &Options,
    shared: &Shared,
) -> Result<Infallible> {
    let reader = options.reader.as_deref();
    if let Some(role) = reader
        && !builtin::role_exists(database, role)?
    {
        return Err(MirrorError::Unsuitable(format!("the database has no role '{role}'")));
    }
    let (ledger, node) = Ledger::connect(endpoints)?;
    let mut cursor = match Cursor::load(database)? {
        Some(cursor) => cursor,
        None => Cursor::create(database, &node, options.partitioning.unwrap_or_default())?,
    };
    cursor.check_history(&node)?;
    if options.partitioning.is_some_and(|it| it != cursor.partitioning) {
        let period = cursor.partitioning.name();
        return Err(MirrorError::Unsuitable(format!(
            "the mirror is already partitioned by {period}"
        )));
    }
    cursor.migrate(database)?;
    cursor.timeline = node.timeline;
    ledger.client.require_height(cursor.height);
    let (history, status_due) = (OldBlocks::new(ledger.clone(), &|_| Ok(())), Instant::now());
    let user_tables = UserTables { database, reader };
    let mut writer = Writer { database, shared, cursor, history, user_tables, status_due };
    while writer.cursor.snapshot_height.is_some() {
        let Writer { cursor, history, .. } = &mut writer;
        cursor.commit(database, |cursor| snapshot::step(database, &ledger, history, cursor))?;
        writer.report(true)?;
    }
    writer.apply_options(options)?;
    writer.follow(ledger, options.history_from)
}

impl Writer<'_> {
    /// Updates what the metrics show, and fails if the mirror is to stop.
    fn report(&mut self, has_advanced: bool) -> Result<()> {
        if has_advanced {
            self.shared.progress.lock().failure = None;
        }
        if Instant::now() >= self.status_due {
            let status = Status::read(self.database)?;
            self.shared.progress.lock().status = Some(status);
            self.status_due = Instant::now() + STATUS_INTERVAL;
        }
        self.shared.check_running()
    }

    /// Creates the user tables of a new snapshot, and applies the reader and the extent of history.
    fn apply_options(&mut self, options: &Options) -> Result<()> {
        let Self { database, user_tables, cursor, .. } = self;
        // One transaction for each table, because PostgreSQL limits the locks that one can hold.
        records::scan(database, Table::Relations, records::ALL_KEYS, None, |page| {
            for record in relations(page.values().map(|it| &it.row.record)) {
                if user_tables.is_outdated(record)? {
                    cursor.commit(database, |_| {
                        user_tables.follow(&[record.number].into()).map(drop)
                    })?;
                }
            }
            Ok(())
        })?;
        if cursor.reader != options.reader {
            cursor.commit(database, |cursor| {
                let old = std::mem::replace(&mut cursor.reader, options.reader.clone());
                builtin::set_reader(database, old.as_deref(), options.reader.as_deref())
            })?;
        }
        cursor.is_backfilling = cursor.history_from > options.history_from;
        Ok(())
    }

    fn follow(mut self, ledger: Ledger, history_from: u64) -> Result<Infallible> {
        let new = new_blocks(ledger.clone(), &self.cursor)?;
        let mut older = Some(older_blocks(ledger, &self.cursor, history_from)?);
        loop {
            older = older.filter(|_| self.cursor.is_backfilling);
            let wait = if older.is_some() { Duration::ZERO } else { STATUS_INTERVAL };
            let batch = receive(&new, wait)?.into_iter().chain(new.try_iter()).take(RESPONSES_MAX);
            let batch = batch.collect::<Result<Vec<_>>>()?;
            let responses = batch.len();
            let advance = batch.into_iter().reduce(|mut first, mut second| {
                first.blocks.append(&mut second.blocks);
                Advance {
                    blocks: first.blocks,
                    as_of_ms: second.as_of_ms.or(first.as_of_ms),
                    ..second
                }
            });
            advance.map_or(Ok(()), |advance| self.advance(&advance))?;
            // New blocks have priority while the mirror is behind.
            if let Some(older) = older.as_ref().filter(|_| responses < RESPONSES_MAX) {
                match receive(older, POLL_INTERVAL)? {
                    Some(Err(error)) if !error.is_permanent() => {
                        tracing::warn!(%error, "cannot read older blocks; will try again");
                    }
                    Some(backfill) => self.backfill(backfill?)?,
                    None => {}
                }
            }
            self.report(responses > 0)?;
        }
    }

    fn advance(&mut self, advance: &Advance) -> Result<()> {
        let mut pending = advance.blocks.as_slice();
        loop {
            let (blocks, later) = next_commit(pending);
            if later.is_empty() {
                return self.apply(blocks, advance.ledger_height, advance.as_of_ms);
            }
            self.apply(blocks, advance.ledger_height, None)?;
            pending = later;
        }
    }

    fn apply(
        &mut self,
        blocks: &[DecodedBlock],
        ledger_height: u64,
        as_of_ms: Option<u64>,
    ) -> Result<()> {
        let Self { database, history, user_tables, cursor, .. } = self;
        let changes = Changes::of(blocks);
        cursor.commit(database, |cursor| {
            if let Some(last) = blocks.last() {
                (cursor.height, cursor.header_hash) = (last.height(), last.block.header.hash());
            }
            (cursor.ledger_height, cursor.problem) = (ledger_height, None);
            cursor.as_of_ms = cursor.as_of_ms.max(as_of_ms);
            changes.store(database, |table| KEPT.contains(&table))?;
            for table in builtin::state_tables() {
                if let Some(versions) = changes.written.get(&table.table) {
                    builtin::replace(database, table, versions)?;
                }
            }
            let returned = revisions::returned(&changes);
            revisions::apply(database, blocks, &changes)?;
            cursor.partitioning.prepare(database, blocks)?;
            LogRows::load(database, blocks, |id| returned.contains(&id))?
                .insert(database, history)?;
            // Last, so that the locks of DDL are held briefly.
            user_tables.apply(&changes)
        })
    }

    fn backfill(&mut self, backfill: Backfill) -> Result<()> {
        let Self { database, history, cursor, .. } = self;
        cursor.commit(database, |cursor| {
            let Some((blocks, hash)) = backfill else {
                cursor.is_backfilling = false;
                return Ok(());
            };
            cursor.history_from -= blocks.len() as u64;
            cursor.history_hash = hash;
            let mut written = Changes::of(&blocks).written;
            for table in builtin::state_tables().filter(|it| it.table.retires_items()) {
                if let Some(versions) = written.remove(&table.table) {
                    builtin::add_retired(database, table, versions)?;
                }
            }
            cursor.partitioning.prepare(database, &blocks)?;
            LogRows::load(database, &blocks, |_| true)?.insert(database, history)
        })
    }
}
