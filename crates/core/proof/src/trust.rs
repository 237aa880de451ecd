//! Trust policy: what a verifier demands of a proof beyond the ledger's own rules.
//!
//! ```text
//!  genesis ─link─► epoch 1 ─link─► epoch 2 ─link─► … ─link─► header of the proof
//!  └──────────── irrelevant if ────────────┘▲└─ each needs the minimum of signers ─┘
//!                                    trusted header
//! ```
//! A *link* is a certificate that the proof depends on. Whoever holds the keys that signed one link
//! can invent everything after it, including a record that says that the governors lowered the
//! floor. The minimum therefore comes from the genesis or from the verifier, never from the proof.
//!
//! The governors' links of a [disaster recovery](kanjo_types::governors) need no executors, but as
//! many signers as any other. Otherwise fewer keys than the floor could forge a proof.
//!
//! # Invariants
//! - Every [`Statement`](crate::Statement) has passed a policy and names its weakest link.
//! - With a trusted header, a header at or below it is accepted by its hash alone. A header above
//!   it must descend from it and be certified by the voters that it names, or by their successors.

use crate::error::ProofError;
use crate::light_client::{LightClient, SignedHeader, VerifiedHeader};
use crate::merkle;
use crate::proof::{ExtendsProof, Proof};
use crate::subject::Subject;
use kanjo_types::quorum::{FinalityMode, Quorum};
use kanjo_types::{Hash, Header};
use serde::{Deserialize, Serialize};
use std::fmt;

/// How far a header's time may be ahead of the verifier's clock, in milliseconds.
pub const CLOCK_SKEW_MAX_MS: u64 = 300_000;

/// The verifier's demands. The default requires the quorum floor of the genesis of every link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TrustPolicy {
    /// Minimum number of signers of every link. Default: that of the genesis floor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_signers: Option<u16>,
    /// Minimum number of executors among them. Default: that of the genesis floor, but no more than
    /// the minimum number of signers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_executors: Option<u16>,
    /// A header that the verifier knows to be part of the ledger.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trusted_header: Option<TrustedHeader>,
    /// The maximum age of the statement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_age: Option<MaxAge>,
    /// What the statement must be about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<Subject>,
}

/// A header that is trusted without signatures: a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrustedHeader {
    /// Hash of the header.
    pub hash: Hash,
    /// Its height. Checking does not need it, but fetching a [`HistoryLink`] does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub height: Option<u64>,
}

/// A limit on the age of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MaxAge {
    /// The verifier's clock, in milliseconds since 1970-01-01 UTC.
    pub now_ms: u64,
    /// The maximum age in milliseconds.
    pub age_ms: u64,
}

/// Proof that one header is in the history of another. It connects a proof to a trusted header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryLink {
    /// The earlier header.
    pub earlier: Header,
    /// The later header.
    pub later: Header,
    /// RFC 6962 path from the earlier header to the history root of the later one, lowest first.
    pub path: Vec<Hash>,
}

impl From<ExtendsProof> for HistoryLink {
    fn from(proof: ExtendsProof) -> Self {
        Self { earlier: proof.earlier.header, later: proof.later.at.header, path: proof.later.path }
    }
}

/// The signers of one certificate that a proof depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// Epoch of the voters.
    pub epoch: u64,
    /// Height of the certified header.
    pub height: u64,
    /// Numbers of signers and of the executors among them.
    pub signed: Quorum,
    /// Number of voters in the epoch.
    pub voters: usize,
}

impl Link {
    /// Returns whether governors signed, in a disaster recovery. Every quorum of voters has an
    /// executor.
    #[must_use]
    pub fn is_recovery(&self) -> bool {
        self.signed.executors == 0
    }
}

impl From<&VerifiedHeader> for Link {
    fn from(at: &VerifiedHeader) -> Self {
        let (signed, voters) = (at.signers.count(), at.signers.voters);
        Self { epoch: at.epoch, height: at.height, signed, voters }
    }
}

/// A membership whose floor is lower than that of its predecessor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoweredFloor {
    /// The first epoch with this floor.
    pub epoch: u64,
    /// The floor.
    pub floor: Quorum,
}

/// The evidence that a statement rests on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustReport {
    /// The finality mode of the genesis.
    pub finality: FinalityMode,
    /// The minimum that the policy demanded of each link.
    pub required: Quorum,
    /// The first link with the fewest signers, from the genesis to the proof's headers.
    pub weakest_link: Link,
    /// The first link with the fewest executors.
    pub fewest_executors: Link,
    /// The lowest floor that the chain says governors lowered it to, even if it was restored later.
    pub lowered_floor: Option<LoweredFloor>,
    /// The highest link that governors signed in a disaster recovery. Blocks that were final before
    /// it may be missing from this history.
    pub recovery: Option<Link>,
    /// Height of the trusted header. The minimum was not demanded of links up to this height.
    pub trusted_height: Option<u64>,
}

impl TrustPolicy {
    /// Returns the minimum for each link, given the floor of the genesis.
    #[must_use]
    pub fn required(&self, genesis_floor: Quorum) -> Quorum {
        let signers = self.min_signers.unwrap_or(genesis_floor.signers);
        let executors = self.min_executors.unwrap_or(genesis_floor.executors.min(signers));
        Quorum { signers, executors }
    }

    /// Checks the certificates that a verified proof depends on. `at` is its statement's header.
    pub(crate) fn check_links(
        &self,
        light_client: &LightClient,
        proof: &Proof,
        at: &VerifiedHeader,
        history: &[HistoryLink],
    ) -> Result<TrustReport, ProofError> {
        let (rules, headers, own) = (light_client.genesis_rules(), proof.headers(), Link::from(at));
        let mut links: Vec<Link> = light_client.links_up_to(proof.epoch()).collect();
        for signed in &headers {
            links.push(light_client.count_signers(signed)?);
        }
        let pinned = self.trusted_header.map(|pin| pin.check(light_client, &headers, history));
        let trusted_height = pinned.transpose()?;
        let required = self.required(rules.floor);
        let needed = || links.iter().filter(|link| Some(link.height) > trusted_height);
        let is_weak = |link: &&Link| match link.is_recovery() {
            true => link.signed.signers < required.signers,
            false => !link.signed.meets(required),
        };
        if let Some(link) = needed().find(is_weak) {
            let least = needed().fold(link.signed, |least, link| least.at_most(link.signed));
            let least = least.at_least(Quorum::ONE);
            return Err(ProofError::WeakLink { link: *link, required, least });
        }
        let weakest = links.iter().min_by_key(|link| (link.signed.signers, link.signed.executors));
        let fewest_executors = links.iter().min_by_key(|link| link.signed.executors);
        let recovery = links.iter().filter(|link| link.is_recovery()).max_by_key(|it| it.height);
        Ok(TrustReport {
            finality: rules.finality,
            required,
            weakest_link: weakest.copied().unwrap_or(own),
            fewest_executors: fewest_executors.copied().unwrap_or(own),
            lowered_floor: lowered_floor(light_client, proof.epoch()),
            recovery: recovery.copied(),
            trusted_height,
        })
    }
}

fn lowered_floor(light_client: &LightClient, last_epoch: u64) -> Option<LoweredFloor> {
    let floor = |epoch| light_client.membership(epoch).map(|membership| membership.rules.floor);
    let lowered = (1..=last_epoch).filter_map(|epoch| {
        let (before, floor) = (floor(epoch - 1)?, floor(epoch)?);
        (!floor.meets(before)).then_some(LoweredFloor { epoch, floor })
    });
    lowered.min_by_key(|lowered| (lowered.floor.signers, lowered.floor.executors))
}

impl MaxAge {
    /// Checks the time of a header. A time in the future is refused too, or one header from a wrong
    /// clock would count as recent for a long time.
    pub(crate) fn check(self, time_ms: u64) -> Result<(), ProofError> {
        let (age_ms, max_ms) = (self.now_ms.saturating_sub(time_ms), self.age_ms);
        if age_ms > max_ms {
            return Err(ProofError::TooOld { age_ms, max_ms });
        }
        match time_ms.saturating_sub(self.now_ms) {
            ahead_ms if ahead_ms > CLOCK_SKEW_MAX_MS => Err(ProofError::InTheFuture { ahead_ms }),
            _ => Ok(()),
        }
    }
}

impl TrustedHeader {
    /// Checks that each of `headers` is this header, an ancestor or a legitimate descendant of it.
    /// Returns its height.
    fn check(
        self,
        light_client: &LightClient,
        headers: &[&SignedHeader],
        history: &[HistoryLink],
    ) -> Result<u64, ProofError> {
        let headers = || headers.iter().map(|signed| &signed.header);
        let linked = || history.iter().flat_map(|link| [&link.earlier, &link.later]);
        let Some(trusted) = headers().chain(linked()).find(|header| header.hash() == self.hash)
        else {
            let is_rival = |header: &&Header| Some(header.height) == self.height;
            return Err(match headers().chain(linked()).find(is_rival) {
                Some(rival) => ProofError::OtherHistory { height: rival.height },
                None => ProofError::NotLinked,
            });
        };
        if trusted.chain != light_client.chain() {
            let (expected, found) = (light_client.chain(), trusted.chain);
            return Err(ProofError::WrongChain { expected, found });
        }
        if let Some(expected) = self.height.filter(|height| *height != trusted.height) {
            let what = "the height of the trusted header";
            return Err(ProofError::ValueMismatch { what, expected, found: trusted.height });
        }
        for header in headers().filter(|header| *header != trusted) {
            if header.height <= trusted.height {
                check_ancestry(header, trusted, history)?;
                continue;
            }
            check_ancestry(trusted, header, history)?;
            // Former voters can put any header into an invented history, so ancestry is not enough.
            let voters = light_client.membership_after(trusted.height);
            if voters.is_none_or(|voters| voters.hash() != trusted.membership_hash) {
                return Err(ProofError::OtherVoters { height: trusted.height });
            }
        }
        Ok(trusted.height)
    }
}

/// Checks that `earlier` is in the history of `later`.
fn check_ancestry(
    earlier: &Header,
    later: &Header,
    history: &[HistoryLink],
) -> Result<(), ProofError> {
    let other = ProofError::OtherHistory { height: earlier.height };
    if earlier.height == later.height {
        return Err(other);
    }
    let heights = (earlier.height, later.height);
    let link = history.iter().find(|link| (link.earlier.height, link.later.height) == heights);
    let path = &link.ok_or(ProofError::NotLinked)?.path;
    merkle::verify_inclusion(earlier.hash(), earlier.height, later.height, path, later.history_root)
        .map_err(|_| other)
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { epoch, height, signed, voters } = self;
        match self.is_recovery() {
            true => write!(f, "{} of {voters} governors", signed.signers)?,
            false => write!(f, "{signed}")?,
        }
        write!(f, " in epoch {epoch}, at height {height}")
    }
}

/// Displays one indented line for each finding.
impl fmt::Display for TrustReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "  weakest link since the genesis: {}", self.weakest_link)?;
        if self.fewest_executors.signed.executors < self.weakest_link.signed.executors {
            write!(f, "\n  fewest  executors: {}", self.fewest_executors)?;
        }
        write!(f, "\n  quorum  {} finality; required of each link", self.finality.name())?;
        if let Some(height) = self.trusted_height {
            write!(f, " above the trusted header at height {height}")?;
        }
        write!(f, ": {}", self.required)?;
        if let Some(link) = self.recovery {
            write!(f, "\n  disaster recovery: signed by {link}; earlier payments may be lost")?;
        }
        match self.lowered_floor {
            Some(LoweredFloor { epoch, floor }) => {
                write!(f, "\n  floor   lowered to {floor} in epoch {epoch}")
            }
            None => Ok(()),
        }
    }
}
