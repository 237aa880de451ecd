//! Runs the operations of a transaction against a write set, without changing the state.

use crate::admission::VerifiedTransaction;
use crate::ops::apply_within_limits;
use crate::ops::contract::finish_calls;
use crate::ops::tables::finish_relations;
use crate::state::{BlockContext, State};
use crate::transaction::money::privacy::Restriction;
use crate::transaction::write_set::WriteSet;
use crate::transaction::{Context, Transaction};
use crate::work;
use kanjo_types::Operation;
use kanjo_types::fast_path::FastPath;
use kanjo_types::outcome::ResultCode;

/// Number of operations whose wallet states are looked up in one batch.
const LOOK_AHEAD_MAX: usize = 32;

impl State {
    /// Runs the operations, and leaves their effects in `writes`. Returns the failure code and the
    /// index of the failed operation, if there is one.
    pub(super) fn run_operations(
        &self,
        writes: &mut WriteSet,
        block: BlockContext,
        transaction: &VerifiedTransaction,
        restriction: Option<&Restriction>,
    ) -> Option<(ResultCode, u32)> {
        let prepared = transaction.prepared();
        let body = &prepared.transaction().body;
        let (author, parties, headers) = (body.author, body.parties(), transaction.headers());
        let context = Context { block, id: prepared.id(), author, parties, headers };
        let mut tx = Transaction::begin(self, writes, context);
        tx.restriction = restriction;
        tx.external_id = prepared.external_id.filter(|_| FastPath::SimpleTransfers.enter());
        tx.work().add(work::of_transaction(prepared.transaction(), prepared.raw().len()));
        let (mut failure, looks_ahead) =
            (None, body.operations.len() > 2 && !prepared.is_payment());
        for (number, operation) in (0u32..).zip(&body.operations) {
            tx.begin_operation(number);
            if looks_ahead && (number as usize).is_multiple_of(LOOK_AHEAD_MAX) {
                self.look_ahead(body.operations.get(number as usize..).unwrap_or_default());
            }
            if let Err(code) = apply_within_limits(&mut tx, operation) {
                failure = Some((code, number));
                break;
            }
        }
        if failure.is_none() && !tx.writes.relations.is_untouched() {
            failure = finish_relations(&mut tx).err();
        }
        failure = tx.disclosed_failure(&body.operations, failure);
        tx.note_private_operations();
        if let Some(trace) = tx.writes.trace.take() {
            failure = finish_calls(&mut tx, *trace, failure);
        }
        tx.meter(&body.operations, prepared.raw().len(), failure.is_some());
        tx.finish();
        failure
    }

    /// Loads the rows of the next operations into the CPU cache.
    fn look_ahead(&self, operations: &[Operation]) {
        let next = operations.iter().take(LOOK_AHEAD_MAX);
        let states = next.flat_map(|operation| operation.touches().into_iter().flatten());
        self.states().warm(states.clone());
        self.wallets().warm(states.map(|(wallet, _)| wallet));
    }
}
