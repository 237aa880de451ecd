//! Private files and directories, and the layout of a server's `auth` directory.
//!
//! ```text
//! DATA/auth/credentials.json   the clients' and services' credentials: hashes, scopes, expiry
//! DATA/auth/known-credentials.json   those, and all that the server has learned since
//! DATA/auth/shared-settings.log   the shared settings of Wallets Managers
//! DATA/auth/tls.crt, tls.key   the server's certificate; TLS is on if they exist
//! DATA/auth/ca.crt             the certificate authority of the other servers
//! DATA/auth/ca.key             its key, only where certificates are issued
//! DATA/auth/service.key        the API key with which a member or gateway calls the nodes
//! DATA/auth/admin.key          the API key of local commands; valid on this node only
//! DATA/auth/operator.key       the ledger's first API key, where it was created
//! DATA/auth/development        marks a development ledger, which gets no such key
//! DATA/auth/sql.key            the API key of the node's SQL server; valid on this node only
//! DATA/auth/local.json         the address at which local commands reach the node
//! DATA/auth/audit/             the audit log
//! DATA/auth/access.log         the access log
//! ```
//! Directories have mode 0700 and files 0600, unless their volume is
//! [relabelled](kanjo_runtime::files::is_relabelled).

use crate::AuthError;
use kanjo_runtime::files::{Readers, create_dirs, read_within};
use kanjo_runtime::text::{self, UTF_8};
use parking_lot::Mutex;
use std::fmt::Display;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The settings of a Wallets Manager, which identify its directory.
pub const WALLETS_MANAGER_FILE: &str = "wallets-manager.json";
/// The settings of a bank link, which identify its directory.
pub const BANK_LINK_FILE: &str = "bank.json";
/// The settings of the reference core bank, which identify its directory.
pub const CORE_BANK_FILE: &str = "core-bank.json";

/// Maximum size of a private file, in bytes.
pub(crate) const FILE_BYTES_MAX: u64 = 64 << 20;
/// Maximum size of a PEM file, in bytes. A bundle of all public authorities has about 200 kB.
const PEM_BYTES_MAX: u64 = 4 << 20;
const STICKY: u32 = 0o1000;

/// Creates `dir` with mode 0700, or removes other users' permissions from an existing one.
///
/// # Errors
/// Returns [`AuthError`] if that fails, or if `dir` is shared by design, like `/tmp`.
pub fn private_dir(dir: &Path) -> Result<(), AuthError> {
    create_dirs(dir, Readers::Owner).map_err(AuthError::io(dir))?;
    let metadata = fs::metadata(dir).map_err(AuthError::io(dir))?;
    if kanjo_runtime::files::is_private(dir, &metadata) {
        return Ok(());
    }
    if metadata.mode() & STICKY != 0 {
        return Err(AuthError::SharedDirectory(dir.to_owned()));
    }
    fs::set_permissions(dir, Permissions::from_mode(0o700)).map_err(AuthError::io(dir))
}

/// Replaces a file atomically and durably with one of mode 0600.
///
/// # Errors
/// Returns [`AuthError::Io`]; the old content stays in place. A symbolic link is refused: replacing
/// it would hide later changes of its target, such as revocations in a mounted secret.
pub fn write_private(path: &Path, bytes: &[u8]) -> Result<(), AuthError> {
    if path.is_symlink() {
        let error = std::io::Error::other("it is a symbolic link; change its target instead");
        return Err(AuthError::io(path)(error));
    }
    kanjo_runtime::files::replace(path, bytes, Readers::Owner).map_err(AuthError::io(path))
}

/// Reads a file that is [private](kanjo_runtime::files::is_private), or that root shares with one
/// group by mode 0440, as Kubernetes does with a mounted secret.
///
/// # Errors
/// Returns [`AuthError`] if the file is unreadable, too large or accessible to other users.
pub fn read_private(path: &Path) -> Result<Zeroizing<Vec<u8>>, AuthError> {
    let file = File::open(path).map_err(AuthError::io(path))?;
    let metadata = file.metadata().map_err(AuthError::io(path))?;
    let is_granted = metadata.uid() == 0 && metadata.mode() & 0o777 == 0o440;
    if !kanjo_runtime::files::is_private(path, &metadata) && !is_granted {
        return Err(AuthError::Exposed(path.to_owned()));
    }
    read_within(file, FILE_BYTES_MAX).map(Zeroizing::new).map_err(AuthError::io(path))
}

/// Reads a [private](read_private) file that a person may have saved, such as a key or a password.
/// The text has no byte order mark, and no line breaks at its end.
///
/// # Errors
/// As [`read_private`], or if the file is not text.
pub fn read_private_text(path: &Path) -> Result<Zeroizing<String>, AuthError> {
    let bytes = read_private(path)?;
    let text = text::decode(&bytes, UTF_8).map_err(|error| AuthError::content(path, error))?;
    Ok(Zeroizing::new(text.trim_end_matches(['\r', '\n']).to_owned()))
}

/// Reads a PEM file of at most 4 MiB, whatever its mode.
///
/// # Errors
/// Returns [`AuthError`] if the file is unreadable or too large.
pub fn read_pem(path: &Path) -> Result<Zeroizing<Vec<u8>>, AuthError> {
    let file = File::open(path).map_err(AuthError::io(path))?;
    let bytes = Zeroizing::new(read_within(file, PEM_BYTES_MAX).map_err(AuthError::io(path))?);
    // The comments between the sections may be in any encoding.
    Ok(Zeroizing::new(UTF_8.decode(&bytes).0.into_owned().into_bytes()))
}

/// A value that changes whenever a file's content or mode does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileVersion {
    /// The file does not exist.
    Missing,
    /// Its metadata cannot be read.
    Unreadable,
    /// Inode, size, mode and the time of the last change.
    Present(u64, u64, u32, (i64, i64)),
}

impl FileVersion {
    /// Returns the current version of the file at `path`.
    #[must_use]
    pub fn of(path: &Path) -> Self {
        Self::from(fs::metadata(path))
    }
}

impl From<std::io::Result<fs::Metadata>> for FileVersion {
    fn from(metadata: std::io::Result<fs::Metadata>) -> Self {
        match metadata {
            Ok(it) => Self::Present(it.ino(), it.size(), it.mode(), (it.ctime(), it.ctime_nsec())),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Self::Missing,
            Err(_) => Self::Unreadable,
        }
    }
}

/// A value that is read from `N` files, and again whenever one of them changes, such as a
/// certificate and its key.
#[derive(Debug)]
pub struct Reloading<T, E, const N: usize> {
    paths: [PathBuf; N],
    read: fn(&[PathBuf; N]) -> Result<T, E>,
    loaded: Mutex<Loaded<T, N>>,
}

#[derive(Debug)]
struct Loaded<T, const N: usize> {
    value: T,
    versions: [FileVersion; N],
    /// The versions that were last reported as unusable.
    reported: Option<[FileVersion; N]>,
}

impl<T: Clone, E: Display, const N: usize> Reloading<T, E, N> {
    /// Reads the files for the first time.
    ///
    /// # Errors
    /// Returns the error of `read`.
    pub fn new(paths: [PathBuf; N], read: fn(&[PathBuf; N]) -> Result<T, E>) -> Result<Self, E> {
        let versions = paths.each_ref().map(|path| FileVersion::of(path));
        let loaded = Mutex::new(Loaded { value: read(&paths)?, versions, reported: None });
        Ok(Self { paths, read, loaded })
    }

    /// Returns the newest value that could be read. A renewal may replace the files one after the
    /// other, so a failure keeps the previous value, and the next call tries again.
    pub fn current(&self) -> T {
        let versions = self.paths.each_ref().map(|path| FileVersion::of(path));
        let mut loaded = self.loaded.lock();
        if loaded.versions != versions {
            match (self.read)(&self.paths) {
                Ok(value) => *loaded = Loaded { value, versions, reported: None },
                Err(_) if loaded.reported == Some(versions) => {}
                Err(error) => {
                    loaded.reported = Some(versions);
                    tracing::warn!(%error, "keeping the previous TLS certificate");
                }
            }
        }
        loaded.value.clone()
    }

    /// Returns the value without looking at the files.
    pub fn last(&self) -> T {
        self.loaded.lock().value.clone()
    }

    /// Returns the paths of the files.
    pub fn paths(&self) -> &[PathBuf; N] {
        &self.paths
    }
}

/// The `auth` directory of a node, a gateway or a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthDir(PathBuf);

macro_rules! paths {
    ($($function:ident = $name:literal;)*) => {$(
        #[doc = concat!("Returns the path of `", $name, "`.")]
        #[must_use]
        pub fn $function(&self) -> PathBuf {
            self.0.join($name)
        }
    )*};
}

impl AuthDir {
    /// Returns the `auth` directory in the data directory `data`.
    #[must_use]
    pub fn of(data: &Path) -> Self {
        Self(data.join("auth"))
    }

    /// Returns the `auth` directory in `data`, after making both exist and private.
    ///
    /// # Errors
    /// See [`private_dir`].
    pub fn create(data: &Path) -> Result<Self, AuthError> {
        let dir = Self::of(data);
        private_dir(data)?;
        private_dir(&dir.0)?;
        Ok(dir)
    }

    /// Returns the directory's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    paths! {
        credentials = "credentials.json";
        known_credentials = "known-credentials.json";
        shared_settings = "shared-settings.log";
        certificate = "tls.crt";
        certificate_key = "tls.key";
        ca = "ca.crt";
        ca_key = "ca.key";
        service_key = "service.key";
        admin_key = "admin.key";
        operator_key = "operator.key";
        development = "development";
        sql_key = "sql.key";
        local_api = "local.json";
        audit = "audit";
        access_log = "access.log";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_pem_file_is_refused() {
        let error = read_pem(Path::new("/dev/zero")).unwrap_err().to_string();
        assert!(error.contains("limit of 4 MiB"), "{error}");
    }
}
