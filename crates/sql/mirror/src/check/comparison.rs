//! The comparison of expected lines with a table's rows.

use crate::copy::{Layout, Sink};
use crate::database::Database;
use crate::error::Result;
use crate::log_rows::LABEL_UNAVAILABLE;
use serde::Serialize;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, RandomState};

const DIFFERENCES_MAX: usize = 1_000;
/// Number of characters with which a row is shown.
const PREVIEW_CHARACTERS: usize = 100;
/// The columns that the check cannot know if the node has pruned the block of an inherited label.
const LABEL_COLUMNS: [&str; 5] =
    ["namespace", "external_id", "category", "metadata", LABEL_UNAVAILABLE];

/// The way in which a row differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceKind {
    /// The ledger has the row, and the mirror does not.
    Missing,
    /// The mirror has a row that the ledger does not, or has it twice.
    Extra,
    /// The row has other values in the mirror.
    Changed,
}

/// A row in which the mirror differs from the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// The table in the mirror.
    pub table: String,
    /// How it differs.
    pub kind: DifferenceKind,
    /// The row's `kanjo_key`, or else the columns that identify it. Empty if many rows are meant.
    pub key: String,
    /// The changed columns.
    pub columns: Vec<String>,
    /// The start of the row's other values.
    pub row: String,
}

/// A line, reduced to a bounded size.
struct Expected {
    /// A keyed hash of each field; `None` if any value is right.
    fields: Vec<Option<u64>>,
    preview: String,
}

/// Splits a line into its key and a preview of the rest.
fn split(layout: &Layout, line: &str) -> (String, String) {
    let mut fields = line.splitn(layout.key_columns + 1, '\t');
    let key = fields.by_ref().take(layout.key_columns).collect::<Vec<_>>().join(" ");
    let rest = fields.next().unwrap_or_default().chars().take(PREVIEW_CHARACTERS).collect();
    (key.replace("\\\\x", ""), rest)
}

/// The differences that were found so far.
#[derive(Default)]
pub(super) struct Comparison {
    /// By table and key. The first finding about a row is kept.
    differences: BTreeMap<(String, String), Difference>,
    pub rows: u64,
    hasher: RandomState,
}

impl Comparison {
    pub(super) fn is_full(&self) -> bool {
        self.differences.len() >= DIFFERENCES_MAX
    }

    pub(super) fn into_differences(self) -> Vec<Difference> {
        self.differences.into_values().collect()
    }

    pub(super) fn report(
        &mut self,
        table: &str,
        key: &str,
        kind: DifferenceKind,
        columns: Vec<String>,
        row: &str,
    ) {
        if !self.is_full() {
            // The text comes from the database, and goes to a terminal.
            let clean = |text: &str| text.replace(char::is_control, " ");
            let (table, key, row) = (clean(table), clean(key), clean(row));
            let entry = self.differences.entry((table.clone(), key.clone()));
            entry.or_insert(Difference { table, kind, key, columns, row });
        }
    }

    /// Compares the rows that meet `condition` with the lines that `expected` passes to its
    /// argument.
    pub(super) fn compare(
        &mut self,
        database: &Database,
        layout: &Layout,
        condition: &str,
        expected: impl FnOnce(Sink<'_>) -> Result<()>,
    ) -> Result<()> {
        let has_labels = layout.table.starts_with(&database.schemas.builtin(""))
            && layout.columns.last().is_some_and(|name| name == LABEL_UNAVAILABLE);
        let mut lines = HashMap::new();
        expected(&mut |line| {
            let is_unknown = has_labels && line.ends_with('t');
            let field = |(name, field): (&String, &str)| {
                (!is_unknown || !LABEL_COLUMNS.contains(&name.as_str()))
                    .then(|| self.hasher.hash_one(field))
            };
            let fields = layout.columns.iter().zip(line.split('\t')).map(field).collect();
            let (key, preview) = split(layout, line);
            lines.insert(key, Expected { fields, preview });
            Ok(())
        })?;
        self.rows += lines.len() as u64;
        let table = layout.table.as_str();
        database.copy_out(layout, condition, |line| {
            let (key, preview) = split(layout, line);
            let Some(Expected { fields, .. }) = lines.remove(&key) else {
                return self.report(table, &key, DifferenceKind::Extra, Vec::new(), &preview);
            };
            let pairs = layout.columns.iter().zip(line.split('\t').zip(fields));
            let changed = pairs.filter(|(_, (found, hash))| {
                hash.is_some_and(|hash| hash != self.hasher.hash_one(*found))
            });
            let columns: Vec<String> = changed.map(|(name, _)| name.clone()).collect();
            if !columns.is_empty() {
                self.report(table, &key, DifferenceKind::Changed, columns, &preview);
            }
        })?;
        for (key, Expected { preview, .. }) in lines {
            self.report(table, &key, DifferenceKind::Missing, Vec::new(), &preview);
        }
        Ok(())
    }
}
