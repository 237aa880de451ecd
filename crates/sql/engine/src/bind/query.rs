//! Queries as a whole, `VALUES` (section 7.7) and set operations (section 7.4).

use super::coercion::{check_equality, common_modifier, common_type};
use super::column::ColumnInfo;
use super::scope::{Clause, Range};
use super::select::{Target, check_target_count};
use super::{Binder, syntax_error};
use crate::bound::{ColumnId, CteId, Expr, Node, Query, SetOperator};
use crate::syntax::ast;
use kanjo_sql_types::{Result, SqlError};

/// A bound query with the names of its columns.
pub(super) struct Relation {
    pub query: Query,
    pub names: Vec<String>,
}

/// What becomes of the literals and parameters in a select list whose type is unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unknowns {
    AsText,
    /// A set operation or `INSERT` determines their type.
    Kept,
}

pub(super) fn project(input: Node, columns: Vec<(ColumnId, Expr)>) -> Node {
    if columns.is_empty() { input } else { Node::Project { input: input.into(), columns } }
}

pub(super) fn filter(input: Node, condition: Option<Expr>) -> Node {
    match condition {
        Some(condition) => Node::Filter { input: input.into(), condition },
        None => input,
    }
}

impl<'a> Binder<'a> {
    pub fn query(&mut self, query: &'a ast::Query, unknowns: Unknowns) -> Result<Relation> {
        self.recursive_query(query, unknowns, None)
    }

    /// Binds a query, which may define the recursive common table expression `cte`.
    pub fn recursive_query(
        &mut self,
        query: &'a ast::Query,
        unknowns: Unknowns,
        cte: Option<CteId>,
    ) -> Result<Relation> {
        self.nested(|binder| {
            binder.in_level(|binder| {
                let ctes = query.with.as_ref().map(|with| binder.ctes(with)).transpose()?;
                let mut relation = binder.body(query, unknowns, cte)?;
                if let Some(ctes) = ctes {
                    relation.query.root = binder.with_node(ctes, relation.query.root);
                }
                Ok(relation)
            })
        })
    }

    fn body(
        &mut self,
        query: &'a ast::Query,
        unknowns: Unknowns,
        cte: Option<CteId>,
    ) -> Result<Relation> {
        let relation = match &query.body {
            ast::Body::Select(select) => return self.select(select, query, unknowns),
            ast::Body::Change(change) => return self.change(change, query),
            ast::Body::Values(rows) => self.values(rows),
            ast::Body::SetOperations(first, rest) => self.set_operations(first, rest, cte),
        };
        self.final_clauses(relation?, query)
    }

    /// Applies `ORDER BY` and `LIMIT` to `VALUES` or a set operation.
    fn final_clauses(&mut self, relation: Relation, query: &'a ast::Query) -> Result<Relation> {
        if !query.locks.is_empty() {
            return Err(SqlError::not_supported(
                "FOR UPDATE is not allowed with VALUES, UNION, INTERSECT or EXCEPT",
            ));
        }
        if query.order.is_empty() && query.offset.is_none() && query.limit.is_none() {
            return Ok(relation);
        }
        let Relation { query: Query { root, columns }, names } = relation;
        if matches!(root, Node::Recursive { .. }) {
            return Err(SqlError::not_supported(
                "ORDER BY, OFFSET and LIMIT in a recursive query are not implemented",
            ));
        }
        self.add_range(Range {
            columns: names.into_iter().zip(columns).collect(),
            ..Range::default()
        })?;
        self.level.clause = Clause::Plain("ORDER BY");
        let mut targets = self
            .star(&[])?
            .into_iter()
            .map(|(name, expr)| Target { name: Some(name), expr })
            .collect();
        let ordering = self.ordering(query, None, &mut targets)?;
        if matches!(root, Node::SetOperation { .. })
            && targets.iter().any(|target| target.name.is_none())
        {
            let error = SqlError::not_supported("invalid UNION/INTERSECT/EXCEPT ORDER BY clause");
            return Err(
                error.detail("Only result column names can be used, not expressions or functions.")
            );
        }
        self.finish(root, targets, ordering, query, Unknowns::AsText)
    }

    fn values(&mut self, texts: &'a [Vec<ast::Expr>]) -> Result<Relation> {
        self.level.clause = Clause::Plain("VALUES");
        let mut by_column: Vec<Vec<Expr>> = Vec::new();
        for (index, text) in texts.iter().enumerate() {
            let row = self.expand(text)?;
            if index == 0 {
                check_target_count(row.len())?;
                by_column.resize_with(row.len(), Vec::new);
            } else if row.len() != by_column.len() {
                return Err(syntax_error("VALUES lists must all be the same length"));
            }
            by_column.iter_mut().zip(row).for_each(|(column, value)| column.push(value));
        }
        let (mut rows, mut columns) = (vec![Vec::new(); texts.len()], Vec::new());
        for values in by_column {
            let (values, ty, modifier) = self.unify("VALUES", values)?;
            let is_c_collated = values.iter().any(|value| self.is_c_collated(value));
            columns.push(
                self.new_column(ColumnInfo { is_c_collated, ..ColumnInfo::new(ty, modifier) })?,
            );
            rows.iter_mut().zip(values).for_each(|(row, value)| row.push(value));
        }
        let names = (1..=columns.len()).map(|number| format!("column{number}")).collect();
        Ok(Relation {
            query: Query { root: Node::Values { rows, columns: columns.clone() }, columns },
            names,
        })
    }

    fn set_operations(
        &mut self,
        first: &'a ast::Query,
        rest: &'a [ast::SetOperand],
        cte: Option<CteId>,
    ) -> Result<Relation> {
        let Relation { query: mut left, names } = self.query(first, Unknowns::Kept)?;
        for (index, operand) in rest.iter().enumerate() {
            left = match cte
                .filter(|_| index + 1 == rest.len() && operand.operator == SetOperator::Union)
            {
                Some(cte) => self.recursive_union(cte, left, &names, operand)?,
                None => {
                    let right = self.query(&operand.query, Unknowns::Kept)?.query;
                    self.set_operation(left, right, operand)?
                }
            };
        }
        Ok(Relation { query: left, names })
    }

    /// Combines two queries. A union whose types stay the same is extended, so that a long chain is
    /// one operator.
    pub fn set_operation(
        &mut self,
        left: Query,
        right: Query,
        operand: &ast::SetOperand,
    ) -> Result<Query> {
        let ast::SetOperand { operator, is_all, .. } = *operand;
        let columns = self.common_columns(&left, &right, operand)?;
        let (mut left, right) =
            (self.convert_columns(left, &columns)?, self.convert_columns(right, &columns)?);
        let mut inputs =
            match &mut left.root {
                Node::SetOperation {
                    operator: SetOperator::Union, is_all: own, inputs, ..
                } if (operator, is_all) == (SetOperator::Union, *own) => std::mem::take(inputs),
                _ => self.link().map(|()| vec![left])?,
            };
        inputs.push(right);
        Ok(Query {
            root: Node::SetOperation { operator, is_all, inputs, columns: columns.clone() },
            columns,
        })
    }

    /// Creates the result columns of a set operation.
    pub fn common_columns(
        &mut self,
        left: &Query,
        right: &Query,
        operand: &ast::SetOperand,
    ) -> Result<Vec<ColumnId>> {
        let name = match operand.operator {
            SetOperator::Union => "UNION",
            SetOperator::Intersect => "INTERSECT",
            SetOperator::Except => "EXCEPT",
        };
        if left.columns.len() != right.columns.len() {
            return Err(syntax_error(format!(
                "each {name} query must have the same number of columns"
            )));
        }
        let columns = left.columns.iter().zip(&right.columns).map(|(left, right)| {
            let sides = [left, right].map(|id| self.state.column(*id));
            let ty = common_type(name, sides.map(|side| side.ty))?;
            if !(operand.is_all && operand.operator == SetOperator::Union) {
                check_equality(ty)?;
            }
            let modifier = common_modifier(ty, sides.map(|side| (side.ty, side.modifier)));
            let is_c_collated = sides.iter().any(|side| side.is_c_collated);
            let suffix = sides.iter().find_map(|side| side.suffix);
            self.new_column(ColumnInfo { is_c_collated, suffix, ..ColumnInfo::new(ty, modifier) })
        });
        columns.collect()
    }

    /// Converts the columns of a query to the types of others.
    pub fn convert_columns(
        &mut self,
        Query { root, mut columns }: Query,
        like: &[ColumnId],
    ) -> Result<Query> {
        let mut computed = Vec::new();
        for (id, other) in columns.iter_mut().zip(like) {
            let ty = self.state.column(*other).ty;
            if self.state.column(*id).ty != ty {
                let value = self.coerce(self.reference(*id), ty)?;
                *id = self.define(value, &mut computed)?;
            }
        }
        Ok(Query { root: project(root, computed), columns })
    }
}
