//! The expressions in a table's definition: defaults, generated columns, checks and index keys.
//!
//! They are stored as the binder prints them, with times in UTC and relations as OIDs, so that
//! their meaning depends on no setting and survives the renaming of a sequence.

use super::editor::Draft;
use super::{Editor, state};
use crate::dml;
use crate::error::{Result, SqlError, code};
use crate::query::StatementContext;
use crate::query::catalog::Relation;
use crate::values;
use kanjo_sql_engine::bind;
use kanjo_sql_engine::bound::{ColumnId, Expr, ExprKind};
use kanjo_sql_engine::catalog::TableSchema;
use kanjo_sql_engine::syntax::{self, ast};
use kanjo_sql_types::function::Volatility;
use kanjo_sql_types::text::quote_literal;
use kanjo_sql_types::{Datum, Environment as _, FixedEnvironment, Modifier, Type};
use kanjo_types::relation::{Column, ColumnDefault, Definition, Rule};
use std::collections::BTreeSet;

/// The target of a condition.
pub(super) const BOOLEAN: Option<(Type, Modifier)> = Some((Type::BOOL, Modifier::None));

/// Returns the text under which an expression is stored.
pub(super) fn stored_text(expr: &Expr, table: &TableSchema) -> Result<String> {
    expr.to_sql(Some(table), false, &FixedEnvironment)
}

/// Prints a stored expression as `pg_get_expr` does. `column` is the one whose value it gives.
pub(crate) fn expression_sql(
    relation: &Relation,
    text: &str,
    column: Option<u16>,
    is_pretty: bool,
    context: &StatementContext,
) -> Result<String> {
    let table = values::table_schema(relation, &context.scope()?.catalog);
    let target =
        column.and_then(|at| table.columns.get(usize::from(at))).map(|it| (it.ty, it.modifier));
    let syntax = syntax::parse_expression(text);
    match syntax.and_then(|syntax| {
        bind::expression(&syntax, Some(&table), target, &context.names(), context)
    }) {
        Ok(expr) => expr.to_sql(Some(&table), is_pretty, context),
        // Anyone can store any text through the ledger's API, which must not break the catalog.
        Err(_) => context.check_interrupt().map(|()| {
            let is_safe = is_self_contained(text, syntax::parse_expression);
            if is_safe { text.to_owned() } else { quote_literal(text) }
        }),
    }
}

/// Returns whether a stored text parses, and does not end in a comment or a semicolon. Any other
/// must be quoted: in a dump, it could add statements that run with the privileges of an operator.
pub(super) fn is_self_contained<T>(text: &str, parse: impl Fn(&str) -> Result<T>) -> bool {
    parse(text).is_ok() && parse(&format!("({text})")).is_ok()
}

/// Returns the positions of the columns that an expression reads.
pub(super) fn columns_of(expr: &Expr, table: &TableSchema) -> BTreeSet<u16> {
    let mut columns = BTreeSet::new();
    expr.walk(&mut |expr| match expr.kind {
        ExprKind::Column(ColumnId(at)) if at < table.columns.len() => {
            columns.extend(u16::try_from(at))
        }
        _ => {}
    });
    columns
}

pub(super) fn volatility(expr: &Expr) -> Volatility {
    let mut greatest = Volatility::Immutable;
    expr.walk(&mut |expr| {
        greatest = greatest.max(match &expr.kind {
            ExprKind::Call { function, .. }
            | ExprKind::IsDistinct { equal: function, .. }
            | ExprKind::NullIf { equal: function, .. }
            | ExprKind::Quantified { operator: function, .. } => function.volatility,
            ExprKind::Cast { cast: Some(cast), .. } => cast.volatility,
            _ => Volatility::Immutable,
        });
    });
    greatest
}

/// Checks that an expression depends only on the row. `what` is for the error.
pub(super) fn check_immutable(expr: &Expr, what: &str) -> Result<()> {
    match volatility(expr) {
        Volatility::Immutable => Ok(()),
        _ => Err(SqlError::new(state::INVALID_OBJECT, format!("{what} is not immutable"))),
    }
}

/// Returns the stored texts that name columns of the table.
fn texts_mut(definition: &mut Definition) -> Vec<&mut String> {
    let generated = definition.columns.iter_mut().filter_map(|column| match &mut column.default {
        ColumnDefault::Generated(text) => Some(text),
        _ => None,
    });
    let declared = definition.constraints.iter_mut().filter(|it| !crate::enums::is_hidden(it));
    let checks = declared.filter_map(|constraint| match &mut constraint.rule {
        Rule::Check { sql, .. } if !sql.is_empty() => Some(sql),
        _ => None,
    });
    let indexes = definition.indexes.iter_mut().flat_map(|index| {
        index.keys.iter_mut().filter_map(|key| key.expression.as_mut()).chain(&mut index.predicate)
    });
    generated.chain(checks).chain(indexes).collect()
}

impl Editor {
    pub(super) fn bind(
        &self,
        syntax: &ast::Expr,
        table: Option<&TableSchema>,
        target: Option<(Type, Modifier)>,
    ) -> Result<Expr> {
        let expr =
            bind::expression(syntax, table, target, &self.context.names(), self.context.as_ref())?;
        dml::check_stored(&expr).map(|()| expr)
    }

    /// Binds a stored expression.
    pub(super) fn bind_text(
        &self,
        text: &str,
        table: &TableSchema,
        target: Option<(Type, Modifier)>,
    ) -> Result<Expr> {
        self.bind(&syntax::parse_expression(text)?, Some(table), target)
    }

    /// Returns whether a stored expression reads a column.
    pub(super) fn reads_column(
        &self,
        text: &str,
        table: &TableSchema,
        column: u16,
    ) -> Result<bool> {
        Ok(columns_of(&self.bind_text(text, table, None)?, table).contains(&column))
    }

    pub(super) fn column_type(&self, draft: &Draft, position: u16) -> Result<(Type, Modifier)> {
        Ok(self.enums_of(&draft.definition).sql_type(position, draft.column(position)?))
    }

    /// Returns the stored form of a column's `DEFAULT`.
    pub(super) fn default_of(
        &self,
        draft: &Draft,
        position: u16,
        syntax: &ast::Expr,
    ) -> Result<ColumnDefault> {
        let expr =
            self.bind(syntax, None, Some(self.column_type(draft, position)?)).map_err(|error| {
                match &*error.code {
                    code::NO_COLUMN => {
                        SqlError::not_supported("cannot use column reference in DEFAULT expression")
                    }
                    _ => error,
                }
            })?;
        Ok(match expr.kind {
            ExprKind::Constant(Datum::Null) => ColumnDefault::None,
            _ => ColumnDefault::Expression(stored_text(&expr, &TableSchema::default())?),
        })
    }

    /// Returns the stored form of a generated column's expression.
    pub(super) fn generation_of(
        &self,
        draft: &Draft,
        position: u16,
        syntax: &ast::Expr,
    ) -> Result<ColumnDefault> {
        let table = self.schema_of(draft);
        let expr = self.bind(syntax, Some(&table), Some(self.column_type(draft, position)?))?;
        for read in columns_of(&expr, &table) {
            let Column { name, default, .. } = draft.column(read)?;
            if read == position || matches!(default, ColumnDefault::Generated(_)) {
                let message = format!(
                    "cannot use generated column \"{name}\" in column generation expression"
                );
                return Err(SqlError::new(state::INVALID_OBJECT, message));
            }
        }
        check_immutable(&expr, "generation expression")?;
        stored_text(&expr, &table).map(ColumnDefault::Generated)
    }

    /// Renames a column, also in the stored expressions.
    pub(super) fn rename_in(&self, draft: &mut Draft, position: u16, name: &str) -> Result<()> {
        let old = self.schema_of(draft);
        name.clone_into(&mut draft.column_mut(position)?.name);
        let new = self.schema_of(draft);
        for text in texts_mut(&mut draft.definition) {
            *text = stored_text(&self.bind_text(text, &old, None)?, &new)?;
        }
        Ok(())
    }
}
