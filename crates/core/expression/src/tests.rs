//! Tests of expressions against a reference implementation that uses `Option` and 128-bit integers.

use super::pattern::is_like;
use super::{WorkBudget, evaluate, is_supported_pattern};
use kanjo_types::expression::{DEPTH_MAX, DateField, Expression, STEPS_MAX, Step};
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::{ColumnType, Definition};
use kanjo_types::row::{DAY_MICROSECONDS, Value};
use proptest::prelude::*;

fn integer(value: Option<i64>) -> Step {
    Step::Constant(value.map_or(Value::Null, Value::Integer))
}

fn decimal(digits: i128, scale: u8) -> Value {
    let (sign, unit, width) =
        (if digits < 0 { "-" } else { "" }, 10i128.pow(scale.into()), usize::from(scale));
    let fraction =
        if scale == 0 { String::new() } else { format!(".{:0width$}", digits.abs() % unit) };
    Value::Numeric(format!("{sign}{}{fraction}", digits.abs() / unit))
}

fn numeric(text: &str) -> Step {
    Step::Constant(Value::Numeric(text.to_owned()))
}

fn boolean(value: Option<bool>) -> Step {
    Step::Constant(value.map_or(Value::Null, Value::Boolean))
}

fn text(value: &str) -> Step {
    Step::Constant(Value::Text(value.to_owned()))
}

fn value_of(steps: Vec<Step>) -> Result<Value, ResultCode> {
    evaluate(&Expression(steps), &Definition::default(), &[], &WorkBudget::default())
}

/// Reference result of a binary step on two integers.
fn reference_result(step: &Step, a: i64, b: i64) -> Result<Value, ResultCode> {
    let (wide_a, wide_b) = (i128::from(a), i128::from(b));
    let fits = |result: i128| {
        i64::try_from(result).map(Value::Integer).map_err(|_| ResultCode::ArithmeticOverflow)
    };
    match step {
        Step::Divide | Step::Remainder if b == 0 => Err(ResultCode::DivisionByZero),
        Step::Add => fits(wide_a + wide_b),
        Step::Subtract => fits(wide_a - wide_b),
        Step::Multiply => fits(wide_a * wide_b),
        Step::Divide => fits(wide_a / wide_b),
        Step::Remainder => fits(wide_a % wide_b),
        Step::Equal => Ok(Value::Boolean(a == b)),
        Step::Less => Ok(Value::Boolean(a < b)),
        _ => Ok(Value::Boolean(a >= b)),
    }
}

fn any_integer() -> impl Strategy<Value = Option<i64>> {
    let value = prop_oneof![-3i64..4, any::<i64>(), Just(i64::MIN), Just(i64::MAX)];
    proptest::option::weighted(0.9, value)
}

fn any_value() -> impl Strategy<Value = Value> {
    let wide = || any_integer().prop_map(Option::unwrap_or_default);
    let narrow = || prop_oneof![-3..4, Just(i32::MIN), Just(i32::MAX), Just(i32::MAX - 1)];
    prop_oneof![
        wide().prop_map(Value::Integer),
        wide().prop_map(Value::Timestamp),
        wide().prop_map(Value::Time),
        narrow().prop_map(Value::Date),
        (narrow(), narrow(), wide()).prop_map(|(months, days, micros)| Value::Interval {
            months,
            days,
            micros
        }),
        "-?[01]{0,2}\\.?[09]{0,3}|NaN|Infinity".prop_map(Value::Numeric),
        "[a山% \\\\]{0,3}".prop_map(Value::Text),
    ]
}

fn any_step() -> impl Strategy<Value = Step> {
    use Step::*;
    let casts =
        [ColumnType::Integer, ColumnType::Char(1), ColumnType::Date, ColumnType::Timestamp(None)]
            .map(Cast);
    let mut steps =
        vec![Add, Subtract, Multiply, Divide, Remainder, Negate, Abs, Round, Floor, Less, Like];
    steps.extend(
        [Substring, Position, TrimEnd, Upper, Extract(DateField::Year)].into_iter().chain(casts),
    );
    prop::sample::select(steps)
}

/// Reference implementation of `LIKE` by exhaustive search.
fn reference_like(text: &[char], pattern: &[char]) -> bool {
    match pattern {
        [] => text.is_empty(),
        ['%', rest @ ..] => (0..=text.len()).any(|at| reference_like(&text[at..], rest)),
        ['\\', c, rest @ ..] => text.first() == Some(c) && reference_like(&text[1..], rest),
        ['_', rest @ ..] => !text.is_empty() && reference_like(&text[1..], rest),
        [c, rest @ ..] => text.first() == Some(c) && reference_like(&text[1..], rest),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_048))]

    #[test]
    fn integer_steps_match_the_reference(
        a in any_integer(), b in any_integer(),
        step in prop::sample::select(vec![
            Step::Add, Step::Subtract, Step::Multiply, Step::Divide, Step::Remainder, Step::Equal,
            Step::Less, Step::GreaterEqual,
        ]),
    ) {
        let expected = match (a, b) {
            (Some(a), Some(b)) => reference_result(&step, a, b),
            _ => Ok(Value::Null),
        };
        prop_assert_eq!(value_of(vec![integer(a), integer(b), step]), expected);
    }

    #[test]
    fn mixed_scales_match_arithmetic_at_a_common_scale(
        a in -10_000i128..10_000, b in -10_000i128..10_000, s in 0u8..4, t in 0u8..4,
    ) {
        let at = |digits: i128, scale: u8| digits * 10i128.pow(4 - u32::from(scale));
        let (x, y) = (at(a, s), at(b, t));
        let run = |step| value_of(vec![Step::Constant(decimal(a, s)), Step::Constant(decimal(b, t)), step]);
        let scale = s.max(t);
        let lowered = |digits: i128| Ok(decimal(digits / 10i128.pow(4 - u32::from(scale)), scale));
        prop_assert_eq!(run(Step::Add), lowered(x + y));
        prop_assert_eq!(run(Step::Subtract), lowered(x - y));
        prop_assert_eq!(run(Step::Multiply), Ok(decimal(a * b, s + t)));
        prop_assert_eq!(run(Step::Less), Ok(Value::Boolean(x < y)));
        prop_assert_eq!(run(Step::Equal), Ok(Value::Boolean(x == y)));
        if b == 0 {
            prop_assert_eq!(run(Step::Divide), Err(ResultCode::DivisionByZero));
        } else {
            // Rounded half away from zero, at a scale that the cases below test.
            let Ok(Value::Numeric(quotient)) = run(Step::Divide) else { panic!("a numeric") };
            let places = u8::try_from(quotient.split_once('.').unwrap().1.len()).unwrap();
            let (whole, by) = (x.abs() * 10i128.pow(places.into()), y.abs());
            let rounded = (2 * whole + by) / (2 * by) * (x * y).signum();
            prop_assert_eq!(Value::Numeric(quotient), decimal(rounded, places));
            prop_assert_eq!(run(Step::Remainder), lowered(x % y));
        }
    }

    /// Constants are not validated, so any step must cope with any operands.
    #[test]
    fn no_operands_make_a_step_panic(operands in [any_value(), any_value(), any_value()], step in any_step()) {
        let operands = operands.into_iter().take(step.arity()).map(Step::Constant);
        let result = value_of(operands.chain([step]).collect());
        prop_assert_ne!(result, Err(ResultCode::WorkLimit));
    }

    #[test]
    fn like_matches_the_reference(text in "[ab%_]{0,8}", pattern in "(\\\\[ab%_\\\\]|[ab%_]){0,6}") {
        let chars = |text: &str| text.chars().collect::<Vec<_>>();
        let expected = reference_like(&chars(&text), &chars(&pattern));
        prop_assert_eq!(is_like(&text, &pattern, &WorkBudget::default()), Ok(expected));
    }
}

#[test]
fn logic_is_three_valued() {
    let (yes, no, unknown) = (Some(true), Some(false), None);
    for (a, b, both, either) in [
        (yes, yes, yes, yes),
        (yes, no, no, yes),
        (yes, unknown, unknown, yes),
        (no, no, no, no),
        (no, unknown, no, unknown),
        (unknown, unknown, unknown, unknown),
    ] {
        for (a, b) in [(a, b), (b, a)] {
            let run = |step| value_of(vec![boolean(a), boolean(b), step]);
            let expected = |value: Option<bool>| Ok(value.map_or(Value::Null, Value::Boolean));
            assert_eq!(run(Step::And), expected(both), "{a:?} and {b:?}");
            assert_eq!(run(Step::Or), expected(either), "{a:?} or {b:?}");
        }
    }
    assert_eq!(value_of(vec![boolean(None), Step::Not]), Ok(Value::Null));
    assert_eq!(value_of(vec![boolean(None), Step::IsNull]), Ok(Value::Boolean(true)));
    let one_of = |other| {
        value_of(vec![integer(Some(1)), Step::In(vec![Value::Null, Value::Integer(other)])])
    };
    assert_eq!([one_of(1), one_of(2)], [Ok(Value::Boolean(true)), Ok(Value::Null)]);
}

#[test]
fn an_error_matters_only_if_its_operand_is_needed() {
    let failing = || vec![integer(Some(1)), integer(Some(0)), Step::Divide];
    let run = |first, rest: Vec<Step>| value_of([vec![first], failing(), rest].concat());
    let (yes, no, error) =
        (Ok(Value::Boolean(true)), Ok(Value::Boolean(false)), Err(ResultCode::DivisionByZero));
    assert_eq!(run(boolean(Some(false)), vec![Step::And]), no);
    assert_eq!(run(boolean(Some(true)), vec![Step::Or]), yes);
    assert_eq!(run(boolean(None), vec![Step::Or]), error);
    assert_eq!(run(boolean(Some(true)), vec![Step::Coalesce]), yes);
    assert_eq!(run(boolean(None), vec![boolean(Some(true)), Step::Case]), yes);
    assert_eq!(run(boolean(Some(true)), vec![boolean(Some(true)), Step::Case]), error);
}

/// The expected values are those of PostgreSQL 15.
#[test]
fn numerics_have_the_digits_and_scales_of_postgresql() {
    let places = |places| integer(Some(places));
    for (steps, expected) in [
        (vec![numeric("1"), numeric("3"), Step::Divide], "0.33333333333333333333"),
        (vec![numeric("5000"), numeric("30.0"), Step::Divide], "166.6666666666666667"),
        (vec![numeric("100000000.00"), places(-7), Step::Divide], "-14285714.285714285714"),
        (
            vec![numeric("0.00005"), numeric("12345"), Step::Divide],
            "0.0000000040502227622519238558",
        ),
        (vec![numeric("0"), numeric("7.5"), Step::Divide], "0.00000000000000000000"),
        (vec![numeric("-2.345"), places(2), Step::Round], "-2.35"),
        (vec![numeric("1250"), places(-2), Step::Round], "1300"),
        (vec![numeric("-0.009"), places(2), Step::Truncate], "0.00"),
        (vec![places(3), places(2), Step::Round], "3.00"),
        (vec![numeric("-1.2"), Step::Floor], "-2"),
        (vec![numeric("-0.2"), Step::Ceiling], "0"),
        (vec![numeric("-1.20"), Step::Abs], "1.20"),
        (vec![numeric("NaN"), places(0), Step::Divide], "NaN"),
    ] {
        assert_eq!(value_of(steps.clone()), Ok(Value::Numeric(expected.to_owned())), "{steps:?}");
    }
    let small = Step::Cast(ColumnType::Smallint);
    assert_eq!(value_of(vec![integer(Some(40_000)), small.clone()]), Err(ResultCode::OutOfRange));
    assert_eq!(value_of(vec![numeric("-2.5"), small]), Ok(Value::Integer(-3)));
    assert_eq!(
        value_of(vec![integer(Some(i64::MIN)), Step::Negate]),
        Err(ResultCode::ArithmeticOverflow)
    );
    let long = numeric(&"9".repeat(9_000));
    assert_eq!(value_of(vec![long.clone(), long, Step::Multiply]), Err(ResultCode::NotComputable));
}

#[test]
fn months_are_added_in_the_calendar() {
    // 2024-01-31 and 2024-02-29.
    let (january, february) = (19_753, 19_782);
    let noon = |days: i64| Value::Timestamp(days * DAY_MICROSECONDS + DAY_MICROSECONDS / 2);
    let month = Step::Constant(Value::Interval { months: 1, days: 0, micros: 0 });
    assert_eq!(
        value_of(vec![month.clone(), Step::Constant(noon(january)), Step::Add]),
        Ok(noon(february))
    );
    assert_eq!(
        value_of(vec![Step::Constant(noon(february)), month, Step::Subtract]),
        Ok(noon(january - 2))
    );
    let field = |field| value_of(vec![Step::Constant(noon(february)), Step::Extract(field)]);
    let fields = [DateField::Year, DateField::Month, DateField::Day, DateField::DayOfWeek];
    assert_eq!(fields.map(field), [2024, 2, 29, 4].map(|value| Ok(Value::Integer(value))));
}

#[test]
fn regular_expressions_match_as_in_postgresql() {
    let matches = |subject, pattern: &str, ignore_case| {
        value_of(vec![text(subject), Step::Matches { pattern: pattern.to_owned(), ignore_case }])
    };
    for (pattern, matching, other) in [
        ("^[A-Z]{3}$", "JPY", "JPY\n"),
        (r"^\d{2,}-(ab|c)*$", "123-cabc", "1-c"),
        (r"^[^@\s]+@[\w.-]+\.[a-z]{2,4}$", "a+b@x-y.co.jp", "a b@x.jp"),
        ("(a*)*b", "aaab", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"),
        ("^[]a-]+?$", "]-a", "b"),
        ("^(?:|x)[[:upper:]].$", "A山", "xa."),
    ] {
        let results = [matching, other].map(|subject| matches(subject, pattern, false));
        assert_eq!(results, [Ok(Value::Boolean(true)), Ok(Value::Boolean(false))], "{pattern}");
    }
    assert_eq!(matches("É", "^[^é]$", true), Ok(Value::Boolean(false)));
    assert_eq!(matches("é", r"\w", false), Err(ResultCode::NotComputable));
    for pattern in [
        r"(a)\1",
        "(?=a)",
        "a**",
        "a{3,2}",
        "[z-a]",
        "[a-c-e]",
        "(a",
        "a)",
        r"\y",
        "^*",
        &"(".repeat(9_999),
    ] {
        assert!(!is_supported_pattern(pattern), "{pattern}");
    }
}

#[test]
fn malformed_and_ill_typed_expressions_are_rejected() {
    let is_valid = |steps: Vec<Step>| Expression(steps).is_well_formed();
    assert!(
        !is_valid(vec![])
            && !is_valid(vec![integer(None), integer(None)])
            && !is_valid(vec![Step::Add])
    );
    let deep = |depth: usize| [vec![integer(Some(1)); depth], vec![Step::Add; depth - 1]].concat();
    assert!(is_valid(deep(DEPTH_MAX)) && !is_valid(deep(DEPTH_MAX + 1)));
    let long = |negations| [vec![integer(Some(1))], vec![Step::Negate; negations]].concat();
    assert!(is_valid(long(STEPS_MAX - 1)) && !is_valid(long(STEPS_MAX)));
    assert_eq!(
        value_of(vec![integer(Some(1)), text("x"), Step::Add]),
        Err(ResultCode::BadDefinition)
    );
    assert_eq!(
        value_of(vec![integer(Some(1)), text("1"), Step::Equal]),
        Err(ResultCode::BadDefinition)
    );
}

#[test]
fn work_budget_is_enforced() {
    let pattern = format!("{}b", "%a".repeat(60));
    let text = "a".repeat(60_000);
    let work = WorkBudget::default();
    let mut found = Ok(false);
    for _ in 0..1_000 {
        found = is_like(&text, &pattern, &work);
        if found.is_err() {
            break;
        }
    }
    assert_eq!(found, Err(ResultCode::WorkLimit));
}
