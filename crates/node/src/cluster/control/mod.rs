//! The control plane of a cluster member: failover, membership changes, role assignment and
//! attestation.

pub(crate) mod attestation;
pub(crate) mod leader_probe;
pub(crate) mod lifecycle;
pub(crate) mod manager;
pub(crate) mod recovery;
pub(crate) mod roles;
pub(crate) mod telemetry;
pub(crate) mod watchdog;
