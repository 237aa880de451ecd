//! The checks after the load has drained: acknowledgements, balances, supply and proofs.

use super::TIMEOUT;
use crate::bench::apps::payments::RandomPayments;
use crate::drill::common::{check_interrupt, ms, wait};
use crate::drill::responses::{Findings, Payment};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_client::Client;
use kanjo_proof::ProofFile;
use kanjo_types::{Genesis, Header};
use serde::Serialize;
use std::time::{SystemTime, UNIX_EPOCH};

/// The number of payments that each survivor must prove.
const PROOFS: usize = 200;

/// The results of the checks on one node.
#[derive(Serialize)]
pub struct SurvivorAudit {
    pub name: String,
    /// The number of wallets whose balance differs from what the payments must leave.
    pub wrong_balances: usize,
    /// Whether the token's supply and its trial balance equal the amount that was issued.
    pub supply_exact: bool,
    /// The number of sampled payments, of all ages, whose proofs do not hold from the genesis.
    pub wrong_proofs: usize,
    /// Whether `kanjo verify` passed.
    pub verified: bool,
}

/// Waits until the block at `height` is final on all `nodes`.
pub fn wait_for_height(shutdown: &ShutdownSignal, nodes: &[Client], height: u64) -> CliResult {
    let has_block = |node: &Client| node.status().is_ok_and(|status| status.height >= height);
    wait(shutdown, "all nodes have caught up", TIMEOUT, || {
        Ok(nodes.iter().all(has_block).then_some(()))
    })
}

/// Compares the acknowledgements with the blocks, and returns all headers. It reads the first node,
/// and fails if another node's chain differs.
pub fn check_blocks(
    shutdown: &ShutdownSignal,
    nodes: &[Client],
    payments: &[Payment],
) -> CliResult<(Vec<Header>, Findings)> {
    let founder = nodes.first().ok_or_else(|| CliError::new("drill", "no node has survived"))?;
    let last = nodes.iter().try_fold(0, |last, it| it.status().map(|it| it.height.max(last)))?;
    wait_for_height(shutdown, nodes, last)?;
    let (mut headers, mut ledger, mut findings) = (Vec::new(), Vec::new(), Findings::default());
    for height in 1..=last {
        check_interrupt(shutdown)?;
        let block = founder.block(height)?;
        ledger.extend(block.transactions.into_iter().map(|id| (id, height)));
        headers.push(block.header);
    }
    for node in nodes {
        if Some(&node.block(last)?.header) != headers.last() {
            return Err(CliError::new("fork", format!("the survivors differ at block {last}")));
        }
    }
    findings.check(payments, &ledger);
    Ok((headers, findings))
}

/// Checks a running node. The caller sets `verified` once the node has stopped.
pub fn check_survivor(
    shutdown: &ShutdownSignal,
    node: &Client,
    genesis: &Genesis,
    accounts: &RandomPayments,
    payments: &[Payment],
) -> CliResult<SurvivorAudit> {
    let mut wrong_balances = 0;
    for (wallet, expected) in accounts.balances() {
        check_interrupt(shutdown)?;
        let balances = node.wallet(wallet)?.balances;
        wrong_balances += usize::from(balances.iter().map(|it| it.balance.0).ne([expected]));
    }
    let mut wrong_proofs = 0;
    for payment in payments.iter().step_by(payments.len() / PROOFS + 1) {
        let file = ProofFile::from_json(&node.proof_of_transaction(payment.id)?);
        wrong_proofs += usize::from(!file.is_ok_and(|file| file.check(genesis).is_ok()));
    }
    Ok(SurvivorAudit {
        name: node.cluster()?.name,
        wrong_balances,
        supply_exact: accounts.is_supply_exact(node)?,
        wrong_proofs,
        verified: false,
    })
}

/// Returns the number of sub-chains at the end of each of the `seconds` after `start`.
pub fn sub_chains_by_second(headers: &[Header], start: SystemTime, seconds: usize) -> Vec<u64> {
    let start_ms = ms(start.duration_since(UNIX_EPOCH).unwrap_or_default());
    let count = |second: u64| {
        let newest = headers.iter().rfind(|it| it.time_ms < start_ms + 1_000 * second);
        newest.map_or(1, |it| it.sub_blocks.len().max(1) as u64)
    };
    (1..).take(seconds).map(count).collect()
}
