//! What the binder knows of each column, beyond what the bound tree records.

use super::scope::{Clause, LevelId};
use super::{Binder, State};
use crate::bound::{ColumnId, Expr, ExprKind, SubqueryKind};
use crate::catalog::TableSchema;
use crate::suffix::Suffix;
use kanjo_sql_types::function::Param;
use kanjo_sql_types::{Datum, Modifier, RecordField, Result, Type};
use std::sync::Arc;

/// What is known of a column.
#[derive(Clone)]
pub(super) struct ColumnInfo {
    pub ty: Type,
    pub modifier: Modifier,
    /// The table's OID and the column's number, if its values are those of a table's column.
    pub origin: Option<(u32, i16)>,
    /// The table's OID and the column's position, if it belongs to a row of the table.
    pub source: Option<(u32, usize)>,
    /// The level in which expressions can refer to it, and what it is there.
    pub owner: Option<(LevelId, Role)>,
    pub is_read: bool,
    /// Whether its collation is "C".
    pub is_c_collated: bool,
    /// The suffix of the column from which its values come without a conversion.
    pub suffix: Option<Suffix>,
    /// The fields of a record.
    pub fields: Option<Arc<[RecordField]>>,
    /// The expression that stands for it: a literal or parameter whose type is still `unknown`, or
    /// the merged columns of `USING`.
    pub substitute: Option<Box<Expr>>,
}

impl ColumnInfo {
    pub const fn new(ty: Type, modifier: Modifier) -> Self {
        Self {
            ty,
            modifier,
            origin: None,
            source: None,
            owner: None,
            is_read: false,
            is_c_collated: false,
            suffix: None,
            fields: None,
            substitute: None,
        }
    }
}

/// What produces a column of a level.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Input,
    Aggregate,
    Window,
    /// A set-returning function, with the number of such functions that nest in its arguments.
    Set(usize),
}

impl State {
    pub fn column(&self, id: ColumnId) -> &ColumnInfo {
        const MISSING: &ColumnInfo = &ColumnInfo::new(Type::UNKNOWN, Modifier::None);
        self.columns.get(id.0).unwrap_or(MISSING)
    }
}

impl Binder<'_> {
    pub fn new_column(&mut self, info: ColumnInfo) -> Result<ColumnId> {
        self.tick()?;
        self.state.columns.push(info);
        Ok(ColumnId(self.state.columns.len() - 1))
    }

    /// Creates a column that holds the values of an expression.
    pub fn column_for(&mut self, expr: &Expr) -> Result<ColumnId> {
        self.new_column(ColumnInfo {
            origin: if let ExprKind::Column(id) = expr.kind {
                self.state.column(id).origin
            } else {
                None
            },
            is_c_collated: self.is_c_collated(expr),
            suffix: self.suffix(expr),
            fields: self.fields(expr),
            substitute: (expr.ty == Type::UNKNOWN).then(|| expr.clone().into()),
            ..ColumnInfo::new(expr.ty, expr.modifier)
        })
    }

    /// Adds an expression to a list of computed columns, and returns its column.
    pub fn define(
        &mut self,
        expr: Expr,
        definitions: &mut Vec<(ColumnId, Expr)>,
    ) -> Result<ColumnId> {
        let id = self.column_for(&expr)?;
        definitions.push((id, expr));
        Ok(id)
    }

    /// Creates the columns of a row of a table.
    pub fn table_columns(&mut self, schema: &TableSchema) -> Result<Vec<ColumnId>> {
        let columns = schema.columns.iter().enumerate().map(|(position, column)| {
            let skipped = schema.unnumbered.partition_point(|other| *other < position);
            let origin =
                i16::try_from(position + 1 - skipped).ok().map(|number| (schema.oid, number));
            self.new_column(ColumnInfo {
                origin,
                source: Some((schema.oid, position)),
                suffix: column.suffix,
                ..ColumnInfo::new(column.ty, column.modifier)
            })
        });
        columns.collect()
    }

    pub fn set_owner(&mut self, id: ColumnId, level: LevelId, role: Role) {
        if let Some(info) = self.state.columns.get_mut(id.0) {
            info.owner = Some((level, role));
        }
    }

    /// Returns a reference to a column, or its substitute.
    pub fn reference(&self, id: ColumnId) -> Expr {
        let ColumnInfo { ty, modifier, substitute, .. } = self.state.column(id);
        substitute.as_deref().cloned().unwrap_or(Expr {
            kind: ExprKind::Column(id),
            ty: *ty,
            modifier: *modifier,
        })
    }

    /// Returns a reference to a column that the text reads.
    pub fn read(&mut self, id: ColumnId) -> Result<Expr> {
        if let Some(info) = self.state.columns.get_mut(id.0) {
            // What a generated column or an index reads needs no privilege.
            info.is_read |= self.level.clause != Clause::Standalone;
            if let Some((table, position)) = info.source.filter(|_| self.is_statement) {
                self.state.dependencies.tables.entry(table).or_default().insert(position);
            }
        }
        self.copy(&self.reference(id))
    }

    /// Returns the fields of a record, if they are known.
    pub fn fields(&self, expr: &Expr) -> Option<Arc<[RecordField]>> {
        match &expr.kind {
            _ if expr.ty != Type::RECORD => None,
            ExprKind::Row { fields, .. } => Some(fields.clone()),
            ExprKind::Column(id) => self.state.column(*id).fields.clone(),
            ExprKind::Case { branches, otherwise } => {
                match (branches.as_slice(), &otherwise.kind) {
                    ([(_, row)], ExprKind::Constant(Datum::Null)) => self.fields(row),
                    _ => None,
                }
            }
            ExprKind::Subquery(subquery) if matches!(subquery.kind, SubqueryKind::Scalar) => {
                self.state.column(*subquery.query.columns.first()?).fields.clone()
            }
            ExprKind::Call { function, .. } if !function.columns.is_empty() => {
                let field = |(name, param): &(&str, Param)| match param {
                    Param::Of(ty) => Some(RecordField { name: (*name).into(), ty: *ty }),
                    _ => None,
                };
                function.columns.iter().map(field).collect()
            }
            _ => None,
        }
    }

    /// Returns whether a string derives its collation from `COLLATE "C"`.
    pub fn is_c_collated(&self, expr: &Expr) -> bool {
        match &expr.kind {
            ExprKind::CollateC(_) => true,
            _ if !expr.ty.is_collatable() => false,
            ExprKind::Column(id) => self.state.column(*id).is_c_collated,
            ExprKind::Let { body, .. } => self.is_c_collated(body),
            ExprKind::Subquery(subquery) => {
                subquery.query.columns.iter().any(|id| self.state.column(*id).is_c_collated)
            }
            _ => expr.operands().into_iter().any(|operand| self.is_c_collated(operand)),
        }
    }

    /// Returns the owners of the columns that some expressions refer to.
    pub fn owners<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> Vec<(LevelId, Role)> {
        let mut owners = Vec::new();
        for expr in exprs {
            expr.walk(&mut |part| {
                if let ExprKind::Column(id) = part.kind {
                    owners.extend(self.state.column(id).owner);
                }
            });
        }
        owners
    }

    /// Returns whether an expression refers to a column of the innermost query with such a role.
    pub fn refers_to(&self, expr: &Expr, test: impl Fn(Role) -> bool) -> bool {
        self.owners([expr]).into_iter().any(|(level, role)| level == self.level.id && test(role))
    }
}
