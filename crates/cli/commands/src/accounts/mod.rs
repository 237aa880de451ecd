//! Commands for keys, users, wallets, attributes and quotas.

pub mod attribute;
pub mod balance;
mod biometric;
pub mod key;
pub(crate) mod label;
mod list;
pub mod payee_name;
pub mod quota;
pub mod user;
pub mod wallet;
