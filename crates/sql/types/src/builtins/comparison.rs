//! The comparison operators (section 9.2 of the PostgreSQL manual), except those between different
//! date and time types.

use crate::function::{Body, Call, Function, Param, ScalarFn};
use crate::{Datum, Record, Result, SqlError, Type, code};
use std::cmp::Ordering;

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the variants are the names of the operators")]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
}

impl Comparison {
    /// Returns whether the comparison is true of two values that are so ordered.
    #[must_use]
    pub fn holds(self, ordering: Ordering) -> bool {
        match self {
            Self::Equal => ordering.is_eq(),
            Self::NotEqual => ordering.is_ne(),
            Self::Less => ordering.is_lt(),
            Self::LessEqual => ordering.is_le(),
            Self::Greater => ordering.is_gt(),
            Self::GreaterEqual => ordering.is_ge(),
        }
    }
}

const OPERATORS: [(&str, Comparison, ScalarFn); 6] = [
    ("=", Comparison::Equal, |call| Ok(compare(call)?.is_eq().into())),
    ("<>", Comparison::NotEqual, |call| Ok(compare(call)?.is_ne().into())),
    ("<", Comparison::Less, |call| Ok(compare(call)?.is_lt().into())),
    ("<=", Comparison::LessEqual, |call| Ok(compare(call)?.is_le().into())),
    (">", Comparison::Greater, |call| Ok(compare(call)?.is_gt().into())),
    (">=", Comparison::GreaterEqual, |call| Ok(compare(call)?.is_ge().into())),
];

/// The types of one family share a kind of [`Datum`], and each can be compared with each.
const FAMILIES: &[&[Type]] = &[
    &[Type::INT2, Type::INT4, Type::INT8],
    &[Type::FLOAT4, Type::FLOAT8],
    &[Type::TEXT, Type::NAME],
    &[Type::BOOL],
    &[Type::NUMERIC],
    &[Type::BPCHAR],
    &[Type::CHAR],
    &[Type::BYTEA],
    &[Type::UUID],
    &[Type::DATE],
    &[Type::TIME],
    &[Type::TIMESTAMP],
    &[Type::TIMESTAMPTZ],
    &[Type::INTERVAL],
    &[Type::JSONB],
    &[Type::OID],
];

/// Recognises an operator that is exactly the order of [`Datum`] and cannot fail, so that a hash
/// table or an index can evaluate it.
#[must_use]
pub fn comparison(function: &Function) -> Option<Comparison> {
    let (_, comparison, _) = OPERATORS.iter().find(|(name, ..)| *name == function.name)?;
    let is_exact = match function.params.as_slice() {
        [Param::Of(a), Param::Of(b)] => {
            FAMILIES.iter().any(|family| family.contains(a) && family.contains(b))
        }
        params => params == [Param::Array; 2] || params == [Param::Enum; 2],
    };
    is_exact.then_some(*comparison)
}

pub(super) fn functions() -> Vec<Function> {
    let mut functions = Vec::new();
    for (name, comparison, body) in OPERATORS {
        let mut pairs = vec![[Type::RECORD; 2]];
        for family in FAMILIES {
            pairs.extend(family.iter().flat_map(|a| family.iter().map(|b| [*a, *b])));
        }
        if matches!(comparison, Comparison::Equal | Comparison::NotEqual) {
            pairs.extend([[Type::XID; 2], [Type::XID, Type::INT4], [Type::OIDVECTOR; 2]]);
        } else {
            // Unlike arrays, these are ordered by length first.
            functions.push(Function::new(
                name,
                &[Type::OIDVECTOR; 2],
                Type::BOOL,
                Body::Unsupported,
            ));
        }
        if comparison == Comparison::Equal {
            pairs.push([Type::ACLITEM; 2]);
        }
        functions.extend(pairs.iter().map(|pair| Function::scalar(name, pair, Type::BOOL, body)));
        for param in [Param::Array, Param::Enum] {
            functions.push(Function::new(name, &[param; 2], Type::BOOL, Body::Scalar(body)));
        }
    }
    functions
}

fn compare(call: &Call<'_>) -> Result<Ordering> {
    match (call.arg(0)?, call.arg(1)?) {
        (Datum::Record(a), Datum::Record(b)) => compare_records(a, b),
        // One that `ARRAY[…]` has built has another lower bound, which does not count.
        (Datum::Array(a), Datum::Array(b)) if call.ty(0)? == Type::OIDVECTOR => {
            Ok(a.elements.cmp(&b.elements))
        }
        (a, b) => Ok(a.cmp(b)),
    }
}

/// Compares rows, whose field types are known only now.
fn compare_records(a: &Record, b: &Record) -> Result<Ordering> {
    let fields = a.fields.iter().zip(b.fields.iter());
    for ((left, right), (x, y)) in fields.zip(a.values.iter().zip(&b.values)) {
        if left.ty != right.ty {
            let message =
                format!("cannot compare dissimilar column types {} and {}", left.ty, right.ty);
            return Err(SqlError::new(code::TYPE_MISMATCH, message));
        }
        if !left.ty.has_equality() {
            let message = format!("could not identify an equality operator for type {}", left.ty);
            return Err(SqlError::new(code::NO_FUNCTION, message));
        }
        let ordering = x.cmp(y);
        if ordering.is_ne() {
            return Ok(ordering);
        }
    }
    if a.values.len() != b.values.len() {
        let message = "cannot compare record types with different numbers of columns";
        return Err(SqlError::new(code::TYPE_MISMATCH, message));
    }
    Ok(Ordering::Equal)
}
