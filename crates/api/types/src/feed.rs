//! The replication feed under `/v1/feed`: everything that another process needs to keep a copy of
//! a ledger's final rows.
//!
//! A follower bootstraps from a fuzzy snapshot, because old blocks may be archived or dropped:
//! 1. Read the [`FeedTip`].
//! 2. Read all [`RowPage`]s. Each reflects some final height at or above that tip.
//! 3. Redo the blocks after that tip, in [`BlockBatch`]es, at least up to the highest height of any
//!    row read. The copy now equals the ledger, and applying further blocks keeps it so.
//!
//! To answer a question about old blocks without reading all of them, a follower searches the
//! node's index for [`Term`]s ([`SearchPage`]) or times ([`HeightAtTime`]), and fetches those
//! blocks.
//!
//! # Invariants
//! - The feed carries only final data.
//! - Rows keep their position, so a cursor stays valid across restarts and on every node of the
//!   ledger. A row leaves only when a new one [takes its place](kanjo_types::stored::Row::retired);
//!   a [`RetirementPage`] then says where its last version is.

use crate::payments::MovementKind;
use crate::schema;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::hash::{self, Tag};
use kanjo_types::journal::Item;
use kanjo_types::record::{Record, RowKey, StateExtra};
use kanjo_types::{Access, Amount, ChainId, Hash, OrderId, Table, TransactionId, UserId, WalletId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum number of rows in a [`RowPage`].
pub const PAGE_ROWS_MAX: usize = 2_048;
/// Maximum number of blocks in a [`BlockBatch`].
pub const BATCH_BLOCKS_MAX: usize = 256;
/// Size in bytes at which a page or batch ends. The row or block that crosses it is included.
pub const RESPONSE_BYTES_TARGET: usize = 1 << 20;

/// Maximum number of terms in one search.
pub const SEARCH_TERMS_MAX: usize = 512;

const TAG_TERM: Tag = Tag(b"kanjo/term/1\0\0\0\0");

/// The newest final block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FeedTip {
    /// The ledger's chain id.
    #[schema(value_type = schema::ChainId)]
    pub chain: ChainId,
    /// The block's height.
    pub height: u64,
    /// The hash of the block's header.
    #[schema(value_type = schema::Hash)]
    pub header_hash: Hash,
    /// The active protocol version. A follower that does not support it must stop.
    pub protocol: u8,
}

/// A page of current rows, encoded with Borsh.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct RowPage {
    /// The ledger's chain id.
    pub chain: ChainId,
    /// The rows, by table, partition and slot.
    pub rows: Vec<FeedRow>,
    /// The cursor of the next page, or `None` after the last one. The first page has cursor 0.
    pub next: Option<u64>,
}

/// The newest version of a row.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct FeedRow {
    /// The row's table.
    pub table: Table,
    /// The row's key.
    pub key: RowKey,
    /// The version number, starting at 1.
    pub version: u64,
    /// The hash of the record.
    pub hash: Hash,
    /// The height of the block that wrote this version.
    pub height: u64,
    /// The position in that block of the transaction that wrote this version.
    pub position: u32,
    /// The row's values.
    pub content: RowContent,
}

/// The values of a row. A node keeps users, wallets and wallet states without their hash links,
/// which are only in the blocks.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum RowContent {
    /// A user's keys, and the sponsor who registered the user.
    User(Access, UserId),
    /// A wallet's owner.
    Wallet(UserId),
    /// A wallet's balance in one token, and its extra state, if any.
    WalletState(Amount, Option<Box<StateExtra>>),
    /// The whole record, for all other tables.
    Record(Box<Record>),
}

/// Final blocks, encoded with Borsh.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct BlockBatch {
    /// The ledger's chain id.
    pub chain: ChainId,
    /// The active protocol version, which is at least that of every block.
    pub protocol: u8,
    /// The blocks with their certificates, for [`kanjo_types::stored::decode_block`].
    pub blocks: Vec<Vec<u8>>,
}

/// The retirement of a finished row from the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Retirement {
    /// The row's key. That of a deleted row can be used, and retired, again.
    pub key: RowKey,
    /// The height of the block that retired the row.
    pub height: u64,
    /// The height of the block that wrote its last version.
    pub version_height: u64,
    /// The position in that block of the transaction that wrote it.
    pub version_position: u32,
}

/// A page of the retirements in a range of one table's keys, encoded with Borsh.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct RetirementPage {
    /// The ledger's chain id.
    pub chain: ChainId,
    /// Up to [`PAGE_ROWS_MAX`] retirements, by key and height.
    pub retirements: Vec<Retirement>,
    /// The key and height at which the next page starts, or `None` after the last one.
    pub next: Option<(RowKey, u64)>,
    /// Retirements below this height may be missing, because the node does not hold their blocks.
    pub complete_from: u64,
}

/// Something by which the node's index finds transactions, whether they succeeded or failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize)]
pub enum Term<'a> {
    /// A posting, made or attempted, debits this wallet.
    Payer(WalletId),
    /// A posting, made or attempted, credits this wallet.
    Payee(WalletId),
    /// This user is the author.
    Author(UserId),
    /// A posting, made or attempted, or an order has this reference. An empty one is not indexed.
    Reference(&'a str),
    /// An operation is labelled with this external id.
    ExternalId(&'a str),
    /// This order gets a status.
    Order(OrderId),
    /// A posting stems from this hold, payment request, bundle or schedule.
    Item(Item),
    /// A payment of this transaction is refunded or reversed, or arrives from another ledger.
    Original(TransactionId),
    /// A posting that was made [may have](MovementKind::candidates) this kind, and debits or
    /// credits this wallet, or any. Only blocks of protocol version 2 or later are sure to have it.
    Kind(MovementKind, Option<WalletId>),
}

impl Term<'_> {
    /// Returns the number under which the term is indexed. Two terms can have the same.
    #[must_use]
    pub fn digest(self) -> u64 {
        // Every payment has the first three, whose ids are hashes already.
        let (kind, id) = match self {
            Self::Payer(wallet) => (1, wallet.0),
            Self::Payee(wallet) => (2, wallet.0),
            Self::Author(user) => (3, user.0),
            Self::Reference(_)
            | Self::ExternalId(_)
            | Self::Order(_)
            | Self::Item(_)
            | Self::Original(_)
            | Self::Kind(..) => {
                (0, hash::digest_of(TAG_TERM, &self).0.first_chunk().copied().unwrap_or_default())
            }
        };
        let id = u128::from_be_bytes(id);
        (id >> 64) as u64 ^ id as u64 ^ (kind << 62)
    }
}

/// A page of the transactions that have one of some [`Term`]s, encoded with Borsh.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SearchPage {
    /// The ledger's chain id.
    pub chain: ChainId,
    /// The first and the last height that the page covers: the lowest of those requested, or the
    /// highest if the search is descending.
    pub heights: (u64, u64),
    /// The heights and positions of the transactions in ascending order, with a few false
    /// positives.
    /// `None` if the index lacks these blocks, so that any of their transactions may match.
    pub locations: Option<Vec<(u64, u32)>>,
}

/// The first final block whose time is not before a given one, encoded with Borsh.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct HeightAtTime {
    /// The ledger's chain id.
    pub chain: ChainId,
    /// The block's height, or that of the next block if there is no such block yet.
    pub height: u64,
    /// If false, the block before it was pruned, so an earlier block may be the first.
    pub is_exact: bool,
}
