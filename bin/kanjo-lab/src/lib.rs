//! `kanjo-lab`: benchmarks, drills, and the demos that need both a node and a service.
//!
//! It is a binary of its own so that attack code stays out of `kanjo`, which sentinels measure, and
//! the node out of a bank's services. Because it links both, it also writes the man pages.
//!
//! # Invariants
//! - Every node that is measured or attacked is a child process that runs the `kanjo` binary next
//!   to this one, so results describe the binary that ships.
#![forbid(unsafe_code)]

mod bench;
mod bridge;
mod cli;
mod drill;
mod manual;
mod netting;
mod report;
mod zone;
pub mod zone_network;

use cli::{BridgeCommand, Cli, Command, NettingCommand};
use kanjo_cli_kit::context::run_command;
use kanjo_cli_kit::settings;
use std::process::ExitCode;

/// Runs the `kanjo-lab` binary.
pub fn main() -> ExitCode {
    let cli: Cli = settings::parse(cli::command(), kanjo_runtime::settings::expand);
    run_command(cli.global, |ctx| match &cli.command {
        Command::Bench(command) => bench::run(ctx, command.checked()?),
        Command::Drill(command) => drill::run(ctx, command.checked()?),
        Command::Zone(command) => zone::zone(ctx, command),
        Command::Bridge(BridgeCommand::Demo(args)) => bridge::demo::run(ctx, args),
        Command::Netting(NettingCommand::Demo) => netting::demo(ctx),
        Command::Completions(args) => manual::completions(ctx, args, cli::command()),
        Command::ManPages(args) => manual::man_pages(ctx, args, cli::command()),
    })
}
