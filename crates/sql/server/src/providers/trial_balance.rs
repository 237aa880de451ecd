//! The table `kanjo.trial_balance` and the function `kanjo.trial_balance(date)`: the balances of
//! all accounts, summed by token, kind of account and category. [`TrialSums`] derives them
//! from the statement's snapshot, as it does from the node's rows for `GET /v1/trial-balance`.

use super::cursor::{KeyScan, batched};
use super::log_scan::{BlockScan, carried_until, first_height_from};
use super::names::LEDGER_SCHEMA;
use super::read_rows::{books_of, token_unit};
use super::rows::TokenCache;
use super::scope::{Scope, SnapshotRows, scope_of};
use super::values::{Kind, Value, check_read_only, ledger_date, read_columns, table_schema};
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use jiff::tz::TimeZone;
use kanjo_api::books::{Cutoff, TrialBalanceLine, TrialSums};
use kanjo_api::keys::split_key;
use kanjo_auth::policy::Rows as _;
use kanjo_mvcc::{Content, Version};
use kanjo_sql_engine::catalog::{self, Cursor, Privilege, Row, ScanRequest, TableSchema};
use kanjo_sql_types::function::{Body, Call, Function, Param, RowSet};
use kanjo_sql_types::{Environment, Type};
use kanjo_types::journal::{Balances, block_lines};
use kanjo_types::record::{Record, RowKey, Table, TokenRecord};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, Date, TokenId, WalletId};
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::{Arc, LazyLock};

struct Cell<'a> {
    token: TokenId,
    symbol: &'a str,
    decimals: u8,
    line: TrialBalanceLine,
}

/// A column's name, kind, nullability and accessor.
type Column = (&'static str, Kind, bool, fn(&Cell<'_>) -> Value);

const COLUMNS: &[Column] = &[
    ("token", Kind::Bigint, false, |it| Value::Bigint(it.token.0.into())),
    ("symbol", Kind::Text, false, |it| Value::text(it.symbol)),
    ("account", Kind::Text, false, |it| Value::text(it.line.account.name())),
    ("category", Kind::Text, true, |it| Value::option(it.line.category.as_ref(), Value::text)),
    ("label", Kind::Text, true, |it| Value::option(it.line.label.as_ref(), Value::text)),
    ("accounts", Kind::Bigint, false, |it| Value::Bigint(it.line.accounts)),
    ("debit_minor", Kind::Units, false, |it| Value::Number(it.line.debit.0)),
    ("credit_minor", Kind::Units, false, |it| Value::Number(it.line.credit.0)),
    ("display_debit", Kind::Display, false, |it| Value::Display(it.line.debit.0, it.decimals)),
    ("display_credit", Kind::Display, false, |it| Value::Display(it.line.credit.0, it.decimals)),
];

static SCHEMA: LazyLock<TableSchema> = LazyLock::new(|| {
    let columns = COLUMNS.iter().map(|(name, kind, nullable, _)| kind.column(name, *nullable));
    table_schema(LEDGER_SCHEMA, "trial_balance", columns.collect())
});

fn too_large() -> SqlError {
    SqlError::new(code::OUT_OF_RANGE, "a sum of balances exceeds 128 bits")
}

/// Returns the newest version of a label or classification, and its location.
fn current(scope: &Scope, table: Table, key: RowKey) -> Result<Option<(Arc<Record>, Location)>> {
    if scope.snapshot.rows(table) == 0 {
        return Ok(None);
    }
    Ok(scope.snapshot.get(table, &key).sql()?.and_then(|version| match &version.content {
        Content::Record(record) => Some((Arc::clone(record), version.at())),
        _ => None,
    }))
}

/// The trial balances of all tokens, in progress.
struct TrialScan<'a> {
    scope: &'a Scope,
    env: &'a dyn Environment,
    /// The last block and the last value date that count.
    height: u64,
    date: Option<Date>,
    /// The node's answers for the ends of the date, which most tokens share.
    first_heights: BTreeMap<u64, (u64, bool)>,
    tokens: BTreeMap<TokenId, TrialSums>,
}

impl TrialScan<'_> {
    fn add_token(&mut self, token: &TokenRecord, at: Location) -> Result<()> {
        let books = books_of(self.scope, token.id)?;
        let zone = books.as_ref().map_or(TimeZone::UTC, |it| it.zone());
        let first_height = |time_ms| match self.first_heights.entry(time_ms) {
            Entry::Occupied(known) => Ok(*known.get()),
            Entry::Vacant(new) => {
                first_height_from(self.scope, time_ms, self.env).map(|it| *new.insert(it))
            }
        };
        let cutoff =
            Cutoff::new(self.height, self.date, zone, carried_until(self.scope)?, first_height)?;
        let mut sums = TrialSums::new(token.id, cutoff, books.map(|it| it.default_category));
        sums.add_supply(token, at);
        self.tokens.insert(token.id, sums);
        Ok(())
    }

    /// Adds the accounts in a row. Tokens must come first.
    fn add_row(&mut self, key: &RowKey, version: &Version) -> Result<()> {
        let scope = self.scope;
        match &version.content {
            Content::State(balance, extra) => {
                let (wallet, token) = split_key(*key);
                let Some(sums) = self.tokens.get_mut(&token) else { return Ok(()) };
                let extra = extra.as_deref().copied().unwrap_or_default();
                let balances = Balances::new(Amount(u128::from_le_bytes(*balance)), &extra);
                let wallet = WalletId(wallet);
                let has_labels = scope.snapshot.rows(Table::Labels) > 0;
                let owner = has_labels.then(|| SnapshotRows(&scope.snapshot).owner(wallet));
                let current = |table, key| current(scope, table, key);
                let category = sums.categories.look_up(wallet, owner.flatten(), current)?;
                sums.add_wallet(wallet, balances, category, version.at());
            }
            Content::Record(record) => match record.as_ref() {
                Record::Token(token) => self.add_token(token, version.at())?,
                Record::Netting(netting) => {
                    if let Some(sums) = self.tokens.get_mut(&netting.token) {
                        sums.add_netting(netting, version.at());
                    }
                }
                Record::Channel(channel) => {
                    if let Some(sums) = self.tokens.get_mut(&channel.token) {
                        sums.add_channel(channel.client, channel.position(), version.at());
                    }
                }
                _ => {}
            },
            Content::User(_) | Content::Wallet(_) => {}
        }
        Ok(())
    }

    /// Undoes the entries whose value dates are after the date. The rows show no later block.
    fn undo_later_entries(&mut self) -> Result<()> {
        let first = self.tokens.values().map(TrialSums::first_undone).min();
        let heights = first.filter(|first| *first <= self.height).map(|first| (first, self.height));
        let mut blocks = BlockScan::new(heights.into_iter().collect(), false);
        while let Some(block) = blocks.next(self.scope, self.env)? {
            self.env.check_interrupt()?;
            for line in block_lines(&block).map_err(|it| SqlError::new(code::IO, it.to_string()))? {
                if let Some(sums) = self.tokens.get_mut(&line.posting.token) {
                    sums.undo(&line);
                }
            }
        }
        Ok(())
    }
}

/// Returns the rows of the trial balance as of a height and a value date, with the columns that are
/// read.
fn rows(
    env: &dyn Environment,
    as_of: Option<u64>,
    date: Option<Date>,
    is_read: &[bool],
) -> Result<Vec<Row>> {
    let scope = scope_of(env)?;
    let mut trial = TrialScan {
        scope,
        env,
        height: as_of.unwrap_or_else(|| scope.snapshot.height()),
        date,
        first_heights: BTreeMap::new(),
        tokens: BTreeMap::new(),
    };
    for table in [Table::Tokens, Table::Nettings, Table::Channels, Table::WalletStates] {
        let mut scan = KeyScan::new(table, vec![(RowKey::MIN, RowKey::MAX)], false, env);
        while let Some(rows) = scan.next_rows(scope, as_of, env)? {
            env.check_interrupt()?;
            rows.iter().try_for_each(|(key, it)| trial.add_row(key, it))?;
        }
    }
    trial.undo_later_entries()?;
    let mut units = TokenCache::new();
    let mut rows = Vec::new();
    for (token, mut sums) in trial.tokens {
        sums.settle(|link| scope.storage.past.version(link, env))?;
        let (symbol, decimals) = token_unit(&mut units, scope, token)?;
        for line in sums.finish().map_err(|_| too_large())? {
            let cell = Cell { token, symbol, decimals: *decimals, line };
            rows.push(read_columns(COLUMNS, is_read, |(.., get)| Ok(get(&cell)))?);
        }
    }
    Ok(rows)
}

/// Returns the function for the trial balance as of a value date.
pub(crate) fn functions() -> Vec<Function> {
    const NAME: &str = "kanjo.trial_balance";
    fn as_of_date(call: &Call<'_>) -> Result<RowSet> {
        let scope = scope_of(call.env)?;
        scope.check_reads_builtin("trial_balance")?;
        super::own_payments::check_unaffected(scope, None, "trial_balance")?;
        scope.reads.iter().for_each(|reads| reads.lock().ledger.refuse_log("trial_balance"));
        let date = ledger_date(call.date(0)?)?;
        let rows = rows(call.env, scope.as_of, Some(date), &[true; COLUMNS.len()])?;
        Ok(Box::new(rows.into_iter().map(Ok)))
    }
    let column = |(name, kind, ..): &Column| (*name, Param::Of(kind.ty()));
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
        let mut rows = Some(rows(env, self.as_of, None, request.columns)?);
        Ok(batched(move |_| Ok(rows.take()), |row, _| Ok(Some(row))))
    }
}
