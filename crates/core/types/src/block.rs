//! Blocks: headers, receipts and certificates.

use crate::amount::Amount;
use crate::codec;
use crate::hash::{
    self, Hash, TAG_CHALLENGE, TAG_HEADER, TAG_INTEGRITY, TAG_PROPOSAL, TAG_RECEIPT, TAG_VOTE,
};
use crate::id::{ChainId, TokenId, TransactionId};
use crate::outcome::ResultCode;
use crate::sub_chain::{SubBlock, SubChains};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// The current header version.
pub const HEADER_VERSION: u8 = 1;

/// The supply of a token after a block that changed it.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct SupplyChange {
    /// The token.
    pub token: TokenId,
    /// Total ever issued.
    #[serde(rename = "issued_minor")]
    pub issued: Amount,
    /// Total ever redeemed.
    #[serde(rename = "redeemed_minor")]
    pub redeemed: Amount,
}

/// An amount of a token.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct TokenAmount {
    /// The token.
    pub token: TokenId,
    /// The amount, in the token's smallest unit.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
}

/// A block header. Voters sign its hash.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Header {
    /// [`HEADER_VERSION`].
    pub version: u8,
    /// Chain id of the ledger.
    pub chain: ChainId,
    /// Block height; 0 for the genesis block.
    pub height: u64,
    /// Hash of the previous header, followed by the hashes of its sub-blocks if this block joins
    /// them. Empty for the genesis.
    pub parents: Vec<Hash>,
    /// Ledger time, in milliseconds since 1970-01-01 UTC. Never earlier than a parent's time.
    pub time_ms: u64,
    /// Member number of the block's proposer.
    pub producer: u16,
    /// Number of transactions, including failed ones.
    pub transactions: u32,
    /// RFC 6962 root over the hashes of the transaction records.
    pub transactions_root: Hash,
    /// RFC 6962 root over the hashes of the receipts.
    pub receipts_root: Hash,
    /// State root over all tables and partitions after the block.
    pub state_root: Hash,
    /// RFC 6962 root over the hashes of all earlier headers, heights 0 … height − 1.
    pub history_root: Hash,
    /// [Hash](crate::Membership::hash) of the membership that certifies the next block. It lets a
    /// light client start from this header instead of the genesis.
    pub membership_hash: Hash,
    /// Fees collected in the block. From protocol version 2, it omits banks' deposit tokens.
    pub fees: Vec<TokenAmount>,
    /// The token supplies that the block changed, in ascending order of token id. From protocol
    /// version 2, it omits banks' deposit tokens.
    pub supply: Vec<SupplyChange>,
    /// The blocks of the sub-chains in order of their partitions; none unless the chain is split.
    pub sub_blocks: Vec<SubBlock>,
}

impl Header {
    /// Returns the hash of the header.
    #[must_use]
    pub fn hash(&self) -> Hash {
        hash::digest(TAG_HEADER, &[&codec::to_bytes(self)])
    }
}

/// The result of a transaction, as committed in the receipts tree.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Receipt {
    /// Transaction id: the digest of the signed body.
    pub id: TransactionId,
    /// Hash of the transaction record.
    pub transaction: Hash,
    /// The result code.
    pub result: ResultCode,
    /// Zero-based index of the operation that failed.
    pub failed_operation: Option<u32>,
    /// RFC 6962 root over the hashes of the new record versions.
    pub rows_root: Hash,
    /// Number of new record versions.
    pub rows: u32,
}

impl Header {
    /// Returns the header of an empty block, which every node derives identically. It fills the
    /// height of a new leader's blank entry, a Raft membership change or a void proposal, and
    /// joins the sub-chains of an idle ledger.
    #[must_use]
    pub fn empty(parent: &Self, parent_hash: Hash, history_root: Hash, producer: u16) -> Self {
        let none = hash::EMPTY_ROOT;
        Self {
            version: HEADER_VERSION,
            chain: parent.chain,
            height: parent.height + 1,
            parents: parent.parents_of_child(parent_hash, SubChains::default()),
            time_ms: parent.time_ms,
            producer,
            transactions: 0,
            transactions_root: none,
            receipts_root: none,
            state_root: parent.state_root,
            history_root,
            membership_hash: parent.membership_hash,
            fees: Vec::new(),
            supply: Vec::new(),
            sub_blocks: Vec::new(),
        }
    }
}

impl Receipt {
    /// Returns the hash of the receipt.
    #[must_use]
    pub fn hash(&self) -> Hash {
        hash::digest(TAG_RECEIPT, &[&codec::to_bytes(self)])
    }

    /// Computes [`Receipt::hash`] for a batch of receipts.
    #[must_use]
    pub fn hashes(receipts: impl Iterator<Item = Self>) -> Vec<Hash> {
        hash::digests_of(TAG_RECEIPT, receipts)
    }
}

/// A voter's signature over a header, with its response to the block's integrity challenge.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct Vote {
    /// Member number of the voter.
    pub voter: u16,
    /// The response of the voter's sentinel to the block's challenge ([`integrity_answer`]).
    pub answer: Hash,
    /// Ed25519 signature over [`vote_digest`].
    #[serde(with = "hex::serde")]
    pub signature: [u8; 64],
}

/// A quorum certificate: enough votes for one header to make its block final.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Certificate {
    /// Epoch of the membership that voted; 0 is the genesis membership.
    pub epoch: u64,
    /// The votes, in ascending order of voter.
    pub votes: Vec<Vote>,
}

impl Certificate {
    /// Returns a certificate without votes, as a placeholder where a block's certificate does not
    /// exist yet or is stored separately.
    #[must_use]
    pub fn no_votes() -> Self {
        Self { epoch: 0, votes: Vec::new() }
    }
}

/// Returns the digest that a voter signs for the header hash `header` in `epoch`.
#[must_use]
pub fn vote_digest(epoch: u64, height: u64, header: &Hash, answer: &Hash) -> Hash {
    let parts: [&[u8]; 4] = [&epoch.to_le_bytes(), &height.to_le_bytes(), &header.0, &answer.0];
    hash::digest(TAG_VOTE, &parts)
}

/// Returns the digest that the leader's sentinel signs before any node appends the entry. It signs
/// one per (term, height). `content` is the SHA-256 of the entry's kind and content.
#[must_use]
pub fn proposal_digest(chain: ChainId, term: u64, height: u64, content: &Hash) -> Hash {
    let parts: [&[u8]; 4] = [&chain.0.0, &term.to_le_bytes(), &height.to_le_bytes(), &content.0];
    hash::digest(TAG_PROPOSAL, &parts)
}

/// Returns the integrity challenge of a block, which is unpredictable until the leader's sentinel
/// has signed the proposal. With a single voter there is no proposal, and `proposal` is empty.
#[must_use]
pub fn challenge(parent: &Hash, proposal: &[u8]) -> Hash {
    hash::digest(TAG_CHALLENGE, &[&parent.0, proposal])
}

/// Returns the response to an integrity challenge. It binds the hash of the node's binary, the node
/// certificate, the challenge and the header.
#[must_use]
pub fn integrity_answer(
    measurement: &Hash,
    certificate: &Hash,
    challenge: &Hash,
    header: &Hash,
) -> Hash {
    let parts: [&[u8]; 4] = [&measurement.0, &certificate.0, &challenge.0, &header.0];
    hash::digest(TAG_INTEGRITY, &parts)
}
