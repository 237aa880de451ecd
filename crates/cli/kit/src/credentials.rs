//! The credentials files and the audit log in the directory of a node, gateway or service.

use crate::context::Context;
use crate::error::{CliError, CliResult};
use crate::files::{SETTINGS_BYTES_MAX, chain_file, read_genesis, read_text};
use crate::output::text::{Align, Table, utc};
use kanjo_auth::audit::reader::{AuditEntry, AuditReader};
use kanjo_auth::files::{BANK_LINK_FILE, CORE_BANK_FILE, WALLETS_MANAGER_FILE};
use kanjo_auth::{AuthDir, Credential, Credentials};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::path::{Path, PathBuf};

/// The directory, in a node's, of the Wallets Manager that runs with it.
pub const MANAGER_DIRECTORY: &str = "wallets";

/// Credentials files, read under a lock that keeps concurrent commands from losing each other's
/// changes.
pub struct Files {
    /// The path and the contents of each file.
    pub files: Vec<(PathBuf, Credentials)>,
    _locks: Vec<File>,
}

impl Files {
    /// Opens the files of the directories `dirs`, and the files `others`.
    pub fn open(dirs: &[PathBuf], others: &[PathBuf]) -> CliResult<Self> {
        let mut paths = Vec::from_iter(others.iter().map(|path| (path.clone(), None)));
        for dir in dirs {
            paths.push(AuthDir::create(dir).map(|dir| (dir.credentials(), Some(dir)))?);
        }
        // Sorted and distinct, so that the locks cannot deadlock.
        let mut located = BTreeMap::new();
        for (path, dir) in paths {
            let locate = || {
                let path = path.canonicalize().or_else(|_| std::path::absolute(&path))?;
                let parent = path.parent().unwrap_or(&path).canonicalize()?;
                Ok::<_, std::io::Error>((parent, path.file_name().unwrap_or_default().to_owned()))
            };
            located.insert(locate().map_err(|error| CliError::file(&path, error))?, dir);
        }
        let parents: BTreeSet<&PathBuf> = located.keys().map(|(parent, _)| parent).collect();
        let lock = |parent: &PathBuf| {
            let locked = File::open(parent).and_then(|dir| dir.lock().map(|()| dir));
            locked.map_err(|error| CliError::file(parent, error))
        };
        let _locks = parents.into_iter().map(lock).collect::<CliResult<_>>()?;
        let files = located.iter().map(|((parent, name), dir)| {
            let path = parent.join(name);
            let read =
                dir.as_ref().map_or_else(|| Credentials::read(&path), Credentials::of_server);
            Ok((path, read?))
        });
        Ok(Self { files: files.collect::<CliResult<_>>()?, _locks })
    }

    /// Returns whether no file has ever had a credential.
    pub fn is_empty(&self) -> bool {
        self.files.iter().all(|(_, file)| file.all().is_empty())
    }

    /// Adds a credential to all files, in memory.
    pub fn add(&mut self, credential: &Credential) -> CliResult {
        Ok(self.files.iter_mut().try_for_each(|(_, file)| file.add(credential.clone()))?)
    }

    /// Replaces each file with its contents in memory.
    pub fn write(&self) -> CliResult {
        Ok(self.files.iter().try_for_each(|(path, file)| file.write(path))?)
    }

    /// Returns the path of each file.
    pub fn paths(&self) -> Vec<&Path> {
        self.files.iter().map(|(path, _)| path.as_path()).collect()
    }

    /// Reports each file as updated.
    pub fn print_paths(&self) {
        self.paths().iter().for_each(|path| crate::say!("  updated  {}", path.display()));
    }
}

/// Returns whether `dir` belongs to a service that has clients of its own.
pub fn is_service(dir: &Path) -> bool {
    let settings = [WALLETS_MANAGER_FILE, BANK_LINK_FILE, CORE_BANK_FILE];
    settings.iter().any(|file| dir.join(file).exists())
}

/// Returns the chain id of the node or cluster in `dir`, in hexadecimal. A gateway has none.
///
/// # Errors
/// Fails if the file that holds it cannot be read.
pub fn chain_of(dir: &Path) -> CliResult<Option<String>> {
    let (genesis, chain) = (dir.join("genesis.json"), chain_file(dir));
    if genesis.exists() {
        return Ok(Some(read_genesis(&genesis)?.chain_id().to_string()));
    }
    let text = chain.exists().then(|| read_text(&chain, SETTINGS_BYTES_MAX)).transpose()?;
    Ok(text.map(|it| it.trim().to_owned()))
}

/// Returns `dir` and the directories in it that belong to a member or a gateway of its ledger.
pub fn server_dirs(dir: &Path) -> CliResult<Vec<PathBuf>> {
    let has_auth = |dir: &Path| AuthDir::of(dir).path().is_dir();
    if !has_auth(dir) && !dir.join("genesis.json").exists() {
        let message =
            format!("{} is not the directory of a node, gateway or cluster", dir.display());
        return Err(CliError::new("no_ledger", message).hint("check --data"));
    }
    let entries = std::fs::read_dir(dir).map_err(|error| CliError::file(dir, error))?;
    let inside = entries.filter_map(Result::ok).map(|entry| entry.path());
    // A credential for the ledger must not gain rights at a service or another ledger.
    let inside: BTreeSet<PathBuf> = inside.filter(|it| has_auth(it) && !is_service(it)).collect();
    let own = if inside.is_empty() { None } else { chain_of(dir)? };
    let mut dirs = vec![dir.to_owned()];
    for inner in inside {
        // Skipping a member whose genesis is damaged would leave a revoked credential valid there.
        let hint = format!("repair {}, or move it out of {}", inner.display(), dir.display());
        let chain = chain_of(&inner).map_err(|error| error.hint(hint))?;
        if own.as_ref().zip(chain).is_none_or(|(own, chain)| *own == chain) {
            dirs.push(inner);
        }
    }
    Ok(dirs)
}

/// Returns what an entry says besides its time, event and client.
fn detail(entry: &AuditEntry) -> Option<String> {
    let Some(transaction) = entry.transaction else { return entry.detail.clone() };
    let kinds = entry.kinds.iter().map(|kind| format!("{kind} "));
    let paid = entry
        .paid
        .iter()
        .map(|paid| format!("{} smallest units of token {} ", paid.amount, paid.token));
    Some(kinds.chain(paid).chain([format!("in {transaction}")]).collect())
}

/// Verifies the audit log in `dir`, and shows its newest entries.
pub fn audit(ctx: &Context, dir: &Path, limit: usize) -> CliResult {
    if !dir.is_dir() {
        let hint = "check --data: each server, such as a cluster's member, has its own log";
        return Err(CliError::file(dir, "not found: no server has run here").hint(hint));
    }
    let broken = |error| CliError::new("audit_log", error);
    let mut reader = AuditReader::open(dir).map_err(broken)?;
    let (mut newest, mut count, mut first) = (VecDeque::<AuditEntry>::new(), 0u64, None);
    for entry in reader.by_ref() {
        let entry = entry.map_err(broken)?;
        first.get_or_insert(entry.number);
        count += 1;
        newest.push_back(entry);
        newest.drain(..newest.len().saturating_sub(limit));
    }
    let hash = reader.hash().unwrap_or_default();
    let json = json!({ "entries": count, "first": first, "last_hash": hash, "newest": newest });
    ctx.output(&json, || {
        let columns = ["time", "event", "credential", "address", "detail"];
        let mut table = Table::new(&columns.map(|name| (name, Align::Left)));
        for entry in &newest {
            let texts = [&entry.role, &entry.address, &detail(entry)];
            let texts = texts.map(|text| text.clone().unwrap_or_default());
            table.row([utc(entry.time_ms), entry.event.clone()].into_iter().chain(texts));
        }
        table.print();
        let first = first.unwrap_or(0);
        crate::say!(
            "Verified {count} entries from number {first} on; the last has the hash {hash}."
        );
    })
}
