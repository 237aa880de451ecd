//! Startup of a member's snapshots: installs a fetched one, opens the newest, and starts the
//! threads that fetch and build them, and those that look after the blocks below them.

use crate::node::builder::NodeBuilder;
use crate::node::threads::Group;
use crate::node::{Carryover, StartError};
use kanjo_node_data::config::Config;
use kanjo_node_data::persist::data;
use kanjo_node_data::persist::open::{MemberWriteLogs, OpenLedgerError};
use kanjo_node_data::persist::snapshot::{Snapshot, SnapshotFiles};
use kanjo_node_engine::cluster::ClusterState;
use kanjo_node_engine::cluster::history::{BusPeers, Maintenance};
use kanjo_node_engine::cluster::snapshot::client::{SnapshotClient, prefers_snapshot};
use kanjo_node_engine::cluster::snapshot::compactor::Compactor;
use kanjo_replica::history::{Keeper, Scrubber};
use kanjo_replica::watchdog;
use kanjo_store::disk::Disk;
use std::sync::Arc;
use tokio::runtime::Handle;

/// A starting member's snapshots.
pub(super) struct SnapshotStartup {
    pub files: SnapshotFiles,
    pub newest: Option<Snapshot>,
}

impl SnapshotStartup {
    /// Installs a complete transfer, which makes the state in `carryover` obsolete, and opens the
    /// newest snapshot.
    pub(super) fn open(
        config: &Config,
        disk: &Arc<dyn Disk>,
        carryover: &mut Carryover,
    ) -> Result<Self, OpenLedgerError> {
        let chain = data::load_genesis(&config.data)?.chain_id();
        let files = SnapshotFiles::new(config, disk.clone(), chain);
        if files.has_complete_transfer() {
            carryover.state = None;
            files.install()?;
        }
        // Opening the ledger fails if the log needs it.
        let newest = files.newest_or_warn();
        Ok(Self { files, newest })
    }

    /// Makes the snapshot available to readers, and starts the threads.
    pub(super) fn start(
        self,
        builder: &mut NodeBuilder,
        cluster: &Arc<ClusterState>,
        MemberWriteLogs { log, certificates, history }: &MemberWriteLogs,
        runtime: &Handle,
    ) -> Result<(), StartError> {
        let Self { files, newest } = self;
        let config = &builder.config;
        let reader = &builder.reader;
        let height = newest.map(|newest| reader.store.snapshots.push(newest));
        reader.store.snapshots.raise_first_held(reader.store.log.first_held());
        files.retain(|kept| Some(kept) == height).map_err(OpenLedgerError::from)?;
        let bus = cluster.bus.clone();
        let disk = files.disk.clone();
        let peers =
            Arc::new(BusPeers { bus, runtime: runtime.clone(), cluster: Arc::downgrade(cluster) });
        history.connect(peers.clone(), watchdog::peers(&cluster.membership(), cluster.me));
        let archiving = config.archiving.as_ref().filter(|policy| policy.to.is_some());
        let client = SnapshotClient {
            reader: reader.clone(),
            cluster: cluster.clone(),
            health: builder.health.clone(),
            files: files.clone(),
            runtime: runtime.clone(),
            prefers_snapshot: prefers_snapshot(config, &files, reader.tip().height),
        };
        cluster.snapshot.pause_replication(client.prefers_snapshot);
        let compactor = Compactor {
            reader: reader.clone(),
            cluster: cluster.clone(),
            health: builder.health.clone(),
            files,
            log: log.preparer(),
            runtime: runtime.clone(),
            interval_transactions: config.snapshots.interval_transactions.get(),
            keep_ms: archiving.map_or(0, |policy| policy.older_than_ms),
            certificates: certificates.preparer(),
            history: history.clone(),
            peers,
        };
        let maintenance = Maintenance {
            config: config.clone(),
            reader: reader.clone(),
            history: history.clone(),
            cluster: cluster.clone(),
            runtime: runtime.clone(),
            pacing: builder.pacing.clone(),
            health: builder.health.clone(),
        };
        let scrubber = Scrubber::new(log.preparer(), certificates.preparer());
        let keeper = Keeper::new(cluster.me, history.clone(), scrubber);
        let shared = maintenance.clone();
        builder
            .threads
            .spawn(Group::Background, "history", move || shared.keep_history(keeper, &disk))?;
        if !cluster.is_witness {
            builder
                .threads
                .spawn(Group::Background, "reindex", move || maintenance.keep_index())?;
        }
        builder.threads.spawn(Group::Background, "snapshot", move || client.run())?;
        builder.threads.spawn(Group::Background, "compactor", move || compactor.run())
    }
}
