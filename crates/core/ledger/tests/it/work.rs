//! Tests of the work budgets, and of work that the ledger does later: due schedules and the purge
//! of dropped tables.

use crate::common::replica::Replica;
use crate::common::rules::used;
use crate::common::{START_MS, all_rows, empty_genesis, genesis_token, genesis_wallet};
use crate::tables::{Fixture, TABLE, create, definition, unique, values};
use bytes::Bytes;
use kanjo_ledger::block::validate::{BlockMismatch, check_block, reexecute};
use kanjo_ledger::{BLOCK_WORK_MAX, BlockContext, TRANSACTION_WORK_MAX, VerifiedTransaction};
use kanjo_types::expression::{Expression, Step};
use kanjo_types::money::{OnInsufficientFunds, Recurrence, SCHEDULE_FAILURES_MAX};
use kanjo_types::outcome::Refusal;
use kanjo_types::record::RowKey;
use kanjo_types::relation::{Column, ColumnType, Constraint, Definition, RelationChange, Rule};
use kanjo_types::row::{ByteRange, RowChange, RowSelection, Value};
use kanjo_types::transaction::Schedule;
use kanjo_types::{
    Amount, Operation, Record, RelationId, ResultCode, SignedTransaction, Table, TokenId, codec,
};

fn inserts(count: i64) -> Vec<RowChange> {
    (0..count).map(|id| RowChange::Insert { values: values(id, None, None) }).collect()
}

pub fn fill(fixture: &mut Fixture, rows: i64) {
    assert_eq!(fixture.run(vec![create("t", definition())]).result, ResultCode::Ok);
    assert_eq!(fixture.run(vec![fixture.write(inserts(rows))]).result, ResultCode::Ok);
}

fn admitted(fixture: &Fixture, all: &[SignedTransaction]) -> Vec<VerifiedTransaction> {
    all.iter().map(|one| fixture.chain.admit(one).expect("well formed")).collect()
}

/// Returns the ledger as a restart would recover it, and the context of the next block.
pub fn restarted(fixture: &Fixture) -> (Replica, BlockContext) {
    let ledger = fixture.chain.restart(fixture.chain.blocks.len() - 1);
    (ledger, BlockContext { height: fixture.chain.height() + 1, time_ms: START_MS })
}

#[test]
fn range_conditions_fill_a_block_and_followers_reject_a_longer_one() {
    let mut fixture = Fixture::new();
    fill(&mut fixture, 1_024);
    // It examines the rows that changed after the table was created, and selects none.
    let rows = vec![RowSelection {
        columns: Vec::new(),
        ranges: vec![ByteRange { from: vec![0], to: vec![0] }],
    }];
    let scan = Operation::RequireUnchanged { relation: TABLE, height: 1, rows };
    let flood: Vec<_> = (0..2).map(|_| fixture.sign(vec![scan.clone(); 1_030])).collect();

    let (mut follower, context) = restarted(&fixture);
    let raws = flood.iter().map(|one| Bytes::from(codec::to_bytes(one))).collect();
    let block = check_block(fixture.chain.chain(), raws, |batch| follower.look_up(batch)).unwrap();
    let mismatch = reexecute(&mut follower, context, block, &mut |_| Vec::new()).err();
    assert!(
        matches!(mismatch, Some(BlockMismatch::Transaction { position: 1, .. })),
        "{mismatch:?}"
    );

    // They fail, but their work counts.
    let mut outcomes = fixture.chain.block(START_MS, &admitted(&fixture, &flood));
    assert_eq!(outcomes.pop().unwrap().unwrap_err().refusal, Refusal::Overloaded);
    assert!(outcomes.into_iter().all(|one| one.unwrap().result == ResultCode::WorkLimit));
    assert!(fixture.chain.work >= BLOCK_WORK_MAX);
    assert_eq!(fixture.chain.work, follower.block_work());
    assert_eq!(fixture.run(vec![scan]).result, ResultCode::Ok, "the next block has a new budget");
}

#[test]
fn rows_of_nulls_weigh_their_decoded_size_in_a_transaction_and_in_a_block() {
    let mut fixture = Fixture::new();
    let column = |number| Column::new(format!("c{number}"), ColumnType::Bigint);
    let wide = Definition {
        columns: (0..1_600).map(column).collect(),
        key: vec![0],
        ..Definition::default()
    };
    assert_eq!(fixture.run(vec![create("t", wide)]).result, ResultCode::Ok);
    // A row has 1.8 KB encoded and 52 KB decoded, so it weighs 51 instead of 14.
    let mut write = |ids: std::ops::Range<i64>| {
        let values = |id| [vec![Value::Integer(id)], vec![Value::Null; 1_599]].concat();
        let changes = ids.map(|id| RowChange::Insert { values: values(id) }).collect();
        let write = fixture.write(changes);
        fixture.sign(vec![write])
    };
    let all = [0..400, 0..300, 300..600, 600..700, 700..701].map(&mut write);
    let outcomes = fixture.chain.block(START_MS, &admitted(&fixture, &all));
    let results =
        outcomes.iter().map(|it| it.as_ref().map(|it| it.result).map_err(|it| it.refusal));
    let ok = Ok(ResultCode::Ok);
    let expected = [Ok(ResultCode::WorkLimit), ok, ok, ok, Err(Refusal::Overloaded)];
    assert_eq!(results.collect::<Vec<_>>(), expected);
    assert!(fixture.chain.work < BLOCK_WORK_MAX);
}

#[test]
fn a_transaction_stops_when_its_budget_is_used() {
    let mut fixture = Fixture::new();
    let (text, zero) =
        (Step::Constant(Value::Text("x".repeat(60_000))), Step::Constant(Value::Integer(0)));
    let expression = Expression(vec![text, Step::CharLength, zero, Step::GreaterEqual]);
    let slow = Definition {
        columns: vec![Column::new("id", ColumnType::Bigint)],
        key: vec![0],
        constraints: vec![Constraint::new("slow", Rule::Check { expression, sql: String::new() })],
        indexes: Vec::new(),
    };
    assert_eq!(fixture.run(vec![create("t", slow)]).result, ResultCode::Ok);
    let insert = |id| RowChange::Insert { values: vec![Value::Integer(id)] };
    let entry = fixture.run(vec![fixture.write((0..1_000).map(insert).collect())]);
    assert_eq!((entry.result, fixture.chain.work), (ResultCode::WorkLimit, TRANSACTION_WORK_MAX));
    let entry = fixture.run(vec![fixture.write((0..100).map(insert).collect())]);
    assert_eq!(entry.result, ResultCode::Ok);
}

/// The value of an added column is stored once, but is part of the key of every row.
#[test]
fn a_constraint_pays_for_the_size_of_its_keys() {
    let mut fixture = Fixture::new();
    fill(&mut fixture, 2_400);
    let mut wide = Column::new("wide", ColumnType::Text);
    wide.added = Some(Value::Text("x".repeat(60_000)));
    let add = fixture.redefine(|table| table.columns.push(wide));
    assert_eq!(fixture.run(vec![add]).result, ResultCode::Ok);
    let add = fixture.redefine(|table| table.constraints.push(unique("u", vec![0, 3])));
    assert_eq!(fixture.run(vec![add]).result, ResultCode::WorkLimit);
}

#[test]
fn a_dropped_table_is_purged_in_steps_and_frees_its_storage() {
    const ROWS: u64 = 2_100;
    let mut genesis = empty_genesis();
    genesis.rules.open_tokens = true;
    genesis.rules.quotas.storage_bytes = 2 << 20;
    let mut fixture = Fixture::with(genesis);
    let owner = fixture.chain.genesis.user_id("owner").unwrap();
    fill(&mut fixture, ROWS as i64);
    assert_eq!(fixture.run(vec![fixture.define(RelationChange::Drop)]).result, ResultCode::Ok);

    // A step that is rolled back, or follows a restart, has the same result.
    while fixture.chain.ledger.next_due_ms().is_some() {
        let (mut ledger, context) = restarted(&fixture);
        ledger.state_mut().enable_undo(context.height - 1);
        fixture.chain.block(START_MS, &[]);
        let entries = &fixture.chain.blocks.last().unwrap().entries;
        assert!(entries.len() == 1 && entries[0].result.is_ok() && entries[0].rows.len() <= 1_100);
        for _ in 0..2 {
            ledger.state_mut().rollback(context.height - 1);
            ledger.state_mut().begin_block(context);
            assert!(ledger.run_timers(context) == *entries);
            ledger.state_mut().end_block();
        }
        assert!(all_rows(&ledger) == all_rows(&fixture.chain.ledger));
    }
    assert_eq!(fixture.chain.height(), 3 + 2);
    let ledger = &fixture.chain.ledger;
    let mut rows = ledger.rows_between(TABLE, RowKey::MIN, RowKey::MAX);
    assert!(rows.all(|row| matches!(&row.record, Record::Row(row) if row.values.is_none())));
    drop(rows);
    assert_eq!(used(ledger, owner).storage_bytes, 0);

    assert_eq!(fixture.run(vec![create("t", definition())]).result, ResultCode::Ok);
    let relation = RelationId(2);
    let relations = fixture.chain.ledger.auxiliary(Table::Relations);
    let definition = relations.get(&RowKey::relation(relation)).unwrap().hash;
    let again = Operation::Write { relation, definition, changes: inserts(ROWS as i64) };
    assert_eq!(fixture.run(vec![again]).result, ResultCode::Ok);
}

#[test]
fn unfunded_schedules_are_bounded_in_number_and_in_records() {
    let mut genesis = empty_genesis();
    genesis.rules.quotas.schedules = 8;
    genesis.tokens.push(genesis_token("JPY", "owner"));
    genesis.wallets.extend([0, 1].map(|number| genesis_wallet("owner", number, &[])));
    let mut fixture = Fixture::with(genesis);
    let [from, to] = [0, 1].map(|number| fixture.chain.genesis.wallet_id("owner", number).unwrap());
    let schedule = Operation::Schedule(Schedule {
        token: TokenId(1),
        from,
        to,
        amount: Amount(1),
        first_ms: START_MS + 1,
        every: Some(Recurrence::Milliseconds(60_000)),
        times: None,
        on_insufficient_funds: OnInsufficientFunds::Skip,
        reference: String::new(),
    });
    assert_eq!(fixture.run(vec![schedule.clone(); 8_190]).result, ResultCode::QuotaExceeded);
    assert_eq!(fixture.run(vec![schedule; 8]).result, ResultCode::Ok);
    for _ in 0..SCHEDULE_FAILURES_MAX {
        let due_ms = fixture.chain.ledger.next_due_ms().expect("still active");
        fixture.chain.block(due_ms, &[]);
        assert_eq!(fixture.chain.due, 8);
    }
    assert_eq!(fixture.chain.ledger.next_due_ms(), None);
}
