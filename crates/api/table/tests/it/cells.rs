//! The spellings of amounts, dates and text.

use crate::{PAYMENTS, assert_read, read, read_as, unit};

/// Reads cells of one column, each in a row of its own.
fn column(name: &str, separator: char, cells: &[&str], words: &[&str]) -> String {
    let fill = if name == "amount" { "to=" } else { "amount=" };
    let rows: String = cells.iter().map(|cell| format!("\"{cell}\"{separator}\n")).collect();
    let words = [words, &["--fill", fill, "--fill", "to="]].concat();
    read(format!("{name}{separator}note\n{rows}"), &words)
}

#[test]
fn an_amount_with_one_meaning_is_read_in_any_spelling() {
    let spellings = ["1820.40", "1820.4000", "1,820.40", "+1820.40", "1.820,40", "1820,4"];
    let decorated = ["1 820,40", "1\u{202f}820,40", "1'820.40", "$1,820.40", "USD 1820.40"];
    for cell in spellings.into_iter().chain(decorated).chain(["1820.40 usd", "１，８２０．４０"])
    {
        for separator in [',', ';', '\t'] {
            assert_read(&column("amount", separator, &[cell], &[]), "1820.40", cell);
        }
    }
    for cell in ["-250", "−250", "250-", "(250)", "($250.00)", "$ (250.00)", "-$250", "△250"] {
        assert_read(&column("amount", ',', &[cell], &[]), "-250.00", cell);
    }
    for (cell, expected) in [
        (".5", "0.50"),
        ("5.", "5.00"),
        ("1'500.-", "1500.00"),
        ("12,–", "12.00"),
        (" $-   ", "0.00"),
        ("-0", "0.00"),
        ("0.100", "0.10"),
        ("1.234.567", "1234567.00"),
        ("12,34,567.00", "1234567.00"),
        ("0.125", "!more than the currency's 2 decimal places"),
        ("€5", "!it is in EUR, but must be in USD"),
        ("5 GBP", "!it is in GBP"),
        ("about 5", "!not an amount"),
        ("1.5E+03", "!has rounded"),
        (&"9".repeat(40), "!too large"),
    ] {
        assert_read(&column("amount", ',', &[cell], &[]), expected, cell);
    }
    for cell in ["--5", "(-5)", "5%", "1,23,4", "1.2.3", "1 2", "5k", "5 CR", "1²", ".", "1e3"] {
        assert_read(&column("amount", ',', &[cell], &[]), "!not an amount", cell);
    }
}

#[test]
fn an_amount_with_two_meanings_needs_another_amount_or_an_option() {
    let [point, comma] = [["--decimal-mark", "point"], ["--decimal-mark", "comma"]];
    for (separator, cells, words, expected) in [
        (',', &["1.820"][..], &[][..], "!--decimal-mark"),
        (',', &["1.820", "12.50"], &[], "!ambiguous"),
        (',', &["1.820"], &point, "1.82"),
        (',', &["1.820"], &comma, "1820.00"),
        (',', &["1,820"], &[], "1820.00"),
        (',', &["1,820", "12,50"], &[], "!ambiguous"),
        (';', &["1.820"], &[], "!ambiguous"),
        (';', &["1,820"], &[], "!ambiguous"),
        (';', &["1.820", "12,50"], &[], "1820.00\n12.50"),
        (';', &["1,820", "12.50"], &[], "1820.00\n12.50"),
        (';', &["1,820", "12.50", "12,50"], &[], "!ambiguous"),
        (';', &["12.50"], &comma, "!that --decimal-mark names"),
    ] {
        assert_read(&column("amount", separator, cells, words), expected, (separator, cells));
    }
    for (currency, decimals, file, expected) in [
        ("KWD", 3, "to,amount\nAnn,1.820", "Ann|1.820"),
        ("KWD", 3, "to\tamount\nAnn\t1,820", "!ambiguous"),
        ("DJPY", 0, "to,amount\nAnn,\"¥1,500.00\"", "Ann|1500"),
        ("DJPY", 0, "to,amount\nAnn,\"15,00\"", "!ambiguous"),
    ] {
        assert_read(&read_as(PAYMENTS, &unit(currency, decimals), file, &[]), expected, file);
    }
}

#[test]
fn a_date_with_one_meaning_is_read_in_any_spelling() {
    let numeric = ["2024-03-17", "2024/3/17", "2024.03.17", "20240317", "17.3.2024", "3/17/2024"];
    let named = ["17 Mar 2024", "March 17, 2024", "17-Mar-24", "2024-Mar-17", "2024年3月17日"];
    let timed = ["2024-03-17 00:00:00", "3/17/2024 11:59 PM", "2024-03-17T23:59:59.999"];
    let zoned = ["2024-03-18T03:00:00Z", "2024-03-18 12:00:00+09", "2024-03-17T00:00:00.000Z"];
    for cell in [&numeric[..], &named, &timed, &zoned, &["2024-03-17 20:00 -0700"]].concat() {
        assert_read(&column("date", ',', &[cell], &[]), "2024-03-17", cell);
    }
    for cell in ["2024-01-32", "2023-02-29", "45368", "3/17", "soon", "2024-03-17 25:00", "1-1-1"] {
        assert_read(&column("date", ',', &[cell], &[]), "!not a date", cell);
    }
}

#[test]
fn a_date_with_two_meanings_needs_another_date_or_an_option() {
    let [dmy, mdy, ymd] = ["dmy", "mdy", "ymd"].map(|order| ["--date-order", order]);
    for (cells, words, expected) in [
        (&["07/03/2024"][..], &[][..], "!--date-order"),
        (&["03/03/2024"], &[], "2024-03-03"),
        (&["07/03/2024"], &dmy, "2024-03-07"),
        (&["07/03/2024", "2024-01-02"], &mdy, "2024-07-03\n2024-01-02"),
        (&["07/03/2024", "25/03/2024"], &[], "2024-03-07\n2024-03-25"),
        (&["04.03.2026", "3/17/2026"], &[], "!ambiguous"),
        (&["07/03/2024", "25 March 2024"], &[], "!ambiguous"),
        (&["07/03/2024", "25/03/2024", "03/25/2024"], &[], "!ambiguous"),
        (&["25/03/2024"], &mdy, "!in the order that --date-order names"),
        (&["24/03/17"], &[], "!ambiguous"),
        (&["24/03/17"], &ymd, "2024-03-17"),
    ] {
        assert_read(&column("date", ',', cells, words), expected, cells);
    }
}

#[test]
fn text_is_kept_unless_a_program_has_damaged_it() {
    for (cell, expected) in [
        ("007", "007"),
        ("'007", "007"),
        ("=\"\"007\"\"", "007"),
        ("'=1+1", "=1+1"),
        ("O'Brien", "O'Brien"),
        ("1E5", "1E5"),
        ("\\N", ""),
        ("4.00638E+12", "!has rounded"),
        ("4,00638E+12", "!has rounded"),
        ("#N/A", "!the error of a formula"),
        ("Sch\u{fffd}fer", "!has replaced a character"),
        ("a\tb", "!control character"),
    ] {
        assert_read(&column("order_id", ';', &[cell], &[]), expected, cell);
    }
}
