//! Plans: the operations of a request, and what they count for in the limits of its client.
//!
//! # Invariant
//! An [`Outlay`] is an upper bound that the ledger enforces. Where it depends on the state, the
//! transaction has a condition on that state.

use crate::problem::{self, Result};
use kanjo_custody::{Assessment, Kind, Outlay};
use kanjo_types::Operation;
use kanjo_types::label::LabelTarget;
use kanjo_types::money::PARTIES_MAX;
use std::collections::BTreeSet;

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

    /// Returns the plan that carries out all of `plans` in one transaction, in their order.
    ///
    /// # Errors
    /// Fails, and names `field`, if more customers must sign than a transaction allows.
    pub(crate) fn join(plans: Vec<Self>, field: &str) -> Result<Self> {
        let parties = |operation: &Operation| match operation {
            Operation::Parties { users } => Some(users.clone()),
            _ => None,
        };
        let users = plans.iter().filter_map(|it| parties(it.operations.first()?)).flatten();
        let users = Vec::from_iter(BTreeSet::from_iter(users));
        if users.len() > PARTIES_MAX {
            let detail = format!(
                "This takes money from {} customers, but one transaction can from at most \
                 {PARTIES_MAX}. Divide it into several requests.",
                users.len()
            );
            return Err(problem::invalid("too_many_payers", &detail, field));
        }
        let mut joined =
            Self::from(Vec::from_iter((!users.is_empty()).then_some(Operation::Parties { users })));
        for Self { operations, assessment } in plans {
            let skipped = usize::from(operations.first().and_then(parties).is_some());
            let start = joined.operations.len();
            for mut operation in operations.into_iter().skip(skipped) {
                if let Operation::Label { target: LabelTarget::Operation(index), .. } =
                    &mut operation
                {
                    *index = u32::try_from(*index as usize - skipped + start).unwrap_or(u32::MAX);
                }
                joined.operations.push(operation);
            }
            joined.assessment.kinds.extend(assessment.kinds);
            joined.assessment.outlays.extend(assessment.outlays);
        }
        Ok(joined)
    }
}

impl From<Vec<Operation>> for Plan {
    fn from(operations: Vec<Operation>) -> Self {
        Self { assessment: Assessment::of(&operations), operations }
    }
}
