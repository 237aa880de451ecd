//! The array functions and operators (section 9.19 of the PostgreSQL manual).

use super::{Array, Builder, build, multidimensional, rows};
use crate::function::Param::{self, Compatible, CompatibleArray, Element, NonArray, Of};
use crate::function::{Accumulator, Body, Call, Function, RowSet, ScalarFn, single_column};
use crate::{Datum, Result, SqlError, Type, code};
use std::collections::HashSet;
use std::iter::repeat_n;

const ARRAY: Param = Param::Array;
const BOOL: Param = Of(Type::BOOL);
const INT4: Param = Of(Type::INT4);
const INT4_ARRAY: Param = Of(Type::INT4.array());
const TEXT: Param = Of(Type::TEXT);

pub(crate) fn functions() -> Vec<Function> {
    let strict = |name, params: &[Param], result: Param, body: ScalarFn| {
        Function::new(name, params, result, Body::Scalar(body))
    };
    let lax = |name, params: &[Param], result, body: ScalarFn| {
        strict(name, params, result, body).accepts_null()
    };
    let (array, item) = (CompatibleArray, Compatible);
    let mut functions = vec![
        strict("cardinality", &[ARRAY], INT4, |call| Ok(length(call.array(0)?))),
        strict("array_length", &[ARRAY, INT4], INT4, |call| describe(call, length)),
        strict("array_lower", &[ARRAY, INT4], INT4, |call| {
            describe(call, |array| array.lower.into())
        }),
        strict("array_upper", &[ARRAY, INT4], INT4, |call| {
            describe(call, |array| array.upper().into())
        }),
        strict("array_ndims", &[ARRAY], INT4, |call| describe(call, |_| Datum::Int(1))),
        strict("array_dims", &[ARRAY], TEXT, |call| {
            describe(call, |array| format!("[{}:{}]", array.lower, array.upper()).into())
        }),
        lax("array_position", &[array, item], INT4, position),
        lax("array_position", &[array, item, INT4], INT4, position),
        lax("array_positions", &[array, item], INT4_ARRAY, positions),
        lax("array_remove", &[array, item], array, replace),
        lax("array_replace", &[array, item, item], array, replace),
        lax("array_fill", &[Element, INT4_ARRAY], ARRAY, fill),
        lax("array_fill", &[Element, INT4_ARRAY, INT4_ARRAY], ARRAY, fill),
        strict("trim_array", &[ARRAY, INT4], ARRAY, trim),
        strict("array_to_string", &[ARRAY, TEXT], TEXT, to_string).stable(),
        lax("array_to_string", &[ARRAY, TEXT, TEXT], TEXT, to_string).stable(),
        strict("@>", &[ARRAY, ARRAY], BOOL, |call| {
            Ok(found(call, 1, 0)?.all(|is_found| is_found).into())
        }),
        strict("<@", &[ARRAY, ARRAY], BOOL, |call| {
            Ok(found(call, 0, 1)?.all(|is_found| is_found).into())
        }),
        strict("&&", &[ARRAY, ARRAY], BOOL, |call| {
            Ok(found(call, 0, 1)?.any(|is_found| is_found).into())
        }),
        Function::new(
            "unnest",
            &[ARRAY],
            Element,
            Body::Set(|call| Ok(rows(call.arg(0)?.clone()))),
        ),
        Function::new("generate_subscripts", &[ARRAY, INT4], INT4, Body::Set(subscripts)),
        Function::new("generate_subscripts", &[ARRAY, INT4, BOOL], INT4, Body::Set(subscripts)),
        Function::new(
            "array_agg",
            &[NonArray],
            ARRAY,
            Body::Aggregate(|| Box::new(Builder::default())),
        )
        .accepts_null(),
        Function::new("array_agg", &[ARRAY], ARRAY, Body::Unsupported),
    ];
    let concatenations: [(_, _, ScalarFn); 3] = [
        ("array_append", [array, item], |call| {
            concatenate(call, 0, &[], call.args.get(1..).unwrap_or_default())
        }),
        ("array_prepend", [item, array], |call| {
            concatenate(call, 1, call.args.get(..1).unwrap_or_default(), &[])
        }),
        ("array_cat", [array, array], |call| match call.optional(0, Call::array)? {
            _ if call.is_null(1) => call.arg(0).cloned(),
            Some(first) if !first.elements.is_empty() => {
                concatenate(call, 0, &[], &call.array(1)?.elements)
            }
            _ => call.arg(1).cloned(),
        }),
    ];
    for (name, params, body) in concatenations {
        functions.extend([name, "||"].map(|name| lax(name, &params, array, body)));
    }
    functions
}

fn length(array: &Array) -> Datum {
    Datum::Int(array.elements.len() as i64)
}

/// Returns the array, if it has the dimension that the second argument names. An empty array has no
/// dimension, but an empty `int2vector` or `oidvector` has one.
fn dimension<'a>(call: &Call<'a>) -> Result<Option<&'a Array>> {
    let array = call.array(0)?;
    let exists = !array.elements.is_empty() || !call.ty(0)?.is_array;
    Ok((exists && call.optional(1, Call::int)?.unwrap_or(1) == 1).then_some(array))
}

fn describe(call: &Call<'_>, property: fn(&Array) -> Datum) -> Result<Datum> {
    Ok(dimension(call)?.map(property).into())
}

fn subscripts(call: &Call<'_>) -> Result<RowSet> {
    let (lower, end) =
        dimension(call)?.map_or((0, 0), |array| (array.lower.into(), array.upper() + 1));
    let indexes = (lower..end).map(Datum::Int);
    Ok(match call.optional(2, Call::bool)? {
        Some(true) => single_column(indexes.rev()),
        _ => single_column(indexes),
    })
}

/// Adds elements around the array argument, which counts as empty if it is NULL.
fn concatenate(call: &Call<'_>, index: usize, before: &[Datum], after: &[Datum]) -> Result<Datum> {
    let array = call.optional(index, Call::array)?;
    let elements = array.into_iter().flat_map(|array| &array.elements);
    build(
        array.map_or(1, |array| array.lower),
        before.iter().chain(elements).chain(after).cloned(),
        call.env,
    )
}

/// Fails if the elements of the first argument cannot be compared.
fn require_equality(call: &Call<'_>) -> Result<()> {
    let element = call.ty(0)?.element_or_self();
    let message = || format!("could not identify an equality operator for type {element}");
    if element.has_equality() { Ok(()) } else { Err(SqlError::new(code::NO_FUNCTION, message())) }
}

/// Returns the indexes of the elements that are not distinct from the second argument.
fn occurrences<'a>(call: &Call<'a>) -> Result<impl Iterator<Item = i64> + use<'a>> {
    require_equality(call)?;
    let (array, wanted) = (call.array(0)?, call.arg(1)?);
    let indexed = array.elements.iter().zip(i64::from(array.lower)..);
    Ok(indexed.filter(move |(element, _)| *element == wanted).map(|(_, index)| index))
}

fn position(call: &Call<'_>) -> Result<Datum> {
    if call.optional(0, Call::array)?.is_none_or(|array| array.elements.is_empty()) {
        return Ok(Datum::Null);
    }
    if call.args.get(2).is_some_and(Datum::is_null) {
        return Err(SqlError::new("22004", "initial position must not be null"));
    }
    let start = call.optional(2, Call::int)?.unwrap_or(i64::MIN);
    Ok(occurrences(call)?.find(|index| *index >= start).into())
}

fn positions(call: &Call<'_>) -> Result<Datum> {
    if call.is_null(0) {
        Ok(Datum::Null)
    } else {
        build(1, occurrences(call)?.map(Datum::Int), call.env)
    }
}

/// Replaces the second argument by the third, or removes it if there is no third.
fn replace(call: &Call<'_>) -> Result<Datum> {
    let Some(array) = call.optional(0, Call::array)? else { return Ok(Datum::Null) };
    require_equality(call)?;
    let (old, new) = (call.arg(1)?, call.args.get(2));
    let elements = array
        .elements
        .iter()
        .filter_map(|element| if element == old { new } else { Some(element) });
    build(array.lower, elements.cloned(), call.env)
}

fn fill(call: &Call<'_>) -> Result<Datum> {
    if call.args.iter().skip(1).any(Datum::is_null) {
        return Err(SqlError::new("22004", "dimension array or low bound array cannot be null"));
    }
    let (lengths, lowers) = (call.array(1)?, call.optional(2, Call::array)?);
    if lowers.is_some_and(|lowers| lowers.elements.len() != lengths.elements.len()) {
        return Err(SqlError::new("2202E", "wrong number of array subscripts"));
    }
    let only = |array: &Array| match array.elements.as_slice() {
        [] => Ok(0),
        [Datum::Int(number)] => Ok(*number),
        [_] => Err(SqlError::new("22004", "dimension values cannot be null")),
        _ => Err(multidimensional()),
    };
    // A negative length exceeds the size limit, as it does in PostgreSQL.
    let length = usize::try_from(only(lengths)?).unwrap_or(usize::MAX);
    call.env.check_value_size(length.saturating_mul(size_of::<Datum>()))?;
    build(lowers.map_or(Ok(1), only)? as i32, repeat_n(call.arg(0)?.clone(), length), call.env)
}

fn trim(call: &Call<'_>) -> Result<Datum> {
    let (array, count) = (call.array(0)?, call.int(1)?);
    let length = array.elements.len() as i64;
    if !(0..=length).contains(&count) {
        return Err(SqlError::new(
            "2202E",
            format!("number of elements to trim must be between 0 and {length}"),
        ));
    }
    Ok(array.slice(None, Some(array.upper() - count)).into())
}

fn to_string(call: &Call<'_>) -> Result<Datum> {
    if call.is_null(0) || call.is_null(1) {
        return Ok(Datum::Null);
    }
    let (element, null) = (call.ty(0)?.element_or_self(), call.optional(2, Call::text)?);
    call.array(0)?.join(element, call.text(1)?, null, call.env).map(Datum::from)
}

/// Tells for each element of one argument whether another argument has it. NULL is never found.
fn found<'a>(
    call: &Call<'a>,
    needles: usize,
    haystack: usize,
) -> Result<impl Iterator<Item = bool> + use<'a>> {
    require_equality(call)?;
    let haystack: HashSet<_> = call.array(haystack)?.elements.iter().collect();
    Ok(call
        .array(needles)?
        .elements
        .iter()
        .map(move |needle| !needle.is_null() && haystack.contains(needle)))
}

impl Accumulator for Builder {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        self.push(call.arg(0)?.clone(), call.env)
    }

    fn finish(&self, _call: &Call<'_>) -> Result<Datum> {
        Ok((self.len() > 0).then(|| Array::new(self.elements.clone())).into())
    }

    fn heap_bytes(&self) -> usize {
        self.bytes
    }
}
