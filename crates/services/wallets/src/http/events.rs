//! Events: what has happened to the manager's customers and their money.
//!
//! The manager stores none. It translates those of a node, which carry their objects, and keeps
//! their ids.
//!
//! # Invariants
//! - Every object in an event is built by the code that builds it for its route.
//! - An event is about at least one customer or the treasury.

use super::Api;
use super::cursors::{EventCursor, LedgerEventId};
use super::customers::{Balance, CustomerDetails};
use super::holds::HoldDetails;
use super::movements::{PaymentDetails, wallets_of};
use super::payment_requests::PaymentRequest;
use super::schedules::Schedule;
use crate::ledgers::Ledger;
use crate::manager::{Manager, Mode};
use crate::parties::Party;
use crate::problem::{self, Result};
use crate::service::Service;
use axum::Json;
use axum::extract::State;
use kanjo_api::events::{Event as NodeEvent, EventObjects, EventType};
use kanjo_api::payments::{MovementKind, MovementView};
use kanjo_api::{PAGE_MAX, schema};
use kanjo_client::EventQuery;
use kanjo_events::{Failure, Message, NoticeMaker, Translator, TypePattern};
use kanjo_http::extract::Query;
use kanjo_types::journal::PostingKind;
use kanjo_types::record::auxiliary::PaymentRequestStatus;
use kanjo_types::{ResultCode, TransactionId, WalletId};
use serde::{Deserialize, Serialize};
use std::num::NonZeroUsize;
use std::sync::Arc;
use utoipa::openapi::{Object, ObjectBuilder, Type};
use utoipa::{IntoParams, ToSchema};

/// The number of a node's events that are examined for a page, unless the request says otherwise.
const PAGE_DEFAULT: usize = 50;
/// The type of the notice that every webhook gets after a restore.
pub(crate) const RESTORED: &str = "ledger.restored";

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
    /// Use it to recognise a repeated delivery. With one ledger, you can also resume after it.
    id: LedgerEventId,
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
struct Notification<'a, T> {
    #[serde(rename = "type")]
    kind: &'a str,
    timestamp: String,
    data: &'a T,
}

/// The notice of a restore, which a webhook gets as `data` before any event of the restored ledger.
#[derive(Serialize, ToSchema)]
pub(super) struct RestoreNotice {
    /// It is the same if the notice is repeated.
    id: LedgerEventId,
    /// Always `ledger.restored`.
    #[serde(rename = "type")]
    #[schema(pattern = "^ledger[.]restored$")]
    kind: &'static str,
    /// The time of the restore.
    time_ms: u64,
    /// The ledger that was restored, unless it is the home or the only one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("west"))]
    ledger: Option<String>,
    /// The last block that was kept.
    height: u64,
    /// Whatever came after this id is lost, and its new events follow it.
    resume_after: LedgerEventId,
}

/// A page of events, oldest first.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct EventList {
    /// The events. A page can be short or empty although more follow.
    events: Vec<Event>,
    /// Pass as `after` to get the next page, now or later.
    next_after: EventCursor,
    /// Whether there are further blocks or events to examine.
    has_more: bool,
}

/// The position in the events.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct EventParameters {
    /// Start after this place. The default is 0, the genesis.
    after: Option<EventCursor>,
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
        FundsSeized | FundsReversed | FundsMoved | FundsReturned | InterestPaid
        | InterbankSettled | ClaimPaid => "funds.moved".to_owned(),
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
        // A fee is a member of its payment. Money that has left is reported where it arrives, and
        // the manager has no objects for the rest.
        FeeCharged
        | FundsSent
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

/// Returns the wallets that an event concerns, beginning with that of its user.
fn wallets_in(event: &NodeEvent) -> impl Iterator<Item = WalletId> {
    let objects = event.objects.as_deref();
    let account = objects.and_then(|it| it.account.as_ref()).map(|it| it.wallet);
    let hold = objects.and_then(|it| it.hold.as_ref()).filter(|_| event.hold_change.is_some());
    let of_hold = hold.into_iter().flat_map(|it| [it.from, it.to]);
    account.into_iter().chain(event.wallets.iter().copied()).chain(of_hold)
}

impl Manager {
    /// Adds the objects of `source`. Returns `false` if the manager's routes would not show them.
    fn add_objects(&self, source: NodeEvent, event: &mut Event) -> Result<bool> {
        let EventObjects { payment, refund, hold, payment_request, schedule, account } =
            source.objects.map(|it| *it).unwrap_or_default();
        let details = |it: Option<MovementView>| it.map_or(Ok(None), |it| self.details(it, None));
        (event.payment, event.refund) = (details(payment)?, details(refund)?);
        if let Some(hold) = hold {
            event.hold = self.hold_details(*hold)?;
            return Ok(event.hold.is_some());
        }
        if let Some(view) = payment_request {
            let mut request = self.request(*view, event.payment.clone())?;
            if source.kind == EventType::PaymentRequestCreated {
                (request.status, request.payment) = (PaymentRequestStatus::Open, None);
            }
            event.payment_request = Some(request);
        } else if let Some(view) = schedule {
            event.schedule = self.schedule(*view)?;
        } else if event.kind.starts_with("customer.") {
            let Some(account) = account else { return Ok(false) };
            let party = self.party_of(account.wallet)?;
            if party.customer.is_none() {
                return Ok(false);
            }
            event.external_id = party.external_id;
            event.balances = source.freeze.map(|_| self.balances(account.wallet)).transpose()?;
            event.customer = Some(self.customer_details(*account)?);
        } else if event.external_id.is_none() {
            // A repayment and a declined refund have the id of their payment.
            let movement = event.refund.as_ref().or(event.payment.as_ref());
            event.external_id = movement.and_then(PaymentDetails::external_id);
        }
        Ok(true)
    }

    /// Returns the manager's name for an event, unless it has none, or none of the `types`.
    fn selected_type(&self, source: &NodeEvent, types: &[TypePattern]) -> Option<String> {
        let is_foreign_failure = source.failed_operation.is_some() && source.author != self.user;
        let kind = source.objects.as_ref().and_then(|it| it.payment.as_ref()).map(|it| it.kind);
        let name = type_of(source.kind, kind);
        name.filter(|it| !is_foreign_failure && TypePattern::any_matches(types, it))
    }

    /// Makes the events of payments between ledgers what they would be on one: an arrival has its
    /// label, and a payment that has come back was declined.
    fn across(&self, mut sources: Vec<NodeEvent>) -> Result<Vec<NodeEvent>> {
        sources.retain(|it| it.kind != EventType::FundsSent);
        let objects = sources.iter_mut().filter_map(|it| it.objects.as_deref_mut());
        let views =
            Vec::from_iter(objects.flat_map(|it| it.payment.iter_mut().chain(&mut it.refund)));
        self.prefetch(views.iter().flat_map(|it| wallets_of(it)))?;
        self.complete(views)?;
        for source in sources.iter_mut().filter(|it| it.kind == EventType::FundsReturned) {
            let Some(objects) = source.objects.as_deref_mut() else { continue };
            let id = objects.payment.as_ref().and_then(|it| it.item.as_ref()?.parse().ok());
            let Some(returned) = id.map_or(Ok(None), |id| self.movement(id))? else { continue };
            source.result = returned.return_reason.unwrap_or(source.result);
            (source.kind, objects.payment, objects.refund) = match returned.posting_kind {
                PostingKind::Fee => (EventType::FeeCharged, None, None),
                PostingKind::Refund => (EventType::RefundDeclined, None, Some(returned)),
                _ => (EventType::PaymentDeclined, Some(returned), None),
            };
        }
        Ok(sources)
    }

    /// Translates those events that have one of the `types` and concern the manager's wallets, each
    /// with those wallets.
    fn events(
        &self,
        sources: Vec<NodeEvent>,
        types: &[TypePattern],
    ) -> Result<Vec<(Event, Vec<Party>)>> {
        self.node()?.require_height(sources.last().map_or(0, |it| it.height));
        let sources = if self.has_several_ledgers() { self.across(sources)? } else { sources };
        let selected =
            sources.into_iter().filter_map(|it| Some((self.selected_type(&it, types)?, it)));
        let selected: Vec<_> = selected.collect();
        let objects = || selected.iter().filter_map(|(_, it)| it.objects.as_deref());
        for account in objects().filter_map(|it| it.account.as_ref()) {
            self.learn(account)?;
        }
        let paying = objects().flat_map(|it| it.payment.iter().flat_map(wallets_of));
        self.prefetch(selected.iter().flat_map(|(_, it)| wallets_in(it)).chain(paying))?;
        let mut events = Vec::new();
        for (kind, source) in selected {
            let parties = wallets_in(&source).map(|wallet| self.party_of(wallet));
            let mut parties = parties.collect::<Result<Vec<_>>>()?;
            parties.retain(|it| !it.is_external());
            let mut event = Event {
                id: LedgerEventId::new(self.ledger.name(), source.id),
                kind,
                time_ms: source.time_ms,
                transaction_id: source.transaction_id,
                result: source.result,
                external_id: source
                    .external_id
                    .clone()
                    .filter(|_| source.namespace == Some(self.user)),
                payment: None,
                refund: None,
                hold: None,
                payment_request: None,
                schedule: None,
                customer: None,
                balances: None,
            };
            if !parties.is_empty() && self.add_objects(source, &mut event)? {
                events.push((event, parties));
            }
        }
        Ok(events)
    }
}

/// Translates a page that has just been fetched. Its response may have been the first from a
/// restored ledger, so the timeline is taken only now.
fn translate(
    service: &Arc<Service>,
    ledger: &Ledger,
    sources: Vec<NodeEvent>,
    types: &[TypePattern],
) -> Result<Vec<(Event, Vec<Party>)>> {
    Manager::new(service, Mode::Blocking)?.on(ledger.index).events(sources, types)
}

/// Turns a node's events into the messages of one of the manager's webhooks.
pub(crate) struct EventTranslator {
    pub service: Arc<Service>,
    pub ledger: Arc<Ledger>,
    pub types: Vec<TypePattern>,
    /// Returns whether the webhook is still this process's to deliver. It may block.
    pub is_permitted: Box<dyn Fn() -> bool + Send + Sync>,
}

impl Translator for EventTranslator {
    fn wants_objects(&self) -> bool {
        true
    }

    fn translate(&self, events: Vec<NodeEvent>) -> std::result::Result<Vec<Message>, Failure> {
        if !events.is_empty() && !(self.is_permitted)() {
            return Err(Failure::new("the nodes have not confirmed the webhook's settings"));
        }
        let events = translate(&self.service, &self.ledger, events, &self.types);
        let message = |(event, parties): (Event, Vec<Party>)| {
            // The treasury takes part in every top-up, so it would put them all in one sequence.
            let keys = parties.iter().filter_map(|it| Some(it.customer?.0)).collect();
            let timestamp = kanjo_events::timestamp(event.time_ms);
            let body = Notification { kind: &event.kind, timestamp, data: &event };
            Message::new(event.id.id, event.kind.clone(), keys, &body)
        };
        Ok(events.map_err(|it| Failure::new(it.body.detail))?.into_iter().map(message).collect())
    }

    fn restore_notice(&self) -> Option<NoticeMaker> {
        let ledger = self.ledger.clone();
        Some(Box::new(move |restored| {
            let (id, on_ledger) = (restored.id(), |id| LedgerEventId::new(ledger.name(), id));
            // A timeline is named after the time of its restore.
            let (time_ms, resume_after) = (id.timeline, on_ledger(restored.resume_after));
            let data = RestoreNotice {
                id: on_ledger(id),
                kind: RESTORED,
                time_ms,
                ledger: ledger.name().map(str::to_owned),
                height: id.height,
                resume_after,
            };
            let timestamp = kanjo_events::timestamp(time_ms);
            let body = Notification { kind: RESTORED, timestamp, data: &data };
            Message::new(id, RESTORED.to_owned(), [].into(), &body)
        }))
    }
}

impl Manager {
    /// Adds a page of this ledger's events to `list`, which has its place.
    fn read_events(&self, list: &mut EventList, limit: usize, wait: bool) -> Result<()> {
        let query =
            EventQuery { after: list.next_after.on(&self.ledger), wallet: None, limit, wait };
        let page = self.node()?.events_with_objects(&query).map_err(problem::of_query);
        let page = page.map_err(|mut error| {
            // That member would be the place on one ledger alone.
            if let Some(kept) = error.body.resume_after.take_if(|_| self.has_several_ledgers()) {
                let mut resume_after = list.next_after.0.clone();
                resume_after.set(&self.ledger, *kept);
                let lost = LedgerEventId::new(self.ledger.name(), *kept);
                error.body.detail = format!(
                    "A restore has lost that ledger's events after {lost}. Undo them, and resume \
                     after {resume_after}."
                );
            }
            error
        })?;
        let events = translate(&self.service, &self.ledger, page.events, &[])?;
        list.events.extend(events.into_iter().map(|(event, _)| event));
        list.next_after.0.set(&self.ledger, page.next_after);
        list.has_more |= page.has_more;
        Ok(())
    }
}

/// Returns a page of events, oldest first. A webhook gets each of them as the member `data`, beside
/// its `type` and `timestamp`. After a restore, a webhook also gets a `RestoreNotice`.
#[utoipa::path(get, path = "/v1/events", tag = "events", operation_id = "list_events",
    params(EventParameters),
    responses((status = 200, description = "The events.", body = EventList), (status = 409), (status = 410)))]
pub(super) async fn list(
    State(api): State<Arc<Api>>,
    Query(EventParameters { after, limit, wait }): Query<EventParameters>,
) -> Result<Json<EventList>> {
    api.blocking(move |manager| {
        let after = after.unwrap_or_default();
        manager.check_places(&after.0)?;
        let limit = limit.map_or(PAGE_DEFAULT, NonZeroUsize::get).min(PAGE_MAX);
        let mut list = EventList { events: Vec::new(), next_after: after, has_more: false };
        // The events of a ledger that has stopped follow once it is back.
        let is_read = |it: &&Arc<Ledger>| !it.watch.sight().is_down();
        let ledgers = Vec::from_iter(manager.ledgers.iter().filter(is_read));
        let is_any_down = ledgers.len() < manager.ledgers.len();
        for (left, ledger) in (1..=ledgers.len()).rev().zip(ledgers.iter().rev()) {
            let share = limit.saturating_sub(list.events.len()).div_ceil(left);
            // The home comes last, and waits only if the others had nothing.
            let wait = wait == Some(true) && left == 1 && list.events.is_empty() && !list.has_more;
            if share == 0 {
                list.has_more = true;
                continue;
            }
            match manager.on(ledger.index).read_events(&mut list, share, wait) {
                // So does a payment from there, whose external id only its debit has.
                Err(error) if error.body.code == problem::LEDGER_UNAVAILABLE && is_any_down => {}
                read => read?,
            }
        }
        let home = list.next_after.on(&manager.ledger);
        list.next_after.0.set(&manager.ledger, home);
        list.events.sort_by_key(|it| it.time_ms);
        Ok(Json(list))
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
        for name in translated.iter().map(String::as_str).chain([RESTORED]) {
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
    }
}
