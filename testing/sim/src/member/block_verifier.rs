//! Decodes committed blocks and verifies their signatures ahead of execution. Models the node's
//! block verifier.

use super::Member;
use super::sequencer::{Replay, SequencerMessage};
use super::start::has_bug;
use crate::context::InjectedBug;
use crate::time::sleep;
use bytes::Bytes;
use kanjo_ledger::block::chain::CommittedHeader;
use kanjo_ledger::block::validate::{CheckedBlock, check_block};
use kanjo_types::stored::decode_transactions;
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedReceiver;

/// A message for the sequencer that passes through the verifier, preserving order.
pub(crate) enum VerifierMessage {
    /// A committed height.
    Height {
        placed: Box<CommittedHeader>,
        block: Option<Bytes>,
        leads_after: bool,
    },
    /// A message that must not overtake earlier heights.
    Forward(SequencerMessage),
    Stop,
}

/// State of the block verifier task.
pub(crate) struct BlockVerifier {
    pub member: Arc<Member>,
}

impl BlockVerifier {
    pub(crate) async fn run(self, mut heights: UnboundedReceiver<VerifierMessage>) {
        while let Some(next) = heights.recv().await {
            if !self.member.is_alive() {
                return;
            }
            let message = match next {
                VerifierMessage::Stop => return,
                VerifierMessage::Forward(message) => message,
                VerifierMessage::Height { placed, block, leads_after } => {
                    // Simulate signature verification time.
                    sleep(self.member.rng.micros(10, 500)).await;
                    let Some(block) = self.prepare(&placed, block) else { return };
                    SequencerMessage::Committed(Box::new(Replay {
                        placed: *placed,
                        block,
                        leads_after,
                    }))
                }
            };
            let _ = self.member.inboxes.sequencer.send(message);
        }
    }

    /// Verifies the block's signatures. Returns `Some(None)` for an empty height, and `None` if the
    /// block is invalid and a rollback was triggered.
    #[allow(clippy::option_option)] // Neither "no block" nor "rolled back" is an error.
    fn prepare(
        &self,
        placed: &CommittedHeader,
        block: Option<Bytes>,
    ) -> Option<Option<(CheckedBlock, Bytes)>> {
        let Some(content) = block else { return Some(None) };
        let prepared = decode_transactions(&content, self.member.sim.chain)
            .map_err(|error| format!("cannot decode a committed block: {error}"))
            .and_then(|(_, raws)| {
                let replica = self.member.replica.lock();
                check_block(replica.ledger.chain(), raws, |batch| replica.ledger.look_up(batch))
                    .map_err(|error| error.to_string())
            });
        match prepared {
            Ok(ready) => Some(Some((ready, content))),
            Err(_) if has_bug(&self.member, InjectedBug::NoRollback) => {
                Some(Some((CheckedBlock::default(), content)))
            }
            Err(reason) => {
                let void = Some((placed.header.height, placed.hash));
                self.member.roll_back(&reason, void);
                None
            }
        }
    }
}
