//! What a node adds to the [settings of every server](kanjo_runtime::settings): a member's default
//! addresses, and backup targets as relative paths.

use crate::error::member_error;
use clap::{Arg, Command};
use kanjo_backup::Target;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_node::member::{self, Endpoints};
use kanjo_runtime::settings::{Environment, FILE, Settings};
use std::any::TypeId;
use std::ffi::OsString;
use std::path::Path;

/// Works like [`kanjo_runtime::settings::expand`], for a command line that may start a node.
pub fn expand(
    tree: &Command,
    args: Vec<OsString>,
    environment: &Environment,
) -> CliResult<Vec<OsString>> {
    let Some(mut settings) = Settings::load(tree, &args, environment, is_directory_target)? else {
        return Ok(args);
    };
    let is_node = settings.command_name() == "kanjo node";
    if let Some(data) = settings.data_dir().filter(|data| is_node && member::is_member(data)) {
        // The member file of another build may not parse.
        kanjo_cli_kit::files::check_directory_version(&data)?;
        let file = member::read(&data).map_err(member_error)?;
        for (key, address) in [("listen", file.listen()), ("peer-listen", file.peer_listen())] {
            address.iter().for_each(|address| settings.set_default(key, address.to_string()));
        }
    }
    Ok(settings.append_to(args)?)
}

fn is_directory_target(option: &Arg, value: &str) -> bool {
    option.get_value_parser().type_id() == TypeId::of::<Target>()
        && matches!(value.parse(), Ok(Target::Directory(_)))
}

/// Writes the configuration file of the new member in `dir`.
pub fn create(dir: &Path, endpoints: &Endpoints) -> CliResult {
    let mut text = format!(
        "# Settings of this node. Each key is an option of 'kanjo node --help'. Relative paths\n\
        # start at this file's directory. KANJO_NODE_* variables and options override this file.\n\n\
        # Listen address of the HTTP API.\nlisten = \"{}\"\n",
        endpoints.listen
    );
    if let Some(address) = endpoints.peer_listen.or(member::listen_address(&endpoints.address)) {
        text += &format!("\n# Listen address for other members.\npeer-listen = \"{address}\"\n");
    }
    let file = dir.join(FILE);
    std::fs::write(&file, text).map_err(|error| CliError::file(&file, error))
}
