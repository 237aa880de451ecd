//! Import and export of obligations: CSV, and the ISO 20022 interbank credit transfers `pacs.008`
//! (for customers) and `pacs.009` (for banks' own payments).

use crate::config::Arrangement;
use crate::control::{Instruction, ListedObligation};
use kanjo_netting::Party;
use kanjo_types::Amount;
use kanjo_types::amount::ParseAmountError;
use serde::{Deserialize, Serialize};

const PACS_009: &str = "urn:iso:std:iso:20022:tech:xsd:pacs.009.001.08";
/// The ISO 20022 placeholder for a missing reference.
const NOT_PROVIDED: &str = "NOTPROVIDED";
/// Maximum length of a payment id, in characters.
const ID_MAX: usize = 35;

/// The reason a file could not be read or written. No part of it is used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// The file is not CSV with the required columns.
    #[error("invalid obligations file: {0}; it needs the columns to, amount and reference")]
    Csv(String),
    /// The file is not a supported ISO 20022 message.
    #[error("not a pacs.008 or pacs.009 message: {0}")]
    Xml(String),
    /// No obligation is signed by both banks, and only those are exported.
    #[error("there is nothing to write: no obligation is signed by both banks")]
    NothingSigned,
    /// An entry is invalid.
    #[error("entry {place}: {why}")]
    Entry {
        /// The entry's one-based position.
        place: usize,
        /// A description of the problem.
        why: EntryError,
    },
}

/// The reason one obligation, in a file or a command, is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The reference is empty.
    #[error("it has no reference, which is needed to detect duplicates")]
    NoReference,
    /// An ISO 20022 transfer has no id to use as the reference.
    #[error("it has no payment id")]
    NoPaymentId,
    /// The amount is not a decimal number of the currency.
    #[error(transparent)]
    Amount(#[from] ParseAmountError),
    /// The amount does not fit in 64 bits.
    #[error("{0} exceeds the maximum amount of an obligation")]
    TooLarge(String),
    /// The first currency is not the second, which is the arrangement's.
    #[error("it is in {0}; this arrangement nets {1}")]
    Currency(String, String),
    /// The payer is the bank with this BIC.
    #[error("it is owed by {0}, not by this bank")]
    OtherPayer(String),
    /// The payee is not identified.
    #[error("it has no BIC for the creditor's bank")]
    NoCreditorBic,
    /// The payee's BIC is unknown.
    #[error("no bank of the arrangement has the BIC {0}")]
    UnknownBic(String),
    /// The payee's name is not among those listed.
    #[error("there is no bank '{}'; the banks are {}", .0, .1.join(", "))]
    UnknownBank(String, Vec<String>),
    /// This bank cannot appear in an ISO 20022 message.
    #[error("{0} has no BIC on its card")]
    BankWithoutBic(String),
}

#[derive(Debug, Serialize, Deserialize)]
struct CsvInputRow {
    to: String,
    amount: String,
    reference: String,
}

/// Parses a decimal amount of the currency into smallest units.
fn amount(text: &str, all: &Arrangement) -> Result<u64, EntryError> {
    let amount = Amount::parse_decimal(text.trim(), all.decimals)?;
    u64::try_from(amount.0).map_err(|_| EntryError::TooLarge(text.to_owned()))
}

/// Reads instructions from CSV with the case-insensitive columns `to`, `amount` and `reference`.
///
/// # Errors
/// [`FileError`] with the missing column or the invalid entry.
pub fn read_csv(text: &str, all: &Arrangement) -> Result<Vec<Instruction>, FileError> {
    let wrong = |error: csv::Error| FileError::Csv(error.to_string());
    let mut reader = csv::ReaderBuilder::new().trim(csv::Trim::All).from_reader(text.as_bytes());
    let columns = reader.headers().map_err(wrong)?;
    let columns: csv::StringRecord = columns.iter().map(str::to_lowercase).collect();
    for needed in ["to", "amount", "reference"] {
        if !columns.iter().any(|column| column == needed) {
            return Err(FileError::Csv(format!("it has no column {needed}")));
        }
    }
    reader.set_headers(columns);
    let mut found = Vec::new();
    for (place, line) in (1..).zip(reader.deserialize::<CsvInputRow>()) {
        let line = line.map_err(wrong)?;
        if line.reference.is_empty() {
            return Err(FileError::Entry { place, why: EntryError::NoReference });
        }
        let amount = amount(&line.amount, all).map_err(|why| FileError::Entry { place, why })?;
        found.push(Instruction { to: line.to, amount, reference: line.reference });
    }
    Ok(found)
}

#[derive(Debug, Serialize)]
struct CsvOutputRow<'a> {
    from: &'a str,
    to: &'a str,
    amount: String,
    reference: &'a str,
    signed: bool,
}

/// Writes obligations as CSV, with the payer in the first column.
///
/// # Errors
/// [`FileError::Csv`], which cannot occur since the output is in memory.
pub fn write_csv(listed: &[ListedObligation], all: &Arrangement) -> Result<String, FileError> {
    let fail = |error: &dyn std::fmt::Display| FileError::Csv(error.to_string());
    let mut writer = csv::Writer::from_writer(Vec::new());
    for one in listed {
        let ListedObligation { from, to, reference, signed, .. } = one;
        let amount = Amount(u128::from(one.amount)).to_decimal(all.decimals);
        let line = CsvOutputRow { from, to, amount, reference, signed: *signed };
        writer.serialize(line).map_err(|error| fail(&error))?;
    }
    let bytes = writer.into_inner().map_err(|error| fail(&error))?;
    String::from_utf8(bytes).map_err(|error| fail(&error))
}

/// The fields of both message types that identify payer, payee and amount.
#[derive(Debug, Serialize, Deserialize)]
struct Document {
    #[serde(rename = "@xmlns", default, skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    #[serde(rename = "FIToFICstmrCdtTrf", default, skip_serializing_if = "Option::is_none")]
    pacs_008: Option<Transfers>,
    #[serde(rename = "FICdtTrf", default, skip_serializing_if = "Option::is_none")]
    pacs_009: Option<Transfers>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Transfers {
    #[serde(rename = "GrpHdr", default)]
    header: Header,
    #[serde(rename = "CdtTrfTxInf", default)]
    transfers: Vec<Transfer>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Header {
    #[serde(rename = "MsgId", default)]
    id: String,
    #[serde(rename = "CreDtTm", default)]
    created: String,
    #[serde(rename = "NbOfTxs", default)]
    count: String,
    #[serde(rename = "SttlmInf", default)]
    settlement: Settlement,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Settlement {
    #[serde(rename = "SttlmMtd", default)]
    method: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct Transfer {
    #[serde(rename = "PmtId")]
    id: PaymentId,
    #[serde(rename = "IntrBkSttlmAmt")]
    amount: Money,
    #[serde(rename = "Dbtr", default, skip_serializing_if = "Option::is_none")]
    debtor: Option<Agent>,
    #[serde(rename = "DbtrAgt", default, skip_serializing_if = "Option::is_none")]
    debtor_agent: Option<Agent>,
    #[serde(rename = "CdtrAgt", default, skip_serializing_if = "Option::is_none")]
    creditor_agent: Option<Agent>,
    #[serde(rename = "Cdtr", default, skip_serializing_if = "Option::is_none")]
    creditor: Option<Agent>,
    /// Written but never read: incoming remittance information is free text.
    #[serde(rename = "RmtInf", skip_deserializing, skip_serializing_if = "Option::is_none")]
    remittance: Option<Remittance>,
}

#[derive(Debug, Serialize)]
struct Remittance {
    #[serde(rename = "Ustrd")]
    text: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct PaymentId {
    #[serde(rename = "InstrId", default, skip_serializing_if = "Option::is_none")]
    instruction: Option<String>,
    #[serde(rename = "EndToEndId", default)]
    end_to_end: String,
    #[serde(rename = "TxId", default, skip_serializing_if = "Option::is_none")]
    transaction: Option<String>,
    #[serde(rename = "UETR", default, skip_serializing_if = "Option::is_none")]
    unique: Option<String>,
}

impl PaymentId {
    /// Returns the id that identifies the payment. The first three candidates are unique and
    /// assigned by banks. The last is chosen by the customer, who may reuse it every month.
    fn reference(&self) -> Option<&String> {
        let Self { instruction, end_to_end, transaction, unique } = self;
        let all = [transaction.as_ref(), unique.as_ref(), instruction.as_ref(), Some(end_to_end)];
        all.into_iter().flatten().find(|id| !id.is_empty() && *id != NOT_PROVIDED)
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Money {
    #[serde(rename = "@Ccy")]
    currency: String,
    #[serde(rename = "$text")]
    value: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Agent {
    #[serde(rename = "FinInstnId", default, skip_serializing_if = "Option::is_none")]
    institution: Option<Institution>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Institution {
    #[serde(rename = "BICFI", default, skip_serializing_if = "Option::is_none")]
    bic: Option<String>,
}

fn bic(agent: Option<&Agent>) -> Option<&str> {
    agent?.institution.as_ref()?.bic.as_deref()
}

/// Reads the instructions from bank `me` to the creditors' banks from a `pacs.008` or `pacs.009`
/// message.
///
/// # Errors
/// [`FileError`] if the message is invalid, or a transfer has another payer, another currency or an
/// unknown bank.
pub fn read_iso20022(
    text: &str,
    all: &Arrangement,
    me: Party,
) -> Result<Vec<Instruction>, FileError> {
    let wrong = |why: String| FileError::Xml(why);
    let document: Document =
        quick_xml::de::from_str(text).map_err(|error| wrong(error.to_string()))?;
    let (transfers, is_pacs_009) = match (document.pacs_008, document.pacs_009) {
        (Some(found), None) => (found.transfers, false),
        (None, Some(found)) => (found.transfers, true),
        _ => return Err(wrong("it has neither FIToFICstmrCdtTrf nor FICdtTrf".to_owned())),
    };
    let read = |(place, one): (usize, &Transfer)| {
        transfer(one, is_pacs_009, all, me).map_err(|why| FileError::Entry { place, why })
    };
    (1..).zip(&transfers).map(read).collect()
}

fn transfer(
    one: &Transfer,
    is_pacs_009: bool,
    all: &Arrangement,
    me: Party,
) -> Result<Instruction, EntryError> {
    // In pacs.009 the debtor and creditor are the banks; in pacs.008 their agents are.
    let (payer, payee) = if is_pacs_009 {
        (one.debtor.as_ref(), one.creditor.as_ref())
    } else {
        (one.debtor_agent.as_ref(), one.creditor_agent.as_ref())
    };
    let payee = bic(payee).ok_or(EntryError::NoCreditorBic)?;
    if let Some(payer) = bic(payer)
        && all.find(payer) != Some(me)
    {
        return Err(EntryError::OtherPayer(payer.to_owned()));
    }
    if all.find(payee).is_none() {
        return Err(EntryError::UnknownBic(payee.to_owned()));
    }
    let Money { currency, value } = &one.amount;
    if *currency != all.currency {
        return Err(EntryError::Currency(currency.clone(), all.currency.clone()));
    }
    let reference = one.id.reference().ok_or(EntryError::NoPaymentId)?.clone();
    Ok(Instruction { to: payee.to_owned(), amount: amount(value, all)?, reference })
}

/// Converts a reference to a payment id. If the id is truncated, also returns the full text as
/// remittance information.
fn payment_id(reference: &str) -> (PaymentId, Option<Remittance>) {
    // Omit characters that XML cannot represent.
    let is_representable =
        |letter: &char| !letter.is_control() && !"\u{fffe}\u{ffff}".contains(*letter);
    let text: String = reference.chars().filter(is_representable).collect();
    let id: String = text.chars().take(ID_MAX).collect();
    let is_truncated = id.len() < text.len();
    let end_to_end = if id.is_empty() { NOT_PROVIDED.to_owned() } else { id };
    let id = PaymentId { end_to_end, ..PaymentId::default() };
    (id, is_truncated.then_some(Remittance { text }))
}

/// Writes the obligations signed by both banks as a `pacs.009` message. `id` and `created` (ISO
/// 8601) go into its header.
///
/// # Errors
/// [`FileError::NothingSigned`], or [`FileError::Entry`] for a bank without a BIC.
pub fn write_iso20022(
    listed: &[ListedObligation],
    all: &Arrangement,
    id: &str,
    created: &str,
) -> Result<String, FileError> {
    let agent = |name: &str| {
        let card = all.find(name).and_then(|party| all.card(party));
        let bic = card.and_then(|card| card.bic.clone());
        let bic = bic.ok_or_else(|| EntryError::BankWithoutBic(name.to_owned()))?;
        Ok(Some(Agent { institution: Some(Institution { bic: Some(bic) }) }))
    };
    let transfer = |(place, one): (usize, &ListedObligation)| {
        let parties = agent(&one.from).and_then(|from| Ok((from, agent(&one.to)?)));
        let (debtor, creditor) = parties.map_err(|why| FileError::Entry { place, why })?;
        let (id, remittance) = payment_id(&one.reference);
        Ok(Transfer {
            id,
            amount: Money {
                currency: all.currency.clone(),
                value: Amount(u128::from(one.amount)).to_decimal(all.decimals),
            },
            debtor,
            debtor_agent: None,
            creditor_agent: None,
            creditor,
            remittance,
        })
    };
    let signed = listed.iter().filter(|one| one.signed);
    let transfers = (1..).zip(signed).map(transfer).collect::<Result<Vec<_>, FileError>>()?;
    if transfers.is_empty() {
        return Err(FileError::NothingSigned);
    }
    let header = Header {
        id: id.to_owned(),
        created: created.to_owned(),
        count: transfers.len().to_string(),
        settlement: Settlement { method: "CLRG".to_owned() },
    };
    let document = Document {
        namespace: Some(PACS_009.to_owned()),
        pacs_008: None,
        pacs_009: Some(Transfers { header, transfers }),
    };
    let text = quick_xml::se::to_string_with_root("Document", &document);
    let text = text.map_err(|error| FileError::Xml(error.to_string()))?;
    Ok(format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{text}\n"))
}
