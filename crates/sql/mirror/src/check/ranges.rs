//! The part of the check that compares current rows with range proofs.
//!
//! A proof is for the ledger's latest block, which is ahead of the mirror. The blocks in between
//! show which rows have changed since; those are left out, and counted.

use super::comparison::{Comparison, DifferenceKind};
use super::log::LOGGED_TABLES;
use super::{Checker, among, check_content, definitions, mirrored_tables, source_of};
use crate::copy::Line;
use crate::cursor::Cursor;
use crate::database::{Database, quote};
use crate::error::{MirrorError, Result};
use crate::ledger::follow_chain;
use crate::records::{self, ALL_KEYS, RowVersion, Versions, keys_of, relations};
use crate::shape::Shape;
use crate::user_tables::without_ddl;
use crate::withheld;
use kanjo_api::keys::{next_key, previous_key};
use kanjo_client::ClientError;
use kanjo_proof::{Fact, Statement};
use kanjo_sql_server::follower::FollowError;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Hash, RelationId};
use std::collections::{BTreeMap, BTreeSet};

/// The number of the mirror's rows in one range, unless the proof would be too large.
const RANGE_ROWS: usize = 1_024;
/// The same for the tables whose records the node reads from its blocks.
const LOGGED_RANGE_ROWS: usize = 256;
/// Maximum number of rows by which the ledger may be ahead.
const CHANGED_ROWS_MAX: usize = 1 << 20;

/// Returns the records of a statement, if it proves exactly one range of a table.
fn proven_records(
    statement: Statement,
    table: Table,
    from: RowKey,
    to: RowKey,
) -> Result<Vec<Record>> {
    let Fact::Ranges { ranges } = statement.fact else {
        return Err(MirrorError::Untrusted("it did not send a range proof".to_owned()));
    };
    // The node splits a range by partition.
    let end = ranges.iter().try_fold(from, |next, range| {
        (range.table == table && range.from == next).then(|| next_key(range.to))
    });
    if end != Some(next_key(to)) {
        return Err(MirrorError::Untrusted("it proved other ranges".to_owned()));
    }
    Ok(ranges.into_iter().flat_map(|range| range.records).collect())
}

/// The rows that the ledger has changed since the mirror's height.
#[derive(Default)]
struct LaterChanges {
    /// The mirror's height and header hash.
    start: Option<(u64, Hash)>,
    /// The last block that was read, and its header hash.
    end: (u64, Hash),
    keys: BTreeSet<(Table, RowKey)>,
}

struct RangeCheck<'a> {
    checker: &'a Checker<'a>,
    comparison: &'a mut Comparison,
    tables: Vec<Table>,
    later: LaterChanges,
    skipped_rows: u64,
}

/// Checks the state tables and the user tables. Returns the number of rows that were left out.
pub(super) fn check(
    checker: &Checker<'_>,
    includes_logged: bool,
    comparison: &mut Comparison,
) -> Result<u64> {
    let tables =
        mirrored_tables().filter(|table| includes_logged || !LOGGED_TABLES.contains(table));
    let (tables, later) = (tables.collect::<Vec<_>>(), LaterChanges::default());
    let mut check =
        RangeCheck { checker, comparison, tables: tables.clone(), later, skipped_rows: 0 };
    for table in tables.into_iter().filter(|table| *table != Table::Rows) {
        check.table(table, None)?;
    }
    // The records of the relations have been checked, so none is missing here.
    for relation in checker.database.snapshot(|| user_tables(checker.database, check.comparison))? {
        check.table(Table::Rows, Some(relation))?;
    }
    Ok(check.skipped_rows)
}

/// Returns the ledger's user tables, and reports any other table in their schemas.
fn user_tables(database: &Database, comparison: &mut Comparison) -> Result<Vec<RelationId>> {
    let mut tables = BTreeMap::new();
    records::scan(database, Table::Relations, ALL_KEYS, None, |page| {
        let records = relations(page.values().map(|it| &it.row.record));
        tables.extend(
            records
                .filter_map(|it| Shape::of(database, it))
                .map(|it| (it.table(), it.record.number)),
        );
        Ok(())
    })?;
    let query = "SELECT nspname, relname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
        WHERE relkind IN ('r', 'p') AND nspname ~ $1";
    let pattern = format!("^{}", database.schemas.name("ledger(_|[0-9a-f]{32}$)"));
    for row in database.query(query, &[&pattern])? {
        let table =
            format!("{}.{}", quote(row.try_get("nspname")?), quote(row.try_get("relname")?));
        if !tables.contains_key(&table) {
            comparison.report(&table, "", DifferenceKind::Extra, Vec::new(), "the whole table");
        }
    }
    Ok(tables.into_values().collect())
}

impl RangeCheck<'_> {
    /// Checks a built-in table, or the rows of one user table.
    fn table(&mut self, table: Table, relation: Option<RelationId>) -> Result<()> {
        let (low, high) = relation.map_or(ALL_KEYS, keys_of).into_inner();
        let first = next_key(low);
        let last = previous_key(high);
        let mut rows = if LOGGED_TABLES.contains(&table) { LOGGED_RANGE_ROWS } else { RANGE_ROWS };
        let (database, mut from) = (self.checker.database, first);
        while from <= last && !self.comparison.is_full() {
            let step = || {
                self.start_at(&Cursor::loaded(database)?)?;
                let to = self.range_end(table, from, last, rows)?;
                // The first and the last range also cover keys that no row can have.
                let lower =
                    (from != first).then(|| format!("kanjo_key > '\\x{}'", previous_key(from).0));
                let upper = (to != last).then(|| {
                    let or_null = if from == first { " OR kanjo_key IS NULL" } else { "" };
                    format!("(kanjo_key <= '\\x{}'{or_null})", to.0)
                });
                let bounds = ["true".to_owned()].into_iter().chain(lower).chain(upper);
                let bounds = bounds.collect::<Vec<_>>().join(" AND ");
                match self.checker.ledger.prove(&[(table, from, to)]) {
                    Err(error) if is_too_large(&error) && rows > 1 => {
                        rows /= 4;
                        return Ok(());
                    }
                    Err(error) if is_too_large(&error) => {
                        let (name, key) = (self.name_of(table, relation)?, from.0.to_string());
                        let text = "thousands of rows from this key on";
                        self.comparison.report(
                            &name,
                            &key,
                            DifferenceKind::Missing,
                            Vec::new(),
                            text,
                        );
                    }
                    proof => {
                        let statement = (self.checker.verify)(proof?)?;
                        self.compare(statement, table, relation, from, to, &bounds)?;
                    }
                }
                from = next_key(to);
                Ok(())
            };
            match relation {
                Some(_) => without_ddl(database, || database.snapshot(step))?,
                None => database.snapshot(step)?,
            }
        }
        Ok(())
    }

    fn name_of(&self, table: Table, relation: Option<RelationId>) -> Result<String> {
        let database = self.checker.database;
        let records = records::get(database, Table::Relations, &relation.map(RowKey::relation))?;
        let shape = relations(records.iter()).find_map(|it| Shape::of(database, it));
        Ok(shape.map_or_else(|| database.schemas.builtin(table.name()), |shape| shape.table()))
    }

    /// Finds the rows that have changed between the mirror's height and the ledger's.
    fn start_at(&mut self, cursor: &Cursor) -> Result<()> {
        let start = (cursor.height, cursor.header_hash);
        if self.later.start != Some(start) {
            self.later = LaterChanges { start: Some(start), end: start, keys: BTreeSet::new() };
        }
        let client = &self.checker.ledger.client;
        client.require_height(cursor.height);
        self.read_up_to(client.feed_tip()?.height)
    }

    fn read_up_to(&mut self, height: u64) -> Result<()> {
        let LaterChanges { end, keys, .. } = &mut self.later;
        while end.0 < height {
            let blocks = self.checker.ledger.final_blocks(end.0 + 1, height)?;
            blocks.iter().try_for_each(check_content)?;
            *end = (end.0 + blocks.len() as u64, follow_chain(end.1, &blocks)?);
            for row in blocks.iter().flat_map(|block| &block.entries).flat_map(|entry| &entry.rows)
            {
                if let Some((table, key)) =
                    row.record.table_and_key().filter(|it| self.tables.contains(&it.0))
                {
                    keys.insert((table, key));
                    keys.extend(row.retired.as_ref().map(|retired| (table, retired.key)));
                }
            }
            if keys.len() > CHANGED_ROWS_MAX {
                return Err(MirrorError::TooFarBehind);
            }
        }
        Ok(())
    }

    /// Returns the end of a range that has at most `rows` of the mirror's rows, and as many changed
    /// ones.
    fn range_end(&self, table: Table, from: RowKey, last: RowKey, rows: usize) -> Result<RowKey> {
        let query = format!(
            "SELECT kanjo_key, height, position FROM {} AND {} AND length(kanjo_key) = 32
             ORDER BY kanjo_key OFFSET {} LIMIT 1",
            source_of(self.checker.database, table),
            records::between(from..=last),
            rows - 1
        );
        let stored =
            self.checker.database.query(&query, &[])?.first().map(records::place_of).transpose()?;
        let changed = self.later.keys.range((table, from)..=(table, last)).nth(rows - 1);
        Ok(stored.map_or(last, |(key, _)| key).min(changed.map_or(last, |(_, key)| *key)))
    }

    fn compare(
        &mut self,
        statement: Statement,
        table: Table,
        relation: Option<RelationId>,
        from: RowKey,
        to: RowKey,
        bounds: &str,
    ) -> Result<()> {
        let (checker, at) = (self.checker, (statement.at.height, statement.at.header));
        self.read_up_to(at.0)?;
        if self.later.end != at {
            return Err(FollowError::Diverged(at.0).into());
        }
        let changed = self.later.keys.range((table, from)..=(table, to)).map(|(_, key)| key);
        self.skipped_rows += changed.clone().count() as u64;
        let condition = format!("{bounds} AND ({}) IS NOT TRUE", among(changed));
        // A proof has no locations. Those of the mirror were checked against the blocks.
        let locations = checker.locations(table, &records::between(from..=to))?;
        let version = |record: Record| {
            let (_, key) = record.table_and_key().filter(|it| !self.later.keys.contains(it))?;
            Some((key, RowVersion::new(record, locations.get(&key).copied().unwrap_or_default())))
        };
        let versions: Versions<'_> =
            proven_records(statement, table, from, to)?.into_iter().filter_map(version).collect();
        let Some(relation) = relation else {
            // No proof has a retired item, but the ledger retires only those that are finished.
            let live = |is_open| {
                format!("{condition} AND (({is_open}) IS NOT FALSE OR {})", among(versions.keys()))
            };
            let condition = match table {
                Table::PendingPayments => live("status = 'open'"),
                Table::Claims => live("open_minor > 0"),
                _ => condition.clone(),
            };
            return checker.compare_state(table, &versions, &condition, self.comparison);
        };
        let own = format!("{condition} AND {}", records::between(keys_of(relation)));
        checker.compare_state(table, &versions, &own, self.comparison)?;
        let record =
            records::get(checker.database, Table::Relations, &[RowKey::relation(relation)])?;
        let shape = relations(record.iter()).next().map(|it| Shape::load(checker.database, it));
        match shape.transpose()?.flatten() {
            Some(shape) => self.compare_user_table(&shape, &versions, &condition),
            None => Ok(()),
        }
    }

    fn compare_user_table(
        &mut self,
        shape: &Shape<'_>,
        versions: &Versions<'_>,
        condition: &str,
    ) -> Result<()> {
        let (database, table) = (self.checker.database, shape.table());
        if withheld::list(database, withheld::BEHIND)?.contains(&shape.record.number) {
            let text = "the latest changes of the table, which is withheld; see the status";
            self.comparison.report(&table, "", DifferenceKind::Missing, Vec::new(), text);
            return Ok(());
        }
        if !definitions::check_user_table(database, shape, self.comparison)? {
            return Ok(());
        }
        let (mut line, mut rejected) = (Line::default(), Vec::new());
        self.comparison.compare(database, &shape.layout(), condition, |sink| {
            for (key, version) in versions {
                match shape.line(key, version, &mut line) {
                    Ok(line) => line.map_or(Ok(()), &mut *sink)?,
                    Err(error) => rejected.push((key.0.to_string(), error.to_string())),
                }
            }
            Ok(())
        })?;
        for (key, problem) in rejected {
            self.comparison.report(&table, &key, DifferenceKind::Missing, Vec::new(), &problem);
        }
        Ok(())
    }
}

/// Returns whether the node refused a range for its size.
fn is_too_large(error: &MirrorError) -> bool {
    matches!(error, MirrorError::Feed(FollowError::Node(ClientError::Refused { status: 400, .. })))
}
