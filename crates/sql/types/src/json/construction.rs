//! The functions and aggregates that make JSON of SQL values (table 9.47 of the PostgreSQL manual).
//!
//! Each writes the text of a `json`, with PostgreSQL's white space. Its `jsonb` twin parses that.

use super::output::{Writer, written};
use super::{Json, invalid};
use crate::function::Param::{self, Any, Element, Of};
use crate::function::{Accumulator, Body, Call, Function, ScalarFn};
use crate::{Datum, Result, SqlError, Type};

pub(super) fn functions() -> Vec<Function> {
    let scalar = |name, params: &[Param], ty: Type, body: ScalarFn| {
        Function::new(name, params, ty, Body::Scalar(body))
    };
    let mut functions = Vec::new();
    for (name, param) in [("row_to_json", Of(Type::RECORD)), ("array_to_json", Param::Array)] {
        functions.push(scalar(name, &[param], Type::JSON, to_json).stable());
        functions.push(scalar(name, &[param, Of(Type::BOOL)], Type::JSON, to_json).stable());
    }
    for ty in [Type::JSON, Type::JSONB] {
        let name = |json, jsonb| if ty == Type::JSON { json } else { jsonb };
        let aggregate = |name, params: &[Param]| {
            Function::new(name, params, ty, Body::Aggregate(|| Box::new(Members(String::new()))))
                .accepts_null()
                .stable()
        };
        let texts = Of(Type::TEXT.array());
        functions.extend([
            scalar(name("to_json", "to_jsonb"), &[Element], ty, to_json).stable(),
            scalar(name("json_object", "jsonb_object"), &[texts], ty, object_of_texts),
            scalar(name("json_object", "jsonb_object"), &[texts, texts], ty, object_of_texts),
            aggregate(name("json_agg", "jsonb_agg"), &[Element]),
            aggregate(name("json_object_agg", "jsonb_object_agg"), &[Any, Any]),
        ]);
        for (name, body) in [
            (name("json_build_array", "jsonb_build_array"), build_array as ScalarFn),
            (name("json_build_object", "jsonb_build_object"), build_object),
        ] {
            functions.push(scalar(name, &[], ty, body).accepts_null().stable());
            functions.push(scalar(name, &[Any], ty, body).accepts_null().stable().variadic());
        }
    }
    functions
}

/// Returns what `write` writes, as the call's result type.
pub(super) fn result(
    call: &Call<'_>,
    write: impl FnOnce(&mut Writer<'_>) -> Result<()>,
) -> Result<Datum> {
    let text = written(call.env, write)?;
    if call.result == Type::JSONB {
        Json::parse_within(&text, call.env).map(Datum::from)
    } else {
        Ok(text.into())
    }
}

fn to_json(call: &Call<'_>) -> Result<Datum> {
    let separator = if call.optional(1, Call::bool)? == Some(true) { ",\n " } else { "," };
    result(call, |writer| writer.separated_value(call.arg(0)?, call.ty(0)?, separator))
}

fn build_array(call: &Call<'_>) -> Result<Datum> {
    result(call, |writer| {
        writer.list(["[", ", ", "]"], call.typed_args(), |writer, (value, ty)| {
            writer.value(value, ty)
        })
    })
}

fn build_object(call: &Call<'_>) -> Result<Datum> {
    if !call.args.len().is_multiple_of(2) {
        return Err(invalid("argument list must have even number of elements"));
    }
    let members = call.typed_args().step_by(2).zip(call.typed_args().skip(1).step_by(2));
    result(call, |writer| {
        writer.list(["{", ", ", "}"], members, |writer, ((key, key_type), (value, ty))| {
            writer.member(key, key_type, value, ty)
        })
    })
}

/// `json_object`, of one array in which keys and values alternate, or of one array of each.
fn object_of_texts(call: &Call<'_>) -> Result<Datum> {
    let first = &call.array(0)?.elements;
    let members: Vec<_> = match call.optional(1, Call::array)? {
        Some(values) if values.elements.len() == first.len() => {
            first.iter().zip(&values.elements).collect()
        }
        Some(_) => return Err(SqlError::new("2202E", "mismatched array dimensions")),
        None if first.len().is_multiple_of(2) => {
            first.iter().zip(first.iter().skip(1)).step_by(2).collect()
        }
        None => return Err(SqlError::new("2202E", "array must have even number of elements")),
    };
    if members.iter().any(|(key, _)| key.is_null()) {
        return Err(SqlError::new("22004", "null value not allowed for object key"));
    }
    result(call, |writer| {
        writer.list(["{", ", ", "}"], members, |writer, (key, value)| {
            writer.member(key, Type::TEXT, value, Type::TEXT)
        })
    })
}

/// The text between the brackets of an aggregated array, or of an object if there are two
/// arguments.
struct Members(String);

impl Accumulator for Members {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        let first = call.arg(0)?;
        let separator = match first {
            _ if self.0.is_empty() => "",
            Datum::Array(_) | Datum::Record(_) => ", \n ",
            _ => ", ",
        };
        let mut writer = Writer::new(&mut self.0, call.env);
        writer.raw(separator)?;
        match call.args.get(1) {
            Some(value) => writer.member(first, call.ty(0)?, value, call.ty(1)?),
            None => writer.value(first, call.ty(0)?),
        }
    }

    fn finish(&self, call: &Call<'_>) -> Result<Datum> {
        if self.0.is_empty() {
            return Ok(Datum::Null);
        }
        let parts = if call.types.len() == 2 { ["{ ", &self.0, " }"] } else { ["[", &self.0, "]"] };
        result(call, |writer| parts.into_iter().try_for_each(|part| writer.raw(part)))
    }

    fn heap_bytes(&self) -> usize {
        self.0.len()
    }
}
