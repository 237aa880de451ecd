//! Tests of leases against the reference model of direct writes, with a restart and a rollback at
//! every step.

use crate::common::rules::used;
use crate::common::{self, START_MS, all_rows, empty_genesis};
use crate::tables::{
    Change, Fixture, Model, TABLE, apply_to_model, change, create, definition, key, unique, values,
};
use crate::work::{fill, restarted};
use kanjo_ledger::TRANSACTION_WORK_MAX;
use kanjo_types::record::RowKey;
use kanjo_types::relation::*;
use kanjo_types::row::{RowChange, RowSelection, Value};
use kanjo_types::stored::Entry;
use kanjo_types::{Operation, Record, ResultCode, Table, TransactionId};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeSet;

fn stage(step: StagingStep) -> Vec<Operation> {
    vec![Operation::Stage { step: Box::new(step) }]
}

impl Fixture {
    /// Runs a transaction. A restarted replica must get the same entries and work, also when it has
    /// rolled the block back.
    fn run_replicated(&mut self, operations: Vec<Operation>) -> Entry {
        let (mut replica, mut context) = restarted(self);
        context.time_ms = self.chain.blocks.last().unwrap().header.time_ms.max(START_MS);
        let signed = self.sign(operations);
        let verified = self.chain.admit(&signed).expect("well formed");
        self.chain.block(context.time_ms, std::slice::from_ref(&verified));
        let entries = &self.chain.blocks.last().unwrap().entries;
        replica.state_mut().enable_undo(context.height - 1);
        for _ in 0..2 {
            replica.rollback(context.height - 1);
            replica.state_mut().begin_block(context);
            let mut replayed = replica.run_timers(context);
            replayed.push(
                replica
                    .execute(context, u32::try_from(replayed.len()).unwrap(), &verified)
                    .unwrap(),
            );
            assert!(replayed == *entries && replica.block_work() == self.chain.work);
            replica.end_block();
        }
        entries.last().unwrap().clone()
    }

    fn begin(&mut self, definition: Option<Definition>) -> TransactionId {
        let expected = self.hash(Table::Relations, RowKey::relation(TABLE));
        let request = LeaseRequest {
            relation: TABLE,
            expected,
            name: None,
            kind: definition.map(RelationKind::Table),
        };
        let entry = self.run_replicated(stage(StagingStep::Begin { relations: vec![request] }));
        assert_eq!(entry.result, ResultCode::Ok);
        entry.record.id
    }

    /// Validates a lease, and returns the result and the number of successful steps.
    fn validate(&mut self, lease: TransactionId) -> (ResultCode, usize) {
        for steps in 0.. {
            match self
                .run_replicated(stage(StagingStep::Validate { lease, relation: TABLE }))
                .result
            {
                ResultCode::Ok => assert!(self.chain.work < TRANSACTION_WORK_MAX / 4),
                ResultCode::NothingToValidate => return (ResultCode::Ok, steps),
                failure => return (failure, steps),
            }
        }
        unreachable!()
    }

    /// Runs the timers until the table has no lease. Readers must see `model` all the time.
    fn settle(&mut self, model: &Model) -> usize {
        let mut blocks = 0;
        while let Some(due_ms) = self.chain.ledger.next_due_ms() {
            assert_eq!(&self.rows(), model);
            self.chain.block(due_ms, &[]);
            blocks += 1;
        }
        assert!(self.record(TABLE).lease.is_none() && self.rows() == *model);
        let mut rows = self.chain.ledger.rows_between(TABLE, RowKey::MIN, RowKey::MAX);
        assert!(
            rows.all(|row| matches!(&row.record, Record::Row(row) if row.replaced().is_none()))
        );
        blocks
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Ending {
    Direct,
    Publish,
    Abort,
    Expire,
}

fn id_of(change: &Change) -> i64 {
    let (Change::Insert(id, ..) | Change::Update(id, ..) | Change::Delete(id)) = change;
    *id
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: common::cases(32),
        rng_seed: RngSeed::Fixed(5),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// A lease succeeds exactly if the same changes would in one transaction, is invisible until
    /// then, and leaves the indexes right for what follows.
    #[test]
    fn a_lease_is_equivalent_to_one_transaction(
        rounds in proptest::collection::vec((
            proptest::collection::vec(change(), 1..4),
            prop::sample::select(vec![Ending::Direct, Ending::Publish, Ending::Publish, Ending::Publish, Ending::Abort, Ending::Expire]),
        ), 8..14),
    ) {
        let mut genesis = empty_genesis();
        genesis.rules.open_tokens = true;
        let mut bench = Fixture::with(genesis);
        bench.run(vec![create("t", definition())]);
        let (mut model, mut has_expired) = (Model::new(), false);
        for (changes, ending) in rounds {
            // Each row is changed once, in a way that suits its state.
            let mut seen = BTreeSet::new();
            let suited = |change: Change| match (model.contains_key(&id_of(&change)), change) {
                (true, Change::Insert(id, code, parent)) => Change::Update(id, code, parent),
                (false, Change::Update(id, code, parent)) => Change::Insert(id, code, parent),
                (false, Change::Delete(id)) => Change::Insert(id, None, None),
                (_, change) => change,
            };
            let changes: Vec<Change> = changes.into_iter().filter(|of| seen.insert(id_of(of))).map(suited).collect();
            let (expected, planned) = (apply_to_model(&model, &changes), bench.planned(&changes));
            if ending == Ending::Direct {
                let result = bench.run_replicated(vec![bench.write(planned)]).result;
                prop_assert_eq!(result, expected.as_ref().err().copied().unwrap_or(ResultCode::Ok));
                model = expected.unwrap_or(model);
                continue;
            }
            let (lease, relation) = (bench.begin(None), TABLE);
            for change in planned {
                let step = StagingStep::Write { lease, relation, changes: vec![change] };
                prop_assert_eq!(bench.run_replicated(stage(step)).result, ResultCode::Ok);
                prop_assert_eq!(&bench.rows(), &model);
            }
            prop_assert_eq!(bench.validate(lease).0.is_ok(), expected.is_ok());
            match (ending, expected) {
                // The fixture's transactions are valid for too short a time to outlast two leases.
                (Ending::Expire, _) if !has_expired => has_expired = true,
                (Ending::Publish, Ok(after)) => {
                    assert!(bench.run_replicated(stage(StagingStep::Publish { lease, relation })).result.is_ok());
                    model = after;
                }
                _ => assert!(bench.run_replicated(stage(StagingStep::Abort { lease, relation })).result.is_ok()),
            }
            bench.settle(&model);
        }
    }
}

/// A long value in an added column makes few rows as much work as many.
#[test]
fn a_new_constraint_is_validated_in_bounded_steps() {
    const ROWS: i64 = 500;
    let mut fixture = Fixture::new();
    fill(&mut fixture, ROWS);
    let wide = Column {
        added: Some(Value::Text("x".repeat(60_000))),
        ..Column::new("wide", ColumnType::Text)
    };
    assert!(fixture.run(vec![fixture.redefine(|table| table.columns.push(wide))]).result.is_ok());
    let mut definition = fixture.record(TABLE).table().unwrap().clone();
    let equal =
        UniqueKey { nulls_equal: true, ..UniqueKey::new(UniqueKind::Constraint, vec![2, 3]) };
    definition.constraints.push(Constraint::new("u", Rule::Unique(equal)));
    let update = |fixture: &Fixture, id| {
        let values = [values(id, None, Some(id)), vec![Value::Null]].concat();
        RowChange::Update { key: key(id), expected: fixture.live(key(id)), values }
    };
    let lease = fixture.begin(Some(definition.clone()));
    let (result, steps) = fixture.validate(lease);
    assert_eq!((result, steps), (ResultCode::NotUnique, 2), "indexing comes first");
    assert!(fixture.run(stage(StagingStep::Abort { lease, relation: TABLE })).result.is_ok());

    definition.constraints[2] = unique("u", vec![0, 3]);
    let (lease, relation) = (fixture.begin(Some(definition)), TABLE);
    let changes = vec![update(&fixture, 7)];
    assert!(fixture.run(stage(StagingStep::Write { lease, relation, changes })).result.is_ok());
    let (result, steps) = fixture.validate(lease);
    assert!(result.is_ok() && steps >= 5, "{result} after {steps} steps");
    assert!(fixture.record(TABLE).table().unwrap().constraint("u").is_none());
    assert!(fixture.run(stage(StagingStep::Publish { lease, relation })).result.is_ok());
    assert!(fixture.record(TABLE).table().unwrap().constraint("u").is_some());
}

#[test]
fn an_expired_lease_is_undone_in_steps_and_frees_no_quota_meanwhile() {
    const ROWS: i64 = 1_500;
    let mut genesis = empty_genesis();
    genesis.rules.open_tokens = true;
    let mut fixture = Fixture::with(genesis);
    let owner = fixture.chain.genesis.user_id("owner").unwrap();
    fill(&mut fixture, ROWS);
    let (model, before, height) =
        (fixture.rows(), used(&fixture.chain.ledger, owner), fixture.chain.height());
    let changes = fixture.planned(&(0..ROWS).map(Change::Delete).collect::<Vec<_>>());
    let (lease, relation) = (fixture.begin(None), TABLE);
    assert!(fixture.run(stage(StagingStep::Write { lease, relation, changes })).result.is_ok());
    assert_eq!(used(&fixture.chain.ledger, owner), before);
    assert_eq!(fixture.chain.ledger.next_due_ms(), Some(START_MS + LEASE_MS));
    assert_eq!(fixture.settle(&model), 4, "one block aborts, and three restore");
    assert_eq!(used(&fixture.chain.ledger, owner), before);
    assert!(all_rows(&restarted(&fixture).0) == all_rows(&fixture.chain.ledger));
    let late = fixture.run_replicated(stage(StagingStep::Validate { lease, relation }));
    assert_eq!(late.result, ResultCode::NoSuchLease);
    let read = Operation::RequireUnchanged { relation, height, rows: vec![RowSelection::all()] };
    assert_eq!(fixture.run_replicated(vec![read]).result, ResultCode::DefinitionChanged);
}

/// The index of changes is derived, so a restart must rebuild exactly the same one.
#[test]
fn conditions_have_the_same_result_and_cost_after_a_restart() {
    let mut fixture = Fixture::new();
    fill(&mut fixture, 20);
    for id in [3, 4, 3] {
        fixture.run(vec![fixture.write(fixture.planned(&[Change::Update(id, None, None)]))]);
    }
    let tip = fixture.chain.height();
    for height in 1..=tip {
        let nothing = RowSelection { columns: vec![1], ranges: Vec::new() };
        let read = Operation::RequireUnchanged {
            relation: TABLE,
            height,
            rows: vec![nothing, RowSelection::all()],
        };
        assert_eq!(fixture.run_replicated(vec![read]).result.is_ok(), height == tip);
    }
}
