//! Proof types: plain structures that a node builds and anyone can verify with [`Proof::check`].
//!
//! ```text
//!                        genesis ── voters ──► certificate
//!                                                  │ signs
//!                     ┌────────────────────────► header ◄───────────────────────┐
//!                     │                     │            │                      │
//!                state_root        transactions_root   receipts_root       history_root
//!                     │                     │            │                      │
//!   State Absence Ranges Wallet       Transaction ──── receipt            Block  Extends
//!     │                                    │             │ rows_root
//!     └──────────── Reversal ──────────────┘          Version
//! ```
//! Every edge is a digest that the verifier recomputes bottom-up, so changing any byte requires
//! forging votes or finding a hash collision.

use crate::account_statement::StatementProof;
use crate::light_client::SignedHeader;
use crate::path::StatePath;
use crate::ranges::RangesProof;
use crate::state::BlindedLeaf;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::membership::Membership;
use kanjo_types::record::{RowKey, TransactionRecord};
use kanjo_types::{Hash, Receipt, Record, SignedTransaction, Table, TokenId};
use serde::{Deserialize, Serialize};

/// A row and its Merkle path to the state root. Its leaf is (record key, `next`, record hash).
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ProvenRow {
    /// The current version of the row.
    pub record: Record,
    /// The next larger key in the row's partition.
    pub next: RowKey,
    /// The path to the state root.
    pub path: StatePath,
}

/// A leaf, without its row, and its Merkle path to the state root.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ProvenLeaf {
    /// The leaf.
    pub leaf: BlindedLeaf,
    /// The path to the state root.
    pub path: StatePath,
}

/// Proof that a record is the current version of its row.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct StateProof {
    /// The header at which the proof holds.
    pub at: SignedHeader,
    /// The row.
    pub row: ProvenRow,
}

/// Non-inclusion proof: no row of the table has the key.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct AbsenceProof {
    /// The header at which the proof holds.
    pub at: SignedHeader,
    /// The table.
    pub table: Table,
    /// The absent key.
    pub key: RowKey,
    /// The leaf with `leaf.key < key < leaf.next`.
    pub low: ProvenLeaf,
}

/// Completeness proof for the rows with `from ≤ key ≤ to`, within one partition.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct RangeProof {
    /// The header at which the proof holds.
    pub at: SignedHeader,
    /// The table.
    pub table: Table,
    /// First key of the range.
    pub from: RowKey,
    /// Last key of the range.
    pub to: RowKey,
    /// The leaf with the largest key below `from`; it points to the first row, or past `to`.
    pub low: ProvenLeaf,
    /// The rows in ascending key order. Each points to the next, and the last points past `to`.
    pub rows: Vec<ProvenRow>,
}

/// An inclusive range of token ids.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct TokenRange {
    /// The first token id.
    pub first: TokenId,
    /// The last token id.
    pub last: TokenId,
}

impl TokenRange {
    /// The range of all tokens.
    pub const ALL: Self = Self { first: TokenId(0), last: TokenId(u32::MAX) };

    /// Returns the token id at which the following range starts, if there is one.
    #[must_use]
    pub fn next(self) -> Option<TokenId> {
        self.last.0.checked_add(1).map(TokenId)
    }
}

/// Proof of a wallet and all its balances in a range of tokens. For a wallet that does not exist,
/// see [`AbsenceProof`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct WalletProof {
    /// The header at which the proof holds.
    pub at: SignedHeader,
    /// The wallet's record.
    pub wallet: ProvenRow,
    /// The tokens covered: [`TokenRange::ALL`], unless the proof is one page of a large wallet.
    pub tokens: TokenRange,
    /// The leaf that precedes the range in the wallet states table.
    pub low: ProvenLeaf,
    /// The wallet's state in each of those tokens that it has ever held, in ascending order.
    pub states: Vec<ProvenRow>,
}

/// A receipt and its Merkle path to the receipts root of a header.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ProvenReceipt {
    /// The receipt.
    pub receipt: Receipt,
    /// Zero-based position in the block.
    pub position: u32,
    /// RFC 6962 path, lowest first. The tree has one leaf per transaction of the block, or a single
    /// leaf in the genesis.
    pub path: Vec<Hash>,
}

/// A signed transaction, its record, and the Merkle path to the transactions root of a header.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ProvenTransaction {
    /// The signed transaction. Its canonical bytes are its Borsh encoding.
    pub signed: SignedTransaction,
    /// The transaction record, which contains the position in the block.
    pub record: TransactionRecord,
    /// RFC 6962 path, lowest first. The tree has one leaf per transaction of the block.
    pub path: Vec<Hash>,
}

/// Proof that a record version, current or not, was created in a block.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct VersionProof {
    /// The block that created the version.
    pub at: SignedHeader,
    /// The record version.
    pub record: Record,
    /// Zero-based index among the receipt's rows.
    pub index: u32,
    /// RFC 6962 path to the receipt's rows root, lowest first.
    pub path: Vec<Hash>,
    /// Receipt of the transaction that created the version.
    pub receipt: ProvenReceipt,
    /// That transaction, if requested. Always `None` for rows of the genesis.
    pub transaction: Option<ProvenTransaction>,
}

/// Proof that a transaction is in a block, with its result.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct TransactionProof {
    /// The block.
    pub at: SignedHeader,
    /// The transaction.
    pub transaction: ProvenTransaction,
    /// Its receipt.
    pub receipt: ProvenReceipt,
}

/// A later final header, with proof that its history contains an earlier header.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct LaterHeader {
    /// The later header.
    pub at: SignedHeader,
    /// RFC 6962 path, lowest first. The leaf index is the earlier height, and the tree size is the
    /// later height.
    pub path: Vec<Hash>,
}

/// Proof that a block is final and, optionally, part of a later header's history.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct BlockProof {
    /// The block.
    pub at: SignedHeader,
    /// A later header whose history contains the block.
    pub within: Option<LaterHeader>,
}

/// Consistency proof: the ledger at the later header is an append-only extension of the ledger at
/// the earlier header.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ExtendsProof {
    /// The earlier header.
    pub earlier: SignedHeader,
    /// The later header, with the inclusion path of the earlier one.
    pub later: LaterHeader,
    /// RFC 6962 consistency path from the earlier history to the later one.
    pub consistency: Vec<Hash>,
}

/// Proof that a transaction is in the ledger and was reversed, or was followed by a reversal's
/// clawback.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ReversalProof {
    /// The transaction in its block.
    pub original: TransactionProof,
    /// The reversal record, proven current at some header.
    pub reversal: StateProof,
    /// The action that ordered the reversal, proven current at the same header.
    pub action: StateProof,
}

/// Proof of the next epoch's membership: its row was created in a block that the previous epoch's
/// voters certified.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct MembershipProof {
    /// The block that created the row.
    pub at: SignedHeader,
    /// The membership row.
    pub membership: Membership,
    /// Zero-based index among the receipt's rows.
    pub index: u32,
    /// RFC 6962 path to the receipt's rows root, lowest first.
    pub path: Vec<Hash>,
    /// Receipt of the transaction that created the row.
    pub receipt: ProvenReceipt,
}

kanjo_types::compiled_once!(MembershipProof);

impl MembershipProof {
    /// Converts a version proof. Returns `None` if its record is not a membership.
    #[must_use]
    pub fn from_version_proof(proof: VersionProof) -> Option<Self> {
        let VersionProof { at, record, index, path, receipt, transaction: _ } = proof;
        let Record::Membership(membership) = record else { return None };
        Some(Self { at, membership: *membership, index, path, receipt })
    }
}

/// A proof with the chain of memberships from the genesis to the voters who signed it. Its Borsh
/// encoding is the binary proof format.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ProofBundle {
    /// Membership proofs in ascending order from epoch 1. Empty if only the genesis voters signed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub memberships: Vec<MembershipProof>,
    /// The proof.
    pub proof: Proof,
}

/// A proof that can be verified from a genesis and the memberships derived from it. The binary
/// format is [`ProofBundle`], and the file format is [`crate::ProofFile`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "kind", rename_all = "snake_case")]
pub enum Proof {
    /// A record is current.
    State(StateProof),
    /// A key is absent.
    Absence(AbsenceProof),
    /// A list of rows is complete.
    Range(RangeProof),
    /// A wallet and all its balances.
    Wallet(WalletProof),
    /// A record was created in a block.
    Version(VersionProof),
    /// A transaction is in a block.
    Transaction(TransactionProof),
    /// A block is final.
    Block(BlockProof),
    /// One ledger extends another.
    Extends(ExtendsProof),
    /// A transaction was reversed.
    Reversal(Box<ReversalProof>),
    /// Several lists of rows are complete.
    Ranges(RangesProof),
    /// A wallet's journal is complete in a range of time.
    Statement(Box<StatementProof>),
}

kanjo_types::compiled_once!(Proof);

impl Proof {
    /// Returns the signed headers that the proof contains: one to three.
    #[must_use]
    pub fn headers(&self) -> Vec<&SignedHeader> {
        let headers: &[&SignedHeader] = match self {
            Self::State(proof) => &[&proof.at],
            Self::Absence(proof) => &[&proof.at],
            Self::Range(proof) => &[&proof.at],
            Self::Wallet(proof) => &[&proof.at],
            Self::Ranges(proof) => &[&proof.at],
            Self::Statement(proof) => &[proof.anchor.at()],
            Self::Version(proof) => &[&proof.at],
            Self::Transaction(proof) => &[&proof.at],
            Self::Block(proof) => match &proof.within {
                Some(later) => &[&proof.at, &later.at],
                None => &[&proof.at],
            },
            Self::Extends(proof) => &[&proof.earlier, &proof.later.at],
            Self::Reversal(proof) => &[&proof.original.at, &proof.reversal.at, &proof.action.at],
        };
        headers.to_vec()
    }

    /// Returns the latest epoch among the proof's certificates. Verification needs all memberships
    /// up to that epoch.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.headers().iter().map(|at| at.certificate.epoch).max().unwrap_or_default()
    }
}
