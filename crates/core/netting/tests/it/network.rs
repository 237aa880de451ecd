//! Network partitions, crashes and restarts during a round: settlement stays atomic under any
//! timing.

use crate::harness::{Harness, TIMES};
use kanjo_netting::round::{Fault, Message, MessageError, Phase, Round};
use kanjo_netting::settlement::{Accounts, Settlement};
use kanjo_netting::{Obligation, Party};
use proptest::prelude::*;

const BANKS: u16 = 4;
const STEP_MS: u64 = 100;
/// Number of simulation steps after which the round can no longer settle.
const STEPS: u64 = 120;

/// An entry on the bulletin board.
enum BoardEntry {
    Message(Party, Message),
    Settled(Settlement),
}

/// An outage of one bank.
#[derive(Debug, Clone, Copy)]
struct Outage {
    bank: u16,
    /// The first step in which the bank neither reads nor posts.
    from: u64,
    /// Duration in steps.
    steps: u64,
    /// Whether the bank loses its in-memory state.
    crashes: bool,
}

impl Outage {
    fn affects(&self, bank: u16, step: u64) -> bool {
        self.bank == bank && (self.from..self.from + self.steps).contains(&step)
    }
}

/// One bank's progress in reading the board.
struct Reader {
    round: Round,
    read: usize,
}

struct Network {
    world: Harness,
    opened: Round,
    board: Vec<(u64, BoardEntry)>,
    readers: Vec<Reader>,
}

impl Network {
    fn new(mut world: Harness) -> Self {
        let opened = world.open();
        let reader = |_| Reader { round: opened.clone(), read: 0 };
        let readers = (0..BANKS).map(reader).collect();
        Self { world, opened, board: Vec::new(), readers }
    }

    /// Makes a bank read new board entries and apply the settlements that concern it.
    fn read(&mut self, bank: usize, now_ms: u64) {
        let reader = &mut self.readers[bank];
        for (time_ms, entry) in &self.board[reader.read..] {
            match entry {
                BoardEntry::Message(author, message) => {
                    let taken = reader.round.apply(*author, message.clone(), *time_ms);
                    assert!(!matches!(taken, Err(MessageError::Excluded(..))), "{taken:?}");
                }
                BoardEntry::Settled(settlement) => {
                    // After a restart the entry is read again, so apply it only if the stored
                    // balance predates it.
                    let own = &mut self.world.banks[bank];
                    let before = settlement.parties.iter().find(|one| one.party == own.me());
                    if before.is_some_and(|one| one.before == own.commitment()) {
                        own.settle(settlement).expect("the bank has signed this settlement");
                    }
                }
            }
        }
        reader.read = self.board.len();
        reader.round.tick(now_ms);
    }

    fn is_settled(&self) -> bool {
        self.board.iter().any(|(_, entry)| matches!(entry, BoardEntry::Settled(_)))
    }

    fn action(&mut self, bank: usize, now_ms: u64, random: u64) {
        let round = &self.readers[bank].round;
        if self.is_settled() {
            return;
        }
        if let Some(settlement) = round.settlement() {
            // The ledger applies a settlement atomically.
            if let Ok(books) = self.world.books.settle(round.number(), &settlement) {
                self.world.books = std::sync::Arc::new(books);
                self.board.push((now_ms, BoardEntry::Settled(settlement)));
            }
            return;
        }
        let mut seed = [9; 32];
        seed[..8].copy_from_slice(&random.to_le_bytes());
        let answer = self.world.banks[bank].answer(round, &seed).expect("the local state matches");
        if let Some(message) = answer {
            let author = self.world.banks[bank].me();
            self.board.push((now_ms, BoardEntry::Message(author, message)));
        }
    }

    fn run(&mut self, outages: &[Outage]) {
        for step in 0..STEPS {
            let now_ms = step * STEP_MS;
            for bank in 0..BANKS {
                let index = usize::from(bank);
                let cut = |outage: &&Outage| outage.affects(bank, step);
                match outages.iter().find(cut) {
                    Some(outage) if outage.crashes => {
                        self.readers[index] = Reader { round: self.opened.clone(), read: 0 };
                    }
                    Some(_) => {}
                    None => {
                        self.read(index, now_ms);
                        self.action(index, now_ms, step * 10 + u64::from(bank));
                    }
                }
            }
        }
        // Finally, all banks recover and catch up with the board.
        (0..usize::from(BANKS)).for_each(|bank| self.read(bank, STEPS * STEP_MS));
    }

    fn check(&self, outages: &[Outage], money: i128) {
        let Harness { banks, books, .. } = &self.world;
        assert_eq!(self.world.money(), money, "money is conserved");
        for bank in banks {
            assert!(bank.balance() >= 0);
            assert_eq!(
                books.balance(bank.me()),
                Some(bank.commitment()),
                "the balance matches the ledger"
            );
            for (pair, _) in bank.unsettled_amounts() {
                let settled =
                    bank.chain(pair).map(kanjo_netting::bilateral::ObligationChain::settled);
                assert_eq!(
                    Some(books.settled(pair).count),
                    settled,
                    "the settled count matches the ledger"
                );
            }
        }
        for reader in &self.readers {
            assert_eq!(
                reader.round.excluded(),
                self.readers[0].round.excluded(),
                "all banks exclude the same parties"
            );
            for (party, fault) in reader.round.excluded() {
                let was_offline = outages.iter().any(|outage| outage.bank == party.0);
                assert!(*fault == Fault::Silent && was_offline, "{party} {fault}: {outages:?}");
            }
        }
    }
}

fn world(funds: &[u64], owed: &[(u16, u16, u64)]) -> Harness {
    let mut world = Harness::new(funds);
    for (payer, payee, amount) in owed.iter().filter(|(payer, payee, _)| payer != payee) {
        world.owe(&Obligation::new(Party(*payer), Party(*payee), *amount));
    }
    world
}

/// One bank goes offline, briefly or permanently, starting at each step of the round.
#[test]
fn settlement_is_atomic_whenever_a_bank_goes_offline() {
    let owed = [(0, 1, 40), (1, 2, 30), (2, 3, 60), (3, 0, 10), (2, 0, 5)];
    let length = (TIMES.gathering_ms + TIMES.proving_ms) / STEP_MS + 2;
    for from in 0..length {
        for (steps, crashes) in [(1, true), (1, false), (12, true), (STEPS, false)] {
            // The dev profile takes the two banks in turn.
            let is_tried = |bank: &_| {
                if cfg!(debug_assertions) { (*bank == 0) == (from % 2 == 0) } else { true }
            };
            for bank in [0, 2].into_iter().filter(is_tried) {
                let outages = [Outage { bank, from, steps, crashes }];
                let mut network = Network::new(world(&[50, 50, 50, 50], &owed));
                network.run(&outages);
                network.check(&outages, 200);
                assert!(network.is_settled(), "{outages:?}: the others can settle");
                assert!(network.readers.iter().all(|one| one.round.phase() != Phase::Gathering));
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn partitions_and_crashes_never_split_a_settlement(
        funds in proptest::collection::vec(0u64..80, usize::from(BANKS)),
        owed in proptest::collection::vec((0..BANKS, 0..BANKS, 1u64..60), 1..16),
        given in proptest::collection::vec((0..BANKS, 0u64..40, 1u64..30, any::<bool>()), 0..5),
    ) {
        let outage = |(bank, from, steps, crashes)| Outage { bank, from, steps, crashes };
        let outages: Vec<Outage> = given.into_iter().map(outage).collect();
        let money = funds.iter().copied().map(i128::from).sum();
        let mut network = Network::new(world(&funds, &owed));
        network.run(&outages);
        network.check(&outages, money);
    }
}
