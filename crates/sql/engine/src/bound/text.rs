//! The text of an expression, as `pg_get_expr` prints it. It binds to the same expression again.

use super::{CallForm, ColumnId, Expr, ExprKind};
use crate::catalog::TableSchema;
use crate::syntax::quote_identifier;
use kanjo_sql_types::cast::Context;
use kanjo_sql_types::{BaseType, Datum, Environment, Modifier, Result, SqlError, Type, enums};

impl Expr {
    /// Prints a result of [`bind::expression`](crate::bind::expression) over the same `row`. An
    /// implicit cast at the top is left out. The pretty form has fewer parentheses.
    ///
    /// # Errors
    /// 0A000 for a subquery or parameter; 54000 if the text is too long.
    pub fn to_sql(
        &self,
        row: Option<&TableSchema>,
        is_pretty: bool,
        env: &dyn Environment,
    ) -> Result<String> {
        let mut shown = self;
        while let ExprKind::Cast {
            operand, context: Context::Implicit | Context::Assignment, ..
        } = &shown.kind
        {
            shown = operand;
        }
        Printer { row, is_pretty, env, shared: Vec::new() }.print(shown)
    }
}

/// How tightly the text of an expression holds together, as far as the pretty form relies on it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Binding {
    Or,
    And,
    Not,
    Operator,
    Sum,
    Product,
    Cast,
    Atom,
}

struct Printer<'a> {
    row: Option<&'a TableSchema>,
    is_pretty: bool,
    env: &'a dyn Environment,
    /// The operands of `Let`, which are printed wherever they are used.
    shared: Vec<(ColumnId, &'a Expr)>,
}

impl<'a> Printer<'a> {
    fn type_text(&self, ty: Type, modifier: Modifier) -> Result<String> {
        Ok(match (ty.base, modifier) {
            // `character` alone would mean a length of 1.
            (BaseType::Bpchar, Modifier::None) => {
                format!("bpchar{}", if ty.is_array { "[]" } else { "" })
            }
            _ => enums::type_name(ty, self.env)?.unwrap_or_else(|| ty.format(modifier)),
        })
    }

    /// Looks through `Let` and its columns.
    fn resolve(&mut self, expr: &'a Expr) -> &'a Expr {
        match &expr.kind {
            ExprKind::Let { id, value, body } => {
                if !self.shared.iter().any(|(own, _)| own == id) {
                    self.shared.push((*id, value));
                }
                self.resolve(body)
            }
            ExprKind::Column(id) => match self.shared.iter().find(|(own, _)| own == id) {
                Some((_, value)) => self.resolve(value),
                None => expr,
            },
            _ => expr,
        }
    }

    fn binding(&mut self, expr: &'a Expr) -> Binding {
        match &self.resolve(expr).kind {
            ExprKind::Or(_) => Binding::Or,
            ExprKind::And(_) => Binding::And,
            ExprKind::Not(_) => Binding::Not,
            ExprKind::Call { function, args, form: CallForm::Operator } => {
                match (function.name, args.len()) {
                    ("+" | "-", 2) => Binding::Sum,
                    ("*" | "/" | "%", 2) => Binding::Product,
                    _ => Binding::Operator,
                }
            }
            ExprKind::IsNull { .. }
            | ExprKind::IsBool { .. }
            | ExprKind::IsDistinct { .. }
            | ExprKind::Quantified { .. }
            | ExprKind::CollateC(_) => Binding::Operator,
            ExprKind::Cast { .. } => Binding::Cast,
            _ => Binding::Atom,
        }
    }

    /// Prints an operand, in parentheses unless it binds at least as tightly as `needed`.
    fn operand(&mut self, expr: &'a Expr, needed: Binding) -> Result<String> {
        let text = self.print(expr)?;
        Ok(if self.is_pretty && self.binding(expr) < needed { format!("({text})") } else { text })
    }

    /// Prints an operand of `AND`, `OR` or `NOT`.
    fn logical(&mut self, exprs: &'a [Expr], needed: Binding, separator: &str) -> Result<String> {
        let operands = exprs.iter().map(|expr| match self.resolve(expr).kind {
            ExprKind::Quantified { .. } => self.operand(expr, Binding::Atom),
            _ => self.operand(expr, needed),
        });
        Ok(operands.collect::<Result<Vec<_>>>()?.join(separator))
    }

    fn list(&mut self, exprs: impl IntoIterator<Item = &'a Expr>) -> Result<String> {
        Ok(exprs.into_iter().map(|expr| self.print(expr)).collect::<Result<Vec<_>>>()?.join(", "))
    }

    /// Prints the array or record before a subscript or field.
    fn container(&mut self, expr: &'a Expr) -> Result<String> {
        let text = self.print(expr)?;
        Ok(if matches!(self.resolve(expr).kind, ExprKind::Column(_)) {
            text
        } else {
            format!("({text})")
        })
    }

    fn print(&mut self, expr: &'a Expr) -> Result<String> {
        self.env.check_interrupt()?;
        let expr = self.resolve(expr);
        let text = self.operation(expr)?;
        self.env.check_value_size(text.len())?;
        let needs_parentheses = !self.is_pretty && self.binding(expr) < Binding::Cast;
        Ok(if needs_parentheses { format!("({text})") } else { text })
    }

    fn operation(&mut self, expr: &'a Expr) -> Result<String> {
        Ok(match &expr.kind {
            ExprKind::Constant(value) => self.constant(value, expr.ty, expr.modifier)?,
            ExprKind::Column(id) => quote_identifier(
                &self.row.and_then(|row| row.columns.get(id.0)).ok_or_else(unprintable)?.name,
            ),
            ExprKind::Call { form: CallForm::Keyword(keyword), .. } => keyword.to_uppercase(),
            ExprKind::Call { function, args, form: CallForm::Function } => {
                format!("{}({})", quote_identifier(function.name), self.list(args)?)
            }
            ExprKind::Call { function, args, form: CallForm::Operator } => {
                self.operator(expr, function.name, args)?
            }
            ExprKind::Cast { operand, .. } => self.cast(operand, expr.ty, expr.modifier)?,
            ExprKind::CollateC(operand) => {
                format!("{} COLLATE \"C\"", self.operand(operand, Binding::Cast)?)
            }
            ExprKind::NullIf { left, right, .. } => {
                format!("NULLIF({})", self.list([&**left, right])?)
            }
            ExprKind::Case { branches, otherwise } => {
                let branches = branches.iter().map(|(when, then)| {
                    Ok(format!("    WHEN {} THEN {}\n", self.print(when)?, self.print(then)?))
                });
                format!(
                    "\nCASE\n{}    ELSE {}\nEND",
                    branches.collect::<Result<String>>()?,
                    self.print(otherwise)?
                )
            }
            ExprKind::Coalesce(args) => format!("COALESCE({})", self.list(args)?),
            ExprKind::Extreme { args, is_greatest } => {
                format!("{}({})", if *is_greatest { "GREATEST" } else { "LEAST" }, self.list(args)?)
            }
            ExprKind::Array(elements) if elements.is_empty() => {
                format!("ARRAY[]::{}", self.type_text(expr.ty, expr.modifier)?)
            }
            ExprKind::Array(elements) => format!("ARRAY[{}]", self.list(elements)?),
            ExprKind::Element { array, index } => {
                format!("{}[{}]", self.container(array)?, self.print(index)?)
            }
            ExprKind::Slice { array, lower, upper } => {
                format!(
                    "{}[{}:{}]",
                    self.container(array)?,
                    self.list(lower.as_deref())?,
                    self.list(upper.as_deref())?
                )
            }
            ExprKind::Row { values, .. } => format!("ROW({})", self.list(values)?),
            _ => self.predicate(expr)?,
        })
    }

    fn predicate(&mut self, expr: &'a Expr) -> Result<String> {
        let not = |is_negated: &bool| if *is_negated { "NOT " } else { "" };
        Ok(match &expr.kind {
            ExprKind::And(operands) => self.logical(operands, Binding::And, " AND ")?,
            ExprKind::Or(operands) => self.logical(operands, Binding::Or, " OR ")?,
            ExprKind::Not(operand) => format!(
                "NOT {}",
                self.logical(std::slice::from_ref(operand), Binding::Operator, "")?
            ),
            ExprKind::IsNull { operand, is_negated } => {
                format!("{} IS {}NULL", self.operand(operand, Binding::Cast)?, not(is_negated))
            }
            ExprKind::IsBool { operand, value, is_negated } => {
                format!(
                    "{} IS {}{}",
                    self.operand(operand, Binding::Cast)?,
                    not(is_negated),
                    if *value { "TRUE" } else { "FALSE" }
                )
            }
            ExprKind::IsDistinct { left, right, .. } => {
                format!(
                    "{} IS DISTINCT FROM {}",
                    self.operand(left, Binding::Cast)?,
                    self.operand(right, Binding::Cast)?
                )
            }
            ExprKind::Quantified { operator, left, array, is_all } => {
                let (left, array) = (self.operand(left, Binding::Cast)?, self.print(array)?);
                format!(
                    "{left} {} {} ({array})",
                    operator.name,
                    if *is_all { "ALL" } else { "ANY" }
                )
            }
            _ => return Err(unprintable()),
        })
    }

    fn operator(&mut self, expr: &'a Expr, symbol: &str, args: &'a [Expr]) -> Result<String> {
        let (left_needs, right_needs) = match self.binding(expr) {
            Binding::Sum => (Binding::Sum, Binding::Product),
            Binding::Product => (Binding::Product, Binding::Cast),
            _ => (Binding::Cast, Binding::Cast),
        };
        match args {
            [left, right] => Ok(format!(
                "{} {symbol} {}",
                self.operand(left, left_needs)?,
                self.operand(right, right_needs)?
            )),
            [operand] => Ok(format!("{symbol} {}", self.operand(operand, right_needs)?)),
            _ => Err(unprintable()),
        }
    }

    fn cast(&mut self, operand: &'a Expr, ty: Type, modifier: Modifier) -> Result<String> {
        match &operand.kind {
            // These keywords are casts of `now()`.
            ExprKind::Call { form: CallForm::Keyword(keyword), .. }
                if operand.ty == Type::TIMESTAMPTZ
                    && (*keyword != "current_timestamp" || ty == Type::TIMESTAMPTZ) =>
            {
                let precision = if let Modifier::Precision(digits) = modifier {
                    format!("({digits})")
                } else {
                    String::new()
                };
                Ok(format!("{}{precision}", keyword.to_uppercase()))
            }
            ExprKind::Constant(value) if operand.ty == ty => self.constant(value, ty, modifier),
            _ if self.is_pretty => Ok(format!(
                "{}::{}",
                self.operand(operand, Binding::Cast)?,
                self.type_text(ty, modifier)?
            )),
            _ => Ok(format!("({})::{}", self.print(operand)?, self.type_text(ty, modifier)?)),
        }
    }

    fn constant(&self, value: &Datum, ty: Type, modifier: Modifier) -> Result<String> {
        let label = if ty == Type::UNKNOWN {
            String::new()
        } else {
            format!("::{}", self.type_text(ty, modifier)?)
        };
        if value.is_null() {
            return Ok(format!("NULL{label}"));
        }
        let text = enums::literal_text(value, ty, self.env)?;
        let is_unsigned = text.starts_with(|first: char| first.is_ascii_digit());
        Ok(match (value, ty) {
            (Datum::Bool(value), _) => value.to_string(),
            (_, Type::INT4) if is_unsigned => text,
            (_, Type::NUMERIC) if is_unsigned && text.contains('.') => {
                format!("{text}{}", if modifier == Modifier::None { "" } else { &label })
            }
            _ => format!("'{}'{label}", text.replace('\'', "''")),
        })
    }
}

fn unprintable() -> SqlError {
    SqlError::not_supported(
        "subqueries, parameters and fields of records are not supported in a stored expression",
    )
}
