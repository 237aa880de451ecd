//! `kanjo-sql`: the SQL server, the SQL shell and the mirror. `kanjo sql`, `kanjo access` and
//! `kanjo mirror` execute this binary, and `kanjo node --sql` runs its `worker` command as a
//! supervised child process.
//!
//! It is a binary of its own so that no statement can crash a node or exhaust its memory, and so
//! that `kanjo` builds without the SQL engine.
#![forbid(unsafe_code)]

mod access;
mod limits;
mod mirror;
mod serve;
mod shell;
mod worker;

use clap::{CommandFactory as _, Parser, Subcommand};
use kanjo_cli_kit::context::{Global, run_command};
use kanjo_cli_kit::{settings, stability};
use std::process::ExitCode;

/// The SQL server and shell of Kanjo.
#[derive(Debug, Parser)]
#[command(bin_name = "kanjo", version, max_term_width = 100)]
struct Cli {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run SQL interactively or from a script, or serve SQL for a node.
    Sql(shell::SqlArgs),
    /// Manage SQL access to a node: roles and passwords, TLS certificate, audit log.
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Copy the ledger into a PostgreSQL database, for reports and analysis.
    Mirror(mirror::MirrorArgs),
    /// Run the SQL process under a supervisor, which passes its sockets and configuration.
    #[command(hide = true)]
    Worker,
}

/// Runs the `kanjo-sql` binary. This crate sets the global allocator, because it limits the heap.
pub fn main() -> ExitCode {
    let tree = stability::mark(Cli::command());
    let Cli { global, command } = settings::parse(tree, kanjo_runtime::settings::expand);
    match command {
        Command::Sql(args) => run_command(global, |ctx| shell::sql(ctx, &args)),
        Command::Access(command) => run_command(global, |ctx| access::access(ctx, &command)),
        Command::Mirror(args) => run_command(global, |ctx| mirror::mirror(ctx, &args)),
        Command::Worker => worker::run(),
    }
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
