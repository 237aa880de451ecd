//! A normal form of JSON schemas: alternatives of one type each, without references.

use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Keywords that do not restrict a value, or that the normal form resolves.
const NO_CONSTRAINTS: [&str; 11] = [
    "$ref",
    "allOf",
    "anyOf",
    "deprecated",
    "description",
    "discriminator",
    "example",
    "examples",
    "oneOf",
    "title",
    "type",
];

/// Schemas that a value must all match. Without any, it can be anything.
pub type Schemas<'a> = Vec<&'a Value>;

/// One alternative of a schema.
#[derive(Clone, Default)]
pub struct Shape<'a> {
    /// The innermost component that has all of this alternative.
    pub name: Option<&'a str>,
    /// The JSON type, if it is restricted.
    pub kind: Option<&'a str>,
    /// The values of an `enum` or a `const`.
    pub values: Option<Vec<&'a Value>>,
    pub fields: BTreeMap<&'a str, Schemas<'a>>,
    pub required: BTreeSet<&'a str>,
    /// The schemas of items, and of the keys and values of a map, by keyword.
    pub children: BTreeMap<String, Schemas<'a>>,
    /// All other keywords, such as `maximum` and `pattern`.
    pub constraints: BTreeMap<&'a str, &'a Value>,
}

/// Returns the items of an array, and none for another value.
pub fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Returns the members of an object, and none for another value.
pub fn members(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    value.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}

/// Follows the `$ref` of a value, if it has one.
pub fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    let pointer = value["$ref"].as_str().map(|it| it.trim_start_matches('#'));
    pointer.map_or(value, |pointer| document.pointer(pointer).unwrap())
}

/// Returns the alternatives that match all of `schemas`.
pub fn shapes<'a>(document: &'a Value, schemas: &[&'a Value]) -> Vec<Shape<'a>> {
    let any = vec![Shape::default()];
    schemas.iter().fold(any, |shapes, schema| {
        shapes.into_iter().flat_map(|shape| restrict(document, shape, schema)).collect()
    })
}

/// Returns the alternatives of `shape` that also match `schema`.
fn restrict<'a>(document: &'a Value, mut shape: Shape<'a>, schema: &'a Value) -> Vec<Shape<'a>> {
    if *schema == false {
        return Vec::new();
    }
    shape.add_keywords(schema);
    let mut shapes = shape.split_by_type(&schema["type"]);
    let any_of = |shapes: Vec<Shape<'a>>, parts: &[&'a Value]| -> Vec<Shape<'a>> {
        let pairs = shapes.iter().flat_map(|shape| parts.iter().map(move |part| (shape, *part)));
        pairs.flat_map(|(shape, part)| restrict(document, shape.clone(), part)).collect()
    };
    if let Some(reference) = schema["$ref"].as_str() {
        shapes.iter_mut().for_each(|it| it.name = reference.rsplit('/').next());
        shapes = any_of(shapes, &[resolve(document, schema)]);
    }
    if schema["allOf"].is_array() {
        // A part does not name the whole.
        let name = shapes.first().and_then(|it| it.name);
        shapes = items(&schema["allOf"]).fold(shapes, |shapes, part| any_of(shapes, &[part]));
        shapes.iter_mut().for_each(|it| it.name = name);
    }
    for parts in [&schema["oneOf"], &schema["anyOf"]].into_iter().filter(|it| it.is_array()) {
        shapes = any_of(shapes, &items(parts).collect::<Vec<_>>());
    }
    shapes
}

impl<'a> Shape<'a> {
    fn add_keywords(&mut self, schema: &'a Value) {
        for (keyword, value) in members(schema) {
            match keyword {
                "enum" => self.values = Some(items(value).collect()),
                "const" => self.values = Some(vec![value]),
                "required" => self.required.extend(items(value).filter_map(Value::as_str)),
                "properties" => members(value)
                    .for_each(|(name, field)| self.fields.entry(name).or_default().push(field)),
                "items" | "additionalProperties" | "propertyNames" => {
                    self.children.entry(keyword.to_owned()).or_default().push(value);
                }
                "prefixItems" => items(value).enumerate().for_each(|(index, item)| {
                    self.children.entry(index.to_string()).or_default().push(item);
                }),
                _ if NO_CONSTRAINTS.contains(&keyword) || keyword.starts_with("x-") => {}
                _ => {
                    self.constraints.insert(keyword, value);
                }
            }
        }
    }

    fn split_by_type(self, types: &'a Value) -> Vec<Self> {
        if types.is_null() {
            return vec![self];
        }
        let kinds = items(types).chain([types]).filter_map(Value::as_str);
        let kinds = kinds.filter(|kind| self.kind.is_none_or(|it| it == *kind));
        let shape = |kind| match kind {
            // The other keywords are about the other type.
            "null" => Self { kind: Some(kind), ..Self::default() },
            _ => Self { kind: Some(kind), ..self.clone() },
        };
        kinds.map(shape).collect()
    }

    /// Returns the fields with a constant value, which tell the variants of a union apart.
    pub fn tags(&self) -> impl Iterator<Item = (&'a str, &'a Value)> {
        self.fields.iter().filter_map(|(name, schemas)| {
            Some((*name, schemas.iter().find_map(|it| it.get("const"))?))
        })
    }
}
