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
//! | `zone` | the check of a business zone's mirrors |
//! | `ledgers` | several ledgers that share tokens |
//! | `cli` | the command tree |
//!
//! # Invariants
//! - This binary contains no node. The demos, which run one, are in `kanjo-lab`.
#![forbid(unsafe_code)]

mod bank;
mod bridge;
mod cli;
mod events;
mod ledgers;
mod netting;
mod relay;
mod terminal;
mod wallets_manager;
mod zone;

pub use bridge::bridge_error;
pub use cli::Cli;

use clap::CommandFactory as _;
use cli::{Command, ZoneCommand};
use kanjo_cli_kit::context::{Context, run_command};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::{settings, stability};
use std::process::ExitCode;

/// Runs the `kanjo-services` binary.
pub fn main() -> ExitCode {
    let cli: Cli =
        settings::parse(stability::mark(Cli::command()), kanjo_runtime::settings::expand);
    run_command(cli.global, |ctx| run(ctx, cli.command))
}

fn run(ctx: &Context, command: Command) -> CliResult {
    match command {
        Command::Events(args) => events::events(ctx, &args),
        Command::Relay(args) => relay::relay(ctx, &args),
        Command::Ledgers(command) => ledgers::ledgers(ctx, &command),
        Command::WalletsManager(command) => wallets_manager::wallets_manager(ctx, &command),
        Command::Bank(command) => bank::bank(ctx, &command),
        Command::Bridge(command) => bridge::bridge(ctx, &command),
        Command::Netting(command) => netting::netting(ctx, &command),
        Command::Terminal(command) => terminal::terminal(ctx, &command),
        Command::Zone(ZoneCommand::Check(args)) => zone::run(ctx, &args),
    }
}
