//! The control plane of a cluster member: the host of [`kanjo_replica::control`], role assignment
//! and attestation.

pub(crate) mod attestation;
pub(crate) mod capacity;
pub(crate) mod host;
pub(crate) mod leader_probe;
pub(crate) mod recovery;
pub(crate) mod roles;
pub(crate) mod telemetry;
