//! Shards: sets of partitions, and the endorsements that a block of a sharded ledger carries.
//!
//! On a sharded ledger an executor holds the users, wallets and balances of only some partitions,
//! so it cannot check a whole block. Before the leader proposes one, it sends a *draft* to the
//! executors. Each checks what concerns its partitions, and *endorses* the draft and their new
//! roots. Everyone computes the state root from those roots.
//!
//! # Invariants
//! - A block with transactions is void unless every partition is endorsed by as many voting
//!   executors as a certificate needs. A wrong result therefore takes that many faulty executors.
//! - Any executor may endorse any partition, so safety does not depend on the placement.

use crate::block::{Certificate, Header};
use crate::hash::{self, Hash, TAG_DRAFT, TAG_ENDORSEMENT, TAG_SHARD_ROOTS};
use crate::record::PARTITIONS;
use crate::signature::verify;
use crate::stored::{Block, append_entry, append_head, append_tail};
use crate::{ChainId, Membership, PublicKey, Table, codec};
use borsh::{BorshDeserialize, BorshSerialize};
use std::fmt;
use std::ops::{BitAnd, BitOr, Sub};

/// The tables that are sharded. Every executor holds all others in full.
pub const SHARDED_TABLES: [Table; 3] = [Table::Users, Table::Wallets, Table::WalletStates];

/// A set of the 64 partitions. Bit p stands for partition p.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Partitions(pub u64);

impl Partitions {
    /// The empty set.
    pub const NONE: Self = Self(0);
    /// All partitions.
    pub const ALL: Self = Self(u64::MAX);

    /// Returns whether the set contains `partition`.
    #[must_use]
    pub fn contains(self, partition: u16) -> bool {
        self.0.checked_shr(partition.into()).is_some_and(|bits| bits & 1 == 1)
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Iterates over the partitions in ascending order.
    pub fn iter(self) -> impl Iterator<Item = u16> + Clone {
        (0..).take(PARTITIONS).filter(move |partition| self.contains(*partition))
    }

    /// Returns the partitions that are in at least `count` of `sets`.
    pub fn covered(sets: impl Iterator<Item = Self> + Clone, count: usize) -> Self {
        let holders = |partition| sets.clone().filter(|set| set.contains(partition)).count();
        Self::ALL.iter().filter(|partition| holders(*partition) >= count).collect()
    }
}

/// Numbers above 63 are no partitions, and are left out.
impl FromIterator<u16> for Partitions {
    fn from_iter<I: IntoIterator<Item = u16>>(partitions: I) -> Self {
        let bits = partitions.into_iter().filter_map(|it| 1u64.checked_shl(it.into()));
        Self(bits.fold(0, u64::bitor))
    }
}

impl BitOr for Partitions {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Partitions {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Partitions {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

/// Writes ranges, such as `0-21, 43-63`, or `none`.
impl fmt::Display for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: Vec<u16> = self.iter().collect();
        let ranges = all.chunk_by(|a, b| a + 1 == *b).map(|range| match range {
            [first, .., last] => format!("{first}-{last}"),
            single => single.iter().map(u16::to_string).collect(),
        });
        let text = ranges.collect::<Vec<_>>().join(", ");
        f.write_str(if text.is_empty() { "none" } else { &text })
    }
}

/// The state tree of one partition of a sharded table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct ShardRoot {
    /// One of [`SHARDED_TABLES`].
    pub table: Table,
    /// The partition.
    pub partition: u16,
    /// The number of leaves, which is one more than the number of rows.
    pub leaves: u64,
    /// The root of the tree.
    pub root: Hash,
}

/// An executor's signature on a draft and on the roots of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Endorsement {
    /// The executor's member number.
    pub member: u16,
    /// The partitions that it has checked.
    pub partitions: Partitions,
    /// Ed25519 signature of its sentinel over [`endorsement_digest`].
    pub signature: [u8; 64],
}

impl Endorsement {
    /// Returns whether a voting executor has signed `draft` and its share of `roots`.
    #[must_use]
    pub fn is_valid(&self, draft: &DraftId, roots: &[ShardRoot], membership: &Membership) -> bool {
        let member = membership.member(self.member).filter(|it| it.votes() && it.executes());
        let digest = endorsement_digest(draft.chain, &draft.statement(self.partitions, roots));
        member.is_some_and(|it| {
            verify(&PublicKey::Ed25519(it.certificate.vote_key), &digest, &self.signature)
        })
    }
}

/// The digests that identify a draft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DraftId {
    /// The ledger.
    pub chain: ChainId,
    /// [`draft_digest`] of the encoded block, with a state root of zero and no votes.
    pub block: Hash,
    /// [`draft_digest`] of the rows that came with it.
    pub rows: Hash,
}

impl DraftId {
    /// Returns the id of the draft that became `block`, given the digest of its `rows`.
    #[must_use]
    pub fn of(block: &Block, rows: Hash) -> Self {
        let (header, mut bytes) =
            (Header { state_root: Hash::ZERO, ..block.header.clone() }, Vec::new());
        append_head(&header, &Certificate::no_votes(), &mut bytes);
        block.entries.iter().for_each(|entry| append_entry(entry, &mut bytes));
        append_tail(&block.genesis_rows, &mut bytes);
        Self { chain: header.chain, block: draft_digest(&bytes), rows }
    }

    /// Returns the statement that the draft is valid in `partitions`, and changes exactly those of
    /// their trees that `roots` lists.
    #[must_use]
    pub fn statement(&self, partitions: Partitions, roots: &[ShardRoot]) -> Hash {
        let own: Vec<_> = roots.iter().filter(|it| partitions.contains(it.partition)).collect();
        hash::digest(
            TAG_SHARD_ROOTS,
            &[&codec::to_bytes(&(self.block, self.rows, partitions, own))],
        )
    }
}

/// Returns the digest of one part of a draft.
#[must_use]
pub fn draft_digest(bytes: &[u8]) -> Hash {
    hash::digest(TAG_DRAFT, &[bytes])
}

/// Returns the digest that a sentinel signs for a [statement](DraftId::statement).
#[must_use]
pub fn endorsement_digest(chain: ChainId, statement: &Hash) -> Hash {
    hash::digest(TAG_ENDORSEMENT, &[&chain.0.0, &statement.0])
}

/// The end of a block on a sharded ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct ShardTrailer {
    /// [`DraftId::rows`]. The rows themselves are not kept.
    pub rows: Hash,
    /// The trees of sharded tables that the block changed, in order of table and partition.
    pub roots: Vec<ShardRoot>,
    /// The endorsements in order of member. A block of a disaster recovery has none.
    pub endorsements: Vec<Endorsement>,
}

/// The reason why a block of a sharded ledger is not endorsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EndorsementError {
    /// The block has no trailer.
    #[error("it has no endorsements")]
    Missing,
    /// The roots or the endorsements are not in canonical form.
    #[error("its roots or endorsements are out of order, repeated, or of no sharded table")]
    Malformed,
    /// An endorsement does not verify.
    #[error("the endorsement of member {0} is not a voting executor's signature on this block")]
    Signature(u16),
    /// Some partitions have too few endorsements.
    #[error("too few executors have endorsed partitions {0}")]
    Uncovered(Partitions),
}

impl ShardTrailer {
    /// Returns whether roots and endorsements are in canonical form.
    #[must_use]
    pub fn is_canonical(&self) -> bool {
        let exists = |it: &ShardRoot| {
            SHARDED_TABLES.contains(&it.table)
                && Partitions::ALL.contains(it.partition)
                && (1..=1 << 32).contains(&it.leaves)
        };
        self.roots.iter().all(exists)
            && self.roots.is_sorted_by(|a, b| (a.table, a.partition) < (b.table, b.partition))
            && self.endorsements.is_sorted_by(|a, b| a.member < b.member)
    }

    /// Checks that enough voters of `membership` have endorsed every partition of `draft`.
    ///
    /// # Errors
    /// Returns the first [`EndorsementError`] that applies.
    pub fn check(&self, draft: &DraftId, membership: &Membership) -> Result<(), EndorsementError> {
        if !self.is_canonical() {
            return Err(EndorsementError::Malformed);
        }
        let mut all = self.endorsements.iter();
        let covered =
            Partitions::covered(all.clone().map(|it| it.partitions), membership.endorsers_needed());
        match all.find(|it| !it.is_valid(draft, &self.roots, membership)) {
            Some(invalid) => Err(EndorsementError::Signature(invalid.member)),
            None if covered == Partitions::ALL => Ok(()),
            None => Err(EndorsementError::Uncovered(Partitions::ALL - covered)),
        }
    }
}

impl Membership {
    /// Returns the number of executors that must endorse each partition.
    #[must_use]
    pub fn endorsers_needed(&self) -> usize {
        self.quorum().executors.into()
    }
}

impl Block {
    /// Returns the trailer if the voters of `membership` have endorsed the block. A block with a
    /// recovery certificate needs no endorsements; the caller must have verified that certificate.
    ///
    /// # Errors
    /// Returns the first [`EndorsementError`] that applies.
    pub fn endorsed_trailer(
        &self,
        membership: &Membership,
    ) -> Result<&ShardTrailer, EndorsementError> {
        let trailer = self.shards.as_deref().ok_or(EndorsementError::Missing)?;
        if !(self.certificate.is_recovery() && trailer.endorsements.is_empty()) {
            trailer.check(&DraftId::of(self, trailer.rows), membership)?;
        }
        Ok(trailer)
    }
}
