//! Borrowing: a holder reads rows as of one height, and the borrower caches them.
//!
//! The height is explicit, so that the responses of two correct holders are equal.

use super::{ShardKey, ShardRow};
use crate::admission::resolved::Generation;
use crate::ledger::Ledger;
use crate::state::rows::StateRow;
use crate::state::table::{PutResult, Slot};
use borsh::{BorshDeserialize, BorshSerialize};
use hashbrown::{HashMap, HashSet};
use kanjo_types::invariant::guaranteed;
use kanjo_types::shard::Partitions;
use kanjo_types::{Table, TokenId};

/// The number of cached keys above which the cache is emptied between blocks: about 10 MB.
const CACHED_KEYS_MAX: usize = 1 << 15;

/// Rows of sharded tables at one height. A key without a row is absent.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct BorrowedRows {
    /// The keys that were read.
    pub keys: Vec<ShardKey>,
    /// Their rows, in key order.
    pub rows: Vec<ShardRow>,
}

/// The reason why rows cannot be lent or cached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BorrowError {
    /// The changes since that height are no longer known.
    #[error("height {0} is too far behind")]
    TooOld(u64),
    /// The rows cannot be those of any ledger.
    #[error("a balance came without its wallet")]
    Malformed,
}

/// The effect of storing a row.
pub(super) struct StoredRow {
    table: Table,
    slot: Slot,
    before: Option<Slot>,
    old: Option<ShardRow>,
}

impl StoredRow {
    fn new<R>(table: Table, put: PutResult<R>, wrap: fn(R) -> ShardRow) -> Self {
        Self { table, slot: put.slot, before: put.before, old: put.old.map(wrap) }
    }

    /// Returns the slots whose leaves changed.
    pub(super) fn changed(self) -> impl Iterator<Item = (Table, Slot)> {
        self.before.into_iter().chain([self.slot]).map(move |slot| (self.table, slot))
    }
}

impl Ledger {
    /// Returns whether the genesis shards the ledger.
    #[must_use]
    pub fn is_sharded(&self) -> bool {
        self.is_sharded
    }

    /// Returns the partitions whose users, wallets and balances are all here.
    #[must_use]
    pub fn held(&self) -> Partitions {
        Partitions::ALL - self.shard.foreign
    }

    pub(super) fn is_known(&self, key: ShardKey) -> bool {
        match key {
            ShardKey::User(_) => self.users.is_known(key),
            ShardKey::Wallet(_) => self.wallets.is_known(key),
            ShardKey::State(..) | ShardKey::States(_) => self.states.is_known(key),
        }
    }

    /// Returns those of `keys` that must be borrowed, sorted and distinct.
    pub fn missing(&self, keys: impl IntoIterator<Item = ShardKey>) -> Vec<ShardKey> {
        let mut missing: Vec<_> = keys.into_iter().filter(|key| !self.is_known(*key)).collect();
        missing.sort_unstable();
        missing.dedup();
        missing
    }

    /// Returns the rows of `keys` as they were after block `height`, in key order.
    ///
    /// # Errors
    /// [`BorrowError::TooOld`] if a row has changed since, and the undo log lacks its version.
    pub fn rows_at(&self, keys: &[ShardKey], height: u64) -> Result<Vec<ShardRow>, BorrowError> {
        let mut rows = Vec::with_capacity(2 * keys.len());
        for key in keys.iter().flat_map(|key| key.with_wallet()) {
            match key {
                ShardKey::User(id) => {
                    rows.extend(self.users.get(&id).map(|it| ShardRow::User(it.into_owned())))
                }
                ShardKey::Wallet(id) => {
                    rows.extend(self.wallets.get(&id).map(|it| ShardRow::Wallet(it.into_owned())))
                }
                ShardKey::State(id, token) => {
                    rows.extend(self.states.get(&(id, token)).map(ShardRow::state))
                }
                ShardKey::States(id) => {
                    let all = self.states.range(&(id, TokenId(0)), &(id, TokenId(u32::MAX)));
                    rows.extend(all.map(ShardRow::state));
                }
            }
        }
        rows.sort_by_cached_key(ShardRow::key);
        rows.dedup_by_key(|row| row.key());
        let newer = rows.iter_mut().filter(|row| row.height() > height);
        let mut newer: HashMap<_, _> = newer.map(|row| (row.key(), row)).collect();
        let undo = self.undo.as_ref().filter(|_| !newer.is_empty());
        for old in undo.into_iter().flat_map(|undo| undo.replaced_above(height)) {
            if let Some(row) = newer.get_mut(&old.key()).filter(|row| old.version() < row.version())
            {
                **row = old;
            }
        }
        drop(newer);
        if rows.iter().any(|row| row.height() > height && row.version() > 1) {
            return Err(BorrowError::TooOld(height));
        }
        rows.retain(|row| row.height() <= height);
        Ok(rows)
    }

    /// Caches rows that were read at `height`, which this ledger has executed, and brings them up
    /// to date. Keys that are already held or cached are left as they are.
    ///
    /// # Errors
    /// Returns [`BorrowError`], and caches nothing.
    pub fn cache_rows(&mut self, borrowed: BorrowedRows, height: u64) -> Result<(), BorrowError> {
        if height < self.shard.recent_after {
            return Err(BorrowError::TooOld(height));
        }
        let keys = self.missing(borrowed.keys.iter().flat_map(|key| key.with_wallet()));
        let wanted: HashSet<ShardKey> = keys.iter().copied().collect();
        let is_new = |row: &ShardRow| {
            let key = row.key();
            (wanted.contains(&key) || wanted.contains(&key.widened())) && !self.is_known(key)
        };
        let mut rows = borrowed.rows;
        rows.retain(is_new);
        rows.extend(self.shard.writes_above(height).filter(|row| is_new(row)).cloned());
        let mut wallets = HashSet::new();
        let has_wallet = |row: &ShardRow| match row {
            ShardRow::User(_) => true,
            ShardRow::Wallet(row) => wallets.insert(row.id),
            ShardRow::State(row) => {
                wallets.contains(&row.wallet) || self.wallets.find_local(&row.wallet).is_some()
            }
        };
        if !rows.iter().all(has_wallet) {
            return Err(BorrowError::Malformed);
        }
        for row in rows {
            self.store_row(row);
        }
        for key in keys {
            match key {
                ShardKey::User(_) => self.users.mark_known(key),
                ShardKey::Wallet(id) => {
                    self.wallets.mark_known(key);
                    if self.wallets.find_local(&id).is_none() {
                        self.states.mark_known(ShardKey::States(id));
                    }
                }
                ShardKey::State(..) | ShardKey::States(_) => self.states.mark_known(key),
            }
        }
        Ok(())
    }

    /// Puts a row in its table, and does nothing else.
    pub(super) fn store_row(&mut self, row: ShardRow) -> StoredRow {
        match row {
            ShardRow::User(row) => {
                StoredRow::new(Table::Users, self.users.put(row), ShardRow::User)
            }
            ShardRow::Wallet(row) => {
                StoredRow::new(Table::Wallets, self.wallets.put(row), ShardRow::Wallet)
            }
            ShardRow::State(row) => {
                let wallet =
                    guaranteed(self.wallets.find_local(&row.wallet), "a state has a wallet");
                let put = self.states.put(StateRow { wallet_slot: wallet.slot, ..row });
                StoredRow::new(Table::WalletStates, put, ShardRow::State)
            }
        }
    }

    /// Records a write to a foreign partition, and applies it if the row is cached.
    pub(crate) fn install_foreign(&mut self, row: ShardRow) {
        if self.is_known(row.key()) {
            let old = self.store_row(row.clone()).old;
            match (&row, &old) {
                (ShardRow::State(new), Some(ShardRow::State(old))) => {
                    self.adjust_circulating(new.token, old.worth(), new.worth())
                }
                (ShardRow::State(new), _) => self.adjust_circulating(new.token, 0, new.worth()),
                (_, Some(_)) => self.generation = Generation::new(),
                (_, None) => {}
            }
            if let Some(undo) = &mut self.undo {
                undo.current().foreign.extend(old.map(|old| match old {
                    ShardRow::State(state) => ShardRow::state(&state),
                    other => other,
                }));
            }
        }
        self.shard.recent.push_back(row);
    }

    /// Returns whether the cache should be [cleared](Self::clear_cache).
    #[must_use]
    pub fn is_cache_full(&self) -> bool {
        self.users.cached_keys() + self.wallets.cached_keys() + self.states.cached_keys()
            > CACHED_KEYS_MAX
    }

    /// Empties the cache. Call it only between blocks.
    pub fn clear_cache(&mut self) {
        self.take_partitions(self.shard.foreign);
    }

    /// Forgets the foreign writes above `height` after a rollback.
    pub(crate) fn rollback_foreign(&mut self, height: u64) {
        self.shard.reads.clear();
        if !self.shard.foreign.is_empty() {
            self.shard.recent.retain(|row| row.height() <= height);
            self.clear_cache();
            self.rebase_supply(None);
        }
    }
}
