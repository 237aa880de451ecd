//! The errors of setting up access control.

use crate::audit::reader::AuditError;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Credentials, certificates or logs cannot be created or used.
#[derive(Debug, thiserror::Error)]
pub enum AuthError {
    /// A file or directory cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// A file has invalid content.
    #[error("{path}: {problem}")]
    Content {
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        problem: String,
    },
    /// Other users of this machine can open a file that holds a secret or grants access.
    #[error("{0} is accessible to other users: run 'chmod 600 {0}'")]
    Exposed(PathBuf),
    /// A directory that must be private is one that all users share, such as `/tmp`.
    #[error("{0} is shared between users: use a directory of its own")]
    SharedDirectory(PathBuf),
    /// The text is not an API key. It is not repeated, because it may be another secret.
    #[error("not an API key: expected 'kanjo_sk_' and 64 hexadecimal digits")]
    NotAKey,
    /// The text names no scope.
    #[error("'{0}' is not one of {all}", all = crate::Scope::ALL.map(crate::Scope::name).join(", "))]
    UnknownScope(String),
    /// A credential is invalid.
    #[error("credential '{name}': {problem}")]
    Credential {
        /// The credential's name.
        name: String,
        /// A description of the problem.
        problem: &'static str,
    },
    /// The credentials have reached their maximum size.
    #[error("the server has too many credentials to accept another; revocations still work")]
    TooManyCredentials,
    /// The server would be reachable from other machines without encryption.
    #[error("{0} is reachable from other machines, which requires TLS")]
    TlsRequired(SocketAddr),
    /// The server would be reachable from other machines, but has no credentials.
    #[error("{0} is reachable from other machines, which requires credentials")]
    CredentialsRequired(SocketAddr),
    /// A service other than a node or gateway was asked to admit passkey sessions.
    #[error("only nodes and gateways admit passkey sessions; remove --passkeys")]
    NoPasskeys,
    /// A gateway authenticates its clients, but cannot pass their identity on.
    #[error("this gateway authenticates its clients, but has no key of its own for the nodes")]
    ServiceKeyRequired,
    /// A certificate and its key are unusable.
    #[error("invalid certificate or key: {0}")]
    Tls(#[from] rustls::Error),
    /// A certificate could not be generated.
    #[error("cannot generate a certificate: {0}")]
    Generate(#[from] rcgen::Error),
    /// The text is neither a DNS name nor an IP address.
    #[error("'{0}' is neither a host name nor an IP address")]
    NotAHost(String),
    /// The text is not the origin of a web page.
    #[error(
        "'{0}' is not an origin; write it like https://app.example or http://localhost:5173, in \
            lowercase, without a wildcard, path or default port"
    )]
    NotAnOrigin(String),
    /// The audit log cannot be opened.
    #[error("the audit log cannot be opened: {0}; if it is damaged, move its directory aside")]
    Audit(#[from] AuditError),
    /// The operating system gave no random bytes.
    #[error("the operating system's random number generator failed")]
    Randomness,
}

impl AuthError {
    pub(crate) fn io(path: &Path) -> impl FnOnce(std::io::Error) -> Self + '_ {
        move |source| Self::Io { path: path.to_owned(), source }
    }

    pub(crate) fn content(path: &Path, problem: impl ToString) -> Self {
        Self::Content { path: path.to_owned(), problem: problem.to_string() }
    }
}
