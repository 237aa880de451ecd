//! Offline audit of a cluster member. In addition to the single-node checks, it verifies the
//! leaders' proposal signatures and the answers to the Proof of Integrity challenges, which can
//! only be recomputed from a Raft log.

use crate::audit::{Auditor, Finding, Progress, Report, check_all, compare, finding_for};
use crate::persist::blocks::{BlockReader, MemberLogs};
use crate::persist::read_only::ReadOnlyDisk;
use crate::persist::snapshot::{Snapshot, SnapshotError, SnapshotFiles};
use kanjo_consensus::entry::Entry;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::history::{
    CertifiedEntry, Heights, InvalidBlock, check_answers, check_proposal,
};
use kanjo_store::disk::Disk;
use kanjo_store::log::ReadError;
use kanjo_types::Genesis;
use kanjo_types::stored::Block;
use std::sync::Arc;

impl MemberLogs {
    /// Checks every certified height, or those after the snapshot if it lacks old blocks.
    pub(crate) fn check_blocks(
        &self,
        files: &SnapshotFiles,
        genesis: &Genesis,
        end: u64,
        auditor: &mut Auditor,
        report: &mut Report,
        progress: &mut dyn FnMut(Progress),
    ) {
        let total = self.next_height().min(end);
        if total == 0 {
            report.fail(None, finding_for("certificates", "are missing, even for the genesis"));
        }
        let mut blocks = self.blocks().clone();
        if self.first_heights() != (0, 0) && auditor.next_height() == 0 {
            match self.complete(files, genesis, auditor, report, progress) {
                Ok(completed) => blocks = completed,
                Err(finding) => return report.fail(finding.height, finding),
            }
        }
        let first = auditor.next_height();
        let check = |height, read: &_| check(&blocks, height, read, auditor);
        check_all(first..total, &|height| read(&blocks, height), check, report, progress);
    }

    /// Returns a reader of all blocks if the range files complete the logs. Otherwise it verifies
    /// those files against their certificates, and starts the auditor from the snapshot.
    fn complete(
        &self,
        files: &SnapshotFiles,
        genesis: &Genesis,
        auditor: &mut Auditor,
        report: &mut Report,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<BlockReader, Finding> {
        let mut wrong = |error: SnapshotError| auditor.snapshot_finding(&error);
        let (newest, first) = (files.newest().map_err(&mut wrong)?, self.first_heights());
        let (base, blocks) =
            Snapshot::complete_log(newest.as_ref(), genesis, self.blocks().clone(), first.1)
                .map_err(wrong)?;
        let disk: Arc<dyn Disk> = Arc::new(ReadOnlyDisk);
        let history = blocks.open_history(&disk, &files.data, None, genesis);
        let history = history.map_err(|error| finding_for("history", error.to_string()))?;
        let mut held = Heights::default();
        history
            .ranges
            .for_each(|it| held.insert(if it.is_archived() { 0..0 } else { it.heights.clone() }));
        if Heights::from(0..first.0.max(first.1)).without(&held).is_empty() {
            return Ok(blocks.with_history(history));
        }
        let started = auditor.start_from(base, genesis, progress);
        report.snapshot = Some(started.map_err(|error| auditor.snapshot_finding(&error))?);
        history.add_memberships(&base.manifest.memberships);
        for height in held.within(0..base.height()).ranges().flatten() {
            let checked = match history.ranges.read(height) {
                Ok(Some(bytes)) => CertifiedEntry::decode(height, bytes)
                    .and_then(|it| history.verify(&[it]))
                    .map_err(Finding::from),
                // A running member has released the file.
                Err(ReadError::Io { path, .. }) if !path.exists() => Ok(()),
                read => read.map(drop).map_err(|error| finding_for("block", error.to_string())),
            };
            checked.map_err(|finding| Finding { height: Some(height), ..finding })?;
        }
        Ok(blocks)
    }
}

fn read(blocks: &BlockReader, height: u64) -> Result<(Block, Entry), Finding> {
    // Read the block from the file that should hold it. Falling back on another copy would hide the
    // damage, or the name of the damaged file.
    let logs = blocks.logs_only();
    let blocks = match blocks.history().map(|it| it.ranges.read(height)).transpose() {
        Err(error) => return Err(finding_for("block", error.to_string())),
        Ok(Some(Some(_))) if height < blocks.first_held() => blocks,
        Ok(_) => &logs,
    };
    let block = blocks.read(height).map_err(|error| finding_for("block", error.to_string()))?;
    Ok((block, blocks.entry(height).map_err(|error| finding_for("log entry", error.to_string()))?))
}

fn check(
    blocks: &BlockReader,
    height: u64,
    (block, entry): &(Block, Entry),
    auditor: &mut Auditor,
) -> Result<u32, Finding> {
    let membership = auditor.membership_at(height);
    let signed =
        SignedHeader { header: block.header.clone(), certificate: block.certificate.clone() };
    check_proposal(blocks.chain(), &membership, entry)?;
    check_answers(&membership, entry, &signed)?;
    let transactions = auditor.check_block(height, block)?;
    let stored = blocks.header_hashes(height..height + 1);
    let stored = stored
        .map_err(|error| finding_for("header hash in the log's sidecar", error.to_string()))?;
    compare("header hash in the log's sidecar", &stored, &vec![auditor.last_hash().0])?;
    Ok(transactions)
}

impl From<InvalidBlock> for Finding {
    fn from(error: InvalidBlock) -> Self {
        finding_for(error.part, error.problem)
    }
}
