//! The OpenAPI comparison finds each kind of break, and lets additions pass.

use super::openapi::{Program, breaks};
use serde_json::{Value, json};

/// One change a line: a JSON pointer, its new value or `-` to delete it, and the expected breaks.
/// `@` stands for the operation, and `#` for the components' schemas.
const BREAKS: &str = r#"
@ | - | POST /pay: missing
@/security | [{"key": ["administer"]}] | POST /pay: needs other credentials
@/parameters | [] | POST /pay query limit: missing
@/parameters/0/required | true | POST /pay query limit: required
@/parameters/1 | {"in": "header", "name": "k", "required": true} | POST /pay header k: required
@/parameters/0/schema/maximum | 9 | POST /pay query limit: other maximum
@/parameters/0/schema/minimum | 1 | POST /pay query limit: other minimum
@/parameters/0/schema/type | "string" | POST /pay query limit: no integer
@/requestBody/required | true | POST /pay body: required
@/requestBody/content | {} | POST /pay body: no application/json
@/responses/200 | - | POST /pay response 200: missing
@/responses/200/headers | - | POST /pay response 200 header Height: missing
/x-problem-codes/404 | [] | problem 404 "unknown": missing
#/Order/required | ["memo"] | request Order.memo: required
#/Order/properties/memo | - | request Order.memo: missing
#/Order/properties/memo/type | "string" | request Order.memo: no null
#/Order/properties/memo/pattern | "^a$" | request Order.memo: other pattern
#/Order/properties/memo/maxLength | 9 | request Order.memo: other maxLength
#/Order/properties/memo/enum | ["a"] | request Order.memo: only listed values
#/Order/additionalProperties | false | request Order[additionalProperties]: no others
#/Leg/oneOf/0 | - | request Order.legs[items]: no object "burn"
#/Leg/oneOf/1/properties/to/type | "integer" | request Leg.to: no string
#/Base/properties/id | - | response Receipt.id: missing
#/Base/required | [] | response Receipt.id: optional
#/Base/properties/id/format | "uuid" | response Receipt.id: other format
#/Base/properties/id/type | ["string", "null"] | response Receipt.id: can be null
#/Base/properties/id/type | "array" | response Receipt.id: can be array; response Receipt.id: no string
#/Status/enum | ["done"] | response Status: no "open"
"#;

const ADDITIONS: &str = r#"
/paths/~1refund | {"post": {"responses": {}}} |
@/description | "Pays." |
@/security | [] |
@/parameters/1 | {"in": "query", "name": "cursor"} |
@/parameters/0/schema/maximum | 1000 |
@/parameters/0/schema/maximum | - |
@/responses/202 | {} |
#/Order/properties/fee | {"type": "string"} |
#/Order/properties/memo/description | "A note." |
#/Leg/oneOf/2 | {"type": "object", "properties": {"type": {"const": "mint"}}} |
#/Base/properties/time | {"type": "integer"} |
#/Receipt/allOf/1/properties/refund/oneOf/1 | - |
#/Status/enum | ["open", "late", "done"] |
#/Status | {"oneOf": [{"type": "string", "const": "done"}, {"type": "string", "const": "open"}]} |
"#;

const FOR_SERVERS: &str = r#"
/paths/~1refund | {"post": {"responses": {}}} | for servers, POST /refund: missing
@/parameters/0/schema/maximum | 1000 | for servers, POST /pay query limit: other maximum
#/Base/required | ["id", "status"] | for servers, response Receipt.status: optional
#/Base/properties/time | {"type": "integer"} |
#/Order/properties/fee | {"type": "string"} |
"#;

fn document() -> Value {
    let named = |name: &str| json!({ "$ref": format!("#/components/schemas/{name}") });
    let content = |name: &str| json!({ "application/json": { "schema": named(name) } });
    let object = |properties: Value| json!({ "type": "object", "properties": properties });
    let limit = json!({ "type": "integer", "maximum": 100 });
    let pay = json!({
        "security": [{ "key": ["submit"] }],
        "parameters": [{ "in": "query", "name": "limit", "schema": limit }],
        "requestBody": { "content": content("Order") },
        "responses": { "200": { "content": content("Receipt"), "headers": { "Height": {} } } },
    });
    let refund = json!({ "oneOf": [named("Receipt"), { "type": "null" }] });
    let schemas = json!({
        "Order": object(json!({
            "memo": { "type": ["string", "null"] },
            "legs": { "type": "array", "items": named("Leg") },
        })),
        "Leg": { "oneOf": [
            object(json!({ "type": { "const": "burn" } })),
            object(json!({ "type": { "const": "send" }, "to": { "type": "string" } })),
        ] },
        "Base": {
            "type": "object",
            "required": ["id"],
            "properties": { "id": { "type": "string", "format": "bech32m" } },
        },
        "Receipt": {
            "allOf": [named("Base"), object(json!({ "status": named("Status"), "refund": refund }))],
        },
        "Status": { "type": "string", "enum": ["open", "done"] },
    });
    json!({
        "paths": { "/pay": { "post": pay } },
        "components": { "schemas": schemas },
        "x-problem-codes": { "404": ["unknown"] },
    })
}

fn changed(pointer: &str, value: &str) -> Value {
    let pointer = pointer.replace('@', "/paths/~1pay/post").replace('#', "/components/schemas");
    let (parent, key) = pointer.rsplit_once('/').unwrap();
    let value = (value != "-").then(|| serde_json::from_str::<Value>(value).unwrap());
    let mut document = document();
    match (document.pointer_mut(parent).unwrap(), value) {
        (Value::Array(items), Some(value)) => items.insert(key.parse().unwrap(), value),
        (Value::Array(items), None) => drop(items.remove(key.parse().unwrap())),
        (object, Some(value)) => object[key.replace("~1", "/")] = value,
        (object, None) => drop(object.as_object_mut().unwrap().remove(key).unwrap()),
    }
    document
}

fn assert_cases(table: &str, program: Program) {
    for case in table.trim().lines() {
        let [pointer, value, expected]: [&str; 3] =
            case.split('|').map(str::trim).collect::<Vec<_>>().try_into().unwrap();
        let found = Vec::from_iter(breaks(&document(), &changed(pointer, value), program));
        assert_eq!(found.join("; "), expected, "{case}");
    }
}

#[test]
fn each_kind_of_break_is_found() {
    assert_cases(BREAKS, Program::Client);
}

#[test]
fn additions_and_descriptions_break_no_client() {
    assert_cases(ADDITIONS, Program::Client);
}

#[test]
fn a_server_breaks_if_it_must_do_more() {
    assert_cases(FOR_SERVERS, Program::Server);
}

#[test]
fn a_renamed_component_breaks_nothing() {
    let renamed = document().to_string().replace("Receipt", "Payment").parse().unwrap();
    assert_eq!(breaks(&document(), &renamed, Program::Client), [].into());
}
