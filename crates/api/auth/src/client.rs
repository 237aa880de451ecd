//! The client's side: its credential, the servers that it trusts, and how a process on a node's
//! machine finds both in the node's data directory.

use crate::files::{read_private, write_private};
use crate::tls::ServerTls;
use crate::{ApiKey, AuthDir, AuthError};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A client's credential and trust. The default is anonymous, and trusts the operating system's
/// certificate authorities.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientAuth {
    /// The API key.
    pub api_key: Option<ApiKey>,
    /// Keys of any ledgers, for a client without `api_key`. It sends a server only the one that the
    /// server [proves](crate::challenge) to know.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub candidate_keys: Vec<ApiKey>,
    /// The PEM files of a client certificate and of its private key, for mutual TLS.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// A PEM file of the certificate authorities to trust instead of the operating system's.
    pub ca: Option<PathBuf>,
    /// A PEM file of the only server certificate to accept, whatever its names. It overrides `ca`.
    pub pinned: Option<PathBuf>,
}

impl ClientAuth {
    /// Returns the key and trust with which the member or gateway of `dir` calls nodes. Either may
    /// be absent.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the key's file is unusable.
    pub fn service(dir: &AuthDir) -> Result<Self, AuthError> {
        let key = Some(dir.service_key()).filter(|path| path.exists());
        let api_key = key.as_deref().map(ApiKey::read).transpose()?;
        Ok(Self { api_key, ca: Some(dir.ca()).filter(|path| path.exists()), ..Self::default() })
    }
}

/// The contents of `local.json`: where a node last served its API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LocalApi {
    /// The URL at which processes on the same machine reach the node.
    pub url: String,
    /// The node's certificate. Its names need not include the address in the URL.
    certificate: Option<PathBuf>,
}

impl LocalApi {
    pub(crate) fn new(mut listen: SocketAddr, tls: Option<&ServerTls>) -> Result<Self, AuthError> {
        if listen.ip().is_unspecified() {
            let (v4, v6) = (Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into());
            listen.set_ip(if listen.is_ipv4() { v4 } else { v6 });
        }
        let absolute = |path: &Path| std::path::absolute(path).map_err(AuthError::io(path));
        let certificate = tls.map(|tls| absolute(tls.certificate_path())).transpose()?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        Ok(Self { url: format!("{scheme}://{listen}"), certificate })
    }

    /// Writes the file only if it differs, so that a node can restart on a full disk.
    pub(crate) fn write(&self, dir: &AuthDir) -> Result<(), AuthError> {
        if Self::read(dir).is_ok_and(|stored| stored == *self) {
            return Ok(());
        }
        let path = dir.local_api();
        let json = serde_json::to_vec(self).map_err(|error| AuthError::content(&path, error))?;
        write_private(&path, &json)
    }

    /// Reads the file that the node of `dir` wrote when it last started.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the node has never run, or the file is unusable.
    pub fn read(dir: &AuthDir) -> Result<Self, AuthError> {
        let path = dir.local_api();
        if !path.try_exists().map_err(AuthError::io(&path))? {
            return Err(AuthError::content(&path, "not found: no node has run in this directory"));
        }
        let read = serde_json::from_slice(&read_private(&path)?);
        read.map_err(|error| AuthError::content(&path, error))
    }

    /// Returns the settings of a client of this node that uses the key in the file `key`, such as
    /// [`AuthDir::admin_key`].
    ///
    /// # Errors
    /// Returns [`AuthError`] if the key's file is unusable.
    pub fn auth(&self, key: &Path) -> Result<ClientAuth, AuthError> {
        let (api_key, pinned) = (Some(ApiKey::read(key)?), self.certificate.clone());
        Ok(ClientAuth { api_key, pinned, ..ClientAuth::default() })
    }
}

/// The address at which the SQL process plans statements, and the secret that it expects. Clones
/// share both, so that the process's supervisor can update them after each restart.
#[derive(Debug, Clone, Default)]
pub struct PlannerAddress(Arc<RwLock<Option<(SocketAddr, ApiKey)>>>);

impl PlannerAddress {
    /// Sets the address and the secret, or `None` while the SQL process is down.
    pub fn set(&self, address: Option<(SocketAddr, ApiKey)>) {
        *self.0.write() = address;
    }

    /// Returns the address and the secret, unless the SQL process is down.
    #[must_use]
    pub fn get(&self) -> Option<(SocketAddr, ApiKey)> {
        self.0.read().clone()
    }
}
