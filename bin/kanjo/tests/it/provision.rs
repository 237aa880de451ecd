//! Provisioning and confinement without containers. `testing/containers` has the tests with them.

use kanjo_harness::{Harness, RunningProcess, wait};
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

struct Workspace(tempfile::TempDir);

impl Workspace {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Harness::new(self.0.path()).command(&Vec::from_iter(line.split(' ')));
        command.current_dir(&self.0);
        command
    }

    fn run_with(&self, line: &str, input: &Value) -> Value {
        fs::write(self.path("input"), input.to_string()).unwrap();
        let output = self.command(line).stdin(fs::File::open(self.path("input")).unwrap()).output();
        serde_json::from_slice(&output.unwrap().stdout).unwrap()
    }

    fn ok(&self, line: &str) -> Value {
        let result = self.run_with(line, &Value::Null);
        assert!(result["error"].is_null(), "{line}: {result}");
        result
    }

    fn shell(&self, script: &str) {
        crate::deploy::run(Command::new("sh").args(["-ec", script]).current_dir(&self.0));
    }

    fn fails(&self, line: &str, expected: &str) {
        let result = self.run_with(line, &Value::Null);
        assert!(result["error"].to_string().contains(expected), "{line}: {result}");
    }
}

#[test]
fn a_member_keeps_its_keys_and_refuses_the_wrong_volumes() {
    let dir = Workspace::new();
    let line = "provision member --data a --sentinel-dir ../keys --host a.example";
    let certificate = dir.ok(line);
    assert_eq!((&certificate["name"], &dir.ok(line)), (&json!("a"), &certificate));
    dir.fails(&line.replace("a.example", "b.example"), "belongs to the member at a.example");
    dir.fails(&line.replace("--data a", "--data empty"), "own keys are missing");
    dir.fails(&line.replace("../keys", "../empty"), "lacks the vote key of a");
    dir.fails("provision member --data c --host c.ex/ample", "not a usable host");

    dir.ok("init bank --no-passphrase");
    dir.fails("provision member --data bank --host a.example", "already");
    let successor = dir.ok("provision member --data a2 --host a.example --provisioned bank");
    assert!(successor["name"].as_str().unwrap().starts_with("a-"));
}

#[test]
fn only_the_start_that_installs_the_genesis_founds_the_cluster() {
    let dir = Workspace::new();
    kanjo_harness::binaries();
    dir.ok("cluster init c --no-passphrase --any-binary --executor a");
    fs::create_dir(dir.path("inbox")).unwrap();
    fs::rename(dir.path("c/a/genesis.json"), dir.path("inbox/genesis.json")).unwrap();
    dir.shell("cp -a c/a wiped; cp inbox/genesis.json wiped");
    let start = |data: &str| {
        let line = format!("node --data {data} --provisioned inbox --confine --stop-with-stdin");
        RunningProcess::start(dir.command(&line))
    };
    let node = start("c/a");
    let status = format!("status --node {}", node.announcement["api"].as_str().unwrap());
    let problem = || kanjo_harness::find(&dir.ok(&status), "not_ready").unwrap()["code"].clone();
    wait("the cluster is founded", || problem().is_null());
    node.stop();

    let node = start("wiped");
    std::thread::sleep(std::time::Duration::from_secs(2));
    wait("the member waits for an operator", || problem() == "unfounded");
    node.stop();
    dir.ok("init other");
    dir.fails("node --data c/a --provisioned other", "wrong_chain");
}

/// A cluster of one member, whose directories are laid out like the chart's volumes.
struct Pod {
    dir: Workspace,
    /// The command of its init container.
    provision: String,
}

impl Pod {
    /// Founds the cluster, and leaves it stopped with a backup in which the operator has 7 JPY.
    fn new() -> Self {
        let dir = Workspace::new();
        kanjo_harness::binaries();
        // A provisioned member has fixed ports, so it needs an address of its own.
        let port = kanjo_testing::free_port();
        let host = format!("127.70.{}.{}", port >> 8, port & 255);
        let member = format!("a={host}:8490,{host}:{port}");
        dir.ok(&format!("cluster init c --no-passphrase --any-binary --executor {member}"));
        dir.ok("backup keygen offline");
        dir.shell(
            r#"mkdir data keys inbox; mv c/a/sentinel keys; mv c/a data/node
            mv data/node/genesis.json offline/backup.key inbox
            sed -i "s|: \"sentinel|: \"$PWD/keys/sentinel|" data/node/member.json"#,
        );
        let provision = format!(
            "provision member --data data/node --sentinel-dir {} --host {host} --provisioned inbox",
            dir.path("keys/sentinel").display()
        );
        let pod = Self { dir, provision };
        let node = pod.start("");
        wait("the member is ready", || pod.problem(&node).is_null());
        // A new ledger has left the symbol free.
        pod.call(&node, "token create JPY --name Yen --decimals 0 --issuer operator --freezable");
        assert_eq!(pod.issue(&node, 7), "7");
        node.stop();
        pod
    }

    fn start(&self, options: &str) -> RunningProcess {
        self.dir.ok(format!("{} {options}", self.provision).trim());
        RunningProcess::start(self.dir.command(
            "node --data data/node --provisioned inbox --stop-with-stdin \
            --backup-to backup --backup-key inbox/backup.key",
        ))
    }

    fn call(&self, node: &RunningProcess, line: &str) -> Value {
        self.dir.ok(&format!("{line} --node {}", node.announcement["api"].as_str().unwrap()))
    }

    fn problem(&self, node: &RunningProcess) -> Value {
        kanjo_harness::find(&self.call(node, "status"), "not_ready").unwrap()["code"].clone()
    }

    /// Issues JPY to the operator, and returns the balance.
    fn issue(&self, node: &RunningProcess, amount: u32) -> String {
        wait("the member is ready", || self.problem(node).is_null());
        self.call(node, &format!("token issue JPY operator {amount}"));
        let wallet = self.call(node, "wallet show operator");
        let balances = kanjo_harness::find(&wallet, "balances").unwrap().as_array().unwrap();
        let jpy = balances.iter().find(|it| it.to_string().contains("JPY")).unwrap();
        jpy["balance_minor"].as_str().unwrap().to_owned()
    }
}

#[test]
fn a_member_survives_a_relabelled_volume() {
    let pod = Pod::new();
    // The kubelet does this for an fsGroup. Afterwards, the only member would wait for an operator
    // if it took its directory for a copy.
    pod.dir.shell("chmod -R ug+rw data keys; find data keys -type d -exec chmod g+xs {} +");
    let node = pod.start("");
    assert_eq!(pod.issue(&node, 1), "8");
    node.stop();
    pod.dir.shell("chmod o+r keys/sentinel/vote.key");
    pod.dir.fails(&pod.provision, "accessible to other users");
}

#[test]
fn a_backup_restores_a_member_whose_node_never_had_the_vote_key() {
    let pod = Pod::new();
    let has_no_vote_key = r#"test -s key; if grep -rqF -D skip -f key data; then exit 1; fi"#;
    pod.dir.shell("grep -oE '[0-9a-f]{64}' keys/sentinel/vote.key > key");
    pod.dir.shell(has_no_vote_key);
    pod.dir.shell("rm -r data/node keys/sentinel");

    let restore = "--restore-from backup --restore-key offline/restore.key";
    let line = format!("{} {restore}", pod.provision);
    pod.dir.fails(&line.replace("--host 127.70", "--host 127.71"), "no member has the address");
    pod.dir.fails(&line.replace("offline/restore", "inbox/backup"), "wrong_key");
    pod.dir.ok("init other");
    pod.dir.fails(&line.replace("inbox", "other"), "wrong_chain");
    let node = pod.start(restore);
    pod.dir.shell(has_no_vote_key);
    wait("the member waits for an operator", || pod.problem(&node) == "recovering");
    pod.dir.ok("cluster recover --data data/node --accept-data-loss");
    assert_eq!(pod.issue(&node, 1), "8");
    node.stop();

    // The options do nothing to a member that exists, even without the key.
    pod.dir.shell("rm offline/restore.key");
    let node = pod.start(restore);
    assert_eq!(pod.issue(&node, 1), "9");
    node.stop();
}

#[test]
fn a_secret_cannot_write_outside_its_directory_and_the_operators_keys_are_not_packed() {
    let dir = Workspace::new();
    for key in ["..__x", "../x", "/x", "a__..__..__x", "", "a__"] {
        let secret = json!({ "data": { "0": "", key: "eA==" } });
        assert_eq!(dir.run_with("provision unpack site", &secret)["error"]["code"], "secret");
        assert!(!dir.path("site").exists() && !dir.path("x").exists());
    }
    let data = json!({
        "auth__ca.crt": "", "home__keys__operator.json": "",
        "members__genesis.json": "e30=", "members__auth__tls.key": "eA==",
    });
    dir.run_with("provision unpack site", &json!({ "data": data }));
    let packed = dir.ok("provision pack site --release bank");
    let [secret] = &packed["items"].as_array().unwrap()[..] else { panic!("{packed}") };
    assert_eq!(secret["metadata"]["name"], "bank-members");
    assert_eq!(secret["data"], json!({ "genesis.json": "e30=", "auth__tls.key": "eA==" }));
    fs::write(dir.path("site/members/large"), vec![0; 1 << 20]).unwrap();
    dir.fails("provision pack site --release bank", "1 MiB");
}

#[test]
fn linked_files_follow_their_secret_and_are_never_replaced() {
    let dir = Workspace::new();
    fs::create_dir(dir.path("secret")).unwrap();
    let file = "--credentials secret/auth__credentials.json";
    dir.ok(&format!("api-key create first --scope submit {file}"));
    fs::write(dir.path("secret/auth__tls.key"), "").unwrap();
    fs::create_dir_all(dir.path("data/auth")).unwrap();
    fs::write(dir.path("data/auth/tls.key"), "restored").unwrap();
    for _ in 0..2 {
        dir.ok("provision link secret data");
    }
    assert_eq!(fs::read(dir.path("data/auth/tls.key.replaced")).unwrap(), b"restored");
    dir.fails("tls init --data data", "symbolic link");
    dir.ok(&format!("api-key create second --scope submit {file}"));
    assert!(dir.ok("api-key list --data data").to_string().contains("second"));
}

#[test]
fn a_confined_node_reads_only_what_it_is_given() {
    let dir = Workspace::new();
    dir.ok("init bank --no-passphrase");
    dir.ok("backup keygen keys");
    let line = "node --data bank --listen 127.0.0.1:0 --stop-with-stdin --confine \
        --backup-to backup --backup-key keys/backup.key";
    dir.fails(line, "the node is confined");
    dir.fails(&format!("{line} --confine-read typo"), "No such file");

    let node = RunningProcess::start(dir.command(&format!("{line} --confine-read keys")));
    // Landlock sets this flag, so a thread without it was started too early.
    for thread in fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap() {
        let status = fs::read_to_string(thread.unwrap().path().join("status")).unwrap_or_default();
        assert!(!status.contains("NoNewPrivs:\t0"), "{status}");
    }
    node.stop();
    dir.ok("restore --from backup --key keys/restore.key --data restored");
}

#[test]
fn a_confined_node_archives_its_blocks() {
    let dir = Workspace::new();
    dir.ok("init bank --no-passphrase");
    let line = "node --data bank --listen 127.0.0.1:0 --stop-with-stdin --confine --keep 1s \
        --archive old/blocks --segment-bytes 4096";
    // A node archives when it starts, and then only every ten minutes.
    wait("a segment is archived", || {
        let node = RunningProcess::start(dir.command(line));
        let api = node.announcement["api"].as_str().unwrap();
        for _ in 0..4 {
            dir.ok(&format!("token issue VSM operator 1 --node {api}"));
        }
        node.stop();
        let mut files = fs::read_dir(dir.path("old/blocks")).unwrap().flatten();
        files.any(|file| file.metadata().is_ok_and(|it| it.len() > 1_000))
    });
}
