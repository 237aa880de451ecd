//! The table `kanjo.journal`: the debit and the credit of every posting in the block log.

use super::cursor::batched;
use super::log_index::{PaymentFilter, as_log};
use super::log_scan::{self, LogScan};
use super::names::LEDGER_SCHEMA;
use super::payments::{LogHistory, ScheduleOrigins, stored};
use super::read_rows::{ZoneCache, token_unit};
use super::rows::TokenCache;
use super::scope::{Scope, scope_of};
use super::values::{Kind, Value, check_read_only, read_columns, table_schema};
use crate::error::{Result, SqlError, code};
use jiff::tz::TimeZone;
use kanjo_api::journal::{PaymentLabel, booked_after, is_booked};
use kanjo_api::payments::{StoredTransaction, posting_labels};
use kanjo_sql_engine::catalog::{self, Cursor, Privilege, ScanRequest, TableSchema};
use kanjo_sql_types::Environment;
use kanjo_types::journal::{JournalLine, block_lines, entry_lines};
use kanjo_types::stored::Block;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

/// The data from which the columns of one row are computed.
pub struct Cell<'a> {
    pub line: &'a JournalLine,
    pub label: Option<&'a PaymentLabel>,
    pub symbol: &'a str,
    pub decimals: u8,
    pub zone: &'a TimeZone,
}

impl Cell<'_> {
    fn balance(&self, decimals: u8) -> Value {
        Value::option(self.line.after, |after| Value::Signed(after.balance, decimals))
    }

    fn reserved(&self, decimals: u8) -> Value {
        Value::option(self.line.after, |after| Value::Display(after.reserved.0, decimals))
    }

    fn booked(&self, decimals: u8) -> Value {
        Value::option(booked_after(self.line), |booked| Value::Signed(booked, decimals))
    }

    fn label(&self, field: fn(&PaymentLabel) -> &Option<String>) -> Value {
        Value::option(self.label.and_then(|label| field(label).as_ref()), Value::text)
    }
}

/// A column's name, kind, nullability and accessor.
type Column = (&'static str, Kind, bool, fn(&Cell<'_>) -> Value);

/// The columns of the table `journal`.
pub const COLUMNS: &[Column] = &[
    ("height", Kind::Bigint, false, |it| Value::Bigint(it.line.height)),
    ("position", Kind::Bigint, false, |it| Value::Bigint(it.line.position.into())),
    ("posting", Kind::Bigint, false, |it| Value::Bigint(it.line.number.into())),
    ("direction", Kind::Text, false, |it| Value::text(it.line.side.name())),
    ("time", Kind::Time, false, |it| Value::Time(it.line.time_ms)),
    ("value_date", Kind::Date, false, |it| Value::Date(it.line.value_date(it.zone))),
    ("transaction_id", Kind::Text, true, |it| {
        Value::option((it.line.height > 0).then_some(it.line.transaction), Value::text)
    }),
    ("operation", Kind::Bigint, false, |it| Value::Bigint(it.line.posting.operation.into())),
    ("kind", Kind::Text, false, |it| Value::text(it.line.posting.kind.name())),
    ("wallet", Kind::Text, true, |it| Value::option(it.line.account().wallet(), Value::text)),
    ("account", Kind::Text, false, |it| Value::text(it.line.account().name())),
    ("counterparty", Kind::Text, false, |it| Value::text(it.line.counterparty())),
    ("counterparty_token", Kind::Bigint, true, |it| {
        Value::option(it.line.counterparty().other_token(), Value::token)
    }),
    ("token", Kind::Bigint, false, |it| Value::Bigint(it.line.posting.token.0.into())),
    ("symbol", Kind::Text, false, |it| Value::text(it.symbol)),
    ("amount_minor", Kind::Units, false, |it| Value::units(it.line.posting.amount)),
    ("change_minor", Kind::Units, false, |it| Value::Signed(it.line.change(), 0)),
    ("balance_minor", Kind::Units, true, |it| it.balance(0)),
    ("reserved_minor", Kind::Units, true, |it| it.reserved(0)),
    ("is_booked", Kind::Boolean, false, |it| Value::Boolean(is_booked(&it.line.posting))),
    ("booked_minor", Kind::Units, true, |it| it.booked(0)),
    ("display_amount", Kind::Display, false, |it| {
        Value::Display(it.line.posting.amount.0, it.decimals)
    }),
    ("display_change", Kind::Display, false, |it| Value::Signed(it.line.change(), it.decimals)),
    ("display_balance", Kind::Display, true, |it| it.balance(it.decimals)),
    ("display_reserved", Kind::Display, true, |it| it.reserved(it.decimals)),
    ("display_booked", Kind::Display, true, |it| it.booked(it.decimals)),
    ("reference", Kind::Text, false, |it| Value::text(&it.line.posting.reference)),
    ("item", Kind::Text, true, |it| Value::option(it.line.posting.item, Value::text)),
    ("payment_id", Kind::Text, true, |it| Value::option(it.line.payment(), Value::text)),
    ("refunded_payment", Kind::Text, true, |it| {
        Value::option(it.line.refunded_payment(), Value::text)
    }),
    ("namespace", Kind::Text, true, |it| {
        Value::option(it.label, |label| Value::text(label.namespace))
    }),
    ("external_id", Kind::Text, true, |it| it.label(|label| &label.external_id)),
    ("category", Kind::Text, true, |it| it.label(|label| &label.category)),
    ("metadata", Kind::Jsonb, true, |it| {
        Value::option(it.label, |label| Value::metadata(&label.metadata))
    }),
];
/// The number of columns at the end of [`COLUMNS`] that need the transaction's labels.
const LABEL_COLUMNS: usize = 4;

static SCHEMA: LazyLock<TableSchema> = LazyLock::new(|| {
    let columns = COLUMNS.iter().map(|(name, kind, nullable, _)| kind.column(name, *nullable));
    as_log(
        table_schema(LEDGER_SCHEMA, "journal", columns.collect()),
        &["height", "position", "posting"],
    )
});

/// The journal, up to the snapshot's height or an earlier one.
pub(super) struct JournalTable {
    pub as_of: Option<u64>,
}

/// Returns the lines of the transaction at `position`, or else those of the whole block.
fn lines(block: &Block, position: Option<usize>) -> Result<Vec<JournalLine>> {
    let entry = position.and_then(|position| block.entries.get(position));
    let lines = entry.map_or_else(|| block_lines(block), entry_lines);
    lines.map_err(|error| SqlError::new(code::IO, error.to_string()))
}

/// Converts lines to rows, with the symbols and decimals that it has seen, and the latest
/// transaction whose labels were read.
struct RowReader {
    scope: Arc<Scope>,
    is_read: Vec<bool>,
    tokens: TokenCache,
    zones: ZoneCache,
    origins: ScheduleOrigins,
    transaction: Option<Arc<StoredTransaction>>,
}

impl RowReader {
    fn label(
        &mut self,
        block: &Block,
        line: &JournalLine,
        env: &dyn Environment,
    ) -> Result<Option<Arc<PaymentLabel>>> {
        if line.height == 0
            || !self.is_read.iter().rev().take(LABEL_COLUMNS).any(|is_read| *is_read)
        {
            return Ok(None);
        }
        let it = match self.transaction.take().filter(|it| it.entry.record.id == line.transaction) {
            Some(it) => it,
            None => stored(block, line.position as usize)?,
        };
        let (it, mut history) =
            (self.transaction.insert(it), LogHistory::new(&self.scope, env, &mut self.origins));
        let mut labels =
            posting_labels(&mut history, &it.entry, &it.body, &it.postings, &[line.number])?;
        Ok(labels.remove(&line.number).and_then(|it| it.label))
    }

    fn row(
        &mut self,
        block: &Block,
        line: &JournalLine,
        env: &dyn Environment,
    ) -> Result<catalog::Row> {
        let label = self.label(block, line, env)?;
        let (symbol, decimals) = token_unit(&mut self.tokens, &self.scope, line.posting.token)?;
        let zone = self.zones.of(&self.scope, line.posting.token)?;
        let cell = Cell { line, label: label.as_deref(), symbol, decimals: *decimals, zone };
        read_columns(COLUMNS, &self.is_read, |(.., get)| Ok(get(&cell)))
    }
}

impl catalog::Table for JournalTable {
    fn schema(&self) -> &TableSchema {
        &SCHEMA
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        check_read_only(&SCHEMA, privilege)
    }

    fn estimate_rows(&self, env: &dyn Environment) -> u64 {
        log_scan::estimate_rows(env)
    }

    fn is_scan_cheaper(&self, env: &dyn Environment) -> bool {
        log_scan::is_scan_cheaper(env)
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let scope = Arc::clone(scope_of(env)?);
        let mut blocks = LogScan::new(&SCHEMA, request.index.as_ref(), self.as_of, &scope, env)?;
        let filter = PaymentFilter::new(&SCHEMA, request.index.as_ref());
        let (is_read, tokens) = (request.columns.to_vec(), BTreeMap::new());
        let mut reader = RowReader {
            scope: Arc::clone(&scope),
            is_read,
            tokens,
            zones: ZoneCache::default(),
            origins: ScheduleOrigins::new(),
            transaction: None,
        };
        let fill = move |env: &dyn Environment| {
            let Some(block) = blocks.next(&scope, env)? else { return Ok(None) };
            let mut lines = lines(&block, None)?;
            lines.retain(|JournalLine { posting: it, .. }| {
                filter.admits(it.from.party(), it.to.party(), &it.reference)
            });
            Ok(Some(blocks.in_order(lines).into_iter().zip(std::iter::repeat(block))))
        };
        Ok(batched(fill, move |(line, block): (JournalLine, Arc<Block>), env| {
            reader.row(&block, &line, env).map(Some)
        }))
    }
}
