//! The Raft state machine: delivers committed entries to the node, in order.

use crate::entry::Content;
use crate::log::{LogReader, VoterHistory};
use crate::network::no_snapshots;
use crate::traits::{CommittedEntry, Sink};
use crate::types::{EntryId, StoredVoters, Types};
use futures_util::{Stream, StreamExt};
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot, SnapshotMeta};
use openraft::{AsyncRuntime, OptionalSend, RaftSnapshotBuilder};
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Tracks the last applied entry and the configuration. The ledger state itself lives in the node.
pub(crate) struct StateMachine<R> {
    applied: Option<EntryId>,
    voters: StoredVoters,
    history: VoterHistory,
    reader: LogReader,
    sink: Arc<dyn Sink>,
    /// Declared after the fields that hold files, so that its drop signals their release.
    _alive: oneshot::Sender<()>,
    runtime: PhantomData<fn() -> R>,
}

impl<R: AsyncRuntime> StateMachine<R> {
    /// Creates a state machine for a node that has applied entries up to `applied`. The returned
    /// receiver resolves when the state machine is dropped.
    pub(crate) fn new(
        reader: &LogReader,
        history: VoterHistory,
        applied: Option<u64>,
        sink: Arc<dyn Sink>,
    ) -> io::Result<(Self, oneshot::Receiver<()>)> {
        let (mut id, mut voters) = (None, StoredVoters::default());
        if let Some(height) = applied {
            let entry = reader.entry(height)?.ok_or_else(|| {
                io::Error::other(format!("the state is at height {height}, beyond the log's end"))
            })?;
            id = Some(entry.id());
            voters = history.at(height, reader)?;
            reader.mark_applied(height);
        }
        let (_alive, dropped) = oneshot::channel();
        let (reader, runtime) = (reader.clone(), PhantomData);
        Ok((Self { applied: id, voters, history, reader, sink, _alive, runtime }, dropped))
    }

    fn purge_point(&self) -> PurgePoint {
        PurgePoint { id: self.reader.purge_target(), voters: self.voters.clone() }
    }
}

impl<R: AsyncRuntime> RaftStateMachine<Types<R>> for StateMachine<R> {
    type SnapshotData = ();
    type SnapshotBuilder = PurgePoint;

    async fn applied_state(&mut self) -> io::Result<(Option<EntryId>, StoredVoters)> {
        Ok((self.applied, self.voters.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types<R>>>> + Unpin + OptionalSend,
    {
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let (id, proposer) = (entry.id(), entry.proposer());
            let signature = entry.signature().copied();
            let signature = signature.ok_or_else(|| {
                io::Error::other(format!("the committed entry {id} has no signature"))
            })?;
            let content = entry.into_content();
            if let Content::Voters(voters) = &content {
                self.voters = StoredVoters::new(Some(id), voters.clone());
                // Persist before delivery, so that the history covers all applied entries.
                self.history.push(&self.voters)?;
            }
            let (index, term) = (id.index, id.leader_id.term);
            let committed = CommittedEntry { index, term, proposer, signature, content };
            self.sink.committed(committed).await;
            self.applied = Some(id);
            self.reader.mark_applied(index);
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> PurgePoint {
        self.purge_point()
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMetaOf<Types<R>>,
        _snapshot: (),
    ) -> io::Result<()> {
        Err(no_snapshots())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types<R>, ()>>> {
        let point = self.purge_point();
        Ok(point.id.is_some().then(|| point.snapshot::<R>()))
    }
}

/// What Raft knows of the node's snapshot: only the entry up to which the log may be purged.
pub(crate) struct PurgePoint {
    id: Option<EntryId>,
    /// Required by openraft, but never installed anywhere.
    voters: StoredVoters,
}

impl PurgePoint {
    fn snapshot<R: AsyncRuntime>(&self) -> SnapshotOf<Types<R>, ()> {
        let meta = SnapshotMeta { last_log_id: self.id, last_membership: self.voters.clone() };
        Snapshot { meta, snapshot: () }
    }
}

impl<R: AsyncRuntime> RaftSnapshotBuilder<Types<R>> for PurgePoint {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types<R>, ()>> {
        Ok(self.snapshot::<R>())
    }
}
