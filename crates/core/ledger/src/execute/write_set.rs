//! Write set: the uncommitted changes of one transaction, buffered until all of its operations have
//! succeeded.

use crate::admission::resolved::{ResolvedWallet, StateSlots};
use crate::ops::tables::RelationWrites;
use crate::state::table::Slot;
use hashbrown::HashMap;
use kanjo_types::money::AdminAction;
use kanjo_types::record::{Record, RowKey, StateExtra, Table, TokenRecord};
use kanjo_types::stored::Location;
use kanjo_types::{Access, Amount, Hash, PendingId, TokenId, UserId, WalletId, codec};
use std::collections::BTreeSet;

/// Up to this many pending writes of one kind are searched linearly. A simple transfer has two.
const LINEAR_MAX: usize = 8;

/// The pending writes of one kind, in order of first access.
pub(crate) struct WriteMap<K, D> {
    items: Vec<(K, D)>,
    index: HashMap<K, usize>,
}

impl<K, D> Default for WriteMap<K, D> {
    fn default() -> Self {
        Self { items: Vec::new(), index: HashMap::new() }
    }
}

impl<K: Copy + Eq + std::hash::Hash, D> WriteMap<K, D> {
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
        self.items.get_mut(position).map(|(_, write)| write)
    }

    pub(crate) fn push(&mut self, key: K, write: D) -> usize {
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
    }
}

/// Limit on the total [`weight`] of the auxiliary records that one transaction writes. The
/// transaction's size alone is no bound, because a small operation can change a lot of existing
/// state, such as 64 linked pending payments or a bundle with all its legs.
pub(crate) const WEIGHT_MAX: usize = 16_384;

/// Returns the weight of a record: 1, plus 1 for each part of a variable-size record. A part is at
/// most 128 bytes.
pub(crate) fn weight(record: &Record) -> usize {
    1 + match record {
        Record::Bundle(bundle) => bundle.legs.len() + bundle.conditions.len(),
        Record::Action(action) => match &action.action {
            AdminAction::Reverse { originals, trail, .. } => (originals.len() + trail.len()) / 4,
            _ => 0,
        },
        // A member has four texts and two keys; a measurement has a hash and a text.
        Record::Membership(membership) => {
            5 * membership.members.len() + 2 * membership.measurements.len()
        }
        // Definitions weigh more, because later checks scan all the written ones.
        Record::Relation(relation) => 64 + codec::length(relation.as_ref()) / 128,
        Record::Row(row) => codec::length(row.as_ref()) / 128,
        Record::Netting(netting) => codec::length(netting.as_ref()) / 128,
        Record::NettingAccount(account) => codec::length(account.as_ref()) / 128,
        _ => 0,
    }
}

/// A pending write of a user.
pub(crate) struct UserWrite {
    pub access: Access,
    pub sponsor: UserId,
}

/// A pending write of a new wallet.
pub(crate) struct WalletWrite {
    pub owner: UserId,
    pub number: u64,
}

/// The previous version of a wallet state, which the new version links to.
#[derive(Clone, Copy)]
pub(crate) struct PreviousState {
    pub hash: Hash,
    pub version: u64,
    pub transaction: Hash,
    pub at: Location,
    pub slot: Slot,
}

/// A pending write of a wallet state.
pub(crate) struct StateWrite {
    pub before: Option<PreviousState>,
    pub balance: Amount,
    pub extra: StateExtra,
}

/// The key of a pending write other than a wallet state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteKey {
    User(UserId),
    Wallet(WalletId),
    Token(TokenId),
    Auxiliary(Table, RowKey),
}

/// The uncommitted changes of the current transaction.
#[derive(Default)]
pub(crate) struct WriteSet {
    pub users: WriteMap<UserId, UserWrite>,
    pub wallets: WriteMap<WalletId, WalletWrite>,
    pub tokens: WriteMap<TokenId, TokenRecord>,
    pub states: WriteMap<(WalletId, TokenId), StateWrite>,
    /// Auxiliary records. All their links are set except the one to the transaction.
    pub auxiliary: WriteMap<(Table, RowKey), Record>,
    pub order: Vec<WriteKey>,
    /// The fees collected.
    pub fees: Vec<(TokenId, Amount)>,
    /// The total [`weight`] of the writes so far.
    pub weight: usize,
    /// The head of the chain of this transaction's last reservation, which the next one may join.
    pub chain: Option<PendingId>,
    /// Symbols of tokens created by this transaction.
    pub new_symbols: BTreeSet<String>,
    /// Cached wallet look-ups, which are reused when the wallet states are committed.
    pub resolved_wallets: WriteMap<WalletId, ResolvedWallet>,
    /// Hints for the slots of the current transfer's wallet states.
    pub state_slots: StateSlots,
    /// Bookkeeping for user-defined tables.
    pub relations: RelationWrites,
}

impl WriteSet {
    pub(crate) fn clear(&mut self) {
        self.users.clear();
        self.wallets.clear();
        self.tokens.clear();
        self.states.clear();
        self.auxiliary.clear();
        self.order.clear();
        self.fees.clear();
        self.weight = 0;
        self.chain = None;
        // The set is almost always empty, and even clearing an empty tree takes time.
        if !self.new_symbols.is_empty() {
            self.new_symbols.clear();
        }
        self.resolved_wallets.clear();
        self.state_slots = StateSlots::default();
        if self.relations.is_used() {
            self.relations = RelationWrites::default();
        }
    }
}
