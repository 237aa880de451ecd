//! Offline audit of the snapshot that stands in for a node's oldest blocks.

use crate::audit::{Auditor, Progress, SnapshotReport};
use crate::persist::snapshot::{InvalidSnapshot, Snapshot, SnapshotError};
use kanjo_ledger::block::build_trees;
use kanjo_ledger::{Ledger, PartitionSnapshot};
use kanjo_types::record::PARTITIONS;
use kanjo_types::{Genesis, Hash, codec};

impl Auditor {
    /// Verifies every chunk of `snapshot` from the genesis, and continues from its state.
    pub(super) fn start_from(
        &mut self,
        snapshot: &Snapshot,
        genesis: &Genesis,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<SnapshotReport, SnapshotError> {
        let (manifest, total) = (&snapshot.manifest, snapshot.manifest.chunks());
        let (light_client, mut chunks) = manifest.verify(genesis)?;
        for done in 0..total {
            chunks.verify(done, &snapshot.chunk(done)?)?;
            let phase = "snapshot";
            progress(Progress { blocks_done: done, blocks_total: total, transactions: 0, phase });
        }
        let mut ledger = Ledger::new(genesis);
        for partition in (0u16..).take(PARTITIONS) {
            // The chunks are verified, and only the quotas bound the state.
            let bytes = snapshot.encode_partition(partition)?;
            let rows = codec::from_bytes_within::<PartitionSnapshot>(&bytes, usize::MAX);
            ledger.load(partition, rows.map_err(InvalidSnapshot::from)?.0);
        }
        let (header, trees) = (&manifest.at.header, build_trees(&ledger));
        if trees.root() != header.state_root {
            return Err(InvalidSnapshot::Manifest("its rows give another state root").into());
        }
        let earlier = snapshot.header_hashes()?.into_iter().map(Hash);
        let steps = manifest.memberships.iter().filter(|step| step.at.certificate.is_recovery());
        let recoveries = steps.map(|step| light_client.check(&step.at));
        self.recoveries = recoveries.collect::<Result<_, _>>().map_err(InvalidSnapshot::from)?;
        self.headers = earlier.chain([header.hash()]).collect();
        self.history = self.headers.iter().copied().collect();
        self.last = Some((header.hash(), header.clone()));
        (self.light_client, self.genesis_block) = (light_client, None);
        (self.ledger, self.trees) = (ledger, trees);
        Ok(SnapshotReport { height: header.height, rows: manifest.rows() })
    }
}
