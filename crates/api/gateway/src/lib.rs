//! Stateless HTTP reverse proxy for a Kanjo cluster. Clients use a gateway exactly like a node.
//!
//! ```text
//!  client ─▶ gateway ── submissions ─▶ leader        (discovered; follows failover)
//!                   └── queries ─────▶ any executor  (round-robin; skips unresponsive nodes)
//! ```
//! A gateway holds no signing keys and no ledger, so any number of them can run anywhere. It
//! authenticates its clients like a node, and tells the nodes for whom it makes each request.
//! Followers forward submissions to the leader with the same code ([`Forwarder`]).
//!
//! # Structure
//! The gateway is an HTTP client of `kanjo-node`. [`Forwarder`] sends the small submissions of all
//! clients on one stream, and performs the I/O of the [retry state machine](kanjo_api::retry),
//! [`Nodes`] tracks the leader, and [`start`] runs the server.
//!
//! # Invariants
//! - Retries are idempotent: they resend the unchanged bytes of the submission, and the ledger
//!   records an id only once, so a transaction executes at most once.
//! - A transaction has exactly one outcome, the one in its receipt.
//! - A transaction that may have been recorded is never reported as refused. It is reported as
//!   `outcome_unknown`.
//! - Read-your-writes on one gateway: each query carries the highest block height that the gateway
//!   has returned for a submission ([`kanjo_api::AT_LEAST_HEADER`]).
#![forbid(unsafe_code)]

pub mod access;
pub mod credentials;
mod forward;
mod metrics;
mod multiplexer;
mod nodes;
mod read;
mod server;
mod submit;
mod upstream;
mod watch;
mod websocket;

pub use forward::{ForwardCounts, ForwardOptions, Forwarder, Reply};
pub use kanjo_http::WebApp;
pub use kanjo_limits::Limits;
pub use nodes::{Directory, Leader, NodeHealth, Nodes};
pub use server::{Config, GatewayHandle, StartError, start};
pub use submit::{ResponseFormat, Transactions, client_of, parse_transaction, read_transactions};
