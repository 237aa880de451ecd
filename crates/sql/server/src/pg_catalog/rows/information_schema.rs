//! The rows of `information_schema` (chapter 37 of the PostgreSQL manual), which lists only the
//! relations on which the user has a privilege.

use super::relations::sequence_type;
use crate::pg_catalog::context::Context;
use crate::pg_catalog::definition::action;
use crate::pg_catalog::model::{Attribute, Class, Constraint, Kind, Rule};
use crate::pg_catalog::oid;
use crate::pg_catalog::table::{Rows, set};
use kanjo_sql_types::{Modifier, Result, Type};
use kanjo_types::relation::{ColumnDefault, Deferral};

/// The greatest size of a text value in PostgreSQL, in bytes.
const TEXT_BYTES_MAX: u32 = 1 << 30;

pub(super) fn yes_or_no(value: bool) -> &'static str {
    if value { "YES" } else { "NO" }
}

pub(super) fn data_type(ty: Type) -> String {
    match ty {
        _ if ty.element().is_some() => "ARRAY".to_owned(),
        _ if ty.enum_oid().is_some() => "USER-DEFINED".to_owned(),
        _ => ty.to_string(),
    }
}

fn is_accessible(context: &Context<'_>, class: &Class) -> bool {
    class.privileges().iter().any(|(_, _, rights)| context.permits_own(class, *rights))
}

/// Returns whether this is a table or view that is listed.
fn is_listed(context: &Context<'_>, class: &Class) -> bool {
    matches!(class.kind, Kind::Table | Kind::View) && is_accessible(context, class)
}

/// Returns the constraints that are listed.
fn listed_constraints<'a>(context: &Context<'_>, class: &'a Class) -> &'a [Constraint] {
    if is_listed(context, class) { &class.constraints } else { &[] }
}

/// Adds a row that names a table.
fn add_table<'a>(rows: &'a mut Rows, class: &Class) -> &'a mut Rows {
    set!(rows.add(); table_schema: &*class.schema, table_name: &*class.name);
    rows
}

/// Adds a row that names a constraint and its table.
fn add_constraint<'a>(rows: &'a mut Rows, class: &Class, name: &str) -> &'a mut Rows {
    set!(add_table(rows, class); constraint_schema: &*class.schema, constraint_name: name);
    rows
}

pub(super) fn table(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    if is_listed(context, class) {
        let permanent_type = if matches!(class.kind, Kind::View) { "VIEW" } else { "BASE TABLE" };
        set!(add_table(rows, class);
            table_type: if oid::is_temporary(class.oid) { "LOCAL TEMPORARY" } else { permanent_type },
            is_insertable_into: yes_or_no(is_writable(class)), view_definition: context.view_sql(class)?,
        );
    }
    Ok(())
}

fn is_writable(class: &Class) -> bool {
    matches!(class.kind, Kind::Table) && class.relation.is_some()
}

pub(super) fn view(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    if matches!(class.kind, Kind::View) { table(context, class, rows) } else { Ok(()) }
}

/// Returns the columns that are listed.
fn listed_columns<'a>(
    context: &Context<'a>,
    class: &'a Class,
) -> Result<impl Iterator<Item = &'a Attribute>> {
    let columns = if is_listed(context, class) { context.attributes(class)? } else { &[] };
    Ok(columns.iter().filter(|column| !column.is_dropped))
}

pub(super) fn columns<'a>(context: &Context<'a>, class: &'a Class, rows: &mut Rows) -> Result<()> {
    for column in listed_columns(context, class)? {
        set!(add_table(rows, class);
            column_name: &*column.name, ordinal_position: column.number, dtd_identifier: column.number.to_string(),
            is_nullable: yes_or_no(!column.not_null), is_updatable: yes_or_no(is_writable(class)),
            is_identity: "NO", identity_cycle: "NO", is_generated: "NEVER",
        );
        set_type(rows, column.ty, column.modifier);
        set!(rows; udt_schema: context.type_place(column.ty).0, udt_name: context.type_place(column.ty).1);
        match (&column.default, context.owned_sequence(class, column).and_then(Class::sequence)) {
            (ColumnDefault::Generated(_), _) => {
                set!(rows; is_generated: "ALWAYS", generation_expression: context.default_sql(class, column, false)?);
            }
            (ColumnDefault::Identity { always }, Some(sequence)) => set!(rows;
                is_identity: "YES", identity_generation: if *always { "ALWAYS" } else { "BY DEFAULT" },
                identity_start: sequence.start.to_string(), identity_increment: sequence.increment.to_string(),
                identity_maximum: sequence.max.to_string(), identity_minimum: sequence.min.to_string(),
                identity_cycle: yes_or_no(sequence.cycle),
            ),
            _ => set!(rows; column_default: context.default_sql(class, column, false)?),
        }
    }
    Ok(())
}

fn set_type(rows: &mut Rows, ty: Type, modifier: Modifier) {
    set!(rows; data_type: data_type(ty));
    match (ty, modifier) {
        (Type::VARCHAR | Type::BPCHAR, Modifier::Length(length)) => {
            set!(rows; character_maximum_length: length, character_octet_length: 4 * length);
        }
        (Type::TEXT | Type::VARCHAR | Type::BPCHAR, _) => {
            set!(rows; character_octet_length: TEXT_BYTES_MAX)
        }
        (Type::INT2 | Type::INT4 | Type::INT8, _) => {
            set!(rows; numeric_precision: 8 * ty.length(), numeric_precision_radix: 2, numeric_scale: 0);
        }
        (Type::FLOAT4, _) => set!(rows; numeric_precision: 24, numeric_precision_radix: 2),
        (Type::FLOAT8, _) => set!(rows; numeric_precision: 53, numeric_precision_radix: 2),
        (Type::NUMERIC, Modifier::Numeric { precision, scale }) => {
            set!(rows; numeric_precision: i32::from(precision), numeric_precision_radix: 10, numeric_scale: scale);
        }
        (Type::NUMERIC, _) => set!(rows; numeric_precision_radix: 10),
        (Type::DATE, _) => set!(rows; datetime_precision: 0),
        (Type::TIME | Type::TIMESTAMP | Type::TIMESTAMPTZ | Type::INTERVAL, _) => {
            set!(rows; datetime_precision: if let Modifier::Precision(digits) = modifier { i32::from(digits) } else { 6 });
        }
        _ => {}
    }
}

/// Adds a sequence, unless it belongs to an identity column.
pub(super) fn sequence(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    let Some(sequence) = class.sequence().filter(|_| is_accessible(context, class)) else {
        return Ok(());
    };
    let owner = sequence.owned_by.as_ref();
    let column = owner
        .and_then(|owner| context.class(oid::relation(owner.relation))?.attribute_at(owner.column));
    if !column.is_some_and(|column| matches!(column.default, ColumnDefault::Identity { .. })) {
        set!(rows.add();
            sequence_schema: &*class.schema, sequence_name: &*class.name, start_value: sequence.start.to_string(),
            minimum_value: sequence.min.to_string(), maximum_value: sequence.max.to_string(),
            increment: sequence.increment.to_string(), cycle_option: yes_or_no(sequence.cycle),
        );
        set_type(rows, sequence_type(sequence), Modifier::None);
    }
    Ok(())
}

pub(super) fn constraints(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    for constraint in listed_constraints(context, class) {
        set!(add_constraint(rows, class, &constraint.name);
            is_deferrable: yes_or_no(constraint.deferral != Deferral::NotDeferrable),
            initially_deferred: yes_or_no(constraint.deferral == Deferral::Deferred),
        );
        match constraint.rule {
            Rule::Key { is_primary: true, .. } => set!(rows; constraint_type: "PRIMARY KEY"),
            Rule::Key { nulls_equal, .. } => {
                set!(rows; constraint_type: "UNIQUE", nulls_distinct: yes_or_no(!nulls_equal))
            }
            Rule::Check(_) => set!(rows; constraint_type: "CHECK"),
            Rule::Foreign { .. } => set!(rows; constraint_type: "FOREIGN KEY"),
        }
    }
    add_not_null(context, class, rows);
    Ok(())
}

/// Adds each `NOT NULL` of a table as a check constraint.
fn add_not_null(context: &Context<'_>, class: &Class, rows: &mut Rows) {
    let columns =
        class.attributes.get().filter(|_| is_listed(context, class)).into_iter().flatten();
    for column in columns.filter(|column| column.not_null) {
        let name =
            format!("{}_{}_{}_not_null", oid::schema(&class.schema), class.oid, column.number);
        set!(add_constraint(rows, class, &name);
            constraint_type: "CHECK", is_deferrable: "NO", initially_deferred: "NO", check_clause: format!("{} IS NOT NULL", column.name),
        );
    }
}

pub(super) fn checks(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    for constraint in listed_constraints(context, class) {
        if let Rule::Check(text) = &constraint.rule {
            let clause =
                || context.expression_sql(class, text, None, false).map(|sql| format!("({sql})"));
            set!(add_constraint(rows, class, &constraint.name); check_clause: clause()?);
        }
    }
    add_not_null(context, class, rows);
    Ok(())
}

pub(super) fn foreign_keys(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    for constraint in listed_constraints(context, class) {
        let Rule::Foreign { on_update, on_delete, .. } = constraint.rule else { continue };
        let key = context
            .index_of(constraint)
            .filter(|class| class.index().is_some_and(|index| index.constraint.is_some()));
        set!(add_constraint(rows, class, &constraint.name);
            unique_constraint_schema: key.map(|key| &*key.schema), unique_constraint_name: key.map(|key| &*key.name),
            match_option: "NONE", update_rule: action(on_update).1, delete_rule: action(on_delete).1,
        );
    }
    Ok(())
}

pub(super) fn key_columns(context: &Context<'_>, class: &Class, rows: &mut Rows) -> Result<()> {
    for constraint in listed_constraints(context, class)
        .iter()
        .filter(|constraint| !matches!(constraint.rule, Rule::Check(_)))
    {
        for (position, number) in constraint.columns.iter().enumerate() {
            let in_target = || {
                let Rule::Foreign { columns, .. } = &constraint.rule else { return None };
                let key = &context.index_of(constraint)?.index()?.columns;
                key.iter()
                    .position(|column| Some(column) == columns.get(position))
                    .map(|position| super::count(position + 1))
            };
            set!(add_constraint(rows, class, &constraint.name);
                column_name: class.attribute(*number).map(|column| &*column.name),
                ordinal_position: super::count(position + 1), position_in_unique_constraint: in_target(),
            );
        }
    }
    Ok(())
}

/// Returns the table and columns that a constraint uses, which for a foreign key are its target.
fn used_by<'a>(
    context: &Context<'a>,
    class: &'a Class,
    constraint: &'a Constraint,
) -> Option<(&'a Class, &'a [i16])> {
    match &constraint.rule {
        Rule::Foreign { table, columns, .. } => Some((context.class(*table)?, columns)),
        _ => Some((class, &constraint.columns)),
    }
}

pub(super) fn constrained_columns<'a>(
    context: &Context<'a>,
    class: &'a Class,
    rows: &mut Rows,
) -> Result<()> {
    for constraint in listed_constraints(context, class) {
        let Some((table, columns)) = used_by(context, class, constraint) else { continue };
        for column in columns.iter().filter_map(|number| table.attribute(*number)) {
            set!(add_table(rows, table); column_name: &*column.name, constraint_schema: &*class.schema, constraint_name: &*constraint.name);
        }
    }
    Ok(())
}

pub(super) fn constrained_tables<'a>(
    context: &Context<'a>,
    class: &'a Class,
    rows: &mut Rows,
) -> Result<()> {
    for constraint in listed_constraints(context, class)
        .iter()
        .filter(|constraint| !matches!(constraint.rule, Rule::Check(_)))
    {
        let Some((table, _)) = used_by(context, class, constraint) else { continue };
        set!(add_table(rows, table); constraint_schema: &*class.schema, constraint_name: &*constraint.name);
    }
    Ok(())
}

/// Adds the privileges that the user has granted or holds, on a table or on one of its columns.
fn add_privileges(context: &Context<'_>, class: &Class, column: Option<&str>, rows: &mut Rows) {
    let (owner, own) = (class.owner(), context.scope.user.map_or(0, oid::user));
    let is_operator = |user| context.scope.storage.authenticator.is_operator(user);
    let is_grantor =
        own == owner || class.is_ledger_table() && context.scope.user.is_some_and(is_operator);
    for (grantee, rights) in context
        .grants(class)
        .into_iter()
        .filter(|(grantee, _)| is_grantor || [0, own].contains(grantee))
    {
        let granted = class.privileges().iter().filter(|(_, _, needed)| rights & needed == *needed);
        for &(_, name, _) in
            granted.filter(|(letter, ..)| column.is_none() || "arwx".contains(*letter))
        {
            set!(add_table(rows, class);
                grantor: context.role_name(owner), grantee: context.role_name(grantee).unwrap_or("PUBLIC"), column_name: column,
                privilege_type: name, is_grantable: yes_or_no(grantee == owner), with_hierarchy: yes_or_no(name == "SELECT"),
            );
        }
    }
}

pub(super) fn table_privileges(
    context: &Context<'_>,
    class: &Class,
    rows: &mut Rows,
) -> Result<()> {
    if is_listed(context, class) {
        add_privileges(context, class, None, rows);
    }
    Ok(())
}

pub(super) fn column_privileges<'a>(
    context: &Context<'a>,
    class: &'a Class,
    rows: &mut Rows,
) -> Result<()> {
    listed_columns(context, class)?
        .for_each(|column| add_privileges(context, class, Some(&column.name), rows));
    Ok(())
}

/// Returns the relations that a view reads, with the positions of the columns.
fn sources<'a>(context: &Context<'a>, class: &'a Class) -> Vec<(&'a Class, &'a [u16])> {
    let dependencies = class
        .view()
        .filter(|_| is_listed(context, class))
        .into_iter()
        .flat_map(|view| &view.dependencies);
    dependencies
        .filter_map(|read| Some((context.class(oid::relation(read.relation))?, &*read.columns)))
        .collect()
}

pub(super) fn view_tables<'a>(
    context: &Context<'a>,
    class: &'a Class,
    rows: &mut Rows,
) -> Result<()> {
    for (table, _) in sources(context, class) {
        set!(add_table(rows, table); view_schema: &*class.schema, view_name: &*class.name);
    }
    Ok(())
}

pub(super) fn view_columns<'a>(
    context: &Context<'a>,
    class: &'a Class,
    rows: &mut Rows,
) -> Result<()> {
    for (table, read) in sources(context, class) {
        for column in
            context.attributes(table)?.iter().filter(|column| read.contains(&column.position))
        {
            set!(add_table(rows, table); view_schema: &*class.schema, view_name: &*class.name, column_name: &*column.name);
        }
    }
    Ok(())
}
