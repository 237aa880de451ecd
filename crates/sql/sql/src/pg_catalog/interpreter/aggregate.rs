//! Operators over whole row sets: aggregation, window functions, sorting and set operations.

use super::executor::{Frame, Interpreter, Row, VALUE_SIZE_MAX, check_size, list, put};
use super::plan::{
    Aggregate, AggregateKind, GroupKey, Grouping, Node, Select, SetOperation, SortKey, Window,
};
use super::value::Datum;
use crate::error::{SqlError, code};
use std::cmp::Ordering;
use std::collections::{BTreeMap, HashSet};

impl Interpreter<'_> {
    /// Returns one row per group: its first row, with the aggregate slots filled in.
    pub(crate) fn group_rows(
        &self,
        select: &Select,
        groups: &Grouping,
        rows: Vec<Row>,
        outer: Option<&Frame<'_>>,
    ) -> Result<Vec<Row>, SqlError> {
        let mut by_key: BTreeMap<Row, Vec<Row>> = BTreeMap::new();
        if groups.by.is_empty() {
            by_key.insert(Row::new(), Vec::new());
        }
        for row in rows {
            let frame = Frame { row: &row, outer };
            let key = groups.by.iter().map(|key| match key {
                GroupKey::Expression(node) => self.value(node, &frame),
                GroupKey::Output(at) => {
                    let node = select.output.get(*at);
                    node.map_or(Ok(Datum::Null), |node| self.value(node, &frame))
                }
            });
            let key = key.collect::<Result<Row, SqlError>>()?;
            by_key.entry(key).or_default().push(row);
        }
        let mut done = Vec::with_capacity(by_key.len());
        for rows in by_key.into_values() {
            let mut first =
                rows.first().cloned().unwrap_or_else(|| vec![Datum::Null; select.width]);
            for aggregate in &groups.aggregates {
                put(&mut first, aggregate.slot, self.evaluate_aggregate(aggregate, &rows, outer)?);
            }
            let holds = match &groups.having {
                Some(having) => self.value(having, &Frame { row: &first, outer })?.is_true(),
                None => true,
            };
            if holds {
                done.push(first);
            }
        }
        Ok(done)
    }

    fn evaluate_aggregate(
        &self,
        aggregate: &Aggregate,
        rows: &[Row],
        outer: Option<&Frame<'_>>,
    ) -> Result<Datum, SqlError> {
        let mut values: Vec<(Row, Row)> = Vec::new();
        for row in rows {
            self.tick()?;
            let frame = Frame { row, outer };
            if let Some(filter) = &aggregate.filter
                && !self.value(filter, &frame)?.is_true()
            {
                continue;
            }
            let by = aggregate.order.iter().map(|(node, _)| self.value(node, &frame));
            let by = by.collect::<Result<Row, SqlError>>()?;
            values.push((by, self.values(&aggregate.arguments, &frame)?));
        }
        let order: Vec<SortKey> = sort_keys(&aggregate.order);
        values.sort_by(|(a, _), (b, _)| compare_rows(a, b, &order));
        let mut values: Vec<Row> = values.into_iter().map(|(_, value)| value).collect();
        if aggregate.is_distinct {
            let mut seen = HashSet::new();
            values.retain(|value| seen.insert(value.clone()));
        }
        let is_null = |value: &Row| value.first().is_some_and(Datum::is_null);
        if aggregate.kind != AggregateKind::Array {
            values.retain(|value| !is_null(value));
        }
        aggregate_values(aggregate.kind, values)
    }

    /// Computes `row_number()` for each row within its partition.
    pub(crate) fn row_number(
        &self,
        window: &Window,
        rows: &mut [Row],
        outer: Option<&Frame<'_>>,
    ) -> Result<(), SqlError> {
        let order = sort_keys(&window.order);
        let mut keyed_rows: Vec<(Row, Row, usize)> = Vec::with_capacity(rows.len());
        for (at, row) in rows.iter().enumerate() {
            self.tick()?;
            let frame = Frame { row, outer };
            let by = window.order.iter().map(|(node, _)| self.value(node, &frame));
            let by = by.collect::<Result<Row, SqlError>>()?;
            keyed_rows.push((self.values(&window.partition_by, &frame)?, by, at));
        }
        keyed_rows.sort_by(|a, b| a.0.cmp(&b.0).then_with(|| compare_rows(&a.1, &b.1, &order)));
        let (mut partition, mut number) = (None, 0);
        for (of, _, at) in &keyed_rows {
            number = if partition == Some(of) { number + 1 } else { 1 };
            partition = Some(of);
            if let Some(row) = rows.get_mut(*at) {
                put(row, window.slot, Datum::Int(number));
            }
        }
        Ok(())
    }
}

fn sort_keys(keys: &[(Node, bool)]) -> Vec<SortKey> {
    let orders = keys.iter().enumerate().map(|(at, (_, descending))| SortKey {
        column: at,
        descending: *descending,
        nulls_first: *descending,
    });
    orders.collect()
}

pub(crate) fn compare_rows(a: &Row, b: &Row, order: &[SortKey]) -> Ordering {
    for SortKey { column: at, descending, nulls_first } in order {
        let (Some(a), Some(b)) = (a.get(*at), b.get(*at)) else { continue };
        let ordering = match (a.is_null(), b.is_null()) {
            (true, true) => Ordering::Equal,
            (true, false) if *nulls_first => Ordering::Less,
            (true, false) => Ordering::Greater,
            (false, true) if *nulls_first => Ordering::Greater,
            (false, true) => Ordering::Less,
            (false, false) if *descending => b.cmp(a),
            (false, false) => a.cmp(b),
        };
        if ordering != Ordering::Equal {
            return ordering;
        }
    }
    Ordering::Equal
}

pub(crate) fn set_operation(left: &[Row], right: &[Row], kind: SetOperation) -> Vec<Row> {
    if kind == SetOperation::All {
        return left.iter().chain(right).cloned().collect();
    }
    let others: HashSet<&Row> = right.iter().collect();
    let mut seen = HashSet::new();
    let kept = left.iter().filter(|row| match kind {
        SetOperation::Except => !others.contains(row),
        SetOperation::Intersect => others.contains(row),
        _ => true,
    });
    let more: &[Row] = if kind == SetOperation::Union { right } else { &[] };
    kept.chain(more).filter(|row| seen.insert(*row)).cloned().collect()
}

/// Computes an aggregate over its input values.
fn aggregate_values(kind: AggregateKind, values: Vec<Row>) -> Result<Datum, SqlError> {
    let count = values.len();
    let mut firsts = values.iter().filter_map(|value| value.first());
    Ok(match kind {
        AggregateKind::Count => Datum::count(count),
        AggregateKind::Min => firsts.min().cloned().unwrap_or(Datum::Null),
        AggregateKind::Max => firsts.max().cloned().unwrap_or(Datum::Null),
        _ if count == 0 => Datum::Null,
        AggregateKind::Sum => {
            let sum = firsts.try_fold(0i64, |sum, value| sum.checked_add(value.as_int()?));
            let sum = sum.ok_or_else(|| SqlError::new(code::OUT_OF_RANGE, "bigint out of range"));
            Datum::Int(sum?)
        }
        AggregateKind::Array => list(firsts.cloned().collect())?,
        AggregateKind::Text => {
            let mut text = String::new();
            for (at, value) in values.iter().enumerate() {
                let separator = value.get(1).and_then(Datum::as_str).filter(|_| at > 0);
                text.push_str(separator.unwrap_or_default());
                text.push_str(value.first().and_then(Datum::as_str).unwrap_or_default());
                if text.len() > VALUE_SIZE_MAX {
                    break;
                }
            }
            check_size(Datum::text(text))?
        }
        AggregateKind::And => Datum::Bool(firsts.all(Datum::is_true)),
        AggregateKind::Or => Datum::Bool(firsts.any(Datum::is_true)),
    })
}
