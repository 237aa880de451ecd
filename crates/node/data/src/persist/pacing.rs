//! Pacing of background work, which yields to a replica that is catching up.

/// All that the write-behind workers know about the cluster.
pub trait Pacing: Send + Sync {
    /// Returns whether this node is in catch-up, which takes priority over all other work.
    fn is_catching_up(&self) -> bool;
}

/// The pacing of a single-node ledger, where nobody ever catches up.
pub struct Unpaced;

impl Pacing for Unpaced {
    fn is_catching_up(&self) -> bool {
        false
    }
}
