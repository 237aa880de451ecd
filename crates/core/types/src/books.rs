//! The books of a token: its chart of categories, value dates and closed periods.
//! `docs/concepts/books.md` specifies the rules.
//!
//! The ledger keeps no history, so it cannot compute a trial balance or an accrual. It keeps the
//! past from changing instead, and records what the accountant and the issuer have computed. Anyone
//! who has the blocks can compute it again.
//!
//! # Invariants
//! - Nothing is dated into the future or into a closed period. Only a correction that the
//!   accountant has approved is dated into the days for which a wallet's interest was paid.
//! - A close holds its trial balance, whose debits equal its credits.
//! - A close and an interest payment name the height at which they were computed, and fail if
//!   something that they depend on was back-dated since.
//! - No two imports cover the same day of a wallet.

use crate::amount::Amount;
use crate::calendar::parse_time_zone;
use crate::date::Date;
use crate::field::{
    FieldResult, ValidationError, ValidationResult, check_each, check_positive, check_reference,
};
use crate::hash::{self, Hash, TAG_ITEM, TAG_TRIAL_BALANCE};
use crate::id::{ActionId, TokenId, WalletId, first_16};
use crate::interest::InterestTerms;
use crate::invariant::guaranteed;
use crate::outcome::Refusal;
use crate::posting::Side;
use crate::row_key::{Links, RowKey};
use borsh::{BorshDeserialize, BorshSerialize};
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The character between the levels of a category, as in `assets:loans`.
pub const CATEGORY_SEPARATOR: char = ':';
/// Maximum length of a category of the chart, with all its levels, in bytes.
pub const CATEGORY_PATH_BYTES_MAX: usize = 128;
/// Maximum number of levels of a category.
pub const CATEGORY_DEPTH_MAX: usize = 8;
/// Maximum number of categories in a chart.
pub const CATEGORIES_MAX: u32 = 10_000;
/// Maximum number of entries that one operation imports.
pub const IMPORTED_ENTRIES_MAX: usize = 20_000;
/// The reference of an imported entry that is an opening balance. It stands for all earlier days.
pub const OPENING_REFERENCE: &str = "opening balance";
/// Maximum number of imports that a wallet's record tells apart. Older ones are merged.
const IMPORTS_MAX: usize = 4;

/// The books of a token.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct BooksRecord {
    /// The token.
    pub token: TokenId,
    /// Version and hash links.
    pub links: Links,
    /// The POSIX TZ rule that decides when a day ends, such as `JST-9`. It is permanent.
    pub time_zone: String,
    /// The category of the wallets that are not classified. It is permanent.
    pub default_category: String,
    /// Number of categories in the chart.
    pub categories: u32,
    /// The last date of the last closed period.
    pub closed_through: Option<Date>,
    /// Height of the last block in which something was back-dated, or else the books were opened.
    pub backdated_height: u64,
}

impl BooksRecord {
    /// Returns the time zone. The record must be from a ledger, which has validated it.
    #[must_use]
    pub fn zone(&self) -> TimeZone {
        guaranteed(parse_time_zone(&self.time_zone), "the time zone was validated")
    }
}

/// A category of a token's chart. It never changes.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct CategoryRecord {
    /// The token.
    pub token: TokenId,
    /// The category with all its levels, such as `assets:loans`.
    pub category: String,
    /// Version and hash links.
    pub links: Links,
    /// The side on which its balances normally are: debit for assets and expenses.
    pub normal_side: Side,
}

/// The category of a wallet in one token, from a date on. The category on a date is that of the
/// newest version that has begun by then.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ClassificationRecord {
    /// The wallet.
    pub wallet: WalletId,
    /// The token.
    pub token: TokenId,
    /// Version and hash links.
    pub links: Links,
    /// The category.
    pub category: String,
    /// The category's normal side.
    pub normal_side: Side,
    /// The first date on which it applies.
    pub since: Date,
    /// What the previous version says. Reports of earlier dates need it after that is pruned.
    pub replaced: Option<ReplacedCategory>,
}

impl ClassificationRecord {
    /// Returns what the next version keeps of this one.
    #[must_use]
    pub fn as_replaced(&self) -> ReplacedCategory {
        ReplacedCategory { category: self.category.clone(), since: self.since }
    }
}

/// The category that a wallet had before it was classified again.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ReplacedCategory {
    /// The category.
    pub category: String,
    /// The first date on which it applied.
    pub since: Date,
}

/// The days on which a wallet can have been overdrawn, and by how much. This bounds the interest
/// that can be charged without the owner's signature.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct OverdraftSpan {
    /// The highest overdraft, without the interest that was charged after it.
    #[serde(rename = "peak_minor")]
    pub peak: Amount,
    /// The first day.
    pub first: Date,
    /// The last day; absent while the wallet is overdrawn.
    pub last: Option<Date>,
    /// At least the sum of the overdrafts on the days before `counted_until`, in smallest units
    /// times days, less the part on which interest has been charged.
    #[serde(rename = "debt_days_minor")]
    pub debt_days: Amount,
    /// The first day that `debt_days` does not count.
    pub counted_until: Date,
}

/// The days of a wallet that an import has covered. Both are included.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct ImportedDays {
    /// The number of the import, or 0 if nothing can be added to it.
    pub import: u64,
    /// The first day.
    pub first: Date,
    /// The last day.
    pub last: Date,
}

impl ImportedDays {
    /// Returns the days from the earliest of `entries` to the latest, or `None` if there are none.
    #[must_use]
    pub fn of<'a>(import: u64, entries: impl Iterator<Item = &'a ImportedEntry>) -> Option<Self> {
        let days = entries.map(|entry| match entry.reference.as_str() {
            OPENING_REFERENCE => {
                let last = entry.date.plus_days(-1).unwrap_or(Date::MIN);
                Self { import, first: Date::MIN, last }
            }
            _ => Self { import, first: entry.date, last: entry.date },
        });
        days.reduce(Self::joined)
    }

    fn joined(self, other: Self) -> Self {
        Self { first: self.first.min(other.first), last: self.last.max(other.last), ..self }
    }

    fn is_continued_by(self, other: Self) -> bool {
        self.import != 0 && self.import == other.import
    }
}

/// What the ledger knows of a wallet's past in one token: its interest, debts and imports.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct AccrualRecord {
    /// The wallet.
    pub wallet: WalletId,
    /// The token.
    pub token: TokenId,
    /// Version and hash links.
    pub links: Links,
    /// The last day for which its credit balance has earned interest.
    pub paid_through: Option<Date>,
    /// The last day for which its debit balance was charged interest.
    pub charged_through: Option<Date>,
    /// The terms of the last period that was paid; absent once that has been reversed.
    pub paid_terms: Option<InterestTerms>,
    /// The terms of the last period that was charged; absent once that has been reversed.
    pub charged_terms: Option<InterestTerms>,
    /// Height of the last block in which one of its entries was back-dated; 0 if there is none.
    pub backdated_height: u64,
    /// When it was overdrawn. Absent if it never was.
    pub overdrawn: Option<OverdraftSpan>,
    /// The days that imports have covered, oldest import first.
    pub imports: Vec<ImportedDays>,
}

impl AccrualRecord {
    /// Returns the record of a wallet that has none yet.
    #[must_use]
    pub fn new(wallet: WalletId, token: TokenId) -> Self {
        Self {
            wallet,
            token,
            links: Links::default(),
            paid_through: None,
            charged_through: None,
            paid_terms: None,
            charged_terms: None,
            backdated_height: 0,
            overdrawn: None,
            imports: Vec::new(),
        }
    }

    /// Returns the days of another import that `days` overlap.
    #[must_use]
    pub fn overlapped_import(&self, days: ImportedDays) -> Option<ImportedDays> {
        let mut others = self.imports.iter().filter(|it| !it.is_continued_by(days));
        others.find(|it| it.first <= days.last && days.first <= it.last).copied()
    }

    /// Adds the days of an import.
    pub fn add_import(&mut self, days: ImportedDays) {
        match self.imports.iter_mut().find(|it| it.is_continued_by(days)) {
            Some(earlier) => *earlier = earlier.joined(days),
            None => self.imports.push(days),
        }
        if self.imports.len() > IMPORTS_MAX {
            let oldest = self.imports.remove(0);
            let next = guaranteed(self.imports.first_mut(), "several imports remain");
            *next = ImportedDays { import: 0, ..next.joined(oldest) };
        }
    }

    /// Returns the last day for which interest has accrued on the balances of one side.
    #[must_use]
    pub fn through(&self, side: Side) -> Option<Date> {
        match side {
            Side::Credit => self.paid_through,
            Side::Debit => self.charged_through,
        }
    }

    /// Returns the terms of the last period of one side, if they are known.
    #[must_use]
    pub fn terms(&self, side: Side) -> Option<InterestTerms> {
        match side {
            Side::Credit => self.paid_terms,
            Side::Debit => self.charged_terms,
        }
    }

    /// Sets the last day and the terms of one side.
    pub fn set(&mut self, side: Side, through: Option<Date>, terms: Option<InterestTerms>) {
        match side {
            Side::Credit => (self.paid_through, self.paid_terms) = (through, terms),
            Side::Debit => (self.charged_through, self.charged_terms) = (through, terms),
        }
    }
}

/// The close of a period. It never changes.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct CloseRecord {
    /// The token.
    pub token: TokenId,
    /// The last date of the period.
    pub through: Date,
    /// Version and hash links.
    pub links: Links,
    /// The [digest](ClosingBalances::digest) of the trial balance as of that date.
    pub trial_balance: Hash,
    /// The action that closed it.
    pub action: ActionId,
    /// The ledger time of the close. No later block has an entry that counts for the period.
    pub time_ms: u64,
    /// The trial balance.
    pub lines: Vec<ClosingLine>,
}

/// A line of a closed trial balance: the accounts of one kind and category.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClosingLine {
    /// The kind of the accounts: `balance`, `reserved`, `issuance`, `netting` or `remote`.
    pub account: String,
    /// The wallets' category; empty for accounts that belong to no wallet.
    pub category: String,
    /// The sum of the debit balances.
    #[serde(rename = "debit_minor")]
    pub debit: Amount,
    /// The sum of the credit balances.
    #[serde(rename = "credit_minor")]
    pub credit: Amount,
}

/// An entry of a wallet in the ledger from which it is moved in.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImportedEntry {
    /// The value date.
    pub date: Date,
    /// `credit` if money arrived in the wallet, `debit` if it left.
    pub side: Side,
    /// The amount.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// Reference of at most 64 bytes. It is public and permanent.
    #[serde(default)]
    pub reference: String,
}

/// The part of a trial balance to which a close commits: the sums of the debit and of the credit
/// balances, by kind of account and category of the chart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClosingBalances(BTreeMap<(String, String), (Amount, Amount)>);

impl ClosingBalances {
    /// Adds balances of the [kind](crate::journal::Account::name) `account`. An account that
    /// belongs to no wallet has the empty category. Returns `None` if a sum overflows.
    #[must_use]
    pub fn add(
        &mut self,
        (account, category): (&str, &str),
        (debit, credit): (Amount, Amount),
    ) -> Option<()> {
        if (debit, credit) != (Amount::ZERO, Amount::ZERO) {
            let sums = self.0.entry((account.to_owned(), category.to_owned())).or_default();
            *sums = (sums.0.checked_add(debit)?, sums.1.checked_add(credit)?);
        }
        Some(())
    }

    /// Returns the lines in ascending order.
    #[must_use]
    pub fn lines(self) -> Vec<ClosingLine> {
        let line = |((account, category), (debit, credit))| ClosingLine {
            account,
            category,
            debit,
            credit,
        };
        self.0.into_iter().map(line).collect()
    }

    /// Returns the digest of the token, the date and the lines in ascending order.
    #[must_use]
    pub fn digest(&self, token: TokenId, date: Date) -> Hash {
        hash::digest_of(TAG_TRIAL_BALANCE, &(token, date, &self.0))
    }
}

/// Returns the ancestors of a category, the root first, and then the category itself.
pub fn lineage(category: &str) -> impl Iterator<Item = &str> {
    let ends = category.match_indices(CATEGORY_SEPARATOR).map(|(end, _)| end);
    ends.filter_map(|end| category.get(..end)).chain([category])
}

pub(crate) fn check_category(category: &str, field: &'static str) -> FieldResult {
    let is_name =
        |name: &str| !name.is_empty() && name.trim() == name && !name.chars().any(char::is_control);
    let is_valid = category.len() <= CATEGORY_PATH_BYTES_MAX
        && category.split(CATEGORY_SEPARATOR).count() <= CATEGORY_DEPTH_MAX
        && category.split(CATEGORY_SEPARATOR).all(is_name);
    if is_valid { Ok(()) } else { Err((Refusal::InvalidCategory, field)) }
}

/// Checks that `lines` are a trial balance in its canonical form, and that it has this digest.
pub(crate) fn check_closing(
    token: TokenId,
    through: Date,
    lines: &[ClosingLine],
    digest: Hash,
) -> FieldResult {
    let invalid = (Refusal::InvalidTrialBalance, "lines");
    let mut balances = ClosingBalances::default();
    let (mut debits, mut credits) = (Amount::ZERO, Amount::ZERO);
    for ClosingLine { account, category, debit, credit } in lines {
        match account.as_str() {
            "balance" | "reserved" => check_category(category, "lines")?,
            "issuance" | "netting" | "remote" if category.is_empty() => {}
            _ => return Err(invalid),
        }
        balances.add((account, category), (*debit, *credit)).ok_or(invalid)?;
        debits = debits.checked_add(*debit).ok_or(invalid)?;
        credits = credits.checked_add(*credit).ok_or(invalid)?;
    }
    if balances.digest(token, through) != digest {
        return Err((Refusal::InvalidTrialBalance, "trial_balance"));
    }
    if debits == credits && balances.lines() == lines { Ok(()) } else { Err(invalid) }
}

pub(crate) fn check_time_zone(rule: &str) -> FieldResult {
    parse_time_zone(rule).map(drop).ok_or((Refusal::InvalidTimeZone, "time_zone"))
}

pub(crate) fn check_imported(entries: &[ImportedEntry]) -> ValidationResult {
    if !(1..=IMPORTED_ENTRIES_MAX).contains(&entries.len()) {
        return Err(ValidationError::new(Refusal::InvalidImport, "entries"));
    }
    check_each(entries, "entries", |entry| {
        check_positive(&entry.amount).and_then(|()| check_reference(&entry.reference))
    })
}

impl RowKey {
    /// Returns the key of a category. The keys of one token's chart are adjacent.
    #[must_use]
    pub fn category(token: TokenId, category: &str) -> Self {
        let digest = hash::digest(TAG_ITEM, &[b"category", category.as_bytes()]);
        Self::padded([&token.0.to_be_bytes(), &first_16(digest)])
    }

    /// Returns the key of a close. The keys of one token's closes are in order of their dates.
    #[must_use]
    pub fn close(token: TokenId, through: Date) -> Self {
        Self::padded([&token.0.to_be_bytes(), &through.number().to_be_bytes()])
    }

    /// Returns the least and the greatest key that start with a token.
    #[must_use]
    pub fn range_of_token(token: TokenId) -> (Self, Self) {
        (Self::token(token), Self::padded([&token.0.to_be_bytes(), &[u8::MAX; 27]]))
    }
}
