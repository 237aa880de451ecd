//! Checks that keep smallest units apart from decimal amounts.
//!
//! A column keeps its [`Suffix`] through subqueries, views and arithmetic, whatever it is called
//! there. A half or a percentage of smallest units is still in smallest units.

use super::{Binder, mismatch};
use crate::bound::{ColumnId, Expr, ExprKind};
use crate::suffix::Suffix;
use kanjo_sql_types::function::Function;
use kanjo_sql_types::{Category, Result, Type};

/// The only function whose result is known to be in another unit than its argument.
const CONVERSION: &str = "kanjo.to_decimal";

impl Binder<'_> {
    /// Returns the suffix of the column from which a value comes without a conversion.
    pub fn suffix(&self, expr: &Expr) -> Option<Suffix> {
        match &expr.kind {
            ExprKind::Column(id) => self.state.column(*id).suffix,
            ExprKind::Cast { operand, .. } => self.suffix(operand),
            _ if expr.ty.category() != Category::Numeric => None,
            ExprKind::Call { function, .. } if function.name == CONVERSION => None,
            ExprKind::Subquery(subquery) => {
                subquery.query.columns.iter().find_map(|id| self.state.column(*id).suffix)
            }
            ExprKind::Call { function, .. } if function.name == "/" => {
                self.operand_suffix(expr).filter(|it| *it != Suffix::UserMinor)
            }
            _ => self.operand_suffix(expr),
        }
    }

    fn operand_suffix(&self, expr: &Expr) -> Option<Suffix> {
        expr.operands().into_iter().filter_map(|operand| self.suffix(operand)).min()
    }

    /// Returns the hint for a name that one of `columns` has only with its suffix.
    pub fn suffix_hint<'c>(
        &self,
        columns: impl IntoIterator<Item = &'c (String, ColumnId)>,
        name: &str,
    ) -> Option<String> {
        columns.into_iter().find_map(|(own, id)| self.state.column(*id).suffix?.hint(own, name))
    }

    /// Refuses smallest units where a function of the ledger takes a decimal amount. They would pay
    /// 1,250.00 for 12.50.
    pub fn check_units(&self, function: &Function, args: &[Expr]) -> Result<()> {
        let is_misread = |(name, arg): &(&&str, &Expr)| {
            arg.ty == Type::NUMERIC
                && Suffix::of(name).is_none()
                && matches!(self.suffix(arg), Some(Suffix::Minor | Suffix::UserMinor))
        };
        let names = if function.name.starts_with("kanjo.") { function.param_names } else { &[] };
        let Some((name, _)) = names.iter().zip(args).find(is_misread) else { return Ok(()) };
        let message = format!(
            "{}: {name} must be a decimal amount, but comes from a column of smallest units",
            function.name
        );
        Err(mismatch(message).hint("Convert it, as in kanjo.to_decimal(token, amount_minor)."))
    }
}
