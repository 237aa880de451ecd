//! The table `kanjo.journal`: the debit and the credit of every posting in the block log.
//!
//! A scan by height reads those blocks, and one by transaction asks the node's index. A scan by
//! wallet follows the versions of the wallet's states back, so it reads only blocks that changed
//! them.

use super::cursor::{KeyScan, batched};
use super::keys::{self, Range};
use super::names::LEDGER_SCHEMA;
use super::payments::{LogHistory, ScheduleOrigins, stored};
use super::read_log::{BlockScan, LOGGED_ROWS, find, heights};
use super::read_rows::{ZoneCache, token_unit};
use super::rows::{TokenCache, WALLET_AND_TOKEN};
use super::scope::{Scope, scope_of};
use super::values::{Kind, Value, check_read_only, index, read_columns, table_schema};
use crate::error::{Result, SqlError, code};
use crate::temporal::{ChainWalker, PendingVersion, rows_of};
use jiff::tz::TimeZone;
use kanjo_api::journal::{OperationLabel, booked_after, is_booked};
use kanjo_api::payments::{StoredTransaction, posting_labels};
use kanjo_sql_engine::catalog::{self, Cursor, Index, Privilege, ScanRequest, TableSchema};
use kanjo_sql_types::Environment;
use kanjo_types::TransactionId;
use kanjo_types::journal::{JournalLine, block_lines, entry_lines};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::Block;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, LazyLock};

/// The positions of the first two indexes. Those on the wallet follow.
const BY_HEIGHT: usize = 0;
const BY_TRANSACTION: usize = 1;

/// The data from which the columns of one row are computed.
struct Cell<'a> {
    line: &'a JournalLine,
    label: Option<&'a OperationLabel>,
    symbol: &'a str,
    decimals: u8,
    zone: &'a TimeZone,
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

    fn label(&self, field: fn(&OperationLabel) -> &Option<String>) -> Value {
        Value::option(self.label.and_then(|label| field(label).as_ref()), Value::text)
    }
}

/// A column's name, kind, nullability and accessor.
type Column = (&'static str, Kind, bool, fn(&Cell<'_>) -> Value);

const COLUMNS: &[Column] = &[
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
    ("amount", Kind::Units, false, |it| Value::units(it.line.posting.amount)),
    ("change", Kind::Units, false, |it| Value::Signed(it.line.change(), 0)),
    ("balance", Kind::Units, true, |it| it.balance(0)),
    ("reserved", Kind::Units, true, |it| it.reserved(0)),
    ("is_booked", Kind::Boolean, false, |it| Value::Boolean(is_booked(&it.line.posting))),
    ("booked", Kind::Units, true, |it| it.booked(0)),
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
    let mut schema = table_schema(LEDGER_SCHEMA, "journal", columns.collect());
    let exact =
        |suffix, columns: &[&str]| Index { has_ranges: false, ..index(&schema, suffix, columns) };
    schema.indexes = vec![
        Index { is_ordered: true, ..index(&schema, "height_idx", &["height"]) },
        exact("id_idx", &["transaction_id"]),
        exact("wallet_idx", &["wallet"]),
        exact("wallet_token_idx", &["wallet", "token"]),
    ];
    schema
});

/// The journal, up to the snapshot's height or an earlier one.
pub(super) struct JournalTable {
    pub as_of: Option<u64>,
}

/// The source of a scan's lines.
enum Source {
    Blocks(BlockScan),
    Transactions(VecDeque<TransactionId>),
    Wallets(ChainWalker),
}

/// Lines of one block.
type Batch = (Arc<Block>, Vec<JournalLine>);

/// Returns the lines of the transaction at `position`, or else those of the whole block.
fn lines(block: &Block, position: Option<usize>) -> Result<Vec<JournalLine>> {
    let entry = position.and_then(|position| block.entries.get(position));
    let lines = entry.map_or_else(|| block_lines(block), entry_lines);
    lines.map_err(|error| SqlError::new(code::IO, error.to_string()))
}

impl Source {
    /// Starts at the current versions of the wallet states in `ranges`.
    fn wallets(ranges: Vec<Range>, scope: &Scope, env: &dyn Environment) -> Result<Self> {
        let mut states = KeyScan::new(Table::WalletStates, ranges, false, env);
        let mut walker = ChainWalker::new(Table::WalletStates);
        while let Some(rows) = states.next_rows(scope, None, env)? {
            env.check_interrupt()?;
            for (key, version) in rows {
                walker.add(version.at(), PendingVersion { key, hash: version.hash, number: 0 });
            }
        }
        Ok(Self::Wallets(walker))
    }

    fn next(&mut self, scope: &Scope, newest: u64, env: &dyn Environment) -> Result<Option<Batch>> {
        match self {
            Self::Blocks(blocks) => blocks
                .next(scope, env)?
                .map(|block| Ok((Arc::clone(&block), lines(&block, None)?)))
                .transpose(),
            Self::Transactions(ids) => {
                while let Some(id) = ids.pop_front() {
                    env.check_interrupt()?;
                    if let Some((block, positions)) = find(scope, id, newest, env)? {
                        return lines(&block, Some(positions.start))
                            .map(|lines| Some((block, lines)));
                    }
                }
                Ok(None)
            }
            Self::Wallets(walker) => {
                let Some(found) = walker.next(&scope.storage.past, env)? else { return Ok(None) };
                let (rows, mut keys) = (rows_of(&found.block, found.at.position), BTreeSet::new());
                for (version, row) in
                    found.versions.iter().filter_map(|(it, at)| Some((*it, rows.get(*at)?)))
                {
                    keys.insert(version.key);
                    walker.add_previous(version, row);
                }
                let mut lines = lines(&found.block, Some(found.at.position as usize))?;
                let key = |line: &JournalLine| {
                    Some(RowKey::wallet_state(line.account().wallet()?, line.posting.token))
                };
                lines.retain(|line| {
                    line.height <= newest && key(line).is_some_and(|key| keys.contains(&key))
                });
                Ok(Some((found.block, lines)))
            }
        }
    }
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
    ) -> Result<Option<Arc<OperationLabel>>> {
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
            posting_labels(&mut history, (&it.entry, &it.body), &it.postings, &[line.number])?;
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

    fn estimate_rows(&self, _: &dyn Environment) -> u64 {
        LOGGED_ROWS
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let scope = Arc::clone(scope_of(env)?);
        let newest = self.as_of.unwrap_or_else(|| scope.snapshot.height());
        let mut source = match &request.index {
            None => Source::Blocks(BlockScan::new(heights(None, newest), false)),
            Some(scan) if scan.index == BY_HEIGHT => Source::Blocks(BlockScan::new(
                heights(Some(&scan.ranges), newest),
                scan.is_reversed,
            )),
            Some(scan) if scan.index == BY_TRANSACTION => Source::Transactions(
                scan.ranges.iter().filter_map(|it| keys::id(it.prefix.first()?)).collect(),
            ),
            Some(scan) => {
                let ranges =
                    scan.ranges.iter().filter_map(|range| keys::range(WALLET_AND_TOKEN, range));
                Source::wallets(keys::merged(ranges), &scope, env)?
            }
        };
        let (is_read, tokens) = (request.columns.to_vec(), BTreeMap::new());
        let mut reader = RowReader {
            scope: Arc::clone(&scope),
            is_read,
            tokens,
            zones: ZoneCache::default(),
            origins: ScheduleOrigins::new(),
            transaction: None,
        };
        let with_block = |(block, lines): Batch| lines.into_iter().zip(std::iter::repeat(block));
        Ok(batched(
            move |env| Ok(source.next(&scope, newest, env)?.map(with_block)),
            move |(line, block): (JournalLine, Arc<Block>), env| {
                reader.row(&block, &line, env).map(Some)
            },
        ))
    }
}
