//! Timers and system transactions: expiry of holds, requests, bundles, proposals and leases,
//! execution of scheduled payments, and the purge of tables.
//!
//! System transactions have the author [`LEDGER`] and no signatures. Those fired by timers come
//! first in their block (member notices, which are submitted from outside, may appear anywhere; see
//! [`crate::ops::governance::membership`]). They are a function of the state and the block time
//! alone, so all nodes produce the same ones and an audit can recompute them.

use crate::execute::Ledger;
use crate::ops::apply;
use crate::state::BlockContext;
use crate::transaction::commit::TransactionParts;
use crate::transaction::{Context, Transaction};
use crate::work::{self, BLOCK_WEIGHT_MAX, DUE_WORK_MAX};
use bytes::Bytes;
use kanjo_types::stored::Entry;
use kanjo_types::transaction::LEDGER;
use kanjo_types::{Hash, Operation, SignedTransaction, TransactionBody, codec};

/// Limit on the timers that fire in one block. The rest fire in later blocks, as they do once the
/// block's timers have used [`DUE_WORK_MAX`].
pub const TIMERS_PER_BLOCK_MAX: usize = 1_024;

impl Ledger {
    /// Runs up to [`TIMERS_PER_BLOCK_MAX`] timers that are due at the time of `block`, as its first
    /// transactions. Call it once, at the start of the block.
    pub fn run_timers(&mut self, block: BlockContext) -> Vec<Entry> {
        let due: Vec<_> = self.indexes.due_at(block.time_ms).take(TIMERS_PER_BLOCK_MAX).collect();
        let mut entries = Vec::with_capacity(due.len());
        for (position, (table, key)) in (0u32..).zip(due) {
            let Some(operation) = self.timer_operation(table, key) else { continue };
            entries.push(self.run_timer(block, position, &operation));
            if self.changes.work >= DUE_WORK_MAX || self.changes.weight >= BLOCK_WEIGHT_MAX / 2 {
                break;
            }
        }
        entries
    }

    /// Builds a system transaction.
    pub(crate) fn system_transaction(
        &self,
        block: BlockContext,
        salt: u64,
        operation: Operation,
    ) -> SignedTransaction {
        let operations = vec![operation];
        let body = TransactionBody {
            version: TransactionBody::version_for(&operations),
            chain: self.chain(),
            author: LEDGER,
            valid_until_ms: block.time_ms,
            salt,
            operations,
            idempotency_key: None,
        };
        SignedTransaction { body, signatures: Default::default() }
    }

    /// Runs `rule`, which cannot fail, and commits its effects as those of a system transaction.
    pub(crate) fn run_system_transaction(
        &mut self,
        block: BlockContext,
        position: u32,
        transaction: &SignedTransaction,
        rule: impl FnOnce(&mut Transaction<'_>),
    ) -> Entry {
        let id = transaction.body.id();
        let mut tx = Transaction::begin(&self.state, &mut self.writes, Context::system(block, id));
        rule(&mut tx);
        tx.finish();
        let parts = TransactionParts {
            raw: &Bytes::from(codec::to_bytes(transaction)),
            id,
            witness: transaction.witness(),
            author_record: Hash::ZERO,
            operations: &transaction.body.operations,
        };
        self.state.conclude(&self.writes, block, position, &parts, None)
    }

    fn run_timer(&mut self, block: BlockContext, position: u32, operation: &Operation) -> Entry {
        let transaction = self.system_transaction(block, 0, operation.clone());
        let entry = self.run_system_transaction(block, position, &transaction, |tx| {
            tx.work().add(work::of_transaction(&transaction, codec::length(&transaction)));
            assert_eq!(apply(tx, operation), Ok(()), "a due timer always succeeds");
        });
        self.state.changes.work += self.transaction_work();
        self.state.changes.weight += self.writes.weight;
        entry
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TOKEN, TestLedger};
    use kanjo_types::Amount;
    use kanjo_types::money::CHAIN_MAX;
    use kanjo_types::policy::Policy;
    use kanjo_types::transaction::Reserve;

    #[test]
    fn many_long_chains_expire_in_several_blocks() {
        const CHAINS: usize = 127;
        let mut bench = TestLedger::new(&["bank", "ann", "bob"], Policy::default());
        bench.issue("ann", 20_000);
        let expires_ms = bench.time_ms + 1_000;
        for _ in 0..2 {
            let reserve = |number| {
                Operation::Reserve(Reserve {
                    token: TOKEN,
                    from: bench.wallet("ann"),
                    to: bench.wallet("bob"),
                    amount: Amount(1),
                    expires_ms,
                    agent: None,
                    linked: number % CHAIN_MAX > 0,
                    reference: String::new(),
                    tolerance: Amount::ZERO,
                })
            };
            let operations = (0..CHAINS * CHAIN_MAX).map(reserve).collect();
            bench.run_ok(&["ann"], operations);
        }
        let time_ms = expires_ms + 1;
        let mut result = Vec::new();
        while bench.ledger.next_due_ms().is_some() {
            let block = BlockContext { height: 4 + result.len() as u64, time_ms };
            bench.ledger.state_mut().begin_block(block);
            result.push(bench.ledger.run_timers(block).len());
            assert!(bench.ledger.block_work() < DUE_WORK_MAX + bench.ledger.transaction_work());
            assert!(!bench.ledger.is_block_full(), "payments fit into the same block");
            bench.ledger.state_mut().end_block();
        }
        assert_eq!(result, [50, 50, 50, 50, 50, 4]);
        assert_eq!(bench.balance("ann"), 20_000);
    }
}
