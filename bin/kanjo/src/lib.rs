//! The `kanjo` command line: client commands, and the servers for a node or gateway.
//!
//! Every command prints human-readable text or, with `--json`, one JSON object. The exit code is 0
//! on success, 1 if the operation was refused or failed, 2 for a usage error, and 3 if the command
//! failed although its transaction may have taken effect.
//!
//! # Role in the system
//! This is the top-level crate. It parses arguments (`cli`), signs with keys from the home
//! directory (`submit`, `home`), talks to nodes through `kanjo-client` and runs nodes through
//! `kanjo-node`.

pub mod allocator;
mod approvals;
mod args;
mod attestor;
mod attributes;
pub mod cli;
mod commands;
mod config;
pub mod connect;
pub mod context;
pub mod demo;
mod draft;
pub mod error;
pub mod external;
mod files;
mod help;
pub mod home;
pub mod interrupt;
pub mod launch;
pub mod load;
pub mod output;
mod progress;
pub mod proven;
pub mod sql;
mod submit;
pub mod trust;

pub use args::ArgError;
pub use commands::inspect::tx::orders_of;
pub use commands::operate::node::{ShutdownSignal, log_to_stderr};
pub use commands::{ClusterPlan, GenesisPlan, measure, read_genesis, vsm_and_jpy};
pub use submit::submit;

use clap::FromArgMatches as _;
use cli::{Cli, Command, Global};
use context::Context;
use error::{CliError, CliResult};
use std::process::ExitCode;

/// Runs the `kanjo` binary.
#[must_use]
pub fn main() -> ExitCode {
    if let Some(binary) = help::external(std::env::args_os()) {
        let Err(error) = binary.exec() else { return ExitCode::SUCCESS };
        report(&error, false);
        return ExitCode::from(error.exit);
    }
    let args = match config::expand(std::env::args_os().collect(), &std::env::vars_os().collect()) {
        Ok(args) => args,
        Err(error) => {
            report(&error, std::env::args_os().any(|arg| arg == "--json"));
            return ExitCode::from(error.exit);
        }
    };
    let matches = help::command().get_matches_from(args);
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    run_command(cli.global, |ctx| run(ctx, cli.command))
}

/// Runs `command` with the global options, reports its error, and returns the exit code.
///
/// The binaries behind external subcommands use this too, so they behave like `kanjo` itself.
pub fn run_command(global: Global, command: impl FnOnce(&Context) -> CliResult) -> ExitCode {
    let json = global.json;
    let result = Context::new(global).and_then(|ctx| {
        // Make hints pasteable by using this invocation's binary path and home directory.
        let prefix = ctx.program_with_home();
        command(&ctx).map_err(|error| ctx.progress.explain(error).with_command_prefix(&prefix))
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            report(&error, json);
            ExitCode::from(error.exit)
        }
    }
}

fn run(ctx: &Context, command: Command) -> CliResult {
    match command {
        Command::Demo(args) => demo::run(ctx, &args),
        Command::Dev(args) => commands::dev(ctx, &args),
        Command::Init(args) => commands::init(ctx, &args),
        Command::Node(args) => commands::node(ctx, &args),
        Command::Gateway(args) => commands::gateway(ctx, &args),
        Command::Events(args) => commands::events(ctx, &args),
        Command::Relay(args) => commands::relay(ctx, &args),
        Command::Cluster(command) => commands::cluster(ctx, &command),
        Command::Upgrade(args) => commands::upgrade(ctx, &args),
        Command::Provision(command) => commands::provision(ctx, &command),
        Command::WalletsManager(command) => commands::wallets_manager(ctx, &command),
        Command::Bank(command) => commands::bank(ctx, &command),
        Command::ApiKey(command) => commands::api_key(ctx, &command),
        Command::Tls(command) => commands::tls(ctx, &command),
        Command::Status => commands::status(ctx),
        Command::Alerts => commands::alerts(ctx),
        Command::Genesis(args) => commands::genesis(ctx, &args),
        Command::Key(command) => commands::key(ctx, command),
        Command::User(command) => commands::user(ctx, command),
        Command::Wallet(command) => commands::wallet(ctx, command),
        Command::Token(command) => commands::token(ctx, command),
        Command::Pay(args) => commands::pay(ctx, &args),
        Command::Statement(args) => commands::statement(ctx, &args),
        Command::TrialBalance(args) => commands::trial_balance(ctx, &args),
        Command::Refund(args) => commands::refund(ctx, &args),
        Command::Pending(command) => commands::pending(ctx, command),
        Command::Bundle(command) => commands::bundle(ctx, command),
        Command::Schedule(command) => commands::schedule(ctx, command),
        Command::Action(command) => commands::action(ctx, command),
        Command::Freeze(args) => commands::freeze(ctx, &args),
        Command::Unfreeze(args) => commands::unfreeze(ctx, &args),
        Command::Terms(command) => commands::terms(ctx, command),
        Command::Interest(command) => commands::interest(ctx, &command),
        Command::Reverse(args) => commands::reverse(ctx, &args),
        Command::Claim(command) => commands::claim(ctx, command),
        Command::Attribute(command) => commands::attribute(ctx, command),
        Command::Recovery(command) => commands::recovery(ctx, command),
        Command::Tx(command) => commands::tx(ctx, command),
        Command::Block(command) => commands::block(ctx, &command),
        Command::Proof(command) => commands::proof(ctx, &command),
        Command::Zone(command) => commands::zone(ctx, &command),
        Command::Contract(command) => commands::contract(ctx, &command),
        Command::Bridge(command) => commands::bridge(ctx, &command),
        Command::Netting(command) => commands::netting(ctx, &command),
        Command::Terminal(command) => commands::terminal(ctx, &command),
        Command::Verify(args) => commands::verify(ctx, &args),
        Command::Backup(args) => commands::backup(ctx, &args),
        Command::Restore(args) => commands::restore(ctx, &args),
        Command::Archive(args) => commands::archive(ctx, &args),
        Command::Completions(args) => commands::completions(ctx, &args),
        Command::ManPages(args) => commands::man_pages(ctx, &args),
        Command::Sql(_) | Command::Access(_) => external::Binary::Sql.exec(),
        Command::Bench(_) | Command::Drill(_) => external::Binary::Lab.exec(),
    }
}

fn report(error: &CliError, json: bool) {
    if error.code == error::ALREADY_REPORTED {
        return;
    }
    if json {
        context::print_json(&error.to_json());
        return;
    }
    let field = error.field.as_ref().map_or_else(String::new, |field| format!(" (field: {field})"));
    // Omit the code for usage errors: the message already says what to type.
    let is_usage = error.exit == error::EXIT_USAGE;
    let code = if is_usage { String::new() } else { format!("{}: ", error.code) };
    output::text::note(&format!("error: {code}{}{field}", error.message));
    if let Some(hint) = &error.hint {
        output::text::note(&format!("  hint: {hint}"));
    }
}
