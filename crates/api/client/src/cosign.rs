//! Multi-signature support: collects a transaction's signatures, possibly on different machines,
//! from one user with several keys or from several users (the author and the parties).
//!
//! ```text
//! { "version": 2, "body": { … },
//!   "signers": [ { "user": "kju1…", "access": { … } }, … ],   author first, then the parties
//!   "signatures": [ { "key": 0, "signature": "…" }, … ],
//!   "proofs": { "genesis": { … }, "proofs": [ … ] } }            optional
//! ```
//! Keys are numbered consecutively across signers: first the author's, then each party's in order.

use kanjo_proof::ProofFile;
use kanjo_types::access::{Access, KeySignature};
use kanjo_types::signature::SecretKey;
use kanjo_types::transaction::{SignedTransaction, TransactionBody};
use kanjo_types::{Genesis, PublicKey, TransactionId, UserId};
use serde::{Deserialize, Serialize};

/// The only supported version of the file format.
const VERSION: u8 = 2;

/// A partially signed transaction. Its JSON form is the draft file that signers pass around; it
/// contains no secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cosigning {
    version: u8,
    body: TransactionBody,
    signers: Vec<Signer>,
    signatures: Vec<KeySignature>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    proofs: Option<DraftProofs>,
}

/// Proofs of the tokens and records that a draft refers to, with which an offline signer can read
/// it as "95.00 GBP". They are not signed: the reader must verify them against the body's chain id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DraftProofs {
    /// The ledger's genesis.
    pub genesis: Genesis,
    /// One state proof per record.
    pub proofs: Vec<ProofFile>,
}

/// A user who must sign, with their keys at the time the draft was written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Signer {
    /// User id.
    pub user: UserId,
    /// The user's keys and signature threshold.
    pub access: Access,
}

/// The number of signatures collected from one signer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SignerProgress {
    /// User id.
    pub user: UserId,
    /// Signatures collected.
    pub collected: u16,
    /// Signatures required.
    pub needed: u16,
}

impl SignerProgress {
    /// Returns whether the signer has reached their threshold.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.collected >= self.needed
    }
}

/// An error from adding a signature or finishing a partially signed transaction.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CosignError {
    /// The file has an unsupported version.
    #[error("unsupported file version {0}; this software supports version 2")]
    Version(u64),
    /// The file's signers are not the users who must sign.
    #[error(
        "the file's signers do not match the transaction: expected the author, then its \
            parties in ascending order"
    )]
    Signers,
    /// The key belongs to none of the signers.
    #[error("the key {0} does not belong to any of the signers")]
    ForeignKey(PublicKey),
    /// The key has already signed.
    #[error("the key {0} has already signed")]
    SignedAlready(PublicKey),
    /// The key's signers already have all their required signatures.
    #[error("this signer already has all {0} required signatures")]
    Complete(u16),
    /// More signatures are required.
    #[error("{collected} of {needed} signatures; {} more needed", needed - collected)]
    Missing {
        /// Signatures collected.
        collected: u16,
        /// Signatures required.
        needed: u16,
    },
    /// A signature in the file is invalid, which means that the content was changed after signing.
    #[error("the signature at key position {0} is invalid: the content was changed after signing")]
    BadSignature(u8),
    /// The transaction or a signer's keys fail validation.
    #[error("{0}")]
    Invalid(String),
}

impl Cosigning {
    /// Starts collecting signatures over `body` by the keys of its author.
    #[must_use]
    pub fn new(body: TransactionBody, access: Access) -> Self {
        let signers = vec![Signer { user: body.author, access }];
        Self { version: VERSION, body, signers, signatures: Vec::new(), proofs: None }
    }

    /// Starts collecting signatures from the author and the parties that `body` names.
    ///
    /// # Errors
    /// [`CosignError::Signers`] unless `signers` is the author followed by the parties in the
    /// body's order.
    pub fn with_signers(body: TransactionBody, signers: Vec<Signer>) -> Result<Self, CosignError> {
        let started =
            Self { version: VERSION, body, signers, signatures: Vec::new(), proofs: None };
        started.check_signers()?;
        Ok(started)
    }

    /// Checks the version of a draft file, before the rest of `json` is parsed.
    ///
    /// # Errors
    /// [`CosignError::Version`] if the file has another version.
    pub fn check_version(json: &str) -> Result<(), CosignError> {
        let other = crate::version::other_version(json.as_bytes(), VERSION);
        other.map_or(Ok(()), |version| Err(CosignError::Version(version)))
    }

    /// Attaches proofs for the signers.
    #[must_use]
    pub fn with_proofs(self, proofs: DraftProofs) -> Self {
        Self { proofs: Some(proofs), ..self }
    }

    /// Returns the attached proofs, which are unverified.
    #[must_use]
    pub fn proofs(&self) -> Option<&DraftProofs> {
        self.proofs.as_ref()
    }

    /// Returns the transaction body that is being signed.
    #[must_use]
    pub fn body(&self) -> &TransactionBody {
        &self.body
    }

    /// Returns the signers: the author, then the parties.
    #[must_use]
    pub fn signers(&self) -> &[Signer] {
        &self.signers
    }

    /// Returns the transaction id.
    #[must_use]
    pub fn id(&self) -> TransactionId {
        self.body.id()
    }

    /// Returns the numbers of collected and required signatures, summed over all signers.
    #[must_use]
    pub fn progress(&self) -> (u16, u16) {
        let each = self.progress_by_signer();
        let sum = |part: fn(&SignerProgress) -> u16| {
            each.iter().map(part).fold(0u16, u16::saturating_add)
        };
        (sum(|signer| signer.collected), sum(|signer| signer.needed))
    }

    /// Returns each signer's progress, in signer order.
    #[must_use]
    pub fn progress_by_signer(&self) -> Vec<SignerProgress> {
        let mut offset = 0usize;
        let one = |signer: &Signer| {
            let end = offset + signer.access.keys().len();
            let own = |s: &&KeySignature| (offset..end).contains(&usize::from(s.key));
            let found = u16::try_from(self.signatures.iter().filter(own).count());
            offset = end;
            SignerProgress {
                user: signer.user,
                collected: found.unwrap_or(u16::MAX),
                needed: u16::from(signer.access.threshold()),
            }
        };
        self.signers.iter().map(one).collect()
    }

    /// Iterates over all keys as (key position, key, index of its signer).
    fn key_positions(&self) -> impl Iterator<Item = (u8, &PublicKey, usize)> {
        let keys = self
            .signers
            .iter()
            .enumerate()
            .flat_map(|(signer, one)| one.access.keys().iter().map(move |key| (key, signer)));
        (0..=u8::MAX).zip(keys).map(|(position, (key, signer))| (position, key, signer))
    }

    fn has_signed(&self, position: u8) -> bool {
        self.signatures.iter().any(|one| one.key == position)
    }

    /// Returns the keys that have not signed yet and whose signers still need signatures.
    #[must_use]
    pub fn unsigned_keys(&self) -> Vec<PublicKey> {
        let progress = self.progress_by_signer();
        let open = |signer: usize| progress.get(signer).is_some_and(|one| !one.is_complete());
        self.key_positions()
            .filter(|(position, _, signer)| open(*signer) && !self.has_signed(*position))
            .map(|(_, key, _)| *key)
            .collect()
    }

    fn check_signers(&self) -> Result<(), CosignError> {
        let named = std::iter::once(&self.body.author).chain(self.body.parties());
        if !named.eq(self.signers.iter().map(|signer| &signer.user)) {
            return Err(CosignError::Signers);
        }
        Ok(())
    }

    /// Validates the version, the body, the signers, their keys and every collected signature.
    ///
    /// # Errors
    /// The first problem found.
    pub fn check(&self) -> Result<(), CosignError> {
        if self.version != VERSION {
            return Err(CosignError::Version(self.version.into()));
        }
        self.body.validate().map_err(|error| CosignError::Invalid(error.to_string()))?;
        self.check_signers()?;
        for signer in &self.signers {
            signer.access.check().map_err(|error| CosignError::Invalid(error.to_string()))?;
        }
        let id = self.id().0;
        let ascending = self.signatures.is_sorted_by(|a, b| a.key < b.key);
        for one in &self.signatures {
            let candidate = self.key_positions().find(|(position, ..)| *position == one.key);
            let is_valid = candidate.is_some_and(|(_, key, _)| one.verify(key, &id));
            if !is_valid || !ascending {
                return Err(CosignError::BadSignature(one.key));
            }
        }
        match self.progress_by_signer().iter().find(|signer| signer.collected > signer.needed) {
            Some(signer) => Err(CosignError::Complete(signer.needed)),
            None => Ok(()),
        }
    }

    /// Signs with `key` for every signer who has that key and still needs a signature.
    ///
    /// # Errors
    /// [`CosignError`] if the key belongs to no signer or has already signed, or if its signers
    /// have enough signatures.
    pub fn sign(&mut self, key: &SecretKey) -> Result<(), CosignError> {
        let public = key.public();
        let progress = self.progress_by_signer();
        let own: Vec<(u8, usize)> = self
            .key_positions()
            .filter(|(_, candidate, _)| **candidate == public)
            .map(|(position, _, signer)| (position, signer))
            .collect();
        if own.is_empty() {
            return Err(CosignError::ForeignKey(public));
        }
        let fresh: Vec<(u8, usize)> =
            own.into_iter().filter(|(position, _)| !self.has_signed(*position)).collect();
        let Some((_, first)) = fresh.first().copied() else {
            return Err(CosignError::SignedAlready(public));
        };
        let open = |signer: usize| progress.get(signer).is_some_and(|one| !one.is_complete());
        let wanted: Vec<u8> = fresh
            .iter()
            .filter(|(_, signer)| open(*signer))
            .map(|(position, _)| *position)
            .collect();
        if wanted.is_empty() {
            let needed = progress.get(first).map_or(0, |one| one.needed);
            return Err(CosignError::Complete(needed));
        }
        let signature = key.sign(&self.id().0);
        self.signatures.extend(wanted.into_iter().map(|key| KeySignature::new(key, signature)));
        self.signatures.sort_unstable_by_key(|one| one.key);
        Ok(())
    }

    /// Returns the fully signed transaction.
    ///
    /// # Errors
    /// [`CosignError::Missing`], or any error of [`Cosigning::check`].
    pub fn finish(self) -> Result<SignedTransaction, CosignError> {
        self.check()?;
        let (collected, needed) = self.progress();
        if collected < needed {
            return Err(CosignError::Missing { collected, needed });
        }
        Ok(SignedTransaction { body: self.body, signatures: self.signatures })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TransactionBuilder;
    use kanjo_types::signature::KeyKind;
    use kanjo_types::{ChainId, Operation, UserId};

    fn key(seed: u8) -> SecretKey {
        SecretKey::from_seed(KeyKind::Ed25519, [seed; 32]).expect("valid seed")
    }

    fn shared(threshold: u8, seeds: &[u8]) -> Access {
        let keys = seeds.iter().map(|seed| key(*seed).public()).collect();
        Access::new(threshold, keys).expect("valid")
    }

    fn body(parties: &[UserId]) -> TransactionBody {
        let mut draft = TransactionBuilder::new(ChainId::default(), UserId::default());
        if !parties.is_empty() {
            draft = draft.operation(Operation::Parties { users: parties.to_vec() });
        }
        draft
            .operation(Operation::CreateWallet { owner: UserId::default(), number: 0 })
            .body()
            .expect("valid")
    }

    fn two_of_three() -> Cosigning {
        Cosigning::new(body(&[]), shared(2, &[1, 2, 3]))
    }

    /// Returns a draft with a 2-of-3 author, a single-key party, and a party that shares one of the
    /// author's keys.
    fn three_signers() -> Cosigning {
        let (a, b) = (UserId([1; 16]), UserId([2; 16]));
        let signers = vec![
            Signer { user: UserId::default(), access: shared(2, &[1, 2, 3]) },
            Signer { user: a, access: Access::Single(key(4).public()) },
            Signer { user: b, access: Access::Single(key(1).public()) },
        ];
        Cosigning::with_signers(body(&[a, b]), signers).expect("in order")
    }

    #[test]
    fn two_of_three_sign_in_any_order() {
        let mut draft = two_of_three();
        draft.sign(&key(3)).expect("first");
        assert_eq!(draft.sign(&key(3)), Err(CosignError::SignedAlready(key(3).public())));
        assert_eq!(draft.sign(&key(4)), Err(CosignError::ForeignKey(key(4).public())));
        assert_eq!(draft.clone().finish(), Err(CosignError::Missing { collected: 1, needed: 2 }));
        draft.sign(&key(1)).expect("second");
        assert_eq!(draft.sign(&key(2)), Err(CosignError::Complete(2)));
        let json = serde_json::to_string(&draft).expect("json");
        let back: Cosigning = serde_json::from_str(&json).expect("json");
        let signed = back.finish().expect("complete");
        assert!(signed.signatures.is_sorted_by(|a, b| a.key < b.key));
    }

    #[test]
    fn keys_are_numbered_consecutively_across_signers() {
        let mut draft = three_signers();
        assert_eq!(draft.unsigned_keys().len(), 5);
        draft.sign(&key(4)).expect("the first party");
        // A key shared by two signers signs for both.
        draft.sign(&key(1)).expect("author and second party");
        assert_eq!(draft.progress(), (3, 4));
        let found: Vec<(u16, u16)> =
            draft.progress_by_signer().iter().map(|one| (one.collected, one.needed)).collect();
        assert_eq!(found, [(1, 2), (1, 1), (1, 1)]);
        draft.sign(&key(2)).expect("the author's second key");
        assert!(draft.unsigned_keys().is_empty());
        assert_eq!(draft.sign(&key(3)), Err(CosignError::Complete(2)));
        let signed = draft.finish().expect("complete");
        let id = signed.body.id().0;
        let author = shared(2, &[1, 2, 3]);
        let mut all = author.keys().to_vec();
        all.extend([key(4).public(), key(1).public()]);
        assert_eq!(signed.signatures.len(), 4);
        for one in &signed.signatures {
            assert!(one.verify(&all[usize::from(one.key)], &id));
        }
    }

    #[test]
    fn the_signers_are_those_that_the_transaction_names() {
        let (a, b) = (UserId([1; 16]), UserId([2; 16]));
        let signer = |user| Signer { user, access: Access::Single(key(1).public()) };
        let wrong = Cosigning::with_signers(body(&[a]), vec![signer(UserId::default()), signer(b)]);
        assert_eq!(wrong, Err(CosignError::Signers));
        let mut draft = three_signers();
        draft.signers.pop();
        assert_eq!(draft.check(), Err(CosignError::Signers));
    }

    #[test]
    fn content_changed_after_signing_is_detected() {
        let mut draft = two_of_three();
        draft.sign(&key(1)).expect("first");
        draft.body.salt ^= 1;
        assert!(matches!(draft.check(), Err(CosignError::BadSignature(_))));
    }
}
