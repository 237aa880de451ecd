//! Rounds of netting with the ledger as their board.

use super::*;
use crate::testing::{Bench, TOKEN, order};
use kanjo_netting::Obligation;
use kanjo_netting::hidden::PairSecret;
use kanjo_netting::round::{Phase, Round, Times};
use kanjo_netting::settlement::Books;
use kanjo_netting::terminal::Terminal;
use kanjo_types::money::{Act, Direction};
use kanjo_types::policy::Policy;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{KeySignature, TransactionBody, UserId};
use std::collections::BTreeMap;
use std::sync::Arc;
use zeroize::Zeroizing;

const BANKS: [&str; 3] = ["ann", "bob", "cat"];
const TIMES: NettingTimes = NettingTimes { gathering_ms: 100, proving_ms: 100, round_ms: 1_000 };

struct World {
    bench: Bench,
    id: NettingId,
    banks: Vec<Terminal>,
}

fn member(user: UserId, number: u8) -> NettingMember {
    let key = secret(number).public();
    NettingMember { user, key, agreement: PairSecret::public(&[number + 50; 32]) }
}

fn secret(number: u8) -> SecretKey {
    SecretKey::from_seed(KeyKind::Ed25519, [number + 1; 32]).expect("any seed is a key")
}

fn member_number(name: &str) -> u16 {
    let place = BANKS.iter().position(|bank| *bank == name).expect("a bank");
    u16::try_from(place).expect("few")
}

impl World {
    /// Three banks with 100 each in their wallets and nothing in the netting.
    fn new() -> Self {
        let mut bench = Bench::new(
            &["bank", "ann", "bob", "cat"],
            Policy { freezable: true, ..Policy::default() },
        );
        for name in BANKS {
            bench.issue(name, 100);
        }
        let users = BANKS.map(|name| bench.user(name));
        let members: Vec<NettingMember> =
            (0..).zip(users).map(|(number, user)| member(user, number)).collect();
        let context = Hash([9; 32]);
        let create = Operation::CreateNetting {
            token: TOKEN,
            context,
            members: members.clone(),
            times: TIMES,
        };
        assert_eq!(bench.run(&["ann"], vec![create.clone()]).result, ResultCode::NotIssuer);
        bench.done(&["bank"], vec![create.clone()]);
        assert_eq!(bench.run(&["bank"], vec![create]).result, ResultCode::NettingExists);
        let roster = Arc::new(Roster::new(&context, members));
        let bank = |number: u8| {
            let agreement = Zeroizing::new([number + 50; 32]);
            let party = Party(number.into());
            Terminal::new(party, roster.clone(), secret(number), agreement).expect("its own keys")
        };
        let id = NettingId::derive(roster.id(), TOKEN);
        Self { bench, id, banks: (0..3).map(bank).collect() }
    }

    fn bank(&mut self, name: &str) -> &mut Terminal {
        &mut self.banks[usize::from(member_number(name))]
    }

    fn owe(&mut self, payer: &str, payee: &str, amount: u64) {
        let [from, to] = [payer, payee].map(|name| Party(member_number(name)));
        let offer = self.bank(payer).owe(to, vec![Obligation::new(from, to, amount)]);
        let offer = offer.expect("allowed");
        let answer = self.bank(payee).take_offer(&offer).expect("in order");
        self.bank(payer).take_acceptance(&answer).expect("signed");
    }

    fn pay_in(&self, name: &str, amount: u128) -> Operation {
        let (member, from) = (member_number(name), self.bench.wallet(name));
        Operation::PayIntoNetting { netting: self.id, member, from, amount: Amount(amount) }
    }

    fn paid_in(&mut self, name: &str, amount: u64) {
        let operation = self.pay_in(name, amount.into());
        self.bench.done(&[name], vec![operation]);
        self.bank(name).paid_in(amount);
    }

    fn pay_out(&mut self, name: &str, amount: u64) -> Operation {
        let payout = self.bank(name).payout(amount, &[7; 32]).expect("it has that much");
        let (member, to) = (member_number(name), self.bench.wallet(name));
        let (amount, proof) = (Amount(amount.into()), codec::to_bytes(&payout));
        Operation::PayOutOfNetting { netting: self.id, member, to, amount, proof }
    }

    fn open(&self, name: &str) -> Operation {
        Operation::OpenNettingRound { netting: self.id, member: member_number(name) }
    }

    fn netting(&self) -> NettingRecord {
        self.bench.ledger.netting(self.id).expect("it was made").clone()
    }

    /// What everybody reads from the ledger.
    fn books(&self) -> Arc<Books> {
        let roster = Arc::new(self.banks[0].roster().clone());
        let (mut balances, mut settled) = (BTreeMap::new(), BTreeMap::new());
        for number in 0..3 {
            let account = self.bench.ledger.netting_account(self.id, number).expect("a member");
            balances.insert(Party(number), account.balance);
            for Settled { to, count, total } in account.owes.iter().copied() {
                settled.insert((Party(number), Party(to)), Mark { count, total });
            }
        }
        Arc::new(Books::with(roster, balances, settled))
    }

    /// Opens a round and lets all banks post until everything is proven.
    fn prove(&mut self) -> Settlement {
        let open = self.open("ann");
        self.bench.done(&["ann"], vec![open]);
        let netting = self.netting();
        let times = Times { gathering_ms: TIMES.gathering_ms, proving_ms: TIMES.proving_ms };
        let mut round = Round::open(self.books(), netting.round, times, netting.opened_ms);
        while round.phase() <= Phase::Proving {
            for name in BANKS {
                let answer = self.bank(name).answer(&round, &[3; 32]).expect("nothing is lost");
                let Some(message) = answer else { continue };
                let post = Operation::PostToNetting {
                    netting: self.id,
                    member: member_number(name),
                    round: netting.round,
                    message: codec::to_bytes(&message),
                };
                self.bench.done(&[name], vec![post]);
                let taken = round.take(Party(member_number(name)), message, self.bench.time_ms);
                taken.expect("an honest answer");
            }
        }
        round.settlement().expect("all is proven")
    }

    fn settle(&self, name: &str, settlement: &Settlement) -> Operation {
        let (netting, member) = (self.id, member_number(name));
        Operation::SettleNetting { netting, member, settlement: codec::to_bytes(settlement) }
    }

    fn result(&mut self, name: &str, operation: Operation) -> ResultCode {
        self.bench.run(&[name], vec![operation]).result
    }
}

#[test]
fn a_round_settles_for_all_at_once_and_money_comes_out_where_it_should() {
    let mut world = World::new();
    ["ann", "bob"].iter().for_each(|name| world.paid_in(name, 60));
    assert_eq!((world.bench.balance("ann"), world.netting().held.0), (40, 120));
    world.owe("ann", "bob", 50);
    world.owe("bob", "cat", 70);
    world.owe("cat", "ann", 30);
    let settlement = world.prove();
    let operation = world.settle("bob", &settlement);
    assert_eq!(world.result("bob", operation.clone()), ResultCode::Ok);
    assert_eq!(world.result("bob", operation), ResultCode::OtherBalance, "not twice");
    world.banks.iter_mut().for_each(|bank| bank.settle(&settlement).expect("known"));
    let balances: Vec<i128> = world.banks.iter().map(Terminal::balance).collect();
    assert_eq!(balances, [40, 40, 40]);
    let netting = world.netting();
    assert_eq!((netting.held.0, netting.settled, netting.settlement), (120, 1, settlement.root()));
    for name in BANKS {
        let operation = world.pay_out(name, 40);
        assert_eq!(world.result(name, operation), ResultCode::Ok, "{name}");
    }
    assert_eq!(BANKS.map(|name| world.bench.balance(name)), [80, 80, 140]);
    assert_eq!(world.netting().held, Amount::ZERO);
}

#[test]
fn nothing_settles_late_changed_or_unsigned() {
    let mut world = World::new();
    world.paid_in("ann", 60);
    world.owe("ann", "bob", 50);
    let settlement = world.prove();
    let mut unsigned = settlement.clone();
    unsigned.parties[0].signature = settlement.parties[1].signature;
    let operation = world.settle("ann", &unsigned);
    assert_eq!(world.result("ann", operation), ResultCode::NoConsent);

    // Frozen money stays where it is.
    let freeze = Act::Freeze {
        token: TOKEN,
        target: FreezeTarget::Token,
        direction: Direction::Both,
        until_ms: Some(world.bench.time_ms + 5),
    };
    world.bench.done(&["bank"], vec![Operation::Act { order: order(freeze, 0), evidence: vec![] }]);
    let operation = world.settle("ann", &settlement);
    assert_eq!(world.result("ann", operation.clone()), ResultCode::TokenFrozen);
    world.bench.time_ms += 5;

    // Who pays in meanwhile has another balance than it has proven.
    world.paid_in("ann", 1);
    assert_eq!(world.result("ann", operation), ResultCode::OtherBalance);

    let open = world.open("bob");
    assert_eq!(world.result("bob", open.clone()), ResultCode::RoundOpen);
    world.bench.time_ms = world.netting().until_ms();
    let settlement = world.prove();
    world.bench.time_ms = world.netting().until_ms();
    let operation = world.settle("ann", &settlement);
    assert_eq!(world.result("ann", operation), ResultCode::NoSuchRound);
    assert_eq!(world.netting().settled, 0);
}

#[test]
fn only_members_speak_and_not_without_end() {
    let mut world = World::new();
    let open = world.open("ann");
    assert_eq!(world.result("bob", open.clone()), ResultCode::NotMember);
    let pay_in = world.pay_in("ann", 1);
    assert_eq!(world.result("bob", pay_in), ResultCode::NotMember);
    let too_much = world.pay_in("ann", 101);
    assert_eq!(world.result("ann", too_much), ResultCode::InsufficientFunds);
    let post = |member, round| Operation::PostToNetting {
        netting: NettingId::derive(world.banks[0].roster().id(), TOKEN),
        member,
        round,
        message: vec![1],
    };
    let (early, other, late, good) = (post(0, 0), post(3, 1), post(0, 2), post(0, 1));
    assert_eq!(world.result("ann", early), ResultCode::NoSuchRound);
    assert_eq!(world.result("ann", open), ResultCode::Ok);
    assert_eq!(world.result("ann", other), ResultCode::UnknownNetting);
    assert_eq!(world.result("ann", late), ResultCode::NoSuchRound);
    for _ in 0..MESSAGES_MAX {
        assert_eq!(world.result("ann", good.clone()), ResultCode::Ok);
    }
    assert_eq!(world.result("ann", good), ResultCode::TooManyMessages);
}

/// Before a transaction's turn, by any thread.
#[test]
fn proofs_that_do_not_hold_are_refused_before_their_turn() {
    let mut world = World::new();
    world.paid_in("ann", 60);
    world.owe("ann", "bob", 50);
    let settlement = world.prove();
    let refused = |operation: Operation| {
        let body = TransactionBody {
            version: 1,
            chain: world.bench.ledger.chain(),
            author: world.bench.user("ann"),
            valid_until_ms: 0,
            salt: 0,
            operations: vec![operation].into(),
        };
        let signatures = vec![KeySignature { key: 0, signature: [0; 64] }];
        check_proofs(&SignedTransaction { body, signatures: signatures.into() })
            .err()
            .map(|refused| refused.refusal)
    };
    let invalid = Some(Refusal::InvalidNetting);
    assert_eq!(refused(world.settle("ann", &settlement)), None);
    let mut richer = settlement.clone();
    richer.parties[1].after = richer.parties[0].before;
    assert_eq!(refused(world.settle("ann", &richer)), invalid);
    let mut unproven = settlement.clone();
    unproven.parties[0].proof = settlement.parties[1].proof.clone();
    assert_eq!(refused(world.settle("ann", &unproven)), invalid);
    let (netting, member) = (world.id, 0);
    let nonsense = Operation::SettleNetting { netting, member, settlement: vec![1, 2, 3] };
    assert_eq!(refused(nonsense), invalid);
    let payout = world.banks[0].payout(60, &[7; 32]).expect("it has that much");
    let pay_out = |amount| Operation::PayOutOfNetting {
        netting,
        member,
        to: world.bench.wallet("ann"),
        amount: Amount(amount),
        proof: codec::to_bytes(&payout),
    };
    assert_eq!(refused(pay_out(60)), None);
    assert_eq!([61, 1 << 70].map(|amount| refused(pay_out(amount))), [invalid; 2]);
}
