//! A production ledger with its manager on one machine.

use super::App;
use super::set_up::{DOLLAR, command, serve};
use kanjo_apps::output;
use kanjo_harness::RunningProcess;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The one machine of `docs/operating/node.md`, with dollars and two officers.
pub(super) struct Machine {
    pub dir: TempDir,
    pub node: RunningProcess,
    pub app: App,
}

pub(super) fn run(dir: &TempDir, args: &str) -> Value {
    let mut command = command(dir.path(), args);
    serde_json::from_str(&output(command.env("KANJO_PASSPHRASE", "a long passphrase"))).unwrap()
}

impl Machine {
    pub(super) fn start(token_options: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let settings = "data = 'bank'\nlisten = '127.0.0.1:0'\nwallets = '127.0.0.1:0'\n\
            backup-key = 'keys/backup.key'\n";
        std::fs::write(dir.path().join("kanjo.toml"), settings).unwrap();
        let it = Self::serve(dir, "--backup-to backup --init Bank");
        it.operate(&format!("{DOLLAR} {token_options}"));
        for officer in ["ann", "ben"] {
            it.operate(&format!("key new {officer}"));
            it.operate(&format!("user create {officer} --key {officer} --sponsor operator"));
        }
        it.app.post("customers", "", json!({ "external_id": "alice", "payee_name": "Alice" })).ok();
        it
    }

    pub(super) fn serve(dir: TempDir, options: &str) -> Self {
        let mut start = command(dir.path(), &format!("node --config kanjo.toml {options}"));
        start.env("KANJO_PASSPHRASE", "a long passphrase");
        let (node, app) = serve(dir.path(), start);
        Self { dir, node, app }
    }

    pub(super) fn operate(&self, args: &str) -> Value {
        run(&self.dir, &format!("{args} --node {}", self.node.process.api().unwrap()))
    }

    pub(super) fn warnings(&self) -> Value {
        self.operate("status")["warnings"].take()
    }
}
