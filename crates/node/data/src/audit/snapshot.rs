//! Offline audit of the snapshot that stands in for a node's oldest blocks.

use crate::audit::{Auditor, Finding, Progress, SnapshotReport, finding_for};
use crate::persist::snapshot::format::HISTORY_CHUNK_LEN;
use crate::persist::snapshot::{InvalidSnapshot, Snapshot, SnapshotError};
use kanjo_replica::storage::flush::settle;
use kanjo_types::{Genesis, Hash};

impl Auditor {
    /// Returns the finding for a snapshot that cannot be used.
    pub(super) fn snapshot_finding(&mut self, error: &SnapshotError) -> Finding {
        if let SnapshotError::Invalid(InvalidSnapshot::Protocol(unsupported)) = error {
            self.unsupported = Some(*unsupported);
            return finding_for(super::PROTOCOL, unsupported.to_string());
        }
        finding_for("snapshot", error.to_string())
    }

    /// Verifies every chunk of `snapshot` from the genesis, and continues from its state.
    pub(super) fn start_from(
        &mut self,
        snapshot: &Snapshot,
        genesis: &Genesis,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<SnapshotReport, SnapshotError> {
        let (manifest, total) = (&snapshot.manifest, snapshot.manifest.chunks());
        let (light_client, chunks) = manifest.verify(genesis)?;
        for done in 0..total {
            chunks.verify(done, &snapshot.chunk(done)?)?;
            let phase = "snapshot";
            progress(Progress { blocks_done: done, blocks_total: total, transactions: 0, phase });
        }
        let (header, storage) = (&manifest.at.header, self.ledger.backing().clone());
        storage.guard(|| self.load(snapshot, progress))??;
        if self.trees.root() != header.state_root {
            return Err(InvalidSnapshot::Manifest("its rows give another state root").into());
        }
        let steps = manifest.memberships.iter().filter(|step| step.at.certificate.is_recovery());
        let recoveries = steps.map(|step| light_client.check(&step.at));
        self.recoveries = recoveries.collect::<Result<_, _>>().map_err(InvalidSnapshot::from)?;
        self.earlier_transactions = manifest.transactions;
        self.last = Some((header.hash(), header.clone()));
        (self.light_client, self.genesis_block) = (light_client, None);
        Ok(SnapshotReport { height: header.height, rows: manifest.rows() })
    }

    /// Fills the empty state and history from `snapshot`.
    fn load(
        &mut self,
        snapshot: &Snapshot,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<(), SnapshotError> {
        let (Self { ledger, trees, .. }, header) = (&mut *self, &snapshot.manifest.at.header);
        let (mut blocks_done, blocks_total) = (0, snapshot.manifest.ranges.len() as u64);
        snapshot.load_rows(ledger, &mut |ledger| {
            let settled = settle(ledger, trees, None, None);
            settled.unwrap_or_else(|error| ledger.backing().fail(error));
            blocks_done += 1;
            progress(Progress { blocks_done, blocks_total, transactions: 0, phase: "snapshot" });
        })?;
        self.ledger.state_mut().recovered_to(header.height, header.time_ms);
        for from in (0..header.height).step_by(HISTORY_CHUNK_LEN as usize) {
            let hashes =
                snapshot.header_hashes()(from..header.height.min(from + HISTORY_CHUNK_LEN))?;
            hashes.into_iter().for_each(|hash| self.history.push(Hash(hash)));
            self.settle();
        }
        self.history.push(header.hash());
        Ok(())
    }
}
