//! Repair before a start: a member whose state cannot be loaded from its disk connects to its
//! peers without Raft, and fetches what it lacks.
//!
//! # Invariants
//! - It serves its intact blocks meanwhile, so members that are all damaged repair each other.
//! - It gives up its logs only if too little is left of them, or a running peer has a snapshot
//!   instead of what is missing. Peers that are merely down are waited for.

use crate::node::StartError;
use crate::node::member::{mesh_config, runtime};
use bytes::Bytes;
use kanjo_node_data::config::Config;
use kanjo_node_data::persist::blocks::{BlockReader, ClusterLogs, HeaderHashes};
use kanjo_node_data::persist::data;
use kanjo_node_data::persist::open::{self, OpenLedgerError};
use kanjo_node_data::persist::repair::{self, Damage};
use kanjo_node_data::persist::snapshot::build::{Backlog, Compaction};
use kanjo_node_data::persist::snapshot::{Snapshot, SnapshotError, SnapshotFiles, remove_dir};
use kanjo_node_engine::cluster::MemberOptions;
use kanjo_node_engine::cluster::history::BusPeers;
use kanjo_node_engine::cluster::snapshot::replacement::SnapshotSources;
use kanjo_replica::history::{History, Scrubber, salvage};
use kanjo_store::disk::{Disk, replace_durably};
use kanjo_store::index::Index;
use kanjo_store::log::BlockLog;
use kanjo_transport::bus::{BoxFuture, Handler, Rejection, Topic};
use kanjo_transport::mesh::Mesh;
use kanjo_types::Genesis;
use kanjo_types::membership::Membership;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Time for which a start waits for blocks that it may not need.
const OPTIONAL_WAIT: Duration = Duration::from_secs(2);
/// Time after which a member reports what it waits for, and considers a snapshot instead.
const PATIENCE: Duration = Duration::from_secs(10);

/// Serves blocks, one request at a time, and nothing else.
struct BlockServer(Weak<History>, Arc<Semaphore>);

impl Handler for BlockServer {
    fn call(
        &self,
        _: u16,
        topic: Topic,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Rejection>> {
        let history = self.0.upgrade().filter(|_| topic == Topic::History);
        let turn = self.1.clone();
        Box::pin(async move {
            let history = history.ok_or_else(|| Rejection::new("this node is being repaired"))?;
            let _turn = turn.acquire().await;
            let page = tokio::task::spawn_blocking(move || history.answer(&body)).await;
            page.map_err(Rejection::new)?.map_err(Rejection::new)
        })
    }

    fn message(&self, _: u16, _: Topic, _: Bytes) {}
}

/// The repair of a stopped member.
pub(crate) struct Repair<'a> {
    pub config: &'a Config,
    pub options: &'a MemberOptions,
    pub disk: &'a Arc<dyn Disk>,
    pub vote_key: [u8; 32],
    pub should_stop: &'a dyn Fn() -> bool,
}

/// A member's logs after their salvage.
struct Salvaged {
    blocks: BlockReader,
    history: Arc<History>,
    scrubber: Scrubber,
}

impl Repair<'_> {
    /// Repairs `damage`. The next start may find more.
    pub(crate) fn run(&self, damage: Damage) -> Result<(), StartError> {
        let genesis = data::load_genesis(&self.config.data).map_err(OpenLedgerError::from)?;
        let files = SnapshotFiles::new(self.config, self.disk.clone(), genesis.chain_id());
        let is_repaired = match self.salvage(&genesis, damage)? {
            Some(salvaged) => self.connect_and_fetch(&genesis, &files, salvaged, damage)?,
            None => false,
        };
        if !is_repaired {
            repair::set_aside(&files).map_err(OpenLedgerError::from)?;
        }
        Ok(())
    }

    fn salvage(
        &self,
        genesis: &Genesis,
        damage: Damage,
    ) -> Result<Option<Salvaged>, OpenLedgerError> {
        let Self { config, disk, .. } = *self;
        let chain = genesis.chain_id();
        let dir = &config.data;
        let failed = OpenLedgerError::Repair;
        if repair::is_setting_aside(dir) {
            return Ok(None);
        }
        replace_durably(&**disk, &repair::marker_path(dir), &[]).map_err(failed)?;
        let indexed = Index::open(&data::index_path(dir)).ok().and_then(|it| it.indexed_height());
        let newest = data::flushed_height(dir, chain).max(indexed);
        let final_below = newest.map_or(0, |it| it + 1);
        let options = open::log_options(config);
        let record_loss = &mut || repair::record_loss(dir);
        let logs = salvage::open_logs(disk, dir, chain.0.0, options, final_below, record_loss);
        let Some(logs) = logs.map_err(failed)? else { return Ok(None) };
        let [entries, certificates] = logs.each_ref().map(BlockLog::preparer);
        // Salvage may have rewritten the stub of an archived segment without the archive's
        // location, so set that again.
        if let Some(Err(error)) = config.archive().map(|to| entries.relocate_archive(&to)) {
            tracing::warn!(%error, "the archive can't be used");
        }
        let logs =
            ClusterLogs::new(certificates.reader(), open::open_genesis_log(config, disk, genesis)?);
        let blocks = BlockReader::new(chain, entries.reader(), Some(logs));
        let history = blocks.open_history(disk, dir, config.archive(), genesis).map_err(failed)?;
        history.update_memberships();
        let mut scrubber = Scrubber::new(entries.clone(), certificates);
        let has_loss =
            kanjo_node_data::persist::watermark::peek(dir).is_none_or(|it| it.loss.is_some());
        salvage::discard_unconfirmed(&history, &mut scrubber, &entries, has_loss)
            .map_err(failed)?;
        disk.remove(&repair::marker_path(dir)).map_err(failed)?;
        if let Damage::Block(height) = damage {
            scrubber.suspect(height);
        }
        Ok(Some(Salvaged { blocks, history, scrubber }))
    }

    /// Returns `false` if the member should start from a peer's snapshot instead.
    fn connect_and_fetch(
        &self,
        genesis: &Genesis,
        files: &SnapshotFiles,
        mut salvaged: Salvaged,
        damage: Damage,
    ) -> Result<bool, StartError> {
        let known = salvaged.history.newest_membership();
        let known = known.unwrap_or_else(|| Arc::new(Membership::from_genesis(genesis)));
        let (mesh, _) = mesh_config(self.config, self.options, genesis, &known, self.vote_key)?;
        let members: Vec<u16> = mesh.peers.iter().map(|peer| peer.number).collect();
        let runtime = runtime("kanjo-repair", 1)?;
        let server =
            Arc::new(BlockServer(Arc::downgrade(&salvaged.history), Arc::new(Semaphore::new(1))));
        let mesh = runtime.block_on(Mesh::start(mesh, server)).map_err(StartError::Transport)?;
        let peers =
            BusPeers { bus: mesh.clone(), runtime: runtime.handle().clone(), cluster: Weak::new() };
        let peers = Arc::new(peers);
        salvaged.history.connect(peers.clone(), members.clone());
        let sources = SnapshotSources { peers: &*peers, members };
        let result = self.fetch(genesis, files, &sources, &mut salvaged, damage);
        mesh.close();
        runtime.shutdown_timeout(Duration::from_secs(1));
        result
    }

    /// Builds the snapshot at the start of the log from the older blocks, whoever holds them.
    fn rebuild_snapshot(
        &self,
        genesis: &Genesis,
        files: &SnapshotFiles,
        blocks: BlockReader,
    ) -> Result<(), SnapshotError> {
        let end = blocks.first_held();
        let is_stopping = self.should_stop;
        tracing::warn!(height = end, "no member offers a snapshot; building it from old blocks");
        // Each step takes the hashes that the step before has not stored from the headers.
        let source = |previous: Option<&Snapshot>| -> HeaderHashes {
            let stored = previous.map(|it| (it.height(), it.header_hashes()));
            let blocks = blocks.clone();
            Arc::new(move |heights| {
                let split = stored.as_ref().map_or(0, |it| it.0).clamp(heights.start, heights.end);
                let read = stored.as_ref().filter(|_| split > heights.start);
                let mut hashes = read.map_or(Ok(Vec::new()), |it| it.1(heights.start..split))?;
                for height in split..heights.end {
                    hashes.push(blocks.signed_header(height)?.header.hash().0);
                }
                Ok(hashes)
            })
        };
        let mut newest = None;
        let mut height = 0;
        let interval = self.config.snapshots.interval_transactions.get();
        // The damaged ones stay until the end, in case a block turns out to be missing.
        let scratch = &SnapshotFiles { data: files.data.join("snapshot-rebuild"), ..files.clone() };
        while height < end {
            scratch.retain(|kept| kept == height)?;
            let step = Compaction {
                files: scratch,
                genesis,
                blocks: &blocks.clone().with_prefix(end, source(newest.as_ref())),
                previous: newest.as_ref(),
                is_stopping,
            };
            let mut backlog = Backlog::after(height);
            step.count(&mut backlog, interval, u64::MAX)?;
            height = backlog.height.clamp(height + 1, end);
            newest = Some(step.build(height)?);
        }
        let built = newest.ok_or(SnapshotError::Missing(end))?;
        files.import(&built.manifest, &mut |number| built.chunk(number).map(|it| vec![it]))?;
        remove_dir(&scratch.data)
    }

    fn fetch(
        &self,
        genesis: &Genesis,
        files: &SnapshotFiles,
        sources: &SnapshotSources<'_>,
        Salvaged { blocks, history, scrubber }: &mut Salvaged,
        damage: Damage,
    ) -> Result<bool, StartError> {
        let mut since = Instant::now();
        let mut has_offer = false;
        loop {
            history.update_memberships();
            scrubber.repair(history);
            let missing = scrubber.damaged_in_logs();
            let held = blocks.first_held()..blocks.next_height();
            let is_done = match damage {
                Damage::Logs => missing.is_empty() || since.elapsed() >= OPTIONAL_WAIT,
                Damage::Block(height) => !missing.contains(height),
                Damage::Snapshot => sources.replace(files, genesis, blocks, held).is_some(),
            };
            if is_done {
                return Ok(true);
            } else if (self.should_stop)() || sources.members.is_empty() {
                return Err(StartError::Unrepaired(damage));
            } else if since.elapsed() >= PATIENCE {
                let replaces = |snapshots: &Vec<u64>| match damage {
                    Damage::Block(height) => snapshots.first() > Some(&height),
                    Damage::Logs | Damage::Snapshot => true,
                };
                let offers = sources.offers();
                if matches!(damage, Damage::Snapshot)
                    && offers.values().flatten().all(|it| *it < blocks.first_held())
                {
                    match self.rebuild_snapshot(
                        genesis,
                        files,
                        blocks.clone().with_history(history.clone()),
                    ) {
                        Ok(()) => return Ok(true),
                        Err(error) => tracing::warn!(%error, "cannot rebuild the snapshot"),
                    }
                }
                // A peer that has only just come up gets one more interval to send what is missing.
                if offers.values().any(replaces) && std::mem::replace(&mut has_offer, true) {
                    return Ok(false);
                }
                tracing::warn!(%missing, "cannot start: {damage}; waiting for a member that has a copy");
                since = Instant::now();
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
}
