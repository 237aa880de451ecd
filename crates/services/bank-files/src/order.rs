//! Payment orders: the credit transfers that a company asks its bank to make.

use crate::Decimal;
use crate::iso20022::Agent;
use jiff::civil::Date;

/// A debtor or creditor, with its account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Party {
    /// The name, or empty.
    pub name: String,
    /// The bank. A Zengin bank code is a member id of the clearing system `JPZGN`.
    pub bank: Option<Agent>,
    /// The branch code.
    pub branch: Option<String>,
    /// The kind of account: in Japan, `1` for an ordinary and `2` for a current account.
    pub account_type: Option<String>,
    /// The account number or IBAN.
    pub account: String,
}

/// One credit transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transfer {
    /// The line, or the record of a Zengin file.
    pub line: usize,
    /// The payee.
    pub creditor: Party,
    /// The amount; never zero.
    pub amount: Decimal,
    /// The ISO 4217 code.
    pub currency: String,
    /// The debtor's id of the transfer. Zengin has none.
    pub end_to_end_id: Option<String>,
    /// The text for the payee, or empty: remittance or EDI information, or customer codes.
    pub remittance: String,
}

/// The transfers from one account on one date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The line on which it starts, or the header record of a Zengin file.
    pub line: usize,
    /// `PmtInfId`, or the client code of a Zengin file.
    pub id: String,
    /// The payer.
    pub debtor: Party,
    /// The requested execution date.
    pub date: Date,
    /// The transfers; at least one.
    pub transfers: Vec<Transfer>,
}
