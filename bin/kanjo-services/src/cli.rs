//! The commands of this binary, and the complete command tree.
//!
//! `kanjo` declares each of these commands with only a name and a summary. Replacing those
//! placeholders with the definitions gives one tree for parsing, help, man pages and completions.

use crate::bank::BankCommand;
use crate::bridge::BridgeCommand;
use crate::events::EventsArgs;
use crate::manual::{CompletionsArgs, ManPagesArgs};
use crate::netting::NettingCommand;
use crate::relay::RelayArgs;
use crate::terminal::TerminalCommand;
use crate::wallets_manager::WalletsManagerCommand;
use crate::zone::ZoneCommand;
use clap::{CommandFactory as _, Parser, Subcommand};
use kanjo_cli_kit::context::Global;
use kanjo_cli_kit::stability;

#[derive(Debug, Parser)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    Events(EventsArgs),
    Relay(RelayArgs),
    #[command(subcommand)]
    WalletsManager(WalletsManagerCommand),
    #[command(subcommand)]
    Bank(BankCommand),
    #[command(subcommand)]
    Bridge(BridgeCommand),
    #[command(subcommand)]
    Netting(NettingCommand),
    #[command(subcommand)]
    Terminal(TerminalCommand),
    Completions(CompletionsArgs),
    ManPages(ManPagesArgs),
    #[command(subcommand)]
    Zone(ZoneCommand),
}

/// Returns the commands of `kanjo` and of this binary.
pub fn command() -> clap::Command {
    stability::mark(replace_placeholders(kanjo::cli::Cli::command(), &Cli::command()))
}

fn replace_placeholders(tree: clap::Command, definitions: &clap::Command) -> clap::Command {
    tree.mut_subcommands(|declared| match definitions.find_subcommand(declared.get_name()) {
        None => declared,
        Some(defined) if declared.has_subcommands() => replace_placeholders(declared, defined),
        Some(defined) => defined
            .clone()
            .about(declared.get_about().cloned().unwrap_or_default())
            .long_about(None)
            .display_order(declared.get_display_order()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_cli_kit::external::Binary;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn kanjo_declares_every_command_and_forwards_its_help() {
        let own = Cli::command();
        let top = own.get_subcommands().map(clap::Command::get_name).filter(|it| *it != "zone");
        let zone = own.find_subcommand("zone").expect("defined").get_subcommands();
        for name in top.map(str::to_owned).chain(zone.map(|it| format!("zone {it}"))) {
            kanjo::cli::Cli::try_parse_from(format!("kanjo {name} --help").split(' '))
                .expect(&name);
            let binary = kanjo::help::external(format!("kanjo help {name}").split(' '));
            assert_eq!(binary, Some(Binary::Services), "{name}");
        }
    }

    #[test]
    fn every_command_shows_an_example() {
        fn visit(command: &clap::Command, path: &str, missing: &mut Vec<String>) {
            let path = format!("{path} {}", command.get_name());
            if command.get_subcommands().next().is_none() && !command.is_hide_set() {
                let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
                if !help.contains("Example") {
                    missing.push(path.clone());
                }
            }
            command.get_subcommands().for_each(|sub| visit(sub, &path, missing));
        }
        let mut missing = Vec::new();
        visit(&command(), "", &mut missing);
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn no_positional_argument_shadows_a_global_option() {
        fn visit(command: &clap::Command, global_names: &[String], clashes: &mut Vec<String>) {
            for positional in command.get_positionals() {
                let name = positional.get_id().to_string();
                if global_names.contains(&name) {
                    clashes.push(format!("{} {name}", command.get_name()));
                }
            }
            command.get_subcommands().for_each(|sub| visit(sub, global_names, clashes));
        }
        let command = command();
        let global = command.get_arguments().filter(|option| option.is_global_set());
        let global_names: Vec<String> = global.map(|option| option.get_id().to_string()).collect();
        assert!(global_names.contains(&"node".to_owned()), "{global_names:?}");
        let mut clashes = Vec::new();
        visit(&command, &global_names, &mut clashes);
        assert!(clashes.is_empty(), "{clashes:?}");
    }

    /// clap wraps longer lines, after which an example can no longer be pasted.
    #[test]
    fn examples_fit_in_100_columns() {
        fn visit(command: &clap::Command, long: &mut Vec<String>) {
            let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            long.extend(text.lines().filter(|line| line.chars().count() > 100).map(str::to_owned));
            command.get_subcommands().for_each(|sub| visit(sub, long));
        }
        let mut long = Vec::new();
        visit(&command(), &mut long);
        assert!(long.is_empty(), "{long:#?}");
    }
}
