//! Tests of netting rounds with the ledger as the bulletin board.

use super::*;
use crate::admission::netting::check_proofs;
use crate::testing::{TOKEN, TestLedger, order};
use kanjo_netting::commitment::PairSecret;
use kanjo_netting::round::{Phase, Round, Timeouts};
use kanjo_netting::settlement::Books;
use kanjo_netting::terminal::Terminal;
use kanjo_netting::{Obligation, RECHECK_MESSAGE};
use kanjo_types::money::{AdminAction, Direction, FreezeTarget};
use kanjo_types::policy::{ClawbackPolicy, Fee, Policy, ReversalRule};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{KeySignature, TransactionBody, UserId};
use kanjo_types::{Operation, Refusal, SignedTransaction};
use std::collections::BTreeMap;
use std::sync::Arc;
use zeroize::Zeroizing;

const BANKS: [&str; 3] = ["ann", "bob", "cat"];
const TIMES: NettingTimeouts =
    NettingTimeouts { gathering_ms: 100, proving_ms: 100, round_ms: 1_000 };

struct Fixture {
    bench: TestLedger,
    id: NettingId,
    banks: Vec<Terminal>,
}

fn member(user: UserId, number: u8) -> NettingMember {
    let key = secret(number).public();
    NettingMember { user, key, agreement_key: PairSecret::public(&[number + 50; 32]) }
}

fn secret(number: u8) -> SecretKey {
    SecretKey::from_seed(KeyKind::Ed25519, [number + 1; 32]).expect("any seed is a key")
}

fn member_number(name: &str) -> u16 {
    let index = BANKS.iter().position(|bank| *bank == name).expect("a bank");
    u16::try_from(index).expect("few")
}

fn act(bench: &mut TestLedger, action: AdminAction) {
    assert_eq!(bench.order(&["bank"], action).result, ResultCode::Ok);
}

fn set_terms(bench: &mut TestLedger, name: &str, approved: bool, class: u8) {
    let (wallet, credit, floor) = (bench.wallet(name), Amount::ZERO, Amount::ZERO);
    act(bench, AdminAction::SetTerms { token: TOKEN, wallet, approved, class, credit, floor });
}

fn freeze(bench: &mut TestLedger, target: FreezeTarget, direction: Direction) {
    act(bench, AdminAction::Freeze { token: TOKEN, target, direction, until_ms: None });
}

impl Fixture {
    /// Creates three banks with 100 each in their wallets and nothing in the netting.
    fn new() -> Self {
        Self::with(Policy { freezable: true, ..Policy::default() })
    }

    fn with(policy: Policy) -> Self {
        let needs_approval = policy.allow_list;
        let mut bench = TestLedger::new(&["bank", "ann", "bob", "cat"], policy);
        for name in BANKS {
            if needs_approval {
                set_terms(&mut bench, name, true, 0);
            }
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
            timeouts: TIMES,
        };
        assert_eq!(bench.run(&["ann"], vec![create.clone()]).result, ResultCode::NotIssuer);
        bench.run_ok(&["bank"], vec![create.clone()]);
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
        let answer = self.bank(payee).accept_offer(&offer).expect("in order");
        self.bank(payer).record_acceptance(&answer).expect("signed");
    }

    fn pay_in(&self, name: &str, amount: u128) -> Operation {
        let (member, from) = (member_number(name), self.bench.wallet(name));
        Operation::PayIntoNetting { netting: self.id, member, from, amount: Amount(amount) }
    }

    fn paid_in(&mut self, name: &str, amount: u64) {
        let operation = self.pay_in(name, amount.into());
        self.bench.run_ok(&[name], vec![operation]);
        self.bank(name).paid_in(amount);
    }

    fn pay_out(&mut self, name: &str, amount: u64) -> Operation {
        let payout =
            self.bank(name).payout(amount, &[7; 32]).expect("the balance covers the amount");
        let (member, to) = (member_number(name), self.bench.wallet(name));
        let (amount, proof) = (Amount(amount.into()), codec::to_bytes(&payout));
        Operation::PayOutOfNetting { netting: self.id, member, to, amount, proof }
    }

    fn open(&self, name: &str) -> Operation {
        Operation::OpenNettingRound { netting: self.id, member: member_number(name) }
    }

    fn netting(&self) -> NettingRecord {
        self.bench.ledger.read(|tx| find_netting(tx, self.id).cloned()).expect("the netting exists")
    }

    /// Returns the public state of the netting, as every member reads it from the ledger.
    fn books(&self) -> Arc<Books> {
        let roster = Arc::new(self.banks[0].roster().clone());
        let (mut balances, mut settled) = (BTreeMap::new(), BTreeMap::new());
        for number in 0..3 {
            let account = self
                .bench
                .ledger
                .read(|tx| netting_account(tx, self.id, number).cloned())
                .expect("a member");
            balances.insert(Party(number), account.balance);
            for SettledObligations { to, count, total } in
                account.settled_obligations.iter().copied()
            {
                settled.insert((Party(number), Party(to)), SettledPrefix { count, total });
            }
        }
        Arc::new(Books::from_parts(roster, balances, settled))
    }

    fn account(&self, name: &str) -> NettingAccount {
        let read =
            |tx: &Transaction<'_>| netting_account(tx, self.id, member_number(name)).cloned();
        self.bench.ledger.read(read).expect("a member")
    }

    fn post(&mut self, name: &str, message: &[u8]) -> ResultCode {
        let (netting, member, round) = (self.id, member_number(name), self.netting().round);
        let post = Operation::PostToNetting { netting, member, round, message: message.to_vec() };
        self.result(name, post)
    }

    /// Pays in 60 for Ann and 40 for Bob, and lets Ann owe Bob 50 and Bob owe Cat 30.
    fn funded(mut self) -> Self {
        self.paid_in("ann", 60);
        self.paid_in("bob", 40);
        self.owe("ann", "bob", 50);
        self.owe("bob", "cat", 30);
        self
    }

    /// Runs a round to its settlement, which all banks apply.
    fn settled(mut self) -> Self {
        let settlement = self.prove();
        assert_eq!(self.result("bob", self.settle("bob", &settlement)), ResultCode::Ok);
        self.banks.iter_mut().for_each(|bank| bank.settle(&settlement).expect("its own opening"));
        self
    }

    /// Has `signer` close the account of `name`, with its real blinding factor if `is_blinded`.
    fn close(&mut self, signer: &str, name: &str, amount: u128, is_blinded: bool) -> ResultCode {
        let blinding = is_blinded.then(|| Hash(self.bank(name).opening().blinding()));
        let (netting, member, amount) = (self.id, member_number(name), Amount(amount));
        self.result(signer, Operation::CloseNettingAccount { netting, member, amount, blinding })
    }

    fn wind_down(&mut self, signer: &str) -> ResultCode {
        self.result(signer, Operation::WindDownNetting { netting: self.id })
    }

    /// Opens a round and lets all banks post until the settlement is fully proven.
    fn prove(&mut self) -> Settlement {
        let open = self.open("bob");
        self.bench.run_ok(&["bob"], vec![open]);
        let netting = self.netting();
        let times = Timeouts { gathering_ms: TIMES.gathering_ms, proving_ms: TIMES.proving_ms };
        let mut round = Round::open(self.books(), netting.round, times, netting.opened_ms);
        netting.excluded.iter().for_each(|one| round.restricted(Party(*one), netting.opened_ms));
        while round.phase() <= Phase::Proving {
            for name in BANKS {
                let answer = self
                    .bank(name)
                    .answer(&round, &[3; 32])
                    .expect("the bank has all the data it needs");
                let Some(message) = answer else { continue };
                let post = Operation::PostToNetting {
                    netting: self.id,
                    member: member_number(name),
                    round: netting.round,
                    message: codec::to_bytes(&message),
                };
                self.bench.run_ok(&[name], vec![post]);
                let taken = round.apply(Party(member_number(name)), message, self.bench.time_ms);
                taken.expect("an honest answer");
            }
        }
        round.settlement().expect("all proofs are posted")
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
fn round_settles_atomically_and_pays_out_the_right_amounts() {
    let mut fixture = Fixture::new();
    ["ann", "bob"].iter().for_each(|name| fixture.paid_in(name, 60));
    assert_eq!((fixture.bench.balance("ann"), fixture.netting().held.0), (40, 120));
    fixture.owe("ann", "bob", 50);
    fixture.owe("bob", "cat", 70);
    fixture.owe("cat", "ann", 30);
    let settlement = fixture.prove();
    let operation = fixture.settle("bob", &settlement);
    assert_eq!(fixture.result("bob", operation.clone()), ResultCode::Ok);
    assert_eq!(fixture.result("bob", operation), ResultCode::NettingBalanceChanged, "not twice");
    fixture.banks.iter_mut().for_each(|bank| bank.settle(&settlement).expect("known"));
    let balances: Vec<i128> = fixture.banks.iter().map(Terminal::balance).collect();
    assert_eq!(balances, [40, 40, 40]);
    let netting = fixture.netting();
    assert_eq!((netting.held.0, netting.settled, netting.settlement), (120, 1, settlement.root()));
    for name in BANKS {
        let operation = fixture.pay_out(name, 40);
        assert_eq!(fixture.result(name, operation), ResultCode::Ok, "{name}");
    }
    assert_eq!(BANKS.map(|name| fixture.bench.balance(name)), [80, 80, 140]);
    assert_eq!(fixture.netting().held, Amount::ZERO);
}

#[test]
fn late_stale_or_unsigned_settlements_fail() {
    let mut fixture = Fixture::new();
    fixture.paid_in("ann", 60);
    fixture.owe("ann", "bob", 50);
    let settlement = fixture.prove();
    let mut unsigned = settlement.clone();
    unsigned.parties[0].signature = settlement.parties[1].signature;
    let operation = fixture.settle("ann", &unsigned);
    assert_eq!(fixture.result("ann", operation), ResultCode::NoConsent);

    // A frozen token cannot be settled.
    let freeze = AdminAction::Freeze {
        token: TOKEN,
        target: FreezeTarget::Token,
        direction: Direction::Both,
        until_ms: Some(fixture.bench.time_ms + 5),
    };
    fixture
        .bench
        .run_ok(&["bank"], vec![Operation::Action { request: order(freeze, 0), evidence: vec![] }]);
    let operation = fixture.settle("ann", &settlement);
    assert_eq!(fixture.result("ann", operation.clone()), ResultCode::TokenFrozen);
    fixture.bench.time_ms += 5;

    // Paying in changes the balance that the proof was made for.
    fixture.paid_in("ann", 1);
    assert_eq!(fixture.result("ann", operation), ResultCode::NettingBalanceChanged);

    let open = fixture.open("bob");
    assert_eq!(fixture.result("bob", open.clone()), ResultCode::RoundOpen);
    fixture.bench.time_ms = fixture.netting().until_ms();
    let settlement = fixture.prove();
    fixture.bench.time_ms = fixture.netting().until_ms();
    let operation = fixture.settle("ann", &settlement);
    assert_eq!(fixture.result("ann", operation), ResultCode::NoSuchRound);
    assert_eq!(fixture.netting().settled, 0);
}

#[test]
fn the_next_round_opens_once_all_participants_have_left() {
    let mut fixture = Fixture::new();
    let post = Fixture::post;
    let open = |fixture: &mut Fixture| fixture.result("ann", fixture.open("ann"));
    fixture.paid_in("ann", 60);
    fixture.owe("ann", "bob", 50);
    let settlement = fixture.prove();
    assert_eq!(fixture.result("ann", fixture.settle("ann", &settlement)), ResultCode::Ok);
    fixture.bench.time_ms += TIMES.gathering_ms;
    for name in BANKS {
        assert_eq!(open(&mut fixture), ResultCode::RoundOpen, "{name} has not left");
        assert_eq!(post(&mut fixture, name, LEAVE_MESSAGE), ResultCode::Ok);
    }
    assert_eq!(post(&mut fixture, "ann", &[1]), ResultCode::TooManyMessages);
    assert_eq!(open(&mut fixture), ResultCode::Ok);

    assert_eq!(post(&mut fixture, "ann", LEAVE_MESSAGE), ResultCode::Ok);
    assert_eq!(open(&mut fixture), ResultCode::RoundOpen, "the others can still join");
    fixture.bench.time_ms += TIMES.gathering_ms;
    assert_eq!(open(&mut fixture), ResultCode::Ok, "absent members delay nothing");
}

#[test]
fn only_members_can_post_and_only_up_to_the_limit() {
    let mut fixture = Fixture::new();
    let open = fixture.open("ann");
    assert_eq!(fixture.result("bob", open.clone()), ResultCode::NotMember);
    let pay_in = fixture.pay_in("ann", 1);
    assert_eq!(fixture.result("bob", pay_in), ResultCode::NotMember);
    let too_much = fixture.pay_in("ann", 101);
    assert_eq!(fixture.result("ann", too_much), ResultCode::InsufficientFunds);
    let post = |member, round| Operation::PostToNetting {
        netting: NettingId::derive(fixture.banks[0].roster().id(), TOKEN),
        member,
        round,
        message: vec![1],
    };
    let (early, other, late, good) = (post(0, 0), post(3, 1), post(0, 2), post(0, 1));
    assert_eq!(fixture.result("ann", early), ResultCode::NoSuchRound);
    assert_eq!(fixture.result("ann", open), ResultCode::Ok);
    assert_eq!(fixture.result("ann", other), ResultCode::UnknownNetting);
    assert_eq!(fixture.result("ann", late), ResultCode::NoSuchRound);
    for _ in 0..MESSAGES_MAX {
        assert_eq!(fixture.result("ann", good.clone()), ResultCode::Ok);
    }
    assert_eq!(fixture.result("ann", good), ResultCode::TooManyMessages);
}

/// These checks are stateless and run at admission, on any thread.
#[test]
fn invalid_proofs_are_refused_at_admission() {
    let mut fixture = Fixture::new();
    fixture.paid_in("ann", 60);
    fixture.owe("ann", "bob", 50);
    let settlement = fixture.prove();
    let refused = |operation: Operation| {
        let body = TransactionBody {
            version: 1,
            chain: fixture.bench.ledger.chain(),
            author: fixture.bench.user("ann"),
            valid_until_ms: 0,
            salt: 0,
            operations: vec![operation],
            idempotency_key: None,
        };
        let signatures = vec![KeySignature::new(0, [0; 64])];
        check_proofs(&SignedTransaction { body, signatures }).err().map(|refused| refused.refusal)
    };
    let invalid = Some(Refusal::InvalidNetting);
    assert_eq!(refused(fixture.settle("ann", &settlement)), None);
    let mut richer = settlement.clone();
    richer.parties[1].after = richer.parties[0].before;
    assert_eq!(refused(fixture.settle("ann", &richer)), invalid);
    let mut unproven = settlement.clone();
    unproven.parties[0].proof = settlement.parties[1].proof.clone();
    assert_eq!(refused(fixture.settle("ann", &unproven)), invalid);
    let (netting, member) = (fixture.id, 0);
    let nonsense = Operation::SettleNetting { netting, member, settlement: vec![1, 2, 3] };
    assert_eq!(refused(nonsense), invalid);
    let payout = fixture.banks[0].payout(60, &[7; 32]).expect("the balance covers the amount");
    let pay_out = |amount| Operation::PayOutOfNetting {
        netting,
        member,
        to: fixture.bench.wallet("ann"),
        amount: Amount(amount),
        proof: codec::to_bytes(&payout),
    };
    assert_eq!(refused(pay_out(60)), None);
    assert_eq!([61, 1 << 70].map(|amount| refused(pay_out(amount))), [invalid; 2]);
}

/// A rule that stops Ann: how the issuer imposes it, and its result code.
type Restriction = (fn(&mut TestLedger), ResultCode);

fn restrictions() -> [Restriction; 7] {
    fn wallet(bench: &mut TestLedger, direction: Direction) {
        freeze(bench, FreezeTarget::Wallet(bench.wallet("ann")), direction);
    }
    fn user(bench: &mut TestLedger, direction: Direction) {
        freeze(bench, FreezeTarget::User(bench.user("ann")), direction);
    }
    fn claim(bench: &mut TestLedger) {
        let stolen = bench.pay("cat", "ann", 10);
        bench.pay("ann", "bob", 50);
        let payment = kanjo_types::PaymentId { transaction: stolen, posting: 0 };
        let action = AdminAction::reversal(TOKEN, vec![payment.into()]);
        let (request, evidence) = (order(action, 0), bench.evidence_of(&[stolen]));
        bench.run_ok(&["bank"], vec![Operation::Action { request, evidence }]);
    }
    [
        (|bench| wallet(bench, Direction::Outgoing), ResultCode::SourceFrozen),
        (|bench| wallet(bench, Direction::Incoming), ResultCode::TargetFrozen),
        (|bench| user(bench, Direction::Outgoing), ResultCode::SourceFrozen),
        (|bench| user(bench, Direction::Incoming), ResultCode::TargetFrozen),
        (|bench| set_terms(bench, "ann", false, 0), ResultCode::NotApproved),
        (|bench| set_terms(bench, "ann", true, 1), ResultCode::PolicyForbids),
        (claim, ResultCode::ClaimOpen),
    ]
}

/// Returns a policy with every rule that can stop one member. Class 1 has a limit.
fn regulated() -> Policy {
    let limited = ClassLimits { max_day: Some(Amount(1_000)), ..ClassLimits::default() };
    Policy {
        freezable: true,
        allow_list: true,
        reversal: Some(ReversalRule { window_ms: 60_000, clawback: ClawbackPolicy::Claim }),
        classes: vec![ClassLimits::default(), limited],
        ..Policy::default()
    }
}

#[test]
fn a_restricted_member_settles_nothing_and_does_not_stop_the_others() {
    for (restrict, code) in restrictions() {
        let mut fixture = Fixture::with(regulated()).funded();
        let settlement = fixture.prove();
        let before = fixture.account("ann");
        restrict(&mut fixture.bench);
        let concealed =
            [ResultCode::SourceFrozen, ResultCode::TargetFrozen, ResultCode::NotApproved];
        for name in BANKS {
            let is_concealed = name != "ann" && concealed.contains(&code);
            let code = if is_concealed { ResultCode::WalletUnavailable } else { code };
            assert_eq!(fixture.result(name, fixture.settle(name, &settlement)), code, "{name}");
        }
        assert_eq!(fixture.post("ann", RECHECK_MESSAGE), code);
        assert_eq!(fixture.post("bob", RECHECK_MESSAGE), ResultCode::Ok);
        assert_eq!(fixture.netting().excluded, [0], "{code}");
        // The next round does not wait for Ann to leave this one.
        for name in ["bob", "cat"] {
            assert_eq!(fixture.post(name, LEAVE_MESSAGE), ResultCode::Ok);
        }
        assert_eq!(fixture.result("ann", fixture.open("ann")), code);
        let fixture = fixture.settled();
        assert_eq!(fixture.banks.iter().map(Terminal::balance).collect::<Vec<_>>(), [60, 10, 30]);
        assert_eq!(fixture.account("ann"), before, "{code}");
    }
}

#[test]
fn a_freeze_of_the_token_in_either_direction_stops_settlements() {
    for direction in [Direction::Incoming, Direction::Outgoing] {
        let mut fixture = Fixture::new().funded();
        let settlement = fixture.prove();
        freeze(&mut fixture.bench, FreezeTarget::Token, direction);
        let result = fixture.result("bob", fixture.settle("bob", &settlement));
        assert_eq!(result, ResultCode::TokenFrozen);
    }
}

#[test]
fn a_member_settles_only_in_a_round_in_which_its_user_has_posted() {
    let mut fixture = Fixture::new().funded();
    let settlement = fixture.prove();
    // The same round on another ledger, where only the netting keys have consented.
    let mut silent = Fixture::new().funded();
    assert_eq!(silent.result("bob", silent.open("bob")), ResultCode::Ok);
    for name in BANKS {
        assert_eq!(silent.result("bob", silent.settle("bob", &settlement)), ResultCode::NoConsent);
        assert_eq!(silent.post(name, RECHECK_MESSAGE), ResultCode::Ok);
    }
    assert_eq!(silent.result("bob", silent.settle("bob", &settlement)), ResultCode::Ok);
}

#[test]
fn money_enters_and_leaves_only_through_the_members_wallet() {
    let mut fixture = Fixture::new().funded();
    let (netting, member, amount) = (fixture.id, 0, Amount(5));
    let other = fixture.bench.wallet("bob");
    let pay_in = Operation::PayIntoNetting { netting, member, from: other, amount };
    let result = fixture.bench.run(&["ann", "bob"], vec![pay_in]).result;
    assert_eq!(result, ResultCode::NotMemberWallet);
    let proof = codec::to_bytes(&fixture.bank("ann").payout(5, &[7; 32]).expect("covered"));
    let pay_out = Operation::PayOutOfNetting { netting, member, to: other, amount, proof };
    assert_eq!(fixture.result("ann", pay_out), ResultCode::NotMemberWallet);

    // Closing that wallet does not strand the balance.
    fixture.paid_in("cat", 100);
    let close = Operation::CloseWallet { wallet: fixture.bench.wallet("cat") };
    assert_eq!(fixture.result("cat", close), ResultCode::Ok);
    let pay_out = fixture.pay_out("cat", 100);
    assert_eq!(fixture.result("cat", pay_out), ResultCode::Ok);
    assert!(!fixture.bench.ledger.is_closed(fixture.bench.wallet("cat")));
}

#[test]
fn a_netting_evades_no_fee_or_limit() {
    let mut fixture = Fixture::with(regulated()).funded();
    set_terms(&mut fixture.bench, "ann", true, 1);
    assert_eq!(fixture.result("ann", fixture.pay_in("ann", 1)), ResultCode::PolicyForbids);
    let pay_out = fixture.pay_out("ann", 60);
    assert_eq!(fixture.result("ann", pay_out), ResultCode::Ok, "it can still withdraw");

    let receiver = fixture.bench.wallet("bank");
    let fee = Some(Fee::new(Amount(1), 0, receiver));
    let classes = vec![ClassLimits { max_balance: Some(Amount(9)), ..ClassLimits::default() }];
    for policy in [Policy { fee, ..Policy::default() }, Policy { classes, ..Policy::default() }] {
        let mut bench = TestLedger::new(&["bank", "ann", "bob", "cat"], policy);
        let members = vec![member(bench.user("ann"), 0), member(bench.user("bob"), 1)];
        let (token, context) = (TOKEN, Hash::ZERO);
        let create = Operation::CreateNetting { token, context, members, timeouts: TIMES };
        assert_eq!(bench.run(&["bank"], vec![create]).result, ResultCode::PolicyForbids);
    }
}

#[test]
fn a_bank_recovers_its_balance_from_its_key_and_its_account() {
    let mut fixture = Fixture::new().funded();
    let mut forged = fixture.prove();
    forged.parties[0].opening.amount ^= 1;
    assert_eq!(fixture.result("bob", fixture.settle("bob", &forged)), ResultCode::NoConsent);

    let mut fixture = Fixture::new().funded().settled();
    fixture.paid_in("bob", 7);
    let pay_out = fixture.pay_out("bob", 2);
    assert_eq!(fixture.result("bob", pay_out), ResultCode::Ok);
    fixture.banks = Fixture::new().banks;
    let NettingAccount { balance, opening, .. } = fixture.account("bob");
    let mut load = |name| fixture.bank(name).load_account(&balance, &opening, std::iter::empty());
    assert!(load("ann").is_err() && load("bob").is_ok());
    let pay_out = fixture.pay_out("bob", 65);
    assert_eq!(fixture.result("bob", pay_out), ResultCode::Ok);
}

#[test]
fn a_wind_down_pays_every_bank_even_a_frozen_one_without_its_key() {
    let mut fixture = Fixture::new().funded().settled();
    assert_eq!(fixture.close("bob", "bob", 60, true), ResultCode::NettingActive);
    assert_eq!(fixture.wind_down("ann"), ResultCode::NotIssuer);
    assert_eq!(fixture.wind_down("bank"), ResultCode::Ok);
    assert_eq!(fixture.wind_down("bank"), ResultCode::NettingWoundDown);
    for operation in [fixture.pay_in("bob", 1), fixture.open("bob"), fixture.pay_out("bob", 1)] {
        assert_eq!(fixture.result("bob", operation), ResultCode::NettingWoundDown);
    }
    assert_eq!(fixture.post("bob", RECHECK_MESSAGE), ResultCode::NettingWoundDown);

    let ann = FreezeTarget::User(fixture.bench.user("ann"));
    freeze(&mut fixture.bench, ann, Direction::Both);
    assert_eq!(fixture.close("bob", "bob", 61, true), ResultCode::BalanceNotProven);
    assert_eq!(fixture.close("bank", "ann", 10, false), ResultCode::BalanceNotProven);
    assert_eq!(fixture.close("bob", "bob", 60, true), ResultCode::Ok);
    assert_eq!(fixture.close("bob", "bob", 60, true), ResultCode::NettingBalanceChanged);
    assert_eq!(fixture.close("bob", "cat", 30, true), ResultCode::Ok);
    assert_eq!(fixture.close("bank", "ann", 9, false), ResultCode::BalanceNotProven);
    assert_eq!(fixture.close("bank", "ann", 10, false), ResultCode::Ok);
    assert_eq!(BANKS.map(|name| fixture.bench.balance(name)), [50, 120, 130]);
    assert_eq!(fixture.netting().held, Amount::ZERO);
}

#[test]
fn after_the_closing_period_the_issuer_divides_the_rest_among_the_absent() {
    let mut fixture = Fixture::new().funded().settled();
    assert_eq!(fixture.wind_down("bank"), ResultCode::Ok);
    let ends_ms = fixture.bench.time_ms + CLOSING_PERIOD_MS;
    assert_eq!(fixture.close("cat", "cat", 30, true), ResultCode::Ok);
    fixture.bench.time_ms = ends_ms - 2;
    assert_eq!(fixture.close("bank", "ann", 10, false), ResultCode::BalanceNotProven);
    assert_eq!(fixture.close("ann", "ann", 70, false), ResultCode::NotIssuer);
    assert_eq!(fixture.close("bank", "cat", 10, false), ResultCode::NettingBalanceChanged);
    assert_eq!(fixture.close("bank", "ann", 71, false), ResultCode::InsufficientFunds);
    assert_eq!(fixture.close("bank", "ann", 10, false), ResultCode::Ok);
    assert_eq!(fixture.close("bank", "bob", 60, false), ResultCode::Ok);
    assert_eq!(fixture.netting().held, Amount::ZERO);
}
