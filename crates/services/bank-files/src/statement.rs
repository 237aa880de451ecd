//! The part of a ledger statement that a bank statement shows: the booked entries. A capture is a
//! debit, whereas a hold and its release change only the available balance.

use crate::WriteError;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use kanjo_api::journal::{JournalEntry, Period, Statement};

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
        let unknown = |_| WriteError::value("time zone", &statement.time_zone, "IANA names");
        let zone = Period::parse(None, None, Some(&statement.time_zone)).map_err(unknown)?.zone;
        let entries = statement.entries.as_slice();
        let firsts = entries.first().into_iter().chain(statement.hold_entries.first());
        let to_ms = as_of_ms.min(statement.to_ms.saturating_sub(1)).max(statement.from_ms);
        let from_ms = match statement.from {
            Some(_) => statement.from_ms,
            None => firsts.map(|first| first.time_ms).min().unwrap_or(to_ms),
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
