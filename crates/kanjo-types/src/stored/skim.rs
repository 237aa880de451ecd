//! Reading of a block what is wanted, and passing over the rest.

use super::{
    Compact, DecodeError, Hash, Header, Reading, Record, ResultCode, StateExtra, invalid,
    read_head, read_raw_into, skip_raw, take, take_count, take_location, take_value,
};
use crate::id::ChainId;
use borsh::io::Error;
use bytes::Bytes;

/// Reads the header and the canonical bytes of the transactions of a block, and passes over what
/// came of them: for a replica, which computes that itself. They share one buffer.
///
/// # Errors
/// [`DecodeError`] when the bytes are not the encoding of one block.
pub fn decode_transactions(
    bytes: &[u8],
    chain: ChainId,
) -> Result<(Header, Vec<Bytes>), DecodeError> {
    // Of a payment, what was signed is more than half.
    let (mut all, mut ranges) = (Vec::with_capacity(bytes.len() / 3 * 2), Vec::new());
    let header = skip_through(bytes, |input| {
        let start = all.len();
        read_raw_into(input, chain, &mut all)?;
        ranges.push(start..all.len());
        skip_outcome(input, &mut |_| {})
    })?;
    let all = Bytes::from(all);
    Ok((header, ranges.into_iter().map(|range| all.slice(range)).collect()))
}

/// Did the block make a membership? Nothing is hashed, and nothing kept: for a witness, which wants
/// to know no more of nearly every block.
///
/// # Errors
/// [`DecodeError`] when the bytes are not the encoding of one block.
pub fn makes_membership(bytes: &[u8]) -> Result<bool, DecodeError> {
    let mut is_made = false;
    let mut look = |record: Record| is_made |= matches!(record, Record::Membership(_));
    skip_through(bytes, |input| {
        skip_raw(input)?;
        skip_outcome(input, &mut look)
    })?;
    Ok(is_made)
}

/// Reads a block's header, and its entries with `read`.
fn skip_through(
    bytes: &[u8],
    mut read: impl FnMut(&mut &[u8]) -> Reading<()>,
) -> Result<Header, DecodeError> {
    let malformed = |error: Error| DecodeError::Malformed(error.to_string());
    let mut input = bytes;
    let (header, _) = read_head(&mut input).map_err(malformed)?;
    let count = take_count(&mut input).map_err(malformed)?;
    if count as u128 != u128::from(header.transactions) {
        return Err(DecodeError::Malformed("another number of transactions".to_owned()));
    }
    for _ in 0..count {
        read(&mut input).map_err(malformed)?;
    }
    Ok(header)
}

/// Passes over what came of a transaction. `look` gets the records that are there in full.
fn skip_outcome(input: &mut &[u8], look: &mut impl FnMut(Record)) -> Reading<()> {
    take_value::<ResultCode>(input)?;
    Compact::read_u64(input)?;
    take_value::<Hash>(input)?;
    let spent = take_count(input)?;
    let bytes = spent.checked_mul(32).ok_or_else(|| invalid("too many spent states"))?;
    take(input, bytes)?;
    for _ in 0..take_count(input)? {
        skip_row(input, look)?;
    }
    Ok(())
}

fn skip_row(input: &mut &[u8], look: &mut impl FnMut(Record)) -> Reading<()> {
    match take_value::<u8>(input)? {
        0 => {}
        1 => {
            look(take_value::<Record>(input)?);
            take_location(input)?;
            return Ok(());
        }
        2 => {
            take(input, 16)?;
            Compact::read_u32(input)?;
            take_value::<Option<Box<StateExtra>>>(input)?;
        }
        kind => return Err(invalid(format!("row of kind {kind}"))),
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
