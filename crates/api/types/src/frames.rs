//! Length-prefixed framing of a binary submit request: `(length: u32 LE, canonical
//! SignedTransaction bytes)*`.

use std::ops::Range;

/// An error in the framing of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameError {
    /// The request ends in the middle of a frame.
    Truncated {
        /// Byte offset of the frame.
        offset: usize,
    },
    /// The request has too many frames.
    TooMany,
    /// A frame exceeds the maximum transaction size.
    TooLong {
        /// Byte offset of the frame.
        offset: usize,
    },
}

/// Appends one frame.
pub fn append(transaction: &[u8], out: &mut Vec<u8>) {
    // Saturate: a client library must not panic, and the node refuses a frame of this length.
    let length = u32::try_from(transaction.len()).unwrap_or(u32::MAX);
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(transaction);
}

/// Returns the byte range of each transaction in `bytes`.
///
/// # Errors
/// Returns [`FrameError`] if `bytes` is not a sequence of complete frames within the limits.
pub fn split(bytes: &[u8]) -> Result<Vec<Range<usize>>, FrameError> {
    let mut ranges = Vec::with_capacity(bytes.len() / 200);
    let mut offset = 0usize;
    while offset < bytes.len() {
        if ranges.len() >= crate::SUBMIT_TRANSACTIONS_MAX {
            return Err(FrameError::TooMany);
        }
        let truncated = FrameError::Truncated { offset };
        let length = bytes
            .get(offset..)
            .and_then(|rest| rest.first_chunk::<4>())
            .map(|length| u32::from_le_bytes(*length) as usize)
            .ok_or(truncated)?;
        if length > kanjo_types::transaction::REVERSAL_BYTES_MAX {
            return Err(FrameError::TooLong { offset });
        }
        let end = offset + 4 + length;
        if end > bytes.len() {
            return Err(truncated);
        }
        ranges.push(offset + 4..end);
        offset = end;
    }
    Ok(ranges)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn frames_round_trip(items: Vec<Vec<u8>>) {
            let mut bytes = Vec::new();
            items.iter().for_each(|item| append(item, &mut bytes));
            let ranges = split(&bytes).expect("whole");
            let decoded: Vec<Vec<u8>> = ranges.into_iter().map(|range| bytes[range].to_vec()).collect();
            prop_assert_eq!(decoded, items);
        }

        #[test]
        fn split_never_panics(bytes: Vec<u8>) {
            let _ = split(&bytes);
        }
    }

    #[test]
    fn truncated_or_oversized_frames_are_rejected() {
        let mut bytes = Vec::new();
        append(b"abc", &mut bytes);
        assert_eq!(split(&bytes[..6]), Err(FrameError::Truncated { offset: 0 }));
        assert_eq!(split(&[1, 0]), Err(FrameError::Truncated { offset: 0 }));
        assert_eq!(split(&[255; 8]), Err(FrameError::TooLong { offset: 0 }));
    }
}
