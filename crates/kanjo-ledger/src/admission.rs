//! Before a transaction reaches the ledger: decoding, shape, and signatures, many at a time.

use crate::Ledger;
use crate::found::{Found, Places};
use crate::netting;
use crate::table::Slot;
use bytes::Bytes;
use kanjo_types::access::KeySignature;
use kanjo_types::hash::{self, TAG_SIGNERS};
use kanjo_types::outcome::Refusal;
use kanjo_types::signature::{self, Check, Hint};
use kanjo_types::stored;
use kanjo_types::transaction::{
    REVERSAL_BYTES_MAX, Refused, SignedTransaction, TRANSACTION_BYTES_MAX,
};
use kanjo_types::{Access, ChainId, Hash, Operation, PublicKey, TransactionId, UserId, codec};
use smallvec::SmallVec;
use std::ops::Range;
use std::vec::IntoIter;

/// A transaction that is well formed and for this ledger; its signatures are not checked yet.
#[derive(Debug, Clone)]
pub struct Prepared {
    raw: Bytes,
    transaction: SignedTransaction,
    id: TransactionId,
    witness: Hash,
    proofs: usize,
}

impl Prepared {
    /// How many proofs about hidden amounts are to be checked, at most: they take about a
    /// millisecond each.
    #[must_use]
    pub fn proofs(&self) -> usize {
        self.proofs
    }

    /// Checks its proofs now, so that nobody does at its turn.
    ///
    /// # Errors
    /// [`Refusal::InvalidNetting`].
    pub(crate) fn check_proofs(mut self) -> Result<Self, Refused> {
        check_proofs(&self)?;
        self.proofs = 0;
        Ok(self)
    }

    /// Digest of the signed body.
    #[must_use]
    pub fn id(&self) -> TransactionId {
        self.id
    }

    /// What was signed.
    #[must_use]
    pub fn transaction(&self) -> &SignedTransaction {
        &self.transaction
    }

    /// Canonical bytes.
    #[must_use]
    pub fn raw(&self) -> &Bytes {
        &self.raw
    }

    /// Digest of the signatures.
    #[must_use]
    pub fn witness(&self) -> Hash {
        self.witness
    }
}

/// A transaction whose signatures were checked against a version of its signers' keys.
#[derive(Debug, Clone)]
pub struct Verified {
    prepared: Prepared,
    signers: Signers,
    found: Found,
    headers: Vec<(u64, Hash)>,
}

impl Verified {
    /// The transaction.
    #[must_use]
    pub fn prepared(&self) -> &Prepared {
        &self.prepared
    }

    /// The records whose keys signed, the author's first.
    pub(crate) fn signers(&self) -> &[Author] {
        &self.signers
    }

    pub(crate) fn places(&self) -> Places {
        self.found.places
    }

    pub(crate) fn found(&self) -> &Found {
        &self.found
    }

    /// Header hashes that the evidence in this transaction is checked against.
    pub(crate) fn headers(&self) -> &[(u64, Hash)] {
        &self.headers
    }

    /// The heights of earlier blocks whose header hashes its evidence needs, ascending: give them
    /// to [`Verified::set_headers`] before it is executed. Nearly always none.
    #[must_use]
    pub fn wanted_headers(&self) -> Vec<u64> {
        let operations = &self.prepared.transaction.body.operations;
        let evidence = operations.iter().flat_map(|operation| match operation {
            Operation::Act { evidence, .. } | Operation::ApproveAct { evidence, .. } => {
                evidence.as_slice()
            }
            _ => &[],
        });
        let mut heights: Vec<u64> = evidence.map(|evidence| evidence.header.height).collect();
        heights.sort_unstable();
        heights.dedup();
        heights
    }

    /// Sets the header hashes of blocks below the one in which it is executed, by ascending height.
    /// Every node must set the same: of each wanted height below that block, and of no other.
    pub fn set_headers(&mut self, headers: Vec<(u64, Hash)>) {
        self.headers = headers;
    }
}

/// Decodes a transaction and checks everything that needs neither the ledger's state nor a
/// signature.
///
/// # Errors
/// [`Refusal::TooLarge`], [`Refusal::Malformed`], [`Refusal::WrongChain`], or what
/// [`kanjo_types::TransactionBody::check_shape`] finds.
pub fn prepare(raw: Bytes, chain: ChainId) -> Result<Prepared, Refused> {
    decode(raw, chain)?.check()
}

/// A transaction for this ledger whose shape is not checked yet.
pub struct Decoded {
    raw: Bytes,
    transaction: SignedTransaction,
    id: TransactionId,
    witness: Hash,
}

impl Decoded {
    /// How many keys it brings. Each must be looked at, whoever sent it, and thousands take as long
    /// as thousands of payments.
    #[must_use]
    pub fn keys(&self) -> usize {
        self.transaction.body.keys()
    }

    /// The rest of [`prepare`].
    ///
    /// # Errors
    /// What [`kanjo_types::TransactionBody::check_shape`] finds.
    pub fn check(self) -> Result<Prepared, Refused> {
        let Self { raw, transaction, id, witness } = self;
        let checked = transaction.body.check_shape();
        checked
            .map_err(|refused| Refused::new(refused.refusal, format!("body.{}", refused.field)))?;
        let proofs = netting::proofs(&transaction);
        if proofs > 0 {
            netting::check_alone(&transaction)?;
        }
        Ok(Prepared { raw, transaction, id, witness, proofs })
    }
}

/// The first half of [`prepare`], which takes about as long for all transactions of a size.
///
/// # Errors
/// [`Refusal::TooLarge`], [`Refusal::Malformed`], [`Refusal::WrongChain`].
pub fn decode(raw: Bytes, chain: ChainId) -> Result<Decoded, Refused> {
    let mut decoded = read(raw, chain)?;
    set_digests(std::slice::from_mut(&mut decoded).iter_mut());
    Ok(decoded)
}

/// [`decode`] for many: their digests are computed several at a time.
#[must_use]
pub fn decode_all(raws: Vec<Bytes>, chain: ChainId) -> Vec<Result<Decoded, Refused>> {
    let mut decoded: Vec<_> = raws.into_iter().map(|raw| read(raw, chain)).collect();
    set_digests(decoded.iter_mut().flatten());
    decoded
}

fn set_digests<'a>(decoded: impl Iterator<Item = &'a mut Decoded>) {
    let mut decoded: Vec<&mut Decoded> = decoded.collect();
    let parts = decoded
        .iter()
        .map(|decoded| (&decoded.raw[..], stored::body_length(&decoded.raw, &decoded.transaction)));
    let digests = stored::digest_transactions(parts);
    for (decoded, (id, witness)) in decoded.iter_mut().zip(digests) {
        (decoded.id, decoded.witness) = (id, witness);
    }
}

/// All but its digests.
fn read(raw: Bytes, chain: ChainId) -> Result<Decoded, Refused> {
    let too_large = || Refused::new(Refusal::TooLarge, "transaction");
    if raw.len() > REVERSAL_BYTES_MAX {
        return Err(too_large());
    }
    let decoded = codec::from_bytes::<SignedTransaction>(&raw);
    let brings_evidence = |transaction: &SignedTransaction| transaction.body.evidence() > 0;
    if raw.len() > TRANSACTION_BYTES_MAX && !decoded.as_ref().is_ok_and(brings_evidence) {
        return Err(too_large());
    }
    let transaction =
        decoded.map_err(|error| Refused::new(Refusal::Malformed, error.to_string()))?;
    let body = &transaction.body;
    if body.version == kanjo_types::transaction::BODY_VERSION && body.chain != chain {
        return Err(Refused::new(Refusal::WrongChain, "body.chain"));
    }
    Ok(Decoded { raw, transaction, id: TransactionId::default(), witness: Hash::ZERO })
}

/// As [`prepare`], from a decoded value (JSON submissions).
///
/// # Errors
/// As [`prepare`].
pub fn prepare_value(transaction: &SignedTransaction, chain: ChainId) -> Result<Prepared, Refused> {
    prepare(Bytes::from(codec::to_bytes(transaction)), chain)
}

/// A version of a user's record, and where its row is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Author {
    /// Hash of the record; zero for a user that registers itself.
    pub record: Hash,
    pub slot: Option<Slot>,
}

/// Records of signers, the author's first: nearly always one.
type Signers = SmallVec<[Author; 1]>;

/// The keys that must have signed: the author's, or those a new user brings when it registers
/// itself, and those of the parties beside it.
#[derive(Debug, Clone)]
pub struct AuthorKeys {
    /// Keys of each signer, the author first.
    pub(crate) access: SmallVec<[Access; 1]>,
    /// Of the author's only key.
    hint: Hint,
    signers: Signers,
    pub(crate) found: Found,
}

impl AuthorKeys {
    fn one(access: Access, hint: Hint, author: Author, found: Found) -> Self {
        let (access, signers) = (smallvec::smallvec![access], smallvec::smallvec![author]);
        Self { access, hint, signers, found }
    }

    /// Of the key of the only signature that is needed.
    fn hint(&self) -> Option<Hint> {
        matches!(self.access[..], [Access::Single(_)]).then_some(self.hint)
    }

    pub(crate) fn signers(&self) -> &[Author] {
        &self.signers
    }

    /// How long as many signatures as are needed take to check at most, one by one: in those of
    /// Ed25519.
    #[must_use]
    pub fn cost(&self) -> usize {
        let weight = |key: &PublicKey| match key {
            PublicKey::Ed25519(_) => 1,
            PublicKey::Secp256k1(_) => 3,
            PublicKey::P256(_) => 7,
        };
        let cost = |access: &Access| {
            let dearest = access.keys().iter().map(weight).max().unwrap_or_default();
            usize::from(access.threshold()) * dearest
        };
        self.access.iter().map(cost).sum()
    }

    /// How long its signatures take that can't be checked together with others: in signatures of
    /// Ed25519 that are checked alone. Nothing for Ed25519.
    #[must_use]
    pub fn cost_alone(&self) -> usize {
        let is_cheap =
            |access: &Access| access.keys().iter().all(|key| matches!(key, PublicKey::Ed25519(_)));
        if self.access.iter().all(is_cheap) { 0 } else { self.cost() }
    }

    /// What a recorded transaction says of these keys: the hash of the author's record (zero for a
    /// user that registers itself), or a digest over the records of all signers.
    #[must_use]
    pub fn record(&self) -> Hash {
        signers_record(&self.signers)
    }
}

/// The record of the only signer, or a digest over the records of several.
pub(crate) fn signers_record(signers: &[Author]) -> Hash {
    match signers {
        [author] => author.record,
        several => {
            let records: Vec<&[u8]> = several.iter().map(|signer| &signer.record.0[..]).collect();
            hash::digest(TAG_SIGNERS, &records)
        }
    }
}

impl Ledger {
    /// The keys that must sign `transaction` in the present state.
    #[must_use]
    pub fn author_keys(&self, transaction: &SignedTransaction) -> Option<AuthorKeys> {
        self.author_keys_at(transaction, self.users().find(&transaction.body.author))
    }

    /// Where the authors of transactions are; `None` for those that are not there yet.
    #[must_use]
    pub fn find_authors<'a>(
        &self,
        transactions: impl Iterator<Item = &'a Prepared>,
    ) -> Vec<Option<Slot>> {
        let author = |prepared: &Prepared| prepared.transaction.body.author;
        let authors = self.users().find_all(&transactions.map(author).collect::<Vec<_>>());
        self.bring_users_nearer(&authors);
        authors
    }

    /// As [`Ledger::author_keys`], when it is known [where the author is](Ledger::find_authors).
    #[must_use]
    pub fn author_keys_at(
        &self,
        transaction: &SignedTransaction,
        author: Option<Slot>,
    ) -> Option<AuthorKeys> {
        let body = &transaction.body;
        let mut keys = self.first_keys(transaction, author)?;
        for party in body.parties() {
            let slot = self.users().find(party)?;
            let row = self.users().at(slot)?;
            keys.access.push(row.access.clone());
            keys.signers.push(Author { record: row.hash, slot: Some(slot) });
        }
        Some(keys)
    }

    /// Finds the keys that must have signed each transaction, and what else can be looked up ahead
    /// of its execution.
    pub fn look_up(&self, batch: &mut [(Prepared, Option<AuthorKeys>)]) {
        let authors = self.find_authors(batch.iter().map(|(prepared, _)| prepared));
        for ((prepared, keys), author) in batch.iter_mut().zip(authors) {
            *keys = self.author_keys_at(prepared.transaction(), author);
        }
        self.locate(batch);
    }

    /// The author's keys.
    fn first_keys(
        &self,
        transaction: &SignedTransaction,
        author: Option<Slot>,
    ) -> Option<AuthorKeys> {
        let body = &transaction.body;
        if let Some(slot) = author {
            let row = self.users().at(slot)?;
            let author = Author { record: row.hash, slot: Some(slot) };
            return Some(AuthorKeys::one(
                row.access.clone(),
                row.hint,
                author,
                self.nothing_found(),
            ));
        }
        match body.operations.first() {
            Some(Operation::CreateUser { access, number })
                if self.open_registration()
                    && UserId::derive(self.chain(), access, *number) == body.author =>
            {
                let author = Author { record: Hash::ZERO, slot: None };
                Some(AuthorKeys::one(access.clone(), Hint::default(), author, self.nothing_found()))
            }
            _ => None,
        }
    }
}

/// Checks the number and order of signatures and lists what is to be verified. With several
/// signers, keys are counted through: the author's first, then each party's; each signer needs as
/// many signatures as its own threshold.
///
/// # Errors
/// [`Refusal::SignatureCount`], [`Refusal::SignatureOrder`], [`Refusal::UnknownKey`].
fn checks_of(
    signers: &[Access],
    id: TransactionId,
    signatures: &[KeySignature],
    checks: &mut Vec<Check>,
) -> Result<(), Refused> {
    let needed: usize = signers.iter().map(|access| usize::from(access.threshold())).sum();
    if signatures.len() != needed {
        return Err(Refused::new(Refusal::SignatureCount, "signatures"));
    }
    if !signatures.is_sorted_by(|a, b| a.key < b.key) {
        return Err(Refused::new(Refusal::SignatureOrder, "signatures"));
    }
    let start = checks.len();
    let mut rest = signatures.iter().enumerate().peekable();
    let mut offset = 0usize;
    for access in signers {
        let keys = access.keys();
        let mut signed = 0usize;
        while let Some((_, signature)) =
            rest.next_if(|(_, signature)| usize::from(signature.key) < offset + keys.len())
        {
            if let Some(key) = keys.get(usize::from(signature.key) - offset) {
                checks.push(Check { key: *key, digest: id.0, signature: signature.signature });
            }
            signed += 1;
        }
        if signed != usize::from(access.threshold())
            && rest.peek().is_none_or(|_| signers.len() > 1)
        {
            checks.truncate(start);
            return Err(Refused::new(Refusal::SignatureCount, "signatures"));
        }
        offset += keys.len();
    }
    if let Some((position, _)) = rest.next() {
        checks.truncate(start);
        return Err(Refused::new(Refusal::UnknownKey, format!("signatures[{position}].key")));
    }
    Ok(())
}

pub(crate) fn unknown_author() -> Refused {
    Refused::new(Refusal::UnknownAuthor, "body.author")
}

fn bad_signature(position: usize) -> Refused {
    Refused::new(Refusal::BadSignature, format!("signatures[{position}].signature"))
}

/// A transaction whose signatures don't fit the keys that its signers had.
#[derive(Debug)]
pub struct Unfit {
    /// Why.
    pub refused: Refused,
    /// The transaction, for another look at its turn.
    pub prepared: Prepared,
}

/// Transactions, each with the keys that must have signed it.
pub type ToVerify = Vec<(Prepared, Option<AuthorKeys>)>;

/// Checks the signatures, and then the proofs, of many transactions against their authors' keys, as
/// given by
/// [`Ledger::author_keys`] (`None`: no such author). Answers are in the order of the input.
#[must_use]
pub fn verify(items: ToVerify) -> Vec<Result<Verified, Box<Unfit>>> {
    verify_lists(vec![items]).collect()
}

/// As [`verify`], of several lists as one batch. Transactions are large: each moves once, from its
/// list to where the caller puts its answer.
pub fn verify_lists(lists: Vec<ToVerify>) -> impl Iterator<Item = Result<Verified, Box<Unfit>>> {
    Answers::by(lists, signature::verify_batch_knowing)
}

/// As [`verify`], when others have checked these signatures against these keys: only their number
/// and order are looked at.
pub(crate) fn taken(lists: Vec<ToVerify>) -> impl Iterator<Item = Result<Verified, Box<Unfit>>> {
    Answers::by(lists, |checks, _| vec![true; checks.len()])
}

/// Transactions whose signatures were checked, still in their lists.
struct Answers {
    list: IntoIter<(Prepared, Option<AuthorKeys>)>,
    lists: IntoIter<ToVerify>,
    /// Of each transaction, where in `good` its signatures are.
    listed: IntoIter<Result<Range<usize>, Refused>>,
    good: Vec<bool>,
}

impl Answers {
    fn by(lists: Vec<ToVerify>, are_good: fn(&[Check], &[Hint]) -> Vec<bool>) -> Self {
        let count = lists.iter().map(Vec::len).sum();
        let (mut checks, mut hints) = (Vec::with_capacity(count), Vec::with_capacity(count));
        let list = |(prepared, keys): &(Prepared, Option<AuthorKeys>)| {
            let (keys, start) = (keys.as_ref().ok_or_else(unknown_author)?, checks.len());
            checks_of(&keys.access, prepared.id, &prepared.transaction.signatures, &mut checks)?;
            hints.extend(keys.hint());
            hints.resize(checks.len(), Hint::default());
            Ok(start..checks.len())
        };
        let mut listed = Vec::with_capacity(count);
        listed.extend(lists.iter().flatten().map(list));
        let good = are_good(&checks, &hints);
        assert_eq!(good.len(), checks.len(), "every signature was answered");
        Self {
            list: IntoIter::default(),
            lists: lists.into_iter(),
            listed: listed.into_iter(),
            good,
        }
    }
}

impl Iterator for Answers {
    type Item = Result<Verified, Box<Unfit>>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.list.as_slice().is_empty() {
            self.list = self.lists.next()?.into_iter();
        }
        let (prepared, _) = self.list.as_slice().first()?;
        let checked = self.listed.next()?.and_then(|mut own| {
            match own.position(|at| self.good.get(at) != Some(&true)) {
                Some(position) => Err(bad_signature(position)),
                None => check_proofs(prepared),
            }
        });
        let (prepared, keys) = self.list.next()?;
        Some(match checked.and_then(|()| keys.ok_or_else(unknown_author)) {
            Ok(AuthorKeys { signers, found, .. }) => {
                Ok(Verified { prepared, signers, found, headers: Vec::new() })
            }
            Err(refused) => Err(Box::new(Unfit { refused, prepared })),
        })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.listed.size_hint()
    }
}

/// Only those who signed make others look at proofs.
fn check_proofs(prepared: &Prepared) -> Result<(), Refused> {
    if prepared.proofs == 0 { Ok(()) } else { netting::check_proofs(&prepared.transaction) }
}

/// As [`verify`], for one transaction.
///
/// # Errors
/// As for [`verify`].
pub fn verify_one(prepared: Prepared, keys: Option<AuthorKeys>) -> Result<Verified, Refused> {
    let keys = keys.ok_or_else(unknown_author)?;
    verify_again(&prepared, &keys)?;
    check_proofs(&prepared)?;
    let AuthorKeys { signers, found, .. } = keys;
    Ok(Verified { prepared, signers, found, headers: Vec::new() })
}

/// Checks one transaction again, after its author's keys changed between verification and its turn.
///
/// # Errors
/// As for [`verify`].
pub(crate) fn verify_again(prepared: &Prepared, keys: &AuthorKeys) -> Result<(), Refused> {
    let mut checks = Vec::new();
    checks_of(&keys.access, prepared.id, &prepared.transaction.signatures, &mut checks)?;
    let bad = checks
        .iter()
        .position(|check| !signature::verify(&check.key, &check.digest, &check.signature));
    bad.map_or(Ok(()), |position| Err(bad_signature(position)))
}
