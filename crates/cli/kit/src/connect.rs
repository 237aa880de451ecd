//! How commands authenticate to a node and verify it: the global options, named connections, and
//! the local admin key.

use crate::error::{CliError, CliResult};
use crate::secrets::Secrets;
use clap::Args;
use kanjo_auth::{ApiKey, AuthDir, ClientAuth, LocalApi};
use kanjo_client::{Client, Limits, ServiceClient};
use kanjo_types::ChainId;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The environment variable that holds an API key.
pub const API_KEY_VARIABLE: &str = "KANJO_API_KEY";

/// Global options for credentials and TLS. None takes a secret, which other users could see in the
/// process list.
#[derive(Debug, Clone, Default, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConnectArgs {
    /// File containing the API key [env: KANJO_API_KEY_FILE; KANJO_API_KEY holds the key itself].
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    pub(crate) api_key_file: Option<PathBuf>,
    /// Certificate authority of the node (PEM), instead of the system's [env: KANJO_TLS_CA].
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Client certificate for mutual TLS (PEM) [env: KANJO_TLS_CLIENT_CERT].
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    pub(crate) tls_client_cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM) [env: KANJO_TLS_CLIENT_KEY].
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    pub(crate) tls_client_key: Option<PathBuf>,
    /// The home directory's keys, for a client that is given no credential.
    #[arg(skip)]
    #[serde(skip)]
    pub(crate) secrets: Option<Secrets>,
}

/// A ledger or service that has a local name, which options such as `--node` accept in place of its
/// address.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Connection {
    /// The ledger's chain id. A node that reports another is refused. A service has none.
    pub chain: Option<ChainId>,
    /// The addresses of its nodes or gateways, separated by commas.
    pub url: String,
    /// The files of its credential and certificate authority.
    #[serde(default)]
    pub files: ConnectArgs,
}

impl Connection {
    /// Returns this connection's own credential. The options and the environment are meant for
    /// another server, whose API key must not be sent here.
    ///
    /// # Errors
    /// Fails if the API key cannot be read.
    pub fn auth(&self) -> CliResult<ClientAuth> {
        let ConnectArgs { api_key_file, tls_ca: ca, tls_client_cert, tls_client_key, .. } =
            self.files.clone();
        let api_key = api_key_file.as_deref().map(ApiKey::read).transpose()?;
        let certificate = tls_client_cert.zip(tls_client_key);
        self.files.or_from_home(ClientAuth { api_key, certificate, ca, ..ClientAuth::default() })
    }

    /// Returns a client with [that credential](Self::auth).
    ///
    /// # Errors
    /// Fails if the address or one of the files is unusable.
    pub fn client(&self) -> CliResult<Client> {
        Ok(Client::with_auth(&self.url, Limits::default(), &self.auth()?)?)
    }
}

impl ConnectArgs {
    /// Returns the options that select only this API key.
    pub fn with_api_key(file: PathBuf) -> Self {
        Self { api_key_file: Some(file), ..Self::default() }
    }

    /// Fills in the options that were not given from `stored`.
    pub(crate) fn or(self, stored: Self) -> Self {
        Self {
            api_key_file: self.api_key_file.or(stored.api_key_file),
            tls_ca: self.tls_ca.or(stored.tls_ca),
            tls_client_cert: self.tls_client_cert.or(stored.tls_client_cert),
            tls_client_key: self.tls_client_key.or(stored.tls_client_key),
            secrets: self.secrets.or(stored.secrets),
        }
    }

    /// Returns the options with absolute paths, so that they can be stored.
    pub fn absolute(&self) -> CliResult<Self> {
        let absolute = |path: &Option<PathBuf>| {
            let convert = |path| std::path::absolute(path).map_err(|it| CliError::file(path, it));
            path.as_deref().map(convert).transpose()
        };
        Ok(Self {
            api_key_file: absolute(&self.api_key_file)?,
            tls_ca: absolute(&self.tls_ca)?,
            tls_client_cert: absolute(&self.tls_client_cert)?,
            tls_client_key: absolute(&self.tls_client_key)?,
            secrets: self.secrets.clone(),
        })
    }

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
        self.or_from_home(ClientAuth { api_key, certificate, ca, ..ClientAuth::default() })
    }

    /// Adds the home directory's keys to `given`, unless that has a credential.
    fn or_from_home(&self, given: ClientAuth) -> CliResult<ClientAuth> {
        match &self.secrets {
            Some(secrets) if given.api_key.is_none() && given.certificate.is_none() => {
                Ok(ClientAuth { candidate_keys: secrets.api_keys()?, ..given })
            }
            _ => Ok(given),
        }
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

/// Returns a client that may monitor the service which runs in `data` on this machine.
///
/// # Errors
/// Fails if no service has run there, or its files are unreadable.
pub fn local_service(data: &Path) -> CliResult<ServiceClient> {
    let dir = AuthDir::of(data);
    let local = LocalApi::read(&dir)?;
    Ok(ServiceClient::new(&local.url, Limits::default(), &local.auth(&dir.admin_key())?)?)
}
