//! The books in the API: the chart, the trial balance and accruals.

mod categories;
mod trial_balance;

pub use categories::{Categories, Category, LabelCutoff, Lookup};
pub use trial_balance::{Cutoff, TrialSums};

use crate::journal::AccountKind;
use crate::{TokenRef, schema};
use kanjo_types::books::{ClosingBalances, ClosingLine, lineage};
use kanjo_types::interest::{DayCount, InterestPeriod, InterestTerms, Rounding};
use kanjo_types::journal::Side;
use kanjo_types::{ActionId, Amount, Date, Hash, SignedAmount, TokenId, WalletId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The books of a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BooksView {
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Token symbol.
    #[schema(examples("JPY"))]
    pub symbol: String,
    /// The POSIX TZ rule that decides when a day ends.
    #[schema(examples("JST-9"))]
    pub time_zone: String,
    /// The present date in that time zone.
    #[schema(value_type = schema::Date)]
    pub today: Date,
    /// The category of the wallets that are not classified.
    #[schema(examples("liabilities:customers"))]
    pub default_category: String,
    /// The last date of the last closed period.
    #[schema(value_type = Option<schema::Date>)]
    pub closed_through: Option<Date>,
    /// The chart, each parent before its children.
    pub categories: Vec<CategoryView>,
    /// The last 1,000 closes, newest first.
    pub closes: Vec<CloseView>,
}

/// A category of the chart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CategoryView {
    /// The category with all its levels.
    #[schema(examples("assets:loans"))]
    pub category: String,
    /// The side on which its balances normally are.
    #[schema(value_type = schema::Side)]
    pub normal_side: Side,
}

/// The close of a period.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CloseView {
    /// The last date of the period.
    #[schema(value_type = schema::Date)]
    pub through: Date,
    /// The digest of the trial balance as of that date.
    #[schema(value_type = schema::Hash)]
    pub trial_balance: Hash,
    /// The action that closed it.
    #[schema(value_type = schema::ActionId)]
    pub action: ActionId,
    /// Height of the block in which it was closed.
    pub height: u64,
}

/// What a trial balance is asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct TrialBalanceQuery {
    /// The token.
    #[serde(default)]
    pub token: TokenRef,
    /// The last value date that counts.
    pub date: Option<Date>,
    /// The IANA time zone of that date, for a token without books.
    pub time_zone: Option<String>,
    /// The last block that counts.
    pub height: Option<u64>,
}

/// The balances of all accounts of one token as of a date or a height, summed by category.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrialBalance {
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Token symbol.
    #[schema(examples("JPY"))]
    pub symbol: String,
    /// Decimal places of the token.
    pub decimals: u8,
    /// The entries up to this value date count; null if all do.
    #[schema(value_type = Option<schema::Date>)]
    pub date: Option<Date>,
    /// Whether `date` had ended by the block at `height`, so that only back-dating can change the
    /// balances.
    pub is_over: bool,
    /// The entries up to the end of the block at this height count.
    pub height: u64,
    /// Time of that block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The lines, by account and then by category.
    pub lines: Vec<TrialBalanceLine>,
    /// The categories with their descendants' balances, each parent before its children.
    pub categories: Vec<CategoryTotal>,
    /// The digest to which the close of a period ending on `date` commits; null without a date or
    /// without books. It does not cover the division by `label`.
    #[schema(value_type = Option<schema::Hash>)]
    pub digest: Option<Hash>,
    /// The digest to which such a close has committed; null if there is none. If the two differ,
    /// the accountant has signed a wrong trial balance.
    #[schema(value_type = Option<schema::Hash>)]
    pub closed_with: Option<Hash>,
    /// Whether the lines are those that the close has recorded, because the blocks from which the
    /// node would compute them are pruned. They then have no `label`, and `accounts` is 0.
    pub is_from_close: bool,
    /// The sum of the debit balances.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "total_debit_minor")]
    pub total_debit: Amount,
    /// The sum of the credit balances, which equals `total_debit`.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "total_credit_minor")]
    pub total_credit: Amount,
}

/// The accounts of one kind and category.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrialBalanceLine {
    /// The kind of the accounts.
    pub account: AccountKind,
    /// The wallets' category in the chart. Without books, it is that of their labels, or else of
    /// their owners' labels; null if neither has one.
    #[schema(examples("customer"))]
    pub category: Option<String>,
    /// For wallets that the books have not classified, the category of their labels, or else of
    /// their owners' labels.
    pub label: Option<String>,
    /// The number of accounts whose balance is not zero.
    pub accounts: u64,
    /// The sum of the debit balances: assets, expenses and overdrafts, or the supply for
    /// `issuance`.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "debit_minor")]
    pub debit: Amount,
    /// The sum of the credit balances: the money that the accounts hold.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "credit_minor")]
    pub credit: Amount,
}

/// The balances of a category and all its descendants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CategoryTotal {
    /// The category with all its levels.
    #[schema(examples("assets:loans"))]
    pub category: String,
    /// Its normal side; `credit` without books.
    #[schema(value_type = schema::Side)]
    pub normal_side: Side,
    /// The sum of the debit balances.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "debit_minor")]
    pub debit: Amount,
    /// The sum of the credit balances.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "credit_minor")]
    pub credit: Amount,
    /// Their difference, which is positive on the normal side.
    #[schema(value_type = schema::SignedAmount)]
    #[serde(rename = "balance_minor")]
    pub balance: SignedAmount,
}

/// Sums lines for each category and ancestor, each parent before its children. Returns `None` if a
/// sum overflows.
#[must_use]
pub fn roll_up(
    lines: &[TrialBalanceLine],
    normal_side: impl Fn(&str) -> Side,
) -> Option<Vec<CategoryTotal>> {
    let mut sums = BTreeMap::<Vec<&str>, (Amount, Amount)>::new();
    for line in lines {
        for category in line.category.iter().flat_map(|it| lineage(it)) {
            let sum = sums.entry(lineage(category).collect()).or_default();
            *sum = (sum.0.checked_add(line.debit)?, sum.1.checked_add(line.credit)?);
        }
    }
    let total = |(lineage, (debit, credit)): (Vec<&str>, (Amount, Amount))| {
        let category = *lineage.last()?;
        let normal_side = normal_side(category);
        let balance = SignedAmount::between(debit.0, credit.0);
        let balance = if normal_side == Side::Debit { balance.negated() } else { balance };
        Some(CategoryTotal { category: category.to_owned(), normal_side, debit, credit, balance })
    };
    sums.into_iter().map(total).collect()
}

/// Returns the part of these lines that a close records, or `None` if a sum overflows.
#[must_use]
pub fn closing_balances(lines: &[TrialBalanceLine]) -> Option<ClosingBalances> {
    let mut balances = ClosingBalances::default();
    for line in lines {
        let category = line.category.as_deref().unwrap_or_default();
        balances.add((line.account.name(), category), (line.debit, line.credit))?;
    }
    Some(balances)
}

/// Returns the trial balance that a close has recorded.
#[must_use]
pub fn closed_lines(lines: &[ClosingLine]) -> Vec<TrialBalanceLine> {
    use AccountKind::{Balance, Issuance, Netting, Remote, Reserved};
    let of_kind = |account: AccountKind| {
        lines.iter().filter(move |it| it.account == account.name()).map(move |it| {
            TrialBalanceLine {
                account,
                category: Some(it.category.clone()).filter(|it| !it.is_empty()),
                label: None,
                accounts: 0,
                debit: it.debit,
                credit: it.credit,
            }
        })
    };
    [Balance, Reserved, Issuance, Netting, Remote].into_iter().flat_map(of_kind).collect()
}

/// What interest is to be computed for.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct AccrualQuery {
    /// The token.
    #[serde(default)]
    pub token: TokenRef,
    /// The wallets, separated by commas.
    pub wallets: Option<String>,
    /// Instead of `wallets`: all that are in this category or below it on the last day.
    pub category: Option<String>,
    /// The side whose balances bear interest; by default credit.
    pub side: Option<Side>,
    /// The first day.
    pub from: Date,
    /// The last day.
    pub to: Date,
    /// Annual rate, in parts per million.
    pub rate_ppm: u32,
    /// The day count.
    pub day_count: DayCount,
    /// The rounding rule.
    pub rounding: Rounding,
    /// The previous page's `next_cursor`.
    pub cursor: Option<String>,
}

impl AccrualQuery {
    /// Returns the period, rate, day count and rounding rule.
    #[must_use]
    pub fn terms(&self) -> InterestTerms {
        let Self { from: first, to: last, rate_ppm, day_count, rounding, .. } = *self;
        InterestTerms { period: InterestPeriod { first, last }, rate_ppm, day_count, rounding }
    }
}

/// The interest on the end-of-day balances of some wallets. Each accrual and the other members are
/// the fields of a `pay_interest` operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccrualPage {
    /// Token id.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// The side whose balances bear the interest.
    #[schema(value_type = schema::Side)]
    pub side: Side,
    /// The period, rate, day count and rounding rule.
    #[schema(value_type = schema::InterestTerms)]
    pub terms: InterestTerms,
    /// The height at which it was computed. Paying a page with a value date makes this height out
    /// of date, so fetch the next page afterwards.
    pub height: u64,
    /// The wallets. A page of a category can be short or empty although more follow.
    pub accruals: Vec<Accrual>,
    /// Pass as `cursor` to get the next page of a category; null on the last page.
    pub next_cursor: Option<String>,
}

/// The interest on one wallet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Accrual {
    /// The wallet.
    #[schema(value_type = schema::WalletId)]
    pub wallet: WalletId,
    /// The interest for the whole period, which can be zero.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The last day for which interest on this side was already paid. If that is in the period or
    /// after it, the ledger refuses to pay it.
    #[schema(value_type = Option<schema::Date>)]
    pub accrued_through: Option<Date>,
    /// Whether the last interest that was paid had exactly the requested period and terms.
    pub is_booked: bool,
}
