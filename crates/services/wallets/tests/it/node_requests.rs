//! How many requests to the node the manager needs.

use crate::rig::{App, Fate, Ledger, Manager, funding, monthly, proxy, start, sweep, with, yen};
use kanjo_types::Policy;
use serde_json::json;
use std::sync::{Arc, Mutex};

/// A second manager, whose requests to the node are recorded.
struct Watched {
    app: App,
    paths: Arc<Mutex<Vec<String>>>,
    _manager: Manager,
}

impl Watched {
    fn new(ledger: &Ledger, manager: &Manager) -> Self {
        let paths = Arc::<Mutex<Vec<String>>>::default();
        let seen = paths.clone();
        let node = proxy(ledger, move |piece| {
            let text = String::from_utf8_lossy(piece);
            let target = text.strip_prefix("GET ").or(text.strip_prefix("POST "));
            let path = target.and_then(|it| it.split([' ', '?']).next());
            // Timers make these, however many requests there are.
            let path = path.filter(|it| !["/v1/shared-settings", "/v1/feed/tip"].contains(it));
            seen.lock().unwrap().extend(path.map(str::to_owned));
            Fate::Answered
        });
        let manager = manager.copy(&node).unwrap();
        Self { app: manager.admin(), paths, _manager: manager }
    }

    fn cost(&self, request: impl Fn(&App)) -> Vec<String> {
        self.paths.lock().unwrap().clear();
        request(&self.app);
        self.paths.lock().unwrap().clone()
    }

    /// Returns the requests that a repeat takes. Some answers are cached for a time only.
    fn warm_cost(&self, request: impl Fn(&App)) -> Vec<String> {
        (0..4).map(|_| self.cost(&request)).min_by_key(Vec::len).unwrap()
    }
}

#[test]
fn a_payment_with_a_fee_and_a_page_of_events_or_payments_take_one_request() {
    let (ledger, manager, app) = start();
    let fee = manager.fee(200, ledger.operator.wallet);
    ledger.create_token("USD", 2, Policy { fee, ..Policy::default() });
    ledger.issue("USD", manager.treasury, "1000");
    app.post("top-ups", "", with(funding("100"), "token", "USD")).ok();
    let paid = app.post("payments", "", with(yen("10"), "external_id", "order-1")).id();
    app.post("refunds", "", json!({ "payment": paid, "amount": "2" })).ok();
    let hold = app.post("holds", "", yen("20")).id();
    app.post(&format!("holds/{hold}/capture"), "", json!({ "amount": "5" })).ok();
    app.post("schedules", "", monthly("7")).ok();
    app.post("splits", "", sweep()).ok();
    app.post("payments", "", yen("1")).is(422, "insufficient_funds");

    let it = Watched::new(&ledger, &manager);
    let pay = |app: &App| {
        assert_eq!(app.post("payments", "", with(yen("1.00"), "token", "USD")).ok()["fee"], "0.02");
    };
    assert_eq!(it.warm_cost(pay).len(), 1, "{:?}", it.cost(pay));
    assert_eq!(it.warm_cost(|app| drop(app.get("events?limit=1000").ok())), ["/v1/events"]);
    assert_eq!(it.warm_cost(|app| drop(app.get("payments").ok())), ["/v1/movements"]);
}

#[test]
fn the_customers_of_another_manager_cost_no_request_each() {
    let (ledger, manager, _) = start();
    let other = Manager::set_up(&ledger);
    for number in 0..30 {
        other.admin().post("customers", "", json!({ "external_id": format!("c{number}") })).ok();
    }
    let it = Watched::new(&ledger, &manager);
    let cost = it.cost(|app| drop(app.get("events?limit=1000").ok()));
    assert!(cost.len() < 10, "{cost:?}");
}

#[test]
fn a_restarted_manager_needs_no_proof_of_a_customer_that_it_knew() {
    let (ledger, manager, _) = start();
    let it = Watched::new(&ledger, &manager);
    let cost = it.cost(|app| drop(app.post("payments", "", yen("1")).ok()));
    assert!(!cost.iter().any(|path| path.contains("external_ids")), "{cost:?}");
}
