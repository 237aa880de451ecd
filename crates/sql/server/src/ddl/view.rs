//! Views.
//!
//! A view is stored as its source text, with four things pinned so that its meaning never changes:
//! - Every relation is named with its schema, whatever the reader's search path.
//! - Literals that depend on the session, such as a `timestamptz`, are written in UTC.
//! - Enums and their labels are [pinned](kanjo_sql_types::enums), so that they can be renamed.
//! - It is bound in a catalog in which its relations have the names and columns that they had when
//!   it was created. That also fixes what `*` stands for.

use super::expression::is_self_contained;
use super::statement::{NewView, ObjectKind};
use super::table::result_columns;
use super::{Editor, Place, names, state};
use crate::dml;
use crate::error::{Result, SqlError, code};
use crate::pg_catalog::oid;
use crate::providers::Named;
use crate::query::StatementContext;
use crate::query::catalog::{Catalog, Relation};
use kanjo_sql_engine::bind;
use kanjo_sql_engine::bound::{Dependencies, OutputColumn, Statement};
use kanjo_sql_engine::catalog::{
    self as engine, Cursor, Privilege, QualifiedName, RowLock, RowSearch, ScanRequest, Table,
    TableSchema,
};
use kanjo_sql_engine::syntax::ast::Position;
use kanjo_sql_engine::syntax::{self, Parser, quote_identifier};
use kanjo_sql_types::function::Function;
use kanjo_sql_types::text::quote_literal;
use kanjo_sql_types::{BaseType, Datum, Environment, FixedEnvironment, Type, enums};
use kanjo_types::relation::{Dependency, RelationKind, View, ViewColumn};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum length of a query after editing.
const EDITED_BYTES_MAX: usize = 1 << 20;

/// Copies a text. Wherever `replace` reads tokens and returns a text, that takes their place.
fn edit(
    text: &str,
    mut replace: impl FnMut(&mut Parser) -> Result<Option<String>>,
) -> Result<String> {
    syntax::parse_text(text, |parser| {
        let (mut edited, mut rest, mut position) = (String::new(), text.chars(), 1);
        while !parser.is_at_end() {
            let (start, mark) = (parser.position().0, parser.mark());
            let Some(replacement) = replace(parser)? else {
                parser.reset(mark);
                parser.advance();
                continue;
            };
            let length = parser.text_since(mark).chars().count();
            edited.extend(rest.by_ref().take(start - position));
            rest.by_ref().take(length).for_each(drop);
            // A quoted name can touch the words around it.
            let is_word =
                |next: Option<char>| next.is_some_and(|it| it.is_alphanumeric() || it == '_');
            edited.extend(is_word(edited.chars().next_back()).then_some(' '));
            edited.push_str(&replacement);
            edited.extend(is_word(rest.clone().next()).then_some(' '));
            position = start + length;
            if edited.len() > EDITED_BYTES_MAX {
                return Err(SqlError::new(
                    code::LIMIT_EXCEEDED,
                    "the query of the view is too long",
                ));
            }
        }
        Ok(edited + rest.as_str())
    })
}

/// Like [`edit`], but also writes the literals at the given positions as `env` prints their values.
fn with_literals(
    text: &str,
    literals: &[(Position, Datum, Type)],
    env: &dyn Environment,
    mut replace: impl FnMut(&mut Parser) -> Result<Option<String>>,
) -> Result<String> {
    let literals: BTreeMap<_, _> =
        literals.iter().map(|(position, value, ty)| (position.0, (value, *ty))).collect();
    edit(text, |parser| {
        let Some((value, ty)) = literals.get(&parser.position().0) else { return replace(parser) };
        parser.string()?;
        Ok(Some(format!("'{}'", enums::literal_text(value, *ty, env)?.replace('\'', "''"))))
    })
}

fn places_of_types(used: &Dependencies) -> BTreeMap<usize, Type> {
    used.types.iter().map(|(position, ty)| (position.0, *ty)).collect()
}

fn qualified(schema: &str, name: &str) -> String {
    format!("{}.{}", quote_identifier(schema), quote_identifier(name))
}

/// Returns the names of a relation's columns by position, with an empty one for each invisible one.
fn column_names(relation: &Relation) -> Vec<String> {
    match &relation.record.kind {
        RelationKind::Table(table) => table
            .columns
            .iter()
            .map(|it| if it.is_visible() { it.name.clone() } else { String::new() })
            .collect(),
        RelationKind::View(view) => view.columns.iter().map(|column| column.name.clone()).collect(),
        RelationKind::Sequence(_) | RelationKind::Schema => Vec::new(),
    }
}

impl Editor {
    fn bind_query(&self, text: &str, names: &Arc<dyn engine::Catalog>) -> Result<Statement> {
        let bound =
            bind::statement(&syntax::parse_statement(text)?, &[], names, self.context.as_ref());
        // The client's statement has other positions.
        bound.map_err(|error| error.at(None))
    }

    pub(super) fn bind_view(&self, view: &View) -> Result<Statement> {
        let names = view_catalog(view, self.context.names(), Arc::clone(&self.catalog));
        self.bind_query(&view.query, &names)
    }

    pub(super) fn create_view(&mut self, name: &QualifiedName, new: &NewView) -> Result<()> {
        let query = self.bind_query(&new.query, &self.context.names())?;
        let schema = self.view_schema(name, &query.dependencies)?;
        let (schema, name) = (schema.as_str(), name.name.as_str());
        let columns = result_columns(&query, &new.columns)?;
        let mut view = self.pinned(&new.query, &query.dependencies)?;
        view.columns = columns
            .iter()
            .map(|column| ViewColumn { name: column.name.clone(), comment: None })
            .collect();
        self.bind_view(&view)?;
        let Some(old) = self.catalog.named(schema, name).filter(|_| new.or_replace).cloned() else {
            return self.create(Place { schema, name }, &RelationKind::View(view)).map(drop);
        };
        self.check_owner(&old)?;
        let RelationKind::View(replaced) = &old.record.kind else {
            return Err(names::wrong_kind(name, ObjectKind::View));
        };
        // A view that no longer binds can be replaced by any.
        check_extends(
            replaced,
            &self.bind_view(replaced).ok().and_then(|old| old.columns).unwrap_or_default(),
            &columns,
        )?;
        view.columns
            .iter_mut()
            .zip(&replaced.columns)
            .for_each(|(new, old)| new.comment.clone_from(&old.comment));
        self.change(old.record.number, |record| record.kind = RelationKind::View(view)).map(drop)
    }

    /// Returns the view, without its columns, that has the meaning which a query has now.
    fn pinned(&self, text: &str, used: &Dependencies) -> Result<View> {
        let (scope, mut names, mut dependencies) =
            (self.context.scope()?, BTreeMap::new(), BTreeMap::new());
        for (position, name) in &used.names {
            let schema = match scope.find(name) {
                Some(Named::User(relation)) => {
                    let record = &relation.record;
                    let read = used.tables.get(&oid::relation(record.number)).into_iter().flatten();
                    dependencies.entry(record.number).or_insert_with(|| Dependency {
                        relation: record.number,
                        schema: record.schema.clone(),
                        name: record.name.clone(),
                        column_names: column_names(&relation),
                        columns: read.filter_map(|at| u16::try_from(*at).ok()).collect(),
                    });
                    Some(record.schema.clone())
                }
                Some(Named::Builtin(table) | Named::System(table)) => {
                    Some(table.schema().schema.clone())
                }
                None => None,
            };
            names.extend(
                schema
                    .or_else(|| name.schema.clone())
                    .map(|schema| (position.0, qualified(&schema, &name.name))),
            );
        }
        let types = places_of_types(used);
        let query = with_literals(text, &used.literals, &FixedEnvironment, |parser| {
            if let Some(ty) = types.get(&parser.position().0) {
                // The name stays, because a cast gives it to its column.
                let name = quote_identifier(&parser.qualified_name()?.name);
                let schema = enums::pinned_schema(ty.element_or_self().oid());
                return Ok(Some(format!("{schema}.{name}{}", if ty.is_array { "[]" } else { "" })));
            }
            let Some(name) = names.get(&parser.position().0) else { return Ok(None) };
            parser.relation_name().map(|_| Some(name.clone()))
        })?;
        Ok(View { query, columns: Vec::new(), dependencies: dependencies.into_values().collect() })
    }
}

/// Checks that a view's new columns begin with its old ones.
fn check_extends(view: &View, old: &[OutputColumn], new: &[OutputColumn]) -> Result<()> {
    let invalid = |message: String| Err(SqlError::new(state::INVALID_TABLE, message));
    if new.len() < old.len() {
        return invalid("cannot drop columns from view".to_owned());
    }
    for ((ViewColumn { name, .. }, old), new) in view.columns.iter().zip(old).zip(new) {
        if *name != new.name {
            return invalid(format!(
                "cannot change name of view column \"{name}\" to \"{}\"",
                new.name
            ));
        }
        if (old.ty, old.modifier) != (new.ty, new.modifier) {
            let (from, to) = (old.ty.format(old.modifier), new.ty.format(new.modifier));
            return invalid(format!(
                "cannot change data type of view column \"{name}\" from {from} to {to}"
            ));
        }
    }
    Ok(())
}

/// Returns the catalog in which a view is bound. `names` resolves current names for its owner.
pub(crate) fn view_catalog(
    view: &View,
    names: Arc<dyn engine::Catalog>,
    catalog: Arc<Catalog>,
) -> Arc<dyn engine::Catalog> {
    Arc::new(PinnedNames { dependencies: view.dependencies.clone(), names, catalog })
}

struct PinnedNames {
    dependencies: Vec<Dependency>,
    names: Arc<dyn engine::Catalog>,
    catalog: Arc<Catalog>,
}

impl engine::Catalog for PinnedNames {
    fn relation(
        &self,
        name: &QualifiedName,
        as_of: Option<&Datum>,
        env: &dyn Environment,
    ) -> Result<engine::Relation> {
        if as_of.is_some() {
            return Err(SqlError::not_supported("FOR SYSTEM_TIME is not supported in a view"));
        }
        let is_named =
            |it: &&Dependency| name.schema.as_ref() == Some(&it.schema) && name.name == it.name;
        let Some(dependency) = self.dependencies.iter().find(is_named) else {
            return self.names.relation(name, None, env);
        };
        let dropped = |state, what: &str| {
            SqlError::new(
                state,
                format!("{what} \"{}\", which a view reads, has been dropped", name.name),
            )
        };
        let current = self
            .catalog
            .get(dependency.relation)
            .ok_or_else(|| dropped(code::NO_TABLE, "relation"))?;
        let (record, pinned, names) =
            (&current.record, &dependency.column_names, column_names(current));
        let found = self.names.relation(
            &QualifiedName { schema: Some(record.schema.clone()), name: record.name.clone() },
            None,
            env,
        )?;
        let table = match found {
            _ if names == *pinned
                && record.name == name.name
                && record.schema == dependency.schema =>
            {
                return Ok(found);
            }
            engine::Relation::View(view) => {
                return Ok(engine::Relation::View(engine::View {
                    columns: pinned.clone(),
                    ..view
                }));
            }
            engine::Relation::Table(table) => table,
        };
        let (schema, name) = (dependency.schema.clone(), dependency.name.clone());
        let mut schema = TableSchema { schema, name, ..table.schema().clone() };
        // A sequence has fixed columns, which are not recorded.
        schema
            .visible
            .retain(|at| pinned.get(*at).map_or(pinned.is_empty(), |name| !name.is_empty()));
        if !dependency.columns.iter().all(|at| schema.visible.contains(&usize::from(*at))) {
            return Err(dropped(code::NO_COLUMN, "a column of"));
        }
        schema
            .columns
            .iter_mut()
            .zip(pinned)
            .for_each(|(column, name)| column.name.clone_from(name));
        Ok(engine::Relation::Table(Arc::new(PinnedTable { table, schema })))
    }

    fn user_type(&self, name: &QualifiedName, env: &dyn Environment) -> Result<Option<Type>> {
        self.names.user_type(name, env)
    }

    fn functions(&self, name: &QualifiedName) -> &'static [Function] {
        // Reading a view must never pay.
        Some(self.names.functions(name))
            .filter(|found| found.iter().all(|it| !dml::adds_operation(it)))
            .unwrap_or_default()
    }
}

/// A table with the columns that a view knows.
struct PinnedTable {
    table: Arc<dyn Table>,
    schema: TableSchema,
}

impl Table for PinnedTable {
    fn schema(&self) -> &TableSchema {
        &self.schema
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        self.table.check_privilege(privilege)
    }

    fn estimate_rows(&self, env: &dyn Environment) -> u64 {
        self.table.estimate_rows(env)
    }

    fn is_scan_cheaper(&self, env: &dyn Environment) -> bool {
        self.table.is_scan_cheaper(env)
    }

    fn computed_index(
        &self,
        position: usize,
        env: &dyn Environment,
    ) -> Option<engine::ComputedIndex> {
        self.table.computed_index(position, env)
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        self.table.scan(request, env)
    }

    fn for_search(
        &self,
        search: RowSearch,
        env: &dyn Environment,
    ) -> Result<Option<Arc<dyn Table>>> {
        let searched = self.table.for_search(search, env)?;
        Ok(searched.map(|table| Arc::new(Self { table, schema: self.schema.clone() }) as _))
    }

    fn lock_row(&self, key: &[Datum], lock: RowLock, env: &dyn Environment) -> Result<bool> {
        self.table.lock_row(key, lock, env)
    }
}

/// Returns a query that means in the current catalog what a view means, for `pg_get_viewdef`.
/// `names` resolves current names for its owner.
pub(crate) fn view_sql(
    view: &View,
    names: Arc<dyn engine::Catalog>,
    context: &StatementContext,
) -> Result<String> {
    let catalog = &context.scope()?.catalog;
    let names = view_catalog(view, names, Arc::clone(catalog));
    let bound = syntax::parse_statement(&view.query)
        .and_then(|query| bind::statement(&query, &[], &names, context))
        .ok();
    let literals = bound.iter().flat_map(|bound| &bound.dependencies.literals);
    let is_pinned = |ty: &Type| matches!(ty.base, BaseType::Regclass | BaseType::Enum(_));
    let pinned: Vec<_> = literals.filter(|(.., ty)| is_pinned(ty)).cloned().collect();
    let types = bound.as_ref().map(|it| places_of_types(&it.dependencies)).unwrap_or_default();
    let type_name = |parser: &mut Parser| match types.get(&parser.position().0) {
        Some(ty) => parser.qualified_name().and_then(|_| enums::type_name(*ty, context)),
        None => Ok(None),
    };
    let query = with_literals(&view.query, &pinned, context, type_name)
        .and_then(|query| current_query(view, &query, catalog));
    context.check_interrupt()?;
    // Anyone can store any text through the ledger's API, which must not break the catalog.
    let query = query.unwrap_or_else(|_| view.query.clone());
    let query = match is_self_contained(&query, syntax::parse_statement) {
        true => query,
        false => format!("SELECT {}", quote_literal(&query)),
    };
    let declared = view.columns.iter().map(|column| &column.name);
    if bound
        .and_then(|bound| bound.columns)
        .is_some_and(|columns| columns.iter().map(|column| &column.name).eq(declared.clone()))
    {
        return Ok(query);
    }
    let declared: Vec<String> = declared.map(|name| quote_identifier(name)).collect();
    Ok(format!("SELECT * FROM ({query}) AS query ({})", declared.join(", ")))
}

fn current_query(view: &View, query: &str, catalog: &Catalog) -> Result<String> {
    const ALL_COLUMNS: [&str; 7] =
        ["select *", "distinct *", ", *", ". *", ") * from", "natural", "table"];
    let (mut words, mut takes_all) = (BTreeSet::new(), false);
    edit(query, |parser| {
        takes_all |= ALL_COLUMNS.iter().any(|pattern| parser.at(pattern));
        words.extend(parser.label());
        Ok(None)
    })?;
    let source = |dependency: &Dependency| {
        // A column that is read without being named is part of a whole row.
        let mut read = dependency
            .columns
            .iter()
            .filter_map(|at| dependency.column_names.get(usize::from(*at)));
        let takes_all = takes_all || read.any(|name| !words.contains(name));
        let source = current_source(dependency, catalog.get(dependency.relation)?, |name| {
            takes_all || words.contains(name)
        });
        Some(((dependency.schema.clone(), dependency.name.clone()), source))
    };
    let sources: BTreeMap<_, _> = view.dependencies.iter().filter_map(source).collect();
    edit(query, |parser| {
        let is_query = parser.eat("table");
        let _ = parser.peek_at(3).is(".") && parser.peek_at(5).is(".") && parser.eat("kanjo .");
        let (Ok(schema), true, Ok(name)) = (parser.label(), parser.eat("."), parser.label()) else {
            return Ok(None);
        };
        let (alias, old) = (quote_identifier(&name), qualified(&schema, &name));
        Ok(sources.get(&(schema, name)).filter(|source| **source != old).map(|source| match () {
            () if is_query => format!("SELECT * FROM {source} AS {alias}"),
            () if parser.at(".") => alias,
            () if parser.at("as") || parser.at_identifier() => source.clone(),
            () => format!("{source} AS {alias}"),
        }))
    })
}

/// Returns a relation's name or, if a column that `matters` has changed its name or is new, a
/// subquery with the columns that a view knows.
fn current_source(
    dependency: &Dependency,
    relation: &Relation,
    matters: impl Fn(&String) -> bool,
) -> String {
    let (source, names) =
        (qualified(&relation.record.schema, &relation.record.name), column_names(relation));
    let mut current =
        names.iter().enumerate().map(|(at, new)| (new, dependency.column_names.get(at)));
    if !current.any(|(new, old)| {
        !new.is_empty() && old != Some(new) && (matters(new) || old.is_some_and(&matters))
    }) {
        return source;
    }
    let pairs = names
        .iter()
        .zip(&dependency.column_names)
        .filter(|(new, old)| !new.is_empty() && !old.is_empty());
    let items = pairs.map(|(new, old)| match new == old {
        true => quote_identifier(new),
        false => format!("{} AS {}", quote_identifier(new), quote_identifier(old)),
    });
    format!("(SELECT {} FROM {source})", items.collect::<Vec<_>>().join(", "))
}
