//! Repairs of the frames whose content a publisher chooses (AMQP 0-9-1, section 4.2).
//!
//! A broker passes on routing keys and properties that the AMQP library cannot parse, such as bytes
//! that are not UTF-8. The library then ends the connection, and the message is redelivered for
//! ever.

use bytes::{BufMut as _, BytesMut};
use lapin::protocol::basic::parse_properties;
use lapin::protocol::constants::{FRAME_END, FRAME_HEADER, FRAME_METHOD};

/// Size of a frame's type, channel and length.
const PREFIX: usize = 7;
/// Size of a content header's class, weight and body size.
const CONTENT_PREFIX: usize = 12;
/// Larger properties might exceed the negotiated frame size.
const PROPERTIES_BYTES_MAX: usize = 32 << 10;
/// The class and method numbers of `basic.deliver`.
const DELIVER: [u8; 4] = [0, 60, 0, 60];

/// Takes the first frame from `input`, if it is complete, and returns it repaired.
pub(super) fn take(input: &mut BytesMut) -> Option<BytesMut> {
    let [kind, high, low, length @ ..] = *input.first_chunk::<PREFIX>()?;
    let end = PREFIX.saturating_add(u32::from_be_bytes(length) as usize);
    let mut frame = (input.len() > end).then(|| input.split_to(end + 1))?;
    let payload = frame.get_mut(PREFIX..end)?;
    if kind == FRAME_METHOD && payload.starts_with(&DELIVER) {
        // The library refuses a truncated frame, which only the broker can send.
        let _ = mask_names(payload);
    } else if kind == FRAME_HEADER
        && let Some((content, properties)) = payload.split_at_checked(CONTENT_PREFIX)
        && (properties.len() > PROPERTIES_BYTES_MAX
            || !parse_properties(properties).is_ok_and(|(rest, _)| rest.is_empty()))
    {
        let mut bare = BytesMut::from([kind, high, low].as_slice());
        bare.put_u32(CONTENT_PREFIX as u32 + 2);
        bare.put_slice(content);
        bare.put_slice(&[0, 0, FRAME_END]);
        return Some(bare);
    }
    Some(frame)
}

/// Replaces what is not ASCII in a delivery's consumer tag, exchange and routing key.
fn mask_names(mut rest: &mut [u8]) -> Option<()> {
    // The delivery tag and a flag precede the exchange.
    for skipped in [DELIVER.len(), 9, 0] {
        let (length, tail) = rest.get_mut(skipped..)?.split_first_mut()?;
        let (name, tail) = tail.split_at_mut_checked(usize::from(*length))?;
        name.iter_mut().filter(|byte| !byte.is_ascii()).for_each(|byte| *byte = b'?');
        rest = tail;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::any, prop_assert, proptest};

    fn repaired(kind: u8, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        let mut input = BytesMut::from(&[&[kind, 0, 1][..], &length, payload].concat()[..]);
        assert_eq!(take(&mut input), None, "the frame's end is missing");
        input.put_u8(FRAME_END);
        let frame = take(&mut input).unwrap();
        assert_eq!(take(&mut frame.clone()), Some(frame.clone()), "the result is one valid frame");
        frame[PREFIX..frame.len() - 1].to_vec()
    }

    #[test]
    fn only_what_is_not_text_is_changed() {
        let header = |properties: &[u8]| [&[7; CONTENT_PREFIX], properties].concat();
        assert_eq!(repaired(FRAME_HEADER, &header(b"\x04\0\x02id")), header(b"\x04\0\x02id"));
        assert_eq!(repaired(FRAME_HEADER, &header(b"\x04\0\x02\xff\xfe")), header(b"\0\0"));
        let deliver = |key| [&DELIVER[..], b"\x01t", &[0xff; 9], b"\x01x\x01", &[key]].concat();
        assert_eq!(repaired(FRAME_METHOD, &deliver(0xff)), deliver(b'?'));
    }

    proptest! {
        #[test]
        fn any_properties_become_readable(bytes in vec(any::<u8>(), CONTENT_PREFIX..80)) {
            let header = repaired(FRAME_HEADER, &bytes);
            prop_assert!(parse_properties(&header[CONTENT_PREFIX..]).is_ok());
            repaired(FRAME_METHOD, &[&DELIVER[..], &bytes].concat());
        }
    }
}
