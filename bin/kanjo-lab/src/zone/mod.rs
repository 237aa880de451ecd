//! The subcommands of `kanjo zone` that run whole zones on this machine.

mod demo;
mod dev;

use clap::Subcommand;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::CliResult;

/// Zone commands. Their summaries are in `kanjo-cli-commands`.
#[derive(Debug, Subcommand)]
pub enum ZoneCommand {
    #[command(after_help = "Example:\n  kanjo zone demo\n  kanjo zone demo --json\n\n\
        Runs two ledgers, a relayer, a bank link and a core bank in a temporary directory. Exits\n\
        with 0 if all checks pass.")]
    Demo,
    Dev(dev::DevArgs),
}

/// Runs `kanjo zone`.
pub fn zone(ctx: &Context, command: &ZoneCommand) -> CliResult {
    match command {
        ZoneCommand::Demo => demo::run(ctx),
        ZoneCommand::Dev(args) => dev::run(ctx, args),
    }
}
