//! What Kanjo's programs need of the operating system and of their environment.
//!
//! No module knows anything of the ledger.
#![forbid(unsafe_code)]

pub mod backoff;
pub mod files;
pub mod logging;
pub mod origin;
pub mod seal;
pub mod settings;
pub mod text;
