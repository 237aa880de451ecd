//! Execution on a sharded ledger: predicts the rows that a transaction needs, takes it back if it
//! needs others, and records what it has read for the endorsers.

use super::draft::is_divisible;
use super::{BorrowedRows, NotHeld, READS, ShardKey, catch_rows};
use crate::admission::VerifiedTransaction;
use crate::execute::TransactionParts;
use crate::execute::context::ExecutionContext;
use crate::execute::write_set::WriteKey;
use crate::ledger::{BlockContext, Ledger};
use crate::state::dedup::DedupKey;
use kanjo_types::invariant::guaranteed;
use kanjo_types::money::Leg;
use kanjo_types::record::RowKey;
use kanjo_types::relation::StagingStep;
use kanjo_types::row::{RowChange, Value};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{
    Operation, Record, ResultCode, SignedTransaction, Table, TokenId, TransactionBody, UserId,
    WalletId, codec,
};

/// The number of keys after which a draft takes no further transaction: about 8 MB of rows.
const DRAFT_KEYS_MAX: usize = 1 << 15;

/// Returns the keys that admission reads for a transaction: its signers, and the balances of a
/// single transfer.
pub fn signer_keys(body: &TransactionBody) -> impl Iterator<Item = ShardKey> {
    let sender = body.ethereum().map(|(sender, _)| sender.user(body.chain));
    let users = body.parties().iter().copied().chain([body.author]).chain(sender);
    let single = body.operations.first().filter(|_| body.operations.len() == 1);
    users.map(ShardKey::User).chain(single.into_iter().flat_map(touched_keys))
}

fn touched_keys(operation: &Operation) -> impl Iterator<Item = ShardKey> {
    operation.touches().into_iter().flatten().map(|(wallet, token)| ShardKey::State(wallet, token))
}

fn leg_keys(legs: &[Leg]) -> impl Iterator<Item = ShardKey> {
    legs.iter().flat_map(|leg| [leg.from, leg.to].map(|wallet| ShardKey::State(wallet, leg.token)))
}

/// Returns the users and wallets that rows of a user table may refer to.
fn linked_keys(changes: &[RowChange]) -> impl Iterator<Item = ShardKey> {
    let values = changes.iter().flat_map(|change| match change {
        RowChange::Insert { values } | RowChange::Update { values, .. } => values.as_slice(),
        RowChange::Delete { .. } => &[],
    });
    values.filter_map(|value| {
        let Value::Text(text) = value else { return None };
        let id = text.starts_with("kj").then_some(text)?;
        id.parse().map(ShardKey::Wallet).or_else(|_| id.parse().map(ShardKey::User)).ok()
    })
}

/// Runs `work` like [`catch_rows`], and also returns the keys that it read.
fn with_reads<T>(work: impl FnOnce() -> T) -> Result<(T, Vec<ShardKey>), Vec<ShardKey>> {
    READS.set(Some(Vec::new()));
    let result = catch_rows(work);
    let reads = guaranteed(READS.take(), "reads are not tracked twice");
    Ok((result?, reads))
}

impl Ledger {
    /// Appends the keys that a transaction will probably read. Reading any other costs a round trip
    /// and another attempt.
    pub fn predict_reads(&self, body: &TransactionBody, keys: &mut Vec<ShardKey>) {
        keys.extend(signer_keys(body));
        for operation in &body.operations {
            keys.extend(touched_keys(operation));
            match operation {
                Operation::Transfer { token, .. } => keys.extend(self.fee_key(*token)),
                Operation::CreateUser { access, number } => {
                    keys.push(ShardKey::User(UserId::derive(body.chain, access, *number)))
                }
                Operation::CreateWallet { owner, number } => {
                    let wallet = WalletId::derive(body.chain, *owner, *number);
                    keys.extend([ShardKey::User(*owner), ShardKey::Wallet(wallet)]);
                }
                Operation::Reserve { token, from, to, .. }
                | Operation::Schedule { token, from, to, .. } => {
                    keys.extend([from, to].map(|wallet| ShardKey::State(*wallet, *token)));
                }
                Operation::PayInterest { token, from, to, .. } => {
                    keys.extend(
                        to.iter().chain([from]).map(|wallet| ShardKey::State(*wallet, *token)),
                    );
                }
                Operation::Write { changes, .. } => keys.extend(linked_keys(changes)),
                Operation::Stage { step } => {
                    if let StagingStep::Write { changes, .. } = &**step {
                        keys.extend(linked_keys(changes));
                    }
                }
                Operation::ProposeBundle { legs, .. } => keys.extend(leg_keys(legs)),
                Operation::AgreeBundle { bundle } => {
                    self.predict_item(Table::Bundles, RowKey::item(bundle.0), keys)
                }
                Operation::Post { pending, .. } | Operation::Void { pending } => {
                    self.predict_item(Table::PendingPayments, RowKey::item(pending.0), keys);
                }
                Operation::NetPayments { schedules, .. } => {
                    for schedule in schedules {
                        self.predict_item(Table::Schedules, RowKey::item(schedule.0), keys);
                    }
                }
                _ => {}
            }
        }
    }

    /// Appends the keys of the balances that a bundle, hold or schedule names.
    fn predict_item(&self, table: Table, key: RowKey, keys: &mut Vec<ShardKey>) {
        let (token, wallets) = match self.auxiliary(table).get(&key).map(|row| &row.record) {
            Some(Record::Bundle(bundle)) => return keys.extend(leg_keys(&bundle.legs)),
            Some(Record::Schedule(it)) => (it.token, [it.from, it.to]),
            Some(Record::Pending(it)) => {
                for member in
                    it.members.iter().filter(|member| it.chain == it.id && **member != it.id)
                {
                    self.predict_item(table, RowKey::item(member.0), keys);
                }
                (it.token, [it.from, it.to])
            }
            _ => return,
        };
        keys.extend(wallets.map(|wallet| ShardKey::State(wallet, token)));
        keys.extend(self.fee_key(token));
    }

    fn fee_key(&self, token: TokenId) -> Option<ShardKey> {
        Some(ShardKey::State(self.rules(token, u64::MAX)?.fee_receiver()?, token))
    }

    /// [`Ledger::execute`] on a sharded ledger.
    pub(crate) fn execute_sharded(
        &mut self,
        block: BlockContext,
        position: u32,
        transaction: &VerifiedTransaction,
    ) -> Result<Entry, RefusalError> {
        let (prepared, before) = (transaction.prepared(), (self.executed_height, self.block_work));
        let author_record = self.admit(block, transaction)?;
        let attempt = with_reads(|| {
            let failure = self.run_operations(block, transaction);
            self.read_link_targets();
            failure
        });
        let (failure, reads) = attempt.unwrap_or_else(|mut missing| {
            missing.extend(self.probe_operations(block, transaction));
            self.dedup_window.remove(DedupKey::of(prepared));
            (self.executed_height, self.block_work) = before;
            self.write_set.clear();
            NotHeld::Rows(missing).unwind()
        });
        self.block_work += self.transaction_work();
        self.remember_outcome(block, position, prepared, failure);
        let parts = TransactionParts::from_verified(transaction, author_record);
        let entry = catch_rows(|| self.conclude(block, position, &parts, failure));
        let entry = guaranteed(entry.ok(), "a commit reads only link targets");
        let body = &prepared.transaction().body;
        // An audit has no undo log, and makes no drafts.
        if self.undo.is_some() && !is_divisible(&entry, body) {
            self.shard.reads.extend(reads.into_iter().chain(signer_keys(body)));
        }
        Ok(entry)
    }

    /// Tries all operations of a batch within one budget of work and gas, and returns the keys that
    /// they lack. Otherwise a batch of n operations could be executed n times.
    fn probe_operations(
        &mut self,
        block: BlockContext,
        transaction: &VerifiedTransaction,
    ) -> Vec<ShardKey> {
        let operations = &transaction.prepared().transaction().body.operations;
        let (ctx, mut missing) = (ExecutionContext::of(block, transaction), Vec::new());
        self.write_set.clear();
        for (number, operation) in (0..).zip(operations).filter(|_| operations.len() > 1) {
            self.write_set.author = ctx.author;
            let ctx = ExecutionContext { number, ..ctx };
            match catch_rows(|| self.apply_within_limits(&ctx, operation)) {
                Ok(Ok(())) => continue,
                Ok(Err(ResultCode::WorkLimit | ResultCode::OutOfGas)) => break,
                Ok(Err(_)) => {}
                Err(keys) => missing.extend(keys),
            }
            // The operation may be half applied.
            let writes = &mut self.write_set;
            let budgets = (std::mem::take(&mut writes.work), writes.trace.take());
            writes.clear();
            (writes.work, writes.trace) = budgets;
        }
        missing
    }

    /// Reads the rows that a commit of the write set will link to, because it cannot be taken back.
    fn read_link_targets(&self) {
        let writes = &self.write_set;
        for written in &writes.order {
            let user = match written {
                WriteKey::User(id) => Some(*id),
                WriteKey::Wallet(id) => {
                    let _ = self.wallets.find(id);
                    writes.wallets.get(id).map(|write| write.owner)
                }
                WriteKey::Token(id) => writes.tokens.get(id).map(|token| token.issuer),
                WriteKey::Auxiliary(table, key) => {
                    if let Some(Record::Row(row)) = writes.auxiliary.get(&(*table, *key)) {
                        self.references(row, writes);
                    }
                    None
                }
            };
            let _ = user.map(|user| self.users.find(&user));
        }
    }

    /// Like [`Ledger::run_timers`], for the leader of any ledger. A sharded one needs its undo log.
    ///
    /// # Errors
    /// Returns the keys to borrow before the next attempt. Nothing has changed.
    ///
    /// # Panics
    /// Panics if a timer cannot be recorded, which means that the ledger is corrupt.
    pub fn try_timers(&mut self, block: BlockContext) -> Result<Vec<Entry>, Vec<ShardKey>> {
        let mut keys = Vec::new();
        if !self.shard.foreign.is_empty() {
            for (table, key) in self.due_timers(block.time_ms) {
                self.predict_item(table, key, &mut keys);
            }
            if !keys.iter().all(|key| self.is_known(*key)) {
                return Err(keys);
            }
        }
        let (entries, reads) = with_reads(|| self.run_timers(block)).map_err(|missing| {
            // Timers come first in their block, so this undoes nothing else. It empties the cache.
            assert!(self.rollback(block.height - 1).is_some(), "a member has an undo log");
            self.write_set.clear();
            [keys, missing].concat()
        })?;
        self.shard.reads.extend(reads);
        Ok(guaranteed(entries.ok(), "system transactions can always be recorded"))
    }

    /// Returns whether the current block has read as many rows as a draft may carry.
    #[must_use]
    pub fn is_draft_full(&self) -> bool {
        self.shard.reads.len() >= DRAFT_KEYS_MAX
    }

    /// Returns the rows that endorsers need for the block at `height`, which has just ended.
    ///
    /// # Panics
    /// Panics if the undo log is disabled.
    pub fn draft_rows(&mut self, height: u64, entries: &[Entry]) -> BorrowedRows {
        let mut keys = std::mem::take(&mut self.shard.reads);
        // Transfers in a batch are not tracked. They read only what they name.
        for entry in entries {
            let signed = codec::from_bytes::<SignedTransaction>(&entry.raw);
            let body = guaranteed(signed.ok(), "an entry holds a transaction").body;
            if !is_divisible(entry, &body) {
                keys.extend(signer_keys(&body));
            }
        }
        let keys: Vec<_> = keys.into_iter().filter(|key| self.is_known(*key)).collect();
        let rows = guaranteed(self.rows_at(&keys, height - 1).ok(), "the block can be undone");
        BorrowedRows { keys, rows }
    }
}
