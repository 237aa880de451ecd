//! Deterministic simulation of two zones. A seed replays a run exactly; `KANJO_ZONE_SEED` runs one.
//!
//! ```text
//!  users.rs ─▶ financial zone ◀── network.rs: the planner's messages, ──▶ business zone ◀ users.rs
//!                    │            dropped, repeated, reordered, forged          │
//!                    └───────▶ checker.rs: five invariants after each step ◀────┘
//! ```
//! The financial zone's two tokens are those of two banks, between which `banks.rs` pays. Ledgers,
//! certificates, proofs and the planner are the production code. A violation starts with the number
//! that its invariant has in `docs/guides/zones.md`.

mod banks;
mod checker;
mod corruption;
mod network;
mod users;
mod world;

use std::collections::BTreeMap;
use std::ops::Range;
use world::{Bug, simulate};

/// The situations that must occur in the few seeds of the default tier.
const COMMON: &[&str] = &[
    "dropped",
    "repeated",
    "reordered",
    "syncs swapped",
    "forged row",
    "forged absence",
    "forged time",
    "forged quorum",
    "forged voters",
    "epoch",
    "voter removed",
    "slot reused",
    "failed: zone_busy",
    "delivered",
    "delivered with goods",
    "returned: packet_timed_out",
    "returned: insufficient_funds",
    "recall raced an order",
    "just in time",
    "just too late",
    "too late",
    "client frozen",
    "client revived",
    "keys followed",
    "lie of a business zone",
    "lie of a financial zone",
    "between banks: payment",
    "between banks: order",
    "between banks: refund",
    "between banks: reversal",
    "settled at once",
    "settled in a round",
    "zone wallet: refund",
    "unbound",
    "bound again",
];

/// The further situations that must occur in thousands of seeds.
const RARE: &[&str] = &[
    "forged by retired keys",
    "returned: wallet_unavailable",
    "returned: payment_limit",
    "returned: day_limit",
    "returned: fee_too_high",
    "returned: claim_open",
    "returned: keys_changed",
    "returned: user_suspended",
    "returned: zone_not_allowed",
    "returned: interbank_limit",
    "returned: settlement_failed",
    "returned: not_bound",
    "returned: payee_not_bound",
    "recall from a frozen zone",
    "shortfall",
    "reopened",
    "suspension followed",
    "sync timed out",
    "zone wallet: reversal",
    "zone wallet: claim",
    "zone wallet: interest",
    "answer: invalid_packet",
    "answer: mirror_differs",
    "answer: supply_overflow",
    "answer: zone_wallet",
];

/// Runs the seeds on all cores, and asserts that each of `situations` occurred.
fn run_seeds(seeds: Range<u64>, situations: &[&str]) {
    if let Ok(seed) = std::env::var("KANJO_ZONE_SEED") {
        return println!("{:#?}", simulate(seed.parse().unwrap(), None).unwrap());
    }
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let mut counts = BTreeMap::<String, u64>::new();
    std::thread::scope(|scope| {
        let run = |first| {
            let seeds = seeds.clone().skip(first).step_by(threads);
            scope.spawn(move || seeds.map(|seed| simulate(seed, None).unwrap()).collect::<Vec<_>>())
        };
        for worker in (0..threads).map(run).collect::<Vec<_>>() {
            for (situation, count) in
                worker.join().unwrap().into_iter().flat_map(|it| it.coverage.0)
            {
                *counts.entry(situation).or_default() += count;
            }
        }
    });
    println!("{counts:#?}");
    let missing: Vec<_> = situations.iter().filter(|it| !counts.contains_key(**it)).collect();
    assert!(missing.is_empty(), "never occurred: {missing:?}");
}

#[test]
fn invariants_hold_for_some_seeds() {
    run_seeds(0..8, COMMON);
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn invariants_hold_for_thousands_of_seeds() {
    let seeds = std::env::var("KANJO_ZONE_SEEDS").map_or(2_000, |seeds| seeds.parse().unwrap());
    run_seeds(0..seeds, &[COMMON, RARE].concat());
}

#[test]
fn a_seed_replays_exactly() {
    assert_eq!(simulate(1, None), simulate(1, None));
}

#[test]
fn each_invariant_catches_a_planted_bug() {
    for (bug, wanted) in [
        (Bug::PayFeeTwice, "1: "),
        (Bug::ForgetObligation, "1: the tokens of bank"),
        (Bug::ForgiveDebt, "1: the reserves of bank"),
        (Bug::IgnoreUnbinding, "5: an order used an unbound wallet"),
        (Bug::ForgetReceipt, "2: "),
        (Bug::LateReceive, "3: order"),
        (Bug::HideRefusal, "3: order"),
        (Bug::ForgetRecall, "4: "),
        (Bug::SpendFromHome, "5: "),
    ] {
        let violations = (0..6).filter_map(|seed| simulate(seed, Some(bug)).err());
        let mut violations = violations.inspect(|violation| println!("{bug:?}: {violation}"));
        assert!(violations.any(|it| it.starts_with(wanted)), "{bug:?} was not caught");
    }
}
