//! The invariants of values, and the limits of the functions on strings, arrays and JSON.

use kanjo_sql_types::function::{Body, Call, Param};
use kanjo_sql_types::{
    Array, Datum, Environment, FixedEnvironment, Json, Modifier, RecordField, Result, SqlError,
    TimeZone, Timestamp, Type, builtins, code, io,
};
use proptest::prelude::*;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Allows values of 100 kB, and cancels the statement after 50,000 checks.
#[derive(Default)]
struct Limited(AtomicUsize);

impl Environment for Limited {
    fn time_zone(&self) -> TimeZone {
        TimeZone::utc()
    }

    fn transaction_time(&self) -> Timestamp {
        Timestamp(0)
    }

    fn check_interrupt(&self) -> Result<()> {
        if self.0.fetch_add(1, Ordering::Relaxed) < 50_000 {
            Ok(())
        } else {
            Err(SqlError::canceled("user request"))
        }
    }

    fn check_value_size(&self, bytes: usize) -> Result<()> {
        if bytes <= 100_000 {
            Ok(())
        } else {
            Err(SqlError::new(code::LIMIT_EXCEEDED, "too large"))
        }
    }

    fn reserve_memory(&self, _bytes: usize) -> Result<()> {
        Ok(())
    }

    fn release_memory(&self, _bytes: usize) {}
}

/// Calls a scalar function, and returns the SQLSTATE of its error.
fn failure(name: &str, args: &[(Type, &str)]) -> Option<String> {
    let types: Vec<_> = args.iter().map(|(ty, _)| *ty).collect();
    let args: Vec<_> = args
        .iter()
        .map(|(ty, text)| io::parse_text(text, *ty, &FixedEnvironment).unwrap())
        .collect();
    let function = builtins::named(name)
        .iter()
        .find(|it| it.params.iter().copied().eq(types.iter().map(|ty| Param::Of(*ty))))
        .unwrap();
    let (Body::Scalar(body), Param::Of(result)) = (function.body, function.result) else {
        panic!("{function:?}")
    };
    body(&Call { env: &Limited::default(), args: &args, types: &types, result })
        .err()
        .map(|error| error.code.to_string())
}

#[test]
fn functions_that_amplify_their_input_stop_at_the_size_limit() {
    let (long, longer) = ("a".repeat(1000), "a".repeat(60_000));
    let (text, int) = (|text| (Type::TEXT, text), |text| (Type::INT4, text));
    let tiny_numbers = format!("[{}0]", "1e-9999,".repeat(20));
    let calls: [(&str, &[_]); 9] = [
        ("repeat", &[text(&*long), int("2147483647")]),
        ("lpad", &[text("a"), int("2147483647")]),
        ("||", &[text(&longer), text(&longer)]),
        ("replace", &[text(&long), text("a"), text(&long)]),
        ("regexp_replace", &[text(&long), text(""), text(&long), text("g")]),
        ("regexp_split_to_array", &[text(&longer), text("")]),
        ("string_to_array", &[text(&longer), text("a")]),
        ("encode", &[(Type::BYTEA, &longer), text("hex")]),
        ("jsonb_pretty", &[(Type::JSONB, &tiny_numbers)]),
    ];
    for (name, args) in calls {
        assert_eq!(failure(name, args).as_deref(), Some(code::LIMIT_EXCEEDED), "{name}");
    }
}

#[test]
fn matching_can_be_cancelled() {
    let text = "a".repeat(60_000);
    for (operator, pattern) in [("~~", "%aab"), ("~", "(a*)*b")] {
        assert_eq!(
            failure(operator, &[(Type::TEXT, &text), (Type::TEXT, pattern)]).as_deref(),
            Some(code::CANCELED),
            "{operator}"
        );
    }
}

#[test]
fn printing_a_row_can_be_cancelled() {
    let fields = vec![RecordField { name: "f".into(), ty: Type::TEXT }];
    let row =
        Datum::record(fields.into(), vec![" ".repeat(60_000).into()], &FixedEnvironment).unwrap();
    assert_eq!(
        io::to_text(&row, Type::RECORD, &Limited::default()).unwrap_err().code,
        code::CANCELED
    );
}

#[test]
fn nesting_is_bounded() {
    let nest = |width: usize| {
        let fields = vec![RecordField { name: "f".into(), ty: Type::RECORD }; width];
        let wrap = |inner: Datum, _| {
            Datum::record(fields.clone().into(), vec![inner; width], &Limited::default())
        };
        (0..100).try_fold(Datum::Null, wrap).unwrap_err().code.to_string()
    };
    assert_eq!(nest(1), code::TOO_COMPLEX);
    assert_eq!(nest(2), code::LIMIT_EXCEEDED);

    let deepest = "[".repeat(kanjo_sql_types::json::NESTING_MAX)
        + &"]".repeat(kanjo_sql_types::json::NESTING_MAX);
    assert_eq!(Json::parse(&deepest).unwrap().to_string(), deepest);
    assert_eq!(Json::parse(&format!("[{deepest}]")).unwrap_err().code, code::TOO_COMPLEX);
    let deeper = [
        (Type::JSONB, "[0]"),
        (Type::TEXT.array(), "{0}"),
        (Type::JSONB, &deepest),
        (Type::BOOL, "t"),
    ];
    assert_eq!(failure("jsonb_set", &deeper).as_deref(), Some(code::TOO_COMPLEX));
    assert_eq!(
        failure("~", &[(Type::TEXT, ""), (Type::TEXT, &"(".repeat(10_000))]).as_deref(),
        Some("2201B")
    );
}

#[test]
fn names_and_modifiers_round_trip() {
    for ty in Type::all() {
        assert_eq!((Type::from_oid(ty.oid()), Type::from_name(ty.name())), (Some(ty), Some(ty)));
    }
    for (ty, numbers) in [
        (Type::NUMERIC, &[12, -2][..]),
        (Type::VARCHAR, &[20]),
        (Type::INTERVAL, &[3]),
        (Type::TIME, &[0]),
    ] {
        let modifier = Modifier::new(ty, numbers).unwrap();
        assert_eq!(Modifier::from_typmod(ty, modifier.typmod(ty)), modifier);
    }
}

/// Values of which many are equal without being identical.
fn datum() -> impl Strategy<Value = Datum> {
    let parsed = |ty: Type, pattern: &'static str| {
        pattern.prop_map(move |text| io::parse_text(&text, ty, &FixedEnvironment).unwrap())
    };
    let scalar = prop_oneof![
        Just(Datum::Null),
        parsed(Type::FLOAT8, "-?[01]|NaN"),
        parsed(Type::NUMERIC, "[01](\\.0)?"),
        parsed(Type::BPCHAR, "a? ? ?"),
        parsed(Type::JSONB, "\\[(1(\\.0)?)?\\]|null|1"),
    ];
    scalar.prop_recursive(1, 2, 2, |inner| {
        prop::collection::vec(inner, 0..2).prop_map(|elements| Array::new(elements).into())
    })
}

proptest! {
    #[test]
    fn order_equality_and_hash_agree(mut values in prop::collection::vec(datum(), 20)) {
        let hasher = RandomState::new();
        values.sort();
        for (index, a) in values.iter().enumerate() {
            for b in &values[index..] {
                prop_assert!(a <= b && a.cmp(b) == b.cmp(a).reverse());
                prop_assert!(a != b || hasher.hash_one(a) == hasher.hash_one(b));
            }
        }
    }

    #[test]
    fn arrays_round_trip_in_both_forms(texts in prop::collection::vec(prop::option::of("[aé \"\\\\{},]{0,4}|null"), 1..5), lower in -1..3) {
        let (ty, env) = (Type::TEXT.array(), &FixedEnvironment);
        let array = Datum::from(Array { lower, elements: texts.into_iter().map(Datum::from).collect() });
        let mut bytes = Vec::new();
        io::write_binary(&array, ty, env, &mut bytes)?;
        prop_assert_eq!(&io::parse_binary(&bytes, ty, env)?, &array);
        prop_assert_eq!(&io::parse_text(&io::to_text(&array, ty, env)?, ty, env)?, &array);
    }

    #[test]
    fn no_input_is_an_internal_error(text in "[\\]\\[{}\"\\\\,:=0-9xué -]{0,12}", bytes in prop::collection::vec(any::<u8>(), 0..24)) {
        for ty in Type::all() {
            for outcome in [io::parse_text(&text, ty, &FixedEnvironment), io::parse_binary(&bytes, ty, &FixedEnvironment)] {
                let printed = outcome.and_then(|value| io::to_text(&value, ty, &FixedEnvironment));
                prop_assert!(printed.err().is_none_or(|error| error.code != code::INTERNAL));
            }
        }
    }
}
