//! Tests of the budgets that scenarios cannot express: fast paths, restarts and large evidence.

use crate::batch::{BLOCK, Fixture, USERS};
use crate::common::rules::used;
use crate::common::{self, Chain, START_MS};
use crate::language::ScenarioState;
use kanjo_ledger::ops::money::reversal::inclusion;
use kanjo_ledger::{BlockContext, GROWTH_BYTES_MIN, VerifiedTransaction};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{ActionRequest, AdminAction, Condition, Reason};
use kanjo_types::quota::{QUOTA_MAX, Resource, unrecorded_result};
use kanjo_types::row::{RowChange, Value};
use kanjo_types::transaction::Refund;
use kanjo_types::{
    Amount, Genesis, Operation, PaymentId, Refusal, RelationId, ResultCode, Table, TokenId,
    TransactionId,
};

fn fixture(change: impl FnOnce(&mut Genesis)) -> Fixture {
    let Fixture { chain: Chain { mut genesis, .. }, keys } = Fixture::new();
    change(&mut genesis);
    Fixture { chain: Chain::new(genesis), keys }
}

fn signed(fixture: &Fixture, author: usize, operations: Vec<Operation>) -> VerifiedTransaction {
    let mut body = fixture.body(author, 0, 1, fixture.chain.height());
    body.operations = operations;
    fixture.chain.admit(&fixture.keys[author].sign(body)).unwrap()
}

/// The harness repeats the block in batches and in parallel, and compares the results.
#[test]
fn failures_in_one_block_exhaust_the_budget_on_every_path_and_after_a_restart() {
    let mut fixture = fixture(|genesis| genesis.rules.quotas.log_bytes = 10_000);
    let round = |salt| [fixture.pay(1, 2, 11, salt), fixture.pay(3, 4, 1, salt)];
    let payments: Vec<_> = (0..10).flat_map(round).collect();
    let outcomes = fixture.chain.block(BLOCK.time_ms, &payments);
    let recorded = |first| outcomes.iter().skip(first).step_by(2).flatten().count();
    assert_eq!((recorded(0), recorded(1)), (8, 10));
    assert_eq!(fixture.chain.ledger.auxiliary(Table::Quotas).len(), 1, "only failures write one");

    let mut restarted = fixture.chain.restart(1);
    let mut fail = |after_ms| {
        let block = BlockContext { height: 2, time_ms: BLOCK.time_ms + after_ms };
        let mut body = fixture.body(1, 2, 11, 99);
        body.valid_until_ms = block.time_ms;
        restarted.execute(block, 0, &fixture.chain.admit(&fixture.keys[1].sign(body)).unwrap())
    };
    let refused = fail(0).unwrap_err();
    assert_eq!(refused.refusal, Refusal::LogBudgetExceeded);
    assert_eq!(unrecorded_result(&refused.field), Some(ResultCode::InsufficientFunds));
    let wait_s = refused.field.split_once("retry in ").unwrap().1.split(' ').next().unwrap();
    let wait_ms = 1_000 * wait_s.parse::<u64>().unwrap();
    assert!(fail(wait_ms - 1_000).is_err() && fail(wait_ms).is_ok(), "{}", refused.field);
}

#[test]
fn an_order_writes_no_quota_record() {
    let mut fixture = fixture(|_| {});
    let mut body = fixture.body(1, 2, 1, 0);
    body.idempotency_key = Some("k".to_owned());
    body.operations.push(Operation::Label {
        target: LabelTarget::Operation(0),
        external_id: Some("order-1".to_owned()),
        category: None,
        metadata: Default::default(),
    });
    let order = fixture.chain.admit(&fixture.keys[1].sign(body)).unwrap();
    let entry = fixture.chain.block(BLOCK.time_ms, &[order]).pop().unwrap().unwrap();
    assert_eq!((entry.result, entry.rows.len()), (ResultCode::Ok, 3), "the id and two balances");
}

#[test]
fn an_officer_has_no_growth_limit_unless_anyone_can_become_one() {
    let limits = |open_tokens, log_bytes| {
        let Fixture { chain, .. } = fixture(|genesis| {
            genesis.tokens[0].issuer = "1".to_owned();
            genesis.rules.open_tokens = open_tokens;
            genesis.rules.quotas.log_bytes = log_bytes;
        });
        ["1", "2"].map(|name| chain.ledger.growth_limit(chain.genesis.user_id(name).unwrap(), 0))
    };
    assert_eq!(limits(false, 5 << 20), [QUOTA_MAX, 5 << 20]);
    assert_eq!(limits(true, 0), [GROWTH_BYTES_MIN; 2]);
}

#[test]
fn a_payroll_needs_no_log_budget() {
    let mut fixture = fixture(|genesis| {
        genesis.rules.quotas.log_bytes = 0;
        genesis.wallets.push(common::genesis_wallet("1", 1, &[("JPY", 500)]));
        genesis.wallets.extend((1..=500).map(|number| common::genesis_wallet("2", number, &[])));
    });
    let (chain, genesis) = (fixture.chain.chain(), &fixture.chain.genesis);
    let (from, payee) = (genesis.wallet_id("1", 1).unwrap(), genesis.user_id("2").unwrap());
    let salary = |number| Operation::Transfer {
        token: TokenId(1),
        from,
        to: kanjo_types::WalletId::derive(chain, payee, number),
        amount: Amount(1),
        reference: "x".repeat(64),
    };
    let payroll = signed(&fixture, 1, (1..=500).map(salary).collect());
    let entry = fixture.chain.block(START_MS, &[payroll]).pop().unwrap().unwrap();
    assert_eq!((entry.result, entry.rows.len()), (ResultCode::Ok, 501));
}

#[test]
fn only_operators_reversers_and_users_with_a_quota_for_it_send_large_evidence() {
    let operator = USERS - 1;
    let mut fixture = fixture(|genesis| genesis.rules.operators = vec![operator.to_string()]);
    let paid = fixture.chain.block(START_MS, &[fixture.pay(1, 2, 1, 0)]).pop().unwrap().unwrap();
    let blocks = &fixture.chain.blocks;
    let mut evidence = inclusion::build(&blocks[1].header, &blocks[1].entries, 0).unwrap();
    evidence.path = vec![kanjo_types::Hash::ZERO; 70_000];
    let request = ActionRequest {
        action: AdminAction::reversal(
            TokenId(1),
            vec![PaymentId { transaction: paid.record.id, posting: 0 }.into()],
        ),
        reason: Reason { code: "FRAUD".to_owned(), reference: String::new() },
        expires_ms: START_MS + 1_000,
    };
    let reversal = Operation::Action { request: Box::new(request), evidence: vec![evidence] };
    let wallet = |user: &str| fixture.chain.genesis.wallet_id(user, 0).unwrap();
    let refund = Operation::Refund(Refund {
        payment: PaymentId { transaction: TransactionId::default(), posting: 0 },
        token: TokenId(1),
        from: wallet("1"),
        to: wallet("2"),
        amount: Amount(1),
        reference: String::new(),
        evidence: vec![7; 2 << 20],
    });
    let user = fixture.chain.genesis.user_id("1").unwrap();
    let mut refusal = |author, operation: &Operation| {
        let transaction = signed(&fixture, author, vec![operation.clone()]);
        fixture.chain.block(START_MS, &[transaction]).pop().unwrap().err().map(|it| it.refusal)
    };
    // User 0 issues the token, and so holds all of its roles.
    for (author, operation) in [(1, &refund), (1, &reversal), (0, &refund)] {
        assert_eq!(refusal(author, operation), Some(Refusal::EvidenceTooLarge), "{author}");
    }
    assert_eq!([refusal(0, &reversal), refusal(operator, &refund)], [None, None]);
    let raise = Operation::SetQuota { user, resource: Resource::LogBytes, limit: Some(3 << 20) };
    assert_eq!([refusal(operator, &raise), refusal(1, &refund)], [None, None]);
    assert_eq!(refusal(1, &refund), Some(Refusal::LogBudgetExceeded));
    assert!(used(&fixture.chain.ledger, user).log_bytes > 2 << 20);
}

#[test]
fn a_refusal_does_not_tell_whether_a_padded_payment_would_have_succeeded() {
    let mut fixture = fixture(|genesis| genesis.rules.quotas.log_bytes = 3_000);
    let padding = Operation::Require { condition: Condition::NotBefore { time_ms: 0 } };
    let refusals = [1, 11].map(|amount| {
        let mut operations = fixture.body(1, 2, amount, 0).operations;
        operations.extend(vec![padding.clone(); 1_000]);
        let probe = signed(&fixture, 1, operations);
        fixture.chain.block(START_MS, &[probe]).pop().unwrap().unwrap_err()
    });
    assert_eq!((refusals[0].refusal, &refusals[0]), (Refusal::LogBudgetExceeded, &refusals[1]));
}

#[test]
fn only_a_sender_of_large_evidence_records_a_transaction_of_over_16_mib_decoded() {
    let mut fixture = fixture(|genesis| genesis.rules.operators = vec!["0".to_owned()]);
    let mut refusal = |author, nulls| {
        let changes = vec![RowChange::Insert { values: vec![Value::Null; nulls] }];
        let (relation, definition) = (RelationId(1), kanjo_types::Hash::ZERO);
        let write =
            signed(&fixture, author, vec![Operation::Write { relation, definition, changes }]);
        fixture.chain.block(START_MS, &[write]).pop().unwrap().err().map(|it| it.refusal)
    };
    let refusals = [refusal(1, 500_000), refusal(1, 550_000), refusal(0, 550_000)];
    assert_eq!(refusals, [None, Some(Refusal::TooLarge), None]);
}

/// Returns a ledger in which a thief has used up all that `alice` has for free, and left her key.
fn after_a_theft() -> ScenarioState {
    let mut state = ScenarioState::new();
    state.line("rules: quota log_bytes 0, quota storage_bytes 0");
    state.line("start: bank operates, bank issues JPY, alice holds 1 JPY");
    for _ in 1..64 {
        state.line("| 0 | alice | changes keys to alice | ok |");
    }
    state.line("| 0 | alice | changes keys to alice | refused: log_budget_exceeded |");
    state
}

#[test]
fn a_thief_cannot_use_up_the_replacement_of_keys_and_it_is_bounded() {
    let mut state = after_a_theft();
    let refused = "refused: log_budget_exceeded";
    for (time, who, does, result) in [
        (0, "alice", "revokes authority", "ok"),
        (0, "alice", "revokes authority", refused),
        (0, "alice", "changes keys to alice; revokes authority", refused),
        (0, "alice", "changes keys to second; 3 x revokes authority", refused),
        (1, "alice", "changes keys to second; revokes authority", "ok"),
        (2, "alice with second", "changes keys to third; revokes authority", refused),
        (2, "alice with second", "revokes authority", refused),
        (3_601, "alice with second", "changes keys to third; revokes authority", "ok"),
    ] {
        state.line(&format!("| {time} | {who} | {does} | {result} |"));
    }
}

#[test]
fn a_recovered_user_revokes_without_a_budget() {
    let mut state = after_a_theft();
    state.line("| 0 | alice | revokes authority | ok |");
    state.line("| 0 | bank | sets quota storage_bytes of alice to 9000 | ok |");
    state.line("| 0 | alice + bank | names guardians bank after 60 s | ok |");
    state.line("| 0 | bank | recovers alice with second as r | ok |");
    state.line("| 61 | bank | finishes r | ok |");
    state.line("| 62 | alice with second | revokes authority | ok |");
}
