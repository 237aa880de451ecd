//! Merkle trees, the state commitment, and proofs that anyone can verify with only a genesis file.
//!
//! - [`merkle`]: RFC 6962 trees (SHA-256) over transactions, receipts, record versions and headers.
//! - [`state`]: the indexed Merkle trees (BLAKE3) that commit to every row of the ledger. [`path`]
//!   is the Merkle path from one row to the state root of a header. [`runs`] commit to the keys
//!   of external ids.
//! - [`light_client`]: starts from a genesis and verifies signed headers.
//! - [`proof`] and [`ranges`]: the proofs that a node produces and a verifier checks. [`statement`]
//!   describes the proven fact, [`file`](mod@file) is the JSON format, and [`error`] lists the
//!   verification errors.
//! - [`account_statement`] and [`payment`]: proofs of a wallet's journal.
//! - [`trust`] and [`subject`]: what a verifier demands of a proof beyond its validity.
//! - [`evidence`]: the proofs that one zone checks of another.
//! - [`history`]: the tree over all header hashes, in the state store.
//!
//! # Crate dependencies
//! ```text
//! kanjo-types ◄── kanjo-proof ◄── kanjo-ledger ◄── kanjo-node ──► kanjo-store
//!      ▲                                               │  ▲
//!      └──────────── kanjo-api ◄───────────────────────┘  │
//!                        ▲                                │
//!                   kanjo-client ◄──────── kanjo ─────────┘
//! ```
//! Arrows point to dependencies. The trees reach a store only through `kanjo-cache`, and the node
//! supplies it. The ledger maintains a [`StateTree`] and puts its root into headers, the node
//! builds [`Proof`]s, and clients and auditors verify them, including in a browser.
//!
//! # Invariants
//! - The crate is pure: no I/O, clock or randomness, so results are the same on every platform.
//! - [`Proof::check`] never panics on any input and runs in time linear in the size of the proof.
//! - A verified proof is as trustworthy as the signers of its weakest link, which its statement
//!   names. Neither the node that served it nor the file that contains it is trusted.
//!
//! `spec/format-proofs.md` specifies the trees and proofs byte by byte.
#![forbid(unsafe_code)]

mod account_display;
pub mod account_statement;
mod check;
mod crossing_display;
mod display;
pub mod error;
pub mod evidence;
mod evm_display;
pub mod file;
pub mod history;
mod lanes;
pub mod light_client;
pub mod merkle;
mod parallel;
pub mod path;
pub mod payment;
pub mod proof;
pub mod ranges;
pub mod runs;
pub mod state;
pub mod statement;
pub mod subject;
mod table_display;
mod tree;
pub mod trust;
mod utc;
mod zone_display;

pub use account_statement::{StatementProof, VerifiedStatement};
pub use check::check_bytes;
pub use display::MoneyFormat;
pub use error::ProofError;
pub use file::ProofFile;
pub use history::HistoryTree;
pub use light_client::{LightClient, SignedHeader};
pub use merkle::{AppendTree, MerkleError, Subtrees};
pub use path::{StatePath, StatePathError};
pub use proof::{MembershipProof, Proof, ProofBundle};
pub use ranges::{PrimaryKeyFilter, RangesProof, VerifiedRange};
pub use state::{BlindedLeaf, Leaf, LeafUpdate, StateTree};
pub use statement::{Fact, Statement};
pub use subject::Subject;
pub use trust::{HistoryLink, MaxAge, TrustPolicy, TrustReport, TrustedHeader};
