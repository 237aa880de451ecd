//! End-to-end tests of `kanjo export` and `kanjo import DIR`. `testing/compatibility` compares the
//! statements of moved ledgers.

use crate::books::{submit, wallet};
use crate::lying_node::proxy;
use crate::money::{Fixture, id};
use kanjo_client::{ApiKey, ClientAuth, Limits, ServiceClient};
use kanjo_harness::RunningProcess;
use serde_json::{Value, json};
use std::fs;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

const EXPORT: &str = "export moved --api-key-file ledger/auth/admin.key";

/// Starts a new ledger in `dir`, and directs the fixture's commands to it.
fn start_new(fixture: &mut Fixture, dir: &str, options: &str) -> RunningProcess {
    fixture.run_ok(&format!("init {dir} {options}"));
    let mut command = Command::new(kanjo_testing::binaries::kanjo());
    command.args(["node", "--data", dir, "--listen", "127.0.0.1:0", "--json"]);
    command.current_dir(fixture.dir()).stderr(Stdio::null());
    let node = RunningProcess::start(command);
    node.process.api().unwrap().clone_into(&mut fixture.api);
    node
}

fn new_id(fixture: &Fixture, old: &str) -> String {
    let list = fs::read_to_string(fixture.dir().join("moved/new-ids.csv")).unwrap();
    let line = list.lines().find(|line| line.split(',').nth(1) == Some(old));
    line.unwrap_or_else(|| panic!("{old} is not listed")).rsplit(',').next().unwrap().to_owned()
}

/// Returns the kinds and amounts of the money that an order number has moved.
fn movements(fixture: &Fixture, order: &str) -> Vec<String> {
    let found = fixture.json(&format!("payment movements --external-id {order}"));
    let text = |it: &Value| format!("{} {}", id(it, "kind"), id(it, "amount_minor"));
    let all = found["movements"].as_array().unwrap().iter();
    all.filter(|it| it["status"] != "failed").map(text).collect()
}

#[test]
fn an_order_number_finds_the_same_money_and_nothing_goes_back_twice() {
    let mut fixture = Fixture::with(&["alice", "shop"]);
    fixture.run_ok("token create USD --name Dollar --decimals 0 --issuer operator --charter regulated --fee-flat 1 --fee-to operator");
    fixture.run_ok("token issue USD alice 1000");
    let paid = fixture.json("pay alice shop 100 --token USD --external-id paid");
    fixture.run_ok(&format!("refund {} 30", id(&paid["sent"], "id")));
    let hold = fixture.json("hold create alice shop 200 --token USD --external-id held");
    for options in ["--amount 50 --keep-rest", "--amount 70"] {
        fixture.run_ok(&format!("hold capture {} {options}", id(&hold, "pending")));
    }
    fixture.run_ok("hold create alice shop 40 --token USD --external-id open");
    let disputed = fixture.json("pay alice shop 9 --token USD");
    let disputed = id(&disputed["sent"], "id");
    fixture.run_ok(&format!("reverse {disputed}-0 --token USD --reason FRAUD"));
    fixture.run_ok("freeze shop --token USD --incoming --reason COURT_ORDER");
    let orders = ["paid", "held"];
    let before = orders.map(|it| movements(&fixture, it));
    assert_eq!(before[0].len() + before[1].len(), 4, "{before:?}");

    let listed = fixture.command_at(&fixture.api, EXPORT, false).output().unwrap();
    assert!(String::from_utf8_lossy(&listed.stdout).contains("open holds: 1."), "{listed:?}");
    let names = fs::read_dir(fixture.dir()).unwrap().map(|it| it.unwrap().file_name());
    assert_eq!(Vec::from_iter(names), ["ledger"], "nothing is left of a refused export");
    fixture.run_ok(&format!("{EXPORT} --leave-behind"));
    fixture.refused(&format!("{EXPORT} --leave-behind"), "already_exists");
    fixture.refused("import moved", "ledger_not_empty");

    let _node = start_new(&mut fixture, "new", "--empty");
    fixture.run_ok("import moved");
    assert_eq!(orders.map(|it| movements(&fixture, it)), before);
    assert_eq!(fixture.balance("alice", "USD"), "807", "the open hold is released");
    let payment = format!("{}-0", new_id(&fixture, id(&paid["sent"], "id")));
    fixture.refused(&format!("refund {payment} 71"), "refund_exceeds_payment");
    fixture.run_ok(&format!("refund {payment} 70"));
    assert_eq!(movements(&fixture, "paid"), ["payment 100", "refund 30", "refund 70"]);
    fixture.refused("pay alice operator 1 --token USD --external-id paid", "external_id_taken");
    assert!(fixture.run_ok("wallet show shop").contains("frozen"));
    fixture.run_ok("unfreeze shop --token USD --reason CLEARED");
    fixture.run_ok("pay alice shop 1 --token USD");

    let disputed = new_id(&fixture, disputed);
    let proven = |command: &str| {
        fixture.run_ok(&format!("proof {command} --out proof.json"));
        let text = fixture.run_ok("proof check proof.json --genesis new/genesis.json");
        fs::remove_file(fixture.dir().join("proof.json")).unwrap();
        text
    };
    let reversal = proven(&format!("reversal {disputed} --token USD"));
    assert!(!reversal.contains("no row"), "{reversal}");
    let payment = proven(&format!("tx {disputed}"));
    assert!(payment.contains("; payment of 9 "), "{payment}");
    let before: u32 = fixture.balance("shop", "USD").parse().unwrap();
    fixture.run_ok(&format!("reverse {disputed}-0 --token USD --reason WON --reinstate"));
    assert_eq!(fixture.balance("shop", "USD"), (before + 9).to_string());
    proven(&format!("reversal {disputed} --token USD"));

    let api_key = Some(ApiKey::read(&fixture.dir().join("new/auth/operator.key")).unwrap());
    let auth = ClientAuth { api_key, ..ClientAuth::default() };
    let client = ServiceClient::new(&fixture.api, Limits::default(), &auth).unwrap();
    let events: Value = client.get_json("/v1/events").unwrap();
    let types: Vec<_> =
        events["events"].as_array().unwrap().iter().map(|it| id(it, "type")).collect();
    assert_eq!(types.iter().filter(|it| **it == "payment.succeeded").count(), 1, "{types:?}");
}

#[test]
fn a_killed_import_resumes_and_a_large_batch_is_carried_in_parts() {
    let mut fixture = Fixture::with(&["shop"]);
    let [from, to] = ["operator", "shop"].map(|name| wallet(&fixture, name));
    let transfer =
        json!({ "type": "transfer", "token": 1, "from": from, "to": to, "amount_minor": "2" });
    let labelled = |number: usize| {
        let label = json!({ "type": "label", "target": { "operation": 2 * number }, "external_id": format!("o-{number}") });
        [transfer.clone(), label]
    };
    let batch = submit(&fixture, "operator", (0..4_000).flat_map(labelled).collect());
    submit(&fixture, "operator", (0..8_000).map(|_| transfer.clone()).collect());
    fixture.run_ok(&format!("refund {batch}-3999 0.000001"));
    fixture.run_ok(EXPORT);
    let _node = start_new(&mut fixture, "new", "--empty");

    let path = fixture.dir().join("moved/ledger.jsonl");
    let text = fs::read_to_string(&path).unwrap();
    for changed in
        [text.replace('\n', "\r\n"), text.replace("o-17\"", "o-x\""), text[..500].to_owned()]
    {
        fs::write(&path, changed).unwrap();
        fixture.refused("import moved", "export_damaged");
    }
    fs::write(&path, text).unwrap();
    fixture.run_ok("import moved --dry-run");
    assert_eq!(fixture.json("status")["transactions"], 0);

    // The first step is answered, and the next request is recorded but not answered.
    let ((recorded, is_recorded), (_release, released)) = (mpsc::channel(), mpsc::channel::<()>());
    let submitted = AtomicUsize::new(0);
    let url = proxy(&fixture.api, str::to_owned, move |request| {
        !request.starts_with("POST /v1/transactions")
            || submitted.fetch_add(1, Ordering::Relaxed) == 0
            || recorded.send(()).is_ok() && released.recv().is_ok()
    });
    let import = "import moved --api-key-file new/auth/operator.key";
    let mut killed = fixture.command_at(&url, import, true).stdout(Stdio::null()).spawn().unwrap();
    is_recorded.recv().unwrap();
    killed.kill().unwrap();
    killed.wait().unwrap();
    fixture.refused("wallet create spare --user operator", "ledger_loading");

    assert!(fixture.run_ok("status").contains("An import has not finished"));

    let report = fixture.json("import moved");
    let [earlier, steps] = ["written_earlier", "steps"].map(|it| report[it].as_u64().unwrap());
    assert!(2 < earlier && earlier < steps - 2, "{report}");
    assert_eq!(fixture.balance("shop", "VSM"), "23999");
    assert_eq!(movements(&fixture, "o-3999"), ["payment 2", "refund 1"]);
    let payment = new_id(&fixture, &format!("{batch}-3999"));
    fixture.refused(&format!("refund {payment} 0.000002"), "refund_exceeds_payment");
    assert_eq!(fixture.json("import moved")["written_earlier"], steps);
}

#[test]
fn a_new_operator_cannot_have_a_key_that_the_old_ledger_has_replaced() {
    let mut fixture = Fixture::with(&["alice"]);
    fixture.run_ok("key new fresh --no-passphrase");
    fixture.run_ok("user rotate-keys alice --new-key fresh");
    fixture.run_ok(EXPORT);
    let _node = start_new(&mut fixture, "new", "--empty --operator alice");
    fixture.refused("import moved", "protected_user");
    assert_eq!(fixture.json("status")["transactions"], 0);
}
