//! Runs the human-readable scenario tables in `tests/scenarios/*.txt`. `tests/scenarios/README.md`
//! explains how to write one.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

use crate::language;

use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::protocol;
use language::{NOT_COVERED_BY_SCENARIOS, play, scenarios};
use std::collections::BTreeSet;

#[test]
fn all_scenarios_pass_and_cover_every_result_code() {
    let scenarios = scenarios();
    assert!(scenarios.len() > 20, "scenarios are found");
    let titles: BTreeSet<&str> = scenarios.iter().map(|scenario| scenario.title.as_str()).collect();
    assert_eq!(titles.len(), scenarios.len(), "titles are unique");
    // Run all scenarios, so that a rule change reveals every one that it affects.
    let played: Vec<_> =
        scenarios.iter().map(|scenario| std::panic::catch_unwind(|| play(scenario))).collect();
    let failed = played.iter().filter(|played| played.is_err()).count();
    assert_eq!(failed, 0, "number of failed scenarios; see above");
    println!("{} scenarios", played.len());
    let seen: BTreeSet<String> = played.into_iter().flatten().flatten().collect();
    // Exempt from coverage: 4 billion tokens don't fit in a test, other limits have their own
    // tests, the refusals that follow `BadSignature` come from the node, netting needs proofs that
    // tables cannot express, zones and channels need two ledgers (`testing/zones`), and contracts
    // and bridges have their own module.
    let results = ResultCode::ALL.iter().filter(|code| !NOT_COVERED_BY_SCENARIOS.contains(code));
    let netting = ResultCode::UnknownNetting..ResultCode::QuotaExceeded;
    let zones = ResultCode::ZoneNotAllowed..=ResultCode::ForeignRefusal;
    let pools = ResultCode::BridgeHalted..=ResultCode::BalanceNotProven;
    let channels = ResultCode::NoChannel..=ResultCode::NotShareable;
    let elsewhere = |code| [&zones, &pools, &channels].iter().any(|it| it.contains(code));
    let results = results.filter(|code| !netting.contains(*code) && !elsewhere(*code));
    let of_node = Refusal::Overloaded..Refusal::SignerSuspended;
    let of_zones = Refusal::InvalidZoneMoney..=Refusal::InvalidBridge;
    let own_tests = [
        Refusal::GrowthBudgetExceeded,
        Refusal::InvalidNetting,
        Refusal::EvidenceTooLarge,
        Refusal::HiddenBalance,
        Refusal::TooFewVoters,
        Refusal::InvalidCarry,
        Refusal::LedgerLoading,
        Refusal::CarryOutOfOrder,
        Refusal::InvalidChannel,
    ];
    let in_tables = |code: &&Refusal| !own_tests.contains(*code) && !of_zones.contains(*code);
    let refusals = Refusal::ALL.iter().filter(|code| !of_node.contains(*code)).filter(in_tables);
    let codes = results.map(|code| code.code()).chain(refusals.map(|code| code.code()));
    let missing: Vec<&str> = codes.filter(|code| !seen.contains(*code)).collect();
    assert!(missing.is_empty(), "no scenario covers {missing:?}");
}

/// A scenario that holds under only one version names it, and then runs under that.
#[test]
fn all_scenarios_pass_under_every_earlier_protocol_version() {
    for version in protocol::FIRST..protocol::NEWEST {
        let fails = |scenario: &&language::Scenario| {
            std::panic::catch_unwind(|| {
                let mut state = language::ScenarioState::new();
                state.start_at_protocol(version);
                language::play_on(state, scenario)
            })
            .is_err()
        };
        assert_eq!(scenarios().iter().filter(fails).count(), 0, "version {version}: see above");
    }
}

#[test]
fn all_scenarios_give_the_same_results_through_the_erc20_facade() {
    let fails = |scenario: &&language::Scenario| {
        std::panic::catch_unwind(|| {
            let mut state = language::ScenarioState::new();
            state.genesis.rules.contracts = Some(kanjo_types::contract::ContractRules::open(1));
            state.pays_by_facade = true;
            language::play_on(state, scenario)
        })
        .is_err()
    };
    assert!(scenarios().iter().any(|it| it.pays()));
    assert_eq!(scenarios().iter().filter(|it| it.pays()).filter(fails).count(), 0, "see above");
}
