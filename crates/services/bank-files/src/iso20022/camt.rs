//! Cash management: the writers of the account report `camt.052.001.08`, the statement
//! `camt.053.001.08` and the debit and credit notification `camt.054.001.08`.

use super::{Currency, ID_CHARS_MAX, MessageHeader, NOT_PROVIDED, REMITTANCE_CHARS_MAX};
use super::{is_id, write_id, write_optional_id};
use crate::WriteError;
use crate::order::{Purpose, References, iso_11649};
use crate::statement::{BankStatement, OffLedger, value_date};
use crate::xml::Markup;
use jiff::ZonedDateTime;
use kanjo_api::journal::{JournalEntry, Statement};
use kanjo_types::SignedAmount;
use kanjo_types::journal::{PostingKind, Side};

/// Maximum length of an account number and of a name, in characters.
const ACCOUNT_CHARS_MAX: usize = 34;
const NAME_CHARS_MAX: usize = 140;

/// The kind of message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Report {
    /// `camt.052`: booked entries and open holds, with the interim booked and available balance.
    Interim,
    /// `camt.053`: booked entries, with the opening and closing booked and available balance.
    Statement,
    /// `camt.054`: booked entries only.
    Notification,
}

/// Writes a wallet's statement, which must be complete up to the ledger time `as_of_ms`.
///
/// # Errors
/// [`WriteError`] if the statement has more pages, or the schema cannot hold an amount or the
/// token's symbol.
pub fn write(
    report: Report,
    header: MessageHeader<'_>,
    statement: &Statement,
    known: &OffLedger,
    as_of_ms: u64,
) -> Result<String, WriteError> {
    let currency = Currency::new(&statement.symbol, statement.decimals)?;
    let shown = BankStatement::new(statement, as_of_ms)?;
    let wallet = statement.wallet.to_string();
    let account = [
        account_id(known.owner.account.as_deref().unwrap_or(&wallet)),
        Markup::value("Ccy", currency.code),
        Markup::value("Prxy/Id", &wallet),
        first_name("Ownr/Nm", &known.owner.names),
    ];
    let mut parts = vec![
        write_id("Id", header.id)?,
        Markup::value("CreDtTm", format!("{:.3}", header.created)),
        Markup::nest("FrToDt", [time("FrDtTm", &shown.from), time("ToDtTm", &shown.to)]),
        Markup::nest("Acct", account).line(),
    ];
    let closing = match report {
        Report::Interim => Some(["ITBD", "ITAV"]),
        Report::Statement => Some(["CLBD", "CLAV"]),
        Report::Notification => None,
    };
    if let Some([booked, available]) = closing {
        parts.push(balance("OPBD", statement.opening_booked, &shown.from, currency)?);
        parts.push(balance(booked, statement.closing_booked, &shown.to, currency)?);
        parts.push(balance("OPAV", statement.opening_available, &shown.from, currency)?);
        parts.push(balance(available, statement.closing_available, &shown.to, currency)?);
    }
    let total = |name, side, sum| -> Result<Markup, WriteError> {
        let count = shown.entries.iter().filter(|entry| entry.direction == side).count();
        let sum = Markup::value("Sum", currency.number(sum)?);
        Ok(Markup::nest(name, [Markup::value("NbOfNtries", count), sum]))
    };
    let totals = [
        total("TtlCdtNtries", Side::Credit, statement.total_credits.0)?,
        total("TtlDbtNtries", Side::Debit, statement.total_debits.0)?,
    ];
    parts.push(Markup::nest("TxsSummry", totals).line());
    for one in shown.entries {
        parts.push(entry(one, known, &shown.local(one.time_ms)?, currency)?);
    }
    if report == Report::Interim {
        for hold in statement.open_holds() {
            // The journal does not name the payee of a hold.
            let hold = JournalEntry { direction: Side::Debit, counterparty: String::new(), ..hold };
            parts.push(entry(&hold, known, &shown.local(hold.time_ms)?, currency)?);
        }
    }
    let (definition, message, name) = match report {
        Report::Interim => ("camt.052.001.08", "BkToCstmrAcctRpt", "Rpt"),
        Report::Statement => ("camt.053.001.08", "BkToCstmrStmt", "Stmt"),
        Report::Notification => ("camt.054.001.08", "BkToCstmrDbtCdtNtfctn", "Ntfctn"),
    };
    let parts = [Markup::nest("GrpHdr", [header.markup()?]), Markup::nest(name, parts).line()];
    Ok(Markup::nest(message, parts).document(definition))
}

/// Identifies an account. An id of the ledger loses its constant prefix, which would not fit.
fn account_id(id: &str) -> Markup {
    let is_iban = matches!(id.as_bytes(), [b'A'..=b'Z', b'A'..=b'Z', b'0'..=b'9', b'0'..=b'9', rest @ ..]
        if !rest.is_empty() && rest.iter().all(u8::is_ascii_alphanumeric));
    let data = id.split_once('1').filter(|_| id.len() > ACCOUNT_CHARS_MAX).map_or(id, |it| it.1);
    Markup::text(if is_iban { "Id/IBAN" } else { "Id/Othr/Id" }, data, ACCOUNT_CHARS_MAX)
}

fn first_name(path: &str, names: &[String]) -> Markup {
    Markup::text(path, names.first().map_or("", String::as_str), NAME_CHARS_MAX)
}

/// Returns the name and the account of the other side, which only a pending entry lacks.
fn related_party(entry: &JournalEntry, known: &OffLedger) -> Markup {
    if entry.counterparty.is_empty() {
        return Markup::default();
    }
    let role = if entry.direction == Side::Debit { "Cdtr" } else { "Dbtr" };
    let holder = known.counterparty(entry);
    let wallet = entry.counterparty_wallet().map(|wallet| wallet.to_string());
    let account = [
        account_id(holder.account.as_ref().or(wallet.as_ref()).unwrap_or(&entry.counterparty)),
        wallet.map(|wallet| Markup::value("Prxy/Id", wallet)).unwrap_or_default(),
    ];
    let name = first_name(&format!("{role}/Pty/Nm"), &holder.names);
    Markup::nest("RltdPties", [name, Markup::nest(&format!("{role}Acct"), account)])
}

/// Identifies the bank of the other side by its token, if that is another bank.
fn related_agent(entry: &JournalEntry, known: &OffLedger) -> Markup {
    let Some(bank) = known.other_bank(entry) else { return Markup::default() };
    let role = if entry.direction == Side::Debit { "Cdtr" } else { "Dbtr" };
    let id = [Markup::text("Id", &bank, ID_CHARS_MAX), Markup::value("Issr", "Kanjo")];
    Markup::nest(&format!("RltdAgts/{role}Agt/FinInstnId/Othr"), id)
}

/// Returns the ISO 20022 bank transaction code, and the kind of the entry as a proprietary one.
fn transaction_code(entry: &JournalEntry) -> Markup {
    let (transfer, returned, other) = match entry.direction {
        Side::Debit => ("ICDT", "RCDT", "MDOP"),
        Side::Credit => ("RCDT", "ICDT", "MCOP"),
    };
    let (domain, family, sub_family) = match entry.kind {
        PostingKind::Refund | PostingKind::Return => ("PMNT", returned, "RRTN"),
        PostingKind::Settlement => ("PMNT", transfer, "FICT"),
        PostingKind::Fee => ("ACMT", other, "CHRG"),
        PostingKind::Interest => ("ACMT", other, "INTR"),
        PostingKind::Reversal | PostingKind::Claim | PostingKind::Booking => {
            ("ACMT", other, "ADJT")
        }
        kind if !kind.is_payment() => ("ACMT", other, "OTHR"),
        _ if entry.counterparty_token.is_some() => ("PMNT", transfer, "DMCT"),
        _ => ("PMNT", transfer, "BOOK"),
    };
    let family = [Markup::value("Cd", family), Markup::value("SubFmlyCd", sub_family)];
    let domain = [Markup::value("Cd", domain), Markup::nest("Fmly", family)];
    let kind =
        [Markup::text("Cd", entry.kind.name(), ID_CHARS_MAX), Markup::value("Issr", "Kanjo")];
    Markup::nest("BkTxCd", [Markup::nest("Domn", domain), Markup::nest("Prtry", kind)])
}

fn time(path: &str, time: &ZonedDateTime) -> Markup {
    Markup::value(path, format!("{:.3}", time.timestamp().display_with_offset(time.offset())))
}

fn indicator(side: Side) -> Markup {
    Markup::value("CdtDbtInd", if side == Side::Debit { "DBIT" } else { "CRDT" })
}

fn balance(
    code: &str,
    amount: SignedAmount,
    at: &ZonedDateTime,
    currency: Currency<'_>,
) -> Result<Markup, WriteError> {
    let parts = [
        Markup::value("Tp/CdOrPrtry/Cd", code),
        currency.amount("Amt", amount.gain().max(amount.loss()))?,
        indicator(if amount.loss() > 0 { Side::Debit } else { Side::Credit }),
        Markup::value("Dt/Dt", at.date()),
    ];
    Ok(Markup::nest("Bal", parts).line())
}

fn creditor_reference(reference: &str) -> Markup {
    let kind = [Markup::value("CdOrPrtry/Cd", "SCOR"), Markup::value("Issr", "ISO")];
    let kind = iso_11649(reference).map(|_| Markup::nest("Tp", kind)).unwrap_or_default();
    Markup::nest("Strd/CdtrRefInf", [kind, Markup::value("Ref", reference)])
}

fn remittance(references: &References) -> Markup {
    let lines = references.text.iter().filter(|line| iso_11649(line).is_none()).flat_map(|text| {
        let text: Vec<char> = text.chars().filter(|it| super::is_printable(*it)).collect();
        let lines = text.chunks(REMITTANCE_CHARS_MAX).map(String::from_iter);
        lines.map(|line| Markup::value("Ustrd", line)).collect::<Vec<_>>()
    });
    let documents = references.documents.iter().map(|it| Markup::value("Strd/RfrdDocInf/Nb", it));
    let assigned = references.all_creditor_references();
    let assigned = assigned.iter().map(|it| creditor_reference(it));
    let parts: Vec<_> = lines.chain(documents).chain(assigned).collect();
    if parts.is_empty() { Markup::default() } else { Markup::nest("RmtInf", parts) }
}

fn entry(
    entry: &JournalEntry,
    known: &OffLedger,
    booked: &ZonedDateTime,
    currency: Currency<'_>,
) -> Result<Markup, WriteError> {
    let letter = if entry.direction == Side::Debit { 'D' } else { 'C' };
    // The same in every statement, so that an importer recognises an entry that it has seen.
    let id = format!("{}-{}-{}{letter}", entry.height, entry.position, entry.posting);
    let mut references = known.references(entry);
    // An external id can be too long, and a part of it could match another order.
    references.text.extend(references.end_to_end_id.take_if(|id| !is_id(id)));
    let ids = [
        write_id("AcctSvcrRef", &id)?,
        write_optional_id("InstrId", references.instruction_id.as_deref())?,
        write_id("EndToEndId", references.end_to_end_id.as_deref().unwrap_or(NOT_PROVIDED))?,
    ];
    let purpose = references.purpose.map(|purpose| match purpose {
        Purpose::Salary => "SALA",
        Purpose::Bonus => "BONU",
    });
    let details = [
        Markup::nest("Refs", ids),
        currency.amount("Amt", entry.amount.0)?,
        indicator(entry.direction),
        related_party(entry, known),
        related_agent(entry, known),
        write_optional_id("Purp/Cd", purpose)?,
        remittance(&references),
        Markup::value("AddtlTxInf", entry.transaction_id),
    ];
    let if_booked = |date| if entry.is_booked { date } else { Markup::default() };
    let parts = [
        write_id("NtryRef", &id)?,
        currency.amount("Amt", entry.amount.0)?,
        indicator(entry.direction),
        Markup::value("RvslInd", entry.kind == PostingKind::Reversal),
        Markup::value("Sts/Cd", if entry.is_booked { "BOOK" } else { "PDNG" }),
        if_booked(time("BookgDt/DtTm", booked)),
        if_booked(Markup::value("ValDt/Dt", value_date(entry)?)),
        write_id("AcctSvcrRef", &id)?,
        transaction_code(entry),
        Markup::nest("NtryDtls/TxDtls", details),
    ];
    Ok(Markup::nest("Ntry", parts).line())
}
