//! Fuzz targets for the on-disk formats.

use kanjo_store::log::{FrameHeader, decode_frame};
use kanjo_store::slots::{self, FILE_BYTES, PAYLOAD_BYTES_MAX};

/// Fuzzes a frame of the block log, and its header on its own.
pub fn log_frame(data: &[u8]) {
    let header = FrameHeader::decode(data);
    let frame = match decode_frame(data) {
        Ok(frame) => frame,
        Err(error) => {
            assert!(!error.to_string().is_empty());
            return;
        }
    };
    assert!(header == Ok(frame.header), "the two header decoders disagree");
    let header = frame.header;
    assert!(header.extent_bytes() <= data.len() as u64, "a frame is longer than its input");
    assert!(frame.header_hashes().count() as u64 == u64::from(header.block_count));
    let mut bytes = 0;
    for number in 0..u64::from(header.block_count) {
        let block = frame.block(header.first_height + number);
        assert!(block.is_some(), "block {number} is missing");
        // Each block is prefixed with its height, hash and length.
        bytes += 44 + block.map_or(0, |(_, block)| block.len() as u64);
    }
    assert!(
        bytes == header.payload_bytes,
        "block sizes add up to {bytes} bytes, not the payload size"
    );
    let end = header.first_height + u64::from(header.block_count);
    assert!(
        frame.block(end).is_none() && frame.block(header.first_height.wrapping_sub(1)).is_none()
    );
}

/// Fuzzes a slot file, which holds the last two versions of a voter's record.
pub fn slot_file(data: &[u8]) {
    match slots::decode(data) {
        Ok(Some(record)) => {
            assert!(data.len() == FILE_BYTES && record.payload.len() <= PAYLOAD_BYTES_MAX);
            // The sequence number selects the slot, whose first sector must contain that number.
            let start = FILE_BYTES / 2 * usize::from(record.sequence % 2 == 1);
            let sequence = data.get(start + 8..start + 16).unwrap_or_default();
            assert!(sequence == record.sequence.to_le_bytes());
        }
        Ok(None) => assert!(data.len() == FILE_BYTES),
        Err(fault) => assert!(!fault.to_string().is_empty()),
    }
}
