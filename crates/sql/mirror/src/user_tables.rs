//! User tables: follows their definitions, and derives their rows from the stored records.
//!
//! # Invariants
//! - `kanjo_mirror.user_tables` has the record according to which each table was made.
//! - A table is altered in place if possible, so that its grants and the views on it remain. It is
//!   never dropped with `CASCADE`.
//! - A table or row that PostgreSQL cannot hold is left out and listed. It does not stop the
//!   mirror, because anyone who may write to the ledger could otherwise do that.

use super::builtin::move_grant;
use super::copy::Line;
use super::database::{Database, quote, unsigned};
use super::error::{MirrorError, Result};
use super::records::{self, Changes, RowVersion, keys_of, relations};
use super::shape::{PROOF_COLUMNS, Shape};
use kanjo_auth::policy::has_rights;
use kanjo_sql_server::enums;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{RIGHT_SELECT, RelationRecord};
use kanjo_types::row::{relation_bounds, relation_of_key};
use kanjo_types::{RelationId, codec};
use std::collections::{BTreeMap, BTreeSet};

const REJECTED_ROWS: &str = "kanjo_mirror.rejected_rows";
/// The key of the advisory lock that a change to a table's definition holds.
const DDL_LOCK: &str = "1801547370, 2";
/// The classes of SQLSTATEs for a value and a size that PostgreSQL does not support.
const ROW_ERRORS: &[&str] = &["22", "54"];
/// The same, and those for a definition.
const TABLE_ERRORS: &[&str] = &["0A", "22", "42", "54"];
/// The size at which lines are inserted. Padding can make a line far larger than its record.
const LINES_BYTES_TARGET: usize = 8 << 20;

/// A row of `kanjo_mirror.user_tables`.
struct Registration {
    record: RelationRecord,
    is_rejected: bool,
    reader: Option<String>,
    labels_digest: String,
}

impl Registration {
    fn load(database: &Database, relation: RelationId) -> Result<Option<Self>> {
        let query = "SELECT record, problem IS NOT NULL AS is_rejected, reader, labels_digest
            FROM kanjo_mirror.user_tables WHERE relation = $1";
        let Some(row) = database.query(query, &[&i64::from(relation.0)])?.pop() else {
            return Ok(None);
        };
        let Record::Relation(record) = records::record_of(&row)? else {
            return Err(MirrorError::Damaged("the record of a table"));
        };
        let (is_rejected, reader) = (row.try_get("is_rejected")?, row.try_get("reader")?);
        let labels_digest = row.try_get("labels_digest")?;
        Ok(Some(Self { record: *record, is_rejected, reader, labels_digest }))
    }

    /// Returns the shape of the table that exists in the database.
    fn shape(&self) -> Option<Shape<'_>> {
        Shape::of(&self.record).filter(|_| !self.is_rejected)
    }
}

/// Returns a name that nobody can have chosen in the ledger.
fn random_name(prefix: &str) -> Result<String> {
    let number = getrandom::u64().map_err(|error| std::io::Error::other(error.to_string()))?;
    Ok(format!("{prefix}{number:016x}"))
}

/// Runs `read` while no existing user table is redefined. A snapshot does not suffice, because
/// PostgreSQL shows it a table's newest definition, and no rows if that has rewritten them.
pub(super) fn without_ddl<T>(database: &Database, read: impl FnOnce() -> Result<T>) -> Result<T> {
    database.run(&format!("SELECT pg_advisory_lock_shared({DDL_LOCK})"))?;
    let result = read()?;
    database.run(&format!("SELECT pg_advisory_unlock_shared({DDL_LOCK})")).map(|()| result)
}

/// The writer of the user tables.
#[derive(Clone, Copy)]
pub(super) struct UserTables<'a> {
    pub database: &'a Database,
    /// The role that reads the tables that `PUBLIC` may read in the ledger.
    pub reader: Option<&'a str>,
}

impl UserTables<'_> {
    /// Applies changes whose records are already stored.
    pub(super) fn apply(self, changes: &Changes<'_>) -> Result<()> {
        let changed = || relations(changes.records(Table::Relations));
        let mut filled = self.define(changed())?;
        filled.extend(self.follow_types(changed().map(|record| record.number))?);
        let Some(rows) = changes.written.get(&Table::Rows) else { return Ok(()) };
        let written: BTreeSet<RelationId> = rows.keys().copied().map(relation_of_key).collect();
        for relation in written.difference(&filled) {
            let registration = Registration::load(self.database, *relation)?;
            if let Some(registration) = registration.filter(|it| !it.is_rejected)
                && let Some(shape) = Shape::load(self.database, &registration.record)?
            {
                let (from, to) = relation_bounds(*relation);
                self.replace(&shape, rows.range(from..=to))?;
            }
        }
        Ok(())
    }

    /// Gives tables the labels of the enum types among `changed`. The ledger does not rewrite those
    /// of other owners. Returns the tables that were filled.
    fn follow_types(self, changed: impl Iterator<Item = RelationId>) -> Result<Vec<RelationId>> {
        let (changed, mut filled) = (Vec::from_iter(changed.map(|it| i64::from(it.0))), Vec::new());
        if changed.is_empty() {
            return Ok(filled);
        }
        let query = "SELECT relation FROM kanjo_mirror.user_tables WHERE enum_types && $1";
        for row in self.database.query(query, &[&changed])? {
            if let Ok(number) = u32::try_from(unsigned(&row, "relation")?)
                && let Some(old) = Registration::load(self.database, RelationId(number))?
                && let Some(new) = Shape::load(self.database, &old.record)?
                && new.labels_digest() != old.labels_digest
            {
                filled.extend(self.define([&old.record].into_iter())?);
            }
        }
        Ok(filled)
    }

    fn reader_of(&self, record: &RelationRecord) -> Option<&str> {
        self.reader.filter(|_| has_rights(record, &[], RIGHT_SELECT))
    }

    /// Returns whether a relation's table is missing, or has other grants than it should.
    pub(super) fn is_outdated(self, record: &RelationRecord) -> Result<bool> {
        if Shape::of(record).is_none() {
            return Ok(false);
        }
        Ok(Registration::load(self.database, record.number)?
            .is_none_or(|it| it.is_rejected || it.reader.as_deref() != self.reader_of(record)))
    }

    /// Makes the tables match these records. Returns those that were filled from their records.
    pub(super) fn define<'r>(
        self,
        records: impl Iterator<Item = &'r RelationRecord>,
    ) -> Result<BTreeSet<RelationId>> {
        // All old names are freed first, because tables can swap them.
        let mut steps = Vec::new();
        for record in records {
            let old = Registration::load(self.database, record.number)?;
            if old.is_some() {
                self.database.run(&format!("SELECT pg_advisory_xact_lock({DDL_LOCK})"))?;
            }
            let name = match (old.as_ref().and_then(Registration::shape), Shape::of(record)) {
                (Some(old), Some(new)) if old.table() == new.table() => Some(old.table()),
                (Some(old), Some(_)) => {
                    let name = random_name("kanjo_")?;
                    self.database.run(&format!("ALTER TABLE {} RENAME TO {name}", old.table()))?;
                    Some(format!("{}.{name}", quote(&old.schema)))
                }
                (Some(old), None) => self.drop_table(&old.table(), record.number).map(|()| None)?,
                (None, _) => None,
            };
            steps.push((record, old, name));
        }
        let mut filled = BTreeSet::new();
        for (record, old, name) in steps {
            let relation = i64::from(record.number.0);
            let delete = "DELETE FROM kanjo_mirror.user_tables WHERE relation = $1";
            self.database.execute(delete, &[&relation])?;
            if let Some(new) = Shape::load(self.database, record)?
                && self.define_table(old.as_ref().zip(name.as_deref()), &new)?
            {
                filled.insert(record.number);
            }
        }
        Ok(filled)
    }

    fn drop_table(self, table: &str, relation: RelationId) -> Result<()> {
        let rows = records::between(keys_of(relation));
        self.database
            .run(&format!("DROP TABLE IF EXISTS {table}; DELETE FROM {REJECTED_ROWS} WHERE {rows}"))
    }

    /// Alters the table that has the given name now, or else creates it anew, or else rejects it.
    /// Returns whether it was filled.
    fn define_table(self, old: Option<(&Registration, &str)>, new: &Shape<'_>) -> Result<bool> {
        let (database, record, reader) = (self.database, new.record, self.reader_of(new.record));
        let (mut is_altered, mut is_filled, mut problem, mut granted) = (false, true, None, None);
        let labels = new.labels_digest();
        if let Some((registration, name)) = old
            && let Some(old) = registration.shape()
        {
            let has_new_labels = registration.labels_digest != labels;
            let alter = || self.alter(name, &old, new, has_new_labels).map(|it| is_filled = it);
            is_altered = database.attempt(TABLE_ERRORS, alter)?.is_none();
            match is_altered {
                true => granted = registration.reader.as_deref(),
                false => self.drop_table(name, record.number)?,
            }
        }
        if !is_altered {
            (is_filled, problem) = (true, database.attempt(TABLE_ERRORS, || self.create(new))?);
        }
        let ledger_name = format!("{}.{}", quote(&record.schema), quote(&record.name));
        if let Some(problem) = &problem {
            tracing::warn!(table = %ledger_name, %problem, "a table cannot be mirrored");
        } else {
            let has_moved = old.is_some_and(|(old, _)| old.record.schema != record.schema);
            if let Some(reader) = reader.filter(|_| granted != reader || has_moved) {
                let (schema, reader) = (quote(&new.schema), quote(reader));
                database.run(&format!("GRANT USAGE ON SCHEMA {schema} TO {reader}"))?;
            }
            if granted != reader {
                move_grant(database, &new.table(), granted, reader)?;
            }
        }
        let insert = "INSERT INTO kanjo_mirror.user_tables VALUES ($1, $2, $3, $4, $5, $6, $7, $8)";
        let bytes = codec::to_bytes(&Record::Relation(Box::new(record.clone())));
        let (number, name) = (i64::from(record.number.0), problem.is_none().then(|| new.table()));
        let types = Vec::from_iter(enums::types_of(new.definition).map(|it| i64::from(it.0)));
        database.execute(
            insert,
            &[&number, &ledger_name, &name, &problem, &reader, &types, &labels, &bytes],
        )?;
        Ok(is_filled)
    }

    /// Creates the table's schema, and renames an index that has the table's name.
    fn prepare_name(self, shape: &Shape<'_>) -> Result<()> {
        self.database.run(&format!("CREATE SCHEMA IF NOT EXISTS {}", quote(&shape.schema)))?;
        let query = "SELECT EXISTS (SELECT FROM pg_index WHERE indexrelid = to_regclass($1))";
        if self.database.value(query, &[&shape.table()])? {
            let name = random_name(&format!("{:.15}", shape.record.name))?;
            self.database.run(&format!(
                "ALTER INDEX {} RENAME TO {}",
                shape.table(),
                quote(&name)
            ))?;
        }
        Ok(())
    }

    fn create(self, shape: &Shape<'_>) -> Result<()> {
        self.prepare_name(shape)?;
        let own = shape.columns.values().map(|it| format!("{} {}", quote(&it.name), it.ty));
        let proof = PROOF_COLUMNS.map(|(name, ty)| format!("{name} {ty} NOT NULL"));
        let columns = own.chain(proof).collect::<Vec<_>>().join(", ");
        self.database.run(&format!("CREATE TABLE {} ({columns})", shape.table()))?;
        self.fill(shape)?;
        self.create_indexes(shape, shape.indexes())
    }

    fn create_indexes(self, shape: &Shape<'_>, indexes: BTreeMap<String, String>) -> Result<()> {
        for (fingerprint, index) in indexes {
            let name = random_name(&format!("kanjo_{fingerprint}_"))?;
            self.database
                .run(&format!("CREATE INDEX {name} ON {} USING {index}", shape.table()))?;
        }
        Ok(())
    }

    /// Drops the mirror's indexes that a table should not have, and returns those that it lacks.
    fn drop_indexes(self, shape: &Shape<'_>) -> Result<BTreeMap<String, String>> {
        let query = "SELECT indexrelid::regclass::text, substr(relname, 7, 8)
            FROM pg_index JOIN pg_class c ON c.oid = indexrelid
            WHERE indrelid = to_regclass($1) AND relname ~ '^kanjo_[0-9a-f]{8}_[0-9a-f]{16}$'";
        let mut missing = shape.indexes();
        for row in self.database.query(query, &[&shape.table()])? {
            if missing.remove(row.try_get::<_, &str>(1)?).is_none() {
                self.database.run(&format!("DROP INDEX {}", row.try_get::<_, &str>(0)?))?;
            }
        }
        Ok(missing)
    }

    /// Changes the table `name` from one shape to another. Returns whether it was filled again.
    fn alter(
        self,
        name: &str,
        old: &Shape<'_>,
        new: &Shape<'_>,
        has_new_labels: bool,
    ) -> Result<bool> {
        let (database, table) = (self.database, new.table());
        if name != table {
            self.prepare_name(new)?;
            let (schema, unqualified) =
                (quote(&new.schema), name.rsplit('.').next().unwrap_or(name));
            database.run(&format!(
                "ALTER TABLE {name} SET SCHEMA {schema};
                 ALTER TABLE {schema}.{unqualified} RENAME TO {}",
                quote(&new.record.name)
            ))?;
        }
        let missing_indexes = self.drop_indexes(new)?;
        let (statements, mut needs_fill) = column_changes(old, new, &random_name("kanjo_")?);
        needs_fill |= has_new_labels;
        let rejected =
            format!("FROM {REJECTED_ROWS} WHERE {}", records::between(keys_of(new.record.number)));
        if !statements.is_empty() {
            needs_fill |=
                database.value::<bool>(&format!("SELECT EXISTS (SELECT {rejected})"), &[])?;
        }
        if needs_fill {
            database.run(&format!("DELETE FROM {table}; DELETE {rejected}"))?;
        }
        statements.iter().try_for_each(|it| database.run(&format!("ALTER TABLE {table} {it}")))?;
        if needs_fill {
            self.fill(new)?;
        } else if let Some(tag) =
            old.unpublished_tag().filter(|it| Some(*it) != new.unpublished_tag())
        {
            let keys = keys_of(new.record.number);
            records::scan(database, Table::Rows, keys, Some(tag), |page| {
                self.replace(new, page.iter())
            })?;
        }
        self.create_indexes(new, missing_indexes).map(|()| needs_fill)
    }

    /// Fills an empty table from its records.
    fn fill(self, shape: &Shape<'_>) -> Result<()> {
        let keys = keys_of(shape.record.number);
        records::scan(self.database, Table::Rows, keys, None, |page| {
            self.insert(shape, page.iter())
        })
    }

    fn replace<'r, 'v: 'r>(
        self,
        shape: &Shape<'_>,
        rows: impl Iterator<Item = (&'r RowKey, &'r RowVersion<'v>)> + Clone,
    ) -> Result<()> {
        for table in [shape.table().as_str(), REJECTED_ROWS] {
            records::delete(self.database, table, "true", rows.clone().map(|(key, _)| key))?;
        }
        self.insert(shape, rows)
    }

    fn insert<'r, 'v: 'r>(
        self,
        shape: &Shape<'_>,
        rows: impl Iterator<Item = (&'r RowKey, &'r RowVersion<'v>)>,
    ) -> Result<()> {
        let (mut buffer, mut lines, mut bytes) = (Line::default(), Vec::new(), 0);
        for (key, version) in rows {
            match shape.line(key, version, &mut buffer) {
                Ok(None) => {}
                Ok(Some(line)) => {
                    bytes += line.len();
                    lines.push((*key, line.to_owned()));
                }
                Err(error) => self.reject(shape, key, &error.to_string())?,
            }
            if bytes >= LINES_BYTES_TARGET {
                self.insert_lines(shape, &std::mem::take(&mut lines))?;
                bytes = 0;
            }
        }
        self.insert_lines(shape, &lines)
    }

    /// Inserts lines, and finds those that PostgreSQL refuses by bisection.
    fn insert_lines(self, shape: &Shape<'_>, lines: &[(RowKey, String)]) -> Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        let copy = || {
            self.database
                .copy_in(&shape.layout(), |sink| lines.iter().try_for_each(|it| sink(&it.1)))
        };
        let Some(problem) = self.database.attempt(ROW_ERRORS, copy)? else { return Ok(()) };
        if let [(key, _)] = lines {
            return self.reject(shape, key, &problem);
        }
        let (first, second) = lines.split_at(lines.len() / 2);
        self.insert_lines(shape, first).and_then(|()| self.insert_lines(shape, second))
    }

    fn reject(self, shape: &Shape<'_>, key: &RowKey, problem: &str) -> Result<()> {
        // The problem can quote a private value, so it is not logged.
        tracing::warn!(table = %shape.table(), "a row cannot be mirrored; see {REJECTED_ROWS}");
        let insert = format!("INSERT INTO {REJECTED_ROWS} VALUES ($1, $2, left($3, 500))");
        let (relation, problem) = (i64::from(shape.record.number.0), problem.replace('\0', " "));
        self.database.execute(&insert, &[&key.0.0.as_slice(), &relation, &problem]).map(drop)
    }
}

/// Returns the clauses of `ALTER TABLE` that turn one shape's columns into another's, and whether
/// the values of existing rows change. `spare` is a prefix of unused column names.
fn column_changes(old: &Shape<'_>, new: &Shape<'_>, spare: &str) -> (Vec<String>, bool) {
    // All old names are freed first, because columns can swap them.
    let (mut first, mut second, mut changes_values) = (Vec::new(), Vec::new(), false);
    for (position, column) in &old.columns {
        let name = quote(&column.name);
        let Some(kept) = new.columns.get(position) else {
            first.push(format!("DROP COLUMN {name}"));
            continue;
        };
        if kept.ty != column.ty {
            first.push(format!("ALTER COLUMN {name} TYPE {} USING NULL", kept.ty));
            changes_values = true;
        }
        if kept.name != column.name {
            first.push(format!("RENAME COLUMN {name} TO {spare}_{position}"));
            second.push(format!("RENAME COLUMN {spare}_{position} TO {}", quote(&kept.name)));
        }
    }
    for (position, column) in new.columns.iter().filter(|(at, _)| !old.columns.contains_key(*at)) {
        second.push(format!("ADD COLUMN {} {}", quote(&column.name), column.ty));
        let was_hidden = usize::from(*position) < old.definition.columns.len();
        changes_values |= was_hidden || !new.definition.value(&[], *position).is_null();
    }
    first.append(&mut second);
    (first, changes_values)
}
