//! The business facts of a transaction, derived from its postings, rows and operations. Each
//! becomes an [event](super::events).
//!
//! # Invariants
//! - The facts and their order depend only on the ledger up to the transaction: not on the client,
//!   nor on rows that were written or retired later.
//! - Every posting belongs to exactly one fact, in order, and a fact has at most two.
//! - A failed transaction concerns only wallets whose owners signed it, or for an issuance their
//!   sponsors, because anyone can name any wallet in one.
//! - A duplicate declines nothing, because an earlier transaction has paid its order.

use crate::query::rows::newest_location;
use kanjo_api::events::{
    Event, EventClose, EventFreeze, EventHold, EventHoldChange, EventId, EventMovement,
    EventPayment, EventPaymentRequest, EventSchedule, EventType, EventWallet,
};
use kanjo_api::payments::{all_attempts, is_duplicate, is_signed_for};
use kanjo_api::zones::Order;
use kanjo_ledger::Ledger;
use kanjo_types::books::CloseRecord;
use kanjo_types::journal::{AccountPair, Item, Posting, PostingKind, all_postings};
use kanjo_types::label::LabelSubject;
use kanjo_types::money::{AdminAction, FreezeTarget, Reason, ReversalEvidence, Scope};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{
    ActionRecord, ActionStatus, PaymentRequestRecord, PaymentRequestStatus, PendingRecord,
    PendingStatus, RefundRecord, ScheduleRecord, ScheduleStatus,
};
use kanjo_types::stored::{Entry, Location};
use kanjo_types::transaction::Disclosure;
use kanjo_types::transaction::{Refund, Reserve, Schedule};
use kanjo_types::{
    Amount, Operation, OrderId, PaymentId, PendingId, Record, ResultCode, ScheduleId, Table,
    TransactionBody, UserId, WalletId,
};
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// An event without entries and external ids, and what is needed to show it to a client.
pub(crate) struct Fact<'a> {
    pub event: Event,
    /// The numbers of the postings whose entries it carries.
    pub postings: Range<u32>,
    /// The number of the movement that was made or declined, unless the event names its id.
    pub movement: Option<u32>,
    /// The posting whose entries have the label of its object.
    pub labelled_posting: Option<u32>,
    /// The operation whose label applies otherwise.
    pub operation: Option<u32>,
    /// The posting of an earlier transaction whose label applies otherwise.
    pub original: Option<(Location, u32)>,
    /// The item whose external id applies otherwise.
    pub item: Option<Item>,
    /// The row that a client must be able to read. Without one, it must read one of the wallets,
    /// or know of the failed transaction.
    pub row: Option<&'a Record>,
    /// The row that a client must be able to read to get the justification.
    pub reason_row: Option<&'a Record>,
}

impl<'a> Fact<'a> {
    fn concerns(&mut self, wallets: impl IntoIterator<Item = WalletId>) -> &mut Self {
        for wallet in wallets {
            if !self.event.wallets.contains(&wallet) {
                self.event.wallets.push(wallet);
            }
        }
        self
    }

    /// Takes the label from a posting or, if the client reads no entry of it, from its item.
    fn follows(&mut self, number: u32, posting: &Posting) -> &mut Self {
        (self.labelled_posting, self.operation) = (Some(number), Some(posting.operation));
        self.item = posting.item;
        self
    }

    fn justified_by(&mut self, row: &'a Record, reason: &Reason) -> &mut Self {
        self.reason_row = Some(row);
        self.event.justification = Some(Box::new(reason.clone()));
        self
    }
}

/// A transaction in a final block.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) ledger: &'a RwLock<Ledger>,
    pub(crate) entry: &'a Entry,
    pub(crate) body: &'a TransactionBody,
    pub(crate) timeline: u64,
}

impl<'a> Source<'a> {
    /// Returns the facts in order; at least one.
    pub(crate) fn facts(self) -> Vec<Fact<'a>> {
        let is_item = |it: &&Record| {
            matches!(it, Record::Pending(_) | Record::Schedule(_) | Record::Refund(_))
                || matches!(it, Record::Freeze(_))
        };
        let items = self.rows().filter(is_item).filter_map(|it| Some((it.table_and_key()?, it)));
        let mut list = FactList { source: self, items: items.collect(), facts: Vec::new() };
        if self.entry.result.is_ok() {
            list.add_effects();
        } else if !is_duplicate(self.entry.result) {
            list.add_requests();
        }
        if list.facts.is_empty() {
            list.facts.push(self.outcome());
        }
        (0..).zip(&mut list.facts).for_each(|(part, fact)| fact.event.id.part = part);
        list.facts
    }

    /// Returns the fact that says no more than whether the transaction succeeded.
    pub(crate) fn outcome(self) -> Fact<'a> {
        let Entry { record, result, failed_operation, .. } = self.entry;
        let (height, position) = (record.height, record.position);
        let event = Event {
            id: EventId { height, position, part: 0, timeline: self.timeline },
            kind: match result.is_ok() {
                true => EventType::TransactionSucceeded,
                false => EventType::TransactionFailed,
            },
            transaction_id: record.id,
            height,
            time_ms: record.time_ms,
            author: self.body.author,
            idempotency_key: None,
            result: *result,
            failed_operation: *failed_operation,
            external_id: None,
            namespace: None,
            wallets: Vec::new(),
            payment: None,
            movement: None,
            hold: None,
            hold_change: None,
            payment_request: None,
            schedule: None,
            wallet: None,
            user: None,
            action: None,
            freeze: None,
            justification: None,
            close: None,
            order: None,
            entries: Vec::new(),
            continued: false,
            objects: None,
        };
        let operation = *failed_operation;
        Fact {
            event,
            postings: 0..0,
            movement: None,
            labelled_posting: None,
            operation,
            original: None,
            item: None,
            row: None,
            reason_row: None,
        }
    }

    /// Returns whether a row that has only one version was written by this transaction or before.
    pub(crate) fn exists(self, ledger: &Ledger, table: Table, key: RowKey) -> bool {
        let (height, position) = (self.entry.record.height, self.entry.record.position);
        newest_location(ledger, table, key).is_some_and(|at| at <= Location { height, position })
    }

    /// Returns the owner of a wallet, unless it was opened after this transaction.
    pub(crate) fn owner(self, wallet: WalletId) -> Option<UserId> {
        let ledger = self.ledger.read();
        let owner = ledger.wallets().get(&wallet)?.owner;
        self.exists(&ledger, Table::Wallets, RowKey::wallet(wallet)).then_some(owner)
    }

    fn rows(self) -> impl Iterator<Item = &'a Record> {
        self.entry.rows.iter().map(|row| &row.record)
    }

    fn operations(self) -> impl Iterator<Item = (u32, &'a Operation)> {
        (0..).zip(&self.body.operations)
    }

    /// Returns the actions that the transaction executed.
    fn actions(self) -> impl Iterator<Item = &'a AdminAction> {
        self.rows().filter_map(|row| match row {
            Record::Action(it) if it.status == ActionStatus::Done => Some(&it.action),
            _ => None,
        })
    }

    /// Returns the proofs of the transactions that this one reverses.
    fn evidence(self) -> impl Iterator<Item = &'a ReversalEvidence> {
        self.body.operations.iter().flat_map(|it| match it.discloses() {
            Disclosure::Evidence(evidence) => evidence,
            _ => &[],
        })
    }
}

fn parties_of(posting: &Posting) -> impl Iterator<Item = WalletId> + use<> {
    [posting.from.party(), posting.to.party()].into_iter().flatten()
}

/// Describes a posting between two wallets as a payment.
fn payment(id: Option<PaymentId>, posting: &Posting) -> Option<Box<EventPayment>> {
    Some(Box::new(EventPayment {
        id,
        token: posting.token,
        from: posting.from.party()?,
        to: posting.to.party()?,
        payer_token: posting.from.other_token(),
        payee_token: posting.to.other_token(),
        payer_ledger: posting.from.ledger(),
        payee_ledger: posting.to.ledger(),
        value_date: posting.value_date,
        amount: posting.amount,
        reference: Some(posting.reference.clone()),
        item: posting.item.map(|item| item.to_string()),
        returned: None,
    }))
}

fn movement(posting: &Posting) -> Box<EventMovement> {
    Box::new(EventMovement {
        kind: posting.kind,
        token: posting.token,
        from: posting.from.party(),
        to: posting.to.party(),
        payer_token: posting.from.other_token(),
        payee_token: posting.to.other_token(),
        payer_ledger: posting.from.ledger(),
        payee_ledger: posting.to.ledger(),
        value_date: posting.value_date,
        amount: posting.amount,
        reference: posting.reference.clone(),
        item: posting.item.map(|item| item.to_string()),
    })
}

fn hold(record: &PendingRecord) -> Box<EventHold> {
    let PendingRecord { id, token, from, to, amount, captured, agent, expires_ms, .. } = *record;
    let (id, reference, remaining) = (Some(id), record.reference.clone(), record.remaining());
    Box::new(EventHold {
        id,
        token,
        from,
        to,
        amount,
        captured,
        remaining,
        reference,
        agent,
        expires_ms,
    })
}

/// Describes the payment that the posting `refund` has refunded or made good.
fn refunded_payment(record: &RefundRecord, refund: &Posting) -> Box<EventPayment> {
    let tokens = [Some(refund.token), refund.from.other_token(), refund.to.other_token()];
    Box::new(EventPayment {
        id: Some(record.payment),
        token: record.token,
        from: record.payer,
        to: record.payee,
        payer_token: tokens.into_iter().flatten().find(|it| *it != record.token),
        payee_token: None,
        payer_ledger: refund.to.ledger(),
        payee_ledger: refund.from.ledger(),
        value_date: None,
        amount: record.paid,
        reference: None,
        item: None,
        returned: Some(record.returned()),
    })
}

/// Returns the type of the fact that carries a posting.
fn type_of(posting: &Posting, body: &TransactionBody) -> EventType {
    let is_hold = matches!(posting.item, Some(Item::Pending(_)));
    let cause = body.operations.get(posting.operation as usize);
    match posting.kind {
        // The ledger on which the money arrives reports what it is.
        _ if posting.to.ledger().is_some() => EventType::FundsSent,
        PostingKind::Return => EventType::FundsReturned,
        PostingKind::Payment
        | PostingKind::Capture
        | PostingKind::Schedule
        | PostingKind::Bundle
        | PostingKind::Netting
        | PostingKind::Order
        | PostingKind::Split => EventType::PaymentSucceeded,
        PostingKind::Hold if is_hold => match cause {
            Some(Operation::Reserve(_)) => EventType::HoldPlaced,
            _ => EventType::HoldIncreased,
        },
        PostingKind::Release if matches!(cause, Some(Operation::DecreaseHold { .. })) => {
            EventType::HoldDecreased
        }
        PostingKind::Release if is_hold => EventType::HoldReleased,
        PostingKind::Expiry => EventType::HoldExpired,
        PostingKind::Refund => EventType::PaymentRefunded,
        PostingKind::Issue => EventType::FundsIssued,
        PostingKind::Redeem => EventType::FundsRedeemed,
        PostingKind::Seizure => EventType::FundsSeized,
        PostingKind::Reversal => EventType::FundsReversed,
        PostingKind::Fee => EventType::FeeCharged,
        PostingKind::Interest => EventType::InterestPaid,
        PostingKind::Claim => EventType::ClaimPaid,
        PostingKind::Settlement => EventType::InterbankSettled,
        PostingKind::Hold
        | PostingKind::Release
        | PostingKind::PayIn
        | PostingKind::PayOut
        | PostingKind::Charge
        | PostingKind::Recall
        | PostingKind::Sync
        | PostingKind::Import
        | PostingKind::Booking
        | PostingKind::Bridge => EventType::FundsMoved,
    }
}

/// The facts of a transaction so far.
struct FactList<'a> {
    source: Source<'a>,
    /// The holds, schedules, refunds and freezes that the transaction wrote.
    items: BTreeMap<(Table, RowKey), &'a Record>,
    facts: Vec<Fact<'a>>,
}

impl<'a> FactList<'a> {
    fn add(&mut self, kind: EventType, row: Option<&'a Record>) -> &mut Fact<'a> {
        let mut fact = Fact { row, ..self.source.outcome() };
        fact.event.kind = kind;
        self.facts.push_mut(fact)
    }

    fn item(&self, table: Table, key: RowKey) -> Option<&'a Record> {
        self.items.get(&(table, key)).copied()
    }

    fn refunds_of(&self, payment: PaymentId) -> Option<&'a RefundRecord> {
        let Record::Refund(record) = self.item(Table::Refunds, RowKey::refund(payment))? else {
            return None;
        };
        Some(record)
    }

    /// Adds the facts of a successful transaction: new users and wallets, then the money, and then
    /// the other changes.
    fn add_effects(&mut self) {
        let source = self.source;
        let postings = all_postings(&source.body.operations, &source.entry.stored_postings);
        let mut created = BTreeSet::new();
        for row in source.rows().filter(|row| row.version() == 1) {
            if let Record::User(user) = row {
                created.insert(RowKey::label(LabelSubject::User(user.id)));
                self.add_user(EventType::UserCreated, row, user.id);
            }
        }
        for row in source.rows() {
            if let Record::Wallet(wallet) = row {
                created.insert(RowKey::label(LabelSubject::Wallet(wallet.id)));
                self.add_wallet(EventType::WalletOpened, row, wallet.id);
            }
        }
        self.add_postings(&postings);
        self.add_reversals();
        self.add_claims();
        self.add_extensions();
        self.add_payment_requests(&postings);
        self.add_schedules();
        for row in source.rows() {
            if !matches!(row, Record::Label(it) if created.contains(&RowKey::label(it.subject))) {
                self.add_change(row);
            }
        }
        self.add_orders(&postings);
    }

    fn add_postings(&mut self, postings: &[Posting]) {
        let (mut numbered, mut first) = ((0..).zip(postings).peekable(), 0);
        while let Some((number, posting)) = numbered.next() {
            // The release of what a capture leaves is part of that capture.
            let is_captured = |(_, next): &(u32, &Posting)| {
                (next.kind, next.operation, next.item)
                    == (PostingKind::Capture, posting.operation, posting.item)
            };
            if posting.kind == PostingKind::Release && numbered.peek().is_some_and(is_captured) {
                continue;
            }
            // Both legs between banks are one fact, in the token in which the payment arrived.
            let debit = numbered.next_if(|_| posting.from.other_token().is_some());
            let end = debit.map_or(number, |(number, _)| number) + 1;
            let described = debit.filter(|_| !posting.kind.is_payment());
            let (number, posting) = described.unwrap_or((number, posting));
            self.add_posting(first..end, number, posting);
            first = end;
        }
    }

    /// Adds the fact that carries `numbers` and describes `posting`, which is among them. For a
    /// payment, also adds that of its hold or schedule.
    fn add_posting(&mut self, numbers: Range<u32>, number: u32, posting: &Posting) {
        let kind = type_of(posting, self.source.body);
        let id = PaymentId { transaction: self.source.entry.record.id, posting: number };
        let (row, refunds) = match posting.item {
            Some(Item::Pending(id)) => {
                (self.item(Table::PendingPayments, RowKey::item(id.0)), None)
            }
            Some(Item::Schedule(id)) => (self.item(Table::Schedules, RowKey::item(id.0)), None),
            _ if posting.kind == PostingKind::Refund => {
                (None, posting.counts_against().and_then(|id| self.refunds_of(id)))
            }
            _ => (None, None),
        };
        let fact = match (kind, row) {
            (EventType::PaymentSucceeded, _) => {
                let fact = self.add(kind, None);
                fact.event.payment = payment(Some(id), posting);
                fact
            }
            // A decrease that leaves nothing ends the hold.
            (EventType::HoldDecreased, Some(row @ Record::Pending(record)))
                if record.status == PendingStatus::Voided =>
            {
                self.add_hold(EventType::HoldReleased, row, record)
            }
            // A seizure or reversal has left the hold open.
            (EventType::HoldReleased, Some(row @ Record::Pending(record)))
                if record.status == PendingStatus::Open =>
            {
                self.add_hold(EventType::HoldDecreased, row, record)
            }
            (_, Some(row @ Record::Pending(record)))
                if !matches!(kind, EventType::FeeCharged | EventType::FundsSent) =>
            {
                self.add_hold(kind, row, record)
            }
            _ => {
                let fact = self.add(kind, None);
                fact.event.movement = Some(movement(posting));
                fact.movement = Some(numbers.start);
                fact.event.payment = refunds.map(|it| refunded_payment(it, posting));
                fact
            }
        };
        fact.concerns(parties_of(posting)).follows(number, posting).postings = numbers;
        let cause = match row.filter(|_| posting.kind.is_payment()) {
            Some(row @ Record::Pending(it)) => self.add_hold(EventType::HoldCaptured, row, it),
            Some(row @ Record::Schedule(it)) => self.add_schedule(EventType::SchedulePaid, row, it),
            _ => return,
        };
        cause.follows(number, posting).event.payment = payment(Some(id), posting);
    }

    fn add_hold(&mut self, kind: EventType, row: &'a Record, it: &PendingRecord) -> &mut Fact<'a> {
        let fact = self.add(kind, Some(row));
        fact.event.hold = Some(hold(it));
        fact.concerns([it.from, it.to])
    }

    /// Adds a fact for each hold whose chain was extended.
    fn add_extensions(&mut self) {
        let heads: BTreeSet<_> = (self.source.operations())
            .filter_map(|(_, it)| match it {
                Operation::ExtendHold { pending, .. } => Some(*pending),
                _ => None,
            })
            .collect();
        for row in self.source.rows().filter(|_| !heads.is_empty()) {
            if let Record::Pending(it) = row
                && heads.contains(&it.chain)
            {
                self.add_hold(EventType::HoldExtended, row, it).item = Some(Item::Pending(it.id));
            }
        }
    }

    /// Adds what has happened to payment requests.
    fn add_payment_requests(&mut self, postings: &[Posting]) {
        for row in self.source.rows() {
            let Record::PaymentRequest(it) = row else { continue };
            let PaymentRequestRecord { id, token, to, amount, expires_ms, .. } = **it;
            let end = match it.status {
                PaymentRequestStatus::Open => None,
                PaymentRequestStatus::Paid => Some(EventType::PaymentRequestPaid),
                PaymentRequestStatus::Cancelled => Some(EventType::PaymentRequestCancelled),
                PaymentRequestStatus::Expired => Some(EventType::PaymentRequestExpired),
            };
            let created = (row.version() == 1).then_some(EventType::PaymentRequestCreated);
            for kind in created.into_iter().chain(end) {
                let (fact, reference) = (self.add(kind, Some(row)), it.reference.clone());
                let request = EventPaymentRequest { id, token, to, amount, reference, expires_ms };
                fact.concerns([to]).concerns(it.from).item = Some(Item::Request(id));
                fact.event.payment_request = Some(Box::new(request));
                fact.event.payment =
                    it.payment.and_then(|id| payment(Some(id), postings.get(id.posting as usize)?));
            }
        }
    }

    /// Adds a fact for each payment whose record an action has changed, also if no money moved.
    fn add_reversals(&mut self) {
        let mut proven = BTreeMap::new();
        for evidence in self.source.evidence() {
            let record = &evidence.record;
            let at = Location { height: record.height, position: record.position };
            for (posting, it) in evidence.postings() {
                proven.insert(PaymentId { transaction: record.id, posting }, (at, it));
            }
        }
        for action in self.source.actions() {
            let is_reinstated = matches!(action, AdminAction::Reinstate { .. });
            for id in action.payments() {
                let (Some(returns), Some(&(at, posting))) = (self.refunds_of(id), proven.get(&id))
                else {
                    continue;
                };
                let (kind, payment) = match posting.item {
                    // A refund or seizure counts against another payment, which the fact is about.
                    Some(Item::Payment(other)) => {
                        let kind = match (posting.kind == PostingKind::Refund, is_reinstated) {
                            (true, false) => EventType::PaymentRefundReversed,
                            (true, true) => EventType::PaymentRefunded,
                            (false, false) => EventType::PaymentReinstated,
                            (false, true) => EventType::PaymentReversed,
                        };
                        (kind, self.refunds_of(other).map(|it| refunded_payment(it, posting)))
                    }
                    _ if !posting.kind.is_payment() => continue,
                    _ => {
                        let mut payment = payment(Some(id), posting);
                        payment.iter_mut().for_each(|it| it.returned = Some(returns.returned()));
                        match is_reinstated {
                            true => (EventType::PaymentReinstated, payment),
                            false => (EventType::PaymentReversed, payment),
                        }
                    }
                };
                let Some(payment) = payment else { continue };
                let fact = self.add(kind, None);
                fact.concerns([payment.from, payment.to]).original = Some((at, id.posting));
                fact.event.payment = Some(payment);
            }
        }
    }

    /// Adds what has happened to schedules, apart from their payments.
    fn add_schedules(&mut self) {
        let source = self.source;
        let created: BTreeMap<_, _> = source
            .operations()
            .filter(|(_, it)| matches!(it, Operation::Schedule(_)))
            .map(|(index, _)| (ScheduleId::derive(source.entry.record.id, index, 0), index))
            .collect();
        // The run of a schedule is a transaction of its own, which succeeds even if it bounces.
        let is_run = matches!(source.body.operations[..], [Operation::RunSchedule { .. }]);
        for row in source.rows() {
            let Record::Schedule(it) = row else { continue };
            let result = it.last_attempt.map_or(ResultCode::Ok, |attempt| attempt.result);
            if let Some(index) = created.get(&it.id) {
                self.add_schedule(EventType::ScheduleCreated, row, it).operation = Some(*index);
            }
            if is_run && !result.is_ok() {
                let fact = self.add_schedule(EventType::ScheduleBounced, row, it);
                (fact.event.result, fact.movement) = (result, Some(0));
            }
            match it.status {
                ScheduleStatus::Ended | ScheduleStatus::Stopped => {
                    self.add_schedule(EventType::ScheduleEnded, row, it).event.result = result;
                }
                ScheduleStatus::Cancelled => {
                    self.add_schedule(EventType::ScheduleCancelled, row, it);
                }
                ScheduleStatus::Active | ScheduleStatus::Waiting => {}
            }
        }
    }

    fn add_schedule(
        &mut self,
        kind: EventType,
        row: &'a Record,
        record: &ScheduleRecord,
    ) -> &mut Fact<'a> {
        let ScheduleRecord { id, token, from, to, amount, status, next_ms, .. } = *record;
        let fact = self.add(kind, Some(row));
        fact.item = Some(Item::Schedule(id));
        fact.event.schedule = Some(Box::new(EventSchedule {
            id: Some(id),
            token,
            from,
            to,
            amount,
            reference: record.reference.clone(),
            status: Some(status),
            due_ms: record.last_attempt.map(|attempt| attempt.due_ms),
            next_ms: (status == ScheduleStatus::Active).then_some(next_ms),
        }));
        fact.concerns([from, to])
    }

    /// Adds the fact of a row that changes an existing user or wallet, or is a close.
    fn add_change(&mut self, row: &'a Record) -> Option<&mut Fact<'a>> {
        use EventType as Type;
        Some(match row {
            Record::User(it) if it.version > 1 => self.add_user(Type::UserKeysChanged, row, it.id),
            Record::Suspension(it) => {
                let kind = if it.suspended { Type::UserSuspended } else { Type::UserResumed };
                self.add_user(kind, row, it.user).justified_by(row, &it.reason)
            }
            Record::Revocation(it) => self.add_user(Type::UserAuthorityRevoked, row, it.user),
            Record::Authority(it) => {
                let Scope::User(user) = it.scope else { return None };
                self.add_user(Type::UserGuardiansChanged, row, user)
            }
            Record::Action(it) => {
                let Scope::User(user) = it.action.scope() else { return self.add_freeze(row, it) };
                let is_recovery = matches!(it.action, AdminAction::Recover { .. });
                let kind = match (it.status, is_recovery) {
                    (ActionStatus::Rejected, true) => Type::UserRecoveryRejected,
                    (ActionStatus::Rejected | ActionStatus::Expired, false) => {
                        Type::UserGuardiansChangeRejected
                    }
                    _ if row.version() > 1 => return None,
                    (_, true) => Type::UserRecoveryRequested,
                    (_, false) => Type::UserGuardiansChangeRequested,
                };
                let fact = self.add_user(kind, row, user);
                fact.event.action = Some(it.id);
                fact
            }
            Record::Attribute(it) if it.erased_ms.is_some() => {
                self.add_user(Type::UserAttributeErased, row, it.user)
            }
            Record::Attribute(it) => self.add_user(Type::UserAttributeSet, row, it.user),
            Record::Label(it) => match it.subject {
                LabelSubject::User(user) => self.add_user(Type::UserLabelled, row, user),
                LabelSubject::Wallet(wallet) => self.add_wallet(Type::WalletLabelled, row, wallet),
                LabelSubject::Payment { .. } => return None,
            },
            Record::Closure(it) if it.closed => self.add_wallet(Type::WalletClosed, row, it.wallet),
            Record::Closure(it) => self.add_wallet(Type::WalletReopened, row, it.wallet),
            Record::Terms(it) => self.add_wallet(Type::WalletTermsChanged, row, it.wallet),
            Record::Close(it) => self.add_close(row, it),
            _ => return None,
        })
    }

    fn add_user(&mut self, kind: EventType, row: &'a Record, user: UserId) -> &mut Fact<'a> {
        let fact = self.add(kind, Some(row));
        fact.event.user = Some(user);
        fact
    }

    fn add_wallet(&mut self, kind: EventType, row: &'a Record, id: WalletId) -> &mut Fact<'a> {
        let owner = self.source.owner(id);
        let fact = self.add(kind, Some(row));
        fact.event.wallet =
            owner.map(|owner| Box::new(EventWallet { id, owner, owner_external_id: None }));
        fact.concerns([id])
    }

    /// Adds the fact of an executed action that imposes or lifts a freeze. One version of the
    /// target's row can result from several.
    fn add_freeze(&mut self, row: &'a Record, record: &ActionRecord) -> Option<&mut Fact<'a>> {
        use EventType as Type;
        let (token, target, action, direction, until_ms) = match record.action {
            _ if record.status != ActionStatus::Done => return None,
            AdminAction::Freeze { token, target, direction, until_ms } => {
                (token, target, record.id, Some(direction), until_ms)
            }
            AdminAction::Unfreeze { token, target, freeze } => (token, target, freeze, None, None),
            _ => return None,
        };
        let freezes = self.item(Table::Freezes, RowKey::freeze(token, target))?;
        let Record::Freeze(after) = freezes else { return None };
        let blocked = after.blocked_at(self.source.entry.record.time_ms);
        let pick = |frozen, unfrozen| if direction.is_some() { frozen } else { unfrozen };
        let fact = match target {
            FreezeTarget::Wallet(wallet) => {
                self.add_wallet(pick(Type::WalletFrozen, Type::WalletUnfrozen), freezes, wallet)
            }
            FreezeTarget::User(user) => {
                self.add_user(pick(Type::UserFrozen, Type::UserUnfrozen), freezes, user)
            }
            FreezeTarget::Token => {
                self.add(pick(Type::TokenFrozen, Type::TokenUnfrozen), Some(freezes))
            }
        };
        let freeze = EventFreeze { token, action, blocked, direction, until_ms };
        fact.event.freeze = Some(Box::new(freeze));
        Some(fact.justified_by(row, &record.reason))
    }

    fn add_close(&mut self, row: &'a Record, record: &CloseRecord) -> &mut Fact<'a> {
        let CloseRecord { token, through, trial_balance, .. } = *record;
        let fact = self.add(EventType::PeriodClosed, Some(row));
        fact.event.close = Some(Box::new(EventClose { token, through, trial_balance }));
        fact
    }

    /// Adds the claims that the transaction's actions created or cancelled. Each has the label of
    /// its payment.
    fn add_claims(&mut self) {
        if self.source.actions().next().is_none() {
            return;
        }
        let original = |it: &Fact<'_>| it.event.payment.as_ref()?.id.zip(it.original);
        let originals: BTreeMap<_, _> = self.facts.iter().filter_map(original).collect();
        for row in self.source.rows() {
            let Record::Claim(claim) = row else { continue };
            let created = (EventType::ClaimCreated, claim.amount);
            let cancelled = (EventType::ClaimCancelled, claim.cancelled);
            let changes = (row.version() == 1).then_some(created).into_iter().chain([cancelled]);
            for (kind, amount) in changes.filter(|(_, amount)| *amount > Amount::ZERO) {
                let accounts = AccountPair::balances(claim.debtor, claim.creditor);
                let owed = Posting::new(PostingKind::Claim, claim.token, accounts, amount);
                let fact = self.add(kind, Some(row));
                fact.event.movement = Some(movement(&owed.with_item(Item::Claim(claim.id))));
                fact.concerns([claim.debtor, claim.creditor]).original =
                    claim.payment.and_then(|id| originals.get(&id).copied());
            }
        }
    }

    /// Adds the orders whose status was set, for the wallets whose funds they moved or held.
    fn add_orders(&mut self, postings: &[Posting]) {
        let mut wallets = BTreeMap::<OrderId, Vec<WalletId>>::new();
        for posting in postings.iter().filter(|it| it.kind != PostingKind::Fee) {
            if let Some(Item::Order(id)) = posting.item {
                wallets.entry(id).or_default().extend(parties_of(posting));
            }
        }
        for (row, order) in self.source.rows().filter_map(|row| Some((row, Order::of(row)?))) {
            let fact = self.add(EventType::OrderUpdated, Some(row));
            fact.concerns(wallets.get(&order.id).into_iter().flatten().copied());
            fact.event.order = Some(Box::new(order.into()));
        }
    }

    /// Adds a fact for each request to pay in a failed transaction. All of them are declined,
    /// whichever operation failed.
    fn add_requests(&mut self) {
        let all = all_attempts(&self.source.body.operations);
        let mut attempts = (0..).zip(&all).peekable();
        for (index, operation) in self.source.operations() {
            let is_own =
                |(_, it): &(u32, &Posting)| it.operation == index && it.kind != PostingKind::Issue;
            if let Some(fact) = self.add_request(index, operation) {
                fact.operation = Some(index);
                fact.movement = attempts.peek().filter(|it| is_own(it)).map(|(number, _)| *number);
            }
            while let Some((number, posting)) = attempts.next_if(is_own) {
                let payer = posting.from.wallet().filter(|_| posting.kind.is_payment());
                if let Some(fact) =
                    payer.and_then(|it| self.add_declined(EventType::PaymentDeclined, it))
                {
                    (fact.event.payment, fact.operation) = (payment(None, posting), Some(index));
                    fact.movement = Some(number);
                }
            }
        }
        attempts.for_each(|(number, posting)| self.add_declined_issuance(number, posting));
    }

    /// Adds the fact of an issuance that the sponsor of its payee has signed, such as a top-up.
    fn add_declined_issuance(&mut self, number: u32, posting: &Posting) {
        let (source, payee) = (self.source, posting.to.wallet());
        let owner = payee.and_then(|wallet| source.owner(wallet));
        let sponsor = owner.and_then(|id| Some(source.ledger.read().users().get(&id)?.sponsor));
        if is_signed_for(source.body, sponsor) {
            let fact = self.add(EventType::FundsDeclined, None).concerns(payee);
            fact.event.movement = Some(movement(posting));
            (fact.movement, fact.operation) = (Some(number), Some(posting.operation));
        }
    }

    fn add_request(&mut self, index: u32, operation: &Operation) -> Option<&mut Fact<'a>> {
        let fact;
        match *operation {
            Operation::Redeem { from, .. } => {
                fact = self.add_declined(EventType::FundsDeclined, from)?;
                fact.event.movement = Posting::implied_by(index, operation).as_ref().map(movement);
            }
            Operation::Refund(Refund {
                payment, token, from, to, amount, ref reference, ..
            }) => {
                fact = self.add_declined(EventType::RefundDeclined, from)?;
                let accounts = AccountPair::balances(from, to);
                let refund = Posting::new(PostingKind::Refund, token, accounts, amount);
                let refund = refund.with_reference(reference).with_item(Item::Payment(payment));
                fact.event.movement = Some(movement(&refund));
            }
            Operation::Reserve(Reserve {
                token,
                from,
                to,
                amount,
                expires_ms,
                agent,
                ref reference,
                ..
            }) => {
                let (id, reference) = (None, reference.clone());
                let (captured, remaining) = (Amount::ZERO, Amount::ZERO);
                let hold = EventHold {
                    id,
                    token,
                    from,
                    to,
                    amount,
                    captured,
                    remaining,
                    reference,
                    agent,
                    expires_ms,
                };
                fact = self.add_declined(EventType::HoldDeclined, from)?;
                fact.event.hold = Some(Box::new(hold));
            }
            Operation::Schedule(Schedule { token, from, to, amount, ref reference, .. }) => {
                fact = self.add_declined(EventType::ScheduleDeclined, from)?;
                fact.event.schedule = Some(Box::new(EventSchedule {
                    id: None,
                    token,
                    from,
                    to,
                    amount,
                    reference: reference.clone(),
                    status: None,
                    due_ms: None,
                    next_ms: None,
                }));
            }
            Operation::Post { pending, amount, .. } => {
                fact =
                    self.add_hold_change(EventType::HoldCaptureDeclined, index, pending, amount)?;
            }
            Operation::IncreaseHold { pending, amount, .. } => {
                fact = self.add_hold_change(
                    EventType::HoldIncreaseDeclined,
                    index,
                    pending,
                    Some(amount),
                )?;
            }
            _ => return None,
        }
        Some(fact)
    }

    /// The block does not have the hold. The failure shows whether the right user signed.
    fn add_hold_change(
        &mut self,
        kind: EventType,
        operation: u32,
        hold: PendingId,
        amount: Option<Amount>,
    ) -> Option<&mut Fact<'a>> {
        use ResultCode::{NotAgent, NotWalletOwner, UnknownPending};
        let Source { entry, body, .. } = self.source;
        if entry.failed_operation != Some(operation)
            || matches!(entry.result, UnknownPending | NotAgent | NotWalletOwner)
        {
            return None;
        }
        let fact = self.add(kind, None);
        fact.event.hold_change = Some(Box::new(EventHoldChange { hold, amount }));
        fact.event.user = Some(body.author);
        Some(fact)
    }

    fn add_declined(&mut self, kind: EventType, payer: WalletId) -> Option<&mut Fact<'a>> {
        let is_signed = is_signed_for(self.source.body, self.source.owner(payer));
        is_signed.then(|| self.add(kind, None).concerns([payer]))
    }
}
