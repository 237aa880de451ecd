//! Tests of Zengin bulk transfers, `pain.001` and `pain.002`.

use crate::schema::{HEADER, assert_valid};
use jiff::civil::date;
use jiff::tz::TimeZone;
use kanjo_bank_files::iso20022::pain::{self, Status};
use kanjo_bank_files::order::{Batch, Purpose};
use kanjo_bank_files::{Decimal, Problem, zengin};
use kanjo_table::Unit;

const PAIN_001: &str = include_str!("../cases/pain.001.xml");
const BULK_TRANSFER: &[u8] = include_bytes!("../cases/bulk-transfer.txt");

#[test]
fn a_bulk_transfer_is_read_with_any_line_breaks_and_end_of_file_mark() {
    let unbroken: Vec<u8> =
        BULK_TRANSFER.iter().copied().filter(|it| !b"\r\n".contains(it)).collect();
    let text = encoding_rs::SHIFT_JIS.decode(BULK_TRANSFER).0;
    for bytes in [
        BULK_TRANSFER,
        &unbroken,
        &[BULK_TRANSFER, b"\x1a"].concat(),
        &[&unbroken[..], b"\x1a\r\n"].concat(),
        &[BULK_TRANSFER, b"  \r\n\x1a \r\n"].concat(),
        text.replace("\r\n", "\r\n \r\n").as_bytes(),
        text.replace('\r', "").as_bytes(),
        format!("\u{feff}{text}").as_bytes(),
    ] {
        assert!(zengin::transfer::is_zengin(bytes));
        let batches = zengin::transfer::read(bytes, date(2026, 12, 28)).expect("valid");
        let [batch] = batches.as_slice() else { panic!("{batches:?}") };
        assert_eq!((&*batch.id, batch.date), ("0000012345", date(2027, 1, 5)));
        assert_eq!((&*batch.debtor.name, &*batch.debtor.account), ("ｶ)ｱｻｼﾖｳｼﾞ", "1234567"));
        let first = &batch.transfers[0];
        let payee = &batch.transfers[0].creditor;
        assert_eq!((first.amount, &*first.references.text[0]), (Decimal::whole(1_500), "INV-7"));
        assert_eq!((&*payee.name, &*payee.account), ("ﾔﾏﾀﾞ ﾀﾛｳ", "0076543"));
        assert_eq!(payee.bank.as_ref().and_then(|it| it.member_id.as_deref()), Some("0005"));
        assert_eq!((payee.branch.as_deref(), batch.transfers[1].line), (Some("123"), 3));
    }
}

#[test]
fn a_record_after_the_end_record_is_named() {
    let problems = zengin::transfer::read(&BULK_TRANSFER.repeat(2), date(2026, 12, 28));
    let problem = problems.unwrap_err().remove(0).to_string();
    assert!(problem.starts_with("line 6: it comes after the end record"), "{problem}");
}

#[test]
fn an_iban_in_groups_of_four_is_the_same_account() {
    let account = |text: &str| {
        let message = pain::read(text.as_bytes()).expect("valid");
        let mut accounts = message.batches.iter().flat_map(|it| &it.transfers);
        accounts.find(|it| it.creditor.account.starts_with("DE")).map(|it| it.creditor.clone())
    };
    let grouped = PAIN_001.replace("DE89370400440532013000", "de89 3704 0044 0532 0130 00");
    assert_eq!(account(&grouped).expect("an IBAN"), account(PAIN_001).expect("an IBAN"));
}

#[test]
fn a_file_can_have_groups_of_bulk_transfers_salaries_and_bonuses() {
    let (group, end) = BULK_TRANSFER.split_at(4 * 122);
    let mut bytes = Vec::new();
    for kind in ["21", "11", "71", "12", "72"] {
        let mut group = group.to_vec();
        group[1..3].copy_from_slice(kind.as_bytes());
        group[122 + 91..][..22].copy_from_slice(b"00000010420000000000  ");
        bytes.extend(group);
    }
    bytes.extend(end);
    let batches = zengin::transfer::read(&bytes, date(2026, 12, 28)).expect("valid");
    let found = batches.iter().map(|batch| &batch.transfers[0].references);
    let found: Vec<_> =
        found.map(|it| (it.purpose, it.instruction_id.as_deref(), it.text.concat())).collect();
    let [salary, bonus] =
        [Purpose::Salary, Purpose::Bonus].map(|it| (Some(it), Some("0000001042"), String::new()));
    let bulk = (None, None, "0000001042".to_owned());
    assert_eq!(found, [bulk, salary.clone(), salary, bonus.clone(), bonus]);
    assert_eq!(batches[1].details, batches[2].details);
    assert_ne!(batches[1].details, batches[3].details, "a bonus does not repeat a salary");
}

#[test]
fn a_damaged_bulk_transfer_is_refused() {
    let read = |bytes: &[u8]| zengin::transfer::read(bytes, date(2026, 12, 28));
    for (record, offset, byte, why) in [
        (0, 1, b'9', "line 1: it is a direct debit"),
        (0, 1, b'0', "line 1: the file type is '01'"),
        (0, 3, b'1', "line 1: the character code is EBCDIC"),
        (0, 0, 0xf1, "line 1: the character code is EBCDIC"),
        (0, 54, b'2', "line 1: the date is '2105'"),
        (1, 50, 0x88, "line 2: malformed"),
        (1, 80, b' ', "line 2: the amount"),
        (1, 89, b'1', "line 4: the stated sum (trailer) is 2400, but the payments add up to 2401"),
        (2, 0, b'1', "line 3: the record type"),
        (3, 6, b'3', "line 4: the stated count of payments is 3"),
    ] {
        let mut bytes = BULK_TRANSFER.to_vec();
        bytes[record * 122 + offset] = byte;
        let problem = read(&bytes).expect_err(why)[0].to_string();
        assert!(problem.starts_with(why), "{problem}");
    }
    assert!((0..BULK_TRANSFER.len() - 2).all(|length| read(&BULK_TRANSFER[..length]).is_err()));
    assert!(read(&BULK_TRANSFER.repeat(2)).is_err(), "records after the end");
}

#[test]
fn an_initiation_is_read_and_checked() {
    assert_valid(PAIN_001, "pain001/templates/pain.001.001.03/pain.001.001.03");
    let newer = PAIN_001.replace("001.03", "001.09").replace("2027-01-05", "<Dt>2027-01-05</Dt>");
    let read = |text: &str| pain::read(text.as_bytes()).expect("valid");
    assert_eq!(read(&PAIN_001.replace(">0005<", ">0005123<")), read(PAIN_001));
    for text in [PAIN_001, &newer] {
        let batch = &pain::read(text.as_bytes()).expect("valid").batches[0];
        assert_eq!((batch.date, &*batch.debtor.account), (date(2027, 1, 5), "1234567"));
        let first = &batch.transfers[0];
        assert_eq!(first.amount, Decimal::whole(1_500));
        assert_eq!(first.references.text, ["Invoice", "7"]);
        assert_eq!(
            (&*first.creditor.name, first.creditor.branch.as_deref()),
            ("山田", Some("123"))
        );
    }
    for (from, to, why) in [
        ("<NbOfTxs>2", "<NbOfTxs>3", "count of payments is 3"),
        (">900<", ">901<", "add up to 2401"),
        (">TRF<", ">CHK<", "PmtMtd is 'CHK'"),
        (">M-7<", ">123456789012345678901234567890123456<", "MsgId is '1234"),
        (">E-2<", ">E&#9;2<", "EndToEndId is 'E\\t2'"),
        ("</IBAN>", "</IBAN><Othr><Id>1</Id></Othr>", "account number occurs more than once"),
        ("2027-01-05", "<Dt>2027-01-05</Dt><DtTm>2027-01-04T09:00:00</DtTm>", "date occurs more"),
        ("</InstdAmt>", "</InstdAmt><EqvtAmt/>", "amount occurs more than once"),
        ("</DbtrAcct>", "<Ccy>USD</Ccy></DbtrAcct>", "currency: USD and JPY"),
        ("</CdtrAcct>", "<Ccy>USD</Ccy></CdtrAcct>", "currency: USD and JPY"),
        (">0005<", ">0005999<", "branch: 999 and 123"),
        ("InstdAmt", "EqvtAmt", "no Amt/InstdAmt"),
        ("CstmrCdtTrfInitn", "CstmrDrctDbtInitn", "expected a pain.001"),
    ] {
        let problem = pain::read(PAIN_001.replace(from, to).as_bytes()).expect_err(why).remove(0);
        assert!(problem.to_string().contains(why), "{problem}");
    }
}

#[test]
fn the_details_of_a_transfer_cover_every_field_but_not_its_spelling_or_its_file() {
    let details = |batches: Vec<Batch>| (batches[0].details, batches[0].transfers[0].details);
    let pain = |text: &str| details(pain::read(text.as_bytes()).expect("valid").batches);
    let ultimate = "</DbtrAgt><UltmtDbtr><Nm>Asa East</Nm></UltmtDbtr>";
    for (from, to, is_same) in [
        ("M-7", "M-8", true),
        ("B-1", "B-2", true),
        ("\n", "\r\n\t", true),
        (">1500<", ">1500.00<", true),
        ("山", "&#x5c71;", true),
        ("E-2", "E-3", true),
        ("E-1", "E-3", false),
        ("<PmtId>", "<PmtId><InstrId>I-1</InstrId>", false),
        ("山田", "山本", false),
        ("Invoice", "In voice", false),
        ("</RmtInf>", "<Strd><TaxRmt><RefNb>1</RefNb></TaxRmt></Strd></RmtInf>", false),
        ("</DbtrAgt>", ultimate, false),
    ] {
        assert_eq!(pain(&PAIN_001.replace(from, to)) == pain(PAIN_001), is_same, "{to}");
    }
    let zengin = |offset: usize, field: &[u8]| {
        let mut bytes = BULK_TRANSFER.to_vec();
        bytes[offset..][..field.len()].copy_from_slice(field);
        details(zengin::transfer::read(&bytes, date(2026, 12, 28)).expect("valid"))
    };
    // The payer's name, the payee's name, and the first customer code moved to the second.
    for (offset, field) in [(14, "1042"), (122 + 50, "X"), (122 + 91, "          INV-7")] {
        assert_ne!(zengin(offset, field.as_bytes()), zengin(0, b""), "{field}");
    }
}

#[test]
fn every_faulty_transfer_is_reported() {
    let lines = |problems: Vec<Problem>| problems.iter().map(|it| it.line).collect::<Vec<_>>();
    let mut bytes = BULK_TRANSFER[..4 * 122].to_vec();
    (bytes[122 + 50], bytes[2 * 122 + 80]) = (0x88, b'-');
    let problems = zengin::transfer::read(&bytes, date(2026, 12, 28)).expect_err("faulty");
    assert_eq!(lines(problems), [2, 3, 4]);
    let negative = PAIN_001.replace("\"JPY\">", "\"JPY\">-");
    assert_eq!(lines(pain::read(negative.as_bytes()).expect_err("faulty")), [15, 26]);
}

#[test]
fn a_status_report_is_valid_and_names_each_transfer() {
    let original = PAIN_001.replace("<EndToEndId>E-1", "<InstrId>I-1</InstrId><EndToEndId>E-1");
    let original = pain::read(original.as_bytes()).expect("valid");
    let rejected = Status::Rejected { code: "AM04", detail: "<&\n>".repeat(50) };
    for (statuses, group) in [
        ([Status::Settled, Status::Settled], "ACSC"),
        ([Status::Pending, rejected.clone()], "PDNG"),
        ([Status::Settled, rejected.clone()], "PART"),
        ([rejected.clone(), rejected], "RJCT"),
    ] {
        let batch = &original.batches[0];
        let transfers = batch.transfers.iter().zip(statuses).map(|(it, status)| {
            pain::TransferStatus { batch: &batch.id, references: &it.references, status }
        });
        let transfers: Vec<_> = transfers.collect();
        let report = pain::write_status(HEADER, &original.id, &original.definition, &transfers);
        let report = report.expect("valid");
        assert_valid(&report, "pain001/pain002/schemas/pain.002.001.03");
        assert!(report.contains("<OrgnlInstrId>I-1<"), "{report}");
        assert!(
            report.contains(&format!("<GrpSts>{group}<")) && report.contains(">E-2<"),
            "{report}"
        );
    }
}

#[test]
fn a_file_of_empty_elements_or_cells_is_refused_before_it_is_expanded() {
    let first_problem = |text: String| {
        let unit = Unit { currency: "USD".into(), decimals: 2, time_zone: TimeZone::UTC };
        let mut read =
            kanjo_bank_files::interbank::read(text.as_bytes(), &unit, &Default::default());
        read.remove(0).unwrap_err().to_string()
    };
    let elements = first_problem(format!("<Document>{}</Document>", "<a/>".repeat(20_000)));
    assert!(elements.contains("elements"), "{elements}");
    let blank_lines = "\n".repeat(200_000);
    let cells = first_problem(format!("to,amount,reference{blank_lines}{}", ",".repeat(200_000)));
    assert!(cells.contains("a row has more than"), "{cells}");
}
