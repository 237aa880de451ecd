//! The text of `EXPLAIN`, with PostgreSQL's names for the operators.

use super::Plan;
use super::operator::{IndexAccess, Lookup, Operator, Scan, SubplanKind};
use crate::bound::{Action, SetOperator};
use std::collections::BTreeSet;

pub(super) fn lines(plan: &Plan) -> Vec<String> {
    let mut lines = Vec::new();
    write(&plan.root, 0, &mut lines);
    for (number, subplan) in (1..).zip(&plan.subplans) {
        let root = match &subplan.kind {
            SubplanKind::Scalar(query) | SubplanKind::Array(query) => &query.root,
            SubplanKind::Exists(root)
            | SubplanKind::Any(root, _)
            | SubplanKind::InRows(root, _) => root,
            SubplanKind::InArray(_) => continue,
        };
        lines.push(format!(
            "  {} {number}",
            if subplan.cache.free.is_empty() { "InitPlan" } else { "SubPlan" }
        ));
        write(root, 1, &mut lines);
    }
    lines
}

fn write(operator: &Operator, depth: usize, lines: &mut Vec<String>) {
    let (name, inputs) = match operator {
        Operator::Project(project) => return write(&project.input, depth, lines),
        Operator::AdaptiveLookup(it) => return write(&it.indexed, depth, lines),
        Operator::Filter(filter) | Operator::Gate(filter) => {
            return write(&filter.input, depth, lines);
        }
        _ => describe(operator),
    };
    // Indentation is capped, so that the text stays linear in the size of the plan.
    lines.push(match depth {
        0 => name,
        _ => format!("{:width$}->  {name}", "", width = 6 * depth.min(40) - 4),
    });
    inputs.into_iter().for_each(|input| write(input, depth + 1, lines));
}

/// Returns an operator's name and inputs.
fn describe(operator: &Operator) -> (String, Vec<&Operator>) {
    let (name, inputs) = match operator {
        Operator::Scan(scan) => return (scan_name(scan), Vec::new()),
        Operator::Modify(modify) => {
            let command = match modify.spec.actions.first() {
                _ if modify.spec.is_merge => "Merge",
                Some((_, Action::Insert(..))) => "Insert",
                Some((_, Action::Update(_))) => "Update",
                _ => "Delete",
            };
            return (
                format!("{command} on {}", modify.spec.table.schema().name),
                vec![&modify.input],
            );
        }
        Operator::Values(values) if values.columns.is_empty() => ("Result", Vec::new()),
        Operator::Values(_) => ("Values Scan", Vec::new()),
        Operator::Functions(_) => ("Function Scan", Vec::new()),
        Operator::CteScan(..) => ("CTE Scan", Vec::new()),
        Operator::WorkTable(..) => ("WorkTable Scan", Vec::new()),
        Operator::Filter(filter) | Operator::Gate(filter) => ("Result", vec![&filter.input]),
        Operator::Project(project) => ("Result", vec![&project.input]),
        Operator::Join(join) => {
            let name = match (is_hashed(&join.right), join.padded.is_some()) {
                (true, false) => "Hash Join",
                (true, true) => "Hash Left Join",
                (false, false) => "Nested Loop",
                (false, true) => "Nested Loop Left Join",
            };
            (name, vec![&join.left, &join.right])
        }
        Operator::Lookup(lookup) => {
            (if has_keys(lookup) { "Hash" } else { "Materialize" }, vec![&lookup.input])
        }
        Operator::AdaptiveLookup(it) => ("Result", vec![&it.indexed]),
        Operator::FullJoin(join) => ("Hash Full Join", vec![&join.left, &join.right.input]),
        Operator::Aggregate(it) => {
            (if it.spec.keys.is_empty() { "Aggregate" } else { "HashAggregate" }, vec![&it.input])
        }
        Operator::Window(window) => ("WindowAgg", vec![&window.input]),
        Operator::Distinct(distinct) => ("Unique", vec![&distinct.input]),
        Operator::Sort(sort) => {
            (if sort.presorted > 0 { "Incremental Sort" } else { "Sort" }, vec![&sort.input])
        }
        Operator::Lock(lock) => ("LockRows", vec![&lock.input]),
        Operator::Limit(limit) => ("Limit", vec![&limit.input]),
        Operator::SetOperation(set) => {
            let name = match set.operator {
                SetOperator::Union => "Append",
                SetOperator::Intersect => "HashSetOp Intersect",
                SetOperator::Except => "HashSetOp Except",
            };
            (name, set.inputs.iter().map(|input| &input.root).collect())
        }
        Operator::With(with) => {
            ("With", with.ctes.iter().map(|(.., query)| &query.root).chain([&with.body]).collect())
        }
        Operator::Recursive(recursive) => {
            ("Recursive Union", vec![&recursive.initial.root, &recursive.step.root])
        }
    };
    (name.to_owned(), inputs)
}

fn scan_name(scan: &Scan) -> String {
    let schema = scan.table.schema();
    let Some(access) = &scan.index else { return format!("Seq Scan on {}", schema.name) };
    let names = |alternatives: &[IndexAccess]| {
        let used: BTreeSet<_> = alternatives.iter().map(|access| access.index).collect();
        let used = used.into_iter().filter_map(|at| schema.indexes.get(at));
        used.map(|index| index.name.as_str()).collect::<Vec<_>>().join(" or ")
    };
    let first = (access.is_bounded() || access.conditions.is_empty()).then_some(access);
    let conditions = access.conditions.iter().map(Vec::as_slice);
    let mut all: Vec<_> =
        first.map(std::slice::from_ref).into_iter().chain(conditions).map(names).collect();
    all.dedup();
    let direction = if access.is_reversed { " Backward" } else { "" };
    format!("Index Scan{direction} using {} on {}", all.join(", "), schema.name)
}

fn has_keys(lookup: &Lookup) -> bool {
    !lookup.keys.is_empty()
}

fn is_hashed(operator: &Operator) -> bool {
    match operator {
        Operator::Filter(filter) => is_hashed(&filter.input),
        Operator::Lookup(lookup) => has_keys(lookup),
        _ => false,
    }
}
