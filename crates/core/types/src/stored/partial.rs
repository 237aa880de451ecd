//! Partial block decoding: reads only the needed fields and skips the rest.

use super::{
    Compact, DecodeError, Hash, Header, ReadResult, Record, ResultCode, StateExtra, invalid,
    read_head, read_raw_into, skip_raw, take, take_count, take_location, take_value,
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
    Ok(())
}

fn skip_row(input: &mut &[u8], visit: &mut impl FnMut(Record)) -> ReadResult<()> {
    match take_value::<u8>(input)? {
        0 => {}
        1 => {
            visit(take_value::<Record>(input)?);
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
