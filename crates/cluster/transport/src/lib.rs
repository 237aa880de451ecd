//! Network transport: authenticated, encrypted and bounded connections between a ledger's
//! processes, and a message bus on top of them.
//!
//! ```text
//!   consensus, votes, notices, fetch                      node              sentinel
//!        │ call, send, publish    ▲ Handler                 │                   ▲
//!        ▼                        │                         ▼                   │
//!   bus    the interface: topics, members, bytes       channel   blocking, over a Unix socket
//!   mesh   the built-in bus: three TCP connections          │                   │
//!          per member, one per traffic class                │                   │
//!   wire   items: request, response, message, ping          │                   │
//!        └──────────────────────┬───────────────────────────┴───────────────────┘
//!                        session   Noise XX, keys pinned on both sides, chain id in the prologue
//!                        frame     length-prefixed records, reassembled into messages
//! ```
//!
//! All traffic between members goes through [`bus::Bus`]. The implementation is pluggable: [`mesh`]
//! is the built-in one, and the simulator has its own.
//!
//! # Invariants
//! - Nothing reaches a handler unless the peer has authenticated with an expected key, for the same
//!   ledger and purpose.
//! - Every length is checked before memory is allocated for it. Every queue, buffer and set of
//!   in-flight operations is bounded.
//! - An altered, replayed, missing or reordered byte closes the connection and never reaches a
//!   handler.
//! - [`frame`], [`session`] and [`wire`] are sans-I/O and read no clock. (A session uses randomness
//!   for its ephemeral keys.)
//!
//! # Limitations
//! - A connection authenticates the sender but proves nothing to third parties, so votes and
//!   notices carry their own signatures.
//! - There is no protection against traffic analysis: endpoints, timing and volume are visible.
//! - A flood of half-open handshakes can keep members from reconnecting, although established
//!   connections are unaffected. Put members' ports behind a firewall.
//!
//! The byte-level formats are specified in `spec/format-links.md`.
#![forbid(unsafe_code)]
#![deny(missing_docs)]

pub mod bus;
pub mod channel;
pub mod frame;
pub mod keys;
pub mod mesh;
pub mod session;
pub mod wire;

pub use bus::{BoxFuture, Bus, BusError, Handler, Rejection, Topic};
pub use channel::BlockingChannel;
pub use keys::{TransportKey, TransportPublicKey};
pub use mesh::{Mesh, MeshConfig, Peer};
pub use session::{ConnectionError, Identity};
