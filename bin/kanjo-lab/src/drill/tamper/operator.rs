//! The checks an operator would run on a stopped node's files: `kanjo verify`, then starting the
//! node and querying it.
//!
//! The node runs as a child process, so the drill survives any crash that a modified byte causes.

use super::world::SEGMENT_BYTES;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::process::{Process, node_command};
use kanjo_client::{Client, ClientError, Limits, Page, Subject};
use kanjo_node::audit::{self, Finding};
use kanjo_node::persist::data;
use kanjo_types::{Table, TokenId, TransactionId, UserId, WalletId};
use serde::Serialize;
use serde_json::{Value, json};
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// Timeout for a node to start or stop.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the index to be rebuilt.
const INDEX_TIMEOUT: Duration = Duration::from_secs(10);
/// Page size for history and listing queries.
const PAGE: usize = 20;

/// A query to a running node.
#[derive(Debug, Clone)]
pub enum Query {
    /// Height, header hash and row counts.
    Status,
    /// The roots of all tables at a height.
    Tables(u64),
    /// A block.
    Block(u64),
    /// A wallet's balances.
    Wallet(WalletId),
    /// A user and its wallets, served from the index.
    User(UserId),
    /// A wallet's earlier balances, served from the log.
    History(WalletId, TokenId),
    /// Rows related to a subject, served from the index.
    Records(Table, Subject),
    /// A transaction, located through the index and read from the log.
    Transaction(TransactionId),
}

/// A node's reply to a query.
#[derive(Debug, Clone, PartialEq)]
pub enum QueryReply {
    /// A successful response. "Not found" counts as one.
    Response(Value),
    /// An error, with its message.
    Failed(String),
}

/// The result of starting, querying and stopping a node.
#[derive(Debug, Default)]
pub struct NodeRun {
    /// The reason the node did not start, if it did not.
    pub start_error: Option<String>,
    /// The reply to each query.
    pub replies: Vec<QueryReply>,
    /// The first warning in the node's log.
    pub warning: Option<String>,
    /// The reason the node did not stop cleanly, if it did not.
    pub stop_error: Option<String>,
}

/// Returns the first error that `kanjo verify` finds in the files in `dir`.
pub fn verify(dir: &Path) -> Option<Finding> {
    let wrong = |record: &str, problem: String| {
        Some(Finding { height: None, position: None, record: record.to_owned(), problem })
    };
    let audited = catch_unwind(AssertUnwindSafe(|| audit::verify(dir, &mut |_| {})));
    match audited {
        Ok(Ok(report)) if report.ok => None,
        Ok(Ok(report)) => {
            report.first_error.or_else(|| wrong("ledger", "verification failed".to_owned()))
        }
        Ok(Err(error)) => wrong("files", error.to_string()),
        Err(_) => wrong("files", "the audit panicked on inconsistent data".to_owned()),
    }
}

/// Formats a finding as one line, without the temporary directory's path.
pub fn format_finding(finding: &Finding, dir: &Path) -> String {
    let height = finding.height.map_or_else(String::new, |height| format!("block {height}, "));
    let position = finding.position.map(|position| format!("transaction {position}, "));
    let location = height + &position.unwrap_or_default();
    strip_dir(dir, &format!("{location}{}: {}", finding.record, finding.problem))
}

/// Rewrites the paths in `text` to be relative to the data directory.
fn strip_dir(dir: &Path, text: &str) -> String {
    let dir = dir.display().to_string();
    text.replace(&format!("{dir}/"), "").replace(&dir, "the data directory")
}

/// Starts a node on `dir`, runs `queries` and stops it cleanly.
pub fn run_node(dir: &Path, queries: &[Query]) -> CliResult<NodeRun> {
    // The drill's directories are copies, which a node would refuse before it sees any tampering.
    data::mark_original(dir).map_err(|error| CliError::file(dir, error))?;
    kanjo_cli_operate::first_key::mark_development(dir)?;
    let log = dir.with_extension("log");
    // Only this run's messages count.
    File::create(&log).map_err(|error| CliError::file(&log, error))?;
    let mut command = node_command(Command::new(Binary::Kanjo.path()?), dir);
    command.args(["--listen", "127.0.0.1:0", "--verify-threads", "1"]);
    command.args(["--segment-bytes", &SEGMENT_BYTES.to_string()]);
    command.env("NO_COLOR", "1").env_remove("KANJO_LOG");
    let mut node = Process::spawn("the node", command, Some(&log))?;
    if node.wait_ready(PROCESS_TIMEOUT).is_err() {
        node.kill();
        let reason = strip_dir(dir, &start_failure_reason(node.announcement(), &log));
        return Ok(NodeRun { start_error: Some(reason), ..NodeRun::default() });
    }
    let limits = Limits { attempts: 1, read: INDEX_TIMEOUT, ..Limits::default() };
    let client = Client::with_limits(node.api()?, limits)?;
    let said = queries.iter().map(|query| query.run(&client, dir)).collect();
    // A stopping node waits briefly for open connections.
    drop(client);
    let stop_error = node.stop(PROCESS_TIMEOUT).err().map(|stop_error| {
        let last = last_message(&log).unwrap_or_default();
        strip_dir(dir, &format!("{}: {last}", stop_error.message))
    });
    let warned = first_warning(&log).map(|warning| strip_dir(dir, &warning));
    Ok(NodeRun { start_error: None, replies: said, warning: warned, stop_error })
}

fn start_failure_reason(output: &Value, log: &Path) -> String {
    let message = output.pointer("/error/message").and_then(Value::as_str);
    let message = message.map(str::to_owned).or_else(|| last_message(log));
    message.unwrap_or_else(|| "the node did not start and gave no reason".to_owned())
}

/// Returns the panic message from a node's log if there is one, otherwise its last line.
fn last_message(log: &Path) -> Option<String> {
    let text = std::fs::read_to_string(log).ok()?;
    let panic: Vec<&str> = text.lines().skip_while(|line| !line.contains("panicked")).collect();
    match panic.as_slice() {
        [_, message, ..] => Some(format!("the node panicked: {message}")),
        _ => text.lines().last().map(str::to_owned),
    }
}

fn first_warning(log: &Path) -> Option<String> {
    let text = std::fs::read_to_string(log).ok()?;
    // Every start of a debug build logs a warning, which must not count as a detection.
    let about_data = text.lines().filter(|line| !line.contains("debug_build"));
    let mut warnings = about_data.filter_map(|line| line.split_once(" WARN "));
    warnings.next().map(|(_, warning)| warning.trim().to_owned())
}

impl Query {
    fn run(&self, client: &Client, dir: &Path) -> QueryReply {
        let start = Instant::now();
        loop {
            match self.send(client) {
                Ok(answer) => return QueryReply::Response(answer),
                Err(error) if error.is_not_found() => {
                    return QueryReply::Response(json!({ "not_found": error.code() }));
                }
                Err(error)
                    if error.code() == Some("index_behind") && start.elapsed() < INDEX_TIMEOUT => {}
                Err(error) => return QueryReply::Failed(strip_dir(dir, &error.to_string())),
            }
        }
    }

    fn send(&self, client: &Client) -> Result<Value, ClientError> {
        let page = Page { before: None, limit: Some(PAGE) };
        match self {
            Self::Status => value(client.status().map(|mut status| {
                // The clock readings differ between any two requests.
                (status.clock.time_ms, status.clock.system_time_ms) = (0, 0);
                status
            })),
            Self::Tables(height) => value(client.tables(*height)),
            Self::Block(height) => value(client.block(*height)),
            Self::Wallet(wallet) => value(client.wallet(*wallet)),
            Self::User(user) => value(client.user(*user)),
            Self::History(wallet, token) => value(client.history(*wallet, *token, page)),
            Self::Records(table, of) => value(client.records(*table, *of, PAGE, None)),
            Self::Transaction(id) => value(client.transaction(*id)),
        }
    }
}

fn value<T: Serialize>(answer: Result<T, ClientError>) -> Result<Value, ClientError> {
    answer.map(|answer| serde_json::to_value(answer).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_name_no_temporary_directory() {
        let dir = Path::new("/tmp/x/copy-7");
        let finding = Finding {
            height: Some(3),
            position: None,
            record: "block".to_owned(),
            problem: "/tmp/x/copy-7/log/0.seg is damaged".to_owned(),
        };
        assert_eq!(format_finding(&finding, dir), "block 3, block: log/0.seg is damaged");
        assert_eq!(strip_dir(dir, "no ledger in /tmp/x/copy-7"), "no ledger in the data directory");
    }

    #[test]
    fn a_panic_is_reported_with_its_message() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = dir.path().join("log");
        std::fs::write(&log, "WARN a\nthread 'main' panicked at b.rs:1:\nc is wrong\nnote: d\n")
            .expect("written");
        assert_eq!(last_message(&log).as_deref(), Some("the node panicked: c is wrong"));
        std::fs::write(&log, "09:00Z  WARN a\n09:01Z  WARN b\n").expect("written");
        assert_eq!(start_failure_reason(&Value::Null, &log), "09:01Z  WARN b");
        assert_eq!(first_warning(&log).as_deref(), Some("a"));
        std::fs::write(&log, "09:00Z  WARN slow event=\"debug_build\"\n").expect("written");
        assert_eq!(first_warning(&log), None);
        let output = json!({ "error": { "message": "e" } });
        assert_eq!(start_failure_reason(&output, &log), "e");
    }
}
