//! The look-up of the keys that must have signed a transaction.

use super::PreparedTransaction;
use crate::state::State;
use crate::state::resolved::Generation;
use borsh::BorshSerialize;
use kanjo_types::hash::{self, TAG_SIGNERS};
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::Refusal;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::signature::KeyHint;
use kanjo_types::transaction::{RefusalError, SignedTransaction};
use kanjo_types::{Access, Hash, Operation, PublicKey, TransactionBody, UserId};
use smallvec::SmallVec;

/// The version of a signer's user record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SignerRecord {
    /// The hash of the record, or zero for a self-registering user.
    pub record: Hash,
    /// The user, if it has a record.
    pub user: Option<UserId>,
}

/// The signers' records, the author's first. A payer signs alone, or with its custodian.
pub(super) type Signers = SmallVec<[SignerRecord; 2]>;

/// The keys that must sign a transaction: the author's (for a self-registering user, those in the
/// transaction) and those of the other parties.
#[derive(Debug, Clone)]
pub struct AuthorKeys {
    /// The keys of each signer, the author's first.
    pub(crate) access: SmallVec<[Access; 2]>,
    /// The point-decompression hint of the author's key, if the author has a single key.
    hint: KeyHint,
    pub(super) signers: Signers,
    pub(super) generation: Generation,
}

impl AuthorKeys {
    fn one(access: Access, hint: KeyHint, author: SignerRecord, generation: Generation) -> Self {
        let (access, signers) = (smallvec::smallvec![access], smallvec::smallvec![author]);
        Self { access, hint, signers, generation }
    }

    /// Returns the decompression hint if the transaction needs only one signature, by a single-key
    /// author.
    pub(super) fn hint(&self) -> Option<KeyHint> {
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

/// What is hashed of several signers: their record hashes, without a count.
struct Preimage<'a>(&'a [SignerRecord]);

impl BorshSerialize for Preimage<'_> {
    fn serialize<W: borsh::io::Write>(&self, writer: &mut W) -> borsh::io::Result<()> {
        self.0.iter().try_for_each(|signer| signer.record.serialize(writer))
    }
}

/// Returns the record hash of a single signer, or a digest of the record hashes of several.
pub(crate) fn signers_record(signers: &[SignerRecord]) -> Hash {
    match signers {
        [author] => author.record,
        several => hash::digest_of(TAG_SIGNERS, &Preimage(several)),
    }
}

/// Computes [`signers_record`] for several lists at a time.
pub(super) fn signers_records<'a>(
    lists: impl Iterator<Item = &'a [SignerRecord]> + Clone,
) -> Vec<Hash> {
    let several = lists.clone().filter(|it| it.len() != 1).map(Preimage);
    let mut digests = hash::digests_of(TAG_SIGNERS, several).into_iter();
    let record = |list: &[SignerRecord]| match list {
        [_] => signers_record(list),
        _ => guaranteed(digests.next(), "each list of several has a digest"),
    };
    lists.map(record).collect()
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
