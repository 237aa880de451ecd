//! Voting and release: when this node votes, when votes make a height final, and which batches are
//! then released.

use super::{Action, Batch, Failure, Finality, VOTES_AHEAD};
use crate::failover::has_vote;
use crate::witness;
use kanjo_consensus::aggregator::{Event, Expectation};
use kanjo_proof::light_client::SignedHeader;
use kanjo_types::membership::Membership;
use kanjo_types::{Certificate, Hash, protocol};
use std::sync::Arc;

impl<B: Batch, P> Finality<B, P> {
    /// Starts voting on every height that is committed and executed. The order matters: a sentinel
    /// never signs below a height that it has already signed.
    pub(super) fn request_votes(&mut self) {
        while self.try_request_vote(self.next_vote) {
            self.next_vote += 1;
        }
    }

    /// Starts collecting votes for `height` and requests this node's own vote. Returns `false` if
    /// the height is not ready yet.
    fn try_request_vote(&mut self, height: u64) -> bool {
        let membership = self.membership_at(height);
        let membership = membership.filter(|it| protocol::check(it.protocol).is_ok());
        let Some(membership) = membership.cloned() else { return false };
        // If the previous block changed the membership, it must be final and on disk first, because
        // a sentinel keeps little history across epochs.
        let persisted_to = self.context.persisted_to;
        if self.memberships.contains_key(&height) && persisted_to.min(self.next_release) < height {
            return false;
        }
        // A sentinel's signing history is bounded. It must cover every vote above the certificates
        // on disk, or a cluster-wide power failure would leave heights that nobody may sign again.
        if height >= persisted_to.saturating_add(VOTES_AHEAD) {
            return false;
        }
        let Some(pending) = self.pending.get_mut(&height) else { return false };
        if !pending.is_computed {
            return false;
        }
        let (hash, challenge) = (pending.assigned.hash, pending.assigned.challenge);
        let (empty, permit) = (pending.empty, pending.permit.take());
        self.release_permit(permit);
        let epoch = membership.epoch;
        let is_voter = has_vote(&membership, self.me, &self.binary_hash);
        // A witness computes no header of its own; it follows the executors.
        let header = (!self.is_witness).then_some(hash);
        let signable = empty.map_or(Vec::new(), |empty| vec![hash, empty]);
        let expected = Expectation { header, challenge, membership, signable };
        let events = self.aggregator.expect(height, expected);
        self.handle_vote_events(events);
        // Vote even if a certificate already exists: a power failure may lose it until it is
        // durable somewhere, and a sentinel cannot sign a lower height later.
        if is_voter && !self.is_witness {
            self.emit(Action::SignVote { epoch, height, header: hash, challenge });
        }
        true
    }

    /// Counts the votes of a fetched certificate as if they had come from the voters.
    pub(super) fn on_fetched(&mut self, signed: &SignedHeader) {
        let (height, header) = (signed.header.height, signed.header.hash());
        let certificate = &signed.certificate;
        let events = if !certificate.is_recovery() {
            self.aggregator.add_certificate(height, header, certificate)
        } else if self.governors.check(height, &header, certificate).is_ok() {
            self.aggregator.add_recovery(height, header, certificate.clone())
        } else {
            return;
        };
        self.handle_vote_events(events);
    }

    /// Turns events of the vote aggregator into actions.
    pub(super) fn handle_vote_events(&mut self, events: Vec<Event>) {
        for event in events {
            match event {
                Event::Certified { height, header, certificate } => {
                    self.on_certified(height, header, certificate);
                }
                Event::Strengthened { height, certificate } => {
                    self.emit(Action::UpdateCertificate { height, certificate });
                }
                Event::WitnessMaySign { height, header } => self.vote_as_witness(height, header),
                Event::BadVote { voter, height, why } => {
                    self.emit(Action::BadVote { voter, height, why: why.to_string() });
                }
                Event::Dissent { notice } => self.emit(Action::ConflictingVote { notice }),
                Event::Diverged { height, certified, ours, .. } => {
                    self.emit(Action::Fail(Failure::Contradicted { height, certified, ours }));
                }
                Event::Equivocation { height, first, second } => {
                    let (first, second) = (Box::new(first), Box::new(second));
                    self.emit(Action::Fail(Failure::Equivocation { height, first, second }));
                }
            }
        }
    }

    /// Requests this witness's vote for `header`, which the executors voted for, if it is the
    /// committed one.
    fn vote_as_witness(&mut self, height: u64, header: Hash) {
        let Some(membership) = self.membership_at(height) else { return };
        let epoch = membership.epoch;
        if !has_vote(membership, self.me, &self.binary_hash) {
            return;
        }
        let Some(pending) = self.pending.get(&height) else { return };
        let (assigned, challenge) = (pending.assigned.hash, pending.assigned.challenge);
        if assigned != header {
            return self.void_block_and_roll_back(height, assigned);
        }
        self.emit(Action::SignVote { epoch, height, header, challenge });
    }

    /// Rolls a witness back so that it marks the block as void: the header looked valid, but the
    /// executors rejected the block.
    fn void_block_and_roll_back(&mut self, height: u64, assigned: Hash) {
        let reason = "the executors found a block void".to_owned();
        self.emit(Action::Rollback { reason, void: Some((height, assigned)) });
    }

    fn on_certified(&mut self, height: u64, header: Hash, certificate: Certificate) {
        let Some(pending) = self.pending.get(&height) else { return };
        let assigned = pending.assigned.hash;
        if assigned != header && pending.empty != Some(header) {
            return self.emit(Action::Fail(Failure::NotInLog { height, header }));
        }
        if assigned != header {
            // Only a witness gets here; on an executor this is reported as a contradiction.
            return self.void_block_and_roll_back(height, assigned);
        }
        let signed = SignedHeader { header: pending.assigned.header.clone(), certificate };
        self.certified.insert(height, signed);
    }

    /// Accepts a certificate without verifying its votes. The next [step](Self::step) acts on it.
    ///
    /// For fault injection only: the simulator uses it to test what happens to a member that skips
    /// verification.
    pub fn insert_unverified(&mut self, height: u64, header: Hash, certificate: Certificate) {
        self.on_certified(height, header, certificate);
    }

    // ---- Finality ----

    pub(super) fn release_ready(&mut self) {
        loop {
            let height = self.next_release;
            // A batch without a block waits for the last block before it. It is released before
            // the next height is final, because its proofs take the newest certificate.
            if self.waiting.front().is_some_and(|next| !next.has_block && next.needs < height) {
                self.release_next(false);
                continue;
            }
            let is_computed = self.pending.get(&height).is_some_and(|pending| pending.is_computed);
            if is_computed && let Some(signed) = self.certified.remove(&height) {
                self.finalize(height, signed);
            } else {
                return;
            }
        }
    }

    fn finalize(&mut self, height: u64, signed: SignedHeader) {
        let permit = self.pending.remove(&height).and_then(|pending| pending.permit);
        self.release_permit(permit);
        self.next_release = height + 1;
        self.emit(Action::Final { signed });
        let newest = self.memberships.range(..=height + 1).next_back().map(|(at, _)| *at);
        if let Some(newest) = newest {
            self.memberships = self.memberships.split_off(&newest);
        }
        let created = self.memberships.get(&(height + 1));
        self.actions.extend(created.map(|membership| Action::EnterEpoch(membership.epoch)));
        let flush = self.witness_flush(height, newest == Some(height + 1));
        self.request_votes();
        loop {
            match self.waiting.front() {
                Some(next) if next.needs == height && next.has_block => {
                    return self.release_next(true);
                }
                Some(next) if next.needs < height => self.release_next(false),
                // No batch waits for the genesis, or for any height on a witness.
                _ => return self.emit(Action::AdvanceTip { flush }),
            }
        }
    }

    /// Returns the membership that a witness must flush now that `height` is final: after a
    /// membership change, and periodically to record its progress.
    fn witness_flush(&mut self, height: u64, is_changed: bool) -> Option<Arc<Membership>> {
        let is_due = height >= self.flushed_at + witness::FLUSH_INTERVAL;
        if !self.is_witness || !(is_changed || is_due) {
            return None;
        }
        self.flushed_at = height;
        self.membership_at(height + 1).cloned()
    }

    fn release_next(&mut self, is_newest: bool) {
        if let Some(next) = self.waiting.pop_front() {
            self.emit(Action::Release { batch: next.batch, is_newest });
        }
    }
}
