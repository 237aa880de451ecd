//! The audit log: a hash-chained record of logins and uses of custodial keys.

pub mod reader;
pub mod writer;
