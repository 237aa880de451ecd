//! Ledgers on one machine: for the demo, development, benchmarks, drills and process tests.
//!
//! Each module imports only those listed before it:
//!
//! | module | contents |
//! |---|---|
//! | `launch` | a cluster's nodes and sentinels as child processes |
//! | `load` | the load generator |
//! | `demo` | `kanjo demo`, and the sample economy |
//! | `home` | the home directory of a development ledger |
//! | `dev` | `kanjo dev` |
//! | `cluster_dev` | `kanjo cluster dev` |
#![forbid(unsafe_code)]

pub mod cluster_dev;
pub mod demo;
pub mod dev;
mod home;
pub mod launch;
pub mod load;
