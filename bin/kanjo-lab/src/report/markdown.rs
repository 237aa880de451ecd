//! The Markdown renderer of reports. Pictures become SVG files next to the report.

use super::{Block, Check, Column, Section, rows};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::Align;
use std::path::Path;

/// A rendered report.
pub struct Markdown<'a> {
    /// The text of the report.
    pub text: String,
    /// The start of the names of the pictures' files.
    stem: &'a str,
    /// The file name and the content of each picture.
    pictures: Vec<(String, &'a str)>,
}

/// Writes `report` to `path`, and its pictures next to it. Creates the directory if necessary.
pub fn write(report: &Section, path: &Path) -> CliResult {
    if let Some(dir) = path.parent().filter(|dir| !dir.as_os_str().is_empty()) {
        std::fs::create_dir_all(dir).map_err(|error| CliError::file(dir, error))?;
    }
    let save = |path: &Path, text: &str| {
        std::fs::write(path, text).map_err(|error| CliError::file(path, error))
    };
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let Markdown { text, pictures, .. } = Markdown::render(report, &stem);
    for (name, svg) in pictures {
        save(&path.with_file_name(name), svg)?;
    }
    save(path, &text)
}

impl<'a> Markdown<'a> {
    /// Renders `report` for a file whose name without its extension is `stem`.
    pub fn render(report: &'a Section, stem: &'a str) -> Self {
        let verdict = if report.passed() { "passed" } else { "NOT PASSED" };
        let text = format!("# {}: {verdict}\n", report.title);
        let mut markdown = Self { text, stem, pictures: Vec::new() };
        markdown.append_blocks(report, 1);
        markdown
    }

    /// Appends the content of a section whose heading has `level`.
    fn append_blocks(&mut self, section: &'a Section, level: usize) {
        for block in &section.blocks {
            self.text.push('\n');
            self.text += &match block {
                Block::Paragraph(text) => format!("{text}\n"),
                Block::List(items) => items.iter().map(|text| item(text)).collect(),
                Block::Facts(facts) => {
                    facts.iter().map(|it| item(&format!("{}: {}", it.name, it.value))).collect()
                }
                Block::Checks(checks) => checks.iter().map(check).collect(),
                Block::Table(columns) => table(columns),
                Block::Picture { name, svg } => {
                    let file = format!("{}-{name}.svg", self.stem);
                    self.pictures.push((file.clone(), svg));
                    format!("![{}]({file})\n", section.title)
                }
                Block::Section(inner) => format!("{} {}\n", "#".repeat(level + 1), inner.title),
            };
            if let Block::Section(inner) = block {
                self.append_blocks(inner, level + 1);
            }
        }
    }
}

fn item(text: &str) -> String {
    format!("- {}\n", text.replace('\n', " "))
}

fn check(Check { passed, claim }: &Check) -> String {
    item(&if *passed { format!("✓ {claim}") } else { format!("**Failure: {claim}**") })
}

fn table(columns: &[Column]) -> String {
    let rule = |column: &Column| if column.align == Align::Right { "--:" } else { "---" };
    let header = row(columns.iter().map(|column| column.title)) + &row(columns.iter().map(rule));
    header + &rows(columns).map(row).collect::<String>()
}

fn row(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let escape = |cell: &str| cell.replace('\n', " ").replace('|', "\\|");
    let cells: Vec<String> = cells.into_iter().map(|cell| escape(cell.as_ref())).collect();
    format!("| {} |\n", cells.join(" | "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_stay_in_their_row() {
        assert_eq!(row(["a | b\nc", "1"]), "| a \\| b c | 1 |\n");
    }

    #[test]
    fn a_report_is_written_with_its_verdict_and_its_pictures() {
        let dir = tempfile::tempdir().unwrap();
        write(&crate::report::tests::example(), &dir.path().join("new/run.md")).unwrap();
        let read = |name| std::fs::read_to_string(dir.path().join(name)).unwrap();
        let expected = "# A run: NOT PASSED\n\nTwo\nlines.\n\n- rate: 5/s\n- latency: 2 ms\n\n\
            | node | blocks |\n| --- | --: |\n| node-1 | 9 |\n| a \\| b | 1,000 |\n\n\
            - ✓ the sum is exact\n\n\
            ## Details\n\n- a note\n\n- **Failure: one is lost**\n\n![Details](run-1.svg)\n";
        assert_eq!(read("new/run.md"), expected);
        assert_eq!(read("new/run-1.svg"), "<svg/>");
    }
}
