//! Draft files: partially signed transactions, with the proofs that let an offline signer read
//! them. A run of several transactions is a directory of drafts, whose names are in their order.

use crate::context::Session;
use crate::describe::{Labels, operation_text};
use crate::error::{CliError, CliResult};
use crate::files::{DOCUMENT_BYTES_MAX, check_genesis_version, read_text};
use kanjo_client::Cosigning;
use kanjo_runtime::files::sync_parent;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// Writes a new draft file, with proofs of the tokens and records that its operations refer to.
pub fn create(session: &Session, path: &Path, draft: Cosigning) -> CliResult<Cosigning> {
    let proofs = session.proven.collect(|proven| {
        let labels = Labels::new(&session.book, proven);
        draft
            .body()
            .operations
            .iter()
            .for_each(|operation| drop(operation_text(operation, &labels)));
    })?;
    let draft = draft.with_proofs(proofs);
    write(path, &draft, OpenOptions::new().create_new(true))?;
    Ok(draft)
}

/// The place to which the drafts of one run are written.
pub struct DraftSeries {
    path: PathBuf,
    /// The number of drafts so far, if `path` is a directory.
    written: Option<usize>,
}

impl DraftSeries {
    /// Prepares `path` for at most `count` drafts: as a file for one, or else as a new directory.
    pub fn new(path: &Path, count: usize) -> CliResult<Self> {
        if count > 1 {
            std::fs::create_dir(path)
                .and_then(|()| sync_parent(path))
                .map_err(|error| CliError::file(path, error))?;
        }
        Ok(Self { path: path.to_owned(), written: (count > 1).then_some(0) })
    }

    /// Writes the next draft.
    pub fn add(&mut self, session: &Session, draft: Cosigning) -> CliResult {
        let mut file = self.path.clone();
        if let Some(written) = &mut self.written {
            *written += 1;
            file.push(format!("{written:07}.json"));
        }
        create(session, &file, draft).map(drop)
    }
}

/// Returns `path` if it is a file, and otherwise the drafts in that directory, in order.
pub fn files(path: &Path) -> CliResult<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let entries = std::fs::read_dir(path).and_then(|entries| {
        entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()
    });
    let mut files = entries.map_err(|error| CliError::file(path, error))?;
    files.sort_unstable();
    if files.is_empty() { Err(CliError::file(path, "it holds no drafts")) } else { Ok(files) }
}

/// Overwrites a draft file, after a signature was added.
pub fn replace(path: &Path, draft: &Cosigning) -> CliResult {
    write(path, draft, OpenOptions::new().create(true).truncate(true))
}

fn write(path: &Path, draft: &Cosigning, options: &mut OpenOptions) -> CliResult {
    let mut json = serde_json::to_vec_pretty(draft).map_err(|error| CliError::file(path, error))?;
    json.push(b'\n');
    let mut file = options.write(true).open(path).map_err(|error| {
        let exists = error.kind() == std::io::ErrorKind::AlreadyExists;
        let error = CliError::file(path, error);
        if exists { error.hint("choose another file") } else { error }
    })?;
    file.write_all(&json).map_err(|error| CliError::file(path, error))
}

/// Reads a draft file and verifies the signatures in it.
pub fn read(path: &Path) -> CliResult<Cosigning> {
    let text = read_text(path, DOCUMENT_BYTES_MAX)?;
    Cosigning::check_version(&text)?;
    // The transaction of another build may not parse, and would then be called damaged.
    let json: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    if let Some(genesis) = json.pointer("/proofs/genesis") {
        check_genesis_version(genesis.to_string().as_bytes(), path.display())?;
    }
    let draft: Cosigning = serde_json::from_str(&text).map_err(|error| {
        CliError::new("damaged_draft", format!("{} is not a draft: {error}", path.display()))
            .hint("write one with: kanjo tx draft FROM TO AMOUNT --token SYMBOL --out FILE")
    })?;
    draft.check()?;
    Ok(draft)
}
