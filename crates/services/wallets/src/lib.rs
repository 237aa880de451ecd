//! The Wallets Manager: holds the key of an application's customers, and offers their payments as
//! plain REST. It is an ordinary client of a ledger's nodes.
//!
//! ```text
//!  request ─▶ gate ─▶ plan ───────▶ batcher ──────▶ ledger ─▶ response, from its movements
//!             API key  customers,    limits, key,     │ replay or conflict
//!             scopes   decimals      audit log        └─▶ the first transaction with this key
//! ```
//! # Invariants
//! - It keeps no database. Customers, payments and idempotency keys exist only on the ledger, so a
//!   crash loses nothing. Any number of processes serve the same customers, with the same
//!   credentials, limits and webhooks, which they share through the nodes.
//! - The manager's own user is the author of every transaction, and a paying customer is its party.
//! - A customer is a user that the manager has registered with the manager's own public key and a
//!   random number. Creating one therefore creates no secret that could be lost.
//! - A new customer gets the key that signs for the manager's user in the same transaction. Once
//!   a [`rotation`] has replaced that user's key, no customer can get the old one.
//! - Whatever gives a signature its meaning is proven: a token's decimals, the customer behind an
//!   external id, the token of a hold, and the terms of a payment request.
//! - Every cache belongs to one timeline of the ledger, and so does what is planned with it.
//! - An event, also in a [webhook](webhooks), carries the objects that the routes return.
//! - It serves all [`ledgers`] that share its tokens as if they were one.
//! - A status of 200 means that the transaction succeeded and is final, and its payees are
//!   credited. A request that may have had an effect, but has no outcome, gets `outcome_unknown`
//!   and the transaction id.
#![forbid(unsafe_code)]

mod batcher;
mod coalescer;
mod customer_cache;
mod daily_limits;
pub mod directory;
mod http;
mod idempotency;
mod keyring;
pub mod ledgers;
mod manager;
mod parties;
mod plan;
mod problem;
pub mod rebuild;
pub mod rotation;
mod server;
mod service;
pub mod setup;
mod shared;
pub mod webhooks;

pub use keyring::{Keyring, KeyringError};
pub use server::{Config, Server, StartError};
pub use shared::SharingError;
