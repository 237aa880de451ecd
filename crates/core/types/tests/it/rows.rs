//! Tests of row keys: partitioning and order preservation.
#![allow(
    missing_docs,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests"
)]

use kanjo_types::relation::{ColumnType, NumericBounds};
use kanjo_types::row::*;
use kanjo_types::{RelationId, ResultCode, codec};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeSet;

#[test]
fn rows_of_a_table_lie_in_one_partition_and_tables_in_many() {
    let partitions: BTreeSet<u16> = (1..=64)
        .map(|number| {
            let (first, last) = relation_bounds(RelationId(number));
            assert_eq!(first.partition(), last.partition());
            let key = row_key(RelationId(number), [&Value::Integer(5)]).expect("no null in it");
            assert!((first..=last).contains(&key));
            key.partition()
        })
        .collect();
    assert_eq!(partitions.len(), 64);
    let key_of = |length| {
        let text = Value::Text("x".repeat(length));
        row_key(RelationId(1), [&text])
    };
    assert!(key_of(KEY_BYTES_MAX - 2).is_some());
    assert_eq!(key_of(KEY_BYTES_MAX - 1), None);
}

#[test]
fn numerics_must_be_canonical_and_fit_their_type() {
    let check = |bounds: Option<(u16, i16)>, text: &str| {
        let bounds = bounds.map(|(precision, scale)| NumericBounds { precision, scale });
        ColumnType::Numeric(bounds).check(&Value::Numeric(text.to_owned()))
    };
    for text in [
        "",
        "-",
        "01",
        "-0",
        "-0.00",
        "1.",
        ".5",
        "+1",
        "1e3",
        "1.2.3",
        "nan",
        &"1".repeat(DIGITS_MAX + 1),
    ] {
        assert_eq!(check(None, text), Err(ResultCode::BadText), "{text}");
    }
    for (bounds, fitting, others) in [
        ((4, 2), ["-99.99", "0.00", "NaN"], ["100.00", "1.5", "Infinity"]),
        ((2, -2), ["9900", "0", "-100"], ["10000", "150", "100.0"]),
        ((2, 4), ["0.0099", "0.0000", "-0.0001"], ["0.0100", "1.0000", "0.001"]),
    ] {
        assert_eq!(fitting.map(|text| check(Some(bounds), text)), [Ok(()); 3], "{bounds:?}");
        assert_eq!(
            others.map(|text| check(Some(bounds), text)),
            [Err(ResultCode::OutOfRange); 3],
            "{bounds:?}"
        );
    }
}

#[test]
fn nested_arrays_are_not_decoded() {
    let array = |element| Value::Array(Array(vec![element]));
    let (flat, nested) = (array(Value::Null), array(array(Value::Null)));
    assert_eq!(codec::from_bytes::<Value>(&codec::to_bytes(&flat)).ok(), Some(flat));
    assert!(codec::from_bytes::<Value>(&codec::to_bytes(&nested)).is_err());
    assert!(serde_json::from_value::<Value>(serde_json::to_value(&nested).expect("json")).is_err());
}

fn numeric() -> impl Strategy<Value = Value> {
    let finite = "-?(0|[19][019]{0,4}|[1-9][0-9]{0,24})(\\.[019]{1,6})?";
    let text = prop_oneof![8 => finite, 1 => "NaN|-?Infinity"];
    text.prop_filter("zero has no sign", |text| Decimal::parse(text).is_some())
        .prop_map(Value::Numeric)
}

fn millionths(text: &str) -> i128 {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    match text {
        "-Infinity" => i128::MIN,
        "Infinity" => i128::MAX - 1,
        "NaN" => i128::MAX,
        _ => format!("{whole}{fraction:0<6}").parse().expect("digits"),
    }
}

fn float() -> impl Strategy<Value = Value> {
    proptest::num::f64::ANY.prop_map(|float| Value::Float(float.to_bits()))
}

fn interval() -> impl Strategy<Value = Value> {
    let small = (-1..2, -31..32, (-1i64..2).prop_map(|days| days * DAY_MICROSECONDS));
    prop_oneof![small, any::<(i32, i32, i64)>()]
        .prop_map(|(months, days, micros)| Value::Interval { months, days, micros })
}

fn span(interval: &Value) -> i128 {
    let Value::Interval { months, days, micros } = *interval else { panic!("an interval") };
    (i128::from(months) * 30 + i128::from(days)) * i128::from(DAY_MICROSECONDS) + i128::from(micros)
}

fn array() -> impl Strategy<Value = Value> {
    let element = prop_oneof![Just(Value::Null), (0i64..2).prop_map(Value::Integer)];
    proptest::collection::vec(element, 0..3).prop_map(|elements| Value::Array(Array(elements)))
}

/// Generates two keys with the same column types.
fn two_keys() -> impl Strategy<Value = (Vec<Value>, Vec<Value>)> {
    let bytes = || proptest::collection::vec(prop_oneof![Just(0u8), Just(1), Just(255)], 0..6);
    let text = || "[\u{0}\u{1}ab山]{0,5}";
    let near = |value: i64| prop_oneof![Just(value), -3i64..3, any::<i64>()];
    let pair = prop_oneof![
        (near(i64::MIN), near(i64::MAX)).prop_map(|(a, b)| (Value::Integer(a), Value::Integer(b))),
        (near(0), near(0)).prop_map(|(a, b)| (Value::Timestamp(a), Value::Timestamp(b))),
        (numeric(), numeric()),
        (float(), float()),
        (interval(), interval()),
        (array(), array()),
        any::<(bool, bool)>().prop_map(|(a, b)| (Value::Boolean(a), Value::Boolean(b))),
        any::<(i32, i32)>().prop_map(|(a, b)| (Value::Date(a), Value::Date(b))),
        any::<([u8; 16], [u8; 16])>().prop_map(|(a, b)| (Value::Uuid(a), Value::Uuid(b))),
        (bytes(), bytes()).prop_map(|(a, b)| (Value::Bytes(a), Value::Bytes(b))),
        (text(), text()).prop_map(|(a, b)| (Value::Text(a), Value::Text(b))),
    ];
    let pair =
        (pair, any::<bool>()).prop_map(|((a, b), same)| (a.clone(), if same { a } else { b }));
    proptest::collection::vec(pair, 1..4).prop_map(|pairs| pairs.into_iter().unzip())
}

fn order_of(a: &[Value], b: &[Value]) -> std::cmp::Ordering {
    let pairs = a.iter().zip(b).map(|pair| match pair {
        (Value::Integer(a), Value::Integer(b)) | (Value::Timestamp(a), Value::Timestamp(b)) => {
            a.cmp(b)
        }
        (Value::Numeric(a), Value::Numeric(b)) => millionths(a).cmp(&millionths(b)),
        (Value::Float(a), Value::Float(b)) => {
            let (a, b) = (f64::from_bits(*a), f64::from_bits(*b));
            a.partial_cmp(&b).unwrap_or(a.is_nan().cmp(&b.is_nan()))
        }
        (Value::Interval { .. }, Value::Interval { .. }) => span(pair.0).cmp(&span(pair.1)),
        (Value::Array(a), Value::Array(b)) => order_of(&a.0, &b.0).then(a.0.len().cmp(&b.0.len())),
        (a, b) if a.is_null() || b.is_null() => a.is_null().cmp(&b.is_null()),
        (Value::Boolean(a), Value::Boolean(b)) => a.cmp(b),
        (Value::Date(a), Value::Date(b)) => a.cmp(b),
        (Value::Uuid(a), Value::Uuid(b)) => a.cmp(b),
        (Value::Bytes(a), Value::Bytes(b)) => a.cmp(b),
        (Value::Text(a), Value::Text(b)) => a.cmp(b),
        other => panic!("{other:?}"),
    });
    pairs.fold(std::cmp::Ordering::Equal, std::cmp::Ordering::then)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 4_096,
        rng_seed: RngSeed::Fixed(3),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_real_is_a_double_that_single_precision_holds(single in proptest::num::f32::ANY, flipped in 0..64u32) {
        let exact = f64::from(single).to_bits();
        for bits in [exact, exact ^ (1u64 << flipped)] {
            let double = f64::from_bits(bits);
            #[allow(clippy::cast_possible_truncation, reason = "the rounding is what is tested")]
            let is_single = double.is_nan() || f64::from(double as f32).to_bits() == bits;
            prop_assert_eq!(ColumnType::Real.check(&Value::Float(bits)).is_ok(), is_single);
        }
    }

    #[test]
    fn ordered_keys_and_row_key_prefixes_preserve_value_order(
        (a, b) in two_keys(), prefix_len in any::<prop::sample::Index>(),
    ) {
        let ordered = |values: &[Value]| ordered_key(values).expect("no null in it");
        prop_assert_eq!(ordered(&a).cmp(&ordered(&b)), order_of(&a, &b));
        let key = |values: &[Value]| row_key(RelationId(7), values).expect("short");
        prop_assert_eq!(key(&a) == key(&b), order_of(&a, &b).is_eq());
        prop_assert_eq!(sort_key(&a).cmp(&sort_key(&b)), order_of(&a, &b));
        // Only the first 12 bytes determine the order.
        if ordered(&a).iter().take(12).ne(ordered(&b).iter().take(12)) {
            let padded = |values: &[Value]| [&ordered(values)[..], &[0; 12]].concat()[..12].to_vec();
            prop_assert_eq!(key(&a).cmp(&key(&b)), padded(&a).cmp(&padded(&b)));
        }
        let (low, high) = if order_of(&a, &b).is_le() { (&a, &b) } else { (&b, &a) };
        let prefix_len = prefix_len.index(a.len() + 1);
        let bounds = key_bounds(RelationId(7), &low[..prefix_len], &high[..prefix_len]).expect("bounds");
        for row in [low, high] {
            prop_assert!((bounds.0..=bounds.1).contains(&key(row)));
        }
    }
}
