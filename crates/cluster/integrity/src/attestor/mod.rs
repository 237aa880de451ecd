//! Attestors: a sentinel's root of trust, which provides a monotonic counter and attests to the
//! vote key.
//!
//! | Kind | Counter | Attestation | Protects against |
//! |---|---|---|---|
//! | [`software`] | a file | a signature by a key file | restoring a backup |
//! | [`tpm2`] | a TPM NV counter | a quote over PCRs | attackers with disk access only |
//!
//! # Invariants
//! - The counter never decreases, and `advance` returns only once the new value is durable.
//! - An increment by `advance_unsynced` survives a process crash, but may be lost in a power
//!   failure.

pub mod software;
pub mod tpm2;

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::Hash;
use serde::Serialize;
use sha2::{Digest, Sha256};
use std::num::NonZeroU64;

/// The kind of an attestor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AttestorKind {
    /// File-based. Offers no protection against an attacker who controls the machine.
    Software,
    /// A TPM 2.0.
    Tpm2,
}

impl AttestorKind {
    /// Returns the name used in command-line options and in evidence.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Software => "software",
            Self::Tpm2 => "tpm2",
        }
    }

    /// Returns the default maximum number of signed heights between durable increments. A TPM
    /// increment takes on the order of 10 ms and wears the chip. The software attestor increments
    /// for every batch, but syncs only at this interval.
    #[must_use]
    pub fn default_epoch_heights(self) -> NonZeroU64 {
        match self {
            Self::Software => const { NonZeroU64::new(64).unwrap() },
            Self::Tpm2 => const { NonZeroU64::new(256).unwrap() },
        }
    }
}

/// An attestor's statement about a vote key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Attestation {
    /// A signature by the software attestor's key over the qualifying data.
    Software {
        /// Ed25519 key of the attestor.
        key: [u8; 32],
        /// The signature over [`software::statement`].
        signature: [u8; 64],
    },
    /// A TPM quote.
    Tpm2(crate::tpm::Quote),
}

/// An attestor failure.
#[derive(Debug, thiserror::Error)]
pub enum AttestorError {
    /// The software attestor's files are unreadable, unwritable or invalid.
    #[error("attestor file error: {0}")]
    Files(String),
    /// A TPM operation failed.
    #[error("TPM error: {0}")]
    Tpm(#[from] crate::tpm::TpmError),
}

/// A monotonic counter that can also attest to the vote key.
pub trait Attestor: Send {
    /// Returns the kind of this attestor.
    fn kind(&self) -> AttestorKind;

    /// Returns the current counter value.
    ///
    /// # Errors
    /// Fails if the counter cannot be read.
    fn count(&mut self) -> Result<u64, AttestorError>;

    /// Durably increments the counter and returns the new value.
    ///
    /// # Errors
    /// After an error it is unknown whether the counter was incremented.
    fn advance(&mut self) -> Result<u64, AttestorError>;

    /// Returns whether an increment that can wait would wear the device too fast.
    fn needs_rest(&self) -> bool {
        false
    }

    /// Returns the maximum number of consecutive [`Attestor::advance_unsynced`] calls, or 0 if they
    /// are not supported, as with a TPM.
    fn unsynced_max(&self) -> u64 {
        0
    }

    /// Increments the counter without syncing and returns the new value. The increment may be lost
    /// in a power failure until the next [`Attestor::advance`].
    ///
    /// # Errors
    /// After an error it is unknown whether the counter was incremented.
    fn advance_unsynced(&mut self) -> Result<u64, AttestorError> {
        self.advance()
    }

    /// Attests to `qualifying`, which binds the vote key to the verifier's nonce (see
    /// [`qualifying`]).
    ///
    /// # Errors
    /// Fails if the attestor cannot sign.
    fn attest(&mut self, qualifying: &Hash) -> Result<Attestation, AttestorError>;
}

/// Returns the hash that identifies a vote key in quotes and evidence.
#[must_use]
pub fn session_hash(vote_key: &[u8; 32]) -> Hash {
    Hash(Sha256::digest(vote_key).into())
}

/// Returns the qualifying data that an attestor signs: SHA-256(session key hash ‖ nonce).
#[must_use]
pub fn qualifying(session: &Hash, nonce: &[u8]) -> Hash {
    Hash(Sha256::new().chain_update(session.0).chain_update(nonce).finalize().into())
}
