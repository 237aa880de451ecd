//! Joins (section 7.2.1.1).

use super::Binder;
use super::coercion::{common_modifier, common_type};
use super::column::{ColumnInfo, Role};
use super::comparison::combine;
use super::query::project;
use super::scope::{Clause, Range};
use crate::bound::{ColumnId, Expr, ExprKind, JoinKind, Node};
use crate::syntax::ast::{self, JoinConstraint};
use kanjo_sql_types::{Result, SqlError, Type, code};

type Columns = Vec<(String, ColumnId)>;

/// Removes a column of `USING` from those of one side.
fn take_column(columns: &mut Columns, name: &str, side: &str) -> Result<ColumnId> {
    match columns.extract_if(.., |(own, _)| own == name).collect::<Vec<_>>().as_slice() {
        [(_, id)] => Ok(*id),
        [] => Err(SqlError::new(
            code::NO_COLUMN,
            format!("column \"{name}\" specified in USING clause does not exist in {side} table"),
        )),
        _ => Err(SqlError::new(
            code::AMBIGUOUS,
            format!("common column name \"{name}\" appears more than once in {side} table"),
        )),
    }
}

impl<'a> Binder<'a> {
    /// Binds a join. The ranges of its sides stay visible by name, unless it has an alias.
    pub fn join(&mut self, join: &'a ast::Join, has_alias: bool) -> Result<(Node, Range)> {
        let start = self.level.ranges.len();
        let mut left = self.source(&join.left)?;
        let (middle, mut left_columns) = (self.level.ranges.len(), self.last_columns());
        let (is_left_nullable, is_right_nullable) = (
            matches!(join.kind, JoinKind::Right | JoinKind::Full),
            matches!(join.kind, JoinKind::Left | JoinKind::Full),
        );
        self.forbid(start, is_left_nullable);
        let mut right = self.source(&join.right)?;
        self.forbid(start, false);
        let mut right_columns = self.last_columns();
        let (names, alias, mut condition) = match &join.constraint {
            JoinConstraint::Cross => (Vec::new(), None, None),
            JoinConstraint::On(text) => (
                Vec::new(),
                None,
                self.hiding(start, |binder| {
                    binder.condition(Some(text), Clause::Plain("JOIN/ON"))
                })?,
            ),
            JoinConstraint::Using { columns, alias } => (columns.clone(), alias.clone(), None),
            JoinConstraint::Natural => {
                let names = left_columns.iter().map(|(name, _)| name.clone());
                let is_common = |name: &String| right_columns.iter().any(|(it, _)| it == name);
                (names.filter(is_common).collect(), None, None)
            }
        };
        self.check_suffixes(&join.constraint, &names, [&left_columns, &right_columns])?;
        let (mut columns, mut tests) = (Columns::new(), Vec::new());
        for name in names {
            if columns.iter().any(|(earlier, _)| *earlier == name) {
                return Err(SqlError::new(
                    "42701",
                    format!("column name \"{name}\" appears more than once in USING clause"),
                ));
            }
            let sides = [
                self.read(take_column(&mut left_columns, &name, "left")?)?,
                self.read(take_column(&mut right_columns, &name, "right")?)?,
            ];
            columns.push((name, self.merge_columns(join.kind, sides.clone())?));
            tests.push(self.operator("=", sides.into())?);
        }
        if !tests.is_empty() {
            condition = Some(combine(true, tests));
        }
        if is_left_nullable {
            left = self.mark(left, start..middle)?.0;
        }
        if is_right_nullable {
            right = self.mark(right, middle..self.level.ranges.len())?.0;
        }
        if alias.is_some() {
            self.add_range(Range { name: alias, columns: columns.clone(), ..Range::default() })?;
        }
        if has_alias {
            self.level.ranges.truncate(start);
        }
        for range in self.level.ranges.iter_mut().skip(start) {
            range.is_joined = true;
            if range.name.is_none() {
                range.columns = Vec::new();
            }
        }
        columns.extend(left_columns.into_iter().chain(right_columns));
        let node =
            Node::Join { kind: join.kind, left: left.into(), right: right.into(), condition };
        Ok((node, Range { columns, ..Range::default() }))
    }

    /// Refuses a common column that one side has only with its suffix. A natural join would
    /// otherwise just not compare it.
    fn check_suffixes(
        &self,
        constraint: &JoinConstraint,
        common: &[String],
        [left, right]: [&Columns; 2],
    ) -> Result<()> {
        let is_natural = matches!(constraint, JoinConstraint::Natural);
        for (side, other) in [(left, right), (right, left)] {
            let implied = other.iter().map(|(name, _)| name).filter(|_| is_natural);
            for name in common.iter().chain(implied) {
                if let Some(hint) = self.suffix_hint(side, name)
                    && side.iter().all(|(own, _)| own != name)
                {
                    let message = format!("column \"{name}\" is not on both sides of the join");
                    return Err(SqlError::new(code::NO_COLUMN, message).hint(hint));
                }
            }
        }
        Ok(())
    }

    fn last_columns(&self) -> Columns {
        self.level.ranges.last().map(|range| range.columns.clone()).unwrap_or_default()
    }

    /// Forbids or allows the use of the ranges from `start` on.
    pub fn forbid(&mut self, start: usize, is_forbidden: bool) {
        self.level
            .ranges
            .iter_mut()
            .skip(start)
            .for_each(|range| range.is_forbidden = is_forbidden);
    }

    /// Returns the column that stands for both columns of `USING`.
    fn merge_columns(&mut self, kind: JoinKind, [left, right]: [Expr; 2]) -> Result<ColumnId> {
        let ty = common_type("JOIN/USING", [left.ty, right.ty])?;
        let modifier = common_modifier(ty, [(left.ty, left.modifier), (right.ty, right.modifier)]);
        let is_exact = |side: &Expr| (side.ty, side.modifier) == (ty, modifier);
        let merged = match kind {
            JoinKind::Full => Expr::new(
                ExprKind::Coalesce(vec![self.coerce(left, ty)?, self.coerce(right, ty)?]),
                ty,
            ),
            JoinKind::Right => self.coerce(right, ty)?,
            JoinKind::Inner if !is_exact(&left) && is_exact(&right) => right,
            JoinKind::Inner | JoinKind::Left => self.coerce(left, ty)?,
        };
        match merged.kind {
            ExprKind::Column(id) => Ok(id),
            _ => self.new_column(ColumnInfo {
                substitute: Some(Expr { modifier, ..merged }.into()),
                ..ColumnInfo::new(ty, modifier)
            }),
        }
    }

    /// Adds a column that is true to the nullable side of an outer join, which has these ranges.
    pub fn mark(&mut self, side: Node, ranges: std::ops::Range<usize>) -> Result<(Node, ColumnId)> {
        let mut computed = Vec::new();
        let marker = self.define(Expr::constant(true, Type::BOOL), &mut computed)?;
        self.set_owner(marker, self.level.id, Role::Input);
        for range in self.level.ranges.get_mut(ranges).unwrap_or_default() {
            range.marker.get_or_insert(marker);
        }
        self.level.markers.insert(marker);
        Ok((project(side, computed), marker))
    }

    /// Removes the markers that no whole-row reference has needed from a tree of joins.
    pub fn drop_unused_markers(&self, node: &mut Node) {
        match node {
            _ if self.level.markers.is_empty() => {}
            Node::Join { left, right, .. } => {
                [left, right].into_iter().for_each(|side| self.drop_unused_markers(side))
            }
            Node::Project { input, columns } => {
                self.drop_unused_markers(input);
                if columns.iter().any(|(id, _)| {
                    self.level.markers.contains(id) && !self.state.column(*id).is_read
                }) {
                    *node = std::mem::replace(input, Node::unit());
                }
            }
            _ => {}
        }
    }
}
