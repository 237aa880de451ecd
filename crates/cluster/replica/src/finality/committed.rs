//! Committed Raft entries: assigns each its header in the chain and decides whether it must be
//! executed.

use super::{Action, Batch, Failure, Finality, PendingHeight};
use crate::witness;
use bytes::Bytes;
use kanjo_consensus::entry::Content;
use kanjo_consensus::traits::CommittedEntry;
use kanjo_ledger::block::chain::{Chain, CommittedHeader, ProposedEntry};
use kanjo_ledger::ops::governance::membership::is_recovery;
use kanjo_types::block::challenge;
use kanjo_types::governors::Governors;
use kanjo_types::stored::{changes_membership, decode_block, decode_head};
use kanjo_types::{Certificate, ChainId, Hash, Header};
use std::collections::BTreeSet;

impl<B: Batch, P> Finality<B, P> {
    pub(super) fn on_committed(&mut self, entry: Box<CommittedEntry>, permit: P) {
        let height = entry.index;
        let last = self.chain.height();
        if height == 0 && last == 0 {
            return self.on_genesis_committed(&entry, permit);
        }
        if height <= last {
            // Already processed before Raft restarted.
            return self.release_permit(Some(permit));
        }
        if height != last + 1 {
            return self.emit(Action::Fail(Failure::OutOfOrder { committed: height, last }));
        }
        let empty = self.is_witness.then(|| self.chain.empty(entry.proposer).hash());
        let (assigned, recovery) =
            assign_header(&mut self.chain, &self.void, &self.governors, &entry);
        if let Some(certificate) = recovery {
            let events = self.aggregator.add_recovery(height, assigned.hash, certificate);
            self.handle_vote_events(events);
        }
        let is_mine = self.uncommitted.get(&height).is_some_and(|made| *made == assigned.hash);
        let block = match &entry.content {
            // A block without transactions is an empty height, at which no timer fires.
            Content::Block(bytes) if assigned.header.transactions > 0 => Some(bytes.clone()),
            _ => None,
        };
        let chain = assigned.header.chain;
        let term = entry.term;
        let is_own = entry.proposer == self.me;
        let is_block = matches!(entry.content, Content::Block(_));
        let is_blank = matches!(entry.content, Content::Blank);
        let is_computed = is_mine || self.is_witness;
        self.emit(Action::HeaderAssigned { entry, hash: assigned.hash, void: assigned.void });
        let pending =
            PendingHeight { assigned: assigned.clone(), is_computed, permit: Some(permit), empty };
        self.pending.insert(height, pending);
        if is_mine {
            self.uncommitted.remove(&height);
            return self.request_votes();
        }
        if self.is_witness {
            self.apply_membership_as_witness(height, chain, block.as_ref());
            return self.request_votes();
        }
        if !self.uncommitted.is_empty() {
            // The local blocks build on a block that the cluster did not commit.
            let reason = "another leader's block was committed".to_owned();
            return self.emit(Action::Rollback { reason, void: None });
        }
        if is_blank && is_own {
            self.own_blank = Some(term);
        }
        let leads_after = !is_block && is_own && self.context.leading_term == term;
        self.emit(Action::Execute { assigned: Box::new(assigned), block, leads_after });
    }

    /// Handles the entry at height 0, which shows that the initial voters are in place. The genesis
    /// counts as executed by definition.
    fn on_genesis_committed(&mut self, entry: &CommittedEntry, permit: P) {
        if self.next_release > 0 {
            return self.release_permit(Some(permit));
        }
        let header = self.chain.last().clone();
        let hash = self.chain.last_hash();
        let challenge = challenge(&Hash::ZERO, &entry.signature);
        let assigned = CommittedHeader { header, hash, challenge, void: None };
        let empty = self.is_witness.then_some(hash);
        let pending = PendingHeight { assigned, is_computed: true, permit: Some(permit), empty };
        self.pending.insert(0, pending);
        self.request_votes();
    }

    /// Applies a block's membership change on a witness. A witness executes nothing, so it reads
    /// the change from the block's rows after checking them against the header, which the executors
    /// certify.
    fn apply_membership_as_witness(&mut self, height: u64, chain: ChainId, block: Option<&Bytes>) {
        let Some(bytes) = block.filter(|bytes| changes_membership(bytes).is_ok_and(|made| made))
        else {
            return;
        };
        let Ok(block) = decode_block(bytes, chain) else { return };
        match witness::membership_created_by(&block) {
            Ok(Some(membership)) => self.set_membership(height, membership),
            Ok(None) => {}
            Err(error) => self.emit(Action::MembershipRejected(error)),
        }
    }
}

/// Appends an entry to the chain and returns the header that its height gets, with the recovery
/// certificate that its block carries. `void` lists the blocks whose execution has differed.
pub fn assign_header(
    chain: &mut Chain,
    void: &BTreeSet<(u64, Hash)>,
    governors: &Governors,
    entry: &CommittedEntry,
) -> (CommittedHeader, Option<Certificate>) {
    let (head, known_void) = match &entry.content {
        Content::Block(bytes) => match decode_head(bytes) {
            // Usually no block is void, so avoid the cost of hashing.
            Ok((header, _)) if !void.is_empty() && void.contains(&(entry.index, header.hash())) => {
                (None, Some("local execution gave a different result"))
            }
            Ok((header, certificate))
                if is_false_recovery(chain, governors, &header, &certificate, bytes) =>
            {
                (None, Some("it is not a recovery that the governors have certified"))
            }
            Ok(head) => (Some(head), None),
            Err(_) => (None, Some("the block cannot be decoded")),
        },
        _ => (None, None),
    };
    let (header, certificate) = head.unzip();
    let assigned = chain.append(ProposedEntry {
        proposer: entry.proposer,
        signature: &entry.signature,
        block: header.as_ref(),
        known_void,
    });
    let recovery = certificate.filter(|it| it.is_recovery() && assigned.void.is_none());
    (assigned, recovery)
}

/// Returns whether a block records or claims a recovery without the governors' certificate. A block
/// could evade this check by keeping the old membership hash in its header, but executing it then
/// gives another header, which also makes it void.
fn is_false_recovery(
    chain: &Chain,
    governors: &Governors,
    header: &Header,
    certificate: &Certificate,
    bytes: &[u8],
) -> bool {
    if certificate.is_recovery() {
        return governors.check(header.height, &header.hash(), certificate).is_err();
    }
    header.membership_hash != chain.last().membership_hash
        && decode_block(bytes, header.chain).is_ok_and(|block| is_recovery(&block.entries))
}
