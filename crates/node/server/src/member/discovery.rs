//! Membership discovery: when a node cannot reach a leader, fetches newer memberships from its
//! peers' HTTP APIs, verifies their proofs and passes the latest one to the node.
//!
//! ```text
//!  peer connections ── no peer knows this node, or it knows no peer ──▶ no leader
//!  API of any member ── membership proofs ──▶ verified from the genesis ──▶ node
//! ```
//! The transport only connects members of the membership that the local node knows. A node that was
//! offline while the current leader was admitted therefore cannot learn of the change over its peer
//! connections, and neither can a node that was removed in the meantime.

use crate::member::MemberError;
use kanjo_client::{Client, ClientAuth, Limits};
use kanjo_node_engine::cluster::ClusterState;
use kanjo_proof::LightClient;
use kanjo_proof::proof::MembershipProof;
use kanjo_types::Genesis;
use kanjo_types::membership::Membership;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Interval between checks for leader contact.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time without a leader after which peers are queried. Also the retry interval.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// Connect and read timeout for each peer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

fn limits() -> Limits {
    Limits { connect: REQUEST_TIMEOUT, read: REQUEST_TIMEOUT, attempts: 1, ..Limits::default() }
}

/// The verified membership history and the addresses to query for newer epochs.
pub(super) struct MembershipDiscovery {
    pub light_client: LightClient,
    own_vote_key: [u8; 32],
    contact: Option<String>,
    auth: ClientAuth,
}

impl MembershipDiscovery {
    /// Starts from the genesis and, for a node that joined later, the membership proofs it received
    /// when joining. Returns `None` if they do not verify.
    pub(super) fn new(
        genesis: &Genesis,
        proofs: &[MembershipProof],
        own_vote_key: [u8; 32],
        contact: Option<String>,
        auth: ClientAuth,
    ) -> Option<Self> {
        let mut light_client = LightClient::new(genesis).ok()?;
        verify_proofs(&mut light_client, proofs).ok()?;
        Some(Self { light_client, own_vote_key, contact, auth })
    }

    /// Spawns a thread that monitors `cluster` and exits when the node stops. A learned membership
    /// applies at once to connections and proposals; the ledger alone decides which votes count.
    pub(super) fn watch(mut self, cluster: Weak<ClusterState>) {
        std::thread::spawn(move || {
            let mut silent_since = Instant::now();
            while let Some(has_leader) = cluster.upgrade().map(|it| it.live_leader().is_some()) {
                if has_leader {
                    silent_since = Instant::now();
                } else if silent_since.elapsed() >= LEADER_TIMEOUT {
                    if let Some(known) = cluster.upgrade().map(|it| it.membership())
                        && let Some(newest) = self.query_peers(&known)
                        && let Some(cluster) = cluster.upgrade()
                    {
                        cluster.learn(newest);
                    }
                    silent_since = Instant::now();
                }
                std::thread::sleep(POLL_INTERVAL);
            }
        });
    }

    fn newest(&self) -> Option<&Arc<Membership>> {
        self.light_client.membership(self.light_client.epoch())
    }

    /// Queries peers in turn until one proves a newer membership that follows from `known`, the
    /// node's own. Returns `None` if none does.
    fn query_peers(&mut self, known: &Membership) -> Option<Arc<Membership>> {
        let members = self.newest().map(|newest| newest.members.clone()).unwrap_or_default();
        let others = members.into_iter().map(|member| member.certificate);
        let others = others.filter(|other| other.vote_key != self.own_vote_key);
        let apis: Vec<String> = others.map(|other| other.api).chain(self.contact.clone()).collect();
        let before = self.light_client.epoch();
        for api in apis {
            let mut advanced = self.light_client.clone();
            // Ignore errors: the proofs verified before the error still count.
            let _ = fetch_from_peer(&api, &self.auth, &mut advanced);
            // The peer's memberships must include `known`. Otherwise the voters of an earlier epoch
            // could forge a different chain of memberships.
            let follows = advanced.membership(known.epoch).is_some_and(|same| **same == *known);
            if advanced.epoch() > before && follows {
                self.light_client = advanced;
                return self.newest().cloned();
            }
        }
        None
    }
}

/// Works like [`fetch_proofs`], with one short attempt at the member whose API is `api`.
pub(super) fn fetch_from_peer(
    api: &str,
    auth: &ClientAuth,
    light_client: &mut LightClient,
) -> Result<Vec<MembershipProof>, MemberError> {
    let mut fetch = |auth: &ClientAuth| {
        fetch_proofs(&Client::with_auth(api, limits(), auth)?, light_client, Vec::new())
    };
    match fetch(auth) {
        // A node that joined a cluster without credentials knows no keys, and needs none.
        Err(error) if is_refused(&error) => fetch(&ClientAuth { api_key: None, ..auth.clone() }),
        fetched => fetched,
    }
}

/// Returns whether a peer has refused this member's API key.
pub(super) fn is_refused(error: &MemberError) -> bool {
    matches!(error, MemberError::Contact(error) if error.code() == Some("unauthenticated"))
}

pub(super) fn verify_proofs(
    light_client: &mut LightClient,
    proofs: &[MembershipProof],
) -> Result<(), MemberError> {
    proofs
        .iter()
        .try_for_each(|proof| light_client.advance(proof))
        .map_err(MemberError::InvalidProof)
}

/// Fetches and verifies the membership proofs after the light client's current epoch, and returns
/// them appended to `proofs`.
///
/// # Errors
/// Returns [`MemberError`] if the node does not answer or its proofs are invalid or stale.
pub fn fetch_proofs(
    client: &Client,
    light_client: &mut LightClient,
    mut proofs: Vec<MembershipProof>,
) -> Result<Vec<MembershipProof>, MemberError> {
    loop {
        let more: Vec<MembershipProof> = client.membership_proofs(light_client.epoch())?;
        if more.is_empty() {
            return Ok(proofs);
        }
        let before = light_client.epoch();
        verify_proofs(light_client, &more)?;
        if light_client.epoch() == before {
            return Err(MemberError::StaleProofs);
        }
        proofs.extend(more);
    }
}
