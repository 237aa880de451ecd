//! `kanjo zone demo`: follows one deposit through two zones and back, and then payments between
//! two banks, on real processes.
//!
//! Every step acts, reads what the two ledgers and the core bank then hold, and compares that with
//! what must hold. Only what was read is shown.

mod banks;

use super::dev::own_binaries;
use crate::zone_network::{
    ACCOUNTS, DEPOSIT_TOKEN, GOODS_TOKEN, ISSUER, MIRROR_TOKEN, Zone, ZoneNetwork, ZonePlan,
};
use kanjo_api::zones::OrderStatus;
use kanjo_auth::ApiKey;
use kanjo_bank::api::{Conversion, State};
use kanjo_bank::{BankClient, CoreClient, Decimal};
use kanjo_cli_commands::inspect::proof::proven_order;
use kanjo_cli_devnet::demo::screen::Screen;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::interrupt::remove_on_interrupt;
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{bold, dim, green, group_digits, grouped, short};
use kanjo_cli_kit::proven::untrusted;
use kanjo_cli_kit::say;
use kanjo_client::zones::{OrderProgress, OrderRequest, OrderWatch, ZonePair};
use kanjo_client::{Client, ClientAuth, now_ms};
use kanjo_proof::{ProofFile, TrustPolicy};
use kanjo_types::money::{ActionRequest, AdminAction, Direction, FreezeTarget, Leg, Reason};
use kanjo_types::outcome::ResultCode;
use kanjo_types::zone::order::Payee;
use kanjo_types::{ActionId, Amount, Operation, OrderId, TokenId, UserId, WalletId};
use serde::Serialize;
use serde_json::json;
use std::num::ParseIntError;
use std::str::FromStr;
use std::time::Duration;

/// What Alice converts, charges and pays, in yen, and the tickets that the shop has and sells.
const ISSUED: u64 = 50_000;
const CHARGED: u64 = 20_000;
const PRICE: u64 = 6_000;
const STOCK: u64 = 10;
const SOLD: u64 = 2;
/// Timeout for one step.
const TIMEOUT: Duration = Duration::from_secs(120);

fn amount(units: u64) -> Amount {
    Amount(units.into())
}

fn number<T: FromStr<Err = ParseIntError>>(text: &impl ToString) -> CliResult<T> {
    text.to_string().parse().map_err(|error| CliError::new("demo", error))
}

fn balance(client: &Client, wallet: WalletId, token: TokenId) -> CliResult<u64> {
    let found = client.wallet(wallet)?.balances.into_iter().find(|it| it.token == token);
    number(&found.map(|it| it.balance).unwrap_or_default())
}

/// A customer of a bank.
#[derive(Clone, Copy)]
struct Customer {
    name: &'static str,
    account: &'static str,
    user: UserId,
    wallet: WalletId,
}

/// All that a customer holds. Reserved funds are not included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
struct Holdings {
    /// In the core bank.
    deposit: u64,
    /// In the financial zone.
    wallet: u64,
    zone_wallet: u64,
    /// In the business zone.
    mirror: u64,
    tickets: u64,
}

impl std::fmt::Display for Holdings {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [deposit, wallet, zone, mirror, tickets] =
            [self.deposit, self.wallet, self.zone_wallet, self.mirror, self.tickets].map(grouped);
        write!(
            out,
            "deposit {deposit:>9}  wallet {wallet:>6}  zone wallet {zone:>6}  mirror {mirror:>6}  tickets {tickets:>2}"
        )
    }
}

/// One step of the story, as `--json` reports it.
#[derive(Serialize)]
struct Step {
    step: &'static str,
    ok: bool,
    text: String,
    #[serde(flatten)]
    found: Findings,
}

/// What was read after a step.
#[derive(Serialize)]
#[serde(untagged)]
enum Findings {
    OneBank { alice: Holdings, shop: Holdings },
    TwoBanks { banks: [banks::Bank; 2] },
}

struct Demo<'a> {
    screen: &'a Screen,
    network: &'a ZoneNetwork,
    retail: &'a Zone,
    pair: ZonePair,
    financial: Client,
    business: Client,
    core: CoreClient,
    clerk: BankClient,
    auditor: BankClient,
    alice: Customer,
    shop: Customer,
    /// The customer of the second bank.
    bob: Customer,
    steps: Vec<Step>,
}

impl<'a> Demo<'a> {
    fn new(screen: &'a Screen, network: &'a ZoneNetwork) -> CliResult<Self> {
        let (Some(retail), Some(bank)) = (network.business.first(), network.bank) else {
            return Err(CliError::new("demo", "the network lacks a business zone or a bank"));
        };
        let auth = |name| -> CliResult<_> {
            let api_key = Some(ApiKey::read(&network.api_key_file(name))?);
            Ok(ClientAuth { api_key, ..ClientAuth::default() })
        };
        let (pair, link) = (network.pair(retail), format!("http://{}", bank.link));
        let names = network.home.book(pair.financial)?;
        let customer = |(name, account)| -> CliResult<_> {
            Ok(Customer { name, account, user: names.user(name)?, wallet: names.wallet(name)? })
        };
        let [alice, bob, shop] = ACCOUNTS;
        Ok(Self {
            screen,
            network,
            retail,
            pair,
            financial: network.financial.client()?,
            business: retail.client()?,
            core: CoreClient::new(&format!("http://{}", bank.core), &auth("core-bank")?)?,
            clerk: BankClient::new(&link, &auth("clerk")?)?,
            auditor: BankClient::new(&link, &auth("auditor")?)?,
            alice: customer(alice)?,
            shop: customer(shop)?,
            bob: customer(bob)?,
            steps: Vec::new(),
        })
    }

    fn holdings_of(&self, customer: Customer) -> CliResult<Holdings> {
        let mirror = self.pair.mirror_wallet(customer.user);
        Ok(Holdings {
            deposit: number(&self.core.balance(customer.account)?.balance)?,
            wallet: balance(&self.financial, customer.wallet, DEPOSIT_TOKEN)?,
            zone_wallet: balance(
                &self.financial,
                self.pair.zone_wallet(customer.user),
                DEPOSIT_TOKEN,
            )?,
            mirror: balance(&self.business, mirror, MIRROR_TOKEN)?,
            tickets: balance(&self.business, mirror, GOODS_TOKEN)?,
        })
    }

    /// Returns what Alice and the shop hold, once the business zone knows of every change.
    fn holdings(&self) -> CliResult<[Holdings; 2]> {
        self.network.wait_synced(self.retail)?;
        Ok([self.holdings_of(self.alice)?, self.holdings_of(self.shop)?])
    }

    /// Shows a step, with the holdings that it has changed.
    fn record(
        &mut self,
        step: &'static str,
        ok: bool,
        text: String,
        [alice, shop]: [Holdings; 2],
        notes: &[String],
    ) {
        let before = match self.steps.last().map(|step| &step.found) {
            Some(Findings::OneBank { alice, shop }) => [*alice, *shop],
            _ => Default::default(),
        };
        let all = [(self.alice.name, alice), (self.shop.name, shop)].into_iter().zip(before);
        let changed = all.filter(|((_, now), before)| now != before);
        let lines = changed.map(|((name, now), _)| format!("{name:<6} {now}"));
        self.screen.check(ok, &text, &notes.iter().cloned().chain(lines).collect::<Vec<_>>());
        self.steps.push(Step { step, ok, text, found: Findings::OneBank { alice, shop } });
    }

    fn in_financial(&self, signer: &str, operation: Operation) -> CliResult {
        self.network.submit(&self.network.financial, &[signer], vec![operation]).map(drop)
    }

    fn bind(&mut self) -> CliResult<[Holdings; 2]> {
        for Customer { name, wallet, .. } in [self.alice, self.shop] {
            self.in_financial(name, self.pair.bind(DEPOSIT_TOKEN, wallet))?;
        }
        self.network.wait_synced(self.retail)?;
        let to = self.pair.mirror_wallet(self.shop.user);
        let stock = Operation::Issue { token: GOODS_TOKEN, to, amount: amount(STOCK) };
        self.network.submit(self.retail, &["operator"], vec![stock])?;
        let now @ [_, shop] = self.holdings()?;
        let text = format!(
            "Alice and a shop bind their wallets to the retail zone, where the shop has {} tickets",
            shop.tickets
        );
        self.record("bind", shop.tickets == STOCK, text, now, &[]);
        Ok(now)
    }

    /// Has the bank link convert between a deposit and tokens, and returns whether it completed.
    fn convert(&self, customer: Customer, yen: u64, is_issue: bool) -> CliResult<bool> {
        let conversion =
            Conversion { account: customer.account.to_owned(), amount: Decimal::whole(yen) };
        let request = match is_issue {
            true => self.clerk.issue(customer.name, "demo-issue", &conversion)?,
            false => self.clerk.redeem(customer.name, "demo-redeem", &conversion)?,
        };
        Ok(self.clerk.request(&request.id, TIMEOUT)?.state == State::Completed)
    }

    fn issue(&mut self, [alice, shop]: [Holdings; 2]) -> CliResult<[Holdings; 2]> {
        let is_completed = self.convert(self.alice, ISSUED, true)?;
        let now @ [after, _] = self.holdings()?;
        let expected =
            Holdings { deposit: alice.deposit.saturating_sub(ISSUED), wallet: ISSUED, ..alice };
        let text =
            format!("The bank turns {} JPY of Alice's deposit into tokens", grouped(after.wallet));
        self.record("issue", is_completed && now == [expected, shop], text, now, &[]);
        Ok(now)
    }

    fn charge(&mut self, [alice, shop]: [Holdings; 2]) -> CliResult<[Holdings; 2]> {
        self.in_financial(
            self.alice.name,
            self.pair.charge(DEPOSIT_TOKEN, self.alice.user, amount(CHARGED)),
        )?;
        let now @ [after, _] = self.holdings()?;
        let expected =
            Holdings { wallet: ISSUED - CHARGED, zone_wallet: CHARGED, mirror: CHARGED, ..alice };
        let text = format!(
            "She charges {} JPY: it stays with the bank, and the retail zone mirrors it",
            grouped(after.zone_wallet)
        );
        self.record("charge", now == [expected, shop], text, now, &[]);
        Ok(now)
    }

    /// Orders tickets, and follows the order to its end in both zones.
    fn order(&self, reference: &str) -> CliResult<(OrderId, OrderProgress, Vec<String>)> {
        self.buy(self.alice, MIRROR_TOKEN, self.shop, SOLD, PRICE, reference)
    }

    /// Has `buyer` pay in a mirror token for tickets of `seller`.
    fn buy(
        &self,
        buyer: Customer,
        token: TokenId,
        seller: Customer,
        count: u64,
        price: u64,
        reference: &str,
    ) -> CliResult<(OrderId, OrderProgress, Vec<String>)> {
        let [from, to] = [seller, buyer].map(|it| self.pair.mirror_wallet(it.user));
        let tickets =
            Leg { token: GOODS_TOKEN, from, to, amount: amount(count), reference: String::new() };
        // Only the first bank has a fee.
        let fee = self.financial.token(DEPOSIT_TOKEN)?.policy.fee;
        let fee = fee.filter(|_| token == MIRROR_TOKEN).and_then(|it| it.for_amount(amount(price)));
        let order = OrderRequest::new(token, buyer.user, Payee::User(seller.user), amount(price));
        let order = order.max_fee(fee.unwrap_or_default()).reference(reference).goods([tickets]);
        let signers = [buyer.name, seller.name];
        // Operation 0 names the seller as a party.
        let id =
            OrderId::derive(self.network.submit(self.retail, &signers, vec![order.into()])?, 1, 0);
        let watch = OrderWatch::new(&self.business, id).wait(OrderStatus::Delivered, TIMEOUT);
        let mut progress = watch.map_err(|error| CliError::new("demo", error))?;
        progress.financial = self.financial.order(id, Some(self.pair.business_client()), true).ok();
        let views = [("financial", &progress.financial), ("retail", &progress.business)];
        let stages = views.into_iter().filter_map(|(zone, view)| {
            view.as_ref()
                .map(|it| format!(" → {} in {zone} block {}", it.order.status.name(), it.height))
        });
        let line = format!("order {} accepted{}", short(&id), String::from_iter(stages));
        Ok((id, progress, vec![line]))
    }

    fn purchase(&mut self, [alice, shop]: [Holdings; 2]) -> CliResult<(OrderId, [Holdings; 2])> {
        let (id, progress, notes) = self.order("two tickets")?;
        let now @ [buyer, seller] = self.holdings()?;
        let fee = progress.latest().and_then(|view| view.order.fee).unwrap_or_default();
        let left = (CHARGED - PRICE).saturating_sub(fee.0.try_into().unwrap_or(u64::MAX));
        let expected = [
            Holdings { zone_wallet: left, mirror: left, tickets: SOLD, ..alice },
            Holdings { zone_wallet: PRICE, mirror: PRICE, tickets: STOCK - SOLD, ..shop },
        ];
        let (tickets, price) = (buyer.tickets, grouped(seller.zone_wallet));
        let text = format!(
            "She buys {tickets} tickets for {price} JPY and the bank's fee of {fee}: delivery versus payment"
        );
        self.record(
            "purchase",
            progress.is_paid() == Some(true) && now == expected,
            text,
            now,
            &notes,
        );
        Ok((id, now))
    }

    fn order_freeze(&self, action: AdminAction, code: &str) -> CliResult<ActionId> {
        let reason = Reason { code: code.to_owned(), reference: "case 7".to_owned() };
        let request = Box::new(ActionRequest { action, reason, expires_ms: now_ms() + 3_600_000 });
        let operations = vec![Operation::Action { request, evidence: Vec::new() }];
        let id = self.network.submit(&self.network.financial, &[ISSUER], operations)?;
        Ok(ActionId::derive(id, 0, 0))
    }

    fn refusal(&mut self, before: [Holdings; 2]) -> CliResult<OrderId> {
        let (token, target) = (DEPOSIT_TOKEN, FreezeTarget::Wallet(self.alice.wallet));
        let freeze = self.order_freeze(
            AdminAction::Freeze { token, target, direction: Direction::Both, until_ms: None },
            "FRAUD",
        )?;
        let (id, progress, mut notes) = self.order("two more")?;
        self.order_freeze(AdminAction::Unfreeze { token, target, freeze }, "CLEARED")?;
        let now @ [alice, shop] = self.holdings()?;
        let result = progress.latest().and_then(|view| view.order.result);
        let text = format!(
            "The bank freezes her wallet, and her next order is returned in full: {}",
            result.map_or("unknown", ResultCode::code)
        );
        notes.push(format!(
            "she has {} JPY in the zone, and the shop {} tickets",
            grouped(alice.mirror),
            shop.tickets
        ));
        self.record(
            "refusal",
            result == Some(ResultCode::WalletUnavailable) && now == before,
            text,
            now,
            &notes,
        );
        Ok(id)
    }

    fn redeem(&mut self, [alice, shop]: [Holdings; 2]) -> CliResult<[Holdings; 2]> {
        self.in_financial(self.shop.name, self.pair.recall(DEPOSIT_TOKEN, self.shop.user, None))?;
        let is_completed = self.convert(self.shop, shop.zone_wallet, false)?;
        let now @ [_, after] = self.holdings()?;
        let expected =
            Holdings { deposit: shop.deposit + PRICE, zone_wallet: 0, mirror: 0, ..shop };
        let earned = grouped(after.deposit.saturating_sub(shop.deposit));
        let text = format!(
            "The shop recalls its {earned} JPY from the zone, and redeems it to its deposit"
        );
        self.record("redeem", is_completed && now == [alice, expected], text, now, &[]);
        Ok(now)
    }

    /// Returns the status of an order in a zone, as a proof shows it against the genesis file.
    fn proven_status(&self, zone: &Zone, id: OrderId) -> CliResult<OrderStatus> {
        let file =
            ProofFile::from_json(&zone.client()?.proof_of_order(id, None)?).map_err(untrusted)?;
        let statement =
            file.check_with_policy(&read_genesis(&zone.genesis_file())?, &TrustPolicy::default());
        let order = proven_order(&statement.map_err(untrusted)?).filter(|order| order.id == id);
        order.map(|order| order.status).ok_or_else(|| untrusted("the proof is not about the order"))
    }

    /// Runs `kanjo zone check`.
    fn check_zones(&self) -> CliResult<kanjo_relay::Report> {
        let zones = [&self.network.financial, self.retail];
        let [first, second] = zones.map(|zone| read_genesis(&zone.genesis_file()));
        let (financial, business) = ((&self.financial, &first?), (&self.business, &second?));
        let report = kanjo_relay::check(financial, business, &TrustPolicy::default());
        report.map_err(|error| CliError::new("demo", error))
    }

    fn prove(&mut self, orders: [OrderId; 2], now: [Holdings; 2]) -> CliResult {
        use OrderStatus::{Delivered, Refused, Returned, Settled};
        let (financial, retail) = (&self.network.financial, self.retail);
        let both = |id| -> CliResult<_> {
            Ok([self.proven_status(financial, id)?, self.proven_status(retail, id)?])
        };
        let [first, second] = orders.map(both);
        let proven = [first?, second?];
        let [first, second] = proven.map(|statuses| statuses.map(OrderStatus::name).join(" and "));
        let text = format!("The first order is {first}, the second {second}");
        self.record(
            "order_proofs",
            proven == [[Settled, Delivered], [Refused, Returned]],
            text,
            now,
            &[],
        );
        let report = self.check_zones()?;
        let sums = report.tokens.get(&DEPOSIT_TOKEN).copied().unwrap_or_default();
        let [held, mirrored] = [sums.zone_wallet, sums.mirror].map(|sum| grouped(sum.gain()));
        let text = format!(
            "The {} zone wallets hold {held} JPY, and their mirrors {mirrored} JPY",
            report.bindings
        );
        self.record("zone_check", report.ok && report.bindings == 2, text, now, &[]);
        Ok(())
    }

    fn reconcile(&mut self, now: [Holdings; 2]) -> CliResult {
        let report = self.auditor.reconciliation(None)?;
        let [supply, control] =
            [&report.supply, &report.control_account].map(|it| group_digits(it));
        let text = format!(
            "The supply is {supply} JPY, and the bank's control account holds {control} JPY"
        );
        self.record("reconciliation", report.balanced, text, now, &[]);
        Ok(())
    }

    fn tell(&mut self) -> CliResult {
        self.screen.heading("From a deposit to goods, and back");
        let bound = self.bind()?;
        let issued = self.issue(bound)?;
        let charged = self.charge(issued)?;
        let (paid, purchased) = self.purchase(charged)?;
        let refused = self.refusal(purchased)?;
        let redeemed = self.redeem(purchased)?;
        self.screen.heading("Proven from the two genesis files, without trusting a node");
        self.prove([paid, refused], redeemed)?;
        self.screen.heading("The bank's daily reconciliation");
        self.reconcile(redeemed)?;
        self.screen.heading("Between two banks");
        self.tell_of_two_banks()
    }
}

/// Runs `kanjo zone demo`.
pub fn run(ctx: &Context) -> CliResult {
    let directory = tempfile::tempdir().map_err(|error| {
        CliError::new("file", format!("cannot create a temporary directory: {error}"))
            .hint("set TMPDIR")
    })?;
    remove_on_interrupt(directory.path().to_owned());
    let plan = ZonePlan::new(directory.path(), &own_binaries()?);
    let mut network =
        ZoneNetwork::start(&ZonePlan { business_zones: 1, relayers: 1, sample: false, ..plan })?;
    let processes = network.process_names();
    if !ctx.json {
        say!();
        say!("  {}  {}", bold("kanjo zone demo"), dim("deposit money in two zones and two banks"));
        say!(
            "  {}",
            dim(&format!(
                "{} processes on this machine: {}",
                processes.len(),
                processes.join(", ")
            ))
        );
    }
    let screen = Screen::new(ctx.json);
    let mut demo = Demo::new(&screen, &network)?;
    let told = demo.tell();
    let (steps, pair) = (demo.steps, demo.pair);
    let failed: Vec<&str> = steps.iter().filter(|step| !step.ok).map(|step| step.step).collect();
    let wrong = (!failed.is_empty())
        .then(|| CliError::new("demo", format!("these checks failed: {}", failed.join(", "))));
    let error = told.err().or(wrong).or(network.stop().into_iter().next());
    if ctx.json {
        let chains = json!({ "financial": pair.financial, "retail": pair.business });
        let reported = error.as_ref().map(CliError::to_json).unwrap_or_default();
        print_json(
            &json!({ "ok": error.is_none(), "chains": chains, "steps": steps, "error": reported.get("error") }),
        );
        return error
            .map_or(Ok(()), |error| Err(CliError { code: ALREADY_REPORTED.to_owned(), ..error }));
    }
    say!();
    error.map_or(Ok(()), Err)?;
    let next = bold(&format!("{} zone dev", ctx.program()));
    say!("  {} Next, run your own zones: {next}", green("All checks passed."));
    say!();
    Ok(())
}
