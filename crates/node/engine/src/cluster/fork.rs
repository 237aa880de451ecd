//! Fork detection: compares this node's history with a peer's, and stops the node for good once it
//! holds two valid certificates for one height.
//!
//! # Invariants
//! - Only a certificate that verifies against this node's own history stops it. Anything less is a
//!   suspicion of the peer that sent it.
//! - A member does not start while `DIR/fork.json` exists.

use crate::cluster::ClusterState;
use crate::cluster::commit::fetch;
use crate::cluster::status::name_of;
use bytes::Bytes;
use futures_util::future::join_all;
use kanjo_consensus::participation::Participation;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::persist::store::BlockStore;
use kanjo_replica::fork::{CertifiedHash, proves_fork};
use kanjo_replica::recovery::PeerRequest;
use kanjo_replica::witness::membership_created_by;
use kanjo_runtime::files::Readers;
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use kanjo_types::membership::Membership;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Timeout of a request to a peer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the path of the file that holds the evidence of a fork.
pub fn evidence_path(data: &Path) -> PathBuf {
    data.join("fork.json")
}

/// Stores two conflicting certificates, and returns the reason for stopping the node.
pub(crate) fn record(data: &Path, ours: &CertifiedHash, theirs: &CertifiedHash) -> String {
    let side = |it: &CertifiedHash| json!({ "header": it.header, "certificate": it.certificate });
    let evidence = json!({ "height": ours.height, "ours": side(ours), "theirs": side(theirs) });
    let path = evidence_path(data);
    let text = format!("{evidence:#}\n");
    let place = match kanjo_runtime::files::replace(&path, text.as_bytes(), Readers::Anyone) {
        Ok(()) => format!("both certificates are in {}", path.display()),
        Err(error) => format!("cannot write {}: {error}; they are {evidence}", path.display()),
    };
    format!(
        "the history has forked: at height {}, this node has header {}, but {} has a valid \
        certificate too; {place}",
        ours.height, ours.header, theirs.header
    )
}

/// Compares histories with peers.
#[derive(Clone)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct ForkDetector {
    pub store: Arc<BlockStore>,
    pub cluster: Arc<ClusterState>,
    pub health: HealthMonitor,
    /// The membership of the genesis.
    pub genesis: Arc<Membership>,
    pub data: PathBuf,
}

impl ForkDetector {
    /// Compares this node's history with that of `peer`, which ends in `tip`.
    pub(crate) async fn compare(&self, peer: u16, tip: CertifiedHash) {
        let Some(own_tip) = self.store.log.next_height().checked_sub(1) else { return };
        let theirs =
            if tip.height <= own_tip { Some(tip) } else { self.fetch(peer, own_tip).await };
        let Some(mut theirs) = theirs.filter(|theirs| self.differs(theirs)) else { return };
        // Binary search for the first difference.
        let mut same_below = 0;
        while same_below < theirs.height {
            let middle = same_below.midpoint(theirs.height);
            match self.fetch(peer, middle).await {
                Some(earlier) if self.differs(&earlier) => theirs = earlier,
                Some(_) => same_below = middle + 1,
                None => break,
            }
        }
        self.examine(peer, theirs).await;
    }

    /// Stops the node if `theirs`, which came from `peer`, conflicts with its own certificate.
    pub(crate) async fn examine(&self, peer: u16, theirs: CertifiedHash) {
        let Some(ours) = self.own(theirs.height).filter(|ours| ours.header != theirs.header) else {
            return;
        };
        if !self.membership_of(&ours).is_some_and(|it| proves_fork(&it, &ours, &theirs)) {
            let why = format!(
                "has another header at height {}, without a valid certificate",
                ours.height
            );
            return self.cluster.record_suspicion(peer, why);
        }
        self.cluster.raft().inspect(|raft| raft.set_participation(Participation::Suspended));
        let (membership, reason) = (self.cluster.membership(), record(&self.data, &ours, &theirs));
        // Send both certificates to every peer before stopping. Each peer knows only one side of
        // the fork, and cannot fetch the other from a node that has stopped.
        let peers =
            membership.numbered().map(|(number, _)| number).filter(|it| *it != self.cluster.me);
        let peers: Vec<u16> = peers.collect();
        for side in [ours, theirs] {
            let body = Bytes::from(codec::to_bytes(&PeerRequest::Conflict(side)));
            let send = |to: &u16| {
                self.cluster.bus.call(*to, Topic::Recovery, body.clone(), REQUEST_TIMEOUT)
            };
            join_all(peers.iter().map(send)).await;
        }
        self.health.fail(format!("{reason} (received from {})", name_of(&membership, peer)));
    }

    async fn fetch(&self, peer: u16, height: u64) -> Option<CertifiedHash> {
        let signed =
            fetch::request(&*self.cluster.bus, peer, height, 1, REQUEST_TIMEOUT).await?.pop()?;
        (signed.header.height == height).then(|| signed.into())
    }

    fn own(&self, height: u64) -> Option<CertifiedHash> {
        self.store.log.logs_only().signed_header(height).ok().map(CertifiedHash::from)
    }

    fn differs(&self, theirs: &CertifiedHash) -> bool {
        self.own(theirs.height).is_some_and(|ours| ours.header != theirs.header)
    }

    /// Returns the membership that signed `ours`. It comes from the log, since a witness has no
    /// ledger: the block before an epoch's first certificate created it.
    fn membership_of(&self, ours: &CertifiedHash) -> Option<Arc<Membership>> {
        let epoch = ours.certificate.epoch;
        if epoch == 0 {
            return Some(self.genesis.clone());
        }
        let base = self.store.snapshots.base();
        let mut proofs = base.iter().flat_map(|base| &base.manifest.memberships);
        if let Some(proof) = proofs.find(|proof| proof.membership.epoch == epoch) {
            return Some(Arc::new(proof.membership.clone()));
        }
        let (mut before, mut within) = (base.as_ref().map_or(0, |it| it.height()), ours.height);
        while before + 1 < within {
            let middle = before.midpoint(within);
            if self.own(middle)?.certificate.epoch < epoch {
                before = middle
            } else {
                within = middle
            }
        }
        membership_created_by(&self.store.log.logs_only().read(before).ok()?).ok()?
    }
}
