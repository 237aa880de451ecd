//! The mixed workload: money rules, administrative actions, a user table, and a business zone of
//! which the simulated cluster is the financial zone.
//!
//! ```text
//!  final blocks ─▶ a copy of the ledger ─▶ generators ─▶ transactions ─▶ gateways ─▶ cluster
//!        └───────▶ proofs ─▶ the business zone, in memory ─▶ proofs ─────────┘
//! ```
//! The generators choose among the objects that exist in the final state, such as open holds. Many
//! of their transactions fail, as they should; all members must agree on which.

use crate::clients::Clients;
use crate::context::SimContext;
use crate::economy::{self, Business, Economy, Financial, HOLDERS, MAKER, PLAIN};
use crate::random::{Run, TOKENS, USERS, tables, transaction_plans};
use crate::rng::SimRng;
use crate::time::{clock_ms, sleep, spawn};
use futures_util::future::join_all;
use kanjo_types::money::Role;
use kanjo_types::record::RowKey;
use kanjo_types::stored::Block;
use kanjo_types::zone::order::Payee;
use kanjo_types::{Access, Operation, Policy, SignedTransaction, Table, TokenId, codec};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, genesis, key};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Number of random transactions that are planned together and sent concurrently.
const BATCH: usize = 4;
/// Number of batches from one relay between the zones to the next.
const BATCHES_PER_RELAY: u64 = 10;
/// Short enough for holds to expire and for scheduled payments to queue within a run.
const DELAY_UNIT_MS: u64 = 40;
/// The tables that a relayer proves.
const PACKETS: [Table; 2] = [Table::ZonePackets, Table::ZoneReceipts];

struct Workload {
    sim: Arc<SimContext>,
    rng: SimRng,
    plans: TestRunner,
    money: Run,
    /// The token that most operations use.
    focus: u8,
    zones: Economy,
}

/// Runs the workload until the clients stop.
pub(crate) fn start(sim: &Arc<SimContext>, clients: &Arc<Clients>) {
    let (mut workload, clients) = (Workload::new(sim), clients.clone());
    spawn(async move {
        let (rng, mut round) = (workload.rng.fork(), 0);
        while !clients.is_stopped() {
            let batch = workload.next_batch(round);
            let mut sends = Vec::new();
            for transaction in batch {
                let (clients, rng) = (clients.clone(), rng.fork());
                sends.push(async move { clients.send(&transaction, &rng).await });
            }
            join_all(sends).await;
            sleep(rng.micros(10_000, 60_000)).await;
            round += 1;
        }
    });
}

impl Workload {
    fn new(sim: &Arc<SimContext>) -> Self {
        let rng = sim.rng.fork();
        let seed = [(); 32].map(|()| rng.below_as::<u8>(256));
        let source = TestRng::from_seed(RngAlgorithm::ChaCha, &seed);
        let fz = Chain::new(sim.genesis.clone());
        let mut bz = Chain::new(genesis("retail", 1, "GOODS", &[(MAKER, economy::FUNDS)]));
        // The tokens are created in the order that `economy::mirror_of` expects.
        economy::create_token(&mut bz, "TICKET", Policy::default(), &[MAKER]);
        bz.register(&fz, None);
        let mut zones = Economy { fz, bz };
        for (token, symbol) in [(economy::YEN, "YEN"), (PLAIN, "PLAIN")] {
            zones.ok(Business, &[GOVERNOR], zones.mirror_token(token, symbol, 0, 100));
        }
        let mut money = Run::new(sim.genesis.clone());
        money.delay_unit_ms = DELAY_UNIT_MS;
        Self {
            sim: sim.clone(),
            plans: TestRunner::new_with_rng(Config::default(), source),
            money,
            focus: 1 + rng.below_as::<u8>(TOKENS.into()),
            zones,
            rng,
        }
    }

    fn draw<S: Strategy>(&mut self, strategy: &S) -> Option<S::Value> {
        strategy.new_tree(&mut self.plans).ok().map(|tree| tree.current())
    }

    fn next_batch(&mut self, round: u64) -> Vec<SignedTransaction> {
        let (chain, now_ms) = (&mut self.money.chain, clock_ms(0));
        for block in self.sim.checker.blocks_from(chain.blocks.len()) {
            chain.ledger.state_mut().redo(&block);
            chain.ledger.state_mut().take_leaves();
            chain.blocks.push(block);
        }
        if chain.ledger.tokens().get(&TokenId(TOKENS.into())).is_none() {
            return vec![self.money.setup(now_ms)];
        }
        let mut batch = Vec::new();
        if round.is_multiple_of(BATCHES_PER_RELAY) || round < BATCHES_PER_RELAY / 2 {
            batch = self.relay(now_ms);
        }
        for _ in 0..BATCH {
            let planned = self.draw(&transaction_plans());
            batch.extend(planned.and_then(|it| self.money.transaction(&it, self.focus, now_ms)));
        }
        let operation = match self.rng.below(16) {
            0 => {
                let access = Access::Single(key("newcomer").public());
                Some(Operation::CreateUser { access, number: round })
            }
            1..6 => self.write_table(),
            _ => None,
        };
        let operator = [self.money.user(0)];
        batch.extend(operation.map(|it| self.money.signed(&operator, vec![it], now_ms)));
        batch
    }

    fn write_table(&mut self) -> Option<Operation> {
        let changes = self.draw(&proptest::collection::vec(tables::change(), 1..3))?;
        let ledger = &self.money.chain.ledger;
        Some(match ledger.auxiliary(Table::Relations).get(&RowKey::relation(tables::TABLE)) {
            None => tables::create("t", tables::definition()),
            Some(_) => tables::write(ledger, tables::planned(ledger, &changes)),
        })
    }

    /// Relays the cluster's packets to the business zone, where a holder orders, and returns what
    /// the cluster's users and the relayer do next.
    fn relay(&mut self, now_ms: u64) -> Vec<SignedTransaction> {
        let zones = &mut self.zones;
        zones.fz.follow(self.money.chain.blocks.iter().skip(zones.fz.blocks.len()));
        (zones.fz.time_ms, zones.bz.time_ms) = (now_ms, now_ms);
        let client = zones.client(Financial);
        if zones.fz.record(Table::ZoneClients, RowKey::item(client.0)).is_none() {
            let (name, peer, trust) = ("retail".to_owned(), zones.bz.id(), zones.bz.trust().into());
            let register = Operation::RegisterZone { name, peer, trust, slots: None };
            return vec![zones.sign(Financial, &[GOVERNOR], vec![register])];
        }
        let name = self.rng.pick(&[HOLDERS[0], HOLDERS[1]]).unwrap_or(HOLDERS[0]);
        if zones.binding(zones.fz.user(name), PLAIN).is_none() {
            let issuers = self.money.holders(PLAIN, Role::Issuer);
            let allow = self.money.signed(&issuers, vec![zones.allow(PLAIN, true)], now_ms);
            let bind = vec![zones.bind(name, PLAIN), zones.charge(name, PLAIN, 500)];
            return vec![allow, zones.sign(Financial, &[name], bind)];
        }
        // The business zone may refuse either, such as a header that is too old after a stall.
        let _ = zones.bz.submit(&zones.fz, &zones.fz.evidence_for(&zones.bz, &PACKETS));
        let amount = u128::from(self.rng.between(1, 200));
        let payee = Payee::Wallet(self.money.wallet(self.rng.below_as(USERS.into()), 0));
        let order = zones.order((name, payee), PLAIN, (amount, 0), Vec::new());
        let _ = zones.run(Business, &[name], order);
        let evidence = codec::to_bytes(&zones.bz.evidence_for(&zones.fz, &PACKETS));
        let mut relayed = vec![Operation::RelayPackets { client, evidence }];
        relayed.extend(zones.due_syncs());
        let own = match self.rng.below(3) {
            0 => zones.recall(name, PLAIN, Some(amount)),
            _ => zones.charge(name, PLAIN, amount),
        };
        let mut batch = vec![zones.sign(Financial, &[name], vec![own])];
        batch.extend(relayed.into_iter().map(|it| zones.sign(Financial, &[RELAYER], vec![it])));
        batch
    }
}

/// Returns the name of an enum's variant.
fn variant(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}

/// Counts the operations of successful transactions by kind, and the orders that the business zone
/// has had paid.
pub(crate) fn count_successes(blocks: &[Block]) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for entry in blocks.iter().flat_map(|block| &block.entries).filter(|it| it.result.is_ok()) {
        let Ok(signed) = codec::from_bytes::<SignedTransaction>(&entry.raw) else { continue };
        for operation in &signed.body.operations {
            let kind = match operation {
                Operation::Action { request, .. } => format!("Action/{}", variant(&request.action)),
                Operation::Zone { operation } => format!("Zone/{}", variant(operation)),
                Operation::RelayPackets { .. } if !entry.stored_postings.is_empty() => {
                    "RelayPackets/Order".to_owned()
                }
                other => variant(other),
            };
            *counts.entry(kind).or_default() += 1;
        }
    }
    counts
}
