//! Parses the command line of this process, together with a server's [settings](kanjo_settings).

use crate::error::CliError;
use crate::output::report;
use clap::{Command, FromArgMatches};
use kanjo_seal::SealError;
use kanjo_settings::{Environment, SettingsError};
use std::env;
use std::ffi::OsString;

/// Parses the arguments that `expand`, such as [`kanjo_settings::expand`], makes of those of this
/// process. Like clap, it prints the error and exits if an argument or a setting is invalid, or
/// if the container is [sealed](kanjo_seal).
pub fn parse<T: FromArgMatches, E: Into<CliError>>(
    tree: Command,
    expand: impl FnOnce(&Command, Vec<OsString>, &Environment) -> Result<Vec<OsString>, E>,
) -> T {
    let args = kanjo_seal::claim().map_err(CliError::from).and_then(|()| {
        expand(&tree, env::args_os().collect(), &env::vars_os().collect()).map_err(Into::into)
    });
    let args = args.unwrap_or_else(|error: CliError| {
        report(&error, env::args_os().any(|arg| arg == "--json"));
        std::process::exit(error.exit.into())
    });
    T::from_arg_matches(&tree.get_matches_from(args)).unwrap_or_else(|error| error.exit())
}

impl From<SettingsError> for CliError {
    fn from(error: SettingsError) -> Self {
        match &error {
            SettingsError::File { path, source } => Self::file(path, source),
            SettingsError::Invalid { hint, .. } => {
                Self { hint: hint.clone(), ..Self::usage(&error) }
            }
        }
    }
}

impl From<SealError> for CliError {
    fn from(error: SealError) -> Self {
        Self::new("sealed", error)
    }
}
