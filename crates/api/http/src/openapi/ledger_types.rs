//! The JSON Schemas of the ledger's types, converted from `spec/types.json`, whose format
//! `spec/README.md` defines.

use super::json::{Members as _, reference};
use kanjo_types::wide_integer::JSON_NUMBER_MAX;
use serde_json::{Map, Value, json};

const TYPES: &str = include_str!("../../../../../spec/types.json");

const HASH_EXAMPLE: &str = "e21b6e4ddc8a24d9d823c68909899e329bd08294167108747c39bc5e7f2a06ec";
const KEY_EXAMPLE: &str =
    "ed25519:8a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5c";
/// An id for each prefix.
const ID_EXAMPLES: [&str; 12] = [
    "kjg1ftxlfrzp6zrmrr4vu7r39qu90ctsjc2s",
    "kju1symhvn3juc2favnre6xqyms6fyxqm8a6",
    "kjw1spsqd7rcj9qm4wfmjwpmcs7uzy7v42e4",
    "kjp1hm0vgzfguhc2m92jv4v7rlwudul9pnsk",
    "kjb1d7wr98g6v7z2lnwcq9rznkhnkyw6j63u",
    "kjs12v06p70y2u0h68u375jvnef40ykkrut0",
    "kja1fmcvzg72wgg2c4te2trw2mwwzv02lcv8",
    "kjc1gy864slvhja7ccfjh6vkcu9mhyf2gap4",
    "kjn14msfz4a6j6xe8f9h0hee8afvgc7f4f0a",
    "kjo1vhqg3pjxxs40sdx2g2f8l9zp2ylzuxrc",
    "kjr1tllzxl8wx4d4c79au4kmhvu2xy0a68d8",
    "kjz12qvlpx4pmfudzscedksvlzmjjcvrffzq",
];

/// Returns the schemas of all ledger types by name. Each variant of a tagged enum is a schema of
/// its own, such as `Operation.transfer`, so that a discriminator can name it.
pub(super) fn schemas() -> Map<String, Value> {
    let file: Value = serde_json::from_str(TYPES).unwrap_or_default();
    let mut schemas = Map::new();
    for (name, definition) in file.members("types").chain(file.members("api")) {
        let mut schema = match (definition.text("kind"), definition.text("tag")) {
            ("primitive", _) => primitive(name),
            ("id", _) => id(definition.text("prefix")),
            ("alias", _) => of_type(definition.at("type")),
            ("struct", _) => object(definition.items("fields"), definition),
            (_, "") => untagged(definition),
            _ => tagged(name, definition, file.at("types"), &mut schemas),
        };
        describe(&mut schema, definition);
        schemas.insert(name.clone(), schema);
    }
    schemas
}

fn describe(schema: &mut Value, item: &Value) {
    if !item.text("doc").is_empty() {
        schema.set("description", item.text("doc"));
    }
}

fn text(pattern: &str, example: &str) -> Value {
    json!({ "type": "string", "pattern": format!("^{pattern}$"), "examples": [example] })
}

/// Returns the schema of a type with a hand-written codec. That of an unknown one is empty, which
/// the document's test reports.
fn primitive(name: &str) -> Value {
    const HEX: &str = "[0-9a-fA-F]";
    match name {
        "Hash" => text(&format!("{HEX}{{64}}"), HASH_EXAMPLE),
        "Address" => text(&format!("0x{HEX}{{40}}"), "0x6b6a743100000000000000000000000000000001"),
        "Amount" => text("(0|[1-9][0-9]{0,38})", "1250"),
        "SignedAmount" => text("(0|-?[1-9][0-9]{0,38})", "1250"),
        "Date" => json!({ "type": "string", "format": "date", "examples": ["2026-03-31"] }),
        "PaymentId" => {
            text(&format!("{HEX}{{64}}-(0|[1-9][0-9]{{0,9}})"), &format!("{HASH_EXAMPLE}-0"))
        }
        "PublicKey" => {
            let key = format!("((ed25519|passkey):|(p256|secp256k1):0[23]){HEX}{{64}}");
            text(&format!("({key}|address:{HEX}{{40}})"), KEY_EXAMPLE)
        }
        _ => json!({}),
    }
}

/// Returns the schema of a bech32m id: 128 bits, two zero bits, and a checksum, which only the
/// format can express.
fn id(prefix: &str) -> Value {
    let lower = format!("{prefix}1[02-9ac-hj-np-z]{{25}}[qygvs5cu][02-9ac-hj-np-z]{{6}}");
    let example = ID_EXAMPLES.into_iter().find(|example| example.starts_with(prefix));
    let mut schema = text(&format!("({lower}|{})", lower.to_uppercase()), example.unwrap_or(""));
    schema.set("format", format!("bech32m-{prefix}"));
    schema
}

fn integer(minimum: i64, maximum: u64) -> Value {
    let format = if maximum > i32::MAX as u64 { "int64" } else { "int32" };
    json!({ "type": "integer", "format": format, "minimum": minimum, "maximum": maximum })
}

fn of_type(description: &Value) -> Value {
    let wide = |sign: &str, minimum: i64| {
        let mut schema = text(&format!("{sign}[0-9]{{1,20}}"), "1");
        schema.set("type", json!(["string", "integer"]));
        schema.set("minimum", minimum);
        schema.set("maximum", JSON_NUMBER_MAX);
        schema
    };
    let (kind, content) = match description {
        Value::Object(object) => object.iter().next().map(|(kind, it)| (kind.as_str(), it)),
        other => other.as_str().map(|name| (name, &Value::Null)),
    }
    .unwrap_or(("", &Value::Null));
    match kind {
        "u8" => integer(0, u8::MAX.into()),
        "u16" => integer(0, u16::MAX.into()),
        "u32" => integer(0, u32::MAX.into()),
        "i16" => integer(i16::MIN.into(), i16::MAX as u64),
        "i32" => integer(i32::MIN.into(), i32::MAX as u64),
        "u64" => json!({ "type": "integer", "format": "int64", "minimum": 0 }),
        "i64" => json!({ "type": "integer", "format": "int64" }),
        "wide_u64" => wide("", 0),
        "wide_i64" => wide("-?", -JSON_NUMBER_MAX.cast_signed()),
        "bool" => json!({ "type": "boolean" }),
        "string" => json!({ "type": "string" }),
        "bytes" => match content.as_u64().and_then(|length| usize::try_from(length).ok()) {
            Some(length) => text(&format!("[0-9a-fA-F]{{{}}}", 2 * length), &"5e".repeat(length)),
            None => text("([0-9a-fA-F]{2})*", "5e5e"),
        },
        "option" => json!({ "oneOf": [of_type(content), { "type": "null" }] }),
        "list" => json!({ "type": "array", "items": of_type(content) }),
        "map" => json!({ "type": "object", "additionalProperties": of_type(content) }),
        "tuple" => {
            let items: Vec<Value> = content.as_array().into_iter().flatten().map(of_type).collect();
            json!({ "type": "array", "minItems": items.len(), "maxItems": items.len(), "prefixItems": items })
        }
        name => reference(name),
    }
}

/// Returns the schema of an object with `fields`, which is part of `definition`.
fn object(fields: &[Value], definition: &Value) -> Value {
    let property = |field: &Value| {
        let mut schema = of_type(field.at("type"));
        describe(&mut schema, field);
        (field.text("name").to_owned(), schema)
    };
    let properties: Map<String, Value> = fields.iter().map(property).collect();
    let required = fields.iter().filter(|field| field.get("default").is_none());
    let required: Vec<&str> = required.map(|field| field.text("name")).collect();
    let mut schema = json!({ "type": "object", "properties": properties, "required": required });
    if definition.at("deny_unknown") == true {
        schema.set("additionalProperties", false);
    }
    schema
}

/// Returns the schema of an enum whose variants are `"NAME"` or `{"NAME": content}`.
fn untagged(definition: &Value) -> Value {
    let has_content = |variant: &&Value| variant.get("fields").or(variant.get("type")).is_some();
    let (objects, names): (Vec<_>, Vec<_>) =
        definition.items("variants").iter().partition(has_content);
    let names: Vec<&str> = names.into_iter().map(|variant| variant.text("name")).collect();
    let plain = (!names.is_empty()).then(|| json!({ "type": "string", "enum": names }));
    let variant = |variant: &Value| {
        let name = variant.text("name");
        let content = variant.get("type").map(of_type);
        let content = content.unwrap_or_else(|| object(variant.items("fields"), definition));
        let mut schema = json!({
            "type": "object", "properties": { name: content }, "required": [name],
            "additionalProperties": false,
        });
        describe(&mut schema, variant);
        schema
    };
    let all: Vec<Value> = plain.into_iter().chain(objects.into_iter().map(variant)).collect();
    match <[Value; 1]>::try_from(all) {
        Ok([only]) => only,
        Err(all) => json!({ "oneOf": all }),
    }
}

/// Returns the schema of an enum whose variants are objects with a tag, and adds theirs.
fn tagged(name: &str, definition: &Value, all: &Value, schemas: &mut Map<String, Value>) -> Value {
    let tag = definition.text("tag");
    let (mut variants, mut mapping) = (Vec::new(), Map::new());
    for variant in definition.items("variants") {
        let value = variant.text("name");
        let content = variant.get("type").map(|_| all.at(variant.text("type")));
        // A closed object cannot be extended with `allOf`, so its fields are repeated.
        let closed = content.filter(|content| content.at("deny_unknown") == true);
        let mut schema =
            object(closed.unwrap_or(variant).items("fields"), closed.unwrap_or(definition));
        if let Some(properties) = schema.get_mut("properties") {
            properties.set(tag, json!({ "type": "string", "const": value }));
        }
        if let Some(Value::Array(required)) = schema.get_mut("required") {
            required.insert(0, tag.into());
        }
        if content.is_some() && closed.is_none() {
            schema = json!({ "allOf": [schema, of_type(variant.at("type"))] });
        }
        describe(&mut schema, variant);
        let full_name = format!("{name}.{value}");
        mapping.insert(value.to_owned(), reference(&full_name).text("$ref").into());
        variants.push(reference(&full_name));
        schemas.insert(full_name, schema);
    }
    json!({ "oneOf": variants, "discriminator": { "propertyName": tag, "mapping": mapping } })
}
