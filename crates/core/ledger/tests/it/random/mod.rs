//! Generator of random histories that cover the ledger's money and administrative operations.
//!
//! A plan describes an operation only roughly. The details are filled in at execution time
//! ([`operations`]) from the current state: which pending payments are open, who holds a role, and
//! which transactions can be reversed.
//!
//! The cluster simulator (`testing/sim`) includes this module and `common` as its workload.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod actions;
mod banking;
mod loss;
mod operations;
mod payments;
mod pools;
mod run;
pub mod tables;

pub use run::{Run, run};

use proptest::prelude::*;

pub const USERS: u8 = 6;
/// The number of tokens: one without rules and four with.
pub const TOKENS: u8 = 5;
pub const SECOND_MS: u64 = 1_000;

/// The kind of operation that a plan produces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Pay,
    Issue,
    Redeem,
    OpenWallet,
    Rotate,
    Require,
    Reserve,
    Post,
    Void,
    Propose,
    Agree,
    Decline,
    Schedule,
    Cancel,
    SetAttribute,
    EraseAttribute,
    Guardians,
    Recover,
    Freeze,
    Unfreeze,
    Terms,
    SetPolicy,
    SetRole,
    Reverse,
    Order,
    Approve,
    Reject,
    Finish,
    Settle,
    Interest,
    Net,
    Limit,
    Quota,
    Suspension,
    Label,
    Close,
    Refund,
    Seize,
    ReversePart,
    Revoke,
    Allow,
    Spend,
    Netting,
    Bridge,
    Increase,
    Decrease,
    Extend,
    Split,
    Request,
    PayRequest,
    CancelRequest,
    Classify,
    DatedPayment,
    Import,
    ClosePeriod,
    InterbankTerms,
    InterbankPayment,
    SetBank,
    Prefund,
    NetBanks,
    Confirm,
    Book,
}

/// The plan of an operation. Its numbers select among the objects that exist at execution time.
#[derive(Debug, Clone)]
pub struct Plan {
    pub kind: Kind,
    pub token: u8,
    pub from: u8,
    pub to: u8,
    pub pick: u8,
    pub amount: u128,
    pub flag: bool,
}

/// The plan of a transaction.
#[derive(Debug, Clone)]
pub struct TransactionPlan {
    pub plans: Vec<Plan>,
    /// Whether all required signers sign, or only the first.
    pub all_sign: bool,
    /// A user who signs instead of the required signers.
    pub stranger: Option<u8>,
}

#[derive(Debug, Clone)]
pub struct History {
    pub blocks: Vec<(u64, Vec<TransactionPlan>)>,
    /// What happens after each block of a [replay](crate::common::failover::replay).
    pub events: Vec<u8>,
    /// The block after which the ledger is restarted.
    pub restart_after: u8,
    /// The token that most operations use.
    pub focus: u8,
}

fn kinds() -> impl Strategy<Value = Kind> {
    let money = prop_oneof![
        18 => Just(Kind::Pay), 4 => Just(Kind::Issue), 1 => Just(Kind::Redeem),
        1 => Just(Kind::OpenWallet), 1 => Just(Kind::Rotate), 2 => Just(Kind::Require),
        5 => Just(Kind::Reserve), 6 => Just(Kind::Post), 3 => Just(Kind::Void),
        3 => Just(Kind::Propose), 6 => Just(Kind::Agree), 1 => Just(Kind::Decline),
        4 => Just(Kind::Schedule), 1 => Just(Kind::Cancel),
        5 => Just(Kind::Net), 1 => Just(Kind::Limit), 1 => Just(Kind::Label),
        1 => Just(Kind::Close), 4 => Just(Kind::Refund), 3 => Just(Kind::Allow),
        4 => Just(Kind::Spend), 5 => Just(Kind::Netting), 5 => Just(Kind::Bridge),
    ];
    let actions = prop_oneof![
        1 => Just(Kind::SetAttribute), 2 => Just(Kind::EraseAttribute),
        2 => Just(Kind::Guardians), 3 => Just(Kind::Recover), 2 => Just(Kind::Freeze),
        3 => Just(Kind::Unfreeze), 3 => Just(Kind::Terms), 1 => Just(Kind::SetPolicy),
        2 => Just(Kind::SetRole), 7 => Just(Kind::Reverse), 2 => Just(Kind::Order),
        6 => Just(Kind::Approve), 1 => Just(Kind::Reject), 3 => Just(Kind::Finish),
        6 => Just(Kind::Settle), 1 => Just(Kind::Quota), 1 => Just(Kind::Suspension),
        3 => Just(Kind::Seize), 3 => Just(Kind::ReversePart), 1 => Just(Kind::Revoke),
    ];
    let payments = prop_oneof![
        2 => Just(Kind::Increase), 2 => Just(Kind::Decrease), 2 => Just(Kind::Extend),
        3 => Just(Kind::Split), 3 => Just(Kind::Request), 3 => Just(Kind::PayRequest),
        1 => Just(Kind::CancelRequest), 2 => Just(Kind::Reserve),
    ];
    let banking = prop_oneof![
        2 => Just(Kind::Classify), 4 => Just(Kind::DatedPayment), 2 => Just(Kind::Import),
        2 => Just(Kind::ClosePeriod), 2 => Just(Kind::Interest), 1 => Just(Kind::InterbankTerms),
        3 => Just(Kind::SetBank), 2 => Just(Kind::Prefund),
        8 => Just(Kind::InterbankPayment), 5 => Just(Kind::NetBanks), 3 => Just(Kind::Confirm),
        4 => Just(Kind::Book),
    ];
    prop_oneof![5 => money, 3 => actions, 1 => payments, 1 => banking]
}

fn amounts() -> impl Strategy<Value = u128> {
    prop_oneof![
        30 => 1u128..40,
        8 => 40u128..150,
        1 => Just(0),
        1 => Just(u128::MAX),
        1 => Just(u128::MAX / 2),
    ]
}

fn plans() -> impl Strategy<Value = Plan> {
    let users = || 0..USERS;
    (kinds(), 0..TOKENS, users(), users(), any::<u8>(), amounts(), any::<bool>()).prop_map(
        |(kind, token, from, to, pick, amount, flag)| Plan {
            kind,
            token: token + 1,
            from,
            to,
            pick,
            amount,
            flag,
        },
    )
}

pub fn transaction_plans() -> impl Strategy<Value = TransactionPlan> {
    let plans = prop_oneof![
        8 => prop::collection::vec(plans(), 1..2),
        2 => prop::collection::vec(plans(), 2..6),
    ];
    let stranger = prop::option::weighted(0.05, 0..USERS);
    (plans, prop::bool::weighted(0.8), stranger)
        .prop_map(|(plans, all_sign, stranger)| TransactionPlan { plans, all_sign, stranger })
}

pub fn histories() -> impl Strategy<Value = History> {
    let gap = prop_oneof![
        60 => 0..2 * SECOND_MS,
        6 => 5 * SECOND_MS..40 * SECOND_MS,
        1 => 500 * SECOND_MS..200_000 * SECOND_MS,
    ];
    let blocks =
        prop::collection::vec((gap, prop::collection::vec(transaction_plans(), 0..9)), 1..48);
    let events = prop::collection::vec(0..50u8, 64);
    (blocks, events, any::<u8>(), 1..=TOKENS).prop_map(|(blocks, events, restart_after, focus)| {
        History { blocks, events, restart_after, focus }
    })
}
