//! A result code must not show what its sender may not read.

use crate::language::ScenarioState;

/// Asserts that a transaction of the spy has this result, whether or not its payment of 30 fits
/// under the victim's balance limit.
fn assert_reveals_nothing(preparation: &str, does: &str, result: &str) {
    for balance in [70, 71] {
        let mut state = ScenarioState::new();
        state.line("policy: p = classes 100/-/-");
        state.line(&format!(
            "start: bank operates, bank issues JPY under p, spy holds 90 JPY, spy/1 holds 100 JPY, \
            accomplice holds 100 JPY, victim holds {balance} JPY"
        ));
        state.line(&format!("| 0 | spy | {preparation} | ok |"));
        state.line(&format!("| 0 | spy | {does} | {result} |"));
    }
}

#[test]
fn a_transaction_that_cannot_succeed_does_not_probe_a_balance() {
    let hold = "reserves 30 JPY for victim until 60 by spy as h";
    for probe in ["pays 30 JPY to victim", "posts h"] {
        for (ending, result) in [
            ("requires time from 999", "too_early in 2"),
            ("pays 999 JPY to accomplice", "insufficient_funds in 2"),
            ("pays 1 JPY to spy/1", "balance_limit in 2"),
            ("pays 1 JPY to accomplice", "balance_limit in 1"),
        ] {
            assert_reveals_nothing(hold, &format!("{probe}; {ending}"), result);
        }
    }
}

#[test]
fn a_transaction_that_cannot_succeed_does_not_probe_what_another_user_can_pay() {
    let debts = [
        ("proposes to spy until 60: 50 JPY victim > spy as b", "agrees to b"),
        ("schedules 50 JPY to spy at 1 or waits as s", "nets s in JPY"),
    ];
    // With the spy's payment of 30, the victim can pay from a balance of 20.
    for ((debt, collection), balance) in debts.into_iter().flat_map(|it| [(it, 19), (it, 20)]) {
        let mut state = ScenarioState::new();
        state.line(&format!(
            "start: bank operates, bank issues JPY, spy holds 90 JPY, victim holds {balance} JPY"
        ));
        state.line(&format!("| 0 | victim | {debt} | ok |"));
        let probe = format!("pays 30 JPY to victim; {collection}; requires time from 999");
        state.line(&format!("| 2 | spy | {probe} | reason_withheld in 2 |"));
    }
}
