//! `kanjo-services`: the optional API clients, and the commands that need their code.
//!
//! Users run these as subcommands of `kanjo`, which replaces itself with this binary. They are a
//! separate binary because sentinels measure `kanjo`: a fix to a service must not change the hash
//! that governors approve. Each module imports only those listed before it:
//!
//! | module | contents |
//! |---|---|
//! | `bank`, `events`, `relay`, `bridge`, `wallets_manager` | one service each |
//! | `netting`, `terminal` | netting arrangements, and a bank's terminal |
//! | `zone_network`, `zone` | several zones on one machine, and the check of their mirrors |
//! | `manual`, `cli` | man pages, completions and the command tree |
#![forbid(unsafe_code)]

mod bank;
mod bridge;
mod cli;
mod events;
mod manual;
mod netting;
mod relay;
mod terminal;
mod wallets_manager;
mod zone;
pub mod zone_network;

use cli::{Cli, Command};
use kanjo_cli_kit::context::{Context, run_command};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::settings;
use std::process::ExitCode;

/// Runs the `kanjo-services` binary.
#[must_use]
pub fn main() -> ExitCode {
    let cli: Cli = settings::parse(cli::command(), kanjo_runtime::settings::expand);
    run_command(cli.global, |ctx| run(ctx, cli.command))
}

fn run(ctx: &Context, command: Command) -> CliResult {
    match command {
        Command::Events(args) => events::events(ctx, &args),
        Command::Relay(args) => relay::relay(ctx, &args),
        Command::WalletsManager(command) => wallets_manager::wallets_manager(ctx, &command),
        Command::Bank(command) => bank::bank(ctx, &command),
        Command::Bridge(command) => bridge::bridge(ctx, &command),
        Command::Netting(command) => netting::netting(ctx, &command),
        Command::Terminal(command) => terminal::terminal(ctx, &command),
        Command::Completions(args) => manual::completions(ctx, &args, cli::command()),
        Command::ManPages(args) => manual::man_pages(ctx, &args, cli::command()),
        Command::Zone(command) => zone::zone(ctx, &command),
    }
}
