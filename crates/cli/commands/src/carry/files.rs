//! The files of an export. `spec/format-export.md` specifies them.

use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_text;
use kanjo_types::Hash;
use kanjo_types::carry::Origin;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::path::{Path, PathBuf};

pub(super) const MANIFEST: &str = "manifest.json";
pub(super) const LEDGER: &str = "ledger.jsonl";
pub(super) const LEFT_BEHIND: &str = "left-behind.jsonl";

/// The version of the format.
pub(super) const VERSION: u8 = 1;
const MANIFEST_BYTES_MAX: u64 = 1 << 20;
/// No transaction of a ledger is as long in JSON.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// What an export has.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Counts {
    pub users: u64,
    pub wallets: u64,
    pub tokens: u64,
    pub transactions: u64,
    pub balances: u64,
    pub tables: u64,
    pub table_rows: u64,
    pub left_behind: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Manifest {
    pub kanjo_export: u8,
    /// The name of the ledger.
    pub ledger: String,
    pub origin: Origin,
    /// The SHA-256 of [`LEFT_BEHIND`].
    pub left_behind: Hash,
    pub counts: Counts,
}

impl Manifest {
    pub(super) fn read(dir: &Path) -> CliResult<Self> {
        #[derive(Deserialize)]
        struct Versioned {
            kanjo_export: u8,
        }
        let path = dir.join(MANIFEST);
        let hint = "name the directory that 'kanjo export' has written; for CSV files, see \
            'kanjo import --help'";
        let text = read_text(&path, MANIFEST_BYTES_MAX).map_err(|error| error.hint(hint))?;
        let invalid = |error| CliError::file(&path, error).hint(hint);
        match serde_json::from_str(&text).map_err(invalid)? {
            Versioned { kanjo_export: VERSION } => serde_json::from_str(&text).map_err(invalid),
            Versioned { kanjo_export } => Err(CliError::unsupported_format(format!(
                "{} is an export of version {kanjo_export}, and this build reads {VERSION}",
                dir.display()
            ))),
        }
    }
}

/// A new file of JSON lines.
pub(super) struct LineWriter {
    path: PathBuf,
    file: BufWriter<File>,
    digest: Sha256,
    line: Vec<u8>,
}

impl LineWriter {
    pub(super) fn create(path: PathBuf) -> CliResult<Self> {
        let file = File::create_new(&path).map_err(|error| CliError::file(&path, error))?;
        Ok(Self { path, file: BufWriter::new(file), digest: Sha256::new(), line: Vec::new() })
    }

    pub(super) fn write(&mut self, value: &impl Serialize) -> CliResult {
        self.line.clear();
        let written =
            serde_json::to_writer(&mut self.line, value).map_err(Into::into).and_then(|()| {
                self.line.push(b'\n');
                self.digest.update(&self.line);
                self.file.write_all(&self.line)
            });
        written.map_err(|error| CliError::file(&self.path, error))
    }

    /// Syncs the file, and returns its SHA-256.
    pub(super) fn finish(mut self) -> CliResult<Hash> {
        let synced = self.file.flush().and_then(|()| self.file.get_ref().sync_all());
        synced.map_err(|error| CliError::file(&self.path, error))?;
        Ok(Hash(self.digest.finalize().into()))
    }
}

fn changed(path: &Path, sign: impl std::fmt::Display) -> CliError {
    let message = format!("{} is not as it was exported: {sign}", path.display());
    CliError::new("export_damaged", message)
        .hint("copy the directory again without converting its files, or repeat the export")
}

/// Calls `visit` with the number and the value of each line. Fails at the end unless the file has
/// this SHA-256.
pub(super) fn read_lines<T: DeserializeOwned>(
    path: &Path,
    expected: Hash,
    mut visit: impl FnMut(u64, T) -> CliResult,
) -> CliResult {
    let failed = |error| CliError::file(path, error);
    let mut file = BufReader::with_capacity(1 << 20, File::open(path).map_err(failed)?);
    let (mut digest, mut line) = (Sha256::new(), Vec::new());
    for number in 1.. {
        line.clear();
        if file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line).map_err(failed)? == 0 {
            break;
        }
        digest.update(&line);
        let value = serde_json::from_slice(&line);
        visit(number, value.map_err(|error| changed(path, format!("line {number}: {error}")))?)?;
    }
    let is_same = Hash(digest.finalize().into()) == expected;
    if is_same { Ok(()) } else { Err(changed(path, "its SHA-256 differs from the manifest's")) }
}

/// Works like [`read_lines`], but only checks the SHA-256.
pub(super) fn check_digest(path: &Path, expected: Hash) -> CliResult {
    read_lines(path, expected, |_, _: serde::de::IgnoredAny| Ok(()))
}
