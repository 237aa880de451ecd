//! Administrative commands: proposals, freezes, reversals and claims.

pub(crate) mod claim;
pub(crate) mod freeze;
pub(crate) mod proposal;
pub(crate) mod reverse;
