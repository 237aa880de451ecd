//! Dry runs: the real rules run on an unsigned transaction, and its effects are discarded.

use crate::admission::unknown_author;
use crate::ops::apply_within_limits;
use crate::state::{BlockContext, State};
use crate::transaction::money::dry_run::{DryRunNotes, PlannedMovement, PlannedState};
use crate::transaction::write_set::WriteSet;
use crate::transaction::{Context, Transaction};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Hash, TransactionBody};
use std::cell::RefCell;

/// What a transaction would do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DryRunOutcome {
    /// The failure code and the index of the failed operation.
    pub failure: Option<(ResultCode, u32)>,
    /// The movements in order. After a failure, they end with the operation that failed.
    pub movements: Vec<PlannedMovement>,
    /// The resulting wallet states. Empty after a failure, or if rules were skipped.
    pub states: Vec<PlannedState>,
    /// Whether rules about the wallets of others were skipped.
    pub has_skipped_rules: bool,
}

impl State {
    /// Runs `body` in `block` as if its author and its parties had signed it, and changes nothing.
    /// `headers` are those of [`crate::admission::required_header_heights`].
    ///
    /// If `is_restricted`, the outcome depends on no wallet but the signers', except that others
    /// must exist. The caller must still check which conditions the client may use.
    ///
    /// # Errors
    /// The refusal of an invalid body, of an unknown or suspended signer, or
    /// [`Refusal::NoDryRun`].
    pub fn dry_run(
        &self,
        block: BlockContext,
        body: &TransactionBody,
        headers: &[(u64, Hash)],
        is_restricted: bool,
    ) -> Result<DryRunOutcome, RefusalError> {
        if let Some(index) = body.operations.iter().position(|it| !it.has_dry_run()) {
            return Err(RefusalError::new(Refusal::NoDryRun, format!("operations[{index}].type")));
        }
        body.validate()?;
        let (author, parties) = (body.author, body.parties());
        if parties.iter().chain([&author]).any(|user| self.users().get(user).is_none()) {
            return Err(unknown_author());
        }
        self.check_not_suspended(body)?;
        let notes = RefCell::new(DryRunNotes { is_restricted, ..DryRunNotes::default() });
        let mut writes = WriteSet::default();
        let context = Context { block, id: body.id(), author, parties, headers };
        let mut tx = Transaction::begin(self, &mut writes, context);
        tx.dry_run = Some(&notes);
        let failure = (0..).zip(&body.operations).find_map(|(number, operation)| {
            tx.begin_operation(number);
            apply_within_limits(&mut tx, operation).err().map(|code| (code, number))
        });
        let failure = tx.disclosed_failure(&body.operations, failure);
        let DryRunNotes { movements, has_skipped_rules, .. } = notes.take();
        let is_exact = failure.is_none() && !has_skipped_rules;
        let states = if is_exact { tx.planned_states() } else { Vec::new() };
        Ok(DryRunOutcome { failure, movements, states, has_skipped_rules })
    }
}
