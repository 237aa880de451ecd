//! The state of a ledger: the latest version of every row, and what is derived from the rows.
//!
//! This layer knows no rule. It installs the versions that it is given, whether they come from
//! execution or from the block log, and can roll them back.
//!
//! The state is in a store behind a [cache](kanjo_cache). Only the token symbols, the supply
//! totals, the membership and the [names of relations](relation_index) are always in memory.

pub(crate) mod changes;
pub(crate) mod committed;
pub(crate) mod contracts;
mod durable;
pub(crate) mod indexes;
mod membership;
pub(crate) mod outbox;
pub mod past;
pub(crate) mod relation_index;
pub(crate) mod relations;
pub(crate) mod resolved;
pub mod rows;
pub(crate) mod settings;
pub(crate) mod supply;
pub mod table;
pub(crate) mod undo;
pub mod windows;

use crate::state::changes::BlockChanges;
use crate::state::committed::Committed;
use crate::state::indexes::Indexes;
use crate::state::past::Archive;
use crate::state::relation_index::{KeyIndexes, RelationIndex};
use crate::state::resolved::Generation;
use crate::state::rows::{AuxiliaryRow, StateRow, TokenRow, UserRow, WalletRow};
use crate::state::settings::Settings;
use crate::state::table::{Leaves, Managed, Slot, Table};
use crate::state::undo::UndoLog;
use crate::state::windows::Windows;
use kanjo_cache::{Head, Pool};
use kanjo_proof::state::Leaf;
use kanjo_types::invariant::guaranteed;
use kanjo_types::membership::Membership;
use kanjo_types::record::auxiliary::ClosureRecord;
use kanjo_types::record::{self, CoreTable, PARTITIONS, RowKey};
use kanjo_types::{ChainId, TokenId, UserId, WalletId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The height and time of the block being executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockContext {
    /// The block height.
    pub height: u64,
    /// The block time, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
}

/// The complete state of a ledger.
pub struct State {
    pub(crate) settings: Arc<Settings>,
    users: Table<UserRow>,
    wallets: Table<WalletRow>,
    tokens: Table<TokenRow>,
    states: Table<StateRow>,
    /// One entry per auxiliary table, in the order of [`record::Table::AUXILIARY`].
    auxiliary: Vec<Table<AuxiliaryRow>>,
    pub(crate) windows: Windows,
    pool: Pool,

    // Derived from the rows.
    membership: Arc<Membership>,
    pub(crate) indexes: Indexes,
    key_indexes: KeyIndexes,
    relation_index: RelationIndex,
    symbols: BTreeMap<String, TokenId>,
    /// The sum of all balances and netting holdings, indexed by token number − 1.
    circulating: Vec<u128>,
    /// The generation of `users`.
    generation: Generation,

    /// The time of the latest block. Ids expire by this time, so it must never decrease.
    time_ms: u64,
    retirement_height: u64,
    pub(crate) executed_height: u64,
    pub(crate) changes: BlockChanges,
    /// The undo log, or `None` if this ledger never rolls blocks back.
    undo: Option<UndoLog>,
    /// The source of the rows, if this is an [earlier state](past).
    archive: Option<Arc<dyn Archive>>,
}

impl State {
    /// Creates a state without rows.
    fn with_settings(settings: Arc<Settings>, pool: Pool) -> Self {
        Self {
            membership: Arc::clone(&settings.genesis_membership),
            windows: Windows::new(&pool, None, None),
            settings,
            users: Table::new(record::Table::Users, &pool),
            wallets: Table::new(record::Table::Wallets, &pool),
            generation: Generation::new(),
            tokens: Table::new(record::Table::Tokens, &pool),
            states: Table::new(record::Table::WalletStates, &pool),
            auxiliary: record::Table::AUXILIARY.iter().map(|it| Table::new(*it, &pool)).collect(),
            indexes: Indexes::new(&pool, Head::default()),
            key_indexes: KeyIndexes::new(&pool, Head::default()),
            pool,
            relation_index: RelationIndex::default(),
            symbols: BTreeMap::new(),
            time_ms: 0,
            retirement_height: 0,
            executed_height: 0,
            circulating: Vec::new(),
            changes: BlockChanges::default(),
            undo: None,
            archive: None,
        }
    }

    pub(crate) fn committed(&self) -> Committed<'_> {
        Committed(self)
    }

    pub(crate) fn latest_block(&self) -> BlockContext {
        BlockContext { height: self.executed_height, time_ms: self.time_ms }
    }

    /// Returns the block that follows the latest one, at the same time.
    pub(crate) fn next_block(&self) -> BlockContext {
        BlockContext { height: self.executed_height + 1, time_ms: self.time_ms }
    }

    /// Returns the chain id.
    #[must_use]
    pub fn chain(&self) -> ChainId {
        self.settings.chain
    }

    /// Returns the time of the latest block, in milliseconds. It may not be final yet.
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// Returns a height above which no block has changed a row. It may not be final yet.
    #[must_use]
    pub fn executed_height(&self) -> u64 {
        self.executed_height
    }

    /// Returns a height above which no block has retired a row. It may not be final yet.
    #[must_use]
    pub fn retirement_height(&self) -> u64 {
        self.retirement_height
    }

    /// Returns `true` if anyone may register as a user.
    #[must_use]
    pub fn open_registration(&self) -> bool {
        self.settings.open_registration
    }

    /// Returns how far `valid_until_ms` may be ahead of the block time, in milliseconds.
    #[must_use]
    pub fn replay_window_ms(&self) -> u64 {
        self.settings.replay_window_ms
    }

    /// Returns `true` if the user is one of the operators that the genesis names.
    #[must_use]
    pub fn is_operator(&self, user: &UserId) -> bool {
        self.settings.is_operator(user)
    }

    /// Returns the table of current user rows.
    #[must_use]
    pub fn users(&self) -> &Table<UserRow> {
        &self.users
    }

    /// Returns the table of current wallet rows.
    #[must_use]
    pub fn wallets(&self) -> &Table<WalletRow> {
        &self.wallets
    }

    /// Returns the table of current token rows.
    #[must_use]
    pub fn tokens(&self) -> &Table<TokenRow> {
        &self.tokens
    }

    /// Returns the token with this symbol.
    #[must_use]
    pub fn token_by_symbol(&self, symbol: &str) -> Option<TokenId> {
        self.symbols.get(symbol).copied()
    }

    /// Returns the table of current wallet states.
    #[must_use]
    pub fn states(&self) -> &Table<StateRow> {
        &self.states
    }

    /// Returns the current rows of an auxiliary table.
    ///
    /// # Panics
    /// Panics if `table` is not in [`record::Table::AUXILIARY`].
    #[must_use]
    pub fn auxiliary(&self, table: record::Table) -> &Table<AuxiliaryRow> {
        let found = auxiliary_index(table).and_then(|position| self.auxiliary.get(position));
        guaranteed(found, "the table is an auxiliary table")
    }

    pub(crate) fn auxiliary_mut(&mut self, table: record::Table) -> &mut Table<AuxiliaryRow> {
        let found = auxiliary_index(table).and_then(|position| self.auxiliary.get_mut(position));
        guaranteed(found, "the table is an auxiliary table")
    }

    /// Returns whether a wallet is closed.
    #[must_use]
    pub fn is_closed(&self, wallet: WalletId) -> bool {
        self.committed().get::<ClosureRecord>(RowKey::wallet(wallet)).is_some_and(|it| it.closed)
    }

    /// Returns the leaves of any table.
    #[must_use]
    pub fn leaves_of(&self, table: record::Table) -> &dyn Leaves {
        match table.as_core() {
            Some(CoreTable::Users) => &self.users,
            Some(CoreTable::Wallets) => &self.wallets,
            Some(CoreTable::Tokens) => &self.tokens,
            Some(CoreTable::WalletStates) => &self.states,
            None => self.auxiliary(table),
        }
    }

    /// Returns all tables, in the order of [`record::Table::ALL`].
    fn tables_mut(&mut self) -> impl Iterator<Item = &mut dyn Managed> {
        let core: [&mut dyn Managed; 4] =
            [&mut self.users, &mut self.wallets, &mut self.tokens, &mut self.states];
        core.into_iter().chain(self.auxiliary.iter_mut().map(|table| table as &mut dyn Managed))
    }

    /// Returns all leaves of one partition of a table in slot order, starting with the bound leaf.
    /// Their rows stay in memory until the next trim.
    pub fn leaves(&self, table: record::Table, partition: u16) -> impl Iterator<Item = Leaf> {
        let leaves = self.leaves_of(table);
        (0..).map_while(move |slot| Some(leaves.leaf(Slot { partition, slot })?.leaf))
    }
}

fn auxiliary_index(table: record::Table) -> Option<usize> {
    (table as usize).checked_sub(record::Table::PendingPayments as usize)
}

/// Returns all partition numbers.
pub(crate) fn partitions() -> impl Iterator<Item = u16> {
    (0..).take(PARTITIONS)
}
