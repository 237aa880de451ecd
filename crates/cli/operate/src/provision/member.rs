//! The steps of provisioning that run with a member's binary.

use super::restore::{RestoreArgs, move_sentinel};
use super::secret_files;
use crate::attestor::AttestorChoice;
use crate::backup::{backup_error, read_key};
use crate::error::member_error;
use crate::measurement::own_measurement;
use crate::member::validate_name;
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::note;
use kanjo_cli_kit::quorum::allows;
use kanjo_cli_kit::say;
use kanjo_integrity::directory::{DirectoryError, offline_status};
use kanjo_node::backup::escrow_sentinel;
use kanjo_node::member::{self, Endpoints, MemberError, OperatorError, OperatorRequest};
use kanjo_types::membership::{MEMBER_TEXT_MAX, NodeCertificate};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub const GENESIS: &str = "genesis.json";
pub const RESTORE_HINT: &str =
    "restore the Secrets from your copy of the site, with 'provision pack'";
const BACKUP_KEY: &str = "backup.key";
const API_PORT: u16 = 8480;
const PEER_PORT: u16 = 8490;
/// How long a member's first start waits for the other founders.
const FOUNDING_TIMEOUT: Duration = Duration::from_secs(86_400);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Options of `kanjo provision member`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo provision member --data /data/node --sentinel-dir /keys/sentinel --host a.example\n\n\
    The member is an executor on the ports 8480 and 8490, named after the first label of its host.\n\
    Start it with 'kanjo node --data DIR --provisioned DIR'.")]
pub struct MemberArgs {
    /// Directory of the node.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Directory of the sentinel. A relative path starts at --data.
    #[arg(long, value_name = "DIR", default_value = "sentinel")]
    sentinel_dir: PathBuf,
    /// DNS name by which members and gateways reach the node.
    #[arg(long)]
    host: String,
    /// The node's --provisioned directory. If it has a genesis already, the name gets a random
    /// suffix, because a predecessor may have had it. If it has a backup.key, the sentinel's keys
    /// are encrypted to the restore key and left in --data, so that the node's backups have them.
    #[arg(long, value_name = "DIR")]
    provisioned: Option<PathBuf>,
    /// Write the report for 'kanjo provision kubernetes' to this file.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    restore: RestoreArgs,
}

/// The termination message of a member's init container, which the setup job reads.
#[derive(Serialize, Deserialize)]
pub struct MemberReport {
    pub certificate: NodeCertificate,
    pub has_ledger: bool,
}

/// Runs `kanjo provision member`.
pub fn run(args: &MemberArgs) -> CliResult {
    let mut name = args.host.split('.').next().unwrap_or_default().to_owned();
    let provisioned = |file| args.provisioned.as_ref().map(|dir| dir.join(file));
    let genesis = provisioned(GENESIS);
    let sentinel = args.data.join(&args.sentinel_dir);
    args.restore.run(&args.data, &format!("{}:{PEER_PORT}", args.host), genesis.as_ref())?;
    move_sentinel(&args.data, &sentinel)?;
    if genesis.is_some_and(|genesis| genesis.exists()) {
        let random = getrandom::u32().map_err(|error| CliError::new("randomness", error))?;
        name = format!("{name}-{:06x}", random >> 8);
    }
    let certificate = prepare(&args.data, &args.sentinel_dir, &name, &args.host)?;
    if let Some(key) = provisioned(BACKUP_KEY).filter(|key| key.exists()) {
        let key = read_key(&key)?.backup_key();
        escrow_sentinel(&args.data, &sentinel, &key).map_err(backup_error)?;
    }
    let report = MemberReport { certificate, has_ledger: args.data.join(GENESIS).exists() };
    if let Some(out) = &args.out {
        std::fs::write(out, json!(report).to_string()).map_err(|it| CliError::file(out, it))?;
    }
    print_json(&report.certificate);
    Ok(())
}

/// Returns the certificate of the member in `data`, after generating its keys if it has none.
pub fn prepare(data: &Path, sentinel: &Path, name: &str, host: &str) -> CliResult<NodeCertificate> {
    let address = format!("{host}:{PEER_PORT}");
    let api = format!("https://{host}:{API_PORT}");
    let listen = member::api_listen_address(&api).filter(|_| api.len() <= MEMBER_TEXT_MAX);
    let listen = listen.ok_or_else(|| CliError::usage(format!("'{host}' is not a usable host")))?;
    let endpoints = Endpoints { address, api, listen, peer_listen: None };
    let settings = AttestorChoice::SOFTWARE.settings();
    let mismatch = |message: String| {
        CliError::new("wrong_volume", message).hint(
            "attach the member's own volumes, or delete both and have governors replace the member",
        )
    };
    let certificate =
        match member::prepare(data, &validate_name(name)?, &endpoints, sentinel, &settings) {
            Err(error @ MemberError::SentinelDirectory(DirectoryError::Exists(_))) => {
                return Err(mismatch(format!("the node's own keys are missing, but {error}")));
            }
            prepared => prepared.map_err(member_error)?,
        };
    let NodeCertificate { name, address, vote_key, .. } = &certificate;
    if *address != endpoints.address {
        return Err(mismatch(format!("{} belongs to the member at {address}", data.display())));
    }
    let sentinel = data.join(sentinel);
    match offline_status(&sentinel) {
        Ok(status) if status.vote_key == *vote_key => Ok(certificate),
        Ok(_) | Err(DirectoryError::Missing(_)) => {
            Err(mismatch(format!("{} lacks the vote key of {name}", sentinel.display())))
        }
        Err(error) => Err(CliError::new("sentinel", error)),
    }
}

/// Completes the directory of a starting member from `provisioned`.
///
/// Only the process that installs the genesis asks to found the cluster. The request is not stored,
/// so members whose ledgers are wiped later cannot start a second history.
pub fn activate(data: &Path, provisioned: &Path) -> CliResult {
    let offered = provisioned.join(GENESIS);
    let own = data.join(GENESIS);
    if !secret_files::names(provisioned)?.iter().any(|name| name == GENESIS) {
        note(&format!("waiting for {}", offered.display()));
    }
    while !offered.exists() {
        std::thread::sleep(POLL_INTERVAL);
    }
    let genesis = read_genesis(&offered)?;
    let is_new = !own.exists();
    if !is_new && read_genesis(&own)?.chain_id() != genesis.chain_id() {
        let message = format!("{} is not the genesis of {}", offered.display(), data.display());
        return Err(CliError::new("wrong_chain", message).hint(RESTORE_HINT));
    }
    secret_files::link(provisioned, data, &[GENESIS])?;
    if is_new && member::install_genesis(data, &genesis).map_err(member_error)? {
        let data = data.to_owned();
        std::thread::spawn(move || {
            match member::request(&data, OperatorRequest::Found, FOUNDING_TIMEOUT) {
                // A refusal means that another member was faster.
                Ok(_) | Err(OperatorError::Refused(_)) => {}
                Err(error) => tracing::error!(%error, "cannot found the cluster"),
            }
        });
    }
    Ok(())
}

/// Runs `kanjo provision check-binary`.
pub fn check_binary(ctx: &Context) -> CliResult {
    // This only prevents an outage, so it needs no proof: the members enforce the list.
    let allowed = ctx.client()?.cluster()?.measurements;
    let hash = own_measurement()?.binary_hash;
    if !allows(&allowed, hash) {
        let message = "the cluster does not allow this binary, so its votes would not count";
        return Err(CliError::new("binary_not_allowed", message)
            .hint(format!("have governors run 'cluster allow {hash}' first")));
    }
    ctx.output(&json!({ "binary_hash": hash }), || say!("{hash} is allowed."))
}
