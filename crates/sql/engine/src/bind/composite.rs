//! Rows and arrays: their constructors, fields and subscripts (section 4.2).

use super::coercion::array_of;
use super::{Binder, mismatch};
use crate::bound::{Expr, ExprKind};
use crate::suffix::Suffix;
use crate::syntax::ast::{self, ExprKind as Syntax};
use kanjo_sql_types::cast::Context;
use kanjo_sql_types::{Modifier, RecordField, Result, SqlError, Type, code};

/// Builds a row value from named fields.
pub(super) fn record(columns: Vec<(String, Expr)>) -> Expr {
    let (fields, values): (Vec<_>, _) = columns
        .into_iter()
        .map(|(name, value)| (RecordField { name, ty: value.ty }, value))
        .unzip();
    Expr::new(ExprKind::Row { fields: fields.into(), values }, Type::RECORD)
}

fn element_type(ty: Type) -> Result<Type> {
    ty.element().ok_or_else(|| {
        mismatch(format!("cannot subscript type {ty} because it does not support subscripting"))
    })
}

fn unknown_fields(ty: Type) -> SqlError {
    match ty {
        Type::RECORD => SqlError::not_supported("selecting fields of this record is not supported"),
        _ => SqlError::new(
            "42809",
            format!("column notation applied to type {ty}, which is not a composite type"),
        ),
    }
}

impl<'a> Binder<'a> {
    /// Binds a list in which `name.*` and `(record).*` stand for their columns.
    pub fn expand(&mut self, list: &'a [ast::Expr]) -> Result<Vec<Expr>> {
        let mut values = Vec::with_capacity(list.len());
        for item in list {
            match self.expansion(item)? {
                Some(columns) => values.extend(columns.into_iter().map(|(_, value)| value)),
                None => values.push(self.expr(item)?),
            }
        }
        Ok(values)
    }

    /// Returns the columns of an item that ends in `*`.
    pub fn expansion(&mut self, item: &'a ast::Expr) -> Result<Option<Vec<(String, Expr)>>> {
        let columns = match &item.kind {
            Syntax::Star(qualifier) => self.star(qualifier),
            Syntax::Field(record, None) => {
                self.expr(record).and_then(|record| self.all_fields(record))
            }
            _ => return Ok(None),
        };
        columns.map(Some).map_err(|error| item.position.locate(error))
    }

    pub fn all_fields(&mut self, record: Expr) -> Result<Vec<(String, Expr)>> {
        let fields = self.fields(&record).ok_or_else(|| unknown_fields(record.ty))?;
        let names = fields.iter().map(|field| field.name.clone());
        if let ExprKind::Row { values, .. } = record.kind {
            return Ok(names.zip(values).collect());
        }
        if !record.is_repeatable() {
            return Err(SqlError::not_supported(
                "(…).* of a subquery or volatile function is not supported",
            ));
        }
        let values = fields.iter().enumerate().map(|(index, field)| {
            self.copy(&record)
                .map(|record| Expr::new(ExprKind::Field { record: record.into(), index }, field.ty))
        });
        Ok(names.zip(values.collect::<Result<Vec<_>>>()?).collect())
    }

    /// Clones an expression, and counts its nodes.
    pub fn copy(&mut self, expr: &Expr) -> Result<Expr> {
        let mut count = 0;
        expr.walk(&mut |_| count += 1);
        (0..count).try_for_each(|_| self.tick()).map(|()| expr.clone())
    }

    pub fn field(&mut self, record: &'a ast::Expr, name: Option<&str>) -> Result<Expr> {
        let name = name.ok_or_else(|| {
            SqlError::not_supported("row expansion via \"*\" is not supported here")
        })?;
        let record = self.expr(record)?;
        let fields = self.fields(&record).ok_or_else(|| unknown_fields(record.ty))?;
        let Some((index, field)) = fields.iter().enumerate().find(|(_, field)| field.name == name)
        else {
            let message = format!("could not identify column \"{name}\" in record data type");
            let mut error = SqlError::new(code::NO_COLUMN, message);
            error.hint = fields.iter().find_map(|it| Suffix::of(&it.name)?.hint(&it.name, name));
            return Err(error);
        };
        Ok(match record.kind {
            ExprKind::Row { mut values, .. } if index < values.len() => values.swap_remove(index),
            _ => Expr::new(ExprKind::Field { record: record.into(), index }, field.ty),
        })
    }

    /// Builds an anonymous row.
    pub fn row(&mut self, values: Vec<Expr>) -> Result<Expr> {
        let fields =
            (1..).zip(values).map(|(number, value)| Ok((format!("f{number}"), self.known(value)?)));
        fields.collect::<Result<_>>().map(record)
    }

    pub fn array(&mut self, elements: &'a [ast::Expr]) -> Result<Expr> {
        if elements.is_empty() {
            return Err(SqlError::new("42P18", "cannot determine type of empty array"));
        }
        let elements = self.exprs(elements)?;
        let (elements, ty, modifier) = self.unify("ARRAY", elements)?;
        Ok(Expr { kind: ExprKind::Array(elements), ty: array_of(ty)?, modifier })
    }

    /// Binds `ARRAY[…]` under a cast, so that its elements need no common type. If they have one
    /// type, the cast applies to the whole array, like an implicit cast that was printed.
    pub fn array_as(
        &mut self,
        elements: &'a [ast::Expr],
        ty: Type,
        modifier: Modifier,
    ) -> Result<Expr> {
        let elements = self.exprs(elements)?;
        if let Some(own) = elements.first().map(Expr::ty).filter(|own| *own != Type::UNKNOWN)
            && elements.iter().all(|element| element.ty == own)
            && ty.is_array
        {
            return Ok(Expr::new(ExprKind::Array(elements), array_of(own)?));
        }
        let elements = elements.into_iter().map(|element| match element.ty.is_array {
            true => Err(kanjo_sql_types::array::multidimensional()),
            false => self.convert(element, ty.element_or_self(), modifier, Context::Explicit),
        });
        Ok(Expr { kind: ExprKind::Array(elements.collect::<Result<_>>()?), ty, modifier })
    }

    pub fn element(&mut self, array: &'a ast::Expr, index: &'a ast::Expr) -> Result<Expr> {
        let array = self.expr(array)?;
        if array.ty == Type::JSONB {
            let key = self.known_expr(index)?;
            let key = self.require(key, Type::TEXT, "a subscript")?;
            return self.operator(
                "#>",
                vec![array, Expr::new(ExprKind::Array(vec![key]), Type::TEXT.array())],
            );
        }
        let index = self.typed_expr(index, Type::INT4, "a subscript")?;
        if array.ty == Type::NAME {
            // A name is an array of bytes that starts at 0.
            let start = self.operator("+", vec![index, Expr::constant(1, Type::INT4)])?;
            let character =
                self.builtin("substr", vec![array, start, Expr::constant(1, Type::INT4)])?;
            return self.convert(character, Type::CHAR, Modifier::None, Context::Explicit);
        }
        let (ty, modifier) = (element_type(array.ty)?, array.modifier);
        Ok(Expr {
            kind: ExprKind::Element { array: array.into(), index: index.into() },
            ty,
            modifier,
        })
    }

    pub fn slice(
        &mut self,
        array: &'a ast::Expr,
        lower: Option<&'a ast::Expr>,
        upper: Option<&'a ast::Expr>,
    ) -> Result<Expr> {
        let array = self.expr(array)?;
        let (ty, modifier) = (element_type(array.ty)?.array(), array.modifier);
        let mut bound = |bound: Option<_>| {
            bound
                .map(|bound| self.typed_expr(bound, Type::INT4, "a subscript").map(Box::new))
                .transpose()
        };
        Ok(Expr {
            kind: ExprKind::Slice {
                array: array.into(),
                lower: bound(lower)?,
                upper: bound(upper)?,
            },
            ty,
            modifier,
        })
    }
}
