//! Opens the fixtures of each release with this build's binaries, as an operator would open a copy
//! of a ledger. `testing/fixtures/README.md` describes the files.
//!
//! # Invariants
//! - The committed files are only read. Everything runs in an unpacked copy.
#![forbid(unsafe_code)]
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a panic fails the test"
)]

use jiff::{SignedDuration, Timestamp};
use kanjo_auth::{AuthDir, LocalApi};
use kanjo_client::{Client, ClientAuth, ClientError, Limits, ServiceClient};
use kanjo_harness::{RunningProcess, TestMember, balance, program, wait};
use kanjo_types::stored::{Block, decode_block};
use serde_json::Value;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Returns the directory that holds one directory for each release.
pub fn fixtures_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures")
}

/// Returns the entries of a directory, sorted by name.
pub fn entries(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
    paths.sort();
    paths
}

/// Returns the last component of a path.
pub fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).expect("a name")
}

/// Returns the directory of each release.
pub fn releases() -> Vec<PathBuf> {
    let releases: Vec<_> = entries(&fixtures_dir()).into_iter().filter(|it| it.is_dir()).collect();
    assert!(!releases.is_empty(), "there are no fixtures");
    releases
}

/// Returns the path of a release's archive of `services` or `storage`.
pub fn supplement(release: &str, subject: &str) -> PathBuf {
    fixtures_dir().join(format!("{release}-{subject}.tar.xz"))
}

/// Runs a program and asserts that it succeeds.
pub fn run(command: &mut Command) {
    assert!(command.status().expect("the program starts").success(), "{command:?}");
}

/// Asserts that `found` has everything that is in `recorded`. A later build may add members to an
/// object, but may neither change nor remove one.
pub fn assert_contains(found: &Value, recorded: &Value, place: &str) {
    match (found, recorded) {
        (Value::Object(found), Value::Object(recorded)) => {
            for (name, recorded) in recorded {
                let found = found.get(name).unwrap_or_else(|| panic!("{place} lacks '{name}'"));
                assert_contains(found, recorded, &format!("{place}.{name}"));
            }
        }
        (Value::Array(found), Value::Array(recorded)) => {
            assert_eq!(found.len(), recorded.len(), "the length of {place}");
            for (index, (found, recorded)) in found.iter().zip(recorded).enumerate() {
                assert_contains(found, recorded, &format!("{place}[{index}]"));
            }
        }
        _ => assert_eq!(found, recorded, "{place} (left) differs from the recorded value (right)"),
    }
}

/// An unpacked copy of one release's fixtures.
pub struct Fixture {
    /// The version of the release.
    pub release: String,
    dir: tempfile::TempDir,
    environment: Vec<(String, String)>,
    /// How far the clock of every command is set back.
    clock_offset: SignedDuration,
}

impl Fixture {
    /// Unpacks each release in turn.
    pub fn all() -> impl Iterator<Item = Self> {
        releases().into_iter().map(|source| {
            let fixture = Self::unpack(name_of(&source), &[source.join("data.tar.xz")]);
            std::os::unix::fs::symlink(source.join("proofs"), fixture.path("proofs"))
                .expect("a link");
            fixture
        })
    }

    /// Unpacks a further archive of each release in turn: `services` or `storage`.
    pub fn all_of(subject: &str) -> impl Iterator<Item = Self> {
        releases().into_iter().map(move |source| {
            let release = name_of(&source);
            Self::unpack(release, &[supplement(release, subject)])
        })
    }

    /// Unpacks the data, proofs and answers of a build with genesis version 1.
    pub fn of_earlier_build() -> Self {
        let archives = ["earlier-build.tar.xz", "earlier-proofs.tar.xz", "earlier-answers.tar.xz"];
        Self::unpack("earlier build", &archives.map(|name| fixtures_dir().join(name)))
    }

    fn unpack(release: &str, archives: &[PathBuf]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        for archive in archives {
            let mut tar = Command::new("tar");
            tar.args(["--extract", "--no-same-owner", "--preserve-permissions", "--file"]);
            run(tar.arg(archive).current_dir(&dir));
        }
        let release = release.to_owned();
        Self { release, dir, environment: Vec::new(), clock_offset: SignedDuration::ZERO }
    }

    /// Sets an environment variable for all later commands.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Sets the clock of all later commands back to a minute after the release wrote the fixture.
    /// It needs libfaketime.
    pub fn return_to_its_day(&mut self) {
        let written = self.records("recorded/time")[0].as_i64().expect("a time in seconds");
        let offset_s = Timestamp::now().as_second() - (written + 60);
        let library =
            kanjo_testing::faketime::library().expect("`cargo xtask tools` installs faketime");
        self.set_env("LD_PRELOAD", &library);
        self.set_env("FAKETIME", &format!("-{offset_s}"));
        self.set_env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        self.clock_offset = SignedDuration::from_secs(offset_s);
    }

    /// Returns the time that commands see, as `--confirm-clock` takes it.
    pub fn now(&self) -> String {
        (Timestamp::now() - self.clock_offset).strftime("%FT%TZ").to_string()
    }

    /// Returns the absolute path of a file in the copy.
    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Reads a file with one JSON value on each line.
    pub fn records(&self, name: &str) -> Vec<Value> {
        let text = fs::read_to_string(self.path(name)).expect("a file of records");
        let records: Vec<_> =
            text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        assert!(!records.is_empty(), "{name} is empty");
        records
    }

    /// Returns the names of the clusters, or of the standalone ledgers.
    pub fn ledgers(&self, clusters: bool) -> Vec<String> {
        let all = entries(&self.path("ledgers"));
        let wanted = all.iter().filter(|dir| (entries(dir).len() > 1) == clusters);
        let names: Vec<_> = wanted.map(|dir| name_of(dir).to_owned()).collect();
        assert!(!names.is_empty(), "{} lacks a kind of ledger", self.release);
        names
    }

    /// Returns the data directories of a ledger's nodes. The first has the full history.
    pub fn nodes(&self, ledger: &str) -> Vec<PathBuf> {
        entries(&self.path("ledgers").join(ledger))
    }

    /// Returns a command that runs `kanjo` in the copy.
    pub fn command(&self, words: &str) -> Command {
        let mut command = Command::new(program());
        command.current_dir(&self.dir).envs(self.environment.iter().cloned());
        command.args(["--json", "--home", "home", "--passphrase-file", "passphrase"]);
        command.args(words.split_whitespace());
        command
    }

    /// Runs a command, and returns its output as the value or as the error.
    pub fn output_of(&self, command: &mut Command) -> Result<Value, String> {
        let output = command.stdin(Stdio::null()).output().expect("kanjo starts");
        let json = serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success());
        json.ok_or_else(|| {
            let text = [output.stdout, output.stderr].concat();
            format!("{}: {command:?}: {}", self.release, String::from_utf8_lossy(&text))
        })
    }

    /// Runs `kanjo` in the copy, and returns its output as the value or as the error.
    pub fn try_cli(&self, words: &str) -> Result<Value, String> {
        self.output_of(&mut self.command(words))
    }

    /// Runs `kanjo` in the copy, asserts that it succeeds and returns its output.
    pub fn cli(&self, words: &str) -> Value {
        self.try_cli(words).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Asserts that the commands in `recorded/NAME.jsonl` print what the release printed.
    pub fn assert_recorded_commands(&self, name: &str) {
        for record in self.records(&format!("recorded/{name}.jsonl")) {
            let words = record["command"].as_str().expect("a command");
            let place = format!("{}: kanjo {words}: output", self.release);
            assert_contains(&self.cli(words), &record["output"], &place);
        }
    }

    /// Asserts that a server answers the queries in `recorded/NAME.answers.jsonl` as the release's
    /// did.
    pub fn assert_recorded_answers(&self, name: &str, client: &ServiceClient) {
        for query in self.records(&format!("recorded/{name}.answers.jsonl")) {
            let path = query["path"].as_str().expect("a path");
            let place = format!("{} {name}: {path}", self.release);
            let mut answer = client.get_json(path);
            wait(&place, || {
                // The index may still be catching up.
                let is_temporary = answer.as_ref().is_err_and(ClientError::is_temporary);
                if is_temporary {
                    answer = client.get_json(path);
                }
                !is_temporary
            });
            let answer = answer.unwrap_or_else(|error| panic!("{place}: {error}"));
            assert_contains(&answer, &query["answer"], &place);
        }
    }

    /// Starts a server in the copy, and waits for its announcement.
    pub fn serve(&self, words: &str) -> RunningProcess {
        RunningProcess::start(self.command(&format!("{words} --stop-with-stdin")))
    }

    /// Confirms that the copy of a standalone ledger replaces the original, and starts its node.
    pub fn start_node(&self, ledger: &str, options: &str) -> RunningProcess {
        let (data, height) =
            (format!("ledgers/{ledger}/node"), &self.ledger_facts(ledger)["height"]);
        self.cli(&format!("restore confirm --data {data} --original-height {height}"));
        self.serve(&format!("node --data {data} --listen 127.0.0.1:0 {options}"))
    }

    /// Starts the nodes of a ledger. A standalone node makes no blocks yet, because it does not
    /// believe that so much time has passed.
    pub fn start<'a>(&'a self, ledger: &'a str) -> RunningLedger<'a> {
        let nodes = self.nodes(ledger);
        let (mut standalone, mut members, mut lock) = (None, Vec::new(), None);
        if nodes.len() == 1 {
            standalone = Some(self.start_node(ledger, ""));
        } else {
            lock = Some(lock_cluster_addresses());
            members.extend(nodes.iter().map(|node| TestMember::open(node)));
            members.iter_mut().for_each(TestMember::start);
            // Every member notices that it is a copy, and waits until a majority is released.
            let recover = |node: &PathBuf| {
                format!("cluster recover --data {} --accept-data-loss", node.display())
            };
            let (majority, others) = nodes.split_at(nodes.len() / 2 + 1);
            majority.iter().for_each(|node| drop(self.cli(&recover(node))));
            // Another member must be released too if it alone has the newest entry. Otherwise it
            // recovers by itself, and may refuse the request.
            for node in others {
                self.command(&recover(node)).output().expect("it runs");
            }
        }
        let doubts_clock = standalone.is_some();
        let running =
            RunningLedger { fixture: self, name: ledger, standalone, doubts_clock, members, lock };
        for node in nodes.iter().filter(|_| running.standalone.is_none()) {
            let client = admin_client(node);
            let mut reason = None;
            wait("every member is ready", || {
                let latest = client.get("/health/ready").err().map(|error| error.to_string());
                if let Some(new) = latest.as_ref().filter(|_| latest != reason) {
                    eprintln!("{} is not ready: {new}", node.display());
                }
                reason = latest;
                reason.is_none()
            });
        }
        running
    }

    /// Returns what the release's own `kanjo verify` reported about a ledger's first node.
    pub fn ledger_facts(&self, ledger: &str) -> Value {
        self.records(&format!("recorded/{ledger}.verify.json")).remove(0)
    }
}

/// Waits until no other test runs a fixture's cluster, whose addresses are fixed by its ledger.
pub fn lock_cluster_addresses() -> File {
    // Every user and every checkout on a machine can open this, and nothing else locks it.
    let file = File::open("/dev/full").expect("a file that all can read");
    file.lock().expect("a lock");
    file
}

/// Waits until no other test listens at an address that a fixture's files name, and takes it.
pub fn listen_when_free(address: &str) -> TcpListener {
    let mut listener = None;
    wait(&format!("{address} is free"), || {
        listener = TcpListener::bind(address).ok();
        listener.is_some()
    });
    listener.expect("a listener")
}

/// Returns a client with the administrator's credential of the node that runs in `data`.
pub fn admin_client(data: &Path) -> ServiceClient {
    let (url, auth) = connection(data);
    ServiceClient::new(&url, Limits::default(), &auth).expect("a client")
}

/// Returns the address of the node that runs in `data`, and its administrator's credential.
pub fn connection(data: &Path) -> (String, ClientAuth) {
    let dir = AuthDir::of(data);
    let local = LocalApi::read(&dir).expect("the node runs");
    let auth = local.auth(&dir.admin_key()).expect("an admin key");
    (local.url, auth)
}

/// The running nodes of one ledger of a [`Fixture`].
pub struct RunningLedger<'a> {
    fixture: &'a Fixture,
    name: &'a str,
    standalone: Option<RunningProcess>,
    doubts_clock: bool,
    members: Vec<TestMember>,
    lock: Option<File>,
}

impl RunningLedger<'_> {
    fn first_node(&self) -> PathBuf {
        self.fixture.nodes(self.name).remove(0)
    }

    /// Runs `kanjo` against the first node, with the API key that the release created.
    pub fn cli(&self, words: &str) -> Value {
        let (url, name) = (connection(&self.first_node()).0, self.name);
        self.fixture.cli(&format!("--node {url} --api-key-file keys/{name}.key {words}"))
    }

    /// Asserts that the first node answers the recorded queries as the release did.
    pub fn assert_recorded_answers(&self) {
        self.fixture.assert_recorded_answers(self.name, &admin_client(&self.first_node()));
    }

    /// Returns the blocks that the release wrote.
    pub fn blocks(&self) -> Vec<Block> {
        let (url, auth) = connection(&self.first_node());
        let client = Client::with_auth(&url, Limits::default(), &auth).expect("a client");
        let last = self.fixture.ledger_facts(self.name)["height"].as_u64().expect("a height");
        let mut blocks = Vec::new();
        while blocks.len() as u64 <= last {
            let batch = client.feed_blocks(blocks.len() as u64, 100).expect("blocks");
            assert!(!batch.blocks.is_empty(), "block {} is missing", blocks.len());
            let decode = |bytes: &Vec<u8>| decode_block(bytes, batch.chain).expect("a block");
            blocks.extend(batch.blocks.iter().map(decode));
        }
        blocks.retain(|block| block.header.height <= last);
        blocks
    }

    /// Lets a standalone node make blocks again after its long downtime.
    pub fn confirm_clock(&mut self) {
        if std::mem::take(&mut self.doubts_clock) {
            let (data, now) = (self.first_node(), self.fixture.now());
            self.fixture.cli(&format!("node confirm-clock --data {} {now}", data.display()));
        }
    }

    /// Moves the ledger to the present and makes a payment. Asserts that its proof is valid and
    /// extends the release's last header, and that every stopped node passes the audit.
    pub fn assert_continues(mut self) {
        let (fixture, name) = (self.fixture, self.name);
        self.confirm_clock();
        let held = || balance(&self.cli("wallet show alice")).parse::<u128>().expect("an amount");
        let before = held();
        let paid = self.cli("pay operator alice 1 --token VSM");
        assert!(held() > before, "{paid}");

        let facts = fixture.ledger_facts(name);
        let header = facts["header_hash"].as_str().expect("a hash");
        let trust = format!(
            "--genesis proofs/{name}/genesis.json --trusted-header {}:{header}",
            facts["height"]
        );
        let id = kanjo_harness::find(&paid, "id").and_then(Value::as_str).expect("an id");
        self.cli(&format!("proof tx {id} --out new.proof {trust}"));
        fixture.cli(&format!("proof check new.proof --expect tx:{id} {trust}"));
        if !self.members.is_empty() {
            assert_eq!(self.cli("cluster compare")["identical"], true);
        }
        self.stop();
        for node in fixture.nodes(name) {
            let report = fixture.cli(&format!("verify --data {}", node.display()));
            assert!(report["height"].as_u64() > facts["height"].as_u64(), "{report}");
        }
    }

    /// Stops the nodes cleanly.
    pub fn stop(self) {
        self.standalone.into_iter().for_each(RunningProcess::stop);
        self.members.into_iter().for_each(TestMember::stop);
        drop(self.lock);
    }
}
