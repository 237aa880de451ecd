//! Payment initiation: the reader of `pain.001`, and the writer of its status report,
//! `pain.002.001.03`.

use super::envelope::{MessageTypes, definition, messages};
use super::{Agent, MessageHeader, NOT_PROVIDED};
use super::{check_count, check_sum, read_date, read_money, write_id};
use crate::order::{Batch, Party, Transfer};
use crate::xml::{self, Element, Markup};
use crate::{Decimal, Fault, PAYMENTS_MAX, Problem, WriteError, text};
use jiff::civil::Date;

const TYPES: MessageTypes =
    MessageTypes { expected: "a pain.001 message", roots: &[("CstmrCdtTrfInitn", "pain.001")] };
/// Maximum length of the explanation of a status, in characters.
const DETAIL_CHARS_MAX: usize = 105;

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
/// The first [`Problem`], including a count or control sum that does not match.
pub fn read(bytes: &[u8]) -> Result<Initiation, Problem> {
    let file = xml::parse(&text::decode(bytes)?)?;
    let messages = messages(&file, &TYPES)?;
    let [message] = messages.as_slice() else {
        return Err(Fault::Limit(1, "message").at(messages.get(1).map_or(1, |it| it.body.line)));
    };
    let (body, header) = (message.body, message.body.require("GrpHdr")?);
    if body.all("PmtInf").flat_map(|batch| batch.all("CdtTrfTxInf")).count() > PAYMENTS_MAX {
        return Err(Fault::Limit(PAYMENTS_MAX, "payments").at(body.line));
    }
    let batches = body.all("PmtInf").map(batch).collect::<Result<Vec<_>, _>>()?;
    header.require("NbOfTxs")?;
    check_totals(header, &batches)?;
    let definition = definition(body).unwrap_or(message.identifier).to_owned();
    Ok(Initiation { id: header.require_text(&["MsgId"])?, definition, batches })
}

fn check_totals(group: &Element, batches: &[Batch]) -> Result<(), Problem> {
    let amounts = || batches.iter().flat_map(|batch| &batch.transfers).map(|it| it.amount);
    if amounts().next().is_none() {
        return Err(Fault::Empty.at(group.line));
    }
    check_count(group, amounts().count())?;
    check_sum(group, "CtrlSum", amounts())
}

fn batch(element: &Element) -> Result<Batch, Problem> {
    // `CHK` orders a cheque, and `TRA` is a transfer with an advice.
    element
        .require("PmtMtd")?
        .value("TRF", |method| matches!(method, "TRF" | "TRA").then_some(()))?;
    let batch = Batch {
        id: element.require_text(&["PmtInfId"])?,
        debtor: party(element, "Dbtr")?,
        date: execution_date(element.require("ReqdExctnDt")?)?,
        transfers: element.all("CdtTrfTxInf").map(transfer).collect::<Result<_, _>>()?,
    };
    check_totals(element, std::slice::from_ref(&batch))?;
    Ok(batch)
}

/// Reads a date, which from version 8 on is a choice of a date or a time.
fn execution_date(element: &Element) -> Result<Date, Problem> {
    match element.find("DtTm")? {
        Some(time) => time.value("a date and time", |time| text::date(time.split_once('T')?.0)),
        None => read_date(element.find("Dt")?.unwrap_or(element)),
    }
}

fn party(parent: &Element, role: &str) -> Result<Party, Problem> {
    let account = parent.require(&format!("{role}Acct"))?;
    Ok(Party {
        name: parent.first_text(&[&format!("{role}/Nm")])?.unwrap_or_default(),
        bank: Agent::read(parent, &format!("{role}Agt"))?,
        branch: parent.first_text(&[&format!("{role}Agt/BrnchId/Id")])?,
        account_type: account.first_text(&["Tp/Prtry", "Tp/Cd"])?,
        account: account.require_text(&["Id/IBAN", "Id/Othr/Id"])?,
    })
}

fn transfer(element: &Element) -> Result<Transfer, Problem> {
    // An equivalent amount (`EqvtAmt`) would need an exchange rate.
    let (amount, currency) = read_money(element.require("Amt/InstdAmt")?)?;
    if amount == Decimal::default() {
        return Err(Fault::value("InstdAmt", "0", "positive").at(element.line));
    }
    let lines = element.find("RmtInf")?.into_iter().flat_map(|it| it.all("Ustrd"));
    Ok(Transfer {
        line: element.line,
        creditor: party(element, "Cdtr")?,
        amount,
        currency,
        end_to_end_id: element.first_text(&["PmtId/EndToEndId"])?.filter(|id| id != NOT_PROVIDED),
        remittance: lines.map(Element::text).collect::<Result<Vec<_>, _>>()?.join(" "),
    })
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

    fn markup(&self, transfer: &Transfer) -> Result<Markup, WriteError> {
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
        let id =
            write_id("OrgnlEndToEndId", transfer.end_to_end_id.as_deref().unwrap_or(NOT_PROVIDED))?;
        Ok(Markup::nest("TxInfAndSts", [id, Markup::value("TxSts", self.code()), reason]).line())
    }
}

/// Writes the report on every transfer of a message.
///
/// # Errors
/// [`WriteError`] if the schema cannot hold an id or a reason code.
pub fn write_status(
    header: MessageHeader<'_>,
    original: &Initiation,
    mut status_of: impl FnMut(&Batch, &Transfer) -> Status,
) -> Result<String, WriteError> {
    let (mut codes, mut batches) = (Vec::new(), Vec::new());
    for batch in &original.batches {
        let mut parts = vec![write_id("OrgnlPmtInfId", &batch.id)?];
        for transfer in &batch.transfers {
            let status = status_of(batch, transfer);
            codes.push(status.code());
            parts.push(status.markup(transfer)?);
        }
        batches.push(Markup::nest("OrgnlPmtInfAndSts", parts).line());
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
        write_id("OrgnlMsgId", &original.id)?,
        write_id("OrgnlMsgNmId", &original.definition)?,
        Markup::value("OrgnlNbOfTxs", codes.len()),
        Markup::value("GrpSts", group_status),
    ];
    let head =
        [Markup::nest("GrpHdr", [header.markup()?]), Markup::nest("OrgnlGrpInfAndSts", group)];
    Ok(Markup::nest("CstmrPmtStsRpt", head.into_iter().chain(batches)).document("pain.002.001.03"))
}
