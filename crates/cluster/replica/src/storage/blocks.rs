//! Final blocks, as the [loader](super::load::Loader) reads them.

use kanjo_consensus::entry::{Content, Entry};
use kanjo_proof::light_client::SignedHeader;
use kanjo_store::HeaderHash;
use kanjo_types::codec::DecodeError;
use kanjo_types::stored::{Block, decode_block};
use std::ops::Range;

/// A reader of the blocks that are final. Its methods fail if a block is missing or damaged.
pub trait FinalBlocks: Sync {
    /// The reason why a block cannot be read.
    type Error: std::error::Error + Send;

    /// Returns the height after the last final block.
    fn next_height(&self) -> u64;
    /// Reads a block with its certificate.
    fn read(&self, height: u64) -> Result<Block, Self::Error>;
    /// Reads only the header and certificate of a block.
    fn signed_header(&self, height: u64) -> Result<SignedHeader, Self::Error>;
    /// Returns the header hashes of the heights in `range`.
    fn header_hashes(&self, range: Range<u64>) -> Result<Vec<HeaderHash>, Self::Error>;
}

/// Returns the final block of a height above the genesis, from its Raft entry and its certified
/// header. The block is empty if the entry holds none or a void one. Returns `None` if the entry
/// holds another block than the certified one.
///
/// # Errors
/// Returns [`DecodeError`] if the entry's block does not decode.
pub fn certified_block(entry: &Entry, signed: SignedHeader) -> Result<Option<Block>, DecodeError> {
    let SignedHeader { header, certificate } = signed;
    if let Content::Block(content) = entry.content()
        && header.transactions > 0
    {
        let block = decode_block(content, header.chain)?;
        return Ok((block.header == header).then_some(Block { certificate, ..block }));
    }
    Ok(Some(Block { header, certificate, entries: Vec::new(), genesis_rows: Vec::new() }))
}
