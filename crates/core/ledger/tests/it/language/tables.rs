//! Scenario syntax for user-defined tables: definitions, rows and conditions.

use super::state::ScenarioState;
use kanjo_types::expression::{Expression, Step};
use kanjo_types::money::Condition;
use kanjo_types::record::RowKey;
use kanjo_types::relation::*;
use kanjo_types::row::{ByteRange, RowChange, RowSelection, Value, key_bounds, row_key, sort_key};
use kanjo_types::{Hash, Operation, Record, RelationId, ResultCode, Table, TransactionId};
use std::collections::BTreeMap;

/// The scenario's tables by name, and the hashes that it has remembered.
#[derive(Default)]
pub struct Tables {
    by_name: BTreeMap<String, (RelationId, Definition)>,
    /// A height, and the number of tables planned at it so far.
    planned: (u64, u32),
    remembered: BTreeMap<String, Hash>,
    /// The height of the last `remember`.
    remembered_height: u64,
    /// The definitions as altered by the transaction that is being parsed, with its height.
    altered: BTreeMap<String, (u64, Definition)>,
}

fn column_type(word: &str) -> ColumnType {
    match word {
        "small" => ColumnType::Smallint,
        "int" => ColumnType::Bigint,
        "num" => ColumnType::Numeric(Some(NumericBounds { precision: 12, scale: 2 })),
        "text" => ColumnType::Text,
        "text3" => ColumnType::Varchar(Some(3)),
        "bool" => ColumnType::Boolean,
        "json" => ColumnType::Jsonb,
        other => panic!("type {other}"),
    }
}

fn right(word: &str) -> u8 {
    match word {
        "select" => RIGHT_SELECT,
        "insert" => RIGHT_INSERT,
        "update" => RIGHT_UPDATE,
        "delete" => RIGHT_DELETE,
        "reference" => RIGHT_REFERENCE,
        _ => 0,
    }
}

impl ScenarioState {
    fn definition(&self, table: &str) -> Definition {
        let none = Definition::default();
        let height = self.chain.as_ref().expect("a chain").height();
        if let Some((_, altered)) = self.tables.altered.get(table).filter(|(at, _)| *at == height) {
            return altered.clone();
        }
        let Some((number, planned)) = self.tables.by_name.get(table) else { return none };
        let relations = self.chain.as_ref().expect("a chain").ledger.auxiliary(Table::Relations);
        match relations.get(&RowKey::relation(*number)).map(|row| &row.record) {
            Some(Record::Relation(relation)) => relation
                .open_lease()
                .map_or(&relation.kind, |lease| &lease.kind)
                .rows()
                .cloned()
                .unwrap_or(none),
            _ => planned.clone(),
        }
    }

    fn relation(&self, table: &str) -> RelationId {
        self.tables.by_name.get(table).map_or(RelationId(999), |(number, _)| *number)
    }

    fn definition_hash(&mut self, table: &str) -> Hash {
        let number = self.relation(table);
        let relations = self.chain().ledger.auxiliary(Table::Relations);
        let found = relations.get(&RowKey::relation(number)).filter(|row| match &row.record {
            Record::Relation(relation) => !relation.dropped,
            _ => false,
        });
        found.map_or(Hash::ZERO, |row| row.hash)
    }

    fn value(&mut self, kind: ColumnType, word: &str) -> Value {
        if word == "null" {
            return Value::Null;
        }
        let text = match word {
            "nul" => "\0".to_owned(),
            "enormous" => "x".repeat(66_000),
            word => match word.strip_prefix('@') {
                Some(wallet) => self.wallet(wallet).to_string(),
                None => word.to_owned(),
            },
        };
        match kind {
            ColumnType::Numeric(_) => Value::Numeric(text),
            ColumnType::Boolean if ["true", "false"].contains(&word) => {
                Value::Boolean(word == "true")
            }
            ColumnType::Jsonb => Value::Json(text),
            _ if kind.is_integer() => word.parse().map_or(Value::Text(text), Value::Integer),
            _ => Value::Text(text),
        }
    }

    fn values(&mut self, table: &str, words: &[&str]) -> Vec<Value> {
        let columns = self.definition(table).columns;
        let kinds =
            columns.iter().map(|column| column.kind).chain(std::iter::repeat(ColumnType::Boolean));
        words.iter().zip(kinds).map(|(word, kind)| self.value(kind, word)).collect()
    }

    fn key(&mut self, table: &str, word: &str) -> RowKey {
        let definition = self.definition(table);
        let kind = definition.key.first().and_then(|column| Some(definition.column(*column)?.kind));
        let value = self.value(kind.unwrap_or(ColumnType::Bigint), word);
        row_key(self.relation(table), [&value]).expect("a key")
    }

    /// Returns the hash of a row, or zero if it is absent or deleted.
    fn row_hash(&mut self, table: &str, word: &str) -> Hash {
        let key = self.key(table, word);
        let row = self.chain().ledger.auxiliary(Table::Rows).get(&key);
        let live =
            row.filter(|row| matches!(&row.record, Record::Row(row) if row.values.is_some()));
        live.map_or(Hash::ZERO, |row| row.hash)
    }

    fn position(definition: &Definition, name: &str) -> u16 {
        let found = definition.columns.iter().position(|column| column.name == name);
        u16::try_from(found.unwrap_or(77)).unwrap()
    }

    fn steps(definition: &Definition, words: &[&str]) -> Expression {
        let step = |word: &&str| match *word {
            ">=" => Step::GreaterEqual,
            "<" => Step::Less,
            "/" | "over" => Step::Divide,
            "*" => Step::Multiply,
            "+" => Step::Add,
            "and" => Step::And,
            "lower" => Step::Lower,
            word => match word.parse() {
                Ok(value) => Step::Constant(Value::Integer(value)),
                Err(_) => Step::Column(Self::position(definition, word)),
            },
        };
        Expression(words.iter().map(step).collect())
    }

    fn target(&self, word: &str) -> ForeignKeyTarget {
        let ledger = match word {
            "wallets" => LedgerTable::Wallets,
            "users" => LedgerTable::Users,
            "tokens" => LedgerTable::Tokens,
            _ => {
                let (table, column) = word.split_once('.').unwrap_or((word, ""));
                let of_target = self.definition(table);
                let columns = match column {
                    "" => vec![0],
                    name => vec![Self::position(&of_target, name)],
                };
                let relation = if table == "itself" { RelationId(0) } else { self.relation(table) };
                return ForeignKeyTarget::Rows { relation, columns };
            }
        };
        ForeignKeyTarget::Ledger(ledger)
    }

    /// Parses a column or constraint: `wallet text required references wallets`, `code int unique`
    /// or `check positive amount 0 >=`.
    fn add_item(&self, definition: &mut Definition, item: &str) {
        let words: Vec<&str> = item.split_whitespace().collect();
        if let ["check", name, steps @ ..] = &words[..] {
            let expression = Self::steps(definition, steps);
            return definition
                .constraints
                .push(Constraint::new(*name, Rule::Check { expression, sql: String::new() }));
        }
        if let ["unique", name, rest @ ..] = &words[..] {
            let mut parts =
                rest.split(|word| *word == "where").map(|steps| Self::steps(definition, steps));
            let (computed, filter) = (Vec::from_iter(parts.next()), parts.next());
            let key = UniqueKey { computed, filter, ..UniqueKey::default() };
            return definition.constraints.push(Constraint::new(*name, Rule::Unique(key)));
        }
        let [name, rest @ ..] = &words[..] else { panic!("{}: {item}", self.location) };
        let is_new = !definition.columns.iter().any(|column| column.name == *name);
        if is_new {
            let column = Column::new(*name, column_type(rest[0]));
            definition.columns.push(Column { not_null: rest.contains(&"required"), ..column });
        }
        let column = Self::position(definition, name);
        if rest.contains(&"key") {
            definition.key.push(column);
        }
        if rest.contains(&"unique") {
            definition
                .constraints
                .push(crate::tables::unique(&format!("{name}_key"), vec![column]));
        }
        if let Some(at) = rest.iter().position(|word| *word == "references") {
            let (target, action) = (self.target(rest[at + 1]), ReferentialAction::NoAction);
            let key =
                ForeignKey { columns: vec![column], target, on_delete: action, on_update: action };
            definition
                .constraints
                .push(Constraint::new(format!("{name}_fkey"), Rule::Foreign(key)));
        }
    }

    fn create(&mut self, name: &str, kind: RelationKind) -> Operation {
        let height = self.chain().height();
        if self.tables.planned.0 != height {
            self.tables.planned = (height, 0);
        }
        self.tables.planned.1 += 1;
        let existing =
            u32::try_from(self.chain().ledger.auxiliary(Table::Relations).len()).unwrap();
        let number = RelationId(existing + self.tables.planned.1);
        let definition = kind.rows().cloned().unwrap_or_default();
        self.tables.by_name.entry(name.to_owned()).or_insert((number, definition));
        let (schema, name) = ("public".to_owned(), name.to_owned());
        let change = Box::new(RelationChange::Create { schema, name, kind });
        Operation::Define { relation: None, expected: Hash::ZERO, change }
    }

    /// Parses a change of a table's columns, constraints or indexes, and returns the new
    /// definition.
    fn redefined(&mut self, table: &str, words: &[&str]) -> RelationKind {
        let mut definition = self.definition(table);
        let at = |definition: &Definition, name| usize::from(Self::position(definition, name));
        match *words {
            ["add", "column", ref rest @ ..] => {
                let mut parts = rest.split(|word| *word == "being");
                self.add_item(&mut definition, &parts.next().unwrap().join(" "));
                let column = definition.columns.last_mut().unwrap();
                column.added = parts.next().map(|words| self.value(column.kind, words[0]));
            }
            ["add", "index", name, "on", column] => {
                let key = IndexKey {
                    column: Some(Self::position(&definition, column)),
                    ..IndexKey::default()
                };
                definition.indexes.push(Index {
                    name: name.to_owned(),
                    keys: vec![key],
                    ..Index::default()
                });
            }
            ["add", ref rest @ ..] => self.add_item(&mut definition, &rest.join(" ")),
            ["drop", "constraint", name] => definition.constraints.retain(|of| of.name != name),
            ["drop", "index", name] => definition.indexes.retain(|of| of.name != name),
            ["drop", "column", name] => {
                let at = at(&definition, name);
                definition.columns[at].state = ColumnState::Dropped;
            }
            ["change", name, "to", kind, ref rest @ ..] => {
                let at = at(&definition, name);
                let column = &mut definition.columns[at];
                (column.kind, column.not_null) = (column_type(kind), rest == ["required"]);
            }
            ["key", name] => definition.key = vec![Self::position(&definition, name)],
            _ => panic!("{}: '{words:?}' is not understood", self.location),
        }
        let height = self.chain().height();
        self.tables.altered.insert(table.to_owned(), (height, definition.clone()));
        RelationKind::Table(definition)
    }

    /// Returns the lease that a table has, or had last.
    fn lease(&mut self, table: &str) -> TransactionId {
        let relation = self.relation(table);
        let rows = self
            .chain()
            .blocks
            .iter()
            .flat_map(|block| &block.entries)
            .flat_map(|entry| &entry.rows);
        let mut leases = rows.filter_map(|row| match &row.record {
            Record::Relation(record) if record.number == relation => record.lease.as_ref(),
            _ => None,
        });
        leases.next_back().map_or(TransactionId(Hash::ZERO), |lease| lease.id)
    }

    /// Parses `leases T and U to add code unique`, `stages inserts into T 1`, `validates T`,
    /// `publishes T` or `aborts T`.
    pub fn staging_operation(&mut self, text: &str) -> Operation {
        let (verb, rest) = text.split_once(' ').unwrap();
        let (lease, relation) = (self.lease(rest), self.relation(rest));
        let step = match verb {
            "leases" => StagingStep::Begin {
                relations: rest.split(" and ").map(|one| self.lease_request(one)).collect(),
            },
            "stages" => {
                let Operation::Write { relation, changes, .. } = self.table_operation(rest) else {
                    panic!("{rest}")
                };
                let table = self
                    .tables
                    .by_name
                    .iter()
                    .find(|(_, (number, _))| *number == relation)
                    .unwrap()
                    .0
                    .clone();
                StagingStep::Write { lease: self.lease(&table), relation, changes }
            }
            "validates" => StagingStep::Validate { lease, relation },
            "publishes" => StagingStep::Publish { lease, relation },
            _ => StagingStep::Abort { lease, relation },
        };
        Operation::Stage { step: Box::new(step) }
    }

    fn lease_request(&mut self, text: &str) -> LeaseRequest {
        let words: Vec<&str> = text.split_whitespace().collect();
        if let ["new", table, ..] = words[..] {
            let create = self.table_operation(&text.replacen("new", "creates table", 1));
            let Operation::Define { change, expected, .. } = create else { panic!("{text}") };
            let RelationChange::Create { schema, name, kind } = *change else { panic!("{text}") };
            return LeaseRequest {
                relation: self.relation(table),
                expected,
                name: Some((schema, name)),
                kind: Some(kind),
            };
        }
        let kind = words.get(2..).map(|change| self.redefined(words[0], change));
        LeaseRequest {
            relation: self.relation(words[0]),
            expected: self.definition_hash(words[0]),
            name: None,
            kind,
        }
    }

    fn alter(&mut self, table: &str, words: &[&str]) -> RelationChange {
        match words {
            ["drop"] => RelationChange::Drop,
            ["rename", name] => {
                RelationChange::Rename { schema: "public".to_owned(), name: (*name).to_owned() }
            }
            ["owner", user] => RelationChange::SetOwner { owner: self.user(user) },
            ["grant", rest @ .., "to", user] => {
                let rights = rest.iter().fold(0, |all, word| all | right(word));
                let to = (*user != "everybody").then(|| self.user(user));
                RelationChange::SetGrants { grants: vec![TableGrant { to, rights }] }
            }
            _ => RelationChange::Redefine { kind: self.redefined(table, words) },
        }
    }

    /// Parses a DDL or DML operation.
    pub fn table_operation(&mut self, text: &str) -> Operation {
        let (text, other_definition) = match text.strip_suffix(" under another definition") {
            Some(text) => (text, true),
            None => (text, false),
        };
        let (text, unread) = match text.strip_suffix(" unread") {
            Some(text) => (text, true),
            None => (text, false),
        };
        let words: Vec<&str> = text.split_whitespace().collect();
        let hash = |hash: Hash, wrong: bool| if wrong { Hash([0xff; 32]) } else { hash };
        let (table, changes) = match words[..] {
            ["creates", "view", name] => {
                return self.create(name, RelationKind::View(View::default()));
            }
            ["creates", "sequence", name, "for", table] => {
                let (kind, owned_by) = (
                    ColumnType::Bigint,
                    Some(SequenceOwner { relation: self.relation(table), column: 0 }),
                );
                let sequence = Sequence {
                    kind,
                    start: 1,
                    increment: 1,
                    min: 1,
                    max: 99,
                    cache: 1,
                    cycle: false,
                    owned_by,
                };
                return self.create(name, RelationKind::Sequence(sequence));
            }
            ["creates", "table", name, "with", ..] => {
                let mut definition = self.definition("");
                let (_, items) = text.split_once(" with ").unwrap();
                items.split(" / ").for_each(|item| self.add_item(&mut definition, item));
                return self.create(name, RelationKind::Table(definition));
            }
            ["alters", table, ref rest @ ..] => {
                let (relation, expected) = (self.relation(table), self.definition_hash(table));
                let change = Box::new(self.alter(table, rest));
                let expected = hash(expected, other_definition);
                return Operation::Define { relation: Some(relation), expected, change };
            }
            ["inserts", "into", table, ..] => {
                let (_, rows) = text.split_once(&format!(" {table} ")).unwrap();
                let insert = |row: &str| {
                    let words: Vec<&str> = row.split_whitespace().collect();
                    RowChange::Insert { values: self.values(table, &words) }
                };
                let changes: Vec<RowChange> = rows.split(" / ").map(insert).collect();
                (table, changes)
            }
            ["updates", table, key, "to", ref values @ ..] => {
                let values = self.values(table, values);
                let expected = hash(self.row_hash(table, key), unread);
                (table, vec![RowChange::Update { key: self.key(table, key), expected, values }])
            }
            ["deletes", table, key] => {
                let expected = hash(self.row_hash(table, key), unread);
                (table, vec![RowChange::Delete { key: self.key(table, key), expected }])
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        };
        let definition = hash(self.definition_hash(table), other_definition);
        Operation::Write { relation: self.relation(table), definition, changes }
    }

    /// Parses `no row 1 of T`, or, relative to an earlier `remember`, `row 1 of T unchanged` or
    /// `table T unchanged`.
    pub fn table_condition(&mut self, text: &str) -> Option<Condition> {
        let remembered = |state: &Self, what: String| state.tables.remembered[&what];
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["no", "row", key, "of", table] => Some(Condition::RowIs {
                relation: self.relation(table),
                key: self.key(table, key),
                hash: Hash::ZERO,
            }),
            ["row", key, "of", table, "unchanged"] => Some(Condition::RowIs {
                relation: self.relation(table),
                key: self.key(table, key),
                hash: remembered(self, format!("{table} {key}")),
            }),
            ["table", table, "unchanged"] => Some(Condition::RelationIs {
                relation: self.relation(table),
                hash: remembered(self, table.to_owned()),
            }),
            _ => None,
        }
    }

    /// Parses `requires rows 1 to 5 of T unchanged`, with `by COLUMN` after `rows` for values
    /// instead of keys, or `requires rows of T unchanged`. They are relative to the last
    /// `remember`.
    pub fn unchanged_operation(&mut self, text: &str) -> Operation {
        let words: Vec<&str> = text.split_whitespace().collect();
        let [_, _, ref selected @ .., "of", table, "unchanged"] = words[..] else {
            panic!("{text}")
        };
        let (relation, value) =
            (self.relation(table), |word: &str| [Value::Integer(word.parse().unwrap())]);
        let selection =
            |columns, from, to| RowSelection { columns, ranges: vec![ByteRange { from, to }] };
        let selection = match *selected {
            ["by", column, from, "to", to] => {
                let columns = vec![Self::position(&self.definition(table), column)];
                selection(columns, sort_key(&value(from)), sort_key(&value(to)))
            }
            [from, "to", to] => {
                let (from, to) = key_bounds(relation, &value(from), &value(to)).expect("bounds");
                selection(Vec::new(), from.0.0.to_vec(), to.0.0.to_vec())
            }
            [key] => {
                let key = self.key(table, key).0.0.to_vec();
                selection(Vec::new(), key.clone(), key)
            }
            _ => RowSelection::all(),
        };
        Operation::RequireUnchanged {
            relation,
            height: self.tables.remembered_height,
            rows: vec![selection],
        }
    }

    /// Returns the values of a table's rows as readers see them, by key.
    fn visible_rows(&mut self, table: &str) -> BTreeMap<RowKey, Vec<Value>> {
        let relation = self.relation(table);
        let ledger = &self.chain().ledger;
        let record =
            &ledger.auxiliary(Table::Relations).get(&RowKey::relation(relation)).unwrap().record;
        let rows = ledger.rows_between(relation, RowKey::MIN, RowKey::MAX);
        let visible = rows.filter_map(|row| match (&row.record, record) {
            (Record::Row(row), Record::Relation(table)) => {
                Some((row.key, row.visible(table)?.to_vec()))
            }
            _ => None,
        });
        visible.collect()
    }

    /// Handles the lines `remember`, `live`, `row` and `violation`. Returns `false` for any other.
    pub fn table_check(&mut self, what: &str, words: &[&str]) -> bool {
        let location = self.location.clone();
        if what == "remember" {
            self.tables.remembered_height = self.chain().height();
        }
        match (what, words) {
            ("remember", [table]) => {
                let hash = self.definition_hash(table);
                self.tables.remembered.insert((*table).to_owned(), hash);
            }
            ("remember", [table, key]) => {
                let hash = self.row_hash(table, key);
                self.tables.remembered.insert(format!("{table} {key}"), hash);
            }
            ("live", [table, count]) => {
                assert_eq!(
                    self.visible_rows(table).len(),
                    count.parse::<usize>().unwrap(),
                    "{location}"
                );
            }
            ("row", [table, key, values @ ..]) => {
                let (values, key) = (self.values(table, values), self.key(table, key));
                let definition = self.definition(table);
                let all: Vec<u16> = (0..).take(definition.columns.len()).collect();
                let found = self.visible_rows(table).remove(&key).unwrap_or_default();
                let found: Vec<Value> = definition.values(&found, &all).cloned().collect();
                assert_eq!(found, values, "{location}");
            }
            ("violation", [name]) => {
                let violation = self.chain().ledger.violation().cloned().expect("a violation");
                let found = violation.constraint.or(violation.column);
                assert_eq!(found.as_deref(), Some(*name), "{location}");
            }
            _ => return false,
        }
        true
    }
}

/// Codes that no small scenario can produce. See `tests/it/tables.rs` for the limits on tables, and
/// `tests/it/carry.rs` for a ledger that takes over another.
pub const NOT_COVERED_BY_SCENARIOS: [ResultCode; 9] = [
    ResultCode::LedgerNotEmpty,
    ResultCode::CarryMismatch,
    ResultCode::LimitExceeded,
    ResultCode::TokensExhausted,
    ResultCode::CallerFrozen,
    ResultCode::ZoneWalletNotEmpty,
    ResultCode::FeeRefusesContracts,
    ResultCode::ZoneContractLimit,
    ResultCode::ZoneInUse,
];
