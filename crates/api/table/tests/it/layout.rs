//! Encodings, separators, headers and the shape of rows.

use crate::{PAYMENTS, assert_read, options, read, read_as, unit};
use kanjo_table::{Column, Content, Schema, Table};

const CLEAN: &str = "to,amount,order_id\nAnn,40.50,A-1\nBob,9.50,A-2\n";
const ROWS: &str = "Ann|40.50|A-1\nBob|9.50|A-2";

#[test]
fn a_file_as_people_save_it_gives_the_rows_of_a_clean_one() {
    for file in [
        CLEAN.to_owned(),
        CLEAN.replace(',', ";"),
        CLEAN.replace(',', "\t"),
        CLEAN.replace(',', "|"),
        CLEAN.replace(',', " , "),
        CLEAN.replace(',', ";").replace('.', ","),
        CLEAN.replace('\n', "\r"),
        CLEAN.replace('\n', "\r\n\r\n"),
        CLEAN.replace('\n', ",,\n,,,,\n"),
        CLEAN.replace("to,amount,order_id", "To,AMOUNT,Order ID"),
        CLEAN.replace("order_id", "orderId"),
        CLEAN.replace(",A-1", ", \"A-1\"").replace("Bob", "\u{a0}Bob\u{200b}"),
        CLEAN.replace("Bob", "\u{feff}to,amount,order_id\nBob"),
        format!("\u{feff}{CLEAN}\u{1a}"),
        format!("sep=;\n{}", CLEAN.replace(',', ";")),
        format!("Payments, March 2026\n\"Total:\",50.00 in all,\n,,\n{CLEAN}"),
        format!("Payments, March; 2026\n{}", CLEAN.replace(',', "\t")),
        ",to,amount,,order_id,note\n0,Ann,40.50,,A-1,\"a\nb\"\n1,Bob,9.50,,A-2".to_owned(),
    ] {
        assert_read(&read(&file, &[]), ROWS, file);
    }
}

#[test]
fn an_encoding_is_never_guessed() {
    let western = b"to,amount\r\nAnn,1\r\nSch\xe4fer-17,2\r\n";
    assert_read(&read(western, &[]), "!line 3: the text is not valid UTF-8", western);
    assert_read(&read(western, &[]), "!--encoding", western);
    assert_eq!(read(western, &["--encoding", "windows-1252"]), "Ann|1.00\nSchäfer-17|2.00");
    assert_eq!(read(b"to,amount\n\x8e\x52\x93\x63,1", &["--encoding", "CP932"]), "山田|1.00");
    assert_read(&read("to,amount\nJosé,1", &["--encoding", "latin1"]), "!is UTF-8", "José");
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    assert_eq!(read(utf16(&format!("\u{feff}{CLEAN}")), &["--encoding", "shift_jis"]), ROWS);
    assert_read(&read(utf16(CLEAN), &[]), "!--encoding utf-16le", "UTF-16 without a mark");
    assert_eq!(read(utf16(CLEAN), &["--encoding", "utf-16le"]), ROWS);
}

#[test]
fn a_message_names_the_cause_of_a_file_that_cannot_be_read() {
    for (file, expected) in [
        ("PK\u{3}\u{4}", "!a workbook"),
        ("\n,,\n", "!the file is empty"),
        ("Ann,1\n", "!line 1: there is no column to among 'Ann', '1'"),
        ("Report\n\nto;total\nAnn;1\n", "!line 3: there is no column amount among 'to', 'total'"),
        ("to,amount,fee,Branch\n", "!unknown columns: 'fee', 'Branch'"),
        ("to,amount,date,Value Date\n", "!the column date occurs more than once"),
        ("Ann,1\nto,amount\nZoe,2\n", "!line 1: it is above the header on line 2"),
        ("to,amount,note\nAnn,1\n,1,Total:\n", "!line 3: it is a row of totals"),
        ("to,amount\nAnn,1,500\n", "!line 2: its cells do not match"),
        ("to,amount,\nAnn,1,500\n", "!line 2: its cells do not match"),
        ("to,amount,note\nAnn,1,\"a\nBob,2,b\n", "!line 2: a quote is not closed"),
        ("to,amount,note\nAnn,1,\"a\nBob,2,b\nEve,3,\"c\n", "!line 2: a quote is not closed"),
        ("to,amount,note\nAnn,1,\"\nBob,2,\"\n", "!line 2: a quote is not closed"),
        ("to,amount,order_id\nAnn,1,\"Big\" order\n", "!line 2: a quote is not closed"),
        ("to,amount,order_id,note\nAnn,1, \"a,b\"\n", "!line 2: a space before a quote"),
    ] {
        assert_read(&read(file, &[]), expected, file);
    }
    let long = format!("to,amount{}{}", "\n".repeat(200_000), "é,".repeat(200_000));
    assert_read(&read(long, &[]), "!line 200001: a row has more than", "a long row");
}

#[test]
fn an_amount_that_a_comma_may_have_split_is_refused() {
    for (row, expected) in [
        ("Ann,2,400.00,BILL-31", "!2,400.00 could be one amount"),
        ("Ann,2,400,BILL-31", "!2,400 could be one amount"),
        ("Ann,2,400,BILL-31,", "!could be one amount"),
        ("Ann,2, 400.00,BILL-31", "!could be one amount"),
        ("Ann,-$2,400", "!could be one amount"),
        ("Ann,1,200,000", "!could be one amount"),
        ("Ann,12,50,BILL-31", "!12,50 could be one amount"),
        ("Ann,\"2,400.00\",BILL-31", "Ann|2400.00|BILL-31"),
        ("Ann,\"2\",400,paid", "Ann|2.00|400"),
        ("Ann,2.00,400,paid", "Ann|2.00|400"),
        ("Ann,2,400,", "Ann|2.00|400"),
        ("Ann,2000,400", "Ann|2000.00|400"),
        ("Ann,2,400ABC", "Ann|2.00|400ABC"),
    ] {
        assert_read(&read(format!("to,amount,order_id,note\n{row}"), &[]), expected, row);
    }
    assert_eq!(read("amount,to\n2,400", &[]), "400|2.00");
}

#[test]
fn an_export_of_another_system_loads_with_mapped_filled_and_ignored_columns() {
    let file = "id,Amount,Fee,Net,Created (UTC),,Customer Email\n\
        txn_1,10.00,0.59,9.41,2026-03-07 23:30,x,ann@example.com\n";
    let mut words = vec!["--column", "amount=net", "--column", "date=Created (UTC)"];
    words.extend(["--column", "order_id=id", "--fill", "to=shop"]);
    assert_read(&read(file, &words), "!unknown columns: 'Fee', 'Customer Email'", &words);
    words.push("--ignore-other-columns");
    assert_eq!(read(file, &words), "shop|9.41|txn_1|2026-03-07");

    let (unit, mistyped) = (unit("USD", 2), options(&["--column", "amount=Nett"]));
    let table = Table::open(CLEAN, PAYMENTS, &unit, &mistyped).unwrap();
    assert_eq!(table.lacking_titles().collect::<Vec<_>>(), ["Nett"]);
    let unknown = options(&["--fill", "payee=shop"]).check_names(&[PAYMENTS]).unwrap_err();
    assert!(unknown.to_string().contains("no column 'payee'"), "{unknown}");
}

#[test]
fn a_list_of_ids_may_have_a_title_but_no_id_above_its_header() {
    const IDS: Schema =
        Schema { columns: &[Column::new("id", Content::Text)], required: &[&["id"]], ignored: &[] };
    for (file, expected) in [
        ("Our customers\nid\nK-1", "K-1"),
        ("Customers\n\nid\nK-1", "K-1"),
        ("sep=;\nid;\nK-1;", "K-1"),
        ("A-1\nid\nK-1", "!line 1: it is above the header"),
        ("id\nDoe, J.", "!line 2: its cells do not match"),
    ] {
        assert_read(&read_as(IDS, &unit("USD", 2), file, &[]), expected, file);
    }
}
