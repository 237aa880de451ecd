//! Plans a tree of filters and joins as one group of relations.
//!
//! The group starts with the relation that has the fewest rows, and then adds the connected
//! relation that multiplies them least. Each is read through an index if one serves its join
//! condition, because that needs no memory and narrows the read set, and otherwise through a hash
//! table. The right side of a left join is one relation, which waits for those that it refers to.

#![allow(clippy::float_arithmetic, reason = "estimates do not affect results")]

use super::access::{Access, is_indexed};
use super::estimate::selectivity;
use super::operator::{FullJoin, Join, Lookup, Operator};
use super::predicate::{Predicate, column_of, filter, gate, in_order, is_equality, rejects_nulls};
use super::usage::Usage;
use super::{ColumnSet, Limited, Planned, Planner, Request};
use crate::bound::{ColumnId, Expr, JoinKind, Node};
use kanjo_sql_types::{Result, SqlError};

/// From this many probes on, a hash table of a small table is faster than its index.
const MANY_ROWS: f64 = 1_000.0;
/// Up to this many rows, a relation has been filtered or is a short list.
const FEW_ROWS: f64 = 50.0;
/// A table up to this size is small.
const SMALL_TABLE_ROWS_MAX: f64 = 100_000.0;

/// A member of a join group.
struct Relation {
    node: Node,
    usage: Usage,
    /// The conditions of `ON`, if it is the right side of a left join.
    on: Option<Vec<Predicate>>,
    /// The columns of the relations that must precede it.
    after: ColumnSet,
    /// The estimated size without predicates.
    rows: f64,
}

#[derive(Default)]
struct Group {
    /// The relations that are not joined yet.
    relations: Vec<Relation>,
    /// The conditions of `WHERE` and of inner joins that are not applied yet.
    predicates: Vec<Predicate>,
    /// The columns of all relations, and of those that are not joined yet.
    columns: ColumnSet,
    waiting: ColumnSet,
    /// The estimated size of the smallest relation that is joined.
    smallest: f64,
}

/// A relation in its place in the join order.
struct Step {
    relation: Relation,
    /// The conditions that decide whether one of its rows matches.
    conditions: Vec<Predicate>,
    /// The conditions on the result of a left join.
    filters: Vec<Predicate>,
    /// The estimated number of matches for each row of the earlier steps.
    fanout: f64,
}

/// Conditions on a relation, by what they read.
pub(super) struct Split {
    /// Those that read only the relation.
    pub local: Vec<Predicate>,
    /// The sides of equalities between the relation and other columns.
    pub keys: Vec<Expr>,
    pub probes: Vec<Expr>,
    pub rest: Vec<Predicate>,
}

/// The relations that are already joined.
struct Earlier<'a> {
    /// Their estimated size.
    rows: f64,
    /// Their needed columns.
    saved: &'a [ColumnId],
    /// The outer columns on which they depend.
    outer: &'a ColumnSet,
    /// Whether they can be run twice.
    is_repeatable: bool,
}

impl Group {
    /// Returns whether a predicate can be applied as soon as a relation is joined.
    fn is_ready(&self, predicate: &Predicate, relation: &Relation) -> bool {
        predicate
            .columns
            .iter()
            .all(|id| !self.waiting.contains(id) || relation.usage.defined.contains(id))
    }

    fn conditions<'g>(&'g self, relation: &'g Relation) -> Vec<&'g Predicate> {
        let ready =
            |predicate: &&Predicate| !predicate.is_volatile && self.is_ready(predicate, relation);
        relation.on.as_ref().unwrap_or(&self.predicates).iter().filter(ready).collect()
    }

    /// Returns whether some of the columns belong to relations that are joined.
    fn reads_joined(&self, columns: &ColumnSet) -> bool {
        columns.iter().any(|id| self.columns.contains(id) && !self.waiting.contains(id))
    }
}

impl Planner<'_> {
    /// Plans a filter or a join.
    pub(super) fn join_group(&mut self, node: Node, mut request: Request) -> Result<Planned> {
        let mut group = Group {
            predicates: std::mem::take(&mut request.predicates),
            smallest: f64::MAX,
            ..Group::default()
        };
        request.limit = request.limit.map(|_| Limited::INDIRECTLY);
        self.flatten(node, &mut group)?;
        group.waiting.clone_from(&group.columns);
        let volatile: Vec<_> = group.predicates.extract_if(.., |it| it.is_volatile).collect();
        let gates: Vec<_> =
            group.predicates.extract_if(.., |it| it.columns.is_disjoint(&group.columns)).collect();
        self.need(&volatile);
        let planned = if group.relations.len() == 1 {
            let node = group.relations.remove(0).node;
            self.relation(node, Request { predicates: group.predicates, ..request })?
        } else {
            let steps = self.join_order(&mut group, &request)?;
            self.join_steps(steps, &group.columns, request)?
        };
        self.need(&gates);
        Ok(Planned { operator: gate(filter(planned.operator, volatile), gates), ..planned })
    }

    /// Adds the relations and conditions of a tree to a group.
    fn flatten(&mut self, node: Node, group: &mut Group) -> Result<()> {
        self.env.check_interrupt()?;
        let (kind, left, right, condition) = match node {
            Node::Filter { input, condition } => {
                group.predicates.splice(..0, self.predicates(Some(condition))?);
                return self.flatten(*input, group);
            }
            Node::Join { kind, left, right, condition } => (kind, left, right, condition),
            node => {
                self.add_relation(node, None, group);
                return Ok(());
            }
        };
        // An outer join pads no side whose NULLs the conditions above it reject.
        let is_padded = |side: &Node, padding| {
            (kind == padding || kind == JoinKind::Full) && {
                let columns = self.usage_of_node(side).defined;
                !group.predicates.iter().any(|predicate| rejects_nulls(&predicate.expr, &columns))
            }
        };
        let (preserved, padded) =
            match (is_padded(&left, JoinKind::Right), is_padded(&right, JoinKind::Left)) {
                (false, true) => (left, right),
                (true, false) => (right, left),
                (true, true) => {
                    self.add_relation(Node::Join { kind, left, right, condition }, None, group);
                    return Ok(());
                }
                (false, false) => {
                    let keeps_order =
                        condition.is_none() && matches!(*right, Node::Functions { .. });
                    group.predicates.splice(..0, self.predicates(condition)?);
                    let first = group.relations.len();
                    self.flatten(*left, group)?;
                    let earlier = group.relations.iter().skip(first).filter(|_| keeps_order);
                    let earlier: ColumnSet =
                        earlier.flat_map(|relation| &relation.usage.defined).copied().collect();
                    self.flatten(*right, group)?;
                    group
                        .relations
                        .last_mut()
                        .into_iter()
                        .for_each(|last| last.after.extend(&earlier));
                    return Ok(());
                }
            };
        let on = self.predicates(condition)?;
        self.flatten(*preserved, group)?;
        self.add_relation(*padded, Some(on), group);
        Ok(())
    }

    fn add_relation(&self, node: Node, on: Option<Vec<Predicate>>, group: &mut Group) {
        let usage = self.usage_of_node(&node);
        let referenced =
            on.iter().flatten().flat_map(|predicate| &predicate.columns).chain(&usage.free);
        let after = referenced.filter(|id| !usage.defined.contains(id)).copied().collect();
        group.columns.extend(&usage.defined);
        group.relations.push(Relation { node, usage, on, after, rows: 0.0 });
    }

    fn join_order(&mut self, group: &mut Group, request: &Request) -> Result<Vec<Step>> {
        let derived = self.propagate(&group.predicates, &group.predicates, &group.columns)?;
        group.predicates.extend(derived);
        for relation in &mut group.relations {
            relation.rows = self.estimate(&relation.node);
            if let Some(on) = &mut relation.on {
                let derived = self.propagate(on, &group.predicates, &group.columns)?;
                on.extend(
                    derived
                        .into_iter()
                        .filter(|it| !it.columns.is_disjoint(&relation.usage.defined)),
                );
            }
        }
        let mut steps: Vec<Step> = Vec::new();
        while !group.relations.is_empty() {
            let mut best: Option<(usize, (bool, f64))> = None;
            for (at, relation) in group.relations.iter().enumerate() {
                self.env.check_interrupt()?;
                if !relation.after.is_disjoint(&group.waiting)
                    || steps.is_empty() && relation.on.is_some()
                {
                    continue;
                }
                let conditions = group.conditions(relation);
                let is_preferred = match steps.is_empty() {
                    true => self.yields_first_rows(group, relation, request),
                    false => {
                        group.reads_joined(&relation.after)
                            || conditions.iter().any(|it| group.reads_joined(&it.columns))
                    }
                };
                let rank = (!is_preferred, self.fanout(group, relation, &conditions));
                if best.is_none_or(|(_, best)| rank < best) {
                    best = Some((at, rank));
                }
            }
            let (at, (_, fanout)) = best
                .ok_or_else(|| SqlError::internal("the relations of a join wait for each other"))?;
            let mut relation = group.relations.remove(at);
            group.waiting.retain(|id| !relation.usage.defined.contains(id));
            group.smallest = group.smallest.min(relation.rows);
            let ready = group
                .predicates
                .extract_if(.., |it| it.columns.is_disjoint(&group.waiting))
                .collect();
            let (conditions, filters) = match &mut relation.on {
                Some(on) => (std::mem::take(on), ready),
                None => (ready, Vec::new()),
            };
            steps.push(Step { relation, conditions, filters, fanout });
        }
        Ok(steps)
    }

    /// Returns whether starting with a relation answers `ORDER BY … LIMIT` without reading all
    /// rows.
    fn yields_first_rows(&self, group: &Group, relation: &Relation, request: &Request) -> bool {
        let is_filtered = |other: &Relation| {
            other.on.is_none()
                && !std::ptr::eq(other, relation)
                && !group.conditions(other).is_empty()
        };
        let is_first = |access: Access| {
            access.path.is_ordered
                && (access.has_constant_keys || !group.relations.iter().any(is_filtered))
        };
        request.limit.is_some()
            && self
                .access(&relation.node, &group.conditions(relation), &request.order, true)
                .is_some_and(is_first)
    }

    /// Estimates how many rows of a relation match one row of those that are joined.
    fn fanout(&self, group: &Group, relation: &Relation, conditions: &[&Predicate]) -> f64 {
        match self.access(&relation.node, conditions, &[], false) {
            Some(access) if access.is_single_row() => return 1.0,
            Some(access) if access.is_unique || access.has_constant_keys => return 10.0,
            _ => {}
        }
        // An equality usually joins a foreign key with the primary key of the smaller table.
        let share = |it: &&Predicate| match is_equality(&it.expr) && group.reads_joined(&it.columns)
        {
            true => 1.0 / relation.rows.min(group.smallest),
            false => selectivity(&it.expr),
        };
        (relation.rows * conditions.iter().map(share).product::<f64>()).max(relation.rows.min(1.5))
    }

    fn join_steps(
        &mut self,
        steps: Vec<Step>,
        columns: &ColumnSet,
        request: Request,
    ) -> Result<Planned> {
        let mut outer = ColumnSet::new();
        for (at, Step { relation, conditions, filters, .. }) in steps.iter().enumerate() {
            let is_local = |it: &&Predicate| {
                at == 0 || !it.is_volatile && it.columns.is_subset(&relation.usage.defined)
            };
            let joining = conditions.iter().filter(|it| !is_local(it)).chain(filters);
            self.needed.extend(joining.flat_map(|it| &it.columns).chain(&relation.usage.free));
            let read = conditions
                .iter()
                .chain(filters)
                .flat_map(|it| &it.columns)
                .chain(&relation.usage.free);
            outer.extend(read.filter(|id| !columns.contains(id)));
        }
        let mut joined = None;
        let mut saved = Vec::new();
        let mut rows = 1.0;
        let mut request = Some(request);
        let mut is_repeatable = true;
        for step in steps {
            let mut predicates = step.conditions.iter().chain(&step.filters);
            is_repeatable &=
                !step.relation.usage.is_volatile && !predicates.any(|it| it.is_volatile);
            let (own, fanout) = (self.needed_of(&step.relation.usage.defined), step.fanout);
            joined = Some(match (joined, request.take()) {
                (Some(left), _) => {
                    let earlier = Earlier { rows, saved: &saved, outer: &outer, is_repeatable };
                    self.join_step(left, earlier, step)?
                }
                (None, request) => {
                    let Request { order, limit, .. } = request.unwrap_or_default();
                    self.relation(
                        step.relation.node,
                        Request { predicates: step.conditions, order, limit },
                    )?
                }
            });
            saved.extend(own);
            rows *= fanout;
        }
        joined.ok_or_else(|| SqlError::internal("a join has no relations"))
    }

    /// Joins a relation to the earlier ones.
    fn join_step(&mut self, left: Planned, earlier: Earlier<'_>, step: Step) -> Result<Planned> {
        let Earlier { rows: left_rows, saved: left_saved, outer, is_repeatable } = earlier;
        let Step { relation, mut conditions, filters, .. } = step;
        let saved = self.needed_of(&relation.usage.defined);
        let padded = relation.on.is_some().then(|| saved.clone());
        let volatile: Vec<_> = conditions.extract_if(.., |it| it.is_volatile).collect();
        let is_lateral = !relation.usage.free.is_subset(outer);
        // Ordered rows are usually read only up to a limit.
        let probes = if left.is_ordered { 1.0 } else { left_rows };
        let is_pinned = padded.is_some() || left.is_ordered || !relation.after.is_subset(outer);
        let reduction = (is_repeatable && !is_pinned && relation.rows > 2.0 * left_rows)
            .then(|| self.reduction(&relation.node, &conditions, &left.operator, outer))
            .flatten();
        let is_reduced = reduction.is_some();
        let right = if is_lateral
            || !is_reduced && self.is_worth_rescanning(&relation, &conditions, probes)
        {
            self.plan(relation.node, conditions.into())?.operator
        } else {
            let Split { mut local, keys, probes, rest } =
                self.split(conditions, &relation.usage.defined);
            local.extend(reduction);
            let right_rows =
                relation.rows * local.iter().map(|it| selectivity(&it.expr)).product::<f64>();
            let input = self.plan(relation.node, local.into())?.operator;
            if is_reduced || !is_pinned && right_rows > MANY_ROWS.max(2.0 * left_rows) {
                // The larger side is streamed, and the earlier relations are kept instead.
                let (saved, cache) = (left_saved.to_vec(), self.new_cache(outer));
                let kept = Lookup {
                    input: left.operator,
                    keys: probes,
                    probes: keys,
                    saved,
                    cache,
                    is_optional: false,
                };
                return Ok(Operator::from(Join {
                    left: input,
                    right: filter(kept.into(), rest),
                    padded,
                })
                .into());
            }
            let cache = self.new_cache(&relation.usage.free);
            filter(Lookup { input, keys, probes, saved, cache, is_optional: false }.into(), rest)
        };
        let join = Join { left: left.operator, right: filter(right, volatile), padded };
        Ok(Planned { operator: filter(join.into(), filters), ..left })
    }

    /// Returns whether reading a relation again for each row is better than keeping its rows.
    fn is_worth_rescanning(
        &self,
        relation: &Relation,
        conditions: &[Predicate],
        left_rows: f64,
    ) -> bool {
        let own = &relation.usage.defined;
        let joining = conditions.iter().filter(|it| !it.columns.is_subset(own));
        let keys: Vec<_> =
            joining.filter_map(|it| Some((it, self.hash_key(&it.expr, own)?.0))).collect();
        let has_few_probes = self.writes || left_rows <= MANY_ROWS;
        match &relation.node {
            _ if relation.usage.is_volatile => false,
            Node::Functions { .. } => keys.is_empty(),
            Node::Scan { .. } => self
                .access(&relation.node, &conditions.iter().collect::<Vec<_>>(), &[], false)
                .is_some_and(|access| match keys.is_empty() {
                    true => access.has_correlated_prefix || access.has_correlated_bound,
                    false => {
                        access.has_correlated_prefix
                            && (has_few_probes
                                || relation.rows > left_rows.min(SMALL_TABLE_ROWS_MAX))
                    }
                }),
            node => {
                let reaches_index = |(it, key): &(&Predicate, &Expr)| {
                    self.is_leakproof(&it.expr)
                        && column_of(key)
                            .is_some_and(|id| is_indexed(node, id, left_rows <= FEW_ROWS))
                };
                has_few_probes && relation.rows > left_rows && keys.iter().any(reaches_index)
            }
        }
    }

    /// Sorts conditions by how they relate to the `own` columns of a relation.
    pub(super) fn split(&self, conditions: Vec<Predicate>, own: &ColumnSet) -> Split {
        let (local, keys, probes, rest) = Default::default();
        let mut split = Split { local, keys, probes, rest };
        for condition in conditions {
            if condition.columns.is_subset(own) && !condition.is_volatile {
                split.local.push(condition);
            } else if let Some((key, probe)) = self.hash_key(&condition.expr, own) {
                split.keys.push(key.clone());
                split.probes.push(probe.clone());
            } else {
                split.rest.push(condition);
            }
        }
        split
    }

    pub(super) fn full_join(
        &mut self,
        left: Node,
        right: Node,
        condition: Option<Expr>,
    ) -> Result<Operator> {
        let conditions = self.predicates(condition)?;
        self.need(&conditions);
        let usage = self.usage_of_node(&right);
        let (padded, saved) =
            (self.needed_of(&self.usage_of_node(&left).defined), self.needed_of(&usage.defined));
        let Split { local, keys, probes, mut rest } = self.split(conditions, &usage.defined);
        rest.extend(local);
        let left = self.plan(left, Request::default())?.operator;
        let input = self.plan(right, Request::default())?.operator;
        let right = Lookup {
            input,
            keys,
            probes,
            saved,
            cache: self.new_cache(&usage.free),
            is_optional: false,
        };
        Ok(FullJoin { left, padded, right, conditions: in_order(rest) }.into())
    }
}
