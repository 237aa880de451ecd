//! The operators, functions and casts that read `json` and `jsonb` (section 9.16 of the PostgreSQL
//! manual).

use super::construction::result;
use super::node::Node;
use super::output::{Writer, written};
use super::reader::unescape;
use super::{Json, Kind, as_text, invalid};
use crate::array::Builder;
use crate::cast::{self, Cast, Context};
use crate::function::Param::Of;
use crate::function::{Body, Call, Function, RowSet, ScalarFn, single_column};
use crate::{Datum, Environment, Result, Type};

const TEXT: Type = Type::TEXT;
const TEXTS: Type = Type::TEXT.array();

pub(super) fn functions() -> Vec<Function> {
    let (jsonb, bool) = (Type::JSONB, Type::BOOL);
    let mut functions = [Type::JSON, Type::JSONB].map(twin_functions).concat();
    functions.push(Function::scalar("jsonb_pretty", &[jsonb], TEXT, |call| {
        written(call.env, |writer| writer.jsonb(call.jsonb(0)?, Some(0))).map(Datum::from)
    }));
    let predicates: [(_, _, _, ScalarFn); 5] = [
        ("@>", "jsonb_contains", jsonb, |call| {
            contains_at_top(call.jsonb(0)?, call.jsonb(1)?, call.env)
        }),
        ("<@", "jsonb_contained", jsonb, |call| {
            contains_at_top(call.jsonb(1)?, call.jsonb(0)?, call.env)
        }),
        ("?", "jsonb_exists", TEXT, |call| Ok(has_key(call.jsonb(0)?, call.text(1)?).into())),
        ("?|", "jsonb_exists_any", TEXTS, |call| Ok(has_key_that_is(call, true)?.into())),
        ("?&", "jsonb_exists_all", TEXTS, |call| Ok((!has_key_that_is(call, false)?).into())),
    ];
    for (operator, name, right, body) in predicates {
        functions.extend(
            [operator, name].map(|name| Function::scalar(name, &[jsonb, right], bool, body)),
        );
    }
    functions
}

/// Returns the functions that both `json` and `jsonb` have.
fn twin_functions(ty: Type) -> Vec<Function> {
    let name = |json, jsonb| if ty == Type::JSON { json } else { jsonb };
    let mut functions = vec![
        Function::scalar(name("json_typeof", "jsonb_typeof"), &[ty], TEXT, |call| {
            Ok(Node::of(call)?.kind(call.env).name().into())
        }),
        Function::scalar(
            name("json_array_length", "jsonb_array_length"),
            &[ty],
            Type::INT4,
            |call| {
                Ok(Datum::Int(Node::require(call, Kind::Array)?.elements(call.env)?.len() as i64))
            },
        ),
        Function::scalar(name("json_strip_nulls", "jsonb_strip_nulls"), &[ty], ty, |call| {
            result(call, |writer| write_without_nulls(Node::of(call)?, writer))
        }),
        Function::new(name("json_object_keys", "jsonb_object_keys"), &[ty], TEXT, Body::Set(keys)),
    ];
    for (part, step, path) in [(ty, "->", "#>"), (TEXT, "->>", "#>>")] {
        let [extract_path, array_elements, each] = match (ty, part) {
            (Type::JSON, TEXT) => {
                ["json_extract_path_text", "json_array_elements_text", "json_each_text"]
            }
            (Type::JSON, _) => ["json_extract_path", "json_array_elements", "json_each"],
            (_, TEXT) => {
                ["jsonb_extract_path_text", "jsonb_array_elements_text", "jsonb_each_text"]
            }
            _ => ["jsonb_extract_path", "jsonb_array_elements", "jsonb_each"],
        };
        let each_body = if part == TEXT {
            Body::Set(|call| entries(call, TEXT))
        } else {
            Body::Set(|call| entries(call, call.ty(0)?))
        };
        functions.extend([
            Function::scalar(step, &[ty, TEXT], part, |call| {
                extract(call, Node::of(call)?.field(call.text(1)?, call.env)?)
            }),
            Function::scalar(step, &[ty, Type::INT4], part, element),
            Function::scalar(path, &[ty, TEXTS], part, |call| {
                extract_at(call, &call.array(1)?.elements)
            }),
            Function::scalar(extract_path, &[ty, TEXT], part, |call| {
                extract_at(call, call.args.get(1..).unwrap_or_default())
            })
            .variadic(),
            Function::new(array_elements, &[ty], part, Body::Set(elements))
                .with_columns(&[("value", Of(part))]),
            Function::new(each, &[ty], Type::RECORD, each_body)
                .with_columns(&[("key", Of(TEXT)), ("value", Of(part))]),
        ]);
    }
    functions
}

/// Returns the casts from `jsonb` to `boolean` and the numbers.
pub(crate) fn cast(from: Type, to: Type) -> Option<Cast> {
    let targets =
        [Type::BOOL, Type::NUMERIC, Type::INT2, Type::INT4, Type::INT8, Type::FLOAT4, Type::FLOAT8];
    (from == Type::JSONB && targets.contains(&to)).then(|| {
        Cast::new(Context::Explicit, |call| match (call.jsonb(0)?, call.result) {
            (Json::Bool(value), Type::BOOL) => Ok((*value).into()),
            (Json::Number(number), to) if to != Type::BOOL => {
                cast::cast(number.clone().into(), Type::NUMERIC, to, call.env)
            }
            (json, to) => {
                Err(invalid(format!("cannot cast jsonb {} to type {to}", json.kind().name())))
            }
        })
    })
}

fn extract(call: &Call<'_>, part: Option<Node<'_>>) -> Result<Datum> {
    // To read any part of a `json`, PostgreSQL decodes all its strings, which can fail.
    if let Node::Text(text) = Node::of(call)?
        && text.contains("\\u")
    {
        written(call.env, |writer| write_without_nulls(Node::Text(text), writer))?;
    }
    part.map_or(Ok(Datum::Null), |part| part.to_datum(call.result, call.env))
}

fn extract_at(call: &Call<'_>, path: &[Datum]) -> Result<Datum> {
    extract(call, Node::of(call)?.at(path, call.env)?)
}

fn element(call: &Call<'_>) -> Result<Datum> {
    match (Node::of(call)?, call.int(1)?) {
        // PostgreSQL stores a scalar `jsonb` as an array of one element.
        (node @ Node::Tree(json), -1 | 0) if json.kind().is_scalar() => extract(call, Some(node)),
        (node, index) => extract(call, node.element(index, call.env)?),
    }
}

fn elements(call: &Call<'_>) -> Result<RowSet> {
    let mut values = Builder::default();
    for element in Node::require(call, Kind::Array)?.elements(call.env)? {
        values.push(element.to_datum(call.result, call.env)?, call.env)?;
    }
    Ok(single_column(values.into_elements()))
}

fn entries(call: &Call<'_>, ty: Type) -> Result<RowSet> {
    let (mut keys, mut values) = (Vec::new(), Builder::default());
    for (key, value) in Node::require(call, Kind::Object)?.entries(call.env)? {
        keys.push(key);
        values.push(value.to_datum(ty, call.env)?, call.env)?;
    }
    Ok(Box::new(
        keys.into_iter()
            .zip(values.into_elements())
            .map(|(key, value)| Ok(vec![key.into(), value])),
    ))
}

fn keys(call: &Call<'_>) -> Result<RowSet> {
    let entries = Node::require(call, Kind::Object)?.entries(call.env)?;
    Ok(single_column(entries.into_iter().map(|(key, _)| key.into()).collect::<Vec<_>>()))
}

/// Writes a document without white space, and without the members whose value is `null`.
fn write_without_nulls(node: Node<'_>, writer: &mut Writer<'_>) -> Result<()> {
    let env = writer.env;
    match (node.kind(env), node) {
        (Kind::Array, _) => writer.list(["[", ",", "]"], node.elements(env)?, |writer, element| {
            write_without_nulls(element, writer)
        }),
        (Kind::Object, _) => {
            let entries =
                node.entries(env)?.into_iter().filter(|(_, value)| value.kind(env) != Kind::Null);
            writer.list(["{", ",", "}"], entries, |writer, (key, value)| {
                writer.string(&key)?;
                writer.raw(":")?;
                write_without_nulls(value, writer)
            })
        }
        (Kind::String, Node::Text(text)) => writer.string(&unescape(text)?),
        (_, Node::Text(text)) => writer.raw(text),
        (_, Node::Tree(json)) => writer.jsonb(json, None),
    }
}

/// Returns whether a string is a key of an object, an element of an array, or the value itself.
fn has_key(json: &Json, key: &str) -> bool {
    let is_key = |json: &Json| matches!(json, Json::String(text) if text == key);
    match json {
        Json::Array(elements) => elements.iter().any(is_key),
        _ => json.field(key).is_some() || is_key(json),
    }
}

/// Returns whether any of the keys in the second argument is present, or whether any is absent.
fn has_key_that_is(call: &Call<'_>, present: bool) -> Result<bool> {
    for key in call.array(1)?.elements.iter().filter_map(as_text) {
        call.env.check_interrupt()?;
        if has_key(call.jsonb(0)?, key) == present {
            return Ok(true);
        }
    }
    Ok(false)
}

/// At the top level only, an array also contains each of its scalar elements.
fn contains_at_top(whole: &Json, part: &Json, env: &dyn Environment) -> Result<Datum> {
    match whole {
        Json::Array(elements) if part.kind().is_scalar() => Ok(elements.contains(part).into()),
        _ => contains(whole, part, env).map(Datum::Bool),
    }
}

fn contains(whole: &Json, part: &Json, env: &dyn Environment) -> Result<bool> {
    env.check_interrupt()?;
    match (whole, part) {
        (Json::Object(_), Json::Object(members)) => {
            for (key, wanted) in members {
                if !whole.field(key).map_or(Ok(false), |value| contains(value, wanted, env))? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        (Json::Array(elements), Json::Array(wanted)) => {
            for wanted in wanted {
                let mut outcomes = elements.iter().map(|element| contains(element, wanted, env));
                if !outcomes.find(|outcome| *outcome != Ok(false)).unwrap_or(Ok(false))? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        _ => Ok(whole == part),
    }
}
