//! Administrative operations: maker-checker approvals, roles and freezes, attributes and cluster
//! membership.

pub(crate) mod admin;
pub(crate) mod approval;
pub(crate) mod attribute;
pub mod membership;
