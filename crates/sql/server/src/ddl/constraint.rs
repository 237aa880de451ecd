//! Primary keys, unique constraints, checks and foreign keys.

use super::editor::Draft;
use super::expression::{BOOLEAN, columns_of, stored_text};
use super::statement::{self, NewConstraint, NewForeignKey};
use super::{Editor, check, names, state};
use crate::dml;
use crate::enums::{self, EnumColumns};
use crate::error::{Result, SqlError, code};
use crate::providers::Named;
use crate::query::StatementContext;
use crate::query::catalog::{Catalog, Relation, check_privilege};
use kanjo_sql_engine::bound::Expr;
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_types::cast::{self, Context};
use kanjo_types::RelationId;
use kanjo_types::relation::{
    Column, ColumnDefault, ColumnState, ColumnType, Constraint, Deferral, Definition, ForeignKey,
    ForeignKeyTarget, KEY_COLUMNS_MAX, LedgerTable, RIGHT_REFERENCE, ReferentialAction, Rule,
    UniqueKey, UniqueKind,
};
use std::collections::BTreeSet;

/// The built-in tables that a foreign key can reference.
const LEDGER_TABLES: [(&str, LedgerTable); 8] = [
    ("users", LedgerTable::Users),
    ("wallets", LedgerTable::Wallets),
    ("tokens", LedgerTable::Tokens),
    ("pending_payments", LedgerTable::PendingPayments),
    ("bundles", LedgerTable::Bundles),
    ("schedules", LedgerTable::Schedules),
    ("actions", LedgerTable::Actions),
    ("claims", LedgerTable::Claims),
];

/// Returns the SQL name of a built-in table.
pub(crate) fn ledger_table_name(table: LedgerTable) -> &'static str {
    LEDGER_TABLES.iter().find(|(_, other)| *other == table).map_or("", |(name, _)| name)
}

/// Returns whether a constraint only stands for a unique index.
pub(super) fn is_index(constraint: &Constraint) -> bool {
    matches!(&constraint.rule, Rule::Unique(key) if key.kind == UniqueKind::Index)
}

/// Returns whether a constraint was declared as one, and not as an index or by a column's type.
pub(super) fn is_declared(constraint: &Constraint) -> bool {
    !is_index(constraint) && !enums::is_hidden(constraint)
}

/// Checks that the ledger can compare the values of a column, as a key needs.
pub(super) fn check_keyable(column: &Column) -> Result<()> {
    match column.kind {
        ColumnType::Json => {
            let message =
                "data type json has no default operator class for access method \"btree\"";
            Err(SqlError::new(state::NO_OBJECT, message))
        }
        ColumnType::Jsonb => Err(SqlError::not_supported(format!(
            "the jsonb column \"{}\" is not supported in a key",
            column.name
        ))),
        _ => Ok(()),
    }
}

/// Checks that the columns of a foreign key can be compared with those that it references.
pub(super) fn check_reference_types(
    name: &str,
    key: &ForeignKey,
    table: &Definition,
    target: Option<&Definition>,
    catalog: &Catalog,
) -> Result<()> {
    let enums = EnumColumns::of(table, catalog);
    let target_enums = target.map(|target| EnumColumns::of(target, catalog)).unwrap_or_default();
    let targets = key.rows().into_iter().flat_map(|(_, columns)| columns);
    let targets = targets.map(|at| Some((*at, target?.column(*at)?)));
    let columns = key.columns.iter().filter_map(|at| Some((*at, table.column(*at)?)));
    for ((position, column), target) in columns.zip(targets.chain([None])) {
        let is_token =
            key.target == ForeignKeyTarget::Ledger(LedgerTable::Tokens) && column.kind.is_integer();
        let id = Column::new("id", if is_token { ColumnType::Bigint } else { ColumnType::Text });
        let (at, target) = target.unwrap_or((0, &id));
        let (from, to) = (enums.sql_type(position, column).0, target_enums.sql_type(at, target).0);
        if (from.is_array, from.enum_oid()) == (to.is_array, to.enum_oid())
            && column.kind.compares_with(target.kind)
        {
            continue;
        }
        if cast::find(from, to).is_some_and(|cast| cast.context == Context::Implicit) {
            return Err(SqlError::not_supported(format!(
                "a foreign key from {from} to {to} is not supported"
            )));
        }
        let detail = format!(
            "Key columns \"{}\" and \"{}\" are of incompatible types: {from} and {to}.",
            column.name, target.name
        );
        return Err(incompatible(name).detail(detail));
    }
    Ok(())
}

fn incompatible(name: &str) -> SqlError {
    SqlError::new(
        code::TYPE_MISMATCH,
        format!("foreign key constraint \"{name}\" cannot be implemented"),
    )
}

fn invalid_key(message: &str) -> SqlError {
    SqlError::new(state::INVALID_FOREIGN_KEY, message)
}

fn no_matching_key(table: &str) -> SqlError {
    invalid_key(&format!(
        "there is no unique constraint matching given keys for referenced table \"{table}\""
    ))
}

const COUNTS_DISAGREE: &str =
    "number of referencing and referenced columns for foreign key disagree";

impl Draft {
    /// Resolves the columns of a key.
    pub(super) fn key_columns(&self, names: &[String]) -> Result<Vec<u16>> {
        if names.len() > KEY_COLUMNS_MAX {
            return Err(SqlError::new(
                state::TOO_MANY_COLUMNS,
                format!("cannot use more than {KEY_COLUMNS_MAX} columns in a key"),
            ));
        }
        let mut columns = Vec::new();
        for name in names {
            let position = self.position(name)?;
            if columns.contains(&position) {
                return Err(SqlError::new(
                    state::DUPLICATE_COLUMN,
                    format!("column \"{name}\" appears twice in a key"),
                ));
            }
            check_keyable(self.column(position)?)?;
            columns.push(position);
        }
        Ok(columns)
    }

    pub(super) fn column_names(&self, columns: impl IntoIterator<Item = u16>) -> Vec<&str> {
        columns
            .into_iter()
            .filter_map(|at| self.definition.column(at))
            .map(|column| column.name.as_str())
            .collect()
    }

    /// Returns a constraint that was declared as one.
    pub(super) fn constraint_mut(&mut self, name: &str) -> Result<&mut Constraint> {
        let message =
            format!("constraint \"{name}\" of relation \"{}\" does not exist", self.name());
        let found =
            self.definition.constraints.iter_mut().find(|it| it.name == name && is_declared(it));
        found.ok_or_else(|| SqlError::new(state::NO_OBJECT, message))
    }

    pub(super) fn check_constraint_free(&self, name: &str) -> Result<()> {
        let message =
            || format!("constraint \"{name}\" for relation \"{}\" already exists", self.name());
        self.definition
            .constraint(name)
            .map_or(Ok(()), |_| Err(SqlError::new(state::DUPLICATE_OBJECT, message())))
    }
}

impl Editor {
    /// Checks or generates the name of a constraint. That of a key is also the name of its index.
    fn constraint_name(
        &self,
        draft: &Draft,
        given: Option<&String>,
        columns: &[u16],
        label: &str,
    ) -> Result<String> {
        let (schema, has_index) =
            (draft.relation.record.schema.as_str(), matches!(label, "pkey" | "key"));
        let Some(name) = given else {
            let is_taken = |name: &str| {
                self.has_constraint(schema, name) || (has_index && self.is_taken(schema, name))
            };
            return Ok(names::generate(
                draft.name(),
                &draft.column_names(columns.iter().copied()),
                label,
                is_taken,
            ));
        };
        if has_index {
            self.check_free(schema, name)?;
        }
        draft.check_constraint_free(name).map(|()| name.clone())
    }

    /// Adds a constraint, which the existing rows must satisfy.
    pub(super) fn add_constraint(&mut self, table: RelationId, new: &NewConstraint) -> Result<()> {
        let (mut draft, given) = (self.draft(table)?, new.name.as_ref());
        let (name, rule) = match &new.rule {
            statement::Rule::Primary(columns) => {
                let key = self.primary_key(&mut draft, columns)?;
                (self.constraint_name(&draft, given, &[], "pkey")?, Rule::Unique(key))
            }
            statement::Rule::Unique { columns, nulls_distinct } => {
                let key = UniqueKey {
                    columns: draft.key_columns(columns)?,
                    nulls_equal: !nulls_distinct,
                    ..UniqueKey::default()
                };
                (self.constraint_name(&draft, given, &key.columns, "key")?, Rule::Unique(key))
            }
            statement::Rule::Check(syntax) => {
                let schema = self.schema_of(&draft);
                let expr = self.bind(syntax, Some(&schema), BOOLEAN)?;
                let columns = Vec::from_iter(columns_of(&expr, &schema));
                let named = if columns.len() == 1 { &columns[..] } else { &[] };
                (
                    self.constraint_name(&draft, given, named, "check")?,
                    self.check_rule(&draft, &expr)?,
                )
            }
            statement::Rule::Foreign(key) => {
                let columns = draft.key_columns(&key.columns)?;
                let name = self.constraint_name(&draft, given, &columns, "fkey")?;
                let key = self.foreign_key(&draft, &name, columns, key)?;
                (name, Rule::Foreign(key))
            }
        };
        let constraint = Constraint { deferral: new.deferral, ..Constraint::new(name, rule) };
        self.push_constraint(draft, constraint).map_err(|error| {
            match new.is_unchecked && error.code.starts_with("23") {
                true => SqlError::not_supported(
                    "a NOT VALID constraint that existing rows violate is not supported",
                ),
                false => error,
            }
        })
    }

    pub(super) fn push_constraint(
        &mut self,
        mut draft: Draft,
        constraint: Constraint,
    ) -> Result<()> {
        draft.definition.constraints.push(constraint.clone());
        let table = self.save(draft)?;
        self.validate(&table, &constraint)?;
        match &constraint.rule {
            Rule::Unique(key) if key.kind == UniqueKind::Primary => {
                self.validate_columns(&table, &key.columns)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_rule(&self, draft: &Draft, expr: &Expr) -> Result<Rule> {
        Ok(Rule::Check {
            expression: check::compile(expr, self.context.as_ref())?,
            sql: stored_text(expr, &self.schema_of(draft))?,
        })
    }

    /// Prepares the columns of a new primary key. In an empty table, it replaces the row id.
    fn primary_key(&self, draft: &mut Draft, names: &[String]) -> Result<UniqueKey> {
        if draft.definition.primary_key().is_some() {
            let message =
                format!("multiple primary keys for table \"{}\" are not allowed", draft.name());
            return Err(SqlError::new(state::INVALID_TABLE, message));
        }
        let columns = draft.key_columns(names)?;
        for position in &columns {
            draft.column_mut(*position)?.not_null = true;
        }
        if let [row_id] = draft.definition.key[..]
            && draft.column(row_id)?.state == ColumnState::Hidden
            && self.is_empty(&draft.relation)?
        {
            draft.column_mut(row_id)?.state = ColumnState::Dropped;
            draft.definition.key.clone_from(&columns);
        }
        Ok(UniqueKey::new(UniqueKind::Primary, columns))
    }

    fn foreign_key(
        &self,
        draft: &Draft,
        name: &str,
        columns: Vec<u16>,
        new: &NewForeignKey,
    ) -> Result<ForeignKey> {
        let (on_delete, on_update) = (new.on_delete, new.on_update);
        let sets =
            |action| matches!(action, ReferentialAction::SetNull | ReferentialAction::SetDefault);
        let is_generated = |at: &u16| {
            draft.column(*at).is_ok_and(|it| matches!(it.default, ColumnDefault::Generated(_)))
        };
        if columns.iter().any(is_generated)
            && (sets(on_delete) || sets(on_update) || on_update == ReferentialAction::Cascade)
        {
            return Err(SqlError::new(
                code::SYNTAX,
                "invalid action for foreign key constraint containing generated column",
            ));
        }
        let (key, target) = match self.context.scope()?.find(&new.table) {
            Some(Named::Builtin(table)) => {
                let target =
                    ledger_target(name, &table.schema().name, draft, &columns, &new.referenced)?;
                (ForeignKey { columns, target, on_delete, on_update }, None)
            }
            _ => {
                let target = self.find(&new.table, "relation")?;
                // Otherwise the constraint would tell which keys a private table has.
                check_privilege(&target.record, Some(self.user), RIGHT_REFERENCE)?;
                let (columns, referenced) =
                    match_key(&Draft::of(&target)?, &columns, &new.referenced)?;
                if self.stores_renamed(target.table()?, &referenced) {
                    let message =
                        format!("table \"{}\" still stores renamed labels", target.record.name);
                    return Err(SqlError::new(state::WRONG_STATE, message).hint(enums::UPDATE_HINT));
                }
                let rows =
                    ForeignKeyTarget::Rows { relation: target.record.number, columns: referenced };
                (ForeignKey { columns, target: rows, on_delete, on_update }, Some(target))
            }
        };
        check_reference_types(
            name,
            &key,
            &draft.definition,
            target.as_deref().map(Relation::table).transpose()?,
            &self.catalog,
        )?;
        Ok(key)
    }
}

/// Finds the referenced key, and returns both lists of columns in the order of that key.
fn match_key(target: &Draft, columns: &[u16], names: &[String]) -> Result<(Vec<u16>, Vec<u16>)> {
    let (definition, table) = (&target.definition, target.name());
    let referenced = match (names, definition.primary_key()) {
        ([], Some((_, key))) => key.columns.clone(),
        ([], None) => {
            return Err(SqlError::new(
                state::NO_OBJECT,
                format!("there is no primary key for referenced table \"{table}\""),
            ));
        }
        _ => names.iter().map(|name| target.position(name)).collect::<Result<_>>()?,
    };
    let wanted = BTreeSet::from_iter(&referenced);
    let matches = |key: &UniqueKey| {
        key.is_plain()
            && key.columns.len() == referenced.len()
            && BTreeSet::from_iter(&key.columns) == wanted
    };
    let keys = definition.unique_keys().filter(|(_, key)| matches(key));
    let best = keys.min_by_key(|(constraint, key)| {
        (constraint.deferral != Deferral::NotDeferrable, key.columns != referenced)
    });
    let (constraint, key) = best.ok_or_else(|| no_matching_key(table))?;
    if constraint.deferral != Deferral::NotDeferrable {
        let message =
            format!("cannot use a deferrable unique constraint for referenced table \"{table}\"");
        return Err(SqlError::new(state::WRONG_STATE, message));
    }
    if columns.len() != referenced.len() {
        return Err(invalid_key(COUNTS_DISAGREE));
    }
    let source =
        |at: &u16| referenced.iter().zip(columns).find(|(to, _)| *to == at).map(|(_, from)| *from);
    Ok((key.columns.iter().filter_map(source).collect(), key.columns.clone()))
}

/// Resolves a reference to a built-in table: by the text of an id, or a token's number or symbol.
fn ledger_target(
    name: &str,
    table: &str,
    draft: &Draft,
    columns: &[u16],
    referenced: &[String],
) -> Result<ForeignKeyTarget> {
    let Some(&(_, target)) = LEDGER_TABLES.iter().find(|(other, _)| *other == table) else {
        let allowed = LEDGER_TABLES.map(|(name, _)| name).join(", ");
        let error = SqlError::not_supported(format!(
            "a foreign key to the built-in table \"{table}\" is not supported"
        ));
        return Err(error.hint(format!("a foreign key can reference {allowed}")));
    };
    let (&[column], ..=1) = (columns, referenced.len()) else {
        return Err(invalid_key(COUNTS_DISAGREE));
    };
    let (is_token, is_text) = (target == LedgerTable::Tokens, draft.column(column)?.kind.is_text());
    match referenced.first().map(String::as_str) {
        Some(key @ ("id" | "symbol")) if is_token && is_text != (key == "symbol") => {
            Err(incompatible(name))
        }
        Some("symbol") if is_token => Ok(ForeignKeyTarget::Ledger(target)),
        None | Some("id") => Ok(ForeignKeyTarget::Ledger(target)),
        Some(_) => Err(no_matching_key(table)),
    }
}

/// Executes `SET CONSTRAINTS`. A name stands for all such constraints of the first schema with any.
pub(super) fn set_modes(
    context: &StatementContext,
    names: &[QualifiedName],
    is_deferred: bool,
) -> Result<()> {
    let mut all = Vec::new();
    for qualified @ QualifiedName { name, .. } in names {
        let catalog = &context.scope()?.catalog;
        let named_in = |schema: &str| {
            let tables = catalog.in_schema(schema).map(|relation| &relation.record);
            tables
                .filter_map(|record| {
                    Some((record.number, record.table()?.constraint(name)?.deferral))
                })
                .collect::<Vec<_>>()
        };
        let schemas = context.scope()?.schemas_for(qualified);
        let found = schemas.into_iter().map(named_in).find(|found| !found.is_empty());
        let found = found.ok_or_else(|| {
            SqlError::new(state::NO_OBJECT, format!("constraint \"{name}\" does not exist"))
        })?;
        if is_deferred && found.iter().any(|(_, deferral)| *deferral == Deferral::NotDeferrable) {
            return Err(SqlError::new(
                state::WRONG_OBJECT_TYPE,
                format!("constraint \"{name}\" is not deferrable"),
            ));
        }
        all.extend(found.into_iter().map(|(table, _)| (table, name.clone())));
    }
    dml::set_constraints(context, (!names.is_empty()).then_some(all), is_deferred)
}
