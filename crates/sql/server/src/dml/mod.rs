//! Changes to rows, sequences and payments.
//!
//! The engine computes the new rows. This module checks their constraints, performs referential
//! actions and puts the result into the transaction's write set.
//!
//! ```text
//!  each row          NOT NULL, CHECK, unique keys that are not deferrable
//!  end of statement  referential actions, foreign keys, deferrable unique keys
//!  COMMIT            deferred constraints; then the ledger checks everything again
//! ```
//! # Invariants
//! - A search for a constraint enters the read set only if it fails the statement, because a client
//!   can act on the error. Otherwise the ledger's own check covers concurrent changes.
//! - An error shows the values of a row only to a user who may read its table.

mod bulk;
mod changes;
mod checks;
mod locks;
mod pay;
mod sequence;
mod sequence_functions;
mod store;
mod violation;
mod writer;
mod zones;

pub(crate) use bulk::{BulkInsert, Defaults};
pub(crate) use checks::{Deferred, prepare_commit, set_constraints};
pub(crate) use pay::{adds_operation, check_statement, check_stored};
pub(crate) use sequence::{Sequences, SessionSequences, reset_sequence, sequence_state};
pub(crate) use sequence_functions::{RIGHT_USAGE, sequence_table};
pub(crate) use store::Store;
pub(crate) use violation::Violations;
pub(crate) use writer::writer;

use kanjo_sql_types::function::Function;

/// Returns the sequence functions, `kanjo.pay` and the functions of zones.
pub(crate) fn functions() -> Vec<Function> {
    sequence_functions::functions().into_iter().chain(pay::functions()).collect()
}
