//! Parallel map and read-ahead, each with a single consumer.

use crossbeam_channel::bounded;
use kanjo_replica::storage::load::Workers;
use std::ops::Range;
use std::thread::{available_parallelism, scope};

/// Number of consecutive heights that one thread reads, so that blocks written together are read
/// together.
const RUN_LENGTH: usize = 4;
/// Maximum number of read-ahead threads. With a single consumer, more would only hold more blocks
/// in memory.
const READERS_MAX: usize = 4;

/// Returns the number of cores that this process may use, which is at least 1.
pub fn cores() -> usize {
    available_parallelism().map_or(1, std::num::NonZero::get)
}

/// Reads `heights` ahead on other threads and passes the results to `consume` on this thread, in
/// order. Stops at the first error.
pub(crate) fn read_ahead<O: Send, E>(
    heights: Range<u64>,
    read: &(impl Fn(u64) -> O + Sync),
    mut consume: impl FnMut(u64, O) -> Result<(), E>,
) -> Result<(), E> {
    let runs = || {
        heights
            .clone()
            .step_by(RUN_LENGTH)
            .map(|from| from..heights.end.min(from + RUN_LENGTH as u64))
    };
    let readers = cores().min(READERS_MAX);
    scope(|scope| {
        let queue = |reader: usize| {
            let (sender, queue) = bounded(RUN_LENGTH);
            let own = runs().skip(reader).step_by(readers);
            scope.spawn(move || {
                // The receiver is dropped after an error.
                let _ = own.flatten().try_for_each(|height| sender.send(read(height)));
            });
            queue
        };
        let queues: Vec<_> = (0..readers).map(queue).collect();
        for (run, queue) in runs().zip(queues.iter().cycle()) {
            for height in run {
                // A queue closes early only if its thread panicked, and the scope propagates that
                // panic.
                let Ok(outcome) = queue.recv() else { return Ok(()) };
                consume(height, outcome)?;
            }
        }
        Ok(())
    })
}

/// Loading on all cores.
pub(crate) struct AllCores;

impl Workers for AllCores {
    fn read_ahead<O: Send, E>(
        &self,
        heights: Range<u64>,
        read: &(impl Fn(u64) -> O + Sync),
        mut consume: impl FnMut(u64, O) -> Result<(), E>,
    ) -> Result<(), E> {
        let end = heights.end;
        read_ahead(heights, read, |height, read| {
            crate::start_progress::report("replaying the blocks", height, end);
            consume(height, read)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{RUN_LENGTH, read_ahead};

    #[test]
    fn read_ahead_delivers_each_height_once_and_in_order() {
        for (from, to) in [(0, 0), (3, 4), (0, RUN_LENGTH as u64), (5, 1_003)] {
            let mut taken = Vec::new();
            let done = read_ahead(from..to, &|height| height * 2, |height, read| {
                taken.push((height, read));
                Ok::<(), ()>(())
            });
            assert_eq!(done, Ok(()));
            assert_eq!(taken, (from..to).map(|height| (height, height * 2)).collect::<Vec<_>>());
        }
    }

    #[test]
    fn read_ahead_stops_at_the_first_error_without_deadlock() {
        let mut taken = 0;
        let done = read_ahead(0..1_000_000, &|height| height, |height, _| {
            taken += 1;
            if height == 17 { Err("full") } else { Ok(()) }
        });
        assert_eq!((done, taken), (Err("full"), 18));
    }
}
