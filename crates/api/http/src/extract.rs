//! Extractors whose rejections are problems that name the parameter or field at fault.

use crate::ApiError;
use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, FromRequestParts, MatchedPath, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use kanjo_api::spreadsheet::BYTE_ORDER_MARK;
use kanjo_types::json;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use serde::de::DeserializeOwned;
use std::error::Error;
use std::time::Duration;

/// Request header: repeats of a request with the same value have no further effect.
pub const KEY_HEADER: &str = "Idempotency-Key";
/// Maximum length of an idempotency key, in bytes.
pub const KEY_BYTES_MAX: usize = 255;
/// Timeout for receiving a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum [memory for parsing](json::decoded_bytes) a JSON body, in bytes.
pub const JSON_DECODED_BYTES_MAX: usize = 48 << 20;
/// Maximum length of the path and of the reason in an error, which quote the request, in bytes.
const QUOTE_BYTES_MAX: usize = 4_096;

/// The path parameters.
#[derive(Debug)]
pub struct Path<T>(pub T);

/// The query parameters.
#[derive(Debug)]
pub struct Query<T>(pub T);

/// A request body that is a JSON object, within the router's `DefaultBodyLimit`. `T` should have
/// `#[serde(deny_unknown_fields)]`.
#[derive(Debug)]
pub struct JsonBody<T>(pub T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let rejection = match axum::extract::Path::from_request_parts(parts, state).await {
            Ok(axum::extract::Path(value)) => return Ok(Self(value)),
            Err(rejection) => rejection,
        };
        // A rejection does not always name its parameter, but most paths have only one.
        let pattern = parts.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
        let names = pattern.split('/').filter_map(|it| it.strip_prefix('{')?.strip_suffix('}'));
        let field = if let [only] = names.collect::<Vec<_>>()[..] { only } else { "path" };
        Err(ApiError::bad_request(rejection.body_text(), field))
    }
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let extracted = axum::extract::Query::try_from_uri(&parts.uri);
        extracted.map(|query| Self(query.0)).map_err(|rejection| {
            let mut causes = std::iter::successors(rejection.source(), |it| (*it).source());
            type QueryError = serde_path_to_error::Error<serde::de::value::Error>;
            match causes.find_map(|cause| cause.downcast_ref::<QueryError>()) {
                Some(error) => invalid(error, "query"),
                None => ApiError::bad_request(rejection.body_text(), "query"),
            }
        })
    }
}

/// Describes a value that cannot be deserialized. `whole` is the field if no part is at fault.
fn invalid<E: Error>(error: &serde_path_to_error::Error<E>, whole: &str) -> ApiError {
    let [path, reason] = [error.path().to_string(), error.inner().to_string()].map(|mut text| {
        text.truncate(text.floor_char_boundary(QUOTE_BYTES_MAX));
        text
    });
    let field = if matches!(&*path, "." | "?") { whole } else { &path };
    ApiError::bad_request(format!("Invalid {field}: {}.", reason.trim_end_matches('.')), field)
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        require_json(request.headers())?;
        let bytes = Bytes::from_request(request, state).await.map_err(|rejection| {
            let status = rejection.status();
            let is_too_large = status == StatusCode::PAYLOAD_TOO_LARGE;
            let code = if is_too_large { Refusal::TooLarge.code() } else { "bad_request" };
            ApiError::new(status, code, rejection.body_text()).field("body")
        })?;
        parse_json(&bytes).map(Self)
    }
}

/// Checks that a request says that its body is JSON.
///
/// # Errors
/// `unsupported_media_type`.
pub fn require_json(headers: &axum::http::HeaderMap) -> Result<(), ApiError> {
    let sent = headers.get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let essence = sent.and_then(|sent| sent.split(';').next()).map(str::trim);
    if !essence.is_some_and(|it| it.eq_ignore_ascii_case("application/json")) {
        let detail = "Send the body as JSON, with the header 'Content-Type: application/json'.";
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        let error = ApiError::new(status, "unsupported_media_type", detail);
        return Err(error.field("content-type"));
    }
    Ok(())
}

/// Returns the memory that parsing a JSON body takes, in bytes.
///
/// # Errors
/// Returns a 413 if that is more than [`JSON_DECODED_BYTES_MAX`].
pub fn measure_json(bytes: &[u8]) -> Result<usize, ApiError> {
    match json::decoded_bytes(bytes) {
        decoded @ ..=JSON_DECODED_BYTES_MAX => Ok(decoded),
        _ => Err(RefusalError::new(Refusal::TooLarge, "body: at most 48 MiB decoded").into()),
    }
}

/// Parses a request body that must be a JSON object.
///
/// # Errors
/// Returns a 400 whose field is the path of the invalid value, such as `items[2].amount`, or the
/// error of [`measure_json`].
pub fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    // RFC 8259 lets a parser ignore the mark, which an editor may have put into a request's file.
    let bytes = bytes.strip_prefix(BYTE_ORDER_MARK.as_bytes()).unwrap_or(bytes);
    // Serde would also read a struct from an array of its fields.
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return Err(ApiError::bad_request("The body must be a JSON object.", "body"));
    }
    measure_json(bytes)?;
    let mut json = serde_json::Deserializer::from_slice(bytes);
    let value = serde_path_to_error::deserialize(&mut json).map_err(|it| invalid(&it, "body"))?;
    json.end().map_err(|it| ApiError::bad_request(format!("Invalid body: {it}."), "body"))?;
    Ok(value)
}

/// Returns the value of [`KEY_HEADER`], if the request has one.
///
/// # Errors
/// Returns a 400 if it is repeated or invalid.
pub fn idempotency_key(headers: &HeaderMap) -> Result<Option<&str>, ApiError> {
    let mut values = headers.get_all(KEY_HEADER).iter();
    let Some(value) = values.next() else { return Ok(None) };
    let is_valid = |key: &&str| {
        let is_visible = key.bytes().all(|byte| byte.is_ascii_graphic());
        is_visible && (1..=KEY_BYTES_MAX).contains(&key.len()) && values.next().is_none()
    };
    let detail = "Send one Idempotency-Key of 1 to 255 visible ASCII characters, such as a UUID.";
    value
        .to_str()
        .ok()
        .filter(is_valid)
        .map(Some)
        .ok_or_else(|| ApiError::bad_request(detail, KEY_HEADER))
}

/// Receives a body of at most `bytes_max`, which is a multiple of 1 KiB.
///
/// # Errors
/// Returns a 408 if it takes too long, and a 413 if it is too large.
pub async fn read_body(body: Body, bytes_max: usize) -> Result<Bytes, ApiError> {
    let read = tokio::time::timeout(BODY_TIMEOUT, axum::body::to_bytes(body, bytes_max));
    let read = read.await.map_err(|_| {
        let detail = "The body took too long to arrive; nothing was executed.";
        ApiError::new(StatusCode::REQUEST_TIMEOUT, "request_timeout", detail)
    })?;
    let field = || format!("body: at most {} KiB", bytes_max >> 10);
    read.map_err(|_| RefusalError::new(Refusal::TooLarge, field()).into())
}

/// Returns the number in the header `name`, or `None` if it is missing or holds anything else.
#[must_use]
pub fn number_in<T: std::str::FromStr>(headers: &HeaderMap, name: &str) -> Option<T> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// Returns the number in the request header `name`, if there is such a header.
///
/// # Errors
/// Returns a 400 if it holds anything else.
pub fn number_in_header(headers: &HeaderMap, name: &str) -> Result<Option<u64>, ApiError> {
    let invalid = || ApiError::bad_request("It must be a number.", name);
    headers.contains_key(name).then(|| number_in(headers, name).ok_or_else(invalid)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn a_json_error_names_the_field() {
        let parse = |text: &str| parse_json::<BTreeMap<String, Vec<u8>>>(text.as_bytes());
        assert_eq!(parse(r#" {"items": [1, 2]} "#).unwrap()["items"], [1, 2]);
        assert_eq!(parse("\u{feff}{\"items\": [3]}").unwrap()["items"], [3]);
        for (text, field) in
            [(r#"{"items": [1, 256]}"#, "items[1]"), ("{} {}", "body"), ("", "body")]
        {
            assert_eq!(parse(text).unwrap_err().body.field.as_deref(), Some(field), "{text}");
        }
        assert!(parse_json::<serde_json::Value>(b"[]").is_err());
    }

    #[test]
    fn an_idempotency_key_is_one_visible_value_of_bounded_length() {
        let length = |values: &[&str]| {
            let pair =
                |value: &&str| (KEY_HEADER.parse().unwrap(), value.as_bytes().try_into().unwrap());
            idempotency_key(&values.iter().map(pair).collect()).map(|key| key.map(str::len))
        };
        assert_eq!(length(&[]).unwrap(), None);
        assert_eq!(length(&[&"k".repeat(255)]).unwrap(), Some(255));
        for values in [&[""][..], &["a b"], &["é"], &["a", "a"], &[&"k".repeat(256)]] {
            assert_eq!(length(values).unwrap_err().body.status, 400, "{values:?}");
        }
    }

    #[tokio::test]
    async fn a_body_over_the_limit_is_refused() {
        assert_eq!(read_body(vec![0; 1024].into(), 1024).await.unwrap().len(), 1024);
        assert_eq!(read_body(vec![0; 1025].into(), 1024).await.unwrap_err().body.status, 413);
    }
}
