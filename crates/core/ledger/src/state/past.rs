//! The state at an earlier point, for simulations and traces.
//!
//! It starts without rows, and loads each that a rule reads: the current version if that is old
//! enough, and otherwise an earlier one from the block log. Execution thus keeps nothing for it,
//! and a long call needs the current state only for single look-ups.
//!
//! # Invariants
//! - It is only read, and only by key or by range. It has no timers, symbols or indexes of user
//!   tables, and the lengths of its tables are the current ones.
//! - It lacks the rows that have been retired since. No rule of a contract call reads such a row.

use crate::state::State;
use crate::state::rows::{AuxiliaryRow, PackedLocation, StateRow, TokenRow, UserRow, WalletRow};
use crate::state::table::{Leaves as _, Row, Table};
use elsa::sync::FrozenMap;
use kanjo_cache::Storage;
use kanjo_types::Hash;
use kanjo_types::invariant::guaranteed;
use kanjo_types::record::{self, Record, RowKey};
use kanjo_types::stored::Location;
use std::sync::Arc;

/// A version of a row from the block log.
#[derive(Debug, Clone)]
pub struct Version {
    /// The record.
    pub record: Record,
    /// Its hash.
    pub hash: Hash,
    /// The location of the transaction that wrote it.
    pub at: Location,
    /// The time of that transaction, in milliseconds.
    pub time_ms: u64,
}

/// The source of an earlier state. A method that cannot answer must unwind, as a failed read of the
/// state store does.
pub trait Archive: Send + Sync {
    /// Calls `read` once, with the current state.
    fn read_current(&self, read: &mut dyn FnMut(&State));

    /// Returns the last version of a row that was written before `bound`, if it existed by then.
    /// `newest` is the location and the hash of its current version, which is not before `bound`.
    fn version_before(
        &self,
        row: (record::Table, RowKey),
        newest: (Location, Hash),
        bound: Location,
    ) -> Option<Version>;
}

impl dyn Archive {
    pub(super) fn current<T>(&self, read: impl Fn(&State) -> T) -> T {
        let mut result = None;
        self.read_current(&mut |state| result = Some(read(state)));
        guaranteed(result, "the archive has called the reader")
    }
}

/// The rows of one table of an earlier state.
pub(super) struct PastRows<R: Row> {
    archive: Arc<dyn Archive>,
    bound: Location,
    table: record::Table,
    /// Returns this table of the current state.
    current: fn(&State, record::Table) -> &Table<R>,
    /// Converts an earlier version of the given row.
    convert: fn(R, Version) -> Option<R>,
    loaded: FrozenMap<[u8; 32], Box<Option<R>>>,
}

impl<R: Row> PastRows<R> {
    #[cold]
    pub(super) fn get(&self, key: RowKey) -> Option<&R> {
        let known = self.loaded.get(&key.0.0);
        known.unwrap_or_else(|| self.loaded.insert(key.0.0, Box::new(self.load(key)))).as_ref()
    }

    fn load(&self, key: RowKey) -> Option<R> {
        let read = |state: &State| (self.current)(state, self.table).row(key).cloned();
        let row = self.archive.current(read)?;
        if row.location() < self.bound {
            return Some(row);
        }
        let newest = (row.location(), row.hash());
        let version = self.archive.version_before((self.table, key), newest, self.bound)?;
        Some(guaranteed((self.convert)(row, version), "a version is of its row's table"))
    }

    /// Returns the rows of a partition with keys from `first` to `last`, in key order.
    pub(super) fn range(&self, partition: u16, first: RowKey, last: RowKey) -> Vec<&R> {
        let keys = self.archive.current(|state| {
            let leaves = (self.current)(state, self.table).between(partition, first, last);
            Vec::from_iter(leaves.map(|it| it.leaf.key))
        });
        keys.into_iter().filter_map(|key| self.get(key)).collect()
    }
}

/// What the tables of an earlier state have in common.
struct Basis<'a> {
    state: &'a State,
    archive: &'a Arc<dyn Archive>,
    bound: Location,
}

impl Basis<'_> {
    fn attach<R: Row>(
        &self,
        past: &mut Table<R>,
        current: fn(&State, record::Table) -> &Table<R>,
        convert: fn(R, Version) -> Option<R>,
    ) {
        let (archive, bound, table) = (self.archive.clone(), self.bound, past.table());
        let rows = PastRows { archive, bound, table, current, convert, loaded: FrozenMap::new() };
        past.load_from(rows, current(self.state, table).len());
    }
}

impl State {
    /// Returns the state just before the transaction at `bound`. All earlier ones must be final.
    #[must_use]
    pub fn before(&self, bound: Location, archive: Arc<dyn Archive>) -> Self {
        let mut past = Self::with_settings(self.settings.clone(), Storage::in_memory().rows());
        let basis = Basis { state: self, archive: &archive, bound };
        basis.attach(
            &mut past.users,
            |state, _| &state.users,
            |_, it| match &it.record {
                Record::User(user) => Some(UserRow::new(user, it.hash, it.at.into())),
                _ => None,
            },
        );
        basis.attach(
            &mut past.wallets,
            |state, _| &state.wallets,
            |_, it| match &it.record {
                Record::Wallet(wallet) => Some(WalletRow::new(wallet, it.hash, it.at.into())),
                _ => None,
            },
        );
        basis.attach(
            &mut past.tokens,
            |state, _| &state.tokens,
            |_, Version { record, hash, at, .. }| match record {
                Record::Token(token) => Some(TokenRow { record: *token, hash, at: at.into() }),
                _ => None,
            },
        );
        basis.attach(
            &mut past.states,
            |state, _| &state.states,
            |newest, it| match &it.record {
                Record::WalletState(state) => {
                    Some(StateRow::new(state, newest.summary, it.hash, it.at.into()))
                }
                _ => None,
            },
        );
        for table in &mut past.auxiliary {
            basis.attach(
                table,
                Self::auxiliary,
                |newest, Version { record, hash, at, time_ms }| {
                    Some(AuxiliaryRow::new(
                        newest.key,
                        record,
                        hash,
                        PackedLocation::from(at),
                        time_ms,
                    ))
                },
            );
        }
        past.membership = self.membership_at(bound.height);
        past.executed_height = bound.height;
        past.archive = Some(archive);
        past
    }
}
