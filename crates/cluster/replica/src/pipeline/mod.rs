//! The stages that turn transactions into blocks and check the blocks of other leaders.
//!
//! ```text
//!  admission ── job ──▶ sequencer ── Batch ──▶ sealer ── SealedBatch ──▶ finality
//!                           ▲                                               │
//!                           └───────────── verifier ◀── committed block ────┘
//! ```
//! A driver owns each stage, feeds it from a queue and passes its output on: a thread in the node,
//! a task in the simulator. The stages never wait, and read the clock only through their driver.

mod encoding;
pub mod entry_pool;
pub mod job;
pub mod run_queue;
pub mod sealer;
pub mod sequencer;
pub mod splitter;
pub mod submission;
pub mod verifier;

/// Number of blocks queued between two stages.
pub const STAGE_QUEUE: usize = 2;
/// Maximum number of locally produced blocks that are not final. A higher limit would only make the
/// blocks smaller.
pub const IN_FLIGHT_BLOCKS_MAX: usize = 8;
