//! What a node and a relayer would do for a [`Chain`]: prove its rows, and carry them to a peer.

use crate::chain::Chain;
use crate::fixtures::{GOVERNOR, RELAYER};
use kanjo_ledger::state::table::{Leaves as _, PlacedLeaf, Slot};
use kanjo_proof::RangesProof;
use kanjo_proof::evidence::{PacketEvidence, Succession};
use kanjo_proof::proof::{ProvenLeaf, ProvenRow};
use kanjo_proof::ranges::ProvenRange;
use kanjo_types::record::RowKey;
use kanjo_types::stored::Entry;
use kanjo_types::transaction::RefusalError;
use kanjo_types::zone::client::{ClientRecord, ClientTrust, SLOTS_MAX};
use kanjo_types::{ClientId, Membership, Operation, Record, Table, codec};

impl Chain {
    /// Proves all rows of an auxiliary table from `from` to `to` at the last header.
    #[must_use]
    pub fn prove_range(&self, table: Table, from: RowKey, to: RowKey) -> ProvenRange {
        let rows = self.ledger.auxiliary(table);
        let path = |at: Slot| self.trees.path(table, at.partition, at.slot).expect("a path");
        let bound = rows.floor(from.partition(), RowKey::MIN);
        let leaves = rows.between(from.partition(), RowKey::MIN, to);
        let (below, within): (Vec<_>, Vec<_>) = leaves.partition(|it| it.leaf.key < from);
        let PlacedLeaf { slot, leaf, .. } = below.last().copied().unwrap_or(bound);
        let low = ProvenLeaf { leaf: leaf.blind(), path: path(slot) };
        let row = |PlacedLeaf { slot, leaf, .. }| ProvenRow {
            record: rows.at(slot).expect("a row").record.clone(),
            next: leaf.next,
            path: path(slot),
        };
        ProvenRange {
            table,
            from,
            to,
            filter: None,
            low,
            rows: within.into_iter().map(row).collect(),
        }
    }

    /// Proves several ranges at the last header.
    #[must_use]
    pub fn prove(&self, ranges: &[(Table, RowKey, RowKey)]) -> RangesProof {
        let ranges = ranges.iter().map(|&(table, from, to)| self.prove_range(table, from, to));
        RangesProof { at: self.head(), ranges: ranges.collect() }
    }

    /// Returns the memberships of the epochs `first` to `last`.
    #[must_use]
    pub fn succession(&self, first: u64, last: u64) -> Succession {
        let genesis = Membership::from_genesis(&self.genesis);
        Succession::between(&genesis, &self.steps, first, last).expect("known epochs")
    }

    /// Returns the trust in this ledger's newest membership, as a registration would state it.
    #[must_use]
    pub fn trust(&self) -> ClientTrust {
        ClientTrust::new(self.ledger.membership(), self.ledger.membership().height)
    }

    /// Returns the id of this ledger's client of `peer`.
    #[must_use]
    pub fn client_id(&self, peer: &Self) -> ClientId {
        ClientId::derive(self.id(), peer.id())
    }

    /// Returns this ledger's client of `peer`.
    #[must_use]
    pub fn client(&self, peer: &Self) -> &ClientRecord {
        match self.record(Table::ZoneClients, RowKey::item(self.client_id(peer).0)) {
            Some(Record::ZoneClient(client)) => client,
            _ => panic!("{} is not registered", peer.genesis.name),
        }
    }

    /// Registers `peer` under the name of its genesis.
    pub fn register(&mut self, peer: &Self, slots: Option<u32>) -> ClientId {
        let (name, trust) = (peer.genesis.name.clone(), Box::new(peer.trust()));
        self.run_ok(GOVERNOR, Operation::RegisterZone { name, peer: peer.id(), trust, slots });
        self.client_id(peer)
    }

    /// Returns the evidence of all this ledger's slots for `peer` in these tables.
    #[must_use]
    pub fn evidence_for(&self, peer: &Self, tables: &[Table]) -> PacketEvidence {
        let slot = |slot| RowKey::slot(self.client_id(peer), slot);
        let ranges: Vec<_> = tables.iter().map(|it| (*it, slot(0), slot(SLOTS_MAX - 1))).collect();
        self.with_succession(peer, self.prove(&ranges))
    }

    /// Adds the memberships that lead the client on `peer` to the header of `proof`.
    pub(crate) fn with_succession(&self, peer: &Self, proof: RangesProof) -> PacketEvidence {
        let last = proof.at.certificate.epoch;
        let succession = self.succession(peer.client(self).trust.epoch.min(last), last);
        PacketEvidence { succession, proof }
    }

    /// Has [`RELAYER`] submit evidence about `peer` in a block of its own.
    ///
    /// # Errors
    /// The refusal, if it was not recorded.
    pub fn submit(
        &mut self,
        peer: &Self,
        evidence: &PacketEvidence,
    ) -> Result<Entry, RefusalError> {
        let (client, evidence) = (self.client_id(peer), codec::to_bytes(evidence));
        self.run(&[RELAYER], vec![Operation::RelayPackets { client, evidence }])
    }

    /// Receives, acknowledges and times out all that the last header of `peer` allows, which must
    /// succeed.
    #[track_caller]
    pub fn relay_from(&mut self, peer: &Self) -> Entry {
        let evidence = peer.evidence_for(self, &[Table::ZonePackets, Table::ZoneReceipts]);
        let (client, evidence) = (self.client_id(peer), codec::to_bytes(&evidence));
        self.run_ok(RELAYER, Operation::RelayPackets { client, evidence })
    }
}
