//! `kanjo bank`: sets up and runs a bank link, uses it, and runs the reference core bank.

mod core_bank;
mod requests;
mod setup;

use clap::Subcommand;
use kanjo_bank::{DirectoryError, StartError};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::credentials;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, line};
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::log_to_stderr;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_client::{ClientAuth, ClientError};
use serde_json::json;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

/// Interval between checks for a shutdown request.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Commands of the bank link.
#[derive(Debug, Subcommand)]
pub enum BankCommand {
    /// Turn a deposit into tokens.
    #[command(after_help = "Example:\n  kanjo bank issue 50000 --api-key-file aiko.key")]
    Issue(requests::ConvertArgs),
    /// Turn tokens into a deposit.
    #[command(after_help = "Example:\n  kanjo bank redeem 20000 --api-key-file aiko.key")]
    Redeem(requests::ConvertArgs),
    /// Pay a Zengin bulk transfer, payroll or bonus file or a pain.001, taken whole or not at all.
    Import(requests::ImportArgs),
    /// Approve a request that another person has made.
    #[command(
        after_help = "Example:\n  kanjo bank approve 5f0c8a1d9b3e4c72 --api-key-file ben.key"
    )]
    Approve(requests::ApproveArgs),
    /// Reject or withdraw a request, as far as it has not started.
    #[command(
        visible_alias = "reject",
        after_help = "Example:\n  kanjo bank cancel 5f0c8a1d9b3e4c72"
    )]
    Cancel(requests::RequestArgs),
    /// List a company's requests.
    #[command(after_help = "Example:\n  kanjo bank list --open")]
    List(requests::ListArgs),
    /// Show a request, or write the pain.002 status report of a file.
    Show(requests::ShowArgs),
    /// Write the statement of an account's wallet as camt.052, camt.053, camt.054 or Zengin.
    Statement(requests::StatementArgs),
    /// Show your companies, and whether the bank link reaches the ledger and the core bank.
    #[command(after_help = "Example:\n  kanjo bank status --api-key-file aiko.key")]
    Status(requests::LinkArg),
    /// Compare the control account with the token's supply. Fails if they differ.
    #[command(after_help = "Example:\n  kanjo bank reconcile --api-key-file operator.key")]
    Reconcile(requests::ReconcileArgs),
    /// Create the directory of a bank link.
    Init(setup::InitArgs),
    /// Write the settings of a new company.
    AddCompany(setup::CompanyArgs),
    /// Check the settings of a bank link and its companies.
    #[command(after_help = "Example:\n  kanjo bank check --data ./link")]
    Check(setup::DataArg),
    /// Run a bank link.
    Serve(setup::ServeArgs),
    /// Verify the hash chain of the audit log of signatures, and show its newest entries.
    #[command(after_help = "Example:\n  kanjo bank audit --data ./link")]
    Audit {
        #[command(flatten)]
        data: setup::DataArg,
        /// Number of entries to show.
        #[arg(long, value_name = "N", default_value_t = 20)]
        limit: usize,
    },
    /// The reference core bank: deposit accounts for demonstrations and tests.
    #[command(subcommand)]
    Core(core_bank::CoreCommand),
}

/// Runs `kanjo bank`.
pub fn bank(ctx: &Context, command: &BankCommand) -> CliResult {
    match command {
        BankCommand::Issue(args) => requests::convert(ctx, args, kanjo_bank::BankClient::issue),
        BankCommand::Redeem(args) => requests::convert(ctx, args, kanjo_bank::BankClient::redeem),
        BankCommand::Import(args) => requests::import(ctx, args),
        BankCommand::Approve(args) => requests::approve(ctx, args),
        BankCommand::Cancel(args) => requests::cancel(ctx, args),
        BankCommand::List(args) => requests::list(ctx, args),
        BankCommand::Show(args) => requests::show(ctx, args),
        BankCommand::Statement(args) => requests::statement(ctx, args),
        BankCommand::Status(link) => requests::status(ctx, link),
        BankCommand::Reconcile(args) => requests::reconcile(ctx, args),
        BankCommand::Init(args) => setup::init(ctx, args),
        BankCommand::AddCompany(args) => setup::add_company(ctx, args),
        BankCommand::Check(data) => setup::check(ctx, data),
        BankCommand::Serve(args) => setup::serve(ctx, args),
        BankCommand::Audit { data, limit } => {
            credentials::audit(ctx, &data.open()?.audit(), *limit)
        }
        BankCommand::Core(command) => core_bank::run(ctx, command),
    }
}

/// One of the two servers, as the command line finds it.
struct Service {
    /// The option that gives its address.
    option: &'static str,
    variable: &'static str,
    /// The name of its connection in the home directory of `kanjo zone dev`.
    connection: &'static str,
    url: &'static str,
}

const LINK: Service = Service {
    option: "--bank",
    variable: "KANJO_BANK",
    connection: "bank",
    url: "http://127.0.0.1:8500",
};
const CORE: Service = Service {
    option: "--core",
    variable: "KANJO_CORE",
    connection: "core-bank",
    url: "http://127.0.0.1:8510",
};

impl Service {
    /// Returns the URL and the credential, from the option, the environment or the defaults.
    fn locate(&self, ctx: &Context, given: Option<&str>) -> CliResult<(String, ClientAuth)> {
        let from_env = std::env::var(self.variable).ok().filter(|url| !url.is_empty());
        let is_named = ctx.home.connections()?.contains_key(self.connection);
        let default = if is_named { self.connection } else { self.url };
        ctx.service(given.or(from_env.as_deref()).unwrap_or(default))
    }

    /// Converts an error, with hints that are about this server instead of a node.
    fn error(&self, error: ClientError) -> CliError {
        let hint = match &error {
            ClientError::Refused { status: 401, .. } => {
                Some("pass your API key with --api-key-file FILE".to_owned())
            }
            ClientError::Refused { .. } => None,
            ClientError::Tls { .. } => return error.into(),
            _ => Some(format!(
                "check that it is running, or give its address with {} URL",
                self.option
            )),
        };
        CliError { hint, ..error.into() }
    }
}

/// Converts an error of a bank link's directory to the error of a command.
fn directory_error(error: DirectoryError) -> CliError {
    CliError::new("settings", error)
}

/// Converts the error that prevents a server from starting to the error of a command.
fn start_error(error: StartError) -> CliError {
    match error {
        StartError::Files(error) => error.into(),
        StartError::Directory(error) => directory_error(error),
        _ => CliError::new("start", error),
    }
}

/// Starts a server, announces it, and runs it until it is asked to stop or `check` fails.
fn run_server<S>(
    ctx: &Context,
    title: &str,
    listen: SocketAddr,
    stop_with_stdin: bool,
    start: impl FnOnce(TcpListener) -> Result<S, StartError>,
    url: fn(&S) -> String,
    check: fn(&S) -> CliResult,
) -> CliResult {
    log_to_stderr();
    let shutdown = ShutdownSignal::listen(stop_with_stdin)?;
    let listener = TcpListener::bind(listen).map_err(|error| {
        CliError::new("start", format!("cannot listen at {listen}: {error}"))
            .hint("choose another address: --listen 127.0.0.1:0")
    })?;
    let server = start(listener).map_err(start_error)?;
    let api = url(&server);
    if ctx.json {
        line(&json!({ "api": api }).to_string());
    } else {
        say!("{} running.", bold(title));
        say!("  API  {api}/v1, described at {api}/docs");
    }
    while !shutdown.is_requested() {
        check(&server)?;
        std::thread::sleep(POLL_INTERVAL);
    }
    drop(server);
    if !ctx.json {
        say!("Stopped.");
    }
    Ok(())
}
