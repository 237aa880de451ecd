//! `jsonb_to_recordset` and its relatives, which turn objects into rows.
//!
//! Their result columns are those of a column definition list. The binder passes that list as a
//! further argument, made by [`column_definitions`].

use super::Kind;
use super::node::Node;
use crate::array::{self, Builder};
use crate::cast::{self, Context};
use crate::function::{Body, Call, Function, RowSet};
use crate::{Datum, Environment, Modifier, Record, RecordField, Result, SqlError, Type, code, io};
use std::sync::Arc;

pub(super) fn functions() -> Vec<Function> {
    // NULL gives one row of NULLs, as any function that does not return a set does in `FROM`.
    let one = Body::Set(|call| {
        rows(call, vec![if call.is_null(0) { Node::Text("{}") } else { Node::of(call)? }])
    });
    let many = Body::Set(|call| match call.is_null(0) {
        true => Ok(Box::new(std::iter::empty())),
        false => rows(call, Node::require(call, Kind::Array)?.elements(call.env)?),
    });
    let function = |name, ty: Type, body| {
        Function::new(name, &[ty], Type::RECORD, body).stable().accepts_null()
    };
    vec![
        function("json_to_record", Type::JSON, one),
        function("jsonb_to_record", Type::JSONB, one),
        function("json_to_recordset", Type::JSON, many),
        function("jsonb_to_recordset", Type::JSONB, many),
    ]
}

/// Encodes a column definition list as a `record`, whose values are the `typmod`s.
pub fn column_definitions(columns: impl IntoIterator<Item = (String, Type, Modifier)>) -> Datum {
    let (fields, values): (Vec<_>, _) = columns
        .into_iter()
        .map(|(name, ty, modifier)| (RecordField { name, ty }, Datum::from(modifier.typmod(ty))))
        .unzip();
    Datum::Record(Arc::new(Record { fields: fields.into(), values }))
}

fn rows(call: &Call<'_>, objects: Vec<Node<'_>>) -> Result<RowSet> {
    let Some(Datum::Record(columns)) = call.args.get(1) else {
        return Err(SqlError::not_supported(
            "a function that returns \"record\" needs a column definition list",
        ));
    };
    let mut rows = Builder::default();
    for object in objects {
        let object = object.of_kind(Kind::Object, call.env)?;
        let mut row = Builder::default();
        for (field, typmod) in columns.fields.iter().zip(&columns.values) {
            let value = object
                .field(&field.name, call.env)?
                .map_or(Ok(Datum::Null), |node| convert(node, field.ty, call.env))?;
            let typmod = if let Datum::Int(typmod) = typmod { *typmod as i32 } else { -1 };
            let modifier = Modifier::from_typmod(field.ty, typmod);
            row.push(
                cast::apply_modifier(value, field.ty, modifier, Context::Assignment)?,
                call.env,
            )?;
        }
        rows.push(row.finish(1)?, call.env)?;
    }
    let unpack = |row| {
        Ok(if let Datum::Array(row) = row {
            Arc::unwrap_or_clone(row).elements
        } else {
            Vec::new()
        })
    };
    Ok(Box::new(rows.into_elements().into_iter().map(unpack)))
}

fn convert(node: Node<'_>, ty: Type, env: &dyn Environment) -> Result<Datum> {
    let text = match (node.kind(env), node) {
        (Kind::Null, _) => return Ok(Datum::Null),
        (Kind::Array, _) if ty.is_array => {
            let mut elements = Builder::default();
            for element in node.elements(env)? {
                if element.kind(env) == Kind::Array {
                    return Err(array::multidimensional());
                }
                elements.push(convert(element, ty.element_or_self(), env)?, env)?;
            }
            return elements.finish(1);
        }
        (kind, _) if ty.is_array && kind != Kind::String => {
            return Err(SqlError::new(code::BAD_TEXT, "expected JSON array"));
        }
        (Kind::String, _) if ty == Type::JSON => {
            return super::output::written(env, |writer| {
                writer.value(&node.to_datum(Type::TEXT, env)?, Type::TEXT)
            })
            .map(Datum::from);
        }
        (_, Node::Tree(json)) if ty == Type::JSONB => return Ok(json.clone().into()),
        (_, Node::Text(text)) if ty == Type::JSONB => text.into(),
        _ => node.to_datum(Type::TEXT, env)?,
    };
    io::parse_text(super::as_text(&text).unwrap_or_default(), ty, env)
}
