//! A minimal TPM 2.0 client ("Trusted Platform Module Library", parts 2 and 3). Implements only the
//! commands that an attestor needs, over a simulator's socket or a device file.
//!
//! ```text
//! command    tag u16 │ size u32 │ code u32 │ handles │ [size u32 │ password session] │ parameters
//! response   tag u16 │ size u32 │ result u32 │ [handle] │ [size u32] │ parameters │ [session]
//! ```
//! All integers are big-endian.
//!
//! # Invariants
//! - Every length is bounds-checked before use, and a response has at most [`wire::RESPONSE_MAX`]
//!   bytes.
//! - Authorisation uses the empty password: anyone with access to the TPM can increment the
//!   counter, but nobody can decrement it.

pub mod client;
pub mod command;
pub mod quote;
pub mod transport;
pub mod wire;

pub use client::Tpm;
pub use quote::{AttestationKey, Pcrs, Quote, QuoteError, verify_quote};
pub use transport::{Address, Transport};

/// A failed TPM operation.
#[derive(Debug, thiserror::Error)]
pub enum TpmError {
    /// The TPM is unreachable.
    #[error("{address}: {source}")]
    Unreachable {
        /// The TPM's address.
        address: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The connection broke.
    #[error("the connection broke: {0}")]
    Io(#[from] std::io::Error),
    /// The TPM returned an error code.
    #[error("{command} failed with code {code:#x}")]
    Refused {
        /// The command's name.
        command: &'static str,
        /// The response code (TPM_RC).
        code: u32,
    },
    /// The response is malformed.
    #[error("malformed response: {0}")]
    Malformed(&'static str),
    /// The TPM was still busy after all retries.
    #[error("{0} failed: the TPM stayed busy")]
    Busy(&'static str),
    /// The NV index is used for something else.
    #[error("NV index {index:#x} exists but is not an 8-byte counter that the sentinel can use")]
    NotACounter {
        /// The NV index.
        index: u32,
    },
    /// The TPM address is invalid.
    #[error(
        "invalid TPM address '{0}': use swtpm:HOST:PORT, swtpm:HOST:PORT:CONTROL_PORT or \
        device:PATH"
    )]
    Address(String),
    /// The PCR list is invalid.
    #[error("invalid PCR list '{0}': use numbers from 0 to 23, such as 0,2,4,7")]
    Registers(String),
}
