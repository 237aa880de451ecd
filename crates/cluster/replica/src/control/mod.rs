//! The control plane of a member: signing, certificate writing, failover, membership changes,
//! step-down and recovery. The node and the simulator both run this code.
//!
//! ```text
//!  signing, certificate_writer    synchronous steps; the driver owns the thread or task
//!  manager, watchdog, recovery,   async tasks, generic over a Host
//!  leadership
//!          │ all share one ControlState
//!          ▼
//!        Host: time, the bus, the final blocks, and Effects on the pipeline
//! ```
//! The tasks are async code rather than state machines because they are sequences of requests with
//! timeouts, which an async function states more plainly.
//!
//! # Invariants
//! - Time, tasks, disks and the network come only from the [`Host`] and the arguments. Every
//!   `select!` is biased. A deterministic host therefore makes the control plane deterministic.

pub mod certificate_writer;
pub mod fetch;
pub mod leadership;
mod lifecycle;
pub mod manager;
pub mod recovery;
pub mod signing;
mod state;
pub mod watchdog;

pub use lifecycle::LeaveError;
pub use state::{ControlState, SentinelState};

use crate::clock::LedgerClock;
use kanjo_cache::Storage;
use kanjo_proof::light_client::SignedHeader;
use kanjo_transport::bus::Bus;
use kanjo_types::membership::{Membership, Notice, NoticeSignature};
use kanjo_types::{ChainId, Hash};
use manager::ManagerError;
use openraft::AsyncRuntime;
use signing::ToSign;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The timeouts of the control plane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeouts {
    /// Timeout of a request to another member, and the interval between attempts.
    pub request: Duration,
    /// Timeout of a request for a recovery report, and the interval between surveys.
    pub survey: Duration,
    /// Maximum duration of a pause in block production.
    pub pause: Duration,
    /// Time after which an uncommitted local block is lost, provided that a quorum is reachable and
    /// this member does not lead with the block in its log.
    pub commit: Duration,
    /// Time after which an unreachable voter is ejected, provided that this shrinks the quorum.
    pub eject_after: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            request: Duration::from_secs(2),
            survey: Duration::from_secs(1),
            pause: Duration::from_secs(10),
            commit: Duration::from_secs(15),
            eject_after: Duration::from_secs(5),
        }
    }
}

/// An action of the control plane on the rest of the member. A member that is stopping may drop
/// it, which also drops its reply channel.
pub enum Effect {
    /// Pause block production, and reply once all produced blocks are committed.
    Pause(oneshot::Sender<()>),
    /// Resume block production after the entries that are committed by now.
    Resume,
    /// Tell finality the term in which this member leads, or that it no longer does.
    Role(Option<u64>),
    /// Pass certificates from a peer to finality, which verifies them.
    Fetched(Vec<SignedHeader>),
    /// Record a notice in the ledger, even under overload.
    Notice(Notice, Vec<NoticeSignature>),
    /// Queue a request for the sentinel.
    Sign(ToSign),
    /// Adopt this effective membership, and connect to its members.
    Connect(Arc<Membership>),
    /// Report whether the disk is full. Repeated on every tick.
    DiskFull(bool),
    /// Record that a peer misbehaved, and how.
    Suspect(u16, String),
    /// Roll back to the last final block, for this reason.
    Rollback(&'static str),
    /// Raft has stopped, for this reason.
    RaftStopped(String),
    /// Stop for good, for this reason.
    Fail(String),
}

/// The member that the control plane runs in: a node, or a simulated one.
pub trait Host: Send + Sync + 'static {
    /// The source of time and tasks.
    type Runtime: AsyncRuntime;

    /// Returns the state that the control plane shares with the rest of the member.
    fn state(&self) -> &ControlState<Self::Runtime>;

    /// Returns the bus to the other members.
    fn bus(&self) -> &dyn Bus;

    /// Returns the members whose connections are up.
    fn reachable(&self) -> BTreeSet<u16>;

    /// Returns the id of the ledger.
    fn chain(&self) -> ChainId;

    /// Returns the hash of the member's binary, as its sentinel measured it.
    fn binary_hash(&self) -> Hash;

    /// Returns the lowest height without a certificate on this member.
    fn next_final(&self) -> u64;

    /// Returns the height and the time, in milliseconds, of the newest block that readers see.
    fn tip(&self) -> (u64, u64);

    /// Returns the storage of the ledger's state.
    fn storage(&self) -> &Storage;

    /// Runs `work` on the ledger clock, advanced to the present.
    fn with_clock<T>(&self, work: impl FnOnce(&mut LedgerClock) -> T) -> T;

    /// Returns whether the member's tasks must end.
    fn is_stopping(&self) -> bool;

    /// Performs an effect.
    fn perform(&self, effect: Effect);

    /// Queues a notice for the ledger without blocking.
    ///
    /// # Errors
    /// Fails if the member is overloaded or stopping.
    fn try_notice(
        &self,
        notice: Notice,
        signatures: Vec<NoticeSignature>,
    ) -> Result<(), ManagerError>;

    /// Runs `work`, which reads the disk, where it delays no task. Returns `None` if it panics.
    fn run_blocking<T, W>(work: W) -> impl Future<Output = Option<T>> + Send
    where
        T: Send + 'static,
        W: FnOnce() -> T + Send + 'static;
}

async fn sleep<H: Host>(time: Duration) {
    H::Runtime::sleep(time).await;
}

/// Awaits `future` for at most `time`.
async fn timeout<H: Host, F: Future>(time: Duration, future: F) -> Option<F::Output> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = sleep::<H>(time) => None,
    }
}
