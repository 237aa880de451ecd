//! Bilateral accounts: the obligations between two banks, signed by both.
//!
//! ```text
//!  payer                                    payee
//!    │ obligations, tally, signature ──────▶  │  recomputes the tally from its own copy
//!    │ ◀────────────────────────── signature  │
//!  tally n: count, Merkle root of the chain's obligations, commitment to their sum
//! ```
//! Each pair of banks has two append-only chains of obligations, one per direction, and only the
//! payer appends. The latest tally signed by both therefore determines which obligations exist,
//! without revealing any of them.
//!
//! # Invariants
//! - An offer binds the payer, which resends the same bytes until the offer is accepted and makes
//!   no other offer until then.
//! - The payee signs at most one tally per count. To return an unwanted payment, it creates an
//!   obligation in the opposite direction.
//! - A chain that lacks settled obligations signs nothing new. It grows only by offers that this
//!   bank has signed before, or that the ledger's commitment confirms.

use crate::commitment::{Commitment, Opening, PairSecret};
use crate::obligation::{Obligation, ObligationError, Party};
use crate::roster::Roster;
use crate::settlement::SettledPrefix;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_proof::merkle::Frontier;
use kanjo_proof::{AppendTree, Subtrees as _};
use kanjo_types::hash::{Hash, Tag, digest};
use kanjo_types::signature::{SecretKey, SignatureCheck, verify, verify_batch};

const TAG_TALLY: Tag = Tag(b"kanjo/tally/1\0\0\0");
/// Maximum number of obligations in one offer.
pub const OFFER_MAX: usize = 100_000;

/// A confidential summary of everything a payer has owed a payee since their chain began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Tally {
    /// The debtor.
    pub payer: Party,
    /// The creditor.
    pub payee: Party,
    /// Number of obligations in the chain.
    pub count: u64,
    /// The `count` of the previous tally.
    pub previous_count: u64,
    /// RFC 6962 Merkle root of the obligations' hashes.
    pub root: Hash,
    /// Commitment to the sum of the obligations.
    pub total: Commitment,
}

impl Tally {
    /// Returns the digest that payer and payee sign.
    #[must_use]
    pub fn digest(&self, roster: &Roster) -> Hash {
        digest(TAG_TALLY, &[&roster.id().0, &kanjo_types::codec::to_bytes(self)])
    }
}

/// A tally signed by both payer and payee.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SignedTally {
    /// The signed tally.
    pub tally: Tally,
    /// The payer's signature.
    pub payer: [u8; 64],
    /// The payee's signature.
    pub payee: [u8; 64],
}

/// Returns whether every tally has valid payer and payee signatures under the roster's keys.
#[must_use]
pub fn are_signed(roster: &Roster, tallies: &[SignedTally]) -> bool {
    let mut checks = Vec::with_capacity(2 * tallies.len());
    for SignedTally { tally, payer, payee } in tallies {
        let digest = tally.digest(roster);
        for (party, signature) in [(tally.payer, payer), (tally.payee, payee)] {
            let Some(member) = roster.member(party) else { return false };
            checks.push(SignatureCheck { key: member.key, digest, signature: *signature });
        }
    }
    verify_batch(&checks).into_iter().all(|is_good| is_good)
}

/// A message from payer to payee with new obligations and the resulting tally.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Offer {
    /// New obligations, oldest first.
    pub obligations: Vec<Obligation>,
    /// The tally of the chain including the new obligations.
    pub tally: Tally,
    /// The payer's signature.
    pub signature: [u8; 64],
}

/// An offer with the payee's signature, as one bank returns it to another that has lost it.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct AcceptedOffer {
    /// The offer.
    pub offer: Offer,
    /// The payee's signature.
    pub signature: [u8; 64],
}

/// The payee's response to an offer: its signature over the tally.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Acceptance {
    /// The bank that made the offer.
    pub payer: Party,
    /// The bank that accepted it.
    pub payee: Party,
    /// Number of obligations in the accepted tally.
    pub count: u64,
    /// The payee's signature.
    pub signature: [u8; 64],
}

/// The reason an obligation, offer or acceptance was rejected. The chain is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// An obligation is invalid.
    #[error(transparent)]
    Obligation(#[from] ObligationError),
    /// The obligation has a different payer or payee than the chain.
    #[error("an obligation from {0} to {1} does not belong to this pair of banks")]
    OtherPair(Party, Party),
    /// The offer is empty or too large.
    #[error("an offer must have 1 to {OFFER_MAX} obligations; this one has {0}")]
    Size(usize),
    /// The previous offer has not been accepted yet.
    #[error(
        "the payee has not yet accepted the offer that ends at obligation {0}: resend it first"
    )]
    Waiting(u64),
    /// The offer does not continue the chain.
    #[error("the offer continues after {got} obligations, but this bank has {expected}")]
    Gap {
        /// Number of obligations that precede the offer.
        got: u64,
        /// Number of obligations in the local chain.
        expected: u64,
    },
    /// The tally does not match the obligations.
    #[error("the offer's tally does not match its obligations")]
    WrongTally,
    /// A signature does not verify.
    #[error("the signature of {0} is not valid")]
    Signature(Party),
    /// The unsettled total would exceed the amount that can be netted safely.
    #[error("the unsettled amount that {0} owes {1} would exceed {2}: settle first")]
    TooMuch(Party, Party, u64),
    /// The party is not in the roster, or its key-agreement key is unusable.
    #[error("{0} is not in the roster with a usable key")]
    Unknown(Party),
    /// The ledger has settled obligations that the local chain lacks.
    #[error("the ledger has settled obligations of {0} to {1} that have not been restored yet")]
    Behind(Party, Party),
}

/// A tally with the private data that payer and payee store for it.
#[derive(Debug, Clone, Copy)]
struct Entry {
    tally: Tally,
    /// Sum of all obligations in the tally.
    sum: i128,
    payer: [u8; 64],
    /// The payee's signature; `None` until the offer is accepted.
    payee: Option<[u8; 64]>,
}

/// The obligations in one direction between two banks, as stored by either of them.
#[derive(Debug, Clone)]
pub struct ObligationChain {
    payer: Party,
    payee: Party,
    secret: PairSecret,
    tree: AppendTree,
    /// The right edge of `tree`, used to compute a new root before obligations are appended.
    edge: Frontier,
    obligations: Vec<Obligation>,
    entries: Vec<Entry>,
    /// The settled obligations according to the ledger. After a loss of data, they can be more
    /// than `obligations`.
    settled: SettledPrefix,
}

/// The state a chain would have after appending new obligations.
struct Extension {
    edge: Frontier,
    hashes: Vec<Hash>,
    tally: Tally,
    sum: i128,
}

impl ObligationChain {
    /// Creates an empty chain.
    #[must_use]
    pub fn new(payer: Party, payee: Party, secret: PairSecret) -> Self {
        let (tree, edge) = (AppendTree::new(), Frontier::default());
        let (obligations, entries) = (Vec::new(), Vec::new());
        Self {
            payer,
            payee,
            secret,
            tree,
            edge,
            obligations,
            entries,
            settled: SettledPrefix::default(),
        }
    }

    /// Returns all obligations, oldest first.
    #[must_use]
    pub fn obligations(&self) -> &[Obligation] {
        &self.obligations
    }

    /// Appends obligations as the payer and returns the signed offer.
    ///
    /// # Errors
    /// [`ChainError`] if an obligation is invalid or the previous offer has not been accepted.
    pub fn offer(
        &mut self,
        roster: &Roster,
        key: &SecretKey,
        obligations: Vec<Obligation>,
    ) -> Result<Offer, ChainError> {
        if let Some(last) = self.entries.last().filter(|_| self.is_waiting()) {
            return Err(ChainError::Waiting(last.tally.count));
        }
        if self.is_behind() {
            return Err(ChainError::Behind(self.payer, self.payee));
        }
        let extension = self.prepare(&obligations)?;
        self.check_unsettled(roster, &extension)?;
        let tally = extension.tally;
        let signature = key.sign(&tally.digest(roster));
        self.append(extension, &obligations, signature, None);
        Ok(Offer { obligations, tally, signature })
    }

    /// Returns whether the latest offer still awaits the payee's acceptance.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        // Even a settled offer waits: the payee needs its own signature back if it loses its data.
        self.entries.last().is_some_and(|last| last.payee.is_none())
    }

    /// Returns whether the ledger has settled obligations that this chain lacks.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        let SettledPrefix { count, total } = self.settled;
        count > 0 && self.entry(count).is_none_or(|entry| entry.tally.total != total)
    }

    /// Returns the offer that awaits acceptance, for resending.
    #[must_use]
    pub fn pending_offer(&self) -> Option<Offer> {
        self.offer_of(self.entries.last().filter(|_| self.is_waiting())?)
    }

    fn offer_of(&self, Entry { tally, payer, .. }: &Entry) -> Option<Offer> {
        let range =
            usize::try_from(tally.previous_count).ok()?..usize::try_from(tally.count).ok()?;
        let obligations = self.obligations.get(range)?.to_vec();
        Some(Offer { obligations, tally: *tally, signature: *payer })
    }

    /// Returns the accepted offers that follow the first `count` obligations, oldest first.
    pub fn history(&self, count: u64) -> impl Iterator<Item = AcceptedOffer> {
        let first = self.entries.partition_point(|entry| entry.tally.count <= count);
        self.entries.iter().skip(first).map_while(|entry| {
            Some(AcceptedOffer { signature: entry.payee?, offer: self.offer_of(entry)? })
        })
    }

    /// Restores an offer from the other bank's [history](Self::history). It must bear the
    /// signatures of both, so the other bank can withhold offers but cannot invent or alter one.
    /// Returns whether its obligations are new.
    ///
    /// # Errors
    /// [`ChainError`] if the offer does not continue the chain, or is not signed by both.
    pub fn restore(&mut self, roster: &Roster, lost: &AcceptedOffer) -> Result<bool, ChainError> {
        let AcceptedOffer { offer: Offer { obligations, tally, signature }, signature: payee } =
            lost;
        for (party, signature) in [(self.payer, signature), (self.payee, payee)] {
            let member = roster.member(party).ok_or(ChainError::Unknown(party))?;
            if !verify(&member.key, &tally.digest(roster), signature) {
                return Err(ChainError::Signature(party));
            }
        }
        let expected = self.tree.len();
        if tally.previous_count != expected {
            if self.entry(tally.count).is_none_or(|known| known.tally != *tally) {
                return Err(ChainError::Gap { got: tally.previous_count, expected });
            }
            if let Some(last) = self.entries.last_mut().filter(|last| last.tally == *tally) {
                last.payee = Some(*payee);
            }
            return Ok(false);
        }
        if self.is_waiting() {
            return Err(ChainError::Waiting(expected));
        }
        let extension = self.prepare(obligations)?;
        if extension.tally != *tally {
            return Err(ChainError::WrongTally);
        }
        self.append(extension, obligations, *signature, Some(*payee));
        Ok(true)
    }

    /// Accepts an offer as the payee. Idempotent: repeating the latest offer returns the same
    /// acceptance.
    ///
    /// # Errors
    /// [`ChainError`] if the offer does not continue the chain, or its obligations, tally or
    /// signature are invalid.
    pub fn accept(
        &mut self,
        roster: &Roster,
        key: &SecretKey,
        offer: &Offer,
    ) -> Result<Acceptance, ChainError> {
        let Offer { obligations, tally, signature } = offer;
        let acceptance = |signature| Acceptance {
            payer: self.payer,
            payee: self.payee,
            count: tally.count,
            signature,
        };
        if let Some(Entry { tally: last, payee: Some(signed), .. }) = self.entries.last()
            && last == tally
        {
            return Ok(acceptance(*signed));
        }
        let expected = self.tree.len();
        if tally.previous_count != expected {
            return Err(ChainError::Gap { got: tally.previous_count, expected });
        }
        // Verify the signature first, so that an unsigned offer cannot force us to hash up to
        // 100,000 obligations.
        let digest = tally.digest(roster);
        let payer = roster.member(self.payer).ok_or(ChainError::Unknown(self.payer))?;
        if !verify(&payer.key, &digest, signature) {
            return Err(ChainError::Signature(self.payer));
        }
        let extension = self.prepare(obligations)?;
        if extension.tally != *tally {
            return Err(ChainError::WrongTally);
        }
        // The offer that the ledger has settled is signed again if the first signature was lost.
        if self.settled != (SettledPrefix { count: tally.count, total: tally.total }) {
            if self.is_behind() {
                return Err(ChainError::Behind(self.payer, self.payee));
            }
            self.check_unsettled(roster, &extension)?;
        }
        let signed = key.sign(&digest);
        let accepted = acceptance(signed);
        self.append(extension, obligations, *signature, Some(signed));
        Ok(accepted)
    }

    /// Records the payee's acceptance as the payer. Idempotent.
    ///
    /// # Errors
    /// [`ChainError`] if it is not the payee's signature over the latest offer.
    pub fn record_acceptance(
        &mut self,
        roster: &Roster,
        answer: &Acceptance,
    ) -> Result<(), ChainError> {
        let expected = self.tree.len();
        let Some(entry) = self.entries.last_mut().filter(|last| last.tally.count == answer.count)
        else {
            return Err(ChainError::Gap { got: answer.count, expected });
        };
        let payee = roster.member(self.payee).ok_or(ChainError::Unknown(self.payee))?;
        if !verify(&payee.key, &entry.tally.digest(roster), &answer.signature) {
            return Err(ChainError::Signature(self.payee));
        }
        entry.payee = Some(answer.signature);
        Ok(())
    }

    fn append(
        &mut self,
        extension: Extension,
        obligations: &[Obligation],
        payer: [u8; 64],
        payee: Option<[u8; 64]>,
    ) {
        let Extension { edge, hashes, tally, sum } = extension;
        self.edge = edge;
        hashes.into_iter().for_each(|hash| self.tree.push(hash));
        self.obligations.extend_from_slice(obligations);
        self.entries.push(Entry { tally, sum, payer, payee });
    }

    fn check_unsettled(&self, roster: &Roster, extension: &Extension) -> Result<(), ChainError> {
        let (max, settled) = (roster.unsettled_max(), self.sum(self.settled.count).unwrap_or(0));
        if extension.sum - settled > i128::from(max) {
            return Err(ChainError::TooMuch(self.payer, self.payee, max));
        }
        Ok(())
    }

    fn prepare(&self, obligations: &[Obligation]) -> Result<Extension, ChainError> {
        if obligations.is_empty() || obligations.len() > OFFER_MAX {
            return Err(ChainError::Size(obligations.len()));
        }
        let mut edge = self.edge.clone();
        let mut hashes = Vec::with_capacity(obligations.len());
        let mut sum = self.entries.last().map_or(0, |last| last.sum);
        for one in obligations {
            one.check()?;
            if (one.payer, one.payee) != (self.payer, self.payee) {
                return Err(ChainError::OtherPair(one.payer, one.payee));
            }
            let hash = one.hash();
            edge.push(hash);
            hashes.push(hash);
            sum += i128::from(one.amount);
        }
        let (count, before, root) = (edge.len(), self.edge.len(), edge.root());
        let total = self.blinded(sum, count, &root).sum().commitment();
        let (payer, payee) = (self.payer, self.payee);
        let tally = Tally { payer, payee, count, previous_count: before, root, total };
        Ok(Extension { edge, hashes, tally, sum })
    }

    /// Returns the opening of a tally's commitment. The blinding factor depends on the root;
    /// otherwise two versions of a chain would reveal the difference between their sums.
    fn blinded(&self, sum: i128, count: u64, root: &Hash) -> Opening {
        let mut context = Vec::with_capacity(44);
        context.extend_from_slice(&self.payer.0.to_le_bytes());
        context.extend_from_slice(&self.payee.0.to_le_bytes());
        context.extend_from_slice(&count.to_le_bytes());
        context.extend_from_slice(&root.0);
        self.secret.opening(sum, &context)
    }

    fn entry(&self, count: u64) -> Option<&Entry> {
        let index = self.entries.binary_search_by_key(&count, |entry| entry.tally.count).ok()?;
        self.entries.get(index)
    }

    /// Returns the opening of the commitment in the tally with `count` obligations.
    #[must_use]
    pub fn opening(&self, count: u64) -> Option<Opening> {
        if count == 0 {
            return Some(Opening::public(0));
        }
        let entry = self.entry(count)?;
        Some(self.blinded(entry.sum, count, &entry.tally.root))
    }

    /// Returns the sum of the first `count` obligations, if a tally with that count exists.
    #[must_use]
    pub fn sum(&self, count: u64) -> Option<i128> {
        if count == 0 { Some(0) } else { self.entry(count).map(|entry| entry.sum) }
    }

    /// Returns the tally with `count` obligations, if both banks have signed it.
    #[must_use]
    pub fn signed(&self, count: u64) -> Option<SignedTally> {
        let Entry { tally, payer, payee, .. } = self.entry(count)?;
        payee.map(|payee| SignedTally { tally: *tally, payer: *payer, payee })
    }

    /// Returns the number of settled obligations.
    #[must_use]
    pub fn settled(&self) -> u64 {
        self.settled.count
    }

    /// Returns the number of obligations that both banks have agreed on.
    #[must_use]
    pub fn agreed(&self) -> u64 {
        self.newest().map_or(0, |newest| newest.tally.count).max(self.settled.count)
    }

    /// Records what the ledger has settled, whether or not this chain has those obligations.
    pub(crate) fn settle(&mut self, settled: SettledPrefix) {
        if settled.count > self.settled.count {
            self.settled = settled;
        }
    }

    /// Returns the latest tally signed by both banks.
    #[must_use]
    pub fn newest(&self) -> Option<SignedTally> {
        let signed = self.entries.iter().rev().find(|entry| entry.payee.is_some())?;
        self.signed(signed.tally.count)
    }

    /// Returns the Merkle inclusion path from the obligation at `index` to the root of the tally
    /// with `count` obligations.
    #[must_use]
    pub fn path(&self, index: u64, count: u64) -> Option<Vec<Hash>> {
        self.tree.inclusion(index, count)
    }
}
