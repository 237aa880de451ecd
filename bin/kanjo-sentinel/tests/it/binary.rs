//! End-to-end tests of the sentinel binary: init, run, kill, restart and restore from an old copy.

use crate::common::{certificate, chain, hash, vote};
use kanjo_integrity::{Refusal, RemoteSigner, RemoteSignerConfig, Signer, SignerError};
use kanjo_testing::copy_dir;
use kanjo_transport::keys::TransportKey;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

struct Fixture {
    home: TempDir,
    node: TransportKey,
    info: Value,
}

fn sentinel_command(arguments: &[&str]) -> Command {
    let mut command = Command::new(kanjo_testing::binaries::sentinel());
    command.args(arguments).stdin(Stdio::null()).env("KANJO_LOG", "info");
    command
}

fn text(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

fn key(value: &Value) -> [u8; 32] {
    hex::decode(value.as_str().unwrap()).unwrap().try_into().unwrap()
}

impl Fixture {
    fn new(more: &[&str]) -> Self {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("sentinel");
        let mut init = sentinel_command(&["init", "--json", "--dir"]);
        let output = init.arg(&dir).args(more).output().unwrap();
        assert!(output.status.success(), "{}", text(&output));
        let info = serde_json::from_slice(&output.stdout).unwrap();
        Self { home, node: TransportKey::generate().unwrap(), info }
    }

    fn dir(&self) -> PathBuf {
        self.home.path().join("sentinel")
    }

    fn socket(&self) -> PathBuf {
        self.home.path().join("run/sentinel.sock")
    }

    fn command(&self) -> Command {
        let mut run = sentinel_command(&["run", "--node-key", &hex::encode(self.node.public())]);
        run.arg("--dir").arg(self.dir()).arg("--socket").arg(self.socket());
        run
    }

    fn start(&self) -> Process {
        Process(self.command().stderr(Stdio::null()).spawn().unwrap())
    }

    fn connect(&self) -> RemoteSigner {
        RemoteSigner::connect(RemoteSignerConfig {
            socket: self.socket(),
            sentinel_key: key(&self.info["channel_key"]),
            node_key: self.node.clone(),
            chain: chain(),
            certificate: certificate(key(&self.info["vote_key"]), self.node.public()),
            tries: 20,
            retry_delay: Duration::from_millis(20),
            timeout: Duration::from_secs(10),
        })
        .unwrap()
    }

    fn status(&self) -> Value {
        let output =
            sentinel_command(&["status", "--json", "--dir"]).arg(self.dir()).output().unwrap();
        assert!(output.status.success(), "{}", text(&output));
        serde_json::from_slice(&output.stdout).unwrap()
    }
}

/// A child process that is killed on drop.
struct Process(Child);

impl Process {
    fn kill(mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }

    /// Sends SIGTERM and asserts a clean exit.
    fn stop(mut self) {
        let pid = self.0.id().to_string();
        assert!(Command::new("kill").args(["-TERM", &pid]).status().unwrap().success());
        let begun = Instant::now();
        let status = loop {
            if let Some(status) = self.0.try_wait().unwrap() {
                break status;
            }
            assert!(begun.elapsed() < Duration::from_secs(10), "the sentinel did not stop");
            std::thread::sleep(Duration::from_millis(10));
        };
        assert!(status.success(), "{status}");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn double_sign_protection_survives_a_kill() {
    let home = Fixture::new(&[]);
    let sentinel = home.start();
    let mut signer = home.connect();
    let first = signer.votes(0, &[vote(1, 1)]).unwrap();
    let status = home.status();
    assert_eq!((&status["running"], &status["highest_vote"]), (&true.into(), &1.into()));
    assert_eq!(status["node"]["name"], "one");
    sentinel.kill();

    let status = home.status();
    assert_eq!((&status["running"], &status["highest_vote"]), (&false.into(), &1.into()));
    let sentinel = home.start();
    // The same signer reconnects automatically.
    assert_eq!(signer.votes(0, &[vote(1, 1)]).unwrap(), first);
    let refused = signer.votes(0, &[vote(1, 2)]).unwrap_err();
    let SignerError::Refused(refusal) = refused else { panic!("{refused}") };
    assert_eq!(refusal, Refusal::ConflictingVote { height: 1, epoch: 0, header: hash(1) });
    signer.votes(0, &[vote(2, 2)]).unwrap();
    sentinel.stop();
    assert!(!home.socket().exists() && !home.dir().join("status.sock").exists());
    assert_eq!(home.status()["highest_vote"], 2);
}

#[test]
fn a_restored_old_copy_is_refused() {
    let elsewhere = tempfile::tempdir().unwrap();
    let attestor = elsewhere.path().to_str().unwrap();
    let home = Fixture::new(&["--attestor-dir", attestor]);
    let sentinel = home.start();
    let mut signer = home.connect();
    signer.votes(0, &[vote(1, 1)]).unwrap();
    let copy = home.home.path().join("copy");
    copy_dir(&home.dir(), &copy);
    signer.votes(0, &[vote(2, 2)]).unwrap();
    sentinel.kill();
    copy_dir(&copy, &home.dir());
    let output = home.command().output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output).contains("restored from an old copy"), "{}", text(&output));
}

#[test]
fn a_second_instance_and_bad_arguments_are_refused_and_help_has_examples() {
    let home = Fixture::new(&[]);
    let _sentinel = home.start();
    drop(home.connect());
    let output = home.command().output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output).contains("locked"), "{}", text(&output));
    let again = sentinel_command(&["init", "--dir"]).arg(home.dir()).output().unwrap();
    assert_eq!(again.status.code(), Some(1));
    assert!(text(&again).contains("never overwritten"), "{}", text(&again));
    let wrong = sentinel_command(&["run", "--dir", "x", "--socket", "y", "--node-key", "zz"]);
    let wrong = { wrong }.output().unwrap();
    assert_eq!(wrong.status.code(), Some(2));
    let missing = sentinel_command(&["status", "--dir", "/nonexistent"]).output().unwrap();
    assert!(text(&missing).contains("kanjo-sentinel init"), "{}", text(&missing));
    for arguments in
        [&["--help"][..], &["init", "--help"], &["run", "--help"], &["status", "--help"]]
    {
        let help = sentinel_command(arguments).output().unwrap();
        assert!(help.status.success() && text(&help).contains("Examples:"), "{}", text(&help));
    }
}

/// Damages both slots of a slot file.
fn damage(path: &Path) {
    let bytes: Vec<u8> = fs::read(path).unwrap().iter().map(|byte| byte ^ 1).collect();
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_damaged_counter_keeps_the_votes_and_a_damaged_guard_stops_the_running_node() {
    let home = Fixture::new(&[]);
    let sentinel = home.start();
    let mut signer = home.connect();
    signer.votes(0, &[vote(1, 1)]).unwrap();
    sentinel.kill();
    damage(&home.dir().join("attestor/counter"));
    let sentinel = home.start();
    let refused = signer.votes(0, &[vote(1, 2)]).unwrap_err();
    assert!(matches!(refused, SignerError::Refused(Refusal::ConflictingVote { .. })), "{refused}");
    assert!(!signer.has_forgotten_votes());

    sentinel.kill();
    damage(&home.dir().join("guard"));
    let _sentinel = home.start();
    let refused = signer.votes(0, &[vote(1, 2)]).unwrap_err();
    assert!(matches!(refused, SignerError::Refused(Refusal::Stopped(_))), "{refused}");
    assert!(signer.has_forgotten_votes());
}

#[test]
fn damaging_the_guard_does_not_get_around_a_separate_attestor() {
    let elsewhere = tempfile::tempdir().unwrap();
    let home = Fixture::new(&["--attestor-dir", elsewhere.path().to_str().unwrap()]);
    damage(&home.dir().join("guard"));
    let output = home.command().output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
}
