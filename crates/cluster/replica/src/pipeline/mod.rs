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
mod growth_budget;
pub mod job;
pub mod quorum_guard;
pub mod run_queue;
pub mod sealer;
pub mod sequencer;
pub mod shedding;
pub mod splitter;
pub mod submission;
pub mod verifier;

/// Number of blocks queued between two stages.
pub const STAGE_QUEUE: usize = 2;
/// Number of locally produced blocks that may be waiting for finality if links have no delay. A
/// higher limit would only make the blocks smaller.
const IN_FLIGHT_BLOCKS_MIN: usize = 8;
/// The approximate size of the blocks that a leader may always have waiting for finality. Two
/// copies of them take about a second at 5 Mbit/s.
pub const UNFINALIZED_BYTES_MIN: usize = 256 << 10;
/// Upper bound of [`in_flight_limit`].
pub const IN_FLIGHT_BLOCKS_MAX: usize = 48;

const _: () = assert!(
    IN_FLIGHT_BLOCKS_MAX < kanjo_integrity::rules::PROPOSALS_REMEMBERED,
    "Raft may ask the sentinel to sign all of them in one batch"
);

/// Returns how many locally produced blocks may be waiting for finality. A block takes two round
/// trips to become final, and the limit allows a new one every 4 ms meanwhile.
#[must_use]
pub fn in_flight_limit(round_trip: std::time::Duration) -> usize {
    let on_the_links = usize::try_from(2 * round_trip.as_millis() / 4).unwrap_or(usize::MAX);
    IN_FLIGHT_BLOCKS_MIN.saturating_add(on_the_links).min(IN_FLIGHT_BLOCKS_MAX)
}

/// Returns the number of blocks in flight from which small blocks wait, given the
/// [`in_flight_limit`]. Without delay on the links it is two: one block is replicated while the one
/// before is certified.
#[must_use]
pub fn in_flight_target(limit: usize) -> usize {
    limit.saturating_sub(IN_FLIGHT_BLOCKS_MIN) + 2
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    #[test]
    fn more_blocks_may_be_in_flight_over_slower_links() {
        let limits = [0, 1, 40, 100].map(|ms| super::in_flight_limit(Duration::from_millis(ms)));
        assert_eq!(limits, [8, 8, 28, 48]);
        assert_eq!(limits.map(super::in_flight_target), [2, 2, 22, 42]);
    }
}
