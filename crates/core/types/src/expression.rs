//! Stack machine programs for CHECK constraints and column defaults.
//!
//! An expression is a list of steps in postfix order. Each step pops its operands and pushes its
//! result, and one value remains at the end. For example, `price >= 0` is `column 2`, `constant 0`,
//! `greater_equal`. This avoids recursive types and makes length and depth easy to bound.
//! `spec/format-tables.md` specifies typing and evaluation; the evaluator is in `kanjo-ledger`.

use crate::relation::ColumnType;
use crate::row::Value;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum number of steps in an expression.
pub const STEPS_MAX: usize = 256;
/// Maximum depth of the stack.
pub const DEPTH_MAX: usize = 32;

/// One instruction of an expression. The operands are named a, b and c in the order pushed.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// Pushes the row's value of a column.
    Column(u16),
    /// Pushes a constant.
    Constant {
        /// The type of the constant.
        #[serde(rename = "type")]
        kind: ColumnType,
        /// The value, or null.
        value: Value,
    },
    /// Converts between numeric types, from a date to a timestamp (midnight UTC), from a timestamp
    /// to a date (UTC), or between text types of different length.
    Cast(ColumnType),
    /// Numeric a + b.
    Add,
    /// Numeric a − b.
    Subtract,
    /// Numeric a × b.
    Multiply,
    /// a ÷ b. Integer division truncates toward zero; `numeric` division rounds.
    Divide,
    /// Remainder of a ÷ b; it has the sign of a.
    Remainder,
    /// −a.
    Negate,
    /// a = b.
    Equal,
    /// a ≠ b.
    NotEqual,
    /// a < b.
    Less,
    /// a ≤ b.
    LessEqual,
    /// a > b.
    Greater,
    /// a ≥ b.
    GreaterEqual,
    /// a AND b, in three-valued logic.
    And,
    /// a OR b, in three-valued logic.
    Or,
    /// NOT a, in three-valued logic.
    Not,
    /// a IS NULL. The result is never null.
    IsNull,
    /// b ≤ a and a ≤ c.
    Between,
    /// a IN (…), with the given number of further operands.
    In(u8),
    /// a LIKE b. `%` matches any text, `_` matches any character, and `\` escapes the next
    /// character.
    Like,
    /// Number of characters (code points) of a text.
    CharLength,
    /// Converts ASCII letters to lower case.
    Lower,
    /// Converts ASCII letters to upper case.
    Upper,
    /// The first non-null value among the given number of operands.
    Coalesce(u8),
    /// The time of planning. Allowed only in defaults.
    Now,
    /// A random UUID that the planner generates. Allowed only in defaults.
    NewUuid,
    /// The user's id as text. Allowed only in defaults.
    CurrentUser,
}

/// An expression: its steps in postfix order.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Expression(pub Vec<Step>);
