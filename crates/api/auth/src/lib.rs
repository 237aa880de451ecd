//! Access control for the HTTP API, shared by nodes, gateways, clients and the SQL server.
//!
//! ```text
//!  connection ─▶ tls ─▶ Gate: Host, Origin ─▶ credential ─▶ route's right ─▶ handler ─▶ policy
//!                         │                                      │ Principal           which rows
//!                         └──────▶ audit log, access log ◀───────┘
//! ```
//! A [`Gate`] turns a request into a [`Principal`] or refuses it. [`routes`] lists the right that
//! each route requires, and [`policy`] decides which rows and operations a principal may read.
//! `docs/operating/security.md` describes the same for operators.
//!
//! # Invariants
//! - A server that other machines can reach has TLS and refuses anonymous requests.
//! - Deny by default: a path that is not in the route table reaches no handler.
//! - A proxy passes on at most the rights that both it and its client have, and never
//!   administration.
//! - Servers store only hashes of their clients' keys, and no secret is ever logged.
#![forbid(unsafe_code)]

mod access_log;
mod access_overflow;
mod admin;
pub mod audit;
pub mod challenge;
mod client;
mod counts;
mod credentials;
mod denial;
mod error;
pub mod files;
mod gate;
mod key;
mod origin;
pub mod pki;
pub mod policy;
mod principal;
mod proxies;
mod recorder;
pub mod routes;
pub mod session;
pub mod shared_settings;
mod store;
mod tls;
pub mod url_token;

pub use admin::AdminError;
pub use client::{ClientAuth, LocalApi, PlannerAddress};
pub use credentials::{
    Credential, Credentials, FILE_CHECK_INTERVAL, Fingerprint, Scope, Scopes, add_credential,
    client_of,
};
pub use denial::Denial;
pub use error::AuthError;
pub use files::AuthDir;
pub use gate::{AccessConfig, AdminKey, Gate, Pass, Peer};
pub use key::ApiKey;
pub use origin::{is_safe_for_secrets, parse as parse_origin};
pub use principal::{ON_BEHALF_OF_HEADER, Principal, SERVICE_HEADER};
pub use proxies::{AddressHeader, ProxyError, ProxyRange, TrustedProxies};
pub use rustls;
pub use store::{Changes, Cursor, SET_BYTES_MAX};

/// Returns the milliseconds since the Unix epoch.
#[must_use]
pub fn now_ms() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}
