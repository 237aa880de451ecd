//! Fuzz target for client messages of the PostgreSQL wire protocol.

use bytes::{Buf as _, Bytes, BytesMut};
use kanjo_access::message::{StartupRequest, decode, decode_first};

/// Fuzzes a message given as a type byte and a body. Type 0 stands for the start-up message, which
/// has no type byte.
pub fn wire_message(data: &[u8]) {
    let Some((kind, body)) = data.split_first() else { return };
    let body = Bytes::copy_from_slice(body);
    if *kind == 0 {
        return startup_message(body);
    }
    match decode(*kind, body.clone()) {
        Ok(message) => {
            let mut again = BytesMut::new();
            // Overlong names can be decoded but not encoded.
            if message.encode(&mut again).is_ok() {
                again.advance(5);
                assert!(again == body, "a message has two encodings");
            }
        }
        Err(bad) => assert!(bad.code.len() == 5 && !bad.message.is_empty()),
    }
}

fn startup_message(body: Bytes) {
    match decode_first(body) {
        Ok(StartupRequest::Start(startup)) => {
            let mut again = vec![0, 3];
            again.extend_from_slice(&startup.protocol_number_minor.to_be_bytes());
            for text in startup.parameters.iter().flat_map(|(name, value)| [name, value]) {
                again.extend_from_slice(text.as_bytes());
                again.push(0);
            }
            again.push(0);
            let read = decode_first(again.into());
            assert!(matches!(read, Ok(StartupRequest::Start(read)) if read == startup));
        }
        Ok(_) => {}
        Err(bad) => assert!(bad.is_fatal, "an invalid start-up message must be fatal"),
    }
}
