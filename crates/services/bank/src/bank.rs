//! The state that requests and workers share, and the commands and queries of people. All methods
//! block.

use crate::api::{AccountView, CompanyView, Conversion, RequestKind, RequestPage, RequestView};
use crate::api::{Reconciliation, State, Status};
use crate::book::{Book, Event, ItemId};
use crate::config::{Company, Mapping};
use crate::core_bank::CoreClient;
use crate::directory::{Configuration, Directory};
use crate::fence::Fence;
use crate::journal::DurableState;
use crate::ledger::{Ledger, Signer};
use crate::problem::{self, Result, plain, problem};
use crate::request::{Case, Format, Item, Movement, Request};
use crate::worker::{Delay, StepError};
use jiff::civil::Date;
use jiff::tz::TimeZone;
use kanjo_bank_files::{Decimal, excerpt};
use kanjo_client::now_ms;
use kanjo_http::extract::KEY_HEADER;
use kanjo_types::hash::{self, Tag};
use kanjo_types::{Amount, Hash};
use parking_lot::{Condvar, Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

/// Maximum amount of an item, in the token's smallest units. No sum of a journal then overflows.
const AMOUNT_MAX: u128 = 10u128.pow(28);
/// Maximum number of a company's items that are open or of the last 24 hours.
const RECENT_ITEMS_MAX: usize = 100_000;
/// Number of requests in a page.
const PAGE_LEN: usize = 100;
/// How long the result of a readiness check is reused. Anyone can ask for one.
const READINESS_TTL: Duration = Duration::from_secs(2);
pub(crate) const TAG_REQUEST: Tag = Tag(b"kanjo/bank-rq/1\0");

/// What changes, under one lock.
pub(crate) struct Shared {
    pub journal: DurableState<Book>,
    pub is_stopping: bool,
    /// The items whose step is to be repeated later.
    pub delays: HashMap<ItemId, Delay>,
    /// The companies for which a worker is running a step.
    pub busy: BTreeSet<String>,
    /// The company that was served last.
    pub turn: String,
    /// By company and zone.
    pub zone_problems: BTreeMap<(String, String), String>,
    pub latest_report: Option<Reconciliation>,
    not_ready: Option<&'static str>,
    checked: Option<Instant>,
}

impl Shared {
    pub(crate) fn new(journal: DurableState<Book>) -> Self {
        Self {
            journal,
            is_stopping: false,
            delays: HashMap::new(),
            busy: BTreeSet::new(),
            turn: String::new(),
            zone_problems: BTreeMap::new(),
            latest_report: None,
            not_ready: None,
            checked: None,
        }
    }
}

pub(crate) struct Bank {
    pub directory: Directory,
    pub config: Configuration,
    pub time_zone: TimeZone,
    pub decimals: u8,
    pub ledger: Ledger,
    pub core: CoreClient,
    /// The companies whose keys it holds.
    pub signers: BTreeMap<String, Signer>,
    pub shared: Mutex<Shared>,
    /// Signals a new event or the shutdown.
    pub changed: Condvar,
    /// Each step holds this for reading, so that a reconciliation can pause them all.
    pub steps: RwLock<()>,
    /// Held while the net position is being booked. It is locked after `steps` and before `shared`.
    pub position: Mutex<()>,
    /// Identifies the journal.
    pub owner: Hash,
    /// Held while a mark is made. It is locked after `position` and before `shared`.
    pub fence: Mutex<Fence>,
}

impl Bank {
    pub(crate) fn today(&self) -> Date {
        jiff::Timestamp::now().to_zoned_datetime(self.time_zone.clone()).date()
    }

    pub(crate) fn format(&self) -> Format<'_> {
        let currency = &self.config.settings.currency;
        Format { today: self.today().to_string(), currency, decimals: self.decimals }
    }

    /// Converts an amount that a person has asked for.
    pub(crate) fn amount(&self, amount: Decimal) -> Option<Amount> {
        amount.units(self.decimals).filter(|units| (1..=AMOUNT_MAX).contains(units)).map(Amount)
    }

    /// Converts an amount of the settings, whose precision was checked at the start.
    pub(crate) fn units(&self, amount: Decimal) -> u128 {
        amount.units(self.decimals).unwrap_or(0)
    }

    /// Waits for `duration`, and returns false as soon as the bank link is stopping.
    pub(crate) fn sleep(&self, duration: Duration) -> bool {
        let mut shared = self.shared.lock();
        self.changed.wait_while_for(&mut shared, |shared| !shared.is_stopping, duration);
        !shared.is_stopping
    }

    pub(crate) fn record(&self, shared: &mut Shared, event: Event) -> Result<bool> {
        let recorded = shared.journal.record(event);
        self.changed.notify_all();
        Ok(recorded?)
    }

    pub(crate) fn require_operator(&self, person: &str) -> Result<()> {
        let detail = || format!("{person} is not among the operators in bank.json.");
        let is_operator = self.config.settings.operators.contains(person);
        is_operator.then_some(()).ok_or_else(|| problem(problem::FORBIDDEN, detail()).withheld())
    }

    fn may_read(&self, person: &str, company: &str) -> bool {
        self.config.settings.operators.contains(person)
            || self.config.companies.get(company).is_some_and(|it| it.employs(person))
    }

    /// Returns a company whose requests `person` may read.
    pub(crate) fn company(&self, person: &str, name: &str) -> Result<&Company> {
        let found = self.config.companies.get(name).filter(|_| self.may_read(person, name));
        found.ok_or_else(|| plain(problem::UNKNOWN_COMPANY).field("company").withheld())
    }

    /// Returns a company for which `person` may make a request of this kind.
    pub(crate) fn as_maker(&self, person: &str, name: &str, kind: RequestKind) -> Result<&Company> {
        let company = self.company(person, name)?;
        require_role(company.makers.contains(person), person, "makers")?;
        let can_sign = kind == RequestKind::Issue || self.signers.contains_key(name);
        can_sign.then_some(company).ok_or_else(|| plain(problem::NO_COMPANY_KEY))
    }

    /// Returns a request that `person` may read.
    pub(crate) fn case<'a>(
        &self,
        shared: &'a Shared,
        person: &str,
        id: &str,
    ) -> Result<(usize, &'a Case)> {
        let found = shared.journal.state()?.find(id);
        let found = found.filter(|(_, case)| self.may_read(person, &case.request.company));
        found.ok_or_else(|| plain(problem::UNKNOWN_REQUEST).field("id").withheld())
    }

    pub(crate) fn view(&self, shared: &Shared, position: usize) -> Result<RequestView> {
        let found = shared.journal.state()?.at(position);
        let (_, case) = found.ok_or_else(|| plain(problem::UNKNOWN_REQUEST))?;
        let delay = |item| shared.delays.get(&(position, item)).map(|it| it.reason.clone());
        Ok(case.view(&self.format(), delay))
    }

    /// Returns a request without a maker, a key or items.
    pub(crate) fn draft(
        &self,
        name: &str,
        company: &Company,
        kind: RequestKind,
    ) -> Result<Request> {
        let id = getrandom::u64()
            .map_err(|it| problem::unavailable(problem::JOURNAL_UNAVAILABLE, it))?;
        Ok(Request {
            id: hex::encode(id.to_be_bytes()),
            company: name.to_owned(),
            user: company.user,
            kind,
            maker: None,
            key: None,
            message: None,
            fingerprint: Hash::ZERO,
            created_ms: now_ms(),
            approvals_required: 0,
            items: Vec::new(),
        })
    }

    /// Returns the earlier request of which this one is a repeat, if there is one.
    pub(crate) fn replay(&self, shared: &Shared, request: &Request) -> Result<Option<RequestView>> {
        let Some((position, case)) = shared.journal.state()?.with_key_of(request) else {
            return Ok(None);
        };
        if case.request.fingerprint != request.fingerprint {
            let (key, id) = (excerpt(request.key.as_deref().unwrap_or_default()), &case.request.id);
            let detail = format!("'{key}' identifies request {id}, which differs; use a new one.");
            return Err(problem(problem::CONFLICT, detail).field(KEY_HEADER));
        }
        Ok(Some(RequestView { replayed: true, ..self.view(shared, position)? }))
    }

    /// Sets the number of approvals of a person's request, if the company may make another.
    pub(crate) fn assess(
        &self,
        book: &Book,
        company: &Company,
        request: &mut Request,
    ) -> Result<()> {
        let recent = book.recent(&request.company, request.created_ms);
        let made = recent.filter(|case| case.request.maker.is_some()).map(|case| case.sagas.len());
        if made.sum::<usize>() + request.items.len() > RECENT_ITEMS_MAX {
            return Err(plain(problem::REQUEST_LIMIT).retry_after(3_600));
        }
        if request.has_duplicates() {
            return Ok(());
        }
        let thresholds = company.thresholds.iter().map(|it| (self.units(it.above), it.approvals));
        request.approvals_required = book.approvals_for(request, &thresholds.collect::<Vec<_>>());
        Ok(())
    }

    /// Journals a new request.
    pub(crate) fn accept(&self, shared: &mut Shared, request: Request) -> Result<RequestView> {
        let position = shared.journal.state()?.cases.len();
        match self.record(shared, Event::Requested(request))? {
            true => self.view(shared, position),
            false => Err(problem::unavailable(problem::JOURNAL_UNAVAILABLE, "a random id repeats")),
        }
    }

    /// Requests an issue or a redemption.
    pub(crate) fn convert(
        &self,
        person: &str,
        name: &str,
        kind: RequestKind,
        key: Option<String>,
        Conversion { account, amount }: Conversion,
    ) -> Result<RequestView> {
        let company = self.as_maker(person, name, kind)?;
        let wallet = mapping(company, &account)?.wallet;
        let amount =
            self.amount(amount).ok_or_else(|| plain(problem::INVALID_AMOUNT).field("amount"))?;
        let movement = if kind == RequestKind::Issue { Movement::Issue } else { Movement::Redeem };
        let mut request = Request {
            maker: Some(person.to_owned()),
            key,
            fingerprint: hash::digest_of(TAG_REQUEST, &(kind, &account, amount)),
            items: vec![Item { movement, account, wallet, amount }],
            ..self.draft(name, company, kind)?
        };
        let mut shared = self.shared.lock();
        if let Some(earlier) = self.replay(&shared, &request)? {
            return Ok(earlier);
        }
        self.assess(shared.journal.state()?, company, &mut request)?;
        self.accept(&mut shared, request)
    }

    pub(crate) fn approve(&self, person: &str, id: &str) -> Result<RequestView> {
        let mut shared = self.shared.lock();
        let (request, case) = self.case(&shared, person, id)?;
        if case.request.maker.as_deref() == Some(person) {
            return Err(plain(problem::OWN_REQUEST).withheld());
        }
        let company = self.company(person, &case.request.company)?;
        require_role(company.checkers.contains(person), person, "checkers")?;
        let is_repeat = case.approved_by.iter().any(|it| it == person);
        let event = Event::Approved { request, person: person.to_owned(), time_ms: now_ms() };
        if !is_repeat && !self.record(&mut shared, event)? {
            return Err(problem(problem::WRONG_STATE, "The request is not awaiting approval."));
        }
        self.view(&shared, request)
    }

    pub(crate) fn cancel(&self, person: &str, id: &str) -> Result<RequestView> {
        let mut shared = self.shared.lock();
        let (request, case) = self.case(&shared, person, id)?;
        let company = self.company(person, &case.request.company)?;
        let may_cancel = company.makers.contains(person) || company.checkers.contains(person);
        require_role(may_cancel, person, "makers or checkers")?;
        let is_repeat = case.cancelled_by.is_some();
        let event = Event::Cancelled { request, person: person.to_owned(), time_ms: now_ms() };
        if !is_repeat && !self.record(&mut shared, event)? {
            return Err(problem(problem::WRONG_STATE, "All of the request has started or ended."));
        }
        drop(shared);
        // An old copy would execute the request. If this fails, it is repeated in the background.
        let _ = self.mark();
        self.view(&self.shared.lock(), request)
    }

    /// Returns a request, after waiting up to `wait` while it is being executed.
    pub(crate) fn request(&self, person: &str, id: &str, wait: Duration) -> Result<RequestView> {
        let (mut shared, today) = (self.shared.lock(), self.today().to_string());
        let is_processing = |shared: &mut Shared| {
            let state = self.case(shared, person, id).map(|(_, case)| case.state(&today));
            !shared.is_stopping && matches!(state, Ok(State::Processing))
        };
        self.changed.wait_while_for(&mut shared, is_processing, wait);
        self.view(&shared, self.case(&shared, person, id)?.0)
    }

    pub(crate) fn requests(
        &self,
        person: &str,
        name: &str,
        only_open: bool,
        before: Option<&str>,
    ) -> Result<RequestPage> {
        self.company(person, name)?;
        let (shared, format) = (self.shared.lock(), self.format());
        let before = before.map(|id| self.case(&shared, person, id)).transpose()?;
        let before = before.map_or(usize::MAX, |(position, _)| position);
        let mut cases =
            shared.journal.state()?.of(name).filter(|(position, case)| {
                *position < before && !(only_open && case.open.is_empty())
            });
        let page = cases.by_ref().take(PAGE_LEN).map(|(_, case)| case.summary(&format));
        let requests: Vec<_> = page.collect();
        let next_before = cases.next().and(requests.last()).map(|last| last.id.clone());
        Ok(RequestPage { requests, next_before })
    }

    /// Returns the reason why requests are delayed, if there is one.
    pub(crate) fn not_ready(&self) -> Option<&'static str> {
        let mut shared = self.shared.lock();
        if shared.journal.state().is_err() {
            return Some(problem::JOURNAL_UNAVAILABLE.1);
        }
        if shared.checked.is_some_and(|at| at.elapsed() < READINESS_TTL) {
            return shared.not_ready;
        }
        shared.checked = Some(Instant::now());
        drop(shared);
        let chain = self.config.genesis.chain_id();
        let not_ready = if !self.ledger.client.status().is_ok_and(|it| it.chain == chain) {
            Some(problem::LEDGER_UNAVAILABLE.1)
        } else {
            let control = self.core.balance(&self.config.settings.core.control_account);
            let is_usable = control.is_ok_and(|it| it.currency == self.config.settings.currency);
            match is_usable.then(|| self.check_journal()) {
                Some(Ok(())) => None,
                Some(Err(StepError::Behind(_))) => Some(problem::JOURNAL_UNAVAILABLE.1),
                Some(Err(_)) | None => Some(problem::CORE_UNAVAILABLE.1),
            }
        };
        self.shared.lock().not_ready = not_ready;
        not_ready
    }

    pub(crate) fn status(&self, person: &str) -> Result<Status> {
        let (not_ready, settings) = (self.not_ready().map(str::to_owned), &self.config.settings);
        let shared = self.shared.lock();
        let book = shared.journal.state()?;
        let view = |(name, company): (&String, &Company)| {
            let count = |is| book.open_of(name).filter(|(_, it)| it.is_approved() == is).count();
            let account =
                |it: &Mapping| AccountView { account: it.account.clone(), wallet: it.wallet };
            let problems = shared.zone_problems.iter().filter(|((of, _), _)| of == name);
            CompanyView {
                name: name.clone(),
                accounts: company.accounts.iter().map(account).collect(),
                awaiting_approval: count(false),
                in_progress: count(true),
                zone_problems: problems.map(|((_, zone), why)| format!("{zone}: {why}")).collect(),
            }
        };
        let companies =
            self.config.companies.iter().filter(|(name, _)| self.may_read(person, name));
        Ok(Status {
            person: person.to_owned(),
            operator: settings.operators.contains(person),
            token: settings.token.clone(),
            currency: settings.currency.clone(),
            today: self.today().to_string(),
            companies: companies.map(view).collect(),
            not_ready,
        })
    }
}

fn require_role(has_it: bool, person: &str, role: &str) -> Result<()> {
    let detail = || format!("{person} is not among the company's {role}.");
    has_it.then_some(()).ok_or_else(|| problem(problem::FORBIDDEN, detail()).withheld())
}

/// Returns one of a company's own accounts.
pub(crate) fn mapping<'a>(company: &'a Company, account: &str) -> Result<&'a Mapping> {
    let found = company.accounts.iter().find(|mapping| mapping.account == account);
    found.ok_or_else(|| plain(problem::UNKNOWN_ACCOUNT).field("account"))
}
