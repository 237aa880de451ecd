//! The processes of a bridge between a ledger and an EVM chain.
//!
//! ```text
//!             reads what is final                     submits batch and attestations
//!  one chain ─────────────────────▶ Relayer ─────────────────────────────────────────▶ other chain
//!      ▲                             │   ▲
//!      └─ reads it again, itself ─ Signer (m of n)
//! ```
//! Each chain is an [`Adapter`]. `docs/guides/bridge.md` says whom the bridge trusts.
//!
//! # Invariants
//! - A signer signs only a batch that it has built from final data of its own nodes.
//! - Neither signers nor relayers keep state, so any of them may be killed at any time. A halt
//!   is a row of the ledger.
#![forbid(unsafe_code)]

mod adapter;
pub mod anchor;
pub mod contracts;
mod coverage;
mod error;
mod ethereum;
mod ledger;
mod monitor;
mod payouts;
mod recovery;
mod relayer;
mod rpc;
mod signer;

pub use adapter::{Adapter, ChainState, Selection};
pub use coverage::{Coverage, TokenCoverage, check_coverage};
pub use error::{BridgeError, Result};
pub use ethereum::EthereumAdapter;
pub use ledger::{LedgerAdapter, bridge_tokens};
pub use monitor::Monitor;
pub use recovery::{SharedHistory, shared_history};
pub use relayer::Relayer;
pub use rpc::EthereumAccount;
pub use signer::{AttestationRequest, Attester, RELAYER_KEY_FILE, RemoteSigner, Signer};
