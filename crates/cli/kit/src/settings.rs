//! Parses the command line of this process, together with a server's
//! [settings](kanjo_runtime::settings).

use crate::error::{CliError, CliResult};
use crate::files::{chain_file, check_directory_version};
use crate::output::report;
use clap::{ArgMatches, Command, FromArgMatches};
use kanjo_runtime::seal::SealError;
use kanjo_runtime::settings::{Environment, SettingsError};
use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Parses the arguments that `expand`, such as [`kanjo_runtime::settings::expand`], makes of those
/// of this process. Like clap, it prints the error and exits if an argument or a setting is
/// invalid, if it names the data of another build, or if the container is
/// [sealed](kanjo_runtime::seal).
pub fn parse<T: FromArgMatches, E: Into<CliError>>(
    tree: Command,
    expand: impl FnOnce(&Command, Vec<OsString>, &Environment) -> Result<Vec<OsString>, E>,
) -> T {
    let args = kanjo_runtime::seal::claim().map_err(CliError::from).and_then(|()| {
        expand(&tree, env::args_os().collect(), &env::vars_os().collect()).map_err(Into::into)
    });
    let matches = args.and_then(|args| {
        let matches = tree.get_matches_from(args);
        check_directories(&matches).map(|()| matches)
    });
    let matches = matches.unwrap_or_else(|error: CliError| {
        report(&error, env::args_os().any(|arg| arg == "--json"));
        std::process::exit(error.exit.into())
    });
    T::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

/// A backup's genesis is encrypted, so a command would take it for a directory without a ledger.
fn refuse_backup(dir: &Path) -> CliResult {
    if dir.join("ledger").is_file() && dir.join("blocks").is_dir() {
        let message = format!("{} is a backup, not a data directory", dir.display());
        return Err(CliError::usage(message).hint("see 'kanjo restore --help'"));
    }
    Ok(())
}

/// Refuses the data directories of another build before a command runs. The node refuses them too,
/// but many commands write credentials, certificates or locks without opening the ledger.
fn check_directories(matches: &ArgMatches) -> CliResult {
    let paths = |id| matches.try_get_many::<PathBuf>(id).ok().flatten().into_iter().flatten();
    for id in ["ca", "data", "dir", "site"] {
        for dir in paths(id) {
            refuse_backup(dir)?;
            check_directory_version(dir)?;
            // The directory of a cluster or of several zones has a genesis in each subdirectory.
            if matches!(id, "dir" | "site") || chain_file(dir).exists() {
                let mut inside = dir.read_dir().into_iter().flatten().flatten();
                inside.try_for_each(|entry| check_directory_version(&entry.path()))?;
            }
        }
    }
    // A node's credentials are in DIR/auth.
    let folders = paths("credentials").filter_map(|file| file.parent());
    folders
        .filter(|it| it.ends_with("auth"))
        .filter_map(Path::parent)
        .try_for_each(check_directory_version)?;
    matches.subcommand().map_or(Ok(()), |(_, subcommand)| check_directories(subcommand))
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
