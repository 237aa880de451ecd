//! The derivation of a trial balance: the accounts of one token as of a date and a final height,
//! summed by category. The node and the SQL server feed it their own rows and blocks.
//!
//! An account that has changed since the chosen point is set aside, and the entries that do not
//! count are then undone. Nothing is dated into the future, so all of those are in the blocks after
//! that point, and no earlier block is needed. The rows need not be of one height.
//!
//! # Invariants
//! - Balances and categories are those of the chosen date, as known at the chosen height.
//! - Debits equal credits.

use super::{Categories, Category, LabelCutoff, Lookup, TrialBalanceLine};
use crate::history::{LinkedVersion, VersionLink};
use crate::journal::{AccountKind, TotalTooLarge};
use jiff::tz::TimeZone;
use kanjo_types::journal::{Account, Balances, JournalLine};
use kanjo_types::netting::NettingRecord;
use kanjo_types::record::TokenRecord;
use kanjo_types::stored::Location;
use kanjo_types::{Amount, ClientId, Date, SignedAmount, TokenId, WalletId};
use std::collections::BTreeMap;

const ISSUANCE: (AccountKind, [u8; 16]) = (AccountKind::Issuance, [0; 16]);

/// The entries that a trial balance counts.
#[derive(Debug)]
pub struct Cutoff {
    /// The last block.
    pub height: u64,
    /// The last value date, in `zone`.
    pub date: Option<Date>,
    /// The time zone in which entries get their dates.
    pub zone: TimeZone,
    /// The first block that can have an entry that does not count.
    pub first_undone: u64,
    labels: LabelCutoff,
}

impl Cutoff {
    /// Finds the first block to undo. `first_height_from` returns the first height whose block has
    /// at least a given time, and whether the block before it is held. `carried_until` is the
    /// height after the last transaction that is from another ledger.
    ///
    /// # Errors
    /// Fails if `first_height_from` does.
    pub fn new<E>(
        height: u64,
        date: Option<Date>,
        zone: TimeZone,
        carried_until: u64,
        first_height_from: impl FnOnce(u64) -> Result<(u64, bool), E>,
    ) -> Result<Self, E> {
        let end_ms = date.map(|date| date.end_ms(&zone));
        let after_date = end_ms.map(first_height_from).transpose()?;
        // If blocks that may be after the date were pruned, reading the last of them fails.
        let after_date = after_date.map(|(first, is_exact)| first - u64::from(!is_exact));
        let first_undone = after_date.unwrap_or(u64::MAX).min(height + 1);
        let labels = LabelCutoff {
            height: first_undone,
            carried_until: carried_until.min(height + 1),
            time_ms: end_ms.unwrap_or(u64::MAX),
        };
        Ok(Self { height, date, zone, first_undone, labels })
    }

    fn counts(&self, line: &JournalLine) -> bool {
        line.height <= self.height
            && self.date.is_none_or(|date| line.value_date(&self.zone) <= date)
    }
}

/// A wallet that has changed since the cutoff, or whose category has.
struct ChangedWallet {
    category: Lookup,
    /// Its balance and its held funds.
    accounts: [SignedAmount; 2],
    /// The location of the version that showed them.
    seen_at: Location,
}

/// The number of a line's accounts, and the sums of their debit and of their credit balances.
#[derive(Default)]
struct Sums {
    accounts: u64,
    debit: Amount,
    credit: Amount,
}

/// A trial balance in progress. Add rows, [`undo`](Self::undo) the journal from the cutoff's
/// `first_undone` up to those rows, and [`settle`](Self::settle). That can be repeated with further
/// wallets, to bound the memory.
pub struct TrialSums {
    cutoff: Cutoff,
    /// The source of the categories with which wallets are added.
    pub categories: Categories,
    /// That of the token's books, if it has any.
    default_category: Option<String>,
    newest_height: u64,
    sums: BTreeMap<(AccountKind, Category), Sums>,
    is_too_large: bool,
    changed: BTreeMap<WalletId, ChangedWallet>,
    /// The funds of each netting and channel, and minus the supply, with the location of the
    /// version that showed them. An account is named by its kind and its id, if it has one.
    pools: BTreeMap<(AccountKind, [u8; 16]), (SignedAmount, Location)>,
}

impl TrialSums {
    /// Begins a trial balance. A token without books has no `default_category`.
    #[must_use]
    pub fn new(token: TokenId, cutoff: Cutoff, default_category: Option<String>) -> Self {
        let mut categories = Categories::new(token, cutoff.height, cutoff.date, cutoff.labels);
        categories.are_labels_optional = default_category.is_some();
        Self {
            categories,
            default_category,
            newest_height: cutoff.height,
            cutoff,
            sums: BTreeMap::new(),
            is_too_large: false,
            changed: BTreeMap::new(),
            pools: BTreeMap::new(),
        }
    }

    /// Returns the first block that must be undone.
    #[must_use]
    pub fn first_undone(&self) -> u64 {
        self.cutoff.first_undone
    }

    /// Returns the greatest height of the cutoff and of the versions that were added.
    #[must_use]
    pub fn newest_height(&self) -> u64 {
        self.newest_height
    }

    /// Returns the number of wallets that are set aside until [`Self::settle`].
    #[must_use]
    pub fn changed_wallets(&self) -> usize {
        self.changed.len()
    }

    /// Adds the supply, from the version of the token's row that was written at `at`.
    pub fn add_supply(&mut self, token: &TokenRecord, at: Location) {
        let funds = SignedAmount::between(token.issued.0, token.redeemed.0);
        self.add_pool(ISSUANCE, funds, at);
    }

    /// Adds the funds of one of the token's nettings.
    pub fn add_netting(&mut self, netting: &NettingRecord, at: Location) {
        self.add_pool((AccountKind::Netting, netting.id.0), netting.held.into(), at);
    }

    /// Adds the position of the token's channel to another ledger.
    pub fn add_channel(&mut self, ledger: ClientId, position: SignedAmount, at: Location) {
        self.add_pool((AccountKind::Remote, ledger.0), position, at);
    }

    fn add_pool(&mut self, id: (AccountKind, [u8; 16]), funds: SignedAmount, at: Location) {
        self.newest_height = self.newest_height.max(at.height);
        self.pools.insert(id, (funds, at));
    }

    /// Adds a wallet, from the version of its state that was written at `at`.
    pub fn add_wallet(&mut self, id: WalletId, balances: Balances, category: Lookup, at: Location) {
        let accounts = [balances.balance, balances.reserved.into()];
        if let Some(category) = category.known().filter(|_| at.height < self.cutoff.first_undone) {
            return self.sum_wallet(category, accounts);
        }
        let heights = category.earlier.iter().map(|link| link.at.height);
        self.newest_height = heights.fold(self.newest_height.max(at.height), u64::max);
        self.changed.insert(id, ChangedWallet { category, accounts, seen_at: at });
    }

    fn sum_wallet(&mut self, category: &Category, [balance, reserved]: [SignedAmount; 2]) {
        self.sum(AccountKind::Balance, category, balance);
        self.sum(AccountKind::Reserved, category, reserved);
    }

    fn sum(&mut self, account: AccountKind, category: &Category, balance: SignedAmount) {
        if balance.is_zero() {
            return;
        }
        let classified = category.classified.as_ref();
        let classified = classified.filter(|it| Some(&***it) != self.default_category.as_deref());
        let category = Category { classified: classified.cloned(), label: category.label.clone() };
        let sums = self.sums.entry((account, category)).or_default();
        let debit = sums.debit.checked_add(Amount(balance.loss()));
        let credit = sums.credit.checked_add(Amount(balance.gain()));
        match debit.zip(credit) {
            Some((debit, credit)) => *sums = Sums { accounts: sums.accounts + 1, debit, credit },
            None => self.is_too_large = true,
        }
    }

    /// Undoes one of the token's lines if it does not count and an added row shows its effect.
    pub fn undo(&mut self, line: &JournalLine) {
        if self.cutoff.counts(line) {
            return;
        }
        let account = line.account();
        let pool = match account {
            Account::Issuance | Account::Interbank { .. } => Some(ISSUANCE),
            Account::Netting(id) => Some((AccountKind::Netting, id.0)),
            Account::Remote { ledger, .. } => Some((AccountKind::Remote, ledger.0)),
            Account::Balance(_) | Account::Reserved(_) | Account::Clearing => None,
        };
        let seen = match account.wallet() {
            Some(id) => self.changed.get_mut(&id).map(|it| {
                let [balance, reserved] = &mut it.accounts;
                (if account == Account::Balance(id) { balance } else { reserved }, it.seen_at)
            }),
            None => pool.and_then(|id| self.pools.get_mut(&id)).map(|(funds, at)| (funds, *at)),
        };
        let at = Location { height: line.height, position: line.position };
        if let Some((funds, _)) = seen.filter(|(_, seen_at)| at <= *seen_at) {
            match funds.checked_sub(line.change()) {
                Some(before) => *funds = before,
                None => self.is_too_large = true,
            }
        }
    }

    /// Sums the accounts that were set aside. `read` supplies the earlier versions of categories.
    ///
    /// # Errors
    /// Fails if `read` does.
    pub fn settle<E>(
        &mut self,
        mut read: impl FnMut(VersionLink) -> Result<LinkedVersion, E>,
    ) -> Result<(), E> {
        for wallet in std::mem::take(&mut self.changed).into_values() {
            if !wallet.accounts.iter().all(|it| it.is_zero()) {
                let category = self.categories.resolve(wallet.category, &mut read)?;
                self.sum_wallet(&category, wallet.accounts);
            }
        }
        for ((account, _), (funds, _)) in std::mem::take(&mut self.pools) {
            self.sum(account, &Category::default(), funds);
        }
        Ok(())
    }

    /// Returns the lines in order, once all accounts are settled.
    ///
    /// # Errors
    /// Fails if a sum has overflowed.
    pub fn finish(self) -> Result<Vec<TrialBalanceLine>, TotalTooLarge> {
        let default_category = self.default_category.as_deref();
        let mut lines = Vec::new();
        for ((account, it), Sums { accounts, debit, credit }) in self.sums {
            let is_wallet = matches!(account, AccountKind::Balance | AccountKind::Reserved);
            let label = it.label.as_deref().map(str::to_owned);
            let (category, label) = match it.classified.as_deref().or(default_category) {
                Some(category) if is_wallet => (Some(category.to_owned()), label),
                _ => (label, None),
            };
            lines.push(TrialBalanceLine { account, category, label, accounts, debit, credit });
        }
        lines.sort_by(|a, b| (a.account, &a.category).cmp(&(b.account, &b.category)));
        if self.is_too_large { Err(TotalTooLarge) } else { Ok(lines) }
    }
}
