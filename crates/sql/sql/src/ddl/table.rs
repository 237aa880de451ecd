//! CREATE TABLE, and the column definitions that it shares with ALTER TABLE.

use super::constraint::{TableBuilder, check_enforced, check_index_options, identifiers};
use super::expression;
use super::types::{self, column_type, serial, type_text};
use super::{DdlChange, DdlPlan, NameResolver, names, state};
use crate::error::{SqlError, code};
use datafusion::sql::sqlparser::ast::{
    ColumnDef, ColumnOption, ColumnOptionDef, ConstraintCharacteristics, CreateTable,
    CreateTableOptions, Expr, ForeignKeyConstraint, GeneratedAs, Ident, ObjectName,
    TableConstraint,
};
use kanjo_types::relation::{
    COLUMNS_MAX, Column, ColumnType, Definition, Identity, RelationChange, RelationKind,
};

type Result<T> = std::result::Result<T, SqlError>;

/// A column constraint with its optional name.
pub(super) struct ColumnConstraint<'a> {
    name: Option<&'a Ident>,
    what: ColumnConstraintKind<'a>,
}

enum ColumnConstraintKind<'a> {
    Unique,
    Check(&'a Expr),
    Foreign(&'a ForeignKeyConstraint),
}

/// A parsed column definition with its constraints.
pub(super) struct ColumnSpec<'a> {
    pub column: Column,
    pub is_primary: bool,
    pub constraints: Vec<ColumnConstraint<'a>>,
    pub notices: Vec<String>,
}

pub(super) fn create(create: &CreateTable, names: &dyn NameResolver) -> Result<DdlPlan> {
    let (schema, name) = names::split(&create.name)?;
    reject_unsupported(create)?;
    names::check_permitted(&schema, &name)?;
    if names.find(&schema, &name).is_some() {
        if create.if_not_exists {
            let notice = format!("relation \"{name}\" already exists, skipping");
            return Ok(DdlPlan::new("CREATE TABLE").notice(notice));
        }
        return Err(names::already_exists(&name));
    }
    if names::is_taken(&schema, &name, names) {
        return Err(names::already_exists(&name));
    }
    let definition = Definition { columns: vec![], primary: vec![], constraints: vec![] };
    let number = None;
    let indexes = Vec::new();
    let mut builder = TableBuilder { names, schema, name, number, definition, indexes };
    let notices = fill(&mut builder, create)?;
    builder.check()?;
    let kind = RelationKind::Table(builder.definition);
    let change = RelationChange::Create { schema: builder.schema, name: builder.name, kind };
    Ok(DdlPlan { tag: "CREATE TABLE", changes: vec![DdlChange::create(change)], notices })
}

/// Adds the columns, then the keys (which self-referencing foreign keys need), then the other
/// constraints.
fn fill(builder: &mut TableBuilder<'_>, create: &CreateTable) -> Result<Vec<String>> {
    let mut notices = Vec::new();
    let mut spec = Vec::new();
    for of in &create.columns {
        let mut of = parse_column(of)?;
        push_column(builder, of.column.clone())?;
        notices.append(&mut of.notices);
        spec.push(of);
    }
    primary(builder, create, &spec, &mut notices)?;
    for of in &spec {
        column_constraints(
            builder,
            of,
            |what| matches!(what, ColumnConstraintKind::Unique),
            &mut |_| (),
        )?;
    }
    let table_constraints = |wanted: fn(&TableConstraint) -> bool| {
        create.constraints.iter().filter(move |constraint| wanted(constraint))
    };
    for constraint in table_constraints(|of| matches!(of, TableConstraint::Unique(_))) {
        builder.table_constraint(constraint)?;
    }
    for of in &spec {
        column_constraints(
            builder,
            of,
            |what| !matches!(what, ColumnConstraintKind::Unique),
            &mut |_| (),
        )?;
    }
    let others = |of: &TableConstraint| {
        !matches!(of, TableConstraint::Unique(_) | TableConstraint::PrimaryKey(_))
    };
    for constraint in table_constraints(others) {
        builder.table_constraint(constraint)?;
    }
    Ok(notices)
}

/// Appends a column to the table.
pub(super) fn push_column(builder: &mut TableBuilder<'_>, column: Column) -> Result<()> {
    let columns = &mut builder.definition.columns;
    if columns.iter().any(|other| other.name == column.name) {
        let message = format!("column \"{}\" specified more than once", column.name);
        return Err(SqlError::new(state::DUPLICATE_COLUMN, message));
    }
    if columns.len() >= COLUMNS_MAX {
        let message = format!("tables can have at most {COLUMNS_MAX} columns");
        return Err(SqlError::new(state::TOO_MANY_COLUMNS, message));
    }
    columns.push(column);
    Ok(())
}

/// Adds those constraints of a column that `wanted` selects to the table.
fn column_constraints(
    builder: &mut TableBuilder<'_>,
    of: &ColumnSpec<'_>,
    wanted: impl Fn(&ColumnConstraintKind<'_>) -> bool,
    on_added: &mut dyn FnMut(kanjo_types::relation::Constraint),
) -> Result<()> {
    let name = &of.column.name;
    let at = builder.definition.columns.iter().position(|column| column.name == *name);
    let at = at.and_then(|at| u16::try_from(at).ok()).unwrap_or_default();
    for constraint in of.constraints.iter().filter(|of| wanted(&of.what)) {
        on_added(match constraint.what {
            ColumnConstraintKind::Unique => {
                builder.unique(constraint.name, vec![at], true, "key")?
            }
            ColumnConstraintKind::Check(expr) => {
                builder.check_constraint(constraint.name, expr, Some(name))?
            }
            ColumnConstraintKind::Foreign(key) => {
                builder.foreign(constraint.name, vec![at], key)?
            }
        });
    }
    Ok(())
}

/// Adds all constraints of a new column to the table, and returns them.
pub(super) fn added_constraints(
    builder: &mut TableBuilder<'_>,
    of: &ColumnSpec<'_>,
) -> Result<Vec<kanjo_types::relation::Constraint>> {
    let mut all = Vec::new();
    column_constraints(builder, of, |_| true, &mut |constraint| all.push(constraint))?;
    Ok(all)
}

/// Sets the primary key from a column constraint or a table constraint.
fn primary(
    builder: &mut TableBuilder<'_>,
    create: &CreateTable,
    spec: &[ColumnSpec<'_>],
    notices: &mut Vec<String>,
) -> Result<()> {
    let mut keys: Vec<Vec<u16>> = Vec::new();
    for (at, of) in spec.iter().enumerate().filter(|(_, of)| of.is_primary) {
        let at = u16::try_from(at);
        keys.extend(at.ok().map(|at| vec![at]));
        notices.extend(ignored_name_notice(
            &builder.name,
            primary_option_name(create, &of.column.name),
        ));
    }
    for constraint in &create.constraints {
        if let TableConstraint::PrimaryKey(key) = constraint {
            check_index_options(key.index_type.as_ref(), &key.index_options)?;
            check_immediate(key.characteristics.as_ref(), key.name.as_ref())?;
            keys.push(builder.columns(identifiers(&key.columns)?, "primary key constraint")?);
            notices.extend(ignored_name_notice(&builder.name, key.name.as_ref()));
        }
    }
    let mut keys = keys.into_iter();
    let Some(key) = keys.next() else {
        let message = format!("table \"{}\" has no primary key", builder.name);
        return Err(SqlError::not_supported(message).hint(
            "rows are stored, proven and referenced by their primary key: add one, for \
                example id bigint GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY",
        ));
    };
    if keys.next().is_some() {
        let message =
            format!("multiple primary keys for table \"{}\" are not allowed", builder.name);
        return Err(SqlError::new(state::INVALID_TABLE_DEFINITION, message));
    }
    builder.reject_json(&key, "a primary key")?;
    for at in &key {
        if let Some(column) = builder.definition.columns.get_mut(usize::from(*at)) {
            column.not_null = true;
        }
    }
    builder.definition.primary = key;
    Ok(())
}

fn primary_option_name<'a>(create: &'a CreateTable, column: &str) -> Option<&'a Ident> {
    let of = create.columns.iter().find(|of| super::fold(&of.name) == column)?;
    let is_key = |option: &&ColumnOptionDef| matches!(option.option, ColumnOption::PrimaryKey(_));
    of.options.iter().find(is_key)?.name.as_ref()
}

/// Returns a notice if the name given to a primary key is ignored.
fn ignored_name_notice(table: &str, name: Option<&Ident>) -> Option<String> {
    let name = super::fold(name?);
    let own = names::primary_name(table);
    (name != own).then(|| format!("the primary key is called \"{own}\", not \"{name}\""))
}

fn check_immediate(of: Option<&ConstraintCharacteristics>, name: Option<&Ident>) -> Result<()> {
    check_enforced(of, name)?;
    match of.and_then(|of| of.deferrable) {
        Some(true) => Err(SqlError::not_supported("a primary key cannot be DEFERRABLE")
            .hint("rows are stored by their primary key, so it must be unique at all times")),
        _ => Ok(()),
    }
}

/// Parses a column definition of CREATE TABLE or ADD COLUMN.
pub(super) fn parse_column(of: &ColumnDef) -> Result<ColumnSpec<'_>> {
    let name = names::new_name(&of.name)?;
    let numbered = serial(&of.data_type);
    let kind = match numbered {
        Some(kind) => kind,
        None => column_type(&of.data_type)?,
    };
    let mut notices = Vec::new();
    if types::is_plain_numeric(&of.data_type) {
        let kind = type_text(kind);
        notices.push(format!("column \"{name}\": numeric without a precision is {kind}"));
    }
    let identity = if numbered.is_some() { Identity::ByDefault } else { Identity::None };
    let column =
        Column { name, kind, not_null: numbered.is_some(), default: None, identity, added: None };
    let mut spec = ColumnSpec { column, is_primary: false, constraints: Vec::new(), notices };
    let mut nullable = false;
    let mut defaults = 0;
    for option in &of.options {
        match &option.option {
            ColumnOption::Null => nullable = true,
            ColumnOption::Default(_) => defaults += 1,
            _ => {}
        }
        apply(&mut spec, option)?;
    }
    let column = &spec.column;
    if nullable && (column.not_null || spec.is_primary) {
        let message =
            format!("conflicting NULL/NOT NULL declarations for column \"{}\"", column.name);
        return Err(SqlError::new(code::SYNTAX, message));
    }
    if defaults > 1 || (defaults > 0 && column.identity != Identity::None) {
        let message = format!("multiple default values specified for column \"{}\"", column.name);
        return Err(SqlError::new(code::SYNTAX, message));
    }
    Ok(spec)
}

fn apply<'a>(spec: &mut ColumnSpec<'a>, option: &'a ColumnOptionDef) -> Result<()> {
    let column = &mut spec.column;
    let name = option.name.as_ref();
    let mut add = |what| spec.constraints.push(ColumnConstraint { name, what });
    match &option.option {
        ColumnOption::Null => {}
        ColumnOption::NotNull => column.not_null = true,
        ColumnOption::Default(expr) => {
            column.default = expression::compile_default(expr, &column.name, column.kind)?;
        }
        ColumnOption::PrimaryKey(key) => {
            check_immediate(key.characteristics.as_ref(), name)?;
            spec.is_primary = true;
        }
        ColumnOption::Unique(unique) => {
            check_enforced(unique.characteristics.as_ref(), name)?;
            add(ColumnConstraintKind::Unique);
        }
        ColumnOption::Check(check) if check.enforced == Some(false) => {
            return Err(SqlError::not_supported("CHECK … NOT ENFORCED is not supported"));
        }
        ColumnOption::Check(check) => add(ColumnConstraintKind::Check(&check.expr)),
        ColumnOption::ForeignKey(key) => {
            check_enforced(key.characteristics.as_ref(), name)?;
            add(ColumnConstraintKind::Foreign(key));
        }
        ColumnOption::Collation(collation) => check_collation(column.kind, collation)?,
        ColumnOption::Generated {
            generated_as, sequence_options, generation_expr: None, ..
        } => {
            if sequence_options.as_ref().is_some_and(|options| !options.is_empty()) {
                return Err(SqlError::not_supported(format!(
                    "options of the identity column \"{}\" are not supported",
                    column.name
                ))
                .hint("identity values always count up from 1"));
            }
            numbered(column, *generated_as)?;
        }
        ColumnOption::Generated { .. } => {
            let message = format!("generated column \"{}\" is not supported", column.name);
            return Err(SqlError::not_supported(message).hint("compute it in a view"));
        }
        other => {
            let text = super::truncated(&other.to_string());
            return Err(SqlError::not_supported(format!("{text} is not supported for a column")));
        }
    }
    Ok(())
}

fn numbered(column: &mut Column, generated_as: GeneratedAs) -> Result<()> {
    if !column.kind.is_integer() {
        return Err(SqlError::new(
            code::BAD_VALUE,
            format!(
                "identity column \"{}\" must be of type smallint, integer, or bigint",
                column.name
            ),
        ));
    }
    if column.identity != Identity::None {
        let message = format!("multiple identity specifications for column \"{}\"", column.name);
        return Err(SqlError::new(code::SYNTAX, message));
    }
    column.not_null = true;
    column.identity = match generated_as {
        GeneratedAs::Always => Identity::Always,
        GeneratedAs::ByDefault | GeneratedAs::ExpStored => Identity::ByDefault,
    };
    Ok(())
}

/// Accepts only bytewise collations such as "C".
fn check_collation(kind: ColumnType, collation: &ObjectName) -> Result<()> {
    let name = collation.0.last().and_then(|part| part.as_ident());
    let name = name.map(|name| name.value.to_lowercase()).unwrap_or_default();
    let bytewise = matches!(&*name, "c" | "posix" | "ucs_basic" | "default" | "c.utf-8" | "c.utf8");
    if bytewise && matches!(kind, ColumnType::Text(_)) {
        return Ok(());
    }
    let message = format!("collation {collation} is not supported");
    Err(SqlError::not_supported(message).hint("text is compared bytewise, as in collation \"C\""))
}

/// Rejects the forms of CREATE TABLE that Kanjo does not support.
fn reject_unsupported(create: &CreateTable) -> Result<()> {
    let unsupported = [
        (
            create.temporary || create.global.is_some(),
            "CREATE TEMPORARY TABLE",
            "use WITH in a query",
        ),
        (create.query.is_some(), "CREATE TABLE AS", "use CREATE TABLE and INSERT … SELECT"),
        (create.or_replace, "CREATE OR REPLACE TABLE", "use DROP TABLE and CREATE TABLE"),
        (create.like.is_some(), "CREATE TABLE … LIKE", "list the columns explicitly"),
        (create.clone.is_some(), "CREATE TABLE … CLONE", "list the columns explicitly"),
        (create.inherits.is_some(), "INHERITS", "use a foreign key"),
        (
            create.partition_by.is_some() || create.partition_of.is_some(),
            "a partitioned table",
            "the ledger partitions all tables automatically",
        ),
        (
            create.table_options != CreateTableOptions::None,
            "a table storage option",
            "omit it: the ledger stores all tables the same way",
        ),
        (create.on_commit.is_some(), "ON COMMIT", "there are no temporary tables"),
        (create.external, "CREATE EXTERNAL TABLE", "use COPY"),
    ];
    match unsupported.into_iter().find(|(is_present, ..)| *is_present) {
        None => Ok(()),
        Some((_, what, hint)) => {
            Err(SqlError::not_supported(format!("{what} is not supported")).hint(hint))
        }
    }
}
