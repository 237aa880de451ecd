//! User tables: follows their definitions, and derives their rows from the stored records.
//!
//! # Invariants
//! - `kanjo_mirror.user_tables` has the record according to which each table was made.
//! - A table is altered in place if possible, so that its grants and the views on it remain. It is
//!   never dropped with `CASCADE`.
//! - A table or row that PostgreSQL cannot hold is left out and listed. It does not stop the
//!   mirror, because anyone who may write to the ledger could otherwise do that.
//! - Nor does anything that a user of the database builds on a table or locks. The table is then
//!   [withheld](super::withheld), and filled again once it can be changed.

use super::builtin::move_grant;
use super::copy::Line;
use super::database::{Database, quote};
use super::error::{MirrorError, Result};
use super::records::{self, Changes, RowVersion, keys_of, relations};
use super::shape::{PROOF_COLUMNS, Shape};
use super::withheld;
use kanjo_auth::policy::has_rights;
use kanjo_sql_server::enums;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{RIGHT_SELECT, RelationRecord};
use kanjo_types::row::{relation_bounds, relation_of_key};
use kanjo_types::{RelationId, codec};
use std::collections::{BTreeMap, BTreeSet};

/// The key of the advisory lock that a change to a table's definition holds.
const DDL_LOCK: &str = "1801547370, 2";
/// The classes of SQLSTATEs for a value and a size that PostgreSQL does not support.
const ROW_ERRORS: &[&str] = &["22", "54"];
/// The same, and those for a definition.
const TABLE_ERRORS: &[&str] = &["0A", "22", "42", "54"];
/// The classes with which another user's view, lock, constraint, trigger or publication prevents a
/// change.
const BLOCKED_ERRORS: &[&str] = &["09", "0A", "23", "27", "2B", "40", "42", "55", "P0"];
/// Limits the time for which payments wait for a lock on a user table.
const WAIT_BRIEFLY: &str = "SET LOCAL lock_timeout = '100ms'";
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
        let query = &database.schemas.adapt(
            "SELECT record, problem IS NOT NULL AS is_rejected, reader, labels_digest
            FROM kanjo_mirror.user_tables WHERE relation = $1",
        );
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
    fn shape(&self, database: &Database) -> Option<Shape<'_>> {
        Shape::of(database, &self.record).filter(|_| !self.is_rejected)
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
        let database = self.database;
        let changed = relations(changes.records(Table::Relations)).map(|record| record.number);
        let mut due = BTreeSet::from_iter(changed);
        due.extend(self.users_of_types(&due)?);
        due.extend(withheld::list(database, withheld::DUE)?);
        let mut skipped = self.follow(&due)?;
        for relation in withheld::list(database, withheld::SAFE)? {
            withheld::release(database, relation)?;
        }
        let Some(rows) = changes.written.get(&Table::Rows) else { return Ok(()) };
        skipped.extend(withheld::list(database, withheld::BEHIND)?);
        database.run(WAIT_BRIEFLY)?;
        let written: BTreeSet<RelationId> = rows.keys().copied().map(relation_of_key).collect();
        for relation in written.difference(&skipped) {
            let registration = Registration::load(database, *relation)?;
            if let Some(registration) = registration.filter(|it| !it.is_rejected)
                && let Some(shape) = Shape::load(database, &registration.record)?
            {
                let (from, to) = relation_bounds(*relation);
                let replace = || self.replace(&shape, rows.range(from..=to));
                if let Some(problem) = database.attempt(BLOCKED_ERRORS, replace)? {
                    self.leave_behind(shape.record, &problem)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the tables whose enum types are among `changed`, and have other labels now. The
    /// ledger does not rewrite those of other owners.
    fn users_of_types(self, changed: &BTreeSet<RelationId>) -> Result<Vec<RelationId>> {
        let (changed, mut users) =
            (Vec::from_iter(changed.iter().map(|it| i64::from(it.0))), Vec::new());
        if changed.is_empty() {
            return Ok(users);
        }
        let query = &self
            .database
            .schemas
            .adapt("SELECT relation FROM kanjo_mirror.user_tables WHERE enum_types && $1");
        for row in self.database.query(query, &[&changed])? {
            if let Some(old) = Registration::load(self.database, withheld::relation_of(&row)?)?
                && let Some(new) = Shape::load(self.database, &old.record)?
                && new.labels_digest() != old.labels_digest
            {
                users.push(old.record.number);
            }
        }
        Ok(users)
    }

    /// Makes the tables of these relations match their stored records, and leaves those behind that
    /// are blocked. Returns those that were filled from their records.
    pub(super) fn follow(self, due: &BTreeSet<RelationId>) -> Result<BTreeSet<RelationId>> {
        let database = self.database;
        let keys = Vec::from_iter(due.iter().copied().map(RowKey::relation));
        let stored = records::get(database, Table::Relations, &keys)?;
        let (records, mut filled) = (Vec::from_iter(relations(stored.iter())), BTreeSet::new());
        if records.is_empty() {
            return Ok(filled);
        }
        database.run(&format!("SELECT pg_advisory_xact_lock({DDL_LOCK}); {WAIT_BRIEFLY}"))?;
        let mut attempt = |records: &[&RelationRecord]| match self.name_conflict(records)? {
            Some(problem) => Ok(Some(problem)),
            None => database
                .attempt(BLOCKED_ERRORS, || self.redefine(records).map(|it| filled.extend(it))),
        };
        // Tables can swap their names, so they are first tried together.
        if attempt(&records)?.is_some() {
            database.run("SET LOCAL lock_timeout = '1ms'")?;
            for record in &records {
                if let Some(problem) = attempt(&[*record])? {
                    self.leave_behind(record, &problem)?;
                }
            }
        }
        Ok(filled)
    }

    fn leave_behind(self, record: &RelationRecord, problem: &str) -> Result<()> {
        let table = format!("{}.{}", quote(&record.schema), quote(&record.name));
        if !withheld::list(self.database, withheld::BEHIND)?.contains(&record.number) {
            // The problem can quote a private value, so it is not logged.
            tracing::warn!(%table, "a table cannot be changed, and is withheld; see the status");
        }
        let problem = format!("the table {table} cannot be changed, and is withheld: {problem}");
        withheld::withhold(self.database, record.number, Some(&problem))
    }

    /// Says so if one of the tables needs a name that a table other than these still has.
    fn name_conflict(self, records: &[&RelationRecord]) -> Result<Option<String>> {
        let names = Vec::from_iter(
            records.iter().filter_map(|it| Some(Shape::of(self.database, it)?.table())),
        );
        let numbers = Vec::from_iter(records.iter().map(|it| i64::from(it.number.0)));
        let query = &self.database.schemas.adapt(
            "SELECT min(mirror_name) || ' is the name of another table, which is blocked'
            FROM kanjo_mirror.user_tables WHERE mirror_name = ANY($1) AND relation <> ALL($2)",
        );
        self.database.value(query, &[&names, &numbers])
    }

    /// Works like [`Self::define`], and withholds the tables that older snapshots would misread.
    fn redefine(self, records: &[&RelationRecord]) -> Result<BTreeSet<RelationId>> {
        let (database, mut before) = (self.database, Vec::new());
        let file_of = |table: Option<String>| {
            database.value::<Option<u32>>("SELECT pg_relation_filenode(to_regclass($1))", &[&table])
        };
        let behind = withheld::list(database, withheld::BEHIND)?;
        for record in records {
            // A reader knows the table by its new name, which another one may have had.
            let by_name = file_of(Shape::of(self.database, record).map(|it| it.table()))?;
            let own = file_of(withheld::table_of(database, record.number)?)?;
            before.push((by_name.or(own), withheld::release(database, record.number)?));
        }
        let filled = self.define(records, &behind)?;
        for (record, (old, was_withheld)) in records.iter().zip(before) {
            let new = file_of(withheld::table_of(database, record.number)?)?;
            if new.is_some() && (was_withheld || old.is_some() && old != new) {
                withheld::withhold(database, record.number, None)?;
            }
        }
        Ok(filled)
    }

    fn rejected_rows(self) -> String {
        self.database.schemas.name("kanjo_mirror.rejected_rows")
    }

    fn reader_of(&self, record: &RelationRecord) -> Option<&str> {
        self.reader.filter(|_| has_rights(record, &[], RIGHT_SELECT))
    }

    /// Returns whether a relation's table is missing, or has other grants than it should.
    pub(super) fn is_outdated(self, record: &RelationRecord) -> Result<bool> {
        if Shape::of(self.database, record).is_none() {
            return Ok(false);
        }
        Ok(Registration::load(self.database, record.number)?
            .is_none_or(|it| it.is_rejected || it.reader.as_deref() != self.reader_of(record)))
    }

    /// Makes the tables match these records. Returns those that were filled from their records,
    /// which include all that were `behind`.
    fn define(
        self,
        records: &[&RelationRecord],
        behind: &BTreeSet<RelationId>,
    ) -> Result<BTreeSet<RelationId>> {
        // All old names are freed first, because tables can swap them.
        let mut steps = Vec::new();
        for record in records {
            let old = Registration::load(self.database, record.number)?;
            let name = match (
                old.as_ref().and_then(|it| it.shape(self.database)),
                Shape::of(self.database, record),
            ) {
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
            let delete = &self
                .database
                .schemas
                .adapt("DELETE FROM kanjo_mirror.user_tables WHERE relation = $1");
            self.database.execute(delete, &[&relation])?;
            if let Some(new) = Shape::load(self.database, record)?
                && self.define_table(
                    old.as_ref().zip(name.as_deref()),
                    &new,
                    behind.contains(&record.number),
                )?
            {
                filled.insert(record.number);
            }
        }
        Ok(filled)
    }

    fn drop_table(self, table: &str, relation: RelationId) -> Result<()> {
        let rows = records::between(keys_of(relation));
        self.database.run(&format!(
            "DROP TABLE IF EXISTS {table}; DELETE FROM {} WHERE {rows}",
            self.rejected_rows()
        ))
    }

    /// Alters the table that has the given name now, or else creates it anew, or else rejects it.
    /// Returns whether it was filled.
    fn define_table(
        self,
        old: Option<(&Registration, &str)>,
        new: &Shape<'_>,
        is_behind: bool,
    ) -> Result<bool> {
        let (database, record, reader) = (self.database, new.record, self.reader_of(new.record));
        let (mut is_altered, mut is_filled, mut problem, mut granted) = (false, true, None, None);
        let labels = new.labels_digest();
        if let Some((registration, name)) = old
            && let Some(old) = registration.shape(self.database)
        {
            let has_old_rows = is_behind || registration.labels_digest != labels;
            let alter = || self.alter(name, &old, new, has_old_rows).map(|it| is_filled = it);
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
        let insert = &self
            .database
            .schemas
            .adapt("INSERT INTO kanjo_mirror.user_tables VALUES ($1, $2, $3, $4, $5, $6, $7, $8)");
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
        // Without a primary key, a publication of the table would refuse every deletion.
        let key = format!("CONSTRAINT {} PRIMARY KEY (kanjo_key)", random_name("kanjo_")?);
        self.database.run(&format!("ALTER TABLE {} ADD {key}", shape.table()))?;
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
        has_old_rows: bool,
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
        needs_fill |= has_old_rows;
        let rejected = format!(
            "FROM {} WHERE {}",
            self.rejected_rows(),
            records::between(keys_of(new.record.number))
        );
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
        for table in &[shape.table(), self.rejected_rows()] {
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
        let rejected = self.rejected_rows();
        // The problem can quote a private value, so it is not logged.
        tracing::warn!(table = %shape.table(), "a row cannot be mirrored; see {rejected}");
        let insert = format!("INSERT INTO {rejected} VALUES ($1, $2, left($3, 500))");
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
        if kept.ty != column.ty && old.is_widened_in(new, *position) {
            first.push(format!("ALTER COLUMN {name} TYPE {}", kept.ty));
        } else if kept.ty != column.ty {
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
