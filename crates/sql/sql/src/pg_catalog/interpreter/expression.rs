//! Binding and type inference of the expressions in a [`Plan`](super::plan::Plan).

use super::bind::{BindError, BindResult, Binder, name_parts};
use super::function;
use super::plan::{Comparison, Node, SubqueryKind};
use super::value::{Datum, TypeCategory, category, item_type, lower_bound};
use crate::dml::fold_ident;
use crate::error::{SqlError, code};
use crate::pg_catalog::tables::types::{self, TYPES};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, CaseWhen, Expr, Ident, Subscript, TrimWhereField, UnaryOperator,
    Value,
};
use pgwire::api::Type;

/// A bound expression with its type.
pub(crate) struct TypedExpr {
    pub node: Node,
    pub ty: Type,
}

impl TypedExpr {
    pub(crate) fn new(node: Node, of: Type) -> Self {
        Self { node, ty: of }
    }

    fn bool(node: Node) -> Self {
        Self::new(node, Type::BOOL)
    }

    fn null() -> Self {
        Self::new(Node::Constant(Datum::Null), Type::UNKNOWN)
    }
}

/// Returns the array type with elements of type `item`, falling back to `text[]`.
pub(crate) fn array_of(item: &Type) -> Type {
    let known = TYPES.iter().find(|known| known.ty == *item);
    known.and_then(|known| known.array.clone()).unwrap_or(Type::TEXT_ARRAY)
}

/// Returns an operator's symbol, unwrapping `OPERATOR(pg_catalog.=)`.
pub(crate) fn symbol(operator: &BinaryOperator) -> String {
    match operator {
        BinaryOperator::PGCustomBinaryOperator(parts) => parts.last().cloned().unwrap_or_default(),
        other => other.to_string(),
    }
}

fn comparison(symbol: &str) -> Option<Comparison> {
    Some(match symbol {
        "=" => Comparison::Equal,
        "<>" | "!=" => Comparison::NotEqual,
        "<" => Comparison::Less,
        "<=" => Comparison::LessEqual,
        ">" => Comparison::Greater,
        ">=" => Comparison::GreaterEqual,
        "~~" => Comparison::Like(false),
        "~~*" => Comparison::Like(true),
        "!~~" => Comparison::NotLike(false),
        "!~~*" => Comparison::NotLike(true),
        "~" => Comparison::Matches(false),
        "~*" => Comparison::Matches(true),
        "!~" => Comparison::NotMatches(false),
        "!~*" => Comparison::NotMatches(true),
        _ => return None,
    })
}

fn incomparable(left: &Type, right: &Type) -> SqlError {
    let (left, right) = (left.name(), right.name());
    let message = format!("operator does not exist: {left} and {right} are not comparable");
    SqlError::new(code::NO_FUNCTION, message)
}

/// Returns the name that PostgreSQL gives an output column without an alias.
pub(crate) fn name(expr: &Expr) -> String {
    let fixed = |name: &str| name.to_owned();
    match expr {
        Expr::Identifier(name) => fold_ident(name),
        Expr::CompoundIdentifier(parts) => parts.last().map(fold_ident).unwrap_or_default(),
        Expr::Function(function) => name_parts(&function.name).pop().unwrap_or_default(),
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => name(inner),
        Expr::Cast { expr, data_type, .. } => match name(expr).as_str() {
            "?column?" => {
                let of = types::by_name(&data_type.to_string());
                of.map_or_else(|| fixed("?column?"), |of| of.name().to_owned())
            }
            known => fixed(known),
        },
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|access| match access {
                AccessExpr::Dot(Expr::Identifier(name)) => Some(fold_ident(name)),
                _ => None,
            });
            field.unwrap_or_else(|| name(root))
        }
        Expr::Case { else_result, .. } => match else_result.as_deref().map(name) {
            Some(known) if known != "?column?" => known,
            _ => fixed("case"),
        },
        Expr::Exists { .. } => fixed("exists"),
        Expr::Array(_) => fixed("array"),
        Expr::Trim { .. } => fixed("btrim"),
        Expr::Substring { .. } => fixed("substring"),
        _ => fixed("?column?"),
    }
}

impl Binder {
    pub(crate) fn expression(&mut self, expr: &Expr) -> BindResult<TypedExpr> {
        let not = |node| Node::Not(Box::new(node));
        Ok(match expr {
            Expr::Identifier(name) => match function::find(&fold_ident(name), 0) {
                // CURRENT_CATALOG and similar functions are written without parentheses.
                Some(function) if name.quote_style.is_none() && function.name.contains('_') => {
                    self.call(function.name, vec![])?
                }
                _ => self.column(&[fold_ident(name)])?,
            },
            Expr::CompoundIdentifier(parts) => {
                self.column(&parts.iter().map(fold_ident).collect::<Vec<_>>())?
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                self.field_access(root, access_chain)?
            }
            Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => self.expression(inner)?,
            Expr::Value(value) => self.literal(&value.value)?,
            Expr::BinaryOp { left, op, right } => self.binary(left, op, right)?,
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => {
                let inner = self.expression(expr)?;
                TypedExpr::bool(not(self.coerce(inner, &Type::BOOL).node))
            }
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
                let inner = self.expression(expr)?;
                self.call("-", vec![inner])?
            }
            Expr::UnaryOp { op: UnaryOperator::Plus, expr } => self.expression(expr)?,
            Expr::IsNull(inner) => {
                TypedExpr::bool(Node::IsNull(Box::new(self.expression(inner)?.node)))
            }
            Expr::IsNotNull(inner) => {
                TypedExpr::bool(not(Node::IsNull(Box::new(self.expression(inner)?.node))))
            }
            Expr::IsTrue(inner) => self.truth_test(inner, true, false)?,
            Expr::IsNotTrue(inner) => self.truth_test(inner, true, true)?,
            Expr::IsFalse(inner) => self.truth_test(inner, false, false)?,
            Expr::IsNotFalse(inner) => self.truth_test(inner, false, true)?,
            Expr::IsDistinctFrom(left, right) => self.distinct(left, right)?,
            Expr::IsNotDistinctFrom(left, right) => {
                TypedExpr::bool(not(self.distinct(left, right)?.node))
            }
            Expr::Exists { subquery, negated } => {
                let found = self.subquery(subquery, SubqueryKind::Exists)?.node;
                TypedExpr::bool(if *negated { not(found) } else { found })
            }
            Expr::Subquery(query) => self.subquery(query, SubqueryKind::Value)?,
            Expr::Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())?
            }
            Expr::Cast { expr, data_type, .. } => self.cast(expr, &data_type.to_string())?,
            Expr::Array(array) => {
                let items = array.elem.iter().map(|item| self.expression(item));
                let items = items.collect::<BindResult<Vec<TypedExpr>>>()?;
                let (items, item) = self.unify(items);
                TypedExpr::new(Node::Array(items), array_of(&item))
            }
            Expr::Function(function) => self.function(function)?,
            other => self.predicate(other)?,
        })
    }

    /// Binds predicates with keyword syntax (`IN`, `BETWEEN`, `LIKE`, …), `SUBSTRING` and `TRIM`.
    fn predicate(&mut self, expr: &Expr) -> BindResult<TypedExpr> {
        let negate_if =
            |node, negated| TypedExpr::bool(if negated { Node::Not(Box::new(node)) } else { node });
        match expr {
            Expr::InList { expr, list, negated } => {
                let left = self.expression(expr)?;
                let items = list.iter().map(|item| {
                    let item = self.expression(item)?;
                    Ok(if left.ty == Type::UNKNOWN { item } else { self.coerce(item, &left.ty) })
                });
                let items = items.collect::<BindResult<Vec<TypedExpr>>>()?;
                let (items, item) = self.unify(items);
                let left = self.coerce(left, &item);
                let list = TypedExpr::new(Node::Array(items), array_of(&left.ty));
                Ok(negate_if(
                    self.compare_elements(Comparison::Equal, left, list, false)?.node,
                    *negated,
                ))
            }
            Expr::InSubquery { expr, subquery, negated } => {
                let left = self.expression(expr)?;
                let list = self.subquery(subquery, SubqueryKind::Array)?;
                Ok(negate_if(
                    self.compare_elements(Comparison::Equal, left, list, false)?.node,
                    *negated,
                ))
            }
            Expr::AnyOp { left, compare_op, right, .. } => {
                self.any_or_all(left, compare_op, right, false)
            }
            Expr::AllOp { left, compare_op, right } => {
                self.any_or_all(left, compare_op, right, true)
            }
            Expr::Between { expr, negated, low, high } => {
                let value = self.expression(expr)?;
                let ends = vec![self.expression(low)?, self.expression(high)?];
                let mut all = self.comparable(value, ends)?.into_iter().map(Box::new);
                let (Some(value), Some(low), Some(high)) = (all.next(), all.next(), all.next())
                else {
                    return Err(BindError::Unsupported);
                };
                Ok(negate_if(Node::Between(value, low, high), *negated))
            }
            Expr::Like { negated, any: false, expr, pattern, escape_char: None } => {
                let (left, right) = (self.expression(expr)?, self.expression(pattern)?);
                let like = self.bind_comparison(Comparison::Like(false), left, right)?;
                Ok(negate_if(like.node, *negated))
            }
            Expr::ILike { negated, any: false, expr, pattern, escape_char: None } => {
                let (left, right) = (self.expression(expr)?, self.expression(pattern)?);
                let like = self.bind_comparison(Comparison::Like(true), left, right)?;
                Ok(negate_if(like.node, *negated))
            }
            Expr::Substring { expr, substring_from, substring_for, .. } => {
                let mut arguments = vec![self.expression(expr)?];
                arguments.push(match substring_from {
                    Some(from) => self.expression(from)?,
                    None => TypedExpr::new(Node::Constant(Datum::Int(1)), Type::INT4),
                });
                if let Some(count) = substring_for {
                    arguments.push(self.expression(count)?);
                }
                self.call("substring", arguments)
            }
            Expr::Trim { trim_where, trim_what, expr, trim_characters: None } => {
                let name = match trim_where {
                    Some(TrimWhereField::Leading) => "ltrim",
                    Some(TrimWhereField::Trailing) => "rtrim",
                    _ => "btrim",
                };
                let mut arguments = vec![self.expression(expr)?];
                if let Some(what) = trim_what {
                    arguments.push(self.expression(what)?);
                }
                self.call(name, arguments)
            }
            _ => Err(BindError::Unsupported),
        }
    }

    fn literal(&mut self, value: &Value) -> BindResult<TypedExpr> {
        let (value, of) = match value {
            Value::Number(number, _) => {
                let number: i64 = number.to_string().parse().map_err(|_| BindError::Unsupported)?;
                let is_small = i32::try_from(number).is_ok();
                (Datum::Int(number), if is_small { Type::INT4 } else { Type::INT8 })
            }
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => {
                (Datum::text(text), Type::UNKNOWN)
            }
            Value::Boolean(value) => (Datum::Bool(*value), Type::BOOL),
            Value::Null => (Datum::Null, Type::UNKNOWN),
            Value::Placeholder(name) => {
                let number = name.strip_prefix('$').and_then(|number| number.parse().ok());
                let at = number.and_then(|number: u16| usize::from(number).checked_sub(1));
                let at = at.ok_or(BindError::Unsupported)?;
                while self.parameters.len() <= at {
                    self.parameters.push(Type::UNKNOWN);
                }
                let of = self.parameters.get(at).cloned().unwrap_or(Type::UNKNOWN);
                return Ok(TypedExpr::new(Node::Parameter(at), of));
            }
            _ => return Err(BindError::Unsupported),
        };
        Ok(TypedExpr::new(Node::Constant(value), of))
    }

    /// Coerces an expression to the type `to` if its own type is unknown, as with string literals
    /// and parameters.
    pub(crate) fn coerce(&mut self, of: TypedExpr, to: &Type) -> TypedExpr {
        if of.ty == Type::REGPROC && category(to) == TypeCategory::Number {
            return TypedExpr::new(Node::Call(&function::REGPROC_TO_OID, vec![of.node]), Type::OID);
        }
        if of.ty != Type::UNKNOWN || *to == Type::UNKNOWN {
            return of;
        }
        if let Node::Parameter(at) = of.node {
            // Clients send object names as text.
            let is_name = matches!(*to, Type::REGCLASS | Type::REGTYPE | Type::REGNAMESPACE);
            let sent = if is_name { &Type::TEXT } else { to };
            if let Some(parameter) = self.parameters.get_mut(at) {
                parameter.clone_from(sent);
            }
            let node = Node::Cast(Box::new(of.node), sent.clone(), to.clone());
            return TypedExpr::new(if is_name { node } else { Node::Parameter(at) }, to.clone());
        }
        let is_text = category(to) == TypeCategory::Text && *to != Type::REGPROC;
        if is_text || matches!(of.node, Node::Constant(Datum::Null)) {
            return TypedExpr::new(of.node, to.clone());
        }
        TypedExpr::new(Node::Cast(Box::new(of.node), Type::TEXT, to.clone()), to.clone())
    }

    /// Coerces expressions to a common type, and returns them with that type.
    pub(crate) fn unify(&mut self, all: Vec<TypedExpr>) -> (Vec<Node>, Type) {
        let of = all.iter().map(|typed| &typed.ty).find(|of| **of != Type::UNKNOWN);
        let of = of.cloned().unwrap_or(Type::TEXT);
        let nodes = all.into_iter().map(|typed| self.coerce(typed, &of).node);
        (nodes.collect(), of)
    }

    pub(crate) fn bind_comparison(
        &mut self,
        comparison: Comparison,
        left: TypedExpr,
        right: TypedExpr,
    ) -> BindResult<TypedExpr> {
        let (left_type, right_type) = (left.ty.clone(), right.ty.clone());
        let left = self.coerce(left, &right_type);
        let right = self.coerce(right, &left_type);
        let (left, right) = (self.coerce(left, &Type::TEXT), self.coerce(right, &Type::TEXT));
        if category(&left.ty) != category(&right.ty) {
            return Err(incomparable(&left.ty, &right.ty).into());
        }
        let sides = (Box::new(left.node), Box::new(right.node));
        Ok(TypedExpr::bool(Node::Compare(comparison, sides.0, sides.1)))
    }

    fn binary(&mut self, left: &Expr, op: &BinaryOperator, right: &Expr) -> BindResult<TypedExpr> {
        let (left, right) = (self.expression(left)?, self.expression(right)?);
        let symbol = symbol(op);
        if let Some(comparison) = comparison(&symbol) {
            return self.bind_comparison(comparison, left, right);
        }
        let joined: fn(Box<Node>, Box<Node>) -> Node = match op {
            BinaryOperator::And => Node::And,
            BinaryOperator::Or => Node::Or,
            _ => {
                let is_list = |of: &TypedExpr| category(&of.ty) == TypeCategory::List;
                if symbol == "||" && (is_list(&left) || is_list(&right)) {
                    let (left_type, right_type) = (left.ty.clone(), right.ty.clone());
                    let left = self.coerce(left, &right_type);
                    let right = self.coerce(right, &left_type);
                    return self.call("array_cat", vec![left, right]);
                }
                return self.call(&symbol, vec![left, right]);
            }
        };
        let (left, right) = (self.coerce(left, &Type::BOOL), self.coerce(right, &Type::BOOL));
        Ok(TypedExpr::bool(joined(Box::new(left.node), Box::new(right.node))))
    }

    fn distinct(&mut self, left: &Expr, right: &Expr) -> BindResult<TypedExpr> {
        let (left, right) = (self.expression(left)?, self.expression(right)?);
        let Node::Compare(_, left, right) =
            self.bind_comparison(Comparison::Equal, left, right)?.node
        else {
            return Err(BindError::Unsupported);
        };
        Ok(TypedExpr::bool(Node::IsDistinct(left, right)))
    }

    /// Binds `IS [NOT] TRUE` or `IS [NOT] FALSE`, which never yield null.
    fn truth_test(&mut self, expr: &Expr, wanted: bool, negated: bool) -> BindResult<TypedExpr> {
        let value = self.expression(expr)?;
        let value = Box::new(self.coerce(value, &Type::BOOL).node);
        let wanted = Box::new(Node::Constant(Datum::Bool(wanted)));
        let differs = Node::IsDistinct(value, wanted);
        Ok(TypedExpr::bool(if negated { differs } else { Node::Not(Box::new(differs)) }))
    }

    fn any_or_all(
        &mut self,
        left: &Expr,
        op: &BinaryOperator,
        right: &Expr,
        all: bool,
    ) -> BindResult<TypedExpr> {
        let comparison = comparison(&symbol(op)).ok_or(BindError::Unsupported)?;
        let left = self.expression(left)?;
        let mut inside = right;
        while let Expr::Nested(inner) = inside {
            inside = inner;
        }
        let right = match inside {
            Expr::Subquery(query) => self.subquery(query, SubqueryKind::Array)?,
            other => self.expression(other)?,
        };
        self.compare_elements(comparison, left, right, all)
    }

    fn compare_elements(
        &mut self,
        comparison: Comparison,
        left: TypedExpr,
        right: TypedExpr,
        all: bool,
    ) -> BindResult<TypedExpr> {
        let right = self.coerce(right, &array_of(&left.ty));
        let item = item_type(&right.ty).cloned().unwrap_or(Type::TEXT);
        let left = self.coerce(left, &item);
        if category(&left.ty) != category(&item) {
            return Err(incomparable(&left.ty, &item).into());
        }
        let (left, right) = (Box::new(left.node), Box::new(right.node));
        Ok(TypedExpr::bool(Node::Quantified { comparison, left, right, all }))
    }

    fn case(
        &mut self,
        operand: Option<&Expr>,
        conditions: &[CaseWhen],
        otherwise: Option<&Expr>,
    ) -> BindResult<TypedExpr> {
        let (mut tests, mut results) = (Vec::new(), Vec::new());
        for CaseWhen { condition, result } in conditions {
            tests.push(self.expression(condition)?);
            results.push(self.expression(result)?);
        }
        // Bind the operand only once. Copying it into every branch would be exponential in nested
        // expressions.
        let operand = operand.map(|operand| self.expression(operand)).transpose()?;
        let (operand, tests) = match operand {
            Some(operand) => {
                let mut all = self.comparable(operand, tests)?.into_iter();
                (all.next(), all.collect())
            }
            None => {
                let tests = tests.into_iter().map(|test| self.coerce(test, &Type::BOOL).node);
                (None, tests.collect::<Vec<Node>>())
            }
        };
        results.push(match otherwise {
            Some(otherwise) => self.expression(otherwise)?,
            None => TypedExpr::null(),
        });
        let (mut results, of) = self.unify(results);
        let otherwise = results.pop().ok_or(BindError::Unsupported)?;
        let (branches, otherwise) = (tests.into_iter().zip(results).collect(), Box::new(otherwise));
        let node = match operand {
            Some(operand) => Node::Switch(Box::new(operand), branches, otherwise),
            None => Node::Case(branches, otherwise),
        };
        Ok(TypedExpr::new(node, of))
    }

    /// Coerces a value and the values it is compared with to one type, and returns them in that
    /// order.
    pub(crate) fn comparable(
        &mut self,
        first: TypedExpr,
        others: Vec<TypedExpr>,
    ) -> BindResult<Vec<Node>> {
        let all: Vec<TypedExpr> = std::iter::once(first).chain(others).collect();
        let of = all.iter().map(|typed| &typed.ty).find(|of| **of != Type::UNKNOWN);
        let of = of.cloned().unwrap_or(Type::TEXT);
        let nodes = all.into_iter().map(|typed| {
            let typed = self.coerce(typed, &of);
            match category(&typed.ty) == category(&of) {
                true => Ok(typed.node),
                false => Err(incomparable(&of, &typed.ty).into()),
            }
        });
        nodes.collect()
    }

    fn cast(&mut self, expr: &Expr, to: &str) -> BindResult<TypedExpr> {
        let to = types::by_name(to).ok_or(BindError::Unsupported)?;
        let inner = self.expression(expr)?;
        if inner.ty == Type::UNKNOWN {
            return Ok(self.coerce(inner, &to));
        }
        Ok(TypedExpr::new(Node::Cast(Box::new(inner.node), inner.ty, to.clone()), to))
    }

    /// Binds a subscript or field access: `a.b[1]`, `(row).field`.
    fn field_access(&mut self, root: &Expr, chain: &[AccessExpr]) -> BindResult<TypedExpr> {
        let mut chain = chain.iter().peekable();
        let mut path: Vec<Ident> = match root {
            Expr::Identifier(name) => vec![name.clone()],
            Expr::CompoundIdentifier(parts) => parts.clone(),
            _ => Vec::new(),
        };
        while let Some(AccessExpr::Dot(Expr::Identifier(name))) = chain.peek()
            && !path.is_empty()
        {
            path.push(name.clone());
            chain.next();
        }
        let mut of = match path.is_empty() {
            true => self.expression(root)?,
            false => self.column(&path.iter().map(fold_ident).collect::<Vec<_>>())?,
        };
        for access in chain {
            let (item, first, number) = match access {
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    let item = item_type(&of.ty).cloned().ok_or(BindError::Unsupported)?;
                    (item, lower_bound(&of.ty), self.expression(index)?.node)
                }
                AccessExpr::Dot(Expr::Identifier(name)) if of.ty == Type::RECORD => {
                    let field = if fold_ident(name) == "x" { 1 } else { 2 };
                    (Type::INT4, 1, Node::Constant(Datum::Int(field)))
                }
                _ => return Err(BindError::Unsupported),
            };
            of = TypedExpr::new(Node::Subscript(Box::new(of.node), Box::new(number), first), item);
        }
        Ok(of)
    }
}
