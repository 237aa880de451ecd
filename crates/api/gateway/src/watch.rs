//! Leader discovery: polls all nodes every second, or every 250 ms while no leader is known or no
//! node is ready.

use crate::nodes::{Directory, Leader, NodeHealth, Nodes};
use crate::upstream::{Upstream, UpstreamError};
use axum::http::{HeaderMap, Method, StatusCode};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Poll interval while the leader is known.
const KNOWN_INTERVAL: Duration = Duration::from_secs(1);
/// Poll interval while no leader is known.
const UNKNOWN_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for one node's response.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval for checking, between polls, whether the leader is still known.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The part of `/v1/cluster` that a gateway needs.
#[derive(Debug, Deserialize)]
struct Cluster {
    member: u16,
    role: String,
    not_ready: Option<serde::de::IgnoredAny>,
    term: u64,
    leader: Option<u16>,
    nodes: Vec<Member>,
}

#[derive(Debug, Deserialize)]
struct Member {
    number: u16,
    kind: String,
    api: String,
}

impl Cluster {
    fn health(self, url: &Arc<str>) -> NodeHealth {
        let leads_alone = self.role == "standalone";
        let of = |number: u16| self.nodes.iter().find(|member| member.number == number);
        let leader = if leads_alone { Some(self.member) } else { self.leader };
        let leader = leader.and_then(|number| {
            let api = match of(number) {
                _ if number == self.member => url.clone(),
                Some(member) => Arc::from(member.api.trim_end_matches('/')),
                None => return None,
            };
            Some(Leader { number, api })
        });
        let is_running = self.role != "stopped";
        NodeHealth {
            is_up: true,
            is_ready: is_running && self.not_ready.is_none(),
            executes: of(self.member).is_none_or(|member| member.kind != "witness"),
            number: Some(self.member),
            term: self.term,
            // A node whose Raft instance has stopped reports a stale leader.
            leader: leader.filter(|_| is_running),
        }
    }
}

/// Polls the nodes until the future is dropped.
pub(crate) async fn watch(nodes: Arc<Nodes>, upstream: Upstream) {
    loop {
        let started = Instant::now();
        // Apply each result as it arrives, so that a hung node does not delay the others.
        let mut round: FuturesUnordered<_> =
            nodes.urls().into_iter().map(|url| poll_node(&upstream, url)).collect();
        while let Some(health) = round.next().await {
            nodes.update(vec![health]);
        }
        loop {
            let is_settled = nodes.leader().is_some() && nodes.healthy() > 0;
            let interval = if is_settled { KNOWN_INTERVAL } else { UNKNOWN_INTERVAL };
            if started.elapsed() >= interval {
                break;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

async fn poll_node(upstream: &Upstream, url: Arc<str>) -> (Arc<str>, NodeHealth) {
    let deadline = Instant::now() + POLL_TIMEOUT;
    let path = format!("{url}/v1/cluster");
    let result =
        upstream.send_buffered(Method::GET, &path, HeaderMap::new(), Bytes::new(), deadline).await;
    let down = NodeHealth { executes: true, ..NodeHealth::default() };
    let health = match result {
        Ok(response) if response.status == StatusCode::OK => {
            match serde_json::from_slice::<Cluster>(&response.body) {
                Ok(cluster) => cluster.health(&url),
                Err(error) => {
                    tracing::warn!(node = &*url, %error, "invalid cluster status response");
                    down
                }
            }
        }
        // A single-node ledger has no cluster endpoint.
        Ok(response) if response.status == StatusCode::NOT_FOUND => NodeHealth {
            is_up: true,
            is_ready: true,
            executes: true,
            number: None,
            term: 0,
            leader: Some(Leader { number: 0, api: url.clone() }),
        },
        Ok(response) if matches!(response.status.as_u16(), 401 | 403) => {
            let error = String::from_utf8_lossy(&response.body);
            tracing::warn!(node = &*url, %error, "the node refuses this gateway");
            down
        }
        Ok(_) => NodeHealth { is_up: true, ..down },
        Err(UpstreamError::NotSent(error) | UpstreamError::Lost(error)) => {
            tracing::debug!(node = &*url, %error, "no response");
            down
        }
    };
    (url, health)
}
