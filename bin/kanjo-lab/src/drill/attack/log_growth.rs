//! An attack by a registered user who tries to fill the disks with transactions that do nothing.

use super::fixture::{Fixture, LEFT_WALLET, RIGHT_WALLET, TOKEN};
use super::quotas::Attacker;
use super::tally::{StopSignal, Tally};
use kanjo_cli_kit::error::CliResult;
use kanjo_types::money::Condition;
use kanjo_types::quota::{QUOTA_MAX, Resource};
use kanjo_types::transaction::{OPERATIONS_MAX, Refund, TRANSACTION_BYTES_MAX};
use kanjo_types::{Amount, Operation, PaymentId, TransactionId};
use std::time::{Duration, Instant};

/// The attacker's log budget for an hour, in bytes.
const BUDGET_BYTES: u64 = 1 << 20;
/// The size of a refund's evidence that any user may send, in bytes.
const JUNK_BYTES: usize = 256 << 10;
/// Requests that are sent even if the attack is stopped at once. They exceed the budget.
const ROUNDS_MIN: usize = 5;
/// Pause between two requests.
const INTERVAL: Duration = Duration::from_millis(100);

fn refund(scene: &Fixture, evidence_bytes: usize) -> Vec<Operation> {
    vec![Operation::Refund(Refund {
        payment: PaymentId { transaction: TransactionId::default(), posting: 0 },
        token: TOKEN,
        from: scene.attacker.wallet(LEFT_WALLET),
        to: scene.attacker.wallet(RIGHT_WALLET),
        amount: Amount(1),
        reference: String::new(),
        evidence: vec![0xff; evidence_bytes],
    })]
}

/// Sends failing refunds and transactions of true conditions, and checks how much was recorded.
pub fn run(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let (mut attacker, user) = (Attacker::new(scene)?, scene.attacker.user);
    let set_budget = |limit| {
        let (resource, limit) = (Resource::LogBytes, Some(limit));
        scene.execute_as_operator(vec![Operation::SetQuota { user, resource, limit }])
    };
    set_budget(BUDGET_BYTES)?;
    let oversized = scene.by_attacker(refund(scene, TRANSACTION_BYTES_MAX));
    attacker.send_forbidden("a refund with more than 2 MiB of evidence", &[oversized]);
    let condition = Operation::Require { condition: Condition::NotBefore { time_ms: 0 } };
    let (start, mut rounds, mut recorded_bytes) = (Instant::now(), 0, 0);
    while rounds < ROUNDS_MIN || !until.is_stopped() {
        for (sent, operations) in [
            ("a refund with junk as evidence", refund(scene, JUNK_BYTES)),
            ("8,190 true conditions", vec![condition.clone(); OPERATIONS_MAX]),
        ] {
            let transaction = scene.by_attacker(operations);
            attacker.send(sent, std::slice::from_ref(&transaction));
            if scene.client.transaction(transaction.body.id()).is_ok() {
                recorded_bytes += kanjo_types::codec::length(&transaction) as u64;
            }
        }
        rounds += 1;
        std::thread::sleep(INTERVAL);
    }
    let allowed = BUDGET_BYTES + BUDGET_BYTES * (start.elapsed().as_secs() + 1) / 3_600;
    attacker
        .tally
        .require(recorded_bytes <= allowed, format!("{recorded_bytes} bytes were recorded"));
    set_budget(QUOTA_MAX)?;
    Ok(attacker.tally)
}
