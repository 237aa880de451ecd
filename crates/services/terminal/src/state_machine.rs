//! The terminal's state machine, which handles instructions, offers and acceptances.
//!
//! It is deterministic and does no I/O, so replaying the journal restores it after a restart.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_bank_files::interbank::is_uetr;
use kanjo_netting::bilateral::{Acceptance, AcceptedOffer, ChainError, ObligationChain, Offer};
use kanjo_netting::commitment::{Commitment, EncryptedOpening};
use kanjo_netting::obligation::ObligationError;
use kanjo_netting::settlement::{Pair, SettledPrefix, Settlement};
use kanjo_netting::terminal::{Preferences, StateMismatch, Terminal};
use kanjo_netting::{Obligation, Party};
use kanjo_types::invariant::narrow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// Maximum number of obligations that a terminal puts in one offer.
pub const OFFER_BATCH_MAX: usize = 1_000;

/// An obligation that this bank instructs.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Booking {
    /// The obligation.
    pub obligation: Obligation,
    /// The date before which it is not offered, as `YYYY-MM-DD`, which sorts chronologically.
    pub held_until: Option<String>,
}

impl From<Obligation> for Booking {
    fn from(obligation: Obligation) -> Self {
        Self { obligation, held_until: None }
    }
}

/// The key by which duplicates are detected: a reference, and the payee that it is unique for.
pub(crate) type Identity = (Option<Party>, String);

/// Returns an obligation's identity. A UETR names one payment, whichever bank it is routed through.
pub(crate) fn identity(one: &Obligation) -> Identity {
    match is_uetr(&one.reference) {
        true => (None, one.reference.to_ascii_lowercase()),
        false => (Some(one.payee), one.reference.clone()),
    }
}

/// A state transition, as recorded in the journal.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Event {
    /// The bank instructed these obligations, atomically.
    Instructed(Vec<Booking>),
    /// The oldest queued instructions for a payee were signed and offered to it.
    Offered {
        /// The payee.
        payee: Party,
        /// Number of obligations in the offer.
        count: u32,
    },
    /// The payee accepted an offer.
    Accepted(Acceptance),
    /// This bank accepted another bank's offer.
    OfferReceived(Offer),
    /// This bank's balance in the netting changed on the ledger.
    LedgerChanged {
        /// The version of the netting's row.
        version: u64,
        /// The changes in that version.
        changes: Vec<BalanceChange>,
    },
    /// The instructions that were held until this date or an earlier one were queued.
    Released(String),
    /// The other bank of a chain returned offers that this terminal had lost.
    Restored(Vec<AcceptedOffer>),
}

/// A change to this bank's balance that is recorded on the ledger.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum BalanceChange {
    /// A deposit.
    PaidIn(u64),
    /// A withdrawal.
    PaidOut(u64),
    /// This bank's part of a settlement.
    Settled(Box<Settlement>),
    /// The account was closed after a wind-down.
    Closed,
    /// The current account, in place of changes that the node has pruned.
    Snapshot(Box<AccountSnapshot>),
}

/// What the ledger's current rows say about this bank.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct AccountSnapshot {
    /// The latest round.
    pub round: u64,
    /// The commitment to the balance.
    pub balance: Commitment,
    /// Its encrypted opening.
    pub opening: EncryptedOpening,
    /// The settled prefixes of this bank's chains.
    pub settled: Vec<(Pair, SettledPrefix)>,
}

/// The reason an instruction was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InstructionError {
    /// The obligation is invalid.
    #[error(transparent)]
    Obligation(#[from] ObligationError),
    /// The reference is that of an earlier instruction.
    #[error("the reference '{0}' was already used for this bank")]
    DuplicateReference(String),
    /// The UETR is that of an earlier instruction.
    #[error("the payment with the UETR {0} was already recorded")]
    DuplicateUetr(String),
    /// The obligation could never be offered.
    #[error(transparent)]
    Chain(#[from] ChainError),
}

/// The reason an input was rejected. The state is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StateMachineError {
    /// The instruction at this one-based position is invalid.
    #[error("instruction {0}: {1}")]
    Instruction(usize, InstructionError),
    /// The journal records an offer of more obligations than were instructed.
    #[error("{count} obligations were offered to {payee}, but only {waiting} were instructed")]
    NotInstructed {
        /// The payee.
        payee: Party,
        /// Number of obligations offered.
        count: usize,
        /// Number of obligations queued.
        waiting: usize,
    },
    /// An offer was sent by a bank other than its payer.
    #[error("an offer in the name of {0} was sent by {1}")]
    WrongSender(Party, Party),
    /// The obligation chain rejected the input.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// The local state does not match the ledger.
    #[error(transparent)]
    StateMismatch(#[from] StateMismatch),
}

/// The unsettled amounts between this bank and another, in smallest units.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BilateralAmounts {
    /// The amount that this bank owes, signed by both.
    pub payable: u128,
    /// The amount that this bank is owed, signed by both.
    pub receivable: u128,
    /// The amount that this bank has instructed and the other has not accepted yet.
    pub unaccepted: u128,
    /// The amount that this bank has instructed for a later date.
    pub held: u128,
}

/// A terminal's protocol state, with the instructions that are queued for each payee.
pub struct StateMachine {
    terminal: Terminal,
    waiting: BTreeMap<Party, VecDeque<Obligation>>,
    /// The instructions that wait for their settlement date, by date.
    held: BTreeMap<String, Vec<Obligation>>,
    /// For each payee, the sum of the unsettled instructions, whether held, queued or offered.
    instructed: BTreeMap<Party, u128>,
    references: BTreeSet<Identity>,
    /// The instructions that were dropped because a different, restored one has their reference.
    dropped: Vec<Obligation>,
    /// For each chain, the number of settled obligations after each settlement, and its round.
    settlements: BTreeMap<Pair, Vec<(u64, u64)>>,
    /// For each payer, the chain index ranges of its unsettled offers, oldest first.
    unsettled_offers: BTreeMap<Party, VecDeque<Range<u64>>>,
    /// The latest version of the netting's row that changed this bank's balance.
    applied_version: u64,
}

impl StateMachine {
    /// Creates the initial state.
    #[must_use]
    pub fn new(terminal: Terminal) -> Self {
        Self {
            terminal,
            waiting: BTreeMap::new(),
            held: BTreeMap::new(),
            instructed: BTreeMap::new(),
            references: BTreeSet::new(),
            dropped: Vec::new(),
            settlements: BTreeMap::new(),
            unsettled_offers: BTreeMap::new(),
            applied_version: 0,
        }
    }

    /// Returns the protocol state.
    #[must_use]
    pub fn terminal(&self) -> &Terminal {
        &self.terminal
    }

    /// Sets the bank's limits and priorities. They are stored in their own file, not as an event.
    pub fn set_preferences(&mut self, preferences: Preferences) {
        self.terminal.set_preferences(preferences);
    }

    /// Returns the zero-based position and the reason of every instruction that would be rejected.
    #[must_use]
    pub fn check(&self, all: &[Booking]) -> Vec<(usize, InstructionError)> {
        let (mut new, mut instructed) = (BTreeSet::new(), self.instructed.clone());
        let roster = self.terminal.roster();
        let mut check = |one: &Obligation| {
            one.check()?;
            if one.payer != self.terminal.me() {
                return Err(ChainError::OtherPair(one.payer, one.payee).into());
            }
            roster.member(one.payee).ok_or(ChainError::Unknown(one.payee))?;
            let key = identity(one);
            if !one.reference.is_empty() && (self.references.contains(&key) || !new.insert(key)) {
                return Err(match is_uetr(&one.reference) {
                    true => InstructionError::DuplicateUetr(one.reference.clone()),
                    false => InstructionError::DuplicateReference(one.reference.clone()),
                });
            }
            // An offer above the limit would block all later instructions to this payee.
            let (sum, max) = (instructed.entry(one.payee).or_default(), roster.unsettled_max());
            if *sum + u128::from(one.amount) > max.into() {
                return Err(ChainError::TooMuch(one.payer, one.payee, max).into());
            }
            *sum += u128::from(one.amount);
            Ok(())
        };
        (0..).zip(all).filter_map(|(at, one)| Some((at, check(&one.obligation).err()?))).collect()
    }

    /// Returns the largest amount that can still be instructed for `payee`.
    pub(crate) fn capacity(&self, payee: Party) -> u64 {
        let instructed = self.instructed.get(&payee).map_or(0, |sum| *sum);
        let instructed = u64::try_from(instructed).unwrap_or(u64::MAX);
        self.terminal.roster().unsettled_max().saturating_sub(instructed)
    }

    /// Queues or holds instructions atomically.
    ///
    /// # Errors
    /// [`StateMachineError`] for the first invalid instruction.
    pub fn instruct(&mut self, all: Vec<Booking>) -> Result<Event, StateMachineError> {
        if let Some((index, why)) = self.check(&all).into_iter().next() {
            return Err(StateMachineError::Instruction(index + 1, why));
        }
        for Booking { obligation: one, held_until } in all.iter().cloned() {
            self.references.insert(identity(&one));
            *self.instructed.entry(one.payee).or_default() += u128::from(one.amount);
            match held_until {
                Some(date) => self.held.entry(date).or_default().push(one),
                None => self.waiting.entry(one.payee).or_default().push_back(one),
            }
        }
        Ok(Event::Instructed(all))
    }

    /// Queues the held instructions that are due on `today`. Returns no event if there are none.
    pub fn release(&mut self, today: &str) -> Option<Event> {
        let mut event = None;
        while let Some(due) = self.held.first_entry().filter(|it| it.key().as_str() <= today) {
            for one in due.remove() {
                self.waiting.entry(one.payee).or_default().push_back(one);
            }
            event = Some(Event::Released(today.to_owned()));
        }
        event
    }

    /// Returns the offer to send to `payee`: the unaccepted one if there is one, or else a new one
    /// with its event.
    ///
    /// # Errors
    /// [`StateMachineError::Chain`].
    pub fn offer(
        &mut self,
        payee: Party,
    ) -> Result<Option<(Offer, Option<Event>)>, StateMachineError> {
        let chain = self.terminal.chain((self.terminal.me(), payee));
        if let Some(offer) = chain.and_then(ObligationChain::pending_offer) {
            return Ok(Some((offer, None)));
        }
        let count = self.waiting.get(&payee).map_or(0, VecDeque::len).min(OFFER_BATCH_MAX);
        if count == 0 {
            return Ok(None);
        }
        let offer = self.offer_oldest(payee, count)?;
        let count: u32 = narrow(count, "an offer has at most OFFER_BATCH_MAX obligations");
        Ok(Some((offer, Some(Event::Offered { payee, count }))))
    }

    fn offer_oldest(&mut self, payee: Party, count: usize) -> Result<Offer, StateMachineError> {
        let all = self.waiting.entry(payee).or_default();
        if all.len() < count {
            return Err(StateMachineError::NotInstructed { payee, count, waiting: all.len() });
        }
        let offer = self.terminal.owe(payee, all.iter().take(count).cloned().collect())?;
        all.drain(..count);
        Ok(offer)
    }

    /// Records a payee's acceptance. Returns no event for a duplicate.
    ///
    /// # Errors
    /// [`StateMachineError::Chain`].
    pub fn record_acceptance(
        &mut self,
        acceptance: &Acceptance,
    ) -> Result<Option<Event>, StateMachineError> {
        let chain = self.terminal.chain((acceptance.payer, acceptance.payee));
        let is_duplicate = chain.is_some_and(|chain| !chain.is_waiting());
        self.terminal.record_acceptance(acceptance)?;
        Ok((!is_duplicate).then_some(Event::Accepted(*acceptance)))
    }

    /// Accepts an offer received from bank `from`. Returns no event for a duplicate.
    ///
    /// # Errors
    /// [`StateMachineError`], in which case nothing is signed.
    pub fn accept_offer(
        &mut self,
        from: Party,
        offer: &Offer,
    ) -> Result<(Acceptance, Option<Event>), StateMachineError> {
        let pair = (offer.tally.payer, offer.tally.payee);
        if pair.0 != from {
            return Err(StateMachineError::WrongSender(pair.0, from));
        }
        let count =
            |state: &Self| state.terminal.chain(pair).map(|chain| chain.obligations().len());
        let before = count(self);
        let acceptance = self.terminal.accept_offer(offer)?;
        let is_new = count(self) != before;
        if is_new {
            let range = offer.tally.previous_count..offer.tally.count;
            self.unsettled_offers.entry(from).or_default().push_back(range);
        }
        Ok((acceptance, is_new.then(|| Event::OfferReceived(offer.clone()))))
    }

    /// Restores lost offers, up to the first invalid one. Returns the event for those that were
    /// valid, if any, and the error of the invalid one.
    pub fn restore(&mut self, mut page: Vec<AcceptedOffer>) -> (Option<Event>, Option<ChainError>) {
        let (me, mut error) = (self.terminal.me(), None);
        let mut valid = 0;
        let mut instructed = BTreeMap::new();
        for lost in &page {
            let (tally, obligations) = (lost.offer.tally, &lost.offer.obligations);
            match self.terminal.restore(lost) {
                Ok(true) if tally.payer == me => {
                    instructed.extend(obligations.iter().map(|one| (identity(one), one)));
                }
                Ok(true) => {
                    let offers = self.unsettled_offers.entry(tally.payer).or_default();
                    offers.push_back(tally.previous_count..tally.count);
                }
                Ok(false) => {}
                Err(invalid) => {
                    error = Some(invalid);
                    break;
                }
            }
            valid += 1;
        }
        self.dequeue(instructed);
        self.recount();
        page.truncate(valid);
        ((valid > 0).then_some(Event::Restored(page)), error)
    }

    /// Removes from the queues the instructions that turn out to have been offered already, so that
    /// none is paid twice.
    fn dequeue(&mut self, offered: BTreeMap<Identity, &Obligation>) {
        let Self { waiting, held, dropped, references, .. } = self;
        let mut is_new = |one: &Obligation| {
            let Some(earlier) = offered.get(&identity(one)) else { return true };
            if *earlier != one {
                dropped.push(one.clone());
            }
            false
        };
        waiting.values_mut().for_each(|queue| queue.retain(&mut is_new));
        held.values_mut().for_each(|due| due.retain(&mut is_new));
        references.extend(offered.into_keys());
    }

    /// Returns the instructions that were dropped because a different, restored one has their
    /// reference.
    #[must_use]
    pub fn dropped(&self) -> &[Obligation] {
        &self.dropped
    }

    /// Applies the balance changes from one version of the netting's row. Returns no event if there
    /// are none or the version was already applied.
    ///
    /// # Errors
    /// [`StateMachineError::StateMismatch`], after which the terminal must not continue.
    pub fn apply_ledger_changes(
        &mut self,
        version: u64,
        changes: Vec<BalanceChange>,
    ) -> Result<Option<Event>, StateMachineError> {
        if version <= self.applied_version || changes.is_empty() {
            return Ok(None);
        }
        for change in &changes {
            match change {
                BalanceChange::PaidIn(amount) => self.terminal.paid_in(*amount),
                BalanceChange::PaidOut(amount) => self.terminal.paid_out(*amount),
                BalanceChange::Settled(settlement) => self.settle(settlement)?,
                BalanceChange::Closed => self.terminal.closed(),
                BalanceChange::Snapshot(account) => {
                    let settled = || account.settled.iter().copied();
                    self.terminal.load_account(&account.balance, &account.opening, settled())?;
                    self.record_settled(account.round, settled());
                }
            }
        }
        self.applied_version = version;
        Ok(Some(Event::LedgerChanged { version, changes }))
    }

    fn settle(&mut self, settlement: &Settlement) -> Result<(), StateMachineError> {
        self.terminal.settle(settlement)?;
        let settled = settlement.chains.iter().map(|chain| (chain.pair(), chain.after));
        self.record_settled(settlement.round, settled);
        Ok(())
    }

    fn record_settled(&mut self, round: u64, settled: impl Iterator<Item = (Pair, SettledPrefix)>) {
        for (pair, prefix) in settled {
            self.settlements.entry(pair).or_default().push((prefix.count, round));
        }
        self.recount();
    }

    /// Recomputes what is unsettled, which the limits on instructions and offers count.
    fn recount(&mut self) {
        let sum = |it: BilateralAmounts| it.payable + it.unaccepted + it.held;
        self.instructed = self.positions().into_iter().map(|(to, it)| (to, sum(it))).collect();
        let me = self.terminal.me();
        for (from, offers) in &mut self.unsettled_offers {
            let settled = self.terminal.chain((*from, me)).map_or(0, ObligationChain::settled);
            offers.retain(|range| range.end > settled);
        }
    }

    /// Returns the latest version of the netting's row that changed this bank's balance.
    #[must_use]
    pub fn applied_version(&self) -> u64 {
        self.applied_version
    }

    /// Returns the number of unsettled offers from a bank, and the number of obligations in them.
    #[must_use]
    pub fn unsettled_offers(&self, from: Party) -> (usize, u64) {
        let Some(all) = self.unsettled_offers.get(&from) else { return (0, 0) };
        let start = all.front().map_or(0, |range| range.start);
        (all.len(), all.back().map_or(0, |range| range.end - start))
    }

    /// Replays an event from the journal.
    ///
    /// # Errors
    /// [`StateMachineError`] if the event is inconsistent with the current state.
    pub fn replay(&mut self, event: Event) -> Result<(), StateMachineError> {
        match event {
            Event::Instructed(all) => self.instruct(all).map(|_| ()),
            // Use the recorded count, even if this release would put more in one offer.
            Event::Offered { payee, count } => self.offer_oldest(payee, count as usize).map(|_| ()),
            Event::Accepted(acceptance) => self.record_acceptance(&acceptance).map(|_| ()),
            Event::OfferReceived(offer) => self.accept_offer(offer.tally.payer, &offer).map(|_| ()),
            Event::LedgerChanged { version, changes } => {
                self.apply_ledger_changes(version, changes).map(|_| ())
            }
            Event::Restored(page) => self.restore(page).1.map_or(Ok(()), |error| Err(error.into())),
            Event::Released(today) => {
                self.release(&today);
                Ok(())
            }
        }
    }

    /// Returns the unsettled amounts for each counterparty.
    #[must_use]
    pub fn positions(&self) -> BTreeMap<Party, BilateralAmounts> {
        let mut all: BTreeMap<Party, BilateralAmounts> = BTreeMap::new();
        let me = self.terminal.me();
        for (pair, open) in self.terminal.unsettled_amounts() {
            if pair.0 == me {
                let amounts = all.entry(pair.1).or_default();
                (amounts.payable, amounts.unaccepted) = (open.signed, open.waiting);
            } else {
                all.entry(pair.0).or_default().receivable = open.signed;
            }
        }
        for (payee, waiting) in &self.waiting {
            let sum: u128 = waiting.iter().map(|one| u128::from(one.amount)).sum();
            if sum > 0 {
                all.entry(*payee).or_default().unaccepted += sum;
            }
        }
        for (_, one) in self.held() {
            all.entry(one.payee).or_default().held += u128::from(one.amount);
        }
        all
    }

    /// Returns the round that settled the obligation at `index` of a chain, if any did.
    #[must_use]
    pub fn settled_in(&self, pair: Pair, index: u64) -> Option<u64> {
        let all = self.settlements.get(&pair)?;
        all.get(all.partition_point(|(count, _)| *count <= index)).map(|(_, round)| *round)
    }

    /// Returns the held instructions with their dates, earliest first.
    pub fn held(&self) -> impl Iterator<Item = (&String, &Obligation)> {
        self.held.iter().flat_map(|(date, all)| all.iter().map(move |one| (date, one)))
    }

    /// Returns the instructions that have not been offered yet, by payee and oldest first.
    pub fn waiting(&self) -> impl Iterator<Item = &Obligation> {
        self.waiting.values().flatten()
    }
}
