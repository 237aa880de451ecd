//! The exchange of [payee names](kanjo_node_data::query::payee_names) between executors.
//!
//! A name proves itself against the ledger, so it needs no consensus. It is sent to all executors
//! when it is published, and one that has missed it asks the others when a client wants it.

use crate::cluster::ClusterState;
use crate::cluster::error::RequestError;
use crate::cluster::state::is_removed;
use bytes::Bytes;
use futures_util::future::join_all;
use kanjo_api::payee_name::PayeeNameOpening;
use kanjo_node_data::query::payee_names::PayeeNames;
use kanjo_transport::bus::Topic;
use kanjo_types::UserId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(2);

/// A request on [`Topic::PayeeNames`]. The response is the name that the receiver then has, or
/// null.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    user: UserId,
    /// A name for the receiver to store.
    published: Option<PayeeNameOpening>,
}

/// Serves a peer's request.
pub(crate) async fn answer(
    cluster: Arc<ClusterState>,
    names: Arc<PayeeNames>,
    from: u16,
    body: Bytes,
) -> Result<Bytes, RequestError> {
    cluster
        .membership()
        .member(from)
        .filter(|it| !is_removed(it))
        .ok_or(RequestError::NotAMember)?;
    let Request { user, published } = serde_json::from_slice(&body)?;
    let stored = tokio::task::spawn_blocking(move || {
        published.map(|opening| names.put(&opening)).transpose()?;
        names.get(user)
    });
    Ok(serde_json::to_vec(&stored.await?.map_err(RequestError::PayeeNames)?)?.into())
}

/// Gives `published` to every other executor, and returns the name of each with the payee name that
/// it has for `user`. Those are not verified yet.
pub async fn exchange(
    cluster: &ClusterState,
    user: UserId,
    published: Option<PayeeNameOpening>,
) -> Vec<(String, Option<PayeeNameOpening>)> {
    let body = Bytes::from(serde_json::to_vec(&Request { user, published }).unwrap_or_default());
    let membership = cluster.membership();
    let mut calls = Vec::new();
    for (number, member) in membership.numbered() {
        if number != cluster.me && member.executes() && !is_removed(member) {
            let name = member.certificate.name.clone();
            let body = body.clone();
            calls.push(async move {
                let answer = cluster.bus.call(number, Topic::PayeeNames, body, TIMEOUT).await;
                (name, answer.ok().and_then(|it| serde_json::from_slice(&it).ok()))
            });
        }
    }
    join_all(calls).await
}
