//! Read path: proxies queries to any executor and streams the responses back.

use crate::server::Gateway;
use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use kanjo_api::dry_run::DRY_RUN_PATH;
use kanjo_api::payee_name::PAYEE_NAMES_PATH;
use kanjo_api::statistics::ACTIVITY_PATH;
use kanjo_api::{AT_LEAST_HEADER, FORWARDED_HEADER};
use kanjo_auth::Principal;
use kanjo_auth::routes::ETHEREUM_PATH;
use kanjo_auth::session::{SESSION_CHECK_PATH, SIGN_UP_PATH};
use kanjo_http::ApiError;
use kanjo_http::extract::number_in;
use kanjo_http::server::read_submission;
use kanjo_limits::Caller;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// A query with a body. It changes nothing, so it can be repeated on another node.
const SQL_QUERY: &str = "/v1/sql/query";
/// The requests with a body that can be repeated on another node. Ethereum's transactions are
/// idempotent.
const REPEATABLE: [&str; 5] =
    [ETHEREUM_PATH, SQL_QUERY, DRY_RUN_PATH, PAYEE_NAMES_PATH, kanjo_auth::shared_settings::PATH];
/// Timeout for receiving the response headers, across all nodes tried.
const RESPONSE_HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval for checking that the node with the in-flight query still responds to polls.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Hop-by-hop headers, which a proxy must not forward.
const HOP_BY_HOP_HEADERS: [&str; 9] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Proxies a query. Fails over to the next node if one does not start to respond.
pub(crate) async fn read(
    State(gateway): State<Arc<Gateway>>,
    Extension(client): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let is_sql = parts.method == Method::POST && parts.uri.path() == SQL_QUERY;
    let has_body = parts.method == Method::POST && REPEATABLE.contains(&parts.uri.path());
    // A sign-up has no body and is idempotent, so it can be sent like a query.
    let is_sign_up = parts.uri.path() == SIGN_UP_PATH;
    if !has_body && !is_sign_up && !matches!(parts.method, Method::GET | Method::HEAD) {
        let message = "A gateway passes on only GET requests and POST /v1/transactions, /v1/sign-up, \
            /v1/dry-runs, /v1/payee-names, /v1/shared-settings, /v1/eth and /v1/sql/query; \
            send other requests directly to a node.";
        let error = ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", message);
        return ([(header::ALLOW, "")], error.field("method")).into_response();
    }
    let read = if has_body {
        read_submission(&caller, &parts, body).await
    } else {
        Ok((Bytes::new(), None))
    };
    let (body, _permit) = match read {
        Ok(read) => read,
        Err(refused) => return refused,
    };
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let mut headers = gateway.query_headers(&parts.headers);
    headers.insert(kanjo_auth::ON_BEHALF_OF_HEADER, client.on_behalf_of());
    if parts.uri.path() == ETHEREUM_PATH {
        headers.insert(FORWARDED_HEADER, HeaderValue::from_static("1"));
    }
    let deadline = Instant::now() + RESPONSE_HEADER_TIMEOUT;
    let mut refused = None;
    let mut gone = None;
    let mut readers = gateway.readers();
    // Only the leader is sure to know a passkey that has just been added.
    let is_session_check = parts.method == Method::HEAD && parts.uri.path() == SESSION_CHECK_PATH;
    if is_session_check || parts.uri.path() == ACTIVITY_PATH {
        let leader = gateway.leader();
        readers.sort_by_key(|node| Some(node) != leader.as_ref());
    }
    let mut untried = readers.len();
    for (position, node) in readers.into_iter().enumerate() {
        untried -= 1;
        if position > 0 {
            gateway.counts.failovers.fetch_add(1, Ordering::Relaxed);
        }
        let method = parts.method.clone();
        let url = format!("{node}{path}");
        let asked =
            gateway.forwarder.upstream.send(method, &url, headers.clone(), body.clone(), deadline);
        // A node that is cut off from the gateway neither responds nor closes the connection.
        let replaced = async {
            tokio::time::sleep(HEALTH_CHECK_INTERVAL).await;
            while !gateway.nodes.has_better_than(&node) {
                tokio::time::sleep(HEALTH_CHECK_INTERVAL).await;
            }
        };
        let answer = tokio::select! {
            answer = asked => answer,
            () = replaced, if untried > 0 => continue,
        };
        match answer {
            Ok(response) if is_temporary(response.status()) => refused = Some(response),
            // Another node's index may reach further back.
            Ok(response) if response.status() == StatusCode::GONE => gone = gone.or(Some(response)),
            // Not every node has a SQL server. One that has and is unavailable says more.
            Ok(response) if is_sql && response.status() == StatusCode::NOT_FOUND => {
                refused.get_or_insert(response);
            }
            Ok(response) => {
                gateway.forwarder.upstream.note_height(least_height(response.headers()));
                return stream(response);
            }
            Err(error) => {
                tracing::debug!(node = &*node, %error, "retrying a query on another node");
                gateway.suspect(&node);
            }
        }
    }
    gone.or(refused).map_or_else(no_node_response, stream)
}

/// Returns `true` if the request may succeed on another node.
fn is_temporary(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::MISDIRECTED_REQUEST
            | StatusCode::BAD_GATEWAY
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT
    )
}

pub(crate) fn no_node_response() -> Response {
    let message = "No node is available at the moment; try again shortly.";
    let error = ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "no_node", message);
    error.field("gateway").into_response()
}

impl Gateway {
    /// Builds the upstream headers of a query, including the minimum height that the response must
    /// reflect.
    fn query_headers(&self, from: &HeaderMap) -> HeaderMap {
        let mut headers = strip_hop_by_hop(from);
        headers.remove(header::HOST);
        headers.remove(header::CONTENT_LENGTH);
        let height = self.forwarder.upstream.seen.lock().height.max(least_height(&headers));
        if height > 0 {
            headers.insert(AT_LEAST_HEADER, HeaderValue::from(height));
        }
        headers
    }
}

/// Returns the height that a request requires, or that a response requires of later requests.
fn least_height(headers: &HeaderMap) -> u64 {
    number_in(headers, AT_LEAST_HEADER).unwrap_or(0)
}

pub(crate) fn strip_hop_by_hop(from: &HeaderMap) -> HeaderMap {
    let named = from.get(header::CONNECTION).and_then(|value| value.to_str().ok()).unwrap_or("");
    let is_named = |name: &HeaderName| {
        named.split(',').any(|named| named.trim().eq_ignore_ascii_case(name.as_str()))
    };
    let stays = |name: &HeaderName| !HOP_BY_HOP_HEADERS.contains(&name.as_str()) && !is_named(name);
    let kept = from.iter().filter(|(name, _)| stays(name));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// Streams the response through without buffering, because it may be endless.
fn stream(response: Response<hyper::body::Incoming>) -> Response {
    let (mut parts, body) = response.into_parts();
    parts.headers = strip_hop_by_hop(&parts.headers);
    Response::from_parts(parts, Body::new(body))
}
