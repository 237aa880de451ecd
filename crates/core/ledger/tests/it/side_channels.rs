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

#[test]
fn a_capture_that_cannot_succeed_does_not_probe_what_the_payer_has_beyond_the_hold() {
    for balance in [59, 60] {
        let mut state = ScenarioState::new();
        state.line(&format!(
            "start: bank operates, bank issues JPY, spy holds nothing, victim holds {balance} JPY"
        ));
        state.line("| 0 | victim | reserves 50 JPY for spy until 60 tolerating 20 as h | ok |");
        state.line("| 0 | spy | posts 60 of h; requires time from 999 | excess_declined in 1 |");
    }
}

#[test]
fn a_restricted_dry_run_does_not_depend_on_the_wallet_of_another_user() {
    let restrictions = [
        ("bank", "requires time from 0"),
        ("bank", "issues 45 JPY to victim"),
        ("victim", "splits all JPY into rest to victim/1"),
        ("bank", "freezes wallet victim in JPY both"),
        ("bank", "freezes user victim in JPY both"),
        ("bank", "sets victim in JPY"),
        ("bank", "sets victim in JPY approved class 1"),
        ("bank", "sets victim in JPY approved floor 50"),
        ("bank", "suspends victim"),
        ("victim", "closes victim/1"),
    ];
    let probes = [
        ("spy", "pays 30 JPY to victim"),
        ("spy", "pays 30 JPY to victim/1"),
        ("spy", "splits 30 JPY into 1/2 to victim & rest to victim/1"),
        ("spy", "reserves 30 JPY for victim until 60"),
        ("spy", "pays request q with 30 JPY to victim"),
        ("spy", "increases mine by 5 JPY; extends mine until 90; posts mine"),
        ("spy", "posts 30 of theirs"),
        ("spy", "refunds 5 JPY of paid to victim"),
        ("bank", "issues 30 JPY to victim"),
        // Only a balance above 60 would overflow.
        ("bank", "issues 340282366920938463463374607431768211385 JPY to victim"),
    ];
    let answers = |(who, does): (&str, &str), is_restricted| {
        let mut state = ScenarioState::new();
        state.line("policy: p = freezable, allow-list, floors, classes 110/-/- 1/1/1");
        state.line(
            "start: bank operates, bank issues JPY under p, bank holds 1 JPY, spy holds 70 JPY, \
            victim holds 65 JPY, victim/1 holds nothing",
        );
        state.line("| 0 | bank | sets victim/1 in JPY approved | ok |");
        state.line("| 0 | bank | sets victim in JPY approved; sets spy in JPY approved | ok |");
        state.line("| 0 | victim | pays 5 JPY to spy as paid | ok |");
        state
            .line("| 0 | victim | reserves 10 JPY for spy until 60 tolerating 20 as theirs | ok |");
        state.line("| 0 | victim | requests 30 JPY until 60 as q | ok |");
        state.line("| 0 | spy | reserves 25 JPY for victim until 60 by spy as mine | ok |");
        state.line(&format!("| 0 | {who} | {does} | ok |"));
        let summary = |(who, does)| {
            let outcome = state.dry_run(who, does, is_restricted).unwrap();
            let movements = outcome.movements.iter().map(|it| (it.posting.amount, it.fee));
            (outcome.failure, outcome.has_skipped_rules, movements.collect::<Vec<_>>())
        };
        probes.map(summary)
    };
    let [restricted, unrestricted] = [true, false].map(|it| answers(restrictions[0], it));
    for restriction in &restrictions[1..] {
        assert_eq!(answers(*restriction, true), restricted, "{restriction:?}");
        assert_ne!(answers(*restriction, false), unrestricted, "{restriction:?} matters");
    }
}

#[test]
fn a_transaction_that_cannot_succeed_does_not_tell_who_is_frozen() {
    let probes = [
        "pays 5 JPY to suspect",
        "splits 5 JPY into 1 to suspect & rest to accomplice",
        "reserves 5 JPY for suspect until 60",
        "extends mine until 90",
        "posts mine",
        "posts theirs",
        "refunds 1 JPY of paid to suspect",
    ];
    for is_frozen in [false, true] {
        let mut state = ScenarioState::new();
        state.line("policy: p = freezable");
        state.line("policy: q = classes 1/-/-");
        state.line(
            "start: bank operates, bank issues JPY under p, bank issues USD under q, \
            spy holds 90 JPY, spy holds 1 USD, accomplice holds 1 USD, suspect holds 90 JPY, \
            accomplice/1 holds nothing",
        );
        state.line("| 0 | accomplice | closes accomplice/1 | ok |");
        state.line("| 0 | suspect | pays 5 JPY to spy as paid | ok |");
        state.line("| 0 | suspect | reserves 5 JPY for spy until 60 as theirs | ok |");
        state.line("| 0 | spy | reserves 5 JPY for suspect until 60 by spy as mine | ok |");
        if is_frozen {
            state.line("| 0 | bank | freezes user suspect in JPY | ok |");
        }
        state.line("| 0 | spy | pays 999 JPY to suspect | insufficient_funds |");
        for probe in probes {
            for (ending, result) in [
                ("requires time from 999", "too_early in 2"),
                ("pays 1 JPY to accomplice/1", "wallet_unavailable in 1"),
                ("pays 1 USD to accomplice", "wallet_unavailable in 1"),
            ] {
                state.line(&format!("| 0 | spy | {probe}; {ending} | {result} |"));
            }
            if is_frozen {
                state.line(&format!("| 0 | spy | {probe} | wallet_unavailable |"));
            }
        }
    }
}
