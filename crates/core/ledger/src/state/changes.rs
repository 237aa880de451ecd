//! The in-memory ledger state: its tables, the deduplication window, and the changes of the current
//! block.

use crate::admission::resolved::Generation;
use crate::block::timers::{TimerKeys, TimerQueue};
use crate::block::undo::UndoLog;
use crate::execute::prefetch;
use crate::execute::write_set::WriteSet;
use crate::ops::tables::RelationIndex;
use crate::state::dedup::{DedupKey, DedupSnapshot, DedupWindow};
use crate::state::idempotency::{IdempotencyWindow, KeyRecord};
use crate::state::rows::{AuxiliaryRow, PackedLocation, StateRow, TokenRow, UserRow, WalletRow};
use crate::state::table::{IndexedRows, LeafGroup, PutResult, Row, Slot, Table};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_proof::chunked::Chunked;
use kanjo_proof::state::{Leaf, LeafUpdate, leaf_group_size};
use kanjo_proof::{BaseLevel, BuiltTree};
use kanjo_types::block::{SupplyChange, TokenAmount};
use kanjo_types::contract::ContractRules;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::Membership;
use kanjo_types::quota::Quotas;
use kanjo_types::record::{self, PARTITIONS, Record, WalletStateRecord};
use kanjo_types::signature::KeyHint;
use kanjo_types::stored::{Block, Entry, Location, Row as StoredRow};
use kanjo_types::transaction::LEDGER;
use kanjo_types::zone::binding::is_zone_wallet_number;
use kanjo_types::{Access, Amount, ChainId, Genesis, Hash, TokenId, UserId};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::sync::Arc;

/// The height and time of the block being executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockContext {
    /// The block height.
    pub height: u64,
    /// The block time, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
}

/// The changes of a block, as input for the state trees and the header.
#[derive(Debug, Clone, Default)]
pub struct BlockEffects {
    /// The changed leaves and the other leaves of their groups, each once.
    pub leaves: Vec<LeafUpdate>,
    /// The changed supplies, in ascending token order.
    pub supply: Vec<SupplyChange>,
    /// The fees collected, in ascending token order.
    pub fees: Vec<TokenAmount>,
}

/// A partition checkpoint: one partition's rows in every table, its deduplication ids and its
/// idempotency keys, at one height.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct PartitionSnapshot {
    /// Users and wallets, which rarely change.
    pub accounts: AccountRows,
    /// All other rows.
    pub others: OtherRows,
}

/// The users and wallets of a partition.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct AccountRows {
    users: Chunked<UserRow>,
    wallets: Chunked<WalletRow>,
}

/// Everything in a partition except its users and wallets.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct OtherRows {
    tokens: Chunked<TokenRow>,
    states: Chunked<StateRow>,
    /// One entry per auxiliary table, in the order of [`record::Table::AUXILIARY`].
    auxiliary: Vec<Chunked<AuxiliaryRow>>,
    dedup_window: DedupSnapshot,
    idempotency_keys: Vec<KeyRecord>,
}

/// A partition checkpoint that is already sorted and indexed, so that [`Ledger::load`] is cheap.
/// Several can be prepared in parallel.
pub struct PreparedPartition {
    users: IndexedRows<UserRow>,
    wallets: IndexedRows<WalletRow>,
    tokens: IndexedRows<TokenRow>,
    states: IndexedRows<StateRow>,
    auxiliary: Vec<IndexedRows<AuxiliaryRow>>,
    dedup_window: DedupSnapshot,
    idempotency_keys: Vec<KeyRecord>,
}

// These are not generic, so the code for millions of rows is compiled once, in this crate.
impl AccountRows {
    /// Reads rows from their canonical encoding.
    ///
    /// # Errors
    /// An I/O error from `source`, or an error if the bytes are not valid rows.
    #[inline(never)]
    pub fn read(source: &mut BufReader<&mut dyn Read>) -> io::Result<Self> {
        Self::deserialize_reader(source)
    }

    /// Writes the canonical encoding of the rows.
    ///
    /// # Errors
    /// An I/O error from `out`.
    #[inline(never)]
    pub fn write(&self, out: &mut BufWriter<&mut dyn Write>) -> io::Result<()> {
        self.serialize(out)
    }
}

impl OtherRows {
    /// Writes the canonical encoding of the rows, like [`AccountRows::write`].
    ///
    /// # Errors
    /// An I/O error from `out`.
    #[inline(never)]
    pub fn write(&self, out: &mut BufWriter<&mut dyn Write>) -> io::Result<()> {
        self.serialize(out)
    }

    /// Reads rows from their canonical encoding.
    ///
    /// # Errors
    /// An I/O error from `source`, or an error if the bytes are not valid rows.
    #[inline(never)]
    pub fn read(source: &mut BufReader<&mut dyn Read>) -> io::Result<Self> {
        Self::deserialize_reader(source)
    }
}

impl From<PartitionSnapshot> for PreparedPartition {
    fn from(PartitionSnapshot { accounts, others }: PartitionSnapshot) -> Self {
        Self {
            users: IndexedRows::new(accounts.users),
            wallets: IndexedRows::new(accounts.wallets),
            tokens: IndexedRows::new(others.tokens),
            states: IndexedRows::new(others.states),
            auxiliary: others.auxiliary.into_iter().map(IndexedRows::new).collect(),
            dedup_window: others.dedup_window,
            idempotency_keys: others.idempotency_keys,
        }
    }
}

/// The tables whose rows rarely change.
pub const ACCOUNT_TABLES: [record::Table; 2] = [record::Table::Users, record::Table::Wallets];

impl PreparedPartition {
    /// Builds the state trees of [`ACCOUNT_TABLES`].
    ///
    /// `base_levels` holds the stored base level of each tree, in the same order. If one is missing
    /// or does not match, all leaves of that tree are hashed.
    #[must_use]
    pub fn trees(
        &self,
        partition: u16,
        base_levels: Vec<BaseLevel>,
    ) -> Vec<(record::Table, BuiltTree)> {
        let mut base_levels = base_levels.into_iter();
        let [users, wallets] = ACCOUNT_TABLES;
        let trees = [
            tree_of(users, partition, &self.users, base_levels.next()),
            tree_of(wallets, partition, &self.wallets, base_levels.next()),
        ];
        trees.into_iter().flatten().collect()
    }
}

fn tree_of<R: Row>(
    table: record::Table,
    partition: u16,
    rows: &IndexedRows<R>,
    base_level: Option<BaseLevel>,
) -> Option<(record::Table, BuiltTree)> {
    let leaves = rows.count() as u64 + 1;
    let known = base_level
        .and_then(|base_level| BuiltTree::from_base_level(table, partition, leaves, base_level));
    let built = || BuiltTree::new(table, partition, rows.leaves());
    Some((table, known.or_else(built)?))
}

/// The complete state of a ledger, against which transactions are executed.
pub struct Ledger {
    chain: ChainId,
    pub(crate) replay_window_ms: u64,
    pub(crate) idempotency_window_ms: u64,
    open_registration: bool,
    pub(crate) open_tokens: bool,
    operators: BTreeSet<UserId>,
    pub(crate) default_quotas: Quotas,
    pub(crate) contracts: Option<ContractRules>,
    /// The number of tokens that the genesis created.
    pub(crate) genesis_tokens: usize,
    /// The users who may change the membership. `governors_needed` of them must sign together.
    pub(crate) governors: BTreeSet<UserId>,
    pub(crate) governors_needed: usize,
    /// The membership of the genesis.
    pub(crate) genesis_membership: Arc<Membership>,
    /// The latest membership. Derived from the rows.
    pub(crate) membership: Arc<Membership>,
    pub(crate) users: Table<UserRow>,
    pub(crate) wallets: Table<WalletRow>,
    /// The generation of `users` and `wallets`, which invalidates pre-resolved reads.
    pub(crate) generation: Generation,
    pub(crate) tokens: Table<TokenRow>,
    pub(crate) states: Table<StateRow>,
    /// One entry per auxiliary table, in the order of [`record::Table::AUXILIARY`].
    auxiliary: Vec<Table<AuxiliaryRow>>,
    /// The timer queue, ordered by due time. Derived from the rows.
    pub(crate) timers: TimerQueue,
    /// Indexes of the names and keys of user-defined tables. Derived from the rows.
    pub(crate) relation_index: RelationIndex,
    pub(crate) symbols: BTreeMap<String, TokenId>,
    pub(crate) dedup_window: DedupWindow,
    pub(crate) idempotency_window: IdempotencyWindow,
    /// The time of the latest block. Ids are evicted by this time, so it must never decrease.
    time_ms: u64,
    /// See [`Ledger::retirement_height`].
    pub(crate) retirement_height: u64,
    /// See [`Ledger::executed_height`].
    pub(crate) executed_height: u64,
    /// The sum of all balances and netting holdings, indexed by token number − 1.
    circulating: Vec<u128>,
    dirty: Vec<(record::Table, Slot)>,
    supply_changed: BTreeSet<TokenId>,
    /// The tokens whose balances changed in the current block. May contain duplicates.
    touched_tokens: Vec<TokenId>,
    /// The fees collected in the current block.
    fees: BTreeMap<TokenId, Amount>,
    /// The work done in the current block, in units.
    pub(crate) block_work: u64,
    pub(crate) write_set: WriteSet,
    /// The undo log, or `None` if this ledger never rolls blocks back.
    pub(crate) undo: Option<UndoLog>,
}

impl Ledger {
    /// Creates an empty ledger with the rules of `genesis`. The caller must still
    /// [apply](Self::redo) the rows of block 0.
    #[must_use]
    pub fn new(genesis: &Genesis) -> Self {
        let ids =
            |names: &[String]| names.iter().filter_map(|name| genesis.user_id(name)).collect();
        let genesis_membership = Arc::new(Membership::from_genesis(genesis));
        Self {
            chain: genesis.chain_id(),
            replay_window_ms: genesis.rules.replay_window_ms,
            idempotency_window_ms: genesis.rules.idempotency_window_ms,
            open_registration: genesis.rules.open_registration,
            open_tokens: genesis.rules.open_tokens,
            operators: ids(&genesis.rules.operators),
            default_quotas: genesis.rules.quotas,
            contracts: genesis.rules.contracts.clone(),
            genesis_tokens: genesis.tokens.len(),
            governors: ids(&genesis.cluster.governors),
            governors_needed: usize::from(genesis.cluster.threshold),
            membership: Arc::clone(&genesis_membership),
            genesis_membership,
            users: Table::default(),
            wallets: Table::default(),
            generation: Generation::new(),
            tokens: Table::default(),
            states: Table::default(),
            auxiliary: record::Table::AUXILIARY.iter().map(|_| Table::default()).collect(),
            timers: TimerQueue::default(),
            relation_index: RelationIndex::default(),
            symbols: BTreeMap::new(),
            dedup_window: DedupWindow::default(),
            idempotency_window: IdempotencyWindow::default(),
            time_ms: 0,
            retirement_height: 0,
            executed_height: 0,
            circulating: Vec::new(),
            dirty: Vec::new(),
            supply_changed: BTreeSet::new(),
            touched_tokens: Vec::new(),
            fees: BTreeMap::new(),
            block_work: 0,
            write_set: WriteSet::default(),
            undo: None,
        }
    }

    /// Returns a ledger with a write set of its own that shares these tables, so that another
    /// thread can run transfers. It cannot commit them.
    pub(crate) fn transfer_view(&self) -> Self {
        Self {
            operators: self.operators.clone(),
            contracts: self.contracts.clone(),
            governors: self.governors.clone(),
            genesis_membership: Arc::clone(&self.genesis_membership),
            membership: Arc::clone(&self.membership),
            users: self.users.share(),
            wallets: self.wallets.share(),
            tokens: self.tokens.share(),
            states: self.states.share(),
            auxiliary: self.auxiliary.iter().map(Table::share).collect(),
            // The rules of a transfer read none of the following.
            timers: TimerQueue::default(),
            relation_index: RelationIndex::default(),
            symbols: BTreeMap::new(),
            dedup_window: DedupWindow::default(),
            idempotency_window: IdempotencyWindow::default(),
            circulating: Vec::new(),
            dirty: Vec::new(),
            supply_changed: BTreeSet::new(),
            touched_tokens: Vec::new(),
            fees: BTreeMap::new(),
            write_set: WriteSet::default(),
            undo: None,
            ..*self
        }
    }

    /// Returns the chain id.
    #[must_use]
    pub fn chain(&self) -> ChainId {
        self.chain
    }

    /// Returns a height above which no block has changed a row. It may not be final yet.
    #[must_use]
    pub fn executed_height(&self) -> u64 {
        self.executed_height
    }

    /// Returns `true` if anyone may register as a user.
    #[must_use]
    pub fn open_registration(&self) -> bool {
        self.open_registration
    }

    /// Returns how far `valid_until_ms` may be ahead of the block time, in milliseconds.
    #[must_use]
    pub fn replay_window_ms(&self) -> u64 {
        self.replay_window_ms
    }

    /// Returns `true` if the user is one of the operators that the genesis names.
    #[must_use]
    pub fn is_operator(&self, user: &UserId) -> bool {
        self.operators.contains(user)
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
        #[allow(clippy::expect_used)] // Callers pass a constant table.
        found.expect("the table is an auxiliary table")
    }

    pub(crate) fn auxiliary_mut(
        &mut self,
        table: record::Table,
    ) -> Option<&mut Table<AuxiliaryRow>> {
        self.auxiliary.get_mut(auxiliary_index(table)?)
    }

    /// Returns the transaction ids that are remembered for deduplication.
    #[must_use]
    pub fn dedup_window(&self) -> &DedupWindow {
        &self.dedup_window
    }

    /// Begins a block and evicts the ids and keys that have expired.
    ///
    /// # Panics
    /// Panics if the time is before that of the previous block, because an evicted id could then be
    /// recorded twice.
    pub fn begin_block(&mut self, block: BlockContext) {
        assert!(block.time_ms >= self.time_ms, "ledger time never decreases");
        let evicted = self.dedup_window.evict_before(block.time_ms);
        let evicted_keys = self.idempotency_window.evict_before(block.time_ms);
        if let Some(undo) = &mut self.undo {
            undo.begin(block.height, self.time_ms, evicted, evicted_keys);
        }
        self.time_ms = block.time_ms;
    }

    /// Installs a version, written at ledger time `time_ms`, in its table. It must be newer than
    /// the current one.
    pub(crate) fn install(&mut self, version: &StoredRow, at: Location, time_ms: u64) {
        let (record, hash, at) = (&version.record, version.hash, PackedLocation::from(at));
        let undo = self.undo.as_mut().map(UndoLog::current);
        let (table, slot, before) = match record {
            Record::User(user) => {
                let row = UserRow {
                    id: user.id,
                    access: user.access.clone(),
                    hint: hint_of(&user.access),
                    sponsor: user.sponsor,
                    version: user.version,
                    hash,
                    at,
                };
                let PutResult { slot, before, old } = self.users.put(row);
                if let Some(undo) = undo {
                    undo.users.record(slot, old);
                }
                (record::Table::Users, slot, before)
            }
            Record::Wallet(wallet) => {
                let (id, is_zone_wallet) = (wallet.id, is_zone_wallet_number(wallet.number));
                let version = narrow(wallet.version, "a wallet has one version");
                let row = WalletRow { id, owner: wallet.owner, is_zone_wallet, version, hash, at };
                let PutResult { slot, before, old } = self.wallets.put(row);
                if let Some(undo) = undo {
                    undo.wallets.record(slot, old);
                }
                (record::Table::Wallets, slot, before)
            }
            Record::Token(token) => {
                self.symbols.insert(token.symbol.clone(), token.id);
                self.supply_changed.insert(token.id);
                let row = TokenRow { record: token.as_ref().clone(), hash, at };
                let PutResult { slot, before, old } = self.tokens.put(row);
                if let Some(undo) = undo {
                    undo.tokens.record(slot, old);
                }
                (record::Table::Tokens, slot, before)
            }
            Record::WalletState(state) => {
                let slot = self.states.find(&(state.wallet, state.token));
                let known = slot.and_then(|slot| self.states.at(slot)).map(|row| row.wallet_slot);
                let find = || self.wallets.find(&state.wallet).map_or(0, |slot| slot.slot);
                let wallet_slot = known.unwrap_or_else(find);
                assert!(wallet_slot > 0, "a wallet is installed before its states");
                return self.install_state(state, hash, at, slot, wallet_slot);
            }
            Record::Transaction(_) => return,
            _ => return self.install_auxiliary(version, at, time_ms),
        };
        // A put without a newly linked predecessor replaced an existing row.
        if before.is_none() && ACCOUNT_TABLES.contains(&table) {
            self.generation = Generation::new();
        }
        self.dirty.push((table, slot));
        self.dirty.extend(before.map(|before| (table, before)));
    }

    fn install_auxiliary(&mut self, version: &StoredRow, at: PackedLocation, time_ms: u64) {
        let (record, height) = (&version.record, Location::from(at).height);
        let Some((table, key)) = record.table_and_key() else { return };
        let old = self.auxiliary(table).get(&key).map(|row| TimerKeys::of(&row.record));
        self.timers.replace(table, key, old.unwrap_or_default(), TimerKeys::of(record));
        if let Record::Membership(membership) = record {
            self.update_membership(membership);
        }
        if let Some((token, held)) = held_by_netting(record) {
            let old = self.auxiliary(table).get(&key).and_then(|row| held_by_netting(&row.record));
            self.adjust_circulating(token, old.map_or(0, |(_, held)| held), held);
        }
        self.update_relation_index(record, height);
        let row = AuxiliaryRow::new(key, record.clone(), version.hash, at, time_ms);
        let Some(rows) = self.auxiliary_mut(table) else { return };
        // If a damaged block names the wrong row, recovery reports the wrong state root.
        let retired = version.retired.as_ref().filter(|_| rows.find(&key).is_none());
        if let Some(slot) = retired.and_then(|retired| rows.find(&retired.key)) {
            let (old, changed) = rows.reuse(slot, row);
            self.dirty.extend(changed.map(|slot| (table, slot)));
            self.relation_index.forget(&old);
            self.retirement_height = height;
            if let Some(undo) = &mut self.undo {
                undo.current().auxiliary.entry(table).or_default().retired.push((slot, old));
            }
            return;
        }
        let PutResult { slot, before, old } = rows.put(row);
        if let Some(undo) = &mut self.undo {
            undo.current().auxiliary.entry(table).or_default().record(slot, old);
        }
        self.dirty.push((table, slot));
        self.dirty.extend(before.map(|before| (table, before)));
    }

    /// Installs a version of a wallet state in `slot`, or in a new row if `slot` is `None`.
    pub(crate) fn install_state(
        &mut self,
        state: &WalletStateRecord,
        hash: Hash,
        at: PackedLocation,
        slot: Option<Slot>,
        wallet_slot: u32,
    ) {
        let row = StateRow {
            wallet: state.wallet,
            token: state.token,
            wallet_slot,
            balance: state.balance,
            extra: state.extra.clone(),
            version: state.version,
            hash,
            transaction: state.transaction,
            at,
        };
        let (slot, before, old) = match slot {
            Some(slot) => (slot, None, self.states.replace(slot, row)),
            None => {
                let PutResult { slot, before, old } = self.states.put(row);
                (slot, before, old)
            }
        };
        self.adjust_circulating(
            state.token,
            old.as_ref().map_or(0, StateRow::worth),
            state.net_position(),
        );
        if let Some(undo) = &mut self.undo {
            undo.current().states.record(slot, old);
        }
        self.dirty.push((record::Table::WalletStates, slot));
        self.dirty.extend(before.map(|before| (record::Table::WalletStates, before)));
    }

    /// Applies a balance change to the token's circulating total. The total may overflow or
    /// underflow temporarily: between the rows of one transaction, or between partitions of
    /// different heights during recovery. It wraps, and is exact once all rows are applied, because
    /// the issued amount fits in 128 bits.
    pub(crate) fn adjust_circulating(&mut self, token: TokenId, old: u128, new: u128) {
        let position = token.0.saturating_sub(1) as usize;
        if self.circulating.len() <= position {
            self.circulating.resize(position + 1, 0);
        }
        if let Some(total) = self.circulating.get_mut(position) {
            *total = total.wrapping_sub(old).wrapping_add(new);
        }
        if self.touched_tokens.last() != Some(&token) {
            self.touched_tokens.push(token);
        }
    }

    /// Ends the block and returns its changes, with each leaf listed once.
    ///
    /// # Panics
    /// Panics if the balances of a token do not add up to issued − redeemed. That indicates a bug,
    /// and no block may be produced from such a state.
    pub fn end_block(&mut self) -> BlockEffects {
        let mut dirty = std::mem::take(&mut self.dirty);
        // Packing the key into one integer makes the comparison branch-free.
        dirty.sort_unstable_by_key(|(table, Slot { partition, slot })| {
            (*table as u64) << 48 | u64::from(*partition) << 32 | u64::from(*slot)
        });
        dirty.dedup();
        let leaves = self.changed_leaves(&dirty);
        let mut given = leaves
            .iter()
            .map(|leaf| (leaf.table, Slot { partition: leaf.partition, slot: leaf.slot }));
        let is_given = |changed: &(record::Table, Slot)| given.any(|leaf| leaf == *changed);
        assert!(dirty.iter().all(is_given), "every changed slot has a leaf");
        dirty.clear();
        self.dirty = dirty;
        let mut touched_tokens = std::mem::take(&mut self.touched_tokens);
        touched_tokens.sort_unstable();
        touched_tokens.dedup();
        touched_tokens.iter().for_each(|token| self.check_supply(*token));
        touched_tokens.clear();
        self.touched_tokens = touched_tokens;
        let changed = std::mem::take(&mut self.supply_changed);
        let supply = changed.into_iter().filter_map(|token| self.supply_of(token)).collect();
        let fees = std::mem::take(&mut self.fees).into_iter();
        let fees = fees.map(|(token, amount)| TokenAmount { token, amount }).collect();
        self.block_work = 0;
        self.relation_index.free_retired();
        self.undo.iter_mut().for_each(UndoLog::end);
        BlockEffects { leaves, supply, fees }
    }

    /// Returns the existing leaves of every group that contains a changed slot. `changed` must be
    /// sorted.
    pub(crate) fn changed_leaves(&self, changed: &[(record::Table, Slot)]) -> Vec<LeafUpdate> {
        let first = |(table, slot): &(record::Table, Slot)| {
            let first = slot.slot - slot.slot % leaf_group_size(*table);
            (*table, Slot { slot: first, ..*slot })
        };
        let mut groups: Vec<(record::Table, Slot)> = changed.iter().map(first).collect();
        groups.dedup();
        let group_size = |table| leaf_group_size(table) as usize;
        let mut leaves =
            Vec::with_capacity(groups.iter().map(|(table, _)| group_size(*table)).sum());
        for chunk in groups.chunks(prefetch::PREFETCH_GROUPS) {
            self.prefetch_leaves(chunk);
            for (table, first) in chunk {
                let update = |(slot, leaf)| LeafUpdate {
                    table: *table,
                    partition: first.partition,
                    slot,
                    leaf,
                };
                leaves.extend((first.slot..).zip(self.leaf_group(*table, *first)).map(update));
            }
        }
        leaves
    }

    /// Adds fees to the block's totals, which saturate at 2¹²⁸ − 1.
    pub(crate) fn add_fees(&mut self, fees: &[(TokenId, Amount)]) {
        for (token, amount) in fees {
            let sum = self.fees.entry(*token).or_default();
            *sum = Amount(sum.0.saturating_add(amount.0));
        }
    }

    fn check_supply(&self, token: TokenId) {
        let Some(row) = self.tokens.get(&token) else { return };
        assert_eq!(
            row.record.issued.0.checked_sub(row.record.redeemed.0),
            Some(self.circulating(token)),
            "balances, reservations and nettings of token {token} add up to issued - redeemed"
        );
    }

    /// Clears the change tracking of the current block.
    pub(crate) fn clear_block_changes(&mut self) {
        self.dirty.clear();
        self.supply_changed.clear();
        self.touched_tokens.clear();
        self.fees.clear();
        self.block_work = 0;
    }

    /// Rebuilds the index of token symbols from the rows.
    pub(crate) fn rebuild_symbols(&mut self) {
        let rows = partitions().flat_map(|partition| self.tokens.rows(partition));
        self.symbols = rows.map(|row| (row.record.symbol.clone(), row.record.id)).collect();
    }

    /// Resets the ledger time after a rollback.
    pub(crate) fn set_time(&mut self, time_ms: u64) {
        self.time_ms = time_ms;
    }

    fn supply_of(&self, token: TokenId) -> Option<SupplyChange> {
        let record = &self.tokens.get(&token)?.record;
        Some(SupplyChange { token, issued: record.issued, redeemed: record.redeemed })
    }

    /// Returns a token's circulating total: balances, reservations and netting holdings, less
    /// overdrafts.
    #[must_use]
    pub fn circulating(&self, token: TokenId) -> u128 {
        let position = token.0.saturating_sub(1) as usize;
        self.circulating.get(position).copied().unwrap_or(0)
    }

    /// Recomputes every token's circulating total from the rows and checks that it equals issued −
    /// redeemed.
    ///
    /// # Errors
    /// [`SupplyMismatch`] for the first token that does not add up.
    pub fn audit_supply(&self) -> Result<(), SupplyMismatch> {
        let mut sums: BTreeMap<TokenId, u128> = BTreeMap::new();
        for row in partitions().flat_map(|partition| self.states.rows(partition)) {
            let sum = sums.entry(row.token).or_default();
            *sum = sum.wrapping_add(row.worth());
        }
        let nettings = self.auxiliary(record::Table::Nettings);
        let rows = partitions().flat_map(|partition| nettings.rows(partition));
        for (token, held) in rows.filter_map(|row| held_by_netting(&row.record)) {
            let sum = sums.entry(token).or_default();
            *sum = sum.wrapping_add(held);
        }
        for row in partitions().flat_map(|partition| self.tokens.rows(partition)) {
            let token = row.record.id;
            let balances = sums.remove(&token).unwrap_or(0);
            let outstanding = row.record.issued.0.saturating_sub(row.record.redeemed.0);
            if balances != outstanding || balances != self.circulating(token) {
                return Err(SupplyMismatch { token, balances, outstanding });
            }
        }
        match sums.into_iter().next() {
            Some((token, balances)) => Err(SupplyMismatch { token, balances, outstanding: 0 }),
            None => Ok(()),
        }
    }

    fn leaf_group(&self, table: record::Table, slot: Slot) -> LeafGroup {
        match table {
            record::Table::Users => self.users.leaf_group(slot),
            record::Table::Wallets => self.wallets.leaf_group(slot),
            record::Table::Tokens => self.tokens.leaf_group(slot),
            record::Table::WalletStates => self.states.leaf_group(slot),
            _ => self.auxiliary(table).leaf_group(slot),
        }
    }

    pub(crate) fn rows_in(&self, table: record::Table, partition: u16) -> usize {
        match table {
            record::Table::Users => self.users.rows_in(partition),
            record::Table::Wallets => self.wallets.rows_in(partition),
            record::Table::Tokens => self.tokens.rows_in(partition),
            record::Table::WalletStates => self.states.rows_in(partition),
            _ => self.auxiliary(table).rows_in(partition),
        }
    }

    /// Returns all leaves of one partition of a table in slot order, for building its tree in bulk.
    #[must_use]
    pub fn leaves(
        &self,
        table: record::Table,
        partition: u16,
    ) -> Box<dyn Iterator<Item = Leaf> + '_> {
        match table {
            record::Table::Users => Box::new(self.users.leaves(partition)),
            record::Table::Wallets => Box::new(self.wallets.leaves(partition)),
            record::Table::Tokens => Box::new(self.tokens.leaves(partition)),
            record::Table::WalletStates => Box::new(self.states.leaves(partition)),
            _ => Box::new(self.auxiliary(table).leaves(partition)),
        }
    }

    /// Redoes a final block during crash recovery: installs its stored record versions without
    /// executing it.
    ///
    /// Partitions for which `applies` returns `false` are skipped, because their checkpoint already
    /// includes the block. Returns the tables and partitions whose leaves changed, excluding wallet
    /// states and possibly with duplicates.
    pub fn redo(
        &mut self,
        block: &Block,
        applies: impl Fn(u16) -> bool,
    ) -> Vec<(record::Table, u16)> {
        let at = |position| Location { height: block.header.height, position };
        self.relation_index.stale = true;
        let time_ms = block.header.time_ms;
        for row in block.genesis_rows.iter().filter(|row| needs_redo(row, &applies)) {
            self.install(row, at(0), time_ms);
        }
        for (position, entry) in (0u32..).zip(&block.entries) {
            if (position as usize).is_multiple_of(prefetch::PREFETCH_ENTRIES) {
                let next =
                    block.entries.iter().skip(position as usize).take(prefetch::PREFETCH_ENTRIES);
                let rows = next.flat_map(|entry| &entry.rows);
                self.prefetch_replaced_states(rows.filter(|row| needs_redo(row, &applies)));
            }
            if let Some(key) = dedup_key_of(entry).filter(|key| applies(key.partition())) {
                self.dedup_window.insert(key);
            }
            self.redo_key(entry, &applies);
            for row in entry.rows.iter().filter(|row| needs_redo(row, &applies)) {
                self.install(row, at(position), time_ms);
            }
        }
        // Checkpoints do not say when a row was last retired.
        self.retirement_height = block.header.height;
        self.executed_height = block.header.height;
        self.time_ms = self.time_ms.max(block.header.time_ms);
        self.dedup_window.evict_before(block.header.time_ms);
        self.idempotency_window.evict_before(block.header.time_ms);
        let changed = self.dirty.iter().map(|(table, slot)| (*table, slot.partition));
        let changed = changed.filter(|(table, _)| *table != record::Table::WalletStates).collect();
        self.clear_block_changes();
        changed
    }

    /// Returns a checkpoint of one partition's rows and deduplication ids.
    #[must_use]
    pub fn snapshot(&self, partition: u16) -> PartitionSnapshot {
        let accounts = AccountRows {
            users: self.users.rows(partition).clone(),
            wallets: self.wallets.rows(partition).clone(),
        };
        PartitionSnapshot { accounts, others: self.other_rows(partition) }
    }

    /// Returns a partition checkpoint without users and wallets. Those are unchanged as long as
    /// [`Ledger::account_changes`] is.
    #[must_use]
    pub fn other_rows(&self, partition: u16) -> OtherRows {
        OtherRows {
            tokens: self.tokens.rows(partition).clone(),
            states: self.states.rows(partition).clone(),
            auxiliary: self.auxiliary.iter().map(|table| table.rows(partition).clone()).collect(),
            dedup_window: self.dedup_window.snapshot(partition),
            idempotency_keys: self.idempotency_window.snapshot(partition),
        }
    }

    /// Returns the number of user and wallet writes in a partition since the ledger was opened.
    #[must_use]
    pub fn account_changes(&self, partition: u16) -> u64 {
        self.users.changes(partition) + self.wallets.changes(partition)
    }

    /// Replaces one partition with the contents of a checkpoint.
    pub fn load(&mut self, partition: u16, ready: impl Into<PreparedPartition>) {
        let ready = ready.into();
        let counted = |row: &StateRow| (row.token, row.worth());
        let old: Vec<_> = self.states.rows(partition).iter().map(counted).collect();
        let nettings = self.auxiliary(record::Table::Nettings).rows(partition);
        let held: Vec<_> = nettings.iter().filter_map(|row| held_by_netting(&row.record)).collect();
        let old = old.into_iter().chain(held);
        old.for_each(|(token, balance)| self.adjust_circulating(token, balance, 0));
        self.symbols.retain(|_, id| record::RowKey::token(*id).partition() != partition);
        for row in ready.tokens.rows() {
            self.symbols.insert(row.record.symbol.clone(), row.record.id);
        }
        for row in ready.states.rows() {
            self.adjust_circulating(row.token, 0, row.worth());
        }
        self.timers.clear_partition(partition);
        for (table, rows) in record::Table::AUXILIARY.into_iter().zip(ready.auxiliary) {
            for row in rows.rows() {
                let keys = TimerKeys::of(&row.record);
                self.timers.replace(table, row.key, TimerKeys::default(), keys);
            }
            for (token, held) in rows.rows().filter_map(|row| held_by_netting(&row.record)) {
                self.adjust_circulating(token, 0, held);
            }
            if let Some(auxiliary) = self.auxiliary_mut(table) {
                auxiliary.load(partition, rows);
            }
        }
        self.touched_tokens.clear();
        self.relation_index.stale = true;
        self.rebuild_membership();
        self.users.load(partition, ready.users);
        self.wallets.load(partition, ready.wallets);
        self.generation = Generation::new();
        self.tokens.load(partition, ready.tokens);
        self.states.load(partition, ready.states);
        self.dedup_window.load(partition, ready.dedup_window);
        self.idempotency_window.load(partition, ready.idempotency_keys);
    }
}

/// Returns `true` if a row from the log belongs to a partition that `applies` selects.
fn needs_redo(row: &StoredRow, applies: &impl Fn(u16) -> bool) -> bool {
    row.record.table_and_key().is_some_and(|(_, key)| applies(key.partition()))
}

/// Returns the decompression hint of a single-key user. This is cheap for a new user, whose key was
/// validated shortly before.
fn hint_of(access: &Access) -> KeyHint {
    match access {
        Access::Single(key) => KeyHint::for_key(key),
        Access::Shared { .. } => KeyHint::default(),
    }
}

/// Returns the token and amount that a netting holds, which count towards the circulating total.
pub(crate) fn held_by_netting(record: &Record) -> Option<(TokenId, u128)> {
    match record {
        Record::Netting(netting) => Some((netting.token, netting.held.0)),
        _ => None,
    }
}

/// Returns the key under which an entry's id is remembered, or `None` for a system transaction,
/// which nobody can submit and which never runs twice.
fn dedup_key_of(entry: &Entry) -> Option<DedupKey> {
    // Body layout in bytes: version 1, chain 32, author 16, valid_until 8.
    let (author, rest) = entry.raw.get(33..)?.split_first_chunk::<16>()?;
    let (author, valid_until_ms) = (UserId(*author), u64::from_le_bytes(*rest.first_chunk()?));
    (author != LEDGER).then(|| DedupKey::new(&entry.record.id, author, valid_until_ms))
}

fn auxiliary_index(table: record::Table) -> Option<usize> {
    (table as usize).checked_sub(record::Table::PendingPayments as usize)
}

/// Returns all partition numbers.
pub(crate) fn partitions() -> impl Iterator<Item = u16> {
    (0..).take(PARTITIONS)
}

/// The error returned when a token's balances do not add up to its supply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("token {token}: balances add up to {balances}, issued - redeemed is {outstanding}")]
pub struct SupplyMismatch {
    /// The affected token.
    pub token: TokenId,
    /// The sum of its balances.
    pub balances: u128,
    /// Issued − redeemed.
    pub outstanding: u128,
}
