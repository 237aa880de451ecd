//! Measures `kanjo` binaries, for a cluster's allow list.

use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_integrity::measure::hash_binary;
use kanjo_types::membership::Measurement;
use std::path::Path;

/// Returns the measurement (hash) of the running binary, for the allow list.
pub fn own_measurement() -> CliResult<Measurement> {
    measure(&std::env::current_exe().map_err(|error| CliError::new("binary", error))?)
}

/// Returns the measurement (hash) of the `kanjo` binary at `path`, for the allow list.
pub fn measure(path: &Path) -> CliResult<Measurement> {
    let binary_hash = hash_binary(path).map_err(|error| CliError::file(path, error))?;
    Ok(Measurement { binary_hash, note: format!("kanjo {}", env!("CARGO_PKG_VERSION")) })
}
