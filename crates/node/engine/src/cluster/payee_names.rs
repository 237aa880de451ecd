//! The exchange of [payee names](kanjo_node_data::query::payee_names) between executors.
//!
//! A name proves itself against the ledger, so it needs no consensus. It is sent to all executors
//! when it is published, and one that has missed it asks the others when a client wants it. Members
//! also [compare](synchronize) all their names, so that a new disk gets them without a client.

use crate::cluster::ClusterState;
use crate::cluster::error::RequestError;
use crate::cluster::state::is_removed;
use bytes::Bytes;
use futures_util::future::join_all;
use kanjo_api::payee_name::PayeeNameOpening;
use kanjo_node_data::query::payee_names::PayeeNames;
use kanjo_transport::bus::Topic;
use kanjo_types::{Hash, UserId};
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(2);
/// The time that a peer has to read all its files.
const DIGESTS_TIMEOUT: Duration = Duration::from_secs(30);

/// A request on [`Topic::PayeeNames`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
enum Request {
    /// The receiver stores `published`, and returns the name that it then has, or null.
    Name { user: UserId, published: Option<PayeeNameOpening> },
    /// The receiver returns the digests of its groups.
    Digests,
    /// The receiver returns the file of a group.
    Group(u8),
}

impl Request {
    fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }
}

/// Returns the numbers and names of the other executors.
fn executors(cluster: &ClusterState) -> Vec<(u16, String)> {
    let membership = cluster.membership();
    let others = membership.numbered().filter(|(number, _)| *number != cluster.me);
    let others = others.filter(|(_, it)| it.executes() && !is_removed(it));
    others.map(|(number, it)| (number, it.certificate.name.clone())).collect()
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
    let request = serde_json::from_slice(&body)?;
    let response = tokio::task::spawn_blocking(move || match request {
        Request::Name { user, published } => {
            published.map(|opening| names.put(&opening)).transpose()?;
            Ok(serde_json::to_vec(&names.get(user)?)?)
        }
        Request::Digests => Ok(serde_json::to_vec(&names.digests()?)?),
        Request::Group(group) => names.read(group).map(String::into_bytes),
    });
    Ok(response.await?.map_err(RequestError::PayeeNames)?.into())
}

/// Gives `published` to every other executor, and returns the name of each with the payee name that
/// it has for `user`. Those are not verified yet.
pub async fn exchange(
    cluster: &ClusterState,
    user: UserId,
    published: Option<PayeeNameOpening>,
) -> Vec<(String, Option<PayeeNameOpening>)> {
    let body = &Request::Name { user, published }.encode();
    let call = |(number, name)| async move {
        let answer = cluster.bus.call(number, Topic::PayeeNames, body.clone(), TIMEOUT).await;
        (name, answer.ok().and_then(|it| serde_json::from_slice(&it).ok()))
    };
    join_all(executors(cluster).into_iter().map(call)).await
}

/// Copies the names that this member lacks from the executors that it can reach. Returns whether
/// that has worked for all of them, and there was one or this is the only executor.
///
/// The member's ledger must be up to date, since it decides which names are stored.
pub async fn synchronize(cluster: &ClusterState, names: &Arc<PayeeNames>) -> bool {
    let (peers, reachable) = (executors(cluster), cluster.reachable());
    let mut is_complete = peers.is_empty() || peers.iter().any(|it| reachable.contains(&it.0));
    for (peer, name) in peers.iter().filter(|it| reachable.contains(&it.0)) {
        if let Err(error) = copy_from(cluster, names, *peer).await {
            tracing::debug!(member = name, %error, "cannot copy a member's payee names");
            is_complete = false;
        }
    }
    names.is_incomplete.store(false, Ordering::Relaxed);
    names.is_synchronized.fetch_or(is_complete, Ordering::Relaxed);
    is_complete
}

async fn copy_from(cluster: &ClusterState, names: &Arc<PayeeNames>, peer: u16) -> io::Result<()> {
    let call = async |request: Request| {
        let call = cluster.bus.call(peer, Topic::PayeeNames, request.encode(), DIGESTS_TIMEOUT);
        call.await.map_err(io::Error::other)
    };
    let theirs: Vec<Hash> = serde_json::from_slice(&call(Request::Digests).await?)?;
    let store = names.clone();
    let own = tokio::task::spawn_blocking(move || store.digests()).await??;
    for (group, (own, theirs)) in (0..=u8::MAX).zip(own.into_iter().zip(theirs)) {
        if own != theirs {
            let is_first = !names.is_synchronized.load(Ordering::Relaxed);
            names.is_incomplete.store(is_first, Ordering::Relaxed);
            let (text, store) = (call(Request::Group(group)).await?, names.clone());
            let merge = move || store.merge(group, &String::from_utf8_lossy(&text));
            tokio::task::spawn_blocking(merge).await??;
        }
    }
    Ok(())
}
