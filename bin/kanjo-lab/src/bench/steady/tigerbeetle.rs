//! TigerBeetle's own benchmark, on one replica with its defaults.

use crate::bench::scratch_dir;
use kanjo_cli_kit::error::{CliError, CliResult};
use serde::Serialize;
use std::path::Path;
use std::process::Command;

/// Transfers per second, on average over the whole run.
#[derive(Serialize)]
pub struct Rates {
    pub random_ids: u64,
    pub ascending_ids: u64,
}

/// Runs the benchmark once for each order of ids.
pub fn run(program: &Path, accounts: usize, transfers: usize) -> CliResult<Rates> {
    let program = program.canonicalize().map_err(|error| CliError::file(program, error))?;
    let rate = |order: &str| {
        // It creates its data file in the working directory.
        let dir = scratch_dir()?;
        let mut command = Command::new(&program);
        command.current_dir(dir.path()).arg("benchmark").args([
            format!("--account-count={accounts}"),
            format!("--transfer-count={transfers}"),
            format!("--id-order={order}"),
        ]);
        let output = command.output().map_err(|error| CliError::file(&program, error))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let mut rates = text.lines().filter_map(|line| {
            line.strip_prefix("load accepted = ")?.strip_suffix(" tx/s")?.parse().ok()
        });
        rates.next().filter(|_| output.status.success()).ok_or_else(|| {
            let log = String::from_utf8_lossy(&output.stderr);
            CliError::new("bench", format!("TigerBeetle reported no rate: {text}{log}"))
        })
    };
    Ok(Rates { random_ids: rate("random")?, ascending_ids: rate("sequential")? })
}
