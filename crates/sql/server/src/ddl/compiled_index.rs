//! Compiles a partial index, or one on expressions, so that searches can use it.
//!
//! The store computes entries with the ledger's programs, because it must do so without a session.
//!
//! # Invariants
//! - What has no program is left out: the keys from the first such one on, or the predicate. The
//!   index then finds more rows, and the statement's own conditions select among them.

use super::check;
use super::expression::BOOLEAN;
use crate::enums::EnumColumns;
use crate::query::StatementContext;
use crate::values;
use kanjo_mvcc::IndexDefinition;
use kanjo_sql_engine::bound::{ColumnId, Expr, ExprKind};
use kanjo_sql_engine::catalog::{ComputedIndex, TableSchema};
use kanjo_sql_engine::{bind, syntax};
use kanjo_sql_types::{Modifier, Type};
use kanjo_types::relation::{Definition, Index, IndexKey, UniqueKey};

/// The types for which a program's result is stored as a column of that type would be.
const KEY_TYPES: [Type; 10] = [
    Type::BOOL,
    Type::INT2,
    Type::INT4,
    Type::INT8,
    Type::TEXT,
    Type::VARCHAR,
    Type::UUID,
    Type::DATE,
    Type::TIMESTAMP,
    Type::TIMESTAMPTZ,
];

/// A partial index, or one on expressions, as far as it has programs.
pub(crate) struct CompiledIndex {
    /// What the planner knows of it.
    pub description: ComputedIndex,
    pub definition: IndexDefinition,
    /// The table's columns, followed by one for each key that is an expression.
    pub columns: Definition,
    /// The position of each key in `columns`.
    pub positions: Vec<u16>,
    /// Whether nothing was left out.
    pub is_complete: bool,
}

impl CompiledIndex {
    pub(crate) fn new(
        index: &Index,
        table: &Definition,
        schema: &TableSchema,
        enums: &EnumColumns,
        context: &StatementContext,
    ) -> Self {
        let compile = |text: &str, target| {
            let syntax = syntax::parse_expression(text).ok()?;
            let expr = bind::expression(&syntax, Some(schema), target, &context.names(), context);
            expr.and_then(|expr| Ok((check::compile(&expr, context)?, expr))).ok()
        };
        let mut columns = Definition { columns: table.columns.clone(), ..Definition::default() };
        let (mut key, mut positions) = (UniqueKey::default(), Vec::new());
        let mut add_key = |part: &IndexKey| {
            let Some(text) = &part.expression else {
                let at = part
                    .column
                    .filter(|at| table.column(*at).is_some_and(|it| it.kind.is_keyable()))?;
                let column = schema.columns.get(usize::from(at))?;
                let expr = Expr::new(ExprKind::Column(ColumnId(at.into())), column.ty);
                match key.computed.is_empty() {
                    true => key.columns.push(at),
                    false if KEY_TYPES.contains(&column.ty) => {
                        key.computed.push(check::compile(&expr, context).ok()?);
                    }
                    false => return None,
                }
                positions.push(at);
                return Some(expr);
            };
            let (program, expr) = compile(text, None).filter(|it| KEY_TYPES.contains(&it.1.ty))?;
            let position = u16::try_from(columns.columns.len()).ok()?;
            columns.columns.push(values::new_column("", expr.ty, Modifier::None).ok()?);
            key.computed.push(program);
            positions.push(position);
            Some(expr)
        };
        let keys: Vec<Expr> = index.keys.iter().map_while(&mut add_key).collect();
        let predicate = index.predicate.as_deref().and_then(|text| compile(text, BOOLEAN));
        let (filter, predicate) = predicate.unzip();
        let is_complete =
            keys.len() == index.keys.len() && filter.is_some() == index.predicate.is_some();
        let is_unique = is_complete && table.unique_keys().any(|(it, _)| it.name == index.name);
        // Labels are stored as text, which is not their order.
        let is_ordered =
            key.computed.is_empty() && positions.iter().all(|at| enums.get(*at).is_none());
        let definition =
            IndexDefinition::new(table, &UniqueKey { filter, ..key }).declared_by(index);
        let description = ComputedIndex { keys, predicate, is_unique, is_ordered };
        Self { description, definition, columns, positions, is_complete }
    }
}
