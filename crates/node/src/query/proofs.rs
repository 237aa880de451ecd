//! Proofs of the current state. A query passes through the pipeline like a transaction, so that
//! rows, trees and header all have the same height, and is answered once that height is final.

use crate::query::rows;
use kanjo_api::PAGE_MAX;
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::{LeafGroup, Row, Slot, Table};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::path::StatePath;
use kanjo_proof::state::{Leaf, StateTree};
use kanjo_types::record::{self, CoreTable, RowKey};
use kanjo_types::stored::Location;
use kanjo_types::{Record, TokenId, TransactionId, UserId, WalletId};
use tokio::sync::oneshot;

/// Maximum number of range rows in one proof.
pub(crate) const STATES_MAX: usize = 4_096;

/// An inclusive key range within one partition of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub table: record::Table,
    pub from: RowKey,
    pub to: RowKey,
}

/// The subject of a proof.
#[derive(Debug, Clone)]
pub(crate) enum ProofTarget {
    User(UserId),
    Token(TokenId),
    State(WalletId, TokenId),
    /// The wallet and a page of its states, starting at a token.
    Wallet(WalletId, TokenId),
    /// A row of any table.
    Row(record::Table, RowKey),
    /// The reversal of a transaction in a token, and the action that ordered it.
    Reversal(TransactionId, TokenId),
    /// All rows of several ranges.
    Ranges(Vec<KeyRange>),
    /// Like `Ranges`, for a relayer, which must not queue behind other readers.
    Slots(Vec<KeyRange>),
}

impl ProofTarget {
    /// Returns the key of the requested row, or the first of them.
    pub(crate) fn key(&self) -> Option<RowKey> {
        Some(match self {
            Self::User(id) => RowKey::user(*id),
            Self::Token(id) => RowKey::token(*id),
            Self::State(wallet, token) => RowKey::wallet_state(*wallet, *token),
            Self::Wallet(id, _) => RowKey::wallet(*id),
            Self::Row(_, key) => *key,
            Self::Reversal(original, token) => RowKey::reversal(*original, *token),
            Self::Ranges(ranges) | Self::Slots(ranges) => ranges.first()?.from,
        })
    }
}

/// A leaf with its Merkle path; the record itself is read from the log later.
#[derive(Debug, Clone)]
pub(crate) struct LeafWithPath {
    pub leaf: Leaf,
    pub path: StatePath,
    /// The location of the row's version; `None` for a partition's bound leaf.
    pub location: Option<Location>,
}

/// All rows of a range, and the leaf below them.
pub(crate) struct RangeLeaves {
    pub range: KeyRange,
    pub low: LeafWithPath,
    pub rows: Vec<LeafWithPath>,
}

/// The leaf at or below the requested key and, depending on the target, related leaves.
pub(crate) struct ProofAnswer {
    pub at: SignedHeader,
    pub table: record::Table,
    pub key: RowKey,
    pub floor: LeafWithPath,
    /// The leaf below a wallet's states.
    pub low: Option<LeafWithPath>,
    pub states: Vec<LeafWithPath>,
    /// The action that ordered a reversal.
    pub action: Option<LeafWithPath>,
    /// The requested ranges. They hold one row more than [`STATES_MAX`] if there are too many.
    pub lists: Vec<RangeLeaves>,
}

pub(crate) struct ProofQuery {
    pub target: ProofTarget,
    pub reply: oneshot::Sender<ProofAnswer>,
}

struct ResolvedLeaf {
    slot: Slot,
    leaf: Leaf,
    siblings: LeafGroup,
    location: Option<Location>,
}

/// A query whose leaves the sequencer has looked up.
pub(crate) struct ResolvedQuery {
    table: record::Table,
    key: RowKey,
    floor: Option<ResolvedLeaf>,
    low: Option<ResolvedLeaf>,
    states: Vec<ResolvedLeaf>,
    action: Option<ResolvedLeaf>,
    lists: Vec<(KeyRange, ResolvedLeaf, Vec<ResolvedLeaf>)>,
    reply: oneshot::Sender<ProofAnswer>,
}

fn resolved<R: Row>(table: &Table<R>, slot: Slot) -> Option<ResolvedLeaf> {
    let location = table.at(slot).map(|row| row.location());
    Some(ResolvedLeaf { slot, leaf: table.leaf(slot)?, siblings: table.leaf_group(slot), location })
}

fn floor<R: Row>(table: &Table<R>, key: &R::Key) -> Option<ResolvedLeaf> {
    resolved(table, table.floor(R::row_key(key).partition(), key))
}

/// Returns the leaf at or below `key`. Bytes after the id can only make the key greater than the
/// row's, so the id alone determines the leaf.
fn floor_of(ledger: &Ledger, table: record::Table, key: RowKey) -> Option<ResolvedLeaf> {
    let (id, token) = rows::split_key(key);
    match table.as_core() {
        Some(CoreTable::Users) => floor(ledger.users(), &UserId(id)),
        Some(CoreTable::Wallets) => floor(ledger.wallets(), &WalletId(id)),
        Some(CoreTable::Tokens) => floor(ledger.tokens(), &rows::token_of(key)),
        Some(CoreTable::WalletStates) => floor(ledger.states(), &(WalletId(id), token)),
        None => floor(ledger.auxiliary(table), &key),
    }
}

fn next<R: Row>(table: &Table<R>, slot: Slot) -> Option<ResolvedLeaf> {
    resolved(table, table.successor(slot)?)
}

/// Returns the leaf that follows `slot` in key order.
fn next_of(ledger: &Ledger, table: record::Table, slot: Slot) -> Option<ResolvedLeaf> {
    match table.as_core() {
        Some(CoreTable::Users) => next(ledger.users(), slot),
        Some(CoreTable::Wallets) => next(ledger.wallets(), slot),
        Some(CoreTable::Tokens) => next(ledger.tokens(), slot),
        Some(CoreTable::WalletStates) => next(ledger.states(), slot),
        None => next(ledger.auxiliary(table), slot),
    }
}

/// Returns the bound leaf with which every partition starts.
fn bound_of(ledger: &Ledger, table: record::Table, partition: u16) -> Option<ResolvedLeaf> {
    let slot = Slot { partition, slot: 0 };
    match table.as_core() {
        Some(CoreTable::Users) => resolved(ledger.users(), slot),
        Some(CoreTable::Wallets) => resolved(ledger.wallets(), slot),
        Some(CoreTable::Tokens) => resolved(ledger.tokens(), slot),
        Some(CoreTable::WalletStates) => resolved(ledger.states(), slot),
        None => resolved(ledger.auxiliary(table), slot),
    }
}

/// Returns the next lower key.
pub(crate) fn previous_key(key: RowKey) -> RowKey {
    let mut bytes = key.0.0;
    for byte in bytes.iter_mut().rev() {
        let (less, borrowed) = byte.overflowing_sub(1);
        *byte = less;
        if !borrowed {
            break;
        }
    }
    RowKey(kanjo_types::Hash(bytes))
}

/// Returns the leaf below a range and at most `left` of the range's rows.
fn resolve_range(
    ledger: &Ledger,
    of: KeyRange,
    left: &mut usize,
) -> Option<(KeyRange, ResolvedLeaf, Vec<ResolvedLeaf>)> {
    let KeyRange { table, from, to } = of;
    let before = previous_key(from);
    let low = match before.partition() == from.partition() {
        true => floor_of(ledger, table, before)?,
        false => bound_of(ledger, table, from.partition())?,
    };
    let mut rows = Vec::new();
    let mut slot = low.slot;
    while *left > 0
        && let Some(row) = next_of(ledger, table, slot)
        && row.leaf.key <= to
    {
        *left -= 1;
        slot = row.slot;
        rows.push(row);
    }
    Some((of, low, rows))
}

impl ProofQuery {
    pub(crate) fn resolve(self, ledger: &Ledger) -> ResolvedQuery {
        use record::Table as T;
        let mut low = None;
        let mut states = Vec::new();
        let mut action = None;
        let mut lists = Vec::new();
        let (table, key, floor) = match self.target {
            ProofTarget::User(id) => (T::Users, RowKey::user(id), floor(ledger.users(), &id)),
            ProofTarget::Token(id) => (T::Tokens, RowKey::token(id), floor(ledger.tokens(), &id)),
            ProofTarget::State(wallet, token) => {
                let key = RowKey::wallet_state(wallet, token);
                (T::WalletStates, key, floor(ledger.states(), &(wallet, token)))
            }
            ProofTarget::Wallet(id, first) => {
                let table = ledger.states();
                // No token has the number 0, so this leaf is below `first` in every case.
                low = floor(table, &(id, TokenId(first.0.saturating_sub(1))));
                let mut slot = low.as_ref().map(|low| low.slot);
                while let Some(next) = slot.and_then(|slot| table.successor(slot))
                    && table.at(next).is_some_and(|row| row.wallet == id)
                    && states.len() < PAGE_MAX
                {
                    states.extend(resolved(table, next));
                    slot = Some(next);
                }
                (T::Wallets, RowKey::wallet(id), floor(ledger.wallets(), &id))
            }
            ProofTarget::Row(table, key) => (table, key, floor_of(ledger, table, key)),
            ProofTarget::Reversal(original, token) => {
                let key = RowKey::reversal(original, token);
                if let Some(row) = ledger.auxiliary(T::Reversals).get(&key)
                    && let Record::Reversal(reversal) = &row.record
                {
                    action = floor_of(ledger, T::Actions, RowKey::item(reversal.action.0));
                }
                (T::Reversals, key, floor_of(ledger, T::Reversals, key))
            }
            ProofTarget::Ranges(ranges) | ProofTarget::Slots(ranges) => {
                let mut left = STATES_MAX + 1;
                lists.extend(
                    ranges.iter().filter_map(|range| resolve_range(ledger, *range, &mut left)),
                );
                (T::Users, RowKey::MIN, bound_of(ledger, T::Users, 0))
            }
        };
        ResolvedQuery { table, key, floor, low, states, action, lists, reply: self.reply }
    }
}

impl ResolvedQuery {
    /// Adds the Merkle paths. Returns `None` if the query cannot be answered, which closes the
    /// requester's channel.
    pub(crate) fn prove(self, trees: &StateTree, at: &SignedHeader) -> Option<PendingProof> {
        let prove = |table, resolved: ResolvedLeaf| {
            let path = trees.path(
                table,
                resolved.slot.partition,
                resolved.slot.slot,
                &resolved.siblings,
            )?;
            Some(LeafWithPath { leaf: resolved.leaf, path, location: resolved.location })
        };
        let state = |resolved| prove(record::Table::WalletStates, resolved);
        let low = match self.low {
            Some(low) => Some(state(low)?),
            None => None,
        };
        let action = match self.action {
            Some(action) => Some(prove(record::Table::Actions, action)?),
            None => None,
        };
        let mut lists = Vec::with_capacity(self.lists.len());
        for (of, low, rows) in self.lists {
            let rows = rows.into_iter().map(|row| prove(of.table, row));
            let rows = rows.collect::<Option<Vec<_>>>()?;
            lists.push(RangeLeaves { range: of, low: prove(of.table, low)?, rows });
        }
        let answer = ProofAnswer {
            at: at.clone(),
            table: self.table,
            key: self.key,
            floor: prove(self.table, self.floor?)?,
            low,
            states: self.states.into_iter().map(state).collect::<Option<Vec<_>>>()?,
            action,
            lists,
        };
        Some(PendingProof { answer, reply: self.reply })
    }
}

/// A proof that is waiting for its header to become final.
pub(crate) struct PendingProof {
    answer: ProofAnswer,
    reply: oneshot::Sender<ProofAnswer>,
}

impl PendingProof {
    /// Attaches the certificate, which arrives after the paths were computed.
    pub(crate) fn certify(&mut self, signed: &SignedHeader) {
        if self.answer.at.header.height == signed.header.height {
            self.answer.at.certificate = signed.certificate.clone();
        }
    }

    pub(crate) fn send(self) {
        // The requester may have gone.
        let _ = self.reply.send(self.answer);
    }
}
