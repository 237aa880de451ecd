//! Anti-entropy for the API's credentials: each member pulls the changes of every other.
//!
//! The credentials are a [set that converges](kanjo_auth::Credentials::merge) and no rows of the
//! ledger, so a witness has them too, a restore to an earlier block revives no key, and a
//! revocation needs no leader. `docs/internals/cluster.md#replicated-credentials` has the design.
//!
//! # Invariants
//! - A member serves no data until it has pulled from the leader or from a majority of the voters.
//! - Nothing is taken from or given to a removed member.
//! - A member's key is revoked only once the block that removes it is final.

use crate::cluster::ClusterState;
use crate::cluster::error::RequestError;
use crate::cluster::shared_settings::SettingsSync;
use crate::cluster::state::is_removed;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kanjo_auth::{ApiKey, AuthError, Credential, Cursor, Gate};
use kanjo_node_data::persist::store::BlockStore;
use kanjo_transport::bus::Topic;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::task::JoinHandle;

/// Interval between two rounds of requests.
const INTERVAL: Duration = Duration::from_millis(250);
/// Timeout of a request for changes, and of one that the peer must save first.
const PULL_TIMEOUT: Duration = Duration::from_secs(2);
const PUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// A request on [`Topic::Credentials`]. The response is a page of [`kanjo_auth::Changes`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    /// Copies that the receiver merges and saves before it responds.
    credentials: Vec<Credential>,
    cursor: Cursor,
}

/// The outcome of an exchange with all other members.
pub struct Reach {
    /// Whether a majority of the voters took part, counting this member if it is one.
    pub is_majority: bool,
    /// The names of the members that did not answer.
    pub unreachable: Vec<String>,
}

/// A member's part in replicating the credentials.
pub struct CredentialSync {
    gate: Arc<Gate>,
    cluster: Arc<ClusterState>,
    /// The position up to which this member has each peer's changes.
    cursors: Mutex<BTreeMap<u16, Cursor>>,
    is_current: AtomicBool,
    /// The replication of the shared settings, which live beside the credentials.
    pub settings: Arc<SettingsSync>,
}

impl CredentialSync {
    /// Creates the state of a member that has not compared its credentials with a peer yet.
    pub fn new(gate: Arc<Gate>, cluster: Arc<ClusterState>) -> Self {
        let settings = SettingsSync::new(gate.clone(), cluster.clone());
        let (cursors, is_current) = Default::default();
        Self { gate, cluster, cursors, is_current, settings }
    }

    /// Returns whether this member has learned what was revoked before it started.
    pub fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Acquire)
    }

    /// Serves a peer's request.
    pub(crate) async fn answer(&self, from: u16, body: &[u8]) -> Result<Bytes, RequestError> {
        let membership = self.cluster.membership();
        let peer = membership.member(from).filter(|it| !is_removed(it));
        let origin = peer.ok_or(RequestError::NotAMember)?.certificate.name.clone();
        let (Request { credentials, cursor }, gate) =
            (serde_json::from_slice(body)?, self.gate.clone());
        let changes = tokio::task::spawn_blocking(move || {
            if !credentials.is_empty() {
                gate.merge_credentials(&origin, credentials)?;
            }
            Ok::<_, AuthError>(gate.credential_changes(cursor))
        });
        Ok(serde_json::to_vec(&changes.await??)?.into())
    }

    /// Sends `credentials` to a peer and pulls its changes. Returns whether both have succeeded.
    async fn exchange_with(&self, peer: u16, name: &str, credentials: &[Credential]) -> bool {
        let cursor = self.cursors.lock().get(&peer).copied().unwrap_or_default();
        let fetch = |cursor| async move {
            let request = Request { credentials: credentials.to_vec(), cursor };
            let body = serde_json::to_vec(&request).ok()?.into();
            let timeout = if credentials.is_empty() { PULL_TIMEOUT } else { PUSH_TIMEOUT };
            self.cluster.bus.call(peer, Topic::Credentials, body, timeout).await.ok()
        };
        let pulled = kanjo_gateway::credentials::pull(&self.gate, name, cursor, fetch).await;
        pulled.map(|cursor| self.cursors.lock().insert(peer, cursor)).is_some()
    }

    /// Sends `credentials` to all other members, and pulls their changes.
    pub async fn exchange(&self, credentials: &[Credential]) -> Reach {
        let (membership, me) = (self.cluster.membership(), self.cluster.me);
        let mut calls = FuturesUnordered::new();
        for (number, member) in membership.numbered().filter(|(_, it)| !is_removed(it)) {
            let (name, votes) = (member.certificate.name.clone(), member.votes());
            calls.push(async move {
                let is_reached =
                    number == me || self.exchange_with(number, &name, credentials).await;
                (number, name, votes, is_reached)
            });
        }
        let (mut missing, mut unreachable) = (membership.voters().count() / 2 + 1, Vec::new());
        while let Some((number, name, votes, is_reached)) = calls.next().await {
            if !is_reached {
                unreachable.push(name);
                continue;
            }
            missing = missing.saturating_sub(usize::from(votes));
            if missing == 0 || number != me && self.cluster.live_leader() == Some(number) {
                self.is_current.store(true, Ordering::Release);
            }
        }
        unreachable.sort();
        Reach { is_majority: missing == 0, unreachable }
    }

    /// Revokes the keys of the removed members, and returns this member's own key.
    fn update_keys(
        &self,
        final_height: u64,
        secret: &[u8; 32],
    ) -> Result<Option<(ApiKey, Credential)>, AuthError> {
        let membership = self.cluster.membership();
        let removed = membership.members.iter().filter(|it| is_removed(it));
        let removed: BTreeSet<String> = removed.map(|it| it.certificate.name.clone()).collect();
        if membership.height <= final_height && !removed.is_empty() {
            self.gate.revoke_members(&removed)?;
        }
        let me = membership.member(self.cluster.me).filter(|it| !is_removed(it));
        me.map(|me| self.gate.member_key(&me.certificate.name, secret)).transpose()
    }

    /// Runs until the node stops. `secret` is known only to this member.
    pub async fn run(self: Arc<Self>, store: Weak<BlockStore>, secret: [u8; 32]) {
        let (mut announced, mut is_failing, mut pull) = (None, false, None);
        while let Some(final_height) = store.upgrade().map(|store| store.tip().height) {
            let sync = self.clone();
            let own = tokio::task::spawn_blocking(move || sync.update_keys(final_height, &secret));
            let own = own.await.unwrap_or(Ok(None));
            // The next round tries again, so only the first of a series of failures is logged.
            if let (Err(error), false) = (&own, std::mem::replace(&mut is_failing, own.is_err())) {
                tracing::error!(%error, "cannot update the members' API keys");
            }
            let own = own.ok().flatten();
            // The others learn of a new key before this member presents it to them.
            let new =
                own.as_ref().map(|it| it.1.clone()).filter(|it| announced.as_ref() != Some(it));
            if self.exchange(new.as_slice()).await.is_majority {
                announced = new.or(announced);
            } else if new.is_some() {
                // A peer with a full disk refuses the key, but still has revocations to give.
                self.exchange(&[]).await;
            }
            own.inspect(|(key, _)| self.gate.set_service_key(key));
            // A peer that is slow to send its settings must not delay the next revocation.
            if pull.as_ref().is_none_or(JoinHandle::is_finished) {
                let settings = self.settings.clone();
                pull = Some(tokio::spawn(async move { settings.exchange(&[]).await }));
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}
