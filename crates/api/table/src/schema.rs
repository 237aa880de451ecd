//! What a command expects of a table.

use jiff::tz::TimeZone;

/// The columns of one kind of table.
#[derive(Debug, Clone, Copy)]
pub struct Schema {
    /// The columns that are read.
    pub columns: &'static [Column],
    /// A header must have one name of each of these lists.
    pub required: &'static [&'static [&'static str]],
    /// The titles of columns that are skipped without an option, because they change nothing.
    pub ignored: &'static [&'static str],
}

/// A column that is read.
#[derive(Debug, Clone, Copy)]
pub struct Column {
    /// Its name, which is also its usual title.
    pub name: &'static str,
    /// Its other titles.
    pub aliases: &'static [&'static str],
    /// What it holds.
    pub content: Content,
}

impl Column {
    /// Returns a column that has no other title than its name.
    #[must_use]
    pub const fn new(name: &'static str, content: Content) -> Self {
        Self { name, aliases: &[], content }
    }
}

/// What a column holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// An id, a name or a reference.
    Text,
    /// An amount in the [`Unit`].
    Amount,
    /// A day.
    Date,
}

/// What the amounts and dates of a table are measured in.
#[derive(Debug, Clone)]
pub struct Unit {
    /// The currency's code, or a token's symbol that may contain it, such as `DJPY`.
    pub currency: String,
    /// Its decimal places.
    pub decimals: u8,
    /// The zone in which a time with an offset falls on its day.
    pub time_zone: TimeZone,
}
