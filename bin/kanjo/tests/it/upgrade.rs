//! `kanjo upgrade` on plain hosts, which are directories here. The suites `deploy` and `kubernetes`
//! run it under systemd and through Helm.

use kanjo_harness::load::Load;
use kanjo_harness::{Harness, RunningProcess, program, sentinel, wait};
use kanjo_sentinel::measure::hash_binary;
use serde_json::{Value, json};
use std::process::Command;
use std::sync::atomic::Ordering;
use tempfile::TempDir;

const NAMES: [&str; 3] = ["a", "b", "c"];
/// The service manager of the hosts. While the file `fatal` exists, the new release starts once,
/// and fails on the next host.
const RESTART: &str = r#"
[ ! -e $1.pid ] || kill $(cat $1.pid) || true
flock $1.lock rm -f $1.pid
echo $1 >> restarts
if [ -e fatal ] && cmp -s $1/bin/kanjo new/kanjo/bin/kanjo; then mkdir started || exit 0; fi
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
        shell.args(["-euc", script]).current_dir(&self.dir).env("SIGN", sign);
        crate::deploy::run(shell.env("KANJO", program()).env("SENTINEL", sentinel()))
    }

    fn command(&self, release: &str, args: &[&str]) -> Command {
        let upgrade = ["upgrade", release, "--release-key=kanjo.pub", "--soak=2s", "--shell=sh -c"];
        let mut command = self.harness.command_to(&self.harness.apis.join(","), &upgrade);
        command.args(args).arg("--restart=sh -e restart {name}").current_dir(&self.dir);
        command.arg("--install-dir").arg(self.dir.path().join("{name}"));
        command
    }

    /// Returns the state in which an upgrade ends, or `error` and its code.
    fn upgrade(&self, release: &str, args: &[&str]) -> String {
        let output = self.command(release, args).output().unwrap();
        let json: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        eprintln!("{}{json}", String::from_utf8_lossy(&output.stderr));
        assert!(json["error"]["transaction"].is_null(), "an upgrade is safe to repeat");
        match output.status.success() {
            true => json["state"].as_str().unwrap().to_owned(),
            false => format!("error {}", json["error"]["code"].as_str().unwrap()),
        }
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

fn new_services_are_installed_without_a_restart(site: &Site) {
    site.sh("cp -r old fix; echo 'exit 1' > fix/kanjo/bin/kanjo-services");
    site.sh("chmod +x fix/kanjo/bin/kanjo-services; $SIGN fix 9.0.0");
    assert_eq!(site.upgrade("fix", &[]), "error command", "they cannot run");
    site.sh("cmp {a,old/kanjo}/bin/kanjo-services");
    site.sh("echo 'exit 0' > fix/kanjo/bin/kanjo-services; $SIGN fix 9.0.0");
    assert_eq!(site.upgrade("fix", &[]), "upgraded");
    site.sh("for name in a b c; do cmp {$name,fix/kanjo}/bin/kanjo-services; done");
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

#[test]
#[ignore = "slow: cargo xtask e2e upgrade"]
fn no_payment_fails_during_an_upgrade_or_its_rollback() {
    let mut site = Site::new();
    std::fs::write(site.dir.path().join("restart"), RESTART).unwrap();
    site.sh("mkdir -p {old,new}/kanjo/bin
        cp $KANJO_OLD_BUILD/kanjo{,-sentinel} old/kanjo/bin
        cp $KANJO $SENTINEL new/kanjo/bin
        strip {old,new}/kanjo/bin/*
        touch {old,new}/kanjo/bin/kanjo-services
        $SIGN new $($KANJO --version | cut -d ' ' -f 2)");
    site.harness.init(&site.dir.path().join("old/kanjo/bin/kanjo"), &NAMES);
    site.sh("for name in a b c; do cp -r old/kanjo $name; sh -e restart $name; done; : > restarts");
    let harness = &site.harness;
    wait("the nodes listen", || (0..3).all(|at| harness.try_cli(at, &["cluster", "status"]).0));
    let load = Load::new(harness, &harness.apis.join(","), &harness.found("a")).with_batch(1);

    std::thread::scope(|scope| {
        let operator = scope.spawn(|| {
            new_services_are_installed_without_a_restart(&site);
            refusals_restart_nothing(&site);
            a_member_that_does_not_rejoin_causes_a_rollback(&site);
            an_interrupted_upgrade_continues(&site);
        });
        load.run(|| {
            // At full speed, the unoptimised build would never catch up.
            std::thread::sleep(std::time::Duration::from_millis(150));
            operator.is_finished()
        });
    });
    let paid = load.paid.load(Ordering::Relaxed).to_string();
    eprintln!("{paid} payments");
    wait("no payment is lost or doubled", || (0..3).all(|at| harness.balance(at) == paid));
    harness.assert_identical(0, 3);
}
