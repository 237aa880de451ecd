//! Validation of books, interest and payments between banks, at each limit and just beyond it.

use super::*;
use crate::values::banking::date;
use kanjo_types::books::{IMPORTED_ENTRIES_MAX, ImportedEntry};
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::interest::{DayCount, InterestPeriod, InterestTerms, Rounding};
use kanjo_types::journal::Side;
use kanjo_types::label::LabelTarget;
use kanjo_types::money::Condition;
use kanjo_types::transaction::PayInterest;

const TOKEN: TokenId = TokenId(1);

fn interest(counterparty: WalletId, days: i32, rate_ppm: u32, amount: u128) -> Operation {
    let period =
        InterestPeriod { first: date(), last: date().plus_days(days - 1).expect("a date") };
    let (day_count, rounding) = (DayCount::Act360, Rounding::Up);
    let terms = InterestTerms { period, rate_ppm, day_count, rounding };
    let (token, wallet, side, amount) = (TOKEN, ALICE, Side::Credit, Amount(amount));
    Operation::PayInterest(PayInterest {
        token,
        wallet,
        side,
        counterparty,
        terms,
        amount,
        height: 1,
    })
}

fn books() -> Vec<Scenario> {
    use Refusal::{InvalidImport, InvalidInterest, InvalidReference, SameWallet, ZeroAmount};
    let define = |category: &str| {
        let category = category.to_owned();
        Operation::DefineCategory { token: TOKEN, category, normal_side: Side::Debit }
    };
    let import = |count, amount, reference: &str| {
        let (amount, reference) = (Amount(amount), reference.to_owned());
        let entry = ImportedEntry { date: date(), side: Side::Debit, amount, reference };
        Operation::ImportEntries {
            token: TOKEN,
            wallet: ALICE,
            entries: vec![entry; count],
            import: 0,
        }
    };
    let (category, period) =
        (Some((Refusal::InvalidCategory, "category")), Some((InvalidInterest, "terms.period")));
    vec![
        ("eight levels", define("a:b:c:d:e:f:g:h h"), None),
        ("nine levels", define("a:b:c:d:e:f:g:h:i"), category),
        ("128 bytes of category", define(&"é".repeat(64)), None),
        ("129 bytes of category", define(&format!("{}x", "é".repeat(64))), category),
        ("no category", define(""), category),
        ("an empty level", define("a:"), category),
        ("a space beside the colon", define("a: b"), category),
        ("a line break in a category", define("a\nb"), category),
        ("most entries", import(IMPORTED_ENTRIES_MAX, 1, ""), None),
        ("too many", import(IMPORTED_ENTRIES_MAX + 1, 1, ""), Some((InvalidImport, "entries"))),
        ("no entries", import(0, 1, ""), Some((InvalidImport, "entries"))),
        ("an entry of nothing", import(1, 0, ""), Some((ZeroAmount, "entries[0].amount"))),
        ("its reference", import(1, 1, "\n"), Some((InvalidReference, "entries[0].reference"))),
        ("one day of interest", interest(BOB, 1, 1, 1), None),
        ("most interest", interest(BOB, 3_660, u32::MAX, u128::MAX), None),
        ("no days", interest(BOB, 0, 1, 1), period),
        ("too many days", interest(BOB, 3_661, 1, 1), period),
        ("no rate", interest(BOB, 1, 0, 1), Some((InvalidInterest, "terms.rate_ppm"))),
        ("no interest", interest(BOB, 1, 1, 0), Some((ZeroAmount, "amount"))),
        ("interest from itself", interest(ALICE, 1, 1, 1), Some((SameWallet, "counterparty"))),
    ]
}

fn banks() -> Vec<Scenario> {
    let offer = |other, settlement, limit| {
        let (limit, settlement_token) = (Amount(limit), TokenId(settlement));
        let mode = SettlementMode::Netting;
        let terms = InterbankTerms { enabled: true, limit, settlement_token, wallet: ALICE, mode };
        Operation::SetInterbankTerms { token: TOKEN, other: TokenId(other), terms }
    };
    let bank = |tokens: &[u32]| Operation::SetBank {
        wallet: ALICE,
        tokens: tokens.iter().copied().map(TokenId).collect(),
    };
    let invalid = |field| Some((Refusal::InvalidInterbank, field));
    vec![
        ("highest limit", offer(2, 3, 1 << 106), None),
        ("limit too high", offer(2, 3, (1 << 106) + 1), invalid("terms.limit")),
        ("terms for oneself", offer(1, 3, 0), invalid("other")),
        ("settling in one's own token", offer(2, 1, 0), invalid("terms.settlement_token")),
        ("settling in the other's", offer(2, 2, 0), invalid("terms.settlement_token")),
        ("no bank", bank(&[]), None),
        ("eight currencies", bank(&[1, 2, 3, 4, 5, 6, 7, 8]), None),
        ("nine currencies", bank(&[1, 2, 3, 4, 5, 6, 7, 8, 9]), invalid("tokens")),
        ("a bank twice", bank(&[1, 2, 1]), invalid("tokens")),
    ]
}

pub fn scenarios() -> Vec<Scenario> {
    [books(), banks()].concat()
}

#[test]
fn a_value_date_is_followed_only_by_what_can_be_dated() {
    let dated = || Operation::ValueDate { date: date() };
    let require = || Operation::Require { condition: Condition::NotBefore { time_ms: 0 } };
    let close = || Operation::CloseWallet { wallet: BOB };
    let label = |target| Operation::Label {
        target,
        external_id: Some("a".to_owned()),
        category: None,
        metadata: Default::default(),
    };
    let (of_payment, of_wallet) = (LabelTarget::Operation(1), LabelTarget::Wallet(BOB));
    for (operations, wrong) in [
        (vec![close(), dated(), issue(1), redeem(1), dated(), interest(BOB, 1, 1, 1)], None),
        (vec![dated(), pay(BOB, 1, ""), label(of_payment), require()], None),
        (vec![issue(1), dated()], Some(1)),
        (vec![dated(), dated(), issue(1)], Some(0)),
        (vec![dated(), require(), issue(1)], Some(0)),
        (vec![dated(), issue(1), close()], Some(2)),
        (vec![dated(), issue(1), label(of_wallet)], Some(2)),
    ] {
        let refusal =
            |at| RefusalError::new(Refusal::NoValueDate, format!("operations[{at}].type"));
        assert_eq!(body(1, operations).validate().err(), wrong.map(refusal));
    }
}
