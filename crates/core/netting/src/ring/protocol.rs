//! Ring protocol state machine: how terminals agree on the order of a ring and exchange its
//! messages.
//!
//! ```text
//!  fixed order, known to all     invite ─────────────────────▶ netting transactions ─▶ closed
//!  order drawn jointly           invite ─▶ commit ─▶ reveal ─▶ netting transactions ─▶ closed
//!  only the successor is known   (configured locally)          netting transactions ─▶ closed
//! ```
//! [`ring`](crate::ring) has the arithmetic and its privacy limits: a participant's position is
//! exposed to its two neighbours if they collude, and can be exposed to a single neighbour in an
//! unmasked ring. A terminal therefore accepts the running total only from its predecessor.
//! Otherwise its successor could send it a total and derive its position from the response.
//!
//! # Invariants
//! - No I/O and no timers; randomness is an argument. A message that arrives before its
//!   prerequisites is rejected as [early](RingSessionError::Early) and must be resent.
//! - Duplicate messages have no effect.

use crate::obligation::Party;
use crate::ring::{NettingTransaction, RingError, Step, Terminal};
use crate::shuffle::{Nonce, Shuffle, ShuffleError};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::Hash;

/// Minimum number of participants. With two, each would know the other's position.
pub const PARTICIPANTS_MIN: usize = 3;

/// A message between the terminals of a ring.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Message {
    /// The ring's id.
    pub id: u64,
    /// The content.
    pub payload: Payload,
}

/// The content of a [`Message`].
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Payload {
    /// An invitation to join the ring.
    Invitation(Invitation),
    /// A commitment to the sender's nonce, for drawing the order.
    Commit(Hash),
    /// The sender's nonce, revealed once all participants have committed.
    Reveal {
        /// The nonce.
        nonce: Nonce,
        /// Digest of all commitments, which exposes a sender of conflicting commitments.
        commitments_digest: Hash,
    },
    /// The running total: the amount that the sender pays the receiver.
    Transaction(NettingTransaction),
    /// The ring has finished with this sum of positions, which is 0 on success.
    Closed(i128),
}

/// The participants of a ring and how its order is determined.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Invitation {
    /// The participants in ring order, or in ascending order if the order is drawn.
    pub participants: Vec<Party>,
    /// Whether the participants draw the order jointly.
    pub is_drawn: bool,
    /// Whether the running total is masked.
    pub is_masked: bool,
}

/// A terminal's local configuration for a ring whose order is secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalRoute {
    /// The next terminal; `None` at the end of an unmasked ring.
    pub successor: Option<Party>,
    /// Whether this terminal starts the ring.
    pub begins: bool,
    /// Whether the first terminal masks the running total.
    pub is_masked: bool,
}

/// The reason a ring message was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RingSessionError {
    /// The message's prerequisites have not arrived yet. Resend it later.
    #[error("the message arrived too early: resend it")]
    Early,
    /// The participants are too few, contain a duplicate, or do not include this terminal.
    #[error("a ring needs three or more different banks, including this one")]
    InvalidParticipants,
    /// The message belongs to another ring, or is not expected in this one.
    #[error("{0} sent a message that this ring does not expect")]
    Unexpected(Party),
    /// The commit-reveal draw of the order failed.
    #[error("the order could not be drawn: {0}")]
    Shuffle(#[from] ShuffleError),
    /// A participant sent different commitments to different terminals.
    #[error("the order could not be drawn: {0} received different commitments than this bank")]
    ConflictingCommitments(Party),
    /// The netting transaction was rejected.
    #[error(transparent)]
    Ring(#[from] RingError),
}

/// Outgoing messages with their recipients.
pub type Outgoing = Vec<(Party, Message)>;

/// A draw in progress, with this terminal's own nonce.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Draw {
    shuffle: Shuffle,
    nonce: Nonce,
}

/// One terminal's state in one ring.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RingSession {
    id: u64,
    me: Party,
    /// The other terminals, which are notified of the result.
    others: Vec<Party>,
    position: i128,
    /// The mask to apply if this terminal starts a masked ring.
    mask: Option<i128>,
    draw: Option<Draw>,
    /// The local configuration, if the order is secret.
    route: Option<LocalRoute>,
    order: Vec<Party>,
    ring: Option<Terminal>,
    received: Option<NettingTransaction>,
    sent: Option<NettingTransaction>,
    /// The sum of all positions, once the ring has finished.
    closed: Option<i128>,
}

/// The random inputs of a ring.
pub struct RingRandomness {
    /// The nonce for drawing the order.
    pub nonce: Nonce,
    /// The mask: 16 random bytes as an integer.
    pub mask: i128,
}

impl RingSession {
    /// Joins a ring by invitation. Returns the session and the first messages to send.
    ///
    /// # Errors
    /// [`RingSessionError::InvalidParticipants`] if the list of participants is invalid.
    pub fn join(
        id: u64,
        me: Party,
        invitation: &Invitation,
        position: i128,
        random: &RingRandomness,
    ) -> Result<(Self, Outgoing), RingSessionError> {
        let mut sorted = invitation.participants.clone();
        sorted.sort_unstable();
        sorted.dedup();
        let is_in = sorted.contains(&me) && sorted.len() >= PARTICIPANTS_MIN;
        if !is_in
            || sorted.len() != invitation.participants.len()
            || (invitation.is_drawn && sorted != invitation.participants)
        {
            return Err(RingSessionError::InvalidParticipants);
        }
        let others = sorted.into_iter().filter(|party| *party != me).collect();
        let mask = invitation.is_masked.then_some(random.mask);
        let mut circuit = Self::new(id, me, others, position, mask);
        if !invitation.is_drawn {
            let outgoing = circuit.set_order(&invitation.participants);
            return Ok((circuit, outgoing));
        }
        let nonce = random.nonce;
        let commitment = Shuffle::commitment(id, me, &nonce);
        let mut shuffle = Shuffle::new(id);
        shuffle.commit(me, commitment)?;
        circuit.draw = Some(Draw { shuffle, nonce });
        let outgoing = circuit.broadcast(&Payload::Commit(commitment));
        Ok((circuit, outgoing))
    }

    /// Joins a ring whose order no participant knows in full. `others` are notified of the result.
    #[must_use]
    pub fn join_with_route(
        id: u64,
        me: Party,
        place: LocalRoute,
        others: Vec<Party>,
        position: i128,
        random: &RingRandomness,
    ) -> (Self, Outgoing) {
        let mask = place.is_masked.then_some(random.mask);
        let mut circuit = Self::new(id, me, others, position, mask);
        circuit.route = Some(place);
        let successor = place.successor.filter(|_| place.begins);
        let outgoing = successor.map_or_else(Vec::new, |successor| circuit.begin(successor));
        (circuit, outgoing)
    }

    fn new(id: u64, me: Party, others: Vec<Party>, position: i128, mask: Option<i128>) -> Self {
        let (draw, place, order, ring) = (None, None, Vec::new(), None);
        let (received, sent, closed) = (None, None, None);
        Self {
            id,
            me,
            others,
            position,
            mask,
            draw,
            route: place,
            order,
            ring,
            received,
            sent,
            closed,
        }
    }

    /// Returns the ring's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the ring's order, or an empty slice if this terminal does not know it.
    #[must_use]
    pub fn order(&self) -> &[Party] {
        &self.order
    }

    /// Returns the netting transactions that this terminal received and sent.
    #[must_use]
    pub fn transactions(&self) -> [Option<NettingTransaction>; 2] {
        [self.received, self.sent]
    }

    /// Returns whether the running total is masked.
    #[must_use]
    pub fn is_masked(&self) -> bool {
        self.mask.is_some()
    }

    /// Returns the sum of all positions once the ring has finished: 0 on success.
    #[must_use]
    pub fn closed(&self) -> Option<i128> {
        self.closed
    }

    fn broadcast(&self, payload: &Payload) -> Outgoing {
        let message = Message { id: self.id, payload: payload.clone() };
        self.others.iter().map(|other| (*other, message.clone())).collect()
    }

    fn forward(&mut self, passed: NettingTransaction) -> Outgoing {
        self.sent = Some(passed);
        vec![(passed.receiver, Message { id: self.id, payload: Payload::Transaction(passed) })]
    }

    fn begin(&mut self, successor: Party) -> Outgoing {
        let (ring, first) = Terminal::first(self.id, self.me, successor, self.position, self.mask);
        self.ring = Some(ring);
        self.forward(first)
    }

    /// Adopts the ring's order, and starts the ring if this terminal is first.
    fn set_order(&mut self, order: &[Party]) -> Outgoing {
        self.order = order.to_vec();
        let place = order.iter().position(|party| *party == self.me).unwrap_or_default();
        let after = order.get(place + 1).or(order.first()).copied().unwrap_or(self.me);
        if place == 0 {
            return self.begin(after);
        }
        let is_last = place + 1 == order.len() && self.mask.is_none();
        self.ring = Some(if is_last {
            Terminal::last(self.id, self.me, self.position)
        } else {
            Terminal::middle(self.id, self.me, after, self.position)
        });
        Vec::new()
    }

    /// Returns a participant whose commitment or nonce is still needed to draw the order.
    #[must_use]
    pub fn waits_for(&self) -> Option<Party> {
        let shuffle = &self.draw.as_ref().filter(|_| self.ring.is_none())?.shuffle;
        let silent = self.others.iter().copied().find(|party| !shuffle.has_committed(*party));
        silent.or(match shuffle.order() {
            Err(ShuffleError::Incomplete(party)) => Some(party),
            _ => None,
        })
    }

    /// Returns whether `from` may send the running total. If the order is secret, only the
    /// successor can be ruled out.
    fn is_predecessor(&self, from: Party) -> bool {
        let place = self.order.iter().position(|party| *party == self.me);
        match (place, self.route) {
            (Some(place), _) => {
                let before = place.checked_sub(1).and_then(|before| self.order.get(before));
                before.or(self.order.last()) == Some(&from)
            }
            (None, Some(place)) => place.successor != Some(from),
            (None, None) => false,
        }
    }

    /// Returns whether `from` may announce the ring's result.
    fn may_close(&self, from: Party) -> bool {
        let closer = if self.is_masked() { self.order.first() } else { self.order.last() };
        // If the order is secret, require at least that this terminal has sent its own part.
        closer.map_or(self.sent.is_some(), |closer| *closer == from)
    }

    /// Handles a message from another terminal and returns the messages to send. `position` is the
    /// bank's current position. It is used in a locally configured ring, which may start long after
    /// it was configured.
    ///
    /// # Errors
    /// [`RingSessionError`]. Unless the message is merely early, the ring has failed and a new one
    /// is needed.
    pub fn handle(
        &mut self,
        from: Party,
        message: &Message,
        position: i128,
    ) -> Result<Outgoing, RingSessionError> {
        if message.id != self.id || from == self.me || !self.others.contains(&from) {
            return Err(RingSessionError::Unexpected(from));
        }
        match &message.payload {
            Payload::Invitation(_) => Ok(Vec::new()),
            Payload::Commit(commitment) => self.on_commit(from, *commitment),
            Payload::Reveal { nonce, commitments_digest } => {
                self.on_reveal(from, *nonce, *commitments_digest)
            }
            Payload::Transaction(passed) => self.on_transaction(from, *passed, position),
            // The result may arrive before this terminal has learned the order.
            Payload::Closed(_) if self.order.is_empty() && self.sent.is_none() => {
                Err(RingSessionError::Early)
            }
            Payload::Closed(sum) if self.may_close(from) => {
                self.closed.get_or_insert(*sum);
                Ok(Vec::new())
            }
            Payload::Closed(_) => Err(RingSessionError::Unexpected(from)),
        }
    }

    fn on_commit(&mut self, from: Party, commitment: Hash) -> Result<Outgoing, RingSessionError> {
        let all = self.others.len() + 1;
        let draw = self.draw.as_mut().ok_or(RingSessionError::Unexpected(from))?;
        let before = draw.shuffle.committed();
        draw.shuffle.commit(from, commitment)?;
        if before == all || draw.shuffle.committed() < all {
            return Ok(Vec::new());
        }
        draw.shuffle.reveal(self.me, draw.nonce, all)?;
        let payload =
            Payload::Reveal { nonce: draw.nonce, commitments_digest: draw.shuffle.commitments() };
        Ok(self.broadcast(&payload))
    }

    fn on_reveal(
        &mut self,
        from: Party,
        nonce: Nonce,
        commitments_digest: Hash,
    ) -> Result<Outgoing, RingSessionError> {
        let all = self.others.len() + 1;
        let draw = self.draw.as_mut().ok_or(RingSessionError::Unexpected(from))?;
        if draw.shuffle.committed() < all {
            return Err(RingSessionError::Early);
        }
        if draw.shuffle.commitments() != commitments_digest {
            return Err(RingSessionError::ConflictingCommitments(from));
        }
        draw.shuffle.reveal(from, nonce, all)?;
        match draw.shuffle.order() {
            Ok(order) if self.ring.is_none() => Ok(self.set_order(&order)),
            Ok(_) | Err(ShuffleError::Incomplete(_)) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }

    fn on_transaction(
        &mut self,
        from: Party,
        passed: NettingTransaction,
        position: i128,
    ) -> Result<Outgoing, RingSessionError> {
        if self.received == Some(passed) {
            return Ok(Vec::new());
        }
        if self.ring.is_none() && self.route.is_none() {
            return Err(RingSessionError::Early);
        }
        if passed.sender != from || !self.is_predecessor(from) {
            return Err(RingSessionError::Unexpected(from));
        }
        let (id, me) = (self.id, self.me);
        let successor = self.route.and_then(|place| place.successor);
        let ring = self.ring.get_or_insert_with(|| match successor {
            Some(successor) => Terminal::middle(id, me, successor, position),
            None => Terminal::last(id, me, position),
        });
        let sum = match ring.handle(&passed) {
            Ok(Step::Send(next)) => {
                self.received = Some(passed);
                return Ok(self.forward(next));
            }
            Ok(Step::Balanced) => 0,
            Err(RingError::NotBalanced(sum)) => sum,
            Err(error) => return Err(error.into()),
        };
        self.received = Some(passed);
        self.closed = Some(sum);
        Ok(self.broadcast(&Payload::Closed(sum)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::obligation::{example, positions};
    use proptest::prelude::*;
    use std::collections::VecDeque;

    fn random(party: Party) -> RingRandomness {
        RingRandomness { nonce: [party.0 as u8 + 1; 32], mask: 0x5eed << 64 }
    }

    struct TestRing {
        circuits: Vec<RingSession>,
        positions: Vec<i128>,
        in_flight: VecDeque<(Party, Party, Message)>,
    }

    impl TestRing {
        fn new(positions: &[i128]) -> Self {
            let (circuits, in_flight) = (Vec::new(), VecDeque::new());
            Self { circuits, positions: positions.to_vec(), in_flight }
        }

        fn invitation(invitation: &Invitation, positions: &[i128]) -> Self {
            let mut world = Self::new(positions);
            for (me, position) in (0..).map(Party).zip(positions) {
                let joined = RingSession::join(7, me, invitation, *position, &random(me));
                let (circuit, outgoing) = joined.expect("all are invited");
                world.circuits.push(circuit);
                world.send(me, outgoing);
            }
            world
        }

        fn handle(
            &mut self,
            from: Party,
            to: Party,
            message: &Message,
        ) -> Result<Outgoing, RingSessionError> {
            let position = self.positions[usize::from(to.0)];
            self.circuits[usize::from(to.0)].handle(from, message, position)
        }

        fn send(&mut self, from: Party, outgoing: Outgoing) {
            self.in_flight.extend(outgoing.into_iter().map(|(to, message)| (from, to, message)));
        }

        /// Delivers messages in the order that `pick` chooses, each once or twice.
        fn run(&mut self, mut pick: impl FnMut(usize) -> (usize, bool)) {
            for step in 0..100_000 {
                let (place, again) = pick(self.in_flight.len().max(1));
                // `pick` may never choose the oldest message, but a network delivers it eventually.
                let place = if step % 1_000 == 999 { 0 } else { place };
                let Some((from, to, message)) = self.in_flight.remove(place) else { return };
                match self.handle(from, to, &message) {
                    Ok(outgoing) => self.send(to, outgoing),
                    Err(RingSessionError::Early) => {
                        self.in_flight.push_back((from, to, message.clone()))
                    }
                    Err(error) => panic!("{error}"),
                }
                if again {
                    let taken = self.handle(from, to, &message);
                    let nothing = taken == Ok(Vec::new()) || taken == Err(RingSessionError::Early);
                    assert!(nothing, "{taken:?}");
                }
            }
            panic!("the ring did not terminate");
        }
    }

    fn patent() -> Vec<i128> {
        positions(&example()).into_values().collect()
    }

    fn invitation(order: &[u16], is_drawn: bool, is_masked: bool) -> Invitation {
        Invitation { participants: order.iter().copied().map(Party).collect(), is_drawn, is_masked }
    }

    #[test]
    fn terminals_reproduce_the_patent_example() {
        for (is_masked, expected) in [(false, vec![-40, 40, -20]), (true, vec![-40, 40, -20, 0])] {
            let mut world =
                TestRing::invitation(&invitation(&[0, 1, 2, 3], false, is_masked), &patent());
            world.run(|_| (0, false));
            let mask = if is_masked { random(Party(0)).mask } else { 0 };
            let sent = world.circuits.iter().filter_map(|one| one.transactions()[1]);
            let sent: Vec<i128> = sent.map(|one| one.amount.wrapping_add(mask)).collect();
            assert_eq!(sent, expected);
            assert!(world.circuits.iter().all(|one| one.closed() == Some(0)));
        }
    }

    #[test]
    fn a_ring_works_when_terminals_know_only_their_successor() {
        let place = |successor: Option<u16>, begins| LocalRoute {
            successor: successor.map(Party),
            begins,
            is_masked: false,
        };
        let places = [(Some(2), true), (None, false), (Some(3), false), (Some(1), false)];
        let mut world = TestRing::new(&patent());
        for ((me, position), (successor, begins)) in (0..).map(Party).zip(patent()).zip(places) {
            let others = (0..4).map(Party).filter(|other| *other != me).collect();
            let place = place(successor, begins);
            let (circuit, outgoing) =
                RingSession::join_with_route(7, me, place, others, position, &random(me));
            assert!(circuit.order().is_empty());
            world.circuits.push(circuit);
            world.send(me, outgoing);
        }
        world.run(|_| (0, false));
        assert!(world.circuits.iter().all(|one| one.closed() == Some(0)));
    }

    #[test]
    fn conflicting_commitments_are_detected_before_the_ring_starts() {
        let mut world = TestRing::invitation(&invitation(&[0, 1, 2], true, true), &[1, 2, -3]);
        let other = Payload::Commit(Shuffle::commitment(7, Party(2), &[9; 32]));
        for (from, to, message) in &mut world.in_flight {
            if (*from, *to) == (Party(2), Party(1)) {
                message.payload = other.clone();
            }
        }
        let mut found = Vec::new();
        while let Some((from, to, message)) = world.in_flight.pop_front() {
            match world.handle(from, to, &message) {
                Ok(outgoing) => world.send(to, outgoing),
                Err(RingSessionError::Early) => world.in_flight.push_back((from, to, message)),
                Err(error) => found.push(error),
            }
        }
        assert!(found.contains(&RingSessionError::ConflictingCommitments(Party(1))), "{found:?}");
        assert!(world.circuits.iter().all(|one| one.transactions() == [None, None]));
    }

    #[test]
    fn invalid_participant_lists_and_foreign_messages_are_rejected() {
        for (participants, is_drawn) in [
            (vec![0, 1], false),
            (vec![1, 2, 3], false),
            (vec![0, 1, 1], false),
            (vec![1, 0, 2], true),
        ] {
            let joined = RingSession::join(
                1,
                Party(0),
                &invitation(&participants, is_drawn, true),
                0,
                &random(Party(0)),
            );
            assert_eq!(
                joined.err(),
                Some(RingSessionError::InvalidParticipants),
                "{participants:?}"
            );
        }
        let (mut one, _) = RingSession::join(
            1,
            Party(0),
            &invitation(&[0, 1, 2], false, true),
            0,
            &random(Party(0)),
        )
        .expect("asked");
        let closed = |id| Message { id, payload: Payload::Closed(0) };
        assert_eq!(
            one.handle(Party(9), &closed(1), 0),
            Err(RingSessionError::Unexpected(Party(9)))
        );
        assert_eq!(
            one.handle(Party(1), &closed(2), 0),
            Err(RingSessionError::Unexpected(Party(1)))
        );
    }

    /// The response would reveal this bank's position to its successor.
    #[test]
    fn only_the_predecessor_may_send_the_running_total() {
        let mut world = TestRing::invitation(&invitation(&[0, 1, 2, 3], false, true), &patent());
        let forged = |sender, receiver| Message {
            id: 7,
            payload: Payload::Transaction(NettingTransaction {
                id: 7,
                sender,
                receiver,
                amount: 0,
            }),
        };
        for (from, to) in [(2, 1), (1, 0), (3, 1), (2, 0)] {
            let (from, to) = (Party(from), Party(to));
            let refused = world.handle(from, to, &forged(from, to));
            assert_eq!(refused, Err(RingSessionError::Unexpected(from)), "{from} to {to}");
        }
        // Only the first terminal may announce the result of a masked ring.
        let closed = Message { id: 7, payload: Payload::Closed(0) };
        let refused = world.handle(Party(2), Party(1), &closed);
        assert_eq!(refused, Err(RingSessionError::Unexpected(Party(2))));
        world.run(|_| (0, false));
        assert!(world.circuits.iter().all(|one| one.closed() == Some(0)));
    }

    #[test]
    fn a_party_that_withholds_its_nonce_is_identified() {
        let mut world = TestRing::invitation(&invitation(&[0, 1, 2], true, true), &[1, 2, -3]);
        assert_eq!(world.circuits[0].waits_for(), Some(Party(1)));
        world.in_flight.retain(|(from, _, _)| *from != Party(2));
        while let Some((from, to, message)) = world.in_flight.pop_front() {
            let _ = world.handle(from, to, &message);
        }
        assert_eq!(world.circuits[0].waits_for(), Some(Party(2)));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        /// Messages may be reordered and duplicated.
        #[test]
        fn every_ring_closes_and_reports_its_imbalance_to_all(
            mut given in proptest::collection::vec(-1_000i128..1_000, 2..8),
            off in -2i128..3,
            is_drawn in any::<bool>(),
            is_masked in any::<bool>(),
            picks in proptest::collection::vec((any::<prop::sample::Index>(), any::<bool>()), 50),
        ) {
            let sum: i128 = given.iter().sum();
            given.push(off - sum);
            let participants: Vec<u16> = (0..).take(given.len()).collect();
            let mut world = TestRing::invitation(&invitation(&participants, is_drawn, is_masked), &given);
            let mut picks = picks.iter().cycle();
            world.run(|most| picks.next().map_or((0, false), |(pick, again)| (pick.index(most), *again)));
            let order = world.circuits[0].order().to_vec();
            for one in &world.circuits {
                prop_assert_eq!(one.closed(), Some(off));
                prop_assert_eq!(one.order(), &order[..], "all know the same order");
            }
        }
    }
}
