//! Settlement of the payments between the banks' customers (`docs/concepts/interbank.md`).
//!
//! ```text
//!  debtor:    sent.total ──▶ obligation for the part not covered yet ──▶ round
//!  creditor:  settled obligations ──▶ confirm_settlement ──▶ the limit is free again
//! ```
//! An obligation covers a range of an agreement's running total. Its reference has the start, and
//! its amount is the length, so the signed obligations are the only state that this module needs.
//!
//! # Invariants
//! - The debtor's ranges do not overlap. It instructs one only after it has restored what the
//!   creditor has signed, and queues one at a time. A queued one from a backup therefore has the
//!   reference of any range that has replaced it, and is dropped.
//! - The creditor confirms only a total up to which settled obligations leave no gap.

use crate::ledger::{LedgerClient, LedgerError};
use crate::service::{Service, TerminalError};
use crate::state_machine::StateMachine;
use kanjo_client::api::TokenRef;
use kanjo_client::api::interbank::AgreementView;
use kanjo_netting::settlement::Pair;
use kanjo_netting::{Obligation, Party};
use kanjo_types::interbank::SettlementMode;
use kanjo_types::{Amount, TokenId, WalletId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The start of the references that only the terminal itself may use.
pub(crate) const REFERENCE_PREFIX: &str = "interbank:";
/// Interval between reads of the agreements.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after the ledger has recorded a failure, since each one uses the bank's quota.
const FAILURE_PAUSE: Duration = Duration::from_secs(30);

/// The state of the settlement of a deposit token's payments.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InterbankStatus {
    /// The bank's deposit token.
    pub token: String,
    /// The tokens of the banks with which it has agreed to settle in this netting.
    pub agreements: Vec<String>,
    /// Why something that is owed cannot be recorded or confirmed at present.
    pub problems: Vec<String>,
}

/// The reason why an agreement is not served.
#[derive(Debug, thiserror::Error)]
enum AgreementError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(transparent)]
    Terminal(#[from] TerminalError),
    #[error("this bank's terms name a wallet that does not belong to this terminal")]
    ForeignWallet,
    #[error("its terms name no wallet of another bank of the arrangement")]
    NoMember,
    #[error("the obligations with {0} are not reconciled yet")]
    NotReconciled(String),
    #[error("no more can be owed until a round has settled")]
    Full,
}

/// Identifies the payments from the customers of one bank to those of another, by their tokens.
pub(crate) type Flow = (TokenId, TokenId);

fn reference(flow: Flow, start: u128) -> String {
    reference_under(REFERENCE_PREFIX, flow, start)
}

pub(crate) fn reference_under(prefix: &str, flow: Flow, start: u128) -> String {
    let (from, to) = flow;
    format!("{prefix}{}:{}:{start}", from.0, to.0)
}

/// Returns how far `ranges`, whose keys are their starts, continue `total` without a gap.
pub(crate) fn continued(ranges: &BTreeMap<u128, u128>, total: u128) -> u128 {
    let extend = |total: u128, (start, end): (&u128, &u128)| match *start <= total {
        true => total.max(*end),
        false => total,
    };
    ranges.iter().fold(total, extend)
}

/// Returns the flow of an obligation, and the start and end of the range that it covers.
pub(crate) fn range_of(obligation: &Obligation) -> Option<(Flow, u128, u128)> {
    range_under(REFERENCE_PREFIX, obligation)
}

pub(crate) fn range_under(prefix: &str, obligation: &Obligation) -> Option<(Flow, u128, u128)> {
    let mut parts = obligation.reference.strip_prefix(prefix)?.splitn(3, ':');
    let mut token = || parts.next()?.parse().ok().map(TokenId);
    let flow = (token()?, token()?);
    let start: u128 = parts.next()?.parse().ok()?;
    Some((flow, start, start.checked_add(obligation.amount.into())?))
}

/// The ranges that the terminal's obligations cover.
#[derive(Default)]
struct Coverage {
    /// The number of obligations of each chain that have been read.
    read: BTreeMap<Pair, usize>,
    /// The end of the last range that this bank has offered.
    offered: BTreeMap<Flow, u128>,
    /// The ends of the ranges that rounds have paid to this bank, by their starts.
    paid: BTreeMap<Flow, BTreeMap<u128, u128>>,
}

impl Coverage {
    fn update(&mut self, state: &StateMachine) {
        let terminal = state.terminal();
        for (pair, _) in terminal.unsettled_amounts() {
            // What such a chain holds need not be what the ledger has settled.
            let Some(chain) = terminal.chain(pair).filter(|it| !it.is_behind()) else { continue };
            let is_payer = pair.0 == terminal.me();
            let read = self.read.entry(pair).or_default();
            let settled = usize::try_from(chain.settled()).unwrap_or(usize::MAX);
            let end = if is_payer { chain.obligations().len() } else { settled };
            let new = chain.obligations().get(*read..end).unwrap_or_default();
            *read += new.len();
            for (flow, start, end) in new.iter().filter_map(range_of) {
                let known = match is_payer {
                    true => self.offered.entry(flow).or_default(),
                    false => self.paid.entry(flow).or_default().entry(start).or_default(),
                };
                *known = end.max(*known);
            }
        }
    }

    /// Returns how far the paid ranges continue `confirmed` without a gap, and forgets older ones.
    fn paid_through(&mut self, flow: Flow, confirmed: u128) -> u128 {
        let Some(ranges) = self.paid.get_mut(&flow) else { return confirmed };
        ranges.retain(|_, end| *end > confirmed);
        continued(ranges, confirmed)
    }
}

/// Records what a bank owes under its agreements, and confirms what it has been paid.
#[derive(Default)]
pub(crate) struct InterbankDriver {
    coverage: Coverage,
    next_poll: Option<Instant>,
}

impl InterbankDriver {
    /// Serves the agreements of `token` if that is due, and then returns their status.
    pub(crate) fn poll(
        &mut self,
        service: &Service,
        ledger: &LedgerClient,
        token: &TokenRef,
    ) -> Option<InterbankStatus> {
        if self.next_poll.is_some_and(|next| Instant::now() < next) {
            return None;
        }
        let mut status = InterbankStatus { token: token.to_string(), ..Default::default() };
        let mut pause = POLL_INTERVAL;
        match ledger.interbank_position(token) {
            Err(error) => status.problems.push(error.to_string()),
            Ok(position) => {
                let mode = SettlementMode::Confidential(ledger.netting);
                for agreement in position.agreements.iter().filter(|it| it.terms.mode == mode) {
                    let owed = self.owe(service, ledger, position.token, agreement);
                    let confirmed = self.confirm(service, ledger, position.token, agreement);
                    if matches!(confirmed, Err(AgreementError::Ledger(LedgerError::Failed(_)))) {
                        pause = FAILURE_PAUSE;
                    }
                    let errors = [owed.err(), confirmed.err()];
                    let other = &agreement.other_symbol;
                    status
                        .problems
                        .extend(errors.iter().flatten().map(|it| format!("{other}: {it}")));
                    status.agreements.push(other.clone());
                }
            }
        }
        self.next_poll = Instant::now().checked_add(pause);
        Some(status)
    }

    /// Instructs an obligation for what this bank has sent beyond its earlier obligations.
    fn owe(
        &mut self,
        service: &Service,
        ledger: &LedgerClient,
        token: TokenId,
        agreement: &AgreementView,
    ) -> Result<(), AgreementError> {
        let flow = (token, agreement.other);
        let sent = agreement.sent;
        let me = service.me();
        let uncovered = |coverage: &Coverage| {
            let start = coverage.offered.get(&flow).map_or(0, |end| *end).max(sent.settled.0);
            (start < sent.total.0).then_some(start)
        };
        if uncovered(&self.coverage).is_none() {
            return Ok(());
        }
        // Otherwise two terminals that are given the same token would both pay.
        if member_of(service, ledger, agreement.terms.wallet)? != Some(me) {
            return Err(AgreementError::ForeignWallet);
        }
        let wallet = agreement.other_terms.ok_or(AgreementError::NoMember)?.wallet;
        let payee = member_of(service, ledger, wallet)?.filter(|payee| *payee != me);
        let payee = payee.ok_or(AgreementError::NoMember)?;
        // The other bank's terms may have named another member before.
        let is_incomplete = |other: &Party| match *other == payee {
            true => !service.is_reconciled(payee),
            false => service.chain_behind(*other).is_some(),
        };
        let all = service.arrangement();
        if let Some(other) = (0..).map(Party).take(all.banks.len()).find(is_incomplete) {
            return Err(AgreementError::NotReconciled(all.name_of(other)));
        }
        let (is_queued, capacity) = service.inspect(|state| {
            self.coverage.update(state);
            (state.waiting().filter_map(range_of).any(|it| it.0 == flow), state.capacity(payee))
        })?;
        let Some(start) = uncovered(&self.coverage).filter(|_| !is_queued) else { return Ok(()) };
        let amount = u64::try_from(sent.total.0 - start).unwrap_or(u64::MAX).min(capacity);
        if amount == 0 {
            return Err(AgreementError::Full);
        }
        let obligation = Obligation { payer: me, payee, amount, reference: reference(flow, start) };
        Ok(service.owe(vec![obligation.into()])?)
    }

    /// Confirms what rounds have paid of all that this bank has received.
    fn confirm(
        &mut self,
        service: &Service,
        ledger: &LedgerClient,
        token: TokenId,
        agreement: &AgreementView,
    ) -> Result<(), AgreementError> {
        service.inspect(|state| self.coverage.update(state))?;
        let other = agreement.other;
        let received = agreement.received;
        let paid = self.coverage.paid_through((other, token), received.settled.0);
        let settled = Amount(paid).min(received.total);
        if settled > received.settled {
            ledger.confirm_settlement(token, other, settled)?;
        }
        Ok(())
    }
}

/// Returns the bank of the arrangement that owns `wallet`.
pub(crate) fn member_of(
    service: &Service,
    ledger: &LedgerClient,
    wallet: WalletId,
) -> Result<Option<Party>, LedgerError> {
    let owner = ledger.owner_of(wallet)?;
    let members = service.arrangement().members();
    Ok((0..).map(Party).zip(members).find(|(_, it)| it.user == owner).map(|(party, _)| party))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLOW: Flow = (TokenId(2), TokenId(3));

    #[test]
    fn an_obligation_covers_as_much_as_it_pays() {
        let range = |reference| {
            range_of(&Obligation { reference, ..Obligation::new(Party(0), Party(1), 5) })
        };
        assert_eq!(range(reference(FLOW, 70)), Some((FLOW, 70, 75)));
        for other in [reference(FLOW, u128::MAX), reference(FLOW, 70) + ":900", "2:3:70".into()] {
            assert_eq!(range(other), None);
        }
    }

    #[test]
    fn nothing_is_confirmed_beyond_a_gap() {
        let ranges = [(0, 10), (5, 30), (6, 8), (30, 40), (41, 50)];
        let mut coverage = Coverage { paid: [(FLOW, ranges.into())].into(), ..Coverage::default() };
        assert_eq!([0, 40, 41].map(|it| coverage.paid_through(FLOW, it)), [40, 40, 50]);
        assert_eq!(coverage.paid_through((FLOW.1, FLOW.0), 7), 7);
    }
}
