//! A bank's netting terminal: agrees bilaterally with other banks on signed, private obligations,
//! and settles them on a ledger.
//!
//! ```text
//!  kanjo terminal owe, import ──▶ control ──▶ state machine ──▶ journal (one write, one fsync)
//!                                              │ offer, resent until it is accepted
//!                                              ▼
//!                                         the payee's terminal ──▶ its state machine and journal
//! ```
//! - [`config`]: the configuration: participants, addresses, keys and currency.
//! - [`state_machine`]: a deterministic, event-sourced state machine on top of
//!   [`kanjo_netting::terminal`].
//! - [`journal`]: the write-ahead log of its events.
//! - [`rounds`]: participation in netting rounds on a [`ledger`], subject to the bank's limits
//!   ([`limits`]).
//! - [`interbank`]: the obligations that payments between the banks' customers create.
//! - [`rings`]: the older ring protocol, which needs no ledger.
//! - [`service`]: the running terminal.
//! - [`recovery`]: the restoration of lost obligations from the other banks.
//! - [`control`]: the local socket for commands.
//! - [`files`]: import and export of obligations as CSV and ISO 20022.
//!
//! # Invariants
//! - Every event is durable before any resulting message is sent or command is acknowledged. After
//!   a crash, a terminal therefore repeats the same offers and signatures, never different ones.
//! - A terminal cannot know whether its journal is the latest. After every start it offers a bank
//!   nothing until it has read the ledger and has restored what that bank has signed with it.
//! - An instruction is rejected if it reuses a UETR, or another reference for the same payee, so
//!   importing a file twice has no further effect.
//! - An instruction with a future settlement date is neither offered nor owed before that date.
//! - The work and storage that another bank can cause are bounded: one offer at a time, and a
//!   limited number of unsettled obligations.
//! - Every signature is bound to the shared arrangement, including its names and keys.
#![forbid(unsafe_code)]

mod agents;
pub mod config;
pub mod control;
mod credit_notes;
pub mod files;
pub mod interbank;
pub mod journal;
pub mod ledger;
pub mod limits;
pub mod recovery;
pub mod rings;
pub mod rounds;
pub mod service;
pub mod state_machine;
