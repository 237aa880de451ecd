//! The book of all requests: the state of a bank link, as a function of its journal's events.
//!
//! # Invariants
//! - An item starts only when its request has all its approvals, each by another person and none by
//!   its maker.
//! - In any 24 hours, the requests with fewer approvals than a threshold demands move at most its
//!   amount, however they are split or dated.

use crate::api::{RequestKind, State};
use crate::journal::StateMachine;
use crate::request::{Case, Item, Request, total};
use crate::saga::{Input, Step};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::{Amount, SignedAmount, TokenId, TransactionId};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The token, as it was proven when the journal was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Opening {
    pub token: TokenId,
    pub decimals: u8,
    pub supply: Amount,
    /// The part of the supply that had come from other banks. It counts as booked.
    pub position: i128,
    pub height: u64,
}

/// A booking between the interbank account and the control account.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct PositionBooking {
    /// Random, like the id of a request.
    pub id: u64,
    /// What it adds to the control account.
    pub change: i128,
    /// The block at which the net position was proven.
    pub height: u64,
}

/// The positions of a request in the book, and of an item in that request.
pub(crate) type ItemId = (usize, usize);

/// An entry of the journal.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(crate) enum Event {
    Opened(Opening),
    Requested(Request),
    Approved { request: usize, person: String, time_ms: u64 },
    Cancelled { request: usize, person: String, time_ms: u64 },
    Stepped { item: ItemId, input: Input, time_ms: u64 },
    PositionChanged(PositionBooking),
    PositionBooked { rejection: Option<String> },
    Marked,
}

/// The indexes of one company's requests.
#[derive(Debug, Default)]
pub(crate) struct Folder {
    /// All of them, oldest first.
    pub all: Vec<usize>,
    /// Those that are open. Files come last, so that a long one delays nothing else.
    pub open: BTreeSet<(bool, usize)>,
    /// Number of its transactions whose outcome is not known.
    pub in_doubt: usize,
    /// By idempotency key.
    keys: HashMap<String, usize>,
    /// The latest file without duplicates, by the id of its message.
    messages: HashMap<String, usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Book {
    pub opening: Option<Opening>,
    pub cases: Vec<Case>,
    pub folders: BTreeMap<String, Folder>,
    ids: HashMap<String, usize>,
    /// The transfers that were paid, by their transactions.
    paid: HashMap<TransactionId, ItemId>,
    /// What all sagas are known to have added to the control account, and to the supply.
    pub booked: i128,
    pub issued: i128,
    /// The net position that is known to be in the control account.
    pub position: i128,
    /// The booking of the net position that has no result yet.
    pub position_booking: Option<PositionBooking>,
    /// The code with which the last such booking was rejected, if it was.
    pub position_rejection: Option<String>,
    /// The highest block of any transaction of a saga, or of any booking of the net position.
    pub height: u64,
    /// The number of [marks](crate::fence), and whether the last event is one.
    pub marks: u64,
    pub is_marked: bool,
}

/// Multiplies an amount by one of the factors of an [`Effect`](crate::saga::Effect).
pub(crate) fn scaled(amount: Amount, factor: i8) -> i128 {
    i128::try_from(amount.0).unwrap_or(i128::MAX).saturating_mul(factor.into())
}

/// Sums signed amounts.
pub(crate) fn signed_sum(amounts: impl IntoIterator<Item = SignedAmount>) -> i128 {
    let units = |it: SignedAmount| scaled(Amount(it.gain()), 1) + scaled(Amount(it.loss()), -1);
    amounts.into_iter().map(units).fold(0, i128::saturating_add)
}

impl Book {
    pub(crate) fn find(&self, id: &str) -> Option<(usize, &Case)> {
        self.at(*self.ids.get(id)?)
    }

    pub(crate) fn at(&self, position: usize) -> Option<(usize, &Case)> {
        Some((position, self.cases.get(position)?))
    }

    /// Returns a company's requests, newest first.
    pub(crate) fn of(&self, company: &str) -> impl Iterator<Item = (usize, &Case)> {
        let all = self.folders.get(company).into_iter().flat_map(|folder| &folder.all);
        all.rev().filter_map(|position| self.at(*position))
    }

    /// Returns a company's open requests, in the order of execution.
    pub(crate) fn open_of(&self, company: &str) -> impl Iterator<Item = (usize, &Case)> {
        let open = self.folders.get(company).into_iter().flat_map(|folder| &folder.open);
        open.filter_map(|(_, position)| self.at(*position))
    }

    /// Returns a company's requests that are open, or have changed in the window before `now_ms`.
    pub(crate) fn recent(&self, company: &str, now_ms: u64) -> impl Iterator<Item = &Case> {
        self.of(company).map(|(_, case)| case).filter(move |case| case.is_recent(now_ms))
    }

    /// Returns the earlier request with the same idempotency key.
    pub(crate) fn with_key_of(&self, request: &Request) -> Option<(usize, &Case)> {
        self.at(*self.folders.get(&request.company)?.keys.get(request.key.as_ref()?)?)
    }

    /// Returns the earlier file with the same message id. A file that has paid nothing, and never
    /// will, does not count.
    pub(crate) fn with_message_of(&self, request: &Request) -> Option<&Case> {
        let (id, _) = request.message.as_ref()?;
        let case = self.cases.get(*self.folders.get(&request.company)?.messages.get(id)?)?;
        case.live_items().next().map(|_| case)
    }

    /// Returns the transfer that a transaction has paid.
    pub(crate) fn paid_by(&self, transaction: TransactionId) -> Option<&Item> {
        let (request, position) = *self.paid.get(&transaction)?;
        self.cases.get(request)?.request.items.get(position)
    }

    /// Returns the number of approvals that a new request needs under `thresholds`, which are pairs
    /// of an amount and a number.
    pub(crate) fn approvals_for(&self, request: &Request, thresholds: &[(u128, u8)]) -> u8 {
        let is_exceeded = |&&(above, approvals): &&(u128, u8)| {
            let counts = |case: &&Case| {
                case.request.maker.is_some() && case.request.approvals_required < approvals
            };
            let others = self.recent(&request.company, request.created_ms).filter(counts);
            total(others.flat_map(Case::live_items).chain(&request.items)) > above
        };
        thresholds.iter().filter(is_exceeded).map(|(_, approvals)| *approvals).max().unwrap_or(0)
    }

    fn add(&mut self, request: Request) -> Option<()> {
        if self.opening.is_none() || request.items.is_empty() || self.ids.contains_key(&request.id)
        {
            return None;
        }
        let position = self.cases.len();
        let is_file = request.kind == RequestKind::File;
        let folder = self.folders.entry(request.company.clone()).or_default();
        folder.all.push(position);
        folder.keys.extend(request.key.clone().map(|key| (key, position)));
        if !request.has_duplicates() {
            folder.open.insert((is_file, position));
            folder.messages.extend(request.message.clone().map(|(id, _)| (id, position)));
        }
        self.ids.insert(request.id.clone(), position);
        self.cases.push(Case::new(request));
        Some(())
    }

    fn approve(&mut self, request: usize, person: String, time_ms: u64) -> Option<()> {
        let case = self.cases.get_mut(request)?;
        let has_signed =
            case.request.maker.as_ref() == Some(&person) || case.approved_by.contains(&person);
        (!has_signed && !case.is_approved() && !case.open.is_empty()).then(|| {
            case.approved_by.push(person);
            case.updated_ms = time_ms;
        })
    }

    fn cancel(&mut self, request: usize, person: String, time_ms: u64) -> Option<()> {
        let items = 0..self.cases.get(request)?.sagas.len();
        let cancelled = items.filter_map(|item| self.step((request, item), Input::Cancel, time_ms));
        (cancelled.count() > 0).then_some(())?;
        self.cases.get_mut(request)?.cancelled_by = Some(person);
        Some(())
    }

    fn step(&mut self, id: ItemId, input: Input, time_ms: u64) -> Option<()> {
        let (request, position) = id;
        let case = self.cases.get_mut(request)?;
        (case.is_approved() || input == Input::Cancel).then_some(())?;
        let folder = self.folders.get_mut(&case.request.company)?;
        let item = case.request.items.get(position)?;
        let saga = case.sagas.get_mut(position)?;
        let height = if let Input::Executed(height) = input { height } else { 0 };
        let before = std::mem::replace(saga, saga.after(item.flow(), input)?);
        let old = before.effect;
        let new = saga.effect;
        self.booked = self.booked.saturating_add(scaled(item.amount, new.control - old.control));
        self.issued = self.issued.saturating_add(scaled(item.amount, new.supply - old.supply));
        self.height = self.height.max(height);
        folder.in_doubt += usize::from(matches!(saga.step, Step::Submit(_)));
        folder.in_doubt -= usize::from(matches!(before.step, Step::Submit(_)));
        case.updated_ms = case.updated_ms.max(time_ms);
        if saga.step == Step::Done(State::Completed) && item.transfer().is_some() {
            self.paid.extend(saga.transaction.map(|id| (id, (request, position))));
        }
        if matches!(saga.step, Step::Done(_)) {
            case.open.remove(&(item.date().to_owned(), position));
        }
        if case.open.is_empty() {
            folder.open.remove(&(case.request.kind == RequestKind::File, request));
        }
        Some(())
    }
}

impl StateMachine for Book {
    type Event = Event;

    fn apply(&mut self, event: Event) -> Option<()> {
        let is_mark = matches!(event, Event::Marked);
        match event {
            Event::Marked => Some(()),
            Event::Opened(opening) => self.opening.is_none().then(|| {
                (self.opening, self.height) = (Some(opening), opening.height);
                self.position = opening.position;
            }),
            Event::Requested(request) => self.add(request),
            Event::Approved { request, person, time_ms } => self.approve(request, person, time_ms),
            Event::Cancelled { request, person, time_ms } => self.cancel(request, person, time_ms),
            Event::Stepped { item, input, time_ms } => self.step(item, input, time_ms),
            Event::PositionChanged(booking) => self.position_booking.is_none().then(|| {
                self.position_booking = Some(booking);
                self.height = self.height.max(booking.height);
            }),
            Event::PositionBooked { rejection } => self.position_booking.take().map(|booking| {
                if rejection.is_none() {
                    self.position = self.position.saturating_add(booking.change);
                }
                self.position_rejection = rejection;
            }),
        }?;
        self.marks += u64::from(is_mark);
        self.is_marked = is_mark;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{Movement, WINDOW_MS};
    use kanjo_client::TransactionBuilder;
    use kanjo_types::{ClientId, Hash, SignedTransaction};
    use proptest::prelude::*;

    const THRESHOLDS: [(u128, u8); 2] = [(100, 1), (250, 2)];

    fn opened() -> Book {
        let opening =
            Opening { token: TokenId(1), decimals: 0, supply: Amount(0), position: 0, height: 0 };
        Book { opening: Some(opening), ..Book::default() }
    }

    fn request(book: &mut Book, amount: u128, created_ms: u64) {
        let movement = Movement::Charge(ClientId([1; 16]));
        let amount = Amount(amount);
        let mut request = Request {
            id: book.cases.len().to_string(),
            company: "asa".to_owned(),
            user: Default::default(),
            kind: RequestKind::Issue,
            maker: Some("aiko".to_owned()),
            key: None,
            message: None,
            fingerprint: Hash::ZERO,
            created_ms,
            approvals_required: 0,
            items: vec![Item {
                movement,
                account: String::new(),
                wallet: Default::default(),
                amount,
            }],
        };
        request.approvals_required = book.approvals_for(&request, &THRESHOLDS);
        book.apply(Event::Requested(request)).unwrap();
    }

    fn approve(book: &mut Book, request: usize, person: &str) -> Option<()> {
        book.apply(Event::Approved { request, person: person.to_owned(), time_ms: 0 })
    }

    fn execute(book: &mut Book, request: usize, time_ms: u64) -> Option<()> {
        let body =
            TransactionBuilder::new(Default::default(), Default::default()).body_with_salt(0);
        let signed = Input::Signed(Box::new(SignedTransaction { body, signatures: vec![] }));
        let mut inputs = [Input::Start(time_ms), signed, Input::Executed(1)].into_iter();
        inputs
            .try_for_each(|input| book.apply(Event::Stepped { item: (request, 0), input, time_ms }))
    }

    #[test]
    fn approvals_come_from_distinct_people_other_than_the_maker() {
        let mut book = opened();
        request(&mut book, 251, 0);
        assert_eq!(approve(&mut book, 0, "aiko"), None);
        assert_eq!(approve(&mut book, 0, "ben"), Some(()));
        assert_eq!((approve(&mut book, 0, "ben"), execute(&mut book, 0, 0)), (None, None));
        assert_eq!((approve(&mut book, 0, "chie"), execute(&mut book, 0, 0)), (Some(()), Some(())));
    }

    #[test]
    fn a_threshold_is_free_again_a_day_after_the_payment() {
        let mut book = opened();
        request(&mut book, 100, 0);
        execute(&mut book, 0, 5).unwrap();
        request(&mut book, 1, WINDOW_MS + 5);
        request(&mut book, 100, WINDOW_MS + 6);
        let required = book.cases.iter().map(|case| case.request.approvals_required);
        assert_eq!(required.collect::<Vec<_>>(), [0, 1, 0]);
    }

    proptest! {
        #[test]
        fn no_splitting_or_postponing_moves_more_than_a_threshold_in_a_day(
            moves in prop::collection::vec((1..120u128, 0..WINDOW_MS / 2, prop::option::of(0..40usize)), 1..80),
        ) {
            let mut book = opened();
            let mut now_ms = 0;
            let mut paid = Vec::new();
            for (amount, pause_ms, executed) in moves {
                now_ms += pause_ms;
                let Some(position) = executed.map(|it| it % book.cases.len().max(1)) else {
                    request(&mut book, amount, now_ms);
                    continue;
                };
                approve(&mut book, position, "ben");
                if execute(&mut book, position, now_ms).is_some() {
                    let case = &book.cases[position];
                    paid.push((now_ms, case.approved_by.len(), case.request.amount()));
                }
                for (above, approvals) in THRESHOLDS {
                    let recent = paid.iter().filter(|it| it.0 + WINDOW_MS >= now_ms);
                    let sum: u128 = recent.filter(|it| it.1 < approvals.into()).map(|it| it.2).sum();
                    prop_assert!(sum <= above);
                }
            }
        }
    }
}
