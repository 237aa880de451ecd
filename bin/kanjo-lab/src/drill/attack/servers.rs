//! The servers under attack: their memory limit, the gateway, and the check that none has exited.

use super::tally::Tally;
use crate::bench::members::TestCluster;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::process::{Process, gateway_command};
use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

/// The memory of each node and of the gateway, in MiB.
pub const MEMORY_MIB: u64 = 512;
/// Timeout for the gateway to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a command that gives its arguments [`MEMORY_MIB`] of resident memory, which is what a
/// container limits. That needs no privilege, but Linux does not enforce it, so [`check`] does.
pub fn memory_limit() -> Vec<OsString> {
    let script = format!("ulimit -m {} && exec \"$@\"", MEMORY_MIB << 10);
    ["sh", "-c", &script, "sh"].map(OsString::from).to_vec()
}

/// Starts a gateway for the cluster in `dir`, within the same limit as its members.
pub fn start_gateway(members: &mut TestCluster, dir: &Path) -> CliResult<(Process, SocketAddr)> {
    kanjo_cli_operate::cluster::enroll::enroll(dir, "gateway", &[])?;
    let apis = [members.addresses_from(0)];
    let member = members.member(0)?;
    let anywhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let mut command = gateway_command(member.command(&member.binaries.kanjo), &apis, anywhere);
    command.arg("--data").arg(dir.join("gateway"));
    let mut gateway = Process::spawn("the gateway", command, Some(&dir.join("gateway.log")))?;
    gateway.wait_ready(START_TIMEOUT)?;
    let address = gateway.api()?.trim_start_matches("http://").parse::<SocketAddr>();
    Ok((gateway, address.map_err(|error| CliError::new("address", error))?))
}

/// Records each server that has exited or has ever exceeded its memory as a breach.
pub fn check(members: &mut TestCluster, gateway: &mut Process, tally: &mut Tally) -> CliResult {
    let mut peaks = Vec::new();
    let mut check = |process: &mut Process| match (process.exit_status(), peak_mib(process)) {
        (Some(status), _) => {
            tally.breaches.push(format!("{} has exited: {status}", process.name()))
        }
        (None, Some(mib)) if mib <= MEMORY_MIB => peaks.push(format!("{} {mib}", process.name())),
        (None, Some(mib)) => tally.breaches.push(format!("{} took {mib} MiB", process.name())),
        (None, None) => tally.breaches.push(format!("cannot measure {}", process.name())),
    };
    for index in 0..members.dirs().len() {
        members.member(index)?.node.iter_mut().for_each(&mut check);
    }
    check(gateway);
    tally.notes.push(format!("Peak resident memory so far, in MiB: {}.", peaks.join(", ")));
    Ok(())
}

fn peak_mib(process: &Process) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.id())).ok()?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    peak.split_whitespace().next()?.parse().ok().map(|kib: u64| kib >> 10)
}
