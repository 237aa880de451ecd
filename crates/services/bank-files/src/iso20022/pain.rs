//! Payment initiation: the reader of `pain.001`, and the writer of its status report,
//! `pain.002.001.03`.

use super::envelope::{MessageTypes, definition, messages};
use super::{Agent, MessageHeader, NOT_PROVIDED, is_id};
use super::{check_count, check_sum, read_date, read_money, write_id, write_optional_id};
use crate::error::collect_all;
use crate::order::{Batch, Party, References, Transfer};
use crate::xml::{self, Element, Markup};
use crate::{Decimal, Fault, PAYMENTS_MAX, Problem, WriteError, excerpt, text};
use jiff::civil::Date;
use kanjo_runtime::text::UTF_8;
use std::collections::BTreeSet;

const TYPES: MessageTypes =
    MessageTypes { expected: "a pain.001 message", roots: &[("CstmrCdtTrfInitn", "pain.001")] };
/// Maximum length of the explanation of a status, in characters.
const DETAIL_CHARS_MAX: usize = 105;
/// The children of a batch that are not among its [details](Batch::details).
const BATCH_FIELDS: [&str; 9] = [
    "PmtInfId",
    "PmtMtd",
    "BtchBookg",
    "NbOfTxs",
    "CtrlSum",
    "ReqdExctnDt",
    "DbtrAcct",
    "DbtrAgt",
    "CdtTrfTxInf",
];
/// The same for a [transfer](Transfer::details).
const TRANSFER_FIELDS: [&str; 3] = ["Amt", "CdtrAgt", "CdtrAcct"];

/// A `pain.001` message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Initiation {
    /// The message id.
    pub id: String,
    /// The message definition, such as `pain.001.001.03`.
    pub definition: String,
    /// The batches; at least one.
    pub batches: Vec<Batch>,
}

/// Reads a file with one message, of version 3 or later.
///
/// # Errors
/// A [`Problem`] for each faulty batch or transfer, or one for the message, such as a count or
/// control sum that does not match.
pub fn read(bytes: &[u8]) -> Result<Initiation, Vec<Problem>> {
    let file = xml::parse(&text::decode(bytes, UTF_8)?)?;
    let messages = messages(&file, &TYPES)?;
    let [message] = messages.as_slice() else {
        let line = messages.get(1).map_or(1, |it| it.body.line);
        return Err(Fault::Limit(1, "message").at(line).into());
    };
    let body = message.body;
    let header = message.body.require("GrpHdr")?;
    let count = |batch: &Element| batch.all("CdtTrfTxInf").count().max(1);
    if body.all("PmtInf").map(count).sum::<usize>() > PAYMENTS_MAX {
        return Err(Fault::Limit(PAYMENTS_MAX, "payments").at(body.line).into());
    }
    let batches = collect_all(body.all("PmtInf").map(batch))?;
    header.require("NbOfTxs")?;
    check_totals(header, &batches)?;
    let definition = definition(body).filter(|it| is_id(it)).unwrap_or(message.identifier);
    let id = read_id(header.require("MsgId")?)?;
    Ok(Initiation { id, definition: definition.to_owned(), batches })
}

/// Reads an id. A status report must be able to repeat it.
fn read_id(element: &Element) -> Result<String, Problem> {
    element.value("1 to 35 printable characters", |id| is_id(id).then(|| id.to_owned()))
}

/// Refuses a choice with both its alternatives, since another reader could take the other one.
fn check_choice(element: &Element, what: &str, [one, other]: [&str; 2]) -> Result<(), Problem> {
    match (element.find(one)?, element.find(other)?) {
        (Some(_), Some(second)) => Err(Fault::Repeated(what.to_owned()).at(second.line)),
        _ => Ok(()),
    }
}

fn check_totals(group: &Element, batches: &[Batch]) -> Result<(), Problem> {
    let amounts = || batches.iter().flat_map(|batch| &batch.transfers).map(|it| it.amount);
    if amounts().next().is_none() {
        return Err(Fault::Empty.at(group.line));
    }
    check_count(group, amounts().count())?;
    check_sum(group, "CtrlSum", amounts())
}

fn batch(element: &Element) -> Result<Batch, Vec<Problem>> {
    // `CHK` orders a cheque, and `TRA` is a transfer with an advice.
    element
        .require("PmtMtd")?
        .value("TRF", |method| matches!(method, "TRF" | "TRA").then_some(()))?;
    let batch = Batch {
        line: element.line,
        id: read_id(element.require("PmtInfId")?)?,
        debtor: party(element, "Dbtr")?,
        date: execution_date(element.require("ReqdExctnDt")?)?,
        details: element.digest(&BATCH_FIELDS),
        transfers: collect_all(element.all("CdtTrfTxInf").map(transfer))?,
    };
    check_totals(element, std::slice::from_ref(&batch))?;
    let account = element.require("DbtrAcct")?;
    let currencies: BTreeSet<_> = batch.transfers.iter().map(|it| &it.currency).collect();
    currencies.into_iter().try_for_each(|currency| check_currency(account, currency))?;
    Ok(batch)
}

/// Reads a date, which from version 8 on is a choice of a date or a time.
fn execution_date(element: &Element) -> Result<Date, Problem> {
    check_choice(element, "the execution date", ["Dt", "DtTm"])?;
    match element.find("DtTm")? {
        Some(time) => time.value("a date and time", |time| text::date(time.split_once('T')?.0)),
        None => read_date(element.find("Dt")?.unwrap_or(element)),
    }
}

/// Refuses an account in another currency than its transfer, which would order an exchange.
fn check_currency(account: &Element, currency: &str) -> Result<(), Problem> {
    let Some(other) = account.first_text(&["Ccy"])?.filter(|it| it != currency) else {
        return Ok(());
    };
    Err(Fault::Contradiction("currency", excerpt(&other), currency.to_owned()).at(account.line))
}

/// Splits a Zengin member id of seven digits into the codes of its bank and its branch.
fn split_branch(bank: &mut Agent) -> Option<String> {
    let is_zengin = matches!(bank.clearing_system.as_deref(), None | Some("JPZGN"));
    let id = bank.member_id.as_mut().filter(|id| is_zengin && id.len() == 7)?;
    text::number::<u32>(id).map(|_| id.split_off(4))
}

fn party(parent: &Element, role: &str) -> Result<Party, Problem> {
    let account = parent.require(&format!("{role}Acct"))?;
    check_choice(account, "the account number", ["Id/IBAN", "Id/Othr"])?;
    let mut bank = Agent::read(parent, &format!("{role}Agt"))?;
    let stated = parent.first_text(&[&format!("{role}Agt/BrnchId/Id")])?;
    let branch = match (bank.as_mut().and_then(split_branch), stated) {
        (Some(own), Some(stated)) if own != stated => {
            return Err(Fault::Contradiction("branch", own, excerpt(&stated)).at(parent.line));
        }
        (own, stated) => own.or(stated),
    };
    // On paper, an IBAN is in groups of four.
    let iban: Option<String> =
        account.first_text(&["Id/IBAN"])?.map(|it| it.split_whitespace().collect());
    Ok(Party {
        name: parent.first_text(&[&format!("{role}/Nm")])?.unwrap_or_default(),
        bank,
        branch,
        account_type: account.first_text(&["Tp/Prtry", "Tp/Cd"])?,
        account: match iban {
            Some(iban) => iban.to_ascii_uppercase(),
            None => account.require_text(&["Id/IBAN", "Id/Othr/Id"])?,
        },
    })
}

fn transfer(element: &Element) -> Result<Transfer, Problem> {
    // An equivalent amount (`EqvtAmt`) would need an exchange rate.
    let (amount, currency) = read_money(element.require("Amt/InstdAmt")?)?;
    check_choice(element, "the amount", ["Amt/InstdAmt", "Amt/EqvtAmt"])?;
    check_currency(element.require("CdtrAcct")?, &currency)?;
    if amount == Decimal::default() {
        return Err(Fault::value("InstdAmt", "0", "positive").at(element.line));
    }
    Ok(Transfer {
        line: element.line,
        creditor: party(element, "Cdtr")?,
        amount,
        currency,
        references: references(element)?,
        details: element.digest(&TRANSFER_FIELDS),
    })
}

fn references(transfer: &Element) -> Result<References, Problem> {
    let optional_id = |parent: &Element, path: &str| {
        parent.find(path)?.filter(|it| it.text() != Ok("")).map(read_id).transpose()
    };
    let end_to_end_id = transfer.find("PmtId/EndToEndId")?.map(read_id).transpose()?;
    let mut found = References {
        instruction_id: optional_id(transfer, "PmtId/InstrId")?,
        end_to_end_id: end_to_end_id.filter(|id| id != NOT_PROVIDED),
        ..References::default()
    };
    let Some(remittance) = transfer.find("RmtInf")? else { return Ok(found) };
    let mut lines: Vec<_> = remittance.all("Ustrd").collect();
    for part in remittance.all("Strd") {
        for document in part.all("RfrdDocInf") {
            found.documents.extend(optional_id(document, "Nb")?);
        }
        found.creditor_references.extend(optional_id(part, "CdtrRefInf/Ref")?);
        lines.extend(part.all("AddtlRmtInf"));
    }
    for line in lines {
        found.text.extend(Some(line.text()?.to_owned()).filter(|text| !text.is_empty()));
    }
    Ok(found)
}

/// The outcome of a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    /// The debtor's account has been debited (`ACSC`).
    Settled,
    /// The transfer awaits its date or an approval (`PDNG`).
    Pending,
    /// The transfer will not be made (`RJCT`).
    Rejected {
        /// The ISO 20022 status reason code, such as `AM04` for insufficient funds.
        code: &'static str,
        /// An explanation, which is truncated to 105 characters.
        detail: String,
    },
}

impl Status {
    fn code(&self) -> &'static str {
        match self {
            Self::Settled => "ACSC",
            Self::Pending => "PDNG",
            Self::Rejected { .. } => "RJCT",
        }
    }

    fn markup(&self, references: &References) -> Result<Markup, WriteError> {
        let reason = match self {
            Self::Rejected { code, .. } if !(1..=4).contains(&code.len()) => {
                return Err(WriteError::value("reason code", code, "1 to 4 characters"));
            }
            Self::Rejected { code, detail } => {
                let detail = Markup::text("AddtlInf", detail, DETAIL_CHARS_MAX);
                Markup::nest("StsRsnInf", [write_id("Rsn/Cd", code)?, detail])
            }
            Self::Settled | Self::Pending => Markup::default(),
        };
        let References { instruction_id, end_to_end_id, .. } = references;
        let parts = [
            write_optional_id("OrgnlInstrId", instruction_id.as_deref())?,
            write_id("OrgnlEndToEndId", end_to_end_id.as_deref().unwrap_or(NOT_PROVIDED))?,
            Markup::value("TxSts", self.code()),
            reason,
        ];
        Ok(Markup::nest("TxInfAndSts", parts).line())
    }
}

/// The outcome of a transfer, with the ids that its message gave it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransferStatus<'a> {
    /// The id of its batch.
    pub batch: &'a str,
    /// Its own ids.
    pub references: &'a References,
    /// The outcome.
    pub status: Status,
}

/// Writes the report on every transfer of the message with this id and definition.
///
/// # Errors
/// [`WriteError`] if the schema cannot hold an id or a reason code.
pub fn write_status(
    header: MessageHeader<'_>,
    id: &str,
    definition: &str,
    transfers: &[TransferStatus<'_>],
) -> Result<String, WriteError> {
    let codes: Vec<_> = transfers.iter().map(|transfer| transfer.status.code()).collect();
    let mut batches = Vec::new();
    for batch in transfers.chunk_by(|one, next| one.batch == next.batch) {
        let id = batch.first().map(|first| write_id("OrgnlPmtInfId", first.batch));
        let parts = id.into_iter().chain(batch.iter().map(|it| it.status.markup(it.references)));
        batches
            .push(Markup::nest("OrgnlPmtInfAndSts", parts.collect::<Result<Vec<_>, _>>()?).line());
    }
    let first = *codes.first().ok_or(WriteError::Empty)?;
    let group_status = if codes.iter().all(|code| *code == first) {
        first
    } else if codes.contains(&Status::Settled.code()) {
        "PART"
    } else {
        Status::Pending.code()
    };
    let group = [
        write_id("OrgnlMsgId", id)?,
        write_id("OrgnlMsgNmId", definition)?,
        Markup::value("OrgnlNbOfTxs", codes.len()),
        Markup::value("GrpSts", group_status),
    ];
    let head =
        [Markup::nest("GrpHdr", [header.markup()?]), Markup::nest("OrgnlGrpInfAndSts", group)];
    Ok(Markup::nest("CstmrPmtStsRpt", head.into_iter().chain(batches)).document("pain.002.001.03"))
}
