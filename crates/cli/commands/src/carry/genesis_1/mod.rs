//! Reads a ledger of genesis version 1 through the JSON API of the build that wrote it.
//!
//! This build cannot decode such blocks. The old one is the reader, as in `pg_upgrade`.

mod rows;

use super::left_behind;
use super::source::{Recorded, Tip, Visitor};
use kanjo_api::journal::PaymentLabel;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::process::{Process, node_command};
use kanjo_client::{ApiKey, ClientAuth, Limits, ServiceClient};
use kanjo_runtime::files::{Readers, create_dirs};
use kanjo_types::{ChainId, Hash, TransactionId, UserId};
use rows::Upgrade;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

/// The time in which the old build must have rebuilt the state of its copy from the log.
const START_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

/// What an export needs of a node's status, in any build.
#[derive(Deserialize)]
pub(super) struct Status {
    pub ledger: String,
    pub chain: ChainId,
    pub height: u64,
    pub header_hash: Hash,
    pub transactions: u64,
}

impl From<kanjo_api::Status> for Status {
    fn from(status: kanjo_api::Status) -> Self {
        let kanjo_api::Status { ledger, chain, height, header_hash, transactions, .. } = status;
        Self { ledger, chain, height, header_hash, transactions }
    }
}

#[derive(Deserialize)]
struct BlockView {
    header: HeaderView,
    transactions: Vec<TransactionId>,
}

#[derive(Deserialize)]
struct HeaderView {
    transactions: usize,
}

#[derive(Deserialize)]
struct TransactionView {
    time_ms: u64,
    result: String,
    transaction: Value,
    rows: Vec<Value>,
    entries: Vec<EntryView>,
    #[serde(default)]
    withheld_operations: Vec<u32>,
}

#[derive(Deserialize)]
struct EntryView {
    posting: u32,
    label: Option<PaymentLabel>,
}

/// A node of the old build.
pub(super) struct OldNode {
    client: ServiceClient,
    genesis: Value,
    /// The node, if this command has started it. It stops when it is dropped.
    _process: Option<Process>,
}

fn unexpected(what: impl std::fmt::Display, error: impl std::fmt::Display) -> CliError {
    CliError::new("bad_response", format!("{what} is not as genesis version 1 has it: {error}"))
}

fn parse<T: DeserializeOwned>(what: impl std::fmt::Display, value: Value) -> CliResult<T> {
    serde_json::from_value(value).map_err(|error| unexpected(what, error))
}

fn check_version(genesis: &Value) -> CliResult {
    match genesis.get("version").and_then(Value::as_u64) {
        Some(1) => Ok(()),
        Some(version) if version >= kanjo_types::genesis::GENESIS_VERSION_FIRST.into() => {
            let error = format!("this ledger has genesis version {version}, not 1");
            Err(CliError::usage(error).hint("start its node, and export from that with --node"))
        }
        _ => Err(CliError::unsupported_format(
            "of the builds before release 0.1.0, only those with genesis version 1 can be exported",
        )),
    }
}

/// Copies what a standalone node needs to rebuild everything else. Its settings stay out, so that
/// the copy reaches no backup and no broker.
fn copy_ledger(data: &Path, copy: &Path) -> io::Result<()> {
    create_dirs(&copy.join("log"), Readers::Owner)?;
    let log = fs::read_dir(data.join("log"))?;
    let log =
        log.map(|it| Ok(Path::new("log").join(it?.file_name()))).collect::<io::Result<Vec<_>>>()?;
    let mut files = log.into_iter().chain(["genesis.json", "vote.key"].map(Into::into));
    files.try_for_each(|name| fs::copy(data.join(&name), copy.join(&name)).map(drop))
}

impl OldNode {
    pub(super) fn connect(client: ServiceClient) -> CliResult<Self> {
        let genesis = client.get_json("/v1/genesis")?;
        check_version(&genesis)?;
        Ok(Self { client, genesis, _process: None })
    }

    /// Starts `program` on a copy of the standalone node in `data`.
    pub(super) fn start(program: &Path, data: &Path, copy: &Path) -> CliResult<Self> {
        let path = data.join("genesis.json");
        let text = kanjo_cli_kit::files::read_text(&path, u32::MAX.into())?;
        check_version(&serde_json::from_str(&text).map_err(|error| CliError::file(&path, error))?)?;
        if data.join("member.json").exists() {
            let error = CliError::usage(format!("{} is a member of a cluster", data.display()));
            return Err(error.hint("run the cluster with the old build, and export with --node"));
        }
        copy_ledger(data, copy).map_err(|error| CliError::file(data, error))?;
        let old = || {
            let mut command = Command::new(program);
            command.env_clear().env("KANJO_HOME", copy.join("home"));
            command
        };
        // A copy must be told that it may run. Nobody sees it, so it forks no history.
        let confirm = ["restore", "confirm", "--accept-data-loss", "--data"];
        let output = old().args(confirm).arg(copy).output();
        let output = output.map_err(|error| CliError::file(program, error))?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr);
            let message = format!("{} cannot open the ledger: {}", program.display(), said.trim());
            return Err(CliError::new("child", message).hint("name the build that wrote it"));
        }
        let mut command = node_command(old(), copy);
        // With a clock that it does not trust, it makes no block, so no scheduled payment runs.
        command.args(["--listen", "127.0.0.1:0", "--downtime-max", "1s"]);
        let mut process = Process::spawn("the old build", command, Some(&copy.join("node.log")))?;
        process.wait_ready(START_TIMEOUT)?;
        let api_key = Some(ApiKey::read(&copy.join("auth/admin.key"))?);
        let auth = ClientAuth { api_key, ..ClientAuth::default() };
        let client = ServiceClient::new(process.api()?, Limits::default(), &auth)?;
        Ok(Self { _process: Some(process), ..Self::connect(client)? })
    }

    fn get<T: DeserializeOwned>(&self, path: &str) -> CliResult<T> {
        parse(path, self.client.get_json(path)?)
    }

    pub(super) fn status(&self) -> CliResult<Status> {
        self.get("/v1/status")
    }

    /// Reads the blocks from the genesis up to `tip`.
    pub(super) fn read(&self, tip: &Tip, visit: Visitor<'_>) -> CliResult {
        visit(rows::genesis(tip.chain, self.genesis.clone())?)?;
        let mut upgrade = Upgrade::new(self);
        for height in 1..=tip.height {
            let block: BlockView = self.get(&format!("/v1/blocks/{height}"))?;
            if block.transactions.len() != block.header.transactions {
                return Err(hidden());
            }
            for id in block.transactions {
                self.recorded(&mut upgrade, height, id)?.map_or(Ok(()), &mut *visit)?;
            }
        }
        Ok(())
    }

    /// Returns a transaction, unless it has failed.
    fn recorded(
        &self,
        upgrade: &mut Upgrade<'_>,
        height: u64,
        id: TransactionId,
    ) -> CliResult<Option<Recorded>> {
        let view: TransactionView = self.get(&format!("/v1/transactions/{id}"))?;
        if !view.withheld_operations.is_empty() {
            return Err(hidden());
        }
        if view.result != "ok" {
            return Ok(None);
        }
        let author = view.transaction.pointer("/body/author").cloned().unwrap_or_default();
        let author: UserId = parse(id, author)?;
        let all = rows::with_tables(view.rows);
        let postings = match view.entries.is_empty() {
            true => Vec::new(),
            false => self.postings(id, &all)?,
        };
        let standing = all.iter().filter(|(table, _)| left_behind::TABLES.contains(table));
        let (standing, rows) = (standing.cloned().collect(), upgrade.rows(all, view.time_ms)?);
        let labels = view.entries.into_iter().filter_map(|it| Some((it.posting, it.label?)));
        let (time_ms, labels) = (view.time_ms, labels.collect());
        Ok(Some(Recorded { id, height, time_ms, author, rows, standing, postings, labels }))
    }

    /// Returns the postings of a transaction that wrote `rows`.
    fn postings(
        &self,
        id: TransactionId,
        rows: &[left_behind::Row],
    ) -> CliResult<Vec<kanjo_types::journal::Posting>> {
        #[derive(Deserialize)]
        struct Evidence {
            postings: Vec<Value>,
        }
        let Evidence { postings } =
            self.get(&format!("/v1/transactions/{id}/reversal-evidence"))?;
        postings.into_iter().map(|it| rows::posting(it, rows)).collect()
    }
}

fn hidden() -> CliError {
    CliError::new("forbidden", "the credential may not read the whole ledger")
}
