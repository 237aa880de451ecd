//! Tests of the reader, on a table of payments in dollars and New York.
#![allow(clippy::unwrap_used, reason = "tests")]

mod cells;
mod layout;
mod properties;

use clap::Parser;
use kanjo_table::{Column, Content, Fault, Options, Row, Schema, Table, Unit};

const PAYMENTS: Schema = Schema {
    columns: &[
        Column::new("to", Content::Text),
        Column::new("amount", Content::Amount),
        Column::new("order_id", Content::Text),
        Column { name: "date", aliases: &["value_date"], content: Content::Date },
    ],
    required: &[&["to"], &["amount"]],
    ignored: &["note"],
};

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    options: Options,
}

fn unit(currency: &str, decimals: u8) -> Unit {
    let time_zone = jiff::tz::TimeZone::get("America/New_York").unwrap();
    Unit { currency: currency.into(), decimals, time_zone }
}

fn options(words: &[&str]) -> Options {
    Command::parse_from(["kanjo"].iter().chain(words)).options
}

fn understood(table: &Table<'_>, row: &Row<'_>, decimals: u8) -> Result<String, Fault> {
    let cell = |column: &Column| match column.content {
        Content::Text => row.text(column.name),
        Content::Amount => Ok(row.amount(column.name)?.map(|it| it.to_decimal(decimals))),
        Content::Date => Ok(row.date(column.name)?.map(|it| it.to_string())),
    };
    let cells: Result<Vec<_>, _> = table.columns().filter_map(|it| cell(it).transpose()).collect();
    Ok(cells?.join("|"))
}

/// Returns the rows as they were understood, or else the first problem after a `!`.
fn read_as(schema: Schema, unit: &Unit, file: impl AsRef<[u8]>, words: &[&str]) -> String {
    let options = options(words);
    let read = || {
        let text = kanjo_table::decode(file.as_ref(), options.encoding())?;
        let table = Table::open(&text, schema, unit, &options)?;
        let rows = table.rows().map(|row| {
            let row = row?;
            let line = row.line();
            understood(&table, &row, unit.decimals)
                .map_err(|fault| kanjo_table::Problem { line, fault })
        });
        rows.collect::<Result<Vec<_>, kanjo_table::Problem>>()
    };
    read().map_or_else(|problem| format!("!{problem}"), |rows| rows.join("\n"))
}

fn read(file: impl AsRef<[u8]>, words: &[&str]) -> String {
    read_as(PAYMENTS, &unit("USD", 2), file, words)
}

/// Asserts the rows or, if `expected` starts with `!`, a part of the problem.
#[track_caller]
fn assert_read(found: &str, expected: &str, input: impl std::fmt::Debug) {
    match expected.strip_prefix('!') {
        Some(part) => assert!(found.starts_with('!') && found.contains(part), "{input:?}: {found}"),
        None => assert_eq!(found, expected, "{input:?}"),
    }
}
