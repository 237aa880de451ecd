//! Partial block decoding: reads only the needed fields and skips the rest.

use super::{
    Compact, DecodeError, Entry, Hash, Header, Posting, ReadResult, Record, ResultCode, StateExtra,
    hash_entries, invalid, read_entry, read_head, read_raw_into, records_allowance, skip_raw, take,
    take_count, take_location, take_record, take_value,
};
use crate::id::ChainId;
use borsh::io::Error;
use bytes::Bytes;

/// Decodes the header and the canonical bytes of each transaction, skipping the results, which a
/// replica recomputes. The returned transactions share one buffer.
///
/// # Errors
/// Returns [`DecodeError`] if the bytes are not the encoding of a block.
pub fn decode_transactions(
    bytes: &[u8],
    chain: ChainId,
) -> Result<(Header, Vec<Bytes>), DecodeError> {
    // The signed transaction makes up more than half of a payment's entry.
    let (mut all, mut ranges) = (Vec::with_capacity(bytes.len() / 3 * 2), Vec::new());
    let header = scan_entries(bytes, |input| {
        let start = all.len();
        read_raw_into(input, chain, &mut all)?;
        ranges.push(start..all.len());
        skip_outcome(input, &mut |_| {})
    })?;
    let all = Bytes::from(all);
    Ok((header, ranges.into_iter().map(|range| all.slice(range)).collect()))
}

/// Returns whether the block creates a membership row, without hashing or retaining anything. This
/// is all that a witness needs from most blocks.
///
/// # Errors
/// Returns [`DecodeError`] if the bytes are not the encoding of a block.
pub fn changes_membership(bytes: &[u8]) -> Result<bool, DecodeError> {
    let mut found = false;
    let mut visit = |record: Record| found |= matches!(record, Record::Membership(_));
    scan_entries(bytes, |input| {
        skip_raw(input)?;
        skip_outcome(input, &mut visit)
    })?;
    Ok(found)
}

/// An encoded block whose entries are decoded one at a time. A wallet's history needs one entry of
/// each block, and skipping the others is much cheaper than hashing them.
pub struct IndexedBlock {
    /// The block's header.
    pub header: Header,
    bytes: Vec<u8>,
    /// The offset of each entry in `bytes`.
    offsets: Vec<usize>,
}

impl IndexedBlock {
    /// Finds the entries in the encoding of a block.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if the bytes are not the encoding of a block.
    pub fn new(bytes: Vec<u8>) -> Result<Self, DecodeError> {
        let mut offsets = Vec::new();
        let header = scan_entries(&bytes, |input| {
            offsets.push(bytes.len() - input.len());
            skip_raw(input)?;
            skip_outcome(input, &mut |_| {})
        })?;
        Ok(Self { header, bytes, offsets })
    }

    /// Returns the size of the encoded block, in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Decodes the entry at `position` and computes its hashes.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if there is no such entry or it is not canonical.
    pub fn entry(&self, position: u32) -> Result<Entry, DecodeError> {
        let offset = self.offsets.get(position as usize);
        let mut input = offset.and_then(|offset| self.bytes.get(*offset..)).unwrap_or_default();
        let mut left = records_allowance(&self.bytes);
        let (mut entry, hash_input) =
            read_entry(&mut input, self.header.chain, &self.header, position, &mut left)
                .map_err(|error| DecodeError::Malformed(error.to_string()))?;
        hash_entries(std::slice::from_mut(&mut entry), &[hash_input]);
        Ok(entry)
    }
}

/// Decodes a block's header and calls `read` for each entry.
fn scan_entries(
    bytes: &[u8],
    mut read: impl FnMut(&mut &[u8]) -> ReadResult<()>,
) -> Result<Header, DecodeError> {
    let malformed = |error: Error| DecodeError::Malformed(error.to_string());
    let mut input = bytes;
    let (header, _) = read_head(&mut input).map_err(malformed)?;
    let count = take_count(&mut input).map_err(malformed)?;
    if count as u128 != u128::from(header.transactions) {
        return Err(DecodeError::Malformed(
            "the transaction count differs from the header".to_owned(),
        ));
    }
    for _ in 0..count {
        read(&mut input).map_err(malformed)?;
    }
    Ok(header)
}

/// Skips the result and effects of a transaction. Calls `visit` for each record that is stored in
/// full.
fn skip_outcome(input: &mut &[u8], visit: &mut impl FnMut(Record)) -> ReadResult<()> {
    take_value::<ResultCode>(input)?;
    Compact::read_u64(input)?;
    take_value::<Hash>(input)?;
    let spent = take_count(input)?;
    let bytes = spent.checked_mul(32).ok_or_else(|| invalid("too many spent states"))?;
    take(input, bytes)?;
    for _ in 0..take_count(input)? {
        skip_row(input, visit)?;
    }
    for _ in 0..take_count(input)? {
        take_value::<Posting>(input)?;
    }
    Ok(())
}

fn skip_row(input: &mut &[u8], visit: &mut impl FnMut(Record)) -> ReadResult<()> {
    match take_value::<u8>(input)? {
        0 => {}
        kind @ (1 | 3) => {
            // The record is dropped at once, so only the limit for one record applies.
            let mut left = usize::MAX;
            visit(take_record(input, &mut left)?);
            take(input, if kind == 3 { 32 } else { 0 })?;
            take_location(input)?;
            return Ok(());
        }
        2 => {
            take(input, 16)?;
            Compact::read_u32(input)?;
            take_value::<Option<Box<StateExtra>>>(input)?;
        }
        kind => return Err(invalid(format!("unknown row kind {kind}"))),
    }
    let version = Compact::read_u64(input)?;
    take_value::<Compact>(input)?;
    take(input, 32)?;
    if version > 1 {
        take(input, 32)?;
        take_location(input)?;
    }
    Ok(())
}
