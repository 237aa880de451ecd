//! Tests of CSV and ISO 20022 import and export.

use crate::banks::Banks;
use kanjo_netting::Party;
use kanjo_terminal::control::{Instruction, ListedObligation};
use kanjo_terminal::files;

#[test]
fn files_of_banks_are_read_and_written() {
    let all = Banks::new().all;
    let csv = files::read_csv("to,amount,reference\nBotan,12.50,rent\n Cha , 3 ,tea\n", &all);
    let csv = csv.expect("good");
    assert_eq!((csv[0].amount, csv[1].amount, csv[1].to.as_str()), (1_250, 300, "Cha"));
    let wrong = files::read_csv("to,amount,reference\nBotan,12.505,rent\n", &all);
    assert!(wrong.expect_err("three places").to_string().starts_with("entry 1:"));
    assert!(files::read_csv("who,how much\na,1\n", &all).is_err());
    let capitals = files::read_csv("Reference,To,AMOUNT\nrent,Botan,1\n", &all).expect("good");
    assert_eq!(capitals[0].reference, "rent");
    for without in ["to,amount\nBotan,1\n", "to,amount,reference\nBotan,1, \n"] {
        let why = files::read_csv(without, &all).expect_err("a reference is required").to_string();
        assert!(why.contains("it has no"), "{why}");
    }

    let listed = ListedObligation {
        from: "Asa".to_owned(),
        to: "Botan".to_owned(),
        amount: 1_250,
        reference: "R&D <1>".to_owned(),
        signed: true,
    };
    let text =
        files::write_iso20022(std::slice::from_ref(&listed), &all, "id-1", "2026-12-18T12:00:00Z");
    let text = text.expect("all banks have a BIC");
    assert!(text.contains("<FICdtTrf>") && text.contains("<NbOfTxs>1</NbOfTxs>"), "{text}");
    let read = files::read_iso20022(&text, &all, Party(0)).expect("Asa is the payer");
    let same =
        Instruction { to: "BOTAJPJT".to_owned(), amount: 1_250, reference: listed.reference };
    assert_eq!(read, [same]);
    let of_other = files::read_iso20022(&text, &all, Party(1)).expect_err("Asa owes it");
    assert!(of_other.to_string().contains("owed by ASAAJPJT"), "{of_other}");
}

/// A realistic message, including fields that the importer ignores.
#[test]
fn a_customer_transfer_between_banks_is_read() {
    let all = Banks::new().all;
    let text = r#"<?xml version="1.0" encoding="UTF-8"?>
<Document xmlns="urn:iso:std:iso:20022:tech:xsd:pacs.008.001.08">
  <FIToFICstmrCdtTrf>
    <GrpHdr>
      <MsgId>M-1</MsgId><CreDtTm>2026-12-18T09:00:00+09:00</CreDtTm><NbOfTxs>1</NbOfTxs>
      <SttlmInf><SttlmMtd>CLRG</SttlmMtd><ClrSys><Prtry>KANJO</Prtry></ClrSys></SttlmInf>
    </GrpHdr>
    <CdtTrfTxInf>
      <PmtId><InstrId>I-7</InstrId><EndToEndId>monthly rent</EndToEndId><TxId>T-7</TxId></PmtId>
      <IntrBkSttlmAmt Ccy="EUR">1999.99</IntrBkSttlmAmt>
      <IntrBkSttlmDt>2026-12-18</IntrBkSttlmDt>
      <ChrgBr>SHAR</ChrgBr>
      <Dbtr><Nm>Aiko</Nm><PstlAdr><Ctry>JP</Ctry></PstlAdr></Dbtr>
      <DbtrAcct><Id><Othr><Id>1234567</Id></Othr></Id></DbtrAcct>
      <DbtrAgt><FinInstnId><BICFI>ASAAJPJT</BICFI></FinInstnId></DbtrAgt>
      <CdtrAgt><FinInstnId><BICFI>CHAAJPJT</BICFI><Nm>Cha Bank</Nm></FinInstnId></CdtrAgt>
      <Cdtr><Nm>Chiyo &amp; Co</Nm></Cdtr>
      <RmtInf><Ustrd>Invoice 7</Ustrd></RmtInf>
    </CdtTrfTxInf>
  </FIToFICstmrCdtTrf>
</Document>"#;
    let read = files::read_iso20022(text, &all, Party(0)).expect("good");
    let expected =
        Instruction { to: "CHAAJPJT".to_owned(), amount: 199_999, reference: "T-7".to_owned() };
    assert_eq!(read, [expected]);
    let dollars = files::read_iso20022(&text.replace("EUR", "USD"), &all, Party(0));
    assert!(dollars.expect_err("another currency").to_string().contains("it is in USD"));
    assert!(files::read_iso20022("<Document></Document>", &all, Party(0)).is_err());
}

#[test]
fn only_signed_obligations_are_exported_and_long_references_are_truncated() {
    let all = Banks::new().all;
    let listed = |reference: String, signed| ListedObligation {
        from: "Asa".to_owned(),
        to: "Botan".to_owned(),
        amount: 1,
        reference,
        signed,
    };
    let write = |listed: &[ListedObligation]| {
        files::write_iso20022(listed, &all, "id", "2026-12-18T12:00:00Z")
    };
    let long = "é".repeat(36);
    let text = write(&[listed(long.clone(), true), listed("mine".to_owned(), false)]);
    let text = text.expect("one is signed");
    assert!(text.contains("<NbOfTxs>1</NbOfTxs>") && !text.contains("mine"), "{text}");
    assert!(text.contains(&format!("<EndToEndId>{}</EndToEndId>", "é".repeat(35))), "{text}");
    assert!(text.contains(&format!("<RmtInf><Ustrd>{long}</Ustrd></RmtInf>")), "{text}");
    assert!(write(&[listed("mine".to_owned(), false)]).is_err());
}
