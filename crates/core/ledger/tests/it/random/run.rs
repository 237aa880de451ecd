//! Runs a history on a chain and records what is needed to replay it in other ways.

use super::banking::BANKS;
use super::{History, Kind, Plan, TOKENS, TransactionPlan, USERS};
use crate::common::{self, Chain, KeySet, START_MS};
use kanjo_ledger::{BlockContext, VerifiedTransaction};
use kanjo_types::money::{
    ActionRequest, AdminAction, Grant, Leg, OnInsufficientFunds, Reason, Role,
};
use kanjo_types::policy::{ClassLimits, ClawbackPolicy, Fee, Policy, ReversalRule};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::{CreateToken, RefusalError, Reserve, Schedule};
use kanjo_types::{
    Amount, BundleId, Genesis, KeySignature, Operation, PendingId, ScheduleId, SignedTransaction,
    TokenId, UserId, WalletId,
};
use std::collections::{BTreeMap, BTreeSet};

const KEY_SETS: u8 = 3;
const VALID_MS: u64 = 30_000;

/// One executed block: its inputs and their results, and its timer transactions.
pub struct ExecutedBlock {
    pub context: BlockContext,
    pub items: Vec<(VerifiedTransaction, Result<Entry, RefusalError>)>,
    pub due: Vec<Entry>,
    pub next_due_ms: Option<u64>,
    pub work: u64,
}

pub struct Run {
    pub chain: Chain,
    pub executed: Vec<ExecutedBlock>,
    /// For each kind of operation, how often it occurred in a successful transaction.
    pub done: BTreeMap<Kind, u32>,
    pub users: Vec<UserId>,
    pub key_sets: Vec<Vec<KeySet>>,
    /// The unit of expiry times and schedule delays, in milliseconds. Short runs shorten it.
    pub delay_unit_ms: u64,
    salt: u64,
}

/// Returns the charter of a token. Token 1 has no rules.
pub fn charter(run_wallet: impl Fn(u8) -> WalletId, token: u8) -> Policy {
    let limit = |amount: u128| Some(Amount(amount));
    let reversal = |window_ms, clawback| Some(ReversalRule { window_ms, clawback });
    let fee =
        |flat, basis_points, user| Some(Fee::new(Amount(flat), basis_points, run_wallet(user)));
    match token {
        1 => Policy::default(),
        2 => Policy {
            supply_cap: limit(5_000),
            freezable: true,
            reversal: reversal(600_000, ClawbackPolicy::Claim),
            fee: fee(1, 100, 0),
            allow_list: true,
            credit: true,
            floors: true,
            classes: vec![
                ClassLimits {
                    max_balance: limit(600),
                    max_payment: limit(120),
                    max_day: limit(300),
                },
                ClassLimits { max_day: limit(90), ..ClassLimits::default() },
            ],
            notice_ms: 5_000,
            seizable: true,
            limits_per_user: true,
            max_interest_ppm: None,
            amendments: kanjo_types::policy::Amendments::Limits,
        },
        3 => Policy { reversal: reversal(60_000, ClawbackPolicy::Refuse), credit: true, ..plain() },
        4 => Policy {
            reversal: reversal(600_000, ClawbackPolicy::Follow),
            freezable: true,
            seizable: true,
            ..plain()
        },
        _ => Policy {
            reversal: reversal(600_000, ClawbackPolicy::Claim),
            fee: fee(0, 500, 1),
            credit: true,
            ..plain()
        },
    }
}

fn plain() -> Policy {
    Policy::default()
}

fn key_set(user: u8, version: u8) -> KeySet {
    KeySet::single(&format!("user {user} keys {version}"))
}

fn ordered(action: AdminAction, expires_ms: u64) -> Operation {
    let reason = Reason { code: "START".to_owned(), reference: String::new() };
    let request = Box::new(ActionRequest { action, reason, expires_ms });
    Operation::Action { request, evidence: Vec::new() }
}

impl Run {
    /// Adds the generator's users, and the one token of the genesis, to `genesis`.
    pub fn populate(genesis: &mut Genesis) {
        genesis.rules.operators.push("0".to_owned());
        genesis.cluster.governors.push("0".to_owned());
        genesis.cluster.threshold = genesis.cluster.threshold.max(1);
        genesis.rules.contracts = Some(kanjo_types::contract::ContractRules::open(7_001));
        for user in 0..USERS {
            let name = user.to_string();
            genesis.users.push(common::genesis_user(&name, &key_set(user, 0)));
            let held: &[(&str, u128)] = if user == 5 { &[] } else { &[("JPY", 100)] };
            genesis.wallets.push(common::genesis_wallet(&name, 0, held));
        }
        genesis.tokens.push(common::genesis_token("JPY", "0"));
    }

    /// Starts from a [populated](Self::populate) genesis.
    pub fn new(genesis: Genesis) -> Self {
        let mut chain = Chain::new(genesis);
        chain.compared_every = 16;
        let key_sets: Vec<Vec<KeySet>> = (0..USERS)
            .map(|user| (0..KEY_SETS).map(|keys| key_set(user, keys)).collect())
            .collect();
        let id = |sets: &Vec<KeySet>| UserId::derive(chain.chain(), &sets[0].access, 0);
        let users = key_sets.iter().map(id).collect();
        let (executed, done) = (Vec::new(), BTreeMap::new());
        Self { chain, executed, done, users, key_sets, delay_unit_ms: super::SECOND_MS, salt: 0 }
    }

    pub fn user(&self, number: u8) -> UserId {
        self.users[usize::from(number)]
    }

    /// Returns one of a user's wallets, almost always the first.
    pub fn wallet(&self, user: u8, pick: u8) -> WalletId {
        let number = u64::from(pick >= 250);
        WalletId::derive(self.chain.chain(), self.user(user), number)
    }

    pub fn time_ms(&self) -> u64 {
        self.executed.last().map_or(START_MS, |executed| executed.context.time_ms)
    }

    /// Returns the first transaction, which creates the tokens with rules, approves and funds
    /// wallets, grants some credit, opens the books and connects the banks.
    pub fn setup(&mut self, time_ms: u64) -> SignedTransaction {
        let mut operations = Vec::new();
        for token in 2..=TOKENS {
            operations.push(Operation::CreateToken(CreateToken {
                symbol: format!("T{token}"),
                name: "a token".to_owned(),
                decimals: 0,
                issuer: self.user(0),
                policy: Box::new(charter(|user| self.wallet(user, 0), token)),
                grants: Vec::new(),
            }));
            for user in 0..USERS {
                let action = AdminAction::SetTerms {
                    token: TokenId(u32::from(token)),
                    wallet: self.wallet(user, 0),
                    approved: token == 2,
                    class: 0,
                    credit: Amount(if user == 1 && token != 4 { 40 } else { 0 }),
                    floor: Amount::ZERO,
                };
                operations.push(ordered(action, time_ms + VALID_MS));
                if user < 5 {
                    operations.push(Operation::Issue {
                        token: TokenId(u32::from(token)),
                        to: self.wallet(user, 0),
                        amount: Amount(if user == 0 { 200 } else { 50 }),
                    });
                }
            }
        }
        operations.extend(self.banking_setup());
        for (token, role, other) in [
            (2, Role::Freezer, 3),
            (4, Role::Reverser, 2),
            (5, Role::Approver, 1),
            (3, Role::Issuer, 1),
        ] {
            let mut holders = vec![self.user(0), self.user(other)];
            holders.sort_unstable();
            let grant = Grant { role, holders, threshold: 2 };
            let action = AdminAction::SetRole { token: TokenId(token), grant };
            operations.push(ordered(action, time_ms + VALID_MS));
        }
        let signers: Vec<_> = (0..BANKS).map(|bank| self.user(bank)).collect();
        self.signed(&signers, operations, time_ms)
    }

    /// Returns transactions that create and finish holds, bundles and schedules in many partitions,
    /// so that later ones find rows to retire.
    fn finished_items(&mut self) -> [SignedTransaction; 2] {
        const EACH: u32 = 24;
        let (token, amount, reference) = (TokenId(1), Amount(1), String::new);
        let (from, to, later_ms) = (self.wallet(0, 0), self.wallet(1, 0), START_MS + VALID_MS);
        let create = [
            Operation::Reserve(Reserve {
                token,
                from,
                to,
                amount,
                expires_ms: later_ms,
                agent: Some(self.user(0)),
                linked: false,
                reference: reference(),
                tolerance: Amount::ZERO,
            }),
            Operation::ProposeBundle {
                parties: vec![self.user(1)],
                conditions: Vec::new(),
                legs: vec![Leg { token, from: to, to: from, amount, reference: reference() }],
                expires_ms: later_ms,
            },
            Operation::Schedule(Schedule {
                token,
                from,
                to,
                amount,
                first_ms: later_ms,
                every: None,
                times: None,
                on_insufficient_funds: OnInsufficientFunds::Skip,
                reference: reference(),
            }),
        ];
        let create = (0..EACH).flat_map(|_| create.clone()).collect();
        let created = self.signed(&[self.user(0)], create, START_MS);
        let id = created.body.id();
        let finish = (0..EACH).flat_map(|at| {
            [
                Operation::Void { pending: PendingId::derive(id, 3 * at, 0) },
                Operation::DeclineBundle { bundle: BundleId::derive(id, 3 * at + 1, 0) },
                Operation::CancelSchedule { schedule: ScheduleId::derive(id, 3 * at + 2, 0) },
            ]
        });
        [created, self.signed(&[self.user(0)], finish.collect(), START_MS)]
    }

    /// Returns a transaction that places holds in the tokens with fees. They last longer than most
    /// histories, so that those change them several times.
    fn lasting_holds(&mut self) -> SignedTransaction {
        let hold = |(token, payer, amount): (u32, u8, u128)| {
            Operation::Reserve(Reserve {
                token: TokenId(token),
                from: self.wallet(payer, 0),
                to: self.wallet(3, 0),
                amount: Amount(amount),
                expires_ms: START_MS + 20 * VALID_MS,
                agent: None,
                linked: false,
                reference: String::new(),
                tolerance: Amount(30),
            })
        };
        let holds = [(2, 2, 25), (5, 0, 90)].map(hold).to_vec();
        self.signed(&[self.user(0), self.user(2)], holds, START_MS)
    }

    /// Executes the first block.
    fn make_tokens(&mut self) {
        let first = [self.setup(START_MS)].into_iter().chain(self.finished_items());
        let first = first.chain([self.lasting_holds()]);
        let first = first.map(|signed| self.chain.admit(&signed).expect("well formed")).collect();
        self.block(START_MS, first);
        for (_, done) in &self.executed[0].items {
            assert!(done.as_ref().is_ok_and(|entry| entry.result.is_ok()), "{done:?}");
        }
    }

    /// Returns the user's current keys.
    fn keys_of(&self, user: UserId) -> &KeySet {
        let access = &self.chain.ledger.users().get(&user).expect("a user").access;
        let mut sets = self.key_sets.iter().flatten();
        sets.find(|set| set.access == *access).expect("known keys")
    }

    /// Builds a transaction signed by all `signers`, the first of whom is the author.
    pub fn signed(
        &mut self,
        signers: &[UserId],
        mut operations: Vec<Operation>,
        time_ms: u64,
    ) -> SignedTransaction {
        self.salt += 1;
        let author = signers[0];
        let others: BTreeSet<UserId> =
            signers.iter().copied().filter(|user| *user != author).collect();
        if !others.is_empty() {
            operations.insert(0, Operation::Parties { users: others.iter().copied().collect() });
        }
        let chain = self.chain.chain();
        let body = common::body(chain, author, time_ms + VALID_MS, self.salt, operations);
        let mut signed = self.keys_of(author).sign(body);
        for (offset, other) in (1u8..).zip(others) {
            let more = self.keys_of(other).sign(signed.body.clone()).signatures;
            let counted = |one: KeySignature| KeySignature { key: one.key + offset, ..one };
            signed.signatures.extend(more.into_iter().map(counted));
        }
        signed
    }

    fn block(&mut self, time_ms: u64, transactions: Vec<VerifiedTransaction>) {
        let transactions: Vec<VerifiedTransaction> =
            transactions.into_iter().map(|one| self.chain.with_headers(one)).collect();
        let outcomes = self.chain.block(time_ms, &transactions);
        let block = self.chain.blocks.last().unwrap();
        let due = block.entries[..self.chain.due].to_vec();
        let context = BlockContext { height: self.chain.height(), time_ms };
        let items = transactions.into_iter().zip(outcomes).collect();
        let next_due_ms = self.chain.ledger.next_due_ms();
        self.executed.push(ExecutedBlock {
            context,
            items,
            due,
            next_due_ms,
            work: self.chain.work,
        });
    }

    /// Builds and signs a planned transaction, if the state allows it.
    pub fn transaction(
        &mut self,
        planned: &TransactionPlan,
        focus: u8,
        time_ms: u64,
    ) -> Option<SignedTransaction> {
        let mut operations = Vec::new();
        let mut signers: Vec<UserId> = Vec::new();
        for plan in &planned.plans {
            let token = if plan.amount % 5 < 3 { focus } else { plan.token };
            let plan = Plan { token, ..plan.clone() };
            let before = match plan.kind {
                Kind::Net => self.fund_waiting(plan.pick),
                Kind::Settle if plan.to > 1 => self.fund_debtor(&plan),
                _ => self.value_date(&plan, time_ms),
            };
            for (operation, needed) in before.into_iter().chain([self.operation(&plan, time_ms)?]) {
                operations.push(operation);
                signers.extend(needed);
            }
        }
        if !planned.all_sign {
            signers.truncate(1);
        }
        if let Some(stranger) = planned.stranger {
            signers = vec![self.user(stranger)];
        }
        let has_keys = signers.iter().all(|signer| self.users.contains(signer));
        has_keys.then(|| self.signed(&signers, operations, time_ms))
    }

    fn count(&mut self, planned_transactions: &[&TransactionPlan]) {
        let executed = self.executed.last().unwrap();
        for (planned, (_, outcome)) in planned_transactions.iter().zip(&executed.items) {
            if outcome.as_ref().is_ok_and(|entry| entry.result.is_ok()) {
                for plan in &planned.plans {
                    *self.done.entry(plan.kind).or_default() += 1;
                }
            }
        }
    }
}

/// Runs a history. [`Chain`] checks the invariants after every block.
pub fn run(history: &History) -> Run {
    let mut genesis = common::empty_genesis();
    // The shortest retention period, which most histories cross.
    (genesis.rules.replay_window_ms, genesis.rules.idempotency_window_ms) = (VALID_MS, 1_000);
    Run::populate(&mut genesis);
    let mut run = Run::new(genesis);
    run.make_tokens();
    for (number, (gap, planned_transactions)) in history.blocks.iter().enumerate() {
        let time_ms = run.time_ms() + gap;
        let mut admitted = Vec::new();
        let mut admitted_plans = Vec::new();
        for planned in planned_transactions {
            let signed = run.transaction(planned, history.focus, time_ms);
            // Validation refuses zero amounts and a few other invalid operations here.
            if let Some(verified) = signed.and_then(|signed| run.chain.admit(&signed).ok()) {
                admitted.push(verified);
                admitted_plans.push(planned);
            }
        }
        run.block(time_ms, admitted);
        run.count(&admitted_plans);
        if history.events[number] < 8 {
            run.chain.keep_store();
        }
    }
    run.chain.compare();
    run
}
