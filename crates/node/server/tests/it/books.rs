//! The books over HTTP: the trial balance as of dates and heights, closes, and accruals.

use crate::access::Bank;
use crate::common::money::{self, EUR, assert_code, pay, read, reserve, send, submit_ok};
use crate::common::*;
use crate::events::poll;
use kanjo_api::books::{Accrual, AccrualPage, BooksView, TrialBalance, closing_balances};
use kanjo_api::events::{EventId, EventType};
use kanjo_api::journal::{AccountKind, JournalEntry, Statement};
use kanjo_auth::Scope;
use kanjo_node::RetentionPolicy;
use kanjo_node::persist::archive::archive;
use kanjo_types::journal::Side;
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{ActionRequest, AdminAction, Reason};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::transaction::{CreateToken, PayInterest};
use kanjo_types::{
    Amount, Date, Operation, PendingId, Policy, ResultCode, SignedAmount, SignedTransaction,
    TransactionId, WalletId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";
const TOKYO: &str = "JST-9";
const CUSTOMERS: &str = "liabilities:customers";

/// A ledger of five users whose token `EUR` has books. User 0 holds all its roles.
struct Books {
    bank: Bank,
    clock: Arc<ManualClock>,
    now_ms: AtomicU64,
}

fn ms(time: &str) -> u64 {
    time.parse::<jiff::Timestamp>().unwrap().as_millisecond().try_into().unwrap()
}

fn date(text: &str) -> Date {
    text.parse().unwrap()
}

fn dated(text: &str) -> Operation {
    Operation::ValueDate { date: date(text) }
}

fn define(category: &str, normal_side: Side) -> Operation {
    Operation::DefineCategory { token: EUR, category: category.to_owned(), normal_side }
}

/// Returns the action that lets a wallet pay without funds.
fn credit_line(wallet: kanjo_types::WalletId) -> Operation {
    let action = AdminAction::SetTerms {
        token: EUR,
        wallet,
        approved: false,
        class: 0,
        credit: Amount(1 << 40),
        floor: Amount::ZERO,
    };
    let reason = Reason { code: "LINE".to_owned(), reference: String::new() };
    let request = Box::new(ActionRequest { action, reason, expires_ms: 0 });
    Operation::Action { request, evidence: Vec::new() }
}

impl Books {
    fn start(time_zone: &str, now: &str) -> Self {
        let (ledger, clock, node) = money::start(5);
        let admin = admin(&ledger.data());
        let it = Self { bank: Bank { ledger, node, admin }, clock, now_ms: NOON.into() };
        let symbol = "EUR".into();
        let name = "Euro".into();
        let issuer = it.bank.ledger.users[0];
        let policy = Box::new(Policy { credit: true, ..Policy::default() });
        let time_zone = time_zone.to_owned();
        let default_category = CUSTOMERS.to_owned();
        it.at(now).run(
            0,
            [
                Operation::CreateToken(CreateToken {
                    symbol,
                    name,
                    decimals: 2,
                    issuer,
                    policy,
                    grants: Vec::new(),
                }),
                Operation::OpenBooks { token: EUR, time_zone, default_category },
                define("assets", Side::Debit),
                define("assets:loans", Side::Debit),
                define("liabilities:merchants", Side::Credit),
                credit_line(it.bank.ledger.wallets[0]),
            ],
        );
        it
    }

    fn at(&self, time: &str) -> &Self {
        self.now_ms.store(ms(time), Ordering::Relaxed);
        self.clock.set(ms(time));
        self
    }

    fn sign(&self, author: usize, operations: impl Into<Vec<Operation>>) -> SignedTransaction {
        let draft = self.bank.ledger.draft(author).at(self.now_ms.load(Ordering::Relaxed));
        draft.operations(operations.into()).sign(&key(author as u64)).unwrap()
    }

    fn run(&self, author: usize, operations: impl Into<Vec<Operation>>) -> TransactionId {
        submit_ok(&self.bank.admin, &self.sign(author, operations))
    }

    /// Makes a block that does not concern the books.
    fn tick(&self) {
        self.run(0, [self.bank.ledger.transfer(0, 1, 1)]);
    }

    fn pay(&self, from: usize, to: usize, amount: u128) -> Operation {
        pay(&self.bank.ledger, EUR, from, to, amount)
    }

    fn issue(&self, to: usize, amount: u128) -> Operation {
        Operation::Issue { token: EUR, to: self.bank.ledger.wallets[to], amount: Amount(amount) }
    }

    fn hold(&self, from: usize, to: usize, amount: u128) -> PendingId {
        let expires_ms = self.now_ms.load(Ordering::Relaxed) + 20 * 86_400_000;
        let held = self.run(from, [reserve(&self.bank.ledger, EUR, from, to, amount, expires_ms)]);
        PendingId::derive(held, 0, 0)
    }

    fn classify(&self, wallet: usize, category: &str, since: &str) -> Operation {
        let wallet = self.bank.ledger.wallets[wallet];
        let since = Some(date(since));
        Operation::Classify { token: EUR, wallet, category: category.to_owned(), since }
    }

    fn get(&self, path: &str) -> HttpResponse {
        get(self.bank.node.address(), &format!("/v1/{path}"))
    }

    fn trial(&self, query: &str) -> TrialBalance {
        read(self.bank.node.address(), &format!("/v1/trial-balance?token=EUR{query}"))
    }

    /// Returns the accruals of some wallets at 10%.
    fn accruals(&self, wallets: &[usize], from: &str, to: &str, rest: &str) -> AccrualPage {
        let wallets: Vec<_> =
            wallets.iter().map(|it| self.bank.ledger.wallets[*it].to_string()).collect();
        let query = format!("wallets={}&from={from}&to={to}&rate_ppm=100000", wallets.join(","));
        read(self.bank.node.address(), &format!("/v1/accruals?token=EUR&{query}&{rest}"))
    }

    fn interest(&self, wallets: &[usize], period: (&str, &str), day_count: &str) -> Vec<u128> {
        let page = self.accruals(
            wallets,
            period.0,
            period.1,
            &format!("rounding=down&day_count={day_count}"),
        );
        page.accruals.iter().map(|it| it.amount.0).collect()
    }

    fn close(&self, trial: &TrialBalance) -> ResultCode {
        let action = AdminAction::ClosePeriod {
            token: EUR,
            through: trial.date.unwrap(),
            height: trial.height,
            trial_balance: trial.digest.unwrap(),
            lines: closing_balances(&trial.lines).unwrap().lines(),
        };
        let reason = Reason { code: "MONTH_END".to_owned(), reference: String::new() };
        let request =
            Box::new(ActionRequest { action, reason, expires_ms: trial.time_ms + 60_000 });
        send(&self.bank.admin, &self.sign(0, [Operation::Action { request, evidence: Vec::new() }]))
            .0
    }

    fn statement_path(&self, wallet: usize, query: &str) -> String {
        format!("/v1/wallets/{}/statement?token=EUR&{query}", self.bank.ledger.wallets[wallet])
    }

    /// Returns the last page of a statement whose first has one entry. The pages must join up.
    fn statement(&self, wallet: usize, query: &str) -> Statement {
        let path = self.statement_path(wallet, query);
        let mut page: Statement = read(self.bank.node.address(), &format!("{path}&limit=1"));
        let path = format!("{path}&limit=40");
        while let Some(cursor) = &page.next_cursor {
            let next: Statement =
                read(self.bank.node.address(), &format!("{path}&cursor={cursor}"));
            assert_eq!(next.opening_booked, page.closing_booked);
            page = next;
        }
        page
    }

    /// Checks that the wallets' statements of some days add up to the trial balance of the last.
    fn assert_statements_add_up(&self, from: &str, to: &str) {
        let trial = self.trial(&format!("&date={to}"));
        let net = |kinds: &[AccountKind]| -> i128 {
            let lines = trial.lines.iter().filter(|it| kinds.contains(&it.account));
            lines.map(|it| it.credit.0.cast_signed() - it.debit.0.cast_signed()).sum()
        };
        let statements =
            [0, 1, 2, 3, 4].map(|it| self.statement(it, &format!("from={from}&to={to}")));
        let sum = |of: fn(&Statement) -> SignedAmount| -> i128 {
            statements
                .iter()
                .map(of)
                .map(|it| it.gain().cast_signed() - it.loss().cast_signed())
                .sum()
        };
        let booked = net(&[AccountKind::Balance, AccountKind::Reserved]);
        assert_eq!(sum(|it| it.closing_booked), booked, "{from} to {to}");
        assert_eq!(sum(|it| it.closing_available), net(&[AccountKind::Balance]), "{from} to {to}");
    }

    /// Makes enough blocks to fill a segment, and to flush the state after it.
    fn fill_segments(mut self) -> Self {
        for payments in [150, 3] {
            (0..payments).for_each(|_| self.tick());
            self = self.restart(|_| {});
        }
        self
    }

    /// Stops the node, runs `meanwhile`, and starts it again.
    fn restart(self, meanwhile: impl FnOnce(&TestLedger)) -> Self {
        let Bank { ledger, node, .. } = self.bank;
        node.stop().unwrap();
        meanwhile(&ledger);
        let node = ledger.start_with_clock(self.clock.clone());
        Self { bank: Bank { admin: admin(&ledger.data()), ledger, node }, ..self }
    }
}

/// A change of a wallet's category: its height, its first date, and whether it is in the chart.
struct Change(u64, &'static str, usize, &'static str, bool);

type Lines = BTreeMap<(String, Option<String>, Option<String>), (u64, u128, u128)>;

fn lines_of(trial: &TrialBalance) -> Lines {
    let lines: Lines = (trial.lines.iter().cloned())
        .map(|it| {
            (
                (it.account.name().into(), it.category, it.label),
                (it.accounts, it.debit.0, it.credit.0),
            )
        })
        .collect();
    assert_eq!((lines.len(), trial.total_debit), (trial.lines.len(), trial.total_credit));
    lines
}

/// Computes a trial balance forwards, from all entries.
fn fold(it: &Books, entries: &[JournalEntry], changes: &[Change], day: &str, height: u64) -> Lines {
    let mut balances = BTreeMap::<_, i128>::new();
    for entry in entries.iter().filter(|it| it.height <= height && *it.value_date <= *day) {
        let sign = if entry.direction == Side::Debit { -1 } else { 1 };
        *balances.entry((entry.account.name(), entry.wallet)).or_default() +=
            sign * i128::try_from(entry.amount.0).unwrap();
    }
    let mut lines = Lines::new();
    for ((account, wallet), balance) in balances.into_iter().filter(|(_, it)| *it != 0) {
        let last = |is_chart| {
            let counts = |change: &&Change| {
                (change.0 <= height && change.1 <= day && change.4 == is_chart)
                    && wallet == Some(it.bank.ledger.wallets[change.2])
            };
            changes.iter().rfind(counts).map(|it| it.3.to_owned())
        };
        let category = last(true).or(wallet.map(|_| CUSTOMERS.to_owned()));
        let label = last(false).filter(|_| last(true).is_none());
        let line = lines.entry((account.to_owned(), category, label)).or_default();
        *line = (
            line.0 + 1,
            line.1 + balance.min(0).unsigned_abs(),
            line.2 + balance.max(0).unsigned_abs(),
        );
    }
    lines
}

fn all_entries(it: &Books) -> Vec<JournalEntry> {
    let events = poll(&it.bank.admin, EventId::START, None, 1_000);
    events.into_iter().flat_map(|it| it.entries).filter(|it| it.token == EUR).collect()
}

/// Makes three days of history, with changes in the last and the first millisecond of a day.
fn make_history(it: &Books) -> Vec<Change> {
    let mut changes = Vec::new();
    let label = |wallet: usize, day, category: &'static str| {
        let target = LabelTarget::Wallet(it.bank.ledger.wallets[wallet]);
        let external_id = None;
        let metadata = BTreeMap::new();
        it.run(
            wallet,
            [Operation::Label { target, external_id, category: Some(category.into()), metadata }],
        );
        Change(it.bank.node.height(), day, wallet, category, false)
    };
    let classify = |wallet, since, category| {
        it.run(0, [it.classify(wallet, category, since)]);
        Change(it.bank.node.height(), since, wallet, category, true)
    };
    it.run(0, [it.issue(1, 1_000), it.issue(2, 500), it.issue(4, 70)]);
    changes.extend([classify(0, "2027-01-30", "assets:loans"), label(1, "2027-01-30", "retail")]);
    it.run(0, [it.pay(0, 3, 900)]);
    let pending = it.at("2027-01-30T23:59:59.999+09").hold(1, 2, 300);
    changes.extend([label(2, "2027-01-30", "gold"), classify(4, "2027-01-30", CUSTOMERS)]);
    it.at("2027-01-31T00:00+09").run(2, [it.pay(2, 3, 40)]);
    changes.extend([label(1, "2027-01-31", "private"), classify(2, "2027-01-31", CUSTOMERS)]);
    it.at("2027-02-01T10:00+09");
    it.run(2, [Operation::Post { pending, amount: Some(Amount(200)), keep_rest: false }]);
    it.run(0, [dated("2027-01-30"), it.pay(0, 2, 25), dated("2026-12-31"), it.issue(3, 7)]);
    changes.extend([
        classify(2, "2027-02-01", "liabilities:merchants"),
        classify(3, "2027-01-31", "liabilities:merchants"),
    ]);
    changes
}

#[test]
fn the_trial_balance_of_every_date_and_height_is_the_sum_of_the_entries_also_after_a_restart() {
    let it = Books::start(TOKYO, "2027-01-30T09:00+09");
    let changes = make_history(&it);
    let entries = all_entries(&it);
    let newest = it.bank.node.height();
    let check = |it: &Books, heights: std::ops::RangeInclusive<u64>| {
        for height in heights {
            for day in ["2026-12-30", "2026-12-31", "2027-01-30", "2027-01-31", "2027-02-01"] {
                let trial = it.trial(&format!("&date={day}&height={height}"));
                assert_eq!(
                    lines_of(&trial),
                    fold(it, &entries, &changes, day, height),
                    "{day} {height}"
                );
            }
            let trial = it.trial(&format!("&height={height}"));
            assert_eq!(lines_of(&trial), fold(it, &entries, &changes, "9", height), "{height}");
        }
    };
    check(&it, 0..=newest);
    let totals = it.trial("&date=2027-01-31").categories.into_iter();
    let expected = [
        "assets 925",
        "assets:loans 925",
        "liabilities 2502",
        "liabilities:customers 1555",
        "liabilities:merchants 947",
    ];
    assert_eq!(
        totals.map(|it| format!("{} {}", it.category, it.balance)).collect::<Vec<_>>(),
        expected
    );
    check(&it.restart(|_| {}), newest..=newest);
}

#[test]
fn the_past_stays_the_same_while_money_moves() {
    let it = Books::start(TOKYO, "2027-01-30T09:00+09");
    let changes = make_history(&it);
    let trials: Vec<TrialBalance> = std::thread::scope(|scope| {
        let payer = scope.spawn(|| {
            for round in 0..40 {
                let day = dated(["2027-01-31", "2027-02-01"][round % 2]);
                it.run(0, [it.issue(1, 2), day, it.pay(0, 1 + round % 4, 3)]);
            }
        });
        let more = || (!payer.is_finished()).then(|| it.trial("&date=2027-01-31"));
        std::iter::once(it.trial("&date=2027-01-31")).chain(std::iter::from_fn(more)).collect()
    });
    let entries = all_entries(&it);
    for trial in trials {
        assert_eq!(lines_of(&trial), fold(&it, &entries, &changes, "2027-01-31", trial.height));
    }
}

#[test]
fn a_close_commits_to_the_trial_balance_and_is_an_event() {
    let it = Books::start(TOKYO, "2027-01-30T09:00+09");
    make_history(&it);
    let close = |trial: &TrialBalance| it.close(trial);
    assert!(!it.trial("&date=2027-02-01").is_over);
    let stale = it.trial("&date=2027-01-31");
    it.run(0, [dated("2027-01-31"), it.pay(0, 1, 1)]);
    assert_eq!(close(&stale), ResultCode::BooksChanged);
    let trial = it.trial("&date=2027-01-31");
    let after = EventId::end_of_block(it.bank.node.height());
    assert_eq!((trial.is_over, trial.closed_with, close(&trial)), (true, None, ResultCode::Ok));
    let late = it.sign(0, [dated("2027-01-31"), it.pay(0, 1, 1)]);
    let (result, late) = send(&it.bank.admin, &late);
    assert_eq!(result, ResultCode::PeriodClosed);
    it.run(0, [dated("2027-02-01"), it.pay(0, 1, 1), dated("2027-02-01"), it.issue(1, 1)]);
    let again = it.trial("&date=2027-01-31");
    assert_eq!((again.digest, again.closed_with), (trial.digest, trial.digest));
    let books: BooksView = read(it.bank.node.address(), "/v1/books?token=EUR");
    assert_eq!((books.today, books.closed_through), (date("2027-02-01"), trial.date));
    assert_eq!((books.categories.len(), Some(books.closes[0].trial_balance)), (5, trial.digest));
    let row = it.bank.admin.record(Table::Closes, RowKey::close(EUR, date("2027-01-31"))).unwrap();
    assert_eq!(row.height, books.closes[0].height);

    let [closed, declined, paid, issued] = &poll(&it.bank.admin, after, None, 9)[..] else {
        panic!()
    };
    assert_eq!(
        (closed.kind, closed.close.as_ref().map(|it| it.through)),
        (EventType::PeriodClosed, trial.date)
    );
    let dates = [declined, paid].map(|it| it.payment.as_ref().unwrap().value_date);
    assert_eq!(dates, [trial.date, Some(books.today)]);
    assert_eq!(issued.movement.as_ref().unwrap().value_date, Some(books.today));
    assert_eq!(it.bank.admin.payment(late).unwrap().value_date, trial.date);
}

#[test]
fn interest_accrues_on_the_balances_at_local_midnight_across_a_leap_day_and_a_clock_change() {
    // At 10% and 365 days, 3,650 earn 1 a day.
    let it = Books::start(BERLIN, "2028-02-27T12:00+01");
    it.run(0, [it.issue(1, 3_650_000), it.classify(0, "assets:loans", "2028-02-27")]);
    it.at("2028-02-29T23:59:59.999+01").run(1, [it.pay(1, 2, 365_000)]);
    it.at("2028-03-01T00:00+01").run(1, [it.pay(1, 2, 365_000)]);
    it.at("2028-03-10T12:00+01").run(1, [it.pay(1, 3, 2_000_000)]);
    it.at("2028-03-10T12:00:01+01").run(3, [it.pay(3, 1, 2_000_000)]);
    // The hold expires in the period, and never changes what is booked.
    it.hold(1, 2, 1_000_000);
    let churn = |round: u128| it.sign(2, [it.pay(2, 3, 1 + round), it.pay(2, 1, 3_650)]);
    assert!(submit_all(&it.bank.admin, &Vec::from_iter((0..140).map(churn))).iter().all(succeeded));
    it.run(3, [it.pay(3, 2, 140 * 141 / 2)]);
    // 26 March has 23 hours, so this is on the 27th although UTC and CET still have the 26th.
    it.at("2028-03-26T22:00Z").run(0, [it.pay(0, 4, 36_500)]);
    let march = ("2028-03-01", "2028-03-31");
    let early = format!("accruals?token=EUR&category=assets&from={}&to={}", march.0, march.1);
    let early = format!("{early}&rate_ppm=100000&day_count=act_365&rounding=down");
    it.at("2028-03-31T23:59:59.999+02").tick();
    assert_code(&it.get(&early), 409, "period_not_over");
    it.at("2028-04-01T00:00+02").run(0, [it.pay(0, 3, 9_999_999)]);

    let february = ("2028-02-01", "2028-02-29");
    assert_eq!(it.interest(&[1, 2, 3], february, "act_365"), [2 * 1_000 + 900, 100, 0]);
    // 10,585,000 and 365,000 in days; with 30E/360, the 29th counts twice.
    assert_eq!(it.interest(&[1, 2], february, "act_act"), [2_892, 99]);
    assert_eq!(it.interest(&[1, 2], february, "act_360"), [2_940, 101]);
    assert_eq!(it.interest(&[1, 2], february, "thirty_e_360"), [3_852, 202]);
    let expected = [9 * 800 + 22 * 940, 9 * 200 + 22 * 60, 0, 5 * 10];
    assert_eq!(it.interest(&[1, 2, 3, 4], march, "act_365"), expected);
    it.run(0, [dated("2028-02-20"), it.pay(0, 4, 3_650), dated("2028-03-31"), it.pay(0, 4, 7_300)]);
    assert_eq!(it.interest(&[4], february, "act_365"), [10]);
    assert_eq!(it.interest(&[4, 0], march, "act_365"), [50 + 31 + 2, 0]);
    // A category has the wallets of the period's last day, wherever they are now.
    let swap = |debtor, other| {
        [
            it.classify(debtor, "assets:loans", "2028-04-01"),
            it.classify(other, CUSTOMERS, "2028-04-01"),
        ]
    };
    it.run(0, swap(1, 0));
    let charged = it.get(&format!("{early}&side=debit")).json();
    it.run(0, swap(0, 1));
    assert_eq!(
        (charged["accruals"][0]["amount_minor"].as_str(), charged["accruals"].get(1)),
        (Some("83"), None)
    );

    // Interest that is dated into its period earns nothing there, and does from the next day on.
    let page = it.accruals(&[1], february.0, february.1, "rounding=half_up&day_count=act_365");
    let AccrualPage { token, side, terms, height, .. } = page;
    let wallet = page.accruals[0].wallet;
    let amount = page.accruals[0].amount;
    let counterparty = it.bank.ledger.wallets[0];
    let paying = Operation::PayInterest(PayInterest {
        token,
        wallet,
        side,
        counterparty,
        terms,
        amount,
        height,
    });
    it.run(0, [dated(february.1), paying]);
    let again =
        &it.accruals(&[1], february.0, february.1, "rounding=up&day_count=act_365").accruals[0];
    assert_eq!((again.amount, again.accrued_through), (amount, Some(terms.period.last)));
    assert_eq!(it.interest(&[1], march, "act_365"), [expected[0] + 2_900 * 31 / 3_650]);
}

#[test]
fn a_pruned_node_answers_for_the_days_whose_blocks_it_has_and_for_no_others() {
    let it = Books::start(TOKYO, "2027-01-30T09:00+09");
    let changes = make_history(&it);
    it.run(0, [it.issue(1, 3_649_200)]);
    let mut entries = all_entries(&it);
    let it = it.fill_segments();
    it.at("2027-02-28T12:00+09").tick();
    let it = it.restart(|ledger| {
        let all = RetentionPolicy { older_than_ms: 0, to: None };
        assert!(archive(&ledger.data(), &all, u64::MAX).unwrap().segments > 0);
    });
    it.at("2027-02-28T13:00+09").tick();
    let paid = it.at("2027-03-11T12:00+09").run(1, [it.pay(1, 2, 365_000)]);
    entries.extend(it.bank.admin.transaction(paid).unwrap().entries);
    it.at("2027-04-01T00:00+09").tick();
    for day in ["2027-02-28", "2027-03-31"] {
        let trial = it.trial(&format!("&date={day}"));
        assert_eq!(lines_of(&trial), fold(&it, &entries, &changes, day, trial.height));
    }
    assert_eq!(it.interest(&[1], ("2027-03-01", "2027-03-31"), "act_365"), [10 * 1_000 + 21 * 900]);
    let interest = "category=liabilities&rate_ppm=1&day_count=act_365&rounding=up&to=2027-03-31";
    for path in [
        "trial-balance?token=EUR&date=2027-01-31".to_owned(),
        "trial-balance?token=EUR&height=3".to_owned(),
        format!("accruals?token=EUR&from=2027-01-31&{interest}"),
    ] {
        assert_code(&it.get(&path), 410, "dropped");
    }
}

#[test]
fn statements_by_value_date_add_up_to_the_trial_balance() {
    let it = Books::start(TOKYO, "2027-01-30T09:00+09");
    make_history(&it);
    // More versions than one stride, of which most count for no January statement.
    for round in 0..70 {
        it.run(1, [it.pay(1, 2, 1 + round % 2)]);
    }
    it.run(0, [dated("2027-01-29"), it.issue(2, 11), dated("2027-01-31"), it.issue(2, 13)]);
    let days = ["2026-12-31", "2027-01-30", "2027-01-31", "2027-02-01"];
    for (position, from) in days.iter().enumerate() {
        days[position..].iter().for_each(|to| it.assert_statements_add_up(from, to));
    }
    let day = "from=2027-01-31&to=2027-01-31";
    let closing = |query: &str| it.statement(2, query).closing_booked;
    assert_eq!(closing(day), Amount(500 - 40 + 25 + 11 + 13).into());
    assert_eq!(closing(&format!("{day}&by=booking_date")), Amount(500 - 40).into());

    let path = it.statement_path(2, day);
    let first: Statement = read(it.bank.node.address(), &format!("{path}&limit=1"));
    let cursor = first.next_cursor.unwrap();
    it.run(0, [dated("2027-01-30"), it.issue(2, 1)]);
    let stale = get(it.bank.node.address(), &format!("{path}&cursor={cursor}"));
    assert_eq!((stale.status, stale.json()["field"].as_str()), (400, Some("cursor")));

    assert!(!it.statement(2, day).is_final);
    assert_eq!(it.close(&it.trial("&date=2027-01-31")), ResultCode::Ok);
    assert!(it.statement(2, day).is_final);
    it.assert_statements_add_up("2027-01-31", "2027-01-31");
}

#[test]
fn a_close_and_the_reports_after_it_survive_the_pruning_of_its_blocks() {
    let it = Books::start(TOKYO, "2027-01-30T09:00+09");
    make_history(&it);
    it.run(0, [it.issue(1, 3_649_200)]);
    let january = it.trial("&date=2027-01-31");
    assert_eq!(it.close(&january), ResultCode::Ok);
    let it = it.fill_segments();
    it.at("2027-02-28T12:00+09").tick();
    // The earlier versions of these are about to be pruned.
    it.at("2027-04-02T00:00+09").run(0, [it.classify(3, CUSTOMERS, "2027-04-01")]);
    let target = LabelTarget::Wallet(it.bank.ledger.wallets[1]);
    let category = Some("gold".to_owned());
    it.run(
        1,
        [Operation::Label { target, external_id: None, category, metadata: BTreeMap::new() }],
    );
    let march = it.trial("&date=2027-03-31");
    let it = it.restart(|ledger| {
        let all = RetentionPolicy { older_than_ms: 0, to: None };
        assert!(archive(&ledger.data(), &all, ms("2027-02-02T00:00+09")).unwrap().segments > 0);
    });

    let kept = it.trial("&date=2027-01-31");
    assert_eq!((january.is_from_close, kept.is_from_close), (false, true));
    assert_eq!((kept.digest, &kept.categories), (january.digest, &january.categories));
    assert_code(&it.get("trial-balance?token=EUR&date=2027-01-30"), 410, "dropped");
    assert_eq!(it.trial("&date=2027-03-31").categories, march.categories);
    it.assert_statements_add_up("2027-03-01", "2027-03-31");
    let terms = "from=2027-03-01&to=2027-03-31&rate_ppm=100000&day_count=act_365&rounding=down";
    let merchants = it.get(&format!("accruals?token=EUR&category=liabilities:merchants&{terms}"));
    assert_eq!(merchants.json()["accruals"].as_array().map(Vec::len), Some(2));
    assert_eq!(it.interest(&[1], ("2027-03-01", "2027-03-31"), "act_365"), [31_000]);
}

#[test]
fn a_running_node_prunes_no_block_of_an_open_period_or_of_unpaid_interest() {
    let it = Books::start(TOKYO, "2027-01-30T09:00+09");
    it.run(0, [it.issue(1, 3_650_000), it.issue(0, 1_000_000)]);
    let it = it.fill_segments();
    it.at("2027-02-10T09:00+09").run(0, [it.issue(2, 5)]);
    let page = it.accruals(&[1], "2027-01-30", "2027-01-31", "rounding=down&day_count=act_365");
    let AccrualPage { token, side, terms, height, .. } = page;
    let Accrual { wallet, amount, .. } = page.accruals[0];
    let counterparty = it.bank.ledger.wallets[0];
    let paying = PayInterest { token, wallet, side, counterparty, terms, amount, height };
    it.run(0, [Operation::PayInterest(paying)]);
    let it = it.fill_segments();
    it.at("2027-03-10T09:00+09").run(0, [it.issue(2, 7)]);
    assert_eq!(it.close(&it.trial("&date=2027-02-28")), ResultCode::Ok);
    let it = it.fill_segments();
    it.at("2027-04-10T09:00+09").tick();
    let february = it.interest(&[1], ("2027-02-01", "2027-02-28"), "act_365");

    let Bank { ledger, node, .. } = it.bank;
    node.stop().unwrap();
    let mut config = ledger.config();
    config.archiving = Some(RetentionPolicy { older_than_ms: 0, to: None });
    let disk = Arc::new(kanjo_store::disk::RealDisk);
    let node = kanjo_node::start_with(config, disk, it.clock.clone()).unwrap();
    let it = Books { bank: Bank { admin: admin(&ledger.data()), ledger, node }, ..it };
    wait_until("January is pruned", || it.get("blocks/2").status == 410);
    assert_eq!(it.interest(&[1], ("2027-02-01", "2027-02-28"), "act_365"), february);
    assert_eq!(it.close(&it.trial("&date=2027-03-05")), ResultCode::Ok);
}

#[test]
fn the_pages_of_a_category_have_each_wallet_once_and_keep_a_batch_together() {
    let it = Books::start(TOKYO, "2027-01-30T09:00+09");
    // The wallets of one owner are in one partition, so a batch has some of each.
    let batches = [1..=160, 161..=320, 321..=480].map(|numbers| {
        let mut wallets = BTreeSet::new();
        for (user, &owner) in it.bank.ledger.users.iter().enumerate() {
            let create = |number| Operation::CreateWallet { owner, number };
            it.run(user, Vec::from_iter(numbers.clone().map(create)));
            wallets
                .extend(numbers.clone().map(|n| WalletId::derive(it.bank.ledger.chain, owner, n)));
        }
        let issue = |&to| Operation::Issue { token: EUR, to, amount: Amount(1) };
        it.run(0, Vec::from_iter(wallets.iter().map(issue)));
        wallets
    });
    it.at("2027-02-01T09:00+09").tick();
    let path = "/v1/accruals?token=EUR&category=liabilities&from=2027-01-30&to=2027-01-31\
        &rate_ppm=1&day_count=act_365&rounding=up";
    let page =
        |cursor: &str| -> AccrualPage { read(it.bank.node.address(), &format!("{path}{cursor}")) };
    let next = |last: &AccrualPage| Some(page(&format!("&cursor={}", last.next_cursor.as_ref()?)));
    let pages = std::iter::successors(Some(page("")), next);
    let mut listed = Vec::from_iter(pages.flat_map(|page| page.accruals).map(|it| it.wallet));
    assert!(listed[..500].iter().all(|wallet| !batches[2].contains(wallet)));
    listed.sort_unstable();
    assert_eq!(listed, Vec::from_iter(BTreeSet::from_iter(batches.into_iter().flatten())));
}

#[test]
fn a_refusal_names_the_parameter_at_fault() {
    let it = Books::start(TOKYO, "2027-01-30T00:30+09");
    let wallet = it.bank.ledger.wallets[1];
    let stranger = kanjo_types::WalletId([7; 16]);
    let terms = "accruals?token=EUR&rate_ppm=1&day_count=act_365&rounding=up";
    let period = format!("{terms}&from=2027-01-01&to=2027-01-29");
    for (path, code, field) in [
        ("trial-balance?token=EUR&date=2027-02-29".into(), "bad_request", "date"),
        ("trial-balance?token=EUR&date=2027-01-31".into(), "bad_request", "date"),
        ("trial-balance?token=JPY&date=2027-01-30".into(), "bad_request", "date"),
        ("trial-balance?token=EUR&date=1899-12-31".into(), "bad_request", "date"),
        ("trial-balance?token=EUR&date=2027-01-01T10:00".into(), "bad_request", "date"),
        (
            "trial-balance?token=EUR&date=2027-01-01&time_zone=UTC".into(),
            "bad_request",
            "time_zone",
        ),
        (
            "trial-balance?token=JPY&date=2027-01-01&time_zone=Mars".into(),
            "bad_request",
            "time_zone",
        ),
        ("trial-balance?token=EUR&height=18446744073709551615".into(), "unknown_block", "height"),
        ("books?token=JPY".into(), "no_books", "token"),
        (format!("{terms}&wallets={wallet}&from=2027-1-1&to=2027-01-29"), "bad_request", "from"),
        (format!("{terms}&wallets={wallet}&from=2027-01-02&to=2027-01-01"), "bad_request", "to"),
        (format!("{terms}&wallets={wallet}&from=2007-01-01&to=2027-01-01"), "bad_request", "to"),
        (format!("{terms}&wallets={wallet}&from=2027-01-01"), "bad_request", "to"),
        (
            format!("{terms}&wallets={wallet}&from=2027-01-01&to=2027-01-30"),
            "period_not_over",
            "to",
        ),
        (format!("{period}&wallets={wallet},{wallet}"), "bad_request", "wallets"),
        (format!("{period}&wallets={stranger}"), "unknown_wallet", "wallets"),
        (format!("{period}&category=equity"), "unknown_category", "category"),
        (format!("{period}&category=assets&cursor=0.0"), "bad_request", "cursor"),
    ] {
        let refused = it.get(&path);
        assert_eq!((&*refused.code(), &*refused.field()), (code, field), "{path}");
    }
    let in_tokyo = it.get("trial-balance?token=JPY&date=2027-01-30&time_zone=Asia/Tokyo").json();
    assert_eq!(in_tokyo["total_debit_minor"], (5 * GENESIS_BALANCE).to_string());
    let before_genesis = it.get("trial-balance?token=JPY&date=2023-01-01").json();
    assert_eq!(before_genesis["lines"], serde_json::json!([]));
    let issuer = it.bank.key("issuer", &[Scope::ReadOwn], 0);
    assert_eq!(it.bank.send(Some(&issuer), "GET", "/v1/books?token=EUR").status, 200);
    let customer = it.bank.key("customer", &[Scope::ReadOwn], 1);
    assert_code(&it.bank.send(Some(&customer), "GET", "/v1/books?token=EUR"), 403, "forbidden");
}
