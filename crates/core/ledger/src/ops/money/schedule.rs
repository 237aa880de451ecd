//! Scheduled and recurring payments (standing orders).
//!
//! # Due dates
//! All due dates of a schedule are computed from its first date, so they never drift. If the ledger
//! was down over several dates, it catches up with one run per block: each run sets `next_ms` to
//! the following date, and if that has passed too, the schedule is due again in the next block. No
//! date is skipped silently.
//!
//! # Failures
//! Every attempt writes a record, and failing costs the payer nothing. A schedule that keeps
//! failing therefore backs off exponentially, passes over the dates that fall into its pause, and
//! stops after [`SCHEDULE_FAILURES_MAX`] failures in a row.

use crate::ops::money::transfer::Payment;
use crate::state::indexes::is_open;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::crossing::RouteSubject;
use kanjo_types::journal::{Account, AccountPair, Item, Posting, PostingKind};
use kanjo_types::money::{
    CANCELLED_SCHEDULES_MAX, INTERVAL_MIN_MS, OnInsufficientFunds, Recurrence,
    SCHEDULE_FAILURES_MAX,
};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::DURATION_MAX_MS;
use kanjo_types::record::auxiliary::{Links, ScheduleAttempt, ScheduleRecord, ScheduleStatus};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::transaction::Schedule;
use kanjo_types::{ScheduleId, UserId};

/// Number of failures in a row after which a schedule does not pause yet.
const FAILURES_WITHOUT_PAUSE: u8 = 2;
/// The longest pause, in milliseconds. A daily schedule thus never passes over a date.
const PAUSE_MAX_MS: u64 = 256 * INTERVAL_MIN_MS;

/// Returns one of the schedule's payments.
pub(crate) fn scheduled_payment(schedule: &ScheduleRecord, kind: PostingKind) -> Movement {
    let accounts = AccountPair::balances(schedule.from, schedule.to);
    let posting = Posting::new(kind, schedule.token, accounts, schedule.amount);
    let posting = posting.with_reference(&schedule.reference);
    Movement::new(MoveReason::Schedule, posting.with_item(Item::Schedule(schedule.id)))
}

pub(crate) fn create_schedule(tx: &mut Transaction<'_>, operation: &Schedule) -> OperationResult {
    let Schedule {
        token,
        from,
        to,
        amount,
        first_ms,
        every,
        times,
        on_insufficient_funds,
        reference,
    } = operation;
    let payment = Payment::later_on(tx, tx.located(*to), *token, *from, *to, *amount)?;
    payment.check_signed(tx)?;
    // The queue settles payments against each other.
    if payment.ledger.is_some() && matches!(on_insufficient_funds, OnInsufficientFunds::Wait { .. })
    {
        return Err(ResultCode::OtherLedger);
    }
    tx.check_open(*token, &[*from])?;
    // Whoever could rule out that a payee is closed would know that it is frozen.
    if tx.may_have_freezes(*token) {
        tx.check_not_zone_wallet(*to)?;
    } else {
        tx.check_open(*token, &[*to])?;
    }
    // The payer learns now that no payment could reach the payee's bank.
    tx.route(&Movement::new(MoveReason::Schedule, payment.posting(PostingKind::Schedule)))?;
    let ahead = first_ms.checked_sub(tx.time_ms());
    if ahead.is_none_or(|ahead| ahead == 0 || ahead > DURATION_MAX_MS) {
        return Err(ResultCode::InvalidTime);
    }
    let id = ScheduleId::derive(tx.id(), tx.operation(), 0);
    payment.keep_route(tx, RouteSubject::Schedule(id))?;
    tx.put(ScheduleRecord {
        id,
        links: Links::default(),
        payer: payment.from_owner,
        token: *token,
        from: *from,
        to: *to,
        amount: *amount,
        first_ms: *first_ms,
        every: every.clone(),
        times: *times,
        on_insufficient_funds: *on_insufficient_funds,
        reference: reference.clone(),
        date: 0,
        tries: 0,
        failures: 0,
        next_ms: *first_ms,
        paid: 0,
        last_attempt: None,
        status: ScheduleStatus::Active,
    });
    Ok(())
}

pub(crate) fn cancel_schedule(tx: &mut Transaction<'_>, schedule: ScheduleId) -> OperationResult {
    let record = schedule_at(tx, RowKey::item(schedule.0))?;
    let is_signed = tx.signed_by(&record.payer)
        || tx.owner_of(record.to).is_some_and(|payee| tx.signed_by(&payee))
        || tx.signing_operator().is_some();
    if !is_signed {
        return Err(ResultCode::NotScheduleOwner);
    }
    if !is_open(record) {
        return Err(ResultCode::ScheduleEnded);
    }
    tx.put(ScheduleRecord { status: ScheduleStatus::Cancelled, ..record.clone() });
    Ok(())
}

pub(crate) fn cancel_schedules(tx: &mut Transaction<'_>, payer: UserId) -> OperationResult {
    tx.check_users_known(&[payer])?;
    if !tx.signed_by(&payer) && tx.signing_operator().is_none() {
        return Err(ResultCode::NotScheduleOwner);
    }
    if cancel_schedules_of(tx, payer)? == 0 { Err(ResultCode::ScheduleEnded) } else { Ok(()) }
}

/// Cancels up to [`CANCELLED_SCHEDULES_MAX`] open schedules that `payer` had before this
/// transaction, in the order of their ids. Returns their number.
pub(crate) fn cancel_schedules_of(
    tx: &mut Transaction<'_>,
    payer: UserId,
) -> Result<usize, ResultCode> {
    let mut open = Vec::new();
    for key in tx.committed().schedules_of(payer) {
        tx.charge_work(ROW_SCANNED)?;
        open.extend(Some(schedule_at(tx, key)?).filter(|record| is_open(record)).cloned());
        if open.len() == CANCELLED_SCHEDULES_MAX {
            break;
        }
    }
    let count = open.len();
    for record in open {
        tx.put(ScheduleRecord { status: ScheduleStatus::Cancelled, ..record });
        tx.check_limits()?;
    }
    Ok(count)
}

/// Returns whether the payer has revoked its standing authority since it made the schedule.
pub(crate) fn is_revoked(tx: &Transaction<'_>, schedule: &ScheduleRecord) -> bool {
    tx.is_revoked(schedule.payer, (Table::Schedules, RowKey::item(schedule.id.0)))
}

/// Executes a scheduled payment with the authority of the paying wallet's owner. Runs as a
/// system transaction for an active schedule, and cannot fail then: if the payment fails, only
/// the schedule's new version is written, which records the reason.
pub(crate) fn run_schedule(tx: &mut Transaction<'_>, schedule: ScheduleId) -> OperationResult {
    let mut record = schedule_at(tx, RowKey::item(schedule.0))?.clone();
    assert_eq!(record.status, ScheduleStatus::Active, "only an active schedule runs");
    assert!(record.next_ms <= tx.time_ms(), "a schedule never pays early");
    let result = tx.on_behalf_of(record.payer, |tx| tx.atomically(|tx| pay_scheduled(tx, &record)));
    record_run(&mut record, result.err().unwrap_or(ResultCode::Ok), tx.time_ms());
    tx.put(record);
    Ok(())
}

fn pay_scheduled(tx: &mut Transaction<'_>, record: &ScheduleRecord) -> OperationResult {
    if is_revoked(tx, record) {
        return Err(ResultCode::AuthorityRevoked);
    }
    let ledger = tx.route_to(record.to, RouteSubject::Schedule(record.id)).map(|it| it.ledger);
    Payment::now_on(tx, ledger, record.token, record.from, record.to, record.amount)?;
    let mut movement = scheduled_payment(record, PostingKind::Schedule);
    movement.posting.to = Account::on(ledger, record.to);
    tx.move_money(movement)?;
    tx.check_limits()
}

fn schedule_at<'t>(tx: &'t Transaction<'_>, key: RowKey) -> Result<&'t ScheduleRecord, ResultCode> {
    tx.get(key).ok_or(ResultCode::UnknownSchedule)
}

/// Records the result of a run in the schedule and determines its next run, if any.
fn record_run(record: &mut ScheduleRecord, result: ResultCode, now_ms: u64) {
    let due_ms = date_ms(record, record.date).unwrap_or(record.next_ms);
    record.last_attempt = Some(ScheduleAttempt { due_ms, at_ms: now_ms, result });
    let retries = record.tries;
    record.tries = retries.saturating_add(1);
    record.failures = if result.is_ok() { 0 } else { record.failures.saturating_add(1) };
    let resume_ms = pause_ms(record.failures).map_or(0, |pause| now_ms.saturating_add(pause));
    let next_date = next_date(record, resume_ms);
    if result.is_ok() {
        record.paid = record.paid.saturating_add(1);
    } else {
        let must_stop = matches!(
            result,
            ResultCode::UserSuspended | ResultCode::WalletClosed | ResultCode::AuthorityRevoked
        ) || record.failures >= SCHEDULE_FAILURES_MAX
            || record.on_insufficient_funds == OnInsufficientFunds::Stop;
        match record.on_insufficient_funds {
            _ if must_stop => {
                record.status = ScheduleStatus::Stopped;
                return;
            }
            OnInsufficientFunds::Skip | OnInsufficientFunds::Stop => {}
            OnInsufficientFunds::Wait { .. } => {
                record.status = ScheduleStatus::Waiting;
                return;
            }
            OnInsufficientFunds::Retry { after_ms, times } => {
                let retry_ms = now_ms.checked_add(after_ms).filter(|_| retries < times);
                let retry_ms = retry_ms.map(|at| at.max(resume_ms));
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
            (record.date, record.tries, record.next_ms) = (date, 0, next_ms.max(resume_ms));
        }
        None => record.status = ScheduleStatus::Ended,
    }
}

/// Returns the pause after this many failures in a row: none at first, then 2, 4, 8 … minutes.
fn pause_ms(failures: u8) -> Option<u64> {
    let doublings = failures.checked_sub(FAILURES_WITHOUT_PAUSE).filter(|count| *count > 0)?;
    Some(INTERVAL_MIN_MS.saturating_mul(2u64.saturating_pow(doublings.into())).min(PAUSE_MAX_MS))
}

/// Returns the index and time of the schedule's next due date, or `None` after the last one. A
/// schedule with a fixed interval passes over the dates before `resume_ms`.
fn next_date(record: &ScheduleRecord, resume_ms: u64) -> Option<(u32, u64)> {
    let mut date = record.date.checked_add(1)?;
    if let Some(Recurrence::Milliseconds(length @ 1..)) = record.every {
        let first_after_pause = resume_ms.saturating_sub(record.first_ms).div_ceil(length);
        date = date.max(u32::try_from(first_after_pause).ok()?);
    }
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
    record.every.as_ref()?.time_after_ms(record.first_ms, date)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::{Amount, TokenId, WalletId};

    const HOUR_MS: u64 = 3_600_000;

    fn at(year: i16, month: i8, day: i8, hour: i8) -> u64 {
        let time = jiff::civil::date(year, month, day).at(hour, 0, 0, 0);
        jiff::tz::Offset::UTC.to_timestamp(time).unwrap().as_millisecond().try_into().unwrap()
    }

    fn schedule(
        first_ms: u64,
        every: Option<Recurrence>,
        on_insufficient_funds: OnInsufficientFunds,
    ) -> ScheduleRecord {
        ScheduleRecord {
            id: ScheduleId::default(),
            links: Links::default(),
            payer: UserId([3; 16]),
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
            failures: 0,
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
    fn dates_end_at_the_repeat_count_or_on_overflow() {
        let first = at(2024, 1, 31, 9);
        let mut record =
            schedule(first, Some(Recurrence::Milliseconds(HOUR_MS)), OnInsufficientFunds::Skip);
        assert_eq!(next_date(&record, 0), Some((1, first + HOUR_MS)));
        record.times = Some(2);
        record.date = 1;
        assert_eq!(next_date(&record, 0), None);
        record.times = None;
        record.date = u32::MAX;
        assert_eq!(next_date(&record, 0), None);
        record.date = 0;
        record.every = Some(Recurrence::Milliseconds(u64::MAX));
        assert_eq!(next_date(&record, 0), None);
        record.every = None;
        assert_eq!(next_date(&record, 0), None);
    }

    #[test]
    fn a_failing_schedule_backs_off_and_stops() {
        let first = at(2024, 1, 31, 9);
        let minutely = Some(Recurrence::Milliseconds(INTERVAL_MIN_MS));
        let retry = OnInsufficientFunds::Retry { after_ms: INTERVAL_MIN_MS, times: u8::MAX };
        for (every, mode) in
            [(minutely.clone(), OnInsufficientFunds::Skip), (minutely, retry), (None, retry)]
        {
            let mut record = schedule(first, every, mode);
            let mut gaps = Vec::new();
            while record.status == ScheduleStatus::Active {
                let now_ms = record.next_ms;
                record_run(&mut record, ResultCode::InsufficientFunds, now_ms);
                gaps.push((record.next_ms - now_ms) / INTERVAL_MIN_MS);
                assert!(gaps.len() <= usize::from(SCHEDULE_FAILURES_MAX), "{mode:?}");
            }
            assert_eq!(record.status, ScheduleStatus::Stopped);
            assert_eq!(gaps[2..], [2, 4, 8, 16, 32, 64, 128, 256, 256, 256, 256, 256, 256, 0]);
        }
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

        let mut record = schedule(first, daily.clone(), OnInsufficientFunds::Skip);
        record_run(&mut record, short, first);
        assert_eq!(progress(&record), (1, 0, tomorrow, Active));

        let mut record = schedule(first, daily.clone(), OnInsufficientFunds::Stop);
        record_run(&mut record, short, first);
        assert_eq!(progress(&record), (0, 1, first, Stopped));

        let retry = OnInsufficientFunds::Retry { after_ms: HOUR_MS, times: 2 };
        let mut record = schedule(first, daily.clone(), retry);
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
