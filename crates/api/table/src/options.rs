//! What a user can say about a file. Each command that reads a table has these options.

use clap::{Args, ValueEnum};
use kanjo_runtime::text::{Encoding, UTF_8};

/// How to read a CSV file.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Reading CSV")]
pub struct Options {
    /// The encoding of a file without a byte order mark, such as windows-1252 or shift_jis.
    /// Default: UTF-8.
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    pub encoding: Option<&'static Encoding>,
    /// Read the column NAME from the one with this title; can be repeated.
    #[arg(long = "column", value_name = "NAME=TITLE", value_parser = parse_assignment)]
    pub columns: Vec<Assignment>,
    /// Give every row this value if the file has no column NAME; can be repeated.
    #[arg(long = "fill", value_name = "NAME=VALUE", value_parser = parse_assignment)]
    pub fills: Vec<Assignment>,
    /// Skip the columns that are neither known nor mapped.
    #[arg(long)]
    pub ignore_other_columns: bool,
    /// The mark before the cents, if an amount such as 1.500 could be read in two ways.
    #[arg(long, value_enum, value_name = "MARK")]
    pub decimal_mark: Option<DecimalMark>,
    /// The order of day, month and year, if a date such as 07/03/2026 could be read in two ways.
    #[arg(long, value_enum, value_name = "ORDER")]
    pub date_order: Option<DateOrder>,
}

impl Options {
    /// Returns the encoding of a file without a byte order mark.
    #[must_use]
    pub fn encoding(&self) -> &'static Encoding {
        self.encoding.unwrap_or(UTF_8)
    }
}

/// A column's name, with a title or a value for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The name.
    pub name: String,
    /// The title or the value.
    pub text: String,
}

/// The mark between the whole part of an amount and its fraction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum DecimalMark {
    /// 1,500.25
    Point,
    /// 1.500,25
    Comma,
}

/// The order of the three numbers of a date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum DateOrder {
    /// Day, month, year.
    Dmy,
    /// Month, day, year.
    Mdy,
    /// Year, month, day.
    Ymd,
}

fn parse_encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    // The code page of Japanese Windows is known by its number, which the standard lacks.
    let name = if name.eq_ignore_ascii_case("cp932") { "shift_jis" } else { name };
    Encoding::for_label_no_replacement(name.as_bytes())
        .ok_or("expected a name such as utf-8, utf-16le, windows-1252 or shift_jis")
}

fn parse_assignment(text: &str) -> Result<Assignment, &'static str> {
    let (name, text) = text.split_once('=').ok_or("expected a column's name, '=' and a text")?;
    Ok(Assignment { name: name.to_owned(), text: text.to_owned() })
}
