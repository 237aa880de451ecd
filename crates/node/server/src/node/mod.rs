//! Node assembly: creates the handles and channels, gives each thread the ones it uses, and starts
//! and stops the threads in the right order. No other module knows all the parts.

mod builder;
mod member;
mod repair;
mod running;
mod snapshots;
mod threads;

pub(crate) use member::start_member;
pub(crate) use repair::Repair;
pub(crate) use running::Carryover;
pub use running::{RunningNode, StopReason};

use builder::NodeBuilder;
use crossbeam_channel::bounded;
use kanjo_auth::{AuthError, Gate};
use kanjo_backup::archive::WithObjectStore;
use kanjo_consensus::raft::ConsensusError;
use kanjo_integrity::client::SignerError;
use kanjo_node_data::binary_hash::measurement;
use kanjo_node_data::clock::{Clock, SystemClock};
use kanjo_node_data::config::Config;
use kanjo_node_data::persist::open::{self, OpenLedgerError};
use kanjo_node_data::persist::snapshot::SnapshotFiles;
use kanjo_node_data::persist::watermark;
use kanjo_node_engine::pipeline::publish::WriteBehind;
use kanjo_node_engine::pipeline::sealer::CertifyMode;
use kanjo_node_engine::pipeline::writer::Writer;
use kanjo_node_http::starting::StartProbe;
use kanjo_replica::pipeline::STAGE_QUEUE;
use kanjo_store::disk::{Disk, RealDisk};
use kanjo_transport::ConnectionError;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;

/// The node could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The ledger could not be opened.
    #[error(transparent)]
    Open(#[from] OpenLedgerError),
    /// A member gave up waiting for a copy of its damaged data.
    #[error("{0}, and no other member has sent a copy; start the others, or restore a backup")]
    Unrepaired(kanjo_node_data::persist::Damage),
    /// The address could not be bound.
    #[error(
        "can't listen on {address}: {source}; is another node running there? Use --listen to \
        choose another address"
    )]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// The credentials, certificates or logs of the API are missing or unusable.
    #[error(transparent)]
    Access(#[from] AuthError),
    /// A thread could not be started.
    #[error("can't start a thread: {0}")]
    Thread(io::Error),
    /// The sentinel's vote key belongs to no member.
    #[error(
        "the sentinel's vote key {0} belongs to no member of this ledger; have the node admitted first"
    )]
    NoMember(String),
    /// An address override names no member.
    #[error("peer-via names '{name}', but the members that this node knows are {}", known.join(", "))]
    UnknownPeer {
        /// The name in the override.
        name: String,
        /// The names of the members.
        known: Vec<String>,
    },
    /// The transport key cannot be read.
    #[error(transparent)]
    TransportKey(ConnectionError),
    /// Connections to the other members could not be set up.
    #[error("transport: {0}")]
    Transport(ConnectionError),
    /// The directory of Raft's metadata could not be created.
    #[error("{path}: {source}")]
    RaftDirectory {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The sentinel did not report what it has signed.
    #[error(transparent)]
    Sentinel(SignerError),
    /// The node's watermark cannot be read or written.
    #[error("cannot check whether this node's state is current: {0}")]
    Watermark(io::Error),
    /// The member has seen two certificates for one height, which are in this file.
    #[error("this node has seen the history fork; the two certificates are in {0}")]
    Forked(PathBuf),
    /// The standalone node's directory is a copy, and no operator has confirmed it.
    #[error(
        "this directory is a copy, or has been restored from a backup, or has lost files. It ends \
        with block {height}: if the original went further or still runs, it would sign a second \
        history"
    )]
    UnconfirmedCopy {
        /// The newest block.
        height: u64,
    },
    /// Raft could not start.
    #[error(transparent)]
    Raft(ConsensusError),
}

/// The node did not stop cleanly. Acknowledged transactions are still safe.
#[derive(Debug, thiserror::Error)]
pub enum StopError {
    /// The node had already failed.
    #[error("the node had already failed: {0}")]
    Failed(String),
    /// A thread panicked.
    #[error("a thread of the node panicked: {0}")]
    Panicked(&'static str),
}

/// Binds the HTTP API's address, if the node's access control permits listening there.
pub(crate) fn bind(config: &Config) -> Result<TcpListener, StartError> {
    let address = config.listen;
    Gate::check(Some(&config.data), address, &config.access)?;
    TcpListener::bind(address).map_err(|source| StartError::Listen { address, source })
}

/// Opens the API's access control. The caller holds the lock of the block log, so no other node
/// writes to the audit log.
fn open_gate(config: &Config, listener: &TcpListener) -> Result<Arc<Gate>, StartError> {
    let unbound = |source| StartError::Listen { address: config.listen, source };
    let address = listener.local_addr().map_err(unbound)?;
    Ok(Arc::new(Gate::for_node(&config.data, address, &config.access)?))
}

/// Starts the single-node ledger in `config.data`.
///
/// # Errors
/// Returns [`StartError`]; nothing is left running.
pub fn start(config: Config) -> Result<RunningNode, StartError> {
    start_with(config, Arc::new(WithObjectStore::new(RealDisk)), Arc::new(SystemClock))
}

/// Runs [`start`] with the given disk and clock, for fault-injection tests.
///
/// # Errors
/// See [`start`].
pub fn start_with(
    config: Config,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
) -> Result<RunningNode, StartError> {
    let listener = bind(&config)?;
    let probe = StartProbe::begin(&config, &listener).map_err(StartError::Thread)?;
    let again = (config.clone(), disk.clone(), clock.clone());
    let (opened, log, voter) = open::open(&config, disk.clone())?;
    let files = SnapshotFiles::new(&config, disk, opened.genesis.chain_id());
    let height = opened.tip.height;
    let watermark = watermark::open_original(&config.data, height);
    let watermark =
        watermark.map_err(StartError::Watermark)?.ok_or(StartError::UnconfirmedCopy { height })?;
    let gate = open_gate(&config, &listener)?;
    let certify_mode =
        CertifyMode::SingleNode { voter, measurement: measurement(config.binary_hash) };
    let (to_writer, sealed) = bounded(STAGE_QUEUE);
    let next = Box::new(move |batch| to_writer.send(batch).is_ok());
    let mut builder = NodeBuilder::new(config, clock, opened, None, certify_mode, next)?;
    let store = &builder.reader.store;
    let genesis = &builder.reader.genesis;
    store.snapshots.open_standalone(&files, genesis, &store.log).map_err(OpenLedgerError::from)?;
    builder.check_snapshot(files.clone())?;
    let queues = builder.start_write_behind(&log, files)?;
    builder.start_watermark(watermark)?;
    builder.announce_protocol()?;
    let writer = Writer {
        log,
        sealed,
        publisher: builder.publisher(WriteBehind::Direct(queues)),
        health: builder.health.clone(),
        metrics: builder.metrics.clone(),
    };
    builder.threads.spawn(threads::Group::Stage, "writer", move || writer.run())?;
    drop(probe);
    let mut node = builder.finish(listener, gate, None)?;
    let (config, disk, clock) = again;
    let listen = node.address();
    node.restart = Some(Box::new(move || start_with(Config { listen, ..config }, disk, clock)));
    Ok(node)
}
