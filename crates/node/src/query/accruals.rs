//! Interest on the end-of-day balances of wallets, from the history of their states.
//!
//! Nothing is dated into the future, so a wallet's present balance and its entries since the period
//! began determine every day of the period. No earlier block is read, so those can be pruned.

use crate::persist::blocks::HistoryError;
use crate::query::reader::Reader;
use crate::query::state_history::{Cancellation, ScanError, StateHistory};
use jiff::tz::TimeZone;
use kanjo_api::PAGE_MAX;
use kanjo_api::journal::booked_balance;
use kanjo_ledger::Ledger;
use kanjo_ledger::state::rows::StateRow;
use kanjo_ledger::state::table::{Row as _, Slot};
use kanjo_proof::account_statement::StatementVersion;
use kanjo_types::books::{ClassificationRecord, lineage};
use kanjo_types::interest::InterestTerms;
use kanjo_types::journal::{Balances, Side};
use kanjo_types::record::{AuxiliaryRecord as _, PARTITIONS, RowKey};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, Date, SignedAmount, Table, TokenId, WalletId};
use std::collections::BTreeMap;

/// Number of entries that one request reads.
pub(crate) const ENTRIES_MAX: usize = 10_000_000;
/// Number of wallet states that one page of a category looks at, under one lock.
const STATES_MAX: usize = 8_192;

/// Interest cannot be computed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AccrualError {
    #[error(transparent)]
    Scan(#[from] ScanError),
    #[error("A balance or the interest exceeds 2^128 - 1 smallest units.")]
    TooLarge,
    #[error("These wallets have more than {ENTRIES_MAX} entries since the period began.")]
    TooManyEntries,
}

/// The current version of a wallet's state.
#[derive(Clone, Copy)]
pub(crate) struct NewestState {
    version: u64,
    pub at: Location,
    booked: SignedAmount,
}

impl NewestState {
    pub(crate) fn of(state: &StateRow) -> Self {
        let booked = booked_balance(Balances::new(state.balance, &state.extra()));
        Self { version: state.version, at: state.location(), booked }
    }
}

/// Returns the next wallets that have held `token` and are now in `category` or below it, from the
/// state in `start` on, and the slot at which to continue. A state never leaves its slot.
pub(crate) fn wallets_in(
    ledger: &Ledger,
    (token, default_category): (TokenId, &str),
    category: &str,
    start: Slot,
) -> (Vec<WalletId>, Option<Slot>) {
    let (mut wallets, mut next) = (Vec::new(), start);
    for _ in 0..STATES_MAX {
        if usize::from(next.partition) >= PARTITIONS {
            return (wallets, None);
        }
        if wallets.len() == PAGE_MAX {
            break;
        }
        let Some(state) = ledger.states().at(next) else {
            // Slot 0 is the partition's lower bound, not a row.
            next = Slot { partition: next.partition + 1, slot: 1 };
            continue;
        };
        next.slot += 1;
        let row = ledger
            .auxiliary(Table::Classifications)
            .get(&RowKey::wallet_state(state.wallet, token));
        let own = row.and_then(|row| ClassificationRecord::from_record(&row.record));
        let own = own.map_or(default_category, |it| &it.category);
        if state.token == token && lineage(own).any(|it| it == category) {
            wallets.push(state.wallet);
        }
    }
    (wallets, Some(next))
}

/// Computes interest at one final height.
pub(crate) struct Accruer<'a> {
    pub reader: &'a Reader,
    pub token: TokenId,
    pub zone: TimeZone,
    pub terms: InterestTerms,
    pub side: Side,
    pub height: u64,
    /// All blocks below this height are from before the period.
    pub first_height: u64,
    pub entries_read: usize,
    pub cancellation: Cancellation,
}

impl Accruer<'_> {
    /// Returns the interest on a wallet whose newest version is final.
    pub(crate) fn interest(
        &mut self,
        wallet: WalletId,
        newest: NewestState,
    ) -> Result<Amount, AccrualError> {
        let (opening, mut changes) = self.read_history(wallet, newest)?;
        let on_side = |it: SignedAmount| if self.side == Side::Debit { it.negated() } else { it };
        changes.values_mut().for_each(|change| *change = on_side(*change));
        self.terms.interest(on_side(opening), &changes).ok_or(AccrualError::TooLarge)
    }

    /// Returns the booked balance when the period began, and what each of its days adds to that.
    fn read_history(
        &mut self,
        wallet: WalletId,
        newest: NewestState,
    ) -> Result<(SignedAmount, BTreeMap<Date, SignedAmount>), AccrualError> {
        let (key, period) = ((wallet, self.token), self.terms.period);
        let (mut opening, mut changes) = (newest.booked, BTreeMap::<Date, SignedAmount>::new());
        let mut history = StateHistory::new(self.reader, key, (newest.version, newest.at), None);
        let mut next = Some(newest.at);
        while let Some(at) = next.filter(|at| at.height >= self.first_height) {
            self.cancellation.check()?;
            let damaged = || ScanError::from(HistoryError::NoSuchVersion { height: at.height });
            let (stored, previous_at) =
                history.read(at).map_err(ScanError::from)?.ok_or_else(damaged)?;
            let StatementVersion { state, journal } = stored.version;
            let lines = journal.lines(&state).map_err(|_| damaged())?.1;
            self.entries_read += lines.len().max(1);
            if self.entries_read > ENTRIES_MAX {
                return Err(AccrualError::TooManyEntries);
            }
            for line in lines.iter().rev() {
                opening = opening.checked_sub(line.change()).ok_or(AccrualError::TooLarge)?;
                let day = line.posting.bears_interest_from(line.value_date(&self.zone));
                if at.height <= self.height && day <= period.last {
                    let sum = changes.entry(day.max(period.first)).or_default();
                    *sum = sum.checked_add(line.change()).ok_or(AccrualError::TooLarge)?;
                }
            }
            next = (state.version > 1).then_some(previous_at);
        }
        Ok((opening, changes))
    }
}
