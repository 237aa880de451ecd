//! Tests of `camt.052`, `camt.053`, `camt.054` and Zengin statements.

use crate::schema::{HEADER, assert_valid};
use kanjo_api::journal::{JournalEntry, PaymentLabel, Period, Statement, TokenUnit};
use kanjo_bank_files::iso20022::camt::{self, Report};
use kanjo_bank_files::statement::{Holder, OffLedger};
use kanjo_bank_files::zengin;
use kanjo_types::journal::{
    Account, AccountPair, Balances, Item, JournalLine, Posting, PostingKind,
};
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
    for (number, &(kind, (from, to), amount, hold)) in (0..).zip(postings) {
        let posting = Posting::new(kind, unit.id, AccountPair { from, to }, Amount(amount));
        let item = hold.map(|id| Item::Pending(PendingId([id; 16])));
        let posting = Posting { item, ..posting.with_reference(reference) };
        for (side, account) in
            posting.sides().into_iter().filter(|(_, it)| [OWN, HELD].contains(it))
        {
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

fn holder(account: Option<&str>, names: &[&str]) -> Holder {
    let names = names.iter().map(ToString::to_string).collect();
    Holder { account: account.map(str::to_owned), names }
}

/// Returns a statement of one payment to the wallet, with a value date before its booking.
fn receipt(reference: &str, external_id: Option<&str>, name: Option<&str>) -> Statement {
    let payment = (PostingKind::Payment, (OTHER, OWN), 900, None);
    let mut statement = statement_of("JPY", 0, reference, &[payment]);
    let entry = &mut statement.entries[0];
    entry.value_date = "2026-02-27".to_owned();
    entry.counterparty_name = name.map(str::to_owned);
    entry.label = Some(PaymentLabel {
        namespace: Default::default(),
        external_id: external_id.map(str::to_owned),
        category: None,
        metadata: Default::default(),
    });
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
            let text = camt::write(
                report,
                HEADER,
                &statement("EUR", 2, reference),
                &OffLedger::default(),
                TIME_MS,
            );
            let text = text.expect("valid");
            assert_valid(&text, &schema);
            assert_eq!(amounts(&text, "<Ntry>"), entries);
            assert_eq!(amounts(&text, "<Bal>"), balances);
            assert!(text.contains("<ValDt><Dt>2026-03-02<") && text.contains(">9-0-4D<"), "{text}");
            assert!(text.contains("<NbOfNtries>1</NbOfNtries><Sum>20.00<"), "{text}");
        }
        let empty = Statement { entries: Vec::new(), ..statement("JPY", 0, "") };
        let owner = holder(Some("DE89370400440532013000"), &["Asa & Co"]);
        let known = OffLedger { owner, ..OffLedger::default() };
        assert_valid(
            &camt::write(report, HEADER, &empty, &known, u64::MAX).expect("valid"),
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
    let text = camt::write(Report::Interim, HEADER, &statement, &OffLedger::default(), TIME_MS)
        .expect("valid");
    assert_eq!(
        amounts(&text, "<Ntry>"),
        ["BOOK CRDT 9.00", "BOOK DBIT 0.60", "BOOK DBIT 1.00", "BOOK DBIT 2.30", "PDNG DBIT 0.20"]
    );
    let balances = ["OPBD CRDT 0.00", "ITBD CRDT 5.10", "OPAV DBIT 1.00", "ITAV CRDT 4.50"];
    assert_eq!(amounts(&text, "<Bal>"), balances);

    let statement = statement_of("JPY", 0, "", &postings);
    let bytes =
        zengin::statement::write(&statement, Default::default(), &OffLedger::default(), TIME_MS)
            .expect("valid");
    let entries = bytes.chunks(202).filter(|it| it[0] == b'2').map(|it| &it[21..36]);
    let expected = ["111000000000900", "211000000000060", "211000000000100", "211000000000230"];
    assert_eq!(Vec::from_iter(entries), expected.map(str::as_bytes));
}

#[test]
fn a_statement_that_a_format_cannot_hold_is_refused() {
    let camt = |statement| {
        camt::write(Report::Statement, HEADER, &statement, &OffLedger::default(), TIME_MS).map(drop)
    };
    let zengin = |statement| {
        zengin::statement::write(&statement, Default::default(), &OffLedger::default(), TIME_MS)
            .map(drop)
    };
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
    let bytes = zengin::statement::write(&statement, account, &OffLedger::default(), TIME_MS)
        .expect("valid");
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

#[test]
fn a_camt_entry_has_its_order_number_its_structured_reference_and_the_other_party() {
    let write = |statement: &Statement| {
        let text =
            camt::write(Report::Statement, HEADER, statement, &OffLedger::default(), TIME_MS);
        let text = text.expect("valid");
        assert_valid(&text, "camt053/xsd/camt.053.001.08");
        text
    };
    let uuid = "123e4567-e89b-42d3-a456-426614174000";
    let structured = "<Strd><CdtrRefInf><Tp><CdOrPrtry><Cd>SCOR</Cd></CdOrPrtry><Issr>ISO</Issr>\
                      </Tp><Ref>RF18539007547034</Ref></CdtrRefInf></Strd>";
    for (reference, external_id, end_to_end_id, remittance) in [
        ("rent", Some("order-7"), "order-7", "<Ustrd>rent</Ustrd>".to_owned()),
        ("", Some(uuid), "NOTPROVIDED", format!("<Ustrd>{uuid}</Ustrd>")),
        ("RF18539007547034", None, "NOTPROVIDED", structured.to_owned()),
        ("rf18 5390 0754 7034", None, "NOTPROVIDED", structured.to_owned()),
        (
            "請求RF18539007547034",
            None,
            "NOTPROVIDED",
            format!("<Ustrd>請求RF18539007547034</Ustrd>{structured}"),
        ),
        ("RF19539007547034", None, "NOTPROVIDED", "<Ustrd>RF19539007547034</Ustrd>".to_owned()),
    ] {
        let text = write(&receipt(reference, external_id, None));
        assert!(text.contains(&format!("<EndToEndId>{end_to_end_id}<")), "{text}");
        assert!(text.contains(&format!("<RmtInf>{remittance}</RmtInf>")), "{text}");
    }
    let (text, other) = (write(&receipt("", None, Some("山田 & Co"))), OTHER.to_string());
    let party = format!(
        "<Dbtr><Pty><Nm>山田 &amp; Co</Nm></Pty></Dbtr><DbtrAcct><Id><Othr><Id>{}</Id></Othr></Id>\
         <Prxy><Id>{other}<",
        &other[4..]
    );
    for part in [&party, "<BookgDt><DtTm>2026-03-02T00:30", "<ValDt><Dt>2026-02-27<"] {
        assert!(text.contains(part) && !text.contains("<Nm>kjw1"), "{part}: {text}");
    }
    let netting = Account::Netting(kanjo_types::NettingId([9; 16]));
    for (other, id) in [(Account::Issuance, "issuance"), (netting, &netting.to_string()[4..])] {
        let mut statement = receipt("", None, None);
        statement.entries[0].counterparty = other.to_string();
        let text = write(&statement);
        assert!(text.contains(&format!("<DbtrAcct><Id><Othr><Id>{id}<")), "{id}: {text}");
    }
}

#[test]
fn a_zengin_statement_has_names_that_it_can_spell_and_never_a_wallet_id() {
    let fields = |statement: &Statement, other: Holder| {
        let owner = holder(None, &["朝商事", "アサしょうじ 株式会社"]);
        let holders = [(WalletId([8; 16]), other)].into();
        let known = OffLedger { owner, holders, ..OffLedger::default() };
        let bytes = zengin::statement::write(statement, Default::default(), &known, TIME_MS);
        let bytes = bytes.expect("valid");
        let field = |range: std::ops::Range<usize>| {
            encoding_rs::SHIFT_JIS.decode(&bytes[range]).0.trim_end().to_owned()
        };
        assert_eq!((&*field(73..113), &*field(211..223)), ("ｱｻｼﾖｳｼﾞ(ｶ", "080302080227"));
        [283..331, 361..381, 381..401].map(field)
    };
    for (attested, other, name) in [
        (Some("Café Sakura"), holder(None, &["cafe"]), "CAFE SAKURA"),
        (Some("㈱サクラ・フーズ"), holder(None, &[]), "ｶ)ｻｸﾗ.ﾌ-ｽﾞ"),
        (Some("山田 タロウ"), holder(None, &["やまだ　たろう"]), "ﾔﾏﾀﾞ ﾀﾛｳ"),
        (Some("山田 タロウ"), holder(Some("0005-123-0076543"), &[]), "0005-123-0076543"),
        (Some("山田 タロウ"), holder(None, &[]), ""),
        (None, holder(None, &[]), ""),
    ] {
        assert_eq!(fields(&receipt("", None, attested), other)[0], name);
    }
    for (reference, external_id, expected) in [
        ("inv 17", "order-7", ["ORDER-7", "INV 17"]),
        ("請求書", "order-7", ["PAYMENT", "ORDER-7"]),
        ("", "an-order-of-21-bytes!", ["PAYMENT", ""]),
        ("for March: RF18539007547034", "7", ["7", "RF18539007547034"]),
    ] {
        let statement = receipt(reference, Some(external_id), None);
        assert_eq!(fields(&statement, Holder::default())[1..], expected);
        assert_eq!(zengin::statement::count_unnamed(&statement, &OffLedger::default()), 1);
    }
}

#[test]
fn each_kind_of_entry_has_its_code_and_one_with_another_bank_names_that_bank() {
    let (token, wallet) = (TokenId(2), WalletId([8; 16]));
    let elsewhere = Account::Interbank { token, wallet };
    let cases = [
        (PostingKind::Import, (Account::Issuance, OWN), "ACMT MCOP OTHR", "114"),
        (PostingKind::Payment, (OTHER, OWN), "PMNT RCDT BOOK", "111"),
        (PostingKind::Payment, (elsewhere, OWN), "PMNT RCDT DMCT", "111BJPY"),
        (PostingKind::Refund, (OWN, elsewhere), "PMNT RCDT RRTN", "211"),
        (PostingKind::Settlement, (OWN, OTHER), "PMNT ICDT FICT", "211"),
        (PostingKind::Interest, (OTHER, OWN), "ACMT MCOP INTR", "118"),
    ];
    let postings = cases.map(|(kind, accounts, ..)| (kind, accounts, 5, None));
    let statement = statement_of("JPY", 0, "", &postings);
    let known = OffLedger {
        holders: [(wallet, holder(Some("here"), &[]))].into(),
        payees: [(wallet, "there".to_owned())].into(),
        banks: [(token, "BJPY".to_owned())].into(),
        ..OffLedger::default()
    };
    let text = camt::write(Report::Statement, HEADER, &statement, &known, TIME_MS).expect("valid");
    assert_valid(&text, "camt053/xsd/camt.053.001.08");
    let entries: Vec<&str> = text.split("<Ntry>").skip(1).collect();
    let bytes = zengin::statement::write(&statement, Default::default(), &known, TIME_MS);
    let records = String::from_utf8(bytes.expect("valid")).expect("ASCII");
    assert_eq!(entries.len(), cases.len());
    for ((entry, record), (.., code, fields)) in
        entries.iter().zip(records.lines().skip(1)).zip(cases)
    {
        let code = code.replacen(' ', "</Cd><Fmly><Cd>", 1).replace(' ', "</Cd><SubFmlyCd>");
        assert!(entry.contains(&code), "{code}: {entry}");
        assert_eq!([&record[21..24], record[129..159].trim_end()].concat(), fields);
    }
    assert!(entries[1].contains("<Id>here<") && !entries[1].contains("Agt>"), "{text}");
    for (entry, role) in [(entries[2], "Dbtr"), (entries[3], "Cdtr")] {
        assert!(entry.contains(&format!("<{role}Acct><Id><Othr><Id>there<")), "{entry}");
        assert!(entry.contains(&format!("<{role}Agt><FinInstnId><Othr><Id>BJPY<")), "{entry}");
    }
}

#[test]
fn a_zengin_value_date_is_in_the_heisei_era_only_if_it_cannot_be_misread() {
    for (date, expected) in [
        ("2019-05-01", Some("010501")),
        ("2019-04-30", Some("310430")),
        ("1997-01-01", Some("090101")),
        // Heisei 8, in a file of Reiwa 8.
        ("1996-12-31", None),
        ("1985-04-01", None),
    ] {
        let mut statement = receipt("", None, None);
        statement.entries[0].value_date = date.to_owned();
        let known = OffLedger::default();
        let bytes = zengin::statement::write(&statement, Default::default(), &known, TIME_MS).ok();
        assert_eq!(bytes.as_ref().map(|it| &it[217..223]), expected.map(str::as_bytes), "{date}");
    }
}
