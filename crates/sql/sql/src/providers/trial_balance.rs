//! The table `kanjo.trial_balance`: the balances of all accounts, summed by token, kind of account
//! and category. It has the lines of `GET /v1/trial-balance`.

use super::cursor::{KeyScan, batched};
use super::names::LEDGER_SCHEMA;
use super::read_rows::token_unit;
use super::rows::{TokenCache, token_of};
use super::scope::{Scope, SnapshotRows, scope_of};
use super::values::{Kind, Value, check_read_only, read_columns, table_schema};
use crate::error::{Result, SqlError, code};
use kanjo_api::journal::AccountKind;
use kanjo_auth::policy::Rows as _;
use kanjo_mvcc::{Content, Version};
use kanjo_sql_engine::catalog::{self, Cursor, Privilege, ScanRequest, TableSchema};
use kanjo_sql_types::Environment;
use kanjo_types::journal::Balances;
use kanjo_types::label::LabelSubject;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Amount, SignedAmount, TokenId, WalletId};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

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

#[derive(Default)]
struct Lines(BTreeMap<(TokenId, AccountKind, Option<String>), Sums>);

struct Cell<'a> {
    token: TokenId,
    symbol: &'a str,
    decimals: u8,
    account: AccountKind,
    category: Option<String>,
    sums: Sums,
}

/// A column's name, kind, nullability and accessor.
type Column = (&'static str, Kind, bool, fn(&Cell<'_>) -> Value);

const COLUMNS: &[Column] = &[
    ("token", Kind::Bigint, false, |it| Value::Bigint(it.token.0.into())),
    ("symbol", Kind::Text, false, |it| Value::text(it.symbol)),
    ("account", Kind::Text, false, |it| Value::text(it.account.name())),
    ("category", Kind::Text, true, |it| Value::option(it.category.as_ref(), Value::text)),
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

/// Returns the current category of a wallet, or else that of its owner.
fn category_of(scope: &Scope, wallet: WalletId) -> Option<String> {
    let rows = Some(SnapshotRows(&scope.snapshot)).filter(|it| it.0.rows(Table::Labels) > 0)?;
    let of = |subject| match rows.record(Table::Labels, RowKey::label(subject))?.into_owned() {
        Record::Label(label) => label.category,
        _ => None,
    };
    of(LabelSubject::Wallet(wallet)).or_else(|| of(LabelSubject::User(rows.owner(wallet)?)))
}

impl Lines {
    fn add(
        &mut self,
        mut key: (TokenId, AccountKind, Option<String>),
        balance: SignedAmount,
    ) -> Option<()> {
        if balance.is_zero() {
            return Some(());
        }
        if self.0.len() >= LINES_MAX && !self.0.contains_key(&key) {
            key.2 = key.2.map(|_| OTHER_CATEGORIES.to_owned());
        }
        let sums = self.0.entry(key).or_default();
        sums.accounts += 1;
        sums.debit = sums.debit.checked_add(balance.loss())?;
        sums.credit = sums.credit.checked_add(balance.gain())?;
        Some(())
    }

    /// Adds the accounts in a row. Returns `None` if a sum is out of range.
    fn add_row(&mut self, scope: &Scope, key: &RowKey, version: &Version) -> Option<()> {
        match &version.content {
            Content::State(balance, extra) => {
                let extra = extra.as_deref().copied().unwrap_or_default();
                let balances = Balances::new(Amount(u128::from_le_bytes(*balance)), &extra);
                let (token, category) =
                    (token_of(key), category_of(scope, WalletId(*key.0.0.first_chunk()?)));
                self.add(
                    (token, AccountKind::Reserved, category.clone()),
                    balances.reserved.into(),
                )?;
                self.add((token, AccountKind::Balance, category), balances.balance)
            }
            Content::Record(record) => match record.as_ref() {
                Record::Token(it) => self.add(
                    (it.id, AccountKind::Issuance, None),
                    SignedAmount::between(it.issued.0, it.redeemed.0),
                ),
                Record::Netting(it) => {
                    self.add((it.token, AccountKind::Netting, None), it.held.into())
                }
                _ => Some(()),
            },
            _ => Some(()),
        }
    }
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
        let (scope, mut lines) = (Arc::clone(scope_of(env)?), Lines::default());
        let too_large = || SqlError::new(code::OUT_OF_RANGE, "a sum of balances exceeds 128 bits");
        for table in [Table::Tokens, Table::Nettings, Table::WalletStates] {
            let mut scan = KeyScan::new(table, vec![(RowKey::MIN, RowKey::MAX)], false, env);
            while let Some(rows) = scan.next_rows(&scope, self.as_of, env)? {
                env.check_interrupt()?;
                rows.iter()
                    .try_for_each(|(key, it)| lines.add_row(&scope, key, it))
                    .ok_or_else(too_large)?;
            }
        }
        let (mut lines, mut tokens, is_read) =
            (Some(lines.0), TokenCache::new(), request.columns.to_vec());
        Ok(batched(
            move |_| Ok(lines.take()),
            move |((token, account, category), sums), _| {
                let (symbol, decimals) = token_unit(&mut tokens, &scope, token)?;
                let cell = Cell { token, symbol, decimals: *decimals, account, category, sums };
                read_columns(COLUMNS, &is_read, |(.., get)| Ok(get(&cell))).map(Some)
            },
        ))
    }
}
