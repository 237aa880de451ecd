//! `kanjo node --init`: creates a ledger for production on one machine, just before it starts.

use crate::backup::ContinuousArgs;
use crate::cluster::enroll::{operator_credential, operator_key};
use crate::init::{default_plan, save_genesis_names};
use clap::Args;
use kanjo_auth::AuthDir;
use kanjo_auth::pki::{self, Authority, CERTIFICATE_DAYS};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::credentials::Files;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::note;
use std::path::Path;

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
    pub hosts: Vec<String>,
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
            note(&format!("Move {file} off this machine: nothing can be restored without it."));
        }
        let genesis = plan.create(data)?;
        let mut credentials = Files::open(&[data.to_owned()], &[])?;
        credentials.add(&operator_credential(data, &genesis)?)?;
        credentials.write()?;
        if !self.hosts.is_empty() {
            let dir = AuthDir::of(data);
            Authority::open(&dir)?.issue(&dir, &self.hosts, CERTIFICATE_DAYS)?;
        }
        save_genesis_names(ctx, &genesis)?;
        let file = operator_key(data);
        note(&format!("Created {name}. The operator's API key is in {}.", file.display()));
        Ok(())
    }
}
