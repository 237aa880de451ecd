//! CREATE INDEX. A unique index becomes a constraint; other indexes matter only to query planners.

use super::constraint::{TableBuilder, check_index_options, identifiers};
use super::{DdlChange, DdlPlan, NameResolver, names};
use crate::error::{SqlError, code};
use datafusion::sql::sqlparser::ast::CreateIndex;
use kanjo_types::relation::{CONSTRAINTS_MAX, Index, RelationChange};

pub(super) fn create(create: &CreateIndex, names: &dyn NameResolver) -> Result<DdlPlan, SqlError> {
    let defined = DdlPlan::new("CREATE INDEX");
    let relation = names::find(&create.table_name, names)?;
    let record = &relation.record;
    let mut builder = TableBuilder::from_record(record, names)?;
    reject_unsupported(create)?;
    let name = match &create.name {
        None if create.if_not_exists => {
            let message = "IF NOT EXISTS requires an index name";
            return Err(SqlError::new(code::SYNTAX, message));
        }
        // As in PostgreSQL, an index is always in the schema of its table.
        Some(name) => name.0.last().and_then(|part| part.as_ident()),
        None => None,
    };
    if create.if_not_exists
        && let Some(name) = name
    {
        let name = names::new_name(name)?;
        if names::is_taken(&record.schema, &name, names) {
            return Ok(defined.notice(format!("relation \"{name}\" already exists, skipping")));
        }
    }
    let columns = builder.columns(identifiers(&create.columns)?, "an index")?;
    let change = if create.unique {
        let distinct = create.nulls_distinct != Some(false);
        let constraint = builder.unique(name, columns, distinct, "idx")?;
        RelationChange::AddConstraint { constraint }
    } else {
        if record.indexes.len() >= CONSTRAINTS_MAX {
            let message = format!("a table can have at most {CONSTRAINTS_MAX} indexes");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        let name = builder.index_name(name, &columns, "idx")?;
        RelationChange::AddIndex { index: Index { name, columns } }
    };
    builder.check()?;
    Ok(DdlPlan { changes: vec![DdlChange::alter(record.number, change)], ..defined })
}

fn reject_unsupported(create: &CreateIndex) -> Result<(), SqlError> {
    check_index_options(create.using.as_ref(), &create.index_options)?;
    let unsupported = [
        (create.predicate.is_some(), "a partial index", "index all rows"),
        (!create.include.is_empty(), "INCLUDE", "rows are always read whole: omit it"),
        (!create.with.is_empty(), "an index option", "omit it"),
        (!create.alter_options.is_empty(), "an index option", "omit it"),
    ];
    match unsupported.into_iter().find(|(is_present, ..)| *is_present) {
        None => Ok(()),
        Some((_, what, hint)) => {
            Err(SqlError::not_supported(format!("{what} is not supported")).hint(hint))
        }
    }
}
