//! The writer of statements (*nyūshukkin torihiki meisai*, type 03), whose records have 200 bytes.

use super::charset;
use crate::WriteError;
use crate::order::Purpose;
use crate::statement::{BankStatement, OffLedger, value_date};
use jiff::civil::{Date, date};
use kanjo_api::journal::{JournalEntry, Statement};
use kanjo_types::journal::{PostingKind, Side};
use kanjo_types::{Amount, SignedAmount};
use std::str::FromStr;

const RECORD_BYTES: usize = 200;
/// The first day of the Reiwa era, in which dates are counted.
const REIWA: Date = date(2019, 5, 1);
/// The year before the first of the Heisei era, which precedes Reiwa.
const HEISEI_YEAR_ZERO: i16 = 1988;
/// The width of the EDI information and of the description of an entry.
const REFERENCE_BYTES: usize = 20;

/// The deposit account under which the reader of the file knows the wallet. Its text form is
/// `BANK-BRANCH-NUMBER`, such as `0001-001-1234567`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Account {
    bank: u16,
    branch: u16,
    number: u64,
    /// The digit of its kind, such as 2 for a current account. By default it is an ordinary one.
    pub kind: Option<u8>,
}

impl FromStr for Account {
    type Err = WriteError;

    fn from_str(text: &str) -> Result<Self, WriteError> {
        let parse = || {
            let (bank, rest) = text.split_once('-')?;
            let (branch, number) = rest.split_once('-')?;
            let digits = crate::text::number::<u16>;
            let account = Self {
                bank: digits(bank)?,
                branch: digits(branch)?,
                number: crate::text::number(number)?,
                kind: None,
            };
            (bank.len() == 4 && branch.len() == 3 && number.len() <= 10).then_some(account)
        };
        parse().ok_or_else(|| WriteError::value("account", text, "the form 0001-001-1234567"))
    }
}

/// A field of a record, with its width.
enum Field<'a> {
    /// Digits, padded with zeros. A number that does not fit is refused.
    Number(u128, usize),
    /// An amount in the token's smallest units, written in yen.
    Yen(u128, usize),
    /// Text, padded with spaces or truncated.
    Text(&'a str, usize),
    /// A date as `YYMMDD`, with the year of the era.
    Day(Date),
    /// A value date, with its booking date. It can be in the Heisei era.
    ValueDay(Date, Date),
}

use Field::{Day, Number, Text, ValueDay, Yen};

fn reiwa_year(day: Date) -> i16 {
    day.year() - REIWA.year() + 1
}

/// Returns the first name that the character set can spell, or the empty text.
fn first_name(names: &[String]) -> String {
    names.iter().find_map(|name| charset::name(name)).unwrap_or_default()
}

/// Returns the description and the EDI information of an entry. An id is written whole or not at
/// all, since a part of it could match another invoice.
fn references(entry: &JournalEntry, known: &OffLedger) -> (String, String) {
    let all = known.references(entry);
    let fits = |id: &String| charset::encode(id).count() <= REFERENCE_BYTES;
    let structured = all.all_creditor_references().into_iter().chain(all.documents).find(fits);
    let mut order = all.end_to_end_id.filter(fits);
    let text = Some(all.text.join(" ")).filter(|it| charset::encode(it).any(|byte| byte != b' '));
    let edi = structured.or(text).or_else(|| order.take()).unwrap_or_default();
    let kind = match all.purpose {
        Some(Purpose::Salary) => "キユウヨ",
        Some(Purpose::Bonus) => "シヨウヨ",
        None => entry.kind.name(),
    };
    // A fee has the external id of its payment, and must not pass for it.
    let order = order.filter(|_| entry.kind.is_payment());
    (order.unwrap_or_else(|| kind.to_owned()), edi)
}

/// Returns the number of entries with another wallet for which a file would have no name.
#[must_use]
pub fn count_unnamed(statement: &Statement, known: &OffLedger) -> usize {
    let entries = statement.entries.iter().filter(|entry| entry.counterparty_wallet().is_some());
    entries.filter(|entry| first_name(&known.counterparty(entry).names).is_empty()).count()
}

struct Writer {
    bytes: Vec<u8>,
    decimals: u8,
}

impl Writer {
    fn record(&mut self, fields: &[Field<'_>]) -> Result<(), WriteError> {
        let end = self.bytes.len() + RECORD_BYTES;
        fields.iter().try_for_each(|field| self.field(field))?;
        assert!(self.bytes.len() <= end, "the fields fit in a record");
        self.bytes.resize(end, b' ');
        self.bytes.extend(b"\r\n");
        Ok(())
    }

    fn field(&mut self, field: &Field<'_>) -> Result<(), WriteError> {
        match *field {
            Number(number, width) => {
                let digits = format!("{number:0width$}");
                if digits.len() > width {
                    return Err(WriteError::value("number", number, "fewer digits in its field"));
                }
                self.bytes.extend(digits.bytes());
            }
            Yen(units, width) => {
                let unit = 10u128.checked_pow(self.decimals.into());
                let Some(unit) = unit.filter(|unit| units.is_multiple_of(*unit)) else {
                    let amount = Amount(units).to_decimal(self.decimals);
                    return Err(WriteError::value("amount", amount, "whole yen"));
                };
                self.field(&Number(units / unit, width))?;
            }
            Text(text, width) => {
                let letters = charset::encode(text).chain(std::iter::repeat(b' '));
                self.bytes.extend(letters.take(width));
            }
            Day(day) if day < REIWA || reiwa_year(day) > 99 => {
                return Err(WriteError::value("date", day, "the Reiwa era, from 2019-05-01"));
            }
            Day(day) => self.day(reiwa_year(day), day),
            ValueDay(day, _) if day >= REIWA => self.field(&Day(day))?,
            ValueDay(day, booked) => {
                // The file does not name the era. A reader can tell it only because a value date
                // is never in a year after its booking.
                let year = day.year() - HEISEI_YEAR_ZERO;
                if year <= reiwa_year(booked) {
                    let expected = "dates that cannot be mistaken for one of the Reiwa era";
                    return Err(WriteError::value("value date", day, expected));
                }
                self.day(year, day);
            }
        }
        Ok(())
    }

    fn day(&mut self, year: i16, day: Date) {
        self.bytes.extend(format!("{year:02}{:02}{:02}", day.month(), day.day()).bytes());
    }

    fn entry(
        &mut self,
        number: u128,
        entry: &JournalEntry,
        booked: Date,
        known: &OffLedger,
    ) -> Result<(), WriteError> {
        let other = known.counterparty(entry);
        let name = Some(first_name(&other.names)).filter(|it| !it.is_empty()).or(other.account);
        let (description, edi) = references(entry, known);
        let kind = match entry.kind {
            PostingKind::Reversal => 19,
            PostingKind::Fee | PostingKind::Interest => 18,
            PostingKind::Refund | PostingKind::Settlement => 11,
            kind if kind.is_payment() => 11,
            _ => 14,
        };
        let sending_bank = known.other_bank(entry).filter(|_| entry.direction == Side::Credit);
        self.record(&[
            Number(2, 1),
            Number(number, 8),
            Day(booked),
            ValueDay(value_date(entry)?, booked),
            Number(if entry.direction == Side::Credit { 1 } else { 2 }, 1),
            Number(kind, 2),
            Yen(entry.amount.0, 12),
            // The part in other banks' cheques, then the fields of cheques and the payer's code.
            Number(0, 12),
            Text("", 6 + 6 + 1 + 7 + 3 + 10),
            Text(&name.unwrap_or_default(), 48),
            Text(&sending_bank.unwrap_or_default(), 15),
            // Its branch.
            Text("", 15),
            Text(&description, REFERENCE_BYTES),
            Text(&edi, REFERENCE_BYTES),
        ])
    }
}

/// Returns the overdraft flag of a balance.
fn sign(balance: SignedAmount) -> Field<'static> {
    Number(if balance.loss() > 0 { 2 } else { 1 }, 1)
}

fn magnitude(balance: SignedAmount) -> Field<'static> {
    Yen(balance.gain().max(balance.loss()), 14)
}

/// Writes a wallet's booked entries and balances, with a line break after each record. The
/// statement must be complete up to the ledger time `as_of_ms`, which is also the file's date.
///
/// # Errors
/// [`WriteError`] if the statement has more pages or is not in yen, or a value does not fit.
pub fn write(
    statement: &Statement,
    account: Account,
    known: &OffLedger,
    as_of_ms: u64,
) -> Result<Vec<u8>, WriteError> {
    if !statement.symbol.contains("JPY") {
        return Err(WriteError::value(
            "currency",
            &statement.symbol,
            "yen, with JPY in its symbol",
        ));
    }
    let shown = BankStatement::new(statement, as_of_ms)?;
    let mut writer = Writer { bytes: Vec::new(), decimals: statement.decimals };
    writer.record(&[
        // A header of type 03 in JIS characters.
        Text("1030", 4),
        Day(shown.local(as_of_ms)?.date()),
        Day(shown.from.date()),
        Day(shown.to.date()),
        Number(account.bank.into(), 4),
        Text("", 15),
        Number(account.branch.into(), 3),
        Text("", 15),
        // Unused.
        Number(0, 3),
        Number(account.kind.unwrap_or(1).into(), 1),
        Number(account.number.into(), 10),
        Text(&first_name(&known.owner.names), 40),
        sign(statement.opening_booked),
        // A passbook account.
        Number(1, 1),
        magnitude(statement.opening_booked),
    ])?;
    for (number, entry) in (1..).zip(shown.entries) {
        writer.entry(number, entry, shown.local(entry.time_ms)?.date(), known)?;
    }
    let count = |side| shown.entries.iter().filter(|entry| entry.direction == side).count() as u128;
    let (credits, debits) = (count(Side::Credit), count(Side::Debit));
    writer.record(&[
        Number(8, 1),
        Number(credits, 6),
        Yen(statement.total_credits.0, 13),
        Number(debits, 6),
        Yen(statement.total_debits.0, 13),
        sign(statement.closing_booked),
        magnitude(statement.closing_booked),
        Number(credits + debits, 7),
    ])?;
    // The number of all records, including this one, and of accounts.
    writer.record(&[Number(9, 1), Number(credits + debits + 3, 10), Number(1, 5)])?;
    Ok(writer.bytes)
}
