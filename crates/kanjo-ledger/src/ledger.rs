//! The state of a ledger: its tables, remembered ids, and what the block under way has changed.

use crate::found::Edition;
use crate::near;
use crate::relations::RelationIndex;
use crate::replay::{ReplaySnapshot, ReplayWindow};
use crate::rows::{At, StandingRow, StateRow, TokenRow, UserRow, WalletRow};
use crate::scratch::Scratch;
use crate::spill::saved::{Reading, Saved};
use crate::spill::{Spill, Spilled};
use crate::table::{Leaves, Put, Ready, Row, Slot, Table};
use crate::undo::Undo;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_proof::chunked::Chunked;
use kanjo_proof::state::{Leaf, LeafUpdate, leaves_together};
use kanjo_proof::{BuiltTree, Floor};
use kanjo_types::block::{SupplyChange, TokenAmount};
use kanjo_types::membership::Membership;
use kanjo_types::record::{self, PARTITIONS, Record, RowKey, WalletStateRecord};
use kanjo_types::signature::Hint;
use kanjo_types::stored::{Block, Entry, Location, Row as StoredRow};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{Access, Amount, ChainId, Genesis, Hash, TokenId, UserId};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter, Write};
use std::sync::Arc;

/// The block under way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockContext {
    /// Its height.
    pub height: u64,
    /// Its time, milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
}

/// What a block changed, for the state trees and the header.
#[derive(Debug, Clone, Default)]
pub struct BlockEffects {
    /// Leaves that changed and those that come together with them, each once.
    pub leaves: Vec<LeafUpdate>,
    /// Supplies that changed, by ascending token.
    pub supply: Vec<SupplyChange>,
    /// Fees taken, by ascending token.
    pub fees: Vec<TokenAmount>,
}

/// The rows of one partition of every table, and its remembered ids, at one height.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct PartitionSnapshot {
    /// Those that hardly ever change.
    pub accounts: AccountRows,
    /// All others.
    pub others: OtherRows,
}

/// Users and wallets of a partition.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct AccountRows {
    users: Chunked<UserRow>,
    wallets: Chunked<WalletRow>,
}

/// The same, read from a checkpoint: where there are many, most stay there.
pub struct SavedAccounts {
    users: Spilled<UserRow>,
    wallets: Spilled<WalletRow>,
}

impl SavedAccounts {
    /// Reads what was written as [`AccountRows`]; `source` reads from `file`.
    ///
    /// # Errors
    /// Of the source, and for bytes that are no such rows.
    pub fn read(source: &mut Reading<'_>, file: &Arc<dyn Saved>) -> io::Result<Self> {
        let users = Spilled::saved(source, file)?;
        Ok(Self { users, wallets: Spilled::saved(source, file)? })
    }
}

/// What payments change in a partition, and the rest.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct OtherRows {
    tokens: Chunked<TokenRow>,
    states: Chunked<StateRow>,
    /// By table, in the order of [`record::Table::STANDING`].
    standing: Vec<Chunked<StandingRow>>,
    replay: ReplaySnapshot,
}

/// A copy of a partition, sorted and indexed so that [`Ledger::load`] has little left to do.
/// Several can be made at the same time.
pub struct ReadyPartition {
    users: Ready<UserRow>,
    wallets: Ready<WalletRow>,
    tokens: Ready<TokenRow>,
    states: Ready<StateRow>,
    standing: Vec<Ready<StandingRow>>,
    replay: ReplaySnapshot,
}

// Not generic, for the same reason as `Reading`.
impl AccountRows {
    /// Writes their canonical bytes.
    ///
    /// # Errors
    /// Of `out`.
    #[inline(never)]
    pub fn write(&self, out: &mut BufWriter<&mut dyn Write>) -> io::Result<()> {
        self.serialize(out)
    }
}

impl OtherRows {
    /// As [`AccountRows::write`].
    ///
    /// # Errors
    /// Of `out`.
    #[inline(never)]
    pub fn write(&self, out: &mut BufWriter<&mut dyn Write>) -> io::Result<()> {
        self.serialize(out)
    }

    /// Reads what was written.
    ///
    /// # Errors
    /// Of the source, and for bytes that are no such rows.
    #[inline(never)]
    pub fn read(source: &mut Reading<'_>) -> io::Result<Self> {
        Self::deserialize_reader(source)
    }
}

impl From<PartitionSnapshot> for ReadyPartition {
    fn from(PartitionSnapshot { accounts, others }: PartitionSnapshot) -> Self {
        let (users, wallets) = (accounts.users.into(), accounts.wallets.into());
        Self::new(SavedAccounts { users, wallets }, others)
    }
}

/// Tables whose rows may leave memory, and hardly ever change.
pub const ACCOUNT_TABLES: [record::Table; 2] = [record::Table::Users, record::Table::Wallets];

impl ReadyPartition {
    /// Of the two parts of a copy.
    #[must_use]
    pub fn new(accounts: SavedAccounts, others: OtherRows) -> Self {
        Self {
            users: Ready::of(accounts.users),
            wallets: Ready::of(accounts.wallets),
            tokens: Ready::new(others.tokens),
            states: Ready::new(others.states),
            standing: others.standing.into_iter().map(Ready::new).collect(),
            replay: others.replay,
        }
    }

    /// Trees of [`ACCOUNT_TABLES`], before their rows leave memory when the partition is
    /// [loaded](Ledger::load): here none is read back. `floors` are what is known of them, in that
    /// order; where one is missing or does not fit, all leaves are hashed.
    #[must_use]
    pub fn trees(&self, partition: u16, floors: Vec<Floor>) -> Vec<(record::Table, BuiltTree)> {
        let mut floors = floors.into_iter();
        let [users, wallets] = ACCOUNT_TABLES;
        let trees = [
            tree_of(users, partition, &self.users, floors.next()),
            tree_of(wallets, partition, &self.wallets, floors.next()),
        ];
        trees.into_iter().flatten().collect()
    }
}

fn tree_of<R: Row>(
    table: record::Table,
    partition: u16,
    rows: &Ready<R>,
    floor: Option<Floor>,
) -> Option<(record::Table, BuiltTree)> {
    let leaves = rows.count() as u64 + 1;
    let known = floor.and_then(|floor| BuiltTree::above(table, partition, leaves, floor));
    let built = || BuiltTree::new(table, partition, rows.leaves());
    Some((table, known.or_else(built)?))
}

/// The state of a ledger.
pub struct Ledger {
    chain: ChainId,
    pub(crate) replay_window_ms: u64,
    open_registration: bool,
    pub(crate) open_tokens: bool,
    operators: BTreeSet<UserId>,
    /// Who changes the membership, and how many of them together.
    pub(crate) governors: BTreeSet<UserId>,
    pub(crate) governors_needed: usize,
    /// That of the genesis.
    pub(crate) first_membership: Arc<Membership>,
    /// The newest: follows from the rows.
    pub(crate) membership: Arc<Membership>,
    pub(crate) users: Table<UserRow>,
    pub(crate) wallets: Table<WalletRow>,
    /// Of these two.
    pub(crate) edition: Edition,
    pub(crate) tokens: Table<TokenRow>,
    pub(crate) states: Table<StateRow>,
    /// By table, in the order of [`record::Table::STANDING`].
    standing: Vec<Table<StandingRow>>,
    /// What the ledger has to do by itself, by time: follows from the rows.
    pub(crate) agenda: BTreeSet<(u64, record::Table, RowKey)>,
    /// Names and keys in tables of users: follow from the rows.
    pub(crate) relation_index: RelationIndex,
    pub(crate) symbols: BTreeMap<String, TokenId>,
    pub(crate) replay: ReplayWindow,
    /// Time of the newest block: ids are forgotten by it, so it must never go back.
    time_ms: u64,
    /// Sum of all balances and of what nettings hold, by token number − 1.
    circulating: Vec<u128>,
    dirty: Vec<(record::Table, Slot)>,
    supply_changed: BTreeSet<TokenId>,
    /// Tokens whose wallet states changed in the block under way; some of them twice.
    moved: Vec<TokenId>,
    /// Taken in the block under way.
    fees: BTreeMap<TokenId, Amount>,
    pub(crate) scratch: Scratch,
    /// What can be taken back; nothing on a ledger whose blocks are final at once.
    pub(crate) undo: Option<Undo>,
    spill: Option<Arc<dyn Spill>>,
}

impl Ledger {
    /// An empty ledger under the rules of `genesis`; the rows of block 0 are still to be
    /// [replayed](Self::redo).
    #[must_use]
    pub fn new(genesis: &Genesis) -> Self {
        let ids =
            |names: &[String]| names.iter().filter_map(|name| genesis.user_id(name)).collect();
        let first_membership = Arc::new(Membership::of_genesis(genesis));
        Self {
            chain: genesis.chain_id(),
            replay_window_ms: genesis.rules.replay_window_ms,
            open_registration: genesis.rules.open_registration,
            open_tokens: genesis.rules.open_tokens,
            operators: ids(&genesis.rules.operators),
            governors: ids(&genesis.cluster.governors),
            governors_needed: usize::from(genesis.cluster.threshold),
            membership: Arc::clone(&first_membership),
            first_membership,
            users: Table::default(),
            wallets: Table::default(),
            edition: Edition::new(),
            tokens: Table::default(),
            states: Table::default(),
            standing: record::Table::STANDING.iter().map(|_| Table::default()).collect(),
            agenda: BTreeSet::new(),
            relation_index: RelationIndex::default(),
            symbols: BTreeMap::new(),
            replay: ReplayWindow::default(),
            time_ms: 0,
            circulating: Vec::new(),
            dirty: Vec::new(),
            supply_changed: BTreeSet::new(),
            moved: Vec::new(),
            fees: BTreeMap::new(),
            scratch: Scratch::default(),
            undo: None,
            spill: None,
        }
    }

    /// Which ledger this is.
    #[must_use]
    pub fn chain(&self) -> ChainId {
        self.chain
    }

    /// May anyone register?
    #[must_use]
    pub fn open_registration(&self) -> bool {
        self.open_registration
    }

    /// Longest distance of `valid_until_ms` from the block's time.
    #[must_use]
    pub fn replay_window_ms(&self) -> u64 {
        self.replay_window_ms
    }

    pub(crate) fn is_operator(&self, user: &UserId) -> bool {
        self.operators.contains(user)
    }

    /// Newest users.
    #[must_use]
    pub fn users(&self) -> &Table<UserRow> {
        &self.users
    }

    /// Newest wallets.
    #[must_use]
    pub fn wallets(&self) -> &Table<WalletRow> {
        &self.wallets
    }

    /// Newest tokens.
    #[must_use]
    pub fn tokens(&self) -> &Table<TokenRow> {
        &self.tokens
    }

    /// Newest wallet states.
    #[must_use]
    pub fn states(&self) -> &Table<StateRow> {
        &self.states
    }

    /// Newest rows of a table of what stands beside the balances.
    ///
    /// # Panics
    /// For a table that is not in [`record::Table::STANDING`].
    #[must_use]
    pub fn standing(&self, table: record::Table) -> &Table<StandingRow> {
        let found = standing_position(table).and_then(|position| self.standing.get(position));
        #[allow(clippy::expect_used)] // Callers name the table in their source.
        found.expect("a table of what stands beside the balances")
    }

    pub(crate) fn standing_mut(&mut self, table: record::Table) -> Option<&mut Table<StandingRow>> {
        self.standing.get_mut(standing_position(table)?)
    }

    /// Remembered transaction ids.
    #[must_use]
    pub fn replay(&self) -> &ReplayWindow {
        &self.replay
    }

    /// Starts a block: forgets ids that can't be taken any more.
    ///
    /// # Panics
    /// When the time is before the last block's: an id forgotten since could be taken twice.
    pub fn begin_block(&mut self, block: BlockContext) {
        assert!(block.time_ms >= self.time_ms, "ledger time never goes back");
        let forgotten = self.replay.forget_before(block.time_ms);
        if let Some(undo) = &mut self.undo {
            undo.begin(block.height, self.time_ms, forgotten);
        }
        self.time_ms = block.time_ms;
    }

    /// Takes a version into the tables. It must be newer than the one there.
    pub(crate) fn install(&mut self, record: &Record, hash: Hash, at: Location) {
        let at = At::from(at);
        let undo = self.undo.as_mut().map(Undo::open);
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
                let Put { slot, before, old } = self.users.put(row);
                if let Some(undo) = undo {
                    undo.users.note(slot, old);
                }
                (record::Table::Users, slot, before)
            }
            Record::Wallet(wallet) => {
                let version = wallet.version;
                let row = WalletRow { id: wallet.id, owner: wallet.owner, version, hash, at };
                let Put { slot, before, old } = self.wallets.put(row);
                if let Some(undo) = undo {
                    undo.wallets.note(slot, old);
                }
                (record::Table::Wallets, slot, before)
            }
            Record::Token(token) => {
                self.symbols.insert(token.symbol.clone(), token.id);
                self.supply_changed.insert(token.id);
                let row = TokenRow { record: token.as_ref().clone(), hash, at };
                let Put { slot, before, old } = self.tokens.put(row);
                if let Some(undo) = undo {
                    undo.tokens.note(slot, old);
                }
                (record::Table::Tokens, slot, before)
            }
            Record::WalletState(state) => {
                let slot = self.states.find(&(state.wallet, state.token));
                let known = slot.and_then(|slot| self.states.at(slot)).map(|row| row.wallet_slot);
                let find = || self.wallets.find(&state.wallet).map_or(0, |slot| slot.slot);
                let wallet_slot = known.unwrap_or_else(find);
                assert!(wallet_slot > 0, "a wallet is there before its states");
                return self.install_state(state, hash, at, slot, wallet_slot);
            }
            Record::Transaction(_) => return,
            _ => return self.install_standing(record, hash, at),
        };
        // A row that no link newly leads to was there before.
        if before.is_none() && ACCOUNT_TABLES.contains(&table) {
            self.edition = Edition::new();
        }
        self.dirty.push((table, slot));
        self.dirty.extend(before.map(|before| (table, before)));
    }

    fn install_standing(&mut self, record: &Record, hash: Hash, at: At) {
        let Some((table, key)) = record.place() else { return };
        let old = self.standing(table).get(&key).and_then(|row| crate::due::due_ms(&row.record));
        if let Some(due_ms) = old {
            self.agenda.remove(&(due_ms, table, key));
        }
        if let Some(due_ms) = crate::due::due_ms(record) {
            self.agenda.insert((due_ms, table, key));
        }
        if let Record::Membership(membership) = record {
            self.note_membership(membership);
        }
        if let Some((token, held)) = held_by_netting(record) {
            let old = self.standing(table).get(&key).and_then(|row| held_by_netting(&row.record));
            self.count(token, old.map_or(0, |(_, held)| held), held);
        }
        self.index_standing(table, key, record);
        let row = StandingRow { key, record: record.clone(), hash, at };
        let Some(rows) = self.standing_mut(table) else { return };
        let Put { slot, before, old } = rows.put(row);
        if let Some(undo) = &mut self.undo {
            undo.open().standing.entry(table).or_default().note(slot, old);
        }
        self.dirty.push((table, slot));
        self.dirty.extend(before.map(|before| (table, before)));
    }

    /// Takes a version of a wallet state whose row is at `slot` (`None`: a new row).
    pub(crate) fn install_state(
        &mut self,
        state: &WalletStateRecord,
        hash: Hash,
        at: At,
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
                let Put { slot, before, old } = self.states.put(row);
                (slot, before, old)
            }
        };
        self.count(state.token, old.as_ref().map_or(0, StateRow::worth), state.worth());
        if let Some(undo) = &mut self.undo {
            undo.open().states.note(slot, old);
        }
        self.dirty.push((record::Table::WalletStates, slot));
        self.dirty.extend(before.map(|before| (record::Table::WalletStates, before)));
    }

    /// Takes a changed balance into the sum. Between the rows of one transaction, and between
    /// partitions of different heights on restart, the sum may pass 2¹²⁸ either way; it wraps, and
    /// is exact when all rows are in, because what was issued fits.
    pub(crate) fn count(&mut self, token: TokenId, old: u128, new: u128) {
        let position = token.0.saturating_sub(1) as usize;
        if self.circulating.len() <= position {
            self.circulating.resize(position + 1, 0);
        }
        if let Some(total) = self.circulating.get_mut(position) {
            *total = total.wrapping_sub(old).wrapping_add(new);
        }
        if self.moved.last() != Some(&token) {
            self.moved.push(token);
        }
    }

    /// Ends a block: what it changed, each leaf once.
    ///
    /// # Panics
    /// When the balances of a token no longer add up to issued − redeemed: the software is wrong,
    /// and no block may be made from it.
    pub fn end_block(&mut self) -> BlockEffects {
        let mut dirty = std::mem::take(&mut self.dirty);
        // As one number they are compared without a branch.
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
        let mut moved = std::mem::take(&mut self.moved);
        moved.sort_unstable();
        moved.dedup();
        moved.iter().for_each(|token| self.check_supply(*token));
        moved.clear();
        self.moved = moved;
        let changed = std::mem::take(&mut self.supply_changed);
        let supply = changed.into_iter().filter_map(|token| self.supply_of(token)).collect();
        let fees = std::mem::take(&mut self.fees).into_iter();
        let fees = fees.map(|(token, amount)| TokenAmount { token, amount }).collect();
        self.undo.iter_mut().for_each(Undo::end);
        BlockEffects { leaves, supply, fees }
    }

    /// The leaves of changed slots (ascending), as far as they are there, and those that come
    /// together with them.
    pub(crate) fn changed_leaves(&self, changed: &[(record::Table, Slot)]) -> Vec<LeafUpdate> {
        let first = |(table, slot): &(record::Table, Slot)| {
            let first = slot.slot - slot.slot % leaves_together(*table);
            (*table, Slot { slot: first, ..*slot })
        };
        let mut groups: Vec<(record::Table, Slot)> = changed.iter().map(first).collect();
        groups.dedup();
        let together = |table| leaves_together(table) as usize;
        let mut leaves = Vec::with_capacity(groups.iter().map(|(table, _)| together(*table)).sum());
        for some in groups.chunks(near::GROUPS) {
            self.bring_leaves_nearer(some);
            for (table, first) in some {
                let update = |(slot, leaf)| LeafUpdate {
                    table: *table,
                    partition: first.partition,
                    slot,
                    leaf,
                };
                leaves.extend((first.slot..).zip(self.beside(*table, *first)).map(update));
            }
        }
        leaves
    }

    /// Takes fees into the block's sums, which stop at 2¹²⁸ − 1.
    pub(crate) fn count_fees(&mut self, fees: &[(TokenId, Amount)]) {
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

    /// Forgets what the block under way has changed so far.
    pub(crate) fn forget_block(&mut self) {
        self.dirty.clear();
        self.supply_changed.clear();
        self.moved.clear();
        self.fees.clear();
    }

    /// Makes the symbols anew from the rows.
    pub(crate) fn find_symbols(&mut self) {
        let rows = partitions().flat_map(|partition| self.tokens.rows(partition));
        self.symbols = rows.map(|row| (row.record.symbol.clone(), row.record.id)).collect();
    }

    /// After blocks were taken back.
    pub(crate) fn set_time(&mut self, time_ms: u64) {
        self.time_ms = time_ms;
    }

    fn supply_of(&self, token: TokenId) -> Option<SupplyChange> {
        let record = &self.tokens.get(&token)?.record;
        Some(SupplyChange { token, issued: record.issued, redeemed: record.redeemed })
    }

    /// Sum of all balances and reservations of a token and of what nettings hold, less overdrafts.
    #[must_use]
    pub fn circulating(&self, token: TokenId) -> u128 {
        let position = token.0.saturating_sub(1) as usize;
        self.circulating.get(position).copied().unwrap_or(0)
    }

    /// Checks for every token that balances add up to issued − redeemed, from the balances
    /// themselves.
    ///
    /// # Errors
    /// The first token that does not, with both sums.
    pub fn audit_supply(&self) -> Result<(), SupplyMismatch> {
        let mut sums: BTreeMap<TokenId, u128> = BTreeMap::new();
        for row in partitions().flat_map(|partition| self.states.rows(partition)) {
            let sum = sums.entry(row.token).or_default();
            *sum = sum.wrapping_add(row.worth());
        }
        let nettings = self.standing(record::Table::Nettings);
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

    fn beside(&self, table: record::Table, slot: Slot) -> Leaves {
        match table {
            record::Table::Users => self.users.beside(slot),
            record::Table::Wallets => self.wallets.beside(slot),
            record::Table::Tokens => self.tokens.beside(slot),
            record::Table::WalletStates => self.states.beside(slot),
            _ => self.standing(table).beside(slot),
        }
    }

    pub(crate) fn rows_in(&self, table: record::Table, partition: u16) -> usize {
        match table {
            record::Table::Users => self.users.rows_in(partition),
            record::Table::Wallets => self.wallets.rows_in(partition),
            record::Table::Tokens => self.tokens.rows_in(partition),
            record::Table::WalletStates => self.states.rows_in(partition),
            _ => self.standing(table).rows_in(partition),
        }
    }

    /// All leaves of a partition of a table by slot, to build its tree at once.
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
            _ => Box::new(self.standing(table).leaves(partition)),
        }
    }

    /// Takes the outcome of a final block from the log, without executing it: for restart.
    /// Partitions for which `applies` is false already contain the block (their checkpoint is at or
    /// above its height). Gives the tables and partitions in which leaves changed, but for those of
    /// wallet states; some of them twice.
    pub fn redo(
        &mut self,
        block: &Block,
        applies: impl Fn(u16) -> bool,
    ) -> Vec<(record::Table, u16)> {
        let at = |position| Location { height: block.header.height, position };
        self.relation_index.stale = true;
        for row in &block.genesis_rows {
            self.redo_row(row, at(0), &applies);
        }
        for (position, entry) in (0u32..).zip(&block.entries) {
            if (position as usize).is_multiple_of(near::ENTRIES) {
                let next = block.entries.iter().skip(position as usize).take(near::ENTRIES);
                let rows = next.flat_map(|entry| &entry.rows);
                self.bring_replaced_nearer(rows.filter(|row| is_missing(row, &applies)));
            }
            let id = entry.record.id;
            if applies(record::RowKey(id.0).partition())
                && let Some(valid_until_ms) = valid_until_of(entry)
            {
                self.replay.insert(&id, valid_until_ms);
            }
            entry.rows.iter().for_each(|row| self.redo_row(row, at(position), &applies));
        }
        self.time_ms = self.time_ms.max(block.header.time_ms);
        self.replay.forget_before(block.header.time_ms);
        let changed = self.dirty.iter().map(|(table, slot)| (*table, slot.partition));
        let changed = changed.filter(|(table, _)| *table != record::Table::WalletStates).collect();
        self.forget_block();
        changed
    }

    fn redo_row(&mut self, row: &StoredRow, at: Location, applies: &impl Fn(u16) -> bool) {
        if is_missing(row, applies) {
            self.install(&row.record, row.hash, at);
        }
    }

    /// A copy of one partition's rows and remembered ids.
    #[must_use]
    pub fn snapshot(&self, partition: u16) -> PartitionSnapshot {
        let accounts = AccountRows {
            users: copied(&self.users, partition),
            wallets: copied(&self.wallets, partition),
        };
        PartitionSnapshot { accounts, others: self.other_rows(partition) }
    }

    /// The same without users and wallets, which are as they were as long as
    /// [`Ledger::account_changes`] is.
    #[must_use]
    pub fn other_rows(&self, partition: u16) -> OtherRows {
        OtherRows {
            tokens: copied(&self.tokens, partition),
            states: copied(&self.states, partition),
            standing: self.standing.iter().map(|table| copied(table, partition)).collect(),
            replay: self.replay.snapshot(partition),
        }
    }

    /// How often users and wallets of a partition came or changed since the ledger was opened.
    #[must_use]
    pub fn account_changes(&self, partition: u16) -> u64 {
        self.users.changes(partition) + self.wallets.changes(partition)
    }

    /// Replaces one partition by a copy.
    pub fn load(&mut self, partition: u16, ready: impl Into<ReadyPartition>) {
        let ready = ready.into();
        let counted = |row: &StateRow| (row.token, row.worth());
        let old: Vec<_> = self.states.rows(partition).iter().map(counted).collect();
        let nettings = self.standing(record::Table::Nettings).rows(partition);
        let held: Vec<_> = nettings.iter().filter_map(|row| held_by_netting(&row.record)).collect();
        let old = old.into_iter().chain(held);
        old.for_each(|(token, balance)| self.count(token, balance, 0));
        self.symbols.retain(|_, id| record::RowKey::token(*id).partition() != partition);
        for row in ready.tokens.rows() {
            self.symbols.insert(row.record.symbol.clone(), row.record.id);
        }
        for row in ready.states.rows() {
            self.count(row.token, 0, row.worth());
        }
        self.agenda.retain(|(_, _, key)| key.partition() != partition);
        for (table, rows) in record::Table::STANDING.into_iter().zip(ready.standing) {
            let due = rows.rows().filter_map(|row| {
                crate::due::due_ms(&row.record).map(|due_ms| (due_ms, table, row.key))
            });
            self.agenda.extend(due);
            for (token, held) in rows.rows().filter_map(|row| held_by_netting(&row.record)) {
                self.count(token, 0, held);
            }
            if let Some(standing) = self.standing_mut(table) {
                standing.load(partition, rows);
            }
        }
        self.moved.clear();
        self.relation_index.stale = true;
        self.find_membership();
        self.users.load(partition, ready.users);
        self.wallets.load(partition, ready.wallets);
        self.edition = Edition::new();
        self.tokens.load(partition, ready.tokens);
        self.states.load(partition, ready.states);
        self.replay.load(partition, ready.replay);
        if let Some(spill) = self.spill.clone() {
            self.spill_partition(partition, &spill);
        }
    }

    /// From here on, rows of users and wallets go there when there are more than two million.
    pub fn spill_to(&mut self, spill: &Arc<dyn Spill>) {
        partitions().for_each(|partition| self.spill_partition(partition, spill));
        self.spill = Some(Arc::clone(spill));
    }

    fn spill_partition(&mut self, partition: u16, spill: &Arc<dyn Spill>) {
        self.users.spill_to(partition, spill);
        self.wallets.spill_to(partition, spill);
    }
}

/// Is a row of the log of a partition that it `applies` to?
fn is_missing(row: &StoredRow, applies: &impl Fn(u16) -> bool) -> bool {
    row.record.place().is_some_and(|(_, key)| applies(key.partition()))
}

fn copied<R: Row>(table: &Table<R>, partition: u16) -> Chunked<R> {
    Chunked::of_pieces(table.pieces(partition).map(Cow::into_owned))
}

/// Of the key of a user that has one. A new user's was looked at shortly before.
fn hint_of(access: &Access) -> Hint {
    match access {
        Access::Single(key) => Hint::of(key),
        Access::Shared { .. } => Hint::default(),
    }
}

/// What a netting holds of a token: as good as in a wallet.
pub(crate) fn held_by_netting(record: &Record) -> Option<(TokenId, u128)> {
    match record {
        Record::Netting(netting) => Some((netting.token, netting.held.0)),
        _ => None,
    }
}

/// Until when the id of an entry is remembered. What the ledger does by itself is not: nobody can
/// send it, and it is never done twice.
fn valid_until_of(entry: &Entry) -> Option<u64> {
    // version 1 · chain 32 · author 16 · valid_until 8
    if entry.raw.get(33..49)? == LEDGER.0 {
        return None;
    }
    let bytes = entry.raw.get(49..57)?.first_chunk::<8>()?;
    Some(u64::from_le_bytes(*bytes))
}

fn standing_position(table: record::Table) -> Option<usize> {
    (table as usize).checked_sub(record::Table::Pendings as usize)
}

/// Every partition number.
pub(crate) fn partitions() -> impl Iterator<Item = u16> {
    (0..).take(PARTITIONS)
}

/// Balances of a token don't add up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("token {token}: balances add up to {balances}, issued - redeemed is {outstanding}")]
pub struct SupplyMismatch {
    /// Which token.
    pub token: TokenId,
    /// Sum of its balances.
    pub balances: u128,
    /// Issued − redeemed.
    pub outstanding: u128,
}
