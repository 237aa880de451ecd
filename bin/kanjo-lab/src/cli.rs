//! The commands of this binary, and the complete command tree.
//!
//! `kanjo` and the services declare the commands of other binaries with only a name and a summary.
//! Replacing those placeholders gives one tree for parsing, help, man pages and completions.

use crate::bench::BenchCommand;
use crate::bridge::demo::DemoArgs;
use crate::drill::DrillCommand;
use crate::manual::{CompletionsArgs, ManPagesArgs};
use crate::zone::ZoneCommand;
use clap::{Args, CommandFactory as _, Parser, Subcommand};
use kanjo_cli_kit::context::Global;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::stability;
use kanjo_runtime::origin::Origin;

#[derive(Debug, Parser)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    Bench(Timed<BenchCommand>),
    Drill(Timed<DrillCommand>),
    #[command(subcommand)]
    Zone(ZoneCommand),
    #[command(subcommand)]
    Bridge(BridgeCommand),
    #[command(subcommand)]
    Netting(NettingCommand),
    Completions(CompletionsArgs),
    ManPages(ManPagesArgs),
}

#[derive(Debug, Subcommand)]
pub enum BridgeCommand {
    Demo(DemoArgs),
}

#[derive(Debug, Subcommand)]
pub enum NettingCommand {
    #[command(after_help = "Example:\n  kanjo netting demo\n\n\
        Runs the example from patent JP 6971127, then nets the same payments in a hidden round\n\
        with real signatures, commitments and proofs. See docs/concepts/netting.md for what\n\
        each method reveals.")]
    Demo,
}

/// A command that reports times or rates.
#[derive(Debug, Args)]
pub struct Timed<C: Subcommand> {
    /// Run although this is not a release build. Its times and rates do not describe Kanjo.
    #[arg(long, global = true)]
    allow_debug_build: bool,
    #[command(subcommand)]
    command: C,
}

impl<C: Subcommand> Timed<C> {
    /// Returns the command, unless this is a debug build and the user has not allowed that.
    pub fn checked(&self) -> CliResult<&C> {
        if cfg!(debug_assertions) && !self.allow_debug_build {
            let message = "this is a debug build, whose times and rates would mislead";
            let advice = Origin::current().release_advice();
            return Err(CliError::new("debug_build", message)
                .hint(format!("{advice}; or add --allow-debug-build at the end")));
        }
        Ok(&self.command)
    }
}

/// Returns the commands of `kanjo`, of the services and of this binary.
pub fn command() -> clap::Command {
    let definitions = [kanjo_services::Cli::command(), Cli::command()];
    let tree = definitions.iter().fold(kanjo_cli::cli::Cli::command(), replace_placeholders);
    stability::mark(tree)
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
        kanjo_services::Cli::command().debug_assert();
    }

    #[test]
    fn kanjo_declares_every_command_and_forwards_its_help() {
        for (own, groups, binary) in [
            (kanjo_services::Cli::command(), &["zone"][..], Binary::Services),
            (Cli::command(), &["bridge", "netting", "zone"], Binary::Lab),
        ] {
            let names = |top: &clap::Command| match groups.contains(&top.get_name()) {
                true => top.get_subcommands().map(|it| format!("{top} {it}")).collect(),
                false => vec![top.to_string()],
            };
            for name in own.get_subcommands().flat_map(names) {
                kanjo_cli::cli::Cli::try_parse_from(format!("kanjo {name} --help").split(' '))
                    .expect(&name);
                let found = kanjo_cli::help::external(format!("kanjo help {name}").split(' '));
                assert_eq!(found, Some(binary), "{name}");
            }
        }
    }

    #[test]
    fn the_services_have_the_summaries_that_kanjo_shows() {
        fn compare(declarations: &clap::Command, definitions: &clap::Command) {
            for declared in declarations.get_subcommands() {
                if let Some(defined) = definitions.find_subcommand(declared.get_name()) {
                    assert_eq!(defined.get_about(), declared.get_about());
                    compare(declared, defined);
                }
            }
        }
        compare(&kanjo_cli::cli::Cli::command(), &kanjo_services::Cli::command());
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
