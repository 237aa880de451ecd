//! The checker's verdict, in the terms of the drill's report.

use crate::drill::common::ms;
use kanjo_chaos::checker::{Kind, NodeAudit};
use kanjo_types::Header;
use serde::Serialize;
use std::time::{SystemTime, UNIX_EPOCH};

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

impl SurvivorAudit {
    /// Summarises the checks on a running node. The caller sets `verified` once it has stopped.
    pub fn of(node: &NodeAudit) -> Self {
        Self {
            name: node.name.clone(),
            wrong_balances: node.count(Kind::Balance),
            supply_exact: node.count(Kind::Sum) == 0,
            wrong_proofs: node.count(Kind::Proof),
            verified: false,
        }
    }
}

/// Returns whether the report shows violations of this kind. Any other is an error of the drill.
pub fn is_reported(kind: Kind) -> bool {
    match kind {
        Kind::Lost(_) | Kind::Mismatch(_) | Kind::Duplicated(_) => true,
        Kind::Balance | Kind::Sum | Kind::Proof => true,
        Kind::RefusedButRecorded(_) | Kind::History | Kind::Divergence => false,
    }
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
