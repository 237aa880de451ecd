//! A stranger's attempt to push other clients' entries out of the access log.

use super::fixture::Fixture;
use super::http::{AttackRequest, RawConnection, get, hammer};
use super::traffic::AttackFn;
use kanjo_cli_kit::connect::admin_client;
use kanjo_cli_kit::error::{CliError, CliResult};
use std::net::SocketAddr;

/// Requests that are sent however short the run is.
const REQUESTS_MIN: usize = 2_000;
/// Bytes by which the log may grow: less than a tenth of what those requests would take.
const GROWTH_BYTES_MAX: u64 = 128 << 10;

/// Starts a node that admits passkeys. The attack floods the route that needs no credential.
pub fn sign_ins(_: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    const SENT: &str = "an anonymous sign-in call";
    let dir = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    if !super::logins::kanjo(dir.path(), &["init", "bank", "--no-passphrase"])? {
        return Err(CliError::new("start", "cannot create a ledger"));
    }
    let node = super::logins::start(dir.path(), &["--passkeys"])?;
    let url = node.api()?.to_owned();
    let address = url.trim_start_matches("http://").parse::<SocketAddr>();
    let address = address.map_err(|error| CliError::new("address", error))?;
    // The mutex lets the attack's thread own the process, which ends when it is dropped.
    let server = (std::sync::Mutex::new(node), dir);
    Ok(Box::new(move |until| {
        let (_, dir) = &server;
        let request = get(&format!("/v1/sign-in?{}", "\\".repeat(290)));
        let mut tally = hammer(&[address], until, &[AttackRequest::new(SENT, request.clone())])?;
        let mut connection = RawConnection::new(address);
        let responses = (0..REQUESTS_MIN).flat_map(|_| connection.send(&request).labels());
        responses.for_each(|response| tally.count(SENT, response));
        let alerts = admin_client(&dir.path().join("bank"))?.alerts()?;
        let is_raised = alerts.iter().any(|it| it.reason == "unverified");
        tally.require(is_raised, "the flood raised no alert");
        let log = std::fs::metadata(dir.path().join("bank/auth/access.log"));
        let bytes = log.map_or(0, |log| log.len());
        tally.require(bytes < GROWTH_BYTES_MAX, format!("the access log grew by {bytes} bytes"));
        Ok(tally)
    }))
}
