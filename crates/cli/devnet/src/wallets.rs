//! The Wallets Manager of `kanjo dev`, which is a child process of the `kanjo-services` binary.

use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::{BUILD_COMMAND, Binary};
use kanjo_cli_kit::output::text::note;
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::process::{Process, server_command};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Time within which the manager must announce its address.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Options of `kanjo dev` for its Wallets Manager.
#[derive(Debug, Args)]
pub struct DevWalletsArgs {
    /// Address of the Wallets Manager, which acts as the operator [default: 127.0.0.1:8490, or the
    /// next free port].
    #[arg(long, value_name = "ADDR", value_parser = parse_listen)]
    wallets: Option<SocketAddr>,
    /// Do not start the Wallets Manager.
    #[arg(long, conflicts_with = "wallets")]
    no_wallets: bool,
}

/// A running Wallets Manager. Dropping it stops the process.
pub struct DevWallets {
    /// The URL of its API.
    pub url: String,
    /// The file with its API key, which is random and valid nowhere else.
    pub key_file: PathBuf,
    process: Process,
}

impl DevWallets {
    /// Fails if the manager has exited.
    pub(crate) fn check_running(&mut self) -> CliResult {
        let Some(status) = self.process.exit_status() else { return Ok(()) };
        Err(CliError::new("child", format!("the Wallets Manager stopped unexpectedly ({status})"))
            .hint("run 'kanjo dev' again to resume"))
    }
}

/// Returns the error that the manager printed in place of its address, with its code and hint.
fn reported_error(process: &Process) -> Option<CliError> {
    let text = |name| process.announcement().get("error")?.get(name)?.as_str();
    let mut error = CliError::new(text("code")?, text("message")?);
    error.hint = text("hint").map(str::to_owned);
    Some(error)
}

impl DevWalletsArgs {
    /// Starts the manager for the node that runs in `data`. Returns `None` if it is disabled, if
    /// the operator's unencrypted key is missing, or if it is neither built nor asked for.
    pub fn start(&self, ctx: &Context, data: &Path) -> CliResult<Option<DevWallets>> {
        if self.no_wallets {
            return Ok(None);
        }
        let binary = Binary::Services.path();
        if binary.is_err() && self.wallets.is_none() {
            note(&format!(
                "note: no Wallets Manager: to add it, run '{BUILD_COMMAND}' and restart"
            ));
            return Ok(None);
        }
        let mut command = Command::new(binary?);
        command.arg("--home").arg(ctx.home.directory()).args(["--json", "wallets-manager"]);
        let mut command = server_command(command, "dev");
        command.arg("--data").arg(data).args(self.wallets.map(|it| format!("--listen={it}")));
        let mut process = Process::spawn("the Wallets Manager", command, None)?;
        process
            .wait_ready(START_TIMEOUT)
            .map_err(|error| reported_error(&process).unwrap_or(error))?;
        let announced = |name| process.announcement().get(name)?.as_str().map(str::to_owned);
        let started = announced("api").zip(announced("key_file"));
        Ok(started.map(|(url, file)| DevWallets { url, key_file: file.into(), process }))
    }
}
