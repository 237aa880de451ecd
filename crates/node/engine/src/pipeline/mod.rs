//! The transaction pipeline: admission, sequencer, sealer, writer and publisher.
//!
//! Stages are threads connected by bounded channels, so a slow stage applies backpressure. The
//! rules of the sequencer and the sealer are in [`kanjo_replica::pipeline`].

pub mod admission;
pub mod disk_reserve;
pub mod in_flight;
pub(crate) mod job_queue;
pub mod publish;
pub mod sealer;
pub mod sequencer;
pub mod sub_chains;
pub mod writer;

use crossbeam_channel::Sender;
use std::sync::Arc;

pub use kanjo_replica::pipeline::submission;

/// The pipeline as seen from outside: where transactions and queries enter, and final blocks leave.
#[derive(Clone)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct PipelineHandle {
    pub admission: Arc<admission::Admission>,
    pub reserve: Arc<disk_reserve::DiskReserve>,
    pub sequencer: Sender<sequencer::ToSequencer>,
    pub streams: publish::BlockStreams,
}

#[cfg(test)]
pub(crate) mod tests {
    use super::submission::Submission;
    use bytes::Bytes;
    use kanjo_limits::{Caller, ClientId, Limiter, Limits};
    use std::sync::Arc;

    /// Returns connections 0 and 1 of one anonymous client.
    pub(crate) fn callers() -> [Caller; 2] {
        let limiter = Limiter::new(Limits::default());
        [0, 1].map(|number| limiter.caller(ClientId::of_address([127, 0, 0, 1].into()), number))
    }

    pub fn submission(caller: &Caller, raws: &[Bytes]) -> Arc<Submission> {
        Submission::new(caller.clone(), false, raws, Vec::new()).0
    }
}
