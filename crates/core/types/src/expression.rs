//! Stack machine programs for CHECK constraints and computed keys.
//!
//! An expression is a list of steps in postfix order. Each step pops its operands and pushes its
//! result, and one value remains at the end. For example, `price >= 0` is `column 2`, `constant 0`,
//! `greater_equal`. This avoids recursive types and makes length and depth easy to bound.
//!
//! Steps are typed by their operands' values. Each gives PostgreSQL's result or fails, with
//! `not_computable` where the ledger cannot know that result. A step with a null operand gives null
//! unless it says otherwise. An error in an operand that `and`, `or`, `case` or `coalesce` does not
//! need is ignored, as if evaluation had skipped it. `spec/format-tables.md` specifies evaluation;
//! the evaluator is in `kanjo-ledger`.

use crate::relation::ColumnType;
use crate::row::Value;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum number of steps in an expression.
pub const STEPS_MAX: usize = 1_024;
/// Maximum depth of the stack.
pub const DEPTH_MAX: usize = 64;

/// One instruction of an expression. The operands are named a, b and c in the order pushed. A
/// number is an integer or a numeric; the result is a numeric if any operand is one.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// Pushes the row's value of a column. That of a `char(n)` has no trailing spaces.
    Column(u16),
    /// Pushes a constant.
    Constant(Value),
    /// Converts a number to an integer type, to `numeric` or to text; a boolean to `integer`; text
    /// to a text type, truncating it; a date to `timestamp`; or a `timestamp` to `date`.
    Cast(ColumnType),
    /// a + b, for numbers, date and integer, or `timestamp` and interval. Integers have 64 bits, so
    /// narrower arithmetic is followed by a `cast`.
    Add,
    /// a − b, for the operands of `add`, two dates, two timestamps or two times.
    Subtract,
    /// a × b, for numbers.
    Multiply,
    /// a ÷ b, for numbers. Integers truncate toward zero; numerics round to PostgreSQL's scale.
    Divide,
    /// Remainder of a ÷ b, for numbers. It has the sign of a.
    Remainder,
    /// −a, for a number or a float.
    Negate,
    /// |a|, for a number or a float.
    Abs,
    /// The number a as a numeric with b decimal places, rounded half away from zero.
    Round,
    /// The number a as a numeric with b decimal places, rounded toward zero.
    Truncate,
    /// The number a as a numeric, rounded down to an integer.
    Floor,
    /// The number a as a numeric, rounded up to an integer.
    Ceiling,
    /// The number of decimal places of a.
    Scale,
    /// a = b. Comparisons take two numbers, or two values of one kind other than JSON.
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
    /// a IS DISTINCT FROM b. The result is never null.
    IsDistinct,
    /// a IS NULL. The result is never null.
    IsNull,
    /// a IN (these constants), in three-valued logic.
    In(Vec<Value>),
    /// a AND b, in three-valued logic.
    And,
    /// a OR b, in three-valued logic.
    Or,
    /// NOT a.
    Not,
    /// b if a is true, otherwise c.
    Case,
    /// a unless it is null, otherwise b.
    Coalesce,
    /// a LIKE b. `%` matches any text, `_` matches any character, and `\` escapes the next
    /// character.
    Like,
    /// Whether a regular expression matches any part of the text a.
    Matches {
        /// Characters, `.`, bracket expressions, `\d`, `\s`, `\w`, `^`, `$`, groups, `|` and
        /// quantifiers, as in PostgreSQL.
        pattern: String,
        /// Whether letters match in either case.
        ignore_case: bool,
    },
    /// Number of characters (code points) of a text.
    CharLength,
    /// Number of bytes of a text or a bytea.
    OctetLength,
    /// The text in lower case. Not computable for cased scripts other than Latin-1.
    Lower,
    /// The text in upper case. Not computable for cased scripts other than Latin-1.
    Upper,
    /// The text a without the leading characters that occur in b.
    TrimStart,
    /// The text a without the trailing characters that occur in b.
    TrimEnd,
    /// The text a followed by the text b.
    Concatenate,
    /// The c characters of the text a from position b, which counts from 1.
    Substring,
    /// The position of the text b in the text a, counting characters from 1, or 0.
    Position,
    /// The text a padded with spaces to this many characters, as pattern matching sees a `char(n)`.
    Pad(u16),
    /// A field of a date or a `timestamp`, as an integer.
    Extract(DateField),
    /// Number of elements of an array.
    Cardinality,
    /// The type of a JSON value: `object`, `array`, `string`, `number`, `boolean` or `null`.
    JsonType,
}

/// A field of a date.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum DateField {
    /// The year; 1 BC is −1.
    Year,
    /// The month, 1 … 12.
    Month,
    /// The day of the month.
    Day,
    /// The day of the week; Sunday is 0.
    DayOfWeek,
}

impl Step {
    /// Returns the number of operands.
    #[must_use]
    pub fn arity(&self) -> usize {
        match self {
            Self::Column(_) | Self::Constant(_) => 0,
            Self::Cast(_)
            | Self::Negate
            | Self::Abs
            | Self::Floor
            | Self::Ceiling
            | Self::Scale
            | Self::IsNull
            | Self::In(_)
            | Self::Not
            | Self::Matches { .. }
            | Self::CharLength
            | Self::OctetLength
            | Self::Lower
            | Self::Upper
            | Self::Pad(_)
            | Self::Extract(_)
            | Self::Cardinality
            | Self::JsonType => 1,
            Self::Case | Self::Substring => 3,
            _ => 2,
        }
    }
}

/// An expression: its steps in postfix order.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Expression(pub Vec<Step>);

impl Expression {
    /// Returns whether every step has its operands, one value remains, and the limits are kept.
    #[must_use]
    pub fn is_well_formed(&self) -> bool {
        let depth = self.0.iter().try_fold(0usize, |depth, step| {
            let is_valid = !matches!(step, Step::Cast(kind) if !kind.is_valid());
            Some(depth.checked_sub(step.arity())? + 1)
                .filter(|depth| is_valid && *depth <= DEPTH_MAX)
        });
        depth == Some(1) && self.0.len() <= STEPS_MAX
    }

    /// Iterates over the columns that the expression reads, possibly with repetitions.
    pub fn columns(&self) -> impl Iterator<Item = u16> {
        self.0.iter().filter_map(|step| match step {
            Step::Column(column) => Some(*column),
            _ => None,
        })
    }
}
