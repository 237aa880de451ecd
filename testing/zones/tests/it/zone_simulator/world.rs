//! One run: random steps with the invariants checked after each, then relaying without faults.

use super::banks;
use super::checker::{Checked, Checker, Coverage, Violation, bindings, ensure};
use super::network::Message;
use crate::economy::{
    Business, Economy, Financial, HOLDERS, PLAIN, Side, YEN, mirror_of, open_books, state,
};
use kanjo_ledger::block::build_trees;
use kanjo_types::interbank::SettlementMode;
use kanjo_types::stored::{decode_block, encode_block};
use kanjo_types::zone::binding::{SyncStatus, mirror_wallet};
use kanjo_types::{Hash, Header, Operation};
use kanjo_zone_sim::fixtures::GOVERNOR;

/// The number of random steps of a run.
const STEPS: u32 = 350;
/// The rounds of faultless relaying after which nothing may be in flight.
const CALM_ROUNDS: u32 = 24;

/// A bug of the financial zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// Credits the fee's receiver more than the payer was debited.
    PayFeeTwice,
    /// Leaves a payment between banks out of their positions.
    ForgetObligation,
    /// Counts a debt between banks as settled, without a payment.
    ForgiveDebt,
    /// Leaves a binding in force that its owner has ended.
    IgnoreUnbinding,
    /// Does not remember that it has received a packet.
    ForgetReceipt,
    /// Takes a packet during the second of its timeout.
    LateReceive,
    /// Acknowledges a refused order as paid.
    HideRefusal,
    /// Leaves recalls out of a binding's totals.
    ForgetRecall,
    /// Lets a corrupt zone spend from an ordinary wallet.
    SpendFromHome,
}

pub struct World {
    pub zones: Economy,
    pub rng: fastrand::Rng,
    pub network: Vec<Message>,
    /// What the bank will do later, such as ending a suspension.
    pub undo: Vec<Operation>,
    pub bug: Option<Bug>,
    checker: Checker,
}

/// The result of a run in which all invariants held.
#[derive(Debug, PartialEq, Eq)]
pub struct Report {
    pub coverage: Coverage,
    /// The hashes of both last headers.
    pub heads: [Hash; 2],
}

/// Runs one seed. In one of four, a zone turns corrupt halfway.
pub fn simulate(seed: u64, bug: Option<Bug>) -> Result<Report, Violation> {
    let mut world = World::new(seed, bug);
    let liar = match (seed % 8, bug) {
        (6, _) | (_, Some(Bug::SpendFromHome)) => Some(Business),
        (7, _) => Some(Financial),
        _ => None,
    };
    for step in 0..STEPS {
        world.checker.corrupt = liar.filter(|_| step >= STEPS / 2);
        let stepped = match world.checker.corrupt {
            Some(liar) => world.step_with_liar(liar),
            None => world.step(),
        };
        stepped
            .and_then(|()| world.check())
            .map_err(|it| format!("{it} (seed {seed}, step {step})"))?;
    }
    let ended = if liar.is_some() { Ok(()) } else { world.converge() };
    let ended = ended.and_then(|()| world.check_logs());
    ended.map_err(|violation| format!("{violation} (seed {seed}, at the end)"))?;
    let heads = [Financial, Business].map(|side| world.zones[side].head().header.hash());
    Ok(Report { coverage: world.checker.coverage, heads })
}

impl World {
    /// Starts with a few slots, clocks that differ, and most wallets bound and charged. In one
    /// run of three, the banks settle with each payment.
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut zones = Economy::new(4, rng.u32(2..8));
        let mode = if seed % 3 == 2 { SettlementMode::Immediate } else { SettlementMode::Netting };
        banks::agree(&mut zones, mode);
        zones.ok(Financial, &[GOVERNOR], open_books(YEN));
        zones.fz.time_ms += rng.u64(..5_000);
        zones.bz.time_ms += rng.u64(..5_000);
        for name in &HOLDERS[..3] {
            let operations =
                [PLAIN, YEN].map(|it| [zones.bind(name, it), zones.charge(name, it, 500)]);
            let transaction = zones.sign(Financial, &[name], operations.concat());
            zones.fz.block(&[transaction]);
        }
        zones.sync();
        Self { zones, rng, network: Vec::new(), undo: Vec::new(), bug, checker: Checker::default() }
    }

    pub fn count(&mut self, situation: &str) {
        self.checker.coverage.count(situation);
    }

    pub fn has_liar(&self) -> bool {
        self.checker.corrupt.is_some()
    }

    fn check(&mut self) -> Checked {
        self.checker.check(&self.zones)
    }

    fn step(&mut self) -> Checked {
        self.zones.advance(self.rng.u64(..300));
        let side = if self.rng.bool() { Financial } else { Business };
        match self.rng.u8(..239) {
            0..=49 => return self.transport(),
            50..=69 => return self.overtake(side),
            70..=94 => {
                let mut packets = self.open_packets(side);
                packets.retain(|_| self.rng.u8(..4) > 0);
                self.survey(side, &packets);
            }
            95..=129 => self.place_order(),
            130..=151 => return self.act_as_holder(),
            152..=154 => self.swap_syncs(),
            155..=166 => self.act_as_bank(),
            167..=174 => self.relent(),
            175..=181 => return self.obstruct(),
            182..=185 => self.race_timeout(),
            186..=188 => self.change_membership(side),
            189 => self.report_conflict(side),
            190..=197 => self.revive(side),
            198 => self.zones.advance(70_000),
            199 => self.zones.advance(3_700_000),
            200..=209 => {
                self.order_across_banks();
                self.check()?;
                return self.overtake(Business);
            }
            210..=213 => {
                self.order_across_banks();
                self.check()?;
                self.race_timeout();
            }
            _ => self.act_between_banks(),
        }
        Ok(())
    }

    /// The corrupt side only lies, while the users of the other go on.
    fn step_with_liar(&mut self, liar: Side) -> Checked {
        self.zones.advance(self.rng.u64(..300));
        match (self.rng.u8(..8), liar) {
            (0, _) => self.revive(liar.peer()),
            (1 | 2, Financial) => self.place_order(),
            (1, Business) => return self.act_as_holder(),
            (3, Business) => self.act_between_banks(),
            (2, Business) => {
                let syncs = self.zones.due_syncs();
                syncs
                    .into_iter()
                    .for_each(|operation| self.deliver(Message { to: Financial, operation }));
            }
            _ => self.lie(liar),
        }
        Ok(())
    }

    /// Checks that each honest zone's blocks can be stored, and that they restore its state.
    fn check_logs(&self) -> Checked {
        for side in self.checker.honest_sides() {
            let chain = &self.zones[side];
            for block in &chain.blocks {
                let stored = decode_block(&encode_block(block), chain.id());
                let height = block.header.height;
                ensure!(stored.is_ok_and(|it| it == *block), "block {height} is stored wrongly");
            }
            let Header { height, state_root, .. } = chain.head().header;
            let restored = build_trees(&chain.fork(height).ledger).root();
            ensure!(restored == state_root, "the log does not restore the state");
        }
        Ok(())
    }

    /// Runs a second relayer, whose messages overtake those in the network and all arrive.
    fn overtake(&mut self, sender: Side) -> Checked {
        let slower = std::mem::take(&mut self.network);
        for _ in 0..2 {
            self.relay_without_faults(sender)?;
        }
        self.network = slower;
        Ok(())
    }

    fn relay_without_faults(&mut self, sender: Side) -> Checked {
        self.survey(sender, &self.open_packets(sender));
        for message in std::mem::take(&mut self.network) {
            self.deliver(message);
            self.check()?;
        }
        Ok(())
    }

    fn is_calm(&self) -> bool {
        [Financial, Business].into_iter().all(|side| self.open_packets(side).is_empty())
            && bindings(&self.zones).all(|binding| binding.status == SyncStatus::Synced)
    }

    /// Relays without faults until nothing is in flight. Each mirror must then equal its original.
    fn converge(&mut self) -> Checked {
        for round in 0.. {
            ensure!(round < CALM_ROUNDS, "packets are still in flight");
            for side in [Financial, Business] {
                self.revive(side);
                self.relay_without_faults(side)?;
            }
            if self.is_calm() {
                break;
            }
            self.zones.advance(5_000);
        }
        for binding in bindings(&self.zones) {
            let wallet = mirror_wallet(self.zones.fz.id(), self.zones.bz.id(), binding.owner);
            let (mirrored, _) = state(&self.zones.bz, wallet, mirror_of(binding.token));
            let (held, _) = state(&self.zones.fz, binding.wallet, binding.token);
            ensure!(mirrored == held, "4: a mirror holds {mirrored} and its zone wallet {held}");
        }
        Ok(())
    }
}
