//! The memberships against which old certificates are verified. They are kept apart from the
//! ledger, because a witness has none, and a member that must repair its log has not loaded it.

use super::protocol::Request;
use super::{History, decode_page};
use kanjo_ledger::block::membership_proof;
use kanjo_proof::proof::MembershipProof;
use kanjo_proof::{LightClient, ProofError};
use kanjo_types::membership::Membership;
use kanjo_types::{Genesis, codec};
use std::sync::Arc;

/// A light client, and the proofs of its epochs from 1 on.
#[derive(Clone)]
pub(super) struct Memberships {
    pub light_client: LightClient,
    pub proofs: Vec<MembershipProof>,
}

impl Memberships {
    pub(super) fn new(genesis: &Genesis) -> Result<Self, ProofError> {
        Ok(Self { light_client: LightClient::new(genesis)?, proofs: Vec::new() })
    }
}

impl History {
    pub(super) fn memberships(&self) -> Arc<Memberships> {
        self.memberships.read().clone()
    }

    /// Returns the newest membership that is proven here.
    pub fn newest_membership(&self) -> Option<Arc<Membership>> {
        let known = &self.memberships().light_client;
        known.membership(known.epoch()).cloned()
    }

    /// Adopts the proofs that continue the known memberships, and returns whether there were any.
    /// One whose block contradicts this member's history is ignored.
    pub fn add_memberships(&self, proofs: &[MembershipProof]) -> bool {
        let mut known = self.memberships.write();
        let before = known.light_client.epoch();
        for proof in proofs.iter().filter(|proof| proof.membership.epoch > before) {
            let known = Arc::make_mut(&mut known);
            if proof.membership.epoch != known.light_client.epoch() + 1
                || self.is_own(&proof.at) == Some(false)
                || known.light_client.advance(proof).is_err()
            {
                break;
            }
            known.proofs.push(proof.clone());
        }
        known.light_client.epoch() > before
    }

    /// Learns the memberships up to the newest certificate: from the log, or else from the peers.
    pub fn update_memberships(&self) {
        let Some(tip) = self.logs.heights().next_back() else { return };
        let newest = self.logs.signed_header(tip).map(|it| it.certificate.epoch);
        loop {
            let known = self.memberships().light_client.epoch();
            if newest.is_some_and(|newest| newest <= known) {
                return;
            }
            let own = self.proof_after(known, tip);
            if !self.add_memberships(own.as_slice()) && !self.fetch_memberships(known) {
                return;
            }
        }
    }

    /// Proves the membership after `epoch`. The last block of that epoch created it.
    fn proof_after(&self, epoch: u64, tip: u64) -> Option<MembershipProof> {
        let (mut within, mut after) = (self.logs.heights().start, tip);
        while within + 1 < after {
            let middle = within.midpoint(after);
            match self.logs.signed_header(middle)?.certificate.epoch <= epoch {
                true => within = middle,
                false => after = middle,
            }
        }
        membership_proof(&self.read_local(within)?.block().ok()?)
    }

    fn fetch_memberships(&self, after: u64) -> bool {
        let peers: Vec<u16> = self.view.lock().peers.keys().copied().collect();
        peers.into_iter().any(|peer| {
            let page = self.call(peer, &Request::Memberships { after });
            let page = page.and_then(|page| decode_page(&page)).unwrap_or_default();
            let proofs: Vec<_> = page.iter().map_while(|it| codec::from_bytes(it).ok()).collect();
            self.add_memberships(&proofs)
        })
    }
}
