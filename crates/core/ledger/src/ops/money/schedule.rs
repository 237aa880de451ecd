//! Scheduled and recurring payments (standing orders).
//!
//! # Due dates
//! All due dates of a schedule are computed from its first date, so they never drift. If the ledger
//! was down over several dates, it catches up with one run per block: each run sets `next_ms` to
//! the following date, and if that has passed too, the schedule is due again in the next block. No
//! date is skipped silently.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::ledger::Ledger;
use kanjo_types::money::{OnInsufficientFunds, Recurrence};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::DURATION_MAX_MS;
use kanjo_types::record::auxiliary::{Links, ScheduleAttempt, ScheduleRecord, ScheduleStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Operation, ScheduleId, UserId};
use time::{Date, Month, OffsetDateTime};

impl Ledger {
    pub(crate) fn schedule(
        &mut self,
        ctx: &ExecutionContext<'_>,
        operation: &Operation,
    ) -> OperationResult {
        let Operation::Schedule {
            token,
            from,
            to,
            amount,
            first_ms,
            every,
            times,
            on_insufficient_funds,
            reference,
        } = operation
        else {
            return Err(ResultCode::NotPermitted);
        };
        let payment = self.future_payment(*token, *from, *to, *amount)?;
        if !ctx.signed_by(&payment.from_owner) {
            return Err(ResultCode::NotWalletOwner);
        }
        let ahead = first_ms.checked_sub(ctx.time_ms());
        if ahead.is_none_or(|ahead| ahead == 0 || ahead > DURATION_MAX_MS) {
            return Err(ResultCode::InvalidTime);
        }
        self.stage_schedule(ScheduleRecord {
            id: ScheduleId::derive(ctx.id, ctx.number, 0),
            links: Links::default(),
            token: *token,
            from: *from,
            to: *to,
            amount: *amount,
            first_ms: *first_ms,
            every: *every,
            times: *times,
            on_insufficient_funds: *on_insufficient_funds,
            reference: reference.clone(),
            date: 0,
            tries: 0,
            next_ms: *first_ms,
            paid: 0,
            last_attempt: None,
            status: ScheduleStatus::Active,
        });
        Ok(())
    }

    pub(crate) fn cancel_schedule(
        &mut self,
        ctx: &ExecutionContext<'_>,
        schedule: ScheduleId,
    ) -> OperationResult {
        let (mut record, owner) = self.schedule_with_owner(schedule)?;
        if !ctx.signed_by(&owner) {
            return Err(ResultCode::NotScheduleOwner);
        }
        if !matches!(record.status, ScheduleStatus::Active | ScheduleStatus::Waiting) {
            return Err(ResultCode::ScheduleEnded);
        }
        record.status = ScheduleStatus::Cancelled;
        self.stage_schedule(record);
        Ok(())
    }

    /// Executes a scheduled payment with the authority of the paying wallet's owner. Runs as a
    /// system transaction for an active schedule, and cannot fail then: if the payment fails, only
    /// the schedule's new version is written, which records the reason.
    pub(crate) fn run_schedule(
        &mut self,
        ctx: &ExecutionContext<'_>,
        schedule: ScheduleId,
    ) -> OperationResult {
        let (mut record, owner) = self.schedule_with_owner(schedule)?;
        let ctx = ExecutionContext { author: owner, ..*ctx };
        let result = self.transfer(&ctx, record.token, record.from, record.to, record.amount);
        if result.is_err() {
            self.write_set.clear();
        }
        record_run(&mut record, result.err().unwrap_or(ResultCode::Ok), ctx.time_ms());
        self.stage_schedule(record);
        Ok(())
    }

    /// Returns a schedule and the owner of its paying wallet.
    fn schedule_with_owner(&self, id: ScheduleId) -> Result<(ScheduleRecord, UserId), ResultCode> {
        let record = self.auxiliary_record(Table::Schedules, RowKey::item(id.0));
        let Some(Record::Schedule(schedule)) = record else {
            return Err(ResultCode::UnknownSchedule);
        };
        let owner = self.owner_of(schedule.from).ok_or(ResultCode::UnknownSourceWallet)?;
        Ok((ScheduleRecord::clone(schedule), owner))
    }

    pub(crate) fn stage_schedule(&mut self, schedule: ScheduleRecord) {
        self.stage_auxiliary(Record::Schedule(Box::new(schedule)));
    }
}

/// Records the result of a run in the schedule and determines its next run, if any.
fn record_run(record: &mut ScheduleRecord, result: ResultCode, now_ms: u64) {
    let due_ms = date_ms(record, record.date).unwrap_or(record.next_ms);
    record.last_attempt = Some(ScheduleAttempt { due_ms, at_ms: now_ms, result });
    let retries = record.tries;
    record.tries = retries.saturating_add(1);
    let next_date = next_date(record);
    if result.is_ok() {
        record.paid = record.paid.saturating_add(1);
    } else {
        match record.on_insufficient_funds {
            OnInsufficientFunds::Skip => {}
            OnInsufficientFunds::Stop => {
                record.status = ScheduleStatus::Stopped;
                return;
            }
            OnInsufficientFunds::Wait { .. } => {
                record.status = ScheduleStatus::Waiting;
                return;
            }
            OnInsufficientFunds::Retry { after_ms, times } => {
                let retry_ms = now_ms.checked_add(after_ms).filter(|_| retries < times);
                let retry_ms = retry_ms.filter(|at| next_date.is_none_or(|(_, next)| *at <= next));
                if let Some(next_ms) = retry_ms {
                    record.next_ms = next_ms;
                    return;
                }
            }
        }
    }
    match next_date {
        Some((date, next_ms)) => {
            (record.date, record.tries, record.next_ms) = (date, 0, next_ms);
        }
        None => record.status = ScheduleStatus::Ended,
    }
}

/// Returns the index and time of the schedule's next due date, or `None` after the last one.
fn next_date(record: &ScheduleRecord) -> Option<(u32, u64)> {
    let date = record.date.checked_add(1)?;
    if record.times.is_some_and(|times| date >= times) {
        return None;
    }
    Some((date, date_ms(record, date)?))
}

/// Returns the time of the due date with the zero-based index `date`. Returns `None` if that is out
/// of range or the schedule does not recur.
fn date_ms(record: &ScheduleRecord, date: u32) -> Option<u64> {
    if date == 0 {
        return Some(record.first_ms);
    }
    match record.every? {
        Recurrence::Milliseconds(length) => {
            record.first_ms.checked_add(length.checked_mul(u64::from(date))?)
        }
        Recurrence::Months(months) => {
            months_after(record.first_ms, u64::from(months).checked_mul(u64::from(date))?)
        }
    }
}

/// Adds calendar months to a UTC time, clamping the day to the end of a shorter month. Returns
/// `None` beyond the year 9999.
fn months_after(first_ms: u64, months: u64) -> Option<u64> {
    let nanoseconds = i128::from(first_ms).checked_mul(1_000_000)?;
    let first = OffsetDateTime::from_unix_timestamp_nanos(nanoseconds).ok()?;
    let months_before = u64::from(u8::from(first.month())) - 1;
    let months = months.checked_add(months_before)?;
    let year = i32::try_from(months / 12).ok()?.checked_add(first.year())?;
    let month = Month::try_from(u8::try_from(months % 12 + 1).ok()?).ok()?;
    let day = first.day().min(month.length(year));
    let date = Date::from_calendar_date(year, month, day).ok()?;
    let milliseconds = first.replace_date(date).unix_timestamp_nanos() / 1_000_000;
    u64::try_from(milliseconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::{Amount, TokenId, WalletId};

    const HOUR_MS: u64 = 3_600_000;

    fn at(year: i32, month: u8, day: u8, hour: u8) -> u64 {
        let month = Month::try_from(month).unwrap();
        let date = Date::from_calendar_date(year, month, day).unwrap();
        let seconds = date.with_hms(hour, 0, 0).unwrap().assume_utc().unix_timestamp();
        u64::try_from(seconds).unwrap() * 1_000
    }

    fn schedule(
        first_ms: u64,
        every: Option<Recurrence>,
        on_insufficient_funds: OnInsufficientFunds,
    ) -> ScheduleRecord {
        ScheduleRecord {
            id: ScheduleId::default(),
            links: Links::default(),
            token: TokenId(1),
            from: WalletId([1; 16]),
            to: WalletId([2; 16]),
            amount: Amount(1),
            first_ms,
            every,
            times: None,
            on_insufficient_funds,
            reference: String::new(),
            date: 0,
            tries: 0,
            next_ms: first_ms,
            paid: 0,
            last_attempt: None,
            status: ScheduleStatus::Active,
        }
    }

    /// Returns the date index, the number of attempts, the next run time and the status.
    fn progress(record: &ScheduleRecord) -> (u32, u8, u64, ScheduleStatus) {
        (record.date, record.tries, record.next_ms, record.status)
    }

    #[test]
    fn months_are_counted_from_the_first_date() {
        let cases = [
            (at(2023, 1, 31, 9), 1, Some(at(2023, 2, 28, 9))),
            (at(2024, 1, 31, 9), 1, Some(at(2024, 2, 29, 9))),
            (at(2023, 1, 31, 9), 2, Some(at(2023, 3, 31, 9))),
            (at(2023, 1, 31, 9), 3, Some(at(2023, 4, 30, 9))),
            (at(2024, 2, 29, 0), 12, Some(at(2025, 2, 28, 0))),
            (at(2024, 2, 29, 0), 48, Some(at(2028, 2, 29, 0))),
            (at(2023, 12, 15, 23), 1, Some(at(2024, 1, 15, 23))),
            (at(2023, 11, 30, 23), 14, Some(at(2025, 1, 30, 23))),
            (at(2023, 1, 31, 9) + 7, 1, Some(at(2023, 2, 28, 9) + 7)),
            (at(9999, 11, 30, 9), 1, Some(at(9999, 12, 30, 9))),
            (at(9999, 12, 1, 9), 1, None),
            (0, u64::MAX, None),
            (u64::MAX, 1, None),
        ];
        for (first_ms, months, expected) in cases {
            assert_eq!(months_after(first_ms, months), expected, "{first_ms} + {months} months");
        }
    }

    #[test]
    fn dates_end_at_the_repeat_count_or_on_overflow() {
        let first = at(2024, 1, 31, 9);
        let mut record =
            schedule(first, Some(Recurrence::Milliseconds(HOUR_MS)), OnInsufficientFunds::Skip);
        assert_eq!(next_date(&record), Some((1, first + HOUR_MS)));
        record.times = Some(2);
        record.date = 1;
        assert_eq!(next_date(&record), None);
        record.times = None;
        record.date = u32::MAX;
        assert_eq!(next_date(&record), None);
        record.date = 0;
        record.every = Some(Recurrence::Milliseconds(u64::MAX));
        assert_eq!(next_date(&record), None);
        record.every = None;
        assert_eq!(next_date(&record), None);
    }

    #[test]
    fn a_missed_date_is_due_at_once() {
        let first = at(2024, 1, 31, 9);
        let mut record = schedule(first, Some(Recurrence::Months(1)), OnInsufficientFunds::Stop);
        let late = at(2024, 4, 1, 0);
        let dates = [at(2024, 1, 31, 9), at(2024, 2, 29, 9), at(2024, 3, 31, 9)];
        for date in dates {
            assert_eq!(record.next_ms, date);
            record_run(&mut record, ResultCode::Ok, late);
            let run = ScheduleAttempt { due_ms: date, at_ms: late, result: ResultCode::Ok };
            assert_eq!(record.last_attempt, Some(run));
        }
        assert_eq!((record.paid, record.next_ms), (3, at(2024, 4, 30, 9)));
    }

    #[test]
    fn unfunded_run_is_skipped_stopped_or_retried() {
        use ScheduleStatus::{Active, Ended, Stopped};
        let first = at(2024, 1, 31, 9);
        let short = ResultCode::InsufficientFunds;
        let daily = Some(Recurrence::Milliseconds(24 * HOUR_MS));
        let tomorrow = first + 24 * HOUR_MS;

        let mut record = schedule(first, daily, OnInsufficientFunds::Skip);
        record_run(&mut record, short, first);
        assert_eq!(progress(&record), (1, 0, tomorrow, Active));

        let mut record = schedule(first, daily, OnInsufficientFunds::Stop);
        record_run(&mut record, short, first);
        assert_eq!(progress(&record), (0, 1, first, Stopped));

        let retry = OnInsufficientFunds::Retry { after_ms: HOUR_MS, times: 2 };
        let mut record = schedule(first, daily, retry);
        record_run(&mut record, short, first);
        assert_eq!(progress(&record), (0, 1, first + HOUR_MS, Active));
        record_run(&mut record, short, first + HOUR_MS + 1);
        assert_eq!(progress(&record), (0, 2, first + 2 * HOUR_MS + 1, Active));
        let run = ScheduleAttempt { due_ms: first, at_ms: first + HOUR_MS + 1, result: short };
        assert_eq!(record.last_attempt, Some(run));
        record_run(&mut record, short, first + 2 * HOUR_MS + 1);
        assert_eq!(progress(&record), (1, 0, tomorrow, Active));
        record_run(&mut record, ResultCode::Ok, tomorrow);
        assert_eq!((record.date, record.tries, record.paid), (2, 0, 1));

        // A retry is never scheduled beyond the next due date.
        let long = OnInsufficientFunds::Retry { after_ms: 24 * HOUR_MS, times: 9 };
        let mut record = schedule(first, daily, long);
        record_run(&mut record, short, first + 1);
        assert_eq!(progress(&record), (1, 0, tomorrow, Active));

        // A single payment has no next date.
        let mut record =
            schedule(first, None, OnInsufficientFunds::Retry { after_ms: HOUR_MS, times: 1 });
        record_run(&mut record, short, first);
        assert_eq!(progress(&record), (0, 1, first + HOUR_MS, Active));
        record_run(&mut record, short, first + HOUR_MS);
        assert_eq!(progress(&record), (0, 2, first + HOUR_MS, Ended));
    }
}
