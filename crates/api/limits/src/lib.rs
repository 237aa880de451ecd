//! Overload protection for the node, the gateway, the peer port and the SQL server.
//!
//! Every resource that a stranger can reach is shared between [clients](ClientId) in one of five
//! ways:
//!
//! | resource | mechanism | when it runs out |
//! |---|---|---|
//! | CPU time, disk reads | [`FairQueue`], [`FairSemaphore`] | Requests wait, heavy ones longest. |
//! | connections, unread responses | [`Pool`] | The largest holder loses its idlest entry. |
//! | streams, bodies, transactions | [`Quota`] | Requests are refused, large ones first. |
//! | work in flight | [`ThroughputWindow`] | Requests wait briefly, and are then refused. |
//! | request rate, failed attempts | a leaky bucket | Requests are refused for a while. |
//!
//! A [`Limiter`] combines them for one HTTP server, and raises [`Alerts`] on repeated refusals.
//!
//! # Invariants
//! - Many parties can share one address, so each mechanism also tells the connections of one client
//!   apart and favours the modest ones.
//! - Every table is bounded, whatever the number of clients.
//! - Nothing here affects the result of a transaction, only whether and when it is executed.
#![forbid(unsafe_code)]

mod alerts;
mod bucket;
mod client;
mod fair;
mod gather;
mod limiter;
mod memory;
mod pool;
mod quota;
mod recent;
mod reputation;
mod settings;
mod throughput;

pub use alerts::{Alert, Alerts, Reason};
pub use client::{ClientId, PerClass};
pub use fair::{FairPermit, FairQueue, FairSemaphore};
pub use gather::{Gathering, Load};
pub use limiter::{Caller, LimitError, Limiter, RequestKind};
pub use memory::Memory;
pub use pool::{Lease, Pool};
pub use quota::{Permit, Quota, QuotaError};
pub use recent::RecentMap;
pub use reputation::{Sharing, Trust};
pub use settings::{Limits, SettingError, raise_descriptor_limit};
pub use throughput::{Admitted, Throttle, ThroughputWindow, WAIT_MAX, WAITED_TOO_LONG};
