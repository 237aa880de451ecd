//! Interest on the end-of-day balances of wallets, from the history of their states.
//!
//! Nothing is dated into the future, so a wallet's present balance and its entries since the period
//! began determine every day of the period. No earlier block is read, so those can be pruned.

use crate::persist::blocks::HistoryError;
use crate::query::reader::Reader;
use crate::query::state_history::{Cancellation, ScanError, VersionReader};
use jiff::tz::TimeZone;
use kanjo_api::PAGE_MAX;
use kanjo_api::journal::booked_balance;
use kanjo_ledger::Ledger;
use kanjo_ledger::state::rows::StateRow;
use kanjo_ledger::state::table::{Row as _, Slot};
use kanjo_proof::account_statement::StatementVersion;
use kanjo_types::interest::InterestTerms;
use kanjo_types::journal::{Balances, JournalLine, Side};
use kanjo_types::record::PARTITIONS;
use kanjo_types::stored::Location;
use kanjo_types::{Amount, Date, SignedAmount, TokenId, UserId, WalletId};
use std::collections::BTreeMap;

/// Number of entries that one request reads.
pub(crate) const ENTRIES_MAX: usize = 10_000_000;
/// Number of wallet states that one page of a category looks at, under one lock.
const STATES_MAX: usize = 8_192;

/// Interest cannot be computed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum AccrualError {
    #[error(transparent)]
    Scan(#[from] ScanError),
    #[error("A balance or the interest exceeds 2^128 - 1 smallest units.")]
    TooLarge,
    #[error("These wallets have more than {ENTRIES_MAX} entries since the period began.")]
    TooManyEntries,
}

/// The current version of a wallet's state.
#[derive(Clone, Copy)]
pub struct NewestState {
    /// Where the log holds this version.
    pub at: Location,
    booked: SignedAmount,
}

impl NewestState {
    /// Takes the location and the booked balance from a row.
    pub fn of(state: &StateRow) -> Self {
        let booked = booked_balance(Balances::new(state.balance, &state.extra()));
        Self { at: state.location(), booked }
    }
}

/// Returns what `keep` makes of the next wallets that have held `token`, from the state in `start`
/// on, and the slot at which to continue. A state never leaves its slot.
///
/// It takes one slot of each partition in turn, which is roughly the order of creation. The wallets
/// of a page then share their large transactions, such as imports and interest runs, and each of
/// those is decoded for a few pages instead of for all.
pub fn next_wallets<T>(
    ledger: &Ledger,
    token: TokenId,
    start: Slot,
    mut keep: impl FnMut(WalletId, UserId) -> Option<T>,
) -> (Vec<T>, Option<Slot>) {
    let (mut wallets, mut next) = (Vec::new(), start);
    let mut ended_partitions = 0;
    let mut states_read = 0;
    while states_read < STATES_MAX {
        if ended_partitions == PARTITIONS || usize::from(next.partition) >= PARTITIONS {
            return (wallets, None);
        }
        if wallets.len() == PAGE_MAX {
            break;
        }
        let state = ledger.states().at(next);
        ended_partitions = if state.is_some() { 0 } else { ended_partitions + 1 };
        states_read += usize::from(state.is_some());
        let state = state.filter(|state| state.token == token);
        let wallet = state.and_then(|state| ledger.wallets().get(&state.wallet));
        wallets.extend(wallet.and_then(|it| keep(it.id, it.owner)));
        next.partition += 1;
        if usize::from(next.partition) == PARTITIONS {
            next = Slot { partition: 0, slot: next.slot.saturating_add(1) };
        }
    }
    (wallets, Some(next))
}

/// Computes interest at one final height.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Accruer<'a> {
    pub reader: &'a Reader,
    pub token: TokenId,
    pub zone: TimeZone,
    pub terms: InterestTerms,
    pub side: Side,
    pub height: u64,
    /// All blocks below this height are from before the period.
    pub first_height: u64,
    pub cancellation: Cancellation,
}

/// A wallet's booked balance before the entries that were read, and what they add to each day.
#[derive(Default)]
struct DailyBalances {
    opening: SignedAmount,
    changes: BTreeMap<Date, SignedAmount>,
}

impl Accruer<'_> {
    /// Returns the interest on each wallet. Their newest versions must be final.
    pub fn interest(
        &self,
        wallets: &BTreeMap<WalletId, NewestState>,
    ) -> Result<BTreeMap<WalletId, Amount>, AccrualError> {
        let on_side = |it: SignedAmount| if self.side == Side::Debit { it.negated() } else { it };
        let interest = |(wallet, mut it): (WalletId, DailyBalances)| {
            it.changes.values_mut().for_each(|change| *change = on_side(*change));
            let amount = self.terms.interest(on_side(it.opening), &it.changes);
            Ok((wallet, amount.ok_or(AccrualError::TooLarge)?))
        };
        self.read_history(wallets)?.into_iter().map(interest).collect()
    }

    /// Walks back through the versions of all wallets together, until the period began. A
    /// transaction that paid thousands of them, such as an import, is then decoded only once.
    fn read_history(
        &self,
        wallets: &BTreeMap<WalletId, NewestState>,
    ) -> Result<BTreeMap<WalletId, DailyBalances>, AccrualError> {
        let (mut balances, mut unread) = (BTreeMap::new(), BTreeMap::<Location, Vec<_>>::new());
        for (wallet, newest) in wallets {
            balances.insert(
                *wallet,
                DailyBalances { opening: newest.booked, changes: BTreeMap::new() },
            );
            unread.entry(newest.at).or_default().push((*wallet, self.token));
        }
        let (mut reader, mut entries_read) = (VersionReader::new(self.reader), 0);
        while let Some((at, mut keys)) =
            unread.pop_last().filter(|it| it.0.height >= self.first_height)
        {
            self.cancellation.check()?;
            let damaged = || ScanError::from(HistoryError::NoSuchVersion { height: at.height });
            keys.sort_unstable();
            let versions = reader.read(at, &keys, None).map_err(ScanError::from)?;
            if versions.len() != keys.len() {
                return Err(damaged().into());
            }
            for (stored, previous_at) in versions {
                let StatementVersion { state, journal } = stored.version;
                let lines = journal.lines(&state).map_err(|_| damaged())?.1;
                entries_read += lines.len().max(1);
                if entries_read > ENTRIES_MAX {
                    return Err(AccrualError::TooManyEntries);
                }
                let own = balances.entry(state.wallet).or_default();
                let undone = lines.iter().rev().try_for_each(|line| self.undo(own, line));
                undone.ok_or(AccrualError::TooLarge)?;
                if state.version > 1 {
                    unread.entry(previous_at).or_default().push(state.key());
                }
            }
        }
        Ok(balances)
    }

    /// Moves a line from the opening balance to its day. Returns `None` on overflow.
    fn undo(&self, balances: &mut DailyBalances, line: &JournalLine) -> Option<()> {
        balances.opening = balances.opening.checked_sub(line.change())?;
        let day = line.posting.bears_interest_from(line.value_date(&self.zone));
        if line.height <= self.height && day <= self.terms.period.last {
            let sum = balances.changes.entry(day.max(self.terms.period.first)).or_default();
            *sum = sum.checked_add(line.change())?;
        }
        Some(())
    }
}
