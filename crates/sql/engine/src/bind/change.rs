//! `INSERT`, `UPDATE`, `DELETE` and `MERGE` (chapter 6).

use super::comparison::combine;
use super::expression::boolean;
use super::query::{Relation, Unknowns, filter};
use super::scope::{Clause, Range};
use super::{Binder, invalid_reference, syntax_error};
use crate::bound::{Action, ColumnId, Expr, ExprKind, JoinKind, Modify, NewRow, Node, OnConflict};
use crate::catalog::{self, Privilege, RowSearch, Table, TableSchema};
use crate::syntax::ast::{self, ChangeKind, ConflictTarget, MergeAction};
use kanjo_sql_types::{Result, SqlError};
use std::sync::Arc;

/// The table that a statement changes.
struct Destination<'a> {
    table: Arc<dyn Table>,
    alias: Option<&'a String>,
    /// The existing row, if the statement has one.
    old: Vec<ColumnId>,
}

/// The input of a [`Modify`], and its actions.
type Changes = (Node, Vec<(Option<Expr>, Action)>);

fn conjuncts(condition: &Expr) -> &[Expr] {
    match &condition.kind {
        ExprKind::And(operands) => operands,
        _ => std::slice::from_ref(condition),
    }
}

impl<'a> Binder<'a> {
    /// Binds a data change in the current level.
    pub fn change(&mut self, change: &'a ast::Change, query: &'a ast::Query) -> Result<Relation> {
        let relation = self
            .catalog
            .relation(&change.table, None, self.env)
            .map_err(|error| change.position.locate(error))?;
        let catalog::Relation::Table(table) = relation else {
            return Err(SqlError::not_supported(format!(
                "changing rows through the view \"{}\" is not supported",
                change.table.name
            )));
        };
        self.state.writes = true;
        let mut target =
            Destination { table: table.clone(), alias: change.alias.as_ref(), old: Vec::new() };
        let (mut input, actions, condition) = match &change.kind {
            ChangeKind::Insert(insert, conflict) => {
                table.check_privilege(Privilege::Insert)?;
                let (input, row) = self.inserted_rows(table.schema(), insert)?;
                let conflict = conflict
                    .as_ref()
                    .map(|conflict| self.on_conflict(conflict, &mut target, &row))
                    .transpose()?;
                self.level.ranges.clear();
                (input, vec![(None, Action::Insert(row, conflict))], None)
            }
            ChangeKind::Update { assignments, from, condition } => {
                table.check_privilege(Privilege::Update)?;
                let (input, condition) =
                    self.matching_rows(&mut target, from, condition.as_ref())?;
                (
                    input,
                    vec![(
                        None,
                        Action::Update(self.updated_row(
                            table.schema(),
                            assignments,
                            &target.old,
                        )?),
                    )],
                    condition,
                )
            }
            ChangeKind::Delete { using, condition } => {
                table.check_privilege(Privilege::Delete)?;
                let (input, condition) =
                    self.matching_rows(&mut target, using, condition.as_ref())?;
                (input, vec![(None, Action::Delete)], condition)
            }
            ChangeKind::Merge { .. } if self.outer.len() > 1 => {
                return Err(SqlError::not_supported("MERGE not supported in WITH query"));
            }
            ChangeKind::Merge { source, condition, clauses } => {
                let (input, actions) = self.merge(&mut target, source, condition, clauses)?;
                (input, actions, None)
            }
        };
        // In RETURNING, the table's name stands for the stored row.
        let others = std::mem::take(&mut self.level.ranges).into_iter().skip(1);
        let stored = self.add_target_range(&target)?;
        self.level.ranges.extend(others);
        self.level.clause = Clause::Plain("RETURNING");
        let mut targets = self.targets(change.returning.as_deref().unwrap_or_default())?;
        if target.old.iter().chain(&stored).any(|id| self.state.column(*id).is_read) {
            table.check_privilege(Privilege::Select)?;
        }
        self.drop_unused_markers(&mut input);
        let is_merge = matches!(change.kind, ChangeKind::Merge { .. });
        let modify = Modify {
            table,
            input: filter(input, condition),
            old: target.old,
            actions,
            is_merge,
            stored,
        };
        let ordering = self.ordering(query, None, &mut targets)?;
        self.finish(Node::Modify(modify.into()), targets, ordering, query, Unknowns::AsText)
    }

    /// Creates a row of the target, which its name or alias then stands for.
    fn add_target_range(&mut self, target: &Destination<'_>) -> Result<Vec<ColumnId>> {
        let (columns, mut range) = self.table_range(&target.table)?;
        if let Some(alias) = target.alias {
            (range.name, range.schema) = (Some(alias.clone()), None);
        }
        self.add_range(range).map(|()| columns)
    }

    /// Scans the target, whose range is the first of the level.
    fn scan_target(&mut self, target: &mut Destination<'_>) -> Result<Node> {
        target.old = self.add_target_range(target)?;
        let searched = target.table.for_search(RowSearch::Change, self.env)?;
        let table = searched.unwrap_or_else(|| target.table.clone());
        Ok(Node::Scan { table, columns: target.old.clone() })
    }

    /// Binds the `FROM` or `USING` list, which cannot refer to the target, and `WHERE`.
    fn matching_rows(
        &mut self,
        target: &mut Destination<'_>,
        from: &'a [ast::FromItem],
        condition: Option<&'a ast::Expr>,
    ) -> Result<(Node, Option<Expr>)> {
        let scan = self.scan_target(target)?;
        self.forbid(0, true);
        let input = self.sources(Some(scan), from)?.unwrap_or_else(Node::unit);
        self.forbid(0, false);
        Ok((input, self.condition(condition, Clause::Plain("WHERE"))?))
    }

    fn on_conflict(
        &mut self,
        conflict: &'a ast::OnConflict,
        target: &mut Destination<'_>,
        row: &NewRow,
    ) -> Result<OnConflict> {
        let table = target.table.clone();
        let old = self.add_target_range(target)?;
        let indexes = self.conflict_indexes(table.schema(), &old, conflict.target.as_ref())?;
        if conflict.target.is_some() {
            table.check_privilege(Privilege::Select)?;
        }
        let Some(assignments) = &conflict.assignments else {
            return Ok(OnConflict { indexes, update: None, condition: None });
        };
        table.check_privilege(Privilege::Update)?;
        let columns = Range::of_table(table.schema(), &row.columns).columns;
        self.add_range(Range { name: Some("excluded".into()), columns, ..Range::default() })?;
        let update = Some(self.updated_row(table.schema(), assignments, &old)?);
        target.old = old;
        Ok(OnConflict {
            indexes,
            update,
            condition: self.condition(conflict.condition.as_ref(), Clause::Plain("WHERE"))?,
        })
    }

    /// Finds the unique indexes that `ON CONFLICT` names or implies.
    fn conflict_indexes(
        &mut self,
        schema: &TableSchema,
        row: &[ColumnId],
        target: Option<&'a ConflictTarget>,
    ) -> Result<Vec<usize>> {
        let mut unique = schema.indexes.iter().enumerate().filter(|(_, index)| index.is_unique);
        let (keys, predicate) = match target {
            None => return Ok(unique.map(|(position, _)| position).collect()),
            Some(ConflictTarget::Constraint(name)) => {
                let message =
                    format!("constraint \"{name}\" for table \"{}\" does not exist", schema.name);
                let found = unique.find(|(_, index)| index.is_constraint && index.name == *name);
                return found
                    .map(|(position, _)| vec![position])
                    .ok_or_else(|| SqlError::new("42704", message));
            }
            Some(ConflictTarget::Columns(keys, predicate)) => (keys, predicate),
        };
        let clause = Clause::Plain("ON CONFLICT");
        let keys = self.in_clause(clause, |binder| binder.exprs(keys))?;
        let predicate = self.condition(predicate.as_ref(), clause)?;
        let mut indexes = Vec::new();
        for (position, index) in unique {
            let computed = schema.computed_keys.iter().find(|key| key.name == index.name);
            let mut stored = |text: &String| self.stored_expression(text, Some((schema, row)));
            let filter =
                computed.and_then(|key| key.predicate.as_ref()).map(&mut stored).transpose()?;
            let parts = match computed {
                Some(key) => key.parts.iter().map(stored).collect::<Result<Vec<_>>>()?,
                None => index
                    .columns
                    .iter()
                    .filter_map(|column| row.get(*column))
                    .map(|id| self.reference(*id))
                    .collect(),
            };
            match (filter, &predicate) {
                _ if !self.contains_all(&keys, &parts) || !self.contains_all(&parts, &keys) => {}
                (Some(_), None) => {}
                // PostgreSQL proves further implications.
                (Some(filter), Some(given))
                    if !self.contains_all(conjuncts(given), conjuncts(&filter)) =>
                {
                    return Err(SqlError::not_supported(format!(
                        "ON CONFLICT must repeat the condition of the index \"{}\"",
                        index.name
                    )));
                }
                _ => indexes.push(position),
            }
        }
        match indexes.is_empty() {
            true => Err(invalid_reference(
                "there is no unique constraint matching the ON CONFLICT specification",
            )),
            false => Ok(indexes),
        }
    }

    fn contains_all(&self, exprs: &[Expr], sought: &[Expr]) -> bool {
        sought.iter().all(|one| exprs.iter().any(|expr| self.is_same(expr, one)))
    }

    fn merge(
        &mut self,
        target: &mut Destination<'_>,
        source: &'a ast::FromItem,
        condition: &'a ast::Expr,
        clauses: &'a [ast::MergeClause],
    ) -> Result<Changes> {
        let scan = self.scan_target(target)?;
        let left = self.hiding(1, |binder| binder.source(source))?.into();
        let condition = self.condition(Some(condition), Clause::Plain("JOIN/ON"))?;
        let (right, marker) = self.mark(scan, 0..0)?;
        let mut actions = Vec::new();
        for (index, clause) in clauses.iter().enumerate() {
            if clauses.iter().take(index).any(|earlier| {
                earlier.is_matched == clause.is_matched && earlier.condition.is_none()
            }) {
                return Err(syntax_error(
                    "unreachable WHEN clause specified after unconditional WHEN clause",
                ));
            }
            let (own, action) = self.hiding(usize::from(!clause.is_matched), |binder| {
                binder.merge_clause(target, clause)
            })?;
            let applies = boolean(ExprKind::IsNull {
                operand: self.read(marker)?.into(),
                is_negated: clause.is_matched,
            });
            actions.push((Some(combine(true, [applies].into_iter().chain(own).collect())), action));
        }
        let kind = if clauses.iter().all(|clause| clause.is_matched) {
            JoinKind::Inner
        } else {
            JoinKind::Left
        };
        Ok((Node::Join { kind, left, right: right.into(), condition }, actions))
    }

    fn merge_clause(
        &mut self,
        target: &Destination<'_>,
        clause: &'a ast::MergeClause,
    ) -> Result<(Option<Expr>, Action)> {
        self.level.clause = Clause::Plain("MERGE");
        let condition = self.condition(clause.condition.as_ref(), self.level.clause)?;
        let schema = target.table.schema();
        let (privilege, action) = match &clause.action {
            MergeAction::Insert(insert) => {
                (Privilege::Insert, Action::Insert(self.merged_row(schema, insert)?, None))
            }
            MergeAction::Update(assignments) => (
                Privilege::Update,
                Action::Update(self.updated_row(schema, assignments, &target.old)?),
            ),
            MergeAction::Delete => (Privilege::Delete, Action::Delete),
            MergeAction::Nothing => (Privilege::Select, Action::Nothing),
        };
        target.table.check_privilege(privilege).map(|()| (condition, action))
    }
}
