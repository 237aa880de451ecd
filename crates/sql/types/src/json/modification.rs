//! The operators and functions that return a changed `jsonb` (section 9.16 of the PostgreSQL
//! manual).

use super::{Json, as_text, find_key, invalid, parse_index, resolve_index};
use crate::function::{Call, Function};
use crate::{Datum, Result, SqlError, Type, code};
use std::collections::HashSet;

pub(super) fn functions() -> Vec<Function> {
    let (jsonb, texts) = (Type::JSONB, Type::TEXT.array());
    let with_path = [jsonb, texts, jsonb, Type::BOOL];
    vec![
        Function::scalar("||", &[jsonb, jsonb], jsonb, concatenate),
        Function::scalar("jsonb_concat", &[jsonb, jsonb], jsonb, concatenate),
        Function::scalar("-", &[jsonb, Type::TEXT], jsonb, |call| {
            delete_keys(call, std::slice::from_ref(call.arg(1)?))
        }),
        Function::scalar("-", &[jsonb, texts], jsonb, |call| {
            delete_keys(call, &call.array(1)?.elements)
        }),
        Function::scalar("-", &[jsonb, Type::INT4], jsonb, delete_index),
        Function::scalar("#-", &[jsonb, texts], jsonb, |call| edit(call, Edit::Delete)),
        Function::scalar("jsonb_set", &with_path, jsonb, |call| {
            edit(call, Edit::Set { value: call.jsonb(2)?, creates: call.bool(3)? })
        })
        .named(&["jsonb_in", "path", "replacement", "create_if_missing"])
        .with_defaults(&["true"]),
        Function::scalar(
            "jsonb_set_lax",
            &[jsonb, texts, jsonb, Type::BOOL, Type::TEXT],
            jsonb,
            set_lax,
        )
        .named(&["jsonb_in", "path", "replacement", "create_if_missing", "null_value_treatment"])
        .with_defaults(&["true", "use_json_null"])
        .accepts_null(),
        Function::scalar("jsonb_insert", &with_path, jsonb, |call| {
            edit(call, Edit::Insert { value: call.jsonb(2)?, after: call.bool(3)? })
        })
        .named(&["jsonb_in", "path", "replacement", "insert_after"])
        .with_defaults(&["false"]),
    ]
}

fn concatenate(call: &Call<'_>) -> Result<Datum> {
    fn elements(json: &Json) -> &[Json] {
        if let Json::Array(elements) = json { elements } else { std::slice::from_ref(json) }
    }
    match (call.jsonb(0)?, call.jsonb(1)?) {
        (Json::Object(a), Json::Object(b)) => Json::object([a.as_slice(), b].concat()),
        (a, b) => Json::Array([elements(a), elements(b)].concat()),
    }
    .into_datum(call.env)
}

fn delete_keys(call: &Call<'_>, keys: &[Datum]) -> Result<Datum> {
    let keys: HashSet<_> = keys.iter().filter_map(as_text).collect();
    let mut json = call.jsonb(0)?.clone();
    match &mut json {
        Json::Object(members) => members.retain(|(key, _)| !keys.contains(key.as_str())),
        Json::Array(elements) => elements.retain(
            |element| !matches!(element, Json::String(text) if keys.contains(text.as_str())),
        ),
        _ => return Err(invalid("cannot delete from scalar")),
    }
    Ok(json.into())
}

fn delete_index(call: &Call<'_>) -> Result<Datum> {
    let mut elements = match call.jsonb(0)? {
        Json::Array(elements) => elements.clone(),
        Json::Object(_) => return Err(invalid("cannot delete from object using integer index")),
        _ => return Err(invalid("cannot delete from scalar")),
    };
    Edit::Delete.apply_to_array(&mut elements, call.int(1)?);
    Ok(Json::Array(elements).into())
}

fn set_lax(call: &Call<'_>) -> Result<Datum> {
    if [0, 1, 3].into_iter().any(|index| call.is_null(index)) {
        return Ok(Datum::Null);
    }
    let creates = call.bool(3)?;
    match (call.optional(2, Call::jsonb)?, call.optional(4, Call::text)?) {
        (Some(value), Some(_)) => edit(call, Edit::Set { value, creates }),
        (None, Some("use_json_null")) => edit(call, Edit::Set { value: &Json::Null, creates }),
        (None, Some("delete_key")) => edit(call, Edit::Delete),
        (None, Some("return_target")) => call.arg(0).cloned(),
        (None, Some("raise_exception")) => {
            Err(SqlError::new("22004", "JSON value must not be null"))
        }
        _ => Err(invalid(
            "null_value_treatment must be \"delete_key\", \"return_target\", \"use_json_null\", or \"raise_exception\"",
        )),
    }
}

/// What happens at the end of a path.
#[derive(Clone, Copy)]
enum Edit<'a> {
    Delete,
    Set { value: &'a Json, creates: bool },
    Insert { value: &'a Json, after: bool },
}

/// Edits the first argument at the path in the second. A path that leads nowhere changes nothing.
fn edit(call: &Call<'_>, edit: Edit<'_>) -> Result<Datum> {
    let (mut json, path) = (call.jsonb(0)?.clone(), &call.array(1)?.elements);
    if json.kind().is_scalar() {
        return Err(invalid(if matches!(edit, Edit::Delete) {
            "cannot delete path in scalar"
        } else {
            "cannot set path in scalar"
        }));
    }
    if json.children().next().is_none() && edit.new_value().is_none() {
        return Ok(json.into());
    }
    let mut part = &mut json;
    for (step, position) in path.iter().zip(1..) {
        let bad_step = |code: &'static str, why: &str| {
            SqlError::new(code, format!("path element at position {position} is {why}"))
        };
        let step = as_text(step).ok_or_else(|| bad_step("22004", "null"))?;
        let index = || {
            parse_index(step)
                .ok_or_else(|| bad_step(code::BAD_TEXT, &format!("not an integer: \"{step}\"")))
        };
        let child = match (part, position == path.len()) {
            (Json::Object(members), true) => edit.apply_to_object(members, step).map(|()| None)?,
            (Json::Array(elements), true) => {
                edit.apply_to_array(elements, index()?);
                None
            }
            (Json::Object(members), false) => find_key(members, step)
                .ok()
                .and_then(|at| members.get_mut(at))
                .map(|(_, value)| value),
            (Json::Array(elements), false) => {
                resolve_index(index()?, elements.len()).and_then(|at| elements.get_mut(at))
            }
            _ => None,
        };
        let Some(child) = child else { break };
        part = child;
    }
    json.into_datum(call.env)
}

impl Edit<'_> {
    /// Returns the value to add if the last step of the path does not exist.
    fn new_value(self) -> Option<Json> {
        match self {
            Self::Set { value, creates: true } | Self::Insert { value, .. } => Some(value.clone()),
            _ => None,
        }
    }

    fn apply_to_object(self, members: &mut Vec<(String, Json)>, key: &str) -> Result<()> {
        let (range, value) = match (find_key(members, key), self) {
            (Ok(at), Self::Delete) => (at..at + 1, None),
            (Ok(at), Self::Set { value, .. }) => (at..at + 1, Some(value.clone())),
            (Ok(_), Self::Insert { .. }) => return Err(invalid("cannot replace existing key")),
            (Err(at), _) => (at..at, self.new_value()),
        };
        members.splice(range, value.map(|value| (key.to_owned(), value)));
        Ok(())
    }

    fn apply_to_array(self, elements: &mut Vec<Json>, index: i64) {
        let (range, value) = match (resolve_index(index, elements.len()), self) {
            (Some(at), Self::Delete) => (at..at + 1, None),
            (Some(at), Self::Set { value, .. }) => (at..at + 1, Some(value.clone())),
            (Some(at), Self::Insert { after, .. }) => {
                (at + usize::from(after)..at + usize::from(after), self.new_value())
            }
            (None, _) if index < 0 => (0..0, self.new_value()),
            (None, _) => (elements.len()..elements.len(), self.new_value()),
        };
        elements.splice(range, value);
    }
}
