//! Schedules: one-off payments and standing orders, which the ledger makes by itself.
//!
//! # Invariants
//! - The manager shows and cancels the schedules that a customer or the treasury pays or receives.
//! - The manager does not sign a schedule's payments, so all of them count towards the client's
//!   daily limit when it creates the schedule.

use super::Api;
use super::command::Command;
use super::fields::{Decimal, Label, NoFields, labelled_request};
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::parties::Party;
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use kanjo_api::{RecordView, TokenRef, schema, time_zone};
use kanjo_client::{ClientError, Page, Subject};
use kanjo_custody::{Kind, Outlay};
use kanjo_http::ApiError;
use kanjo_http::extract::{Path, Query};
use kanjo_types::label::LabelTarget;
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

    /// Returns the transaction that created a schedule and the manager's label for it,
    /// unless that block is pruned.
    fn schedule_origin(&self, id: ScheduleId) -> Result<Option<(TransactionId, Label)>> {
        let first = Page { before: Some(2), limit: Some(1) };
        let history = self.client.record_history(Table::Schedules, RowKey::item(id.0), first);
        let creation = history.and_then(|mut history| {
            history.versions.pop().map(|it| self.client.transaction(it.transaction_id)).transpose()
        });
        let view = match creation {
            Ok(None) | Err(ClientError::Refused { status: 410, .. }) => return Ok(None),
            Ok(Some(view)) => view,
            Err(error) => return Err(problem::of_query(error)),
        };
        let mut body = view.transaction.body;
        let is_own = body.author == self.user;
        body.operations.retain(|it| {
            matches!(it.as_label(), Some((LabelTarget::Operation(index), _))
                if is_own && ScheduleId::derive(view.id, index, 0) == id)
        });
        Ok(Some((view.id, Label::of(&body))))
    }

    /// Describes a version of a schedule, if it concerns one of the manager's wallets.
    fn schedule(&self, record: ScheduleRecord) -> Result<Option<Schedule>> {
        let Some((from, to)) = self.schedule_sides(&record)? else { return Ok(None) };
        let token = self.token_of(record.token)?;
        let (transaction_id, label) = self.schedule_origin(record.id)?.unzip();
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
            label: label.unwrap_or_default(),
            transaction_id,
        }))
    }

    /// Describes the schedule that a transaction created or cancelled, as it left it.
    fn schedule_of(&self, receipt: &Receipt) -> Result<Schedule> {
        self.schedule(*self.row_written(receipt, as_schedule)?)?.ok_or_else(unknown)
    }

    /// Describes a schedule as a transaction left it.
    pub(super) fn schedule_in(
        &self,
        transaction: TransactionId,
        id: ScheduleId,
    ) -> Result<Option<Schedule>> {
        let rows = self.client.transaction(transaction).map_err(problem::of_query)?.rows;
        let record = rows.into_iter().filter_map(as_schedule).find(|it| it.id == id);
        record.map_or(Ok(None), |record| self.schedule(*record))
    }

    /// Returns the newest version of a schedule.
    fn schedule_row(&self, id: ScheduleId) -> Result<Option<RecordView>> {
        problem::optional(self.client.record(Table::Schedules, RowKey::item(id.0)))
    }

    fn schedules(&self, query: ScheduleQuery) -> Result<ScheduleList> {
        let party = query.customer.map(|it| self.own_party(&it, "customer")).transpose()?;
        let (wallet, cursor) = (party.map(|party| party.wallet), query.cursor.as_deref());
        // It becomes part of the node's URL.
        if cursor.is_some_and(|it| !it.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')) {
            return Err(ApiError::bad_request("Pass the next_cursor of a page.", "cursor"));
        }
        let (rows, next_cursor) = match (query.external_id, wallet) {
            (Some(external_id), _) => {
                let id = self.labelled_operation(&external_id)?;
                let id = id.map(|(transaction, index)| ScheduleId::derive(transaction, index, 0));
                (Vec::from_iter(id.map_or(Ok(None), |id| self.schedule_row(id))?), None)
            }
            (None, Some(wallet)) => {
                let limit = query.limit.map_or(PAGE_DEFAULT, NonZeroUsize::get);
                let page =
                    self.client.records(Table::Schedules, Subject::Wallet(wallet), limit, cursor);
                page.map(|page| (page.records, page.next_cursor)).map_err(problem::of_query)?
            }
            (None, None) => {
                return Err(ApiError::bad_request("Specify customer or external_id.", "customer"));
            }
        };
        let mut schedules = Vec::new();
        for record in rows.into_iter().filter_map(|row| as_schedule(row.record)) {
            if wallet.is_none_or(|it| [record.from, record.to].contains(&it))
                && query.status.is_none_or(|it| it == record.status)
            {
                schedules.extend(self.schedule(*record)?);
            }
        }
        Ok(ScheduleList { schedules, next_cursor })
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
        let row = manager.prover.record(Table::Schedules, RowKey::item(path.id.0));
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
    api.blocking(move |manager| {
        let record = manager.schedule_row(path.id)?.and_then(|row| as_schedule(row.record));
        manager.schedule(*record.ok_or_else(unknown)?)?.map(Json).ok_or_else(unknown)
    })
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
    api.blocking(move |manager| manager.schedules(query).map(Json)).await
}
