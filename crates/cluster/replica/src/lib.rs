//! Replica logic: the deterministic rules of a member. Clock, disk and network are injected.
//!
//! | module | decides |
//! |---|---|
//! | `control` | when to sign, persist certificates, and apply the rules below |
//! | `failover` | failover, leadership transfer, rejoining and ejection |
//! | `departure` | whether a member that stops leaves the quorum, and how |
//! | `clock` | the time of a block, and which jumps of the wall clock to follow |
//! | `watchdog` | when a leader steps down, and whether a member is ready |
//! | `production` | whether this replica produces blocks |
//! | `pipeline` | how transactions become blocks, and how committed blocks are checked |
//! | `storage` | flushes, how a member starts, and loading, on a disk that the driver provides |
//! | `history` | which member holds which old blocks; scrubbing, repair and backfill |
//! | `finality` | how a committed Raft entry becomes a final block |
//! | `effective_membership` | which members are in the log but not yet in the ledger |
//! | `recovery` | when a member that may have lost state takes part again; founding |
//! | `fork` | whether two certificates prove a fork |
//! | `witness` | how a replica that executes nothing tracks the membership |
//!
//! The node (on threads) and the simulator (on tasks) drive the same rules, so a simulation seed
//! reproduces what a real node does.
//!
//! # Invariants
//! - The same calls in the same order give the same results; time is an argument.
//! - Input from other members is verified against the ledger's membership, never trusted.
#![forbid(unsafe_code)]

pub mod clock;
pub mod control;
pub mod departure;
pub mod effective_membership;
pub mod failover;
pub mod finality;
pub mod fork;
pub mod history;
pub mod pipeline;
pub mod production;
pub mod recovery;
pub mod storage;
pub mod watchdog;
pub mod witness;
