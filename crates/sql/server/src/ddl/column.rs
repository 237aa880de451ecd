//! Adding and altering columns.

use super::constraint::{check_keyable, check_reference_types};
use super::drop::Object;
use super::editor::Draft;
use super::expression::{BOOLEAN, volatility};
use super::sequence::second_sequence;
use super::statement::{ColumnAction, Identity, NewColumn, SequenceOptions, ValueSource};
use super::table::bare_column;
use super::{Editor, state};
use crate::enums;
use crate::error::{Result, SqlError, code};
use crate::query::catalog::Relation;
use crate::values;
use kanjo_sql_engine::bound::{ColumnId, Expr, ExprKind};
use kanjo_sql_engine::catalog::{self, TableSchema};
use kanjo_sql_engine::execute;
use kanjo_sql_engine::syntax::{self, ast, quote_identifier};
use kanjo_sql_types::function::Volatility;
use kanjo_sql_types::{Modifier, Type};
use kanjo_types::RelationId;
use kanjo_types::relation::{Column, ColumnDefault, Rule, UniqueKey};
use std::sync::Arc;

/// A column's name, its new type, and the expression of `USING`.
pub(super) type TypeChange<'a> = (&'a str, &'a ast::TypeName, Option<&'a ast::Expr>);

/// Returns the error `column "c" of relation "t" <problem>`.
pub(super) fn column_error(
    state: &'static str,
    draft: &Draft,
    column: &str,
    problem: &str,
) -> SqlError {
    SqlError::new(state, format!("column \"{column}\" of relation \"{}\" {problem}", draft.name()))
}

fn identity(mode: Identity) -> ColumnDefault {
    ColumnDefault::Identity { always: mode == Identity::Always }
}

/// Returns whether an expression is a column, possibly cast to its own new type.
fn is_column(expr: &Expr, position: u16) -> bool {
    match &expr.kind {
        ExprKind::Column(ColumnId(at)) => *at == usize::from(position),
        ExprKind::Cast { operand, .. } => {
            let is_direct = matches!(operand.kind, ExprKind::Column(_))
                || (operand.ty, operand.modifier) == (expr.ty, expr.modifier);
            is_direct && is_column(operand, position)
        }
        _ => false,
    }
}

impl Editor {
    /// Returns the stored form of a column's source of values, and creates its sequence.
    pub(super) fn value_source(
        &mut self,
        draft: &Draft,
        position: u16,
        source: &ValueSource,
    ) -> Result<ColumnDefault> {
        match source {
            ValueSource::Default(syntax) => self.default_of(draft, position, syntax),
            ValueSource::Generated(syntax) => self.generation_of(draft, position, syntax),
            ValueSource::Serial => {
                let sequence =
                    self.create_owned_sequence(draft, position, &SequenceOptions::default(), None)?;
                Ok(ColumnDefault::Expression(values::next_value_text(sequence)))
            }
            ValueSource::Identity(mode, options) => {
                self.create_owned_sequence(draft, position, options, None).map(|_| identity(*mode))
            }
        }
    }

    /// Adds a column without its constraints, and returns whether it was new.
    pub(super) fn add_column(
        &mut self,
        table: RelationId,
        new: &NewColumn,
        if_not_exists: bool,
    ) -> Result<bool> {
        let mut draft = self.draft(table)?;
        if draft.position(&new.name).is_ok() {
            let error = column_error(state::DUPLICATE_COLUMN, &draft, &new.name, "already exists");
            return self.fail_unless(if_not_exists, error).map(|()| false);
        }
        let (ty, modifier) = self.data_type(&new.ty)?;
        draft.definition.columns.push(bare_column(new, ty, modifier)?);
        let position = draft.position(&new.name)?;
        enums::declare(&mut draft.definition, position, ty, &self.catalog)?;
        if let Some(source) = &new.source {
            draft.column_mut(position)?.default = self.value_source(&draft, position, source)?;
        }
        let schema = self.schema_of(&draft);
        let value = match schema.columns.last().map(|column| &column.default) {
            None | Some(catalog::ColumnDefault::Null) => None,
            Some(
                catalog::ColumnDefault::Expression(text)
                | catalog::ColumnDefault::AlwaysIdentity(text)
                | catalog::ColumnDefault::Generated(text),
            ) => Some(self.bind_text(text, &schema, Some((ty, modifier)))?),
        };
        let is_generated = matches!(new.source, Some(ValueSource::Generated(_)));
        match value {
            Some(expr) if is_generated || volatility(&expr) == Volatility::Volatile => {
                return self.rewrite(draft, &[(position, expr)]).map(|_| true);
            }
            // All existing rows have the same value, which the definition holds for them.
            Some(expr) => {
                let (enums, value) = (
                    self.enums_of(&draft.definition),
                    execute::evaluate(&expr, &[], self.context.as_ref())?,
                );
                let column = draft.column_mut(position)?;
                column.added = Some(enums.to_value(&value, position, column)?);
            }
            None => {}
        }
        let needs_check = new.not_null
            && draft.column(position)?.added.as_ref().is_none_or(|value| value.is_null());
        let table = self.save(draft)?;
        if needs_check {
            self.validate_columns(&table, &[position])?;
        }
        Ok(true)
    }

    /// Performs any action on a column but a change of its type.
    pub(super) fn alter_column(
        &mut self,
        table: RelationId,
        name: &str,
        action: &ColumnAction,
    ) -> Result<()> {
        use ColumnAction::{DropExpression, SetDefault, SetNotNull};
        let mut draft = self.draft(table)?;
        let position = draft.position(name)?;
        let mut column = draft.column(position)?.clone();
        let problem = |state, problem| column_error(state, &draft, name, problem);
        let primary = draft.definition.primary_key().map_or(&[][..], |(_, key)| &key.columns);
        match (action, &column.default) {
            (SetDefault(_) | SetNotNull(false), ColumnDefault::Identity { .. }) => {
                return Err(problem(code::SYNTAX, "is an identity column"));
            }
            (SetDefault(_), ColumnDefault::Generated(_)) => {
                return Err(problem(code::SYNTAX, "is a generated column"));
            }
            (SetDefault(Some(syntax)), _) => {
                column.default = self.default_of(&draft, position, syntax)?
            }
            (SetDefault(None), _) | (DropExpression { .. }, ColumnDefault::Generated(_)) => {
                column.default = ColumnDefault::None
            }
            (DropExpression { if_exists }, _) => {
                let error = problem(state::WRONG_STATE, "is not a stored generated column");
                return self.fail_unless(*if_exists, error);
            }
            (SetNotNull(false), _) if primary.contains(&position) => {
                return Err(problem(state::INVALID_TABLE, "is in a primary key"));
            }
            (SetNotNull(not_null), _) => column.not_null = *not_null,
            _ => column.default = self.alter_identity(&draft, position, action)?,
        }
        let needs_check = column.not_null && !draft.column(position)?.not_null;
        *draft.column_mut(position)? = column;
        let table = self.save(draft)?;
        if needs_check { self.validate_columns(&table, &[position]) } else { Ok(()) }
    }

    /// Adds, alters or drops a column's identity and its sequence, and returns the new default.
    fn alter_identity(
        &mut self,
        draft: &Draft,
        position: u16,
        action: &ColumnAction,
    ) -> Result<ColumnDefault> {
        use ColumnAction::{AddIdentity, DropIdentity, SetIdentity};
        let Column { name, not_null, default, .. } = draft.column(position)?;
        let problem = |problem| column_error(state::WRONG_STATE, draft, name, problem);
        let sequence = self.catalog.sequence_of(&draft.relation.record, position).cloned();
        match (action, default, sequence) {
            (AddIdentity(..), ..) if !not_null => {
                Err(problem("must be declared NOT NULL before identity can be added"))
            }
            (AddIdentity(mode, options), ColumnDefault::None, None) => {
                self.create_owned_sequence(draft, position, options, None).map(|_| identity(*mode))
            }
            (AddIdentity(..), ColumnDefault::None, _) => Err(second_sequence()),
            (AddIdentity(..), ..) => Err(problem("already has a default value or identity")),
            (SetIdentity(mode, options), ColumnDefault::Identity { .. }, Some(sequence)) => {
                self.alter_sequence(&sequence, options)?;
                Ok(mode.map_or_else(|| default.clone(), identity))
            }
            (DropIdentity { .. }, ColumnDefault::Identity { .. }, sequence) => {
                let sequence = sequence.map(|it| Object::Relation(it.record.number));
                self.drop_objects(Vec::from_iter(sequence), false).map(|()| ColumnDefault::None)
            }
            _ => {
                let if_exists = matches!(action, DropIdentity { if_exists: true });
                self.fail_unless(if_exists, problem("is not an identity column"))?;
                Ok(default.clone())
            }
        }
    }

    /// Changes the types of columns. All conversions see the row as it was.
    pub(super) fn set_types(
        &mut self,
        table: RelationId,
        changes: &[TypeChange<'_>],
    ) -> Result<()> {
        let mut draft = self.draft(table)?;
        let old = self.schema_of(&draft);
        let mut changed = Vec::new();
        let mut computed = Vec::new();
        for &(name, ty, using) in changes {
            let position = draft.position(name)?;
            let (ty, modifier) = self.data_type(ty)?;
            if changed.contains(&position) {
                return Err(SqlError::not_supported(format!(
                    "cannot alter type of column \"{name}\" twice"
                )));
            }
            changed.push(position);
            computed.extend(
                self.set_type(&mut draft, &old, position, ty, modifier, using)?
                    .map(|expr| (position, expr)),
            );
        }
        self.recompile(&mut draft)?;
        let table =
            if computed.is_empty() { self.save(draft)? } else { self.rewrite(draft, &computed)? };
        self.revalidate(&table, &changed, !computed.is_empty())
    }

    /// Changes a column's type, and returns the expression for its values unless they stay as
    /// stored.
    fn set_type(
        &mut self,
        draft: &mut Draft,
        old: &TableSchema,
        position: u16,
        ty: Type,
        modifier: Modifier,
        using: Option<&ast::Expr>,
    ) -> Result<Option<Expr>> {
        let before = draft.column(position)?.clone();
        let Column { kind, is_array, .. } = values::new_column(&before.name, ty, modifier)?;
        let has_enum =
            [self.column_type(draft, position)?.0, ty].iter().any(|it| it.enum_oid().is_some());
        *draft.column_mut(position)? = Column { kind, is_array, ..before.clone() };
        enums::declare(&mut draft.definition, position, ty, &self.catalog)?;
        let uncastable = |what: &str, error: SqlError| match &*error.code {
            code::TYPE_MISMATCH => SqlError::new(
                code::TYPE_MISMATCH,
                format!("{what} \"{}\" cannot be cast automatically to type {ty}", before.name),
            ),
            _ => error,
        };
        let target = Some((ty, modifier));
        let conversion = match using {
            Some(syntax) => self
                .bind(syntax, Some(old), target)
                .map_err(|error| uncastable("result of USING clause for column", error))?,
            None => self
                .bind_text(&quote_identifier(&before.name), old, target)
                .map_err(|error| uncastable("column", error))?,
        };
        if self
            .dependents(&Object::Column(draft.number(), position))?
            .iter()
            .any(|(it, _)| self.is_view_or_column(it))
        {
            return Err(SqlError::not_supported(
                "cannot alter type of a column used by a view or a generated column",
            ));
        }
        match &before.default {
            ColumnDefault::Expression(text) => {
                let default = self.default_of(draft, position, &syntax::parse_expression(text)?);
                draft.column_mut(position)?.default =
                    default.map_err(|error| uncastable("default for column", error))?;
            }
            ColumnDefault::Generated(_) if using.is_some() => {
                return Err(SqlError::not_supported(
                    "USING is not supported for a generated column",
                ));
            }
            ColumnDefault::Generated(text) => drop(self.bind_text(text, old, target)?),
            ColumnDefault::Identity { .. } => {
                let options = SequenceOptions { ty: Some(ty), ..SequenceOptions::default() };
                let sequence = self.catalog.sequence_of(&draft.relation.record, position).cloned();
                sequence.iter().try_for_each(|sequence| self.alter_sequence(sequence, &options))?;
            }
            ColumnDefault::None => {}
        }
        let keeps_values = !has_enum && values::keeps_values(&before, draft.column(position)?);
        Ok(Some(conversion).filter(|expr| !(keeps_values && is_column(expr, position))))
    }

    /// Compiles the checks and unique indexes again, for new column types.
    pub(super) fn recompile(&self, draft: &mut Draft) -> Result<()> {
        let (table, mut constraints) =
            (self.schema_of(draft), draft.definition.constraints.clone());
        for constraint in constraints.iter_mut().filter(|it| !enums::is_hidden(it)) {
            let index = draft.definition.indexes.iter().find(|index| index.name == constraint.name);
            match (&constraint.rule, index) {
                (Rule::Check { sql, .. }, _) => {
                    constraint.rule =
                        self.check_rule(draft, &self.bind_text(sql, &table, BOOLEAN)?)?
                }
                (Rule::Unique(key), Some(index)) => {
                    constraint.rule = Rule::Unique(UniqueKey {
                        nulls_equal: key.nulls_equal,
                        ..self.unique_key(draft, index)?
                    });
                }
                (
                    Rule::Unique(UniqueKey { columns, .. })
                    | Rule::Foreign(kanjo_types::relation::ForeignKey { columns, .. }),
                    _,
                ) => {
                    columns
                        .iter()
                        .try_for_each(|position| check_keyable(draft.column(*position)?))?;
                }
            }
        }
        draft.definition.constraints = constraints;
        Ok(())
    }

    /// Checks the constraints that involve columns whose types, and possibly values, have changed.
    fn revalidate(
        &self,
        table: &Arc<Relation>,
        changed: &[u16],
        has_new_values: bool,
    ) -> Result<()> {
        let involves = |columns: &[u16]| columns.iter().any(|column| changed.contains(column));
        let own = table.table()?.constraints.iter().map(|constraint| (table, constraint));
        let referencing = self
            .catalog
            .references_to(table.record.number)
            .map(|(other, constraint, _)| (other, constraint));
        for (relation, constraint) in own.chain(referencing) {
            let is_involved = match &constraint.rule {
                Rule::Check { expression, .. } => {
                    involves(&expression.columns().collect::<Vec<_>>())
                }
                Rule::Unique(key) => !key.is_plain() || (has_new_values && involves(&key.columns)),
                Rule::Foreign(key) => {
                    let target = key.rows().map(|(target, _)| self.relation(target)).transpose()?;
                    check_reference_types(
                        &constraint.name,
                        key,
                        relation.table()?,
                        target.as_deref().map(Relation::table).transpose()?,
                        &self.catalog,
                    )?;
                    let is_source =
                        relation.record.number == table.record.number && involves(&key.columns);
                    has_new_values
                        && (is_source
                            || key.rows().is_some_and(|(to, columns)| {
                                to == table.record.number && involves(columns)
                            }))
                }
            };
            if is_involved {
                self.validate(relation, constraint)?;
            }
        }
        Ok(())
    }
}
