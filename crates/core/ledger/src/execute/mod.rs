//! Transaction execution: applies one verified transaction to the current state.
//!
//! Operations run in order against a write set. If all succeed, the transaction record is created,
//! then the new record versions, and then the tables are updated. If one fails, the write set is
//! discarded and the failure is recorded under the transaction id. A failure
//! changes the author's [log budget](crate::transaction::log_budget); only a failed
//! [contract call](crate::ops::contract) leaves other rows.

mod batch;
pub(crate) mod calls;
mod checks;
pub(crate) mod dry_run;
pub(crate) mod growth;
mod idempotency;
mod notice;
mod packets;
pub(crate) mod parallel;
mod run;
mod timers;

use crate::admission::VerifiedTransaction;
use crate::state::{BlockContext, State};
use crate::transaction::commit::TransactionParts;
use crate::transaction::money::privacy::Restriction;
use crate::transaction::relations::Violation;
use crate::transaction::write_set::WriteSet;
use kanjo_cache::Storage;
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Genesis, Hash, UserId};
use std::sync::Arc;

/// The result of running a transaction's operations, before its write set is committed.
struct Attempt {
    author_record: Hash,
    /// The failure code and the index of the failed operation.
    failure: Option<(ResultCode, u32)>,
}

impl<'a> TransactionParts<'a> {
    /// Returns the parts of a transaction submitted by a client.
    pub(crate) fn from_verified(transaction: &'a VerifiedTransaction, author_record: Hash) -> Self {
        let prepared = transaction.prepared();
        Self {
            raw: prepared.raw(),
            id: prepared.id(),
            witness: prepared.witness(),
            author_record,
            operations: &prepared.transaction().body.operations,
        }
    }
}

/// A ledger: its [`State`], to which it dereferences, and the execution of transactions against it.
pub struct Ledger {
    state: State,
    /// The write set of the transaction that ran last.
    writes: WriteSet,
    /// The work of all transactions that were refused after they had run.
    refused_work: u64,
    ethereum_height: Option<u64>,
}

impl std::ops::Deref for Ledger {
    type Target = State;

    fn deref(&self) -> &State {
        &self.state
    }
}

impl Ledger {
    /// Returns the state for a change that is not a transaction: the beginning or end of a block, a
    /// flush, a redo or a rollback.
    pub fn state_mut(&mut self) -> &mut State {
        &mut self.state
    }

    /// Creates an empty ledger in memory, with the rules of `genesis`. The caller must still
    /// [apply](State::redo) the rows of block 0.
    #[must_use]
    pub fn new(genesis: &Genesis) -> Self {
        Self::open(genesis, &Storage::in_memory())
    }

    /// Opens the ledger as of the last flush to `storage`, or an empty one if there was none. This
    /// and every later look-up [unwinds](Storage::guard) if the store fails.
    #[must_use]
    pub fn open(genesis: &Genesis, storage: &Arc<Storage>) -> Self {
        let (state, writes) = (State::open(genesis, storage), WriteSet::default());
        Self { state, writes, refused_work: 0, ethereum_height: None }
    }

    /// Executes a transaction at `position` in `block`. The caller must record the returned entry,
    /// whether the transaction succeeded or failed.
    ///
    /// # Errors
    /// A refusal, which changes nothing and must not be recorded: the transaction is for another
    /// chain, has expired or is valid for too long, its id or idempotency key is already used, a
    /// signer is unknown or suspended, its signatures no longer match the signers' keys, the block
    /// [is full](State::is_block_full), or the author's log budget does not cover it.
    pub fn execute(
        &mut self,
        block: BlockContext,
        position: u32,
        transaction: &VerifiedTransaction,
    ) -> Result<Entry, RefusalError> {
        self.execute_for(block, position, transaction, false)
    }

    /// Works like [`Ledger::execute`], for a transaction that a client has submitted.
    ///
    /// # Errors
    /// If the client `is_customer`, and so may not read every wallet, also
    /// [`Refusal::HiddenBalance`] for contract calls whose outcome would reveal one.
    pub fn execute_for(
        &mut self,
        block: BlockContext,
        position: u32,
        transaction: &VerifiedTransaction,
        is_customer: bool,
    ) -> Result<Entry, RefusalError> {
        let body = &transaction.prepared().transaction().body;
        let is_restricted =
            is_customer && body.operations.iter().any(|it| it.as_contract().is_some());
        let signers = body.parties().iter().copied().chain([body.author]);
        let restriction = is_restricted.then(|| Restriction::of_transaction(signers));
        let Attempt { author_record, failure } =
            self.attempt(block, position, transaction, restriction.as_ref())?;
        if body.ethereum().is_some() {
            self.ethereum_height = Some(block.height);
        }
        let parts = TransactionParts::from_verified(transaction, author_record);
        let mut entry = self.state.conclude(&self.writes, block, position, &parts, failure);
        self.state.charge_failure(block, &mut entry, body.author, self.writes.log_charge);
        Ok(entry)
    }

    /// Runs the operations against the write set, and marks the id and the idempotency key as used.
    ///
    /// # Errors
    /// See [`Ledger::execute`].
    fn attempt(
        &mut self,
        block: BlockContext,
        position: u32,
        transaction: &VerifiedTransaction,
        restriction: Option<&Restriction>,
    ) -> Result<Attempt, RefusalError> {
        let author_record = self.state.admit(block, transaction)?;
        let failure = self.state.run_operations(&mut self.writes, block, transaction, restriction);
        let work = self.transaction_work() + self.writes.gas_work;
        let body = &transaction.prepared().transaction().body;
        let bytes = transaction.prepared().raw().len();
        let mut checked = self.check_log_budget(&self.writes, body, bytes, block.time_ms, failure);
        if restriction.is_some_and(|it| it.withholds(failure.is_some() || checked.is_err())) {
            checked = Err(RefusalError::new(Refusal::HiddenBalance, "body.operations"));
        }
        if let Err(refused) = checked {
            self.refused_work += work;
            return Err(refused);
        }
        self.state.accept(block, transaction.prepared());
        self.state.changes.work += work;
        // A failed transaction writes none of what it has staged.
        self.state.changes.weight += if failure.is_none() { self.writes.weight } else { 0 };
        self.state.remember_outcome(block, position, transaction.prepared(), failure);
        Ok(Attempt { author_record, failure })
    }

    /// Returns the work of the transaction that was recorded last, in units.
    #[must_use]
    pub fn transaction_work(&self) -> u64 {
        self.writes.work.spent()
    }

    /// Returns the height of the last Ethereum transaction that was executed since the ledger was
    /// opened.
    #[must_use]
    pub fn ethereum_height(&self) -> Option<u64> {
        self.ethereum_height
    }

    /// Returns the total work of the transactions that were refused after they had run, in units.
    /// No block contains it, but it has taken time.
    #[must_use]
    pub fn refused_work(&self) -> u64 {
        self.refused_work
    }

    /// Returns the users whom the transaction that was executed last, on its own, has taken close
    /// to a quota, or would have taken beyond one.
    pub fn users_near_quota(&self) -> impl Iterator<Item = UserId> {
        self.writes.users_near_quota(&self.state)
    }

    /// Returns where the last executed transaction failed, if it failed in a user-defined table.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        self.writes.relations.violation.as_ref()
    }
}
