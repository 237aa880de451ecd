//! The release archive, and its installation under a real systemd.

use super::{read, run};
use kanjo_harness::{program, wait};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::Command;

const UNITS: [&str; 4] =
    ["kanjo-sentinel", "kanjo-node", "kanjo-service@gateway", "kanjo-service@sql"];

/// The container's root directory, apart from `/usr`. With a machine id, systemd does not take the
/// boot for a first one, at which it would enable every service that the host has installed.
const ROOT: &str = "
mkdir -p etc/systemd/system opt root usr var/lib
for dir in bin lib lib64 sbin; do ln -s usr/$dir $dir; done
cp /etc/os-release etc
echo root:x:0:0::/root:/bin/sh > etc/passwd
echo root:x:0: > etc/group
echo 127.0.0.1 localhost > etc/hosts
mkdir etc/pam.d
for step in auth account session; do echo $step required pam_permit.so; done > etc/pam.d/runuser
systemd-id128 new > etc/machine-id
for unit in systemd-binfmt systemd-sysctl systemd-modules-load; do
    ln -s /dev/null etc/systemd/system/$unit.service
done";

/// Starts systemd on the container's own cgroup. On a host with cgroup v1, Podman's systemd mode
/// would instead let it change the host's hierarchies and their mount options.
const INIT: &str = "
umount --lazy /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
exec /lib/systemd/systemd --unit=basic.target";

/// Packages the binaries under test in `out`, and returns the checksums.
fn package(out: &Path, umask: &str) -> String {
    let binaries = program().parent().unwrap().to_owned();
    let mut dist = Command::new("sh");
    dist.args(["-c", "umask $0 && exec \"$@\"", umask]);
    dist.arg(binaries.with_file_name("debug").join("xtask"));
    run(dist.args(["dist", "--binaries"]).arg(binaries).arg("--out").arg(out));
    fs::read_to_string(out.join("SHA256SUMS")).unwrap()
}

/// A container without a network, which runs the host's systemd and has the host's `/usr`.
struct Machine {
    id: String,
}

impl Machine {
    fn boot(root: &Path) -> Self {
        let mut podman = Command::new("podman");
        podman.args([
            "run",
            "--detach",
            "--network=none",
            "--timeout=900",
            "--volume=/usr:/usr:ro",
        ]);
        podman.args(["--systemd=false", "--cgroupns=private", "--tmpfs=/run", "--tmpfs=/tmp"]);
        // Podman's default limits can exceed the host's.
        podman.args(["--ulimit=nofile=16384", "--ulimit=nproc=4096"]);
        // systemd needs these to build the sandboxes, and to grant the sentinel's capability.
        podman.arg("--cap-add=SYS_ADMIN,NET_ADMIN,SYS_PTRACE");
        podman.args(["--security-opt=seccomp=unconfined", "--security-opt=apparmor=unconfined"]);
        for dir in ["bin", "share"] {
            podman.arg(format!("--mount=type=tmpfs,destination=/usr/local/{dir},notmpcopyup"));
        }
        podman.arg("--rootfs").arg(root).args(["sh", "-ec", INIT]);
        let machine = Self { id: run(&mut podman).trim().to_owned() };
        machine.retry("systemctl is-active basic.target");
        machine
    }

    fn command(&self, script: &str) -> Command {
        let mut command = Command::new("podman");
        command.args(["exec", "--workdir=/root", "--env=KANJO_NODE=https://localhost:8470"]);
        command.args(["--env=KANJO_TLS_CA=/root/bank/auth/ca.crt", &self.id]);
        command.args(["timeout", "300", "bash", "-euxo", "pipefail", "-c", script]);
        command
    }

    fn sh(&self, script: &str) -> String {
        run(&mut self.command(script))
    }

    fn retry(&self, script: &str) {
        wait(script, || self.command(script).output().unwrap().status.success());
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = self.command("journalctl --lines 80").status();
        }
        let _ = Command::new("podman").args(["rm", "--force", "--time=0", &self.id]).output();
    }
}

fn assert_sbom_lists_what_ships(dir: &Path, sums: &str) {
    let file = sums.split_whitespace().find(|word| word.ends_with(".cdx.json")).unwrap();
    let sbom: Value = serde_json::from_slice(&fs::read(dir.join(file)).unwrap()).unwrap();
    let lists = |name| sbom["components"].as_array().unwrap().iter().any(|it| it["name"] == name);
    for name in ["kanjo-sentinel", "openraft", "pgwire", "ring", "react"] {
        assert!(lists(name), "{name} ships");
    }
    for name in ["kanjo-harness", "proptest", "vite"] {
        assert!(!lists(name), "{name} does not ship");
    }
}

fn assert_services_are_confined(machine: &Machine) {
    for unit in UNITS {
        // `verify` only warns about an unknown setting. The container has no working `man`.
        assert_eq!(machine.sh(&format!("systemd-analyze verify --man=no {unit}.service 2>&1")), "");
        machine.sh(&format!("systemd-analyze security --threshold=20 {unit}.service"));
        let pid = machine.sh(&format!("systemctl show --value --property=MainPID {unit}"));
        let status = machine.sh(&format!("cat /proc/{}/status", pid.trim()));
        let capabilities = if unit == "kanjo-sentinel" { 1 << 19 } else { 0 };
        for line in ["Seccomp:\t2", "NoNewPrivs:\t1", &format!("CapBnd:\t{capabilities:016x}")] {
            assert!(status.contains(line), "{unit}: {status}");
        }
        // Not even root can write to the service's view of the file system.
        let write = format!("nsenter --mount --target {} touch /opt/x 2>&1 || true", pid.trim());
        assert!(machine.sh(&write).contains("Read-only file system"), "{unit}");
    }
    let steal = "runuser -u kanjo-node -- cat /var/lib/kanjo-sentinel/vote.key 2>&1 || true";
    assert!(machine.sh(steal).contains("Permission denied"));
}

fn assert_upgrades_and_rolls_back(machine: &Machine, root: &Path) {
    fs::copy(super::source("testing/sign-release.sh"), root.join("root/sign")).unwrap();
    machine.sh("for dir in broken release; do
            mkdir $dir; cp -r /opt/kanjo $dir; echo $dir >> $dir/kanjo/bin/kanjo
        done
        cp /bin/false broken/kanjo/bin/kanjo-sentinel
        ./sign broken 8.0.0; ./sign release 9.0.0");
    let local = "export KANJO_API_KEY_FILE=bank/auth/operator.key
        kanjo() { command kanjo \"$@\" --shell 'sh -c' --allow-downtime --rejoin-timeout 45s; }";
    let broken = "kanjo upgrade broken --release-key kanjo.pub 2>&1 || true";
    let output = machine.sh(&format!("{local}\n{broken}"));
    assert!(output.contains("was rolled back"), "{output}");
    for block in read("docs/operating/upgrade.md").split("```sh\n").skip(1) {
        machine.sh(&format!("{local}\n{}", block.split("```").next().unwrap()));
    }
    machine.sh("cmp release/kanjo/bin/kanjo /proc/$(systemctl show -P MainPID kanjo-node)/exe");
}

#[test]
#[ignore = "slow: cargo xtask e2e deploy"]
fn the_archive_is_reproducible_and_runs_under_systemd() {
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path().join("machine");
    fs::create_dir(&root).unwrap();
    run(Command::new("sh").args(["-ec", ROOT]).current_dir(&root));
    let sums = package(&root.join("root"), "022");
    assert_eq!(package(&temporary.path().join("second"), "077"), sums);
    assert_sbom_lists_what_ships(&root.join("root"), &sums);

    let machine = Machine::boot(&root);
    let page = read("docs/operating/install.md");
    // `testing/install.sh` runs the other way to install.
    for block in page.split("```sh\n").skip(1).filter(|it| !it.starts_with("cargo install ")) {
        machine.sh(block.split("```").next().unwrap());
    }
    machine.sh("grep -q 'Pay from one wallet' /usr/local/share/man/man1/kanjo-pay.1");
    machine.sh("ls /usr/local/share/man/man1/{kanjo,kanjo-node}.1");
    let complete = "set +eu; source /usr/local/share/bash-completion/completions/kanjo
        COMP_WORDS=(kanjo cluster fo) COMP_CWORD=2; _kanjo kanjo fo cluster; echo $COMPREPLY";
    assert_eq!(machine.sh(complete), "found\n");

    let kanjo = "kanjo --api-key-file bank/auth/operator.key";
    let curl = "curl --fail --cacert bank/auth/ca.crt https://localhost:8470";
    machine.retry(&format!("{curl}/health/ready"));
    assert!(machine.sh(&format!("{curl}/")).contains("<script"), "the gateway serves the console");
    machine.sh("kanjo key new alice --no-passphrase");
    machine.sh(&format!("{kanjo} user create alice --key alice --with-wallet --sponsor operator"));
    let pay = |total: u64| {
        machine.sh(&format!("{kanjo} pay operator alice 1 --token VSM"));
        machine.retry(&format!(
            "PGPASSWORD=$(cat password) kanjo sql --user auditor --csv \
             -c 'SELECT count(*) FROM balances WHERE amount = {total}' | grep -x 1"
        ));
    };
    pay(1);
    assert_services_are_confined(&machine);

    let units = UNITS.join(" ");
    machine.sh(&format!("systemctl stop {units}"));
    let results = machine.sh(&format!("systemctl show --value --property=Result {units}"));
    assert_eq!(Vec::from_iter(results.split_whitespace()), ["success"; 4]);
    machine.sh("journalctl --unit kanjo-node | grep 'Everything acknowledged is on disk'");
    machine.sh(&format!("systemctl start {units}"));
    machine.retry(&format!("{curl}/health/ready"));
    pay(2);

    machine.sh("systemctl kill --signal=KILL kanjo-sentinel kanjo-node");
    machine.retry("test $(systemctl show --value --property=NRestarts kanjo-node) -gt 0");
    machine.retry(&format!("{curl}/health/ready"));
    pay(3);
    assert_upgrades_and_rolls_back(&machine, &root);
    pay(4);
}
