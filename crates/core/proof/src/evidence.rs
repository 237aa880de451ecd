//! Evidence about one zone for another: proofs that a ledger checks before it executes them.
//!
//! ```text
//!  trusted membership ─step─► … ─step─► newest membership ─certifies─► header ─► rows
//!  └── one of these must be the client's ──────────────┘
//! ```
//! Evidence carries the membership that it starts from, so checking it needs no state and can
//! precede execution. That shows only that it is consistent: the ledger must still find its
//! client's membership in it ([`Succession::signers_since`]).
//!
//! # Invariants
//! - Only the newest epoch of a succession signs the headers that the evidence is about.
//! - A check verifies at most [`VOTES_MAX`] signatures, and never panics.

use crate::error::ProofError;
use crate::light_client::{LightClient, SignedHeader};
use crate::proof::MembershipProof;
use crate::ranges::RangesProof;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::membership::{MEMBERS_MAX, Membership};
use kanjo_types::quorum::Quorum;
use kanjo_types::transaction::NUMBER_MAX;
use kanjo_types::{ChainId, Hash};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Maximum number of membership steps in one piece of evidence.
pub const STEPS_MAX: usize = 32;
/// Maximum number of votes in all its certificates: enough for two of the largest cluster.
pub const VOTES_MAX: usize = 2 * MEMBERS_MAX;

/// The reason why evidence is not consistent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EvidenceError {
    /// A count or a number is above its limit.
    #[error("{what} exceeds the limit of {max}")]
    Limit {
        /// What is too large.
        what: &'static str,
        /// The limit.
        max: u64,
    },
    /// A step repeats or skips an epoch, or a header is not signed by the newest one.
    #[error("expected a certificate of epoch {expected}, but found one of epoch {found}")]
    Epoch {
        /// The epoch that must sign.
        expected: u64,
        /// The epoch that did.
        found: u64,
    },
    /// The two headers are the same, or of different heights.
    #[error("the headers do not conflict: they must differ and have the same height")]
    NoConflict,
    /// A certificate or a Merkle path is invalid.
    #[error(transparent)]
    Proof(#[from] ProofError),
}

/// A membership and the proofs of those that followed it.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Succession {
    /// The client's membership, or an earlier one.
    pub trusted: Membership,
    /// One step for each later epoch, in order.
    pub steps: Vec<MembershipProof>,
}

/// Rows of a peer at one header: the evidence of a `relay_packets` operation.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct PacketEvidence {
    /// The memberships up to the one that signed the header.
    pub succession: Succession,
    /// Ranges of the peer's slots, of packets or of receipts. With none, only the client advances.
    pub proof: RangesProof,
}

/// Two certified headers of one height: the evidence of a `report_misbehaviour` operation.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Misbehaviour {
    /// The memberships up to the one that signed both headers.
    pub succession: Succession,
    /// One header.
    pub first: SignedHeader,
    /// The other.
    pub second: SignedHeader,
}

fn check_limit(what: &'static str, found: u64, max: u64) -> Result<(), EvidenceError> {
    if found > max { Err(EvidenceError::Limit { what, max }) } else { Ok(()) }
}

fn check_epoch(light_client: &LightClient, signed: &SignedHeader) -> Result<(), EvidenceError> {
    let (expected, found) = (light_client.epoch(), signed.certificate.epoch);
    if found == expected { Ok(()) } else { Err(EvidenceError::Epoch { expected, found }) }
}

impl Succession {
    /// Selects the epochs `first` to `last` from a ledger's genesis membership and its `steps`.
    /// Returns `None` if one of them is missing.
    #[must_use]
    pub fn between(
        genesis: &Membership,
        steps: &[MembershipProof],
        first: u64,
        last: u64,
    ) -> Option<Self> {
        let step = |epoch| steps.iter().find(|step| step.membership.epoch == epoch);
        let trusted = if first == 0 { genesis } else { &step(first)?.membership };
        let later = (first..=last).skip(1).map(|epoch| step(epoch).cloned());
        Some(Self { trusted: trusted.clone(), steps: later.collect::<Option<_>>()? })
    }

    fn memberships(&self) -> impl Iterator<Item = &Membership> {
        std::iter::once(&self.trusted).chain(self.steps.iter().map(|step| &step.membership))
    }

    /// Returns the membership of the newest epoch.
    #[must_use]
    pub fn newest(&self) -> &Membership {
        self.steps.last().map_or(&self.trusted, |step| &step.membership)
    }

    /// Returns the number of votes in the steps and in `headers`.
    fn votes(&self, headers: &[&SignedHeader]) -> usize {
        let all = self.steps.iter().map(|step| &step.at).chain(headers.iter().copied());
        all.map(|signed| signed.certificate.votes.len()).sum()
    }

    /// For checked evidence about `headers`, returns the height and the signers of each certificate
    /// that it depends on if one trusts the membership with this epoch and hash. Returns `None` if
    /// that is not one of its memberships.
    #[must_use]
    pub fn signers_since(
        &self,
        epoch: u64,
        hash: Hash,
        headers: &[&SignedHeader],
    ) -> Option<Vec<(u64, Quorum)>> {
        let start = self.memberships().position(|it| it.epoch == epoch && it.hash() == hash)?;
        let steps = self.memberships().zip(self.steps.iter().map(|step| &step.at)).skip(start);
        let last = headers.iter().map(|signed| (self.newest(), *signed));
        let count = |(voters, signed): (&Membership, &SignedHeader)| {
            let signers = signed.certificate.votes.iter().filter_map(|it| voters.member(it.voter));
            (signed.header.height, Quorum::of(signers))
        };
        Some(steps.chain(last).map(count).collect())
    }

    /// Verifies the steps on `chain`, and that the newest epoch is the one that `headers` name.
    fn check(&self, chain: ChainId, headers: &[&SignedHeader]) -> CheckResult<LightClient> {
        check_limit("the number of steps", self.steps.len() as u64, STEPS_MAX as u64)?;
        check_limit("the number of votes", self.votes(headers) as u64, VOTES_MAX as u64)?;
        for membership in self.memberships() {
            check_limit("a membership", membership.members.len() as u64, MEMBERS_MAX as u64)?;
            check_limit("an epoch", membership.epoch, NUMBER_MAX)?;
        }
        let trusted = Arc::new(self.trusted.clone());
        let mut light_client = LightClient::from_membership(chain, trusted);
        for step in &self.steps {
            check_epoch(&light_client, &step.at)?;
            let expected = light_client.epoch() + 1;
            if step.membership.epoch != expected {
                let found = step.membership.epoch;
                return Err(ProofError::NotNextEpoch { expected, found }.into());
            }
            light_client.advance(step)?;
        }
        for signed in headers {
            check_epoch(&light_client, signed)?;
            check_limit("a header's height", signed.header.height, NUMBER_MAX)?;
            check_limit("a header's time", signed.header.time_ms, NUMBER_MAX)?;
        }
        Ok(light_client)
    }
}

type CheckResult<T = ()> = Result<T, EvidenceError>;

impl PacketEvidence {
    /// Returns the number of signatures that a check verifies.
    #[must_use]
    pub fn votes(&self) -> usize {
        self.succession.votes(&[&self.proof.at])
    }

    /// Verifies the steps, the header and the ranges.
    ///
    /// # Errors
    /// Returns the first failure: a limit, a step, the header, a range.
    pub fn check(&self) -> CheckResult {
        let RangesProof { at, ranges } = &self.proof;
        self.succession.check(at.header.chain, &[at])?.check(at)?;
        Ok(ranges.iter().try_for_each(|range| range.check_rows(&at.header))?)
    }
}

impl Misbehaviour {
    /// Returns the number of signatures that a check verifies.
    #[must_use]
    pub fn votes(&self) -> usize {
        self.succession.votes(&[&self.first, &self.second])
    }

    /// Verifies that the headers conflict, the steps, and both certificates.
    ///
    /// # Errors
    /// Returns the first failure, in that order.
    pub fn check(&self) -> CheckResult {
        let Self { succession, first, second } = self;
        if first.header.height != second.header.height || first.header == second.header {
            return Err(EvidenceError::NoConflict);
        }
        let light_client = succession.check(first.header.chain, &[first, second])?;
        light_client.check(first)?;
        light_client.check(second)?;
        Ok(())
    }
}
