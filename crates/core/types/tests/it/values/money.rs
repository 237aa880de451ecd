//! Fixed test values: the money and governance operations and their payloads.

use super::*;
use kanjo_types::journal::{Account, AccountPair, NumberedPosting, Posting, PostingKind};
use kanjo_types::money::{
    ActionRequest, AdminAction, Condition, Direction, FreezeTarget, Grant, Leg, Loss,
    OnInsufficientFunds, PaymentPart, Reason, Recurrence, ReversalEvidence, Role, StateEvidence,
    attribute_commitment,
};
use kanjo_types::policy::{ClassLimits, ClawbackPolicy, Fee, Policy, ReversalRule};
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::transaction::{LEDGER, PayRequest, RequestPayment, Reserve, Schedule, Split};
use kanjo_types::{ActionId, BundleId, ClaimId, PaymentRequestId, PendingId, ScheduleId};

pub const LATER_MS: u64 = 1_767_312_000_000;

pub fn pending_id() -> PendingId {
    PendingId::derive(TransactionId(filled(0xc1)), 0, 0)
}

pub fn bundle_id() -> BundleId {
    BundleId::derive(TransactionId(filled(0xc1)), 1, 0)
}

const OTHER_WALLET: kanjo_types::WalletId = kanjo_types::WalletId([0x5e; 16]);

pub fn schedule_id() -> ScheduleId {
    ScheduleId::derive(TransactionId(filled(0xc1)), 2, 0)
}

pub fn action_id() -> ActionId {
    ActionId::derive(TransactionId(filled(0xc1)), 3, 0)
}

pub fn claim_id() -> ClaimId {
    ClaimId::derive(TransactionId(filled(0xc1)), 3, 1)
}

/// Returns the genesis users in ascending order.
pub fn all_users() -> Vec<UserId> {
    let genesis = genesis();
    let mut users: Vec<UserId> =
        ["bank", "alice", "board"].iter().filter_map(|name| genesis.user_id(name)).collect();
    users.sort_unstable();
    users
}

/// Returns the genesis users other than the bank.
pub fn others() -> Vec<UserId> {
    let bank = genesis().user_id("bank").expect("bank");
    all_users().into_iter().filter(|user| *user != bank).collect()
}

pub fn policy() -> Policy {
    let limits = |max_day| ClassLimits {
        max_balance: Some(Amount(1_000_000)),
        max_payment: None,
        max_day: Some(Amount(max_day)),
    };
    Policy {
        supply_cap: Some(Amount(1_000_000_000)),
        freezable: true,
        reversal: Some(ReversalRule { window_ms: 259_200_000, clawback: ClawbackPolicy::Claim }),
        fee: Some(Fee { treasury: Some(ids().2), ..Fee::new(Amount(3), 25, ids().2) }),
        allow_list: false,
        credit: true,
        floors: true,
        classes: vec![limits(50_000), limits(500_000)],
        notice_ms: 2_592_000_000,
        seizable: true,
        limits_per_user: true,
        max_interest_ppm: Some(180_000),
        amendments: kanjo_types::policy::Amendments::Controls,
    }
}

pub fn grant(role: Role) -> Grant {
    Grant { role, holders: all_users(), threshold: 2 }
}

pub fn conditions() -> Vec<Condition> {
    let (_, _, wallet, other) = ids();
    let (token, amount) = (TokenId(1), Amount(1_250));
    vec![
        Condition::BalanceAtLeast { wallet, token, amount },
        Condition::BalanceAtMost { wallet: other, token, amount },
        Condition::StateIs { wallet, token, state: filled(0xd1) },
        Condition::Approved { wallet: other, token },
        Condition::NotBefore { time_ms: 1_767_225_600_000 },
        Condition::NotAfter { time_ms: LATER_MS },
    ]
}

pub fn legs() -> Vec<Leg> {
    let (_, _, from, to) = ids();
    let leg = |from, to, amount, reference: &str| Leg {
        token: TokenId(1),
        from,
        to,
        amount: Amount(amount),
        reference: reference.to_owned(),
    };
    vec![leg(from, to, 100, "delivery"), leg(to, from, 7, "")]
}

pub fn reason() -> Reason {
    Reason { code: "COURT_ORDER".to_owned(), reference: "file 7/2026".to_owned() }
}

pub fn actions() -> Vec<(&'static str, AdminAction)> {
    let (_, user, wallet, _) = ids();
    let (token, amount) = (TokenId(1), Amount(1_250));
    let (direction, until_ms) = (Direction::Outgoing, Some(LATER_MS));
    let freeze = |target| AdminAction::Freeze { token, target, direction, until_ms };
    let (credit, floor) = (Amount::ZERO, Amount(500));
    let payment =
        |byte| kanjo_types::PaymentId { transaction: TransactionId(filled(byte)), posting: 2 };
    let (payments, trail) = (vec![payment(1).into()], vec![payment(2).into()]);
    let (value_date, overdraw) = (Some(banking::date()), vec![wallet]);
    vec![
        ("action: issue", AdminAction::Issue { token, to: wallet, amount }),
        ("action: redeem", AdminAction::Redeem { token, from: wallet, amount }),
        ("action: freeze a wallet", freeze(FreezeTarget::Wallet(wallet))),
        ("action: freeze a user", freeze(FreezeTarget::User(user))),
        (
            "action: freeze the token",
            AdminAction::Freeze {
                token,
                target: FreezeTarget::Token,
                direction: Direction::Both,
                until_ms: None,
            },
        ),
        (
            "action: unfreeze",
            AdminAction::Unfreeze { token, target: FreezeTarget::Token, freeze: action_id() },
        ),
        (
            "action: set_terms",
            AdminAction::SetTerms { token, wallet, approved: true, class: 1, credit, floor },
        ),
        ("action: reverse", AdminAction::Reverse { token, payments, trail, value_date, overdraw }),
        ("action: set_policy", AdminAction::SetPolicy { token, policy: Box::new(policy()) }),
        ("action: set_role", AdminAction::SetRole { token, grant: grant(Role::Reverser) }),
        ("action: recover", AdminAction::Recover { user, access: Box::new(alice()) }),
        (
            "action: close_period",
            AdminAction::ClosePeriod {
                token,
                through: banking::date(),
                height: 7,
                trial_balance: banking::closing().digest(token, banking::date()),
                lines: banking::closing().lines(),
            },
        ),
        (
            "action: book",
            AdminAction::Book {
                token,
                from: wallet,
                to: OTHER_WALLET,
                amount: Amount(900),
                value_date: Some(banking::date()),
            },
        ),
        ("action: audit", AdminAction::Audit { token, height: 7, header: header().hash() }),
        (
            "action: seize",
            AdminAction::Seize {
                token,
                from: wallet,
                to: OTHER_WALLET,
                amount: Amount(700),
                loss: Some(Loss::Payment(payment(1))),
                value_date: None,
            },
        ),
        (
            "action: reinstate",
            AdminAction::Reinstate {
                token,
                payments: vec![PaymentPart { payment: payment(1), amount: Some(Amount(700)) }],
                value_date: None,
                overdraw: Vec::new(),
            },
        ),
        ("action: cancel_claim", AdminAction::CancelClaim { token, claim: claim_id() }),
    ]
}

pub fn evidence() -> ReversalEvidence {
    let records = records();
    let of = |name: &str| {
        let found = records.iter().find(|(of, _)| *of == name);
        found.map(|(_, record)| record.clone()).expect("a record of this name")
    };
    let Record::Transaction(record) = of("transaction") else { panic!("a transaction") };
    let Record::WalletState(state) = of("later wallet state") else { panic!("a state") };
    let accounts =
        AccountPair { from: Account::Issuance, to: Account::Balance(WalletId([0xe3; 16])) };
    let posting = Posting::new(PostingKind::Issue, TokenId(1), accounts, Amount(5));
    let postings = vec![NumberedPosting { number: 2, posting }];
    ReversalEvidence {
        header: header(),
        record: *record,
        receipt: receipts().swap_remove(0).1,
        path: vec![filled(0xe1), filled(0xe2)],
        states: vec![StateEvidence { index: 1, path: vec![filled(0xe4)], state, postings }],
    }
}

/// Returns the user operations that may appear at any position in a transaction.
pub fn operations() -> Vec<(&'static str, Operation)> {
    let order = |action| Box::new(ActionRequest { action, reason: reason(), expires_ms: LATER_MS });
    let mut all = vec![("require", Operation::Require { condition: conditions()[0] })];
    all.extend(payments());
    all.extend(attributes());
    for (name, action) in actions() {
        all.push((name, Operation::Action { request: order(action), evidence: vec![] }));
    }
    let action = action_id();
    let delay_ms = 604_800_000;
    let grant = grant(Role::Guardian);
    all.extend([
        ("set_guardians", Operation::SetGuardians { grant, delay_ms }),
        ("approve_action", Operation::ApproveAction { action, evidence: vec![evidence()] }),
        ("reject_action", Operation::RejectAction { action }),
        ("finish_action", Operation::FinishAction { action }),
        ("settle_claim", Operation::SettleClaim { claim: claim_id() }),
    ]);
    all
}

fn payments() -> Vec<(&'static str, Operation)> {
    let (_, agent, from, to) = ids();
    let (token, amount, expires_ms) = (TokenId(1), Amount(1_250), LATER_MS);
    let (pending, bundle, schedule) = (pending_id(), bundle_id(), schedule_id());
    let reserve = |agent, linked, reference: &str| {
        Operation::Reserve(Reserve {
            token,
            from,
            to,
            amount,
            expires_ms,
            agent,
            linked,
            reference: reference.to_owned(),
            tolerance: if agent.is_none() { Amount(250) } else { Amount::ZERO },
        })
    };
    let request = request_id();
    let third = Portion::Share { numerator: 1, denominator: 3 };
    let parts = [Portion::Amount(Amount(100)), third, Portion::Remainder];
    let parts = parts.map(|portion| SplitPart { to, portion }).to_vec();
    let split = |amount| {
        Operation::Split(Split {
            token,
            from,
            amount,
            parts: parts.clone(),
            reference: "order".to_owned(),
        })
    };
    let reference = "invoice".to_owned();
    let (conditions, legs) = (conditions(), legs());
    vec![
        ("reserve", reserve(None, false, "")),
        ("reserve, linked, with an agent", reserve(Some(agent), true, "hotel")),
        ("post", Operation::Post { pending, amount: None, keep_rest: false }),
        ("post a part", Operation::Post { pending, amount: Some(Amount(1_000)), keep_rest: true }),
        ("increase_hold", Operation::IncreaseHold { pending, token, amount }),
        ("decrease_hold", Operation::DecreaseHold { pending, amount }),
        ("extend_hold", Operation::ExtendHold { pending, expires_ms }),
        ("split", split(Some(amount))),
        ("split all that is there", split(None)),
        (
            "request_payment",
            Operation::RequestPayment(RequestPayment { token, to, amount, expires_ms, reference }),
        ),
        ("pay_request", Operation::PayRequest(PayRequest { request, token, from, to, amount })),
        ("cancel_request", Operation::CancelRequest { request }),
        ("void", Operation::Void { pending }),
        (
            "propose_bundle",
            Operation::ProposeBundle { parties: others(), conditions, legs, expires_ms },
        ),
        ("agree_bundle", Operation::AgreeBundle { bundle }),
        ("decline_bundle", Operation::DeclineBundle { bundle }),
        ("schedule", plan(None, None, OnInsufficientFunds::Skip)),
        (
            "schedule each day",
            plan(Some(Recurrence::Milliseconds(86_400_000)), None, OnInsufficientFunds::Stop),
        ),
        (
            "schedule each month",
            plan(
                Some(Recurrence::Months(1)),
                Some(12),
                OnInsufficientFunds::Retry { after_ms: 3_600_000, times: 3 },
            ),
        ),
        ("schedule that may wait", plan(None, None, OnInsufficientFunds::Wait { priority: 3 })),
        ("cancel_schedule", Operation::CancelSchedule { schedule }),
    ]
}

fn plan(
    every: Option<Recurrence>,
    times: Option<u32>,
    on_insufficient_funds: OnInsufficientFunds,
) -> Operation {
    let (_, _, from, to) = ids();
    Operation::Schedule(Schedule {
        token: TokenId(1),
        from,
        to,
        amount: Amount(80_000),
        first_ms: LATER_MS,
        every,
        times,
        on_insufficient_funds,
        reference: "rent".to_owned(),
    })
}

fn attributes() -> Vec<(&'static str, Operation)> {
    let user = ids().1;
    let name = || "legal_name".to_owned();
    let commitment = attribute_commitment(&[5; 32], "legal_name", "山田 花子");
    vec![
        ("set_attribute", Operation::SetAttribute { user, name: name(), commitment }),
        ("erase_attribute", Operation::EraseAttribute { user, name: name() }),
    ]
}

pub fn request_id() -> PaymentRequestId {
    PaymentRequestId::derive(TransactionId(filled(0xc1)), 5, 0)
}

pub fn of_the_ledger() -> Vec<(&'static str, Operation)> {
    let (pending, schedule) = (pending_id(), schedule_id());
    vec![
        ("expire_pending", Operation::ExpirePending { pending }),
        ("run_schedule", Operation::RunSchedule { schedule, version: 3 }),
        ("expire_request", Operation::ExpireRequest { request: request_id() }),
    ]
}

/// Returns a transaction that the bank (key 0) and the board (keys 1 to 3) sign together.
pub fn by_bank_and_board() -> SignedTransaction {
    let (_, _, from, to) = ids();
    let board = genesis().user_id("board").expect("board");
    let body = body(vec![Operation::Parties { users: vec![board] }, pay(from, to, 1)]);
    let id = body.id();
    let sign = |key, kind, seed| {
        let signature = secret(kind, seed).sign(&id.0);
        KeySignature::new(key, signature)
    };
    let signatures = vec![
        sign(0, KeyKind::Ed25519, 1),
        sign(1, KeyKind::Ed25519, 3),
        sign(3, KeyKind::Secp256k1, 3),
    ];
    SignedTransaction { body, signatures }
}

/// Returns a system transaction, which has no signatures.
pub fn by_the_ledger() -> SignedTransaction {
    let (_, run) = of_the_ledger().swap_remove(1);
    let mut body = body(vec![run]);
    body.author = LEDGER;
    body.salt = 0;
    body.valid_until_ms = LATER_MS;
    SignedTransaction { body, signatures: vec![] }
}
