//! Ring netting (patent JP 6971127): a running total is passed from terminal to terminal.
//!
//! ```text
//!  positions      +40        −80        +60        −20
//!  plain           1 ──−40──▶ 2 ───40──▶ 3 ──−20──▶ 4        −20 − (−20) = 0: all agree
//!  masked          1 ─−40−r─▶ 2 ──40−r─▶ 3 ─−20−r─▶ 4 ──−r──▶ 1   the first knows r
//! ```
//! Each terminal subtracts its position from the amount it received and forwards the result. A
//! negative amount is a claim: the receiver pays the sender.
//!
//! Amounts are integers modulo 2¹²⁸, which exceeds any possible sum, and are shown as signed
//! values. A mask drawn uniformly from the whole range hides a sum perfectly; a mask from a smaller
//! range would leak information near its bounds.
//!
//! The mask hides a position from any single terminal, but a terminal's two neighbours can collude
//! and subtract the amounts they saw. The ring also cannot identify a party that lies. Use a
//! [`round`](crate::round) where either matters.

pub mod protocol;

use crate::obligation::Party;
use borsh::{BorshDeserialize, BorshSerialize};

/// The message that terminals pass around the ring. It has the fields of a payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct NettingTransaction {
    /// The round's id.
    pub id: u64,
    /// The sending terminal.
    pub sender: Party,
    /// The receiving terminal.
    pub receiver: Party,
    /// The amount that the sender pays the receiver, modulo 2¹²⁸; a claim if negative.
    pub amount: i128,
}

/// A terminal's role in the ring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// Starts the ring. In a masked ring it also receives the last message.
    First { mask: Option<i128> },
    /// Forwards the running total.
    Middle,
    /// Ends an unmasked ring.
    Last,
}

/// One terminal's state in one round. It knows only its own successor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terminal {
    id: u64,
    me: Party,
    successor: Party,
    role: Role,
    position: i128,
    is_done: bool,
}

/// The result of handling a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Forward this transaction.
    Send(NettingTransaction),
    /// The positions sum to zero and the round is complete.
    Balanced,
}

/// The reason a message was rejected or the round failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RingError {
    /// The message belongs to another round, and may be a replay.
    #[error("this netting transaction is for round {got}, but the current round is {expected}")]
    OtherRound {
        /// The round of the message.
        got: u64,
        /// The current round.
        expected: u64,
    },
    /// The message is addressed to another terminal.
    #[error("this netting transaction is for {0}")]
    NotForMe(Party),
    /// This terminal has already handled its message, or expects none.
    #[error("{0} expects no netting transaction now")]
    Unexpected(Party),
    /// The positions do not sum to zero: two banks' records differ, or one bank lied. The ring
    /// cannot tell which.
    #[error("the positions add up to {0} instead of 0: reconcile the round's payments bilaterally")]
    NotBalanced(i128),
}

impl Terminal {
    /// Creates the first terminal and its opening message. `mask` is 16 random bytes as an integer;
    /// without it, the successor learns this terminal's position.
    #[must_use]
    pub fn first(
        id: u64,
        me: Party,
        successor: Party,
        position: i128,
        mask: Option<i128>,
    ) -> (Self, NettingTransaction) {
        let amount = position.wrapping_neg().wrapping_sub(mask.unwrap_or(0));
        let place = Role::First { mask };
        let message = NettingTransaction { id, sender: me, receiver: successor, amount };
        (Self { id, me, successor, role: place, position, is_done: mask.is_none() }, message)
    }

    /// Creates a terminal that forwards the total. In a masked ring, this includes the last one.
    #[must_use]
    pub fn middle(id: u64, me: Party, successor: Party, position: i128) -> Self {
        Self { id, me, successor, role: Role::Middle, position, is_done: false }
    }

    /// Creates the last terminal of an unmasked ring.
    #[must_use]
    pub fn last(id: u64, me: Party, position: i128) -> Self {
        Self { id, me, successor: me, role: Role::Last, position, is_done: false }
    }

    /// Handles an incoming netting transaction.
    ///
    /// # Errors
    /// [`RingError`] if the message is rejected or the round fails.
    pub fn handle(&mut self, message: &NettingTransaction) -> Result<Step, RingError> {
        if message.id != self.id {
            return Err(RingError::OtherRound { got: message.id, expected: self.id });
        }
        if message.receiver != self.me {
            return Err(RingError::NotForMe(message.receiver));
        }
        if self.is_done {
            return Err(RingError::Unexpected(self.me));
        }
        self.is_done = true;
        let rest = message.amount.wrapping_sub(self.position);
        let left = match self.role {
            Role::Middle => {
                let (id, sender, receiver) = (self.id, self.me, self.successor);
                return Ok(Step::Send(NettingTransaction { id, sender, receiver, amount: rest }));
            }
            Role::Last => rest,
            Role::First { mask } => message.amount.wrapping_add(mask.unwrap_or(0)),
        };
        if left == 0 {
            Ok(Step::Balanced)
        } else {
            Err(RingError::NotBalanced(left.wrapping_neg()))
        }
    }
}

/// Runs a whole round in one process, in the order of `positions`, and returns every message.
/// Intended for benchmarks, examples, and banks that trust a single machine.
///
/// # Errors
/// [`RingError::NotBalanced`] if the positions do not sum to zero.
pub fn run(
    id: u64,
    positions: &[(Party, i128)],
    mask: Option<i128>,
) -> Result<Vec<NettingTransaction>, RingError> {
    let Some(((first, position), others)) = positions.split_first() else { return Ok(Vec::new()) };
    let after = |place: usize| others.get(place).map_or(*first, |(party, _)| *party);
    let (mut initiator, mut message) = Terminal::first(id, *first, after(0), *position, mask);
    let mut sent = vec![message];
    for (place, (me, position)) in (1..).zip(others) {
        let is_last = place == others.len() && mask.is_none();
        let mut terminal = if is_last {
            Terminal::last(id, *me, *position)
        } else {
            Terminal::middle(id, *me, after(place), *position)
        };
        match terminal.handle(&message)? {
            Step::Send(next) => message = next,
            Step::Balanced => return Ok(sent),
        }
        sent.push(message);
    }
    // The message is back at the first terminal: the ring is masked, or has only one terminal.
    if mask.is_some() {
        initiator.handle(&message)?;
    } else if message.amount != 0 {
        return Err(RingError::NotBalanced(message.amount.wrapping_neg()));
    }
    Ok(sent)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::obligation::{example, positions};
    use proptest::prelude::*;

    fn patent() -> Vec<(Party, i128)> {
        positions(&example()).into_iter().collect()
    }

    fn amounts(sent: &[NettingTransaction]) -> Vec<i128> {
        sent.iter().map(|one| one.amount).collect()
    }

    #[test]
    fn the_patent_example_yields_the_published_amounts() {
        let plain = run(1, &patent(), None).expect("balanced");
        assert_eq!(amounts(&plain), [-40, 40, -20]);
        let ends: Vec<(u16, u16)> = plain.iter().map(|t| (t.sender.0, t.receiver.0)).collect();
        assert_eq!(ends, [(0, 1), (1, 2), (2, 3)]);
        for r in [0, 7, -1_000, i128::MAX, i128::MIN] {
            let masked = run(1, &patent(), Some(r)).expect("balanced");
            let expected = [-40, 40, -20, 0].map(|amount: i128| amount.wrapping_sub(r));
            assert_eq!(amounts(&masked), expected);
            assert_eq!((masked[3].sender, masked[3].receiver), (Party(3), Party(0)));
        }
    }

    /// Demonstrates a privacy limit of the patent's mask (docs/concepts/netting.md).
    #[test]
    fn the_neighbours_of_a_terminal_learn_its_position() {
        let masked = run(1, &patent(), Some(0x5eed)).expect("balanced");
        let (got, sent) = (masked[1].amount, masked[2].amount);
        assert_eq!(got.wrapping_sub(sent), 60, "terminal 3, from 2 and 4 alone");
        // The first terminal knows r. By colluding with any other, it learns the sum of the
        // positions between them.
        let to_last = masked[2].amount.wrapping_add(0x5eed);
        assert_eq!(-to_last, 40 - 80 + 60);
    }

    /// Demonstrates the cheating that the ring cannot detect or attribute.
    #[test]
    fn offsetting_lies_go_undetected_and_a_single_lie_is_not_attributed() {
        let mut lies = patent();
        lies[1].1 += 1_000;
        assert_eq!(run(1, &lies, Some(3)), Err(RingError::NotBalanced(1_000)));
        assert_eq!(run(1, &lies, None), Err(RingError::NotBalanced(1_000)));
        lies[3].1 -= 1_000;
        assert!(run(1, &lies, Some(3)).is_ok() && run(1, &lies, None).is_ok());
    }

    #[test]
    fn stale_misaddressed_and_duplicate_messages_are_rejected() {
        let (me, next) = (Party(1), Party(2));
        let mut terminal = Terminal::middle(5, me, next, 10);
        let good = NettingTransaction { id: 5, sender: Party(0), receiver: me, amount: 3 };
        let old = NettingTransaction { id: 4, ..good };
        let other = NettingTransaction { receiver: next, ..good };
        assert_eq!(terminal.handle(&old), Err(RingError::OtherRound { got: 4, expected: 5 }));
        assert_eq!(terminal.handle(&other), Err(RingError::NotForMe(next)));
        assert!(matches!(terminal.handle(&good), Ok(Step::Send(sent)) if sent.amount == -7));
        assert_eq!(terminal.handle(&good), Err(RingError::Unexpected(me)));
        let (mut first, _) = Terminal::first(5, me, next, 10, None);
        assert_eq!(first.handle(&good), Err(RingError::Unexpected(me)), "a plain ring has an end");
    }

    proptest! {
        #[test]
        fn a_ring_closes_only_if_positions_are_balanced(
            mut given in proptest::collection::vec(-(1i128 << 100)..(1i128 << 100), 2..20),
            mask in proptest::option::of(any::<i128>()),
            off in 1i128..1_000,
        ) {
            let sum: i128 = given.iter().sum();
            given.push(-sum);
            let mut all: Vec<(Party, i128)> = (0..).map(Party).zip(given).collect();
            let count = all.len() - usize::from(mask.is_none());
            prop_assert_eq!(run(9, &all, mask).map(|sent| sent.len()), Ok(count));
            all[1].1 += off;
            prop_assert_eq!(run(9, &all, mask), Err(RingError::NotBalanced(off)));
        }
    }
}
