//! The grammar-based differential fuzzer. `KANJO_SEED` and `KANJO_STATEMENTS` override a run's
//! first seed and its length.

use super::expression::{COLUMNS, Expressions, any_type};
use super::query::{self, Queries};
use super::samples::{Dice, ZONES};
use super::{Pair, Servers, Verdict};
use std::collections::BTreeMap;

/// Number of statements that run on one set of rows, in one time zone.
const ROUND: u64 = 500;
const SAMPLE_ROWS: usize = 12;

fn fill(pair: &mut Pair, dice: &mut Dice) {
    pair.set_up(&format!("SET TIME ZONE '{}'", dice.word(ZONES)));
    let columns = COLUMNS.map(|(name, _, declaration)| format!("{name} {declaration}")).join(", ");
    pair.set_up(&format!(
        "DROP TABLE IF EXISTS sample; CREATE TABLE sample (id integer PRIMARY KEY, {columns})"
    ));
    let row =
        |id| format!("({id}, {})", COLUMNS.map(|(_, ty, _)| dice.typed(ty).unwrap()).join(", "));
    pair.set_up(&format!(
        "INSERT INTO sample VALUES {}",
        (0..SAMPLE_ROWS).map(row).collect::<Vec<_>>().join(", ")
    ));
    query::tables(dice).iter().for_each(|statement| pair.set_up(statement));
}

/// Returns a statement that evaluates one expression on one row, so that an error in it is certain.
fn scalar(dice: &mut Dice, expressions: &Expressions) -> String {
    loop {
        let (ty, depth, id) = (any_type(dice), 1 + dice.below(3), dice.below(SAMPLE_ROWS));
        let Some(expression) = expressions.of(dice, ty, depth) else { continue };
        return match COLUMNS.iter().find(|column| column.1 == ty).filter(|_| dice.one_in(6)) {
            Some((name, ..)) => format!(
                "BEGIN ;; UPDATE sample SET {name} = {expression} WHERE id = {id} RETURNING {name}"
            ),
            None => format!("SELECT {expression} FROM sample WHERE id = {id}"),
        };
    }
}

fn fuzz(statements: u64) {
    let setting = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (first, statements) = (setting("KANJO_SEED", 0), setting("KANJO_STATEMENTS", statements));
    let (servers, expressions) = (Servers::start(), Expressions::new());
    let (mut counts, mut failures) = (BTreeMap::<Verdict, u64>::new(), 0);
    for seed in first..first + statements.div_ceil(ROUND) {
        let (mut pair, mut dice) = (servers.connect(), Dice::new(seed));
        fill(&mut pair, &mut dice);
        for _ in 0..ROUND {
            let (case, is_scalar) = match dice.below(10) {
                0..=4 => (scalar(&mut dice, &expressions), true),
                5 => (format!("BEGIN ;; {}", Queries::new(&mut dice).change()), false),
                _ => (Queries::new(&mut dice).query(), false),
            };
            let outcome = pair.run(&case);
            if case.starts_with("BEGIN") {
                pair.set_up("ROLLBACK");
            }
            // PostgreSQL lacks a few plans, such as a full join without an equality, and its
            // further types make a few calls ambiguous.
            let has_no_answer = |code: &str| ["0A000", "42725"].contains(&code);
            if outcome.want.as_ref().is_err_and(|it| has_no_answer(&it.code)) && outcome.got.is_ok()
            {
                continue;
            }
            let verdict = outcome.verdict();
            let is_failure = match verdict {
                // Which of two equal numerics represents a group depends on the plan.
                Verdict::OtherScale => is_scalar,
                // Kanjo may evaluate an operand that PostgreSQL skips, or reject an obscure input.
                Verdict::Failed => {
                    // `to_char` reports a bad format as a syntax error, when it is evaluated.
                    let is_data_error = |code: &str| {
                        code.starts_with("22") || (code == "42601" && case.contains("\"to_char\"("))
                    };
                    !is_scalar || outcome.got.as_ref().is_err_and(|it| !is_data_error(&it.code))
                }
                verdict => verdict > Verdict::Failed,
            };
            if is_failure {
                eprintln!("seed {seed}: {outcome}");
                failures += 1;
            }
            *counts.entry(verdict).or_default() += 1;
        }
    }
    eprintln!("{statements} statements: {counts:?}");
    assert_eq!(failures, 0, "statements differ");
    assert!(counts[&Verdict::Same] > statements * 3 / 4, "too few statements have an answer");
    let unanswered = counts.range(Verdict::Refused..).map(|(_, count)| count).sum::<u64>();
    assert!(unanswered < statements / 100, "too many statements are refused");
}

#[test]
fn generated_statements_give_the_answers_of_postgresql() {
    fuzz(4_000);
}

#[test]
#[ignore = "slow: cargo xtask e2e sql"]
fn one_hundred_thousand_generated_statements_give_the_answers_of_postgresql() {
    fuzz(100_000);
}
