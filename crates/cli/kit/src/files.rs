//! Bounded reads of the files that a user names, which may be devices or pipes without an end.

use crate::error::{CliError, CliResult};
use kanjo_auth::AuthDir;
use kanjo_runtime::files;
use kanjo_types::{Genesis, genesis};
use std::fmt::Display;
use std::fs::File;
use std::path::{Path, PathBuf};

/// Maximum size of settings, a passphrase or a certificate.
pub const SETTINGS_BYTES_MAX: u64 = 1 << 20;
/// Maximum size of a draft, a proof or a recovery plan.
pub const DOCUMENT_BYTES_MAX: u64 = 256 << 20;
/// Maximum size of a genesis file.
const GENESIS_BYTES_MAX: u64 = 64 << 20;

/// Reads a text file. Fails if it has more than `bytes_max` bytes.
pub fn read_text(path: &Path, bytes_max: u64) -> CliResult<String> {
    files::read_text(path, bytes_max).map_err(|error| CliError::file(path, error))
}

/// Reads a file. Fails if it has more than `bytes_max` bytes.
pub fn read_bytes(path: &Path, bytes_max: u64) -> CliResult<Vec<u8>> {
    let bytes = File::open(path).and_then(|file| files::read_within(file, bytes_max));
    bytes.map_err(|error| CliError::file(path, error))
}

/// Reads and validates a genesis file.
pub fn read_genesis(path: &Path) -> CliResult<Genesis> {
    let unusable = |message: String| {
        CliError::new("genesis", message).hint(
            "use genesis.json from the data directory of a node you trust, or fetch it \
                with 'kanjo genesis --out FILE'",
        )
    };
    let json = read_text(path, GENESIS_BYTES_MAX).map_err(|error| unusable(error.message))?;
    check_genesis_version(json.as_bytes(), path.display())?;
    let genesis: Genesis = serde_json::from_str(&json)
        .map_err(|error| unusable(format!("{} is not a genesis: {error}", path.display())))?;
    genesis.check().map_err(|error| unusable(CliError::file(path, error).message))?;
    Ok(genesis)
}

/// Fails with `unsupported_format` if a genesis is that of another build. `source` says where it
/// is from.
pub fn check_genesis_version(json: &[u8], source: impl Display) -> CliResult {
    genesis::check_version(json)
        .map_err(|error| CliError { message: format!("{source}: {error}"), ..error.into() })
}

/// Returns the file that names the ledger of a cluster's directory, whose members may have moved.
pub fn chain_file(dir: &Path) -> PathBuf {
    AuthDir::of(dir).path().join("chain-id")
}

/// Like [`check_genesis_version`], for a directory that may belong to a node or service.
/// A genesis that cannot be read is left to the command that needs it.
pub fn check_directory_version(dir: &Path) -> CliResult {
    let path = dir.join("genesis.json");
    match path.is_file().then(|| read_text(&path, GENESIS_BYTES_MAX)) {
        Some(Ok(json)) => check_genesis_version(json.as_bytes(), dir.display()),
        Some(Err(_)) | None => Ok(()),
    }
}
