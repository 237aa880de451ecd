//! Tests of user-defined tables against a reference model, across restarts, and at limits that
//! small scenarios cannot reach.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

use crate::common;
use crate::random::tables;
pub use crate::random::tables::*;

use common::{Chain, KeySet, START_MS, body, empty_genesis, genesis_user};
use kanjo_ledger::BlockContext;
use kanjo_types::record::RowKey;
use kanjo_types::relation::*;
use kanjo_types::row::{RowChange, Value};
use kanjo_types::stored::Entry;
use kanjo_types::{
    Genesis, Hash, Operation, Record, RelationId, ResultCode, SignedTransaction, Table, UserId,
};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeMap, BTreeSet};

pub struct Fixture {
    pub chain: Chain,
    keys: KeySet,
    salt: u64,
    now_ms: u64,
}

impl Fixture {
    pub fn new() -> Self {
        let mut genesis = empty_genesis();
        genesis.rules.operators.push("owner".to_owned());
        Self::with(genesis)
    }

    /// Adds the user `owner`, who signs everything, to `genesis`.
    pub fn with(mut genesis: Genesis) -> Self {
        let keys = KeySet::single("owner");
        genesis.users.push(genesis_user("owner", &keys));
        Self { chain: Chain::new(genesis), keys, salt: 0, now_ms: START_MS }
    }

    pub fn sign(&mut self, operations: Vec<Operation>) -> SignedTransaction {
        self.salt += 1;
        let chain = self.chain.chain();
        let author = UserId::derive(chain, &self.keys.access, 0);
        self.keys.sign(body(chain, author, self.now_ms + 60_000, self.salt, operations))
    }

    pub fn run(&mut self, operations: Vec<Operation>) -> Entry {
        let signed = self.sign(operations);
        let verified = self.chain.admit(&signed).expect("well formed");
        self.chain.block(self.now_ms, &[verified]).pop().unwrap().expect("recorded")
    }

    pub fn hash(&self, table: Table, key: RowKey) -> Hash {
        self.chain.ledger.auxiliary(table).get(&key).map_or(Hash::ZERO, |row| row.hash)
    }

    pub fn live(&self, key: RowKey) -> Hash {
        tables::live(&self.chain.ledger, key)
    }

    pub fn write(&self, changes: Vec<RowChange>) -> Operation {
        tables::write(&self.chain.ledger, changes)
    }

    /// Returns the operation that edits the table's definition.
    pub fn redefine(&self, edit: impl FnOnce(&mut Definition)) -> Operation {
        let mut definition = self.record(TABLE).table().unwrap().clone();
        edit(&mut definition);
        self.define(RelationChange::Redefine { kind: RelationKind::Table(definition) })
    }

    pub fn define(&self, change: RelationChange) -> Operation {
        let expected = self.hash(Table::Relations, RowKey::relation(TABLE));
        Operation::Define { relation: Some(TABLE), expected, change: Box::new(change) }
    }
}

pub type Model = BTreeMap<i64, (Option<i64>, Option<i64>)>;

/// Returns the model after a transaction, or the code with which the transaction fails.
pub fn apply_to_model(model: &Model, changes: &[Change]) -> Result<Model, ResultCode> {
    let mut after = model.clone();
    let mut touched = BTreeSet::new();
    for change in changes {
        let (id, values) = match *change {
            Change::Insert(id, code, parent) => {
                if after.contains_key(&id) {
                    return Err(ResultCode::RowExists);
                }
                (id, Some((code, parent)))
            }
            Change::Update(id, code, parent) => (id, Some((code, parent))),
            Change::Delete(id) => (id, None),
        };
        if !matches!(change, Change::Insert(..)) && !after.contains_key(&id) {
            return Err(ResultCode::RowChanged);
        }
        touched.insert(id);
        match values {
            Some(values) => after.insert(id, values),
            None => after.remove(&id),
        };
    }
    let codes: Vec<i64> = after.values().filter_map(|(code, _)| *code).collect();
    if codes.iter().collect::<BTreeSet<_>>().len() < codes.len() {
        return Err(ResultCode::NotUnique);
    }
    let lost = |touched_ones: bool| {
        after.iter().any(|(id, (_, parent))| {
            touched.contains(id) == touched_ones
                && parent.is_some_and(|parent| !after.contains_key(&parent))
        })
    };
    match (lost(true), lost(false)) {
        (true, _) => Err(ResultCode::ForeignKeyViolation),
        (false, true) => Err(ResultCode::StillReferenced),
        (false, false) => Ok(after),
    }
}

impl Fixture {
    pub fn planned(&self, changes: &[Change]) -> Vec<RowChange> {
        tables::planned(&self.chain.ledger, changes)
    }

    pub fn record(&self, relation: RelationId) -> &RelationRecord {
        match &self
            .chain
            .ledger
            .auxiliary(Table::Relations)
            .get(&RowKey::relation(relation))
            .unwrap()
            .record
        {
            Record::Relation(record) => record,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the rows that readers see.
    pub fn rows(&self) -> Model {
        let mut found = Model::new();
        for row in self.chain.ledger.rows_between(TABLE, RowKey::MIN, RowKey::MAX) {
            let Record::Row(row) = &row.record else { panic!("a row") };
            let Some(values) = row.visible(self.record(TABLE)) else { continue };
            let number = |value: &Value| match value {
                Value::Integer(value) => Some(*value),
                _ => None,
            };
            let id = number(&values[0]).expect("an id");
            found.insert(id, (number(&values[1]), number(&values[2])));
        }
        found
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: common::cases(48),
        rng_seed: RngSeed::Fixed(11),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// Runs random writes. Some transactions are also executed by a ledger recovered from a
    /// store and the log, which must give the same result. Deleted rows are retired.
    #[test]
    fn writes_match_the_model_across_restarts(
        transactions in proptest::collection::vec(proptest::collection::vec(change(), 1..5), 1..40),
        turns in proptest::collection::vec(0u8..40, 64),
    ) {
        let mut bench = Fixture::new();
        prop_assert_eq!(bench.run(vec![create("t", definition())]).result, ResultCode::Ok);
        let mut model = Model::new();
        for (number, changes) in transactions.iter().enumerate() {
            bench.now_ms += u64::from(turns[number] % 3) * 86_400_000;
            let expected = apply_to_model(&model, changes);
            let planned = bench.planned(changes);
            let operation = bench.write(planned);
            let signed = bench.sign(vec![operation]);
            let verified = bench.chain.admit(&signed).expect("well formed");
            let last = bench.chain.blocks.len() - 1;
            let restarted = (number % 7 == 6).then(|| bench.chain.restart(last));
            let entry = bench.chain.block(bench.now_ms, std::slice::from_ref(&verified)).remove(0);
            let entry = entry.expect("recorded");
            if let Some(mut ledger) = restarted {
                let context = BlockContext { height: last as u64 + 1, time_ms: bench.now_ms };
                // A leader executes first and begins the block only once it has a transaction for
                // it.
                if number % 2 == 0 {
                    ledger.state_mut().begin_block(context);
                }
                prop_assert_eq!(&ledger.execute(context, 0, &verified).expect("recorded"), &entry);
            }
            prop_assert_eq!(entry.result, expected.as_ref().err().copied().unwrap_or(ResultCode::Ok));
            model = expected.unwrap_or(model);
            prop_assert_eq!(&bench.rows(), &model);
            if turns[number] < 10 {
bench.chain.keep_store();
}
        }
    }
}

/// A leader executes before it begins a block, so after a restart its unique indexes must already
/// be usable then.
#[test]
fn a_restarted_leader_refuses_a_duplicate_in_its_first_block() {
    let mut bench = Fixture::new();
    let insert = |id| vec![RowChange::Insert { values: values(id, Some(7), None) }];
    assert_eq!(bench.run(vec![create("t", definition())]).result, ResultCode::Ok);
    assert_eq!(bench.run(vec![bench.write(insert(1))]).result, ResultCode::Ok);
    let signed = bench.sign(vec![bench.write(insert(2))]);
    let verified = bench.chain.admit(&signed).expect("well formed");
    let last = bench.chain.blocks.len() - 1;
    let mut restarted = bench.chain.restart(last);
    let context = BlockContext { height: last as u64 + 1, time_ms: START_MS };
    let entry = restarted.execute(context, 0, &verified).expect("recorded");
    assert_eq!(entry.result, ResultCode::NotUnique);
}

/// Foreign keys link to the versions written by the same transaction, whatever the order of its
/// changes.
#[test]
fn references_link_to_records_as_of_the_end_of_the_transaction() {
    let mut bench = Fixture::new();
    let made = bench.run(vec![create("t", definition())]);
    let insert = |id, parent| RowChange::Insert { values: values(id, None, parent) };
    let changes = vec![insert(1, Some(2)), insert(2, Some(3)), insert(3, None)];
    let entry = bench.run(vec![bench.write(changes)]);
    assert_eq!(entry.result, ResultCode::Ok);
    let references =
        |id| match &bench.chain.ledger.auxiliary(Table::Rows).get(&key(id)).unwrap().record {
            Record::Row(row) => row.references.clone(),
            other => panic!("{other:?}"),
        };
    let table = made.rows[0].hash;
    assert_eq!(references(3), [table, Hash::ZERO]);
    assert_eq!(references(2), [table, bench.live(key(3))]);
    assert_eq!(references(1), [table, bench.live(key(2))]);
}

#[test]
fn only_an_operator_puts_a_relation_into_the_schema_of_grants() {
    let mut genesis = empty_genesis();
    genesis.rules.open_tokens = true;
    for (mut bench, expected) in
        [(Fixture::with(genesis), ResultCode::NotPermitted), (Fixture::new(), ResultCode::Ok)]
    {
        let (schema, kind) = (ACL_SCHEMA.to_owned(), RelationKind::View(View::default()));
        let moved = RelationChange::Rename { schema: schema.clone(), name: "users".to_owned() };
        assert_eq!(bench.run(vec![create("t", definition())]).result, ResultCode::Ok);
        assert_eq!(bench.run(vec![bench.define(moved)]).result, expected);
        let change = Box::new(RelationChange::Create { schema, name: "wallets".to_owned(), kind });
        let created = Operation::Define { relation: None, expected: Hash::ZERO, change };
        assert_eq!(bench.run(vec![created]).result, expected);
        for schema in ["kanjo", "kanjo_history", "pg_temp_1"].map(str::to_owned) {
            let (name, kind) = ("balances".to_owned(), RelationKind::View(View::default()));
            let change = Box::new(RelationChange::Create { schema, name, kind });
            let created = Operation::Define { relation: None, expected: Hash::ZERO, change };
            assert_eq!(bench.run(vec![created]).result, ResultCode::NotPermitted);
        }
    }
}

#[test]
fn one_transaction_creates_a_thousand_tables_that_reference_each_other() {
    let table = |number: u32| {
        let mut definition = definition();
        definition.constraints.push(foreign("next_fkey", 1, RelationId(number % 1_000 + 1)));
        create(&format!("t{number}"), definition)
    };
    assert_eq!(Fixture::new().run((1..=1_000).map(table).collect()).result, ResultCode::Ok);
}

#[test]
fn definitions_over_the_limits_fail() {
    let mut bench = Fixture::new();
    let wide = |columns: usize| Definition {
        columns: (0..columns)
            .map(|number| Column::new(format!("c{number}"), ColumnType::Bigint))
            .collect(),
        key: vec![0],
        ..Definition::default()
    };
    let codes = [wide(COLUMNS_MAX + 1), wide(COLUMNS_MAX)];
    let codes = codes.map(|definition| bench.run(vec![create("t", definition)]).result);
    assert_eq!(codes, [ResultCode::LimitExceeded, ResultCode::Ok]);
    let long = RelationChange::Create {
        schema: "public".to_owned(),
        name: "v".to_owned(),
        kind: RelationKind::View(View {
            query: "x".repeat(DEFINITION_BYTES_MAX),
            ..View::default()
        }),
    };
    let long = Operation::Define { relation: None, expected: Hash::ZERO, change: Box::new(long) };
    assert_eq!(bench.run(vec![long]).result, ResultCode::LimitExceeded);
    let grants = vec![TableGrant { to: None, rights: 1 }; TABLE_GRANTS_MAX + 1];
    let grants = bench.define(RelationChange::SetGrants { grants });
    assert_eq!(bench.run(vec![grants]).result, ResultCode::LimitExceeded);
}
