//! A bank's private side of the protocol: its obligations, its position, and the messages it posts
//! in a round.
//!
//! A terminal never sees the obligations or positions of other banks.

use crate::bilateral::{
    Acceptance, AcceptedOffer, ChainError, ObligationChain, Offer, SignedTally,
};
use crate::commitment::{Commitment, EncryptedOpening, Opening, PairSecret};
use crate::obligation::{Obligation, Party};
use crate::roster::Roster;
use crate::round::{Body, Constraint, Cover, DeferralProof, Limit, Message, Phase, Round, Short};
use crate::settlement::{
    Accounts, Pair, Payout, Purpose, SettledPrefix, Settlement, context, cover_digest,
    payout_digest,
};
use kanjo_types::Hash;
use kanjo_types::invariant::narrow;
use kanjo_types::signature::SecretKey;
use std::collections::BTreeMap;
use std::sync::Arc;
use zeroize::Zeroizing;

/// A mismatch between the terminal's private state and the public state. The terminal must not
/// continue until it is resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StateMismatch {
    /// The local balance does not open the public commitment.
    #[error("the local balance does not match the public books")]
    Balance,
    /// The round counts obligations that are missing locally.
    #[error("the round counts obligations that this bank has lost and not yet restored")]
    Obligations,
    /// The limits have changed since they were declared in this round. No data is lost.
    #[error("limits were changed during this round: this bank rejoins in the next one")]
    Limits,
}

/// A bank's private limits and priorities.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Preferences {
    /// Multilateral limit: the maximum net payment to all other banks in a round.
    pub multilateral: Option<u64>,
    /// Bilateral limits: the maximum net payment to each bank in a round.
    pub bilateral: BTreeMap<Party, u64>,
    /// Priority per payee, 0 by default. Payments with a higher priority are deferred last.
    pub priorities: BTreeMap<Party, u8>,
}

impl Preferences {
    fn limits(&self) -> impl Iterator<Item = (Option<Party>, u64)> {
        let to_all = self.multilateral.map(|max| (None, max));
        to_all.into_iter().chain(self.bilateral.iter().map(|(payee, max)| (Some(*payee), *max)))
    }
}

/// The unsettled amounts of a chain, in smallest units.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UnsettledAmounts {
    /// The amount signed by both banks.
    pub signed: u128,
    /// The amount offered but not yet accepted by the payee.
    pub waiting: u128,
}

/// One bank's terminal.
pub struct Terminal {
    me: Party,
    roster: Arc<Roster>,
    key: Arc<SecretKey>,
    agreement: Zeroizing<[u8; 32]>,
    chains: BTreeMap<Pair, ObligationChain>,
    /// This bank's unsettled offers, oldest first, as (payee, tally count).
    offered: Vec<(Party, u64)>,
    balance: Opening,
    preferences: Preferences,
    /// The secret that blinds limits and encrypts the balance, known only to this bank.
    own_secret: PairSecret,
}

/// The working state while a bank selects payments to defer.
struct Deferral {
    /// The balance after the remaining payments.
    after: Opening,
    /// For each payee with deferred payments, the count of obligations that remain.
    kept: BTreeMap<Party, u64>,
}

/// The justification for a deferral: the tally with the last deferred payment, the constraint it
/// would violate, and the excess.
type Reason = (SignedTally, Constraint, Opening);

impl Terminal {
    /// Creates a terminal with no obligations and a zero balance. `agreement` is the secret X25519
    /// key.
    ///
    /// # Errors
    /// [`ChainError::Unknown`] unless the roster lists both public keys for `me`.
    pub fn new(
        me: Party,
        roster: Arc<Roster>,
        key: SecretKey,
        agreement: Zeroizing<[u8; 32]>,
    ) -> Result<Self, ChainError> {
        let own = roster.member(me).copied();
        let is_own = own.is_some_and(|own| {
            own.key == key.public() && own.agreement_key == PairSecret::public(&agreement)
        });
        if !is_own {
            return Err(ChainError::Unknown(me));
        }
        let (chains, offered) = (BTreeMap::new(), Vec::new());
        let key = Arc::new(key);
        let (balance, preferences) = (Opening::public(0), Preferences::default());
        let own = PairSecret::agree(&agreement, &PairSecret::public(&agreement), roster.id());
        let own = own.ok_or(ChainError::Unknown(me))?;
        Ok(Self {
            me,
            roster,
            key,
            agreement,
            chains,
            offered,
            balance,
            preferences,
            own_secret: own,
        })
    }

    /// Returns this bank's party index.
    #[must_use]
    pub fn me(&self) -> Party {
        self.me
    }

    /// Returns the roster.
    #[must_use]
    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Returns the balance available for netting, in smallest units.
    #[must_use]
    pub fn balance(&self) -> i128 {
        self.balance.value
    }

    /// Sets the limits and priorities for future rounds. Changing limits during a round keeps the
    /// bank out of that round.
    pub fn set_preferences(&mut self, preferences: Preferences) {
        self.preferences = preferences;
    }

    /// Returns the chain of `pair`, if this bank belongs to the pair and the chain exists.
    #[must_use]
    pub fn chain(&self, pair: Pair) -> Option<&ObligationChain> {
        self.chains.get(&pair)
    }

    /// Returns the net position: unsettled receivables minus unsettled payables.
    #[must_use]
    pub fn position(&self) -> i128 {
        let signed = |(pair, open): (Pair, UnsettledAmounts)| {
            let amount: i128 =
                narrow(open.signed, "fewer than 2^63 obligations of 64 bits each are unsettled");
            if pair.0 == self.me { -amount } else { amount }
        };
        self.unsettled_amounts().map(signed).sum()
    }

    /// Returns the unsettled amounts of each of this bank's chains.
    pub fn unsettled_amounts(&self) -> impl Iterator<Item = (Pair, UnsettledAmounts)> {
        self.chains.iter().map(|(pair, chain)| {
            if chain.is_behind() {
                return (*pair, UnsettledAmounts::default());
            }
            let sum = |count| chain.sum(count).unwrap_or(0).unsigned_abs();
            let (agreed, offered) = (sum(chain.agreed()), sum(chain.obligations().len() as u64));
            let signed = agreed.saturating_sub(sum(chain.settled()));
            (*pair, UnsettledAmounts { signed, waiting: offered.saturating_sub(agreed) })
        })
    }

    fn chain_mut(&mut self, pair: Pair) -> Result<&mut ObligationChain, ChainError> {
        let other = if pair.0 == self.me { pair.1 } else { pair.0 };
        if !self.chains.contains_key(&pair) {
            let unknown = ChainError::Unknown(other);
            let member = self.roster.member(other).ok_or(unknown.clone())?;
            let secret =
                PairSecret::agree(&self.agreement, &member.agreement_key, self.roster.id());
            let chain = ObligationChain::new(pair.0, pair.1, secret.ok_or(unknown)?);
            self.chains.insert(pair, chain);
        }
        self.chains.get_mut(&pair).ok_or(ChainError::Unknown(other))
    }

    /// Adds obligations to `payee` and returns the offer, which must be resent until it is
    /// accepted.
    ///
    /// # Errors
    /// [`ChainError`], in which case no obligation is added.
    pub fn owe(&mut self, payee: Party, obligations: Vec<Obligation>) -> Result<Offer, ChainError> {
        let (roster, key, pair) = (self.roster.clone(), self.key.clone(), (self.me, payee));
        let offer = self.chain_mut(pair)?.offer(&roster, &key, obligations)?;
        self.offered.push((payee, offer.tally.count));
        Ok(offer)
    }

    /// Verifies and signs another bank's offer.
    ///
    /// # Errors
    /// [`ChainError`], in which case nothing is signed.
    pub fn accept_offer(&mut self, offer: &Offer) -> Result<Acceptance, ChainError> {
        let pair = (offer.tally.payer, offer.tally.payee);
        if pair.1 != self.me || pair.0 == self.me {
            return Err(ChainError::OtherPair(pair.0, pair.1));
        }
        let (roster, key) = (self.roster.clone(), self.key.clone());
        self.chain_mut(pair)?.accept(&roster, &key, offer)
    }

    /// Records the acceptance of an offer.
    ///
    /// # Errors
    /// [`ChainError`] if it is not a valid acceptance of the latest offer.
    pub fn record_acceptance(&mut self, answer: &Acceptance) -> Result<(), ChainError> {
        let pair = (answer.payer, answer.payee);
        if pair.0 != self.me {
            return Err(ChainError::OtherPair(pair.0, pair.1));
        }
        let roster = self.roster.clone();
        self.chain_mut(pair)?.record_acceptance(&roster, answer)
    }

    /// Restores an offer between this bank and another. Returns whether its obligations are new.
    ///
    /// # Errors
    /// [`ChainError`] as for [`ObligationChain::restore`].
    pub fn restore(&mut self, lost: &AcceptedOffer) -> Result<bool, ChainError> {
        let (roster, tally) = (self.roster.clone(), lost.offer.tally);
        let pair = (tally.payer, tally.payee);
        if (pair.0 == self.me) == (pair.1 == self.me) {
            return Err(ChainError::OtherPair(pair.0, pair.1));
        }
        let is_new = self.chain_mut(pair)?.restore(&roster, lost)?;
        if is_new && pair.0 == self.me && tally.count > self.settled(pair) {
            self.offered.push((pair.1, tally.count));
        }
        Ok(is_new)
    }

    /// Records a deposit that the public books contain.
    pub fn paid_in(&mut self, amount: u64) {
        self.balance = self.balance.plus(&Opening::public(amount));
    }

    /// Proves that the balance covers `amount`, or returns `None` if it does not. `random` must be
    /// 32 random bytes.
    #[must_use]
    pub fn payout(&self, amount: u64, random: &[u8; 32]) -> Option<Payout> {
        let (roster, party) = (*self.roster.id(), self.me);
        let left = self.balance.minus(&Opening::public(amount));
        let about = payout_digest(&roster, party, &left.sum().commitment());
        let proof = left.prove(&context(&about, Purpose::Payout), random)?;
        Some(Payout { roster, party, before: self.commitment(), proof })
    }

    /// Returns the public commitment to the balance.
    #[must_use]
    pub fn commitment(&self) -> Commitment {
        self.balance.sum().commitment()
    }

    /// Returns the opening of the balance, which closes the account after a wind-down.
    #[must_use]
    pub fn opening(&self) -> &Opening {
        &self.balance
    }

    /// Records that the public books have closed this bank's account.
    pub fn closed(&mut self) {
        self.balance = Opening::public(0);
    }

    /// Records a withdrawal that the public books contain.
    pub fn paid_out(&mut self, amount: u64) {
        self.balance = self.balance.minus(&Opening::public(amount));
    }

    /// Returns the message to post in `round`, or `None` if the round is not waiting for this bank.
    /// `random` must be 32 random bytes.
    ///
    /// # Errors
    /// [`StateMismatch`] if the round does not match the local state.
    pub fn answer(
        &self,
        round: &Round,
        random: &[u8; 32],
    ) -> Result<Option<Message>, StateMismatch> {
        if !round.waits_for(self.me) {
            return Ok(None);
        }
        let body = match round.phase() {
            Phase::Gathering => {
                let limit = |(to, max)| Limit {
                    to,
                    max: self.limit_opening(round.number(), to, max).sum().commitment(),
                };
                let limits = self.preferences.limits().map(limit).collect();
                Body::Join { tallies: self.unsettled_tallies().collect(), limits }
            }
            _ => self.prove(round, random)?,
        };
        Ok(Some(Message { round: round.number(), body }))
    }

    fn unsettled_tallies(&self) -> impl Iterator<Item = SignedTally> {
        let newest = |chain: &ObligationChain| {
            chain.newest().filter(|newest| newest.tally.count > chain.settled())
        };
        self.chains.values().filter_map(newest)
    }

    /// Returns the opening of a limit's commitment. It is deterministic, so it survives a restart.
    fn limit_opening(&self, round: u64, to: Option<Party>, max: u64) -> Opening {
        let about = kanjo_types::codec::to_bytes(&(round, to, max));
        self.own_secret.opening(i128::from(max), &about)
    }

    /// Returns the opening of the amount added to a chain between its last settlement and `count`.
    fn moved(&self, pair: Pair, count: u64) -> Result<Opening, StateMismatch> {
        let chain = self.chains.get(&pair).ok_or(StateMismatch::Obligations)?;
        let open = |count| chain.opening(count).ok_or(StateMismatch::Obligations);
        Ok(open(count)?.minus(&open(chain.settled())?))
    }

    fn prove(&self, round: &Round, random: &[u8; 32]) -> Result<Body, StateMismatch> {
        if round.books().balance(self.me) != Some(self.commitment()) {
            return Err(StateMismatch::Balance);
        }
        let mut after = self.balance.clone();
        for pair in self.chains.keys() {
            let Some(counted) = round.tally(*pair) else { continue };
            let moved = self.moved(*pair, counted.tally.count)?;
            after = if pair.0 == self.me { after.minus(&moved) } else { after.plus(&moved) };
        }
        if round.balance(self.me) != Some(after.sum()) {
            return Err(StateMismatch::Obligations);
        }
        let own = self.preferences.limits();
        let own = own.map(|(to, max)| (to, self.limit_opening(round.number(), to, max).sum()));
        if !own.eq(round.limits(self.me)) {
            return Err(StateMismatch::Limits);
        }
        let about = round.consent(self.me).ok_or(StateMismatch::Obligations)?;
        let mut cut = Deferral { after, kept: BTreeMap::new() };
        let needs = self.select_deferrals(round, &mut cut)?;
        if cut.kept.is_empty() {
            return Ok(Body::Covered {
                consent_digest: about,
                cover: self.cover(&cut.after, &about, random)?,
            });
        }
        Ok(Body::Short(Box::new(self.prove_deferral(round, about, &cut, needs, random)?)))
    }

    fn cover(
        &self,
        after: &Opening,
        about: &Hash,
        random: &[u8; 32],
    ) -> Result<Cover, StateMismatch> {
        let proof =
            after.prove(&context(about, Purpose::Cover), random).ok_or(StateMismatch::Balance)?;
        let opening = self.own_secret.encrypt(after).ok_or(StateMismatch::Balance)?;
        Ok(Cover { proof, opening, signature: self.key.sign(&cover_digest(about, &opening)) })
    }

    /// Returns the constraint (funds or multilateral limit) that the balance `after` would violate,
    /// and the excess.
    fn excess(&self, round: &Round, after: &Opening) -> Option<(Constraint, Opening)> {
        let over = Opening::public(0).minus(after);
        if over.value > 0 {
            return Some((Constraint::Funds, over));
        }
        let limit = self.limit_opening(round.number(), None, self.preferences.multilateral?);
        let over = self.balance.minus(after).minus(&limit);
        (over.value > 0).then_some((Constraint::ToAll, over))
    }

    /// Returns the amount by which the net payment to `payee` exceeds its bilateral limit.
    fn excess_to(
        &self,
        round: &Round,
        cut: &Deferral,
        payee: Party,
    ) -> Result<Option<Opening>, StateMismatch> {
        let Some(max) = self.preferences.bilateral.get(&payee) else { return Ok(None) };
        let moved = |pair: Pair, count: Option<u64>| match count {
            Some(count) => self.moved(pair, count),
            None => Ok(Opening::public(0)),
        };
        let (out, back) = ((self.me, payee), (payee, self.me));
        let counted = |pair| round.tally(pair).map(|counted| counted.tally.count);
        let paid = moved(out, cut.kept.get(&payee).copied().or_else(|| counted(out)))?;
        let limit = self.limit_opening(round.number(), Some(payee), *max);
        let over = paid.minus(&moved(back, counted(back))?).minus(&limit);
        Ok((over.value > 0).then_some(over))
    }

    /// Defers payments until the rest fit the bank's funds and limits, or defers everything if the
    /// round requires it.
    fn select_deferrals(
        &self,
        round: &Round,
        cut: &mut Deferral,
    ) -> Result<Vec<Reason>, StateMismatch> {
        let payees: Vec<Party> = round.payees(self.me).collect();
        let mut exceeds_bilateral_limit = false;
        for payee in &payees {
            exceeds_bilateral_limit |= self.excess_to(round, cut, *payee)?.is_some();
        }
        if round.must_defer_all(self.me) {
            if exceeds_bilateral_limit {
                self.defer_all(round, cut, round.limited_payees(self.me))?;
            }
            if self.excess(round, &cut.after).is_some() {
                self.defer_all(round, cut, payees.into_iter())?;
            }
            return Ok(Vec::new());
        }
        let mut reasons = BTreeMap::new();
        for payee in payees {
            let mut own = self.offered.iter().rev().filter(|(to, _)| *to == payee);
            while let Some(over) = self.excess_to(round, cut, payee)? {
                let (_, count) = own.next().ok_or(StateMismatch::Obligations)?;
                if let Some(next) = self.defer_offer(round, cut, payee, *count)? {
                    reasons.insert(payee, (next, Constraint::ToOne, over));
                }
            }
        }
        if self.excess(round, &cut.after).is_none() {
            return Ok(reasons.into_values().collect());
        }
        // The sort is stable, so within a priority the newest payment is deferred first.
        let mut offered = self.offered.clone();
        let priority = |payee: &Party| self.preferences.priorities.get(payee).copied().unwrap_or(0);
        offered.sort_by_key(|(payee, _)| std::cmp::Reverse(priority(payee)));
        let mut last = None;
        while let Some((exceeds, over)) = self.excess(round, &cut.after) {
            let (payee, count) = offered.pop().ok_or(StateMismatch::Balance)?;
            if let Some(next) = self.defer_offer(round, cut, payee, count)? {
                // The bilateral limit no longer explains all deferrals to this payee.
                reasons.remove(&payee);
                last = Some((next, exceeds, over));
            }
        }
        Ok(reasons.into_values().chain(last).collect())
    }

    /// Defers all payments to `payees`.
    fn defer_all(
        &self,
        round: &Round,
        cut: &mut Deferral,
        payees: impl Iterator<Item = Party>,
    ) -> Result<(), StateMismatch> {
        for payee in payees {
            let pair = (self.me, payee);
            let counted = round.tally(pair).ok_or(StateMismatch::Obligations)?;
            if cut.kept.insert(payee, self.settled(pair)).is_none() {
                cut.after = cut.after.plus(&self.moved(pair, counted.tally.count)?);
            }
        }
        Ok(())
    }

    /// Defers the offer that brought the chain of `payee` to `count` obligations, if it is the
    /// newest one remaining, and returns its tally.
    fn defer_offer(
        &self,
        round: &Round,
        cut: &mut Deferral,
        payee: Party,
        count: u64,
    ) -> Result<Option<SignedTally>, StateMismatch> {
        let pair = (self.me, payee);
        let Some(counted) = round.tally(pair) else { return Ok(None) };
        if cut.kept.get(&payee).copied().unwrap_or(counted.tally.count) != count {
            return Ok(None);
        }
        // The payee may have posted the latest tally before its acceptance arrived here.
        let signed = self.chains.get(&pair).and_then(|chain| chain.signed(count));
        let next = if counted.tally.count == count { Some(*counted) } else { signed };
        let next = next.ok_or(StateMismatch::Obligations)?;
        let step = self.moved(pair, count)?.minus(&self.moved(pair, next.tally.previous_count)?);
        cut.after = cut.after.plus(&step);
        cut.kept.insert(payee, next.tally.previous_count);
        Ok(Some(next))
    }

    fn prove_deferral(
        &self,
        round: &Round,
        about: Hash,
        cut: &Deferral,
        needs: Vec<Reason>,
        random: &[u8; 32],
    ) -> Result<Short, StateMismatch> {
        let kept = cut.kept.iter().map(|(payee, count)| {
            let pair = (self.me, *payee);
            if *count == self.settled(pair) {
                return Ok((*payee, None));
            }
            let signed = self.chains.get(&pair).and_then(|chain| chain.signed(*count));
            signed.map(|signed| (*payee, Some(signed))).ok_or(StateMismatch::Obligations)
        });
        let kept = kept.collect::<Result<Vec<_>, StateMismatch>>()?;
        let less =
            round.consent_after_deferral(self.me, &kept).ok_or(StateMismatch::Obligations)?;
        let prove = |sum: &Opening, purpose| {
            let proof = sum.minus(&Opening::public(1)).prove(&context(&less, purpose), random);
            proof.ok_or(StateMismatch::Balance)
        };
        let need = |(next, exceeds, over): Reason| {
            let (to, max) = match exceeds {
                Constraint::Funds => (None, None),
                Constraint::ToAll => (None, self.preferences.multilateral),
                Constraint::ToOne => {
                    let payee = next.tally.payee;
                    (Some(payee), self.preferences.bilateral.get(&payee).copied())
                }
            };
            let paid = max.map(|max| over.plus(&self.limit_opening(round.number(), to, max)));
            let pays = paid.map(|paid| prove(&paid, Purpose::PositiveNet)).transpose()?;
            Ok(DeferralProof {
                next,
                exceeds,
                proof: prove(&over, Purpose::Excess)?,
                positive_net_proof: pays,
            })
        };
        let needs =
            needs.into_iter().map(need).collect::<Result<Vec<DeferralProof>, StateMismatch>>()?;
        Ok(Short {
            consent_digest: about,
            retained: kept,
            cover: self.cover(&cut.after, &less, random)?,
            proofs: needs,
        })
    }

    fn settled(&self, pair: Pair) -> u64 {
        self.chains.get(&pair).map_or(0, ObligationChain::settled)
    }

    /// Applies a settlement that has been verified and recorded in the public books.
    ///
    /// # Errors
    /// [`StateMismatch`] if it does not match the local state, in which case nothing changes.
    pub fn settle(&mut self, settlement: &Settlement) -> Result<(), StateMismatch> {
        let Some(own) = settlement.parties.iter().find(|one| one.party == self.me) else {
            return Ok(());
        };
        let chains = settlement.chains.iter().map(|chain| (chain.pair(), chain.after));
        self.load_account(&own.after, &own.opening, chains)
    }

    /// Takes the balance and the settled prefixes from the public books. This needs none of the
    /// obligations, so it works after any loss of data. Other banks' pairs are ignored.
    ///
    /// # Errors
    /// [`StateMismatch::Balance`] if `opening` does not open `balance`, in which case nothing
    /// changes.
    pub fn load_account(
        &mut self,
        balance: &Commitment,
        opening: &EncryptedOpening,
        settled: impl Iterator<Item = (Pair, SettledPrefix)>,
    ) -> Result<(), StateMismatch> {
        let me = self.me;
        self.balance = self.own_secret.decrypt(opening, balance).ok_or(StateMismatch::Balance)?;
        for (pair, prefix) in settled.filter(|(pair, _)| pair.0 == me || pair.1 == me) {
            // No chain can exist with a bank whose key is unusable.
            if let Ok(chain) = self.chain_mut(pair) {
                chain.settle(prefix);
            }
        }
        let Self { chains, offered, .. } = self;
        let is_open = |(payee, count): &(Party, u64)| {
            chains.get(&(me, *payee)).is_none_or(|chain| chain.settled() < *count)
        };
        offered.retain(is_open);
        Ok(())
    }
}
