//! Commit-reveal shuffle: the parties jointly draw a random, verifiable order for a ring.
//!
//! Each party commits to a 32-byte nonce and reveals it once all have committed. The order depends
//! on every nonce, so it is random if at least one nonce is.
//!
//! The last party to reveal learns the outcome first and can withhold its nonce. It is then
//! identified and the draw is repeated without it, so it gains one redraw at the cost of exclusion
//! from the round.

use crate::obligation::Party;
use kanjo_types::hash::{Hash, Tag, digest};
use kanjo_types::invariant::narrow;
use std::collections::BTreeMap;

const TAG_COIN: Tag = Tag(b"kanjo/coin/1\0\0\0\0");
const TAG_ORDER: Tag = Tag(b"kanjo/order/1\0\0\0");
const TAG_TOSSED: Tag = Tag(b"kanjo/tossed/1\0\0");

/// A party's random contribution to the draw.
pub type Nonce = [u8; 32];

/// The reason a step of the draw failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ShuffleError {
    /// The party sent a second, different commitment.
    #[error("{0} has already committed to a different nonce")]
    CommittedAlready(Party),
    /// A nonce was revealed before all parties committed, which would let a later one bias the
    /// order.
    #[error("{0} revealed its nonce too early: wait until all have committed")]
    TooEarly(Party),
    /// A party revealed a nonce without having committed.
    #[error("{0} has made no commitment in this draw")]
    NotCommitted(Party),
    /// The nonce does not match the commitment: a protocol violation.
    #[error("{0} revealed a nonce that does not match its commitment")]
    NonceMismatch(Party),
    /// A party has not revealed its nonce yet.
    #[error("the draw is incomplete: {0} has not revealed its nonce")]
    Incomplete(Party),
}

/// The state of one commit-reveal draw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shuffle {
    round: u64,
    /// Each party's commitment, and its nonce once revealed.
    commitments: BTreeMap<Party, (Hash, Option<Nonce>)>,
    is_revealing: bool,
}

impl Shuffle {
    /// Starts a draw for `round`.
    #[must_use]
    pub fn new(round: u64) -> Self {
        Self { round, commitments: BTreeMap::new(), is_revealing: false }
    }

    /// Returns a party's commitment to `nonce`.
    #[must_use]
    pub fn commitment(round: u64, party: Party, nonce: &Nonce) -> Hash {
        digest(TAG_COIN, &[&round.to_le_bytes(), &party.0.to_le_bytes(), nonce])
    }

    /// Records a party's commitment.
    ///
    /// # Errors
    /// [`ShuffleError::CommittedAlready`] if the party has committed to a different value, or if a
    /// new party commits after the first nonce was revealed.
    pub fn commit(&mut self, party: Party, commitment: Hash) -> Result<(), ShuffleError> {
        match self.commitments.get(&party) {
            Some((known, _)) if *known == commitment => Ok(()),
            None if !self.is_revealing => {
                self.commitments.insert(party, (commitment, None));
                Ok(())
            }
            _ => Err(ShuffleError::CommittedAlready(party)),
        }
    }

    /// Records a party's nonce, provided that `expected` parties have committed.
    ///
    /// # Errors
    /// [`ShuffleError`]; only [`ShuffleError::NonceMismatch`] is a protocol violation.
    pub fn reveal(
        &mut self,
        party: Party,
        nonce: Nonce,
        expected: usize,
    ) -> Result<(), ShuffleError> {
        if self.commitments.len() < expected {
            return Err(ShuffleError::TooEarly(party));
        }
        let round = self.round;
        let commitments =
            self.commitments.get_mut(&party).ok_or(ShuffleError::NotCommitted(party))?;
        if Self::commitment(round, party, &nonce) != commitments.0 {
            return Err(ShuffleError::NonceMismatch(party));
        }
        commitments.1 = Some(nonce);
        self.is_revealing = true;
        Ok(())
    }

    /// Returns whether `party` has committed.
    #[must_use]
    pub fn has_committed(&self, party: Party) -> bool {
        self.commitments.contains_key(&party)
    }

    /// Returns the number of parties that have committed.
    #[must_use]
    pub fn committed(&self) -> usize {
        self.commitments.len()
    }

    /// Returns a digest of all commitments. Parties compare it when they reveal, to detect a party
    /// that sent different commitments to different peers.
    #[must_use]
    pub fn commitments(&self) -> Hash {
        let all = self.commitments.iter();
        let all: Vec<(Party, Hash)> = all.map(|(party, (hash, _))| (*party, *hash)).collect();
        let all = kanjo_types::codec::to_bytes(&all);
        digest(TAG_TOSSED, &[&self.round.to_le_bytes(), &all])
    }

    /// Returns the parties in the drawn order.
    ///
    /// # Errors
    /// [`ShuffleError::Incomplete`] with a party that has not revealed its nonce.
    pub fn order(&self) -> Result<Vec<Party>, ShuffleError> {
        let mut all = Vec::with_capacity(self.commitments.len() * 34);
        for (party, (_, nonce)) in &self.commitments {
            all.extend_from_slice(&party.0.to_le_bytes());
            all.extend_from_slice(nonce.as_ref().ok_or(ShuffleError::Incomplete(*party))?);
        }
        let seed = digest(TAG_ORDER, &[&self.round.to_le_bytes(), &all]);
        Ok(shuffled(self.commitments.keys().copied().collect(), &seed))
    }
}

/// Returns a uniformly random permutation (Fisher–Yates).
fn shuffled(mut all: Vec<Party>, seed: &Hash) -> Vec<Party> {
    let mut counter = 0u64;
    for last in (1..all.len()).rev() {
        let choices = last as u64 + 1;
        // Rejection sampling avoids modulo bias.
        let limit = u64::MAX - u64::MAX % choices;
        let index = loop {
            let drawn = digest(TAG_ORDER, &[&seed.0, &counter.to_le_bytes()]);
            counter += 1;
            let number = drawn.0.iter().take(8).fold(0u64, |all, byte| all << 8 | u64::from(*byte));
            if number < limit {
                break number % choices;
            }
        };
        all.swap(last, narrow(index, "the index is at most `last`"));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draw(round: u64, nonces: &[Nonce]) -> Shuffle {
        let mut shuffle = Shuffle::new(round);
        let all: Vec<(Party, &Nonce)> = (0..).map(Party).zip(nonces).collect();
        for (party, nonce) in &all {
            shuffle.commit(*party, Shuffle::commitment(round, *party, nonce)).expect("first");
        }
        for (party, nonce) in &all {
            shuffle.reveal(*party, **nonce, all.len()).expect("the nonce matches");
        }
        shuffle
    }

    #[test]
    fn every_nonce_affects_the_order() {
        let nonces: Vec<Nonce> = (0..8).map(|byte| [byte; 32]).collect();
        let order = draw(3, &nonces).order().expect("over");
        let mut sorted = order.clone();
        sorted.sort_unstable();
        assert_eq!(sorted, (0..8).map(Party).collect::<Vec<_>>());
        assert_eq!(
            draw(3, &nonces).order(),
            Ok(order.clone()),
            "all parties compute the same order"
        );
        let mut other = nonces.clone();
        other[7][0] ^= 1;
        assert_ne!(draw(3, &other).order(), Ok(order.clone()));
        assert_ne!(draw(4, &nonces).order(), Ok(order));
    }

    #[test]
    fn orders_of_three_are_uniformly_distributed() {
        let mut counts: BTreeMap<Vec<Party>, u32> = BTreeMap::new();
        for round in 0..6_000 {
            let order = draw(round, &[[1; 32], [2; 32], [3; 32]]).order().expect("over");
            *counts.entry(order).or_default() += 1;
        }
        // Mean 1,000, standard deviation 29.
        assert!(counts.len() == 6 && counts.values().all(|count| (850..1_150).contains(count)));
    }

    #[test]
    fn no_party_can_choose_its_nonce_after_a_reveal() {
        let (a, b, nonce) = (Party(0), Party(1), [9; 32]);
        let mut shuffle = Shuffle::new(1);
        shuffle.commit(a, Shuffle::commitment(1, a, &nonce)).expect("first");
        assert_eq!(shuffle.reveal(a, nonce, 2), Err(ShuffleError::TooEarly(a)));
        shuffle.commit(b, Shuffle::commitment(1, b, &nonce)).expect("first");
        let other = Shuffle::commitment(1, b, &[8; 32]);
        assert_eq!(shuffle.commit(b, other), Err(ShuffleError::CommittedAlready(b)));
        shuffle.reveal(a, nonce, 2).expect("the nonce matches");
        assert_eq!(shuffle.order(), Err(ShuffleError::Incomplete(b)));
        assert_eq!(shuffle.reveal(b, [8; 32], 2), Err(ShuffleError::NonceMismatch(b)));
        assert_eq!(shuffle.commit(Party(2), other), Err(ShuffleError::CommittedAlready(Party(2))));
        assert_eq!(shuffle.reveal(Party(2), nonce, 2), Err(ShuffleError::NotCommitted(Party(2))));
    }
}
