//! Fixed test values: the operations and rows of books and of agreements between banks.

use super::{filled, ids};
use kanjo_types::books::{
    AccrualRecord, BooksRecord, CategoryRecord, ClassificationRecord, CloseRecord, ClosingBalances,
    ImportedDays, ImportedEntry, OverdraftSpan, ReplacedCategory,
};
use kanjo_types::interbank::{
    InterbankFlow, InterbankRecord, InterbankTerms, SettlementMode, WalletBankRecord,
};
use kanjo_types::interest::{DayCount, InterestPeriod, InterestTerms, Rounding};
use kanjo_types::journal::Side;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::transaction::PayInterest;
use kanjo_types::{ActionId, Amount, Date, NettingId, Operation, Record, TokenId};

const TOKEN: TokenId = TokenId(1);
const OTHER: TokenId = TokenId(2);
const RESERVES: TokenId = TokenId(3);

pub fn date() -> Date {
    "2024-02-29".parse().expect("a date")
}

fn terms(mode: SettlementMode) -> InterbankTerms {
    let (limit, wallet) = (Amount(1_000_000), ids().2);
    InterbankTerms { enabled: true, limit, settlement_token: RESERVES, wallet, mode }
}

pub fn operations() -> Vec<(&'static str, Operation)> {
    let ((_, _, wallet, to), token, other, amount) = (ids(), TOKEN, OTHER, Amount(1_250));
    let interest = |side, day_count, rounding| {
        let period = InterestPeriod { first: "2024-02-01".parse().expect("a date"), last: date() };
        let terms = InterestTerms { period, rate_ppm: 15_000, day_count, rounding };
        Operation::PayInterest(PayInterest {
            token,
            wallet,
            side,
            counterparty: to,
            terms,
            amount,
            height: 7,
        })
    };
    let (time_zone, default_category) = ("JST-9".to_owned(), "liabilities:customers".to_owned());
    let (category, reference) = (|| "assets:loans".to_owned(), || "invoice 17".to_owned());
    let entry = |side| ImportedEntry { date: date(), side, amount, reference: reference() };
    let entries = vec![entry(Side::Credit), entry(Side::Debit)];
    let set_terms = |mode| Operation::SetInterbankTerms { token, other, terms: terms(mode) };
    vec![
        ("pay_interest", interest(Side::Credit, DayCount::Act365, Rounding::Down)),
        ("pay_interest: charged", interest(Side::Debit, DayCount::ThirtyE360, Rounding::HalfEven)),
        ("open_books", Operation::OpenBooks { token, time_zone, default_category }),
        (
            "define_category",
            Operation::DefineCategory { token, category: category(), normal_side: Side::Debit },
        ),
        (
            "classify",
            Operation::Classify { token, wallet, category: category(), since: Some(date()) },
        ),
        ("value_date", Operation::ValueDate { date: date() }),
        ("import_entries", Operation::ImportEntries { token, wallet, entries, import: 7 }),
        ("set_interbank_terms", set_terms(SettlementMode::Netting)),
        (
            "set_interbank_terms: confidential",
            set_terms(SettlementMode::Confidential(NettingId([0x4e; 16]))),
        ),
        ("set_bank", Operation::SetBank { wallet, tokens: vec![token, other] }),
        ("prefund_interbank", Operation::PrefundInterbank { token, other, amount }),
        ("net_interbank", Operation::NetInterbank { token, settlement_token: RESERVES }),
        ("confirm_settlement", Operation::ConfirmSettlement { token, other, settled: amount }),
    ]
}

pub fn records() -> Vec<(&'static str, Record)> {
    let links = Links { version: 2, previous: filled(0x11), transaction: filled(0x22) };
    let (token, wallet, through, normal_side) = (TOKEN, ids().2, date(), Side::Debit);
    let category = || "assets:loans".to_owned();
    let books = BooksRecord {
        token,
        links,
        time_zone: "JST-9".to_owned(),
        default_category: "liabilities:customers".to_owned(),
        categories: 4,
        closed_through: Some(through),
        backdated_height: 7,
    };
    let classification = ClassificationRecord {
        wallet,
        token,
        links,
        category: category(),
        normal_side,
        since: through,
        replaced: Some(ReplacedCategory { category: "assets".to_owned(), since: through }),
    };
    let accrual = AccrualRecord {
        wallet,
        token,
        links,
        paid_through: Some(through),
        charged_through: None,
        paid_terms: None,
        charged_terms: None,
        backdated_height: 5,
        overdrawn: Some(OverdraftSpan {
            peak: Amount(400),
            first: through,
            last: None,
            debt_days: Amount(800),
            counted_until: through,
        }),
        imports: vec![ImportedDays { import: 7, first: Date::MIN, last: through }],
    };
    let (trial_balance, action) = (closing().digest(token, through), ActionId([0xac; 16]));
    let lines = closing().lines();
    let time_ms = 1_709_251_200_000;
    let flow = |total, settled| InterbankFlow { total: Amount(total), settled: Amount(settled) };
    let (terms, sent, received) = (terms(SettlementMode::Immediate), flow(900, 700), flow(50, 0));
    let side = InterbankRecord {
        token,
        other: OTHER,
        links,
        terms,
        revocations: 1,
        sent,
        received,
        signers: vec![ids().1],
        prefunded: Amount(300),
    };
    vec![
        ("books", books.into()),
        ("category", CategoryRecord { token, category: category(), links, normal_side }.into()),
        ("classification", classification.into()),
        ("accrual", accrual.into()),
        (
            "close",
            CloseRecord { token, through, links, trial_balance, action, time_ms, lines }.into(),
        ),
        ("interbank agreement", side.into()),
        ("bank of a wallet", WalletBankRecord { wallet, links, tokens: vec![OTHER] }.into()),
    ]
}

/// Returns a trial balance of two lines.
pub fn closing() -> ClosingBalances {
    let mut balances = ClosingBalances::default();
    balances
        .add(("balance", "liabilities:customers"), (Amount::ZERO, Amount(1_000)))
        .expect("small");
    balances.add(("issuance", ""), (Amount(1_000), Amount::ZERO)).expect("small");
    balances
}
