//! Plans each kind of operator, and passes predicates and orders down where that keeps the result.

use super::join::Split;
use super::log::presorted_keys;
use super::operator::{
    AdaptiveLookup, Aggregate, Distinct, Functions, Limit, Lock, Lookup, Modify, Operator, Project,
    Query, Recursive, SetOperation, Sort, Values, Window, With,
};
use super::predicate::{Predicate, Substitution, aliases, column_of, filter};
use super::rewrite::take;
use super::usage::SUBQUERY_COST;
use super::{ColumnSet, Limited, OrderKey, Planned, Planner, Request};
use crate::bound::{self, ColumnId, Cte, Expr, ExprKind, Node, SetOperator, SortKey};
use crate::catalog::LockWait;
use kanjo_sql_types::{Result, SqlError, Type};
use std::sync::Arc;

impl Request {
    /// Returns the request for an input whose order and number of rows an operator keeps. The
    /// predicates that remain are applied above it.
    fn pass(&mut self, predicates: Vec<Predicate>) -> Self {
        let limit = self
            .limit
            .map(|limit| if self.predicates.is_empty() { limit } else { Limited::INDIRECTLY });
        Self { predicates, order: std::mem::take(&mut self.order), limit }
    }
}

fn project(input: Operator, columns: Vec<(ColumnId, Expr)>) -> Operator {
    if columns.is_empty() { input } else { Project { input, columns }.into() }
}

impl Planner<'_> {
    /// Plans a tree.
    pub(super) fn plan(&mut self, node: Node, request: Request) -> Result<Planned> {
        match node {
            Node::Filter { .. } | Node::Join { .. } => self.join_group(node, request),
            node => self.relation(node, request),
        }
    }

    pub(super) fn plan_query(
        &mut self,
        query: bound::Query,
        predicates: Vec<Predicate>,
    ) -> Result<Query> {
        self.needed.extend(&query.columns);
        Ok(Query {
            root: self.plan(query.root, predicates.into())?.operator,
            columns: query.columns,
        })
    }

    /// Plans a member of a join group. Each method takes from the request the predicates that it
    /// applies, and marks the others as needed before it plans an input.
    pub(super) fn relation(&mut self, node: Node, mut request: Request) -> Result<Planned> {
        self.env.check_interrupt()?;
        let planned = match node {
            Node::Scan { .. } | Node::CteScan { .. } => return self.stored_rows(node, request),
            Node::Filter { .. } => return self.join_group(node, request),
            Node::With { ctes, body } => return self.with(ctes, *body, request),
            Node::Sort { input, keys } => return self.sort(*input, keys, request),
            Node::Lock { input, tables } => return self.lock(*input, tables, request),
            Node::Barrier(input) => {
                let safe =
                    request.predicates.extract_if(.., |it| self.is_leakproof(&it.expr)).collect();
                self.need(&request.predicates);
                self.plan(*input, request.pass(safe))?
            }
            Node::Project { input, columns } => self.project(*input, columns, &mut request)?,
            Node::Aggregate(spec) => self.aggregate(*spec, &mut request.predicates)?.into(),
            Node::Window(spec) => self.window(*spec, &mut request.predicates)?.into(),
            Node::Distinct { input, keys } => {
                self.distinct(*input, keys, &mut request.predicates)?.into()
            }
            Node::SetOperation { operator, is_all, inputs, columns } => self
                .set_operation(operator, is_all, inputs, columns, &mut request.predicates)?
                .into(),
            node => {
                self.need(&request.predicates);
                self.opaque(node)?.into()
            }
        };
        Ok(Planned { operator: filter(planned.operator, request.predicates), ..planned })
    }

    /// Plans an operator that no predicate passes.
    fn opaque(&mut self, mut node: Node) -> Result<Operator> {
        if let Node::Join { left, right, condition, .. } = node {
            return self.full_join(*left, *right, condition);
        }
        self.lower_own(&mut node)?;
        Ok(match node {
            Node::Values { rows, columns } => Values { rows, columns }.into(),
            Node::Functions { calls, ordinality } => Functions { calls, ordinality }.into(),
            Node::WorkTable { cte, columns } => Operator::WorkTable(cte, columns.into()),
            Node::Limit { input, offset, count, ties } => {
                let total = self.new_column();
                let limit = count.as_ref().map(|_| Limited { total: Some(total) });
                let input = self.plan(*input, Request { limit, ..Request::default() })?.operator;
                Limit { input, offset, count, ties, total }.into()
            }
            Node::Recursive { cte, initial, step, is_all, columns } => {
                let (initial, step) =
                    (self.plan_query(*initial, Vec::new())?, self.plan_query(*step, Vec::new())?);
                Recursive {
                    cte,
                    generation: self.generation(cte, true),
                    initial,
                    step,
                    is_all,
                    columns,
                }
                .into()
            }
            Node::Modify(mut spec) => {
                let rows = spec.actions.iter().flat_map(|(_, action)| action.rows());
                self.needed.extend(rows.flat_map(|row| &row.columns).chain(&spec.old));
                let input = self.plan(take(&mut spec.input), Request::default())?.operator;
                Modify { input, spec: *spec }.into()
            }
            _ => return Err(SqlError::internal("an operator has no plan")),
        })
    }

    /// Plans a scan of a table or common table expression. An equality with an outer column that no
    /// index serves is answered from a hash table, because a subquery may run for many rows.
    fn stored_rows(&mut self, node: Node, mut request: Request) -> Result<Planned> {
        let usage = self.usage_of_node(&node);
        let choose = |planner: &Self, request: &Request| {
            planner.access(
                &node,
                &request.predicates.iter().collect::<Vec<_>>(),
                &request.order,
                request.limit.is_some(),
            )
        };
        let mut access = choose(self, &request);
        let is_narrow =
            access.as_ref().is_some_and(|it| it.has_correlated_prefix || it.is_single_row());
        let is_key = |it: &Predicate| {
            !it.columns.is_subset(&usage.defined)
                && self.hash_key(&it.expr, &usage.defined).is_some()
        };
        let has_key = request.predicates.iter().any(is_key);
        let (mut lookup, mut indexed) = (None, None);
        if let Node::Scan { table, columns } = &node
            && is_narrow
            && has_key
            && !table.schema().log_order.is_empty()
            && let Some(access) = access.take_if(|it| !it.path.is_ordered)
        {
            indexed =
                Some((Arc::clone(table), columns.clone(), access, request.predicates.clone()));
        }
        if has_key && (!is_narrow || indexed.is_some()) {
            let Split { mut local, keys, probes, mut rest } =
                self.split(request.predicates, &usage.defined);
            // A condition that can fail must see only the rows with the right key.
            rest.extend(local.extract_if(.., |it| !self.is_leakproof(&it.expr)));
            self.need(&rest);
            let saved = self.needed_of(&usage.defined);
            keys.iter().for_each(|key| self.needed.extend(self.usage(key).free));
            request = local.into();
            access = choose(self, &request);
            lookup = Some((keys, probes, saved, rest));
        }
        let planned = match node {
            Node::Scan { table, columns } => self.scan(table, columns, access, request),
            Node::CteScan { cte, columns } => {
                filter(Operator::CteScan(cte, columns.into()), request.predicates).into()
            }
            _ => return Err(SqlError::internal("an operator is not a scan")),
        };
        let Some((keys, probes, saved, rest)) = lookup else { return Ok(planned) };
        let cache = self.new_cache(&usage.free);
        let lookup = Arc::new(Lookup {
            input: planned.operator,
            keys,
            probes,
            saved,
            cache,
            is_optional: true,
        });
        let hashed = filter(Operator::Lookup(Arc::clone(&lookup)), rest);
        let Some((table, columns, access, predicates)) = indexed else { return Ok(hashed.into()) };
        let indexed =
            self.scan(Arc::clone(&table), columns, Some(access), predicates.into()).operator;
        Ok(Operator::from(AdaptiveLookup { table, indexed, hashed, lookup }).into())
    }

    fn project(
        &mut self,
        input: Node,
        columns: Vec<(ColumnId, Expr)>,
        request: &mut Request,
    ) -> Result<Planned> {
        let (own, aliases): (ColumnSet, _) =
            (columns.iter().map(|(id, _)| *id).collect(), aliases(columns.iter()));
        let pushed = self.push_down(&mut request.predicates, &aliases, &own);
        self.need(&request.predicates);
        let mut below = request.pass(pushed);
        for key in &mut below.order {
            key.column = aliases.get(&key.column).and_then(column_of).unwrap_or(key.column);
        }
        let columns = self.definitions(columns)?;
        let planned = self.plan(input, below)?;
        Ok(Planned { operator: project(planned.operator, columns), ..planned })
    }

    /// Lowers the definitions that are needed or volatile, and drops the others.
    fn definitions(&mut self, columns: Vec<(ColumnId, Expr)>) -> Result<Vec<(ColumnId, Expr)>> {
        let mut is_read = ColumnSet::new();
        let mut kept = Vec::new();
        for (id, expr) in columns.into_iter().rev() {
            let usage = self.usage(&expr);
            if usage.is_volatile || self.needed.contains(&id) || is_read.contains(&id) {
                is_read.extend(usage.free);
                kept.push((id, expr));
            }
        }
        kept.reverse();
        kept.iter_mut().try_for_each(|(_, expr)| self.lower_needed(expr))?;
        Ok(kept)
    }

    fn sort(
        &mut self,
        mut input: Node,
        mut keys: Vec<SortKey>,
        request: Request,
    ) -> Result<Planned> {
        let limit = request.limit;
        let mut postponed = Vec::new();
        if let Node::Project { columns, .. } = &mut input {
            // As in PostgreSQL, volatile items of the select list, and costly ones under a limit,
            // are evaluated after the sort.
            let mut early: ColumnSet =
                keys.iter().flat_map(|key| self.usage(&key.expr).free).collect();
            early.extend(request.predicates.iter().flat_map(|predicate| &predicate.columns));
            for (id, expr) in std::mem::take(columns).into_iter().rev() {
                let usage = self.usage(&expr);
                if !early.contains(&id)
                    && (usage.is_volatile || limit.is_some() && usage.cost >= SUBQUERY_COST)
                {
                    postponed.push((id, expr));
                } else {
                    early.extend(usage.free);
                    columns.push((id, expr));
                }
            }
            columns.reverse();
            postponed.reverse();
        }
        let postponed = self.definitions(postponed)?;
        let saved = self.needed_of(&self.usage_of_node(&input).defined);
        keys.iter_mut().try_for_each(|key| self.lower_needed(&mut key.expr))?;
        let order = keys.iter().map(|SortKey { expr, is_descending, nulls_first }| {
            Some(OrderKey {
                column: column_of(expr)?,
                is_descending: *is_descending,
                nulls_first: *nulls_first,
            })
        });
        let mut order: Vec<_> = order.map_while(|key| key).collect();
        // Under a limit, the first keys suffice to end the reading of a log early.
        match presorted_keys(&input, &order) {
            count @ 1.. if limit.is_some() => order.truncate(count),
            _ if order.len() < keys.len() => order.clear(),
            _ => {}
        }
        let requested = order.len();
        let below = Request {
            predicates: request.predicates,
            order,
            limit: limit.map(|_| Limited::INDIRECTLY),
        };
        let Planned { operator: input, is_ordered } = self.plan(input, below)?;
        let limit = limit.and_then(|limit| limit.total);
        let presorted = if is_ordered { requested } else { 0 };
        let sorted = match is_ordered && presorted == keys.len() {
            true => input,
            false => Sort { input, keys, saved, limit, presorted }.into(),
        };
        Ok(project(sorted, postponed).into())
    }

    /// Plans row locks. As in PostgreSQL, the predicates pass them, so that fewer rows are locked.
    fn lock(
        &mut self,
        input: Node,
        tables: Vec<bound::LockedTable>,
        mut request: Request,
    ) -> Result<Planned> {
        self.needed.extend(tables.iter().flat_map(|table| &table.key));
        if tables.iter().any(|table| table.lock.wait == LockWait::SkipLocked) {
            request.limit = request.limit.map(|_| Limited::INDIRECTLY);
        }
        let Planned { operator: input, is_ordered } = self.plan(input, request)?;
        Ok(Planned { operator: Lock { input, tables }.into(), is_ordered })
    }

    /// Removes the predicates that read no columns of an input other than the `keys`, and so keep
    /// or drop whole groups, and marks the others as needed.
    fn on_keys(
        &mut self,
        predicates: &mut Vec<Predicate>,
        mut columns: ColumnSet,
        keys: &[Expr],
    ) -> Vec<Predicate> {
        keys.iter().filter_map(column_of).for_each(|key| _ = columns.remove(&key));
        let pushed = predicates.extract_if(.., |it| it.columns.is_disjoint(&columns)).collect();
        self.need(predicates);
        pushed
    }

    fn distinct(
        &mut self,
        input: Node,
        mut keys: Vec<Expr>,
        predicates: &mut Vec<Predicate>,
    ) -> Result<Operator> {
        let pushed = self.on_keys(predicates, self.usage_of_node(&input).defined, &keys);
        keys.iter_mut().try_for_each(|key| self.lower_needed(key))?;
        Ok(Distinct { input: self.plan(input, pushed.into())?.operator, keys }.into())
    }

    fn window(
        &mut self,
        mut spec: bound::Window,
        predicates: &mut Vec<Predicate>,
    ) -> Result<Operator> {
        let input = take(&mut spec.input);
        let columns = self.usage_of_node(&input).defined;
        let all = columns.iter().copied().chain(spec.calls.iter().map(|call| call.id)).collect();
        let pushed = self.on_keys(predicates, all, &spec.partition);
        spec.calls.retain(|call| self.needed.contains(&call.id));
        if spec.calls.is_empty() {
            return Ok(self.plan(input, pushed.into())?.operator);
        }
        let mut node = Node::Window(Box::new(spec));
        self.lower_own(&mut node)?;
        let Node::Window(spec) = node else {
            return Err(SqlError::internal("a window has changed its kind"));
        };
        let partition = spec.partition.iter().map(|expr| SortKey {
            expr: expr.clone(),
            is_descending: false,
            nulls_first: false,
        });
        let (keys, saved) =
            (partition.chain(spec.order.iter().cloned()).collect(), self.needed_of(&columns));
        Ok(Window { input: self.plan(input, pushed.into())?.operator, spec: *spec, keys, saved }
            .into())
    }

    fn aggregate(
        &mut self,
        mut spec: bound::Aggregate,
        predicates: &mut Vec<Predicate>,
    ) -> Result<Operator> {
        let input = take(&mut spec.input);
        let results =
            spec.calls.iter().map(|(id, _)| *id).chain(spec.groupings.iter().map(|it| it.id));
        let own: ColumnSet = spec.keys.iter().map(|(id, _)| *id).chain(results).collect();
        let mut request = Request::default();
        if spec.sets.iter().all(|set| !set.is_empty()) {
            let common = spec
                .keys
                .iter()
                .enumerate()
                .filter(|(at, _)| spec.sets.iter().all(|set| set.contains(at)));
            request.predicates =
                self.push_down(predicates, &aliases(common.map(|(_, key)| key)), &own);
        }
        self.need(predicates);
        spec.calls.retain(|(id, call)| {
            self.needed.contains(id) || call.args.iter().any(|arg| self.usage(arg).is_volatile)
        });
        let mut node = Node::Aggregate(Box::new(spec));
        self.lower_own(&mut node)?;
        let Node::Aggregate(spec) = node else {
            return Err(SqlError::internal("an aggregate has changed its kind"));
        };
        let total = self.new_column();
        if let Some((key, value)) = extreme(&spec) {
            let operand = Box::new(value.clone());
            let is_known = Expr::new(ExprKind::IsNull { operand, is_negated: true }, Type::BOOL);
            request.predicates.push(self.predicate(is_known));
            (request.order, request.limit) = (vec![key], Some(Limited::INDIRECTLY));
        }
        let Planned { operator: mut input, is_ordered } = self.plan(input, request)?;
        if is_ordered {
            input = Limit {
                input,
                offset: None,
                count: Some(Expr::constant(1, Type::INT8)),
                ties: Vec::new(),
                total,
            }
            .into();
        }
        Ok(Aggregate { input, spec: *spec }.into())
    }

    fn set_operation(
        &mut self,
        operator: SetOperator,
        is_all: bool,
        inputs: Vec<bound::Query>,
        mut columns: Vec<ColumnId>,
        predicates: &mut Vec<Predicate>,
    ) -> Result<Operator> {
        let own: ColumnSet = columns.iter().copied().collect();
        let mut copied: Vec<Predicate> = predicates
            .extract_if(.., |it| {
                let left = self.copies_size_left.checked_sub(it.size.saturating_mul(inputs.len()));
                left.map(|left| self.copies_size_left = left).is_some()
            })
            .collect();
        let mut pushed = Vec::new();
        for input in &inputs {
            let sources = input.columns.iter().map(|id| Expr::column(*id, Type::UNKNOWN));
            let renamed: Substitution = columns.iter().copied().zip(sources).collect();
            // The predicates that the first input rejects are rejected by all.
            predicates
                .extend(copied.extract_if(.., |it| self.translate(it, &renamed, &own).is_none()));
            pushed.push(self.push_down(&mut copied.clone(), &renamed, &own));
        }
        self.need(predicates);
        let is_kept = |id| operator != SetOperator::Union || !is_all || self.needed.contains(id);
        let is_kept: Vec<bool> = columns.iter().map(is_kept).collect();
        let prune = |columns: &mut Vec<ColumnId>| {
            let mut is_kept = is_kept.iter();
            columns.retain(|_| is_kept.next() == Some(&true));
        };
        prune(&mut columns);
        let inputs = inputs.into_iter().zip(pushed).map(|(mut input, pushed)| {
            prune(&mut input.columns);
            self.plan_query(input, pushed)
        });
        Ok(SetOperation { operator, is_all, inputs: inputs.collect::<Result<_>>()?, columns }
            .into())
    }

    fn with(&mut self, definitions: Vec<Cte>, body: Node, request: Request) -> Result<Planned> {
        let mut ctes = Vec::new();
        for Cte { id, query, writes, .. } in definitions {
            let rows = self.estimate(&query.root);
            self.cte_rows.insert(id, rows);
            self.writing_ctes.extend(writes.then_some(id));
            ctes.push((id, self.generation(id, false), self.plan_query(query, Vec::new())?));
        }
        let Planned { operator: body, is_ordered } = self.plan(body, request)?;
        Ok(Planned { operator: With { ctes, body }.into(), is_ordered })
    }
}

/// Recognises a lone `min` or `max` of a column, which is the first value in an order.
fn extreme(spec: &bound::Aggregate) -> Option<(OrderKey, &Expr)> {
    let ([], [_], [(_, call)]) =
        (spec.keys.as_slice(), spec.sets.as_slice(), spec.calls.as_slice())
    else {
        return None;
    };
    let [value] = call.args.as_slice() else { return None };
    let is_descending = call.function.name == "max";
    let key = OrderKey { column: column_of(value)?, is_descending, nulls_first: is_descending };
    ((is_descending || call.function.name == "min") && call.filter.is_none())
        .then_some((key, value))
}
