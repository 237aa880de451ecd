//! Proofs in SQL: functions that request proofs, and verification of a query result from proven
//! rows.
//!
//! ```text
//!  SELECT kanjo.prove_row('invoices', 1) ──▶ keys ──▶ the node's HTTP API ──▶ text of a proof file
//!
//!  a client that trusts only the genesis:  proven rows ──▶ the same engine ──▶ the same result
//! ```
//! The submodules define the functions, translate their arguments into proof requests, and
//! re-execute queries on the client ([`recheck`]).

mod functions;
mod recheck;
mod request;

pub(crate) use functions::{bind, functions};
pub use recheck::{Range, Recheck, RecheckError, RecheckResult, Rows};
