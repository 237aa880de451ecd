//! Write set: the uncommitted changes of one transaction, buffered until all of its operations have
//! succeeded, with nested savepoints.
//!
//! A savepoint notes the length of every list. Writes that existed then are journalled before they
//! change, so rolling back restores those and truncates the rest. Without a savepoint nothing is
//! journalled. Work is the one thing that a rollback does not undo.

use crate::state::outbox::Outgoing;
use crate::state::rows::WalletSummary;
use crate::transaction::money::balance::StateWrite;
use crate::transaction::relations::RelationWrites;
use hashbrown::HashMap;
use kanjo_evm::GasBudget;
use kanjo_expression::WorkBudget;
use kanjo_types::contract::EvmCall;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::Posting;
use kanjo_types::quota::{QuotaRecord, Quotas};
use kanjo_types::record::{Record, RowKey, Table, TokenRecord};
use kanjo_types::{Access, Address, Amount, ClientId, Hash, PendingId, TokenId, UserId, WalletId};
use std::collections::BTreeSet;

/// Up to this many pending writes of one kind are searched linearly. A simple transfer has two.
const LINEAR_MAX: usize = 8;

/// The pending writes of one kind, in order of first access.
pub(crate) struct WriteMap<K, D> {
    items: Vec<(K, D)>,
    /// The position of each key. Empty for up to [`LINEAR_MAX`] items.
    index: HashMap<K, usize>,
    /// The number of items at the innermost savepoint.
    saved_len: usize,
    /// Earlier values of items below `saved_len`, with their positions, oldest first.
    journal: Vec<(usize, D)>,
}

/// The state of a [`WriteMap`] at a savepoint.
#[derive(Clone, Copy)]
struct MapMark {
    len: usize,
    journal_len: usize,
    /// The number of items at the enclosing savepoint.
    outer_len: usize,
}

/// The savepoint operations of a [`WriteMap`], independent of its types.
trait Journalled {
    fn mark(&mut self) -> MapMark;
    fn rollback_to(&mut self, mark: MapMark);
    fn release(&mut self, mark: MapMark);
}

impl<K: Eq + std::hash::Hash, D> Journalled for WriteMap<K, D> {
    fn mark(&mut self) -> MapMark {
        let len = self.items.len();
        let outer_len = std::mem::replace(&mut self.saved_len, len);
        MapMark { len, journal_len: self.journal.len(), outer_len }
    }

    fn rollback_to(&mut self, mark: MapMark) {
        for (position, old) in self.journal.drain(mark.journal_len..).rev() {
            guaranteed(self.items.get_mut(position), "a journalled write exists").1 = old;
        }
        for (key, _) in self.items.drain(mark.len..) {
            self.index.remove(&key);
        }
        if mark.len <= LINEAR_MAX {
            self.index.clear();
        }
        self.saved_len = mark.len;
    }

    fn release(&mut self, mark: MapMark) {
        self.saved_len = mark.outer_len;
    }
}

impl<K, D> Default for WriteMap<K, D> {
    fn default() -> Self {
        Self { items: Vec::new(), index: HashMap::new(), saved_len: 0, journal: Vec::new() }
    }
}

impl<K: Copy + Eq + std::hash::Hash, D: Clone> WriteMap<K, D> {
    pub(crate) fn position(&self, key: &K) -> Option<usize> {
        if self.items.len() <= LINEAR_MAX {
            self.items.iter().position(|(other, _)| other == key)
        } else {
            self.index.get(key).copied()
        }
    }

    pub(crate) fn get(&self, key: &K) -> Option<&D> {
        self.items.get(self.position(key)?).map(|(_, write)| write)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut D> {
        let position = self.position(key)?;
        self.at_mut(position)
    }

    pub(crate) fn at_mut(&mut self, position: usize) -> Option<&mut D> {
        let (_, write) = self.items.get_mut(position)?;
        if position < self.saved_len {
            self.journal.push((position, write.clone()));
        }
        Some(write)
    }

    /// Adds the first write of `key`, and returns its position.
    pub(crate) fn push(&mut self, key: K, write: D) -> usize {
        assert!(self.position(&key).is_none(), "a row has one pending write");
        let position = self.items.len();
        self.items.push((key, write));
        if self.items.len() == LINEAR_MAX + 1 {
            let all = self.items.iter().enumerate().map(|(at, (key, _))| (*key, at));
            self.index.extend(all);
        } else if self.items.len() > LINEAR_MAX {
            self.index.insert(key, position);
        }
        position
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(K, D)> {
        self.items.iter()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    fn clear(&mut self) {
        self.items.clear();
        self.index.clear();
        self.saved_len = 0;
        self.journal.clear();
    }
}

/// A pending write of a user.
#[derive(Debug, Clone)]
pub(crate) struct UserWrite {
    pub access: Access,
    pub sponsor: UserId,
}

/// A pending write of a new wallet.
#[derive(Debug, Clone)]
pub(crate) struct WalletWrite {
    pub owner: UserId,
    pub number: u64,
}

/// A pending write of a user's quota record.
#[derive(Debug, Clone)]
pub(crate) struct QuotaWrite {
    /// The usage before the transaction.
    pub before: Quotas,
    pub record: QuotaRecord,
}

/// The key of a pending write other than a wallet state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteKey {
    User(UserId),
    Wallet(WalletId),
    Token(TokenId),
    Auxiliary(Table, RowKey),
}

/// The contract calls and gas usage of the current transaction.
#[derive(Default)]
pub(crate) struct ContractTrace {
    /// The key of the receipt.
    pub hash: Hash,
    /// The sender, if this is an Ethereum transaction.
    pub sender: Option<Address>,
    pub budget: GasBudget,
    pub calls: Vec<EvmCall>,
    /// The encoded size of their logs and outputs.
    pub bytes: usize,
}

/// A savepoint of the write set, identified by its nesting depth from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Savepoint(usize);

/// The number of [`WriteMap`]s that hold effects.
const MAPS: usize = 6;

/// What is needed to restore the write set to a savepoint.
struct SavedState {
    maps: [MapMark; MAPS],
    order_len: usize,
    fees_len: usize,
    postings_len: usize,
    outgoing_len: usize,
    weight: usize,
    is_over_quota: bool,
    chain: Option<PendingId>,
    // These two are copied. They are empty unless the transaction creates tokens or changes tables.
    new_symbols: BTreeSet<String>,
    relations: RelationWrites,
}

/// The uncommitted changes of the current transaction.
#[derive(Default)]
pub(crate) struct WriteSet {
    pub(super) users: WriteMap<UserId, UserWrite>,
    pub(super) wallets: WriteMap<WalletId, WalletWrite>,
    pub(super) tokens: WriteMap<TokenId, TokenRecord>,
    pub(super) states: WriteMap<(WalletId, TokenId), StateWrite>,
    /// Auxiliary records. All their links are set except the one to the transaction.
    pub(super) auxiliary: WriteMap<(Table, RowKey), Record>,
    pub(super) order: Vec<WriteKey>,
    /// The fees collected.
    pub(super) fees: Vec<(TokenId, Amount)>,
    /// The postings so far, in order of their numbers.
    pub(super) postings: Vec<Posting>,
    /// The messages for other ledgers, apart from the credits that the postings imply.
    pub(super) outgoing: Vec<Outgoing>,
    /// The other ledgers that the transaction has named for wallets.
    pub located: WriteMap<WalletId, ClientId>,
    /// The total weight of the writes so far.
    pub weight: usize,
    /// The head of the chain of this transaction's last reservation, which the next one may join.
    pub chain: Option<PendingId>,
    /// Symbols of tokens created by this transaction.
    pub new_symbols: BTreeSet<String>,
    /// The clients that this transaction may have registered. `auxiliary` says whether it did.
    pub new_clients: Vec<ClientId>,
    /// The wallets that this transaction may have given their first state, as far as limits per
    /// user need them.
    pub(super) new_states: BTreeSet<(TokenId, UserId, WalletId)>,
    /// Cached wallet look-ups, which are reused when the wallet states are committed.
    pub(super) resolved_wallets: WriteMap<WalletId, WalletSummary>,
    /// Bookkeeping for user-defined tables.
    pub relations: RelationWrites,
    /// The quota records of the users whose usage or limits were touched.
    pub(super) quotas: WriteMap<UserId, QuotaWrite>,
    /// Whether a user has exceeded a quota.
    pub(super) is_over_quota: bool,
    /// What the finished transaction costs of its author's log budget, in bytes.
    pub log_charge: u64,
    /// The work done so far.
    pub work: WorkBudget,
    /// The work that the gas of contract calls adds to the block.
    pub gas_work: u64,
    /// The trace of contract calls, if there were any.
    pub trace: Option<Box<ContractTrace>>,
    /// Whether these are the rows that a failed contract call leaves.
    pub(super) survives_failure: bool,
    /// The open savepoints, outermost first.
    savepoints: Vec<SavedState>,
}

impl WriteSet {
    pub(super) fn clear(&mut self) {
        self.users.clear();
        self.wallets.clear();
        self.tokens.clear();
        self.states.clear();
        self.auxiliary.clear();
        self.order.clear();
        self.fees.clear();
        self.postings.clear();
        self.outgoing.clear();
        self.located.clear();
        self.weight = 0;
        self.chain = None;
        // The sets are almost always empty, and even clearing an empty tree takes time.
        if !self.new_symbols.is_empty() {
            self.new_symbols.clear();
        }
        self.new_clients.clear();
        if !self.new_states.is_empty() {
            self.new_states.clear();
        }
        self.resolved_wallets.clear();
        if self.relations.is_used() {
            self.relations = RelationWrites::default();
        }
        self.quotas.clear();
        self.is_over_quota = false;
        self.work = WorkBudget::default();
        self.gas_work = 0;
        self.log_charge = 0;
        self.trace = None;
        self.survives_failure = false;
        self.savepoints.clear();
    }

    fn maps(&mut self) -> [&mut dyn Journalled; MAPS] {
        // No `..`, so that a new field does not compile until it is saved or listed as no effect.
        let Self {
            users,
            wallets,
            tokens,
            states,
            auxiliary,
            quotas,
            // In `SavedState`:
            order: _,
            fees: _,
            postings: _,
            outgoing: _,
            weight: _,
            chain: _,
            new_symbols: _,
            relations: _,
            is_over_quota: _,
            // Not effects:
            new_clients: _,
            located: _,
            new_states: _,
            resolved_wallets: _,
            gas_work: _,
            log_charge: _,
            work: _,
            trace: _,
            survives_failure: _,
            savepoints: _,
        } = self;
        [users, wallets, tokens, states, auxiliary, quotas]
    }

    /// Returns a user's wallets that this transaction may have given their first state in `token`.
    pub(super) fn new_wallets_of(
        &self,
        user: UserId,
        token: TokenId,
    ) -> impl Iterator<Item = WalletId> {
        let all = (token, user, WalletId([0; 16]))..=(token, user, WalletId([u8::MAX; 16]));
        self.new_states.range(all).map(|(_, _, wallet)| *wallet)
    }

    pub(super) fn has_savepoint(&self) -> bool {
        !self.savepoints.is_empty()
    }

    /// Opens a savepoint inside those that are open.
    pub(crate) fn savepoint(&mut self) -> Savepoint {
        let saved = SavedState {
            maps: self.maps().map(Journalled::mark),
            order_len: self.order.len(),
            fees_len: self.fees.len(),
            postings_len: self.postings.len(),
            outgoing_len: self.outgoing.len(),
            weight: self.weight,
            is_over_quota: self.is_over_quota,
            chain: self.chain,
            new_symbols: self.new_symbols.clone(),
            relations: self.relations.clone(),
        };
        self.savepoints.push(saved);
        Savepoint(self.savepoints.len() - 1)
    }

    /// Discards every effect since `savepoint` and closes the savepoints inside it. It stays open.
    pub(crate) fn rollback_to(&mut self, Savepoint(depth): Savepoint) {
        self.savepoints.truncate(depth + 1);
        let saved = guaranteed(self.savepoints.get(depth), "the savepoint is open");
        self.order.truncate(saved.order_len);
        self.fees.truncate(saved.fees_len);
        self.postings.truncate(saved.postings_len);
        self.outgoing.truncate(saved.outgoing_len);
        self.weight = saved.weight;
        self.is_over_quota = saved.is_over_quota;
        self.chain = saved.chain;
        self.new_symbols.clone_from(&saved.new_symbols);
        self.relations.clone_from(&saved.relations);
        let marks = saved.maps;
        self.maps().into_iter().zip(marks).for_each(|(map, mark)| map.rollback_to(mark));
    }

    /// Closes `savepoint` and those inside it. Their effects become part of the enclosing one.
    pub(crate) fn release(&mut self, Savepoint(depth): Savepoint) {
        let marks = guaranteed(self.savepoints.get(depth), "the savepoint is open").maps;
        self.savepoints.truncate(depth);
        self.maps().into_iter().zip(marks).for_each(|(map, mark)| map.release(mark));
    }
}

#[cfg(test)]
mod tests;
