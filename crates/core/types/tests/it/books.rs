//! Interest and the digest of a trial balance, against values that were worked out elsewhere.

use kanjo_types::books::ClosingBalances;
use kanjo_types::interest::{DayCount, InterestPeriod, InterestTerms, Rounding};
use kanjo_types::{Amount, Date, SignedAmount, TokenId};
use std::collections::BTreeMap;

fn date(text: &str) -> Date {
    text.parse().unwrap()
}

#[test]
fn interest_is_the_exact_fraction_rounded_once() {
    let lines = include_str!("interest.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let lines: Vec<Vec<&str>> = lines.map(|line| line.split(' ').collect()).collect();
    assert_eq!(lines.len(), 15 * 5);
    for [case, results @ ..] in lines.as_chunks::<5>().0 {
        let [first, last, rate, opening, ref changes @ ..] = case[..] else { panic!("{case:?}") };
        let period = InterestPeriod { first: date(first), last: date(last) };
        let changes = changes.chunks(2).map(|it| (date(it[0]), it[1].parse().unwrap())).collect();
        for expected in results {
            let day_count = serde_json::from_value(expected[0].into()).unwrap();
            let roundings = [Rounding::Down, Rounding::HalfUp, Rounding::HalfEven, Rounding::Up];
            let found = roundings.map(|rounding| {
                let rate_ppm = rate.parse().unwrap();
                let terms = InterestTerms { period, rate_ppm, day_count, rounding };
                assert_eq!(terms.check(), Ok(()));
                let interest = terms.interest(opening.parse().unwrap(), &changes);
                interest.map_or("-".to_owned(), |it| it.to_string())
            });
            assert_eq!(found[..], expected[1..], "{case:?} under {day_count}");
        }
    }
}

/// The cases of ACT/ACT are those of ISDA's memorandum "EMU and market conventions": 10,000.00 at
/// 10%. At that rate, a balance of 3,600 earns the number of days that 30E/360 counts.
#[test]
fn interest_matches_the_examples_of_isda() {
    use DayCount::{ActAct, ThirtyE360};
    for (day_count, balance, start, end, expected) in [
        (ActAct, 1_000_000, "2003-11-01", "2004-05-01", 49_772),
        (ActAct, 1_000_000, "1999-02-01", "1999-07-01", 41_096),
        (ActAct, 1_000_000, "2002-08-15", "2003-07-15", 91_507),
        (ActAct, 1_000_000, "1999-07-30", "2000-01-30", 50_389),
        (ActAct, 1_000_000, "2000-01-30", "2000-06-30", 41_530),
        (ThirtyE360, 3_600, "2006-08-31", "2007-02-28", 178),
        (ThirtyE360, 3_600, "2007-02-28", "2007-08-31", 182),
        (ThirtyE360, 3_600, "2007-08-31", "2008-02-29", 179),
        (ThirtyE360, 3_600, "2008-02-29", "2008-08-31", 181),
    ] {
        // ISDA's periods exclude their end.
        let period = InterestPeriod { first: date(start), last: date(end).plus_days(-1).unwrap() };
        let terms =
            InterestTerms { period, rate_ppm: 100_000, day_count, rounding: Rounding::HalfUp };
        let interest = terms.interest(SignedAmount::from(Amount(balance)), &BTreeMap::new());
        assert_eq!(interest, Some(Amount(expected)), "{period} under {day_count}");
    }
}

#[test]
fn the_digest_of_a_trial_balance_is_that_of_the_specification() {
    let mut balances = ClosingBalances::default();
    for (line, debit, credit) in [
        (("reserved", "liabilities:customers"), 0, 50),
        (("balance", "liabilities:customers"), 0, 1_270),
        (("issuance", ""), 1_000, 0),
        (("balance", "income"), 0, 0),
        (("balance", "liabilities:customers"), 20, 0),
        (("balance", "assets:loans"), 300, 0),
    ] {
        balances.add(line, (Amount(debit), Amount(credit))).unwrap();
    }
    let digest = balances.digest(TokenId(1), date("2024-02-29")).to_string();
    assert!(include_str!("../../../../../spec/format.md").contains(&digest), "{digest}");
    assert_eq!(balances.add(("issuance", ""), (Amount(u128::MAX), Amount::ZERO)), None);
}
