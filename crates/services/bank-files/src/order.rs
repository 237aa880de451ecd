//! Payment orders: the credit transfers that a company asks its bank to make.

use crate::Decimal;
use crate::iso20022::Agent;
use borsh::{BorshDeserialize, BorshSerialize};
use jiff::civil::Date;
use kanjo_types::Hash;
use kanjo_types::hash::Tag;

pub(crate) const TAG_DETAILS: Tag = Tag(b"kanjo/bank-dt/1\0");

/// What a transfer pays, if its file has a type for that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Purpose {
    /// A salary.
    Salary,
    /// A bonus.
    Bonus,
}

/// The references by which the payer and the payee match a transfer. None is empty or shortened.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct References {
    /// `InstrId`: the id between the debtor and its bank. In a payroll, the employee number.
    pub instruction_id: Option<String>,
    /// `EndToEndId`: the debtor's id of the transfer, which the payee sees too.
    pub end_to_end_id: Option<String>,
    /// The structured references that the payee has assigned, such as `RF18539007547034`.
    pub creditor_references: Vec<String>,
    /// The numbers of the invoices and other documents that it pays.
    pub documents: Vec<String>,
    /// The lines of text for the payee: remittance or EDI information, or customer codes.
    pub text: Vec<String>,
    /// The purpose.
    pub purpose: Option<Purpose>,
}

impl References {
    /// Returns the creditor references, followed by those of ISO 11649 that are in the text.
    #[must_use]
    pub fn all_creditor_references(&self) -> Vec<String> {
        let mut all = self.creditor_references.clone();
        for line in &self.text {
            let words = line.split(|it: char| !it.is_ascii_alphanumeric());
            for found in std::iter::once(line.as_str()).chain(words).filter_map(iso_11649) {
                if !all.contains(&found) {
                    all.push(found);
                }
            }
        }
        all
    }
}

/// Returns the electronic form of an ISO 11649 creditor reference whose check digits are right.
pub(crate) fn iso_11649(text: &str) -> Option<String> {
    let reference = text.replace(' ', "").to_ascii_uppercase();
    let (head, body) = reference.split_at_checked(4)?;
    crate::text::number::<u8>(head.strip_prefix("RF")?)?;
    let remainder = body.chars().chain(head.chars()).try_fold(0, |remainder, letter| {
        let value = letter.to_digit(36)?;
        Some((remainder * if value < 10 { 10 } else { 100 } + value) % 97)
    })?;
    (remainder == 1 && (1..=21).contains(&body.len())).then_some(reference)
}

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
    /// The references.
    pub references: References,
    /// A digest of all that the file states about the transfer besides its amount and the payee's
    /// account, including the fields that are not read.
    pub details: Hash,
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
    /// A digest of all that the batch states about its transfers besides the date and the payer's
    /// account. It leaves out `PmtInfId` and the totals, which only describe the file.
    pub details: Hash,
    /// The transfers; at least one.
    pub transfers: Vec<Transfer>,
}
