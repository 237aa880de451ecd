//! Validation of labels, refunds, local schedules and idempotency keys.

use super::*;
use kanjo_types::batch_signature;
use kanjo_types::idempotency::may_have_key;
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{CalendarUnit, OnInsufficientFunds, Recurrence};
use kanjo_types::transaction::Schedule;
use kanjo_types::{PaymentId, codec};

fn refusal(operations: Vec<Operation>) -> Option<(Refusal, String)> {
    body(1, operations).validate().err().map(|refused| (refused.refusal, refused.field))
}

fn label(target: LabelTarget, texts: [&str; 4], pairs: usize) -> Operation {
    let [external_id, category, key, value] = texts.map(str::to_owned);
    let more = (1..pairs).map(|number| (number.to_string(), String::new()));
    let metadata = more.chain([(key, value)]).collect();
    Operation::Label { target, external_id: Some(external_id), category: Some(category), metadata }
}

#[test]
fn every_text_of_a_label_is_bounded() {
    let wrong_field = |texts, pairs| {
        let (refusal, field) = refusal(vec![label(LabelTarget::Wallet(BOB), texts, pairs)])?;
        assert_eq!(refusal, Refusal::InvalidLabel);
        field.strip_prefix("operations[0].").map(str::to_owned)
    };
    let longest = [128, 64, 64, 256].map(|bytes| "é".repeat(bytes / 2));
    let longest = longest.each_ref().map(String::as_str);
    assert_eq!(wrong_field(longest, 16), None);
    assert_eq!(wrong_field(["a", "b", "c", ""], 1), None);
    assert_eq!(wrong_field(longest, 17).as_deref(), Some("metadata"));
    let longer = longest.map(|text| format!("{text}x"));
    for (at, field) in ["external_id", "category", "metadata", "metadata"].into_iter().enumerate() {
        for text in [longer[at].as_str(), "a\nb", if at < 3 { "" } else { "\0" }] {
            let mut texts = longest;
            texts[at] = text;
            assert_eq!(wrong_field(texts, 1).as_deref(), Some(field), "{text:?}");
        }
    }
}

#[test]
fn a_payment_label_names_an_earlier_payment_once() {
    let of = |index| label(LabelTarget::Operation(index), ["a", "b", "c", "d"], 1);
    let wrong = |at: u8| Some((Refusal::InvalidLabel, format!("operations[{at}].target")));
    assert_eq!(refusal(vec![issue(1), pay(BOB, 1, ""), of(1), of(0)]), None);
    assert_eq!(refusal(vec![of(1), issue(1)]), wrong(0));
    assert_eq!(refusal(vec![issue(1), of(1)]), wrong(1));
    assert_eq!(refusal(vec![issue(1), of(u32::MAX)]), wrong(1));
    assert_eq!(refusal(vec![issue(1), of(0), of(0)]), wrong(2));
    assert_eq!(refusal(vec![Operation::CloseWallet { wallet: BOB }, of(0)]), wrong(1));
}

#[test]
fn a_local_period_needs_a_count_and_a_posix_rule() {
    use CalendarUnit::{Days, Months};
    let refused = |unit, count, time_zone: &str| {
        let schedule = Operation::Schedule(Schedule {
            token: TokenId(1),
            from: ALICE,
            to: BOB,
            amount: Amount(1),
            first_ms: 1,
            every: Some(Recurrence::Local { unit, count, time_zone: time_zone.to_owned() }),
            times: None,
            on_insufficient_funds: OnInsufficientFunds::Skip,
            reference: String::new(),
        });
        refusal(vec![schedule]).map(|(refusal, _)| refusal)
    };
    assert_eq!((refused(Days, 3_660, "JST-9"), refused(Months, 120, "JST-9")), (None, None));
    for (unit, count) in [(Days, 0), (Days, 3_661), (Months, 0), (Months, 121)] {
        assert_eq!(refused(unit, count, "JST-9"), Some(Refusal::InvalidSchedule));
    }
    assert_eq!(refused(Days, 1, "Asia/Tokyo"), Some(Refusal::InvalidTimeZone));
}

#[test]
fn an_idempotency_key_is_short_visible_ascii() {
    let refused = |key: &str| {
        let keyed =
            TransactionBody { idempotency_key: Some(key.to_owned()), ..body(1, vec![issue(1)]) };
        keyed.validate().err().map(|refused| refused.refusal)
    };
    assert_eq!((refused("!"), refused(&"~".repeat(128))), (None, None));
    for key in ["", "a b", "é", "a\0", &"k".repeat(129)] {
        assert_eq!(refused(key), Some(Refusal::InvalidIdempotencyKey), "{key:?}");
    }
}

#[test]
fn a_payment_id_has_one_text_form() {
    let transaction = "ab".repeat(32);
    let text = format!("{transaction}-4294967295");
    assert_eq!(text.parse::<PaymentId>().map(|id| id.to_string()), Ok(text));
    for suffix in ["", "-", "-01", "-+1", "--1", "-4294967296", "-1-1"] {
        assert!(format!("{transaction}{suffix}").parse::<PaymentId>().is_err(), "{suffix}");
    }
}

#[test]
fn a_plain_payment_is_known_to_have_no_key_without_decoding() {
    assert!(!may_have_key(&codec::to_bytes(&crate::values::payment())));
}

proptest! {
    #![proptest_config(common::config(64, 41))]

    /// Recovery would forget a key that this filter misses.
    #[test]
    fn no_key_is_overlooked(mut signed in common::signed(), key in "[!-~]{1,128}") {
        signed.body.idempotency_key = Some(key);
        prop_assert!(may_have_key(&codec::to_bytes(&signed)));
        let batch = [1, 2].map(|blinding| (signed.body.id(), [blinding; 32]));
        if let Some(first) = signed.signatures.first_mut() {
            first.assertion = batch_signature::tree(&batch).unwrap().1.pop().map(Box::new);
        }
        prop_assert!(may_have_key(&codec::to_bytes(&signed)));
    }
}
