//! Replication of credentials: a server pulls another's changes and merges them into its own set.
//!
//! Members pull from each other, and a gateway from one node. Nothing flows back from a gateway, so
//! a compromised one can neither create nor revoke a credential. It passes a client's change on to
//! a node with that client's own key.

use crate::nodes::{Directory as _, Nodes};
use crate::server::Gateway;
use crate::upstream::{Upstream, UpstreamError};
use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use kanjo_auth::routes::CREDENTIAL_CHANGES_PATH;
use kanjo_auth::{AdminKey, Changes, Cursor, Gate, SET_BYTES_MAX};
use kanjo_http::ApiError;
use kanjo_http::server::read_submission;
use kanjo_limits::Caller;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Interval between a gateway's polls.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for one page of changes.
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a change at a node, which waits for the other members twice.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// Merges all changes of the server `origin` after `cursor`, and returns the position after them.
/// `fetch` returns a page as JSON. Returns `None` if a page is missing or invalid.
pub async fn pull<F: Future<Output = Option<Bytes>>>(
    gate: &Arc<Gate>,
    origin: &str,
    mut cursor: Cursor,
    fetch: impl Fn(Cursor) -> F,
) -> Option<Cursor> {
    // One merge for all pages, because each merge rewrites the server's file.
    let (mut copies, mut bytes, mut has_more) = (Vec::new(), 0, true);
    while has_more && bytes < 2 * SET_BYTES_MAX {
        let json = fetch(cursor).await?;
        let page: Changes = serde_json::from_slice(&json).ok()?;
        if page.has_more && page.credentials.is_empty() {
            return None;
        }
        (cursor, has_more, bytes) = (page.cursor, page.has_more, bytes + json.len());
        copies.extend(page.credentials);
    }
    if !copies.is_empty() {
        let (gate, name) = (gate.clone(), origin.to_owned());
        let merged = tokio::task::spawn_blocking(move || gate.merge_credentials(&name, copies));
        if let Err(error) = merged.await.ok()? {
            tracing::error!(origin, %error, "cannot take over all of a server's credentials");
        }
    }
    Some(cursor)
}

async fn pull_from(upstream: &Upstream, node: &str, cursor: Cursor) -> Option<Cursor> {
    let fetch = |Cursor { run, change }| async move {
        let url = format!("{node}{CREDENTIAL_CHANGES_PATH}?run={run}&change={change}");
        let deadline = Instant::now() + PAGE_TIMEOUT;
        let sent =
            upstream.send_buffered(Method::GET, &url, HeaderMap::new(), Bytes::new(), deadline);
        sent.await.ok().filter(|it| it.status == StatusCode::OK).map(|it| it.body)
    };
    pull(&upstream.gate, node, cursor, fetch).await
}

/// Returns the nodes to ask, the leader first.
fn candidates(nodes: &Nodes) -> Vec<Arc<str>> {
    let leader = nodes.leader();
    let others = nodes.urls().into_iter().filter(|url| Some(url) != leader.as_ref());
    leader.clone().into_iter().chain(others).collect()
}

impl Gateway {
    /// Merges the changes of `node`, and returns whether it has answered.
    async fn pull_credentials(&self, node: &str) -> bool {
        let cursor = *self.credential_cursor.lock();
        let pulled = pull_from(&self.forwarder.upstream, node, cursor).await;
        pulled.map(|cursor| *self.credential_cursor.lock() = cursor).is_some()
    }
}

/// Keeps the gateway's credentials current until the future is dropped.
pub(crate) async fn follow(gateway: Arc<Gateway>) {
    // A gateway without a key serves only anonymous clients.
    while gateway.gate.service_header().is_some() {
        for node in candidates(&gateway.nodes) {
            if gateway.pull_credentials(&node).await {
                break;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Passes the creation or revocation of a credential on to a node. The change holds at this
/// gateway by the time that the client has the response.
pub(crate) async fn change(
    State(gateway): State<Arc<Gateway>>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let Some(AdminKey(key)) = parts.extensions.get().cloned() else {
        let message = "A gateway cannot present a client's certificate to a node. Use an API key, \
            or send this request to a node.";
        let error = ApiError::new(StatusCode::FORBIDDEN, "forbidden", message);
        return error.field("authorization").into_response();
    };
    let (body, _permit) = match read_submission(&caller, &parts, body).await {
        Ok(read) => read,
        Err(refused) => return refused,
    };
    let mut headers = HeaderMap::from_iter([(header::AUTHORIZATION, key)]);
    let media_type = parts.headers.get(header::CONTENT_TYPE).cloned();
    headers.extend(media_type.map(|it| (header::CONTENT_TYPE, it)));
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let (upstream, deadline) = (&gateway.forwarder.upstream, Instant::now() + CHANGE_TIMEOUT);
    for node in candidates(&gateway.nodes) {
        let url = format!("{node}{path}");
        match upstream
            .send_buffered(Method::POST, &url, headers.clone(), body.clone(), deadline)
            .await
        {
            Ok(response) => {
                gateway.pull_credentials(&node).await;
                let headers = crate::read::strip_hop_by_hop(&response.headers);
                return (response.status, headers, response.body).into_response();
            }
            Err(UpstreamError::NotSent(_)) => {}
            Err(UpstreamError::Lost(_)) => {
                let message = "The node did not answer. List the credentials to see the outcome.";
                let error = ApiError::new(StatusCode::GATEWAY_TIMEOUT, "outcome_unknown", message);
                return error.field("gateway").into_response();
            }
        }
    }
    crate::read::no_node_response()
}
