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

mod determinism;
mod functions;
mod recheck;
mod request;
mod verifier;

pub(crate) use functions::{ProofBudget, functions};
pub use recheck::{Range, Recheck, RecheckError, RecheckResult, Rows};
pub(crate) use verifier::Verifier;
