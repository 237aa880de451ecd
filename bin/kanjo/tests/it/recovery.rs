//! Backup, restore and the audit of live directories, on real processes.

use kanjo_backup::{Backup, BackupError, Key, Record, Source, Target, Writer};
use kanjo_cli_devnet::launch::{Component, Member};
use kanjo_harness::{Harness, RunningProcess, binaries, wait};
use kanjo_testing::free_port;
use serde_json::{Value, json};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

const REGISTER: &str = "user create alice --key alice --with-wallet --sponsor operator";

/// A working directory with backup keys in `keys/`.
pub struct Site {
    dir: tempfile::TempDir,
    harness: Harness,
    pub env: Vec<(&'static str, String)>,
}

impl Site {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let site = Self { harness: Harness::new(dir.path()), dir, env: Vec::new() };
        site.ok("backup keygen keys");
        site.ok("key new alice --no-passphrase");
        site
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.harness.command(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(&self.dir).envs(self.env.iter().cloned());
        command.envs(self.harness.apis.first().map(|api| ("KANJO_NODE", api)));
        command
    }

    fn run(&self, line: &str, succeeds: bool) -> Value {
        let output = self.command(line).stdin(Stdio::null()).output().unwrap();
        assert_eq!(output.status.success(), succeeds, "{line}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    pub fn ok(&self, line: &str) -> Value {
        self.run(line, true)
    }

    pub fn fails(&self, line: &str, reason: &str) {
        let output = self.run(line, false).to_string();
        assert!(output.contains(reason), "{line}: {output}");
    }

    pub fn shell(&self, script: &str) {
        let status = Command::new("sh").args(["-ec", script]).current_dir(&self.dir).status();
        assert!(status.unwrap().success(), "{script}");
    }

    pub fn start(&mut self, options: &str) -> RunningProcess {
        let node = RunningProcess::start(self.command(&node_line(options)));
        self.harness.apis = vec![node.announcement["api"].as_str().unwrap().to_owned()];
        node
    }

    /// Starts the members a, b and w in `parent`, with a continuous backup to `b`.
    fn start_members(&mut self, parent: &str, options: &str) -> [Member; 3] {
        let options = format!(
            "--backup-to {0}/b --backup-key {0}/keys/backup.key --backup-interval 1s \
            --segment-bytes 16384 {options}",
            self.dir.path().display()
        );
        let mut members = ["a", "b", "w"].map(|name| {
            let mut member =
                Member::open(&self.dir.path().join(parent).join(name), &binaries()).unwrap();
            member.node_args = options.split_whitespace().map(str::to_owned).collect();
            member.start(Component::Sentinel).unwrap();
            member.start(Component::Node).unwrap();
            member
        });
        for member in &mut members {
            member.wait_ready().unwrap();
        }
        self.harness.apis = members.iter().map(|member| member.api().to_owned()).collect();
        members
    }

    fn wait_ready(&self) {
        for at in 0..2 {
            wait("it is ready", || self.harness.status(at)["not_ready"].is_null());
        }
    }

    /// Releases the restored members in `parent`.
    fn release(&self, parent: &str) {
        for at in 0..3 {
            wait("it is held back", || {
                self.harness.status(at)["recovery"]["state"] == "recovering"
            });
        }
        self.ok(&format!("cluster recover --data {parent}/a --accept-data-loss"));
        self.ok(&format!("cluster recover --data {parent}/b --accept-data-loss"));
        self.wait_ready();
    }

    fn height(&self) -> u64 {
        self.ok("status")["height"].as_u64().unwrap()
    }

    fn try_pay(&self) {
        // With a short replay window, a payment may expire on a busy machine.
        self.command("pay operator alice 1 --token VSM").output().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(500));
    }

    /// Pays until the backup has lost the blocks up to `height`, and returns its first height.
    fn wait_expired(&self, target: &str, height: u64) -> u64 {
        let show = format!("backup show --from {target} --key keys/backup.key");
        let first = || self.ok(&show)["first_height"].as_u64().unwrap();
        wait("blocks expire", || {
            self.try_pay();
            first() > height
        });
        first()
    }

    fn wait_backed_up(&self, target: &str, height: u64, nodes: usize) {
        wait("the backup is current", || {
            let show = format!("backup show --from {target} --key keys/backup.key");
            let output = self.command(&show).output().unwrap();
            let shown: Value = serde_json::from_slice(&output.stdout).unwrap();
            shown["tip"]["height"].as_u64() >= Some(height)
                && shown["nodes"].as_array().unwrap().len() == nodes
        });
    }
}

fn kill(member: &mut Member) {
    member.kill(Component::Node);
    member.kill(Component::Sentinel);
}

pub fn node_line(options: &str) -> String {
    format!("node --listen 127.0.0.1:0 --stop-with-stdin --segment-bytes 16384 {options}")
}

#[test]
fn a_standalone_node_is_restored_whole_and_signs_only_once_confirmed() {
    let mut site = Site::new();
    site.ok("init bank --no-passphrase");
    let node = site.start("--data bank --flush-interval-s 1");
    site.ok(REGISTER);
    let (backup, is_done) = ("backup --to b --key keys/backup.key --data", AtomicBool::new(false));
    std::thread::scope(|scope| {
        let audits = scope.spawn(|| {
            for _ in 0..3 {
                site.ok("verify --data bank");
                site.ok(&format!("{backup} bank"));
            }
        });
        while !is_done.load(Ordering::Relaxed) {
            site.harness.pay(0, "1");
            is_done.store(audits.is_finished(), Ordering::Relaxed);
        }
    });
    let (earlier, balance) =
        (site.ok(&format!("{backup} bank"))["tip"].clone(), site.harness.balance(0));
    site.shell("mkdir partial; cp -r bank/genesis.json bank/log partial");
    site.harness.pay(0, "1");
    let height = site.height();
    let shop = site.ok("api-key create shop --data bank --scope submit,read-all,monitor");
    site.shell("mkdir -p bank/access/audit; echo {} > bank/access/audit/000001.jsonl");
    node.stop();
    site.ok(&format!("{backup} bank"));

    // A plain copy of a running node can have a state store that is newer than its log.
    site.shell("cp -r bank/state partial");
    site.fails("verify --data partial", r#""incomplete":true"#);
    site.shell("cp -a bank copy");
    site.fails(&node_line("--data copy"), "restore confirm");

    let restore = "restore --from b --key keys/restore.key --data";
    site.fails("restore --from b --key keys/backup.key --data new", "wrong_key");
    site.fails(&format!("{restore} new --height 9999"), "after_end");
    site.fails(&format!("{restore} bank"), "is not empty");
    site.shell("test ! -e new; mkdir .new.kanjo-restore; touch .new.kanjo-restore/vote.key");
    assert_eq!(site.ok(&format!("{restore} new"))["tip"]["height"], height);
    site.shell("diff -r -x 'access*' bank/auth new/auth; diff -r bank/access new/access");
    // The audit has built the state, so the first start need not execute the blocks again.
    site.shell("test -n \"$(ls new/state/tree/tables)\"");
    site.fails(&node_line("--data new"), "second history");
    site.ok(&format!("restore confirm --data new --original-height {height}"));
    let node = site.start("--data new");
    let api = &site.harness.apis[0];
    site.shell(&format!("curl -s --noproxy '*' {api}/v1/tokens | grep -q unauthenticated"));
    site.ok("wallet show alice");
    node.stop();

    let time = kanjo_cli_kit::output::text::utc(earlier["time_ms"].as_u64().unwrap());
    let restored = site.ok(&format!("{restore} old --skip-audit --time {time}"));
    assert_eq!(restored["tip"], earlier);
    site.fails(&format!("restore confirm --data old --original-height {height}"), "lacks_blocks");
    // The backup itself shows that the original went further.
    let claimed = &earlier["height"];
    site.fails(&format!("restore confirm --data old --original-height {claimed}"), "lacks_blocks");
    site.fails(&format!("{backup} old"), "unconfirmed_copy");
    site.ok("restore confirm --data old --accept-data-loss");
    site.fails(&format!("{backup} old"), "diverged");
    site.fails(&node_line("--data old --backup-to b --backup-key keys/backup.key"), "old copy");
    site.env.push(("KANJO_API_KEY", shop["key"].as_str().unwrap().to_owned()));
    let node = site.start("--data old");
    assert_eq!(kanjo_harness::balance(&site.ok("wallet show alice")), balance);
    site.ok("pay operator alice 2 --token VSM");
    site.fails(&format!("{backup} old"), "differs from the backup's");
    node.stop();
    let continuous = node_line("--data old --backup-to b --backup-key keys/backup.key");
    site.fails(&continuous, "differs from the backup's");
    site.ok("backup --to next --key keys/backup.key --data old");
    site.ok("restore --from next --key keys/restore.key --data again --skip-audit");
    site.shell("cmp old/timelines.json again/timelines.json");
}

#[test]
fn a_standalone_node_does_not_start_from_a_partial_copy_or_an_older_log() {
    let mut site = Site::new();
    site.ok("init bank --no-passphrase");
    site.fails("backup --to b --key keys/backup.key --data bank", "has no blocks");
    site.shell("sleep 0.05; cp -a bank unstarted");
    let node = site.start("--data bank");
    site.ok(REGISTER);
    site.shell("cp -a bank/log old-log");
    site.harness.pay(0, "1");
    let height = site.height();
    node.stop();
    site.shell(
        "cp -a bank bare; rm -r bare/watermark
        cp -a bank damaged; head -c 16384 /dev/urandom > damaged/watermark/record
        mkdir -m 700 keys-only; cp -p bank/genesis.json bank/vote.key keys-only
        rm -r bank/log bank/state bank/index; mv old-log bank/log",
    );
    site.fails("verify --data bank", r#""incomplete":true"#);
    site.fails("backup --to other --key keys/backup.key --data bank", "lacks_blocks");
    site.fails("restore confirm --data bare --original-height 0", "stale_height");
    for dir in ["unstarted", "bare", "damaged", "keys-only", "bank"] {
        site.fails(&node_line(&format!("--data {dir}")), "restore confirm");
    }
    site.fails("restore confirm --data bank --original-height 1", "lacks_blocks");
    for dir in ["bare", "damaged"] {
        site.ok(&format!("restore confirm --data {dir} --original-height {height}"));
        site.start(&format!("--data {dir}")).stop();
    }
}

#[test]
fn a_stale_or_wiped_directory_does_not_displace_credentials_and_audit_logs() {
    let mut site = Site::new();
    site.ok("init bank --no-passphrase");
    site.start("--data bank").stop();
    let backup = "backup --key keys/backup.key --to b --data";
    let restore = "restore --from b --key keys/restore.key --data";
    site.fails("backup --key keys/backup.key --data bank --to bank/auth/b", "is inside");
    site.ok(&format!("{backup} bank"));
    site.ok(&format!("{restore} stale"));
    site.ok("api-key create shop --data bank --scope monitor");
    site.start("--data bank").stop();
    site.ok(&format!("{backup} bank"));
    site.fails(&format!("{backup} stale"), "unconfirmed_copy");
    assert_eq!(site.ok(&format!("{restore} whole"))["nodes"][0]["superseded"], Value::Null);

    site.shell("rm -r bank/auth");
    site.start("--data bank").stop();
    site.ok(&format!("{backup} bank"));
    assert_eq!(site.ok(&format!("{restore} new"))["nodes"][0]["superseded"], "new/superseded");
    site.shell(
        "cmp whole/auth/credentials.json new/auth/credentials.json
        cmp whole/auth/audit/000001.jsonl new/superseded/1/auth/audit/000001.jsonl
        diff -r bank/auth/audit new/auth/audit",
    );
}

#[test]
fn a_killed_backup_or_restore_leaves_nothing_half_done() {
    let mut site = Site::new();
    site.ok("init bank --no-passphrase");
    let node = site.start("--data bank");
    site.ok(REGISTER);
    let height = site.height();
    node.stop();
    let backup = "backup --key keys/backup.key --data bank --to";
    let restore = "restore --from b --key keys/restore.key --data new";
    let path = |name: &str| site.dir.path().join(name);
    // A process blocks when it opens a named pipe. Chunks have the same names in every target.
    site.ok(&format!("{backup} other"));
    let chunk = "chunk=$(cd other; ls nodes/*/chunks/* | head -1)";
    site.shell(&format!("{chunk}; mkdir -p b/${{chunk%/*}}; mkfifo b/$chunk"));
    let process = RunningProcess::spawn(site.command(&format!("{backup} b")));
    wait("it has stored blocks", || path("b/blocks/00000000000000000000").exists());
    process.kill();
    site.fails(restore, "first run was interrupted");
    site.shell(&format!("{chunk}; rm b/$chunk"));
    site.ok(&format!("{backup} b"));

    site.shell(&format!("{chunk}; mv b/$chunk saved; mkfifo b/$chunk"));
    let process = RunningProcess::spawn(site.command(restore));
    wait("it has begun", || path(".new.kanjo-restore/watermark").exists());
    site.fails(restore, "another node or restore is using");
    process.kill();
    site.shell(&format!("test ! -e new; {chunk}; mv saved b/$chunk"));
    assert_eq!(site.ok(restore)["tip"]["height"], height);

    site.shell("test ! -e .new.kanjo-restore; rm -r new; ln -s bank .new.kanjo-restore");
    site.fails(restore, "is in the way");
    site.ok("verify --data bank");
}

/// The blocks of a backup, as a holder of the backup key can read and rewrite them.
struct Blocks(Vec<Record>);

impl Source for Blocks {
    fn next_height(&self) -> u64 {
        self.0.len() as u64
    }

    fn record(&self, height: u64) -> Result<Record, BackupError> {
        Ok(self.0[height as usize].clone())
    }
}

/// Replaces the segments of the backup in `dir` by authentic ones whose last block is changed.
fn forge_last_block(dir: &std::path::Path, key: &std::path::Path) {
    let key = std::fs::read_to_string(key).unwrap().parse::<Key>().unwrap().backup_key();
    let (target, mut blocks) = (Target::Directory(dir.to_owned()), Blocks(Vec::new()));
    let backup = Backup::open(&target, &key, None).unwrap();
    let keep = |record| {
        blocks.0.push(record);
        Ok::<_, BackupError>(true)
    };
    backup.read_blocks(0, keep).unwrap();
    let entry = &mut blocks.0.last_mut().unwrap().entry;
    let middle = entry.len() / 2;
    entry[middle] ^= 1;
    std::fs::remove_dir_all(dir.join("blocks")).unwrap();
    let mut writer = Writer::open(&target, &key, backup.ledger(), "forger", b"").unwrap();
    writer.write_blocks(&blocks, &mut |_| {}).unwrap();
}

#[test]
fn a_damaged_foreign_or_rolled_back_backup_is_refused_or_reported() {
    let mut site = Site::new();
    site.ok("init bank --no-passphrase");
    let backup = "backup --key keys/backup.key --to b --data";
    let node = site.start("--data bank");
    site.ok(REGISTER);
    let earlier = site.ok(&format!("{backup} bank"))["tip"]["height"].as_u64().unwrap();
    site.harness.pay(0, "1");
    node.stop();
    site.ok(&format!("{backup} bank"));
    let (restore, verify) = ("restore --key keys/restore.key --from", "verify --backup");
    let last = format!("blocks/{:020}", earlier + 1);
    for (damage, reason) in [
        (format!("truncate -s -1 {last}"), "is truncated"),
        (format!("cp blocks/{:020} {last}", 0), "is out of place"),
        (format!("rm {last}"), "lacks the blocks from height"),
    ] {
        site.shell(&format!("rm -rf bad new; cp -r b bad; cd bad; {damage}"));
        site.fails(&format!("{verify} bad --key keys/backup.key"), reason);
        site.fails(&format!("{restore} bad --data new"), reason);
        site.ok(&format!("{restore} bad --data new --height {earlier}"));
        // The manifest remembers the block that is gone.
        let confirm = format!("restore confirm --data new --original-height {earlier}");
        site.fails(&confirm, "lacks_blocks");
    }
    site.shell("rm -r bad new; cp -r b bad");
    forge_last_block(&site.dir.path().join("bad"), &site.dir.path().join("keys/backup.key"));
    site.fails(&format!("{verify} bad --key keys/backup.key"), r#""ok":false"#);
    site.fails(&format!("{restore} bad --data new"), "verification_failed");
    site.ok(&format!("{restore} bad --data new --height {earlier}"));

    let is_older = |to: &str| {
        let restored = site.ok(&format!("{restore} b --data {to}"));
        restored["nodes"][0]["files_older_than_tip"].as_bool().unwrap()
    };
    assert!(!is_older("whole"));
    site.shell("rm $(ls b/nodes/*/manifests/* | tail -1)");
    assert!(is_older("rolled-back"));

    site.ok("backup keygen other");
    site.fails("restore --from b --key other/restore.key --data none", "wrong_key");
    let foreign = site.ok("init foreign --no-passphrase")["chain"].as_str().unwrap().to_owned();
    site.fails(&format!("{backup} foreign"), "wrong_chain");
    site.fails(&format!("{restore} b --data none --expect-chain {foreign}"), "wrong_chain");
}

#[test]
fn a_node_reports_a_failing_backup_and_its_recovery() {
    let mut site = Site::new();
    site.ok("init bank --no-passphrase");
    site.shell("touch b");
    let node =
        site.start("--data bank --backup-to b --backup-key keys/backup.key --backup-interval 1s");
    let key = std::fs::read_to_string(site.dir.path().join("bank/auth/admin.key")).unwrap();
    let status = || {
        let mut curl = Command::new("curl");
        curl.args(["-sf", "--noproxy", "*", "--oauth2-bearer", key.trim()]);
        curl.arg(format!("{}/v1/admin/backup", site.harness.apis[0]));
        serde_json::from_slice::<Value>(&curl.output().unwrap().stdout).unwrap()
    };
    wait("it fails", || status()["error"].is_string());
    let failed = status();
    assert!(failed["height"].is_null() && failed["succeeded_ms"].is_null(), "{failed}");
    site.ok(REGISTER);
    site.shell("rm b");
    let height = site.height();
    wait("it recovers", || status()["height"] == height && status()["error"].is_null());
    let working = status();
    assert!(working["succeeded_ms"].is_u64() && working["failures"].as_u64() > Some(0));
    node.stop();
}

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn a_whole_site_is_rebuilt_from_its_continuous_backup() {
    let mut site = Site::new();
    site.ok("cluster init c --no-passphrase --executor a --executor b --witness w");
    let mut members = site.start_members("c", "");
    site.ok("cluster found --data c/a");
    site.wait_ready();
    site.ok(REGISTER);
    site.shell("mkdir early; cp -r c/a/genesis.json c/a/log early");
    (0..3).for_each(|_| site.harness.pay(0, "1"));
    let height = site.height();
    site.wait_backed_up("b", height, 3);
    site.ok("verify --data c/b");
    members.iter_mut().for_each(kill);
    // A member's log without its certificates, and with certificates that are ahead of it.
    site.fails("verify --data early", "cannot be verified without it");
    site.shell("cp -r c/a/certificates c/a/genesis-log early; rm -r c");
    site.fails("verify --data early", r#""incomplete":true"#);

    site.fails("restore --from b --key keys/restore.key --data one", "choose one node");
    site.ok("restore --from b --key keys/restore.key --site new");
    // Without its mark, a restored member is still held back although its sentinel is blank.
    site.shell("rm -r new/b/watermark");
    let mut members = site.start_members("new", "");
    site.release("new");
    site.harness.pay(0, "1");
    assert_eq!(site.harness.balance(0), "4000000");

    // One member is restored beside intact ones, and needs no operator.
    wait("w votes", || site.harness.status(2)["recovery"].is_null());
    kill(&mut members[1]);
    site.shell("rm -r new/b");
    site.ok(&format!(
        "restore --from b --key keys/restore.key --data new/b --member b --height {height}"
    ));
    members[1].start(Component::Sentinel).unwrap();
    members[1].start(Component::Node).unwrap();
    members[1].wait_ready().unwrap();
    site.wait_ready();
    site.harness.pay(1, "1");
    assert_eq!(site.harness.balance(1), "5000000");
    site.wait_backed_up("b", site.height(), 3);
    site.ok("verify --backup b --key keys/restore.key");

    // The old target refuses a site that went back, even before its first payment.
    members.iter_mut().for_each(kill);
    site.ok(&format!(
        "restore --from b --key keys/restore.key --site back --height {}",
        height - 2
    ));
    let _members = site.start_members("back", "");
    site.release("back");
    site.fails("backup --data back/a --to b --key keys/backup.key", "diverged");
}

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn a_site_is_rebuilt_with_the_members_that_its_ledger_names() {
    let mut site = Site::new();
    site.ok("cluster init c --no-passphrase --executor a --executor b --executor c");
    let start = |site: &Site, dir: &str| {
        RunningProcess::start(site.command(&format!("node --stop-with-stdin --data {dir}")))
    };
    let wait_voting = |site: &Site, names: [&str; 3]| {
        for (at, name) in names.into_iter().enumerate() {
            site.harness.wait_for_status(at, name, "voting");
            wait("it is ready", || {
                let status = site.harness.status(at);
                status["not_ready"].is_null() && status["recovery"].is_null()
            });
        }
    };
    let [a, b, mut c] = ["c/a", "c/b", "c/c"].map(|dir| start(&site, dir));
    let apis = [&a, &b, &c].map(|node| node.announcement["api"].as_str().unwrap().to_owned());
    site.harness.apis = apis.into();
    site.ok("cluster found --data c/a");
    wait_voting(&site, ["a", "b", "c"]);
    site.ok(REGISTER);
    let backup = |dir: &str| site.ok(&format!("backup --to b --key keys/backup.key --data {dir}"));
    let [_, earlier, _] = ["c/c", "c/a", "c/b"].map(|dir| backup(dir)["tip"]["height"].clone());
    site.ok("node rotate-keys --data c/c --name c2");
    c.wait_for_exit();
    let c = start(&site, "c/c");
    wait_voting(&site, ["a", "b", "c2"]);
    site.harness.pay(0, "1");
    [a, b, c].into_iter().for_each(RunningProcess::stop);
    backup("c/a");
    let verify = "verify --backup b --key keys/backup.key";
    assert_eq!(site.ok(verify)["missing_members"], json!(["c2"]));
    let restore = "restore --from b --key keys/restore.key";
    assert_eq!(site.ok(&format!("{restore} --site part"))["missing_members"], json!(["c2"]));

    // Member b has the backup key, and uses it to pose as c2.
    site.shell(
        r#"cp -a c/b fake; sed -i 's/"b"/"c2"/' fake/member.json
        printf 'kanjo-link-key-1 %064d\n' 7 > fake/transport.key"#,
    );
    backup("fake");
    site.fails(&format!("{restore} --site new"), "lacks that member's key");
    site.fails(&format!("{restore} --data new --member c2"), "lacks that member's key");
    backup("c/c");
    site.shell("rm -r c fake part");

    let names = |options: &str| {
        let restored = site.ok(&format!("{restore} {options}"));
        assert_eq!(restored["missing_members"], json!([]));
        restored["nodes"].as_array().unwrap().iter().map(|it| it["name"].clone()).collect::<Value>()
    };
    assert_eq!(names(&format!("--site old --height {earlier}")), json!(["a", "b", "c"]));
    assert_eq!(site.ok(&format!("{restore} --data one --member c"))["nodes"][0]["member"], false);
    assert_eq!(names("--site new"), json!(["a", "b", "c2"]));
    let nodes = ["new/a", "new/b", "new/c2"].map(|dir| start(&site, dir));
    for at in 0..3 {
        wait("it is held back", || site.harness.status(at)["recovery"]["state"] == "recovering");
    }
    site.ok("cluster recover --data new/a --accept-data-loss");
    site.ok("cluster recover --data new/c2 --accept-data-loss");
    wait_voting(&site, ["a", "b", "c2"]);
    site.harness.pay(2, "1");
    assert_eq!(site.harness.balance(2), "2000000");
    nodes.into_iter().for_each(RunningProcess::stop);
}

/// Starts an S3 server with the bucket `backups`, and gives the site its credentials.
fn start_s3(site: &mut Site) -> kanjo_cli_kit::process::Process {
    site.shell(
        r#"mkdir weed; echo '{"identities": [{"name": "k", "actions": ["Admin", "Read", "Write", "List"],
            "credentials": [{"accessKey": "kanjo", "secretKey": "secret"}]}]}' > s3.json"#,
    );
    let mut weed = Command::new("weed");
    weed.current_dir(&site.dir).args([
        "server",
        "-dir=weed",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
    ]);
    weed.args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=16"]);
    let port = free_port();
    weed.args([format!("-s3.port={port}"), format!("-s3.port.grpc={}", free_port())]);
    for part in ["master", "volume", "filer"] {
        weed.args(["port", "port.grpc"].map(|kind| format!("-{part}.{kind}={}", free_port())));
    }
    let log = site.dir.path().join("weed.log");
    let weed = kanjo_cli_kit::process::Process::spawn("SeaweedFS", weed, Some(&log)).unwrap();
    let endpoint = format!("http://127.0.0.1:{port}");
    wait("the bucket is created", || {
        let mut curl = Command::new("curl");
        curl.args(["-sf", "--noproxy", "*", "-XPUT", "-u", "kanjo:secret"]);
        curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", &format!("{endpoint}/backups")]);
        curl.output().unwrap().status.success()
    });
    site.env = vec![
        ("AWS_ENDPOINT", endpoint),
        ("AWS_ALLOW_HTTP", "true".to_owned()),
        ("AWS_ACCESS_KEY_ID", "kanjo".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", "secret".to_owned()),
    ];
    weed
}

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn old_blocks_move_to_a_real_s3_server_and_stay_provable() {
    let mut site = Site::new();
    let mut weed = start_s3(&mut site);
    site.ok("init bank --no-passphrase");
    let options = "--data bank --flush-interval-s 1 --keep 1s --archive s3://backups/log";
    let node = site.start(options);
    site.ok(REGISTER);
    let paid = site.ok("pay operator alice 1 --token VSM");
    let id = kanjo_harness::find(&paid, "id").and_then(Value::as_str).unwrap();
    let prove = |out: &str| format!("proof tx {id} --out {out}");
    let first_segment = site.dir.path().join(format!("bank/log/{:020}.seg", 0));
    assert!(first_segment.exists());
    wait("the first segment has left the disk", || {
        site.harness.pay(0, "1");
        !first_segment.exists()
    });
    node.stop();
    site.ok("verify --data bank");
    let node = site.start(options);
    site.ok(&prove("old.proof"));
    site.ok("proof check old.proof --genesis bank/genesis.json");
    node.stop();

    weed.kill();
    let node = site.start(options);
    site.ok("wallet show alice");
    site.ok("pay operator alice 1 --token VSM");
    site.fails(&prove("none.proof"), "archive");
    node.stop();
}

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn a_node_backs_up_continuously_to_a_real_s3_server() {
    let mut site = Site::new();
    let mut weed = start_s3(&mut site);
    let target = "s3://backups/bank";
    site.ok("init bank --no-passphrase");
    let options = format!("--backup-to {target} --backup-key keys/backup.key --backup-interval 1s");
    let node = site.start(&format!("--data bank {options}"));
    site.ok(REGISTER);
    site.wait_backed_up(target, site.height(), 1);
    let (api, height) = (&site.harness.apis[0], site.height());
    let key = std::fs::read_to_string(site.dir.path().join("bank/auth/operator.key")).unwrap();
    let curl = format!("curl -s --oauth2-bearer {} {api}/metrics", key.trim());
    let metric = format!("{curl} | grep -qx 'kanjo_backup_height {height}'");
    wait("the metric follows", || {
        Command::new("sh").args(["-c", &metric]).status().unwrap().success()
    });
    for _ in 0..3 {
        site.harness.pay(0, "1");
        // A second writer.
        site.ok(&format!("backup --data bank --to {target} --key keys/backup.key"));
    }
    site.harness.pay(0, "1");
    let height = site.height();
    node.stop();
    site.ok(&format!("verify --backup {target} --key keys/restore.key"));
    let restored = site.ok(&format!("restore --from {target} --key keys/restore.key --data new"));
    assert_eq!(restored["tip"]["height"], height, "a stopping node backs up its last blocks");
    site.env.push(("AWS_SECRET_ACCESS_KEY", "wrong".to_owned()));
    site.fails(&format!("backup show --from {target} --key keys/backup.key"), "403");
    weed.kill();
}

const SHORT_WINDOWS: &str = "--no-passphrase --replay-window 10s --idempotency-window 1s";

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn a_backup_on_s3_keeps_its_retention_time_and_the_restored_node_starts_a_new_one() {
    let mut site = Site::new();
    let (mut weed, target) = (start_s3(&mut site), "s3://backups/bank");
    site.ok(&format!("init bank {SHORT_WINDOWS}"));
    let backup = format!("--backup-to {target} --backup-key keys/backup.key --backup-interval 1s");
    let node = site.start(&format!("--data bank {backup} --backup-keep 4s"));
    site.ok(REGISTER);
    site.wait_backed_up(target, site.height(), 1);
    // The second base is built from the first.
    let first = site.wait_expired(target, site.wait_expired(target, site.height()));
    let (height, balance) = (site.height(), site.harness.balance(0));
    node.stop();
    assert!(
        site.ok(&format!("verify --backup {target} --key keys/restore.key"))["snapshot"]
            .is_object()
    );
    let restore = format!("restore --from {target} --key keys/restore.key --data new");
    for early in [1, first + 1] {
        site.fails(&format!("{restore} --height {early}"), "backup_expired");
    }
    site.ok(&restore);
    weed.kill();
    site.ok(&format!("restore confirm --data new --original-height {height}"));
    let node = site.start("--data new");
    assert_eq!(site.harness.balance(0), balance);
    site.harness.pay(0, "1");
    node.stop();
    site.fails("backup --data new --to next --key keys/backup.key", "--keep");
    site.ok("backup --data new --to next --key keys/backup.key --keep 1d");
    site.ok("restore --from next --key keys/restore.key --data newer");
}

#[test]
#[ignore = "slow: cargo xtask e2e recovery"]
fn a_sharded_site_survives_the_loss_of_its_snapshots_its_old_blocks_and_its_disks() {
    let mut site = Site::new();
    site.ok(&format!(
        "cluster init c {SHORT_WINDOWS} --executor a --executor b --witness w --copies 2"
    ));
    let options = "--snapshot-interval 10 --flush-interval-s 2";
    let mut members = site.start_members("c", options);
    site.ok("cluster found --data c/a");
    site.wait_ready();
    site.ok(REGISTER);
    site.wait_backed_up("b", site.height(), 3);
    wait("the logs are sharded", || {
        site.try_pay();
        members.iter().all(|it| !it.dir.join(format!("log/{:020}.seg", 0)).exists())
    });
    // Without any snapshot, the members still have each other's blocks.
    members.iter_mut().for_each(kill);
    site.shell("rm -r c/?/snapshots");
    let mut members = site.start_members("c", options);
    site.wait_ready();

    // Without the old blocks, a new backup starts from a snapshot, and the old one has them.
    members.iter_mut().for_each(kill);
    site.shell("rm c/?/history/*.blk; mv b old");
    let options = &format!("{options} --backup-keep 4s");
    let mut members = site.start_members("c", options);
    site.wait_ready();
    site.harness.pay(0, "1");
    site.wait_backed_up("b", site.height(), 3);
    site.fails("block show 1", "block_lost");
    site.ok("restore blocks --from old --key keys/backup.key --data c/b");
    wait("the blocks are back", || {
        site.try_pay();
        !site.dir.path().join("c/b/restored-blocks").exists()
    });
    site.wait_expired("b", site.height());
    site.ok("block show 1");
    site.harness.pay(0, "1");
    let balance = site.harness.balance(0);
    site.wait_backed_up("b", site.height(), 3);
    members.iter_mut().for_each(kill);
    site.ok("restore --from b --key keys/restore.key --site new");
    site.shell("rm -r b");
    let _members = site.start_members("new", options);
    site.release("new");
    assert_eq!(site.harness.balance(1), balance);
    site.harness.pay(1, "1");
    wait("expired blocks do not count as lost", || {
        let history = &site.harness.status(0)["history"];
        history["copies_min"].as_u64() >= Some(2) && history["lost"] == json!([])
    });
    site.wait_backed_up("b", site.height(), 3);
    site.ok("verify --backup b --key keys/restore.key");
}
