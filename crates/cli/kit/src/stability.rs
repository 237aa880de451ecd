//! Stability marks in `--help`: whether each command and option is stable or experimental.
//!
//! The table in `docs/reference/stability.md` is the only source. Its third column has three kinds
//! of entries:
//!
//! | entry | applies to |
//! |---|---|
//! | `key from-biometric` | that command and its subcommands, unless they have an entry |
//! | `--tpm`, `--broker*` | experimental options, by name or prefix, in any stable command |
//! | `--attestor tpm2` | one value of such an option |

use clap::builder::StyledStr;
use clap::{Arg, Command};
use std::collections::HashMap;

const PAGE: &str = include_str!("../../../../docs/reference/stability.md");

/// A row of the table of features.
#[derive(Debug, Clone, Copy)]
pub struct Feature {
    /// The feature's name in Markdown, with links to its pages.
    pub name: &'static str,
    /// Whether it has had less review or testing than a stable feature.
    pub is_experimental: bool,
    entries: &'static str,
}

impl Feature {
    /// Returns the feature's commands and options.
    pub fn entries(self) -> impl Iterator<Item = &'static str> {
        self.entries.split('`').skip(1).step_by(2)
    }
}

/// Returns the rows of the table of features.
pub fn features() -> impl Iterator<Item = Feature> {
    PAGE.lines().filter_map(|line| {
        let mut cells = line.strip_prefix('|')?.split('|').map(str::trim);
        let (name, status, entries) = (cells.next()?, cells.next()?, cells.next()?);
        let is_experimental = status == "experimental";
        (is_experimental || status == "stable").then_some(Feature {
            name,
            is_experimental,
            entries,
        })
    })
}

/// The entries of the table. Every start of a program looks up thousands of options in them.
#[derive(Default)]
struct Entries {
    /// Whether each command is experimental.
    commands: HashMap<&'static str, bool>,
    /// The name or prefix of each experimental option, and its mark.
    options: Vec<(&'static str, String)>,
}

/// Adds the status to the help of every command in `program`. A command that the table does not
/// cover gets none, which a test reports.
#[must_use]
pub fn mark(program: Command) -> Command {
    let mut entries = Entries::default();
    for feature in features() {
        for entry in feature.entries() {
            let Some(option) = entry.strip_prefix("--") else {
                entries.commands.insert(entry, feature.is_experimental);
                continue;
            };
            entries.options.push(match option.split_once(' ') {
                Some((name, value)) => (name, format!("[experimental: {value}]")),
                None => (option, "[experimental]".to_owned()),
            });
        }
    }
    let footer = "Commands marked [experimental] have had less review or testing.\n\
        All others are stable: see docs/reference/stability.md.";
    with_footer(program, footer).mut_subcommands(|it| mark_command(it, "", None, &entries))
}

fn mark_command(
    mut command: Command,
    parent: &str,
    inherited: Option<bool>,
    entries: &Entries,
) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let own = entries.commands.get(path.trim_start()).copied();
    let Some(is_experimental) = own.or(inherited) else { return command };
    if own == Some(true) {
        // The parent's list of commands shows this summary.
        let summary = joined(command.get_about(), " ", "[experimental]");
        command = command.about(summary);
    }
    command = if is_experimental {
        with_footer(command, "Status: experimental. It has had less review or testing.")
    } else {
        with_footer(command, "Status: stable.").mut_args(|option| mark_option(option, entries))
    };
    command.mut_subcommands(|it| mark_command(it, &path, Some(is_experimental), entries))
}

fn mark_option(option: Arg, entries: &Entries) -> Arg {
    let long = option.get_long().unwrap_or_default();
    let applies =
        |name: &str| name.strip_suffix('*').map_or(name == long, |it| long.starts_with(it));
    let Some((_, mark)) = entries.options.iter().find(|(name, _)| applies(name)) else {
        return option;
    };
    let help = joined(option.get_help(), " ", mark);
    match option.get_long_help().map(|text| joined(Some(text), " ", mark)) {
        Some(long_help) => option.help(help).long_help(long_help),
        None => option.help(help),
    }
}

fn with_footer(command: Command, footer: &str) -> Command {
    let text = joined(command.get_after_help(), "\n\n", footer);
    command.after_help(text)
}

fn joined(text: Option<&StyledStr>, separator: &str, addition: &str) -> String {
    text.map_or_else(|| addition.to_owned(), |text| format!("{text}{separator}{addition}"))
}
