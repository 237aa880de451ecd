//! A company's request as the journal holds it, with its approvals and the sagas of its items.

use crate::api::{ItemView, Original, RequestKind, RequestView, State};
use crate::saga::{Flow, Saga, Step};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_bank_files::order::References;
use kanjo_types::transaction::REFERENCE_BYTES_MAX;
use kanjo_types::{Amount, ClientId, Hash, UserId, WalletId};
use std::collections::BTreeSet;

/// The period of approval thresholds and of the limits on requests and charges.
pub(crate) const WINDOW_MS: u64 = 24 * 60 * 60 * 1_000;

/// The reason why the other transfers of a file with a duplicate are not paid.
const FILE_HAS_DUPLICATES: &str = "file_has_duplicates";

/// What an item does with its wallet.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Movement {
    Issue,
    Redeem,
    Transfer(Box<Transfer>),
    Charge(ClientId),
    Sweep(ClientId),
}

/// A transfer of a payment file.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Transfer {
    pub line: u32,
    pub batch: String,
    /// A digest of the whole instruction. Transfers with the same identity are duplicates.
    pub identity: Hash,
    /// The execution date, in a form that sorts: `2026-03-01`.
    pub date: String,
    pub payee: String,
    pub to: WalletId,
    /// The names as the file states them, or empty. They never reach the ledger.
    pub debtor_name: String,
    pub creditor_name: String,
    pub references: References,
    pub duplicate_of: Option<Original>,
}

impl Transfer {
    /// Joins the ids that the ledger can hold whole: a part of one could match another invoice. The
    /// text may name people, so it adds only its ASCII words with a digit, such as `INV-7`.
    pub(crate) fn ledger_reference(&self) -> String {
        let References { end_to_end_id, documents, text, .. } = &self.references;
        let assigned = self.references.all_creditor_references();
        let ids = assigned.iter().chain(documents).chain(end_to_end_id).map(String::as_str);
        let is_gap = |letter: char| !letter.is_ascii_alphanumeric() && !"-/._@".contains(letter);
        let is_number = |word: &&str| {
            word.contains(|letter: char| letter.is_ascii_digit()) && !word.contains('@')
        };
        let numbers = text.iter().flat_map(|line| line.split(is_gap)).filter(is_number);
        let (mut kept, mut bytes) = (Vec::new(), 0);
        for id in ids.chain(numbers) {
            if bytes + id.len() <= REFERENCE_BYTES_MAX && !kept.contains(&id) {
                bytes += id.len() + 1;
                kept.push(id);
            }
        }
        kept.join(" ")
    }
}

/// One movement of money. It holds what the settings said when it was requested and approved.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Item {
    pub movement: Movement,
    /// The deposit account, or the name of the zone.
    pub account: String,
    /// The account's wallet, or the zone wallet.
    pub wallet: WalletId,
    pub amount: Amount,
}

impl Item {
    pub(crate) fn flow(&self) -> Flow {
        match self.movement {
            Movement::Issue => Flow::Issue,
            Movement::Redeem => Flow::Redemption,
            _ => Flow::LedgerOnly,
        }
    }

    pub(crate) fn transfer(&self) -> Option<&Transfer> {
        match &self.movement {
            Movement::Transfer(transfer) => Some(transfer),
            _ => None,
        }
    }

    /// Returns the execution date, or the empty text, which precedes every date.
    pub(crate) fn date(&self) -> &str {
        self.transfer().map_or("", |transfer| &transfer.date)
    }
}

/// What was asked for. It never changes, so an approval covers exactly this.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Request {
    /// Random, so that no other journal uses the same keys at the core banking system.
    pub id: String,
    pub company: String,
    pub user: UserId,
    pub kind: RequestKind,
    pub maker: Option<String>,
    /// The idempotency key.
    pub key: Option<String>,
    /// The id and the message definition of a `pain.001` message.
    pub message: Option<(String, String)>,
    /// A digest of what the maker sent, to tell a repeat from another request.
    pub fingerprint: Hash,
    pub created_ms: u64,
    pub approvals_required: u8,
    pub items: Vec<Item>,
}

impl Request {
    pub(crate) fn amount(&self) -> u128 {
        total(self.items.iter())
    }

    pub(crate) fn transfers(&self) -> impl Iterator<Item = &Transfer> {
        self.items.iter().filter_map(Item::transfer)
    }

    /// Returns whether it is a file with a duplicate. Such a request only records the refusal.
    pub(crate) fn has_duplicates(&self) -> bool {
        self.transfers().any(|transfer| transfer.duplicate_of.is_some())
    }
}

pub(crate) fn total<'a>(items: impl Iterator<Item = &'a Item>) -> u128 {
    items.fold(0, |sum: u128, item| sum.saturating_add(item.amount.0))
}

/// A request and its progress.
#[derive(Debug, Clone)]
pub(crate) struct Case {
    pub request: Request,
    pub approved_by: Vec<String>,
    pub cancelled_by: Option<String>,
    /// One per item.
    pub sagas: Vec<Saga>,
    /// The dates and positions of the items that are not done, in the order of execution.
    pub open: BTreeSet<(String, usize)>,
    pub updated_ms: u64,
}

impl Case {
    pub(crate) fn new(request: Request) -> Self {
        let is_refused = request.has_duplicates();
        let saga = |item: &Item| match item.transfer().and_then(|it| it.duplicate_of.as_ref()) {
            Some(_) => Saga::refused(State::Duplicate, None),
            None if is_refused => Saga::refused(State::Failed, Some(FILE_HAS_DUPLICATES.into())),
            None => Saga::NEW,
        };
        let open = request.items.iter().filter(|_| !is_refused);
        Self {
            approved_by: Vec::new(),
            cancelled_by: None,
            sagas: request.items.iter().map(saga).collect(),
            open: open.map(|item| item.date().to_owned()).zip(0..).collect(),
            updated_ms: request.created_ms,
            request,
        }
    }

    pub(crate) fn items(&self) -> impl Iterator<Item = (&Item, &Saga)> {
        self.request.items.iter().zip(&self.sagas)
    }

    /// Returns the items that have moved money, or still can.
    pub(crate) fn live_items(&self) -> impl Iterator<Item = &Item> {
        let is_void = |saga: &Saga| {
            matches!(saga.step, Step::Done(State::Failed | State::Cancelled | State::Duplicate))
        };
        self.items().filter(move |(_, saga)| !is_void(saga)).map(|(item, _)| item)
    }

    /// Returns whether the request is open, or has changed in the window before `now_ms`.
    pub(crate) fn is_recent(&self, now_ms: u64) -> bool {
        !self.open.is_empty() || self.updated_ms.saturating_add(WINDOW_MS) >= now_ms
    }

    pub(crate) fn is_approved(&self) -> bool {
        self.approved_by.len() >= self.request.approvals_required.into()
    }

    fn open_state(&self, date: &str, today: &str) -> State {
        match (self.is_approved(), date > today) {
            (false, _) => State::AwaitingApproval,
            (true, true) => State::Scheduled,
            (true, false) => State::Processing,
        }
    }

    pub(crate) fn state(&self, today: &str) -> State {
        if let Some((date, _)) = self.open.first() {
            return self.open_state(date, today);
        }
        let count = |state| self.sagas.iter().filter(|it| it.step == Step::Done(state)).count();
        match count(State::Completed) {
            all if all == self.sagas.len() => State::Completed,
            1.. => State::PartlyCompleted,
            0 if count(State::InSuspense) > 0 => State::InSuspense,
            0 if count(State::Duplicate) > 0 => State::Duplicate,
            0 if count(State::Failed) > 0 => State::Failed,
            0 => State::Cancelled,
        }
    }

    /// Describes the request without its items.
    pub(crate) fn summary(&self, format: &Format<'_>) -> RequestView {
        let request = &self.request;
        RequestView {
            id: request.id.clone(),
            company: request.company.clone(),
            kind: request.kind,
            state: self.state(&format.today),
            amount: Amount(request.amount()).to_decimal(format.decimals),
            currency: format.currency.to_owned(),
            maker: request.maker.clone(),
            approvals_required: request.approvals_required,
            approved_by: self.approved_by.clone(),
            cancelled_by: self.cancelled_by.clone(),
            created_ms: request.created_ms,
            replayed: false,
            item_count: request.items.len(),
            items: Vec::new(),
        }
    }

    /// Describes the request. `delay` says why the item at a position is delayed.
    pub(crate) fn view(
        &self,
        format: &Format<'_>,
        delay: impl Fn(usize) -> Option<String>,
    ) -> RequestView {
        let view = |(position, (item, saga)): (usize, (&Item, &Saga))| {
            let transfer = item.transfer();
            let state = match saga.step {
                Step::Done(state) => state,
                _ => self.open_state(item.date(), &format.today),
            };
            ItemView {
                line: transfer.map(|it| it.line),
                account: item.account.clone(),
                payee: transfer.map(|it| it.payee.clone()),
                payee_wallet: transfer.map(|it| it.to),
                amount: item.amount.to_decimal(format.decimals),
                date: transfer.map(|it| it.date.clone()),
                reference: transfer.map(Transfer::ledger_reference),
                duplicate_of: transfer.and_then(|it| it.duplicate_of.clone()),
                state,
                step: (state == State::Processing).then(|| saga.step.name().to_owned()),
                reason: saga.reason.clone(),
                delay: delay(position),
                transaction_id: saga.transaction,
            }
        };
        RequestView { items: self.items().enumerate().map(view).collect(), ..self.summary(format) }
    }
}

/// What a view needs besides the request.
pub(crate) struct Format<'a> {
    pub today: String,
    pub currency: &'a str,
    pub decimals: u8,
}
