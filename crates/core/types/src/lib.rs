//! Core data types of a Kanjo ledger: ids, amounts, keys, transactions, records, blocks and the
//! genesis.
//!
//! The types are plain data with one canonical binary encoding (Borsh), domain-separated hashes
//! (SHA-256 with a [`hash::Tag`]) and one human-readable form (JSON through serde). The crate does
//! no I/O and uses no clock or randomness.
//!
//! # Crate dependencies
//! ```text
//! kanjo-types ◄── kanjo-proof ◄── kanjo-ledger ◄── kanjo-node ──► kanjo-store
//!      ▲                                               │  ▲
//!      └──────────── kanjo-api ◄───────────────────────┘  │
//!                        ▲                                │
//!                   kanjo-client ◄──────── kanjo ─────────┘
//! ```
//! Arrows point to dependencies. `kanjo-store` depends on no other Kanjo crate; the node connects
//! it to the ledger.
//!
//! # Invariants
//! - The encoding is canonical: values are equal exactly when their bytes are.
//!   [`codec::from_bytes`] rejects trailing bytes, and [`transaction::TransactionBody::validate`]
//!   bounds every variable-size field.
//! - Every signed message is a 32-byte digest with a domain tag, so a signature for one purpose
//!   cannot be reused for another.
//! - Ed25519 verification follows ZIP 215, for single signatures and batches alike ([`signature`]).
#![forbid(unsafe_code)]

pub mod access;
pub mod amount;
pub mod block;
pub mod bridge;
pub mod calendar;
pub mod codec;
pub mod contract;
pub mod erased_serde;
pub mod expression;
pub mod fast_path;
mod field;
pub mod genesis;
pub mod governors;
pub mod hash;
pub mod id;
pub mod idempotency;
pub mod invariant;
pub mod journal;
pub mod json;
pub mod label;
pub mod membership;
pub mod money;
pub mod netting;
pub mod outcome;
pub mod passkey;
pub mod policy;
pub mod quorum;
pub mod quota;
pub mod record;
pub mod relation;
pub mod row;
mod row_key;
pub mod self_test;
pub mod signature;
pub mod sqlstate;
pub mod stored;
pub mod sub_chain;
pub mod transaction;
pub mod wide_integer;
pub mod zone;

pub use access::{Access, KeySignature, PublicKey};
pub use amount::{Amount, SignedAmount};
pub use block::{Certificate, Header, Receipt, SupplyChange, Vote};
pub use contract::Address;
pub use genesis::Genesis;
pub use hash::Hash;
pub use id::{
    ActionId, BridgeId, BundleId, ChainId, ClaimId, ClientId, NettingId, OrderId, PaymentId,
    PendingId, RelationId, ScheduleId, TokenId, TransactionId, UserId, WalletId,
};
pub use membership::Membership;
pub use outcome::{Refusal, ResultCode};
pub use policy::Policy;
pub use record::{Record, Table};
pub use transaction::{Operation, SignedTransaction, TransactionBody};
