//! Window functions and their definitions (section 4.2.8).

use super::Binder;
use super::coercion::{check_equality, check_ordering, is_implicit};
use super::column::Role;
use super::query::project;
use super::scope::Clause;
use crate::bound::{
    AggregateCall, ColumnId, Expr, Frame, FrameBound, FrameExclusion, FrameUnit, Node, SortKey,
    Window, WindowCall,
};
use crate::syntax::ast;
use kanjo_sql_types::in_range::offset_type;
use kanjo_sql_types::{Result, SqlError, Type};

/// The windows of one query.
#[derive(Default)]
pub(super) struct Windows<'a> {
    named: Vec<(&'a str, Definition<'a>)>,
    /// The expressions of `PARTITION BY` and `ORDER BY`, each once.
    keys: Vec<(ColumnId, Expr)>,
    calls: Vec<(Definition<'a>, WindowCall)>,
}

/// A window, in terms of [`Windows::keys`].
#[derive(Clone, Default, PartialEq)]
struct Definition<'a> {
    partition: Vec<ColumnId>,
    /// With `is_descending` and `nulls_first`.
    order: Vec<(ColumnId, bool, bool)>,
    frame: Option<&'a ast::Frame>,
}

impl Windows<'_> {
    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Returns the expressions that are evaluated on the input of the windows.
    pub fn inputs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let calls = self
            .calls
            .iter_mut()
            .flat_map(|(_, WindowCall { call, .. })| call.args.iter_mut().chain(&mut call.filter));
        self.keys.iter_mut().map(|(_, key)| key).chain(calls)
    }
}

fn windowing_error(message: impl Into<String>) -> SqlError {
    SqlError::new("42P20", message)
}

impl<'a> Binder<'a> {
    /// Binds the `WINDOW` clause.
    pub fn name_windows(&mut self, windows: &'a [(String, ast::Window)]) -> Result<()> {
        for (name, window) in windows {
            if self.named_window(name).is_ok() {
                return Err(windowing_error(format!("window \"{name}\" is already defined")));
            }
            let definition = self.window_definition(window)?;
            self.level.windows.named.push((name, definition));
        }
        Ok(())
    }

    fn named_window(&self, name: &str) -> Result<Definition<'a>> {
        let found = self.level.windows.named.iter().find(|(own, _)| *own == name);
        found
            .map(|(_, definition)| definition.clone())
            .ok_or_else(|| SqlError::new("42704", format!("window \"{name}\" does not exist")))
    }

    fn window_definition(&mut self, window: &'a ast::Window) -> Result<Definition<'a>> {
        let ast::Window { base, partition, order, frame } = window;
        let mut definition =
            base.as_ref().map(|base| self.named_window(base)).transpose()?.unwrap_or_default();
        if let Some(base) = base {
            if !partition.is_empty() || (!order.is_empty() && !definition.order.is_empty()) {
                return Err(windowing_error(format!(
                    "cannot override PARTITION BY or ORDER BY clause of window \"{base}\""
                )));
            }
            if definition.frame.is_some() {
                return Err(windowing_error(format!(
                    "cannot copy window \"{base}\" because it has a frame clause"
                )));
            }
        }
        let mut key = |expr, check: fn(Type) -> Result<()>| {
            let key = self.in_clause(Clause::Grouped("window definitions"), |binder| {
                binder.known_expr(expr)
            })?;
            check(key.ty).and_then(|()| self.window_key(key))
        };
        for expr in partition {
            definition.partition.push(key(expr, check_equality)?);
        }
        for item in order {
            definition.order.push((
                key(&item.expr, check_ordering)?,
                item.is_descending,
                item.nulls_first,
            ));
        }
        Ok(Definition { frame: frame.as_ref(), ..definition })
    }

    fn window_key(&mut self, key: Expr) -> Result<ColumnId> {
        if let Some((id, _)) =
            self.level.windows.keys.iter().find(|(_, other)| self.is_same(other, &key))
        {
            return Ok(*id);
        }
        let id = self.column_for(&key)?;
        self.level.windows.keys.push((id, key));
        Ok(id)
    }

    /// Registers a window function with its query, and returns its result.
    pub fn window_call(&mut self, call: AggregateCall, over: &'a ast::Over) -> Result<Expr> {
        if self.level.clause != Clause::Output {
            return Err(windowing_error(format!(
                "window functions are not allowed in {}",
                self.level.clause.name()
            )));
        }
        for input in call.args.iter().chain(&call.filter) {
            if self.refers_to(input, |role| role == Role::Window) {
                return Err(windowing_error("window function calls cannot be nested"));
            }
            if self.refers_to(input, |role| matches!(role, Role::Set(_))) {
                return Err(SqlError::not_supported(
                    "window function calls cannot contain set-returning function calls",
                ));
            }
        }
        let definition = match over {
            ast::Over::Name(name) => self.named_window(name)?,
            ast::Over::Window(window) => self.window_definition(window)?,
        };
        let frame = self.frame(&definition)?;
        let earlier =
            self.level.windows.calls.iter().find(|(window, other)| {
                *window == definition && self.is_same_call(&other.call, &call)
            });
        if let Some((_, earlier)) = earlier {
            return Ok(self.reference(earlier.id));
        }
        let id = self.result_column(call.result, &call.args, (self.level.id, Role::Window))?;
        self.level.windows.calls.push((definition, WindowCall { id, call, frame }));
        Ok(self.reference(id))
    }

    fn frame(&mut self, definition: &Definition<'a>) -> Result<Frame> {
        let Some(ast::Frame { unit, start, end, exclusion }) = definition.frame else {
            let (start, end) = (FrameBound::Unbounded, FrameBound::CurrentRow);
            return Ok(Frame {
                unit: FrameUnit::Range,
                start,
                end,
                exclusion: FrameExclusion::NoOthers,
            });
        };
        if *unit == FrameUnit::Groups && definition.order.is_empty() {
            return Err(windowing_error("GROUPS mode requires an ORDER BY clause"));
        }
        let mut bound = |bound: &'a ast::FrameBound| {
            let (offset, is_preceding) = match bound {
                ast::FrameBound::Preceding(Some(offset)) => (offset, true),
                ast::FrameBound::Following(Some(offset)) => (offset, false),
                ast::FrameBound::CurrentRow => return Ok(FrameBound::CurrentRow),
                _ => return Ok(FrameBound::Unbounded),
            };
            let offset = self.row_independent(offset, "a window frame")?;
            let offset = match (unit, definition.order.as_slice()) {
                (FrameUnit::Range, [(key, ..)]) => self.range_offset(*key, offset)?,
                (FrameUnit::Range, _) => {
                    return Err(windowing_error(
                        "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column",
                    ));
                }
                _ => self.require(offset, Type::INT8, "ROWS or GROUPS")?,
            };
            Ok(FrameBound::Offset { offset, is_preceding })
        };
        Ok(Frame { unit: *unit, start: bound(start)?, end: bound(end)?, exclusion: *exclusion })
    }

    /// Converts the offset of a `RANGE` frame for its sort key.
    fn range_offset(&mut self, key: ColumnId, offset: Expr) -> Result<Expr> {
        let ty = self.state.column(key).ty;
        let Some(distance) = offset_type(ty).filter(|it| is_implicit(offset.ty, *it)) else {
            return Err(SqlError::not_supported(format!(
                "RANGE with offset PRECEDING/FOLLOWING is not supported for this key of type {ty} and offset of type {}",
                offset.ty
            )));
        };
        // Each width of integers has its own test, and a literal or parameter takes the key's.
        let is_own = offset.ty == Type::UNKNOWN && distance == Type::INT8;
        let offset = if is_own { self.coerce(offset, ty)? } else { offset };
        self.coerce(offset, distance)
    }

    /// Adds the operators for the windows of the query. Those with more keys come first.
    pub fn apply_windows(&mut self, node: Node) -> Result<Node> {
        let Windows { keys, mut calls, .. } = std::mem::take(&mut self.level.windows);
        let mut input = if calls.is_empty() { node } else { project(node, keys) };
        calls.sort_by_key(|(window, _)| {
            std::cmp::Reverse(window.partition.len() + window.order.len())
        });
        while let Some(Definition { partition, order, .. }) =
            calls.first().map(|(window, _)| window.clone())
        {
            self.link()?;
            let own = calls
                .extract_if(.., |(other, _)| other.partition == partition && other.order == order)
                .map(|(_, call)| call)
                .collect();
            let key = |(id, is_descending, nulls_first)| SortKey {
                expr: self.reference(id),
                is_descending,
                nulls_first,
            };
            let partition = partition.into_iter().map(|id| self.reference(id)).collect();
            input = Node::Window(Box::new(Window {
                input,
                partition,
                order: order.into_iter().map(key).collect(),
                calls: own,
            }));
        }
        Ok(input)
    }
}
