//! An executor of a [sharded](kanjo_types::shard) ledger. The node and the simulator both run this.
//!
//! ```text
//!  leader                                   other executors
//!  sequencer ── keys it lacks ────────────▶ lend rows                          borrow
//!     │ executes the whole block
//!     ├──────── draft ────────────────────▶ check their partitions, sign       endorse, executor
//!     ▼ endorsements and roots
//!  sealer ───── Raft ─────────────────────▶ verify the endorsements, vote      executor
//!
//!  coordinator ─ placement ───────────────▶ rebuild or release partitions      coordinator
//! ```
//! Raft, votes and certificates work as on any ledger, and every member stores every block.
//!
//! # Invariants
//! - A row or root is used only if as many holders agree on it as a block needs endorsers.
//! - The placement affects availability alone. It is not recorded, and members may disagree on it.

pub mod borrow;
pub mod coordinator;
mod endorse;
pub mod executor;
mod placement;
mod view;

pub use view::{ShardStatus, ShardView};

use crate::control::Host;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use executor::ShardMessage;
use kanjo_consensus::raft::RaftNode;
use kanjo_ledger::Ledger;
use kanjo_ledger::shard::{BorrowError, DraftError, PartitionRebuild, ShardKey};
use kanjo_types::codec::{self, DecodeError};
use kanjo_types::shard::Partitions;
use kanjo_types::stored::Block;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

/// The state that a sharded executor's tasks and readers share.
pub struct Shards {
    /// The holders of the partitions, as this member sees them.
    pub view: Mutex<ShardView>,
    /// Changes whenever a block that was never proposed is taken back. A reader that saw it change
    /// may have seen that block's rows, and must read again.
    pub rewinds: watch::Sender<()>,
}

impl Shards {
    /// Creates the state of member `me` of a ledger that keeps this many `copies`.
    #[must_use]
    pub fn new(me: u16, copies: u16) -> Self {
        Self { view: Mutex::new(ShardView::new(me, copies)), rewinds: watch::Sender::new(()) }
    }
}

/// The executor that the sharding code runs in.
pub trait ShardHost: Send + Sync + 'static {
    /// The host of the control plane.
    type Control: Host;
    /// The reason why the local disk cannot be read.
    type ReadError: std::error::Error + Send;

    /// Returns the host of the control plane.
    fn control(&self) -> &Self::Control;
    /// Returns the shared state.
    fn shards(&self) -> &Shards;
    /// Returns the ledger.
    fn ledger(&self) -> &RwLock<Ledger>;
    /// Returns this member's capacity, in cores.
    fn capacity(&self) -> u16;
    /// Queues a message for the executor without blocking. It is dropped if the queue is full.
    fn tell_executor(&self, message: ShardMessage);
    /// Starts a rebuild from the newest snapshot, if there is one.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be read.
    fn start_rebuild(&self, partitions: Partitions) -> Result<PartitionRebuild, Self::ReadError>;
    /// Reads a final block.
    ///
    /// # Errors
    /// Fails if the block cannot be read.
    fn read_block(&self, height: u64) -> Result<Block, Self::ReadError>;
}

/// A request on [`Topic::Shards`](kanjo_transport::bus::Topic::Shards).
#[derive(BorshSerialize, BorshDeserialize)]
pub enum ShardRequest {
    /// Lend rows. The response is a list of [rows](kanjo_ledger::shard::ShardRow).
    Rows {
        /// The final height at which to read.
        height: u64,
        /// The keys.
        keys: Vec<ShardKey>,
    },
    /// Endorse a draft.
    Draft {
        /// The encoded block, with a state root of zero.
        block: Vec<u8>,
        /// The encoded [rows](kanjo_ledger::shard::BorrowedRows) that its transactions read.
        rows: Vec<u8>,
    },
}

/// The reason why a request about shards failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ShardError {
    /// Too few holders responded, or they disagreed.
    #[error("too few nodes can serve partitions {0} at the moment")]
    Unavailable(Partitions),
    /// This member cannot serve the request now.
    #[error("this node is at another height, overloaded or stopping")]
    NotReady,
    /// This member does not hold the partition.
    #[error("this node does not hold the partition")]
    NotHeld,
    /// The request is too large, the sender is no executor, or a draft is not the leader's.
    #[error("the request is not permitted")]
    NotPermitted,
    /// The rows cannot be read or cached.
    #[error(transparent)]
    Borrow(#[from] BorrowError),
    /// The draft is wrong.
    #[error("invalid draft: {0}")]
    Draft(#[from] DraftError),
    /// The request is malformed.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// Serves a peer's [request](ShardRequest).
///
/// # Errors
/// Returns the reason for refusing it.
pub async fn serve<H: ShardHost>(
    host: &std::sync::Arc<H>,
    raft: &RaftNode<<H::Control as Host>::Runtime>,
    from: u16,
    body: &[u8],
) -> Result<Bytes, ShardError> {
    let membership = host.control().state().membership();

    membership.member(from).filter(|it| it.executes()).ok_or(ShardError::NotPermitted)?;
    Ok(Bytes::from(match codec::from_bytes(body)? {
        ShardRequest::Rows { height, keys } => borrow::lend(host, height, keys).await?,
        ShardRequest::Draft { .. } if raft.status().leader != Some(from) => {
            return Err(ShardError::NotPermitted);
        }
        ShardRequest::Draft { block, rows } => {
            codec::to_bytes(&endorse::respond(&**host, from, block, rows).await?)
        }
    }))
}
