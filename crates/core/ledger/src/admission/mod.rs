//! Admission: decoding, stateless validation and batch signature verification, all of which precede
//! execution.

mod author;
mod decoding;
mod ethereum;
mod evidence;
pub(crate) mod netting;
mod reads;
mod signatures;
mod signers;

pub use author::{ClaimedAuthor, UNAUTHENTICATED_BYTES_MAX};
pub use decoding::{DecodedTransaction, Undecoded, decode, decode_light, prepare, prepare_value};
pub(crate) use reads::Payment;
pub use signatures::{
    SignatureMismatch, VerificationBatch, verify, verify_lists, verify_one, verify_one_by,
};
pub(crate) use signatures::{unknown_author, verify_signatures};
pub use signers::AuthorKeys;
pub(crate) use signers::{SignerRecord, signers_record};

use crate::ops::money::refund::evidence_height;
use crate::state::resolved::Generation;
use crate::state::windows::{Fingerprint, IdKey};
use bytes::Bytes;
use kanjo_types::record::RowKey;
use kanjo_types::transaction::{Refund, RefusalError, SignedTransaction};
use kanjo_types::{Hash, Operation, TransactionId};
use signers::Signers;

/// A well-formed transaction for this ledger whose signatures have not been verified yet.
#[derive(Debug, Clone)]
pub struct PreparedTransaction {
    raw: Bytes,
    transaction: SignedTransaction,
    id: TransactionId,
    witness: Hash,
    proofs: usize,
    /// Whether it takes more memory than the largest ordinary transaction that is not dense.
    pub(crate) is_bulky: bool,
    fingerprint: Option<Fingerprint>,
    /// The key of a payment's external id, which takes a hash to compute.
    pub(crate) external_id: Option<RowKey>,
}

impl PreparedTransaction {
    /// Returns roughly how many milliseconds it takes to verify the remaining proofs: those of
    /// confidential amounts, evidence about other zones, and an Ethereum signature.
    #[must_use]
    pub fn proofs(&self) -> usize {
        self.proofs
    }

    /// Verifies the transaction's proofs now, so that later stages can skip them.
    ///
    /// # Errors
    /// A refusal if a proof is invalid.
    pub(crate) fn check_proofs(mut self) -> Result<Self, RefusalError> {
        signatures::check_proofs(&self)?;
        self.proofs = 0;
        Ok(self)
    }

    pub(crate) fn fingerprint(&self) -> Option<&Fingerprint> {
        self.fingerprint.as_ref()
    }

    pub(crate) fn id_key(&self) -> IdKey {
        IdKey::new(&self.id, self.transaction.body.valid_until_ms)
    }

    /// Returns the transaction id, which is the digest of the signed body.
    #[must_use]
    pub fn id(&self) -> TransactionId {
        self.id
    }

    /// Returns the decoded transaction.
    #[must_use]
    pub fn transaction(&self) -> &SignedTransaction {
        &self.transaction
    }

    /// Returns the canonical encoding.
    #[must_use]
    pub fn raw(&self) -> &Bytes {
        &self.raw
    }

    /// Returns the digest of the signatures.
    #[must_use]
    pub fn witness(&self) -> Hash {
        self.witness
    }
}

/// A transaction whose signatures were verified against a specific version of its signers' keys.
#[derive(Debug, Clone)]
pub struct VerifiedTransaction {
    prepared: PreparedTransaction,
    signers: Signers,
    /// The [digest](signers_record) of `signers`.
    pub(crate) signers_record: Hash,
    /// The generation in which the signers were looked up.
    generation: Generation,
    headers: Vec<(u64, Hash)>,
}

impl VerifiedTransaction {
    #[inline]
    fn new(prepared: PreparedTransaction, keys: AuthorKeys, signers_record: Hash) -> Self {
        let AuthorKeys { signers, generation, .. } = keys;
        Self { prepared, signers, signers_record, generation, headers: Vec::new() }
    }

    /// Returns the underlying transaction.
    #[must_use]
    pub fn prepared(&self) -> &PreparedTransaction {
        &self.prepared
    }

    /// Returns the user records whose keys signed, the author's first.
    pub(crate) fn signers(&self) -> &[SignerRecord] {
        &self.signers
    }

    pub(crate) fn generation(&self) -> Generation {
        self.generation
    }

    /// Returns the header hashes against which the transaction's evidence is checked.
    pub(crate) fn headers(&self) -> &[(u64, Hash)] {
        &self.headers
    }

    /// Returns the heights, in ascending order, of the earlier blocks that the transaction's
    /// evidence refers to. Pass their header hashes to [`VerifiedTransaction::set_headers`]
    /// before execution. The list is almost always empty.
    #[must_use]
    pub fn required_header_heights(&self) -> Vec<u64> {
        required_header_heights(&self.prepared.transaction.body.operations)
    }

    /// Sets the header hashes of earlier blocks, in ascending order of height.
    ///
    /// For determinism every node must pass the same list: exactly the required heights that are
    /// below the block in which the transaction executes.
    pub fn set_headers(&mut self, headers: Vec<(u64, Hash)>) {
        self.headers = headers;
    }
}

/// Returns the heights of the blocks that the evidence in `operations` refers to, ascending.
#[must_use]
pub fn required_header_heights(operations: &[Operation]) -> Vec<u64> {
    let mut heights = Vec::new();
    for operation in operations {
        match operation {
            Operation::Action { evidence, .. } | Operation::ApproveAction { evidence, .. } => {
                heights.extend(evidence.iter().map(|evidence| evidence.header.height));
            }
            Operation::Refund(Refund { evidence, .. }) => heights.extend(evidence_height(evidence)),
            _ => {}
        }
    }
    heights.sort_unstable();
    heights.dedup();
    heights
}
