//! Admission: decoding, stateless validation and batch signature verification, all of which precede
//! execution.

mod author;
mod ethereum;
mod evidence;
pub(crate) mod netting;
mod reads;

pub use author::{ClaimedAuthor, UNAUTHENTICATED_BYTES_MAX};
pub(crate) use reads::Payment;

use crate::ops::money::refund::evidence_height;
use crate::state::State;
use crate::state::resolved::Generation;
use crate::state::windows::{Fingerprint, IdKey};
use bytes::Bytes;
use kanjo_types::batch_signature;
use kanjo_types::codec::{DENSE_RATIO, DecodeError};
use kanjo_types::hash::{self, TAG_SIGNERS};
use kanjo_types::idempotency::key_digests;
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::Refusal;
use kanjo_types::protocol::SECOND;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::signature::{self, KeyHint, SignatureCheck};
use kanjo_types::transaction::{
    REVERSAL_BYTES_MAX, Refund, RefusalError, SignedTransaction, TRANSACTION_BYTES_MAX,
    TRANSACTION_DECODED_BYTES_MAX,
};
use kanjo_types::{
    Access, ChainId, Hash, Operation, PublicKey, TransactionBody, TransactionId, UserId, codec,
    stored,
};
use smallvec::SmallVec;
use std::ops::Range;
use std::vec::IntoIter;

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
    /// [`Refusal::InvalidNetting`] or [`Refusal::InvalidEvidence`] if a proof is invalid.
    pub(crate) fn check_proofs(mut self) -> Result<Self, RefusalError> {
        check_proofs(&self)?;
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
        with_key.extend(body.idempotency_key.as_deref().map(|key| (body, key, fingerprint)));
        with_id.extend(reads::id_of_payment(body).map(|id| ((id, body.author), external_id)));
    }
    let keys = key_digests(with_key.iter().map(|(body, key, _)| (&body.author, *key)));
    let contents = TransactionBody::content_digests(with_key.iter().map(|it| it.0));
    let fingerprints = Vec::from_iter(keys.zip(contents));
    for ((.., fingerprint), (key, content)) in with_key.into_iter().zip(fingerprints) {
        *fingerprint = Some(Fingerprint { key, content });
    }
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

/// The version of a signer's user record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SignerRecord {
    /// The hash of the record, or zero for a self-registering user.
    pub record: Hash,
    /// The user, if it has a record.
    pub user: Option<UserId>,
}

/// The signers' records, the author's first. A payer signs alone, or with its custodian.
type Signers = SmallVec<[SignerRecord; 2]>;

/// The keys that must sign a transaction: the author's (for a self-registering user, those in the
/// transaction) and those of the other parties.
#[derive(Debug, Clone)]
pub struct AuthorKeys {
    /// The keys of each signer, the author's first.
    pub(crate) access: SmallVec<[Access; 2]>,
    /// The point-decompression hint of the author's key, if the author has a single key.
    hint: KeyHint,
    signers: Signers,
    generation: Generation,
}

impl AuthorKeys {
    fn one(access: Access, hint: KeyHint, author: SignerRecord, generation: Generation) -> Self {
        let (access, signers) = (smallvec::smallvec![access], smallvec::smallvec![author]);
        Self { access, hint, signers, generation }
    }

    /// Returns the decompression hint if the transaction needs only one signature, by a single-key
    /// author.
    fn hint(&self) -> Option<KeyHint> {
        matches!(self.access[..], [Access::Single(_)]).then_some(self.hint)
    }

    pub(crate) fn signers(&self) -> &[SignerRecord] {
        &self.signers
    }

    /// Returns the worst-case cost of verifying the required signatures one by one, in units of one
    /// Ed25519 verification.
    #[must_use]
    pub fn cost(&self) -> usize {
        let weight = |key: &PublicKey| match key {
            PublicKey::Ed25519(_) | PublicKey::Address(_) => 1,
            PublicKey::Secp256k1(_) => 3,
            PublicKey::P256(_) | PublicKey::Passkey(_) => 7,
        };
        let cost = |access: &Access| {
            let most_expensive = access.keys().iter().map(weight).max().unwrap_or_default();
            usize::from(access.threshold()) * most_expensive
        };
        self.access.iter().map(cost).sum()
    }

    /// Returns the cost of the signatures if they cannot be batch-verified, in units of one
    /// unbatched Ed25519 verification. Returns 0 if all keys are Ed25519.
    #[must_use]
    pub fn unbatched_cost(&self) -> usize {
        let is_cheap =
            |access: &Access| access.keys().iter().all(|key| matches!(key, PublicKey::Ed25519(_)));
        if self.access.iter().all(is_cheap) { 0 } else { self.cost() }
    }

    /// Returns the value by which a transaction record commits to these keys: the hash of the
    /// author's record (zero for a self-registering user), or a digest of all signers' records.
    #[must_use]
    pub fn record(&self) -> Hash {
        signers_record(&self.signers)
    }
}

/// Returns the record hash of a single signer, or a digest of the record hashes of several.
pub(crate) fn signers_record(signers: &[SignerRecord]) -> Hash {
    match signers {
        [author] => author.record,
        several => {
            let records: Vec<&[u8]> = several.iter().map(|signer| &signer.record.0[..]).collect();
            hash::digest(TAG_SIGNERS, &records)
        }
    }
}

/// Computes [`signers_record`] for several lists at a time.
fn signers_records<'a>(lists: impl Iterator<Item = &'a [SignerRecord]> + Clone) -> Vec<Hash> {
    let pairs = lists.clone().filter_map(|it| <&[SignerRecord; 2]>::try_from(it).ok());
    let pairs = pairs.map(|[author, party]| (author.record, party.record));
    let mut pairs = hash::digests_of(TAG_SIGNERS, pairs).into_iter();
    let record = |list: &[SignerRecord]| if list.len() == 2 { pairs.next() } else { None };
    lists
        .clone()
        .map(record)
        .zip(lists)
        .map(|(it, of)| it.unwrap_or_else(|| signers_record(of)))
        .collect()
}

impl State {
    /// Returns the keys that must sign `transaction` in the current state, or `None` if a signer is
    /// unknown.
    #[must_use]
    pub fn author_keys(&self, transaction: &SignedTransaction) -> Option<AuthorKeys> {
        let body = &transaction.body;
        let mut keys = self.keys_of_author(transaction)?;
        for party in body.parties() {
            let row = self.users().get(party)?;
            keys.access.push(row.access.clone());
            keys.signers.push(SignerRecord { record: row.hash, user: Some(row.id) });
        }
        Some(keys)
    }

    /// Looks up the keys that must have signed each transaction.
    pub fn look_up(&self, batch: &mut [(PreparedTransaction, Option<AuthorKeys>)]) {
        for (prepared, keys) in batch {
            *keys = self.author_keys(prepared.transaction());
        }
    }

    /// Returns the author's keys, without those of other parties.
    fn keys_of_author(&self, transaction: &SignedTransaction) -> Option<AuthorKeys> {
        let body = &transaction.body;
        // An envelope has no signatures. Its transaction's is verified with the proofs.
        if let Some((sender, _)) = body.ethereum() {
            return self.may_send(sender).then(|| AuthorKeys {
                access: SmallVec::new(),
                hint: KeyHint::default(),
                signers: smallvec::smallvec![SignerRecord { record: Hash::ZERO, user: None }],
                generation: self.generation(),
            });
        }
        if let Some(row) = self.users().get(&body.author) {
            let author = SignerRecord { record: row.hash, user: Some(row.id) };
            return Some(AuthorKeys::one(row.access.clone(), row.hint, author, self.generation()));
        }
        match body.operations.first() {
            Some(Operation::CreateUser { access, number })
                if self.open_registration()
                    && UserId::derive(self.chain(), access, *number) == body.author =>
            {
                let author = SignerRecord { record: Hash::ZERO, user: None };
                Some(AuthorKeys::one(access.clone(), KeyHint::default(), author, self.generation()))
            }
            _ => None,
        }
    }

    /// Checks that no signer of a transaction is suspended. This takes one look-up per signer, so
    /// admission runs it before it verifies signatures.
    ///
    /// # Errors
    /// [`Refusal::SignerSuspended`].
    pub fn check_not_suspended(&self, body: &TransactionBody) -> Result<(), RefusalError> {
        let rows = self.auxiliary(Table::Suspensions);
        if rows.is_empty() {
            return Ok(());
        }
        let is_suspended = |user: &UserId| {
            let record = rows.get(&RowKey::user(*user)).map(|row| &row.record);
            matches!(record, Some(Record::Suspension(record)) if record.suspended)
        };
        let field = if is_suspended(&body.author) {
            "body.author"
        } else if body.parties().iter().any(is_suspended) {
            "body.operations[0].users"
        } else {
            return Ok(());
        };
        Err(RefusalError::new(Refusal::SignerSuspended, field))
    }
}

/// Returns the root of each transaction's batch, if it has a batch signature.
fn batch_roots<'a>(all: impl Iterator<Item = &'a PreparedTransaction>) -> Vec<Option<Hash>> {
    batch_signature::roots(all.map(|it| (it.id, it.transaction.signatures.first())))
}

/// Validates the number and order of the signatures and appends the verifications to run to
/// `checks`. With several signers, key indexes are consecutive: the author's keys first, then each
/// party's. Each signer must provide exactly as many signatures as its threshold. If the first
/// is of a [batch](kanjo_types::batch_signature), all sign its `root`.
///
/// # Errors
/// [`Refusal::SignatureCount`], [`Refusal::SignatureOrder`], [`Refusal::UnknownKey`], or
/// [`Refusal::BadSignature`] for an invalid assertion. `checks` may then have grown.
fn collect_checks(
    signers: &[Access],
    prepared: &PreparedTransaction,
    root: Option<Hash>,
    checks: &mut Vec<SignatureCheck>,
) -> Result<(), RefusalError> {
    let (SignedTransaction { body, signatures }, id) = (&prepared.transaction, prepared.id);
    let mut signed = id.0;
    let needed: usize = signers.iter().map(|access| usize::from(access.threshold())).sum();
    if signatures.len() != needed {
        return Err(RefusalError::new(Refusal::SignatureCount, "signatures"));
    }
    if !signatures.is_sorted_by(|a, b| a.key < b.key) {
        return Err(RefusalError::new(Refusal::SignatureOrder, "signatures"));
    }
    let mut rest = signatures.iter().enumerate().peekable();
    let mut offset = 0usize;
    for access in signers {
        let keys = access.keys();
        let start = checks.len();
        let mut has_passkey = false;
        while let Some((position, signature)) =
            rest.next_if(|(_, signature)| usize::from(signature.key) < offset + keys.len())
        {
            let key = guaranteed(keys.get(usize::from(signature.key) - offset), "it is in range");
            let check = if position == 0 && signature.is_batched() {
                let check = root.filter(|_| body.version >= SECOND);
                let check = check.and_then(|root| signature.batch_check(key, root));
                let reason = "no path of a batch, or the transaction's version is below 2";
                check.inspect(|it| signed = it.digest).ok_or_else(|| bad_assertion(0, reason))?
            } else {
                signature.check(key, &signed).map_err(|error| bad_assertion(position, error))?
            };
            has_passkey |= matches!(key, PublicKey::Passkey(_));
            if has_passkey && checks.iter().skip(start).any(|it| is_same_secret(it, &check)) {
                return Err(bad_assertion(position, "its P-256 key has already signed"));
            }
            checks.push(check);
        }
        if checks.len() - start != usize::from(access.threshold())
            && rest.peek().is_none_or(|_| signers.len() > 1)
        {
            return Err(RefusalError::new(Refusal::SignatureCount, "signatures"));
        }
        offset += keys.len();
    }
    if let Some((position, _)) = rest.next() {
        return Err(RefusalError::new(Refusal::UnknownKey, format!("signatures[{position}].key")));
    }
    Ok(())
}

/// Returns whether one P-256 secret can pass both checks, which must then not count as two keys. A
/// point and its negation differ only in their first byte.
fn is_same_secret(one: &SignatureCheck, other: &SignatureCheck) -> bool {
    matches!(
        (one.key, other.key),
        (PublicKey::P256([_, x @ ..]), PublicKey::P256([_, other_x @ ..])) if x == other_x
    )
}

#[cold]
fn bad_assertion(position: usize, reason: impl std::fmt::Display) -> RefusalError {
    RefusalError::new(Refusal::BadSignature, format!("signatures[{position}].assertion: {reason}"))
}

pub(crate) fn unknown_author() -> RefusalError {
    RefusalError::new(Refusal::UnknownAuthor, "body.author")
}

fn bad_signature(position: usize) -> RefusalError {
    RefusalError::new(Refusal::BadSignature, format!("signatures[{position}].signature"))
}

/// A transaction whose signatures do not match its signers' keys as of the look-up.
#[derive(Debug)]
pub struct SignatureMismatch {
    /// The reason for the refusal.
    pub refused: RefusalError,
    /// The transaction, kept so that it can be checked again just before execution.
    pub prepared: PreparedTransaction,
    /// The [digest](AuthorKeys::record) of the keys that were looked up, if there were any.
    pub record: Option<Hash>,
}

/// A list of transactions, each with the keys that must have signed it.
pub type VerificationBatch = Vec<(PreparedTransaction, Option<AuthorKeys>)>;

/// Batch-verifies the signatures of the transactions, then verifies their proofs. The keys come
/// from [`State::author_keys`], where `None` means an unknown author. Results are in input order.
#[must_use]
pub fn verify(
    items: VerificationBatch,
) -> Vec<Result<VerifiedTransaction, Box<SignatureMismatch>>> {
    verify_lists(vec![items]).collect()
}

/// Like [`verify`], but verifies several lists as one batch. Returns an iterator so that each
/// transaction, which is large, is moved only once.
pub fn verify_lists(
    lists: Vec<VerificationBatch>,
) -> impl Iterator<Item = Result<VerifiedTransaction, Box<SignatureMismatch>>> {
    VerificationResults::new(lists)
}

/// Iterator that pairs the transactions, still in their input lists, with their verification
/// results.
struct VerificationResults {
    list: IntoIter<(PreparedTransaction, Option<AuthorKeys>)>,
    lists: IntoIter<VerificationBatch>,
    /// For each transaction, the range of its signatures in `valid`.
    ranges: IntoIter<Result<Range<usize>, RefusalError>>,
    valid: Vec<bool>,
    /// The digest of the signers' records, for each transaction whose signers are known.
    records: IntoIter<Hash>,
}

impl VerificationResults {
    fn new(lists: Vec<VerificationBatch>) -> Self {
        let count = lists.iter().map(Vec::len).sum();
        let (mut checks, mut hints) = (Vec::with_capacity(count), Vec::with_capacity(count));
        let list = |((prepared, keys), root): (&(PreparedTransaction, Option<AuthorKeys>), _)| {
            let (keys, start) = (keys.as_ref().ok_or_else(unknown_author)?, checks.len());
            collect_checks(&keys.access, prepared, root, &mut checks)
                .inspect_err(|_| checks.truncate(start))?;
            hints.extend(keys.hint());
            hints.resize(checks.len(), KeyHint::default());
            Ok(start..checks.len())
        };
        let mut ranges = Vec::with_capacity(count);
        let all = lists.iter().flatten();
        ranges.extend(all.clone().zip(batch_roots(all.clone().map(|it| &it.0))).map(list));
        let records = signers_records(all.filter_map(|it| Some(it.1.as_ref()?.signers())));
        let valid = signature::verify_batch_with_hints(&checks, &hints);
        assert_eq!(valid.len(), checks.len(), "every signature has a result");
        Self {
            list: IntoIter::default(),
            lists: lists.into_iter(),
            ranges: ranges.into_iter(),
            valid,
            records: records.into_iter(),
        }
    }
}

impl Iterator for VerificationResults {
    type Item = Result<VerifiedTransaction, Box<SignatureMismatch>>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.list.as_slice().is_empty() {
            self.list = self.lists.next()?.into_iter();
        }
        let (prepared, _) = self.list.as_slice().first()?;
        let checked = self.ranges.next()?.and_then(|mut own| {
            match own.position(|at| self.valid.get(at) != Some(&true)) {
                Some(position) => Err(bad_signature(position)),
                None => check_proofs(prepared),
            }
        });
        let (prepared, keys) = self.list.next()?;
        let record = keys.as_ref().and_then(|_| self.records.next());
        Some(match checked.and_then(|()| keys.zip(record).ok_or_else(unknown_author)) {
            Ok((keys, record)) => Ok(VerifiedTransaction::new(prepared, keys, record)),
            Err(refused) => Err(Box::new(SignatureMismatch { refused, prepared, record })),
        })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.ranges.size_hint()
    }
}

/// Verifies the proofs. This runs after signature verification, so that unauthenticated senders
/// cannot cause this expensive work.
fn check_proofs(prepared: &PreparedTransaction) -> Result<(), RefusalError> {
    if prepared.proofs == 0 {
        return Ok(());
    }
    ethereum::check_signature(&prepared.transaction.body)?;
    evidence::check(&prepared.transaction)?;
    netting::check_proofs(&prepared.transaction)
}

/// Like [`verify`], for a single transaction.
///
/// # Errors
/// A refusal if the author is unknown, or a signature or proof is invalid.
pub fn verify_one(
    prepared: PreparedTransaction,
    keys: Option<AuthorKeys>,
) -> Result<VerifiedTransaction, RefusalError> {
    let keys = keys.ok_or_else(unknown_author)?;
    verify_again(&prepared, &keys)?;
    check_proofs(&prepared)?;
    let record = keys.record();
    Ok(VerifiedTransaction::new(prepared, keys, record))
}

/// Verifies the signatures of one transaction again, for use when a signer's keys changed between
/// verification and execution.
///
/// # Errors
/// A refusal if the signatures do not match `keys`.
pub(crate) fn verify_again(
    prepared: &PreparedTransaction,
    keys: &AuthorKeys,
) -> Result<(), RefusalError> {
    let mut checks = Vec::new();
    let root = batch_roots(std::iter::once(prepared)).pop().flatten();
    collect_checks(&keys.access, prepared, root, &mut checks)?;
    let bad = checks
        .iter()
        .position(|check| !signature::verify(&check.key, &check.digest, &check.signature));
    bad.map_or(Ok(()), |position| Err(bad_signature(position)))
}
