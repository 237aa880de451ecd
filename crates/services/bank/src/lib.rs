//! The bank link (BPM): turns deposits into tokens and back, pays companies' files, and reconciles
//! the core banking system with the ledger. It is an ordinary client of both.
//!
//! ```text
//!  person ─▶ gate ─▶ request ─▶ approvals ─▶ journal ─▶ saga ─┬─▶ core banking system
//!            API key  or file    thresholds    fsync    workers └─▶ custodian ─▶ ledger
//!  zone rules ───────────────────────────────────┘        reconciliation reads all three
//! ```
//! # Invariants
//! - Every step is in the journal before its successor starts, so each movement happens exactly
//!   once, whichever process is killed and whichever answer is lost. An old copy of the journal
//!   moves no money.
//! - The control account, with what is not booked yet of the net position towards other banks,
//!   equals the token's supply plus the money in transit.
//! - The issuer's key creates and destroys tokens, but cannot take any from a company.
#![forbid(unsafe_code)]

pub mod api;
mod bank;
mod book;
mod client;
pub mod config;
pub mod core_bank;
mod directory;
mod export;
mod fence;
mod http;
mod import;
mod journal;
mod ledger;
mod position;
mod problem;
mod reconciliation;
pub mod reference;
mod request;
mod saga;
mod server;
mod worker;
mod zone_rules;

pub use client::BankClient;
pub use core_bank::CoreClient;
pub use directory::{Configuration, Directory, DirectoryError};
pub use fence::JournalBehind;
pub use import::FILE_BYTES_MAX;
pub use journal::JournalError;
pub use kanjo_bank_files::Decimal;
pub use server::{Config, Server, StartError, client_limits};
