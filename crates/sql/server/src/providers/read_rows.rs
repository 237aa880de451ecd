//! Scans of the built-in tables that show the ledger's state.

use super::cursor::{KeyScan, batched};
use super::keys::{self, Range};
use super::names::LEDGER_SCHEMA;
use super::rows::{self, Cell, Dependency, RowTable, TokenCache, token_of};
use super::scope::{Scope, scope_of};
use super::values::{check_read_only, index, read_columns, table_schema};
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::proofs::Verifier;
use crate::query::StatementContext;
use crate::session::locks::Key;
use jiff::tz::TimeZone;
use kanjo_api::history::rows_at;
use kanjo_mvcc::{Content, Version};
use kanjo_sql_engine::catalog::{
    self, Cursor, DeferredColumn, Index, KeyRange, Privilege, Row, RowLock, RowSearch, ScanRequest,
    TableSchema,
};
use kanjo_sql_types::function::{Call, Function};
use kanjo_sql_types::{Datum, Environment, Type};
use kanjo_types::books::BooksRecord;
use kanjo_types::label::LabelKind;
use kanjo_types::record::{AuxiliaryRecord as _, Record, RowKey, Table};
use kanjo_types::stored::{Block, Location, Row as Stored};
use kanjo_types::{Hash, TokenId, UserId};
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::{Arc, LazyLock};

/// The definitions of the state tables.
static DEFINITIONS: LazyLock<Vec<(RowTable, TableSchema)>> =
    LazyLock::new(|| rows::tables().into_iter().map(describe).collect());

fn describe(table: RowTable) -> (RowTable, TableSchema) {
    let columns =
        table.columns.iter().map(|column| column.kind.column(column.name, column.nullable));
    let mut schema = table_schema(LEDGER_SCHEMA, table.name, columns.collect());
    let key: Vec<&str> = table.key.iter().map(|part| part.column).collect();
    if !key.is_empty() {
        let is_unique = table.has_whole_key();
        let key = index(&schema, if is_unique { "pkey" } else { "key" }, &key);
        schema.indexes.push(Index { is_primary: is_unique, is_unique, ..key });
    }
    if table.table == Table::ExternalIds {
        schema.indexes.push(Index { has_ranges: false, ..index(&schema, "key", &["external_id"]) });
    }
    let locator = index(&schema, "", &["height", "position", "record_hash"]).columns;
    let in_log = table.columns.iter().enumerate().filter(|(_, it)| it.needs == Dependency::Log);
    let defer = |(column, _)| DeferredColumn { column, function: &FETCH, locator: locator.clone() };
    schema.deferred = in_log.map(defer).collect();
    (table, schema)
}

/// The function that reads a column from the block log. Its result has the column's type.
static FETCH: LazyLock<Function> = LazyLock::new(|| {
    let params = [Type::INT8, Type::INT8, Type::INT8, Type::INT8, Type::TEXT];
    Function::scalar(DeferredColumn::FUNCTION, &params, Type::UNKNOWN, fetch).stable()
});

fn fetch(call: &Call<'_>) -> Result<Datum> {
    let (oid, column) = (call.int(0)?, call.int(1)? as usize);
    let at = Location { height: call.int(2)? as u64, position: call.int(3)? as u32 };
    let (block, index) = logged_row(scope_of(call.env)?, at, keys::id(call.arg(4)?), call.env)?;
    let get = || {
        let (table, _) = DEFINITIONS.iter().find(|(_, schema)| i64::from(schema.oid) == oid)?;
        let row = rows_at(&block, at.position).get(index)?;
        let (key, version) =
            (row.record.table_and_key()?.1, Version::from_record(&row.record, row.hash, at)?);
        let cell =
            Cell { key: &key, version: &version, stored: Some(row), tokens: &TokenCache::new() };
        Some((table.columns.get(column)?.get)(&cell))
    };
    get().ok_or_else(|| SqlError::internal("no such deferred column"))??.into_datum()
}

/// Returns the block that wrote the version with this hash, and the version's index in its
/// transaction.
fn logged_row(
    scope: &Scope,
    at: Location,
    hash: Option<Hash>,
    env: &dyn Environment,
) -> Result<(Arc<Block>, usize)> {
    let last = scope.log_use.last_row.lock().take().filter(|it| it.0.header.height == at.height);
    let (block, last) = match last {
        Some(last) => last,
        None => (scope.storage.past.block(at.height, env)?, 0),
    };
    let rows = rows_at(&block, at.position);
    let is_it = |index: &usize| rows.get(*index).is_some_and(|row| Some(row.hash) == hash);
    let Some(index) = std::iter::once(last).chain(0..rows.len()).find(is_it) else {
        let message = format!("block {} is missing a row that it should contain", at.height);
        return Err(SqlError::new(code::IO, message));
    };
    Ok(scope.log_use.last_row.lock().insert((block, index)).clone())
}

/// Returns the row keys of the external ids in a range: those of one id in all namespaces are
/// adjacent, for each kind of subject.
fn external_id_ranges(range: &KeyRange) -> Vec<Range> {
    let Some(Datum::Text(id)) = range.prefix.first() else {
        return vec![(RowKey::MIN, RowKey::MAX)];
    };
    let key = |kind, byte| RowKey::external_id(kind, id, UserId([byte; 16]));
    let kinds = [LabelKind::User, LabelKind::Wallet, LabelKind::Payment];
    kinds.map(|kind| (key(kind, 0), key(kind, u8::MAX))).into()
}

impl RowTable {
    /// Returns whether the key columns identify a row. That of an attribute or category also has
    /// its name, and that of a close its date.
    pub(crate) fn has_whole_key(&self) -> bool {
        !self.key.is_empty()
            && ![Table::Attributes, Table::Categories, Table::Closes].contains(&self.table)
    }

    /// Returns the row keys that contain the given ranges of the key columns, or all of them.
    pub(crate) fn key_ranges(&self, ranges: Option<&[KeyRange]>) -> Vec<Range> {
        match ranges {
            Some(ranges) if self.table == Table::ExternalIds => {
                keys::merged(ranges.iter().flat_map(external_id_ranges))
            }
            Some(ranges) => {
                keys::merged(ranges.iter().filter_map(|range| keys::range(self.key, range)))
            }
            None => vec![(RowKey::MIN, RowKey::MAX)],
        }
    }
}

/// A state table, as it is now or as it was at a height.
#[derive(Clone, Copy)]
pub struct StateTable {
    pub definition: &'static RowTable,
    pub schema: &'static TableSchema,
    as_of: Option<u64>,
}

impl StateTable {
    pub(crate) fn all(as_of: Option<u64>) -> impl Iterator<Item = Self> {
        DEFINITIONS.iter().map(move |(definition, schema)| Self { definition, schema, as_of })
    }

    /// Returns the table with this name, if there is one.
    pub fn named(name: &str, as_of: Option<u64>) -> Option<Self> {
        Self::all(as_of).find(|table| table.definition.name == name)
    }
}

impl catalog::Table for StateTable {
    fn schema(&self) -> &TableSchema {
        self.schema
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        check_read_only(self.schema, privilege)
    }

    fn for_search(
        &self,
        _: RowSearch,
        _: &dyn Environment,
    ) -> Result<Option<Arc<dyn catalog::Table>>> {
        if self.as_of.is_some()
            || ![Table::Wallets, Table::WalletStates].contains(&self.definition.table)
        {
            check_read_only(self.schema, Privilege::Update)?;
        }
        Ok(None)
    }

    fn lock_row(&self, key: &[Datum], lock: RowLock, env: &dyn Environment) -> Result<bool> {
        let context = StatementContext::of(env)?;
        let user = context.check_writable("SELECT FOR UPDATE")?;
        let wallet = key.first().and_then(keys::id);
        let wallet = wallet.ok_or_else(|| SqlError::internal("a locked row has no wallet"))?;
        let token = match key.get(1) {
            Some(&Datum::Int(token)) => u32::try_from(token).ok().map(TokenId),
            _ => None,
        };
        context.session.lock_row(Key::Wallet(user, wallet, token), lock, self.definition.name)
    }

    fn estimate_rows(&self, env: &dyn Environment) -> u64 {
        scope_of(env).map_or(0, |scope| scope.snapshot.rows(self.definition.table) as u64)
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let (scope, table, as_of) = (Arc::clone(scope_of(env)?), self.definition.table, self.as_of);
        let ranges =
            self.definition.key_ranges(request.index.as_ref().map(|scan| scan.ranges.as_slice()));
        let mut reader =
            StateReader::new(self.definition, request.columns, Arc::clone(&scope), env);
        let mut scan = KeyScan::new(table, ranges, false, env);
        Ok(batched(
            move |env| scan.next_rows(&scope, as_of, env),
            move |(key, version), env| reader.row(&key, &version, None, env).map(Some),
        ))
    }
}

/// Computes the columns of a state table's rows.
pub(crate) struct StateReader {
    table: &'static RowTable,
    is_read: Vec<bool>,
    scope: Arc<Scope>,
    needs_log: bool,
    /// `None` if no column that is read needs the row's token.
    tokens: Option<TokenCache>,
}

impl StateReader {
    pub(crate) fn new(
        table: &'static RowTable,
        is_read: &[bool],
        scope: Arc<Scope>,
        env: &dyn Environment,
    ) -> Self {
        let needs = |wanted| {
            table
                .columns
                .iter()
                .zip(is_read)
                .any(|(column, is_read)| *is_read && column.needs == wanted)
        };
        let tokens = needs(Dependency::Token).then(TokenCache::new);
        if let Some(verifier) = Verifier::of(env).filter(|_| tokens.is_some()) {
            verifier.record(Table::Tokens, &[(RowKey::MIN, RowKey::MAX)]);
        }
        Self { table, is_read: is_read.to_vec(), scope, needs_log: needs(Dependency::Log), tokens }
    }

    /// Converts a version. `logged` is the same version from the log, if the caller has it.
    pub(crate) fn row(
        &mut self,
        key: &RowKey,
        version: &Version,
        logged: Option<&Stored>,
        env: &dyn Environment,
    ) -> Result<Row> {
        if let Some(tokens) = &mut self.tokens {
            token_unit(tokens, &self.scope, token_of(key))?;
        }
        let at = version.at();
        let fetched = (self.needs_log && logged.is_none())
            .then(|| logged_row(&self.scope, at, Some(version.hash), env))
            .transpose()?;
        let fetched =
            fetched.as_ref().and_then(|(block, index)| rows_at(block, at.position).get(*index));
        let stored = logged.or(fetched);
        let no_tokens = TokenCache::new();
        let cell =
            Cell { key, version, stored, tokens: self.tokens.as_ref().unwrap_or(&no_tokens) };
        read_columns(&self.table.columns, &self.is_read, |column| (column.get)(&cell))
    }
}

/// Returns the symbol and decimal places of a token, and caches them. They never change.
pub(super) fn token_unit<'a>(
    cache: &'a mut TokenCache,
    scope: &Scope,
    id: TokenId,
) -> Result<&'a (String, u8)> {
    if !cache.contains_key(&id)
        && let Some(Version { content: Content::Record(record), .. }) =
            scope.snapshot.get(Table::Tokens, &RowKey::token(id)).sql()?
        && let Record::Token(token) = record.as_ref()
    {
        cache.insert(id, (token.symbol.clone(), token.decimals));
    }
    cache.get(&id).ok_or_else(|| SqlError::new(code::INTERNAL, format!("token {id} is missing")))
}

/// Returns the current books of a token. Their time zone and default category never change.
pub(super) fn books_of(scope: &Scope, token: TokenId) -> Result<Option<BooksRecord>> {
    let version = scope.snapshot.get(Table::Books, &RowKey::token(token)).sql()?;
    Ok(version.and_then(|version| match &version.content {
        Content::Record(record) => BooksRecord::from_record(record).cloned(),
        _ => None,
    }))
}

/// The time zones of the value dates of the tokens that a scan has encountered.
#[derive(Default)]
pub(super) struct ZoneCache(BTreeMap<TokenId, TimeZone>);

impl ZoneCache {
    /// Returns the time zone of a token's books, or else UTC.
    pub(super) fn of(&mut self, scope: &Scope, token: TokenId) -> Result<&TimeZone> {
        Ok(match self.0.entry(token) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(books_of(scope, token)?.map_or(TimeZone::UTC, |it| it.zone()))
            }
        })
    }
}
