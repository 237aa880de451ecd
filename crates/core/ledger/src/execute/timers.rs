//! Timers and system transactions: expiry of pending payments, execution of scheduled payments,
//! expiry of leases, and the purge of tables.
//!
//! System transactions have the author [`LEDGER`] and no signatures. Those fired by timers come
//! first in their block (member notices, which are submitted from outside, may appear anywhere; see
//! [`crate::ops::governance::membership`]). They are a function of the state and the block time
//! alone, so all nodes produce the same ones and an audit can recompute them.

use crate::execute::TransactionParts;
use crate::execute::context::ExecutionContext;
use crate::execute::work::{self, DUE_WORK_MAX};
use crate::ledger::{BlockContext, Ledger};
use crate::ops::money::schedule::is_open;
use bytes::Bytes;
use kanjo_types::record::auxiliary::{PendingStatus, ScheduleStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::{BODY_VERSION, LEDGER, RefusalError};
use kanjo_types::{
    ClientId, Hash, Operation, ResultCode, SignedTransaction, TransactionBody, UserId, codec,
};
use std::collections::BTreeSet;

/// Limit on the timers that fire in one block. The rest fire in later blocks, as they do once the
/// block's timers have used [`DUE_WORK_MAX`].
pub const TIMERS_PER_BLOCK_MAX: usize = 1_024;

/// Returns the ledger time, in milliseconds, at which the record's timer fires, or `None` if it has
/// no timer.
fn due_ms(record: &Record) -> Option<u64> {
    match record {
        // The first payment of a linked chain carries the timer for the whole chain.
        Record::Pending(pending)
            if pending.status == PendingStatus::Open && pending.chain == pending.id =>
        {
            pending.expires_ms.checked_add(1)
        }
        Record::Schedule(schedule) if schedule.status == ScheduleStatus::Active => {
            Some(schedule.next_ms)
        }
        Record::Relation(relation) => match relation.open_lease() {
            Some(lease) => lease.expires_ms,
            None => relation.purge.map(|purge| purge.due_ms),
        },
        _ => None,
    }
}

/// The keys under which one version of a row is in the [`TimerQueue`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TimerKeys {
    due_ms: Option<u64>,
    /// For a schedule that is active or waiting, its payer.
    payer: Option<UserId>,
    /// For a binding that needs a sync, its client and the time from which that is due.
    sync: Option<(ClientId, u64)>,
}

impl TimerKeys {
    pub(crate) fn of(record: &Record) -> Self {
        let payer = match record {
            Record::Schedule(schedule) if is_open(schedule) => Some(schedule.payer),
            _ => None,
        };
        let sync = match record {
            Record::Binding(binding) => {
                binding.sync_due_ms().map(|due_ms| (binding.client, due_ms))
            }
            _ => None,
        };
        Self { due_ms: due_ms(record), payer, sync }
    }
}

/// The timers in order of due time, the open schedules of each payer, and the syncs that each zone
/// waits for. Derived from the rows.
#[derive(Default)]
pub(crate) struct TimerQueue {
    due: BTreeSet<(u64, Table, RowKey)>,
    schedules: BTreeSet<(UserId, RowKey)>,
    syncs: BTreeSet<((ClientId, u64), RowKey)>,
}

impl TimerQueue {
    /// Replaces the entries of a row's `old` version by those of its `new` one.
    pub(crate) fn replace(&mut self, table: Table, key: RowKey, old: TimerKeys, new: TimerKeys) {
        if let Some(due_ms) = old.due_ms {
            self.due.remove(&(due_ms, table, key));
        }
        if let Some(payer) = old.payer {
            self.schedules.remove(&(payer, key));
        }
        if let Some(sync) = old.sync {
            self.syncs.remove(&(sync, key));
        }
        self.syncs.extend(new.sync.map(|sync| (sync, key)));
        self.due.extend(new.due_ms.map(|due_ms| (due_ms, table, key)));
        self.schedules.extend(new.payer.map(|payer| (payer, key)));
    }

    /// Removes the entries of all rows in a partition.
    pub(crate) fn clear_partition(&mut self, partition: u16) {
        self.due.retain(|(_, _, key)| key.partition() != partition);
        self.schedules.retain(|(_, key)| key.partition() != partition);
        self.syncs.retain(|(_, key)| key.partition() != partition);
    }

    /// Returns the keys of a payer's active and waiting schedules, in ascending order.
    pub(crate) fn schedules_of(&self, payer: UserId) -> impl Iterator<Item = RowKey> + '_ {
        self.schedules.range((payer, RowKey::MIN)..=(payer, RowKey::MAX)).map(|(_, key)| *key)
    }
}

impl Ledger {
    /// Returns the keys of a client's bindings whose sync is due at `time_ms`. Those whose last
    /// sync failed come last.
    pub fn due_syncs(&self, client: ClientId, time_ms: u64) -> impl Iterator<Item = RowKey> + '_ {
        let (first, last) = (((client, 0), RowKey::MIN), ((client, time_ms), RowKey::MAX));
        self.timers.syncs.range(first..=last).map(|(_, key)| *key)
    }

    /// Returns the time of the earliest timer, in milliseconds.
    #[must_use]
    pub fn next_due_ms(&self) -> Option<u64> {
        self.timers.due.first().map(|(due_ms, _, _)| *due_ms)
    }

    /// Runs up to [`TIMERS_PER_BLOCK_MAX`] timers that are due at the time of `block`, as its first
    /// transactions. Call it once, at the start of the block.
    ///
    /// # Errors
    /// A refusal if an entry cannot be recorded, which does not happen in a consistent ledger.
    pub fn run_timers(&mut self, block: BlockContext) -> Result<Vec<Entry>, RefusalError> {
        let due = self.timers.due.iter().take_while(|(due_ms, _, _)| *due_ms <= block.time_ms);
        let due: Vec<(Table, RowKey)> =
            due.take(TIMERS_PER_BLOCK_MAX).map(|(_, table, key)| (*table, *key)).collect();
        let mut entries = Vec::with_capacity(due.len());
        for (position, (table, key)) in (0u32..).zip(due) {
            let Some(operation) = self.timer_operation(table, key) else { continue };
            entries.push(self.run_timer(block, position, operation)?);
            if self.block_work >= DUE_WORK_MAX {
                break;
            }
        }
        Ok(entries)
    }

    fn timer_operation(&self, table: Table, key: RowKey) -> Option<Operation> {
        match &self.auxiliary(table).get(&key)?.record {
            Record::Pending(pending) => Some(Operation::ExpirePending { pending: pending.id }),
            Record::Schedule(schedule) => Some(Operation::RunSchedule {
                schedule: schedule.id,
                version: schedule.links.version,
            }),
            Record::Relation(relation) => Some(Operation::PurgeRelation {
                relation: relation.number,
                version: relation.links.version,
            }),
            _ => None,
        }
    }

    fn run_timer(
        &mut self,
        block: BlockContext,
        position: u32,
        operation: Operation,
    ) -> Result<Entry, RefusalError> {
        let transaction = self.system_transaction(block, 0, operation);
        let body = &transaction.body;
        let ctx = ExecutionContext {
            block,
            id: body.id(),
            number: 0,
            author: LEDGER,
            parties: &[],
            headers: &[],
        };
        self.write_set.clear();
        let bytes = codec::length(&transaction);
        self.write_set.work.add(work::of_transaction(&transaction, bytes) + work::OPERATION);
        let result = match body.operations.first() {
            Some(Operation::ExpirePending { pending }) => self.expire_pending(&ctx, *pending),
            Some(Operation::RunSchedule { schedule, .. }) => self.run_schedule(&ctx, *schedule),
            Some(Operation::PurgeRelation { relation, .. }) => self.purge_relation(&ctx, *relation),
            _ => Err(ResultCode::NotPermitted),
        };
        assert_eq!(result, Ok(()), "a due timer always succeeds");
        self.block_work += self.transaction_work();
        self.record_system_transaction(block, position, &transaction)
    }

    /// Builds a system transaction.
    pub(crate) fn system_transaction(
        &self,
        block: BlockContext,
        salt: u64,
        operation: Operation,
    ) -> SignedTransaction {
        let body = TransactionBody {
            version: BODY_VERSION,
            chain: self.chain(),
            author: LEDGER,
            valid_until_ms: block.time_ms,
            salt,
            operations: vec![operation],
            idempotency_key: None,
        };
        SignedTransaction { body, signatures: Default::default() }
    }

    /// Commits the current write set as a system transaction.
    pub(crate) fn record_system_transaction(
        &mut self,
        block: BlockContext,
        position: u32,
        transaction: &SignedTransaction,
    ) -> Result<Entry, RefusalError> {
        let raw = Bytes::from(codec::to_bytes(transaction));
        let parts = TransactionParts {
            raw: &raw,
            id: transaction.body.id(),
            witness: transaction.witness(),
            author_record: Hash::ZERO,
            operations: &transaction.body.operations,
        };
        Ok(self.conclude(block, position, &parts, None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TOKEN, TestLedger};
    use kanjo_types::Amount;
    use kanjo_types::money::CHAIN_MAX;
    use kanjo_types::policy::Policy;

    #[test]
    fn many_long_chains_expire_in_several_blocks() {
        const CHAINS: usize = 127;
        let mut bench = TestLedger::new(&["bank", "ann", "bob"], Policy::default());
        bench.issue("ann", 20_000);
        let expires_ms = bench.time_ms + 1_000;
        for _ in 0..2 {
            let reserve = |number| Operation::Reserve {
                token: TOKEN,
                from: bench.wallet("ann"),
                to: bench.wallet("bob"),
                amount: Amount(1),
                expires_ms,
                agent: None,
                linked: number % CHAIN_MAX > 0,
                reference: String::new(),
            };
            let operations = (0..CHAINS * CHAIN_MAX).map(reserve).collect();
            bench.run_ok(&["ann"], operations);
        }
        let time_ms = expires_ms + 1;
        let mut result = Vec::new();
        while bench.ledger.next_due_ms().is_some() {
            let block = BlockContext { height: 4 + result.len() as u64, time_ms };
            bench.ledger.begin_block(block);
            result.push(bench.ledger.run_timers(block).expect("sound").len());
            assert!(bench.ledger.block_work() < DUE_WORK_MAX + bench.ledger.transaction_work());
            assert!(!bench.ledger.is_block_full(), "payments fit into the same block");
            bench.ledger.end_block();
        }
        assert_eq!(result, [53, 53, 53, 53, 42]);
        assert_eq!(bench.balance("ann"), 20_000);
    }
}
