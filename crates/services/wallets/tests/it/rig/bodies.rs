//! Request bodies for the customers alice and shop. `testing/apps` uses them too.

use serde_json::{Value, json};

/// Returns the body of a payment or hold from alice to the shop.
pub fn yen(amount: &str) -> Value {
    json!({ "from": "alice", "to": "shop", "token": "JPY", "amount": amount })
}

/// Returns the body of a top-up or withdrawal of alice.
pub fn funding(amount: &str) -> Value {
    json!({ "customer": "alice", "token": "JPY", "amount": amount })
}

/// Returns `body` with one field added or replaced.
pub fn with(mut body: Value, field: &str, value: impl Into<Value>) -> Value {
    body[field] = value.into();
    body
}

/// Returns the body of a split of alice's yen. Without an amount, it pays all.
pub fn split(amount: Option<&str>, parts: Value) -> Value {
    json!({ "from": "alice", "token": "JPY", "amount": amount, "all": amount.is_none(), "parts": parts })
}

/// Returns the body of a split that pays all of alice's yen to the shop.
pub fn sweep() -> Value {
    split(None, json!([{ "to": "shop", "remainder": true }]))
}

/// Returns the body of an exchange of alice's yen for the shop's VSM.
pub fn exchange(yen: &str, vsm: &str) -> Value {
    json!({
        "from": "alice", "to": "shop",
        "pays": { "token": "JPY", "amount": yen }, "receives": { "token": "VSM", "amount": vsm },
    })
}

/// Returns the body of a payment request of the shop.
pub fn invoice(amount: &str) -> Value {
    json!({ "to": "shop", "token": "JPY", "amount": amount })
}

/// Returns the body of a monthly standing order from alice to the shop, which starts tomorrow.
pub fn monthly(amount: &str) -> Value {
    let order = with(yen(amount), "every", json!({ "count": 1, "unit": "months" }));
    with(order, "first_ms", now_ms() + 86_400_000)
}

pub fn now_ms() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap()
}
