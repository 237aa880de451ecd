//! Builds the [`Model`] from the ledger's relation records and the built-in tables.

use super::builtin::{BUILTIN_TABLES, BuiltinTable};
use super::model::{Attribute, Class, Constraint, Index, Kind, Model, Role, Rule, Schema};
use super::oid::{self, Part};
use super::table::TABLES;
use crate::enums::{self, EnumColumns};
use crate::query::catalog::{Catalog, NO_USER, Relation};
use crate::session::roles::Roles;
use crate::{ddl, dml, providers, values};
use kanjo_sql_engine::catalog::TableSchema;
use kanjo_sql_types::{Modifier, Type};
use kanjo_types::relation::{
    self, ACL_SCHEMA, ColumnDefault, Deferral, Definition, ForeignKeyTarget, IndexKey, LedgerTable,
    ReferentialAction, RelationKind, RelationRecord, UniqueKind,
};
use std::sync::Arc;

impl Model {
    pub(super) fn read(catalog: &Catalog, roles: &Roles) -> Self {
        let mut model = Self::default();
        model.add_roles(catalog, roles);
        for table in TABLES.values() {
            let kind = if table.is_view { Kind::View } else { Kind::Table };
            model.insert(Class { kind, ..builtin_class(&table.schema) });
        }
        for table in providers::builtin_tables() {
            model.add_ledger_table(table.schema());
        }
        let comment = Some("standard public schema".to_owned());
        let public = Schema {
            oid: oid::schema("public"),
            owner: oid::DATABASE_OWNER,
            comment,
            is_ledger_schema: false,
            relation: None,
        };
        model.schemas.insert("public".to_owned(), public);
        catalog.all().for_each(|relation| model.add_relation(relation, catalog));
        BUILTIN_TABLES.iter().for_each(|keys| model.add_ledger_references(keys));
        catalog.all().for_each(|relation| model.add_foreign_keys(&relation.record));
        model.mark_foreign_keys();
        model
    }

    /// Estimates the memory that the model of a catalog takes.
    pub(super) fn estimate_bytes(catalog: &Catalog) -> usize {
        let parts = |table: &Definition| {
            table.columns.len() + 4 * (table.constraints.len() + table.indexes.len())
        };
        catalog
            .all()
            .map(|relation| (1 + relation.record.table().map_or(0, parts)) * size_of::<Class>())
            .sum()
    }

    fn add_roles(&mut self, catalog: &Catalog, roles: &Roles) {
        let mut add = |oid, name: &str, user, can_login| {
            self.roles.entry(oid).or_insert_with(|| Role {
                name: name.to_owned(),
                user,
                can_login,
            });
        };
        add(oid::LEDGER_ROLE, "kanjo", None, false);
        add(oid::DATABASE_OWNER, "pg_database_owner", None, false);
        for name in roles.names() {
            // Of several roles of one user, the first owns its relations.
            let first = roles.user(name).filter(|user| roles.name_of(*user) == Some(name));
            add(first.map_or_else(|| oid::role(name), oid::user), name, roles.user(name), true);
        }
        let has_user = |it: &&Arc<Relation>| !it.is_temporary() || it.record.owner != NO_USER;
        let relations = catalog.all().filter(has_user).chain(catalog.in_schema(ACL_SCHEMA));
        for record in relations.map(|relation| &relation.record) {
            for user in record.grants.iter().filter_map(|grant| grant.to).chain([record.owner]) {
                add(oid::user(user), &user.to_string(), Some(user), false);
            }
        }
    }

    /// Adds the schema of a relation or type, unless it is known.
    fn add_schema(&mut self, class: &Class) {
        self.schemas.entry(class.schema.clone()).or_insert_with(|| Schema {
            oid: oid::schema(&class.schema),
            owner: class.owner(),
            comment: None,
            is_ledger_schema: class.relation.is_none() && !super::SCHEMAS.contains(&&*class.schema),
            relation: class.relation.clone(),
        });
    }

    fn insert(&mut self, class: Class) {
        self.add_schema(&class);
        self.by_name.entry(class.name.clone()).or_default().push(class.oid);
        self.classes.insert(class.oid, class);
    }

    fn add_ledger_table(&mut self, schema: &TableSchema) {
        let mut class = builtin_class(schema);
        if let Some(keys) = BUILTIN_TABLES.iter().find(|keys| oid::builtin(keys.name) == schema.oid)
        {
            for (position, names) in [keys.key, keys.unique.as_slice()].into_iter().enumerate() {
                let (kind, name) = match (position, names) {
                    (_, []) => continue,
                    (0, _) => (UniqueKind::Primary, format!("{}_pkey", keys.name)),
                    _ => (UniqueKind::Constraint, format!("{}_{}_key", keys.name, names.join("_"))),
                };
                let columns = names
                    .iter()
                    .filter_map(|name| named(&class, name))
                    .map(|column| column.position);
                let rule =
                    relation::Rule::Unique(relation::UniqueKey::new(kind, columns.collect()));
                self.add_constraint(&mut class, position, &relation::Constraint::new(name, rule));
            }
        }
        self.insert(class);
    }

    fn add_relation(&mut self, relation: &Arc<Relation>, catalog: &Catalog) {
        let record = &relation.record;
        let mut class = Class {
            oid: oid::relation(record.number),
            schema: record.schema.clone(),
            name: record.name.clone(),
            relation: Some(Arc::clone(relation)),
            comment: record.comment.clone(),
            ..Class::default()
        };
        match &record.kind {
            RelationKind::Table(definition) => {
                self.add_table_parts(&mut class, definition, &EnumColumns::of(definition, catalog))
            }
            RelationKind::View(_) if catalog.is_type(relation) => return self.add_schema(&class),
            RelationKind::View(_) => class.kind = Kind::View,
            RelationKind::Sequence(_) => {
                class.kind = Kind::Sequence;
                class.attributes =
                    builtin_class(dml::sequence_table(relation, None).schema()).attributes;
            }
            RelationKind::Schema => {
                let (oid, owner) = (oid::schema(&class.schema), class.owner());
                let schema = Schema {
                    oid,
                    owner,
                    comment: class.comment,
                    is_ledger_schema: false,
                    relation: class.relation,
                };
                self.schemas.insert(class.schema, schema);
                return;
            }
        }
        self.insert(class);
    }

    /// Adds a table's columns, indexes and constraints, except for foreign keys.
    fn add_table_parts(&mut self, class: &mut Class, definition: &Definition, enums: &EnumColumns) {
        let shown = (0..).zip(&definition.columns).filter(|(_, column)| !values::is_row_id(column));
        let attributes = shown.zip(1..).map(|((position, column), number)| {
            let (ty, modifier) = enums.sql_type(position, column);
            let attribute =
                Attribute { position, ..Attribute::new(&column.name, number, ty, modifier) };
            if column.is_dropped() {
                return Attribute {
                    name: format!("........pg.dropped.{number}........"),
                    is_dropped: true,
                    ..attribute
                };
            }
            let not_null = column.not_null || definition.key.contains(&position);
            Attribute {
                not_null,
                default: column.default.clone(),
                comment: column.comment.clone(),
                ..attribute
            }
        });
        class.attributes = attributes.collect::<Vec<_>>().into();
        for (position, constraint) in definition.constraints.iter().enumerate() {
            self.add_constraint(class, position, constraint);
        }
        for (position, declared) in definition.indexes.iter().enumerate() {
            let mut unique =
                definition.unique_keys().filter(|(_, key)| key.kind == UniqueKind::Index);
            let unique = unique.find(|(constraint, _)| constraint.name == declared.name);
            let index = Index {
                is_unique: unique.is_some(),
                nulls_equal: unique.is_some_and(|(_, key)| key.nulls_equal),
                ..Index::default()
            };
            self.add_index(class, relation::CONSTRAINTS_MAX + position, declared, index);
        }
    }

    fn add_constraint(
        &mut self,
        class: &mut Class,
        position: usize,
        constraint: &relation::Constraint,
    ) {
        let (columns, rule) = match &constraint.rule {
            relation::Rule::Unique(key) if key.kind != UniqueKind::Index => {
                let (is_primary, nulls_equal) = (key.kind == UniqueKind::Primary, key.nulls_equal);
                let keys = key
                    .columns
                    .iter()
                    .map(|column| IndexKey { column: Some(*column), ..IndexKey::default() });
                let declared = relation::Index {
                    name: constraint.name.clone(),
                    keys: keys.collect(),
                    ..Default::default()
                };
                let index = Index {
                    is_unique: true,
                    is_primary,
                    nulls_equal,
                    is_deferrable: constraint.deferral != Deferral::NotDeferrable,
                    constraint: Some(oid::part(class.oid, Part::Constraint, position)),
                    ..Index::default()
                };
                let index = self.add_index(class, position, &declared, index);
                (key.columns.clone(), Rule::Key { index, is_primary, nulls_equal })
            }
            relation::Rule::Check { expression, sql } if !enums::is_hidden(constraint) => {
                let mut columns = Vec::new();
                for column in expression.columns() {
                    columns.extend((!columns.contains(&column)).then_some(column));
                }
                (columns, Rule::Check(sql.clone()))
            }
            _ => return,
        };
        class.add_constraint(position, constraint, &columns, rule);
    }

    /// Adds an index, whose other properties `index` has, and returns its OID.
    fn add_index(
        &mut self,
        table: &mut Class,
        position: usize,
        declared: &relation::Index,
        index: Index,
    ) -> u32 {
        let positions = declared
            .keys
            .iter()
            .map(|key| key.column)
            .chain(declared.included.iter().copied().map(Some));
        let columns: Vec<Option<&Attribute>> =
            positions.map(|position| table.attribute_at(position?)).collect();
        let index = Index {
            table: table.oid,
            columns: columns
                .iter()
                .map(|column| column.map_or(0, |column| column.number))
                .collect(),
            keys: declared.keys.clone(),
            method: declared.method.clone(),
            predicate: declared.predicate.clone(),
            ..index
        };
        let oid = oid::part(table.oid, Part::Index, position);
        self.insert(Class {
            oid,
            schema: table.schema.clone(),
            name: declared.name.clone(),
            kind: Kind::Index(Box::new(index)),
            relation: table.relation.clone(),
            comment: declared.comment.clone(),
            ..Class::default()
        });
        table.has_indexes = true;
        oid
    }

    fn add_ledger_references(&mut self, keys: &BuiltinTable) {
        for (position, (column, target)) in (2..).zip(keys.references) {
            let Some((table, columns)) = self.ledger_key(target, false) else { continue };
            let Some(class) = self.classes.get_mut(&oid::builtin(keys.name)) else { continue };
            let none = ReferentialAction::NoAction;
            class.constraints.push(Constraint {
                oid: oid::part(class.oid, Part::Constraint, position),
                name: format!("{}_{column}_fkey", keys.name),
                columns: named(class, column).map(|column| column.number).into_iter().collect(),
                rule: Rule::Foreign { table, columns, on_update: none, on_delete: none },
                deferral: Deferral::NotDeferrable,
                comment: None,
            });
        }
    }

    fn add_foreign_keys(&mut self, record: &RelationRecord) {
        let Some(definition) = record.table() else { return };
        for (position, constraint) in definition.constraints.iter().enumerate() {
            let relation::Rule::Foreign(key) = &constraint.rule else { continue };
            let target = match &key.target {
                ForeignKeyTarget::Rows { relation, columns } => self
                    .classes
                    .get(&oid::relation(*relation))
                    .map(|target| (target.oid, target.numbers(columns))),
                ForeignKeyTarget::Ledger(table) => {
                    let own = key.columns.first().and_then(|column| definition.column(*column));
                    let is_symbol =
                        *table == LedgerTable::Tokens && own.is_some_and(|own| own.kind.is_text());
                    self.ledger_key(ddl::ledger_table_name(*table), is_symbol)
                }
            };
            if let (Some(class), Some((table, columns))) =
                (self.classes.get_mut(&oid::relation(record.number)), target)
            {
                let rule = Rule::Foreign {
                    table,
                    columns,
                    on_update: key.on_update,
                    on_delete: key.on_delete,
                };
                class.add_constraint(position, constraint, &key.columns, rule);
            }
        }
    }

    /// Returns the OID and the primary key of a ledger table, or else its other unique key.
    fn ledger_key(&self, name: &str, is_other: bool) -> Option<(u32, Vec<i16>)> {
        let class = self.classes.get(&oid::builtin(name))?;
        Some((class.oid, class.constraints.get(usize::from(is_other))?.columns.clone()))
    }

    fn mark_foreign_keys(&mut self) {
        let constraints = self
            .classes
            .values()
            .flat_map(|class| class.constraints.iter().map(|constraint| (class.oid, constraint)));
        let ends = constraints.filter_map(|(own, constraint)| match constraint.rule {
            Rule::Foreign { table, .. } => Some([own, table]),
            _ => None,
        });
        for oid in ends.flatten().collect::<Vec<u32>>() {
            self.classes.entry(oid).and_modify(|class| class.has_foreign_keys = true);
        }
    }
}

impl Class {
    /// Converts positions in the ledger's definition to attribute numbers.
    pub(super) fn numbers(&self, positions: &[u16]) -> Vec<i16> {
        positions.iter().filter_map(|position| Some(self.attribute_at(*position)?.number)).collect()
    }

    fn add_constraint(
        &mut self,
        position: usize,
        constraint: &relation::Constraint,
        columns: &[u16],
        rule: Rule,
    ) {
        self.constraints.push(Constraint {
            oid: oid::part(self.oid, Part::Constraint, position),
            name: constraint.name.clone(),
            columns: self.numbers(columns),
            rule,
            deferral: constraint.deferral,
            comment: constraint.comment.clone(),
        });
    }
}

impl Attribute {
    /// Returns a nullable column without a default, in a relation without hidden columns.
    pub(super) fn new(name: &str, number: i16, ty: Type, modifier: Modifier) -> Self {
        Self {
            name: name.to_owned(),
            number,
            position: number.unsigned_abs().saturating_sub(1),
            ty,
            modifier,
            not_null: false,
            is_dropped: false,
            default: ColumnDefault::None,
            comment: None,
        }
    }
}

fn named<'a>(class: &'a Class, name: &str) -> Option<&'a Attribute> {
    class.attributes.get()?.iter().find(|attribute| attribute.name == name)
}

fn builtin_class(table: &TableSchema) -> Class {
    let columns = table.visible.iter().filter_map(|position| table.columns.get(*position));
    let attributes = columns.zip(1..).map(|(column, number)| Attribute {
        not_null: column.not_null,
        ..Attribute::new(&column.name, number, column.ty, column.modifier)
    });
    let attributes = attributes.collect::<Vec<_>>().into();
    Class {
        oid: table.oid,
        schema: table.schema.clone(),
        name: table.name.clone(),
        attributes,
        ..Class::default()
    }
}
