//! Backpressure: limits the locally produced blocks that are not final yet.

use parking_lot::{Condvar, Mutex};
use std::time::Duration;

/// Maximum total size of the blocks in flight; lower in a process with little memory.
const BYTES_MAX: usize = 64 << 20;

/// A limit on the number and size of in-flight blocks.
pub struct InFlightLimiter {
    /// Returns the current limit on their number.
    blocks_max: Box<dyn Fn() -> usize + Send + Sync>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    blocks: usize,
    bytes: usize,
    is_closed: bool,
    /// Set during a shutdown: the longest wait for a block to become final.
    drain_timeout: Option<Duration>,
}

impl InFlightLimiter {
    /// Creates a limiter. `blocks_max` returns the current limit.
    pub fn new(blocks_max: impl Fn() -> usize + Send + Sync + 'static) -> Self {
        Self { blocks_max: Box::new(blocks_max), state: Mutex::default(), changed: Condvar::new() }
    }

    /// Blocks until a block of `bytes` fits within the limits. Returns `false` if the node is
    /// stopping.
    pub(crate) fn acquire(&self, bytes: usize) -> bool {
        let bytes_max = kanjo_limits::Memory::of_process().scale(BYTES_MAX);
        let mut state = self.state.lock();
        while !state.is_closed
            && (state.blocks >= (self.blocks_max)()
                || (state.blocks > 0 && state.bytes.saturating_add(bytes) > bytes_max))
        {
            match state.drain_timeout {
                Some(timeout) => {
                    let has_timed_out = self.changed.wait_for(&mut state, timeout).timed_out();
                    state.is_closed |= has_timed_out;
                }
                None => self.changed.wait(&mut state),
            }
        }
        state.blocks += 1;
        state.bytes = state.bytes.saturating_add(bytes);
        !state.is_closed
    }

    /// Releases the capacity of a block that has become final.
    pub(crate) fn release(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.blocks = state.blocks.saturating_sub(1);
        state.bytes = state.bytes.saturating_sub(bytes);
        self.changed.notify_all();
    }

    /// Makes the limiter close itself once `acquire` has waited for `timeout`. Without a quorum no
    /// block becomes final, and a shutdown would wait for the sealer for ever.
    pub fn drain(&self, timeout: Duration) {
        self.state.lock().drain_timeout = Some(timeout);
        self.changed.notify_all();
    }

    /// Wakes all waiters and makes `acquire` return `false` from now on.
    pub fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shutdown_does_not_wait_for_blocks_that_never_become_final() {
        let limiter = InFlightLimiter::new(|| 3);
        assert!((0..3).all(|_| limiter.acquire(1)));
        std::thread::scope(|scope| {
            let sealer = scope.spawn(|| limiter.acquire(1));
            limiter.drain(Duration::from_millis(10));
            assert!(!sealer.join().expect("no panic"));
        });
    }
}
