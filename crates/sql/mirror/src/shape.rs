//! The form of a user table in PostgreSQL: its name, columns, indexes and rows.
//!
//! Anyone who may create a table chooses these names, so all such tables are in schemas that start
//! with `ledger`. There they can neither replace nor hide anything else in the database.

use super::copy::{Layout, Line};
use super::database::{Database, quote};
use super::records::{self, RowVersion, relations};
use kanjo_sql_server::enums::{self, EnumColumns};
use kanjo_sql_server::values::sql_type;
use kanjo_sql_types::Result;
use kanjo_types::hash::{self, TAG_ITEM};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{
    Column, ColumnType, Definition, LeaseState, RELATION_NAME_MAX, RelationKind, RelationRecord,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The columns that identify a row's current version in the ledger, with their types.
pub(super) const PROOF_COLUMNS: [(&str, &str); 5] = [
    ("kanjo_key", "bytea"),
    ("kanjo_version", "bigint"),
    ("kanjo_height", "bigint"),
    ("kanjo_position", "bigint"),
    ("kanjo_record_hash", "text"),
];
/// The columns that every table has in PostgreSQL.
const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"];

/// Maximum number of indexes, besides that on `kanjo_key`. Each takes a lock in PostgreSQL.
const INDEXES_MAX: usize = 8;
/// Maximum number of columns in an index, and of characters in each: 4 × 512 bytes always fit into
/// an entry of a B-tree.
const INDEX_COLUMNS_MAX: usize = 4;
const INDEXED_CHARACTERS_MAX: u32 = 128;

fn digest(text: &str) -> String {
    hash::digest(TAG_ITEM, &[b"mirror", text.as_bytes()]).to_string()
}

/// Returns whether every value of a column fits into an entry of a B-tree.
fn is_small(column: &Column) -> bool {
    let is_small = match column.kind {
        ColumnType::Boolean
        | ColumnType::Smallint
        | ColumnType::Integer
        | ColumnType::Bigint
        | ColumnType::Real
        | ColumnType::Double
        | ColumnType::Uuid
        | ColumnType::Date
        | ColumnType::Time(_)
        | ColumnType::Timestamp(_)
        | ColumnType::Timestamptz(_)
        | ColumnType::Interval(_)
        | ColumnType::Numeric(Some(_)) => true,
        ColumnType::Varchar(Some(length)) | ColumnType::Char(length) => {
            length <= INDEXED_CHARACTERS_MAX
        }
        ColumnType::Numeric(None)
        | ColumnType::Text
        | ColumnType::Varchar(None)
        | ColumnType::Bytea
        | ColumnType::Json
        | ColumnType::Jsonb => false,
    };
    is_small && !column.is_array
}

/// A visible column.
#[derive(PartialEq, Eq)]
pub(super) struct ShapeColumn {
    pub name: String,
    pub ty: String,
}

/// A user table as the mirror has it.
pub(super) struct Shape<'a> {
    pub record: &'a RelationRecord,
    pub definition: &'a Definition,
    pub schema: String,
    /// The visible columns, by their positions in the ledger.
    pub columns: BTreeMap<u16, ShapeColumn>,
    /// The enum columns that store labels which the owner of their type has renamed.
    renamed: EnumColumns,
}

impl<'a> Shape<'a> {
    /// Returns the shape of a relation, if it is a table that exists. To format its rows, use
    /// [`Self::load`].
    pub(super) fn of(database: &Database, record: &'a RelationRecord) -> Option<Self> {
        let definition = match &record.kind {
            RelationKind::Table(definition) => (!record.dropped).then_some(definition)?,
            RelationKind::View(_) | RelationKind::Sequence(_) | RelationKind::Schema => {
                return None;
            }
        };
        let mut schema = database.schemas.name(format_args!("ledger_{}", record.schema));
        if schema.len() > RELATION_NAME_MAX {
            schema = database.schemas.name(format_args!("ledger{:.32}", digest(&record.schema)));
        }
        let reserved = || PROOF_COLUMNS.map(|(name, _)| name).into_iter().chain(SYSTEM_COLUMNS);
        let column = |(position, column): (u16, &Column)| {
            let mut name = column.name.clone();
            if reserved().any(|it| it == name) {
                while definition.visible().any(|(_, other)| other.name == name) {
                    name.push('_');
                }
            }
            let (ty, modifier) = sql_type(column);
            (position, ShapeColumn { name, ty: ty.format(modifier) })
        };
        Some(Self {
            record,
            definition,
            schema,
            columns: definition.visible().map(column).collect(),
            renamed: EnumColumns::default(),
        })
    }

    /// Like [`Self::of`], with the labels that the table's enum types have in the mirror's records.
    pub(super) fn load(
        database: &Database,
        record: &'a RelationRecord,
    ) -> super::Result<Option<Self>> {
        let Some(shape) = Self::of(database, record) else { return Ok(None) };
        let keys: Vec<_> = enums::types_of(shape.definition).map(RowKey::relation).collect();
        let found = records::get(database, Table::Relations, &keys)?;
        let types: BTreeMap<_, _> = relations(found.iter())
            .filter(|it| !it.dropped)
            .filter_map(|it| Some((it.number, Arc::new(enums::labels_of(&it.kind)?))))
            .collect();
        let columns = EnumColumns::with_types(shape.definition, |number| types.get(&number));
        Ok(Some(Self { renamed: columns.only_renamed(), ..shape }))
    }

    /// Returns a digest of the renamed labels. If it changes, so do rows whose records have not.
    pub(super) fn labels_digest(&self) -> String {
        let columns = self.renamed.all().iter();
        let renamed: Vec<_> =
            columns.map(|it| (it.position, Vec::from_iter(it.renamed()))).collect();
        digest(&serde_json::json!(renamed).to_string())
    }

    /// Returns the qualified and quoted name.
    pub(super) fn table(&self) -> String {
        format!("{}.{}", quote(&self.schema), quote(&self.record.name))
    }

    /// Returns whether a column only has a higher limit in `new`, so that PostgreSQL keeps its
    /// values and does not rewrite the table.
    pub(super) fn is_widened_in(&self, new: &Self, position: u16) -> bool {
        use ColumnType::{Numeric, Text, Varchar};
        let columns = self.definition.column(position).zip(new.definition.column(position));
        columns.is_some_and(|(old, new)| {
            let has_limits = [old, new]
                .map(|it| !it.is_array && matches!(it.kind, Numeric(_) | Text | Varchar(_)));
            has_limits == [true; 2] && new.kind.includes(old.kind)
        })
    }

    /// Returns the tag of the staged rows that readers do not see.
    pub(super) fn unpublished_tag(&self) -> Option<u64> {
        let lease = self.record.lease.as_deref();
        lease.filter(|lease| lease.state != LeaseState::Published).map(|lease| lease.tag)
    }

    /// Returns the indexes, each as a fingerprint and the end of its `CREATE INDEX`. The
    /// fingerprint changes with the types of the columns, but not with their names.
    pub(super) fn indexes(&self) -> BTreeMap<String, String> {
        let table = self.definition;
        let keys = table.unique_keys().map(|(_, key)| key.columns.clone());
        let foreign = table.foreign_keys().map(|(_, key)| key.columns.clone());
        let declared = table.indexes.iter().map(|index| index.leading_columns());
        let (mut seen, mut indexes) = (BTreeSet::new(), Vec::new());
        for columns in keys.chain(declared).chain(foreign) {
            indexes.extend(self.index(&columns).filter(|(name, _)| seen.insert(name.clone())));
        }
        indexes.into_iter().take(INDEXES_MAX).collect()
    }

    /// Returns an index on the leading columns that can never refuse a row.
    fn index(&self, positions: &[u16]) -> Option<(String, String)> {
        let table = self.definition;
        let first = table.column(*positions.first()?)?;
        let small = positions.iter().take_while(|at| table.column(**at).is_some_and(is_small));
        let (method, count) = match small.count() {
            // The ledger limits the size of a row key.
            _ if table.key.starts_with(positions) && !first.is_array => ("btree", positions.len()),
            0 if first.is_array => return None,
            0 if matches!(first.kind, ColumnType::Text | ColumnType::Varchar(_)) => ("spgist", 1),
            count => ("btree", count.min(INDEX_COLUMNS_MAX)),
        };
        let columns =
            positions.iter().take(count).map_while(|at| Some((at, self.columns.get(at)?)));
        let (identity, names): (Vec<_>, Vec<_>) =
            columns.map(|(at, it)| (format!("{at} {}", it.ty), quote(&it.name))).unzip();
        let fingerprint = format!("{:.8}", digest(&format!("{method} {}", identity.join(","))));
        (!names.is_empty()).then(|| (fingerprint, format!("{method} ({})", names.join(", "))))
    }

    pub(super) fn layout(&self) -> Layout {
        let own = self.columns.values().map(|column| column.name.as_str());
        Layout::new(self.table(), 1, PROOF_COLUMNS.map(|(name, _)| name).into_iter().chain(own))
    }

    /// Formats a row, unless it does not exist for readers.
    pub(super) fn line<'l>(
        &self,
        key: &RowKey,
        RowVersion { row, at }: &RowVersion<'_>,
        line: &'l mut Line,
    ) -> Result<Option<&'l str>> {
        let Record::Row(stored) = &row.record else { return Ok(None) };
        let Some(values) = stored.visible(self.record) else { return Ok(None) };
        line.start().bytes(&key.0.0).plain(stored.links.version);
        line.plain(at.height).plain(at.position).plain(row.hash);
        for (position, column) in self.definition.visible() {
            let value = self.definition.value(values, position);
            let (ty, _) = self.renamed.sql_type(position, column);
            line.datum(&self.renamed.to_datum(value, position, column)?, ty)?;
        }
        Ok(Some(line.as_str()))
    }
}
