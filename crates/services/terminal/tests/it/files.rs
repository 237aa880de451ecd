//! Tests of import and export, at the terminal of Asa. The files are in `tests/cases`.

use crate::banks::Banks;
use kanjo_bank_files::iso20022::MessageHeader;
use kanjo_netting::Party;
use kanjo_terminal::config::Arrangement;
use kanjo_terminal::control::{Instruction, ListedObligation, Request, Response};
use kanjo_terminal::files;

const UETR: &str = "aaaaaaaa-1111-4111-8111-111111111111";

/// Asa, Botan and Cha net yen, and have the member ids 0001, 0005 and 0009.
fn yen_banks() -> Banks {
    let mut banks = Banks::new();
    (banks.all.currency, banks.all.decimals) = ("JPY".to_owned(), 0);
    for (card, id) in banks.all.banks.iter_mut().zip(["0001", "JPZGN:0005", "0009"]) {
        card.member_ids.push(id.to_owned());
    }
    banks.arrange(&banks.all);
    banks
}

fn case(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/tests/cases/{name}", env!("CARGO_MANIFEST_DIR"))).expect("a case")
}

fn import(bytes: &[u8], all: &Arrangement) -> files::Import {
    files::read(bytes, &Default::default(), all, Party(0)).expect("a time zone")
}

/// Returns the problems of a file or, if it has none, its payments.
fn outcome(bytes: impl AsRef<[u8]>, all: &Arrangement) -> String {
    let import = self::import(bytes.as_ref(), all);
    let payment =
        |(_, one): &(_, Instruction)| format!("{} {} {}", one.to, one.amount, one.reference);
    let lines: Vec<String> = match import.problems.is_empty() {
        true => import.instructions.iter().map(payment).collect(),
        false => import.problems.iter().map(ToString::to_string).collect(),
    };
    lines.join("\n")
}

/// Asserts the payments of a file or, if `expected` starts with `!`, a part of its refusal.
#[track_caller]
fn check(bytes: impl AsRef<[u8]>, all: &Arrangement, expected: &str) {
    let (found, text) = (outcome(&bytes, all), String::from_utf8_lossy(bytes.as_ref()));
    let text: String = text.chars().take(1_500).collect();
    match expected.strip_prefix('!') {
        Some(why) => assert!(found.starts_with("line ") && found.contains(why), "{found}\n{text}"),
        None => assert_eq!(found, expected, "{text}"),
    }
}

/// Expands `Role=CODE` words to agents. A code is a BIC, a member id, or both joined by `+`.
fn agents(words: &str) -> String {
    let code = |code: &str| match code.split_once(':') {
        Some((system, id)) => format!(
            "<ClrSysMmbId><ClrSysId><Cd>{system}</Cd></ClrSysId><MmbId>{id}</MmbId></ClrSysMmbId>"
        ),
        None if code.starts_with('0') => {
            format!("<ClrSysMmbId><MmbId>{code}</MmbId></ClrSysMmbId>")
        }
        None if code.len() == 4 => format!("<BICFI>{code}JPJT</BICFI>"),
        None => format!("<BICFI>{code}</BICFI>"),
    };
    let agent = |word: &str| {
        let (role, codes) = word.split_once('=').expect("a role");
        let id =
            format!("<FinInstnId>{}</FinInstnId>", codes.split('+').map(code).collect::<String>());
        let id = if matches!(role, "Fr" | "To") { format!("<FIId>{id}</FIId>") } else { id };
        format!("<{role}>{id}</{role}>")
    };
    words.split_whitespace().map(agent).collect()
}

/// Returns a pacs.008 with one payment of 1,500 yen, and with more in its header and transaction.
fn message(group: &str, transaction: &str) -> String {
    format!(
        "<Document xmlns=\"urn:iso:std:iso:20022:tech:xsd:pacs.008.001.08\"><FIToFICstmrCdtTrf>\n\
         <GrpHdr><MsgId>M</MsgId><NbOfTxs>1</NbOfTxs><SttlmInf><SttlmMtd>INDA</SttlmMtd></SttlmInf>\
         {group}</GrpHdr>\n<CdtTrfTxInf><PmtId><EndToEndId>E</EndToEndId></PmtId>\
         <IntrBkSttlmAmt Ccy=\"JPY\">1500</IntrBkSttlmAmt>{transaction}</CdtTrfTxInf>\n\
         </FIToFICstmrCdtTrf></Document>"
    )
}

fn as_pacs009(message: &str) -> String {
    message.replace("pacs.008", "pacs.009").replace("FIToFICstmrCdtTrf", "FICdtTrf")
}

#[test]
fn the_cases_are_booked_or_refused() {
    let all = yen_banks().all;
    for (name, expected) in [
        ("hop-to-cha.xml", "Cha 1500 X10"),
        ("others-payment.xml", "!it is another bank's payment: it is owed by Cha"),
        ("envelope.xml", "Botan 1500 X7"),
        ("count.xml", "!count of payments is 3, but there are 1"),
        ("count.xml", "!(CtrlSum) is 4500, but the payments add up to 1500"),
        ("zeros.xml", "Botan 1500 X15"),
        ("v02-bic.xml", "Botan 1500 X8"),
        ("member-id.xml", "Botan 1500 X13"),
        ("branch.xml", "Botan 1500 X14"),
        ("currency.csv", "!it is in USD, but must be in JPY"),
        ("blank-rows.csv", "Botan 1500 c8"),
        ("thousands.csv", "Botan 1500 c4"),
        ("sjis.csv", "!--encoding shift_jis"),
        ("formula.csv", "Botan 1 =1+1"),
    ] {
        check(case(name), &all, expected);
    }
}

#[test]
fn a_payment_settles_between_its_instructing_and_instructed_agent() {
    let all = yen_banks().all;
    let (botan, cha) = ("Botan 1500 E", "Cha 1500 E");
    // The agents of the business application header, the group header and the transaction.
    for (header, group, own, expected) in [
        ("", "", "InstgAgt=ASAA InstdAgt=CHAA DbtrAgt=OUTS CdtrAgt=BOTA", cha),
        ("", "InstgAgt=ASAA InstdAgt=CHAA", "DbtrAgt=BOTA CdtrAgt=BOTA", cha),
        ("", "InstdAgt=CHAA", "InstgAgt=ASAA InstdAgt=BOTA", "!a header of the message names CHAA"),
        ("", "", "InstgAgt=ASAA InstdAgt=OUTS CdtrAgt=BOTA", "!instructed agent is OUTSJPJT"),
        ("", "", "InstgAgt=OUTS InstdAgt=BOTA DbtrAgt=ASAA", "!instructing agent is OUTSJPJT"),
        ("", "", "InstgAgt=BOTA InstdAgt=ASAA", "!owed by Botan"),
        ("", "", "InstgAgt=ASAA InstdAgt=ASAAJPJTOSA", "!within this bank"),
        ("", "", "CdtrAgt=BOTA", "!no instructing agent"),
        ("", "", "PrvsInstgAgt1=CHAA DbtrAgt=ASAA CdtrAgt=BOTA", "!no instructing agent"),
        ("", "", "IntrmyAgt1=CHAA DbtrAgt=ASAA CdtrAgt=BOTA", cha),
        ("", "", "InstgAgt=ASAA IntrmyAgt1=CHAA IntrmyAgt2=ASAA CdtrAgt=BOTA", botan),
        ("Fr=ASAA To=CHAA", "", "DbtrAgt=BOTA CdtrAgt=BOTA", cha),
        ("Fr=ASAA To=OUTS", "", "DbtrAgt=ASAA CdtrAgt=BOTA", "!instructed agent is OUTSJPJT"),
        ("Fr=CHAA To=BOTA", "", "DbtrAgt=ASAA CdtrAgt=BOTA", "!owed by Cha"),
        ("Fr=ASAA To=OUTS", "", "InstgAgt=ASAA InstdAgt=BOTA", botan),
        ("Fr=ASAA To=CHAA", "", "InstgAgt=ASAA InstdAgt=BOTA", "!a header of the message names"),
        ("", "", "InstgAgt=ASAAJPJTXXX InstdAgt=JPZGN:0005123", botan),
        ("", "", "InstgAgt=ASAA InstdAgt=USABA:0005", "!member id USABA:0005"),
        ("", "", "InstgAgt=ASAA InstdAgt=BOTA+0009", "!exactly one bank"),
        ("", "", "InstgAgt=ASAA InstdAgt=OUTS+0009", "!exactly one bank"),
        ("", "", "InstgAgt=ASAA InstdAgt=Botan", "!not among"),
        ("", "", "InstgAgt=ASAA InstdAgt=BOTA InstdAgt=CHAA", "!InstdAgt occurs more than once"),
    ] {
        let file =
            format!("<AppHdr>{}</AppHdr>{}", agents(header), message(&agents(group), &agents(own)));
        check(&file, &all, expected);
        check(as_pacs009(&file), &all, expected);
    }
    let mut with_branch = all.clone();
    with_branch.banks[2].bic = Some("BOTAJPJTOSA".to_owned());
    check(case("branch.xml"), &with_branch, "Cha 1500 X14");
    let to = "<To><OrgId><Id><OrgId><AnyBIC>CHAAJPJT</AnyBIC></OrgId></Id></OrgId></To>";
    let onward = message("", &agents("DbtrAgt=ASAA CdtrAgt=BOTA"));
    check(format!("<AppHdr>{to}</AppHdr>{onward}"), &all, "Cha 1500 E");
}

#[test]
fn a_cover_is_booked_and_the_payment_that_it_covers_is_not() {
    let all = yen_banks().all;
    let quoted = agents("IntrmyAgt1=BOTA DbtrAgt=BOTA CdtrAgt=BOTA");
    let own = agents("Dbtr=ASAA CdtrAgt=CHAA Cdtr=BOTA");
    let cover = message("", &format!("{own}<UndrlygCstmrCdtTrf>{quoted}</UndrlygCstmrCdtTrf>"));
    check(as_pacs009(&cover), &all, "Cha 1500 E");
    let covered = message("", &agents("InstgAgt=ASAA InstdAgt=BOTA")).replace("INDA", "COVE");
    check(covered, &all, "!import the pacs.009 that covers it");
}

#[test]
fn messages_are_read_in_any_wrapping_and_checked() {
    let (all, taken) = (yen_banks().all, "Botan 1500 E");
    let route = agents("InstgAgt=ASAA InstdAgt=BOTA");
    let plain = message("", &route);
    let with = |from: &str, to: &str| plain.replace(from, to);
    let date = |day| format!("<IntrBkSttlmDt>2026-02-{day}</IntrBkSttlmDt>");
    let prefixed = with("<", "<p:").replace("<p:/", "</p:").replace("xmlns", "xmlns:p");
    let uetr = |text: &str| with("</PmtId>", &format!("<UETR>{text}</UETR></PmtId>"));
    for (file, expected) in [
        (
            format!("\u{feff}<?xml version=\"1.0\"?><a:Body xmlns:a=\"x\">{prefixed}</a:Body>"),
            taken,
        ),
        (with(">1500<", "> 15<!-- -->0<![CDATA[0]]>.000\n<"), taken),
        (with(">E<", ">R&amp;D &#x31;<"), "Botan 1500 R&D 1"),
        (
            with("<FIToFICstmrCdtTrf>", "<b:FIToFICstmrCdtTrf xmlns:b=\"bulk\">")
                .replace("</FITo", "</b:FITo"),
            taken,
        ),
        (with(">E<", ">NOTPROVIDED<"), "Botan 1500 M/1"),
        (uetr(&UETR.to_uppercase()), &format!("Botan 1500 {UETR}")),
        (format!("<Batch>{plain}{}</Batch>", with(">E<", ">F<")), "Botan 1500 E\nBotan 1500 F"),
        (
            format!("{plain}\n{plain}"),
            "!line 7: it has the same reference as the payment on line 3",
        ),
        (format!("{}{}", uetr(UETR), uetr(UETR).replace("BOTA", "CHAA")), "!the same reference"),
        (format!("{plain}<Document><PmtRtr/></Document>"), "!but found PmtRtr"),
        (format!("<Document><FIToFIPmtStsRpt>{plain}</FIToFIPmtStsRpt></Document>"), "!but found"),
        (with("pacs.008", "pacs.003"), "!but found pacs.003.001.08"),
        (with("<InstdAgt>", "<InstdAgt xmlns=\"other\">"), "!the namespace of InstdAgt"),
        (format!("{plain}<AppHdr/>"), "!no message follows this AppHdr"),
        (format!("<AppHdr/><AppHdr/>{plain}"), "!no message follows this AppHdr"),
        (format!("{plain}<Next><![CDATA[{plain}]]></Next>"), "!escaped as text"),
        ("PK\u{3}\u{4}".to_owned(), "!save it as CSV"),
        (uetr("1"), "!must be a UUID"),
        (with("1500", "1500.5"), "!more than the currency's 0 decimal places"),
        (with("1500", "-1500"), "!positive number"),
        (with("1500", "1<b/>500"), "!must be text"),
        (with("1500", "0"), "!at least 1"),
        (with("1500", "99999999999999999999"), "!exceeds the maximum"),
        (with("JPY", "USD"), "!line 3: it is in USD"),
        (with("<NbOfTxs>1</NbOfTxs>", ""), "!no NbOfTxs"),
        (
            message("<TtlIntrBkSttlmAmt Ccy=\"USD\">1500</TtlIntrBkSttlmAmt>", &route),
            "!USD and JPY",
        ),
        (
            message(&date(27), &format!("{route}{}", date(28))),
            "!two values for the settlement date",
        ),
        (message(&date(30), &route), "!must be a date"),
        (with("</Document>", ""), "!the file ends inside Document"),
        (format!("<!DOCTYPE a [<!ENTITY e SYSTEM \"file:///x\">]>{plain}"), "!DOCTYPE"),
        (with(">E<", ">&e;<"), "!the entity &e; is unknown"),
        ("<a>".repeat(100_000), "!more than 64 levels"),
        (String::new(), "!the file is empty"),
        ("to,amount,reference".to_owned(), "!there are no payments"),
    ] {
        check(file, &all, expected);
    }
    let utf16 =
        format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    check(utf16, &all, taken);
    check(vec![b' '; kanjo_bank_files::FILE_BYTES_MAX + 1], &all, "!bytes: split it");
    let dated = import(message(&date(27), &route).as_bytes(), &all);
    assert_eq!(dated.instructions[0].1.date.as_deref(), Some("2026-02-27"));
}

#[test]
fn spreadsheets_are_read_unless_they_are_ambiguous() {
    let (all, taken) = (yen_banks().all, "Botan 1500 r");
    for (file, expected) in [
        ("\u{feff},,,\r\n Reference ,To,AMOUNT,\r\n\r\nr, botajpjtosa ,\"¥1,500.00\",\r\n", taken),
        ("sep=;\nto;amount;reference\nBotan;1.500,00;r\n", taken),
        ("to\tamount\treference\tmemo\rBotan\t１，５００円\tr\t\"a\rb\"\r", taken),
        ("from,to,amount,reference\nCha,Botan,1,r\n", "!owed by Cha"),
        ("to,amount,reference\nBotan,1,500,r\n", "!do not match the header"),
        ("to,reference,amount,\nBotan,r,1,500\n", "!do not match the header"),
        ("to,reference,amount,note\nBotan,r,1,500\n", "!1,500 could be one amount"),
        ("to,reference,amount,note\nBotan,r,1500,123\n", taken),
        ("to,amount,reference\nBotan,1.000,r\n", "!ambiguous"),
        ("to;amount;reference\nBotan;1,000;r\n", "!ambiguous"),
        ("to,amount,reference\nBotan,\"15,00\",r\n", "!ambiguous"),
        ("to,amount,reference\nBotan,-15,r\n", "!positive number"),
        ("to,amount,reference\nBotan,1.5E+03,r\n", "!has rounded"),
        ("to,amount,reference,note\nBotan,2,400.00,BILL-31\n", "!could be one amount"),
        ("to,amount,reference\nBotan,$15,r\n", "!it is in USD"),
        ("to,amount,reference,cur\nBotan,15,r,USD\n", "!unknown columns: 'cur'"),
        ("to,amount,amount,reference\nBotan,1,2,r\n", "!more than once"),
        ("to,amount,reference,date\nBotan,15,r,01/02/2027\n", "!--date-order"),
        ("to,amount,reference,note\nBotan,1,r,\"a\nCha,2,s,\n", "!a quote is not closed"),
        ("to,amount\nBotan,1\n", "!no column reference"),
        ("to,amount,reference\nBotan,1, \n", "!no reference"),
    ] {
        check(file, &all, expected);
    }
    let several = "to,amount,reference\r\n\r\nDango,1,a\r\nBotan,1,b\r\n,,\r\nCha,x,c\r\n";
    let problems = import(several.as_bytes(), &all).problems;
    assert_eq!(problems.iter().map(|problem| problem.line).collect::<Vec<_>>(), [3, 6]);
}

#[tokio::test(flavor = "multi_thread")]
async fn identity_and_dates_hold_across_files_and_restarts() {
    let banks = yen_banks();
    let read = |bytes: &[u8]| -> Vec<Instruction> {
        import(bytes, &banks.all).instructions.into_iter().map(|it| it.1).collect()
    };
    let text = |name| String::from_utf8(case(name)).expect("text");
    let future = text("future.xml").replace("2027", "2127");
    let asa = banks.run("Asa").await;
    for file in [text("day1.xml"), text("day2.xml"), future.clone()] {
        let owed = read(file.as_bytes());
        assert_eq!(banks.request("Asa", &Request::Check(owed.clone())), Response::Problems(vec![]));
        assert_eq!(banks.request("Asa", &Request::Owe(owed)), Response::Done(1));
    }
    asa.stop().await;
    let running = [banks.run("Asa").await, banks.run("Botan").await];
    for file in [text("day1.xml").replace("BOTA", "CHAA"), future] {
        let owed = [read(&case("zeros.xml")), read(file.as_bytes())].concat();
        let checked = banks.request("Asa", &Request::Check(owed.clone()));
        assert!(matches!(&checked, Response::Problems(all) if all[0].0 == 1), "{checked:?}");
        assert!(matches!(banks.request("Asa", &Request::Owe(owed)), Response::Refused(_)));
    }
    assert!(matches!(banks.owe("Asa", "Botan", u64::MAX, "too much"), Response::Refused(_)));
    banks.wait_until_signed("Asa").await;
    let (position, others) = banks.status("Asa");
    assert_eq!((position, others[0].held, banks.list("Botan").len()), (-2_400, 1_500, 2));
    assert_eq!(banks.list("Asa")[2].held_until.as_deref(), Some("2127-06-30"));
    drop(running);
}

fn listed(amount: u64, reference: &str) -> ListedObligation {
    let (from, to, reference) = ("Asa".to_owned(), "Botan".to_owned(), reference.to_owned());
    ListedObligation {
        from,
        to,
        amount,
        reference,
        signed: true,
        settled_in: None,
        held_until: None,
    }
}

#[test]
fn csv_exports_escape_formulas_and_keep_their_identity() {
    let all = yen_banks().all;
    let text = files::write_csv(&[listed(1, "=1+1"), listed(2, "'a")], &all);
    assert!(text.contains("\nAsa,Botan,1,'=1+1,true,false,,,JPY\r\n"), "{text}");
    assert!(text.starts_with("\u{feff}from,"), "{text}");
    check(text, &all, "Botan 1 =1+1\nBotan 2 'a");
    let text = files::write_csv(&[listed(3, "a;=1+1;b")], &all);
    assert!(text.contains(",a;'=1+1;b,"), "{text}");
    check(text, &all, "Botan 3 a;=1+1;b");
    let text = files::write_csv(&[listed(4, "007"), listed(5, "請求"), listed(6, "1E+5")], &all);
    assert!(text.contains(",'007,"), "{text}");
    check(text, &all, "Botan 4 007\nBotan 5 請求\nBotan 6 1E+5");
    check("to,amount,reference\nBotan,1,1.23457E+11", &all, "!has rounded");
    let settled = ListedObligation { settled_in: Some(4), ..listed(1, "r") };
    let text = files::write_csv(&[settled], &all);
    assert!(text.contains(",r,true,true,4,"), "{text}");
    check(text, &all, "!marked as settled");
}

#[test]
fn pacs009_exports_fit_the_schema_or_are_refused() {
    let mut all = Arrangement { decimals: 6, ..yen_banks().all };
    let header = MessageHeader { id: "id", created: jiff::Timestamp::UNIX_EPOCH };
    let date = jiff::civil::date(2026, 3, 2);
    let refusal = |one, all: &Arrangement| {
        files::write_pacs009(&[one], all, header, date).expect_err("invalid").to_string()
    };
    let unsigned = ListedObligation { signed: false, ..listed(10, "mine") };
    assert!(refusal(unsigned.clone(), &all).contains("nothing to write"));
    assert!(refusal(listed(1, "r"), &all).contains("0.000001 cannot be written"));
    assert!(refusal(listed(12_345_678_901_234_567_890, "r"), &all).contains("18 digits"));
    let token = Arrangement { currency: "DCJPY".to_owned(), ..all.clone() };
    assert!(refusal(listed(10, "r"), &token).contains("ISO 4217"));

    all.banks[1].bic = None;
    let long = "é".repeat(36);
    let owed = [listed(1_500_000, "R&D <1>"), listed(10, UETR), listed(20, &long), unsigned];
    let text = files::write_pacs009(&owed, &all, header, date).expect("valid");
    assert!(text.contains(">1.5<") && text.contains(&format!("<Ustrd>{long}</Ustrd>")), "{text}");
    assert!(
        text.contains("<IntrBkSttlmDt>2026-03-02<") && text.contains("<TxId>R&amp;D"),
        "{text}"
    );
    let alike = [listed(10, &format!("{long}1")), listed(10, &format!("{long}2"))];
    let ids = files::write_pacs009(&alike, &all, header, date).expect("valid");
    let ids: Vec<_> = ids.split("TxId>").skip(1).step_by(2).collect();
    assert!(ids.len() == 2 && ids[0] != ids[1], "{ids:?}");
    check(text, &all, &format!("Botan 1500000 R&D <1>\nBotan 10 {UETR}\nBotan 20 {long}"));
    all.banks[1].member_ids.clear();
    assert!(refusal(listed(10, "r"), &all).contains("the bank Botan"));
}
