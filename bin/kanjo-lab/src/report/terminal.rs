//! The terminal renderer of reports.

use super::{Block, Check, Column, Fact, Section, rows};
use kanjo_cli_kit::output::text::{Table, bold, dim, green, red};

/// Renders the title and, indented below it, the blocks with a blank line between them.
pub fn render(section: &Section) -> String {
    let blocks = section.blocks.iter().map(block).filter(|lines| !lines.is_empty());
    let blocks: Vec<String> = blocks.map(|lines| lines.join("\n")).collect();
    let indent = |line: &str| format!("\n  {line}").trim_end_matches(' ').to_owned();
    bold(&section.title) + &blocks.join("\n\n").lines().map(indent).collect::<String>()
}

fn block(block: &Block) -> Vec<String> {
    match block {
        Block::Paragraph(text) => vec![text.clone()],
        Block::List(items) => items.iter().map(|item| format!("- {item}")).collect(),
        Block::Facts(all) => facts(all),
        Block::Checks(all) => all.iter().map(check).collect(),
        Block::Table(columns) => table(columns),
        Block::Picture { .. } => Vec::new(),
        Block::Section(section) => vec![render(section)],
    }
}

fn facts(facts: &[Fact]) -> Vec<String> {
    let width = facts.iter().map(|fact| fact.name.chars().count()).max().unwrap_or(0);
    let line = |Fact { name, value }: &Fact| format!("{}  {value}", dim(&format!("{name:width$}")));
    facts.iter().map(line).collect()
}

fn check(Check { passed, claim }: &Check) -> String {
    if *passed { format!("{} {claim}", green("✓")) } else { red(&format!("✗ {claim}")) }
}

fn table(columns: &[Column]) -> Vec<String> {
    let header: Vec<_> = columns.iter().map(|column| (column.title, column.align)).collect();
    let mut table = Table::new(&header);
    rows(columns).for_each(|row| table.row(row));
    table.lines()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_and_tables_are_aligned() {
        let text = render(&crate::report::tests::example());
        // Colours, which a terminal gets, only surround the name of a fact and the header.
        for line in ["rate   ", "latency", "\n  node-1       9\n  a | b    1,000\n", "    - a note"]
        {
            assert!(text.contains(line), "{text}");
        }
    }
}
