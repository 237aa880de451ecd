//! Proofs of the current state. A query passes through the pipeline like a transaction, so that
//! rows, trees and header all have the same height, and is answered once that height is final.

use kanjo_api::PAGE_MAX;
use kanjo_api::keys::previous_key;
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::{Leaves, PlacedLeaf, Slot};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::path::StatePath;
use kanjo_proof::state::{Leaf, StateTree};
use kanjo_types::invariant::guaranteed;
use kanjo_types::record::{self, RowKey};
use kanjo_types::stored::Location;
use kanjo_types::{Record, TokenId, TransactionId, UserId, WalletId};
use tokio::sync::oneshot;

/// Maximum number of range rows in one proof.
pub const STATES_MAX: usize = 4_096;

/// An inclusive key range within one partition of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct KeyRange {
    pub table: record::Table,
    pub from: RowKey,
    pub to: RowKey,
}

/// The subject of a proof.
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub enum ProofTarget {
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
    pub fn key(&self) -> Option<RowKey> {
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
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct LeafWithPath {
    pub leaf: Leaf,
    pub path: StatePath,
    /// The location of the row's version; `None` for a partition's bound leaf.
    pub location: Option<Location>,
}

/// All rows of a range, and the leaf below them.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct RangeLeaves {
    pub range: KeyRange,
    pub low: LeafWithPath,
    pub rows: Vec<LeafWithPath>,
}

/// The leaf at or below the requested key and, depending on the target, related leaves.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct ProofAnswer {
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

/// A request for a proof, which travels through the pipeline.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct ProofQuery {
    pub target: ProofTarget,
    pub reply: oneshot::Sender<ProofAnswer>,
}

/// A query whose leaves the sequencer has looked up.
pub struct ResolvedQuery {
    table: record::Table,
    key: RowKey,
    floor: PlacedLeaf,
    low: Option<PlacedLeaf>,
    states: Vec<PlacedLeaf>,
    action: Option<PlacedLeaf>,
    lists: Vec<(KeyRange, PlacedLeaf, Vec<PlacedLeaf>)>,
    reply: oneshot::Sender<ProofAnswer>,
}

/// Returns the leaf below a range and at most `left` of the range's rows.
fn resolve_range(ledger: &Ledger, of: KeyRange, left: &mut usize) -> (PlacedLeaf, Vec<PlacedLeaf>) {
    let (KeyRange { from, to, .. }, leaves) = (of, ledger.leaves_of(of.table));
    let before = previous_key(from);
    let low = match before.partition() == from.partition() {
        true => leaves.floor(from.partition(), before),
        false => bound_of(leaves, from.partition()),
    };
    let rows: Vec<_> = leaves.between(from.partition(), from, to).take(*left).collect();
    *left -= rows.len();
    (low, rows)
}

/// Returns the bound leaf with which every partition starts.
fn bound_of(leaves: &dyn Leaves, partition: u16) -> PlacedLeaf {
    guaranteed(leaves.leaf(Slot { partition, slot: 0 }), "every partition has a bound leaf")
}

impl ProofQuery {
    /// Finds the leaves that the proof needs in the current rows.
    pub fn resolve(self, ledger: &Ledger) -> ResolvedQuery {
        use record::Table as T;
        let floor = |table, key: RowKey| {
            let leaves = ledger.leaves_of(table);
            leaves.find(key).unwrap_or_else(|| leaves.floor(key.partition(), key))
        };
        let (mut low, mut states, mut action, mut lists) = (None, Vec::new(), None, Vec::new());
        let (table, key) = match self.target {
            ProofTarget::User(id) => (T::Users, RowKey::user(id)),
            ProofTarget::Token(id) => (T::Tokens, RowKey::token(id)),
            ProofTarget::State(wallet, token) => {
                (T::WalletStates, RowKey::wallet_state(wallet, token))
            }
            ProofTarget::Wallet(id, first) => {
                // No token has the number 0, so a leaf is below that of token 1 in every case.
                let [from, to] =
                    [first.0.max(1), u32::MAX].map(|it| RowKey::wallet_state(id, TokenId(it)));
                let range = KeyRange { table: T::WalletStates, from, to };
                let (below, rows) = resolve_range(ledger, range, &mut { PAGE_MAX });
                (low, states) = (Some(below), rows);
                (T::Wallets, RowKey::wallet(id))
            }
            ProofTarget::Row(table, key) => (table, key),
            ProofTarget::Reversal(original, token) => {
                let key = RowKey::reversal(original, token);
                if let Some(row) = ledger.auxiliary(T::Reversals).get(&key)
                    && let Record::Reversal(reversal) = &row.record
                    // A carried row is not linked to its transaction, so it is proven alone.
                    && reversal.original_record != kanjo_types::Hash::ZERO
                {
                    action = Some(floor(T::Actions, RowKey::item(reversal.action.0)));
                }
                (T::Reversals, key)
            }
            ProofTarget::Ranges(ranges) | ProofTarget::Slots(ranges) => {
                let mut left = STATES_MAX + 1;
                for range in ranges {
                    let (low, rows) = resolve_range(ledger, range, &mut left);
                    lists.push((range, low, rows));
                }
                (T::Users, RowKey::MIN)
            }
        };
        let floor = floor(table, key);
        ResolvedQuery { table, key, floor, low, states, action, lists, reply: self.reply }
    }
}

impl ResolvedQuery {
    /// Adds the Merkle paths. Returns `None` if the query cannot be answered, which closes the
    /// requester's channel.
    pub fn prove(self, trees: &StateTree, at: &SignedHeader) -> Option<PendingProof> {
        let prove = |table, resolved: PlacedLeaf| {
            let path = trees.path(table, resolved.slot.partition, resolved.slot.slot)?;
            Some(LeafWithPath { leaf: resolved.leaf, path, location: resolved.location })
        };
        let prove_below = |table, low: PlacedLeaf, keys| {
            let path = trees.path_below(table, low.slot.slot, &keys)?;
            Some(LeafWithPath { leaf: low.leaf, path, location: low.location })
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
        let is_cut = self.lists.iter().map(|(.., rows)| rows.len()).sum::<usize>() > STATES_MAX;
        for (of, low, rows) in self.lists {
            // Nothing bounds the keys of a range that was cut, and its proof is never sent.
            let low = prove_below(of.table, low, of.from..=if is_cut { of.from } else { of.to })?;
            let rows = rows.into_iter().map(|row| prove(of.table, row));
            let rows = rows.collect::<Option<Vec<_>>>()?;
            lists.push(RangeLeaves { range: of, low, rows });
        }
        let answer = ProofAnswer {
            at: at.clone(),
            table: self.table,
            key: self.key,
            floor: match self.floor.leaf.key == self.key {
                true => prove(self.table, self.floor)?,
                false => prove_below(self.table, self.floor, self.key..=self.key)?,
            },
            low,
            states: self.states.into_iter().map(state).collect::<Option<Vec<_>>>()?,
            action,
            lists,
        };
        Some(PendingProof { answer, reply: self.reply })
    }
}

/// A proof that is waiting for its header to become final.
pub struct PendingProof {
    answer: ProofAnswer,
    reply: oneshot::Sender<ProofAnswer>,
}

impl PendingProof {
    /// Attaches the certificate, which arrives after the paths were computed.
    pub fn certify(&mut self, signed: &SignedHeader) {
        if self.answer.at.header.height == signed.header.height {
            self.answer.at.certificate = signed.certificate.clone();
        }
    }

    /// Sends the answer, whose block must be final by now.
    pub fn send(self) {
        // The requester may have gone.
        let _ = self.reply.send(self.answer);
    }
}
