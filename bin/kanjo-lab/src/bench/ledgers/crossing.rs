//! Joins the ledgers of a benchmark, so that their customers can pay each other.

use super::ledger::Ledger;
use crate::bench::members::wait_until;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::process::{Process, server_command};
use kanjo_client::keys::{KeyFile, KeyStore, Protection};
use kanjo_relay::link::{Member, Share, Step, next_step};
use kanjo_types::crossing::DAILY_LIMIT_MAX;
use kanjo_types::signature::KeyKind;
use kanjo_types::zone::client::ClientTrust;
use kanjo_types::{Access, Membership, Operation, UserId};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const RELAYER: &str = "relayer";
const TIMEOUT: Duration = Duration::from_secs(120);

/// Gives all ledgers the dollars of the first, and starts a relayer for each pair of them.
pub fn join(ledgers: &[Ledger], dir: &Path) -> CliResult<Vec<Process>> {
    let Some(home) = ledgers.first() else { return Ok(Vec::new()) };
    let member = |(number, it): (usize, &Ledger)| {
        let (name, founders) = (format!("ledger-{number}"), Membership::from_genesis(&it.genesis));
        Member {
            name,
            chain: it.genesis.chain_id(),
            trust: ClientTrust::new(&founders, 0),
            client: it.leader.clone(),
        }
    };
    let members = Vec::from_iter(ledgers.iter().enumerate().map(member));
    let dollars = home.leader.token(home.orders().token())?;
    let (token, symbol, name, decimals) =
        (dollars.id, dollars.symbol, dollars.name, dollars.decimals);
    let shares = [Share { token, symbol, name, decimals, daily_limit: DAILY_LIMIT_MAX }];
    while let Some(Step { ledger, operation, .. }) = next_step(&members, &shares)? {
        ledgers.get(ledger).map_or(Ok(()), |it| it.orders().submit(&it.leader, vec![operation]))?;
    }

    let key = KeyFile::generate(RELAYER, KeyKind::Ed25519, Protection::Plain)?;
    KeyStore::new(dir.join("keys")).save(&key)?;
    let access = Access::Single(key.public());
    let user = |it: &Ledger| UserId::derive(it.genesis.chain_id(), &access, 0).to_string();
    let mut relayers = Vec::new();
    for (number, one) in ledgers.iter().enumerate() {
        one.orders().submit(
            &one.leader,
            vec![Operation::CreateUser { access: access.clone(), number: 0 }],
        )?;
        for (earlier, other) in ledgers.iter().enumerate().take(number) {
            let mut command = server_command(Command::new(Binary::Services.path()?), "relay");
            command.arg("--home").arg(dir).args(["--json", "--key", RELAYER]);
            command.args(["--node", one.leader.url(), "--as", &user(one)]);
            command.args(["--peer", other.leader.url(), "--peer-as", &user(other)]);
            let mut relayer = Process::spawn(RELAYER, command, Some(&dir.join("relayers.log")))?;
            relayer.wait_ready(TIMEOUT)?;
            // Each ledger pays for about as many relayers as any other.
            if (number + earlier) % 2 == 0 { one } else { other }.charge(&relayer)?;
            relayers.push(relayer);
        }
    }
    await_arrivals(ledgers).map(|()| relayers)
}

/// Waits until nothing is in transit.
pub fn await_arrivals(ledgers: &[Ledger]) -> CliResult {
    let has_arrived = || ledgers.iter().all(|it| it.in_transit().is_ok_and(|count| count == 0));
    wait_until(TIMEOUT, has_arrived)
        .then_some(())
        .ok_or_else(|| CliError::new("bench", "payments stay in transit"))
}
