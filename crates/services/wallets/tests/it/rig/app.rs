//! An HTTP client of the manager, and assertions about its responses. `testing/apps` uses it too.

use super::bodies::funding;
use serde_json::{Value, json};
use std::fmt::Debug;
use std::str::FromStr;

/// A response.
#[derive(Debug, Clone, PartialEq)]
pub struct Reply {
    pub status: u16,
    pub text: String,
    pub is_replayed: bool,
}

impl Reply {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text).expect(&self.text)
    }

    #[track_caller]
    pub fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.text);
        self.json()
    }

    #[track_caller]
    pub fn id(&self) -> String {
        self.ok()["id"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    pub fn is(&self, status: u16, code: &str) {
        assert_eq!((self.status, &self.json()["code"]), (status, &json!(code)), "{}", self.text);
    }

    /// Returns what a repeat of the request must get.
    pub fn replayed(&self) -> Self {
        Self { is_replayed: true, ..self.clone() }
    }
}

/// A client with an API key.
#[derive(Clone)]
pub struct App {
    pub url: String,
    pub key: String,
}

impl App {
    /// Sends a request with `Idempotency-Key: key`, unless that is empty. Returns `None` if there
    /// is no response.
    pub fn send(&self, method: &str, path: &str, key: &str, body: &str) -> Option<Reply> {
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

    pub fn post(&self, path: &str, key: &str, body: Value) -> Reply {
        self.send("POST", &format!("/v1/{path}"), key, &body.to_string()).unwrap()
    }

    pub fn get(&self, path: &str) -> Reply {
        self.send("GET", &format!("/v1/{path}"), "", "").unwrap()
    }

    /// Returns the same client at the server of `other`.
    pub fn at(&self, other: &Self) -> Self {
        Self { url: other.url.clone(), key: self.key.clone() }
    }

    /// Creates an API key, and returns its client.
    #[track_caller]
    pub fn create_key(&self, name: &str, scopes: &[&str]) -> Self {
        let created = self.post("admin/credentials", "", json!({ "name": name, "scopes": scopes }));
        Self { url: self.url.clone(), key: created.ok()["key"].as_str().unwrap().into() }
    }

    /// Creates alice with 1,000 JPY, and a shop.
    pub fn open_accounts(&self) {
        for name in ["alice", "shop"] {
            self.post("customers", "", json!({ "external_id": name })).ok();
        }
        self.post("top-ups", "", funding("1000")).ok();
    }

    /// Gives the shop 10 VSM.
    pub fn stock_shop(&self) {
        self.post("top-ups", "", json!({ "customer": "shop", "token": "VSM", "amount": "10" }))
            .ok();
    }

    /// Returns a customer's balance in yen.
    pub fn balance(&self, customer: &str) -> Value {
        let all = self.get(&format!("customers/{customer}/balances")).ok()["balances"].take();
        let yen = all.as_array().unwrap().iter().find(|it| it["token"] == "JPY");
        yen.map_or(Value::Null, |it| it["balance"].clone())
    }
}

/// Sends requests with idempotency keys, so that all can be repeated in the end.
pub struct Recorder<'a> {
    app: &'a App,
    sent: Vec<(String, Value, Reply)>,
}

impl<'a> Recorder<'a> {
    pub fn new(app: &'a App) -> Self {
        Self { app, sent: Vec::new() }
    }

    pub fn post(&mut self, path: &str, body: Value) -> Reply {
        let reply = self.app.post(path, &format!("key-{}", self.sent.len()), body.clone());
        self.sent.push((path.to_owned(), body, reply.clone()));
        reply
    }

    pub fn assert_repeats_get_the_first_responses(&self) {
        for (number, (path, body, first)) in self.sent.iter().enumerate() {
            let repeat = self.app.post(path, &format!("key-{number}"), body.clone());
            assert_eq!(repeat, first.replayed(), "{path}");
        }
    }
}

/// Asserts that `whole` has all the members of `part`.
#[track_caller]
pub fn assert_includes(whole: &Value, part: &Value) {
    part.as_object()
        .unwrap()
        .iter()
        .for_each(|(name, value)| assert_eq!(&whole[name], value, "{name} in {whole}"));
}

/// Returns one member of each item of an array.
pub fn each(items: &Value, member: &str) -> Value {
    items.as_array().unwrap().iter().map(|item| item[member].clone()).collect()
}

/// Parses an id in a response.
#[track_caller]
pub fn parse<T: FromStr<Err: Debug>>(id: &Value) -> T {
    id.as_str().unwrap().parse().unwrap()
}
