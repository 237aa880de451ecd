//! The recognition of a transaction that repeats an external id.
//!
//! # Invariant
//! Such a transaction fails as a duplicate, whatever else is wrong with it. Otherwise an order that
//! emptied a wallet would be declined when it is sent again.

use crate::transaction::Transaction;
use crate::work::OPERATION;
use kanjo_types::Operation;
use kanjo_types::record::{Record, RowKey, Table};

impl Transaction<'_> {
    /// Returns the index of the first label whose external id an earlier transaction has given to
    /// something else. The operations after the one with the index `failed` have not run.
    #[cold]
    pub(super) fn first_duplicate(&self, operations: &[Operation], failed: u32) -> Option<u32> {
        (0..).zip(operations).find_map(|(index, operation)| {
            let (target, label) = operation.as_label()?;
            let subject = target.subject(self.id());
            let key = RowKey::external_id(subject.kind(), label.external_id?, self.author());
            if index > failed {
                self.work().add(OPERATION);
            }
            let Record::ExternalId(old) = self.committed().record(Table::ExternalIds, key)? else {
                return None;
            };
            (old.subject != subject).then_some(index)
        })
    }
}
