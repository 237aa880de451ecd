//! Sequences. The counter is a row, so advancing it changes no definition.

use super::{CheckResult, Column, ColumnType, Definition, ensure};
use crate::id::RelationId;
use crate::row::{Value, row_key};
use crate::row_key::RowKey;
use crate::wide_integer;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

/// The options of a sequence, as in SQL's `CREATE SEQUENCE`. Planners generate the values. JSON
/// form of the numbers: strings.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct Sequence {
    /// One of the integer types.
    #[serde(rename = "type")]
    pub kind: ColumnType,
    /// The first value.
    #[serde(with = "wide_integer")]
    pub start: i64,
    /// The step, which is not zero.
    #[serde(with = "wide_integer")]
    pub increment: i64,
    /// The smallest value.
    #[serde(with = "wide_integer")]
    pub min: i64,
    /// The largest value.
    #[serde(with = "wide_integer")]
    pub max: i64,
    /// The declared number of values to reserve at once.
    #[serde(with = "wide_integer")]
    pub cache: i64,
    /// Whether the sequence wraps around.
    #[serde(default)]
    pub cycle: bool,
    /// The owning column. Whoever may insert into its table may advance the counter.
    #[serde(default)]
    pub owned_by: Option<SequenceOwner>,
}

/// The column that owns a sequence.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct SequenceOwner {
    /// The table.
    pub relation: RelationId,
    /// The column.
    pub column: u16,
}

/// The state of a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequenceCounter {
    /// The last value that a planner has reserved, or else the next one.
    pub last_value: i64,
    /// Whether `last_value` is reserved.
    pub is_called: bool,
    /// Changes whenever the counter is set, which tells planners to discard their reservations.
    pub epoch: i64,
}

impl SequenceCounter {
    /// Returns the values of its row.
    #[must_use]
    pub fn row(self) -> Vec<Value> {
        vec![
            COUNTER,
            Value::Integer(self.last_value),
            Value::Boolean(self.is_called),
            Value::Integer(self.epoch),
        ]
    }
}

/// The key of the only row.
const COUNTER: Value = Value::Boolean(true);

impl Sequence {
    /// Returns the definition of the counter row: `counter` (always true) and the fields of a
    /// [`SequenceCounter`]. Until that row is written, the next value is `start`.
    #[must_use]
    pub fn definition() -> &'static Definition {
        static DEFINITION: LazyLock<Definition> = LazyLock::new(|| {
            let column = |name, kind| Column { not_null: true, ..Column::new(name, kind) };
            let hidden =
                |name, kind| Column { state: super::ColumnState::Hidden, ..column(name, kind) };
            let columns = vec![
                hidden("counter", ColumnType::Boolean),
                column("last_value", ColumnType::Bigint),
                column("is_called", ColumnType::Boolean),
                hidden("epoch", ColumnType::Bigint),
            ];
            Definition { columns, key: vec![0], ..Definition::default() }
        });
        &DEFINITION
    }

    /// Returns the key of a sequence's counter row.
    #[must_use]
    pub fn counter_key(relation: RelationId) -> RowKey {
        crate::invariant::guaranteed(row_key(relation, [&COUNTER]), "a boolean is a valid key")
    }

    /// Returns the counter, given the values of its row if that exists.
    #[must_use]
    pub fn counter(&self, values: Option<&[Value]>) -> SequenceCounter {
        match values {
            Some(
                &[_, Value::Integer(last_value), Value::Boolean(is_called), Value::Integer(epoch)],
            ) => SequenceCounter { last_value, is_called, epoch },
            _ => SequenceCounter { last_value: self.start, is_called: false, epoch: 0 },
        }
    }

    pub(super) fn check(&self) -> CheckResult {
        let fits = |value| self.kind.check(&Value::Integer(value)).is_ok();
        ensure(fits(self.min) && fits(self.max) && self.increment != 0 && self.cache > 0)?;
        ensure(self.min < self.max && (self.min..=self.max).contains(&self.start))
    }
}
