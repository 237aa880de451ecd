//! Light client: follows the membership from the genesis, epoch by epoch, and verifies signed
//! headers.
//!
//! ```text
//!  genesis ── epoch 0 ──certifies──► block with the row of epoch 1 ── epoch 1 ──certifies──► …
//!             votes above height 0   up to this height               votes above this height
//! ```
//! Each step is a [`MembershipProof`]. A certificate is valid only for the heights of its own
//! epoch, so former voters cannot sign new blocks and new voters cannot sign old ones.
//!
//! After a disaster, the [governors](kanjo_types::governors) of the genesis certify headers in
//! place of the voters.
//!
//! The light client applies the ledger's own rules and so follows a floor that governors lowered,
//! as nodes must. It records who signed each step, for a [trust policy](crate::trust) to judge.

use crate::error::ProofError;
use crate::proof::MembershipProof;
use crate::trust::Link;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::block::HEADER_VERSION;
use kanjo_types::governors::Governors;
use kanjo_types::membership::{CertificateSigners, Membership};
use kanjo_types::quorum::{Quorum, QuorumRules};
use kanjo_types::{Certificate, ChainId, Genesis, Hash, Header};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A header and the quorum certificate that made it final.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct SignedHeader {
    /// The header.
    pub header: Header,
    /// The votes for the header.
    pub certificate: Certificate,
}

/// A summary of a header whose certificate has been verified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedHeader {
    /// Height of the block.
    pub height: u64,
    /// Ledger time, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// Hash of the header.
    pub header: Hash,
    /// Epoch of the membership that signed.
    pub epoch: u64,
    /// The voters who signed.
    #[serde(flatten)]
    pub signers: CertificateSigners,
}

/// A genesis and the memberships derived from it, against which proofs are verified. One instance
/// can verify many proofs.
#[derive(Clone, Debug)]
pub struct LightClient {
    chain: ChainId,
    /// The epoch of the first membership: 0, unless the client started from a later one.
    first_epoch: u64,
    /// Memberships of consecutive epochs; never empty.
    memberships: Vec<Arc<Membership>>,
    genesis_rules: QuorumRules,
    /// Nobody, unless the client started from the genesis.
    governors: Governors,
    /// The certificates that led from one epoch to the next, in order.
    links: Vec<Link>,
}

impl LightClient {
    /// Creates a light client that trusts the voters of `genesis`.
    ///
    /// # Errors
    /// Returns [`ProofError::Genesis`] if the genesis is invalid. For example, two voters with the
    /// same key would count twice.
    pub fn new(genesis: &Genesis) -> Result<Self, ProofError> {
        genesis.check()?;
        let (chain, first) = (genesis.chain_id(), Arc::new(Membership::from_genesis(genesis)));
        Ok(Self { governors: Governors::of(genesis), ..Self::from_membership(chain, first) })
    }

    /// Creates a light client that trusts `first` as if it were the genesis membership of `chain`.
    pub(crate) fn from_membership(chain: ChainId, first: Arc<Membership>) -> Self {
        let (first_epoch, genesis_rules) = (first.epoch, first.rules);
        let (memberships, governors) = (vec![first], Governors::default());
        Self { chain, first_epoch, memberships, genesis_rules, governors, links: Vec::new() }
    }

    /// Returns the chain id.
    #[must_use]
    pub fn chain(&self) -> ChainId {
        self.chain
    }

    /// Returns the latest known epoch.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.first_epoch + self.memberships.len().saturating_sub(1) as u64
    }

    /// Returns the membership of an epoch, if it is known.
    #[must_use]
    pub fn membership(&self, epoch: u64) -> Option<&Arc<Membership>> {
        self.memberships.get(usize::try_from(epoch.checked_sub(self.first_epoch)?).ok()?)
    }

    /// Returns the latest known membership that was created at or below `height`.
    pub(crate) fn membership_after(&self, height: u64) -> Option<&Arc<Membership>> {
        self.memberships.iter().take_while(|membership| membership.height <= height).last()
    }

    pub(crate) fn genesis_rules(&self) -> QuorumRules {
        self.genesis_rules
    }

    /// Returns the certificates that lead from the genesis to `epoch`.
    pub(crate) fn links_up_to(&self, epoch: u64) -> impl Iterator<Item = Link> {
        self.links.iter().copied().take_while(move |link| link.epoch < epoch)
    }

    /// Counts the signers of a header that has passed [`LightClient::check`].
    pub(crate) fn count_signers(&self, signed: &SignedHeader) -> Result<Link, ProofError> {
        let (epoch, height) = (signed.certificate.epoch, signed.header.height);
        let membership = self.membership_at(epoch, height)?;
        let votes = signed.certificate.votes.iter();
        if signed.certificate.is_recovery() {
            let signers = self.governors.signers(|key| votes.clone().any(|it| it.voter == key));
            return Ok(Link { epoch, height, signed: signers.count(), voters: signers.voters });
        }
        let signed = Quorum::of(votes.filter_map(|vote| membership.member(vote.voter)));
        Ok(Link { epoch, height, signed, voters: membership.voters().count() })
    }

    /// Verifies and adds the membership of the next epoch. Idempotent for a membership that is
    /// already known, because many proofs carry the same ones.
    ///
    /// # Errors
    /// Returns the first failure and adds nothing. The order of checks is: header and certificate,
    /// path from the row to the header, epoch, height, continuity with the previous membership.
    pub fn advance(&mut self, proof: &MembershipProof) -> Result<(), ProofError> {
        let link = Link::from(&self.check(&proof.at)?);
        proof.check_row()?;
        let proven = &proof.membership;
        if self.membership(proven.epoch).is_some_and(|memberships| **memberships == *proven) {
            return Ok(());
        }
        let next = self.epoch() + 1;
        if proven.epoch != next || proof.at.certificate.epoch + 1 != next {
            return Err(ProofError::NotNextEpoch { expected: next, found: proven.epoch });
        }
        let at = proof.at.header.height;
        if proven.height != at {
            let what = "the height of the membership";
            return Err(ProofError::ValueMismatch { what, expected: at, found: proven.height });
        }
        if !self.memberships.last().is_some_and(|last| is_successor(proven, last)) {
            return Err(ProofError::BrokenSuccession { epoch: next });
        }
        self.add_trusted(Arc::new(proven.clone()))?;
        self.links.push(link);
        Ok(())
    }

    /// Adds the membership of the next epoch without a proof, for callers that execute the ledger
    /// themselves.
    ///
    /// # Errors
    /// Returns [`ProofError::NotNextEpoch`] and adds nothing if the epoch is out of sequence.
    pub fn add_trusted(&mut self, membership: Arc<Membership>) -> Result<(), ProofError> {
        let (expected, found) = (self.epoch() + 1, membership.epoch);
        if found != expected {
            return Err(ProofError::NotNextEpoch { expected, found });
        }
        self.memberships.push(membership);
        Ok(())
    }

    /// Verifies the version, chain id and certificate of a header.
    ///
    /// # Errors
    /// Returns the first failure, in this order: version, chain id, epoch, height within the epoch,
    /// number of votes, their order, voters and signatures, number of executors.
    pub fn check(&self, signed: &SignedHeader) -> Result<VerifiedHeader, ProofError> {
        let SignedHeader { header, certificate } = signed;
        if header.version != HEADER_VERSION {
            return Err(ProofError::HeaderVersion(header.version));
        }
        if header.chain != self.chain {
            return Err(ProofError::WrongChain { expected: self.chain, found: header.chain });
        }
        let membership = self.membership_at(certificate.epoch, header.height)?;
        let hash = header.hash();
        let signers = match certificate.is_recovery() {
            true => self.governors.check(header.height, &hash, certificate)?,
            false => membership.check(header.height, &hash, certificate)?,
        };
        let (height, time_ms, epoch) = (header.height, header.time_ms, certificate.epoch);
        Ok(VerifiedHeader { height, time_ms, header: hash, epoch, signers })
    }

    /// Returns the membership of `epoch` if `height` belongs to that epoch.
    fn membership_at(&self, epoch: u64, height: u64) -> Result<&Membership, ProofError> {
        let unknown = ProofError::Epoch { found: epoch, known: self.epoch() };
        let membership = self.membership(epoch).ok_or(unknown)?;
        let above = (epoch > 0).then_some(membership.height);
        let last = self.membership(epoch.saturating_add(1)).map(|next| next.height);
        let is_within =
            above.is_none_or(|above| height > above) && last.is_none_or(|last| height <= last);
        if is_within { Ok(membership) } else { Err(ProofError::WrongEpoch { epoch, height }) }
    }
}

/// Returns whether `next` keeps what no membership change can alter: the finality mode, and the
/// name and keys of every member.
fn is_successor(next: &Membership, last: &Membership) -> bool {
    let mut pairs = next.members.iter().zip(&last.members);
    next.rules.finality == last.rules.finality
        && next.members.len() >= last.members.len()
        && pairs.all(|(next, last)| next.certificate == last.certificate)
}
