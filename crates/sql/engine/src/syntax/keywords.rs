//! The keywords that restrict names (appendix C).

pub use kanjo_sql_types::text::{Reservation, quote_identifier, reservation};

/// Returns whether a word can name a result column only after `AS`.
#[rustfmt::skip]
#[must_use]
pub fn needs_as(word: &str) -> bool {
    matches!(
        word,
        "array" | "as" | "char" | "character" | "create" | "day" | "except" | "fetch" | "filter"
        | "for" | "from" | "grant" | "group" | "having" | "hour" | "intersect" | "into" | "isnull"
        | "limit" | "minute" | "month" | "notnull" | "offset" | "on" | "order" | "over" | "overlaps"
        | "precision" | "returning" | "second" | "to" | "union" | "varying" | "where" | "window"
        | "with" | "within" | "without" | "year"
    )
}
