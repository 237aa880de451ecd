//! Schedules: one-off payments and standing orders, which the ledger makes by itself.
//!
//! # Invariants
//! - The manager shows and cancels the schedules that a customer or the treasury pays or receives.
//! - The manager does not sign a schedule's payments, so all of them count towards the client's
//!   daily limit when it creates the schedule.

use super::Api;
use super::command::Command;
use super::fields::{Decimal, Label, NoFields, labelled_request};
use super::pages::Page;
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::Party;
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use kanjo_api::payments::{PAYMENTS_PAGE_MAX, ScheduleView};
use kanjo_api::{TokenRef, schema, time_zone};
use kanjo_client::Subject;
use kanjo_custody::{Kind, Outlay};
use kanjo_http::ApiError;
use kanjo_http::extract::{Path, Query};
use kanjo_types::label::{LabelKind, LabelSubject};
use kanjo_types::money::{CalendarUnit, OnInsufficientFunds, Recurrence};
use kanjo_types::record::auxiliary::{ScheduleAttempt, ScheduleRecord, ScheduleStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Amount, Operation, Refusal, ResultCode, ScheduleId, TransactionId, transaction};
use serde::{Deserialize, Serialize};
use std::num::NonZeroUsize;
use std::sync::Arc;
use utoipa::openapi::Ref;
use utoipa::{IntoParams, ToSchema};

/// The number of schedules that are examined for a page, unless the request says otherwise.
const PAGE_DEFAULT: usize = 50;

fn skip() -> OnInsufficientFunds {
    OnInsufficientFunds::Skip
}

fn on_insufficient_funds_schema() -> Ref {
    Ref::from_schema_name("OnInsufficientFunds")
}

labelled_request! {
    /// A schedule to create. By default, a payment that cannot be made is skipped.
    struct NewSchedule {
        /// The payer: a customer's id or external id, or `treasury` (scope `fund`).
        #[schema(examples("alice"))]
        from: String,
        /// The payee: a customer, `treasury`, or the id of any other wallet (scope `fund`).
        #[schema(examples("treasury"))]
        to: String,
        /// The token.
        token: TokenRef,
        /// The amount of each payment.
        amount: Decimal,
        /// The first due date, in milliseconds since 1970-01-01 UTC. It must be in the future.
        #[schema(examples(1_803_826_800_000_u64))]
        first_ms: u64,
        /// The period; by default it pays once.
        every: Option<Interval>,
        /// The IANA time zone in which days and months are counted; UTC by default.
        time_zone: Option<String>,
        /// The number of due dates; by default there is no end. It needs `every`.
        #[schema(minimum = 1)]
        times: Option<u32>,
        #[serde(default = "skip")]
        #[schema(schema_with = on_insufficient_funds_schema)]
        on_insufficient_funds: OnInsufficientFunds,
        /// A reference of at most 64 bytes, which both sides see.
        #[serde(default)]
        #[schema(max_length = 64)]
        reference: String,
    }
}

/// The unit of a period.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum IntervalUnit {
    /// Months, on the day of the first date or on the last day of a shorter month.
    Months,
    /// Days, at the local time of the first date.
    Days,
    /// Milliseconds.
    Milliseconds,
}

/// The period of a standing order: up to 120 months or 3,660 days, and at least a minute.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Interval {
    /// The number of units.
    #[schema(minimum = 1)]
    count: u64,
    /// The unit.
    unit: IntervalUnit,
}

impl Interval {
    /// Returns the interval of a recurrence, and its POSIX TZ rule.
    fn of(recurrence: Recurrence) -> (Self, Option<String>) {
        use IntervalUnit::{Days, Milliseconds, Months};
        let (count, unit, rule) = match recurrence {
            Recurrence::Milliseconds(count) => (count, Milliseconds, None),
            Recurrence::Months(count) => (count.into(), Months, None),
            Recurrence::Local { unit, count, time_zone } => {
                let unit = if unit == CalendarUnit::Days { Days } else { Months };
                (count.into(), unit, Some(time_zone))
            }
        };
        (Self { count, unit }, rule)
    }
}

impl NewSchedule {
    fn recurrence(&self) -> Result<Option<Recurrence>> {
        let invalid =
            |why: &str| problem::invalid(Refusal::InvalidTimeZone.code(), why, "time_zone");
        let (unit, count) = match self.every {
            Some(Interval { unit: IntervalUnit::Days, count }) => (CalendarUnit::Days, count),
            Some(Interval { unit: IntervalUnit::Months, count }) => (CalendarUnit::Months, count),
            _ if self.time_zone.is_some() => {
                return Err(invalid("A time zone needs a period in days or months."));
            }
            fixed => return Ok(fixed.map(|it| Recurrence::Milliseconds(it.count))),
        };
        let time_zone = time_zone::rule(self.time_zone.as_deref().unwrap_or("UTC"));
        let time_zone = time_zone.map_err(|error| invalid(&error.to_string()))?;
        // The ledger refuses a count as large as that.
        let count = u16::try_from(count).unwrap_or(u16::MAX);
        Ok(Some(Recurrence::Local { unit, count, time_zone }))
    }
}

/// An attempt to make a scheduled payment.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Attempt {
    /// Its due date, in milliseconds since 1970-01-01 UTC.
    due_ms: u64,
    /// The time of the attempt.
    time_ms: u64,
    /// `ok`, or why the payment was not made.
    #[schema(value_type = schema::ResultCode)]
    result: ResultCode,
}

/// A one-off payment or a standing order. Its payments have its id as `item`.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Schedule {
    /// The schedule's id.
    #[schema(value_type = schema::ScheduleId)]
    id: ScheduleId,
    /// Its status.
    #[schema(value_type = schema::ScheduleStatus)]
    status: ScheduleStatus,
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The amount of each payment.
    amount: Decimal,
    /// The payer.
    from: Party,
    /// The payee.
    to: Party,
    /// The first due date, in milliseconds since 1970-01-01 UTC.
    first_ms: u64,
    /// The period; null for a one-off payment.
    every: Option<Interval>,
    /// The POSIX TZ rule in which days and months are counted; UTC if null.
    #[schema(examples("JST-9"))]
    time_zone_rule: Option<String>,
    /// The number of due dates of a standing order; null if there is no end.
    times: Option<u32>,
    #[schema(schema_with = on_insufficient_funds_schema)]
    on_insufficient_funds: OnInsufficientFunds,
    /// The time of the next attempt; null unless the status is `active`.
    next_ms: Option<u64>,
    /// The number of payments that were made.
    paid: u32,
    /// The latest attempt, if any.
    last_attempt: Option<Attempt>,
    /// The reference, or empty.
    reference: String,
    #[serde(flatten)]
    label: Label,
    /// The transaction that created it. If the ledger has pruned its block, this is null and the
    /// label is unknown.
    #[schema(value_type = Option<schema::TransactionId>)]
    transaction_id: Option<TransactionId>,
}

/// A page of schedules, newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ScheduleList {
    /// The schedules. A page can be short or empty although more follow.
    schedules: Vec<Schedule>,
    /// Pass as `cursor`, with the same other parameters, to get the next page; null on the last.
    next_cursor: Option<String>,
}

/// The path of a schedule.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct SchedulePath {
    /// The schedule's id.
    #[param(value_type = schema::ScheduleId)]
    id: ScheduleId,
}

/// The filters and the page of a list of schedules.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ScheduleQuery {
    /// The payer or payee: a customer's id or external id, or `treasury`.
    #[param(example = "alice")]
    customer: Option<String>,
    /// The external id that it was given.
    external_id: Option<String>,
    /// The present status.
    #[param(value_type = Option<schema::ScheduleStatus>)]
    status: Option<ScheduleStatus>,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
    /// The page size: by default 50, and in effect at most 256.
    #[param(value_type = Option<u64>, minimum = 1)]
    limit: Option<NonZeroUsize>,
}

fn unknown() -> ApiError {
    problem::unknown("schedule", "id")
}

fn as_schedule(row: Record) -> Option<Box<ScheduleRecord>> {
    if let Record::Schedule(it) = row { Some(it) } else { None }
}

impl Manager {
    /// Returns the payer and the payee of a schedule, if it concerns one of the manager's wallets.
    fn schedule_sides(&self, record: &ScheduleRecord) -> Result<Option<(Party, Party)>> {
        let (from, to) = (self.party_of(record.from)?, self.party_of(record.to)?);
        Ok((!from.is_external() || !to.is_external()).then_some((from, to)))
    }

    /// Describes a node's view of a schedule, if it concerns one of the manager's wallets.
    pub(super) fn schedule(&self, view: ScheduleView) -> Result<Option<Schedule>> {
        let ScheduleView { record, transaction_id, label } = view;
        let Some(record) = as_schedule(record) else { return Ok(None) };
        let Some((from, to)) = self.schedule_sides(&record)? else { return Ok(None) };
        let token = self.token_of(record.token)?;
        let (every, rule) = record.every.map(Interval::of).unzip();
        let attempt =
            |ScheduleAttempt { due_ms, at_ms, result }| Attempt { due_ms, time_ms: at_ms, result };
        Ok(Some(Schedule {
            id: record.id,
            status: record.status,
            amount: Decimal::new(record.amount, token.decimals),
            token: token.symbol,
            from,
            to,
            first_ms: record.first_ms,
            every,
            time_zone_rule: rule.flatten(),
            times: record.times,
            on_insufficient_funds: record.on_insufficient_funds,
            next_ms: (record.status == ScheduleStatus::Active).then_some(record.next_ms),
            paid: record.paid,
            last_attempt: record.last_attempt.map(attempt),
            reference: record.reference,
            label: self.own_label(label),
            transaction_id,
        }))
    }

    /// Describes the schedule that a transaction created or cancelled, as it left it.
    fn schedule_of(&self, receipt: &Receipt) -> Result<Schedule> {
        let record = self.row_written(receipt, as_schedule)?;
        let view = self.node()?.schedules(&[record.id]).map_err(problem::of_query)?.pop();
        let view = ScheduleView { record: Record::Schedule(record), ..view.ok_or_else(unknown)? };
        self.schedule(view)?.ok_or_else(unknown)
    }

    /// Describes those of some schedules that exist and are the manager's, as they are now.
    fn current_schedules(&self, ids: &[ScheduleId]) -> Result<Vec<Schedule>> {
        let mut schedules = Vec::new();
        for ids in ids.chunks(PAYMENTS_PAGE_MAX) {
            for view in self.node()?.schedules(ids).map_err(problem::of_query)? {
                schedules.extend(self.schedule(view)?);
            }
        }
        Ok(schedules)
    }

    /// Returns the id that a schedule with this external id has.
    fn schedule_id(&self, external_id: &str) -> Result<Option<ScheduleId>> {
        let key = RowKey::external_id(LabelKind::Payment, external_id, self.user);
        let record = self.node()?.external_id(key).map_err(problem::of_query)?;
        Ok(record.and_then(|record| match record.subject {
            LabelSubject::Payment { transaction, operation } => {
                Some(ScheduleId::derive(transaction, operation, 0))
            }
            LabelSubject::User(_) | LabelSubject::Wallet(_) => None,
        }))
    }

    /// Returns a page of this ledger's schedules.
    fn schedules(&self, query: &ScheduleQuery, cursor: Option<&str>) -> Result<Page<Schedule>> {
        let party =
            query.customer.as_ref().map(|it| self.any_own_party(it, "customer")).transpose()?;
        let wallet = party.map(|party| party.wallet);
        // It becomes part of the node's URL.
        if cursor.is_some_and(|it| !it.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')) {
            return Err(problem::bad_cursor());
        }
        let (ids, next_cursor) = match (&query.external_id, wallet) {
            (Some(external_id), _) => (Vec::from_iter(self.schedule_id(external_id)?), None),
            (None, Some(wallet)) => {
                let limit = query.limit.map_or(PAGE_DEFAULT, NonZeroUsize::get);
                let page =
                    self.node()?.records(Table::Schedules, Subject::Wallet(wallet), limit, cursor);
                let page = page.map_err(problem::of_query)?;
                let rows = page.records.into_iter().filter_map(|row| as_schedule(row.record));
                let rows: Vec<_> = rows.collect();
                self.prefetch(rows.iter().flat_map(|it| [it.from, it.to]))?;
                (rows.iter().map(|it| it.id).collect(), page.next_cursor)
            }
            (None, None) => {
                return Err(ApiError::bad_request("Specify customer or external_id.", "customer"));
            }
        };
        let mut schedules = self.current_schedules(&ids)?;
        schedules.retain(|it| {
            wallet.is_none_or(|wallet| [it.from.wallet, it.to.wallet].contains(&wallet))
                && query.status.is_none_or(|status| status == it.status)
        });
        Ok((schedules, next_cursor))
    }
}

/// Schedules a one-off payment or a standing order. All its payments count towards the client's
/// daily limit today, so a client with such a limit must give a standing order `times`.
#[utoipa::path(post, path = "/v1/schedules", tag = "schedules", operation_id = "create_schedule",
    request_body = NewSchedule, responses((status = 200, description = "The schedule.", body = Schedule)))]
pub(super) async fn create(command: Command<NewSchedule>) -> Result<Response> {
    let plan = |manager: &Manager, rights, request: NewSchedule| {
        let (payer, payee) = manager.sides(rights, &request.from, &request.to)?;
        let (token, label) = (manager.token(&request.token)?, request.label());
        let (amount, every) = (request.amount.units(&token)?, request.recurrence()?);
        let dates = if every.is_some() { request.times } else { Some(1) };
        let total = dates.and_then(|dates| amount.0.checked_mul(dates.into())).map(Amount);
        let outlay = Outlay {
            token: token.id,
            amount: total.unwrap_or(amount),
            is_bounded: total.is_some(),
            payment: Some(amount),
        };
        let schedule = Operation::Schedule(transaction::Schedule {
            token: token.id,
            from: payer.wallet,
            to: payee.wallet,
            amount,
            first_ms: request.first_ms,
            every,
            times: request.times,
            on_insufficient_funds: request.on_insufficient_funds,
            reference: request.reference,
        });
        Ok(Plan::assessed(label.around(schedule, payer.customer), Kind::Pay, Some(outlay)))
    };
    command.run(plan, Manager::schedule_of).await
}

/// Cancels a schedule that a customer or the treasury pays or receives.
#[utoipa::path(post, path = "/v1/schedules/{id}/cancel", tag = "schedules", operation_id = "cancel_schedule",
    params(SchedulePath), responses((status = 200, description = "The schedule.", body = Schedule)))]
pub(super) async fn cancel(
    Path(path): Path<SchedulePath>,
    command: Command<NoFields>,
) -> Result<Response> {
    let plan = move |manager: &Manager, _, _| {
        let row = manager.prover()?.record(Table::Schedules, RowKey::item(path.id.0));
        let record = row.map_err(problem::of_proof)?.and_then(as_schedule).ok_or_else(unknown)?;
        let (from, to) = manager.schedule_sides(&record)?.ok_or_else(unknown)?;
        let signer = if from.is_external() { to.customer } else { from.customer };
        let cancel = Operation::CancelSchedule { schedule: path.id };
        Ok(Plan::assessed(Label::default().around(cancel, signer), Kind::Pay, None))
    };
    command.run(plan, Manager::schedule_of).await
}

/// Returns a schedule with its status and its latest attempt.
#[utoipa::path(get, path = "/v1/schedules/{id}", tag = "schedules", operation_id = "get_schedule",
    params(SchedulePath), responses((status = 200, description = "The schedule.", body = Schedule)))]
pub(super) async fn get(
    State(api): State<Arc<Api>>,
    Path(path): Path<SchedulePath>,
) -> Result<Json<Schedule>> {
    api.routed(move |it| it.current_schedules(&[path.id])?.pop().map(Json).ok_or_else(unknown))
        .await
}

/// Lists schedules, newest first. It needs `customer` or `external_id`. A page may be short or
/// empty; continue with its `next_cursor`.
#[utoipa::path(get, path = "/v1/schedules", tag = "schedules", operation_id = "find_schedules",
    params(ScheduleQuery), responses((status = 200, description = "A page of schedules.", body = ScheduleList)))]
pub(super) async fn find(
    State(api): State<Arc<Api>>,
    Query(query): Query<ScheduleQuery>,
) -> Result<Json<ScheduleList>> {
    api.blocking(move |manager| {
        let fetch = |it: &Manager, cursor: Option<String>| it.schedules(&query, cursor.as_deref());
        let is_enough: fn(&[Schedule]) -> bool = |it| it.len() >= PAGE_DEFAULT;
        let (schedules, next_cursor) =
            manager.chained(query.cursor.as_deref(), is_enough, fetch)?;
        Ok(Json(ScheduleList { schedules, next_cursor }))
    })
    .await
}
