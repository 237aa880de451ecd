//! A Kanjo node: connects its parts, starts and stops them, and backs them up.
//!
//! The parts are three crates, each of which uses those before it: [`kanjo_node_data`] stores and
//! reads the ledger, [`kanjo_node_engine`] makes final blocks, and [`kanjo_node_http`] serves the
//! API. Programs depend only on this crate.
//!
//! # Modules
//! A module may import only those listed before it; `cargo xtask lint` checks the sources against
//! this table. Each thread is given its channels and the handles that it uses, and only `node`
//! knows all of them.
//!
//! | module | contents | handle |
//! |---|---|---|
//! | `messaging` | the consumer of a broker's transaction queue | `Consumer` |
//! | `node` | wiring, startup and shutdown | [`RunningNode`] |
//! | `member` | a member's directory, discovery, restart after a rollback | `Supervisor` |
//! | `disaster` | recovery from one survivor, signed by the governors | `DisasterPlan` |
//! | `backup` | backup, restore, continuous backup | `ContinuousBackup` |
//!
//! # Invariants
//! - A stopped node frees its ledger and closes its files, so that a rollback can reopen them.
#![forbid(unsafe_code)]

pub mod backup;
pub mod disaster;
pub mod member;
mod messaging;
mod node;

pub use kanjo_consensus::raft::RaftConfig;
pub use kanjo_limits::Limits;
pub use kanjo_node_data::backup_status::BackupStatus;
pub use kanjo_node_data::config::{BrokerConfig, Config, RetentionPolicy, SnapshotPolicy, Sponsor};
pub use kanjo_node_data::persist::open::OpenLedgerError;
pub use kanjo_node_data::{audit, clock, persist};
pub use kanjo_node_engine::cluster::{LeaveError, MemberOptions, SignError};
pub use kanjo_node_http::starting::is_in_long_start;
pub use node::{RunningNode, StartError, StopError, StopReason, start, start_with};
