//! A manager that was just set up: its ledger, its quotas and its treasury.

use crate::rig::{Ledger, Manager, Reply, funding, start, with};
use kanjo_client::ClientError;
use kanjo_types::money::AdminAction;
use kanjo_types::policy::Fee;
use kanjo_types::quota::Resource;
use kanjo_types::{Amount, Policy};
use kanjo_wallets::StartError;
use serde_json::json;

#[track_caller]
fn assert_detail(reply: &Reply, code: &str, part: &str) {
    reply.is(422, code);
    assert!(reply.json()["detail"].as_str().unwrap().contains(part), "{}", reply.text);
}

#[test]
fn a_manager_does_not_start_with_a_node_of_another_ledger() {
    let (ledger, other) = (Ledger::start(), Ledger::start());
    let error = Manager::set_up(&ledger).copy(&other.client).err();
    assert!(matches!(error, Some(StartError::Node(ClientError::WrongChain { .. }))), "{error:?}");
}

#[test]
fn a_manager_is_an_ordinary_user_whose_limits_are_explained() {
    let (ledger, manager, app) = start();
    let limits = ledger.get(&format!("users/{}", manager.user))["quotas"]["limits"].take();
    for quota in ["users", "attributes", "storage_bytes", "log_bytes"] {
        assert!(limits[quota].as_u64() > Some(1 << 39), "{quota} of {limits}");
    }

    let fee = Some(Fee::new(Amount::ZERO, 50, ledger.operator.wallet));
    ledger.create_token("USD", 2, Policy { fee, ..Policy::regulated() });
    let dollars = with(funding("100.00"), "token", "USD");
    let top_up = || app.post("top-ups", "", dollars.clone());
    assert_detail(&top_up(), "insufficient_funds", "kanjo token issue USD");
    ledger.issue("USD", manager.treasury, "200");
    top_up().ok();
    let withdraw = || app.post("withdrawals", "", dollars.clone());
    assert_detail(&withdraw(), "insufficient_funds", "--fee-treasury");
    let policy = Policy { fee: manager.fee(50, ledger.operator.wallet), ..Policy::regulated() };
    ledger.order(AdminAction::SetPolicy { token: ledger.token("USD").id, policy: policy.into() });
    withdraw().ok();

    ledger.set_quota(manager.user, Resource::Users, Some(2));
    assert_detail(&app.post("customers", "", json!({})), "quota_exceeded", "'users' of 2");
    ledger.set_quota(manager.user, Resource::Users, Some(100));
    ledger.set_quota(manager.user, Resource::Attributes, Some(0));
    let named = json!({ "payee_name": "Carol" });
    assert_detail(&app.post("customers", "", named), "quota_exceeded", "'attributes' of 0");
}
