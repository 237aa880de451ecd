//! ISO 20022 messages, and the components that they share.
//!
//! Readers match elements by name, so they accept every version of a message that has the same
//! names. They check the fields that they use, and are not schema validators.

pub mod camt;
mod envelope;
pub(crate) mod pacs;
pub mod pacs009;
pub mod pain;

use crate::xml::{Element, Markup, is_printable};
use crate::{Decimal, Fault, Problem, WriteError, excerpt, text};
use jiff::Timestamp;
use jiff::civil::Date;
use kanjo_types::Amount;
use std::fmt;

/// The placeholder for a missing reference.
const NOT_PROVIDED: &str = "NOTPROVIDED";
/// Maximum length of an id, in characters.
const ID_CHARS_MAX: usize = 35;
/// Maximum length of a line of remittance information, in characters.
const REMITTANCE_CHARS_MAX: usize = 140;
/// Maximum number of decimal places and of digits in an amount.
const FRACTION_DIGITS_MAX: usize = 5;
const TOTAL_DIGITS_MAX: usize = 18;

/// A financial institution, by the codes that a message gives for it. It may have none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Agent {
    /// The business identifier code, with or without a branch.
    pub bic: Option<String>,
    /// The clearing system of `member_id`, such as `JPZGN`.
    pub clearing_system: Option<String>,
    /// The clearing system member id.
    pub member_id: Option<String>,
}

impl Agent {
    /// Reads the agent at `path`, if there is one.
    fn read(parent: &Element, path: &str) -> Result<Option<Self>, Problem> {
        let Some(agent) = parent.find(path)? else { return Ok(None) };
        let Some(id) = agent.find("FinInstnId")? else { return Ok(Some(Self::default())) };
        let code = |paths: &[&str]| match id.first_text(paths)? {
            Some(code) if code.chars().count() > ID_CHARS_MAX => {
                Err(Fault::value(path, &code, "a code of at most 35 characters").at(id.line))
            }
            code => Ok(code),
        };
        let (bic, old_bic) = (code(&["BICFI"])?, code(&["BIC", "CmbndId/BIC"])?);
        if bic.is_some() && old_bic.is_some() {
            return Err(Fault::Repeated(format!("the BIC of {path}")).at(id.line));
        }
        Ok(Some(Self {
            bic: bic.or(old_bic),
            clearing_system: code(&["ClrSysMmbId/ClrSysId/Cd", "ClrSysMmbId/ClrSysId/Prtry"])?,
            member_id: code(&["ClrSysMmbId/MmbId", "ClrSysMmbId/Id"])?,
        }))
    }
}

impl fmt::Display for Agent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let system = self.clearing_system.as_ref().map(|it| format!("{it}:")).unwrap_or_default();
        let member = self.member_id.as_ref().map(|id| excerpt(&format!("member id {system}{id}")));
        match (self.bic.as_deref().map(excerpt), member) {
            (Some(bic), Some(member)) => write!(f, "{bic} ({member})"),
            (Some(code), None) | (None, Some(code)) => f.write_str(&code),
            (None, None) => f.write_str("an agent without a BIC or member id"),
        }
    }
}

/// Returns whether text is a business identifier code (ISO 9362) of 8 or 11 characters.
#[must_use]
pub fn is_bic(text: &str) -> bool {
    let fits = |(place, byte): (usize, u8)| {
        byte.is_ascii_uppercase() || (byte.is_ascii_digit() && !matches!(place, 4 | 5))
    };
    matches!(text.len(), 8 | 11) && text.bytes().enumerate().all(fits)
}

fn is_currency(text: &str) -> bool {
    text.len() == 3 && text.bytes().all(|byte| byte.is_ascii_uppercase())
}

fn read_decimal(element: &Element) -> Result<Decimal, Problem> {
    element.value("a positive number such as 1500.25", Decimal::parse)
}

/// Reads an amount with its currency.
fn read_money(element: &Element) -> Result<(Decimal, String), Problem> {
    let currency = element.currency.as_deref().unwrap_or_default();
    if !is_currency(currency) {
        return Err(Fault::value("Ccy", currency, "a currency code such as JPY").at(element.line));
    }
    Ok((read_decimal(element)?, currency.to_owned()))
}

/// Reads an `xs:date`. Its offset, if any, does not change the business day.
fn read_date(element: &Element) -> Result<Date, Problem> {
    element.value("a date such as 2026-03-01", |text| {
        let (date, offset) = text.split_at_checked(10)?;
        let is_offset = matches!(offset.as_bytes(), [] | [b'Z'] | [b'+' | b'-', _, _, b':', _, _]);
        text::date(date).filter(|_| is_offset)
    })
}

/// Checks `NbOfTxs` of a group, if it is stated.
fn check_count(group: &Element, actual: usize) -> Result<(), Problem> {
    let Some(count) = group.find("NbOfTxs")? else { return Ok(()) };
    match count.value("a number", text::number::<u64>)? {
        stated if stated == actual as u64 => Ok(()),
        stated => Err(Fault::Count(stated, actual).at(count.line)),
    }
}

/// Checks the control total `name` of a group, if it is stated.
fn check_sum(
    group: &Element,
    name: &'static str,
    amounts: impl Iterator<Item = Decimal>,
) -> Result<(), Problem> {
    let Some(total) = group.find(name)? else { return Ok(()) };
    let too_large = || Fault::value(name, "", "the sum, which is too large").at(total.line);
    let (stated, actual) = (read_decimal(total)?, Decimal::sum(amounts).ok_or_else(too_large)?);
    if stated == actual { Ok(()) } else { Err(Fault::Sum(name, stated, actual).at(total.line)) }
}

/// The identification of a message that is written.
#[derive(Debug, Clone, Copy)]
pub struct MessageHeader<'a> {
    /// The message id, of 1 to 35 characters.
    pub id: &'a str,
    /// The time of creation.
    pub created: Timestamp,
}

impl MessageHeader<'_> {
    /// Returns the first two elements of every group header.
    fn markup(self) -> Result<Markup, WriteError> {
        let created = Markup::value("CreDtTm", format!("{:.3}", self.created));
        Ok([write_id("MsgId", self.id)?, created].into_iter().collect())
    }
}

fn is_id(text: &str) -> bool {
    (1..=ID_CHARS_MAX).contains(&text.chars().count()) && text.chars().all(is_printable)
}

fn write_id(path: &str, id: &str) -> Result<Markup, WriteError> {
    if is_id(id) {
        return Ok(Markup::value(path, id));
    }
    Err(WriteError::value("id", id, "1 to 35 printable characters"))
}

fn write_optional_id(path: &str, id: Option<&str>) -> Result<Markup, WriteError> {
    id.map_or(Ok(Markup::default()), |id| write_id(path, id))
}

/// A currency in which amounts are written.
#[derive(Debug, Clone, Copy)]
pub struct Currency<'a> {
    code: &'a str,
    decimals: u8,
}

impl<'a> Currency<'a> {
    /// Creates a currency whose amounts are in units of 10^−`decimals`.
    ///
    /// # Errors
    /// [`WriteError`] unless the code has the form of ISO 4217.
    pub fn new(code: &'a str, decimals: u8) -> Result<Self, WriteError> {
        let invalid = || WriteError::value("currency", code, "three capital letters (ISO 4217)");
        is_currency(code).then_some(Self { code, decimals }).ok_or_else(invalid)
    }

    /// Formats an amount with the currency's decimal places, or without its trailing zeros if only
    /// that fits.
    fn number(self, units: u128) -> Result<String, WriteError> {
        let fits = |number: &&str| {
            let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
            fraction.len() <= FRACTION_DIGITS_MAX
                && whole.len() + fraction.len() <= TOTAL_DIGITS_MAX
        };
        let full = Amount(units).to_decimal(self.decimals);
        let short = match self.decimals {
            0 => &full,
            _ => full.trim_end_matches('0').trim_end_matches('.'),
        };
        let found = [full.as_str(), short].into_iter().find(fits).map(str::to_owned);
        found.ok_or_else(|| WriteError::value("amount", &full, "5 decimal places and 18 digits"))
    }

    fn amount(self, name: &str, units: u128) -> Result<Markup, WriteError> {
        Ok(Markup::amount(name, self.code, &self.number(units)?))
    }
}
