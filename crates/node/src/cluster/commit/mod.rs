//! The commit path of a cluster member: verifies committed Raft entries, votes on them and collects
//! certificates.

pub(crate) mod block_verifier;
pub(crate) mod certificate_writer;
pub(crate) mod fetch;
pub(crate) mod finality;
pub(crate) mod finality_gossip;
pub(crate) mod signing;
