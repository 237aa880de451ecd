//! Backpressure: limits the locally produced blocks that are not final yet.

use parking_lot::{Condvar, Mutex};

/// Maximum number of blocks in flight. A higher limit would only make the blocks smaller.
const BLOCKS_MAX: usize = 8;
/// Maximum total size of the blocks in flight.
const BYTES_MAX: usize = 64 << 20;

/// A limit on the number and size of in-flight blocks.
#[derive(Default)]
pub(crate) struct InFlightLimiter {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    blocks: usize,
    bytes: usize,
    is_closed: bool,
}

impl InFlightLimiter {
    /// Blocks until a block of `bytes` fits within the limits. Returns `false` if the node is
    /// stopping.
    pub(crate) fn acquire(&self, bytes: usize) -> bool {
        let mut state = self.state.lock();
        while !state.is_closed
            && (state.blocks >= BLOCKS_MAX
                || (state.blocks > 0 && state.bytes.saturating_add(bytes) > BYTES_MAX))
        {
            self.changed.wait(&mut state);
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

    /// Wakes all waiters and makes `acquire` return `false` from now on.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
    }
}
