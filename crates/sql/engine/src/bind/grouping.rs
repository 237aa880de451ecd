//! `GROUP BY`, grouping sets and `GROUPING` (sections 7.2.3 and 7.2.4).
//!
//! As in PostgreSQL, a key is an item of the select list, if there is an equal one. Equal items are
//! different keys, so a grouping set can have one without the other. Any other expression that
//! equals several keys stands for the first in the select list, but in `GROUPING` for the first in
//! `GROUP BY`.

use super::Binder;
use super::coercion::check_equality;
use super::column::Role;
use super::scope::Clause;
use super::select::Target;
use crate::bound::{Aggregate, ColumnId, Expr, ExprKind, FunctionScan, Grouping, Node};
use crate::syntax::ast;
use kanjo_sql_types::function::{Body, Volatility};
use kanjo_sql_types::{Result, SqlError, Type, code};
use std::collections::BTreeSet;

/// PostgreSQL's limits.
const SETS_MAX: usize = 4_096;
const CUBE_ELEMENTS_MAX: usize = 12;
const GROUPING_ARGUMENTS_MAX: usize = 31;

/// Positions in [`Groups::keys`].
type Set = BTreeSet<usize>;

/// A bound `GROUP BY`.
#[derive(Default)]
pub(super) struct Groups {
    keys: Vec<(ColumnId, Expr)>,
    /// For each of the first keys, the target that it is, if any.
    targets: Vec<Option<usize>>,
    sets: Vec<Set>,
    /// The columns of the set-returning calls that are evaluated before grouping.
    expanded: Vec<ColumnId>,
}

fn check_set_count(count: usize) -> Result<()> {
    if count <= SETS_MAX {
        Ok(())
    } else {
        Err(SqlError::new(
            code::TOO_COMPLEX,
            format!("too many grouping sets present (maximum {SETS_MAX})"),
        ))
    }
}

/// Returns whether PostgreSQL folds an expression to a constant, which is never taken for a key.
fn is_constant(expr: &Expr) -> bool {
    let is_immutable = match &expr.kind {
        ExprKind::Column(_) | ExprKind::Subquery(_) => false,
        ExprKind::Call { function, .. } => function.volatility == Volatility::Immutable,
        ExprKind::Cast { cast: Some(cast), .. } => cast.volatility == Volatility::Immutable,
        _ => true,
    };
    is_immutable && expr.operands().into_iter().all(is_constant)
}

impl<'a> Binder<'a> {
    /// Binds `GROUP BY`. A target that it names becomes a reference to its key.
    pub fn group_by(&mut self, select: &'a ast::Select, targets: &mut [Target]) -> Result<Groups> {
        let mut groups = Groups { sets: vec![Set::new()], ..Groups::default() };
        for item in &select.group {
            let sets = self.group_item(item, targets, &mut groups)?;
            groups.sets = self.product(&groups.sets, &sets)?;
        }
        if select.is_group_distinct {
            let mut seen = BTreeSet::new();
            groups.sets.retain(|set| seen.insert(set.clone()));
        }
        for ((id, _), position) in groups.keys.iter().zip(&groups.targets) {
            if let Some(target) = position.and_then(|position| targets.get_mut(position)) {
                target.expr = self.reference(*id);
            }
        }
        Ok(groups)
    }

    /// Returns the union of each of some sets with each of some others.
    fn product(&mut self, left: &[Set], right: &[Set]) -> Result<Vec<Set>> {
        check_set_count(left.len() * right.len())?;
        let unions = left.iter().flat_map(|a| right.iter().map(move |b| a | b));
        unions.map(|set| (0..=set.len() / 16).try_for_each(|_| self.tick()).map(|()| set)).collect()
    }

    fn group_item(
        &mut self,
        item: &'a ast::GroupItem,
        targets: &[Target],
        groups: &mut Groups,
    ) -> Result<Vec<Set>> {
        let mut sets = Vec::new();
        match item {
            ast::GroupItem::Keys(keys) => sets.push(self.group_keys(keys, targets, groups)?),
            ast::GroupItem::Rollup(elements) => {
                check_set_count(elements.len())?;
                sets.push(Set::new());
                for element in elements {
                    let keys = self.group_keys(element, targets, groups)?;
                    sets.extend(self.product(sets.last().cloned().as_slice(), &[keys])?);
                }
                sets.reverse();
            }
            ast::GroupItem::Cube(elements) if elements.len() > CUBE_ELEMENTS_MAX => {
                return Err(SqlError::new(
                    "54011",
                    format!("CUBE is limited to {CUBE_ELEMENTS_MAX} elements"),
                ));
            }
            ast::GroupItem::Cube(elements) => {
                sets.push(Set::new());
                for element in elements {
                    let keys = self.group_keys(element, targets, groups)?;
                    sets = self.product(&sets, &[keys, Set::new()])?;
                }
            }
            ast::GroupItem::Sets(items) => {
                for item in items {
                    sets.extend(self.group_item(item, targets, groups)?);
                    check_set_count(sets.len())?;
                }
            }
        }
        Ok(sets)
    }

    fn group_keys(
        &mut self,
        keys: &'a [ast::Expr],
        targets: &[Target],
        groups: &mut Groups,
    ) -> Result<Set> {
        keys.iter()
            .map(|key| {
                self.group_key(key, targets, groups).map_err(|error| key.position.locate(error))
            })
            .collect()
    }

    fn group_key(
        &mut self,
        text: &'a ast::Expr,
        targets: &[Target],
        groups: &mut Groups,
    ) -> Result<usize> {
        // Unlike in ORDER BY, an input column takes precedence over an output column.
        let is_input = match &text.kind {
            ast::ExprKind::Name(parts) if parts.len() == 1 => {
                self.local_column(&parts.concat())?.is_some()
            }
            _ => false,
        };
        let position = if is_input { None } else { self.find_target(text, targets, "GROUP BY")? };
        let key = match position.and_then(|position| targets.get(position)) {
            Some(target) => self.copy(&target.expr).and_then(|key| self.known(key))?,
            None => {
                self.in_clause(Clause::Expanding("GROUP BY"), |binder| binder.known_expr(text))?
            }
        };
        if self.refers_to(&key, |role| role == Role::Aggregate) {
            return Err(SqlError::new(
                code::GROUPING,
                "aggregate functions are not allowed in GROUP BY",
            ));
        }
        if self.refers_to(&key, |role| role == Role::Window) {
            return Err(SqlError::new("42P20", "window functions are not allowed in GROUP BY"));
        }
        check_equality(key.ty)?;
        let target =
            position.or_else(|| targets.iter().position(|target| self.is_same(&target.expr, &key)));
        let earlier = groups.keys.iter().zip(&groups.targets).position(|((_, other), own)| {
            *own == target && (target.is_some() || self.is_same(other, &key))
        });
        if let Some(earlier) = earlier {
            return Ok(earlier);
        }
        groups.targets.push(target);
        self.define(key, &mut groups.keys).map(|_| groups.keys.len() - 1)
    }

    /// Registers `GROUPING(…)` with its query, and returns its result.
    pub fn grouping(&mut self, args: Vec<Expr>) -> Result<Expr> {
        if args.len() > GROUPING_ARGUMENTS_MAX {
            return Err(SqlError::new("54023", "GROUPING must have fewer than 32 arguments"));
        }
        let id = self.aggregate_level(&args.iter().collect::<Vec<_>>())?;
        let registered =
            self.levels().filter(|level| level.id == id).flat_map(|level| &level.groupings);
        let earlier = { registered }
            .find(|(_, other)| self.are_same(other, &args))
            .map(|(column, _)| *column);
        let column = earlier
            .map_or_else(|| self.result_column(Type::INT4, &[], (id, Role::Aggregate)), Ok)?;
        if let Some(level) = self.levels_mut().find(|level| level.id == id && earlier.is_none()) {
            level.groupings.push((column, args));
        }
        Ok(self.reference(column))
    }

    /// Groups the rows, and rewrites `outputs` and all else that is evaluated afterwards.
    pub fn apply_groups(
        &mut self,
        input: Node,
        mut groups: Groups,
        outputs: Vec<&mut Expr>,
    ) -> Result<Node> {
        if self.level.is_recursive && !self.level.aggregates.is_empty() {
            return Err(SqlError::new(
                "42P19",
                "aggregate functions are not allowed in a recursive query's recursive term",
            ));
        }
        let early_sets = self.take_sets_of(&mut groups);
        let input = self.expand_sets(input, early_sets)?;
        let mut groupings = Vec::new();
        for (id, args) in &self.level.groupings {
            self.env.check_interrupt()?;
            let keys = args
                .iter()
                .map(|arg| groups.keys.iter().position(|(_, key)| self.is_same(key, arg)))
                .collect::<Option<_>>();
            let message =
                "arguments to GROUPING must be grouping expressions of the associated query level";
            groupings.push(Grouping {
                id: *id,
                keys: keys.ok_or_else(|| SqlError::new(code::GROUPING, message))?,
            });
        }
        let mut calls = std::mem::take(&mut self.level.aggregates);
        let mut windows = std::mem::take(&mut self.level.windows);
        let mut set_calls = std::mem::take(&mut self.level.set_calls);
        let direct = calls
            .iter_mut()
            .filter(|(_, call)| matches!(call.function.body, Body::OrderedSet(_)))
            .flat_map(|(_, call)| &mut call.args);
        let mut exprs: Vec<&mut Expr> = outputs;
        exprs.extend(
            direct
                .chain(windows.inputs_mut())
                .chain(set_calls.iter_mut().flat_map(|call| &mut call.args)),
        );
        exprs.into_iter().try_for_each(|expr| self.regroup(expr, &mut groups, false))?;
        (self.level.windows, self.level.set_calls) = (windows, set_calls);
        let sets = groups.sets.into_iter().map(Vec::from_iter).collect();
        Ok(Node::Aggregate(Box::new(Aggregate {
            input: self.aggregate_inputs(input),
            keys: groups.keys,
            sets,
            calls,
            groupings,
        })))
    }

    /// Takes the set-returning calls on which the keys depend. They are evaluated before grouping.
    fn take_sets_of(&mut self, groups: &mut Groups) -> Vec<FunctionScan> {
        fn note(expr: &Expr, needed: &mut BTreeSet<ColumnId>) {
            expr.walk(&mut |part| {
                needed.extend(if let ExprKind::Column(id) = part.kind { Some(id) } else { None })
            });
        }
        let mut needed = BTreeSet::new();
        groups.keys.iter().for_each(|(_, key)| note(key, &mut needed));
        let is_needed = |call: &FunctionScan, needed: &BTreeSet<_>| {
            call.columns.iter().any(|id| needed.contains(id))
        };
        for call in self.level.set_calls.iter().rev() {
            if is_needed(call, &needed) {
                call.args.iter().for_each(|arg| note(arg, &mut needed));
            }
        }
        let early: Vec<_> =
            self.level.set_calls.extract_if(.., |call| is_needed(call, &needed)).collect();
        groups.expanded = early.iter().flat_map(|call| call.columns.clone()).collect();
        early
    }

    /// Replaces the grouping keys in an expression by their columns, and checks that it reads no
    /// other input. Within a subquery, only keys that are columns are recognised.
    fn regroup(
        &mut self,
        expr: &mut Expr,
        groups: &mut Groups,
        is_in_subquery: bool,
    ) -> Result<()> {
        self.env.check_interrupt()?;
        let may_be_key = !is_in_subquery || matches!(expr.kind, ExprKind::Column(_));
        let keys = groups.keys.iter().enumerate();
        let equal = keys.filter(|(_, (_, key))| may_be_key && self.is_same(key, expr));
        let target = |at: usize| groups.targets.get(at).copied().flatten().unwrap_or(usize::MAX);
        if let Some((_, (id, _))) =
            equal.min_by_key(|(at, _)| target(*at)).filter(|_| !is_constant(expr))
        {
            expr.kind = ExprKind::Column(*id);
            return Ok(());
        }
        match &mut expr.kind {
            ExprKind::Column(id)
                if self.state.column(*id).owner == Some((self.level.id, Role::Input))
                    || groups.expanded.contains(id) =>
            {
                *id = self.dependent_key(*id, groups)?;
            }
            ExprKind::Subquery(subquery) => self.regroup_node(&mut subquery.query.root, groups)?,
            _ => {}
        }
        expr.operands_mut()
            .into_iter()
            .try_for_each(|operand| self.regroup(operand, groups, is_in_subquery))
    }

    fn regroup_node(&mut self, node: &mut Node, groups: &mut Groups) -> Result<()> {
        let (inputs, exprs) = node.parts_mut();
        inputs.into_iter().try_for_each(|input| self.regroup_node(input, groups))?;
        exprs.into_iter().try_for_each(|expr| self.regroup(expr, groups, true))
    }

    /// Adds a column to the keys, if every set has the primary key of its table.
    fn dependent_key(&mut self, id: ColumnId, groups: &mut Groups) -> Result<ColumnId> {
        let is_grouped = |column: &ColumnId| {
            groups.keys.iter().enumerate().any(|(position, (_, key))| {
                matches!(key.kind, ExprKind::Column(own) if own == *column)
                    && groups.sets.iter().all(|set| set.contains(&position))
            })
        };
        let mut ranges = self.level.ranges.iter().filter(|range| {
            range.marker == Some(id) || range.all_columns().any(|(_, own)| *own == id)
        });
        let keyed = ranges.clone().find(|it| !it.key.is_empty() && it.key.iter().all(is_grouped));
        let Some(keyed) = keyed else {
            let name = ranges.next().map(|range| {
                let column =
                    range.all_columns().find(|(_, own)| *own == id).map_or("*", |(name, _)| name);
                format!("{}.{column}", range.name.as_deref().unwrap_or("unnamed_join"))
            });
            let message = format!(
                "column \"{}\" must appear in the GROUP BY clause or be used in an aggregate function",
                name.unwrap_or_default()
            );
            return Err(SqlError::new(code::GROUPING, message));
        };
        let table = keyed.table.as_ref().filter(|_| self.is_statement);
        self.state.dependencies.grouped_keys.extend(table.map(|table| table.schema().oid));
        groups.sets.iter_mut().for_each(|set| set.extend([groups.keys.len()]));
        self.define(self.reference(id), &mut groups.keys)
    }
}
