//! The life cycle of a cluster member: its data directory, membership discovery, and the
//! [`Supervisor`] that starts the node and restarts it after a rollback.
//!
//! ```no_run
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let shutdown_requested = || true;
//! use kanjo_node::{Config, member};
//!
//! let dir = std::path::Path::new("bank-1");
//! let config = Config { listen: "127.0.0.1:8480".parse()?, ..Config::new(dir) };
//! let mut supervisor = member::Supervisor::open(config, member::read(dir)?)?;
//! let node = supervisor.start()?;
//! let node = supervisor.supervise(node, |_restarted| {}, shutdown_requested)?;
//! node.prepare_stop()?;
//! node.stop()?;
//! # Ok(())
//! # }
//! ```

mod directory;
mod discovery;
mod error;
mod fencing;
mod provisioning;
mod rotation;
mod supervisor;

pub use directory::{
    Endpoints, MemberFile, NewMember, SentinelLocation, api_listen_address, is_member,
    listen_address, new, read, store_proofs,
};
pub use discovery::fetch_proofs;
pub use error::MemberError;
pub use kanjo_node_data::persist::operator::{OperatorError, request};
pub use kanjo_replica::recovery::OperatorRequest;
pub use provisioning::{install_genesis, prepare};
pub use rotation::{stage_keys, switch_keys};
pub use supervisor::{Environment, SignerFactory, Supervisor};
