//! Fork evidence: two valid certificates for different headers at one height.
//!
//! A header commits to all earlier ones, so two histories that differ anywhere differ at their
//! highest common height. Both were certified by the same membership at the first height at which
//! they differ, so that is where a node can verify the other side's certificate.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_proof::light_client::SignedHeader;
use kanjo_types::membership::Membership;
use kanjo_types::{Certificate, Hash};

/// The hash of a header, with its certificate.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct CertifiedHash {
    /// The header's height.
    pub height: u64,
    /// The header's hash.
    pub header: Hash,
    /// The votes for it.
    pub certificate: Certificate,
}

impl From<SignedHeader> for CertifiedHash {
    fn from(signed: SignedHeader) -> Self {
        let SignedHeader { header, certificate } = signed;
        Self { height: header.height, header: header.hash(), certificate }
    }
}

/// Returns whether `theirs` proves a fork: `membership`, which certified `ours`, also certified
/// another header at that height.
#[must_use]
pub fn proves_fork(membership: &Membership, ours: &CertifiedHash, theirs: &CertifiedHash) -> bool {
    ours.height == theirs.height
        && ours.header != theirs.header
        && membership.check(theirs.height, &theirs.header, &theirs.certificate).is_ok()
}
