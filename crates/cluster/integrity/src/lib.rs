//! The sentinel: a remote signer with double-sign protection and remote attestation (Proof of
//! Integrity). It runs as a separate process beside each node, holds the node's vote key and
//! measures the node's binary.
//!
//! ```text
//!  node process                          sentinel process                        attestor
//! ┌────────────────┐  Noise over a      ┌───────────────────────────────┐      ┌────────────┐
//! │ client::Signer │  Unix socket       │ service ── measure /proc/PID  │      │ software   │
//! │  proposals     │───────────────────▶│    │                          │      │ or         │
//! │  votes         │                    │ signing ── guard ── record    │─────▶│ tpm2:      │
//! │  notices       │◀───────────────────│    │         (fsync first)    │      │ counter,   │
//! │  evidence      │  signatures        │ vote key                      │      │ quote      │
//! └────────────────┘                    └───────────────────────────────┘      └────────────┘
//! ```
//!
//! # Role in consensus
//! A leader has each proposal signed before it is appended anywhere. A replica has the header it
//! computed signed after Raft has committed the block. Both go through the [`double_sign_guard`].
//! The modules [`measure`], [`attestor`] and [`evidence`] attest to which binary was running at the
//! time.
//!
//! # Invariants
//! - A vote key signs at most one header per ledger and height, and at most one proposal per (term,
//!   height). This holds across crashes and restores from an old copy, within the limits of the
//!   attestor's monotonic counter (see [`double_sign_guard`]).
//! - A signature is released only after the record that covers it is durable.
//! - The vote key is used only in [`signing`].
//!
//! The threat model is in `docs/concepts/integrity.md`.
#![forbid(unsafe_code)]

pub mod appraisal;
pub mod attestor;
pub mod client;
pub mod directory;
pub mod double_sign_guard;
pub mod evidence;
pub mod history;
pub mod measure;
pub mod message;
pub mod remote;
pub mod rules;
pub mod service;
pub mod signing;
pub mod tpm;

pub use client::{LocalParts, LocalSigner, Signer, SignerError};
pub use remote::{RemoteSigner, RemoteSignerConfig};
pub use rules::{ProposalRequest, Refusal, VoteRequest};
