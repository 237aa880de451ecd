//! `kanjo node --init`: creates a ledger for production on one machine, just before it starts.
//!
//! # Invariant
//! Whatever only the options of this start say is on disk before the genesis is. So if it fails
//! later, a start without them completes it.

use crate::backup::ContinuousArgs;
use crate::first_key;
use crate::init::{default_plan, save_genesis_names};
use clap::Args;
use kanjo_auth::AuthDir;
use kanjo_auth::files::write_private;
use kanjo_auth::pki::{self, Authority, CERTIFICATE_DAYS};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{SETTINGS_BYTES_MAX, read_text};
use kanjo_cli_kit::output::text::note;
use std::path::{Path, PathBuf};

/// Returns the file that lists the hosts of `--init-host`, until the Wallets Manager has them.
fn hosts_file(data: &Path) -> PathBuf {
    AuthDir::of(data).path().join("init-hosts")
}

/// Calls `start` with the options that give a Wallets Manager the TLS that the first start has
/// asked for. Once that succeeds, later calls get none.
pub(super) fn with_hosts<T>(
    data: &Path,
    start: impl FnOnce(&[String]) -> CliResult<T>,
) -> CliResult<T> {
    let file = hosts_file(data);
    if !file.exists() {
        return start(&[]);
    }
    let hosts = read_text(&file, SETTINGS_BYTES_MAX)?;
    let started = start(&Vec::from_iter(hosts.lines().map(|host| format!("--host={host}"))))?;
    std::fs::remove_file(&file).map_err(|error| CliError::file(&file, error))?;
    Ok(started)
}

/// The options of a node's first start.
#[derive(Debug, Args)]
pub(super) struct FirstStartArgs {
    /// First create a standalone ledger with this name, the operator's key and API key, and the
    /// backup keys if they are missing. For other rules than the default, use 'kanjo init'.
    #[arg(long, value_name = "NAME", conflicts_with = "confine")]
    init: Option<String>,
    /// With --init: serve TLS, with certificates for this DNS name or IP address from a new private
    /// authority. Can be repeated.
    #[arg(long = "init-host", value_name = "HOST", requires = "init")]
    hosts: Vec<String>,
}

impl FirstStartArgs {
    /// Creates the ledger in `data`, if that is asked for. `lacks_tls` says whether the node or its
    /// manager is to serve other machines, and no certificate is configured.
    pub(super) fn create(
        &self,
        ctx: &Context,
        data: &Path,
        backup: &ContinuousArgs,
        lacks_tls: bool,
    ) -> CliResult {
        let Some(name) = &self.init else { return Ok(()) };
        pki::check_hosts(&self.hosts)?;
        if data.join("genesis.json").exists() {
            let message = format!("{} already contains a ledger", data.display());
            return Err(CliError::new("already_exists", message).hint("repeat this without --init"));
        } else if lacks_tls && self.hosts.is_empty() {
            return Err(CliError::usage("an address that other machines can reach needs TLS")
                .hint("add --init-host NAME, with the name by which clients reach this machine"));
        }
        let plan = default_plan(ctx, data, name)?;
        if let Some(restore_key) = backup.generate_missing_keys()? {
            let file = restore_key.display();
            note(&format!(
                "Move {file} off this machine: nothing can be restored without it. The backup has \
                 the operator's signing key, so keep a copy of its passphrase too."
            ));
        }
        if !self.hosts.is_empty() {
            let dir = AuthDir::create(data)?;
            Authority::open(&dir)?.issue(&dir, &self.hosts, CERTIFICATE_DAYS)?;
            write_private(&hosts_file(data), self.hosts.join("\n").as_bytes())?;
        }
        save_genesis_names(ctx, &plan.genesis()?)?;
        first_key::copy_to_home(ctx, data, plan.create(data)?.chain_id())?;
        let file = AuthDir::of(data).operator_key();
        note(&format!("Created {name}. The operator's API key is in {}.", file.display()));
        Ok(())
    }
}
