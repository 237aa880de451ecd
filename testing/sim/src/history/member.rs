//! One member of the storage simulation: its disk, and the production keeper on it.

use super::{Chain, Outcome, World};
use bytes::Bytes;
use kanjo_consensus::entry::{Content, Entry};
use kanjo_replica::history::{
    CertifiedEntry, Heights, History, Keeper, Logs, Peers, Round, Scrubber, salvage,
};
use kanjo_replica::storage::layout::{certificates_path, log_path};
use kanjo_replica::storage::start::{Contents, DiskState, Start, decide};
use kanjo_store::BlockRef;
use kanjo_store::disk::Disk;
use kanjo_store::faults::FaultyDisk;
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Weak};

const DATA: &str = "/node";
pub(super) const FILE_BYTES: u64 = 16 << 10;

/// A member's calls to the others.
struct Link {
    from: u16,
    world: Weak<World>,
}

impl Peers for Link {
    fn call(&self, to: &[u16], topic: Topic, body: Bytes) -> Vec<(u16, Bytes)> {
        self.world
            .upgrade()
            .map(|world| world.call(self.from, to, topic, &body))
            .unwrap_or_default()
    }

    fn suspect(&self, member: u16, reason: String) {
        if let Some(world) =
            self.world.upgrade().filter(|it| it.network.lock().liar != Some(member))
        {
            world.violations.lock().push(format!("honest member {member} is blamed: {reason}"));
        }
    }
}

/// A running member.
pub(super) struct Process {
    pub history: Arc<History>,
    pub keeper: Keeper,
    pub entries: BlockLog,
    certificates: BlockLog,
}

impl Process {
    /// Starts a member as a node does after damage. Empty logs begin at `first_height`. Also
    /// returns whether it recorded a loss.
    pub(super) fn start(
        world: &Arc<World>,
        me: u16,
        disk: &FaultyDisk,
        first_height: u64,
    ) -> Outcome<(Self, bool)> {
        let disk = Arc::new(disk.clone()) as Arc<dyn Disk>;
        let data = Path::new(DATA);
        let chain = world.chain;
        let id = chain.genesis.chain_id().0.0;
        let options = LogOptions { segment_bytes: FILE_BYTES, first_height };
        let open = |dir: &Path| BlockLog::open(disk.clone(), dir, id, options).ok().map(|it| it.0);
        let intact = open(&log_path(data)).zip(open(&certificates_path(data)));
        let intact = intact.filter(|(entries, signed)| {
            let held = |log: &BlockLog| log.reader().first_held()..log.next_height();
            let (entries, certificates) = (held(entries), held(signed));
            let (flushed, indexed) = (None, None);
            let found = Contents { is_salvaging: false, entries, certificates, flushed, indexed };
            matches!(decide(&DiskState::Open(found)), Start::Load { .. })
        });
        let is_salvaged = intact.is_none();
        let has_loss = std::cell::Cell::new(false);
        let mut record_loss = || {
            has_loss.set(true);
            Ok(())
        };
        let [mut entries, certificates] = match intact {
            Some(logs) => logs.into(),
            None => salvage::open_logs(&disk, data, id, options, 0, &mut record_loss)?
                .ok_or("too little is left of the logs")?,
        };
        let logs = Logs { entries: entries.reader(), certificates: certificates.reader() };
        // A node takes the hashes below its certificates from its snapshot.
        let hashes =
            |heights| chain.at(heights).iter().map(|it| it.signed.header.hash().0).collect();
        let history =
            Arc::new(History::open(disk, data, None, &chain.genesis, logs, Box::new(hashes))?);
        let mut scrubber = Scrubber::new(entries.preparer(), certificates.preparer());
        if is_salvaged {
            history.update_memberships();
            salvage::discard_unconfirmed(
                &history,
                &mut scrubber,
                &entries.preparer(),
                has_loss.get(),
            )?;
        }
        salvage::truncate_damaged_tail(&mut entries, certificates.next_height(), &mut record_loss)?;
        history
            .connect(Arc::new(Link { from: me, world: Arc::downgrade(world) }), world.peers_of(me));
        let keeper = Keeper::new(me, history.clone(), scrubber);
        Ok((Self { history, keeper, entries, certificates }, has_loss.get()))
    }

    pub(super) fn next_height(&self) -> u64 {
        self.certificates.next_height()
    }

    /// Returns the heights for which it has files, whether or not those are intact.
    pub(super) fn stored(&self) -> Heights {
        let mut stored = Heights::from(self.entries.reader().first_held()..self.next_height());
        self.history.ranges.for_each(|file| stored.insert(file.heights.clone()));
        stored
    }

    /// Appends final blocks. With `is_contested`, it first appends a deposed leader's entries.
    pub(super) fn append(
        &mut self,
        chain: &Chain,
        heights: Range<u64>,
        is_contested: bool,
    ) -> Outcome {
        let deposed = |height| {
            let mut entry = Entry::proposed(1, height, Content::Blank);
            entry.sign(0, [1; 64]);
            entry
        };
        let blocks = chain.at(heights.clone());
        let kept = heights.start.checked_sub(1);
        let deposed: Vec<Entry> =
            heights.filter(|_| is_contested && kept.is_some()).map(deposed).collect();
        for entries in [deposed, blocks.iter().map(|block| block.entry.clone()).collect()] {
            let stored = entries.iter().map(|it| BlockRef {
                height: it.index(),
                header_hash: it.digest().0,
                bytes: it.stored(),
            });
            self.entries.truncate_after(kept)?;
            self.entries.append(&stored.collect::<Vec<_>>())?;
        }
        let encoded: Vec<Vec<u8>> = blocks.iter().map(|it| codec::to_bytes(&it.signed)).collect();
        let stored = blocks.iter().zip(&encoded).map(|(CertifiedEntry { signed, .. }, bytes)| {
            BlockRef { height: signed.header.height, header_hash: signed.header.hash().0, bytes }
        });
        Ok(self.certificates.append(&stored.collect::<Vec<_>>()).map(drop)?)
    }

    /// Runs a round of the keeper, and then deletes what the compactor would.
    pub(super) fn run(&mut self, round: &Round) -> Outcome {
        self.keeper.run(round)?;
        let below = self.history.census().releasable_below.min(round.snapshot_height);
        let done = self.entries.preparer().archive(below, None, &|| true)?;
        Ok(self.certificates.preparer().archive(done.below, None, &|| true).map(drop)?)
    }
}
