//! The report model. A benchmark or drill describes its result once, as a [`Section`], which is
//! rendered for the terminal or as Markdown.
//!
//! # Invariants
//! - A run passes exactly if all checks of its summary pass, so its report shows why it failed.
//! - The output of `--json` is not derived from the model. Scripts depend on it, so it must not
//!   change with the wording or the layout.

pub mod chart;
pub mod markdown;
mod terminal;

use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, grouped, line};
use serde::Serialize;
use std::fmt::Display;

/// A report, or a part of one.
#[must_use]
pub struct Section {
    title: String,
    blocks: Vec<Block>,
}

enum Block {
    Paragraph(String),
    List(Vec<String>),
    Facts(Vec<Fact>),
    Checks(Vec<Check>),
    Table(Vec<Column>),
    Picture { name: String, svg: String },
    Section(Section),
}

struct Fact {
    name: String,
    value: String,
}

struct Check {
    passed: bool,
    claim: String,
}

struct Column {
    title: &'static str,
    align: Align,
    cells: Vec<String>,
}

impl Section {
    /// Creates an empty section.
    pub fn new(title: impl Into<String>) -> Self {
        Self { title: title.into(), blocks: Vec::new() }
    }

    fn with(mut self, block: Block) -> Self {
        self.blocks.push(block);
        self
    }

    /// Adds a paragraph. It keeps its line breaks and its Markdown in the terminal too.
    pub fn paragraph(self, text: impl Into<String>) -> Self {
        self.with(Block::Paragraph(text.into()))
    }

    /// Adds a list, unless it is empty.
    pub fn list(self, items: impl IntoIterator<Item = String>) -> Self {
        let items = Vec::from_iter(items);
        if items.is_empty() { self } else { self.with(Block::List(items)) }
    }

    /// Adds a named value. Consecutive facts are aligned with each other.
    pub fn fact(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let fact = Fact { name: name.into(), value: value.into() };
        match self.blocks.last_mut() {
            Some(Block::Facts(facts)) => facts.push(fact),
            _ => self.blocks.push(Block::Facts(vec![fact])),
        }
        self
    }

    /// Adds a requirement, and whether the run met it.
    pub fn check(mut self, passed: bool, claim: impl Into<String>) -> Self {
        let check = Check { passed, claim: claim.into() };
        match self.blocks.last_mut() {
            Some(Block::Checks(checks)) => checks.push(check),
            _ => self.blocks.push(Block::Checks(vec![check])),
        }
        self
    }

    /// Adds a failed check for each of `failures`.
    pub fn failures(self, failures: impl IntoIterator<Item = impl Into<String>>) -> Self {
        failures.into_iter().fold(self, |section, failure| section.check(false, failure))
    }

    /// Adds a table.
    pub fn table<T>(self, table: Table<'_, T>) -> Self {
        self.with(Block::Table(table.columns))
    }

    /// Adds a picture, which the terminal omits. `name` ends the name of its file, and must be
    /// unique in the report.
    pub fn picture(self, name: impl Display, svg: String) -> Self {
        self.with(Block::Picture { name: name.to_string(), svg })
    }

    /// Adds subsections.
    pub fn sections(mut self, sections: impl IntoIterator<Item = Self>) -> Self {
        self.blocks.extend(sections.into_iter().map(Block::Section));
        self
    }

    /// Returns whether all checks passed, including those of subsections.
    pub fn passed(&self) -> bool {
        self.blocks.iter().all(|block| match block {
            Block::Checks(checks) => checks.iter().all(|check| check.passed),
            Block::Section(section) => section.passed(),
            _ => true,
        })
    }

    /// Prints the section to standard output.
    pub fn print(&self) {
        line(&format!("\n{}", terminal::render(self)));
    }
}

/// A table with one row for each `T`, which is defined column by column.
#[must_use]
pub struct Table<'a, T> {
    rows: &'a [T],
    columns: Vec<Column>,
}

impl<'a, T> Table<'a, T> {
    /// Creates a table without columns.
    pub fn new(rows: &'a [T]) -> Self {
        Self { rows, columns: Vec::new() }
    }

    /// Adds a left-aligned column.
    pub fn text<D: Display>(self, title: &'static str, cell: impl Fn(&'a T) -> D) -> Self {
        self.column(title, Align::Left, cell)
    }

    /// Adds a right-aligned column.
    pub fn number<D: Display>(self, title: &'static str, cell: impl Fn(&'a T) -> D) -> Self {
        self.column(title, Align::Right, cell)
    }

    /// Adds a right-aligned column of integers, with thousands separators.
    pub fn count(self, title: &'static str, cell: impl Fn(&'a T) -> u64) -> Self {
        self.number(title, |row| grouped(cell(row)))
    }

    fn column<D: Display>(
        mut self,
        title: &'static str,
        align: Align,
        cell: impl Fn(&'a T) -> D,
    ) -> Self {
        let cells = self.rows.iter().map(|row| cell(row).to_string()).collect();
        self.columns.push(Column { title, align, cells });
        self
    }
}

/// Returns the cells of a table, row by row.
fn rows(columns: &[Column]) -> impl Iterator<Item = Vec<String>> {
    let count = columns.first().map_or(0, |column| column.cells.len());
    (0..count).map(|row| columns.iter().filter_map(|it| it.cells.get(row)).cloned().collect())
}

/// Formats a value, or returns a dash if it does not exist or was not measured.
pub fn optional(value: Option<impl Display>) -> String {
    value.map_or_else(|| "–".to_owned(), |value| value.to_string())
}

/// Prints the result of a run, as `json` or as `summary`. Fails with `failure` unless all checks of
/// the summary passed.
pub fn conclude(
    ctx: &Context,
    json: &impl Serialize,
    summary: &Section,
    failure: CliError,
) -> CliResult {
    ctx.output(json, || summary.print())?;
    if summary.passed() {
        return Ok(());
    }
    // The error must not become a second JSON document.
    Err(if ctx.json { CliError::new(ALREADY_REPORTED, failure.message) } else { failure })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a report with every kind of block.
    pub fn example() -> Section {
        let table = Table::new(&[("node-1", 9), ("a | b", 1_000)])
            .text("node", |(name, _)| name)
            .count("blocks", |(_, blocks)| *blocks);
        let details = Section::new("Details").list(["a note".to_owned()]).failures(["one is lost"]);
        Section::new("A run")
            .paragraph("Two\nlines.")
            .fact("rate", "5/s")
            .fact("latency", "2 ms")
            .table(table)
            .check(true, "the sum is exact")
            .sections([details.picture(1, "<svg/>".to_owned())])
    }

    #[test]
    fn a_failed_check_in_a_subsection_fails_the_report() {
        assert!(Section::new("A run").check(true, "the sum is exact").passed());
        assert!(!example().passed());
    }
}
