//! Draft files: partially signed transactions, with the proofs that let an offline signer read
//! them.

use crate::context::Session;
use crate::describe::{Labels, operation_text};
use crate::error::{CliError, CliResult};
use crate::files::{DOCUMENT_BYTES_MAX, check_genesis_version, read_text};
use kanjo_client::Cosigning;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::Path;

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
        if exists { error.hint("choose another file: --out FILE") } else { error }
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
