//! The advice of `kanjo status`, followed under traffic, and the loss of the whole machine.

use super::app::each;
use super::machine::{Machine, run};
use super::set_up::dollars;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};

#[test]
fn top_ups_and_withdrawals_go_on_while_all_advice_is_followed() {
    let it = Machine::start("--fee-treasury none --allow-list --class balance=450");
    let alice = it.app.get("customers/alice").ok()["wallet"].take();
    it.operate(&format!("terms set {} --token USD --approve", alice.as_str().unwrap()));
    it.operate("token role set USD issuer=manager");
    it.operate("token role set USD reverser=manager");
    it.operate("user quota manager --set users=1");
    it.app.post("top-ups", "", dollars("100.00")).ok();
    let warnings = it.warnings();
    let expected = ["treasury_pays_fee", "manager_issues", "sole_officer", "quota_near_end"];
    assert_eq!(each(&warnings, "code"), json!(expected));

    let (app, is_done) = (&it.app, AtomicBool::new(false));
    let traffic = || {
        let mut failures = Vec::new();
        while !is_done.load(Ordering::Relaxed) {
            for path in ["top-ups", "withdrawals"] {
                let reply = app.post(path, "", dollars("1.00"));
                failures.extend((reply.status != 200).then(|| reply.json()["code"].take()));
            }
        }
        failures
    };
    let follow = || {
        let messages = each(&warnings, "message");
        let lines = messages.as_array().unwrap().iter().flat_map(|it| it.as_str().unwrap().lines());
        let fill = [("USER,USER", "ann,ben"), ("USER", "ann"), ("AMOUNT", "500"), ("LIMIT", "99")];
        for line in lines.filter_map(|line| line.strip_prefix("kanjo ")) {
            let line = fill.iter().fold(line.to_owned(), |line, it| line.replace(it.0, it.1));
            let mut sent = it.operate(&line);
            while sent["status"] == "proposed" {
                sent = it.operate(&format!("action approve {}", sent["action"].as_str().unwrap()));
            }
        }
    };
    let failures = std::thread::scope(|scope| {
        let traffic = scope.spawn(traffic);
        let followed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(follow));
        is_done.store(true, Ordering::Relaxed);
        followed.unwrap();
        traffic.join().unwrap()
    });
    // The one request that is under way when the role ends can fail, and then moves nothing.
    assert!(failures.len() <= 1 && failures.iter().all(|it| it == "not_issuer"), "{failures:?}");
    it.app.post("top-ups", "", dollars("300.00")).ok();
    it.app.post("customers", "", json!({ "external_id": "bob" })).ok();

    // The officers' keys are younger than the last round of the backup.
    if each(&it.warnings(), "code") != json!([]) {
        assert_eq!(each(&it.warnings(), "code"), json!(["key_not_backed_up"]));
        it.operate("backup confirm ann ben");
    }
    assert_eq!(it.warnings(), json!([]));
}

#[test]
fn the_backup_brings_back_the_keys_of_a_lost_machine_but_no_erased_name() {
    let it = Machine::start("--fee-treasury manager");
    it.operate("key new plain --no-passphrase");
    it.operate("user create plain --key plain --sponsor operator");
    it.operate("token role set USD issuer=ann,ben:2");
    it.operate("token role set USD auditor=plain");
    it.app.post("customers", "", json!({ "external_id": "bob", "payee_name": "Bob" })).ok();
    let height = it.operate("status")["height"].take();
    it.operate("backup --data bank --to backup --key keys/backup.key");
    let warnings = it.warnings();
    assert_eq!(each(&warnings, "code"), json!(["sole_officer", "key_not_backed_up"]));
    assert!(warnings[1]["message"].as_str().unwrap().ends_with("kanjo backup confirm plain"));
    it.app.post("customers/alice/payee-name/erase", "", json!({})).ok();

    let Machine { dir, node, .. } = it;
    node.terminate();
    for lost in ["bank", "home"] {
        std::fs::remove_dir_all(dir.path().join(lost)).unwrap();
    }
    for lost in ["kanjo.toml", "keys/backup.key"] {
        std::fs::remove_file(dir.path().join(lost)).unwrap();
    }
    let restore =
        format!("restore --from backup --key keys/restore.key --data bank --height {height}");
    assert_eq!(run(&dir, &restore)["signing_keys"], json!(["ann", "ben", "operator"]));
    // The node was stopped before it had deleted the name from its own files.
    run(&dir, "restore --from backup --key keys/restore.key --data newest");
    let files = std::fs::read_dir(dir.path().join("newest/payee-names")).unwrap();
    let names =
        String::from_iter(files.map(|it| std::fs::read_to_string(it.unwrap().path()).unwrap()));
    assert!(names.contains("Bob") && !names.contains("Alice"), "{names}");
    run(&dir, "restore confirm --data bank --accept-data-loss");
    let it = Machine::serve(dir, "--backup-to later");
    let issue = it.operate("token issue USD manager 200 --as ann");
    it.operate(&format!("action approve {} --as ben", issue["action"].as_str().unwrap()));
    it.app.post("top-ups", "", dollars("100.00")).ok();
    let name =
        |customer| it.app.get(&format!("customers/{customer}/payee-name")).ok()["name"].take();
    assert_eq!([name("alice"), name("bob")], [Value::Null, json!("Bob")]);
}
