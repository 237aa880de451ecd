//! CREATE VIEW and CREATE SCHEMA. A view is stored as query text, and a schema exists implicitly
//! while it contains a relation.

use super::{DdlChange, DdlPlan, NameResolver, fold, names, state, text};
use crate::error::{SqlError, code};
use datafusion::sql::sqlparser::ast::{
    CreateTableOptions, CreateView, ObjectName, SchemaName, Statement,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use kanjo_types::relation::{QUERY_BYTES_MAX, RelationChange, RelationKind};

pub(super) fn create(create: &CreateView, names: &dyn NameResolver) -> Result<DdlPlan, SqlError> {
    let tag = "CREATE VIEW";
    reject_unsupported(create)?;
    let (schema, name) = names::split(&create.name)?;
    names::check_permitted(&schema, &name)?;
    let kind = RelationKind::View(query(create, &name)?);
    let create_change = RelationChange::Create { schema: schema.clone(), name: name.clone(), kind };
    let Some(existing) = names.find(&schema, &name) else {
        if names::is_taken(&schema, &name, names) {
            return Err(names::already_exists(&name));
        }
        return Ok(DdlPlan {
            tag,
            changes: vec![DdlChange::create(create_change)],
            notices: vec![],
        });
    };
    let old = &existing.record;
    match (&old.kind, create.or_replace, create.if_not_exists) {
        (_, false, true) => {
            let notice = format!("relation \"{name}\" already exists, skipping");
            return Ok(DdlPlan::new(tag).notice(notice));
        }
        (_, false, false) => return Err(names::already_exists(&name)),
        (RelationKind::Table(_), ..) => {
            let message = format!("\"{name}\" is not a view");
            return Err(SqlError::new(state::WRONG_OBJECT_TYPE, message));
        }
        (RelationKind::View(query), ..) => {
            if matches!(&create_change, RelationChange::Create { kind: RelationKind::View(new), .. } if new == query)
            {
                return Ok(DdlPlan::new(tag));
            }
        }
    }
    // The ledger cannot change a view's text, so drop and recreate the view with the same grants.
    let mut changes =
        vec![DdlChange::alter(old.number, RelationChange::Drop), DdlChange::create(create_change)];
    if !old.grants.is_empty() {
        let grants = RelationChange::SetGrants { grants: old.grants.clone() };
        changes.push(DdlChange::alter(names.next_number(), grants));
    }
    Ok(DdlPlan { tag, changes, notices: vec![] })
}

/// Returns the query text to store, including the view's column aliases.
fn query(create: &CreateView, name: &str) -> Result<String, SqlError> {
    let query = create.query.to_string();
    // The parser does not print values losslessly, so reject a query that does not round-trip.
    let reparsed = Parser::parse_sql(&PostgreSqlDialect {}, &query);
    let same = matches!(reparsed.as_deref(), Ok([Statement::Query(reparsed)]) if *reparsed == create.query);
    if !same {
        let message = "the query of this view cannot be stored as text";
        let error = SqlError::not_supported(message);
        return Err(
            error.hint("avoid string literals that contain two consecutive quotes or a backslash")
        );
    }
    let query = if create.columns.is_empty() {
        query
    } else {
        let mut columns = Vec::with_capacity(create.columns.len());
        for column in &create.columns {
            let column = names::new_name(&column.name)?;
            if columns.contains(&column) {
                let message = format!("column \"{column}\" specified more than once");
                return Err(SqlError::new(state::DUPLICATE_COLUMN, message));
            }
            columns.push(column);
        }
        let columns: Vec<String> = columns.iter().map(|name| text::quoted_name(name)).collect();
        let name = text::quoted_name(name);
        format!("SELECT * FROM ({query}) AS {name} ({})", columns.join(", "))
    };
    if query.len() > QUERY_BYTES_MAX {
        let message = format!("the query of a view must not exceed {QUERY_BYTES_MAX} bytes");
        return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
    }
    Ok(query)
}

fn reject_unsupported(create: &CreateView) -> Result<(), SqlError> {
    let options = create.options != CreateTableOptions::None || create.with_no_schema_binding;
    let typed = create.columns.iter().any(|of| of.data_type.is_some() || of.options.is_some());
    let unsupported = [
        (create.materialized, "CREATE MATERIALIZED VIEW", "use a view, or a table"),
        (create.temporary, "CREATE TEMPORARY VIEW", "use WITH in the query"),
        (options || typed || create.params.is_some(), "a view option", "omit it"),
        (
            create.or_alter || create.secure || create.to.is_some(),
            "this kind of view",
            "use a plain CREATE VIEW",
        ),
    ];
    match unsupported.into_iter().find(|(is_present, ..)| *is_present) {
        None => Ok(()),
        Some((_, what, hint)) => {
            Err(SqlError::not_supported(format!("{what} is not supported")).hint(hint))
        }
    }
}

/// Plans CREATE SCHEMA as a no-op, since a schema is created with its first relation.
pub(super) fn create_schema(name: &SchemaName) -> Result<DdlPlan, SqlError> {
    let name = match name {
        SchemaName::Simple(name) => schema(name)?,
        SchemaName::UnnamedAuthorization(_) | SchemaName::NamedAuthorization(..) => {
            return Err(SqlError::not_supported("AUTHORIZATION is not supported")
                .hint("only tables have owners, not schemas"));
        }
    };
    names::check_permitted(&name, "")?;
    let notice = format!("schema \"{name}\" will be created with its first table or view");
    Ok(DdlPlan::new("CREATE SCHEMA").notice(notice))
}

/// Folds and validates a schema name.
pub(super) fn schema(name: &ObjectName) -> Result<String, SqlError> {
    match &name.0[..] {
        [part] => match part.as_ident() {
            Some(name) => names::new_name(name),
            None => Err(SqlError::new(code::SYNTAX, "a schema needs a name")),
        },
        _ => {
            let shown = name.0.iter().filter_map(|part| part.as_ident()).map(fold);
            let shown = shown.collect::<Vec<String>>().join(".");
            Err(SqlError::new(code::SYNTAX, format!("\"{shown}\" is not a valid schema name")))
        }
    }
}
