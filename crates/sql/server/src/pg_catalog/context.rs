//! The model as one session sees it.

use super::definition::called_function;
use super::model::{Attribute, Class, Constraint, Index, Kind, Model, Role, Rule, Schema};
use super::{PG_CATALOG, oid, privileges};
use crate::providers::{Named, Resolver, Scope};
use crate::query::StatementContext;
use crate::query::catalog::{NO_USER, TEMPORARY};
use crate::values;
use kanjo_auth::policy::Reach;
use kanjo_sql_engine::bind;
use kanjo_sql_engine::catalog::{Catalog, QualifiedName};
use kanjo_sql_engine::syntax::ast::TypeName;
use kanjo_sql_engine::syntax::{self, quote_identifier};
use kanjo_sql_types::{Environment, Modifier, Result, Type};
use kanjo_types::relation::{RELATION_NAME_MAX, RelationRecord};
use std::sync::Arc;

/// The values of `application_name` of interactive clients.
const SHELLS: [&str; 3] = ["psql", "pgcli", "kanjo sql"];

/// A statement and its model.
pub(super) struct Context<'a> {
    pub statement: &'a StatementContext,
    pub scope: &'a Scope,
    pub model: &'a Model,
}

impl<'a> Context<'a> {
    pub(super) fn of(env: &'a dyn Environment) -> Result<Self> {
        let statement = StatementContext::of(env)?;
        let (scope, engine) = (statement.scope()?, &statement.engine);
        let is_committed = scope.writes.relations.is_empty() && scope.writes.temporary.is_empty();
        if !is_committed && statement.system_catalog.get().is_none() {
            // No other statement shares this model.
            env.reserve_memory(Model::estimate_bytes(&scope.catalog))?;
        }
        let model = statement.system_catalog.get_or_init(|| {
            engine.system_catalogs.get(&scope.catalog, &engine.roles, is_committed)
        });
        Ok(Self { statement, scope, model })
    }

    /// Returns a relation, if the client may see it.
    pub(super) fn class(&self, oid: u32) -> Option<&'a Class> {
        let class = self.model.classes.get(&oid)?;
        class
            .relation
            .as_ref()
            .is_none_or(|relation| privileges::may_see(self.scope, relation))
            .then_some(class)
    }

    /// Returns the relation to which an index, constraint, default or rule belongs.
    pub(super) fn owner_of(&self, part: u32) -> Option<&'a Class> {
        self.class(*oid::range_of(part).start())
    }

    /// Returns a constraint and its table.
    pub(super) fn constraint(&self, oid: u32) -> Option<(&'a Class, &'a Constraint)> {
        let class = self.owner_of(oid)?;
        Some((class, class.constraints.iter().find(|constraint| constraint.oid == oid)?))
    }

    /// Returns the unique index that a key has or that a foreign key references.
    pub(super) fn index_of(&self, constraint: &Constraint) -> Option<&'a Class> {
        match &constraint.rule {
            Rule::Key { index, .. } => self.class(*index),
            Rule::Check(_) => None,
            Rule::Foreign { table, columns, .. } => {
                let mut classes = self
                    .model
                    .classes
                    .range(oid::range_of(*table))
                    .filter_map(|(oid, _)| self.class(*oid));
                classes.find(|class| {
                    class.index().is_some_and(|index| {
                        let keys = index.columns.get(..index.keys.len()).unwrap_or_default();
                        let is_same = keys.len() == columns.len()
                            && columns.iter().all(|column| keys.contains(column));
                        index.is_unique && index.predicate.is_none() && is_same
                    })
                })
            }
        }
    }

    /// Returns the sequence that a column owns.
    pub(super) fn owned_sequence(&self, class: &Class, attribute: &Attribute) -> Option<&'a Class> {
        let sequence =
            self.scope.catalog.sequence_of(&class.relation.as_ref()?.record, attribute.position)?;
        self.model.classes.get(&oid::relation(sequence.record.number))
    }

    /// Returns the columns of a relation.
    pub(super) fn attributes(&self, class: &'a Class) -> Result<&'a [Attribute]> {
        if let Some(attributes) = class.attributes.get() {
            return Ok(attributes);
        }
        let attributes = match class.index() {
            Some(index) => self.index_attributes(index),
            None => self.view_attributes(class),
        };
        self.statement.check_interrupt()?;
        // A view that its owner can no longer read has no columns.
        Ok(attributes.map_or(&[], |attributes| class.attributes.get_or_init(|| attributes)))
    }

    /// Returns the resolver with which a view's query is bound.
    pub(super) fn names_for_owner(&self, view: &Class) -> Arc<dyn Catalog> {
        let user = view.relation.as_ref().map(|relation| relation.record.owner);
        Resolver::new(Arc::new(Scope {
            user,
            reach: Reach::Ledger,
            grants: None,
            reads: None,
            ..self.scope.clone()
        }))
    }

    fn view_attributes(&self, class: &Class) -> Option<Vec<Attribute>> {
        let names = self.names_for_owner(class);
        let query = syntax::parse_statement(&format!("TABLE {}", qualified_name(class))).ok()?;
        let columns = bind::statement(&query, &[], &names, self.statement).ok()?.columns?;
        let attributes = columns.iter().zip(&class.view()?.columns).zip(1..).map(
            |((column, declared), number)| Attribute {
                comment: declared.comment.clone(),
                ..Attribute::new(&column.name, number, column.ty, column.modifier)
            },
        );
        Some(attributes.collect())
    }

    fn index_attributes(&self, index: &Index) -> Option<Vec<Attribute>> {
        let table = self.class(index.table)?;
        let attribute = |(position, column): (usize, &i16)| {
            let number = i16::try_from(position + 1).ok()?;
            if let Some(column) = table.attribute(*column) {
                return Some(Attribute::new(&column.name, number, column.ty, column.modifier));
            }
            let text = index.keys.get(position)?.expression.as_ref()?;
            let row = values::table_schema(table.relation.as_ref()?, &self.scope.catalog);
            let parsed = syntax::parse_expression(text).ok()?;
            let bound = bind::expression(
                &parsed,
                Some(&row),
                None,
                &self.statement.names(),
                self.statement,
            )
            .ok()?;
            Some(Attribute::new(
                &called_function(text).unwrap_or_else(|| "expr".to_owned()),
                number,
                bound.ty,
                Modifier::None,
            ))
        };
        index.columns.iter().enumerate().map(attribute).collect()
    }

    /// Returns the schemas that the client may see, with their names.
    pub(super) fn schemas(&self) -> impl Iterator<Item = (&'a str, &'a Schema)> {
        let is_seen = |name: &str, schema: &Schema| {
            let mut members = self.model.classes.values().filter(|class| class.schema == name);
            let mut contents = self.scope.catalog.in_schema(name);
            schema
                .relation
                .as_ref()
                .is_none_or(|relation| privileges::may_see(self.scope, relation))
                || members.any(|class| self.class(class.oid).is_some())
                || contents.any(|it| self.scope.visible_type(it.record.number).is_some())
        };
        self.model
            .schemas
            .iter()
            .map(|(name, schema)| (name.as_str(), schema))
            .filter(move |(name, schema)| is_seen(name, schema))
    }

    /// Returns the roles that the client may see, with their OIDs. Its own is always among them.
    pub(super) fn roles(&self) -> Vec<(u32, Role)> {
        let (own, user) = (self.statement.role(), self.scope.user);
        let is_seen = |role: &Role| {
            self.scope.viewer().reads_ledger() || role.user.is_none() || role.user == user
        };
        let seen = self.model.roles.iter().filter(|(_, role)| is_seen(role));
        let mut roles: Vec<(u32, Role)> = seen.map(|(oid, role)| (*oid, role.clone())).collect();
        if !roles.iter().any(|(_, role)| role.name == own) {
            roles.push((self.own_role(), Role { name: own.to_owned(), user, can_login: true }));
        }
        roles
    }

    pub(super) fn role_name(&self, oid: u32) -> Option<&'a str> {
        let own = self.statement.role();
        self.model
            .roles
            .get(&oid)
            .map(|role| role.name.as_str())
            .or_else(|| (oid == self.own_role()).then_some(own))
    }

    /// Returns the OID of the client's role, if the model does not have it.
    fn own_role(&self) -> u32 {
        self.scope.user.map_or_else(|| oid::user(NO_USER), |_| oid::role(self.statement.role()))
    }

    /// Returns whether a relation is in the search path and hidden by no other of its name.
    ///
    /// The ledger's tables can be named without their schema too, but count as visible only in
    /// interactive clients: a migration tool would drop every visible table that has no model.
    pub(super) fn is_visible(&self, class: &Class) -> bool {
        let is_searched = self.scope.searched_schemas().any(|schema| schema == class.schema);
        if matches!(class.kind, Kind::Index(_)) {
            return is_searched;
        }
        let is_shell = || {
            self.statement
                .session
                .show("application_name")
                .is_ok_and(|name| SHELLS.contains(&&*name))
        };
        let is_shown = is_searched || class.is_ledger_table() && is_shell();
        let name = || QualifiedName { schema: None, name: class.name.clone() };
        is_shown && self.scope.find(&name()).is_some_and(|named| named_oid(&named) == class.oid)
    }

    /// Iterates over the enums that the client may see.
    pub(super) fn enums(&self) -> impl Iterator<Item = (Type, &'a RelationRecord)> {
        let scope = self.scope;
        let seen = scope.catalog.types().filter_map(|number| scope.visible_type(number));
        seen.map(|(it, _)| (Type::enumeration(oid::relation(it.record.number)), &it.record))
    }

    /// Returns the record of an enum or of its array, if the client may see it.
    pub(super) fn enum_record(&self, ty: Type) -> Option<&'a RelationRecord> {
        Some(&self.scope.visible_type(oid::relation_id(ty.enum_oid()?)?)?.0.record)
    }

    /// Returns the schema and the `typname` of a type.
    pub(super) fn type_place(&self, ty: Type) -> (&'a str, String) {
        let Some(record) = self.enum_record(ty) else { return (PG_CATALOG, ty.name().to_owned()) };
        let mut name = format!("{}{}", if ty.is_array { "_" } else { "" }, record.name);
        name.truncate(name.floor_char_boundary(RELATION_NAME_MAX));
        (&record.schema, name)
    }

    /// Returns whether the name of an enum refers to it without its schema.
    pub(super) fn is_enum_visible(&self, ty: Type) -> Option<bool> {
        let name = QualifiedName { schema: None, name: self.enum_record(ty)?.name.clone() };
        let is_builtin = TypeName::builtin(&name.name, Vec::new()).is_builtin();
        Some(!is_builtin && self.scope.find_type(&name) == Some(ty.element_or_self()))
    }

    /// Returns the quoted name of an enum or of its array, with its schema unless it is visible.
    pub(super) fn enum_name(&self, ty: Type) -> Option<String> {
        let RelationRecord { schema, name, .. } = self.enum_record(ty)?;
        let schema =
            if self.is_enum_visible(ty)? { String::new() } else { quote_identifier(schema) + "." };
        Some(schema + &quote_identifier(name) + if ty.is_array { "[]" } else { "" })
    }

    /// Returns the quoted name of a relation, with its schema unless it is visible.
    pub(super) fn class_name(&self, class: &Class) -> String {
        if self.is_visible(class) { quote_identifier(&class.name) } else { qualified_name(class) }
    }
}

/// Returns the quoted schema and name of a relation.
pub(super) fn qualified_name(class: &Class) -> String {
    let schema = if class.schema == TEMPORARY { "pg_temp" } else { &class.schema };
    format!("{}.{}", quote_identifier(schema), quote_identifier(&class.name))
}

pub(super) fn named_oid(named: &Named) -> u32 {
    match named {
        Named::User(relation) => oid::relation(relation.record.number),
        Named::Builtin(table) | Named::System(table) => table.schema().oid,
    }
}
