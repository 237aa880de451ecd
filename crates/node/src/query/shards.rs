//! Reads on a sharded ledger: rows are [borrowed](kanjo_ledger::shard), and a holder is asked for
//! the keys and proofs of a foreign partition. On any other ledger these are plain reads.
//!
//! The methods block, and must be called without the ledger's lock. If the holders stay
//! unavailable, they unwind with [`NotHeld::Partition`], which the HTTP server reports as
//! temporary.

use crate::query::proofs::ProofTarget;
use crate::query::reader::Reader;
use crate::query::rows::{slot_of, split_key};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use kanjo_ledger::Ledger;
use kanjo_ledger::shard::{BorrowedRows, NotHeld, ShardKey, catch};
use kanjo_ledger::state::table::{Row, Slot, Table as RowTable};
use kanjo_replica::shard::{ShardError, Shards};
use kanjo_transport::bus::BoxFuture;
use kanjo_types::invariant::guaranteed;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::shard::{Partitions, SHARDED_TABLES};
use kanjo_types::{UserId, WalletId, codec};
use parking_lot::{RwLockReadGuard, RwLockWriteGuard};
use std::collections::BTreeSet;
use std::iter::successors;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Time for which a read waits for holders, as while a lost partition is rebuilt.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between two attempts.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(25);
/// Number of rows that are read under one lock, or in one request.
pub(crate) const CHUNK_ROWS: u32 = 512;

/// A query that only a holder can answer.
#[derive(Clone, BorshSerialize, BorshDeserialize)]
pub(crate) enum HolderQuery {
    /// The response is a list of [`ShardKey`]s.
    Keys(KeyScan),
    /// The response is the row's slot, if it has one.
    Slot(Table, RowKey),
    /// The response is a [`ProofAnswer`](super::proofs::ProofAnswer): at this height if it is still
    /// to come, or else at the newest.
    Proof(ProofTarget, u64),
}

/// Up to [`CHUNK_ROWS`] keys of one partition.
#[derive(Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(crate) enum KeyScan {
    /// Of a sharded table and a partition, from a slot on.
    BySlot(Table, u16, u32),
    /// Of the users or the wallets of a partition, in key order after an id.
    ByKey(Table, u16, [u8; 16]),
}

impl KeyScan {
    pub(crate) fn partition(self) -> u16 {
        let (Self::BySlot(_, partition, _) | Self::ByKey(_, partition, _)) = self;
        partition
    }

    /// Returns whether a holder of a partition with about this many rows could return `keys`.
    pub(crate) fn may_give(self, keys: &[ShardKey], rows: u64) -> bool {
        let is_within = match self {
            Self::BySlot(.., first) => keys.is_empty() || u64::from(first) <= rows + 1,
            Self::ByKey(..) => keys.is_sorted(),
        };
        let distinct: BTreeSet<_> =
            keys.iter().filter(|it| it.partition() == self.partition()).collect();
        is_within && distinct.len() == keys.len() && keys.len() <= CHUNK_ROWS as usize
    }

    /// Returns the keys, or `None` if `ledger` does not hold them.
    pub(crate) fn run(self, ledger: &Ledger) -> Option<Vec<ShardKey>> {
        fn keys<R: Row>(table: &RowTable<R>, slots: impl Iterator<Item = Slot>) -> Vec<ShardKey> {
            slots
                .take(CHUNK_ROWS as usize)
                .map_while(|it| R::shard_key(&table.at(it)?.key()))
                .collect()
        }
        fn after<R: Row>(table: &RowTable<R>, partition: u16, key: &R::Key) -> Vec<ShardKey> {
            // The index is valid only for keys of its partition. Slot 0 is the lower bound.
            let is_within = R::row_key(key).partition() == partition;
            let floor =
                if is_within { table.floor(partition, key) } else { Slot { partition, slot: 0 } };
            keys(table, successors(Some(floor), |it| table.successor(*it)).skip(1))
        }
        let partition = Some(self.partition()).filter(|it| ledger.held().contains(*it))?;
        Some(match self {
            Self::BySlot(Table::Users, _, first) => keys(ledger.users(), slots(partition, first)),
            Self::BySlot(Table::Wallets, _, first) => {
                keys(ledger.wallets(), slots(partition, first))
            }
            Self::BySlot(Table::WalletStates, _, first) => {
                keys(ledger.states(), slots(partition, first))
            }
            Self::ByKey(Table::Users, _, id) => after(ledger.users(), partition, &UserId(id)),
            Self::ByKey(Table::Wallets, _, id) => after(ledger.wallets(), partition, &WalletId(id)),
            _ => return None,
        })
    }
}

fn slots(partition: u16, first: u32) -> impl Iterator<Item = Slot> {
    (first..first.saturating_add(CHUNK_ROWS)).map(move |slot| Slot { partition, slot })
}

/// Returns the key by which a row is borrowed, if its table is sharded.
pub(crate) fn shard_key(table: Table, key: RowKey) -> Option<ShardKey> {
    let (id, token) = split_key(key);
    match table {
        Table::Users => Some(ShardKey::User(UserId(id))),
        Table::Wallets => Some(ShardKey::Wallet(WalletId(id))),
        Table::WalletStates => Some(ShardKey::State(WalletId(id), token)),
        _ => None,
    }
}

/// The way to the holders of foreign partitions.
pub(crate) trait Holders: Send + Sync {
    /// Returns the state that readers share with the executor.
    fn state(&self) -> &Shards;
    /// Returns the runtime of the connections, or `None` if the node is stopping.
    fn runtime(&self) -> Option<&Handle>;
    /// See [`kanjo_replica::shard::borrow::borrow`].
    fn borrow(&self, keys: Vec<ShardKey>)
    -> BoxFuture<'_, Result<(BorrowedRows, u64), ShardError>>;
    /// Asks the members that hold all `partitions` in turn, this one first, until one responds. The
    /// response is from this member's final height or a later one.
    fn ask(&self, partitions: Partitions, query: HolderQuery) -> BoxFuture<'_, Option<Bytes>>;
}

impl Reader {
    /// Repeats `attempt` until it succeeds, the deadline passes or the node stops.
    fn retry<T>(
        &self,
        deadline: Instant,
        mut attempt: impl FnMut(&dyn Holders, &Handle) -> Option<T>,
    ) -> Option<T> {
        let holders = &**guaranteed(self.holders.get(), "only a sharded executor lacks rows");
        tokio::task::block_in_place(|| {
            while Instant::now() < deadline {
                if let Some(done) = attempt(holders, holders.runtime()?) {
                    return Some(done);
                }
                std::thread::sleep(RETRY_DELAY);
            }
            None
        })
    }

    /// Locks the ledger for writing once it has the rows of `keys`, or fails at the deadline.
    pub(crate) fn try_write_with(
        &self,
        keys: &[ShardKey],
        deadline: Instant,
    ) -> Result<RwLockWriteGuard<'_, Ledger>, NotHeld> {
        let mut ledger = self.ledger.write();
        loop {
            let missing = ledger.missing(keys.iter().copied());
            let Some(first) = missing.first() else { return Ok(ledger) };
            drop(ledger);
            let cached = self.retry(deadline, |holders, runtime| {
                // This node may have become a holder meanwhile.
                let missing = self.ledger.read().missing(missing.iter().copied());
                let (rows, height) = runtime.block_on(holders.borrow(missing)).ok()?;
                let mut ledger = self.ledger.write();
                ledger.cache_rows(rows, height).ok().map(|()| ledger)
            });
            ledger = cached.ok_or(NotHeld::Partition(first.partition()))?;
        }
    }

    /// Locks the ledger for reading once it has the rows of `keys`.
    pub(crate) fn read_with(
        &self,
        keys: impl IntoIterator<Item = ShardKey>,
    ) -> RwLockReadGuard<'_, Ledger> {
        self.read_until(keys, Instant::now() + READ_TIMEOUT)
    }

    fn read_until(
        &self,
        keys: impl IntoIterator<Item = ShardKey>,
        deadline: Instant,
    ) -> RwLockReadGuard<'_, Ledger> {
        let ledger = self.ledger.read();
        let keys: Vec<_> = keys.into_iter().take_while(|_| ledger.is_sharded()).collect();
        if ledger.missing(keys.iter().copied()).is_empty() {
            return ledger;
        }
        drop(ledger);
        RwLockWriteGuard::downgrade(
            self.try_write_with(&keys, deadline).unwrap_or_else(|it| it.unwind()),
        )
    }

    /// Runs `read` on the ledger, again and again until it has all rows that it asks for.
    pub(crate) fn read<T>(&self, mut read: impl FnMut(&Ledger) -> T) -> T {
        with_keys(|keys, deadline| read(&self.read_until(keys.iter().copied(), deadline)))
    }

    /// Sends a query about one partition to its holders.
    fn ask<T: BorshDeserialize>(&self, partition: u16, query: &HolderQuery) -> T {
        let response = self.retry(Instant::now() + READ_TIMEOUT, |holders, runtime| {
            let response = holders.ask([partition].into_iter().collect(), query.clone());
            codec::from_bytes(&runtime.block_on(response)?).ok()
        });
        response.unwrap_or_else(|| NotHeld::Partition(partition).unwind())
    }

    /// Runs a scan here or on a holder.
    pub(crate) fn keys(&self, scan: KeyScan) -> Vec<ShardKey> {
        let own = scan.run(&self.ledger.read());
        own.unwrap_or_else(|| self.ask(scan.partition(), &HolderQuery::Keys(scan)))
    }

    /// Locks the ledger with the rows in up to [`CHUNK_ROWS`] slots from `first` on, and returns
    /// where they are in it. If there are fewer, the partition ends.
    pub(crate) fn chunk(
        &self,
        table: Table,
        partition: u16,
        first: u32,
    ) -> (RwLockReadGuard<'_, Ledger>, Vec<Slot>) {
        let ledger = self.ledger.read();
        if ledger.held().contains(partition) || !SHARDED_TABLES.contains(&table) {
            let rows = ledger.rows_in(table, partition);
            return (
                ledger,
                slots(partition, first).take_while(|it| it.slot as usize <= rows).collect(),
            );
        }
        drop(ledger);
        let keys = self.keys(KeyScan::BySlot(table, partition, first));
        let ledger = self.read_with(keys.iter().copied());
        // The last rows may be newer than this node's state.
        let slots = keys.iter().map_while(|key| match (table, key) {
            (Table::Users, ShardKey::User(id)) => ledger.users().find(id),
            (Table::Wallets, ShardKey::Wallet(id)) => ledger.wallets().find(id),
            (Table::WalletStates, ShardKey::State(id, token)) => {
                ledger.states().find(&(*id, *token))
            }
            _ => None,
        });
        let slots = slots.collect();
        (ledger, slots)
    }

    /// Returns a row's slot in its state tree. The caller may hold the ledger's read lock.
    pub(crate) fn tree_slot(&self, table: Table, key: RowKey) -> Option<u32> {
        let own = held_slot(&self.ledger.read_recursive(), table, key);
        own.unwrap_or_else(|| self.ask(key.partition(), &HolderQuery::Slot(table, key)))
    }
}

/// Returns the slot of a row if there is one, or `None` if `ledger` does not hold its partition.
pub(crate) fn held_slot(ledger: &Ledger, table: Table, key: RowKey) -> Option<Option<u32>> {
    let is_held = ledger.held().contains(key.partition()) || !SHARDED_TABLES.contains(&table);
    is_held.then(|| slot_of(ledger, table, key).map(|it| it.slot))
}

/// Repeats `attempt` with all keys that it has lacked so far, and the deadline for borrowing them.
pub(crate) fn with_keys<T>(mut attempt: impl FnMut(&[ShardKey], Instant) -> T) -> T {
    let (mut keys, deadline) = (Vec::new(), Instant::now() + READ_TIMEOUT);
    loop {
        match catch(|| attempt(&keys, deadline)) {
            Ok(done) => return done,
            Err(NotHeld::Rows(missing)) => keys.extend(missing),
            Err(unavailable) => unavailable.unwind(),
        }
    }
}
