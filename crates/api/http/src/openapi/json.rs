//! Total accessors for the JSON of an OpenAPI document: what is missing reads as empty.

use serde_json::{Map, Value, json};

const SCHEMAS: &str = "#/components/schemas/";

/// Reads and writes the members of a JSON object without panicking.
pub(crate) trait Members {
    /// Returns a member, or null.
    fn at(&self, name: &str) -> &Value;

    /// Sets a member, if this is an object.
    fn set(&mut self, name: &str, value: impl Into<Value>);

    /// Returns a member that is a string.
    fn text(&self, name: &str) -> &str {
        self.at(name).as_str().unwrap_or_default()
    }

    /// Returns the items of a member that is an array.
    fn items(&self, name: &str) -> &[Value] {
        self.at(name).as_array().map_or(&[], Vec::as_slice)
    }

    /// Returns the members of a member that is an object.
    fn members(&self, name: &str) -> impl Iterator<Item = (&String, &Value)> {
        self.at(name).as_object().into_iter().flatten()
    }
}

impl Members for Value {
    fn at(&self, name: &str) -> &Value {
        self.get(name).unwrap_or(&Value::Null)
    }

    fn set(&mut self, name: &str, value: impl Into<Value>) {
        if let Some(object) = self.as_object_mut() {
            object.insert(name.to_owned(), value.into());
        }
    }
}

/// Returns the members of the object at a JSON pointer, for modification.
pub(super) fn members_mut<'a>(
    value: &'a mut Value,
    pointer: &str,
) -> impl Iterator<Item = (&'a String, &'a mut Value)> + use<'a> {
    value.pointer_mut(pointer).and_then(Value::as_object_mut).into_iter().flatten()
}

/// Calls `visit` for every object within `value`, outermost first.
pub(super) fn each_object(value: &mut Value, visit: &mut impl FnMut(&mut Map<String, Value>)) {
    match value {
        Value::Object(object) => {
            visit(object);
            object.values_mut().for_each(|member| each_object(member, visit));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| each_object(item, visit)),
        _ => {}
    }
}

/// Returns a reference to the component schema `name`.
pub(super) fn reference(name: &str) -> Value {
    json!({ "$ref": format!("{SCHEMAS}{name}") })
}

/// Returns the name of the component schema that `schema` refers to.
pub(crate) fn referenced(schema: &Value) -> Option<&str> {
    schema.text("$ref").strip_prefix(SCHEMAS)
}

/// Follows a `$ref` within `document`, if `value` is one.
pub(crate) fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    let target = value.text("$ref").strip_prefix('#').and_then(|it| document.pointer(it));
    target.unwrap_or(value)
}

/// Returns the alternatives of a schema other than null.
pub(crate) fn alternatives(schema: &Value) -> impl Iterator<Item = &Value> {
    schema.items("oneOf").iter().chain(schema.items("anyOf")).filter(|it| it.at("type") != "null")
}

/// Returns the type of a schema other than null.
pub(crate) fn type_of(schema: &Value) -> &str {
    let mut types = schema.items("type").iter().filter_map(Value::as_str);
    types.find(|name| *name != "null").unwrap_or(schema.text("type"))
}

/// Returns the path, method and description of every operation.
pub(crate) fn operations(document: &Value) -> impl Iterator<Item = (&str, String, &Value)> {
    document.members("paths").flat_map(|(path, item)| {
        let methods = item.as_object().into_iter().flatten();
        methods.map(|(method, operation)| (path.as_str(), method.to_uppercase(), operation))
    })
}
