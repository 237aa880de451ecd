//! Decoding, hashing and stateless validation, singly or in batches.

use super::{PreparedTransaction, evidence, netting, reads};
use crate::state::windows::Fingerprint;
use bytes::Bytes;
use kanjo_types::codec::{DENSE_RATIO, DecodeError};
use kanjo_types::outcome::Refusal;
use kanjo_types::record::RowKey;
use kanjo_types::transaction::{
    REVERSAL_BYTES_MAX, RefusalError, SignedTransaction, TRANSACTION_BYTES_MAX,
    TRANSACTION_DECODED_BYTES_MAX,
};
use kanjo_types::{ChainId, Hash, TransactionBody, TransactionId, codec, stored};

/// Decodes a transaction and runs all checks that need neither ledger state nor signature
/// verification.
///
/// # Errors
/// [`Refusal::TooLarge`], [`Refusal::Malformed`], [`Refusal::WrongChain`], or an error of
/// [`kanjo_types::TransactionBody::validate`].
pub fn prepare(raw: Bytes, chain: ChainId) -> Result<PreparedTransaction, RefusalError> {
    decode(raw, chain)?.check()
}

/// A decoded transaction for this ledger that has not passed stateless validation yet.
pub struct DecodedTransaction {
    raw: Bytes,
    transaction: SignedTransaction,
    id: TransactionId,
    witness: Hash,
    decoded_bytes: usize,
}

impl DecodedTransaction {
    /// Returns what was signed.
    #[must_use]
    pub fn body(&self) -> &TransactionBody {
        &self.transaction.body
    }

    /// Returns the [decoded size](codec), in bytes.
    #[must_use]
    pub fn decoded_bytes(&self) -> usize {
        self.decoded_bytes
    }

    /// Returns the number of public keys in the body. Each must be validated before the sender is
    /// authenticated, and thousands of keys cost as much as thousands of payments.
    #[must_use]
    pub fn keys(&self) -> usize {
        self.transaction.body.key_count()
    }

    /// Runs stateless validation, the second half of [`prepare`].
    ///
    /// # Errors
    /// An error of [`kanjo_types::TransactionBody::validate`], or an invalid netting operation.
    pub fn check(self) -> Result<PreparedTransaction, RefusalError> {
        let mut checked = self.validate();
        set_keys(checked.iter_mut());
        checked
    }

    /// Runs [`Self::check`] on a batch, computing several digests at a time.
    pub fn check_all(
        all: impl Iterator<Item = Result<Self, RefusalError>>,
    ) -> Vec<Result<PreparedTransaction, RefusalError>> {
        let mut checked = Vec::from_iter(all.map(|decoded| decoded?.validate()));
        set_keys(checked.iter_mut().flatten());
        checked
    }

    /// Leaves the result's keys unset.
    fn validate(self) -> Result<PreparedTransaction, RefusalError> {
        let Self { raw, transaction, id, witness, decoded_bytes } = self;
        let is_bulky =
            decoded_bytes > DENSE_RATIO * kanjo_types::transaction::TRANSACTION_BYTES_MAX;
        let checked = transaction.body.validate();
        checked.map_err(|refused| {
            RefusalError::new(refused.refusal, format!("body.{}", refused.field))
        })?;
        let proofs = netting::proof_count(&transaction);
        if proofs > 0 {
            netting::check_single_proof_operation(&transaction)?;
        }
        let proofs = proofs + evidence::cost_ms(&transaction);
        let proofs = proofs + usize::from(transaction.body.ethereum().is_some());
        let (fingerprint, external_id) = (None, None);
        Ok(PreparedTransaction {
            raw,
            transaction,
            id,
            witness,
            proofs,
            is_bulky,
            fingerprint,
            external_id,
        })
    }
}

/// Sets the digests under which the transactions' idempotency keys and external ids are looked up.
fn set_keys<'a>(all: impl Iterator<Item = &'a mut PreparedTransaction>) {
    let (mut with_key, mut with_id) = (Vec::new(), Vec::new());
    for PreparedTransaction { transaction, fingerprint, external_id, .. } in all {
        let body = &transaction.body;
        with_key.extend(body.idempotency_key.as_deref().map(|key| ((body, key), fingerprint)));
        with_id.extend(reads::id_of_payment(body).map(|id| ((id, body.author), external_id)));
    }
    let fingerprints = Fingerprint::of_all(with_key.iter().map(|it| it.0));
    with_key.into_iter().zip(fingerprints).for_each(|((_, own), it)| *own = Some(it));
    let keys = Vec::from_iter(RowKey::payment_ids(with_id.iter().map(|it| it.0)));
    with_id.into_iter().zip(keys).for_each(|((_, external_id), key)| *external_id = Some(key));
}

/// Decodes and hashes a transaction, the first half of [`prepare`]. The cost depends mainly on its
/// size.
///
/// # Errors
/// [`Refusal::TooLarge`], [`Refusal::Malformed`] or [`Refusal::WrongChain`].
pub fn decode(raw: Bytes, chain: ChainId) -> Result<DecodedTransaction, RefusalError> {
    let too_dense = || RefusalError::new(Refusal::TooLarge, "transaction: at most 48 MiB decoded");
    let decoded = decode_unhashed(raw, chain, TRANSACTION_DECODED_BYTES_MAX);
    let mut decoded = decoded.map_err(|error| match error {
        Undecoded::Heavy(_) => too_dense(),
        Undecoded::Refused(refused) => refused,
    })?;
    set_digests(std::slice::from_mut(&mut decoded).iter_mut());
    Ok(decoded)
}

/// A transaction that [`decode_light`] has not decoded.
#[derive(Debug)]
pub enum Undecoded {
    /// It is large or [dense](DENSE_RATIO). Pass it to [`decode`] when there is memory for it.
    Heavy(Bytes),
    /// [`decode`] refuses it.
    Refused(RefusalError),
}

/// The decoded size up to which a transaction that is not dense is light, in bytes.
const LIGHT_DECODED_BYTES_MAX: usize = 8 << 20;

/// Runs [`decode`] on a batch, computing several digests at a time. It leaves out the heavy
/// transactions, so the result's decoded size is at most [`DENSE_RATIO`] times that of the input.
#[must_use]
pub fn decode_light(
    raws: Vec<Bytes>,
    chain: ChainId,
) -> Vec<Result<DecodedTransaction, Undecoded>> {
    let light = |raw: Bytes| {
        let limit = raw.len().saturating_mul(DENSE_RATIO).min(LIGHT_DECODED_BYTES_MAX);
        decode_unhashed(raw, chain, limit)
    };
    let mut decoded: Vec<_> = raws.into_iter().map(light).collect();
    set_digests(decoded.iter_mut().flatten());
    decoded
}

fn set_digests<'a>(decoded: impl Iterator<Item = &'a mut DecodedTransaction>) {
    let mut decoded: Vec<&mut DecodedTransaction> = decoded.collect();
    let parts = decoded
        .iter()
        .map(|decoded| (&decoded.raw[..], stored::body_length(&decoded.raw, &decoded.transaction)));
    let digests = stored::digest_transactions(parts);
    for (decoded, (id, witness)) in decoded.iter_mut().zip(digests) {
        (decoded.id, decoded.witness) = (id, witness);
    }
}

/// Decodes a transaction whose decoded size is at most `limit`, and leaves its digests unset.
fn decode_unhashed(
    raw: Bytes,
    chain: ChainId,
    limit: usize,
) -> Result<DecodedTransaction, Undecoded> {
    let refuse = |refusal, field: &str| Undecoded::Refused(RefusalError::new(refusal, field));
    let too_large = || refuse(Refusal::TooLarge, "transaction");
    if raw.len() > REVERSAL_BYTES_MAX {
        return Err(too_large());
    }
    let (transaction, decoded_bytes) = match codec::from_bytes_within(&raw, limit) {
        Ok(decoded) => decoded,
        Err(DecodeError::TooLarge(_)) => return Err(Undecoded::Heavy(raw)),
        Err(_) if raw.len() > TRANSACTION_BYTES_MAX => return Err(too_large()),
        Err(error) => return Err(refuse(Refusal::Malformed, &error.to_string())),
    };
    let SignedTransaction { body, .. } = &transaction;
    if raw.len() > TRANSACTION_BYTES_MAX && body.evidence_count() == 0 {
        return Err(too_large());
    }
    if kanjo_types::protocol::check(body.version).is_ok() && body.chain != chain {
        return Err(refuse(Refusal::WrongChain, "body.chain"));
    }
    let (id, witness) = (TransactionId::default(), Hash::ZERO);
    Ok(DecodedTransaction { raw, transaction, id, witness, decoded_bytes })
}

/// Runs [`prepare`] on an already decoded value, such as a JSON submission.
///
/// # Errors
/// See [`prepare`].
pub fn prepare_value(
    transaction: &SignedTransaction,
    chain: ChainId,
) -> Result<PreparedTransaction, RefusalError> {
    prepare(Bytes::from(codec::to_bytes(transaction)), chain)
}
