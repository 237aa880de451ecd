//! Disaster recovery certificates: the governors sign headers in place of a quorum that is lost.
//!
//! A recovery certificate is an ordinary [`Certificate`] whose votes come from the keys that the
//! genesis gives its governors. Those keys are numbered from [`GOVERNOR_KEY_FIRST`], above every
//! member, in the order of `cluster.governors` and then of each governor's keys.
//!
//! # Invariants
//! - A certificate holds the votes of members or those of governors, never both.
//! - Only the keys in the genesis count, because a verifier knows no others. Only Ed25519 keys do.
//! - A signature covers one header, and with it the ledger, the height and the whole history.

use crate::access::{Access, PublicKey};
use crate::block::{Certificate, Vote};
use crate::genesis::{Genesis, GenesisUser};
use crate::hash::{self, Hash, TAG_RECOVERY};
use crate::membership::{CertificateError, CertificateSigners, MEMBERS_MAX};
use crate::signature::verify;

/// The voter number of the first governor's first key.
pub const GOVERNOR_KEY_FIRST: u16 = 0x8000;

const _: () = assert!(MEMBERS_MAX <= GOVERNOR_KEY_FIRST as usize, "members have lower numbers");

/// Returns the digest that a governor signs for the header hash `header` in `epoch`.
#[must_use]
pub fn recovery_digest(epoch: u64, height: u64, header: &Hash) -> Hash {
    hash::digest(TAG_RECOVERY, &[&epoch.to_le_bytes(), &height.to_le_bytes(), &header.0])
}

impl Certificate {
    /// Returns whether this claims to be a recovery certificate, which [`Governors::check`]
    /// verifies.
    #[must_use]
    pub fn is_recovery(&self) -> bool {
        self.votes.first().is_some_and(|vote| vote.voter >= GOVERNOR_KEY_FIRST)
    }
}

/// The governors of a genesis, with their keys. The default has none, and accepts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Governors {
    users: Vec<GenesisUser>,
    threshold: u8,
}

impl Governors {
    /// Returns the governors of `genesis`.
    #[must_use]
    pub fn of(genesis: &Genesis) -> Self {
        let user = |name: &String| genesis.users.iter().find(|user| user.name == *name).cloned();
        let users = genesis.cluster.governors.iter().filter_map(user).collect();
        Self { users, threshold: genesis.cluster.threshold }
    }

    /// Returns the number of governors who must sign.
    #[must_use]
    pub fn threshold(&self) -> usize {
        usize::from(self.threshold.max(1))
    }

    /// Iterates over the keys that can sign a recovery, each with its voter number and its owner.
    pub fn keys(&self) -> impl Iterator<Item = (u16, &GenesisUser, &PublicKey)> {
        let keys = self.users.iter();
        let keys = keys.flat_map(|user| user.access.keys().iter().map(move |key| (user, key)));
        let numbered = (GOVERNOR_KEY_FIRST..=u16::MAX).zip(keys);
        let numbered = numbered.map(|(number, (user, key))| (number, user, key));
        numbered.filter(|(_, _, key)| matches!(key, PublicKey::Ed25519(_)))
    }

    /// Returns the governors who have enough of their keys among the voters that satisfy
    /// `has_signed`. None of them counts as an executor.
    pub fn signers(&self, has_signed: impl Fn(u16) -> bool) -> CertificateSigners {
        let is_met = |name: &str, access: &Access| {
            let own = self.keys().filter(|(key, user, _)| user.name == name && has_signed(*key));
            own.count() >= usize::from(access.threshold())
        };
        let signed = self.users.iter().filter(|user| is_met(&user.name, &user.access));
        let signed_by = signed.map(|user| user.name.clone()).collect();
        CertificateSigners { signed_by, executors: 0, voters: self.users.len() }
    }

    /// Verifies a recovery certificate for a header.
    ///
    /// # Errors
    /// Returns the first failure, in this order: order of the votes, key and signature of each
    /// vote, number of governors.
    pub fn check(
        &self,
        height: u64,
        header: &Hash,
        certificate: &Certificate,
    ) -> Result<CertificateSigners, CertificateError> {
        let votes = &certificate.votes;
        if let Some((_, vote)) = votes.iter().zip(votes.iter().skip(1)).find(is_descending) {
            return Err(CertificateError::VoteOrder(vote.voter));
        }
        let digest = recovery_digest(certificate.epoch, height, header);
        for Vote { voter, answer, signature } in votes {
            let key = self.keys().find(|(number, ..)| number == voter);
            let (.., key) = key.ok_or(CertificateError::UnknownGovernor(*voter))?;
            if !answer.is_zero() || !verify(key, &digest, signature) {
                return Err(CertificateError::BadVote(*voter));
            }
        }
        let signers = self.signers(|key| votes.iter().any(|vote| vote.voter == key));
        let (needed, found) = (self.threshold(), signers.signed_by.len());
        if found < needed {
            return Err(CertificateError::NotEnoughGovernors { needed, found });
        }
        Ok(signers)
    }
}

fn is_descending((first, second): &(&Vote, &Vote)) -> bool {
    first.voter >= second.voter
}
