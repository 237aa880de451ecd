//! The transaction pipeline: admission, sequencer, sealer, writer and publisher.
//!
//! Stages are threads connected by bounded channels, so a slow stage applies backpressure.

pub(crate) mod admission;
pub(crate) mod block_summary;
pub(crate) mod entry_pool;
pub(crate) mod in_flight;
pub(crate) mod job_queue;
pub(crate) mod publish;
pub(crate) mod schedule;
pub(crate) mod sealer;
pub(crate) mod sequencer;
pub(crate) mod submission;
pub(crate) mod writer;

use crossbeam_channel::Sender;
use std::sync::Arc;

/// The pipeline as seen from outside: where transactions and queries enter, and final blocks leave.
#[derive(Clone)]
pub(crate) struct PipelineHandle {
    pub admission: Arc<admission::Admission>,
    pub sequencer: Sender<sequencer::ToSequencer>,
    pub streams: publish::BlockStreams,
}
