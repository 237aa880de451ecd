//! Contract calls that change nothing: simulations, and traces of recorded transactions.
//!
//! Both take the users of a `customer`, which is a client that may not read every wallet.
//!
//! # Invariant
//! A trace is returned only if its calls have the gas, the output and the events of their receipt.

use crate::ops::apply_within_limits;
use crate::ops::contract::run_message;
use crate::state::{BlockContext, State};
use crate::transaction::money::privacy::Restriction;
use crate::transaction::write_set::WriteSet;
use crate::transaction::{Context, Transaction};
use crate::work;
use kanjo_evm::{CallConfig, CallFrame, CallTracer, Message, Outcome};
use kanjo_types::contract::EvmCall;
use kanjo_types::invariant::guaranteed;
use kanjo_types::stored::{Entry, decode_signed};
use kanjo_types::{Operation, Refusal, TransactionId, UserId};
use std::cell::RefCell;

/// The reason why a simulation or a trace has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The result would reveal another customer's wallet.
    #[error("{}", Refusal::HiddenBalance)]
    Hidden,
    /// A customer has named a sender that is not its own.
    #[error("without the scope read-all, the sender must be an address of the credential's users")]
    Sender,
    /// The operation with this index comes before a call, and needs more than earlier rows.
    #[error("operation {0} cannot be executed again; only payments and holds may precede a call")]
    Unsupported(u32),
    /// The calls have not done what their receipt says.
    #[error("the transaction cannot be executed again exactly; a row that it read may be retired")]
    Diverged,
    /// The trace exceeds its limits.
    #[error("the trace has more than 4 MiB, or is more than 128 calls deep")]
    TooLarge,
}

impl State {
    /// Runs a message as if its caller had signed it, and discards the effects. Also returns the
    /// gas that it spent before refunds.
    ///
    /// # Errors
    /// [`CallError::Sender`] or [`CallError::Hidden`], for a customer.
    pub fn simulate(
        &self,
        block: BlockContext,
        message: Message,
        customer: Option<&[UserId]>,
    ) -> Result<(Outcome, u64), CallError> {
        let author = self.user_of(message.from);
        let has_sender = message.from != kanjo_types::Address::ZERO;
        if has_sender && customer.is_some_and(|users| !users.contains(&author)) {
            return Err(CallError::Sender);
        }
        let context = Context { author, ..Context::system(block, TransactionId::default()) };
        let (mut writes, restriction) =
            (WriteSet::default(), customer.map(Restriction::of_simulation));
        let mut tx = Transaction::begin(self, &mut writes, context);
        tx.restriction = restriction.as_ref();
        let outcome = run_message(&mut tx, message);
        if restriction.is_some_and(|it| it.withholds(false)) {
            return Err(CallError::Hidden);
        }
        Ok((outcome, writes.trace.map_or(0, |trace| trace.budget.spent())))
    }

    /// Executes a recorded transaction again, on the state [before](State::before) it, and returns
    /// the trace of each of its calls.
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn trace(
        &self,
        entry: &Entry,
        mut config: CallConfig,
        customer: Option<&[UserId]>,
    ) -> Result<Vec<CallFrame>, CallError> {
        let Some(receipt) = entry.evm_receipt() else { return Ok(Vec::new()) };
        let last = guaranteed(receipt.calls.last(), "a receipt has a call");
        let (signed, id) = guaranteed(decode_signed(&entry.raw).ok(), "it was executed");
        let has_failed = !entry.result.is_ok();
        config.with_log = config.with_log.filter(|_| !has_failed);
        let tracer = RefCell::new(CallTracer::new(config, customer.is_some()));
        let restriction = customer.map(|users| Restriction::of_transaction(users.iter().copied()));
        let block = BlockContext { height: entry.record.height, time_ms: entry.record.time_ms };
        let (author, parties) = (signed.body.author, signed.body.parties());
        let mut writes = WriteSet::default();
        let context = Context { block, id, author, parties, headers: &[] };
        let mut tx = Transaction::begin(self, &mut writes, context);
        (tx.restriction, tx.tracer) = (restriction.as_ref(), Some(&tracer));
        tx.work().add(work::of_transaction(&signed, entry.raw.len()));
        for (number, operation) in (0..=last.operation).zip(&signed.body.operations) {
            // These have passed, and change nothing that a contract reads.
            if matches!(operation, Operation::Require { .. } | Operation::Label { .. }) {
                continue;
            }
            if operation.as_contract().is_none() && !operation.has_dry_run() {
                return Err(CallError::Unsupported(number));
            }
            tx.begin_operation(number);
            if apply_within_limits(&mut tx, operation).is_err() {
                break;
            }
        }
        if restriction.is_some_and(|it| it.withholds(has_failed)) {
            return Err(CallError::Hidden);
        }
        let mut calls = writes.trace.map_or_else(Vec::new, |trace| trace.calls);
        if has_failed {
            let as_recorded = |call| EvmCall { created: None, logs: Vec::new(), ..call };
            calls = calls.pop().map(as_recorded).into_iter().collect();
        }
        if calls != receipt.calls {
            return Err(CallError::Diverged);
        }
        tracer.into_inner().finish().ok_or(CallError::TooLarge)
    }
}
