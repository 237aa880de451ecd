//! Examples of whole bodies, composed from the examples of their parts. They describe a transfer
//! wherever there is a choice.

use super::json::{Members as _, alternatives, referenced, resolve, type_of};
use serde_json::{Map, Value};

/// 2026-03-01T00:00:00Z, in milliseconds.
const TIME_MS: u64 = 1_772_323_200_000;
/// The variants and enum values that are taken instead of the first, by the start of the path.
const PREFERRED: [(&str, &str); 5] = [
    ("UserView", "Record.user"),
    ("TransactionView.record", "Record.transaction"),
    ("", "Record.wallet_state"),
    ("", "Operation.transfer"),
    ("", "transfer"),
];
/// The nullable members that are shown although they have no example of their own.
const SHOWN: [&str; 4] = ["label", "wallet", "balance_minor", "payment_id"];

/// Returns a value of `schema` at `path`, which is the body's type and the names of members, joined
/// by dots. Every recursive type must have a first variant that is not.
pub(super) fn example(document: &Value, schema: &Value, path: &str) -> Value {
    let name = path.rsplit('.').next().unwrap_or(path);
    let given = schema.items("examples").first().or(schema.get("example")).or(schema.get("const"));
    let listed = preferred(path, schema.items("enum").iter(), Value::as_str);
    if let Some(value) = given.or(listed).cloned().or_else(|| by_name(schema, name)) {
        return value;
    }
    let part = |schema| example(document, schema, path);
    let target = referenced(schema).map(|_| resolve(document, schema)).filter(|it| *it != schema);
    if let Some(inner) = target.or(preferred(path, alternatives(schema), referenced)) {
        return part(inner);
    }
    match type_of(schema) {
        "object" => {
            let members = schema.members("properties").filter(|(name, _)| is_shown(schema, name));
            let members = members
                .map(|(name, it)| (name.clone(), example(document, it, &format!("{path}.{name}"))));
            members.collect::<Map<_, _>>().into()
        }
        "array" => {
            schema.get("items").into_iter().chain(schema.items("prefixItems")).map(part).collect()
        }
        "integer" => schema.at("minimum").as_u64().unwrap_or(1).max(1).into(),
        "boolean" => false.into(),
        "string" => name.into(),
        _ => {
            let parts = schema.items("allOf").iter().filter_map(|it| part(it).as_object().cloned());
            parts.flatten().collect::<Map<_, _>>().into()
        }
    }
}

fn preferred<'a>(
    path: &str,
    choices: impl Iterator<Item = &'a Value>,
    name: impl Fn(&'a Value) -> Option<&'a str>,
) -> Option<&'a Value> {
    let rank = |name| PREFERRED.iter().position(|it| path.starts_with(it.0) && it.1 == name);
    choices.min_by_key(|choice| name(choice).and_then(rank).unwrap_or(usize::MAX))
}

/// Returns a more natural value than its type's for a common member.
fn by_name(schema: &Value, name: &str) -> Option<Value> {
    Some(match (referenced(schema).unwrap_or(type_of(schema)), name) {
        ("WalletId", "to") => "kjw14lh544w8m95v4za0ewqgwg6qhc4qed6r".into(),
        ("Amount", "reserved" | "overdraft" | "claims" | "fee" | "redeemed" | "refunded") => {
            "0".into()
        }
        ("integer", "position" | "operation" | "posting" | "decimals" | "key") => 0.into(),
        ("integer", "time_ms" | "system_time_ms" | "from_ms") => TIME_MS.into(),
        ("integer", "valid_until_ms" | "expires_ms" | "to_ms") => (TIME_MS + 60_000).into(),
        ("string", "symbol") => "JPY".into(),
        ("string", "reference") => "invoice 17".into(),
        ("string", "sql") => "INSERT INTO orders VALUES (17, 'paid')".into(),
        _ => return None,
    })
}

fn is_shown(object: &Value, name: &str) -> bool {
    let member = object.at("properties").at(name);
    let is_null = |it: &Value| it == "null" || it.at("type") == "null";
    let is_nullable = member.items("type").iter().chain(member.items("oneOf")).any(is_null);
    let has_example = member.get("examples").or(member.get("example")).is_some();
    object.items("required").contains(&name.into())
        || !is_nullable
        || has_example
        || SHOWN.contains(&name)
}
