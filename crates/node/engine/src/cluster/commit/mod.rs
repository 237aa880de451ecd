//! The commit path of a cluster member: verifies committed Raft entries, votes on them and collects
//! certificates.

pub mod block_verifier;
pub mod certificate_writer;
pub mod fetch;
pub mod finality;
pub mod finality_gossip;
pub mod signing;
