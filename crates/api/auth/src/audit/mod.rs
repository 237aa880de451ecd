//! The audit log: a hash-chained record of security events. Nodes and gateways record
//! administrative requests, changes of credentials and refusals; the SQL server records logins;
//! and it and the Wallets Manager record uses of custodial keys.

pub mod page;
pub mod reader;
mod refusals;
pub mod signing;
pub mod writer;
