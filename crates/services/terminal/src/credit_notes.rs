//! Credit notes: the creditor gives back what it has confirmed as paid outside the netting.
//!
//! ```text
//!  debtor ──── obligation for 0..700 ────▶ creditor ── confirms 700 by hand ──▶ ledger
//!  debtor ◀─── credit note for 0..700 ──── creditor's terminal
//! ```
//! A signed obligation cannot be withdrawn, so an opposite one offsets it. The terminal confirms
//! only what rounds have paid. Whatever the ledger counts as settled before the round of its
//! obligation was therefore paid in another way.
//!
//! # Invariants
//! - No part of a range is credited twice. A note's reference has its start, and one is instructed
//!   only after the terminal has restored what the debtor has signed.
//! - A round can pay a note and defer its obligation. So notes for unsettled obligations stay
//!   within the credit limit of the agreement, and the rest follows the round that pays them.

use crate::interbank::{Flow, continued, member_of, range_of, range_under, reference_under};
use crate::ledger::{LedgerClient, LedgerError};
use crate::rounds::RoundError;
use crate::service::Service;
use crate::state_machine::StateMachine;
use kanjo_client::api::TokenRef;
use kanjo_client::api::interbank::AgreementView;
use kanjo_netting::bilateral::ObligationChain;
use kanjo_netting::{Obligation, Party};
use kanjo_types::interbank::BANKS_MAX;
use kanjo_types::netting::NettingRecord;
use kanjo_types::stored::Location;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::{Duration, Instant};

/// The start of a credit note's reference.
const PREFIX: &str = "interbank:credit:";
/// Interval between reads of the agreements under which this bank is owed something.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The longest that a debtor's signature delays this bank's first message in a round.
const ROUND_DELAY_MAX: Duration = Duration::from_secs(10);

/// The ranges that a debtor's obligations cover, by their indexes in its chain.
type Ranges = BTreeMap<usize, (u128, u128)>;

/// The parts of one debtor's obligations that were confirmed before a round paid them.
#[derive(Default)]
struct Overlap {
    ranges: Ranges,
    /// The most that may be credited of obligations that are not settled.
    advance_max: u128,
}

/// Finds the obligations that were paid in another way, and offsets them.
#[derive(Default)]
pub(crate) struct CreditNotes {
    overlaps: BTreeMap<(Party, Flow), Overlap>,
    next_poll: Option<Instant>,
    /// The latest round, and until when it waits for notes.
    round: Option<(u64, Instant)>,
}

impl CreditNotes {
    /// Instructs the notes that are due. The terminal has caught up with `netting`. Returns whether
    /// the bank should wait before it posts its tallies, so that they include the notes.
    pub(crate) fn poll(
        &mut self,
        service: &Service,
        ledger: &LedgerClient,
        netting: &NettingRecord,
    ) -> Result<bool, RoundError> {
        let now = Instant::now();
        let is_new_round = self.round.is_none_or(|(number, _)| number != netting.round);
        if is_new_round {
            let delay = Duration::from_millis(netting.timeouts.gathering_ms / 4);
            self.round = Some((netting.round, now + delay.min(ROUND_DELAY_MAX)));
        }
        if is_new_round || self.next_poll.is_none_or(|next| next <= now) {
            self.next_poll = Some(now + POLL_INTERVAL);
            let found = find_overlaps(service, ledger, None)?;
            // A settlement in the meantime may have paid what was then rightly confirmed.
            if !found.is_empty() && ledger.newest()?.settled == netting.settled {
                self.add(found);
            }
        }
        let mut is_unsigned = false;
        for (&(debtor, flow), overlap) in &mut self.overlaps {
            is_unsigned |= overlap.credit(service, debtor, flow)?;
        }
        self.overlaps.retain(|_, overlap| !overlap.ranges.is_empty());
        Ok(is_unsigned && self.round.is_some_and(|(_, until)| now < until))
    }

    /// Notes what was confirmed before the settlement at `at`, which the terminal has yet to apply.
    pub(crate) fn before_settlement(
        &mut self,
        service: &Service,
        ledger: &LedgerClient,
        at: Location,
    ) -> Result<(), RoundError> {
        self.add(find_overlaps(service, ledger, Some(at))?);
        Ok(())
    }

    fn add(&mut self, found: BTreeMap<(Party, Flow), Overlap>) {
        for (key, Overlap { ranges, advance_max }) in found {
            let known = self.overlaps.entry(key).or_default();
            known.advance_max = advance_max;
            known.ranges.extend(ranges);
        }
    }
}

impl Overlap {
    /// Instructs the notes that are due, and forgets the obligations that are settled and credited.
    /// Returns whether a note lacks the debtor's signature.
    fn credit(&mut self, service: &Service, debtor: Party, flow: Flow) -> Result<bool, RoundError> {
        if !service.is_reconciled(debtor) {
            return Ok(true);
        }
        let Notes { mut ranges, is_unsigned, settled, mut capacity } =
            service.inspect(|state| Notes::read(state, debtor, flow))?;
        let credited = |(start, end): &(u128, u128)| continued(&ranges, *start).min(*end) - start;
        let advanced: u128 = self.ranges.range(settled..).map(|(_, it)| credited(it)).sum();
        let mut advance = self.advance_max.saturating_sub(advanced);
        self.ranges.retain(|index, it| *index >= settled || credited(it) < it.1 - it.0);
        let mut notes = Vec::new();
        for (index, &(start, end)) in &self.ranges {
            let start = continued(&ranges, start);
            let due = end.saturating_sub(start);
            let due = if *index < settled { due } else { due.min(advance) };
            let amount = u64::try_from(due).unwrap_or(u64::MAX).min(capacity);
            if amount == 0 {
                continue;
            }
            capacity -= amount;
            if *index >= settled {
                advance -= u128::from(amount);
            }
            ranges.insert(start, start + u128::from(amount));
            let reference = reference_under(PREFIX, flow, start);
            notes.push(Obligation { payer: service.me(), payee: debtor, amount, reference }.into());
        }
        if notes.is_empty() {
            return Ok(is_unsigned);
        }
        service.owe(notes)?;
        Ok(true)
    }
}

/// The notes that this bank has instructed for one debtor and flow.
struct Notes {
    /// The ends of their ranges, by their starts.
    ranges: BTreeMap<u128, u128>,
    /// Whether the debtor has yet to sign one.
    is_unsigned: bool,
    /// The number of the debtor's obligations that are settled.
    settled: usize,
    /// The largest amount that can still be instructed.
    capacity: u64,
}

impl Notes {
    fn read(state: &StateMachine, debtor: Party, flow: Flow) -> Self {
        let terminal = state.terminal();
        let own = terminal.chain((terminal.me(), debtor));
        let offered = own.map(ObligationChain::obligations).unwrap_or_default();
        let agreed = index(own.map_or(0, ObligationChain::agreed));
        let all = offered.iter().chain(state.waiting().filter(|it| it.payee == debtor));
        let (mut ranges, mut is_unsigned) = (BTreeMap::new(), false);
        for (at, obligation) in all.enumerate() {
            if let Some((_, start, end)) = range_under(PREFIX, obligation).filter(|it| it.0 == flow)
            {
                ranges.insert(start, end);
                is_unsigned |= at >= agreed;
            }
        }
        let settled =
            index(terminal.chain((debtor, terminal.me())).map_or(0, ObligationChain::settled));
        Self { ranges, is_unsigned, settled, capacity: state.capacity(debtor) }
    }
}

fn index(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

/// Returns the ranges that are owed to this bank and not settled. A debtor chooses its references,
/// so only its first few flows count.
fn receivables(state: &StateMachine) -> BTreeMap<(Party, Flow), Ranges> {
    let (terminal, mut all) = (state.terminal(), BTreeMap::new());
    for (pair, _) in terminal.unsettled_amounts().filter(|(pair, _)| pair.1 == terminal.me()) {
        let Some(chain) = terminal.chain(pair).filter(|it| !it.is_behind()) else { continue };
        let mut flows = BTreeMap::<_, Ranges>::new();
        for (at, obligation) in chain.obligations().iter().enumerate().skip(index(chain.settled()))
        {
            let Some((flow, start, end)) = range_of(obligation) else { continue };
            flows.entry((pair.0, flow)).or_default().insert(at, (start, end));
        }
        all.extend(flows.into_iter().take(BANKS_MAX));
    }
    all
}

/// Returns the parts of the unsettled obligations that the ledger counts as settled, now or just
/// before the transaction at `before`.
fn find_overlaps(
    service: &Service,
    ledger: &LedgerClient,
    before: Option<Location>,
) -> Result<BTreeMap<(Party, Flow), Overlap>, RoundError> {
    let (mut agreements, mut found) = (BTreeMap::new(), BTreeMap::new());
    for ((debtor, flow), mut ranges) in service.inspect(receivables)? {
        let (other, token) = flow;
        let all = match agreements.entry(token) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let position = readable(ledger.interbank_position(&TokenRef::Number(token)))?;
                new.insert(position.map(|it| it.agreements).unwrap_or_default())
            }
        };
        let Some(agreement) = all.iter().find(|it| it.other == other) else { continue };
        let mut settled = agreement.received.settled.0;
        if let Some(at) = before.filter(|_| ranges.values().any(|(start, _)| *start < settled)) {
            settled = readable(ledger.settled_before(token, other, at))?.map_or(0, |it| it.0);
        }
        ranges.retain(|_, (start, end)| {
            *end = settled.min(*end);
            start < end
        });
        if !ranges.is_empty() {
            let is_own = readable(is_between(service, ledger, agreement, debtor))? == Some(true);
            let advance_max = if is_own { agreement.terms.limit.0 } else { 0 };
            found.insert((debtor, flow), Overlap { ranges, advance_max });
        }
    }
    Ok(found)
}

/// Returns whether an agreement is one of this bank with `debtor`.
fn is_between(
    service: &Service,
    ledger: &LedgerClient,
    agreement: &AgreementView,
    debtor: Party,
) -> Result<bool, LedgerError> {
    let Some(other) = agreement.other_terms else { return Ok(false) };
    Ok(member_of(service, ledger, agreement.terms.wallet)? == Some(service.me())
        && member_of(service, ledger, other.wallet)? == Some(debtor))
}

/// Returns `None` if the node will never answer. A made-up reference must not stall the terminal.
fn readable<T>(answer: Result<T, LedgerError>) -> Result<Option<T>, LedgerError> {
    match answer {
        Err(LedgerError::Client(error)) if error.code().is_some() && !error.is_temporary() => {
            Ok(None)
        }
        answer => answer.map(Some),
    }
}
