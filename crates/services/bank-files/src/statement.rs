//! The part of a ledger statement that a bank statement shows: the booked entries. A capture is a
//! debit, whereas a hold and its release change only the available balance.

use crate::WriteError;
use crate::order::References;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use kanjo_api::journal::{JournalEntry, Statement};
use kanjo_types::journal::{PostingKind, Side};
use kanjo_types::{TokenId, TransactionId, WalletId};
use std::collections::HashMap;

/// The holder of a wallet, as the reader of a statement knows it.
#[derive(Debug, Clone, Default)]
pub struct Holder {
    /// Its bank account: an IBAN, or at most 34 characters.
    pub account: Option<String>,
    /// Its names, the best first. A format shows the first that it can hold.
    pub names: Vec<String>,
}

/// A transfer as its payment file stated it. The ledger holds no names, and only short references.
#[derive(Debug, Clone)]
pub struct PaidTransfer {
    /// The payer.
    pub debtor: Holder,
    /// The payee.
    pub creditor: Holder,
    /// The references.
    pub references: References,
}

/// What the writer of a statement knows beyond its entries.
#[derive(Debug, Clone, Default)]
pub struct OffLedger {
    /// The holder of the statement's wallet.
    pub owner: Holder,
    /// The holders of other wallets, with their accounts at this bank.
    pub holders: HashMap<WalletId, Holder>,
    /// The accounts of the owner's payees, which are the only ones known at other banks.
    pub payees: HashMap<WalletId, String>,
    /// The symbols of the other banks' tokens.
    pub banks: HashMap<TokenId, String>,
    /// The transfers of payment files, by the transaction that paid each.
    pub transfers: HashMap<TransactionId, PaidTransfer>,
}

impl OffLedger {
    fn transfer(&self, entry: &JournalEntry) -> Option<&PaidTransfer> {
        // The fee of a transfer has the same transaction.
        self.transfers.get(&entry.transaction_id).filter(|_| entry.kind != PostingKind::Fee)
    }

    /// Returns the other side of an entry. The name in its payment file comes first, then its payee
    /// name, and then those of [`Self::holders`].
    #[must_use]
    pub fn counterparty(&self, entry: &JournalEntry) -> Holder {
        let stated = self.transfer(entry).map(|transfer| match entry.direction {
            Side::Debit => transfer.creditor.clone(),
            Side::Credit => transfer.debtor.clone(),
        });
        let Holder { mut account, mut names } = stated.unwrap_or_default();
        names.extend(entry.counterparty_name.clone());
        if let Some(wallet) = entry.counterparty_wallet() {
            let known = self.holders.get(&wallet);
            account = account.or_else(|| match entry.counterparty_token {
                Some(_) => self.payees.get(&wallet).cloned(),
                None => known?.account.clone(),
            });
            names.extend(known.into_iter().flat_map(|it| it.names.clone()));
        }
        names.retain(|name| !name.is_empty());
        Holder { account, names }
    }

    /// Returns the symbol, or else the number, of the token of an entry's other bank.
    pub(crate) fn other_bank(&self, entry: &JournalEntry) -> Option<String> {
        let token = entry.counterparty_token?;
        Some(self.banks.get(&token).cloned().unwrap_or_else(|| token.0.to_string()))
    }

    /// Returns the references of an entry's payment file, or else its reference and external id.
    pub(crate) fn references(&self, entry: &JournalEntry) -> References {
        if let Some(transfer) = self.transfer(entry) {
            let mut references = transfer.references.clone();
            references.instruction_id.take_if(|_| entry.direction == Side::Credit);
            return references;
        }
        References {
            end_to_end_id: entry.label.as_ref().and_then(|label| label.external_id.clone()),
            text: Vec::from_iter(Some(entry.reference.clone()).filter(|it| !it.is_empty())),
            ..References::default()
        }
    }
}

/// Returns the date from which an entry has value. It can precede the date of its booking.
pub(crate) fn value_date(entry: &JournalEntry) -> Result<Date, WriteError> {
    let invalid = || WriteError::value("value date", &entry.value_date, "dates");
    crate::text::date(&entry.value_date).ok_or_else(invalid)
}

/// A complete statement, with the period that it really covers.
pub(crate) struct BankStatement<'a> {
    pub entries: &'a [JournalEntry],
    /// The first and the last millisecond.
    pub from: ZonedDateTime,
    pub to: ZonedDateTime,
    zone: TimeZone,
}

impl<'a> BankStatement<'a> {
    /// Checks the statement. A period that is not over ends at `as_of_ms`, and one without a first
    /// date starts with its first entry.
    pub(crate) fn new(statement: &'a Statement, as_of_ms: u64) -> Result<Self, WriteError> {
        if statement.next_cursor.is_some() {
            return Err(WriteError::Incomplete);
        }
        // Its balances would be dated on a day on which they can be different.
        let now_ms = u64::try_from(Timestamp::now().as_millisecond()).unwrap_or_default();
        if let Some(from) = &statement.from
            && statement.from_ms > now_ms.max(as_of_ms)
        {
            return Err(WriteError::value("date", from, "periods that have begun"));
        }
        let unknown = |_| {
            WriteError::value("time zone", &statement.time_zone, "IANA names and POSIX TZ rules")
        };
        let zone = statement.zone().map_err(unknown)?;
        let entries = statement.entries.as_slice();
        let firsts = entries.first().into_iter().chain(statement.hold_entries.first());
        let to_ms = as_of_ms.min(statement.to_ms.saturating_sub(1)).max(statement.from_ms);
        let from_ms = match statement.from {
            Some(_) => statement.from_ms,
            None => firsts.map(|first| first.time_ms).fold(to_ms, u64::min),
        };
        Ok(Self { entries, from: zoned(from_ms, &zone)?, to: zoned(to_ms, &zone)?, zone })
    }

    /// Returns a time in the statement's time zone.
    pub(crate) fn local(&self, time_ms: u64) -> Result<ZonedDateTime, WriteError> {
        zoned(time_ms, &self.zone)
    }
}

fn zoned(time_ms: u64, zone: &TimeZone) -> Result<ZonedDateTime, WriteError> {
    let time = i64::try_from(time_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let time = time.ok_or_else(|| WriteError::value("time", time_ms, "years up to 9999"))?;
    Ok(time.to_zoned_datetime(zone.clone()))
}
