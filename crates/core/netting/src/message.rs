//! Messages, phases and errors of a netting [round](crate::round).

use crate::bilateral::SignedTally;
use crate::commitment::{Commitment, EncryptedOpening, Proof};
use crate::obligation::Party;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::Hash;

/// A message posted on the bulletin board, which authenticates its author.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Message {
    /// The round number.
    pub round: u64,
    /// The content.
    pub body: Body,
}

/// The content of a message.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Body {
    /// Joins the round during the gathering phase.
    Join {
        /// The author's latest tallies, sorted by pair.
        tallies: Vec<SignedTally>,
        /// The author's limits, sorted by payee.
        limits: Vec<Limit>,
    },
    /// Proves that the author can pay all of its obligations.
    Covered {
        /// The digest that the author consents to ([`consent`](crate::settlement::consent)).
        consent_digest: Hash,
        /// The signature over that digest and the proof of solvency.
        cover: Cover,
    },
    /// Defers some of the author's payments and proves that it can pay the rest.
    Short(Box<Short>),
}

/// The maximum net amount that a party is willing to pay in a round. Others see that the limit
/// exists, but not its value. This lets them verify that it justifies any deferred payments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Limit {
    /// The payee of a bilateral limit, or `None` for the multilateral limit.
    pub to: Option<Party>,
    /// Commitment to the limit.
    pub max: Commitment,
}

/// A party's consent to its new balance, with a proof that the balance is not negative.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Cover {
    /// Range proof for the new balance.
    pub proof: Proof,
    /// The opening of the new balance, which the ledger keeps for the party.
    pub opening: EncryptedOpening,
    /// Signature over the consent digest and `opening`.
    pub signature: [u8; 64],
}

/// A party's declaration that it defers its newest payments, as few as possible.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Short {
    /// The consent digest for the state before the deferral.
    pub consent_digest: Hash,
    /// The payees with deferred payments, in ascending order, each with the tally that now counts
    /// (`None` if all payments to it are deferred).
    pub retained: Vec<(Party, Option<SignedTally>)>,
    /// Proof that the party can pay the remaining payments.
    pub cover: Cover,
    /// Proofs that one more payment would be too much: one for each payee whose bilateral limit is
    /// the reason, and one for all other affected payees.
    ///
    /// Empty after [`SHORTS_MAX`] deferrals or once the phase's initial deadline has passed. The
    /// party must then defer everything it owes or, if it can pay the rest, everything it owes to
    /// payees with a bilateral limit.
    pub proofs: Vec<DeferralProof>,
}

/// The constraint that one more payment would violate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Constraint {
    /// The party's funds.
    Funds,
    /// The party's multilateral limit.
    ToAll,
    /// The party's bilateral limit for the payee.
    ToOne,
}

/// Proof that a deferral is necessary, because the next payment would violate a constraint.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct DeferralProof {
    /// The tally that directly follows one of the retained tallies.
    pub next: SignedTally,
    /// The constraint that `next` would violate.
    pub exceeds: Constraint,
    /// Range proof that the excess is positive.
    pub proof: Proof,
    /// For a limit: proof that the net payment would be positive. Without it, a negative limit
    /// would let a party pay less than it receives.
    pub positive_net_proof: Option<Proof>,
}

/// Maximum number of partial deferrals per party since the proving phase last began; after that it
/// must defer everything. Otherwise two parties could prolong a round indefinitely by deferring in
/// turn.
pub const SHORTS_MAX: u8 = 8;

/// Maximum number of bilateral limits per party, so that proofs for all of them fit in one message.
pub const LIMITS_MAX: usize = 20;

/// Timeouts of a round's phases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeouts {
    /// Time allowed for posting tallies, in milliseconds.
    pub gathering_ms: u64,
    /// Time allowed for posting proofs, in milliseconds since any balance last changed.
    pub proving_ms: u64,
}

/// The phase of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Parties post tallies.
    Gathering,
    /// Parties post proofs.
    Proving,
    /// All proofs are in, and the settlement is available.
    Settled,
    /// The round ended with nothing to settle between its participants.
    Empty,
}

/// The reason a party is excluded from a round. Anyone can verify it from the board.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The party missed a deadline. It may be offline or slow, so this does not prove misbehaviour.
    #[error("missed the deadline")]
    Silent,
    /// The party deposited, withdrew or settled with others while the round was open.
    #[error("changed its account while the round was open")]
    Changed,
    /// The party posted a tally of another pair, or one without both signatures.
    #[error("posted a tally that is not signed by both parties")]
    Forged,
    /// Both parties signed two different tallies with the same count.
    #[error("signed two different tallies with the same number of obligations")]
    ConflictingTallies,
    /// The party posted an invalid proof or consent signature.
    #[error("posted an invalid proof")]
    InvalidProof,
    /// The party's limits are malformed or unsorted.
    #[error("declared invalid limits")]
    InvalidLimit,
    /// The party deferred payments without a valid reason.
    #[error("deferred payments in a way that is not allowed")]
    InvalidDeferral,
    /// The ledger does not let the party settle, for example because it is frozen.
    #[error("was excluded by the token's rules")]
    Restricted,
}

/// The reason a message was rejected. It either has no effect or excludes its author.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The message belongs to another round, and may be a replay.
    #[error("this message is for round {got}, but the current round is {expected}")]
    OtherRound {
        /// The round of the message.
        got: u64,
        /// The current round.
        expected: u64,
    },
    /// The author is not in the roster, or is already excluded.
    #[error("{0} is not a participant of this round")]
    NotParticipant(Party),
    /// The message is a duplicate, or is not expected in this phase.
    #[error("the round does not expect this message from {0} now")]
    Unexpected(Party),
    /// The message refers to a balance or obligations that have since changed. The party should
    /// respond again.
    #[error("the obligations of {0} have changed: prove the new balance")]
    Outdated(Party),
    /// The author is excluded from the rest of the round.
    #[error("{0} {1}: the round continues without it")]
    Excluded(Party, Fault),
}
