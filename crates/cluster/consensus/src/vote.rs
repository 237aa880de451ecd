//! Wire format of block votes on the `votes` topic.
//!
//! ```text
//! message := count:u16  vote*count
//! vote    := epoch:u64 height:u64 header:32 voter:u16 answer:32 signature:64
//! ```
//! Integers are little-endian.

use bytes::Bytes;
use kanjo_store::cursor::{Cursor, DecodeError};
use kanjo_types::block::Vote;
use kanjo_types::hash::Hash;
use kanjo_types::invariant::narrow;

/// Encoded size of one vote.
pub const VOTE_BYTES: usize = 146;
/// Maximum votes per message.
pub const VOTES_MAX: usize = 256;

/// A vote with the epoch, height and header that it signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignedVote {
    /// Membership epoch of the height.
    pub epoch: u64,
    /// The height voted on.
    pub height: u64,
    /// Hash of the header voted for.
    pub header: Hash,
    /// The voter, its integrity answer and its signature.
    pub vote: Vote,
}

impl SignedVote {
    fn append(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.epoch.to_le_bytes());
        out.extend_from_slice(&self.height.to_le_bytes());
        out.extend_from_slice(&self.header.0);
        out.extend_from_slice(&self.vote.voter.to_le_bytes());
        out.extend_from_slice(&self.vote.answer.0);
        out.extend_from_slice(&self.vote.signature);
    }

    fn take(input: &mut Cursor<'_>) -> Result<Self, DecodeError> {
        let (epoch, height, header) = (input.u64()?, input.u64()?, Hash(input.array()?));
        let (voter, answer, signature) = (input.u16()?, Hash(input.array()?), input.array()?);
        Ok(Self { epoch, height, header, vote: Vote { voter, answer, signature } })
    }
}

/// Encodes a vote message. Votes beyond [`VOTES_MAX`] are dropped.
#[must_use]
pub fn encode_votes(votes: &[SignedVote]) -> Bytes {
    let count = votes.len().min(VOTES_MAX);
    let mut out = Vec::with_capacity(2 + count * VOTE_BYTES);
    out.extend_from_slice(&narrow::<u16, _>(count, "VOTES_MAX fits in u16").to_le_bytes());
    votes.iter().take(count).for_each(|vote| vote.append(&mut out));
    out.into()
}

/// Decodes a vote message.
///
/// # Errors
/// Returns [`DecodeError`] if the message is malformed.
pub fn decode_votes(bytes: Bytes) -> Result<Vec<SignedVote>, DecodeError> {
    let mut input = Cursor::new("votes", &bytes);
    let count = usize::from(input.u16()?);
    if count > VOTES_MAX {
        return Err(input.error(format!("{count} votes; at most {VOTES_MAX} are allowed")));
    }
    let votes = (0..count).map(|_| SignedVote::take(&mut input)).collect::<Result<_, _>>()?;
    input.end()?;
    Ok(votes)
}
