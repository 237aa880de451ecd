//! What Kanjo's programs need of the operating system and of their environment.
//!
//! The modules are independent of each other, and none knows anything of the ledger.
#![forbid(unsafe_code)]

pub mod backoff;
pub mod files;
pub mod logging;
pub mod seal;
pub mod settings;
