//! Cash management: the writers of the account report `camt.052.001.08`, the statement
//! `camt.053.001.08` and the debit and credit notification `camt.054.001.08`.

use super::{
    Currency, ID_CHARS_MAX, MessageHeader, REMITTANCE_CHARS_MAX, write_id, write_optional_id,
};
use crate::WriteError;
use crate::order::References;
use crate::statement::BankStatement;
use crate::xml::Markup;
use jiff::ZonedDateTime;
use kanjo_api::journal::{JournalEntry, Statement};
use kanjo_types::journal::{PostingKind, Side};
use kanjo_types::{SignedAmount, TransactionId, WalletId};
use std::collections::HashMap;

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

/// What a bank knows about a wallet beyond the ledger.
#[derive(Debug, Clone, Default)]
pub struct Account<'a> {
    /// The number under which the reader knows the wallet: an IBAN, or at most 34 characters.
    pub number: &'a str,
    /// The transfers of payment files, by the transaction that paid each.
    pub transfers: HashMap<TransactionId, PaidTransfer>,
}

/// A transfer as its payment file stated it. The ledger holds only a shortened reference.
#[derive(Debug, Clone)]
pub struct PaidTransfer {
    /// The payer's account number.
    pub debtor_account: String,
    /// The payee's account number.
    pub creditor_account: String,
    /// The references.
    pub references: References,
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
    account: Option<&Account<'_>>,
    as_of_ms: u64,
) -> Result<String, WriteError> {
    let currency = Currency::new(&statement.symbol, statement.decimals)?;
    let shown = BankStatement::new(statement, as_of_ms)?;
    let wallet = statement.wallet;
    let id = account.map_or_else(|| account_id(wallet), |it| account_number(it.number));
    let names = [id, Markup::value("Ccy", currency.code), Markup::value("Nm", wallet)];
    let mut parts = vec![
        write_id("Id", header.id)?,
        Markup::value("CreDtTm", format!("{:.3}", header.created)),
        Markup::nest("FrToDt", [time("FrDtTm", &shown.from), time("ToDtTm", &shown.to)]),
        Markup::nest("Acct", names).line(),
    ];
    let closing = match report {
        Report::Interim => Some(["ITBD", "ITAV"]),
        Report::Statement => Some(["CLBD", "CLAV"]),
        Report::Notification => None,
    };
    if let Some([booked, available]) = closing {
        parts.push(balance("OPBD", statement.opening_balance, &shown.from, currency)?);
        parts.push(balance(booked, statement.closing_balance, &shown.to, currency)?);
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
        let transfer = account.and_then(|it| it.transfers.get(&one.transaction_id));
        // The fee of a transfer has the same transaction.
        let transfer = transfer.filter(|_| one.kind == PostingKind::Payment);
        parts.push(entry(one, transfer, &shown.local(one.time_ms)?, currency)?);
    }
    if report == Report::Interim {
        for hold in statement.open_holds() {
            // The journal does not name the payee of a hold.
            let hold = JournalEntry { direction: Side::Debit, counterparty: String::new(), ..hold };
            parts.push(entry(&hold, None, &shown.local(hold.time_ms)?, currency)?);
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

/// Identifies a wallet by its id without the constant prefix, since only 34 characters fit.
fn account_id(wallet: WalletId) -> Markup {
    let text = wallet.to_string();
    Markup::value("Id/Othr/Id", text.split_once('1').map_or(text.as_str(), |(_, data)| data))
}

fn account_number(number: &str) -> Markup {
    let is_iban = matches!(number.as_bytes(), [b'A'..=b'Z', b'A'..=b'Z', b'0'..=b'9', b'0'..=b'9', rest @ ..]
        if !rest.is_empty() && rest.iter().all(u8::is_ascii_alphanumeric));
    Markup::value(if is_iban { "Id/IBAN" } else { "Id/Othr/Id" }, number)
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

fn remittance(references: &References) -> Markup {
    let lines = references.text.iter().flat_map(|text| {
        let text: Vec<char> = text.chars().filter(|it| super::is_printable(*it)).collect();
        let lines = text.chunks(REMITTANCE_CHARS_MAX).map(String::from_iter);
        lines.map(|line| Markup::value("Ustrd", line)).collect::<Vec<_>>()
    });
    let documents = references.documents.iter().map(|it| Markup::value("Strd/RfrdDocInf/Nb", it));
    let assigned = references.creditor_references.iter();
    let assigned = assigned.map(|it| Markup::value("Strd/CdtrRefInf/Ref", it));
    let parts: Vec<_> = lines.chain(documents).chain(assigned).collect();
    if parts.is_empty() { Markup::default() } else { Markup::nest("RmtInf", parts) }
}

/// Returns the references that the ledger holds for an entry.
fn ledger_references(entry: &JournalEntry) -> References {
    let external_id = entry.label.as_ref().and_then(|label| label.external_id.clone());
    let end_to_end_id = external_id.filter(|id| super::is_id(id));
    References { end_to_end_id, text: vec![entry.reference.clone()], ..References::default() }
}

fn entry(
    entry: &JournalEntry,
    transfer: Option<&PaidTransfer>,
    booked: &ZonedDateTime,
    currency: Currency<'_>,
) -> Result<Markup, WriteError> {
    let (letter, other_account, other_number) = match entry.direction {
        Side::Debit => ('D', "RltdPties/CdtrAcct", transfer.map(|it| &it.creditor_account)),
        Side::Credit => ('C', "RltdPties/DbtrAcct", transfer.map(|it| &it.debtor_account)),
    };
    // The same in every statement, so that an importer recognises an entry that it has seen.
    let id = format!("{}-{}-{}{letter}", entry.height, entry.position, entry.posting);
    let counterparty = other_number.map(|number| account_number(number));
    let counterparty = counterparty.or_else(|| entry.counterparty.parse().ok().map(account_id));
    let references = transfer.map_or_else(|| ledger_references(entry), |it| it.references.clone());
    let own_id = references.instruction_id.as_deref().filter(|_| entry.direction == Side::Debit);
    let ids = [
        write_id("AcctSvcrRef", &id)?,
        write_optional_id("InstrId", own_id)?,
        write_optional_id("EndToEndId", references.end_to_end_id.as_deref())?,
    ];
    let details = [
        Markup::nest("Refs", ids),
        currency.amount("Amt", entry.amount.0)?,
        indicator(entry.direction),
        counterparty.map(|id| Markup::nest(other_account, [id])).unwrap_or_default(),
        remittance(&references),
        Markup::value("AddtlTxInf", entry.transaction_id),
    ];
    let kind =
        [Markup::text("Cd", entry.kind.name(), ID_CHARS_MAX), Markup::value("Issr", "Kanjo")];
    let if_booked = |date| if entry.is_booked { date } else { Markup::default() };
    let parts = [
        write_id("NtryRef", &id)?,
        currency.amount("Amt", entry.amount.0)?,
        indicator(entry.direction),
        Markup::value("RvslInd", entry.kind == PostingKind::Reversal),
        Markup::value("Sts/Cd", if entry.is_booked { "BOOK" } else { "PDNG" }),
        if_booked(time("BookgDt/DtTm", booked)),
        if_booked(Markup::value("ValDt/Dt", booked.date())),
        write_id("AcctSvcrRef", &id)?,
        Markup::nest("BkTxCd/Prtry", kind),
        Markup::nest("NtryDtls/TxDtls", details),
    ];
    Ok(Markup::nest("Ntry", parts).line())
}
