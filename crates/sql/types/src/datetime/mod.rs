//! Dates, times, timestamps, intervals and time zones: their input and output, casts, operators and
//! functions (sections 8.5, 9.8 and 9.9 of the PostgreSQL manual).
//!
//! The setting `DateStyle` is fixed at `ISO, MDY`.
//!
//! # Invariants
//! - Arithmetic is done in integers too wide to overflow, and the result is checked once against
//!   the range of its type.
//! - A function that reads the session's time zone or the transaction's time is not immutable.

mod arithmetic;
mod conversion;
mod field;
mod functions;
mod input;
mod interval_input;
mod output;
mod template;
mod template_input;
#[cfg(test)]
mod tests;
mod token;
mod value;
mod zone;

pub(crate) use arithmetic::compare_shifted;
pub use conversion::{apply_modifier, cast, parse_binary, parse_text, write_binary};
pub use interval_input::IntervalField;
pub use output::{IntervalStyle, write_json, write_text};
pub use value::{Date, Interval, Time, Timestamp};
pub use zone::TimeZone;

use crate::SqlError;
use crate::function::Function;

/// `invalid_datetime_format`.
const BAD_FORMAT: &str = "22007";
/// `datetime_field_overflow`.
const FIELD_OVERFLOW: &str = "22008";

/// Returns the operators, functions and aggregates on dates and times, except the comparisons of
/// two values of one type.
#[must_use]
pub fn functions() -> Vec<Function> {
    [arithmetic::functions(), field::functions(), functions::functions(), template::functions()]
        .concat()
}

fn out_of_range(what: &str) -> SqlError {
    SqlError::new(FIELD_OVERFLOW, format!("{what} out of range"))
}
