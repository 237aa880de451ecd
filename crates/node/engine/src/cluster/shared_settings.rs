//! Anti-entropy for the [shared settings](kanjo_auth::shared_settings) of Wallets Managers.
//!
//! # Invariants
//! - A peer saves the entries of a request before it reads those of its response. Two majorities
//!   overlap, so of two exchanges that succeed, at least one brings back what the other has sent.
//! - Nothing is taken from or given to a removed member.

use crate::cluster::ClusterState;
use crate::cluster::error::RequestError;
use crate::cluster::state::is_removed;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kanjo_auth::shared_settings::{Changes, Entry};
use kanjo_auth::{Gate, now_ms};
use kanjo_transport::bus::Topic;
use kanjo_types::{UserId, codec};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// Timeout of a request, which the peer must save first.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of pages that one exchange takes from a peer: enough for a full store.
const PAGES_MAX: usize = 4_096;

/// A peer's run, and the number of its last change that this member has.
type Cursor = (u64, u64);

/// A request on [`Topic::SharedSettings`]. The response is the peer's run and its [`Changes`].
#[derive(BorshSerialize, BorshDeserialize)]
struct Request {
    entries: Vec<(UserId, Entry)>,
    cursor: Cursor,
}

/// A member's part in replicating the shared settings.
pub struct SettingsSync {
    gate: Arc<Gate>,
    cluster: Arc<ClusterState>,
    cursors: Mutex<BTreeMap<u16, Cursor>>,
}

impl SettingsSync {
    pub(super) fn new(gate: Arc<Gate>, cluster: Arc<ClusterState>) -> Arc<Self> {
        Arc::new(Self { gate, cluster, cursors: Mutex::default() })
    }

    /// Serves a peer's request.
    pub(crate) async fn answer(&self, from: u16, body: &[u8]) -> Result<Bytes, RequestError> {
        let is_member = self.cluster.membership().member(from).is_some_and(|it| !is_removed(it));
        is_member.then_some(()).ok_or(RequestError::NotAMember)?;
        let (Request { entries, cursor }, gate) = (codec::from_bytes(body)?, self.gate.clone());
        spawn_blocking(move || {
            let store = gate.shared_settings();
            if !entries.is_empty() {
                store.merge(entries, now_ms())?;
                store.save()?;
            }
            let seen = if cursor.0 == gate.run() { cursor.1 } else { 0 };
            Ok(codec::to_bytes(&(gate.run(), store.changes(seen, |_, _| true))).into())
        })
        .await?
    }

    /// Sends `entries` to a peer, and merges all its changes. The gate saves them within a second.
    async fn exchange_with(&self, peer: u16, mut entries: Vec<(UserId, Entry)>) -> Option<()> {
        for _ in 0..PAGES_MAX {
            let cursor = self.cursors.lock().get(&peer).copied().unwrap_or_default();
            let body = codec::to_bytes(&Request { entries: std::mem::take(&mut entries), cursor });
            let call = self.cluster.bus.call(peer, Topic::SharedSettings, body.into(), TIMEOUT);
            let (run, page): (u64, Changes) = codec::from_bytes(&call.await.ok()?).ok()?;
            self.gate.shared_settings().merge(page.entries, now_ms()).ok()?;
            self.cursors.lock().insert(peer, (run, page.change));
            if !page.has_more {
                return Some(());
            }
        }
        None
    }

    /// Sends `entries`, which this member has saved, to all others, and merges their changes.
    /// Returns whether a majority of the voters has taken part, as soon as it has.
    pub async fn exchange(self: &Arc<Self>, entries: &[(UserId, Entry)]) -> bool {
        let membership = self.cluster.membership();
        let mut calls = FuturesUnordered::new();
        for (number, member) in membership.numbered().filter(|(_, it)| !is_removed(it)) {
            let (sync, entries, votes) = (self.clone(), entries.to_vec(), member.votes());
            // A task of its own goes on after the majority has answered.
            calls.push(tokio::spawn(async move {
                let is_own = number == sync.cluster.me;
                (is_own || sync.exchange_with(number, entries).await.is_some()) && votes
            }));
        }
        let mut missing = membership.voters().count() / 2 + 1;
        while missing > 0
            && let Some(counts) = calls.next().await
        {
            missing -= usize::from(counts.unwrap_or(false));
        }
        missing == 0
    }
}
