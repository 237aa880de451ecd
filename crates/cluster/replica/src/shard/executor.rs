//! The executor of a sharded ledger: wraps the sequencer, and adds borrowing, endorsement and
//! moves.
//!
//! The driver uses it like the sequencer, but seals each batch before it asks for the next action.
//! Rows and trees are therefore at the same height whenever this code changes them.
//!
//! # Invariants
//! - At most one block is applied but not sealed: the leader's while it collects endorsements, or a
//!   follower's *tentative* one, from its draft until its commit. Only that block is ever rewound.
//! - No query, checkpoint or move runs while there is a tentative block.
//! - Whether a committed block is void does not depend on which partitions are held, or on whether
//!   its draft was seen.

use super::borrow::borrow;
use super::endorse::{self, CheckedDraft};
use super::{ShardError, ShardHost};
use crate::control::{Effect, Host, sleep};
use crate::pipeline::encoding::EncodedBody;
use crate::pipeline::sealer::Sealer;
use crate::pipeline::sequencer::{
    Action, Batch, CommittedBlock, Environment, Message, Origin, Sequencer, UnsealedBlock,
};
use kanjo_ledger::shard::{BorrowError, DraftError, RebuiltPartitions, ShardKey};
use kanjo_ledger::{BlockEffects, VerifiedTransaction};
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::Refusal;
use kanjo_types::shard::{DraftId, EndorsementError, Partitions, ShardTrailer, draft_digest};
use kanjo_types::stored::{Block, append_head, append_trailer, decode_block, decode_trailer};
use kanjo_types::{Certificate, Hash, Header, Membership, codec};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Time after which a tentative block is rewound, because readers wait for it. If it is committed
/// after all, it is applied again.
const TENTATIVE_MAX: Duration = Duration::from_secs(3);
/// Interval at which an idle executor checks its tentative block and its cache.
const IDLE_POLL: Duration = Duration::from_millis(500);
/// Delay after a failure to borrow or to get endorsements, so that due timers do not spin.
const FAILURE_DELAY: Duration = Duration::from_millis(10);
/// Time for the blocks before a release to become final. Until then nothing can be borrowed.
const RELEASE_WAIT: Duration = Duration::from_secs(1);
/// Number of queries for later heights, beyond which the oldest is dropped.
const SCHEDULED_MAX: usize = 256;

/// A message to the executor. A sender is dropped once its move is over.
pub enum ShardMessage {
    /// Check a draft.
    Draft(Box<Draft>),
    /// Hold these partitions from now on.
    Acquire(Box<RebuiltPartitions>, oneshot::Sender<()>),
    /// Stop holding these partitions.
    Release(Partitions, oneshot::Sender<()>),
}

/// A draft that waits to be checked.
pub struct Draft {
    pub(super) height: u64,
    pub(super) block: Vec<u8>,
    pub(super) rows: Vec<u8>,
    pub(super) reply: oneshot::Sender<Result<CheckedDraft, ShardError>>,
}

/// A draft that is applied to the ledger and to the held trees.
struct TentativeBlock {
    id: DraftId,
    bytes: Vec<u8>,
    block: Block,
    effects: BlockEffects,
    expires_at: Instant,
}

impl TentativeBlock {
    /// Returns the trailer of a committed block, if that block is this draft.
    fn trailer_in(&self, header: &Header, committed: &[u8]) -> Option<Box<ShardTrailer>> {
        let head = head_of(header);
        let rest =
            committed.strip_prefix(head.as_slice())?.strip_prefix(self.bytes.get(head.len()..)?)?;
        let is_same = Header { state_root: Hash::ZERO, ..header.clone() } == self.block.header;
        decode_trailer(rest).filter(|trailer| is_same && trailer.rows == self.id.rows)
    }
}

fn head_of(header: &Header) -> Vec<u8> {
    let mut head = Vec::new();
    append_head(header, &Certificate::no_votes(), &mut head);
    head
}

/// The reason why a committed block is void.
#[derive(Debug, thiserror::Error)]
enum InvalidBlock {
    #[error("cannot decode a committed block: {0}")]
    Decode(#[from] codec::DecodeError),
    #[error("a committed block is not endorsed: {0}")]
    Endorsement(#[from] EndorsementError),
}

/// See the [module](self).
pub struct ShardExecutor<H, E: Environment> {
    /// The sequencer, whose environment the driver uses.
    pub sequencer: Sequencer<E>,
    host: Arc<H>,
    sealer: Arc<Mutex<Sealer>>,
    tentative: Option<TentativeBlock>,
    /// The newest draft, which may wait for its parent to be committed.
    draft: Option<Box<Draft>>,
    /// A committed block or a move, which waits for the sequencer's earlier batches.
    pending: Option<Message<E::Query>>,
    /// The messages that wait for the tentative block.
    deferred: VecDeque<Message<E::Query>>,
    /// The queries for heights that are still to come, oldest first.
    scheduled: Vec<(u64, E::Query)>,
}

impl<H: ShardHost, E: Environment> ShardExecutor<H, E> {
    /// Wraps a sequencer and its sealer, which are at the same height.
    pub fn new(host: Arc<H>, sequencer: Sequencer<E>, sealer: Arc<Mutex<Sealer>>) -> Self {
        host.shards().view.lock().measure(&sealer.lock().trees, &[]);
        let (tentative, draft, pending, deferred, scheduled) = Default::default();
        Self { sequencer, host, sealer, tentative, draft, pending, deferred, scheduled }
    }

    /// Like [`Sequencer::executed_height`].
    pub fn executed_height(&self) -> Option<u64> {
        self.sequencer.executed_height().filter(|_| self.tentative.is_none())
    }

    /// Like [`Sequencer::next_action`].
    pub async fn next_action(&mut self) -> Action<E::Resolved> {
        loop {
            let deadline = match self.sequencer.next_action() {
                Action::Seal(mut batch) => {
                    let height = batch.block.as_ref().map(|block| block.context.height);
                    let due = self.scheduled.extract_if(.., |(at, _)| Some(*at) <= height);
                    batch
                        .queries
                        .extend(due.map(|(_, it)| E::resolve(it, &self.host.ledger().read())));
                    return Action::Seal(self.endorse(batch).await);
                }
                Action::Receive(deadline) => deadline,
                other => return other,
            };
            if let Some(keys) = self.sequencer.take_wanted() {
                if self.borrow(keys).await {
                    // Due timers must use their rows before a full cache is emptied.
                    self.sequencer.on_timeout();
                    continue;
                }
                // Messages come next: one may bring the partition that is lacking.
                if self.pending.is_none() {
                    return Action::Receive(Some(self.sequencer.env.now()));
                }
            }
            if !self.step() {
                let poll = self.sequencer.env.now() + IDLE_POLL;
                return Action::Receive(Some(deadline.map_or(poll, |deadline| deadline.min(poll))));
            }
        }
    }

    /// Like [`Sequencer::on_message`].
    pub fn on_message(&mut self, message: Message<E::Query>) {
        match message {
            Message::Shard(ShardMessage::Draft(draft)) => self.draft = Some(draft),
            Message::QueryAt(height, query) if height < self.sequencer.next_height() => {
                self.on_message(Message::Query(query))
            }
            Message::QueryAt(height, query) => {
                self.scheduled.push((height, query));
                self.scheduled.drain(..self.scheduled.len().saturating_sub(SCHEDULED_MAX));
            }
            Message::Committed(ref committed) if committed.block.is_some() => {
                if self.sequencer.accept_committed(committed.assigned.header.height) {
                    self.pending = Some(message);
                }
            }
            Message::Query(_)
            | Message::Checkpoint(..)
            | Message::Shard(ShardMessage::Release(..))
                if self.tentative.is_some() =>
            {
                self.deferred.push_back(message)
            }
            Message::Shard(_) => {
                self.drop_tentative();
                self.pending = Some(message);
            }
            Message::Stop if self.tentative.is_some() => {
                self.drop_tentative();
                self.deferred.push_back(message);
            }
            Message::Committed(_) | Message::Lead => {
                self.drop_tentative();
                self.sequencer.on_message(message);
            }
            other => self.sequencer.on_message(other),
        }
    }

    /// Does one piece of the work that is waiting. Returns `false` if there is none.
    fn step(&mut self) -> bool {
        let (now, next_height) = (self.sequencer.env.now(), self.sequencer.next_height());
        let is_draft_due = self.draft.as_ref().is_some_and(|draft| draft.height <= next_height);
        if (self.pending.is_some() || is_draft_due) && self.sequencer.flush() {
            return true;
        }
        if let Some(message) = self.pending.take() {
            match message {
                Message::Committed(committed) => self.commit(*committed),
                Message::Shard(ShardMessage::Acquire(rebuilt, _done)) => self.acquire(*rebuilt),
                Message::Shard(ShardMessage::Release(partitions, _done)) => {
                    self.release(partitions)
                }
                _ => unreachable!("only blocks and moves are pending"),
            }
        } else if self.tentative.is_none()
            && let Some(message) = self.deferred.pop_front()
        {
            self.on_message(message);
        } else if self.executed_height().is_some() && self.host.ledger().read().is_cache_full() {
            self.host.ledger().write().clear_cache();
        } else if self.tentative.as_ref().is_some_and(|it| {
            it.expires_at <= now
                || self.draft.as_ref().is_some_and(|draft| draft.height == next_height)
        }) {
            self.drop_tentative();
        } else if let Some(draft) = self.draft.take_if(|_| is_draft_due) {
            // The leader may have given up.
            let _ = draft.reply.send(self.check_draft(draft.block, &draft.rows));
        } else {
            return false;
        }
        true
    }

    fn drop_tentative(&mut self) {
        if self.tentative.take().is_some() {
            self.rewind();
        }
    }

    /// Takes the ledger and the trees back to the last sealed block.
    fn rewind(&mut self) {
        let (mut ledger, mut sealer) = (self.host.ledger().write(), self.sealer.lock());
        let undone =
            guaranteed(ledger.rollback(sealer.last.header.height), "the block is not final");
        sealer.trees.rollback(&undone.ends, &undone.leaves);
        self.host.shards().rewinds.send_replace(());
    }

    fn voters(&self, height: u64) -> Arc<Membership> {
        self.host.ledger().read().membership_at(height)
    }

    /// Takes over the endorsed roots of foreign partitions, and returns the state root.
    fn adopt_roots(&self, trailer: &ShardTrailer, entries: &[kanjo_types::stored::Entry]) -> Hash {
        let trees = &mut self.sealer.lock().trees;
        let foreign = trees.foreign();
        trees
            .set_foreign(trailer.roots.iter().copied().filter(|it| foreign.contains(it.partition)));
        self.host.shards().view.lock().measure(trees, entries);
        trees.root()
    }

    // ---- The leader ----

    async fn borrow(&mut self, keys: Vec<ShardKey>) -> bool {
        let deadline = self.sequencer.env.now() + RELEASE_WAIT;
        let cached = loop {
            let borrowed = borrow(&*self.host, keys.clone()).await;
            match borrowed.map(|(rows, height)| self.host.ledger().write().cache_rows(rows, height))
            {
                Ok(Err(BorrowError::TooOld(_))) if self.sequencer.env.now() < deadline => {
                    sleep::<H::Control>(FAILURE_DELAY).await
                }
                cached => break cached.and_then(|it| Ok(it?)),
            }
        };
        if let Err(error) = &cached {
            self.sequencer.refuse_blocked();
            self.on_failure(error).await;
        }
        cached.is_ok()
    }

    /// Has a local block endorsed. If that fails, takes it back and refuses its transactions.
    async fn endorse(&mut self, mut batch: Batch<E::Resolved>) -> Batch<E::Resolved> {
        let is_draft =
            |it: &&mut UnsealedBlock| matches!(it.origin, Origin::Local) && !it.entries.is_empty();
        let Some(block) = batch.block.as_mut().filter(is_draft) else { return batch };
        let height = block.context.height;
        let rows = {
            let mut ledger = self.host.ledger().write();
            let rows = ledger.draft_rows(height, &block.entries);
            if ledger.is_cache_full() {
                ledger.clear_cache();
            }
            codec::to_bytes(&rows)
        };
        let (body, roots) = EncodedBody::encode(&block.entries, |_| {});
        let (mut header, own) = {
            let (mut sealer, leaves) = (self.sealer.lock(), &block.effects.leaves);
            sealer.trees.update(leaves);
            let own = (
                Partitions::ALL - sealer.trees.foreign(),
                sealer.trees.changed_shard_roots(leaves),
            );
            (sealer.header_with_state_root(block, roots, sealer.me, Hash::ZERO), own)
        };
        let mut bytes = Vec::from(body.with_head(&header, &Certificate::no_votes()));
        let voters = self.voters(height);
        match endorse::collect(&*self.host, &voters, (bytes.clone(), rows), own).await {
            Ok(trailer) => {
                header.state_root = self.adopt_roots(&trailer, &block.entries);
                let head = head_of(&header);
                bytes.splice(..head.len(), head);
                append_trailer(&trailer, &mut bytes);
                block.origin = Origin::Endorsed(Box::new(header), bytes.into());
                batch
            }
            Err(error) => {
                self.rewind();
                self.sequencer.rewind(block, self.sealer.lock().last.header.time_ms);
                for reply in std::mem::take(&mut batch.replies) {
                    reply.refuse(Refusal::NoLeader, "shards");
                }
                self.host.shards().view.lock().note_failure(self.host.control().state().uptime());
                self.on_failure(&error).await;
                Batch { block: None, queries: Vec::new(), checkpoints: Vec::new(), ..batch }
            }
        }
    }

    async fn on_failure(&mut self, error: &ShardError) {
        tracing::warn!(%error, "cannot produce a block");
        sleep::<H::Control>(FAILURE_DELAY).await;
    }

    // ---- A follower ----

    fn check_draft(&mut self, bytes: Vec<u8>, rows: &[u8]) -> Result<CheckedDraft, ShardError> {
        let chain = self.host.control().chain();
        let (block, parent) =
            (decode_block(&bytes, chain)?, self.sealer.lock().last.header.clone());
        let header = &block.header;
        let is_next =
            header.height == parent.height + 1 && header.is_linked_to(&parent, parent.hash());
        if !is_next || !self.sequencer.is_following() {
            return Err(ShardError::NotReady);
        }
        if header.time_ms < parent.time_ms || block.shards.is_some() {
            return Err(ShardError::NotPermitted);
        }
        let id = DraftId { chain, block: draft_digest(&bytes), rows: draft_digest(rows) };
        let mut headers = |it: &VerifiedTransaction| {
            self.sequencer.evidence_headers(it, header.height).ok_or(DraftError::UnreadableHeader)
        };
        let (rows, mut ledger) = (codec::from_bytes(rows)?, self.host.ledger().write());
        // No reader has seen a draft that fails here.
        let applied = ledger.apply_draft(&block, rows, &mut headers);
        let mut effects = applied.inspect_err(|_| drop(ledger.rollback(parent.height)))?;
        let (partitions, leaves) = (ledger.held(), std::mem::take(&mut effects.leaves));
        drop(ledger);
        let trees = &mut self.sealer.lock().trees;
        trees.update(&leaves);
        let expires_at = self.sequencer.env.now() + TENTATIVE_MAX;
        self.tentative = Some(TentativeBlock { id, bytes, block, effects, expires_at });
        Ok(CheckedDraft { id, partitions, roots: trees.changed_shard_roots(&leaves) })
    }

    /// Applies a committed block. The sealer then checks its header as on any ledger.
    fn commit(&mut self, CommittedBlock { assigned, block, .. }: CommittedBlock) {
        let (_, bytes) = guaranteed(block, "the sequencer handles empty heights");
        match self.apply_committed(&assigned.header, &bytes) {
            Ok((block, effects, trailer)) => {
                self.adopt_roots(&trailer, &block.entries);
                let body = bytes.slice(..bytes.len() - 1 - codec::length(&trailer));
                self.sequencer.seal_applied(assigned, body, block.entries, effects);
            }
            Err(error) => self
                .sequencer
                .diverge(error.to_string(), Some((assigned.header.height, assigned.hash))),
        }
    }

    fn apply_committed(
        &mut self,
        header: &Header,
        bytes: &[u8],
    ) -> Result<(Block, BlockEffects, ShardTrailer), InvalidBlock> {
        let voters = self.voters(header.height);
        if let Some(trailer) = self.tentative.as_ref().and_then(|it| it.trailer_in(header, bytes))
            && let Some(TentativeBlock { id, block, effects, .. }) = self.tentative.take()
        {
            trailer.check(&id, &voters)?;
            return Ok((block, effects, *trailer));
        }
        self.drop_tentative();
        let block = decode_block(bytes, header.chain)?;
        let trailer = block.endorsed_trailer(&voters)?.clone();
        let mut effects = self.host.ledger().write().apply_endorsed(&block);
        self.sealer.lock().trees.update(&std::mem::take(&mut effects.leaves));
        Ok((block, effects, trailer))
    }

    // ---- Moves ----

    fn acquire(&mut self, rebuilt: RebuiltPartitions) {
        let (mut ledger, mut sealer) = (self.host.ledger().write(), self.sealer.lock());
        let (before, root) = (ledger.held(), sealer.trees.root());
        if let Err(error) = ledger.acquire(rebuilt, &mut sealer.trees) {
            return tracing::warn!(%error, "rebuilt partitions are out of date");
        }
        let partitions = ledger.held() - before;
        if sealer.trees.root() != root {
            ledger.release_partitions(partitions, sealer.last.header.height);
            let why = format!(
                "partitions {partitions} do not match the state root when rebuilt from this node's log; run 'kanjo verify'"
            );
            self.host.control().perform(Effect::Fail(why.clone()));
            return self.sequencer.diverge(why, None);
        }
        tracing::info!(%partitions, "acquired partitions");
        self.host.shards().view.lock().measure(&sealer.trees, &[]);
    }

    fn release(&mut self, partitions: Partitions) {
        // The placement may have changed while the message waited.
        let partitions = partitions & self.host.shards().view.lock().surplus();
        let (mut ledger, mut sealer) = (self.host.ledger().write(), self.sealer.lock());
        ledger.release_partitions(partitions, sealer.last.header.height);
        let roots = sealer.trees.shard_roots(partitions);
        sealer.trees.set_foreign(roots);
        tracing::info!(%partitions, "released partitions");
        self.host.shards().view.lock().measure(&sealer.trees, &[]);
    }
}
