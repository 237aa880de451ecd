//! A final block as members exchange it, and its verification without execution.
//!
//! The certificate covers the header, and the header's roots cover the transactions and rows. The
//! votes' integrity answers cover the leader's signature, which covers every byte of the entry.

use borsh::BorshDeserialize as _;
use bytes::Bytes;
use kanjo_consensus::entry::{Content, Entry};
use kanjo_ledger::block::roots_of;
use kanjo_proof::light_client::{LightClient, SignedHeader};
use kanjo_types::block::{challenge, integrity_answer};
use kanjo_types::membership::Membership;
use kanjo_types::signature::verify;
use kanjo_types::stored::{Block, decode_block};
use kanjo_types::{ChainId, PublicKey, codec};

/// The reason why a block is not the one that was certified.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("its {part} {problem}")]
pub struct InvalidBlock {
    /// The part that is wrong, such as `proposal`.
    pub part: &'static str,
    /// What is wrong with it, as the rest of a sentence.
    pub problem: String,
}

pub(super) fn invalid(part: &'static str, problem: impl Into<String>) -> InvalidBlock {
    InvalidBlock { part, problem: problem.into() }
}

fn malformed(part: &'static str, error: impl std::fmt::Display) -> InvalidBlock {
    invalid(part, format!("does not decode: {error}"))
}

/// The Raft entry of a final height, with that height's header and certificate.
#[derive(Debug, Clone)]
pub struct CertifiedEntry {
    /// The header and its certificate.
    pub signed: SignedHeader,
    /// The entry, which holds the block unless the header is empty.
    pub entry: Entry,
}

impl CertifiedEntry {
    /// Returns the Borsh encoding of the signed header, followed by the stored entry.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        [codec::to_bytes(&self.signed).as_slice(), self.entry.stored()].concat()
    }

    /// Decodes the block at `height`, without verifying it.
    ///
    /// # Errors
    /// Fails if the bytes are malformed, or are those of another height.
    pub fn decode(height: u64, bytes: Vec<u8>) -> Result<Self, InvalidBlock> {
        let bytes = Bytes::from(bytes);
        let mut rest = bytes.as_ref();
        let signed = SignedHeader::deserialize(&mut rest).map_err(|it| malformed("header", it))?;
        if signed.header.height != height {
            return Err(invalid("header", format!("is of height {}", signed.header.height)));
        }
        let entry = Entry::decode(height, bytes.slice_ref(rest));
        Ok(Self { signed, entry: entry.map_err(|it| malformed("entry", it))? })
    }

    /// Decodes the entry's block.
    ///
    /// # Errors
    /// Fails unless the entry holds a block with the certified header.
    pub fn block(&self) -> Result<Block, InvalidBlock> {
        let SignedHeader { header, certificate } = &self.signed;
        let Content::Block(bytes) = self.entry.content() else {
            return Err(invalid("entry", "holds no block"));
        };
        let block = decode_block(bytes, header.chain).map_err(|it| malformed("block", it))?;
        // No root covers genesis rows above height 0, but a redo would install them.
        if block.header != *header || !block.genesis_rows.is_empty() {
            return Err(invalid("entry", "is not the block that was certified"));
        }
        Ok(Block { certificate: certificate.clone(), ..block })
    }

    /// Verifies the certificate, the content, the leader's signature and the integrity answers.
    ///
    /// # Errors
    /// Also fails if `light_client` does not know the block's epoch.
    pub fn verify(&self, light_client: &LightClient) -> Result<(), InvalidBlock> {
        let header = &self.signed.header;
        let epoch = self.signed.certificate.epoch;
        let checked = light_client.check(&self.signed);
        checked.map_err(|error| invalid("certificate", format!("is refused: {error}")))?;
        let voters =
            light_client.membership(epoch).ok_or_else(|| invalid("epoch", "is unknown"))?;
        if header.height > 0 && header.transactions > 0 {
            let roots = roots_of(&self.block()?);
            let expected = (header.transactions_root, header.receipts_root);
            if (roots.transactions, roots.receipts) != expected {
                return Err(invalid("content", "does not match its certified header"));
            }
        }
        check_proposal(header.chain, voters, &self.entry)?;
        check_answers(voters, &self.entry, &self.signed)
    }
}

/// Checks that an entry is signed by its proposer's sentinel, or is the genesis entry, which every
/// member derives and nobody signs.
///
/// # Errors
/// Returns the part that is wrong.
pub fn check_proposal(
    chain: ChainId,
    membership: &Membership,
    entry: &Entry,
) -> Result<(), InvalidBlock> {
    if entry.index() == 0 {
        let is_genesis =
            membership.members.len().try_into().is_ok_and(|it| *entry == Entry::genesis(it));
        return is_genesis
            .then_some(())
            .ok_or_else(|| invalid("entry", "is not that of the genesis"));
    }
    let head = entry.head().ok_or_else(|| invalid("proposal", "is not signed"))?;
    let member = membership.member(head.proposer);
    let member = member.ok_or_else(|| invalid("proposer", "is not a member"))?;
    let key = PublicKey::Ed25519(member.certificate.vote_key);
    if verify(&key, &head.proposal(chain), &head.signature) {
        return Ok(());
    }
    let name = &member.certificate.name;
    Err(invalid("proposal", format!("is not signed by the sentinel of {name}")))
}

/// Checks that every vote answers the height's challenge for a binary that the membership allows.
///
/// # Errors
/// Returns the first answer that is wrong.
pub fn check_answers(
    membership: &Membership,
    entry: &Entry,
    signed: &SignedHeader,
) -> Result<(), InvalidBlock> {
    if membership.measurements.is_empty() {
        return Ok(());
    }
    let parent = signed.header.parents.first().copied().unwrap_or_default();
    let proposal = entry.signature().copied().unwrap_or([0; 64]);
    let challenge = challenge(&parent, &proposal);
    let header = signed.header.hash();
    for vote in &signed.certificate.votes {
        let Some(member) = membership.member(vote.voter) else { continue };
        let certificate = member.certificate.hash(signed.header.chain);
        let is_allowed = membership.measurements.iter().any(|measurement| {
            vote.answer
                == integrity_answer(&measurement.binary_hash, &certificate, &challenge, &header)
        });
        if !is_allowed {
            let problem =
                format!("of {} does not match any allowed binary", member.certificate.name);
            return Err(invalid("integrity answer", problem));
        }
    }
    Ok(())
}
