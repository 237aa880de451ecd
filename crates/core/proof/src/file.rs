//! The JSON proof file: `{ "kanjo_proof": 2, "chain": "<hex>", "proof": { "kind": … } }`. If the
//! membership has changed since the genesis, `"memberships": […]` precedes the proof.
//! `"history_links": […]` connects it to a trusted header.

use crate::error::ProofError;
use crate::light_client::LightClient;
use crate::proof::{MembershipProof, Proof};
use crate::statement::Statement;
use crate::trust::{HistoryLink, TrustPolicy};
use kanjo_types::{ChainId, Genesis};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The version of the file format.
pub const FILE_VERSION: u32 = 2;
/// Maximum size of a proof file: 64 MiB.
pub const FILE_BYTES_MAX: usize = 64 << 20;
/// Maximum memory for parsing a proof file, in bytes.
const FILE_DECODED_BYTES_MAX: usize = 8 * FILE_BYTES_MAX;

/// A proof and the ledger that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProofFile {
    /// [`FILE_VERSION`].
    pub kanjo_proof: u32,
    /// Chain id of the genesis to verify against.
    pub chain: ChainId,
    /// Membership proofs from the genesis up to the signing epoch, in ascending order. Empty if the
    /// genesis voters signed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub memberships: Vec<MembershipProof>,
    /// Links between the proof's headers and a header that the verifier trusts. They are ignored
    /// unless the policy names that header.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history_links: Vec<HistoryLink>,
    /// The proof.
    pub proof: Proof,
}

/// An error in reading or writing a proof file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// The file exceeds [`FILE_BYTES_MAX`].
    #[error("the file has {0} bytes; a proof file has at most 67,108,864 (64 MiB)")]
    TooLarge(usize),
    /// The text is not a JSON object with a `kanjo_proof` version.
    #[error("not a proof file: it must be a JSON object with \"kanjo_proof\": 2 ({0})")]
    NotAProofFile(String),
    /// The file format version is not supported.
    #[error("unsupported proof file version {0}; this software supports version 2")]
    Version(u64),
    /// A field is missing or invalid.
    #[error("malformed proof file: {0}")]
    Malformed(String),
    /// The proof cannot be serialized.
    #[error("cannot serialize the proof as JSON: {0}")]
    Unwritable(String),
    /// Parsing the file would take too much memory.
    #[error("the file has too many values; a proof file takes at most 512 MiB once parsed")]
    TooManyValues,
}

/// The version field alone, which is parsed before the rest of the file.
#[derive(Deserialize)]
struct VersionProbe {
    kanjo_proof: u64,
}

impl ProofFile {
    /// Creates a proof file in the current format version.
    #[must_use]
    pub fn new(chain: ChainId, proof: Proof) -> Self {
        Self {
            kanjo_proof: FILE_VERSION,
            chain,
            memberships: Vec::new(),
            history_links: Vec::new(),
            proof,
        }
    }

    /// Attaches the membership proofs that lead from the genesis to the signing epoch.
    #[must_use]
    pub fn with_memberships(self, memberships: Vec<MembershipProof>) -> Self {
        Self { memberships, ..self }
    }

    /// Returns the (earlier, later) heights of the `extends` proofs whose [`HistoryLink`]s connect
    /// this proof to the header at `trusted_height`.
    #[must_use]
    pub fn links_needed(&self, trusted_height: u64) -> BTreeSet<(u64, u64)> {
        let heights = self.proof.headers().into_iter().map(|signed| signed.header.height);
        let others = heights.filter(|height| *height != trusted_height);
        others.map(|height| (height.min(trusted_height), height.max(trusted_height))).collect()
    }

    /// Serializes the file as pretty-printed JSON.
    ///
    /// # Errors
    /// Returns [`FileError::TooLarge`] if the result is too large to be read back.
    pub fn to_json(&self) -> Result<String, FileError> {
        let text = serde_json::to_string_pretty(self)
            .map_err(|error| FileError::Unwritable(error.to_string()))?;
        if text.len() > FILE_BYTES_MAX { Err(FileError::TooLarge(text.len())) } else { Ok(text) }
    }

    /// Parses a proof file.
    ///
    /// # Errors
    /// Returns [`FileError`] if the text is too large, is not a proof file, has an unsupported
    /// version or is malformed.
    pub fn from_json(text: &str) -> Result<Self, FileError> {
        if text.len() > FILE_BYTES_MAX {
            return Err(FileError::TooLarge(text.len()));
        }
        if kanjo_types::json::decoded_bytes(text.as_bytes()) > FILE_DECODED_BYTES_MAX {
            return Err(FileError::TooManyValues);
        }
        let head: VersionProbe = serde_json::from_str(text)
            .map_err(|error| FileError::NotAProofFile(error.to_string()))?;
        if head.kanjo_proof != u64::from(FILE_VERSION) {
            return Err(FileError::Version(head.kanjo_proof));
        }
        serde_json::from_str(text).map_err(|error| FileError::Malformed(error.to_string()))
    }

    /// Verifies the file under the default [`TrustPolicy`].
    ///
    /// # Errors
    /// See [`ProofFile::check_with_policy`].
    pub fn check(&self, genesis: &Genesis) -> Result<Statement, ProofError> {
        self.check_with_policy(genesis, &TrustPolicy::default())
    }

    /// Verifies that the file belongs to the ledger of `genesis`, then verifies the proof under
    /// `policy`.
    ///
    /// # Errors
    /// Returns the first failure: [`ProofError::WrongChain`], then errors in the memberships in
    /// order, then the errors of [`Proof::check_with_policy`].
    pub fn check_with_policy(
        &self,
        genesis: &Genesis,
        policy: &TrustPolicy,
    ) -> Result<Statement, ProofError> {
        let expected = genesis.chain_id();
        if self.chain != expected {
            return Err(ProofError::WrongChain { expected, found: self.chain });
        }
        let mut trust = LightClient::new(genesis)?;
        self.memberships.iter().try_for_each(|membership| trust.advance(membership))?;
        self.proof.check_with_policy(&trust, policy, &self.history_links)
    }
}
