//! Commands for keys, users, wallets, attributes, quotas and key recovery.

pub(crate) mod attribute;
mod biometric;
pub(crate) mod key;
pub(crate) mod label;
mod list;
pub(crate) mod quota;
pub(crate) mod recovery;
pub(crate) mod user;
pub(crate) mod wallet;
