//! Each kind of payment, to a payee on another ledger.

use super::{ANN, At, BOB, CAT, FUNDS, LIMIT, Ledgers, OFFICER};
use crate::economy::{FEE, action, freeze, leg, rows, state, transfer};
use kanjo_types::money::{AdminAction, Direction, FreezeTarget, Grant, OnInsufficientFunds, Role};
use kanjo_types::record::auxiliary::PaymentRequestStatus;
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::transaction::{PayRequest, RequestPayment, Reserve, Schedule, Split};
use kanjo_types::{
    Amount, ClientId, Operation, PaymentRequestId, PendingId, Record, ResultCode, Table, WalletId,
};

const HOUR_MS: u64 = 3_600_000;

impl Ledgers {
    pub(super) fn freeze(&mut self, at: At, direction: Direction) {
        let target = FreezeTarget::Wallet(self.wallet(at));
        self.ok((at.0, OFFICER), vec![freeze(self.tokens[at.0], target, direction)]);
    }

    fn hold(&self, payer: At, payee: At, amount: u128) -> Reserve {
        Reserve {
            token: self.tokens[payer.0],
            from: self.wallet(payer),
            to: self.wallet(payee),
            amount: Amount(amount),
            expires_ms: self.chains[payer.0].time_ms + HOUR_MS,
            agent: Some(self.chains[payer.0].user("relayer")),
            linked: false,
            reference: String::new(),
            tolerance: Amount::ZERO,
        }
    }
}

#[test]
fn a_payment_is_debited_at_once_and_credited_when_its_packet_arrives() {
    let mut ledgers = Ledgers::new();
    let height = ledgers.pay(BOB, CAT, 100).record.height;
    assert_eq!([BOB, CAT].map(|it| ledgers.balance(it)), [FUNDS - 100 - FEE, FUNDS]);
    assert_eq!((ledgers.balance((1, OFFICER)), ledgers.in_transit()), (FEE, Ok(100)));

    ledgers.carry(1, 2);
    assert_eq!((ledgers.balance(CAT), ledgers.in_transit()), (FUNDS + 100, Ok(0)));
    assert!(ledgers.channel(1, 2).is_pending(height));

    ledgers.carry(2, 1);
    assert!(!ledgers.channel(1, 2).is_pending(height));
    assert_eq!(ledgers.stored_messages(1), 0);
    ledgers.audit();
}

#[test]
fn a_block_sends_one_packet_to_each_ledger_and_batches_give_the_same_rows() {
    let mut ledgers = Ledgers::new();
    let signer = [(ledgers.chains[1].user("bob"), "bob")];
    let sign = |index: usize| {
        let payment =
            ledgers.payment(BOB, [ANN, CAT, (1, "ann")][index % 3], 5 + index as u128 % 4);
        ledgers.chains[1].sign(&signer, payment)
    };
    let transactions: Vec<_> = (0..900).map(sign).collect();
    ledgers.chains[1].block(&transactions);

    let packets = &ledgers.chains[1].blocks.last().unwrap().entries[900].rows;
    let sizes = packets.iter().filter_map(|row| match &row.record {
        Record::ChannelPacket(packet) => Some(packet.messages.len()),
        _ => None,
    });
    assert_eq!(sizes.collect::<Vec<_>>(), [256, 44, 256, 44]);
    ledgers.settle();
    assert_eq!([ANN, CAT].map(|it| ledgers.balance(it)), [FUNDS + 1_950; 2]);
    ledgers.audit();
}

#[test]
fn a_refused_payment_comes_back_with_its_fee_and_its_reason() {
    let mut ledgers = Ledgers::new();
    let payment = ledgers.pay(ANN, BOB, 100);
    ledgers.freeze(BOB, Direction::Incoming);
    // Nothing that has happened to the payer since can keep its money out.
    ledgers.freeze(ANN, Direction::Both);
    ledgers.settle();
    assert_eq!([ANN, BOB, (0, OFFICER)].map(|it| ledgers.balance(it)), [FUNDS, FUNDS, 0]);
    // The payer's ledger does not learn of the freeze.
    assert_eq!(ledgers.last_return(0).unwrap(), "wallet_unavailable");
    assert_eq!(ledgers.returns(0, &payment).unwrap().paid, Amount::ZERO);
    assert_eq!(state(&ledgers.chains[0], ledgers.wallet(ANN), ledgers.tokens[0]).1.paid_today.0, 0);
    ledgers.audit();
}

#[test]
fn a_payment_to_the_wrong_ledger_comes_back() {
    let mut ledgers = Ledgers::new();
    let (from, to) = (ledgers.wallet(ANN), ledgers.wallet(BOB));
    let ledger = ledgers.chains[0].client_id(&ledgers.chains[2]);
    let payment = transfer(ledgers.tokens[0], from, to, 100);
    ledgers.ok(ANN, vec![Operation::Locate { wallet: to, ledger }, payment]);
    ledgers.settle();
    assert_eq!([ANN, BOB].map(|it| ledgers.balance(it)), [FUNDS; 2]);
    assert_eq!(ledgers.last_return(0).unwrap(), "unknown_target_wallet");
}

#[test]
fn a_payment_needs_a_channel_and_must_fit_its_limit() {
    let mut ledgers = Ledgers::new();
    let (from, to) = (ledgers.wallet(ANN), ledgers.wallet(BOB));
    let payment = transfer(ledgers.tokens[0], from, to, 100);
    assert_eq!(ledgers.run(ANN, vec![payment.clone()]).result, ResultCode::UnknownTargetWallet);
    let nowhere = Operation::Locate { wallet: to, ledger: ClientId([7; _]) };
    assert_eq!(ledgers.run(ANN, vec![nowhere, payment]).result, ResultCode::NoChannel);
    let issue = ledgers.issue(BOB, LIMIT + 1);
    assert_eq!(ledgers.run((0, OFFICER), issue).result, ResultCode::ChannelLimit);
    ledgers.settle();
}

#[test]
fn a_limit_of_zero_admits_nothing_whatever_has_left_that_day() {
    let mut ledgers = Ledgers::new();
    ledgers.pay(BOB, CAT, 500);
    ledgers.settle();
    let (token, [own, peer]) =
        (ledgers.tokens[1], ledgers.chains.get_disjoint_mut([1, 2]).unwrap());
    own.open_channel(peer, token, 0);
    let before = ledgers.balance(BOB);
    ledgers.pay(CAT, BOB, 1);
    ledgers.settle();
    assert_eq!(
        (&*ledgers.last_return(2).unwrap(), ledgers.balance(BOB)),
        ("channel_limit", before)
    );
}

#[test]
fn a_wallet_of_this_ledger_is_paid_here_wherever_it_is_located() {
    let mut ledgers = Ledgers::new();
    let mut payment = ledgers.payment(ANN, (0, "bob"), 100);
    let ledger = ledgers.chains[0].client_id(&ledgers.chains[1]);
    payment.insert(0, Operation::Locate { wallet: ledgers.wallet((0, "bob")), ledger });
    ledgers.ok(ANN, payment);
    assert_eq!((ledgers.balance((0, "bob")), ledgers.in_transit()), (FUNDS + 100, Ok(0)));
}

#[test]
fn each_part_of_a_split_arrives_or_returns_by_itself() {
    let mut ledgers = Ledgers::new();
    let part = |to: WalletId, amount| SplitPart { to, portion: Portion::Amount(Amount(amount)) };
    let parts =
        [(BOB, 10), (CAT, 20), ((0, "bob"), 30)].map(|(at, it)| part(ledgers.wallet(at), it));
    let (token, from, reference) = (ledgers.tokens[0], ledgers.wallet(ANN), String::new());
    let split = Split { token, from, amount: Some(Amount(60)), parts: parts.to_vec(), reference };
    let mut operations = ledgers.to(0, BOB, Operation::Split(split));
    operations.insert(0, ledgers.payment(ANN, CAT, 1).remove(0));
    ledgers.ok(ANN, operations);
    ledgers.freeze(CAT, Direction::Incoming);
    ledgers.settle();
    assert_eq!([BOB, CAT, (0, "bob")].map(|it| ledgers.balance(it) - FUNDS), [10, 0, 30]);
    assert_eq!(ledgers.balance(ANN), FUNDS - 40 - ledgers.balance((0, OFFICER)));
    ledgers.audit();
}

#[test]
fn a_hold_stays_with_the_payer_until_it_is_captured() {
    let mut ledgers = Ledgers::new();
    let hold = ledgers.to(1, CAT, Operation::Reserve(ledgers.hold(BOB, CAT, 100)));
    let pending = PendingId::derive(ledgers.ok(BOB, hold).record.id, 1, 0);
    assert_eq!((ledgers.balance(BOB), ledgers.in_transit()), (FUNDS - 100 - FEE, Ok(0)));

    let capture = Operation::Post { pending, amount: Some(Amount(60)), keep_rest: false };
    ledgers.ok((1, "relayer"), vec![capture]);
    ledgers.settle();
    assert_eq!([BOB, CAT].map(|it| ledgers.balance(it)), [FUNDS - 60 - FEE, FUNDS + 60]);
    ledgers.audit();
}

#[test]
fn a_schedule_pays_another_ledger_each_time() {
    let mut ledgers = Ledgers::new();
    let schedule = Schedule {
        token: ledgers.tokens[1],
        from: ledgers.wallet(BOB),
        to: ledgers.wallet(ANN),
        amount: Amount(100),
        first_ms: ledgers.chains[1].time_ms + 1_000,
        every: None,
        times: None,
        on_insufficient_funds: OnInsufficientFunds::Skip,
        reference: String::new(),
    };
    ledgers.ok(BOB, ledgers.to(1, ANN, Operation::Schedule(schedule)));
    ledgers.advance(1_000);
    ledgers.settle();
    assert_eq!([BOB, ANN].map(|it| ledgers.balance(it)), [FUNDS - 100 - FEE, FUNDS + 100]);
    ledgers.audit();
}

#[test]
fn a_request_is_paid_once_from_two_other_ledgers() {
    let mut ledgers = Ledgers::new();
    let (to, amount, expires_ms) =
        (ledgers.wallet(CAT), Amount(100), ledgers.chains[2].time_ms + HOUR_MS);
    let reference = "invoice 7".to_owned();
    let request = RequestPayment { token: ledgers.tokens[2], to, amount, expires_ms, reference };
    let created = ledgers.ok(CAT, vec![Operation::RequestPayment(request)]).record.id;
    let request = PaymentRequestId::derive(created, 0, 0);
    for payer in [ANN, BOB] {
        let (token, from) = (ledgers.tokens[payer.0], ledgers.wallet(payer));
        let payment = Operation::PayRequest(PayRequest { request, token, from, to, amount });
        ledgers.ok(payer, ledgers.to(payer.0, CAT, payment));
    }
    ledgers.settle();
    assert_eq!(
        [ANN, BOB, CAT].map(|it| ledgers.balance(it)),
        [FUNDS - 100 - FEE, FUNDS, FUNDS + 100]
    );
    let Some(Record::PaymentRequest(paid)) =
        rows(&ledgers.chains[2], Table::PaymentRequests).next()
    else {
        panic!("no request")
    };
    assert_eq!((paid.status, paid.from), (PaymentRequestStatus::Paid, Some(ledgers.wallet(ANN))));
    ledgers.audit();
}

#[test]
fn money_is_issued_and_redeemed_on_the_home_ledger_alone() {
    let mut ledgers = Ledgers::new();
    let (token, wallet, amount) = (ledgers.tokens[1], ledgers.wallet((1, OFFICER)), Amount(100));
    let issue = Operation::Issue { token, to: wallet, amount };
    assert_eq!(ledgers.run((1, OFFICER), vec![issue]).result, ResultCode::NotHomeLedger);

    let before = ledgers.supply();
    ledgers.pay(BOB, (1, OFFICER), 100);
    ledgers.ok((1, OFFICER), vec![Operation::Redeem { token, from: wallet, amount }]);
    assert_eq!((ledgers.supply(), ledgers.in_transit()), (before, Ok(100)));
    ledgers.settle();
    assert_eq!(ledgers.supply(), before - 100);

    ledgers.ok((0, OFFICER), ledgers.issue(CAT, 500));
    ledgers.freeze(CAT, Direction::Incoming);
    ledgers.settle();
    assert_eq!(ledgers.supply(), before - 100);
    ledgers.audit();
}

#[test]
fn what_must_be_atomic_on_two_ledgers_is_refused() {
    let mut ledgers = Ledgers::new();
    let (token, ann, bob) = (ledgers.tokens[0], ledgers.wallet(ANN), ledgers.wallet(BOB));
    let hold = ledgers.hold(ANN, BOB, 100);
    let bundle = Operation::ProposeBundle {
        parties: vec![ledgers.chains[0].user("cat")],
        conditions: Vec::new(),
        legs: vec![leg(token, ann, bob, 100)],
        expires_ms: hold.expires_ms,
    };
    for operation in [
        Operation::Reserve(Reserve { agent: None, ..hold.clone() }),
        Operation::Reserve(Reserve { linked: true, ..hold }),
        bundle,
    ] {
        let result = ledgers.run(ANN, ledgers.to(0, BOB, operation.clone())).result;
        assert_eq!(result, ResultCode::OtherLedger, "{operation:?}");
    }

    // Cat would have paid Ann for a payment that may come back.
    let exchange = [ledgers.payment(ANN, BOB, 100), ledgers.payment((0, "cat"), ANN, 5)].concat();
    let entry = ledgers.chains[0].run(&["ann", "cat"], exchange).unwrap();
    assert_eq!(entry.result, ResultCode::OtherLedger);
    assert_eq!(ledgers.in_transit(), Ok(0));
}

#[test]
fn opening_a_channel_needs_all_approvals_of_the_issuer() {
    let mut ledgers = Ledgers::new();
    let mut holders = ["bank", "relayer"].map(|name| ledgers.chains[0].user(name));
    holders.sort_unstable();
    let grant = Grant { role: Role::Issuer, holders: holders.to_vec(), threshold: 2 };
    let assignment = action(AdminAction::SetRole { token: ledgers.tokens[0], grant });
    ledgers.chains[0].run(&["bank", "relayer"], vec![assignment]).unwrap();

    let ledger = ledgers.chains[0].client_id(&ledgers.chains[1]);
    let open = Operation::OpenChannel { token: ledgers.tokens[0], ledger, daily_limit: Amount(1) };
    let mut result =
        |names: &[&str]| ledgers.chains[0].run(names, vec![open.clone()]).unwrap().result;
    assert!(!result(&["bank"]).is_ok() && !result(&["ann"]).is_ok());
    assert_eq!(result(&["bank", "relayer"]), ResultCode::Ok);
}
