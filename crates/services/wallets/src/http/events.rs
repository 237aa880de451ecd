//! Events: what has happened to the manager's customers and their money.
//!
//! The manager stores none. It translates those of a node, and keeps their ids.
//!
//! # Invariants
//! - Every object in an event is built by the code that builds it for its route.
//! - An event is about at least one customer or the treasury.

use super::Api;
use super::customers::{Balance, CustomerDetails};
use super::holds::HoldDetails;
use super::kinds::MovementKind;
use super::payment_requests::PaymentRequest;
use super::payments::PaymentDetails;
use super::schedules::Schedule;
use crate::manager::Manager;
use crate::parties::{Address, Party};
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use kanjo_api::events::{Event as NodeEvent, EventId, EventType};
use kanjo_api::{PAGE_MAX, schema};
use kanjo_client::EventQuery;
use kanjo_events::{Failure, Message, Translator, TypePattern};
use kanjo_http::extract::Query;
use kanjo_types::journal::PostingKind;
use kanjo_types::record::auxiliary::PaymentRequestStatus;
use kanjo_types::{PaymentId, ResultCode, TransactionId};
use serde::{Deserialize, Serialize};
use std::num::NonZeroUsize;
use std::sync::Arc;
use utoipa::openapi::{Object, ObjectBuilder, Type};
use utoipa::{IntoParams, ToSchema};

/// The number of a node's events that are examined for a page, unless the request says otherwise.
const PAGE_DEFAULT: usize = 50;
/// Maximum number of events that are translated at once. Each needs a request to a node.
const THREADS_MAX: usize = 8;

/// The objects of events, each with what can happen to it.
const TYPES: &[(&str, &str)] = &[
    ("payment", "succeeded declined refunded refund_reversed reversed reinstated"),
    ("refund", "declined"),
    ("top_up", "succeeded declined"),
    ("withdrawal", "succeeded declined"),
    ("funds", "moved"),
    ("hold", "placed declined increased increase_declined decreased extended"),
    ("hold", "captured capture_declined released expired"),
    ("payment_request", "created paid cancelled expired"),
    ("schedule", "created paid bounced ended cancelled"),
    ("customer", "created updated closed reopened frozen unfrozen"),
];

/// Returns the names of all types of event.
pub(crate) fn type_names() -> Vec<String> {
    let names = |(object, verbs): &'static (&str, &str)| {
        verbs.split(' ').map(move |verb| format!("{object}.{verb}"))
    };
    TYPES.iter().flat_map(names).collect()
}

fn type_schema() -> Object {
    let schema = ObjectBuilder::new().schema_type(Type::String).enum_values(Some(type_names()));
    schema.description(Some("What has happened. It decides which objects the event has.")).build()
}

/// One thing that has happened. Its objects are as its transaction left them, except for a
/// customer and its balances, which are as they were when the event was read.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Event {
    /// Resume after it, and use it to recognise a repeated delivery.
    id: EventId,
    #[serde(rename = "type")]
    #[schema(schema_with = type_schema)]
    kind: String,
    /// The time of its block, in milliseconds since 1970-01-01 UTC.
    time_ms: u64,
    /// The transaction.
    #[schema(value_type = schema::TransactionId)]
    transaction_id: TransactionId,
    /// `ok`, or why the request was declined or the scheduled payment bounced.
    #[schema(value_type = schema::ResultCode, example = "ok")]
    result: ResultCode,
    /// The external id of what the event is about, such as the order number.
    #[schema(examples("order-1042"))]
    external_id: Option<String>,
    /// The movement that was made or declined. In the events of refunds and reversals, it is the
    /// original payment.
    #[serde(skip_serializing_if = "Option::is_none")]
    payment: Option<PaymentDetails>,
    /// The refund, in `payment.refunded` and `refund.declined`.
    #[serde(skip_serializing_if = "Option::is_none")]
    refund: Option<PaymentDetails>,
    /// The hold, in `hold.*` except `hold.declined`.
    #[serde(skip_serializing_if = "Option::is_none")]
    hold: Option<HoldDetails>,
    /// The request, in `payment_request.*`.
    #[serde(skip_serializing_if = "Option::is_none")]
    payment_request: Option<PaymentRequest>,
    /// The schedule, in `schedule.*`.
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<Schedule>,
    /// The customer, in `customer.*`.
    #[serde(skip_serializing_if = "Option::is_none")]
    customer: Option<CustomerDetails>,
    /// Its balances with their freezes, in `customer.frozen` and `customer.unfrozen`.
    #[serde(skip_serializing_if = "Option::is_none")]
    balances: Option<Vec<Balance>>,
}

/// The body of a webhook request, as Standard Webhooks recommends it.
#[derive(Serialize)]
struct Notification<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    timestamp: String,
    data: &'a Event,
}

/// A page of events, oldest first.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct EventList {
    /// The events. A page can be short or empty although more follow.
    events: Vec<Event>,
    /// Pass as `after` to get the next page, now or later.
    next_after: EventId,
    /// Whether there are further blocks or events to examine.
    has_more: bool,
}

/// The position in the events.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct EventParameters {
    /// Start after this event or block. The default is 0, the genesis.
    after: Option<EventId>,
    /// The page size: by default 50, and in effect at most 1,000.
    #[param(value_type = Option<u64>, minimum = 1)]
    limit: Option<NonZeroUsize>,
    /// Whether to wait up to a second if there is no block after `after`.
    wait: Option<bool>,
}

/// Returns the manager's name for a node's event, if it has such events. `movement` is the kind of
/// the money that the event is about.
fn type_of(kind: EventType, movement: Option<MovementKind>) -> Option<String> {
    use EventType::*;
    let funding =
        movement.filter(|it| matches!(it, MovementKind::TopUp | MovementKind::Withdrawal));
    let object = funding.map_or("payment", MovementKind::name);
    Some(match kind {
        FundsIssued | FundsRedeemed if funding.is_none() => "funds.moved".to_owned(),
        PaymentSucceeded | FundsIssued | FundsRedeemed => format!("{object}.succeeded"),
        PaymentDeclined | FundsDeclined => format!("{object}.declined"),
        FundsSeized | FundsReversed | FundsMoved | InterestPaid | InterbankSettled | ClaimPaid => {
            "funds.moved".to_owned()
        }
        UserCreated => "customer.created".to_owned(),
        UserLabelled => "customer.updated".to_owned(),
        WalletClosed => "customer.closed".to_owned(),
        WalletReopened => "customer.reopened".to_owned(),
        UserFrozen | WalletFrozen => "customer.frozen".to_owned(),
        UserUnfrozen | WalletUnfrozen => "customer.unfrozen".to_owned(),
        PaymentRefunded
        | PaymentReversed
        | PaymentRefundReversed
        | PaymentReinstated
        | RefundDeclined
        | HoldPlaced
        | HoldDeclined
        | HoldIncreased
        | HoldIncreaseDeclined
        | HoldDecreased
        | HoldExtended
        | HoldCaptured
        | HoldCaptureDeclined
        | HoldReleased
        | HoldExpired
        | PaymentRequestCreated
        | PaymentRequestPaid
        | PaymentRequestCancelled
        | PaymentRequestExpired
        | ScheduleCreated
        | SchedulePaid
        | ScheduleBounced
        | ScheduleEnded
        | ScheduleCancelled => kind.to_string(),
        // A fee is a member of its payment, and the manager has no objects for the rest.
        FeeCharged
        | TransactionSucceeded
        | TransactionFailed
        | ScheduleDeclined
        | PeriodClosed
        | ClaimCreated
        | ClaimCancelled
        | WalletOpened
        | WalletTermsChanged
        | WalletLabelled
        | UserKeysChanged
        | UserSuspended
        | UserResumed
        | UserAuthorityRevoked
        | UserGuardiansChanged
        | UserGuardiansChangeRequested
        | UserGuardiansChangeRejected
        | UserRecoveryRequested
        | UserRecoveryRejected
        | UserAttributeSet
        | UserAttributeErased
        | TokenFrozen
        | TokenUnfrozen
        | OrderUpdated => return None,
    })
}

/// Treats an object whose block the ledger has pruned as missing, so that later events can follow.
pub(super) fn unless_pruned<T>(result: Result<Option<T>>) -> Result<Option<T>> {
    result.or_else(|error| if error.body.status == 410 { Ok(None) } else { Err(error) })
}

impl Manager {
    /// Returns the manager's own wallets among those that an event concerns.
    fn own_parties(&self, event: &NodeEvent) -> Result<Vec<Party>> {
        let mut parties = Vec::new();
        let mut wallets = event.wallets.clone();
        if let Some(change) = &event.hold_change {
            let hold = unless_pruned(problem::optional(self.client.hold(change.hold)))?;
            wallets.extend(hold.into_iter().flat_map(|it| [it.from, it.to]));
        } else if let Some(user) = event.user {
            parties.extend(self.find(Address::Customer(user))?);
        }
        for wallet in wallets {
            parties.extend(self.find(Address::Wallet(wallet))?.filter(|it| !it.is_external()));
        }
        Ok(parties)
    }

    /// Returns the kind of the payment or other movement that an event is about.
    fn kind_in(&self, event: &NodeEvent) -> Result<Option<MovementKind>> {
        if let Some(it) = &event.movement {
            return self
                .kind_of(it.kind, [it.from, it.to], &it.reference, it.item.is_some())
                .map(Some);
        }
        let Some(it) = &event.payment else { return Ok(None) };
        // A capture has an item, but a part of a split has none.
        let kind = event.entries.last().map_or(PostingKind::Payment, |entry| entry.kind);
        let (sides, reference) = ([it.from, it.to].map(Some), it.reference.as_deref());
        self.kind_of(kind, sides, reference.unwrap_or_default(), it.item.is_some()).map(Some)
    }

    /// Adds the movements that `source` is about.
    fn add_payments(&self, source: &NodeEvent, event: &mut Event) -> Result<()> {
        let read = |id: Option<PaymentId>| {
            let Some(id) = id else { return Ok(None) };
            let view = unless_pruned(problem::optional(self.client.movement(id)))?;
            let at = (source.height, source.id.position);
            view.map_or(Ok(None), |view| self.details(view.as_of(at), None))
        };
        let in_transaction = |posting| PaymentId { transaction: source.transaction_id, posting };
        let made = match source.kind {
            // Each attempt of the manager's transactions has one event, and in the same order.
            EventType::PaymentDeclined
            | EventType::FundsDeclined
            | EventType::RefundDeclined
            | EventType::HoldDeclined => Some(in_transaction(source.id.part)),
            EventType::ScheduleBounced => Some(in_transaction(0)),
            _ => source
                .movement
                .as_ref()
                .and(source.entries.first())
                .map(|it| in_transaction(it.posting)),
        };
        let payment = source.payment.as_ref().and_then(|it| it.id);
        if matches!(source.kind, EventType::PaymentRefunded | EventType::RefundDeclined) {
            (event.payment, event.refund) = (read(payment)?, read(made)?);
        } else {
            event.payment = read(payment.or(made))?;
        }
        Ok(())
    }

    /// Adds the hold, request, schedule or customer that `source` is about. Returns `false` if
    /// the manager's routes would not show it.
    fn add_subject(
        &self,
        source: &NodeEvent,
        parties: &[Party],
        event: &mut Event,
    ) -> Result<bool> {
        let at = (source.height, source.id.position);
        let hold = source.hold.as_ref().and_then(|it| it.id);
        if let Some(id) = hold.or(source.hold_change.as_ref().map(|it| it.hold)) {
            let Some(view) = unless_pruned(problem::optional(self.client.hold(id)))? else {
                return Ok(true);
            };
            event.hold = self.hold_details(view.as_of(at, source.hold.as_deref()))?;
            return Ok(event.hold.is_some());
        }
        if let Some(request) = &source.payment_request {
            event.payment_request = unless_pruned(self.current_request(request.id))?;
            if let Some(it) = &mut event.payment_request {
                it.payment.clone_from(&event.payment);
                if source.kind == EventType::PaymentRequestCreated {
                    (it.status, it.payment) = (PaymentRequestStatus::Open, None);
                }
            }
        } else if let Some(id) = source.schedule.as_ref().and_then(|it| it.id) {
            event.schedule = unless_pruned(self.schedule_in(source.transaction_id, id))?;
        } else if event.kind.starts_with("customer.") {
            let Some((id, party)) = parties.first().and_then(|it| Some((it.customer?, it))) else {
                return Ok(false);
            };
            event.customer = Some(self.customer_details(id)?);
            event.balances =
                source.freeze.as_ref().map(|_| self.balances(party.wallet)).transpose()?;
        }
        Ok(true)
    }

    /// Translates an event, unless it concerns none of the manager's wallets or has none of the
    /// `types`. Also returns those wallets.
    fn event(
        &self,
        source: &NodeEvent,
        types: &[TypePattern],
    ) -> Result<Option<(Event, Vec<Party>)>> {
        let is_foreign_failure = source.failed_operation.is_some() && source.author != self.user;
        if is_foreign_failure || type_of(source.kind, None).is_none() {
            return Ok(None);
        }
        self.client.require_height(source.height);
        let parties = self.own_parties(source)?;
        if parties.is_empty() {
            return Ok(None);
        }
        let kind = type_of(source.kind, self.kind_in(source)?);
        let Some(kind) = kind.filter(|it| TypePattern::any_matches(types, it)) else {
            return Ok(None);
        };
        let mut event = Event {
            id: source.id,
            kind,
            time_ms: source.time_ms,
            transaction_id: source.transaction_id,
            result: source.result,
            external_id: source.external_id.clone().filter(|_| source.namespace == Some(self.user)),
            payment: None,
            refund: None,
            hold: None,
            payment_request: None,
            schedule: None,
            customer: None,
            balances: None,
        };
        self.add_payments(source, &mut event)?;
        let is_shown = self.add_subject(source, &parties, &mut event)?;
        if source.kind == EventType::ClaimPaid {
            event.external_id = event.payment.as_ref().and_then(PaymentDetails::external_id);
        } else if event.customer.is_some() {
            event.external_id = parties.first().and_then(|it| it.external_id.clone());
        }
        Ok(is_shown.then_some((event, parties)))
    }

    /// Translates events in order, on several threads.
    fn events(
        &self,
        sources: &[NodeEvent],
        types: &[TypePattern],
    ) -> Result<Vec<(Event, Vec<Party>)>> {
        let translate = |chunk: &[NodeEvent]| -> Result<Vec<_>> {
            chunk.iter().filter_map(|it| self.event(it, types).transpose()).collect()
        };
        let mut chunks = sources.chunks(sources.len().div_ceil(THREADS_MAX).max(THREADS_MAX));
        let first = chunks.next().unwrap_or_default();
        std::thread::scope(|scope| {
            let threads: Vec<_> =
                chunks.map(|chunk| scope.spawn(move || translate(chunk))).collect();
            let mut events = translate(first)?;
            for thread in threads {
                events.extend(thread.join().unwrap_or_else(|it| std::panic::resume_unwind(it))?);
            }
            Ok(events)
        })
    }
}

/// Turns a node's events into the messages of one of the manager's webhooks.
pub(crate) struct EventTranslator {
    pub manager: Arc<Manager>,
    pub types: Vec<TypePattern>,
}

impl Translator for EventTranslator {
    fn translate(&self, events: Vec<NodeEvent>) -> std::result::Result<Vec<Message>, Failure> {
        let events = self.manager.events(&events, &self.types);
        let message = |(event, parties): (Event, Vec<Party>)| {
            // The treasury takes part in every top-up, so it would put them all in one sequence.
            let keys = parties.iter().filter_map(|it| Some(it.customer?.0)).collect();
            let timestamp = kanjo_events::timestamp(event.time_ms);
            let body = Notification { kind: &event.kind, timestamp, data: &event };
            Message::new(event.id, event.kind.clone(), keys, &body)
        };
        Ok(events.map_err(|it| Failure::new(it.body.detail))?.into_iter().map(message).collect())
    }
}

/// Returns a page of events, oldest first. A webhook gets each of them as the member `data`, beside
/// its `type` and `timestamp`.
#[utoipa::path(get, path = "/v1/events", tag = "events", operation_id = "list_events",
    params(EventParameters),
    responses((status = 200, description = "The events.", body = EventList), (status = 409), (status = 410)))]
pub(super) async fn list(
    State(api): State<Arc<Api>>,
    Query(EventParameters { after, limit, wait }): Query<EventParameters>,
) -> Result<Json<EventList>> {
    api.blocking(move |manager| {
        let after = after.unwrap_or(EventId::START);
        let limit = limit.map_or(PAGE_DEFAULT, NonZeroUsize::get).min(PAGE_MAX);
        let query = EventQuery { after, wallet: None, limit, wait: wait.unwrap_or(false) };
        let page = manager.client.events(&query).map_err(problem::of_query)?;
        let events = manager.events(&page.events, &[])?.into_iter().map(|(it, _)| it).collect();
        Ok(Json(EventList { events, next_after: page.next_after, has_more: page.has_more }))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_types_are_those_of_the_translation_and_of_the_reference() {
        let mut translated = BTreeSet::new();
        for name in EventType::names() {
            let kind = serde_json::from_value(name.into()).unwrap();
            let movements = [None, Some(MovementKind::TopUp), Some(MovementKind::Withdrawal)];
            translated.extend(movements.into_iter().filter_map(|it| type_of(kind, it)));
        }
        assert_eq!(translated, BTreeSet::from_iter(type_names()));
        let page = include_str!("../../../../../docs/reference/wallets-manager.md");
        for name in translated {
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
    }
}
