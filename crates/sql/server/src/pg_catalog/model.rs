//! All relations and schemas at one height, in the terms of PostgreSQL's catalog.
//!
//! Columns are identified by their attribute number. It starts at 1 and counts dropped columns but
//! not row ids.

use crate::query::catalog::{Catalog, Relation};
use crate::session::roles::Roles;
use kanjo_sql_types::{Modifier, Type};
use kanjo_types::UserId;
use kanjo_types::relation::{
    ColumnDefault, Deferral, IndexKey, ReferentialAction, RelationKind, Sequence, View,
};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};

/// A column.
#[derive(Clone)]
pub(super) struct Attribute {
    pub name: String,
    pub number: i16,
    /// The position in the ledger's definition.
    pub position: u16,
    pub ty: Type,
    pub modifier: Modifier,
    pub not_null: bool,
    pub is_dropped: bool,
    pub default: ColumnDefault,
    pub comment: Option<String>,
}

/// What `pg_index` says of an index. Every primary key and unique constraint has one.
#[derive(Clone, Default)]
pub(super) struct Index {
    pub table: u32,
    /// The keys and then the included columns. Expressions have the number 0.
    pub columns: Vec<i16>,
    pub keys: Vec<IndexKey>,
    /// The access method, if it is not `btree`.
    pub method: Option<String>,
    pub predicate: Option<String>,
    pub is_unique: bool,
    pub is_primary: bool,
    pub is_deferrable: bool,
    pub nulls_equal: bool,
    /// The constraint that the index belongs to.
    pub constraint: Option<u32>,
}

/// A table constraint.
#[derive(Clone)]
pub(super) struct Constraint {
    pub oid: u32,
    pub name: String,
    pub columns: Vec<i16>,
    pub rule: Rule,
    pub deferral: Deferral,
    pub comment: Option<String>,
}

/// The condition of a [`Constraint`].
#[derive(Clone)]
pub(super) enum Rule {
    /// A primary key or unique constraint, and its index.
    Key { index: u32, is_primary: bool, nulls_equal: bool },
    /// The stored text of a `CHECK`.
    Check(String),
    Foreign {
        table: u32,
        columns: Vec<i16>,
        on_update: ReferentialAction,
        on_delete: ReferentialAction,
    },
}

/// The kind of a [`Class`].
#[derive(Clone, Default)]
pub(super) enum Kind {
    #[default]
    Table,
    View,
    Sequence,
    Index(Box<Index>),
}

/// A table, view, sequence or index: a row of `pg_class`.
#[derive(Clone, Default)]
pub(super) struct Class {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    pub kind: Kind,
    /// Its record, or that of an index's table. Built-in relations have none.
    pub relation: Option<Arc<Relation>>,
    pub comment: Option<String>,
    /// The columns. Those of a view or an index are set when they are first needed.
    pub attributes: OnceLock<Vec<Attribute>>,
    pub constraints: Vec<Constraint>,
    pub has_indexes: bool,
    /// Whether a foreign key starts or ends here. PostgreSQL implements foreign keys with triggers,
    /// so clients look for them only if `relhastriggers` is set.
    pub has_foreign_keys: bool,
}

impl Class {
    /// Returns a column of a table by its number.
    pub(super) fn attribute(&self, number: i16) -> Option<&Attribute> {
        self.attributes.get()?.get(usize::try_from(number).ok()?.checked_sub(1)?)
    }

    /// Returns a column of a table by its position in the ledger's definition.
    pub(super) fn attribute_at(&self, position: u16) -> Option<&Attribute> {
        self.attributes.get()?.iter().find(|attribute| attribute.position == position)
    }

    pub(super) fn index(&self) -> Option<&Index> {
        match &self.kind {
            Kind::Index(index) => Some(index),
            _ => None,
        }
    }

    pub(super) fn sequence(&self) -> Option<&Sequence> {
        match &self.relation.as_ref()?.record.kind {
            RelationKind::Sequence(sequence) => Some(sequence),
            _ => None,
        }
    }

    /// Returns the definition of a user's view.
    pub(super) fn view(&self) -> Option<&View> {
        match &self.relation.as_ref()?.record.kind {
            RelationKind::View(view) => Some(view),
            _ => None,
        }
    }

    /// Returns the OID of the owner's role.
    pub(super) fn owner(&self) -> u32 {
        let owner = self.relation.as_ref().map(|relation| relation.record.owner);
        owner.map_or(super::oid::LEDGER_ROLE, super::oid::user)
    }

    /// Returns whether this is one of the ledger's tables.
    pub(super) fn is_ledger_table(&self) -> bool {
        self.relation.is_none()
            && self.index().is_none()
            && !super::SCHEMAS.contains(&&*self.schema)
    }
}

/// A schema.
pub(super) struct Schema {
    pub oid: u32,
    pub owner: u32,
    pub comment: Option<String>,
    /// Whether it holds the ledger's tables.
    pub is_ledger_schema: bool,
    /// Its declaration, or else its first relation. Built-in schemas have none.
    pub relation: Option<Arc<Relation>>,
}

/// A role: one of the server's, or a user that owns a relation or has a privilege on one.
#[derive(Clone)]
pub(super) struct Role {
    pub name: String,
    pub user: Option<UserId>,
    pub can_login: bool,
}

/// All relations, schemas and roles.
#[derive(Default)]
pub(crate) struct Model {
    pub(super) classes: BTreeMap<u32, Class>,
    /// The relations of each name, in any schema.
    pub(super) by_name: HashMap<String, Vec<u32>>,
    pub(super) schemas: BTreeMap<String, Schema>,
    pub(super) roles: BTreeMap<u32, Role>,
}

/// The model of the most recent committed catalog.
#[derive(Default)]
pub(crate) struct SchemaCache(Mutex<Option<(Arc<Catalog>, Arc<Model>)>>);

impl SchemaCache {
    pub(super) fn get(
        &self,
        catalog: &Arc<Catalog>,
        roles: &Roles,
        is_committed: bool,
    ) -> Arc<Model> {
        if let Some((known, model)) = &*self.0.lock()
            && Arc::ptr_eq(known, catalog)
        {
            return Arc::clone(model);
        }
        let model = Arc::new(Model::read(catalog, roles));
        if is_committed {
            *self.0.lock() = Some((Arc::clone(catalog), Arc::clone(&model)));
        }
        model
    }
}
