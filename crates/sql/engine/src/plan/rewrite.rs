//! Inlines single-use common table expressions and the select lists of subqueries.
//!
//! A computed column is replaced by its expression in the filters, joins and aggregates above it,
//! and its definition rises to the next operator that holds or pads rows. As in PostgreSQL, it is
//! then evaluated only for the rows that need it. A [`DeferredColumn`] is treated as computed, and
//! rises further: past sorts, limits and outer joins.

use super::Planner;
use super::usage::is_deferred;
use crate::bound::{CallForm, ColumnId, CteId, Expr, ExprKind, JoinKind, Node, Query};
use crate::catalog::{DeferredColumn, TableSchema};
use kanjo_sql_types::{Result, SqlError, Type, code};
use std::collections::BTreeMap;

/// Maximum depth of operators and expressions, through common table expressions. Planning and
/// execution recurse that deeply.
const DEPTH_MAX: usize = 2_000;
/// Maximum size of an expression that is inlined.
const INLINED_SIZE_MAX: usize = 200;
/// Maximum total size of the copies, which could otherwise grow exponentially.
const COPIES_SIZE_MAX: usize = 50_000;

/// How often each column and common table expression is read.
#[derive(Default)]
pub(super) struct Census {
    columns: BTreeMap<ColumnId, usize>,
    /// The number of readers, and the depth of the query.
    ctes: BTreeMap<CteId, (usize, usize)>,
}

impl Census {
    /// Counts the references. Fails with 54001 if the statement is nested too deeply.
    pub(super) fn of(query: &Query) -> Result<Self> {
        let mut census = Self::default();
        if census.node(&query.root) > DEPTH_MAX {
            let message = format!("the statement has more than {DEPTH_MAX} levels of operators");
            return Err(SqlError::new(code::TOO_COMPLEX, message));
        }
        Ok(census)
    }

    pub(super) fn cte_count(&self) -> usize {
        self.ctes.last_key_value().map_or(0, |(id, _)| id.0 + 1)
    }

    /// Counts in a tree, and returns its depth.
    fn node(&mut self, node: &Node) -> usize {
        let mut depth = 0;
        let (mut inputs, exprs) = node.parts();
        match node {
            Node::With { ctes, body } => {
                for cte in ctes {
                    let own = self.node(&cte.query.root);
                    self.ctes.entry(cte.id).or_default().1 = own;
                    depth = depth.max(own);
                }
                inputs = vec![body];
            }
            Node::CteScan { cte, .. } => {
                let (readers, own) = self.ctes.entry(*cte).or_default();
                *readers += 1;
                depth = *own;
            }
            Node::Recursive { cte, .. } => _ = self.ctes.entry(*cte).or_default(),
            _ => {}
        }
        let below = inputs.into_iter().map(|input| self.node(input)).fold(depth, usize::max);
        // The relations of a join may be put in any order, so their depths add up.
        let joined = usize::from(matches!(node, Node::Join { .. }));
        1 + joined + exprs.into_iter().map(|expr| self.expr(expr)).fold(below, usize::max)
    }

    fn expr(&mut self, expr: &Expr) -> usize {
        let mut depth = 0;
        match &expr.kind {
            ExprKind::Column(id) => *self.columns.entry(*id).or_default() += 1,
            ExprKind::Subquery(subquery) => depth = self.node(&subquery.query.root),
            _ => {}
        }
        1 + expr.operands().into_iter().map(|operand| self.expr(operand)).fold(depth, usize::max)
    }
}

/// Rewrites a statement, and returns the number of column ids that are in use afterwards.
pub(super) fn rewrite(planner: &Planner<'_>, census: &Census, query: &mut Query) -> Result<usize> {
    let (inlined, ctes, column_count) = (BTreeMap::new(), BTreeMap::new(), planner.column_count);
    let mut rewriter =
        Rewriter { planner, census, inlined, ctes, size_left: COPIES_SIZE_MAX, column_count };
    rewriter.close(&mut query.root)?;
    Ok(rewriter.column_count)
}

struct Rewriter<'a> {
    planner: &'a Planner<'a>,
    census: &'a Census,
    /// The definitions that replace references to their columns.
    inlined: BTreeMap<ColumnId, Expr>,
    /// The common table expressions that wait for their only reader.
    ctes: BTreeMap<CteId, Query>,
    size_left: usize,
    column_count: usize,
}

pub(super) fn take(node: &mut Node) -> Node {
    std::mem::replace(node, Node::Values { rows: Vec::new(), columns: Vec::new() })
}

impl Rewriter<'_> {
    /// Rewrites a tree so that it defines all its columns.
    fn close(&mut self, node: &mut Node) -> Result<()> {
        let pending = self.node(node)?;
        self.define(node, pending);
        Ok(())
    }

    /// Works like [`Self::close`], but returns the deferred columns of the tree's own scans instead
    /// of defining them. They are NULL if the tree's columns are.
    fn close_but_deferred(&mut self, node: &mut Node) -> Result<Vec<ColumnId>> {
        let mut pending = self.node(node)?;
        let mut own = None;
        let is_own = |id: &mut ColumnId| {
            self.inlined.get(id).filter(|expr| is_deferred(expr)).is_some_and(|expr| {
                let own = own.get_or_insert_with(|| self.planner.usage_of_node(node).defined);
                self.planner.usage(expr).free.is_subset(own)
            })
        };
        let deferred = pending.extract_if(.., is_own).collect();
        self.define(node, pending);
        Ok(deferred)
    }

    /// Replaces the deferred columns of a scan by their definitions, and returns them.
    fn defer(&mut self, schema: &TableSchema, columns: &mut [ColumnId]) -> Vec<ColumnId> {
        let mut pending = Vec::new();
        for DeferredColumn { column, function, locator } in &schema.deferred {
            let read =
                |at: &usize| Some(Expr::column(*columns.get(*at)?, schema.columns.get(*at)?.ty));
            let names =
                [i64::from(schema.oid), *column as i64].map(|it| Expr::constant(it, Type::INT8));
            let args = names.into_iter().chain(locator.iter().filter_map(read)).collect();
            let (Some(id), Some(described)) =
                (columns.get_mut(*column), schema.columns.get(*column))
            else {
                continue;
            };
            let call = ExprKind::Call { function, args, form: CallForm::Function };
            self.inlined.insert(*id, Expr::new(call, described.ty));
            pending.push(std::mem::replace(id, ColumnId(self.column_count)));
            self.column_count += 1;
        }
        pending
    }

    /// Moves the definitions of the `pending` columns from `inlined` to the top of a tree.
    fn define(&mut self, node: &mut Node, pending: Vec<ColumnId>) {
        let defined = pending.into_iter().filter_map(|id| self.inlined.remove_entry(&id));
        match (node, defined.collect::<Vec<_>>()) {
            (_, defined) if defined.is_empty() => {}
            (Node::Project { columns, .. }, defined) => columns.extend(defined),
            (node, columns) => *node = Node::Project { input: Box::new(take(node)), columns },
        }
    }

    /// Rewrites a tree, and returns the columns whose definitions it has moved to `inlined`.
    fn node(&mut self, node: &mut Node) -> Result<Vec<ColumnId>> {
        self.planner.env.check_interrupt()?;
        let mut pending = Vec::new();
        match node {
            Node::Filter { input, .. } | Node::Project { input, .. } => {
                pending = self.node(input)?
            }
            Node::Join { kind, left, right, .. } => {
                let sides = [(left, JoinKind::Right), (right, JoinKind::Left)];
                for (side, padding) in sides {
                    match *kind == padding || *kind == JoinKind::Full {
                        true => pending.extend(self.close_but_deferred(side)?),
                        false => pending.extend(self.node(side)?),
                    }
                }
            }
            Node::Scan { table, columns } => pending = self.defer(table.schema(), columns),
            Node::Sort { input, .. } | Node::Limit { input, .. } => {
                pending = self.close_but_deferred(input)?
            }
            Node::Window(window) => pending = self.close_but_deferred(&mut window.input)?,
            Node::Aggregate(aggregate) => _ = self.node(&mut aggregate.input)?,
            Node::With { .. } => return self.with(node),
            Node::CteScan { cte, columns } => {
                if let Some(Query { root, columns: sources }) = self.ctes.remove(cte) {
                    // The type of an alias is never used: each reference carries its own.
                    let sources = sources.into_iter().map(|id| Expr::column(id, Type::UNKNOWN));
                    let columns = columns.iter().copied().zip(sources).collect();
                    *node = Node::Project { input: Box::new(root), columns };
                    return self.node(node);
                }
            }
            _ => node.parts_mut().0.into_iter().try_for_each(|input| self.close(input))?,
        }
        node.parts_mut().1.into_iter().try_for_each(|expr| self.expr(expr))?;
        if let Node::Project { input, columns } = node {
            self.inline(columns, &mut pending);
            if columns.is_empty() {
                *node = take(input);
            }
        }
        Ok(pending)
    }

    fn with(&mut self, node: &mut Node) -> Result<Vec<ColumnId>> {
        let Node::With { ctes, body } = node else { return Ok(Vec::new()) };
        for mut cte in std::mem::take(ctes) {
            let readers = self.census.ctes.get(&cte.id).map_or(0, |(readers, _)| *readers);
            let usage = self.planner.usage_of_node(&cte.query.root);
            if readers == 1
                && cte.is_materialized != Some(true)
                && !usage.is_volatile
                && !usage.is_recursive
            {
                self.ctes.insert(cte.id, cte.query);
            } else if readers > 0 || cte.writes {
                self.close(&mut cte.query.root)?;
                ctes.push(cte);
            }
        }
        if ctes.is_empty() {
            *node = take(body);
            return self.node(node);
        }
        self.close(body)?;
        Ok(Vec::new())
    }

    /// Moves the definitions that can be inlined from `columns` to `inlined` and `pending`.
    fn inline(&mut self, columns: &mut Vec<(ColumnId, Expr)>, pending: &mut Vec<ColumnId>) {
        let usages: Vec<_> = columns.iter().map(|(_, expr)| self.planner.usage(expr)).collect();
        if usages.iter().any(|usage| usage.is_volatile) {
            return;
        }
        for ((id, expr), usage) in std::mem::take(columns).into_iter().zip(usages) {
            let copies =
                (usage.size - 1).saturating_mul(self.census.columns.get(&id).copied().unwrap_or(0));
            if usage.size <= INLINED_SIZE_MAX && copies <= self.size_left {
                self.size_left -= copies;
                self.inlined.insert(id, expr);
                pending.push(id);
            } else {
                columns.push((id, expr));
            }
        }
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        match &mut expr.kind {
            ExprKind::Column(id) => {
                match self.inlined.get(id) {
                    Some(Expr { kind: ExprKind::Column(source), .. }) => *id = *source,
                    Some(definition) => *expr = definition.clone(),
                    None => {}
                }
                return Ok(());
            }
            ExprKind::Let { id, value, body } => {
                self.expr(value)?;
                if !matches!(
                    value.kind,
                    ExprKind::Column(_) | ExprKind::Parameter(_) | ExprKind::Constant(_)
                ) {
                    return self.expr(body);
                }
                self.inlined.insert(*id, (**value).clone());
                self.expr(body)?;
                self.inlined.remove(id);
                *expr = std::mem::replace(body, Expr::constant(false, Type::BOOL));
                return Ok(());
            }
            ExprKind::Subquery(subquery) => self.close(&mut subquery.query.root)?,
            _ => {}
        }
        expr.operands_mut().into_iter().try_for_each(|operand| self.expr(operand))
    }
}
