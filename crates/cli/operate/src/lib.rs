//! The operator's commands, which create, run, verify and repair nodes, gateways and clusters.
//!
//! Each module imports only those listed before it:
//!
//! | module | contents |
//! |---|---|
//! | `error`, `config`, `audit` | a member's errors and settings, the progress of an audit |
//! | `measurement` | the hash of a binary |
//! | `first_key`, `init`, `api_key`, `tls` | a new ledger, its credentials and certificates |
//! | `attestor`, `broker`, `clock`, `confinement`, `crypto`, `sign_up`, `split`, `web` | options |
//! | `operator_home` | the keys and names in a backup |
//! | `archive`, `backup`, `verify`, `books` | copies of a ledger, and their verification |
//! | `member`, `cluster`, `provision`, `upgrade` | the life cycle of a cluster |
//! | `gateway`, `node` | the servers |
//! | `disaster` | recovery from one survivor |
#![forbid(unsafe_code)]

pub mod api_key;
pub mod archive;
pub mod attestor;
mod audit;
pub mod backup;
pub mod books;
pub mod broker;
mod clock;
pub mod cluster;
pub mod config;
mod confinement;
pub mod crypto;
pub mod disaster;
pub mod error;
pub mod first_key;
pub mod gateway;
pub mod init;
pub mod measurement;
pub mod member;
pub mod node;
mod operator_home;
pub mod provision;
pub mod sign_up;
pub mod split;
pub mod tls;
pub mod upgrade;
pub mod verify;
pub mod web;
