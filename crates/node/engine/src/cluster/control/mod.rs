//! The control plane of a cluster member: the host of [`kanjo_replica::control`], role assignment
//! and attestation.

pub mod attestation;
pub mod capacity;
pub mod host;
pub(crate) mod leader_probe;
pub mod recovery;
pub mod roles;
pub mod telemetry;
