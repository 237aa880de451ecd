//! The application's webhook, which keeps what the Wallets Manager says about each sale.

use super::{failure, lock};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use kanjo_cli_kit::error::{CliError, CliResult};
use serde_json::Value;
use standardwebhooks::Webhook;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

#[derive(Default)]
struct Inbox {
    verifier: OnceLock<Webhook>,
    /// A summary of each event about a sale, by the event's id.
    events: Mutex<BTreeMap<String, String>>,
    latest_sale: Mutex<Option<u64>>,
    /// The ids of the events `ledger.restored`.
    restores: Mutex<BTreeSet<String>>,
}

/// A running receiver, which stops on drop.
pub struct Receiver {
    pub url: String,
    inbox: Arc<Inbox>,
    _runtime: Runtime,
}

impl Receiver {
    /// Listens on a free port. It refuses everything until it has a secret.
    pub fn start() -> CliResult<Self> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(failure)?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).map_err(failure)?;
        let url = format!("http://{}/", listener.local_addr().map_err(failure)?);
        let inbox = Arc::new(Inbox::default());
        let routes = axum::Router::new().fallback(receive).with_state(inbox.clone());
        #[expect(
            clippy::disallowed_methods,
            reason = "it stands for the server of an application"
        )]
        runtime.spawn(async { axum::serve(listener, routes).await });
        Ok(Self { url, inbox, _runtime: runtime })
    }

    /// Accepts the requests that are signed with the secret in `file`.
    pub fn trust(&self, file: &Path) -> CliResult {
        let secret = std::fs::read_to_string(file).map_err(|error| CliError::file(file, error))?;
        let verifier = Webhook::new(secret.trim()).map_err(failure)?;
        self.inbox.verifier.set(verifier).map_err(|_| failure("the receiver has a secret"))
    }

    /// Returns `SALE TYPE AMOUNT FEE` for each event about a sale. An event that was delivered
    /// several times counts once, and a declined payment's fee is empty.
    pub fn events(&self) -> Vec<String> {
        lock(&self.inbox.events).values().cloned().collect()
    }

    /// Returns the highest number of a sale that it has been told of.
    pub fn latest_sale(&self) -> Option<u64> {
        *lock(&self.inbox.latest_sale)
    }

    /// Returns the number of restores that it has been told of.
    pub fn restores(&self) -> usize {
        lock(&self.inbox.restores).len()
    }
}

impl Inbox {
    fn note(&self, event: &Value) {
        let text = |pointer| event.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        if let Some(number) = text("/external_id").strip_prefix("sale-") {
            let parts = ["/external_id", "/type", "/payment/amount", "/payment/fee"].map(text);
            lock(&self.events).insert(text("/id").to_owned(), parts.join(" "));
            let mut latest = lock(&self.latest_sale);
            *latest = number.parse().ok().max(*latest);
        } else if text("/type") == "ledger.restored" {
            lock(&self.restores).insert(text("/id").to_owned());
        }
    }
}

async fn receive(State(inbox): State<Arc<Inbox>>, headers: HeaderMap, body: Bytes) -> StatusCode {
    if inbox.verifier.get().is_none_or(|it| it.verify(&body, &headers).is_err()) {
        return StatusCode::UNAUTHORIZED;
    }
    let notification: Value = serde_json::from_slice(&body).unwrap_or_default();
    inbox.note(notification.get("data").unwrap_or(&Value::Null));
    StatusCode::NO_CONTENT
}
