//! Offline audit of a cluster member. In addition to the single-node checks, it verifies the
//! leaders' proposal signatures and the answers to the Proof of Integrity challenges, which can
//! only be recomputed from a Raft log.

use crate::audit::{Auditor, Finding, Progress, Report, check_all, compare, finding_for};
use crate::persist::blocks::MemberLogs;
use crate::persist::snapshot::{Snapshot, SnapshotFiles};
use kanjo_consensus::entry::Entry;
use kanjo_proof::light_client::SignedHeader;
use kanjo_types::block::{challenge, integrity_answer};
use kanjo_types::membership::Membership;
use kanjo_types::signature::verify;
use kanjo_types::stored::Block;
use kanjo_types::{ChainId, Genesis, Hash, PublicKey};

impl MemberLogs {
    /// Checks every certified height, or those after the snapshot if the log lacks the oldest.
    pub(crate) fn check_blocks(
        &self,
        (files, genesis): (&SnapshotFiles, &Genesis),
        end: u64,
        auditor: &mut Auditor,
        report: &mut Report,
        progress: &mut dyn FnMut(Progress),
    ) {
        let total = self.next_height().min(end);
        if total == 0 {
            report.fail(None, finding_for("certificates", "are missing, even for the genesis"));
        }
        if self.first_heights() != (0, 0) {
            let mut start = || {
                let (newest, blocks) = (files.newest()?, self.blocks().clone());
                let (base, _) =
                    Snapshot::complete_log(newest.as_ref(), genesis, blocks, self.first_heights())?;
                auditor.start_from(base, genesis, progress)
            };
            match start() {
                Ok(snapshot) => report.snapshot = Some(snapshot),
                Err(error) => return report.fail(None, finding_for("snapshot", error.to_string())),
            }
        }
        let first = report.snapshot.map_or(0, |snapshot| snapshot.height + 1);
        let check = |height, read: &_| self.check(height, read, auditor);
        check_all(first..total, &|height| self.read(height), check, report, progress);
    }

    fn read(&self, height: u64) -> Result<(Block, Entry), Finding> {
        let block =
            self.blocks().read(height).map_err(|error| finding_for("block", error.to_string()))?;
        let entry = self.blocks().entry(height);
        Ok((block, entry.map_err(|error| finding_for("log entry", error.to_string()))?))
    }

    fn check(
        &self,
        height: u64,
        (block, entry): &(Block, Entry),
        auditor: &mut Auditor,
    ) -> Result<u32, Finding> {
        let membership = auditor.membership_at(height);
        let parent = auditor.last_hash();
        let signed =
            SignedHeader { header: block.header.clone(), certificate: block.certificate.clone() };
        if height > 0 {
            check_proposal(self.blocks().chain(), &membership, entry)?;
        }
        check_answers(self.blocks().chain(), &membership, parent, entry, &signed)?;
        let transactions = auditor.check_block(height, block)?;
        let stored = self.blocks().header_hashes(height..height + 1);
        let stored = stored
            .map_err(|error| finding_for("header hash in the log's sidecar", error.to_string()))?;
        compare("header hash in the log's sidecar", &stored, &vec![auditor.last_hash().0])?;
        Ok(transactions)
    }
}

/// Checks that the entry is signed by its proposer's sentinel, which is required before anyone
/// appends it.
pub(crate) fn check_proposal(
    chain: ChainId,
    membership: &Membership,
    entry: &Entry,
) -> Result<(), Finding> {
    let unsigned = || finding_for("proposal", "is not signed");
    let head = entry.head().ok_or_else(unsigned)?;
    let member = membership.member(head.proposer);
    let member = member.ok_or_else(|| finding_for("proposer", "is not a member"))?;
    let key = PublicKey::Ed25519(member.certificate.vote_key);
    if verify(&key, &head.proposal(chain), &head.signature) {
        return Ok(());
    }
    let name = &member.certificate.name;
    Err(finding_for("proposal", format!("is not signed by the sentinel of {name}")))
}

/// Checks that every vote answers the height's challenge for a binary that the membership allows.
pub(crate) fn check_answers(
    chain: ChainId,
    membership: &Membership,
    parent: Hash,
    entry: &Entry,
    signed: &SignedHeader,
) -> Result<(), Finding> {
    if membership.measurements.is_empty() {
        return Ok(());
    }
    let proposal = entry.signature().copied().unwrap_or([0; 64]);
    let (challenge, header) = (challenge(&parent, &proposal), signed.header.hash());
    for vote in &signed.certificate.votes {
        let Some(member) = membership.member(vote.voter) else { continue };
        let certificate = member.certificate.hash(chain);
        let is_allowed = membership.measurements.iter().any(|measurement| {
            vote.answer
                == integrity_answer(&measurement.binary_hash, &certificate, &challenge, &header)
        });
        if !is_allowed {
            let name = &member.certificate.name;
            return Err(finding_for(
                "integrity answer",
                format!("of {name} does not match any allowed binary"),
            ));
        }
    }
    Ok(())
}
