//! The HTTP server of nodes, gateways, services and monitoring endpoints.
//!
//! ```text
//!  accept loop ─▶ TLS ─▶ CORS ─▶ gate ─▶ passkey session ─▶ client's limits ─▶ handler
//! ```
//! [`HttpService`] runs it on threads of its own, and [`serve_connections`] on the caller's
//! runtime. `clippy.toml` forbids `axum::serve`, which has no limits or timeouts.
//!
//! # Invariants
//! - All servers share one accept loop, and so its timeouts, eviction and shutdown.
//! - No router is served without a gate, except that of the [monitoring server](crate::monitor).

mod connections;
mod cors;
mod demultiplexer;
mod evictable;
mod guard;
mod limits;
mod metrics;
mod service;
mod sessions;
mod upgrade;
mod write_timeout;

pub use connections::serve_connections;
pub use demultiplexer::{Demultiplexer, Streamed};
pub use guard::Handlers;
pub use limits::{current_alerts, read_submission};
pub use metrics::register_limit_metrics;
pub(crate) use service::Access;
pub use service::HttpService;
pub use upgrade::{Dispatcher, Socket, Upgrade};
