//! The reader of interbank credit transfers: `pacs.008` for customers' payments, and `pacs.009` for
//! banks' own payments and for cover payments.
//!
//! Only a transaction's own fields are read. The customer transfer that a cover payment quotes has
//! agents and amounts with the same names, which say nothing about the settlement.

use super::envelope::{Message, MessageTypes, messages};
use super::{Agent, ID_CHARS_MAX, NOT_PROVIDED, REMITTANCE_CHARS_MAX};
use super::{check_count, check_sum, read_date, read_money};
use crate::interbank::{Agents, Payment, Route, is_uetr};
use crate::xml::{self, Element};
use crate::{Fault, PAYMENTS_MAX, Problem};
use jiff::civil::Date;

const TYPES: MessageTypes = MessageTypes {
    expected: "a pacs.008 or pacs.009 message",
    roots: &[
        ("FIToFICstmrCdtTrf", "pacs.008"),
        ("pacs.008.001.01", "pacs.008"),
        ("FICdtTrf", "pacs.009"),
        ("FinInstnCdtTrf", "pacs.009"),
        ("pacs.009.001.01", "pacs.009"),
    ],
};
const TOTAL: &str = "TtlIntrBkSttlmAmt";

/// Reads the payments of all messages in a file.
pub(crate) fn read(text: &str) -> Result<Vec<Result<Payment, Problem>>, Problem> {
    let file = xml::parse(text)?;
    let mut entries = Vec::new();
    for message in messages(&file, &TYPES)? {
        if entries.len() + message.body.all("CdtTrfTxInf").count().max(1) > PAYMENTS_MAX {
            return Err(Fault::Limit(PAYMENTS_MAX, "payments").at(message.body.line));
        }
        match Group::read(&message) {
            Ok(group) => entries.extend(group.payments(message.body)),
            Err(problem) => entries.push(Err(problem)),
        }
    }
    Ok(entries)
}

/// Reads the sender or receiver of a business application header, which names a bank either as a
/// financial institution or as an organisation with a BIC.
fn header_party(header: &Element, role: &str) -> Result<Option<Agent>, Problem> {
    let bic = header.first_text(&[&format!("{role}/OrgId/Id/OrgId/AnyBIC")])?;
    let bic = bic.map(|bic| bic.chars().take(ID_CHARS_MAX).collect());
    let organisation = bic.map(|bic| Agent { bic: Some(bic), ..Agent::default() });
    Ok(Agent::read(header, &format!("{role}/FIId"))?.or(organisation))
}

/// What the headers of a message say about all its transactions.
struct Group<'a> {
    header: &'a Element,
    id: Option<String>,
    /// Whether debtor and creditor are themselves banks, as in `pacs.009`.
    has_bank_parties: bool,
    is_cleared: bool,
    date: Option<Date>,
    instructing: Option<Agent>,
    instructed: Option<Agent>,
    sender: Option<Agent>,
    receiver: Option<Agent>,
}

impl<'a> Group<'a> {
    fn read(message: &Message<'a>) -> Result<Self, Problem> {
        let header = message.body.require("GrpHdr")?;
        header.require("NbOfTxs")?;
        let method = header.first_text(&["SttlmInf/SttlmMtd"])?;
        if method.as_deref() == Some("COVE") {
            return Err(Fault::Cover.at(header.line));
        }
        let is_copy = |it: &&Element| it.all("CpyDplct").any(|kind| kind.text() != Ok("DUPL"));
        let original = message.header.filter(|it| !is_copy(it));
        let party = |role| original.map_or(Ok(None), |it| header_party(it, role));
        let id = header.first_text(&["MsgId"])?;
        Ok(Self {
            header,
            id: id.filter(|id| id.len() <= REMITTANCE_CHARS_MAX),
            has_bank_parties: message.identifier == "pacs.009",
            is_cleared: method.as_deref() == Some("CLRG"),
            date: header.find("IntrBkSttlmDt")?.map(read_date).transpose()?,
            instructing: Agent::read(header, "InstgAgt")?,
            instructed: Agent::read(header, "InstdAgt")?,
            sender: party("Fr")?,
            receiver: party("To")?,
        })
    }

    /// Reads the transactions, and appends the header's disagreements with them.
    fn payments(&self, body: &Element) -> Vec<Result<Payment, Problem>> {
        let read = |(place, transaction)| self.payment(transaction, place);
        let mut entries: Vec<_> = (1..).zip(body.all("CdtTrfTxInf")).map(read).collect();
        let mut checks = vec![check_count(self.header, entries.len())];
        if entries.is_empty() {
            checks.push(Err(Fault::Empty.at(body.line)));
        } else if entries.iter().all(Result::is_ok) {
            let amounts = || entries.iter().flatten().map(|payment| payment.amount);
            checks.extend(["CtrlSum", TOTAL].map(|name| check_sum(self.header, name, amounts())));
            checks.push(self.check_currency(entries.iter().flatten()));
        }
        entries.extend(checks.into_iter().filter_map(Result::err).map(Err));
        entries
    }

    fn check_currency<'p>(
        &self,
        payments: impl Iterator<Item = &'p Payment>,
    ) -> Result<(), Problem> {
        let Some(total) = self.header.find(TOTAL)? else { return Ok(()) };
        let (_, stated) = read_money(total)?;
        match payments.map(|it| it.currency.clone()).find(|it| *it != stated) {
            Some(other) => Err(Fault::Contradiction("currency", stated, other).at(total.line)),
            None => Ok(()),
        }
    }

    fn payment(&self, transaction: &Element, place: usize) -> Result<Payment, Problem> {
        let line = transaction.line;
        let (amount, currency) = read_money(transaction.require("IntrBkSttlmAmt")?)?;
        let date = transaction.find("IntrBkSttlmDt")?.map(read_date).transpose()?;
        if let (Some(group), Some(own)) = (self.date, date)
            && group != own
        {
            let fault = Fault::Contradiction("settlement date", group.to_string(), own.to_string());
            return Err(fault.at(line));
        }
        Ok(Payment {
            line,
            route: Route::Agents(Box::new(self.agents(transaction)?)),
            amount,
            currency,
            reference: self.reference(transaction, place)?,
            date: date.or(self.date),
        })
    }

    /// Returns the identity of a payment. Only the UETR is unique everywhere; banks assign the next
    /// two, and a customer may reuse an end-to-end id every month.
    fn reference(&self, transaction: &Element, place: usize) -> Result<String, Problem> {
        let ids = transaction.require("PmtId")?;
        if let Some(uetr) = ids.find("UETR")? {
            return uetr.value("a UUID", |text| is_uetr(text).then(|| text.to_ascii_lowercase()));
        }
        for name in ["TxId", "InstrId", "EndToEndId"] {
            if let Some(id) = ids.first_text(&[name])?.filter(|id| id != NOT_PROVIDED) {
                // An export continues a long reference in its remittance information.
                let is_cut = |line: &str| {
                    line.chars().take(ID_CHARS_MAX).collect::<String>().trim_end() == id
                        || super::pacs009::transaction_id(line) == id
                };
                let lines = transaction.all("RmtInf").flat_map(|it| it.all("Ustrd"));
                let whole = lines.filter_map(|line| line.text().ok()).find(|line| {
                    self.has_bank_parties && line.len() <= REMITTANCE_CHARS_MAX && is_cut(line)
                });
                return Ok(whole.map_or(id, str::to_owned));
            }
        }
        let in_message = self.id.as_ref().map(|id| format!("{id}/{place}"));
        in_message.ok_or_else(|| Fault::Missing("payment id".to_owned()).at(ids.line))
    }

    fn agents(&self, transaction: &Element) -> Result<Agents, Problem> {
        let agent = |name| Agent::read(transaction, name);
        let end = |of_party, party| match agent(of_party)? {
            None if self.has_bank_parties => agent(party),
            found => Ok(found),
        };
        let is_forwarded =
            transaction.children.iter().any(|it| it.name.starts_with("PrvsInstgAgt"));
        let intermediaries = [agent("IntrmyAgt1")?, agent("IntrmyAgt2")?, agent("IntrmyAgt3")?];
        Ok(Agents {
            instructing: agent("InstgAgt")?.into_iter().chain(self.instructing.clone()).collect(),
            instructed: agent("InstdAgt")?.into_iter().chain(self.instructed.clone()).collect(),
            sender: self.sender.clone(),
            receiver: self.receiver.clone(),
            origin: end("DbtrAgt", "Dbtr")?.filter(|_| !is_forwarded),
            intermediaries: intermediaries.into_iter().flatten().collect(),
            destination: end("CdtrAgt", "Cdtr")?,
            is_cleared: self.is_cleared,
        })
    }
}
