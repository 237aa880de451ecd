//! How commands authenticate to a node and verify it: the global options, and the local admin key.

use crate::error::{CliError, CliResult};
use clap::Args;
use kanjo_auth::{ApiKey, AuthDir, ClientAuth, LocalApi};
use kanjo_client::{Client, Limits};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The environment variable that holds an API key.
pub const API_KEY_VARIABLE: &str = "KANJO_API_KEY";

/// Global options for credentials and TLS. None takes a secret, which other users could see in the
/// process list.
#[derive(Debug, Default, Args)]
pub struct ConnectArgs {
    /// File containing the API key [env: KANJO_API_KEY_FILE; KANJO_API_KEY holds the key itself].
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    api_key_file: Option<PathBuf>,
    /// Certificate authority of the node (PEM), instead of the system's [env: KANJO_TLS_CA].
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    tls_ca: Option<PathBuf>,
    /// Client certificate for mutual TLS (PEM) [env: KANJO_TLS_CLIENT_CERT].
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    tls_client_cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM) [env: KANJO_TLS_CLIENT_KEY].
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    tls_client_key: Option<PathBuf>,
}

impl ConnectArgs {
    /// Combines the options with the environment, and reads the API key.
    pub(crate) fn resolve(&self) -> CliResult<ClientAuth> {
        let path = |option: &Option<PathBuf>, variable: &str| {
            let from_env = || std::env::var_os(variable).filter(|value| !value.is_empty());
            option.clone().or_else(|| from_env().map(PathBuf::from))
        };
        let text = std::env::var(API_KEY_VARIABLE).ok().filter(|text| !text.is_empty());
        let invalid = |error| CliError::usage(format!("{API_KEY_VARIABLE}: {error}"));
        let api_key = match (path(&self.api_key_file, "KANJO_API_KEY_FILE"), text) {
            (Some(_), Some(_)) if self.api_key_file.is_none() => {
                return Err(CliError::usage(
                    "set only one of KANJO_API_KEY and KANJO_API_KEY_FILE",
                ));
            }
            (Some(file), _) => Some(ApiKey::read(&file)?),
            (None, Some(text)) => Some(Zeroizing::new(text).parse().map_err(invalid)?),
            (None, None) => None,
        };
        let certificate = path(&self.tls_client_cert, "KANJO_TLS_CLIENT_CERT");
        let key = path(&self.tls_client_key, "KANJO_TLS_CLIENT_KEY");
        if certificate.is_some() != key.is_some() {
            return Err(CliError::usage("--tls-client-cert and --tls-client-key go together"));
        }
        let (certificate, ca) = (certificate.zip(key), path(&self.tls_ca, "KANJO_TLS_CA"));
        Ok(ClientAuth { api_key, certificate, ca, pinned: None })
    }
}

/// Returns a client for the node that runs in the data directory `data` on this machine, with the
/// node's local admin key.
///
/// # Errors
/// Fails if no node has run in `data`, or this user cannot read the directory.
pub fn admin_client(data: &Path) -> CliResult<Client> {
    let dir = AuthDir::of(data);
    let local = LocalApi::read(&dir)?;
    Ok(Client::with_auth(&local.url, Limits::default(), &local.auth(&dir.admin_key())?)?)
}
