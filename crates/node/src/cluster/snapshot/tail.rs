//! Verification of the blocks from a snapshot's height on. They are not executed: each is checked
//! against its certificate, and crash recovery later installs their rows.

use crate::audit::member::{check_answers, check_proposal};
use crate::persist::snapshot::InvalidSnapshot;
use crate::persist::snapshot::format::{Manifest, StoredEntry};
use borsh::BorshDeserialize as _;
use kanjo_consensus::entry::{Content, Entry};
use kanjo_consensus::participation::LogPosition;
use kanjo_ledger::block::{membership_proof, roots_of};
use kanjo_proof::light_client::{LightClient, SignedHeader};
use kanjo_types::Hash;
use kanjo_types::stored::{Block, decode_block};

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
        let newest = light_client.membership(light_client.epoch());
        // Every member derives the genesis entry, which nobody signs.
        let is_signed = match (voters.index(), light_client.membership(0), newest) {
            (0, Some(first), _) => {
                u16::try_from(first.members.len()).is_ok_and(|it| voters == Entry::genesis(it))
            }
            (_, _, Some(newest)) => check_proposal(header.chain, newest, &voters).is_ok(),
            _ => false,
        };
        if !is_signed {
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
        let (height, mut rest) = (self.last.height + 1, item.as_slice());
        let signed = SignedHeader::deserialize(&mut rest).map_err(|error| self.wrong(error))?;
        let start = item.len() - rest.len();
        let entry = Entry::decode(height, bytes::Bytes::from(item).slice(start..));
        let (entry, header) = (entry.map_err(|error| self.wrong(error))?, &signed.header);
        self.light_client.check(&signed).map_err(|error| self.wrong(error))?;
        if header.height != height || header.parents.first() != Some(&self.last_hash) {
            return Err(self.wrong("it does not follow the previous block"));
        }
        if entry.term() < self.last.term {
            return Err(self.wrong("its term is below that of the previous entry"));
        }
        if header.transactions > 0 {
            let roots = roots_of(&self.decode(&signed, &entry)?);
            if (roots.transactions, roots.receipts)
                != (header.transactions_root, header.receipts_root)
            {
                return Err(self.wrong("its content does not match its certified header"));
            }
        }
        let voters = self.light_client.membership(signed.certificate.epoch);
        let voters = voters.ok_or_else(|| self.wrong("its epoch is unknown"))?;
        check_proposal(header.chain, voters, &entry)
            .and_then(|()| check_answers(header.chain, voters, self.last_hash, &entry, &signed))
            .map_err(|finding| self.wrong(format!("its {} {}", finding.record, finding.problem)))?;
        self.advance(&signed, &entry)?;
        Ok((signed, entry))
    }

    fn decode(&self, signed: &SignedHeader, entry: &Entry) -> Result<Block, InvalidSnapshot> {
        let Content::Block(bytes) = entry.content() else {
            return Err(self.wrong("its entry holds no block"));
        };
        let block = decode_block(bytes, signed.header.chain).map_err(|error| self.wrong(error))?;
        // No root covers genesis rows above height 0, but recovery would install them.
        if block.header != signed.header || !block.genesis_rows.is_empty() {
            return Err(self.wrong("it is not the block that was certified"));
        }
        Ok(Block { certificate: signed.certificate.clone(), ..block })
    }

    /// Moves past a block that has been verified, now or before a restart.
    pub(super) fn advance(
        &mut self,
        signed: &SignedHeader,
        entry: &Entry,
    ) -> Result<(), InvalidSnapshot> {
        let header = &signed.header;
        if header.membership_hash != self.membership_hash {
            let proof = membership_proof(&self.decode(signed, entry)?);
            let proof = proof.ok_or_else(|| self.wrong("it lacks the membership that it names"))?;
            self.light_client.advance(&proof).map_err(|error| self.wrong(error))?;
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
