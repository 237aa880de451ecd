//! The table `kanjo.trial_balance` and the function `kanjo.trial_balance(date)`: the balances of
//! all accounts, summed by token, kind of account and category. They have the lines of
//! `GET /v1/trial-balance`.
//!
//! Nothing is dated into the future, so the balances of a date are the later ones less the entries
//! with later value dates, all of which are in the blocks after that date.

use super::cursor::{KeyScan, batched};
use super::log_scan::{BlockScan, first_height_from};
use super::names::LEDGER_SCHEMA;
use super::read_rows::{ZoneCache, books_of, token_unit};
use super::rows::{TokenCache, token_of};
use super::scope::{Scope, SnapshotRows, scope_of};
use super::values::{Kind, Value, check_read_only, ledger_date, read_columns, table_schema};
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use kanjo_api::history::rows_at;
use kanjo_api::journal::AccountKind;
use kanjo_auth::policy::Rows as _;
use kanjo_mvcc::{Content, Version};
use kanjo_sql_engine::catalog::{self, Cursor, Privilege, Row, ScanRequest, TableSchema};
use kanjo_sql_types::function::{Body, Call, Function, Param, RowSet};
use kanjo_sql_types::{Environment, Type};
use kanjo_types::journal::{Account, Balances, block_lines};
use kanjo_types::label::LabelSubject;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, Date, SignedAmount, TokenId, WalletId};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Number of lines beyond which further categories share one. Users choose categories, so there is
/// no other bound on them.
const LINES_MAX: usize = 50_000;
const OTHER_CATEGORIES: &str = "(other)";

/// The sums of the accounts of one token, kind and category.
#[derive(Default)]
struct Sums {
    accounts: u64,
    debit: u128,
    credit: u128,
}

/// The category of a line, and that of its wallets' labels if the books have not classified them.
type Category = (Option<String>, Option<String>);

struct Cell<'a> {
    token: TokenId,
    symbol: &'a str,
    decimals: u8,
    account: AccountKind,
    category: Category,
    sums: Sums,
}

/// A column's name, kind, nullability and accessor.
type Column = (&'static str, Kind, bool, fn(&Cell<'_>) -> Value);

const COLUMNS: &[Column] = &[
    ("token", Kind::Bigint, false, |it| Value::Bigint(it.token.0.into())),
    ("symbol", Kind::Text, false, |it| Value::text(it.symbol)),
    ("account", Kind::Text, false, |it| Value::text(it.account.name())),
    ("category", Kind::Text, true, |it| Value::option(it.category.0.as_ref(), Value::text)),
    ("label", Kind::Text, true, |it| Value::option(it.category.1.as_ref(), Value::text)),
    ("accounts", Kind::Bigint, false, |it| Value::Bigint(it.sums.accounts)),
    ("debit", Kind::Units, false, |it| Value::Number(it.sums.debit)),
    ("credit", Kind::Units, false, |it| Value::Number(it.sums.credit)),
    ("display_debit", Kind::Display, false, |it| Value::Display(it.sums.debit, it.decimals)),
    ("display_credit", Kind::Display, false, |it| Value::Display(it.sums.credit, it.decimals)),
];

static SCHEMA: LazyLock<TableSchema> = LazyLock::new(|| {
    let columns = COLUMNS.iter().map(|(name, kind, nullable, _)| kind.column(name, *nullable));
    table_schema(LEDGER_SCHEMA, "trial_balance", columns.collect())
});

fn too_large() -> SqlError {
    SqlError::new(code::OUT_OF_RANGE, "a sum of balances exceeds 128 bits")
}

/// An account: its token, its kind, and the id of its wallet or netting.
type AccountKey = (TokenId, AccountKind, [u8; 16]);

fn key_of(token: TokenId, account: Account) -> AccountKey {
    match account {
        Account::Balance(id) | Account::Reserved(id) => (token, account.into(), id.0),
        Account::Netting(id) => (token, AccountKind::Netting, id.0),
        Account::Clearing => (token, AccountKind::Clearing, [0; 16]),
        Account::Issuance | Account::Interbank { .. } => (token, AccountKind::Issuance, [0; 16]),
    }
}

/// A trial balance in progress.
struct TrialScan<'a> {
    scope: &'a Scope,
    env: &'a dyn Environment,
    /// The last block and the last value date that count.
    height: u64,
    date: Option<Date>,
    /// The first block after the date, for each token.
    after_date: BTreeMap<TokenId, u64>,
    /// The sums of the entries that have later value dates.
    later: BTreeMap<AccountKey, SignedAmount>,
    lines: BTreeMap<(TokenId, AccountKind, Category), Sums>,
}

impl TrialScan<'_> {
    /// Returns the first height up to `height + 1` whose block has at least this time.
    fn first_height_from(&self, time_ms: u64) -> Result<u64> {
        // If pruned blocks may have it, reading them fails.
        let (height, is_exact) = first_height_from(self.scope, time_ms, self.env)?;
        Ok((height - u64::from(!is_exact)).min(self.height + 1))
    }

    /// Sums the entries whose value dates are after `date`.
    fn read_later_entries(&mut self, date: Date) -> Result<()> {
        let (mut zones, mut heights) = (ZoneCache::default(), BTreeMap::new());
        let mut tokens =
            KeyScan::new(Table::Tokens, vec![(RowKey::MIN, RowKey::MAX)], false, self.env);
        while let Some(rows) = tokens.next_rows(self.scope, None, self.env)? {
            for (key, _) in rows {
                let token =
                    TokenId(u32::from_be_bytes(key.0.0.first_chunk().copied().unwrap_or_default()));
                let end_ms = date.end_ms(zones.of(self.scope, token)?);
                let known = heights.get(&end_ms).copied();
                let height = known.map_or_else(|| self.first_height_from(end_ms), Ok)?;
                heights.insert(end_ms, height);
                self.after_date.insert(token, height);
            }
        }
        let first = heights.into_values().min().filter(|first| *first <= self.height);
        let mut blocks =
            BlockScan::new(first.map(|it| (it, self.height)).into_iter().collect(), false);
        while let Some(block) = blocks.next(self.scope, self.env)? {
            self.env.check_interrupt()?;
            for line in block_lines(&block).map_err(|it| SqlError::new(code::IO, it.to_string()))? {
                let token = line.posting.token;
                if line.value_date(zones.of(self.scope, token)?) > date {
                    let sum = self.later.entry(key_of(token, line.account())).or_default();
                    *sum = sum.checked_add(line.change()).ok_or_else(too_large)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the newest version of a row that `counts`, given the height at which it was written.
    fn version_that(
        &self,
        row: (Table, RowKey),
        counts: impl Fn(&Record, u64) -> bool,
    ) -> Result<Option<Record>> {
        let Some(version) = self.scope.snapshot.get(row.0, &row.1).sql()? else { return Ok(None) };
        let Content::Record(newest) = &version.content else { return Ok(None) };
        let stored = |at: Location| {
            let block = self.scope.storage.past.block(at.height, self.env)?;
            let mut rows = rows_at(&block, at.position).iter();
            let found = rows.find(|it| it.record.table_and_key() == Some(row));
            let missing = || SqlError::new(code::IO, format!("block {} lacks a row", at.height));
            found.map(|it| (it.record.clone(), it.previous_at)).ok_or_else(missing)
        };
        let (mut record, mut at, mut previous) = (Record::clone(newest), version.at(), None);
        while !counts(&record, at.height) {
            if record.version() <= 1 {
                return Ok(None);
            }
            self.env.check_interrupt()?;
            at = previous.map_or_else(|| stored(at).map(|it| it.1), Ok)?;
            let earlier = stored(at)?;
            (record, previous) = (earlier.0, Some(earlier.1));
        }
        Ok(Some(record))
    }

    /// Returns the category that a wallet's label had, or else its owner's.
    fn label_of(&self, wallet: WalletId, token: TokenId) -> Result<Option<String>> {
        let before = self.after_date.get(&token).copied().unwrap_or(self.height + 1);
        let of = |subject| -> Result<Option<String>> {
            let row = (Table::Labels, RowKey::label(subject));
            Ok(match self.version_that(row, |_, height| height < before)? {
                Some(Record::Label(label)) => label.category,
                _ => None,
            })
        };
        if self.scope.snapshot.rows(Table::Labels) == 0 {
            return Ok(None);
        }
        match of(LabelSubject::Wallet(wallet))? {
            None => SnapshotRows(&self.scope.snapshot)
                .owner(wallet)
                .map_or(Ok(None), |owner| of(LabelSubject::User(owner))),
            category => Ok(category),
        }
    }

    fn category_of(&self, wallet: WalletId, token: TokenId) -> Result<Category> {
        let Some(books) = books_of(self.scope, token)? else {
            return Ok((self.label_of(wallet, token)?, None));
        };
        let counts = |record: &Record, height| {
            let Record::Classification(it) = record else { return false };
            height <= self.height && self.date.is_none_or(|date| it.since <= date)
        };
        let row = (Table::Classifications, RowKey::wallet_state(wallet, token));
        Ok(match self.version_that(row, counts)? {
            Some(Record::Classification(it)) => (Some(it.category), None),
            _ => (Some(books.default_category), self.label_of(wallet, token)?),
        })
    }

    fn add(&mut self, token: TokenId, account: Account, balance: SignedAmount) -> Result<()> {
        let later = self.later.get(&key_of(token, account)).copied().unwrap_or_default();
        let balance = balance.checked_sub(later).ok_or_else(too_large)?;
        if balance.is_zero() {
            return Ok(());
        }
        let category = account.wallet().map(|it| self.category_of(it, token)).transpose()?;
        let mut key = (token, account.into(), category.unwrap_or_default());
        if self.lines.len() >= LINES_MAX && !self.lines.contains_key(&key) {
            // The chart is bounded, so only labels are merged.
            let (category, label) = &mut key.2;
            let label = if books_of(self.scope, token)?.is_some() { label } else { category };
            *label = label.take().map(|_| OTHER_CATEGORIES.to_owned());
        }
        let sums = self.lines.entry(key).or_default();
        sums.accounts += 1;
        sums.debit = sums.debit.checked_add(balance.loss()).ok_or_else(too_large)?;
        sums.credit = sums.credit.checked_add(balance.gain()).ok_or_else(too_large)?;
        Ok(())
    }

    /// Adds the accounts in a row.
    fn add_row(&mut self, key: &RowKey, version: &Version) -> Result<()> {
        match &version.content {
            Content::State(balance, extra) => {
                let extra = extra.as_deref().copied().unwrap_or_default();
                let balances = Balances::new(Amount(u128::from_le_bytes(*balance)), &extra);
                let wallet = WalletId(key.0.0.first_chunk().copied().unwrap_or_default());
                self.add(token_of(key), Account::Reserved(wallet), balances.reserved.into())?;
                self.add(token_of(key), Account::Balance(wallet), balances.balance)
            }
            Content::Record(record) => match record.as_ref() {
                Record::Token(it) => self.add(
                    it.id,
                    Account::Issuance,
                    SignedAmount::between(it.issued.0, it.redeemed.0),
                ),
                Record::Netting(it) => self.add(it.token, Account::Netting(it.id), it.held.into()),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

/// Returns the rows of the trial balance as of a height and a value date, with the columns that are
/// read.
fn rows(
    env: &dyn Environment,
    (as_of, date): (Option<u64>, Option<Date>),
    is_read: &[bool],
) -> Result<Vec<Row>> {
    let scope = scope_of(env)?;
    let height = as_of.unwrap_or_else(|| scope.snapshot.height());
    let (after_date, later, lines) = Default::default();
    let mut trial = TrialScan { scope, env, height, date, after_date, later, lines };
    date.map(|date| trial.read_later_entries(date)).transpose()?;
    for table in [Table::Tokens, Table::Nettings, Table::WalletStates] {
        let mut scan = KeyScan::new(table, vec![(RowKey::MIN, RowKey::MAX)], false, env);
        while let Some(rows) = scan.next_rows(scope, as_of, env)? {
            env.check_interrupt()?;
            rows.iter().try_for_each(|(key, it)| trial.add_row(key, it))?;
        }
    }
    let mut tokens = TokenCache::new();
    let row = |((token, account, category), sums)| {
        let (symbol, decimals) = token_unit(&mut tokens, scope, token)?;
        let cell = Cell { token, symbol, decimals: *decimals, account, category, sums };
        read_columns(COLUMNS, is_read, |(.., get)| Ok(get(&cell)))
    };
    trial.lines.into_iter().map(row).collect()
}

/// Returns the function for the trial balance as of a value date.
pub(crate) fn functions() -> Vec<Function> {
    const NAME: &str = "kanjo.trial_balance";
    fn as_of_date(call: &Call<'_>) -> Result<RowSet> {
        let scope = scope_of(call.env)?;
        scope.check_reads_ledger(NAME)?;
        super::own_payments::check_unaffected(scope, None, "trial_balance")?;
        scope.reads.iter().for_each(|reads| reads.lock().ledger.refuse_log("trial_balance"));
        let cutoff = (scope.as_of, Some(ledger_date(call.date(0)?)?));
        Ok(Box::new(rows(call.env, cutoff, &[true; COLUMNS.len()])?.into_iter().map(Ok)))
    }
    let column = |(name, kind, ..): &Column| (*name, Param::Of(kind.column(name, true).ty));
    let function = Function::new(NAME, &[Type::DATE], Type::RECORD, Body::Set(as_of_date));
    // No proof covers it, and a verifying client refuses volatile functions.
    vec![function.with_columns(&COLUMNS.iter().map(column).collect::<Vec<_>>()).volatile()]
}

/// The trial balance at the snapshot's height or an earlier one.
pub(super) struct TrialBalanceTable {
    pub as_of: Option<u64>,
}

impl catalog::Table for TrialBalanceTable {
    fn schema(&self) -> &TableSchema {
        &SCHEMA
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        check_read_only(&SCHEMA, privilege)
    }

    fn estimate_rows(&self, env: &dyn Environment) -> u64 {
        scope_of(env).map_or(0, |scope| 4 * scope.snapshot.rows(Table::Tokens) as u64)
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let mut rows = Some(rows(env, (self.as_of, None), request.columns)?);
        Ok(batched(move |_| Ok(rows.take()), |row, _| Ok(Some(row))))
    }
}
