//! The node's signing interface, [`Signer`], and its in-process implementation.

use crate::attestor::software::{SoftwareAttestor, UnsyncedCounter};
use crate::double_sign_guard::{Guard, GuardError, RecordStore};
use crate::rules::{ProposalRequest, Refusal, VoteRequest};
use crate::signing::{GuardedKey, NodeIdentity, Status};
use ed25519_zebra::{SigningKey, VerificationKeyBytes};
use kanjo_types::Hash;
use kanjo_types::block::Vote;
use kanjo_types::id::ChainId;
use kanjo_types::membership::{NodeCertificate, Notice, NoticeSignature};
use std::num::NonZeroU64;

/// The reason signing failed.
#[derive(Debug, thiserror::Error)]
pub enum SignerError {
    /// The sentinel refused the request. Retrying will not help.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Every attempt to reach the sentinel failed.
    #[error("the sentinel could not be reached after {tries} attempts: {last}")]
    Unreachable {
        /// The number of attempts.
        tries: u32,
        /// The error of the last attempt.
        last: String,
    },
    /// The sentinel's response is malformed or does not match the request.
    #[error("invalid response from the sentinel: {0}")]
    InvalidResponse(String),
    /// The guard failed or refused to open. Only returned by an in-process signer.
    #[error(transparent)]
    Guard(GuardError),
}

impl From<GuardError> for SignerError {
    fn from(error: GuardError) -> Self {
        match error {
            GuardError::Refused(refusal) => Self::Refused(refusal),
            GuardError::Stopped(why) => Self::Refused(Refusal::Stopped(why)),
            other => Self::Guard(other),
        }
    }
}

/// Signs on behalf of one node in one ledger. Calls block on disk I/O.
pub trait Signer: Send {
    /// Returns whether the sentinel has come back without a vote that it had signed. This signer
    /// then signs nothing more, and the node must restart, which makes it recover.
    fn has_forgotten_votes(&self) -> bool {
        false
    }

    /// Signs up to [`crate::rules::PROPOSALS_REMEMBERED`] proposals, all or none.
    ///
    /// # Errors
    /// Fails if the sentinel refuses or is unavailable.
    fn proposals(&mut self, requests: &[ProposalRequest]) -> Result<Vec<[u8; 64]>, SignerError>;

    /// Signs up to [`crate::rules::VOTES_REMEMBERED`] votes as `member`, all or none.
    ///
    /// # Errors
    /// Fails if the sentinel refuses or is unavailable.
    fn votes(&mut self, member: u16, requests: &[VoteRequest]) -> Result<Vec<Vote>, SignerError>;

    /// Signs a notice as `member`.
    ///
    /// # Errors
    /// Fails if the sentinel refuses or is unavailable.
    fn notice(
        &mut self,
        member: u16,
        epoch: u64,
        notice: &Notice,
    ) -> Result<NoticeSignature, SignerError>;

    /// Announces that `epoch` has begun. The sentinel durably refuses earlier epochs from then on.
    ///
    /// # Errors
    /// Fails if the sentinel is unavailable.
    fn enter_epoch(&mut self, epoch: u64) -> Result<(), SignerError>;

    /// Returns attestation evidence for a nonce of 8 to 64 bytes (see [`crate::evidence`]).
    ///
    /// # Errors
    /// Fails if the sentinel refuses or is unavailable.
    fn evidence(&mut self, nonce: &[u8]) -> Result<Vec<u8>, SignerError>;

    /// Returns the sentinel's status.
    ///
    /// # Errors
    /// Fails if the sentinel is unavailable.
    fn status(&mut self) -> Result<Status, SignerError>;

    /// Returns the hash of the node's binary that integrity answers are computed from.
    fn measurement(&self) -> Hash;

    /// Returns the public vote key.
    fn vote_key(&self) -> [u8; 32];
}

/// A signer that runs in the node's own process, for single-node ledgers and the simulator. It
/// provides double-sign protection, but does not isolate the key from the node.
pub struct LocalSigner {
    signing: GuardedKey,
    node: NodeIdentity,
}

/// Stores and keys of a [`LocalSigner`].
pub struct LocalParts {
    /// Seed of the vote key.
    pub vote_seed: [u8; 32],
    /// Seed of the software attestor's key.
    pub attestor_seed: [u8; 32],
    /// The store for the guard's record, and its latest record.
    pub guard: (Box<dyn RecordStore>, Option<Vec<u8>>),
    /// The store for the attestor's counter, and its latest record.
    pub counter: (Box<dyn RecordStore>, Option<Vec<u8>>),
    /// The file for counter increments between syncs, if enabled.
    pub unsynced: Option<UnsyncedCounter>,
    /// Maximum number of signed heights between durable counter increments.
    pub counter_sync_heights: NonZeroU64,
}

impl LocalSigner {
    /// Opens the signer for the node with this certificate and binary hash. If there is neither a
    /// guard record nor a counter, the key is treated as new and its first record is created.
    ///
    /// # Errors
    /// Fails if the guard refuses to open or the certificate is for a different key.
    pub fn open(
        parts: LocalParts,
        chain: ChainId,
        certificate: &NodeCertificate,
        measurement: Hash,
    ) -> Result<Self, SignerError> {
        let LocalParts { vote_seed, attestor_seed, guard, counter, unsynced, counter_sync_heights } =
            parts;
        let (mut store, mut record) = guard;
        let (counter, count) = counter;
        let is_new = record.is_none() && count.is_none();
        let attestor = SoftwareAttestor::open(attestor_seed, counter, count.as_deref(), unsynced);
        let mut attestor = attestor.map_err(GuardError::Attestor)?;
        let key = VerificationKeyBytes::from(&SigningKey::from(vote_seed)).into();
        if is_new {
            record = Some(Guard::create(key, store.as_mut(), &mut attestor)?);
        }
        let (record, attestor) = (record.as_deref(), Box::new(attestor));
        let guard = Guard::open(key, store, record, attestor, counter_sync_heights)?;
        let mut signing = GuardedKey::new(vote_seed, guard);
        signing.bind_node(chain, certificate)?;
        let node = NodeIdentity { chain, certificate: certificate.hash(chain), measurement };
        Ok(Self { signing, node })
    }

    /// Shuts down cleanly.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn close(self) -> Result<(), SignerError> {
        Ok(self.signing.close()?)
    }
}

impl Signer for LocalSigner {
    fn proposals(&mut self, requests: &[ProposalRequest]) -> Result<Vec<[u8; 64]>, SignerError> {
        Ok(self.signing.proposals(self.node.chain, requests)?)
    }

    fn votes(&mut self, member: u16, requests: &[VoteRequest]) -> Result<Vec<Vote>, SignerError> {
        Ok(self.signing.votes(&self.node, member, requests)?)
    }

    fn notice(
        &mut self,
        member: u16,
        epoch: u64,
        notice: &Notice,
    ) -> Result<NoticeSignature, SignerError> {
        Ok(self.signing.notice(self.node.chain, member, epoch, notice)?)
    }

    fn enter_epoch(&mut self, epoch: u64) -> Result<(), SignerError> {
        Ok(self.signing.enter_epoch(epoch)?)
    }

    fn evidence(&mut self, nonce: &[u8]) -> Result<Vec<u8>, SignerError> {
        Ok(self.signing.evidence(&self.node, nonce)?)
    }

    fn status(&mut self) -> Result<Status, SignerError> {
        Ok(self.signing.status())
    }

    fn measurement(&self) -> Hash {
        self.node.measurement
    }

    fn vote_key(&self) -> [u8; 32] {
        self.signing.vote_key()
    }
}
