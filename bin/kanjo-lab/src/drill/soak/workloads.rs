//! The workloads. They pay between the same wallets, so that the features meet in the same rows.
//!
//! # Invariants
//! - Every wallet has ample funds, so each operation has one right result, which is asserted.
//! - A step returns once the model contains everything that it has changed.

use super::deployment::{
    BANKS, BOUND_CUSTOMERS, CUSTOMERS, FUNDS, MIRROR_TOKEN, OUTCOME_TIMEOUT, World, YEN,
};
use super::model::{Hold, Order};
use super::{Run, SoakArgs, failure, issuer, lock};
use crate::bench::sql::client::Session;
use kanjo_api::zones::OrderStatus;
use kanjo_chaos::workload::{Draft, Setback};
use kanjo_cli_devnet::load::{Pace, drive, on_threads};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::now_ms;
use kanjo_client::zones::{OrderRequest, OrderWatch};
use kanjo_store::faults::SeededRng;
use kanjo_terminal::control::{Instruction, LedgerStatus, Request, Response, send_request};
use kanjo_types::contract::ContractOperation;
use kanjo_types::label::LabelTarget;
use kanjo_types::money::OnInsufficientFunds;
use kanjo_types::transaction::{Reserve, Schedule};
use kanjo_types::zone::order::Payee;
use kanjo_types::{
    Address, Amount, Operation, OrderId, PendingId, ResultCode, ScheduleId, WalletId,
};
use std::ops::ControlFlow;
use std::sync::PoisonError;
use std::time::Duration;

/// Payments with order numbers in one request.
const ORDERS_PER_REQUEST: u64 = 10;
/// An amount above the whole supply.
const UNAFFORDABLE: u64 = 1_000 * FUNDS;
/// The longest interval between two steps of a workload, in seconds.
const INTERVAL_S_MAX: u64 = 8;
/// The rows of the table `takings`. They are few, so that SQL transactions conflict.
const TILLS: u64 = 4;
/// The name of the workload whose latency is plotted.
pub const PAYMENTS: &str = "payments through the Wallets Manager";
/// The password of the SQL role `operator`, whose servers listen only on loopback.
pub const SQL_PASSWORD: &str = "password-of-the-soak";
/// How long a hold lasts: beyond the pruning of its block, and never until a busy day.
const HOLD_MS: u64 = 75 * 86_400_000;

/// One step of a workload.
struct Step<'a> {
    world: &'a World,
    /// The step's number in its workload.
    number: u64,
    rng: SeededRng,
}

/// A kind of operation that is repeated throughout the run.
struct Workload {
    name: &'static str,
    /// It takes one step for this many payments.
    interval: u64,
    clients: usize,
    /// Takes a step, and returns the number of operations that it has completed.
    step: fn(&mut Step<'_>) -> CliResult<u64>,
}

const WORKLOADS: [Workload; 9] = [
    Workload { name: PAYMENTS, interval: 1, clients: 96, step: |it| issuer::sell(it.world) },
    Workload { name: "signed payments", interval: 60, clients: 4, step: pay_orders },
    Workload { name: "hold operations", interval: 240, clients: 2, step: hold },
    Workload { name: "SQL transactions", interval: 300, clients: 2, step: pay_invoice },
    Workload { name: "contract calls", interval: 300, clients: 2, step: call_contracts },
    Workload { name: "zone orders", interval: 420, clients: 2, step: pay_in_zone },
    Workload { name: "gridlocks resolved", interval: 2_400, clients: 1, step: resolve_gridlock },
    Workload { name: "confidential nettings", interval: 12_000, clients: 1, step: net_in_secret },
    Workload { name: "fresh mirror reads", interval: 6_000, clients: 1, step: read_mirror },
];

/// A step that has ended.
#[derive(Debug, Clone, Copy)]
pub struct Completion {
    /// The time since the start of the run.
    pub at: Duration,
    /// The time since the step was due, so a stall also counts against the steps behind it.
    pub latency: Duration,
    pub operations: u64,
}

/// The steps of each workload, by its name.
pub type Activity = Vec<(&'static str, Vec<Completion>)>;

/// Runs all workloads until the run is over.
pub fn run_all(run: &Run, world: &World, args: &SoakArgs) -> Activity {
    let each = |index: usize| {
        let workload = WORKLOADS.get(index).ok_or_else(|| failure("no such workload"))?;
        let seed = SeededRng::new(args.seed ^ ((index as u64) << 56)).next_u64();
        let each = workload.interval.min(args.rate * INTERVAL_S_MAX);
        let clients = vec![Vec::new(); workload.clients];
        let done = drive(clients, Some(Pace { rate: args.rate, each }), |done, turn| {
            let due = turn.wait();
            let number = turn.position as u64;
            if run.is_over() {
                return Ok(ControlFlow::Break(()));
            }
            let rng = SeededRng::new(seed.wrapping_add(number));
            let _under_way = run.steps.read().unwrap_or_else(PoisonError::into_inner);
            match (workload.step)(&mut Step { world, number, rng }) {
                Ok(operations) => {
                    let at = run.started_at.elapsed();
                    let latency = due.elapsed();
                    done.push(Completion { at, latency, operations });
                }
                Err(it) => run.fail(format!("{}: {}: {}", workload.name, it.code, it.message)),
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok((workload.name, done.concat()))
    };
    on_threads(WORKLOADS.len(), WORKLOADS.len(), each).unwrap_or_else(|error| {
        run.fail(error.message);
        Vec::new()
    })
}

impl Step<'_> {
    fn below(&mut self, bound: usize) -> usize {
        self.rng.below(bound as u64) as usize
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.rng.below(count) == 0
    }

    fn amount(&mut self) -> u64 {
        2 + self.rng.below(1_000)
    }

    /// Returns two different numbers below `count`.
    fn pair(&mut self, count: usize) -> (usize, usize) {
        let first = self.below(count);
        (first, (first + 1 + self.below(count - 1)) % count)
    }
}

fn yen(amount: u64) -> Amount {
    Amount(amount.into())
}

/// Gives the first operation of a transaction an external id.
fn label(external_id: String) -> Operation {
    let target = LabelTarget::Operation(0);
    let external_id = Some(external_id);
    Operation::Label { target, external_id, category: None, metadata: Default::default() }
}

/// Returns the external id of an order.
pub fn order_number(order: &Order) -> String {
    format!("order-{}", order.number)
}

/// Drafts an order. Every other one also has an idempotency key.
fn draft_order<'a>(world: &'a World, order: &Order) -> CliResult<Draft<'a>> {
    let payer = world.customer(order.payer)?;
    let to = world.customer(order.payee)?.wallet;
    let from = payer.wallet;
    let amount = yen(order.amount);
    let reference = String::new();
    let transfer = Operation::Transfer { token: YEN, from, to, amount, reference };
    let idempotency_key = order.number.is_multiple_of(2).then(|| order_number(order));
    Ok(Draft { idempotency_key, ..payer.draft([transfer, label(order_number(order))]) })
}

/// Pays new orders, some without the funds, and signs an earlier one again, which must not pay.
fn pay_orders(step: &mut Step<'_>) -> CliResult<u64> {
    let world = step.world;
    let first = step.number * ORDERS_PER_REQUEST;
    let order = |number| {
        let (payer, payee) = step.pair(CUSTOMERS);
        let amount = if step.one_in(50) { UNAFFORDABLE } else { step.amount() };
        Order { number, payer, payee, amount }
    };
    let orders: Vec<Order> = (first..first + ORDERS_PER_REQUEST).map(order).collect();
    let repeat = {
        // A recent order is still in the idempotency window, and an old one has been pruned.
        let paid = &lock(&world.model).orders;
        let reach = if step.one_in(2) { 100 } else { usize::MAX };
        paid.iter().rev().nth(step.below(paid.len().min(reach))).copied()
    };
    let all = orders.iter().chain(repeat.iter().map(|(order, _)| order));
    let drafts = all.map(|order| draft_order(world, order)).collect::<CliResult<Vec<_>>>()?;
    let receipts = world.financial.submit_all(&drafts)?;
    let mut paid = 0;
    for (order, receipt) in orders.into_iter().zip(&receipts) {
        if order.amount == UNAFFORDABLE {
            receipt.require(ResultCode::InsufficientFunds)?;
            continue;
        }
        let id = receipt.require(ResultCode::Ok)?.id;
        let from = world.customer(order.payer)?;
        let to = world.customer(order.payee)?;
        let mut model = lock(&world.model);
        model.yen.pay(from.wallet, to.wallet, order.amount);
        model.orders.push((order, id));
        paid += 1;
    }
    if let Some(((_, first), receipt)) = repeat.zip(receipts.last()) {
        let is_replayed = receipt.id == first;
        receipt.require(if is_replayed { ResultCode::Ok } else { ResultCode::ExternalIdTaken })?;
    }
    Ok(paid)
}

/// Places a hold, or ends an open one. More are placed than ended, so some outlive their blocks.
fn hold(step: &mut Step<'_>) -> CliResult<u64> {
    let world = step.world;
    let open = {
        let holds = &mut lock(&world.model).holds;
        let is_due = !holds.is_empty() && step.below(5) < 2;
        is_due.then(|| holds.swap_remove(step.below(holds.len())))
    };
    let Some(Hold { id: pending, payer, payee, amount, .. }) = open else {
        return place_hold(step);
    };
    let payer = world.customer(payer)?;
    let payee = world.customer(payee)?;
    let captured = match step.below(3) {
        0 => 0,
        1 => amount / 2,
        _ => amount,
    };
    world.financial.execute(payee.draft([match captured {
        0 => Operation::Void { pending },
        _ => Operation::Post { pending, amount: Some(yen(captured)), keep_rest: false },
    }]))?;
    let mut model = lock(&world.model);
    model.yen.change(payer.wallet, amount.into(), -i128::from(amount));
    model.yen.pay(payer.wallet, payee.wallet, captured);
    Ok(1)
}

/// Places a hold. One in four expires within seconds, so the ledger must give its money back.
fn place_hold(step: &mut Step<'_>) -> CliResult<u64> {
    let world = step.world;
    let (payer, payee) = step.pair(CUSTOMERS);
    let amount = step.amount();
    let from = world.customer(payer)?;
    let expires_soon = step.one_in(4);
    let expires_ms = now_ms() + if expires_soon { 3_000 } else { HOLD_MS };
    let reserve = Operation::Reserve(Reserve {
        token: YEN,
        from: from.wallet,
        to: world.customer(payee)?.wallet,
        amount: yen(amount),
        expires_ms,
        agent: None,
        linked: false,
        reference: String::new(),
        tolerance: Amount::ZERO,
    });
    let label = label(format!("hold-{}", step.number));
    let receipt = world.financial.submit(from.draft([reserve, label]))?;
    if expires_soon && receipt.result == ResultCode::InvalidTime {
        // A fault has delayed it beyond its expiry.
        return Ok(0);
    }
    let id = PendingId::derive(receipt.require(ResultCode::Ok)?.id, 0, 0);
    if !expires_soon {
        let mut model = lock(&world.model);
        model.yen.change(from.wallet, -i128::from(amount), amount.into());
        model.holds.push(Hold { id, payer, payee, amount, expires_ms });
    }
    Ok(1)
}

/// Runs statements at `url`, on a connection of their own.
pub fn query(url: &str, sql: &str) -> Result<Vec<Vec<String>>, Setback> {
    let rows = Session::open(&url.parse().map_err(failure)?).and_then(|it| it.rows(sql));
    // A lost connection, a conflict, or a server that is not ready.
    let is_temporary =
        |code: &str| ["sql", "08", "40001", "55000", "57P"].iter().any(|it| code.starts_with(it));
    rows.map_err(
        |it| if is_temporary(&it.code) { Setback::Temporary(it) } else { Setback::Fatal(it) },
    )
}

/// Returns the URL of the SQL server at `port`.
pub fn sql_url(port: u16) -> String {
    format!("postgresql://operator:{SQL_PASSWORD}@127.0.0.1:{port}/kanjo")
}

/// Creates the tables of [`pay_invoice`], and waits until all servers and the mirror have them.
pub fn create_tables(world: &World) -> CliResult {
    let create = format!(
        "CREATE TABLE invoices (id bigint PRIMARY KEY, payee text NOT NULL, amount bigint NOT NULL);
         CREATE TABLE takings (till bigint PRIMARY KEY, total bigint NOT NULL);
         INSERT INTO takings SELECT n, 0 FROM generate_series(0, {TILLS} - 1) n"
    );
    let urls: Vec<String> = world.sql_ports.iter().copied().map(sql_url).collect();
    urls.first().map(|url| world.retries.run(|| query(url, &create))).transpose()?;
    let servers = urls.iter().map(|url| (url, "public"));
    for (url, schema) in servers.chain([(&world.mirror_url, "ledger_public")]) {
        world.retries.run(|| {
            match query(url, &format!("SELECT count(*) FROM {schema}.takings")) {
                Err(Setback::Fatal(error)) if error.code == "42P01" => {
                    Err(Setback::Temporary(error))
                }
                rows => rows,
            }
        })?;
    }
    Ok(())
}

/// Returns a query whose every snapshot must give `0 0`: the money that is missing from the
/// wallets, and from the takings. The user tables are in `schema`.
fn imbalance_query(world: &World, schema: &str) -> String {
    let in_wallets = lock(&world.model).yen.supply - i128::from(FUNDS) * BANKS.len() as i128;
    let in_wallets = in_wallets + lock(&world.model).dollars.supply;
    format!(
        "SELECT {in_wallets}
            - (SELECT sum(balance_minor + reserved_minor) FROM kanjo.wallet_states),
            (SELECT coalesce(sum(amount), 0) FROM {schema}.invoices)
            - (SELECT sum(total) FROM {schema}.takings)"
    )
}

fn require_balanced(url: &str, sql: &str) -> Result<(), Setback> {
    match query(url, sql)? {
        rows if rows == [["0", "0"]] => Ok(()),
        rows => Err(failure(format!("a snapshot at {url} is out of balance by {rows:?}")).into()),
    }
}

/// Inserts an invoice, updates a total and pays, in one transaction at any SQL server.
fn pay_invoice(step: &mut Step<'_>) -> CliResult<u64> {
    let world = step.world;
    let id = step.number;
    let amount = step.amount();
    let from = world.operator.wallet;
    let to = world.customer(step.below(CUSTOMERS))?.wallet;
    let sql = format!(
        "BEGIN; INSERT INTO invoices VALUES ({id}, '{to}', {amount});
         UPDATE takings SET total = total + {amount} WHERE till = {id} % {TILLS};
         SELECT kanjo.pay('{from}', '{to}', 'JPY', {amount}, 'invoice {id}'); COMMIT"
    );
    let mut any_server = || {
        let port = world.sql_ports.get(step.below(world.sql_ports.len()));
        sql_url(port.copied().unwrap_or_default())
    };
    let mut may_be_committed = false;
    world.retries.run(|| match query(&any_server(), &sql) {
        // The primary key resolves an unknown outcome.
        Err(Setback::Fatal(error)) if error.code == "23505" && may_be_committed => Ok(()),
        Err(Setback::Temporary(error)) => {
            may_be_committed |= error.code != "40001";
            Err(Setback::Temporary(error))
        }
        rows => rows.map(drop),
    })?;
    {
        let mut model = lock(&world.model);
        model.yen.pay(from, to, amount);
        model.invoices.insert(id, amount);
    }
    if id.is_multiple_of(20) {
        let sql = imbalance_query(world, "public");
        world.retries.run(|| require_balanced(&any_server(), &sql))?;
    }
    Ok(1)
}

/// Checks a snapshot of the mirror. It counts only if the mirror has a recent invoice.
fn read_mirror(step: &mut Step<'_>) -> CliResult<u64> {
    let world = step.world;
    let url = &step.world.mirror_url;
    let sql = imbalance_query(world, "ledger_public");
    world.retries.run(|| require_balanced(url, &sql))?;
    let Some(recent) = lock(&world.model).invoices.keys().nth_back(3).copied() else {
        return Ok(0);
    };
    let sql = format!("SELECT id FROM ledger_public.invoices WHERE id = {recent}");
    Ok(world.retries.run(|| query(url, &sql))?.len() as u64)
}

/// Returns the call `transfer(to, amount)` of an ERC-20 contract.
pub fn erc20_transfer(contract: Address, from: WalletId, to: WalletId, amount: u64) -> Operation {
    const SELECTOR: [u8; 4] = [0xa9, 0x05, 0x9c, 0xbb];
    let address = Address::of_wallet(to).0;
    let amount = amount.to_be_bytes();
    let input = [&SELECTOR[..], &[0; 12], &address, &[0; 24], &amount].concat();
    ContractOperation::Call { from, to: contract, input }.into()
}

/// Pays yen through their facade and points in a contract's storage, atomically. Some buyers lack
/// the points, which must undo the yen too.
fn call_contracts(step: &mut Step<'_>) -> CliResult<u64> {
    let world = step.world;
    let (payer, payee) = step.pair(CUSTOMERS);
    let price = step.amount();
    let points = if step.one_in(10) { UNAFFORDABLE } else { step.amount() };
    let payer = world.customer(payer)?;
    let to = world.customer(payee)?.wallet;
    let receipt = world.financial.submit(payer.draft([
        erc20_transfer(Address::of_token(YEN), payer.wallet, to, price),
        erc20_transfer(world.points, payer.wallet, to, points),
    ]))?;
    if points == UNAFFORDABLE {
        return receipt.require(ResultCode::Reverted).map(|_| 0);
    }
    receipt.require(ResultCode::Ok)?;
    let mut model = lock(&world.model);
    model.yen.pay(payer.wallet, to, price);
    model.pay_points(payer.wallet, to, points);
    Ok(1)
}

/// Orders a payment in the business zone and follows it to its end, or charges or recalls.
fn pay_in_zone(step: &mut Step<'_>) -> CliResult<u64> {
    let world = step.world;
    let (payer, payee) = step.pair(BOUND_CUSTOMERS);
    let amount = step.amount();
    let zones = world.zones();
    let payer = world.customer(payer)?;
    let payee = world.customer(payee)?;
    let home = payer.wallet;
    let in_zone = zones.zone_wallet(payer.user);
    if step.one_in(5) {
        let (operation, from, to) = match step.one_in(2) {
            true => (zones.charge(YEN, payer.user, yen(amount)), home, in_zone),
            false => (zones.recall(YEN, payer.user, Some(yen(amount))), in_zone, home),
        };
        world.financial.execute(payer.draft([operation]))?;
        lock(&world.model).yen.pay(from, to, amount);
        return Ok(0);
    }
    let (target, to) = match step.one_in(4) {
        true => (Payee::Wallet(payee.wallet), payee.wallet),
        false => (Payee::User(payee.user), zones.zone_wallet(payee.user)),
    };
    let order = OrderRequest::new(MIRROR_TOKEN, payer.user, target, yen(amount));
    let draft = Draft { author: zones.mirror_user(payer.user), ..payer.draft([order.into()]) };
    let id = OrderId::derive(world.retail.execute(draft)?.id, 0, 0);
    let client = world.retail.client()?;
    let watch = OrderWatch::new(&client, id);
    let progress = watch.wait(OrderStatus::Delivered, OUTCOME_TIMEOUT).map_err(failure)?;
    // An order is returned if a fault outlasts its timeout.
    let is_paid = progress.is_paid() == Some(true);
    if is_paid {
        lock(&world.model).yen.pay(in_zone, to, amount);
    }
    Ok(is_paid.into())
}

/// Queues a cycle of three payments that nobody can afford, and has the ledger net them.
fn resolve_gridlock(step: &mut Step<'_>) -> CliResult<u64> {
    const DUE_AFTER: Duration = Duration::from_millis(500);
    let world = step.world;
    let first = step.below(CUSTOMERS - 2);
    let difference = step.amount();
    let [a, b, c] =
        [world.customer(first)?, world.customer(first + 1)?, world.customer(first + 2)?];
    let mut schedules = Vec::new();
    for (payer, payee, extra) in [(a, b, difference), (b, c, 0), (c, a, 0)] {
        let mut delay = DUE_AFTER;
        let id = world.retries.run(|| {
            let receipt = world.financial.submit(payer.draft([Operation::Schedule(Schedule {
                token: YEN,
                from: payer.wallet,
                to: payee.wallet,
                amount: yen(UNAFFORDABLE + extra),
                first_ms: now_ms() + crate::drill::common::ms(delay),
                every: None,
                times: None,
                on_insufficient_funds: OnInsufficientFunds::Wait { priority: 0 },
                reference: String::new(),
            })]))?;
            // A fault may delay it beyond its due time.
            delay += DUE_AFTER;
            repeat_on(ResultCode::InvalidTime, receipt.result)?;
            Ok(receipt.require(ResultCode::Ok)?.id)
        })?;
        schedules.push(ScheduleId::derive(id, 0, 0));
    }
    schedules.sort();
    std::thread::sleep(DUE_AFTER);
    world.retries.run(|| {
        let net = Operation::NetPayments { token: YEN, schedules: schedules.clone() };
        let receipt = world.financial.submit(a.draft([net]))?;
        // One of the payments may not be due yet.
        repeat_on(ResultCode::NothingSettles, receipt.result)?;
        Ok(receipt.require(ResultCode::Ok)?)
    })?;
    lock(&world.model).yen.pay(a.wallet, b.wallet, difference);
    Ok(1)
}

fn repeat_on(code: ResultCode, result: ResultCode) -> Result<(), Setback> {
    if result == code { Err(Setback::Temporary(CliError::new(code.code(), code))) } else { Ok(()) }
}

/// Sends a command to the terminal of `bank`, which may be down.
pub fn ask_terminal(world: &World, bank: &str, request: &Request) -> Result<Response, Setback> {
    let response = send_request(&world.dir.join(bank), &world.roster, request);
    response.map_err(|error| Setback::Temporary(CliError::new("terminal_down", error)))
}

/// Returns the state of each bank in the confidential netting, as its terminal reports it.
pub fn terminal_statuses(world: &World) -> Result<Vec<LedgerStatus>, Setback> {
    let status = |bank| match ask_terminal(world, bank, &Request::Status)? {
        Response::Status { fatal_error: None, ledger: Some(ledger), .. } => Ok(*ledger),
        other => Err(failure(format!("the terminal of {bank} reports {other:?}")).into()),
    };
    BANKS.into_iter().map(status).collect()
}

/// Lets each bank owe the next, and opens rounds until the hidden balances show it.
fn net_in_secret(step: &mut Step<'_>) -> CliResult<u64> {
    let world = step.world;
    let reference = format!("step-{}", step.number);
    let amounts = BANKS.map(|_| step.amount());
    for ((bank, to), amount) in BANKS.into_iter().zip(BANKS.iter().cycle().skip(1)).zip(amounts) {
        let to = (*to).to_owned();
        let reference = reference.clone();
        let owe = Request::Owe(vec![Instruction { to, amount, reference, date: None }]);
        let mut attempts = 0;
        world.retries.run(|| {
            attempts += 1;
            match ask_terminal(world, bank, &owe)? {
                Response::Done(_) => Ok(()),
                // The reference is used, because the first attempt was recorded after all.
                Response::Refused(_) if attempts > 1 => Ok(()),
                other => Err(failure(format!("{bank} cannot owe: {other:?}")).into()),
            }
        })?;
    }
    let expected = {
        let balances = &mut lock(&world.model).hidden_balances;
        let received = amounts.iter().cycle().skip(BANKS.len() - 1);
        for ((balance, paid), received) in balances.iter_mut().zip(amounts).zip(received) {
            *balance += i128::from(*received) - i128::from(paid);
        }
        balances.clone()
    };
    let opener = BANKS.get(step.below(BANKS.len())).copied().unwrap_or_default();
    world.retries.run(|| {
        std::thread::sleep(Duration::from_secs(1));
        let all = terminal_statuses(world)?;
        if all.iter().map(|it| it.balance).eq(expected.iter().copied()) {
            return Ok(1);
        }
        if all.iter().all(|it| it.phase.is_none()) {
            // It is refused while the last round is open, and the next attempt asks again.
            ask_terminal(world, opener, &Request::OpenRound)?;
        }
        let message = format!("the hidden balances should be {expected:?}: {all:?}");
        Err(Setback::Temporary(CliError::new("not_settled", message)))
    })
}
