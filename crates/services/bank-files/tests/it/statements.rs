//! Tests of `camt.052`, `camt.053`, `camt.054` and Zengin statements.

use crate::schema::{HEADER, assert_valid};
use kanjo_api::journal::{JournalEntry, Period, Statement, TokenUnit};
use kanjo_bank_files::iso20022::camt::{self, Report};
use kanjo_bank_files::zengin;
use kanjo_types::journal::{Account, Balances, Item, JournalLine, Posting, PostingKind};
use kanjo_types::{Amount, Hash, PendingId, SignedAmount, TokenId, TransactionId, WalletId};

/// 2026-03-02 00:30 in Tokyo, which is still 1 March in UTC.
const TIME_MS: u64 = 1_772_379_000_000;

/// A posting's kind, accounts, amount and hold.
type Step = (PostingKind, (Account, Account), u128, Option<u8>);

const WALLET: WalletId = WalletId([7; 16]);
const OWN: Account = Account::Balance(WALLET);
const HELD: Account = Account::Reserved(WALLET);
const OTHER: Account = Account::Balance(WalletId([8; 16]));

/// Returns a statement in which the first hold expires, 1,500 arrive, 2,000 of a hold of 2,600 are
/// captured, and 200 of a hold of 250 stay open.
fn statement(symbol: &str, decimals: u8, reference: &str) -> Statement {
    let postings = [
        (PostingKind::Expiry, (HELD, OWN), 100, Some(1)),
        (PostingKind::Payment, (OTHER, OWN), 1_500, None),
        (PostingKind::Hold, (OWN, HELD), 2_600, Some(2)),
        (PostingKind::Release, (HELD, OWN), 600, Some(2)),
        (PostingKind::Capture, (HELD, OTHER), 2_000, Some(2)),
        (PostingKind::Hold, (OWN, HELD), 250, Some(3)),
        (PostingKind::Release, (HELD, OWN), 50, Some(3)),
    ];
    statement_of(symbol, decimals, reference, &postings)
}

/// Returns a statement of March, which opens with hold 1, of 100 on credit.
fn statement_of(symbol: &str, decimals: u8, reference: &str, postings: &[Step]) -> Statement {
    let unit = TokenUnit { id: TokenId(1), symbol: symbol.to_owned(), decimals, books_zone: None };
    let period = Period::parse(Some("2026-03-01"), Some("2026-03-31"), Some("Asia/Tokyo"));
    let period = period.expect("valid");
    let mut after = Balances { balance: SignedAmount::between(100, 0), reserved: Amount(100) };
    let mut statement = Statement::new(WALLET, &unit, &period, after);
    for (number, &(kind, accounts, amount, hold)) in (0..).zip(postings) {
        let posting = Posting::new(kind, unit.id, accounts, Amount(amount));
        let item = hold.map(|id| Item::Pending(PendingId([id; 16])));
        let posting = Posting { item, ..posting.with_reference(reference) };
        for (side, account) in posting.sides().into_iter().filter(|(_, it)| *it != OTHER) {
            after = after.apply(account, side, posting.amount).expect("small");
            let line = JournalLine {
                transaction: TransactionId(Hash([1; 32])),
                height: 9,
                position: 0,
                time_ms: TIME_MS,
                number,
                posting: posting.clone(),
                side,
                after: Some(after),
            };
            statement.push(JournalEntry::new(line, &unit, &period.zone)).expect("small");
        }
    }
    statement
}

/// Returns the code, direction and amount of each `element` of a message in euros.
fn amounts(text: &str, element: &str) -> Vec<String> {
    let summary = |part: &str| {
        let value = |tag| part.split_once(tag).and_then(|(_, rest)| rest.split('<').next());
        ["<Cd>", "<CdtDbtInd>", "<Amt Ccy=\"EUR\">"].map(|tag| value(tag).expect(tag)).join(" ")
    };
    text.split(element).skip(1).map(summary).collect()
}

#[test]
fn camt_messages_are_valid_and_book_a_capture_but_no_hold() {
    let booked = ["BOOK CRDT 15.00", "BOOK DBIT 20.00", "PDNG DBIT 2.00"];
    let interim = ["OPBD CRDT 0.00", "ITBD DBIT 5.00", "OPAV DBIT 1.00", "ITAV DBIT 7.00"];
    let closing = ["OPBD CRDT 0.00", "CLBD DBIT 5.00", "OPAV DBIT 1.00", "CLAV DBIT 7.00"];
    for (report, schema, entries, balances) in [
        (Report::Interim, "052", &booked[..], &interim[..]),
        (Report::Statement, "053", &booked[..2], &closing[..]),
        (Report::Notification, "054", &booked[..2], &[][..]),
    ] {
        let schema = format!("camt053/xsd/camt.{schema}.001.08");
        for reference in ["", "\u{1}", &"<請&\u{ffff}".repeat(60)] {
            let text = camt::write(report, HEADER, &statement("EUR", 2, reference), None, TIME_MS);
            let text = text.expect("valid");
            assert_valid(&text, &schema);
            assert_eq!(amounts(&text, "<Ntry>"), entries);
            assert_eq!(amounts(&text, "<Bal>"), balances);
            assert!(text.contains("<ValDt><Dt>2026-03-02<") && text.contains(">9-0-4D<"), "{text}");
            assert!(text.contains("<NbOfNtries>1</NbOfNtries><Sum>20.00<"), "{text}");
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
fn each_capture_and_each_part_of_a_split_is_booked_and_an_increase_is_pending() {
    let postings = [
        (PostingKind::Split, (OTHER, OWN), 900, None),
        (PostingKind::Capture, (HELD, OTHER), 60, Some(1)),
        (PostingKind::Hold, (OWN, HELD), 20, Some(1)),
        (PostingKind::Hold, (OWN, HELD), 300, Some(2)),
        (PostingKind::Capture, (HELD, OTHER), 100, Some(2)),
        (PostingKind::Hold, (OWN, HELD), 30, Some(2)),
        (PostingKind::Capture, (HELD, OTHER), 230, Some(2)),
    ];
    let statement = statement_of("EUR", 2, "", &postings);
    let text = camt::write(Report::Interim, HEADER, &statement, None, TIME_MS).expect("valid");
    assert_eq!(
        amounts(&text, "<Ntry>"),
        ["BOOK CRDT 9.00", "BOOK DBIT 0.60", "BOOK DBIT 1.00", "BOOK DBIT 2.30", "PDNG DBIT 0.20"]
    );
    let balances = ["OPBD CRDT 0.00", "ITBD CRDT 5.10", "OPAV DBIT 1.00", "ITAV CRDT 4.50"];
    assert_eq!(amounts(&text, "<Bal>"), balances);

    let statement = statement_of("JPY", 0, "", &postings);
    let bytes = zengin::statement::write(&statement, Default::default(), TIME_MS).expect("valid");
    let entries = bytes.chunks(202).filter(|it| it[0] == b'2').map(|it| &it[21..36]);
    let expected = ["111000000000900", "211000000000060", "211000000000100", "211000000000230"];
    assert_eq!(Vec::from_iter(entries), expected.map(str::as_bytes));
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
    assert_eq!(field(2, 21..36), "211000000002000");
    assert_eq!(field(3, 0..39), "800000100000000015000000010000000002000");
    assert_eq!(field(3, 39..62), "2000000000005000000002 ");
    assert_eq!(field(4, 0..17), "9000000000500001 ");
}
