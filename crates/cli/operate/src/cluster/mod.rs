//! `kanjo cluster`: creates, inspects, compares and reconfigures clusters.

pub mod compare;
pub mod enroll;
pub mod floor;
pub mod govern;
pub mod init;
pub mod quorum;
pub mod recover;
pub mod replace;
pub mod status;
