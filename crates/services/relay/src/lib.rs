//! The relayer behind `kanjo relay`, the reconciliations behind `kanjo zone check` and `kanjo
//! ledgers check`, and the steps of `kanjo ledgers add`.
//!
//! ```text
//!  backlog of A ─▶ schedule ─▶ attempt: evidence of A ─▶ B, evidence of B ─▶ A
//!   long poll      batches,     up to 8 at a time; the planner decides each step
//!                  backoff
//! ```
//! The same runs from B to A. A watchtower compares each ledger's headers with its client. If the
//! two share a token, a carrier brings the packets of their channels across.
//!
//! # Invariants
//! - The ledgers are the only state, so a relayer can be killed at any time, and several can race.
//! - Nobody trusts a relayer: the ledgers verify its evidence, so it can only delay.
//! - An idle relayer makes blocks only at its start and to keep a client from expiring. Work that
//!   does not succeed is retried with exponential backoff.
#![forbid(unsafe_code)]

mod attempt;
mod carrier;
mod check;
mod direction;
mod error;
pub mod link;
pub mod planner;
mod relayer;
mod schedule;
mod side;
mod startup;
mod status;
mod watchtower;

pub use check::{
    Balances, CheckError, Difference, Discrepancy, LedgerSummary, Report, Source, SupplyReport,
    TokenSupply, check, check_supply,
};
pub use error::StartError;
pub use relayer::{Config, Relayer};
pub use side::Account;
pub use startup::patiently;
pub use status::{DirectionStatus, Status};
