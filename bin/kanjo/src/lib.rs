//! The `kanjo` command line: client commands, and the servers for a node or gateway.
//!
//! Every command prints human-readable text or, with `--json`, one JSON object. The exit code is 0
//! on success, 1 if the operation was refused or failed, 2 for a usage error, and 3 if the command
//! failed although its transaction may have taken effect.
//!
//! # Role in the system
//! This crate only defines the command tree and dispatches. The commands are in `crates/cli`, or
//! in another binary that replaces this process. Each module imports only those listed before it:
//!
//! | module | contents |
//! |---|---|
//! | `cluster`, `cli` | the subcommands |
//! | `help` | the grouped help, and the help of external subcommands |
//!
//! # Invariants
//! - Sentinels measure this binary, so it links no service and no SQL engine.

pub mod cli;
mod cluster;
pub mod help;

use cli::{Cli, Command};
use kanjo_cli_commands::{
    accounts, books, carry, contract, governance, import, inspect, interbank, money, zone,
};
use kanjo_cli_devnet::{demo, dev};
use kanjo_cli_kit::context::{Context, run_command};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::output::report;
use kanjo_cli_kit::settings;
use kanjo_cli_operate::{
    api_key, archive, backup, config, gateway, init, node, provision, tls, upgrade, verify,
};
use std::process::ExitCode;

/// Runs the `kanjo` binary.
pub fn main() -> ExitCode {
    if let Some(binary) = help::external(std::env::args_os()) {
        let Err(error) = binary.exec() else { return ExitCode::SUCCESS };
        report(&error, false);
        return ExitCode::from(error.exit);
    }
    let cli: Cli = settings::parse(help::command(), config::expand);
    run_command(cli.global, |ctx| run(ctx, cli.command))
}

/// Returns whether the node image runs this command. A new command is refused there by default.
fn is_for_node_image(command: &Command) -> bool {
    use provision::ProvisionCommand::{CheckBinary, Member};
    matches!(command, Command::Node(args) if args.is_server())
        || matches!(command, Command::Provision(Member(_) | CheckBinary))
}

fn run(ctx: &Context, command: Command) -> CliResult {
    kanjo_runtime::seal::check_command(is_for_node_image(&command))?;
    match command {
        Command::Demo(args) => demo::run(ctx, &args),
        Command::Dev(args) => dev::dev(ctx, &args),
        Command::Init(args) => init::init(ctx, &args),
        Command::Node(args) => node::node(ctx, &args),
        Command::Gateway(args) => gateway::gateway(ctx, &args),
        Command::Cluster(command) => cluster::cluster(ctx, &command),
        Command::Upgrade(args) => upgrade::upgrade(ctx, &args),
        Command::Provision(command) => provision::provision(ctx, &command),
        Command::ApiKey(command) => api_key::api_key(ctx, &command),
        Command::Tls(command) => tls::tls(ctx, &command),
        Command::Status => inspect::status::status(ctx),
        Command::Alerts => inspect::status::alerts(ctx),
        Command::Genesis(args) => inspect::status::genesis(ctx, &args),
        Command::Key(command) => accounts::key::key(ctx, command),
        Command::User(command) => accounts::user::user(ctx, command),
        Command::Wallet(command) => accounts::wallet::wallet(ctx, command),
        Command::Token(command) => money::token::token(ctx, command),
        Command::Pay(args) => money::pay::pay(ctx, &args),
        Command::Split(args) => money::split::split(ctx, &args),
        Command::Request(command) => money::request::request(ctx, command),
        Command::Balance(args) => accounts::balance::balance(ctx, &args),
        Command::Statement(args) => inspect::statement::statement(ctx, &args),
        Command::TrialBalance(args) => books::trial_balance::trial_balance(ctx, &args),
        Command::Books(command) => kanjo_cli_operate::books::books(ctx, &command),
        Command::Import(args) => import::import(ctx, &args),
        Command::Export(args) => carry::export(ctx, &args),
        Command::Payment(command) => money::payment::payment(ctx, command),
        Command::Refund(args) => money::refund::refund(ctx, &args),
        Command::Hold(command) => money::hold::hold(ctx, command),
        Command::Bundle(command) => money::bundle::bundle(ctx, command),
        Command::Schedule(command) => money::schedule::schedule(ctx, command),
        Command::Action(command) => governance::proposal::action(ctx, command),
        Command::Freeze(args) => governance::freeze::freeze(ctx, &args),
        Command::Unfreeze(args) => governance::freeze::unfreeze(ctx, &args),
        Command::Terms(command) => money::terms::terms(ctx, command),
        Command::Interest(command) => books::interest::interest(ctx, &command),
        Command::Reverse(args) => governance::reverse::reverse(ctx, &args),
        Command::Book(args) => books::booking::book(ctx, &args),
        Command::Seize(args) => governance::seize::seize(ctx, &args),
        Command::Claim(command) => governance::claim::claim(ctx, command),
        Command::Attribute(command) => accounts::attribute::attribute(ctx, command),
        Command::Recovery(command) => governance::recovery::recovery(ctx, command),
        Command::Tx(command) => money::tx::tx(ctx, command),
        Command::Block(command) => inspect::block::block(ctx, &command),
        Command::Proof(command) => inspect::proof::proof(ctx, &command),
        Command::Zone(command) => zone::zone(ctx, &command),
        Command::Interbank(command) => interbank::interbank(ctx, &command),
        Command::Contract(command) => contract::contract(ctx, &command),
        Command::Verify(args) => verify::verify(ctx, &args),
        Command::Backup(args) => backup::backup(ctx, &args),
        Command::Restore(args) => backup::restore(ctx, &args),
        Command::Archive(args) => archive::archive(ctx, &args),
        Command::Events(_)
        | Command::Relay(_)
        | Command::Ledgers(_)
        | Command::WalletsManager(_)
        | Command::Bank(_)
        | Command::Bridge(_)
        | Command::Netting(_)
        | Command::Terminal(_) => Binary::Services.exec(),
        Command::Sql(_) | Command::Access(_) | Command::Mirror(_) => Binary::Sql.exec(),
        Command::Bench(_) | Command::Drill(_) | Command::Completions(_) | Command::ManPages(_) => {
            Binary::Lab.exec()
        }
    }
}
