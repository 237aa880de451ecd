//! The table `kanjo.payment_statuses`: every payment in the block log, made or failed, with its
//! present status. It is not called `payments`, because many applications have such a table. The
//! table [`movements`](super::movements) is read in the same way.

use super::cursor::{KeyScan, batched};
use super::log_index::{PaymentFilter, as_log};
use super::log_scan::{self, LogScan};
use super::names::LEDGER_SCHEMA;
use super::read_rows::{ZoneCache, token_unit};
use super::rows::TokenCache;
use super::scope::{Scope, SnapshotRows, scope_of};
use super::values::{Kind, Value, check_read_only, read_columns, table_schema};
use crate::error::{Result, SqlError, code};
use jiff::tz::TimeZone;
use kanjo_api::history::VersionLink;
use kanjo_api::journal::PaymentLabel;
use kanjo_api::payments::{
    Accounts, History, Movement, MovementKind, Returns, StoredTransaction, UserVersion,
    posting_labels,
};
use kanjo_auth::policy::Rows as _;
use kanjo_mvcc::Content;
use kanjo_sql_engine::catalog::{self, Cursor, Privilege, ScanRequest, TableSchema};
use kanjo_sql_types::Environment;
use kanjo_types::journal::PostingKind;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::stored::{Block, Location};
use kanjo_types::{
    Amount, Date, Operation, ScheduleId, TransactionBody, TransactionId, UserId, WalletId,
};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

/// Decodes the transaction at a position of a block, which may be an excerpt.
pub fn stored(block: &Block, position: usize) -> Result<Arc<StoredTransaction>> {
    let damaged = || {
        let height = block.header.height;
        SqlError::new(code::IO, format!("cannot decode transaction {position} of block {height}"))
    };
    let at = block.entries.binary_search_by_key(&position, |entry| entry.record.position as usize);
    let entry = at.ok().and_then(|at| block.entries.get(at)).ok_or_else(damaged)?;
    StoredTransaction::new(entry.clone()).map(Arc::new).map_err(|_| damaged())
}

/// The locations of the first versions of the schedules that a scan has met.
pub type ScheduleOrigins = BTreeMap<ScheduleId, Location>;
const SCHEDULE_ORIGINS_MAX: usize = 65_536;

/// The block log as the source of inherited labels. A block that cannot be read is an error,
/// because NULL would say that there is no label.
pub(super) struct LogHistory<'a> {
    scope: &'a Scope,
    env: &'a dyn Environment,
    last: Option<Arc<StoredTransaction>>,
    origins: &'a mut ScheduleOrigins,
}

impl<'a> LogHistory<'a> {
    pub(super) fn new(
        scope: &'a Scope,
        env: &'a dyn Environment,
        origins: &'a mut ScheduleOrigins,
    ) -> Self {
        Self { scope, env, last: None, origins }
    }
}

impl History for LogHistory<'_> {
    type Error = SqlError;

    fn transaction(&mut self, at: Location) -> Result<Option<Arc<StoredTransaction>>> {
        self.env.check_interrupt()?;
        if self.last.as_ref().is_none_or(|last| last.at() != at) {
            let block = self.scope.storage.past.block(at.height, self.env)?;
            self.last = Some(stored(&block, at.position as usize)?);
        }
        Ok(self.last.clone())
    }

    fn may_read_label(&self, _: &TransactionBody, _: &Operation) -> bool {
        true
    }

    fn oldest_version(&mut self, schedule: ScheduleId, known: Location) -> Result<Location> {
        first_version(self, |it| it.origins, schedule, known)
    }
}

impl Accounts for LogHistory<'_> {
    fn owner(&self, wallet: WalletId) -> Option<UserId> {
        SnapshotRows(&self.scope.snapshot).owner(wallet)
    }

    fn user(&self, id: UserId) -> Option<UserVersion> {
        let version = self.scope.snapshot.get(Table::Users, &RowKey::user(id)).ok()??;
        let Content::User(user) = &version.content else { return None };
        let (access, sponsor) = (**user).clone();
        Some(UserVersion { access, sponsor, version: version.number, at: version.at() })
    }

    fn locate(&mut self, id: TransactionId, height: u64) -> Result<Option<Location>> {
        Ok(log_scan::locate(self.scope, id, self.env)?.filter(|at| at.height < height))
    }
}

/// Follows a schedule from a `known` version back to its oldest, and caches that in `origins`.
pub fn first_version<H: History>(
    history: &mut H,
    origins: fn(&mut H) -> &mut ScheduleOrigins,
    schedule: ScheduleId,
    known: Location,
) -> Result<Location, H::Error> {
    if let Some(origin) = origins(history).get(&schedule) {
        return Ok(*origin);
    }
    let mut oldest = VersionLink::new(Table::Schedules, RowKey::item(schedule.0), known);
    while let Some(transaction) = history.transaction(oldest.at)?
        && let Some(previous) = oldest.find(&transaction.entry.rows).and_then(VersionLink::before)
    {
        oldest = previous;
    }
    let origins = origins(history);
    if origins.len() >= SCHEDULE_ORIGINS_MAX {
        origins.clear();
    }
    Ok(*origins.entry(schedule).or_insert(oldest.at))
}

/// Returns whether a payment is a row. `owner` returns the owner of a wallet.
pub fn has_row(payment: Movement<'_>, owner: impl FnOnce(WalletId) -> Option<UserId>) -> bool {
    match payment.transaction.failure {
        // A payment between banks is one row: the leg that its payee can refund.
        None => !payment.is_payers_leg(),
        Some(_) => payment.is_authorised_by(payment.payer().and_then(owner)),
    }
}

/// The data from which the columns of one row are computed.
pub struct Cell<'a> {
    pub movement: Movement<'a>,
    /// Only `movements` tells top-ups and withdrawals from the kinds of their postings.
    pub kind: MovementKind,
    pub returns: Returns,
    pub label: Option<&'a PaymentLabel>,
    pub unit: Option<&'a (String, u8)>,
    pub zone: &'a TimeZone,
}

impl Cell<'_> {
    /// Returns an amount in whole tokens, or NULL if the token does not exist.
    pub(super) fn decimal(&self, amount: Amount) -> Value {
        Value::option(self.unit, |unit| Value::Display(amount.0, unit.1))
    }

    fn label(&self, field: fn(&PaymentLabel) -> &Option<String>) -> Value {
        Value::option(self.label.and_then(|label| field(label).as_ref()), Value::text)
    }
}

/// A column's name, kind, nullability and accessor.
pub(super) type Column = (&'static str, Kind, bool, fn(&Cell<'_>) -> Value);

/// The columns of the table `payment_statuses`.
pub const COLUMNS: &[Column] = &[
    ("id", Kind::Text, false, |it| Value::text(it.movement.id())),
    ("status", Kind::Text, false, |it| Value::text(it.movement.status(it.returns).name())),
    ("failure", Kind::Text, true, |it| {
        Value::option(it.movement.transaction.failure, |result| Value::text(result.code()))
    }),
    ("transaction_id", Kind::Text, false, |it| Value::text(it.movement.id().transaction)),
    ("height", Kind::Bigint, false, |it| Value::Bigint(it.movement.transaction.at().height)),
    ("position", Kind::Bigint, false, |it| {
        Value::Bigint(it.movement.transaction.at().position.into())
    }),
    ("time", Kind::Time, false, |it| Value::Time(it.movement.transaction.entry.record.time_ms)),
    ("value_date", Kind::Date, false, |it| {
        let booked = || Date::at(it.movement.transaction.entry.record.time_ms, it.zone);
        Value::Date(it.movement.posting.value_date.unwrap_or_else(booked))
    }),
    ("kind", Kind::Text, false, |it| Value::text(it.kind.name())),
    ("token", Kind::Bigint, false, |it| Value::Bigint(it.movement.posting.token.0.into())),
    ("symbol", Kind::Text, true, |it| Value::option(it.unit, |unit| Value::text(&unit.0))),
    ("from_wallet", Kind::Text, true, |it| Value::option(it.movement.payer(), Value::text)),
    ("to_wallet", Kind::Text, true, |it| Value::option(it.movement.payee(), Value::text)),
    ("payer_token", Kind::Bigint, true, |it| {
        Value::option(it.movement.posting.from.other_token(), Value::token)
    }),
    ("payee_token", Kind::Bigint, true, |it| {
        Value::option(it.movement.posting.to.other_token(), Value::token)
    }),
    ("amount_minor", Kind::Units, false, |it| Value::units(it.movement.posting.amount)),
    ("display_amount", Kind::Display, true, |it| it.decimal(it.movement.posting.amount)),
    ("fee_minor", Kind::Units, false, |it| Value::units(it.movement.fee())),
    ("refunded_minor", Kind::Units, false, |it| Value::units(it.returns.refunded)),
    ("reversed_minor", Kind::Units, false, |it| Value::units(it.returns.reversed)),
    ("reference", Kind::Text, false, |it| Value::text(&it.movement.posting.reference)),
    ("item", Kind::Text, true, |it| Value::option(it.movement.posting.item, Value::text)),
    ("namespace", Kind::Text, true, |it| Value::option(it.label, |it| Value::text(it.namespace))),
    ("external_id", Kind::Text, true, |it| it.label(|label| &label.external_id)),
    ("category", Kind::Text, true, |it| it.label(|label| &label.category)),
    ("metadata", Kind::Jsonb, true, |it| {
        Value::option(it.label, |it| Value::metadata(&it.metadata))
    }),
];
/// The number of columns at the end of a table that need the label.
pub(super) const LABEL_COLUMNS: usize = 4;

/// One of the two tables.
pub(super) struct Definition {
    schema: TableSchema,
    columns: Vec<Column>,
    /// Whether it has all movements as the API describes them, or only payments by their postings.
    has_all_movements: bool,
}

impl Definition {
    pub(super) fn new(name: &str, columns: Vec<Column>, has_all_movements: bool) -> Self {
        let described =
            columns.iter().map(|(name, kind, nullable, _)| kind.column(name, *nullable));
        let schema = table_schema(LEDGER_SCHEMA, name, described.collect());
        Self { schema: as_log(schema, &["height", "position"]), columns, has_all_movements }
    }
}

pub(super) static PAYMENT_STATUSES: LazyLock<Definition> =
    LazyLock::new(|| Definition::new("payment_statuses", COLUMNS.to_vec(), false));

/// Payments or movements and their statuses, at the snapshot's height or an earlier one.
pub(super) struct PaymentTable {
    pub definition: &'static Definition,
    pub as_of: Option<u64>,
}

/// Converts payments to rows.
struct RowReader {
    definition: &'static Definition,
    scope: Arc<Scope>,
    as_of: Option<u64>,
    is_read: Vec<bool>,
    tokens: TokenCache,
    zones: ZoneCache,
    origins: ScheduleOrigins,
}

impl RowReader {
    fn record(
        &self,
        table: Table,
        key: RowKey,
        env: &dyn Environment,
    ) -> Result<Option<Arc<Record>>> {
        if let (Some(reads), None) = (&self.scope.reads, self.as_of) {
            reads.lock().ledger.add(table, &self.definition.schema.name, &[(key, key)]);
        }
        let mut scan = KeyScan::new(table, vec![(key, key)], false, env);
        let found = scan.next_rows(&self.scope, self.as_of, env)?.and_then(|mut rows| rows.pop());
        Ok(found.and_then(|(_, version)| match &version.content {
            Content::Record(record) => Some(Arc::clone(record)),
            _ => None,
        }))
    }

    fn row(
        &mut self,
        transaction: &StoredTransaction,
        number: u32,
        env: &dyn Environment,
    ) -> Result<Option<catalog::Row>> {
        let Definition { columns, has_all_movements, .. } = self.definition;
        let Some(movement) = transaction.movement(number) else { return Ok(None) };
        let (StoredTransaction { entry, body, postings, failure }, posting) =
            (transaction, movement.posting);
        let returns = self.record(Table::Refunds, RowKey::refund(movement.id()), env)?;
        let channel = movement.channel().map(|key| self.record(Table::Channels, key, env));
        let unreturned =
            Returns::none(channel.transpose()?.flatten().as_deref(), entry.record.height);
        let returns = returns.map_or(unreturned, |record| Returns::of(&record));
        let needs_label = self.is_read.iter().rev().take(LABEL_COLUMNS).any(|is_read| *is_read);
        let mut history = LogHistory::new(&self.scope, env, &mut self.origins);
        let (kind, label) = if *has_all_movements {
            if movement.is_payers_leg() || !movement.is_genuine(&history) {
                return Ok(None);
            }
            let label = needs_label.then(|| movement.label(&mut history)).transpose()?;
            (movement.kind(&mut history)?, label)
        } else {
            if !has_row(movement, |wallet| history.owner(wallet)) {
                return Ok(None);
            }
            let wanted = needs_label.then_some(number);
            let mut labels =
                posting_labels(&mut history, entry, body, postings, wanted.as_slice())?;
            (MovementKind::Posting(posting.kind), labels.remove(&number))
        };
        let label = label.as_ref().and_then(|it| it.label.as_deref());
        let unit = match token_unit(&mut self.tokens, &self.scope, posting.token) {
            // A payment can fail because its token does not exist.
            Err(_) if failure.is_some() => None,
            unit => Some(unit?),
        };
        let zone = self.zones.of(&self.scope, posting.token)?;
        let cell = Cell { movement, kind, returns, label, unit, zone };
        read_columns(columns, &self.is_read, |(.., get)| Ok(get(&cell))).map(Some)
    }
}

impl catalog::Table for PaymentTable {
    fn schema(&self) -> &TableSchema {
        &self.definition.schema
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        check_read_only(self.schema(), privilege)
    }

    fn estimate_rows(&self, env: &dyn Environment) -> u64 {
        log_scan::estimate_rows(env)
    }

    fn is_scan_cheaper(&self, env: &dyn Environment) -> bool {
        log_scan::is_scan_cheaper(env)
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let (scope, as_of) = (Arc::clone(scope_of(env)?), self.as_of);
        let mut blocks = LogScan::new(self.schema(), request.index.as_ref(), as_of, &scope, env)?;
        let filter = PaymentFilter::new(self.schema(), request.index.as_ref());
        let (is_read, tokens) = (request.columns.to_vec(), TokenCache::new());
        let definition = self.definition;
        let is_listed = move |it: &Movement<'_>| match definition.has_all_movements {
            true => it.posting.kind != PostingKind::Fee,
            false => it.is_payment(),
        };
        let mut reader = RowReader {
            definition,
            scope: Arc::clone(&scope),
            as_of,
            is_read,
            tokens,
            zones: ZoneCache::default(),
            origins: ScheduleOrigins::new(),
        };
        let fill = move |env: &dyn Environment| {
            let Some(block) = blocks.next(&scope, env)? else { return Ok(None) };
            let mut payments = Vec::new();
            for entry in &block.entries {
                let transaction = stored(&block, entry.record.position as usize)?;
                let needed = (transaction.movements().filter(is_listed))
                    .filter(|it| filter.admits(it.payer(), it.payee(), &it.posting.reference));
                payments.extend(needed.map(|it| (Arc::clone(&transaction), it.number)));
            }
            Ok(Some(blocks.in_order(payments)))
        };
        Ok(batched(fill, move |(it, number): (Arc<StoredTransaction>, u32), env| {
            reader.row(&it, number, env)
        }))
    }
}
