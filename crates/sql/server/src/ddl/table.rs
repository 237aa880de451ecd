//! `CREATE TABLE`. The table is created with its bare columns, and then altered.

use super::constraint::is_declared;
use super::editor::{Draft, check_column_count};
use super::statement::{self, Element, NewColumn, NewConstraint, SequenceOptions, ValueSource};
use super::{Editor, Place, state};
use crate::dml::{self, BulkInsert};
use crate::error::{Result, SqlError, code};
use crate::query::catalog::{Relation, check_privilege};
use crate::{enums, values};
use kanjo_sql_engine::bound::{self, OutputColumn, StatementKind};
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_engine::execute::Execution;
use kanjo_sql_engine::syntax::{self, ast};
use kanjo_sql_engine::{bind, plan};
use kanjo_sql_types::{Modifier, Type};
use kanjo_types::RelationId;
use kanjo_types::relation::{
    CONSTRAINTS_MAX, Column, ColumnDefault, Definition, Index, RIGHT_SELECT, RelationKind, Rule,
    UniqueKind,
};
use std::collections::HashSet;
use std::sync::Arc;

pub(super) fn check_distinct<'a>(mut names: impl Iterator<Item = &'a String>) -> Result<()> {
    let mut seen = HashSet::new();
    let repeated = |name| {
        SqlError::new(
            state::DUPLICATE_COLUMN,
            format!("column \"{name}\" specified more than once"),
        )
    };
    names.find(|name| !seen.insert(*name)).map_or(Ok(()), |name| Err(repeated(name)))
}

/// Returns the result columns of a query, of which the first ones are renamed.
pub(super) fn result_columns(
    query: &bound::Statement,
    names: &[String],
) -> Result<Vec<OutputColumn>> {
    let mut columns = query.columns.clone().unwrap_or_default();
    if query.kind != StatementKind::Select || query.writes || !query.parameters.is_empty() {
        return Err(SqlError::not_supported(
            "a relation cannot be defined by a data change or with parameters",
        ));
    }
    if let Some(function) = query.dependencies.functions.iter().find(|it| dml::adds_operation(it)) {
        let message = format!("{} is not supported in the definition of a relation", function.name);
        return Err(SqlError::not_supported(message));
    }
    if names.len() > columns.len() {
        return Err(SqlError::new(code::SYNTAX, "too many column names were specified"));
    }
    columns.iter_mut().zip(names).for_each(|(column, name)| column.name.clone_from(name));
    check_distinct(columns.iter().map(|column| &column.name)).map(|()| columns)
}

/// Returns a column without its default. A generated one is marked, so that no other can read it.
pub(super) fn bare_column(new: &NewColumn, ty: Type, modifier: Modifier) -> Result<Column> {
    let default = match new.source {
        Some(ValueSource::Generated(_)) => ColumnDefault::Generated(String::new()),
        _ => ColumnDefault::None,
    };
    Ok(Column { not_null: new.not_null, default, ..values::new_column(&new.name, ty, modifier)? })
}

/// Orders constraints as PostgreSQL creates them, and merges keys that are the same.
pub(super) fn in_creation_order<'a>(
    constraints: impl Iterator<Item = &'a NewConstraint>,
) -> Vec<NewConstraint> {
    let mut sorted: Vec<_> = constraints.collect();
    sorted.sort_by_key(|constraint| match constraint.rule {
        statement::Rule::Check(_) => 0,
        statement::Rule::Primary(_) => 1,
        statement::Rule::Unique { .. } => 2,
        statement::Rule::Foreign(_) => 3,
    });
    let key = |constraint: &NewConstraint| match &constraint.rule {
        statement::Rule::Primary(columns) => Some((columns.clone(), true, constraint.deferral)),
        statement::Rule::Unique { columns, nulls_distinct } => {
            Some((columns.clone(), *nulls_distinct, constraint.deferral))
        }
        _ => None,
    };
    let mut merged: Vec<NewConstraint> = Vec::new();
    for constraint in sorted {
        let is_unique = matches!(constraint.rule, statement::Rule::Unique { .. });
        // More constraints than this cannot be created anyway.
        let mut earlier = merged.iter_mut().take(CONSTRAINTS_MAX);
        match earlier.find(|other| is_unique && key(other) == key(constraint)) {
            Some(same) => same.name = same.name.take().or_else(|| constraint.name.clone()),
            None => merged.push(constraint.clone()),
        }
    }
    merged
}

impl Editor {
    /// Creates a table whose row key is the given primary key, or else a hidden row id.
    fn create_bare(
        &mut self,
        place: Place<'_>,
        columns: Vec<(Column, Type)>,
        primary: &[String],
    ) -> Result<RelationId> {
        let (mut columns, types): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
        check_distinct(columns.iter().map(|column| &column.name))?;
        let is_key = |column: &Column| primary.contains(&column.name) && column.kind.is_keyable();
        let position = |name: &String| {
            columns.iter().position(|column| column.name == *name && is_key(column))
        };
        let mut key: Vec<usize> = primary
            .iter()
            .take(kanjo_types::relation::KEY_COLUMNS_MAX)
            .filter_map(position)
            .collect();
        // Adding an invalid primary key fails later, with the reason.
        if key.is_empty() || HashSet::<&usize>::from_iter(&key).len() < key.len() {
            key = vec![columns.len()];
            columns.push(Column::row_id());
        }
        let key = key.into_iter().filter_map(|at| u16::try_from(at).ok()).collect();
        let mut definition = Definition { columns, key, ..Definition::default() };
        for (position, ty) in
            (0..).zip(types).filter(|(_, ty)| ty.enum_oid().is_some()).take(CONSTRAINTS_MAX + 1)
        {
            enums::declare(&mut definition, position, ty, &self.catalog)?;
        }
        Ok(self.create(place, &RelationKind::Table(definition))?.record.number)
    }

    pub(super) fn create_table(&mut self, place: Place<'_>, elements: &[Element]) -> Result<()> {
        let (mut columns, mut declared, mut constraints, mut models) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for element in elements {
            check_column_count(columns.len())?;
            match element {
                Element::Column(column) => {
                    let (ty, modifier) = self.data_type(&column.ty)?;
                    columns.push((bare_column(column, ty, modifier)?, ty));
                    declared.push(column);
                    constraints.extend(&column.constraints);
                }
                Element::Constraint(constraint) => constraints.push(constraint),
                Element::Like(name, included) => {
                    let model = self.find(name, "relation")?;
                    check_privilege(&model.record, self.context.user(), RIGHT_SELECT)?;
                    let table = model.record.table().ok_or_else(|| {
                        SqlError::not_supported("LIKE of anything but a table is not supported")
                    })?;
                    let enums = self.enums_of(table);
                    columns.extend(table.visible().map(|(at, column)| {
                        (copied_column(column, included), enums.sql_type(at, column).0)
                    }));
                    models.push((Arc::clone(&model), included));
                }
            }
        }
        let constraints = in_creation_order(constraints.into_iter());
        let primary = constraints.iter().find_map(|constraint| match &constraint.rule {
            statement::Rule::Primary(columns) => Some(&columns[..]),
            _ => None,
        });
        let table = self.create_bare(place, columns, primary.unwrap_or_default())?;
        let mut draft = self.draft(table)?;
        for (column, source) in
            declared.iter().filter_map(|column| Some((column, column.source.as_ref()?)))
        {
            let position = draft.position(&column.name)?;
            draft.column_mut(position)?.default = self.value_source(&draft, position, source)?;
        }
        self.save(draft)?;
        constraints.iter().try_for_each(|constraint| self.add_constraint(table, constraint))?;
        models.iter().try_for_each(|(model, included)| self.copy_parts(table, model, included))
    }

    /// Copies what `LIKE` includes besides the columns.
    fn copy_parts(
        &mut self,
        table: RelationId,
        model: &Arc<Relation>,
        included: &[&str],
    ) -> Result<()> {
        let (source, catalog) = (Draft::of(model)?, Arc::clone(&self.catalog));
        let names = |columns: &[u16]| {
            source.column_names(columns.iter().copied()).into_iter().map(str::to_owned).collect()
        };
        for (position, sequence) in catalog.owned_sequences(&model.record) {
            let (draft, name) = (self.draft(table)?, &source.column(position)?.name);
            if let ColumnDefault::Identity { .. } = draft.column(draft.position(name)?)?.default {
                self.create_owned_sequence(
                    &draft,
                    draft.position(name)?,
                    &SequenceOptions::default(),
                    Some(sequence.sequence()?),
                )?;
            }
        }
        for constraint in
            source.definition.constraints.iter().filter(|constraint| is_declared(constraint))
        {
            let (name, rule) = match &constraint.rule {
                Rule::Check { sql, .. } if included.contains(&"constraints") => (
                    Some(constraint.name.clone()),
                    statement::Rule::Check(syntax::parse_expression(sql)?),
                ),
                Rule::Unique(key) if included.contains(&"indexes") => match key.kind {
                    UniqueKind::Primary => (None, statement::Rule::Primary(names(&key.columns))),
                    _ => (
                        None,
                        statement::Rule::Unique {
                            columns: names(&key.columns),
                            nulls_distinct: !key.nulls_equal,
                        },
                    ),
                },
                _ => continue,
            };
            self.add_constraint(
                table,
                &NewConstraint { name, rule, deferral: constraint.deferral, is_unchecked: false },
            )?;
        }
        for index in source.definition.indexes.iter().filter(|_| included.contains(&"indexes")) {
            let (draft, mut copy) = (self.draft(table)?, Index { comment: None, ..index.clone() });
            for position in
                copy.keys.iter_mut().filter_map(|key| key.column.as_mut()).chain(&mut copy.included)
            {
                *position = draft.position(&source.column(*position)?.name)?;
            }
            let parts = index.keys.iter().map(|key| {
                key.column.and_then(|at| source.column(at).ok()).map_or("expr", |it| &it.name)
            });
            copy.name = self.index_name(&draft, &parts.collect::<Vec<_>>());
            let key = source
                .definition
                .unique_keys()
                .find(|(constraint, _)| constraint.name == index.name);
            self.add_index(draft, copy, key.map(|(_, key)| !key.nulls_equal))?;
        }
        Ok(())
    }

    /// Executes `CREATE TABLE AS`, and returns its command tag.
    pub(super) fn create_table_as(
        &mut self,
        place: Place<'_>,
        names: &[String],
        query: &ast::Statement,
        with_data: bool,
    ) -> Result<String> {
        let context = Arc::clone(&self.context);
        let query = bind::statement(query, &[], &context.names(), context.as_ref())?;
        let columns = result_columns(&query, names)?.into_iter();
        let columns =
            columns.map(|it| Ok((values::new_column(&it.name, it.ty, it.modifier)?, it.ty)));
        self.create_bare(place, columns.collect::<Result<_>>()?, &[])?;
        if !with_data {
            return Ok("CREATE TABLE AS".to_owned());
        }
        let name =
            QualifiedName { schema: Some(place.schema.to_owned()), name: place.name.to_owned() };
        let mut insert = BulkInsert::new(&name, &[], &self.context)?;
        let mut rows =
            Execution::start(Arc::new(plan::plan(query, context.as_ref())?), Vec::new(), context)?;
        while let Some(row) = rows.next_row()? {
            insert.insert(row)?;
        }
        insert.finish().map(|count| format!("SELECT {count}"))
    }
}

fn copied_column(column: &Column, included: &[&str]) -> Column {
    let option = match column.default {
        ColumnDefault::None | ColumnDefault::Expression(_) => "defaults",
        ColumnDefault::Identity { .. } => "identity",
        ColumnDefault::Generated(_) => "generated",
    };
    Column {
        default: if included.contains(&option) {
            column.default.clone()
        } else {
            ColumnDefault::None
        },
        comment: column.comment.clone().filter(|_| included.contains(&"comments")),
        added: None,
        ..column.clone()
    }
}
