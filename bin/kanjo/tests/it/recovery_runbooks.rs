//! The runbooks of `docs/operating/runbooks.md`, on real processes: a dead disk, the loss of a
//! majority, and the rotation of keys and certificates.

use kanjo_harness::{Harness, RunningProcess, balance, binaries, wait};
use kanjo_testing::free_port;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::{Command, Stdio};

/// A cluster of `a`, `b` and `c`. Commands run in its directory, and nodes start their sentinels.
struct Bank {
    nodes: BTreeMap<String, RunningProcess>,
    harness: Harness,
    _temporary: tempfile::TempDir,
    /// Whole VSM that alice has been paid and was told so.
    paid: u64,
}

impl Bank {
    /// Founds a cluster whose governors are `operator`, `ann` and `bob`.
    fn found(options: &str) -> Self {
        binaries();
        let temporary = tempfile::tempdir().unwrap();
        let harness = Harness::new(temporary.path());
        for key in ["operator", "ann", "bob", "alice"] {
            harness.run(&["key", "new", key, "--no-passphrase"]);
        }
        let init = format!(
            "cluster init {} --executor a --executor b --executor c --operator operator \
            --operator ann --operator bob {options}",
            harness.dir.display()
        );
        harness.run(&init.split_whitespace().collect::<Vec<_>>());
        let mut bank = Self { nodes: BTreeMap::new(), harness, _temporary: temporary, paid: 0 };
        bank.start(&["a", "b", "c"]);
        bank.run("a", "cluster found --data a");
        bank.wait_until_settled(&["a", "b", "c"]);
        bank.run("a", "user create alice --key alice --with-wallet --sponsor operator");
        bank.pay("a");
        bank
    }

    fn file(&self, path: &str) -> Value {
        serde_json::from_slice(&std::fs::read(self.harness.dir.join(path)).unwrap()).unwrap()
    }

    fn certificate(&self, node: &str) -> Value {
        self.file(&format!("{node}/member.json"))["certificate"].take()
    }

    fn api(&self, node: &str) -> String {
        self.certificate(node)["api"].as_str().unwrap().to_owned()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.harness.command(&line.split_whitespace().collect::<Vec<_>>());
        command.current_dir(&self.harness.dir);
        if self.harness.dir.join("auth/ca.crt").exists() {
            command.env("KANJO_TLS_CA", "auth/ca.crt");
            command.env("KANJO_API_KEY_FILE", "auth/operator.key");
        }
        command
    }

    /// Runs a command with the API of `node`, and returns whether it succeeded, and its output.
    fn try_run(&self, node: &str, line: &str) -> (bool, Value) {
        let mut command = self.command(&format!("--node {} {line}", self.api(node)));
        let output = command.stdin(Stdio::null()).output().unwrap();
        let json = serde_json::from_slice(&output.stdout);
        (output.status.success(), json.unwrap_or_else(|_| format!("{output:?}").into()))
    }

    fn run(&self, node: &str, line: &str) -> Value {
        let (is_done, json) = self.try_run(node, line);
        assert!(is_done, "{line}: {json}");
        json
    }

    fn assert_refused(&self, node: &str, line: &str, code: &str) {
        let (is_done, json) = self.try_run(node, line);
        assert!(!is_done && json.to_string().contains(&format!("\"{code}\"")), "{line}: {json}");
    }

    fn shell(&self, script: &str) -> String {
        let output =
            Command::new("sh").args(["-ec", script]).current_dir(&self.harness.dir).output();
        let output = output.unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn node_command(&self, node: &str) -> Command {
        self.command(&format!("node --data {node} --stop-with-stdin --snapshot-interval 1"))
    }

    fn start(&mut self, nodes: &[&str]) {
        for node in nodes {
            self.nodes.insert((*node).to_owned(), RunningProcess::start(self.node_command(node)));
        }
    }

    fn kill(&mut self, nodes: &[&str]) {
        nodes.iter().for_each(|node| self.nodes.remove(*node).unwrap().kill());
        for node in nodes {
            let socket = self.harness.dir.join(node).join("sentinel/node.sock");
            let listens = || std::os::unix::net::UnixStream::connect(&socket).is_ok();
            wait("its sentinel stops", || !listens());
        }
    }

    fn join(&self, node: &str, contact: &str, address: &str, api: &str) {
        let (contact_api, location) =
            (self.api(contact), format!("--address {address} --api {api}"));
        let host = if api.starts_with("https") { "--host 127.0.0.1" } else { "" };
        self.run(contact, &format!("cluster enroll . {node} {host}"));
        let join = format!("node join --contact {contact_api} --data {node} --name {node}");
        self.run(contact, &format!("{join} {location}"));
    }

    fn join_on_new_ports(&self, node: &str, contact: &str) {
        let address = format!("127.0.0.1:{}", free_port());
        let has_tls = self.api(contact).starts_with("https");
        let api = format!("http{}://127.0.0.1:{}", if has_tls { "s" } else { "" }, free_port());
        self.join(node, contact, &address, &api);
    }

    fn pay(&mut self, node: &str) {
        self.run(node, "pay operator alice 1 --token VSM");
        self.paid += 1;
    }

    /// Waits until `nodes` are ready, are Raft voters, and have the same final blocks.
    fn wait_until_settled(&self, nodes: &[&str]) {
        let settled_height = |node: &&str| {
            let (_, status) = self.try_run(node, "cluster status");
            let (heights, voters) = (&status["heights"], status["raft_voters"].as_array()?);
            let is_settled = status["not_ready"].is_null()
                && status["recovery"].is_null()
                && voters.len() == 1
                && voters[0].as_array()?.contains(&status["member"])
                && heights["certified"] == heights["log"];
            heights["certified"].as_u64().filter(|_| is_settled)
        };
        wait(&format!("{nodes:?} are settled"), || {
            let heights: Vec<Option<u64>> = nodes.iter().map(settled_height).collect();
            heights.iter().all(|height| height.is_some() && *height == heights[0])
        });
    }

    /// Asserts that `nodes` have every acknowledged payment, and no other.
    fn assert_paid(&self, nodes: &[&str]) {
        self.wait_until_settled(nodes);
        for node in nodes {
            let wallet = self.run(node, "wallet show alice");
            assert_eq!(balance(&wallet), format!("{}000000", self.paid), "at {node}");
        }
    }

    fn sign(&self, plan: &str, key: &str) -> Value {
        let genesis = "--genesis a/genesis.json --accept-data-loss";
        self.run("a", &format!("cluster disaster sign {plan} --key {key} {genesis}"))
    }

    /// Returns the trust report of a proof of alice's wallet from `node`, checked offline.
    fn prove(&self, node: &str, options: &str) -> Value {
        let options = format!("--genesis a/genesis.json {options}");
        self.run(node, &format!("proof wallet alice --out alice.proof {options}"));
        self.run(node, &format!("proof check alice.proof {options}"))["statement"]["trust"].take()
    }
}

/// Leaves `a` as the only member. It holds two acknowledged payments without their certificates, as
/// after a power failure, and lacks a third. `stale.json` is a signed plan from before them.
fn lose_two_of_three(bank: &mut Bank) {
    bank.wait_until_settled(&["a", "b", "c"]);
    bank.kill(&["a"]);
    bank.run("a", "cluster disaster prepare stale.json --data a --alone --reason drill");
    bank.sign("stale.json", "ann");
    bank.sign("stale.json", "bob");
    bank.shell("mkdir early; cp -a a/certificates a/state a/index early");
    bank.start(&["a"]);
    bank.wait_until_settled(&["a", "b", "c"]);
    (0..2).for_each(|_| bank.pay("a"));
    bank.wait_until_settled(&["a", "b", "c"]);
    bank.kill(&["a"]);
    bank.shell("rm -r a/certificates a/state a/index; mv early/* a");
    bank.wait_until_settled(&["b", "c"]);
    bank.run("b", "pay operator alice 100 --token VSM");
    bank.kill(&["b", "c"]);
}

/// Prepares and signs `plan.json`, and checks every refusal on the way. Returns its summary.
fn plan_recovery(bank: &mut Bank) -> Value {
    bank.start(&["a"]);
    ["d", "e"].into_iter().for_each(|node| bank.join_on_new_ports(node, "a"));
    let alone = "cluster disaster prepare plan.json --data a --reason flood";
    let prepare = format!("{alone} --add d/certificate.json --add e/certificate.json");
    bank.assert_refused("a", &prepare, "node_running");
    bank.kill(&["a"]);
    bank.assert_refused("a", alone, "quorum_floor");
    let plan = bank.run("a", &prepare);
    assert_eq!(plan["removed"], json!(["b", "c"]));
    let headers = bank.file("plan.json")["headers"].take();
    let blocks = headers.as_array().unwrap().iter().filter(|it| it["header"]["transactions"] == 1);
    assert_eq!(blocks.count(), 3, "two payments without a certificate, and the recovery");

    let refused =
        |line: &str, code| bank.assert_refused("a", &format!("cluster disaster {line}"), code);
    refused("sign plan.json --genesis a/genesis.json --key alice --accept-data-loss", "wrong_key");
    bank.sign("plan.json", "ann");
    assert_eq!(bank.sign("plan.json", "ann")["signed_by"], json!(["ann"]));
    refused("apply plan.json --data a", "signatures_missing");
    bank.sign("plan.json", "bob");
    bank.run("a", "cluster init other --executor x");
    refused("apply plan.json --data other/x", "wrong_chain");
    refused("apply plan.json --data b", "other_survivor");
    refused("apply stale.json --data a", "other_history");
    let tampered = |pointer: &str, value: Value, code| {
        let mut plan = bank.file("plan.json");
        *plan.pointer_mut(pointer).unwrap() = value;
        std::fs::write(bank.harness.dir.join("tampered.json"), plan.to_string()).unwrap();
        refused("apply tampered.json --data a", code);
    };
    tampered("/membership/members/3/certificate/name", "mallory".into(), "invalid_plan");
    tampered("/notice/admit/0/name", "mallory".into(), "other_history");
    let borrowed = bank.file("stale.json")["headers"][0]["certificate"].take();
    tampered("/headers/0/certificate", borrowed.clone(), "bad_signature");
    let last = headers.as_array().unwrap().len() - 1;
    tampered(&format!("/headers/{last}/certificate"), borrowed, "bad_signature");
    let shown = bank.run("a", "cluster disaster show tampered.json --genesis a/genesis.json");
    assert_eq!(shown["signed_by"], json!([]), "a governor is shown only valid signatures");
    plan
}

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn the_survivor_of_three_continues_once_governors_sign_and_proofs_show_it() {
    let mut bank = Bank::found("--threshold 2 --tls");
    assert_eq!(bank.prove("a", "")["recovery"], Value::Null);
    lose_two_of_three(&mut bank);
    let plan = plan_recovery(&mut bank);
    let apply = "cluster disaster apply plan.json --data a";
    // As if the first attempt had crashed before it wrote the certificates.
    bank.shell("cp -a a/certificates early");
    bank.run("a", apply);
    bank.shell("rm -r a/certificates; mv early/certificates a");
    bank.run("a", apply);
    bank.assert_refused("a", apply, "already_applied");

    bank.start(&["a", "d", "e"]);
    bank.assert_paid(&["a", "d", "e"]);
    bank.pay("d");
    let first_uncertified = bank.file("plan.json")["headers"][0]["header"]["height"].take();
    let restored = bank.run("e", "status")["restores"][0]["height"].as_u64().unwrap();
    assert_eq!(first_uncertified, restored + 1, "a new member knows the new timeline");
    let recovery = bank.prove("e", "")["recovery"].take();
    assert_eq!(recovery["height"], plan["height"], "{recovery}");
    assert_eq!(recovery["signed"], json!({ "signers": 2, "executors": 0 }));
    bank.wait_until_settled(&["a", "d", "e"]);
    assert_eq!(bank.run("a", "cluster compare")["identical"], true);

    for node in ["b", "c"] {
        let key = format!("{node}/auth/service.key");
        let status = |bank: &Bank| {
            let curl = "curl -sS --cacert auth/ca.crt -o /dev/null -w '%{http_code}'";
            let api = bank.api("a");
            bank.shell(&format!("{curl} -H \"Authorization: Bearer $(cat {key})\" {api}/v1/users"))
        };
        wait("the recovery has revoked its key", || status(&bank) == "401");
    }
    // The lost members return together, and would be a quorum of their epoch.
    let returned = ["b", "c"].map(|node| RunningProcess::spawn(bank.node_command(node)));
    for (node, mut process) in ["b", "c"].into_iter().zip(returned) {
        assert!(!process.wait_for_exit());
        assert_eq!(
            bank.file(&format!("{node}/fenced.json"))["at"]["header"]["height"],
            plan["height"]
        );
    }

    // The new members are a quorum without the survivor, and the old ones stay out without it.
    bank.kill(&["a"]);
    bank.assert_refused("b", "node --data b", "fenced");
    bank.assert_refused("a", apply, "already_applied");
    bank.wait_until_settled(&["d", "e"]);
    bank.pay("e");
    bank.assert_paid(&["d", "e"]);
    bank.kill(&["d", "e"]);
    for node in ["a", "e"] {
        let recoveries = bank.run(node, &format!("verify --data {node}"))["recoveries"].take();
        assert_eq!(recoveries[0]["signed_by"], json!(["ann", "bob"]), "{recoveries}");
        assert_eq!(recoveries[0]["header"], plan["header"]);
    }
    continue_alone_from_a_backup(&mut bank);
}

/// A second disaster leaves only a backup of `e`, and no other machine.
fn continue_alone_from_a_backup(bank: &mut Bank) {
    bank.run("e", "backup keygen keys");
    bank.run("e", "backup --data e --to backup --key keys/backup.key");
    bank.run("e", "restore --from backup --key keys/restore.key --member e --data f");
    bank.run("f", "cluster disaster prepare second.json --data f --alone --reason fire");
    bank.sign("second.json", "operator");
    bank.sign("second.json", "bob");
    let plan = bank.run("f", "cluster disaster apply second.json --data f");
    bank.start(&["f"]);
    bank.wait_until_settled(&["f"]);
    bank.pay("f");
    assert_eq!(bank.prove("f", "--min-signers 1")["recovery"]["height"], plan["height"]);
    bank.assert_refused("f", "proof check alice.proof --genesis a/genesis.json", "weak_link");
    bank.assert_paid(&["f"]);
}

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn a_recovery_keeps_the_payments_that_only_the_backup_has() {
    let mut bank = Bank::found("--threshold 1");
    bank.wait_until_settled(&["a", "b", "c"]);
    bank.assert_refused("a", "node rotate-keys --data a --name ../x", "usage");
    bank.run("a", "backup keygen keys");
    bank.run("a", "backup --data a --to backup --key keys/backup.key");
    bank.kill(&["a"]);
    bank.wait_until_settled(&["b", "c"]);
    bank.pay("b");
    let height = bank.run("b", "status")["height"].as_u64();
    wait("the payment is in the backup", || {
        let report = bank.run("b", "backup --data b --to backup --key keys/backup.key");
        report["tip"]["height"].as_u64() >= height
    });
    bank.kill(&["b", "c"]);
    let settings = r#"printf 'backup-to = "../backup"\nbackup-key = "../keys/backup.key"\n'"#;
    bank.shell(&format!("{settings} >> a/kanjo.toml"));
    let prepare = "cluster disaster prepare --alone --reason flood";
    bank.assert_refused("a", &format!("{prepare} plan.json --data a"), "backup_ahead");
    bank.run("a", &format!("{prepare} lossy.json --data a --ignore-backup"));

    bank.run("a", "restore --from backup --key keys/restore.key --member a --data f");
    bank.shell("cp a/kanjo.toml f");
    bank.run("f", &format!("{prepare} plan.json --data f"));
    bank.sign("plan.json", "ann");
    bank.assert_refused("f", "cluster disaster apply plan.json --data f", "weak_link");
    bank.run("f", "cluster disaster apply plan.json --data f --accept-weak-proofs");
    bank.start(&["f"]);
    bank.assert_paid(&["f"]);
}

/// Pays until `node` has a snapshot of a block at or above `height`.
fn pay_until_snapshot(bank: &mut Bank, node: &str, height: u64) {
    let snapshots = bank.harness.dir.join(node).join("snapshots");
    wait(&format!("{node} has a snapshot from height {height} on"), || {
        bank.pay(node);
        let names = std::fs::read_dir(&snapshots).into_iter().flatten().flatten();
        let mut heights = names.filter_map(|it| it.file_name().to_str()?.parse::<u64>().ok());
        heights.any(|found| found >= height)
    });
}

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn new_members_join_from_snapshots_before_and_after_a_recovery_and_report_it() {
    let mut bank = Bank::found("--threshold 1 --replay-window 20s --idempotency-window 1s");
    pay_until_snapshot(&mut bank, "a", 1);
    bank.wait_until_settled(&["a", "b", "c"]);
    // The survivor never learns that x is admitted, so x knows an epoch that the recovery replaces.
    bank.join_on_new_ports("x", "a");
    ["d", "e"].into_iter().for_each(|node| bank.join_on_new_ports(node, "a"));
    bank.kill(&["a"]);
    bank.wait_until_settled(&["b", "c"]);
    bank.run("b", "cluster add x/certificate.json");
    let memberships = format!("{}/v1/proofs/memberships", bank.api("b"));
    let curl = "curl -sSf --oauth2-bearer $(cat auth/operator.key)";
    bank.shell(&format!("{curl} -o x/memberships.json {memberships}"));
    bank.kill(&["b", "c"]);

    let members = "--add d/certificate.json --add e/certificate.json";
    bank.run("a", &format!("cluster disaster prepare plan.json --data a --reason flood {members}"));
    bank.sign("plan.json", "ann");
    bank.sign("plan.json", "bob");
    let plan = bank.run("a", "cluster disaster apply plan.json --data a");
    let height = plan["height"].as_u64().unwrap();
    bank.start(&["a", "d"]);
    bank.assert_paid(&["a", "d"]);
    assert!(!RunningProcess::spawn(bank.node_command("x")).wait_for_exit());
    assert_eq!(bank.file("x/fenced.json")["at"]["header"]["height"], height);

    pay_until_snapshot(&mut bank, "a", height);
    pay_until_snapshot(&mut bank, "d", height);
    bank.start(&["e"]);
    bank.assert_paid(&["a", "d", "e"]);
    assert_eq!(bank.prove("e", "")["recovery"]["height"], height);
    bank.kill(&["a", "d", "e"]);
    for node in ["d", "e"] {
        let report = bank.run(node, &format!("verify --data {node}"));
        let first_segment = bank.harness.dir.join(format!("{node}/log/{:020}.seg", 0));
        assert!(!first_segment.exists(), "it joined from a snapshot");
        assert_eq!(report["recoveries"].as_array().unwrap().len(), 1, "{report}");
        assert_eq!(report["recoveries"][0]["header"], plan["header"]);
    }
}

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn a_node_whose_disk_and_keys_died_is_replaced_at_its_addresses() {
    let mut bank = Bank::found("--threshold 1");
    let (address, api) = (bank.certificate("c")["address"].take(), bank.api("c"));
    bank.kill(&["c"]);
    bank.shell("rm -r c");
    bank.wait_until_settled(&["a", "b"]);
    bank.pay("a");
    bank.join("d", "a", address.as_str().unwrap(), &api);
    let replace = |node| format!("cluster replace {node} d/certificate.json --reason disk");
    bank.assert_refused("a", &replace("b"), "too_few_voters");
    bank.run("a", &replace("c"));
    bank.pay("b");
    bank.start(&["d"]);
    bank.assert_paid(&["a", "b", "d"]);
    assert_eq!(bank.run("a", "cluster status")["nodes"][2]["status"], "removed");
    // The cluster tolerates a failure again.
    bank.kill(&["a"]);
    bank.wait_until_settled(&["b", "d"]);
    bank.pay("d");
    bank.assert_paid(&["b", "d"]);
}

#[test]
fn one_command_replaces_a_member_and_revokes_its_api_key() {
    let mut bank = Bank::found("--threshold 1 --tls");
    bank.kill(&["c"]);
    bank.shell("mv c/auth/service.key old.key; rm -r c");
    bank.wait_until_settled(&["a", "b"]);
    let curl = "curl -sS --cacert auth/ca.crt -o /dev/null -w '%{http_code}'";
    let header = "-H \"Authorization: Bearer $(cat old.key)\"";
    let read = format!("{curl} {header} {}/v1/users", bank.api("a"));
    bank.assert_refused("a", "cluster replace b --new d --reason disk", "too_few_voters");
    bank.assert_refused("a", "cluster replace c --new elsewhere/d --reason disk", "usage");
    bank.run("a", "cluster init other --executor c");
    bank.assert_refused("a", "cluster replace c --new other/d --reason disk", "wrong_chain");
    assert!(!bank.harness.dir.join("d").exists());

    // The members have moved out of the directory in which the new one is created.
    bank.shell("mkdir -m 700 admin; cp -a auth admin/");
    let replace = "cluster replace c --new admin/d --reason disk";
    bank.run("a", &format!("{replace} --draft unsigned.json"));
    assert_eq!(bank.shell(&read), "200", "a draft revokes nothing");
    bank.run("a", replace);
    wait("the removal has revoked its key", || bank.shell(&read) == "401");
    bank.shell("mv admin/d d");
    bank.start(&["d"]);
    bank.wait_until_settled(&["a", "b", "d"]);
    bank.pay("d");
    bank.assert_paid(&["a", "b", "d"]);
}

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn every_key_and_certificate_is_rotated_while_payments_continue() {
    let mut bank = Bank::found("--threshold 1 --tls");
    let all = ["a", "b", "c"];
    for (node, other) in all.into_iter().zip(["b", "c", "a"]) {
        let served = |bank: &Bank| {
            let url = format!("{}/v1/genesis", bank.api(node));
            bank.shell(&format!("curl -sS --cacert auth/ca.crt -o /dev/null -w '%{{certs}}' {url}"))
        };
        let before = served(&bank);
        bank.run(node, &format!("tls init --data {node} --ca ."));
        let issued = bank.shell(&format!("sed -n 2,4p {node}/auth/tls.crt | tr -d '\\r'"));
        assert!(served(&bank).contains(&issued) && !before.contains(&issued), "without a restart");

        let (old, key) =
            (bank.certificate(node), bank.shell(&format!("cat {node}/sentinel/vote.key")));
        let rotate = format!("node rotate-keys --data {node} --name {node}2");
        wait("the other member has heard that all are available", || {
            let nodes = bank.run(other, "cluster status")["nodes"].take();
            let mut voters = nodes.as_array().unwrap().iter().filter(|it| it["status"] == "voting");
            voters.all(|it| it["connected"] != false && it["recovering"] != true)
        });
        // Keys that governors have not admitted are not used.
        bank.run(other, &format!("{rotate} --draft {node}.json"));
        bank.nodes.remove(node).unwrap().terminate();
        bank.start(&[node]);
        bank.wait_until_settled(&all);
        assert_eq!(bank.certificate(node), old);

        bank.run(other, &rotate);
        assert!(!bank.nodes.remove(node).unwrap().wait_for_exit(), "it stops as removed");
        let rest: Vec<&str> = all.into_iter().filter(|it| *it != node).collect();
        bank.wait_until_settled(&rest);
        bank.pay(other);
        bank.start(&[node]);
        bank.assert_paid(&all);
        let new = bank.certificate(node);
        assert!(["vote_key", "transport_key", "attestor"].iter().all(|it| new[it] != old[it]));
        assert_eq!(bank.shell(&format!("grep -rlF '{}' {node} || [ $? = 1 ]", key.trim())), "");
    }
    bank.pay("a");
    bank.assert_paid(&all);
    let trust = bank.prove("b", "");
    assert_eq!((&trust["lowered_floor"], &trust["recovery"]), (&Value::Null, &Value::Null));
    assert_eq!(bank.run("c", "verify --data c")["ok"], true);
}
