//! Test harness: banks that exchange obligations and share one bulletin board.

use kanjo_netting::commitment::PairSecret;
use kanjo_netting::roster::Member;
use kanjo_netting::round::{Message, MessageError, Phase, Round, Timeouts};
use kanjo_netting::settlement::{Books, Settlement};
use kanjo_netting::terminal::Terminal;
use kanjo_netting::{Obligation, Party, Roster};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Hash, UserId};
use std::sync::Arc;
use zeroize::Zeroizing;

pub const TIMES: Timeouts = Timeouts { gathering_ms: 1_000, proving_ms: 1_000 };

fn key(party: u16) -> SecretKey {
    let mut seed = [1; 32];
    seed[..2].copy_from_slice(&party.to_le_bytes());
    SecretKey::from_seed(KeyKind::Ed25519, seed).expect("any seed is a key")
}

fn agreement(party: u16) -> Zeroizing<[u8; 32]> {
    let mut seed = [2; 32];
    seed[..2].copy_from_slice(&party.to_le_bytes());
    Zeroizing::new(seed)
}

/// All banks and the public state.
pub struct Harness {
    pub banks: Vec<Terminal>,
    pub books: Arc<Books>,
    /// Number of rounds opened so far.
    pub rounds: u64,
    pub now_ms: u64,
    /// Every message posted so far.
    pub posted: Vec<(Party, Message)>,
}

impl Harness {
    /// Creates one bank for each entry of `funds`, with that amount in its netting account.
    pub fn new(funds: &[u64]) -> Self {
        let parties = || (0..).take(funds.len());
        let member = |party| Member {
            user: UserId::default(),
            key: key(party).public(),
            agreement_key: PairSecret::public(&agreement(party)),
        };
        let roster = Arc::new(Roster::new(&Hash([5; 32]), parties().map(member).collect()));
        let mut books = Books::new(roster.clone());
        let bank = |party| {
            let terminal =
                Terminal::new(Party(party), roster.clone(), key(party), agreement(party));
            terminal.expect("the keys are in the roster")
        };
        let mut banks: Vec<Terminal> = parties().map(bank).collect();
        for (bank, amount) in banks.iter_mut().zip(funds) {
            books.pay_in(bank.me(), *amount);
            bank.paid_in(*amount);
        }
        Self { banks, books: Arc::new(books), rounds: 0, now_ms: 0, posted: Vec::new() }
    }

    pub fn bank(&mut self, party: Party) -> &mut Terminal {
        &mut self.banks[usize::from(party.0)]
    }

    /// Adds an obligation, signed by both banks.
    pub fn owe(&mut self, obligation: &Obligation) {
        let (payer, payee) = (obligation.payer, obligation.payee);
        let offer = self.bank(payer).owe(payee, vec![obligation.clone()]).expect("allowed");
        let answer = self.bank(payee).accept_offer(&offer).expect("the offer is valid");
        self.bank(payer).record_acceptance(&answer).expect("signed");
    }

    pub fn open(&mut self) -> Round {
        self.rounds += 1;
        Round::open(self.books.clone(), self.rounds, TIMES, self.now_ms)
    }

    pub fn post(
        &mut self,
        round: &mut Round,
        party: Party,
        message: Message,
    ) -> Result<(), MessageError> {
        self.now_ms += 1;
        self.posted.push((party, message.clone()));
        round.apply(party, message, self.now_ms)
    }

    /// Lets all banks except `offline` respond until the round ends. Time advances when no bank has
    /// anything to post.
    pub fn run(&mut self, round: &mut Round, offline: &[Party]) {
        for step in 0..10_000u32 {
            if round.phase() > Phase::Proving {
                return;
            }
            let mut random = [3; 32];
            random[..4].copy_from_slice(&step.to_le_bytes());
            let mut answers = Vec::new();
            for bank in self.banks.iter().filter(|bank| !offline.contains(&bank.me())) {
                let answer = bank.answer(round, &random).expect("the local state matches");
                answers.extend(answer.map(|message| (bank.me(), message)));
            }
            if answers.is_empty() {
                self.now_ms = round.deadline_ms();
                round.tick(self.now_ms);
            }
            for (party, message) in answers {
                // An earlier message in this step may have made this one outdated.
                match self.post(round, party, message) {
                    Ok(()) | Err(MessageError::Outdated(_) | MessageError::Unexpected(_)) => {}
                    Err(other) => panic!("an honest message was rejected: {other}"),
                }
            }
        }
        panic!("the round never ended");
    }

    /// Verifies the settlement against the public books and applies it at every bank.
    pub fn settle(&mut self, round: &Round) -> Settlement {
        let settlement = round.settlement().expect("all proofs are in");
        let books =
            self.books.settle(round.number(), &settlement).expect("the settlement is valid");
        for bank in &mut self.banks {
            bank.settle(&settlement).expect("known");
        }
        self.books = Arc::new(books);
        settlement
    }

    pub fn money(&self) -> i128 {
        self.banks.iter().map(Terminal::balance).sum()
    }
}
