//! The members of a ledger at a restore point. A backup also holds former members, and any holder
//! of the backup key can add a node under any name, so only the ledger's list is trusted.

use kanjo_backup::Record;
use kanjo_consensus::entry::{Content, Entry};
use kanjo_node_data::persist::data;
use kanjo_node_data::persist::snapshot::Snapshot;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::witness::membership_created_by;
use kanjo_transport::keys::TransportKey;
use kanjo_types::membership::{Measurement, Member, MemberStatus, Membership};
use kanjo_types::stored::decode_block;
use kanjo_types::{ChainId, Genesis, Hash, codec};
use std::path::Path;

/// The newest membership in the blocks that have been read.
pub(super) struct Members {
    chain: ChainId,
    membership: Membership,
    hash: Option<Hash>,
}

impl Members {
    pub(super) fn new(genesis: &Genesis, base: Option<&Snapshot>) -> Self {
        let newest = base.and_then(|base| base.manifest.memberships.last());
        Self {
            chain: genesis.chain_id(),
            membership: newest
                .map_or_else(|| Membership::from_genesis(genesis), |it| it.membership.clone()),
            hash: None,
        }
    }

    /// Reads the next block. Returns `None` if it is malformed.
    pub(super) fn follow(&mut self, record: &Record) -> Option<()> {
        let Some(certificate) = &record.certificate else { return Some(()) };
        let hash = codec::from_bytes::<SignedHeader>(certificate).ok()?.header.membership_hash;
        if self.hash.replace(hash).is_some_and(|previous| previous != hash) {
            let entry = Entry::decode(record.tip.height, record.entry.clone().into()).ok()?;
            let Content::Block(block) = entry.content() else { return None };
            let created = membership_created_by(&decode_block(block, self.chain).ok()?).ok()??;
            self.membership.clone_from(&created);
        }
        Some(())
    }

    /// Checks that this build can read the next block.
    pub(super) fn check_protocol(&self) -> Result<(), data::DataError> {
        Ok(kanjo_types::protocol::check(self.membership.protocol)?)
    }

    /// Returns the binaries that may vote. If there are none, every binary may.
    pub(super) fn measurements(&self) -> &[Measurement] {
        &self.membership.measurements
    }

    /// Returns the members that have not been removed.
    pub(super) fn current(&self) -> impl Iterator<Item = &Member> {
        self.membership.members.iter().filter(|member| member.status != MemberStatus::Removed)
    }

    /// Returns whether the directory `dir` claims a member's `name` without holding its key.
    pub(super) fn is_impostor(&self, name: &str, dir: &Path) -> bool {
        let key = TransportKey::read(&data::transport_key_path(dir)).ok().map(|key| key.public());
        let mut certificates = self.membership.members.iter().map(|member| &member.certificate);
        certificates.any(|it| it.name == name && Some(it.transport_key) != key)
    }
}
