//! The trial balance: the accounts of one token as of a date and a final height, summed by
//! category.
//!
//! Holding the ledger's lock over millions of rows would stall payments, so the scan is fuzzy: it
//! takes the lock for one chunk at a time. An account that has changed since the chosen point is
//! set aside, and the entries that do not count are then undone. Nothing is dated into the future,
//! so all of those are in the blocks after that point, and no earlier block is read.
//!
//! # Invariants
//! - Balances and categories are those of the chosen date, as known at the chosen height.
//! - Debits equal credits.

use crate::persist::blocks::HistoryError;
use crate::query::categories::{Categories, Category, Lookup};
use crate::query::reader::Reader;
use crate::query::state_history::{Cancellation, ScanError};
use jiff::tz::TimeZone;
use kanjo_api::books::TrialBalanceLine;
use kanjo_api::journal::{AccountKind, TotalTooLarge};
use kanjo_ledger::state::table::{Row, Slot, Table as RowTable};
use kanjo_ledger::{Ledger, State};
use kanjo_types::journal::{Account, Balances, JournalLine, block_lines};
use kanjo_types::record::PARTITIONS;
use kanjo_types::stored::Location;
use kanjo_types::{Amount, Date, NettingId, Record, SignedAmount, Table, TokenId, WalletId};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Number of rows that are read under one lock.
const CHUNK_ROWS: u32 = 512;

/// The entries that a trial balance counts.
pub(crate) struct Cutoff {
    /// The last block.
    pub height: u64,
    /// The last value date, in `zone`.
    pub date: Option<Date>,
    pub zone: TimeZone,
    /// The first block that can have an entry that does not count.
    pub first_undone: u64,
}

/// A wallet that has changed since the cutoff, or whose category has.
struct ChangedWallet {
    category: Lookup,
    /// Its balance and its held funds.
    accounts: [SignedAmount; 2],
    /// The location of the version that the scan saw.
    seen_at: Location,
}

/// A trial balance in progress.
pub(crate) struct TrialScan {
    token: TokenId,
    cutoff: Cutoff,
    /// The greatest height of a version that the scan has seen.
    pub newest_height: u64,
    categories: Categories,
    /// That of the token's books, if it has any.
    default_category: Option<String>,
    /// The number of accounts, and the sums of the debit and of the credit balances.
    sums: BTreeMap<(AccountKind, Category), (u64, Amount, Amount)>,
    is_too_large: bool,
    changed: BTreeMap<WalletId, ChangedWallet>,
    /// The funds of each netting, and minus the supply (`None`), with the location of the version
    /// that showed them.
    pools: BTreeMap<Option<NettingId>, (SignedAmount, Location)>,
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
    pub(crate) fn new(
        reader: &Reader,
        token: TokenId,
        cutoff: Cutoff,
        default_category: Option<String>,
    ) -> Self {
        let mut it = Self {
            token,
            default_category,
            newest_height: cutoff.height,
            categories: Categories::new(token, (cutoff.height, cutoff.date), cutoff.first_undone),
            cutoff,
            sums: BTreeMap::new(),
            is_too_large: false,
            changed: BTreeMap::new(),
            pools: BTreeMap::new(),
        };
        if let Some(row) = reader.ledger.read().tokens().get(&token) {
            let issuance = SignedAmount::between(row.record.issued.0, row.record.redeemed.0);
            it.pools.insert(None, (issuance, row.location()));
        }
        scan(
            reader,
            |ledger| ledger.auxiliary(Table::Nettings),
            |_, _, row| match &row.record {
                Record::Netting(netting) if netting.token == token => {
                    it.pools.insert(Some(netting.id), (netting.held.into(), row.location()));
                }
                _ => {}
            },
        );
        scan(reader, State::states, |ledger, partition, state| {
            let wallet = || ledger.wallets().at(Slot { partition, slot: state.wallet_slot });
            let Some(wallet) = (state.token == token).then(wallet).flatten() else { return };
            let Balances { balance, reserved } = Balances::new(state.balance, &state.extra());
            let category = it.categories.look_up(ledger, state.wallet, wallet.owner);
            let accounts = [balance, reserved.into()];
            it.visit(state.wallet, ChangedWallet { category, accounts, seen_at: state.location() });
        });
        it.newest_height =
            it.pools.values().fold(it.newest_height, |max, (_, at)| max.max(at.height));
        it
    }

    fn visit(&mut self, id: WalletId, wallet: ChangedWallet) {
        let mut newest = wallet.seen_at.height;
        match &wallet.category {
            Lookup::Known(category) if newest < self.cutoff.first_undone => {
                return self.add_wallet(category, wallet.accounts);
            }
            Lookup::Known(_) => {}
            Lookup::Earlier(rows) => {
                newest = rows.iter().fold(newest, |max, it| max.max(it.2.height))
            }
        }
        self.newest_height = self.newest_height.max(newest);
        self.changed.insert(id, wallet);
    }

    fn add_wallet(&mut self, category: &Category, [balance, reserved]: [SignedAmount; 2]) {
        self.add(AccountKind::Balance, category, balance);
        self.add(AccountKind::Reserved, category, reserved);
    }

    fn add(&mut self, account: AccountKind, category: &Category, balance: SignedAmount) {
        if balance.is_zero() {
            return;
        }
        let classified = category.classified.as_ref();
        let classified = classified.filter(|it| Some(&***it) != self.default_category.as_deref());
        let category = Category { classified: classified.cloned(), label: category.label.clone() };
        let (accounts, debit, credit) = self.sums.entry((account, category)).or_default();
        *accounts += 1;
        match debit
            .checked_add(Amount(balance.loss()))
            .zip(credit.checked_add(Amount(balance.gain())))
        {
            Some(sums) => (*debit, *credit) = sums,
            None => self.is_too_large = true,
        }
    }

    /// Undoes a line if it does not count and the scan has seen its effect.
    fn undo(&mut self, line: &JournalLine) {
        let Cutoff { height, date, ref zone, .. } = self.cutoff;
        if line.height <= height && date.is_none_or(|date| line.value_date(zone) <= date) {
            return;
        }
        let account = line.account();
        let seen = match account {
            Account::Clearing => None,
            Account::Issuance | Account::Interbank { .. } => {
                self.pools.get_mut(&None).map(|(funds, at)| (funds, *at))
            }
            Account::Netting(id) => self.pools.get_mut(&Some(id)).map(|(funds, at)| (funds, *at)),
            Account::Balance(id) | Account::Reserved(id) => self.changed.get_mut(&id).map(|it| {
                let [balance, reserved] = &mut it.accounts;
                (if account == Account::Balance(id) { balance } else { reserved }, it.seen_at)
            }),
        };
        let at = Location { height: line.height, position: line.position };
        if let Some((funds, _)) = seen.filter(|(_, seen_at)| at <= *seen_at) {
            match funds.checked_sub(line.change()) {
                Some(before) => *funds = before,
                None => self.is_too_large = true,
            }
        }
    }

    /// Undoes what does not count, as far as the scan has seen it.
    pub(crate) fn roll_back(
        &mut self,
        reader: &Reader,
        cancellation: &Cancellation,
    ) -> Result<(), ScanError> {
        for height in self.cutoff.first_undone..=self.newest_height {
            cancellation.check()?;
            visit_lines(reader, self.token, height..=height, |line| {
                self.undo(line);
                Some(())
            })?;
        }
        let mut cursor = reader.cursor();
        for wallet in std::mem::take(&mut self.changed).into_values() {
            cancellation.check()?;
            if !wallet.accounts.iter().all(|it| it.is_zero()) {
                let category = self.categories.resolve(&mut cursor, wallet.category)?;
                self.add_wallet(&category, wallet.accounts);
            }
        }
        Ok(())
    }

    /// Returns the lines in order. Call [`TrialScan::roll_back`] first.
    pub(crate) fn finish(mut self) -> Result<Vec<TrialBalanceLine>, TotalTooLarge> {
        for (pool, (funds, _)) in std::mem::take(&mut self.pools) {
            let account = pool.map_or(AccountKind::Issuance, |_| AccountKind::Netting);
            self.add(account, &Category::default(), funds);
        }
        let default_category = self.default_category.as_deref();
        let line = |((account, it), (accounts, debit, credit)): ((AccountKind, Category), _)| {
            let is_wallet = matches!(account, AccountKind::Balance | AccountKind::Reserved);
            let label = it.label.as_deref();
            let (category, label) = match it.classified.as_deref().or(default_category) {
                Some(category) if is_wallet => (Some(category), label),
                _ => (label, None),
            };
            let (category, label) = (category.map(str::to_owned), label.map(str::to_owned));
            TrialBalanceLine { account, category, label, accounts, debit, credit }
        };
        let mut lines: Vec<TrialBalanceLine> = self.sums.into_iter().map(line).collect();
        lines.sort_by(|a, b| (a.account, &a.category).cmp(&(b.account, &b.category)));
        if self.is_too_large { Err(TotalTooLarge) } else { Ok(lines) }
    }
}
