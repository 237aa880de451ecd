//! The Wallets Manager of a standalone node or of `kanjo dev`. It lives in `DIR/wallets`, and is
//! set up and served by the same commands as one that runs on its own.

use crate::web::browser_url;
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::credentials::MANAGER_DIRECTORY;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::process::{Process, server_command};
use kanjo_gateway::WebApp;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Time within which each of the two commands must report its result.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Time in which the manager can finish its requests at a stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The options of a node's Wallets Manager.
#[derive(Debug, Args)]
pub struct WalletsArgs {
    /// Serve plain REST at this address, with a Wallets Manager in DIR/wallets. The first start
    /// sets it up, which takes an operator's key.
    #[arg(long, value_name = "ADDR", value_parser = parse_listen)]
    pub wallets: Option<SocketAddr>,
    /// Deliver the events of the Wallets Manager to this URL, as its webhook 'default'.
    #[arg(long, value_name = "URL")]
    pub webhook: Option<String>,
}

/// A running Wallets Manager. Dropping it stops the process.
pub struct Wallets {
    /// The file with its first API key.
    pub key_file: PathBuf,
    /// The URL of its API.
    pub url: String,
    process: Process,
}

/// Returns `kanjo wallets-manager`, to which a subcommand is still to be added.
fn manager_command(passphrase_file: Option<&Path>) -> CliResult<Command> {
    let mut command = Command::new(Binary::Services.path()?);
    if let Some(file) = passphrase_file {
        command.arg("--passphrase-file").arg(file);
    }
    command.args(["--json", "wallets-manager"]);
    Ok(command)
}

/// Runs `command` for the manager of `ledger`, until it has reported its result.
fn spawn(mut command: Command, ledger: &Path) -> CliResult<Process> {
    command.arg("--ledger").arg(ledger).arg("--data").arg(ledger.join(MANAGER_DIRECTORY));
    let mut process = Process::spawn("the Wallets Manager", command, None)?;
    let started = process.wait_ready(START_TIMEOUT);
    let text = |name| process.announcement().get("error")?.get(name)?.as_str();
    if let Some((code, message)) = text("code").zip(text("message")) {
        let hint = text("hint").map(|hint| hint.replace("--listen", "--wallets"));
        return Err(CliError { hint, ..CliError::new(code, message) });
    }
    started.map(|()| process)
}

/// Returns the origin of a server's URL as browsers write it, which is without a default port.
fn origin_of(url: &str) -> &str {
    let default_port = if url.starts_with("https:") { ":443" } else { ":80" };
    url.trim_end_matches('/').trim_end_matches(default_port)
}

/// Returns the origins under which browsers open the console of the node at `api`: those of
/// loopback, and the host of the manager's public origin with the node's port.
fn console_origins(api: &str, wallets: Option<&str>) -> BTreeSet<String> {
    let port = api.rsplit_once(':').map_or("", |(_, port)| port);
    let public = wallets.map(|origin| {
        let with_port = origin.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
        format!("{}:{port}", with_port.map_or(origin, |(host, _)| host))
    });
    let local = [api.to_owned(), browser_url(api)];
    local.iter().chain(&public).map(|url| origin_of(url).to_owned()).collect()
}

impl WalletsArgs {
    /// Starts the manager of the node that runs in `ledger`, after completing its set-up with the
    /// further `options` of `kanjo wallets-manager init`. Without an address, it takes the first
    /// free port from the default on. The console in `web`, at the node's URL `api`, may call it.
    pub fn start(
        &self,
        ctx: &Context,
        ledger: &Path,
        options: &[String],
        (api, web): (&str, &WebApp),
    ) -> CliResult<Wallets> {
        let (data, passphrase_file) = (ledger.join(MANAGER_DIRECTORY), ctx.passphrase_file());
        let mut init = manager_command(passphrase_file)?;
        init.arg("init").arg("--home").arg(ctx.home.directory()).args(options);
        init.arg("--new-passphrase-file").arg(data.join("passphrase"));
        init.args(self.webhook.iter().map(|url| format!("--webhook={url}")));
        spawn(init, ledger)?;
        let mut serve = server_command(manager_command(passphrase_file)?, "serve");
        serve.arg(self.wallets.map_or("--or-next-port".to_owned(), |it| format!("--listen={it}")));
        let origins = console_origins(api, web.wallets());
        serve.args(origins.iter().map(|origin| format!("--allow-origin={origin}")));
        let process = spawn(serve, ledger)?;
        let url = process.api()?.to_owned();
        web.set_wallets(origin_of(&browser_url(&url)))?;
        Ok(Wallets { key_file: data.join("api.key"), url, process })
    }
}

impl Wallets {
    /// Fails if the manager has exited.
    pub fn check_running(&mut self) -> CliResult {
        let Some(status) = self.process.exit_status() else { return Ok(()) };
        Err(CliError::new("child", format!("the Wallets Manager stopped unexpectedly ({status})"))
            .hint("no acknowledged data was lost; start again to resume"))
    }
}

impl Drop for Wallets {
    fn drop(&mut self) {
        // The manager reports its own errors.
        let _ = self.process.stop(STOP_TIMEOUT);
    }
}
