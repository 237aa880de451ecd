//! Confidential netting round: the public state machine that every participant computes.
//!
//! ```text
//!  gathering: each party posts its latest tallies ──▶ the longest tally of each chain counts
//!  proving:   each party whose balance changes posts either
//!               its consent and a proof that its new balance is not negative, or
//!               both for fewer payments, plus a proof that one more would be too much
//!             ──▶ all proven: settled
//!  a party that misses a deadline or posts an invalid message is excluded,
//!  and the others continue with the obligations between them
//! ```
//! Messages are posted on a *bulletin board*, such as the ledger, which shows them to everyone in
//! the same order and with the same timestamps. Every party therefore computes the same round, no
//! party can equivocate, and no bank has to be trusted as coordinator.
//!
//! # Invariants
//! - The state is a deterministic function of the messages, their order and their timestamps.
//! - Settlement is atomic: there is no result before the last proof.
//! - A party that posts the messages produced by [`terminal`](crate::terminal) on time is never
//!   blamed.

use crate::bilateral::{SignedTally, Tally, are_signed};
use crate::commitment::{Commitment, Proof, Sum};
pub use crate::message::{
    Body, Constraint, Cover, DeferralProof, Fault, LIMITS_MAX, Limit, Message, MessageError, Phase,
    SHORTS_MAX, Short, Timeouts,
};
use crate::obligation::Party;
use crate::settlement::{
    Accounts, Books, Pair, Purpose, SettledChain, SettledParty, SettledPrefix, Settlement, consent,
    context, cover_digest,
};
use kanjo_types::Hash;
use kanjo_types::signature::verify;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The reason a message was rejected: either harmless, or a fault of its author.
enum Rejection {
    Ignored(MessageError),
    Fault(Fault),
}

/// A posted tally with its decompressed commitment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PostedTally {
    signed: SignedTally,
    /// Commitment to the amount added since the last settlement.
    moved: Sum,
}

/// Replacements for the posted tallies of some chains; `None` defers the whole chain.
type Changes = BTreeMap<Pair, Option<PostedTally>>;

/// A round, in progress or finished.
#[derive(Debug, Clone)]
pub struct Round {
    books: Arc<Books>,
    number: u64,
    timeouts: Timeouts,
    phase: Phase,
    deadline_ms: u64,
    /// The latest known time of the board.
    now_ms: u64,
    /// From this time on, a party that cannot pay everything must defer everything. Each deferral
    /// extends the deadline, so two parties could otherwise prolong the round indefinitely.
    defer_all_from_ms: u64,
    joined: BTreeSet<Party>,
    excluded: BTreeMap<Party, Fault>,
    /// The longest tally that was posted for each chain.
    posted: BTreeMap<Pair, PostedTally>,
    /// Commitments to limits, by payer and payee (`None` for the multilateral limit).
    limits: BTreeMap<(Party, Option<Party>), Sum>,
    /// The chains on which the payer has deferred payments.
    shortened: Changes,
    /// Number of deferrals per party.
    shorts: BTreeMap<Party, u8>,
    /// The new balance of every party that owes or is owed.
    balances: BTreeMap<Party, Sum>,
    /// The consent digest and cover of each party that has proven that it can pay.
    covers: BTreeMap<Party, (Hash, Cover)>,
}

impl Round {
    /// Opens round `number` on `books` at board time `now_ms`. While it is open, every change to a
    /// party's account must be [reported](Self::changed).
    #[must_use]
    pub fn open(books: Arc<Books>, number: u64, times: Timeouts, now_ms: u64) -> Self {
        Self {
            books,
            number,
            timeouts: times,
            phase: Phase::Gathering,
            deadline_ms: now_ms.saturating_add(times.gathering_ms),
            now_ms,
            defer_all_from_ms: u64::MAX,
            joined: BTreeSet::new(),
            excluded: BTreeMap::new(),
            posted: BTreeMap::new(),
            limits: BTreeMap::new(),
            shortened: BTreeMap::new(),
            shorts: BTreeMap::new(),
            balances: BTreeMap::new(),
            covers: BTreeMap::new(),
        }
    }

    /// Returns the round number.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the books on which the round was opened.
    #[must_use]
    pub fn books(&self) -> &Arc<Books> {
        &self.books
    }

    /// Returns the current phase.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the deadline of the current phase, in milliseconds of board time.
    #[must_use]
    pub fn deadline_ms(&self) -> u64 {
        self.deadline_ms
    }

    /// Returns the excluded parties with their faults.
    #[must_use]
    pub fn excluded(&self) -> &BTreeMap<Party, Fault> {
        &self.excluded
    }

    /// Returns the pairs whose payer has deferred payments, for lack of funds or at a limit.
    pub fn deferred(&self) -> impl Iterator<Item = Pair> {
        self.shortened.keys().copied()
    }

    /// Returns whether the round is waiting for a message from `party`.
    #[must_use]
    pub fn waits_for(&self, party: Party) -> bool {
        let in_roster = self.books.roster().member(party).is_some();
        in_roster
            && !self.excluded.contains_key(&party)
            && match self.phase {
                Phase::Gathering => !self.joined.contains(&party),
                Phase::Proving => {
                    self.balances.contains_key(&party) && !self.covers.contains_key(&party)
                }
                Phase::Settled | Phase::Empty => false,
            }
    }

    /// Returns the new balance of `party`, if the round affects it.
    #[must_use]
    pub fn balance(&self, party: Party) -> Option<Sum> {
        self.balances.get(&party).copied()
    }

    /// Returns the tally that currently counts for `pair`, if any.
    #[must_use]
    pub fn tally(&self, pair: Pair) -> Option<&SignedTally> {
        self.counted_tally(pair).map(|standing| &standing.signed)
    }

    fn counted_tally(&self, pair: Pair) -> Option<&PostedTally> {
        let both_in = self.joined.contains(&pair.0) && self.joined.contains(&pair.1);
        let posted = || self.posted.get(&pair);
        both_in.then(|| self.shortened.get(&pair).map_or_else(posted, Option::as_ref)).flatten()
    }

    fn counted_tallies(&self) -> impl Iterator<Item = (Pair, &PostedTally)> {
        self.posted
            .keys()
            .filter_map(|pair| self.counted_tally(*pair).map(|standing| (*pair, standing)))
    }

    /// Pairs a tally with the amount it would settle. Returns `None` if its commitment is not a
    /// valid point.
    fn decompress_tally(&self, signed: SignedTally) -> Option<PostedTally> {
        let Tally { payer, payee, total, .. } = signed.tally;
        let before = Sum::decompress(&self.books.settled((payer, payee)).total)?;
        Some(PostedTally { signed, moved: Sum::decompress(&total)? - before })
    }

    fn settled_chain(&self, standing: &PostedTally) -> SettledChain {
        let Tally { payer, payee, count, total, root, .. } = standing.signed.tally;
        let before = self.books.settled((payer, payee));
        SettledChain { payer, payee, before, after: SettledPrefix { count, total }, root }
    }

    /// Returns the consent digest of `party` for the new balance `after`, with `changes` applied.
    fn consent_with(&self, party: Party, after: &Sum, changes: &Changes) -> Hash {
        let others = || self.joined.iter().copied().filter(|other| *other != party);
        // Ascending order of pairs: lower payers, the party itself, then higher payers.
        let owed = |range: fn(&Party, &Party) -> bool| {
            others().filter(move |other| range(other, &party)).map(move |other| (other, party))
        };
        let owes = others().map(|other| (party, other));
        let pairs =
            owed(|other, own| other < own).chain(owes).chain(owed(|other, own| other > own));
        let counts = |pair: Pair| match changes.get(&pair) {
            Some(changed) => changed.as_ref(),
            None => self.counted_tally(pair),
        };
        let own: Vec<SettledChain> =
            pairs.filter_map(counts).map(|standing| self.settled_chain(standing)).collect();
        let before = self.books.balance(party).unwrap_or_default();
        let balances = [&before, &after.commitment()];
        consent(self.books.roster().id(), self.number, party, balances, &own)
    }

    /// Returns the digest that `party` must currently sign, if it owes or is owed anything.
    #[must_use]
    pub fn consent(&self, party: Party) -> Option<Hash> {
        self.balances.get(&party).map(|after| self.consent_with(party, after, &Changes::new()))
    }

    /// Advances the board time. Call it only after all earlier messages have been applied. The
    /// result does not depend on how often it is called.
    pub fn tick(&mut self, now_ms: u64) {
        self.now_ms = self.now_ms.max(now_ms);
        while now_ms >= self.deadline_ms && self.phase <= Phase::Proving {
            let silent: Vec<Party> =
                self.books.roster().parties().filter(|party| self.waits_for(*party)).collect();
            for party in silent {
                self.excluded.insert(party, Fault::Silent);
                self.joined.remove(&party);
            }
            // Start from the deadline rather than `now_ms`, since parties tick at different times.
            self.begin_proving(self.deadline_ms);
        }
    }

    /// Excludes a party that deposited, withdrew or settled elsewhere, since its proofs refer to an
    /// outdated balance.
    pub fn changed(&mut self, party: Party, now_ms: u64) {
        self.remove(party, Fault::Changed, now_ms);
    }

    /// Excludes a party that the ledger does not let settle. Idempotent.
    pub fn restricted(&mut self, party: Party, now_ms: u64) {
        self.remove(party, Fault::Restricted, now_ms);
    }

    fn remove(&mut self, party: Party, fault: Fault, now_ms: u64) {
        self.tick(now_ms);
        if self.phase != Phase::Empty && !self.excluded.contains_key(&party) {
            self.exclude(party, fault, now_ms);
        }
    }

    /// Applies a message that was posted at board time `now_ms`.
    ///
    /// # Errors
    /// [`MessageError`] if the message has no effect or excludes its author.
    pub fn apply(
        &mut self,
        author: Party,
        message: Message,
        now_ms: u64,
    ) -> Result<(), MessageError> {
        self.tick(now_ms);
        if message.round != self.number {
            return Err(MessageError::OtherRound { got: message.round, expected: self.number });
        }
        if self.excluded.contains_key(&author) || self.books.roster().member(author).is_none() {
            return Err(MessageError::NotParticipant(author));
        }
        if !self.waits_for(author) {
            return Err(MessageError::Unexpected(author));
        }
        let taken = match (self.phase, message.body) {
            (Phase::Gathering, Body::Join { tallies, limits }) => {
                self.declare_limits(author, &limits).and_then(|()| self.gather(author, &tallies))
            }
            (Phase::Proving, Body::Covered { consent_digest: about, cover }) => {
                self.cover(author, about, cover)
            }
            (Phase::Proving, Body::Short(short)) => self.apply_deferral(author, *short, now_ms),
            _ => Err(Rejection::Ignored(MessageError::Unexpected(author))),
        };
        match taken {
            Ok(()) if self.phase == Phase::Gathering => {
                if !self.books.roster().parties().any(|party| self.waits_for(party)) {
                    self.begin_proving(now_ms);
                }
                Ok(())
            }
            Ok(()) => {
                self.finish_if_covered();
                Ok(())
            }
            Err(Rejection::Ignored(refused)) => Err(refused),
            Err(Rejection::Fault(fault)) => {
                self.exclude(author, fault, now_ms);
                Err(MessageError::Excluded(author, fault))
            }
        }
    }

    fn exclude(&mut self, party: Party, fault: Fault, now_ms: u64) {
        self.excluded.insert(party, fault);
        self.joined.remove(&party);
        let waits = self.books.roster().parties().any(|party| self.waits_for(party));
        if self.phase >= Phase::Proving || !waits {
            self.begin_proving(now_ms);
        }
    }

    /// Returns the limits that `party` has declared.
    pub(crate) fn limits(&self, party: Party) -> impl Iterator<Item = (Option<Party>, Sum)> {
        let range = (party, None)..=(party, Some(Party(u16::MAX)));
        self.limits.range(range).map(|((_, to), max)| (*to, *max))
    }

    fn declare_limits(&mut self, author: Party, limits: &[Limit]) -> Result<(), Rejection> {
        let is_member =
            |party: Party| party != author && self.books.roster().member(party).is_some();
        let in_order = limits.is_sorted_by(|a, b| a.to < b.to);
        let to_one = limits.iter().filter_map(|one| one.to);
        if !in_order || to_one.clone().count() > LIMITS_MAX || !to_one.clone().all(is_member) {
            return Err(Rejection::Fault(Fault::InvalidLimit));
        }
        let read = |one: &Limit| Some(((author, one.to), Sum::decompress(&one.max)?));
        let read: Option<Vec<_>> = limits.iter().map(read).collect();
        self.limits.extend(read.ok_or(Rejection::Fault(Fault::InvalidLimit))?);
        Ok(())
    }

    fn gather(&mut self, author: Party, tallies: &[SignedTally]) -> Result<(), Rejection> {
        let pair = |one: &SignedTally| (one.tally.payer, one.tally.payee);
        // Do the cheap checks first: they bound the number of signatures by the size of the roster.
        let is_own = |one: &SignedTally| {
            let (payer, payee) = pair(one);
            payer != payee && (payer == author || payee == author)
        };
        if !tallies.iter().all(is_own) || !tallies.is_sorted_by(|a, b| pair(a) < pair(b)) {
            return Err(Rejection::Fault(Fault::Forged));
        }
        let known =
            |one: &SignedTally| self.posted.get(&pair(one)).is_some_and(|s| s.signed == *one);
        // Skip tallies that the counterparty has already posted, which is usually most of them.
        let new: Vec<SignedTally> = tallies.iter().filter(|one| !known(one)).copied().collect();
        if !are_signed(self.books.roster(), &new) {
            return Err(Rejection::Fault(Fault::Forged));
        }
        let opened: Option<Vec<PostedTally>> =
            new.iter().map(|signed| self.decompress_tally(*signed)).collect();
        let mut conflicting = Vec::new();
        for standing in opened.ok_or(Rejection::Fault(Fault::Forged))? {
            let (pair, tally) = (pair(&standing.signed), standing.signed.tally);
            if tally.count <= self.books.settled(pair).count {
                continue;
            }
            match self.posted.get(&pair).map(|posted| posted.signed.tally) {
                Some(posted) if posted.count == tally.count && posted != tally => {
                    conflicting.push(pair)
                }
                Some(posted) if posted.count >= tally.count => {}
                _ => {
                    self.posted.insert(pair, standing);
                }
            }
        }
        self.joined.insert(author);
        // Each party may sign only one tally per count, so both are at fault.
        for party in conflicting.into_iter().flat_map(|(payer, payee)| [payer, payee]) {
            self.excluded.insert(party, Fault::ConflictingTallies);
            self.joined.remove(&party);
        }
        Ok(())
    }

    /// Starts or restarts the proving phase: discards deferrals and counts all gathered tallies
    /// between the remaining parties.
    fn begin_proving(&mut self, now_ms: u64) {
        self.phase = Phase::Proving;
        self.deadline_ms = now_ms.saturating_add(self.timeouts.proving_ms);
        self.defer_all_from_ms = self.deadline_ms;
        self.shortened.clear();
        self.shorts.clear();
        let moved: Vec<(Pair, Sum)> =
            self.counted_tallies().map(|(pair, standing)| (pair, standing.moved)).collect();
        self.balances.clear();
        moved.into_iter().for_each(|(pair, moved)| self.move_between(pair, moved));
        let holds = |party: &Party, about: &Hash| self.consent(*party).as_ref() == Some(about);
        let outdated: Vec<Party> = (self.covers.iter())
            .filter(|(party, (about, _))| !holds(party, about))
            .map(|(party, _)| *party)
            .collect();
        self.covers.retain(|party, _| !outdated.contains(party));
        self.finish_if_covered();
    }

    /// Debits the payer and credits the payee.
    fn move_between(&mut self, (payer, payee): Pair, moved: Sum) {
        let Self { books, balances, .. } = self;
        let before = |party| {
            books.balance(party).and_then(|before| Sum::decompress(&before)).unwrap_or_default()
        };
        *balances.entry(payer).or_insert_with(|| before(payer)) -= moved;
        *balances.entry(payee).or_insert_with(|| before(payee)) += moved;
    }

    fn finish_if_covered(&mut self) {
        if self.balances.keys().all(|party| self.covers.contains_key(party)) {
            let is_empty = self.counted_tallies().next().is_none();
            self.phase = if is_empty { Phase::Empty } else { Phase::Settled };
        }
    }

    /// Returns the balance that `party` must prove, provided that its consent digest is current.
    fn own_balance(&self, party: Party, about: &Hash) -> Result<Sum, Rejection> {
        let is_current = self.consent(party).as_ref() == Some(about);
        let balance = self.balance(party).filter(|_| is_current);
        balance.ok_or(Rejection::Ignored(MessageError::Outdated(party)))
    }

    fn is_covered(&self, party: Party, about: &Hash, balance: &Commitment, cover: &Cover) -> bool {
        let key = self.books.key(party);
        key.is_some_and(|key| verify(&key, &cover_digest(about, &cover.opening), &cover.signature))
            && cover.proof.check(balance, &context(about, Purpose::Cover))
    }

    fn cover(&mut self, author: Party, about: Hash, cover: Cover) -> Result<(), Rejection> {
        let balance = self.own_balance(author, &about)?.commitment();
        if !self.is_covered(author, &about, &balance, &cover) {
            return Err(Rejection::Fault(Fault::InvalidProof));
        }
        self.covers.insert(author, (about, cover));
        Ok(())
    }

    /// Returns the tally replacements for a deferral by `payer`, and a commitment to the deferred
    /// amount.
    fn deferral_changes(
        &self,
        payer: Party,
        kept: &[(Party, Option<SignedTally>)],
    ) -> Result<(Changes, Sum), Rejection> {
        let wrong = || Rejection::Fault(Fault::InvalidDeferral);
        if kept.is_empty() || !kept.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(wrong());
        }
        let (mut changes, mut deferred) = (Changes::new(), Sum::default());
        for (payee, signed) in kept {
            let pair = (payer, *payee);
            let counted = self.counted_tally(pair).ok_or_else(wrong)?;
            let less =
                signed.map(|signed| self.shorter_tally(pair, counted, signed)).transpose()?;
            deferred += counted.moved - less.map_or_else(Sum::default, |less| less.moved);
            changes.insert(pair, less);
        }
        Ok((changes, deferred))
    }

    /// Validates a replacement for `counted`: it must have fewer obligations, but more than are
    /// already settled.
    fn shorter_tally(
        &self,
        pair: Pair,
        counted: &PostedTally,
        signed: SignedTally,
    ) -> Result<PostedTally, Rejection> {
        let is_of_pair = (signed.tally.payer, signed.tally.payee) == pair;
        let range = self.books.settled(pair).count + 1..counted.signed.tally.count;
        let fits = is_of_pair && range.contains(&signed.tally.count);
        let standing = fits.then(|| self.decompress_tally(signed)).flatten();
        standing.ok_or(Rejection::Fault(Fault::InvalidDeferral))
    }

    /// Returns the digest that `payer` must sign after the given deferral.
    pub(crate) fn consent_after_deferral(
        &self,
        payer: Party,
        kept: &[(Party, Option<SignedTally>)],
    ) -> Option<Hash> {
        let (changes, deferred) = self.deferral_changes(payer, kept).ok()?;
        Some(self.consent_with(payer, &(self.balance(payer)? + deferred), &changes))
    }

    /// Returns whether `party` must defer everything if it cannot pay everything.
    #[must_use]
    pub fn must_defer_all(&self, party: Party) -> bool {
        let is_at_limit = self.shorts.get(&party).is_some_and(|times| *times >= SHORTS_MAX);
        is_at_limit || self.now_ms >= self.defer_all_from_ms
    }

    fn has_limit(&self, payer: Party, payee: Party) -> bool {
        self.limits.contains_key(&(payer, Some(payee)))
    }

    /// Returns the current payees of `payer` for which it has declared a bilateral limit.
    pub(crate) fn limited_payees(&self, payer: Party) -> impl Iterator<Item = Party> {
        self.payees(payer).filter(move |payee| self.has_limit(payer, *payee))
    }

    /// Returns the parties that `payer` currently owes in this round.
    pub(crate) fn payees(&self, payer: Party) -> impl Iterator<Item = Party> {
        let owes =
            move |payee: &Party| *payee != payer && self.counted_tally((payer, *payee)).is_some();
        self.joined.iter().copied().filter(owes)
    }

    fn apply_deferral(
        &mut self,
        author: Party,
        short: Short,
        now_ms: u64,
    ) -> Result<(), Rejection> {
        let Short { consent_digest: about, retained: kept, cover, proofs: needs } = short;
        let before = self.own_balance(author, &about)?;
        // Not a fault: the party could not know how the round would change before its message
        // arrived.
        if needs.is_empty() != self.must_defer_all(author) {
            return Err(Rejection::Ignored(MessageError::Outdated(author)));
        }
        let (changes, deferred) = self.deferral_changes(author, &kept)?;
        if needs.len() > kept.len() + 1 {
            return Err(Rejection::Fault(Fault::InvalidDeferral));
        }
        let next = needs.iter().map(|need| need.next);
        let tallies = kept.iter().filter_map(|(_, tally)| *tally).chain(next);
        if !are_signed(self.books.roster(), &tallies.collect::<Vec<SignedTally>>()) {
            return Err(Rejection::Fault(Fault::Forged));
        }
        let left = before + deferred;
        let about = self.consent_with(author, &left, &changes);
        self.verify_deferral(author, &changes, &needs, &about, left)?;
        if !self.is_covered(author, &about, &left.commitment(), &cover) {
            return Err(Rejection::Fault(Fault::InvalidProof));
        }
        for (pair, less) in changes {
            let deferred =
                self.counted_tally(pair).map(|counted| counted.moved).unwrap_or_default()
                    - less.map_or_else(Sum::default, |less| less.moved);
            self.shortened.insert(pair, less);
            self.move_between(pair, Sum::default() - deferred);
            self.covers.remove(&pair.1);
        }
        self.covers.insert(author, (about, cover));
        *self.shorts.entry(author).or_default() += 1;
        self.deadline_ms = now_ms.saturating_add(self.timeouts.proving_ms);
        Ok(())
    }

    /// Verifies that `needs` justify every deferral in `changes`. `left` is the author's resulting
    /// balance.
    fn verify_deferral(
        &self,
        author: Party,
        changes: &Changes,
        needs: &[DeferralProof],
        about: &Hash,
        left: Sum,
    ) -> Result<(), Rejection> {
        if needs.is_empty() {
            let is_out = |payee| matches!(changes.get(&(author, payee)), Some(None));
            let (all, mut limited) = (self.payees(author), self.limited_payees(author));
            let are_limited = || changes.keys().all(|(_, payee)| self.has_limit(author, *payee));
            let are_out = { all }.all(is_out) || (limited.all(is_out) && are_limited());
            return if are_out { Ok(()) } else { Err(Rejection::Fault(Fault::InvalidDeferral)) };
        }
        // Allow one reason per payee and one for all others. Verify the proofs last, since they are
        // expensive.
        let mut reasons = BTreeSet::new();
        let reason = |need: &DeferralProof| match need.exceeds {
            Constraint::ToOne => Some(need.next.tally.payee),
            Constraint::Funds | Constraint::ToAll => None,
        };
        let are_distinct = needs.iter().all(|need| reasons.insert(reason(need)));
        let has_reason = |(_, payee): &Pair| reasons.contains(&Some(*payee));
        let have_reasons = reasons.contains(&None) || changes.keys().all(has_reason);
        if !are_distinct || !have_reasons {
            return Err(Rejection::Fault(Fault::InvalidDeferral));
        }
        let is_positive = |sum: Sum, proof: &Proof, purpose| {
            proof.check(&(sum - Sum::public(1)).commitment(), &context(about, purpose))
        };
        for need in needs {
            let paid = self.net_with_next(changes, need, left);
            let (paid, limit) = paid.ok_or(Rejection::Fault(Fault::InvalidDeferral))?;
            let holds = match (limit, &need.positive_net_proof) {
                (None, None) => is_positive(paid, &need.proof, Purpose::Excess),
                (Some(limit), Some(pays)) => {
                    is_positive(paid, pays, Purpose::PositiveNet)
                        && is_positive(paid - limit, &need.proof, Purpose::Excess)
                }
                _ => false,
            };
            if !holds {
                return Err(Rejection::Fault(Fault::InvalidProof));
            }
        }
        Ok(())
    }

    /// Returns the net payment that would result from also making the next payment, and the limit
    /// that applies to it. If the constraint is funds, returns the shortfall and no limit. `left`
    /// is the balance without that payment.
    fn net_with_next(
        &self,
        changes: &Changes,
        need: &DeferralProof,
        left: Sum,
    ) -> Option<(Sum, Option<Sum>)> {
        let Tally { payer, payee, .. } = need.next.tally;
        let step = self.next_amount(changes, need.next)?;
        let limit = |to| self.limits.get(&(payer, to)).copied();
        match need.exceeds {
            Constraint::Funds => Some((step - left, None)),
            Constraint::ToAll => {
                let before = Sum::decompress(&self.books.balance(payer)?)?;
                Some((before - left + step, Some(limit(None)?)))
            }
            Constraint::ToOne => {
                let moved = |standing: &PostedTally| standing.moved;
                let paid = changes.get(&(payer, payee))?.as_ref().map_or_else(Sum::default, moved);
                let got = self.counted_tally((payee, payer)).map_or_else(Sum::default, moved);
                Some((paid - got + step, Some(limit(Some(payee))?)))
            }
        }
    }

    /// Returns a commitment to the amount that `next` adds to one of the shortened chains.
    fn next_amount(&self, changes: &Changes, next: SignedTally) -> Option<Sum> {
        let pair = (next.tally.payer, next.tally.payee);
        let less = changes.get(&pair)?;
        let settled = || self.books.settled(pair).count;
        let kept = less.map_or_else(settled, |less| less.signed.tally.count);
        let counted = self.counted_tally(pair)?.signed.tally;
        let is_counted = next.tally.count < counted.count || next.tally == counted;
        let moved = self
            .decompress_tally(next)
            .filter(|_| is_counted && next.tally.previous_count == kept)?
            .moved;
        Some(moved - less.map_or_else(Sum::default, |less| less.moved))
    }

    /// Returns the settlement once all proofs are in.
    #[must_use]
    pub fn settlement(&self) -> Option<Settlement> {
        if self.phase != Phase::Settled {
            return None;
        }
        let chains: Vec<SettledChain> =
            self.counted_tallies().map(|(_, standing)| self.settled_chain(standing)).collect();
        // Omit parties that deferred everything and receive nothing: their balance is unchanged.
        let parties: BTreeSet<Party> =
            chains.iter().flat_map(|chain| [chain.payer, chain.payee]).collect();
        let party = |party: &Party| {
            let (_, Cover { proof, opening, signature }) = self.covers.get(party)?.clone();
            let before = self.books.balance(*party)?;
            let after = self.balance(*party)?.commitment();
            Some(SettledParty { party: *party, before, after, proof, opening, signature })
        };
        let parties = parties.iter().filter_map(party).collect();
        let roster = *self.books.roster().id();
        Some(Settlement { roster, round: self.number, chains, parties })
    }
}
