//! The user-defined relations, as one statement sees them.

use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::session::transaction::{TemporaryRelations, WriteSet, is_temporary};
use imbl::OrdMap;
use kanjo_mvcc::{Content, Snapshot, Version};
use kanjo_sql_types::enums::Labels;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{
    ACL_SCHEMA, Constraint, Definition, ForeignKey, RelationKind, RelationRecord, Sequence,
};
use kanjo_types::{Hash, RelationId, UserId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, OnceLock, Weak};

/// The schema that always exists.
pub(crate) const PUBLIC: &str = "public";
/// The schema of the session's temporary relations. No session sees those of another, so all use
/// the same name. Clients recognise it by its form.
pub(crate) const TEMPORARY: &str = "pg_temp_1";
/// The owner of the temporary relations of a role without a ledger user.
pub(crate) const NO_USER: UserId = UserId([0; 16]);

/// Resolves the alias `pg_temp`.
pub(crate) fn schema_name(name: &str) -> &str {
    if name == "pg_temp" { TEMPORARY } else { name }
}

/// A table, view, sequence, schema or [enum type](crate::enums).
#[derive(Debug, Clone)]
pub(crate) struct Relation {
    pub record: RelationRecord,
    /// The hash of the record before the session's transaction; zero if that created the relation.
    pub hash: Hash,
}

impl Relation {
    pub(crate) fn is_temporary(&self) -> bool {
        is_temporary(self.record.number)
    }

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

/// A catalog with a session's temporary relations, and the version of those.
type Overlay = (Weak<i32>, Arc<Catalog>);

/// The relations of a snapshot, overlaid with a session's temporary ones and uncommitted DDL.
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
    /// The last overlay of each session, by process id. They keep the session's plans valid, and
    /// are held here so that an idle session does not keep an old catalog in memory.
    overlays: Mutex<BTreeMap<i32, Overlay>>,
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

    /// Returns this catalog with a session's temporary relations.
    pub(crate) fn with_temporary(self: &Arc<Self>, temporary: &TemporaryRelations) -> Arc<Self> {
        let Some(version) = temporary.version() else { return Arc::clone(self) };
        if let Some((known, catalog)) = self.overlays.lock().get(&**version)
            && std::ptr::eq(known.as_ptr(), Arc::as_ptr(version))
        {
            return Arc::clone(catalog);
        }
        let (by_name, by_number) = (self.by_name.clone(), self.by_number.clone());
        let mut catalog = Self { by_name, by_number, types: self.types.clone(), ..Self::default() };
        temporary.relations().for_each(|relation| catalog.add(Arc::clone(relation)));
        let catalog = Arc::new(Self { last_number: self.last_number, ..catalog });
        let mut overlays = self.overlays.lock();
        overlays.retain(|_, (known, _)| known.strong_count() > 0);
        overlays.insert(**version, (Arc::downgrade(version), Arc::clone(&catalog)));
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
        // Through the ledger's API, anyone can store a relation that would pass as temporary.
        let is_impostor = schema_name(&record.schema) == TEMPORARY && !relation.is_temporary();
        if !record.dropped && !is_impostor {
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
        let found = self.by_name.get(&(schema_name(schema).to_owned(), name.to_owned()));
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

    /// Returns the relation that carries the grants on a built-in table, if any were ever made.
    pub(crate) fn acl(&self, builtin: &str) -> Option<&Arc<Relation>> {
        self.named(ACL_SCHEMA, builtin)
    }

    /// Iterates over the relations of users, including declarations of schemas, by number.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Relation>> {
        self.by_number.values().filter(|relation| relation.record.schema != ACL_SCHEMA)
    }

    /// Iterates over a schema's declaration, if it has one, and its relations.
    pub(crate) fn in_schema<'a>(
        &'a self,
        schema: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Relation>> {
        let schema = schema_name(schema);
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
/// granted to PUBLIC, and like every role all on its session's temporary relations.
pub(crate) fn check_privilege(
    record: &RelationRecord,
    user: Option<UserId>,
    right: u8,
) -> Result<()> {
    if is_temporary(record.number) || kanjo_auth::policy::has_rights(record, user.as_slice(), right)
    {
        return Ok(());
    }
    let message = format!("permission denied for {} {}", record.kind.label(), record.name);
    let hint = match user {
        Some(user) => format!("the owner can GRANT the privilege to {user}"),
        None => "this role has no ledger user; connect as a role that has one".to_owned(),
    };
    Err(SqlError::new(code::NOT_PERMITTED, message).hint(hint))
}
