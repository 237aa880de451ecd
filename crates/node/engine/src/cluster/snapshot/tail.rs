//! Verification of the blocks from a snapshot's height on. They are not executed: each is checked
//! against its certificate, and crash recovery later installs their rows.

use kanjo_consensus::entry::{Content, Entry};
use kanjo_consensus::participation::LogPosition;
use kanjo_ledger::block::membership_proof;
use kanjo_node_data::persist::snapshot::InvalidSnapshot;
use kanjo_node_data::persist::snapshot::format::{Manifest, StoredEntry};
use kanjo_proof::light_client::{LightClient, SignedHeader};
use kanjo_replica::history::{CertifiedEntry, check_proposal};
use kanjo_types::Hash;

/// Follows the chain from a snapshot, one block at a time.
pub(super) struct TailVerifier {
    pub light_client: LightClient,
    /// The last change of Raft's voters so far.
    pub voters: StoredEntry,
    /// The last verified entry; at first, the one before the snapshot's.
    pub last: LogPosition,
    /// The time of the last verified block.
    pub time_ms: u64,
    last_hash: Hash,
    membership_hash: Hash,
}

impl TailVerifier {
    /// Starts at a verified manifest, with the light client that verified it.
    pub(super) fn new(
        manifest: &Manifest,
        light_client: LightClient,
    ) -> Result<Self, InvalidSnapshot> {
        let (header, voters) = (&manifest.at.header, manifest.voters.voters()?);
        let members =
            light_client.membership(if voters.index() == 0 { 0 } else { light_client.epoch() });
        if members.is_none_or(|members| check_proposal(header.chain, members, &voters).is_err()) {
            return Err(InvalidSnapshot::Manifest("no member signed its Raft configuration"));
        }
        Ok(Self {
            light_client,
            voters: manifest.voters.clone(),
            last: LogPosition { term: voters.term(), height: header.height - 1 },
            time_ms: header.time_ms,
            last_hash: header.parents.first().copied().unwrap_or_default(),
            membership_hash: header.membership_hash,
        })
    }

    fn wrong(&self, why: impl ToString) -> InvalidSnapshot {
        InvalidSnapshot::Block { height: self.last.height + 1, why: why.to_string() }
    }

    /// Verifies the next block, as a peer sent it.
    pub(super) fn verify(
        &mut self,
        item: Vec<u8>,
    ) -> Result<(SignedHeader, Entry), InvalidSnapshot> {
        let block =
            CertifiedEntry::decode(self.last.height + 1, item).map_err(|it| self.wrong(it))?;
        block.verify(&self.light_client).map_err(|error| self.wrong(error))?;
        let CertifiedEntry { signed, entry } = block;
        if signed.header.parents.first() != Some(&self.last_hash) {
            return Err(self.wrong("it does not follow the previous block"));
        }
        if entry.term() < self.last.term {
            return Err(self.wrong("its term is below that of the previous entry"));
        }
        self.advance(&signed, &entry)?;
        Ok((signed, entry))
    }

    /// Moves past a block that has been verified, now or before a restart.
    pub(super) fn advance(
        &mut self,
        signed: &SignedHeader,
        entry: &Entry,
    ) -> Result<(), InvalidSnapshot> {
        let header = &signed.header;
        if header.membership_hash != self.membership_hash {
            let block = CertifiedEntry { signed: signed.clone(), entry: entry.clone() }.block();
            let proof = membership_proof(&block.map_err(|error| self.wrong(error))?);
            let proof = proof.ok_or_else(|| self.wrong("it lacks the membership that it names"))?;
            self.light_client.advance(&proof).map_err(|error| self.wrong(error))?;
            kanjo_types::protocol::check(proof.membership.protocol)?;
        }
        if matches!(entry.content(), Content::Voters(_)) {
            self.voters = StoredEntry::of(entry);
        }
        self.last = LogPosition { term: entry.term(), height: header.height };
        (self.time_ms, self.last_hash) = (header.time_ms, header.hash());
        self.membership_hash = header.membership_hash;
        Ok(())
    }
}
