//! The reader of transfer files, whose records have 120 bytes: bulk transfers (*sōgō furikomi*,
//! type 21), payrolls (*kyūyo*, 11 and 71) and bonuses (*shōyo*, 12 and 72).

use crate::iso20022::Agent;
use crate::order::{Batch, Party, Purpose, References, TAG_DETAILS, Transfer};
use crate::{Decimal, Fault, PAYMENTS_MAX, Problem, text};
use encoding_rs::SHIFT_JIS;
use jiff::civil::Date;
use kanjo_types::hash::digest_of;
use std::borrow::Cow;

const RECORD_BYTES: usize = 120;
/// The end-of-file mark that older systems append.
const END_OF_FILE: u8 = 0x1a;
/// The record type of a header in EBCDIC.
const EBCDIC_HEADER: u8 = 0xf1;
const BYTE_ORDER_MARK: &[u8] = kanjo_api::spreadsheet::BYTE_ORDER_MARK.as_bytes();

/// The unread fields of a record.
struct Record<'a> {
    rest: &'a [u8],
    number: usize,
}

impl Record<'_> {
    fn raw(&mut self, width: usize) -> String {
        let (field, rest) = self.rest.split_at(width.min(self.rest.len()));
        self.rest = rest;
        SHIFT_JIS.decode_without_bom_handling(field).0.into_owned()
    }

    fn text(&mut self, width: usize) -> String {
        self.raw(width).trim().to_owned()
    }

    /// Reads a field and checks it with `parse`. `expected` describes its form.
    fn value<T>(
        &mut self,
        name: &str,
        width: usize,
        expected: &'static str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, Problem> {
        let field = self.raw(width);
        parse(&field).ok_or_else(|| Fault::value(name, &field, expected).at(self.number))
    }

    fn number(&mut self, name: &str, width: usize) -> Result<u64, Problem> {
        self.value(name, width, "digits", text::number)
    }

    fn digits(&mut self, name: &str, width: usize) -> Result<String, Problem> {
        Ok(format!("{:0width$}", self.number(name, width)?))
    }

    /// Reads a bank, a branch and an account, with `gap` unused bytes before the account.
    fn party(&mut self, gap: usize) -> Result<Party, Problem> {
        let member_id = Some(self.digits("the bank code", 4)?);
        self.raw(15);
        let branch = Some(self.digits("the branch code", 3)?);
        self.raw(15 + gap);
        Ok(Party {
            name: String::new(),
            bank: Some(Agent { bic: None, clearing_system: Some("JPZGN".to_owned()), member_id }),
            branch,
            account_type: Some(self.digits("the account type", 1)?),
            account: self.digits("the account number", 7)?,
        })
    }

    /// Reads an optional code, for which systems write either spaces or zeros.
    fn code(&mut self, width: usize) -> Option<String> {
        Some(self.text(width)).filter(|code| code.contains(|letter| letter != '0'))
    }

    fn header(&mut self, today: Date) -> Result<(Batch, Option<Purpose>), Problem> {
        let purpose = match self.raw(2).as_str() {
            "21" => None,
            "11" | "71" => Some(Purpose::Salary),
            "12" | "72" => Some(Purpose::Bonus),
            "91" => return Err(Fault::DirectDebit.at(self.number)),
            other => {
                let expected = "21 (bulk transfer), 11 or 71 (payroll), or 12 or 72 (bonus)";
                return Err(Fault::value("the file type", other, expected).at(self.number));
            }
        };
        match self.raw(1).as_str() {
            "0" | " " => {}
            "1" => return Err(Fault::Ebcdic.at(self.number)),
            other => return Err(Fault::value("the character code", other, "0").at(self.number)),
        }
        let (id, name) = (format!("{:0>10}", self.text(10)), self.text(40));
        let date = self.value("the date", 4, "MMDD", |text| nearest_date(text, today))?;
        let details = digest_of(TAG_DETAILS, &(&id, &name, purpose));
        let debtor = Party { name, ..self.party(0)? };
        Ok((Batch { line: self.number, id, debtor, date, details, transfers: Vec::new() }, purpose))
    }

    fn transfer(&mut self, purpose: Option<Purpose>) -> Result<Transfer, Problem> {
        let (party, name) = (self.party(4)?, self.text(30));
        let positive = |text: &str| text::number(text).filter(|yen| *yen > 0).map(Decimal::whole);
        let amount = self.value("the amount", 10, "digits and not zero", positive)?;
        // This flag only says whether the payee is new.
        self.raw(1);
        // The padding counts: it tells the first customer code from the second.
        let details = digest_of(TAG_DETAILS, &(&name, self.rest));
        let mut references = References { purpose, ..References::default() };
        if purpose.is_some() {
            // The employee number. The department code after it is of no use for matching.
            references.instruction_id = self.code(10);
        } else if self.rest.get(21) == Some(&b'Y') {
            // The flag turns the two customer codes into EDI information.
            references.text.extend(self.code(20));
        } else {
            references.text.extend([self.code(10), self.code(10)].into_iter().flatten());
        }
        Ok(Transfer {
            line: self.number,
            creditor: Party { name, ..party },
            amount,
            currency: "JPY".to_owned(),
            references,
            details,
        })
    }

    fn check_trailer(&mut self, transfers: &[Transfer]) -> Result<(), Problem> {
        let (count, stated) = (self.number("the count", 6)?, self.number("the total", 12)?);
        let (stated, sum) =
            (Decimal::whole(stated), Decimal::sum(transfers.iter().map(|it| it.amount)));
        let fault = match sum {
            _ if count != transfers.len() as u64 => Fault::Count(count, transfers.len()),
            Some(sum) if count > 0 && sum == stated => return Ok(()),
            Some(sum) if count > 0 => Fault::Sum("trailer", stated, sum),
            _ => Fault::Empty,
        };
        Err(fault.at(self.number))
    }
}

/// Completes `MMDD` with the year that puts it within half a year of today.
fn nearest_date(text: &str, today: Date) -> Option<Date> {
    let (month, day) = text.split_at_checked(2)?;
    let (month, day): (i8, i8) = (text::number(month)?, text::number(day)?);
    let years = match month - today.month() {
        7.. => -1,
        ..=-7 => 1,
        _ => 0,
    };
    Date::new(today.year() + years, month, day).ok()
}

/// Takes the next record, and any line breaks and blank lines after it.
fn next_record<'a>(rest: &mut &'a [u8], number: usize) -> Result<Record<'a>, Problem> {
    let split = rest.split_at_checked(RECORD_BYTES);
    let (record, after) =
        split.filter(|(it, _)| !it.contains(&b'\n')).ok_or_else(|| malformed(number))?;
    // A record starts with its type, so no white space before that belongs to one.
    *rest = after.trim_ascii_start();
    Ok(Record { rest: record, number })
}

fn malformed(number: usize) -> Problem {
    let why = "a record must be 120 half-width characters in Shift_JIS".to_owned();
    Fault::Syntax("Zengin file", why).at(number)
}

/// Returns whether a file starts like a Zengin file, in any character code.
#[must_use]
pub fn is_zengin(bytes: &[u8]) -> bool {
    let first = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes).first();
    matches!(first, Some(&(b'0'..=b'9' | EBCDIC_HEADER)))
}

/// Returns the records in Shift_JIS, without the marks at the start and the end of the file.
fn records(bytes: &[u8]) -> Cow<'_, [u8]> {
    let mut bytes = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes);
    while let [rest @ .., END_OF_FILE | b'\r' | b'\n'] = bytes {
        bytes = rest;
    }
    match str::from_utf8(bytes) {
        // An editor has saved it as UTF-8. No kana in Shift_JIS has the bytes of one in UTF-8.
        Ok(text) if text.chars().all(|it| it.is_ascii() || matches!(it, '｡'..='ﾟ')) => {
            SHIFT_JIS.encode(text).0
        }
        _ => bytes.into(),
    }
}

/// Reads the batches of a file. Its dates have no year, so they are taken to be near `today`.
///
/// # Errors
/// A [`Problem`] for each faulty transfer, up to the first in the file's structure, such as a
/// trailer that does not match or a missing end record.
pub fn read(bytes: &[u8], today: Date) -> Result<Vec<Batch>, Vec<Problem>> {
    text::check_size(bytes)?;
    if bytes.first() == Some(&EBCDIC_HEADER) {
        return Err(Fault::Ebcdic.at(1).into());
    }
    let mut problems = Vec::new();
    let batches = batches(&records(bytes), today, &mut problems);
    let batches = batches.map_err(|last| problems.push(last));
    batches.ok().filter(|_| problems.is_empty()).ok_or(problems)
}

/// Reads the batches without their faulty transfers, which it adds to `problems`.
fn batches(
    mut rest: &[u8],
    today: Date,
    problems: &mut Vec<Problem>,
) -> Result<Vec<Batch>, Problem> {
    let (mut batches, mut open) = (Vec::new(), None::<(Batch, Option<Purpose>)>);
    let (mut number, mut count) = (0, 0);
    while !rest.is_empty() {
        number += 1;
        let mut record = next_record(&mut rest, number)?;
        let is_legal = record.rest.iter().all(|byte| matches!(byte, 0x20..=0x7e | 0xa1..=0xdf));
        match (record.raw(1).as_str(), &mut open) {
            ("2", Some(_)) if count == PAYMENTS_MAX => {
                return Err(Fault::Limit(PAYMENTS_MAX, "payments").at(number));
            }
            ("2", Some((batch, purpose))) => {
                count += 1;
                match if is_legal { record.transfer(*purpose) } else { Err(malformed(number)) } {
                    Ok(transfer) => batch.transfers.push(transfer),
                    Err(problem) => problems.push(problem),
                }
            }
            _ if !is_legal => return Err(malformed(number)),
            ("1", None) => open = Some(record.header(today)?),
            ("8", Some((batch, _))) => {
                // The totals include the transfers that could not be read.
                if problems.is_empty() {
                    record.check_trailer(&batch.transfers)?;
                }
                batches.extend(open.take().map(|(batch, _)| batch));
            }
            ("9", None) if !batches.is_empty() => {
                let is_end = rest.iter().all(|it| it.is_ascii_whitespace() || *it == END_OF_FILE);
                return if is_end { Ok(batches) } else { Err(Fault::AfterEnd.at(number + 1)) };
            }
            (kind, _) => {
                let expected = "in the order header (1), data (2), trailer (8), end (9)";
                return Err(Fault::value("the record type", kind, expected).at(number));
            }
        }
    }
    Err(Fault::Missing("end record".to_owned()).at(number.max(1)))
}
