//! The credentials in a home directory, which commands use when they are given none.
//!
//! ```text
//! ~/.kanjo/credentials/<chain 64>.key     the API key of a ledger's operator
//! ~/.kanjo/credentials/sql-<address>.json the login to the SQL server that runs at that address
//! ```
//! # Invariants
//! - An API key goes only to a server that [proves](kanjo_auth::challenge) to know it.
//! - A SQL password is valid for one run of one server, so it is worthless to whoever takes the
//!   address afterwards.

use crate::error::{CliError, CliResult};
use kanjo_auth::ApiKey;
use kanjo_auth::challenge::KEYS_MAX;
use kanjo_auth::files::{private_dir, read_private, write_private};
use kanjo_types::ChainId;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::PathBuf;
use zeroize::Zeroizing;

/// The directory of a home's credentials.
#[derive(Debug, Clone)]
pub struct Secrets(PathBuf);

/// The login to the SQL server of a closed ledger that has no login roles.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SqlLogin {
    /// The roles that it is valid for. The first is the default.
    pub roles: Vec<String>,
    /// A random password.
    pub password: ApiKey,
}

/// Deletes the file of a [`SqlLogin`] when it is dropped.
#[derive(Debug)]
pub(crate) struct SqlLoginFile(PathBuf);

impl Drop for SqlLoginFile {
    fn drop(&mut self) {
        // A file that stays behind grants nothing.
        let _ = std::fs::remove_file(&self.0);
    }
}

impl Secrets {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self(directory)
    }

    /// Returns the file of a ledger's API key, whether or not it exists.
    pub fn api_key_file(&self, chain: ChainId) -> PathBuf {
        self.0.join(format!("{chain}.key"))
    }

    /// Stores the API key of a ledger.
    pub fn save_api_key(&self, chain: ChainId, key: &ApiKey) -> CliResult {
        private_dir(&self.0)?;
        Ok(key.write(&self.api_key_file(chain))?)
    }

    /// Returns the newest API keys, as many as one challenge can name.
    pub fn api_keys(&self) -> CliResult<Vec<ApiKey>> {
        // The account of a service often has no home directory, or may not read it.
        let entries = self.0.read_dir().into_iter().flatten().flatten();
        let keys = entries.filter(|it| it.path().extension().is_some_and(|it| it == "key"));
        let mut files: Vec<_> =
            keys.map(|it| (it.metadata().and_then(|it| it.modified()).ok(), it.path())).collect();
        files.sort();
        files.iter().rev().take(KEYS_MAX).map(|(_, file)| Ok(ApiKey::read(file)?)).collect()
    }

    fn sql_login_file(&self, address: SocketAddr) -> PathBuf {
        self.0.join(format!("sql-{address}.json"))
    }

    /// Returns the login to the SQL server at `address`, if it runs with this home directory.
    pub fn sql_login(&self, address: SocketAddr) -> Option<SqlLogin> {
        serde_json::from_slice(&read_private(&self.sql_login_file(address)).ok()?).ok()
    }

    /// Stores the login to the SQL server at `address`, for as long as the result lives.
    pub(crate) fn save_sql_login(
        &self,
        address: SocketAddr,
        login: &SqlLogin,
    ) -> CliResult<SqlLoginFile> {
        let path = self.sql_login_file(address);
        let json = serde_json::to_vec(login).map_err(|error| CliError::file(&path, error))?;
        write_private(&path, &Zeroizing::new(json))?;
        Ok(SqlLoginFile(path))
    }

    /// Deletes the login that a killed server at `address` has left behind.
    pub(crate) fn remove_sql_login(&self, address: SocketAddr) {
        drop(SqlLoginFile(self.sql_login_file(address)));
    }
}
