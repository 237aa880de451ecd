//! Test support shared by several crates: the workspace's binaries, free ports, copies of
//! directories, libfaketime, a PostgreSQL server, a TPM simulator and a stand-in HTTP service.
//!
//! # Invariants
//! - Everything listens on loopback and ends with the test.
#![forbid(unsafe_code)]

pub mod binaries;
pub mod faketime;
mod files;
pub mod http;
pub mod netns;
pub mod postgres;
pub mod softhsm;
mod swtpm;

pub use files::{copy_dir, damage_files};
pub use swtpm::Swtpm;

use std::net::{Ipv4Addr, TcpListener};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Returns a free loopback port below the kernel's ephemeral range. An ephemeral port could be
/// taken by an outgoing connection before the caller binds it.
///
/// No other test gets the same port while this process runs, even while nothing listens on it.
#[must_use]
#[expect(clippy::expect_used, reason = "a test cannot continue without a port")]
pub fn free_port() -> u16 {
    let reserve = |port: u16| {
        // An abstract socket is a lock that the kernel releases when the process ends.
        let name = SocketAddr::from_abstract_name(format!("kanjo-test-port-{port}")).ok()?;
        std::mem::forget(UnixDatagram::bind_addr(&name).ok()?);
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok().map(|_| port)
    };
    // `kanjo cluster dev` picks ports below this range. The offset avoids recently used ones.
    let ports = 30_000..32_768;
    let offset = std::process::id() as usize % ports.len();
    ports.clone().skip(offset).chain(ports).find_map(reserve).expect("a free port")
}
