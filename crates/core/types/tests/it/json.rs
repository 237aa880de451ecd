//! Tests of the JSON forms: omitted fields get defaults, and unknown or invalid fields are rejected
//! by name.
#![allow(
    missing_docs,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests"
)]

use crate::values;

use kanjo_types::transaction::Operation;
use kanjo_types::{Genesis, Record, Refusal, TransactionBody, UserId, WalletId};
use serde_json::{Value, json};
use values::*;

fn refusal_of(change: impl FnOnce(&mut Value)) -> String {
    let mut value = serde_json::to_value(genesis()).expect("json");
    change(&mut value);
    let error = serde_json::from_str::<Genesis>(&value.to_string()).expect_err("must refuse");
    error.to_string()
}

#[test]
fn a_genesis_with_unknown_fields_is_refused_and_the_field_named() {
    let pointers = ["", "/rules", "/voters/0", "/users/1", "/tokens/0", "/wallets/0"];
    for pointer in pointers.into_iter().chain(["/users/2/access/shared"]) {
        let message = refusal_of(|value| {
            let object = value.pointer_mut(pointer).and_then(Value::as_object_mut);
            object.expect(pointer).insert("replay_windw".to_owned(), json!(1));
        });
        assert!(message.contains("unknown field `replay_windw`"), "{pointer}: {message}");
    }
}

#[test]
fn a_genesis_with_a_missing_or_wrong_field_is_refused_and_the_field_named() {
    let message = refusal_of(|value| {
        value.as_object_mut().expect("object").remove("rules");
    });
    assert!(message.contains("missing field `rules`"), "{message}");
    let message = refusal_of(|value| value["users"][0]["access"] = json!({"single": "rsa:00"}));
    assert!(message.contains("'rsa:00' is not a public key"), "{message}");
    let message = refusal_of(|value| value["wallets"][0]["balances_minor"]["JPY"] = json!("1e6"));
    assert!(message.contains("'1e6' is not an amount"), "{message}");
    let message = refusal_of(|value| value["voters"][0]["key"] = json!("00"));
    assert!(message.to_lowercase().contains("length"), "{message}");
}

#[test]
fn the_chain_id_depends_on_the_content_and_not_on_the_spacing() {
    let genesis = genesis();
    for text in [serde_json::to_string(&genesis), serde_json::to_string_pretty(&genesis)] {
        let read: Genesis = serde_json::from_str(&text.expect("json")).expect("genesis");
        assert_eq!(read.chain_id(), genesis.chain_id());
    }
    let mut other = genesis.clone();
    other.rules.open_tokens = true;
    assert_ne!(other.chain_id(), genesis.chain_id());
}

// ---- Ids ----

#[test]
fn an_id_has_one_text_form_up_to_case() {
    use bech32::primitives::iter::{ByteIterExt, Fe32IterExt};
    let id = WalletId([7; 16]);
    let text = id.to_string();
    assert_eq!(text.to_uppercase().parse::<WalletId>(), Ok(id), "upper case, as in QR codes");
    let prefix = bech32::Hrp::parse("kjw").expect("prefix");
    let spell = |last: u8, more: usize| -> String {
        let mut groups: Vec<bech32::Fe32> = id.0.iter().copied().bytes_to_fes().collect();
        let padded = groups.pop().expect("26 groups").to_u8() | last;
        groups.push(bech32::Fe32::try_from(padded).expect("5 bits"));
        groups.extend(std::iter::repeat_n(bech32::Fe32::Q, more));
        groups.into_iter().with_checksum::<bech32::Bech32m>(&prefix).chars().collect()
    };
    assert_eq!(spell(0, 0), text);
    for (last, more) in [(1, 0), (2, 0), (3, 0), (0, 1), (3, 1)] {
        let other = spell(last, more);
        assert!(
            other.parse::<WalletId>().is_err(),
            "{other} has a valid checksum but must be rejected"
        );
    }
    // The older bech32 checksum (BIP 173) is rejected too.
    let old = bech32::encode::<bech32::Bech32>(prefix, &id.0).expect("encodes");
    assert!(old.parse::<WalletId>().is_err());
}

#[test]
fn every_single_wrong_character_of_an_id_is_noticed() {
    let text = UserId([0x5a; 16]).to_string();
    for at in 4..text.len() {
        for letter in "qpzry9x8gf2tvdw0s3jn54khce6mua7l".chars() {
            let mut wrong = text.clone();
            wrong.replace_range(at..=at, &letter.to_string());
            assert_eq!(wrong.parse::<UserId>().is_ok(), wrong == text, "{wrong}");
        }
    }
}

// ---- Operations ----

/// Collects the JSON pointer of every object inside `value`.
fn objects(value: &Value, path: &str, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            found.push(path.to_owned());
            for (name, field) in fields {
                objects(field, &format!("{path}/{name}"), found);
            }
        }
        Value::Array(items) => {
            for (position, item) in items.iter().enumerate() {
                objects(item, &format!("{path}/{position}"), found);
            }
        }
        _ => {}
    }
}

/// Returns whether `path` is in ledger data embedded in a reversal proof. Like all records, that
/// data tolerates unknown fields.
fn is_embedded_record(path: &str) -> bool {
    let is_record = |part| ["header", "record", "receipt", "state", "postings"].contains(&part);
    path.split('/').any(is_record) && path.contains("/evidence/")
}

#[test]
fn a_body_with_an_unknown_field_anywhere_is_refused_and_the_field_named() {
    let all = operations().into_iter().chain(money::operations()).chain(money::of_the_ledger());
    let parties = Operation::Parties { users: money::others() };
    for (name, operation) in all.chain([("parties", parties)]) {
        let body = serde_json::to_value(body(vec![operation])).expect("json");
        let mut paths = Vec::new();
        objects(&body, "", &mut paths);
        for path in paths.iter().filter(|path| !is_embedded_record(path)) {
            let mut changed = body.clone();
            let object = changed.pointer_mut(path).and_then(Value::as_object_mut).expect("object");
            object.insert("amont".to_owned(), json!("1"));
            let error = serde_json::from_value::<TransactionBody>(changed);
            let error =
                error.expect_err(&format!("{name}: {path} accepts the unknown field 'amont'"));
            let text = error.to_string();
            // An externally tagged enum reports an extra field as a violation of its single key.
            let single = text.contains("single key");
            assert!(text.contains("amont") || single, "{name}, {path}: {text}");
        }
    }
}

/// Collects the JSON pointer of every integer inside `value`, be it a number or a string.
fn integers(value: &Value, path: &str, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            fields
                .iter()
                .for_each(|(name, field)| integers(field, &format!("{path}/{name}"), found));
        }
        Value::Array(items) => {
            let items = items.iter().enumerate();
            items.for_each(|(at, item)| integers(item, &format!("{path}/{at}"), found));
        }
        Value::Number(_) => found.push(path.to_owned()),
        Value::String(text) if text.parse::<i64>().is_ok() => found.push(path.to_owned()),
        _ => {}
    }
}

/// Rounds every number to a double, as JavaScript's `JSON.parse` does.
fn through_javascript(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            fields.iter().map(|(name, field)| (name.clone(), through_javascript(field))).collect()
        }
        Value::Array(items) => items.iter().map(through_javascript).collect(),
        Value::Number(number) => json!(number.as_f64().expect("finite") as i64),
        other => other.clone(),
    }
}

/// Puts 2⁶⁰ + 1 into each integer field of each operation in turn. The body must then be invalid,
/// or keep its id when a parser rounds all numbers.
#[test]
fn no_valid_transaction_is_changed_by_a_parser_that_rounds_numbers() {
    const LARGE: u64 = (1 << 60) + 1;
    let (mut refused, mut kept) = (0, Vec::new());
    let all = [operations(), money::operations(), cluster::operations(), tables::operations()];
    for (name, operation) in all.into_iter().flatten().chain(netting::operations()) {
        let body = serde_json::to_value(body(vec![operation])).expect("json");
        let mut paths = Vec::new();
        integers(&body, "", &mut paths);
        // Admission bounds `valid_until_ms` by the replay window.
        let is_checked = |path: &&String| {
            *path != "/valid_until_ms" && !path.contains("/rows/") && !path.contains("/before/")
        };
        for path in paths.iter().filter(is_checked) {
            for large in [json!(LARGE), json!(LARGE.to_string())] {
                let mut changed = body.clone();
                *changed.pointer_mut(path).expect("an integer") = large;
                let Ok(changed) = serde_json::from_value::<TransactionBody>(changed) else {
                    continue;
                };
                if let Err(error) = changed.validate() {
                    refused += usize::from(error.refusal == Refusal::NumberTooLarge);
                    continue;
                }
                let rounded = through_javascript(&serde_json::to_value(&changed).expect("json"));
                let read = serde_json::from_value::<TransactionBody>(rounded).ok();
                assert_eq!(read.map(|body| body.id()), Some(changed.id()), "{name}: {path}");
                kept.push(path.clone());
            }
        }
    }
    assert!(refused >= 8, "{refused}");
    for field in ["/salt", "/operations/0/number", "/integer"] {
        assert!(kept.iter().any(|path| path.ends_with(field)), "{field} was not tried");
    }
}

fn read(value: Value) -> Operation {
    serde_json::from_value(value).expect("an operation")
}

#[test]
fn a_new_token_has_no_default_charter() {
    let create = json!({"type": "create_token", "symbol": "USD", "name": "x", "decimals": 2,
                        "issuer": ids().1});
    let error = serde_json::from_value::<Operation>(create).unwrap_err();
    assert!(error.to_string().contains("policy"), "{error}");
}

#[test]
fn omitted_fields_get_their_defaults() {
    let (_, user, from, to) = ids();
    let order = |action: Value| {
        json!({"type": "action",
               "request": {"action": action, "reason": {"code": "X"}, "expires_ms": 1}})
    };
    let cases = [
        json!({"type": "create_token", "symbol": "USD", "name": "x", "decimals": 2, "issuer": user,
               "policy": {}}),
        json!({"type": "create_token", "symbol": "USD", "name": "x", "decimals": 2, "issuer": user,
               "policy": {"freezable": true}, "grants": []}),
        json!({"type": "transfer", "token": 1, "from": from, "to": to, "amount_minor": "1"}),
        json!({"type": "reserve", "token": 1, "from": from, "to": to, "amount_minor": "1",
               "expires_ms": 1}),
        json!({"type": "post", "pending": money::pending_id()}),
        json!({"type": "propose_bundle", "parties": [user], "expires_ms": 1,
               "legs": [{"token": 1, "from": from, "to": to, "amount_minor": "1"}]}),
        json!({"type": "schedule", "token": 1, "from": from, "to": to, "amount_minor": "1",
               "first_ms": 1, "on_insufficient_funds": "skip"}),
        order(json!({"type": "freeze", "token": 1, "target": "token", "direction": "both"})),
        order(json!({"type": "reverse", "token": 1, "payments": []})),
        json!({"type": "approve_action", "action": money::action_id()}),
    ];
    for case in cases {
        let operation = read(case.clone());
        // Serializing writes the defaulted fields too, and the result parses to the same value.
        let full = serde_json::to_value(&operation).expect("json");
        assert_ne!(full, case);
        assert_eq!(read(full), operation);
    }
    // A default would silently remove the wallet's floor.
    let terms = order(json!({"type": "set_terms", "token": 1, "wallet": to, "approved": true}));
    assert!(serde_json::from_value::<Operation>(terms).is_err());
    let missing = json!({"type": "schedule", "token": 1, "from": from, "to": to, "amount_minor": "1",
                         "first_ms": 1});
    let error = serde_json::from_value::<Operation>(missing)
        .expect_err("on_insufficient_funds is required");
    assert!(error.to_string().contains("on_insufficient_funds"), "{error}");
}

#[test]
fn absent_optional_record_fields_are_omitted() {
    for (name, record) in records() {
        let value = serde_json::to_value(&record).expect("json");
        assert_eq!(value.get("rules").is_some(), name == "token with rules", "{name}");
        assert_eq!(value.get("extra").is_some(), name == "wallet state with more", "{name}");
        assert_eq!(serde_json::from_value::<Record>(value).expect("a record"), record);
    }
}
