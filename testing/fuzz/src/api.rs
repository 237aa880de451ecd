//! Fuzz targets for the binary formats of the HTTP API.

use crate::binary::decode;
use kanjo_api::{BatchSubmitResponse, frames};
use kanjo_http::submission_stream as stream;

/// Fuzzes the framing of a submit request: the ranges must tile the input, and re-framing them must
/// reproduce it.
pub fn http_frames(data: &[u8]) {
    let Ok(ranges) = frames::split(data) else { return };
    let mut end = 0;
    let mut again = Vec::with_capacity(data.len());
    for range in ranges {
        assert!(end + 4 == range.start && range.start <= range.end, "{range:?} after {end}");
        end = range.end;
        let transaction = data.get(range);
        assert!(transaction.is_some(), "a range lies outside the request");
        frames::append(transaction.unwrap_or_default(), &mut again);
    }
    assert!(end == data.len() && again == data, "re-framing produced a different request");
}

/// Checks that the messages read from a submission stream encode to the bytes that they came from.
fn read_stream<T: borsh::BorshSerialize + borsh::BorshDeserialize>(data: &[u8]) {
    let (mut received, mut again) = (data.into(), Vec::new());
    while let Ok(Some(message)) = stream::take::<T>(&mut received, stream::SUBMIT_BYTES_MAX) {
        stream::append(&message, &mut again);
    }
    assert!([&again[..], &received[..]].concat() == data, "re-encoding changed the stream");
}

/// Fuzzes both directions of a submission stream.
pub fn submission_stream(data: &[u8]) {
    read_stream::<stream::ToNode>(data);
    read_stream::<stream::FromNode>(data);
}

/// Fuzzes the response to a submit request.
pub fn submit_answer(data: &[u8]) {
    let Some(answer) = decode::<BatchSubmitResponse>(data) else { return };
    let text = serde_json::to_string(&answer);
    assert!(text.is_ok(), "a decoded value cannot be serialised");
    let again = serde_json::from_str::<BatchSubmitResponse>(&text.unwrap_or_default());
    assert!(again.is_ok_and(|again| again == answer), "the JSON round trip changed the response");
}
