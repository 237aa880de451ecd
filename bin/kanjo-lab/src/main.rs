//! `kanjo-lab`: benchmarks and drills. `kanjo bench` and `kanjo drill` execute this binary.
//!
//! It is a binary of its own so that attack code stays out of `kanjo`, which sentinels measure.
//!
//! # Invariants
//! - Every node that is measured or attacked is a child process that runs the `kanjo` binary next
//!   to this one, so results describe the binary that ships.

mod bench;
mod drill;
mod svg;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use kanjo_cli_kit::allocator::{self, Allocator};
use kanjo_cli_kit::context::Global;
use kanjo_cli_kit::error::CliError;
use kanjo_cli_kit::stability;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// Benchmarks and drills for Kanjo.
#[derive(Debug, Parser)]
#[command(bin_name = "kanjo", version, max_term_width = 100)]
struct Cli {
    #[command(flatten)]
    global: Global,
    /// Run although this is not a release build. Its times and rates do not describe Kanjo.
    #[arg(long, global = true)]
    allow_debug_build: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Measure payments, netting and SQL on this machine.
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Rehearse failures, tampering and attacks on a local cluster.
    #[command(subcommand)]
    Drill(drill::DrillCommand),
}

fn main() -> ExitCode {
    allocator::configure();
    let matches = stability::mark(Cli::command()).get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    kanjo_cli_kit::context::run_command(cli.global, |ctx| {
        if cfg!(debug_assertions) && !cli.allow_debug_build {
            let message = "this is a debug build, whose times and rates would mislead";
            return Err(CliError::new("debug_build", message).hint(
                "run 'cargo build --release' and use target/release/kanjo, or add \
                --allow-debug-build at the end",
            ));
        }
        match &cli.command {
            Command::Bench(command) => bench::run(ctx, command),
            Command::Drill(command) => drill::run(ctx, command),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_shows_an_example() {
        for command in Cli::command().get_subcommands().flat_map(clap::Command::get_subcommands) {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("Example"), "{}", command.get_name());
        }
    }
}
