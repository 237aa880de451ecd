//! Guarded signing: the only code that uses the vote key.
//!
//! # Invariants
//! - The guard's record is durable before a vote or proposal is signed.

use crate::attestor::{AttestorKind, qualifying, session_hash};
use crate::double_sign_guard::{Guard, GuardError};
use crate::evidence::{Claims, NONCE_LEN};
use crate::rules::{ProposalRequest, Refusal, VoteRequest};
use borsh::{BorshDeserialize, BorshSerialize};
use ed25519_zebra::{SigningKey, VerificationKeyBytes};
use kanjo_types::Hash;
use kanjo_types::block::{Vote, integrity_answer, proposal_digest, vote_digest};
use kanjo_types::id::ChainId;
use kanjo_types::membership::{NodeCertificate, Notice, NoticeSignature, notice_digest};
use serde::Serialize;

/// The verified identity of the requesting node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    /// The ledger's chain id.
    pub chain: ChainId,
    /// Hash of the node's certificate.
    pub certificate: Hash,
    /// SHA-256 of the node's binary.
    pub measurement: Hash,
}

/// The status of a sentinel.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize)]
pub struct Status {
    /// The public vote key.
    #[serde(with = "hex::serde")]
    pub vote_key: [u8; 32],
    /// The ledger that the sentinel is bound to, if any.
    pub chain: Option<ChainId>,
    /// The kind of attestor.
    pub attestor: AttestorKind,
    /// The counter value in the guard's record.
    pub count: u64,
    /// The newest known epoch. Earlier ones are refused.
    pub epoch: u64,
    /// The highest height voted for.
    pub highest_vote: Option<u64>,
    /// The highest term and height proposed.
    pub highest_proposal: Option<(u64, u64)>,
    /// The failure that stopped signing, if any.
    pub stopped: Option<String>,
}

/// The vote key together with its guard.
pub struct GuardedKey {
    key: SigningKey,
    guard: Guard,
}

impl GuardedKey {
    /// Creates a signer from the vote key's seed and its guard.
    #[must_use]
    pub fn new(seed: [u8; 32], guard: Guard) -> Self {
        Self { key: SigningKey::from(seed), guard }
    }

    /// Returns the public vote key.
    #[must_use]
    pub fn vote_key(&self) -> [u8; 32] {
        VerificationKeyBytes::from(&self.key).into()
    }

    /// Returns the guard.
    #[must_use]
    pub fn guard(&self) -> &Guard {
        &self.guard
    }

    /// Checks that the certificate is valid and names this vote key, then binds the guard to the
    /// ledger.
    ///
    /// # Errors
    /// Fails with [`Refusal::Certificate`] or [`Refusal::OtherChain`], or on an I/O error.
    pub fn bind_node(
        &mut self,
        chain: ChainId,
        certificate: &NodeCertificate,
    ) -> Result<(), GuardError> {
        if let Err((_, field)) = certificate.check() {
            return Err(Refusal::Certificate(format!("its {field} is not valid")).into());
        }
        if certificate.vote_key != self.vote_key() {
            let why = "its vote_key is not this sentinel's".to_owned();
            return Err(Refusal::Certificate(why).into());
        }
        self.guard.bind(chain)
    }

    /// Signs proposals, all or none.
    ///
    /// # Errors
    /// Fails if the guard refuses or fails.
    pub fn proposals(
        &mut self,
        chain: ChainId,
        requests: &[ProposalRequest],
    ) -> Result<Vec<[u8; 64]>, GuardError> {
        self.guard.bind(chain)?;
        self.guard.proposals(requests)?;
        let sign = |request: &ProposalRequest| {
            let ProposalRequest { term, height, content } = request;
            self.sign(&proposal_digest(chain, *term, *height, content))
        };
        Ok(requests.iter().map(sign).collect())
    }

    /// Signs votes, all or none. The integrity answer always uses the node's current measurement,
    /// even for a repeated vote.
    ///
    /// # Errors
    /// Fails if the guard refuses or fails.
    pub fn votes(
        &mut self,
        node: &NodeIdentity,
        member: u16,
        requests: &[VoteRequest],
    ) -> Result<Vec<Vote>, GuardError> {
        self.guard.bind(node.chain)?;
        self.guard.votes(requests)?;
        let vote = |request: &VoteRequest| {
            let VoteRequest { epoch, height, header, challenge } = request;
            let answer = integrity_answer(&node.measurement, &node.certificate, challenge, header);
            let signature = self.sign(&vote_digest(*epoch, *height, header, &answer));
            Vote { voter: member, answer, signature }
        };
        Ok(requests.iter().map(vote).collect())
    }

    /// Refuses all epochs below `epoch` from now on.
    ///
    /// # Errors
    /// Fails if the guard fails.
    pub fn enter_epoch(&mut self, epoch: u64) -> Result<(), GuardError> {
        self.guard.enter_epoch(epoch)
    }

    /// Signs a notice: one about this member itself, or the ejection of other members.
    ///
    /// # Errors
    /// Fails with [`Refusal::Notice`] for any other notice, with [`Refusal::StaleEpoch`], or if the
    /// guard fails.
    pub fn notice(
        &mut self,
        chain: ChainId,
        member: u16,
        epoch: u64,
        notice: &Notice,
    ) -> Result<NoticeSignature, GuardError> {
        self.guard.bind(chain)?;
        self.guard.state().check_epoch(epoch)?;
        let refused = |why: &str| Refusal::Notice { member, why: why.to_owned() };
        match notice {
            Notice::Leave { member: who }
            | Notice::Rejoin { member: who }
            | Notice::Support { member: who, .. }
                if *who != member =>
            {
                return Err(refused("it is about another member").into());
            }
            Notice::Eject { members } if members.contains(&member) => {
                return Err(refused("it ejects this member").into());
            }
            Notice::Quarantine { .. } => {
                return Err(refused("quarantine notices carry a proof and are not signed").into());
            }
            Notice::Recover { .. } => return Err(refused("governors sign a recovery").into()),
            Notice::Leave { .. }
            | Notice::Rejoin { .. }
            | Notice::Support { .. }
            | Notice::Eject { .. } => {}
        }
        Ok(NoticeSignature { member, signature: self.sign(&notice_digest(chain, epoch, notice)) })
    }

    /// Produces attestation evidence for a verifier's nonce.
    ///
    /// # Errors
    /// Fails with [`Refusal::Nonce`] or [`Refusal::Attestor`]. Neither affects later signing.
    pub fn evidence(&mut self, node: &NodeIdentity, nonce: &[u8]) -> Result<Vec<u8>, GuardError> {
        if !NONCE_LEN.contains(&nonce.len()) {
            let found = u32::try_from(nonce.len()).unwrap_or(u32::MAX);
            return Err(Refusal::Nonce { found }.into());
        }
        self.guard.bind(node.chain)?;
        let session = session_hash(&self.vote_key());
        let attested = self.guard.attestor().attest(&qualifying(&session, nonce));
        let attestation = attested.map_err(|error| Refusal::Attestor(error.to_string()))?;
        let state = self.guard.state();
        let claims = Claims {
            nonce: nonce.to_vec(),
            measurement: node.measurement,
            certificate: node.certificate,
            chain: node.chain,
            count: state.count,
            highest_vote: state.highest_vote().map(|signed| signed.height),
            session,
            attestation,
        };
        Ok(claims.sign(&self.key))
    }

    /// Returns the status.
    #[must_use]
    pub fn status(&mut self) -> Status {
        let attestor = self.guard.attestor().kind();
        let state = self.guard.state();
        Status {
            vote_key: self.vote_key(),
            chain: state.chain,
            attestor,
            count: state.count,
            epoch: state.epoch(),
            highest_vote: state.highest_vote().map(|signed| signed.height),
            highest_proposal: state.highest_proposal().map(|signed| (signed.stamp, signed.height)),
            stopped: self.guard.stopped().map(str::to_owned),
        }
    }

    /// Shuts down cleanly.
    ///
    /// # Errors
    /// Fails on an attestor or I/O error.
    pub fn close(self) -> Result<(), GuardError> {
        self.guard.close()
    }

    fn sign(&self, digest: &Hash) -> [u8; 64] {
        self.key.sign(&digest.0).to_bytes()
    }
}
