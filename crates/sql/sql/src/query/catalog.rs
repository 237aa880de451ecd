//! The user-defined relations, as one statement sees them.

use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::session::transaction::WriteSet;
use imbl::OrdMap;
use kanjo_mvcc::{Content, Snapshot, Version};
use kanjo_sql_types::enums::Labels;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{
    Constraint, Definition, ForeignKey, RelationKind, RelationRecord, Sequence,
};
use kanjo_types::{Hash, RelationId, UserId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, OnceLock};

/// The schema that always exists.
pub(crate) const PUBLIC: &str = "public";

/// A table, view, sequence, schema or [enum type](crate::enums).
#[derive(Debug, Clone)]
pub(crate) struct Relation {
    pub record: RelationRecord,
    /// The hash of the record before the session's transaction; zero if that created the relation.
    pub hash: Hash,
}

impl Relation {
    /// Returns the definition of a table. Fails with 42809 for other relations.
    pub(crate) fn table(&self) -> Result<&Definition> {
        let message = || format!("\"{}\" is not a table", self.record.name);
        self.record.table().ok_or_else(|| SqlError::new("42809", message()))
    }

    /// Returns the options of a sequence. Fails with 42809 for other relations.
    pub(crate) fn sequence(&self) -> Result<&Sequence> {
        match &self.record.kind {
            RelationKind::Sequence(sequence) => Ok(sequence),
            _ => Err(SqlError::new("42809", format!("\"{}\" is not a sequence", self.record.name))),
        }
    }
}

/// The relations of a snapshot, overlaid with a transaction's uncommitted DDL.
#[derive(Default)]
pub(crate) struct Catalog {
    /// The declaration of a schema has an empty name.
    by_name: OrdMap<(String, String), Arc<Relation>>,
    by_number: OrdMap<RelationId, Arc<Relation>>,
    /// The relations that are enum types.
    types: OrdMap<RelationId, Arc<Labels>>,
    /// The highest number of a relation, including dropped ones.
    last_number: u32,
    /// For each table, the tables that reference it and the sequences that it owns.
    dependents: OnceLock<BTreeMap<RelationId, BTreeSet<RelationId>>>,
}

impl Catalog {
    /// Reads the relations of a snapshot.
    pub(crate) fn read(snapshot: &Snapshot) -> Result<Self> {
        let (rows, _) =
            snapshot.scan(Table::Relations, Bound::Unbounded, RowKey::MAX, usize::MAX).sql()?;
        Ok(Self::from_rows(&rows))
    }

    /// Builds a catalog from rows of the relations table.
    pub(crate) fn from_rows(rows: &[(RowKey, Version)]) -> Self {
        let mut catalog = Self::default();
        for (_, version) in rows {
            let Content::Record(record) = &version.content else { continue };
            let Record::Relation(record) = record.as_ref() else { continue };
            catalog.add(Arc::new(Relation { record: record.as_ref().clone(), hash: version.hash }));
        }
        catalog
    }

    /// Returns this catalog with a transaction's DDL applied.
    pub(crate) fn with_writes(self: &Arc<Self>, writes: &WriteSet) -> Arc<Self> {
        if writes.relations.is_empty() {
            return Arc::clone(self);
        }
        let (mut by_name, mut by_number) = (self.by_name.clone(), self.by_number.clone());
        let mut types = self.types.clone();
        for old in writes.relations.keys().filter_map(|number| by_number.remove(number)) {
            types.remove(&old.record.number);
            by_name.remove(&(old.record.schema.clone(), old.record.name.clone()));
        }
        let mut catalog =
            Self { by_name, by_number, types, last_number: self.last_number, ..Self::default() };
        writes.relations.values().for_each(|relation| catalog.add(Arc::clone(relation)));
        Arc::new(catalog)
    }

    fn add(&mut self, relation: Arc<Relation>) {
        let record = &relation.record;
        self.last_number = self.last_number.max(record.number.0);
        if !record.dropped {
            let name = (record.schema.clone(), record.name.clone());
            if let Some(labels) = crate::enums::labels_of(&record.kind) {
                self.types.insert(record.number, Arc::new(labels));
            }
            self.by_number.insert(record.number, Arc::clone(&relation));
            self.by_name.insert(name, relation);
        }
    }

    pub(crate) fn get(&self, number: RelationId) -> Option<&Arc<Relation>> {
        self.by_number.get(&number)
    }

    /// Returns a table, view or sequence.
    pub(crate) fn named(&self, schema: &str, name: &str) -> Option<&Arc<Relation>> {
        let found = self.by_name.get(&(schema.to_owned(), name.to_owned()));
        found.filter(|relation| !name.is_empty() && !self.is_type(relation))
    }

    /// Returns an enum type.
    pub(crate) fn named_type(&self, schema: &str, name: &str) -> Option<&Arc<Relation>> {
        self.by_name.get(&(schema.to_owned(), name.to_owned())).filter(|it| self.is_type(it))
    }

    pub(crate) fn is_type(&self, relation: &Relation) -> bool {
        self.types.contains_key(&relation.record.number)
    }

    /// Returns the labels of an enum type.
    pub(crate) fn labels(&self, number: RelationId) -> Option<&Arc<Labels>> {
        self.types.get(&number)
    }

    /// Iterates over the numbers of the enum types.
    pub(crate) fn types(&self) -> impl Iterator<Item = RelationId> {
        self.types.keys().copied()
    }

    /// Iterates over all relations, including declarations of schemas, by number.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Relation>> {
        self.by_number.values()
    }

    /// Iterates over a schema's declaration, if it has one, and its relations.
    pub(crate) fn in_schema<'a>(
        &'a self,
        schema: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Relation>> {
        let from = self.by_name.range((schema.to_owned(), String::new())..);
        from.map(|(_, relation)| relation)
            .take_while(move |relation| relation.record.schema == schema)
    }

    /// Returns whether a schema is `public`, is declared or contains a relation.
    pub(crate) fn has_schema(&self, schema: &str) -> bool {
        schema == PUBLIC || self.in_schema(schema).next().is_some()
    }

    pub(crate) fn next_number(&self) -> RelationId {
        RelationId(self.last_number.saturating_add(1))
    }

    fn dependents(&self, table: RelationId) -> impl Iterator<Item = &Arc<Relation>> {
        let dependents = self.dependents.get_or_init(|| {
            let mut dependents: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
            for relation in self.all() {
                let keys = relation.record.table().into_iter().flat_map(Definition::foreign_keys);
                let owner =
                    relation.sequence().ok().and_then(|it| it.owned_by).map(|it| it.relation);
                for table in keys.filter_map(|(_, key)| Some(key.rows()?.0)).chain(owner) {
                    dependents.entry(table).or_default().insert(relation.record.number);
                }
            }
            dependents
        });
        dependents.get(&table).into_iter().flatten().filter_map(|number| self.get(*number))
    }

    /// Iterates over the foreign keys that reference a table, each with the table that has it.
    pub(crate) fn references_to(
        &self,
        table: RelationId,
    ) -> impl Iterator<Item = (&Arc<Relation>, &Constraint, &ForeignKey)> {
        self.dependents(table).flat_map(move |other| {
            let keys = other.record.table().into_iter().flat_map(Definition::foreign_keys);
            let keys =
                keys.filter(move |(_, key)| key.rows().is_some_and(|(target, _)| target == table));
            keys.map(move |(constraint, key)| (other, constraint, key))
        })
    }

    /// Iterates over the sequences that a table's columns own. Anyone can name a column as the
    /// owner of a sequence, so only those of the table's owner count.
    pub(crate) fn owned_sequences<'a>(
        &'a self,
        table: &'a RelationRecord,
    ) -> impl Iterator<Item = (u16, &'a Arc<Relation>)> {
        let own = self.dependents(table.number).filter(|other| other.record.owner == table.owner);
        own.filter_map(|other| Some((other.sequence().ok()?.owned_by?.column, other)))
    }

    /// Returns the first sequence that a column owns.
    pub(crate) fn sequence_of<'a>(
        &'a self,
        table: &'a RelationRecord,
        column: u16,
    ) -> Option<&'a Arc<Relation>> {
        self.owned_sequences(table)
            .find(|(owner, _)| *owner == column)
            .map(|(_, sequence)| sequence)
    }
}

/// The newest committed catalog that was read, and the height at which it was.
#[derive(Default)]
pub(crate) struct CatalogCache(Mutex<Option<(u64, Arc<Catalog>)>>);

impl CatalogCache {
    /// Returns the catalog of a snapshot. It is the same `Arc` until a relation changes.
    pub(crate) fn at(&self, snapshot: &Snapshot) -> Result<Arc<Catalog>> {
        let height = snapshot.height();
        if let Some((read_at, cached)) = self.0.lock().as_ref()
            && (*read_at == height || snapshot.relations_changed() <= height.min(*read_at))
        {
            return Ok(Arc::clone(cached));
        }
        let read = Arc::new(Catalog::read(snapshot)?);
        let mut cached = self.0.lock();
        if cached.as_ref().is_none_or(|(read_at, _)| *read_at < height) {
            *cached = Some((height, Arc::clone(&read)));
        }
        Ok(read)
    }
}

/// Checks that `user` has a privilege on a relation. A role without a user has only the privileges
/// granted to PUBLIC.
pub(crate) fn check_privilege(
    record: &RelationRecord,
    user: Option<UserId>,
    right: u8,
) -> Result<()> {
    if kanjo_auth::policy::has_rights(record, user.as_slice(), right) {
        return Ok(());
    }
    let message = format!("permission denied for {} {}", record.kind.label(), record.name);
    let hint = match user {
        Some(user) => format!("the owner can GRANT the privilege to {user}"),
        None => "this role has no ledger user; connect as a role that has one".to_owned(),
    };
    Err(SqlError::new(code::NOT_PERMITTED, message).hint(hint))
}
