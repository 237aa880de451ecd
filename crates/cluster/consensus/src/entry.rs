//! Raft log entries (one per height) and their storage encoding.
//!
//! ```text
//! entry  := format:u8=3  kind:u8  term:u64  proposer:u16  signature:64  content
//! kind 0 := blank, a new leader's first entry; no content
//! kind 1 := a block; content is the encoded block, with no votes in its certificate
//! kind 2 := a Raft membership change:
//!           sets:u8=1|2  (count:u16 number:u16*count)*sets  learners:u16 number:u16*learners
//! ```
//! Integers are little-endian and member numbers are in ascending order. The index is not encoded:
//! it is the entry's height in the block log.

use crate::types::{EntryId, Leader, Voters, entry_id};
use bytes::Bytes;
use kanjo_store::cursor::{Cursor, DecodeError};
use kanjo_types::block::proposal_digest;
use kanjo_types::hash::Hash;
use kanjo_types::id::ChainId;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::MEMBERS_MAX;
use openraft::entry::{RaftEntry, RaftPayload};
use openraft::{EmptyNode, EntryPayload};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::OnceLock;

/// Format version of stored entries.
pub const ENTRY_FORMAT: u8 = 3;
/// Size of the fixed header that precedes the content.
pub const ENTRY_HEAD_BYTES: usize = 76;
/// Maximum size of an entry. Leaves space for framing within a 48 MiB message.
pub const ENTRY_BYTES_MAX: usize = (48 << 20) - 4_096;

const _: () = assert!(ENTRY_HEAD_BYTES == 1 + 1 + 8 + 2 + 64, "sum of the header's fields");

/// A block that the leader proposes for the log.
#[derive(Clone, PartialEq, Eq)]
pub struct Proposal {
    /// Hash of the block's header, for diagnostics only.
    pub header: Hash,
    /// The encoded block, with no votes in its certificate.
    pub bytes: Bytes,
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "block {} of {} bytes", self.header, self.bytes.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The payload of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// No payload: a new leader's first entry.
    Blank,
    /// An encoded block.
    Block(Bytes),
    /// The Raft configuration from this entry on.
    Voters(Voters),
}

impl Content {
    fn kind(&self) -> u8 {
        match self {
            Self::Blank => 0,
            Self::Block(_) => 1,
            Self::Voters(_) => 2,
        }
    }

    fn encode(&self) -> Bytes {
        match self {
            Self::Blank => Bytes::new(),
            Self::Block(bytes) => bytes.clone(),
            Self::Voters(voters) => encode_voters(voters).into(),
        }
    }

    fn decode(kind: u8, bytes: Bytes) -> Result<Self, DecodeError> {
        let content = match kind {
            0 if bytes.is_empty() => Self::Blank,
            0 => return Err(malformed("a blank entry with content")),
            1 => Self::Block(bytes),
            2 => Self::Voters(decode_voters(bytes)?),
            other => return Err(malformed(format!("unknown kind {other}"))),
        };
        Ok(content)
    }

    /// Returns the time of the block, unless there is none or its header is unreadable, which makes
    /// it void.
    #[must_use]
    pub fn time_ms(&self) -> Option<u64> {
        let Self::Block(bytes) = self else { return None };
        kanjo_types::stored::decode_head(bytes).ok().map(|(header, _)| header.time_ms)
    }

    /// Returns the digest that a proposal's signature covers: BLAKE3 of the kind and the entire
    /// content, so that no byte can be swapped under a signed header.
    ///
    /// BLAKE3 is used because heartbeats stall during hashing, and SHA-256 takes 100 ms on some
    /// CPUs for a maximum-size block (20 MiB).
    #[must_use]
    pub fn digest(&self) -> Hash {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&[self.kind()]).update(&self.encode());
        Hash(hasher.finalize().into())
    }
}

fn malformed(why: impl Into<String>) -> DecodeError {
    DecodeError { what: "entry", why: why.into() }
}

/// A Raft log entry. It is unsigned until the leader's sentinel has signed it.
#[derive(Clone)]
pub struct Entry {
    id: EntryId,
    proposer: u16,
    signature: Option<[u8; 64]>,
    /// Computed lazily, because reading entries for replication does not need it.
    digest: OnceLock<Hash>,
    content: Content,
    /// The encoded entry; empty while unsigned.
    stored: Bytes,
}

/// The fields needed to verify an entry's signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryHead {
    /// Term of the leader that wrote the entry.
    pub term: u64,
    /// The log index, which is also the height.
    pub index: u64,
    /// Member number of the proposer.
    pub proposer: u16,
    /// [`Content::digest`].
    pub content: Hash,
    /// Signature of the proposer's sentinel over [`EntryHead::proposal`].
    pub signature: [u8; 64],
}

impl EntryHead {
    /// Returns the digest that the signature covers.
    #[must_use]
    pub fn proposal(&self, chain: ChainId) -> Hash {
        proposal_digest(chain, self.term, self.index, &self.content)
    }
}

impl Entry {
    /// Returns the first entry of every log, at height 0, which makes members 0 … n − 1 voters.
    ///
    /// Its signature is all zeros, because every node derives the same entry from the genesis file.
    #[must_use]
    pub fn genesis(voters: u16) -> Self {
        let numbers: BTreeSet<u64> = (0..voters).map(u64::from).collect();
        let content = Content::Voters(Voters::new_with_defaults(vec![numbers], []));
        let mut entry = Self::unsigned(entry_id(0, 0), content);
        entry.sign(0, [0; 64]);
        entry
    }

    /// Returns an unsigned entry, for a disaster recovery, which appends while Raft is stopped.
    #[must_use]
    pub fn proposed(term: u64, index: u64, content: Content) -> Self {
        Self::unsigned(entry_id(term, index), content)
    }

    fn unsigned(id: EntryId, content: Content) -> Self {
        let digest = OnceLock::new();
        Self { id, proposer: 0, signature: None, digest, content, stored: Bytes::new() }
    }

    /// Returns the term and index.
    #[must_use]
    pub fn id(&self) -> EntryId {
        self.id
    }

    /// Returns the log index, which is also the height.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.id.index
    }

    /// Returns the term of the leader that wrote the entry.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.id.leader_id.term
    }

    /// Returns the proposer's member number.
    #[must_use]
    pub fn proposer(&self) -> u16 {
        self.proposer
    }

    /// Returns the signature of the proposer's sentinel, or `None` if unsigned.
    #[must_use]
    pub fn signature(&self) -> Option<&[u8; 64]> {
        self.signature.as_ref()
    }

    /// Returns the cached [`Content::digest`].
    #[must_use]
    pub fn digest(&self) -> Hash {
        *self.digest.get_or_init(|| self.content.digest())
    }

    /// Returns the payload.
    #[must_use]
    pub fn content(&self) -> &Content {
        &self.content
    }

    /// Consumes the entry and returns its payload.
    #[must_use]
    pub fn into_content(self) -> Content {
        self.content
    }

    /// Returns the encoded entry, which is empty while unsigned.
    #[must_use]
    pub fn stored(&self) -> &Bytes {
        &self.stored
    }

    /// Returns the size in bytes of the encoded entry, also while it is unsigned.
    #[must_use]
    pub fn size(&self) -> usize {
        ENTRY_HEAD_BYTES + self.content.encode().len()
    }

    /// Returns the fields needed to verify the signature, or `None` if unsigned.
    #[must_use]
    pub fn head(&self) -> Option<EntryHead> {
        let signature = self.signature?;
        let (term, index) = (self.term(), self.index());
        let content = self.digest();
        Some(EntryHead { term, index, proposer: self.proposer, content, signature })
    }

    /// Attaches the leader's signature and encodes the entry.
    pub fn sign(&mut self, proposer: u16, signature: [u8; 64]) {
        let content = self.content.encode();
        let mut out = Vec::with_capacity(ENTRY_HEAD_BYTES + content.len());
        out.extend_from_slice(&[ENTRY_FORMAT, self.content.kind()]);
        out.extend_from_slice(&self.term().to_le_bytes());
        out.extend_from_slice(&proposer.to_le_bytes());
        out.extend_from_slice(&signature);
        out.extend_from_slice(&content);
        self.stored = out.into();
        self.proposer = proposer;
        self.signature = Some(signature);
        // Share the encoded buffer so that the block is held in memory only once.
        if let Content::Block(bytes) = &mut self.content {
            *bytes = self.stored.slice(ENTRY_HEAD_BYTES..);
        }
    }

    /// Decodes the entry stored at `index`.
    ///
    /// # Errors
    /// Returns [`DecodeError`] unless the bytes are exactly one entry in a supported format.
    pub fn decode(index: u64, stored: Bytes) -> Result<Self, DecodeError> {
        if stored.len() > ENTRY_BYTES_MAX {
            let found = stored.len();
            return Err(malformed(format!("{found} bytes; at most {ENTRY_BYTES_MAX} are allowed")));
        }
        let mut input = Cursor::new("entry", &stored);
        let format = input.u8()?;
        if format != ENTRY_FORMAT {
            return Err(malformed(format!(
                "unsupported format {format}; this version reads format {ENTRY_FORMAT}"
            )));
        }
        let kind = input.u8()?;
        let (term, proposer) = (input.u64()?, input.u16()?);
        let signature = Some(input.array::<64>()?);
        let content = Content::decode(kind, stored.slice_ref(input.rest()))?;
        let (id, digest) = (entry_id(term, index), OnceLock::new());
        Ok(Self { id, proposer, signature, digest, content, stored })
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        let parts = |entry: &Self| (entry.id, entry.proposer, entry.signature);
        parts(self) == parts(other) && self.content == other.content && self.stored == other.stored
    }
}

impl Eq for Entry {}

fn append_numbers(numbers: impl Iterator<Item = u64>, out: &mut Vec<u8>) {
    let numbers: Vec<u16> = numbers.map(crate::wire::number_of).collect();
    let count: u16 = narrow(numbers.len(), "a cluster has at most MEMBERS_MAX members");
    out.extend_from_slice(&count.to_le_bytes());
    numbers.iter().for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
}

fn take_numbers(input: &mut Cursor<'_>) -> Result<BTreeSet<u64>, DecodeError> {
    let count = input.u16()?;
    if usize::from(count) > MEMBERS_MAX {
        return Err(input.error(format!("{count} members; at most {MEMBERS_MAX} are allowed")));
    }
    let mut numbers = BTreeSet::new();
    for _ in 0..count {
        let number = u64::from(input.u16()?);
        if numbers.last().is_some_and(|last| *last >= number) {
            return Err(input.error(format!("number {number} is out of order")));
        }
        numbers.insert(number);
    }
    Ok(numbers)
}

/// Encodes a Raft configuration.
#[must_use]
pub fn encode_voters(voters: &Voters) -> Vec<u8> {
    let sets = voters.get_joint_config();
    let mut out = vec![narrow(sets.len(), "a configuration has at most two sets")];
    sets.iter().for_each(|set| append_numbers(set.iter().copied(), &mut out));
    append_numbers(voters.learner_ids(), &mut out);
    out
}

/// Decodes a Raft configuration.
///
/// # Errors
/// Returns [`DecodeError`] if the bytes are not a valid configuration.
pub fn decode_voters(bytes: Bytes) -> Result<Voters, DecodeError> {
    let mut input = Cursor::new("voters", &bytes);
    let count = input.u8()?;
    if count > 2 {
        return Err(input.error(format!("{count} sets of voters")));
    }
    let mut sets = Vec::with_capacity(usize::from(count));
    for _ in 0..count {
        sets.push(take_numbers(&mut input)?);
    }
    let learners = take_numbers(&mut input)?;
    input.end()?;
    if sets.iter().any(BTreeSet::is_empty) || sets.iter().any(|set| !set.is_disjoint(&learners)) {
        return Err(input.error("an empty set of voters, or a learner that votes"));
    }
    Ok(Voters::new_with_defaults(sets, learners))
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, kind, bytes) = (self.id, self.content.kind(), self.stored.len());
        write!(f, "entry {id} of kind {kind} by {} ({bytes} bytes)", self.proposer)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl RaftEntry for Entry {
    type CommittedLeaderId = Leader;
    type Payload = EntryPayload<Proposal, u64, EmptyNode>;

    fn new(id: EntryId, payload: Self::Payload) -> Self {
        let content = match payload {
            EntryPayload::Blank => Content::Blank,
            EntryPayload::Membership(voters) => Content::Voters(voters),
            EntryPayload::Normal(Proposal { bytes, .. }) => Content::Block(bytes),
        };
        Self::unsigned(id, content)
    }

    fn log_id_parts(&self) -> (&Leader, u64) {
        (&self.id.leader_id, self.id.index)
    }

    fn set_log_id(&mut self, new: EntryId) {
        // The signature covers the term and index, so it is no longer valid.
        self.id = new;
        self.signature = None;
        self.stored = Bytes::new();
    }

    fn get_membership(
        &self,
    ) -> Option<
        openraft::Membership<
            <Self::Payload as RaftPayload>::NodeId,
            <Self::Payload as RaftPayload>::Node,
        >,
    > {
        match &self.content {
            Content::Voters(voters) => Some(voters.clone()),
            Content::Blank | Content::Block(_) => None,
        }
    }
}
