//! Fuzz targets for the node-to-node transport: frames, messages and items.

use bytes::Bytes;
use kanjo_transport::ConnectionError;
use kanjo_transport::frame::{
    Assembler, FrameDecoder, PLAINTEXT_MAX, RECORD_MAX, TAG_LEN, frame_head,
};
use kanjo_transport::wire::Item;
use kanjo_types::invariant::narrow;

/// Maximum message size in these targets.
const MESSAGE_MAX: usize = 1 << 20;

/// Fuzzes a stream of frames as read from a socket. Records are treated as plaintext with valid
/// authentication tags, so that message reassembly is exercised.
pub fn link_stream(data: &[u8]) {
    let whole = read(data, data.len().max(1));
    assert!(
        whole == read(data, 1) && whole == read(data, 7),
        "the result depends on how the stream is chunked"
    );
    let (messages, _) = whole;
    let again: Vec<u8> = messages.iter().flat_map(|message| to_frames(message)).collect();
    // Authentication tags are discarded, so skip them in the comparison.
    let mut at = 0;
    let mut same = again.len() <= data.len();
    while let Some(head) = again.get(at..).and_then(|rest| rest.first_chunk::<2>()) {
        let end = at + 2 + usize::from(u16::from_le_bytes(*head)) - TAG_LEN;
        same &= again.get(at..end) == data.get(at..end);
        at = end + TAG_LEN;
    }
    assert!(same, "a message has two encodings");
}

/// Feeds `data` in chunks of `piece` bytes. Returns the complete messages and the error that ended
/// the stream, if any.
fn read(data: &[u8], piece: usize) -> (Vec<Bytes>, Option<String>) {
    let mut frames = FrameDecoder::new(RECORD_MAX);
    let mut assembler = Assembler::new(MESSAGE_MAX);
    let mut messages = Vec::new();
    for part in data.chunks(piece) {
        frames.buffer().extend_from_slice(part);
        match drain_frames(&mut frames, &mut assembler, &mut messages) {
            Ok(()) => {}
            Err(error) => return (messages, Some(error.to_string())),
        }
    }
    (messages, None)
}

fn drain_frames(
    frames: &mut FrameDecoder,
    assembler: &mut Assembler,
    messages: &mut Vec<Bytes>,
) -> Result<(), ConnectionError> {
    while let Some(record) = frames.take()? {
        let plain = record.len() - TAG_LEN;
        let filled = assembler.add(plain, |buffer| {
            buffer.copy_from_slice(record.get(..plain).unwrap_or_default());
            Ok(())
        });
        messages.extend(filled?);
    }
    Ok(())
}

/// Splits a message into frames, as a sender must.
fn to_frames(message: &[u8]) -> Vec<u8> {
    let length: u32 = narrow(message.len(), "fuzz inputs are small");
    let plain = [&length.to_le_bytes(), message].concat();
    let frame = |piece: &[u8]| {
        let head = frame_head(piece.len() + TAG_LEN).unwrap_or_default();
        [&head[..], piece, &[0; TAG_LEN]].concat()
    };
    plain.chunks(PLAINTEXT_MAX).flat_map(frame).collect()
}

/// Fuzzes one item of a session.
pub fn link_item(data: &[u8]) {
    match Item::parse(Bytes::copy_from_slice(data)) {
        Ok(item) => {
            let (head, body) = item.into_parts();
            assert!([&head[..], &body].concat() == data, "an item has two encodings");
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}
