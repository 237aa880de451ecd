//! Scans of the ledger's tables as a transaction makes them: each is added to the read set, and
//! shows the transaction's own payments.
//!
//! | The scan selects | It is covered by |
//! |---|---|
//! | Keys of a state table or of its history | The condition that those keys are unchanged |
//! | Wallets in `journal` | The same condition on their balances |
//! | Heights up to the snapshot's, or one recorded transaction | Nothing: blocks never change |
//! | Anything else in the log | No condition, so the commit is refused |
//!
//! # Invariant
//! A table or index that this module does not know falls under the last rule.

use super::cursor::batched;
use super::keys::{self, Range};
use super::log_index::{self, Key};
use super::log_scan::heights;
use super::own_payments;
use super::read_rows::StateTable;
use super::rows::{RowTable, WALLET_AND_TOKEN};
use super::scope::{Scope, scope_of};
use crate::error::{Result, SqlResultExt as _};
use kanjo_mvcc::ScanOptions;
use kanjo_sql_engine::catalog::{
    self, Cursor, IndexScan, Privilege, RowLock, RowSearch, ScanRequest, TableSchema,
};
use kanjo_sql_types::{Datum, Environment};
use kanjo_types::TokenId;
use kanjo_types::record::{RowKey, Table};
use std::ops::Bound;
use std::sync::Arc;

/// The columns of `tokens` that no operation changes.
const CONSTANT_TOKEN_COLUMNS: [&str; 3] = ["id", "symbol", "decimals"];

/// One of the ledger's tables in the present.
pub(super) struct TrackedTable {
    table: Arc<dyn catalog::Table>,
    /// The state table that it shows, or whose history it shows.
    state: Option<&'static RowTable>,
    is_history: bool,
}

/// What a scan's result depends on.
enum Dependence {
    /// Only blocks up to the snapshot's height.
    Past,
    /// One transaction, which may not be recorded yet.
    Transaction,
    /// The rows in some key ranges.
    Rows(Table, Vec<Range>),
    /// Only which tokens exist.
    NewTokens,
    Log,
}

impl TrackedTable {
    /// Wraps the table `kanjo.name` or, with `is_history`, `kanjo_history.name`.
    pub(super) fn new(table: Arc<dyn catalog::Table>, name: &str, is_history: bool) -> Self {
        Self { table, state: StateTable::named(name, None).map(|it| it.definition), is_history }
    }

    fn dependence(&self, request: &ScanRequest<'_>, scope: &Scope) -> Dependence {
        let schema = self.table.schema();
        let searched = request.index.as_ref().and_then(|scan| {
            let column = schema.columns.get(*schema.indexes.get(scan.index)?.columns.first()?)?;
            Some((column.name.as_str(), scan.ranges.as_slice()))
        });
        let is_past = |ranges| {
            heights(Some(ranges), u64::MAX).iter().all(|(_, to)| *to <= scope.snapshot.height())
        };
        let is_logged = self.state.is_none() || self.is_history;
        match (self.state, searched) {
            (_, Some(("height", ranges))) if is_logged && is_past(ranges) => Dependence::Past,
            (Some(state), _) => {
                let is_key = |column| match state.key.first() {
                    Some(part) => part.column == column,
                    None => state.table == Table::ExternalIds && column == "external_id",
                };
                let by_key = searched.filter(|(column, _)| is_key(*column));
                let mut read =
                    schema.columns.iter().zip(request.columns).filter(|(_, is_read)| **is_read);
                let is_constant = state.table == Table::Tokens
                    && !self.is_history
                    && read
                        .all(|(column, _)| CONSTANT_TOKEN_COLUMNS.contains(&column.name.as_str()));
                match is_constant {
                    true => Dependence::NewTokens,
                    false => Dependence::Rows(state.table, state.key_ranges(by_key.map(|it| it.1))),
                }
            }
            (None, _) => {
                let conditions = request.index.iter().flat_map(|scan| &scan.conditions);
                let mut known = conditions.filter_map(|it| log_dependence(schema, it));
                known.next().unwrap_or(Dependence::Log)
            }
        }
    }
}

/// Returns what the rows of a log table depend on that meet one of these alternatives, unless that
/// is the whole log.
fn log_dependence(schema: &TableSchema, alternatives: &[IndexScan]) -> Option<Dependence> {
    if log_index::transactions(schema, alternatives).is_some_and(|ids| ids.len() == 1) {
        return Some(Dependence::Transaction);
    }
    let is_wallet = |scan| Key::of(schema, scan) == Some(Key::Wallet);
    (schema.name == "journal" && alternatives.iter().all(is_wallet)).then(|| {
        let ranges = alternatives.iter().flat_map(|scan| &scan.ranges);
        let ranges = ranges.filter_map(|it| keys::range(WALLET_AND_TOKEN, it));
        Dependence::Rows(Table::WalletStates, ranges.collect())
    })
}

/// Returns the keys of the tokens that do not exist yet.
fn future_tokens(scope: &Scope) -> Result<Range> {
    let (all, options) =
        (Bound::Unbounded, ScanOptions { is_reversed: true, skips_deleted: false });
    let (last, _) = scope.snapshot.scan_with(Table::Tokens, all, RowKey::MIN, 1, options).sql()?;
    let last = last.first().and_then(|(key, _)| key.0.0.first_chunk().copied());
    let next = last.map_or(0, |last| u32::from_be_bytes(last).saturating_add(1));
    Ok((RowKey::token(TokenId(next)), RowKey::token(TokenId(u32::MAX))))
}

impl catalog::Table for TrackedTable {
    fn schema(&self) -> &TableSchema {
        self.table.schema()
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        self.table.check_privilege(privilege)
    }

    fn estimate_rows(&self, env: &dyn Environment) -> u64 {
        self.table.estimate_rows(env)
    }

    fn is_scan_cheaper(&self, env: &dyn Environment) -> bool {
        self.table.is_scan_cheaper(env)
    }

    fn for_search(
        &self,
        search: RowSearch,
        env: &dyn Environment,
    ) -> Result<Option<Arc<dyn catalog::Table>>> {
        let table = self.table.for_search(search, env)?;
        Ok(table.map(|table| Arc::new(Self { table, ..*self }) as _))
    }

    fn lock_row(&self, key: &[Datum], lock: RowLock, env: &dyn Environment) -> Result<bool> {
        self.table.lock_row(key, lock, env)
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let (scope, name) = (scope_of(env)?, self.table.schema().name.as_str());
        let Some(reads) = scope.reads.clone() else { return self.table.scan(request, env) };
        match self.dependence(&request, scope) {
            Dependence::Past => {}
            Dependence::Transaction => {
                let (mut rows, name) = (self.table.scan(request, env)?, name.to_owned());
                let mut is_recorded = false;
                let fill = move |env: &dyn Environment| {
                    let row = rows.next_row(env)?;
                    is_recorded |= row.is_some();
                    if !is_recorded {
                        reads.lock().ledger.refuse_log(&name);
                    }
                    Ok(row.map(|row| [row]))
                };
                return Ok(batched(fill, |row, _| Ok(Some(row))));
            }
            Dependence::NewTokens => {
                own_payments::check_no_new_tokens(scope)?;
                let future = future_tokens(scope)?;
                reads.lock().ledger.add(Table::Tokens, name, &[future]);
            }
            Dependence::Rows(table, ranges) => {
                reads.lock().ledger.add(table, name, &ranges);
                let balances =
                    self.state.filter(|_| table == Table::WalletStates && !self.is_history);
                if let Some(balances) = balances.filter(|_| scope.writes.payments() > 0) {
                    return own_payments::scan(&*self.table, balances, &ranges, request, env);
                }
                own_payments::check_unaffected(scope, Some(table), name)?;
            }
            Dependence::Log => {
                own_payments::check_unaffected(scope, None, name)?;
                reads.lock().ledger.refuse_log(name);
            }
        }
        self.table.scan(request, env)
    }
}
