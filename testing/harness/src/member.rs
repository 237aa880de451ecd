//! A cluster member that a test starts and stops itself.

use crate::{Harness, RunningProcess, binaries};
use kanjo_cli_devnet::launch::{Component, Member};
use kanjo_testing::free_port;
use std::path::{Path, PathBuf};

/// A member whose node can be stopped, killed and restarted while its sentinel keeps running.
pub struct TestMember(Member);

impl TestMember {
    /// Opens the member in `dir`, without starting it.
    pub fn open(dir: &Path) -> Self {
        Self(Member::open(dir, &binaries()).expect("a member's directory"))
    }

    /// Creates the directory and keys of a node that joins through node `contact`, without starting
    /// it. Its address is appended to `harness.apis`.
    pub fn join(harness: &mut Harness, name: &str, contact: usize, extra_args: &[&str]) -> Self {
        let dir = harness.dir.join(name);
        let data = dir.display().to_string();
        let api = format!("http://127.0.0.1:{}", free_port());
        let address = format!("127.0.0.1:{}", free_port());
        let join = ["node", "join", "--name", name, "--contact", &harness.apis[contact]];
        let location = ["--address", &address, "--api", &api, "--data", &data];
        harness.run(&[&join, &location, extra_args].concat());
        harness.apis.push(api);
        Self::open(&dir)
    }

    /// Returns the member's directory.
    pub fn dir(&self) -> &Path {
        &self.0.dir
    }

    /// Has the governors admit the member, through the node or gateway at `api`.
    pub fn admit(&self, harness: &Harness, api: &str) {
        let certificate = self.dir().join("certificate.json");
        harness.cli_at(api, &["cluster", "add", &certificate.display().to_string()]);
    }

    /// Starts the node, and its sentinel unless it runs, and waits until the node listens.
    pub fn start(&mut self) {
        if self.0.sentinel.is_none() {
            self.0.start(Component::Sentinel).expect("the sentinel starts");
        }
        self.0.start(Component::Node).and_then(|()| self.0.wait_ready()).expect("the node starts");
    }

    /// Works like [`Self::start`], with `kanjo` as the node's binary from now on.
    pub fn start_with(&mut self, kanjo: &Path) {
        kanjo.clone_into(&mut self.0.binaries.kanjo);
        self.start();
    }

    /// Hands over the node's process, to stop it or wait for its exit.
    pub fn take_node(&mut self) -> RunningProcess {
        self.0.node.take().expect("the node was started").into()
    }

    /// Stops the node and the sentinel cleanly.
    pub fn stop(self) {
        let processes = self.0.node.into_iter().chain(self.0.sentinel);
        processes.for_each(|process| RunningProcess::from(process).stop());
    }

    /// Returns the path of the node's log.
    pub fn log(&self) -> PathBuf {
        self.0.log(Component::Node)
    }

    /// Returns the node's log.
    pub fn read_log(&self) -> String {
        std::fs::read_to_string(self.log()).expect("a log")
    }

    /// Returns whether the node's log contains `text`.
    pub fn log_contains(&self, text: &str) -> bool {
        self.read_log().contains(text)
    }
}
