//! `kanjo upgrade` on plain hosts, which are directories here, and the activation of a protocol
//! version. The suites `deploy` and `kubernetes` run the command under systemd and through Helm.

mod from_release;

use kanjo_api::SubmitOutcome;
use kanjo_harness::load::Load;
use kanjo_harness::{Harness, RunningProcess, program, sentinel, wait};
use kanjo_integrity::measure::hash_binary;
use kanjo_types::protocol;
use serde_json::{Value, json};
use std::process::Command;
use std::sync::atomic::Ordering;
use std::thread::ScopedJoinHandle;
use tempfile::TempDir;

const NAMES: [&str; 3] = ["a", "b", "c"];
/// The service manager of the hosts. While the file `fatal` exists, the new release starts once,
/// and fails on the next host.
const RESTART: &str = r#"
[ ! -e $1.pid ] || kill $(cat $1.pid) || true
flock $1.lock rm -f $1.pid
echo $1 >> restarts
if [ -e fatal ] && cmp -s $1/bin/kanjo new/kanjo/bin/kanjo; then mkdir started || exit 0; fi
if grep -sqx 'protocol 255' $1/MANIFEST; then export KANJO_TEST_PROTOCOL=1; fi
flock $1.lock sh -c "echo \$\$ > $1.pid; exec $1/bin/kanjo node --data data/$1" >> $1.log 2>&1 &
"#;

struct Site {
    dir: TempDir,
    harness: Harness,
}

impl Drop for Site {
    fn drop(&mut self) {
        self.sh("cat *.pid | xargs -r kill -9 || true");
        if std::thread::panicking() {
            eprintln!("{}", self.sh("tail -n 30 *.log || true"));
        }
    }
}

impl Site {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let harness = Harness { dir: dir.path().join("data"), ..Harness::new(dir.path()) };
        Self { harness, dir }
    }

    fn sh(&self, script: &str) -> String {
        let sign = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/sign-release.sh");
        let mut shell = Command::new("bash");
        let manifest =
            format!("manifest() {{ printf 'protocol {}\\nMANIFEST\\n'; }}", protocol::NEWEST);
        shell
            .args(["-euc", &format!("{manifest}\n{script}")])
            .current_dir(&self.dir)
            .env("SIGN", sign);
        crate::deploy::run(shell.env("KANJO", program()).env("SENTINEL", sentinel()))
    }

    fn path(&self, file: &str) -> String {
        self.dir.path().join(file).display().to_string()
    }

    fn command(&self, release: &str, args: &[&str]) -> Command {
        let upgrade = ["upgrade", release, "--release-key=kanjo.pub", "--shell=sh -c"];
        let mut command = self.harness.command_to(&self.harness.apis.join(","), &upgrade);
        command.args(args).arg("--restart=sh -e restart {name}").current_dir(&self.dir);
        command.args((!args.concat().contains("--soak")).then_some("--soak=2s"));
        command.arg("--install-dir").arg(self.dir.path().join("{name}"));
        command
    }

    /// Returns the state in which an upgrade ends, or `error` and its code.
    fn upgrade(&self, release: &str, args: &[&str]) -> String {
        Self::outcome(self.command(release, args))
    }

    fn outcome(mut upgrade: Command) -> String {
        let output = upgrade.output().unwrap();
        let json: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        eprintln!("{}{json}", String::from_utf8_lossy(&output.stderr));
        assert!(json["error"]["transaction"].is_null(), "an upgrade is safe to repeat");
        match output.status.success() {
            true => json["state"].as_str().unwrap().to_owned(),
            false => format!("error {}", json["error"]["code"].as_str().unwrap()),
        }
    }

    /// Starts members that are installed from `old/kanjo`, and returns alice's wallet.
    fn start(&mut self, names: &[&str]) -> Value {
        std::fs::write(self.dir.path().join("restart"), RESTART).unwrap();
        self.harness.init(&self.dir.path().join("old/kanjo/bin/kanjo"), names);
        for name in names {
            self.sh(&format!("cp -r old/kanjo {name}; sh -e restart {name}; : > restarts"));
        }
        let listens = |at| self.harness.try_cli(at, &["cluster", "status"]).0;
        wait("the nodes listen", || (0..names.len()).all(listens));
        self.harness.found("a")
    }

    /// Runs a command of the new release, and returns its output.
    fn next_release(&self, args: &[&str]) -> Value {
        let mut command =
            self.by("new", &self.harness.command_to(&self.harness.apis.join(","), args));
        let output = command.env(protocol::TEST_VARIABLE, "1").output();
        serde_json::from_slice(&output.unwrap().stdout).unwrap()
    }

    /// Returns the same command, run with the program of `release`.
    fn by(&self, release: &str, command: &Command) -> Command {
        let mut other = Command::new(self.dir.path().join(release).join("kanjo/bin/kanjo"));
        other.args(command.get_args()).current_dir(&self.dir);
        other
    }

    /// Returns the status code and the body of a member's readiness probe.
    fn probe(&self, at: usize) -> String {
        let url = &self.harness.apis[at];
        self.sh(&format!("curl -s -w ' %{{http_code}}' {url}/health/ready || true"))
    }

    /// Asserts that all members run the release, and that no other binary is allowed.
    fn assert_runs(&self, release: &str) {
        let hash = hash_binary(&self.dir.path().join(release).join("kanjo/bin/kanjo")).unwrap();
        for at in 0..3 {
            assert_eq!(self.harness.status(at)["sentinel"]["binary_hash"], json!(hash));
            wait("one binary is allowed", || {
                let allowed = self.harness.status(at)["measurements"].take();
                allowed[0]["binary_hash"] == json!(hash) && allowed[1].is_null()
            });
        }
    }

    /// Returns the members that were restarted since the last call, in order.
    fn restarts(&self) -> Vec<String> {
        self.sh("cat restarts; : > restarts").lines().map(str::to_owned).collect()
    }
}

#[test]
fn only_a_release_that_the_given_key_has_signed_is_accepted() {
    let mut site = Site::new();
    site.harness.apis = vec![format!("http://127.0.0.1:{}", kanjo_testing::free_port())];
    site.sh("mkdir -p good/kanjo/bin; touch good/kanjo/bin/kanjo{,-sentinel,-services}");
    site.sh("$SIGN good 1.0.0");
    for (change, expected) in [
        ("true", "error unreachable"),
        ("echo >> *.tar.gz", "error untrusted_release"),
        ("echo >> *.tar.gz; sha256sum *.tar.gz > SHA256SUMS", "error untrusted_release"),
        ("$SIGN . 1.0.0 # with another key", "error untrusted_release"),
        (": > SHA256SUMS.minisig", "error untrusted_release"),
        ("ln -sf /bin/true kanjo/bin/kanjo; cd ..; $SIGN changed 1.0.0", "error untrusted_release"),
        ("rm SHA256SUMS.minisig", "error file"),
    ] {
        site.sh(&format!("rm -rf changed; cp -r good changed; cd changed; {change}"));
        assert_eq!(site.upgrade("changed", &[]), expected, "{change}");
    }
}

#[test]
fn an_installation_from_the_release_archive_can_be_upgraded_by_one_operator_at_a_time() {
    let mut site = Site::new();
    site.sh("mkdir -p built/web/assets; ln -s $KANJO $SENTINEL built
        for it in lab services sql; do ln -s /bin/true built/kanjo-$it; done; touch built/web/index.html
        $(dirname $KANJO)/../debug/xtask dist --binaries $PWD/built --unpacked --out $PWD/old/kanjo
        mkdir -p new/kanjo; cd old/kanjo; cp -r --attributes-only . ../../new/kanjo; cd ../..
        cp {old,new}/kanjo/MANIFEST; echo 'exit 0' > new/kanjo/bin/kanjo; $SIGN new 9.0.0");
    site.start(&["a"]);
    let check = |args: &[&str]| site.upgrade("new", &[args, &["--allow-downtime"]].concat());
    assert_eq!(check(&["--dry-run"]), "checked");
    site.sh("rm -r new/kanjo/contracts; mkdir new/kanjo/more; $SIGN new 9.0.0");
    assert_eq!(check(&["--dry-run"]), "checked", "a release may have other files than the last");
    site.sh("touch a/bin/other");
    assert_eq!(check(&["--dry-run"]), "error command", "it would be lost");
    site.sh("rm a/bin/other; mv restart start; echo 'touch begun; flock gate true' > restart");

    // The first upgrade waits in its restart command.
    let gate = std::fs::File::create(site.dir.path().join("gate")).unwrap();
    gate.lock().unwrap();
    let first = RunningProcess::spawn(site.command("new", &["--allow-downtime"]));
    wait("it restarts the member", || site.dir.path().join("begun").exists());
    assert_eq!(check(&["--rollback"]), "error upgrade_in_progress");
    first.kill();
    drop(gate);
    let disallow = ["cluster", "disallow", &program().display().to_string()];
    assert_eq!(site.harness.try_cli(0, &disallow).1["error"]["code"], "upgrade_in_progress");
    site.sh("echo > restart");
    assert_eq!(check(&["--rollback", "--draft=end.json"]), "rolled_back", "the lock is its own");
    // The draft disallows the new binary, so no member may change to that any more.
    assert_eq!(check(&[]), "error upgrade_in_progress");
    site.harness.cli(0, &["cluster", "unlock"]);
    assert_eq!(check(&["--rollback"]), "rolled_back");
    let status = site.harness.status(0);
    assert!(status["upgrade"].is_null() && status["measurements"][1].is_null(), "{status}");
}

#[test]
fn a_member_is_ready_only_while_its_vote_counts() {
    let mut site = Site::new();
    site.sh("mkdir -p old/kanjo/bin; ln -s $KANJO $SENTINEL old/kanjo/bin");
    site.start(&NAMES);
    wait("it is ready", || site.probe(2).ends_with("200"));
    site.sh("{ cat $KANJO; echo; } > other; chmod +x other; mv other c/bin/kanjo; sh -e restart c");
    let is_refused = || {
        let probe = site.probe(2);
        assert!(!probe.ends_with("200"), "a rollout would go on to the next member");
        probe.starts_with("binary_not_allowed")
    };
    wait("it has caught up", is_refused);
    site.harness.pay(0, "1");
    site.harness.wait_for_status(0, "c", "left");
    wait("it still serves current data", || is_refused() && site.harness.balance(2) == "1000000");
    site.harness.cli(0, &["cluster", "allow", &site.path("c/bin/kanjo")]);
    wait("it is ready", || site.probe(2).ends_with("200"));
    assert_eq!(site.harness.status(2)["nodes"][2]["status"], "voting");

    // A draft can be older than a rollback, so its submission is checked too.
    let (old, draft) = (program().display().to_string(), site.path("retire.json"));
    site.harness.cli(0, &["cluster", "disallow", &old, "--draft", &draft]);
    site.harness.cli(0, &["tx", "sign", &draft, "--key=operator"]);
    let submit = || site.harness.try_cli(0, &["tx", "submit", &draft]);
    assert_eq!(submit().1["error"]["code"], "too_few_voters");
    site.sh("cp c/bin/kanjo other; mv other b/bin/kanjo; sh -e restart b");
    wait("the draft leaves a quorum", || submit().0);
    // A draft that is recorded already changes nothing, so its outcome is reported again.
    assert!(site.harness.try_cli(1, &["tx", "submit", &draft]).0);
}

#[test]
fn no_change_of_the_membership_costs_the_quorum_while_a_member_is_down() {
    let mut site = Site::new();
    site.sh("mkdir -p old/kanjo/bin; ln -s $KANJO $SENTINEL old/kanjo/bin");
    site.start(&NAMES);
    let (harness, old) = (&site.harness, program().display().to_string());
    site.sh("{ cat $KANJO; echo; } > other; chmod +x other; mv other a/bin/kanjo");
    harness.cli(0, &["cluster", "allow", &site.path("a/bin/kanjo")]);
    site.sh("sh -e restart a");
    wait("all are ready", || (0..3).all(|at| site.probe(at).ends_with("200")));
    // It is drafted while all are up, and submitted while one is down.
    let draft = site.path("remove.json");
    wait("it can be drafted", || {
        harness.try_cli(1, &["cluster", "remove", "b", "--reason=test", "--draft", &draft]).0
    });
    harness.cli(1, &["tx", "sign", &draft, "--key=operator"]);
    site.sh("kill -9 $(cat c.pid); rm c.pid");
    wait("the others go on without it", || {
        let status = harness.status(1);
        let has_leader = status["leader"].as_u64().is_some_and(|leader| leader != 2);
        status["nodes"][2]["connected"] == false && has_leader && status["not_ready"].is_null()
    });

    for change in [
        &["cluster", "disallow", &old][..],
        &["cluster", "remove", "b", "--reason=test"],
        &["cluster", "floor", "--signers=3", "--executors=2", "--reason=test"],
        &["tx", "submit", &draft],
    ] {
        let error = &harness.try_cli(1, change).1["error"];
        assert_eq!(error["code"], "too_few_voters", "{change:?}");
        assert!(error["field"].as_str().unwrap().contains("c is down"), "{error}");
    }
    harness.cli(1, &["cluster", "remove", "c", "--reason=test"]);
    harness.pay(1, "1");
}

#[test]
fn a_backup_or_file_of_another_release_gets_advice_that_works() {
    let mut site = Site::new();
    site.sh("mkdir -p old/kanjo/bin; ln -s $KANJO $SENTINEL old/kanjo/bin");
    site.start(&["a"]);
    let (harness, proof, draft) = (&site.harness, site.path("proof"), site.path("draft"));
    harness.cli(0, &["proof", "block", "1", "--out", &proof]);
    harness.cli(0, &["cluster", "allow", &"1".repeat(64), "--draft", &draft]);
    site.sh("export KANJO_HOME=h; $KANJO key new k --no-passphrase; $KANJO backup keygen keys
        $KANJO backup --data data/a --to backup --key keys/backup.key
        { cat $KANJO; echo; } > other; chmod +x other");
    let run = |command: &str| -> Value {
        let output = site.sh(&format!("KANJO_HOME=h {command} --json 2> stderr || true"));
        serde_json::from_str(&output).expect(&output)
    };

    // After an upgrade, an earlier backup allows only the earlier binary.
    let restore = "restore --from backup --key keys/restore.key --skip-audit --site";
    assert_eq!(run(&format!("$KANJO {restore} same"))["binary_allowed"], true);
    assert_eq!(run(&format!("./other {restore} upgraded"))["binary_allowed"], false);
    assert!(site.sh("cat stderr").contains(&hash_binary(&program()).unwrap().to_string()));

    let later = r#"s/"version": [12]/"new_field": 0, "version": 9/"#;
    let check = "proof check later --genesis data/a/genesis.json";
    let object = "$(find backup/blocks -type f | head -n 1)";
    for (change, command) in [
        (format!("sed '0,/\"version/ {later}' draft > later"), "tx review later"),
        (format!("sed -i '{later}' h/keys/k.*"), "tx sign draft --key k"),
        (r#"sed 's/"kanjo_proof": *2/"kanjo_proof": 3/' proof > later"#.to_owned(), check),
        (r#"sed 's/"version": *1/"version": 2/' proof > later"#.to_owned(), check),
        (
            format!("printf 9 | dd of={object} bs=1 seek=8 conv=notrunc"),
            "verify --backup backup --key keys/backup.key",
        ),
    ] {
        site.sh(&change);
        let output = run(&format!("$KANJO {command}"));
        assert_eq!(output["error"]["code"], "unsupported_format", "{change}: {output}");
    }
}

/// Submits a payment in the format of the test version, and returns whether it was accepted.
fn pay_in_next_format(load: &Load) -> bool {
    pay_in_format(load, protocol::TEST)
}

fn pay_in_format(load: &Load, version: u8) -> bool {
    match load.submit_in_version(version) {
        Err(error) if error.code() == Some("unsupported_version") => false,
        Ok(SubmitOutcome::Recorded { result, .. }) if result.is_ok() => true,
        other => panic!("{other:?}"),
    }
}

/// Asserts that a shell command fails because the ledger needs a newer release.
fn assert_too_old(site: &Site, command: &str) {
    assert_lacks_protocol(site, command, protocol::TEST);
}

fn assert_lacks_protocol(site: &Site, command: &str, version: u8) {
    let output = site.sh(&format!("if timeout 80 {command} 2>&1; then exit 1; fi"));
    let expected = format!("this ledger has activated protocol version {version}");
    assert!(output.contains(&expected) && !output.contains("first error"), "{command}: {output}");
}

#[test]
#[cfg(debug_assertions)]
fn an_old_binary_reads_nothing_of_a_standalone_ledger_after_an_activation() {
    let mut site = Site::new();
    let listen = format!("127.0.0.1:{}", kanjo_testing::free_port());
    site.harness.apis = vec![format!("http://{listen}")];
    site.sh("mkdir -p new/kanjo/bin; ln -s $KANJO new/kanjo/bin
        $KANJO --home home init data --no-passphrase; $KANJO backup keygen keys");
    kanjo_testing::binaries::sql();
    let start = |is_next: bool| {
        let mut node = site.harness.command(&["node", "--data=data", "--listen", &listen]);
        // A node that serves SQL itself creates the API key that another SQL server needs.
        node.args(is_next.then_some("--sql=127.0.0.1:0"));
        node.current_dir(&site.dir).envs(is_next.then_some((protocol::TEST_VARIABLE, "1")));
        let (node, newest) =
            (RunningProcess::start(node), if is_next { protocol::TEST } else { protocol::NEWEST });
        wait("it is announced", || site.harness.status(0)["nodes"][0]["protocol"] == newest);
        node
    };
    let activate = || site.next_release(&["cluster", "activate", "255"])["error"]["code"].take();
    // Until the activation, the way back is open.
    start(true).terminate();
    let node = start(false);
    assert_eq!(activate(), "protocol_unavailable");
    node.terminate();

    let node = start(true);
    site.harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
    let register =
        ["user", "create", "alice", "--key=alice", "--with-wallet", "--sponsor=operator"];
    let alice = site.harness.cli(0, &register);
    let load = Load::new(&site.harness, &site.harness.apis[0], &alice["wallet"]);
    assert!(!pay_in_next_format(&load));
    let sql = format!("127.0.0.1:{}", kanjo_testing::free_port());
    let mut server =
        site.harness.command_to(&site.harness.apis[0], &["sql", "serve", "--data=sql"]);
    server.args(["--sql", &sql]).current_dir(&site.dir);
    server.arg("--api-key-file=data/auth/sql.key");
    let _server = RunningProcess::spawn(server);
    let query = || {
        site.sh(&format!("$KANJO --home home sql --url {sql} --csv -c 'SELECT 7 n' 2>&1 || true"))
    };
    wait("the old SQL server answers", || query() == "n\n7\n");
    assert_eq!(activate(), Value::Null);
    assert!(pay_in_next_format(&load));
    wait("it says why it has stopped", || query().contains("has activated protocol version 255"));
    // A checker of the old release still accepts the proofs.
    let proof = site.dir.path().join("alice.proof").display().to_string();
    site.harness.cli(0, &["proof", "wallet", "alice", "--out", &proof]);
    site.sh("$KANJO proof check alice.proof --genesis data/genesis.json");
    node.terminate();

    site.sh("export KANJO_TEST_PROTOCOL=1; $KANJO verify --data data
        $KANJO backup --data data --to backup --key keys/backup.key");
    let node = format!("$KANJO --home home node --data data --listen {listen}");
    let fingerprint = || site.sh("find data -type f | sort | xargs sha256sum");
    let before = fingerprint();
    assert_too_old(&site, &node);
    assert_too_old(&site, "$KANJO verify --data data");
    assert_eq!(fingerprint(), before);
    assert_too_old(&site, "$KANJO verify --backup backup --key keys/restore.key");
    assert_too_old(&site, "$KANJO restore --from backup --key keys/restore.key --data restored");
    // The ledger decides, with or without a state store.
    for lost in ["protocol", "state"] {
        site.sh(&format!("rm -r data/{lost}"));
        assert_too_old(&site, &node);
        assert_too_old(&site, "$KANJO verify --data data");
    }
    let _node = start(true);
    assert_eq!(site.harness.balance(0), "1");
}

fn new_services_are_installed_without_a_restart(site: &Site) {
    site.sh("cp -r old fix; echo 'exit 1' > fix/kanjo/bin/kanjo-services");
    site.sh("chmod +x fix/kanjo/bin/kanjo-services; $SIGN fix 9.0.0");
    assert_eq!(site.upgrade("fix", &[]), "error command", "they cannot run");
    site.sh("cmp {a,old/kanjo}/bin/kanjo-services");
    site.sh(
        "cd fix/kanjo/bin; echo 'exit 0' | tee kanjo-{services,sql} web/new; chmod +x kanjo-sql",
    );
    site.sh("$SIGN fix 9.0.0");
    assert_eq!(site.upgrade("fix", &[]), "upgraded");
    site.sh("for name in a b c; do diff -r {$name,fix/kanjo}/bin; done");
    assert!(site.restarts().is_empty());
    site.assert_runs("old");
}

fn refusals_restart_nothing(site: &Site) {
    site.sh("cp -r old same; echo > same/kanjo/bin/kanjo-sentinel; $SIGN same 9.0.0");
    assert_eq!(site.upgrade("same", &[]), "error command", "only the sentinel differs");
    site.sh("mv same foreign; echo 'exit 1' > foreign/kanjo/bin/kanjo; $SIGN foreign 0.0.1");
    assert_eq!(site.upgrade("foreign", &[]), "error downgrade");
    assert_eq!(site.upgrade("foreign", &["--allow-downgrade"]), "error command", "cannot run");
    site.sh("touch b/ledger");
    assert_eq!(site.upgrade("new", &[]), "error command", "data in the installation");
    site.sh("rm b/ledger");
    assert_eq!(site.upgrade("new", &["--dry-run"]), "checked");
    assert_eq!(site.upgrade("new", &["--draft=allow.json"]), "awaiting_governors");
    site.sh("kill $(cat c.pid); flock c.lock true");
    assert_eq!(site.upgrade("new", &[]), "error unhealthy");
    assert!(site.restarts().is_empty());
    assert_eq!(site.upgrade("new", &["--rollback"]), "rolled_back");
    assert_eq!(site.restarts(), ["c"]);
    site.assert_runs("old");
}

fn a_member_that_does_not_rejoin_causes_a_rollback(site: &Site) {
    site.sh("touch fatal");
    assert_eq!(site.upgrade("new", &["--rejoin-timeout=60s"]), "error rolled_back");
    let [first, second, third, fourth] = site.restarts().try_into().unwrap();
    assert_eq!([third, fourth], [second, first], "the broken member is restored first");
    site.assert_runs("old");
    site.sh("rm fatal");
}

fn an_interrupted_upgrade_continues(site: &Site) {
    let upgrade = RunningProcess::spawn(site.command("new", &[]));
    wait("a member restarts", || !site.sh("cat restarts").is_empty());
    upgrade.kill();
    wait("it has rejoined", || site.upgrade("new", &["--dry-run"]) == "checked");
    assert_eq!(site.upgrade("new", &[]), "upgraded");
    site.assert_runs("new");
    assert_eq!(site.upgrade("new", &[]), "upgraded");
    assert_eq!(site.upgrade("new", &["--rollback"]), "error retired");
    assert_eq!(site.restarts().len(), 3, "each member restarts once");
}

fn an_upgrade_stops_when_it_loses_the_lock(site: &Site) {
    let mut upgrade = RunningProcess::spawn(site.command("new", &["--soak=8s"]));
    wait("a member restarts", || !site.sh("cat restarts").is_empty());
    site.harness.cli_at(&site.harness.apis.join(","), &["cluster", "unlock"]);
    assert!(!upgrade.wait_for_exit());
    assert_eq!(site.restarts().len(), 1);
    let refusal = site.next_release(&["cluster", "activate", "255"])["error"]["code"].take();
    assert_eq!(refusal, "protocol_unavailable", "two members run the old release");
    assert_eq!(site.upgrade("new", &["--rollback"]), "rolled_back");
    assert_eq!(site.restarts().len(), 1);
    site.assert_runs("old");
}

fn the_next_protocol_version_is_activated(site: &Site, load: &Load) {
    let all = site.harness.apis.join(",");
    let allow =
        |digit: &str| site.harness.try_cli_at(&all, &["cluster", "allow", &digit.repeat(64)]).0;
    let nodes = || site.harness.status(0)["nodes"].take();
    wait("all have announced it", || (0..3).all(|at| nodes()[at]["protocol"] == 255));
    assert!(!pay_in_next_format(load) && allow("1"), "the old format and rule still apply");
    site.sh("kill $(cat c.pid); flock c.lock true");
    assert_eq!(site.next_release(&["cluster", "activate", "255"])["error"], Value::Null);
    assert!(pay_in_next_format(load) && !allow("2"));
    // The member that missed the activation returns with the old binary. It stops at that block,
    // and from then on at its start.
    for _ in 0..2 {
        assert_too_old(site, "old/kanjo/bin/kanjo node --data data/c");
    }
    site.sh("sh -e restart c; $SIGN old 9.0.0");
    wait("it has rejoined", || site.probe(2).ends_with("200"));
    assert_eq!(site.upgrade("old", &["--allow-downgrade"]), "error unsupported_protocol");
    assert_eq!(site.upgrade("new", &["--rollback"]), "error unsupported_protocol");
    assert_eq!(site.harness.status(0)["suspicions"].to_string().matches("vote at").count(), 0);
}

fn pay_until_finished(load: &Load, operator: &ScopedJoinHandle<'_, ()>) {
    load.run(|| {
        // At full speed, the unoptimised build would never catch up.
        std::thread::sleep(std::time::Duration::from_millis(150));
        operator.is_finished()
    });
}

fn assert_nothing_is_lost(harness: &Harness, load: &Load) {
    let paid = load.paid.load(Ordering::Relaxed).to_string();
    eprintln!("{paid} payments");
    wait("no payment is lost or doubled", || (0..3).all(|at| harness.balance(at) == paid));
    harness.assert_identical(0, 3);
}

#[test]
#[ignore = "slow: cargo xtask e2e upgrade"]
fn no_payment_fails_during_an_upgrade_to_the_next_protocol_version_or_its_rollback() {
    let mut site = Site::new();
    site.sh("mkdir -p {old,new}/kanjo/bin/web/assets
        cp $KANJO $SENTINEL old/kanjo/bin
        cp $KANJO_NEXT_BUILD/kanjo{,-sentinel} new/kanjo/bin
        strip {old,new}/kanjo/bin/kanjo*
        echo >> new/kanjo/bin/kanjo
        touch {old,new}/kanjo/bin/{kanjo-services,kanjo-sql,web/index.html}
        manifest > old/kanjo/MANIFEST
        printf 'protocol 255\nMANIFEST\n' > new/kanjo/MANIFEST
        $SIGN new $($KANJO --version | cut -d ' ' -f 2)");
    let alice = site.start(&NAMES);
    let harness = &site.harness;
    let load = Load::new(harness, &harness.apis.join(","), &alice).with_batch(1);

    std::thread::scope(|scope| {
        let operator = scope.spawn(|| {
            new_services_are_installed_without_a_restart(&site);
            refusals_restart_nothing(&site);
            a_member_that_does_not_rejoin_causes_a_rollback(&site);
            an_upgrade_stops_when_it_loses_the_lock(&site);
            an_interrupted_upgrade_continues(&site);
            the_next_protocol_version_is_activated(&site, &load);
        });
        pay_until_finished(&load, &operator);
    });
    assert_nothing_is_lost(harness, &load);
    // The audit executes each block under the rules of its own time.
    let data = harness.dir.join("c").display().to_string();
    assert_eq!(site.next_release(&["verify", "--data", &data])["ok"], true);
}
