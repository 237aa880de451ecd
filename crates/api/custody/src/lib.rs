//! Key custody for the servers that sign on behalf of their clients: the SQL server and the Wallets
//! Manager.
//!
//! ```text
//!  body ─▶ limits ─▶ daily totals ─▶ key: in memory or in a PKCS#11 token ─▶ audit log ─▶ caller
//! ```
//! # Invariants
//! - A [`SigningKey`] signs only through a [`Custodian`].
//! - A signature leaves the custodian only once it is in the hash-chained audit log.
//! - The daily totals are a function of that log, so no restart resets them.
//! - A signed amount counts until its transaction is known to have had no effect.
#![forbid(unsafe_code)]

mod custodian;
mod key;
pub mod pkcs11;
mod policy;
mod signatures;
mod spending;

pub use custodian::{Charge, Custodian, CustodyError, Reservation, Role, Signing, SigningRequest};
pub use kanjo_auth::audit::signing::TokenAmount;
pub use kanjo_types::transaction::signing::{Kind, UnknownKind};
pub use key::{KeySource, SigningKey, SigningKeyError};
pub use policy::{
    Assessment, LimitSyntaxError, Limits, Outlay, PolicyError, TokenLookup, kinds, paid,
    parse_limit,
};
pub use spending::Amounts;
