//! Cash management: the writers of the statement `camt.053.001.08` and of the debit and credit
//! notification `camt.054.001.08`.

use super::{Currency, ID_CHARS_MAX, MessageHeader, REMITTANCE_CHARS_MAX, write_id};
use crate::WriteError;
use crate::statement::BankStatement;
use crate::xml::Markup;
use jiff::ZonedDateTime;
use kanjo_api::journal::{JournalEntry, Statement};
use kanjo_types::journal::{PostingKind, Side};
use kanjo_types::{SignedAmount, WalletId};

/// The kind of message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Report {
    /// `camt.053`: entries with the opening and closing balance.
    Statement,
    /// `camt.054`: entries only.
    Notification,
}

/// Writes the entries of a wallet's available balance. The statement must be complete up to the
/// ledger time `as_of_ms`. `account` is the number under which the reader knows the wallet, if it
/// has one: an IBAN, or at most 34 characters.
///
/// # Errors
/// [`WriteError`] if the statement has more pages, or the schema cannot hold an amount or the
/// token's symbol.
pub fn write(
    report: Report,
    header: MessageHeader<'_>,
    statement: &Statement,
    account: Option<&str>,
    as_of_ms: u64,
) -> Result<String, WriteError> {
    let currency = Currency::new(&statement.symbol, statement.decimals)?;
    let shown = BankStatement::new(statement, as_of_ms)?;
    let wallet = statement.wallet;
    let id = account.map_or_else(|| account_id(wallet), account_number);
    let account = [id, Markup::value("Ccy", currency.code), Markup::value("Nm", wallet)];
    let mut parts = vec![
        write_id("Id", header.id)?,
        Markup::value("CreDtTm", format!("{:.3}", header.created)),
        Markup::nest("FrToDt", [time("FrDtTm", &shown.from), time("ToDtTm", &shown.to)]),
        Markup::nest("Acct", account).line(),
    ];
    if report == Report::Statement {
        parts.push(balance("OPBD", statement.opening_balance, &shown.from, currency)?);
        parts.push(balance("CLBD", statement.closing_balance, &shown.to, currency)?);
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
    for one in &shown.entries {
        parts.push(entry(one, &shown.local(one.time_ms)?, currency)?);
    }
    let (definition, message, name) = match report {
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

fn entry(
    entry: &JournalEntry,
    booked: &ZonedDateTime,
    currency: Currency<'_>,
) -> Result<Markup, WriteError> {
    let (letter, other_account) = match entry.direction {
        Side::Debit => ('D', "RltdPties/CdtrAcct"),
        Side::Credit => ('C', "RltdPties/DbtrAcct"),
    };
    // The same in every statement, so that an importer recognises an entry that it has seen.
    let id = format!("{}-{}-{}{letter}", entry.height, entry.position, entry.posting);
    let counterparty = entry.counterparty.parse().ok().map(account_id);
    let reference: Vec<char> =
        entry.reference.chars().filter(|it| super::is_printable(*it)).collect();
    let lines = reference
        .chunks(REMITTANCE_CHARS_MAX)
        .map(|line| Markup::value("Ustrd", String::from_iter(line)));
    let external_id = entry.label.as_ref().and_then(|label| label.external_id.as_deref());
    let end_to_end = external_id.and_then(|id| write_id("EndToEndId", id).ok());
    let details = [
        Markup::nest("Refs", [write_id("AcctSvcrRef", &id)?, end_to_end.unwrap_or_default()]),
        currency.amount("Amt", entry.amount.0)?,
        indicator(entry.direction),
        counterparty.map(|id| Markup::nest(other_account, [id])).unwrap_or_default(),
        if reference.is_empty() { Markup::default() } else { Markup::nest("RmtInf", lines) },
        Markup::value("AddtlTxInf", entry.transaction_id),
    ];
    let kind =
        [Markup::text("Cd", entry.kind.name(), ID_CHARS_MAX), Markup::value("Issr", "Kanjo")];
    let parts = [
        write_id("NtryRef", &id)?,
        currency.amount("Amt", entry.amount.0)?,
        indicator(entry.direction),
        Markup::value("RvslInd", entry.kind == PostingKind::Reversal),
        Markup::value("Sts/Cd", "BOOK"),
        time("BookgDt/DtTm", booked),
        Markup::value("ValDt/Dt", booked.date()),
        write_id("AcctSvcrRef", &id)?,
        Markup::nest("BkTxCd/Prtry", kind),
        Markup::nest("NtryDtls/TxDtls", details),
    ];
    Ok(Markup::nest("Ntry", parts).line())
}
