//! Wire formats of submissions: parses requests and node responses, and builds client responses.

use crate::route::NodeResponse;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kanjo_api::{BINARY_MEDIA_TYPE, BatchSubmitResponse, ErrorBody, SubmitOutcome, frames};
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::decode_signed;
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{TransactionId, codec};

const JSON: &str = "application/json";

/// The encodings of a request and of its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WireFormat {
    /// One transaction as JSON.
    Json,
    /// Binary frames, with a binary response.
    Frames,
    /// Binary frames, with a JSON response.
    FramesToJson,
    /// An unsupported media type, which nodes refuse.
    Other,
}

impl WireFormat {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let media_type = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let sent = media_type(header::CONTENT_TYPE).unwrap_or("");
        if sent.starts_with(BINARY_MEDIA_TYPE) {
            let accepted = media_type(header::ACCEPT).unwrap_or("");
            return if accepted.contains(JSON) { Self::FramesToJson } else { Self::Frames };
        }
        if sent.starts_with(JSON) { Self::Json } else { Self::Other }
    }

    /// Returns the number of outcomes to expect in the response. A malformed sequence of frames has
    /// none, because nodes refuse it as a whole.
    pub(crate) fn count(self, body: &[u8]) -> usize {
        match self {
            Self::Json => 1,
            Self::Frames | Self::FramesToJson => frames::split(body).map_or(0, |all| all.len()),
            Self::Other => 0,
        }
    }

    /// Returns the ids of the transactions at `positions`, which must be ascending. Skips
    /// transactions that cannot be decoded, since they cannot have been recorded.
    pub(crate) fn ids(self, body: &[u8], positions: &[usize]) -> Vec<(usize, TransactionId)> {
        match self {
            Self::Json => {
                let signed = serde_json::from_slice::<SignedTransaction>(body);
                let id = signed.ok().map(|signed| signed.body.id());
                positions.first().copied().zip(id).into_iter().collect()
            }
            Self::Frames | Self::FramesToJson => {
                let ranges = frames::split(body).unwrap_or_default();
                let id = |at: &usize| {
                    let raw = body.get(ranges.get(*at)?.clone())?;
                    decode_signed(raw).ok().map(|(_, id)| (*at, id))
                };
                positions.iter().filter_map(id).collect()
            }
            Self::Other => Vec::new(),
        }
    }
}

/// A fully buffered response from a node.
#[derive(Debug, Clone)]
pub(crate) struct BufferedResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl BufferedResponse {
    /// Interprets the response. Returns `None` if it leaves the outcome of the request unknown.
    pub(crate) fn read(&self, form: WireFormat, count: usize) -> Option<NodeResponse> {
        if self.status == StatusCode::OK {
            return self.outcomes(form).map(NodeResponse::Outcomes);
        }
        let error: ErrorBody = serde_json::from_slice(&self.body).ok()?;
        let refusal = Refusal::ALL.iter().copied().find(|refusal| refusal.code() == error.code);
        match (form, refusal) {
            // `too_large` is permanent, whether it refers to one transaction or to the request.
            (_, Some(refusal)) if crate::route::is_permanent_refusal(refusal) => {
                Some(NodeResponse::Invalid)
            }
            (WireFormat::Json, Some(refusal)) if !refuses_whole_request(refusal) && count == 1 => {
                let field = error.field.unwrap_or_default();
                Some(NodeResponse::Outcomes(vec![SubmitOutcome::Refused { refusal, field }]))
            }
            (_, Some(refusal)) => Some(NodeResponse::NotAccepted(refusal)),
            // The node is a witness, which accepts no submissions.
            (_, None) if self.status == StatusCode::MISDIRECTED_REQUEST => {
                Some(NodeResponse::NotAccepted(Refusal::NoLeader))
            }
            // A limit says nothing about an earlier attempt, which may have been recorded.
            (_, None) if self.status == StatusCode::TOO_MANY_REQUESTS => {
                Some(NodeResponse::NotAccepted(Refusal::Overloaded))
            }
            (_, None) if self.status.is_client_error() => Some(NodeResponse::Invalid),
            (_, None) => None,
        }
    }

    /// Returns whether the node's access control refused the request.
    pub(crate) fn is_denial(&self) -> bool {
        let is_forbidden = || {
            let error = serde_json::from_slice::<ErrorBody>(&self.body);
            error.is_ok_and(|error| matches!(&*error.code, "forbidden" | "host_not_allowed"))
        };
        self.status == StatusCode::UNAUTHORIZED
            || self.status == StatusCode::FORBIDDEN && is_forbidden()
    }

    fn outcomes(&self, form: WireFormat) -> Option<Vec<SubmitOutcome>> {
        match form {
            WireFormat::Json => {
                serde_json::from_slice(&self.body).ok().map(|outcome| vec![outcome])
            }
            WireFormat::Frames => {
                let answer = codec::from_bytes::<BatchSubmitResponse>(&self.body).ok();
                answer.map(|answer| answer.outcomes)
            }
            WireFormat::FramesToJson => {
                let answer = serde_json::from_slice::<BatchSubmitResponse>(&self.body).ok();
                answer.map(|answer| answer.outcomes)
            }
            WireFormat::Other => None,
        }
    }
}

/// Returns `true` if the node refused without looking at the transaction.
fn refuses_whole_request(refusal: Refusal) -> bool {
    matches!(
        refusal,
        Refusal::Overloaded | Refusal::StorageFull | Refusal::Stopping | Refusal::NoLeader
    )
}

/// Returns the highest block height in `outcomes`, or 0 if none is recorded.
pub(crate) fn height_of(outcomes: &[SubmitOutcome]) -> u64 {
    let height = |outcome: &SubmitOutcome| match outcome {
        SubmitOutcome::Recorded { height, .. } => *height,
        SubmitOutcome::Refused { .. } => 0,
    };
    outcomes.iter().map(height).max().unwrap_or(0)
}

/// Encodes outcomes in the format that the client requested.
pub(crate) fn outcomes_response(form: WireFormat, outcomes: Vec<SubmitOutcome>) -> Response {
    match form {
        WireFormat::Frames => {
            let bytes = codec::to_bytes(&BatchSubmitResponse { outcomes });
            ([(header::CONTENT_TYPE, BINARY_MEDIA_TYPE)], bytes).into_response()
        }
        WireFormat::FramesToJson => axum::Json(BatchSubmitResponse { outcomes }).into_response(),
        WireFormat::Json | WireFormat::Other => match outcomes.into_iter().next() {
            Some(outcome) => axum::Json(outcome).into_response(),
            None => unknown_response(),
        },
    }
}

/// Builds an error response of the gateway, in the same format as a node's.
pub(crate) fn error_response(
    status: StatusCode,
    code: &str,
    message: &str,
    field: &str,
) -> Response {
    let body = ErrorBody {
        code: code.to_owned(),
        message: message.to_owned(),
        field: Some(field.to_owned()),
    };
    let mut response = (status, axum::Json(body)).into_response();
    if matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
        let headers = response.headers_mut();
        headers.insert(header::RETRY_AFTER, header::HeaderValue::from_static("1"));
    }
    response
}

/// Builds the response for a request of which nothing was accepted.
pub(crate) fn refusal_response(refusal: Refusal) -> Response {
    let status = match refusal {
        Refusal::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Refusal::Overloaded => StatusCode::TOO_MANY_REQUESTS,
        Refusal::StorageFull => StatusCode::INSUFFICIENT_STORAGE,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    error_response(status, refusal.code(), refusal.message(), "node")
}

/// Builds the response for a submission that was still in doubt at the deadline.
pub(crate) fn unknown_response() -> Response {
    let message = "No node reported the outcome in time. The transaction may or may not be recorded: \
        resend the same transaction, which is safe, or look it up by its id.";
    error_response(StatusCode::GATEWAY_TIMEOUT, "outcome_unknown", message, "node")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_with(status: u16, code: &str) -> BufferedResponse {
        let error = ErrorBody { code: code.to_owned(), message: String::new(), field: None };
        BufferedResponse {
            status: StatusCode::from_u16(status).expect("a status"),
            headers: HeaderMap::new(),
            body: serde_json::to_vec(&error).expect("json").into(),
        }
    }

    #[test]
    fn refusals_are_distinguished_from_unknown_outcomes() {
        let read = |form, status, code| error_with(status, code).read(form, 1);
        assert_eq!(
            read(WireFormat::Json, 503, "no_leader"),
            Some(NodeResponse::NotAccepted(Refusal::NoLeader))
        );
        assert_eq!(read(WireFormat::Frames, 400, "malformed"), Some(NodeResponse::Invalid));
        assert_eq!(
            read(WireFormat::Frames, 415, "unsupported_media_type"),
            Some(NodeResponse::Invalid)
        );
        assert_eq!(
            read(WireFormat::Frames, 429, "rate_limited"),
            Some(NodeResponse::NotAccepted(Refusal::Overloaded))
        );
        assert_eq!(read(WireFormat::Json, 503, "outcome_unknown"), None);
        assert_eq!(read(WireFormat::Json, 500, "damaged_data"), None);
        let used = SubmitOutcome::Refused { refusal: Refusal::AlreadyUsed, field: String::new() };
        assert_eq!(
            read(WireFormat::Json, 409, "already_used"),
            Some(NodeResponse::Outcomes(vec![used]))
        );
        let mut foreign = error_with(502, "");
        foreign.body = Bytes::from_static(b"<html>bad gateway</html>");
        assert_eq!(foreign.read(WireFormat::Json, 1), None);
    }
}
