//! Interbank payments, from `pacs.008` and `pacs.009` messages or from CSV.

use crate::iso20022::{Agent, pacs};
use crate::{Decimal, Fault, Problem, spreadsheet, text};
use jiff::civil::Date;
use kanjo_table::{Options, Unit};

/// A payment between two banks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payment {
    /// The line on which the payment starts.
    pub line: usize,
    /// The banks.
    pub route: Route,
    /// The interbank settlement amount.
    pub amount: Decimal,
    /// The currency.
    pub currency: String,
    /// The identity: the UETR in lower case, or else the most specific other id.
    pub reference: String,
    /// The interbank settlement date.
    pub date: Option<Date>,
}

/// What a file says about the banks of a payment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Route {
    /// Names or codes from a spreadsheet.
    Names {
        /// The payer, if stated.
        from: Option<String>,
        /// The payee.
        to: String,
    },
    /// The agents of an ISO 20022 message.
    Agents(Box<Agents>),
}

/// The agents of a payment. The amount settles between the instructing and the instructed agent;
/// the others matter only if a message omits those.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agents {
    /// `InstgAgt` of the transaction and of the group, as far as present.
    pub instructing: Vec<Agent>,
    /// `InstdAgt` of the transaction and of the group, as far as present.
    pub instructed: Vec<Agent>,
    /// `Fr` of the business application header, unless the message is a copy.
    pub sender: Option<Agent>,
    /// `To` of the business application header, unless the message is a copy.
    pub receiver: Option<Agent>,
    /// The debtor's agent or, in `pacs.009`, else the debtor. `None` if the payment has already
    /// passed through a previous instructing agent.
    pub origin: Option<Agent>,
    /// The intermediary agents, in the order in which the payment reaches them.
    pub intermediaries: Vec<Agent>,
    /// The creditor's agent or, in `pacs.009`, else the creditor.
    pub destination: Option<Agent>,
    /// Whether the payment settles through a clearing system, which may be the header's receiver.
    pub is_cleared: bool,
}

/// Returns whether text has the form of a unique end-to-end transaction reference: a UUID.
#[must_use]
pub fn is_uetr(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}

/// Reads a file of `pacs.008` and `pacs.009` messages, or of CSV in `unit` and with `options`.
///
/// The result is never empty. If it holds any problem, no payment of the file may be booked.
#[must_use]
pub fn read(bytes: &[u8], unit: &Unit, options: &Options) -> Vec<Result<Payment, Problem>> {
    let text = text::decode(bytes, options.encoding());
    let entries = text.and_then(|text| match text.trim_start().starts_with('<') {
        true => pacs::read(&text),
        false => spreadsheet::read(&text, unit, options),
    });
    match entries {
        Ok(entries) if entries.is_empty() => vec![Err(Fault::Empty.at(1))],
        Ok(entries) => entries,
        Err(problem) => vec![Err(problem)],
    }
}
