//! The Wallets Manager, as an application with nothing but an HTTP client sees it.

mod api;
mod events;
mod limits;
mod movements;
mod payments;
mod processes;
mod rotation;
mod set_up;

use kanjo_apps::{DevLedger, checkout, output};
use serde_json::{Value, json};
use std::path::Path;

/// A response.
#[derive(Debug, Clone, PartialEq)]
struct Reply {
    status: u16,
    text: String,
    is_replayed: bool,
}

impl Reply {
    fn json(&self) -> Value {
        serde_json::from_str(&self.text).expect(&self.text)
    }

    #[track_caller]
    fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.text);
        self.json()
    }

    #[track_caller]
    fn id(&self) -> String {
        self.ok()["id"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    fn is(&self, status: u16, code: &str) {
        assert_eq!((self.status, &self.json()["code"]), (status, &json!(code)), "{}", self.text);
    }

    /// Returns what a repeat of the request must get.
    fn replayed(&self) -> Self {
        Self { is_replayed: true, ..self.clone() }
    }
}

/// A client with an API key.
#[derive(Clone)]
struct App {
    url: String,
    key: String,
}

impl App {
    fn of(dev: &DevLedger) -> Self {
        let key = std::fs::read_to_string(dev.data().join("wallets/api.key")).unwrap();
        Self {
            url: dev.process.announcement["wallets"].as_str().unwrap().into(),
            key: key.trim().into(),
        }
    }

    /// Returns a client with a new API key of the manager in `data`.
    fn with_key(&self, dev: &DevLedger, data: &Path, name: &str, scopes: &str) -> Self {
        let created = kanjo(
            dev,
            &format!("api-key create {name} --scope {scopes} --data {}", data.display()),
        );
        Self { key: created["key"].as_str().unwrap().to_owned(), ..self.clone() }
    }

    /// Sends a request with `Idempotency-Key: key`, unless that is empty. Returns `None` if there
    /// is no response.
    fn send(&self, method: &str, path: &str, key: &str, body: &str) -> Option<Reply> {
        let mut request =
            ureq::http::Request::builder().method(method).uri(format!("{}{path}", self.url));
        let authorization = format!("Bearer {}", self.key);
        for (name, value, given) in
            [("authorization", &*authorization, &*self.key), ("idempotency-key", key, key)]
        {
            request = if given.is_empty() { request } else { request.header(name, value) };
        }
        let agent = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .proxy(None)
            .build()
            .new_agent();
        let mut response = match method {
            "GET" => agent.run(request.body(()).unwrap()),
            _ => agent.run(request.header("content-type", "application/json").body(body).unwrap()),
        }
        .ok()?;
        let (status, is_replayed) =
            (response.status().as_u16(), response.headers().contains_key("idempotent-replayed"));
        if status >= 300 && path.starts_with("/v1/") {
            assert_eq!(response.headers()["content-type"], "application/problem+json");
        }
        Some(Reply { status, is_replayed, text: response.body_mut().read_to_string().ok()? })
    }

    fn post(&self, path: &str, key: &str, body: Value) -> Reply {
        self.send("POST", &format!("/v1/{path}"), key, &body.to_string()).unwrap()
    }

    fn get(&self, path: &str) -> Reply {
        self.send("GET", &format!("/v1/{path}"), "", "").unwrap()
    }

    /// Creates alice with 1,000 JPY, and a shop.
    fn open_accounts(&self) {
        for name in ["alice", "shop"] {
            self.post("customers", "", json!({ "external_id": name })).ok();
        }
        self.post("top-ups", "", funding("1000")).ok();
    }

    /// Gives the shop 10 VSM.
    fn stock_shop(&self) {
        self.post("top-ups", "", json!({ "customer": "shop", "token": "VSM", "amount": "10" }))
            .ok();
    }

    /// Returns a customer's balance in yen.
    fn balance(&self, customer: &str) -> Value {
        let all = self.get(&format!("customers/{customer}/balances")).ok()["balances"].take();
        let yen = all.as_array().unwrap().iter().find(|it| it["token"] == "JPY");
        yen.map_or(Value::Null, |it| it["balance"].clone())
    }
}

/// Starts a development ledger, whose manager has alice with 1,000 JPY and a shop.
fn start() -> (DevLedger, App) {
    let dev = DevLedger::start(&[]);
    let app = App::of(&dev);
    kanjo(&dev, "token issue VSM manager 1000000");
    app.open_accounts();
    (dev, app)
}

/// Asserts that `whole` has all the members of `part`.
#[track_caller]
fn assert_includes(whole: &Value, part: &Value) {
    part.as_object()
        .unwrap()
        .iter()
        .for_each(|(name, value)| assert_eq!(&whole[name], value, "{name} in {whole}"));
}

/// Creates a user who holds its own key and 1,000 JPY, and returns its wallet.
fn stranger(dev: &DevLedger, name: &str) -> Value {
    kanjo(dev, &format!("key new {name} --no-passphrase"));
    let wallet =
        kanjo(dev, &format!("user create {name} --key {name} --with-wallet"))["wallet"].take();
    kanjo(dev, &format!("token issue JPY {name} 1000"));
    wallet
}

/// Returns one member of each item of an array.
fn each(items: &Value, member: &str) -> Value {
    items.as_array().unwrap().iter().map(|item| item[member].clone()).collect()
}

/// Returns the body of a split of alice's yen. Without an amount, it pays all.
fn split(amount: Option<&str>, parts: Value) -> Value {
    json!({ "from": "alice", "token": "JPY", "amount": amount, "all": amount.is_none(), "parts": parts })
}

/// Returns the body of a split that pays all of alice's yen to the shop.
fn sweep() -> Value {
    split(None, json!([{ "to": "shop", "remainder": true }]))
}

/// Returns the body of an exchange of alice's yen for the shop's VSM.
fn exchange(yen: &str, vsm: &str) -> Value {
    json!({
        "from": "alice", "to": "shop",
        "pays": { "token": "JPY", "amount": yen }, "receives": { "token": "VSM", "amount": vsm },
    })
}

/// Returns the body of a payment request of the shop.
fn invoice(amount: &str) -> Value {
    json!({ "to": "shop", "token": "JPY", "amount": amount })
}

/// Returns the body of a monthly standing order from alice to the shop, which starts tomorrow.
fn monthly(amount: &str) -> Value {
    let order = with(yen(amount), "every", json!({ "count": 1, "unit": "months" }));
    with(order, "first_ms", now_ms() + 86_400_000)
}

fn now_ms() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap()
}

/// Runs a command against the ledger as its operator, and returns its JSON output.
fn kanjo(dev: &DevLedger, args: &str) -> Value {
    let mut command = dev.command("kanjo");
    serde_json::from_str(&output(
        command.args(["--json", "--home", "kanjo-dev/home"]).args(args.split(' ')),
    ))
    .unwrap()
}

/// Returns the body of a payment or hold from alice to the shop.
fn yen(amount: &str) -> Value {
    json!({ "from": "alice", "to": "shop", "token": "JPY", "amount": amount })
}

/// Returns the body of a top-up or withdrawal of alice.
fn funding(amount: &str) -> Value {
    json!({ "customer": "alice", "token": "JPY", "amount": amount })
}

/// Returns `body` with one field added or replaced.
fn with(mut body: Value, field: &str, value: impl Into<Value>) -> Value {
    body[field] = value.into();
    body
}

#[test]
fn the_curl_example_runs() {
    let dev = DevLedger::start(&[]);
    let mut example = dev.command(checkout("examples/curl/prepaid.sh"));
    let expected = "declined: insufficient_funds\nbalance: 2500 JPY\ntop_up credit 5000 5000\n\
        payment debit 1200 3800\ncapture debit 1500 2300\nrefund credit 200 2500\n\
        webhook: payment.succeeded payment 1200 JPY\nwebhook: payment.succeeded capture 1500 JPY\n\
        webhook: payment.refunded refund 200 JPY\n";
    assert_eq!(output(example.env("KANJO_WALLETS", App::of(&dev).url)), expected);
}

#[test]
#[ignore = "slow: cargo xtask e2e apps"]
fn the_clients_of_stock_generators_compile_and_pay() {
    let (dev, app) = start();
    let mut script = dev.command(checkout("testing/generators/run.sh"));
    let printed = output(script.env("WALLETS", &app.url));
    assert_eq!(printed, "payment 12 JPY\nexternal_id_taken\n200\n".repeat(2));
    assert_eq!(app.balance("shop"), "24");
}
