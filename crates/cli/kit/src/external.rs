//! The other binaries of a Kanjo installation, and external subcommands.
//!
//! Binaries are looked up next to the running one and never on the `PATH`, so that the parts of an
//! installation always come from the same build.

use crate::error::{CliError, CliResult};
use clap::Args;
use kanjo_runtime::origin::Origin;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

/// A binary of a Kanjo installation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Binary {
    /// `kanjo`: the command line, the node and the gateway.
    Kanjo,
    /// `kanjo-sentinel`: holds a member's vote key and measures its node.
    Sentinel,
    /// `kanjo-services`: the bank link, bridge, relayers, netting terminal and Wallets Manager.
    Services,
    /// `kanjo-sql`: the SQL server and shell.
    Sql,
    /// `kanjo-lab`: benchmarks, drills, the demos of the services, and man pages.
    Lab,
}

impl Binary {
    /// Returns the file name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Kanjo => "kanjo",
            Self::Sentinel => "kanjo-sentinel",
            Self::Services => "kanjo-services",
            Self::Sql => "kanjo-sql",
            Self::Lab => "kanjo-lab",
        }
    }

    /// Returns the path of this binary, next to the running one.
    ///
    /// # Errors
    /// `not_built` if it is not there. The hint says how to get it.
    pub fn path(self) -> CliResult<PathBuf> {
        let own = std::env::current_exe().map_err(|error| CliError::new("binary", error))?;
        let path = own.with_file_name(self.name());
        if path.is_file() {
            return Ok(path);
        }
        Err(CliError::new("not_built", format!("{} does not exist", path.display()))
            .hint(Origin::current().programs_advice()))
    }

    /// Replaces this process with the binary, passing on the whole command line.
    ///
    /// # Errors
    /// Returns only if the binary is missing or cannot be executed.
    pub fn exec(self) -> CliResult {
        let path = self.path()?;
        let mut args = std::env::args_os();
        // Keep `argv[0]`, from which the other binary builds commands that the user can paste.
        let invoked_as = args.next().unwrap_or_else(|| Self::Kanjo.name().into());
        let error = Command::new(&path).arg0(invoked_as).args(args).exec();
        Err(CliError::file(&path, error))
    }
}

/// The arguments of an external subcommand, which its own binary parses.
#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub struct ExternalArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    args: Vec<OsString>,
}
