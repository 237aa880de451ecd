//! Administrative operations: maker-checker approvals, roles and freezes, attributes, labels,
//! quotas, suspensions and cluster membership.

pub(crate) mod account;
pub(crate) mod admin;
pub(crate) mod approval;
pub(crate) mod attribute;
mod freeze;
pub(crate) mod guardians;
pub(crate) mod label;
pub mod membership;
pub(crate) mod revocation;
pub(crate) mod suspension;
