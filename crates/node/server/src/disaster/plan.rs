//! The recovery plan: the file that governors review and sign, with no access to any node.

use crate::disaster::DisasterError;
use kanjo_proof::SignedHeader;
use kanjo_types::governors::{Governors, recovery_digest};
use kanjo_types::membership::{Membership, Notice};
use kanjo_types::signature::{SecretKey, verify};
use kanjo_types::{Genesis, Hash, Vote};
use serde::{Deserialize, Serialize};

/// The format of the file.
pub(super) const PLAN_VERSION: u8 = 1;

/// The headers that a recovery adds to the survivor's history, with the signatures so far.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DisasterPlan {
    /// The format: 1.
    pub kanjo_recovery: u8,
    /// The [`Notice::Recover`] that the last block records.
    pub notice: Notice,
    /// The membership that results from it. The last header commits to this.
    pub membership: Membership,
    /// The headers after the survivor's last certificate, in order.
    pub headers: Vec<SignedHeader>,
}

impl DisasterPlan {
    /// Checks that the headers are a chain of this ledger that ends in the plan's membership, and
    /// returns the first and the last.
    ///
    /// # Errors
    /// Returns [`DisasterError::OtherLedger`] or [`DisasterError::Malformed`].
    pub fn check(&self, genesis: &Genesis) -> Result<[&SignedHeader; 2], DisasterError> {
        let malformed = DisasterError::Malformed;
        if self.kanjo_recovery != PLAN_VERSION {
            return Err(malformed("its format is not supported"));
        }
        let ends = self.headers.first().zip(self.headers.last());
        let (first, last) = ends.ok_or(malformed("it has no headers"))?;
        let expected = genesis.chain_id();
        let mut chains = self.headers.iter().map(|signed| signed.header.chain);
        if let Some(found) = chains.find(|chain| *chain != expected) {
            return Err(DisasterError::OtherLedger { expected, found });
        }
        let follows = |parent: &SignedHeader, child: &SignedHeader| {
            let parent = &parent.header;
            let child = &child.header;
            child.is_linked_to(parent, parent.hash())
                && parent.height.checked_add(1) == Some(child.height)
        };
        if !self.headers.is_sorted_by(follows) {
            return Err(malformed("its headers do not follow each other"));
        }
        if last.header.membership_hash != self.membership.hash()
            || last.header.height != self.membership.height
        {
            return Err(malformed("its last header does not create its membership"));
        }
        Ok([first, last])
    }

    /// Signs every header with a governor's key.
    ///
    /// # Errors
    /// Returns [`DisasterError::NotGovernor`] or an error of [`Self::check`], and changes nothing.
    pub fn sign(&mut self, genesis: &Genesis, key: &SecretKey) -> Result<(), DisasterError> {
        self.check(genesis)?;
        let governors = Governors::of(genesis);
        let public = key.public();
        let own = governors.keys().filter(|(_, _, key)| **key == public);
        let voters: Vec<u16> = own.map(|(voter, ..)| voter).collect();
        if voters.is_empty() {
            return Err(DisasterError::NotGovernor);
        }
        for SignedHeader { header, certificate } in &mut self.headers {
            let digest = recovery_digest(certificate.epoch, header.height, &header.hash());
            let answer = Hash::ZERO;
            let signature = key.sign(&digest);
            let votes = &mut certificate.votes;
            votes.retain(|vote| !voters.contains(&vote.voter));
            votes.extend(voters.iter().map(|voter| Vote { voter: *voter, answer, signature }));
            votes.sort_by_key(|vote| vote.voter);
        }
        Ok(())
    }

    /// Returns the governors whose valid signatures the last header carries.
    #[must_use]
    pub fn signed_by(&self, genesis: &Genesis) -> Vec<String> {
        let Some(SignedHeader { header, certificate }) = self.headers.last() else {
            return Vec::new();
        };
        let digest = recovery_digest(certificate.epoch, header.height, &header.hash());
        let governors = Governors::of(genesis);
        let signed = governors.keys().filter(|(voter, _, key)| {
            let is_valid =
                |vote: &Vote| vote.voter == *voter && verify(key, &digest, &vote.signature);
            certificate.votes.iter().any(is_valid)
        });
        let signed: Vec<u16> = signed.map(|(voter, ..)| voter).collect();
        governors.signers(|voter| signed.contains(&voter)).signed_by
    }

    /// Checks that enough governors have signed every header.
    ///
    /// # Errors
    /// Returns [`DisasterError::Signatures`] for the first header that they have not.
    pub fn check_signatures(&self, genesis: &Genesis) -> Result<(), DisasterError> {
        let governors = Governors::of(genesis);
        for SignedHeader { header, certificate } in &self.headers {
            let height = header.height;
            let hash = header.hash();
            let signers = governors.check(height, &hash, certificate);
            signers.map_err(|source| DisasterError::Signatures { height, source })?;
        }
        Ok(())
    }
}
