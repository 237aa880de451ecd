//! The control protocol between the supervisor and the SQL process (`kanjo-sql worker`).
//!
//! The process inherits its listening socket as standard output, and one end of a socket pair as
//! standard input. On that pair, the supervisor writes a [`WorkerConfig`] and the process responds
//! with a [`WorkerStatus`] and perhaps later a [`Halt`], each as one line of JSON. The process
//! exits when the pair is closed, which the kernel does however the supervisor ends.
//!
//! # Invariants
//! - Custodial keys and API keys travel only over the socket pair: never in arguments, the
//!   environment or files.

use crate::error::CliError;
use clap::Args;
use kanjo_client::{ApiKey, ClientAuth};
use kanjo_custody::KeySource;
use kanjo_types::{ChainId, UserId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use zeroize::Zeroizing;

/// Maximum size of a message, in bytes. It is enough for about 50,000 roles.
const MESSAGE_BYTES_MAX: u64 = 16 << 20;

/// Everything that the SQL process needs to start.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkerConfig {
    /// URL of the node to follow.
    pub node: String,
    /// The credential for that node, which needs the scopes `replicate` and `submit`.
    pub auth: ClientAuth,
    /// The chain id that the node must have.
    pub chain: ChainId,
    /// Directory of the login roles and the audit log.
    pub access: PathBuf,
    /// Directory of the copy of the rows.
    pub rows: PathBuf,
    /// Whether login roles existed when the listen address was checked. If they are gone after a
    /// restart, the process must not serve without passwords.
    pub requires_passwords: bool,
    /// The only login that is accepted, if the ledger is closed and there are no login roles.
    pub login: Option<crate::secrets::SqlLogin>,
    /// Whether logins may write.
    pub accepts_writes: bool,
    /// Paths of the TLS certificate chain and of its private key.
    pub tls: Option<(PathBuf, PathBuf)>,
    /// The roles that act as ledger users. Of two with the same name, the later one applies.
    pub roles: Vec<WorkerRole>,
    /// The limits that the operator has set.
    pub limits: LimitArgs,
    /// The reason why an earlier process has given up. If it is set, the process loads no rows, and
    /// refuses every client with it.
    pub halt: Option<Halt>,
}

/// A SQL role that acts as a ledger user.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkerRole {
    /// The role's name.
    pub name: String,
    /// The ledger user; by default the one that was registered with the key.
    pub user: Option<UserId>,
    /// The custodial key. A role without one is read-only. Only the SQL process opens it, so no
    /// PKCS#11 module is loaded into a node.
    pub key: Option<KeySource>,
}

/// The SQL process's response to its configuration. It precedes loading the rows, so that a node
/// never waits for that.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkerStatus {
    /// The configuration is valid.
    Started {
        /// The loopback address to which the node relays planning requests.
        planner: SocketAddr,
        /// The secret that those requests must carry.
        secret: ApiKey,
    },
    /// The process cannot start, and exits.
    Failed(CliError),
}

/// The reason why a SQL process exits if a restart cannot help: the ledger has activated a protocol
/// version that this build lacks. The supervisor reads it once the process has exited.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Halt(pub String);

/// Writes one message.
///
/// # Errors
/// Fails if the peer has exited or does not read in time.
pub fn send(mut socket: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    let mut line = Zeroizing::new(serde_json::to_vec(message)?);
    line.push(b'\n');
    socket.write_all(&line)
}

/// Reads one message.
///
/// # Errors
/// Fails if the peer has exited, does not write in time, or is from another version.
pub fn receive<T: DeserializeOwned>(socket: &mut BufReader<UnixStream>) -> io::Result<T> {
    let mut line = Zeroizing::new(Vec::new());
    if socket.take(MESSAGE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_slice(&line)?)
}

/// Default memory limit of the SQL process, in MiB.
const MEMORY_MIB_DEFAULT: u32 = 4_096;

/// The limits of the SQL server that an operator can set. Those left out have their defaults.
#[derive(Debug, Default, Clone, PartialEq, Eq, Args, Serialize, Deserialize)]
#[group(id = "sql_limits")]
pub struct LimitArgs {
    /// Memory limit of the SQL server, for its statements and its cache of rows. The rows are on
    /// disk, so a larger ledger needs no more. At least 64 [default: 4096].
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(64..))]
    sql_memory_mib: Option<u32>,
    /// Memory limit for the statements of one SQL session. At most half of --sql-memory-mib
    /// applies [default: 256].
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..))]
    pub sql_session_memory_mib: Option<u32>,
    /// Disk limit for the temporary files of large sorts, which are in the data directory. One
    /// session may have half of it. With 0, sorts must fit in memory [default: 4096].
    #[arg(long, value_name = "MIB")]
    pub sql_temp_mib: Option<u32>,
    /// Maximum number of SQL sessions. With passwords, one role may have half of them
    /// [default: 1000].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub sql_connections: Option<u32>,
    /// Time limit of a SQL statement. A session can only lower it [default: 60].
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    pub sql_statement_timeout: Option<u32>,
    /// Time for which a SQL transaction may be idle. A session can only lower it [default: 300].
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    pub sql_idle_transaction_timeout: Option<u32>,
}

impl LimitArgs {
    /// Returns the memory limit of the SQL process, in MiB.
    #[must_use]
    pub fn memory_mib(&self) -> u32 {
        self.sql_memory_mib.unwrap_or(MEMORY_MIB_DEFAULT)
    }
}
