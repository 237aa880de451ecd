//! The trial balance: the accounts of one token as of a date and a final height, summed by
//! category.
//!
//! Holding the ledger's lock over millions of rows would stall payments, so the scan is fuzzy: it
//! takes the lock for one chunk at a time. An account that has changed since the chosen point is
//! set aside, and the entries that do not count are then undone. Nothing is dated into the future,
//! so all of those are in the blocks after that point, and no earlier block is read. If very many
//! accounts have changed, the scan goes in several passes, each of which reads those blocks.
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
use kanjo_ledger::state::rows::WalletRow;
use kanjo_ledger::state::table::{Row, Table as RowTable};
use kanjo_ledger::{Ledger, State};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, Balances, JournalLine, block_lines};
use kanjo_types::record::RowKey;
use kanjo_types::stored::Location;
use kanjo_types::{
    Amount, Date, NettingId, Record, SignedAmount, Table, TokenId, UserId, WalletId,
};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Number of rows that are read under one lock.
const CHUNK_ROWS: usize = 512;
/// Number of wallets that a scan passes over rather than seek.
const SKIPPED_WALLETS_MAX: usize = 256;
/// The memory of a wallet that is set aside, in bytes.
const CHANGED_WALLET_BYTES: usize = 256;

/// The entries that a trial balance counts.
pub struct Cutoff {
    /// The last block.
    pub height: u64,
    /// The last value date, in `zone`.
    pub date: Option<Date>,
    /// The time zone in which entries get their dates.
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
pub struct TrialScan {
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
    /// The number of those above which a pass ends.
    changed_max: usize,
    /// The funds of each netting, and minus the supply (`None`), with the location of the version
    /// that showed them.
    pools: BTreeMap<Option<NettingId>, (SignedAmount, Location)>,
    /// The first wallet state that no pass has seen.
    next: Option<RowKey>,
}

/// Calls `visit` with the rows of a table from `first` on, a chunk at a time and in key order,
/// until it returns `false`. Releases the lock between chunks. Returns the key to continue with.
pub(super) fn scan<R: Row>(
    reader: &Reader,
    table: impl Fn(&State) -> &RowTable<R>,
    mut first: RowKey,
    mut visit: impl FnMut(&Ledger, &[Cow<'_, R>]) -> bool,
) -> Option<RowKey> {
    loop {
        let ledger = reader.ledger.read();
        let mut rows = table(&ledger).scan(first);
        let goes_on = visit(&ledger, &rows.by_ref().take(CHUNK_ROWS).collect::<Vec<_>>());
        first = R::row_key(&rows.next()?.key());
        if !goes_on {
            return Some(first);
        }
    }
}

/// Returns the owners of wallets, which must be asked for in ascending order. It reads neighbouring
/// wallets together.
fn owners(ledger: &Ledger) -> impl FnMut(WalletId) -> Option<UserId> {
    let mut rows = None;
    move |id| {
        let mut near = rows.iter_mut().flatten().take(SKIPPED_WALLETS_MAX);
        let is_it = |row: &Cow<'_, WalletRow>| row.id == id;
        let found = near.find(is_it);
        let found = found.or_else(|| rows.insert(ledger.wallets().scan(RowKey::wallet(id))).next());
        found.filter(is_it).map(|row| row.owner)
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
    /// Makes the first pass over the current rows. Wait until `newest_height` is final, and then
    /// call [`TrialScan::roll_back`]. A pass sets aside about `memory_bytes`.
    pub fn new(
        reader: &Reader,
        token: TokenId,
        cutoff: Cutoff,
        default_category: Option<String>,
        memory_bytes: usize,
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
            changed_max: memory_bytes / CHANGED_WALLET_BYTES,
            pools: BTreeMap::new(),
            next: Some(RowKey::MIN),
        };
        if let Some(row) = reader.ledger.read().tokens().get(&token) {
            let issuance = SignedAmount::between(row.record.issued.0, row.record.redeemed.0);
            it.pools.insert(None, (issuance, row.location()));
        }
        scan(
            reader,
            |ledger| ledger.auxiliary(Table::Nettings),
            RowKey::MIN,
            |_, rows| {
                for row in rows {
                    if let Record::Netting(netting) = &row.record
                        && netting.token == token
                    {
                        it.pools.insert(Some(netting.id), (netting.held.into(), row.location()));
                    }
                }
                true
            },
        );
        it.newest_height =
            it.pools.values().fold(it.newest_height, |max, (_, at)| max.max(at.height));
        it.next_pass(reader);
        it
    }

    /// Makes the next pass, after the last was rolled back. Returns `false` if none was left.
    pub fn next_pass(&mut self, reader: &Reader) -> bool {
        let (Some(first), token) = (self.next, self.token) else { return false };
        self.next = scan(reader, State::states, first, |ledger, states| {
            let mut owner_of = owners(ledger);
            for state in states.iter().filter(|state| state.token == token) {
                let owner = guaranteed(owner_of(state.wallet), "the wallet of a state exists");
                let Balances { balance, reserved } = Balances::new(state.balance, &state.extra());
                let category = self.categories.look_up(ledger, state.wallet, owner);
                let (accounts, seen_at) = ([balance, reserved.into()], state.location());
                self.visit(state.wallet, ChangedWallet { category, accounts, seen_at });
            }
            self.changed.len() <= self.changed_max
        });
        true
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
    pub fn roll_back(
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
        for (pool, (funds, _)) in std::mem::take(&mut self.pools) {
            let account = pool.map_or(AccountKind::Issuance, |_| AccountKind::Netting);
            self.add(account, &Category::default(), funds);
        }
        Ok(())
    }

    /// Returns the lines in order, once the last pass is rolled back.
    pub fn finish(self) -> Result<Vec<TrialBalanceLine>, TotalTooLarge> {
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
