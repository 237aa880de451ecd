//! `kanjo --help`: the commands grouped by topic, and help for external subcommands.
//!
//! clap lists subcommands under a single heading, so the top-level help uses a template that is
//! generated here from the clap definitions. Only the grouping is written by hand.

use crate::cli::Cli;
use clap::{Arg, Args as _, Command, CommandFactory as _};
use kanjo_cli_kit::context::Global;
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::stability;
use std::ffi::OsString;
use std::fmt::Write as _;

/// The headings of `kanjo --help` and their commands, in display order.
const TOPICS: &[(&str, &[&str])] = &[
    ("Getting started", &["demo", "dev"]),
    ("Accounts", &["key", "user", "wallet", "attribute", "recovery"]),
    (
        "Money",
        &[
            "pay", "split", "request", "refund", "token", "hold", "bundle", "schedule", "interest",
            "terms",
        ],
    ),
    (
        "Accounting",
        &["balance", "payment", "statement", "trial-balance", "book", "books", "import", "export"],
    ),
    ("Governance", &["action", "freeze", "unfreeze", "reverse", "seize", "claim"]),
    ("Inspect", &["status", "alerts", "tx", "block", "proof", "genesis", "verify"]),
    ("Ledgers and zones", &["ledgers", "zone", "relay", "bank", "interbank"]),
    ("Contracts and other chains", &["contract", "bridge"]),
    ("Netting", &["netting", "terminal"]),
    (
        "Operate",
        &[
            "init",
            "node",
            "cluster",
            "provision",
            "upgrade",
            "gateway",
            "events",
            "wallets-manager",
            "api-key",
            "tls",
            "backup",
            "restore",
            "archive",
        ],
    ),
    ("Shell", &["completions", "man-pages"]),
    ("SQL (runs kanjo-sql)", &["sql", "access", "mirror"]),
    ("Lab (runs kanjo-lab)", &["bench", "drill"]),
];

/// The top-level commands that `kanjo-services` defines.
const SERVICE_COMMANDS: &[&str] =
    &["bank", "bridge", "events", "ledgers", "netting", "relay", "terminal", "wallets-manager"];

/// Returns the definition of the command line, with the grouped top-level help.
pub fn command() -> Command {
    let command = stability::mark(Cli::command());
    let styles = command.get_styles();
    let (heading, literal) = (styles.get_header(), styles.get_literal());
    let width = command.get_subcommands().map(|sub| sub.get_name().len()).max().unwrap_or(0);
    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n");
    for (topic, names) in TOPICS {
        // Writing to a `String` cannot fail.
        let _ = writeln!(template, "\n{heading}{topic}:{heading:#}");
        for sub in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let (name, about) = (sub.get_name(), sub.get_about().cloned().unwrap_or_default());
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(template, "\n{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

/// If `args` is `kanjo help COMMAND ...` or `kanjo GROUP help COMMAND` for an external subcommand,
/// returns the binary that defines the command and therefore has its help.
pub fn external(args: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Option<Binary> {
    let probe = Global::augment_args(Command::new("kanjo")).arg(Arg::new("words").num_args(1..));
    let matches = probe.try_get_matches_from(args).ok()?;
    let mut words: Vec<&str> = matches.get_many::<String>("words")?.map(String::as_str).collect();
    if let ["bridge" | "netting" | "zone", "help", ..] = words[..] {
        words.swap(0, 1);
    }
    match words.as_slice() {
        ["help", "sql" | "access" | "mirror", ..] => Some(Binary::Sql),
        ["help", "bench" | "completions" | "drill" | "man-pages", ..]
        | ["help", "bridge" | "netting" | "zone", "demo", ..]
        | ["help", "zone", "dev", ..] => Some(Binary::Lab),
        ["help", "zone", "check", ..] => Some(Binary::Services),
        ["help", name, ..] => SERVICE_COMMANDS.contains(name).then_some(Binary::Services),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_exactly_one_topic() {
        let mut listed: Vec<&str> = TOPICS.iter().flat_map(|(_, names)| *names).copied().collect();
        let command = Cli::command();
        let mut defined: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        listed.sort_unstable();
        defined.sort_unstable();
        assert_eq!(listed, defined);
    }

    #[test]
    fn the_help_shows_topics_commands_and_options_in_100_columns() {
        let help = command().render_help().to_string();
        assert!(help.contains("\nMoney:\n  pay              Pay from one wallet"), "{help}");
        assert!(help.contains("--node <URL>") && help.contains("First steps:"), "{help}");
        assert_eq!(help.lines().find(|line| line.chars().count() > 100), None);
    }

    #[test]
    fn help_for_external_subcommands_comes_from_their_binary() {
        for (line, binary) in [
            ("kanjo help sql", Some(Binary::Sql)),
            ("kanjo --home sql help access add", Some(Binary::Sql)),
            ("kanjo help bench emoney", Some(Binary::Lab)),
            ("kanjo help mirror check", Some(Binary::Sql)),
            ("kanjo help drill", Some(Binary::Lab)),
            ("kanjo zone help dev", Some(Binary::Lab)),
            ("kanjo zone help check", Some(Binary::Services)),
            ("kanjo bridge help demo", Some(Binary::Lab)),
            ("kanjo help zone pay", None),
            ("kanjo help", None),
            ("kanjo help pay", None),
            ("kanjo pay help sql 1", None),
        ] {
            assert_eq!(external(line.split(' ')), binary, "{line}");
        }
    }
}
