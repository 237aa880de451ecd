//! Fixed test values: definitions and rows of user-defined tables, and changes to both.

use super::{filled, ids};
use kanjo_types::expression::{DateField, Expression, Step};
use kanjo_types::money::Condition;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::relation::*;
use kanjo_types::row::*;
use kanjo_types::{Hash, Operation, Record, RelationId, TransactionId};

const INVOICES: RelationId = RelationId(3);

/// Returns one value of each type, and an array.
pub fn values() -> Vec<(ColumnType, Value)> {
    let bounds = NumericBounds { precision: 40, scale: 2 };
    let numeric = |text: &str| Value::Numeric(text.to_owned());
    vec![
        (ColumnType::Bigint, Value::Integer(-7)),
        (ColumnType::Boolean, Value::Boolean(true)),
        (ColumnType::Smallint, Value::Integer(i64::from(i16::MIN))),
        (ColumnType::Integer, Value::Null),
        (ColumnType::Numeric(Some(bounds)), numeric("-12.50")),
        (ColumnType::Varchar(Some(12)), Value::Text("山田\u{1}".to_owned())),
        (ColumnType::Bytea, Value::Bytes(vec![0, 1, 0xff])),
        (ColumnType::Uuid, Value::Uuid([0x0d; 16])),
        (ColumnType::Date, Value::Date(-1)),
        (ColumnType::Timestamptz(None), Value::Timestamp(1_767_225_660_000_000)),
        (ColumnType::Jsonb, Value::Json("{\"a\": [1, null]}".to_owned())),
        (ColumnType::Numeric(None), numeric("0.00305")),
        (ColumnType::Real, Value::Float(1.5f64.to_bits())),
        (ColumnType::Double, Value::Float((-0.1f64).to_bits())),
        (ColumnType::Char(3), Value::Text("JP".to_owned())),
        (ColumnType::Time(Some(0)), Value::Time(3_600_000_000)),
        (ColumnType::Timestamp(Some(3)), Value::Timestamp(i64::MAX)),
        (ColumnType::Interval(None), Value::Interval { months: 1, days: -2, micros: 3 }),
        (ColumnType::Json, Value::Json(" 1".to_owned())),
        (ColumnType::Text, Value::Array(Array(vec![Value::Text("a".to_owned()), Value::Null]))),
    ]
}

/// Returns an expression with every kind of step. It is not well-formed.
fn expression() -> Expression {
    use Step::*;
    let mut steps = vec![Column(4), Constant(Value::Integer(0)), Cast(ColumnType::Text)];
    steps.extend([Add, Subtract, Multiply, Divide, Remainder, Negate, Abs, Round, Truncate, Floor]);
    steps.extend([Ceiling, Scale, Equal, NotEqual, Less, LessEqual, Greater, GreaterEqual]);
    steps.extend([IsDistinct, IsNull, In(vec![Value::Null]), And, Or, Not, Case, Coalesce, Like]);
    steps.extend([
        Matches { pattern: "^a".to_owned(), ignore_case: true },
        CharLength,
        OctetLength,
    ]);
    steps.extend([Lower, Upper, TrimStart, TrimEnd, Concatenate, Substring, Position, Pad(3)]);
    steps.extend([Extract(DateField::Day), Cardinality, JsonType]);
    Expression(steps)
}

pub fn definition() -> Definition {
    let name = str::to_owned;
    let column = |(position, (kind, value)): (usize, (ColumnType, Value))| Column {
        is_array: matches!(value, Value::Array(_)),
        not_null: position == 1,
        default: match position {
            0 => ColumnDefault::Identity { always: true },
            2 => ColumnDefault::Generated(name("c0 + 1")),
            4 => ColumnDefault::Expression(name("0")),
            _ => ColumnDefault::None,
        },
        added: (position == 9).then_some(value),
        state: match position {
            6 => ColumnState::Dropped,
            7 => ColumnState::Hidden,
            _ => ColumnState::Visible,
        },
        comment: (position == 1).then(|| name("paid")),
        ..Column::new(format!("c{position}"), kind)
    };
    let foreign = |text, columns, target, on_delete| {
        let key =
            ForeignKey { columns, target, on_delete, on_update: ReferentialAction::SetDefault };
        Constraint { deferral: Deferral::Deferred, ..Constraint::new(text, Rule::Foreign(key)) }
    };
    let rows = ForeignKeyTarget::Rows { relation: INVOICES, columns: vec![0] };
    let computed = UniqueKey {
        nulls_equal: true,
        computed: vec![Expression(vec![Step::Column(5), Step::Lower])],
        filter: Some(Expression(vec![Step::Column(1)])),
        ..UniqueKey::new(UniqueKind::Index, vec![2])
    };
    let wallets = ForeignKeyTarget::Ledger(LedgerTable::Wallets);
    let tokens = ForeignKeyTarget::Ledger(LedgerTable::Tokens);
    let keys = vec![
        IndexKey { column: Some(2), descending: true, nulls_first: true, ..IndexKey::default() },
        IndexKey {
            expression: Some(name("lower(c5)")),
            operator_class: Some(name("text_ops")),
            ..IndexKey::default()
        },
    ];
    Definition {
        columns: values().into_iter().enumerate().map(column).collect(),
        key: vec![0, 5],
        constraints: vec![
            Constraint::new("p", Rule::Unique(UniqueKey::new(UniqueKind::Primary, vec![0, 5]))),
            Constraint::new("u", Rule::Unique(computed)),
            Constraint::new("k", Rule::Check { expression: expression(), sql: name("c4 > 0") }),
            foreign("f", vec![2], rows, ReferentialAction::Restrict),
            foreign("w", vec![5], wallets, ReferentialAction::Cascade),
            foreign("t", vec![3], tokens, ReferentialAction::SetNull),
        ],
        indexes: vec![Index {
            name: name("u"),
            keys,
            included: vec![8],
            predicate: Some(name("c1")),
            ..Index::default()
        }],
    }
}

fn view() -> RelationKind {
    let name = str::to_owned;
    let dependency = Dependency {
        relation: INVOICES,
        columns: vec![0],
        schema: name("public"),
        name: name("invoices"),
        column_names: vec![name("c0")],
    };
    let columns = vec![ViewColumn { name: name("id"), comment: None }];
    RelationKind::View(View {
        query: name("select c0 from invoices"),
        columns,
        dependencies: vec![dependency],
    })
}

fn sequence() -> RelationKind {
    let (kind, owned_by) =
        (ColumnType::Bigint, Some(SequenceOwner { relation: INVOICES, column: 0 }));
    RelationKind::Sequence(Sequence {
        kind,
        start: 1,
        increment: 2,
        min: 1,
        max: i64::MAX,
        cache: 1,
        cycle: false,
        owned_by,
    })
}

fn grants() -> Vec<TableGrant> {
    let (_, user, _, _) = ids();
    vec![
        TableGrant { to: None, rights: RIGHT_SELECT },
        TableGrant { to: Some(user), rights: RIGHTS_ALL },
    ]
}

/// Returns the key of the sample row, whose primary key is columns 0 and 5.
pub fn key() -> RowKey {
    let values = values();
    row_key(INVOICES, [&values[0].1, &values[5].1]).expect("no null in it")
}

fn row_values() -> Vec<Value> {
    values().into_iter().map(|(_, value)| value).collect()
}

pub fn records() -> Vec<(&'static str, Record)> {
    let (_, owner, _, _) = ids();
    let links = Links { version: 2, previous: filled(0x11), transaction: filled(0x22) };
    let relation = |name, kind| RelationRecord {
        links,
        grants: grants(),
        ..RelationRecord::new(INVOICES, owner, ("public", name), &kind)
    };
    let record = |relation| Record::Relation(Box::new(relation));
    let row = |values, references, origin| {
        let (relation, key) = (INVOICES, key());
        Record::Row(Box::new(RowRecord {
            relation,
            key,
            links,
            writer: owner,
            values,
            references,
            origin,
        }))
    };
    let table = relation("invoices", RelationKind::Table(definition()));
    let empty = RelationRecord { dropped: true, ..relation("invoices", table.kind.emptied()) };
    let purge = Some(Purge { from: key(), due_ms: super::money::LATER_MS });
    let lease = Some(Box::new(Lease {
        id: TransactionId(filled(0x44)),
        holder: owner,
        tag: 1,
        relations: vec![INVOICES, RelationId(4)],
        expires_ms: Some(super::money::LATER_MS),
        kind: RelationKind::Table(Sequence::definition().clone()),
        checks_all: false,
        has_rows: true,
        has_replaced: false,
        state: LeaseState::Checking(key()),
    }));
    let replaced =
        ReplacedRow { writer: owner, values: vec![Value::Null], references: vec![filled(0x65)] };
    let staged = RowOrigin::Staged { tag: 1, replaced: Some(Box::new(replaced)) };
    let references = vec![filled(0x66), filled(0x77), Hash::ZERO, filled(0x78)];
    vec![
        ("table", record(RelationRecord { comment: Some("sent".to_owned()), ..table })),
        ("table, being purged", record(RelationRecord { purge, ..empty.clone() })),
        ("table, being created under a lease", record(RelationRecord { lease, ..empty })),
        ("view", record(relation("ids", view()))),
        ("sequence", record(relation("numbers", sequence()))),
        ("schema", record(relation("", RelationKind::Schema))),
        ("row", row(Some(row_values()), references, RowOrigin::Direct)),
        ("row, deleted", row(None, vec![filled(0x66)], RowOrigin::Direct)),
        ("row, staged deletion", row(None, vec![filled(0x66)], staged)),
        ("row, confirmed deletion", row(None, vec![filled(0x66)], RowOrigin::Confirmed)),
        ("row, insertion undone", row(None, vec![filled(0x66)], RowOrigin::Restored)),
    ]
}

pub fn operations() -> Vec<(&'static str, Operation)> {
    let (_, user, _, _) = ids();
    let name = str::to_owned;
    let (relation, hash, lease) = (INVOICES, filled(0x66), TransactionId(filled(0x44)));
    let define = |change| Operation::Define {
        relation: Some(relation),
        expected: hash,
        change: Box::new(change),
    };
    let kind = RelationKind::Table(definition());
    let create = RelationChange::Create { schema: name("public"), name: name("invoices"), kind };
    let create =
        Operation::Define { relation: None, expected: Hash::ZERO, change: Box::new(create) };
    let (key, expected) = (key(), filled(0x99));
    let delete = RowChange::Delete { key, expected };
    let changes = vec![
        RowChange::Insert { values: row_values() },
        RowChange::Update { key, expected, values: row_values() },
        delete.clone(),
    ];
    let require = |condition| Operation::Require { condition };
    let range = ByteRange { from: sort_key([&Value::Integer(1)]), to: sort_key([&Value::Null]) };
    let rows = vec![RowSelection::all(), RowSelection { columns: vec![3], ranges: vec![range] }];
    let stage = |step| Operation::Stage { step: Box::new(step) };
    let new = (name("public"), name("numbers"));
    let relations = vec![
        LeaseRequest { relation, expected: hash, name: None, kind: None },
        LeaseRequest {
            relation: RelationId(4),
            expected: Hash::ZERO,
            name: Some(new),
            kind: Some(sequence()),
        },
    ];
    vec![
        ("define: create", create),
        ("define: redefine", define(RelationChange::Redefine { kind: view() })),
        ("define: set_grants", define(RelationChange::SetGrants { grants: grants() })),
        (
            "define: rename",
            define(RelationChange::Rename { schema: name("public"), name: name("bills") }),
        ),
        ("define: set_owner", define(RelationChange::SetOwner { owner: user })),
        ("define: set_comment", define(RelationChange::SetComment { comment: Some(name("sent")) })),
        ("define: drop", define(RelationChange::Drop)),
        ("write", Operation::Write { relation, definition: hash, changes }),
        ("require: row_is", require(Condition::RowIs { relation, key, hash })),
        ("require: relation_is", require(Condition::RelationIs { relation, hash })),
        ("require_unchanged", Operation::RequireUnchanged { relation, height: 7, rows }),
        ("stage: begin", stage(StagingStep::Begin { relations })),
        ("stage: write", stage(StagingStep::Write { lease, relation, changes: vec![delete] })),
        ("stage: validate", stage(StagingStep::Validate { lease, relation })),
        ("stage: publish", stage(StagingStep::Publish { lease, relation })),
        ("stage: abort", stage(StagingStep::Abort { lease, relation })),
    ]
}
