//! Two ledgers that divide the partitions pseudo-randomly. They repeat every block of a chain, in
//! turn as its leader, under a random split, and as its endorser. Serial execution is the oracle.

use super::split::{TestThreads, random_split};
use kanjo_ledger::shard::{BorrowedRows, DraftError, ShardKey, catch_rows};
use kanjo_ledger::{BlockContext, BlockEffects, Ledger, Parallelism, VerifiedTransaction};
use kanjo_proof::state::LeafUpdate;
use kanjo_types::shard::{Partitions, SHARDED_TABLES};
use kanjo_types::stored::{Block, Entry, decode_block, encode_block};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Genesis, Operation, codec};
use std::collections::BTreeSet;

/// The submitted transactions of a block, and their serial outcomes.
pub type Submitted<'a> = (&'a [VerifiedTransaction], &'a [Result<Entry, RefusalError>]);

pub struct ShardPair {
    leader: Ledger,
    endorser: Ledger,
    /// The number of attempts that have lacked rows.
    misses: usize,
}

fn is_transfer(transaction: &VerifiedTransaction) -> bool {
    matches!(transaction.prepared().transaction().body.operations[..], [Operation::Transfer { .. }])
}

fn apply_draft(
    ledger: &mut Ledger,
    block: &Block,
    rows: &BorrowedRows,
    earlier: &[Block],
) -> Result<BlockEffects, DraftError> {
    let hash =
        |height: u64| Some((height, earlier.get(usize::try_from(height).ok()?)?.header.hash()));
    ledger.apply_draft(block, rows.clone(), &mut |it| {
        Ok(it.required_header_heights().into_iter().filter_map(hash).collect())
    })
}

impl ShardPair {
    pub fn new(genesis: &Genesis, block: &Block) -> Self {
        let some = Partitions(u64::from_le_bytes(*block.header.chain.0.0.first_chunk().unwrap()));
        let [leader, endorser] = [some, Partitions::ALL - some].map(|foreign| {
            let mut ledger = Ledger::with_sharding(genesis, true);
            ledger.redo(block, |_| true);
            ledger.release_partitions(foreign, 0);
            ledger.enable_undo(0);
            ledger
        });
        Self { leader, endorser, misses: 0 }
    }

    /// Empties the caches, and returns the number of attempts that lacked rows since the last call.
    pub fn take_misses(&mut self) -> usize {
        self.leader.clear_cache();
        self.endorser.clear_cache();
        std::mem::take(&mut self.misses)
    }

    /// Repeats the next block, which changed `leaves`. Without transactions, both only apply it.
    pub fn repeat(
        &mut self,
        earlier: &[Block],
        block: &Block,
        leaves: &[LeafUpdate],
        submitted: Option<Submitted<'_>>,
    ) {
        let context = BlockContext { height: block.header.height, time_ms: block.header.time_ms };
        let [swap, clear, forge, ..] = block.header.hash().0;
        if swap % 2 == 0 {
            std::mem::swap(&mut self.leader, &mut self.endorser);
        }
        if clear % 4 > 0 {
            self.leader.clear_cache();
        }
        let effects = match submitted {
            None => [self.leader.apply_endorsed(block), self.endorser.apply_endorsed(block)],
            Some(submitted) => {
                let is_one_transfer = matches!(submitted, ([it], [Ok(_)]) if is_transfer(it))
                    && block.entries.len() == 1;
                if is_one_transfer {
                    self.assert_sides_decide(context, &submitted.0[0], &block.entries[0]);
                }
                let mut led = self.lead(context, block, submitted);
                let rows = self.leader.draft_rows(context.height, &block.entries);
                if is_one_transfer && forge % 2 == 0 {
                    self.leader.rollback(context.height - 1).unwrap();
                    self.assert_forgeries_fail(block, &rows);
                    led = apply_draft(&mut self.leader, block, &rows, earlier).unwrap();
                }
                [led, apply_draft(&mut self.endorser, block, &rows, earlier).expect("endorsed")]
            }
        };
        for (ledger, effects) in [&mut self.leader, &mut self.endorser].into_iter().zip(effects) {
            let is_own = |it: &&LeafUpdate| {
                ledger.held().contains(it.partition) || !SHARDED_TABLES.contains(&it.table)
            };
            assert!(
                leaves.iter().filter(is_own).eq(&effects.leaves),
                "shards give the serial roots"
            );
            assert_eq!(
                (&effects.fees, &effects.supply),
                (&block.header.fees, &block.header.supply)
            );
            ledger.prune_undo(context.height);
        }
    }

    fn lead(
        &mut self,
        context: BlockContext,
        block: &Block,
        (transactions, expected): Submitted<'_>,
    ) -> BlockEffects {
        let sub_chains = random_split(block.header.transactions_root);
        let parallelism = Parallelism { sub_chains, threads: &TestThreads::default() };
        let mut entries = self.borrowing(context, Vec::new(), |ledger| ledger.try_timers(context));
        let mut outcomes = Vec::new();
        while let rest @ [next, ..] = &transactions[outcomes.len()..] {
            let (position, mut keys) = (u32::try_from(entries.len()).unwrap(), Vec::new());
            self.leader.predict_reads(&next.prepared().transaction().body, &mut keys);
            let executed = self.borrowing(context, keys, |ledger| {
                catch_rows(|| {
                    let run = ledger.execute_parallel(context, position, rest.iter(), parallelism);
                    if run.is_empty() { vec![ledger.execute(context, position, next)] } else { run }
                })
            });
            entries.extend(executed.iter().flatten().cloned());
            outcomes.extend(executed);
        }
        assert!(outcomes == expected && entries == block.entries, "shards give the serial results");
        self.leader.begin_block(context);
        self.leader.end_block()
    }

    /// Repeats `attempt` on the leader until it has its rows. They come from a few heights back, as
    /// when finality lags.
    fn borrowing<T>(
        &mut self,
        context: BlockContext,
        keys: Vec<ShardKey>,
        attempt: impl Fn(&mut Ledger) -> Result<T, Vec<ShardKey>>,
    ) -> T {
        let (mut wanted, height) = (BTreeSet::from_iter(keys), context.height.saturating_sub(3));
        loop {
            let keys = self.leader.missing(wanted.iter().copied());
            if !keys.is_empty() {
                let rows = self.endorser.rows_at(&keys, height).unwrap();
                self.leader.cache_rows(BorrowedRows { keys, rows }, height).unwrap();
            }
            let work = self.leader.block_work();
            match attempt(&mut self.leader) {
                Ok(done) => return done,
                Err(missing) => {
                    assert!(
                        !missing.iter().all(|key| wanted.contains(key)),
                        "each attempt gets on"
                    );
                    assert_eq!(self.leader.block_work(), work, "a miss changes nothing");
                    wanted.extend(missing);
                    self.misses += 1;
                }
            }
        }
    }

    /// Asserts that a leader could not pass a failed transfer off as a successful one.
    fn assert_sides_decide(
        &mut self,
        context: BlockContext,
        transaction: &VerifiedTransaction,
        entry: &Entry,
    ) {
        let signed = transaction.prepared().transaction();
        let mut both = [&mut self.leader, &mut self.endorser].into_iter();
        let passes = both.all(|ledger| ledger.run_held_sides(context, entry, signed).is_some());
        // A new balance can exceed a quota, but a transfer that creates one is not divisible.
        let may_pass =
            entry.result.is_ok() || entry.result == kanjo_types::ResultCode::QuotaExceeded;
        assert!(may_pass || !passes, "no holder checks for {:?}", entry.result);
    }

    /// Asserts that a changed bit in a result, or in a row that came with it, is noticed by a
    /// holder.
    fn assert_forgeries_fail(&mut self, block: &Block, rows: &BorrowedRows) {
        let mut forgeries = Vec::new();
        let (bytes, seed) = (encode_block(block), block.header.receipts_root.0);
        let head = 1 + codec::length(&(&block.header, &block.certificate));
        for pair in seed.chunks(2).take(3) {
            let (mut forged, at) =
                (bytes.clone(), usize::from(pair[0]) << 8 | usize::from(pair[1]));
            forged[head + at % (bytes.len() - head)] ^= 1;
            forgeries
                .extend(decode_block(&forged, block.header.chain).map(|it| (it, rows.clone())));
        }
        let mut fewer = rows.clone();
        forgeries.extend(fewer.rows.pop().map(|_| (block.clone(), fewer)));
        for (forged, rows) in forgeries {
            let is_endorsed = [&mut self.leader, &mut self.endorser].into_iter().all(|ledger| {
                let is_accepted = apply_draft(ledger, &forged, &rows, &[]).is_ok();
                ledger.rollback(block.header.height - 1).unwrap();
                is_accepted
            });
            assert!(!is_endorsed, "{forged:?} passes for {block:?}");
        }
    }
}
