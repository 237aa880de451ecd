//! PostgreSQL's data types, casts, operators and functions, as far as Kanjo supports them.
//!
//! [`builtins`] and [`cast`] are the allow-list of the SQL dialect: what they do not list is
//! refused. The reference is PostgreSQL 15 with the locale `C.utf8`.
//!
//! # Invariants
//! - A function returns PostgreSQL's result or an error, never another value.
//! - Nothing reads a clock, a random number or a setting, except through the [`Environment`].
//! - A function whose work or result can be much larger than its input checks for interrupts and
//!   checks the size before it allocates.

pub mod array;
pub mod builtins;
pub mod cast;
pub mod datetime;
mod datum;
pub mod enums;
mod environment;
pub mod error;
pub mod function;
pub mod in_range;
pub mod io;
pub mod json;
pub mod number;
pub mod text;
mod types;

pub use array::Array;
pub use datetime::{Date, Interval, IntervalStyle, Time, TimeZone, Timestamp};
pub use datum::{Datum, Record, RecordField};
pub use environment::{Environment, FixedEnvironment, TemporaryFile, host};
pub use error::{ErrorSubject, Result, SqlError, code};
pub use json::Json;
pub use number::Numeric;
pub use types::{BaseType, Category, Modifier, Type};
