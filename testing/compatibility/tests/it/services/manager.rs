//! The Wallets Manager. Its directory has only the key to which the release rotated.

use super::events::Webhook;
use super::{api, assert_refused, fixtures, start_ledger};
use kanjo_client::{ApiKey, ClientAuth, Limits, ServiceClient};
use kanjo_compatibility::{Fixture, assert_contains};
use kanjo_harness::{RunningProcess, wait};
use serde_json::{Value, json};

/// The address in the settings of the manager's webhook.
const WEBHOOK_ADDRESS: &str = "127.70.2.5:8500";

/// The servers end in the order of the fields, so that none outlives its webhook.
struct Manager {
    server: RunningProcess,
    _node: RunningProcess,
    webhook: Webhook,
    fixture: Fixture,
}

impl Manager {
    fn start(mut fixture: Fixture) -> Self {
        let webhook = Webhook::start(WEBHOOK_ADDRESS);
        let node = start_ledger(&mut fixture, "");
        let options = "--data manager --api-key-file manager/node.key --listen 127.0.0.1:0";
        let server = fixture.serve(&format!("wallets-manager serve {options}"));
        let manager = Self { server, _node: node, webhook, fixture };
        let client = manager.client("shop");
        wait("the manager is ready", || client.get("/health/ready").is_ok());
        manager
    }

    fn client(&self, name: &str) -> ServiceClient {
        let api_key = ApiKey::read(&self.fixture.path(format!("keys/{name}.key"))).unwrap();
        let auth = ClientAuth { api_key: Some(api_key), ..ClientAuth::default() };
        ServiceClient::new(api(&self.server), Limits::default(), &auth).unwrap()
    }

    fn post(&self, client: &str, path: &str, key: &str, body: &Value) -> Result<Value, String> {
        let body = body.to_string();
        let answer = self.client(client).post(path, Some(key), "application/json", body.as_bytes());
        answer.map_err(|error| format!("{error:?}"))
    }

    fn pay(&self, idempotency_key: &str, order: &str, amount: &str) -> Result<Value, String> {
        let body = json!({
            "from": "C-1", "to": "cafe", "token": "USD", "amount": amount, "external_id": order,
        });
        self.post("shop", "/v1/payments", idempotency_key, &body)
    }

    fn top_up(&self, client: &str, amount: &str) -> Result<Value, String> {
        let body = json!({ "customer": "C-1", "token": "USD", "amount": amount });
        self.post(client, "/v1/top-ups", &format!("top-up-{amount}"), &body)
    }
}

#[test]
fn the_manager_answers_signs_with_its_rotated_key_and_resumes_its_webhook() {
    for fixture in fixtures() {
        let manager = Manager::start(fixture);
        let fixture = &manager.fixture;
        fixture.assert_recorded_answers("manager", &manager.client("shop"));
        fixture.assert_recorded_commands("manager");
        manager.webhook.assert_relay_resumes(fixture, "manager", "manager/webhooks/shop", || {
            manager.pay("order-new", "order-new", "1").unwrap();
        });

        assert_refused(manager.pay("another-click", "order-1", "12.50"), "external_id_taken");
        assert_refused(manager.top_up("former", "1"), "'former' is revoked");
        assert_refused(manager.top_up("cashier", "500.01"), "at most 500 USD in one payment");
        // The release's day is over, and so is its total.
        manager.top_up("cashier", "500").unwrap();
        fixture.cli("wallets-manager audit --data manager");
    }
}

#[test]
fn the_manager_keeps_its_daily_total_and_idempotency_keys_on_its_own_day() {
    for mut fixture in fixtures() {
        fixture.return_to_its_day();
        let manager = Manager::start(fixture);
        assert_refused(manager.top_up("cashier", "300.01"), "at most 800 USD in one day");
        manager.top_up("cashier", "300").unwrap();

        // The old key signed this payment.
        let first = manager.fixture.records("recorded/order-1.json").remove(0);
        assert_contains(&manager.pay("order-1", "order-1", "12.50").unwrap(), &first, "the repeat");
    }
}
