//! The trial balance: the accounts of one token at one final height, summed by category.
//!
//! Holding the ledger's lock over millions of rows would stall payments, so the scan is fuzzy: it
//! takes the lock for one chunk at a time. An account that has changed since the chosen height is
//! set aside, and the journal of the later blocks then gives its balance at that height.
//!
//! # Invariants
//! - All balances are those at the chosen height. Categories are the current ones.
//! - Debits equal credits.

use crate::persist::blocks::HistoryError;
use crate::persist::store::Tip;
use crate::query::reader::Reader;
use kanjo_api::journal::{AccountKind, TokenUnit, TotalTooLarge, TrialBalance, TrialBalanceLine};
use kanjo_ledger::state::rows::StateRow;
use kanjo_ledger::state::table::{Row, Slot, Table as RowTable};
use kanjo_ledger::{Ledger, State};
use kanjo_types::journal::{Account, Balances, JournalLine, Side, block_lines};
use kanjo_types::label::LabelSubject;
use kanjo_types::record::{PARTITIONS, RowKey};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, NettingId, Record, SignedAmount, Table, TokenId, WalletId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Number of rows that are read under one lock.
const CHUNK_ROWS: u32 = 512;
/// Number of categories that get lines of their own. Users choose categories, so there is no other
/// bound on them.
const CATEGORIES_MAX: usize = 10_000;
/// The category of the wallets beyond [`CATEGORIES_MAX`].
const OTHER_CATEGORIES: &str = "(other)";

type Category = Option<Arc<str>>;

/// A trial balance in progress.
pub(crate) struct TrialScan {
    unit: TokenUnit,
    at: Tip,
    /// The greatest height of a version that the scan has seen.
    pub newest_height: u64,
    categories: BTreeSet<Arc<str>>,
    lines: BTreeMap<(AccountKind, Category), TrialBalanceLine>,
    is_too_large: bool,
    /// The wallets that changed after `at`, with their balances when they were scanned.
    changed: BTreeMap<WalletId, (Category, Balances)>,
    /// The funds of each netting, and minus the supply (`None`), modulo 2¹²⁸, with the location of
    /// the version that showed them.
    pools: BTreeMap<Option<NettingId>, (u128, Location)>,
}

/// Returns the category of a wallet, or else that of its owner.
fn category_of<'a>(ledger: &'a Ledger, partition: u16, state: &StateRow) -> Option<&'a str> {
    let labels = Some(ledger.auxiliary(Table::Labels)).filter(|labels| !labels.is_empty())?;
    let of = |subject| match &labels.get(&RowKey::label(subject))?.record {
        Record::Label(label) => label.category.as_deref(),
        _ => None,
    };
    let owner = || Some(ledger.wallets().at(Slot { partition, slot: state.wallet_slot })?.owner);
    of(LabelSubject::Wallet(state.wallet)).or_else(|| of(LabelSubject::User(owner()?)))
}

/// Calls `visit` for every row of a table, with its partition. Releases the lock between chunks.
pub(super) fn scan<R: Row>(
    reader: &Reader,
    table: fn(&State) -> &RowTable<R>,
    mut visit: impl FnMut(&Ledger, u16, &R),
) {
    'partitions: for partition in (0..).take(PARTITIONS) {
        // Slot 0 is the partition's lower bound, not a row.
        for first in (1..u32::MAX - CHUNK_ROWS).step_by(CHUNK_ROWS as usize) {
            let ledger = reader.ledger.read();
            for slot in first..first + CHUNK_ROWS {
                let Some(row) = table(&ledger).at(Slot { partition, slot }) else {
                    continue 'partitions;
                };
                visit(&ledger, partition, row);
            }
        }
    }
}

/// Calls `visit` for the journal lines of a token in the final blocks at `heights`, in order. It
/// returns `None` if a line is inconsistent.
pub(super) fn visit_lines(
    reader: &Reader,
    token: TokenId,
    heights: RangeInclusive<u64>,
    mut visit: impl FnMut(&JournalLine) -> Option<()>,
) -> Result<(), HistoryError> {
    for height in heights {
        let lines = block_lines(&reader.store.log.read(height)?).ok();
        let visit_all = |lines: Vec<JournalLine>| {
            lines.iter().filter(|it| it.posting.token == token).try_for_each(&mut visit)
        };
        lines.and_then(visit_all).ok_or(HistoryError::NoSuchVersion { height })?;
    }
    Ok(())
}

/// Returns the balances of a line's wallet before the line.
pub(super) fn balances_before(line: &JournalLine) -> Option<Balances> {
    line.after?.apply(line.account(), line.side.opposite(), line.posting.amount)
}

impl TrialScan {
    /// Scans the current rows. Wait until `newest_height` is final, and then call
    /// [`TrialScan::roll_back`].
    pub(crate) fn new(reader: &Reader, unit: TokenUnit) -> Self {
        let (at, token) = (reader.tip(), unit.id);
        let mut it = Self {
            unit,
            at,
            newest_height: at.height,
            categories: BTreeSet::new(),
            lines: BTreeMap::new(),
            is_too_large: false,
            changed: BTreeMap::new(),
            pools: BTreeMap::new(),
        };
        if let Some(row) = reader.ledger.read().tokens().get(&token) {
            it.pools.insert(
                None,
                (row.record.redeemed.0.wrapping_sub(row.record.issued.0), row.location()),
            );
        }
        scan(
            reader,
            |ledger| ledger.auxiliary(Table::Nettings),
            |_, _, row| match &row.record {
                Record::Netting(netting) if netting.token == token => {
                    it.pools.insert(Some(netting.id), (netting.held.0, row.location()));
                }
                _ => {}
            },
        );
        scan(reader, State::states, |ledger, partition, state| {
            if state.token == token {
                it.visit(state, category_of(ledger, partition, state));
            }
        });
        it.newest_height =
            it.pools.values().fold(it.newest_height, |max, (_, at)| max.max(at.height));
        it
    }

    fn visit(&mut self, state: &StateRow, category: Option<&str>) {
        let category = category.map(|name| self.intern(name));
        let (balances, height) =
            (Balances::new(state.balance, &state.extra()), state.location().height);
        if height > self.at.height {
            self.newest_height = self.newest_height.max(height);
            self.changed.insert(state.wallet, (category, balances));
        } else {
            self.add_wallet(category, balances);
        }
    }

    fn intern(&mut self, name: &str) -> Arc<str> {
        let has_line = self.categories.len() < CATEGORIES_MAX || self.categories.contains(name);
        let name = if has_line { name } else { OTHER_CATEGORIES };
        self.categories.get(name).cloned().unwrap_or_else(|| {
            let name = Arc::<str>::from(name);
            self.categories.insert(name.clone());
            name
        })
    }

    fn add_wallet(&mut self, category: Category, balances: Balances) {
        self.add(AccountKind::Reserved, category.clone(), balances.reserved.into());
        self.add(AccountKind::Balance, category, balances.balance);
    }

    fn add(&mut self, account: AccountKind, category: Category, balance: SignedAmount) {
        if balance.is_zero() {
            return;
        }
        let line = self.lines.entry((account, category)).or_insert_with_key(|(_, category)| {
            let (category, zero) = (category.as_deref().map(str::to_owned), Amount::ZERO);
            TrialBalanceLine { account, category, accounts: 0, debit: zero, credit: zero }
        });
        line.accounts += 1;
        match (
            line.debit.checked_add(Amount(balance.loss())),
            line.credit.checked_add(Amount(balance.gain())),
        ) {
            (Some(debit), Some(credit)) => (line.debit, line.credit) = (debit, credit),
            _ => self.is_too_large = true,
        }
    }

    /// Undoes a line that is later than the chosen height. Lines must come in order.
    fn undo(&mut self, line: &JournalLine) -> Option<()> {
        let (account, amount) = (line.account(), line.posting.amount);
        let pool = match account {
            Account::Clearing => return Some(()),
            Account::Issuance => None,
            Account::Netting(netting) => Some(netting),
            Account::Balance(wallet) | Account::Reserved(wallet) => {
                // A wallet's first later line shows its balances before all of them.
                if let Some((category, _)) = self.changed.remove(&wallet) {
                    self.add_wallet(category, balances_before(line)?);
                }
                return Some(());
            }
        };
        if let Some((funds, seen_at)) = self.pools.get_mut(&pool)
            && (Location { height: line.height, position: line.position }) <= *seen_at
        {
            let change = if line.side == Side::Debit { amount.0 } else { amount.0.wrapping_neg() };
            *funds = funds.wrapping_add(change);
        }
        Some(())
    }

    /// Undoes the blocks after the chosen height, as far as the scan has seen them.
    pub(crate) fn roll_back(&mut self, reader: &Reader) -> Result<(), HistoryError> {
        visit_lines(reader, self.unit.id, self.at.height + 1..=self.newest_height, |line| {
            self.undo(line)
        })
    }

    /// Returns the trial balance. Call [`TrialScan::roll_back`] first.
    pub(crate) fn finish(mut self) -> Result<TrialBalance, TotalTooLarge> {
        // The wallets that remain got new versions in which no money moved.
        for (category, balances) in std::mem::take(&mut self.changed).into_values() {
            self.add_wallet(category, balances);
        }
        for (pool, (funds, _)) in std::mem::take(&mut self.pools) {
            match pool {
                Some(_) => self.add(AccountKind::Netting, None, Amount(funds).into()),
                None => self.add(
                    AccountKind::Issuance,
                    None,
                    SignedAmount::between(funds.wrapping_neg(), 0),
                ),
            }
        }
        let lines: Vec<TrialBalanceLine> = self.lines.into_values().collect();
        let total = |side: fn(&TrialBalanceLine) -> Amount| {
            let sum = lines.iter().map(side).try_fold(Amount::ZERO, Amount::checked_add);
            sum.filter(|_| !self.is_too_large).ok_or(TotalTooLarge)
        };
        let (total_debit, total_credit) = (total(|line| line.debit)?, total(|line| line.credit)?);
        let (TokenUnit { id: token, symbol, decimals }, Tip { height, time_ms, .. }) =
            (self.unit, self.at);
        Ok(TrialBalance {
            token,
            symbol,
            decimals,
            height,
            time_ms,
            lines,
            total_debit,
            total_credit,
        })
    }
}
