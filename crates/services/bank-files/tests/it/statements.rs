//! Tests of `camt.053`, `camt.054` and Zengin statements.

use crate::schema::{HEADER, assert_valid};
use kanjo_api::journal::{AccountKind, JournalEntry, Period, Statement, TokenUnit};
use kanjo_bank_files::iso20022::camt::{self, Report};
use kanjo_bank_files::zengin;
use kanjo_types::journal::{Balances, PostingKind, Side};
use kanjo_types::{Amount, Hash, SignedAmount, TokenId, TransactionId, WalletId};

/// 2026-03-02 00:30 in Tokyo, which is still 1 March in UTC.
const TIME_MS: u64 = 1_772_379_000_000;

/// Returns a statement of March in which 1,500 arrive and 2,000 are held, so that it ends at −500.
fn statement(symbol: &str, decimals: u8, reference: &str) -> Statement {
    let unit = TokenUnit { id: TokenId(1), symbol: symbol.to_owned(), decimals };
    let period = Period::parse(Some("2026-03-01"), Some("2026-03-31"), Some("Asia/Tokyo"));
    let wallet = WalletId([7; 16]);
    let mut statement = Statement::new(wallet, &unit, &period.expect("valid"), Balances::default());
    for (posting, account, direction, kind, amount, after) in [
        (0, AccountKind::Balance, Side::Credit, PostingKind::Payment, 1_500, (0, 1_500)),
        (1, AccountKind::Balance, Side::Debit, PostingKind::Hold, 2_000, (500, 0)),
        (1, AccountKind::Reserved, Side::Credit, PostingKind::Hold, 2_000, (500, 0)),
    ] {
        let entry = JournalEntry {
            transaction_id: TransactionId(Hash([1; 32])),
            height: 9,
            position: 0,
            operation: 0,
            posting,
            time_ms: TIME_MS,
            value_date: "2026-03-02".to_owned(),
            wallet: Some(wallet),
            token: unit.id,
            symbol: unit.symbol.clone(),
            decimals,
            account,
            direction,
            amount: Amount(amount),
            kind,
            counterparty: WalletId([8; 16]).to_string(),
            reference: reference.to_owned(),
            item: None,
            payment_id: None,
            refunded_payment: None,
            label: None,
            label_unavailable: false,
            balance: Some(SignedAmount::between(after.0, after.1)),
            reserved: None,
        };
        statement.push(entry).expect("small");
    }
    statement
}

#[test]
fn camt_messages_are_valid_and_show_the_available_balance() {
    for (report, schema) in [(Report::Statement, "053"), (Report::Notification, "054")] {
        let schema = format!("camt053/xsd/camt.{schema}.001.08");
        for reference in ["", "\u{1}", &"<請&\u{ffff}".repeat(60)] {
            let text = camt::write(report, HEADER, &statement("EUR", 2, reference), None, TIME_MS);
            let text = text.expect("valid");
            assert_valid(&text, &schema);
            assert_eq!(text.matches("<Ntry>").count(), 2);
            assert!(text.contains("<ValDt><Dt>2026-03-02<") && text.contains(">9-0-1D<"), "{text}");
            let closing = "CLBD</Cd></CdOrPrtry></Tp><Amt Ccy=\"EUR\">5.00</Amt><CdtDbtInd>DBIT";
            assert_eq!(text.contains(closing), report == Report::Statement, "{text}");
        }
        let empty = Statement { entries: Vec::new(), ..statement("JPY", 0, "") };
        let account = camt::Account { number: "DE89370400440532013000", ..Default::default() };
        assert_valid(
            &camt::write(report, HEADER, &empty, Some(&account), u64::MAX).expect("valid"),
            &schema,
        );
    }
}

#[test]
fn a_statement_that_a_format_cannot_hold_is_refused() {
    let camt =
        |statement| camt::write(Report::Statement, HEADER, &statement, None, TIME_MS).map(drop);
    let zengin =
        |statement| zengin::statement::write(&statement, Default::default(), TIME_MS).map(drop);
    let page = Statement { next_cursor: Some("1".to_owned()), ..statement("JPY", 0, "") };
    let large = Statement { total_credits: Amount(10u128.pow(13)), ..statement("JPY", 0, "") };
    for (written, why) in [
        (camt(statement("EUR", 8, "")), "5 decimal places"),
        (camt(statement("POINT", 0, "")), "ISO 4217"),
        (camt(page), "incomplete"),
        (camt(Statement { from_ms: 1 << 47, ..statement("JPY", 0, "") }), "have begun"),
        (zengin(statement("EUR", 0, "")), "yen"),
        (zengin(statement("JPY", 3, "")), "whole yen"),
        (zengin(large), "fewer digits"),
    ] {
        assert!(
            written.as_ref().is_err_and(|it| it.to_string().contains(why)),
            "{why}: {written:?}"
        );
    }
}

#[test]
fn a_zengin_statement_has_records_of_200_bytes_in_half_width_kana() {
    let statement = statement("JPY", 0, "がっこうパーティ ｶﾞ請Ａb-1");
    let account = "0005-123-7654321".parse().expect("valid");
    let bytes = zengin::statement::write(&statement, account, TIME_MS).expect("valid");
    assert_eq!(bytes.len(), 5 * 202);
    let field = |record: usize, range: std::ops::Range<usize>| {
        encoding_rs::SHIFT_JIS.decode(&bytes[record * 202..][range]).0.into_owned()
    };
    assert_eq!(field(0, 0..26), "10300803020803010803020005");
    assert_eq!(field(0, 59..73), "00010007654321");
    assert_eq!(field(0, 113..130), "1100000000000000 ");
    assert_eq!(field(1, 0..36), "200000001080302080302111000000001500");
    assert_eq!(field(1, 179..202), "ｶﾞﾂｺｳﾊﾟ-ﾃｲ ｶﾞ AB-1   \r\n");
    assert_eq!(field(2, 21..36), "214000000002000");
    assert_eq!(field(3, 0..39), "800000100000000015000000010000000002000");
    assert_eq!(field(3, 39..62), "2000000000005000000002 ");
    assert_eq!(field(4, 0..17), "9000000000500001 ");
}
