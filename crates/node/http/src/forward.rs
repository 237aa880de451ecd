//! Request forwarding: a follower proxies submissions to the leader, so that clients can use any
//! node. The leader takes those of followers and gateways from a stream.

use super::Api;
use super::limits::caller;
use super::lookup::wait_final;
use axum::body::Body;
use axum::extract::{Extension, State};
use axum::http::HeaderMap;
use axum::response::Response;
use kanjo_api::retry::highest_block;
use kanjo_api::{FORWARDED_HEADER, schema};
use kanjo_auth::{AuthError, Gate, Principal};
use kanjo_gateway::{Directory, ForwardOptions, Forwarder, Reply, Transactions};
use kanjo_http::ApiError;
use kanjo_http::server::Demultiplexer;
use kanjo_node_engine::cluster::ClusterState;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Deadline of a forwarded submission.
const DEADLINE: Duration = Duration::from_secs(30);
/// Maximum time that a response is held until its block is final on this node too.
const LOCAL_FINALITY_WAIT: Duration = Duration::from_secs(2);

/// A directory that gets the leader from this member's Raft state.
struct RaftDirectory(Arc<ClusterState>);

impl Directory for RaftDirectory {
    fn leader(&self) -> Option<Arc<str>> {
        self.0.leader_api()
    }

    /// Returns no readers: receipts are looked up on the leader only.
    fn readers(&self) -> Vec<Arc<str>> {
        Vec::new()
    }

    /// Does nothing: Raft detects leader failures itself.
    fn suspect(&self, _node: &str) {}
}

/// Returns a forwarder to the leader that `cluster` names.
pub(super) fn forwarder(
    cluster: Arc<ClusterState>,
    gate: &Arc<Gate>,
) -> Result<Forwarder, AuthError> {
    let directory = Arc::new(RaftDirectory(cluster));
    let options = ForwardOptions { deadline: DEADLINE, is_node: true };
    Forwarder::new(directory, options, gate.clone())
}

/// Returns whether this node is not the leader and the request has not been forwarded already.
pub(super) fn should_forward(api: &Api, headers: &HeaderMap) -> bool {
    let cluster = api.cluster.as_ref();
    let follows = |cluster: &Arc<ClusterState>| cluster.leading_term.load(Ordering::Acquire) == 0;
    cluster.is_some_and(follows) && !headers.contains_key(FORWARDED_HEADER)
}

/// Forwards a submission to the leader. The response is held briefly until its block is final
/// locally, which gives clients of this node read-your-writes consistency.
pub(super) async fn forward(api: &Api, client: &Principal, transactions: Transactions) -> Reply {
    let no_leader = || ApiError::from(RefusalError::new(Refusal::NoLeader, "node"));
    let forwarder = api.forwarder.as_ref().ok_or_else(no_leader)?;
    let cluster = api.cluster.as_ref().ok_or_else(no_leader)?;
    if cluster.leader_api().is_none() {
        return Err(no_leader());
    }
    let outcomes = forwarder.submit(client, &caller(), transactions).await?;
    let locally_final = wait_final(api, highest_block(&outcomes));
    // The outcome is final whether or not this node has caught up.
    let _ = tokio::time::timeout(LOCAL_FINALITY_WAIT, locally_final).await;
    Ok(outcomes)
}

/// Carries the small submissions of a gateway's or a follower's clients. Both bodies stay open, and
/// are sequences of messages; `spec/format-submission-stream.md` specifies them. Each submission is
/// admitted, limited and logged as a request of its client.
#[utoipa::path(post, path = "/v1/cluster/submissions", tag = "cluster", operation_id = "stream_submissions",
    request_body(content((schema::Binary = "application/octet-stream"))),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "The answers.")))]
pub(super) async fn stream(
    State(api): State<Arc<Api>>,
    Extension(demultiplexer): Extension<Demultiplexer>,
    body: Body,
) -> Result<Response, ApiError> {
    let mut health = api.health.subscribe();
    if !health.borrow().is_running() {
        return Err(RefusalError::new(Refusal::Stopping, "node").into());
    }
    let stopping = async move { drop(health.wait_for(|health| !health.is_running()).await) };
    demultiplexer.serve(&caller(), body, stopping)
}
