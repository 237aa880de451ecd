//! Commands that read and verify a ledger.

pub(crate) mod block;
pub(crate) mod proof;
pub(crate) mod status;
pub(crate) mod tx;
pub(crate) mod verify;
