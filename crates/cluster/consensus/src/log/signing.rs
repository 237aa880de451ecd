//! The signing stage: has the sentinel sign a leader's new entries, and then adds them to the log.
//!
//! A signature costs a flush on the sentinel's disk. Raft does not wait for it, so heartbeats go on
//! however slow that disk is. Entries that arrive during one request are signed by the next.

use super::writer::{Group, Writer};
use super::{Entry, LogReader};
use crate::traits::{ProposalRequest, ProposalSigner};
use openraft::AsyncRuntime;
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedReceiver;

/// Number of appends that one request to the signer covers at most. The node's limit on blocks in
/// flight keeps their entries within the size of a sentinel's batch.
const APPENDS_MAX: usize = 64;

pub(super) struct SigningStage<R: AsyncRuntime> {
    /// This node's member number.
    pub(super) id: u16,
    pub(super) reader: LogReader,
    pub(super) writer: Writer<R>,
    pub(super) signer: Arc<dyn ProposalSigner>,
}

impl<R: AsyncRuntime> SigningStage<R> {
    /// Runs until the log is dropped. The log's byte budget bounds the queue.
    pub(super) async fn run(self, mut appends: UnboundedReceiver<Group<R>>) {
        let mut groups = Vec::new();
        while appends.recv_many(&mut groups, APPENDS_MAX).await > 0 {
            let signed = self.sign(&mut groups).await;
            for group in groups.drain(..) {
                match &signed {
                    Ok(()) => self.reader.store(group, &self.writer).await,
                    Err(error) => group.fail(error),
                }
                self.reader.shared.state.lock().appends_to_sign -= 1;
                self.reader.shared.advanced.notify_waiters();
            }
        }
    }

    /// Signs the entries that have no signature, which are this leader's new ones.
    async fn sign(&self, groups: &mut [Group<R>]) -> io::Result<()> {
        let entries = groups.iter_mut().flat_map(|group| &mut group.entries);
        let unsigned: Vec<&mut Entry> = entries.filter(|it| it.signature().is_none()).collect();
        let request = |entry: &&mut Entry| ProposalRequest {
            term: entry.term(),
            height: entry.index(),
            content: entry.digest(),
        };
        let requests: Vec<_> = unsigned.iter().map(request).collect();
        let signatures = self.signer.sign(requests).await.map_err(io::Error::other)?;
        if signatures.len() != unsigned.len() {
            let (found, requested) = (signatures.len(), unsigned.len());
            return Err(io::Error::other(format!("{found} signatures for {requested} proposals")));
        }
        for (entry, signature) in unsigned.into_iter().zip(signatures) {
            entry.sign(self.id, signature);
        }
        Ok(())
    }
}
