//! Common table expressions (section 7.8).

use super::column::ColumnInfo;
use super::query::{Relation, Unknowns};
use super::scope::rename_columns;
use super::{Binder, mismatch};
use crate::bound::{ColumnId, Cte, CteId, JoinKind, Node, Query, SetOperator};
use crate::syntax::ast;
use kanjo_sql_types::{Result, SqlError, Type};

/// A name that `WITH` defines.
pub(super) struct CteEntry {
    alias: ast::Alias,
    id: CteId,
    progress: Progress,
    columns: Vec<(String, ColumnId)>,
    references: usize,
}

/// How far a common table expression is bound. Only `RECURSIVE` makes it visible before it is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Pending,
    /// Its query is being bound, but not the part that may refer to it.
    Started,
    /// The recursive term is being bound.
    Recursing,
    Bound,
    /// It is a data change without `RETURNING`.
    WithoutRows,
}

fn invalid_recursion(name: &str, fault: &str) -> SqlError {
    SqlError::new(
        "42P19",
        format!("recursive reference to query \"{name}\" must not appear {fault}"),
    )
}

/// Returns whether the work table is an input of a tree, in a place where its rows only add to
/// the result.
fn reads_monotonically(node: &Node, id: CteId) -> bool {
    let reads = |input| reads_monotonically(input, id);
    match node {
        Node::WorkTable { cte, .. } => *cte == id,
        Node::Join { kind: JoinKind::Full, .. } => false,
        Node::Join { kind: JoinKind::Left, left: kept, .. }
        | Node::Join { kind: JoinKind::Right, right: kept, .. } => reads(kept),
        Node::SetOperation {
            operator: SetOperator::Intersect | SetOperator::Except,
            is_all: true,
            ..
        } => false,
        Node::SetOperation { operator: SetOperator::Except, inputs, .. } => {
            inputs.first().is_some_and(|first| reads(&first.root))
        }
        _ => node.parts().0.into_iter().any(reads),
    }
}

impl<'a> Binder<'a> {
    /// Binds a `WITH` clause, and makes its names visible in the current level.
    pub fn ctes(&mut self, with: &'a ast::With) -> Result<Vec<Cte>> {
        let first = self.state.cte_count;
        self.state.cte_count += with.ctes.len();
        let entry = |id, text: &ast::Cte| CteEntry {
            alias: text.alias.clone(),
            id: CteId(id),
            progress: Progress::Pending,
            columns: Vec::new(),
            references: 0,
        };
        if with.is_recursive {
            self.level.ctes.extend((first..).zip(&with.ctes).map(|(id, text)| entry(id, text)));
        }
        let mut ctes = Vec::new();
        for (index, text) in with.ctes.iter().enumerate() {
            self.link()?;
            let (id, name) = (CteId(first + index), &text.alias.name);
            if with.ctes.iter().take(index).any(|earlier| earlier.alias.name == *name) {
                return Err(SqlError::new(
                    "42712",
                    format!("WITH query name \"{name}\" specified more than once"),
                ));
            }
            let writes = text.query.is_change();
            if writes && !(self.is_statement && self.outer.len() == 1) {
                return Err(SqlError::not_supported(
                    "WITH clause containing a data-modifying statement must be at the top level",
                ));
            }
            self.advance_cte(id, Progress::Started, &[], &[])?;
            let Relation { query, names } = self.recursive_query(
                &text.query,
                Unknowns::AsText,
                with.is_recursive.then_some(id),
            )?;
            if !with.is_recursive {
                self.level.ctes.push(entry(id.0, text));
            }
            self.advance_cte(
                id,
                if text.query.returns_rows() { Progress::Bound } else { Progress::WithoutRows },
                &names,
                &query.columns,
            )?;
            ctes.push(Cte {
                id,
                query,
                references: 0,
                is_materialized: text.is_materialized,
                writes,
            });
        }
        Ok(ctes)
    }

    /// Defines the common table expressions of the current level for its bound body.
    pub fn with_node(&self, mut ctes: Vec<Cte>, body: Node) -> Node {
        ctes.iter_mut()
            .zip(&self.level.ctes)
            .for_each(|(cte, entry)| cte.references = entry.references);
        Node::With { ctes, body: body.into() }
    }

    fn cte_entry(&mut self, id: CteId) -> Option<&mut CteEntry> {
        self.levels_mut().flat_map(|level| &mut level.ctes).find(|entry| entry.id == id)
    }

    fn advance_cte(
        &mut self,
        id: CteId,
        progress: Progress,
        names: &[String],
        columns: &[ColumnId],
    ) -> Result<()> {
        let Some(entry) = self.cte_entry(id) else { return Ok(()) };
        (entry.progress, entry.references) = (progress, 0);
        entry.columns = names.iter().cloned().zip(columns.iter().copied()).collect();
        match progress {
            Progress::Recursing | Progress::Bound => {
                rename_columns(entry.columns.iter_mut().map(|(name, _)| name), &entry.alias)
            }
            _ => Ok(()),
        }
    }

    /// Binds the last operand of a union, which may refer to the rows found so far.
    pub fn recursive_union(
        &mut self,
        cte: CteId,
        initial: Query,
        names: &[String],
        operand: &'a ast::SetOperand,
    ) -> Result<Query> {
        let typed = initial.columns.iter().map(|id| {
            let info = self.state.column(*id).clone();
            self.new_column(ColumnInfo {
                ty: if info.ty == Type::UNKNOWN { Type::TEXT } else { info.ty },
                origin: None,
                substitute: None,
                ..info
            })
        });
        let working = typed.collect::<Result<Vec<_>>>()?;
        self.advance_cte(cte, Progress::Recursing, names, &working)?;
        let step = self.query(&operand.query, Unknowns::Kept)?.query;
        let Some(name) = self
            .cte_entry(cte)
            .filter(|entry| entry.references > 0)
            .map(|entry| entry.alias.name.clone())
        else {
            return self.set_operation(initial, step, operand);
        };
        if !reads_monotonically(&step.root, cte) {
            return Err(invalid_recursion(
                &name,
                "within a subquery, an outer join, INTERSECT or EXCEPT",
            ));
        }
        let columns = self.common_columns(&initial, &step, operand)?;
        for (number, (first, overall)) in (1..).zip(working.iter().zip(&columns)) {
            let [first, overall] = [first, overall]
                .map(|id| self.state.column(*id))
                .map(|info| info.ty.format(info.modifier));
            if first != overall {
                let message = format!(
                    "recursive query \"{name}\" column {number} has type {first} in non-recursive term but type {overall} overall"
                );
                return Err(mismatch(message)
                    .hint("Cast the output of the non-recursive term to the correct type."));
            }
        }
        let (initial, step) = (
            self.convert_columns(initial, &columns)?.into(),
            self.convert_columns(step, &columns)?.into(),
        );
        Ok(Query {
            root: Node::Recursive {
                cte,
                initial,
                step,
                is_all: operand.is_all,
                columns: columns.clone(),
            },
            columns,
        })
    }

    /// Reads the common table expression of a name, if there is one.
    pub fn cte_scan(&mut self, name: &str) -> Result<Option<Relation>> {
        let Some(entry) = self
            .levels_mut()
            .flat_map(|level| &mut level.ctes)
            .find(|entry| entry.alias.name == name)
        else {
            return Ok(None);
        };
        entry.references += 1;
        let (cte, (names, defined)): (_, (Vec<_>, Vec<_>)) =
            (entry.id, entry.columns.iter().cloned().unzip());
        let is_recursive = match entry.progress {
            Progress::Bound => false,
            Progress::Recursing if entry.references == 1 => true,
            Progress::Recursing => return Err(invalid_recursion(name, "more than once")),
            Progress::Started => {
                return Err(invalid_recursion(name, "outside the last term of a UNION"));
            }
            Progress::Pending => {
                return Err(SqlError::not_supported(format!(
                    "a reference to the later WITH query \"{name}\" is not supported"
                )));
            }
            Progress::WithoutRows => {
                return Err(SqlError::not_supported(format!(
                    "WITH query \"{name}\" does not have a RETURNING clause"
                )));
            }
        };
        self.level.is_recursive |= is_recursive;
        let columns = defined
            .into_iter()
            .map(|id| self.column_for(&self.reference(id)))
            .collect::<Result<Vec<_>>>()?;
        let root = if is_recursive {
            Node::WorkTable { cte, columns: columns.clone() }
        } else {
            Node::CteScan { cte, columns: columns.clone() }
        };
        Ok(Some(Relation { query: Query { root, columns }, names }))
    }
}
