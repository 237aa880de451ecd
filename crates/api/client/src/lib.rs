//! Rust SDK for the Kanjo ledger: a blocking HTTP client with idempotent retries, a transaction
//! builder and key files.
//!
//! ```no_run
//! use kanjo_client::{Client, TransactionBuilder, keys::KeyStore};
//! use kanjo_types::{Amount, Operation, TokenId};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::new("http://127.0.0.1:8480")?;
//! let chain = client.status()?.chain;
//! let key = KeyStore::new("/home/me/.kanjo/keys").load("alice")?.unlock(None)?;
//! let (author, from, to) = ("kju1…".parse()?, "kjw1…".parse()?, "kjw1…".parse()?);
//! let payment = TransactionBuilder::new(chain, author)
//!     .operation(Operation::Transfer {
//!         token: TokenId(1),
//!         from,
//!         to,
//!         amount: Amount::parse_decimal("12.50", 6)?,
//!         reference: "invoice 7".to_owned(),
//!     })
//!     .sign(&key)?;
//! let outcome = client.submit(&payment)?; // returns when the payment is final
//! # let _ = outcome;
//! # Ok(())
//! # }
//! ```
//!
//! # Invariants
//! - Private keys never leave the process: requests carry only signatures, and secrets are zeroized
//!   on drop.
//! - An API key is sent only over TLS or to this machine, and redirects are never followed.
//! - The library never exits or aborts its host process; every failed call returns a
//!   [`ClientError`].
//! - Submission is idempotent, because the ledger records each transaction id only once. After a
//!   lost connection the client resends the same bytes a bounded number of times, and then reports
//!   [`ClientError::OutcomeUnknown`] with the id.
//! - All timeouts, retries and response sizes are bounded ([`Limits`]).
#![forbid(unsafe_code)]

mod accounts;
mod attribute;
mod books;
mod builder;
mod client;
mod cluster;
mod coalescer;
mod cosign;
mod error;
mod ethereum;
mod feed;
mod journal;
pub mod keys;
mod prover;
mod records;
mod relay;
mod service;
mod shared_settings;
mod sql;
mod stream;
mod submit;
mod tls;
mod transport;
mod version;
pub mod zones;

pub use attribute::AttributeOpening;
pub use builder::{BuildError, TransactionBuilder, VALID_FOR_DEFAULT, now_ms};
pub use client::{Client, Page};
pub use cosign::{CosignError, Cosigning, DraftProofs, Signer, SignerProgress};
pub use error::{ClientError, Optional};
pub use kanjo_auth::{ApiKey, ClientAuth};
pub use prover::{ProveError, ProvenToken, Prover};
pub use records::Subject;
pub use relay::EvidenceOf;
pub use service::ServiceClient;
pub use stream::{EventQuery, Subscription};
pub use transport::Limits;
pub use transport::http_agent;

pub use kanjo_api as api;
pub use kanjo_types as types;
