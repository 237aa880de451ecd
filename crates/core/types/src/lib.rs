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
//! # Modules
//! A module imports only those before it in this table, which `cargo xtask lint` enforces. Modules
//! that are joined by `+` share a layer and import each other, for the reason given.
//!
//! | module | contents |
//! |---|---|
//! | `invariant`, `fast_path`, `erased_serde`, `wide_integer`, `json` | helpers |
//! | `outcome`, `sqlstate`, `protocol` | result and refusal codes, and protocol versions |
//! | `codec`, `hash`, `amount` | the canonical encoding, digests and amounts |
//! | `date` | calendar dates |
//! | `access` + `signature` + `passkey` | keys; each signature scheme uses the one key type |
//! | `self_test`, `id`, `idempotency` | known-answer tests, and identifiers |
//! | `batch_signature` | one signature for several transactions |
//! | `field`, `row_key` | checks of single fields; row keys and version links |
//! | `relation` + `row` + `expression` | user tables; a definition holds values, which have types |
//! | `policy`, `label`, `netting`, `contract` | token policies, labels, netting and the EVM |
//! | `interest` | day counts, rounding, and interest on end-of-day balances |
//! | `posting`, `split` | single movements of money, and the division of one among several payees |
//! | `block` + `sub_chain` | headers, which hold sub-blocks and determine the next ones |
//! | `membership` + `quorum` | the cluster; a membership holds quorums, which count its members |
//! |`money`+`calendar`+`books`+`interbank`+`quota`+`zone`+`bridge`+`carry`+`crossing`+`record`|row|
//! | `transaction` | operations, their stateless aspects, and transactions |
//! | `genesis`, `governors` | the first state, and the governors' certificates |
//! | `journal` + `stored` | the journal and stored blocks; each is rebuilt from the other |
//!
//! The layer of [`Record`] is one because [`money::ReversalEvidence`] holds records, and others
//! hold the types of `money`.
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
pub mod batch_signature;
pub mod block;
pub mod books;
pub mod bridge;
pub mod calendar;
pub mod carry;
pub mod codec;
pub mod contract;
pub mod crossing;
pub mod date;
pub mod erased_serde;
pub mod expression;
pub mod fast_path;
mod field;
pub mod genesis;
pub mod governors;
pub mod hash;
pub mod id;
pub mod idempotency;
pub mod interbank;
pub mod interest;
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
mod posting;
pub mod protocol;
pub mod quorum;
pub mod quota;
pub mod record;
pub mod relation;
pub mod row;
mod row_key;
pub mod self_test;
pub mod signature;
pub mod split;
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
pub use date::Date;
pub use genesis::Genesis;
pub use hash::Hash;
pub use id::{
    ActionId, BridgeId, BundleId, ChainId, ClaimId, ClientId, NettingId, OrderId, PaymentId,
    PaymentRequestId, PendingId, RelationId, ScheduleId, TokenId, TransactionId, UserId, WalletId,
};
pub use membership::Membership;
pub use outcome::{Refusal, ResultCode};
pub use policy::Policy;
pub use record::{Record, Table};
pub use transaction::{Operation, SignedTransaction, TransactionBody};
