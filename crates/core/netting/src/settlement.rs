//! Settlements: the publicly verifiable result of a netting round.
//!
//! ```text
//!  settlement:  chains   payer → payee: settled before, settled after
//!               parties  balance before, balance after, range proof, consent signature
//! ```
//! A party's new confidential balance is its old balance plus its receivables minus its payables,
//! over the chains in the settlement. Every debit is another party's credit, so the sum of all
//! balances is preserved.
//!
//! Verification has two parts. [`Settlement::check`] is stateless and expensive; the ledger runs it
//! on any thread, before execution. [`Settlement::fits`] is cheap and compares the settlement with
//! the current accounts.
//!
//! # Invariants
//! - A party's consent covers the round, exactly those of its chains that are settled, its balance
//!   before and after, and the encrypted opening. None of these changes without its signature.

use crate::commitment::{Commitment, EncryptedOpening, Proof, Sum};
use crate::obligation::{Obligation, Party};
use crate::roster::Roster;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_proof::merkle;
use kanjo_types::PublicKey;
use kanjo_types::codec::to_bytes;
use kanjo_types::hash::{Hash, Tag, digest};
use kanjo_types::signature::{SignatureCheck, verify_batch};
use std::collections::BTreeMap;
use std::sync::Arc;

const TAG_PURPOSE: Tag = Tag(b"kanjo/purpose/1\0");
const TAG_CONSENT: Tag = Tag(b"kanjo/consent/1\0");
const TAG_COVER: Tag = Tag(b"kanjo/cover/1\0\0\0");

/// Domain separator for range proofs: a proof is valid for only one purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The balance after a round is not negative.
    Cover = 1,
    /// One more payment would exceed the party's funds or a limit.
    Excess = 2,
    /// The balance after a payout is not negative.
    Payout = 3,
    /// With one more payment, the party would pay more than it receives.
    PositiveNet = 4,
}

/// Returns the context that binds a proof to a digest and a purpose.
pub(crate) fn context(about: &Hash, purpose: Purpose) -> Hash {
    digest(TAG_PURPOSE, &[&about.0, &[purpose as u8]])
}

/// A (payer, payee) pair.
pub type Pair = (Party, Party);

/// The settled prefix of a chain.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SettledPrefix {
    /// Number of settled obligations.
    pub count: u64,
    /// Commitment to their sum.
    pub total: Commitment,
}

/// The effect of a settlement on one chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SettledChain {
    /// The debtor.
    pub payer: Party,
    /// The creditor.
    pub payee: Party,
    /// The settled prefix before the settlement.
    pub before: SettledPrefix,
    /// The settled prefix after the settlement.
    pub after: SettledPrefix,
    /// RFC 6962 Merkle root of all settled obligations, for inclusion proofs.
    pub root: Hash,
}

impl SettledChain {
    /// Returns the (payer, payee) pair.
    #[must_use]
    pub fn pair(&self) -> Pair {
        (self.payer, self.payee)
    }
}

/// The effect of a settlement on one party, with the party's consent.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SettledParty {
    /// The party.
    pub party: Party,
    /// Its balance before the settlement.
    pub before: Commitment,
    /// Its balance after the settlement.
    pub after: Commitment,
    /// Range proof that the new balance is not negative.
    pub proof: Proof,
    /// The opening of `after`, which only the party can decrypt.
    pub opening: EncryptedOpening,
    /// Its signature over [`consent`] and `opening`.
    pub signature: [u8; 64],
}

/// Returns the digest that a party consents to. It covers the party's balance before and after, and
/// the updates to its chains, which must be sorted by pair.
#[must_use]
pub fn consent(
    roster: &Hash,
    round: u64,
    party: Party,
    [before, after]: [&Commitment; 2],
    own_chains: &[SettledChain],
) -> Hash {
    let chains: Vec<u8> = own_chains.iter().flat_map(to_bytes).collect();
    let (round, party) = (round.to_le_bytes(), party.0.to_le_bytes());
    digest(TAG_CONSENT, &[&roster.0, &round, &party, &before.0, &after.0, &chains])
}

/// Returns the digest that a party signs: its consent, and the opening that it leaves with the
/// ledger. Otherwise the submitter could replace the opening.
pub(crate) fn cover_digest(consent: &Hash, opening: &EncryptedOpening) -> Hash {
    digest(TAG_COVER, &[&consent.0, &to_bytes(opening)])
}

/// The atomic result of one round.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Settlement {
    /// Id of the roster.
    pub roster: Hash,
    /// Number of the round.
    pub round: u64,
    /// The updated chains, sorted by pair.
    pub chains: Vec<SettledChain>,
    /// All payers and payees of those chains, in ascending order.
    pub parties: Vec<SettledParty>,
}

/// The reason a settlement is invalid or does not match the accounts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SettlementError {
    /// The settlement is for another roster or round.
    #[error("the settlement is for another roster or round")]
    OtherRosterOrRound,
    /// A chain is duplicated, out of order, has an invalid commitment, or does not advance.
    #[error("the entry for the obligations of {0} to {1} is invalid")]
    Chain(Party, Party),
    /// The list of parties does not match the chains.
    #[error("the parties must be exactly the payers and payees, each listed once and in order")]
    Parties,
    /// A new balance does not follow from the old balance and the chains.
    #[error("the new balance of {0} does not follow from the chains")]
    Balance(Party),
    /// A range proof is invalid.
    #[error("{0} has not proven that it can pay")]
    NotCovered(Party),
    /// A party's balance or settled obligations differ from those that the settlement assumes.
    #[error("the balance or settled obligations of {0} have changed")]
    Changed(Party),
    /// A signature is missing or wrong.
    #[error("not every party has signed its part of the settlement")]
    NoConsent,
}

/// Read access to the public state of a netting, independent of where it is stored.
pub trait Accounts {
    /// Returns a party's signature verification key.
    fn key(&self, party: Party) -> Option<PublicKey>;
    /// Returns the commitment to a party's balance.
    fn balance(&self, party: Party) -> Option<Commitment>;
    /// Returns the settled prefix of a (payer, payee) pair's chain.
    fn settled(&self, pair: Pair) -> SettledPrefix;
}

impl Settlement {
    /// Performs the stateless checks: the amounts add up and no new balance is negative. Takes
    /// about a millisecond per party.
    ///
    /// # Errors
    /// [`SettlementError`] if any part is invalid, which invalidates the whole settlement.
    pub fn check(&self) -> Result<(), SettlementError> {
        let mut gains: BTreeMap<Party, Sum> = BTreeMap::new();
        let mut last = None;
        for chain in &self.chains {
            let pair = chain.pair();
            let wrong = SettlementError::Chain(pair.0, pair.1);
            let is_next = last.is_none_or(|last| last < pair) && pair.0 != pair.1;
            if !is_next || chain.after.count <= chain.before.count {
                return Err(wrong);
            }
            last = Some(pair);
            let [before, after] =
                [chain.before, chain.after].map(|mark| Sum::decompress(&mark.total));
            let moved = after.ok_or(wrong)? - before.ok_or(wrong)?;
            *gains.entry(pair.0).or_default() -= moved;
            *gains.entry(pair.1).or_default() += moved;
        }
        let parties = self.parties.iter().map(|one| one.party);
        if gains.is_empty() || !parties.eq(gains.keys().copied()) {
            return Err(SettlementError::Parties);
        }
        for (one, gain) in self.parties.iter().zip(gains.values()) {
            let after = Sum::decompress(&one.before).map(|before| (before + *gain).commitment());
            if after != Some(one.after) {
                return Err(SettlementError::Balance(one.party));
            }
        }
        // Verify the range proofs last, since they are expensive.
        let is_covered = |(one, about): &(&SettledParty, Hash)| {
            one.proof.check(&one.after, &context(about, Purpose::Cover))
        };
        let uncovered = self.parties.iter().zip(self.consents()).find(|one| !is_covered(one));
        uncovered.map_or(Ok(()), |(one, _)| Err(SettlementError::NotCovered(one.party)))
    }

    /// Returns each party's consent digest, in the order of `parties`.
    fn consents(&self) -> Vec<Hash> {
        let mut own: BTreeMap<Party, Vec<SettledChain>> = BTreeMap::new();
        for chain in &self.chains {
            own.entry(chain.payer).or_default().push(*chain);
            own.entry(chain.payee).or_default().push(*chain);
        }
        let of = |one: &SettledParty| {
            let chains = own.get(&one.party).map(Vec::as_slice).unwrap_or_default();
            consent(&self.roster, self.round, one.party, [&one.before, &one.after], chains)
        };
        self.parties.iter().map(of).collect()
    }

    /// Checks that the settlement starts from the current state of `accounts`, using only
    /// comparisons.
    ///
    /// # Errors
    /// [`SettlementError::Changed`].
    pub fn is_current(&self, accounts: &impl Accounts) -> Result<(), SettlementError> {
        for one in &self.parties {
            if accounts.balance(one.party) != Some(one.before) {
                return Err(SettlementError::Changed(one.party));
            }
        }
        for chain in &self.chains {
            if accounts.settled(chain.pair()) != chain.before {
                return Err(SettlementError::Changed(chain.payer));
            }
        }
        Ok(())
    }

    /// Checks that the settlement starts from the current state of `accounts` and that every party
    /// has signed it. The only curve arithmetic is one signature verification per party.
    ///
    /// # Errors
    /// [`SettlementError::Changed`], [`SettlementError::NoConsent`].
    pub fn fits(&self, accounts: &impl Accounts) -> Result<(), SettlementError> {
        self.is_current(accounts)?;
        let check = |(one, consent): (&SettledParty, Hash)| {
            let (key, digest) = (accounts.key(one.party)?, cover_digest(&consent, &one.opening));
            Some(SignatureCheck { key, digest, signature: one.signature })
        };
        let checks: Option<Vec<SignatureCheck>> =
            self.parties.iter().zip(self.consents()).map(check).collect();
        let checks = checks.ok_or(SettlementError::NoConsent)?;
        let are_good = verify_batch(&checks).into_iter().all(|is_good| is_good);
        if are_good { Ok(()) } else { Err(SettlementError::NoConsent) }
    }

    /// Returns the RFC 6962 Merkle root of the chains' roots: one hash that commits to every
    /// settled obligation.
    #[must_use]
    pub fn root(&self) -> Hash {
        let roots: Vec<Hash> = self.chains.iter().map(|chain| chain.root).collect();
        merkle::root(&roots)
    }

    /// Returns whether `obligation` was settled by this or an earlier settlement. `index` is its
    /// zero-based position in its chain, and `path` is its inclusion path, which either party can
    /// supply.
    #[must_use]
    pub fn settles(&self, obligation: &Obligation, index: u64, path: &[Hash]) -> bool {
        let pair = (obligation.payer, obligation.payee);
        let chain = self.chains.iter().find(|chain| chain.pair() == pair);
        chain.is_some_and(|chain| {
            let SettledChain { after, root, .. } = *chain;
            merkle::verify_inclusion(obligation.hash(), index, after.count, path, root).is_ok()
        })
    }
}

/// Proof that a party's balance covers a withdrawal.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Payout {
    /// Id of the roster.
    pub roster: Hash,
    /// The withdrawing party.
    pub party: Party,
    /// Its balance before the withdrawal.
    pub before: Commitment,
    /// Range proof that the remaining balance is not negative.
    pub proof: Proof,
}

impl Payout {
    /// Returns the balance after a payout of `amount`, without verifying the proof.
    #[must_use]
    pub fn after(&self, amount: u64) -> Option<Commitment> {
        Some((Sum::decompress(&self.before)? - Sum::public(amount)).commitment())
    }

    /// Verifies the proof and returns the balance after a payout of `amount`, or `None` if the
    /// proof is invalid.
    #[must_use]
    pub fn check(&self, amount: u64) -> Option<Commitment> {
        let after = self.after(amount)?;
        let about = payout_digest(&self.roster, self.party, &after);
        self.proof.check(&after, &context(&about, Purpose::Payout)).then_some(after)
    }
}

/// Returns the digest that a payout's proof is bound to.
pub(crate) fn payout_digest(roster: &Hash, party: Party, after: &Commitment) -> Hash {
    digest(TAG_PURPOSE, &[&roster.0, &party.0.to_le_bytes(), &after.0])
}

/// Returns the balance after a deposit, or `None` if `before` is not a valid commitment.
#[must_use]
pub fn paid_in(before: &Commitment, amount: u64) -> Option<Commitment> {
    Some((Sum::decompress(before)? + Sum::public(amount)).commitment())
}

/// The public state of a netting between two rounds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Books {
    roster: Arc<Roster>,
    balances: BTreeMap<Party, Commitment>,
    settled: BTreeMap<Pair, SettledPrefix>,
}

/// The error for a payout that the party's balance is not proven to cover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the proof does not show that {0} can cover the payout: its balance is too low or has changed"
)]
pub struct NotCovered(pub Party);

impl Accounts for Books {
    fn key(&self, party: Party) -> Option<PublicKey> {
        self.roster.member(party).map(|member| member.key)
    }

    fn balance(&self, party: Party) -> Option<Commitment> {
        self.roster.member(party)?;
        Some(self.balances.get(&party).copied().unwrap_or_default())
    }

    fn settled(&self, pair: Pair) -> SettledPrefix {
        self.settled.get(&pair).copied().unwrap_or_default()
    }
}

impl Books {
    /// Creates books in which every balance is zero.
    #[must_use]
    pub fn new(roster: Arc<Roster>) -> Self {
        Self::from_parts(roster, BTreeMap::new(), BTreeMap::new())
    }

    /// Creates books from existing state.
    #[must_use]
    pub fn from_parts(
        roster: Arc<Roster>,
        balances: BTreeMap<Party, Commitment>,
        settled: BTreeMap<Pair, SettledPrefix>,
    ) -> Self {
        Self { roster, balances, settled }
    }

    /// Returns the roster.
    #[must_use]
    pub fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    /// Credits a public deposit from a wallet to a party's balance.
    pub fn pay_in(&mut self, party: Party, amount: u64) {
        let before = self.balance(party).unwrap_or_default();
        if let Some(after) = paid_in(&before, amount) {
            self.balances.insert(party, after);
        }
    }

    /// Debits a public withdrawal from a party's balance.
    ///
    /// # Errors
    /// [`NotCovered`] unless `payout` proves that the balance covers `amount`.
    pub fn pay_out(&mut self, amount: u64, payout: &Payout) -> Result<(), NotCovered> {
        let Payout { roster, party, before, .. } = *payout;
        let fits = roster == *self.roster.id() && self.balance(party) == Some(before);
        let after = payout.check(amount).filter(|_| fits).ok_or(NotCovered(party))?;
        self.balances.insert(party, after);
        Ok(())
    }

    /// Verifies a settlement and returns the books that result from applying it.
    ///
    /// # Errors
    /// [`SettlementError`] if any part is invalid, which invalidates the whole settlement.
    pub fn settle(&self, round: u64, settlement: &Settlement) -> Result<Self, SettlementError> {
        if settlement.round != round || settlement.roster != *self.roster.id() {
            return Err(SettlementError::OtherRosterOrRound);
        }
        settlement.check()?;
        settlement.fits(self)?;
        let mut after = self.clone();
        let balances = settlement.parties.iter().map(|one| (one.party, one.after));
        after.balances.extend(balances);
        after.settled.extend(settlement.chains.iter().map(|chain| (chain.pair(), chain.after)));
        Ok(after)
    }
}
