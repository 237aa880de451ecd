//! `SELECT`: its list, `DISTINCT`, `ORDER BY` and `LIMIT`.

use super::call::sort_key;
use super::coercion::check_equality;
use super::locking::locked;
use super::query::{Relation, Unknowns, filter, project};
use super::scope::Clause;
use super::{Binder, invalid_reference, syntax_error};
use crate::bound::{ColumnId, Expr, Node, Query};
use crate::syntax::ast::{self, ExprKind as Syntax};
use kanjo_sql_types::{Result, SqlError, Type, code};

/// PostgreSQL's limit on the columns of a result.
const TARGETS_MAX: usize = 1_664;

/// An item of the select list, or an expression that only `ORDER BY` or `DISTINCT ON` needs.
pub(super) struct Target {
    /// `None` for the latter.
    pub name: Option<String>,
    pub expr: Expr,
}

/// The clauses that apply to the result of a query, with positions in its targets.
pub(super) struct Ordering<'a> {
    sort: Vec<(usize, &'a ast::OrderItem)>,
    distinct: Option<Vec<usize>>,
}

pub(super) fn check_target_count(count: usize) -> Result<()> {
    if count <= TARGETS_MAX {
        Ok(())
    } else {
        Err(SqlError::new("54011", format!("target lists can have at most {TARGETS_MAX} entries")))
    }
}

impl<'a> Binder<'a> {
    /// Binds a `SELECT` with the final clauses of its query, in the current level.
    pub fn select(
        &mut self,
        select: &'a ast::Select,
        query: &'a ast::Query,
        unknowns: Unknowns,
    ) -> Result<Relation> {
        let mut node = self.sources(None, &select.from)?.unwrap_or_else(Node::unit);
        self.name_windows(&select.windows)?;
        self.level.clause = Clause::Output;
        let mut targets = self.targets(&select.items)?;
        let condition = self.condition(select.condition.as_ref(), Clause::Plain("WHERE"))?;
        let mut having = self.condition(select.having.as_ref(), Clause::Grouped("HAVING"))?;
        let ordering = self.ordering(query, select.distinct.as_deref(), &mut targets)?;
        let groups = self.group_by(select, &mut targets)?;
        let is_grouped = !select.group.is_empty()
            || having.is_some()
            || !self.level.aggregates.is_empty()
            || !self.level.groupings.is_empty();
        if !query.locks.is_empty() {
            self.lock(&mut node, &query.locks, is_grouped || select.distinct.is_some())?;
        }
        self.drop_unused_markers(&mut node);
        node = filter(node, condition);
        if is_grouped {
            let outputs =
                targets.iter_mut().map(|target| &mut target.expr).chain(&mut having).collect();
            node = filter(self.apply_groups(node, groups, outputs)?, having);
        }
        node = self.apply_windows(node)?;
        self.finish(node, targets, ordering, query, unknowns)
    }

    /// Binds a select list or `RETURNING`.
    pub fn targets(&mut self, items: &'a [ast::SelectItem]) -> Result<Vec<Target>> {
        let mut targets = Vec::with_capacity(items.len());
        for ast::SelectItem { expr: text, alias } in items {
            if let Some(columns) = self.expansion(text)? {
                targets.extend(
                    columns.into_iter().map(|(name, expr)| Target { name: Some(name), expr }),
                );
            } else {
                let expr = self.expr(text)?;
                targets.push(Target {
                    name: Some(alias.clone().unwrap_or_else(|| self.column_name(text))),
                    expr,
                });
            }
            check_target_count(targets.len())?;
        }
        Ok(targets)
    }

    /// Returns the name that PostgreSQL gives to the column of a bound expression.
    pub fn column_name(&self, expr: &ast::Expr) -> String {
        self.implied_name(expr).map_or("?column?", |(name, _)| name).to_owned()
    }

    /// Returns a name, and whether it prevails over that of a cast or `CASE` around it.
    fn implied_name<'e>(&'e self, expr: &'e ast::Expr) -> Option<(&'e str, bool)> {
        let strong = |inner: Option<&'e ast::Expr>| {
            self.implied_name(inner?).filter(|(_, is_strong)| *is_strong)
        };
        let name = match &expr.kind {
            Syntax::Name(parts) | Syntax::Star(parts) => parts.last()?,
            Syntax::Field(_, name) => name.as_ref()?,
            Syntax::Element(inner, _)
            | Syntax::Slice { array: inner, .. }
            | Syntax::Collate(inner, _) => return self.implied_name(inner),
            Syntax::Cast(inner, ty) => return strong(Some(inner)).or(Some((&ty.name.name, false))),
            Syntax::Case { otherwise, .. } => {
                return strong(otherwise.as_deref()).or(Some(("case", false)));
            }
            Syntax::Call(call) => &call.name.name,
            Syntax::Subquery(query) => self.subquery_names.get(&std::ptr::from_ref(&**query))?,
            Syntax::Special(special, _) => special.keyword(),
            Syntax::Keyword(keyword, _) => keyword,
            Syntax::Array(_) | Syntax::ArraySubquery(_) => "array",
            Syntax::Row(_) => "row",
            Syntax::Exists(_) => "exists",
            _ => return None,
        };
        Some((name, true))
    }

    /// Finds the output column that an item of a clause refers to by name or number.
    pub fn find_target(
        &self,
        item: &ast::Expr,
        targets: &[Target],
        clause: &str,
    ) -> Result<Option<usize>> {
        match &item.kind {
            Syntax::Name(parts) if parts.len() == 1 => {
                let mut named = targets
                    .iter()
                    .enumerate()
                    .filter(|(_, target)| target.name.as_ref() == parts.first());
                let Some((position, first)) = named.next() else { return Ok(None) };
                match named.all(|(_, other)| self.is_same(&first.expr, &other.expr)) {
                    true => Ok(Some(position)),
                    false => Err(SqlError::new(
                        code::AMBIGUOUS,
                        format!("{clause} \"{}\" is ambiguous", parts.concat()),
                    )),
                }
            }
            Syntax::Number(digits) if digits.parse::<i32>().is_ok() => {
                let position =
                    digits.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
                let position = position.filter(|position| {
                    targets.get(*position).is_some_and(|target| target.name.is_some())
                });
                position.map(Some).ok_or_else(|| {
                    invalid_reference(format!("{clause} position {digits} is not in select list"))
                })
            }
            Syntax::Number(_) | Syntax::String(_) | Syntax::Null | Syntax::Bool(_) => {
                Err(syntax_error(format!("non-integer constant in {clause}")))
            }
            _ => Ok(None),
        }
    }

    /// Returns the target for an item of `ORDER BY` or `DISTINCT ON`, which is added if need be.
    fn sort_target(
        &mut self,
        item: &'a ast::Expr,
        targets: &mut Vec<Target>,
        clause: &str,
    ) -> Result<usize> {
        if let Some(position) =
            self.find_target(item, targets, clause).map_err(|error| item.position.locate(error))?
        {
            return Ok(position);
        }
        let expr = self.expr(item)?;
        let position = targets
            .iter()
            .position(|target| self.is_same(&target.expr, &expr))
            .unwrap_or(targets.len());
        if position == targets.len() {
            targets.push(Target { name: None, expr });
        }
        check_target_count(targets.len()).map(|()| position)
    }

    /// Binds `ORDER BY` and `DISTINCT`.
    pub fn ordering(
        &mut self,
        query: &'a ast::Query,
        distinct: Option<&'a [ast::Expr]>,
        targets: &mut Vec<Target>,
    ) -> Result<Ordering<'a>> {
        let mut sort: Vec<(usize, _)> = Vec::new();
        for item in &query.order {
            let position = self.sort_target(&item.expr, targets, "ORDER BY")?;
            if !sort.iter().any(|(earlier, _)| *earlier == position) {
                sort.push((position, item));
            }
        }
        let distinct = match distinct {
            None => None,
            Some([]) if targets.iter().any(|target| target.name.is_none()) => {
                return Err(invalid_reference(
                    "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
                ));
            }
            Some([]) => Some((0..targets.len()).collect()),
            Some(items) => {
                let keys = items
                    .iter()
                    .map(|item| self.sort_target(item, targets, "DISTINCT ON"))
                    .collect::<Result<Vec<_>>>()?;
                let leading: Vec<_> = sort
                    .iter()
                    .map(|(position, _)| *position)
                    .take_while(|position| keys.contains(position))
                    .collect();
                if leading.len() < sort.len() && !keys.iter().all(|key| leading.contains(key)) {
                    return Err(invalid_reference(
                        "SELECT DISTINCT ON expressions must match initial ORDER BY expressions",
                    ));
                }
                Some(keys)
            }
        };
        Ok(Ordering { sort, distinct })
    }

    /// Computes the targets, and applies `ORDER BY`, `DISTINCT` and `LIMIT`.
    pub fn finish(
        &mut self,
        node: Node,
        targets: Vec<Target>,
        ordering: Ordering<'a>,
        query: &'a ast::Query,
        unknowns: Unknowns,
    ) -> Result<Relation> {
        let Ordering { sort, distinct } = ordering;
        let set_calls = std::mem::take(&mut self.level.set_calls);
        let node = self.expand_sets(node, set_calls)?;
        let (mut computed, mut names) = (Vec::with_capacity(targets.len()), Vec::new());
        for (position, Target { name, expr }) in targets.into_iter().enumerate() {
            let is_compared = || {
                sort.iter().any(|(key, _)| *key == position)
                    || distinct.iter().any(|keys| keys.contains(&position))
            };
            let expr = if unknowns == Unknowns::AsText || is_compared() {
                self.known(expr)?
            } else {
                expr
            };
            self.define(expr, &mut computed)?;
            names.extend(name);
        }
        let mut columns: Vec<ColumnId> = computed.iter().map(|(id, _)| *id).collect();
        let key = |position: usize| {
            columns
                .get(position)
                .map(|id| self.reference(*id))
                .ok_or_else(|| SqlError::internal("a sort key has no column"))
        };
        let keys = sort
            .iter()
            .map(|(position, item)| sort_key(key(*position)?, item))
            .collect::<Result<Vec<_>>>()?;
        let ties = keys.iter().filter(|_| query.with_ties).map(|key| key.expr.clone()).collect();
        let mut root = project(node, computed);
        if !keys.is_empty() {
            root = Node::Sort { input: root.into(), keys };
        }
        if let Some(positions) = distinct {
            let keys = positions.into_iter().map(key).collect::<Result<Vec<_>>>()?;
            keys.iter().try_for_each(|key| check_equality(key.ty))?;
            root = Node::Distinct { input: root.into(), keys };
        }
        root = locked(root, std::mem::take(&mut self.level.locked));
        if query.offset.is_some() || query.limit.is_some() {
            let mut bound = |text: &'a Option<ast::Expr>, clause| {
                let bound = text.as_ref().map(|text| {
                    self.row_independent(text, clause)
                        .and_then(|value| self.require(value, Type::INT8, clause))
                });
                bound.transpose()
            };
            root = Node::Limit {
                input: root.into(),
                offset: bound(&query.offset, "OFFSET")?,
                count: bound(&query.limit, "LIMIT")?,
                ties,
            };
        }
        columns.truncate(names.len());
        Ok(Relation { query: Query { root, columns }, names })
    }

    /// Binds an expression that is evaluated once for the whole query.
    pub fn row_independent(&mut self, text: &'a ast::Expr, clause: &'static str) -> Result<Expr> {
        let expr = self.in_clause(Clause::Plain(clause), |binder| binder.expr(text))?;
        match self.refers_to(&expr, |_| true) {
            true => Err(text.position.locate(invalid_reference(format!(
                "argument of {clause} must not contain variables"
            )))),
            false => Ok(expr),
        }
    }
}
