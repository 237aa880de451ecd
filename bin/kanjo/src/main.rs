//! The `kanjo` command line: client commands, and the servers for a node or gateway.
//!
//! Every command prints human-readable text or, with `--json`, one JSON object. The exit code is 0
//! on success, 1 if the operation was refused or failed, and 2 for a usage error.
//!
//! # Role in the system
//! This is the top-level crate. It parses arguments ([`cli`]), signs with keys from the home
//! directory ([`author`], [`home`]), talks to nodes through `kanjo-client` and runs nodes through
//! `kanjo-node`.

mod approvals;
mod args;
mod attestor;
mod attributes;
mod bench;
mod cli;
mod commands;
mod context;
mod demo;
mod discovery;
mod drill;
mod error;
mod home;
mod interrupt;
mod load;
mod member;
mod memory;
mod output;
mod processes;
mod sql;
mod submit;

use clap::Parser;
use cli::{Cli, Command};
use context::Context;
use error::{CliError, CliResult};
use std::process::ExitCode;

fn main() -> ExitCode {
    memory::keep();
    let cli = Cli::parse();
    let json = cli.global.json;
    let result = Context::new(cli.global).and_then(|ctx| {
        // Make hints pasteable by using this invocation's binary path and home directory.
        let prefix = ctx.program_with_home();
        run(&ctx, cli.command).map_err(|fail| fail.with_command_prefix(&prefix))
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(fail) => {
            report(&fail, json);
            ExitCode::from(fail.exit)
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
        Command::Cluster(command) => commands::cluster(ctx, &command),
        Command::Status => commands::status(ctx),
        Command::Genesis(args) => commands::genesis(ctx, &args),
        Command::Key(command) => commands::key(ctx, command),
        Command::User(command) => commands::user(ctx, command),
        Command::Wallet(command) => commands::wallet(ctx, command),
        Command::Token(command) => commands::token(ctx, command),
        Command::Pay(args) => commands::pay(ctx, &args),
        Command::Pending(command) => commands::pending(ctx, command),
        Command::Bundle(command) => commands::bundle(ctx, command),
        Command::Schedule(command) => commands::schedule(ctx, command),
        Command::Act(command) => commands::act(ctx, command),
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
        Command::Netting(command) => commands::netting(ctx, &command),
        Command::Terminal(command) => commands::terminal(ctx, &command),
        Command::Verify(args) => commands::verify(ctx, &args),
        Command::Archive(args) => commands::archive(ctx, &args),
        #[cfg(feature = "sql")]
        Command::Sql(args) => commands::sql(ctx, &args),
        #[cfg(feature = "sql")]
        Command::Access(command) => commands::access(ctx, &command),
        Command::Bench(command) => bench::run(ctx, &command),
        Command::Drill(command) => drill::run(ctx, &command),
    }
}

fn report(fail: &CliError, json: bool) {
    if fail.code == error::ALREADY_REPORTED {
        return;
    }
    if json {
        context::print_json(&fail.to_json());
        return;
    }
    let field = fail.field.as_ref().map_or_else(String::new, |field| format!(" (field: {field})"));
    // Omit the code for usage errors: the message already says what to type.
    let is_usage = fail.exit == error::EXIT_USAGE;
    let code = if is_usage { String::new() } else { format!("{}: ", fail.code) };
    output::text::note(&format!("error: {code}{}{field}", fail.message));
    if let Some(next) = &fail.hint {
        output::text::note(&format!("  next: {next}"));
    }
}
