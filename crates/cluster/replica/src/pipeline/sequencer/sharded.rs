//! The sequencer's side of a sharded ledger: turns and timers that wait for foreign rows, and the
//! calls of the [executor](crate::shard::executor).

use super::{Environment, Origin, Sequencer, UnsealedBlock, header_heights, refuse};
use crate::pipeline::job::CheckedJob;
use crate::pipeline::schedule::Turn;
use crate::production::Mode;
use bytes::Bytes;
use kanjo_ledger::block::chain::CommittedHeader;
use kanjo_ledger::shard::ShardKey;
use kanjo_ledger::{BlockContext, BlockEffects, VerifiedTransaction};
use kanjo_types::Hash;
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::Entry;
use kanjo_types::sub_chain::SubChains;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// The work that waits for foreign rows.
#[derive(Default)]
pub(super) struct Borrowing {
    /// The keys to borrow before anything else is executed.
    wanted: BTreeSet<ShardKey>,
    /// The turns to take after that.
    pub blocked: VecDeque<Turn>,
    /// All keys that the due timers have turned out to need.
    of_timers: BTreeSet<ShardKey>,
}

impl<E: Environment> Sequencer<E> {
    fn borrowing(&mut self) -> &mut Borrowing {
        guaranteed(self.borrowing.as_mut(), "only a sharded ledger lacks rows")
    }

    pub(super) fn lacks_rows(&self) -> bool {
        self.borrowing.as_ref().is_some_and(|it| !it.wanted.is_empty())
    }

    /// Returns whether rows must be borrowed before a job can run, and notes which.
    pub(super) fn must_borrow_for(&mut self, job: &CheckedJob) -> bool {
        if self.borrowing.is_some() && self.production.mode() == Mode::Leading {
            // First, because timers that lack a row empty the cache.
            self.context();
            let missing = job.missing_rows(&self.ledger.read());
            self.borrowing().wanted.extend(missing);
        }
        self.lacks_rows()
    }

    pub(super) fn block_turn(&mut self, turn: Turn) {
        self.borrowing().blocked.push_back(turn);
    }

    /// Runs the due timers, unless they need foreign rows.
    pub(super) fn run_timers(&mut self, context: BlockContext) -> Option<Vec<Entry>> {
        let mut ledger = self.ledger.write();
        let result = ledger.try_timers(context);
        match (&result, &mut self.borrowing) {
            (Err(keys), Some(borrowing)) => {
                borrowing.of_timers.extend(keys);
                borrowing.wanted.extend(ledger.missing(borrowing.of_timers.iter().copied()));
            }
            (_, borrowing) => borrowing.iter_mut().for_each(|it| it.of_timers.clear()),
        }
        result.ok()
    }

    /// Returns the keys that must be borrowed before the next action, in order.
    pub(crate) fn take_wanted(&mut self) -> Option<Vec<ShardKey>> {
        self.lacks_rows()
            .then(|| std::mem::take(&mut self.borrowing().wanted).into_iter().collect())
    }

    /// Refuses the jobs whose rows could not be borrowed.
    pub(crate) fn refuse_blocked(&mut self) {
        while let Some(mut turn) = self.borrowing().blocked.pop_front() {
            refuse(&mut turn.job, Refusal::NoLeader);
            self.schedule.finish(turn, Duration::ZERO, self.env.now());
        }
    }

    pub(crate) fn next_height(&self) -> u64 {
        self.next_height
    }

    pub(crate) fn is_following(&self) -> bool {
        self.production.mode() == Mode::Following && self.stop_by.is_none()
    }

    /// Returns the header hashes that a transaction at `height` refers to, if they can be read.
    pub(crate) fn evidence_headers(
        &self,
        transaction: &VerifiedTransaction,
        height: u64,
    ) -> Option<Vec<(u64, Hash)>> {
        self.header_hashes(header_heights(transaction, height)).ok()
    }

    /// Forgets the last block, which the ledger has taken back.
    pub(crate) fn rewind(&mut self, block: &UnsealedBlock, parent_time_ms: u64) {
        assert!(self.open.entries.is_empty() && self.actions.is_empty(), "nothing is built on it");
        (self.next_height, self.last_time_ms) = (block.context.height, parent_time_ms);
        self.transactions -= block.entries.len() as u64;
        self.due_ms = self.ledger.read().next_due_ms();
    }

    /// Passes a committed block to the sealer, which the ledger has already applied.
    pub(crate) fn seal_applied(
        &mut self,
        assigned: CommittedHeader,
        bytes: Bytes,
        entries: Vec<Entry>,
        effects: BlockEffects,
    ) {
        let header = &assigned.header;
        let context = BlockContext { height: header.height, time_ms: header.time_ms };
        let sub_chains = guaranteed(SubChains::of(header), "the chain has checked them");
        self.ledger.write().prune_undo(self.env.final_height());
        self.due_ms = self.ledger.read().next_due_ms();
        let origin = Origin::Remote(Box::new(assigned), bytes);
        self.seal_alone(context, entries.into(), effects, origin, sub_chains);
    }
}
