//! User tables, as they are now or as they were at a height.

use super::cursor::{KeyScan, batched};
use super::keys::{Range, merged};
use super::row_scan::{RowScan, Search, SearchKey, Source, Stored, ValueRange};
use super::scope::{Scope, scope_of};
use crate::ddl::CompiledIndex;
use crate::dml;
use crate::enums::EnumColumns;
use crate::error::{Result, SqlError};
use crate::query::StatementContext;
use crate::query::catalog::{Relation, check_privilege};
use crate::session::locks::Mode;
use crate::session::transaction::Purpose;
use crate::values::table_schema;
use kanjo_mvcc::IndexDefinition;
use kanjo_sql_engine::catalog::{
    ComputedIndex, Cursor, Index, IndexScan, KeyRange, LockWait, Privilege, Row, RowLock,
    RowSearch, ScanRequest, Table, TableSchema, TableWriter,
};
use kanjo_sql_types::{Datum, Environment};
use kanjo_types::UserId;
use kanjo_types::record;
use kanjo_types::relation::{Definition, RIGHT_DELETE, RIGHT_INSERT, RIGHT_SELECT, RIGHT_UPDATE};
use kanjo_types::row::{Decimal, Value, relation_bounds};
use std::ops::{Bound, RangeBounds as _};
use std::sync::{Arc, OnceLock};

/// A user table, as one user has resolved it.
#[derive(Clone)]
pub(super) struct UserTable {
    relation: Arc<Relation>,
    schema: TableSchema,
    enums: Arc<EnumColumns>,
    /// By position in the schema, the computed indexes that the planner has asked for.
    compiled: Arc<[OnceLock<Option<CompiledIndex>>]>,
    /// The version of the relation whose privileges apply.
    present: Arc<Relation>,
    user: Option<UserId>,
    as_of: Option<u64>,
    /// Set if the statement locks the rows that it finds.
    search: Option<RowSearch>,
}

impl UserTable {
    pub(super) fn new(
        relation: Arc<Relation>,
        present: Arc<Relation>,
        scope: &Scope,
    ) -> Result<Self> {
        let mut schema = table_schema(&relation, &scope.catalog);
        add_indexes(&mut schema, relation.table()?, scope.as_of.is_none());
        let enums = Arc::new(EnumColumns::of(relation.table()?, &scope.catalog));
        // Labels are stored as text. Only in the first column are they read one after the other.
        let is_unordered = |(place, at): (usize, &usize)| {
            let column = u16::try_from(*at).ok().and_then(|at| enums.get(at));
            column.is_some_and(|column| place > 0 || column.ty.is_array)
        };
        for index in &mut schema.indexes {
            index.is_ordered &= !index.columns.iter().enumerate().any(is_unordered);
        }
        Ok(Self {
            relation,
            compiled: schema.indexes.iter().map(|_| OnceLock::new()).collect(),
            schema,
            enums,
            present,
            user: scope.user,
            as_of: scope.as_of,
            search: None,
        })
    }
}

/// Completes the unique indexes, whose positions `ON CONFLICT` relies on, and appends the others.
/// Past rows can only be searched by their row key.
fn add_indexes(schema: &mut TableSchema, table: &Definition, is_current: bool) {
    let new = |name: &String, columns| Index {
        name: name.clone(),
        columns,
        is_primary: false,
        is_unique: false,
        is_constraint: false,
        has_ranges: false,
        is_ordered: false,
    };
    for computed in table.indexes.iter().filter(|index| !index.is_plain()) {
        if schema.indexes.iter().all(|index| index.name != computed.name) {
            schema.indexes.push(new(&computed.name, Vec::new()));
        }
    }
    // The leading columns of a computed index serve the conditions that it does not match.
    let declared = table.indexes.iter().map(|index| (&index.name, index.leading_columns()));
    let foreign =
        table.foreign_keys().map(|(constraint, key)| (&constraint.name, key.columns.clone()));
    for (name, columns) in declared.chain(foreign) {
        // The stored text of JSON does not sort as its value does.
        let columns = IndexDefinition::stored_columns(table, columns)
            .into_iter()
            .take_while(|at| table.column(*at).is_some_and(|it| it.kind.is_keyable()));
        let columns: Vec<usize> = columns.map(usize::from).collect();
        if !columns.is_empty() && schema.indexes.iter().all(|index| index.columns != columns) {
            schema.indexes.push(new(name, columns));
        }
    }
    schema.finds_nulls = is_current;
    for index in &mut schema.indexes {
        let leads_key = !index.columns.is_empty() && schema.row_key.starts_with(&index.columns);
        (index.has_ranges, index.is_ordered) = (is_current || leads_key, is_current);
        if !index.has_ranges && !index.is_primary {
            index.columns.clear();
        }
    }
}

/// Converts the ranges of a scan over some columns. A bound that cannot be converted is left out.
fn value_ranges(
    ranges: &[KeyRange],
    table: &Definition,
    enums: &EnumColumns,
    columns: &[u16],
) -> Vec<ValueRange> {
    let value = |datum: &Datum, place: usize| {
        let position = *columns.get(place)?;
        let value = enums.exact_value(datum, position, table.column(position)?)?;
        let is_too_long = matches!(&value, Value::Numeric(text) if Decimal::parse(text).is_none());
        (!is_too_long).then_some(value)
    };
    let whole = |prefix| ValueRange { prefix, lower: Bound::Unbounded, upper: Bound::Unbounded };
    let convert = |KeyRange { prefix, lower, upper }: &KeyRange| {
        let next = prefix.len();
        let prefix = prefix.iter().enumerate().map(|(place, datum)| value(datum, place));
        let prefix: Vec<Value> = prefix.collect::<Option<_>>()?;
        let bound = |bound: &Bound<Datum>| match bound.as_ref().map(|it| value(it, next)) {
            Bound::Included(Some(value)) => Bound::Included(value),
            Bound::Excluded(Some(value)) => Bound::Excluded(value),
            _ => Bound::Unbounded,
        };
        let is_open = matches!((lower, upper), (Bound::Unbounded, Bound::Unbounded));
        Some(match columns.get(next).and_then(|position| enums.get(*position)) {
            None => vec![ValueRange { prefix, lower: bound(lower), upper: bound(upper) }],
            // Labels do not sort as text, so each is a range. Many prefixes would multiply them.
            Some(column) if column.ty.is_array || ranges.len() > 1 || is_open && next > 0 => {
                vec![whole(prefix)]
            }
            Some(column) => {
                let labels = column.stored.all().iter().cloned().map(Datum::Enum);
                let wanted =
                    labels.filter(|label| (lower.as_ref(), upper.as_ref()).contains(label));
                let values = wanted.chain(is_open.then_some(Datum::Null));
                let values = values.filter_map(|datum| value(&datum, next));
                values.map(|value| whole([&prefix[..], &[value]].concat())).collect()
            }
        })
    };
    ranges.iter().filter_map(convert).flatten().collect()
}

/// Returns the row keys that contain the given ranges of a table's key, or all of them.
pub(crate) fn key_ranges(
    relation: &Relation,
    enums: &EnumColumns,
    ranges: Option<&[KeyRange]>,
) -> Result<Vec<Range>> {
    let (table, number) = (relation.table()?, relation.record.number);
    let Some(ranges) = ranges else { return Ok(vec![relation_bounds(number)]) };
    Ok(merged(
        value_ranges(ranges, table, enums, &table.key)
            .iter()
            .filter_map(|range| range.row_keys(number, table)),
    ))
}

/// Converts the columns of a stored row that are read.
pub(crate) fn read_values(
    table: &Definition,
    enums: &EnumColumns,
    values: &[Value],
    is_read: &[bool],
) -> Result<Row> {
    let mut row = Vec::with_capacity(is_read.len());
    for ((at, column), is_read) in (0..).zip(&table.columns).zip(is_read) {
        row.push(if *is_read && !column.is_dropped() {
            enums.to_datum(table.value(values, at), at, column)?
        } else {
            Datum::Null
        });
    }
    Ok(row)
}

impl Table for UserTable {
    fn schema(&self) -> &TableSchema {
        &self.schema
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        let right = match privilege {
            Privilege::Select => RIGHT_SELECT,
            Privilege::Insert => RIGHT_INSERT,
            Privilege::Update => RIGHT_UPDATE,
            Privilege::Delete => RIGHT_DELETE,
        };
        check_privilege(&self.present.record, self.user, right)
    }

    fn estimate_rows(&self, env: &dyn Environment) -> u64 {
        let number = self.relation.record.number;
        let pending = |scope: &Scope| {
            let writes = scope.writes.holding(number);
            if writes.modifies(number) { writes.rows.len() } else { 0 }
        };
        scope_of(env).map_or(0, |scope| scope.snapshot.relation_rows(number) + pending(scope))
            as u64
    }

    fn computed_index(&self, position: usize, env: &dyn Environment) -> Option<ComputedIndex> {
        let compile = || {
            let listed = self.schema.indexes.get(position).filter(|index| index.has_ranges)?;
            let (table, context) = (self.relation.table().ok()?, StatementContext::of(env).ok()?);
            let index = table.indexes.iter().find(|index| index.name == listed.name)?;
            let compiled = CompiledIndex::new(index, table, &self.schema, &self.enums, context);
            // Otherwise it is no more than the index of its leading columns.
            let is_computed = compiled.definition.columns().is_none();
            (is_computed || compiled.description.predicate.is_some()).then_some(compiled)
        };
        Some(self.compiled.get(position)?.get_or_init(compile).as_ref()?.description.clone())
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let (scope, relation) = (Arc::clone(scope_of(env)?), Arc::clone(&self.relation));
        let index = request
            .index
            .as_ref()
            .and_then(|scan| Some((scan, self.schema.indexes.get(scan.index)?)));
        let index = index.filter(|(_, index)| index.has_ranges);
        let (own, is_read) = (Arc::clone(&relation), request.columns.to_vec());
        let enums = Arc::clone(&self.enums);
        let convert = move |row: Stored| {
            row.values(&own.record)
                .map(|values| read_values(own.table()?, &enums, values, &is_read))
                .transpose()
        };
        if let Some(height) = self.as_of {
            let ranges =
                key_ranges(&relation, &self.enums, index.map(|(scan, _)| scan.ranges.as_slice()))?;
            let mut scan = KeyScan::new(record::Table::Rows, ranges, false, env);
            return Ok(batched(
                move |env| scan.next_rows(&scope, Some(height), env),
                move |(_, version), _| convert(Stored::Committed(version)),
            ));
        }
        let columns = index.iter().flat_map(|(_, index)| &index.columns);
        let (columns, table): (Vec<u16>, _) =
            (columns.filter_map(|at| u16::try_from(*at).ok()).collect(), relation.table()?);
        let search = index.map(|(IndexScan { index, ranges, is_ordered, is_reversed, .. }, _)| {
            let (key, table, columns) = match self.compiled.get(*index).and_then(OnceLock::get) {
                Some(Some(it)) => (SearchKey::Computed(&it.definition), &it.columns, &it.positions),
                _ => (SearchKey::Columns(&columns), table, &columns),
            };
            let ranges = value_ranges(ranges, table, &self.enums, columns);
            Search { key, ranges, is_ordered: *is_ordered, is_reversed: *is_reversed }
        });
        if let Some(RowSearch::Lock(_)) = self.search {
            dml::Store::of(env)?.context.session.lock_table(&relation, Mode::RowShare, true)?;
        }
        let purpose = match self.search {
            None => Some(Purpose::Query),
            // Any row that it does not return might have been locked, so it learns nothing of
            // those.
            Some(RowSearch::Lock(LockWait::SkipLocked)) => None,
            Some(_) => Some(Purpose::Search),
        };
        let mut scan = RowScan::new(source(&scope, &relation, purpose), search, env)?;
        // A batch has all pending rows of its range, which in a temporary table are all rows.
        let context = StatementContext::of(env).ok().filter(|_| relation.is_temporary());
        let memory = context.map(|context| context.session.memory.reservation());
        Ok(batched(
            move |_| {
                let batch = scan.next_batch(source(&scope, &relation, purpose))?;
                if let Some(memory) = &memory {
                    memory.shrink_to(0);
                    memory.grow(batch.as_deref().map_or(0, size_of_val))?;
                }
                Ok(batch)
            },
            move |(_, row), _| convert(row),
        ))
    }

    fn for_search(
        &self,
        search: RowSearch,
        env: &dyn Environment,
    ) -> Result<Option<Arc<dyn Table>>> {
        if search != RowSearch::Change {
            if self.as_of.is_some() {
                return Err(SqlError::not_supported("the rows of a past block cannot be locked"));
            }
            // The privileges of a view's owner must not let its readers block writers.
            for user in [self.user, scope_of(env)?.user] {
                check_privilege(&self.present.record, user, RIGHT_UPDATE)?;
            }
        }
        Ok(Some(Arc::new(Self { search: Some(search), ..self.clone() })))
    }

    fn lock_row(&self, key: &[Datum], lock: RowLock, env: &dyn Environment) -> Result<bool> {
        dml::Store::of(env)?.lock_row(&self.relation, &self.enums, key, lock)
    }

    fn writer(&self, env: &dyn Environment) -> Result<Box<dyn TableWriter>> {
        dml::writer(&self.relation, &self.enums, env)
    }
}

fn source<'a>(scope: &'a Scope, relation: &'a Relation, purpose: Option<Purpose>) -> Source<'a> {
    let writes = scope.writes.holding(relation.record.number);
    Source { scope, writes, relation, purpose }
}
