//! Hash aggregation. Groups are yielded by grouping set, in the order in which they were first
//! seen.

use super::buffer::{ALLOCATION_BYTES, KeyTable, Memory, RowBuffer, bytes_of};
use super::expression::types_of;
use super::{Context, Rows, malformed, open, sort};
use crate::bound::{self, AggregateCall};
use crate::plan::operator::Aggregate;
use kanjo_sql_types::function::{Accumulator, Body, Call};
use kanjo_sql_types::{Datum, Environment, Result, Type};
use std::sync::Arc;

/// An aggregate call with the types of its arguments.
pub(super) struct Aggregator<'a> {
    pub call: &'a AggregateCall,
    pub types: &'a [Type],
}

/// The state of one aggregate for one group.
pub(super) enum Accumulated {
    State(Box<dyn Accumulator>),
    /// The sorted values of `WITHIN GROUP`.
    Values(Vec<Datum>),
}

impl Aggregator<'_> {
    pub(super) fn start(&self, memory: &mut Memory) -> Result<Accumulated> {
        let Body::Aggregate(start) = self.call.function.body else {
            return Ok(Accumulated::Values(Vec::new()));
        };
        let state = start();
        memory.grow(
            size_of::<Accumulated>() + size_of_val(&*state) + state.heap_bytes() + ALLOCATION_BYTES,
        )?;
        Ok(Accumulated::State(state))
    }

    pub(super) fn add(
        &self,
        to: &mut Accumulated,
        args: &[Datum],
        memory: &mut Memory,
        env: &dyn Environment,
    ) -> Result<()> {
        match to {
            Accumulated::State(_)
                if self.call.function.is_strict && args.iter().any(Datum::is_null) =>
            {
                Ok(())
            }
            Accumulated::State(state) => {
                let before = state.heap_bytes();
                state.add(&Call { env, args, types: self.types, result: self.call.result })?;
                memory.resize(before, state.heap_bytes())
            }
            Accumulated::Values(values) => {
                args.iter().filter(|value| !value.is_null()).try_for_each(|value| {
                    values.push(value.clone());
                    memory.grow(bytes_of(value))
                })
            }
        }
    }

    pub(super) fn finish(
        &self,
        accumulated: &Accumulated,
        context: &mut Context<'_>,
    ) -> Result<Datum> {
        let (types, result) = (self.types, self.call.result);
        match (accumulated, self.call.function.body) {
            (Accumulated::State(state), _) => {
                state.finish(&Call { env: context.env, args: &[], types, result })
            }
            (Accumulated::Values(values), Body::OrderedSet(body)) => {
                let args = context.evaluate_all(&self.call.args)?;
                match self.call.function.is_strict && args.iter().any(Datum::is_null) {
                    true => Ok(Datum::Null),
                    false => body(&Call { env: context.env, args: &args, types, result }, values),
                }
            }
            _ => Err(malformed("a function is not an aggregate")),
        }
    }
}

fn is_ordered_set(call: &AggregateCall) -> bool {
    matches!(call.function.body, Body::OrderedSet(_))
}

/// One aggregate of all groups.
struct Column {
    types: Vec<Type>,
    /// By group.
    states: Vec<Accumulated>,
    /// With an order: the sort keys, group and arguments of each row, until the input ends.
    deferred: RowBuffer,
    /// With `DISTINCT`: the arguments and group of each row.
    seen: KeyTable,
}

struct Groups {
    /// The key of a group: NULL for the keys outside its set, then the number of the set.
    keys: KeyTable,
    columns: Vec<Column>,
    memory: Memory,
}

fn number(position: usize) -> Datum {
    Datum::Int(position as i64)
}

fn position(value: Option<&Datum>) -> usize {
    match value {
        Some(Datum::Int(number)) => *number as usize,
        _ => 0,
    }
}

impl Groups {
    fn new(spec: &bound::Aggregate, context: &Context<'_>) -> Self {
        let column = |(_, call): &(_, AggregateCall)| {
            let mut types = types_of(&call.args);
            types.extend(call.order.iter().filter(|_| is_ordered_set(call)).map(|key| key.expr.ty));
            let (deferred, seen) =
                (RowBuffer::new(context.memory()), KeyTable::new(context.memory()));
            Column { types, states: Vec::new(), deferred, seen }
        };
        Self {
            keys: KeyTable::new(context.memory()),
            columns: spec.calls.iter().map(column).collect(),
            memory: context.memory(),
        }
    }

    /// Returns the number of the group with a key, and creates the group if necessary.
    fn group(&mut self, spec: &bound::Aggregate, key: &[Datum]) -> Result<usize> {
        let (group, is_new) = self.keys.insert(key)?;
        for (Column { types, states, .. }, (_, call)) in
            self.columns.iter_mut().zip(&spec.calls).filter(|_| is_new)
        {
            states.push(Aggregator { call, types }.start(&mut self.memory)?);
        }
        Ok(group)
    }

    /// Returns the group of each grouping set for the values of all keys.
    fn find(
        &mut self,
        spec: &bound::Aggregate,
        values: &[Datum],
        groups: &mut Vec<usize>,
        env: &dyn Environment,
    ) -> Result<()> {
        groups.clear();
        if matches!(spec.sets.as_slice(), [set] if set.len() == values.len()) {
            groups.push(if values.is_empty() && self.keys.keys.len() > 0 {
                0
            } else {
                self.group(spec, values)?
            });
            return Ok(());
        }
        for (at, set) in spec.sets.iter().enumerate() {
            env.check_interrupt()?;
            let key = values
                .iter()
                .enumerate()
                .map(|(key, value)| if set.contains(&key) { value.clone() } else { Datum::Null });
            groups.push(self.group(spec, &key.chain([number(at)]).collect::<Vec<_>>())?);
        }
        Ok(())
    }

    /// Adds the current row to its groups.
    fn add(
        &mut self,
        spec: &bound::Aggregate,
        groups: &[usize],
        args: &mut Vec<Datum>,
        context: &mut Context<'_>,
    ) -> Result<()> {
        for (Column { types, states, deferred, seen }, (_, call)) in
            self.columns.iter_mut().zip(&spec.calls)
        {
            if !context.all_hold(&call.filter)? {
                continue;
            }
            context.evaluate_into(if is_ordered_set(call) { &[][..] } else { &call.args }, args)?;
            let mut keys = Vec::new();
            context.evaluate_into(call.order.iter().map(|key| &key.expr), &mut keys)?;
            for &group in groups {
                if call.is_distinct {
                    args.push(number(group));
                    let is_new = seen.insert(args)?.1;
                    args.pop();
                    if !is_new {
                        continue;
                    }
                }
                if needs_order(call) {
                    deferred.push(
                        keys.iter().cloned().chain([number(group)]).chain(args.iter().cloned()),
                    )?;
                } else if let Some(state) = states.get_mut(group) {
                    Aggregator { call, types }.add(state, args, &mut self.memory, context.env)?;
                }
            }
        }
        Ok(())
    }

    /// Adds the deferred rows in their order.
    fn add_deferred(&mut self, spec: &bound::Aggregate, context: &Context<'_>) -> Result<()> {
        for (Column { types, states, deferred, seen }, (_, call)) in
            self.columns.iter_mut().zip(&spec.calls)
        {
            *seen = KeyTable::new(context.memory());
            let rows = std::mem::replace(deferred, RowBuffer::new(context.memory()));
            for at in sort::order(&rows, &call.order, context.env)? {
                context.env.check_interrupt()?;
                let (keys, rest) =
                    rows.row(at).split_at_checked(call.order.len()).unwrap_or_default();
                let args =
                    if is_ordered_set(call) { keys } else { rest.get(1..).unwrap_or_default() };
                if let Some(state) = states.get_mut(position(rest.first())) {
                    Aggregator { call, types }.add(state, args, &mut self.memory, context.env)?;
                }
            }
        }
        Ok(())
    }

    fn set_of(&self, spec: &bound::Aggregate, group: usize) -> usize {
        position(self.keys.keys.row(group).get(spec.keys.len()))
    }

    /// Sets the columns of a group's row.
    fn emit(&self, spec: &bound::Aggregate, group: usize, context: &mut Context<'_>) -> Result<()> {
        for ((id, _), value) in spec.keys.iter().zip(self.keys.keys.row(group)) {
            context.set(*id, value.clone());
        }
        let set = spec.sets.get(self.set_of(spec, group)).map_or(&[][..], Vec::as_slice);
        for grouping in &spec.groupings {
            let bits =
                grouping.keys.iter().fold(0, |bits, key| bits << 1 | i64::from(!set.contains(key)));
            context.set(grouping.id, Datum::Int(bits));
        }
        for (Column { types, states, .. }, (id, call)) in self.columns.iter().zip(&spec.calls) {
            let state = states.get(group).ok_or_else(|| malformed("a group has no state"))?;
            let value = Aggregator { call, types }.finish(state, context)?;
            let value = context.track(value)?;
            context.set(*id, value);
        }
        Ok(())
    }
}

/// Returns whether a call's rows must be sorted. `DISTINCT` implies an order, which `count`
/// ignores.
fn needs_order(call: &AggregateCall) -> bool {
    !call.order.is_empty() && call.function.name != "count"
}

pub(super) fn aggregate(aggregate: Arc<Aggregate>, context: &mut Context<'_>) -> Result<Rows> {
    let spec = &aggregate.spec;
    let (mut input, mut groups) = (open(&aggregate.input, context)?, Groups::new(spec, context));
    let (mut values, mut found) = (Vec::new(), Vec::new());
    while input(context)? {
        context.evaluate_into(spec.keys.iter().map(|(_, key)| key), &mut values)?;
        groups.find(spec, &values, &mut found, context.env)?;
        groups.add(spec, &found, &mut values, context)?;
    }
    if groups.keys.keys.len() == 0 {
        for (at, _) in spec.sets.iter().enumerate().filter(|(_, set)| set.is_empty()) {
            groups.group(
                spec,
                &spec.keys.iter().map(|_| Datum::Null).chain([number(at)]).collect::<Vec<_>>(),
            )?;
        }
    }
    groups.add_deferred(spec, context)?;
    let mut order: Vec<usize> = (0..groups.keys.keys.len()).collect();
    order.sort_by_key(|group| groups.set_of(spec, *group));
    let mut order = order.into_iter();
    Ok(Box::new(move |context| {
        context.env.check_interrupt()?;
        order
            .next()
            .map_or(Ok(false), |group| groups.emit(&aggregate.spec, group, context).map(|()| true))
    }))
}
