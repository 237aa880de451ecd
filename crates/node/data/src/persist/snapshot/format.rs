//! The snapshot format and its verification; `spec/format-snapshots.md` defines the bytes.
//!
//! ```text
//! genesis ─ membership proofs ─▶ header ─┬─ history root ─▶ subtree roots ─▶ history chunks
//!                                        └─ state root ─▶ partition roots ─▶ state chunks
//!                                                       record ─▶ its transaction ─▶ its location
//! ```
//! # Invariants
//! - Once the manifest has verified, each chunk verifies on its own.
//! - The chunks of a manifest that all verify hold every header hash and every row, in slot order.
//! - What the manifest says of a [`SharedTransaction`] is proven only once its chunk has verified.

use crate::persist::read_only::is_cluster;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_consensus::entry::{Content, Entry};
use kanjo_proof::ProofError;
use kanjo_proof::light_client::{LightClient, SignedHeader};
use kanjo_proof::merkle::{self, AppendTree, Subtrees as _};
use kanjo_proof::path::StatePath;
use kanjo_proof::proof::MembershipProof;
use kanjo_proof::state::{self, Leaf, StateTree, TREES};
use kanjo_types::codec::{self, DecodeError};
use kanjo_types::record::{PARTITIONS, RowKey, TransactionRecord};
use kanjo_types::stored::Location;
use kanjo_types::{Genesis, Hash, Record, Table, TransactionId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The version of the format.
pub(crate) const FORMAT: u8 = 2;
/// Header hashes in a history chunk; the last one may hold fewer.
pub const HISTORY_CHUNK_LEN: u64 = 8_192;
/// Maximum number of leaves in a state chunk.
pub(crate) const CHUNK_LEAVES_MAX: u32 = 512;
/// Maximum size of a chunk. One row with the record of its transaction always fits.
const CHUNK_BYTES_MAX: usize = 32 << 20;

const _: () = assert!(HISTORY_CHUNK_LEN.is_power_of_two() && CHUNK_LEAVES_MAX.is_power_of_two());

/// The reason why a snapshot, or a block that follows it, is refused.
#[derive(Debug, thiserror::Error)]
pub enum InvalidSnapshot {
    /// The manifest has an unknown version.
    #[error("it has snapshot format {0}, but this version reads format {FORMAT}")]
    Format(u8),
    /// It needs a newer release.
    #[error(transparent)]
    Protocol(#[from] kanjo_types::protocol::UnsupportedProtocol),
    /// A message or a file does not decode.
    #[error("it does not decode: {0}")]
    Decode(#[from] DecodeError),
    /// A header belongs to another ledger, or the genesis's voters and their successors did not
    /// sign it.
    #[error("it is not certified by this ledger's voters: {0}")]
    NotCertified(#[from] ProofError),
    /// The manifest contradicts its header.
    #[error("its manifest is wrong: {0}")]
    Manifest(&'static str),
    /// A chunk contradicts the manifest.
    #[error("chunk {number} is wrong: {why}")]
    Chunk {
        /// The chunk's number.
        number: u64,
        /// The contradiction.
        why: &'static str,
    },
    /// A block after the snapshot contradicts its header or its parent.
    #[error("block {height} is wrong: {why}")]
    Block {
        /// The block's height.
        height: u64,
        /// The contradiction.
        why: String,
    },
}

/// A Raft log entry with its height.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct StoredEntry {
    pub(crate) height: u64,
    /// The entry as the log stores it.
    pub bytes: Vec<u8>,
}

impl StoredEntry {
    /// Copies a Raft entry.
    pub fn of(entry: &Entry) -> Self {
        Self { height: entry.index(), bytes: entry.stored().to_vec() }
    }

    /// Decodes the entry, which must be a change of Raft's voters.
    pub fn voters(&self) -> Result<Entry, InvalidSnapshot> {
        let entry = Entry::decode(self.height, self.bytes.clone().into()).ok();
        let entry = entry.filter(|entry| matches!(entry.content(), Content::Voters(_)));
        entry.ok_or(InvalidSnapshot::Manifest("its Raft configuration does not decode"))
    }
}

/// The leaves that a state chunk holds: an aligned subtree of one partition's tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct ChunkRange {
    pub partition: u16,
    pub table: Table,
    /// The first slot. Slot 0 is the bound leaf, which has no row.
    pub first: u32,
    pub count: u32,
}

impl ChunkRange {
    fn end(&self) -> u64 {
        u64::from(self.first) + u64::from(self.count)
    }

    fn tree(&self) -> (u16, Table) {
        (self.partition, self.table)
    }
}

/// Returns the position of a tree among the partition roots.
pub(crate) fn tree_index(table: Table, partition: u16) -> usize {
    table as usize * PARTITIONS + usize::from(partition)
}

/// Returns the root of every tree, in the order of [`tree_index`].
pub(crate) fn partition_roots(trees: &StateTree) -> Vec<Hash> {
    let of_table = |table| (0u16..).map_while(move |at| trees.partition_root(table, at));
    Table::ALL
        .into_iter()
        .flat_map(of_table)
        .chain(state::reserved_roots().iter().copied())
        .collect()
}

/// What a row needs of the transaction that wrote it. A large record is shared: it has a chunk of
/// its own, and the manifest holds this summary. Otherwise every chunk with one of its thousands of
/// rows would repeat it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct SharedTransaction {
    /// The hash of the record.
    pub hash: Hash,
    pub id: TransactionId,
    pub height: u64,
    pub position: u32,
    pub time_ms: u64,
}

impl SharedTransaction {
    pub(super) fn of(record: &TransactionRecord, hash: Hash) -> Self {
        let TransactionRecord { id, height, position, time_ms, .. } = *record;
        Self { hash, id, height, position, time_ms }
    }
}

/// The description of a snapshot. Its chunks are numbered from 0: the history, the state, and then
/// the shared transactions.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Manifest {
    pub(crate) format: u8,
    /// The block after which the snapshot holds the state.
    pub at: SignedHeader,
    /// Block 0, whose certificate no other file of a joined member holds.
    pub genesis: SignedHeader,
    /// The proofs of the memberships from epoch 1 up to `at`.
    pub memberships: Vec<MembershipProof>,
    /// The last change of Raft's voters up to `at`. It is signed, but not certified.
    pub voters: StoredEntry,
    /// Transactions up to `at`. Only statistics use it, and nothing certifies it.
    pub(crate) transactions: u64,
    /// The Merkle root of each history chunk.
    pub(crate) history: Vec<Hash>,
    /// The root of every tree, in the order of [`tree_index`].
    pub(crate) roots: Vec<Hash>,
    /// The state chunks, by partition, table and slot. An empty tree has none.
    pub(crate) ranges: Vec<ChunkRange>,
    /// The shared transactions, in ascending order of their hashes.
    pub(crate) shared: Vec<SharedTransaction>,
}

/// Returns the RFC 6962 root over the roots of equally large subtrees.
fn join_subtrees(roots: &[Hash]) -> Hash {
    match roots {
        [] => merkle::EMPTY,
        [root] => *root,
        _ => {
            let (left, right) = roots.split_at(roots.len().next_power_of_two() / 2);
            merkle::node(&join_subtrees(left), &join_subtrees(right))
        }
    }
}

impl Manifest {
    /// Decodes a manifest, without verifying it.
    pub fn decode(bytes: &[u8]) -> Result<Self, InvalidSnapshot> {
        let decoded = match bytes.first() {
            Some(&format) if format != FORMAT => Err(InvalidSnapshot::Format(format)),
            _ => codec::from_bytes(bytes).map_err(InvalidSnapshot::from),
        };
        decoded.or_else(|error| Self::of_later_protocol(bytes).ok_or(error))
    }

    /// Decodes the fields that never change, if they name a protocol version that this build lacks.
    /// [`Self::verify`] refuses the result, but only after it has checked that the claim is true.
    fn of_later_protocol(bytes: &[u8]) -> Option<Self> {
        let ((format, at, genesis, memberships), _): ((_, _, _, Vec<MembershipProof>), _) =
            codec::take_within(&mut &*bytes, codec::DECODED_BYTES_ALLOWED).ok()?;
        kanjo_types::protocol::check(memberships.last()?.membership.protocol).err()?;
        let voters = StoredEntry { height: 0, bytes: Vec::new() };
        let (transactions, history, roots, ranges, shared) = Default::default();
        Some(Self {
            format,
            at,
            genesis,
            memberships,
            voters,
            transactions,
            history,
            roots,
            ranges,
            shared,
        })
    }

    /// Returns the height of the snapshot's block.
    pub fn height(&self) -> u64 {
        self.at.header.height
    }

    /// Returns the number of chunks of all kinds.
    pub fn chunks(&self) -> u64 {
        (self.history.len() + self.ranges.len() + self.shared.len()) as u64
    }

    /// Returns the shared transaction whose record has this hash, and the number of its chunk.
    pub(super) fn shared(&self, hash: Hash) -> Option<(SharedTransaction, u64)> {
        let at = self.shared.binary_search_by_key(&hash, |it| it.hash).ok()?;
        Some((*self.shared.get(at)?, (self.history.len() + self.ranges.len() + at) as u64))
    }

    pub(crate) fn rows(&self) -> u64 {
        let rows = |it: &ChunkRange| u64::from(it.count.saturating_sub(u32::from(it.first == 0)));
        self.ranges.iter().map(rows).sum()
    }

    /// Returns whether both have the same chunks. Certificates may differ in their votes.
    pub fn has_same_chunks(&self, other: &Self) -> bool {
        (&self.at.header, &self.history, &self.ranges, &self.shared)
            == (&other.at.header, &other.history, &other.ranges, &other.shared)
    }

    /// Returns the numbers and ranges of the state chunks.
    pub(crate) fn numbered_ranges(&self) -> impl Iterator<Item = (u64, &ChunkRange)> {
        (self.history.len() as u64..).zip(&self.ranges)
    }

    /// Returns the number and range of the chunk that holds `slot`.
    pub(crate) fn chunk_of(
        &self,
        table: Table,
        partition: u16,
        slot: u32,
    ) -> Option<(u64, &ChunkRange)> {
        let wanted = ((partition, table), slot);
        let at =
            self.ranges.partition_point(|it| (it.tree(), it.first) <= wanted).checked_sub(1)?;
        let holds = |it: &&ChunkRange| it.tree() == wanted.0 && u64::from(slot) < it.end();
        Some(((self.history.len() + at) as u64, self.ranges.get(at).filter(holds)?))
    }

    /// Verifies the manifest from the genesis. Returns the light client at the snapshot's height,
    /// and the verifier of the chunks.
    pub fn verify(
        &self,
        genesis: &Genesis,
    ) -> Result<(LightClient, ChunkVerifier<'_>), InvalidSnapshot> {
        let ensure = |holds: bool, why| holds.then_some(()).ok_or(InvalidSnapshot::Manifest(why));
        let (header, mut light_client) = (&self.at.header, LightClient::new(genesis)?);
        light_client.check(&self.genesis)?;
        ensure(self.genesis.header.height == 0, "its genesis header is of another height")?;
        self.memberships.iter().try_for_each(|proof| light_client.advance(proof))?;
        light_client.check(&self.at)?;
        let newest = light_client.membership(light_client.epoch());
        ensure(
            newest.is_some_and(|it| it.hash() == header.membership_hash)
                && light_client.epoch() == self.memberships.len() as u64,
            "its memberships do not end with the one that the header names",
        )?;
        newest.map_or(Ok(()), |it| kanjo_types::protocol::check(it.protocol))?;
        ensure(
            header.height > 0
                && self.history.len() as u64 == header.height.div_ceil(HISTORY_CHUNK_LEN)
                && join_subtrees(&self.history) == header.history_root,
            "its history does not match the certified history root",
        )?;
        ensure(
            (!is_cluster(genesis) || self.voters.voters()?.index() <= header.height)
                && self.transactions / header.height <= u64::from(u32::MAX),
            "its Raft configuration or its transaction count is beyond its height",
        )?;
        let is_sorted = self.shared.is_sorted_by(|a, b| a.hash < b.hash);
        ensure(is_sorted, "its shared transactions are not in order")?;
        let mut expected = partition_roots(&StateTree::new());
        ensure(self.roots.len() == expected.len(), "it lacks partition roots")?;
        let top: AppendTree = self.roots.iter().copied().collect();
        ensure(
            state::state_root(&top.root()) == header.state_root,
            "its partition roots do not match the certified state root",
        )?;
        let mut leaves = BTreeMap::new();
        for ranges in self.ranges.chunk_by(|a, b| a.tree() == b.tree()) {
            let Some(last) = ranges.last() else { continue };
            let is_next = leaves.last_key_value().is_none_or(|(tree, _)| *tree < last.tree());
            ensure(
                is_next && usize::from(last.partition) < PARTITIONS && tile_a_tree(ranges),
                "its chunks are not consecutive aligned subtrees",
            )?;
            leaves.insert(last.tree(), last.end());
            let index = tree_index(last.table, last.partition);
            if let Some((expected, root)) = expected.get_mut(index).zip(self.roots.get(index)) {
                *expected = *root;
            }
        }
        ensure(expected == self.roots, "it omits a partition that has rows")?;
        Ok((light_client, ChunkVerifier { manifest: self, top, leaves }))
    }
}

/// Returns whether `ranges` are perfect subtrees from slot 0 on, of which only the last is partial.
fn tile_a_tree(ranges: &[ChunkRange]) -> bool {
    let mut next = 0;
    (1..).zip(ranges).all(|(number, range)| {
        std::mem::replace(&mut next, range.end()) == u64::from(range.first)
            && (1..=CHUNK_LEAVES_MAX).contains(&range.count)
            && range.first.is_multiple_of(range.count.next_power_of_two())
            && (range.count.is_power_of_two() || number == ranges.len())
    })
}

/// The current version of a row.
#[derive(Debug, Clone)]
pub(crate) struct Version {
    pub record: Record,
    /// The transaction that wrote it; `None` for a row of the genesis.
    pub written_by: Option<SharedTransaction>,
    /// That transaction's record, unless it is shared.
    pub transaction: Option<Arc<TransactionRecord>>,
}

impl Version {
    /// Returns the location of this version in the log. Execution depends on it, and the state root
    /// covers it only through the hash of the transaction's record.
    pub(crate) fn location(&self) -> Location {
        let at = |by: SharedTransaction| Location { height: by.height, position: by.position };
        self.written_by.map(at).unwrap_or_default()
    }
}

/// The content of a state chunk.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct StateChunk {
    /// The row of each leaf but the bound leaf.
    pub records: Vec<Record>,
    /// The records of the transactions that wrote them, each once, except the shared ones.
    pub transactions: Vec<TransactionRecord>,
    /// The next key of each leaf.
    pub next: Vec<RowKey>,
    /// The path from the first leaf to the root of the partition's tree, and the digest of the
    /// partition's runs if it has any.
    pub siblings: Vec<Hash>,
}

impl StateChunk {
    /// Pairs the records with their transactions. Returns `None` if one is missing.
    pub(crate) fn into_versions(self, manifest: &Manifest) -> Option<Vec<Version>> {
        let hashes = TransactionRecord::hashes(self.transactions.iter());
        let by_hash: BTreeMap<Hash, _> =
            hashes.into_iter().zip(self.transactions.into_iter().map(Arc::new)).collect();
        let version = |record: Record| {
            let hash = record.transaction();
            let transaction = by_hash.get(&hash).cloned();
            let written_by = match &transaction {
                _ if hash == manifest.at.header.chain.0 => None,
                Some(transaction) => Some(SharedTransaction::of(transaction, hash)),
                None => Some(manifest.shared(hash)?.0),
            };
            Some(Version { record, written_by, transaction })
        };
        self.records.into_iter().map(version).collect()
    }
}

/// Checks the chunks of a verified manifest.
pub struct ChunkVerifier<'a> {
    manifest: &'a Manifest,
    /// The tree over the partition roots.
    top: AppendTree,
    /// The number of leaves of each tree that has chunks. Its partition root commits to that.
    leaves: BTreeMap<(u16, Table), u64>,
}

impl ChunkVerifier<'_> {
    /// Checks chunk `number` against the certified header.
    pub fn verify(&self, number: u64, bytes: &[u8]) -> Result<(), InvalidSnapshot> {
        let (manifest, at) = (self.manifest, usize::try_from(number).unwrap_or(usize::MAX));
        let checked = match manifest.history.get(at) {
            _ if bytes.len() > CHUNK_BYTES_MAX => Err("it is too large"),
            Some(root) => {
                let count = HISTORY_CHUNK_LEN.min(manifest.height() - number * HISTORY_CHUNK_LEN);
                let hashes: Vec<Hash> = bytes.as_chunks().0.iter().copied().map(Hash).collect();
                let is_right = bytes.len() as u64 == count * 32 && merkle::root(&hashes) == *root;
                is_right.then_some(()).ok_or("its hashes do not match the certified history root")
            }
            None => match manifest.ranges.get(at - manifest.history.len()) {
                Some(range) => self.verify_state(range, bytes),
                None => {
                    self.verify_shared(at - manifest.history.len() - manifest.ranges.len(), bytes)
                }
            },
        };
        checked.map_err(|why| InvalidSnapshot::Chunk { number, why })
    }

    fn verify_shared(&self, at: usize, bytes: &[u8]) -> Result<(), &'static str> {
        let listed = self.manifest.shared.get(at).ok_or("the manifest has no such chunk")?;
        let record: TransactionRecord =
            codec::from_bytes(bytes).map_err(|_| "it does not decode")?;
        let is_listed = SharedTransaction::of(&record, record.hash()) == *listed;
        is_listed.then_some(()).ok_or("it is not the transaction that the manifest lists")
    }

    fn verify_state(&self, range: &ChunkRange, bytes: &[u8]) -> Result<(), &'static str> {
        let ChunkRange { first, count, .. } = *range;
        let chunk: StateChunk = codec::from_bytes(bytes).map_err(|_| "it does not decode")?;
        let bound = (first == 0).then_some((RowKey::MIN, Hash::ZERO));
        if chunk.next.len() != count as usize
            || chunk.records.len() + usize::from(bound.is_some()) != count as usize
        {
            return Err("it has the wrong number of rows");
        }
        let keys = chunk.records.iter().map(|record| Some(record.table_and_key()?.1));
        let keys: Vec<RowKey> =
            keys.collect::<Option<_>>().ok_or("it holds a record of no table")?;
        let rows = keys.into_iter().zip(Record::hashes(chunk.records.iter()));
        let leaves = bound.into_iter().chain(rows).zip(&chunk.next);
        let leaves: Vec<Leaf> =
            leaves.map(|((key, row), next)| Leaf { key, next: *next, row }).collect();
        if !self.leads_to_state_root(range, &leaves, &chunk.siblings) {
            return Err("its rows do not match the certified state root");
        }
        let versions = chunk.into_versions(self.manifest);
        versions.map(drop).ok_or("it lacks the transaction that wrote one of its rows")
    }

    /// The lowest siblings of the first leaf commit to all other leaves of the subtree. They are
    /// computed here, so one path proves the whole chunk.
    fn leads_to_state_root(&self, range: &ChunkRange, leaves: &[Leaf], path: &[Hash]) -> bool {
        let ChunkRange { partition, table, first: slot, .. } = *range;
        let within = state::siblings_of_first(table, partition, leaves);
        let root = || {
            let siblings = path.starts_with(&within).then(|| path.to_vec())?;
            let partitions =
                self.top.inclusion(tree_index(table, partition) as u64, TREES as u64)?;
            let count = *self.leaves.get(&range.tree())?;
            let path = StatePath { table, partition, slot, leaves: count, siblings, partitions };
            path.root(&leaves.first()?.blind()).ok()
        };
        root() == Some(self.manifest.at.header.state_root)
    }
}
