//! Admits each entry of the allow-list: every overload and every cast is called with sample values,
//! must never give a wrong answer, and must give PostgreSQL's at least once.

use super::expression::{any_type, call, is_comparable};
use super::samples::{Dice, ZONES, cast_name};
use super::{Outcome, Pair, Servers, Verdict};
use kanjo_sql_types::function::{Body, Function};
use kanjo_sql_types::{Type, builtins, cast};

/// Number of calls of each entry, and the limit on further calls until one has an answer.
const CALLS: usize = 4;
const CALLS_MAX: usize = 200;

/// Runs statements from `generate`. Returns the first one that is not right, if there is one.
fn admit(
    pair: &mut Pair,
    calls: usize,
    mut generate: impl FnMut() -> Option<String>,
) -> Option<Outcome> {
    let (mut is_answered, mut last) = (false, None);
    for attempt in 0..CALLS_MAX.max(calls) {
        if is_answered && attempt >= calls {
            break;
        }
        let outcome = pair.run(&generate()?);
        match outcome.verdict() {
            Verdict::Same => is_answered = true,
            Verdict::SameError | Verdict::OtherError | Verdict::Refused => last = Some(outcome),
            _ => return Some(outcome),
        }
    }
    last.filter(|_| !is_answered)
}

fn statement(dice: &mut Dice, function: &Function) -> Option<String> {
    let element = any_type(dice);
    if matches!(function.body, Body::Scalar(_) | Body::Set(_)) {
        let call = call(dice, function, element, &mut Dice::typed)?;
        if function.name.contains("_to_record") {
            return Some(format!("SELECT * FROM {call} AS (a text, b jsonb)"));
        }
        let is_set = matches!(function.body, Body::Set(_));
        return Some(if is_set {
            format!("SELECT * FROM {call}")
        } else {
            format!("SELECT {call}")
        });
    }
    let mut per_row = |dice: &mut Dice, ty| {
        let arms = (1..=4).map(|row| Some(format!("WHEN {row} THEN {}", dice.typed(ty)?)));
        Some(format!("CASE row {} END", arms.collect::<Option<Vec<_>>>()?.join(" ")))
    };
    let call = call(dice, function, element, &mut per_row)?;
    let over = if matches!(function.body, Body::Window(_)) { " OVER (ORDER BY row)" } else { "" };
    Some(format!("SELECT {call}{over} FROM generate_series(1, 4) AS row"))
}

fn calls() -> usize {
    std::env::var("KANJO_CALLS").map_or(CALLS, |calls| calls.parse().unwrap())
}

#[test]
fn every_function_and_operator_agrees_with_postgresql() {
    let (servers, mut dice) = (Servers::start(), Dice::new(1));
    let (mut pair, mut failures) = (servers.connect(), Vec::new());
    for function in builtins::all().filter(|function| is_comparable(function)) {
        assert!(statement(&mut dice, function).is_some(), "no sample values for {function:?}");
        pair.set_up(&format!("SET TIME ZONE '{}'", dice.word(ZONES)));
        failures.extend(
            admit(&mut pair, calls(), || statement(&mut dice, function)).map(|it| it.to_string()),
        );
    }
    assert!(failures.is_empty(), "{} overloads:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn every_cast_agrees_with_postgresql() {
    let (servers, mut dice) = (Servers::start(), Dice::new(2));
    let (mut pair, mut failures) = (servers.connect(), Vec::new());
    let types: Vec<Type> =
        Type::SCALARS.iter().copied().filter(|ty| dice.untyped(*ty).is_some()).collect();
    for (from, to) in types.iter().flat_map(|from| types.iter().map(move |to| (*from, *to))) {
        pair.set_up(&format!("SET TIME ZONE '{}'", dice.word(ZONES)));
        // Most texts are not values of the target type, so text is made from such a value.
        let is_text = from.category() == kanjo_sql_types::Category::String;
        let mut generate = || {
            let value =
                if is_text && dice.one_in(2) { dice.untyped(to)? } else { dice.untyped(from)? };
            Some(format!("SELECT {value}::{}::{}", cast_name(from), cast_name(to)))
        };
        let failure = match cast::find(from, to) {
            Some(_) => admit(&mut pair, calls(), generate),
            None => {
                Some(pair.run(&generate().unwrap())).filter(|it| it.verdict() > Verdict::Refused)
            }
        };
        failures.extend(failure.map(|it| it.to_string()));
    }
    assert!(failures.is_empty(), "{} casts:\n{}", failures.len(), failures.join("\n"));
}
