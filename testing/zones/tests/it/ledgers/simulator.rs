//! Deterministic simulation of three ledgers. Customers pay at random while evidence is lost,
//! repeated and delayed, ledgers stop, payees are frozen, and in some runs a ledger is restored.
//!
//! The invariants are checked against the journals, not the channels:
//! 1. No payment is credited or returned twice, and none is both.
//! 2. Once everything is relayed, each is one of the two, unless its pair has stopped.
//! 3. No credit lacks its debit, unless its pair has stopped.
//! 4. A frozen payee is not credited.
//! 5. Only a restore stops a pair, and a ledger that is down delays only its own payments.
//! 6. Without a restore, balances and the money in transit add up to the supply.

use super::{At, CUSTOMERS, Ledgers, OFFICER};
use crate::economy::{rows, unfreeze};
use kanjo_proof::evidence::PacketEvidence;
use kanjo_types::crossing::{ChannelRecord, Halt, Stream};
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::money::{Direction, FreezeTarget};
use kanjo_types::record::auxiliary::FreezeRecord;
use kanjo_types::zone::client::ClientStatus;
use kanjo_types::{PaymentId, Record, Table};
use std::collections::{BTreeMap, BTreeSet};

const LEDGERS: usize = 3;
const STEPS: usize = 150;

/// A planted bug. Each overwrites a row as the faulty code would have written it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    /// The receiver does not record what it has applied.
    ForgetCursor,
    /// The receiver passes over evidence that was lost.
    SkipLost,
    /// An arrival does not look at the payee's freezes.
    IgnoreFreeze,
    /// A ledger stops all its channels while one peer is down.
    WaitForAll,
    /// A restored ledger and its peers go on from the counts that the other side has.
    IgnoreRestore,
}

/// What the journals say of a payment between ledgers.
#[derive(Debug, Default)]
struct Fate {
    pair: (usize, usize),
    debits: usize,
    endings: usize,
}

struct World {
    ledgers: Ledgers,
    rng: fastrand::Rng,
    bug: Option<Bug>,
    /// Evidence on its way, with its sender and receiver.
    network: Vec<(usize, usize, PacketEvidence)>,
    down: Option<usize>,
    frozen: BTreeSet<At>,
    /// The height of each ledger before the run.
    starts: Vec<u64>,
    restored: Option<usize>,
    seen: BTreeSet<&'static str>,
}

type Verdict = Result<(), String>;

impl World {
    fn running(&mut self) -> usize {
        self.rng
            .choice((0..LEDGERS).filter(|it| Some(*it) != self.down).collect::<Vec<_>>())
            .unwrap()
    }

    fn customer(&mut self, ledger: usize) -> At {
        (ledger, self.rng.choice(CUSTOMERS).unwrap())
    }

    fn pay(&mut self) {
        let (from, distance) = (self.running(), self.rng.usize(1..LEDGERS));
        let (payer, payee) = (self.customer(from), self.customer((from + distance) % LEDGERS));
        let payment = self.ledgers.payment(payer, payee, self.rng.u128(1..300));
        if self.ledgers.run(payer, payment).result.is_ok() && self.down == Some(payee.0) {
            self.seen.insert("paid to a ledger that is down");
        }
    }

    fn fetch(&mut self) {
        let (from, count) = (self.running(), self.rng.u64(1..8));
        let to = (from + self.rng.usize(1..LEDGERS)) % LEDGERS;
        let Ledgers { chains, currency, .. } = &self.ledgers;
        self.network.push((from, to, chains[from].channel_evidence(&chains[to], *currency, count)));
    }

    fn deliver(&mut self) -> Verdict {
        let Some(index) = self.rng.choice(0..self.network.len()) else { return Ok(()) };
        let (from, to, evidence) = self.network[index].clone();
        let fault = self.rng.choice(["lost", "repeated", "delivered", "delivered"]).unwrap();
        self.seen.extend([fault].into_iter().chain((index > 0).then_some("overtaken")));
        if fault != "repeated" {
            self.network.remove(index);
        }
        let before = self.ledgers.channel(to, from).clone();
        if fault == "lost" || self.down == Some(to) {
            if self.bug == Some(Bug::SkipLost) {
                self.set_cursor(from, to, self.ledgers.channel(from, to).sent);
            }
            return Ok(());
        }
        let [sender, receiver] = self.ledgers.chains.get_disjoint_mut([from, to]).unwrap();
        let postings = receiver.deliver(sender, &evidence).map(|it| it.postings().unwrap());
        if self.bug == Some(Bug::ForgetCursor) {
            self.set_cursor(from, to, before.received);
        }
        for posting in postings.iter().flatten() {
            let is_payee = |at: &At| posting.to.wallet() == Some(self.ledgers.wallet(*at));
            if posting.arrival().is_some() && self.frozen.iter().any(is_payee) {
                return Err("4: a frozen payee was credited".to_owned());
            }
            self.seen.extend((posting.kind == PostingKind::Return).then_some("returned"));
        }
        Ok(())
    }

    /// Sets what `to` has applied of the messages of `from`.
    fn set_cursor(&mut self, from: usize, to: usize, Stream { messages, hash, .. }: Stream) {
        let channel = self.ledgers.channel(to, from).clone();
        let received = Stream { messages, hash, ..channel.received };
        self.ledgers.chains[to].overwrite([ChannelRecord { received, ..channel }.into()]);
        self.ledgers.chains[to].block(&[]);
    }

    fn toggle_freeze(&mut self) {
        let ledger = self.running();
        let at = self.customer(ledger);
        if self.frozen.remove(&at) {
            let target = FreezeTarget::Wallet(self.ledgers.wallet(at));
            let lift = unfreeze(&self.ledgers.chains[ledger], self.ledgers.tokens[ledger], target);
            self.ledgers.run((ledger, OFFICER), vec![lift]);
            return;
        }
        self.ledgers.freeze(at, Direction::Incoming);
        self.frozen.insert(at);
        if self.bug == Some(Bug::IgnoreFreeze) {
            let chain = &mut self.ledgers.chains[ledger];
            let emptied = rows(chain, Table::Freezes).filter_map(|record| match record {
                Record::Freeze(it) => Some(FreezeRecord { freezes: Vec::new(), ..**it }.into()),
                _ => None,
            });
            chain.overwrite(emptied.collect::<Vec<Record>>());
            chain.block(&[]);
        }
    }

    /// Stops a ledger, and checks that the others finish their payments meanwhile. Or starts it.
    fn toggle_outage(&mut self) -> Verdict {
        if self.down.take().is_some() {
            return Ok(());
        }
        let down = *self.down.insert(self.rng.usize(..LEDGERS));
        let (one, other) = ((down + 1) % LEDGERS, (down + 2) % LEDGERS);
        if self.bug == Some(Bug::WaitForAll) {
            let halted = ChannelRecord {
                halt: Some(Halt::PeerLostBlocks),
                ..self.ledgers.channel(one, other).clone()
            };
            self.ledgers.chains[one].overwrite([halted.into()]);
            self.ledgers.chains[one].block(&[]);
        }
        if self.restored.is_some() {
            return Ok(());
        }
        for (from, to) in [(one, other), (other, one)].repeat(2) {
            self.ledgers.carry(from, to);
        }
        let open = self.fates().into_values().find(|it| it.pair == (other, one) && it.endings == 0);
        match self.has_stopped(one, other) || open.is_some() {
            true => Err(format!("5: {one} and {other} wait while {down} is down")),
            false => Ok(()),
        }
    }

    fn restore(&mut self) {
        let ledger = self.running();
        let height = self.ledgers.height(ledger).saturating_sub(self.rng.u64(..8));
        self.ledgers.restore(ledger, height.max(self.starts[ledger]));
        self.restored = Some(ledger);
        // The freezes may be among what it has lost.
        self.frozen.retain(|at| at.0 != ledger);
        if self.bug == Some(Bug::IgnoreRestore) {
            self.network.clear();
            for (from, to) in self.ledgers.pairs().into_iter().filter(|it| it.0 == ledger) {
                if self.ledgers.channel(to, from).received.messages
                    > self.ledgers.channel(from, to).sent.messages
                {
                    self.set_cursor(from, to, self.ledgers.channel(from, to).sent);
                }
            }
            (0..20).for_each(|_| _ = self.ledgers.chains[ledger].block(&[]));
        }
    }

    /// Returns whether either of two ledgers has halted their channel, or frozen its client.
    fn has_stopped(&self, one: usize, other: usize) -> bool {
        let chains = &self.ledgers.chains;
        [(one, other), (other, one)].into_iter().any(|(own, peer)| {
            let status = chains[own].client(&chains[peer]).status(chains[own].time_ms);
            self.ledgers.channel(own, peer).halt.is_some() || status != ClientStatus::Active
        })
    }

    fn fates(&self) -> BTreeMap<PaymentId, Fate> {
        let (chains, mut fates) = (&self.ledgers.chains, BTreeMap::<_, Fate>::new());
        for (own, chain) in chains.iter().enumerate() {
            for entry in chain.blocks.iter().flat_map(|block| &block.entries) {
                for (number, posting) in (0..).zip(entry.postings().unwrap()) {
                    let Some(client) = posting.other_ledger() else { continue };
                    let peer = chains.iter().position(|it| chain.client_id(it) == client).unwrap();
                    let debit = PaymentId { transaction: entry.record.id, posting: number };
                    let (id, pair) = match posting.item {
                        Some(Item::Arrival(arrival)) => (arrival.origin, (peer, own)),
                        Some(Item::Payment(returned)) => (returned, (own, peer)),
                        _ => (debit, (own, peer)),
                    };
                    let fate = fates.entry(id).or_default();
                    fate.pair = pair;
                    *(if id == debit { &mut fate.debits } else { &mut fate.endings }) += 1;
                }
            }
        }
        fates
    }

    fn check(&self, is_relayed: bool) -> Verdict {
        for (id, Fate { pair: (from, to), debits, endings }) in self.fates() {
            let is_due = is_relayed && !self.has_stopped(from, to);
            match (debits, endings) {
                (_, 2..) => return Err(format!("1: {id} has ended {endings} times")),
                (_, 0) if is_due => return Err(format!("2: {id} has not ended")),
                (0, _) if is_due => return Err(format!("3: {id} has no debit")),
                _ => {}
            }
        }
        for (from, to) in self.ledgers.pairs() {
            if self.has_stopped(from, to) && self.restored.is_none_or(|it| it != from && it != to) {
                return Err(format!("5: {from} and {to} have stopped"));
            }
        }
        match self.restored {
            None => self.ledgers.in_transit().map(drop).map_err(|error| format!("6: {error}")),
            Some(_) => Ok(()),
        }
    }

    /// Relays without faults, also between ledgers that take no more evidence of each other.
    fn drain(&mut self) {
        for (from, to) in self.ledgers.pairs().repeat(4) {
            let [sender, receiver] = self.ledgers.chains.get_disjoint_mut([from, to]).unwrap();
            receiver
                .deliver(sender, &sender.channel_evidence(receiver, self.ledgers.currency, 999));
        }
    }
}

/// Returns the situations that have occurred, or the violation. Odd seeds restore a ledger.
fn simulate(seed: u64, bug: Option<Bug>) -> Result<BTreeSet<&'static str>, String> {
    let (ledgers, rng) = (Ledgers::new(), fastrand::Rng::with_seed(seed));
    let starts = (0..LEDGERS).map(|at| ledgers.height(at)).collect();
    let (network, down, frozen, restored, seen) = Default::default();
    let mut world = World { ledgers, rng, bug, network, down, frozen, starts, restored, seen };
    for step in 0..STEPS {
        match world.rng.u8(..40) {
            _ if seed % 2 == 1 && step == STEPS / 2 => world.restore(),
            0..10 => world.pay(),
            10..20 => world.fetch(),
            20..35 => world.deliver()?,
            35..37 => world.toggle_freeze(),
            37 => world.toggle_outage()?,
            _ => world.ledgers.advance(world.rng.u64(..2_000)),
        }
        if step % 10 == 0 {
            world.check(false)?;
        }
    }
    world.drain();
    world.check(true)?;
    if world.restored.is_some() {
        let has_stopped =
            world.ledgers.pairs().into_iter().any(|(one, other)| world.has_stopped(one, other));
        world.seen.insert(if has_stopped {
            "halted after a restore"
        } else {
            "went on after a restore"
        });
    }
    Ok(world.seen)
}

fn run_seeds(seeds: std::ops::Range<u64>) {
    let run = |seed| simulate(seed, None).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    let seen: BTreeSet<_> = seeds.flat_map(run).collect();
    let all = [
        "delivered",
        "halted after a restore",
        "lost",
        "overtaken",
        "paid to a ledger that is down",
        "repeated",
        "returned",
        "went on after a restore",
    ];
    assert_eq!(seen, BTreeSet::from(all));
}

#[test]
fn each_payment_arrives_once_or_returns_for_some_seeds() {
    run_seeds(0..16);
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn each_payment_arrives_once_or_returns_for_thousands_of_seeds() {
    run_seeds(0..2_000);
}

#[test]
fn each_invariant_catches_a_planted_bug() {
    for (bug, wanted) in [
        (Bug::ForgetCursor, "1: "),
        (Bug::SkipLost, "2: "),
        (Bug::IgnoreRestore, "3: "),
        (Bug::IgnoreFreeze, "4: "),
        (Bug::WaitForAll, "5: "),
    ] {
        let violations = (0..40).filter_map(|seed| simulate(seed, Some(bug)).err());
        let mut violations = violations.inspect(|violation| println!("{bug:?}: {violation}"));
        assert!(violations.any(|it| it.starts_with(wanted)), "{bug:?} was not caught");
    }
}
