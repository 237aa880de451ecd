//! The verification of signatures, in batches, and then of proofs.

use super::signers::{AuthorKeys, signers_records};
use super::{PreparedTransaction, VerifiedTransaction, ethereum, evidence, netting};
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::Refusal;
use kanjo_types::protocol::SECOND;
use kanjo_types::signature::{self, KeyHint, SignatureCheck};
use kanjo_types::transaction::{RefusalError, SignedTransaction};
use kanjo_types::{Access, Hash, PublicKey, batch_signature};
use std::ops::Range;
use std::vec::IntoIter;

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

pub(super) fn bad_signature(position: usize) -> RefusalError {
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
/// from [`crate::State::author_keys`], where `None` means an unknown author. Results are in input
/// order.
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
        let firsts = all.clone().map(|(it, _)| (it.id, it.transaction.signatures.first()));
        ranges.extend(all.clone().zip(batch_signature::roots(firsts)).map(list));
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
pub(super) fn check_proofs(prepared: &PreparedTransaction) -> Result<(), RefusalError> {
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
    verify_one_by(prepared, keys, &mut SignatureCheck::is_valid)
}

/// Like [`verify_one`], where `is_valid` decides on each signature.
///
/// # Errors
/// See [`verify_one`].
pub fn verify_one_by(
    prepared: PreparedTransaction,
    keys: Option<AuthorKeys>,
    is_valid: &mut dyn FnMut(&SignatureCheck) -> bool,
) -> Result<VerifiedTransaction, RefusalError> {
    let keys = keys.ok_or_else(unknown_author)?;
    verify_signatures(&prepared, &keys, is_valid)?;
    check_proofs(&prepared)?;
    let record = keys.record();
    Ok(VerifiedTransaction::new(prepared, keys, record))
}

/// Verifies the signatures of one transaction, without its proofs.
///
/// # Errors
/// A refusal if the signatures do not match `keys`.
pub(crate) fn verify_signatures(
    prepared: &PreparedTransaction,
    keys: &AuthorKeys,
    is_valid: &mut dyn FnMut(&SignatureCheck) -> bool,
) -> Result<(), RefusalError> {
    let mut checks = Vec::new();
    let root = batch_signature::root(prepared.id, prepared.transaction.signatures.first());
    collect_checks(&keys.access, prepared, root, &mut checks)?;
    let bad = checks.iter().position(|check| !is_valid(check));
    bad.map_or(Ok(()), |position| Err(bad_signature(position)))
}
