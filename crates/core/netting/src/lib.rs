//! Decentralised multilateral netting: reduces the obligations between banks to one net amount per
//! bank, without any party seeing all obligations.
//!
//! - [`obligation`]: payment obligations and net positions (receivables minus payables).
//! - [`ring`]: netting by passing a running total around a ring, plain or masked, as in patent JP
//!   6971127. The order is configured, or drawn by commit-reveal ([`shuffle`]). [`ring::protocol`]
//!   runs a ring between terminals.
//! - [`bilateral`], [`terminal`], [`round`]: the default, confidential protocol. Each pair of banks
//!   signs its obligations and a commitment to their total. A round sums the commitments, and each
//!   bank proves that it can pay. The result is a publicly verifiable [`settlement`].
//! - [`gridlock`]: selects the payments to defer when not all can be paid (Bech and Soramäki 2001).
//! - [`clearing`]: settles debts in part, when their debtors cannot pay all.
//! - [`commitment`]: Pedersen commitments and range proofs.
//!
//! # Data flow
//! ```text
//!  bank A ◄── offer, acceptance ──► bank B      obligations: signed by both, private to the pair
//!    │                                │
//!    └── tallies, proofs ──► board ◄──┘         bulletin board: totally ordered, timestamped
//!                              │
//!                           round ──► settlement ──► new confidential balances
//! ```
//!
//! # Invariants
//! - No I/O: time and randomness are arguments, so the same input gives the same output at every
//!   bank and in the simulator.
//! - A round preserves the sum of all balances: every amount is credited once and debited once.
//! - A round settles atomically, for all of its participants or for none.
//! - An honest participant is never blamed for a protocol violation.
//!
//! `docs/concepts/netting.md` describes what each protocol reveals, and to whom.
#![forbid(unsafe_code)]

pub mod bilateral;
pub mod clearing;
pub mod commitment;
pub mod gridlock;
pub mod message;
pub mod obligation;
pub mod ring;
pub mod roster;
pub mod round;
pub mod settlement;
pub mod shuffle;
pub mod terminal;

/// The message with which a member leaves a round that has ended. It is no [`round::Message`]; the
/// ledger counts it as all the member's remaining messages.
pub const LEAVE_MESSAGE: &[u8] = &[0];
/// A message without content. Like every other, it makes the ledger exclude from the round the
/// members that the token's rules stop.
pub const RECHECK_MESSAGE: &[u8] = &[1];

pub use obligation::{Obligation, Party};
pub use roster::Roster;
