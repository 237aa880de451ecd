//! Plans: the operations of a request, and what they count for in the limits of its client.
//!
//! # Invariant
//! An [`Outlay`] is an upper bound that the ledger enforces. Where it depends on the state, the
//! transaction has a condition on that state.

use kanjo_custody::{Assessment, Kind, Outlay};
use kanjo_types::Operation;

/// The operations of one transaction, with their assessment.
#[derive(Debug)]
pub(crate) struct Plan {
    pub operations: Vec<Operation>,
    pub assessment: Assessment,
}

impl Plan {
    /// Returns the plan of operations that do not state their `kind`, or all that they pay. A
    /// client with limits could otherwise not have them signed.
    pub(crate) fn assessed(operations: Vec<Operation>, kind: Kind, outlay: Option<Outlay>) -> Self {
        let stated = kanjo_custody::kinds(&operations).into_iter();
        let kinds = stated.map(|it| if it == Kind::Other { kind } else { it }).collect();
        Self { operations, assessment: Assessment { kinds, outlays: Vec::from_iter(outlay) } }
    }
}

impl From<Vec<Operation>> for Plan {
    fn from(operations: Vec<Operation>) -> Self {
        Self { assessment: Assessment::of(&operations), operations }
    }
}
