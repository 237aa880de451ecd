//! The catalog of user tables and views, as seen by one statement.

use crate::ddl::{NameResolver, Relation};
use crate::error::{SqlError, code};
use crate::session::roles::Roles;
use crate::session::transaction::WriteSet;
use kanjo_mvcc::{Content, Snapshot, Version};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{RelationKind, RelationRecord};
use kanjo_types::{RelationId, UserId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// Number of relations read per scan.
const BATCH: usize = 512;

/// The relations of a snapshot, overlaid with a transaction's uncommitted DDL.
#[derive(Default)]
pub(crate) struct Catalog {
    by_name: BTreeMap<(String, String), Arc<Relation>>,
    by_number: BTreeMap<RelationId, Arc<Relation>>,
    /// The number of relations, including dropped ones.
    count: u32,
}

impl Catalog {
    pub(crate) fn read(snapshot: &Snapshot, drafts: &WriteSet) -> Result<Self, SqlError> {
        let mut catalog = Self::default();
        let mut next = Some(Bound::Unbounded);
        while let Some(from) = next {
            let (rows, on) = snapshot.scan(Table::Relations, from, RowKey::MAX, BATCH)?;
            next = on;
            catalog.add_rows(&rows, drafts);
        }
        for relation in drafts.relations.values() {
            catalog.count += u32::from(relation.hash.is_zero());
            catalog.add(Arc::clone(relation));
        }
        Ok(catalog)
    }

    /// Builds a catalog from rows of the relations table.
    pub(crate) fn from_rows(rows: &[(RowKey, Version)]) -> Self {
        let mut catalog = Self::default();
        catalog.add_rows(rows, &WriteSet::default());
        catalog
    }

    fn add_rows(&mut self, rows: &[(RowKey, Version)], drafts: &WriteSet) {
        for (_, version) in rows {
            let Content::Record(record) = &version.content else { continue };
            let Record::Relation(record) = record.as_ref() else { continue };
            self.count += 1;
            if !drafts.relations.contains_key(&record.number) {
                let record = record.as_ref().clone();
                self.add(Arc::new(Relation { record, hash: version.hash }));
            }
        }
    }

    /// Builds a catalog from the given relations, for tests.
    #[cfg(test)]
    pub(crate) fn with(relations: Vec<Arc<Relation>>) -> Self {
        let mut catalog = Self::default();
        relations.into_iter().for_each(|relation| catalog.add(relation));
        catalog
    }

    fn add(&mut self, relation: Arc<Relation>) {
        let record = &relation.record;
        if !record.dropped {
            let name = (record.schema.clone(), record.name.clone());
            self.by_number.insert(record.number, Arc::clone(&relation));
            self.by_name.insert(name, relation);
        }
    }

    pub(crate) fn get(&self, number: RelationId) -> Option<&Arc<Relation>> {
        self.by_number.get(&number)
    }

    pub(crate) fn named(&self, schema: &str, name: &str) -> Option<&Arc<Relation>> {
        self.by_name.get(&(schema.to_owned(), name.to_owned()))
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Relation>> {
        self.by_number.values()
    }

    /// Returns the schemas that contain at least one relation.
    pub(crate) fn schemas(&self) -> Vec<String> {
        let mut names: Vec<String> =
            self.by_name.keys().map(|(schema, _)| schema.clone()).collect();
        names.dedup();
        names
    }

    pub(crate) fn next_number(&self) -> RelationId {
        RelationId(self.count.saturating_add(1))
    }

    /// Looks up the target table of a write. Fails for views.
    pub(crate) fn table(&self, schema: &str, name: &str) -> Result<&Arc<Relation>, SqlError> {
        let found = self.named(schema, name).ok_or_else(|| {
            let message = format!("relation \"{name}\" does not exist");
            SqlError::new(code::NO_TABLE, message)
        })?;
        match found.record.kind {
            RelationKind::Table(_) => Ok(found),
            RelationKind::View(_) => {
                let message = format!("\"{name}\" is a view: modify its underlying tables instead");
                Err(SqlError::new("42809", message))
            }
        }
    }
}

/// A cache of the catalog at the most recently requested height.
#[derive(Default)]
pub(crate) struct CatalogCache(Mutex<Option<(u64, Arc<Catalog>)>>);

impl CatalogCache {
    pub(crate) fn at(&self, snapshot: &Snapshot) -> Result<Arc<Catalog>, SqlError> {
        let height = snapshot.height();
        if let Some((of, cached)) = self.0.lock().as_ref()
            && *of == height
        {
            return Ok(Arc::clone(cached));
        }
        let read = Arc::new(Catalog::read(snapshot, &WriteSet::default())?);
        *self.0.lock() = Some((height, Arc::clone(&read)));
        Ok(read)
    }
}

/// Checks that `user` has a privilege on a relation. A role without a user has only the privileges
/// granted to PUBLIC.
pub(crate) fn check_privilege(
    record: &RelationRecord,
    user: Option<UserId>,
    right: u8,
) -> Result<(), SqlError> {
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

/// Resolves relation and role names for DDL statements.
pub(crate) struct CatalogResolver<'a> {
    pub catalog: &'a Catalog,
    pub roles: &'a Roles,
}

impl NameResolver for CatalogResolver<'_> {
    fn find(&self, schema: &str, name: &str) -> Option<Arc<Relation>> {
        self.catalog.named(schema, name).cloned()
    }

    fn all(&self) -> Vec<Arc<Relation>> {
        self.catalog.all().cloned().collect()
    }

    fn next_number(&self) -> RelationId {
        self.catalog.next_number()
    }

    fn user(&self, role: &str) -> Option<UserId> {
        self.roles.user(role).or_else(|| role.parse().ok())
    }
}
