//! Stolen vote keys: what f of 3f + 1 liars cannot do under byzantine finality, and that the same
//! attacks succeed with more liars or under majority finality.

use kanjo_sim::collusion::Attack::{self, SecondHistory, WrongResult};
use kanjo_sim::collusion::{Collusion, Outcome};
use kanjo_types::quorum::FinalityMode::{self, Byzantine, Majority};

/// Number of seeds in which an attack must be carried out, and the seeds tried to get there.
const ATTACKS: usize = 2;
const SEEDS: u64 = 12;

/// Returns the outcomes of the runs in which the attack was carried out, or did harm.
fn attacks(
    finality: FinalityMode,
    liars: u16,
    executors: u16,
    attack: Attack,
) -> impl Iterator<Item = Outcome> {
    let scenario = Collusion { finality, executors, liars, attack };
    let outcomes = (0..SEEDS).map(move |seed| scenario.simulate(seed));
    outcomes.filter(|outcome| *outcome != Outcome::default())
}

#[test]
fn f_liars_of_3f_plus_1_certify_neither_a_second_history_nor_a_wrong_result() {
    // `cargo xtask e2e sim` adds the larger cluster.
    let is_full = std::env::var_os("KANJO_SIM_SEEDS").is_some();
    for (liars, executors) in [(1, 4)].into_iter().chain(is_full.then_some((2, 7))) {
        for attack in [SecondHistory, WrongResult] {
            let outcomes: Vec<Outcome> =
                attacks(Byzantine, liars, executors, attack).take(ATTACKS).collect();
            assert_eq!(
                outcomes.len(),
                ATTACKS,
                "{liars} of {executors} never carried out {attack:?}"
            );
            for outcome in outcomes {
                let harm = (outcome.second_histories, outcome.wrong_results);
                assert_eq!(harm, (0, 0), "{liars} of {executors}, {attack:?}");
            }
        }
    }
}

#[test]
fn a_second_history_takes_f_plus_1_liars_or_majority_finality() {
    for (finality, liars, executors) in [(Byzantine, 2, 4), (Byzantine, 3, 7), (Majority, 2, 7)] {
        let mut outcomes = attacks(finality, liars, executors, SecondHistory);
        assert!(
            outcomes.any(|outcome| outcome.second_histories > 0),
            "{finality:?}, {liars} of {executors}"
        );
    }
}

#[test]
fn a_wrong_result_takes_a_whole_quorum_of_liars() {
    let wrong_results = |finality, liars, executors| {
        attacks(finality, liars, executors, WrongResult).next().expect("an attack").wrong_results
    };
    assert!(wrong_results(Majority, 4, 7) > 0);
    assert_eq!(wrong_results(Byzantine, 4, 7), 0);
    assert!(wrong_results(Byzantine, 5, 7) > 0);
}
